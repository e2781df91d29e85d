"""Finding the key arguments of a request.

COMMAND GETKEYS, ACL checks, client tracking and cluster redirection all use this module. A
command's *key specs* say where its keys begin (at an index, or after a keyword) and how to find the
rest (a range with a step, or a count in the request). The flags of a spec describe how its keys are
accessed.

Some specs are insufficient. They declare this with an unknown position (SORT's STORE can be
anywhere), or the flags ``incomplete`` (MIGRATE KEYS) or ``variable_flags`` (SET reads only with
GET). A keyword search can also match the wrong word: in XREADGROUP GROUP streams joe STREAMS s >,
the first "streams" is a group name. Finding the wrong keys would let a client bypass ACL key rules.
These few commands therefore have a *finder* function that parses options as the command does:
option values are skipped (the synopsis gives their number), and the last of several STORE options
wins. Differs from Redis, which takes the first match of the keyword and so gives a different answer
for deliberately misleading requests.

A request whose key count is 0 or too large has no keys. That is an error unless the command has the
flag ``no_mandatory_keys``.

``legacy_range`` is the (first, last, step) triple that clients used before key specs existed, and
``movable`` tells whether there are keys outside it.

Source: redis.io, "Command key specifications". Everything is linear in the number of arguments.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING, Final

from pyredis.base.starting import importing

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import KeySpec, Spec

_NUMBER: Final = re.compile(rb"[ \t-\r]*[+-]?\d{1,18}")
NOT_KEY: Final = "not_key"


@dataclass(frozen=True, slots=True)
class AtIndex:
    """The keys begin at a fixed index of the request."""

    index: int


@dataclass(frozen=True, slots=True)
class AfterKeyword:
    """The keys follow a keyword. The search begins at ``start``, backwards if that is negative."""

    keyword: str
    start: int


@dataclass(frozen=True, slots=True)
class KeyRange:
    """The keys extend to ``last``, which counts from the first key, or from the end if negative.

    With a ``limit`` of n, they take only the first n-th of the remaining arguments.
    """

    last: int
    step: int = 1
    limit: int = 0


@dataclass(frozen=True, slots=True)
class KeyCount:
    """An argument gives the number of keys. Both offsets count from the beginning of the spec."""

    count_at: int = 0
    first_at: int = 1
    step: int = 1


_COUNT_THEN_KEYS: Final = KeyCount()


@dataclass(slots=True)
class KeyArg:
    """A key argument: its index in the request (0 is the command name) and its access flags."""

    at: int
    flags: tuple[str, ...]


KeyPosition = slice | int | None
"""Where a command's keys are in a request: a slice of it, the index of a ``numkeys`` argument that
they follow, or None if only ``find_keys`` can tell. Shard channels count as keys here.
"""

NOWHERE: Final = slice(0, 0)
FIRST: Final = slice(1, 2)
_DIGITS_MAX: Final = 9


class _Insufficient(Exception):
    """Raised when a request is malformed, so that the key specs cannot locate its keys."""


def has_keys(spec: Spec) -> bool:
    """Return whether a command can have key arguments."""
    return bool(spec.keys) and NOT_KEY not in spec.keys[0].flags  # no command has both kinds


def find_keys(spec: Spec, argv: Sequence[bytes]) -> list[KeyArg]:
    """Return the key arguments of a request, in key spec order.

    The list is empty if there are none or the request is malformed. Shard channels have key specs
    so that a cluster can route them, but are not returned.
    """
    finder = FINDERS.get(spec.name)
    if finder is not None:
        return finder(spec, argv)
    found: list[KeyArg] = []
    try:
        for key in spec.keys:
            if NOT_KEY not in key.flags:
                found += [KeyArg(at, key.flags) for at in _places(key, argv)]
    except _Insufficient:
        return []
    return found


@cache  # every server asks for each command that it runs
def key_position(spec: Spec) -> KeyPosition:
    """Return the position of a command's keys, from which ``keys_at`` finds them quickly."""
    if not spec.keys:
        return NOWHERE
    key = spec.keys[0]
    if len(spec.keys) == 1 and isinstance(key.begin, AtIndex) and key.find == _COUNT_THEN_KEYS:
        return key.begin.index
    first, last, step = legacy_range(spec)
    if movable(spec) or not first:
        return None
    if (first, last) == (1, 1):
        return FIRST
    return slice(first, None if last == -1 else last + 1, step)


