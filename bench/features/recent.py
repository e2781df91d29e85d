"""Further commands of Redis 8.10 and 8.12. An older ``redis-server`` has these rows left out."""

from functools import partial
from typing import Any, Final

from bench.features.commands import Setup, bitmaps, one_list, sets, stream
from bench.features.frame import Cost, PeerTooOld, Run, redis_version, row
from bench.features.inputs import filled, names
from pyredis.protocol.specs.releases import numbers

_LATER: Final = 4_000_000_000  # Unix seconds


def _numbered_set(run: Run, size: int) -> list[list[Any]]:
    return filled("SADD a", _members(size))


def _expiring_set(run: Run, size: int) -> list[list[Any]]:
    return [["SADDEX", "a", "EXAT", _LATER, "MEMBERS", size, *_members(size)]]


def _numbered_sorted_set(run: Run, size: int) -> list[list[Any]]:
    pairs = [word for member in _members(size) for word in (run.rng.random(), member)]
    return filled("ZADD a", pairs, 2)


def _members(count: int) -> list[str]:
    return [f"member:{number}" for number in range(count)]


_ELEMENTS: Final = (100, 100_000)
_THERE_AND_BACK: Final = "{0} a b {1}; {0} b a {1}"
_ROWS: Final[list[tuple[str, Setup, tuple[int, int], list[str]]]] = [
    # As in commands.py. SOME is the number and the names of half of the members.
    (
        "a list of {}",
        one_list,
        _ELEMENTS,
        [
            _THERE_AND_BACK.format("BLMOVEM", "LEFT RIGHT 1 EXACTLY HALF BULK"),
        ],
    ),
    (
        "a sorted set of {}",
        _numbered_sorted_set,
        _ELEMENTS,
        [
            _THERE_AND_BACK.format("ZMOVE", "MIN COUNT HALF"),
            _THERE_AND_BACK.format("BZMOVE", "MAX 1 COUNT HALF"),
            _THERE_AND_BACK.format("ZMOVEMEMBER", "MEMBERS SOME"),
        ],
    ),
    ("APPROX, sets of {}", sets, _ELEMENTS, ["SUNIONCARD 2 a b APPROX"]),
    (
        "a set of {}",
        _numbered_set,
        _ELEMENTS,
        [
            "SEXPIRE a 900 MEMBERS SOME; SEXPIRE a 800 MEMBERS SOME",
            f"SPERSIST a MEMBERS SOME; SEXPIREAT a {_LATER} MEMBERS SOME",
        ],
    ),
    ("a set of {}", _expiring_set, _ELEMENTS, ["STTL a MEMBERS SOME"]),
    ("{} bytes", bitmaps, (100, 100_000), ["BITRANGEINTARRAY a 0 -1"]),
    ("MAXCOUNT, a stream of {}", stream, (100, 20_000), ["XREAD MAXCOUNT HALF STREAMS a 0"]),
    ("MAXSIZE, a stream of {}", stream, (100, 20_000), ["XREAD MAXSIZE 500000 STREAMS a 0"]),
]


def _repeat(setup: Setup, script: str, run: Run, size: int) -> Cost:
    if numbers(redis_version().split()[1]) < numbers("8.10"):
        raise PeerTooOld(script)  # it has XREAD, but not these options
    half = size // 2 or 1
    parts: dict[str, list[Any]] = {"HALF": [half], "SOME": [half, *_members(half)]}
    requests = [
        [part for word in line.split() for part in parts.get(word, [word])]
        for line in script.split(";")
    ]
    return run.commands(requests, setup(run, size))


for _input, _setup, _sizes, _scripts in _ROWS:
    for _script in _scripts:
        _title = f"{_script.split()[0]}, {_input}"
        row(_title, *_sizes)(partial(_repeat, _setup, _script))


@row("HIMPORT, 100 hashes of {} fields", 5, 500)
def himport(run: Run, size: int) -> Cost:
    hashes = [["HIMPORT", "SET", key, "f", *names(run.rng, size)] for key in range(100)]
    return run.commands([["HIMPORT", "PREPARE", "f", *_members(size)], *hashes])
