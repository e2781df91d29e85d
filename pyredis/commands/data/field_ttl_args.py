"""The arguments of the commands in ``hash_ttl.py`` and ``set_ttl.py``.

Since Redis 8.4, options may stand before or after ``FIELDS numfields field ...``. A set's commands
say MEMBERS instead, also in their errors; ``kind`` has these words.
"""

from collections.abc import Sequence
from typing import Final

from pyredis.commands.args import INT32_MAX, INT64_MAX, c_string, integer, integer_in
from pyredis.data.keyspace.field_expiry import Kind
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error

TIME_MAX_MS: Final = (1 << 46) - 1

_CONDITIONS: Final = frozenset((b"NX", b"XX", b"GT", b"LT"))
_TIMED: Final = frozenset((b"EX", b"PX", b"EXAT", b"PXAT"))
_REPEATED: Final = b"ERR %b keyword specified multiple times"
_MISSING: Final = b"ERR missing %b argument"


def parse_fields(kind: Kind, args: Sequence[bytes]) -> Sequence[bytes]:
    """Parse ``FIELDS numfields field ...`` for a command that has no options.

    Raises Error for invalid arguments.
    """
    if len(args) < 2 or args[0].upper() != kind.keyword:
        text = b"ERR Mandatory argument %b is missing or not at the right position"
        raise Error(text % kind.keyword)
    if args[1] != b"%d" % (len(args) - 2):
        integer_in(args[1], 1, INT64_MAX, f"ERR Number of {kind.noun}s must be a positive integer")
        raise Error(f"ERR The `num{kind.noun}s` parameter must match the number of arguments")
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


def parse_expire(kind: Kind, args: Sequence[bytes]) -> tuple[bytes, Sequence[bytes]]:
    """Parse what follows the time of HEXPIRE. Return the condition, or b"", and the fields.

    Raises Error for invalid arguments.
    """
    keyword, noun = kind.keyword, kind.noun
    if len(args) > 2 and args[0].upper() == keyword and args[1] == b"%d" % (len(args) - 2):
        return b"", args[2:]  # the usual form
    conditions: set[bytes] = set()
    fields: Sequence[bytes] = ()
    at = 0
    while at < len(args):
        word = args[at].upper()
        if word == keyword:
            if fields:
                raise Error(_REPEATED % keyword)
            if at + 2 >= len(args):
                raise Error(
                    f"ERR {noun.upper()}S requires at least num{noun}s and one {noun} argument"
                )
            error = f"ERR Parameter `num{noun.title()}s` should be greater than 0"
            fields = _take(args, at + 2, integer_in(args[at + 1], 1, INT32_MAX, error))
            at += 1 + len(fields)
        elif word in _CONDITIONS:
            conditions.add(word)
        else:
            raise Error(b"ERR unknown argument: " + c_string(args[at]))
        at += 1
    if not fields:
        raise Error(_MISSING % keyword)
    if len(conditions) > 1:
        raise Error("ERR Multiple condition flags specified")
    return b"".join(conditions), fields


def _take(args: Sequence[bytes], at: int, count: int) -> Sequence[bytes]:
    if at + count > len(args):
        raise Error("ERR wrong number of arguments")
    return args[at : at + count]


class Request:
    """The arguments of HGETEX, HSETEX or SADDEX. The constructor raises Error for an invalid one.

    ``items`` are the fields, for HSETEX each followed by its value. ``lifetime`` is the option that
    concerns the TTL, and ``when_ms`` the Unix time that it gives. ``condition`` is FNX, FXX, MNX or
    MXX, and ``key_condition`` is Valkey's NX or XX. Absent options are empty.
    """

    def __init__(self, ctx: Context, kind: Kind, name: str, args: Sequence[bytes]) -> None:
        self.items: Sequence[bytes] = ()
        self.condition = self.key_condition = self.lifetime = b""
        self.when_ms: int | None = None
        self._name = name
        self._kind = kind
        self._sets = name != "hgetex"
        self._untimed = b"KEEPTTL" if self._sets else b"PERSIST"
        at = 0
        while at < len(args):
            at += 1 + self._read(ctx, args, at)
        if not self.items:
            raise Error(_MISSING % kind.keyword)

    def _read(self, ctx: Context, args: Sequence[bytes], at: int) -> int:
        """Parse the option at ``at``, and return the number of its values."""
        word = args[at].upper()
        keyword = self._kind.keyword
        has_values = self._name == "hsetex"
        if word == keyword:
            if self.items:
                raise Error(_REPEATED % keyword)
            if at + 1 == len(args):
                raise Error(f"ERR wrong number of arguments for '{self._name}' command")
            count = integer_in(
                args[at + 1], 1, INT32_MAX, f"ERR invalid number of {self._kind.noun}s"
            )
            self.items = _take(args, at + 2, 2 * count if has_values else count)
            return 1 + len(self.items)
        if word in _TIMED or word == self._untimed:
            self._read_lifetime(ctx, word, args[at + 1 : at + 2])
            return 1 if word in _TIMED else 0
        conditions = (keyword[:1] + b"XX", keyword[:1] + b"NX")
        if self._sets and word in conditions:
            if self.condition:
                raise Error(b"ERR Only one of %b or %b arguments can be specified" % conditions)
            self.condition = word
        elif has_values and word in (b"NX", b"XX") and ctx.engine.release.product == "valkey":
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
