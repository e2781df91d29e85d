"""What the nodes of a cluster say of it, each for itself: CLUSTER NODES, read into values.

There is no other truth about a cluster than what its nodes believe. What a node says of itself
counts more than what others say of it: only its own line has its open slots, and its slots are
those that it serves.
"""

from __future__ import annotations

from dataclasses import dataclass

from cluster.slots import ALL
from pyredis.protocol.nodes import Line, read_line


@dataclass
class View:
    """What one node says: of itself, and of all."""

    myself: Line
    lines: dict[str, Line]

    def owner_of(self, slot: int) -> str:
        """The id of the node that has a slot, as this one believes; empty if none."""
        return next((line.id for line in self.lines.values() if line.slots >> slot & 1), "")


def read_view(text: str) -> View:
    """The reply to CLUSTER NODES. Raises ValueError."""
    lines = [read_line(line) for line in text.splitlines() if line.strip()]
    myself = next((line for line in lines if "myself" in line.flags), None)
    if myself is None:
        raise ValueError("no line is about the node itself")
    return View(myself, {line.id: line for line in lines})


def uncovered(views: list[View]) -> int:
    """The slots that no node says it has."""
    covered = 0
    for view in views:
        covered |= view.myself.slots
    return ALL & ~covered


def disputed(views: list[View]) -> dict[int, list[View]]:
    """Slots that several nodes say they have; and who does."""
    seen = twice = 0
    for view in views:
        twice |= seen & view.myself.slots
        seen |= view.myself.slots
    return {
        slot: [view for view in views if view.myself.slots >> slot & 1]
        for slot in range(twice.bit_length())
        if twice >> slot & 1
    }
