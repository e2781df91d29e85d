"""Memory accounting for the dataset: the size in bytes of every key and value.

The sizes follow CPython 3.11's object layouts and its allocator's 16-byte granularity:

    a value       ``DataType.memory_bytes``; for a string, 33 + its length
    a key         its name, plus KEY_BYTES for its share of the database's tables
    a TTL         EXPIRY_BYTES for its share of the expiration table and the timestamp

The database tables are not counted at their actual size. A dict grows by doubling, and under churn
with a constant number of keys it is rebuilt at three to six times that number. If that were
counted, a single insertion could cause a third of all keys to be evicted. Each key is instead
charged a constant from the middle of the measured range.

A value is measured in O(1), because collections track their payload
(``data/structures/weight.py``).

Incremental accounting: a server without ``maxmemory`` does no accounting and has no overhead;
``counted_bytes`` then measures a small dataset on demand. With ``maxmemory``, each database reports
every write to its ``Ledger``. A string is measured when it is stored. A collection is modified in
place, so its key is only marked *dirty*, and ``measure_changed`` measures it after the command.
``sizes`` holds the size last recorded for it. All growth is also taken from the headroom that the
databases share (``Keyspace.allocated``). The invariant is:

    ledger.bytes == recount(...), after ``measure_changed``

Initial measurement: a million keys cannot be measured at once, so the *initial scan* walks a list
of the initial keys in time slices. Size differences are recorded from the start, so the scan must
add the size that each value had at the start. The first change to a key therefore saves its
previous size in ``touched``, and the scan adds that size when it reaches the key. For a
collection the saved size is 0: its whole size is added by ``measure_changed`` or by the scan,
whichever comes first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Final

from pyredis.data.datatypes.packed import PACKED_CLASSES
from pyredis.data.datatypes.registry import BY_CLASS, type_of
from pyredis.data.keyspace.access import SHIFT
from pyredis.data.keyspace.database import Database
from pyredis.data.structures.weight import string_bytes, weight, weights

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Clock
    from pyredis.data.keyspace.database import Value
    from pyredis.data.keyspace.keyspace import Keyspace

KEY_BYTES: Final = 128  # 64 in the dict, 56 for LRU/LFU data, 8 in the eviction sampling index
EXPIRY_BYTES: Final = 96

_SCAN_KEYS: Final = 500  # keys measured between clock checks
_PLAIN: Final = PACKED_CLASSES | {bytes, int, type(None)}  # immutable: measured when stored


def key_bytes(db: Database, key: bytes) -> int:
    """Return the memory size of a key without its value: name, table entry and TTL."""
    return weight(key) + KEY_BYTES + (EXPIRY_BYTES if key in db.expires else 0)


class Ledger:
    """The running total of the memory used by one database's keys and values."""

    __slots__ = ("_data", "_ks", "bytes", "dirty", "pending", "sizes", "touched")

    def __init__(self, ks: Keyspace) -> None:
        """Start counting at zero bytes."""
        self._ks = ks
        self._data: dict[bytes, Value] = {}
        self.bytes = 0
        self.sizes: dict[bytes, int] = {}  # the last recorded size of each mutable value
        self.dirty: set[bytes] = set()
        self.pending: list[bytes] | None = None  # keys that the scan has yet to measure
        self.touched: dict[bytes, int] = {}

    def replaced(self, key: bytes, old: Value | None, new: Value) -> None:
        """Record that ``key`` was set to ``new``. ``old`` is its previous value, or None."""
        if old is None:
            added = weight(key) + KEY_BYTES
            if self.pending is not None:
                self.touched.setdefault(key, 0)
        elif type(old) is bytes is type(new) and len(old) == len(new) and self.pending is None:
            return
        else:
            added = -self.release(key, old)
        if type(new) is bytes:
            added += weight(new)
        elif type(new) in _PLAIN:
            added += string_bytes(new)
        else:
            self._mark(key)
        self.bytes += added
        self._ks.allocated(added)

    def add_bulk(self, keys: Sequence[bytes], values: Sequence[bytes]) -> bool:
        """Record, in bulk, string values that are about to be stored. O(n).

        Return False and record nothing if the caller must use ``replaced`` for each key: during the
        initial scan, or for duplicate keys or non-``bytes`` old values.
        """
        if self.pending is not None or len(set(keys)) < len(keys):
            return False
        total, data = 0, self._data
        for at, key in enumerate(keys):
            old = data.get(key)
            if old is None:
                total += weight(key) + weight(values[at]) + KEY_BYTES
            elif type(old) is not bytes:
                return False
            elif len(old) != len(values[at]):
                total += weight(values[at]) - weight(old)
        self.bytes += total
        self._ks.allocated(total)
        return True

    def changed(self, key: bytes) -> None:
        """Record that the value of ``key`` may have been modified in place."""
        if type(self._data.get(key)) not in _PLAIN:
            self._mark(key)

    def _mark(self, key: bytes) -> None:
        """Have a value measured after the running command, which may still change it."""
        self.dirty.add(key)
        self._ks.unmeasured.add(self)
        self._ks.work_pending = True

    def expiry_added(self) -> None:
        """Record that a key has been given a TTL. TTLs are not part of ``bytes``."""
        self._ks.allocated(EXPIRY_BYTES)

    def removed(self, key: bytes, old: Value) -> None:
        """Record that ``key``, whose value was ``old``, has been deleted."""
        size = self.release(key, old) + weight(key) + KEY_BYTES
        self.bytes -= size
        self._ks.headroom_bytes += size

    def release(self, key: bytes, old: Value) -> int:
        """Forget a value that is being replaced or deleted, and return the size to subtract."""
        if type(old) in _PLAIN:
            size = string_bytes(old)
            if self.pending is not None:
                self.touched.setdefault(key, size)
            return size
        if self.pending is not None:
            self.touched.setdefault(key, 0)
        return self.sizes.pop(key, 0)

    def measure_changed(self) -> None:
        """Measure again the values that were modified in place, and update the total."""
        data, dirty, sizes = self._data, self.dirty, self.sizes
        added = 0
        for key in dirty:
            value = data.get(key)
            if type(value) in _PLAIN:
                continue  # deleted or overwritten in the meantime
            size = BY_CLASS[type(value)].track_memory(value)
            added += size - sizes.get(key, 0)
            sizes[key] = size
            if self.pending is not None:
                self.touched.setdefault(key, 0)
        dirty.clear()
        self.bytes += added
        self._ks.allocated(added)

    def begin(self, data: dict[bytes, Value]) -> None:
        """Reset the total, and start measuring the keys that are already in ``data``."""
        self._ks.request_memory_check()
        self._data = data
        self.bytes = 0
        self.sizes = {}
        self.dirty = set()
        self.touched = {}
        self.pending = list(data) if data else None

    def walk(self, count: int) -> None:
        """Measure the next ``count`` keys of the scan and add them to the total."""
        data, pending, touched, sizes = self._data, self.pending, self.touched, self.sizes
        assert pending is not None
        page = pending[-count:]
        del pending[-count:]
        total = weights(page) + len(page) * KEY_BYTES
        for key in page:
            if key in touched:
                total += touched[key]
                continue
            value = data[key]
            if type(value) is bytes:
                total += weight(value)
            elif type(value) in _PLAIN:
                total += string_bytes(value)
            elif key not in sizes:
                sizes[key] = BY_CLASS[type(value)].track_memory(value)
                total += sizes[key]
        self.bytes += total
        if not pending:
            self.pending = None
            self.touched = {}


