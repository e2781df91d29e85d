"""The stream type: a log of entries, each a list of fields and values, with increasing IDs.

Redis keeps a radix tree of *nodes*, each a block of up to a hundred entries, keyed by the ID of its
first entry. Here the nodes are in a plain list sorted by that ID, and each node has

    ids      the IDs of its entries, ascending
    entries  a flat tuple per entry: field, value, field, value ...

so both steps of a lookup are a ``bisect``. Appending is O(1). Reading k entries costs O(log n + k).
Deleting one costs O(log n) plus moving at most one node's pointers. Trimming frees whole nodes, and
shifts only 8 bytes per hundred entries in the list of nodes.

Approximate trimming (``~``) stops at the first node that cannot be freed entirely, so its result
depends on the node boundaries. These therefore match Redis': a node is full when it has
`stream-node-max-entries` entries, including deleted ones, or when its listpack would exceed
`stream-node-max-bytes`. For this purpose ``body_bytes`` tracks the node's listpack size, excluding
two counters. The listpack starts with a *master entry*, the field names of the first entry. In
Redis, entries with the same fields store only their values; here they share the name objects.
`pyredis.data.structures.stream_ids` describes how IDs are represented.

A node from an RDB file or a DUMP payload may be *packed*: it has its IDs, but keeps the contents in
the listpack until one of them is read or changed. Saving it again is then a copy. Its memory is
always counted as for decoded entries.

A stream also records ``last_id``, the greatest ID ever added; ``entries_added``, the number of
entries ever added; and ``max_deleted_id``, the greatest ID removed by XDEL. From these,
``entries_before`` computes, where possible, how many entries had been added up to a given ID, which
consumer groups use for their lag. A stream may be empty, with or without groups.

Differs from Redis: a deleted entry is freed immediately instead of staying in its listpack until
the node is freed. The node keeps only the number of deleted entries (``deleted``) and its greatest
ID (``last_id``). `radix_nodes` estimates the size of the radix tree from a sample.

An entry with one field and a 10-byte value uses 165 bytes (measured): 43 for the value, 72 for the
tuple and 40 for the ID.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby, islice
from operator import attrgetter, itemgetter
from typing import TYPE_CHECKING, Final

from pyredis.data.structures.allocation import UNIT_BYTES, total_allocated_bytes
from pyredis.data.structures.lists import entries_bytes, entry_bytes, integer_bytes, measure
from pyredis.data.structures.stream_groups import COUNT_MAX, ConsumerGroup
from pyredis.data.structures.stream_ids import ID_MAX, SEQ_MAX

if TYPE_CHECKING:
    from pyredis.data.structures.limits import Limits
    from pyredis.data.structures.stream_producers import Producers

Fields = tuple[bytes, ...]
"""The flat content of an entry: field, value, field, value ..."""

Unpack = Callable[[bytes, Fields], list[Fields]]
"""Decodes the entries of a node, given its listpack and its field names."""

NODE_MAX_BYTES: Final = 1 << 30
"""No node, and no entry, may be larger than this."""

_LISTPACK_BYTES: Final = 7  # its header and end mark
_ZERO_BYTES: Final = 2  # a small integer, such as the terminator of the master entry
_COUNTERS_MAX_BYTES: Final = 20  # the numbers of entries and of deleted entries
_SIGN: Final = 1 << 63
_FEW_WORDS: Final = 32
_INTEGER_STARTS: Final = frozenset(b"-0123456789")
_SAMPLE: Final = 256  # nodes from which the shape of the radix tree is estimated
_KEY_BYTES: Final = 16
_ID_BYTES: Final = 48  # an int of up to 120 bits, enough for IDs with a current timestamp
_TUPLE_BYTES: Final = 40  # without the pointers in it
_POINTER_BYTES: Final = 8
_NODE_BYTES: Final = 464  # a node, its two lists, its master, and its place in the list of nodes

_first_id = attrgetter("first_id")


def _difference_bytes(number: int) -> int:
    """Return the listpack size of the difference of two ID parts. It wraps to 64 bits, as in C."""
    return integer_bytes((number + _SIGN & SEQ_MAX) - _SIGN)


class StreamNode:
    """A block of consecutive entries. Read attributes directly; modify it through the stream.

    ``first_id`` and ``fields`` are the ID and field names of the node's original first entry, and
    ``last_id`` is the greatest ID it ever held. Those entries may have been deleted since.
    ``packed`` is the listpack that the node was loaded from until ``entries`` is used, else empty.
    """

    __slots__ = (
        "_entries",
        "_first_ms",
        "_first_seq",
        "_framing_bytes",
        "_margin_bytes",
        "_unpack",
        "body_bytes",
        "deleted",
        "fields",
        "first_id",
        "ids",
        "last_id",
        "packed",
    )

    def __init__(self, first_id: int, fields: Fields) -> None:
        """Create an empty node whose first entry will have this ID and these field names."""
        self.first_id = first_id
        self.last_id = first_id
        self.fields = fields
        self.ids: list[int] = []
        self._entries: list[Fields] = []
        self.packed = b""
        self._unpack: Unpack | None = None
        self.deleted = 0
        # For ``add``: the parts of the first ID; the size of the flags and the element count of an
        # entry with these fields; and what its test for a full node counts besides ``body_bytes``.
        self._first_ms = first_id >> 64
        self._first_seq = first_id & SEQ_MAX
        self._framing_bytes = 2 + integer_bytes(len(fields) + 3)
        self._margin_bytes = _COUNTERS_MAX_BYTES + sum(map(len, fields))
        self.body_bytes = (
            _LISTPACK_BYTES
            + _ZERO_BYTES
            + integer_bytes(len(fields))
            + sum(map(measure(len(fields)), fields))
        )

    @property
    def entries(self) -> list[Fields]:
        """The content of each entry, parallel to ``ids``. A packed node is decoded first."""
        unpack = self._unpack
        if unpack is not None:
            self._entries = unpack(self.packed, self.fields)
            self.packed = b""
            self._unpack = None
        return self._entries

    def defer(self, packed: bytes, unpack: Unpack) -> None:
        """Take a valid listpack in place of the entries. The caller sets the other attributes."""
        self.packed = packed
        self._unpack = unpack

    @property
    def size(self) -> int:
        """The size that the node would have as a Redis listpack, in bytes."""
        return self.body_bytes + integer_bytes(len(self.ids)) + integer_bytes(self.deleted)

    def add(self, entry_id: int, content: Fields, max_bytes: int = 0) -> bool:
        """Append an entry and return True, unless the node is too full for it. O(fields).

        As in Redis, it is if its size plus the length of the content reaches a nonzero
        ``max_bytes``.
        """
        # Both parts of the ID are stored as differences. They are nearly always small.
        ms = (entry_id >> 64) - self._first_ms
        seq = (entry_id & SEQ_MAX) - self._first_seq
        if 0 <= ms < 4096 and -4096 <= seq < 4096:
            size = (2 if ms < 128 else 3) + (2 if 0 <= seq < 128 else 3)
        else:
            size = _difference_bytes(ms) + _difference_bytes(seq)
        names = self.fields
        if content[::2] == names:
            shared = [*content]
            shared[::2] = names
            content = tuple(shared)
            stored = content[1::2]
            size += self._framing_bytes
        else:
            stored = content
            size += 2 + integer_bytes(len(content) // 2) + integer_bytes(len(content) + 4)
        if len(stored) > _FEW_WORDS:
            size += entries_bytes(stored)
        else:
            for word in stored:
                length = len(word)
                if 0 < length < 64 and word[0] not in _INTEGER_STARTS:
                    size += length + 2
                else:
                    size += entry_bytes(word)
        body_bytes = self.body_bytes + size
        # No word is longer than twice its encoding, so the exact test is needed only near the end.
        if (
            0 < max_bytes <= body_bytes + size + self._margin_bytes
            and self.size + sum(map(len, content)) >= max_bytes
        ):
            return False
        entries = self._entries if self._unpack is None else self.entries  # saves a call
        entries.append(content)
        self.ids.append(entry_id)
        self.body_bytes = body_bytes
        self.last_id = entry_id
        return True

    def payload_of(self, start: int, stop: int) -> int:
        """Return the bytes used by the entries in [start, stop), excluding shared field names."""
        names = self.fields
        total = 0
        for content in self.entries[start:stop]:
            tuple_bytes = _TUPLE_BYTES + _POINTER_BYTES * len(content)
            total += (tuple_bytes + UNIT_BYTES - 1) // UNIT_BYTES * UNIT_BYTES  # rounded up
            total += total_allocated_bytes(content[1::2] if content[0::2] == names else content)
        return total + (_ID_BYTES + 2 * _POINTER_BYTES) * len(self.ids[start:stop])

    def frame_bytes(self) -> int:
        """Return the bytes used by the node itself, including the shared field names."""
        names = self.fields
        size = _NODE_BYTES + _TUPLE_BYTES + _POINTER_BYTES * len(names)
        return size + total_allocated_bytes(names)

    def drop(self, start: int, stop: int) -> None:
        """Delete the entries at the indexes in [start, stop)."""
        del self.entries[start:stop]
        del self.ids[start:stop]
        self.deleted += stop - start

    def drop_ids(self, doomed: Sequence[int]) -> None:
        """Delete the entries with these IDs, which are in ascending order. O(entries)."""
        self.drop_at({bisect_left(self.ids, entry_id) for entry_id in doomed})  # IDs could collide

    def drop_at(self, places: set[int]) -> None:
        """Delete the entries at these indexes. O(entries)."""
        entries = self.entries
        self.deleted += len(places)
        kept = [at for at in range(len(self.ids)) if at not in places]
        self._entries = [entries[at] for at in kept]
        self.ids = [self.ids[at] for at in kept]

    def copy(self) -> StreamNode:
        """Return an independent node with the same entries."""
        clone = StreamNode(self.first_id, ())
        clone._framing_bytes = self._framing_bytes
        clone._margin_bytes = self._margin_bytes
        clone.last_id = self.last_id
        clone.fields = self.fields
        clone.ids = self.ids.copy()
        clone._entries = self._entries.copy()
        clone.packed = self.packed
        clone._unpack = self._unpack
        clone.deleted = self.deleted
        clone.body_bytes = self.body_bytes
        return clone


def _node_bytes(node: StreamNode) -> int:
    """Return the memory used by a node and its entries."""
    return node.frame_bytes() + node.payload_of(0, len(node.ids))


class Stream:
    """A stream. Read attributes directly, but modify entries only through the methods.

    ``nodes`` is sorted by first ID and may contain empty nodes. ``groups`` maps names to consumer
    groups, in no particular order.
    """

    __slots__ = (
        "entries_added",
        "groups",
        "last_id",
        "length",
        "max_deleted_id",
        "nodes",
        "payload",
        "producers",
    )

    def __init__(self) -> None:
        """Create an empty stream without groups."""
        self.nodes: list[StreamNode] = []
        self.length = 0
        self.last_id = 0
        self.max_deleted_id = 0
        self.entries_added = 0
        self.groups: dict[bytes, ConsumerGroup] = {}
        self.producers: Producers | None = None  # until XADD IDMP or XCFGSET needs it
        self.payload: int | None = None  # bytes used by the elements; see allocation.py

    def __len__(self) -> int:
        return self.length

    def __bool__(self) -> bool:
        return True  # an empty stream still exists as a value

    def __iter__(self) -> Iterator[tuple[int, Fields]]:
        """Yield (ID, content) in order. The stream must not be modified during iteration."""
        for node in self.nodes:
            yield from zip(node.ids, node.entries, strict=True)

    def encoding(self, limits: Limits) -> bytes:
        """Return the encoding name reported by OBJECT ENCODING."""
        return b"stream"

    def copy(self) -> Stream:
        """Return an independent stream with the same entries and groups. O(n)."""
        clone = Stream()
        clone.nodes = [node.copy() for node in self.nodes]
        clone.length = self.length
        clone.last_id = self.last_id
        clone.max_deleted_id = self.max_deleted_id
        clone.entries_added = self.entries_added
        clone.groups = {name: group.copy() for name, group in self.groups.items()}
        clone.producers = None if self.producers is None else self.producers.copy()
        return clone

    # Writing

    def append(
        self, entry_id: int, content: Fields, node_max_entries: int, node_max_bytes: int
    ) -> None:
        """Append an entry, whose ID must be greater than ``last_id``. O(fields).

        The two limits bound the size of a node; 0 means no limit. Raises ValueError, and changes
        nothing, if the content is longer than NODE_MAX_BYTES.
        """
        if not 0 < node_max_bytes < NODE_MAX_BYTES:
            node_max_bytes = NODE_MAX_BYTES
        nodes = self.nodes
        node = nodes[-1] if nodes else None
        if (
            node is None
            or 0 < node_max_entries <= len(node.ids) + node.deleted
            or not node.add(entry_id, content, node_max_bytes)
        ):
            if sum(map(len, content)) > NODE_MAX_BYTES:
                raise ValueError("stream entry too large")
            node = StreamNode(entry_id, content[0::2])
            node.add(entry_id, content)
            nodes.append(node)
        if self.payload is not None:
            count = len(node.ids)
            self.payload += node.payload_of(count - 1, count)
            if count == 1 and not node.deleted:
                self.payload += node.frame_bytes()
        self.length += 1
        if self.entries_added < COUNT_MAX:
            self.entries_added += 1
        self.last_id = entry_id

    def delete(self, entry_id: int) -> bool:
        """Delete an entry and update ``max_deleted_id``; return whether the entry existed.

        O(log n + node size).
        """
        place = self._find(entry_id)
        if place is None:
            return False
        at, index = place
        node = self.nodes[at]
        if len(node.ids) == 1:
            self._subtract_nodes([node])
            del self.nodes[at]
        else:
            self._subtract_entries(node, index, index + 1)
            node.drop(index, index + 1)
        self.length -= 1
        self.max_deleted_id = max(self.max_deleted_id, entry_id)
        return True

    def trim_to_length(self, length: int, *, whole_nodes: bool = False, limit: int = 0) -> int:
        """Remove the oldest entries until ``length`` remain (MAXLEN); return the number removed.

        With ``whole_nodes``, only entire nodes are removed. A nonzero ``limit`` caps the number of
        entries removed. O(nodes).
        """
        return self._trim(length, ID_MAX + 1, whole_nodes, limit)

    def trim_below(self, min_id: int, *, whole_nodes: bool = False, limit: int = 0) -> int:
        """Remove the entries with IDs below ``min_id`` (MINID); return the number removed.

        ``whole_nodes`` and ``limit`` work as in ``trim_to_length``.
        """
        return self._trim(-1, min_id, whole_nodes, limit)

    def _trim(self, length: int, min_id: int, whole_nodes: bool, limit: int) -> int:
        """Remove the oldest entries until ``length`` remain or ``min_id`` is reached.

        Returns their number. One of the two must be out of reach: -1, or ID_MAX + 1.
        """
        removed = freed = 0
        for node in self.nodes:
            count = len(node.ids)
            surplus = self.length - length
            if surplus <= 0 or (limit and removed + count > limit):
                break
            # A partial trim that would leave only deleted entries frees the node, too.
            last_id = node.ids[-1] if node.ids and not whole_nodes else node.last_id
            whole = count <= surplus and last_id < min_id
            if whole:
                freed += 1
            elif whole_nodes:
                break
            else:
                count = surplus if surplus < count else bisect_left(node.ids, min_id)
                self._subtract_entries(node, 0, count)
                node.drop(0, count)
            self.length -= count
            removed += count
            if not whole:
                break
        self._subtract_nodes(self.nodes[:freed])
        del self.nodes[:freed]
        return removed

    def trim_some(
        self,
        may_trim: Callable[[int], bool],
        length: int,
        min_id: int,
        limit: int = 0,
    ) -> list[int]:
        """Trim the oldest entries whose IDs satisfy `may_trim`, skipping others; return the IDs.

        Trimming stops when `length` entries remain or `min_id` is reached. With a `limit`, it only
        touches leading nodes that hold at most that many entries in total. O(entries visited).
        """
        gone: list[int] = []
        nodes: list[StreamNode] = []
        seen = 0
        for at, node in enumerate(self.nodes):
            surplus = self.length - length
            count = len(node.ids)
            if surplus <= 0 or (limit and seen + count > limit):
                nodes += self.nodes[at:]
                break
            seen += count
            below = node.ids[: bisect_left(node.ids, min_id)]
            doomed = list(islice(filter(may_trim, below), surplus))
            if len(doomed) < count:
                nodes.append(node)
                self._subtract_nodes([node])
                node.drop_ids(doomed)
                if self.payload is not None:
                    self.payload += _node_bytes(node)
            else:
                self._subtract_nodes([node])
            self.length -= len(doomed)
            gone += doomed
            if len(below) < count:
                nodes += self.nodes[at + 1 :]
                break
        self.nodes = nodes
        if gone and self.length and gone[-1] > self.first_id:
            self.max_deleted_id = max(self.max_deleted_id, gone[-1])  # it left a gap
        return gone

    # Memory

    def elements_bytes(self) -> int:
        """Compute the memory used by the stream's nodes and their entries, in bytes. O(n)."""
        return sum(map(_node_bytes, self.nodes))

    def groups_bytes(self) -> int:
        """Return the approximate memory used by the consumer groups, in bytes. O(groups)."""
        return sum(group.memory_bytes() for group in self.groups.values())

    def _subtract_nodes(self, nodes: Sequence[StreamNode]) -> None:
        """Subtract whole nodes from the memory total, before their removal."""
        if self.payload is not None:
            for node in nodes:
                self.payload -= _node_bytes(node)

    def _subtract_entries(self, node: StreamNode, start: int, stop: int) -> None:
        """Subtract the entries in [start, stop) from the memory total, before their removal."""
        if self.payload is not None:
            self.payload -= node.payload_of(start, stop)

    # References

    def is_referenced(self, entry_id: int) -> bool:
        """Return whether any group has not yet read the entry, or has it pending. O(groups)."""
        return any(
            group.last_id < entry_id or entry_id in group.pending for group in self.groups.values()
        )

    def forget(self, entry_id: int) -> int:
        """Remove an entry from the PEL of every group; return how many had it. O(groups)."""
        return sum([group.forget(entry_id) for group in self.groups.values()])

    # Reading

    @property
    def first_id(self) -> int:
        """The ID of the first existing entry, or 0 if the stream is empty."""
        for node in self.nodes:
            if node.ids:
                return node.ids[0]
        return 0

    @property
    def top_id(self) -> int:
        """The ID of the last existing entry, or 0 if the stream is empty."""
        for node in reversed(self.nodes):
            if node.ids:
                return node.ids[-1]
        return 0

    def get(self, entry_id: int) -> Fields | None:
        """Return the fields and values of an entry, or None if it does not exist. O(log n)."""
        place = self._find(entry_id)
        if place is None:
            return None
        at, index = place
        return self.nodes[at].entries[index]

    def __contains__(self, entry_id: int) -> bool:
        return self._find(entry_id) is not None

    def _find(self, entry_id: int) -> tuple[int, int] | None:
        """Return (node index, index within the node) of an entry, or None if it does not exist."""
        at = bisect_right(self.nodes, entry_id, key=_first_id) - 1
        if at < 0:
            return None
        ids = self.nodes[at].ids
        index = bisect_left(ids, entry_id)
        return (at, index) if index < len(ids) and ids[index] == entry_id else None

    def range(
        self, start: int = 0, end: int = ID_MAX, count: int = 0, *, reverse: bool = False
    ) -> list[tuple[int, Fields]]:
        """Return (ID, content) for the IDs from ``start`` to ``end``, inclusive. O(log n + k).

        A nonzero ``count`` limits the number of entries. ``reverse`` starts at the highest ID.
        """
        found: list[tuple[int, Fields]] = []
        nodes = self.nodes
        low = max(0, bisect_right(nodes, start, key=_first_id) - 1) if start else 0
        high = bisect_right(nodes, end, key=_first_id) if end < ID_MAX else len(nodes)
        remaining = count or self.length
        for at in range(high - 1, low - 1, -1) if reverse else range(low, high):
            node = nodes[at]
            ids = node.ids
            left = bisect_left(ids, start) if start > node.first_id else 0
            right = bisect_right(ids, end) if end < node.last_id else len(ids)
            if right - left > remaining:
                if reverse:
                    left = right - remaining
                else:
                    right = left + remaining
            pairs = zip(ids[left:right], node.entries[left:right])  # noqa: B905 - a slow keyword
            found += reversed(list(pairs)) if reverse else pairs
            remaining -= right - left
            if not remaining:
                break
        return found

    # Counters for consumer group lag and XINFO

    def has_deleted_from(self, start: int) -> bool:
        """Return whether XDEL may have left a gap among the entries with IDs >= ``start``."""
        deleted_id = self.max_deleted_id
        if not self.length or not deleted_id or deleted_id < self.first_id:
            return False
        return start <= deleted_id

    def entries_before(self, entry_id: int) -> int | None:
        """Return how many entries were ever added up to and including this ID; None if unknown."""
        if not self.entries_added:
            return 0
        if not self.length and entry_id <= self.last_id:
            return self.entries_added
        if entry_id >= self.last_id:
            return self.entries_added if entry_id == self.last_id else None
        first_id = self.first_id
        if not self.max_deleted_id or self.max_deleted_id < first_id:
            if entry_id < first_id:
                return self.entries_added - self.length
            if entry_id == first_id:
                return self.entries_added - self.length + 1
        return None

    def radix_nodes(self) -> int:
        """Estimate from a sample how many nodes Redis' radix tree would have. O(sample)."""
        if len(self.nodes) < 2:
            return 1 + len(self.nodes)  # the root, and a leaf
        sample = self.nodes[:_SAMPLE]
        keys = [node.first_id.to_bytes(_KEY_BYTES, "big") for node in sample]
        return _radix_tree_size(keys) * len(self.nodes) // len(keys)

    # Interface common to all value types

    def _check(self) -> None:
        """Assert that the internal data structures are consistent. For tests."""
        previous = -1
        for node in self.nodes:
            assert previous < node.first_id
            assert len(node.ids) == len(node.entries)
            assert node.ids == sorted(set(node.ids))
            assert not node.ids or node.first_id <= node.ids[0] <= node.ids[-1] <= node.last_id
            assert all(content and len(content) % 2 == 0 for content in node.entries)
            previous = node.last_id
        assert self.length == sum(len(node.ids) for node in self.nodes)
        assert self.payload is None or self.payload == self.elements_bytes()
        assert self.top_id <= self.last_id
        for group in self.groups.values():
            group._check()


def _radix_tree_size(keys: Sequence[bytes], depth: int = 0) -> int:
    """Return the node count of a radix tree of sorted keys that share their first ``depth`` bytes.

    The tree has a node for any further common prefix, a node where the keys diverge, and the
    subtrees below it. A single key has a node for its remaining bytes and a leaf.
    """
    if len(keys) == 1:
        return 2 if depth < _KEY_BYTES else 1
    shared = depth
    while shared < _KEY_BYTES and keys[0][shared] == keys[-1][shared]:
        shared += 1
    size = 2 if shared > depth else 1
    if shared < _KEY_BYTES:
        for _, group in groupby(keys, key=itemgetter(shared)):
            size += _radix_tree_size(list(group), shared + 1)
    return size
