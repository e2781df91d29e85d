"""One node's view of the cluster: the state that all rules read and change.

A cluster has no authoritative state, only the view of each node. ``Cluster`` holds that view, like
``clusterState`` in Redis. The rules are functions in other modules that take it as an argument.

``version`` is incremented on every change of roles, slots, epochs or the cluster state, so that
values derived from them can be cached.
"""

from collections import deque
from collections.abc import Callable, Iterable
from hashlib import sha1
from random import Random
from typing import TYPE_CHECKING, Protocol

from pyredis.base.interfaces.machine import Log
from pyredis.base.timers import NEVER
from pyredis.cluster.model.actions import Action, DropKeys, RoutesChanged
from pyredis.cluster.model.bus import Bus, Link
from pyredis.cluster.model.events import (
    ClusterDecision,
    ElectionWon,
    VoteGranted,
    VoteReceived,
    VoteRefused,
)
from pyredis.cluster.model.failover import Election, ManualFailover, Obstacle
from pyredis.cluster.model.messages import (
    EXT_DATA,
    MYSELF,
    NOFAILOVER,
    PAUSED,
    PRIMARY,
    PYREDIS,
    REPLICA,
    Body,
    Header,
    Message,
)
from pyredis.cluster.model.nodes import Handshake, Health, KnownNode, Peer
from pyredis.cluster.model.slots import contains, of
from pyredis.cluster.model.table import SlotTable
from pyredis.protocol.nodes import BUS_PORT_OFFSET

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Send
    from pyredis.base.log_levels import LogLevel
    from pyredis.cluster.model.attachment import Extension
    from pyredis.config.config import Config

_SECRET_BYTES = 20
RECENT_VOTES_MAX = 50
SAVE_DELAY_MS = 500
"""The longest delay before saving a current epoch in which this node has not voted."""

SYNC_DELAY_MS = 500
"""The delay between a write of ``nodes.conf`` that is not urgent and its durable repetition."""

SAVE_RETRY_MS = 1000
"""When to try again after ``nodes.conf`` could not be written."""


class ServerQueries(Protocol):
    """The queries that the cluster state machine makes of its data node."""

    def wall_ms(self) -> int:
        """Return the wall clock as Unix time in milliseconds. It may jump."""

    def offset(self) -> int:
        """Return the replication offset; 0 on a replica that has no usable data."""

    def guard_state(self) -> str:
        """Return what ``startup-guard`` does on this primary; "" if it refuses nobody."""

    def has_streamed_since(self, time_ms: int) -> bool:
        """Return whether this replica's link is up, and has had data since that time."""

    def silence_ms(self) -> int | None:
        """Return how long this replica's primary has been silent; None if it was never reached."""

    def is_loading(self) -> bool:
        """Return whether the dataset is still being loaded."""

    def slots_with_keys(self) -> int:
        """Return the bitmap of the slots that have at least one key on this node."""

    def count_keys(self, slot: int) -> int:
        """Return the number of keys that this node has in ``slot``."""

    def keys_in_slot(self, slot: int, count: int) -> list[bytes]:
        """Return up to ``count`` keys of ``slot``."""

    def send_buffer(self, link: int) -> tuple[int, int]:
        """Return the allocated and the used bytes of a bus link's send buffer."""


