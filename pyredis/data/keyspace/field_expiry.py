"""Lazy expiry of hash fields and set members: once expired, they are hidden and then deleted.

Both work alike, so here a *field* is also a set's member. ``KINDS`` has the words that differ.

A field is expired ("past") when ``now > deadline``. As with keys, the handling depends on the role.
A primary deletes the field, emits `hexpired` or `sexpired`, and propagates an HDEL or SREM per
field. If that empties the collection, it deletes the key too (event `del`, propagated by the same
command). A replica only hides the field and waits for its primary. Commands from the primary ignore
expiry.

Most commands delete only the fields that they name. Commands that list a collection skip expired
fields but leave them for the active expire cycle. As in Redis, HLEN and SCARD therefore include
expired fields, and a key can exist although all of its fields have expired. A write that depends on
the whole collection first deletes all expired fields (`purged`), or a replica would get another
result.

Cost: O(1) to check a field and O(log n) to delete it.
"""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.keyed import Keyed
from pyredis.data.structures.sets import Set

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database


class Kind(NamedTuple):
    """The names that a type uses in the commands and events for the TTLs of its fields."""

    noun: str
    keyword: bytes
    letter: str  # begins its commands and events, as in HPEXPIREAT and "hexpired"
    removal: bytes  # the command that deletes fields; its event has the same name


KINDS: Final[dict[type[Keyed], Kind]] = {
    Hash: Kind("field", b"FIELDS", "h", b"HDEL"),
    Set: Kind("member", b"MEMBERS", "s", b"SREM"),
}


def visible(db: Database, key: bytes, value: Hash, field: bytes) -> bytes | None:
    """Return a field's value, or None if missing or expired. A primary deletes it if expired."""
    if value.deadlines is not None and not is_present(db, key, value, field):
        return None
    return value.fields.get(field)


def is_present(db: Database, key: bytes, value: Keyed, field: bytes) -> bool:
    """Return whether a field exists and has not expired. A primary deletes an expired field."""
    return field in value and not remove_expired(db, key, value, (field,), reports_last=False)


def find_expired(db: Database, key: bytes, value: Keyed, fields: Iterable[bytes]) -> list[bytes]:
    """Return those of ``fields`` that have expired, each once, leaving the collection as it is."""
    ks = db.ks
    if value.deadlines is None or ks.ignore_expiry or ks.shows_expired:
        return []
    when = value.deadlines.when
    now_ms = ks.now_ms
    past = [field for field in dict.fromkeys(fields) if when.get(field, now_ms) < now_ms]
    if past:
        ks.note_seen_expired(db, key)
    return past


def remove_expired(
    db: Database, key: bytes, value: Keyed, fields: Iterable[bytes], *, reports_last: bool = True
) -> frozenset[bytes]:
    """Return those of ``fields`` that have expired, deleting them if this server may expire data.

    On a replica they stay in the collection. If the last field is deleted, so is the key.
    """
    past = find_expired(db, key, value, fields)
    if past and db.ks.lookups_delete_expired:
        delete_expired(db, key, value, past, reports_last=reports_last)
    return frozenset(past)


def has_expired(db: Database, key: bytes, value: Keyed) -> bool:
    """Return whether the running command must treat any field as expired."""
    ks = db.ks
    if value.deadlines is None or ks.ignore_expiry or ks.shows_expired:
        return False
    if not value.deadlines.is_due(ks.now_ms - 1):
        return False
    ks.note_seen_expired(db, key)
    return True


def without_expired(db: Database, key: bytes, value: Keyed, fields: list[bytes]) -> list[bytes]:
    """Return those of ``fields`` that have not expired, leaving the collection as it is."""
    if value.deadlines is None or not has_expired(db, key, value):
        return fields
    when = value.deadlines.when
    now_ms = db.ks.now_ms
    return [field for field in fields if when.get(field, now_ms) >= now_ms]


def unexpired(db: Database, key: bytes, value: Hash) -> dict[bytes, bytes]:
    """Return the unexpired fields, leaving the hash as is. O(n) if any has expired, else O(1)."""
    fields = value.fields
    if value.deadlines is None or not has_expired(db, key, value):
        return fields
    return {field: fields[field] for field in without_expired(db, key, value, list(fields))}


def living[Collection: Keyed](db: Database, key: bytes, value: Collection) -> Collection:
    """Return the collection, or in O(n) a copy without the fields that have expired."""
    if not has_expired(db, key, value):
        return value
    clone = cast(Collection, value.copy())
    for field in clone.expect_deadlines().due(db.ks.now_ms - 1, len(clone)):
        clone.remove(field)
    return clone


def purged[Collection: Keyed](db: Database, key: bytes, value: Collection) -> Collection | None:
    """Return the collection without its expired fields, for reading, or None if none is left.

    A primary deletes them. A replica returns a copy, even if it is writable: the primary may have
    extended their TTLs, with a command that is still on its way.
    """
    if not db.ks.lookups_delete_expired:
        return living(db, key, value) or None
    if has_expired(db, key, value):
        delete_all_expired(db, key)
    return value or None


def writable[Collection: Keyed](
    db: Database, key: bytes, value: Collection, fields: Iterable[bytes]
) -> Collection | None:
    """Delete expired fields before a write to ``fields``. Return the collection, or None if gone.

    A primary deletes all expired fields, and a writable replica only those among ``fields``.
    """
    if db.ks.lookups_delete_expired:
        return purged(db, key, value)
    if has_expired(db, key, value) and (past := find_expired(db, key, value, fields)):
        delete_expired(db, key, value, past)
    return value or None


def delete_expired(
    db: Database, key: bytes, value: Keyed, fields: Sequence[bytes], *, reports_last: bool = True
) -> None:
    """Delete expired fields and propagate that for each; delete the key if no field is left.

    Without ``reports_last``, the field that empties the key has no event but the key's `del`. Redis
    does that in plain lookups such as HGET and SISMEMBER.
    """
    ks = db.ks
    kind = KINDS[type(value)]
    for field in fields:
        value.remove(field)
        ks.propagate(db.index, (kind.removal, key, field), is_side_effect=True)
    ks.expired_fields += len(fields)
    if reported := fields if value or reports_last else fields[:-1]:
        db.changed(key, kind.letter + "expired", 0, reported)
    if not value:
        db.remove(key)
        db.changed(key, "del", 0)


def delete_all_expired(db: Database, key: bytes) -> None:
    """Delete the expired fields of a key, if it has any."""
    value = db.data.get(key)
    if isinstance(value, Keyed) and value.deadlines is not None:
        fields = value.deadlines.due(db.ks.now_ms - 1, len(value))
        if fields:
            delete_expired(db, key, value, fields)


def count_volatile(db: Database) -> int:
    """Return the number of keys that have fields with a TTL. O(such keys)."""
    return sum(1 for key in db.field_deadlines.when if db.data[key].deadlines)
