"""Helpers shared by SCAN, SSCAN, HSCAN and ZSCAN: parsing arguments and building the reply.

Arguments are checked in Redis' order: the cursor, then the key and its type, then the options. The
options are therefore not validated for a missing key: call `parse_scan` only after the key has been
found.

Cursors are parsed as by C's strtoull (see `parse_unsigned`), which stops at a NUL byte.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from pyredis.commands.args import integer, syntax_error
from pyredis.protocol.glob import compile_glob
from pyredis.protocol.integers import parse_unsigned
from pyredis.protocol.resp import Error, Reply

COUNT_DEFAULT: Final = 10


@dataclass(slots=True, eq=False, repr=False)
class ScanOptions:
    """The parsed options of a scan. ``match`` and ``type`` are None if they filter nothing."""

    count: int
    match: bytes | None
    type: bytes | None  # lowercase
    values: bool = True  # False for HSCAN NOVALUES and ZSCAN NOSCORES

    def pick(self, names: list[bytes]) -> list[bytes]:
        """Return the names that match the MATCH pattern."""
        if self.match is None:
            return names
        return list(filter(compile_glob(self.match, texts=len(names)), names))


def parse_cursor(arg: bytes) -> int:
    """Parse a cursor from 0 to 2**64 - 1. Raises Error for anything else."""
    cursor = parse_unsigned(arg.partition(b"\0")[0])
    if cursor is None:
        raise Error("ERR invalid cursor")
    return cursor


def parse_scan(
    args: Sequence[bytes], no_values: bytes | None = None, *, allow_type: bool
) -> ScanOptions:
    """Parse the options after the cursor: MATCH, COUNT and, if allowed, TYPE and ``no_values``.

    If an option is repeated, the last one wins. Raises a syntax error for an unknown option or a
    count below 1.
    """
    count = COUNT_DEFAULT
    match: bytes | None = None
    kind: bytes | None = None
    values = True
    if not args:
        return ScanOptions(count, match, kind)
    rest = iter(args)
    for arg in rest:
        word = arg.upper()
        if word == no_values:
            values = False
            continue
        if word == b"NOVALUES":
            raise Error("ERR NOVALUES option can only be used in HSCAN")
        value = next(rest, None)
        if value is None:
            syntax_error()
        if word == b"COUNT":
            count = integer(value)
            if count < 1:
                syntax_error()
        elif word == b"MATCH":
            match = None if value == b"*" else value
        elif word == b"TYPE" and allow_type:
            kind = value.lower()
        else:
            syntax_error()
    return ScanOptions(count, match, kind, values)


def scan_reply(cursor: int, items: Sequence[Any]) -> Reply:
    """Return the reply to a scan: [next cursor, items]. Cursor 0 ends the iteration."""
    return [b"%d" % cursor, items if type(items) is list else list(items)]
