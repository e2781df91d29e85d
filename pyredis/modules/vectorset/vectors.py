"""Normalization, quantization, projection and distances.

The stored bytes must equal those of Redis on every processor. So they are computed with 32-bit
floats, one operation at a time, and sums are formed in Redis' order: ``cumsum`` adds from left to
right, whereas ``sum`` and ``dot`` choose an order of their own.
"""

import math
from abc import ABC, abstractmethod
from array import array
from collections.abc import Callable, Iterable
from typing import Any, ClassVar, Final, NamedTuple

from pyredis.commands.numerics import load_numpy
from pyredis.modules.sketches import to_bytes
from pyredis.protocol.resp import Error

DIMENSIONS_MAX: Final = 1 << 16
_WEIGHTS_MAX: Final = 1 << 19
_INT8_MAX: Final = 127
_BLOCK_BYTES: Final = 1 << 17  # a search copies this much at a time, which fits into a cache
_BIT_COUNTS: Final = bytes(map(int.bit_count, range(256)))


class _Numpy:
    """Imports numpy on first use. COMMAND, which many clients send, imports this module."""

    def __getattr__(self, name: str) -> Any:
        found = vars(self)[name] = getattr(load_numpy(), name)
        return found


np: Final = _Numpy()
type Array = Any  # a numpy array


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


