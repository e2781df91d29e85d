"""One server's copy of the data, as the checker of lost writes last saw it.

``copies.py`` compares this record with the server after each batch, and then updates it.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from pyredis.lab.checks.losses import bitmap, ledgers
from pyredis.lab.checks.write_sets import Writes, add, from_ledger, numbers
from pyredis.lab.nodes.server import load_files

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import OperatorCommand
    from pyredis.lab.checks.tenures import Tenure
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.world.storage import NodeDisk


class Change(NamedTuple):
    """The sets of one client's writes that have appeared on a server, and disappeared from it."""

    gained: int
    dropped: int
    revealed: int = 0  # those of the gained writes that it had been hiding


class WritesInMemory:
    """The writes in a server's memory. While it is down or loading, they are those of its exit.

    A ledger in a hidden slot does not count. So the target of an atomic move gains all writes when
    it claims the slot, and the source drops them when it learns of the claim.
    """

    def __init__(self, node: SimDataNode) -> None:
        self.held: Writes = {}
        self.hidden: Writes = {}  # those in hidden slots
        self.arrived_us: dict[str, dict[int, int]] = {}  # by client and number; never removed
        self._node = node
        self._ledgers: dict[bytes, object] = {}  # by key: the values that ``held`` was read from
        self._hidden_slots: int | None = 0  # at that time; None if all ledgers are to be read again

    def changed(self, clients: Iterable[SimClient]) -> list[SimClient]:
        """Return the clients whose ledgers have changed since their last ``read``."""
        ks = self._node.engine.ks
        if ks.hidden_slots != self._hidden_slots:
            self._hidden_slots = ks.hidden_slots
            return list(clients)
        data = ks.dbs[0].data
        return [
            each
            for each in clients
            if data.get(each.ledger.key) != self._ledgers.get(each.ledger.key)
        ]

    def read(self, client: SimClient) -> Change:
        """Read a client's ledger from the server, and return the change since the last reading."""
        value = self._node.engine.ks.dbs[0].data.get(client.ledger.key)
        ledger = bitmap(value) if isinstance(value, (bytes, bytearray, int)) else b""
        # SETBIT changes a bytearray in place, so the next comparison needs a copy.
        self._ledgers[client.ledger.key] = ledger if isinstance(value, bytearray) else value

        attempted = (1 << client.ledger.attempted) - 1
        before = self.held.get(client.name, 0)
        after = from_ledger(ledger) & attempted
        hidden_before = self.hidden.get(client.name, 0)
        self.hidden[client.name] = 0
        if self._node.engine.ks.in_hidden_slot(client.ledger.key):
            self.hidden[client.name], after = after, 0
        self.held[client.name] = after

        gained = after & ~before
        change = Change(gained, dropped=before & ~after, revealed=gained & hidden_before)
        arrived_us = self.arrived_us.setdefault(client.name, {})
        for number in numbers(change.gained):
            arrived_us[number] = self._node.world.now_us
        return change

    def reveal(self) -> None:
        """Count the hidden writes as held, so that the next reading reports their loss."""
        for client, writes in self.hidden.items():
            if writes:
                add(self.held, client, writes)
                self._hidden_slots = None
                for number in numbers(writes):
                    self.arrived_us[client].setdefault(number, self._node.world.now_us)


class WritesInFiles:
    """The writes in the snapshot and the AOF of a server that is down."""

    def __init__(self, node: SimDataNode) -> None:
        self._node = node
        self._disk_with_files: NodeDisk | None = None
        self._loaded: Writes = {}
        self._loaded_version: object = None  # the state of the disk from which they were loaded

    def on_exit(self) -> None:
        """Record whether the process that is ending leaves any files."""
        disk = self._node.disk
        config = self._node.engine.config
        has_files = config.appendonly or disk.exists(config.dbfilename)
        self._disk_with_files = disk if has_files else None

    @property
    def exist(self) -> bool:
        """Whether the last process left files, and the disk has not been erased since."""
        return self._disk_with_files is self._node.disk

    def load(self) -> Writes:
        """Return the writes in the files. Loading is slow, so the result is cached."""
        disk = self._node.disk
        version = (disk, disk.actions, disk.lives)
        if version != self._loaded_version:
            self._loaded_version = version
            self._loaded = {}
            for engine in load_files(self._node):
                for client, ledger in ledgers(engine).items():
                    add(self._loaded, client, from_ledger(ledger))
        return self._loaded


