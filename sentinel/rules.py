"""All rules for a group, in the order in which they are applied.

A rule does what is due and returns when it wants to be called again. If one of them changes what
another has looked at already, it wakes the group, and all are asked once more.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from sentinel.corrections import correct
from sentinel.election import ask, start_failover, watch_leader
from sentinel.failover import advance
from sentinel.group import Group
from sentinel.health import judge
from sentinel.upkeep import keep_identities, keep_links, listen

Rule = Callable[[Group, int], int]

ALWAYS: Final[tuple[Rule, ...]] = (keep_identities, keep_links, listen)
"""What goes on even in TILT: looking and listening."""

RULES: Final[tuple[Rule, ...]] = (
    judge,
    watch_leader,
    start_failover,
    ask,
    advance,
    correct,
    *ALWAYS,
)

_ROUNDS_MAX: Final = 100


def tend(group: Group, now_ms: int) -> None:
    """Apply the rules until none is due; ``group.tend_ms`` is when to come again."""
    rules = ALWAYS if group.shared.in_tilt else RULES
    for _ in range(_ROUNDS_MAX):
        group.is_awake = False
        at_ms = min([rule(group, now_ms) for rule in rules])
        if at_ms > now_ms and not group.is_awake:
            group.tend_ms = at_ms
            return
    raise AssertionError(f"the rules for {group.name} do not come to rest")
