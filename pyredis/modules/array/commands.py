"""The AR* commands."""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from pyredis.commands.args import INT64_MAX, NO_SUCH_KEY, c_string, integer, syntax_error
from pyredis.engine.context import Context
from pyredis.modules.array import datatype, numbers  # noqa: F401 (datatype registers the type)
from pyredis.modules.array.search import Search, positive_limit
from pyredis.modules.array.sparse import INDEX_MAX, SparseArray
from pyredis.modules.family import FamilyCommands, arity_error
from pyredis.protocol.integers import parse_unsigned
from pyredis.protocol.resp import BigNumber, Error, Reply
from pyredis.protocol.specs.registry import first

command = FamilyCommands("array", since="8.8.0", is_module=False)

_RANGE_MAX: Final = 1_000_000
_UPDATE: Final = first("RW update")
_DELETE: Final = first("RW delete")
_PER_INDEX: Final = "O(N) for N indices"
_PER_VALUE: Final = "O(N) for N values"
_PER_ELEMENT: Final = "O(N) if the range holds N elements"


def _index(ctx: Context, word: bytes, highest: int = INDEX_MAX) -> int:
    index = parse_unsigned(c_string(word), is_replay=ctx.session.must_obey)
    if index is None or index > highest:
        raise Error("ERR invalid array index")
    return index


def _bound(ctx: Context, word: bytes) -> int | None:
    """Parse a bound of ARGREP. Return None for ``+``, the index of the last element."""
    if word == b"+":
        return None
    return 0 if word == b"-" else _index(ctx, word)


def _unsigned(number: int) -> Reply:
    """Return an index or a length, which may be too large for an integer reply."""
    return number if number <= INT64_MAX else BigNumber(number)


def _pairs(items: Iterable[tuple[int, bytes]]) -> Reply:
    return [[_unsigned(index), value] for index, value in items]


def _items(ctx: Context, key: bytes, start: int, end: int) -> Iterator[tuple[int, bytes]]:
    array = ctx.db.read_as(key, SparseArray)
    return iter(()) if array is None else array.items(start, end)


def _writable(ctx: Context, key: bytes) -> SparseArray:
    """Return the array at a key, creating it if it is missing. The caller must add an element."""
    array = ctx.db.write_as(key, SparseArray)
    if array is None:
        array = SparseArray(ctx.config.array_slice_size)
        ctx.db.put(key, array)
    return array


# Elements by index


@command.write(
    "ARSET", -4, "key index value [value ...]", _PER_VALUE, flags="denyoom fast", keys=_UPDATE
)
def arset(ctx: Context, key: bytes, index: bytes, *values: bytes) -> Reply:
    """Sets consecutive elements of an array, and returns how many positions were empty."""
    start = _index(ctx, index)
    if start + len(values) - 1 > INDEX_MAX:
        raise Error("ERR array index overflow")
    added = _writable(ctx, key).put_all(start, values)
    ctx.db.changed(key, "arset", len(values))
    return added


@command.write(
    "ARMSET",
    -4,
    "key data=<index value> [<index value> ...]",
    _PER_VALUE,
    flags="denyoom fast",
    keys=_UPDATE,
)
def armset(ctx: Context, key: bytes, *pairs: bytes) -> Reply:
    """Sets elements of an array at any indices, and returns how many positions were empty."""
    if len(pairs) % 2:
        raise arity_error("ARMSET")
    indexes = [_index(ctx, word) for word in pairs[::2]]
    added = sum(map(_writable(ctx, key).put, indexes, pairs[1::2]))
    ctx.db.changed(key, "armset", len(indexes))
    return added


@command.read("ARGET", 3, "key index", "O(1)", flags="fast")
def arget(ctx: Context, key: bytes, index: bytes) -> Reply:
    """Returns the element of an array at an index."""
    array = ctx.db.read_as(key, SparseArray)
    at = _index(ctx, index)
    return None if array is None else array.get(at)


