"""The data: numbered databases of keys, each with a value and perhaps a time to live.

Representation. A database is a dict from key to value and a second, sparse one from key
to expiry time. Values are what CPython handles fastest for each type:

* strings are ``bytes``; a string that APPEND, SETRANGE or SETBIT changed is a
  ``bytearray`` (those then cost what they touch, and the encoding is ``raw``); a number
  that INCR made is an ``int``; a whole number that INCRBYFLOAT made is a ``Printed``;
* other types are small objects from ``pyredis.types``.

Idle times and LFU counters would cost a Redis object header a key. Python has no room
for that beside a ``bytes``, so they live in an array of 32-bit words indexed by the
key's hash, at least one word for every key. Two keys that share a word look as fresh as the
fresher of them; never staler. Growing the array is ``words + words``: every key finds
its own word in the upper half too.

LFU counters are wanted more exact: a key that came by one from a much used neighbour would
stay for long. So they are in two such arrays, at places that differ, and the lower one
counts: a count-min sketch (Cormode and Muthukrishnan) with two rows. A new key starts
with what it finds, if that is more than a new key's counter, lest a neighbour lose its own.

A key lives through the millisecond of its deadline: it is expired when ``now > deadline``, as in
Redis, so PTTL can reply 0. Expiry is lazy: a look-up that meets an expired key deletes it first,
as a unit of its own inside the running one. The active cycle is ``expiry.py``'s.

RANDOMKEY, SCAN and sampling go through a ``KeyIndex``, built at first use.
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeVar

from mypy_extensions import mypyc_attr

from pyredis.protocol.resp import Error
from pyredis.types.deadlines import Deadlines
from pyredis.types.hashes import Hash
from pyredis.types.index import KeyIndex

if TYPE_CHECKING:
    from pyredis.keyspace.keyspace import Keyspace
    from pyredis.ports.system import Rng

Value = Any
T = TypeVar("T")

WRONGTYPE: Final = "WRONGTYPE Operation against a key holding the wrong kind of value"


@mypyc_attr(native_class=False)
class Printed(bytes):
    """A string that looks like an integer, and whose encoding is that of other texts."""

    __slots__ = ()


STRING_TYPES: Final = frozenset((bytes, bytearray, int, Printed))
_BYTES_OR_NONE: Final = frozenset((bytes, type(None)))

# How a look-up marks the key as used.
TOUCH_LRU, TOUCH_LFU, TOUCH_NOT = 0, 1, 2

LFU_INIT: Final = 5
_WORDS_MIN: Final = 65536
_LFU_WORDS: Final = 4  # a key in each array; with one, 1.7 of 100 requests more miss the cache
_CONTENTS: Final = (
    *("data", "expires", "key_index", "expires_index", "expires_cursor", "ttl_mean_ms"),
    *("field_deadlines", "_words", "_more_words", "_mask", "_words_limit", "ledger"),
)
LFU_MINUTES: Final = 0xFFFF  # the LFU clock has 16 bits


def type_name(value: Value) -> bytes:
    """What TYPE says of a value."""
    if type(value) in STRING_TYPES:
        return b"string"
    name: bytes = value.type_name
    return name


class Hidden(Protocol):
    """Some keys of a database."""

    def __contains__(self, key: object) -> bool:
        """Whether a key is one of them."""

    def __len__(self) -> int:
        """How many there are."""

    def count_expiring(self) -> int:
        """How many of them have a TTL."""


class Database:
    """One numbered database. All methods are O(1) unless they say otherwise.

    ``data`` and ``expires`` may be read directly; writing goes through the methods,
    which keep index, expiries, waiters and watchers in step. Only the value of a key that
    ``write`` has just found may be replaced in ``data`` itself.
    """

    __slots__ = (
        "_mask",
        "_more_words",
        "_words",
        "_words_limit",
        "data",
        "expires",
        "expires_cursor",
        "expires_index",
        "field_deadlines",
        "hidden",
        "index",
        "key_index",
        "ks",
        "ledger",
        "ttl_mean_ms",
        "waiting",
        "watched",
    )

    def __init__(self, ks: Keyspace, index: int) -> None:
        self.ks = ks
        self.index = index
        self.data: dict[bytes, Value] = {}
        self.expires: dict[bytes, int] = {}
        self.key_index: KeyIndex | None = None
        self.expires_index: KeyIndex | None = None
        self.watched: dict[bytes, set[Any]] = {}
        self.waiting: dict[bytes, dict[Any, None]] = {}
        self.expires_cursor = 0  # where the active expire cycle goes on
        self.ttl_mean_ms = 0.0  # its running estimate, 0 while no key has a TTL
        # Hashes with fields that have a TTL, and no later than when to look at them. What was
        # written over may still be listed, until its time comes.
        self.field_deadlines = Deadlines()
        # Keys that do not count yet, or no more: no look-up by name gets to them, and whatever goes
        # through all keys leaves them out.
        self.hidden: Hidden | None = None
        # What the data weigh, while somebody keeps the account of ``memory/ledger.py``.
        self.ledger: Any = None
        self._reset_words()

    # Look-up

    def read(self, key: bytes) -> Value | None:
        """The value for a command that reads; counts a hit or a miss, marks the key used."""
        ks = self.ks
        value = self.data.get(key)
        if value is None or (key in self.expires and self._gone(key)):
            ks.misses += 1
            if ks.observed:
                ks.unit.changes.append((self, key, "keymiss"))
                ks.work_pending = True
            return None
        ks.hits += 1
        if ks.touch_mode:
            self._touch(key)
        else:
            self._words[hash(key) & self._mask] = ks.lru_clock
        return value

    def write(self, key: bytes) -> Value | None:
        """The value for a command that writes: as ``read``, without the counting.

        On a writable replica the writer finds expired keys deleted, not only hidden.
        """
        value = self.data.get(key)
        if value is None:
            return None
        if key in self.expires and self._gone(key):
            if self.ks.on_expiry is not None and key in self.data:
                self.delete_expired(key)
            return None
        if self.ks.touch_mode:
            self._touch(key)
        else:
            self._words[hash(key) & self._mask] = self.ks.lru_clock
        return value

    def look(self, key: bytes) -> Value | None:
        """The value for a command that asks about the key: ``read``, but it is not marked used."""
        ks = self.ks
        value = self.peek(key)
        if value is None:
            ks.misses += 1
            if ks.observed:
                ks.unit.changes.append((self, key, "keymiss"))
                ks.work_pending = True
            return None
        ks.hits += 1
        return value

    def peek(self, key: bytes) -> Value | None:
        """The value, leaving no trace but the deletion of an expired key."""
        value = self.data.get(key)
        if value is None or (key in self.expires and self._gone(key)):
            return None
        return value

    def read_as(self, key: bytes, kind: type[T]) -> T | None:
        """``read``, raising WRONGTYPE for a value of another type."""
        value = self.read(key)
        if value is None or type(value) is kind:
            return value
        raise Error(WRONGTYPE)

    def write_as(self, key: bytes, kind: type[T]) -> T | None:
        """``write``, raising WRONGTYPE for a value of another type."""
        value = self.write(key)
        if value is None or type(value) is kind:
            return value
        raise Error(WRONGTYPE)

    def obtain(self, key: bytes, kind: type[T]) -> T:
        """The value of that type, put in place empty when the key is missing.

        The caller fills it before anything can fail: no empty value may stay behind.
        """
        value = self.write_as(key, kind)
        if value is None:
            value = kind()
            self.put(key, value)
        return value

    def read_string(self, key: bytes) -> bytes | bytearray | None:
        """``read`` for strings, with numbers in their decimal form."""
        return _as_bytes(self.read(key))

    def write_string(self, key: bytes) -> bytes | bytearray | None:
        """``write`` for strings, with numbers in their decimal form."""
        return _as_bytes(self.write(key))

    def read_at_once(self, keys: list[bytes]) -> list[bytes | None] | None:
        """``read`` for each key, O(n), if nothing follows from it and all values are ``bytes``.

        Else nothing is done, and None returned.
        """
        if not self._are_plain(keys):
            return None
        values = list(map(self.data.get, keys))
        if not _BYTES_OR_NONE.issuperset(map(type, values)):
            return None
        ks = self.ks
        found = keys if all(values) else [key for key in keys if key in self.data]
        words, mask, clock = self._words, self._mask, ks.lru_clock
        for key in found:
            words[hash(key) & mask] = clock
        ks.hits += len(found)
        ks.misses += len(keys) - len(found)
        return values

    def _are_plain(self, keys: Sequence[bytes]) -> bool:
        """Whether none of the keys has a TTL, and using them changes only their idle times."""
        if self.ks.observed or self.ks.touch_mode:
            return False
        return not self.expires or self.expires.keys().isdisjoint(keys)

    # Change

    def put(self, key: bytes, value: Value) -> None:
        """Set the value; a TTL stays. The caller says ``changed`` with its event.

        An LFU counter stays too: the look-up before has counted this use.
        """
        data = self.data
        if key in self.expires and self._gone(key) and key in data:
            self.delete_expired(key)  # hidden on a replica, but a new value needs the place
        if self.ledger is not None:
            self.ledger.replaced(key, data.get(key), value)
        if key not in data:
            data[key] = value
            self._added(key)
        else:
            data[key] = value
            if not self.ks.touch_mode:
                self._words[hash(key) & self._mask] = self.ks.lru_clock

    def replace(self, key: bytes, value: Value) -> None:
        """Set the value and drop the TTL, as SET does. For an old key this counts as its use."""
        if self.ks.touch_mode and key in self.data:
            self._touch(key)
        self.put(key, value)
        if key in self.expires:
            self._drop_expiry(key)
        self.signal(key)  # some wait for a value of this type, some for the end of the old one

    def store(self, key: bytes, value: Value, event: str) -> None:
        """``replace`` and ``changed`` in one, for SET: the hot path does one look-up."""
        ks = self.ks
        if ks.observed or ks.touch_mode or key in self.expires:
            self.replace(key, value)
            self.changed(key, event)
            return
        data = self.data
        if self.ledger is not None:
            self.ledger.replaced(key, data.get(key), value)
        size = len(data)
        data[key] = value
        if len(data) != size:
            self._added(key)
        elif self.waiting and key in self.waiting:
            self.signal(key)
        self._words[hash(key) & self._mask] = ks.lru_clock
        ks.dirty += 1

    def store_all(self, keys: Sequence[bytes], values: Sequence[bytes], event: str) -> None:
        """``store`` for each key and its value in turn, O(n)."""
        if not self.store_at_once(keys, values):
            for key, value in zip(keys, values, strict=True):
                self.store(key, value, event)

    def store_at_once(self, keys: Sequence[bytes], values: Sequence[bytes]) -> bool:
        """``store_all`` if nothing follows from it; else nothing is done, and False returned."""
        if (
            not self._are_plain(keys)
            or (self.waiting and not self.waiting.keys().isdisjoint(keys))
            or (self.ledger is not None and not self.ledger.enter_at_once(keys, values, self.data))
        ):
            return False
        ks = self.ks
        data = self.data
        before = len(data)
        if before + len(keys) > self._words_limit:
            self._grow_words(before + len(keys))
        words, mask, clock = self._words, self._mask, ks.lru_clock
        for key, value in zip(keys, values):  # noqa: B905 - the keyword costs as much as a key
            data[key] = value
            words[hash(key) & mask] = clock
        if self.key_index is not None and len(data) != before:
            # New keys are at the end of the dict, in the order of their coming.
            for key in reversed(list(islice(reversed(data), len(data) - before))):
                self.key_index.add(key)
        ks.dirty += len(keys)
        return True

    def remove(self, key: bytes) -> Value | None:
        """Take the key out and return its value, None if it was missing. TTL goes too.

        No expiry check: callers look the key up first.
        """
        value = self.data.pop(key, None)
        if value is None:
            return None
        if key in self.expires:
            self._drop_expiry(key)
        if key in self.field_deadlines.when:
            self.field_deadlines.discard(key)
        if self.key_index is not None:
            self.key_index.discard(key)
        if key in self.waiting:
            self.signal(key)  # a consumer group's readers learn that the key is gone
        if self.ledger is not None:
            self.ledger.removed(key, value)
        return value

    def changed(self, key: bytes, event: str, count: int = 1) -> None:
        """Record that ``key`` was modified, ``count`` elements of it, under ``event``.

        With ``count`` 0 only the event is new (the "del" behind an "lpop"), and by itself
        nothing to propagate (an LTRIM that cut nothing off).
        """
        ks = self.ks
        ks.dirty += count
        if ks.observed:
            ks.unit.changes.append((self, key, event))
            ks.work_pending = True
        if self.ledger is not None:
            self.ledger.changed(key, self.data)

    def changed_unseen(self, key: bytes, count: int = 1) -> None:
        """Record a modification that has no event and is none to watchers.

        Redis treats what happens inside a consumer group so.
        """
        self.ks.dirty += count
        if self.ledger is not None:
            self.ledger.changed(key, self.data)

    def signal(self, key: bytes) -> None:
        """Let clients blocked on ``key`` look again once the running command is over."""
        if key in self.waiting:
            self.ks.ready[(self, key)] = None
            self.ks.work_pending = True

    # Time to live

    def expiry(self, key: bytes) -> int | None:
        """Absolute expiry time in ms, None without a TTL."""
        return self.expires.get(key)

    def set_expiry(self, key: bytes, when_ms: int) -> None:
        """Give an existing key an absolute expiry time in ms."""
        if self.expires_index is not None and key not in self.expires:
            self.expires_index.add(key)
        self.expires[key] = when_ms
        ks = self.ks
        if ks.on_expiry is not None and not ks.ignore_expiry:
            ks.on_expiry(self, key, when_ms)

    def persist(self, key: bytes) -> bool:
        """Take the TTL away; False if there was none."""
        if key not in self.expires:
            return False
        self._drop_expiry(key)
        return True

    def schedule(self, key: bytes, value: Value) -> None:
        """Have the active expire cycle see to the fields of a hash, if some have a TTL.

        For whoever gives a field an earlier time than it had, or a key a ready-made value.
        """
        if type(value) is Hash and value.deadlines is not None:
            next_ms = value.deadlines.next_ms()
            listed_ms = self.field_deadlines.when.get(key)
            if next_ms is not None and (listed_ms is None or next_ms < listed_ms):
                self.field_deadlines.set(key, next_ms)

    def delete_expired(self, key: bytes) -> None:
        """Delete an expired key: event, counter, and a DEL (UNLINK) to propagate.

        No change in the sense of ``ks.dirty``: time did it, no command.
        """
        ks = self.ks
        value = self.remove(key)
        if ks.lazy_expire_unlink:
            ks.free(value)
        ks.expired += 1
        if ks.observed:
            ks.unit.changes.append((self, key, "expired"))
            ks.work_pending = True
        if ks.has_feeds:
            ks.propagate(self.index, ks.expire_argv(key), implied=True)

    def _gone(self, key: bytes) -> bool:
        """Whether a key that has a TTL is past it; deletes it if this server may."""
        ks = self.ks
        if self.expires[key] >= ks.now_ms or ks.ignore_expiry:
            return False
        if ks.may_expire:
            self.delete_expired(key)
        return True

    def is_expired(self, key: bytes) -> bool:
        """Whether the key is expired, without deleting it."""
        when_ms = self.expires.get(key)
        return when_ms is not None and when_ms < self.ks.now_ms

    def _drop_expiry(self, key: bytes) -> None:
        del self.expires[key]
        if self.expires_index is not None:
            self.expires_index.discard(key)

    # Iteration

    def scan(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """The next keys for SCAN and the cursor to go on with. First use costs O(n)."""
        cursor, page = self.indexed().scan(cursor, count)
        return cursor, page if self.hidden is None else self._shown(page)

    def random_key(self, rng: Rng) -> bytes | None:
        """A live key, each equally likely. First use costs O(n)."""
        keys, hidden = self.indexed(), self.hidden
        for _ in range(100):
            key = keys.sample(rng)
            if hidden is not None and key in hidden:
                continue
            if key is None or key not in self.expires or not self._gone(key):
                return key
        # So many misses happen only where expired keys may not be deleted, or most are hidden.
        return key if hidden is None else next(iter(self.live_keys()), None)

    def indexed(self) -> KeyIndex:
        """The index over all keys. First use costs O(n)."""
        if self.key_index is None:
            self.key_index = KeyIndex(self.data)
        return self.key_index

    def expiring(self) -> KeyIndex:
        """The index over keys with a TTL. First use costs O(n)."""
        if self.expires_index is None:
            self.expires_index = KeyIndex(self.expires)
        return self.expires_index

    def live_keys(self) -> list[bytes]:
        """All keys that have not expired; a copy, O(n)."""
        keys = list(self.data) if self.hidden is None else self._shown(self.data)
        if not self.expires or self.ks.ignore_expiry:
            return keys
        expires, now_ms = self.expires, self.ks.now_ms
        return [key for key in keys if key not in expires or expires[key] >= now_ms]

    def hides(self, key: bytes) -> bool:
        """Whether a key is among the hidden ones."""
        return self.hidden is not None and key in self.hidden

    def count_expiring(self) -> int:
        """How many keys have a TTL, without the hidden ones."""
        return len(self.expires) - (0 if self.hidden is None else self.hidden.count_expiring())

    def _shown(self, keys: Iterable[bytes]) -> list[bytes]:
        hidden = self.hidden
        return [key for key in keys if hidden is None or key not in hidden]

    def count(self) -> int:
        """How many keys there are, with those that are expired but not yet deleted."""
        return len(self.data) - (0 if self.hidden is None else len(self.hidden))

    def clear(self) -> tuple[dict[bytes, Value], dict[bytes, int]]:
        """Empty the database; returns the old dicts so that they can be freed slowly."""
        old = self.data, self.expires
        self.data, self.expires = {}, {}
        if self.ledger is not None:
            self.ledger.begin(self.data)
        self.key_index = self.expires_index = None
        self.expires_cursor = 0
        self.ttl_mean_ms = 0.0
        self.field_deadlines = Deadlines()
        self._reset_words()
        for key in self.waiting:
            if key in old[0]:
                self.signal(key)
        return old

    def adopt(
        self, data: dict[bytes, Value], expires: dict[bytes, int]
    ) -> tuple[dict[bytes, Value], dict[bytes, int]]:
        """Hold these keys in place of what is here; returns the old dicts, as ``clear`` does.

        The dicts become the database's own. All keys count as just used.
        """
        old = self.clear()
        self.data, self.expires = data, expires
        if self.ledger is not None:
            self.ledger.begin(data)
        self.forget_use()
        for key, value in data.items():
            if type(value) is Hash:
                self.schedule(key, value)
        for key in self.waiting:
            if key in data:
                self.signal(key)
        return old

    def exchange(self, other: Database) -> None:
        """SWAPDB: the contents change places; watchers and waiters stay with the number."""
        for name in _CONTENTS:
            mine, theirs = getattr(self, name), getattr(other, name)
            setattr(self, name, theirs)
            setattr(other, name, mine)
        for db in (self, other):
            for key in db.waiting:
                db.signal(key)

    # Use marks

    def idle_seconds(self, key: bytes) -> int:
        """Seconds since the key was last used."""
        return max(0, self.ks.lru_clock - self._words[hash(key) & self._mask])

    def set_idle_seconds(self, key: bytes, idle_s: int) -> None:
        """RESTORE's IDLETIME."""
        self._words[hash(key) & self._mask] = max(0, self.ks.lru_clock - idle_s)

    def frequency(self, key: bytes) -> int:
        """The LFU counter, 0 to 255, after the decay that is due."""
        return self.use_ranks((hash(key),))[0]

    def set_frequency(self, key: bytes, counter: int) -> None:
        """RESTORE's FREQ."""
        number, mask = hash(key), self._mask
        word = self.ks.minutes << 8 | counter
        self._words[number & mask] = self._more_words[number >> 32 & mask] = word

    def use_mark(self, key: bytes) -> int:
        """The key's idle clock or use counter, to be handed on when it gets another name."""
        return self.use_ranks((hash(key),))[0]

    def set_use_mark(self, key: bytes, mark: int) -> None:
        """Give a key the mark it had elsewhere."""
        if self.ks.lfu:
            self.set_frequency(key, mark)
        else:
            self._words[hash(key) & self._mask] = mark

    def _decayed(self, word: int) -> int:
        ks = self.ks
        elapsed = (ks.minutes - (word >> 8)) & LFU_MINUTES
        periods = elapsed // ks.lfu_decay_time if ks.lfu_decay_time else 0
        return max(0, (word & 0xFF) - periods)

    def use_ranks(self, numbers: Iterable[int]) -> list[int]:
        """What grows with how recently, or under an LFU policy how often, keys were used.

        The keys are given by their hashes.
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

    def _touch(self, key: bytes) -> None:
        ks = self.ks
        if ks.touch_mode == TOUCH_NOT:
            return
        number, mask, minutes = hash(key), self._mask, ks.minutes
        words, more_words = self._words, self._more_words
        at, also_at = number & mask, number >> 32 & mask
        one, two = words[at], more_words[also_at]
        if not one >> 8 == two >> 8 == minutes:
            one = minutes << 8 | self._decayed(one)
            two = minutes << 8 | self._decayed(two)
            words[at], more_words[also_at] = one, two
        lower = one if one < two else two
        counter = lower & 0xFF
        # Morris counter: the larger it is, the rarer it grows.
        base = counter - LFU_INIT if counter > LFU_INIT else 0
        if counter < 255 and ks.rng.random() < 1.0 / (base * ks.lfu_log_factor + 1):
            if one == lower:
                words[at] = lower + 1
            if two == lower:
                more_words[also_at] = lower + 1

    def _begin_counter(self, key: bytes) -> None:
        """Give a key the counter of a new one, where its words do not have more."""
        number, mask, time = hash(key), self._mask, self.ks.minutes << 8
        words = self._words
        for at in (number & mask, number >> 32 & mask):
            words[at] = time | max(LFU_INIT, self._decayed(words[at]))
            words = self._more_words

    def _added(self, key: bytes) -> None:
        ks = self.ks
        if self.key_index is not None:
            self.key_index.add(key)
        if len(self.data) > self._words_limit:
            self._grow_words(len(self.data))
        if ks.lfu:
            self._begin_counter(key)
        else:
            self._words[hash(key) & self._mask] = ks.lru_clock
        if self.waiting and key in self.waiting:
            self.signal(key)
        if ks.observed:
            ks.unit.changes.append((self, key, "new"))
            ks.work_pending = True

    def _reset_words(self) -> None:
        self._words = array("I", (0,))
        self._more_words = array("I", (0,))  # as large under an LFU policy
        self._mask = 0
        self._words_limit = 0

    def _grow_words(self, keys: int) -> None:
        """Have enough words for so many keys; each keeps its mark."""
        words_a_key = _LFU_WORDS if self.ks.lfu else 1
        size = max(_WORDS_MIN, 1 << (keys * words_a_key - 1).bit_length())
        self._words *= size // len(self._words)
        if self.ks.lfu:
            self._more_words *= size // len(self._more_words)
        self._mask = size - 1
        self._words_limit = size // words_a_key

    def forget_use(self) -> None:
        """Every key counts as used now: the meaning of the words has changed with the policy."""
        self._reset_words()
        if self.data:
            word = self.ks.minutes << 8 | LFU_INIT if self.ks.lfu else self.ks.lru_clock
            self._words[0] = self._more_words[0] = word
            self._grow_words(len(self.data))

    def _check(self) -> None:
        """Assert the invariants that every method keeps."""
        assert self.expires.keys() <= self.data.keys()
        if self.key_index is not None:
            self.key_index._check(self.data.keys())
        if self.expires_index is not None:
            self.expires_index._check(self.expires.keys())
        for value in self.data.values():
            if type(value) not in STRING_TYPES and not getattr(value, "may_be_empty", False):
                assert len(value) > 0, "an empty container stayed behind"
        self.field_deadlines._check()
        for key, value in self.data.items():
            if type(value) is Hash and value.deadlines:
                next_ms = value.deadlines.next_ms()
                assert next_ms is not None
                assert self.field_deadlines.when[key] <= next_ms, "fields that nobody will expire"


def _as_bytes(value: Value | None) -> bytes | bytearray | None:
    kind = type(value)
    if kind is bytes or kind is bytearray or value is None:
        return value
    if kind is int:
        return b"%d" % value
    if kind is Printed:
        return bytes(value)
    raise Error(WRONGTYPE)
