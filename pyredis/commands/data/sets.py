"""Set commands.

The handlers look up keys, record changes and build replies; `pyredis.data.structures.sets` has the
data structure. A missing key behaves as an empty set. Union, intersection and difference check the
types of all keys first.

SPOP is random, so its effect is propagated instead: an SREM of the popped members, or a DEL or
UNLINK if a count took the whole set.

Members' TTLs are set in ``set_ttl.py`` and checked by `pyredis.data.keyspace.field_expiry`. A moved
or stored member keeps its TTL. As in Redis, SREM and SCARD count expired members that still exist.
"""

import sys
from collections.abc import Callable, Iterable, Sequence
from itertools import chain, islice
from typing import Final

from pyredis.commands.args import INT64_MAX, integer_in, positive, syntax_error
from pyredis.commands.data.field_ttls import set_deadline
from pyredis.commands.data.scanning import parse_cursor, parse_scan, scan_reply
from pyredis.data.keyspace.database import WRONGTYPE, Database
from pyredis.data.keyspace.field_expiry import (
    has_expired,
    is_present,
    living,
    purged,
    without_expired,
    writable,
)
from pyredis.data.structures import hll
from pyredis.data.structures.sets import Set, difference, intersection, union
from pyredis.engine.context import Context
from pyredis.engine.limits import repeated_picks
from pyredis.protocol.resp import Error, Reply, SetReply
from pyredis.protocol.specs.registry import CommandGroup, counted, first, span

command = CommandGroup("set", acl="set")

_SREM_MAX: Final = 1024  # members in one propagated SREM
_DRAW_COST: Final = (
    "O(N) to draw N members: O(1) each. The first draw from a large set also indexes all its "
    "members."
)


@command(
    "SADD",
    arity=-3,
    flags="write denyoom fast",
    keys=first("RW insert"),
    since="1.0.0",
    complexity="O(N) for N members in the request: O(1) each.",
    usage="key member [member ...]",
    history=[("2.4.0", "Accepts multiple `member` arguments.")],
)
def sadd(ctx: Context, key: bytes, *members: bytes) -> Reply:
    """Adds members to a set, creating it if needed."""
    db = ctx.db
    value = db.write(key)
    if value is None:
        value = Set()
        db.put(key, value)
    elif type(value) is not Set:
        raise Error(WRONGTYPE)
    elif value.deadlines is not None:
        value = db.write_or_create(key, Set, writable(db, key, value, members))
    added: int = value.add(members, ctx.config)
    if added:
        db.changed(key, "sadd", added)
    return added


@command(
    "SREM",
    arity=-3,
    flags="write fast",
    keys=first("RW delete"),
    since="1.0.0",
    complexity="O(N) for N members in the request.",
    usage="key member [member ...]",
    history=[("2.4.0", "Accepts multiple `member` arguments.")],
)
def srem(ctx: Context, key: bytes, *members: bytes) -> Reply:
    """Removes members from a set; an emptied set is deleted."""
    value = ctx.db.write_as(key, Set)
    if value is None:
        return 0
    removed = sum(map(value.remove, members))
    if removed:
        _removed(ctx, key, value, "srem", removed)
    return removed


def _removed(ctx: Context, key: bytes, value: Set, event: str, count: int) -> None:
    """Record the removal of ``count`` members, and delete the key if the set is now empty."""
    ctx.db.changed(key, event, count)
    if not value.members:
        ctx.db.remove(key)
        ctx.db.changed(key, "del", 0)


@command(
    "SMEMBERS",
    arity=2,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output_order",
    since="1.0.0",
    complexity="O(N) for a set of N members. A small set of integers is sorted first.",
    usage="key",
)
def smembers(ctx: Context, key: bytes) -> Reply:
    """Returns all members of a set."""
    value = ctx.db.read_as(key, Set)
    if value is None:
        return SetReply()
    return SetReply(without_expired(ctx.db, key, value, value.listing()))


@command(
    "SISMEMBER",
    arity=3,
    flags="readonly fast",
    keys=first("RO"),
    since="1.0.0",
    complexity="O(1)",
    usage="key member",
)
def sismember(ctx: Context, key: bytes, member: bytes) -> Reply:
    """Returns whether a set has a member."""
    value = ctx.db.read_as(key, Set)
    if value is None or member not in value.members:
        return 0
    return 1 if value.deadlines is None else int(is_present(ctx.db, key, value, member))


@command(
    "SMISMEMBER",
    arity=-3,
    flags="readonly fast",
    keys=first("RO access"),
    since="6.2.0",
    complexity="O(N) for N members in the request.",
    usage="key member [member ...]",
)
def smismember(ctx: Context, key: bytes, *members: bytes) -> Reply:
    """Returns for each of several members whether a set has it."""
    value = ctx.db.read_as(key, Set)
    if value is None:
        return [0] * len(members)
    if value.deadlines is not None:
        return [int(is_present(ctx.db, key, value, member)) for member in members]
    held = value.members
    return [1 if member in held else 0 for member in members]


