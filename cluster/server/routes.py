"""The fast path of the slot check: accepts ordinary requests with a table lookup.

``rules/redirects.py`` checks one request against every rule. But nearly all requests use keys of a
single slot that this node owns and is not migrating. ``Routes`` accepts those with a table lookup.
It never rejects a request: the rest go through the full check. It is immutable; when slots change,
``admission.py`` builds a new one.
"""

from binascii import crc_hqx
from collections.abc import Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.slots import SLOTS, ranges, slot_of
from pyredis.protocol.resp import CRLF
from pyredis.protocol.specs.keys import FIRST, NOWHERE

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Entry

_BRACE: Final = ord("{")  # ``in`` finds a number ten times as fast as a string of one byte
_CR: Final = ord("\r")


def _shared_tag(keys: Sequence[bytes]) -> bytes:
    """Return the hash tag that all keys begin with; empty if none. No key may contain CRLF.

    One substring search is much faster than computing the CRC of each key.
    """
    head, brace, _ = keys[0].partition(b"}")
    if brace and head[:1] == b"{" and CRLF.join(keys).count(CRLF + head + brace) == len(keys) - 1:
        return head[1:]
    return b""


@lru_cache(8)  # routes are rebuilt far more often than slots change
def _by_crc(slots: int) -> list[bool]:
    """Return a table that tells for each CRC16 value whether its slot is in ``slots``."""
    served = [False] * SLOTS
    for first, last in ranges(slots):
        served[first : last + 1] = [True] * (last + 1 - first)
    return served * (65536 // SLOTS)


class Routes:
    """An immutable test that accepts requests whose keys are in one of ``slots``.

    With ``reads_only``, it accepts no command that can write.
    """

    __slots__ = ("_is_served", "_reads_only")

    def __init__(self, slots: int, *, reads_only: bool = False) -> None:
        self._is_served = _by_crc(slots).__getitem__
        self._reads_only = reads_only

    def serves(self, keys: Sequence[bytes]) -> bool:
        """Return whether the keys of one request are all in the same slot, and it is served."""
        if len(keys) == 1:
            return self._is_served(slot_of(keys[0]))
        if _CR not in b"".join(keys) and (tag := _shared_tag(keys)):
            return self._is_served(crc_hqx(tag, 0))
        slots = set(map(slot_of, keys))
        return len(slots) == 1 and self._is_served(*slots)

    def passes(self, entry: Entry, argv: list[bytes]) -> bool:
        """Return whether a request can skip the full check."""
        if self._reads_only and (entry.write or "scripting" in entry.spec.categories):
            return False
        if entry.key_position is FIRST:
            key = argv[1]
            return self._is_served(slot_of(key) if _BRACE in key else crc_hqx(key, 0))
        if entry.key_position is NOWHERE:
            # FLUSHALL changes all slots, and the keys of EXEC are those of the queued commands.
            return not entry.write and entry.spec.name != "EXEC"
        keys = entry.keys(argv)
        return bool(keys) and self.serves(keys)  # a script without keys may use any
