"""How close together some words are in a document, given the ascending positions of each.

The *slop* of an occurrence of the words is the number of other words among them. A phrase is an
occurrence in order with the slop 0.

Source: Manning, Raghavan and Schütze, sections 2.4.2 and 7.2.2.
"""

from __future__ import annotations

import heapq
import math
from bisect import bisect_right
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple


class Proximity(NamedTuple):
    """A condition on the positions of words. A ``slop`` of None allows any distance."""

    slop: int | None = None
    is_in_order: bool = False

    @property
    def is_restrictive(self) -> bool:
        """Whether any positions can fail the condition."""
        return self.slop is not None or self.is_in_order

    def holds(self, words: Sequence[Sequence[int]]) -> bool:
        """Return whether the words, each with at least one position, satisfy the condition."""
        if len(words) < 2:
            return True
        width = _narrowest_in_order(words) if self.is_in_order else _narrowest(words)
        return width is not None and (self.slop is None or width - (len(words) - 1) <= self.slop)


def spread(words: Sequence[Sequence[int]]) -> int:
    """Return the Euclidean norm of the least distances between successive words, rounded down."""
    return math.isqrt(sum(_narrowest(pair) ** 2 for pair in pairwise(words)))


def _narrowest(words: Sequence[Sequence[int]]) -> int:
    """Return the least distance from the first to the last position of a window with all words.

    The window has one position of each word. Only advancing the leftmost can make it narrower.
    """
    following = [iter(positions) for positions in words]
    window = sorted((next(positions), word) for word, positions in enumerate(following))
    right, _ = window[-1]
    widths = []
    while True:
        left, word = window[0]
        widths.append(right - left)
        position = next(following[word], None)
        if position is None:
            return min(widths)
        heapq.heapreplace(window, (position, word))
        right = max(right, position)


def _narrowest_in_order(words: Sequence[Sequence[int]]) -> int | None:
    """Like ``_narrowest``, but each word must follow the previous one; None if they never do."""
    # This maps the end of each occurrence of the words so far to its latest possible start.
    starts = {position: position for position in words[0]}
    for positions in words[1:]:
        extended = {}
        for end, start in starts.items():
            following = bisect_right(positions, end)
            if following < len(positions):
                extended[positions[following]] = start
        starts = extended
    return min((end - start for end, start in starts.items()), default=None)
