"""What the commands for the TTLs of hash fields and of set members share.

Here a *field* is also a member, and ``cls`` is Hash or Set. The commands mirror those for keys
(``ttl.py``), but take several fields, as ``FIELDS numfields field ...``. They reply with an array
of one result code per field, which is -2 if the field or the key does not exist.

As for keys, an expiration time (a *deadline* in the code) is stored as Unix time in ms and is
propagated that way, as an HPEXPIREAT or SPEXPIREAT of the affected fields. A time in the past
deletes the field immediately, which is propagated as HDEL or SREM. The latest time is 2**46 - 1 ms,
in the year 4199, because Redis stores it in fewer bits than a key's.

Differs from Redis: a command that sets a TTL treats an expired field as missing. Redis does that
for a set's member, but may revive a hash's field.
"""

from collections.abc import Sequence
from typing import Final

from pyredis.commands.data.field_ttl_args import parse_expire, parse_fields, time_ms
from pyredis.data.datatypes.field_ttls import deadlines_of
from pyredis.data.keyspace.field_expiry import KINDS, find_expired
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.keyed import Keyed
from pyredis.data.structures.sets import Set
from pyredis.engine.context import Context
from pyredis.protocol.resp import Reply

NO_FIELD: Final = -2
NO_TTL: Final = -1
UNMET: Final = 0
DONE: Final = 1
DELETED: Final = 2


def is_past(ctx: Context, when_ms: int) -> bool:
    """Return whether a new expiration time deletes a field at once."""
    ks = ctx.ks
    return when_ms <= ks.now_ms and ks.may_expire and not ks.ignore_expiry


def set_deadline(ctx: Context, value: Keyed, field: bytes, when_ms: int) -> None:
    """Give an existing field an expiration time. The caller must call ``track_field_expiry``."""
    if value.deadlines is None and type(value) is Set:
        value.leave_intset(ctx.config)
    value.set_deadline(field, when_ms)


class Outcome:
    """The TTL changes that one command makes to a key's fields, collected for notification."""

    __slots__ = ("ctx", "deleted", "key", "kind", "updated", "value")

    def __init__(self, ctx: Context, key: bytes, value: Keyed) -> None:
        self.ctx = ctx
        self.key = key
        self.value = value
        self.kind = KINDS[type(value)]
        self.updated: list[bytes] = []
        self.deleted: list[bytes] = []

    def set(self, field: bytes, when_ms: int) -> int:
        """Set an existing field's expiration time and return DONE; if it is past, return DELETED.

        A time in the past deletes the field and propagates that.
        """
        if is_past(self.ctx, when_ms):
            self.value.remove(field)
            self.deleted.append(field)
            self.ctx.propagate(self.kind.removal, self.key, field)
            if type(self.value) is Hash:  # Redis does not count a set's member
                self.ctx.ks.expired_fields += 1
            return DELETED
        set_deadline(self.ctx, self.value, field, when_ms)
        self.updated.append(field)
        return DONE

    def notify(self, event: str, *, counts: bool = True) -> None:
        """Send the keyspace events: "hdel" or "srem" for deleted fields, ``event`` for the others.

        Deletes the key if it is now empty. Pass ``counts=False`` if the caller has already counted
        these fields as changes.
        """
        db = self.ctx.db
        key = self.key
        if self.deleted:
            removal = self.kind.removal.decode().lower()
            db.changed(key, removal, len(self.deleted) if counts else 0, self.deleted)
            if not self.value:
                db.remove(key)
                db.changed(key, "del", 0)
        elif self.updated:
            db.track_field_expiry(key, self.value)
            db.changed(key, event, len(self.updated) if counts else 0, self.updated)


