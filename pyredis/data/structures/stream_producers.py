"""Idempotent producers: what a stream remembers in order to drop a retried XADD.

A producer that gets no reply cannot know whether its entry was added. If it retries, the entry may
appear twice. So it sends a *producer ID* and, for each message, an *idempotent ID*. The stream
keeps the entry ID that each pair received, and answers a repetition with that ID.

The memory is bounded in two ways. A producer has at most ``max_size`` records, its newest. A record
expires ``duration_s`` after the time in its entry ID, which a replica or a file knows too.

Expired records are invisible at once. Each new record also removes a few expired producers, so no
periodic task is needed. All operations are O(1), amortized, unless stated otherwise.

Source: Redis' documentation, "Idempotent message processing" (8.6).
"""

from collections import OrderedDict
from collections.abc import Iterator
from typing import Final

DURATION_DEFAULT_S: Final = 100
DURATION_MAX_S: Final = 86_400
SIZE_DEFAULT: Final = 100
SIZE_MAX: Final = 10_000

_SWEPT_AT_ONCE: Final = 2  # more than the one producer that a record can add
_PRODUCER_BYTES: Final = 500
_RECORD_BYTES: Final = 190


class Producers:
    """The deduplication state of one stream.

    ``records`` maps producer IDs, least recently active first, to their records: idempotent ID to
    entry ID, oldest first. ``added`` and ``duplicates`` count over the life of the stream.
    """

    __slots__ = ("added", "duplicates", "duration_s", "max_size", "memory_bytes", "records")

    def __init__(self, duration_s: int = DURATION_DEFAULT_S, max_size: int = SIZE_DEFAULT) -> None:
        self.duration_s = duration_s
        self.max_size = max_size
        self.records: OrderedDict[bytes, OrderedDict[bytes, int]] = OrderedDict()
        self.added = 0
        self.duplicates = 0
        self.memory_bytes = 0

    def __iter__(self) -> Iterator[tuple[bytes, bytes, int]]:
        """Yield (producer ID, idempotent ID, entry ID) for each record, expired or not."""
        for producer, records in self.records.items():
            for name, entry_id in records.items():
                yield producer, name, entry_id

    @property
    def is_unused(self) -> bool:
        """Whether this is the state of a stream that has never used the feature."""
        settings = self.duration_s, self.max_size
        return settings == (DURATION_DEFAULT_S, SIZE_DEFAULT) and not (self.added or self.records)

    def find(self, producer: bytes, name: bytes) -> int | None:
        """Return the entry ID recorded for an idempotent ID, expired or not, or None."""
        records = self.records.get(producer)
        return None if records is None else records.get(name)

    def is_expired(self, entry_id: int, now_ms: int) -> bool:
        """Return whether the record of an entry has expired."""
        return (entry_id >> 64) + 1000 * self.duration_s <= now_ms

    def record(self, producer: bytes, name: bytes, entry_id: int) -> None:
        """Record an idempotent ID, replacing an earlier record of it."""
        records = self.records.get(producer)
        if records is None:
            records = self.records[producer] = OrderedDict()
            self.memory_bytes += _PRODUCER_BYTES + len(producer)
        self.records.move_to_end(producer)
        if records.pop(name, None) is None:
            self.memory_bytes += _RECORD_BYTES + len(name)
        records[name] = entry_id
        if len(records) > self.max_size:
            self.memory_bytes -= _RECORD_BYTES + len(records.popitem(last=False)[0])
        self.added += 1

    def sweep(self, now_ms: int) -> None:
        """Remove a few of the producers whose newest record has expired."""
        for _ in range(min(_SWEPT_AT_ONCE, len(self.records))):
            producer, records = next(iter(self.records.items()))
            if not self.is_expired(next(reversed(records.values())), now_ms):
                return
            del self.records[producer]
            self.memory_bytes -= _PRODUCER_BYTES + len(producer)
            self.memory_bytes -= _RECORD_BYTES * len(records) + sum(map(len, records))

    def count(self, now_ms: int) -> tuple[int, int]:
        """Return the numbers of producers and of records that have not expired. O(records)."""
        live = [name for name, _, entry_id in self if not self.is_expired(entry_id, now_ms)]
        return len(set(live)), len(live)

    def configure(self, duration_s: int, max_size: int) -> None:
        """Change the limits, and forget all records."""
        self.duration_s = duration_s
        self.max_size = max_size
        self.records.clear()
        self.memory_bytes = 0

    def copy(self) -> Producers:
        """Return an independent copy. O(records)."""
        clone = Producers(self.duration_s, self.max_size)
        for producer, name, entry_id in self:
            clone.record(producer, name, entry_id)
        clone.added = self.added
        clone.duplicates = self.duplicates
        return clone
