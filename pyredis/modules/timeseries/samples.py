"""The samples of one series, sorted by time and stored in chunks.

The newest samples are in two arrays, the *tail*. A full tail becomes an immutable chunk, so a copy
of a series shares most of its memory, and a change of an old sample rebuilds only one chunk.

Gorilla compresses a chunk bit by bit, which is too slow in Python. The same regularity is exposed
here with operations on whole arrays: timestamps are replaced by their differences, the bytes are
grouped by their position within a number (the *shuffle* filter of HDF5), and zlib does the rest.
"""

import zlib
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from copy import copy
from itertools import accumulate, chain, pairwise
from operator import attrgetter, sub
from typing import Final, NamedTuple

from pyredis.modules.timeseries.summary import Summary

TIME_MAX: Final = (1 << 63) - 1
SAMPLE_BYTES: Final = 16
CHUNK_SAMPLES_MAX: Final = 256
"""The limit on a chunk, whatever CHUNK_SIZE says. It bounds the cost of an out-of-order sample."""

_WORD_BYTES: Final = 8
_CHUNK_BYTES: Final = 200  # a chunk's tuple, its numbers and the header of its data
_SUMMARY_BYTES: Final = 128
_FIRST: Final = attrgetter("first_ms")
_LAST: Final = attrgetter("last_ms")

Sample = tuple[int, float]


class Run(NamedTuple):
    """Samples in ascending order of time, as two arrays of equal length."""

    times: array[int]
    values: array[float]

    @staticmethod
    def of(samples: Iterable[Sample] = ()) -> Run:
        """Return a run of sorted samples."""
        run = Run(array("q"), array("d"))
        for time_ms, value in samples:
            run.append(time_ms, value)
        return run

    def append(self, time_ms: int, value: float) -> None:
        """Add a sample that is later than all others."""
        self.times.append(time_ms)
        self.values.append(value)

    def extend(self, later: Run) -> None:
        """Add samples that are later than all others."""
        self.times.extend(later.times)
        self.values.extend(later.values)

    def part(self, begin: int, end: int | None = None) -> Run:
        """Return a copy of the samples from index ``begin`` up to ``end``."""
        return Run(self.times[begin:end], self.values[begin:end])

    def indexes(self, low_ms: int, high_ms: int) -> tuple[int, int]:
        """Return the index range of the samples from ``low_ms`` to ``high_ms`` inclusive."""
        begin = bisect_left(self.times, low_ms)
        return begin, bisect_right(self.times, high_ms, begin)


class Chunk(NamedTuple):
    """A packed run of ``length`` samples. ``summary`` is a packed ``Summary``, or empty."""

    first_ms: int
    last_ms: int
    length: int
    data: bytes
    summary: bytes


def _summarize(run: Run) -> bytes:
    summary = Summary()
    for time_ms, value in zip(*run, strict=True):
        summary.add(time_ms, value)
    return summary.packed()


def _compress(run: Run) -> bytes:
    differences = array("q", map(sub, run.times, chain((0,), run.times)))
    words = differences.tobytes() + run.values.tobytes()
    return zlib.compress(b"".join(words[at::_WORD_BYTES] for at in range(_WORD_BYTES)), 1)


def _decompress(data: bytes) -> Run:
    shuffled = zlib.decompress(data)
    words = bytearray(len(shuffled))
    count = len(shuffled) // _WORD_BYTES
    for at in range(_WORD_BYTES):
        words[at::_WORD_BYTES] = shuffled[at * count : (at + 1) * count]
    half = len(words) // 2
    return Run(array("q", accumulate(array("q", words[:half]))), array("d", words[half:]))


