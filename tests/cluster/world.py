"""Many cluster state machines in one process, with virtual time and seeded network delays.

Each member has a stub server (a replication offset and a primary) and a string as its
``nodes.conf``. A seed reproduces a run.

    world = World(seed=1, primaries=3, replicas=1)
    world.form()
    world.kill(world.members[0])
    world.run(5000, world.is_served)

The safety invariants are checked at every step; ``check_settled`` checks the final state.
"""

from collections.abc import Callable
from random import Random
from typing import Any

from pyredis.base.interfaces.machine import (
    Accepted,
    Address,
    Close,
    Connect,
    Connected,
    Log,
    Lost,
    Received,
    Send,
    Tick,
)
from pyredis.cluster.machine import Machine
from pyredis.cluster.model import slots
from pyredis.cluster.model.actions import (
    DropKeys,
    PauseWrites,
    ReplicateFrom,
    ResumeWrites,
    RoutesChanged,
    StopReplicating,
)
from pyredis.cluster.model.events import ClusterDecision
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import members, roles
from pyredis.cluster.rules.redirects import stable_slots
from pyredis.cluster.server.admin import set_config_epoch
from pyredis.config import ha_extensions
from pyredis.config.config import Config
from tests.support.stubs import Endpoint, Host, Network

TICK = Tick()
NODE_TIMEOUT_MS = 2000
CRON_MS = 100
ELECTION_DELAY_MAX_MS = 1000  # of the replica with the largest offset


def detection_limit_ms(node_timeout_ms: int = NODE_TIMEOUT_MS) -> int:
    """Return how long Redis' rules may take to flag a dead node FAIL.

    The next PING is due within half a node timeout, and stays unanswered for a whole one. The
    failure reports then travel with the next heartbeats. Each of the three waits ends at a cron.
    """
    ping_interval_ms = node_timeout_ms // 2
    return ping_interval_ms + node_timeout_ms + ping_interval_ms + 3 * CRON_MS


def failover_limit_ms(node_timeout_ms: int = NODE_TIMEOUT_MS) -> int:
    """Return how long Redis' rules may take to replace a dead primary, if no vote splits."""
    return detection_limit_ms(node_timeout_ms) + ELECTION_DELAY_MAX_MS + CRON_MS


class StubServer:
    """A stand-in for the data node, which implements ``ServerQueries``."""

    def __init__(self, member: StubNode) -> None:
        self.member = member
        self.written = 0  # the replication offset
        self.primary: tuple[str, int] | None = None
        self.last_contact_ms = 0
        self.has_synced = True
        self.keys = 0  # the bitmap of the slots that have keys
        self.is_paused = False
        self.loading = False

    def random_bytes(self, size: int) -> bytes:
        return Random(self.member.port + self.member.world.now_ms).randbytes(size)

    def wall_ms(self) -> int:
        return self.member.world.now_ms + self.member.wall_ms

    def offset(self) -> int:
        return self.written

    def has_streamed_since(self, time_ms: int) -> bool:
        return self.has_synced and self.last_contact_ms >= time_ms

    def guard_state(self) -> str:
        return ""

    def silence_ms(self) -> int | None:
        return self.member.world.now_ms - self.last_contact_ms if self.has_synced else None

    def is_loading(self) -> bool:
        return self.loading

    def slots_with_keys(self) -> int:
        return self.keys

    def count_keys(self, slot: int) -> int:
        return self.keys >> slot & 1

    def keys_in_slot(self, slot: int, count: int) -> list[bytes]:
        return [b"key"][: self.count_keys(slot)][:count]

    def send_buffer(self, link: int) -> tuple[int, int]:
        return 0, 0


