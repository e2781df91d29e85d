"""List commands, including the blocking ones.

*Left* is the head, index 0; *right* is the tail, index -1. ``pyredis.data.structures.lists`` has
the data structure and its two encodings. ``fill`` is ``list-max-listpack-size``, the limit between
them.

A blocking command that finds no list returns a ``Block``, and the engine runs it again when one of
its keys becomes a list. It is propagated to the AOF and the replicas as its non-blocking
equivalent: BLPOP as LPOP, BLMOVE as LMOVE. BLMOVEM can also wait for a list to grow, so every
command that adds elements signals the key.

For speed, LPUSH, RPUSH, LPOP and RPOP operate directly on the deque of a long list. For other lists
they call the methods of the type.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from pyredis.commands.args import (
    INT64_MAX,
    NO_SUCH_KEY,
    OUT_OF_RANGE,
    index_interval,
    integer,
    integer_in,
    multi_pop,
    nonzero_count,
    positive,
    syntax_error,
    timeout_deadline_ms,
)
from pyredis.data.keyspace.database import WRONGTYPE, Database
from pyredis.data.structures.lists import RECOUNT, List
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import Block
from pyredis.protocol.resp import NULL_ARRAY, OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, counted, first, span

command = CommandGroup("list", acl="list")

_IS_LEFT: Final = {b"LEFT": True, b"RIGHT": False}
_POP: Final = {True: b"LPOP", False: b"RPOP"}
_POPPED: Final = {True: "lpop", False: "rpop"}
_PUSHED: Final = {True: "lpush", False: "rpush"}
_MANY_USAGE: Final = (
    "how-many=[selector=<COUNT count | EXACTLY exactly:integer> ordering=<OBO | BULK>]"
)
_ZERO_RANK: Final = (
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second "
    "... or use negative to start from the end of the list"
)


# Push


@command(
    "LPUSH",
    arity=-3,
    flags="write denyoom fast",
    keys=first("RW insert"),
    since="1.0.0",
    complexity="O(N) to push N elements: O(1) each.",
    usage="key element [element ...]",
    history=[("2.4.0", "Accepts multiple `element` arguments.")],
)
def lpush(ctx: Context, key: bytes, *values: bytes) -> Reply:
    """Adds elements at the head of a list, which is created when missing."""
    db = ctx.db
    found = db.write(key)
    if type(found) is not List:
        found = _create(db, key, found)
    if found.size is None and found.payload is None:
        found.items.extendleft(values)  # type: ignore[union-attr]  # long, so a deque
    else:
        found.push_left(values, ctx.config.list_max_listpack_size)
    db.changed(key, "lpush", len(values))
    if db.waiting:
        db.signal(key)
    return len(found.items)


@command(
    "RPUSH",
    arity=-3,
    flags="write denyoom fast",
    keys=first("RW insert"),
    since="1.0.0",
    complexity="O(N) to push N elements: O(1) each.",
    usage="key element [element ...]",
    history=[("2.4.0", "Accepts multiple `element` arguments.")],
)
def rpush(ctx: Context, key: bytes, *values: bytes) -> Reply:
    """Adds elements at the tail of a list, which is created when missing."""
    db = ctx.db
    found = db.write(key)
    if type(found) is not List:
        found = _create(db, key, found)
    if found.size is None and found.payload is None:
        found.items.extend(values)
    else:
        found.push_right(values, ctx.config.list_max_listpack_size)
    db.changed(key, "rpush", len(values))
    if db.waiting:
        db.signal(key)
    return len(found.items)


@command(
    "LPUSHX",
    arity=-3,
    flags="write denyoom fast",
    keys=first("RW insert"),
    since="2.2.0",
    complexity="O(N) to push N elements: O(1) each.",
    usage="key element [element ...]",
    history=[("4.0.0", "Accepts multiple `element` arguments.")],
)
def lpushx(ctx: Context, key: bytes, *values: bytes) -> Reply:
    """Adds elements at the head of a list that exists already."""
    found = ctx.db.write_as(key, List)
    if found is None:
        return 0
    found.push_left(values, ctx.config.list_max_listpack_size)
    ctx.db.changed(key, "lpush", len(values))
    ctx.db.signal(key)
    return len(found.items)


@command(
    "RPUSHX",
    arity=-3,
    flags="write denyoom fast",
    keys=first("RW insert"),
    since="2.2.0",
    complexity="O(N) to push N elements: O(1) each.",
    usage="key element [element ...]",
    history=[("4.0.0", "Accepts multiple `element` arguments.")],
)
def rpushx(ctx: Context, key: bytes, *values: bytes) -> Reply:
    """Adds elements at the tail of a list that exists already."""
    found = ctx.db.write_as(key, List)
    if found is None:
        return 0
    found.push_right(values, ctx.config.list_max_listpack_size)
    ctx.db.changed(key, "rpush", len(values))
    ctx.db.signal(key)
    return len(found.items)


# Pop


@command(
    "LPOP",
    arity=-2,
    flags="write fast",
    keys=first("RW access delete"),
    since="1.0.0",
    complexity="O(N) to pop N elements.",
    usage="key [count]",
    history=[("6.2.0", "Added the `count` argument.")],
)
def lpop(ctx: Context, key: bytes, *count: bytes) -> Reply:
    """Removes and returns the first element of a list, or the first count elements."""
    if count:
        return _pop_count(ctx, key, count, left=True)
    db = ctx.db
    found = db.write(key)
    if type(found) is not List:
        return _none(found)
    items = found.items
    if found.size is None and len(items) > RECOUNT + 1 and found.payload is None:
        value: bytes = items.popleft()  # type: ignore[union-attr]  # long, so a deque
        db.changed(key, "lpop", 1)
        return value
    value = found.pop_left(ctx.config.list_max_listpack_size)
    _removed(db, key, found, "lpop", 1)
    return value


@command(
    "RPOP",
    arity=-2,
    flags="write fast",
    keys=first("RW access delete"),
    since="1.0.0",
    complexity="O(N) to pop N elements.",
    usage="key [count]",
    history=[("6.2.0", "Added the `count` argument.")],
)
def rpop(ctx: Context, key: bytes, *count: bytes) -> Reply:
    """Removes and returns the last element of a list, or the last count elements."""
    if count:
        return _pop_count(ctx, key, count, left=False)
    db = ctx.db
    found = db.write(key)
    if type(found) is not List:
        return _none(found)
    items = found.items
    if found.size is None and len(items) > RECOUNT + 1 and found.payload is None:
        value: bytes = items.pop()
        db.changed(key, "rpop", 1)
        return value
    value = found.pop_right(ctx.config.list_max_listpack_size)
    _removed(db, key, found, "rpop", 1)
    return value


@command(
    "LMPOP",
    arity=-4,
    flags="write movablekeys",
    keys=counted("RW access delete", at=1),
    since="7.0.0",
    complexity="O(N+M) to try N keys and pop M elements.",
    usage="numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
)
def lmpop(ctx: Context, *args: bytes) -> Reply:
    """Removes and returns elements from the first non-empty list among the keys."""
    keys, left, count = multi_pop(args, _IS_LEFT)
    return _pop_first(ctx, keys, count, left=left) or NULL_ARRAY


# Read


@command(
    "LLEN",
    arity=2,
    flags="readonly fast",
    keys=first("RO"),
    since="1.0.0",
    complexity="O(1)",
    usage="key",
)
def llen(ctx: Context, key: bytes) -> Reply:
    """Returns the number of elements in a list."""
    found = ctx.db.read_as(key, List)
    return 0 if found is None else len(found.items)


@command(
    "LINDEX",
    arity=3,
    flags="readonly",
    keys=first("RO access"),
    since="1.0.0",
    complexity="O(N) at a distance of N from the nearer end, so O(1) at both ends.",
    usage="key index",
)
def lindex(ctx: Context, key: bytes, index: bytes) -> Reply:
    """Returns the element at an index of a list."""
    found = ctx.db.read_as(key, List)
    if found is None:
        return None
    at = integer(index)
    items = found.items
    return items[at] if -len(items) <= at < len(items) else None


@command(
    "LRANGE",
    arity=4,
    flags="readonly",
    keys=first("RO access"),
    since="1.0.0",
    complexity="O(S+N) to read N elements that lie at a distance of S from the nearer end.",
    usage="key start stop",
)
def lrange(ctx: Context, key: bytes, start: bytes, stop: bytes) -> Reply:
    """Returns the elements of a list from one index to another, both included."""
    low, high = integer(start), integer(stop)
    found = ctx.db.read_as(key, List)
    if found is None:
        return []
    low, high = index_interval(low, high, len(found.items))
    return found.range(low, high)


@command(
    "LPOS",
    arity=-3,
    flags="readonly",
    keys=first("RO access"),
    since="6.0.6",
    complexity="O(N) to compare N elements. The search ends at the last wanted match, or at "
    "MAXLEN.",
    usage="key element [RANK rank] [COUNT num-matches] [MAXLEN len]",
)
def lpos(ctx: Context, key: bytes, element: bytes, *options: bytes) -> Reply:
    """Returns the index of a matching element in a list, or with COUNT several indexes."""
    rank = 1
    count: int | None = None
    compared_max = 0
    for at in range(0, len(options), 2):
        name = options[at].upper()
        if at + 1 == len(options):
            syntax_error()
        arg = options[at + 1]
        if name == b"RANK":
            rank = integer_in(arg, -INT64_MAX, INT64_MAX)
            if rank == 0:
                raise Error(_ZERO_RANK)
        elif name == b"COUNT":
            count = integer_in(arg, 0, INT64_MAX, "ERR COUNT can't be negative")
        elif name == b"MAXLEN":
            compared_max = integer_in(arg, 0, INT64_MAX, "ERR MAXLEN can't be negative")
        else:
            syntax_error()
    found = ctx.db.read_as(key, List)
    if found is None:
        return None if count is None else []
    places = found.positions(element, rank, 1 if count is None else count, compared_max)
    if count is None:
        return places[0] if places else None
    return places


# Change in place


@command(
    "LSET",
    arity=4,
    flags="write denyoom",
    keys=first("RW update"),
    since="1.0.0",
    complexity="O(N) at a distance of N from the nearer end, so O(1) at both ends.",
    usage="key index element",
)
def lset(ctx: Context, key: bytes, index: bytes, element: bytes) -> Reply:
    """Replaces the element at an index of a list."""
    db = ctx.db
    found = db.write_as(key, List)
    if found is None:
        raise Error(NO_SUCH_KEY)
    at = integer(index)
    if ctx.session.must_obey:  # The sender may be Redis 8.8, which has used only the low 32 bits.
        at = (at + (1 << 31)) % (1 << 32) - (1 << 31)
    if not -len(found.items) <= at < len(found.items):
        found.convert_for(element, ctx.config.list_max_listpack_size)  # Redis converts first
        raise Error(OUT_OF_RANGE)
    found.set(at, element, ctx.config.list_max_listpack_size)
    db.changed(key, "lset", 1)
    return OK


@command(
    "LINSERT",
    arity=5,
    flags="write denyoom",
    keys=first("RW insert"),
    since="2.2.0",
    complexity="O(N) if N elements precede the pivot, so O(1) at the head.",
    usage="key <BEFORE | AFTER> pivot element",
)
def linsert(ctx: Context, key: bytes, where: bytes, pivot: bytes, element: bytes) -> Reply:
    """Puts an element before or after another one of a list."""
    side = where.upper()
    if side not in (b"BEFORE", b"AFTER"):
        syntax_error()
    db = ctx.db
    found = db.write_as(key, List)
    if found is None:
        return 0
    fill = ctx.config.list_max_listpack_size
    found.convert_for(element, fill)  # as in Redis, even if the pivot turns out to be missing
    try:
        at = found.items.index(pivot)
    except ValueError:
        return -1
    found.insert(at + 1 if side == b"AFTER" else at, element, fill)
    db.changed(key, "linsert", 1)
    db.signal(key)
    return len(found.items)


@command(
    "LREM",
    arity=4,
    flags="write",
    keys=first("RW delete"),
    since="1.0.0",
    complexity="O(N+M) to search N elements and remove M of them.",
    usage="key count element",
)
def lrem(ctx: Context, key: bytes, count: bytes, element: bytes) -> Reply:
    """Removes elements equal to a given one from a list."""
    removed_max = integer_in(count, -INT64_MAX, INT64_MAX)
    db = ctx.db
    found = db.write_as(key, List)
    if found is None:
        return 0
    removed = found.remove(element, removed_max, ctx.config.list_max_listpack_size)
    if removed:
        _removed(db, key, found, "lrem", removed)
    return removed


@command(
    "LTRIM",
    arity=4,
    flags="write",
    keys=first("RW delete"),
    since="1.0.0",
    complexity="O(N) to discard N elements.",
    usage="key start stop",
)
def ltrim(ctx: Context, key: bytes, start: bytes, stop: bytes) -> Reply:
    """Cuts a list down to the elements between two indexes, both included."""
    low, high = integer(start), integer(stop)
    db = ctx.db
    found = db.write_as(key, List)
    if found is None:
        return OK
    low, high = index_interval(low, high, len(found.items))
    if low == high:  # nothing stays, so the list is dropped as a whole
        db.changed(key, "ltrim", len(found.items))
        db.remove(key)
        db.changed(key, "del", 0)
        return OK
    removed = found.trim(low, high, ctx.config.list_max_listpack_size)
    db.changed(key, "ltrim", removed)
    return OK


# Move


@command(
    "LMOVE",
    arity=5,
    flags="write denyoom",
    keys=first("RW access delete") + first("RW insert", at=2),
    since="6.2.0",
    complexity="O(1)",
    usage="source destination wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT>",
)
def lmove(
    ctx: Context, source: bytes, destination: bytes, wherefrom: bytes, whereto: bytes
) -> Reply:
    """Takes an element from an end of a list, adds it to an end of another and returns it."""
    return _move(ctx, source, destination, from_left=_is_left(wherefrom), to_left=_is_left(whereto))


@command(
    "RPOPLPUSH",
    arity=3,
    flags="write denyoom",
    keys=first("RW access delete") + first("RW insert", at=2),
    since="1.2.0",
    complexity="O(1)",
    usage="source destination",
    deprecated="`LMOVE` with the `RIGHT` and `LEFT` arguments",
    deprecated_since="6.2.0",
)
def rpoplpush(ctx: Context, source: bytes, destination: bytes) -> Reply:
    """Takes the last element of a list, adds it at the head of another and returns it."""
    return _move(ctx, source, destination, from_left=False, to_left=True)


@command(
    "LMOVEM",
    arity=-5,
    flags="write denyoom",
    keys=first("RW access delete") + first("RW insert", at=2),
    since="8.10.0",
    complexity="O(N) to move N elements.",
    usage=f"source destination wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT> {_MANY_USAGE}",
)
def lmovem(
    ctx: Context, source: bytes, destination: bytes, wherefrom: bytes, whereto: bytes, *more: bytes
) -> Reply:
    """Moves up to COUNT, or EXACTLY so many, elements between lists, and returns them.

    OBO moves them one by one, as LMOVE would. BULK keeps their order.
    """
    move = _parse_move(_is_left(wherefrom), _is_left(whereto), more)
    return _move_many(ctx, source, destination, move) or NULL_ARRAY


# Blocking commands


@command(
    "BLPOP",
    arity=-3,
    flags="write blocking",
    keys=span("RW access delete", last=-2),
    since="2.0.0",
    complexity="O(N) for N keys in the request.",
    usage="key [key ...] timeout:double",
    history=[("6.0.0", "`timeout` may be a floating-point number.")],
)
def blpop(ctx: Context, *args: bytes) -> Reply | Block:
    """Removes and returns the head of the first non-empty list; blocks while all are empty."""
    return _blocking_pop(ctx, args[:-1], args[-1], left=True)


@command(
    "BRPOP",
    arity=-3,
    flags="write blocking",
    keys=span("RW access delete", last=-2),
    since="2.0.0",
    complexity="O(N) for N keys in the request.",
    usage="key [key ...] timeout:double",
    history=[("6.0.0", "`timeout` may be a floating-point number.")],
)
def brpop(ctx: Context, *args: bytes) -> Reply | Block:
    """Removes and returns the tail of the first non-empty list; blocks while all are empty."""
    return _blocking_pop(ctx, args[:-1], args[-1], left=False)


@command(
    "BLMPOP",
    arity=-5,
    flags="write blocking movablekeys",
    keys=counted("RW access delete", at=2),
    since="7.0.0",
    complexity="O(N+M) to try N keys and pop M elements.",
    usage="timeout:double numkeys key [key ...] <LEFT | RIGHT> [COUNT count]",
)
def blmpop(ctx: Context, timeout: bytes, *args: bytes) -> Reply | Block:
    """Removes and returns elements from the first non-empty list; blocks while all are empty."""
    keys, left, count = multi_pop(args, _IS_LEFT)
    deadline_ms = timeout_deadline_ms(ctx, timeout)
    popped = _pop_first(ctx, keys, count, left=left)
    return popped or Block(keys, deadline_ms, NULL_ARRAY, List)


@command(
    "BLMOVE",
    arity=6,
    flags="write denyoom blocking",
    keys=first("RW access delete") + first("RW insert", at=2),
    since="6.2.0",
    complexity="O(1)",
    usage="source destination wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT> timeout:double",
)
def blmove(
    ctx: Context,
    source: bytes,
    destination: bytes,
    wherefrom: bytes,
    whereto: bytes,
    timeout: bytes,
) -> Reply | Block:
    """Moves an element from one list to another; blocks while the source is empty."""
    from_left, to_left = _is_left(wherefrom), _is_left(whereto)
    deadline_ms = timeout_deadline_ms(ctx, timeout)
    if ctx.db.write(source) is None:
        return _block_move(ctx, source, deadline_ms)
    value = _move(ctx, source, destination, from_left=from_left, to_left=to_left)
    ctx.propagate(b"LMOVE", source, destination, wherefrom, whereto)
    return value


@command(
    "BLMOVEM",
    arity=-6,
    flags="write denyoom blocking",
    keys=first("RW access delete") + first("RW insert", at=2),
    since="8.10.0",
    complexity="O(N) to move N elements.",
    usage="source destination wherefrom=<LEFT | RIGHT> whereto=<LEFT | RIGHT> timeout:double "
    + _MANY_USAGE,
)
def blmovem(ctx: Context, source: bytes, destination: bytes, *args: bytes) -> Reply | Block:
    """Moves several elements from one list to another; blocks while the source has too few."""
    wherefrom, whereto, timeout, *more = args
    from_left, to_left = _is_left(wherefrom), _is_left(whereto)
    deadline_ms = timeout_deadline_ms(ctx, timeout)
    move = _parse_move(from_left, to_left, more)
    moved = _move_many(ctx, source, destination, move)
    if not moved:
        return Block((source,), deadline_ms, NULL_ARRAY, List)
    options = (b"EXACTLY", b"%d" % len(moved), move.ordering)
    ctx.propagate(b"LMOVEM", source, destination, wherefrom, whereto, *options)
    return moved


@command(
    "BRPOPLPUSH",
    arity=4,
    flags="write denyoom blocking",
    keys=first("RW access delete") + first("RW insert", at=2),
    since="2.2.0",
    complexity="O(1)",
    usage="source destination timeout:double",
    history=[("6.0.0", "`timeout` may be a floating-point number.")],
    deprecated="`BLMOVE` with the `RIGHT` and `LEFT` arguments",
    deprecated_since="6.2.0",
)
def brpoplpush(ctx: Context, source: bytes, destination: bytes, timeout: bytes) -> Reply | Block:
    """Moves the last element of a list to the head of another; blocks while the source is empty."""
    deadline_ms = timeout_deadline_ms(ctx, timeout)
    if ctx.db.write(source) is None:
        return _block_move(ctx, source, deadline_ms)
    value = _move(ctx, source, destination, from_left=False, to_left=True)
    ctx.propagate(b"RPOPLPUSH", source, destination)
    return value


# Helpers


def _create(db: Database, key: bytes, found: object) -> List:
    """Create an empty list at a key. Raises WRONGTYPE if ``found``, its current value, exists."""
    if found is not None:
        raise Error(WRONGTYPE)
    made = List()
    db.put(key, made)
    return made


def _none(found: object) -> Reply:
    """Return None, the reply for a missing key. Raises WRONGTYPE if a value was ``found``."""
    if found is None:
        return None
    raise Error(WRONGTYPE)


def _removed(db: Database, key: bytes, found: List, event: str, count: int) -> None:
    """Record the removal of ``count`` elements, and delete the key if the list is now empty."""
    db.changed(key, event, count)
    if not found.items:
        db.remove(key)
        db.changed(key, "del", 0)


def _is_left(word: bytes) -> bool:
    """Return True for LEFT and False for RIGHT; raise a syntax error for anything else."""
    left = _IS_LEFT.get(word.upper())
    if left is None:
        syntax_error()
    return left


def _take(ctx: Context, key: bytes, found: List, count: int, *, left: bool) -> list[bytes]:
    """Pop up to ``count`` elements, record the change, and delete the key if it is now empty."""
    fill = ctx.config.list_max_listpack_size
    taken = found.take_left(count, fill) if left else found.take_right(count, fill)
    _removed(ctx.db, key, found, _POPPED[left], len(taken))
    return taken


def _pop_count(ctx: Context, key: bytes, args: Sequence[bytes], *, left: bool) -> Reply:
    if len(args) > 1:
        name = _POPPED[left]
        raise Error(f"ERR wrong number of arguments for '{name}' command")
    count = positive(args[0])
    found = ctx.db.write_as(key, List)
    if found is None:
        return NULL_ARRAY
    return _take(ctx, key, found, count, left=left) if count else []


def _pop_first(ctx: Context, keys: Sequence[bytes], count: int, *, left: bool) -> Reply:
    """Pop from the first list that exists and return [key, elements]; None if none exists."""
    for key in keys:
        found = ctx.db.write_as(key, List)
        if found is not None:
            taken = _take(ctx, key, found, count, left=left)
            if ctx.ks.has_feeds:
                ctx.propagate(_POP[left], key, b"%d" % len(taken))
            return [key, taken]
    return None


def _blocking_pop(
    ctx: Context, keys: tuple[bytes, ...], timeout: bytes, *, left: bool
) -> Reply | Block:
    deadline_ms = timeout_deadline_ms(ctx, timeout)
    for key in keys:
        found = ctx.db.write_as(key, List)
        if found is not None:
            fill = ctx.config.list_max_listpack_size
            value = found.pop_left(fill) if left else found.pop_right(fill)
            _removed(ctx.db, key, found, _POPPED[left], 1)
            ctx.propagate(_POP[left], key)
            return [key, value]
    return Block(keys, deadline_ms, NULL_ARRAY, List)


def _block_move(ctx: Context, source: bytes, deadline_ms: int) -> Block:
    # A transaction or script cannot block and gets LMOVE's null; a timeout gives a null array.
    on_timeout = None if ctx.ks.unit.depth else NULL_ARRAY
    return Block((source,), deadline_ms, on_timeout, List)


def _move(
    ctx: Context, source: bytes, destination: bytes, *, from_left: bool, to_left: bool
) -> Reply:
    """Move one element and return it; None if the source is missing. The keys may be equal."""
    db = ctx.db
    source_list = db.write_as(source, List)
    if source_list is None:
        return None
    target_list = db.write_as(destination, List)
    fill = ctx.config.list_max_listpack_size
    value = source_list.pop_left(fill) if from_left else source_list.pop_right(fill)
    if target_list is None:
        target_list = _create(db, destination, None)
    if to_left:
        target_list.push_left((value,), fill)
    else:
        target_list.push_right((value,), fill)
    db.changed(destination, _PUSHED[to_left], 0)
    db.signal(destination)
    _removed(db, source, source_list, _POPPED[from_left], 1)
    return value


class _Move(NamedTuple):
    """The arguments of LMOVEM or BLMOVEM, which move from ``least`` to ``most`` elements."""

    from_left: bool
    to_left: bool
    least: int = 1
    most: int = 1
    ordering: bytes = b"BULK"


def _parse_move(from_left: bool, to_left: bool, options: Sequence[bytes]) -> _Move:
    """Parse ``[<COUNT | EXACTLY> count <OBO | BULK>]``."""
    if not options:
        return _Move(from_left, to_left)
    if len(options) != 3 or options[0].upper() not in (b"COUNT", b"EXACTLY"):
        syntax_error()
    most = nonzero_count(options[1])
    least = most if options[0].upper() == b"EXACTLY" else 1
    ordering = options[2].upper()
    if ordering not in (b"OBO", b"BULK"):
        syntax_error()
    return _Move(from_left, to_left, least, most, ordering)


def _move_many(ctx: Context, source: bytes, destination: bytes, move: _Move) -> list[bytes]:
    """Move elements, and return them in their new order; none if the source has too few."""
    db = ctx.db
    source_list = db.write_as(source, List)
    if source_list is None or len(source_list.items) < move.least:
        return []
    target_list = db.write_as(destination, List)
    fill = ctx.config.list_max_listpack_size
    take = source_list.take_left if move.from_left else source_list.take_right
    moved = take(move.most, fill)
    # Taking from the right reverses elements, and so does pushing them singly on the left.
    is_reversed = move.to_left if move.ordering == b"OBO" else not move.from_left
    if is_reversed:
        moved.reverse()
    if target_list is None:
        target_list = _create(db, destination, None)
    if move.to_left:
        target_list.push_left(moved[::-1], fill)
    else:
        target_list.push_right(moved, fill)
    db.changed(destination, _PUSHED[move.to_left], 0)
    db.signal(destination)
    _removed(db, source, source_list, _POPPED[move.from_left], len(moved))
    return moved
