"""Commands for keys of any type: deleting, renaming, copying, moving and iterating.

RENAME and MOVE transfer a value by reference; only COPY duplicates it, using the type's `copy`
method. Lookups have different side effects, which clients can observe in INFO and OBJECT IDLETIME:
EXISTS and TYPE count a keyspace hit or miss but do not update the key's access time, TOUCH does
both, and DEL does neither.

TTL commands are in ``ttl.py``, commands on whole databases in ``databases.py``.
"""

from typing import Final

from pyredis.commands.args import NO_SUCH_KEY, integer_in, syntax_error
from pyredis.commands.data.scanning import parse_cursor, parse_scan, scan_reply
from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.database import Database
from pyredis.engine.context import Context
from pyredis.protocol.glob import compile_glob
from pyredis.protocol.resp import OK, Error, Reply, Simple
from pyredis.protocol.specs.registry import CommandGroup, first, span

command = CommandGroup("generic", acl="keyspace")

SAME_OBJECT: Final = "ERR source and destination objects are the same"
DB_OUT_OF_RANGE: Final = "ERR DB index is out of range"
INT_MIN: Final = -(1 << 31)
INT_MAX: Final = (1 << 31) - 1

_NO_TYPE: Final = Simple(b"none")
_MANY = "request_policy:multi_shard response_policy:agg_sum"


@command(
    "DEL",
    arity=-2,
    flags="write",
    keys=span("RM delete"),
    tips=_MANY,
    since="1.0.0",
    complexity="O(N) for N keys, plus the time to free their values: O(1) for a string, O(M) for "
    "a collection of M elements.",
    usage="key [key ...]",
)
def del_(ctx: Context, *keys: bytes) -> Reply:
    """Deletes keys; returns the number of keys deleted."""
    return _delete(ctx, keys, lazy=ctx.config.lazyfree_lazy_user_del)


@command(
    "UNLINK",
    arity=-2,
    flags="write fast",
    keys=span("RM delete"),
    tips=_MANY,
    since="4.0.0",
    complexity="O(1) per key. A large value of N elements is freed later, in short steps that add "
    "up to O(N).",
    usage="key [key ...]",
)
def unlink(ctx: Context, *keys: bytes) -> Reply:
    """Deletes keys at once and frees their values later."""
    return _delete(ctx, keys, lazy=True)


def _delete(ctx: Context, keys: tuple[bytes, ...], *, lazy: bool) -> int:
    db = ctx.db
    deleted = 0
    for key in keys:
        if db.peek(key) is not None:
            value = db.remove(key)
            if lazy:
                ctx.ks.free(value)
            db.changed(key, "del")
            deleted += 1
    return deleted


@command(
    "EXISTS",
    arity=-2,
    flags="readonly fast",
    keys=span("RO"),
    tips=_MANY,
    since="1.0.0",
    complexity="O(N) for N keys in the request.",
    usage="key [key ...]",
    history=[("3.0.3", "Accepts multiple `key` arguments.")],
)
def exists(ctx: Context, *keys: bytes) -> Reply:
    """Counts how many of the keys exist. A key that is repeated is counted each time."""
    found = 0
    for key in keys:
        if ctx.db.read_no_touch(key) is not None:
            found += 1
    return found


@command(
    "TYPE",
    arity=2,
    flags="readonly fast",
    keys=first("RO"),
    since="1.0.0",
    complexity="O(1)",
    usage="key",
)
def type_(ctx: Context, key: bytes) -> Reply:
    """Returns the type of the value at a key, or "none" if the key does not exist."""
    value = ctx.db.read_no_touch(key)
    return _NO_TYPE if value is None else Simple(type_of(value).name)


