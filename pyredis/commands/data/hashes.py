"""Hash commands.

The handlers look up keys, record changes and build replies; `pyredis.data.structures.hashes` stores
the fields and tracks the encoding. A missing key behaves as an empty hash. Numbers are stored as
the text that Redis would print.

HINCRBYFLOAT is propagated as an HSET of its result, so that replicas cannot round differently, or
as HSETEX KEEPTTL if the field has a TTL.

Field TTLs are set in ``hash_ttl.py`` and checked by `pyredis.data.keyspace.field_expiry`. A command
that names an expired field deletes it; a command that lists the hash skips it. HSET and HDEL do not
check: as in Redis, they overwrite or remove the field and count it as having existed.
"""

from typing import Final

from pyredis.commands.args import INT64_MAX, INT64_MIN, NOT_FLOAT, integer, integer_in, syntax_error
from pyredis.commands.data.scanning import parse_cursor, parse_scan, scan_reply
from pyredis.data.keyspace.database import WRONGTYPE
from pyredis.data.keyspace.field_expiry import (
    purged,
    remove_expired,
    unexpired,
    visible,
    without_expired,
)
from pyredis.data.structures.hashes import Hash
from pyredis.engine.context import Context
from pyredis.engine.limits import repeated_picks
from pyredis.protocol.doubles import add_long_doubles, format_long_double, parse_long_double
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("hash", acl="hash")

_PAIRS_MAX: Final = INT64_MAX // 2


