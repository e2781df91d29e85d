"""The RDB encoding of a stream: its nodes, its metadata, and its consumer groups.

    number of nodes, then for each: ID of its first entry (a string of 16 bytes), a listpack
    length; last ID; since version 2: first ID, greatest deleted ID, entries ever added
    number of groups, then for each:
        name; last ID; since version 2: entries read (-1 as 2**64 - 1)
        number of pending entries, then for each: ID (16 bytes), delivery time, delivery count
        number of consumers, then for each:
            name; seen time; since version 3: active time
            number of its pending entries, then their IDs
        since version 5: number of entries released with XNACK, then their IDs
    since version 4: IDMP-DURATION; IDMP-MAXSIZE; number of producers, then for each:
        producer ID; number of records, then for each: idempotent ID, entry ID
    since version 4: records ever added; duplicates ever detected

Unless stated otherwise, an ID is encoded as two lengths. Times are 8-byte Unix times in ms.

A node's listpack starts with the *master entry*: the counts of live and deleted entries, the number
of field names, the names, and 0. Each stream entry is then stored as:

    flags, ID as two deltas from the node's ID, [number of fields,] content, element count

With the SAME_FIELDS flag, the entry uses the master entry's field names and stores only values.
Redis leaves a deleted entry in place and flags it. This server removes it, so nodes are written
without deleted entries. In a loaded node, they still count toward the node's size limit.

In a *regular* node, the usual kind, all entries have SAME_FIELDS and none is deleted. Such a node
is decoded column by column, which leaves most of the loops to C. If its strings are all short, a
regular expression validates it when it is loaded. Only the IDs are then decoded, and the node stays
packed (see ``structures/streams.py``).
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from itertools import chain, repeat
from operator import itemgetter, lt
from typing import Any, Final

from pyredis.data.codec import listpack
from pyredis.data.codec.encoding import Encoder, Source, encode_length
from pyredis.data.codec.repeated import LOOSE
from pyredis.data.structures.lists import integer_bytes
from pyredis.data.structures.stream_groups import COUNT_MAX, UNKNOWN, Consumer, ConsumerGroup, Nack
from pyredis.data.structures.stream_ids import ID_MAX, SEQ_MAX
from pyredis.data.structures.stream_producers import DURATION_MAX_S, SIZE_MAX, Producers
from pyredis.data.structures.streams import Fields, Stream, StreamNode

_ID_BYTES: Final = 16
_DELETED: Final = 1
_SAME_FIELDS: Final = 2
_FREE: Final = b"consumer not read yet"  # marks an unowned entry; compared by identity
_PENDING_BYTES: Final = _ID_BYTES + 8 + 1
_ITEMS_MAX: Final = 1 << 20  # no command has more arguments
_NODE_ENTRIES: Final = 100  # Redis' default stream-node-max-entries
_INT64_SIGN: Final = 1 << 63
_PACKED_BYTES: Final = range(256, 1 << 16)  # a smaller node gains little; a larger is slow to read
_PACKED_FIELDS_MAX: Final = 32  # each number of fields needs its own regular expression
# The number of entries, no deleted ones, and the number of fields.
_MASTER_START: Final = re.compile(rb"(?:%b)\x00\x01(.)\x01" % listpack.INTEGER_PATTERN, re.DOTALL)


def encode_stream(stream: Stream, encoder: Encoder, version: int) -> Iterator[bytes]:
    """Yield the RDB body of a stream in chunks, in stream encoding ``version`` 1 to 5."""
    nodes = [node for node in stream.nodes if node.ids]
    yield encode_length(len(nodes))
    for node in nodes:
        yield bytes((_ID_BYTES,)) + _id_bytes(node.first_id)
        yield encoder.string(node.packed or _node(node))
    yield encode_length(stream.length) + _id(stream.last_id)
    if version >= 2:
        yield _id(stream.first_id) + _id(stream.max_deleted_id)
        yield encode_length(stream.entries_added)
    yield encode_length(len(stream.groups))
    for name, group in stream.groups.items():
        yield encoder.string(name) + _id(group.last_id)
        if version >= 2:
            yield encode_length(group.entries_read & SEQ_MAX)
        yield encode_length(len(group.pending))
        for entry_id, nack in group.pending.items():
            yield _id_bytes(entry_id) + _time(nack.time_ms) + encode_length(nack.delivered)
        yield encode_length(len(group.consumers))
        for consumer in group.consumers.values():
            yield encoder.string(consumer.name) + _time(consumer.seen_ms)
            if version >= 3:
                yield _time(consumer.active_ms)
            yield encode_length(len(consumer.pending))
            yield b"".join(_id_bytes(entry_id) for entry_id, _ in consumer.pending.items())
        if version >= 5:
            yield encode_length(len(group.released))
            yield b"".join(map(_id_bytes, group.released.values()))
    if version >= 4:
        yield from _encode_producers(stream.producers or Producers(), encoder)


def _encode_producers(producers: Producers, encoder: Encoder) -> Iterator[bytes]:
    yield encode_length(producers.duration_s) + encode_length(producers.max_size)
    yield encode_length(len(producers.records))
    for producer, records in producers.records.items():
        yield encoder.string(producer) + encode_length(len(records))
        for name, entry_id in records.items():
            yield encoder.string(name) + _id(entry_id)
    yield encode_length(producers.added) + encode_length(producers.duplicates)


def _id(entry_id: int) -> bytes:
    return encode_length(entry_id >> 64) + encode_length(entry_id & SEQ_MAX)


def _id_bytes(entry_id: int) -> bytes:
    return entry_id.to_bytes(_ID_BYTES, "big")


def _time(time_ms: int) -> bytes:
    return time_ms.to_bytes(8, "little", signed=True)


def _node(node: StreamNode) -> bytes:
    """Encode the live entries of a stream node as a listpack."""
    names = node.fields
    count = len(node.ids)
    entries: list[listpack.Entry] = [count, 0, len(names), *names, 0]  # the master entry
    all_ms, all_seq = _differences(node)
    for ms, seq, content in zip(all_ms, all_seq, node.entries, strict=True):
        if content[0::2] == names:
            entries += (_SAME_FIELDS, ms, seq, *content[1::2], len(names) + 3)
        else:
            entries += (0, ms, seq, len(content) // 2, *content, len(content) + 4)
    return listpack.encode(entries)


def _differences(node: StreamNode) -> tuple[list[int], list[int]]:
    """Return both parts of each ID less those of the node's ID, wrapped to 64 bits as in C."""
    first_ms, first_seq = node.first_id >> 64, node.first_id & SEQ_MAX
    all_ms = [(entry_id >> 64) - first_ms for entry_id in node.ids]
    all_seq = [(entry_id & SEQ_MAX) - first_seq for entry_id in node.ids]
    if max(all_ms[-1], first_seq, max(all_seq)) >= _INT64_SIGN:
        for numbers in (all_ms, all_seq):
            numbers[:] = [(number + _INT64_SIGN & SEQ_MAX) - _INT64_SIGN for number in numbers]
    return all_ms, all_seq


