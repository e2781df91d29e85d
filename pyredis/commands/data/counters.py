"""Counters: INCR, DECR and the other commands that treat a string as a number.

After an integer command the value is stored as an ``int``, so further increments need no parsing or
formatting. Integers are signed 64-bit, as in Redis: an overflow is an error and leaves the value
unchanged.

INCRBYFLOAT stores its result as decimal text. It is propagated as a SET of the result, so replicas
and the AOF do not depend on how another platform rounds.

INCREX combines an increment with bounds and a TTL, which makes a rate limiter one command:
``INCREX key UBOUND 100 EX 60 ENX``. It is propagated as a SET too.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from pyredis.commands.args import (
    INT64_MAX,
    INT64_MIN,
    NOT_FLOAT,
    canonical_integer,
    integer,
    syntax_error,
)
from pyredis.commands.data.strings import delete_instead, expiry_ms, is_past
from pyredis.data.keyspace.database import WRONGTYPE, Database
from pyredis.data.structures.strings import STRING_TYPES, RawInteger
from pyredis.engine.context import Context
from pyredis.protocol.doubles import (
    LONG_DOUBLE_MAX,
    LongDouble,
    add_long_doubles,
    format_long_double,
    parse_long_double,
)
from pyredis.protocol.resp import Double, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("string", acl="string")

_OVERFLOW: Final = "ERR increment or decrement would overflow"
_EMPTY_RANGE: Final = "ERR LBOUND can't be greater than UBOUND"
_POINT: Final = ord(".")
_ZERO: Final = LongDouble(0, 0)
_EXPIRIES: Final = (b"EX", b"PX", b"EXAT", b"PXAT")


@command(
    "INCR",
    arity=2,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key",
)
def incr(ctx: Context, key: bytes) -> Reply:
    """Adds one to the number at a key, starting from 0."""
    return _add(ctx.db, key, 1, ctx.db.write(key))


@command(
    "DECR",
    arity=2,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key",
)
def decr(ctx: Context, key: bytes) -> Reply:
    """Subtracts one from the number at a key, starting from 0."""
    return _add(ctx.db, key, -1, ctx.db.write(key))


@command(
    "INCRBY",
    arity=3,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key increment",
)
def incrby(ctx: Context, key: bytes, increment: bytes) -> Reply:
    """Adds to the number at a key, starting from 0."""
    return _add(ctx.db, key, integer(increment), ctx.db.write(key))


@command(
    "DECRBY",
    arity=3,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key decrement:integer",
)
def decrby(ctx: Context, key: bytes, decrement: bytes) -> Reply:
    """Subtracts from the number at a key, starting from 0."""
    by = integer(decrement)
    if by == INT64_MIN:
        raise Error("ERR decrement would overflow")
    return _add(ctx.db, key, -by, ctx.db.write(key))


def _add(db: Database, key: bytes, by: int, value: Any) -> int:
    """Add to the counter at a key, whose ``value`` has been looked up; return the sum."""
    if type(value) is not int:
        if value is None:
            value = 0
        elif type(value) in STRING_TYPES:
            value = integer(value)
        else:
            raise Error(WRONGTYPE)
    total: int = value + by
    if not INT64_MIN <= total <= INT64_MAX:
        raise Error(_OVERFLOW)
    db.put(key, total)
    db.changed(key, "incrby")
    return total


@command(
    "INCRBYFLOAT",
    arity=3,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="2.6.0",
    complexity="O(1)",
    usage="key increment:double",
)
def incrbyfloat(ctx: Context, key: bytes, increment: bytes) -> Reply:
    """Adds a floating-point increment to the number at a key, starting from 0."""
    db = ctx.db
    old = db.write_string(key)
    try:
        number = parse_long_double(bytes(old) if old is not None else b"0")
        by = parse_long_double(increment)
    except ValueError:
        raise Error(NOT_FLOAT) from None
    try:
        text = format_long_double(add_long_doubles(number, by))
    except OverflowError:
        raise Error("ERR increment would produce NaN or Infinity") from None
    is_integer = _POINT not in text and canonical_integer(text) is not None
    db.put(key, RawInteger(text) if is_integer else text)
    db.changed(key, "incrbyfloat")
    ctx.propagate(b"SET", key, text, b"KEEPTTL")
    return text


@command(
    "INCREX",
    arity=-2,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="8.8.0",
    valkey="9.2.0",
    complexity="O(1)",
    usage="key [increment=<BYFLOAT float:double | BYINT integer:integer>] [SATURATE] "
    "[LBOUND lowerbound] [UBOUND upperbound] [expiration=<EX seconds | PX milliseconds | "
    "EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST>] [ENX]",
)
def increx(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Adds to a number within bounds and sets its TTL; returns the new value and the increment.

    An increment that would end outside the bounds changes nothing, and is reported as 0. With
    SATURATE the result is the bound instead. ENX sets the TTL only if the key has none.
    With an announced Valkey 9.2, NX and XX add only to a missing or an existing key.
    """
    options = _IncrexOptions(words, has_conditions=ctx.engine.release.is_valkey("9.2"))
    addition = _FloatAddition(options) if options.is_float else _IntegerAddition(options)
    if options.keeps_ttl and options.amount is None:
        raise Error("ERR ENX flag requires an expiration")
    when_ms = 0
    if options.amount is not None:
        when_ms = expiry_ms(ctx, options.lifetime, options.amount, "increx")
    db = ctx.db
    old = db.write_string(key)
    before = b"0" if old is None else bytes(old)
    if options.condition == (b"XX" if old is None else b"NX"):
        text, applied = addition.shown(before), None
    else:
        text, applied = addition.apply(before)
    if applied is not None:
        if options.keeps_ttl and old is not None and db.expiry(key) is not None:
            when_ms = 0
        _store_number(ctx, key, text, options, when_ms)
    numbers = text, applied or b"0"
    if not options.is_float:
        return [int(number) for number in numbers]
    return [Double(number) for number in numbers]  # A long double has more digits than a float.


