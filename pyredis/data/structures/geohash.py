"""Geohashing: encodes coordinates as scores, so that a score range is a rectangle on the map.

The longitude and latitude ranges are each halved 26 times. The bits that select the halves are
interleaved, longitude first, into a 52-bit number, which a double represents exactly and which
becomes the member's score in a sorted set. Positions that share the first 2n bits lie in one *cell*
of *step* (precision) n, and their scores form one range. A search therefore reads at most nine
ranges: the cell containing the center, at a step where cells are about as large as the search area,
and its neighbours. Most members of these cells lie outside the bounding box of the area, which
their column and row show at once. Only the others are decoded and measured.

Sources: Niemeyer's geohash, with bits in Morton order; the haversine formula on a sphere.

Latitudes are limited to 85.05 degrees, as in the Web Mercator projection. A decoded position is the
center of a cell of step 26, at most 0.6 m from the original. The arithmetic follows Redis operation
by operation, so that every digit of a reply and the order of unsorted results match. That includes
Redis' imprecisions (cells of step 1 when searching half the world, neighbours visited twice).

No step loops over bits. For interleaving, a table spreads nine bits at a time. For the reverse,
``bytes.translate`` sorts each byte into one hexadecimal digit of the column and one of the row. A
search does that for all its candidates at once.

Differs from Redis: the distance between antipodes, whose haversine may round to more than 1, is
half the circumference instead of NaN.
"""

from binascii import hexlify, unhexlify
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress, product
from math import asin, atan2, cos, fabs, floor, frexp, hypot, isfinite, nan, pi, sin, sqrt
from struct import pack, unpack
from typing import Final, Protocol

LONGITUDE_MAX: Final = 180.0
LATITUDE_MAX: Final = 85.05112878
EARTH_RADIUS_M: Final = 6372797.560856
STEP_MAX: Final = 26
UNITS_M: Final = {b"M": 1.0, b"KM": 1000.0, b"FT": 0.3048, b"MI": 1609.34}

_WEST: Final = -LONGITUDE_MAX
_SOUTH: Final = -LATITUDE_MAX
_WIDTH: Final = 2 * LONGITUDE_MAX
_HEIGHT: Final = 2 * LATITUDE_MAX
_POLE: Final = 90.0
_RADIANS: Final = pi / 180.0
_MERCATOR_MAX_M: Final = 20037726.37
_MERCATOR_FRACTION, _MERCATOR_EXPONENT = frexp(_MERCATOR_MAX_M)
_CELLS: Final = 1 << STEP_MAX
_CELL_SHARE: Final = 1 / _CELLS
_SCORES_IN_CELL: Final = tuple(4.0 ** (STEP_MAX - step) for step in range(STEP_MAX + 1))
_UINT64: Final = (1 << 64) - 1
_ALPHABET: Final = b"0123456789bcdefghjkmnpqrstuvwxyz"
_PAIRS: Final = tuple(map(bytes, product(_ALPHABET, repeat=2)))  # the text of ten bits
_SPREAD: Final = tuple(int(f"{n:b}", 4) for n in range(512))
_SEPARATED: Final = bytes(int(f"{n:08b}"[::2] + f"{n:08b}"[1::2], 2) for n in range(256))
"""For each byte of a score: its four bits of the column, followed by its four bits of the row."""
_EDGE_TESTS_BASE: Final = 400_000  # about 0.1 seconds
_EDGE_TESTS_PER_MEMBER: Final = 16

Position = tuple[float, float]
"""A longitude and a latitude, in degrees."""

Area = tuple[float, float, float, float]
"""A bounding box in degrees: west, south, east, north."""

Found = tuple[float, float, bytes, Position]
"""A search result: its distance from the center in meters, its score, member and position."""

Scores = tuple[float, float]
"""The half-open range (low, high) of the scores in a cell."""


class TooComplex(ValueError):
    """Raised when testing the members against a polygon would take too long."""


def _spread(number: int) -> int:
    """Insert a zero before each of up to 27 bits."""
    return (
        (_SPREAD[number >> 18] << 36) + (_SPREAD[number >> 9 & 511] << 18) + _SPREAD[number & 511]
    )


def _scores_of(bits: int, step: int) -> Scores:
    """Return the scores of the cell with this geohash."""
    size = _SCORES_IN_CELL[step]
    return bits * size, (bits + 1) * size


# Positions


def hash_at(
    longitude: float, latitude: float, step: int = STEP_MAX, latitude_max: float = LATITUDE_MAX
) -> int:
    """Return the geohash of valid coordinates, with `step` bits per axis; by default the score."""
    size = 1 << step
    column = floor((longitude + LONGITUDE_MAX) / _WIDTH * size)
    row = floor((latitude + latitude_max) / (2.0 * latitude_max) * size)
    return _spread(column) * 2 + _spread(row)


