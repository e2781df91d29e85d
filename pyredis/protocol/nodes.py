"""The lines of CLUSTER NODES and ``nodes.conf``: a parser, and the file for a new cluster.

    id host:port@bus,name flags primary ping pong epoch link 0-5 7 [6->-id] [9-<-id]

The link state is followed by the node's slots, and in brackets its migrating and importing slots.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, NamedTuple

from pyredis.protocol.hash_slots import SLOTS as SLOTS

BUS_PORT_OFFSET: Final = 10_000  # the default bus port is the client port plus this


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
    bus_port: int = 0
    hostname: str = ""  # the announced host name, if any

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
    address, _, extras = address.partition(",")
    address, _, bus_port = address.partition("@")
    host, _, port = address.rpartition(":")
    line = Line(
        node_id,
        host.strip("[]"),
        int(port),
        frozenset(flags.split(",")),
        "" if primary_id == "-" else primary_id,
        int(epoch),
        is_linked=link == "connected",
        bus_port=int(bus_port or 0),
        hostname=extras.partition(",")[0],
    )
    for place in places:
        if not place.startswith("["):
            line.slots |= read_range(place)
            line.ranges += (place,)
        elif "->-" in place:
            slot, _, target = place.strip("[]").partition("->-")
            line.migrating[int(slot)] = target
        else:
            slot, _, source = place.strip("[]").partition("-<-")
            line.importing[int(slot)] = source
    return line


class InitialNode(NamedTuple):
    """The ID and address of a node in a new cluster."""

    node_id: str
    host: str
    port: int
    hostname: str = ""  # the host name that the node announces, if any


def divide_slots(shard_count: int) -> list[tuple[int, int]]:
    """Divide the slots evenly among shards; return ``(first, last)`` for each."""
    bounds = [number * SLOTS // shard_count for number in range(shard_count + 1)]
    return [(first, end - 1) for first, end in pairwise(bounds)]


def nodes_conf(
    shards: Sequence[Sequence[InitialNode]], own_id: str, *, with_shard_ids: bool = True
) -> str:
    """Return a ``nodes.conf`` with which node ``own_id`` starts as a member of a new cluster.

    The first node of each shard is its primary. The primaries get config epochs 1, 2, ... and equal
    shares of the slots. Shard IDs need Redis 7.2 or later.
    """
    lines = []
    ranges = divide_slots(len(shards))
    for epoch, (shard, (first, last)) in enumerate(zip(shards, ranges, strict=True), 1):
        primary_id = shard[0].node_id
        shard_id = f"shard-id={primary_id[::-1]}" if with_shard_ids else ""
        for node_id, host, port, hostname in shard:
            flags = "slave"
            primary = primary_id
            slots = ""
            if node_id == primary_id:
                flags = "master"
                primary = "-"
                slots = f" {first}-{last}"
            if node_id == own_id:
                flags = f"myself,{flags}"
            address = f"{host}:{port}@{port + BUS_PORT_OFFSET},{hostname},{shard_id}".rstrip(",")
            lines.append(f"{node_id} {address} {flags} {primary} 0 0 {epoch} connected{slots}")
    lines.append(f"vars currentEpoch {len(shards)} lastVoteEpoch 0")
    return "\n".join(lines) + "\n"