def evict(
    db: Database, victims: Iterable[tuple[bytes, int]], free: Callable[[Value], None] | None = None
) -> tuple[int, int]:
    """Delete evicted keys with minimal overhead. Return (keys deleted, bytes freed).

    Each victim is (key, position in the key index). If the position is still correct, the entry is
    removed directly and leaves no stale entry. ``free``, if given, receives the values for lazy
    freeing; plain strings are normally skipped.
    """
    data, words, expires, waiting = db.data, db.words, db.expires, db.waiting
    volatile, keys, ledger = db.field_deadlines.when, db.key_index, db.ledger
    order = keys.order if keys is not None else []
    count = freed = expired = 0
    plain = ledger.pending is None  # no scan: strings need no bookkeeping but their size
    for key, place in victims:
        value = data.pop(key, None)
        if value is None:
            continue  # sampled twice
        del words[hash(key) >> SHIFT][key]
        if keys is not None:
            if 0 <= place < len(order) and order[place] == key:
                keys.cut(place)
            else:
                keys.discard(key)
        if expires and key in expires:
            db.persist(key)
            expired += 1
        if volatile and key in volatile:
            db.field_deadlines.discard(key)
        if waiting and key in waiting:
            db.signal(key)
        if plain and type(value) is bytes:
            size = len(value)
            freed += size + 48 & -16 if size > 1 else 0
        else:
            freed += ledger.release(key, value)
            if free is not None:
                free(value)
        freed += weight(key) + KEY_BYTES
        count += 1
    ledger.bytes -= freed
    return count, freed + expired * EXPIRY_BYTES


