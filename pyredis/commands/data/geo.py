"""Geospatial commands: sorted sets whose scores encode positions on Earth.

A geospatial index is an ordinary sorted set. GEOADD runs, and is propagated, as a ZADD;
``pyredis.data.structures.geohash`` defines the scores. GEOSEARCH, GEOSEARCHSTORE and the older
GEORADIUS commands differ only in their arguments, which are all parsed into a ``_Query``.

As in Valkey, GEOSEARCH and GEOSEARCHSTORE also take ``BYPOLYGON num-vertices longitude latitude
...`` in place of a center and a shape. Distances are then in meters from the mean of the vertices.

Unsorted results are returned by geohash cell, and by score within a cell. COUNT without ANY implies
sorting by distance, because it must return the nearest members.

Differs from Redis: the sort is stable, whereas Redis may reorder results at exactly the same
distance when there are more results than COUNT. Error messages always spell GEOSEARCH in uppercase,
however the client typed it. Differs from Valkey: a search is refused if a polygon zigzags so often
across so many members that it would hold up the server (see ``Polygon.select``).
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Final, NamedTuple

from pyredis.commands.args import double, integer, syntax_error
from pyredis.commands.data.zsets import zadd, zset_of
from pyredis.data.structures import geohash
from pyredis.data.structures.geohash import UNITS_M, Box, Circle, Found, Polygon, Position, Shape
from pyredis.data.structures.zset import ZSet
from pyredis.engine.context import Context
from pyredis.protocol.doubles import format_double
from pyredis.protocol.resp import NULL_ARRAY, Double, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, after, first

command = CommandGroup("geo", acl="geo")

_ADD_OPTIONS: Final = frozenset((b"NX", b"XX", b"CH"))
_NO_MEMBER: Final = "ERR could not decode requested zset member"
_DISTANCE: Final = itemgetter(0)
_PAGE_MIN: Final = 32
_SEARCH_COST: Final = (
    "O(N+log(M)) if the key has M members, and N of them lie in the geohash cells that cover the "
    "area. Sorting the matches takes additional time."
)
_UNIT_HISTORY: Final = ("7.0.0", "Units may be written in upper case.")
_ANY_HISTORY: Final = ("6.2.0", "Added the `ANY` option of `COUNT`.")
_BY_MEMBER_HISTORY: Final = [("6.2.0", "Added the ANY option of COUNT."), _UNIT_HISTORY]


# Arguments and replies


def _unit_m(arg: bytes) -> float:
    """Return the length of a unit (M, KM, FT or MI) in meters. Raises Error for other units."""
    unit_m = UNITS_M.get(arg.upper())
    if unit_m is None:
        raise Error("ERR unsupported unit provided. please use M, KM, FT, MI")
    return unit_m


def _position(longitude: bytes, latitude: bytes) -> Position:
    x, y = double(longitude), double(latitude)
    if not geohash.on_map(x, y):
        raise Error(f"ERR invalid longitude,latitude pair {x:f},{y:f}")
    return x, y


def _position_of_member(zset: ZSet, member: bytes) -> Position:
    score = zset.scores.get(member)
    if score is None:
        raise Error(_NO_MEMBER)
    return geohash.position_of(score)


def _distance_text(distance: float) -> bytes:
    """Format a distance with four decimals."""
    return b"%d.%04d" % divmod(round(distance * 10_000.0), 10_000)


# Members


@command(
    "GEOADD",
    arity=-5,
    flags="write denyoom",
    keys=first("RW update"),
    since="3.2.0",
    complexity="O(log(N)) per member, if the key holds N members.",
    usage="key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]",
    history=[("6.2.0", "Added the `CH`, `NX` and `XX` options.")],
)
def geoadd(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Adds members with their positions to a geospatial index, or updates their positions.

    Returns the number of members added; with CH, the number added or moved.
    """
    at = 0
    while at < len(args) and args[at].upper() in _ADD_OPTIONS:
        at += 1
    options = args[:at]
    if (len(args) - at) % 3 or at == len(args):
        syntax_error()
    if options and {b"NX", b"XX"}.issubset(map(bytes.upper, options)):
        syntax_error()
    words = list(options)
    while at < len(args):
        longitude, latitude = _position(args[at], args[at + 1])
        words += (b"%d" % geohash.hash_at(longitude, latitude), args[at + 2])
        at += 3
    dirty = ctx.ks.dirty
    reply = zadd(ctx, key, *words)
    if ctx.ks.has_feeds and ctx.ks.dirty != dirty:
        ctx.propagate(b"ZADD", key, *words)
    return reply