@command(
    "TOUCH",
    arity=-2,
    flags="readonly fast",
    keys=span("RO"),
    tips=_MANY,
    since="3.2.1",
    complexity="O(N) for N keys in the request.",
    usage="key [key ...]",
)
def touch(ctx: Context, *keys: bytes) -> Reply:
    """Updates the last access time of keys; returns how many of them exist."""
    ks = ctx.ks
    found = 0
    no_touch = ks.no_touch
    ks.no_touch = False  # TOUCH overrides CLIENT NO-TOUCH
    for key in keys:
        if ctx.db.read(key) is not None:
            found += 1
    ks.no_touch = no_touch
    return found


@command(
    "KEYS",
    arity=2,
    flags="readonly",
    acl="keyspace dangerous",
    tips="request_policy:all_shards nondeterministic_output_order",
    since="1.0.0",
    complexity="O(N) for a database of N keys, since the pattern is tried on each.",
    usage="pattern",
)
def keys_(ctx: Context, pattern: bytes) -> Reply:
    """Lists all keys whose names match a pattern."""
    keys = ctx.db.live_keys()
    if pattern == b"*":
        return keys
    return list(filter(compile_glob(pattern, texts=len(keys)), keys))


@command(
    "SCAN",
    arity=-2,
    flags="readonly",
    tips="nondeterministic_output request_policy:special response_policy:special",
    since="2.8.0",
    complexity="O(1) for a page of fixed COUNT, and O(N) to visit all N keys. The first scan also "
    "builds an index, in O(N).",
    usage="cursor [MATCH pattern] [COUNT count] [TYPE type]",
    history=[("6.0.0", "Added the `TYPE` filter.")],
)
def scan(ctx: Context, cursor: bytes, *args: bytes) -> Reply:
    """Iterates over the database: returns the next cursor and a page of keys."""
    at = parse_cursor(cursor)
    options = parse_scan(args, allow_type=True)
    db = ctx.db
    at, page = db.scan(at, options.count)
    page = options.pick(page)
    if options.type is not None:
        looked_up = [(key, db.read_no_touch(key)) for key in page]
        page = [
            key
            for key, value in looked_up
            if value is not None and type_of(value).name.lower() == options.type
        ]
    elif db.expires:
        page = [key for key in page if db.peek(key) is not None]
    ctx.ks.unit.propagate_separately()
    return scan_reply(at, page)


@command(
    "RANDOMKEY",
    arity=1,
    flags="readonly",
    tips="request_policy:all_shards response_policy:special nondeterministic_output",
    since="1.0.0",
    complexity="O(1) for each expired key that it meets, once the first call has indexed all keys.",
)
def randomkey(ctx: Context) -> Reply:
    """Picks a key at random."""
    key = ctx.db.random_key(ctx.rng)
    ctx.ks.unit.propagate_separately()
    return key


@command(
    "RENAME",
    arity=3,
    flags="write",
    keys=first("RW access delete") + first("OW update", at=2),
    since="1.0.0",
    complexity="O(1)",
    usage="key newkey",
)
def rename(ctx: Context, key: bytes, newkey: bytes) -> Reply:
    """Renames a key, overwriting the destination if it exists."""
    _rename(ctx, key, newkey, replace=True)
    return OK


@command(
    "RENAMENX",
    arity=3,
    flags="write fast",
    keys=first("RW access delete") + first("OW insert", at=2),
    since="1.0.0",
    complexity="O(1)",
    usage="key newkey",
    history=[("3.2.0", "Renaming a key to its own name is no longer an error.")],
)
def renamenx(ctx: Context, key: bytes, newkey: bytes) -> Reply:
    """Renames a key unless the new name exists."""
    return int(_rename(ctx, key, newkey, replace=False))


def _rename(ctx: Context, key: bytes, newkey: bytes, *, replace: bool) -> bool:
    """Rename a key; return False if the names are equal or ``newkey`` may not be replaced.

    Raises Error if ``key`` does not exist.
    """
    db = ctx.db
    if db.write(key) is None:
        raise Error(NO_SUCH_KEY)
    if key == newkey:
        return False
    old = db.write(newkey)
    if old is not None:
        if not replace:
            return False
        _remove_overwritten(ctx, db, newkey)
    _move_value(db, key, db, newkey)
    value = db.data[newkey]
    for linked in type_of(value).renamed(value, key, newkey, db.data.get):
        db.changed(linked, "relink", 0)
    db.changed(key, "rename_from")
    db.changed(newkey, "rename_to", 0)
    if old is not None:
        db.overwritten(newkey, old, value)
    return True


