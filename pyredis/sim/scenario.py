"""A scenario: the servers, the clients, what happens to them, and what must be true.

Users write scenarios as text; the README of this folder describes the language, and ``parser.py``
reads it. The campaign builds scenarios directly. ``render.py`` turns both into text again.

Actions and conditions are tuples of words, close to what is in the file: easy to compare, to
change (the shrinker does that) and to print.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from pyredis.sim.clients import Load

ORDER: Final = ("<", "<=", ">", ">=")
TEXT: Final = ("contains", "lacks")
OPERATORS: Final = ("==", "!=", *ORDER, *TEXT, "in")
OF_CLIENTS: Final = (
    "lost-writes",
    "unexplained-writes",
    "unavailable-writes",
    "split-writes",
    "acked",
)
"""Counters that exist for each client."""
COUNTERS: Final = ("full-syncs", "partial-syncs", *OF_CLIENTS, "checks")
FAULT_KINDS: Final = (
    *("cut", "partition", "one-way", "kill", "power-off", "stop", "pause", "clock", "slow-disk"),
    "promote",
)
OPERATIONS: Final[dict[str, tuple[str, ...]]] = {
    "reshard": ("SLOTS", "to", "NODE"),
    "abort": ("SLOTS",),
    "fix": (),
    "add-node": ("NODE",),
    "add-replica": ("NODE", "to", "NODE"),
    "del-node": ("NODE",),
    "repair": (),
}
"""What an operator does with a cluster, and the arguments: see ``cluster/lab/operator.py``."""
CHECKS: Final = (
    *("equal-data", "same-stream", "wait", "lost-write", "full-sync", "restart", "defect"),
    *("takeover", "down", "client"),
)
"""The kinds of checks that are made in every run: see ``checkers.py``."""
GROUP_CHECKS: Final = (
    *("vote", "leader", "config-epoch", "quorum", "false-alarm", "split-vote", "choice"),
    *("candidacy", "failover-time", "liveness", "agreement"),
)
"""Those that are made where there are Sentinels, too: see ``sentinel/lab/checks.py``."""
CLUSTER_CHECKS: Final = (
    *("vote", "winner", "epoch", "minority", "replaced", "false-alarm", "choice"),
    *("failover-time", "moved-write", "whole-move", "one-owner", "served", "agreement", "repair"),
)
"""Those that are made in a cluster, too: see ``cluster/lab/checks.py``."""


class ScenarioError(Exception):
    """A scenario file has a mistake. The text names the file and the line."""


@dataclass(frozen=True, slots=True)
class Step:
    """An action at a time. ``words`` are those of the file, with names resolved.

    A command is ``("command", node, label, argument, ...)``. A partition is
    ``("block", sources, targets)`` for one way and ``("partition", ones, others)`` for both ways,
    with commas between the names. Times are in microseconds.
    """

    time_us: int
    words: tuple[str, ...]
    line: int = 0


@dataclass(frozen=True, slots=True)
class Directive:
    """A line of a node's configuration file."""

    node: str
    text: str
    line: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class Faults:
    """A block of random faults."""

    kinds: tuple[str, ...]
    every_us: tuple[int, int]  # the shortest and the longest time from one fault to the next
    start_us: int
    end_us: int
    last_us: tuple[int, int]  # how long a fault lasts
    nodes: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Expectation:
    """A condition that must hold: at one time, soon (``within_us``), or always (``until_us``).

    Without ``time_us`` it must hold at the end of the run.
    """

    words: tuple[str, ...]
    time_us: int | None = None
    within_us: int | None = None
    until_us: int | None = None
    line: int = 0


@dataclass(frozen=True, slots=True)
class Scenario:
    """All statements of a file."""

    source: str
    title: str = ""
    nodes: tuple[str, ...] = ()  # servers with data
    sentinels: tuple[str, ...] = ()
    config: tuple[Directive, ...] = ()
    network: tuple[tuple[str, ...], ...] = ()
    loads: tuple[Load, ...] = ()
    steps: tuple[Step, ...] = ()
    faults: tuple[Faults, ...] = ()
    expectations: tuple[Expectation, ...] = ()
    end_us: int = 0
    is_cluster: bool = False  # the servers are nodes of a cluster
    shards: tuple[tuple[str, ...], ...] = ()  # those that it has from the beginning

    @property
    def kind(self) -> str:
        """The kind of servers that is needed beyond plain ones; "" if none is."""
        if self.is_cluster:
            return "cluster"
        return "sentinels" if self.sentinels else ""

    @property
    def machines(self) -> tuple[str, ...]:
        """All servers."""
        return self.nodes + self.sentinels

    def directives(self, node: str) -> list[str]:
        """The lines of a node's configuration file."""
        return [each.text for each in self.config if each.node == node]

    def judged_by_itself(self) -> set[str]:
        """The servers that it expects to be down, and the clients whose writes it counts."""
        names: set[str] = set()
        for first, *rest in (each.words for each in self.expectations):
            if first == "down":
                names.add(rest[0])
            elif first == "acked":
                names.update([rest[1]] if rest[0] == "of" else [load.name for load in self.loads])
        return names
