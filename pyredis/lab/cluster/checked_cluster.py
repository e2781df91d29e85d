"""What the checks of a cluster share: the true state of the run, and the means to report."""

from typing import TYPE_CHECKING, Final, cast

from pyredis.config.ha_extensions import ExtensionName
from pyredis.lab.checks.fault_timeline import FaultTimeline
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.vocabulary import Check


SLACK_US: Final = 600 * US_PER_MS
"""Added to time limits, for the delays of the network and the period of the checks."""


class CheckedCluster:
    """The nodes, clients and faults of a run. No node has this global view."""

    def __init__(self, run: Simulation) -> None:
        self.nodes = cast("dict[str, SimClusterNode]", run.nodes)
        self.clients = run.clients
        self.faults = FaultTimeline(run.servers, run.network)
        self._run = run

    @property
    def now_us(self) -> int:
        """The simulated time."""
        return self._run.world.now_us

    @property
    def delay_max_us(self) -> int:
        """The longest delay of a message on a route without a fault."""
        return self._run.network.settings.delay_max_us

    def count(self, check: Check) -> None:
        """Record that a check has had something to compare."""
        self._run.checkers.checks_made[check] += 1

    def fail(self, check: Check, text: str) -> None:
        """Report a violation."""
        self._run.checkers.fail(check, text)

    def node_of(self, member: KnownNode) -> SimClusterNode | None:
        """Return the simulated node at a member's address, if there is one."""
        return self.nodes.get(self._run.node_at(member.host, str(member.port)))

    def is_blocked(self, sender: SimClusterNode, receiver: SimClusterNode) -> bool:
        """Return whether a partition drops the packets in this direction."""
        return self._run.network.route(sender.host, receiver.host).blocked


def uses(extension: ExtensionName, *nodes: SimClusterNode) -> bool:
    """Return whether all these nodes have an extension in ``ha-extensions``."""
    return all(extension in node.engine.config.ha_extensions for node in nodes)


def is_fresh(node: SimClusterNode, after_ms: int = 0) -> bool:
    """Return whether ``cluster-replica-validity-factor`` allows the age of a replica's data."""
    config = node.engine.config
    factor = config.cluster_replica_validity_factor
    ping_period_s = config.repl_ping_replica_period
    oldest_ms = (1 + factor) * config.cluster_node_timeout + 1000 * ping_period_s
    age_ms = node.data_age.milliseconds()
    return not factor or (age_ms is not None and age_ms + after_ms <= oldest_ms)


def node_timeout_us(node: SimClusterNode) -> int:
    """Return a node's ``cluster-node-timeout``."""
    return node.engine.config.cluster_node_timeout * US_PER_MS


def ping_interval_us(node: SimClusterNode) -> int:
    """Return the longest time for which a node does not ping a peer."""
    return node_timeout_us(node) // 2


def detection_us(node: SimClusterNode) -> int:
    """Return how long a node may need to suspect a silent peer: until its next PING times out."""
    return ping_interval_us(node) + node_timeout_us(node)


def fail_hold_us(node: SimClusterNode) -> int:
    """Return how long a node keeps the FAIL flag of an owner of slots that answers again."""
    return 2 * node_timeout_us(node)
