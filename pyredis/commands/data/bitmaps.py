"""Bitmap commands: strings addressed bit by bit.

Bit 0 is the most significant bit of the first byte, and bits past the end of a string read as zero.
For speed, no command loops over the bits or bytes of a string in Python:

* BITCOUNT, BITOP and BITPOS convert chunks of ``_PIECE_BYTES`` to integers, whose
  ``bit_count``, ``&``, ``|``, ``^`` and ``bit_length`` run in C. Chunks fit the CPU cache and
  bound the temporary memory, however long the string is. BITOP reads them little-endian, so a
  shorter string is implicitly padded with zeros. BITPOS reads them big-endian, so the
  integer's highest bit is the chunk's first bit.
* BITCOUNT leaves 64 KB or more to numpy, which uses the processor's instruction for that.
* A bit field of up to 64 bits spans at most nine bytes, which are sliced, shifted and masked.

SETBIT and BITFIELD convert the value to a ``bytearray`` (see ``strings.py``), so later writes cost
only the bytes that they touch. A write that neither changes a bit nor grows the string is not a
modification: it sends no keyspace event and is not propagated.

Differs from Redis: a ``#n`` offset that overflows 64 bits is an error instead of wrapping around to
another position.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial, reduce
from itertools import compress, repeat
from operator import and_, or_, xor
from typing import Final, Literal

from pyredis.commands.args import INT64_MAX, integer, syntax_error
from pyredis.commands.data.strings import editable, extended
from pyredis.commands.numerics import load_numpy
from pyredis.engine.context import Context
from pyredis.engine.limits import PICKS_MAX
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first, span

command = CommandGroup("bitmap", acl="bitmap")

Bytes = bytes | bytearray

_PIECE_BYTES: Final = 1 << 16
_NUMPY_BYTES_MIN: Final = 1 << 16  # Counting fewer would not repay the import.
_FIRST_PIECE_BYTES: Final = 16  # a search often ends at once
_BLANK: Final = {1: bytes(_PIECE_BYTES), 0: b"\xff" * _PIECE_BYTES}
"""For each bit value that BITPOS can search for, a chunk that does not contain it."""
_LITTLE: Final[Iterator[Literal["little"]]] = repeat("little")  # an argument for map
_INVERTED: Final = bytes(range(255, -1, -1))
_BYTE_BITS: Final = 8
_LISTED_BYTES: Final = 256  # the size of a piece whose positions are listed
_SELECTORS: Final = {1: bytes.maketrans(b"01", b"\0\1"), 0: bytes.maketrans(b"01", b"\1\0")}
"""For each bit value, the table that turns binary digits into selectors for ``compress``."""

_NUMBER_SIGN: Final = ord("#")

_BAD_OFFSET: Final = "ERR bit offset is not an integer or out of range"
_BAD_BIT: Final = "ERR bit is not an integer or out of range"
_BAD_TYPE: Final = (
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported "
    "but i64 is."
)


# Helpers


def _bit_offset(ctx: Context, arg: bytes, width: int = 0) -> int:
    """Parse a bit offset. If ``width`` is given, ``#n`` is accepted and means n * width."""
    if width and arg and arg[0] == _NUMBER_SIGN:
        offset = integer(arg[1:], _BAD_OFFSET) * width
    else:
        offset = integer(arg, _BAD_OFFSET)
    if offset < 0 or (offset >> 3 >= ctx.config.proto_max_bulk_len and not ctx.session.must_obey):
        raise Error(_BAD_OFFSET)
    return offset


def _editable_to(ctx: Context, key: bytes, bit_last: int) -> tuple[bytearray, bool]:
    """Return (buffer, grown): the key's string as a bytearray, extended to include ``bit_last``."""
    old = ctx.db.write_string(key)
    if old is not None and bit_last >> 3 < len(old):
        return editable(ctx.db, key, old), False
    return extended(ctx, key, old, (bit_last >> 3) + 1), True