def on_map(longitude: float, latitude: float) -> bool:
    """Return whether the coordinates are within the supported range."""
    return _WEST <= longitude <= LONGITUDE_MAX and _SOUTH <= latitude <= LATITUDE_MAX


def position_of(score: float) -> Position:
    """Decode a score into a position. Any score yields one, even if it is not a geohash."""
    digits = hexlify(_bits_of(score).to_bytes(8).translate(_SEPARATED))
    both = int(digits[::2] + digits[1::2], 16)
    return _middle(both >> 32, both & 0xFFFFFFFF)


def positions_of(scores: Iterable[float]) -> Iterator[Position]:
    """Decode many scores at once."""
    return map(_middle, *_columns_and_rows(list(map(_bits_of, scores))))


def _middle(column: int, row: int) -> Position:
    """Return the center of a cell of step 26."""
    x, y = column * _CELL_SHARE, row * _CELL_SHARE
    longitude = (_WEST + x * _WIDTH + (_WEST + (x + _CELL_SHARE) * _WIDTH)) * 0.5
    latitude = (_SOUTH + y * _HEIGHT + (_SOUTH + (y + _CELL_SHARE) * _HEIGHT)) * 0.5
    return (  # only a score of more than 52 bits lies outside the map
        longitude if longitude < LONGITUDE_MAX else LONGITUDE_MAX,
        latitude if latitude < LATITUDE_MAX else LATITUDE_MAX,
    )


def _columns_and_rows(scores: list[int]) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Return the columns and the rows of unsigned 64-bit scores."""
    digits = hexlify(pack(f">{len(scores)}Q", *scores).translate(_SEPARATED))
    numbers = unpack(f">{len(scores) * 2}I", unhexlify(digits[::2] + digits[1::2]))
    return numbers[: len(scores)], numbers[len(scores) :]


def _bits_of(score: float) -> int:
    """Convert a score to an unsigned 64-bit integer, as a C cast does on x86."""
    if 0.0 <= score < 2.0**63:
        return floor(score)
    if isfinite(score) and -(1 << 63) <= score < 1 << 64:
        return int(score) & _UINT64
    return 0 if score > 0 else 1 << 63


def text_of(position: Position) -> bytes:
    """Return the standard 11-character geohash string, whose latitudes range from -90 to 90.

    The last character would need three more bits than a score has, and is always 0.
    """
    bits = hash_at(position[0], position[1], STEP_MAX, _POLE)
    high, low = bits >> 22 & 0x3FFFFFFF, bits >> 2 & 0xFFFFF  # six characters, and four
    text = _PAIRS[high >> 20] + _PAIRS[high >> 10 & 1023] + _PAIRS[high & 1023]
    return text + _PAIRS[low >> 10] + _PAIRS[low & 1023] + b"0"


# Distances


def distance_m(a: Position, b: Position) -> float:
    """Return the great-circle distance between two positions, in meters."""
    longitude_a, latitude_a = a
    longitude_b, latitude_b = b
    v = sin((longitude_b * _RADIANS - longitude_a * _RADIANS) * 0.5)
    if v == 0.0:
        return _latitude_distance_m(latitude_a, latitude_b)
    row_a, row_b = latitude_a * _RADIANS, latitude_b * _RADIANS
    u = sin((row_b - row_a) * 0.5)
    square = u * u + cos(row_a) * cos(row_b) * v * v
    return 2.0 * EARTH_RADIUS_M * asin(sqrt(square) if square < 1.0 else 1.0)


def _latitude_distance_m(a: float, b: float) -> float:
    return EARTH_RADIUS_M * fabs(b * _RADIANS - a * _RADIANS)


# Searching


class Shape(Protocol):
    """A search area. No position in it lies outside ``bounds``."""

    center: Position
    bounds: Area

    def cells(self) -> list[Scores]:
        """Return the cells that may intersect the area, in the order of unsorted results."""

    def select(self, candidates: list[Found]) -> list[Found]:
        """Return the candidates that are inside the area, in their order."""


def inside(shape: Shape, entries: Sequence[tuple[float, bytes]]) -> list[Found]:
    """Return those of the (score, member) entries of a shape's cells that are in the shape.

    Raises TooComplex.
    """
    center = shape.center
    west, south, east, north = shape.bounds
    # The margin of a cell covers rounding. Cells beyond the edge of the map decode to the edge.
    left = floor((west - _WEST) / _WIDTH * _CELLS) - 1
    low = floor((south - _SOUTH) / _HEIGHT * _CELLS) - 1
    right = floor((east - _WEST) / _WIDTH * _CELLS) + 1 if east < LONGITUDE_MAX else _UINT64
    high = floor((north - _SOUTH) / _HEIGHT * _CELLS) + 1 if north < LATITUDE_MAX else _UINT64
    columns, rows = _columns_and_rows([floor(score) for score, _ in entries])
    candidates = []
    for column, row, (score, member) in zip(columns, rows, entries, strict=True):
        if low <= row <= high and left <= column <= right:
            place = _middle(column, row)
            candidates.append((distance_m(center, place), score, member, place))
    return shape.select(candidates)


class Circle:
    """A circular search area (BYRADIUS). The radius is given in units of `unit_m` meters."""

    __slots__ = ("_radius_m", "bounds", "center")

    def __init__(self, center: Position, radius: float, unit_m: float) -> None:
        self.center = center
        self._radius_m = radius_m = radius * unit_m
        self.bounds = _enclosing(center, radius_m, radius_m)

    def cells(self) -> list[Scores]:
        """Return the cells that may intersect the circle."""
        return _cells_around(self.center, self._radius_m, self._radius_m, self._radius_m)

    def select(self, candidates: list[Found]) -> list[Found]:
        """Return the candidates that are inside the circle."""
        radius_m = self._radius_m
        return [candidate for candidate in candidates if candidate[0] <= radius_m]


class Box:
    """An axis-aligned search box (BYBOX), whose width is measured at each candidate's latitude."""

    __slots__ = ("_half_height_m", "_half_width_m", "_reach_m", "bounds", "center")

    def __init__(self, center: Position, width: float, height: float, unit_m: float) -> None:
        self.center = center
        self._half_width_m = unit_m * (width / 2)
        self._half_height_m = unit_m * (height / 2)
        self._reach_m = sqrt((width / 2) * (width / 2) + (height / 2) * (height / 2)) * unit_m
        self.bounds = _enclosing(center, self._half_width_m, self._half_height_m)

    def cells(self) -> list[Scores]:
        """Return the cells that may intersect the box."""
        return _cells_around(self.center, self._half_width_m, self._half_height_m, self._reach_m)

    def select(self, candidates: list[Found]) -> list[Found]:
        """Return the candidates that are inside the box."""
        longitude, latitude = self.center
        return [
            (distance, score, member, place)
            for distance, score, member, place in candidates
            if _latitude_distance_m(place[1], latitude) <= self._half_height_m
            and distance_m(place, (longitude, place[1])) <= self._half_width_m
        ]


