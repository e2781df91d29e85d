"""The list type: a sequence of byte strings that is modified mostly at its ends.

Redis packs a small list into one block of memory (listpack) and converts it to a linked list of
such blocks (quicklist) when it exceeds a limit. CPython offers an equivalent pair. A small list is
a ``list``, which is compact but O(n) at the head. A large one is a ``deque``, a linked list of
64-element blocks that is O(1) at both ends. OBJECT ENCODING reports which one is in use.

The limit, `list-max-listpack-size`, is called ``fill`` here, as in Redis' quicklist. A positive
value is a number of entries; a negative one selects one of five sizes in bytes (-2: 8192). Sizes
refer to Redis' listpack, so each list tracks ``size``, the bytes it would occupy as a listpack. A
list converts to a deque when its size plus the bytes being added exceeds the limit, and converts
back when the size falls to half the limit.

A deque of more than LONG entries is far from converting back, so it does not track ``size`` (which
is None) and callers may use the deque's methods directly. They must call ``recount`` once it has
shrunk to RECOUNT entries.

Differs from Redis: a quicklist converts back only when a single block is left, which depends on how
it was filled. Also, with limits of 16 kB or more, a long list of tiny entries converts back later
here, at RECOUNT entries.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from operator import indexOf
from typing import TYPE_CHECKING, Final

from pyredis.data.structures.allocation import total_allocated_bytes

if TYPE_CHECKING:
    from pyredis.data.structures.limits import Limits

Items = list[bytes] | deque[bytes]

LONG: Final = 4096
RECOUNT: Final = 2048  # a listpack of 4096 bytes holds no more entries than this

_EMPTY_BYTES: Final = 7  # a listpack's header and end mark
_NODE_BYTES: Final = (4096, 8192, 16384, 32768, 65536)
_SAFE_BYTES: Final = 8192  # bounds a listpack whose limit is a number of entries
_NO_LIMIT: Final = 1 << 62
_FEW: Final = 8  # up to this many, single removals are faster than rebuilding the list
_HOPS_MAX: Final = 24
_WALK_MAX: Final = 1024  # entries that a range skips one by one
_MANY: Final = 128
_ENTRY_BYTES_MIN: Final = 2
# The size of an integer in a listpack, by its number of bits without the sign.
_INTEGER_BYTES: Final = (2,) * 8 + (3,) * 5 + (4,) * 3 + (5,) * 8 + (6,) * 8 + (10,) * 32
# The same by its number of digits, which avoids parsing it: a limit, the size below the limit, and
# the size from the limit on. From 2**63 on, a number is stored as a string.
_BY_DIGITS: Final = {
    **dict.fromkeys((1, 2), (b"", 2, 2)),
    3: (b"128", 2, 3),
    4: (b"4096", 3, 4),
    5: (b"32768", 4, 5),
    6: (b"", 5, 5),
    7: (b"8388608", 5, 6),
    **dict.fromkeys((8, 9), (b"", 6, 6)),
    10: (b"2147483648", 6, 10),
    **dict.fromkeys(range(11, 19), (b"", 10, 10)),
    19: (b"9223372036854775808", 10, 21),
    20: (b"", 22, 22),
}


def limits(fill: int) -> tuple[int, int]:
    """Return the maximum (bytes, entries) of a listpack under ``list-max-listpack-size``."""
    if fill < 0:
        return _NODE_BYTES[-fill - 1 if fill > -5 else -1], _NO_LIMIT
    return _SAFE_BYTES, fill or 1


def integer_bytes(number: int) -> int:
    """Return the size of a signed 64-bit integer as a listpack entry, in bytes."""
    if number >= 0:
        return _INTEGER_BYTES[number.bit_length()]
    return max(3, _INTEGER_BYTES[(~number).bit_length()])  # the shortest form has no sign


def entry_bytes(value: bytes) -> int:
    """Return the size of a listpack entry in bytes: header, data and trailing length."""
    size = len(value)
    if value < b":" and size <= 20:  # ":" sorts after the digits and the minus sign
        if value.isdigit():
            if value >= b"1" or size == 1:  # no leading zero
                limit, below, above = _BY_DIGITS[size]
                return below if value < limit else above
        elif b"-1" <= value < b"-:" and value[1:].isdigit() and int(value) >= -(1 << 63):
            return integer_bytes(int(value))
    if size < 64:
        return size + 2
    size += 2 if size < 4096 else 5
    if size < 128:
        return size + 1
    if size < 16383:
        return size + 2
    if size < 2097151:
        return size + 3
    return size + (4 if size < 268435455 else 5)


def entries_bytes(values: Sequence[bytes]) -> int:
    """Return the total listpack size of the values, with a fast path for short non-numbers."""
    if values and min(values) >= b":" and max(map(len, values)) < 64:  # ":" sorts after "9"
        return sum(map(len, values)) + 2 * len(values)
    return sum(map(measure(len(values)), values))


class _Sizes(dict[bytes, int]):
    """A cache of ``entry_bytes`` results by value."""

    def __missing__(self, value: bytes) -> int:
        size = self[value] = entry_bytes(value)
        return size


def measure(count: int) -> Callable[[bytes], int]:
    """Return ``entry_bytes``, or a memoized version of it if ``count`` values justify a cache."""
    return entry_bytes if count < _MANY else _Sizes().__getitem__


class List:
    """A list. Read ``items`` directly, but modify it only through the methods.

    As an exception, a deque whose ``size`` is None may be modified directly (see the module
    docstring). The caller deletes the key of a list that has become empty. Indexes follow Python's
    conventions and must be in range.
    """

    __slots__ = ("items", "payload", "size")

    def __init__(self) -> None:
        """Create an empty list."""
        self.items: Items = []
        self.payload: int | None = None  # bytes used by the elements; see allocation.py
        self.size: int | None = _EMPTY_BYTES

    @classmethod
    def of(cls, values: Sequence[bytes], fill: int) -> List:
        """Return a list of these values, encoded according to ``list-max-listpack-size``. O(n).

        If ``values`` is a long deque, the list takes ownership of it instead of copying it.
        """
        made = cls()
        bytes_max, count_max = limits(fill)
        if len(values) > max(LONG, bytes_max // _ENTRY_BYTES_MIN):
            made.items = values if isinstance(values, deque) else deque(values)
            made.size = None
            return made
        size = _EMPTY_BYTES + entries_bytes(values)
        if size > bytes_max or len(values) > count_max:
            made.items = deque(values)
            made.size = None if len(values) > LONG else size
        else:
            made.items = list(values)
            made.size = size
        return made

    @classmethod
    def compact(cls, values: list[bytes]) -> List:
        """Return a list with the listpack encoding that takes ownership of ``values``. O(n)."""
        made = cls()
        made.items = values
        made.size = _EMPTY_BYTES + entries_bytes(values)
        return made

    def copy(self) -> List:
        """Return an independent list with the same entries and encoding. O(n)."""
        clone = List()
        clone.items = self.items.copy()
        clone.size = self.size
        return clone

    def __len__(self) -> int:
        return len(self.items)

    def __iter__(self) -> Iterator[bytes]:
        """Iterate from head to tail. The list must not be modified during iteration."""
        return iter(self.items)

    def encoding(self, limits: Limits) -> bytes:
        """Return the encoding name reported by OBJECT ENCODING."""
        return b"listpack" if type(self.items) is list else b"quicklist"

    # Writing

    def push_left(self, values: Sequence[bytes], fill: int) -> None:
        """Push each value onto the head in turn. O(1) per value; O(n) in a compact list."""
        self._grow(values, fill)
        items = self.items
        if isinstance(items, deque):
            items.extendleft(values)
        elif len(values) == 1:
            items.insert(0, values[0])
        else:
            items[:0] = reversed(values)

    def push_right(self, values: Sequence[bytes], fill: int) -> None:
        """Push each value onto the tail in turn. O(1) per value."""
        self._grow(values, fill)
        self.items.extend(values)

    def pop_left(self, fill: int) -> bytes:
        """Remove and return the head. O(1), in a compact list O(n)."""
        items = self.items
        value = items.popleft() if isinstance(items, deque) else items.pop(0)
        self._shrink((value,), fill)
        return value

    def pop_right(self, fill: int) -> bytes:
        """Remove and return the tail. O(1)."""
        value = self.items.pop()
        self._shrink((value,), fill)
        return value

    def take_left(self, count: int, fill: int) -> list[bytes]:
        """Remove and return up to ``count`` values, starting at the head. O(count)."""
        items = self.items
        if isinstance(items, deque):
            taken = [items.popleft() for _ in range(min(count, len(items)))]
        else:
            taken = items[:count]
            del items[:count]
        self._shrink(taken, fill)
        return taken

    def take_right(self, count: int, fill: int) -> list[bytes]:
        """Remove and return up to ``count`` values, starting at the tail. O(count)."""
        items = self.items
        if isinstance(items, deque):
            taken = [items.pop() for _ in range(min(count, len(items)))]
        else:
            taken = items[: -count - 1 : -1]
            del items[len(items) - len(taken) :]
        self._shrink(taken, fill)
        return taken

    def trim(self, start: int, stop: int, fill: int) -> int:
        """Keep only the indexes in [start, stop); return the number removed. O(removed)."""
        length = len(self.items)
        if stop < length:
            self.take_right(length - (stop if stop > start else start), fill)
        if start:
            self.take_left(start, fill)
        self._shrink((), fill)  # a raised limit can convert a list that has lost nothing
        return length - len(self.items)

    def set(self, index: int, value: bytes, fill: int) -> None:
        """Replace the value at an index. O(1) near the ends, O(n/64) in the middle."""
        self._grow((value,), fill)
        old = self.items[index]
        self.items[index] = value
        self._shrink((old,), fill)

    def insert(self, index: int, value: bytes, fill: int) -> None:
        """Insert a value before the index. O(n), measured from the nearer end."""
        self._grow((value,), fill)
        self.items.insert(index, value)

    def remove(self, value: bytes, count: int, fill: int) -> int:
        """Remove occurrences of a value, like LREM, and return how many were removed. O(n).

        A positive ``count`` removes that many from the head, a negative one from the tail, and 0
        removes all.
        """
        items = self.items
        if count == 0:
            kept = [item for item in items if item != value]
        elif -_FEW <= count <= _FEW:
            return self._remove_few(value, count, fill)
        else:
            left = abs(count)
            kept = []
            for item in items if count > 0 else reversed(items):
                if left and item == value:
                    left -= 1
                else:
                    kept.append(item)
            if count < 0:
                kept.reverse()
        removed = len(items) - len(kept)
        if removed:
            self.items = kept if type(items) is list else deque(kept)
            self._shrink((value,) * removed, fill)
        return removed

    def _remove_few(self, value: bytes, count: int, fill: int) -> int:
        items = self.items
        removed = 0
        while removed < abs(count):
            try:
                if count > 0:
                    del items[indexOf(items, value)]
                else:
                    del items[-1 - indexOf(reversed(items), value)]
            except ValueError:
                break
            removed += 1
        self._shrink((value,) * removed, fill)
        return removed

    # Reading

    def range(self, start: int, stop: int) -> list[bytes]:
        """Return the values in [start, stop). O(distance from the nearer end + length)."""
        items = self.items
        if isinstance(items, list):
            return items[start:stop]
        behind = len(items) - stop
        if stop - start <= _HOPS_MAX and min(start, behind) > 16 * (stop - start):
            # Far from both ends, indexing beats iterating: a deque skips 64 entries at a time.
            return [items[index] for index in range(start, stop)]
        if min(start, behind) > _WALK_MAX:
            # Rotating copies whole blocks of pointers, whereas iterating touches every entry.
            items.rotate(-start)
            try:
                return list(islice(items, stop - start))
            finally:
                items.rotate(start)
        if start <= behind:
            return list(islice(items, start, stop))
        found = list(islice(reversed(items), behind, len(items) - start))
        found.reverse()
        return found

    def positions(self, value: bytes, rank: int, count: int, compared_max: int) -> list[int]:
        """Return up to ``count`` indexes of a value (0: all), from its ``rank``-th match on.

        A negative rank searches from the tail. The search stops after ``compared_max`` comparisons
        (0: no limit). Between matches it runs in C.
        """
        items = self.items
        source: Iterator[bytes] = iter(items) if rank > 0 else reversed(items)
        if 0 < compared_max < len(items):
            source = islice(source, compared_max)
        found: list[int] = []
        compared = 0
        to_skip = abs(rank) - 1
        while not count or len(found) < count:
            try:
                compared += indexOf(source, value) + 1
            except ValueError:
                break
            if to_skip:
                to_skip -= 1
            else:
                found.append(compared - 1 if rank > 0 else len(items) - compared)
        return found

    def elements_bytes(self) -> int:
        """Compute the memory used by the entries, in bytes. O(n)."""
        return total_allocated_bytes(self.items)

    # Encoding

    def recount(self, fill: int) -> None:
        """Recompute the listpack size of a long list that has shrunk to RECOUNT entries."""
        self.size = _EMPTY_BYTES + sum(map(entry_bytes, self.items))
        self._shrink((), fill)

    def convert_for(self, value: bytes, fill: int) -> None:
        """Convert to a deque if adding ``value`` would require it, without adding the value."""
        if self.size is not None and isinstance(self.items, list):
            self._convert(self.size + len(value), len(self.items) + 1, fill)

    def _convert(self, size: int, count: int, fill: int) -> None:
        bytes_max, count_max = limits(fill)
        if size > bytes_max or count > count_max:
            self.items = deque(self.items)

    def _grow(self, values: Sequence[bytes], fill: int) -> None:
        """Update the sizes and the encoding for values that are about to be added."""
        if self.payload is not None:
            self.payload += total_allocated_bytes(values)
        size = self.size
        if size is None:
            return
        if len(values) == 1:
            added = entry_bytes(values[0])
            raw = len(values[0])
        else:
            added = sum(map(entry_bytes, values))
            raw = sum(map(len, values))
        items = self.items
        count = len(items) + len(values)
        if isinstance(items, list) and (fill >= 0 or size + raw > _NODE_BYTES[0]):
            self._convert(size + raw, count, fill)
        if count > LONG and type(self.items) is deque:
            self.size = None
        else:
            self.size = size + added

    def _shrink(self, values: Sequence[bytes], fill: int) -> None:
        """Update the sizes and the encoding for values that were just removed."""
        if self.payload is not None:
            self.payload -= total_allocated_bytes(values)
        items = self.items
        if self.size is None:
            if len(items) <= RECOUNT:
                self.recount(fill)
            return
        for value in values:
            self.size -= entry_bytes(value)
        if isinstance(items, deque):
            bytes_max, count_max = limits(fill)
            if fill < 0:
                bytes_max //= 2
            if self.size <= bytes_max and len(items) <= count_max // 2:
                self.items = list(items)

    def _check(self) -> None:
        """Assert that the list's entries, sizes and encoding are consistent."""
        assert self.payload is None or self.payload == self.elements_bytes()
        if self.size is None:
            assert type(self.items) is deque
            assert len(self.items) > RECOUNT
        else:
            assert self.size == _EMPTY_BYTES + sum(map(entry_bytes, self.items))
