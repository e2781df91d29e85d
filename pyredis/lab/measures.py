"""The names of what the lab counts and measures."""

from typing import Literal

ClientCounter = Literal[
    "lost-writes",
    "unexplained-writes",
    "unavailable-writes",
    "split-writes",
    "acked",
    "connections",
    "confirmed",
    "lost-confirmed",
    "database-queries",
    "locks",
    "answered",
    "unanswered",
]
"""Counters that exist for each client."""

CounterName = Literal["full-syncs", "partial-syncs", ClientCounter, "double-locks"]
DurationName = Literal["outage", "database-wait"]
"""The longest waiting times of clients, which conditions compare with a duration."""

Measure = Literal[CounterName, DurationName, "checks"]
"""What a run can count or measure."""

PhaseName = Literal["detect", "agree", "elect", "promote", "reconnect", "wait"]
"""A part of an outage; ``story/phases.py`` explains each."""