def decode_stream(source: Source, version: int) -> Stream:
    """Read a stream in stream encoding ``version``. Raises ValueError if it is corrupt.

    Redis parses the entries only when they are accessed, so the metadata may long have been
    inconsistent with them. This function corrects the metadata to match the entries.
    """
    stream = Stream()
    in_order = True
    last_id = -1
    for _ in range(source.count(2)):
        key = source.string()
        if len(key) != _ID_BYTES:
            raise ValueError("stream node key is not a valid ID")
        node, is_sorted = _decode_node(int.from_bytes(key, "big"), source)
        in_order = in_order and is_sorted and last_id < node.first_id
        last_id = node.last_id
        stream.nodes.append(node)
    if not in_order:
        source.warn("stream with entries out of order")
        stream.nodes = _sorted(stream.nodes)
    stream.length = sum(len(node.ids) for node in stream.nodes)
    length = source.length()
    if length and not stream.nodes:
        raise ValueError("stream has a nonzero length but no nodes")
    if length != stream.length:
        source.warn("stream length does not match its entries")
    stream.last_id = _read_id(source)
    if stream.top_id > stream.last_id:
        source.warn("stream with entries after its last ID")
        stream.last_id = stream.top_id
    if version >= 2:
        _read_id(source)  # the first ID, which is derived from the nodes instead
        stream.max_deleted_id = _read_id(source)
        stream.entries_added = min(source.length(), COUNT_MAX)
    else:
        stream.entries_added = stream.length
    for _ in range(source.count(5)):
        name = source.string()
        if name in stream.groups:
            raise ValueError("stream with a duplicate consumer group name")
        stream.groups[name] = _decode_group(source, stream, version)
    if version >= 4:
        stream.producers = _decode_producers(source)
    return stream


