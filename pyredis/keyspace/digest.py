"""The dataset digest of DEBUG DIGEST, which does not depend on the internal order of the data.

Two servers with the same data have the same digest on any platform; replication and persistence
tests compare them. The result is bit for bit that of Redis. It is built from two operations on a
20-byte digest:

    blend(digest, data)     digest XOR SHA1(data): independent of the order of the calls
    chain(digest, data)     SHA1 of the result of blend: depends on the order

A pair (field and value, member and score) is chained onto a zero digest, marked if the field has a
TTL, and then blended in. For a key, the name and type are chained, the value is added, and a marker
is blended in if it has a TTL (the expiry time itself is ignored). For a database, its number is
chained and then every key is blended in.

Cost: O(bytes of data), with one or two SHA1 computations per element.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from hashlib import sha1
from typing import TYPE_CHECKING, Final

from pyredis.keyspace.database import type_name
from pyredis.types.hashes import Hash
from pyredis.types.lists import List
from pyredis.types.sets import Set
from pyredis.types.zset import ZSet

if TYPE_CHECKING:
    from pyredis.keyspace.database import Database, Value

_SIZE: Final = 20
ZERO: Final = bytes(_SIZE)
_TYPE_NUMBERS: Final = {
    b"string": 0,
    b"list": 1,
    b"set": 2,
    b"zset": 3,
    b"hash": 4,
    b"stream": 6,
}
_EXPIRES_MARK: Final = b"!!expire!!"
_FIELD_EXPIRES_MARK: Final = b"!!hexpire!!"


def xor_digest(digest: bytes, data: bytes) -> bytes:
    """Return ``digest`` combined with ``data`` in an order-independent way."""
    mixed = int.from_bytes(digest, "big") ^ int.from_bytes(sha1(data).digest(), "big")
    return mixed.to_bytes(_SIZE, "big")


def mix_digest(digest: bytes, data: bytes) -> bytes:
    """Return ``digest`` combined with ``data`` in an order-dependent way."""
    return sha1(xor_digest(digest, data)).digest()


def value_digest(digest: bytes, db: Database, key: bytes, value: Value) -> bytes:
    """Return ``digest`` combined with a value, its type and whether its key has a TTL."""
    digest = mix_digest(digest, _TYPE_NUMBERS[type_name(value)].to_bytes(4, "big"))
    if isinstance(value, (bytes, bytearray)):
        digest = mix_digest(digest, bytes(value))
    elif isinstance(value, int):
        digest = mix_digest(digest, b"%d" % value)
    elif isinstance(value, List):
        for element in value:
            digest = mix_digest(digest, element)
    elif isinstance(value, Set):
        for member in value.members:
            digest = xor_digest(digest, member)
    elif isinstance(value, ZSet):
        pairs = ((member, b"%.17g" % score) for member, score in value.scores.items())
        digest = _xor_pairs(digest, pairs)
    elif isinstance(value, Hash):
        when = value.deadlines.when if value.deadlines is not None else {}
        digest = _xor_pairs(digest, value.fields.items(), when)
    else:
        for part in value.digest_parts():  # other types supply their own digest input
            digest = mix_digest(digest, part)
    if key in db.expires:
        digest = xor_digest(digest, _EXPIRES_MARK)
    return digest


def _xor_pairs(
    digest: bytes, pairs: Iterable[tuple[bytes, bytes]], expiring: Container[bytes] = ()
) -> bytes:
    for name, content in pairs:
        element = mix_digest(mix_digest(ZERO, name), content)
        if name in expiring:
            element = xor_digest(element, _FIELD_EXPIRES_MARK)
        digest = xor_digest(digest, element)
    return digest


def data_digest(dbs: Iterable[Database]) -> bytes:
    """Return the digest of all databases; all zeros if they are empty."""
    digest = ZERO
    for db in dbs:
        if not db.data:
            continue
        digest = mix_digest(digest, db.index.to_bytes(4, "big"))
        for key, value in db.data.items():
            digest = xor_digest(digest, value_digest(mix_digest(ZERO, key), db, key, value))
    return digest
