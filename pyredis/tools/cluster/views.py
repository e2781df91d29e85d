"""Parses CLUSTER NODES into each node's view of the cluster, and compares the views.

A cluster has no central state, only the view of each node. A node's own line is more reliable than
other nodes' lines about it: only that line shows its importing and migrating slots, and it lists
the slots that the node actually serves.
"""

from collections import Counter
from collections.abc import Container
from dataclasses import dataclass
from typing import Final

from pyredis.cluster.model.slots import ALL
from pyredis.protocol.client.blocking import Client
from pyredis.protocol.nodes import Line, read_line
from pyredis.tools.console import reading_replies

_BROKEN: Final = frozenset({"fail", "fail?", "noaddr"})


@dataclass
class View:
    """One node's reply to CLUSTER NODES: its own line, and all lines by node ID."""

    myself: Line
    lines: dict[str, Line]

    def owner_of(self, slot: int) -> str:
        """Return the ID of the node that owns a slot in this view, or "" if it is unassigned."""
        return next((line.id for line in self.lines.values() if line.slots >> slot & 1), "")


def read_view(text: str) -> View:
    """Parse a reply to CLUSTER NODES. Raises ValueError."""
    lines = [read_line(line) for line in text.splitlines() if line.strip()]
    myself = next((line for line in lines if "myself" in line.flags), None)
    if myself is None:
        raise ValueError("no line has the flag myself")
    return View(myself, {line.id: line for line in lines})


def query_view(client: Client) -> View:
    """Ask a node for its view, in which its own address is the one that works from here.

    Raises ClientError.
    """
    with reading_replies(client.target.name):
        view = read_view(client.call("CLUSTER", "NODES").decode("utf-8", "replace"))
    view.myself.host = client.target.host
    view.myself.port = client.target.port
    return view


def uncovered(views: list[View]) -> int:
    """Return a bitmask of the slots that no node claims for itself."""
    covered = 0
    for view in views:
        covered |= view.myself.slots
    return ALL & ~covered


def neediest_primary(view: View, absent: Container[str] = ()) -> Line:
    """Return the primary with slots that has the fewest working replicas. There must be one.

    ``absent`` has the IDs of members that are known to be gone, but may not be flagged yet.
    """
    working = [
        line for line in view.lines.values() if not line.flags & _BROKEN and line.id not in absent
    ]
    replicas = Counter(line.primary_id for line in working)
    primaries = (line for line in view.lines.values() if line.slots)
    return min(primaries, key=lambda line: (line not in working, replicas[line.id]))


def disputed(views: list[View]) -> dict[int, list[View]]:
    """Return the slots that several nodes claim for themselves, each with those nodes' views."""
    seen = twice = 0
    for view in views:
        twice |= seen & view.myself.slots
        seen |= view.myself.slots
    return {
        slot: [view for view in views if view.myself.slots >> slot & 1]
        for slot in range(twice.bit_length())
        if twice >> slot & 1
    }
