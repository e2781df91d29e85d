"""HIMPORT: writing many hashes with the same fields, whose names are sent only once.

A *fieldset* is a named list of fields. It belongs to the connection, or to one run of a script.
HIMPORT SET is propagated as a RESTORE of the hash, so a replica needs no fieldset.

Differs from Redis: the result is an ordinary hash. Redis shares the names among such hashes, and
reports other encodings for them.
"""

from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.database import WRONGTYPE
from pyredis.data.structures.allocation import allocated_bytes, object_bytes, total_allocated_bytes
from pyredis.data.structures.hashes import Hash
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import Fieldset
from pyredis.persistence.rdb.payload import dump
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("hash", acl="hash")


@command("HIMPORT", arity=-2, since="8.10.0", complexity="Depends on subcommand.")
def himport(ctx: Context) -> Reply:
    """Writes many hashes that have the same fields."""
    raise Error("ERR wrong number of arguments for 'himport' command")


@command(
    "HIMPORT PREPARE",
    arity=-4,
    flags="denyoom",
    tips="request_policy:all_shards",
    since="8.10.0",
    complexity="O(N*log(N)) for N fields.",
    usage="fieldset-name field [field ...]",
)
def prepare(ctx: Context, name: bytes, *fields: bytes) -> Reply:
    """Gives a list of fields a name, by which this connection can use it in HIMPORT SET."""
    if len(set(fields)) < len(fields):
        raise Error("ERR duplicate field name in fieldset")
    # Redis lists the fields of such a hash by length, and then by their bytes.
    order = sorted(range(len(fields)), key=lambda place: (len(fields[place]), fields[place]))
    places = {fields[place]: place for place in order}
    size = allocated_bytes(name) + total_allocated_bytes(fields) + object_bytes(places)
    ctx.session.put_fieldset(name, Fieldset(places, size))
    return OK


@command(
    "HIMPORT SET",
    arity=-5,
    flags="write denyoom",
    keys=first("OW update", at=2),
    since="8.10.0",
    complexity="O(N) for N fields.",
    usage="key fieldset-name value [value ...]",
)
def set_(ctx: Context, key: bytes, name: bytes, *values: bytes) -> Reply:
    """Creates or replaces a hash, given a value for each field of a fieldset."""
    db = ctx.db
    old = db.peek(key)
    if old is not None and type_of(old).name != b"hash":
        raise Error(WRONGTYPE)
    fieldset = ctx.session.fieldsets.get(name)
    if fieldset is None:
        raise Error("ERR no such fieldset")
    if len(values) != len(fieldset.places):
        raise Error("ERR value count does not match fieldset field count")
    made = Hash.of({field: values[place] for field, place in fieldset.places.items()}, ctx.config)
    db.replace(key, made)
    db.changed(key, "hset", 1, list(made.fields))
    if ctx.ks.has_feeds:
        payload = dump(made, ctx.config.rdb_version, compresses=False)
        ctx.propagate(b"RESTORE", key, b"0", payload, b"REPLACE")
    return OK


@command(
    "HIMPORT DISCARD",
    arity=3,
    tips="request_policy:all_shards",
    since="8.10.0",
    complexity="O(N) to free N fields.",
    usage="fieldset-name",
)
def discard(ctx: Context, name: bytes) -> Reply:
    """Forgets a fieldset; returns 1 if this connection had it, otherwise 0."""
    return ctx.session.drop_fieldsets([name])


@command(
    "HIMPORT DISCARDALL",
    arity=2,
    tips="request_policy:all_shards",
    since="8.10.0",
    complexity="O(N) for N fieldsets.",
)
def discardall(ctx: Context) -> Reply:
    """Forgets all fieldsets of this connection, and returns their number."""
    return ctx.session.drop_fieldsets()
