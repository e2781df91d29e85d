"""The dataset digest of DEBUG DIGEST, which does not depend on the internal order of the data.

Two servers with the same data have the same digest on any platform; replication and persistence
tests compare them. For the core types, the result is bit for bit that of the given release.
Releases differ in two ways: Redis before 7.2 hashes a score with 17 digits, and Valkey ignores
whether a hash field has a TTL.

For a key, the name and the type are mixed in, the value's ``DataType`` adds the content, and a
marker is added if the key has a TTL (the expiry time itself is ignored). For a database, its number
is mixed in and then every key is added with XOR, so that their order does not matter.

Cost: O(bytes of data), with one or two SHA1 computations per element.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from pyredis.data.datatypes.digest import Digest
from pyredis.data.datatypes.registry import type_of
from pyredis.protocol.specs.releases import NEWEST, Release

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database, Value

_TTL_MARKER: Final = b"!!expire!!"


def value_digest(
    start: bytes, db: Database, key: bytes, value: Value, release: Release = NEWEST
) -> bytes:
    """Return the digest ``start`` combined with a value, its type and whether its key has a TTL."""
    digest = Digest(start, release)
    datatype = type_of(value)
    digest.mix(datatype.object_type.to_bytes(4, "big"))
    datatype.digest(value, digest)
    if key in db.expires:
        digest.xor(_TTL_MARKER)
    return digest.value


def data_digest(dbs: Iterable[Database], release: Release = NEWEST) -> bytes:
    """Return the digest of all databases; all zeros if they are empty."""
    digest = Digest()
    for db in dbs:
        if not db.data:
            continue
        digest.mix(db.index.to_bytes(4, "big"))
        for key, value in db.data.items():
            name = Digest()
            name.mix(key)
            digest.xor(value_digest(name.value, db, key, value, release))
    return digest.value