@command(
    "HSET",
    arity=-4,
    flags="write denyoom fast",
    keys=first("RW update"),
    since="2.0.0",
    complexity="O(N) for N fields in the request: O(1) each.",
    usage="key field value [field value ...]",
    history=[("4.0.0", "Accepts multiple `field` and `value` pairs.")],
)
def hset(ctx: Context, key: bytes, *pairs: bytes) -> Reply:
    """Sets fields of a hash, and returns how many of them are new."""
    count = len(pairs)
    if count != 2 and count & 1:
        raise Error("ERR wrong number of arguments for 'hset' command")
    db = ctx.db
    value = db.write(key)
    if value is None:
        value = Hash()
        db.put(key, value)
    elif type(value) is not Hash:
        raise Error(WRONGTYPE)
    if count > 2:
        added: int = value.update(pairs, ctx.config)
        db.changed(key, "hset", count // 2, pairs[::2] if ctx.ks.observed else ())
        return added
    field, content = pairs
    new = value.set(field, content, ctx.config)
    db.changed(key, "hset", 1, field)
    return 1 if new else 0


@command(
    "HMSET",
    arity=-4,
    flags="write denyoom fast",
    keys=first("RW update"),
    since="2.0.0",
    complexity="O(N) for N fields in the request.",
    usage="key field value [field value ...]",
    deprecated="`HSET` with multiple field-value pairs",
    deprecated_since="4.0.0",
)
def hmset(ctx: Context, key: bytes, *pairs: bytes) -> Reply:
    """Sets fields of a hash."""
    if len(pairs) & 1:
        raise Error("ERR wrong number of arguments for 'hmset' command")
    ctx.db.write_or_create(key, Hash).update(pairs, ctx.config)
    ctx.db.changed(key, "hset", len(pairs) // 2, pairs[::2] if ctx.ks.observed else ())
    return OK


@command(
    "HSETNX",
    arity=4,
    flags="write denyoom fast",
    keys=first("RW insert"),
    since="2.0.0",
    complexity="O(1)",
    usage="key field value",
)
def hsetnx(ctx: Context, key: bytes, field: bytes, content: bytes) -> Reply:
    """Sets a field of a hash unless the field exists."""
    value = ctx.db.write_as(key, Hash)
    if value is not None and visible(ctx.db, key, value, field) is not None:
        return 0
    ctx.db.write_or_create(key, Hash, value).set(field, content, ctx.config)
    ctx.db.changed(key, "hset", 1, field)
    return 1


@command(
    "HGET",
    arity=3,
    flags="readonly fast",
    keys=first("RO access"),
    since="2.0.0",
    complexity="O(1)",
    usage="key field",
)
def hget(ctx: Context, key: bytes, field: bytes) -> Reply:
    """Returns the value of a field."""
    value = ctx.db.read(key)
    if value is None:
        return None
    if type(value) is not Hash:
        raise Error(WRONGTYPE)
    if value.deadlines is not None:
        return visible(ctx.db, key, value, field)
    return value.fields.get(field)


@command(
    "HMGET",
    arity=-3,
    flags="readonly fast",
    keys=first("RO access"),
    since="2.0.0",
    complexity="O(N) for N fields in the request.",
    usage="key field [field ...]",
)
def hmget(ctx: Context, key: bytes, *fields: bytes) -> Reply:
    """Returns the values of several fields, null for those that do not exist."""
    value = ctx.db.read_as(key, Hash)
    if value is None:
        return [None] * len(fields)
    if value.deadlines is None:
        return [*map(value.fields.get, fields)]
    past = remove_expired(ctx.db, key, value, fields, reports_last=False)
    return [None if field in past else value.fields.get(field) for field in fields]


@command(
    "HGETALL",
    arity=2,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output_order",
    since="2.0.0",
    complexity="O(N) for a hash of N fields.",
    usage="key",
)
def hgetall(ctx: Context, key: bytes) -> Reply:
    """Returns all fields with their values."""
    value = ctx.db.read_as(key, Hash)
    # A copy: inside MULTI the reply is encoded after later commands have run.
    return {} if value is None else unexpired(ctx.db, key, value).copy()


@command(
    "HDEL",
    arity=-3,
    flags="write fast",
    keys=first("RW delete"),
    since="2.0.0",
    complexity="O(N) for N fields in the request.",
    usage="key field [field ...]",
    history=[("2.4.0", "Accepts multiple `field` arguments.")],
)
def hdel(ctx: Context, key: bytes, *fields: bytes) -> Reply:
    """Removes fields from a hash; an emptied hash is deleted."""
    db = ctx.db
    value = db.write_as(key, Hash)
    if value is None:
        return 0
    removed = [*filter(value.remove, fields)]
    if removed:
        db.changed(key, "hdel", len(removed), removed)
        if not value.fields:
            db.remove(key)
            db.changed(key, "del", 0)
    return len(removed)


@command(
    "HLEN",
    arity=2,
    flags="readonly fast",
    keys=first("RO"),
    since="2.0.0",
    complexity="O(1)",
    usage="key",
)
def hlen(ctx: Context, key: bytes) -> Reply:
    """Returns the number of fields of a hash."""
    value = ctx.db.read_as(key, Hash)
    return 0 if value is None else len(value.fields)


@command(
    "HSTRLEN",
    arity=3,
    flags="readonly fast",
    keys=first("RO"),
    since="3.2.0",
    complexity="O(1)",
    usage="key field",
)
def hstrlen(ctx: Context, key: bytes, field: bytes) -> Reply:
    """Returns the length of a field's value, 0 if there is none."""
    value = ctx.db.read_as(key, Hash)
    return 0 if value is None else len(visible(ctx.db, key, value, field) or b"")


@command(
    "HEXISTS",
    arity=3,
    flags="readonly fast",
    keys=first("RO"),
    since="2.0.0",
    complexity="O(1)",
    usage="key field",
)
def hexists(ctx: Context, key: bytes, field: bytes) -> Reply:
    """Returns whether a hash has a field."""
    value = ctx.db.read_as(key, Hash)
    return 1 if value is not None and visible(ctx.db, key, value, field) is not None else 0


@command(
    "HKEYS",
    arity=2,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output_order",
    since="2.0.0",
    complexity="O(N) for a hash of N fields.",
    usage="key",
)
def hkeys(ctx: Context, key: bytes) -> Reply:
    """Returns all fields of a hash."""
    value = ctx.db.read_as(key, Hash)
    return [] if value is None else list(unexpired(ctx.db, key, value))


@command(
    "HVALS",
    arity=2,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output_order",
    since="2.0.0",
    complexity="O(N) for a hash of N fields.",
    usage="key",
)
def hvals(ctx: Context, key: bytes) -> Reply:
    """Returns all values of a hash."""
    value = ctx.db.read_as(key, Hash)
    return [] if value is None else list(unexpired(ctx.db, key, value).values())


@command(
    "HINCRBY",
    arity=4,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="2.0.0",
    complexity="O(1)",
    usage="key field increment",
)
def hincrby(ctx: Context, key: bytes, field: bytes, increment: bytes) -> Reply:
    """Adds to the integer in a field, starting from 0."""
    by = integer(increment)
    db = ctx.db
    value = db.write_as(key, Hash)
    if value is None or value.deadlines is None:
        old = None if value is None else value.fields.get(field)
    else:
        old = visible(db, key, value, field)
    total = by if old is None else by + integer(old, "ERR hash value is not an integer")
    if not INT64_MIN <= total <= INT64_MAX:
        raise Error("ERR increment or decrement would overflow")
    db.write_or_create(key, Hash, value).set(field, b"%d" % total, ctx.config, keep_deadline=True)
    db.changed(key, "hincrby", 1, field)
    return total


@command(
    "HINCRBYFLOAT",
    arity=4,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="2.6.0",
    complexity="O(1)",
    usage="key field increment:double",
)
def hincrbyfloat(ctx: Context, key: bytes, field: bytes, increment: bytes) -> Reply:
    """Adds to the number in a field, starting from 0; computes as a C long double."""
    try:
        total = parse_long_double(increment)
    except ValueError:
        raise Error(NOT_FLOAT) from None
    if not total.finite:
        raise Error("ERR value is NaN or Infinity")
    db = ctx.db
    value = db.write_as(key, Hash)
    old = None if value is None else visible(db, key, value, field)
    if old is not None:
        try:
            total = add_long_doubles(parse_long_double(old), total)
        except ValueError:
            raise Error("ERR hash value is not a float") from None
        except OverflowError:
            raise Error("ERR increment would produce NaN or Infinity") from None
    text = format_long_double(total)
    value = db.write_or_create(key, Hash, value)
    value.set(field, text, ctx.config, keep_deadline=True)
    if value.deadline(field) is None:
        ctx.propagate(b"HSET", key, field, text)
    else:
        ctx.propagate(b"HSETEX", key, b"KEEPTTL", b"FIELDS", b"1", field, text)
    db.changed(key, "hincrbyfloat", 1, field)
    return text


@command(
    "HRANDFIELD",
    arity=-2,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="6.2.0",
    complexity="O(N) to draw N fields. The first draw from a large hash also indexes all its "
    "fields.",
    usage="key [count [WITHVALUES]]",
)
def hrandfield(ctx: Context, key: bytes, count: bytes | None = None, *more: bytes) -> Reply:
    """Returns one or more random fields of a hash, optionally with their values.

    A positive count returns distinct fields; a negative count allows repeats.
    """
    if count is None:
        value = _sampled(ctx, key)
        return None if value is None else value.sample(ctx.rng)
    number = integer_in(count, -INT64_MAX, INT64_MAX)
    if len(more) > 1 or (more and more[0].upper() != b"WITHVALUES"):
        syntax_error()
    if more and not -_PAIRS_MAX <= number <= _PAIRS_MAX:
        raise Error("ERR value is out of range")
    value = _sampled(ctx, key)
    if value is None:
        return []
    if number < 0:
        picked = value.sample_many(ctx.rng, repeated_picks(ctx.engine, ctx.session, -number))
    else:
        picked = value.sample_distinct(ctx.rng, number)
    if not more:
        return picked
    if ctx.resp3:
        return [[field, value.fields[field]] for field in picked]
    return _flat(value, picked)


def _sampled(ctx: Context, key: bytes) -> Hash | None:
    """Return the hash to pick random fields from, without expired fields; None if it has none."""
    value = ctx.db.read_as(key, Hash)
    return None if value is None else purged(ctx.db, key, value)


def _flat(value: Hash, fields: list[bytes]) -> list[bytes]:
    """Return the flat list [field, value, field, value, ...] for these fields."""
    flat = [b""] * (2 * len(fields))
    flat[::2] = fields
    flat[1::2] = map(value.fields.__getitem__, fields)
    return flat


@command(
    "HSCAN",
    arity=-3,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="2.8.0",
    complexity="O(1) for a page of fixed COUNT, and O(N) to visit all N fields. The first scan of "
    "a large hash also builds an index, in O(N).",
    usage="key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
)
def hscan(ctx: Context, key: bytes, cursor: bytes, *args: bytes) -> Reply:
    """Iterates over a hash: returns the next cursor and a page of fields and values.

    With NOVALUES, only the fields are returned.
    """
    start = parse_cursor(cursor)
    value = ctx.db.read_as(key, Hash)
    if value is None:
        return scan_reply(0, [])
    options = parse_scan(args, allow_type=False, no_values=b"NOVALUES")
    after, page = value.scan(start, options.count, ctx.ks.scan_hash)
    page = options.pick(without_expired(ctx.db, key, value, page))
    return scan_reply(after, _flat(value, page) if options.values else page)