def _decode_node(first_id: int, source: Source) -> tuple[StreamNode, bool]:
    """Read a stream node. Return it and whether its entries are in ID order."""
    data, repeats = source.block()
    # Repetitive data needs the decoder's cache, so it is not left for later.
    if not repeats and (node := _packed_node(first_id, data)) is not None:
        return node, True
    try:
        entries = listpack.decode_entries(data, LOOSE if repeats else None)
        return _parse_node(first_id, entries, len(data), source, repeats)
    except IndexError, StopIteration:
        reason = "stream node with a truncated entry"
    except ValueError as error:
        reason = str(error)
    raise ValueError(f"Stream listpack integrity check failed: {reason}") from None


def _packed_node(first_id: int, data: bytes) -> StreamNode | None:
    """Return a packed node if the listpack is valid, regular and has only short strings."""
    if len(data) not in _PACKED_BYTES or not listpack.is_framed(data):
        return None
    start = _MASTER_START.match(data, listpack.HEADER_BYTES)
    if start is None or not 0 < (width := start[1][0]) <= _PACKED_FIELDS_MAX:
        return None
    names: list[bytes] = []
    at = start.end()
    while len(names) < width and at < len(data):  # read as short strings, and verified below
        names.append(data[at + 1 : at + 1 + (data[at] & 63)])
        at += len(names[-1]) + 2
    encoded_ids = _entry_pattern(width).findall(data, at + 2, len(data) - 1)
    master = b"".join(listpack.encode_entries((len(encoded_ids), 0, width, *names, 0)))
    if not encoded_ids or not encoded_ids[-1] or master != data[listpack.HEADER_BYTES : at + 2]:
        return None
    differences = listpack.decode_valid(b"".join(encoded_ids))
    ids = _ascending_ids(first_id, differences[0::2], differences[1::2])
    if not ids or not listpack.count_matches(data, (len(ids) + 1) * (width + 4)):
        return None
    node = StreamNode(first_id, tuple(names))
    node.ids = ids
    node.last_id = ids[-1]
    node.body_bytes = len(data) - integer_bytes(len(ids)) - integer_bytes(0)
    node.defer(data, _unpack)
    return node


@cache
def _entry_pattern(width: int) -> re.Pattern[bytes]:
    """Return the expression for an entry with SAME_FIELDS and ``width`` short values.

    Its group is the encoded ID. If no such entry comes next, it matches all that remains, with an
    empty group, so that a search never skips a byte.
    """
    parts = listpack.INTEGER_PATTERN, listpack.INTEGER_PATTERN, listpack.SHORT_PATTERN
    pattern = rb"\x02\x01((?:%b)(?:%b))(?:%b){%d}\x%02x\x01|.+" % (*parts, width, width + 3)
    return re.compile(pattern, re.DOTALL)


def _unpack(data: bytes, names: Fields) -> list[Fields]:
    """Decode the contents of a packed node."""
    return _contents(names, listpack.decode_entries(data)[len(names) + 4 :])


def _parse_node(
    first_id: int, entries: Sequence[listpack.Entry], size: int, source: Source, repeats: bool
) -> tuple[StreamNode, bool]:
    """Build a node from the entries of its listpack, which has ``size`` bytes."""
    count, deleted, width = (int(entry) for entry in entries[:3])
    if not 0 < width <= _ITEMS_MAX or count < 0 or deleted < 0:
        raise ValueError("stream node with an invalid master entry")
    if entries[3 + width] not in (0, b"0"):
        raise ValueError("stream node with an invalid master entry")
    node = StreamNode(first_id, tuple(listpack.texts(entries[3 : 3 + width])))
    rest = entries[4 + width :]
    is_regular = _fill_by_columns(node, rest)
    gone = set() if is_regular else _fill_by_rows(node, rest, source, repeats)
    ids = node.ids
    is_sorted = is_regular or all(map(lt, chain((first_id - 1,), ids), ids))
    node.last_id = ids[-1] if ids else first_id
    node.body_bytes = size - integer_bytes(count) - integer_bytes(deleted)
    if len(gone) != deleted or len(ids) != count + deleted:
        source.report_inconsistency("stream node entry count does not match its master entry")
    if gone:
        node.drop_at(gone)
    return node, is_sorted


