"""The base class of sets and hashes: scanning, sampling and deadlines for the keys of a dict.

The dict preserves insertion order. A small collection is scanned in one page and sampled by
iterating to a random position. A large one builds a `KeyIndex` in O(n) on the first scan or sample,
and keeps it. "Small" refers to the encoding, not only to the current size, because iterating over a
dict that was once large stays slow after it has shrunk.

A hash's field or a set's member may have a *deadline*, its expiration time (HEXPIRE, SEXPIRE). The
`deadlines` structure is created for the first one and then kept, so other collections do not pay
for it. It only stores times: an expired key remains until `pyredis.data.keyspace.field_expiry`
removes it.

A subclass implements `remove`, `copy`, `_keys` and `_small`, and may override `listing`. It reports
every added or removed key to `index`, and every removed key to `deadlines`, unless these are None.
"""

from binascii import crc32
from collections.abc import Mapping
from itertools import islice
from random import Random
from typing import Any, Final

from pyredis.data.structures.deadlines import Deadlines
from pyredis.data.structures.index import KeyIndex
from pyredis.data.structures.scan_order import ScanHash

_FEW: Final = 512  # up to this many keys, iterating is cheaper than building an index


class Keyed:
    """A collection of distinct keys that can be scanned and randomly sampled."""

    __slots__ = ("deadlines", "index", "payload")

    def __init__(self) -> None:
        self.index: KeyIndex | None = None
        self.payload: int | None = None  # bytes used by the elements; see allocation.py
        self.deadlines: Deadlines[bytes] | None = None

    def __len__(self) -> int:
        """Return the number of keys."""
        return len(self._keys())

    def __contains__(self, key: bytes) -> bool:
        """Return whether the collection has a key, even an expired one."""
        return key in self._keys()

    # Deadlines

    def deadline(self, key: bytes) -> int | None:
        """Return the expiration time of a key as Unix time in ms, or None if it has none."""
        return None if self.deadlines is None else self.deadlines.when.get(key)

    def expect_deadlines(self) -> Deadlines[bytes]:
        """Switch to an encoding that supports deadlines (`listpackex`, if small); return them."""
        if self.deadlines is None:
            self.deadlines = Deadlines()
        return self.deadlines

    def set_deadline(self, key: bytes, when_ms: int) -> None:
        """Set the expiration time of an existing key, as Unix time in ms. O(log n)."""
        self.expect_deadlines().set(key, when_ms)

    def persist(self, key: bytes) -> bool:
        """Remove the expiration time of a key; return whether it had one."""
        return self.deadlines is not None and self.deadlines.discard(key)

    # Sampling and scanning

    def sample(self, rng: Random) -> bytes:
        """Return a uniformly random key. The collection must not be empty. O(1)."""
        index = self.index_for_sampling()
        if index is None:
            return self._nth(int(rng.random() * len(self._keys())))
        key = index.sample(rng)
        assert key is not None
        return key

    def sample_many(self, rng: Random, count: int) -> list[bytes]:
        """Return `count` random keys, sampled with replacement. O(count)."""
        index = self.index_for_sampling()
        if index is None:
            return rng.choices(list(self._keys()), k=count)
        return index.sample_many(rng, count)

    def sample_distinct(self, rng: Random, count: int) -> list[bytes]:
        """Return `count` distinct random keys, or all keys if there are fewer. O(count)."""
        keys = self._keys()
        if count >= len(keys):
            return self.listing()
        index = self.index_for_sampling()
        if index is None or count * 3 > len(keys):
            return rng.sample(list(keys), count)
        # count <= len / 3, so at least two draws in three yield a key not yet in `drawn`.
        drawn: dict[bytes, None] = {}
        while len(drawn) < count:
            drawn.update(dict.fromkeys(index.sample_many(rng, count - len(drawn))))
        return list(drawn)

    def scan(self, cursor: int, count: int, hash_of: ScanHash = crc32) -> tuple[int, list[bytes]]:
        """Return the next cursor (0 at the end) and a page of keys. `count` must be at least 1.

        A small collection is returned whole, regardless of the cursor. A large one uses
        `KeyIndex.scan`, which provides the SCAN guarantees.
        """
        if self._small():
            return 0, self.listing()
        if self.index is None:
            self.index = KeyIndex(self._keys())
        return self.index.scan(self._keys(), cursor, count, hash_of)

    def index_for_sampling(self) -> KeyIndex | None:
        """Return the index for random sampling, built on demand; None for a small collection."""
        if self.index is None and not (self._small() and len(self._keys()) <= _FEW):
            self.index = KeyIndex(self._keys())
        return self.index

    def _nth(self, place: int) -> bytes:
        return next(islice(self._keys(), place, None))

    # Implemented by subclasses

    def remove(self, key: bytes, /) -> bool:
        """Remove a key with its deadline; return whether it was there."""
        raise NotImplementedError

    def copy(self) -> Keyed:
        """Return an independent collection with the same contents and encoding. O(n)."""
        raise NotImplementedError

    def listing(self) -> list[bytes]:
        """Return the keys in the order in which Redis lists them. O(n)."""
        return list(self._keys())

    def _keys(self) -> Mapping[bytes, Any]:
        raise NotImplementedError

    def _small(self) -> bool:
        """Return whether the collection has a compact encoding, and thus was never large."""
        raise NotImplementedError
