"""Popping the lowest or highest scores from a sorted set, with or without blocking.

``highest`` selects the end with the highest scores. A command that blocks or chooses among several
keys is propagated to the AOF and the replicas as a ZPOPMIN or ZPOPMAX of the chosen key.
"""

from collections.abc import Sequence
from typing import Final

from pyredis.commands.args import multi_pop, positive, syntax_error, timeout_deadline_ms
from pyredis.commands.data.zsets import removed
from pyredis.data.keyspace.database import WRONGTYPE
from pyredis.data.structures.zset import ZSet
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import Block
from pyredis.protocol.resp import NULL_ARRAY, Error, Reply, Scored
from pyredis.protocol.specs.registry import CommandGroup, counted, first, span

command = CommandGroup("sorted-set", acl="sortedset")

IS_HIGHEST: Final = {b"MIN": False, b"MAX": True}
_POP: Final = {False: b"ZPOPMIN", True: b"ZPOPMAX"}
POPPED: Final = {False: "zpopmin", True: "zpopmax"}


@command(
    "ZPOPMIN",
    arity=-2,
    flags="write fast",
    keys=first("RW access delete"),
    since="5.0.0",
    complexity="O(log(N)*M) at most, to pop M of N members.",
    usage="key [count]",
)
def zpopmin(ctx: Context, key: bytes, count: bytes | None = None, *more: bytes) -> Reply:
    """Removes and returns the members with the lowest scores, lowest first."""
    if count is not None:
        return _pop_many(ctx, key, count, more, highest=False)
    db = ctx.db
    zset = db.write(key)
    if type(zset) is not ZSet:
        if zset is None:
            return []
        raise Error(WRONGTYPE)
    score, member = zset.pop(highest=False)
    db.changed(key, "zpopmin")
    if not zset.scores:
        db.remove(key)
        db.changed(key, "del", 0)
    return [member, score]


@command(
    "ZPOPMAX",
    arity=-2,
    flags="write fast",
    keys=first("RW access delete"),
    since="5.0.0",
    complexity="O(log(N)*M) at most, to pop M of N members.",
    usage="key [count]",
)
def zpopmax(ctx: Context, key: bytes, count: bytes | None = None, *more: bytes) -> Reply:
    """Removes and returns the members with the highest scores, highest first."""
    if count is not None:
        return _pop_many(ctx, key, count, more, highest=True)
    zset = ctx.db.write_as(key, ZSet)
    if zset is None:
        return []
    score, member = zset.pop(highest=True)
    removed(ctx.db, key, zset, "zpopmax", 1)
    return [member, score]


def _pop_many(
    ctx: Context, key: bytes, count: bytes, more: tuple[bytes, ...], *, highest: bool
) -> Reply:
    """Run ZPOPMIN or ZPOPMAX with a count argument."""
    if more:
        syntax_error()
    number = positive(count)
    zset = ctx.db.write_as(key, ZSet)
    if zset is None or number == 0:
        return []
    entries = zset.pop_many(highest, number)
    removed(ctx.db, key, zset, POPPED[highest], len(entries))
    return Scored(entries)


@command(
    "ZMPOP",
    arity=-4,
    flags="write movablekeys",
    keys=counted("RW access delete", at=1),
    since="7.0.0",
    complexity="O(K) + O(M*log(N)) to try K keys, and pop M of N members.",
    usage="numkeys key [key ...] <MIN | MAX> [COUNT count]",
)
def zmpop(ctx: Context, *args: bytes) -> Reply:
    """Pops the lowest- or highest-scoring members from the first non-empty sorted set."""
    keys, highest, count = multi_pop(args, IS_HIGHEST)
    return _pop_first(ctx, keys, count, highest=highest) or NULL_ARRAY


@command(
    "BZMPOP",
    arity=-5,
    flags="write blocking movablekeys",
    keys=counted("RW access delete", at=2),
    since="7.0.0",
    complexity="O(K) + O(M*log(N)) to try K keys, and pop M of N members.",
    usage="timeout:double numkeys key [key ...] <MIN | MAX> [COUNT count]",
)
def bzmpop(ctx: Context, timeout: bytes, *args: bytes) -> Reply | Block:
    """Pops members from the first non-empty sorted set; blocks while all are empty."""
    keys, highest, count = multi_pop(args, IS_HIGHEST)
    deadline_ms = timeout_deadline_ms(ctx, timeout)
    popped = _pop_first(ctx, keys, count, highest=highest)
    return popped or Block(keys, deadline_ms, NULL_ARRAY, ZSet)


def _pop_first(ctx: Context, keys: Sequence[bytes], count: int, *, highest: bool) -> Reply:
    """Pop from the first sorted set that exists and return [key, entries]; None if none exists."""
    for key in keys:
        zset = ctx.db.write_as(key, ZSet)
        if zset is not None:
            pairs = []
            for score, member in zset.pop_many(highest, count):
                pairs.append([member, score])
            removed(ctx.db, key, zset, POPPED[highest], len(pairs))
            if ctx.ks.has_feeds:
                ctx.propagate(_POP[highest], key, b"%d" % len(pairs))
            return [key, pairs]
    return None


@command(
    "BZPOPMIN",
    arity=-3,
    flags="write blocking fast",
    keys=span("RW access delete", last=-2),
    since="5.0.0",
    complexity="O(log(N)) for a sorted set of N members.",
    usage="key [key ...] timeout:double",
    history=[("6.0.0", "`timeout` may be a floating-point number.")],
)
def bzpopmin(ctx: Context, *args: bytes) -> Reply | Block:
    """Removes and returns the lowest-scoring member of the first non-empty sorted set.

    Blocks while all are empty.
    """
    return _await_one(ctx, args, highest=False)


@command(
    "BZPOPMAX",
    arity=-3,
    flags="write blocking fast",
    keys=span("RW access delete", last=-2),
    since="5.0.0",
    complexity="O(log(N)) for a sorted set of N members.",
    usage="key [key ...] timeout:double",
    history=[("6.0.0", "`timeout` may be a floating-point number.")],
)
def bzpopmax(ctx: Context, *args: bytes) -> Reply | Block:
    """Removes and returns the highest-scoring member of the first non-empty sorted set.

    Blocks while all are empty.
    """
    return _await_one(ctx, args, highest=True)


def _await_one(ctx: Context, args: tuple[bytes, ...], *, highest: bool) -> Reply | Block:
    """Pop one entry from the first sorted set that exists, or block on all the keys."""
    keys = args[:-1]
    deadline_ms = timeout_deadline_ms(ctx, args[-1])
    for key in keys:
        zset = ctx.db.write_as(key, ZSet)
        if zset is not None:
            score, member = zset.pop(highest)
            removed(ctx.db, key, zset, POPPED[highest], 1)
            ctx.propagate(_POP[highest], key)
            return [key, member, score]
    return Block(keys, deadline_ms, NULL_ARRAY, ZSet)
