"""Work that can be interrupted, so that a large document does not hold up the server.

A function that returns ``Work`` is a generator, which does nothing until it is iterated. It yields
wherever it can pause. During a pause, other documents may be added and removed, but no query runs.
So the clock decides only when a document is indexed, and never what a query finds.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

type Work = Iterator[None]

_PIECE_NS: Final = 10_000_000
_GROUP: Final = 32


def in_groups[T](items: Iterable[T]) -> Iterator[list[T]]:
    """Yield the items in short lists. A pause after each word would cost more than the word."""
    rest = iter(items)
    while group := list(islice(rest, _GROUP)):
        yield group


def do_piece(work: Work, clock_ns: Callable[[], int]) -> bool:
    """Continue some work for about 10 ms at most. Return whether it is finished."""
    end_ns = clock_ns() + _PIECE_NS
    return all(clock_ns() < end_ns for _ in work)
