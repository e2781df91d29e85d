"""The failover, as its leader goes through it.

The table ``TRANSITIONS`` has all moves there are, and ``Failover._move`` is the only one to change
the state; ``diagram`` draws the table for the README. The values of ``State`` are what SENTINEL
MASTER shows as ``failover-state``.

    wait_start            ask for votes, until one Sentinel has a majority (election.py)
    select_slave          wait for a fresh INFO of the replicas, then choose (choice.py)
    send_slaveof_noone    order the chosen one to be a primary
    wait_promotion        ask it for INFO until it says that it is one
    reconf_slaves         have the others follow it, ``parallel-syncs`` at a time

The new primary counts from the moment it says so: its address and the epoch of the election go to
disk, then to everybody as a hello; nothing can undo it but a later election. Before that moment a
replica that is lost is replaced by the next best, and any other trouble ends the attempt.

**Coordinated** (SENTINEL FAILOVER name COORDINATED): the old primary is well and hands over by its
own FAILOVER command. It holds writes back until the replica has everything, so none is lost. If it
refuses or does not come to its end in time, it stays the primary; if it dies on the way, the
failover goes on as an ordinary one.

**Forced** (SENTINEL FAILOVER name): it takes place though there is no majority for it. Votes are
asked for all the same, since two operators may ask two Sentinels at once, and an epoch must belong
to one of them. Without a majority the epoch is one that no other would take (``forced_epoch``).
If the old primary is well it holds writes back until the replica has caught up.

Departures from Redis: the switch is published as soon as it is a fact, not when the last replica
follows (its full sync may take minutes); the old primary is ordered at once to follow the new one,
even if it does not answer. One that is frozen reads that first when it wakes, before it takes
writes.
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, Any, Final

from pyredis.pace import NEVER
from pyredis.protocol.replies import Failure
from sentinel import election, orders
from sentinel.actions import Exit
from sentinel.choice import INFO_WAIT_MS, candidates, is_informed, ranking
from sentinel.instances import Node, Reconf
from sentinel.reports import read
from sentinel.votes import Ballot

if TYPE_CHECKING:
    from sentinel.group import Group

HAND_OVER_MS: Final = 5000  # clients cannot write meanwhile
HELLO_MS: Final = 200  # so long others may take to learn of the new primary
FORCED_MS: Final = 200  # so long a forced failover waits for votes that it can do without
HOLD_MS: Final = 1000  # so long an old primary that is well holds writes back, at the most
CRASH_STATUS: Final = 99


class State(Enum):
    """How far it is."""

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
        "too late": State.NONE,
    },
    State.WAIT_PROMOTION: {
        "it is a primary": State.RECONF_SLAVES,
        "replica lost": State.SELECT_SLAVE,
        "old primary lost": State.SEND_SLAVEOF_NOONE,
        "too late": State.NONE,
    },
    State.RECONF_SLAVES: {"all follow": State.NONE},
}
"""What may happen in a state, and where it leads. ``given up`` leads from any to NONE."""


def diagram() -> str:
    """The table as a Mermaid diagram."""
    lines = ["stateDiagram-v2"]
    for state, moves in TRANSITIONS.items():
        lines += [f"    {state.value} --> {after.value}: {what}" for what, after in moves.items()]
    return "\n".join(lines)


class Failover:
    """The failover of one group, as far as we lead it or want to."""

    def __init__(self, group: Group) -> None:
        self.state = State.NONE
        self.epoch = 0  # of the election
        self.started_ms = 0
        self.is_forced = False
        self.is_coordinated = False
        self.target: Node | None = None  # the replica that is to be the primary
        self.ranking: list[str] = []  # of the replicas at our last choice, for SENTINEL WHY
        self._group = group
        self.state_ms = 0  # since when the state is what it is
        self._end_offset: int | None = None  # of the old primary's stream, once that is known
        self._refusal = ""  # why the old primary does not hand over
        self._has_clients_to_send = False  # of the old primary: others must know the new one first

    @property
    def is_active(self) -> bool:
        """Whether one is going on."""
        return self.state is not State.NONE

    @property
    def is_leading(self) -> bool:
        """Whether we have been elected, and are at work."""
        return self.state not in (State.NONE, State.WAIT_START)

    def _move(self, now_ms: int, what: str) -> None:
        self.state = State.NONE if what == "given up" else TRANSITIONS[self.state][what]
        self.state_ms = now_ms
        if self.state is State.NONE:
            self._send_clients(now_ms)
            self.is_forced = self.is_coordinated = False
            for node in self._group.nodes():
                if node.holds_writes:
                    orders.resume_writes(node)
            self._forget_target()
            for node in self._group.nodes():
                node.reconf = Reconf.NONE
        self._group.wake()

    def _send_clients(self, now_ms: int) -> None:
        """Disconnect the clients of the old primary, which ask for the new one then."""
        group = self._group
        if not self._has_clients_to_send or group.former is None:
            return
        self._has_clients_to_send = False
        if self.is_coordinated:  # it follows already
            orders.send_clients_away(group.former)
            orders.rewrite_config(group.primary)
        else:
            self._redirect(now_ms, group.former, "+convert-to-slave")

    def _forget_target(self) -> None:
        if self.target is not None:
            self.target.is_promoted = False
        self.target = None

    # Beginning and end

    def start(self, now_ms: int, is_forced: bool = False, is_coordinated: bool = False) -> None:
        """Stand for election in a new epoch, or, if forced, begin without one."""
        group, shared = self._group, self._group.shared
        self.started_ms = now_ms
        self.is_forced, self.is_coordinated = is_forced, is_coordinated
        self._end_offset = None
        self._move(now_ms, "started")
        group.attempt_ms = now_ms + shared.rng.randrange(election.DESYNC_MS)
        group.waits_for_replica = False
        self._advance_epoch(1)
        group.event("warning", "+try-failover", group.primary)
        self._tell_vote()
        for peer in group.peers.values():
            peer.asked_ms = 0

    def _advance_epoch(self, steps: int) -> None:
        """Have a new epoch, and our own vote in it."""
        group, shared = self._group, self._group.shared
        shared.epoch += steps
        self.epoch = shared.epoch
        group.ballot = Ballot(shared.settings.my_id, self.epoch)
        shared.save()
        group.tell("warning", "+new-epoch", str(self.epoch))

    def _tell_vote(self) -> None:
        group = self._group
        group.tell("warning", "+vote-for-leader", f"{group.ballot.leader} {group.ballot.epoch}")

    def not_elected(self, now_ms: int) -> None:
        """Somebody else leads, or nobody."""
        self._move(now_ms, "not elected")
        group = self._group
        group.event("warning", "-failover-abort-not-elected", group.primary)

    def give_up(self, now_ms: int) -> None:
        """A later election has decided otherwise, or the group was reset."""
        if self.is_active:
            self._move(now_ms, "given up")

    # The states, one function each; they return when they want the next turn

    def wait_start(self, now_ms: int) -> int:
        """Count the votes."""
        group, shared = self._group, self._group.shared
        leader = election.count(group, now_ms)
        limit_ms = min(shared.periods.election_ms, group.settings.failover_timeout_ms)
        end_ms = self.started_ms + (FORCED_MS if self.is_forced else limit_ms)
        if leader is None and now_ms < end_ms:
            return end_ms
        if leader == shared.settings.my_id:
            self._elected(now_ms)
        elif self.is_forced and not leader and election.is_first_candidate(group):
            self._advance_epoch(election.forced_epoch(group) - shared.epoch)
            self._tell_vote()
            self._elected(now_ms)
        else:
            self.not_elected(now_ms)
            if leader == "":  # a split vote: nobody is at work, so try again soon
                group.splits += 1
                group.attempt_ms = None
                election.draw_turn(group, now_ms)
        return NEVER

    def _elected(self, now_ms: int) -> None:
        group, primary = self._group, self._group.primary
        group.splits = 0
        self._move(now_ms, "elected")
        group.event("warning", "+elected-leader", primary)
        if group.shared.crash_after_election:
            group.shared.outbox.actions.append(Exit(CRASH_STATUS))
        group.event("warning", "+failover-state-select-slave", primary)
        if not primary.is_down:  # else INFO has been asked already
            if self.is_forced and primary.link.is_open:
                orders.hold_writes(primary, HOLD_MS, self._held)
            for node in group.nodes():
                node.expect_change(now_ms)

    def select_slave(self, now_ms: int) -> int:
        """Choose the replica to promote."""
        group = self._group
        since_ms = group.primary.down_since_ms
        if since_ms is None:
            since_ms = self.started_ms
        end_ms = self.state_ms + INFO_WAIT_MS
        if now_ms < end_ms and not is_informed(group, now_ms, since_ms):
            return end_ms
        eligible = candidates(group, now_ms, self.is_coordinated)
        if group.primary.holds_writes and eligible and now_ms < end_ms:
            end_offset = self._end_offset
            if end_offset is None or eligible[0].report.offset < end_offset:
                return end_ms  # the rest is on its way
        self.ranking = ranking(group, now_ms, self.is_coordinated)
        if not eligible:
            self._move(now_ms, "no good replica")
            group.waits_for_replica = True
            group.event("warning", "-failover-abort-no-good-slave", group.primary)
            return NEVER
        self.target = eligible[0]
        self.target.is_promoted = True
        self._move(now_ms, "chosen")
        group.event("warning", "+selected-slave", self.target)
        group.event("notice", "+failover-state-send-slaveof-noone", self.target)
        return NEVER

    def send_slaveof_noone(self, now_ms: int) -> int:
        """Have the replica promoted: by itself, or by the old primary."""
        group, target = self._group, self.target
        assert target is not None
        if target.is_down:
            return self._replace_target(now_ms)
        asked = group.primary if self.is_coordinated else target
        end_ms = self.state_ms + group.settings.failover_timeout_ms
        if not asked.link.is_open:
            return end_ms if now_ms < end_ms else self._too_late(now_ms)
        if self.is_coordinated:
            self._refusal = ""
            orders.hand_over(group.primary, target, self._hand_over_ms(), self._answered)
            target.expect_change(now_ms)
        else:
            orders.promote(now_ms, target)
        self._move(now_ms, "ordered")
        group.event("notice", "+failover-state-wait-promotion", target)
        return NEVER

    def wait_promotion(self, now_ms: int) -> int:
        """Wait until the replica says that it is a primary."""
        group, target = self._group, self.target
        assert target is not None
        if target.report.is_primary and (target.info_ms or 0) >= self.state_ms:
            self._promoted(now_ms, target)
            return NEVER
        if target.is_down:
            return self._replace_target(now_ms)
        if self.is_coordinated:
            if group.odown_since_ms is not None:
                self.is_coordinated = False
                self._move(now_ms, "old primary lost")
                return NEVER
            end_ms = self.state_ms + self._hand_over_ms() + group.shared.periods.ping_ms
            if self._refusal or now_ms >= end_ms:
                return self._too_late(now_ms)
            return end_ms
        end_ms = self.state_ms + group.settings.failover_timeout_ms
        return end_ms if now_ms < end_ms else self._too_late(now_ms)

    def reconf_slaves(self, now_ms: int) -> int:
        """Have the other replicas follow the new primary, so many at a time as may sync at once."""
        group, periods = self._group, self._group.shared.periods
        if group.odown_since_ms is not None:  # the new one is lost as well: begin anew
            self._move(now_ms, "given up")
            return NEVER
        if self._has_clients_to_send:
            late_ms = self.state_ms + HELLO_MS
            others = election.living(group, now_ms)
            if now_ms < late_ms and any(peer.acknowledged_epoch < self.epoch for peer in others):
                return late_ms
            self._send_clients(now_ms)
        end_ms = self.state_ms + group.settings.failover_timeout_ms
        replicas = [node for node in group.replicas.values() if node is not group.former]
        left = [node for node in replicas if node.reconf is not Reconf.DONE and not node.is_down]
        if not left:
            self._move(now_ms, "all follow")
            group.event("warning", "+failover-end", group.primary)
            return NEVER
        if now_ms >= end_ms:
            self._end_for_timeout(now_ms, left)
            return NEVER
        next_ms = end_ms
        for node in left:
            if node.reconf is Reconf.SENT:
                late_ms = node.reconf_ms + periods.reconf_timeout_ms
                if late_ms <= now_ms:  # corrections.py will see to it
                    node.reconf = Reconf.DONE
                    group.event("notice", "-slave-reconf-sent-timeout", node)
                    group.wake()
                next_ms = min(next_ms, late_ms)
        syncing = sum(node.reconf in (Reconf.SENT, Reconf.IN_PROGRESS) for node in left)
        waiting = [node for node in left if node.reconf is Reconf.NONE and node.link.is_open]
        for node in waiting[: max(0, group.settings.parallel_syncs - syncing)]:
            self._redirect(now_ms, node, "+slave-reconf-sent")
        return next_ms

    # What they have in common

    def _held(self, now_ms: int, reply: Any) -> None:
        """The old primary has reported where its stream ends, now that writes wait."""
        if isinstance(reply, bytes):
            self._end_offset = read(reply).offset
            self._group.wake()

    def _hand_over_ms(self) -> int:
        return min(HAND_OVER_MS, self._group.settings.failover_timeout_ms)

    def _answered(self, now_ms: int, reply: Any) -> None:
        """The old primary has said whether it hands over: an array of the answers, or one error."""
        replies = reply if isinstance(reply, list) else [reply]
        failures = [str(each) for each in replies if isinstance(each, Failure)]
        if failures and self.is_coordinated:
            self._refusal = failures[0]
            if "already in progress" in self._refusal:  # who has begun that one ends the pause
                self._group.primary.holds_writes = False
            self._group.shared.log("warning", f"The primary does not hand over: {failures[0]}")
            self._group.wake()

    def _abort_hand_over(self) -> None:
        """End the one that we have begun. A primary that has refused may be busy with another."""
        if self.is_coordinated and self.state is State.WAIT_PROMOTION and not self._refusal:
            orders.abort_hand_over(self._group.primary)

    def _replace_target(self, now_ms: int) -> int:
        self._abort_hand_over()
        self._forget_target()
        self._move(now_ms, "replica lost")
        return NEVER

    def _too_late(self, now_ms: int) -> int:
        group = self._group
        who = "master" if self.is_coordinated else "slave"
        self._abort_hand_over()
        self._move(now_ms, "too late")
        group.event("warning", f"-failover-abort-{who}-timeout", group.primary)
        return NEVER

    def _promoted(self, now_ms: int, target: Node) -> None:
        """There is a new primary."""
        group, old = self._group, self._group.primary
        group.event("warning", "+promoted-slave", target)
        self._move(now_ms, "it is a primary")
        target.is_promoted = False
        group.event("warning", "+failover-state-reconf-slaves", group.primary)
        group.switch(now_ms, target.host, target.port, self.epoch)
        if group.shared.crash_after_promotion:
            group.shared.outbox.actions.append(Exit(CRASH_STATUS))
        group.run_reconfig_script("leader", old, target)
        self._has_clients_to_send = True
        if not old.holds_writes:
            self._send_clients(now_ms)

    def _redirect(self, now_ms: int, node: Node, event: str) -> None:
        """Have a server follow the new primary."""
        group = self._group
        if not node.link.is_open or node.is_same(group.primary):
            return
        orders.follow(now_ms, node, group.host_of(group.primary), group.primary.port)
        if node is not group.former:
            node.reconf, node.reconf_ms = Reconf.SENT, now_ms
        group.event("notice", event, node)
        group.wake()

    def _end_for_timeout(self, now_ms: int, left: list[Node]) -> None:
        group = self._group
        for node in left:
            if node.reconf is Reconf.NONE:
                self._redirect(now_ms, node, "+slave-reconf-sent-be")
        self._move(now_ms, "all follow")
        group.event("warning", "+failover-end-for-timeout", group.primary)


_STEPS: Final = {
    State.WAIT_START: Failover.wait_start,
    State.SELECT_SLAVE: Failover.select_slave,
    State.SEND_SLAVEOF_NOONE: Failover.send_slaveof_noone,
    State.WAIT_PROMOTION: Failover.wait_promotion,
    State.RECONF_SLAVES: Failover.reconf_slaves,
}


def advance(group: Group, now_ms: int) -> int:
    """Do what the present state asks for; returns when to go on."""
    failover = group.failover
    return _STEPS[failover.state](failover, now_ms) if failover.is_active else NEVER
