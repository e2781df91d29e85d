"""The snapshot of a migration: the keys of some slots, as the commands that create them.

A small collection is one RESTORE, which is the fastest form and keeps every detail, such as the
idle times of a stream's consumers. A string or a large collection is written as in a rewritten AOF,
so that no single command keeps the target busy for long. A value of a module is always one RESTORE.

Keys that have expired are included, since the stream will have their DEL.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.server import keys
from pyredis.data.datatypes.module_type import ModuleType
from pyredis.data.datatypes.registry import type_of
from pyredis.data.structures.strings import STRING_TYPES
from pyredis.persistence.rdb.payload import dump
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from pyredis.data.keyspace.database import Database

RESTORE_ELEMENTS_MAX: Final = 512
END: Final = encode_command((b"CLUSTER", b"SYNCSLOTS", b"SNAPSHOT-EOF"))


def commands(
    db: Database, slots: int, functions: bytes, rdb_version: int, on_key: Callable[[], None]
) -> Iterator[bytes]:
    """Yield the snapshot of ``slots`` in RESP. The data must not change meanwhile. O(keys).

    ``functions`` is the reply to FUNCTION DUMP. ``on_key`` is called after each key.
    """
    # The clients of these slots may call functions, which belong to no slot.
    yield encode_command((b"FUNCTION", b"RESTORE", functions, b"REPLACE"))
    yield encode_command((b"SELECT", b"0"))
    for key in keys.within(db, slots):
        value = db.data[key]
        datatype = type_of(value)
        deadline_ms = db.expires.get(key)
        is_string = type(value) in STRING_TYPES
        is_small = not is_string and datatype.length(value) <= RESTORE_ELEMENTS_MAX
        if is_small or isinstance(datatype, ModuleType):
            payload = dump(value, rdb_version, compresses=False, key=key)
            yield encode_command((b"RESTORE", key, b"%d" % (deadline_ms or 0), payload, b"ABSTTL"))
        else:
            yield from datatype.commands(key, value)
            if deadline_ms is not None:
                yield encode_command((b"PEXPIREAT", key, b"%d" % deadline_ms))
        on_key()
    yield END