@command(
    "GEOPOS",
    arity=-2,
    flags="readonly",
    keys=first("RO access"),
    since="3.2.0",
    complexity="O(1) for each member.",
    usage="key [member [member ...]]",
)
def geopos(ctx: Context, key: bytes, *members: bytes) -> Reply:
    """Returns the longitude and latitude of members, null for those that do not exist."""
    replies: dict[bytes, Reply] = {}
    resp3 = ctx.resp3
    for member, (longitude, latitude) in _positions_of(ctx, key, members):
        x, y = format_double(longitude), format_double(latitude)
        replies[member] = [Double(x), Double(y)] if resp3 else [x, y]
    return [replies.get(member, NULL_ARRAY) for member in members]


def _positions_of(
    ctx: Context, key: bytes, members: tuple[bytes, ...]
) -> Iterator[tuple[bytes, Position]]:
    """Return the members that exist with their positions, each only once: formatting is slow."""
    zset = ctx.db.read_as(key, ZSet)
    scores = zset.scores if zset is not None else {}
    found = {member: scores[member] for member in members if member in scores}
    return zip(found, geohash.positions_of(found.values()), strict=True)


@command(
    "GEOHASH",
    arity=-2,
    flags="readonly",
    keys=first("RO access"),
    since="3.2.0",
    complexity="O(1) for each member.",
    usage="key [member [member ...]]",
)
def geohash_(ctx: Context, key: bytes, *members: bytes) -> Reply:
    """Returns the positions of members as geohash strings, null for those that do not exist."""
    texts = {member: geohash.text_of(place) for member, place in _positions_of(ctx, key, members)}
    return [texts.get(member) for member in members]


@command(
    "GEODIST",
    arity=-4,
    flags="readonly",
    keys=first("RO access"),
    since="3.2.0",
    complexity="O(1)",
    usage="key member1 member2 [M | KM | FT | MI]",
)
def geodist(ctx: Context, key: bytes, member1: bytes, member2: bytes, *unit: bytes) -> Reply:
    """Returns the distance between two members, null if one is missing."""
    if len(unit) > 1:
        syntax_error()
    unit_m = _unit_m(unit[0]) if unit else 1.0
    zset = ctx.db.read_as(key, ZSet)
    if zset is None:
        return None
    score1, score2 = zset.scores.get(member1), zset.scores.get(member2)
    if score1 is None or score2 is None:
        return None
    distance_m = geohash.distance_m(geohash.position_of(score1), geohash.position_of(score2))
    return _distance_text(distance_m / unit_m)


# Searches: parsing the query


class _Dialect(NamedTuple):
    """The options that one GEOSEARCH or GEORADIUS variant accepts, and its name for errors."""

    name: str
    search: bool = False  # accepts FROMMEMBER, FROMLONLAT, BYRADIUS and BYBOX
    stores: bool = False  # accepts STORE key and STOREDIST key
    storedist: bool = False  # accepts STOREDIST as a flag, without a key


_GEOSEARCH: Final = _Dialect("GEOSEARCH", search=True)
_GEOSEARCHSTORE: Final = _Dialect("GEOSEARCHSTORE", search=True, storedist=True)
_GEORADIUS: Final = _Dialect("STORE option in GEORADIUS", stores=True)
_GEORADIUS_RO: Final = _Dialect("GEORADIUS_RO")

_FLAGS: Final = frozenset((b"WITHDIST", b"WITHHASH", b"WITHCOORD", b"ANY"))
_AREA_OPTIONS: Final = {b"FROMMEMBER": 1, b"FROMLONLAT": 2, b"BYRADIUS": 2, b"BYBOX": 3}
"""The options of GEOSEARCH that describe the area, with the number of their values."""
_NO_STORE: Final = frozenset((b"WITHDIST", b"WITHHASH", b"WITHCOORD"))


