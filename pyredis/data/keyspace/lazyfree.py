"""Lazy freeing: releasing large values incrementally.

When the last reference to a list of a million elements is dropped, CPython frees them all at once
while every client waits. UNLINK, FLUSHALL ASYNC and the lazyfree-lazy-... directives pass such
values here instead: they leave the keyspace immediately and are freed in small steps. Redis uses a
thread for this. Under the GIL a thread would gain nothing, so the cron gives it a time slice. A
synchronous FLUSHALL blocks only its own client; while that client waits, a slice runs in every
event loop iteration.

Freeing is independent of the data type: the dicts, lists, sets and deques inside a value are
emptied from their cheap end, and nested containers are emptied in turn. Two invariants make this
safe: a value passed here has no other references, and values never share containers.

``pending`` and ``freed`` count values (Redis' "objects"). Small values passed to ``add`` are freed
immediately and not counted.

Cost: about 0.1 us per element, several times that in a sorted container, and 0.4 us per key; a
slice overruns its budget by at most one chunk. Clearing a whole dict is ten times faster, so a
database that holds only strings is cleared in one step once it is small enough.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from gc import get_referents
from typing import TYPE_CHECKING, Any, Final

from pyredis.data.datatypes.packed import PACKED_CLASSES
from pyredis.data.datatypes.registry import BY_CLASS, type_of
from pyredis.data.structures.strings import STRING_TYPES

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Clock
    from pyredis.data.keyspace.database import Value

SMALL_MAX: Final = 64  # values with at most this many elements are freed immediately
SLICE_NS: Final = 1_000_000
_CHUNK: Final = 256  # elements freed between two clock readings
_BULK_MAX: Final = 50_000  # a dict of this many strings is cleared in about two milliseconds
_PARTS_DEPTH: Final = 3  # a value, its list of blocks, ...

_CONTAINERS: Final = frozenset((dict, list, set, deque))
_PLAIN: Final = STRING_TYPES | PACKED_CLASSES | {float, str, bool, tuple, type(None)}
_OWN_PACKAGES: Final = (
    "pyredis.data.structures.",
    "pyredis.modules.",
)  # their objects share no containers
_SORTED: Final = ("SortedDict", "SortedList")  # by name: their library is imported on first use


class LazyFree:
    """A server's queue of values that are waiting to be freed."""

    __slots__ = (
        "_clock",
        "_databases",
        "_mixed",
        "_parts",
        "_values",
        "awaited",
        "freed",
        "freed_databases",
        "pending",
        "queued_databases",
    )

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.pending = 0
        self.freed = 0
        self.queued_databases = 0  # databases queued so far
        self.freed_databases = 0  # databases completely freed so far
        self.awaited = False  # a client is blocked until a database is freed
        self._values: deque[Value] = deque()
        self._databases: deque[dict[bytes, Value]] = deque()
        self._mixed = False  # the next database holds more than strings
        self._parts: list[Any] = []  # containers of the value being freed, a stack

    def add(self, value: Value) -> None:
        """Free a value that the caller has just taken out of the keyspace; later if it is large."""
        if type(value) in _PLAIN or not _is_large(value):
            return
        self._values.append(value)
        self.pending += 1

    def add_database(self, data: dict[bytes, Value]) -> None:
        """Queue all values of a flushed database for freeing. Takes ownership of the dict."""
        if data:
            self._databases.append(data)
            self.queued_databases += 1
            self.pending += len(data)

    def reset_stats(self) -> None:
        """Reset the count of freed values (CONFIG RESETSTAT)."""
        self.freed = 0

    def run(self, budget_ns: int = SLICE_NS) -> bool:
        """Free values for about ``budget_ns``, and return whether any remain."""
        if not self.pending:
            return False
        monotonic_ns = self._clock.monotonic_ns
        end_ns = monotonic_ns() + budget_ns
        while self.pending:
            self._step()
            if monotonic_ns() >= end_ns:
                break
        return self.pending > 0

    def _step(self) -> None:
        """Free the next chunk."""
        parts = self._parts
        if parts:
            part = parts.pop()
            found = _free_chunk(part)
            if part:
                parts.append(part)
            parts.extend(found)
            if not parts:
                self._finished(1)
        elif self._values:
            parts.extend(_containers(self._values.popleft()))
            if not parts:
                self._finished(1)
        else:
            self._open_database()

    def _open_database(self) -> None:
        """Drop the small values at the end of a flushed database; queue the large ones."""
        data = self._databases[0]
        dropped = len(data)
        if dropped <= _BULK_MAX and not self._mixed:
            self._mixed = not _PLAIN.issuperset(map(type, data.values()))
        if dropped <= _BULK_MAX and not self._mixed:
            data.clear()
        else:
            pop = data.popitem
            values = [pop()[1] for _ in range(min(_CHUNK, dropped))]
            large = [each for each in values if type(each) not in _PLAIN and _is_large(each)]
            self._values.extend(large)
            dropped = len(values) - len(large)
        self._finished(dropped)
        if not data:
            self._databases.popleft()
            self.freed_databases += 1
            self._mixed = False

    def _finished(self, count: int) -> None:
        self.pending -= count
        self.freed += count


def _is_large(value: Value) -> bool:
    return type_of(value).free_effort(value) > SMALL_MAX


def _free_chunk(part: Any) -> list[Any]:
    """Remove a chunk of a container's elements, and return the containers nested in them."""
    kind = type(part)
    removed: list[Any] = []
    if kind is list:
        removed = part[-_CHUNK:]
        del part[-_CHUNK:]
    elif isinstance(part, dict):
        pop = part.popitem  # no key is a container
        removed = [pop()[1] for _ in range(min(_CHUNK, len(part)))]
    else:
        pop = part.pop
        removed = [pop() for _ in range(min(_CHUNK, len(part)))]
    if _PLAIN.issuperset(map(type, removed)):
        return []
    return [part for element in removed for part in _containers(element)]


def _containers(value: Any, depth: int = _PARTS_DEPTH) -> Iterator[Any]:
    """Yield the non-empty containers that a value consists of."""
    kind = type(value)
    if kind in _CONTAINERS or kind.__name__ in _SORTED:
        if value:
            yield value
    elif depth and (kind in BY_CLASS or kind.__module__.startswith(_OWN_PACKAGES)):
        for attribute in get_referents(value):
            yield from _containers(attribute, depth - 1)
