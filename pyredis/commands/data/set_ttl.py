"""Expiration of set members: SEXPIRE, STTL, SPERSIST, SADDEX and related commands.

They work like those of hash fields, with which they share ``field_ttls.py``.
"""

from typing import Final

from pyredis.commands.data.field_ttl_args import Request
from pyredis.commands.data.field_ttls import Outcome, expire, is_past, persist, report_ttls
from pyredis.data.keyspace.field_expiry import KINDS, writable
from pyredis.data.structures.sets import Set
from pyredis.engine.context import Context
from pyredis.protocol.resp import Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("set", acl="set")

_COMPLEXITY: Final = "O(N) for N members in the request."
_MEMBERS_USAGE: Final = "MEMBERS nummembers:integer member [member ...]"
_SETTING_COST: Final = f"{_COMPLEXITY} Each new TTL also enters a heap, in logarithmic time."


# Setting


@command(
    "SEXPIRE",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="8.12.0",
    complexity=_SETTING_COST,
    usage=f"key seconds [NX|XX|GT|LT] {_MEMBERS_USAGE}",
)
def sexpire(ctx: Context, *args: bytes) -> Reply:
    """Sets the time to live of set members in seconds."""
    return expire(ctx, Set, "sexpire", args, ctx.ks.now_ms, 1000)


@command(
    "SPEXPIRE",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="8.12.0",
    complexity=_SETTING_COST,
    usage=f"key milliseconds [NX|XX|GT|LT] {_MEMBERS_USAGE}",
)
def spexpire(ctx: Context, *args: bytes) -> Reply:
    """Sets the time to live of set members in milliseconds."""
    return expire(ctx, Set, "spexpire", args, ctx.ks.now_ms, 1)


@command(
    "SEXPIREAT",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="8.12.0",
    complexity=_SETTING_COST,
    usage=f"key unix-time-seconds [NX|XX|GT|LT] {_MEMBERS_USAGE}",
)
def sexpireat(ctx: Context, *args: bytes) -> Reply:
    """Sets the Unix time in seconds at which set members expire."""
    return expire(ctx, Set, "sexpireat", args, 0, 1000)


@command(
    "SPEXPIREAT",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="8.12.0",
    complexity=_SETTING_COST,
    usage=f"key unix-time-milliseconds [NX|XX|GT|LT] {_MEMBERS_USAGE}",
)
def spexpireat(ctx: Context, *args: bytes) -> Reply:
    """Sets the Unix time in milliseconds at which set members expire."""
    return expire(ctx, Set, "spexpireat", args, 0, 1)


@command(
    "SPERSIST",
    arity=-5,
    flags="write fast",
    keys=first("RW update"),
    since="8.12.0",
    complexity=_COMPLEXITY,
    usage=f"key {_MEMBERS_USAGE}",
)
def spersist(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Removes the time to live of set members."""
    return persist(ctx, Set, key, args)


# Reading TTLs


@command(
    "STTL",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="8.12.0",
    complexity=_COMPLEXITY,
    usage=f"key {_MEMBERS_USAGE}",
)
def sttl(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the time to live of set members in seconds, rounded up."""
    return report_ttls(ctx, Set, key, args, ctx.ks.now_ms, 1000)


@command(
    "SPTTL",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="8.12.0",
    complexity=_COMPLEXITY,
    usage=f"key {_MEMBERS_USAGE}",
)
def spttl(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the time to live of set members in milliseconds."""
    return report_ttls(ctx, Set, key, args, ctx.ks.now_ms, 1)


@command(
    "SEXPIRETIME",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    since="8.12.0",
    complexity=_COMPLEXITY,
    usage=f"key {_MEMBERS_USAGE}",
)
def sexpiretime(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the Unix time in seconds at which set members expire, rounded up."""
    return report_ttls(ctx, Set, key, args, 0, 1000)


@command(
    "SPEXPIRETIME",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    since="8.12.0",
    complexity=_COMPLEXITY,
    usage=f"key {_MEMBERS_USAGE}",
)
def spexpiretime(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the Unix time in milliseconds at which set members expire."""
    return report_ttls(ctx, Set, key, args, 0, 1)


# Adding


@command(
    "SADDEX",
    arity=-5,
    flags="write denyoom fast",
    keys=first("RW update"),
    since="8.12.0",
    complexity=_SETTING_COST,
    usage="key condition=[MNX|MXX] [EX seconds|PX milliseconds|EXAT unix-time-seconds|"
    f"PXAT unix-time-milliseconds|KEEPTTL] {_MEMBERS_USAGE}",
)
def saddex(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Adds members to a set and sets or clears their TTL. Returns 1 if anything changed, else 0.

    MNX requires that none of the members exists, MXX that all of them do.
    """
    request = Request(ctx, KINDS[Set], "saddex", args)
    members, when_ms = request.items, request.when_ms
    db = ctx.db
    value = db.write_as(key, Set)
    if value is not None:
        value = writable(db, key, value, members)
    if request.condition:
        found = 0 if value is None else sum(member in value.members for member in members)
        if found != (len(members) if request.condition == b"MXX" else 0):
            return 0
    if when_ms is not None and is_past(ctx, when_ms):
        return 0 if value is None else _delete(Outcome(ctx, key, value), request, when_ms)
    if value is None:
        value = Set()
        value.expect(members, ctx.config)
        db.put(key, value)
    outcome = Outcome(ctx, key, value)
    changed = _add(outcome, value, request)
    if not changed:
        return 0
    db.changed(key, "sadd", len(changed), changed)
    outcome.notify("sexpire", counts=False)
    lifetime = [request.lifetime] if request.lifetime else []
    if when_ms is not None:
        lifetime = [b"PXAT", b"%d" % when_ms]
    ctx.propagate(b"SADDEX", key, *lifetime, b"MEMBERS", b"%d" % len(members), *members)
    return 1


def _add(outcome: Outcome, value: Set, request: Request) -> list[bytes]:
    """Add the members of a SADDEX, and return those that are new or have another TTL."""
    config = outcome.ctx.config
    when_ms = request.when_ms
    if when_ms is not None:
        value.leave_intset(config)
    changed: list[bytes] = []
    for member in request.items:
        is_new = value.add((member,), config)
        if when_ms is None:
            has_new_ttl = not request.lifetime and value.persist(member)
        elif has_new_ttl := value.deadline(member) != when_ms:
            outcome.set(member, when_ms)
        if is_new or has_new_ttl:
            changed.append(member)
    return changed


def _delete(outcome: Outcome, request: Request, when_ms: int) -> int:
    """Run a SADDEX whose time is past, which deletes the members that exist."""
    for member in request.items:
        if member in outcome.value:
            outcome.set(member, when_ms)
    outcome.notify("sexpire")
    return 1 if outcome.deleted else 0