@dataclass(slots=True, eq=False, repr=False)
class _Query:
    """The parameters of a geospatial search, filled in as the arguments are parsed.

    ``center`` stays None if it is given as a member and the key does not exist.
    """

    center: Position | None = None
    center_from: bytes = b""  # FROMMEMBER or FROMLONLAT, once one is given
    lengths: tuple[float, ...] = ()  # a radius, or a width and a height
    polygon: Polygon | None = None  # takes the place of the center and the lengths
    shape_by: bytes = b""
    unit_m: float = 1.0
    flags: set[bytes] = field(default_factory=set)
    order: bytes = b""
    count: int = 0
    store: bytes | None = None
    store_distances: bool = False

    def by_radius(self, radius: bytes, unit: bytes) -> None:
        """Parse a radius and its unit, and make the search area a circle."""
        length = double(radius, "ERR need numeric radius")
        if length < 0:
            raise Error("ERR radius cannot be negative")
        self.unit_m = _unit_m(unit)
        self.lengths = (length,)

    def by_box(self, width: bytes, height: bytes, unit: bytes) -> None:
        """Parse a width, a height and their unit, and make the search area a rectangle."""
        lengths = (
            double(width, "ERR need numeric width"),
            double(height, "ERR need numeric height"),
        )
        if min(lengths) < 0:
            raise Error("ERR height or width cannot be negative")
        self.unit_m = _unit_m(unit)
        self.lengths = lengths

    def shape(self) -> Shape | None:
        """Return the search area, or None if its center is unknown."""
        if self.center is None:
            return self.polygon
        if len(self.lengths) == 1:
            return Circle(self.center, self.lengths[0], self.unit_m)
        return Box(self.center, self.lengths[0], self.lengths[1], self.unit_m)

    def read_options(self, dialect: _Dialect, zset: ZSet | None, args: tuple[bytes, ...]) -> None:
        """Parse the search options into this query. Raises Error for invalid ones."""
        at = 0
        end = len(args)
        while at < end:
            word = args[at].upper()
            at += 1
            if word in _FLAGS:
                self.flags.add(word)
            elif word in (b"ASC", b"DESC"):
                self.order = word
            elif word == b"COUNT" and at < end:
                self.count = integer(args[at])
                if self.count <= 0:
                    raise Error("ERR COUNT must be > 0")
                at += 1
            elif word in _AREA_OPTIONS and at + _AREA_OPTIONS[word] <= end and dialect.search:
                self._read_area(word, zset, args[at : at + _AREA_OPTIONS[word]])
                at += _AREA_OPTIONS[word]
            elif word in (b"STORE", b"STOREDIST") and at < end and dialect.stores:
                self.store = args[at]
                self.store_distances = word == b"STOREDIST"
                at += 1
            elif word == b"STOREDIST" and dialect.storedist:
                self.store_distances = True
            elif word == b"BYPOLYGON" and at < end and dialect.search:
                at += self._read_polygon(args[at:])
            else:
                syntax_error()
        self._check(dialect)

    def _read_polygon(self, values: tuple[bytes, ...]) -> int:
        """Parse the values after BYPOLYGON; return how many it consumed."""
        if self.center_from or self.shape_by:
            syntax_error()
        count = integer(values[0], "ERR invalid number of vertices")
        if not 3 <= count <= (len(values) - 1) // 2:
            raise Error("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices")
        self.polygon = Polygon([_position(*values[at : at + 2]) for at in range(1, 2 * count, 2)])
        self.center_from = self.shape_by = b"BYPOLYGON"
        return 1 + 2 * count

    def _read_area(self, word: bytes, zset: ZSet | None, values: tuple[bytes, ...]) -> None:
        """Parse FROMMEMBER, FROMLONLAT, BYRADIUS or BYBOX. Each may be repeated, but not mixed."""
        if word in (b"FROMMEMBER", b"FROMLONLAT"):
            before = self.center_from
            self.center_from = word
        else:
            before = self.shape_by
            self.shape_by = word
        if before and before != word:
            syntax_error()
        if word == b"FROMLONLAT":
            self.center = _position(*values)
        elif word == b"BYRADIUS":
            self.by_radius(*values)
        elif word == b"BYBOX":
            self.by_box(*values)
        elif zset is not None:
            self.center = _position_of_member(zset, values[0])

    def _check(self, dialect: _Dialect) -> None:
        if self.store is not None and self.flags & _NO_STORE:
            raise Error(
                f"ERR {dialect.name} is not compatible with WITHDIST, WITHHASH and WITHCOORD "
                "options"
            )
        if dialect.search and not self.center_from:
            raise Error(
                f"ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {dialect.name}"
            )
        if dialect.search and not self.shape_by:
            raise Error(
                f"ERR exactly one of BYRADIUS and BYBOX can be specified for {dialect.name}"
            )
        if b"ANY" in self.flags and not self.count:
            raise Error("ERR the ANY argument requires COUNT argument")


# Searches: finding the results