def keys_at(position: KeyPosition, spec: Spec, argv: list[bytes]) -> list[bytes]:
    """Return the keys of a request that has a valid number of arguments."""
    if isinstance(position, slice):
        return argv[position]
    if position is not None:
        count = argv[position]
        if count.isdigit() and len(count) <= _DIGITS_MAX:
            end = position + 1 + int(count)
            return argv[position + 1 : end] if end <= len(argv) else []
    return [argv[key.at] for key in find_keys(spec, argv)]


def _places(key: KeySpec, argv: Sequence[bytes]) -> range:
    """Return the argument indexes of a key spec. Raises _Insufficient if they are out of range."""
    # A command has a finder if any of its keys has no fixed beginning.
    assert isinstance(key.begin, AtIndex)
    assert key.find is not None
    begin = key.begin.index
    find = key.find
    if isinstance(find, KeyCount):
        count = _count(argv, begin + find.count_at)
        begin += find.first_at
        end = begin + (count - 1) * find.step
    elif find.last >= 0:
        end = begin + find.last
    elif find.limit > 1:
        end = begin + (len(argv) - begin) // find.limit + find.last
    elif begin == len(argv):
        return range(0)  # PFMERGE without sources still has its destination
    else:
        end = len(argv) + find.last
    if not 0 < begin <= end < len(argv):
        raise _Insufficient
    return range(begin, end + 1, find.step)


def _count(argv: Sequence[bytes], at: int) -> int:
    """Parse the leading integer of ``argv[at]``: as in Redis, "2.5" means two keys."""
    found = _NUMBER.match(argv[at]) if at < len(argv) else None
    if found is None:
        raise _Insufficient
    return int(found[0])


# Finders

Finder = Callable[["Spec", Sequence[bytes]], list[KeyArg]]