class Vectors:
    """Vectors of one size by ID. They are the rows of one buffer, so a search reads them fast.

    ``ids`` and ``peaks`` have an item for each row. The order of the rows means nothing.
    """

    __slots__ = ("_data", "_norms", "_size_bytes", "ids", "peaks", "rows")

    def __init__(self, size_bytes: int) -> None:
        self._size_bytes = size_bytes
        self._data = bytearray()
        self._norms = array("f")
        self.peaks = array("f")
        self.ids = array("Q")
        self.rows: dict[int, int] = {}  # by ID

    def __getitem__(self, uid: int) -> Vector:
        row = self.rows[uid]
        return Vector(bytes(self._data[self._span(row)]), self._norms[row], self.peaks[row])

    def add(self, uid: int, vector: Vector) -> None:
        """Add a vector whose ID is new. Amortized O(its size)."""
        self._data += vector.data
        self._norms.append(vector.norm)
        self.peaks.append(vector.peak)
        self.rows[uid] = len(self.ids)
        self.ids.append(uid)

    def remove(self, uid: int) -> None:
        """Remove a vector. The last one takes its row."""
        row = self.rows[uid]
        self.rows[self.ids[-1]] = row
        del self.rows[uid]
        self._data[self._span(row)] = self._data[-self._size_bytes :]
        del self._data[-self._size_bytes :]
        columns: tuple[array[Any], ...] = (self._norms, self.peaks, self.ids)
        for column in columns:
            column[row] = column[-1]
            del column[-1]

    def rows_of(self, uids: Iterable[int]) -> Array:
        """Return the numbers of the rows that have these IDs."""
        return np.fromiter(map(self.rows.__getitem__, uids), "intp")

    def by_blocks(self, compute: Callable[[Array], Array], rows: Array, kind: str) -> Array:
        """Return the joined results for matrices that consist of these rows, at least one."""
        step = max(1, _BLOCK_BYTES // self._size_bytes)
        blocks = (self._matrix(rows[at : at + step], kind) for at in range(0, len(rows), step))
        return np.concatenate(list(map(compute, blocks)))

    def _matrix(self, rows: Array, kind: str) -> Array:
        # This is a copy: the buffer could not change its size while a view of it exists.
        return np.frombuffer(self._data, kind).reshape(len(self.ids), -1).take(rows, axis=0)

    def _span(self, row: int) -> slice:
        return slice(row * self._size_bytes, (row + 1) * self._size_bytes)


def _normalized(values: Array) -> tuple[Array, float]:
    """Return the unit vector and the norm. A zero vector stays as it is, with the norm 1."""
    squares = values * values
    whole = len(values) // 4 * 4
    quads = squares[0:whole:4] + squares[1:whole:4] + squares[2:whole:4] + squares[3:whole:4]
    norm = np.sqrt(np.concatenate((quads, squares[whole:])).cumsum()[-1])
    return (values / norm, float(norm)) if norm else (values, 1.0)


class Quantization(ABC):
    """A format for the components of a unit vector."""

    name: ClassVar[bytes]

    def encode(self, values: array[float]) -> Vector:
        """Normalize and quantize a vector."""
        with np.errstate(all="ignore"):
            return self._quantize(*_normalized(np.asarray(values)))

    def decode(self, vector: Vector, dimensions: int) -> array[float]:
        """Return an approximation of the values that ``encode`` was given."""
        with np.errstate(all="ignore"):
            values = self.direction(vector, dimensions) * np.float32(vector.norm)
        return array("f", values.tobytes())

    def distances(self, query: Vector, vectors: Vectors, rows: Array, dimensions: int) -> Array:
        """Return 1 - cosine for each row: from 0 to 2, and 1 if a component is not finite."""
        if not len(rows):
            return np.empty(0)
        with np.errstate(all="ignore"):
            found = self._distances(query, vectors, rows, dimensions).astype("f4")
            return np.where(np.isnan(found), 1, found.clip(0, 2))

    @abstractmethod
    def size_bytes(self, dimensions: int) -> int:
        """Return the length of ``Vector.data``."""

    @abstractmethod
    def direction(self, vector: Vector, dimensions: int) -> Array:
        """Return 32-bit components, scaled to a length that is about equal for all vectors."""

    @abstractmethod
    def _quantize(self, unit: Array, norm: float) -> Vector: ...

    @abstractmethod
    def _distances(
        self, query: Vector, vectors: Vectors, rows: Array, dimensions: int
    ) -> Array: ...


class _Floats(Quantization):
    name = b"f32"

    def size_bytes(self, dimensions: int) -> int:
        return 4 * dimensions

    def direction(self, vector: Vector, dimensions: int) -> Array:
        return np.frombuffer(vector.data, "<f4")

    def _quantize(self, unit: Array, norm: float) -> Vector:
        return Vector(unit.astype("<f4").tobytes(), norm)

    def _distances(self, query: Vector, vectors: Vectors, rows: Array, dimensions: int) -> Array:
        def negated_dots(matrix: Array) -> Array:
            # numpy may reorder additions, but must subtract from left to right.
            return np.subtract.reduce(matrix * wanted, axis=1, initial=0)

        # Double precision makes each product exact.
        wanted = np.frombuffer(query.data, "<f4").astype("f8")
        return 1 + vectors.by_blocks(negated_dots, rows, "<f4")


class _Bytes(Quantization):
    name = b"int8"

    def size_bytes(self, dimensions: int) -> int:
        return dimensions

    def direction(self, vector: Vector, dimensions: int) -> Array:
        return np.frombuffer(vector.data, "i1").astype("f4") * np.float32(vector.peak) / _INT8_MAX

    def _quantize(self, unit: Array, norm: float) -> Vector:
        peak = float(np.fmax.reduce(np.abs(unit), initial=0))  # fmax skips a NaN
        scaled = (unit * np.float32(_INT8_MAX / peak if peak else 0)).astype("f8")
        # Halves are rounded away from zero. What is not finite becomes 0.
        levels = np.where(np.abs(scaled) < 128, scaled + np.copysign(0.5, scaled), 0)
        return Vector(levels.astype("i1").tobytes(), norm, peak)

    def _distances(self, query: Vector, vectors: Vectors, rows: Array, dimensions: int) -> Array:
        # Integers make each sum exact in any order. And for a product of floats, OpenBLAS would map
        # 32 MB, and end the process if the system refused them.
        wanted = np.frombuffer(query.data, "i1").astype("i4")
        dots = vectors.by_blocks(lambda matrix: np.einsum("ij,j", matrix, wanted), rows, "i1")
        steps = np.frombuffer(vectors.peaks, "f4")[rows] / _INT8_MAX
        return 1 - dots.astype("f4") * (steps * np.float32(query.peak / _INT8_MAX))


class _Bits(Quantization):
    """Only the sign of each component. The distance is twice the share of signs that differ."""

    name = b"bin"

    def size_bytes(self, dimensions: int) -> int:
        return (dimensions + 63) // 64 * 8

    def direction(self, vector: Vector, dimensions: int) -> Array:
        bits = np.unpackbits(np.frombuffer(vector.data, "u1"), count=dimensions, bitorder="little")
        return bits.astype("f4") * 2 - 1

    def decode(self, vector: Vector, dimensions: int) -> array[float]:
        return array("f", self.direction(vector, dimensions).tobytes())

    def _quantize(self, unit: Array, norm: float) -> Vector:
        bits = np.packbits(unit > 0, bitorder="little").tobytes()
        return Vector(bits.ljust(self.size_bytes(len(unit)), b"\0"), norm)

    def _distances(self, query: Vector, vectors: Vectors, rows: Array, dimensions: int) -> Array:
        def differing_bits(matrix: Array) -> Array:
            counts = (matrix ^ wanted).tobytes().translate(_BIT_COUNTS)
            return np.frombuffer(counts, "u1").reshape(matrix.shape).sum(axis=1, dtype="i4")

        wanted = np.frombuffer(query.data, "u1")
        return 2 * vectors.by_blocks(differing_bits, rows, "u1") / dimensions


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
        weights = np.frombuffer(self.matrix, "<f4").reshape(-1, self.inputs)
        with np.errstate(all="ignore"):
            # Redis' sums begin with 0, so none of them is a negative zero.
            sums = (weights * np.asarray(values)).cumsum(axis=1)[:, -1] + 0
        return array("f", sums.tobytes())


def _check_weights(count: int) -> None:
    if count > _WEIGHTS_MAX:
        raise Error(f"ERR the input dimension times REDUCE cannot be more than {_WEIGHTS_MAX}")
