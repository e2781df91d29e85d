"""Sorted set commands on ranges: by rank, by score, or lexicographical.

All of them work the same way. ``_locate`` turns the two bounds into a half-open interval of ranks,
in O(log n). LIMIT narrows that interval, and the command then reads, counts or removes only that
slice. The bounds are parsed first, because an invalid bound is an error even if the key is missing.

Since Redis 6.2, ZRANGE can do everything that ZREVRANGE, ZRANGEBYSCORE, ZRANGEBYLEX and their
reverse forms do. Those accept the same options, except the ones that their names imply.
"""

from typing import Final, Literal

from pyredis.commands.args import index_interval, integer, syntax_error
from pyredis.commands.data.zsets import removed, store
from pyredis.data.structures.zset import ZSet, parse_lex_bound, parse_score_bound
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Reply, Scored
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("sorted-set", acl="sortedset")

_NO_LIMIT: Final = -1
_MISSING: Final = ZSet(), 0, 0  # the range of a missing key; this set is never modified
_LIMIT_BY_RANK: Final = (
    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
)
_RANGE_COST: Final = "O(log(N)+M) to read M of N members."
_LIMITED_COST: Final = (
    "O(log(N)+M) to read M of N members. The first is found in O(log(N)), whatever the offset of "
    "LIMIT."
)
_REMOVAL_COST: Final = "O(log(N)+M) to remove M of N members."

By = Literal["rank", "score", "lex"]
"""The kind of a range's bounds. Looking up a member of an Enum would cost 0.1 µs each time."""

_BY_OPTIONS: Final[dict[bytes, By]] = {b"BYSCORE": "score", b"BYLEX": "lex"}


def score_range(low: bytes, high: bytes) -> tuple[float, bool, float, bool]:
    """Parse two bounds into the arguments of ``ZSet.score_bounds``, or raise Error."""
    try:
        return parse_score_bound(low) + parse_score_bound(high)
    except ValueError:
        raise Error("ERR min or max is not a float") from None


def _locate(
    ctx: Context,
    key: bytes,
    by: By,
    low: bytes,
    high: bytes,
    *,
    reverse: bool = False,
    writes: bool = False,
) -> tuple[ZSet, int, int]:
    """Look up a sorted set; return it with the half-open interval of ranks between two bounds.

    With ``reverse``, ranks count from the highest score, and other bounds begin with the maximum.
    A missing key gives an empty set. Raises Error for an invalid bound, and then WRONGTYPE.
    """
    db = ctx.db
    if reverse and by != "rank":
        low, high = high, low
    if by == "rank":
        start, stop = integer(low), integer(high)
    elif by == "score":
        scores = score_range(low, high)
    else:
        try:
            lowest, highest = parse_lex_bound(low), parse_lex_bound(high)
        except ValueError:
            raise Error("ERR min or max not valid string range item") from None
    zset = db.write_as(key, ZSet) if writes else db.read_as(key, ZSet)
    if zset is None:
        return _MISSING
    if by == "rank":
        start, stop = index_interval(start, stop, len(zset.scores))
        if reverse:
            start, stop = len(zset.scores) - stop, len(zset.scores) - start
    elif by == "score":
        start, stop = zset.score_bounds(*scores)
    else:
        start, stop = zset.lex_bounds(lowest, highest)
    return zset, start, stop


# Reading


