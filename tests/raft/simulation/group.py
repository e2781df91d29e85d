"""A simulated group, and what is checked after each step of a member."""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from pyredis.data.keyspace.digest import data_digest
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.nodes.server import PORT
from pyredis.lab.raft.log_tree import Vertex
from pyredis.lab.raft.process import SimRaftNode
from pyredis.lab.raft.properties import Properties
from pyredis.lab.world.network import SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import World
from pyredis.raft.rules import Role

TIMEOUT_US = 200_000


def member_names(size: int) -> list[str]:
    return [f"n{number}" for number in range(1, size + 1)]


class Step(NamedTuple):
    """What a member knew to be committed after one of its batches."""

    time_us: int
    committed: Vertex


class Group:
    """A simulated group with its checks, and no clients."""

    compared_every = 8  # The members' data is compared at the indexes that this divides.

    def __init__(self, seed: int, size: int = 3, directives: Sequence[str] = ()) -> None:
        self.world = World(seed)
        trace = Trace()
        self.network = SimNetwork(self.world, trace)
        self.names = member_names(size)
        members = " ".join(f"{name}:{PORT}" for name in self.names)
        timeout = f"raft-election-timeout {TIMEOUT_US // 1000}"
        lines = f"raft-nodes {members}", timeout, "enable-debug-command yes", *directives
        self.nodes = [
            SimRaftNode(self.world, self.network, trace, name, number, lines)
            for number, name in enumerate(self.names, 1)
        ]
        self.violations: list[str] = []
        self.properties = Properties(self.nodes, self.violate)
        self.damage = self.properties.damage
        self.steps: dict[str, list[Step]] = {name: [] for name in self.names}
        self._leader_ends: set[Vertex] = set()  # the last entries of all logs that leaders have had
        self._voting_disks: dict[str, object] = {}  # with which each member last had its vote
        self._digests: dict[Vertex, tuple[bytes, str]] = {}  # by the last applied entry
        self._digested: dict[str, object] = {}
        for node in self.nodes:
            node.on_batch = self._observe
            node.on_defect = partial(self._on_defect, node)
            node.boot()

    def violate(self, check: str, text: str) -> None:
        self.violations.append(f"{check}: {text} (at {self.world.now_us / 1e6:.3f} s)")
        self.world.stop()

    def _on_defect(self, node: SimRaftNode, text: str) -> None:
        if not (node.is_damaged and "cannot use the folder" in text):
            self.violate("defect", text)

    def _observe(self, node: SimRaftNode) -> None:
        self.properties.observe(node)
        service = node.service
        log = self.damage.logs[node.name]
        self.steps[node.name].append(Step(self.world.now_us, log.committed))
        if service.machine.leading_term:
            self._leader_ends.add(log.path[-1])
        if node.engine.exit_status and not self._has_reason_to_stop(node):
            self.violate("exit", f"{node.name}: {node.lines[-1][2]}")
        if service.storage.metadata.is_recovered:
            self._voting_disks[node.name] = node.disk
        elif self._voting_disks.get(node.name) is node.disk and not node.rollbacks:
            self.violate("lost-vote", f"{node.name} gives up its vote, though its files are intact")
        is_invited = service.machine.transfer.invited_term == service.raft.current_term
        if is_invited and service.raft.role is Role.CANDIDATE and service.dataset.is_loading:
            self.violate("unready-successor", f"{node.name} takes over while it is loading")
        index = service.dataset.applied_index
        if index % self.compared_every == 0 and self._digested.get(node.name) != (service, index):
            self._digested[node.name] = service, index
            self.compare_data(node)

    def _has_reason_to_stop(self, node: SimRaftNode) -> bool:
        """Return whether the reason that a member gives for its exit is true."""
        failure = node.service.dataset.failure
        log = self.damage.logs[node.name]
        if "its snapshot" in failure:
            return node.is_damaged
        if "which is committed" in failure:
            term = node.service.raft.current_term
            leaders = (each.path() for each in self._leader_ends if each.entry.term >= term)
            return any(_contradicts(path, log.committed) for path in leaders)
        if "another leader" in failure:
            terms = {each.entry.term for each in log.path}
            return any(terms & each.forgotten_terms for each in self.damage.logs.values())
        return False

    def compare_data(self, node: SimRaftNode) -> None:
        """Check that a member has the data that any other had after the same committed entry."""
        if entry := self.damage.last_applied(node):
            digest = data_digest(node.engine.ks.dbs, node.engine.release)
            first, name = self._digests.setdefault(entry, (digest, node.name))
            if first != digest:
                text = f"{name} and {node.name} differ after entry {entry.index}"
                self.violate("same-data", text)

    def run(self, duration_us: int) -> None:
        if not self.violations:
            self.world.run(self.world.now_us + duration_us)

    def leaders(self) -> list[SimRaftNode]:
        """Return the running members that lead, the one with the latest term last."""
        up = [each for each in self.nodes if each.state is not ProcessState.DOWN]
        leading = [each for each in up if each.service.machine.leading_term]
        return sorted(leading, key=lambda each: each.service.machine.leading_term)


def _contradicts(path: list[Vertex], entry: Vertex) -> bool:
    """Return whether a log is on another branch than an entry, and does not just end before it."""
    return not entry.is_on(path) and not path[-1].is_on(entry.path())


def has_its_files(node: SimRaftNode) -> bool:
    """Return whether a member has a log, and may vote."""
    return node.service.storage.metadata.is_recovered and node.disk.exists("raft/log")