_READ: Final = ("RO", "access")
_STORE: Final = ("OW", "update")
_TAKE: Final = ("RW", "access", "delete")
_CHANGE: Final = ("RW", "access", "update")
_COMPARISONS: Final = frozenset((b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE"))


@cache
def _token_sizes(usage: str) -> Mapping[bytes, int]:
    with importing():  # most servers never parse a synopsis
        from pyredis.protocol.specs.synopsis import token_sizes

    return token_sizes(usage)


def _options(spec: Spec, argv: Sequence[bytes], start: int) -> Iterator[tuple[int, bytes]]:
    """Yield the index and upper-case name of each option from ``start`` on, skipping its values.

    An option whose values are missing, which is an error, is yielded with an empty name.
    """
    sizes = _token_sizes(spec.usage)
    at = start
    while at < len(argv):
        word = argv[at].upper()
        size = sizes.get(word, 0)
        yield at, word if at + size < len(argv) else b""
        at += 1 + size


def _set_keys(spec: Spec, argv: Sequence[bytes]) -> list[KeyArg]:
    # As in Redis, the value of an option counts too, so `IFEQ get` needs the permission to read.
    words = set(map(bytes.upper, argv[3:])) if len(argv) > 3 else ()
    if b"GET" in words:
        return [KeyArg(1, _CHANGE)]
    return [KeyArg(1, _STORE if _COMPARISONS.isdisjoint(words) else ("RW", "update"))]


def _delex_keys(spec: Spec, argv: Sequence[bytes]) -> list[KeyArg]:
    compares = not _COMPARISONS.isdisjoint(map(bytes.upper, argv[2:]))
    return [KeyArg(1, ("RW" if compares else "RM", "delete"))]


def _bitfield_keys(spec: Spec, argv: Sequence[bytes]) -> list[KeyArg]:
    reads = all(word in (b"GET", b"OVERFLOW") for _, word in _options(spec, argv, 2))
    return [KeyArg(1, _READ if reads else _CHANGE)]


def _storing(start: int, *words: bytes) -> Finder:
    """Return a function that finds the source key and any STORE key of a command like SORT.

    Options begin at index ``start``; ``words`` are the options that name the destination key.
    """

    def find(spec: Spec, argv: Sequence[bytes]) -> list[KeyArg]:
        found = [KeyArg(1, _READ)]
        for at, word in _options(spec, argv, start):
            if word in words:
                found[1:] = [KeyArg(at + 1, _STORE)]
        return found

    return find


def _sort_ro_keys(spec: Spec, argv: Sequence[bytes]) -> list[KeyArg]:
    return [KeyArg(1, _READ)]


def _migrate_keys(spec: Spec, argv: Sequence[bytes]) -> list[KeyArg]:
    for at, word in _options(spec, argv, 6):
        if word == b"KEYS":
            # KEYS replaces the single key argument, which must then be empty.
            return [KeyArg(place, _TAKE) for place in range(at + 1, len(argv)) if not argv[3]]
    return [KeyArg(3, _TAKE)]


def _stream_keys(spec: Spec, argv: Sequence[bytes]) -> list[KeyArg]:
    for at, word in _options(spec, argv, 1):
        if word == b"STREAMS":
            count = (len(argv) - at - 1) // 2  # As in Redis, an odd number is rounded down.
            return [KeyArg(at + 1 + place, _READ) for place in range(count)]
    return []


FINDERS: Final[Mapping[str, Finder]] = {
    "SET": _set_keys,
    "DELEX": _delex_keys,
    "BITFIELD": _bitfield_keys,
    "SORT": _storing(2, b"STORE"),
    "SORT_RO": _sort_ro_keys,
    "GEORADIUS": _storing(6, b"STORE", b"STOREDIST"),
    "GEORADIUSBYMEMBER": _storing(5, b"STORE", b"STOREDIST"),
    "MIGRATE": _migrate_keys,
    "XREAD": _stream_keys,
    "XREADGROUP": _stream_keys,
}


# The legacy key range


def legacy_range(spec: Spec) -> tuple[int, int, int]:
    """Return (first, last, step) for the keys at fixed positions, or zeros if there are none."""
    fixed, _ = _legacy(spec)
    return fixed


def movable(spec: Spec) -> bool:
    """Return whether a command has keys outside its legacy range (the flag ``movablekeys``)."""
    _, is_movable = _legacy(spec)
    return is_movable


def _legacy(spec: Spec) -> tuple[tuple[int, int, int], bool]:
    """Return COMMAND's (first key, last key, step), and whether the command has movable keys.

    Adjacent key ranges are merged; any others count as movable.
    """
    first = last = step = 0
    is_movable = any("incomplete" in key.flags for key in spec.keys)
    for key in spec.keys:
        if not (isinstance(key.begin, AtIndex) and isinstance(key.find, KeyRange)):
            is_movable = True
            continue
        begin = key.begin.index
        can_merge = key.find.step == 1 and (not first or begin == last + 1)
        if len(spec.keys) > 1 and not can_merge:
            is_movable = True
            continue
        if not first:
            first = begin
        last = key.find.last if key.find.last < 0 else begin + key.find.last
        step = key.find.step
    return (first, last, step), is_movable


def named_databases(name: str, argv: Sequence[bytes]) -> list[tuple[int, int]]:
    """Return (position, number) for each database that a request names, as SELECT and MOVE do.

    Arguments that are no integers are left out: the command itself rejects them.
    """
    if name == "COPY":
        places = [at + 1 for at in range(3, len(argv)) if argv[at].upper() == b"DB"]
    else:
        places = _DATABASE_PLACES.get(name, [])
    return [(at, int(argv[at])) for at in places if at < len(argv) and _INDEX.fullmatch(argv[at])]


_DATABASE_PLACES: Final = {"SELECT": [1], "MOVE": [2], "SWAPDB": [1, 2]}
_INDEX: Final = re.compile(rb"-?[0-9]{1,19}")
