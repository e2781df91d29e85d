"""``quick-retry``: give up an attempt as soon as it cannot succeed, and try again soon.

**In Redis** any failed attempt is followed by twice ``failover-timeout`` without another: six
minutes without a primary by default. It is enough that the vote is split, that a majority is away
for ten seconds, or that the leader or its target dies. Scenario: ``quick-retry.txt``.

**Here** the wait lasts only as long as its reason:

- No election starts while too few Sentinels answer. A split vote is seen from the replies, and the
  next election follows after a short random delay, as in Raft.
- A voter asks the leader whether it is still at work (SENTINEL MASTER, which Redis answers too).
- A target that dies, restarts or rejects the command is replaced by the next best replica. If none
  is left, the attempts back off from one second to Redis' wait.

**The price:** a second leader starts while the first is only cut off. The later epoch wins.
"""

from functools import partial
from typing import Final

from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.protocol.client import error_texts
from pyredis.protocol.client.replies import Failure, Reply
from pyredis.sentinel import toolkit
from pyredis.sentinel.model.attachment import Delay, Extension
from pyredis.sentinel.model.events import AbortReason, ElectionLost, Ineligibility
from pyredis.sentinel.model.failover import Mode, Selection, State, Transition
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import DUE_NOW, MonitoredNode
from pyredis.sentinel.rules import election, epochs, selection

SPLITS_MAX: Final = 5  # doublings of the random delay after split votes
FAILURES_MAX: Final = 20  # doublings of the backoff after failed promotions
PROBE_DELAY_MS: Final = 50  # most failovers end before their leader is asked about them
SETTLE_MS: Final = 200  # lets a primary answer again after a failed switch has paused it


