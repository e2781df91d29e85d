"""The transfer of leadership, for FAILOVER and SHUTDOWN (dissertation, 3.10).

The leader accepts no more commands. Once a follower has its whole log, the leader tells that
follower to start an election at once. The follower wins, since no log is ahead of its own and
nobody else is standing. So clients wait for a few messages, and not for an election timeout.
"""

from pyredis.base.timers import NEVER
from pyredis.raft.actions import TransferAbandoned
from pyredis.raft.extensions.quorum import Quorum
from pyredis.raft.messages import TimeoutNow, TimeoutNowReply
from pyredis.raft.rules import Raft, Role


class Transfer:
    """A leader's attempt to hand over its office."""

    def __init__(self, raft: Raft, quorum: Quorum) -> None:
        self._raft = raft
        self._quorum = quorum
        self.deadline_ms = NEVER
        self._candidates: list[str] = []
        self.invited_term = 0  # the last in which this member has stood at a leader's request
        self._has_asked = False  # since the last heartbeat

    @property
    def is_active(self) -> bool:
        """Whether a transfer has begun, and no other leader has been heard from yet."""
        return self.deadline_ms != NEVER

    def begin(self, candidates: list[str], timeout_ms: int) -> None:
        """Try for ``timeout_ms`` to hand over to one of these peers."""
        self._candidates = candidates
        self.deadline_ms = self._raft.now_ms + timeout_ms
        self._has_asked = False

    def proceed(self) -> None:
        """Ask a candidate to take over, if one has caught up. Call this while no client waits."""
        raft = self._raft
        if raft.role is not Role.LEADER or self._has_asked:
            return
        ready = [peer for peer in self._candidates if raft.match_index[peer] == raft.log.last_index]
        if ready:
            # A follower that has failed may have the whole log too, but has not answered lately.
            successor = max(ready, key=lambda peer: self._quorum.answered_ms[peer])
            raft.send(successor, TimeoutNow(raft.current_term, raft.me))
            self._has_asked = True

    def on_heartbeat_timeout(self) -> None:
        """Allow another request, since the last one may have been lost."""
        self._has_asked = False

    def on_timeout_now(self, request: TimeoutNow) -> TimeoutNowReply:
        """Start an election without a PreVote, which the leader's followers would refuse."""
        raft = self._raft
        if request.term == raft.current_term:
            raft.on_election_timeout()
            self.invited_term = raft.current_term
        return TimeoutNowReply(raft.current_term)

    def end(self) -> None:
        """End the transfer, whether or not it has succeeded."""
        self.deadline_ms = NEVER
        if self._raft.role is Role.LEADER:
            self._raft.actions.append(TransferAbandoned())
