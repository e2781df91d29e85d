"""Requests for vector sets, whose arguments depend on each other, and the rules for their replies.

The sets stay so small that the approximate search of Redis finds every element. What remains
undefined is the order of equal scores, the last digits of a score, and the graph.
"""

import math
import struct
from collections.abc import Callable, Iterator
from random import Random
from typing import Any, Final

from compat.differential.sequences import Argv
from compat.differential.values import ALL_KEYS, JUNK, KEYS, LEX_BOUNDS, SMALL
from compat.replies import is_error, items

_NAMES: Final = (b"a", b"b", b"c", b"12", b"foobar", b"", b"\xff\x00")
_COMPONENTS: Final = (0, 1, 1, -1, 2, 0.1, -0.37, 3.25, 12345.678, 1e-3, -7e5)
_SETTINGS: Final[tuple[tuple[int, Argv, Argv], ...]] = (
    (3, [], []),
    (9, [], [b"NOQUANT", b"M", b"8"]),
    (70, [], [b"BIN"]),
    (11, [b"REDUCE", b"5"], [b"Q8"]),
)
"""For each key: the dimensions, and the options before the vector and after the element."""
_ATTRIBUTES: Final = (
    b'{"n": 1, "s": "abc", "l": [1, "a", true, null], "t": true}',
    b'{"n": -2.5e1, "s": "", "l": [], "t": false, "z": null}',
    b'{"n": "7", "s": "a", "l": ["7", 0], "t": 2, "o": {"n": 1}}',
    *(b'{"n": 0, "s": "1"}', b"{}", b"[1]", b"no JSON"),
)
_OPERANDS: Final = b""".n .n .s .l .t .z .o .none 0 1 2 7 -1 2.5 1e3 "a" 'abc' "" "7" [1,2]
["a",7] []""".split()
_OPERATORS: Final = b"+ - * / % ** == == != < <= > >= in in and or && ||".split()
_SCORE_TOLERANCE: Final = 1e-6


def _expression(rng: Random, depth: int = 3) -> bytes:
    draw = rng.random()
    if not depth or draw < 0.2:
        return rng.choice(_OPERANDS)
    left, right = _expression(rng, depth - 1), _expression(rng, depth - 1)
    if draw < 0.3:
        return rng.choice((b"!(%b)", b"not (%b)", b"(%b) == null ")) % left
    text = b"%b %b %b" % (left, rng.choice(_OPERATORS), right)
    return b"(%b)" % text if draw < 0.6 else text


def _vector(rng: Random, dimensions: int) -> Argv:
    values = rng.choices(_COMPONENTS, k=dimensions if rng.random() < 0.95 else 5)
    if rng.random() < 0.5:
        return [b"FP32", struct.pack(f"<{len(values)}f", *values)]
    return [b"VALUES", b"%d" % len(values), *(b"%r" % value for value in values)]


def _some(rng: Random, *options: Argv) -> Argv:
    return [word for option in options if rng.random() < 0.3 for word in option]


def _add(rng: Random, number: int) -> Argv:
    dimensions, before, after = _SETTINGS[number] if rng.random() < 0.95 else rng.choice(_SETTINGS)
    attributes = [b"SETATTR", rng.choice(_ATTRIBUTES)] * (rng.random() < 0.7)
    options = _some(rng, [b"EF", rng.choice((b"200", b"500", b"300", b"0"))])
    return [*before, *_vector(rng, dimensions), rng.choice(_NAMES), *after, *attributes, *options]


def _search(rng: Random, number: int) -> Argv:
    query = (
        [b"ELE", rng.choice(_NAMES)] if rng.random() < 0.3 else _vector(rng, _SETTINGS[number][0])
    )
    condition = _expression(rng) if rng.random() < 0.95 else rng.choice((b"1 +", b"(1", b"1 $ 2"))
    return query + _some(
        rng,
        [b"WITHSCORES"],
        [b"WITHATTRIBS"],
        [b"COUNT", rng.choice(SMALL), b"WITHSCORES"],  # the scores reveal a tie at the cut
        [b"EPSILON", rng.choice((b"0.1234", b"0.6789", b"5", b"0"))],
        [b"FILTER", condition],
        [b"FILTER", condition, b"FILTER-EF", b"1000"],
        [rng.choice((b"TRUTH", b"NOTHREAD"))],
    )