def _bit_range(start: int, end: int, size: int, *, by_bits: bool) -> tuple[int, int]:
    """Return the first and last bit of ``start end [BYTE|BIT]`` in a string of ``size`` bytes.

    Negative positions count from the end. The range is clamped to the string, and is empty if the
    first bit is greater than the last.
    """
    total = size * 8 if by_bits else size
    if start < 0:
        start = start + total if start > -total else 0
    if end < 0:
        end = end + total if end > -total else 0
    if end >= total:
        end = total - 1
    return (start, end) if by_bits else (start * 8, end * 8 + 7)


def _is_bit(unit: bytes | None) -> bool:
    """Return True for the unit BIT, False for BYTE or no unit; else raise a syntax error."""
    if unit is None:
        return False
    word = unit.upper()
    if word not in (b"BYTE", b"BIT"):
        syntax_error()
    return word == b"BIT"


def _count(value: Bytes, first: int, last: int) -> int:
    """Count the set bits in a range: count whole bytes, then subtract the excess at both ends."""
    at, stop = first >> 3, (last >> 3) + 1
    before = value[at] >> (8 - (first & 7))
    behind = value[stop - 1] & (0x7F >> (last & 7))
    total = 0
    if stop - at >= _NUMPY_BYTES_MIN:
        total, at = _count_words(value, at, stop)
    while at < stop:
        piece = value[at : stop if stop - at < _PIECE_BYTES else at + _PIECE_BYTES]
        total += int.from_bytes(piece).bit_count()
        at += _PIECE_BYTES
    return total - before.bit_count() - behind.bit_count()


