"""The values that a replacement for ``rules.py`` may hand to its driver.

``pyredis up raft --rules`` and the grader of the exercise own-raft both call such a class through
``call``, so what one accepts, the other does too. A value with a clear meaning is converted, such
as a list of entries, and one that nobody reads may be anything, such as a leader's deadline. Any
other value raises a ``ContractError`` that names the variable and its range.
"""

import math
import reprlib
from collections.abc import Mapping, MutableMapping, Sequence
from typing import Any, Final, Literal, NamedTuple, get_args

from pyredis.base.interfaces.machine import Decision
from pyredis.raft.actions import Action, Save, Send
from pyredis.raft.log import Log
from pyredis.raft.messages import (
    AppendEntries,
    AppendEntriesReply,
    Entry,
    RequestVote,
    RequestVoteReply,
)
from pyredis.raft.rules import Role

Method = Literal[
    "persist",
    "reset_election_timer",
    "become_follower",
    "observe_term",
    "on_election_timeout",
    "on_request_vote",
    "on_request_vote_reply",
    "on_heartbeat_timeout",
    "on_command",
    "on_append_entries",
    "on_append_entries_reply",
]
"""The methods that a driver calls."""
METHODS: Final[tuple[Method, ...]] = get_args(Method)

_NUMBER_LIMIT: Final = 1 << 63  # The wire format has only numbers below this limit.


class ContractError(Exception):
    """The rules have produced a value that their driver cannot use."""

    def __init__(self, name: str, value: object, allowed: str) -> None:
        super().__init__(f"{name} is {reprlib.repr(value)}, but must be {allowed}")


class Variables(NamedTuple):
    """The variables that a driver reads, besides the log."""

    role: Role
    current_term: int
    voted_for: str | None
    leader_id: str | None
    commit_index: int
    election_deadline_ms: int  # 0 on a leader
    match_index: dict[str, int]  # for each peer on a leader, and otherwise empty


class Call(NamedTuple):
    """A call of one of ``METHODS``."""

    method: Method
    arguments: tuple[Any, ...]
    assignments: dict[str, Any]
    """What the driver has set since the last call, by variable. Of a dict, only the set items."""


class Effects(NamedTuple):
    """What a call has produced."""

    variables: Variables
    actions: list[Action]
    reply: RequestVoteReply | AppendEntriesReply | None


class Contract:
    """The contract with one member. All methods raise ContractError."""

    def __init__(self, me: str, peers: Sequence[str], log: Log) -> None:
        self._peers = tuple(peers)
        self._members = (me, *peers)
        self._log = log

    def call(self, rules: Any, call: Call) -> Effects:
        """Make a call, and take its actions. Exceptions of the rules pass through.

        Raises ContractError if the rules replace their log, or produce an invalid value.
        """
        for name, value in call.assignments.items():
            if not isinstance(value, dict):
                setattr(rules, name, value)
            elif isinstance(getattr(rules, name, None), MutableMapping):
                getattr(rules, name).update(value)
        result = getattr(rules, call.method)(*call.arguments)
        if rules.log is not self._log:
            raise ContractError("self.log", rules.log, "the object that __init__ was given")
        variables = Variables(*[getattr(rules, name) for name in Variables._fields])
        effects = self.checked(call, Effects(variables, rules.actions, result))
        rules.actions.clear()
        return effects

    def checked(self, call: Call, effects: Effects) -> Effects:
        """Return a copy of the effects in which each value has its declared type.

        Raises ContractError for an invalid value.
        """
        return Effects(
            self._variables(effects.variables),
            [self._action(action) for action in effects.actions],
            _reply(call, effects.reply),
        )

    def _variables(self, given: Variables) -> Variables:
        role = _role(given.role)
        is_leader = role is Role.LEADER
        return Variables(
            role,
            _number("self.current_term", given.current_term),
            _one_of("self.voted_for", given.voted_for, (None, *self._members)),
            _one_of("self.leader_id", given.leader_id, (None, *self._members)),
            _number("self.commit_index", given.commit_index),
            0 if is_leader else _deadline(given.election_deadline_ms),
            self._match_index(given.match_index) if is_leader else {},
        )

    def _match_index(self, given: object) -> dict[str, int]:
        if not isinstance(given, Mapping):
            raise ContractError("self.match_index", given, "a dict on a leader")
        return {
            peer: _number(f"self.match_index[{peer!r}]", given.get(peer, 0)) for peer in self._peers
        }

    def _action(self, action: object) -> Action:
        if isinstance(action, Send):
            peer = _one_of("the peer in self.send", action.peer, self._peers)
            return Send(peer, self._request(action.request))
        if isinstance(action, Save):
            return Save(
                _number("the saved current_term", action.current_term),
                _one_of("the saved voted_for", action.voted_for, (None, *self._members)),
                _number("Save.first_index", action.first_index),
                checked_entries("the saved log", action.entries),
            )
        if isinstance(action, Decision):
            return action
        raise ContractError("an item of self.actions", action, "added by persist or send")

    def _request(self, request: object) -> RequestVote | AppendEntries:
        if isinstance(request, RequestVote):
            return RequestVote(
                _number("RequestVote.term", request.term),
                _one_of("RequestVote.candidate_id", request.candidate_id, self._members),
                _number("RequestVote.last_log_index", request.last_log_index),
                _number("RequestVote.last_log_term", request.last_log_term),
            )
        if isinstance(request, AppendEntries):
            return AppendEntries(
                _number("AppendEntries.term", request.term),
                _one_of("AppendEntries.leader_id", request.leader_id, self._members),
                _number("AppendEntries.prev_log_index", request.prev_log_index),
                _number("AppendEntries.prev_log_term", request.prev_log_term),
                checked_entries("AppendEntries.entries", request.entries),
                _number("AppendEntries.leader_commit", request.leader_commit),
            )
        raise ContractError("the request in self.send", request, "RequestVote or AppendEntries")


