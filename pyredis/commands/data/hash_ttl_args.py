"""The arguments of the commands in ``hash_ttl.py``.

Since Redis 8.4, options may stand before or after ``FIELDS numfields field ...``.
"""

from collections.abc import Sequence
from typing import Final

from pyredis.commands.args import INT32_MAX, c_string, integer, integer_in
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error

TIME_MAX_MS: Final = (1 << 46) - 1

_CONDITIONS: Final = frozenset((b"NX", b"XX", b"GT", b"LT"))
_TIMED: Final = frozenset((b"EX", b"PX", b"EXAT", b"PXAT"))
_REPEATED: Final = "ERR FIELDS keyword specified multiple times"
_BAD_COUNT: Final = "ERR Number of fields must be a positive integer"
_MISSING: Final = "ERR missing FIELDS argument"


def parse_fields(args: Sequence[bytes]) -> Sequence[bytes]:
    """Parse ``FIELDS numfields field ...`` for a command that has no options.

    Raises Error for invalid arguments.
    """
    if len(args) < 2 or args[0].upper() != b"FIELDS":
        raise Error("ERR Mandatory argument FIELDS is missing or not at the right position")
    count = integer(args[1], _BAD_COUNT)
    if count < 1:
        raise Error(_BAD_COUNT)
    if count != len(args) - 2:
        raise Error("ERR The `numfields` parameter must match the number of arguments")
    return args[2:]


def time_ms(arg: bytes, base_ms: int, unit_ms: int, name: str) -> int:
    """Parse a time and return ``base_ms + time * unit_ms``, a Unix time in ms.

    Raises Error if the time is negative or the result exceeds TIME_MAX_MS.
    """
    time = integer(arg)
    if time < 0:
        raise Error("ERR invalid expire time, must be >= 0")
    when_ms = base_ms + time * unit_ms
    if when_ms > TIME_MAX_MS:
        raise Error(f"ERR invalid expire time in '{name}' command")
    return when_ms


def parse_expire(args: Sequence[bytes]) -> tuple[bytes, Sequence[bytes]]:
    """Parse what follows the time of HEXPIRE. Return the condition, or b"", and the fields.

    Raises Error for invalid arguments.
    """
    if len(args) > 2 and args[0].upper() == b"FIELDS" and args[1] == b"%d" % (len(args) - 2):
        return b"", args[2:]  # the usual form
    conditions: set[bytes] = set()
    fields: Sequence[bytes] = ()
    at = 0
    while at < len(args):
        word = args[at].upper()
        if word == b"FIELDS":
            if fields:
                raise Error(_REPEATED)
            if at + 2 >= len(args):
                raise Error("ERR FIELDS requires at least numfields and one field argument")
            error = "ERR Parameter `numFields` should be greater than 0"
            fields = _take(args, at + 2, integer_in(args[at + 1], 1, INT32_MAX, error))
            at += 1 + len(fields)
        elif word in _CONDITIONS:
            conditions.add(word)
        else:
            raise Error(b"ERR unknown argument: " + c_string(args[at]))
        at += 1
    if not fields:
        raise Error(_MISSING)
    if len(conditions) > 1:
        raise Error("ERR Multiple condition flags specified")
    return b"".join(conditions), fields


def _take(args: Sequence[bytes], at: int, count: int) -> Sequence[bytes]:
    if at + count > len(args):
        raise Error("ERR wrong number of arguments")
    return args[at : at + count]


class Request:
    """The arguments of HGETEX or HSETEX. The constructor raises Error for the first invalid one.

    ``items`` are the fields, for HSETEX each followed by its value. ``lifetime`` is the option that
    concerns the TTL, and ``when_ms`` the Unix time that it gives. ``condition`` is FNX or FXX, and
    ``key_condition`` is Valkey's NX or XX. Absent options are empty.
    """

    def __init__(self, ctx: Context, name: str, args: Sequence[bytes]) -> None:
        self.items: Sequence[bytes] = ()
        self.condition = self.key_condition = self.lifetime = b""
        self.when_ms: int | None = None
        self._name = name
        self._sets = name == "hsetex"
        self._untimed = b"KEEPTTL" if self._sets else b"PERSIST"
        at = 0
        while at < len(args):
            at += 1 + self._read(ctx, args, at)
        if not self.items:
            raise Error(_MISSING)

    def _read(self, ctx: Context, args: Sequence[bytes], at: int) -> int:
        """Parse the option at ``at``, and return the number of its values."""
        word = args[at].upper()
        if word == b"FIELDS":
            if self.items:
                raise Error(_REPEATED)
            if at + 1 == len(args):
                raise Error(f"ERR wrong number of arguments for '{self._name}' command")
            count = integer_in(args[at + 1], 1, INT32_MAX, "ERR invalid number of fields")
            self.items = _take(args, at + 2, 2 * count if self._sets else count)
            return 1 + len(self.items)
        if word in _TIMED or word == self._untimed:
            self._read_lifetime(ctx, word, args[at + 1 : at + 2])
            return 1 if word in _TIMED else 0
        if self._sets and word in (b"FNX", b"FXX"):
            if self.condition:
                raise Error("ERR Only one of FXX or FNX arguments can be specified")
            self.condition = word
        elif self._sets and word in (b"NX", b"XX") and ctx.engine.release.product == "valkey":
            if self.key_condition not in (b"", word):
                raise Error("ERR syntax error")
            self.key_condition = word
        else:
            raise Error(b"ERR unknown argument: " + c_string(args[at]))
        return 0

    def _read_lifetime(self, ctx: Context, word: bytes, following: Sequence[bytes]) -> None:
        if self.lifetime:
            options = b"EX, PX, EXAT, PXAT or " + self._untimed
            raise Error(b"ERR Only one of %b arguments can be specified" % options)
        self.lifetime = word
        if word in _TIMED:
            if not following:
                raise Error("ERR missing expire time")
            base_ms = 0 if word.endswith(b"AT") else ctx.now_ms
            unit_ms = 1 if word.startswith(b"P") else 1000
            self.when_ms = time_ms(following[0], base_ms, unit_ms, self._name)
