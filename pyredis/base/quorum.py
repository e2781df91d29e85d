"""Vote counting for elections: majorities and winners.

Any two majorities share a voter, and each voter votes once per epoch, so an epoch has at most one
winner. Unreachable nodes still count as voters. Otherwise a partitioned minority could declare the
others dead and elect a leader on its own.
"""

from collections import Counter
from collections.abc import Iterable
from typing import Final

EPOCH_CEILING: Final = 1 << 62  # half of the range of the protocol's integers
EPOCH_JUMP_MAX: Final = 1 << 32


def majority(voters: int) -> int:
    """Return the smallest majority of ``voters``: n // 2 + 1. Any two majorities overlap."""
    return voters // 2 + 1


def winner(votes: Iterable[str], needed: int) -> str | None:
    """Return the candidate with the most votes if it has at least ``needed``, otherwise None."""
    for candidate, count in Counter(votes).most_common(1):
        if count >= needed:
            return candidate
    return None


def epoch_limit(known_epoch: int) -> int:
    """Return the largest epoch that one message from the network may advance this node to.

    Redis adopts any epoch, so one message with 2**63 - 1 leaves no epoch for
    later elections. Here any epoch up to the ceiling is accepted, so that a new node can always
    catch up. Beyond the ceiling, using up the range takes a billion messages.
    """
    return max(known_epoch, EPOCH_CEILING) + EPOCH_JUMP_MAX
