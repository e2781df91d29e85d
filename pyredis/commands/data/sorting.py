"""SORT and SORT_RO: sorting a list, set or sorted set, optionally using data from other keys.

There are three steps: load the elements, sort them, and apply the GET patterns to each.

An element's *weight* is its sort key: the element itself, or the value that the BY pattern refers
to. `weight_*` refers to one string key per element, `user_*->age` to a hash field. Numbers are
parsed as by C's strtod, and a missing weight is 0. Ties are broken by comparing the elements, so
the result is deterministic. The exception is ALPHA with BY, where missing weights come first and
ties keep their original order. DESC reverses the order.

A BY pattern without a ``*`` disables sorting, and LIMIT then slices the value directly. An
unordered set is still sorted, alphabetically, if the result is stored or the caller is a script,
because its order in Redis is not deterministic.

The cost is O(n log n), regardless of LIMIT.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from pyredis.commands.args import integer, syntax_error
from pyredis.data.keyspace.database import WRONGTYPE, Value
from pyredis.data.keyspace.field_expiry import living, purged, visible
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.lists import List
from pyredis.data.structures.sets import Set
from pyredis.data.structures.zset import ZSet, in_order
from pyredis.engine.context import Context
from pyredis.node.context import DataContext, NodeContext
from pyredis.protocol.doubles import parse_doubles
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, KeySpec, first

command = CommandGroup("generic", acl="set sortedset list dangerous")

_COMPLEXITY: Final = (
    "O(N+M*log(M)) to read N elements and sort M. All are sorted, even with LIMIT. O(N) if the BY "
    "pattern turns sorting off."
)
_USAGE = (
    "key [BY by-pattern=pattern] [LIMIT offset count] "
    "[GET get-pattern=pattern [GET pattern ...]] [ASC|DESC] [ALPHA]"
)
_PATTERN_KEYS = (
    KeySpec(
        ("RO", "access"),
        begin=None,
        find=None,
        notes="The key names for BY and GET are derived from the sorted elements.",
    ),
)
_STORE_KEY = (
    KeySpec(
        ("OW", "update"),
        begin=None,
        find=None,
        notes="The STORE key can appear anywhere among the options.",
    ),
)
_NO_DOUBLE: Final = "ERR One or more scores can't be converted into double"


@dataclass(slots=True, eq=False, repr=False)
class Options:
    """The parsed options of SORT."""

    by: bytes | None = None
    sorts: bool = True  # False if any BY pattern has no "*"
    offset: int = 0
    count: int = -1
    gets: list[bytes] = field(default_factory=list)
    desc: bool = False
    alpha: bool = False
    store: bytes | None = None
    pattern_keys: list[bytes] | None = None  # collects the keys that BY and GET read


@command(
    "SORT",
    arity=-2,
    flags="write denyoom movablekeys",
    keys=first("RO access") + _PATTERN_KEYS + _STORE_KEY,
    since="1.0.0",
    complexity=_COMPLEXITY,
    usage=f"{_USAGE} [STORE destination]",
)
def sort(ctx: DataContext, key: bytes, *args: bytes) -> Reply:
    """Sorts the elements of a list, set or sorted set, and returns or stores the result."""
    options = _parse(ctx, args, may_store=True)
    found = _run(ctx, key, options)
    if options.store is None:
        return found
    db = ctx.db
    if found:
        values = [b"" if value is None else value for value in found]
        result = List.of(values, ctx.config.list_max_listpack_size)
        ctx.require_memory_for(options.store, result)
        db.replace(options.store, result)
        db.changed(options.store, "sortstore", len(values))
    elif db.remove(options.store) is not None:  # even if expired: the event is "del"
        db.changed(options.store, "del")
    return len(found)


@command(
    "SORT_RO",
    arity=-2,
    flags="readonly movablekeys",
    keys=first("RO access") + _PATTERN_KEYS,
    since="7.0.0",
    complexity=_COMPLEXITY,
    usage=_USAGE,
)
def sort_ro(ctx: DataContext, key: bytes, *args: bytes) -> Reply:
    """Sorts as SORT does, but never stores, so replicas may run it."""
    options = _parse(ctx, args, may_store=False)
    if ctx.engine.tracking.clients:
        options.pattern_keys = []
    found = _run(ctx, key, options)
    if options.pattern_keys:
        ctx.engine.track_read_keys(options.pattern_keys)  # The reply depends on them, too.
    return found


def _parse(ctx: NodeContext, args: tuple[bytes, ...], *, may_store: bool) -> Options:
    """Parse SORT's options. Raises Error for bad syntax, a bad LIMIT or a missing permission."""
    options = Options()
    at = 0
    end = len(args)
    while at < end:
        word = args[at].upper()
        left = end - at - 1
        if word == b"ASC":
            options.desc = False
        elif word == b"DESC":
            options.desc = True
        elif word == b"ALPHA":
            options.alpha = True
        elif word == b"LIMIT" and left >= 2:
            options.offset = integer(args[at + 1])
            options.count = integer(args[at + 2])
            at += 2
        elif word == b"STORE" and left and may_store:
            options.store = args[at + 1]
            at += 1
        elif word == b"BY" and left:
            options.by = args[at + 1]
            if b"*" not in options.by:
                options.sorts = False
            else:
                _check_permissions(ctx, "BY")
            at += 1
        elif word == b"GET" and left:
            _check_permissions(ctx, "GET")
            options.gets.append(args[at + 1])
            at += 1
        else:
            syntax_error()
        at += 1
    return options