class StubNode(Host):
    """A cluster node: its state machine, stub server and ``nodes.conf``."""

    def __init__(self, world: World, port: int, options: dict[str, Any]) -> None:
        super().__init__("10.0.0.1", port)
        self.world = world
        self.config = Config()
        self.config.port = port
        for name, value in options.items():
            setattr(self.config, name, value)
        self.file = ""
        self.disk_fails = False
        self.wall_ms = 1_700_000_000_000
        self.server = StubServer(self)
        self.log: list[str] = []
        self.decisions: list[ClusterDecision] = []
        self.start()

    def start(self) -> None:
        """Start or restart the node from its ``nodes.conf``."""
        world = self.world
        self.is_up, self.is_frozen = True, False
        self.endpoints, self.backlog = {}, []
        self.accepted = 0
        self.tick_ms = -1
        self.server.primary = None
        self.server.last_contact_ms = world.now_ms
        self.machine = Machine(self.config, Random(world.rng.random()), self.server, self.file)
        self.cluster = self.machine.cluster
        self.top_epoch, self.known_as = 0, self.id
        self.routes = self.served()
        self.perform(self.machine.start(world.now_ms))

    @property
    def id(self) -> str:
        return self.cluster.myself.id

    @property
    def is_primary(self) -> bool:
        return not self.cluster.myself.is_replica

    def decided(self, *kinds: type[ClusterDecision]) -> list[Any]:
        """Return the events of these types that this node has emitted, across restarts."""
        return [each for each in self.decisions if isinstance(each, kinds)]

    def receive(self, endpoint: Endpoint, data: bytes) -> None:
        self.event(Received(endpoint.number, data))

    def event(self, event: Any) -> None:
        self.when_running(self._step, event)

    def _step(self, event: Any) -> None:
        was_replica = self.cluster.myself.is_replica
        actions = self.machine.step(self.world.now_ms, event)
        self.perform(actions)
        assert self.routes == self.served(), "the routes changed without RoutesChanged"
        if was_replica and not self.cluster.myself.is_replica:
            self.world.promoted(self)
        if self.cluster.current_epoch != self.top_epoch or self.id != self.known_as:
            is_later = self.cluster.current_epoch > self.top_epoch or self.id != self.known_as
            assert is_later, "the current epoch has decreased"
            self.top_epoch, self.known_as = self.cluster.current_epoch, self.id

    def command(self, job: Callable[[], Any]) -> Any:
        """Run ``job`` as a client command, perform its actions, and return its result."""
        self.machine.at(self.world.now_ms)
        try:
            return job()
        finally:
            self.perform(self.machine.finish())
            assert self.routes == self.served(), "the routes changed without RoutesChanged"

    def served(self) -> tuple[int, int]:
        """Return the slots that this node serves to all clients, and those for READONLY clients."""
        return stable_slots(self.cluster), stable_slots(self.cluster, for_reads=True)

    def persist(self) -> None:
        action = self.machine.take_persist()
        if action is None:
            return
        if self.disk_fails:
            self.machine.not_saved(action)
            return
        self.file = action.content
        for vote in action.then:
            if endpoint := self.endpoints.get(vote.link):  # the link may have closed meanwhile
                self.world.voted(self, endpoint.other.owner)
                self.world.send(endpoint, vote.data)

    def perform(self, actions: list[Any]) -> None:
        world = self.world
        self.persist()
        for action in actions:
            kind = type(action)
            if kind is Send:
                world.send(self.endpoints.get(action.link), action.data)
            elif kind is Connect:
                world.connect(self, action)
            elif kind is Close and action.link in self.endpoints:
                world.close(self.endpoints.pop(action.link))
            elif kind is Log:
                self.log.append(f"{world.now_ms} {action.text}")
            elif isinstance(action, ClusterDecision):
                self.decisions.append(action)
            elif kind is ReplicateFrom:
                self.server.primary = (action.host, action.port)
                world.sync(self)
            elif kind is StopReplicating:
                self.server.primary = None
            elif kind is PauseWrites:
                self.server.is_paused = True
            elif kind is ResumeWrites:
                self.server.is_paused = False
            elif kind is RoutesChanged:
                self.routes = self.served()
            elif kind is DropKeys:
                self.server.keys &= ~action.slots
        self.schedule_tick()

    def schedule_tick(self) -> None:
        due_ms = self.machine.deadline()
        if due_ms is not None and (self.tick_ms < 0 or due_ms < self.tick_ms):
            self.tick_ms = due_ms
            self.world.at(due_ms, self.on_timer, self.machine, due_ms)

    def on_timer(self, machine: Machine, due_ms: int) -> None:
        if machine is self.machine and due_ms == self.tick_ms:
            self.tick_ms = -1
            self.event(TICK)


