"""A client-side parser for the lines of CLUSTER NODES.

    id host:port@bus,name flags primary ping pong epoch link 0-5 7 [6->-id] [9-<-id]

The link state is followed by the node's slots, and in brackets its migrating and importing slots.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

SLOTS: Final = 16384


@dataclass
class Line:
    """One node, as described by a line of CLUSTER NODES."""

    id: str
    host: str
    port: int
    flags: frozenset[str]
    primary_id: str
    config_epoch: int
    is_linked: bool
    slots: int = 0  # a bitmap, one bit per slot
    migrating: dict[int, str] = field(default_factory=dict)  # open slots: the node at the other end
    importing: dict[int, str] = field(default_factory=dict)
    ranges: tuple[str, ...] = ()  # the slots as they were written

    @property
    def address(self) -> str:
        """The ``host:port`` address for clients."""
        return f"{self.host}:{self.port}"

    @property
    def is_primary(self) -> bool:
        """Whether the node has the ``master`` flag."""
        return "master" in self.flags

    @property
    def is_member(self) -> bool:
        """Whether the node has completed its handshake and has an address to connect to."""
        return not self.flags & {"handshake", "noaddr"} and self.port > 0


def read_range(text: str) -> int:
    """Parse ``7`` or ``0-5`` into a slot bitmap. Raises ValueError if it is invalid."""
    first, _, last = text.partition("-")
    if not 0 <= int(first) <= int(last or first) < SLOTS:
        raise ValueError(text)
    return (2 << int(last or first)) - (1 << int(first))


def read_line(text: str) -> Line:
    """Parse one line of CLUSTER NODES. Raises ValueError if it is malformed."""
    node_id, address, flags, primary_id, _, _, epoch, link, *places = text.split()
    host, _, port = address.split(",")[0].partition("@")[0].rpartition(":")
    line = Line(
        node_id,
        host.strip("[]"),
        int(port),
        frozenset(flags.split(",")),
        "" if primary_id == "-" else primary_id,
        int(epoch),
        link == "connected",
    )
    for place in places:
        if not place.startswith("["):
            line.slots |= read_range(place)
            line.ranges += (place,)
            continue
        slot, arrow, other = place.strip("[]").partition("->-" if "->-" in place else "-<-")
        (line.migrating if arrow == "->-" else line.importing)[int(slot)] = other
    return line
