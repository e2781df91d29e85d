"""The caller of a student's class ``Raft``. It converts messages and state to plain values.

The text of this file is executed beside the student's file, once for each member. An isolated
process cannot import pyredis, so ``raft.py`` supplies the modules that it needs. The grader itself
imports only ``Report``.
"""

import random
from typing import TYPE_CHECKING, Any, NamedTuple

from pyredis.raft import actions, messages
from pyredis.raft.log import Log

if TYPE_CHECKING:
    from pyredis.lab.exercises.clients.library import fresh_submission

_raft: Any = None  # the object of the student's class
_reported: list[messages.Entry] = []  # the log after the last step


PlainMessage = tuple[Any, ...]  # the name of a message's type, followed by its fields


class Report(NamedTuple):
    """A member's state and actions after a step. The grader must not trust these types."""

    role: str
    current_term: int
    voted_for: str | None
    leader_id: str | None
    commit_index: int
    election_deadline_ms: int
    match_index: dict[str, int]
    first_changed_index: int  # of the log, since the previous report
    changed_entries: list[messages.Entry]  # from that index to the end
    saves: list[actions.Save]
    requests: list[tuple[str, PlainMessage]]  # each with its receiver
    reply: PlainMessage | None


class _SmallMessages(Log):
    """A log that fills a message with two entries, as a real one does with large entries."""

    def entries_from(self, index: int, max_bytes: int = 0) -> tuple[messages.Entry, ...]:
        return super().entries_from(index)[:2]


def _message(name: str, *fields: Any) -> Any:
    message = getattr(messages, name)(*fields)
    if isinstance(message, messages.AppendEntries):
        return message._replace(entries=tuple(messages.Entry(*each) for each in message.entries))
    return message


def boot(
    me: str,
    peers: list[str],
    timeout_ms: int,
    seed: int,
    term: int,
    voted_for: str | None,
    entries: list[tuple[int, bytes]],
) -> None:
    """Start a member with what it has saved: its term, its vote and its entries."""
    global _raft
    random.seed(seed)
    log = _SmallMessages()
    log.repeat_changes(1, (messages.Entry(*each) for each in entries))
    _reported.clear()
    raft_class = fresh_submission().get("Raft")
    if not isinstance(raft_class, type):
        raise TypeError("the file must define the class Raft")
    _raft = raft_class(me, peers, timeout_ms, random.Random(seed), term, voted_for, log)


def step(now_ms: int, method: str, *plain_arguments: str | bytes | PlainMessage) -> Report:
    """Call a method of the member, and report what it has done."""
    arguments = [_message(*each) if isinstance(each, tuple) else each for each in plain_arguments]
    _raft.now_ms = now_ms
    result = getattr(_raft, method)(*arguments)
    reply = None
    if method in ("on_append_entries", "on_request_vote"):
        reply = _checked_reply(method, arguments[0], result)
    entries = [_raft.log[index + 1] for index in range(_raft.log.last_index)]
    unchanged = _common_length(entries, _reported)
    _reported[:] = entries
    saves = [each for each in _raft.actions if isinstance(each, actions.Save)]
    sends = [each for each in _raft.actions if type(each) is actions.Send]
    _raft.actions = []
    return Report(
        role=_raft.role,
        current_term=_raft.current_term,
        voted_for=_raft.voted_for,
        leader_id=_raft.leader_id,
        commit_index=_raft.commit_index,
        election_deadline_ms=_raft.election_deadline_ms,
        match_index=_raft.match_index,
        first_changed_index=unchanged + 1,
        changed_entries=entries[unchanged:],
        saves=saves,
        requests=[(peer, (type(request).__name__, *request)) for peer, request in sends],
        reply=reply,
    )


def _checked_reply(method: str, request: Any, reply: object) -> PlainMessage:
    reply_type = messages.REPLY_TYPES[type(request)]
    if not isinstance(reply, reply_type):
        raise TypeError(f"{method} must return {reply_type.__name__}(...), not {reply!r}")
    return reply_type.__name__, *reply


def _common_length(new: list[messages.Entry], old: list[messages.Entry]) -> int:
    """Return how many entries at the start of two logs are equal."""
    shorter = min(len(new), len(old))
    for index in range(shorter):
        if new[index] != old[index]:
            return index
    return shorter
