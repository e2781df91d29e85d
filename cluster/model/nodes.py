"""What this node knows about another node (``clusterNode`` in Redis).

A ``Peer`` is a peer address with our outbound link to it. It is a ``Handshake`` until the peer's
node ID is known, and a ``KnownNode`` afterwards.

``ping_pending_since_ms`` corresponds to ``ping-sent`` in CLUSTER NODES: the time of the oldest
unanswered PING. One ``cluster-node-timeout`` later the node is flagged PFAIL (``rules/health.py``).
*Voters* are the primaries that own slots.

Times are on the monotonic clock, and None if the event has not happened.
"""

from enum import Enum
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.messages import Header, PingExtension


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
        self.ping_pending_since_ms: int | None = None  # since when a PONG is outstanding

    @property
    def is_connected(self) -> bool:
        """Whether our outbound link is open."""
        return self.link is not None and self.link.is_open


class Handshake(Peer):
    """A peer whose node ID is not known yet. Its ``id`` is random, and only for display."""

    def __init__(
        self, node_id: str, host: str, port: int, bus_port: int, end_ms: int, *, sends_meet: bool
    ) -> None:
        super().__init__(node_id, host, port, bus_port)
        self.end_ms = end_ms  # when the handshake times out
        self.sends_meet = sends_meet  # send MEET instead of PING, so that the peer adds us


class KnownNode(Peer):
    """A member of the cluster."""

    def __init__(self, node_id: str, host: str = "", port: int = 0, bus_port: int = 0) -> None:
        # Identity and address (members.py)
        super().__init__(node_id, host, port, bus_port)
        self.raw_id = node_id.encode("latin-1")
        self.other_port = 0  # the plaintext client port with tls-cluster, otherwise the TLS port
        self.hostname = ""
        self.human_name = ""
        self.shard_id = ""

        # Role (roles.py)
        self.is_replica = False
        self.primary: KnownNode | None = None  # also None for a replica of an unknown node
        self.former_primary: KnownNode | None = None  # its primary before its last change of role
        self.no_failover = False  # the nofailover flag

        # Epochs (written only by epochs.py)
        self.config_epoch = 0
        self.current_epoch = 0  # the largest current epoch that this node has sent

        # Slots (claims.py; ``slots`` is written only by table.py)
        self.slots = 0  # the bitmap of the slots that this node owns in our view
        self.released = 0  # the slots that it owns in our view, but no longer claims itself
        self._rendered: dict[object, tuple[int, Any]] = {}  # by function: slots, result

        # Its latest messages (dispatch.py)
        self.inbound: Link | None = None  # its link to us
        self.header: Header | None = None
        self.checked_version: int | None = None  # the version of our view that it agreed with
        self.offset = 0  # its replication offset
        self.supports_extensions = False
        self.ping_extensions: tuple[PingExtension, ...] = ()
        self.is_pyredis = False  # according to its last message
        self.pong_ms: int | None = None  # its last PONG, to us or according to gossip
        self.last_message_ms: int | None = None  # its last message of any type

        # Failure detection (health.py)
        self.health = Health.OK
        self.health_since_ms = 0
        self.failure_reports: dict[str, int] = {}  # a primary's ID -> time received

        # Our last vote for one of its replicas (votes.py, rule 4)
        self.voted_ms: int | None = None

        # Replica migration (replica_migration.py)
        self.had_replicas = False

    def silent_since_ms(self) -> int | None:
        """Return since when the node has been silent with a PING pending; None if none is.

        Any message ends the silence, because a PONG can be stuck behind heavy Pub/Sub traffic.
        """
        if self.ping_pending_since_ms is None or self.last_message_ms is None:
            return self.ping_pending_since_ms
        return max(self.ping_pending_since_ms, self.last_message_ms)

    def has_answered_since(self, since_ms: int) -> bool:
        """Return whether its last PONG is from ``since_ms`` or later."""
        return self.pong_ms is not None and self.pong_ms >= since_ms

    def shares_shard_id(self, other: KnownNode) -> bool:
        """Return whether both nodes have announced the same shard ID. Redis 7.0 has none."""
        return self.shard_id != "" and self.shard_id == other.shard_id

    def is_successor_of(self, other: KnownNode) -> bool:
        """Return whether this node is the primary of the shard that ``other`` has or had."""
        is_same_shard = self.former_primary is other or self.shares_shard_id(other)
        return is_same_shard and self is not other and not self.is_replica

    def rename(self, node_id: str) -> None:
        """Change the node ID, for CLUSTER RESET HARD."""
        self.id = node_id
        self.raw_id = node_id.encode("latin-1")

    @property
    def claimed(self) -> int:
        """The node's slots without those it has released."""
        return self.slots & ~self.released

    def outranks(self, config_epoch: int, slots: int) -> bool:
        """Return whether the node claims any of ``slots`` with a larger config epoch."""
        return self.config_epoch > config_epoch and bool(self.claimed & slots)

    def render_slots[T](self, render: Callable[[int], T]) -> T:
        """Return ``render(self.slots)``, which is computed again only after the slots change."""
        cached = self._rendered.get(render)
        if cached is None or cached[0] != self.slots:
            cached = self._rendered[render] = self.slots, render(self.slots)
        result: T = cached[1]
        return result

    @property
    def is_voter(self) -> bool:
        """Whether the node is a primary with slots, whose vote counts."""
        return self.slots != 0

    @property
    def shard(self) -> KnownNode:
        """The primary of the node's shard; the node itself if it has no known primary."""
        return self if self.primary is None else self.primary
