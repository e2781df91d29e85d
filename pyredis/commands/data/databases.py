"""Commands on whole databases: DBSIZE, FLUSHDB, FLUSHALL and SWAPDB.

A flush replaces the database's dicts with empty ones, which is instant. Freeing the old dicts is
slow and is left to ``data/keyspace/lazyfree.py``. With ASYNC the reply is immediate. With SYNC the
client blocks until the memory is freed, while the server keeps serving other clients. Only inside a
transaction or script, or for a command from the primary or the AOF, does SYNC free it inline.

FLUSHDB and FLUSHALL are propagated even if nothing was deleted: a replica might have keys.
"""

from collections.abc import Iterable

from pyredis.commands.args import integer_in, syntax_error
from pyredis.commands.data.keys import DB_OUT_OF_RANGE, INT_MAX, INT_MIN
from pyredis.data.keyspace.database import Database
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import Block
from pyredis.node.context import DataContext
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("server", acl="keyspace dangerous")

_FLUSH_TIPS = "request_policy:all_shards response_policy:all_succeeded"
_FLUSH_HISTORY = [
    ("4.0.0", "Added the `ASYNC` option."),
    ("6.2.0", "Added the `SYNC` option."),
]


@command(
    "DBSIZE",
    arity=1,
    flags="readonly fast",
    acl="keyspace",
    tips="request_policy:all_shards response_policy:agg_sum",
    since="1.0.0",
    complexity="O(1)",
)
def dbsize(ctx: Context) -> Reply:
    """Returns the number of keys in the database, including expired keys not yet deleted."""
    return len(ctx.db.data)


@command(
    "FLUSHDB",
    arity=-1,
    flags="write",
    tips=_FLUSH_TIPS,
    since="1.0.0",
    complexity="O(N) to free the database's N keys.",
    usage="[ASYNC|SYNC]",
    history=_FLUSH_HISTORY,
)
def flushdb(ctx: Context, *mode: bytes) -> Reply | Block:
    """Deletes all keys of the database."""
    reply = _flush(ctx, [ctx.db], mode)
    ctx.propagate(b"FLUSHDB", *mode)
    return reply


@command(
    "FLUSHALL",
    arity=-1,
    flags="write",
    tips=_FLUSH_TIPS,
    since="1.0.0",
    complexity="O(N) to free the server's N keys.",
    usage="[ASYNC|SYNC]",
    history=_FLUSH_HISTORY,
)
def flushall(ctx: DataContext, *mode: bytes) -> Reply | Block:
    """Deletes all keys of all databases."""
    reply = _flush(ctx, ctx.ks.dbs, mode)
    ctx.node.saver.flushed()
    if not ctx.engine.loading:  # A replayed FLUSHALL is older than the copies that there are now.
        ctx.node.loader.files.on_flushall()
    ctx.propagate(b"FLUSHALL", *mode)
    return reply


def _lazy(ctx: Context, mode: tuple[bytes, ...]) -> bool:
    if not mode:
        return ctx.config.lazyfree_lazy_user_flush
    word = mode[0].upper()
    if len(mode) > 1 or word not in (b"ASYNC", b"SYNC"):
        syntax_error()
    return word == b"ASYNC"


def _flush(ctx: Context, dbs: Iterable[Database], mode: tuple[bytes, ...]) -> Reply | Block:
    """Empty databases. Return OK, or a Block if a SYNC client must wait for the freeing."""
    lazy = _lazy(ctx, mode)
    session = ctx.session
    lazyfree = ctx.engine.lazyfree
    waits = not (lazy or ctx.ks.unit.depth or session.must_obey)
    flush(ctx, dbs, lazy=lazy or waits)
    if not waits:
        return OK
    # As in Redis, a client that caches keys gets their invalidation before it has to wait.
    ctx.engine.send_deferred()
    lazyfree.run()  # one step usually frees everything
    if lazyfree.freed_databases == lazyfree.queued_databases:
        return OK
    return Block((), 0, OK, freed=lazyfree.queued_databases)


def flush(ctx: Context, dbs: Iterable[Database], *, lazy: bool) -> None:
    """Empty databases, counting each key as a change and failing transactions that WATCH one.

    Clients with tracking enabled are told to invalidate their whole cache.
    """
    for job in ctx.engine.on_flush:
        job()
    for db in dbs:
        ctx.engine.watches.touch_all(db)
        ctx.ks.dirty += len(db.data)
        if lazy:
            ctx.engine.lazyfree.add_database(db.data, db.tables())
        db.clear()
    ctx.engine.tracking.flush()


@command(
    "SWAPDB",
    arity=3,
    flags="write fast",
    since="4.0.0",
    complexity="O(N) for N watched keys and blocked clients. No data is copied.",
    usage="index1 index2",
)
def swapdb(ctx: Context, index1: bytes, index2: bytes) -> Reply:
    """Swaps the contents of two databases. Clients keep their selected database number."""
    one = integer_in(index1, INT_MIN, INT_MAX, "ERR invalid first DB index")
    other = integer_in(index2, INT_MIN, INT_MAX, "ERR invalid second DB index")
    dbs = ctx.ks.dbs
    if not (0 <= one < len(dbs) and 0 <= other < len(dbs)):
        raise Error(DB_OUT_OF_RANGE)
    if one != other:
        if ctx.engine.watches.sessions:
            ctx.engine.watches.touch_all(dbs[one], dbs[other])
            ctx.engine.watches.touch_all(dbs[other], dbs[one])
        dbs[one].exchange(dbs[other])
        ctx.engine.tracking.flush()
    ctx.ks.dirty += 1
    ctx.propagate(b"SWAPDB", index1, index2)
    return OK
