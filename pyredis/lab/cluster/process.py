"""A cluster node as a program on a simulated host.

It is the data server of ``pyredis/lab/nodes/server.py`` with the cluster service added, as
``cluster/server/process.py`` does on real sockets. ``nodes.conf`` is on a disk that loses unsynced
writes. Packets leave at the end of a batch, after every sync, so if the power fails earlier, no
node has received the vote.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.cluster.migration.task import State
from pyredis.cluster.server.kind import ClusterKind
from pyredis.cluster.server.service import ClusterNode
from pyredis.config.kinds import decode, encode
from pyredis.lab.cluster.data_age import DataAge
from pyredis.lab.nodes.server import DataProgram, SimDataNode
from pyredis.protocol.hash_slots import slot_of
from pyredis.protocol.nodes import BUS_PORT_OFFSET, SLOTS

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from pyredis.base.interfaces.machine import Decision
    from pyredis.cluster.migration.service import Migrations
    from pyredis.cluster.model.view import Cluster
    from pyredis.lab.nodes.node import OnReply
    from pyredis.lab.world.network import Endpoint

NODES_CONF: Final = "/etc/nodes.conf"


class SimClusterNode(SimDataNode):
    """A simulated host that runs a cluster node."""

    server: ClusterProgram
    data_age: DataAge  # in the running process or the last one
    on_change: Callable[[SimClusterNode], None] | None = None  # after a decision or view change
    on_decision: Callable[[SimClusterNode, Decision], None] | None = None  # within its batch
    on_command: Callable[[SimClusterNode, list[bytes]], None] | None = None  # of the operator
    after_batch: Callable[[], None] | None = None  # before the output of that batch leaves
    # Is entered while the node handles a packet from the bus, if it has a MIGRATING slot.
    around_packet: Callable[[SimClusterNode], AbstractContextManager[None]] | None = None
    id_at_start = ""  # the node ID with which the last process began
    is_watched = False  # ``on_change`` is called after every batch
    vote: tuple[int, str | None] = (0, None)  # the last vote on disk: epoch and candidate
    set_slots = 0  # the slots that an operator has ever named to it in CLUSTER SETSLOT
    forgotten: tuple[bytes, ...] = ()  # the IDs that its last process got in CLUSTER FORGET
    resets = 0  # the CLUSTER RESET commands that it has got
    starts_us: tuple[int, ...] = ()  # when each of its processes began
    stream_ends_us: tuple[int, ...] = ()  # when it sent STREAM-EOF, as the source of a move

    def make_server(self) -> ClusterProgram:
        """Create the server for a new start of the process."""
        self.starts_us += (self.world.now_us,)
        self.data_age, self.forgotten = DataAge(self), ()
        return ClusterProgram(self)

    def record_decision(self, decision: Decision) -> None:
        """Record a decision that the node is making now, and call the ``on_decision`` hook."""
        self.decisions.append((self.world.now_us, decision))
        if self.on_decision is not None:
            self.on_decision(self, decision)

    def discards_at_start(self, key: bytes) -> bool:
        """Return whether this primary has neither the key's slot nor a mark that it imports it.

        As in Redis, that mark is not synced at once, so a power cut can lose it. ``keep-keys``
        discards such keys only later. The copy that an atomic move leaves goes in any case.
        """
        cluster, slot = self.cluster, slot_of(key)
        if self.engine.ks.in_hidden_slot(key):
            return True
        if cluster.myself.is_replica or "keep-keys" in cluster.settings.ha_extensions:
            return False
        is_foreign = cluster.table.owners[slot] not in (None, cluster.myself)
        return is_foreign and slot not in cluster.importing

    @property
    def cluster(self) -> Cluster:
        """The node's cluster view, in the running process or the last one."""
        return self.server.parts.service.cluster

    @property
    def is_primary(self) -> bool:
        """As in Redis, a replica that starts without its primary's address reports role:master."""
        return super().is_primary and not self.cluster.myself.is_replica

    @property
    def migrations(self) -> Migrations:
        """The node's atomic slot migrations, in the running process or the last one."""
        return self.server.parts.service.migrations

    @property
    def knows_others(self) -> bool:
        """Whether the node knows at least one other node."""
        return len(self.cluster.nodes) > 1


