"""Whether a leader still has a majority: CheckQuorum and ReadIndex (dissertation, 6.2 and 6.4).

A leader cannot tell from its own state that it has been replaced. It may be cut off, or may just
have woken from a pause. Only the answers of its followers tell it, and they are used in two ways.

*CheckQuorum* is for availability: a leader that no majority has answered for an election timeout
steps down, so that its clients look for another.

*ReadIndex* is for safety, and uses no clock. After a read, the leader begins a new *round*, and
each request is marked with the round in which it was sent. If a majority answers requests of that
round in the leader's term, no later leader had been elected at the time of the read.
"""

from pyredis.base.timers import NEVER
from pyredis.raft.actions import StepDown, SteppedDown
from pyredis.raft.rules import Raft


class Quorum:
    """The answers that the leader of one term has received."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self.round = 0
        self.confirmed_round = 0  # the latest that a majority has answered
        self.deadline_ms = NEVER  # when the leader steps down, unless more answers arrive
        self.answered_ms: dict[str, int] = {}  # by peer: the time of its last answer
        self.answered_round: dict[str, int] = {}  # by peer: the latest that it has answered

    def begin_term(self) -> None:
        """Give a new leader an election timeout in which to hear from its followers."""
        self.answered_ms = dict.fromkeys(self._raft.peers, self._raft.now_ms)
        self.answered_round = dict.fromkeys(self._raft.peers, 0)
        self.deadline_ms = 0 if self._raft.peers else NEVER
        self._count()

    def begin_round(self) -> int:
        """Return the number of a new round, which only requests that are sent from now on have."""
        self.round += 1
        if not self._raft.peers:
            self.confirmed_round = self.round
        return self.round

    def on_answer(self, peer: str, sent_round: int) -> None:
        """Note that a peer has answered a request of this term, and is in this term itself."""
        self.answered_ms[peer] = self._raft.now_ms
        self.answered_round[peer] = max(self.answered_round[peer], sent_round)
        self._count()

    def _count(self) -> None:
        needed = self._raft.majority - 1  # The leader is a member too.
        if needed:
            self.confirmed_round = sorted(self.answered_round.values())[-needed]
            majority_heard_ms = sorted(self.answered_ms.values())[-needed]
            silence_end_ms = majority_heard_ms + self._raft.election_timeout_ms
            self.deadline_ms = max(self.deadline_ms, silence_end_ms)

    def discount_stall(self, stall_ms: int) -> None:
        """Allow for a time in which the leader itself was stalled, and has asked nobody."""
        if self.deadline_ms != NEVER:
            self.deadline_ms += stall_ms

    def on_deadline(self) -> None:
        """Step down, because the majority is silent."""
        self._raft.actions.append(SteppedDown(self._raft.current_term, StepDown.NO_MAJORITY))
        self._raft.become_follower()
