"""Normalization, quantization, projection and distances.

The stored bytes must equal those of Redis, which computes with 32-bit floats. So every operation
here is done in double precision and then rounded to single precision, which gives the same result,
and sums are formed in the order in which Redis forms them.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from array import array
from collections.abc import Callable, Iterable, Sequence
from itertools import repeat
from operator import add, mul
from typing import ClassVar, Final, NamedTuple

from pyredis.modules.sketches import from_bytes, to_bytes
from pyredis.protocol.resp import Error

DIMENSIONS_MAX: Final = 1 << 16
_WEIGHTS_MAX: Final = 1 << 19
_INT8_MAX: Final = 127

_dot: Final[Callable[[Iterable[float], Iterable[float]], float]] = getattr(
    math,
    "sumprod",  # since Python 3.12
    lambda first, second: sum(map(mul, first, second)),
)


def singles(numbers: Iterable[float]) -> array[float]:
    """Round numbers to single precision. Those that are too large become infinite."""
    return array("f", list(numbers))


def single(number: float) -> float:
    """Round a number to single precision."""
    return array("f", (number,))[0]


class Vector(NamedTuple):
    """A stored vector: its quantized direction, and the factors that restore its components."""

    data: bytes
    norm: float
    peak: float = 0.0
    """For 8-bit components, the magnitude that 127 stands for."""


def _normalized(values: array[float]) -> tuple[array[float], float]:
    """Return the unit vector and the norm. A zero vector stays as it is, with the norm 1."""
    squares = singles(map(mul, values, values))
    whole = len(values) // 4 * 4
    quads = squares[0:whole:4]
    for offset in (1, 2, 3):
        quads = singles(map(add, quads, squares[offset:whole:4]))
    total = singles((0.0,))
    for term in quads + squares[whole:]:
        total[0] += term
    if not total[0]:
        return values, 1.0
    norm = single(math.sqrt(total[0]))
    return singles([value / norm for value in values]), norm


class Quantization(ABC):
    """A format for the components of a unit vector."""

    name: ClassVar[bytes]

    def encode(self, values: array[float]) -> Vector:
        """Normalize and quantize a vector."""
        return self._quantize(*_normalized(values))

    def decode(self, vector: Vector, dimensions: int) -> array[float]:
        """Return an approximation of the values that ``encode`` was given."""
        return singles(map(mul, self.direction(vector, dimensions), repeat(vector.norm)))

    def distances(self, query: Vector, vectors: Sequence[Vector], dimensions: int) -> list[float]:
        """Return 1 - cosine for each vector: from 0 to 2, and 1 if a component is not finite."""
        found = singles(self._distances(query, vectors, dimensions))
        return [1.0 if math.isnan(each) else min(max(each, 0.0), 2.0) for each in found]

    @abstractmethod
    def size_bytes(self, dimensions: int) -> int:
        """Return the length of ``Vector.data``."""

    @abstractmethod
    def direction(self, vector: Vector, dimensions: int) -> Sequence[float]:
        """Return the components, scaled to a length that is about equal for all vectors."""

    @abstractmethod
    def _quantize(self, unit: array[float], norm: float) -> Vector: ...

    @abstractmethod
    def _distances(
        self, query: Vector, vectors: Sequence[Vector], dimensions: int
    ) -> Iterable[float]: ...


class _Floats(Quantization):
    name = b"f32"

    def size_bytes(self, dimensions: int) -> int:
        return 4 * dimensions

    def direction(self, vector: Vector, dimensions: int) -> Sequence[float]:
        return from_bytes("f", vector.data)

    def _quantize(self, unit: array[float], norm: float) -> Vector:
        return Vector(to_bytes(unit), norm)

    def _distances(
        self, query: Vector, vectors: Sequence[Vector], dimensions: int
    ) -> Iterable[float]:
        wanted = from_bytes("f", query.data).tolist()
        return [1 - _dot(wanted, from_bytes("f", vector.data)) for vector in vectors]


class _Bytes(Quantization):
    name = b"int8"

    def size_bytes(self, dimensions: int) -> int:
        return dimensions

    def direction(self, vector: Vector, dimensions: int) -> Sequence[float]:
        scaled = singles(map(mul, array("b", vector.data), repeat(vector.peak)))
        return singles([value / _INT8_MAX for value in scaled])

    def _quantize(self, unit: array[float], norm: float) -> Vector:
        peak = max(0.0, *map(abs, unit))  # max() skips a NaN unless it comes first
        scaled = singles(map(mul, unit, repeat(single(_INT8_MAX / peak) if peak else 0.0)))
        # Halves are rounded away from zero. What is not finite becomes 0.
        levels = [int(x + math.copysign(0.5, x)) if -128 < x < 128 else 0 for x in scaled]
        return Vector(array("b", levels).tobytes(), norm, peak)

    def _distances(
        self, query: Vector, vectors: Sequence[Vector], dimensions: int
    ) -> Iterable[float]:
        wanted = array("b", query.data).tolist()
        dots = singles([_dot(wanted, array("b", vector.data)) for vector in vectors])
        steps = singles([vector.peak / _INT8_MAX for vector in vectors])
        scales = singles(map(mul, steps, repeat(single(query.peak / _INT8_MAX))))
        return [1 - cosine for cosine in singles(map(mul, dots, scales))]


class _Bits(Quantization):
    """Only the sign of each component. The distance is twice the share of signs that differ."""

    name = b"bin"

    def size_bytes(self, dimensions: int) -> int:
        return (dimensions + 63) // 64 * 8

    def direction(self, vector: Vector, dimensions: int) -> Sequence[float]:
        return [1.0 if vector.data[at >> 3] >> (at & 7) & 1 else -1.0 for at in range(dimensions)]

    def decode(self, vector: Vector, dimensions: int) -> array[float]:
        return singles(self.direction(vector, dimensions))

    def _quantize(self, unit: array[float], norm: float) -> Vector:
        bits = int("".join(["1" if value > 0 else "0" for value in reversed(unit)]), 2)
        return Vector(bits.to_bytes(self.size_bytes(len(unit)), "little"), norm)

    def _distances(
        self, query: Vector, vectors: Sequence[Vector], dimensions: int
    ) -> Iterable[float]:
        wanted = int.from_bytes(query.data, "little")
        differences = (wanted ^ int.from_bytes(vector.data, "little") for vector in vectors)
        return [2 * bits.bit_count() / dimensions for bits in differences]


FLOATS: Final = _Floats()
BYTES: Final = _Bytes()
BITS: Final = _Bits()
QUANTIZATIONS: Final = (FLOATS, BYTES, BITS)
"""All formats, in the order of their numbers in RDB files."""


class Projection(NamedTuple):
    """A matrix of 32-bit floats, row by row, that maps vectors to fewer dimensions."""

    inputs: int
    matrix: bytes

    @classmethod
    def hadamard(cls, inputs: int, outputs: int) -> Projection:
        """Return the first rows of a Walsh-Hadamard matrix. Raises Error if it is too large.

        An entry is negative if its row and column numbers share an odd number of set bits.
        """
        _check_weights(inputs * outputs)
        scale = 1 / math.sqrt(inputs)
        rows = []
        for number in range(outputs):
            row = to_bytes(singles((scale,)))
            negated = to_bytes(singles((-scale,)))
            for bit in range((inputs - 1).bit_length()):
                tails = (negated, row) if number >> bit & 1 else (row, negated)
                row = row + tails[0]
                negated = negated + tails[1]
            rows.append(row[: 4 * inputs])
        return cls(inputs, b"".join(rows))

    def apply(self, values: array[float]) -> array[float]:
        """Return the projected vector. Raises Error if it does not fit, or is too costly."""
        if len(values) != self.inputs:
            raise Error(
                f"ERR Input dimension mismatch for projection - got {len(values)} "
                f"but projection expects {self.inputs}"
            )
        _check_weights(len(self.matrix) // 4)
        weights = from_bytes("f", self.matrix)
        sums = singles([0.0] * (len(weights) // self.inputs))
        for column, value in enumerate(values):
            terms = singles(map(mul, weights[column :: self.inputs], repeat(value)))
            sums = singles(map(add, sums, terms))
        return sums


def _check_weights(count: int) -> None:
    if count > _WEIGHTS_MAX:
        raise Error(f"ERR the input dimension times REDUCE cannot be more than {_WEIGHTS_MAX}")