class Samples:
    """A sorted map from timestamps to values. The tail is empty only if there are no samples.

    Runs are numbered in order: first the chunks, then the tail.
    """

    __slots__ = (
        "_chunks_bytes", "_chunks_length", "_unpacked", "chunk_size", "chunks", "is_compressed",
        "is_summarized", "tail",
    )  # fmt: skip

    def __init__(self, chunk_size: int, *, is_compressed: bool) -> None:
        """``chunk_size`` is in bytes before compression."""
        self.chunk_size = chunk_size
        self.is_compressed = is_compressed
        self.is_summarized = False  # whether new chunks get a summary, which only rules need
        self.chunks: list[Chunk] = []
        self.tail = Run.of()
        self._chunks_length = self._chunks_bytes = 0
        self._unpacked: dict[int, Run] | None = None  # by first timestamp; see ``packing_once``

    def __len__(self) -> int:
        return self._chunks_length + len(self.tail.times)

    def copy(self) -> Samples:
        """Return an independent copy."""
        clone = copy(self)
        clone.chunks = self.chunks[:]
        clone.tail = self.tail.part(0)
        return clone

    def memory_bytes(self) -> int:
        """Return the memory of all samples. O(1)."""
        summaries = _SUMMARY_BYTES * len(self.chunks) if self.is_summarized else 0
        return self._chunks_bytes + summaries + SAMPLE_BYTES * len(self.tail.times)

    # Reading

    def last(self) -> Sample | None:
        """Return the newest sample, or None if there is none."""
        times, values = self.tail
        return (times[-1], values[-1]) if times else None

    def get(self, time_ms: int) -> float | None:
        """Return the value at a timestamp, or None."""
        run = self._run(self._locate(time_ms))
        begin, end = run.indexes(time_ms, time_ms)
        return run.values[begin] if begin < end else None

    def runs(self) -> Iterator[Run]:
        """Yield all samples, chunk by chunk."""
        count = len(self.chunks) + 1 if self.tail.times else len(self.chunks)
        return map(self._run, range(count))

    def window(
        self, low_ms: int, high_ms: int, limit: int | None = None, *, from_end: bool = False
    ) -> Run:
        """Return the samples of a range, plus the nearest one on each side of it.

        With a ``limit``, only the first that many samples of the range are sure to be included, or
        the last if ``from_end``.
        """
        numbers = self._covering(low_ms, high_ms)
        if limit is not None:
            numbers = self._enough_runs(numbers, limit, from_end=from_end)
        run = Run.of()
        for number in numbers:
            run.extend(self._run(number))
        begin, end = run.indexes(low_ms, high_ms)
        return run.part(max(0, begin - 1), end + 1)

    def pieces(
        self, low_ms: int, high_ms: int, bucket_of: Callable[[int], int]
    ) -> Iterator[Sample | bytes]:
        """Yield the samples of a ``window``, but the summary of each chunk deep inside a bucket.

        The samples on both sides of a summary are in the same bucket as it is.
        """
        chunks = self.chunks
        numbers = self._covering(low_ms, high_ms)
        for number in numbers:
            if number in numbers[1:-1]:
                before_ms = chunks[number - 1].last_ms
                after_ms = self._first_ms(number + 1)
                if bucket_of(before_ms) == bucket_of(after_ms):
                    yield chunks[number].summary or _summarize(self._run(number))
                    continue
            run = self._run(number)
            begin, end = run.indexes(low_ms, high_ms)
            yield from zip(*run.part(max(0, begin - 1), end + 1), strict=True)

    def around(self, low_ms: int, high_ms: int) -> tuple[int | None, int | None]:
        """Return the nearest timestamp on each side of a range, or None."""
        times = self._run(self._covering(low_ms, low_ms)[0]).times
        at = bisect_left(times, low_ms)
        return times[at - 1] if at else None, self.first_from(high_ms + 1)

    def rank(self, time_ms: int) -> int:
        """Return the number of samples before a timestamp."""
        number = self._locate(time_ms)
        earlier = sum(chunk.length for chunk in self.chunks[:number])
        return earlier + bisect_left(self._run(number).times, time_ms)

    def first_from(self, time_ms: int) -> int | None:
        """Return the first timestamp that is at least ``time_ms``, or None."""
        times = self._run(self._locate(time_ms)).times
        at = bisect_left(times, time_ms)
        return times[at] if at < len(times) else None

    # Writing

    def append(self, time_ms: int, value: float) -> None:
        """Add a sample that is later than all others. Amortized O(1)."""
        if len(self.tail.times) >= self._capacity():
            self.append_run(Run.of())
        self.tail.append(time_ms, value)

    def append_run(self, run: Run) -> None:
        """Turn the tail into a chunk, and make later samples the new tail."""
        if self.tail.times:
            self._set_chunks(len(self.chunks), len(self.chunks), [self.tail])
        self.tail = run

    def replace(self, low_ms: int, high_ms: int, new: Run) -> int:
        """Replace the samples of a range with others in that range; return the number removed."""
        before = len(self)
        first = self._locate(low_ms)
        last = max(first, bisect_right(self.chunks, high_ms, key=_FIRST) - 1)
        if self.tail.times and self.tail.times[0] <= high_ms:
            last = len(self.chunks)
        left = self._run(first)
        right = left if last == first else self._run(last)
        merged = left.part(0, bisect_left(left.times, low_ms))
        merged.extend(new)
        merged.extend(right.part(bisect_right(right.times, high_ms)))
        # Equal parts leave room in each, so that further insertions do not split them at once.
        size = len(merged.times)
        count = -(-size // self._capacity())
        edges = [size * at // count for at in range(count)]
        parts = [merged.part(begin, end) for begin, end in pairwise([*edges, size])]
        if last == len(self.chunks):
            if not parts and first:
                first -= 1
                parts = [self._run(first)]
            self.tail = parts.pop() if parts else Run.of()
        self._set_chunks(first, last + 1, parts)
        return before + len(new.times) - len(self)

    @contextmanager
    def packing_once(self) -> Iterator[None]:
        """Pack the chunks that change within this block at its end, and not after every change."""
        unpacked = self._unpacked = {}
        try:
            yield
        finally:
            self._unpacked = None
            for number in map(self._locate, unpacked):
                if number < len(self.chunks) and not self.chunks[number].data:
                    self._set_chunks(number, number + 1, [unpacked[self._first_ms(number)]])

    def trim(self, time_ms: int) -> None:
        """Drop the chunks that are not needed for a ``window`` that starts at ``time_ms``."""
        if self.chunks and self._first_ms(1) < time_ms:
            number = self._locate(time_ms)
            if self._first_ms(number) >= time_ms:
                number -= 1  # The previous chunk has the nearest earlier sample.
            self._set_chunks(0, number, [])

    def _capacity(self) -> int:
        return min(self.chunk_size // SAMPLE_BYTES, CHUNK_SAMPLES_MAX)

    def _locate(self, time_ms: int) -> int:
        """Return the number of the first run that ends at or after a time, or else of the tail."""
        return bisect_left(self.chunks, time_ms, key=_LAST)

    def _covering(self, low_ms: int, high_ms: int) -> range:
        """Return the numbers of the runs with a range and the nearest sample on each side of it."""
        first = self._locate(low_ms)
        if first and self._first_ms(first) >= low_ms:
            first -= 1
        return range(first, self._locate(high_ms + 1) + 1)

    def _enough_runs(self, numbers: range, count: int, *, from_end: bool) -> range:
        """Cut a result of ``_covering`` to the runs with the first or last ``count`` samples."""
        # The two outermost runs may have no sample in the range, so they do not count.
        inner = reversed(numbers[:-2]) if from_end else numbers[2:-1]
        total = 0
        for number in inner:
            total += self.chunks[number].length
            if total >= count:
                return range(number, numbers.stop) if from_end else range(numbers.start, number + 1)
        return numbers

    def _first_ms(self, number: int) -> int:
        return self.chunks[number].first_ms if number < len(self.chunks) else self.tail.times[0]

    def _run(self, number: int) -> Run:
        if number == len(self.chunks):
            return self.tail
        chunk = self.chunks[number]
        data = chunk.data
        if self._unpacked and not data:
            return self._unpacked[chunk.first_ms]
        if self.is_compressed:
            return _decompress(data)
        return Run(array("q", data[: len(data) // 2]), array("d", data[len(data) // 2 :]))

    def _pack(self, run: Run) -> Chunk:
        if self._unpacked is not None:
            self._unpacked[run.times[0]] = run
            data = b""
        elif self.is_compressed:
            data = _compress(run)
        else:
            data = run.times.tobytes() + run.values.tobytes()
        summary = _summarize(run) if data and self.is_summarized else b""
        return Chunk(run.times[0], run.times[-1], len(run.times), data, summary)

    def _set_chunks(self, begin: int, end: int, runs: list[Run]) -> None:
        new = list(map(self._pack, runs))
        for chunk in self.chunks[begin:end]:
            self._chunks_length -= chunk.length
            self._chunks_bytes -= _CHUNK_BYTES + len(chunk.data)
        for chunk in new:
            self._chunks_length += chunk.length
            self._chunks_bytes += _CHUNK_BYTES + len(chunk.data)
        self.chunks[begin:end] = new
