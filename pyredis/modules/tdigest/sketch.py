"""The merging t-digest, and its ``DataType``. The saved fields are those of Redis:

    compression, minimum, maximum; capacity, merged and unmerged nodes, number of merges
    merged and unmerged weight; the mean of each merged node; the weight of each

There is no room for unmerged nodes, so buffered values are saved as nodes of weight 1. A merge
depends only on the nodes of both kinds together, so a loaded copy changes as the original does.
"""

import copy
import math
import sys
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, repeat
from operator import itemgetter
from typing import Any, Final

from pyredis.data.codec.module_data import Field, FieldReader, require
from pyredis.data.datatypes.base import Text
from pyredis.data.datatypes.registry import register
from pyredis.modules.family import OpaqueType
from pyredis.modules.sketches import OBJECT_BYTES

COMPRESSION_MAX: Final = 10_000
COUNT_MAX: Final = 1 << 52
"""The most observations; up to here a float holds every rank and half rank exactly."""

Centroid = tuple[float, int]
"""A mean and a weight."""

_MEAN: Final = itemgetter(0)
_NODE_BYTES: Final = 48  # with up to two points of the cached curve


def _between(low: float, high: float, share: float) -> float:
    """Interpolate without overflow, and without leaving the interval through rounding."""
    return min(high, max(low, low * (1 - share) + high * share))


class TDigest:
    """A t-digest of ``count`` finite numbers. A *position* is a rank from 0 to ``count``."""

    __slots__ = (
        "_curve", "buffer", "compression", "count", "high", "low", "means", "merges", "weights",
    )  # fmt: skip

    def __init__(self, compression: int) -> None:
        self.compression = compression
        self.means = array("d")
        self.weights = array("Q")
        self.buffer = array("d")
        self.low = math.inf
        self.high = -math.inf
        self.count = self.merges = 0
        self._curve: tuple[array[float], array[float]] | None = None

    @property
    def capacity(self) -> int:
        """The number of nodes that Redis allocates. They are merged when only one is left."""
        return 6 * self.compression + 10

    def centroids(self) -> list[Centroid]:
        """Return the centroids and the buffered values, by mean, and otherwise oldest first."""
        nodes = chain(zip(self.means, self.weights, strict=True), zip(self.buffer, repeat(1)))
        return sorted(nodes, key=_MEAN)

    def add(self, values: Sequence[float]) -> None:
        """Add observations."""
        self._curve = None
        self.low = min(self.low, min(values))
        self.high = max(self.high, max(values))
        at = 0
        while at < len(values):
            remaining = max(1, self.capacity - 1 - len(self.means) - len(self.buffer))
            part = values[at : at + remaining]
            self.buffer.extend(part)
            self.count += len(part)
            at += remaining
            if len(part) == remaining:
                self._merge(self.centroids())

    @classmethod
    def union(cls, compression: int, sources: dict[TDigest, int]) -> TDigest:
        """Return a digest of the observations of all sources, each repeated a number of times."""
        result = cls(compression)
        result.count = sum(source.count * times for source, times in sources.items())
        result.low = min(source.low for source in sources)
        result.high = max(source.high for source in sources)
        nodes = (
            (mean, weight * times)
            for source, times in sources.items()
            for mean, weight in source.centroids()
        )
        result._merge(sorted(nodes, key=_MEAN))
        return result

    def _merge(self, centroids: Iterable[Centroid]) -> None:
        """Replace the content with sorted centroids, joining neighbors while the bound allows."""
        means = array("d")
        weights = array("Q")
        scale = math.pi / self.compression
        total = self.count
        before = 0
        for mean, weight in centroids:
            if weights:
                joined = weights[-1] + weight
                after = before + joined
                # The bound is tightest at the end that is nearer to a tail.
                product = min(before * (total - before), after * (total - after))
                if joined <= scale * math.sqrt(product):
                    means[-1] = _between(means[-1], mean, weight / joined)
                    weights[-1] = joined
                    continue
                before += weights[-1]
            means.append(mean)
            weights.append(weight)
        self.means = means
        self.weights = weights
        self.buffer = array("d")
        self.merges = min(self.merges + 1, COUNT_MAX)  # ``load`` accepts no more

    def _points(self) -> tuple[array[float], array[float]]:
        """Return the positions and values of the points of the quantile function, both sorted."""
        if self._curve is None:
            positions = array("d", [0])
            values = array("d", [self.low])
            before = 0
            for mean, weight in self.centroids():
                # A single observation is exact, so it is a step, and is not interpolated.
                ends = (before, before + 1) if weight == 1 else (before + weight / 2,)
                positions.extend(ends)
                values.extend([mean] * len(ends))
                before += weight
            positions.append(before)
            values.append(self.high)
            self._curve = positions, values
        return self._curve

    def value_at(self, position: float) -> float:
        """Return the estimated value at a position. The digest must not be empty."""
        if not 0 < position < self.count:
            return self.low if position <= 0 else self.high
        positions, values = self._points()
        at = bisect_right(positions, position)
        share = (position - positions[at - 1]) / (positions[at] - positions[at - 1])
        return _between(values[at - 1], values[at], share)

    def position_of(self, value: float) -> float:
        """Estimate the number of smaller observations, plus half the number of equal ones."""
        if not self.low <= value <= self.high:
            return 0 if value < self.low else self.count
        positions, values = self._points()
        at = bisect_left(values, value)
        end = bisect_right(values, value)
        if at < end:
            return (positions[at] + positions[end - 1]) / 2
        # Halves cannot overflow when subtracted, but those of the smallest floats may be equal.
        span = values[at] / 2 - values[at - 1] / 2
        share = (value / 2 - values[at - 1] / 2) / span if span else 0.5
        return _between(positions[at - 1], positions[at], share)

    def mean_between(self, start: int, stop: int) -> float:
        """Estimate the mean of the observations between two different positions."""
        result = 0.0
        seen = 0
        before = 0
        for mean, weight in self.centroids():
            inside = min(stop, before + weight) - max(start, before)
            before += weight
            if inside > 0:
                seen += inside
                result = mean if seen == inside else _between(result, mean, inside / seen)
        return result

    @property
    def memory_bytes(self) -> int:
        """The memory of the digest, including what a read may cache."""
        return 3 * OBJECT_BYTES + _NODE_BYTES * (len(self.means) + len(self.buffer))

    def info(self) -> dict[bytes, int]:
        """Return the fields of TDIGEST.INFO."""
        return {
            b"Compression": self.compression,
            b"Capacity": self.capacity,
            b"Merged nodes": len(self.means),
            b"Unmerged nodes": len(self.buffer),
            b"Merged weight": self.count - len(self.buffer),
            b"Unmerged weight": len(self.buffer),
            b"Observations": self.count,
            b"Total compressions": self.merges,
            b"Memory usage": self.memory_bytes,
        }


