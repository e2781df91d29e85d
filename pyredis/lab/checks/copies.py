"""Which server has which write, and the events that created and destroyed these copies.

After each batch of a data server, ``Copies`` compares its ledgers with those before. A set of
writes is an int, in which bit n stands for write n of one client.

A *tenure* is the time in which one process is a primary. It begins with a start or a promotion. Its
*parent* is the tenure whose data the server had at that moment, so tenures form trees. A tenure
records what it has held, what it deleted, whose data it overwrote, and the state of all other
servers at its beginning. This module only records; ``causes.py`` draws the conclusions.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.lab.checks.failover_model import ElectionRecord, FailoverModel, OperatorCommand
from pyredis.lab.checks.losses import Cause, Verdict, bitmap, ledgers, seconds
from pyredis.lab.nodes.node import ProcessState, SimNode
from pyredis.lab.nodes.server import load_files
from pyredis.lab.world.network import SLOW_US

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.scenario.model import Step

Writes = dict[str, int]
"""A set of writes for each client."""

_Position = tuple[Any, ...]  # role, replication ID, address of the primary, whether the link is up

_STALLING: Final = frozenset(
    "ACL CLIENT CLUSTER CONFIG DEBUG EVAL FAILOVER FCALL REPLICAOF SAVE SHUTDOWN".split()
)
"""Commands after which a server may stop answering other servers."""
_REVERSED_BITS: Final = bytes(int(f"{byte:08b}"[::-1], 2) for byte in range(256))
_EMPTYING: Final = (("FLUSHALL",), ("FLUSHDB",), ("SWAPDB",), ("CLUSTER", "RESET"))
DISCARDING: Final = frozenset(
    "DEL UNLINK GETDEL SET GETSET SETBIT SETRANGE RENAME MOVE RESTORE EVAL".split()
)


class TenureStart(enum.Enum):
    """The kind of event that made a server a primary, such as a promotion or a restart."""

    BOOT = "boot"  # the first start, or a restart of a server that was a replica at its end
    RESTART = "restart"  # of the primary of the parent tenure
    PROMOTION = "promotion"
    REELECTION = "reelection"  # a failover chose a server that was a primary already


class PeerSnapshot(NamedTuple):
    """The state of another server at the time when a server became a primary."""

    held: Writes  # in its memory or, if it is down, possibly in its files
    offered: Writes  # the writes that the election had to consider; empty if not eligible
    tenure: Tenure | None  # the tenure that its data came from
    is_primary: bool  # running as a primary
    trouble: str  # how it had failed or was cut off; "" if it was healthy
    demotion: OperatorCommand | None  # the command that made it a replica


class Deletion(NamedTuple):
    """The record of a running primary removing a write from its data."""

    time_us: int
    excuse: Verdict | None


class Overwrite(NamedTuple):
    """The record of a full sync replacing data that contained a write."""

    node: str
    time_us: int
    order: OperatorCommand | None  # the command that made the node a replica of this primary
    is_configured: bool  # made a replica by its configuration file or a FAILOVER


@dataclass(eq=False, slots=True)
class Tenure:
    """The period in which one process is a primary, and what happened to writes during it.

    Dicts of single writes have (client, number) as the key.
    """

    node: str
    start: TenureStart
    start_us: int
    parent: Tenure | None
    held: Writes  # all writes that it held during the tenure
    peers: dict[str, PeerSnapshot]
    shard: str = ""
    election: ElectionRecord | None = None
    was_synced: bool = False  # the process had been in sync with its parent's primary
    restart: str = ""  # how the process before it ended, and which files it left
    joined: Tenure | None = None  # the tenure whose data the server loaded after its demotion
    excuses: dict[str, Verdict | None] = field(default_factory=dict)  # at demotion
    children: list[Tenure] = field(default_factory=list)
    dropped: Writes = field(default_factory=dict)  # all writes that it ever deleted
    deleted: dict[tuple[str, int], Deletion] = field(default_factory=dict)  # and not regained
    overwrote: dict[tuple[str, int], Overwrite] = field(default_factory=dict)

    def lineage(self) -> Iterator[Tenure]:
        """Yield this period as primary, then the one whose data it inherited, and so on."""
        tenure: Tenure | None = self
        while tenure is not None:
            yield tenure
            tenure = tenure.parent


class DataCopy:
    """The set of client writes that one server has, with its role and replication state."""

    def __init__(self, node: SimDataNode) -> None:
        self.node = node
        self.held: Writes = {}  # in memory; as of the last exit while down or loading
        self.arrived_us: dict[str, dict[int, int]] = {}  # by client and number
        self.tenure: Tenure | None = None  # the tenure that its data came from
        self.is_ready = False  # running, and its files are loaded
        self.ready_us = 0  # when it finished loading
        self.is_primary = False
        self.role_us = 0  # when its role last changed
        self.position_us = 0  # when its role, its history or its link last changed
        self.was_synced = False  # since this boot, with the primary of ``tenure``
        self.order: OperatorCommand | None = None  # the REPLICAOF that set its primary
        self.is_configured = False  # made a replica by its configuration file or a FAILOVER
        self.flushed: Writes = {}  # discarded for a full sync that is still in progress
        self.ending = ""  # how its last process ended, and which files it left
        self.disk: object = None  # the disk with these files; None if there were none
        self.values: dict[bytes, Any] = {}  # the ledgers that ``held`` was made from
        self.position: _Position = ()
        self.commands: list[OperatorCommand] = []  # of the current batch
        self._files: tuple[object, Writes] = (None, {})  # a version of its disk, and its writes

    @property
    def available(self) -> Writes:
        """The writes that the server has in memory or, if it is down, may have in its files."""
        return self.held if self.is_ready or self.disk is self.node.disk else {}

    def stored(self) -> Writes:
        """Return the writes that the server has in memory or, if it is down, in its files."""
        if self.is_ready:
            return self.held
        version = self.node.disk, self.node.disk.actions, self.node.disk.lives
        if self._files[0] != version:
            found: Writes = {}
            for engine in load_files(self.node):
                for client, ledger in ledgers(engine).items():
                    found[client] = found.get(client, 0) | as_set(ledger)
            self._files = version, found
        return self._files[1]


class Copies:
    """The tracker of which servers hold which writes throughout a run."""

    def __init__(
        self,
        failover_model: FailoverModel,
        on_write: Callable[[DataCopy, SimClient], None],
        on_violation: Callable[[str], None],
    ) -> None:
        """Start tracking. ``on_write`` is called when a primary has executed a client's write."""
        run = failover_model.run
        self.of = {name: DataCopy(node) for name, node in run.nodes.items()}
        self.trails: dict[tuple[str, int], list[Tenure]] = {}
        """For each write, the tenure that executed it, and those to which its key was moved."""
        self.takeovers = 0  # promotions with a choice of replicas, or with a handover
        self._failover_model = failover_model
        self._world = run.world
        self._clients = run.clients
        self._on_write = on_write
        self._on_violation = on_violation
        self._tenures: dict[str, Tenure] = {}  # by replication ID

    def ever_on(self, client: str, number: int) -> list[str]:
        """Return the servers that have had a write in their memory at any time."""
        return [name for name, copy in self.of.items() if number in copy.arrived_us.get(client, ())]

    # Events

    def on_command(self, node: SimNode, argv: list[bytes]) -> None:
        """Record a command from an operator or from MIGRATE that a server is about to execute."""
        words = [word.decode("utf-8", "replace").upper() for word in argv]
        if words[0].startswith("RESTORE"):
            del words[2:]  # the payload
        words[0] = words[0].replace("SLAVEOF", "REPLICAOF")
        command = OperatorCommand(node.name, self._world.now_us, tuple(words))
        self._failover_model.commands.append(command)
        if node.name in self.of:
            self.of[node.name].commands.append(command)

    def on_ready(self, node: SimDataNode, ending: str) -> None:
        """Record that a server has loaded its files. ``ending`` says how its last process ended."""
        copy = self.of[node.name]
        was_primary, before = copy.is_primary, copy.tenure
        copy.is_ready, copy.was_synced, copy.order = True, False, None
        copy.flushed, copy.position, copy.ending, copy.is_configured = {}, (), ending, True
        for client in self._clients.values():
            self._read(copy, client)
        copy.is_primary = node.engine.role == "master"
        copy.ready_us = copy.role_us = self._world.now_us
        if not any(copy.held.values()) and not (was_primary and copy.is_primary):
            copy.tenure = None
        if copy.is_primary:
            self._begin_tenure(copy, TenureStart.RESTART if was_primary else TenureStart.BOOT, None)
            if before is not None:
                self._failover_model.on_tenure(node, self.of[before.node].node)
        self.observe(node)

    def on_end(self, node: SimDataNode) -> None:
        """Record the final state of a server whose process is ending."""
        self.observe(node)
        copy, config = self.of[node.name], node.engine.config
        if copy.is_ready:
            self._failover_model.on_end(node)
            has_files = config.appendonly or node.disk.exists(config.dbfilename)
            copy.is_ready, copy.disk = False, node.disk if has_files else None

    def observe(self, node: SimDataNode) -> None:
        """Record which client writes a server has gained or lost in its last event loop iteration.

        This takes O(clients) if there are none.
        """
        copy = self.of[node.name]
        if not copy.is_ready:
            return
        self._failover_model.on_batch(node)
        server = node.server
        engine, replication = server.engine, server.parts.replication
        position = engine.role, replication.history.replid, replication.address, replication.link_up
        # A batch may change both the data and the role. The data changed in the old role, except
        # for clients' writes, which waited for the promotion, and for the keys of moved slots,
        # which a cluster node deletes as the new primary.
        was_primary = copy.is_primary
        may_trim = engine.role == "master" and not was_primary and self._failover_model.moves_keys
        data, values, trimmed = engine.ks.dbs[0].data, copy.values, []
        for client in self._clients.values():
            if data.get(client.ledger) == values.get(client.ledger):
                continue
            if may_trim and client.ledger not in data:
                trimmed.append(client)
            else:
                self._note_change(copy, client, position)
        if position != copy.position:
            self._note_position(copy, position)
        if copy.is_primary and not was_primary:
            self._note_promotion(copy)
            for client in trimmed:
                self._note_change(copy, client, position)
        elif copy.flushed and replication.link_up:
            self._note_full_sync(copy)
        if copy.commands:
            for command in copy.commands:
                self._failover_model.on_command(command)
            copy.commands.clear()

    # Roles

    def _note_position(self, copy: DataCopy, position: _Position) -> None:
        role, replid, address, link_up = position
        if copy.position and address != copy.position[2]:
            orders = (each for each in copy.commands if each.words[0] == "REPLICAOF")
            copy.order = next(orders, None) if address else None
            copy.is_configured = copy.node.parts.replication.failover.active
        copy.position, copy.position_us = position, self._world.now_us
        if role != "master":
            if copy.is_primary:
                copy.role_us = self._world.now_us
                assert copy.tenure is not None
                for name, client in self._clients.items():
                    copy.tenure.excuses[name] = self._failover_model.migration_verdict(client, None)
            own, copy.tenure = copy.tenure, self._tenures.get(replid, copy.tenure)
            if own is not None and own is not copy.tenure and own.node == copy.node.name:
                own.joined = own.joined or copy.tenure
            copy.was_synced |= link_up or copy.is_primary
        elif copy.is_primary:
            assert copy.tenure is not None
            self._tenures[replid] = copy.tenure
        copy.is_primary = role == "master"

    def _note_promotion(self, copy: DataCopy) -> None:
        node = copy.node
        old = None if copy.tenure is None else self.of[copy.tenure.node].node
        election = self._failover_model.election(node, old, copy.role_us)
        copy.flushed, copy.role_us = {}, self._world.now_us
        self._begin_tenure(copy, TenureStart.PROMOTION, election)
        self._failover_model.on_tenure(node, old)
        for client in self._clients.values():
            held = numbers(copy.held[client.name])
            new = sum(1 << number for number in held if (client.name, number) not in self.trails)
            self._note_own_change(copy, client, new, 0)

    def _begin_tenure(
        self, copy: DataCopy, start: TenureStart, election: ElectionRecord | None
    ) -> None:
        node, parent, shard = copy.node, copy.tenure, self._failover_model.shard(copy.node)
        if election is not None and election.is_detached:
            start, parent = TenureStart.BOOT, None
        elif parent is not None and election is not None and parent.shard != shard:
            parent = None  # it has changed its shard, and has not synced since then
        elif parent is not None and start is TenureStart.RESTART:
            shard = parent.shard  # even if it has a new ID after the loss of its disk
        candidates = {} if election is None else election.candidates
        self.takeovers += bool(candidates or (election is not None and election.is_handover))
        since = {} if election is None or election.order else dict([election.suspect])
        peers = {
            name: self._snapshot(other, candidates.get(name), since.get(name, 0))
            for name, other in self.of.items()
            if other is not copy and other.node.incarnation
        }
        tenure = Tenure(node.name, start, self._world.now_us, parent, dict(copy.held), peers)
        tenure.election, tenure.was_synced, tenure.restart = election, copy.was_synced, copy.ending
        tenure.shard = shard
        if parent is not None:
            parent.children.append(tenure)
        copy.tenure = self._tenures[node.parts.replication.history.replid] = tenure

    def _snapshot(self, copy: DataCopy, offered_us: int | None, since_us: int) -> PeerSnapshot:
        held = dict(copy.available)
        offered: Writes = {}
        if offered_us is not None:
            for client, writes in held.items():
                arrived_us = copy.arrived_us[client]
                late = (1 << n for n in numbers(writes) if arrived_us[n] > offered_us)
                offered[client] = writes & ~sum(late)
        is_primary = copy.is_ready and copy.is_primary
        trouble = self._trouble(copy, max(since_us, copy.role_us))
        return PeerSnapshot(held, offered, copy.tenure, is_primary, trouble, copy.order)

    def _trouble(self, copy: DataCopy, since_us: int) -> str:
        """Describe how a server has failed or been cut off since ``since_us``; "" if it has not."""
        node, faults, run = copy.node, self._failover_model.faults, self._failover_model.run
        if node.state is ProcessState.DOWN:
            return f"{node.name} went down at {seconds(node.ended_us)} ({node.end})"
        if node.state is ProcessState.PAUSED:
            return f"{node.name} was paused at {seconds(node.paused_us)}"
        if not copy.is_ready or (node.incarnation > 1 and since_us == copy.ready_us):
            return f"{node.name} was restarted at {seconds(node.booted_us)}"
        is_moved = any(step.words == ("new-address", node.name) for step in self._steps(copy))
        if is_moved or node.disk.room_bytes == 0 or node.sync_us > SLOW_US:
            return f"{node.name} had a new address, or a full or slow disk"
        if faults.since_us(node, run.servers.values()) >= max(since_us, copy.role_us + 1):
            return f"{node.name} was cut off or stalled"
        if faults.reliable_since_us(node, run.servers.values()) > since_us:
            return f"the network of {node.name} was unreliable"
        if any(faults.resolves_since_us(run.servers[n]) > since_us for n in run.scenario.sentinels):
            return f"a Sentinel could not resolve the name of {node.name}"
        if not copy.is_primary and copy.order is None:
            return f"{node.name} had become a replica"
        if self._failover_model.is_automatic and self.is_stalled(node, since_us):
            return (
                f"{node.name} may have been stalled by a command at {seconds(node.last_command_us)}"
            )
        return ""

    def _steps(self, copy: DataCopy) -> Iterator[Step]:
        """Yield the scenario's steps since a server took its current role."""
        steps = self._failover_model.run.scenario.steps
        return (step for step in steps if copy.role_us <= step.time_us <= self._world.now_us)

    def is_stalled(self, node: SimDataNode, since_us: int) -> bool:
        """Return whether a server has received a command that can stall it since ``since_us``."""
        return node.last_command_us > since_us and any(
            self._failover_model.last_command(node.name, since_us, verb) for verb in _STALLING
        )

    # Data

    def _read(self, copy: DataCopy, client: SimClient) -> tuple[int, int]:
        """Read which of a client's writes a server has now; return those gained and those
        dropped.
        """
        value = copy.node.engine.ks.dbs[0].data.get(client.ledger)
        is_string = isinstance(value, (bytes, bytearray, int))
        raw = bitmap(value) if is_string else b""
        copy.values[client.ledger] = raw if isinstance(value, bytearray) else value
        writes = as_set(raw) & (1 << client.attempted) - 1
        before, copy.held[client.name] = copy.held.get(client.name, 0), writes
        arrived_us = copy.arrived_us.setdefault(client.name, {})
        gained = writes & ~before
        for number in numbers(gained):
            arrived_us[number] = self._world.now_us
        return gained, before & ~writes

    def _note_change(self, copy: DataCopy, client: SimClient, position: _Position) -> None:
        gained, dropped = self._read(copy, client)
        if copy.is_primary:
            self._note_own_change(copy, client, gained, dropped)
        elif not dropped or self._discarding(copy, client):
            return
        elif _is_in_full_sync(copy, position):
            copy.flushed[client.name] = copy.flushed.get(client.name, 0) | dropped
            if not any(copy.held.values()):
                copy.was_synced = False
        elif copy.tenure is not None:
            self._check_replica_deletion(copy, copy.tenure, client, dropped)

    def _note_own_change(
        self, copy: DataCopy, client: SimClient, gained: int, dropped: int
    ) -> None:
        tenure, name = copy.tenure, client.name
        assert tenure is not None
        if dropped:
            command = self._discarding(copy, client)
            trails = (self.trails.get((name, number), ()) for number in numbers(dropped))
            is_sent = all(any(each.shard != tenure.shard for each in trail) for trail in trails)
            excuse = self._failover_model.migration_verdict(client, copy.node, is_sent)
            if command is not None:
                excuse = Verdict(Cause.ORDERED, str(command))
            deletion = Deletion(self._world.now_us, excuse)
            tenure.dropped[name] = tenure.dropped.get(name, 0) | dropped
            tenure.deleted.update(((name, number), deletion) for number in numbers(dropped))
        tenure.shard = self._failover_model.shard(copy.node)  # a new node joins its shard later
        tenure.held[name] |= gained
        is_new = False
        for number in numbers(gained):
            trail = self.trails.setdefault((name, number), [])
            is_new |= not trail
            trail.append(tenure)
            tenure.deleted.pop((name, number), None)
        if is_new:
            self._on_write(copy, client)

    def _discarding(self, copy: DataCopy, client: SimClient) -> OperatorCommand | None:
        """Return the command just run that deletes or replaces a client's record of writes, if any.

        MIGRATE and RESTORE-ASKING do not count, because they are meant to keep the data.
        """
        key = client.ledger.decode().upper()
        commands = copy.commands
        if any(each.words == ("EXEC",) for each in commands):
            multi = self._failover_model.last_command(copy.node.name, 0, "MULTI")
            history = self._failover_model.commands
            queued = history[history.index(multi) :] if multi else []
            commands = [each for each in queued if each.node == copy.node.name]
        for command in commands:
            words = command.words
            if any(words[: len(each)] == each for each in _EMPTYING):
                return command
            if key in words[1:] and words[0] in DISCARDING:
                return command
        return None

    def _check_replica_deletion(
        self, copy: DataCopy, tenure: Tenure, client: SimClient, writes: int
    ) -> None:
        """Check that, outside a full sync, a replica drops only what its primary has deleted."""
        for each in tenure.lineage():
            writes &= ~each.dropped.get(client.name, 0)
        if writes:
            self._on_violation(
                f"{copy.node.name} deleted write {next(numbers(writes))} of {client.name}, "
                f"but its primary {tenure.node} did not"
            )

    def _note_full_sync(self, copy: DataCopy) -> None:
        """Record the writes that a replica had before a full sync and lacks after it."""
        gone = {name: writes & ~copy.held[name] for name, writes in copy.flushed.items()}
        flushed, copy.flushed = copy.flushed, {}
        if copy.tenure is None or not any(gone.values()):
            return
        source = self.of[copy.tenure.node]
        if source.tenure is copy.tenure and source.is_primary:
            election = self._failover_model.reelection(source.node, copy.tenure.start_us)
            if election is not None:
                # The election saw this server with the data that it had before the sync.
                held, copy.held = copy.held, {**copy.held, **flushed}
                self._begin_tenure(source, TenureStart.REELECTION, election)
                copy.held, copy.tenure = held, source.tenure
        assert copy.tenure is not None
        overwrite = Overwrite(copy.node.name, self._world.now_us, copy.order, copy.is_configured)
        for name, writes in gone.items():
            for number in numbers(writes):
                copy.tenure.overwrote.setdefault((name, number), overwrite)


def _is_in_full_sync(copy: DataCopy, position: _Position) -> bool:
    """Return whether a full sync can explain why a replica has just dropped data."""
    node, (role, replid, _, link_up) = copy.node, position
    if role == "master":
        return False
    if link_up:
        return position != copy.position
    is_empty = not any(db.data for db in node.engine.ks.dbs)
    return (
        is_empty
        or node.parts.replication.incoming_snapshot is not None
        or replid != copy.position[1]
    )


def as_set(ledger: bytes) -> int:
    """Convert a client's bitmap to a set of writes."""
    return int.from_bytes(ledger.translate(_REVERSED_BITS), "little")


def numbers(writes: int) -> Iterator[int]:
    """Yield the positions of the set bits in a bit set of writes, in ascending order."""
    while writes:
        lowest = writes & -writes
        yield lowest.bit_length() - 1
        writes ^= lowest
