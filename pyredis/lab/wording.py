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
    if time_us >= US_PER_MS:
        return f"{time_us / US_PER_MS:.0f} ms"
    return f"{time_us / US_PER_MS:.1f} ms"


def counted(count: int, noun: str) -> str:
    """Return a count with its noun, such as "1 write" or "2 writes"."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def listed(names: Iterable[str]) -> str:
    """Join the distinct names, as in "a, b and c"."""
    distinct = list(dict.fromkeys(names))
    if len(distinct) < 2:
        return "".join(distinct)
    return f"{', '.join(distinct[:-1])} and {distinct[-1]}"
