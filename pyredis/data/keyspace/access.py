"""Access data: when each key was last used (LRU), or how often it is used (LFU).

Redis stores the last access time or the LFU counter in each object's header. A ``bytes`` object has
no such field, so a table beside the data maps each key to its *word*: a time in seconds, or under
an LFU policy the minute of the last access and the counter, as ``minutes << 8 | counter``. Equal
words share one ``int`` object. No command changes the word of a key that it does not use.

Times are higher than all LFU words, so a switch of the policy need not visit the keys: one with a
word of the other kind counts as new.

A dict grows in one step, for which all clients wait. So that this table does not double the pause
that the data causes, it is split into 64 dicts by the high bits of the keys' hashes.

Under an LRM policy (least recently modified) only lookups for writing update the time. Unlike in
Redis, that includes a write command that turns out to change nothing.

Differs from Redis: BZPOPMIN, BZPOPMAX and BZMPOP count as one access, not two. A key keeps its LFU
counter in RENAME and MOVE, where Redis 8.8 resets it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from functools import cache, lru_cache
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from pyredis.data.keyspace.keyspace import Keyspace

# How a look-up marks the key as used.
TOUCH_LRU, TOUCH_LFU, TOUCH_NONE, TOUCH_LRM = 0, 1, 2, 3

LFU_INIT: Final = 5
LFU_MINUTES: Final = 0xFFFF  # the LFU clock has 16 bits
_TIME_MIN: Final = 1 << 24
SHIFT: Final = 58
"""``hash(key) >> SHIFT`` selects a key's dict. The dict itself uses the low bits."""


@cache
def lfu_chances(log_factor: int) -> tuple[float, ...]:
    """Return for each value of an LFU counter the probability that an access increments it.

    It falls as the counter grows (a Morris counter), and is 0 for the highest value.
    """
    return (*[1.0 / (max(0, counter - LFU_INIT) * log_factor + 1) for counter in range(255)], 0.0)


@lru_cache(maxsize=1024)
def _shared(word: int) -> int:
    """Return an ``int`` object of this value that other keys use too, which saves 32 bytes."""
    return word


class AccessTracker:
    """The keys of a database with their access data. All methods are O(1) per key, which exists.

    This is the base class of ``Database`` and not a member of it, because every lookup writes an
    LRU time, and does so inline: ``self.words[hash(key) >> SHIFT][key] = ks.lru_clock``.
    """

    __slots__ = ("data", "ks", "words")

    def __init__(self, ks: Keyspace) -> None:
        self.ks = ks
        self.data: dict[bytes, Any] = {}
        self.words: defaultdict[int, dict[bytes, int]] = defaultdict(dict)

    def access_data(self, key: bytes) -> int:
        """Return a key's word, so that it can be carried over in a rename."""
        return self.words[hash(key) >> SHIFT][key]

    def set_access_data(self, key: bytes, word: int) -> None:
        """Set a key's word."""
        self.words[hash(key) >> SHIFT][key] = _shared(word)

    def idle_seconds(self, key: bytes) -> int:
        """Return the number of seconds since the key was last accessed."""
        ks, word = self.ks, self.access_data(key)
        return max(0, ks.lru_clock - (word if word >= _TIME_MIN else ks.lru_since))

    def set_idle_seconds(self, key: bytes, idle_s: int) -> None:
        """Set a key's idle time, for RESTORE ... IDLETIME."""
        self.set_access_data(key, max(_TIME_MIN, self.ks.lru_clock - idle_s))

    def frequency(self, key: bytes) -> int:
        """Return a key's LFU counter (0 to 255) with decay applied."""
        return self._decayed(self.access_data(key))

    def set_frequency(self, key: bytes, counter: int) -> None:
        """Set a key's LFU counter, for RESTORE ... FREQ."""
        self.set_access_data(key, self.ks.minutes << 8 | counter)

    def _decayed(self, word: int) -> int:
        if word >= _TIME_MIN:
            return LFU_INIT
        ks = self.ks
        elapsed = (ks.minutes - (word >> 8)) & LFU_MINUTES
        periods = elapsed // ks.lfu_decay_time if ks.lfu_decay_time else 0
        return (word & 0xFF) - periods if word & 0xFF > periods else 0

    def eviction_ranks(self, keys: Iterable[bytes]) -> list[int]:
        """Return the LRU time, or under an LFU policy the counter, of each key.

        A higher value means that the key was used more recently or more often.
        """
        words, minutes = self.words, self.ks.minutes
        found = [words[hash(key) >> SHIFT][key] for key in keys]
        if not self.ks.lfu:
            return found
        return [word & 0xFF if word >> 8 == minutes else self._decayed(word) for word in found]

    def _touch(self, key: bytes, is_write: bool = False) -> None:
        ks = self.ks
        if ks.touch_mode == TOUCH_LFU:
            words = self.words[hash(key) >> SHIFT]
            word = words[key]
            if word >> 8 != ks.minutes:
                word = words[key] = _shared(ks.minutes << 8 | self._decayed(word))
            if ks.rng.random() < ks.lfu_chances[word & 0xFF]:
                words[key] = _shared(word + 1)
        elif is_write and ks.touch_mode == TOUCH_LRM:
            self.words[hash(key) >> SHIFT][key] = ks.lru_clock

    def _new_word(self) -> int:
        """Return the word of a key that has just been created."""
        ks = self.ks
        return _shared(ks.minutes << 8 | LFU_INIT) if ks.lfu else ks.lru_clock