def _fill_by_columns(node: StreamNode, entries: Sequence[Any]) -> bool:
    """Give a node its entries if it is regular and they are plainly valid; return whether so."""
    width = len(node.fields)
    step = width + 4
    count, extra = divmod(len(entries), step)
    if extra or count < width:
        return False
    has_same_fields = entries[0::step].count(_SAME_FIELDS) == count
    has_right_lengths = entries[step - 1 :: step].count(step - 1) == count
    if not (has_same_fields and has_right_lengths):
        return False
    all_ms, all_seq = entries[1::step], entries[2::step]
    if bytes in map(type, chain(all_ms, all_seq)):
        return False
    node.ids = _ascending_ids(node.first_id, all_ms, all_seq)
    if node.ids:
        node.entries.extend(_contents(node.fields, entries))
    return bool(node.ids)


def _ascending_ids(first_id: int, all_ms: Sequence[Any], all_seq: Sequence[Any]) -> list[int]:
    """Add integer differences to a node's ID. Return [] if a part wraps or the order is wrong."""
    first_seq = first_id & SEQ_MAX
    if first_seq + min(all_seq) < 0 or first_seq + max(all_seq) > SEQ_MAX:
        return []
    ids = [first_id + (ms << 64) + seq for ms, seq in zip(all_ms, all_seq, strict=True)]
    is_valid = first_id <= ids[0] and ids[-1] <= ID_MAX and all(map(lt, ids, ids[1:]))
    return ids if is_valid else []


def _contents(names: Fields, entries: Sequence[listpack.Entry]) -> list[Fields]:
    """Return the contents of a regular node, given the listpack entries after its master entry."""
    columns: list[Iterable[bytes]] = []
    for at, name in enumerate(names, 3):
        columns += (repeat(name), listpack.texts(entries[at :: len(names) + 4]))
    return list(zip(*columns, strict=False))


def _fill_by_rows(
    node: StreamNode, entries: Sequence[listpack.Entry], source: Source, repeats: bool
) -> set[int]:
    """Give a node its entries, and return the indexes of those that are flagged as deleted."""
    width = len(node.fields)
    mixed = [name for name in node.fields for _ in range(2)]
    ids = node.ids
    contents = node.entries
    gone: set[int] = set()
    at = 0
    last = len(entries)
    first_ms, first_seq = node.first_id >> 64, node.first_id & SEQ_MAX
    previous = node.first_id - 1
    while at < last:
        flags = int(entries[at])
        ms = first_ms + int(entries[at + 1]) & SEQ_MAX
        entry_id = ms << 64 | (first_seq + int(entries[at + 2]) & SEQ_MAX)
        start = at + 3
        if flags & _SAME_FIELDS:
            stop = start + width
            mixed[1::2] = listpack.texts(entries[start:stop])
            content = tuple(mixed)
        else:
            start += 1
            stop = start + 2 * int(entries[at + 3])
            if not start < stop <= start + _ITEMS_MAX:
                raise ValueError("stream node with an invalid entry")
            content = tuple(listpack.texts(entries[start:stop]))
        if int(entries[stop]) != stop - at:
            source.report_inconsistency("stream entry length does not match its content")
        if repeats and entry_id <= previous:  # a small payload could hold any number of them
            raise ValueError("stream node with a duplicate ID")
        if flags & _DELETED:
            gone.add(len(ids))
        ids.append(entry_id)
        contents.append(content)
        previous = entry_id
        at = stop + 1
    return gone


