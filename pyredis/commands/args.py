"""Parsers for command arguments. Each raises the error that Redis gives for a bad value."""

import re
from math import ceil
from typing import TYPE_CHECKING, Final, NoReturn

from pyredis.protocol.doubles import parse_double
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.engine.context import Context

INT64_MIN: Final = -(1 << 63)
INT32_MAX: Final = (1 << 31) - 1
INT64_MAX: Final = (1 << 63) - 1
NOT_INTEGER: Final = "ERR value is not an integer or out of range"
NOT_FLOAT: Final = "ERR value is not a valid float"
OUT_OF_RANGE: Final = "ERR index out of range"
SYNTAX: Final = "ERR syntax error"
NO_SUCH_KEY: Final = "ERR no such key"

_NO_KEYS: Final = "ERR numkeys should be greater than 0"
_DIGITS_MAX: Final = 20
_SAFE_DIGITS: Final = 18  # too few to exceed 64 bits
_COMMON: Final = {b"%d" % number: number for number in range(-10, 1000)}
_COMMON_BYTES: Final = 3
# An integer as Redis prints it: no plus sign, spaces or leading zeros.
_CANONICAL: Final = re.compile(rb"(?:0|-?[1-9][0-9]{0,18})\Z")


def syntax_error() -> NoReturn:
    """Raise ``ERR syntax error``, the error for unknown or conflicting options."""
    raise Error(SYNTAX)


def c_string(arg: bytes) -> bytes:
    """Truncate an argument at its first NUL byte, as C's printf does in Redis' error messages."""
    return arg.split(b"\0", 1)[0]


def subcommand_error(ctx: Context) -> NoReturn:
    """Raise the error for a subcommand that passed the arity check but has invalid arguments."""
    container, word = (arg[:128].decode("utf-8", "surrogateescape") for arg in ctx.argv[:2])
    raise Error(
        f"ERR unknown subcommand or wrong number of arguments for '{word}'. "
        f"Try {container.upper()} HELP."
    )


def integer(arg: bytes | bytearray, error: str = NOT_INTEGER) -> int:
    """Parse a signed 64-bit integer; raise ``error`` for anything else."""
    size = len(arg)
    if size <= _DIGITS_MAX:
        if size <= _COMMON_BYTES and type(arg) is bytes and arg in _COMMON:
            return _COMMON[arg]
        if size <= _SAFE_DIGITS and arg.isdigit() and arg >= b"1":  # no leading zero
            return int(arg)
        try:
            value = int(arg)
        except ValueError:
            raise Error(error) from None
        # int() also accepts spaces, "+" and leading zeros; the round trip rejects them.
        if b"%d" % value == arg and INT64_MIN <= value <= INT64_MAX:
            return value
    raise Error(error)


def integer_in(arg: bytes, low: int, high: int, error: str | None = None) -> int:
    """Parse an integer from ``low`` to ``high`` inclusive; else raise ``error`` or a default."""
    value = integer(arg, error or NOT_INTEGER)
    if low <= value <= high:
        return value
    raise Error(error or f"ERR value is out of range, value must between {low} and {high}")


def positive(arg: bytes) -> int:
    """Parse a non-negative count. Like Redis, accept 0 although the error says "positive"."""
    return integer_in(arg, 0, INT64_MAX, "ERR value is out of range, must be positive")


def nonzero_count(arg: bytes) -> int:
    """Parse the COUNT of a pop or a move, which must be at least 1."""
    return integer_in(arg, 1, INT64_MAX, "ERR count should be greater than 0")


def double(arg: bytes, error: str = NOT_FLOAT) -> float:
    """Parse a double as Redis parses scores; raise ``error`` for anything else, including NaN."""
    try:
        return parse_double(arg)
    except ValueError:
        raise Error(error) from None


def canonical_integer(value: bytes | bytearray) -> int | None:
    """Return the integer if Redis would store this string with the ``int`` encoding, else None."""
    if len(value) <= _DIGITS_MAX and _CANONICAL.match(value):
        number = int(value)
        if INT64_MIN <= number <= INT64_MAX:
            return number
    return None


def timeout_deadline_ms(ctx: Context, arg: bytes) -> int:
    """Convert a blocking command's timeout in seconds to a deadline on the monotonic clock.

    A timeout of 0 returns 0, which means "block forever".

    Raises Error if the timeout is malformed, negative or too large.
    """
    if arg in _COMMON and (whole_s := _COMMON[arg]) >= 0:
        return ctx.monotonic_ms + whole_s * 1000 if whole_s else 0
    seconds = double(arg, "ERR timeout is not a float or out of range")
    if seconds <= -0.001:
        raise Error("ERR timeout is negative")
    if seconds <= 0.0:
        return 0
    timeout_ms = seconds * 1000.0
    if timeout_ms > INT64_MAX - ctx.ks.now_ms:
        raise Error("ERR timeout is out of range")
    return ctx.monotonic_ms + ceil(timeout_ms)  # rounded up, so that it never ends early


def index_interval(start: int, stop: int, length: int) -> tuple[int, int]:
    """Convert inclusive, possibly negative indexes to a half-open interval; (0, 0) if empty."""
    if start < 0:
        start = start + length if start > -length else 0
    if stop < 0:
        stop += length
    elif stop >= length:
        stop = length - 1
    return (start, stop + 1) if start <= stop else (0, 0)


def multi_pop(
    args: tuple[bytes, ...], ends: dict[bytes, bool]
) -> tuple[tuple[bytes, ...], bool, int]:
    """Parse ``numkeys key [key ...] end [COUNT count]``, as in LMPOP and ZMPOP.

    Returns the keys, the value in ``ends`` for the uppercase keyword ``end``, and the count.

    Raises Error for invalid arguments.
    """
    after = 1 + integer(args[0], _NO_KEYS)
    if after < 2:
        raise Error(_NO_KEYS)
    end = ends.get(args[after].upper()) if after < len(args) else None
    if end is None:
        syntax_error()
    count = 1
    if len(args) > after + 1:
        if len(args) == after + 2 or args[after + 1].upper() != b"COUNT":
            syntax_error()
        count = nonzero_count(args[after + 2])
        if len(args) > after + 3:
            syntax_error()
    return args[1:after], end, count