def expire(
    ctx: Context, cls: type[Keyed], name: str, args: Sequence[bytes], base_ms: int, unit_ms: int
) -> list[Reply]:
    """Run HEXPIRE or a variant, whose ``args`` are the key, the time and the options.

    Return NO_FIELD, UNMET, DONE or DELETED for each field.
    """
    kind = KINDS[cls]
    key = args[0]
    value = ctx.db.write_as(key, cls)
    when_ms = time_ms(args[1], base_ms, unit_ms, name)
    condition, fields = parse_expire(kind, args[2:])
    if value is None:
        return [NO_FIELD] * len(fields)
    past = set(find_expired(ctx.db, key, value, fields))
    if cls is Hash:
        value.expect_deadlines()  # Redis converts a hash even if no TTL is set in the end.
    outcome = Outcome(ctx, key, value)
    replies: list[Reply] = []
    for field in fields:
        if field not in value or field in past:
            replies.append(NO_FIELD)
        elif condition and not _condition_holds(condition, value.deadline(field), when_ms):
            replies.append(UNMET)
        else:
            replies.append(outcome.set(field, when_ms))
    if outcome.updated and ctx.ks.has_feeds:
        absolute = kind.letter.upper().encode() + b"PEXPIREAT"
        conditions = [condition] if condition else []
        named = (kind.keyword, b"%d" % len(outcome.updated), *outcome.updated)
        ctx.propagate(absolute, key, b"%d" % when_ms, *conditions, *named)
    outcome.notify(kind.letter + "expire")
    return replies


def _condition_holds(condition: bytes, old_ms: int | None, new_ms: int) -> bool:
    """Return whether NX, XX, GT or LT allows the new expiration time. No TTL counts as infinite."""
    if condition == b"NX":
        return old_ms is None
    if condition == b"XX":
        return old_ms is not None
    if condition == b"GT":
        return old_ms is not None and new_ms > old_ms
    return old_ms is None or new_ms < old_ms


def persist(ctx: Context, cls: type[Keyed], key: bytes, args: Sequence[bytes]) -> list[Reply]:
    """Run HPERSIST or SPERSIST. Return NO_FIELD, NO_TTL or DONE for each field."""
    kind = KINDS[cls]
    value = ctx.db.write_as(key, cls)
    fields = parse_fields(kind, args)
    if value is None:
        return [NO_FIELD] * len(fields)
    past = set(find_expired(ctx.db, key, value, fields))
    replies: list[Reply] = []
    persisted: list[bytes] = []
    for field in fields:
        if field not in value or field in past:
            replies.append(NO_FIELD)
        elif value.persist(field):
            persisted.append(field)
            replies.append(DONE)
        else:
            replies.append(NO_TTL)
    if persisted:
        ctx.db.changed(key, kind.letter + "persist", len(persisted), persisted)
        if len(persisted) < len(fields):
            name = kind.letter.upper().encode() + b"PERSIST"
            ctx.propagate(name, key, kind.keyword, b"%d" % len(persisted), *persisted)
    return replies


def report_ttls(
    ctx: Context, cls: type[Keyed], key: bytes, args: Sequence[bytes], base_ms: int, unit_ms: int
) -> list[Reply]:
    """Return each field's expiration time in units since ``base_ms``, or NO_FIELD or NO_TTL."""
    value = ctx.db.read_as(key, cls)
    fields = parse_fields(KINDS[cls], args)
    if value is None:
        return [NO_FIELD] * len(fields)
    # As in Redis, the TTL commands of hashes miss a field one millisecond before HGET does.
    past_ms = ctx.ks.now_ms if cls is Hash else ctx.ks.now_ms - 1
    replies: list[Reply] = []
    for field, when_ms in zip(fields, map(deadlines_of(value).get, fields), strict=True):
        if when_ms is None:
            replies.append(NO_TTL if field in value else NO_FIELD)
        elif when_ms <= past_ms and not ctx.ks.ignore_expiry:
            ctx.ks.note_seen_expired(ctx.db, key)
            replies.append(NO_FIELD)
        else:
            replies.append(-((base_ms - when_ms) // unit_ms))  # rounded up
    return replies
