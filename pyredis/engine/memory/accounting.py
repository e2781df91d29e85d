"""Memory accounting for the dataset: the size in bytes of every key and value.

The sizes follow CPython's object layouts and its allocator's 16-byte granularity:

    a value       ``DataType.memory_bytes``; for a string, 33 + its length
    a key         its name, plus KEY_BYTES for its share of the database's tables
    a TTL         EXPIRY_BYTES for its share of the expiration table and the timestamp

The database tables are not counted at their actual size. A dict grows by doubling, and under churn
with a constant number of keys it is rebuilt at three to six times that number. If that were
counted, a single insertion could cause a third of all keys to be evicted. Each key is instead
charged a constant from the middle of the measured range.

A value is measured in O(1), because collections track their payload
(``data/structures/allocation.py``).

A server without ``maxmemory`` does no accounting; ``counted_bytes`` then measures a small dataset
on demand. With ``maxmemory``, each database reports every write to its ``MemoryAccount``, which
keeps a running total. All growth is also added to the ``Totals`` of all databases, and subtracted
from the headroom that they share (``Keyspace.allocated``). There are two kinds of values:

* An *immutable* value (most strings, and packed collections) is measured when it is stored.
* A *mutable* value is changed in place. A write only marks its key, and ``measure_changed``
  measures the value after the command. ``sizes`` holds the size that the total includes for it.

So after ``measure_changed``, ``account.bytes`` equals ``recount(db)``.

When accounting begins, the database may already have a million keys, which cannot be measured at
once. The *initial scan* therefore walks a list of these keys in time slices, while commands run.
Those commands add only differences to the total, so the scan must add the size that each value had
at the beginning. The first change to a key saves that size in ``initial_sizes``. For a mutable
value it saves 0, because ``measure_changed`` adds the whole size when it first measures a value.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.database import Database
from pyredis.data.keyspace.keyspace import NO_LIMIT
from pyredis.data.keyspace.observers import set_account
from pyredis.data.keyspace.packing import IMMUTABLE_CLASSES
from pyredis.data.structures.allocation import allocated_bytes, string_bytes

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Clock
    from pyredis.data.keyspace.database import Value
    from pyredis.data.keyspace.keyspace import Keyspace

KEY_BYTES: Final = 128  # 64 in the dict, 56 for LRU/LFU data, 8 in the eviction sampling index
EXPIRY_BYTES: Final = 96

_SCAN_KEYS: Final = 500  # keys measured between clock checks

_Keys = dict[bytes, None]


def key_bytes(db: Database, key: bytes) -> int:
    """Return the memory size of a key without its value: name, table entry and TTL."""
    return allocated_bytes(key) + KEY_BYTES + (EXPIRY_BYTES if key in db.expires else 0)


def entry_bytes(db: Database, key: bytes) -> int:
    """Return the memory size of an existing key with its value."""
    value = db.data[key]
    return key_bytes(db, key) + type_of(value).memory_bytes(value)


@dataclass(slots=True, eq=False, repr=False)
class Totals:
    """The sums over the accounts of all databases. A full cache needs them after every write."""

    bytes: int = 0
    pending_keys: int = 0  # the number of keys that the initial scan has yet to visit
    value_bytes_max: int = NO_LIMIT  # A larger value can never fit. The evictor sets this.
    oversized: _Keys = field(default_factory=dict)  # the keys that got a larger value


class MemoryAccount:
    """The running total of the memory used by one database's keys, values and TTLs."""

    __slots__ = (
        "_data",
        "_ks",
        "_packer",
        "_totals",
        "bytes",
        "dirty",
        "initial_sizes",
        "pending",
        "sizes",
    )

    def __init__(self, db: Database, totals: Totals) -> None:
        """Start counting the memory of a database, as a part of ``totals``."""
        self._ks = db.ks
        self._totals = totals
        self.bytes = 0
        self.pending: list[bytes] = []  # the keys that the initial scan has yet to visit
        self.begin(db)

    def begin(self, db: Database) -> None:
        """Reset the total, and start the initial scan of the keys that are in ``db``."""
        # SWAPDB moves the dict, the packer and this account to another database, so the account
        # keeps no reference to ``db`` itself.
        self._data = db.data
        self._packer = db.packer
        self._grow(len(db.expires) * EXPIRY_BYTES - self.bytes)
        self._totals.pending_keys += len(db.data) - len(self.pending)
        self.pending = list(db.data)
        self.sizes: dict[bytes, int] = {}  # the last measured size of each mutable value
        self.dirty: set[bytes] = set()  # the keys whose mutable values must be measured again
        # These are the sizes before the scan, for the values that change during it.
        self.initial_sizes: dict[bytes, int] = {}
        self._ks.request_memory_check()

    def _grow(self, size_bytes: int) -> None:
        """Count newly used memory. A negative size is freed memory."""
        self.bytes += size_bytes
        self._totals.bytes += size_bytes
        self._ks.allocated(size_bytes)

    # The database calls these methods to report its changes.

    def replaced(self, key: bytes, old: Value | None, new: Value) -> None:
        """Record that ``key`` was set to ``new``. ``old`` is its previous value, or None."""
        if old is None:
            if self.pending:
                self.initial_sizes.setdefault(key, 0)
            growth = allocated_bytes(key) + KEY_BYTES
        else:
            growth = -self._release(key, old)
        if type(new) in IMMUTABLE_CLASSES:
            size = string_bytes(new)
            growth += size
            if size > self._totals.value_bytes_max:
                self._totals.oversized[key] = None
        else:
            self._measure_later(key)
        self._grow(growth)

    def changed(self, key: bytes, event: str = "", subkeys: object = ()) -> None:
        """Record that the value of ``key`` may have been modified in place."""
        if self._is_mutable(key):
            self._measure_later(key)

    def expiry_added(self) -> None:
        """Record that a key has been given a TTL."""
        self._grow(EXPIRY_BYTES)

    def expiry_removed(self) -> None:
        """Record that a key has lost its TTL."""
        self._grow(-EXPIRY_BYTES)

    def removed(self, key: bytes, old: Value) -> None:
        """Record that ``key``, whose value was ``old``, has been deleted."""
        freed = allocated_bytes(key) + KEY_BYTES + self._release(key, old)
        self._grow(-freed)

    def _release(self, key: bytes, old: Value) -> int:
        """Forget a value that was replaced or deleted; return the size that the total includes."""
        if type(old) in IMMUTABLE_CLASSES:
            size = string_bytes(old)
            if self.pending:
                self.initial_sizes.setdefault(key, size)
            return size
        if self.pending:
            self.initial_sizes.setdefault(key, 0)
        return self.sizes.pop(key, 0)

    # Mutable values

    def _is_mutable(self, key: bytes) -> bool:
        return key in self._data and type(self._data[key]) not in IMMUTABLE_CLASSES

    def _measure_later(self, key: bytes) -> None:
        """Have a value measured after the running command, which may still change it."""
        self.dirty.add(key)
        self._ks.unmeasured.add(self)
        self._ks.work_pending = True

    def measure_changed(self) -> None:
        """Measure again the values that were modified in place, and update the total."""
        for key in self.dirty:
            if self._is_mutable(key):  # the key may have been deleted or overwritten since
                if self.pending:
                    self.initial_sizes.setdefault(key, 0)
                self._measure_mutable(key)
        self.dirty.clear()

    def _measure_mutable(self, key: bytes) -> None:
        value = self._data[key]
        size = type_of(value).track_memory(value)
        growth = size - self.sizes.get(key, 0)
        if growth:
            self.sizes[key] = size
            self._grow(growth)
            self._packer.measured(key, growth)
            if size > self._totals.value_bytes_max:
                self._totals.oversized[key] = None

    # The initial scan

    def walk(self, count: int) -> None:
        """Add the next ``count`` keys of the initial scan to the total."""
        count = min(count, len(self.pending))
        found_bytes = 0
        for _ in range(count):
            key = self.pending.pop()
            found_bytes += allocated_bytes(key) + KEY_BYTES
            if key in self.initial_sizes:
                found_bytes += self.initial_sizes[key]
            elif self._is_mutable(key):
                self._measure_mutable(key)
            else:
                found_bytes += string_bytes(self._data[key])
        self._grow(found_bytes)
        self._totals.pending_keys -= count
        if not self.pending:
            self.initial_sizes.clear()


