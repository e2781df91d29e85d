"""Lazy expiry of hash fields: an expired field is invisible, and is deleted when accessed.

A field is expired ("past") when ``now > deadline``. As with keys, the handling depends on the role.
A primary deletes the field, emits `hexpired` and propagates an HDEL per field. If that empties the
hash, it deletes the key too (event `del`, propagated by the same HDEL). A replica only hides the
field and waits for the primary's HDEL. Commands from the primary ignore expiry.

Most commands delete only the fields that they name; `sampled` and `delete_all_expired` delete all
that have expired. Commands that list a hash skip expired fields but leave them for the active
expire cycle. As in Redis, HLEN therefore includes expired fields, and a hash can exist although all
of its fields have expired.

Cost: O(1) to check a field and O(log n) to delete it.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from pyredis.data.structures.hashes import Hash

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database

NO_FIELDS: frozenset[bytes] = frozenset()


def visible(db: Database, key: bytes, value: Hash, field: bytes) -> bytes | None:
    """Return a field's value, or None if missing or expired. A primary deletes an expired one."""
    if value.deadlines is not None and remove_expired(db, key, value, (field,)):
        return None
    return value.fields.get(field)


def remove_expired(
    db: Database, key: bytes, value: Hash, fields: Iterable[bytes]
) -> frozenset[bytes]:
    """Return those of ``fields`` that have expired, deleting them if this server may expire data.

    On a replica they stay in the hash. If the last field is deleted, so is the key.
    """
    ks = db.ks
    if value.deadlines is None or ks.ignore_expiry or ks.shows_expired:
        return NO_FIELDS
    when = value.deadlines.when
    now_ms = ks.now_ms
    past: dict[bytes, None] = {}  # in order, without repeats
    for field in fields:
        if when.get(field, now_ms) < now_ms:
            past[field] = None
    if not past:
        return NO_FIELDS
    if ks.lookups_delete_expired:
        delete_expired(db, key, value, list(past))
    return frozenset(past)


def unexpired(db: Database, key: bytes, value: Hash) -> dict[bytes, bytes]:
    """Return the unexpired fields, leaving the hash as is. O(n) if any has expired, else O(1)."""
    deadlines = value.deadlines
    if deadlines is None or db.ks.ignore_expiry or db.ks.shows_expired:
        return value.fields
    next_ms = deadlines.next_ms()
    now_ms = db.ks.now_ms
    if next_ms is None or next_ms >= now_ms:
        return value.fields
    db.ks.note_seen_expired(db, key)
    when = deadlines.when
    return {
        field: content
        for field, content in value.fields.items()
        if when.get(field, now_ms) >= now_ms
    }


def sampled(db: Database, key: bytes, value: Hash) -> Hash | None:
    """Return a hash without expired fields for random sampling, or None if no field is left.

    A primary deletes the expired fields; a server that may not expire data returns a filtered copy.
    """
    alive = unexpired(db, key, value)
    if alive is value.fields:
        return value
    if db.ks.may_expire:
        delete_expired(db, key, value, [field for field in value.fields if field not in alive])
    else:
        other = Hash()
        other.fields = dict(alive)
        other.hashtable = value.hashtable
        value = other
    return value if value.fields else None


def delete_expired(db: Database, key: bytes, value: Hash, fields: Sequence[bytes]) -> None:
    """Delete expired fields and propagate an HDEL for each; delete the key if the hash is empty."""
    ks = db.ks
    for field in fields:
        value.remove(field)
        ks.propagate(db.index, (b"HDEL", key, field), is_side_effect=True)
    ks.expired_fields += len(fields)
    db.changed(key, "hexpired", 0, fields)
    if not value.fields:
        db.remove(key)
        db.changed(key, "del", 0)


def delete_all_expired(db: Database, key: bytes) -> None:
    """Delete the expired fields of a key, if it is a hash that has any."""
    value = db.data.get(key)
    if type(value) is Hash and value.deadlines is not None:
        fields = value.deadlines.due(db.ks.now_ms - 1, len(value.fields))
        if fields:
            delete_expired(db, key, value, fields)


def count_volatile(db: Database) -> int:
    """Return the number of hashes that have fields with a TTL. O(such hashes)."""
    return sum(1 for key in db.field_deadlines.when if db.data[key].deadlines)
