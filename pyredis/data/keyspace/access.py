"""Access data: when each key was last used (LRU), or how often it is used (LFU).

Redis stores the last access time or the LFU counter in each object's header. A ``bytes`` object has
no such field, so these are kept in an array of 32-bit words indexed by the key's hash, with at
least one word per key. Two keys that share a word both appear as recently used as the more recent
one, never less. The array grows by repetition (``words + words``), so every key finds its word
under the larger mask too. The smallest array takes 256 KB, so a database that has seen only a few
hundred keys uses a dict instead.

Under an LRM policy (least recently modified) only lookups for writing update that time. Unlike in
Redis, that includes a write command that turns out to change nothing.

LFU counters must be more accurate, because a key that inherited the counter of a hot key would
escape eviction for a long time. They are stored in two such arrays at different positions, and the
lower value counts: a count-min sketch (Cormode and Muthukrishnan) with two rows. A new key keeps
any counter above the initial value that it finds, so that it does not reset another key's.

Differs from Redis: BZPOPMIN, BZPOPMAX and BZMPOP count as one access, not two.
"""

from __future__ import annotations

from array import array
from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import cache
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from pyredis.data.keyspace.keyspace import Keyspace

# How a look-up marks the key as used.
TOUCH_LRU, TOUCH_LFU, TOUCH_NONE, TOUCH_LRM = 0, 1, 2, 3

LFU_INIT: Final = 5
LFU_MINUTES: Final = 0xFFFF  # the LFU clock has 16 bits
_WORDS_MIN: Final = 65536
_DICT_WORDS_MAX: Final = 512
_DICT_MASK: Final = (1 << 30) - 1  # CPython is fastest with integers of one 30-bit digit
_LFU_WORDS: Final = 4  # words per key in each array; 1 would raise the miss rate by 1.7 points


@cache
def lfu_chances(log_factor: int) -> tuple[float, ...]:
    """Return for each value of an LFU counter the probability that an access increments it.

    It falls as the counter grows (a Morris counter), and is 0 for the highest value.
    """
    return (*[1.0 / (max(0, counter - LFU_INIT) * log_factor + 1) for counter in range(255)], 0.0)