class World(Network):
    """The virtual clock, the network, the nodes, and the checks of the safety invariants."""

    def __init__(
        self,
        seed: int = 0,
        primaries: int = 3,
        replicas: int = 1,
        node_timeout_ms: int = NODE_TIMEOUT_MS,
        extensions: str = "none",
        **options: Any,
    ) -> None:
        super().__init__(seed)
        self.votes: dict[tuple[str, int], str] = {}
        self.winners: dict[int, str] = {}
        self.shards = primaries
        options = {
            "cluster_node_timeout": node_timeout_ms,
            "ha_extensions": ha_extensions.parse(extensions),
            **options,
        }
        size = primaries * (1 + replicas)
        self.members = [StubNode(self, 7000 + number, options) for number in range(size)]
        self.by_port = {member.port: member for member in self.members}

    # Time and network

    def run(self, duration_ms: int, until: Callable[[], bool] | None = None) -> bool:
        """Advance time by ``duration_ms``, or until ``until()`` is true; return whether it is."""
        end_ms, heap = self.now_ms + duration_ms, self.heap
        checked_ms, every_ms = -1, 1 + (len(self.members) // 20) ** 2
        while True:
            if until is not None and heap and checked_ms + every_ms <= heap[0][0] <= end_ms:
                checked_ms = self.now_ms
                if until():
                    return True
            if not self.step(end_ms):
                return until is not None and until()

    def connect(self, member: StubNode, action: Connect) -> None:
        endpoint = member.endpoints[action.link] = Endpoint(member, action.link)
        other = self.by_port.get(action.port - 10_000)
        if other is not None:
            self.send_syn(endpoint, other)

    def send_syn(self, endpoint: Endpoint, other: StubNode) -> None:
        """Open a connection. During a partition, try again after a second, as TCP does."""
        if not self.is_cut(endpoint.owner, other):
            self.at(self.now_ms + self.delay_ms(), self.accept, endpoint, other)
        elif endpoint.is_open:
            self.at(self.now_ms + 1000, self.send_syn, endpoint, other)

    def accept(self, endpoint: Endpoint, other: StubNode) -> None:
        if not endpoint.is_open:
            return
        if not other.is_up:
            self.at(self.now_ms, self.lose, endpoint)
            return
        if other.is_frozen:
            self.at(self.now_ms + 100, self.accept, endpoint, other)
            return
        other.accepted -= 1
        end = other.endpoints[other.accepted] = Endpoint(other, other.accepted, endpoint)
        one, two = f"10.0.0.1:{endpoint.owner.port + 20_000}", f"10.0.0.1:{other.port + 10_000}"
        other.event(Accepted(end.number, Address(one, two)))
        if endpoint.is_open:
            endpoint.owner.event(Connected(endpoint.number, Address(two, one)))

    def lose(self, endpoint: Endpoint) -> None:
        if endpoint.is_open:
            endpoint.is_open = False
            endpoint.owner.endpoints.pop(endpoint.number, None)
            endpoint.owner.event(Lost(endpoint.number))

    def close(self, endpoint: Endpoint) -> None:
        """Close one end. The other end is notified unless the network is partitioned."""
        if endpoint.is_open:
            endpoint.is_open = False
            if endpoint.other is not endpoint and not self.is_cut(
                endpoint.owner, endpoint.other.owner
            ):
                self.at(self.now_ms + 1, self.lose, endpoint.other)

    def heal(self) -> None:
        """End all network faults, and thaw the frozen nodes."""
        super().heal()
        for member in self.members:
            if member.is_frozen:
                self.thaw(member)

    # Data

    def sync(self, replica: StubNode) -> None:
        """Copy the primary's offset and keys to a replica, if they are connected."""
        server = replica.server
        if server.primary is None or not replica.is_up:
            return
        primary = self.by_port[server.primary[1]]
        is_linked = primary.is_up and not primary.is_frozen and not self.is_cut(replica, primary)
        if is_linked and not replica.is_frozen:
            server.written, server.last_contact_ms = primary.server.written, self.now_ms
            server.keys = primary.server.keys

    def write(self) -> None:
        """Send one write to every primary that accepts it, and replicate it."""
        for member in self.members:
            cluster = member.cluster
            can_write = cluster.is_ok and cluster.myself.slots and not member.server.is_paused
            if member.is_up and member.is_primary and can_write:
                member.server.written += 1
        for member in self.members:
            self.sync(member)

    # Safety invariants

    def voted(self, voter: StubNode, candidate: StubNode) -> None:
        """Assert that a voter votes once per epoch, also across restarts."""
        key = (voter.id, voter.cluster.last_vote_epoch)
        assert self.votes.setdefault(key, candidate.id) == candidate.id, f"two votes: {key}"

    def promoted(self, member: StubNode) -> None:
        """Assert that an epoch has one winner."""
        epoch = member.cluster.myself.config_epoch
        assert self.winners.setdefault(epoch, member.id) == member.id, f"two winners in {epoch}"

    # Forming a cluster

    def form(self, limit_ms: int = 60_000) -> None:
        """Form the cluster: assign slots and epochs, connect the nodes, and attach the replicas."""
        first = self.members[0]
        bounds = [number * slots.SLOTS // self.shards for number in range(self.shards + 1)]
        for number, member in enumerate(self.members[: self.shards]):
            cluster = member.cluster
            share = slots.span(bounds[number], bounds[number + 1] - 1)
            member.command(lambda c=cluster, s=share: c.assign(s, c.myself))
        for number, member in enumerate(self.members, 1):
            member.command(lambda m=member, n=number: set_config_epoch(m.cluster, b"%d" % n))
        for member in self.members[1:]:
            address = (member.host, member.port, member.port + 10_000)
            first.command(
                lambda a=address: members.start_handshake(first.cluster, *a, sends_meet=True)
            )
        assert self.run(limit_ms, self.is_known), "the nodes do not all know each other"
        for number, member in enumerate(self.members[self.shards :]):
            cluster = member.cluster
            primary = cluster.nodes[self.members[number % self.shards].id]
            member.command(lambda c=cluster, p=primary: roles.become_replica(c, p))
        assert self.run(limit_ms, self.is_settled), "the cluster does not settle"

    def is_known(self) -> bool:
        size = len(self.members)
        return all(len(m.cluster.nodes) == size and not m.cluster.handshakes for m in self.members)

    # Queries

    @property
    def running(self) -> list[StubNode]:
        return [member for member in self.members if member.is_up and not member.is_frozen]

    def is_served(self) -> bool:
        """Return whether clients can write to every slot."""
        served = 0
        for member in self.members:
            if member.is_up and member.is_primary and member.cluster.is_ok:
                served |= member.cluster.myself.slots
        return served == slots.ALL

    def is_settled(self) -> bool:
        """Return whether all slots are served, and all running nodes have the correct view."""
        running = self.running
        if not self.is_served() or not all(member.cluster.is_ok for member in running):
            return False
        views = {
            tuple(
                (owner.id, owner.slots) for owner in sorted(m.cluster.voters(), key=lambda n: n.id)
            )
            for m in running
        }
        primaries = {m.id: None if m.is_primary else m.cluster.myself.shard.id for m in running}
        return len(views) == 1 and all(
            primaries[node.id] == (None if node.primary is None else node.primary.id)
            and node.health is Health.OK
            for member in running
            for node in member.cluster.nodes.values()
            if node.id in primaries
        )

    def check_settled(self) -> None:
        """Assert that each slot has one owner, and that the config epochs are distinct."""
        running = self.running
        owners = [member for member in running if member.is_primary and member.cluster.myself.slots]
        union = 0
        for member in owners:
            assert not union & member.cluster.myself.slots, "a slot with two owners"
            union |= member.cluster.myself.slots
        assert union == slots.ALL
        epochs = [m.cluster.myself.config_epoch for m in running if m.is_primary]
        assert len(set(epochs)) == len(epochs), f"equal config epochs: {epochs}"
        for member in running:
            cluster = member.cluster
            assert cluster.current_epoch >= max(
                node.config_epoch for node in cluster.nodes.values()
            )
            assert all(node.slots & ~slots.ALL == 0 for node in cluster.nodes.values())


def formed(**options: Any) -> World:
    """Return a world whose nodes have formed a cluster."""
    world = World(**options)
    world.form()
    return world
