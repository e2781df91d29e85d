"""The count-min sketch, and its data type record."""

from __future__ import annotations

from array import array
from collections.abc import Iterator, Mapping
from typing import Any, Final

from pyredis.commands.modules.family import OpaqueType
from pyredis.commands.modules.sketches import (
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

DEPTH_MAX: Final = 32
COUNT_MAX: Final = (1 << 63) - 1
COUNTER_BYTES: Final = 8


class CountMin:
    """A count-min sketch. Each row adds up to ``count``, so no counter overflows before it does."""

    __slots__ = ("count", "counters", "depth", "width")

    def __init__(self, width: int, depth: int, counters: array[int], count: int = 0) -> None:
        self.width, self.depth, self.counters, self.count = width, depth, counters, count

    def add(self, item: bytes, increment: int) -> int:
        """Count an item, and return its new estimate."""
        counters, cells = self.counters, cells_of(hash_of(item), self.width, self.depth)
        for cell in cells:
            counters[cell] += increment
        self.count += increment
        return min(map(counters.__getitem__, cells))

    def estimate(self, item: bytes) -> int:
        """Return an upper bound of an item's count."""
        return min(map(self.counters.__getitem__, cells_of(hash_of(item), self.width, self.depth)))

    def assign_sum(self, weights: Mapping[CountMin, int]) -> None:
        """Become the weighted sum of sketches with the same dimensions.

        Raises OverflowError, and changes nothing, if a counter could be too large or is negative.
        """
        if sum(abs(weight) * each.count for each, weight in weights.items()) > COUNT_MAX:
            raise OverflowError
        # As digits of one long integer in base 2^64, all counters are added in a single operation.
        total = sum(
            weight * int.from_bytes(to_bytes(each.counters), "little")
            for each, weight in weights.items()
        )
        data = total.to_bytes(COUNTER_BYTES * len(self.counters), "little")
        if not data[COUNTER_BYTES - 1 :: COUNTER_BYTES].isascii():  # a sign bit is set
            raise OverflowError
        self.count = sum(weight * each.count for each, weight in weights.items())
        self.counters = from_bytes("Q", data)

    def info(self) -> dict[bytes, int]:
        """Return the fields of CMS.INFO."""
        return {b"width": self.width, b"depth": self.depth, b"count": self.count}


class CountMinType(OpaqueType[CountMin]):
    name = b"CMSk-TYPE"
    stored_name = "pyr-cmsk-"
    classes = (CountMin,)

    def length(self, value: CountMin) -> int:
        return len(value.counters)

    def copy(self, value: CountMin) -> CountMin:
        return CountMin(value.width, value.depth, value.counters[:], value.count)

    def memory_bytes(self, value: CountMin, samples: int = 0) -> int:
        return OBJECT_BYTES + COUNTER_BYTES * len(value.counters)

    def save(self, value: CountMin) -> Iterator[Field]:
        yield from (value.width, value.depth, value.count, to_bytes(value.counters))

    def load(self, fields: FieldReader, version: int) -> CountMin:
        width, depth, count = fields.unsigned(), fields.unsigned(), fields.unsigned()
        counters = from_bytes("Q", fields.string())
        require(depth <= DEPTH_MAX and 0 < width * depth == len(counters), "dimensions of a sketch")
        sums = {sum(counters[row : row + width]) for row in range(0, len(counters), width)}
        require(sums == {count} and count <= COUNT_MAX, "total count of a sketch")
        return CountMin(width, depth, counters, count)

    def to_json(self, value: CountMin, text: Text) -> Any:
        return {text(name): number for name, number in value.info().items()}


register(CountMinType())