def _range(
    ctx: Context,
    key: bytes,
    begin: bytes,
    end: bytes,
    options: tuple[bytes, ...],
    by: By | None = None,
    *,
    reverse: bool | None = None,
    stores: bool = False,
) -> Reply:
    """Run ZRANGE or a variant. If `by` or `reverse` is None, an option may set it.

    Returns the members; with WITHSCORES or `stores`, a ``Scored``. O(log n + k) for k of them.
    """
    offset, limit = 0, _NO_LIMIT
    scored = False
    at = 0
    while at < len(options):
        word = options[at].upper()
        if word == b"WITHSCORES" and not stores:
            scored = True
        elif word == b"LIMIT" and at + 2 < len(options):
            offset, limit = integer(options[at + 1]), integer(options[at + 2])
            at += 2
        elif word == b"REV" and reverse is None:
            reverse = True
        elif word in _BY_OPTIONS and by is None:
            by = _BY_OPTIONS[word]
        else:
            syntax_error()
        at += 1

    by = by or "rank"
    reverse = reverse is True
    if by == "rank" and limit != _NO_LIMIT:
        raise Error(_LIMIT_BY_RANK)
    if by == "lex" and scored:
        raise Error("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
    zset, start, stop = _locate(ctx, key, by, begin, end, reverse=reverse)
    if by != "rank" and (offset or 0 <= limit < stop - start):
        start, stop = _limited(start, stop, offset, limit, reverse=reverse)

    if scored or stores:
        entries = zset.range_by_rank(start, stop)
        if reverse:
            entries.reverse()
        return Scored(entries)
    members = zset.members_by_rank(start, stop)
    if reverse:
        members.reverse()
    return members


def _limited(start: int, stop: int, offset: int, limit: int, *, reverse: bool) -> tuple[int, int]:
    """Apply LIMIT to an interval of ranks. A negative offset gives an empty interval."""
    count = stop - start - offset
    if offset < 0 or count <= 0:
        return start, start
    if 0 <= limit < count:
        count = limit
    start = stop - offset - count if reverse else start + offset
    return start, start + count


@command(
    "ZRANGE",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="1.2.0",
    complexity=_RANGE_COST,
    usage="key start:string stop:string [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
    history=[("6.2.0", "Added the `REV`, `BYSCORE`, `BYLEX` and `LIMIT` options.")],
)
def zrange(ctx: Context, key: bytes, start: bytes, stop: bytes, *options: bytes) -> Reply:
    """Returns the members in a range of ranks, a range of scores or a lexicographical range."""
    return _range(ctx, key, start, stop, options)


@command(
    "ZREVRANGE",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="1.2.0",
    complexity=_RANGE_COST,
    usage="key start stop [WITHSCORES]",
    deprecated="`ZRANGE` with the `REV` argument",
    deprecated_since="6.2.0",
)
def zrevrange(ctx: Context, key: bytes, start: bytes, stop: bytes, *options: bytes) -> Reply:
    """Returns the members within a range of ranks, counted from the highest score."""
    return _range(ctx, key, start, stop, options, "rank", reverse=True)


@command(
    "ZRANGEBYSCORE",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="1.0.5",
    complexity=_LIMITED_COST,
    usage="key min:double max:double [WITHSCORES] [LIMIT offset count]",
    history=[("2.0.0", "Added the `WITHSCORES` option.")],
    deprecated="`ZRANGE` with the `BYSCORE` argument",
    deprecated_since="6.2.0",
)
def zrangebyscore(ctx: Context, key: bytes, low: bytes, high: bytes, *options: bytes) -> Reply:
    """Returns the members within a range of scores."""
    return _range(ctx, key, low, high, options, "score", reverse=False)


@command(
    "ZREVRANGEBYSCORE",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="2.2.0",
    complexity=_LIMITED_COST,
    usage="key max:double min:double [WITHSCORES] [LIMIT offset count]",
    history=[("2.1.6", "`min` and `max` can be exclusive.")],
    deprecated="`ZRANGE` with the `REV` and `BYSCORE` arguments",
    deprecated_since="6.2.0",
)
def zrevrangebyscore(ctx: Context, key: bytes, high: bytes, low: bytes, *options: bytes) -> Reply:
    """Returns the members within a range of scores, the highest first."""
    return _range(ctx, key, high, low, options, "score", reverse=True)


@command(
    "ZRANGEBYLEX",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="2.8.9",
    complexity=_LIMITED_COST,
    usage="key min max [LIMIT offset count]",
    deprecated="`ZRANGE` with the `BYLEX` argument",
    deprecated_since="6.2.0",
)
def zrangebylex(ctx: Context, key: bytes, low: bytes, high: bytes, *options: bytes) -> Reply:
    """Returns the members in a lexicographical range. All scores must be equal."""
    return _range(ctx, key, low, high, options, "lex", reverse=False)


@command(
    "ZREVRANGEBYLEX",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="2.8.9",
    complexity=_LIMITED_COST,
    usage="key max min [LIMIT offset count]",
    deprecated="`ZRANGE` with the `REV` and `BYLEX` arguments",
    deprecated_since="6.2.0",
)
def zrevrangebylex(ctx: Context, key: bytes, high: bytes, low: bytes, *options: bytes) -> Reply:
    """Returns the members in a lexicographical range, in reverse. All scores must be equal."""
    return _range(ctx, key, high, low, options, "lex", reverse=True)


@command(
    "ZRANGESTORE",
    arity=-5,
    flags="write denyoom",
    keys=first("OW update") + first("RO access", at=2),
    since="6.2.0",
    complexity="O(log(N)+M) to copy M of N members.",
    usage="dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]",
)
def zrangestore(
    ctx: Context, destination: bytes, source: bytes, start: bytes, stop: bytes, *options: bytes
) -> Reply:
    """Stores the entries within a range, and returns their number."""
    found = _range(ctx, source, start, stop, options, stores=True)
    assert isinstance(found, Scored)
    pairs = ((member, score) for score, member in found.entries)
    return store(ctx, destination, pairs, "zrangestore")


# Counting


@command(
    "ZCOUNT",
    arity=4,
    flags="readonly fast",
    keys=first("RO access"),
    since="2.0.0",
    complexity="O(log(N)) to find the ranks of both bounds among N members.",
    usage="key min:double max:double",
)
def zcount(ctx: Context, key: bytes, low: bytes, high: bytes) -> Reply:
    """Counts the members within a range of scores."""
    _, start, stop = _locate(ctx, key, "score", low, high)
    return stop - start


@command(
    "ZLEXCOUNT",
    arity=4,
    flags="readonly fast",
    keys=first("RO access"),
    since="2.8.9",
    complexity="O(log(N)) to find the ranks of both bounds among N members.",
    usage="key min max",
)
def zlexcount(ctx: Context, key: bytes, low: bytes, high: bytes) -> Reply:
    """Counts the members in a lexicographical range. All scores must be equal."""
    _, start, stop = _locate(ctx, key, "lex", low, high)
    return stop - start


# Removing


def _remove(ctx: Context, key: bytes, by: By, low: bytes, high: bytes, event: str) -> int:
    """Remove the entries in the range; return the number removed."""
    zset, start, stop = _locate(ctx, key, by, low, high, writes=True)
    if start < stop:
        zset.remove_rank_range(start, stop)
        removed(ctx.db, key, zset, event, stop - start)
    return stop - start


@command(
    "ZREMRANGEBYRANK",
    arity=4,
    flags="write",
    keys=first("RW delete"),
    since="2.0.0",
    complexity=_REMOVAL_COST,
    usage="key start stop",
)
def zremrangebyrank(ctx: Context, key: bytes, start: bytes, stop: bytes) -> Reply:
    """Removes the members within a range of ranks; returns how many there were."""
    return _remove(ctx, key, "rank", start, stop, "zremrangebyrank")


@command(
    "ZREMRANGEBYSCORE",
    arity=4,
    flags="write",
    keys=first("RW delete"),
    since="1.2.0",
    complexity=_REMOVAL_COST,
    usage="key min:double max:double",
)
def zremrangebyscore(ctx: Context, key: bytes, low: bytes, high: bytes) -> Reply:
    """Removes the members within a range of scores; returns how many there were."""
    return _remove(ctx, key, "score", low, high, "zremrangebyscore")


@command(
    "ZREMRANGEBYLEX",
    arity=4,
    flags="write",
    keys=first("RW delete"),
    since="2.8.9",
    complexity=_REMOVAL_COST,
    usage="key min max",
)
def zremrangebylex(ctx: Context, key: bytes, low: bytes, high: bytes) -> Reply:
    """Removes the members in a lexicographical range; returns the number removed."""
    return _remove(ctx, key, "lex", low, high, "zremrangebylex")
