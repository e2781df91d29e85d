"""The index of one VECTOR field: a matrix with a row for each vector, which is searched exactly.

A search has two steps, *filter* and *refine*:

1. One product of the matrix and the query gives an estimate of every distance, since each metric
   follows from the inner product and the lengths: for example, |x - q|² = |x|² - 2 x·q + |q|².
2. That sum loses digits just where it matters, for close vectors, and its rounding depends on the
   row. So the distances of the few rows that can be among the results, given a bound on the error,
   are computed again from the definition, in double precision.

So equal vectors have the distance 0, and a replica finds the same neighbors as its primary.

Source of the bound: Higham, "Accuracy and Stability of Numerical Algorithms" (2002), section 3.1.
"""

from collections.abc import Callable, Collection
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from pyredis.modules.search.documents import InvalidValue, Value
from pyredis.modules.search.limits import QueryLimits
from pyredis.modules.search.schema import ComponentType, Metric, VectorField

type Array = NDArray[Any]

_FORMATS: Final = {
    ComponentType.FLOAT32: "<f4",
    ComponentType.FLOAT64: "<f8",
    ComponentType.FLOAT16: "<f2",
    ComponentType.BFLOAT16: "<u2",  # the upper half of a FLOAT32; numpy has no such type
    ComponentType.INT8: "i1",
    ComponentType.UINT8: "u1",
}
_INTEGERS: Final = (ComponentType.INT8, ComponentType.UINT8)
_ROW_BYTES: Final = 330  # without the components
_BLOCK_COMPONENTS: Final = 1 << 20  # refined between two checks of the deadline


class _Estimates(NamedTuple):
    """Rows of the matrix, with a lower and an upper bound on the distance of each."""

    rows: Array
    low: Array
    high: Array