class ClusterProgram(DataProgram):
    """A simulated cluster node's process, from start to exit; it does the node's I/O."""

    parts: ClusterNode

    def __init__(self, node: SimClusterNode) -> None:
        """Start the server. Raises FatalConfigError, or StartError (``nodes.conf``)."""
        self._host_node = node
        self._reported: tuple[object, ...] = ()  # what ``report`` saw last
        self._had_ended_stream = False  # likewise
        super().__init__(node)
        service = self.parts.service
        service.observers.append(node.record_decision)
        node.id_at_start = service.cluster.myself.id
        if node.after_batch is not None:
            self.end_batch = self._end_observed_batch
        self._bus = next(links for user, links in self._links if user is service)
        self._upstream = next(
            links for user, links in self._links if user is self.parts.replication
        )
        self._bus_port = self.config.cluster_port or self.config.port + BUS_PORT_OFFSET

    def _end_observed_batch(self) -> None:
        self.engine.end_batch()
        assert self._host_node.after_batch is not None
        self._host_node.after_batch()

    def make_kind(self) -> ClusterKind:
        """Return the builder of a cluster node that does its I/O through this simulated process."""
        return ClusterKind(self)

    def _ready(self) -> None:
        """Join the cluster, now that the dataset is loaded."""
        super()._ready()
        self.parts.service.start()
        self._host_node.listen(self._bus_port)

    # Links

    def accepted(self, endpoint: Endpoint) -> None:
        """Handle a new connection from a client, or from another node on the bus port."""
        if endpoint.port == self._bus_port:
            self._bus.accepted(endpoint)
        else:
            super().accepted(endpoint)

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Pass received bytes to the bus or to the client's session."""
        if self._bus.holds(endpoint):
            self._received_on_bus(endpoint, data)
        else:
            super().received(endpoint, data)
            if self._upstream.holds(endpoint):
                self._host_node.data_age.observe(has_received=True)
            # The checks must see a write before a packet later in this batch takes its slot away.
            if (on_batch := self._host_node.on_batch) is not None:
                on_batch(self._host_node)

    def _received_on_bus(self, endpoint: Endpoint, data: bytes) -> None:
        node = self._host_node
        if node.around_packet is None or not node.cluster.migrating:
            self._bus.received(endpoint, data)
            return
        with node.around_packet(node):
            self._bus.received(endpoint, data)

    def command(self, argv: list[bytes], on_reply: OnReply, connection: str) -> None:
        """Run an operator's command on this host, after calling the ``on_command`` hook."""
        if (on_command := self._host_node.on_command) is not None:
            on_command(self._host_node, argv)
        match [word.upper() for word in argv[:3]]:
            case [b"CLUSTER", b"SETSLOT", slot] if slot.isdigit():
                self._host_node.set_slots |= 1 << (int(slot) % SLOTS)
            case [b"CLUSTER", b"FORGET", _]:
                self._host_node.forgotten += (argv[2],)
            case [b"CLUSTER", b"RESET", *_]:
                self._host_node.resets += 1
        super().command(argv, on_reply, connection)

    def report(self) -> None:
        """Call the checker's ``on_change`` callback if the node's cluster state has changed.

        A node with ``is_watched`` set reports after every batch.
        """
        super().report()
        node = self._host_node
        node.data_age.observe()
        task = self.parts.service.migrations.task
        has_ended_stream = task is not None and task.state is State.STREAM_EOF
        if has_ended_stream and not self._had_ended_stream:
            node.stream_ends_us += (node.world.now_us,)
        self._had_ended_stream = has_ended_stream
        cluster = self.parts.service.cluster
        state = len(node.decisions), cluster.version, cluster.current_epoch, node.vote
        if node.is_watched or state != self._reported:
            self._reported = state
            if node.on_change is not None:
                node.on_change(node)

    # The shell of the service

    def load(self) -> str:
        """Return the text of ``nodes.conf``, or "" if there is none."""
        files = self._host_node.files
        return decode(files.read(NODES_CONF)) if files.find(NODES_CONF) else ""

    def save(self, text: str, is_synced: bool) -> None:
        """Write ``nodes.conf``, and sync it if ``is_synced``. Raises OSError."""
        self._host_node.files.replace(NODES_CONF, encode(text), is_durable=is_synced)
        if is_synced:
            cluster = self.parts.service.cluster
            self._host_node.vote = cluster.last_vote_epoch, cluster.voted_for

    def unsent_bytes(self, link: int) -> int:
        """Return the number of bytes in a bus link's send buffer."""
        return self._bus.unsent_bytes(link)

    def give_up(self, link: int, reason: str) -> None:
        """Close a bus link, and report it to the state machine as ``Lost``."""
        self._bus.give_up(link, reason)