@command(
    "SCARD",
    arity=2,
    flags="readonly fast",
    keys=first("RO"),
    since="1.0.0",
    complexity="O(1)",
    usage="key",
)
def scard(ctx: Context, key: bytes) -> Reply:
    """Returns the number of members of a set."""
    value = ctx.db.read_as(key, Set)
    return 0 if value is None else len(value.members)


@command(
    "SMOVE",
    arity=4,
    flags="write fast",
    keys=first("RW access delete") + first("RW insert", at=2),
    since="1.0.0",
    complexity="O(1)",
    usage="source destination member",
)
def smove(ctx: Context, source: bytes, destination: bytes, member: bytes) -> Reply:
    """Takes a member out of one set and adds it to another."""
    db = ctx.db
    source_set, target_set = db.write(source), db.write(destination)
    if source_set is None:
        return 0
    if type(source_set) is not Set or (target_set is not None and type(target_set) is not Set):
        raise Error(WRONGTYPE)
    if not is_present(db, source, source_set, member):
        return 0
    if source_set is target_set:
        return 1
    if target_set is not None and not is_present(db, destination, target_set, member):
        target_set.remove(member)  # a writable replica only hides an expired one
    when_ms = source_set.deadline(member)
    source_set.remove(member)
    _removed(ctx, source, source_set, "srem", 1)
    target_set = db.write_or_create(destination, Set, target_set)
    events = ["sadd"] if target_set.add((member,), ctx.config) else []
    if when_ms is not None:
        set_deadline(ctx, target_set, member, when_ms)
        db.track_field_expiry(destination, target_set)
        events.append("sexpire")
    elif target_set.persist(member):
        events.append("spersist")
    for number, event in enumerate(events):
        db.changed(destination, event, 0 if number else 1)
    return 1


@command(
    "SPOP",
    arity=-2,
    flags="write fast",
    keys=first("RW access delete"),
    tips="nondeterministic_output",
    since="1.0.0",
    complexity=_DRAW_COST,
    usage="key [count]",
    history=[("3.2.0", "Added the `count` argument.")],
)
def spop(ctx: Context, key: bytes, count: bytes | None = None, *more: bytes) -> Reply:
    """Removes and returns one or several members of a set, picked at random."""
    if count is not None:
        if more:
            syntax_error()
        return _pop_many(ctx, key, positive(count))
    db = ctx.db
    value = db.write(key)
    if value is None:
        return None
    if type(value) is not Set:
        raise Error(WRONGTYPE)
    if value.deadlines is not None and writable(db, key, value, value.members) is None:
        return None
    member = value.pop(ctx.rng)
    db.changed(key, "spop")
    if not value.members:
        db.remove(key)
        db.changed(key, "del", 0)
    ctx.propagate(b"SREM", key, member)
    return member


def _pop_many(ctx: Context, key: bytes, count: int) -> Reply:
    value = ctx.db.write_as(key, Set)
    if value is None or count == 0 or writable(ctx.db, key, value, value.members) is None:
        return SetReply()
    if count < len(value.members):
        popped = value.pop_many(ctx.rng, count)
        for at in range(0, count, _SREM_MAX):
            ctx.propagate(b"SREM", key, *popped[at : at + _SREM_MAX])
        ctx.db.changed(key, "spop", count)
        return SetReply(popped)
    popped = value.listing()
    ctx.ks.hits += 1  # Redis implements this case with SUNION, which counts a hit
    ctx.db.changed(key, "spop", len(popped))
    ctx.db.remove(key)
    ctx.db.changed(key, "del", 0)
    ctx.propagate(b"UNLINK" if ctx.config.lazyfree_lazy_server_del else b"DEL", key)
    return SetReply(popped)


@command(
    "SRANDMEMBER",
    arity=-2,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="1.0.0",
    complexity=_DRAW_COST,
    usage="key [count]",
    history=[("2.6.0", "Added the `count` argument.")],
)
def srandmember(ctx: Context, key: bytes, count: bytes | None = None, *more: bytes) -> Reply:
    """Returns one or more random members of a set.

    A positive count returns distinct members; a negative count allows repeats.
    """
    if more:
        syntax_error()
    if count is None:
        value = _sampled(ctx, key)
        return None if value is None else value.sample(ctx.rng)
    number = integer_in(count, -INT64_MAX, INT64_MAX)
    value = _sampled(ctx, key)
    if value is None:
        return []
    if number < 0:
        return value.sample_many(ctx.rng, repeated_picks(ctx.engine, ctx.session, -number))
    return value.sample_distinct(ctx.rng, number)


