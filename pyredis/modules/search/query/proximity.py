"""How close together some words are in a document, given the ascending positions of each.

The *slop* of an occurrence of the words is the number of other words among them. A phrase is an
occurrence in order with the slop 0.

Source: Manning, Raghavan and Schütze, sections 2.4.2 and 7.2.2.
"""

import heapq
from bisect import bisect_right
from collections.abc import Sequence
from typing import NamedTuple

from pyredis.modules.search.limits import QueryLimits


class Proximity(NamedTuple):
    """A condition on the positions of words. A ``slop`` of None allows any distance."""

    slop: int | None = None
    is_in_order: bool = False

    @property
    def is_restrictive(self) -> bool:
        """Whether any positions can fail the condition."""
        return self.slop is not None or self.is_in_order

    def holds(self, words: Sequence[Sequence[int]], limits: QueryLimits) -> bool:
        """Return whether the words, each with at least one position, satisfy the condition."""
        if len(words) < 2:
            return True
        narrowest = _narrowest_in_order if self.is_in_order else _narrowest
        width = narrowest(words, limits)
        return width is not None and (self.slop is None or width - (len(words) - 1) <= self.slop)


def least_distance(first: Sequence[int], second: Sequence[int], limits: QueryLimits) -> int:
    """Return the distance of the closest occurrences of two words."""
    least = abs(first[0] - second[0])
    for position in first:
        limits.check_time()
        following = bisect_right(second, position)
        if following > 0 and position - second[following - 1] < least:
            least = position - second[following - 1]
        if following < len(second) and second[following] - position < least:
            least = second[following] - position
    return least


def _narrowest(words: Sequence[Sequence[int]], limits: QueryLimits) -> int:
    """Return the least distance from the first to the last position of a window with all words.

    The window has one position of each word. Only advancing the leftmost can make it narrower.
    """
    following = [iter(positions) for positions in words]
    window = sorted((next(positions), word) for word, positions in enumerate(following))
    right, _ = window[-1]
    widths = []
    while True:
        limits.check_time()
        left, word = window[0]
        widths.append(right - left)
        position = next(following[word], None)
        if position is None:
            return min(widths)
        heapq.heapreplace(window, (position, word))
        right = max(right, position)


def _narrowest_in_order(words: Sequence[Sequence[int]], limits: QueryLimits) -> int | None:
    """Like ``_narrowest``, but each word must follow the previous one; None if they never do."""
    # This maps the end of each occurrence of the words so far to its latest possible start.
    starts = {position: position for position in words[0]}
    for positions in words[1:]:
        extended = {}
        for end, start in starts.items():
            limits.check_time()
            following = bisect_right(positions, end)
            if following < len(positions):
                extended[positions[following]] = start
        starts = extended
    return min((end - start for end, start in starts.items()), default=None)