class AccessTracker:
    """The keys of a database with their access data. All methods are O(1) per key.

    This is the base class of ``Database`` and not a member of it, because every lookup writes an
    LRU time, and does so inline: ``self._words[hash(key) & self._mask] = ks.lru_clock``.
    """

    __slots__ = ("_mask", "_more_words", "_words", "_words_limit", "data", "ks")

    def __init__(self, ks: Keyspace) -> None:
        self.ks = ks
        self.data: dict[bytes, Any] = {}
        self._reset_words()

    def idle_seconds(self, key: bytes) -> int:
        """Return the number of seconds since the key was last accessed."""
        return max(0, self.ks.lru_clock - self._words[hash(key) & self._mask])

    def set_idle_seconds(self, key: bytes, idle_s: int) -> None:
        """Set a key's idle time, for RESTORE ... IDLETIME."""
        self._words[hash(key) & self._mask] = max(0, self.ks.lru_clock - idle_s)

    def frequency(self, key: bytes) -> int:
        """Return a key's LFU counter (0 to 255) with decay applied."""
        return self.eviction_ranks((hash(key),))[0]

    def set_frequency(self, key: bytes, counter: int) -> None:
        """Set a key's LFU counter, for RESTORE ... FREQ."""
        number, mask = hash(key), self._mask
        word = self.ks.minutes << 8 | counter
        self._words[number & mask] = self._more_words[number >> 32 & mask] = word

    def access_data(self, key: bytes) -> int:
        """Return a key's LRU time or LFU counter, so that it can be carried over in a rename."""
        return self.frequency(key) if self.ks.lfu else self._words[hash(key) & self._mask]

    def set_access_data(self, key: bytes, mark: int) -> None:
        """Set a key's LRU time or LFU counter to a value from ``access_data``."""
        if self.ks.lfu:
            self.set_frequency(key, mark)
        else:
            self._words[hash(key) & self._mask] = mark

    def _decayed(self, word: int) -> int:
        ks = self.ks
        elapsed = (ks.minutes - (word >> 8)) & LFU_MINUTES
        periods = elapsed // ks.lfu_decay_time if ks.lfu_decay_time else 0
        return (word & 0xFF) - periods if word & 0xFF > periods else 0

    def eviction_ranks(self, numbers: Iterable[int]) -> list[int]:
        """Return the LRU time, or under an LFU policy the counter, for each hash in ``numbers``.

        A higher value means that the key was used more recently or more often.
        """
        words, mask = self._words, self._mask
        if not self.ks.lfu:
            return [words[number & mask] for number in numbers]
        more_words, minutes = self._more_words, self.ks.minutes
        ranks = []
        for number in numbers:
            one, two = words[number & mask], more_words[number >> 32 & mask]
            if one >> 8 == two >> 8 == minutes:
                ranks.append((one if one < two else two) & 0xFF)
            else:
                ranks.append(min(self._decayed(one), self._decayed(two)))
        return ranks

    def _touch(self, key: bytes, is_write: bool = False) -> None:
        ks = self.ks
        if ks.touch_mode != TOUCH_LFU:
            if is_write and ks.touch_mode == TOUCH_LRM:
                self._words[hash(key) & self._mask] = ks.lru_clock
            return
        number = hash(key)
        at, also_at = number & self._mask, number >> 32 & self._mask
        lower = one = self._words[at]
        two = self._more_words[also_at]
        if one != two or one >> 8 != ks.minutes:
            if not one >> 8 == two >> 8 == ks.minutes:
                one = self._words[at] = ks.minutes << 8 | self._decayed(one)
                two = self._more_words[also_at] = ks.minutes << 8 | self._decayed(two)
            lower = one if one < two else two
        if ks.rng.random() < ks.lfu_chances[lower & 0xFF]:
            if one == lower:
                self._words[at] = lower + 1
            if two == lower:
                self._more_words[also_at] = lower + 1

    def _begin_counter(self, key: bytes) -> None:
        """Initialize a new key's LFU counter, without lowering those that it shares."""
        number, mask, time = hash(key), self._mask, self.ks.minutes << 8
        words = self._words
        for at in (number & mask, number >> 32 & mask):
            word = words[at]
            is_low = word & 0xFF <= LFU_INIT  # as most are, even without decay
            words[at] = time | (LFU_INIT if is_low else max(LFU_INIT, self._decayed(word)))
            words = self._more_words

    def _reset_words(self, initial: int = 0) -> None:
        """Reset the LRU/LFU data of all keys to ``initial``, in dicts indexed by key hash."""
        default: Callable[[], int] = (lambda: initial) if initial else int  # ``int`` costs nothing
        self._words: Any = defaultdict(default)
        self._more_words: Any = defaultdict(default)  # used only under an LFU policy
        self._mask = _DICT_MASK
        self._words_limit = 0

    def _grow_words(self, keys: int) -> None:
        """Grow the access data arrays to fit ``keys`` keys, preserving every key's value."""
        if not self._words_limit:  # they are dicts
            if keys <= _DICT_WORDS_MAX and len(self._words) <= _DICT_WORDS_MAX:
                return
            self._words = _as_array(self._words, _WORDS_MIN)
            self._more_words = _as_array(self._more_words, _WORDS_MIN if self.ks.lfu else 1)
        words_per_key = _LFU_WORDS if self.ks.lfu else 1
        size = max(_WORDS_MIN, 1 << (keys * words_per_key - 1).bit_length())
        self._words *= size // len(self._words)
        if self.ks.lfu:
            self._more_words *= size // len(self._more_words)
        self._mask = size - 1
        self._words_limit = size // words_per_key

    def reset_access_data(self) -> None:
        """Reset all keys to "just accessed", as is needed after a switch between LRU and LFU."""
        self._reset_words(self.ks.minutes << 8 | LFU_INIT if self.ks.lfu else self.ks.lru_clock)
        self._grow_words(len(self.data))


def _as_array(words: Any, size: int) -> array[int]:
    """Convert LRU/LFU data from a dict by key hash to an array; in a collision the higher wins."""
    converted = array("I", (words.default_factory(),)) * size
    for word, number in sorted([(word, number) for number, word in words.items()]):
        converted[number & (size - 1)] = word
    return converted