class Polygon:
    """The area of one search, whose edges are straight in longitude and latitude (BYPOLYGON).

    Distances are measured from ``center``, the mean of the vertices on the sphere.
    """

    __slots__ = ("_edges", "_tests_left", "bounds", "center")

    def __init__(self, vertices: Sequence[Position]) -> None:
        self._edges = list(zip(vertices, [*vertices[1:], vertices[0]], strict=True))
        self._tests_left = _EDGE_TESTS_BASE
        longitudes, latitudes = zip(*vertices, strict=True)
        self.bounds: Area = min(longitudes), min(latitudes), max(longitudes), max(latitudes)
        angles = [(longitude * _RADIANS, latitude * _RADIANS) for longitude, latitude in vertices]
        x = sum(cos(latitude) * cos(longitude) for longitude, latitude in angles)
        y = sum(cos(latitude) * sin(longitude) for longitude, latitude in angles)
        z = sum(sin(latitude) for _, latitude in angles)
        self.center = atan2(y, x) / _RADIANS, atan2(z, hypot(x, y)) / _RADIANS

    def cells(self) -> list[Scores]:
        """Return a few cells that together cover the bounding box."""
        west, south, east, north = self.bounds
        share = max((east - west) / _WIDTH, (north - south) / _HEIGHT)
        step = STEP_MAX
        while step > 1 and share * (1 << step) > 2:  # a cell is at least half as large as the box
            step -= 1
        found = [
            hash_at(x, y, step)
            for x in (west, (west + east) / 2, east)
            for y in (south, (south + north) / 2, north)
        ]
        return [_scores_of(bits, step) for bits in dict.fromkeys(found)]

    def select(self, candidates: list[Found]) -> list[Found]:
        """Return the candidates from which a ray to the east crosses an odd number of edges.

        The candidates are sorted by latitude, so each edge is tested only against those beside it.
        That is two tests per candidate for a convex polygon of any size, but one for every edge of
        a zigzag. Raises TooComplex beyond 400,000 tests plus 16 per candidate.
        """
        places = sorted([(y, x, at) for at, (_, _, _, (x, y)) in enumerate(candidates)])
        latitudes = [y for y, _, _ in places]
        beside = [
            sorted((bisect_left(latitudes, y1), bisect_left(latitudes, y2)))
            for (_, y1), (_, y2) in self._edges
        ]
        tests = sum([stop - start for start, stop in beside])
        self._tests_left += _EDGE_TESTS_PER_MEMBER * len(candidates) - tests
        if self._tests_left < 0:
            raise TooComplex
        is_inside = [False] * len(candidates)
        for ((x1, y1), (x2, y2)), (start, stop) in zip(self._edges, beside, strict=True):
            for y, x, at in places[start:stop]:
                if x < x1 + (x2 - x1) * (y - y1) / (y2 - y1):
                    is_inside[at] = not is_inside[at]
        return list(compress(candidates, is_inside))


