"""The HeavyKeeper sketch with its heap, and its data type record."""

from __future__ import annotations

import copy
import math
from array import array
from collections.abc import Iterator
from typing import Any, Final

from pyredis.commands.modules.family import OpaqueType
from pyredis.commands.modules.sketches import (
    MODULUS,
    MULTIPLIER,
    OBJECT_BYTES,
    cells_of,
    from_bytes,
    hash_of,
    require,
    to_bytes,
)
from pyredis.data.codec.module_data import Field, FieldReader
from pyredis.data.datatypes.base import Text
from pyredis.data.datatypes.registry import register
from pyredis.data.structures.weight import weight

K_MAX: Final = 100_000
DEPTH_MAX: Final = 32
BUCKET_BYTES: Final = 16

_COUNT_MAX: Final = 1 << 62
_SLOT_BYTES: Final = 8
_ENTRY_BYTES: Final = 160  # a tuple, two integers and an entry of a dict
_UNUSED: Final = (0, b"")


class TopK:
    """A Top-K sketch. ``heap`` always has k entries (count, item); unused ones have the count 0."""

    __slots__ = (
        "counts", "decay", "depth", "entries_bytes", "heap", "owners", "places", "state", "width",
    )  # fmt: skip

    def __init__(self, k: int, width: int, depth: int, decay: float) -> None:
        self.width, self.depth, self.decay = width, depth, decay
        self.owners = array("Q", [0]) * (width * depth)  # the fingerprint in each bucket
        self.counts = self.owners[:]
        self.heap: list[tuple[int, bytes]] = [_UNUSED] * k
        self.places: dict[bytes, int] = {}  # the index of each item in ``heap``
        self.entries_bytes = 0
        self.state = 1

    def estimate(self, item: bytes) -> int:
        """Return a lower bound of an item's count."""
        owner = hash_of(item)
        cells = cells_of(owner, self.width, self.depth)
        return max((self.counts[cell] for cell in cells if self.owners[cell] == owner), default=0)

    def add(self, item: bytes, increment: int) -> bytes | None:
        """Count an item, and return the item that it expels from the top k, if any."""
        owner, owners, counts, estimate = hash_of(item), self.owners, self.counts, 0
        for cell in cells_of(owner, self.width, self.depth):
            count = counts[cell]
            if count == 0 or owners[cell] == owner:
                count = min(count + increment, _COUNT_MAX)
            elif (left := self._decayed(count, increment)) > 0:
                counts[cell] = left
                continue
            else:
                count = max(1, increment + 1 - self._arrivals_to_clear(count))
            owners[cell], counts[cell] = owner, count
            estimate = max(estimate, count)
        return self._rank(item, estimate) if estimate >= max(1, self.heap[0][0]) else None

    def _decayed(self, count: int, arrivals: int) -> int:
        """Return what is left of a bucket's count after arrivals of other items. O(1)."""
        decay = self.decay
        if decay == 1:
            return count - arrivals
        if arrivals == 1:
            loss = decay**count
        else:
            # Each arrival lowers decay^-count by 1 - decay on average, so no loop is needed.
            share = arrivals * (1 - decay) * decay**count
            loss = count if share >= 1 else math.log1p(-share) / math.log(decay)
        self.state = self.state * MULTIPLIER % MODULUS
        return count - int(loss + (self.state >> 29) / (1 << 32))

    def _arrivals_to_clear(self, count: int) -> int:
        """Return the expected number of arrivals that decay a count to zero."""
        if self.decay == 1:
            return count
        return round((1 / max(self.decay**count, 1e-18) - 1) / (1 - self.decay))

    def _rank(self, item: bytes, count: int) -> bytes | None:
        """Update an item in the heap, or put it in place of the smallest and return that."""
        heap, places, expelled = self.heap, self.places, None
        at = places.get(item)
        if at is None:
            at = 0
            if heap[0][0]:
                expelled = heap[0][1]
                del places[expelled]
                self.entries_bytes -= _ENTRY_BYTES + weight(expelled)
            self.entries_bytes += _ENTRY_BYTES + weight(item)
        count = max(count, heap[at][0])  # an earlier estimate is still a lower bound
        # Among equal counts the entry sinks, so that the one that waited longest is expelled next.
        while (child := 2 * at + 1) < len(heap):
            if child + 1 < len(heap) and heap[child + 1][0] < heap[child][0]:
                child += 1
            if heap[child][0] > count:
                break
            heap[at] = heap[child]
            if heap[at][0]:
                places[heap[at][1]] = at
            at = child
        heap[at], places[item] = (count, item), at
        return expelled

    def top(self) -> list[tuple[int, bytes]]:
        """Return (count, item) for the top items, from the most frequent."""
        return sorted((entry for entry in self.heap if entry[0]), key=lambda entry: -entry[0])

    def info(self) -> dict[bytes, float]:
        """Return the fields of TOPK.INFO."""
        k = len(self.heap)
        return {b"k": k, b"width": self.width, b"depth": self.depth, b"decay": self.decay}


class TopKType(OpaqueType[TopK]):
    name = b"TopK-TYPE"
    stored_name = "pyr-topk-"
    classes = (TopK,)

    def length(self, value: TopK) -> int:
        return len(value.places)

    def copy(self, value: TopK) -> TopK:
        twin = copy.copy(value)
        twin.owners, twin.counts = value.owners[:], value.counts[:]
        twin.heap, twin.places = value.heap[:], dict(value.places)
        return twin

    def memory_bytes(self, value: TopK, samples: int = 0) -> int:
        tables = BUCKET_BYTES * len(value.counts) + _SLOT_BYTES * len(value.heap)
        return 3 * OBJECT_BYTES + tables + value.entries_bytes

    def free_effort(self, value: TopK) -> int:
        return len(value.places)

    def save(self, value: TopK) -> Iterator[Field]:
        yield from (len(value.heap), value.width, value.depth, value.decay, value.state)
        yield from (to_bytes(value.owners), to_bytes(value.counts))
        for entry in value.heap:
            yield from entry

    def load(self, fields: FieldReader, version: int) -> TopK:
        k, width, depth = fields.unsigned(), fields.unsigned(), fields.unsigned()
        decay, state = fields.double(), fields.unsigned()
        owners, counts = from_bytes("Q", fields.string()), from_bytes("Q", fields.string())
        require(0 < k <= K_MAX and 0 < decay <= 1 and 0 < state < MODULUS, "Top-K parameters")
        require(depth <= DEPTH_MAX and 0 < width * depth == len(owners) == len(counts), "matrix")
        require(max(counts) <= _COUNT_MAX, "Top-K count")
        value = TopK(k, width, depth, decay)
        value.owners, value.counts, value.state = owners, counts, state
        for at in range(k):
            count, item = value.heap[at] = fields.unsigned(), fields.string()
            require(value.heap[max(0, at - 1) // 2][0] <= count <= _COUNT_MAX, "Top-K heap")
            require(item not in value.places if count else not item, "Top-K item")
            if count:
                value.places[item] = at
                value.entries_bytes += _ENTRY_BYTES + weight(item)
        return value

    def to_json(self, value: TopK, text: Text) -> Any:
        fields = {text(name): number for name, number in value.info().items()}
        return {**fields, "top": {text(item): count for count, item in value.top()}}


register(TopKType())