def _sorted(nodes: list[StreamNode]) -> list[StreamNode]:
    """Rebuild the nodes with their entries sorted by ID, dropping duplicate IDs."""
    first_ids = sorted(node.first_id for node in nodes)
    if any(map(int.__eq__, first_ids, first_ids[1:])):
        raise ValueError("stream with a duplicate node ID")
    entries = [pair for node in nodes for pair in zip(node.ids, node.entries, strict=True)]
    entries.sort(key=itemgetter(0))
    made: list[StreamNode] = []
    last_id = -1
    for entry_id, content in entries:
        if entry_id == last_id:
            continue
        if not made or len(made[-1].ids) == _NODE_ENTRIES:
            made.append(StreamNode(entry_id, content[0::2]))
        made[-1].add(entry_id, content)
        last_id = entry_id
    return made


def _decode_group(source: Source, stream: Stream, version: int) -> ConsumerGroup:
    group = ConsumerGroup(_read_id(source))
    if version >= 2:
        read = source.length()
        group.entries_read = read if read <= COUNT_MAX else UNKNOWN
    else:
        before = stream.entries_before(group.last_id)
        group.entries_read = UNKNOWN if before is None else before
    for _ in range(source.count(_PENDING_BYTES)):
        entry_id = int.from_bytes(source.take(_ID_BYTES), "big")
        if entry_id in group.pending:
            raise ValueError("consumer group with a duplicate pending entry")
        time_ms = _read_time(source)
        group.pending.add(entry_id, Nack(_FREE, time_ms, min(source.length(), COUNT_MAX)))
    for _ in range(source.count(10)):
        name = source.string()
        if name in group.consumers:
            raise ValueError("Duplicate stream consumer detected")
        consumer = group.consumers[name] = Consumer(name, _read_time(source))
        consumer.active_ms = _read_time(source) if version >= 3 else consumer.seen_ms
        _assign_pending(group, consumer, _read_pending(source))
    if version >= 5:
        _mark_released(group, _read_pending(source))
    free = [entry_id for entry_id, nack in group.pending.items() if nack.consumer is _FREE]
    if free:
        source.report_inconsistency("consumer group has a pending entry without a consumer")
        _mark_released(group, free)
    return group


def _read_pending(source: Source) -> list[int]:
    """Read a count and that many 16-byte IDs of pending entries."""
    count = source.count(_ID_BYTES)
    return [int.from_bytes(source.take(_ID_BYTES), "big") for _ in range(count)]


def _assign_pending(group: ConsumerGroup, consumer: Consumer, ids: list[int]) -> None:
    """Assign pending entries to a consumer. Raises ValueError if one is owned or not pending."""
    for entry_id in ids:
        nack = _unassigned(group, entry_id)
        nack.consumer = consumer.name
        consumer.pending.add(entry_id, nack)


def _mark_released(group: ConsumerGroup, ids: list[int]) -> None:
    """Mark pending entries as released. Raises ValueError if one is owned or not pending."""
    for entry_id in ids:
        nack = _unassigned(group, entry_id)
        nack.consumer = None
        nack.time_ms = 0
        group.released[nack] = entry_id


def _unassigned(group: ConsumerGroup, entry_id: int) -> Nack:
    nack = group.pending.get(entry_id)
    if nack is None or nack.consumer is not _FREE:
        raise ValueError("consumer has a pending entry that is unknown or already owned")
    return nack


def _decode_producers(source: Source) -> Producers | None:
    """Read the deduplication state of XADD IDMP; return None if the stream has never used it."""
    producers = Producers(source.length(), source.length())
    if not (0 < producers.duration_s <= DURATION_MAX_S and 0 < producers.max_size <= SIZE_MAX):
        raise ValueError("stream with invalid limits for idempotent producers")
    for _ in range(source.count(2)):
        producer = source.string()
        for _ in range(source.count(3)):
            name = source.string()
            entry_id = _read_id(source)
            if not (producer and name):
                raise ValueError("stream with an empty producer ID or idempotent ID")
            producers.record(producer, name, entry_id)
    producers.added = min(source.length(), COUNT_MAX)
    producers.duplicates = min(source.length(), COUNT_MAX)
    return None if producers.is_unused else producers


def _read_id(source: Source) -> int:
    ms = source.length()
    return ms << 64 | source.length()


def _read_time(source: Source) -> int:
    return int.from_bytes(source.take(8), "little", signed=True)
