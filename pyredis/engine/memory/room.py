"""Whether there is room for a write, judged before it changes anything.

Two things can be lacking:

* Room below ``maxmemory``. A large write is refused if it would not fit even after all eligible
  keys were evicted. Redis evicts them first, and then the write's own key.
* Memory of the process, under a limit such as ``ulimit -v``. An allocation that fails in the middle
  of a command could leave it half done, and unknown to the AOF and the replicas. So writes are
  refused while the system would not grant a *reserve*. It is large enough for the tables that any
  small write may have to double, and for the writes until the next check. That comes with the cron,
  or after ``COVERED_BYTES`` of input or growth, since fast clients can fill it between two crons.
"""

from typing import TYPE_CHECKING, Final

from pyredis.engine.memory.accounting import entry_bytes

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.memory.meter import MemoryMeter

OOM: Final = "OOM command not allowed when used memory > 'maxmemory'."

COVERED_BYTES: Final = 4 << 20

_RESERVE_MIN_BYTES: Final = 16 << 20
_RESERVE_SHARE: Final = 3  # The reserve also has a third of the memory that the process uses.
_COPIES: Final = 2  # that a large write needs while it is stored and propagated
_TRUSTED_MS: Final = 100  # how long a sum of evictable bytes is used again
_KEYS_PER_TRUSTED_MS: Final = 100  # ... or longer, so that summing takes a tenth of the time


class Room:
    """The questions that precede a write. ``is_short`` is true while the reserve is lacking."""

    __slots__ = (
        "_engine",
        "_evictable_bytes",
        "_grown_bytes",
        "_memory",
        "_trusted_until_ms",
        "is_short",
    )

    def __init__(self, engine: Engine, memory: MemoryMeter) -> None:
        self._engine = engine
        self._memory = memory
        self._evictable_bytes = self._trusted_until_ms = 0
        self._grown_bytes = 0  # since the system was last asked
        self.is_short = False

    def check_reserve(self) -> None:
        """Ask the system for the reserve, and log it if the answer has changed."""
        was_short, self.is_short = self.is_short, not self._would_grant(0)
        if self.is_short and not was_short:
            self._engine.log("warning", "The system grants no more memory. Writes are refused.")
        elif was_short and not self.is_short:
            self._engine.log("warning", "The system grants memory again. Writes are accepted.")

    def is_granted(self, growth_bytes: int) -> bool:
        """Return whether the system has the memory for a write of this size."""
        self._grown_bytes += max(growth_bytes, 0)
        if growth_bytes > 0 and self._grown_bytes >= COVERED_BYTES:
            if not self._would_grant(_COPIES * growth_bytes):
                return False
            self._grown_bytes = 0
        return True

    def _would_grant(self, more_bytes: int) -> bool:
        host = self._engine.host
        reserve_bytes = _RESERVE_MIN_BYTES + host.memory().private_bytes // _RESERVE_SHARE
        return host.can_allocate(reserve_bytes + more_bytes)

    def could_fit(self, growth_bytes: int, *, may_pack: bool) -> bool:
        """Return whether eviction can make room for so many bytes. The accounting must be complete.

        ``may_pack`` must be false while a handler runs, since that may hold a collection.
        """
        config = self._engine.config
        while (needed := self._memory.excess_bytes(config.maxmemory) + growth_bytes) > 0:
            if self.can_evict(needed):
                return True
            if growth_bytes > config.maxmemory or not (may_pack and self._engine.ks.pack_some(0)):
                return False
        return True

    def can_evict(self, needed_bytes: int, *, is_full: bool = False) -> bool:
        """Return whether the eligible keys take so many bytes. O(keys that would be evicted).

        ``is_full`` says that writes are being refused, so that these keys have hardly grown.
        """
        engine = self._engine
        policy = engine.config.maxmemory_policy
        if policy == "noeviction" or engine.config.import_mode:
            return False
        if policy.startswith("allkeys"):
            return needed_bytes <= (self._memory.data_bytes() or 0) + self._memory.index_bytes
        # A growing transaction asks again and again, so the sum goes further than it must.
        is_recent = engine.monotonic_ms < self._trusted_until_ms
        if not is_recent or (needed_bytes > self._evictable_bytes and not is_full):
            self._sum_volatile_keys(enough_bytes=2 * needed_bytes)
        return needed_bytes <= self._evictable_bytes + self._memory.index_bytes

    def _sum_volatile_keys(self, enough_bytes: int) -> None:
        engine = self._engine
        total = count = 0
        for size in (entry_bytes(db, key) for db in engine.ks.dbs for key in db.expires):
            total += size
            count += 1
            if total >= enough_bytes:
                break
        self._evictable_bytes = total
        self._trusted_until_ms = engine.monotonic_ms + _TRUSTED_MS + count // _KEYS_PER_TRUSTED_MS
