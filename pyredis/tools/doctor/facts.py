"""What the doctor knows about a deployment."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import NamedTuple

from pyredis.tools.cluster.open_slots import Diagnosis
from pyredis.tools.cluster.views import View


@dataclass(eq=False)
class Server:
    """A data node or a Sentinel that has answered."""

    name: str  # host:port, as it was reached
    machine: str  # its IP address; "localhost" for all addresses of this machine
    info: dict[str, str]
    config: dict[str, str] = field(default_factory=dict)  # empty if CONFIG GET is refused
    is_open: bool = False  # whether other machines are served without password or certificate

    @property
    def is_primary(self) -> bool:
        """Whether the server reports the primary role."""
        return self.info.get("role") == "master"

    @property
    def mode(self) -> str:
        """``standalone``, ``sentinel`` or ``cluster``. Valkey has its own name for the field."""
        return self.info.get("redis_mode") or self.info.get("server_mode", "")

    def number(self, name: str) -> int:
        """Return an integer field of INFO, or 0 if the server does not report it."""
        text = self.info.get(name, "")
        return int(text) if text.isdecimal() else 0


@dataclass
class Group:
    """The servers that hold the same data: a replication group, or one shard of a cluster."""

    name: str
    nodes: list[Server] = field(default_factory=list)
    sentinels: list[Server] = field(default_factory=list)
    known_sentinels: int | None = 0  # including unreachable ones; None if the nodes do not say
    quorum: int = 0
    misjudged: list[Server] = field(default_factory=list)  # they answer, but are flagged SDOWN


class OpenSlot(NamedTuple):
    """A slot that some primary is importing or migrating."""

    diagnosis: Diagnosis
    keys: dict[str, int]  # their number, by the address of each primary that has some


@dataclass
class Deployment:
    """Everything that was found from one address."""

    groups: list[Group] = field(default_factory=list)
    is_cluster: bool = False
    views: list[View] = field(default_factory=list)  # of the cluster's nodes that have answered
    open_slots: list[OpenSlot] = field(default_factory=list)
    uncounted_slots: dict[int, str] = field(default_factory=dict)  # the error, by open slot
    unreachable: dict[str, str] = field(default_factory=dict)  # the error, by address
    not_checked: list[str] = field(default_factory=list)  # a sentence for each refused query

    @property
    def nodes(self) -> list[Server]:
        """All data nodes."""
        return list(dict.fromkeys(node for group in self.groups for node in group.nodes))

    @property
    def sentinels(self) -> list[Server]:
        """All Sentinels."""
        return list(dict.fromkeys(each for group in self.groups for each in group.sentinels))
