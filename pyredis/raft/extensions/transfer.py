"""The transfer of leadership, for FAILOVER and SHUTDOWN (dissertation, 3.10).

The leader accepts no more commands. Once a follower has its whole log, the leader tells that
follower to start an election at once. The follower wins, since no log is ahead of its own and
nobody else is standing. So clients wait for a few messages, and not for an election timeout.

Having the log is not enough to serve: a follower may still be loading its snapshot, or applying
entries. It declines then, and the leader asks the next one.
"""

from collections.abc import Callable

from pyredis.base.timers import NEVER
from pyredis.raft.actions import TransferAbandoned, TransferDeclined
from pyredis.raft.extensions.quorum import Quorum
from pyredis.raft.messages import TimeoutNow, TimeoutNowReply
from pyredis.raft.rules import Raft, Role


class Transfer:
    """A leader's attempt to hand over its office, and a follower's answer to it."""

    def __init__(self, raft: Raft, quorum: Quorum) -> None:
        self._raft = raft
        self._quorum = quorum
        self.can_serve: Callable[[], bool] = lambda: True  # set by the driver, which has the data
        self.deadline_ms = NEVER
        self.successor: str | None = None  # the follower that is asked, and has not declined
        self.invited_term = 0  # the last in which this member has stood at a leader's request
        self._candidates: list[str] = []
        self._round = 0  # a candidate must have answered this round, to show that it is alive
        self._round_commit_index = 0  # what that round has told the followers
        self._asked: set[str] = set()  # since the last heartbeat

    @property
    def is_active(self) -> bool:
        """Whether a transfer has begun, and no other leader has been heard from yet."""
        return self.deadline_ms != NEVER

    # On the leader

    def begin(self, candidates: list[str], timeout_ms: int) -> None:
        """Try for ``timeout_ms`` to hand over to one of these peers."""
        self._candidates = candidates
        self.deadline_ms = self._raft.now_ms + timeout_ms
        self._asked.clear()
        self._call_followers()

    def _call_followers(self) -> None:
        """Begin the choice of a successor, among those that answer a heartbeat."""
        self.successor = None
        self._round = self._quorum.begin_round()
        self._round_commit_index = self._raft.commit_index
        self._raft.on_heartbeat_timeout()

    def proceed(self) -> None:
        """Ask a candidate to take over, if one has caught up. Call this while no client waits."""
        raft = self._raft
        if raft.role is not Role.LEADER:
            return
        if self._round_commit_index < raft.commit_index:
            self._call_followers()  # They apply the last entries when they learn of the commit.
        # Only one is asked at a time, since two would split the votes.
        if self.successor is None:
            self.successor = next(filter(self._is_eligible, self._candidates), None)
        if self.successor is not None and self.successor not in self._asked:
            self._asked.add(self.successor)
            raft.send(self.successor, TimeoutNow(raft.current_term, raft.me))

    def _is_eligible(self, peer: str) -> bool:
        has_whole_log = self._raft.match_index[peer] == self._raft.log.last_index
        is_alive = self._quorum.answered_round[peer] >= self._round
        return has_whole_log and is_alive and peer not in self._asked

    def on_reply(self, peer: str, request: TimeoutNow, reply: TimeoutNowReply) -> None:
        """Look for another successor if this one declines. Otherwise its RequestVote follows."""
        raft = self._raft
        has_declined = request.term == reply.term == raft.current_term
        if has_declined and peer == self.successor and raft.role is Role.LEADER:
            self.successor = None
            self._candidates.sort(key=lambda candidate: candidate == peer)  # It goes to the end.

    def on_heartbeat_timeout(self) -> None:
        """Allow another request, since the last may have been lost. Give up a silent successor."""
        raft = self._raft
        self._asked.clear()
        if self.successor is not None:
            silence_ms = raft.now_ms - self._quorum.answered_ms[self.successor]
            if silence_ms > raft.election_timeout_ms // 2:
                self._call_followers()

    def on_step_down(self) -> None:
        """Wait an election timeout for the next leader, so that clients can be sent to it."""
        if self.is_active:
            self._candidates = []
            self.deadline_ms = self._raft.now_ms + self._raft.election_timeout_ms

    def extend(self) -> None:
        """Leave an active transfer at least one more election timeout."""
        timeout_ms = self._raft.election_timeout_ms
        self.deadline_ms = max(self.deadline_ms, self._raft.now_ms + timeout_ms)

    def discount_stall(self, stall_ms: int) -> None:
        """Allow for a time in which this member itself was stalled."""
        if self.is_active:
            self.deadline_ms += stall_ms

    def on_deadline(self) -> None:
        """Give up, or first wait for the successor that has just been asked."""
        if self.successor in self._candidates:
            # If commands ran now, its election would leave their outcome unknown.
            self._candidates = []
            self.extend()
        else:
            self.end()

    def end(self) -> None:
        """End the transfer, whether or not it has succeeded."""
        self.deadline_ms = NEVER
        self.successor = None
        if self._raft.role is Role.LEADER:
            self._raft.actions.append(TransferAbandoned())

    # On a follower

    def on_timeout_now(self, request: TimeoutNow) -> TimeoutNowReply:
        """Start an election without a PreVote, which the leader's followers would refuse."""
        raft = self._raft
        if request.term == raft.current_term:
            if self.can_serve():
                raft.on_election_timeout()
                self.invited_term = raft.current_term
            else:
                raft.actions.append(TransferDeclined())
        return TimeoutNowReply(raft.current_term)
