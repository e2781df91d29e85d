"""A simulated group, and what is checked after each step of a member."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from pyredis.data.keyspace.digest import data_digest
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.nodes.server import PORT
from pyredis.lab.raft.process import SimRaftNode
from pyredis.lab.raft.properties import Properties
from pyredis.lab.world.network import SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import World
from pyredis.raft.rules import Role

TIMEOUT_US = 200_000


def member_names(size: int) -> list[str]:
    return [f"n{number}" for number in range(1, size + 1)]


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
        self._digests: dict[int, tuple[bytes, str]] = {}  # by applied index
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
        if node.engine.exit_status and not (node.is_damaged or self.properties.is_forked):
            self.violate("exit", f"{node.name}: {node.lines[-1][2]}")
        service = node.service
        is_invited = service.machine.transfer.invited_term == service.raft.current_term
        if is_invited and service.raft.role is Role.CANDIDATE and service.dataset.is_loading:
            self.violate("unready-successor", f"{node.name} takes over while it is loading")
        index = service.dataset.applied_index
        if index % self.compared_every == 0 and self._digested.get(node.name) != (service, index):
            self._digested[node.name] = service, index
            self.compare_data(node)

    def compare_data(self, node: SimRaftNode) -> None:
        """Check that a member has the data that any other had after the same committed entry."""
        if self.properties.is_forked:
            return  # Two members may have committed different entries. The end of the run decides.
        service = node.service
        index = service.dataset.applied_index
        if index <= service.raft.commit_index and not (
            node.engine.loading or service.storage.error
        ):
            digest = data_digest(node.engine.ks.dbs, node.engine.release)
            first, name = self._digests.setdefault(index, (digest, node.name))
            if first != digest:
                self.violate("same-data", f"{name} and {node.name} differ after entry {index}")

    def run(self, duration_us: int) -> None:
        if not self.violations:
            self.world.run(self.world.now_us + duration_us)

    def leaders(self) -> list[SimRaftNode]:
        """Return the running members that lead, the one with the latest term last."""
        up = [each for each in self.nodes if each.state is not ProcessState.DOWN]
        leading = [each for each in up if each.service.machine.leading_term]
        return sorted(leading, key=lambda each: each.service.machine.leading_term)


def has_its_files(node: SimRaftNode) -> bool:
    """Return whether a member has a log, and may vote."""
    return node.service.storage.notes.is_recovered and node.disk.exists("raft/log")