def checked_entries(name: str, entries: object) -> tuple[Entry, ...]:
    """Return the entries of the variable ``name`` as a tuple. Raises ContractError."""
    if not isinstance(entries, tuple | list):
        raise ContractError(name, entries, "a tuple or a list of Entry")
    for entry in entries:
        if not (
            isinstance(entry, Entry) and _is_number(entry.term) and type(entry.command) is bytes
        ):
            raise ContractError(f"an item of {name}", entry, "Entry(term: int, command: bytes)")
    return tuple(entries)


def _reply(call: Call, reply: object) -> RequestVoteReply | AppendEntriesReply | None:
    if call.method == "on_request_vote":
        if not isinstance(reply, RequestVoteReply):
            raise ContractError("the result of on_request_vote", reply, "a RequestVoteReply")
        return RequestVoteReply(
            _number("RequestVoteReply.term", reply.term),
            _one_of("RequestVoteReply.vote_granted", reply.vote_granted, (True, False)),
        )
    if call.method == "on_append_entries":
        if not isinstance(reply, AppendEntriesReply):
            raise ContractError("the result of on_append_entries", reply, "an AppendEntriesReply")
        term = _number("AppendEntriesReply.term", reply.term)
        success = _one_of("AppendEntriesReply.success", reply.success, (True, False))
        is_mismatch = not success and term == call.arguments[0].term
        if not is_mismatch and not _is_number(reply.retry_index):
            return AppendEntriesReply(term, success)  # Only a mismatch gives the field a meaning.
        retry_index = _number("AppendEntriesReply.retry_index", reply.retry_index)
        return AppendEntriesReply(term, success, retry_index)
    return None


def _is_number(value: object) -> bool:
    return type(value) is int and 0 <= value < _NUMBER_LIMIT


def _number(name: str, value: int) -> int:
    if not _is_number(value):
        raise ContractError(name, value, "an int from 0 to 2**63 - 1")
    return value


def _one_of(name: str, value: object, allowed: tuple[Any, ...]) -> Any:
    if value not in allowed:
        raise ContractError(name, value, f"one of {', '.join(map(repr, allowed))}")
    return allowed[allowed.index(value)]  # An equal value may have another type, as 1 and True do.


def _role(role: object) -> Role:
    try:
        # A copy of rules.py defines Role again, so only the values can be compared.
        return Role(getattr(role, "value", role))
    except ValueError:
        allowed = "Role.FOLLOWER, Role.CANDIDATE or Role.LEADER"
        raise ContractError("self.role", role, allowed) from None


def _deadline(time_ms: object) -> int:
    if not isinstance(time_ms, int | float) or not 0 <= time_ms < _NUMBER_LIMIT:
        allowed = "a number from 0 to 2**63 - 1 on a follower or candidate, whose timer runs"
        raise ContractError("self.election_deadline_ms", time_ms, allowed)
    return math.ceil(time_ms)
