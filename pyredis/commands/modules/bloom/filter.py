"""The scalable Bloom filter, and its data type record."""

from __future__ import annotations

import math
import struct
from dataclasses import astuple, dataclass
from typing import Any, Final, Self

from pyredis.commands.modules.filters import EXPANSION_MAX, Filter, FilterType
from pyredis.commands.modules.sketches import MODULUS, MULTIPLIER, check_size, hash_of, require
from pyredis.data.datatypes.base import Text
from pyredis.data.datatypes.registry import register
from pyredis.protocol.resp import Error

HASHES_MAX: Final = 64
"""This also limits the number of tables, since each has one hash more than the last."""

_HEADER: Final = struct.Struct("<dH")
_LAYER: Final = struct.Struct("<QBIQ")
_CAPACITY_MAX: Final = 1 << 40
_MARGIN: Final = 0.9  # the formula gives the mean rate; 2 % more bits keep most filters below it


@dataclass(slots=True)
class Layer:
    """The parameters of one table, and the number of items in it."""

    capacity: int
    hashes: int
    size_bytes: int
    count: int = 0

    @classmethod
    def sized(cls, capacity: int, error: float) -> Layer:
        """Return a layer that keeps the error rate when full. Raises Error."""
        if error < 2.0**-HASHES_MAX:
            raise Error(f"ERR the filter would need more than {HASHES_MAX} hash functions")
        hashes = max(1, round(-math.log2(error)))
        bits = -hashes * capacity / math.log(1 - (_MARGIN * min(error, 0.5)) ** (1 / hashes))
        return cls(capacity, hashes, 8 * math.ceil(bits / 64))


class BloomFilter(Filter):
    """A scalable Bloom filter; with an ``expansion`` of 0 it has only one table."""

    __slots__ = ("error", "expansion", "layers")

    def __init__(self, error: float, expansion: int) -> None:
        super().__init__()
        self.error = error
        self.expansion = expansion
        self.layers: list[Layer] = []

    def grow(self, capacity: int) -> None:
        """Add a table. Raises Error, and changes nothing, if that would exceed a limit."""
        share = 0.5 ** (len(self.layers) + 1) if self.expansion else 1.0
        layer = Layer.sized(capacity, self.error * share)
        check_size(self.table_bytes + layer.size_bytes)
        self.tables.append(bytearray(layer.size_bytes))
        self.layers.append(layer)

    def __len__(self) -> int:
        return sum(layer.count for layer in self.layers)

    def __contains__(self, item: bytes) -> bool:
        return self._has(hash_of(item))

    def _has(self, first: int) -> bool:
        for layer, table in zip(self.layers, self.tables, strict=True):
            state, bits = first, 8 * layer.size_bytes
            for _ in range(layer.hashes):
                state = state * MULTIPLIER % MODULUS
                bit = state % bits
                if not table[bit >> 3] >> (bit & 7) & 1:
                    break
            else:
                return True
        return False

    def add(self, item: bytes) -> bool:
        """Add an item, and return whether it was new. Raises Error if the filter cannot grow."""
        state = hash_of(item)
        if self._has(state):
            return False
        if self.layers[-1].count >= self.layers[-1].capacity:
            if not self.expansion:
                raise Error("ERR non scaling filter is full")
            self.grow(self.layers[-1].capacity * self.expansion)
        layer, table = self.layers[-1], self.tables[-1]
        bits = 8 * layer.size_bytes
        for _ in range(layer.hashes):
            state = state * MULTIPLIER % MODULUS
            bit = state % bits
            table[bit >> 3] |= 1 << (bit & 7)
        layer.count += 1
        return True

    def info(self) -> dict[bytes, int | None]:
        """Return the fields of BF.INFO."""
        return {
            b"Capacity": sum(layer.capacity for layer in self.layers),
            b"Size": self.memory_bytes,
            b"Number of filters": len(self.layers),
            b"Number of items inserted": len(self),
            b"Expansion rate": self.expansion or None,
        }

    def header(self) -> bytes:
        layers = (_LAYER.pack(*astuple(layer)) for layer in self.layers)
        return _HEADER.pack(self.error, self.expansion) + b"".join(layers)

    @classmethod
    def from_header(cls, header: bytes) -> tuple[Self, list[int]]:
        value = cls(*_HEADER.unpack_from(header))
        require(0 < value.error < 1 and value.expansion <= EXPANSION_MAX, "Bloom filter")
        require(len(header) <= _HEADER.size + HASHES_MAX * _LAYER.size, "number of tables")
        value.layers = [Layer(*fields) for fields in _LAYER.iter_unpack(header[_HEADER.size :])]
        for layer in value.layers:
            require(0 < layer.hashes <= HASHES_MAX and layer.size_bytes > 0, "Bloom filter")
            require(max(1, layer.count) <= layer.capacity <= _CAPACITY_MAX, "capacity")
        return value, [layer.size_bytes for layer in value.layers]


class BloomType(FilterType[BloomFilter]):
    name = b"MBbloom--"
    stored_name = "pyr-bloom"
    classes = (BloomFilter,)

    def to_json(self, value: BloomFilter, text: Text) -> Any:
        return {text(name): number for name, number in value.info().items()}


register(BloomType())
