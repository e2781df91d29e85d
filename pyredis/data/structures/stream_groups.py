"""Stream consumer groups, which track the entries that were delivered but not yet acknowledged.

A group has a position in the stream, ``last_id``, and its consumers receive the entries after it. A
delivered entry is *pending* until it is acknowledged. It is then in two pending entries lists
(PELs): the group's and the owning consumer's. Both refer to the same ``Nack``, which records the
owner, the last delivery time and the delivery count.

A consumer that cannot process an entry can *release* it (XNACK). The entry then stays in the
group's PEL without an owner and with the delivery time 0, so any consumer can claim it at once.

A PEL (``Pending``) supports lookup by ID and ordered iteration from an ID. Most entries arrive in
ID order and are removed soon afterwards, oldest first. They are stored in sorted blocks of a few
hundred, so both steps of a lookup are a ``bisect``, and inserting or removing in the middle moves
the pointers of only one block. A dict would be faster, but clients choose the IDs and Python's
integer hash is predictable, which would allow a hash flooding attack.

``entries_read`` counts the stream's entries up to the group's position, or is -1 if unknown. The
*lag* is the number of entries ever added minus ``entries_read``. Either may be unknown, if unread
entries were deleted or the group's ID was set manually.

Times are Unix times in ms. A consumer's ``seen_ms`` is when it last requested entries, and
``active_ms`` is when it last received any (-1 if never).
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from heapq import heapify, heappop, heappush
from operator import itemgetter
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.data.structures.streams import Stream

UNKNOWN: Final = -1
"""The value of ``entries_read`` when it is unknown."""
COUNT_MAX: Final = (1 << 63) - 1
"""The maximum of counters. No command accepts more, so a larger value could not be propagated."""

# Sizes as measured: a pending entry is in two lists, which share its ID and its Nack.
_GROUP_BYTES: Final = 600
_CONSUMER_BYTES: Final = 450
_PENDING_BYTES: Final = 180
_DELIVERY_BYTES: Final = 72

_SLACK: Final = 64  # outdated deliveries that are kept even if nothing is pending

_BLOCK: Final = 500  # entries per block; up to twice as many after inserts in the middle
_first = itemgetter(0)


def saturating_increment(count: int) -> int:
    """Return ``count`` + 1, saturating at COUNT_MAX."""
    return count + 1 if count < COUNT_MAX else COUNT_MAX


class Nack:
    """The state of a pending entry: its owner, last delivery time and delivery count.

    The consumer is stored by name. A reference would create a cycle, which would not be freed when
    the key is deleted but only by the garbage collector, which runs rarely. It is None for a
    released entry.
    """

    __slots__ = ("consumer", "delivered", "time_ms")

    def __init__(self, consumer: bytes | None, time_ms: int, delivered: int = 1) -> None:
        self.consumer = consumer
        self.time_ms = time_ms
        self.delivered = delivered


class Pending:
    """A pending entries list (PEL): a mapping from entry ID to ``Nack``, sorted by ID."""

    __slots__ = ("_count", "_ids", "_nacks")

    def __init__(self) -> None:
        """Create an empty pending entries list."""
        self._ids: list[list[int]] = []  # the blocks, none of them empty
        self._nacks: list[list[Nack]] = []  # parallel to _ids
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __contains__(self, entry_id: int) -> bool:
        return self.get(entry_id) is not None

    def get(self, entry_id: int) -> Nack | None:
        """Return the Nack of an entry, or None if it is not pending. O(log n)."""
        if not self._ids:
            return None
        block, at = self._find(entry_id)
        ids = self._ids[block]
        return self._nacks[block][at] if at < len(ids) and ids[at] == entry_id else None

    def add(self, entry_id: int, nack: Nack) -> None:
        """Add an entry or replace its Nack. O(1) for a new highest ID, otherwise O(log n)."""
        ids = self._ids
        nacks = self._nacks
        if not ids or entry_id > ids[-1][-1]:
            if not ids or len(ids[-1]) >= _BLOCK:
                ids.append([])
                nacks.append([])
            ids[-1].append(entry_id)
            nacks[-1].append(nack)
            self._count += 1
            return
        block, at = self._find(entry_id)
        if ids[block][at : at + 1] == [entry_id]:
            nacks[block][at] = nack
            return
        ids[block].insert(at, entry_id)
        nacks[block].insert(at, nack)
        self._count += 1
        if len(ids[block]) > 2 * _BLOCK:
            ids.insert(block + 1, ids[block][_BLOCK:])
            nacks.insert(block + 1, nacks[block][_BLOCK:])
            del ids[block][_BLOCK:], nacks[block][_BLOCK:]

    def remove(self, entry_id: int) -> Nack | None:
        """Remove an entry and return its Nack, or return None if it is not pending. O(log n)."""
        if not self._ids:
            return None
        block = 0
        at = 0
        ids = self._ids[0]
        if entry_id != ids[0]:  # entries are mostly acknowledged oldest first
            block, at = self._find(entry_id)
            ids = self._ids[block]
            if at == len(ids) or ids[at] != entry_id:
                return None
        del ids[at]
        nack = self._nacks[block].pop(at)
        self._count -= 1
        if not ids:
            del self._ids[block], self._nacks[block]
        return nack

    def first(self) -> int:
        """Return the lowest ID. Raise IndexError if the list is empty."""
        return self._ids[0][0]

    def last(self) -> int:
        """Return the highest ID. Raise IndexError if the list is empty."""
        return self._ids[-1][-1]

    def items(self, start: int = 0) -> Iterator[tuple[int, Nack]]:
        """Yield (ID, Nack) in order from ``start``. Entries already yielded may be removed."""
        if not self._ids:
            return
        block, at = self._find(start)
        for ids, nacks in list(zip(self._ids[block:], self._nacks[block:], strict=True)):
            yield from zip(ids[at:], nacks[at:], strict=True)
            at = 0

    def _find(self, entry_id: int) -> tuple[int, int]:
        """Return (block, index) where an ID is or would be. The list must not be empty."""
        ids = self._ids
        block = 0 if entry_id <= ids[0][-1] else bisect_right(ids, entry_id, key=_first) - 1
        return block, bisect_left(ids[block], entry_id)

    def _check(self) -> None:
        """Assert that the internal data structures are consistent. For tests."""
        assert all(self._ids)
        assert [*map(len, self._ids)] == [*map(len, self._nacks)]
        assert max(map(len, self._ids), default=0) <= 2 * _BLOCK
        ids = [entry_id for block in self._ids for entry_id in block]
        assert ids == sorted(set(ids))
        assert len(ids) == self._count


class Consumer:
    """A consumer in a consumer group, with its own pending entries list."""

    __slots__ = ("active_ms", "name", "pending", "seen_ms")

    def __init__(self, name: bytes, seen_ms: int) -> None:
        """Create a consumer that was never active and has nothing pending."""
        self.name = name
        self.seen_ms = seen_ms
        self.active_ms = -1
        self.pending = Pending()


class ConsumerGroup:
    """A consumer group. ``consumers`` maps names to consumers, in no particular order.

    ``released`` maps the pending entries without an owner to their IDs, in the order of release.
    """

    __slots__ = ("_deliveries", "consumers", "entries_read", "last_id", "pending", "released")

    def __init__(self, last_id: int, entries_read: int = UNKNOWN) -> None:
        """Create a group without consumers."""
        self.last_id = last_id
        self.entries_read = entries_read
        self.consumers: dict[bytes, Consumer] = {}
        self.pending = Pending()
        self.released: dict[Nack, int] = {}
        # A heap of (time, ID), built on first use. An outdated pair is dropped when it comes up.
        self._deliveries: list[tuple[int, int]] | None = None

    def copy(self) -> ConsumerGroup:
        """Return an independent group with the same consumers and pending entries. O(n)."""
        clone = ConsumerGroup(self.last_id, self.entries_read)
        for name, consumer in self.consumers.items():
            other = clone.consumers[name] = Consumer(name, consumer.seen_ms)
            other.active_ms = consumer.active_ms
        for entry_id, nack in self.pending.items():
            if nack.consumer is not None:
                copied = Nack(nack.consumer, nack.time_ms, nack.delivered)
                clone.pending.add(entry_id, copied)
                clone.consumers[nack.consumer].pending.add(entry_id, copied)
        for nack, entry_id in self.released.items():
            clone.release(entry_id, nack.delivered)
        return clone

    def assign(self, entry_id: int, consumer: Consumer, now_ms: int) -> Nack:
        """Make an entry pending for a consumer, with delivery count 1, replacing any owner."""
        nack = self.pending.get(entry_id)
        if nack is None:
            nack = Nack(consumer.name, now_ms)
            self.pending.add(entry_id, nack)
            consumer.pending.add(entry_id, nack)
            if self._deliveries is not None:
                self._record_delivery(self._deliveries, entry_id, now_ms)
        else:
            self.redeliver(entry_id, nack, consumer, now_ms, 1)
        return nack

    def redeliver(
        self, entry_id: int, nack: Nack, consumer: Consumer, time_ms: int, delivered: int
    ) -> None:
        """Give a pending entry to a consumer, with this delivery time and delivery count."""
        if nack.consumer != consumer.name:
            self._disown(entry_id, nack)
            nack.consumer = consumer.name
            consumer.pending.add(entry_id, nack)
        nack.time_ms = time_ms
        nack.delivered = delivered
        if self._deliveries is not None:
            self._record_delivery(self._deliveries, entry_id, time_ms)

    def _record_delivery(self, heap: list[tuple[int, int]], entry_id: int, time_ms: int) -> None:
        heappush(heap, (time_ms, entry_id))
        if len(heap) > 2 * len(self.pending) + _SLACK:
            self._deliveries = None  # Most of it is outdated, and nobody may need it again.

    def longest_idle(self, stream: Stream, until_ms: int, count: int) -> dict[int, Nack]:
        """Return up to ``count`` (0: all) pending entries that were last delivered by ``until_ms``.

        The released entries come first, then the others by time and ID. Entries that the stream
        has deleted are left out. Amortized O(log n) for each entry.
        """
        found: dict[int, Nack] = {}
        wanted = count or len(self.pending)
        for released, entry_id in self.released.items():
            if until_ms < 0 or len(found) == wanted:
                return found
            if entry_id in stream:
                found[entry_id] = released
        if self._deliveries is None:
            self._deliveries = [(nack.time_ms, entry_id) for entry_id, nack in self.pending.items()]
            heapify(self._deliveries)
        heap = self._deliveries
        valid = []
        while heap and heap[0][0] <= until_ms and len(found) < wanted:
            time_ms, entry_id = heappop(heap)
            nack = self.pending.get(entry_id)
            if nack is None or nack.time_ms != time_ms or entry_id in found:
                continue  # acknowledged, released or delivered again
            if entry_id in stream:
                found[entry_id] = nack
                valid.append((time_ms, entry_id))
        for delivery in valid:
            heappush(heap, delivery)
        return found

    def forget_deletions(self) -> None:
        """Make ``longest_idle`` consider deleted entries again, since their IDs may be reused."""
        self._deliveries = None

    def release(self, entry_id: int, delivered: int) -> None:
        """Make an entry pending without an owner, after all entries that were released before."""
        self.forget(entry_id)
        nack = Nack(None, 0, delivered)
        self.pending.add(entry_id, nack)
        self.released[nack] = entry_id

    def _disown(self, entry_id: int, nack: Nack) -> None:
        if nack.consumer is None:
            del self.released[nack]
        else:
            self.consumers[nack.consumer].pending.remove(entry_id)

    def forget(self, entry_id: int) -> bool:
        """Remove an entry from the group's and its owner's PEL; return whether it was pending."""
        nack = self.pending.remove(entry_id)
        if nack is None:
            return False
        self._disown(entry_id, nack)
        return True

    def remove_consumer(self, consumer: Consumer) -> int:
        """Remove a consumer and its pending entries; return the number of those entries."""
        for entry_id, _ in consumer.pending.items():
            self.pending.remove(entry_id)
        del self.consumers[consumer.name]
        return len(consumer.pending)

    def advance(self, stream: Stream, entry_id: int) -> None:
        """Advance ``last_id`` to an entry that is being delivered, and update ``entries_read``."""
        unread_deleted = self.last_id < stream.first_id or stream.has_deleted_from(self.last_id)
        if self.entries_read != UNKNOWN and not unread_deleted:
            self.entries_read = saturating_increment(self.entries_read)
        elif stream.entries_added:
            before = stream.entries_before(entry_id)
            self.entries_read = UNKNOWN if before is None else before
        self.last_id = entry_id

    def lag(self, stream: Stream) -> int | None:
        """Return the number of entries not yet delivered to the group, or None if unknown."""
        if not stream.length:
            return 0
        first_id = stream.first_id
        if self.last_id < first_id and stream.max_deleted_id < first_id:
            return stream.length  # every existing entry is unread
        if self.entries_read != UNKNOWN and not stream.has_deleted_from(self.last_id):
            return stream.entries_added - self.entries_read
        before = stream.entries_before(self.last_id)
        return None if before is None else stream.entries_added - before

    def memory_bytes(self) -> int:
        """Estimate the group's memory in bytes, assuming short names and full blocks. O(1)."""
        pending = len(self.pending)
        consumers = len(self.consumers)
        heap_bytes = len(self._deliveries or ()) * _DELIVERY_BYTES
        return _GROUP_BYTES + consumers * _CONSUMER_BYTES + pending * _PENDING_BYTES + heap_bytes

    def _check(self) -> None:
        """Assert that the group's PEL is consistent with its consumers' PELs."""
        self.pending._check()
        owned = 0
        for name, consumer in self.consumers.items():
            assert consumer.name == name
            consumer.pending._check()
            owned += len(consumer.pending)
            for entry_id, nack in consumer.pending.items():
                assert nack.consumer == name
                assert self.pending.get(entry_id) is nack
        for nack, entry_id in self.released.items():
            assert nack.consumer is None
            assert self.pending.get(entry_id) is nack
        assert owned + len(self.released) == len(self.pending)