class MemoryAccounting:
    """The memory accounting of all databases of a server, with one ``MemoryAccount`` for each."""

    __slots__ = ("_accounts", "_clock", "_ks", "is_enabled", "totals")

    def __init__(self, ks: Keyspace, clock: Clock) -> None:
        """Start with memory accounting disabled."""
        self._ks = ks
        self._clock = clock
        self._accounts: list[MemoryAccount] = []
        self.totals = Totals()
        self.is_enabled = False

    def enable(self) -> None:
        """Enable accounting. Then call ``run_initial_scan`` until it returns True."""
        if not self.is_enabled:
            self.is_enabled = True
            for db in self._ks.dbs:
                account = MemoryAccount(db, self.totals)
                set_account(db, account)
                self._accounts.append(account)

    def disable(self) -> None:
        """Disable accounting and discard the accounts."""
        self.is_enabled = False
        self._accounts = []
        self.totals = Totals()
        for db in self._ks.dbs:
            set_account(db, None)

    @property
    def complete(self) -> bool:
        """Whether accounting is enabled and the initial measurement of all keys has finished."""
        return self.is_enabled and not self.totals.pending_keys

    def run_initial_scan(self, budget_ns: int) -> bool:
        """Continue the initial measurement for about ``budget_ns``. Return True once complete."""
        if not self.totals.pending_keys:
            return True
        end_ns = self._clock.monotonic_ns() + budget_ns
        for account in self._accounts:
            while account.pending:
                account.walk(_SCAN_KEYS)
                if self._clock.monotonic_ns() > end_ns:
                    return self.complete
        return True

    def current_bytes(self) -> int:
        """Return the size of all keys, values and TTLs.

        O(1), or O(changed keys) if the running command has changed values in place.
        """
        for observer in self._ks.unmeasured:
            if isinstance(observer, MemoryAccount):
                observer.measure_changed()
        return self.totals.bytes

    def _check(self) -> None:
        """Assert that the running totals equal a full recount.

        An index built by a read (SSCAN) is normally recorded only at the next write, so such values
        are measured again first.
        """
        assert self.complete
        for db in self._ks.dbs:
            account = db.account
            assert isinstance(account, MemoryAccount)
            account.dirty.update(
                key for key, value in db.data.items() if getattr(value, "index", None) is not None
            )
            account.measure_changed()
            assert account.bytes == recount(db)
            assert account.sizes.keys() == {
                key for key, value in db.data.items() if type(value) not in IMMUTABLE_CLASSES
            }
        assert self.totals.bytes == sum(account.bytes for account in self._accounts)


def counted_bytes(dbs: Sequence[Database], visits_max: int) -> int | None:
    """Measure all keys, values and TTLs on a server that has accounting disabled.

    Return None if that would require visiting more than ``visits_max`` keys and elements.
    """
    visits = sum(len(db.data) for db in dbs)
    total = sum(len(db.expires) for db in dbs) * EXPIRY_BYTES
    for db in dbs:
        for key, value in db.data.items():
            datatype = type_of(value)
            visits += datatype.measure_effort(value)
            if visits > visits_max:
                return None
            total += allocated_bytes(key) + KEY_BYTES + datatype.memory_bytes(value)
    return total


def recount(db: Database) -> int:
    """Measure a database's keys, values and TTLs from scratch. O(all elements)."""
    total = len(db.expires) * EXPIRY_BYTES
    for key, value in db.data.items():
        total += allocated_bytes(key) + KEY_BYTES + type_of(value).recount_bytes(value)
    return total
