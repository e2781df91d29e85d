"""What a replica says about its data, and whether a restarted primary has lost that data.

A replica adds a word to ``REPLCONF capa``, which Redis ignores. It states the replica's position,
or a new server's position if the replica has nothing to offer:

    position=5120:9f3c11aa

A Redis replica adds no such word, so the primary has only the ID and the offset in its PSYNC.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from pyredis.persistence.position import ID_CHARS, UNWRITTEN, Position, parse

POSITION: Final = "position"
GUARD_WORDS: Final = (POSITION,)


class Offer(NamedTuple):
    """Data that a primary has lost. Of two offers, the greater is the better."""

    offset: int
    position: Position


def stated_position(words: Mapping[str, str]) -> Position | None:
    """Return the position among a replica's words of ``REPLCONF capa``, or None.

    A replica that states no position cannot send its snapshot, so the primary must fetch it.
    """
    return parse(words.get(POSITION, ""))


def offer_of(
    words: Mapping[str, str], psync: tuple[str, int], *, loaded: Position, recorded: Position | None
) -> Offer | None:
    """Return the offer of a replica that has all writes that the primary has loaded, and more.

    ``recorded`` is the primary's history before the restart. Data from any other history does not
    count, since somebody may just have sent the replica here. None stands for any history.
    """
    replid, offset = psync
    position = stated_position(words) or parse(f"{offset}:{replid[:ID_CHARS]}") or UNWRITTEN
    if recorded is not None:
        if position == UNWRITTEN or not recorded.contains(position):
            return None
        position = recorded.earlier(position)
    return Offer(position.offset, position) if position.is_ahead_of(loaded) else None