class QuickRetry(Extension):
    """The backoff of one group, the leader that it waits for, and the targets that have failed."""

    name = "quick-retry"

    def __init__(self, group: Group) -> None:
        super().__init__(group)
        self.splits = 0  # elections without a winner, in this outage
        self.failures = 0  # attempts without a promotion, in this outage
        self.retry_ms = 0  # the end of the backoff
        self.lacks_replica = False  # the last attempt found none to promote
        self.leader = ""  # the ID of the Sentinel that we wait for
        self.failed: dict[MonitoredNode, str] = {}  # the targets of this attempt, with the cause
        self._vote = group.vote  # our last vote that we have reacted to
        self._waiting_since_ms = 0  # for ``leader``
        self._probed_ms = 0  # when we last asked ``leader`` about its failover
        self._run_id = ""  # of the target, when it was selected

    def act(self, now_ms: int) -> int:
        if not self.group.primary.is_down:
            self._reset_backoff()
        self._note_vote(now_ms)
        self._check_attempt(now_ms)
        self._note_synced_replica(now_ms)
        return self._watch_leader(now_ms)

    def delay(self, now_ms: int) -> Delay | None:
        group = self.group
        if not toolkit.may_start(group, now_ms):
            return None
        # An attempt that cannot succeed is put off, but for no longer than Redis' wait after one.
        since_ms = group.failover.started_ms
        if group.odown_since_ms is not None:
            since_ms = max(since_ms, group.odown_since_ms)
        end_ms = since_ms + 2 * group.settings.failover_timeout_ms
        voters = 1 + len(toolkit.responsive_peers(group, now_ms))
        if voters < (needed := election.votes_needed(group)):
            count = f"{voters} of {len(group.peers) + 1}"
            return Delay(end_ms, f"{count} Sentinels can vote; {needed} votes are needed")
        if self.lacks_replica and not self._eligible(now_ms):
            return Delay(end_ms, "another attempt would fail like the last")
        return Delay(self.retry_ms, group.failover.outcome or "the last leader has stopped")

    def revise(self, now_ms: int, selection: Selection) -> None:
        for node, cause in self.failed.items():
            selection.exclude(node, Ineligibility.PROMOTION_FAILED)
            selection.remarks[node] = f"it {cause}"

    def on_transition(self, now_ms: int, transition: Transition) -> None:
        group, attempt = self.group, self.group.failover
        if transition is Transition.REPLICA_SELECTED:
            self._run_id = group.target.run_id
        if attempt.is_active:
            return
        self.lacks_replica = transition is Transition.NO_REPLICA and not self.failed
        self._back_off(now_ms, transition)
        self.failed = {}
        if not self.leader:
            group.last_attempt_ms = None  # our backoff replaces the plain wait

    def on_tilt(self, now_ms: int) -> None:
        if self.group.failover.is_undecided:  # or our voters would wait for 30 seconds
            self.group.abort(now_ms, AbortReason.TILT, "this Sentinel entered TILT")

    # The backoff

    def _reset_backoff(self) -> None:
        self.splits = 0
        self.failures = 0
        self.retry_ms = 0
        self.lacks_replica = False

    def _back_off(self, now_ms: int, ending: Transition) -> None:
        """Put off the next attempt if this one ended in a split vote or a failed promotion."""
        group = self.group
        has_failed_promotion = bool(self.failed) or ending is Transition.PROMOTION_FAILED
        if ending is Transition.NOT_ELECTED and not self.leader:
            self.splits += 1
            range_ms = toolkit.TURN_MS * 2 ** min(self.splits, SPLITS_MAX)
            range_ms = max(range_ms, toolkit.turn_length_ms(group))
            self.retry_ms = now_ms + group.shared.rng.randrange(range_ms)
        # An operator's failed attempt must not delay the response to a real failure.
        elif has_failed_promotion and group.failover.mode is Mode.AUTOMATIC:
            delay_ms = group.shared.periods.ping_ms * 2 ** min(self.failures, FAILURES_MAX)
            self.retry_ms = now_ms + min(delay_ms, 2 * group.settings.failover_timeout_ms)
            self.failures += 1

    def _note_synced_replica(self, now_ms: int) -> None:
        """Replace the wait for a replica with a short backoff once one is in sync."""
        group = self.group
        if self.lacks_replica and any(node.report.is_synced for node in self._eligible(now_ms)):
            # A replica that has found its primary again suggests that the primary is back, and
            # has clients. Our own next attempt to connect must come before an election.
            self.lacks_replica = False
            self.retry_ms = now_ms + group.shared.periods.ping_ms + toolkit.TURN_MS

    # Our own attempt

    def _check_attempt(self, now_ms: int) -> None:
        """Leave the present state of our attempt if it cannot succeed."""
        group = self.group
        attempt = group.failover
        if attempt.state is State.WAIT_START and attempt.mode is not Mode.FORCED:
            self._check_election(now_ms)
        elif attempt.state is State.RECONF_SLAVES:
            self._check_new_primary(now_ms)
        elif attempt.target is not None and attempt.mode is not Mode.COORDINATED:
            self._check_target(now_ms)
        if attempt.state is State.SELECT_SLAVE and self.failed and not self._eligible(now_ms):
            causes = "; ".join(f"{node.name} {cause}" for node, cause in self.failed.items())
            group.abort(now_ms, AbortReason.ALL_TARGETS_FAILED, causes)

    def _check_election(self, now_ms: int) -> None:
        """Concede if we have voted for a later candidate, if another has won, or if none can."""
        group = self.group
        tally = election.tally(self.group)
        if tally.winner == group.my_id:
            return
        has_yielded = bool(self.leader) and group.vote.epoch >= group.failover.epoch
        if not has_yielded:
            if toolkit.is_election_open(group, now_ms):
                return
            group.emit(ElectionLost(group.name, group.failover.epoch, tally))
            self._wait_for(now_ms, tally.winner or "")
        for peer in group.peers.values():  # our next epoch must exceed those of their votes
            if epochs.admit(group.shared, peer.reported_vote.epoch):
                epochs.advance(group, peer.reported_vote.epoch)
        group.abort(now_ms, AbortReason.NOT_ELECTED, "this Sentinel was not elected")

    def _check_target(self, now_ms: int) -> None:
        """Select again if the target will not become the primary that we have chosen."""
        group = self.group
        target = group.target
        if self._is_lost(now_ms, target):
            group.change_state(now_ms, Transition.TARGET_LOST)
            return
        is_waiting = group.failover.state is State.WAIT_PROMOTION and not target.report.is_primary
        if is_waiting and target.shows_result:
            error = target.command_error
            self.failed[target] = f"replied: {error}" if error else "is still a replica"
        if target in self.failed or (is_waiting and self._should_resend(now_ms, target)):
            group.change_state(now_ms, Transition.TARGET_LOST)

    def _is_lost(self, now_ms: int, target: MonitoredNode) -> bool:
        """Return whether the target has restarted or died since we selected it."""
        # A replica that restarts may report the primary role too, but without its data.
        if target.run_id != self._run_id:
            return True
        # A primary that is promoted again (``failed_handover.py``) is SDOWN although it answers.
        return target.is_down and not self.group.is_responsive(now_ms, target)

    def _should_resend(self, now_ms: int, target: MonitoredNode) -> bool:
        """Return whether the command went down with its connection, and time is left to retry."""
        deadline_ms = self.group.failover.started_ms + self.group.settings.failover_timeout_ms
        if target.info_ms is None or now_ms >= deadline_ms:
            return False
        return target.commanded_ms < target.link.commands.since_ms < target.info_ms

    def _check_new_primary(self, now_ms: int) -> None:
        """Stop reconfiguring replicas if their new primary has failed too."""
        group = self.group
        if group.target.is_down:
            toolkit.switch_now(group, now_ms)
        if group.target is group.primary and group.odown_since_ms is not None:
            group.abandon(now_ms)

    def _eligible(self, now_ms: int) -> list[MonitoredNode]:
        attempt = self.group.failover
        mode = attempt.mode if attempt.is_active else Mode.AUTOMATIC
        return selection.select(self.group, now_ms, mode).eligible

    # Another Sentinel's attempt

    def _note_vote(self, now_ms: int) -> None:
        """Start to wait for the Sentinel that has just received our vote."""
        group = self.group
        if group.vote != self._vote:
            self._vote = group.vote
            self._wait_for(now_ms, "" if group.vote.leader == group.my_id else group.vote.leader)

    def _wait_for(self, now_ms: int, leader: str) -> None:
        self.leader = leader
        self._waiting_since_ms = now_ms
        self._probed_ms = now_ms + PROBE_DELAY_MS

    def _watch_leader(self, now_ms: int) -> int:
        """Poll the leader that we wait for, and stop waiting if it is down."""
        group = self.group
        periods = self.group.shared.periods
        since_ms = self._waiting_since_ms
        if now_ms >= election.next_attempt_ms(group):
            self.leader = ""
        if not self.leader or group.failover.is_active:
            return NEVER
        peer = group.peers.get(self.leader)
        introduced_ms = since_ms + 2 * periods.hello_ms  # a live Sentinel is known by then
        if peer is None and now_ms < introduced_ms:
            return introduced_ms
        if peer is None or peer.is_down:
            self._stop_waiting(now_ms)
            return NEVER
        if not peer.link.is_open or peer.link.is_overloaded:
            return NEVER
        longest_ms = min(periods.ask_ms, group.settings.down_after_ms // 4)
        if now_ms >= next_retry_ms(since_ms, self._probed_ms, longest_ms):
            self._probed_ms = now_ms
            on_reply = partial(self._on_status, since_ms)
            peer.link.request("SENTINEL", "MASTER", group.name, on_reply=on_reply)
        return next_retry_ms(since_ms, self._probed_ms, longest_ms)

    def _on_status(self, since_ms: int, now_ms: int, reply: Reply) -> None:
        is_current = self.leader and self._waiting_since_ms == since_ms
        if is_current and not self.group.failover.is_active and is_idle(self.group, reply):
            self._stop_waiting(now_ms + SETTLE_MS)

    def _stop_waiting(self, retry_ms: int) -> None:
        self.leader = ""
        self.retry_ms = max(self.retry_ms, retry_ms)
        self.group.last_attempt_ms = None
        for node in self.group.nodes():  # the leader may have changed roles before it stopped
            node.info_requested_ms = DUE_NOW
        self.group.schedule_rules()


def is_idle(group: Group, reply: Reply) -> bool:
    """Return whether a peer's reply to SENTINEL MASTER shows that waiting for it is pointless.

    That is so if the peer does not monitor the group, or if it has no failover in progress and no
    config epoch newer than ours.
    """
    if isinstance(reply, Failure):
        return error_texts.UNKNOWN_GROUP in reply
    if not isinstance(reply, list) or not all(isinstance(each, bytes) for each in reply):
        return False
    fields = dict(zip(reply[::2], reply[1::2], strict=False))
    epoch = fields.get(b"config-epoch", b"")[:19]  # the digits of a 64-bit integer
    is_known = epoch.isdigit() and int(epoch) <= group.config_epoch
    return is_known and b"failover_in_progress" not in fields.get(b"flags", b"")
