"""The failover state machine, which a candidate and then the elected leader runs.

``TRANSITIONS`` lists every transition, and only ``Failover._move`` changes the state. The values of
``State`` are what SENTINEL MASTER shows as ``failover-state``. Redis:
``sentinelFailoverStateMachine``.

    wait_start            request votes until one candidate has a majority (election.py)
    select_slave          wait for a fresh INFO from the replicas, then select one (selection.py)
    send_slaveof_noone    send SLAVEOF NO ONE to the selected replica, the *target*
    wait_promotion        poll the target with INFO until it reports the primary role
    reconf_slaves         point the other replicas at it, ``parallel-syncs`` at a time

The failover commits when the target reports the primary role. Its address and the epoch of the
election are saved, then announced in hello messages; only a later election can undo that. Before
this point, a target that is lost, restarts or rejects the command is replaced by the next best
replica, and any other problem aborts the attempt.

There are two manual variants. On a first reading, skip the branches for ``is_coordinated`` and
``is_forced``.

**Coordinated** (SENTINEL FAILOVER name COORDINATED): the old primary is healthy and hands over with
its own FAILOVER command. It pauses writes until the target has caught up, so none is lost. If it
refuses or times out, it stays the primary; if it dies meanwhile, the failover continues as an
ordinary one. Once it follows the target, the switch is complete, even if the target has died since:
an ordinary failover then replaces the target.

**Forced** (SENTINEL FAILOVER name): proceeds even without a majority. Votes are still requested,
because two operators may ask two Sentinels at once, and an epoch must have only one leader. Without
a majority it takes an epoch that no other Sentinel would (``election.forced_epoch``). A healthy old
primary pauses writes until the target has caught up.

Differs from Redis: ``+switch-master`` is published at the promotion, not after the last replica has
been reconfigured, whose full synchronization may take minutes. The old primary is sent SLAVEOF at
once, even if it does not answer, so that a frozen one reads it on waking, before it accepts writes.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from pyredis.sentinel.model.actions import Exit
from pyredis.sentinel.model.info import Report, read
from pyredis.sentinel.model.instances import Node, Reconf
from pyredis.sentinel.rules import election, orders
from pyredis.sentinel.rules.lineage import is_own_replica
from pyredis.sentinel.rules.selection import (
    INFO_WAIT_MS,
    candidates,
    has_fresh_info,
    is_lost,
    ranking,
)
from pyredis.timers import NEVER

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group

HAND_OVER_MS: Final = 5000  # timeout of a coordinated hand-over, during which writes are paused
HELLO_MS: Final = 200  # longest wait for the peers to acknowledge the new primary
FORCED_MS: Final = 200  # how long a forced failover waits for votes before it proceeds without them
HOLD_MS: Final = 1000  # longest pause of writes in a forced failover
CRASH_STATUS: Final = 99  # exit status for SENTINEL SIMULATE-FAILURE


class State(Enum):
    """The state of a failover; ``NONE`` if none is in progress."""

    NONE = "none"
    WAIT_START = "wait_start"
    SELECT_SLAVE = "select_slave"
    SEND_SLAVEOF_NOONE = "send_slaveof_noone"
    WAIT_PROMOTION = "wait_promotion"
    RECONF_SLAVES = "reconf_slaves"


TRANSITIONS: Final[dict[State, dict[str, State]]] = {
    State.NONE: {"started": State.WAIT_START},
    State.WAIT_START: {"elected": State.SELECT_SLAVE, "not elected": State.NONE},
    State.SELECT_SLAVE: {"chosen": State.SEND_SLAVEOF_NOONE, "no good replica": State.NONE},
    State.SEND_SLAVEOF_NOONE: {
        "ordered": State.WAIT_PROMOTION,
        "replica lost": State.SELECT_SLAVE,
        "old primary lost": State.SELECT_SLAVE,
        "too late": State.NONE,
    },
    State.WAIT_PROMOTION: {
        "it is a primary": State.RECONF_SLAVES,
        "replica lost": State.SELECT_SLAVE,
        "old primary lost": State.SELECT_SLAVE,
        "old primary restored": State.NONE,
        "too late": State.NONE,
    },
    State.RECONF_SLAVES: {"all follow": State.NONE},
}
"""For each state, the next state by event. ``given up`` also leads from any state to NONE."""


def diagram() -> str:
    """Return ``TRANSITIONS`` as the Mermaid diagram that the README shows."""
    lines = ["stateDiagram-v2"]
    for state, moves in TRANSITIONS.items():
        lines += [f"    {state.value} --> {after.value}: {what}" for what, after in moves.items()]
    return "\n".join(lines)


@dataclass
class _Order:
    """The state of the last promotion command: SLAVEOF NO ONE, or FAILOVER if coordinated."""

    run_id: str = ""  # of the target when it was chosen
    connected_ms: int = 0  # when the connection that carried it was opened
    is_hand_over: bool = False  # the old primary may be executing our FAILOVER command
    aborted_ms: int | None = None  # when FAILOVER ABORT was sent
    report: Report | None = None  # the server's last INFO before its reply; later ones show results

    def has_result(self, node: Node) -> bool:
        """Return whether the server has sent an INFO since its reply."""
        return self.report is not None and node.report is not self.report


class Failover:
    """This Sentinel's failover attempt for one group, as a candidate or as the leader."""

    def __init__(self, group: Group) -> None:
        self.state = State.NONE
        self.epoch = 0  # of the election
        self.started_ms = 0
        self.is_forced = False
        self.is_coordinated = False
        self.target: Node | None = None  # the replica selected for promotion
        self.ranking: list[str] = []  # of the replicas at our last choice, for SENTINEL WHY
        self._group = group
        self.state_ms = 0  # when the current state was entered
        self._end_offset: int | None = None  # of the old primary's stream, once that is known
        self.outcome = ""  # how our last attempt ended, for SENTINEL WHY
        self._rejected: dict[Node, str] = {}  # replicas that this attempt failed to promote: why
        self._order = _Order()
        self._has_clients_to_send = False  # the old primary's clients are yet to be disconnected

    @property
    def is_active(self) -> bool:
        """Whether an attempt is in progress, including its election."""
        return self.state is not State.NONE

    @property
    def is_leading(self) -> bool:
        """Whether this Sentinel has won the election and has not finished the failover yet."""
        return self.state not in (State.NONE, State.WAIT_START)

    def _move(self, now_ms: int, what: str) -> None:
        self.state = State.NONE if what == "given up" else TRANSITIONS[self.state][what]
        self.state_ms = now_ms
        if self.state is State.NONE:
            self._abort_hand_over()
            self._send_clients(now_ms)
            self.is_forced = self.is_coordinated = False
            for node in self._group.nodes():
                if node.writes_paused:
                    orders.resume_writes(node)
            self._forget_target()
            for node in self._group.nodes():
                node.reconf = Reconf.NONE
        self._group.wake()

    def _send_clients(self, now_ms: int) -> None:
        """Disconnect the old primary's clients, so that they ask Sentinel for the new address."""
        group = self._group
        if not self._has_clients_to_send or group.old_primary is None:
            return
        self._has_clients_to_send = False
        if self.is_coordinated:  # its FAILOVER command has already made it a replica
            orders.finish_handover(group.old_primary)
            orders.rewrite_config(group.primary)
        else:
            self._redirect(now_ms, group.old_primary, "+convert-to-slave")

    def _forget_target(self) -> None:
        if self.target is not None:
            self.target.is_promoted = False
        self.target = None

    # Beginning and end

    def start(self, now_ms: int, is_forced: bool = False, is_coordinated: bool = False) -> None:
        """Become a candidate: start a new epoch, vote for ourselves and make the vote requests due.

        Redis: ``sentinelStartFailover``.
        """
        group = self._group
        self.started_ms = now_ms
        self.is_forced, self.is_coordinated = is_forced, is_coordinated
        self._end_offset = None
        self._rejected = {}
        self._move(now_ms, "started")
        group.schedule.leader, group.schedule.wait_end_ms = "", 0
        group.schedule.waits_for_replica = False
        self._advance_epoch(election.epoch_step(group))
        group.event("warning", "+try-failover", group.primary)
        self._tell_vote()
        for peer in group.peers.values():
            peer.asked_ms = 0

    def _advance_epoch(self, steps: int) -> None:
        """Advance the current epoch by ``steps``, and vote for ourselves in the new epoch."""
        group, shared = self._group, self._group.shared
        shared.current_epoch += steps
        self.epoch = shared.current_epoch
        election.cast_vote(group, shared.settings.my_id, self.epoch)
        group.publish("warning", "+new-epoch", str(self.epoch))

    def _tell_vote(self) -> None:
        group = self._group
        group.publish("warning", "+vote-for-leader", f"{group.vote.leader} {group.vote.epoch}")

    def not_elected(self, now_ms: int) -> None:
        """Abort the attempt, because another candidate has won or the election has no winner."""
        self._abort(now_ms, "not elected", "not-elected", "this Sentinel was not elected")

    def abandon(self, now_ms: int) -> None:
        """Abandon any attempt in progress, because a later election or a reset supersedes it."""
        if self.is_active:
            if self.state is not State.RECONF_SLAVES:
                self._conclude("was given up for a later election")
            self._move(now_ms, "given up")

    def interrupt(self, now_ms: int) -> None:
        """Give up an attempt that has no result yet, because TILT begins.

        Differs from Redis: it resumes after TILT, and its voters wait for it all that time.
        """
        if self.is_active and self.state is not State.RECONF_SLAVES:
            self._abort(now_ms, "given up", "tilt", "this Sentinel entered TILT")

    def _abort(self, now_ms: int, move: str, event: str, reason: str) -> None:
        group = self._group
        self._conclude(f"failed: {reason}")
        self._move(now_ms, move)
        if event != "not-elected":
            group.shared.log("warning", f"{group.name}: {self.outcome}")
        group.event("warning", f"-failover-abort-{event}", group.primary)

    def _conclude(self, result: str) -> None:
        kind = "coordinated" if self.is_coordinated else "forced" if self.is_forced else "automatic"
        self.outcome = f"the {kind} failover in epoch {self.epoch} {result}"

    def _report_target(self, level: str, name: str, target: Node) -> None:
        """Publish an event about the target in a replica's format, even for a stranded primary."""
        group = self._group
        primary = f"{group.name} {group.format_address(group.primary)}"
        group.publish(
            level, name, f"slave {target.name} {group.format_address(target)} @ {primary}"
        )

    def report(self, level: str, name: str, node: Node | None = None) -> None:
        """Publish an event of ``reconf_slaves``. As in Redis, it names the old primary."""
        group = self._group
        old = group.old_primary or group.primary
        group.publish(level, name, group.describe(node or old, under=old))

    # One method per state. Each returns its next deadline, or NEVER.

    def wait_start(self, now_ms: int) -> int:
        """Count the votes, then continue as the leader or abort.

        Redis: ``sentinelFailoverWaitStart``.
        """
        group, shared = self._group, self._group.shared
        leader = election.tally(group, now_ms)
        limit_ms = min(shared.periods.election_ms, group.settings.failover_timeout_ms)
        end_ms = self.started_ms + (FORCED_MS if self.is_forced else limit_ms)
        if leader is None and now_ms < end_ms:
            return end_ms
        if leader == shared.settings.my_id:
            self._elected(now_ms)
        elif self.is_forced and not leader and election.is_first_candidate(group):
            # The operator's command needs no majority, but it needs an epoch of its own.
            self._advance_epoch(election.forced_epoch(group) - shared.current_epoch)
            self._tell_vote()
            self._elected(now_ms)
        else:
            self.not_elected(now_ms)
            if leader:
                election.wait_for(group, now_ms, leader)
            else:  # a split vote or a timeout: no leader is known, so try again soon
                group.schedule.splits += 1
                election.set_election_delay(group, now_ms)
        return NEVER

    def _elected(self, now_ms: int) -> None:
        group, primary = self._group, self._group.primary
        group.schedule.splits = 0
        self._move(now_ms, "elected")
        group.event("warning", "+elected-leader", primary)
        if group.shared.crash_after_election:
            group.shared.outbox.actions.append(Exit(CRASH_STATUS))
        group.event("warning", "+failover-state-select-slave", primary)
        if not primary.is_down:  # otherwise INFO was requested when it became SDOWN
            # Differs from Redis: pause writes, which would be lost from the promotion on.
            if self.is_forced and primary.link.is_open:
                orders.pause_writes(primary, HOLD_MS, self._held)
            for node in group.nodes():
                node.expect_change(now_ms)

    def select_slave(self, now_ms: int) -> int:
        """Select the replica to promote, or abort (Redis: ``sentinelFailoverSelectSlave``)."""
        group = self._group
        since_ms = group.primary.down_since_ms
        if since_ms is None:
            since_ms = self.started_ms
        end_ms = self.state_ms + INFO_WAIT_MS
        # Offsets from before the failure do not show which replica has the most data.
        if now_ms < end_ms and not has_fresh_info(group, now_ms, since_ms):
            return end_ms
        if group.odown_since_ms is not None:
            self.is_coordinated = False
        # An ODOWN primary cannot hand over, so in that case this is now an ordinary failover.
        eligible = candidates(group, now_ms, self.is_coordinated, self.is_forced)
        eligible = [node for node in eligible if node not in self._rejected]
        if group.primary.writes_paused and eligible and now_ms < end_ms:
            end_offset = self._end_offset
            if end_offset is None or eligible[0].report.offset < end_offset:
                return end_ms  # the best replica is still catching up with the paused primary
        if eligible and eligible[0].report.is_receiving and not self.is_forced:
            # Differs from Redis: it promotes the replica with its old data, although the primary
            # is still sending the current data, for example while it waits to shut down.
            limit_ms = min(group.shared.periods.election_ms, group.settings.failover_timeout_ms)
            if now_ms < self.state_ms + limit_ms:
                return self.state_ms + limit_ms
        self.ranking = ranking(group, now_ms, eligible)
        if not eligible and self._rejected:
            reasons = [f"{node.name} {why}" for node, why in self._rejected.items()]
            return self._fail(now_ms, "no good replica", "; ".join(reasons))
        if not eligible:
            group.schedule.waits_for_replica = True
            self._abort(now_ms, "no good replica", "no-good-slave", "no replica can be promoted")
            return NEVER
        self.target = eligible[0]
        self.target.is_promoted = True
        self._order = _Order(self.target.run_id)
        self._move(now_ms, "chosen")
        self._report_target("warning", "+selected-slave", self.target)
        self._report_target("notice", "+failover-state-send-slaveof-noone", self.target)
        return NEVER

    def send_slaveof_noone(self, now_ms: int) -> int:
        """Send SLAVEOF NO ONE to the target or, if coordinated, FAILOVER TO to the old primary.

        Redis: ``sentinelFailoverSendSlaveOfNoOne``.
        """
        group, target = self._group, self.target
        assert target is not None
        if self.is_coordinated and group.odown_since_ms is not None:
            return self._choose_again(now_ms, "old primary lost")
        if self._is_gone(now_ms, target):
            return self._choose_again(now_ms, "replica lost")
        # The command needs an open link; as in Redis, wait for one up to failover-timeout.
        asked = group.primary if self.is_coordinated else target
        end_ms = self.state_ms + group.settings.failover_timeout_ms
        if not asked.link.is_open:
            if now_ms < end_ms:
                return end_ms
            return self._fail(now_ms, "too late", f"{asked.name} is disconnected")
        self._order.connected_ms = asked.link.commands.since_ms
        on_done = partial(self._replied, self._order, asked)
        if self.is_coordinated:
            self._order.is_hand_over = True
            orders.start_handover(asked, target, self._hand_over_ms(), on_done)
            for node in (asked, target):
                node.expect_change(now_ms)
        else:
            orders.promote(now_ms, target, on_done)
        self._move(now_ms, "ordered")
        self._report_target("notice", "+failover-state-wait-promotion", target)
        return NEVER

    def wait_promotion(self, now_ms: int) -> int:
        """Wait until the target's INFO reports the primary role.

        Redis detects this in ``sentinelRefreshInstanceInfo``.

        Differs from Redis: it waits for ``failover-timeout`` and then aborts. Here a target that is
        lost or rejects the command is replaced by the next best replica at once.
        """
        group, target, order = self._group, self.target, self._order
        assert target is not None
        # The run ID must be unchanged: a replica that restarts may report the primary role too,
        # without the data for which it was selected.
        is_fresh = (target.info_ms or 0) >= self.state_ms and target.run_id == order.run_id
        if (is_fresh and target.report.is_primary) or self._has_handed_over(target):
            self._promoted(now_ms, target)
            return NEVER
        if self.is_coordinated:
            return self._wait_hand_over(now_ms, target)
        if self._is_gone(now_ms, target):
            return self._choose_again(now_ms, "replica lost")
        if order.has_result(target):  # it has processed the command, and is still a replica
            why = f"replied: {target.order_error}" if target.order_error else "is still a replica"
            self._rejected[target] = why
            return self._choose_again(now_ms, "replica lost")
        timeout_ms, connected_ms = group.settings.failover_timeout_ms, target.link.commands.since_ms
        # An INFO on a newer connection still shows a replica: the command was lost with the old
        # one.
        is_order_lost = target.link.is_open and order.connected_ms < connected_ms < (
            target.info_ms or 0
        )
        if is_order_lost and now_ms < self.started_ms + timeout_ms:
            return self._choose_again(now_ms, "replica lost")
        if now_ms < self.state_ms + timeout_ms:
            return self.state_ms + timeout_ms
        return self._fail(now_ms, "too late", f"{target.name} was not promoted in time")

    def _wait_hand_over(self, now_ms: int, target: Node) -> int:
        """Wait for the old primary's FAILOVER command; abort it if it cannot succeed."""
        group, order = self._group, self._order
        primary, ping_ms = group.primary, group.shared.periods.ping_ms
        if group.odown_since_ms is not None:
            return self._choose_again(now_ms, "old primary lost")
        if primary.order_error:
            order.is_hand_over = False
            if "already in progress" in primary.order_error:  # the other hand-over needs the pause
                primary.writes_paused = False
            return self._fail(now_ms, "too late", f"the primary replied: {primary.order_error}")
        is_over = order.has_result(primary) and not primary.report.is_failing_over
        if not is_over and order.aborted_ms is None:
            end_ms = self.state_ms + self._hand_over_ms() + ping_ms
            if now_ms < end_ms and not self._is_gone(now_ms, target):
                return end_ms
            # The hand-over may finish before the abort arrives: only a later INFO can tell.
            order = self._order = replace(order, aborted_ms=now_ms, report=None)
            orders.abort_handover(primary, lambda now_ms, reply: self._replied(order, primary))
        if not is_over and order.aborted_ms is not None and now_ms < order.aborted_ms + ping_ms:
            return order.aborted_ms + ping_ms
        order.is_hand_over = False
        if is_over and self._is_gone(now_ms, target):
            self._rejected[target] = "was lost during the hand-over"
            return self._choose_again(now_ms, "replica lost")
        why = "did not catch up, or rejected the primary (check the primary's masterauth)"
        return self._fail(now_ms, "too late", f"{target.name} {why}")

    def reconf_slaves(self, now_ms: int) -> int:
        """Point the other replicas at the new primary, at most ``parallel-syncs`` at a time.

        A replica that synchronizes may be unable to serve reads, so the limit keeps the others
        available. Redis: ``sentinelFailoverReconfNextSlave`` and ``sentinelFailoverDetectEnd``.
        """
        group, periods = self._group, self._group.shared.periods
        if group.odown_since_ms is not None:  # the new primary has failed too: allow a new failover
            self._move(now_ms, "given up")
            return NEVER
        if self._has_clients_to_send:
            # Disconnected clients may ask any Sentinel, so the peers must know the new address
            # first.
            late_ms = self.state_ms + HELLO_MS
            others = election.responsive_peers(group, now_ms)
            if now_ms < late_ms and any(peer.acknowledged_epoch < self.epoch for peer in others):
                return late_ms
            self._send_clients(now_ms)
        end_ms = self.state_ms + group.settings.failover_timeout_ms
        replicas = [node for node in group.replicas.values() if node is not group.old_primary]
        left = [node for node in replicas if node.reconf is not Reconf.DONE and not node.is_down]
        left = [node for node in left if is_own_replica(group, node)]
        if not left:
            self._move(now_ms, "all follow")
            self.report("warning", "+failover-end")
            return NEVER
        if now_ms >= end_ms:
            self._end_for_timeout(now_ms, left)
            return NEVER
        next_ms = end_ms
        for node in left:
            if node.reconf is Reconf.SENT:
                late_ms = node.reconf_ms + periods.reconf_timeout_ms
                if late_ms <= now_ms:  # free its place; reconfigure.py reconfigures it later
                    node.reconf = Reconf.DONE
                    self.report("notice", "-slave-reconf-sent-timeout", node)
                    group.wake()
                next_ms = min(next_ms, late_ms)
        syncing = sum(node.reconf in (Reconf.SENT, Reconf.IN_PROGRESS) for node in left)
        waiting = [node for node in left if node.reconf is Reconf.NONE and node.link.is_open]
        for node in waiting[: max(0, group.settings.parallel_syncs - syncing)]:
            self._redirect(now_ms, node, "+slave-reconf-sent")
        return next_ms

    # Helpers of the states

    def _held(self, now_ms: int, reply: Any) -> None:
        """Record the old primary's final offset, from the INFO that follows the pause."""
        if isinstance(reply, bytes):
            self._end_offset = read(reply).offset
            self._group.wake()

    def _hand_over_ms(self) -> int:
        return min(HAND_OVER_MS, self._group.settings.failover_timeout_ms)

    def _replied(self, order: _Order, node: Node) -> None:
        order.report = node.report
        node.info_requested_ms = 0
        self._group.wake()

    def _is_gone(self, now_ms: int, target: Node) -> bool:
        """Return whether the target is down, or is no longer the process that was chosen."""
        return is_lost(self._group, now_ms, target) or target.run_id != self._order.run_id

    def _has_handed_over(self, target: Node) -> bool:
        """Return whether the old primary reports that the target has accepted its role."""
        report = self._group.primary.report
        is_over = self._order.is_hand_over and not report.is_failing_over
        return is_over and not report.is_primary and target.is_at(*report.primary)

    def _abort_hand_over(self) -> None:
        """Abort our own FAILOVER command, if the old primary may still be executing it."""
        if self._order.is_hand_over:
            self._order.is_hand_over = False
            orders.abort_handover(self._group.primary)

    def _choose_again(self, now_ms: int, move: str) -> int:
        primary = self._group.primary
        self._abort_hand_over()
        if self.is_coordinated and primary.writes_paused:
            orders.resume_writes(primary)
        self._forget_target()
        self._move(now_ms, move)
        return NEVER

    def _fail(self, now_ms: int, move: str, reason: str) -> int:
        """End an attempt in which the promotion failed. Redis reports all of these as timeouts."""
        if not self.is_forced and not self.is_coordinated:
            election.back_off(self._group, now_ms)
        who = "master" if self.is_coordinated else "slave"
        self._abort(now_ms, move, f"{who}-timeout", reason)
        return NEVER

    def _promoted(self, now_ms: int, target: Node) -> None:
        """Commit the failover: the target becomes the primary, and our epoch the config epoch."""
        group, old = self._group, self._group.primary
        self._report_target("warning", "+promoted-slave", target)
        self._order = _Order()
        self._conclude(f"promoted {target.name}")
        if target is old:  # it was stranded; the new epoch overrules any switch that we missed
            self._move(now_ms, "old primary restored")
            group.config_epoch = self.epoch
            group.shared.save()
            group.send_hello_now()
            group.event("warning", "+failover-end", old)
            return
        self._move(now_ms, "it is a primary")
        target.is_promoted = False
        group.event("warning", "+failover-state-reconf-slaves", group.primary)
        # Differs from Redis: +switch-master is published now, not after reconf_slaves.
        group.switch(now_ms, target.host, target.port, self.epoch)
        if group.shared.crash_after_promotion:
            group.shared.outbox.actions.append(Exit(CRASH_STATUS))
        group.run_reconfig_script("leader", old, target)
        self._has_clients_to_send = True
        if not old.writes_paused:
            self._send_clients(now_ms)

    def _redirect(self, now_ms: int, node: Node, event: str) -> None:
        """Point a connected member at the new primary with SLAVEOF, and publish ``event``."""
        group = self._group
        if not node.link.is_open or not is_own_replica(group, node):
            return
        orders.replicate_from(now_ms, node, group.host_of(group.primary), group.primary.port)
        if node is group.old_primary:
            group.event("notice", event, node)
        else:
            node.reconf, node.reconf_ms = Reconf.SENT, now_ms
            self.report("notice", event, node)
        group.wake()

    def _end_for_timeout(self, now_ms: int, left: list[Node]) -> None:
        for node in left:
            if node.reconf is Reconf.NONE:
                self._redirect(now_ms, node, "+slave-reconf-sent-be")
        self._move(now_ms, "all follow")
        self.report("warning", "+failover-end-for-timeout")
        self.report("warning", "+failover-end")


_STEPS: Final = {
    State.WAIT_START: Failover.wait_start,
    State.SELECT_SLAVE: Failover.select_slave,
    State.SEND_SLAVEOF_NOONE: Failover.send_slaveof_noone,
    State.WAIT_PROMOTION: Failover.wait_promotion,
    State.RECONF_SLAVES: Failover.reconf_slaves,
}


def advance(group: Group, now_ms: int) -> int:
    """Run the current state of the group's failover, if there is one. Return the next deadline."""
    failover = group.failover
    return _STEPS[failover.state](failover, now_ms) if failover.is_active else NEVER
