"""One call of a student's class, as the rules see it.

Votes and acknowledgments are counted from the messages, so no rule relies on a student's tally.
"""

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

from pyredis.base.quorum import majority
from pyredis.course.exercises.algorithms.raft.library import all_entries
from pyredis.raft.actions import Save, Send
from pyredis.raft.contract import Call, Variables
from pyredis.raft.log import Log
from pyredis.raft.messages import (
    AppendEntries,
    AppendEntriesReply,
    Entry,
    RequestVote,
    RequestVoteReply,
)
from pyredis.raft.rules import Role


class FrozenLog(NamedTuple):
    """A log at one moment. Its methods mean the same as those of ``Log``."""

    entries: tuple[Entry, ...] = ()
    base_index: int = 0
    base_term: int = 0

    @classmethod
    def of(cls, log: Log) -> FrozenLog:
        """Return the present contents of a log."""
        return cls(all_entries(log), log.base_index, log.term_at(log.base_index))

    def to_log(self) -> Log:
        """Return a new log with these contents."""
        log = Log(self.base_index, self.base_term)
        log.repeat_changes(self.base_index + 1, self.entries)
        return log

    @property
    def last_index(self) -> int:
        """The index of the last entry, or 0."""
        return self.base_index + len(self.entries)

    @property
    def last_term(self) -> int:
        """The term of the last entry, or 0."""
        return self.term_at(self.last_index)

    def term_at(self, index: int) -> int:
        """Return the term of an entry, or 0 if the log has none at this index."""
        if self.base_index < index <= self.last_index:
            return self.entries[index - self.base_index - 1].term
        return self.base_term if index == self.base_index else 0

    def has(self, index: int, term: int) -> bool:
        """Return whether the log has an entry with this index and term. Index 0 has term 0."""
        return index <= self.last_index and self.term_at(index) == term

    def after(self, index: int, count: int) -> tuple[Entry, ...]:
        """Return up to ``count`` entries that follow an index."""
        start = index - self.base_index
        return self.entries[start : start + count]

    def replaced_from(self, index: int, entries: tuple[Entry, ...] = ()) -> FrozenLog:
        """Return the log with other entries from an index on."""
        return self._replace(entries=self.entries[: index - self.base_index - 1] + entries)


class Disk(NamedTuple):
    """What a member has saved. Nothing else survives a crash."""

    current_term: int = 0
    voted_for: str | None = None
    log: FrozenLog = FrozenLog()

    def after(self, save: Save) -> Disk:
        """Return the contents after a write."""
        log = self.log.replaced_from(save.first_index, save.entries)
        return Disk(save.current_term, save.voted_for, log)


class Response(NamedTuple):
    """A peer's reply, with the request that it answers."""

    peer: str
    request: RequestVote | AppendEntries
    reply: RequestVoteReply | AppendEntriesReply


def last_new_index(request: AppendEntries) -> int:
    """Return the index up to which a successful request shows two logs to be equal."""
    return request.prev_log_index + len(request.entries)


@dataclass(frozen=True, slots=True)
class Step:
    """A call that has returned."""

    me: str
    peers: list[str]
    timeout_ms: int
    now_ms: int
    call: Call
    is_first: bool  # whether this is the first call of its process
    request: RequestVote | AppendEntries | None  # if the call delivers one
    response: Response | None  # if the call delivers one
    before: Variables
    after: Variables
    log_before: FrozenLog
    log: FrozenLog
    next_index_before: str
    next_index: str
    disk: Disk  # after the call
    has_saved: bool
    votes: frozenset[str]  # the member's votes in its last election, including its own
    reply: RequestVoteReply | AppendEntriesReply | None
    sends: list[Send]

    @property
    def majority(self) -> int:
        """How many members are a majority."""
        return majority(len(self.peers) + 1)

    @property
    def seen_term(self) -> int | None:
        """The term that the call tells the member of, if any."""
        if self.request:
            return self.request.term
        if self.response:
            return self.response.reply.term
        return self.call.arguments[0] if self.call.method == "observe_term" else None

    @property
    def from_leader(self) -> AppendEntries | None:
        """The request, if it comes from a leader whose term is not over."""
        request = self.request
        if isinstance(request, AppendEntries) and request.term >= self.before.current_term:
            return request
        return None

    @property
    def accepted(self) -> AppendEntries | None:
        """The request of a current leader, if the member has replied with success."""
        is_success = isinstance(self.reply, AppendEntriesReply) and self.reply.success
        return self.from_leader if is_success else None

    @property
    def granted(self) -> RequestVote | None:
        """The request, if the member has granted its vote."""
        is_granted = isinstance(self.reply, RequestVoteReply) and self.reply.vote_granted
        return self.request if is_granted and isinstance(self.request, RequestVote) else None

    @property
    def acknowledged_index(self) -> int | None:
        """How much of the log a peer confirms, if the call delivers a success of this term."""
        match self.response:
            case Response(_, AppendEntries() as request, AppendEntriesReply(success=True)):
                if request.term == self.after.current_term:
                    return last_new_index(request)
        return None

    @property
    def keeps_term(self) -> bool:
        """Whether the member is in the same term as before."""
        return self.after.current_term == self.before.current_term

    @property
    def becomes_leader(self) -> bool:
        """Whether the member has become the leader."""
        return self.after.role is Role.LEADER and self.before.role is not Role.LEADER

    @property
    def stays_leader(self) -> bool:
        """Whether the member leads both before and after the call."""
        return self.after.role is Role.LEADER and self.before.role is Role.LEADER


