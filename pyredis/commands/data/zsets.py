"""Sorted set commands on individual members: adding, removing, scores and ranks.

``pyredis.data.structures.zset`` has the data structure. Pops are in ``zset_pops``, moves in
``zset_moves``, ranges in ``zset_ranges``, and unions, intersections and differences in
``zset_algebra``. In all of these modules an *entry* is a (score, member) tuple.

Scores are returned as floats where RESP3 has doubles, and the encoder formats them. A WITHSCORES
reply is a ``Scored``: [member, score] pairs in RESP3, one flat array in RESP2.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from pyredis.commands.args import INT64_MAX, double, integer_in, syntax_error
from pyredis.commands.data.scanning import parse_cursor, parse_scan, scan_reply
from pyredis.data.keyspace.database import WRONGTYPE, Database
from pyredis.data.structures.zset import NEW, SAME, Entry, ZSet
from pyredis.engine.context import Context
from pyredis.engine.limits import repeated_picks
from pyredis.protocol.doubles import parse_double
from pyredis.protocol.glob import compile_glob
from pyredis.protocol.resp import NULL_ARRAY, Error, Reply, Scored
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("sorted-set", acl="sortedset")

_OPTIONS: Final = frozenset((b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR"))
_NAN: Final = "ERR resulting score is not a number (NaN)"
_SCORED_PICKS_MAX: Final = INT64_MAX // 2


# Shared with the other modules of sorted sets


def zset_of(ctx: Context, pairs: Mapping[bytes, float] | Iterable[tuple[bytes, float]]) -> ZSet:
    """Return a new sorted set of (member, score) pairs, encoded as the settings say."""
    if ctx.ks.replays_exactly:
        pairs = {member: score or 0.0 for member, score in dict(pairs).items()}
    config = ctx.config
    return ZSet.of(pairs, config.zset_max_listpack_entries, config.zset_max_listpack_value)


def store(
    ctx: Context,
    key: bytes,
    pairs: Mapping[bytes, float] | Iterable[tuple[bytes, float]],
    event: str,
) -> int:
    """Replace the key with a sorted set of these (member, score) pairs, and return its size.

    If there are no pairs, the key is deleted.
    """
    db = ctx.db
    zset = zset_of(ctx, pairs)
    if zset.scores:
        ctx.require_memory_for(key, zset)
        db.replace(key, zset)
        db.changed(key, event)
    elif db.remove(key) is not None:  # even if expired: the event is "del"
        db.changed(key, "del")
    return len(zset.scores)


def removed(db: Database, key: bytes, zset: ZSet, event: str, count: int) -> None:
    """Record the removal of ``count`` members, and delete the key if the set is now empty."""
    db.changed(key, event, count)
    if not zset.scores:
        db.remove(key)
        db.changed(key, "del", 0)


# Add


class _Conditions(NamedTuple):
    """The NX, XX, GT and LT conditions of ZADD."""

    nx: bool
    xx: bool
    gt: bool
    lt: bool

    def admit(self, old: float | None, new: float) -> bool:
        """Return whether the conditions allow the new score; ``old`` is None for a new member."""
        if old is None:
            return not self.xx
        return not (self.nx or (self.gt and new <= old) or (self.lt and new >= old))


_ANY: Final = _Conditions(nx=False, xx=False, gt=False, lt=False)


@command(
    "ZADD",
    arity=-4,
    flags="write denyoom fast",
    keys=first("RW update"),
    since="1.2.0",
    complexity="O(log(N)) per member, if the key holds N members.",
    usage="key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
    history=[
        ("2.4.0", "Accepts multiple pairs."),
        ("3.0.2", "Added the `XX`, `NX`, `CH` and `INCR` options."),
        ("6.2.0", "Added the `GT` and `LT` options."),
    ],
)
def zadd(ctx: Context, key: bytes, score: bytes, member: bytes, *more: bytes) -> Reply:
    """Sets the scores of members in a sorted set, adding those that are new.

    Returns the number of members added; with CH, the number added or changed. With INCR it returns
    the new score, or null if a condition prevented the change.
    """
    if more:
        return _add(ctx, key, (score, member, *more))
    try:
        number = parse_double(score)
    except ValueError:
        return _add(ctx, key, (score, member))
    db = ctx.db
    zset = db.write(key)
    if type(zset) is not ZSet:
        if zset is not None:
            raise Error(WRONGTYPE)
        zset = create(ctx, key, member, 1)
    elif not (zset.skiplist or (member in zset.scores and ctx.config.zset_max_listpack_entries)):
        _convert_for(ctx, zset, member)
    if not number and ctx.ks.replays_exactly:
        number = 0.0  # This drops the sign; see ``data/structures/zset.py``.
    done = zset.add(member, number)
    if done:
        db.changed(key, "zadd")
        return 1 if done == NEW else 0
    return 0


@command(
    "ZINCRBY",
    arity=4,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="1.2.0",
    complexity="O(log(N)) for a sorted set of N members.",
    usage="key increment member",
)
def zincrby(ctx: Context, key: bytes, increment: bytes, member: bytes) -> Reply:
    """Adds to the score of a member, which starts from 0, and returns the sum."""
    try:
        by = parse_double(increment)
    except ValueError:
        # Redis parses ZADD's options here too, so the general path decides which error to give.
        return _add(ctx, key, (increment, member), always_incr=True)
    zset = ctx.db.write_as(key, ZSet)
    if zset is None:
        zset = create(ctx, key, member, 1)
    return _increment(ctx, key, zset, _ANY, member, by)


def _add(ctx: Context, key: bytes, args: Sequence[bytes], *, always_incr: bool = False) -> Reply:
    """Run ZADD in its general form, with options and several pairs; ``args`` follow the key."""
    at = 0
    while at < len(args) and args[at].upper() in _OPTIONS:
        at += 1
    options = {arg.upper() for arg in args[:at]}
    conditions = _Conditions(
        nx=b"NX" in options, xx=b"XX" in options, gt=b"GT" in options, lt=b"LT" in options
    )
    incr = always_incr or b"INCR" in options
    members = args[at + 1 :: 2]
    if not members or (len(args) - at) % 2:
        syntax_error()
    if conditions.nx and conditions.xx:
        raise Error("ERR XX and NX options at the same time are not compatible")
    if (conditions.gt and conditions.lt) or (conditions.nx and (conditions.gt or conditions.lt)):
        raise Error("ERR GT, LT, and/or NX options at the same time are not compatible")
    if incr and len(members) > 1:
        raise Error("ERR INCR option supports a single increment-element pair")
    scores = list(map(double, args[at::2]))

    zset = ctx.db.write_as(key, ZSet)
    if zset is None:
        if conditions.xx:
            return None if incr else 0
        zset = create(ctx, key, members[0], len(members))
    if incr:
        return _increment(ctx, key, zset, conditions, members[0], scores[0])
    added, moved = _set_scores(ctx, zset, conditions, members, scores)
    if added or moved:
        ctx.db.changed(key, "zadd", added + moved)
    return added + moved if b"CH" in options else added


def create(ctx: Context, key: bytes, member: bytes, count: int) -> ZSet:
    """Create an empty sorted set at a missing key. The caller must add a member immediately."""
    zset = ZSet()
    config = ctx.config
    if count > config.zset_max_listpack_entries or len(member) > config.zset_max_listpack_value:
        zset.skiplist = True
    ctx.db.put(key, zset)
    return zset


def _increment(
    ctx: Context, key: bytes, zset: ZSet, conditions: _Conditions, member: bytes, by: float
) -> float | None:
    """Increment a member's score. Return the new score, or None if the conditions forbid it."""
    old = zset.scores.get(member)
    if old is not None and conditions.nx:
        return None
    score = by if old is None else old + by
    if score != score:
        raise Error(_NAN)
    if not conditions.admit(old, score):
        return None
    _convert_for(ctx, zset, member)
    if not score and ctx.ks.replays_exactly:
        score = 0.0
    if zset.add(member, score):
        ctx.db.changed(key, "zincr")
    return score


