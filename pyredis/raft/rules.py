"""Raft's rules: Figure 2 of the paper, with its names and in its order.

Source: Diego Ongaro and John Ousterhout, "In Search of an Understandable Consensus Algorithm
(Extended Version)", 2014. Section numbers refer to it.

The members of a group keep copies of one log. Time is divided into *terms*, each with at most one
*leader*, which a majority has elected. Only the leader adds entries. An entry is *committed* once
the leader that created it has stored it on a majority; earlier entries are committed with it. Every
later leader has these entries too, because any two majorities share a member, and no member votes
for a log that is behind its own. Copies that a later leader makes do not suffice (Figure 8).

This module does no I/O. Its driver sets ``now_ms``, calls one of the methods named ``on_...``, and
then performs ``actions``:

    on_append_entries, on_request_vote              a request has arrived; returns the reply
    on_append_entries_reply, on_request_vote_reply  a reply has arrived, with the request it answers
    on_election_timeout                             the time is ``election_deadline_ms``
    on_heartbeat_timeout                            on the leader, ten times per election timeout
    on_command                                      on the leader, for a client's write

The driver also applies the entries up to ``commit_index``, so ``lastApplied`` is its variable. It
finishes the writes to the disk before it sends anything. A crash loses all that ``persist`` has not
saved. The network may lose, delay, reorder and repeat messages.
"""

from enum import Enum
from random import Random

from pyredis.base.quorum import majority
from pyredis.raft.actions import (
    Action,
    Elected,
    ElectionStarted,
    EntriesDiscarded,
    EntriesRefused,
    LeaderAccepted,
    Refusal,
    Save,
    Send,
    StepDown,
    SteppedDown,
    VoteGranted,
    VoteRefused,
)
from pyredis.raft.log import Log
from pyredis.raft.messages import (
    AppendEntries,
    AppendEntriesReply,
    Entry,
    Request,
    RequestVote,
    RequestVoteReply,
)


class Role(Enum):
    """The three states of a member (Figure 4)."""

    FOLLOWER = "follower"
    CANDIDATE = "candidate"
    LEADER = "leader"


