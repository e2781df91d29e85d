"""Lazy freeing: releasing large values incrementally.

When the last reference to a list of a million elements is dropped, CPython frees them all at once
while every client waits. UNLINK, FLUSHALL ASYNC and the lazyfree-lazy-... directives pass such
values here instead: they leave the keyspace immediately and are freed in small steps. Redis uses a
thread for this. Under the GIL a thread would gain nothing, so the steps get a share of each batch
(``engine/budget.py``). A synchronous FLUSHALL uses them too, and blocks only its own client.

COPY can create values faster than any share frees them in steps. So while the queue is far behind,
new values are freed at once, as by DEL. That bounds the memory that the queue holds.

Freeing is independent of the data type: the dicts, lists, sets and deques inside a value are
emptied from their cheap end, and nested containers are emptied in turn. Two invariants make this
safe: a value passed here has no other references, and values never share containers.

``pending`` and ``freed`` count values (Redis' "objects"). Small values passed to ``add`` are freed
immediately and not counted.

Cost: O(1) per element; a share is overrun by at most one chunk. Dropping a whole dict is several
times faster, so a database that holds only strings is dropped in one step once it is small enough.
"""

from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Iterator
from gc import get_referents
from itertools import repeat
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.data.datatypes.packed import PACKED_CLASSES
from pyredis.data.datatypes.registry import BY_CLASS, type_of
from pyredis.data.structures.index import KeyIndex
from pyredis.data.structures.strings import STRING_TYPES

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Clock
    from pyredis.data.keyspace.database import Value

SMALL_MAX: Final = 64  # values with at most this many elements are freed immediately
SLICE_NS: Final = 1_000_000
_CHUNK: Final = 256  # elements freed between two clock readings
_BULK_MAX: Final = 50_000  # a dict of this many strings is cleared in about two milliseconds
# If the queue is further behind than this, a new value is freed at once. The limit grows with the
# value's size, because all clients wait longer while a larger value is freed.
_DELAY_MAX_NS: Final = 50_000_000
_DELAY_PER_ELEMENT_NS: Final = 2000
# the levels of a value that are searched for containers, such as its list of blocks
_PARTS_DEPTH: Final = 3

_CONTAINERS: Final = frozenset((dict, defaultdict, list, set, deque))
_PLAIN: Final = STRING_TYPES | PACKED_CLASSES | {float, str, bool, tuple, type(None)}
# The objects of these modules share no containers.
_OWN_PACKAGES: Final = ("pyredis.data.structures.", "pyredis.modules.")
_SORTED: Final = ("SortedDict", "SortedList")  # by name: their library is imported on first use


class _Job(NamedTuple):
    steps: Iterator[None]  # frees a chunk of a value or a database whenever it is advanced
    queued_ns: int