class VectorIndex:
    """The vectors of one field. A JSON document may have several; its nearest one counts."""

    def __init__(self, field: VectorField, tie_breaker: Callable[[int], int] = int) -> None:
        """Create an empty index. ``tie_breaker`` ranks the IDs of documents at equal distances."""
        self._tie_breaker = tie_breaker
        self._field = field
        self._format = np.dtype(_FORMATS[field.component_type])
        self._float = np.dtype("f8" if field.component_type is ComponentType.FLOAT64 else "f4")
        self._matrix: Array = np.empty((0, field.dimensions), self._float)
        self._squared_lengths: Array = np.empty(0, self._float)
        self._documents: list[int] = []  # the document of each row that is in use
        self._rows_by_document: dict[int, set[int]] = {}

    def __len__(self) -> int:
        return len(self._documents)

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory in use, without the spare rows of the matrix. O(1)."""
        return len(self) * (_ROW_BYTES + self._field.dimensions * self._float.itemsize)

    @property
    def blob_bytes(self) -> int:
        """The size of a vector as a binary string."""
        return self._field.dimensions * self._format.itemsize

    def convert(self, value: Value) -> Array:
        """Return the vector in a binary string or a JSON array. Raises InvalidValue."""
        blob = value if isinstance(value, bytes) else self._blob_of(value)
        if len(blob) != self.blob_bytes:
            raise InvalidValue(
                f"Could not add vector with blob size {len(blob)} (expected size {self.blob_bytes})"
            )
        components = np.frombuffer(blob, self._format)
        if self._field.component_type is ComponentType.BFLOAT16:
            return (components.astype(np.uint32) << 16).view(np.float32)
        return components.astype(self._float)

    @np.errstate(all="ignore")
    def _blob_of(self, numbers: Value) -> bytes:
        if not isinstance(numbers, list) or not set(map(type, numbers)) <= {int, float}:
            raise InvalidValue("Invalid JSON type: expected an array of numbers")
        if self._field.component_type in _INTEGERS and float in map(type, numbers):
            raise InvalidValue("Invalid JSON type: expected an array of integers")
        components: Array = np.array(numbers, np.float64)
        if self._field.component_type is ComponentType.BFLOAT16:
            # This rounds to the nearest value, and a tie to the even one.
            bits = components.astype(np.float32).view(np.uint32)
            components = (bits + 0x7FFF + (bits >> 16 & 1)) >> 16
        return components.astype(self._format).tobytes()

    @np.errstate(all="ignore")
    def add(self, document: int, vector: Array) -> None:
        """Add a vector of a document. Amortized O(dimensions)."""
        row = len(self)
        if row == len(self._matrix):
            self._reallocate()
        self._matrix[row] = vector
        self._squared_lengths[row] = vector @ vector
        self._documents.append(document)
        self._rows_by_document.setdefault(document, set()).add(row)

    def discard(self, document: int) -> None:
        """Remove a document if it is present. The last rows move into the gaps."""
        for row in sorted(self._rows_by_document.pop(document, ()), reverse=True):
            moved = self._documents.pop()
            last = len(self)
            if row != last:
                self._matrix[row] = self._matrix[last]
                self._squared_lengths[row] = self._squared_lengths[last]
                self._documents[row] = moved
                self._rows_by_document[moved].remove(last)
                self._rows_by_document[moved].add(row)
        if len(self) < len(self._matrix) // 4:
            self._reallocate()

    def _reallocate(self) -> None:
        """Make room for twice as many rows as are in use."""
        used = len(self)
        matrix = np.empty((2 * used + 1, self._field.dimensions), self._float)
        matrix[:used] = self._matrix[:used]
        self._matrix = matrix
        self._squared_lengths = np.resize(self._squared_lengths, len(matrix))

    def nearest(
        self, query: Array, count: int, among: Collection[int] | None, limits: QueryLimits
    ) -> dict[int, float]:
        """Return the distances of the ``count`` nearest documents, in ascending order.

        ``among`` has the eligible documents; None stands for all. Raises Error after the deadline.
        """
        rows, low, high = self._estimate(query, among)
        # So many rows belong to at least ``count`` documents, even if some have several.
        enough = count + len(self) - len(self._rows_by_document)
        if enough < len(rows):
            rows = rows[low <= np.partition(high, enough)[enough]]
        return dict(list(self._refine(query, rows, limits).items())[:count])

    def within(
        self, query: Array, radius: float, among: Collection[int] | None, limits: QueryLimits
    ) -> dict[int, float]:
        """Like ``nearest``, but return all documents whose distance is at most ``radius``."""
        with np.errstate(all="ignore"):
            radius = float(self._float.type(radius))  # as precise as the distances
        rows, low, _ = self._estimate(query, among)
        distances = self._refine(query, rows[low <= radius], limits)
        return {document: found for document, found in distances.items() if found <= radius}

    @np.errstate(all="ignore")
    def _estimate(self, query: Array, among: Collection[int] | None) -> _Estimates:
        dimensions = self._field.dimensions
        if among is None:
            rows = np.arange(len(self))
        else:
            listed = [row for document in among for row in self._rows_by_document.get(document, ())]
            rows = np.array(listed, np.intp)
        products = self._products(query, rows)
        squares, query_square = self._squared_lengths[rows], query @ query
        error = 2 * (dimensions + 2) * np.finfo(self._float).eps
        match self._field.metric:
            case Metric.L2:
                distances = squares - 2 * products + query_square
                error = error * (squares + query_square)
            case Metric.IP:
                distances = 1 - products
                error = error * (1 + squares + query_square)
            case Metric.COSINE:
                distances = 1 - products / (np.sqrt(squares) * np.sqrt(query_square))
        # After an overflow or a division by zero, nothing is known about a distance.
        is_known = np.isfinite(distances + squares + query_square)
        low = np.where(is_known, distances - error, -np.inf)
        high = np.where(is_known, distances + error, np.inf)
        return _Estimates(rows, low, high)

    def _products(self, query: Array, rows: Array) -> Array:
        """Return the inner products with some rows. Picking rows copies them, which is slow."""
        if len(rows) < len(self) // 10:
            return _row_products(self._matrix[rows], query)
        # With ``@``, OpenBLAS would map 32 MB, and end the process if the system refused them.
        return np.take(_row_products(self._matrix[: len(self)], query), rows)

    def _refine(self, query: Array, rows: Array, limits: QueryLimits) -> dict[int, float]:
        """Return the distances of the rows' documents, nearest first."""
        distances = np.empty(len(rows), self._float)
        block_rows = _BLOCK_COMPONENTS // len(query)
        for start in limits.timed(range(0, len(rows), block_rows)):
            block = slice(start, start + block_rows)
            distances[block] = self._exact_distances(query, rows[block])
        documents = [self._documents[row] for row in rows.tolist()]
        ranks = np.array(list(map(self._tie_breaker, documents)))
        found: dict[int, float] = {}
        for at in limits.timed(np.lexsort((ranks, distances)).tolist()):
            found.setdefault(documents[at], float(distances[at]))
        return found

    @np.errstate(all="ignore")
    def _exact_distances(self, query: Array, rows: Array) -> Array:
        vectors, query = self._matrix[rows].astype(np.float64), query.astype(np.float64)
        if self._field.metric is Metric.L2:
            vectors -= query
            return _row_products(vectors, vectors).astype(self._float)
        similarities = _row_products(vectors, query)
        if self._field.metric is Metric.COSINE:
            squares = _row_products(vectors, vectors) * _row_products(query, query)
            similarities /= np.sqrt(squares)
        return 1 - similarities.astype(self._float)


def _row_products(left: Array, right: Array) -> Array:
    """Return the inner product of each row, summed in the same order for every row."""
    products: Array = np.einsum("...i,...i->...", left, right)
    return products