def _sampled(ctx: Context, key: bytes) -> Set | None:
    """Return the set to pick random members from, without expired ones; None if it has none."""
    value = ctx.db.read_as(key, Set)
    return None if value is None else purged(ctx.db, key, value)


type _View = Callable[[Database, bytes, Set], Set | None]


def _sets(ctx: Context, keys: Sequence[bytes], view: _View | None = living) -> list[Set]:
    """Return the sets at these keys, with an empty set for each missing key.

    ``view`` hides or deletes the expired members of a set.
    """
    read_as = ctx.db.read_as
    empty = Set()  # Missing keys share it, so that the algebra sees them as one repeated set.
    found: dict[bytes, Set] = {}
    for key in keys:
        value = read_as(key, Set)
        if key not in found:
            if value is not None and value.deadlines is not None and view is not None:
                value = view(ctx.db, key, value)
            found[key] = empty if value is None else value
    return [found[key] for key in keys]


def _common(ctx: Context, keys: Sequence[bytes]) -> Iterable[bytes]:
    """Return the intersection. Expired members are left out afterwards, so no set is copied."""
    sets = _sets(ctx, keys, None)
    common = intersection(sets)
    for key, value in zip(keys, sets, strict=True):
        if value.deadlines is not None and has_expired(ctx.db, key, value):
            common = without_expired(ctx.db, key, value, list(common))
    return common


def _inherit_ttls(
    ctx: Context, result: Set, sources: Sequence[Set], choose: Callable[[int, int], int]
) -> Set:
    """Give a new set's members their TTLs in ``sources``; of two, ``choose`` picks one."""
    for source in dict.fromkeys(sources):
        if source.deadlines:
            when = source.deadlines.when
            fewer = when if len(when) < len(result) else result.members
            for member in [
                member for member in fewer if member in when and member in result.members
            ]:
                when_ms = choose(when[member], result.deadline(member) or when[member])
                set_deadline(ctx, result, member, when_ms)
    return result


def _store(ctx: Context, key: bytes, result: Set, event: str) -> int:
    """Replace the key with ``result``, or delete the key if that is empty. Return the size."""
    db = ctx.db
    if result.members:
        ctx.require_memory_for(key, result)
        db.replace(key, result)
        db.track_field_expiry(key, result)
        db.changed(key, event)
    elif db.remove(key) is not None:  # even if expired: the event is "del"
        db.changed(key, "del")
    return len(result.members)


def _parse_counting(
    numkeys: bytes, args: Sequence[bytes], *, may_estimate: bool = False
) -> tuple[Sequence[bytes], int, bool]:
    """Parse ``numkeys key ... [APPROX] [LIMIT limit]``: the keys, the limit, and APPROX."""
    count = integer_in(numkeys, 1, INT64_MAX, "ERR numkeys should be greater than 0")
    if count > len(args):
        raise Error("ERR Number of keys can't be greater than number of args")
    limit = 0
    estimates = False
    words = iter(args[count:])
    for word in map(bytes.upper, words):
        if word == b"APPROX" and may_estimate:
            estimates = True
        elif word == b"LIMIT" and (arg := next(words, None)) is not None:
            limit = integer_in(arg, 0, INT64_MAX, "ERR LIMIT can't be negative")
        else:
            syntax_error()
    return args[:count], limit or sys.maxsize, estimates


@command(
    "SINTER",
    arity=-2,
    flags="readonly",
    keys=span("RO access"),
    tips="nondeterministic_output_order",
    since="1.0.0",
    complexity="O(N*M) at most, for M sets of which the smallest has N members.",
    usage="key [key ...]",
)
def sinter(ctx: Context, *keys: bytes) -> Reply:
    """Returns the intersection of sets."""
    return SetReply(_common(ctx, keys))


@command(
    "SINTERSTORE",
    arity=-3,
    flags="write denyoom",
    keys=first("OW update") + span("RO access", at=2),
    since="1.0.0",
    complexity="O(N*M) at most, for M sets of which the smallest has N members.",
    usage="destination key [key ...]",
)
def sinterstore(ctx: Context, destination: bytes, *keys: bytes) -> Reply:
    """Stores the intersection of sets in a key, and returns its size."""
    sets = _sets(ctx, keys, purged)
    result = _inherit_ttls(ctx, Set.of(intersection(sets), ctx.config), sets, min)
    return _store(ctx, destination, result, "sinterstore")


@command(
    "SINTERCARD",
    arity=-3,
    flags="readonly movablekeys",
    keys=counted("RO access", at=1),
    since="7.0.0",
    complexity="O(N*M) at most, for M sets of which the smallest has N members.",
    usage="numkeys key [key ...] [LIMIT limit]",
)
def sintercard(ctx: Context, numkeys: bytes, *args: bytes) -> Reply:
    """Returns the size of the intersection of sets, optionally counting only up to a limit."""
    keys, limit, _ = _parse_counting(numkeys, args)
    return len(list(islice(_common(ctx, keys), limit)))