class Cluster:
    """This node's view of the cluster. Sets of slots are integer bitmaps (``slots.py``)."""

    def __init__(
        self,
        settings: Config,
        rng: Random,
        server: ServerQueries,
        random_bytes: Callable[[int], bytes] | None = None,
    ) -> None:
        # Inputs and outputs of a step (machine.py)
        self.settings = settings
        self.rng = rng
        self.server = server
        self.now_ms = 0  # the time of the current step, on the monotonic clock
        self.actions: list[Action] = []
        self.bus = Bus(self.actions, server.wall_ms)
        self.extensions: list[Extension] = []  # the selected extensions

        # Membership (members.py)
        self.myself = KnownNode(self.new_id())
        self.myself.shard_id = self.new_id()
        self.nodes: dict[str, KnownNode] = {self.myself.id: self.myself}
        self.handshakes: dict[str, Handshake] = {}
        self.forgotten: dict[str, int] = {}  # banned node ID -> end of the ban
        # The nodes log in to each other with a password. Each node chooses its own, and all adopt
        # the smallest that they hear of.
        self._entropy = int.from_bytes((random_bytes or rng.randbytes)(_SECRET_BYTES), "little")
        self.internal_secret = self.new_secret()

        # Failure detection (health.py)
        self.pfail_nodes: list[KnownNode] = []
        self.fail_nodes: list[KnownNode] = []

        # Epochs (written only by epochs.py)
        self.current_epoch = 0  # currentEpoch: the largest election number seen
        self.last_vote_epoch = 0  # lastVoteEpoch: the epoch of our last vote
        self.voted_for: str | None = None  # the node that got our last vote; not kept on disk

        # Elections (votes.py, election.py, manual_failover.py)
        self.election: Election | None = None  # our own candidacy
        self.manual_failover = ManualFailover()
        self.recent_votes: deque[str] = deque(maxlen=RECENT_VOTES_MAX)  # for CLUSTER WHY
        self.last_win = ""  # the last election that this node has won, for CLUSTER WHY
        self.obstacle: Obstacle | None = None  # the obstacle that was logged last (obstacles.py)
        self.obstacle_logged_ms = 0

        # Slots (claims.py; owners change only through ``assign``)
        self.table = SlotTable()
        # The slots in transit: they are moving, or we have left their shard, so our keys
        # in them may be only a copy. If we restart or are promoted, we delete those keys unless
        # we own the slots. nodes.conf keeps this bitmap.
        self.transit_slots = 0
        # These slots were imported atomically, and perhaps nobody has heard our claim to them yet.
        self.unheard_slots = 0
        self.arriving_slots = 0  # on a replica: the slots that its primary is importing atomically
        # on a replica: the slots whose import is complete, but whose claim it has not seen
        self.delivered_slots = 0
        # on a replica: the slots that its primary has trimmed before the replica saw a claim to
        # them
        self.trimmed_slots = 0
        self.migrating: dict[int, KnownNode] = {}  # MIGRATING slot -> target
        self.importing: dict[int, KnownNode] = {}  # IMPORTING slot -> source

        # Whether clients are served (availability.py)
        self.is_ok = False  # cluster_state
        self.writable_ms = 0  # the end of the delay after the start
        self.minority_ms: int | None = None  # when it last reached no majority of the voters

        # Periodic and pending work (cron.py)
        self.cron_runs = 0
        self.orphaned_ms: dict[KnownNode, int] = {}  # since when a primary has no replica
        self.must_announce = False  # whether to broadcast a PONG before this step ends
        self.rules_are_due = True  # see ``schedule_rules``

        # Change tracking, and writes of nodes.conf (``changed`` and ``save``)
        self.version = 0
        self.save_at_ms = NEVER
        self.sync_at_ms = NEVER  # when to fsync an unsynced write
        self.must_sync = False  # whether the next write needs an fsync
        self.after_save: dict[int, Send] = {}  # link -> vote to send once it is on disk
        self._header: Header | None = None
        self._header_version = 0  # the ``version`` that ``_header`` describes

    def new_id(self) -> str:
        """Return a random node or shard ID of 40 hexadecimal digits."""
        return f"{self.rng.getrandbits(160):040x}"

    def new_secret(self, salt: str = "") -> bytes:
        """Return an internal secret that no other node can compute; each salt gives another."""
        return sha1(f"{self._entropy}{salt}".encode()).hexdigest().encode()

    # Time

    @property
    def node_timeout_ms(self) -> int:
        """How long a node may leave a PING unanswered: ``cluster-node-timeout``."""
        return self.settings.cluster_node_timeout

    def schedule_rules(self) -> None:
        """Make ``cron.after_change`` run before this step ends (``clusterDoBeforeSleep``)."""
        self.rules_are_due = True

    def wall_clock_offset_ms(self) -> int:
        """Return the offset that converts a monotonic time to wall-clock time."""
        return self.server.wall_ms() - self.now_ms

    # Changes

    def changed(self, *, is_urgent: bool = False) -> None:
        """Record a change of roles, slots or epochs: increment ``version`` and schedule a save.

        Votes and epochs are urgent: they must be on disk before a message contains them.
        """
        self.version += 1
        self.rules_are_due = True
        self.save(is_urgent=is_urgent)

    def save(self, *, is_urgent: bool = False) -> None:
        """Have ``nodes.conf`` written before this step sends anything; if urgent, also synced."""
        self.must_sync = self.must_sync or is_urgent
        self.save_at_ms = self.now_ms
        self.rules_are_due = True

    def save_later(self) -> None:
        """Have ``nodes.conf`` written soon, without delaying what this step sends."""
        self.save_at_ms = min(self.save_at_ms, self.now_ms + SAVE_DELAY_MS)

    def assign(self, slots: int, node: KnownNode | None) -> None:
        """Assign ``slots`` to ``node``, or unassign them. Every change of owner goes through here.

        New slots of our own are synced before they are announced: a slot forgotten in a power
        failure would go to any old claim, and its keys would be lost.
        """
        if not slots:
            return
        myself, shard = self.myself, self.myself.shard
        before = shard.slots
        if node is not None and not node.slots:
            # See ``rules/replica_migration.py``.
            node.had_replicas |= any(node.primary is not None for node in self.nodes.values())
        self.table.assign(slots, node)
        if node is shard:
            self.transit_slots &= ~slots
            self.delivered_slots &= ~slots
        self.unheard_slots &= myself.slots
        # If a lost slot came back with this mark, ASK and MOVED would send clients in a circle.
        for slot in [slot for slot in self.migrating if not contains(myself.slots, slot)]:
            del self.migrating[slot]
        if shard.slots != before:
            self.notify_routes()
        self.changed(is_urgent=node is myself)

    def routing_changed(self) -> None:
        """Record a change of our role or open slots: save it now, and update client routing."""
        self.notify_routes()
        self.changed()

    def role_changed(self, action: Action) -> None:
        """Record a change of our role or primary, for which ``action`` sets up replication."""
        self.routing_changed()
        self.save(is_urgent=True)
        self.actions.append(action)
        self.manual_failover.end(self)
        self.must_announce = True
        self.arriving_slots = 0
        if self.myself.is_replica and self.transit_slots:
            # After a partial resync we still have these keys, until our new primary trims them.
            self.transit_slots &= self.server.slots_with_keys() & ~self.myself.shard.slots

    def begin_transit(self, slots: int) -> None:
        """Note that our keys in ``slots`` may be only a copy. The note survives a restart too."""
        if slots & ~self.transit_slots:
            self.transit_slots |= slots
            self.save(is_urgent=True)

    def end_transit(self, slots: int) -> None:
        """Note that our keys in ``slots`` are gone, or are now the original and not a copy."""
        if slots & self.transit_slots:
            self.transit_slots &= ~slots
            self.save(is_urgent=True)

    def drop_transit_keys(self) -> None:
        """After a promotion or a restart, delete the copies of slots that we do not serve."""
        self.transit_slots &= ~self.myself.slots & ~of(self.importing)
        if self.transit_slots:
            self.actions.append(DropKeys(self.transit_slots))

    def notify_routes(self) -> None:
        """Emit ``RoutesChanged``, unless it is already the last pending action."""
        if not self.actions or type(self.actions[-1]) is not RoutesChanged:
            self.actions.append(RoutesChanged())

    # Membership

    def voters(self) -> list[KnownNode]:
        """Return the primaries that own slots, reachable or not: the electorate."""
        return self.table.holders

    def replicas(self, primary: KnownNode) -> list[KnownNode]:
        """Return the known replicas of ``primary``."""
        return [node for node in self.nodes.values() if node.primary is primary]

    # Logging and sending

    def log(self, level: LogLevel, text: str) -> None:
        """Write a line to the log."""
        self.actions.append(Log(level, self.with_names(text)))

    def with_names(self, text: str) -> str:
        """Return a log line with each node's ``cluster-announce-human-nodename`` after its ID."""
        for node in self.nodes.values():
            if node.human_name:
                text = text.replace(node.id, f"{node.id} ({node.human_name})")
        return text

    def emit(self, decision: ClusterDecision) -> None:
        """Report a rule's decision to the observers, and to the log if it has a level."""
        self.actions.append(decision)
        if isinstance(decision, VoteGranted | VoteReceived):
            self.recent_votes.append(decision.describe())
        elif isinstance(decision, VoteRefused) and self.myself.is_voter:
            # A request can be repeated many times a second.
            if not self.recent_votes or self.recent_votes[-1] != decision.describe():
                self.recent_votes.append(decision.describe())
                self.log("warning", decision.describe())
        elif isinstance(decision, ElectionWon):
            self.last_win = self._describe_win(self.nodes[decision.primary_id], decision.epoch)
        for extension in self.extensions:
            extension.on_decision(decision)

    def _describe_win(self, old: KnownNode, epoch: int) -> str:
        since_ms = self.manual_failover.since_ms
        since = "the operator's command"
        if old.health is Health.FAIL and not self.manual_failover.is_electing:
            since_ms = old.ping_pending_since_ms or old.health_since_ms
            since = "that primary stopped answering"
        return (
            f"this node replaced {old.host}:{old.port} in epoch {epoch}, "
            f"{self.now_ms - since_ms} ms after {since}"
        )

    def connect(self, peer: Peer, host: str = "") -> Link:
        """Open a link to ``peer``, at ``host`` if that is given instead of its address."""
        return self.bus.open(self.now_ms, peer, host or peer.host, tls=self.settings.tls_cluster)

    def drop_link(self, link: Link, *, is_closed: bool = False) -> None:
        """Give up a link that is broken, and close it unless the driver has."""
        if is_closed:
            self.bus.forget(link.number)
        else:
            self.bus.close(link)
        if isinstance(link.peer, KnownNode):
            for extension in self.extensions:
                extension.on_link_lost(link, link.peer)

    def message(self, kind: int, body: Body = None, message_flags: int = 0) -> Message:
        """Build a bus message of type ``kind`` with our header and the flags ``message_flags``."""
        offset = self.server.offset()
        message_flags |= EXT_DATA | PYREDIS
        # A replica without our keys has offset 0 too. So the pause first advances such an offset.
        if self.manual_failover.is_pausing and (offset or not self.server.slots_with_keys()):
            message_flags |= PAUSED
        return Message(kind, self.header(), self.current_epoch, offset, message_flags, body)

    def send(
        self, nodes: Iterable[KnownNode], kind: int, body: Body = None, message_flags: int = 0
    ) -> None:
        """Send one message to each of ``nodes`` that has a link; skip the others."""
        links = [node.link for node in nodes if node.link is not None]
        if links:
            self.bus.send(links, self.message(kind, body, message_flags))

    def send_after_save(self, node: KnownNode, kind: int) -> None:
        """Queue a message that is sent only after ``nodes.conf`` has been written."""
        if node.link is not None:
            (send,) = self.bus.prepare([node.link], self.message(kind))
            self.after_save[send.link] = send

    def header(self) -> Header:
        """Return the header fields that describe this node, cached by ``version``."""
        if self._header is None or self._header_version != self.version:
            self._header = self._describe_myself()
            self._header_version = self.version
        return self._header

    def withholds_epoch(self) -> bool:
        """Return whether an extension keeps our config epoch out of our messages for now."""
        return any(extension.withholds_epoch() for extension in self.extensions)

    def _describe_myself(self) -> Header:
        myself, primary = self.myself, self.myself.primary
        flags = MYSELF | (REPLICA if myself.is_replica else PRIMARY)
        if self.settings.cluster_replica_no_failover:
            flags |= NOFAILOVER
        port, other_port, bus_port = self.ports()
        return Header(
            node_id=myself.id,
            config_epoch=0 if self.withholds_epoch() else myself.shard.config_epoch,
            slots=myself.shard.slots,
            primary_id="" if primary is None else primary.id,
            host=self.settings.cluster_announce_ip,
            port=port,
            other_port=other_port,
            bus_port=bus_port,
            flags=flags,
            is_ok=self.is_ok,
        )

    # Addresses

    def ports(self) -> tuple[int, int, int]:
        """Return the announced client port, other client port, and bus port.

        The first is the TLS port with ``tls-cluster``, and the plaintext port otherwise.
        """
        settings = self.settings
        port = settings.cluster_announce_port or settings.port
        tls_port = settings.cluster_announce_tls_port or settings.tls_port
        base_port = settings.tls_port if settings.tls_cluster else settings.port
        bus_port = settings.cluster_announce_bus_port or settings.cluster_port
        bus_port = bus_port or base_port + BUS_PORT_OFFSET
        return (tls_port, port, bus_port) if settings.tls_cluster else (port, tls_port, bus_port)

    def client_port(self, node: KnownNode, *, is_tls: bool) -> int:
        """Return a node's TLS or plaintext client port, or its only one."""
        port, other_port = self.ports()[:2] if node is self.myself else (node.port, node.other_port)
        wants_other = is_tls != self.settings.tls_cluster
        return other_port if wants_other and other_port else port

    def data_address(self, node: KnownNode) -> tuple[str, int]:
        """Return the host and port to replicate from ``node``, honoring ``tls-replication``."""
        return node.host, self.client_port(node, is_tls=self.settings.tls_replication)

    def hostname(self, node: KnownNode) -> str:
        """Return the host name that a node announces; empty if it has none."""
        return self.settings.cluster_announce_hostname if node is self.myself else node.hostname

    def endpoint(self, node: KnownNode) -> str | None:
        """Return a node's IP address or host name, by ``cluster-preferred-endpoint-type``.

        None (``unknown-endpoint``) tells a client to keep the host that it is connected to.
        """
        kind = self.settings.cluster_preferred_endpoint_type
        return {"ip": node.host, "hostname": self.hostname(node) or "?"}.get(kind)
