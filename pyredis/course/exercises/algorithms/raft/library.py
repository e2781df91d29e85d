"""The caller of a student's class ``Raft``, and the format in which it talks to the grader.

The text of this file is executed in the student's process. An isolated process cannot import
pyredis, so ``exercise.py`` supplies the modules that it needs. Calls and reports are JSON texts.
"""

import json
import random
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.raft.actions import Save, Send
from pyredis.raft.contract import Call, Contract, ContractError, Effects, Variables, checked_entries
from pyredis.raft.log import Log
from pyredis.raft.messages import (
    AppendEntries,
    AppendEntriesReply,
    Entry,
    RequestVote,
    RequestVoteReply,
)
from pyredis.raft.rules import Role

if TYPE_CHECKING:
    from pyredis.course.exercises.clients.library import fresh_submission


class Start(NamedTuple):
    """What a member's process starts with."""

    me: str
    peers: Sequence[str]
    election_timeout_ms: int
    seed: int
    current_term: int
    voted_for: str | None
    base_index: int
    base_term: int
    entries: Sequence[Entry]
    entries_per_message: int


class Report(NamedTuple):
    """What a call has done. A student's code can forge it, so the grader checks it again."""

    effects: Effects
    kept_entries: int  # how many entries at the start of the log are unchanged
    new_entries: Sequence[Entry]  # the entries after the unchanged ones
    next_index: str  # only to be shown to the student


class Breach(NamedTuple):
    """Takes the place of a report if a call has broken the contract."""

    reason: str


_MESSAGES: Final = (RequestVote, RequestVoteReply, AppendEntries, AppendEntriesReply)
_RECORDS: Final = (*_MESSAGES, Save, Send, Call, Variables, Effects, Start, Report, Breach)
_RECORD_BY_NAME: Final[dict[str, Any]] = {record.__name__: record for record in _RECORDS}
_JSON_TYPES: Final = frozenset((int, str, bool, dict, type(None)))
_SHOWN_MAX: Final = 200  # characters of next_index


def _tagged(value: Any) -> object:
    """Encode a value that has no JSON type as an object whose only key names the type."""
    if isinstance(value, bytes):
        return {"bytes": value.decode("latin-1")}
    if isinstance(value, Role):
        return value.value
    if value and isinstance(value[0], Entry):  # There can be thousands, so their form is short.
        return {"entries": [(term, command.decode("latin-1")) for term, command in value]}
    items = [each if type(each) in _JSON_TYPES else _tagged(each) for each in value]
    return {type(value).__name__: items}


def _untagged(tagged: dict[str, Any]) -> object:
    name = next(iter(tagged), "")
    if name in _RECORD_BY_NAME:
        return _RECORD_BY_NAME[name](*tagged[name])
    if name == "entries":
        return tuple(Entry(term, command.encode("latin-1")) for term, command in tagged[name])
    if name in ("tuple", "list"):
        return tuple(tagged[name])
    return tagged[name].encode("latin-1") if name == "bytes" else tagged


_ENCODER: Final = json.JSONEncoder(separators=(",", ":"), check_circular=False)
_DECODER: Final = json.JSONDecoder(object_hook=_untagged)


def encode(record: Start | Call | Report | Breach) -> str:
    """Return a record as text."""
    return _ENCODER.encode(_tagged(record))


def decode(text: str) -> Any:
    """Undo ``encode``. Lists become tuples, and a role becomes its value."""
    return _DECODER.decode(text)


def all_entries(log: Log) -> tuple[Entry, ...]:
    """Return the entries that a log holds."""
    return Log.entries_from(log, log.base_index + 1, max_bytes=sys.maxsize)


class _Process:
    """An object of the student's class, with its own copy of the file's global variables."""

    def __init__(self, start: Start) -> None:
        self.log = Log(start.base_index, start.base_term)
        self.log.repeat_changes(start.base_index + 1, start.entries)
        self._entries_per_message = start.entries_per_message
        # A subclass would do too, but its name would puzzle the reader of an exception.
        self.log.entries_from = self._few_entries_from  # type: ignore[method-assign]
        self._contract = Contract(start.me, start.peers, self.log)
        random.seed(start.seed)
        rules_class = fresh_submission().get("Raft")
        if not isinstance(rules_class, type):
            raise TypeError("the file must define the class Raft")
        self._rules = rules_class(
            start.me,
            list(start.peers),
            start.election_timeout_ms,
            random.Random(start.seed),
            start.current_term,
            start.voted_for,
            self.log,
        )
        self.reported = tuple(start.entries)

    def _few_entries_from(self, index: int, max_bytes: int = sys.maxsize) -> tuple[Entry, ...]:
        """Fill a message with few entries, as a real log does with large entries."""
        return Log.entries_from(self.log, index, max_bytes)[: self._entries_per_message]

    def perform(self, call: Call) -> Report:
        effects = self._contract.call(self._rules, call)
        actions = [each for each in effects.actions if isinstance(each, Save | Send)]
        entries = all_entries(self.log)
        kept = common_length(entries, self.reported)
        self.reported = entries
        is_leader = effects.variables.role is Role.LEADER
        return Report(
            Effects(effects.variables, list(actions), effects.reply),
            kept,
            checked_entries("self.log", entries[kept:]),
            str(getattr(self._rules, "next_index", ""))[:_SHOWN_MAX] if is_leader else "",
        )


def common_length(one: tuple[Entry, ...], other: tuple[Entry, ...]) -> int:
    """Return how many entries at the start of two logs are equal."""
    shorter = min(len(one), len(other))
    if one[:shorter] == other[:shorter]:
        return shorter
    return next(index for index in range(shorter) if one[index] != other[index])


# The functions that the grader calls

_processes: dict[str, _Process] = {}  # by member


def boot(member: str, start: str) -> None:
    """Replace a member's process, given an encoded ``Start``."""
    _processes[member] = _Process(decode(start))


def compact(member: str, index: int, term: int) -> None:
    """Replace the start of a member's log by a snapshot, as its server has done."""
    process = _processes[member]
    process.log.compact(index, term)
    process.log.trim(index)
    process.reported = all_entries(process.log)


def step(member: str, call: str) -> str:
    """Make an encoded ``Call``, and return its encoded ``Report`` or ``Breach``."""
    try:
        return encode(_processes[member].perform(decode(call)))
    except ContractError as error:
        return encode(Breach(str(error)))
