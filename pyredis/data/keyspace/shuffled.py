"""An index that keeps its keys in a random order, with a cursor that visits them in *passes*.

Redis' active expire cycle moves a cursor through a hash table, and relies on two properties of
that order. Neighbors have nothing in common, so any run of keys is a fair sample of all. And a key
is not visited again until the others have had their turn, so the cursor goes where expired keys
have collected for the longest time. The order of insertion lacks the first property, since keys
that are written together tend to expire together. Independent random samples lack the second.

    order    [ not yet visited in this pass | visited ]
                                            ^ unvisited, which moves to the left

The order is the result of a Fisher-Yates shuffle, which is carried out one step at a time:

* A new key takes a random position, as it would in a hash table. The key that it displaces goes to
  the right end, where the next pass begins.
* The keys that the index starts with are shuffled by the first pass, since shuffling a million keys
  at once would stall the server. Each step of that pass takes a random unvisited key.

Keys move in both directions, so this index cannot serve SCAN.
"""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import Final

from pyredis.data.structures.index import KeyIndex

_POSITIONS_PER_KEY: Final = 20  # as many as Redis' expire cycle visits buckets


class ShuffledIndex(KeyIndex):
    """A ``KeyIndex`` in a random order, with a cursor of its own."""

    __slots__ = ("_is_first_pass", "_random", "unvisited")

    def __init__(self, keys: Iterable[bytes] = ()) -> None:
        """Index the given keys, which must be distinct. O(n)."""
        super().__init__(keys)
        self.unvisited = len(self.order)  # the number of positions that are left in this pass
        self._is_first_pass = True
        # Pages are taken by a timer. With the server's generator, the replies of a seeded server
        # to commands such as SPOP would depend on when that timer has fired.
        self._random = Random(0).random

    def add(self, key: bytes) -> None:
        """Record a new key, at a random position. O(1). The key must not be live already."""
        if key in self.stale:
            self.stale.remove(key)
            return
        order = self.order
        order.append(key)
        place = int(self._random() * len(order))
        order[-1] = order[place]
        order[place] = key

    def next_page(self, count: int) -> list[bytes]:
        """Return the next ``count`` live keys. O(count).

        A page is short or empty at the end of a pass, and among the stale entries of a mass expiry.
        """
        order = self.order
        if self.unvisited == 0:
            self.unvisited = len(order)
            self._is_first_pass = False
        self.unvisited = min(self.unvisited, len(order))  # stale entries may have been removed
        stop = max(0, self.unvisited - count * _POSITIONS_PER_KEY)
        page: list[bytes] = []
        while self.unvisited > stop and len(page) < count:
            last = self.unvisited - 1
            if self._is_first_pass:
                place = int(self._random() * self.unvisited)
                order[last], order[place] = order[place], order[last]
            if order[last] not in self.stale:
                page.append(order[last])
            self.unvisited = last
        return page