def _all_inside(zset: ZSet, shape: Shape) -> list[Found]:
    """Return the members inside a shape, unsorted. O(log n) plus the members of the cells read."""
    entries = []
    for low, high in shape.cells():
        start, stop = zset.score_bounds(low, excludes_low=False, high=high, excludes_high=True)
        if start < stop:
            entries += zset.range_by_rank(start, stop)
    return geohash.inside(shape, entries)


def _first_inside(zset: ZSet, shape: Shape, count: int) -> list[Found]:
    """Return the first ``count`` results of ``_all_inside``, reading pages of growing size."""
    found: list[Found] = []
    page = max(count, _PAGE_MIN)
    for low, high in shape.cells():
        start, stop = zset.score_bounds(low, excludes_low=False, high=high, excludes_high=True)
        while start < stop:
            found += geohash.inside(shape, zset.range_by_rank(start, min(start + page, stop)))
            if len(found) >= count:
                return found[:count]
            start += page
            page *= 2
    return found


def _search(zset: ZSet, shape: Shape, query: _Query) -> list[Found]:
    """Return the members inside a shape, sorted and limited by ASC, DESC, COUNT and ANY."""
    count = query.count
    is_any = b"ANY" in query.flags
    try:
        found = _first_inside(zset, shape, count) if is_any else _all_inside(zset, shape)
    except geohash.TooComplex:
        raise Error("ERR the polygon has too many edges for the members in its area") from None
    if query.order or (count and not is_any):
        found.sort(key=_DISTANCE, reverse=query.order == b"DESC")
    return found[:count] if count else found


def _run_search(ctx: Context, zset: ZSet | None, query: _Query) -> Reply:
    """Run a search. Return the results, or their number if the query stores them."""
    shape = query.shape()
    flags = query.flags
    found = [] if zset is None or shape is None else _search(zset, shape, query)
    if query.store is not None:
        return _store(ctx, query.store, found, query)
    if flags.isdisjoint(_NO_STORE):
        return [member for _, _, member, _ in found]
    replies = []
    for distance_m, score, member, place in found:
        reply: list[Reply] = [member]
        if b"WITHDIST" in flags:
            reply.append(_distance_text(distance_m / query.unit_m))
        if b"WITHHASH" in flags:
            reply.append(int(score))
        if b"WITHCOORD" in flags:
            reply.append(list(place))
        replies.append(reply)
    return replies


def _store(ctx: Context, key: bytes, found: list[Found], query: _Query) -> int:
    """Replace the key with a sorted set of the results, or delete it if none. Return the count."""
    db = ctx.db
    if found:
        pairs = {
            member: distance_m / query.unit_m if query.store_distances else score
            for distance_m, score, member, _ in found
        }
        zset = zset_of(ctx, pairs)
        ctx.require_memory_for(key, zset)
        db.replace(key, zset)
        db.changed(key, "geosearchstore" if query.center_from else "georadiusstore", len(found))
    elif db.remove(key) is not None:  # even if expired: the event is "del"
        db.changed(key, "del")
    return len(found)


# Searches: the commands


