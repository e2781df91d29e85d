"""The hash slot of a key pattern, such as those in the options BY and GET of SORT.

A command in a cluster may only access keys of one slot (``hash_slots.py``). A pattern stays within
one slot if it has a complete hash tag before its first wildcard, as ``{user}:*`` does.
"""

import re
from collections.abc import Iterator
from typing import Final

from pyredis.protocol.hash_slots import slot_of


def slot_of_pattern(pattern: bytes) -> int | None:
    """Return the slot of all keys that match a glob pattern; None if they may be in several."""
    prefix = re.split(rb"[*?\[\\]", pattern, maxsplit=1)[0]  # up to the first special character
    _, _, after_brace = prefix.partition(b"{")
    tag, closing_brace, _ = after_brace.partition(b"}")
    names_one_key = prefix == pattern
    has_fixed_tag = bool(tag and closing_brace)  # Every matching key then has this hash tag.
    return slot_of(prefix) if names_one_key or has_fixed_tag else None


_SORT_WORDS: Final = {
    b"ASC": 1,
    b"DESC": 1,
    b"ALPHA": 1,
    b"BY": 2,
    b"GET": 2,
    b"STORE": 2,
    b"LIMIT": 3,
}
"""The options of SORT, and how many words each has."""


def cross_slot_sort_options(key: bytes, *options: bytes) -> Iterator[bytes]:
    """Yield BY or GET for each option of SORT that may read keys outside the slot of ``key``."""
    at = 0
    while at < len(options) - 1 and (word := options[at].upper()) in _SORT_WORDS:
        pattern = options[at + 1]
        names_keys = (word == b"GET" and pattern != b"#") or (word == b"BY" and b"*" in pattern)
        if names_keys and slot_of_pattern(pattern) != slot_of(key):
            yield word
        at += _SORT_WORDS[word]
