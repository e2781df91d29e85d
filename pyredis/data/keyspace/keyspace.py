"""State shared by all databases of a server: the cached time, counters and pending effects.

The time is cached once per batch of commands, so a lookup never reads a clock. Databases read these
fields directly, so setting a field affects all databases.
"""

from binascii import crc32
from bisect import bisect_left, insort
from collections.abc import Callable, Container
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from pyredis.data.keyspace import indexes
from pyredis.data.keyspace.database import Database, Value
from pyredis.data.keyspace.unit import Argv, FeedKind, Unit
from pyredis.protocol.hash_slots import slot_of

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng
    from pyredis.data.keyspace.access import AccessPolicy
    from pyredis.data.keyspace.observers import Observer
    from pyredis.data.structures.scan_order import ScanHash

NO_LIMIT: Final = 1 << 61
"""A number of bytes or nanoseconds that is never reached."""

_NUMBER: Final = attrgetter("index")


class Keyspace:
    """All databases of a server and their shared state."""

    __slots__ = (
        "access_policy",
        "broadcast",
        "dbs",
        "dbs_in_use",
        "dirty",
        "dirty_by_server",
        "expire_locally",
        "expired",
        "expired_fields",
        "foreign_slots",
        "free",
        "has_feeds",
        "headroom_bytes",
        "hidden_slots",
        "hits",
        "ignore_expiry",
        "ignored",
        "is_packing_due",
        "is_raft_leader",
        "is_writable_replica",
        "lazy_expire_unlink",
        "lfu_clock",
        "lfu_decay_time",
        "lfu_log_factor",
        "lru_clock",
        "lru_since",
        "may_expire",
        "misses",
        "monotonic_ms",
        "no_touch",
        "now_ms",
        "observed",
        "ready",
        "replays_exactly",
        "rng",
        "scan_hash",
        "seen_expired",
        "shows_expired",
        "stale_at_ns",
        "tracked",
        "unit",
        "unmeasured",
        "work_pending",
    )

    def __init__(self, count: int, rng: Rng) -> None:
        self.rng = rng

        # Time
        self.now_ms = 0  # the wall clock, for expiry
        self.stale_at_ns = 0  # the monotonic time at which the wall clock must be read again
        self.monotonic_ms = 0
        self.lru_clock = 0  # the monotonic clock in seconds
        self.lfu_clock = 0  # the monotonic clock in minutes

        # Access data (``access.py``)
        self.access_policy: AccessPolicy = "lru"
        self.no_touch = False  # the running command must leave the access data unchanged
        self.lru_since = 0  # the LRU clock at the last switch from or to LFU
        self.lfu_log_factor = 10
        self.lfu_decay_time = 1

        # Expiry
        self.may_expire = True  # False on a replica, while loading and while writes are paused
        self.ignore_expiry = False  # True while the primary's stream or the AOF is run
        self.shows_expired = False  # DEBUG SET-ALLOW-ACCESS-EXPIRED
        self.lazy_expire_unlink = False  # the directive lazyfree-lazy-expire
        self.is_writable_replica = False
        # This callback makes a writable replica delete a key by itself, at a Unix time in ms.
        self.expire_locally: Callable[[Database, bytes, int], None] = lambda db, key, when_ms: None

        # In a cluster: the bitmap of the hash slots whose keys are stored, but are not served.
        self.hidden_slots = 0
        # The bitmap of other shards' slots. Keys left in them still expire, but are not listed.
        self.foreign_slots = 0

        # Raft
        self.is_raft_leader = False
        # The keys, or keys with fields, that the leader has treated as expired but not yet deleted.
        self.seen_expired: dict[tuple[Database, bytes], None] = {}
        # Every member must reach the same data by the effects of a command, also where a replica of
        # Redis may differ.
        self.replays_exactly = False

        self.scan_hash: ScanHash = crc32  # orders the elements of a scan

        # Counters
        self.hits = self.misses = self.expired = self.expired_fields = 0
        self.dirty = 0  # This counts all changes. A command that increases it is propagated.
        self.dirty_by_server = 0  # the changes that no client has asked for, such as a cleanup

        # These attributes say who needs to know about changes. The engine keeps them up to date.
        self.has_feeds = False  # the AOF or the replicas need the commands
        self.observed = False  # WATCH, tracking or keyspace notifications need the events
        self.ignored: frozenset[str] = frozenset()  # the events that are not to be published
        self.tracked: Container[bytes] = ()  # the keys that clients with tracking have cached
        self.broadcast: Callable[[bytes], None] | None = None  # tells clients in BCAST mode

        # What the engine must do when the running command has ended
        self.work_pending = False  # set whenever one of the following needs attention
        self.unit = Unit()  # the events to deliver and the commands to propagate
        self.ready: dict[tuple[Database, bytes], None] = {}  # keys whose blocked clients may run
        self.is_packing_due = False  # ``pack_queues`` must be called
        self.unmeasured: set[Observer] = set()  # the observers that have yet to read changed values
        self.headroom_bytes = NO_LIMIT  # the distance to maxmemory; if negative, check the limit

        self.free: Callable[[Value], None] = _drop  # frees a deleted value (``lazyfree.py``)
        self.dbs = [Database(self, index) for index in range(count)]
        # The databases that have keys, or had some lately, by number. Periodic tasks visit no
        # others.
        self.dbs_in_use: list[Database] = []

    def set_time(self, now_ms: int, monotonic_ms: int) -> None:
        """Cache the wall clock and monotonic times, and derive the LRU and LFU clocks."""
        self.now_ms = now_ms
        self.monotonic_ms = monotonic_ms
        seconds = monotonic_ms // 1000
        # The clock is assigned only once a second, so that the keys share one ``int`` object.
        if seconds != self.lru_clock:
            self.lru_clock = seconds
            self.lfu_clock = seconds // 60

    def copy(self) -> Keyspace:
        """Return a copy of the data and its clocks, to be saved while this keyspace changes."""
        clone = Keyspace(len(self.dbs), self.rng)
        clone.set_time(self.now_ms, self.monotonic_ms)
        clone.access_policy = self.access_policy
        clone.lfu_decay_time = self.lfu_decay_time
        clone.lru_since = self.lru_since
        for db in self.dbs_in_use:
            db.copy_to(clone.dbs[db.index])
        return clone

    def dismantle(self) -> None:
        """Break the reference cycles with the databases, so that they are freed at once."""
        self.dbs.clear()
        self.dbs_in_use.clear()

    def propagate(
        self,
        db_index: int,
        argv: Argv,
        *,
        is_side_effect: bool = False,
        only: FeedKind | None = None,
    ) -> None:
        """Record a command for the feeds (the AOF and the replicas), if there are any.

        By default it takes the place of the running request: EXPIRE becomes PEXPIREAT, for example.
        With ``is_side_effect``, the feeds get both this command and the request, as for the DEL of
        an expired or evicted key. ``only`` ("aof" or "replicas") restricts it to one kind of feed.
        """
        if self.has_feeds:
            position = len(self.unit.commands)
            self.unit.commands.append((db_index, argv))
            if only:
                self.unit.restrict_to_feed(position, only)
            if is_side_effect:
                self.unit.side_effect_positions.add(position)
            else:
                self.unit.is_request_replaced = True
        self.work_pending = True

    def allocated(self, size_bytes: int) -> None:
        """Subtract newly used memory from the headroom. A negative size is freed memory."""
        self.headroom_bytes -= size_bytes
        if self.headroom_bytes < 0:
            self.work_pending = True

    def request_memory_check(self) -> None:
        """Have ``maxmemory`` checked right after the running command."""
        self.headroom_bytes = -NO_LIMIT
        self.work_pending = True

    def note_use(self, db: Database) -> None:
        """Enter a database that gets keys into ``dbs_in_use``."""
        if not db.is_in_use:
            db.is_in_use = True
            insort(self.dbs_in_use, db, key=_NUMBER)

    def dbs_in_turn(self, first_index: int) -> list[Database]:
        """Return the databases in use, beginning at ``first_index`` and wrapping around."""
        at = bisect_left(self.dbs_in_use, first_index, key=_NUMBER)
        return self.dbs_in_use[at:] + self.dbs_in_use[:at]

    def compact(self, steps: int) -> None:
        """Release the memory that deleted keys have left behind; see ``indexes.compact``."""
        for db in self.dbs_in_use:
            indexes.compact(db, steps)
            if not db.data and not db.indexes.has_entries():
                db.is_in_use = False
                db.ttl_mean_ms = 0.0
        self.dbs_in_use = [db for db in self.dbs_in_use if db.is_in_use]

    def pack_queues(self) -> None:
        """Pack the small collections in all full queues. No handler may hold a value."""
        self.is_packing_due = False
        for db in self.dbs_in_use:
            db.packer.pack_queue(db)

    def pack_cold_values(self) -> None:
        """Do the periodic packing of each database. No handler may hold a value."""
        for db in self.dbs_in_use:
            if db.data:
                db.packer.cron(db)

    def pack_some(self, hot_bytes_max: int) -> bool:
        """Pack some values to free memory. Return False if no value is left to pack.

        Hot values are packed only if they take more than ``hot_bytes_max`` in all databases.
        """
        hot_bytes = 0
        for db in self.dbs_in_use:
            if db.data:
                if db.packer.pack_some(db):
                    return True
                hot_bytes += db.packer.hot_bytes
        if hot_bytes <= hot_bytes_max:
            return False
        for db in self.dbs_in_use:
            db.packer.cool_down()
        return True

    @property
    def lookups_delete_expired(self) -> bool:
        """Whether a lookup deletes an expired key or field, instead of only hiding it.

        A Raft leader deletes it even while writes are paused. Otherwise its followers would replay
        the command with a key that the leader did not see.
        """
        return self.may_expire or self.is_raft_leader

    def in_hidden_slot(self, key: bytes) -> bool:
        """Return whether a key is in one of ``hidden_slots``.

        Such a key is not listed, does not expire, and is not evicted. Lookups need no such test,
        because the cluster redirects every command that names the key.
        """
        return bool(self.hidden_slots >> slot_of(key) & 1)

    def visible(self, keys: list[bytes]) -> list[bytes]:
        """Return the keys that are not in a hidden slot. O(1) if no slot is hidden."""
        if not self.hidden_slots:
            return keys
        return [key for key in keys if not self.in_hidden_slot(key)]

    def listed(self, keys: list[bytes]) -> list[bytes]:
        """Return those of ``keys`` that KEYS, SCAN and RANDOMKEY may show."""
        if not (unserved := self.hidden_slots | self.foreign_slots):
            return keys
        return [key for key in keys if not unserved >> slot_of(key) & 1]

    def note_seen_expired(self, db: Database, key: bytes) -> None:
        """Record that a key, or a field of it, was treated as expired but was not deleted.

        Only a Raft leader needs to know. It deletes such keys and fields afterwards, because a
        successor with a slower clock would show them to clients again.
        """
        if self.is_raft_leader:
            self.seen_expired[db, key] = None

    def expire_argv(self, key: bytes) -> Argv:
        """Return the DEL or UNLINK command that propagates the expiry of a key."""
        return (b"UNLINK" if self.lazy_expire_unlink else b"DEL", key)

    def _check(self) -> None:
        for db in self.dbs:
            db._check()


def _drop(value: Value) -> None:
    """Free a value immediately, by keeping no reference to it."""
