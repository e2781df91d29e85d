"""Unions, intersections and differences of sorted sets.

A *source* is an input key with its weight. A plain set can be a source; its members all have score
1. The result is a dict from member to score, sorted only when it is returned or stored.

As in Redis, three rules keep infinite scores from producing NaN:

    1. If weight * score is NaN (0 * inf), it counts as 0.
    2. If a sum is NaN (inf - inf), it becomes 0.
    3. An intersection applies rule 1 only to its first source. A NaN from a later source
       makes a sum 0 by rule 2, and is ignored by MIN and MAX.

Unions and intersections process the smaller sources first, so an intersection looks up only the
members of the smallest one. This order also determines how floating-point sums are rounded.

Differs from Redis: a request with more than 64 keys visits a repeated key only once, with the sum
of its weights, so that a short request cannot block the server. Sums may then round differently.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import reduce
from itertools import islice
from math import isfinite, isnan
from operator import add as plus
from typing import Final, NamedTuple, cast

from pyredis.commands.args import INT64_MAX, double, integer, integer_in, syntax_error
from pyredis.commands.data.zsets import store
from pyredis.data.keyspace.database import WRONGTYPE
from pyredis.data.structures.sets import Set, filter_members
from pyredis.data.structures.zset import ZSet, in_order
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Reply, Scored
from pyredis.protocol.specs.registry import CommandGroup, counted, first

command = CommandGroup("sorted-set", acl="sortedset")

Combine = Callable[[float, float], float]
Members = dict[bytes, float] | dict[bytes, None]
"""Maps the members of a sorted set to their scores, or those of a plain set to None."""

_WEIGHTED: Final = frozenset((b"WEIGHTS", b"AGGREGATE"))
_SCORED: Final = frozenset((b"WITHSCORES",))
_LIMITED: Final = frozenset((b"LIMIT",))

_UNMERGED_SOURCES_MAX: Final = 64
# All missing keys share this dict, because ``_merge_repeats`` merges sources with the same dict.
_NO_MEMBERS: Final[dict[bytes, float]] = {}
_HISTORY: Final = [("8.8.0", "Added the aggregate `COUNT`.")]

_UNION_COST: Final = (
    "O(N)+O(M*log(M)) to read the N members of all inputs, and sort the M distinct ones."
)
_INTER_COST: Final = (
    "O(N*K)+O(M*log(M)) to look up the N members of the smallest input in all K inputs, and sort "
    "the M common ones."
)
_DIFF_COST: Final = (
    "O(L + (N-K)log(N)) if the inputs have L members together, and the first loses K of its N "
    "members. The rest are sorted."
)


# Algebra


@dataclass(slots=True, eq=False, repr=False)
class Source:
    """An input set with its weight."""

    held: Members
    weight: float = 1.0
    ignores_scores: bool = False  # every member counts as 1, for AGGREGATE COUNT

    def weighted(self) -> dict[bytes, float]:
        """Return a new dict of members and weighted scores, with 0 in place of NaN. O(n)."""
        weight = self.weight
        if self.ignores_scores or next(iter(self.held.values()), None) is None:
            return dict.fromkeys(self.held, weight)
        scores = cast("dict[bytes, float]", self.held)
        if weight == 1.0:
            return scores.copy()
        return {
            member: 0.0 if isnan(product := weight * score) else product
            for member, score in scores.items()
        }

    def scores(self, members: list[bytes]) -> list[float]:
        """Return the weighted scores of the given members; they may include NaN. O(n)."""
        weight = self.weight
        held = self.held
        if self.ignores_scores:
            return [weight] * len(members)
        found = [held[member] for member in members]
        return [weight if score is None else weight * score for score in found]


def add(a: float, b: float) -> float:
    """Return a + b, or 0 if the sum is NaN (inf - inf)."""
    total = a + b
    return 0.0 if total != total else total


# The built-in min and max keep their first argument unless the second is strictly better,
# so they ignore a NaN in second place.
_COMBINES: Final[dict[bytes, Combine]] = {b"SUM": add, b"MIN": min, b"MAX": max, b"COUNT": add}


def _smallest_first(sources: list[Source]) -> list[Source]:
    return sorted(sources, key=lambda source: len(source.held))


def _merge_repeats(inputs: list[Members], weights: list[float], combine: Combine) -> list[Source]:
    """Return sources for the same result, in which no set occurs more than twice."""
    weights_by_id: defaultdict[int, list[float]] = defaultdict(list)
    for held, weight in zip(inputs, weights, strict=True):
        weights_by_id[id(held)].append(weight)
    merged = []
    for held in {id(held): held for held in inputs}.values():
        given = weights_by_id[id(held)]
        kept = [reduce(add, given)] if combine is add else sorted({min(given), max(given)})
        merged += [Source(held, weight) for weight in kept]
    return merged


def union(sources: list[Source], combine: Combine) -> dict[bytes, float]:
    """Return the union as a dict of members and combined scores. O(total number of members)."""
    result: dict[bytes, float] = {}
    for source in _smallest_first(sources):
        if not result:
            result = source.weighted()
            continue
        for member, score in source.weighted().items():
            old = result.get(member)
            result[member] = score if old is None else combine(old, score)
    return result


def common(sources: list[Source]) -> Iterable[bytes]:
    """Yield the members that are in every source.

    O(n * k) for k sources, the smallest of which has n members. Stopping early skips the rest.
    """
    smallest, *others = _smallest_first(sources)
    different = {id(other.held): other.held for other in others if other.held is not smallest.held}
    return filter_members(smallest.held, different.values())


def intersection(sources: list[Source], combine: Combine) -> dict[bytes, float]:
    """Return the intersection as a dict of members and combined scores.

    This takes O(n * k) for k sources, of which the smallest has n members.
    """
    smallest, *others = _smallest_first(sources)
    members = list(common(sources))
    totals = [0.0 if score != score else score for score in smallest.scores(members)]
    for other in others:
        scores = other.scores(members)
        # Without infinities no sum is NaN.
        operation = plus if combine is add and isfinite(sum(scores)) else combine
        totals = list(map(operation, totals, scores))
    return dict(zip(members, totals, strict=True))


def difference(sources: list[Source]) -> dict[bytes, float]:
    """Return the members of the first source that are in no other, with their scores.

    Each step iterates over the smaller of the next source and the result so far, so the worst case
    is O(total number of members).
    """
    kept = sources[0].weighted()
    for source in sources[1:]:
        other = source.held
        if len(other) < len(kept):
            for member in other:
                kept.pop(member, None)
        else:
            kept = {member: score for member, score in kept.items() if member not in other}
    return kept


# Arguments and replies


class Request(NamedTuple):
    """The parsed arguments of ZUNION, ZINTER, ZDIFF or one of their variants."""

    sources: list[Source]
    combine: Combine
    scored: bool
    limit: int  # 0 for none


def _parse(ctx: Context, name: str, args: tuple[bytes, ...], allowed: frozenset[bytes]) -> Request:
    """Parse the arguments from numkeys on. The keys are looked up before the options are parsed."""
    inputs = _inputs(ctx, name, args)
    count = len(inputs)
    weights = [1.0] * count
    aggregate = b"SUM"
    scored = False
    limit = 0
    at = count + 1
    while at < len(args):
        word = args[at].upper()
        left = len(args) - at - 1
        at += 1
        if word not in allowed:
            syntax_error()
        if word == b"WITHSCORES":
            scored = True
        elif word == b"WEIGHTS" and left >= count:
            given = args[at : at + count]
            weights = [double(weight, "ERR weight value is not a float") for weight in given]
            at += count
        elif word == b"AGGREGATE" and left >= 1 and args[at].upper() in _COMBINES:
            aggregate = args[at].upper()
            at += 1
        elif word == b"LIMIT" and left >= 1:
            limit = integer_in(args[at], 0, INT64_MAX, "ERR LIMIT can't be negative")
            at += 1
        else:
            syntax_error()
    combine = _COMBINES[aggregate]
    if count <= _UNMERGED_SOURCES_MAX:
        sources = list(map(Source, inputs, weights))
    elif b"WEIGHTS" in allowed:
        sources = _merge_repeats(inputs, weights, combine)
    else:
        # A difference subtracts the others from the first set, even if that is among them.
        sources = [Source(inputs[0]), *_merge_repeats(inputs[1:], weights[1:], combine)]
    if aggregate == b"COUNT":
        for source in sources:
            source.ignores_scores = True
    return Request(sources, combine, scored, limit)


def _inputs(ctx: Context, name: str, args: tuple[bytes, ...]) -> list[Members]:
    """Look up the keys in ``numkeys key [key ...]``."""
    count = integer(args[0])
    if count < 1:
        raise Error(f"ERR at least 1 input key is needed for '{name}' command")
    if count > len(args) - 1:
        syntax_error()
    return [_members(ctx, key) for key in args[1 : count + 1]]


def _members(ctx: Context, key: bytes) -> Members:
    value = ctx.db.read(key)
    if value is None:
        return _NO_MEMBERS
    if type(value) is ZSet:
        return value.scores
    if type(value) is Set:
        if value.deadlines:
            raise Error("ERR operation not supported on a set with member expirations")
        return value.members
    raise Error(WRONGTYPE)


def _reply(request: Request, result: dict[bytes, float]) -> Reply:
    """Build the reply: the members by ascending score, with the scores if WITHSCORES was given."""
    scores, members = in_order(result.values(), result)
    return Scored(list(zip(scores, members, strict=True))) if request.scored else members


# Commands


@command(
    "ZUNION",
    arity=-3,
    flags="readonly movablekeys",
    keys=counted("RO access", at=1),
    since="6.2.0",
    complexity=_UNION_COST,
    usage="numkeys key [key ...] [WEIGHTS weight [weight ...]] "
    "[AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
    history=_HISTORY,
)
def zunion(ctx: Context, *args: bytes) -> Reply:
    """Returns the union of sorted sets."""
    request = _parse(ctx, "zunion", args, _WEIGHTED | _SCORED)
    return _reply(request, union(request.sources, request.combine))


@command(
    "ZINTER",
    arity=-3,
    flags="readonly movablekeys",
    keys=counted("RO access", at=1),
    since="6.2.0",
    complexity=_INTER_COST,
    usage="numkeys key [key ...] [WEIGHTS weight [weight ...]] "
    "[AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
    history=_HISTORY,
)
def zinter(ctx: Context, *args: bytes) -> Reply:
    """Returns the intersection of sorted sets."""
    request = _parse(ctx, "zinter", args, _WEIGHTED | _SCORED)
    return _reply(request, intersection(request.sources, request.combine))


@command(
    "ZDIFF",
    arity=-3,
    flags="readonly movablekeys",
    keys=counted("RO access", at=1),
    since="6.2.0",
    complexity=_DIFF_COST,
    usage="numkeys key [key ...] [WITHSCORES]",
)
def zdiff(ctx: Context, *args: bytes) -> Reply:
    """Returns the difference between the first sorted set and the others."""
    request = _parse(ctx, "zdiff", args, _SCORED)
    return _reply(request, difference(request.sources))


@command(
    "ZUNIONSTORE",
    arity=-4,
    flags="write denyoom movablekeys",
    keys=first("OW update") + counted("RO access", at=2),
    since="2.0.0",
    complexity="O(N)+O(M log(M)) to read the N members of all inputs, and sort the M distinct "
    "ones.",
    usage="destination numkeys key [key ...] [WEIGHTS weight [weight ...]] "
    "[AGGREGATE <SUM | MIN | MAX | COUNT>]",
    history=_HISTORY,
)
def zunionstore(ctx: Context, destination: bytes, *args: bytes) -> Reply:
    """Stores the union of sorted sets in a key, and returns its size."""
    request = _parse(ctx, "zunionstore", args, _WEIGHTED)
    result = union(request.sources, request.combine)
    return store(ctx, destination, result, "zunionstore")


@command(
    "ZINTERSTORE",
    arity=-4,
    flags="write denyoom movablekeys",
    keys=first("OW update") + counted("RO access", at=2),
    since="2.0.0",
    complexity=_INTER_COST,
    usage="destination numkeys key [key ...] [WEIGHTS weight [weight ...]] "
    "[AGGREGATE <SUM | MIN | MAX | COUNT>]",
    history=_HISTORY,
)
def zinterstore(ctx: Context, destination: bytes, *args: bytes) -> Reply:
    """Stores the intersection of sorted sets in a key, and returns its size."""
    request = _parse(ctx, "zinterstore", args, _WEIGHTED)
    result = intersection(request.sources, request.combine)
    return store(ctx, destination, result, "zinterstore")


@command(
    "ZDIFFSTORE",
    arity=-4,
    flags="write denyoom movablekeys",
    keys=first("OW update") + counted("RO access", at=2),
    since="6.2.0",
    complexity=_DIFF_COST,
    usage="destination numkeys key [key ...]",
)
def zdiffstore(ctx: Context, destination: bytes, *args: bytes) -> Reply:
    """Stores the difference between the first sorted set and the others; returns its size."""
    request = _parse(ctx, "zdiffstore", args, frozenset())
    return store(ctx, destination, difference(request.sources), "zdiffstore")


@command(
    "ZINTERCARD",
    arity=-3,
    flags="readonly movablekeys",
    keys=counted("RO access", at=1),
    since="7.0.0",
    complexity="O(N*K) at most, for K inputs of which the smallest has N members.",
    usage="numkeys key [key ...] [LIMIT limit]",
)
def zintercard(ctx: Context, *args: bytes) -> Reply:
    """Returns the size of the intersection of sorted sets, optionally only up to a limit."""
    request = _parse(ctx, "zintercard", args, _LIMITED)
    return len(list(islice(common(request.sources), request.limit or None)))