def _enclosing(center: Position, half_width_m: float, half_height_m: float) -> Area:
    """Return a box that contains the circle or the search box with these extents.

    By the haversine formula, a difference d in longitude, between latitudes whose cosine is at
    least c, means a distance of at least 2 R asin(c sin(d / 2)).
    """
    longitude, latitude = center
    height = half_height_m / EARTH_RADIUS_M / _RADIANS
    pole_side = fabs(latitude) + height
    if pole_side >= _POLE:
        return _WEST, -_POLE, LONGITUDE_MAX, _POLE
    sine = half_width_m / (2.0 * EARTH_RADIUS_M) / cos(pole_side * _RADIANS)  # as sin(x) <= x
    width = 2.0 * asin(sine) / _RADIANS if sine < 1.0 else _WIDTH
    if fabs(longitude) + width >= LONGITUDE_MAX:  # it wraps around
        longitude = 0.0
        width = LONGITUDE_MAX
    return longitude - width, latitude - height, longitude + width, latitude + height


def _cells_around(
    center: Position, half_width_m: float, half_height_m: float, reach_m: float
) -> list[Scores]:
    """Return the cells that Redis searches, in its order. `reach_m` is the largest distance.

    In a very wide search near a pole a cell may appear twice, and then so do its members.
    """
    longitude, latitude = center
    height = half_height_m / EARTH_RADIUS_M / _RADIANS
    pole_side = (latitude - height if latitude < 0 else latitude + height) * _RADIANS
    cosine = cos(pole_side) if isfinite(pole_side) else nan
    width = half_width_m / EARTH_RADIUS_M / cosine / _RADIANS
    step = _step(reach_m, latitude)
    columns, is_narrow = _lines(longitude, width, LONGITUDE_MAX, step)
    rows, is_low = _lines(latitude, height, LATITUDE_MAX, step)
    if step > 1 and (is_narrow or is_low):
        step -= 1
        columns, _ = _lines(longitude, width, LONGITUDE_MAX, step)
        rows, _ = _lines(latitude, height, LATITUDE_MAX, step)
    cells = [_scores_of(columns[0] * 2 + rows[0], step)]
    for east, north in _NEIGHBOURS:
        if east in columns and north in rows:
            neighbour = _scores_of(columns[east] * 2 + rows[north], step)
            if len(cells) == 1 or neighbour != cells[-1]:
                cells.append(neighbour)
    return cells


_NEIGHBOURS: Final = ((0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1))
"""The offsets (columns east, rows north) of the neighbouring cells, in search order."""


def _lines(center: float, extent: float, maximum: float, step: int) -> tuple[dict[int, int], bool]:
    """Choose the columns, or the rows, for the degrees from `center - extent` to `center + extent`.

    Return their spread bits by offset (0, and -1 and 1 if needed), and whether three are too few.
    The axis ranges from `-maximum` to `maximum`, and wraps around.
    """
    count = 1 << step
    span = 2.0 * maximum
    low, high = center - extent, center + extent
    own = floor((center + maximum) / span * count)
    before, after = (own - 1) % count, (own + 1) % count
    size = span / count
    lines = {0: _spread(own)}
    if step == 1 or not own * size - maximum < low:
        lines[-1] = _spread(before)
    if step == 1 or not (own + 1) * size - maximum > high:
        lines[1] = _spread(after)
    return lines, before * size - maximum > low or (after + 1) * size - maximum < high


def _step(reach_m: float, latitude: float) -> int:
    """Return the geohash precision (bits per axis) at which nine cells likely cover a search.

    It is one less than the doublings after which `reach_m` spans half the map. Cells get narrower
    towards the poles, so there they have to be larger.
    """
    if not 0.0 < reach_m < _MERCATOR_MAX_M:
        return 1 if reach_m else STEP_MAX
    fraction, exponent = frexp(reach_m)
    step = _MERCATOR_EXPONENT - exponent
    if fraction >= _MERCATOR_FRACTION:
        step -= 1
    if not -66.0 <= latitude <= 66.0:
        step -= 1 if -80.0 <= latitude <= 80.0 else 2
    return max(1, min(step, STEP_MAX))
