"""Vote counting for elections: majorities, winners and split votes.

Any two majorities share a voter, and each voter votes once per epoch, so an epoch has at most one
winner. Unreachable nodes still count as voters. Otherwise a partitioned minority could declare the
others dead and elect a leader on its own.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable


def majority(voters: int) -> int:
    """Return the smallest majority of ``voters``: n // 2 + 1. Any two majorities overlap."""
    return voters // 2 + 1


def winner(votes: Iterable[str], needed: int) -> str | None:
    """Return the candidate with the most votes if it has at least ``needed``, otherwise None."""
    for candidate, count in Counter(votes).most_common(1):
        if count >= needed:
            return candidate
    return None


def is_split(votes: Iterable[str], outstanding: int, needed: int) -> bool:
    """Return whether no candidate can reach ``needed``, even with all ``outstanding`` votes."""
    return max(Counter(votes).values(), default=0) + outstanding < needed
