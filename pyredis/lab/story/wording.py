"""The formatting of times, counts and lists in the sentences of a story."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.story.format import Event

_LAST_STEPS: Final = 3


def duration(time_us: int) -> str:
    """Format a duration, such as "0.4 ms", "15 ms" or "1.2 s"."""
    if not time_us:
        return "0 ms"
    if time_us >= 1000 * US_PER_S:
        return f"{time_us / US_PER_S:.0f} s"
    if time_us >= US_PER_S:
        return f"{time_us / US_PER_S:.1f} s"
    return f"{time_us / US_PER_MS:.{0 if time_us >= US_PER_MS else 1}f} ms"


def counted(count: int, noun: str) -> str:
    """Return a count with its noun, such as "1 write" or "2 writes"."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def listed(names: Iterable[str]) -> str:
    """Join the distinct names, as in "a, b and c"."""
    *first, last = dict.fromkeys(names) or ("",)
    return f"{', '.join(first)} and {last}" if first else last


def quoted(step: Event, with_time: bool = False) -> str:
    """Return a step's action in quotes, perhaps with its time: "'kill n1' at 5 s"."""
    return f"'{step['action']}'" + (f" at {step['time'] / US_PER_S:g} s" if with_time else "")


def after(events: Iterable[Event]) -> str:
    """Return ", after" and the last few steps among these events, or "". It claims no cause."""
    steps = [each for each in events if each["type"] == "fault"][-_LAST_STEPS:]
    return f", after {listed(map(quoted, steps))}" if steps else ""