@command.read("ARMGET", -3, "key index [index ...]", _PER_INDEX, flags="fast")
def armget(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Returns the elements of an array at several indices."""
    array = ctx.db.read_as(key, SparseArray)
    indexes = [_index(ctx, word) for word in words]
    return [None] * len(indexes) if array is None else list(map(array.get, indexes))


def _delete(ctx: Context, key: bytes, starts: list[int], ends: list[int], event: str) -> int:
    array = ctx.db.write_as(key, SparseArray)
    if array is None:
        return 0
    deleted = sum(map(array.delete, starts, ends))
    if not deleted:
        return 0
    ctx.db.changed(key, event, deleted)
    if not array.count:
        ctx.db.remove(key)
        ctx.db.changed(key, "del", 0)
    return deleted


@command.write("ARDEL", -3, "key index [index ...]", _PER_INDEX, flags="fast", keys=_DELETE)
def ardel(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Deletes elements of an array, and the key with the last one. Others keep their indices."""
    indexes = [_index(ctx, word) for word in words]
    return _delete(ctx, key, indexes, indexes, "ardel")


@command.write(
    "ARDELRANGE",
    -4,
    "key range=<start end> [<start end> ...]",
    _PER_ELEMENT,
    flags="",
    keys=_DELETE,
)
def ardelrange(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Deletes the elements of an array in ranges of indices, and the key with the last one."""
    if len(words) % 2:
        raise arity_error("ARDELRANGE")
    indexes = [_index(ctx, word) for word in words]
    return _delete(ctx, key, indexes[::2], indexes[1::2], "ardelrange")


@command.read("ARLEN", 2, "key", "O(1)", flags="fast")
def arlen(ctx: Context, key: bytes) -> Reply:
    """Returns the length of an array: its highest index plus one."""
    array = ctx.db.read_as(key, SparseArray)
    return 0 if array is None else _unsigned(array.length)


@command.read("ARCOUNT", 2, "key", "O(1)", flags="fast")
def arcount(ctx: Context, key: bytes) -> Reply:
    """Returns the number of elements of an array, without its empty positions."""
    array = ctx.db.read_as(key, SparseArray)
    return 0 if array is None else array.count


# Ranges. They are read backwards if the start is greater than the end.


@command.read("ARGETRANGE", 4, "key start end", "O(N) for a range of N positions")
def argetrange(ctx: Context, key: bytes, start: bytes, end: bytes) -> Reply:
    """Returns every position of an array in a range, with nil for the empty ones."""
    start_index = _index(ctx, start)
    low, high = sorted((start_index, _index(ctx, end)))
    array = ctx.db.read_as(key, SparseArray)
    if high - low >= _RANGE_MAX:
        raise Error(f"ERR range exceeds maximum of {_RANGE_MAX} items")
    if array is None:
        return [None] * (high - low + 1)
    positions = array.window(low, high)
    return positions if start_index == low else positions[::-1]


@command.read("ARSCAN", -4, "key start end [LIMIT limit]", _PER_ELEMENT)
def arscan(ctx: Context, key: bytes, start: bytes, end: bytes, *options: bytes) -> Reply:
    """Returns the indices and values of the elements of an array in a range."""
    ends = _index(ctx, start), _index(ctx, end)
    if len(options) not in (0, 2):
        raise arity_error("ARSCAN")
    if options and options[0].upper() != b"LIMIT":
        syntax_error()
    limit = positive_limit(options[1]) if options else None
    return _pairs(islice(_items(ctx, key, *ends), limit))


@command.read(
    "ARGREP",
    -6,
    "key start:string end:string "
    "predicate=<exact=EXACT string | match=MATCH string | glob=GLOB pattern:string | "
    "re=RE pattern:string> ... "
    "[options=<AND | OR | LIMIT limit | WITHVALUES | NOCASE> ...]",
    "O(N * P) for N existing elements in the range and P predicates",
)
def argrep(ctx: Context, key: bytes, start: bytes, end: bytes, *words: bytes) -> Reply:
    """Returns the indices of the elements of an array in a range that match text predicates."""
    ends = _bound(ctx, start), _bound(ctx, end)
    search = Search(words)
    array = ctx.db.read_as(key, SparseArray)
    if array is None:
        return []
    since, until = (array.length - 1 if index is None else index for index in ends)
    found = islice(search.matches(array, since, until), search.limit)
    return _pairs(found) if search.with_values else [_unsigned(index) for index, _ in found]


@command.read(
    "AROP",
    -5,
    "key start end operation=<SUM | MIN | MAX | AND | OR | XOR | match=MATCH value | USED>",
    _PER_ELEMENT,
)
def arop(ctx: Context, key: bytes, start: bytes, end: bytes, name: bytes, *rest: bytes) -> Reply:
    """Returns an aggregate of the elements of an array in a range."""
    ends = (_index(ctx, start), _index(ctx, end))
    name = name.upper()
    if name not in (b"SUM", b"MIN", b"MAX", b"MATCH", b"USED", *numbers.BITWISE):
        raise Error("ERR unknown operation")
    if name == b"MATCH" and len(rest) != 1:
        raise Error("ERR MATCH requires a value argument")
    if name != b"MATCH" and rest:
        raise arity_error("AROP")
    values = [value for _, value in _items(ctx, key, *ends)]
    if name == b"MATCH":
        return values.count(rest[0])
    if name == b"USED":
        return len(values)
    if name in numbers.BITWISE:
        return numbers.bitwise(values, name)
    if name == b"SUM":
        return numbers.total(values)
    return numbers.extreme(values, is_max=name == b"MAX")


# The cursor


@command.write(
    "ARINSERT", -3, "key value [value ...]", _PER_VALUE, flags="denyoom fast", keys=_UPDATE
)
def arinsert(ctx: Context, key: bytes, *values: bytes) -> Reply:
    """Sets elements of an array at its cursor, advances the cursor, and returns the last index."""
    array = _writable(ctx, key)
    last = array.cursor + len(values) - 1
    if last > INDEX_MAX:
        raise Error("ERR insert index overflow")
    array.put_all(array.cursor, values)
    array.cursor = last + 1
    ctx.db.changed(key, "arinsert", len(values))
    return _unsigned(last)


def _resize_ring(array: SparseArray, size: int) -> None:
    """Move the newest elements to the front if a ring shrinks, or grows after wrapping around.

    The array's length is taken as the previous size. An empty position ends the kept elements.
    """
    length = array.length
    if size < length or (size > length and 0 < array.cursor < length):
        kept = []
        for value in islice(array.backwards_from((array.cursor - 1) % length), min(size, length)):
            if value is None:
                break
            kept.append(value)
        array.delete(0, INDEX_MAX)
        array.cursor = array.put_all(0, kept[::-1])


@command.write(
    "ARRING",
    -4,
    "key size:integer value [value ...]",
    "O(M) for M values; O(N + M) if the size of a ring of N elements changes",
    keys=_UPDATE,
)
def arring(ctx: Context, key: bytes, size: bytes, *values: bytes) -> Reply:
    """Adds elements to an array that is used as a ring buffer, and returns the last index."""
    capacity = integer(size, "ERR invalid size")
    if capacity <= 0:
        raise Error("ERR size must be positive")
    array = _writable(ctx, key)
    _resize_ring(array, capacity)
    for value in values:
        index = array.cursor % capacity
        array.put(index, value)
        array.cursor = index + 1
    ctx.db.changed(key, "arring", len(values))
    return array.cursor - 1


@command.read("ARNEXT", 2, "key", "O(1)", flags="fast")
def arnext(ctx: Context, key: bytes) -> Reply:
    """Returns the cursor of an array, or nil if it is beyond the highest possible index."""
    array = ctx.db.read_as(key, SparseArray)
    cursor = 0 if array is None else array.cursor
    return _unsigned(cursor) if cursor <= INDEX_MAX else None


@command.write("ARSEEK", 3, "key index", "O(1)", flags="fast", keys=_UPDATE)
def arseek(ctx: Context, key: bytes, index: bytes) -> Reply:
    """Sets the cursor of an array, and returns whether the array exists."""
    cursor = _index(ctx, index, INDEX_MAX + 1)
    array = ctx.db.write_as(key, SparseArray)
    if array is None:
        return 0
    array.cursor = cursor
    ctx.db.changed(key, "arseek")
    return 1


@command.read("ARLASTITEMS", -3, "key count [REV]", "O(N) to read N positions")
def arlastitems(ctx: Context, key: bytes, count: bytes, *options: bytes) -> Reply:
    """Returns the positions of an array before its cursor, oldest first or in reverse order."""
    wanted = integer(count, "ERR invalid COUNT")
    if wanted <= 0:
        return []
    if len(options) > 1:
        raise arity_error("ARLASTITEMS")
    if options and options[0].upper() != b"REV":
        syntax_error()
    array = ctx.db.read_as(key, SparseArray)
    if array is None:
        return []
    wanted = min(wanted, array.length)
    if wanted > max(array.count, _RANGE_MAX):  # a sparse array would give an endless row of nulls
        raise Error(f"ERR count exceeds maximum of {_RANGE_MAX} items")
    positions = array.backwards_from(min(array.cursor or array.length, array.length) - 1)
    newest_first = list(islice(positions, wanted))
    return newest_first if options else newest_first[::-1]


@command.read("ARINFO", -2, "key [FULL]", "O(1)")
def arinfo(ctx: Context, key: bytes, *options: bytes) -> Reply:
    """Returns the size, the cursor and the memory layout of an array."""
    if options and [word.upper() for word in options] != [b"FULL"]:
        syntax_error()
    array = ctx.db.read_as(key, SparseArray)
    if array is None:
        raise Error(NO_SUCH_KEY)
    fields: dict[bytes, Reply] = {
        b"count": array.count,
        b"len": _unsigned(array.length),
        b"next-insert-index": _unsigned(array.cursor if array.cursor <= INDEX_MAX else 0),
        b"slices": len(array.slices),
        b"directory-size": len(array.slices),
        b"super-dir-entries": 0,
        b"slice-size": array.slice_size,
    }
    if options:  # every slice has the layout that Redis calls sparse
        fields |= {
            b"dense-slices": 0,
            b"sparse-slices": len(array.slices),
            b"avg-dense-size": 0.0,
            b"avg-dense-fill": 0.0,
            b"avg-sparse-size": array.count / len(array.slices),
        }
    return fields
