"""State shared by all databases of a server: the cached time, counters and pending effects.

The time is cached once per batch of commands, so a lookup never reads a clock. Databases read these
fields directly, so setting one affects all of them.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Container
from typing import TYPE_CHECKING, Any, Final

from pyredis.data.keyspace.access import LFU_MINUTES, TOUCH_LRU, TOUCH_NONE, lfu_chances
from pyredis.data.keyspace.database import Database, Value
from pyredis.data.keyspace.unit import Argv, Unit

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng

NO_LIMIT: Final = 1 << 61

_LRU_START_S: Final = 1 << 31
"""The offset of the LRU clock, which lets a restored key have an idle time above the uptime."""


class Keyspace:
    """All databases of a server and their shared state."""

    __slots__ = (
        "broadcast",
        "dbs",
        "default_touch_mode",
        "dirty",
        "expired",
        "expired_fields",
        "free",
        "has_feeds",
        "headroom_bytes",
        "hits",
        "ignore_expiry",
        "ignored",
        "is_packing_due",
        "lazy_expire_unlink",
        "lfu",
        "lfu_chances",
        "lfu_decay_time",
        "lru_clock",
        "lru_since",
        "may_expire",
        "minutes",
        "misses",
        "monotonic_ms",
        "now_ms",
        "observed",
        "on_expiry",
        "ready",
        "rng",
        "shows_expired",
        "touch_mode",
        "tracked",
        "unit",
        "unmeasured",
        "work_pending",
    )

    def __init__(self, count: int, rng: Rng) -> None:
        self.rng = rng
        self.now_ms = 0  # the wall clock
        self.monotonic_ms = 0
        self.lru_clock = _LRU_START_S
        self.lru_since = _LRU_START_S  # the LRU clock at the last switch from or to LFU
        self.minutes = 0  # the LFU clock, 16 bits
        self.touch_mode = TOUCH_LRU
        self.default_touch_mode = TOUCH_LRU  # the mode that the eviction policy implies
        self.lfu = False  # the policy is LFU, even while touch_mode is TOUCH_NONE
        self.lfu_chances = lfu_chances(10)
        self.lfu_decay_time = 1
        self.may_expire = True  # False on a replica, while loading and while writes are paused
        self.ignore_expiry = False  # while the primary's stream or the AOF is run
        self.shows_expired = False  # DEBUG SET-ALLOW-ACCESS-EXPIRED
        self.lazy_expire_unlink = False
        # On a writable replica, called for each TTL that a client rather than the primary sets.
        self.on_expiry: Callable[[Database, bytes, int], None] | None = None
        self.free: Callable[[Value], None] = _drop  # the lazy freeing hook
        self.hits = self.misses = self.expired = self.expired_fields = 0
        self.dirty = 0  # changes so far; never falls
        self.observed = False  # WATCH, tracking or notifications need the key changes
        self.ignored: frozenset[str] = frozenset()  # events they need only for some keys:
        self.tracked: Container[bytes] = ()  # those that are watched, or cached by a client
        self.broadcast: Callable[[bytes], None] | None = None  # tracking in BCAST mode
        self.has_feeds = False  # the AOF or the replicas need the commands
        self.work_pending = False  # there is work to do once the running command is over
        self.is_packing_due = False  # part of that work is ``pack_queues``
        # So much may still be allocated before ``maxmemory`` must be checked; see ``allocated``.
        self.headroom_bytes = NO_LIMIT
        self.unmeasured: set[Any] = set()  # the ledgers with values that have changed in place
        self.ready: dict[tuple[Database, bytes], None] = {}
        self.unit = Unit()
        self.dbs = [Database(self, index) for index in range(count)]

    def set_time(self, now_ms: int, monotonic_ms: int) -> None:
        """Cache the wall clock and monotonic times, and derive the LRU and LFU clocks."""
        self.now_ms = now_ms
        if monotonic_ms != self.monotonic_ms:
            self.monotonic_ms = monotonic_ms
            seconds = _LRU_START_S + monotonic_ms // 1000
            if seconds != self.lru_clock:  # all keys that are used in a second share one object
                self.lru_clock = seconds
                self.minutes = monotonic_ms // 60_000 & LFU_MINUTES

    def copy(self) -> Keyspace:
        """Return a copy of the data and its clocks, to be saved while this keyspace changes."""
        twin = Keyspace(len(self.dbs), self.rng)
        twin.set_time(self.now_ms, self.monotonic_ms)
        twin.lfu, twin.lfu_decay_time = self.lfu, self.lfu_decay_time
        twin.lru_since = self.lru_since
        for db in self.dbs:
            db.copy_to(twin.dbs[db.index])
        return twin

    def propagate(self, db_index: int, argv: Argv, implied: bool = False, only: str = "") -> None:
        """Record a command to propagate instead of the current request.

        An ``implied`` command (the DEL of an expired key) is propagated in addition to the request.
        ``only`` ("aof" or "replicas") restricts the command to one destination.
        """
        if self.has_feeds:
            unit = self.unit
            unit.commands.append((db_index, argv))
            if only:
                unit.limit(len(unit.commands) - 1, only)
            if implied:
                unit.implied.add(len(unit.commands) - 1)
            else:
                unit.explicit = True
        self.work_pending = True

    def allocated(self, size_bytes: int) -> None:
        """Take memory from the headroom, or return it if the size is negative."""
        self.headroom_bytes -= size_bytes
        if self.headroom_bytes < 0:
            self.work_pending = True

    def request_memory_check(self) -> None:
        """Have ``maxmemory`` checked right after the running command."""
        self.headroom_bytes = -NO_LIMIT
        self.work_pending = True

    def compact_indexes(self, steps: int) -> None:
        """Compact the key indexes incrementally, examining ``steps`` positions of each."""
        for db in self.dbs:
            if db.key_index is not None:
                db.key_index.compact(steps)
            if db.expires_index is not None:
                db.expires_index.compact(steps)

    def pack_queues(self) -> None:
        """Pack the small collections in all full queues. No handler may hold a value."""
        self.is_packing_due = False
        for db in self.dbs:
            db.packer.pack_queue(db)

    def pack_cold_values(self) -> None:
        """Do the periodic packing of each database. No handler may hold a value."""
        for db in self.dbs:
            if db.data:
                db.packer.cron(db)

    def expire_argv(self, key: bytes) -> Argv:
        """Return the DEL or UNLINK command that propagates the expiry of a key."""
        return (b"UNLINK" if self.lazy_expire_unlink else b"DEL", key)

    @contextlib.contextmanager
    def untracked_access(self) -> Any:
        """Suspend LRU/LFU updates and hit/miss counting in the block, for debugging commands."""
        saved = self.touch_mode, self.hits, self.misses
        self.touch_mode = TOUCH_NONE
        try:
            yield
        finally:
            self.touch_mode, self.hits, self.misses = saved

    def _check(self) -> None:
        for db in self.dbs:
            db._check()


def _drop(value: Value) -> None:
    """Free a value immediately, by keeping no reference to it."""
