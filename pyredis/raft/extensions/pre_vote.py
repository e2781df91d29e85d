"""PreVote: a member starts an election only if a majority would vote for it (dissertation, 9.6).

Without it, a member that cannot hear the leader starts one term after another. Each of them deposes
the leader as soon as any member passes it on. With it, that member first asks. The question changes
no vote, and those who still hear the leader say no.

A member agrees only once it is in the term of the question. So if anybody has been a candidate in
term t, a majority has reached term t - 1. ``recovery.py`` relies on that.
"""

from pyredis.raft.actions import LeaderMissed, PreVoteRefused, PreVoteStarted, Refusal
from pyredis.raft.messages import PreVote, RequestVoteReply
from pyredis.raft.rules import Raft, Role


class PreVoting:
    """The round of questions that precedes an election."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self.leader_heard_ms: int | None = None  # when a leader's last request arrived
        self.supporters: set[str] = set()  # in the current round; empty if there is none

    def on_leader_heard(self) -> None:
        """Note a request from the leader of the current term, which ends a round."""
        self.leader_heard_ms = self._raft.now_ms
        self.end_round()

    def end_round(self) -> None:
        """Ignore the answers that are still to come, since another member is ahead of this one."""
        self.supporters.clear()

    def on_election_timeout(self) -> None:
        """Ask all peers whether they would vote for this member in the next term."""
        raft = self._raft
        if raft.leader_id is not None and self.leader_heard_ms is not None:
            raft.actions.append(LeaderMissed(raft.leader_id, raft.now_ms - self.leader_heard_ms))
        raft.become_follower()
        raft.reset_election_timer()
        raft.actions.append(PreVoteStarted(raft.current_term + 1))
        request = PreVote(raft.current_term, raft.me, raft.log.last_index, raft.log.last_term)
        for peer in raft.peers:
            raft.send(peer, request)
        self.supporters.clear()
        self._count(raft.me)

    def on_pre_vote(self, request: PreVote) -> RequestVoteReply:
        """Say whether this member would vote for the sender."""
        raft = self._raft
        raft.observe_term(request.term)
        reason = self._why_not(request)
        if reason is not None:
            raft.actions.append(PreVoteRefused(request.candidate_id, reason))
        return RequestVoteReply(raft.current_term, vote_granted=reason is None)

    def _why_not(self, request: PreVote) -> Refusal | None:
        raft = self._raft
        if request.term < raft.current_term:
            return Refusal.STALE_TERM
        if self.has_leader():
            return Refusal.HAS_LEADER
        own_end = raft.log.last_term, raft.log.last_index
        if (request.last_log_term, request.last_log_index) < own_end:
            return Refusal.LOG_BEHIND
        return None

    def has_leader(self) -> bool:
        """Return whether this member leads, or has heard its leader within an election timeout."""
        raft = self._raft
        if raft.role is Role.LEADER:
            return True
        if raft.leader_id is None or self.leader_heard_ms is None:
            return False
        return raft.now_ms - self.leader_heard_ms < raft.election_timeout_ms

    def on_reply(self, peer: str, request: PreVote, reply: RequestVoteReply) -> None:
        """Count a peer's answer."""
        raft = self._raft
        is_open = bool(self.supporters) and request.term == raft.current_term
        raft.observe_term(reply.term)
        if is_open and reply.term > request.term:
            self.on_election_timeout()  # The question was about a term that is taken.
        elif is_open and reply.vote_granted:
            self._count(peer)

    def _count(self, supporter: str) -> None:
        self.supporters.add(supporter)
        if len(self.supporters) >= self._raft.majority:
            self.supporters.clear()
            self._raft.on_election_timeout()