class Raft:
    """One member of a group."""

    is_command_a_heartbeat = True  # ``on_command`` sends all that a heartbeat would.

    # State

    def __init__(
        self,
        me: str,
        peers: list[str],
        election_timeout_ms: int,
        rng: Random,
        current_term: int,
        voted_for: str | None,
        log: Log,
    ) -> None:
        """Start as a follower. The last three arguments are what ``persist`` has saved last."""
        self.me = me
        self.peers = peers  # the other members
        self.majority = majority(len(peers) + 1)
        self.election_timeout_ms = election_timeout_ms
        self.rng = rng
        self.now_ms = 0  # the monotonic time, which the driver sets
        self.actions: list[Action] = []

        # Persistent state on all members
        self.current_term = current_term  # the latest term that this member has seen
        self.voted_for = voted_for  # the candidate that has its vote in that term, if any
        self.log = log

        # Volatile state on all members
        self.commit_index = 0  # the last entry that is known to be committed
        self.role = Role.FOLLOWER
        self.leader_id: str | None = None  # the leader of the current term, if it is known
        self.election_deadline_ms = 0

        # Volatile state on candidates
        self.votes: set[str] = set()  # the members that have voted for this one in this term

        # Volatile state on leaders, for each peer
        self.next_index: dict[str, int] = {}  # the entry to send next: a guess
        self.match_index: dict[str, int] = {}  # the last entry that the peer has stored: a fact

    def persist(self) -> None:
        """Have the persistent state written to the disk. Call this after each change of it."""
        self.actions.append(Save(self.current_term, self.voted_for, *self.log.take_changes()))

    def send(self, peer: str, request: Request) -> None:
        """Have a request sent to a peer."""
        self.actions.append(Send(peer, request))

    # AppendEntries RPC (5.3)

    def on_append_entries(self, request: AppendEntries) -> AppendEntriesReply:
        """Store a leader's entries, if they continue this member's log."""
        self.observe_term(request.term)

        # 1. A deposed leader learns of the later term from the reply.
        if request.term < self.current_term:
            return self.refuse_entries(request, Refusal.STALE_TERM)
        self.follow(request.leader_id)

        # 2. If two logs agree on the term of one entry, they agree on all entries up to it.
        if not self.has_entry(request.prev_log_index, request.prev_log_term):
            return self.refuse_entries(request, Refusal.LOG_MISMATCH)

        # 3 and 4.
        self.store(request.prev_log_index + 1, request.entries)

        # 5. What follows the request's entries in our log may still differ from the leader's log.
        last_new_index = request.prev_log_index + len(request.entries)
        self.learn_commit(request.leader_commit, last_new_index)
        return AppendEntriesReply(self.current_term, success=True)

    def has_entry(self, index: int, term: int) -> bool:
        """Return whether the log has an entry with this index and term. Index 0 has term 0."""
        return self.log.term_at(index) == term

    def refuse_entries(self, request: AppendEntries, reason: Refusal) -> AppendEntriesReply:
        """Return a refusal, which tells the leader how far to go back (the end of 5.3)."""
        self.actions.append(EntriesRefused(request.leader_id, request.prev_log_index + 1, reason))
        if self.log.last_index < request.prev_log_index:
            retry_index = self.log.last_index + 1
        else:
            # The logs differ somewhere, but not in the entries that we know to be committed.
            retry_index = self.commit_index + 1
        return AppendEntriesReply(self.current_term, success=False, retry_index=retry_index)

    def store(self, first_index: int, entries: tuple[Entry, ...]) -> None:
        """Put the leader's entries into the log, in place of any that conflict with them."""
        for index, entry in enumerate(entries, first_index):
            # A late or repeated request has entries that we hold already. Replacing these would
            # also delete the later ones, which the leader may have counted toward a majority.
            if not self.has_entry(index, entry.term):
                self.replace_from(index, entries[index - first_index :])
                return

    def replace_from(self, index: int, entries: tuple[Entry, ...]) -> None:
        """Delete the entries from an index on, if there are any, and append new ones."""
        if index <= self.log.last_index:
            self.actions.append(EntriesDiscarded(index, self.log.last_index))
            self.log.delete_from(index)
        for entry in entries:
            self.log.append(entry)
        self.persist()

    def learn_commit(self, leader_commit: int, last_new_index: int) -> None:
        """Advance the commit index to the leader's, as far as our log is known to match its log."""
        self.commit_index = max(self.commit_index, min(leader_commit, last_new_index))

    # RequestVote RPC (5.2)

    def on_request_vote(self, request: RequestVote) -> RequestVoteReply:
        """Vote for a candidate, unless a rule forbids it."""
        self.observe_term(request.term)
        reason = self.why_no_vote(request)
        if reason is not None:
            self.actions.append(VoteRefused(request.term, request.candidate_id, reason))
            return RequestVoteReply(self.current_term, vote_granted=False)
        self.vote_for(request.candidate_id)
        self.actions.append(VoteGranted(request.term, request.candidate_id))
        return RequestVoteReply(self.current_term, vote_granted=True)

    def why_no_vote(self, request: RequestVote) -> Refusal | None:
        """Return why this member must refuse a vote, or None."""
        # 1. The candidate has missed a later election.
        if request.term < self.current_term:
            return Refusal.STALE_TERM
        # 2. Two votes in one term could make two majorities.
        if self.voted_for not in (None, request.candidate_id):
            return Refusal.ALREADY_VOTED
        # A majority holds each committed entry, and so one voter of any majority does. That voter
        # refuses a candidate that lacks the entry (5.4.1).
        if not self.is_up_to_date(request.last_log_index, request.last_log_term):
            return Refusal.LOG_BEHIND
        return None

    def is_up_to_date(self, last_log_index: int, last_log_term: int) -> bool:
        """Return whether a log with this last entry is at least as up to date as ours (5.4.1).

        The later term wins. Only between equal terms does the length count.
        """
        return (last_log_term, last_log_index) >= (self.log.last_term, self.log.last_index)

    def vote_for(self, candidate_id: str) -> None:
        """Cast the vote of this term, and give the election time to finish."""
        self.voted_for = candidate_id
        self.persist()  # Otherwise a restart would allow a second vote in this term.
        self.reset_election_timer()

    # Rules for all members

    def observe_term(self, term: int) -> None:
        """Enter the term of a request or reply as a follower, if it is later than ours (5.1)."""
        if term > self.current_term:
            if self.role is Role.LEADER:
                self.actions.append(SteppedDown(self.current_term, StepDown.NEWER_TERM))
            self.become_follower()
            self.current_term = term
            self.voted_for = None
            self.persist()

    def become_follower(self) -> None:
        """Become a follower that knows no leader."""
        if self.role is Role.LEADER:
            self.reset_election_timer()  # The timer has not run while this member was the leader.
        self.role = Role.FOLLOWER
        self.leader_id = None

    # Rules for followers (5.2)

    def follow(self, leader_id: str) -> None:
        """Accept the leader of the current term. A candidate has lost the election then."""
        if self.leader_id != leader_id:
            self.become_follower()
            self.leader_id = leader_id
            self.actions.append(LeaderAccepted(self.current_term, leader_id))
        self.reset_election_timer()

    def reset_election_timer(self) -> None:
        """Set the time at which this member stands for election, unless a leader is heard first.

        The wait is random, so that one member usually wins before another has begun.
        """
        wait_ms = self.rng.randrange(self.election_timeout_ms, 2 * self.election_timeout_ms)
        self.election_deadline_ms = self.now_ms + wait_ms

    # Rules for candidates (5.2)

    def on_election_timeout(self) -> None:
        """Start an election in a new term. A candidate does so too, as after a split vote."""
        self.role = Role.CANDIDATE
        self.leader_id = None
        self.current_term += 1
        self.vote_for(self.me)
        self.votes = set()
        self.actions.append(ElectionStarted(self.current_term))
        request = RequestVote(self.current_term, self.me, self.log.last_index, self.log.last_term)
        for peer in self.peers:
            self.send(peer, request)
        self.count_vote(self.me)  # In a group of one, this vote is a majority.

    def on_request_vote_reply(
        self, peer: str, request: RequestVote, reply: RequestVoteReply
    ) -> None:
        """Count a peer's vote."""
        self.observe_term(reply.term)
        if self.is_current(request.term, Role.CANDIDATE) and reply.vote_granted:
            self.count_vote(peer)

    def is_current(self, request_term: int, role: Role) -> bool:
        """Return whether this member still has the term and the role in which it sent a request.

        If not, the reply is about another election or another log, and must be ignored.
        """
        return request_term == self.current_term and self.role is role

    def count_vote(self, voter: str) -> None:
        """Add a vote for this member, and take office if it has a majority."""
        self.votes.add(voter)
        if len(self.votes) >= self.majority:
            self.become_leader()

    # Rules for leaders (5.3, 5.4)

    def become_leader(self) -> None:
        """Take office, and announce that before another member starts an election."""
        self.role = Role.LEADER
        self.leader_id = self.me
        self.next_index = dict.fromkeys(self.peers, self.log.last_index + 1)
        self.match_index = dict.fromkeys(self.peers, 0)
        self.actions.append(Elected(self.current_term, tuple(sorted(self.votes))))
        self.on_heartbeat_timeout()

    def on_heartbeat_timeout(self) -> None:
        """Send each peer the entries that it lacks, which may be none. This repairs any loss."""
        for peer in self.peers:
            self.send_entries(peer)

    def on_command(self, command: bytes) -> None:
        """Add a client's command to the log, and replicate it."""
        self.log.append(Entry(self.current_term, command))
        self.persist()
        for peer in self.peers:
            self.send_entries(peer)
        self.advance_commit_index()  # In a group of one, this copy is a majority.

    def send_entries(self, peer: str) -> None:
        """Send a peer the entries from its ``next_index`` on."""
        prev_log_index = self.next_index[peer] - 1
        request = AppendEntries(
            term=self.current_term,
            leader_id=self.me,
            prev_log_index=prev_log_index,
            prev_log_term=self.log.term_at(prev_log_index),
            entries=self.log.entries_from(prev_log_index + 1),
            leader_commit=self.commit_index,
        )
        self.send(peer, request)

    def on_append_entries_reply(
        self, peer: str, request: AppendEntries, reply: AppendEntriesReply
    ) -> None:
        """Record how much of the log a peer has, and send it the rest."""
        self.observe_term(reply.term)
        if not self.is_current(request.term, Role.LEADER):
            return
        if reply.success:
            self.record_match(peer, request)
            self.next_index[peer] = self.match_index[peer] + 1
            self.advance_commit_index()
        else:
            self.next_index[peer] = min(reply.retry_index, self.next_index[peer])
        if self.next_index[peer] <= self.log.last_index:
            self.send_entries(peer)

    def record_match(self, peer: str, request: AppendEntries) -> None:
        """Note that a peer has the entries of a request. Our log may have grown since then."""
        last_sent_index = request.prev_log_index + len(request.entries)
        # The reply to an earlier request may arrive after the reply to a later one.
        self.match_index[peer] = max(self.match_index[peer], last_sent_index)

    def advance_commit_index(self) -> None:
        """Commit the last entry of this term that a majority has stored, and all earlier ones."""
        stored = sorted([self.log.last_index, *self.match_index.values()], reverse=True)
        index = stored[self.majority - 1]
        if index > self.commit_index and self.may_count_copies(index):
            self.commit_index = index

    def may_count_copies(self, index: int) -> bool:
        """Return whether an entry is committed once a majority has stored it (5.4.2).

        An entry of an earlier term is not. A member whose last entry has a later term could still
        be elected without it, and would overwrite it (Figure 8).
        """
        return self.log.term_at(index) == self.current_term
