"""The formatting of times, counts and lists in the lab's sentences."""

from __future__ import annotations

from collections.abc import Iterable

from pyredis.lab.world.world import US_PER_MS, US_PER_S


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