class TDigestType(OpaqueType[TDigest]):
    name = b"TDIS-TYPE"
    classes = (TDigest,)

    def length(self, value: TDigest) -> int:
        return value.count

    def copy(self, value: TDigest) -> TDigest:
        clone = copy.copy(value)
        clone.buffer = value.buffer[:]  # the other arrays are replaced, never changed
        return clone

    def memory_bytes(self, value: TDigest, samples: int = 0) -> int:
        return value.memory_bytes

    def save(self, value: TDigest) -> Iterator[Field]:
        nodes = value.centroids()
        largest = sys.float_info.max
        yield from (float(value.compression), min(value.low, largest), max(value.high, -largest))
        yield from (value.capacity, len(nodes), 0, value.merges, float(value.count), 0.0)
        yield from (mean for mean, _ in nodes)
        yield from (float(weight) for _, weight in nodes)

    def load(self, fields: FieldReader, version: int) -> TDigest:
        compression = fields.double()
        low = fields.double()
        high = fields.double()
        require(1 <= compression < 1 << 31 and compression.is_integer(), "compression")
        value = TDigest(int(compression))
        capacity, nodes, unmerged, value.merges = fields.unsigneds(4)
        # With a compression of 1 or 2, a merge of very many values may exceed the capacity.
        require(capacity == value.capacity and nodes <= capacity + 100, "size of a t-digest")
        count = fields.double()
        unmerged_count = fields.double()
        value.means = array("d", [fields.double() for _ in range(nodes)])
        weights = [fields.double() for _ in range(nodes)]
        require(all(weight >= 1 and weight.is_integer() for weight in weights), "weight of a node")
        require(sum(weights) == count <= COUNT_MAX, "weight of a t-digest")
        require(unmerged == unmerged_count == 0 and value.merges <= COUNT_MAX, "t-digest")
        value.weights = array("Q", map(int, weights))
        value.count = int(count)
        if nodes:
            require(math.isfinite(low) and math.isfinite(high), "extremes of a t-digest")
            require(all(low <= mean <= high for mean in value.means), "mean of a node")
            value.low = low
            value.high = high
        return value

    def to_json(self, value: TDigest, text: Text) -> Any:
        centroids = [list(centroid) for centroid in value.centroids()]
        return {"compression": value.compression, "centroids": centroids}


register(TDigestType())