def _set_scores(
    ctx: Context,
    zset: ZSet,
    conditions: _Conditions,
    members: Sequence[bytes],
    scores: Sequence[float],
) -> tuple[int, int]:
    """Set the scores that the conditions allow. Return (members added, scores changed)."""
    added = moved = 0
    conditional = any(conditions)
    add = zset.add
    held = zset.scores
    if ctx.ks.replays_exactly:
        scores = [score or 0.0 for score in scores]
    if len(members) > ctx.config.zset_max_listpack_entries:
        zset.skiplist = True  # as in Redis since 7.2, even if no member is new
    for member, score in zip(members, scores, strict=True):
        if conditional and not conditions.admit(held.get(member), score):
            continue
        if not zset.skiplist:
            _convert_for(ctx, zset, member)
        done = add(member, score)
        if done == NEW:
            added += 1
        elif done != SAME:
            moved += 1
    return added, moved


def receive(ctx: Context, key: bytes, zset: ZSet, entries: Iterable[Entry]) -> None:
    """Give a sorted set the entries that were taken from another, and report any change."""
    changes = 0
    for score, member in entries:
        if not zset.skiplist:
            _convert_for(ctx, zset, member)
        if not score and ctx.ks.replays_exactly:
            score = 0.0
        changes += zset.add(member, score) != SAME
    if changes:
        ctx.db.changed(key, "zadd", changes)


