"""The grader's copy of one member of a student's Raft group.

The student's object may live in another process, and is not trusted. After each step it reports its
state as plain values (``raft_library.py``). They are validated here, and copied into an object of
the built-in class ``Raft``, which the lab's checks and narrator can read. That object only holds
state: it never handles a message or a timeout.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from random import Random
from typing import Any, Final, NamedTuple

from pyredis.lab.exercises.algorithms.raft_library import Report
from pyredis.lab.world.world import US_PER_MS
from pyredis.raft import messages
from pyredis.raft.actions import Send
from pyredis.raft.log import Log
from pyredis.raft.messages import AppendEntries, Entry, Reply, Request, RequestVote
from pyredis.raft.rules import Raft, Role
from pyredis.raft.server.links import message_of, words_of

ELECTION_TIMEOUT_MS: Final = 1000
ELECTION_TIMEOUT_US: Final = ELECTION_TIMEOUT_MS * US_PER_MS
HEARTBEAT_US: Final = ELECTION_TIMEOUT_US // 10

HANDLERS: Final[dict[type[Request], str]] = {
    AppendEntries: "on_append_entries",
    RequestVote: "on_request_vote",
}
"""The requests that a member may send, and the method that receives each."""

INVALID_REPORT: Final = (ValueError, TypeError, AttributeError, LookupError, OverflowError)
"""The exceptions that a reported value of the wrong type or range can cause."""

Argument = str | bytes | Request | Reply
"""What the methods of a student's class take: a peer, a command or a message."""


@dataclass
class Disk:
    """What a member has saved. Nothing else survives a crash."""

    current_term: int = 0
    voted_for: str | None = None
    log: Log = field(default_factory=Log)


class Transition(NamedTuple):
    """What one call of a method has done, beyond the state that it has left."""

    former_role: Role
    former_term: int
    former_commit_index: int
    discarded: range  # the indexes of the entries that were removed or replaced
    reply: Reply | None
    requests: list[Send]


class Member:
    """What a member has reported, and what it has saved."""

    def __init__(self, name: str, peers: list[str]) -> None:
        self.name = name
        self.peers = peers
        self.disk = Disk()
        self.is_up = False
        self.raft = self._initial_state()
        """The reported state. Each start replaces the object, so it also identifies a process."""
        self.applied: list[bytes] = []
        """The commands up to the commit index."""

    @property
    def is_leader(self) -> bool:
        """Whether the member runs, and believes that it leads."""
        return self.is_up and self.raft.role is Role.LEADER

    def restart(self) -> None:
        """Begin a new process. Its first report brings back the saved vote and log."""
        self.raft = self._initial_state()
        self.is_up = True
        self.applied = []

    def _initial_state(self) -> Raft:
        term = self.disk.current_term
        return Raft(self.name, self.peers, ELECTION_TIMEOUT_MS, Random(0), term, None, Log())

    def update(self, report: Report) -> Transition:
        """Copy the report of a step, and return what has changed.

        Raises one of ``INVALID_REPORT``.
        """
        former_role = self.raft.role
        former_term = self.raft.current_term
        former_commit_index = self.raft.commit_index
        former_last_index = self.raft.log.last_index
        self._copy_state(report)
        for term, voted_for, first_index, entries in report.saves:
            self.disk.current_term = int(term)
            self.disk.voted_for = voted_for
            self.disk.log.repeat_changes(int(first_index), _entries(entries))
        requests = [Send(peer, _decode(*request)) for peer, request in report.requests]
        for peer, request in requests:
            if peer not in self.peers or type(request) not in HANDLERS:
                raise ValueError("send takes one of self.peers, and AppendEntries or RequestVote")
        return Transition(
            former_role,
            former_term,
            former_commit_index,
            discarded=range(int(report.first_changed_index), former_last_index + 1),
            reply=_decode(*report.reply) if report.reply else None,
            requests=requests,
        )

    def _copy_state(self, report: Report) -> None:
        if not {report.voted_for, report.leader_id} <= {None, self.name, *self.peers}:
            raise ValueError("voted_for and leader_id must be members, or None")
        raft = self.raft
        raft.role = Role(report.role)
        raft.voted_for = report.voted_for
        raft.leader_id = report.leader_id
        raft.current_term = int(report.current_term)
        raft.commit_index = int(report.commit_index)
        raft.election_deadline_ms = int(report.election_deadline_ms)
        raft.match_index = {peer: int(report.match_index.get(peer, 0)) for peer in self.peers}
        raft.log.repeat_changes(int(report.first_changed_index), _entries(report.changed_entries))


def encode(argument: Argument) -> object:
    """Return an argument in built-in types. A message becomes its type's name and its fields."""
    if isinstance(argument, str | bytes):
        return argument
    fields = argument._asdict()
    if isinstance(argument, AppendEntries):
        fields["entries"] = tuple(tuple(entry) for entry in argument.entries)
    return type(argument).__name__, *fields.values()


def _decode(type_name: str, *fields: object) -> Any:
    """Return the message with these fields. Raises ValueError or TypeError if one is wrong."""
    message_type = getattr(messages, type_name)
    values = [_entries(each) if isinstance(each, tuple | list) else each for each in fields]
    # A round trip through the wire format checks the type and the range of each field.
    return message_of(message_type, words_of(message_type(*values)))


def _entries(pairs: Iterable[tuple[int, bytes]]) -> tuple[Entry, ...]:
    # The concatenation refuses a command that is a number, which ``bytes()`` would accept.
    return tuple(Entry(int(term), b"" + command) for term, command in pairs)
