"""A hash of everything that must be equal on a primary and its replicas.

DEBUG DIGEST leaves out the expiry times of keys and fields, and everything of a stream but its
entries. An error there would only show after a promotion. So this hash has the digest and the rest.

Some values may differ, and are not compared: idle times and when a consumer was last seen;
``entries_read``, an estimate; consumers without pending entries, since XCLAIM and XAUTOCLAIM do not
propagate them; and the delivery times of pending entries, since XCLAIM does not accept a time that
is in the future for the replica.

Cost: that of the digest, and a sort of the keys that have a TTL and of all streams.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from hashlib import sha256
from typing import TYPE_CHECKING, Any

from pyredis.keyspace.digest import data_digest
from pyredis.types.hashes import Hash
from pyredis.types.streams import Stream

if TYPE_CHECKING:
    from pyredis.keyspace.database import Database


def fingerprint(dbs: Iterable[Database]) -> str:
    """Return the hex SHA-256 of all state in these databases that replication must preserve."""
    every = [db for db in dbs if db.data]
    hasher = sha256(data_digest(every))
    for db in every:
        hasher.update(repr((db.index, sorted(db.expires.items()), *_not_in_digest(db))).encode())
    return hasher.hexdigest()


def _not_in_digest(db: Database) -> Iterator[Any]:
    data = db.data
    for key in sorted(db.field_deadlines.when):
        value = data.get(key)
        if type(value) is Hash and value.deadlines:
            yield key, sorted(value.deadlines.when.items())
    for key in sorted(key for key, value in data.items() if type(value) is Stream):
        stream = data[key]
        assert isinstance(stream, Stream)
        yield key, stream.last_id, stream.max_deleted_id, stream.entries_added, _groups(stream)


def _groups(stream: Stream) -> list[Any]:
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