def _check_permissions(ctx: NodeContext, option: str) -> None:
    """Raise Error unless the user may read all keys: BY and GET can refer to any key."""
    session = ctx.session
    engine = ctx.engine
    if session.restricted:
        entry = engine.table.find(ctx.argv)
        assert entry is not None
        if not ctx.node.enforcer.may_read_all_keys(session, entry, ctx.argv):
            text = f"ERR {option} option of SORT denied due to insufficient ACL permissions."
            raise Error(text)


def _run(ctx: DataContext, key: bytes, options: Options) -> list[bytes | None]:
    """Return the result of SORT. Raises WRONGTYPE, or Error if a weight is not a number."""
    value = ctx.db.read(key)
    if value is None:
        return []
    kind = type(value)
    if kind is not List and kind is not Set and kind is not ZSet:
        raise Error(WRONGTYPE)
    if kind is Set:
        value = (living if options.store is None else purged)(ctx.db, key, value)
        if value is None:
            return []
    fixed = options.store is not None or ctx.node.scripting.run is not None
    if kind is Set and not options.sorts and fixed:
        options.sorts = True
        options.alpha = True
        options.by = None
    start, stop = _bounds(options, len(value))
    elements: Sequence[bytes]
    if not options.sorts:
        elements = _unsorted(value, start, stop, desc=options.desc)
    else:
        elements = _elements(value)
        if kind is Set and ctx.ks.replays_exactly:
            elements = sorted(elements)  # Ties keep this order, and a set's own is not replicated.
        elements = _sorted(ctx, elements, options)[start:stop]
    if not options.gets:
        return list(elements)
    gets = [_pattern(ctx, get, options) for get in options.gets]
    return [get(element) for element in elements for get in gets]


def _bounds(options: Options, length: int) -> tuple[int, int]:
    """Return the half-open interval that LIMIT selects from ``length`` elements."""
    start = min(max(options.offset, 0), length)
    stop = length if options.count < 0 else min(start + options.count, length)
    return start, stop


def _elements(value: Value) -> list[bytes]:
    if type(value) is Set:
        return value.listing()
    if type(value) is ZSet:
        return value.members_by_rank(0, len(value))
    return list(value)


def _unsorted(value: Value, start: int, stop: int, *, desc: bool) -> list[bytes]:
    """Return a slice of the value in its stored order, counted from the end if ``desc``."""
    if type(value) is Set:
        return value.listing()[start:stop]
    if desc:
        start, stop = len(value) - stop, len(value) - start
    between = value.members_by_rank if type(value) is ZSet else value.range
    found: list[bytes] = between(start, stop)
    return found[::-1] if desc else found


def _sorted(ctx: Context, elements: list[bytes], options: Options) -> list[bytes]:
    """Return all elements, sorted according to BY, ALPHA and DESC."""
    desc = options.desc
    if options.by is None:
        if options.alpha:
            return sorted(elements, reverse=desc)
        weights = _numbers(elements)
    else:
        weight = _pattern(ctx, options.by, options)
        found = [weight(element) for element in elements]
        if options.alpha:
            # False sorts before True, so elements without a weight come first.
            ranks = {place: (text is not None, text or b"") for place, text in enumerate(found)}
            order = sorted(ranks, key=ranks.__getitem__, reverse=desc)
            return [elements[place] for place in order]
        weights = _numbers([b"0" if text is None else text for text in found])
    ordered = in_order(weights, elements)[1]
    return ordered[::-1] if desc else ordered


def _numbers(texts: list[bytes]) -> list[float]:
    """Parse weights as numbers. Raises Error if one is not a valid score of a sorted set."""
    try:
        return parse_doubles(texts)
    except ValueError:
        raise Error(_NO_DOUBLE) from None


def _pattern(ctx: Context, pattern: bytes, options: Options) -> Callable[[bytes], bytes | None]:
    """Return a function that maps an element to the value a BY or GET pattern refers to.

    The pattern is ``#`` (the element itself) or ``prefix*suffix[->field]``. The function returns
    None if there is no such value.
    """
    if pattern == b"#":
        return lambda element: element
    prefix, star, suffix = pattern.partition(b"*")
    if not star:
        return lambda element: None
    name, arrow, hash_field = suffix.partition(b"->")
    if not hash_field:
        name = suffix
        arrow = b""
    read = ctx.db.read

    def look_up(element: bytes) -> bytes | None:
        key = prefix + element + name
        value = read(key)
        if options.pattern_keys is not None:
            options.pattern_keys.append(key)
        if arrow:
            return visible(ctx.db, key, value, hash_field) if type(value) is Hash else None
        if type(value) is int:
            return b"%d" % value
        return bytes(value) if isinstance(value, (bytes, bytearray)) else None

    return look_up
