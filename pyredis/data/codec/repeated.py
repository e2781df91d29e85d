"""Fast parsing of highly repetitive listpacks and ziplists (*blocks*).

A compressed block of 60 kB can expand to five million bytes, at two bytes per entry. Redis keeps
the block as it is. Here its entries become objects, and parsing each one in Python would stall the
server. However, LZF reaches such ratios only by copying recent output, so the data must be
repetitive. A dict therefore caches the parsed entries of each 64-byte range, and a range that
recurs costs one lookup. The entry objects are shared too, so each takes only a pointer.

The cache would slow down ordinary blocks; ``Source.block`` tells the two cases apart.

Set members and hash fields must be unique. A recurring range that contains a member or field, at
the same alignment, therefore proves that the block is corrupt before it is fully expanded.
"""

from collections import deque
from collections.abc import Callable, MutableSequence, Sequence
from typing import Final, NamedTuple

type Read[Entry] = Callable[[bytes, int, int, int], tuple[list[Entry], int, int]]
"""``read(data, start, stop, previous)``: parse the entries that begin between two offsets.

``previous`` is the size of the preceding entry, which only ziplists need. The result is (entries,
end offset, ``previous`` for the next call).
"""

_STRETCH_BYTES: Final = 64
_BEGIN_BYTES: Final = 48  # entries that begin later are left to the next range
_KNOWN_MAX: Final = 1 << 14  # LZF copies from 8192 bytes back at most


NO_DUPLICATES: Final = -1
"""The ``compact_max`` under which no block is small enough to have a duplicate name."""


class Layout(NamedTuple):
    """How the entries of a listpack or ziplist are grouped, for detecting duplicate names."""

    width: int = 0
    """Entries per group; each group starts with a unique field or member. 0 for a list."""
    compact_max: int = NO_DUPLICATES
    """Duplicate names are tolerated in a block with at most this many groups."""


LOOSE: Final = Layout(1, 1 << 62)
"""A layout that allows any duplicates but still returns the entries as a list, not a deque."""


def read_repeated[Entry](
    data: bytes, pos: int, last: int, read: Read[Entry], layout: Layout
) -> tuple[Sequence[Entry], int, int]:
    """Parse the entries from ``pos`` to ``last`` with ``read``, reusing repeated byte ranges.

    If ``layout.width`` is 0, the entries are returned as a deque. Raises ValueError if a repetition
    reveals a duplicate name; other duplicates are not detected.
    """
    width, compact_max = layout
    entries: MutableSequence[Entry] = [] if width else deque()
    known: dict[tuple[int, int, bytes], tuple[list[Entry], int, int]] = {}
    before = 0
    while pos < last:
        place = len(entries) % width if width else 0
        stretch = (before, place, data[pos : pos + _STRETCH_BYTES])
        seen = known.get(stretch)
        if seen is None:
            found, end, after = read(data, pos, min(pos + _BEGIN_BYTES, last), before)
            step = end - pos
            if step <= _STRETCH_BYTES:
                if len(known) >= _KNOWN_MAX:
                    known.clear()
                known[stretch] = found, step, after
        else:
            found, step, after = seen
            if width and len(found) >= width and len(entries) > width * compact_max:
                raise ValueError("listpack or ziplist with a duplicate entry")
        before = after
        entries.extend(found)
        pos += step
    return entries, pos, before