@command(
    "COPY",
    arity=-3,
    flags="write denyoom",
    keys=first("RO access") + first("OW update", at=2),
    since="6.2.0",
    complexity="O(N) for a value of N elements. A string is shared in O(1), unless it has been "
    "modified in place.",
    usage="source destination [DB destination-db] [REPLACE]",
)
def copy(ctx: Context, source: bytes, destination: bytes, *options: bytes) -> Reply:
    """Copies a value to another key, optionally in another database; returns 1 if copied."""
    db = target = ctx.db
    replace = False
    words = iter(options)
    for word in words:
        option = word.upper()
        if option == b"REPLACE":
            replace = True
        elif option == b"DB" and (index := next(words, None)) is not None:
            target = database(ctx, index)
        else:
            syntax_error()
    if target is db and source == destination:
        raise Error(SAME_OBJECT)
    value = db.read(source)
    if value is None:
        return 0
    expiry_ms = db.expiry(source)
    old = target.write(destination)
    if old is not None and not replace:
        return 0
    ctx.require_memory_for(destination, value, target)
    clone = type_of(value).copy(value)  # first, because memory may be lacking
    if old is not None:
        _remove_overwritten(ctx, target, destination)
    target.put(destination, clone)
    target.track_field_expiry(destination, clone)
    if expiry_ms is not None:
        target.set_expiry(destination, expiry_ms)
    target.changed(destination, "copy_to")
    if old is not None:
        target.overwritten(destination, old, clone)
    return 1


@command(
    "MOVE",
    arity=3,
    flags="write fast",
    keys=first("RW access update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key db",
)
def move(ctx: Context, key: bytes, db: bytes) -> Reply:
    """Moves a key to another database unless it exists there; returns whether it did."""
    source = ctx.db
    target = database(ctx, db)
    if target is source:
        raise Error(SAME_OBJECT)
    if source.write(key) is None or target.write(key) is not None:
        return 0
    _move_value(source, key, target, key)
    source.changed(key, "move_from")
    target.changed(key, "move_to", 0)
    announce_arrival(target, key)
    return 1


def announce_arrival(db: Database, key: bytes) -> None:
    """Let a value that has come from elsewhere catch up with the keys that it is linked to."""
    value = db.data[key]
    for linked in type_of(value).arrived(value, key, db.peek):
        db.changed(linked, "relink", 0)
    db.invalidate_linked(value)


def database(ctx: Context, arg: bytes) -> Database:
    """Return the database with the index ``arg``. Raises Error for an invalid index."""
    index = integer_in(arg, INT_MIN, INT_MAX)
    if not 0 <= index < len(ctx.ks.dbs):
        raise Error(DB_OUT_OF_RANGE)
    return ctx.ks.dbs[index]


def _remove_overwritten(ctx: Context, db: Database, key: bytes) -> None:
    """Remove a value that is about to be overwritten, without a keyspace event."""
    value = db.remove(key)
    if ctx.config.lazyfree_lazy_server_del:
        ctx.ks.free(value)


def _move_value(source: Database, key: bytes, target: Database, newkey: bytes) -> None:
    """Move a value, with its TTL and LRU/LFU data, to a key that does not exist yet."""
    expiry_ms = source.expiry(key)
    access_record = source.access.records[key]
    value = source.remove(key)
    target.put(newkey, value)
    target.track_field_expiry(newkey, value)
    target.access.records[newkey] = access_record
    if expiry_ms is not None:
        target.set_expiry(newkey, expiry_ms)
