"""Saving, copying and measuring streams. Their RDB encoding is in ``streams_rdb.py``.

In a rewritten AOF, a stream is written entry by entry, followed by its groups, consumers, pending
entries and metadata. The time a consumer was last seen is lost, as in Redis, because no command
sets it. An entry can be pending although it has been deleted; such an entry is recreated, claimed,
and deleted again. The same is done for the records of idempotent producers.

Released entries and idempotent producers need the RDB types of Redis 8.8 and 8.6. Only streams that
have them are written with these types, so that older servers can read all others.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from heapq import merge
from operator import itemgetter
from typing import TYPE_CHECKING, Any, ClassVar, Final

from pyredis.data.codec import codes
from pyredis.data.codec.encoding import Encoder
from pyredis.data.datatypes.base import (
    CollectionType,
    Decoder,
    Text,
    batched_commands,
)
from pyredis.data.datatypes.streams_rdb import decode_stream, encode_stream
from pyredis.data.structures.allocation import object_bytes
from pyredis.data.structures.stream_ids import format_id
from pyredis.data.structures.streams import Stream
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest
    from pyredis.data.structures.stream_groups import Nack
    from pyredis.data.structures.stream_producers import Producers

_FIELDS: Final = (b"x", b"y")  # content of placeholder entries that are deleted again
_STREAM_VERSIONS: Final = {
    codes.STREAM_1: 1,
    codes.STREAM_2: 2,
    codes.STREAM_3: 3,
    codes.STREAM_4: 4,
    codes.STREAM_5: 5,
}


def _decoder(version: int) -> Decoder:
    return lambda source, limits: decode_stream(source, version)


def _stream_commands(key: bytes, stream: Stream) -> Iterator[bytes]:
    pending = {
        entry_id for group in stream.groups.values() for entry_id, _ in group.pending.items()
    }
    pending.update(entry_id for _, _, entry_id in stream.producers or ())
    placeholders = [
        (entry_id, _FIELDS) for entry_id in sorted(pending) if entry_id and entry_id not in stream
    ]
    for entry_id, content in (
        merge(stream, placeholders, key=itemgetter(0)) if placeholders else stream
    ):
        yield encode_command((b"XADD", key, format_id(entry_id), *content))
    if not (stream.length or placeholders):
        # This is the only way to create an empty stream without a consumer group.
        yield encode_command((b"XADD", key, b"MAXLEN", b"0", b"0-1", *_FIELDS))
    yield from _group_commands(key, stream)
    if stream.producers is not None:
        yield from _producer_commands(key, stream.producers)
    within = [
        entry_id for entry_id, _ in placeholders if stream.length and entry_id > stream.first_id
    ]
    if len(within) < len(placeholders):
        # Trim the placeholders before the first entry: XDEL would update the max deleted ID.
        yield encode_command((b"XTRIM", key, b"MAXLEN", b"%d" % (stream.length + len(within))))
    yield from batched_commands(b"XDEL", key, map(format_id, within))
    added = b"%d" % stream.entries_added
    deleted = format_id(stream.max_deleted_id)
    last = format_id(stream.last_id)
    yield encode_command((b"XSETID", key, last, b"ENTRIESADDED", added, b"MAXDELETEDID", deleted))
    for name, group in stream.groups.items():
        # XGROUP CREATE has limited the counter to the entries that were added up to then.
        if group.entries_read > stream.length + len(placeholders):
            position = (format_id(group.last_id), b"ENTRIESREAD", b"%d" % group.entries_read)
            yield encode_command((b"XGROUP", b"SETID", key, name, *position))


def _group_commands(key: bytes, stream: Stream) -> Iterator[bytes]:
    for name, group in stream.groups.items():
        position = (format_id(group.last_id), b"ENTRIESREAD", b"%d" % group.entries_read)
        yield encode_command((b"XGROUP", b"CREATE", key, name, *position))
        for consumer in group.consumers.values():
            owner: Sequence[bytes] = (key, name, consumer.name)
            if not consumer.pending:
                yield encode_command((b"XGROUP", b"CREATECONSUMER", *owner))
            for entry_id, nack in consumer.pending.items():
                times = (b"TIME", b"%d" % nack.time_ms, b"RETRYCOUNT", b"%d" % nack.delivered)
                entry = (b"0", format_id(entry_id), *times, b"JUSTID", b"FORCE")
                yield encode_command((b"XCLAIM", *owner, *entry))
        for nack, entry_id in group.released.items():
            options = (format_id(entry_id), b"RETRYCOUNT", b"%d" % nack.delivered, b"FORCE")
            yield encode_command((b"XNACK", key, name, b"FAIL", b"IDS", b"1", *options))


def _producer_commands(key: bytes, producers: Producers) -> Iterator[bytes]:
    duration = b"%d" % producers.duration_s
    size = b"%d" % producers.max_size
    yield encode_command((b"XCFGSET", key, b"IDMP-DURATION", duration, b"IDMP-MAXSIZE", size))
    for producer, name, entry_id in producers:
        if entry_id:
            yield encode_command((b"XIDMPRECORD", key, producer, name, format_id(entry_id)))


def _json_stream(stream: Stream, text: Text) -> dict[str, Any]:
    def pairs(fields: Any) -> list[list[str]]:
        flat = list(map(text, fields))
        return [list(pair) for pair in zip(flat[0::2], flat[1::2], strict=True)]

    def name(entry_id: int) -> str:
        return format_id(entry_id).decode()

    def owner(nack: Nack) -> str | None:
        return None if nack.consumer is None else text(nack.consumer)

    return {
        "entries": [[name(entry_id), pairs(fields)] for entry_id, fields in stream],
        "last_id": name(stream.last_id),
        "max_deleted_id": name(stream.max_deleted_id),
        "entries_added": stream.entries_added,
        "groups": [
            {
                "name": text(group_name),
                "last_id": name(group.last_id),
                "entries_read": group.entries_read,
                "pending": [
                    [name(entry_id), owner(nack), nack.time_ms, nack.delivered]
                    for entry_id, nack in group.pending.items()
                ],
                "consumers": [
                    [text(consumer.name), consumer.seen_ms, consumer.active_ms]
                    for consumer in group.consumers.values()
                ],
            }
            for group_name, group in stream.groups.items()
        ],
    }


def _group_state(stream: Stream) -> list[Any]:
    return [
        (
            name,
            group.last_id,
            sorted(
                (entry_id, nack.consumer, nack.delivered)
                for entry_id, nack in group.pending.items()
            ),
        )
        for name, group in sorted(stream.groups.items())
    ]


class StreamType(CollectionType[Stream]):
    """The generic operations, such as saving and copying, for streams and their groups."""

    name = b"stream"
    classes = (Stream,)
    object_type = 6
    may_be_empty = True
    decoders: ClassVar[Mapping[int, Decoder]] = {
        kind: _decoder(version) for kind, version in _STREAM_VERSIONS.items()
    }

    def digest(self, value: Stream, digest: Digest) -> None:
        for entry_id, content in value:
            digest.mix(format_id(entry_id).replace(b"-", b"."))
            for part in content:
                digest.mix(part)

    def undigested_state(self, value: Stream) -> tuple[object, ...]:
        return value.last_id, value.max_deleted_id, value.entries_added, _group_state(value)

    def frame_bytes(self, value: Stream) -> int:
        """Return the memory size without the entries, but with the consumer groups. O(groups)."""
        producers_bytes = 0 if value.producers is None else value.producers.memory_bytes
        return object_bytes(value) + value.groups_bytes() + producers_bytes

    def columns(self, value: Stream) -> tuple[Iterable[bytes], ...]:
        """Return nothing to sample for a memory estimate: entries have any number of fields."""
        return ()

    def estimate_payload(self, value: Stream, samples: int) -> int:
        seen = found = 0
        for node in value.nodes:
            taken = min(samples - seen, len(node.ids))
            found += node.payload_of(0, taken)
            seen += taken
            if seen >= samples:
                break
        return found * len(value) // seen + sum(node.frame_bytes() for node in value.nodes)

    def free_effort(self, value: Stream) -> int:
        return len(value) + sum(len(group.pending) for group in value.groups.values())

    def rdb_type(self, value: Stream, version: int) -> int:
        if any(group.released for group in value.groups.values()):
            return codes.STREAM_5
        if value.producers is not None and not value.producers.is_unused:
            return codes.STREAM_4
        if version >= codes.VERSION_SET_LISTPACK:
            return codes.STREAM_3
        return codes.STREAM_2 if version >= codes.VERSION_LISTPACK else codes.STREAM_1

    def encode(self, value: Stream, kind: int, encoder: Encoder) -> Iterable[bytes]:
        return encode_stream(value, encoder, _STREAM_VERSIONS[kind])

    def commands(self, key: bytes, value: Stream) -> Iterable[bytes]:
        return _stream_commands(key, value)

    def to_json(self, value: Stream, text: Text) -> dict[str, Any]:
        return _json_stream(value, text)