class _IncrexOptions:
    """The options of INCREX. Bounds and the expiry time are not converted to numbers yet."""

    def __init__(self, words: Sequence[bytes], *, has_conditions: bool) -> None:
        self.condition = b""
        self.by: int | LongDouble | None = None
        self.bounds: dict[bytes, bytes] = {}
        self.lifetime = b""
        self.amount: bytes | None = None
        self.saturates = self.keeps_ttl = False
        rest = iter(words)
        for word in rest:
            if has_conditions and word.upper() in (b"NX", b"XX") and not self.condition:
                self.condition = word.upper()
            else:
                self._add(word.upper(), rest)
        self.is_float = isinstance(self.by, LongDouble)

    def _add(self, word: bytes, rest: Iterator[bytes]) -> None:
        if word == b"BYINT" and self.by is None:
            self.by = integer(_value(rest), "ERR Increment is not an integer or out of range")
        elif word == b"BYFLOAT" and self.by is None:
            self.by = by = _long_double(_value(rest), "Increment")
            if not by.finite:
                raise Error("ERR BYFLOAT increment cannot be Infinity")
        elif word in (b"LBOUND", b"UBOUND") and word not in self.bounds:
            self.bounds[word] = _value(rest)
        elif word in _EXPIRIES and not self.lifetime:
            self.lifetime = word
            self.amount = _value(rest)
        elif word == b"PERSIST" and not (self.lifetime or self.keeps_ttl):
            self.lifetime = word
        elif word == b"ENX" and not self.keeps_ttl and self.lifetime != b"PERSIST":
            self.keeps_ttl = True
        elif word == b"SATURATE" and not self.saturates:
            self.saturates = True
        else:
            syntax_error()


def _value(rest: Iterator[bytes]) -> bytes:
    value = next(rest, None)
    if value is None:
        syntax_error()
    return value


def _long_double(text: bytes, what: str) -> LongDouble:
    try:
        return parse_long_double(text)
    except ValueError:
        raise Error(f"ERR {what} is not a valid float") from None


