"""Access data: when each key was last used (LRU), or how often it is used (LFU).

Redis stores the last access time or the LFU counter in each object's header. A ``bytes`` object has
no such field, so a table beside the data has a *record* for each key. The eviction policy decides
what is recorded:

    lru    the time of the last access, in seconds
    lrm    the time of the last lookup for writing (least recently modified)
    lfu    a ``Frequency``: a counter that grows with use and decays with time

A switch of the policy does not visit the keys. A key counts as new if its record is a time where
the policy needs a counter, or the reverse. Keys with equal records share one object, so a record
costs only its entry in the table.

Source: the Redis documentation, "Key eviction". Differs from Redis: under LRM, a write command
that turns out to change nothing updates the time, too. BZPOPMIN, BZPOPMAX and BZMPOP count as one
access, not two. A key keeps its LFU counter in RENAME and MOVE, where Redis 8.8 resets it.

Redis: ``updateLFU``, ``LFULogIncr``, ``LFUDecrAndReturn``, ``estimateObjectIdleTime``.
"""

from functools import lru_cache
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

if TYPE_CHECKING:
    from pyredis.data.keyspace.keyspace import Keyspace

AccessPolicy = Literal["lru", "lrm", "lfu"]

LFU_INIT: Final = 5  # the counter of a new key; above 0, so that the key is not evicted at once
LFU_MAX: Final = 255
_IDLE_MAX_S: Final = 2**31  # a longer idle time from RESTORE or from a file is cut to this


class Frequency(NamedTuple):
    """An LFU counter, and the minute at which it had this value."""

    counter: int
    minute: int


_shared_frequency: Final = lru_cache(maxsize=1024)(Frequency)


class AccessTable:
    """The access data of one database's keys. Each method needs an existing key, and is O(1)."""

    __slots__ = ("_ks", "records")

    def __init__(self, ks: Keyspace) -> None:
        self._ks = ks
        self.records: dict[bytes, int | Frequency] = {}

    def new_record(self) -> int | Frequency:
        """Return the record for a key that has just been created."""
        if self._ks.access_policy == "lfu":
            return _shared_frequency(LFU_INIT, self._ks.lfu_clock)
        return self._ks.lru_clock

    def touch(self, key: bytes) -> None:
        """Record a lookup for reading, which LRM ignores."""
        ks = self._ks
        if ks.no_touch:
            return
        if ks.access_policy == "lru":
            self.records[key] = ks.lru_clock
        elif ks.access_policy == "lfu":
            self._count_access(key)

    def touch_for_write(self, key: bytes) -> None:
        """Record a lookup for writing."""
        ks = self._ks
        if ks.no_touch:
            return
        if ks.access_policy == "lfu":
            self._count_access(key)
        else:
            self.records[key] = ks.lru_clock

    def _count_access(self, key: bytes) -> None:
        """Increment a key's counter, with a probability that falls as the counter grows.

        This is a Morris counter: the values up to 255 cover about a million accesses.
        """
        counter = self.frequency(key)
        probability = 1 / (max(0, counter - LFU_INIT) * self._ks.lfu_log_factor + 1)
        if self._ks.rng.random() < probability and counter < LFU_MAX:
            counter += 1
        self.set_frequency(key, counter)

    def last_used_s(self, key: bytes) -> int:
        """Return the LRU clock (in seconds) at a key's last access, or at the switch from LFU."""
        record = self.records[key]
        return record if isinstance(record, int) else self._ks.lru_since

    def idle_seconds(self, key: bytes) -> int:
        """Return the number of seconds since a key's last access."""
        return max(0, self._ks.lru_clock - self.last_used_s(key))

    def set_idle_seconds(self, key: bytes, idle_s: int) -> None:
        """Set a key's idle time."""
        self.records[key] = self._ks.lru_clock - min(idle_s, _IDLE_MAX_S)

    def frequency(self, key: bytes) -> int:
        """Return a key's LFU counter, which loses 1 for every ``lfu-decay-time`` idle minutes."""
        ks = self._ks
        record = self.records[key]
        if isinstance(record, int):
            return LFU_INIT
        idle_minutes = ks.lfu_clock - record.minute
        if idle_minutes == 0 or ks.lfu_decay_time == 0:
            return record.counter
        return max(0, record.counter - idle_minutes // ks.lfu_decay_time)

    def set_frequency(self, key: bytes, counter: int) -> None:
        """Set a key's LFU counter (0 to 255)."""
        self.records[key] = _shared_frequency(counter, self._ks.lfu_clock)