@command(
    "GEOSEARCH",
    arity=-7,
    flags="readonly",
    keys=first("RO access"),
    since="6.2.0",
    complexity=_SEARCH_COST,
    usage="key <FROMMEMBER member | FROMLONLAT longitude latitude> "
    "<BYRADIUS radius <M | KM | FT | MI> | BYBOX width height <M | KM | FT | MI>> "
    "[ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]",
    history=[_UNIT_HISTORY],
)
def geosearch(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the members inside a circle, a box or a polygon."""
    zset = ctx.db.read_as(key, ZSet)
    query = _Query()
    query.read_options(_GEOSEARCH, zset, args)
    return _run_search(ctx, zset, query)


@command(
    "GEOSEARCHSTORE",
    arity=-8,
    flags="write denyoom",
    keys=first("OW update") + first("RO access", at=2),
    since="6.2.0",
    complexity=_SEARCH_COST,
    usage="destination source <FROMMEMBER member | FROMLONLAT longitude latitude> "
    "<BYRADIUS radius <M | KM | FT | MI> | BYBOX width height <M | KM | FT | MI>> "
    "[ASC | DESC] [COUNT count [ANY]] [STOREDIST]",
    history=[_UNIT_HISTORY],
)
def geosearchstore(ctx: Context, destination: bytes, source: bytes, *args: bytes) -> Reply:
    """Stores the members inside a circle, a box or a polygon in a key; returns their number."""
    zset = ctx.db.read_as(source, ZSet)
    query = _Query(store=destination)
    query.read_options(_GEOSEARCHSTORE, zset, args)
    return _run_search(ctx, zset, query)


@command(
    "GEORADIUS",
    arity=-6,
    flags="write denyoom movablekeys",
    keys=first("RO access")
    + after("OW update incomplete", "STORE", 6)
    + after("OW update incomplete", "STOREDIST", 6),
    since="3.2.0",
    complexity=_SEARCH_COST,
    usage="key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] "
    "[COUNT count [ANY]] [ASC | DESC] [STORE storekey=key | STOREDIST storedistkey=key]",
    history=[_ANY_HISTORY, _UNIT_HISTORY],
    deprecated="`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument",
    deprecated_since="6.2.0",
)
def georadius(
    ctx: Context,
    key: bytes,
    longitude: bytes,
    latitude: bytes,
    radius: bytes,
    unit: bytes,
    *options: bytes,
) -> Reply:
    """Returns or stores the members within a radius of a position."""
    return _around_position(ctx, _GEORADIUS, key, longitude, latitude, radius, unit, options)


@command(
    "GEORADIUS_RO",
    arity=-6,
    flags="readonly",
    keys=first("RO access"),
    since="3.2.10",
    complexity=_SEARCH_COST,
    usage="key longitude latitude radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] "
    "[COUNT count [ANY]] [ASC | DESC]",
    history=[_ANY_HISTORY, _UNIT_HISTORY],
    deprecated="`GEOSEARCH` with the `BYRADIUS` argument",
    deprecated_since="6.2.0",
)
def georadius_ro(
    ctx: Context,
    key: bytes,
    longitude: bytes,
    latitude: bytes,
    radius: bytes,
    unit: bytes,
    *options: bytes,
) -> Reply:
    """Returns the members within a radius of a position."""
    return _around_position(ctx, _GEORADIUS_RO, key, longitude, latitude, radius, unit, options)


def _around_position(
    ctx: Context,
    dialect: _Dialect,
    key: bytes,
    longitude: bytes,
    latitude: bytes,
    radius: bytes,
    unit: bytes,
    options: tuple[bytes, ...],
) -> Reply:
    zset = ctx.db.read_as(key, ZSet)
    query = _Query(center=_position(longitude, latitude))
    query.by_radius(radius, unit)
    query.read_options(dialect, zset, options)
    return _run_search(ctx, zset, query)


@command(
    "GEORADIUSBYMEMBER",
    arity=-5,
    flags="write denyoom movablekeys",
    keys=first("RO access")
    + after("OW update incomplete", "STORE", 5)
    + after("OW update incomplete", "STOREDIST", 5),
    since="3.2.0",
    complexity=_SEARCH_COST,
    usage="key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] "
    "[COUNT count [ANY]] [ASC | DESC] [STORE storekey=key | STOREDIST storedistkey=key]",
    history=_BY_MEMBER_HISTORY,
    deprecated="`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments",
    deprecated_since="6.2.0",
)
def georadiusbymember(
    ctx: Context, key: bytes, member: bytes, radius: bytes, unit: bytes, *options: bytes
) -> Reply:
    """Returns or stores the members within a radius of a given member."""
    return _around_member(ctx, _GEORADIUS, key, member, radius, unit, options)


@command(
    "GEORADIUSBYMEMBER_RO",
    arity=-5,
    flags="readonly",
    keys=first("RO access"),
    since="3.2.10",
    complexity=_SEARCH_COST,
    usage="key member radius <M | KM | FT | MI> [WITHCOORD] [WITHDIST] [WITHHASH] "
    "[COUNT count [ANY]] [ASC | DESC]",
    history=_BY_MEMBER_HISTORY,
    deprecated="`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments",
    deprecated_since="6.2.0",
)
def georadiusbymember_ro(
    ctx: Context, key: bytes, member: bytes, radius: bytes, unit: bytes, *options: bytes
) -> Reply:
    """Returns the members within a radius of a given member."""
    return _around_member(ctx, _GEORADIUS_RO, key, member, radius, unit, options)


def _around_member(
    ctx: Context,
    dialect: _Dialect,
    key: bytes,
    member: bytes,
    radius: bytes,
    unit: bytes,
    options: tuple[bytes, ...],
) -> Reply:
    zset = ctx.db.read_as(key, ZSet)
    query = _Query()
    if zset is not None:  # for a missing key, radius and unit are not validated
        query.center = _position_of_member(zset, member)
        query.by_radius(radius, unit)
    query.read_options(dialect, zset, options)
    return _run_search(ctx, zset, query)
