"""Validates nondeterministic replies, such as SPOP's, against the in-process engine's data.

Only the shape of a random member or a partial scan can be compared with the reference, and likewise
for some other replies (``undefined.py``, ``differences.py``). To check their content, ``claim``
inspects the leader's data before a request runs and returns a predicate for the reply.
"""

import re
from collections.abc import Callable, Mapping
from itertools import zip_longest
from typing import TYPE_CHECKING, Any, Final

from compat.differential.undefined import name
from compat.replies import NULL_ARRAY, is_error, items
from pyredis.data.datatypes.packed import unpacked
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.lists import List
from pyredis.data.structures.sets import Set
from pyredis.data.structures.zset import ZSet
from pyredis.protocol.glob import compile_glob

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.data.keyspace.database import Database

Check = Callable[[Any], bool]
Facts = Mapping[bytes, Any]
"""The members of a collection, each mapped to its value, its score or None."""


def claim(argv: list[bytes], db: Database, config: Config, settled: bool = True) -> Check | None:
    """Return a predicate that the request's reply must satisfy, or None if comparing is enough.

    ``settled`` is False if the configuration may have changed since the data was written.
    """
    make = _CLAIMS.get(name(argv)) if argv else None
    if make is None or (make is _encoded and not settled):
        return None
    check = make(argv, db, config)
    return check and (lambda reply: is_error(reply) or check(reply))


def _value(db: Database, key: bytes) -> Any:
    """Return the value of a key, or None if it is missing or expired, without deleting it."""
    return None if db.is_expired(key) else unpacked(db.data.get(key))


def _facts(value: Any) -> Facts:
    if isinstance(value, Set):
        return dict.fromkeys(value.listing())
    if isinstance(value, Hash):
        return dict(value.fields)
    if isinstance(value, ZSet):
        return dict(value.scores)
    return dict.fromkeys(value) if isinstance(value, List) else {}


def _has_pair(pair: tuple[Any, Any], facts: Facts) -> bool:
    """Return whether a (member, value or score) pair exists in the collection."""
    member, given = pair
    if member not in facts:
        return False
    known = facts[member]
    text = given[1] if type(given) is tuple else given
    return bool(float(text) == known if type(known) is float else text == known)


def _pairs(elements: list[Any]) -> list[tuple[Any, Any]]:
    """Return (member, value or score) pairs from a reply that is either nested or flat."""
    if elements and type(elements[0]) is list:
        return [(one, other) for one, other in elements]
    return list(zip_longest(elements[::2], elements[1::2]))


def _drawn(argv: list[bytes], db: Database, config: Config) -> Check | None:
    """Check SRANDMEMBER and similar commands: the members exist and their number is correct."""
    facts = _facts(_value(db, argv[1])) if len(argv) > 1 else {}

    def check(reply: Any) -> bool:
        elements = items(reply)
        if elements is None:
            return reply in facts if facts else reply in (None, NULL_ARRAY)
        count = int(argv[2])
        wanted = -count if count < 0 else min(count, len(facts))
        if len(argv) > 3:
            pairs = _pairs(elements)
            return len(pairs) == wanted * bool(facts) and all(
                _has_pair(pair, facts) for pair in pairs
            )
        return len(elements) == wanted * bool(facts) and all(each in facts for each in elements)

    return check


def _popped(argv: list[bytes], db: Database, config: Config) -> Check | None:
    """Check SPOP: the members existed, their number is correct, and they have been removed."""
    drawn = _drawn(argv, db, config)

    def check(reply: Any) -> bool:
        left = _facts(_value(db, argv[1]))
        gone = items(reply) or ([reply] if type(reply) is bytes else [])
        return drawn is not None and drawn(reply) and not any(each in left for each in gone)

    return check


def _random_key(argv: list[bytes], db: Database, config: Config) -> Check | None:
    names = set(db.data)
    return lambda reply: reply in names if names else reply is None


def _scanned(argv: list[bytes], db: Database, config: Config) -> Check | None:
    """Check a scan page: the elements exist, have the right values and match the pattern."""
    whole = name(argv) == b"SCAN"
    if len(argv) < 3 - whole:
        return None
    words = [arg.upper() for arg in argv]
    facts = dict.fromkeys(db.data) if whole else _facts(_value(db, argv[1]))
    in_pairs = name(argv) in (b"HSCAN", b"ZSCAN") and b"NOVALUES" not in words
    start = 3 - whole
    patterns = [argv[at + 1] for at in range(start, len(argv) - 1, 2) if words[at] == b"MATCH"]
    wanted = patterns[-1] if patterns else b"*"
    matches = compile_glob(wanted) if wanted != b"*" else lambda text: True

    def check(reply: Any) -> bool:
        elements = reply[1]
        if in_pairs:
            pairs = _pairs(elements)
            return all(matches(pair[0]) and _has_pair(pair, facts) for pair in pairs)
        return all(each in facts and matches(each) for each in elements)

    return check


_NO_NUMBER: Final = re.compile(rb"[^0-9+\-.eExXa-fA-FinINtTyYpP\s\0]")


def _sorted(argv: list[bytes], db: Database, config: Config) -> Check | None:
    """Check SORT: non-numeric elements fail without ALPHA, and all returned elements exist."""
    words = [arg.upper() for arg in argv]
    if len(argv) < 2 or b"BY" in words or b"STORE" in words:
        return None
    facts = _facts(_value(db, argv[1]))
    has_texts = b"ALPHA" not in words and any(map(_NO_NUMBER.search, facts))
    if has_texts:
        return lambda reply: False  # it has to be an error
    if b"GET" in words:
        return None
    return lambda reply: all(each in facts for each in items(reply) or ())


def _encoded(argv: list[bytes], db: Database, config: Config) -> Check | None:
    """Check OBJECT ENCODING: a value reported as a listpack is within the listpack limits."""
    value = _value(db, argv[2]) if len(argv) > 2 else None
    facts = _facts(value)
    sizes = [len(each) for each in facts]
    if isinstance(value, Hash):
        sizes += map(len, value.fields.values())
        most = config.hash_max_listpack_entries, config.hash_max_listpack_value
    elif isinstance(value, Set):
        most = config.set_max_listpack_entries, config.set_max_listpack_value
    elif isinstance(value, ZSet):
        most = config.zset_max_listpack_entries, config.zset_max_listpack_value
    elif isinstance(value, List) and config.list_max_listpack_size > 0:
        most = config.list_max_listpack_size, 1 << 13
        is_small = len(value) <= most[0]
        return lambda reply: reply != b"listpack" or is_small
    else:
        return None
    is_small = len(facts) <= most[0] and max(sizes, default=0) <= most[1]
    return lambda reply: reply != b"listpack" or is_small


_CLAIMS: Final[dict[bytes, Callable[[list[bytes], Database, Config], Check | None]]] = {
    b"SRANDMEMBER": _drawn,
    b"HRANDFIELD": _drawn,
    b"ZRANDMEMBER": _drawn,
    b"SPOP": _popped,
    b"RANDOMKEY": _random_key,
    b"SCAN": _scanned,
    b"SSCAN": _scanned,
    b"HSCAN": _scanned,
    b"ZSCAN": _scanned,
    b"SORT": _sorted,
    b"SORT_RO": _sorted,
    b"OBJECT ENCODING": _encoded,
}
