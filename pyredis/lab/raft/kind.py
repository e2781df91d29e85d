"""The simulator's support for Raft groups; ``lab/run/kinds.py`` defines the interface."""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

from pyredis.lab.raft.checks import Liveness, RaftCheckers
from pyredis.lab.raft.narrator import RaftNarrator
from pyredis.lab.raft.process import SimRaftNode
from pyredis.lab.raft.safeguards import SAFEGUARDS
from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.scenario.actions.cluster import ClusterAction
from pyredis.lab.scenario.actions.disk import CopyDisk, DamageSnapshot, RestoreDisk, Tampering
from pyredis.lab.scenario.actions.operator import TimeOut
from pyredis.lab.world.world import US_PER_MS
from pyredis.raft.rules import Raft

if TYPE_CHECKING:
    from pyredis.lab.checks.outcome import Violation
    from pyredis.lab.run.simulation import Simulation

_POLL_US: Final = 10 * US_PER_MS


class SimRaftKind(DeploymentKind):
    """The nodes, checks and safeguards of Raft groups."""

    name = "raft"
    safeguards = SAFEGUARDS
    narrator = RaftNarrator()

    def __init__(self, rules: type[Raft] = Raft) -> None:
        self._rules = rules

    def make_node(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> SimRaftNode:
        """Create a simulated host that runs a member."""
        node = SimRaftNode(run.world, run.network, run.trace, name, number, directives)
        node.rules = self._rules
        return node

    def make_checkers(self, run: Simulation, report: Callable[[Violation], None]) -> RaftCheckers:
        """Start checking the paper's properties, the data and the clients' writes."""
        return RaftCheckers(run, report)

    def attach_checks(self, run: Simulation) -> Liveness:
        """Start checking that the group recovers."""
        assert isinstance(run.checkers, RaftCheckers)
        run.world.after(_POLL_US, _prefer_first, run.checkers.members)
        return Liveness(run, run.checkers)

    def operate(self, run: Simulation, action: ClusterAction | TimeOut | Tampering) -> None:
        """Carry out an action on one member."""
        assert isinstance(action, TimeOut | Tampering)
        node = run.nodes[action.name]
        assert isinstance(node, SimRaftNode)
        match action:
            case TimeOut():
                node.time_out()
            case CopyDisk():
                node.copy_disk()
            case RestoreDisk():
                node.restore_disk()
            case DamageSnapshot():
                node.damage_snapshot()


def _prefer_first(members: list[SimRaftNode]) -> None:
    """Let the first member win the first election, so that a scenario can name the leader."""
    if any(each.service.raft.current_term for each in members):
        return
    if all(each.service.storage.metadata.is_recovered for each in members):
        members[0].time_out()
    else:
        members[0].world.after(_POLL_US, _prefer_first, members)


RAFT: Final = SimRaftKind()
