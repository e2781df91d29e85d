"""The trace of a run: all its events, as a hash for comparing runs, and as text.

A record is ``(time_us, kind, ...)``, followed by strings, bytes and integers. The *hash* of a trace
is the SHA-256 of its records, packed by msgpack. Two runs have the same hash only if all events
were equal, including all bytes sent. A trace keeps no records, so it uses constant memory.

The main kinds of record, and their fields:

    up node incarnation       down node why           pause node         resume node
    open link from to         data link to bytes      close link node    stall link node
    lost link node reason     disk node action        log node level text
    fault text                ask node command reply  ack client number  fail kind text
    served client             lock client until
    lost-write text           (at the end of the run)
"""

import re
from collections.abc import Callable, Sequence
from hashlib import sha256
from typing import Any, Final

import msgpack

from pyredis.protocol.client.replies import Reply, show
from pyredis.protocol.client.replies import text as reply_text
from pyredis.protocol.quoting import quote
from pyredis.protocol.requests import ProtocolError, RequestReader

_BATCH_RECORDS: Final = 1024  # hashed at once
_SHOWN_COMMANDS: Final = 8
_SHOWN_BYTES: Final = 200
_PLAIN: Final = re.compile(rb"[!-~]{1,200}")  # needs no quotes

Record = tuple[Any, ...]


class Trace:
    """Collects the records of one run. ``add`` is O(1), amortized."""

    def __init__(self, on_record: Callable[[Record], None] | None = None) -> None:
        """Start an empty trace, which passes each record to ``on_record``."""
        self.observers = [] if on_record is None else [on_record]  # called with each record
        self._fresh: list[Record] = []
        self._hash = sha256()
        self._pack: Callable[[Record], bytes] = msgpack.Packer(
            use_bin_type=True, unicode_errors="surrogateescape"
        ).pack
        self.count = 0

    def add(self, *record: Any) -> None:
        """Add a record."""
        self._fresh.append(record)
        if len(self._fresh) >= _BATCH_RECORDS:
            self._pack_fresh()
        if self.observers:
            for observe in self.observers:
                observe(record)

    def _pack_fresh(self) -> None:
        if self._fresh:
            packed = b"".join(map(self._pack, self._fresh))
            self.count += len(self._fresh)
            self._fresh.clear()
            self._hash.update(packed)

    def digest(self) -> str:
        """Return the hex SHA-256 of all records so far."""
        self._pack_fresh()
        return self._hash.hexdigest()


# Formatting


def show_record(record: Record) -> str:
    """Format a record as one line: the time in seconds, the kind and the fields."""
    time_us, kind, *rest = record
    text = " ".join(map(_shown, rest)) if kind != "data" else _data(*rest)
    return show_line(time_us, kind, text)


def show_line(time_us: int, kind: str, text: str) -> str:
    """Format the columns of a record. Further lines of ``text`` are indented."""
    columns = f"{time_us // 1_000_000:5}.{time_us % 1_000_000:06} {kind:8} "
    return columns + (text.replace("\n", "\n" + " " * len(columns)) if kind == "ask" else text)


def show_reply(argv: Sequence[str], reply: Reply) -> str:
    """Format a reply for an ``ask`` record: on one short line, or in full if it answers WHY."""
    if not isinstance(reply, list) or [each.upper() for each in argv[1:2]] != ["WHY"]:
        return show(reply)
    return "".join(
        f"\n{reply_text(topic)}: {reply_text(line)}"
        for topic, answer in zip(reply[::2], reply[1::2], strict=False)
        for line in (answer if isinstance(answer, list) else [answer])
        if line
    )


def _data(link: str, to: str, data: bytes) -> str:
    return f"{link} -> {to} {len(data)}B {_wire(data)}"


def _shown(value: object) -> str:
    return _short(value) if isinstance(value, bytes) else str(value)


def _short(data: bytes) -> str:
    text = quote(data[:_SHOWN_BYTES]).decode()
    return text if len(data) <= _SHOWN_BYTES else f"{text}..."


def _wire(data: bytes) -> str:
    """Format network data: complete RESP commands as words, anything else as a quoted string."""
    if not data.startswith(b"*"):
        return _short(data)
    reader = RequestReader()
    reader.receive(data[: 16 * _SHOWN_BYTES])
    commands: list[str] = []
    try:
        while (
            len(commands) < _SHOWN_COMMANDS
            and (argv := reader.next(1 << 29, authenticated=True)) is not None
        ):
            commands.append(
                " ".join(_short(arg) if _needs_quotes(arg) else arg.decode() for arg in argv)
            )
    except ProtocolError:
        return _short(data)
    if not commands:
        return _short(data)
    return " | ".join(commands) + (" ..." if reader.has_input else "")


def _needs_quotes(arg: bytes) -> bool:
    return _PLAIN.fullmatch(arg) is None
