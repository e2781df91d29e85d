"""Serialization of the dataset as commands, for an AOF base with aof-use-rdb-preamble off.

Each value becomes a short sequence of commands that recreates it (``DataType.commands``).
Expiration times are written as Unix times. Only standard Redis commands are used, so either server
can load the other's files. The cost is about 2 microseconds per string and 1 per element. No I/O is
done.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from pyredis.data.datatypes.registry import BY_CLASS
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database
    from pyredis.persistence.indexes import SavedIndexes

_CHUNK_BYTES: Final = 1 << 16
_KEYS_MAX: Final = 1000


def write(
    dbs: Iterable[Database],
    functions: Iterable[bytes] = (),
    time_s: int = 0,
    on_keys: Callable[[int], None] = lambda count: None,
    indexes: SavedIndexes | None = None,
) -> Iterator[bytes]:
    """Yield chunks of RESP commands that recreate the function libraries, indexes and databases.

    A nonzero ``time_s`` is written first as a timestamp annotation. The data must not change until
    the iterator is exhausted. ``on_keys`` receives the number of keys written since its last call.
    """
    if time_s:
        yield b"#TS:%d\r\n" % time_s
    for code in functions:
        yield encode_command((b"FUNCTION", b"LOAD", code))
    if indexes is not None:
        # The indexes precede the keys, which an index with SKIPINITIALSCAN would otherwise miss.
        yield from map(encode_command, indexes.commands())
    for db in dbs:
        if db.data:
            yield encode_command((b"SELECT", b"%d" % db.index))
            yield from _database(db, on_keys)


def _database(db: Database, on_keys: Callable[[int], None]) -> Iterator[bytes]:
    expires = db.expires
    pieces: list[bytes] = []
    size = keys = 0
    for key, value in db.data.items():
        for piece in BY_CLASS[type(value)].commands(key, value):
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