@command(
    "SUNION",
    arity=-2,
    flags="readonly",
    keys=span("RO access"),
    tips="nondeterministic_output_order",
    since="1.0.0",
    complexity="O(N) if the sets have N members together.",
    usage="key [key ...]",
)
def sunion(ctx: Context, *keys: bytes) -> Reply:
    """Returns the union of sets."""
    return SetReply(union(_sets(ctx, keys)))


@command(
    "SUNIONSTORE",
    arity=-3,
    flags="write denyoom",
    keys=first("OW update") + span("RO access", at=2),
    since="1.0.0",
    complexity="O(N) if the sets have N members together.",
    usage="destination key [key ...]",
)
def sunionstore(ctx: Context, destination: bytes, *keys: bytes) -> Reply:
    """Stores the union of sets in a key, and returns its size."""
    sets = _sets(ctx, keys, purged)
    result = _inherit_ttls(ctx, Set.grown(union(sets), ctx.config), sets, max)
    return _store(ctx, destination, result, "sunionstore")


@command(
    "SUNIONCARD",
    arity=-3,
    flags="readonly movablekeys",
    keys=counted("RO access", at=1),
    since="8.10.0",
    complexity="O(N) if the sets have N members together.",
    usage="numkeys key [key ...] [APPROX] [LIMIT limit]",
)
def sunioncard(ctx: Context, numkeys: bytes, *args: bytes) -> Reply:
    """Returns the size of the union of sets, up to a limit. APPROX estimates it in fixed memory."""
    keys, limit, estimates = _parse_counting(numkeys, args, may_estimate=True)
    sets = dict.fromkeys(_sets(ctx, keys))
    if estimates:
        members = chain.from_iterable(operand.members for operand in sets)
        return min(limit, hll.count_distinct(members, limit))
    if max(map(len, sets)) >= limit:
        return limit
    found: set[bytes] = set()
    for operand in sets:
        found.update(operand.members)
        if len(found) >= limit:
            return limit
    return len(found)


@command(
    "SDIFF",
    arity=-2,
    flags="readonly",
    keys=span("RO access"),
    tips="nondeterministic_output_order",
    since="1.0.0",
    complexity="O(N) if the sets have N members together.",
    usage="key [key ...]",
)
def sdiff(ctx: Context, *keys: bytes) -> Reply:
    """Returns the difference between the first set and the other sets."""
    minuend, *others = _sets(ctx, keys)
    return SetReply(difference(minuend, others))


@command(
    "SDIFFSTORE",
    arity=-3,
    flags="write denyoom",
    keys=first("OW update") + span("RO access", at=2),
    since="1.0.0",
    complexity="O(N) if the sets have N members together.",
    usage="destination key [key ...]",
)
def sdiffstore(ctx: Context, destination: bytes, *keys: bytes) -> Reply:
    """Stores the difference between the first set and the others in a key; returns its size."""
    minuend, *others = _sets(ctx, keys, purged)
    result = Set.grown(difference(minuend, others), ctx.config)
    return _store(ctx, destination, _inherit_ttls(ctx, result, [minuend], min), "sdiffstore")


@command(
    "SDIFFCARD",
    arity=-3,
    flags="readonly movablekeys",
    keys=counted("RO access", at=1),
    since="8.10.0",
    complexity="O(N) if the sets have N members together.",
    usage="numkeys key [key ...] [LIMIT limit]",
)
def sdiffcard(ctx: Context, numkeys: bytes, *args: bytes) -> Reply:
    """Returns the size of the difference between the first set and the others, up to a limit."""
    keys, limit, _ = _parse_counting(numkeys, args)
    minuend, *others = _sets(ctx, keys)
    return len(list(islice(difference(minuend, others), limit)))


@command(
    "SSCAN",
    arity=-3,
    flags="readonly",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="2.8.0",
    complexity="O(1) for a page of fixed COUNT, and O(N) to visit all N members. The first scan "
    "of a large set also builds an index, in O(N).",
    usage="key cursor [MATCH pattern] [COUNT count]",
)
def sscan(ctx: Context, key: bytes, cursor: bytes, *args: bytes) -> Reply:
    """Iterates over a set: returns the next cursor and a page of members."""
    start = parse_cursor(cursor)
    value = ctx.db.read_as(key, Set)
    if value is None:
        return scan_reply(0, [])
    options = parse_scan(args, allow_type=False)
    after, page = value.scan(start, options.count, ctx.ks.scan_hash)
    return scan_reply(after, options.pick(without_expired(ctx.db, key, value, page)))