def _convert_for(ctx: Context, zset: ZSet, member: bytes) -> None:
    """Switch to the skiplist encoding if adding ``member`` would exceed the listpack limits."""
    if zset.skiplist:
        return
    config = ctx.config
    entries_max = config.zset_max_listpack_entries
    if member not in zset.scores or not entries_max:
        zset.convert_for(member, entries_max, config.zset_max_listpack_value)


# Remove


@command(
    "ZREM",
    arity=-3,
    flags="write fast",
    keys=first("RW delete"),
    since="1.2.0",
    complexity="O(M*log(N)) to remove M of N members.",
    usage="key member [member ...]",
    history=[("2.4.0", "Accepts multiple members.")],
)
def zrem(ctx: Context, key: bytes, *members: bytes) -> Reply:
    """Removes members from a sorted set; returns how many were there."""
    zset = ctx.db.write_as(key, ZSet)
    if zset is None:
        return 0
    count = sum(map(zset.remove, members))
    if count:
        removed(ctx.db, key, zset, "zrem", count)
    return count


# Read


@command(
    "ZCARD",
    arity=2,
    flags="readonly fast",
    keys=first("RO"),
    since="1.2.0",
    complexity="O(1)",
    usage="key",
)
def zcard(ctx: Context, key: bytes) -> Reply:
    """Returns the number of members of a sorted set."""
    zset = ctx.db.read_as(key, ZSet)
    return 0 if zset is None else len(zset.scores)


@command(
    "ZSCORE",
    arity=3,
    flags="readonly fast",
    keys=first("RO access"),
    since="1.2.0",
    complexity="O(1)",
    usage="key member",
)
def zscore(ctx: Context, key: bytes, member: bytes) -> Reply:
    """Returns the score of a member, null if there is no such member."""
    zset = ctx.db.read_as(key, ZSet)
    return None if zset is None else zset.scores.get(member)


@command(
    "ZMSCORE",
    arity=-3,
    flags="readonly fast",
    keys=first("RO access"),
    since="6.2.0",
    complexity="O(N) for N members in the request.",
    usage="key member [member ...]",
)
def zmscore(ctx: Context, key: bytes, *members: bytes) -> Reply:
    """Returns the scores of several members, null for those that do not exist."""
    zset = ctx.db.read_as(key, ZSet)
    return [None] * len(members) if zset is None else list(map(zset.scores.get, members))


