"""Memory accounting for the dataset: the size in bytes of every key and value.

The sizes follow CPython 3.11's object layouts and its allocator's 16-byte granularity:

    a value       ``DataType.memory_bytes``; for a string, 33 + its length
    a key         its name, plus KEY_BYTES for its share of the database's tables
    a TTL         EXPIRY_BYTES for its share of the expiration table and the timestamp

The database tables are not counted at their actual size. A dict grows by doubling, and under churn
with a constant number of keys it is rebuilt at three to six times that number. If that were
counted, a single insertion could cause a third of all keys to be evicted. Each key is instead
charged a constant from the middle of the measured range.

A value is measured in O(1), because collections track their payload (``weight.py``).

Incremental accounting: a server without ``maxmemory`` does no accounting and has no overhead;
``counted_bytes`` then measures a small dataset on demand. With ``maxmemory``, each database reports
every write to its ``Ledger``. A string is measured when it is stored. A collection is modified in
place, so its key is only marked *dirty*, and ``measure_changed`` measures it again once per batch.
``sizes`` holds the size last recorded for it. The invariant is:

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
from pyredis.data.keyspace.database import Database
from pyredis.data.structures.weight import string_bytes, weight, weights

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Clock
    from pyredis.data.keyspace.database import Value
    from pyredis.data.keyspace.keyspace import Keyspace

KEY_BYTES: Final = 88  # 64 in the dict, 24 for LRU/LFU data and the eviction sampling index
EXPIRY_BYTES: Final = 96
NO_LIMIT: Final = 1 << 62

_SCAN_KEYS: Final = 500  # keys measured between clock checks
_PLAIN: Final = PACKED_CLASSES | {bytes, int, type(None)}  # immutable: measured when stored


def key_bytes(db: Database, key: bytes) -> int:
    """Return the memory size of a key without its value: name, table entry and TTL."""
    return weight(key) + KEY_BYTES + (EXPIRY_BYTES if key in db.expires else 0)


class Ledger:
    """The running total of the memory used by one database's keys and values.

    When ``bytes`` exceeds ``soft``, ``maxmemory`` is checked at the end of the batch. When it
    exceeds ``hard``, the keyspace's ``work_pending`` flag is set, so that the check happens right
    after the current command.
    """

    __slots__ = ("_ks", "bytes", "dirty", "hard", "pending", "sizes", "soft", "touched")

    def __init__(self, ks: Keyspace) -> None:
        """Start counting at zero bytes."""
        self._ks = ks
        self.bytes = 0
        self.soft = self.hard = NO_LIMIT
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
            self.dirty.add(key)
        self.bytes += added
        if self.bytes > self.hard:
            self._ks.work_pending = True

    def add_bulk(
        self, keys: Sequence[bytes], values: Sequence[bytes], data: dict[bytes, Value]
    ) -> bool:
        """Record, in bulk, string values that are about to be stored. O(n).

        Return False and record nothing if the caller must use ``replaced`` for each key: during the
        initial scan, for duplicate keys or non-``bytes`` old values, or if ``hard`` would be
        exceeded.
        """
        if self.pending is not None or len(set(keys)) < len(keys):
            return False
        total, hard = self.bytes, self.hard
        for at, key in enumerate(keys):
            old = data.get(key)
            if old is None:
                total += weight(key) + weight(values[at]) + KEY_BYTES
            elif type(old) is not bytes:
                return False
            elif len(old) != len(values[at]):
                total += weight(values[at]) - weight(old)
            if total > hard:
                return False
        self.bytes = total
        return True

    def changed(self, key: bytes, data: dict[bytes, Value]) -> None:
        """Record that the value of ``key`` may have been modified in place."""
        kind = type(data.get(key))
        if kind not in _PLAIN:
            self.dirty.add(key)
            if kind is bytearray:  # can grow by far more than the request size (SETRANGE)
                self.measure_changed(data)
                if self.bytes > self.hard:
                    self._ks.work_pending = True

    def removed(self, key: bytes, old: Value) -> None:
        """Record that ``key``, whose value was ``old``, has been deleted."""
        self.bytes -= self.release(key, old) + weight(key) + KEY_BYTES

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

    def measure_changed(self, data: dict[bytes, Value]) -> None:
        """Measure again the values that were modified in place, and update the total."""
        dirty, sizes = self.dirty, self.sizes
        for key in dirty:
            value = data.get(key)
            if type(value) in _PLAIN:
                continue  # deleted or overwritten in the meantime
            size = BY_CLASS[type(value)].track_memory(value)
            self.bytes += size - sizes.get(key, 0)
            sizes[key] = size
            if self.pending is not None:
                self.touched.setdefault(key, 0)
        dirty.clear()

    def begin(self, data: dict[bytes, Value]) -> None:
        """Reset the total, and start measuring the keys that are already in ``data``."""
        self.bytes = 0
        self.sizes = {}
        self.dirty = set()
        self.touched = {}
        self.pending = list(data) if data else None

    def walk(self, data: dict[bytes, Value], count: int) -> None:
        """Measure the next ``count`` keys of the scan and add them to the total."""
        pending, touched, sizes = self.pending, self.touched, self.sizes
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
    data, expires, waiting = db.data, db.expires, db.waiting
    volatile, keys, ledger = db.field_deadlines.when, db.key_index, db.ledger
    order = keys.order if keys is not None else []
    count = freed = expired = 0
    plain = ledger.pending is None  # no scan: strings need no bookkeeping but their size
    for key, place in victims:
        value = data.pop(key, None)
        if value is None:
            continue  # sampled twice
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

    __slots__ = ("_active", "_clock", "_ks", "is_enabled")

    def __init__(self, ks: Keyspace, clock: Clock) -> None:
        """Start with memory accounting disabled."""
        self._ks = ks
        self._active: list[Database] = []  # the non-empty databases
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
        self._active = []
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
                db.ledger.walk(db.data, _SCAN_KEYS)
                if self._clock.monotonic_ns() > end_ns:
                    return self.complete
        return True

    def current_bytes(self) -> int:
        """Return the size of all keys and values, without TTLs. O(databases + changed keys)."""
        total = 0
        for db in self._ks.dbs:
            ledger = db.ledger
            if ledger.dirty:
                ledger.measure_changed(db.data)
            total += ledger.bytes
        return total

    def set_headroom(self, soft_bytes: int, hard_bytes: int) -> None:
        """Set how much the data may grow before ``maxmemory`` is checked again.

        Growth beyond ``soft_bytes`` triggers a check at the end of the batch
        (``exceeds_soft_limit``); beyond ``hard_bytes``, immediately. The first key in an empty
        database always triggers a check, because ``exceeds_soft_limit`` only watches non-empty
        databases.
        """
        dbs = self._ks.dbs
        self._active = [db for db in dbs if db.data]
        share_bytes = soft_bytes // (len(self._active) or 1)
        for db in dbs:
            ledger = db.ledger
            ledger.soft = ledger.hard = ledger.bytes
            if db.data:
                ledger.soft += share_bytes
                ledger.hard += hard_bytes

    def exceeds_soft_limit(self) -> bool:
        """Return whether a database has grown enough for ``maxmemory`` to be checked again.

        This takes O(databases + changed keys).
        """
        found = False
        for db in self._active:
            ledger = db.ledger
            if ledger.dirty:
                ledger.measure_changed(db.data)
            if ledger.bytes > ledger.soft:
                found = True
        return found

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
            ledger.measure_changed(db.data)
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