@dataclass
class TermEvidence:
    """What the messages of its current term have shown to a member."""

    # On a follower
    leader_commit: int = 0  # the highest commit index that the leader has announced
    accepted_index: int = 0  # up to here, its log equals the leader's
    # On a candidate
    refusers: set[str] = field(default_factory=set)
    # On a leader, by peer
    acknowledged: Counter[str] = field(default_factory=Counter)  # the highest index
    answered_ms: dict[str, int] = field(default_factory=dict)  # or else the time of the election
    sent_ms: dict[str, int] = field(default_factory=dict)
    awaited: dict[str, object] = field(default_factory=dict)  # the last request, until any reply


class Evidence:
    """What the calls of one process have shown, including the call that is being checked."""

    def __init__(self) -> None:
        self.term = TermEvidence()
        self.leader_heard_ms = 0  # when it last heard a leader, led, or started
        self.heartbeat_ms = 0  # when it was last elected, or had a heartbeat timeout
        self._elections = 0  # how many elections the member has started
        # By method, and then by election: the first timeout that the method has set after that
        # election.
        self.waits_ms: dict[str, dict[int, int]] = defaultdict(dict)
        self.is_awaited_reply = False  # The call answers the last request to a peer, in order.

    def add(self, step: Step) -> None:
        """Take note of a call."""
        if not step.keeps_term:
            self.term = TermEvidence()
        term = self.term
        if step.is_first or step.from_leader or step.before.role is Role.LEADER:
            self.leader_heard_ms = step.now_ms
        self._add_timeout(step)
        if request := step.from_leader:
            term.leader_commit = max(term.leader_commit, request.leader_commit)
        if request := step.accepted:
            term.accepted_index = max(term.accepted_index, last_new_index(request))
        if step.becomes_leader:
            term.answered_ms = dict.fromkeys(step.peers, step.now_ms)
        if step.becomes_leader or step.call.method == "on_heartbeat_timeout":
            self.heartbeat_ms = step.now_ms
        if step.response:
            self._add_response(step.response, step)
        for send in step.sends:
            if isinstance(send.request, AppendEntries):
                term.sent_ms[send.peer] = step.now_ms
                term.awaited[send.peer] = send.request

    def _add_timeout(self, step: Step) -> None:
        if step.call.method == "on_election_timeout":
            self._elections += 1
        deadline_ms = step.after.election_deadline_ms
        if step.after.role is not Role.LEADER and deadline_ms != step.before.election_deadline_ms:
            self.waits_ms[step.call.method].setdefault(self._elections, deadline_ms - step.now_ms)

    def _add_response(self, response: Response, step: Step) -> None:
        term, peer = self.term, response.peer
        self.is_awaited_reply = term.awaited.pop(peer, None) is response.request
        if (index := step.acknowledged_index) is not None:
            term.acknowledged[peer] = max(term.acknowledged[peer], index)
            term.answered_ms[peer] = step.now_ms
        is_refusal = (
            isinstance(response.reply, RequestVoteReply) and not response.reply.vote_granted
        )
        if is_refusal and response.request.term == step.after.current_term:
            term.refusers.add(peer)