_ARGUMENTS: Final[dict[str, Callable[[Random, int], Argv]]] = {
    "VADD": _add,
    "VSIM": _search,
    "VSETATTR": lambda rng, _: [rng.choice(_NAMES), rng.choice((*_ATTRIBUTES, b""))],
    "VEMB": lambda rng, _: [rng.choice(_NAMES), *_some(rng, [b"RAW"])],
    "VLINKS": lambda rng, _: [rng.choice(_NAMES), *_some(rng, [b"WITHSCORES"])],
    "VRANDMEMBER": lambda rng, _: rng.choices(SMALL, k=rng.randrange(2)),
    "VRANGE": lambda rng, _: [*rng.choices(LEX_BOUNDS, k=2), *_some(rng, [rng.choice(SMALL)])],
    **dict.fromkeys(("VREM", "VGETATTR", "VISMEMBER"), lambda rng, _: [rng.choice(_NAMES)]),
    **dict.fromkeys(("VCARD", "VDIM", "VINFO"), lambda rng, _: []),
}
COMMANDS: Final = frozenset(name.encode() for name in _ARGUMENTS)


def draws() -> Iterator[tuple[str, Callable[[Random], Argv], float]]:
    """Yield (command name, request generator, weight) for each command."""

    def draw_of(name: str) -> Callable[[Random], Argv]:
        def draw(rng: Random) -> Argv:
            number = rng.randrange(len(_SETTINGS))
            key = KEYS["vectorset"][number] if rng.random() < 0.95 else rng.choice(ALL_KEYS)
            argv, chance = [name.encode(), key, *_ARGUMENTS[name](rng, number)], rng.random()
            if chance < 0.02:
                del argv[rng.randrange(1, len(argv)) :]
            elif chance < 0.04 and name != "VRANDMEMBER":  # a huge negative count ends Redis 8.8
                argv.append(rng.choice(JUNK))
            return argv

        return draw

    for name in _ARGUMENTS:
        yield name, draw_of(name), {"VADD": 14, "VSIM": 8}.get(name, 1)


def may_update(argv: Argv, data: dict[bytes, Any], queued: bool) -> bool:
    """Return whether a request may replace a vector, which Redis 8.8 does not propagate."""
    if len(argv) < 5 or argv[0].upper() != b"VADD":
        return False
    return queued or any(word in getattr(data.get(argv[1]), "uids", ()) for word in argv[4:])


def _rows(argv: Argv, reply: Any) -> list[tuple[Any, float, Any]]:
    """Return (name, score, attributes) for each element in a reply of VSIM; 0 without scores."""
    has_scores, has_attributes = (word in argv for word in (b"WITHSCORES", b"WITHATTRIBS"))
    flat = [part for each in items(reply) or () for part in items(each) or [each]]
    width = 1 + has_scores + has_attributes
    rows = [flat[at : at + width] for at in range(0, len(flat), width)]
    return [
        (row[0], _double(row[1]) if has_scores else 0.0, row[-1] if has_attributes else None)
        for row in rows
    ]


def _double(reply: Any) -> float:
    return float(reply[1] if type(reply) is tuple else reply)


def _are_lists(expected: Any, got: Any) -> bool:
    return type(expected) is type(got) and items(expected) is not None and items(got) is not None


def same_matches(argv: Argv, expected: Any, got: Any) -> bool:
    """Compare replies of VSIM. Elements with equal scores may change places, also across COUNT."""
    if not _are_lists(expected, got):
        return False
    theirs, ours = _rows(argv, expected), _rows(argv, got)
    if len(theirs) != len(ours):
        return False
    by_name = {name: rest for name, *rest in theirs}
    for (_, their_score, _), (name, score, attributes) in zip(theirs, ours, strict=True):
        if name not in by_name and b"COUNT" not in argv:
            return False
        known_score, known_attributes = by_name.get(name, (theirs[-1][1], attributes))
        scores = (their_score, known_score)
        is_close = all(math.isclose(score, each, abs_tol=_SCORE_TOLERANCE) for each in scores)
        if not is_close or attributes != known_attributes:
            return False
    return True


def same_components(argv: Argv, expected: Any, got: Any) -> bool:
    """Compare replies of VEMB by value: the same double may be printed with another last digit."""
    if not _are_lists(expected, got):
        return False
    start = 2 if len(argv) > 3 else 0  # RAW
    theirs, ours = ([*each[:start], *map(_double, each[start:])] for each in (expected, got))
    return theirs == ours


def same_links(argv: Argv, expected: Any, got: Any) -> bool:
    """Compare replies of VLINKS by their types only: each server builds its own graph."""
    return _are_lists(expected, got) and {*map(type, expected)} == {*map(type, got)}


def same_info(argv: Argv, expected: Any, got: Any) -> bool:
    """Compare replies of VINFO, without the random height of the graph and the set's ID."""
    if not _are_lists(expected, got) or is_error(got):
        return False
    theirs, ours = items(expected) or [], items(got) or []
    return len(theirs) == len(ours) and all(
        one == other or theirs[at - 1] in (("+", b"max-level"), ("+", b"vset-uid"))
        for at, (one, other) in enumerate(zip(theirs, ours, strict=True))
    )