@command(
    "ZRANK",
    arity=-3,
    flags="readonly fast",
    keys=first("RO access"),
    since="2.0.0",
    complexity="O(log(N))",
    usage="key member [WITHSCORE]",
    history=[("7.2.0", "Added the WITHSCORE option.")],
)
def zrank(ctx: Context, key: bytes, member: bytes, *options: bytes) -> Reply:
    """Returns the rank of a member, counted from 0 at the lowest score."""
    return _rank(ctx, "zrank", key, member, options)


@command(
    "ZREVRANK",
    arity=-3,
    flags="readonly fast",
    keys=first("RO access"),
    since="2.0.0",
    complexity="O(log(N))",
    usage="key member [WITHSCORE]",
    history=[("7.2.0", "Added the WITHSCORE option.")],
)
def zrevrank(ctx: Context, key: bytes, member: bytes, *options: bytes) -> Reply:
    """Returns the rank of a member, counted from 0 at the highest score."""
    return _rank(ctx, "zrevrank", key, member, options)


def _rank(ctx: Context, name: str, key: bytes, member: bytes, options: tuple[bytes, ...]) -> Reply:
    """Return a member's rank, or [rank, score] with WITHSCORE; null if it does not exist."""
    if len(options) > 1:
        raise Error(f"ERR wrong number of arguments for '{name}' command")
    if options and options[0].upper() != b"WITHSCORE":
        syntax_error()
    zset = ctx.db.read_as(key, ZSet)
    rank = None if zset is None else zset.rank(member)
    if zset is None or rank is None:
        return NULL_ARRAY if options else None
    if name == "zrevrank":
        rank = len(zset.scores) - 1 - rank
    return [rank, zset.scores[member]] if options else rank


@command(
    "ZRANDMEMBER",
    arity=-2,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="6.2.0",
    complexity="O(N) lookups by rank to draw N members. Each takes logarithmic time in a large "
    "set.",
    usage="key [count [WITHSCORES]]",
)
def zrandmember(ctx: Context, key: bytes, count: bytes | None = None, *options: bytes) -> Reply:
    """Returns one or more random members of a sorted set.

    A positive count returns distinct members; a negative count allows repeats.
    """
    if count is None:
        zset = ctx.db.read_as(key, ZSet)
        return None if zset is None else zset.sample(ctx.rng)[1]
    number = integer_in(count, -INT64_MAX, INT64_MAX)
    if options:
        if len(options) > 1 or options[0].upper() != b"WITHSCORES":
            syntax_error()
        if abs(number) > _SCORED_PICKS_MAX:
            raise Error("ERR value is out of range")
    zset = ctx.db.read_as(key, ZSet)
    if zset is None:
        return []
    if number < 0:
        entries = zset.sample_many(ctx.rng, repeated_picks(ctx.engine, ctx.session, -number))
    else:
        entries = zset.sample_distinct(ctx.rng, number)
        if number >= len(zset):
            entries.reverse()  # Redis lists a whole set from the highest down
    return Scored(entries) if options else [member for _, member in entries]


@command(
    "ZSCAN",
    arity=-3,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="2.8.0",
    complexity="O(1) for a page of fixed COUNT, and O(N) to visit all N members. The first scan "
    "of a large set also builds an index, in O(N).",
    usage="key cursor [MATCH pattern] [COUNT count] [NOSCORES]",
    history=[("9.1.0", "Takes `NOSCORES`, as in Valkey.")],
)
def zscan(ctx: Context, key: bytes, cursor: bytes, *options: bytes) -> Reply:
    """Iterates over a sorted set: returns the next cursor and a page of members and scores."""
    place = parse_cursor(cursor)
    zset = ctx.db.read_as(key, ZSet)
    if zset is None:
        return scan_reply(0, [])
    chosen = parse_scan(options, allow_type=False, no_values=b"NOSCORES")
    place, entries = zset.scan(place, chosen.count, ctx.ks.scan_hash)
    if chosen.match is not None:
        matches = compile_glob(chosen.match, texts=len(entries))
        entries = [entry for entry in entries if matches(entry[1])]
    if not chosen.values:
        return scan_reply(place, [member for _, member in entries])
    return scan_reply(place, Scored(entries).flattened())
