"""What a replica says about its data, and whether a restarted primary has lost that data.

A replica adds words to ``REPLCONF capa``, which Redis ignores:

    position=5120:9f3c11aa    its position; that of a new server if it has nothing to offer
    has-your-keys             it has keys, and they have come from the address that it follows

Of Redis, a primary knows only the replication ID and the offset in its PSYNC.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from pyredis.persistence.position import ID_CHARS, UNWRITTEN, Position, parse

POSITION: Final = "position"
HAS_YOUR_KEYS: Final = "has-your-keys"
GUARD_WORDS: Final = (POSITION, HAS_YOUR_KEYS)


class Offer(NamedTuple):
    """Data that a primary has lost. Of two offers, the greater is the better."""

    is_recorded: bool  # it is of the history that the primary remembers
    offset: int
    position: Position


def stated_position(words: Mapping[str, str]) -> Position | None:
    """Return the position among a replica's words. Without one, it cannot send its snapshot."""
    return parse(words.get(POSITION, ""))


def offer_of(
    words: Mapping[str, str], psync: tuple[str, int], *, loaded: Position, recorded: Position
) -> Offer | None:
    """Return the offer of a replica that has all writes that the primary has loaded, and more.

    ``recorded`` is the primary's history before the restart. Data from any other history counts
    only if it has come from this address, since somebody may just have sent the replica here.
    """
    replid, offset = psync
    position = stated_position(words) or parse(f"{offset}:{replid[:ID_CHARS]}") or UNWRITTEN
    is_recorded = position != UNWRITTEN and recorded.contains(position)
    if is_recorded:
        position = recorded.earlier(position)
    if position.is_ahead_of(loaded) and (is_recorded or HAS_YOUR_KEYS in words):
        return Offer(is_recorded, position.offset, position)
    return None