class ReplicationStatus(NamedTuple):
    """A server's role and link at one instant."""

    is_primary: bool
    replid: str
    primary_address: tuple[str, int] | None
    link_up: bool

    @classmethod
    def of(cls, node: SimDataNode) -> ReplicationStatus:
        """Return the current status of a server."""
        replication = node.parts.replication
        replid = replication.history.replid
        return cls(node.is_primary, replid, replication.address, replication.link_up)


@dataclass(slots=True)
class ReplicationRecord:
    """Whom a process replicates, and why. Each new process gets a new record."""

    status: ReplicationStatus | None = None  # None before its first batch
    changed_us: int = 0  # when the status last changed
    replicaof: OperatorCommand | None = None  # the command that chose its primary
    is_configured: bool = True  # its configuration file or a FAILOVER chose its primary
    was_synced: bool = False  # it has been in sync with the primary that its data came from
    linked_to: tuple[str, int] | None = None  # the server and incarnation that it last synced with
    flushed: Writes = field(default_factory=dict)  # discarded for a full sync that is in progress


class DataCopy:
    """The writes that one server has, where they came from, and the server's role."""

    def __init__(self, node: SimDataNode) -> None:
        self.node = node
        self.memory = WritesInMemory(node)
        self.files = WritesInFiles(node)
        self.replication = ReplicationRecord()
        self.tenure: Tenure | None = None  # a primary's own, or the source of a replica's
        self.ready_us: int | None = None  # when it had loaded its files; None if down or loading
        self.is_primary = False  # its last role, also while it is down
        self.role_since_us = 0

    @property
    def is_ready(self) -> bool:
        """Whether the process exists and has loaded its files."""
        return self.ready_us is not None

    @property
    def is_ready_primary(self) -> bool:
        """Whether the server is a primary that has loaded its files."""
        return self.is_ready and self.is_primary

    @property
    def own_tenure(self) -> Tenure:
        """The tenure of a primary. Unlike a replica, it always has one."""
        assert self.tenure is not None
        return self.tenure

    def on_ready(self, clients: Iterable[SimClient]) -> None:
        """Read the role and the writes of a new process that has loaded its files."""
        was_primary = self.is_primary
        self.is_primary = self.node.is_primary
        self.ready_us = self.role_since_us = self.node.world.now_us
        self.replication = ReplicationRecord()
        for client in clients:
            self.memory.read(client)
        is_restarted_primary = was_primary and self.is_primary
        if not is_restarted_primary and not any(self.memory.held.values()):
            self.tenure = None  # An empty server has inherited nothing.

    def on_exit(self) -> None:
        """Record that the process is ending."""
        self.files.on_exit()
        self.ready_us = None

    def on_promotion(self) -> None:
        """Record that the replica has become a primary, which ends any full sync."""
        self.is_primary = True
        self.role_since_us = self.node.world.now_us
        self.replication.flushed = {}

    def on_demotion(self) -> None:
        """Record that the primary has become a replica."""
        self.is_primary = False
        self.role_since_us = self.node.world.now_us
        self.replication.was_synced = True  # Its data are still those of its own tenure.

    def on_flush(self, client: str, dropped: int) -> None:
        """Record that the replica has discarded writes of a client for a full sync."""
        add(self.replication.flushed, client, dropped)
        if not any(self.memory.held.values()):
            self.replication.was_synced = False

    def stored(self) -> Writes:
        """Return the writes that the server has in memory or, if it is down, in its files."""
        return self.memory.held if self.is_ready else self.files.load()

    def held_before_sync(self) -> Writes:
        """Return what a full sync has flushed of each ledger, and the other ledgers as they are."""
        return {**self.memory.held, **self.replication.flushed}

    def possibly_stored(self) -> Writes:
        """Estimate ``stored`` without loading files: assume that they have all of the memory."""
        return self.memory.held if self.is_ready or self.files.exist else {}