class LazyFree:
    """A server's queue of values that are waiting to be freed."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.pending = 0
        self.freed = 0
        self.queued_databases = 0  # databases queued so far
        self.freed_databases = 0  # databases completely freed so far
        self.queue: deque[_Job] = deque()

    def add(self, value: Value) -> None:
        """Free a value that the caller has just taken out of the keyspace; later if it is large."""
        if _size(value) > SMALL_MAX:
            self._enqueue([value], self._free_value(value))

    def add_database(self, data: dict[bytes, Value], tables: Iterable[object] = ()) -> None:
        """Take over the values and the ``Database.tables`` of a database that is being flushed."""
        if data and self._enqueue(data.values(), self._free_database(data, list(tables))):
            self.queued_databases += 1

    def _enqueue(self, values: Collection[Value], steps: Iterator[None]) -> bool:
        """Queue the steps that free ``values``. Return False instead if the queue is far behind."""
        now_ns = self._clock.monotonic_ns()
        delay_ns = now_ns - self.queue[0].queued_ns if self.queue else 0
        size_min = (delay_ns - _DELAY_MAX_NS) // _DELAY_PER_ELEMENT_NS
        # The first comparison avoids visiting each value of a large database.
        if len(values) < size_min and sum(map(_size, values)) < size_min:
            self.freed += len(values)
            return False
        self.queue.append(_Job(steps, now_ns))
        self.pending += len(values)
        return True

    def reset_stats(self) -> None:
        """Reset the count of freed values (CONFIG RESETSTAT)."""
        self.freed = 0

    def step(self) -> bool:
        """Free the next chunk, and return whether any remain. The queue must not be empty."""
        try:
            next(self.queue[0].steps)
        except StopIteration:
            self.queue.popleft()
        return bool(self.queue)

    def run(self, budget_ns: int = SLICE_NS) -> bool:
        """Free values for about ``budget_ns``, and return whether any remain."""
        monotonic_ns = self._clock.monotonic_ns
        end_ns = monotonic_ns() + budget_ns
        while self.queue and self.step() and monotonic_ns() < end_ns:
            pass
        return bool(self.queue)

    def _free_value(self, value: Value) -> Iterator[None]:
        yield from _empty(list(_containers(value)))
        self._finished(1)

    def _free_database(self, data: dict[bytes, Value], tables: list[object]) -> Iterator[None]:
        try:
            if len(data) > _BULK_MAX:
                yield from _empty([part for table in tables for part in _containers(table)])
            tables.clear()
            while len(data) > _BULK_MAX:
                yield from self._free_keys(data)
            if _PLAIN.issuperset(map(type, data.values())):
                self._finished(len(data))
                data.clear()
            while data:
                yield from self._free_keys(data)
        finally:
            self.freed_databases += 1  # Even after an error, FLUSHALL must not wait forever.

    def _free_keys(self, data: dict[bytes, Value]) -> Iterator[None]:
        """Free one chunk of a flushed database's keys, with their values."""
        count = min(_CHUNK, len(data))
        large = [element for element in _take_chunk(data) if _size(element) > SMALL_MAX]
        self._finished(count - len(large))
        yield
        while large:
            yield from self._free_value(large.pop())

    def _finished(self, count: int) -> None:
        self.pending -= count
        self.freed += count


def _size(value: Value) -> int:
    """Return the number of elements that must be freed one by one."""
    return 1 if type(value) in _PLAIN else type_of(value).free_effort(value)


def _empty(stack: list[Any]) -> Iterator[None]:
    """Empty containers, and those nested in them. Yield after each chunk."""
    while stack:
        removed = _take_chunk(stack[-1])
        if not stack[-1]:
            stack.pop()
        if not _PLAIN.issuperset(map(type, removed)):
            others = [element for element in removed if type(element) not in _PLAIN]
            nested = [part for element in others for part in _containers(element)]
            stack += [part for part in nested if len(part) > SMALL_MAX]
            # A step for each small container would be slow, so their elements form one list.
            if elements := get_referents(*[part for part in nested if len(part) <= SMALL_MAX]):
                stack.append(elements)
        yield


def _take_chunk(container: Any) -> list[Any]:
    """Remove a chunk of a container's elements, and return them; of a dict, only the values."""
    if type(container) is list:
        removed = container[-_CHUNK:]
        del container[-_CHUNK:]
        return removed
    # With ``map``, the loop runs in C. It has to keep up with commands such as COPY, which do too.
    calls = repeat(container, min(_CHUNK, len(container)))
    if isinstance(container, dict):
        return list(map(itemgetter(1), map(dict.popitem, calls)))
    return list(map(type(container).pop, calls))


def _containers(value: Any, depth: int = _PARTS_DEPTH) -> Iterator[Any]:
    """Yield the non-empty containers that a value consists of."""
    kind = type(value)
    if kind in _CONTAINERS:
        if value:
            yield value
    elif kind.__name__ in _SORTED:
        # Its own methods would keep it sorted, which takes ten times as long as emptying its parts.
        if isinstance(value, dict):
            yield value
        for attribute in vars(value).values():
            yield from _containers(attribute, depth)
    elif depth and (kind in BY_CLASS or _is_pyredis_class(kind)):
        for attribute in get_referents(value):
            yield from _containers(attribute, depth - 1)


def _is_pyredis_class(kind: type) -> bool:
    return kind.__module__.startswith(_OWN_PACKAGES) or issubclass(kind, KeyIndex)