class _IntegerAddition:
    """The arithmetic of INCREX on signed 64-bit integers."""

    def __init__(self, options: _IncrexOptions) -> None:
        self.by = options.by if isinstance(options.by, int) else 1
        self.saturates = options.saturates
        self.low = self._bound(options, b"LBOUND", INT64_MIN)
        self.high = self._bound(options, b"UBOUND", INT64_MAX)
        if self.low > self.high:
            raise Error(_EMPTY_RANGE)

    @staticmethod
    def _bound(options: _IncrexOptions, name: bytes, default: int) -> int:
        if name not in options.bounds:
            return default
        error = f"ERR {name.decode()} is not an integer or out of range"
        return integer(options.bounds[name], error)

    @staticmethod
    def shown(text: bytes) -> bytes:
        """Return an unchanged value as the reply has it."""
        return b"%d" % integer(text)

    def apply(self, text: bytes) -> tuple[bytes, bytes | None]:
        """Return the new value and the increment applied, or the old value and None."""
        old = integer(text)
        new = min(max(old + self.by, self.low), self.high)
        if new != old + self.by and not self.saturates:
            return text, None
        if not INT64_MIN <= new - old <= INT64_MAX:
            raise Error("ERR applied increment would overflow")
        return b"%d" % new, b"%d" % (new - old)


class _FloatAddition:
    """The arithmetic of INCREX BYFLOAT, on long doubles."""

    def __init__(self, options: _IncrexOptions) -> None:
        assert isinstance(options.by, LongDouble)
        self.by = options.by
        self.saturates = options.saturates
        self.low = self._bound(options, b"LBOUND", LONG_DOUBLE_MAX.negated())
        self.high = self._bound(options, b"UBOUND", LONG_DOUBLE_MAX)
        if self.low.exceeds(self.high):
            raise Error(_EMPTY_RANGE)

    @staticmethod
    def _bound(options: _IncrexOptions, name: bytes, default: LongDouble) -> LongDouble:
        text = options.bounds.get(name)
        return default if text is None else _long_double(text, name.decode())

    @staticmethod
    def shown(text: bytes) -> bytes:
        """Return an unchanged value as the reply has it."""
        old = _long_double(text, "value")
        if not old.finite:
            raise Error("ERR value cannot be Infinity")
        return format_long_double(old)

    def apply(self, text: bytes) -> tuple[bytes, bytes | None]:
        """Return the new value and the increment applied, or the old value and None."""
        old = _long_double(text, "value")
        if not old.finite:
            raise Error("ERR value cannot be Infinity")
        try:
            new = add_long_doubles(old, self.by)
            is_high, is_low = new.exceeds(self.high), self.low.exceeds(new)
        except OverflowError:
            is_high, is_low = self.by.exceeds(_ZERO), _ZERO.exceeds(self.by)
        if is_high or is_low:
            if not self.saturates:
                return format_long_double(old), None
            new = self.high if is_high else self.low
        try:
            applied = add_long_doubles(new, old.negated())
        except OverflowError:
            raise Error("ERR applied increment would be Infinity") from None
        return format_long_double(new), format_long_double(applied)


def _store_number(
    ctx: Context, key: bytes, text: bytes, options: _IncrexOptions, when_ms: int
) -> None:
    """Store the result of INCREX, with the expiry time ``when_ms`` unless that is 0."""
    db = ctx.db
    if when_ms and is_past(ctx, when_ms):
        delete_instead(ctx, key, is_lazy=ctx.config.lazyfree_lazy_expire)
        return
    if options.is_float:
        db.put(key, text if canonical_integer(text) is None else RawInteger(text))
    else:
        db.put(key, int(text))
    db.changed(key, "incrbyfloat" if options.is_float else "incrby")
    if when_ms:
        db.set_expiry(key, when_ms)
        db.changed(key, "expire", 0)
        ctx.propagate(b"SET", key, text, b"PXAT", b"%d" % when_ms)
    elif options.lifetime == b"PERSIST":
        if db.persist(key):
            db.changed(key, "persist", 0)
        ctx.propagate(b"SET", key, text)
    else:
        ctx.propagate(b"SET", key, text, b"KEEPTTL")
