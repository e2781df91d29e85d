"""A numbered database: keys with their values, expiry times and access data.

A database is a dict from key to value, plus a sparse dict from key to expiry time. A string is a
plain ``bytes``, ``bytearray`` or ``int``; the other values are small objects from
``pyredis.data.structures``. A small collection may be stored packed (``packing.py``): ``read`` and
``write`` unpack it, whereas ``peek``, ``read_no_touch`` and ``data`` give values only fit for
``type_of``.

As in Redis, a key is expired when ``now > deadline``, so PTTL can return 0. Expiry here is lazy: a
lookup deletes an expired key first, and records that as a separate effect within the current
execution unit. Active expiry is in ``expiry.py``.

RANDOMKEY, SCAN and sampling use a ``KeyIndex``, which is built on first use. The LRU times and LFU
counters are in ``access.py``.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeVar

from pyredis.data.datatypes.packed import PACKABLE_CLASSES, PACKED_CLASSES
from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.access import SHIFT, TOUCH_LRM, AccessTracker
from pyredis.data.keyspace.packing import Packer
from pyredis.data.keyspace.unit import UNWATCHED
from pyredis.data.structures.deadlines import Deadlines
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.index import KeyIndex
from pyredis.data.structures.strings import RawInteger
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng
    from pyredis.data.keyspace.keyspace import Keyspace
    from pyredis.data.keyspace.unit import Subkeys

Value = Any
T = TypeVar("T")

WRONGTYPE: Final = "WRONGTYPE Operation against a key holding the wrong kind of value"


_IMMUTABLE: Final = PACKED_CLASSES | {bytes, int}
_CONTENTS: Final = (
    *("data", "expires", "key_index", "expires_index", "expires_cursor", "ttl_mean_ms"),
    *("field_deadlines", "words", "ledger", "packer", "value_index"),
)


class ValueIndex(Protocol):
    """An index of keys by their values, such as that of time series by label.

    It may not be notified when a string overwrites a value, so its users must check each result.
    """

    def add(self, key: bytes, value: object) -> None:
        """Record the current value of a key."""

    def discard(self, key: bytes) -> None:
        """Forget a key."""


class Database(AccessTracker):
    """One numbered database. All methods are O(1) unless stated otherwise.

    ``data`` and ``expires`` may be read directly. Writes must use the methods, which keep indexes,
    expiry times, blocked clients and watchers consistent. The one exception: the value of a key
    that ``write`` has just returned may be replaced in ``data`` directly.
    """

    __slots__ = (
        "expires",
        "expires_cursor",
        "expires_index",
        "field_deadlines",
        "index",
        "key_index",
        "ledger",
        "packer",
        "ttl_mean_ms",
        "value_index",
        "waiting",
        "watched",
    )

    def __init__(self, ks: Keyspace, index: int) -> None:
        super().__init__(ks)
        self.index = index
        self.expires: dict[bytes, int] = {}
        self.key_index: KeyIndex | None = None
        self.expires_index: KeyIndex | None = None
        self.value_index: ValueIndex | None = None  # built by the first command that needs it
        self.watched: dict[bytes, set[Any]] = {}
        self.waiting: dict[bytes, dict[Any, None]] = {}
        self.expires_cursor = 0  # where the active expire cycle resumes
        self.ttl_mean_ms = 0.0  # its running estimate, 0 while no key has a TTL
        # Hashes with expiring fields, each with a lower bound of its next field expiry. An
        # overwritten key may stay listed until that time.
        self.field_deadlines = Deadlines()
        # The memory accounting of ``engine/memory/ledger.py``, or None while it is off.
        self.ledger: Any = None
        self.packer = Packer()

    # Look-up

    def read(self, key: bytes) -> Value | None:
        """Look up a key for reading, like Redis' ``lookupKeyRead``; None if missing or expired.

        Counts a keyspace hit or miss, and updates the key's LRU or LFU data.
        """
        ks = self.ks
        value = self.data.get(key)
        if value is None or (key in self.expires and self._expire_if_needed(key)):
            ks.misses += 1
            if ks.observed and "keymiss" not in ks.ignored:
                ks.unit.changes.append((self, key, "keymiss", ()))
                ks.work_pending = True
            return None
        ks.hits += 1
        if ks.touch_mode:
            self._touch(key)
        else:
            self.words[hash(key) >> SHIFT][key] = ks.lru_clock
        if type(value) is bytes or type(value) not in PACKED_CLASSES:
            return value
        return self.packer.unpack(self, key, value)

    def write(self, key: bytes) -> Value | None:
        """Look up a key for writing, without counting a hit or miss; None if missing or expired.

        On a writable replica an expired key is deleted, not only hidden.
        """
        value = self.data.get(key)
        if value is None:
            return None
        if key in self.expires and self._expire_if_needed(key):
            if self.ks.on_expiry is not None and key in self.data:
                self.delete_expired(key)
            return None
        if self.ks.touch_mode:
            self._touch(key, is_write=True)
        else:
            self.words[hash(key) >> SHIFT][key] = self.ks.lru_clock
        return self.packer.unpack(self, key, value) if type(value) in PACKED_CLASSES else value

    def read_no_touch(self, key: bytes) -> Value | None:
        """Look up a key for reading, without updating its LRU or LFU data."""
        ks = self.ks
        value = self.data.get(key)
        if value is None or (key in self.expires and self._expire_if_needed(key)):
            ks.misses += 1
            if ks.observed and "keymiss" not in ks.ignored:
                ks.unit.changes.append((self, key, "keymiss", ()))
                ks.work_pending = True
            return None
        ks.hits += 1
        return value

    def peek(self, key: bytes) -> Value | None:
        """Return a key's value, or None. The only side effect is the deletion of an expired key."""
        value = self.data.get(key)
        if value is None or (key in self.expires and self._expire_if_needed(key)):
            return None
        return value

    def read_as(self, key: bytes, kind: type[T]) -> T | None:
        """Look up a key for reading. Raises WRONGTYPE if its value is not of the class ``kind``."""
        value = self.read(key)
        if value is None or type(value) is kind:
            return value
        raise Error(WRONGTYPE)

    def write_as(self, key: bytes, kind: type[T]) -> T | None:
        """Look up a key for writing. Raises WRONGTYPE if its value is not of the class ``kind``."""
        value = self.write(key)
        if value is None or type(value) is kind:
            return value
        raise Error(WRONGTYPE)

    def write_or_create(self, key: bytes, kind: type[T], found: T | None = None) -> T:
        """Look up a key for writing, creating an empty value if it is missing. Raises WRONGTYPE.

        The caller must add an element before anything can fail, so that no empty value is left
        behind. A command that has looked the key up already passes the result as ``found``, so that
        LFU counts one access.
        """
        if found is not None and key in self.data:  # a hash is deleted when its last field expires
            return found
        value = self.write_as(key, kind)
        if value is None:
            value = kind()
            self.put(key, value)
        return value

    def read_string(self, key: bytes) -> bytes | bytearray | None:
        """Look up a string for reading; an integer is returned as digits. Raises WRONGTYPE."""
        return _as_bytes(self.read(key))

    def write_string(self, key: bytes) -> bytes | bytearray | None:
        """Look up a string for writing; an integer is returned as digits. Raises WRONGTYPE."""
        return _as_bytes(self.write(key))

    # Change

    def put(self, key: bytes, value: Value) -> None:
        """Set a key's value, keeping its TTL. The caller must then call ``changed``.

        The LFU counter is kept too, since the preceding lookup has already counted this access.
        """
        data = self.data
        if key in self.expires and self._expire_if_needed(key) and key in data:
            self.delete_expired(key)  # a replica only hides it; the new value must not get its TTL
        if self.ledger is not None:
            self.ledger.replaced(key, data.get(key), value)
        if type(value) in PACKABLE_CLASSES:
            self.packer.add(self, key)
        if self.value_index is not None:
            self.value_index.add(key, value)
        if key not in data:
            data[key] = value
            self._added(key)
        else:
            data[key] = value
            if not self.ks.touch_mode or self.ks.touch_mode == TOUCH_LRM:
                self.words[hash(key) >> SHIFT][key] = self.ks.lru_clock

    def replace(self, key: bytes, value: Value, keeps_ttl: bool = False) -> None:
        """Overwrite a key of any type and remove its TTL, as SET does. This counts as an access."""
        if self.ks.observed:
            self.overwritten(key, self.peek(key), value)
        if self.ks.touch_mode and key in self.data:
            self._touch(key)
        self.put(key, value)
        if key in self.expires and not keeps_ttl:
            self._drop_expiry(key)
        self.signal(key)  # clients may be blocked on the new value's type or on the old value

    def store(self, key: bytes, value: Value, event: str, when_ms: int = 0) -> None:
        """Set a key's value and record the change, in one call optimized for SET.

        The key expires at ``when_ms``. Without it, any TTL is removed.
        """
        ks, data = self.ks, self.data
        if key in self.expires and (not when_ms or self.expires[key] < ks.now_ms):
            self.replace(key, value, keeps_ttl=when_ms > 0)
        else:
            if ks.observed:
                self.overwritten(key, data.get(key), value)
            if self.ledger is not None:
                self.ledger.replaced(key, data.get(key), value)
                if self.value_index is not None:
                    self.value_index.discard(key)  # its entries would be uncounted memory
            if key in data:
                data[key] = value
                if ks.touch_mode:
                    self._touch(key, True)
                else:
                    self.words[hash(key) >> SHIFT][key] = ks.lru_clock
                if self.waiting:
                    self.signal(key)
            else:
                data[key] = value
                self._added(key)
        if when_ms:
            self.set_expiry(key, when_ms)
        if ks.observed:
            self.changed(key, event)
            if when_ms:
                self.changed(key, "expire", 0)
        else:
            ks.dirty += 1

    def store_all(self, keys: Sequence[bytes], values: Sequence[bytes], event: str) -> None:
        """Set each key to its value as SET does, in order. O(n)."""
        if not self._store_bulk(keys, values):
            for key, value in zip(keys, values, strict=True):
                self.store(key, value, event)

    def _store_bulk(self, keys: Sequence[bytes], values: Sequence[bytes]) -> bool:
        """Store many keys in bulk and return True, or do nothing and return False.

        The bulk path is refused if a key needs individual handling (TTL, notifications, blocked
        clients, LFU or memory accounting).
        """
        if (
            self.ks.observed
            or self.ks.touch_mode
            or (self.expires and not self.expires.keys().isdisjoint(keys))
            or (self.waiting and not self.waiting.keys().isdisjoint(keys))
            or (self.ledger is not None and not self.ledger.add_bulk(keys, values))
        ):
            return False
        ks = self.ks
        data = self.data
        before = len(data)
        words, clock = self.words, ks.lru_clock
        for key, value in zip(keys, values):  # noqa: B905 - the keyword costs as much as a key
            data[key] = value
            words[hash(key) >> SHIFT][key] = clock
        if self.key_index is not None and len(data) != before:
            # New keys are at the end of the dict, in insertion order.
            for key in reversed(list(islice(reversed(data), len(data) - before))):
                self.key_index.add(key)
        ks.dirty += len(keys)
        return True

    def remove(self, key: bytes) -> Value | None:
        """Delete a key with its TTL, and return its value, or None if it was missing.

        Expiry is not checked: callers look the key up first.
        """
        value = self.data.pop(key, None)
        if value is None:
            return None
        del self.words[hash(key) >> SHIFT][key]
        if key in self.expires:
            self._drop_expiry(key)
        if key in self.field_deadlines.when:
            self.field_deadlines.discard(key)
        if self.key_index is not None:
            self.key_index.discard(key)
        if self.value_index is not None:
            self.value_index.discard(key)
        if key in self.waiting:
            self.signal(key)  # a consumer group's readers learn that the key is gone
        if self.ledger is not None:
            self.ledger.removed(key, value)
        return value

    def changed(self, key: bytes, event: str, count: int = 1, subkeys: Subkeys = ()) -> None:
        """Record that ``count`` elements of ``key`` were modified, with the notification ``event``.

        A ``count`` of 0 emits the event without causing propagation, as for the "del" after an
        "lpop" or for an LTRIM that removed nothing. ``subkeys`` are the fields, for a hash.
        """
        ks = self.ks
        ks.dirty += count
        if ks.observed:
            if event not in ks.ignored or key in self.watched or key in ks.tracked:
                ks.unit.changes.append((self, key, event, subkeys))
                ks.work_pending = True
            elif ks.broadcast is not None and event not in UNWATCHED:
                ks.broadcast(key)
        if self.ledger is not None:
            self.ledger.changed(key)

    def overwritten(self, key: bytes, old: Value | None, new: Value) -> None:
        """Emit the events for a value that replaces ``old`` as a whole; none if that is None."""
        ks = self.ks
        if old is None or not ks.observed:
            return
        if "overwritten" not in ks.ignored:
            ks.unit.changes.append((self, key, "overwritten", ()))
            ks.work_pending = True
        if "type_changed" not in ks.ignored and type_of(old).name != type_of(new).name:
            ks.unit.changes.append((self, key, "type_changed", ()))
            ks.work_pending = True

    def changed_silently(self, key: bytes, count: int = 1) -> None:
        """Record a modification that emits no notification and does not affect WATCH.

        Redis treats changes inside a consumer group this way.
        """
        self.ks.dirty += count
        if self.ledger is not None:
            self.ledger.changed(key)

    def signal(self, key: bytes) -> None:
        """Mark ``key`` as ready, so that clients blocked on it are retried after this command."""
        if key in self.waiting:
            self.ks.ready[(self, key)] = None
            self.ks.work_pending = True

    # Time to live

    def expiry(self, key: bytes) -> int | None:
        """Return a key's absolute expiry time in Unix ms, or None if it has no TTL."""
        return self.expires.get(key)

    def set_expiry(self, key: bytes, when_ms: int) -> None:
        """Give an existing key an absolute expiry time in ms."""
        if key not in self.expires:
            if self.expires_index is not None:
                self.expires_index.add(key)
            if self.ledger is not None:
                self.ledger.expiry_added()
        self.expires[key] = when_ms
        ks = self.ks
        if ks.on_expiry is not None and not ks.ignore_expiry:
            ks.on_expiry(self, key, when_ms)

    def persist(self, key: bytes) -> bool:
        """Remove a key's TTL, and return whether it had one."""
        if key not in self.expires:
            return False
        self._drop_expiry(key)
        return True

    def track_field_expiry(self, key: bytes, value: Value) -> None:
        """Register a hash with the active expire cycle if any of its fields has a TTL.

        Call this after giving a field an earlier expiry time, or after storing a prebuilt value.
        """
        if type(value) is Hash and value.deadlines is not None:
            next_ms = value.deadlines.next_ms()
            listed_ms = self.field_deadlines.when.get(key)
            if next_ms is not None and (listed_ms is None or next_ms < listed_ms):
                self.field_deadlines.set(key, next_ms)

    def delete_expired(self, key: bytes) -> None:
        """Delete an expired key, count it, emit "expired" and propagate a DEL or UNLINK.

        ``ks.dirty`` is not incremented, because the running command did not make this change.
        """
        ks = self.ks
        value = self.remove(key)
        if ks.lazy_expire_unlink:
            ks.free(value)
        ks.expired += 1
        if ks.observed:
            ks.unit.changes.append((self, key, "expired", ()))
            ks.work_pending = True
        if ks.has_feeds:
            ks.propagate(self.index, ks.expire_argv(key), implied=True)

    def _expire_if_needed(self, key: bytes) -> bool:
        """Return whether a key with a TTL has expired, deleting it if this server may do so."""
        ks = self.ks
        if self.expires[key] >= ks.now_ms or ks.ignore_expiry or ks.shows_expired:
            return False
        if ks.may_expire:
            self.delete_expired(key)
        return True

    def is_expired(self, key: bytes) -> bool:
        """Return whether a key has expired, without deleting it."""
        when_ms = self.expires.get(key)
        return when_ms is not None and when_ms < self.ks.now_ms

    def _drop_expiry(self, key: bytes) -> None:
        del self.expires[key]
        if self.expires_index is not None:
            self.expires_index.discard(key)

    # Iteration

    def scan(self, cursor: int, count: int) -> tuple[int, list[bytes]]:
        """Return the next cursor and a page of keys for SCAN. The first use costs O(n)."""
        return self.indexed().scan(cursor, count)

    def random_key(self, rng: Rng) -> bytes | None:
        """Return a uniformly random unexpired key, or None if empty. The first use costs O(n).

        If expired keys may not be deleted and 100 samples were all expired, returns an expired key.
        """
        keys = self.indexed()
        for _ in range(100):
            key = keys.sample(rng)
            if key is None or key not in self.expires or not self._expire_if_needed(key):
                return key
        return key

    def indexed(self) -> KeyIndex:
        """Return the index of all keys, building it in O(n) on first use."""
        if self.key_index is None:
            self.key_index = KeyIndex(self.data)
        return self.key_index

    def expiring(self) -> KeyIndex:
        """Return the index of the keys with a TTL, building it in O(n) on first use."""
        if self.expires_index is None:
            self.expires_index = KeyIndex(self.expires)
        return self.expires_index

    def live_keys(self) -> list[bytes]:
        """Return a new list of all keys that are not expired. O(n)."""
        keys = list(self.data)
        if not self.expires or self.ks.ignore_expiry or self.ks.shows_expired:
            return keys
        expires, now_ms = self.expires, self.ks.now_ms
        return [key for key in keys if key not in expires or expires[key] >= now_ms]

    def clear(self) -> tuple[dict[bytes, Value], dict[bytes, int]]:
        """Empty the database, and return the old ``(data, expires)`` dicts for lazy freeing."""
        old = self.data, self.expires
        self.data, self.expires = {}, {}
        if self.ledger is not None:
            self.ledger.begin(self.data)
        self.key_index = self.expires_index = None
        self.value_index = None
        self.expires_cursor = 0
        self.ttl_mean_ms = 0.0
        self.field_deadlines = Deadlines()
        self.packer = Packer()
        self.words = defaultdict(dict)
        for key in self.waiting:
            if key in old[0]:
                self.signal(key)
        return old

    def adopt(
        self, data: dict[bytes, Value], expires: dict[bytes, int]
    ) -> tuple[dict[bytes, Value], dict[bytes, int]]:
        """Replace the contents with these dicts, and return the old ones as ``clear`` does. O(n).

        The database takes ownership of the dicts. All keys count as just accessed.
        """
        old = self.clear()
        self.data, self.expires = data, expires
        if self.ledger is not None:
            self.ledger.begin(data)
        words, word = self.words, self._new_word()
        for key, value in data.items():
            words[hash(key) >> SHIFT][key] = word
            if type(value) is Hash:
                self.track_field_expiry(key, value)
        for key in self.waiting:
            if key in data:
                self.signal(key)
        return old

    def copy_to(self, twin: Database) -> None:
        """Give an empty database a private copy of all that an RDB file records.

        O(keys + elements). Immutable strings and the elements of collections are shared.
        """
        twin.data = data = self.data.copy()
        if not _IMMUTABLE.issuperset(map(type, data.values())):
            for key, value in self.data.items():
                if type(value) not in _IMMUTABLE:
                    data[key] = type_of(value).copy(value)
        twin.expires = self.expires.copy()
        twin.words.update({number: words.copy() for number, words in self.words.items()})

    def exchange(self, other: Database) -> None:
        """Swap contents with ``other`` (SWAPDB). Watchers and blocked clients are not swapped."""
        for name in _CONTENTS:
            mine, theirs = getattr(self, name), getattr(other, name)
            if mine is not theirs:
                setattr(self, name, theirs)
                setattr(other, name, mine)
        for db in (self, other):
            for key in db.waiting:
                db.signal(key)

    def _added(self, key: bytes) -> None:
        ks = self.ks
        if self.key_index is not None:
            self.key_index.add(key)
        self.words[hash(key) >> SHIFT][key] = self._new_word() if ks.lfu else ks.lru_clock
        if self.waiting and key in self.waiting:
            self.signal(key)
        if ks.observed and "new" not in ks.ignored:
            ks.unit.changes.append((self, key, "new", ()))
            ks.work_pending = True

    def _check(self) -> None:
        """Assert the invariants that every method keeps."""
        assert self.expires.keys() <= self.data.keys()
        assert {key for words in self.words.values() for key in words} == self.data.keys()
        if self.key_index is not None:
            self.key_index._check(self.data.keys())
        if self.expires_index is not None:
            self.expires_index._check(self.expires.keys())
        for value in self.data.values():
            if not type_of(value).may_be_empty:
                assert type_of(value).length(value), "an empty collection was not deleted"
        self.field_deadlines._check()
        for key, value in self.data.items():
            if type(value) is Hash and value.deadlines:
                next_ms = value.deadlines.next_ms()
                assert next_ms is not None
                assert self.field_deadlines.when[key] <= next_ms, "field TTLs are not scheduled"


def _as_bytes(value: Value | None) -> bytes | bytearray | None:
    kind = type(value)
    if kind is bytes or kind is bytearray or value is None:
        return value
    if kind is int:
        return b"%d" % value
    if kind is RawInteger:
        return bytes(value)
    raise Error(WRONGTYPE)
