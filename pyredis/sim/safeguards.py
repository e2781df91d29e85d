"""Safeguards: what an algorithm does so that faults do no harm, each by its name.

A run can leave some of them out, to show what they are for: ``pyredis lab run FILE --without
NAME``. Nothing in the algorithm asks whether it is to protect itself. A safeguard names the
function that does it, and one that does the same work without the protection. That one takes its
place for the time of a run.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple


class Safeguard(NamedTuple):
    """One protection, and what the code is like without it."""

    name: str
    purpose: str  # one sentence
    place: Any  # the module or class of the function
    function: str
    unprotected: Callable[..., Any]
    also: tuple[tuple[Any, str, Any], ...] = ()  # more replacements: place, name, value


@contextmanager
def without(safeguards: Iterable[Safeguard]) -> Iterator[None]:
    """Leave these out. The whole process does without them until the end of the block."""
    changes = [
        change
        for each in safeguards
        for change in ((each.place, each.function, each.unprotected), *each.also)
    ]
    originals = [(place, name, getattr(place, name)) for place, name, _ in changes]
    try:
        for change in changes:
            setattr(*change)
        yield
    finally:
        for original in reversed(originals):
            setattr(*original)
