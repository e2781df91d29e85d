"""What this node knows about another node (``clusterNode`` in Redis).

A ``Peer`` is a peer address with our outbound link to it. It is a ``Handshake`` until the peer's
node ID is known, and a ``KnownNode`` afterwards.

``ping_pending_since_ms`` corresponds to ``ping-sent`` in CLUSTER NODES: the time of the oldest
unanswered PING, or of the loss of the link if that came first. One ``cluster-node-timeout`` later
the node is flagged PFAIL (``health.py``). *Voters* are the primaries that own slots.
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, Any, Final, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.messages import Extension, Header

T = TypeVar("T")

LONG_AGO: Final = -(1 << 62)


class Health(Enum):
    """A node's failure state. The values are the flags in CLUSTER NODES."""

    OK = ""
    PFAIL = "fail?"
    FAIL = "fail"


class Peer:
    """A peer address and our outbound link to it: the base of ``Handshake`` and ``KnownNode``."""

    def __init__(self, node_id: str, host: str, port: int, bus_port: int) -> None:
        self.id = node_id
        self.host = host  # empty if the address is not known, or wrong
        self.port = port  # the client port; the TLS port with tls-cluster
        self.bus_port = bus_port
        self.link: Link | None = None  # our outbound link
        self.link_lost_ms = LONG_AGO  # when the link was lost; the reconnect backoff starts here
        self.last_attempt_ms = LONG_AGO  # the last connection attempt
        self.ping_pending_since_ms: int | None = None  # since when a PONG is outstanding
        self.due_ms = 0  # the next deadline of its rules: see timers.py

    @property
    def is_connected(self) -> bool:
        """Whether our outbound link is open."""
        return self.link is not None and self.link.is_open


class Handshake(Peer):
    """A peer whose node ID is not known yet. Its ``id`` is random, and only for display."""

    def __init__(
        self, node_id: str, host: str, port: int, bus_port: int, end_ms: int, sends_meet: bool
    ) -> None:
        super().__init__(node_id, host, port, bus_port)
        self.end_ms = end_ms  # when the handshake times out
        self.sends_meet = sends_meet  # send MEET instead of PING, so that the peer adds us
        self.last_ping_ms = LONG_AGO


class KnownNode(Peer):
    """A member of the cluster."""

    def __init__(self, node_id: str, host: str = "", port: int = 0, bus_port: int = 0) -> None:
        super().__init__(node_id, host, port, bus_port)
        self.raw_id = node_id.encode("latin-1")
        self.other_port = 0  # the plaintext client port with tls-cluster, otherwise the TLS port
        self.hostname = ""
        self.uses_hostname = False  # the next connection attempt uses the host name
        self.human_name = ""
        self.shard_id = ""
        # Its role
        self.is_replica = False
        self.primary: KnownNode | None = (
            None  # None for a primary, and for a replica of an unknown node
        )
        self.had_replicas = False  # a possible target of replica migration: see spares.py
        self.no_failover = False  # the nofailover flag
        self.config_epoch = 0
        self.slots = 0  # what it owns in our view
        self._rendered: dict[object, tuple[int, Any]] = {}  # by function: slots, result
        self.released = 0  # those of its slots that its own header no longer claims
        self.imported_slots = 0  # slots that we have just imported from it: see claims.py
        self.imported_ms = LONG_AGO  # when the last of them came
        self.current_epoch = 0  # the largest epoch that it has sent
        self.offset = 0
        self.offset_ms = LONG_AGO  # when that replication offset was received
        # Its messages
        self.header: Header | None = None
        self.checked_version = -1  # the version of our view that its last profile agreed with
        self.demotion_seen_ms: int | None = (
            None  # since when it owns slots but claims to be a replica
        )
        self.supports_extensions = False
        self.is_pyredis: bool | None = None  # None until a message from the node has arrived
        self.extensions: tuple[Extension, ...] = ()  # the last that it sent
        self.inbound: Link | None = None  # its link to us
        # Its health
        self.pong_ms = LONG_AGO  # its last PONG, to us or according to gossip
        self.last_message_ms = LONG_AGO  # its last message of any type
        self.health = Health.OK
        self.health_since_ms = 0
        self.polled_ms = 0  # when we last asked others about it
        self.failure_reports: dict[str, int] = {}  # failure reports: voter ID -> time received
        self.orphaned_ms: int | None = None  # since when it lacks a replica that we could be
        self.voted_ms = LONG_AGO  # when we last voted for a replica of this primary, and for whom
        self.voted_for = ""

    def rename(self, node_id: str) -> None:
        """Change the node ID, for CLUSTER RESET HARD."""
        self.id, self.raw_id = node_id, node_id.encode("latin-1")

    @property
    def claimed(self) -> int:
        """The node's slots without those it has released. Only these are passed on or inherited."""
        return self.slots & ~self.released

    def render_slots(self, render: Callable[[int], T]) -> T:
        """Return ``render(self.slots)``, which is computed again only after the slots change."""
        cached = self._rendered.get(render)
        if cached is None or cached[0] != self.slots:
            cached = self._rendered[render] = self.slots, render(self.slots)
        result: T = cached[1]
        return result

    @property
    def is_voter(self) -> bool:
        """Whether the node is a primary with slots, whose failure reports and votes count."""
        return self.slots != 0

    @property
    def shard(self) -> KnownNode:
        """The primary of the node's shard; the node itself if it has no known primary."""
        return self if self.primary is None else self.primary
