"""A cluster, for the tests of its checkers. See ``stubs.py``."""

from typing import Any

from pyredis.cluster.model import events
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.slots import ALL, slot_of
from pyredis.lab.cluster.checks import ClusterChecks
from tests.lab.checks.stubs import Stub, StubDataNode, StubRun

SLOT = slot_of(b"ledger:w")
SLOTS = {"a": 1 << SLOT, "b": 0b1111, "c": ALL & ~(1 << SLOT | 0b1111), "d": 0, "e": 0}


class ClusterView:
    """What the node ``name`` knows about the cluster."""

    def __init__(self, name: str) -> None:
        self.nodes = {each.upper(): KnownNode(each.upper(), each, 6379) for each in SLOTS}
        for epoch, known in enumerate(self.nodes.values(), 1):
            known.slots = SLOTS[known.host]
            known.config_epoch = epoch
            known.shard_id = known.id
            if not known.slots:
                known.is_replica = True
                known.primary = self.nodes["A"]
                known.shard_id = "A"
        self.myself = self.nodes[name.upper()]
        self.current_epoch = 5
        self.last_vote_epoch = 0
        self.is_ok = True
        self.migrating: dict[int, Any] = {}
        self.importing: dict[int, Any] = {}
        self.election = None
        self.extensions: list[Any] = []
        self.data_age_ms = 0
        self.now_ms = 0
        self.settings = Stub(cluster_manual_failover_timeout=2500)

    def voters(self) -> list[KnownNode]:
        return [each for each in self.nodes.values() if each.is_voter]


class ClusterRun(StubRun):
    """The primaries a, b and c, and the replicas d and e of a. The node timeout is 2 s.

    The ID of a node is its name in upper case. ``a.myself`` is the record that a has of itself,
    and ``b.sees.a`` the one that b has of a. The key of the client w is in the only slot of a.
    """

    def __init__(self) -> None:
        super().__init__(" ".join(SLOTS))
        self.scenario.shards = [("a", "d", "e"), ("b",), ("c",)]
        for node in self.nodes.values():
            node.cluster = ClusterView(node.name)
            node.myself = node.cluster.myself
            node.sees = Stub(**{each.host: each for each in node.cluster.nodes.values()})
            node.data_age = Stub(milliseconds=lambda view=node.cluster: view.data_age_ms)
            node.forgotten, node.resets = (), 0
            node.vote = (0, None)
            node.is_watched = False
            node.knows_others = True
            node.clock = Stub(monotonic_us=lambda: 7000)
            vars(node.engine).update(monotonic_ms=7)
            vars(node.config).update(
                auto_failover_on_shutdown=False,
                cluster_node_timeout=2000,
                cluster_replica_no_failover=False,
                cluster_replica_validity_factor=10,
                cluster_require_full_coverage=True,
                ha_data_wait=-1,
                ha_extensions=frozenset(),
                repl_diskless_sync_delay=1,
                repl_ping_replica_period=10,
                repl_timeout=3,
            )
        self.d.follow(self.a)
        self.e.follow(self.a)
        self.copies = Stub(owners={}, of={})
        self.checks = ClusterChecks(self, self.copies)
        self.liveness = self.checks.liveness
        for node in (self.d, self.e):
            node.on_change(node)
        self.checkers.checks_made["epoch"] = 0

    def use(self, extension: str) -> None:
        """Switch an extension on, on all nodes."""
        for node in self.nodes.values():
            node.config.ha_extensions |= {extension}

    def decide(self, node: StubDataNode, kind: type, **fields: Any) -> None:
        """Make a node report a decision now."""
        self.decide_within_batch(node, kind, **fields)
        node.on_change(node)

    def decide_within_batch(self, node: StubDataNode, kind: type, **fields: Any) -> None:
        """Let a node make a decision in a batch that has not ended yet."""
        node.record(self.world.now_us, kind, **fields)
        _, decision = node.decisions[-1]
        node.on_decision(node, decision)

    def vote(self, voter: StubDataNode, candidate: str, epoch: int) -> None:
        """Make a node report its vote for the node with the ID ``candidate``."""
        voter.vote = (epoch, candidate)
        voter.cluster.last_vote_epoch = epoch
        voter.on_change(voter)

    def win(self, node: StubDataNode, epoch: int) -> None:
        self.decide(node, events.ElectionWon, epoch=epoch)

    def start_failover(self, node: StubDataNode, mode: events.FailoverMode) -> None:
        self.decide(node, events.ManualFailoverStarted, mode=mode)
