"""DUMP and RESTORE: serializing values in a format that Redis can also read and write.

A payload is a value in the RDB format, followed by the RDB version and a checksum. DUMP writes the
version set by ``rdb-version``; RESTORE reads every known version. A payload is decoded completely
before anything changes, so a corrupt or malicious one only causes an error.
"""

from typing import Final, NamedTuple

from pyredis.commands.args import INT64_MAX, integer, syntax_error
from pyredis.commands.data.keys import announce_arrival
from pyredis.data.keyspace.database import Value
from pyredis.engine.context import Context
from pyredis.node.context import NodeContext
from pyredis.persistence.rdb import payload as payloads
from pyredis.persistence.rdb.format import RdbError
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("generic", acl="keyspace")

_BUSY_KEY: Final = "BUSYKEY Target key name already exists."

_COMPLEXITY: Final = (
    "O(N*M) to decode N elements of M bytes each, and O(1) to store the key. A string is one "
    "element, so O(1*M). A sorted set is sorted too, with O(log(N)) comparisons per member: "
    "O(N*M*log(N))."
)
_HISTORY: Final = [
    ("3.0.0", "Added the `REPLACE` option."),
    ("5.0.0", "Added the `ABSTTL` option."),
    ("5.0.0", "Added the `IDLETIME` and `FREQ` options."),
]
_USAGE: Final = "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]"


@command(
    "DUMP",
    arity=2,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="2.6.0",
    complexity="O(N*M) to encode N elements of M bytes each, after a lookup in O(1). A string is "
    "one element, so O(1*M).",
    usage="key",
)
def dump(ctx: Context, key: bytes) -> Reply:
    """Serializes the value at a key."""
    value = ctx.db.read(key)
    if value is None:
        return None
    return payloads.dump(
        value, ctx.config.rdb_version, compresses=ctx.config.rdbcompression, key=key
    )


@command(
    "RESTORE",
    arity=-4,
    flags="write denyoom",
    keys=first("OW update"),
    acl="keyspace dangerous",
    since="2.6.0",
    complexity=_COMPLEXITY,
    usage=_USAGE,
    history=_HISTORY,
)
def restore(ctx: NodeContext, key: bytes, ttl: bytes, payload: bytes, *options: bytes) -> Reply:
    """Creates a key from a serialized value."""
    return _restore(ctx, b"RESTORE", key, ttl, payload, options)


class _Options(NamedTuple):
    """RESTORE's REPLACE, ABSTTL, IDLETIME and FREQ."""

    replace: bool
    absolute: bool
    idle_s: int | None
    frequency: int | None


def _parse(options: tuple[bytes, ...]) -> _Options:
    """Parse the options of RESTORE. Raises Error for an invalid one."""
    replace = absolute = False
    idle_s = frequency = None
    words = iter(options)
    for word in words:
        option = word.upper()
        if option == b"REPLACE":
            replace = True
        elif option == b"ABSTTL":
            absolute = True
        elif option == b"IDLETIME" and frequency is None and (arg := next(words, None)) is not None:
            idle_s = integer(arg)
            if idle_s < 0:
                raise Error("ERR Invalid IDLETIME value, must be >= 0")
        elif option == b"FREQ" and idle_s is None and (arg := next(words, None)) is not None:
            frequency = integer(arg)
            if not 0 <= frequency <= 255:
                raise Error("ERR Invalid FREQ value, must be >= 0 and <= 255")
        else:
            syntax_error()
    return _Options(replace, absolute, idle_s, frequency)


def _restore(
    ctx: NodeContext,
    name: bytes,
    key: bytes,
    ttl: bytes,
    payload: bytes,
    words: tuple[bytes, ...],
) -> Reply:
    options = _parse(words)
    db = ctx.db
    if not options.replace and db.write(key) is not None:
        raise Error(_BUSY_KEY)
    expiry_ms = integer(ttl)
    if expiry_ms < 0:
        raise Error("ERR Invalid TTL value, must be >= 0")
    value = _decode(ctx, payload)
    ctx.require_memory_for(key, value)  # A payload may be compressed.
    if expiry_ms and not options.absolute:
        expiry_ms += ctx.now_ms
        if expiry_ms > INT64_MAX:
            raise Error("ERR invalid expire time in 'restore' command")

    old = db.remove(key) if options.replace else None
    if old is not None and ctx.config.lazyfree_lazy_server_del:
        ctx.ks.free(old)
    if expiry_ms and expiry_ms <= ctx.now_ms and ctx.ks.may_expire and not ctx.ks.ignore_expiry:
        if old is not None:
            ctx.propagate(b"UNLINK" if ctx.config.lazyfree_lazy_server_del else b"DEL", key)
            db.changed(key, "del")
        ctx.ks.expired += 1
        return OK
    db.put(key, value)
    db.track_field_expiry(key, value)
    if expiry_ms:
        db.set_expiry(key, expiry_ms)
        if not options.absolute:
            at_ms = b"%d" % expiry_ms
            ctx.propagate(name, key, at_ms, payload, *words, b"ABSTTL")
    _set_access_data(ctx, key, options)
    db.changed(key, "restore")
    if old is not None:
        db.overwritten(key, old, value)
    announce_arrival(db, key)
    return OK


def _decode(ctx: NodeContext, payload: bytes) -> Value:
    """Return the value in a payload. Raises Error if the payload is invalid."""
    checks = not ctx.engine.switches.checksums_ignored
    reads_newer = ctx.config.rdb_version_check == "relaxed"
    if not payloads.is_valid_payload(payload, checks=checks, reads_newer=reads_newer):
        raise Error(payloads.INVALID_PAYLOAD)
    try:
        value = payloads.restore(payload, ctx.config, strict=_is_strict(ctx))
    except RdbError as error:
        ctx.engine.log("warning", f"RESTORE: {error}")
        raise Error(payloads.BAD_FORMAT) from None
    if value is None:
        raise Error(payloads.BAD_FORMAT)
    return value


def _set_access_data(ctx: Context, key: bytes, options: _Options) -> None:
    """Apply FREQ or IDLETIME, whichever the eviction policy uses."""
    if ctx.ks.access_policy == "lfu":
        if options.frequency is not None:
            ctx.db.access.set_frequency(key, options.frequency)
    elif options.idle_s is not None:
        ctx.db.access.set_idle_seconds(key, options.idle_s)


def _is_strict(ctx: NodeContext) -> bool:
    """Return whether ``sanitize-dump-payload`` requires deep validation for this client.

    Its value ``clients`` exempts the primary, the AOF, and users with ``skip-sanitize-payload``.
    """
    if ctx.ks.replays_exactly:
        # Whether a payload can be corrected depends on a member's own limits. So a Raft leader
        # logs only those that need no correction.
        return not ctx.session.must_obey
    mode = ctx.config.sanitize_dump_payload
    if mode != "clients" or ctx.session.must_obey:
        return mode == "yes"
    user = ctx.node.acl.users.get(ctx.session.user or b"")
    return user is None or user.sanitize_payload


@command(
    "RESTORE-ASKING",
    arity=-4,
    flags="write denyoom asking",
    keys=first("OW update"),
    since="3.0.0",
    complexity=_COMPLEXITY,
    usage=_USAGE,
    history=_HISTORY,
    group="server",
    internal=True,
    acl="keyspace dangerous",
)
def restore_asking(
    ctx: NodeContext, key: bytes, ttl: bytes, payload: bytes, *options: bytes
) -> Reply:
    """Creates a key from a serialized value, in a hash slot that this node is importing."""
    return _restore(ctx, b"RESTORE-ASKING", key, ttl, payload, options)
