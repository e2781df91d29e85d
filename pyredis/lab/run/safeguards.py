"""Safeguards: named protocol rules that a run can disable to show what they protect against.

``pyredis lab run FILE --without NAME`` disables one. The algorithms contain no switches for this.
Instead, a safeguard names the function that implements the rule and a replacement that lacks it,
and the replacement is patched in for the duration of the run.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Any, NamedTuple

Patch = tuple[Any, str, Any]
"""A replacement: a module or class, the name of its attribute, and the new value."""


class Safeguard(NamedTuple):
    """A protocol rule, and the patch that disables it."""

    name: str
    purpose: str  # one sentence
    place: Any  # the module or class of the function
    function: str
    unprotected: Callable[..., Any]
    also: tuple[Patch, ...] = ()  # more replacements


def without(safeguards: Iterable[Safeguard]) -> AbstractContextManager[None]:
    """Disable these safeguards, in the whole process, for the duration of a ``with`` block."""
    changes: list[Patch] = []
    for each in safeguards:
        changes.append((each.place, each.function, each.unprotected))
        changes += each.also
    return patched(changes)


@contextmanager
def patched(changes: Sequence[Patch]) -> Iterator[None]:
    """Apply these replacements for the duration of a ``with`` block."""
    originals = [(place, name, getattr(place, name)) for place, name, _ in changes]
    try:
        for change in changes:
            setattr(*change)
        yield
    finally:
        for original in reversed(originals):
            setattr(*original)
