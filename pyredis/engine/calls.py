"""Measurements of single calls, and the logs of slow calls, large requests and large replies.

Every call is timed, so the slow log costs nothing. Sizes are measured only while there is a
callback in ``Engine.on_call``. All clients then take the general path, as they do for MONITOR.
"""

from collections import deque
from typing import TYPE_CHECKING, Any, NamedTuple

from pyredis.protocol.resp import CRLF, NO_REPLY, encode_into
from pyredis.protocol.specs.secrets import redacted

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.data.keyspace.keyspace import Keyspace
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry, Table


class Call(NamedTuple):
    """A completed call of a client's command. Its sizes are those in RESP."""

    session: Session
    entry: Entry
    argv: list[bytes]
    spent_ns: int
    request_bytes: int
    reply_bytes: int
    is_nested: bool
    """Whether EXEC made the call, so that the call of EXEC includes its time and its reply."""


def measure(
    session: Session, entry: Entry, argv: list[bytes], reply: Any, spent_ns: int, *, is_nested: bool
) -> Call:
    """Return a completed call with its sizes. This encodes the reply a second time."""
    pieces: list[bytes] = []
    if reply is not NO_REPLY:
        encode_into(pieces, reply, session.resp3)
    request_bytes = len(b"*%d\r\n" % len(argv))
    for arg in argv:
        request_bytes += len(b"$%d\r\n" % len(arg)) + len(arg) + len(CRLF)
    return Call(session, entry, argv, spent_ns, request_bytes, sum(map(len, pieces)), is_nested)


class LoggedCall(NamedTuple):
    """One entry of a command log. ``value`` is a duration in microseconds or a size in bytes."""

    number: int
    time_s: int
    value: int
    argv: tuple[bytes, ...]
    peer: str
    name: bytes
    argument_count: int  # the count before ``argv`` was shortened


class CommandLog:
    """The latest calls that exceeded a threshold, newest first."""

    def __init__(self, config: Config, table: Table, ks: Keyspace) -> None:
        self._config = config
        self._table = table
        self._ks = ks
        self.calls: deque[LoggedCall] = deque()
        self._next_number = 0

    def add(self, session: Session, argv: list[bytes], value: int, limit: int) -> None:
        """Add a call without its secrets and with long arguments cut; keep ``limit`` calls."""
        args_max = self._config.slowlog_entry_max_argc
        bytes_max = self._config.slowlog_entry_max_string_len
        request = redacted(self._table, argv)
        shown = [
            arg
            if len(arg) <= bytes_max
            else arg[:bytes_max] + b"... (%d more bytes)" % (len(arg) - bytes_max)
            for arg in request[:args_max]
        ]
        if len(request) > args_max:
            shown[-1] = b"... (%d more arguments)" % (len(request) - args_max + 1)
        time_s = self._ks.now_ms // 1000
        peer = session.address.peer
        number = self._next_number
        logged = LoggedCall(number, time_s, value, tuple(shown), peer, session.name, len(argv))
        self.calls.appendleft(logged)
        self._next_number += 1
        while len(self.calls) > limit:
            self.calls.pop()


class CommandLogs:
    """The three logs of COMMANDLOG. SLOWLOG shows the first."""

    def __init__(self, config: Config, table: Table, ks: Keyspace) -> None:
        self._config = config
        self.slow = CommandLog(config, table, ks)
        self.large_requests = CommandLog(config, table, ks)
        self.large_replies = CommandLog(config, table, ks)

    def record_sizes(self, call: Call) -> None:
        """Log a call if its request or its reply is too large."""
        if call.is_nested:
            return
        config = self._config
        session = call.session
        argv = call.argv
        if 0 <= config.commandlog_request_larger_than <= call.request_bytes:
            limit = config.commandlog_large_request_max_len
            self.large_requests.add(session, argv, call.request_bytes, limit)
        if 0 <= config.commandlog_reply_larger_than <= call.reply_bytes:
            limit = config.commandlog_large_reply_max_len
            self.large_replies.add(session, argv, call.reply_bytes, limit)