class MemoryAccounting:
    """The memory accounting of all databases of a server, with one ``Ledger`` for each."""

    __slots__ = ("_clock", "_ks", "is_enabled")

    def __init__(self, ks: Keyspace, clock: Clock) -> None:
        """Start with memory accounting disabled."""
        self._ks = ks
        self._clock = clock
        self.is_enabled = False

    def enable(self) -> None:
        """Enable accounting. Then call ``run_initial_scan`` until it returns True."""
        if not self.is_enabled:
            self.is_enabled = True
            for db in self._ks.dbs:
                db.ledger = Ledger(self._ks)
                db.ledger.begin(db.data)

    def disable(self) -> None:
        """Disable accounting and discard the ledgers."""
        self.is_enabled = False
        for db in self._ks.dbs:
            db.ledger = None

    @property
    def complete(self) -> bool:
        """Whether accounting is enabled and the initial measurement of all keys has finished."""
        return self.is_enabled and all(db.ledger.pending is None for db in self._ks.dbs)

    def run_initial_scan(self, budget_ns: int) -> bool:
        """Continue the initial measurement for about ``budget_ns``. Return True once complete."""
        end_ns = self._clock.monotonic_ns() + budget_ns
        for db in self._ks.dbs:
            while db.ledger.pending is not None:
                db.ledger.walk(_SCAN_KEYS)
                if self._clock.monotonic_ns() > end_ns:
                    return self.complete
        return True

    def current_bytes(self) -> int:
        """Return the size of all keys and values, without TTLs. O(databases + changed keys)."""
        total = 0
        for db in self._ks.dbs:
            ledger = db.ledger
            if ledger.dirty:
                ledger.measure_changed()
            total += ledger.bytes
        return total

    def _check(self) -> None:
        """Assert that the running totals equal a full recount.

        An index built by a read (SSCAN) is normally recorded only at the next write, so such values
        are measured again first.
        """
        assert self.complete
        for db in self._ks.dbs:
            ledger: Ledger = db.ledger
            ledger.dirty.update(
                key for key, value in db.data.items() if getattr(value, "index", None) is not None
            )
            ledger.measure_changed()
            assert ledger.bytes == recount(db)
            assert ledger.sizes.keys() == {
                key for key, value in db.data.items() if type(value) not in _PLAIN
            }


def counted_bytes(dbs: Sequence[Database], visits_max: int) -> int | None:
    """Measure all keys and values, without TTLs, on a server that has accounting disabled.

    Return None if that would require visiting more than ``visits_max`` keys and elements.
    """
    visits = sum([len(db.data) for db in dbs])
    if visits > visits_max:
        return None
    total = visits * KEY_BYTES
    for db in dbs:
        if not db.data:
            continue
        plain = [value for value in db.data.values() if type(value) is bytes]
        total += weights(db.data) + weights(plain)
        if len(plain) == len(db.data):
            continue
        for value in db.data.values():
            if type(value) is not bytes:
                record = type_of(value)
                visits += record.measure_effort(value)
                if visits > visits_max:
                    return None
                total += record.memory_bytes(value)
    return total


def recount(db: Database) -> int:
    """Measure a database's keys and values from scratch, without TTLs. O(all elements)."""
    total = 0
    for key, value in db.data.items():
        total += weight(key) + KEY_BYTES + type_of(value).recount_bytes(value)
    return total
