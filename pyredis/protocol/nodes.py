"""A line of CLUSTER NODES, as a client reads it.

    id host:port@bus,name flags primary ping pong epoch link 0-5 7 [6->-id] [9-<-id]

Behind the link are the slots that the node has, and in brackets those that leave or come.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

SLOTS: Final = 16384


@dataclass
class Line:
    """One node, as another one or itself describes it."""

    id: str
    host: str
    port: int
    flags: frozenset[str]
    primary_id: str
    config_epoch: int
    is_linked: bool
    slots: int = 0  # a bit for each
    migrating: dict[int, str] = field(default_factory=dict)  # open slots: the node at the other end
    importing: dict[int, str] = field(default_factory=dict)
    ranges: tuple[str, ...] = ()  # the slots as they were written

    @property
    def address(self) -> str:
        """Where clients reach it."""
        return f"{self.host}:{self.port}"

    @property
    def is_primary(self) -> bool:
        """Whether it has, or could have, slots."""
        return "master" in self.flags

    @property
    def is_member(self) -> bool:
        """Whether it can be asked: it has been met, and has an address."""
        return not self.flags & {"handshake", "noaddr"} and self.port > 0


def read_range(text: str) -> int:
    """The slots of ``7`` or ``0-5``, a bit for each. Raises ValueError."""
    first, _, last = text.partition("-")
    if not 0 <= int(first) <= int(last or first) < SLOTS:
        raise ValueError(text)
    return (2 << int(last or first)) - (1 << int(first))


def read_line(text: str) -> Line:
    """A line of CLUSTER NODES. Raises ValueError."""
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
