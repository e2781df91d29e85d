"""The formatting of times, counts and lists in the lab's sentences."""

import re
from collections.abc import Collection, Iterable
from difflib import get_close_matches
from typing import Final

from pyredis.lab.world.world import US_PER_MS, US_PER_S

_QUOTED_MAX: Final = 60  # characters of a user's word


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


def named_slots(ranges: str) -> str:
    """Name the slots in a text such as "0-0 7-9": "slot 0", or "slots 0 7-9"."""
    ranges = re.sub(r"\b(\d+)-\1\b", r"\1", ranges)
    return f"slot {ranges}" if ranges.isdecimal() else f"slots {ranges}"


def unknown(word: str, noun: str, known: Collection[str]) -> str:
    """Return the message for a word that is none of many: with the nearest one, or else all."""
    nearest = get_close_matches(word[:_QUOTED_MAX].lower(), known, n=1, cutoff=0.7)
    advice = f"did you mean {nearest[0]!r}?" if nearest else f"choose from {', '.join(known)}"
    return f"{word[:_QUOTED_MAX]!r} is not {noun}; {advice}"
