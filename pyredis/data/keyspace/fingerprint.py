"""A hash of everything that must be equal on a primary and its replicas.

DEBUG DIGEST leaves out the expiry times of keys and fields, and everything of a stream but its
entries. An error there would only show after a promotion. So this hash has the digest and the rest.

Some values may differ, and are not compared: idle times and when a consumer was last seen;
``entries_read``, an estimate; consumers without pending entries, which Redis does not always
propagate; and the delivery times of pending entries, since XCLAIM does not accept a time that
is in the future for the replica.

Cost: that of the digest, and a sort of the keys that have a TTL and of all streams.
"""

from collections.abc import Iterable
from hashlib import sha256
from typing import TYPE_CHECKING, Any

from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.digest import data_digest

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database


def fingerprint(dbs: Iterable[Database]) -> str:
    """Return the hex SHA-256 of all state in these databases that replication must preserve."""
    every = [db for db in dbs if db.data]
    hasher = sha256(data_digest(every))
    for db in every:
        hasher.update(repr((db.index, sorted(db.expires.items()), *_not_in_digest(db))).encode())
    return hasher.hexdigest()


def _not_in_digest(db: Database) -> list[tuple[Any, ...]]:
    states = ((key, type_of(value).undigested_state(value)) for key, value in db.data.items())
    return sorted((key, *state) for key, state in states if state)