def _count_words(value: Bytes, at: int, stop: int) -> tuple[int, int]:
    """Count the set bits of whole 64-bit words; return their number, and the offset after them."""
    try:
        numpy = load_numpy()
    except Error:  # A browser may lack numpy, and a process the memory for it.
        return 0, at
    words = numpy.frombuffer(value, numpy.uint64, count=(stop - at) // 8, offset=at)
    pieces = (words[start : start + _PIECE_BYTES] for start in range(0, len(words), _PIECE_BYTES))
    total = sum(int(numpy.bitwise_count(piece).sum(dtype=numpy.uint32)) for piece in pieces)
    return total, at + words.nbytes


def _find(value: Bytes, bit: int, first: int, last: int) -> int:
    """Return the position of the first bit in the range that equals ``bit``, or -1. O(n)."""
    at, stop = first >> 3, (last >> 3) + 1
    size = _FIRST_PIECE_BYTES
    while at < stop:
        piece = value[at : at + size]
        if not _BLANK[bit].startswith(piece):
            found = int.from_bytes(piece if bit else piece.translate(_INVERTED))
            end = 8 * (at + len(piece))
            if first > 8 * at:
                found &= (1 << (end - first)) - 1
            if found:
                position = end - found.bit_length()
                return position if position <= last else -1
        at += size
        size = stop - at if stop - at < _PIECE_BYTES else _PIECE_BYTES
    return -1


# Single bits


@command(
    "SETBIT",
    arity=4,
    flags="write denyoom",
    keys=first("RW access update"),
    since="2.2.0",
    complexity="O(1), unless the string must grow. The first change in place also copies the "
    "string.",
    usage="key offset value:integer",
)
def setbit(ctx: Context, key: bytes, offset: bytes, value: bytes) -> Reply:
    """Sets or clears one bit of a string, which grows if needed; returns the old bit."""
    position = _bit_offset(ctx, offset)
    if value not in (b"0", b"1"):
        raise Error(_BAD_BIT)
    buffer, grown = _editable_to(ctx, key, position)
    at = position >> 3
    mask = 0x80 >> (position & 7)
    old = 1 if buffer[at] & mask else 0
    if old != (value == b"1"):
        buffer[at] ^= mask
    elif not grown:
        return old
    ctx.db.changed(key, "setbit")
    return old


@command(
    "GETBIT",
    arity=3,
    flags="readonly fast",
    keys=first("RO access"),
    since="2.2.0",
    complexity="O(1)",
    usage="key offset",
)
def getbit(ctx: Context, key: bytes, offset: bytes) -> Reply:
    """Returns one bit of a string, or 0 if the offset is past its end."""
    position = _bit_offset(ctx, offset)
    value = ctx.db.read_string(key)
    at = position >> 3
    if value is None or at >= len(value):
        return 0
    return value[at] >> (7 - (position & 7)) & 1


# Whole strings


@command(
    "BITCOUNT",
    arity=-2,
    flags="readonly",
    keys=first("RO access"),
    since="2.6.0",
    complexity="O(N)",
    usage="key [start end [BYTE|BIT]]",
    history=[("7.0.0", "Added `BYTE|BIT`.")],
)
def bitcount(
    ctx: Context,
    key: bytes,
    start: bytes | None = None,
    end: bytes | None = None,
    unit: bytes | None = None,
    *rest: bytes,
) -> Reply:
    """Counts the set bits in a string or in a range of it."""
    low = 0
    high = -1
    by_bits = False
    if start is not None:
        if end is None or rest:
            syntax_error()
        low = integer(start)
        high = integer(end)
        by_bits = _is_bit(unit)
    value = ctx.db.read_string(key)
    if value is None or high < low < 0:
        return 0
    if start is None and len(value) <= _PIECE_BYTES:
        return int.from_bytes(value).bit_count()
    low, high = _bit_range(low, high, len(value), by_bits=by_bits)
    return _count(value, low, high) if low <= high else 0


@command(
    "BITPOS",
    arity=-3,
    flags="readonly",
    keys=first("RO access"),
    since="2.8.7",
    complexity="O(N)",
    usage="key bit [start [end [BYTE|BIT]]]",
    history=[("7.0.0", "Added `BYTE|BIT`.")],
)
def bitpos(
    ctx: Context,
    key: bytes,
    bit: bytes,
    start: bytes | None = None,
    end: bytes | None = None,
    unit: bytes | None = None,
    *rest: bytes,
) -> Reply:
    """Returns the position of the first bit that is set (1) or clear (0), or -1.

    If no end is given, the string counts as padded with zeros, so a clear bit is always found.
    """
    wanted = integer(bit)
    if wanted not in (0, 1):
        raise Error("ERR The bit argument must be 1 or 0.")
    if rest:
        syntax_error()
    low = 0
    high = -1
    by_bits = False
    if start is not None:
        low = integer(start)
        by_bits = _is_bit(unit)  # the unit is validated before the end
        high = -1 if end is None else integer(end)
    value = ctx.db.read_string(key)
    if value is None:
        return -1 if wanted else 0
    low, high = _bit_range(low, high, len(value), by_bits=by_bits)
    if low > high:
        return -1
    found = _find(value, wanted, low, high)
    return 8 * len(value) if found < 0 and not wanted and end is None else found


@command(
    "BITRANGEINTARRAY",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="8.12.0",
    complexity="O(N + M) to search N bytes and return M positions.",
    usage="key start end [BYTE|BIT] [LIMIT count] [ZEROS]",
)
def bitrangeintarray(ctx: Context, key: bytes, start: bytes, end: bytes, *options: bytes) -> Reply:
    """Returns the positions of the set bits in a range, or with ZEROS those of the clear bits.

    Unless the unit is BIT, the reply goes beyond LIMIT to the end of a byte, so that the next page
    can begin with the following byte.
    """
    low, high = integer(start), integer(end)
    by_bits = False
    bit = 1
    limit = INT64_MAX
    words = iter(options)
    for word in map(bytes.upper, words):
        if word == b"ZEROS":
            bit = 0
        elif word == b"LIMIT" and (arg := next(words, None)) is not None:
            limit = integer(arg)
            if limit < 0:
                raise Error("ERR LIMIT can't be negative")
        else:
            by_bits = _is_bit(word)
    value = ctx.db.read_string(key)
    if value is None or high < low < 0 or limit == 0:
        return []
    low, high = _bit_range(low, high, len(value), by_bits=by_bits)
    found: list[int] = []
    while low <= high and len(found) < limit and (low := _find(value, bit, low, high)) >= 0:
        # A piece ends with a byte, and is small if the limit is.
        stop = min(high + 1, _BYTE_BITS * ((low >> 3) + min(limit, _LISTED_BYTES)))
        found += _positions(value, bit, low, stop)
        if len(found) > PICKS_MAX and limit > PICKS_MAX:
            raise Error(f"ERR the range has more than {PICKS_MAX} such bits, read it with LIMIT")
        low = stop
    if len(found) > limit:
        del found[limit if by_bits else bisect_right(found, found[limit - 1] | 7) :]
    return found


def _positions(value: Bytes, bit: int, start: int, stop: int) -> Iterator[int]:
    """Iterate over the positions from ``start`` to before ``stop`` that hold ``bit``."""
    piece = value[start >> 3 : (stop + 7) >> 3]
    digits = f"{int.from_bytes(piece):0{_BYTE_BITS * len(piece)}b}".encode()
    return compress(range(start, stop), digits[start & 7 :].translate(_SELECTORS[bit]))


# BITOP operations. Each takes the same chunk of every source string, as integers.


def _difference(numbers: Iterator[int]) -> int:
    """Return the bits set in the first source and in no other (BITOP DIFF)."""
    first = next(numbers)
    return first & ~reduce(or_, numbers)


def _other_difference(numbers: Iterator[int]) -> int:
    """Return the bits set in any later source but not in the first (BITOP DIFF1)."""
    first = next(numbers)
    return reduce(or_, numbers) & ~first


def _and_or(numbers: Iterator[int]) -> int:
    """Return the bits set in the first source and in at least one other (BITOP ANDOR)."""
    first = next(numbers)
    return first & reduce(or_, numbers)


def _exactly_one(numbers: Iterator[int]) -> int:
    once = twice = 0
    for number in numbers:
        twice |= once & number
        once |= number
    return once ^ twice


_OPERATIONS: Final[dict[bytes, Callable[[Iterator[int]], int]]] = {
    b"AND": partial(reduce, and_),
    b"OR": partial(reduce, or_),
    b"XOR": partial(reduce, xor),
    b"DIFF": _difference,
    b"DIFF1": _other_difference,
    b"ANDOR": _and_or,
    b"ONE": _exactly_one,
}
_WITH_OTHERS: Final = frozenset((b"DIFF", b"DIFF1", b"ANDOR"))


@command(
    "BITOP",
    arity=-4,
    flags="write denyoom",
    keys=first("OW update", at=2) + span("RO access", at=3),
    since="2.6.0",
    complexity="O(N)",
    usage="<AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE> destkey key [key ...]",
)
def bitop(ctx: Context, operation: bytes, destination: bytes, *keys: bytes) -> Reply:
    """Stores the result of a bitwise operation on strings, and returns its length.

    The result is as long as the longest source. An empty result deletes the destination.
    """
    name = operation.upper()
    if name != b"NOT" and name not in _OPERATIONS:
        syntax_error()
    if name == b"NOT" and len(keys) != 1:
        raise Error("ERR BITOP NOT must be called with a single source key.")
    if name in _WITH_OTHERS and len(keys) < 2:
        raise Error(b"ERR BITOP %b must be called with at least two source keys." % name)
    db = ctx.db
    values = []
    size = 0
    for key in keys:
        value = db.read_string(key) or b""
        values.append(value)
        if len(value) > size:
            size = len(value)
    if not size:
        if db.remove(destination) is not None:  # even if expired: the event is "del"
            db.changed(destination, "del")
        return 0
    if name == b"NOT":
        result = bytearray(values[0].translate(_INVERTED))
    else:
        if len(keys) > 16:  # looking for repeats does not pay with fewer
            values[1:] = _with_few_repeats(keys[1:], values[1:])
        result = _combine(name, values, size)
    ctx.require_memory_for(destination, result)
    db.replace(destination, result)
    db.changed(destination, "set")
    return size


def _with_few_repeats(keys: Sequence[bytes], values: list[Bytes]) -> list[Bytes]:
    """Drop pairs of a repeated key. Only whether it repeats, and its parity, affect a result."""
    by_key = dict(zip(keys, values, strict=True))
    return [
        by_key[key]
        for key, count in Counter(keys).items()
        for _ in range(min(count, 2 + count % 2))
    ]


def _combine(name: bytes, values: list[Bytes], size: int) -> bytearray:
    combined = _OPERATIONS[name]
    if size <= _PIECE_BYTES:  # one chunk needs no slicing and joining
        return bytearray(combined(map(int.from_bytes, values, _LITTLE)).to_bytes(size, "little"))
    pieces = []
    for at in range(0, size, _PIECE_BYTES):
        end = min(at + _PIECE_BYTES, size)
        numbers = (int.from_bytes(value[at:end], "little") for value in values)
        pieces.append(combined(numbers).to_bytes(end - at, "little"))
    return bytearray().join(pieces)


# Bit fields


@dataclass(slots=True, eq=False, repr=False)
class _Step:
    """One operation of BITFIELD (GET, SET or INCRBY) on an integer inside a string."""

    operation: bytes
    minimum: int  # the lowest value of the field's type; negative if the type is signed
    mask: int  # as many ones as the field has bits
    first: int  # the positions of the field's first and last bit
    last: int
    operand: int
    overflow: bytes
    at: int  # the position of the operation among the words after the key

    def load(self, value: Bytes) -> int:
        """Read the field from a string; bits past the end of the string are zero."""
        at, last_at = self.first >> 3, self.last >> 3
        if last_at >= len(value):
            bits = int.from_bytes(value[at:]) << 8 * (last_at + 1 - len(value))
        else:
            bits = value[at] if at == last_at else int.from_bytes(value[at : last_at + 1])
        bits >>= 7 - (self.last & 7)
        return self.wrap(bits) if self.minimum else bits & self.mask

    def replace(self, buffer: bytearray, old: int, new: int) -> None:
        """Change the field from ``old`` to ``new``. The buffer must be long enough."""
        flipped = ((old ^ new) & self.mask) << (7 - (self.last & 7))
        at = self.last >> 3
        while flipped:
            buffer[at] ^= flipped & 0xFF
            flipped >>= 8
            at -= 1

    def wrap(self, number: int) -> int:
        """Truncate a number to the field's width, as two's complement if the field is signed."""
        return ((number - self.minimum) & self.mask) + self.minimum

    def fit(self, number: int) -> int | None:
        """Fit a number into the field by the OVERFLOW mode; return None if FAIL rejects it."""
        low, high = self.minimum, self.minimum + self.mask
        if low <= number <= high:
            return number
        if self.overflow == b"WRAP":
            return self.wrap(number)
        if self.overflow == b"FAIL":
            return None
        return low if number < low else high

    @property
    def overflows_in_redis(self) -> bool:
        """For a SET below the minimum: whether Redis wraps at 64 bits, and stores the maximum."""
        is_far_below = self.minimum + self.mask - self.operand > INT64_MAX
        return self.overflow == b"SAT" and (self.minimum == 0 or is_far_below)


_ARGUMENTS: Final = {b"GET": 2, b"SET": 3, b"INCRBY": 3, b"OVERFLOW": 1}
_OVERFLOWS: Final = frozenset((b"WRAP", b"SAT", b"FAIL"))
_TYPES: Final = {
    **{b"u%d" % width: (0, (1 << width) - 1, width) for width in range(1, 64)},
    **{b"i%d" % width: (-(1 << (width - 1)), (1 << width) - 1, width) for width in range(1, 65)},
}
"""The minimum value, the mask and the width of each field type."""


def _parse_steps(ctx: Context, words: tuple[bytes, ...]) -> tuple[list[_Step], int]:
    """Return BITFIELD's operations, and the last bit that they write, or -1 if they only read.

    Raises the first error found.
    """
    steps = []
    overflow = b"WRAP"
    at = 0
    last_written = -1
    while at < len(words):
        operation = words[at].upper()
        count = _ARGUMENTS.get(operation)
        if count is None or at + count >= len(words):
            syntax_error()
        if operation == b"OVERFLOW":
            overflow = words[at + 1].upper()
            if overflow not in _OVERFLOWS:
                raise Error("ERR Invalid OVERFLOW type specified")
        elif words[at + 1] not in _TYPES:
            raise Error(_BAD_TYPE)
        else:
            minimum, mask, width = _TYPES[words[at + 1]]
            offset = _bit_offset(ctx, words[at + 2], width)
            last = offset + width - 1
            operand = 0
            if operation != b"GET":
                operand = integer(words[at + 3])
                if last > last_written:
                    last_written = last
            steps.append(_Step(operation, minimum, mask, offset, last, operand, overflow, at))
        at += 1 + count
    return steps, last_written


@command(
    "BITFIELD",
    arity=-2,
    flags="write denyoom",
    keys=first("RW access update variable_flags"),
    since="3.2.0",
    complexity="O(1) per operation.",
    usage="key [GET encoding offset|[OVERFLOW <WRAP|SAT|FAIL>] "
    "<SET encoding offset value:integer|INCRBY encoding offset increment> "
    "[GET encoding offset|[OVERFLOW <WRAP|SAT|FAIL>] "
    "<SET encoding offset value:integer|INCRBY encoding offset increment> ...]]",
)
def bitfield(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Reads, sets and increments integers of any width inside a string.

    There is one reply per operation: the value (GET), the old value (SET), the new value (INCRBY),
    or null if OVERFLOW FAIL prevented the write. Even a prevented write extends the string.
    """
    steps, last_written = _parse_steps(ctx, words)
    if last_written < 0:
        return _load_all(ctx, key, steps)
    buffer, grown = _editable_to(ctx, key, last_written)
    replies: list[int | None] = []
    changes = 0
    corrected: list[bytes] | None = None
    for step in steps:
        old = step.load(buffer)
        if step.operation == b"GET":
            replies.append(old)
            continue
        if step.operation == b"INCRBY":
            new = step.fit(old + step.operand)
        else:
            new = step.fit(step.operand)
            if step.operand < step.minimum and step.overflows_in_redis:
                if ctx.session.must_obey:
                    new = step.minimum + step.mask
                else:  # Replicas get an operand that needs no saturation.
                    corrected = corrected or list(words)
                    corrected[step.at + 3] = b"%d" % step.minimum
        if new is None:
            replies.append(None)
            continue
        replies.append(new if step.operation == b"INCRBY" else old)
        if grown or new != old:
            step.replace(buffer, old, new)
            changes += 1
    # Unlike Redis, count a string that only grew as changed, or replicas and the AOF would miss it.
    if changes or grown:
        ctx.db.changed(key, "setbit", changes or 1)
        if corrected:
            ctx.propagate(b"BITFIELD", key, *corrected)
    return replies


def _load_all(ctx: Context, key: bytes, steps: list[_Step]) -> list[int]:
    value = ctx.db.read_string(key) or b""
    numbers = []
    for step in steps:
        numbers.append(step.load(value))
    return numbers


@command(
    "BITFIELD_RO",
    arity=-2,
    flags="readonly fast",
    keys=first("RO access"),
    since="6.0.0",
    complexity="O(1) per operation.",
    usage="key [GET encoding offset [GET encoding offset ...]]",
)
def bitfield_ro(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Reads integers of any width inside a string: the read-only variant of BITFIELD."""
    steps, last_written = _parse_steps(ctx, words)
    if last_written >= 0:
        raise Error("ERR BITFIELD_RO only supports the GET subcommand")
    return _load_all(ctx, key, steps)
