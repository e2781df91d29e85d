"""Serialization of the dataset as commands, for an AOF base with aof-use-rdb-preamble off.

Each value becomes a short sequence of commands that recreates it. Collections are written 64
elements per command. Streams are written entry by entry, along with their groups, consumers,
pending entries and metadata. Key and field expirations are written as Unix times. The cost is about
2 microseconds per string and 1 per element. This module does no I/O.

Only standard Redis commands are used, so either server can load the other's files. In both, the
time a consumer was last seen is lost, because no command sets it. A stream entry can be pending
although it has been deleted; such an entry is recreated, claimed, and deleted again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import merge
from itertools import chain, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from pyredis.keyspace.database import STRING_TYPES
from pyredis.protocol.doubles import format_double
from pyredis.protocol.resp import encode_command
from pyredis.types.hashes import Hash
from pyredis.types.lists import List
from pyredis.types.sets import Set
from pyredis.types.stream_ids import format_id
from pyredis.types.streams import Stream
from pyredis.types.zset import ZSet

if TYPE_CHECKING:
    from pyredis.keyspace.database import Database

ITEMS_MAX: Final = 64
_CHUNK_BYTES: Final = 1 << 16
_KEYS_MAX: Final = 1000
_FIELDS: Final = (b"x", b"y")  # content of placeholder entries that are deleted again


def write(
    dbs: Iterable[Database],
    functions: Iterable[bytes] = (),
    time_s: int = 0,
    on_keys: Callable[[int], None] = lambda count: None,
) -> Iterator[bytes]:
    """Yield chunks of RESP commands that recreate the function libraries and the databases.

    A nonzero ``time_s`` is written first as a timestamp annotation. The data must not change until
    the iterator is exhausted. ``on_keys`` receives the number of keys written since its last call.
    """
    if time_s:
        yield b"#TS:%d\r\n" % time_s
    for code in functions:
        yield encode_command((b"FUNCTION", b"LOAD", code))
    for db in dbs:
        if db.data:
            yield encode_command((b"SELECT", b"%d" % db.index))
            yield from _database(db, on_keys)


def _database(db: Database, on_keys: Callable[[int], None]) -> Iterator[bytes]:
    expires = db.expires
    pieces: list[bytes] = []
    size = keys = 0
    for key, value in db.data.items():
        for piece in commands_for(key, value):
            pieces.append(piece)
            size += len(piece)
            if size >= _CHUNK_BYTES:
                yield b"".join(pieces)
                pieces.clear()
                size = 0
        if key in expires:
            pieces.append(encode_command((b"PEXPIREAT", key, b"%d" % expires[key])))
        keys += 1
        if keys == _KEYS_MAX:
            on_keys(keys)
            keys = 0
    on_keys(keys)
    yield b"".join(pieces)


def commands_for(key: bytes, value: Any) -> Iterator[bytes]:
    """Yield the RESP commands that recreate ``value`` under ``key``, excluding the key's TTL."""
    kind = type(value)
    if kind in STRING_TYPES:
        text = b"%d" % value if kind is int else value
        yield b"*3\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n" % (len(key), key, len(text), text)
    elif kind is List:
        yield from _batches(b"RPUSH", key, value, 1)
    elif kind is Set:
        yield from _batches(b"SADD", key, value.members, 1)
    elif kind is ZSet:
        pairs = ((format_double(score), member) for score, member in value)
        yield from _batches(b"ZADD", key, chain.from_iterable(pairs), 2)
    elif kind is Hash:
        yield from _batches(b"HMSET", key, chain.from_iterable(value.fields.items()), 2)
        for field, when_ms in value.deadlines.when.items() if value.deadlines else ():
            yield encode_command((b"HPEXPIREAT", key, b"%d" % when_ms, b"FIELDS", b"1", field))
    elif kind is Stream:
        yield from _stream(key, value)
    else:
        raise TypeError(f"no commands for {kind.__name__}")


def _batches(name: bytes, key: bytes, items: Iterable[bytes], width: int) -> Iterator[bytes]:
    """Yield commands of up to ``ITEMS_MAX`` elements each, with ``width`` arguments per element."""
    left = iter(items)
    while batch := tuple(islice(left, ITEMS_MAX * width)):
        yield encode_command((name, key, *batch))


def _stream(key: bytes, stream: Stream) -> Iterator[bytes]:
    pending = {
        entry_id for group in stream.groups.values() for entry_id, _ in group.pending.items()
    }
    gone = [
        (entry_id, _FIELDS) for entry_id in sorted(pending) if entry_id and entry_id not in stream
    ]
    for entry_id, content in merge(stream, gone, key=itemgetter(0)) if gone else stream:
        yield encode_command((b"XADD", key, format_id(entry_id), *content))
    if not (stream.length or gone):
        # This is the only way to create an empty stream without a consumer group.
        yield encode_command((b"XADD", key, b"MAXLEN", b"0", b"0-1", *_FIELDS))
    yield from _groups(key, stream)
    within = [entry_id for entry_id, _ in gone if stream.length and entry_id > stream.first_id]
    if len(within) < len(gone):
        # Trim the placeholders before the first entry: XDEL would update the max deleted ID.
        yield encode_command((b"XTRIM", key, b"MAXLEN", b"%d" % (stream.length + len(within))))
    yield from _batches(b"XDEL", key, map(format_id, within), 1)
    added = b"%d" % stream.entries_added
    deleted = format_id(stream.max_deleted_id)
    last = format_id(stream.last_id)
    yield encode_command((b"XSETID", key, last, b"ENTRIESADDED", added, b"MAXDELETEDID", deleted))


def _groups(key: bytes, stream: Stream) -> Iterator[bytes]:
    for name, group in stream.groups.items():
        place = (format_id(group.last_id), b"ENTRIESREAD", b"%d" % group.entries_read)
        yield encode_command((b"XGROUP", b"CREATE", key, name, *place))
        for consumer in group.consumers.values():
            owner: Sequence[bytes] = (key, name, consumer.name)
            if not consumer.pending:
                yield encode_command((b"XGROUP", b"CREATECONSUMER", *owner))
            for entry_id, nack in consumer.pending.items():
                times = (b"TIME", b"%d" % nack.time_ms, b"RETRYCOUNT", b"%d" % nack.delivered)
                entry = (b"0", format_id(entry_id), *times, b"JUSTID", b"FORCE")
                yield encode_command((b"XCLAIM", *owner, *entry))
