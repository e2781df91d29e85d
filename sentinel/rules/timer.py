"""The main loop: the rules, in the order in which they run (Redis: ``sentinelTimer``).

A *rule* is a function of the group and the current time. It does the work that is due and returns
its next deadline, or ``NEVER``. A rule that changes state on which other rules depend calls
``Group.schedule_rules``, and all rules run again.

Differs from Redis: Redis runs the corresponding steps (``sentinelHandleRedisInstance``) from a
timer. It draws the rate anew at each tick, between 10 and 19 Hz, so that Sentinels drift apart and
rarely split a vote. Here the steps run after an event and at their deadlines, and candidates are
kept apart by their election delays (``election.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyredis.base.timers import NEVER
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.rules.detection import detect_failures
from pyredis.sentinel.rules.election import ask_peers, start_failover, watch_leader
from pyredis.sentinel.rules.failover import STATES
from pyredis.sentinel.rules.manual_failover import OVERRIDES
from pyredis.sentinel.rules.monitoring import maintain_links, send_info_and_hello, update_identities
from pyredis.sentinel.rules.reconfigure import fix_servers

Rule = Callable[[Group, int], int]


def run_failover(group: Group, now_ms: int) -> int:
    """Run the current state of the group's failover, if there is one. Return the next deadline."""
    attempt = group.failover
    if not attempt.is_active:
        return NEVER
    return OVERRIDES.get((attempt.mode, attempt.state), STATES[attempt.state])(group, now_ms)


ALWAYS: Final[tuple[Rule, ...]] = (update_identities, maintain_links, send_info_and_hello)
"""The monitoring rules. They also run in TILT mode, which suspends all others."""

RULES: Final[tuple[Rule, ...]] = (
    detect_failures,
    watch_leader,
    start_failover,
    ask_peers,
    run_failover,
    fix_servers,
    *ALWAYS,
)

_ROUNDS_MAX: Final = 100


def run_rules(group: Group, now_ms: int) -> None:
    """Run the rules until none is due, and store the next deadline in ``group.deadline_ms``."""
    rules = ALWAYS if group.shared.in_tilt else RULES
    for _ in range(_ROUNDS_MAX):
        group.rules_are_due = False
        at_ms = min([rule(group, now_ms) for rule in rules])
        if at_ms > now_ms and not group.rules_are_due:
            group.deadline_ms = at_ms
            return
    raise AssertionError(f"the rules for {group.name} keep waking the group")
