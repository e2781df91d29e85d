"""Computes how much memory eviction could free, without evicting anything."""

from typing import TYPE_CHECKING, Final

from pyredis.engine.memory.accounting import entry_bytes

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.memory.meter import MemoryMeter

_VALID_MS: Final = 100  # A cached sum of the evictable bytes is valid for at least this time.
# The sum is valid 1 ms longer per this many keys, so that summing takes a tenth of the time.
_KEYS_PER_VALID_MS: Final = 100


class EvictableMemory:
    """Compares a number of bytes with the size of the keys that the policy may evict."""

    __slots__ = ("_engine", "_evictable_bytes", "_memory", "_valid_until_ms")

    def __init__(self, engine: Engine, memory: MemoryMeter) -> None:
        self._engine = engine
        self._memory = memory
        self._evictable_bytes = self._valid_until_ms = 0

    def could_fit(self, growth_bytes: int, *, may_pack: bool) -> bool:
        """Return whether ``growth_bytes`` would fit after eviction. Accounting must be complete.

        ``may_pack`` must be false while a handler runs, since the handler may hold a collection
        that packing would replace.
        """
        config = self._engine.config
        while (needed := self._memory.excess_bytes(config.maxmemory) + growth_bytes) > 0:
            if self.can_evict(needed):
                return True
            if growth_bytes > config.maxmemory or not (may_pack and self._engine.ks.pack_some(0)):
                return False
        return True

    def can_evict(self, needed_bytes: int, *, is_full: bool = False) -> bool:
        """Return whether the eligible keys take ``needed_bytes``. O(keys that would be evicted).

        ``is_full`` says that writes are being refused, so the eligible keys can hardly have grown.
        """
        engine = self._engine
        policy = engine.config.maxmemory_policy
        if policy == "noeviction" or engine.config.import_mode:
            return False
        if policy.startswith("allkeys"):
            return needed_bytes <= (self._memory.data_bytes() or 0) + self._memory.index_bytes
        # A growing transaction asks again and again, so the sum is taken up to twice the need and
        # is cached.
        is_recent = engine.monotonic_ms < self._valid_until_ms
        if not is_recent or (needed_bytes > self._evictable_bytes and not is_full):
            self._sum_volatile_keys(enough_bytes=2 * needed_bytes)
        return needed_bytes <= self._evictable_bytes + self._memory.index_bytes

    def _sum_volatile_keys(self, enough_bytes: int) -> None:
        engine = self._engine
        total = count = 0
        for size in (entry_bytes(db, key) for db in engine.ks.dbs_in_use for key in db.expires):
            total += size
            count += 1
            if total >= enough_bytes:
                break
        self._evictable_bytes = total
        self._valid_until_ms = engine.monotonic_ms + _VALID_MS + count // _KEYS_PER_VALID_MS
