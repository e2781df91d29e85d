"""The safety checks that follow each step of a student's Raft.

The properties of the paper's Figure 3 often break only long after the mistake, and only with luck.
So the checks also watch the rules from which these properties follow, and name the faulty step.
They count votes and accepted entries from the replies, and rely on no tally of the student's.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pyredis.lab.raft.properties import Figure3, electable_without_commit
from pyredis.raft.messages import AppendEntries, AppendEntriesReply, RequestVote, RequestVoteReply
from pyredis.raft.rules import Raft, Role

if TYPE_CHECKING:
    from pyredis.lab.exercises.algorithms.raft_member import Argument, Member, Transition
    from pyredis.raft.messages import Reply


class SafetyChecks:
    """The checks of one run, and what they remember of earlier steps."""

    def __init__(self, members: Mapping[str, Member], fail: Callable[[str, str], None]) -> None:
        """``fail`` is called with the name of each check that fails, and the reason."""
        self._members = members
        self._fail = fail
        self._figure_3 = Figure3()
        self._votes: dict[tuple[str, int], str] = {}  # the candidate, by voter and term
        # By follower and term: the index up to which it has accepted the leader's log.
        self._accepted: Counter[tuple[str, int]] = Counter()

    def count_votes(self, raft: Raft, transition: Transition) -> set[str]:
        """Count a new candidate's vote for itself. Return all who voted for it in its term."""
        term = raft.current_term
        if raft.role is not Role.FOLLOWER and term != transition.former_term:
            self._count_vote(raft.me, term, raft.me)
        return {voter for voter in self._members if self._votes.get((voter, term)) == raft.me}

    def _count_vote(self, voter: str, term: int, candidate: str) -> None:
        first = self._votes.setdefault((voter, term), candidate)
        if first != candidate:
            self._fail("one-vote", f"{voter} votes for {candidate} in term {term}, after {first}")

    def check_reply(self, raft: Raft, request: Argument, reply: Reply) -> None:
        """Check a vote that a member grants, or note the entries that it accepts."""
        match request, reply:
            case RequestVote() as ballot, RequestVoteReply(vote_granted=True):
                self._count_vote(raft.me, ballot.term, ballot.candidate_id)
                if not raft.is_up_to_date(ballot.last_log_index, ballot.last_log_term):
                    whom = f"{ballot.candidate_id}, whose log is less up to date than its own"
                    self._fail("election restriction", f"{raft.me} votes for {whom}")
            case AppendEntries() as append, AppendEntriesReply(success=True):
                last_index = append.prev_log_index + len(append.entries)
                if last_index > self._accepted[raft.me, append.term]:
                    self._accepted[raft.me, append.term] = last_index

    def check_state(self, raft: Raft, transition: Transition) -> None:
        """Check that nothing has moved backwards, that a leader was elected, and Figure 3."""
        if raft.current_term < transition.former_term:
            self._fail("no way back", f"the term of {raft.me} has decreased")
        if raft.commit_index < transition.former_commit_index:
            self._fail("no way back", f"the commit index of {raft.me} has decreased")
        if raft.role is Role.LEADER and len(raft.votes) < raft.majority:
            voters = f"only {' and '.join(sorted(raft.votes))} voted for it in that term"
            self._fail("election-safety", f"{raft.me} leads term {raft.current_term}, but {voters}")
        for check, reason in self._figure_3.check(raft):
            self._fail(check, reason)

    def check_electable(self) -> None:
        """Check that no member which lacks a committed entry could win an election."""
        rafts = [member.raft for member in self._members.values()]
        for check, reason in electable_without_commit(rafts):
            self._fail(check, reason)

    def check_known_matches(self, raft: Raft, transition: Transition) -> None:
        """Check that a member relies on a match of two logs only if this term has shown it."""
        if raft.role is Role.LEADER:
            for peer, index in raft.match_index.items():
                if reason := self._why_unproven(peer, index, raft.current_term):
                    claim = f"the match_index of {raft.me} for {peer} is {index}"
                    self._fail("known match", f"{claim}, but {peer} {reason}")
        elif raft.commit_index > transition.former_commit_index:
            claim = f"{raft.me} commits entry {raft.commit_index}"
            if reason := self._why_unproven(raft.me, raft.commit_index, raft.current_term):
                self._fail("known match", f"{claim}, but {reason}")

    def _why_unproven(self, follower: str, index: int, term: int) -> str:
        """Return why a follower's log may differ from its leader's up to ``index``, or ""."""
        accepted = self._accepted[follower, term]
        if index <= accepted or self._members[follower].raft.log.term_at(index) == term:
            return ""
        return f"has accepted entries only up to {accepted} in term {term}"

    def check_timer(self, raft: Raft, now_ms: int) -> None:
        """Check that a member which does not lead has an election timeout ahead of it."""
        # A timer that is due now may still fire later in this millisecond.
        if raft.role is not Role.LEADER and raft.election_deadline_ms < now_ms:
            self._fail("timer", f"{raft.me} is a {raft.role.value} whose timer is not running")

    def check_saved(self, member: Member) -> None:
        """Check that a member which sends a message has saved its persistent state."""
        raft = member.raft
        disk = member.disk
        if raft.current_term != disk.current_term:
            unsaved = "term"
        elif raft.voted_for != disk.voted_for:
            unsaved = "vote"
        elif raft.log.last_index != disk.log.last_index or raft.log.last_term != disk.log.last_term:
            unsaved = "log"
        else:
            return
        self._fail("persistence", f"{member.name} sends a message, but has not saved its {unsaved}")
