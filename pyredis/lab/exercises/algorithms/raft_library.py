"""The caller of a student's class ``Raft``. It converts messages and state to plain values.

This file is not imported: its text is executed beside the student's file, once for each member. An
isolated process cannot import pyredis, so ``raft.py`` puts the modules that it needs before it.
"""

import random
from collections.abc import Callable
from typing import Any

from pyredis.raft import actions, messages
from pyredis.raft.log import Log

fresh_submission: Callable[[], dict[str, Any]]  # from the loader: it executes the student's file
_raft: Any
_reported: list[messages.Entry] = []  # the log after the last step


class _SmallMessages(Log):
    """A log that fills a message with two entries, as a real one does with large entries."""

    def entries_from(self, index: int, max_bytes: int = 0) -> tuple[messages.Entry, ...]:
        return super().entries_from(index)[:2]


def _message(name: str, *fields: Any) -> Any:
    message = getattr(messages, name)(*fields)
    if isinstance(message, messages.AppendEntries):
        return message._replace(entries=tuple(messages.Entry(*each) for each in message.entries))
    return message


def boot(me: str, peers: list[str], timeout_ms: int, seed: int, *saved: Any) -> None:
    """Start a member with what it has saved: its term, its vote and its entries."""
    global _raft
    random.seed(seed)
    term, vote, entries = saved
    log = _SmallMessages()
    log.repeat_changes(1, (messages.Entry(*each) for each in entries))
    _reported.clear()
    kind = fresh_submission().get("Raft")  # noqa: F821
    if not isinstance(kind, type):
        raise TypeError("the file must define the class Raft")
    _raft = kind(me, peers, timeout_ms, random.Random(seed), term, vote, log)


def step(now_ms: int, method: str, *arguments: Any) -> object:
    """Call a method. Return its reply, the member's state, the changes of its log, and its actions.

    A message is a tuple of its type's name and its fields.
    """
    raft = _raft
    raft.now_ms = now_ms
    reply = getattr(raft, method)(*(_message(*a) if type(a) is tuple else a for a in arguments))
    if method in ("on_append_entries", "on_request_vote"):
        wanted = messages.REPLY_TYPES[getattr(messages, arguments[0][0])]
        if not isinstance(reply, wanted):
            raise TypeError(f"{method} must return {wanted.__name__}(...), not {reply!r}")
        reply = wanted.__name__, *reply
    else:
        reply = None
    entries = [raft.log[index + 1] for index in range(raft.log.last_index)]
    pairs = enumerate(zip(entries, _reported, strict=False))
    kept = next((at for at, (new, old) in pairs if new != old), min(len(entries), len(_reported)))
    _reported[:] = entries
    taken, raft.actions = raft.actions, []
    return (
        reply,
        (raft.role, raft.current_term, raft.voted_for, raft.leader_id, raft.commit_index),
        (raft.election_deadline_ms, raft.match_index),
        (kept + 1, entries[kept:]),
        [each for each in taken if isinstance(each, actions.Save)],
        [
            (a.peer, (type(a.request).__name__, *a.request))
            for a in taken
            if type(a) is actions.Send
        ],
    )
