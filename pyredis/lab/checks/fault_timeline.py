"""Which nodes and routes of a run were affected by faults, and until when.

Liveness checks need this global view, which no server has. An algorithm guarantees progress only to
nodes that can reach each other, and only some time after the last fault.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from itertools import combinations

from pyredis.lab.nodes.node import ProcessState, SimNode
from pyredis.lab.world.network import SLOW_US, Route, SimNetwork


class FaultTimeline:
    """Queries about the current and past faults of a run's hosts and network."""

    def __init__(self, servers: Mapping[str, SimNode], network: SimNetwork) -> None:
        self._servers = servers
        self._network = network

    @property
    def is_lossy(self) -> bool:
        """Whether packet loss, a rate limit or long delays can make healthy servers look dead."""
        settings = self._network.settings
        return bool(settings.loss_ppm or settings.rate_bytes_s or settings.delay_max_us > SLOW_US)

    @property
    def is_fault_free(self) -> bool:
        """Whether all nodes run, none waits for a slow disk, and no route is blocked or slow."""
        is_any_hindered = any(
            each.state is not ProcessState.UP or each.slow_sync_end_us > each.world.now_us
            for each in self._servers.values()
        )
        routes = self._network.routes.values()
        return not is_any_hindered and not any(route.is_faulty for route in routes)

    def changed_us(self) -> int:
        """Return the latest time at which a fault or an operator's command affected the run."""
        return max(
            *(max(each.fault_free_us, each.last_command_us) for each in self._servers.values()),
            *(each.host.resolver.changed_us for each in self._servers.values()),
            *(route.fault_free_us for route in self._network.routes.values()),
        )

    def fault_free_since_us(self, node: SimNode, others: Iterable[SimNode]) -> int:
        """Return since when a node and its routes to and from ``others`` have been fault-free."""
        now_us = node.world.now_us
        if node.state is not ProcessState.UP:
            return now_us
        since_us = node.fault_free_us
        for route in self._routes(node, others):
            since_us = max(since_us, now_us if route.is_faulty else route.fault_free_us)
        return since_us

    def reliable_since_us(self, node: SimNode, others: Collection[SimNode]) -> int:
        """Return since when a node and its routes have had no fault, lost packet or delay."""
        late = (each.late_us for each in self._routes(node, others))
        return max([self.fault_free_since_us(node, others), *late])

    def _routes(self, node: SimNode, others: Iterable[SimNode]) -> list[Route]:
        routes = self._network.routes
        names = [each.name for each in others]
        ways = [way for name in names for way in ((node.name, name), (name, node.name))]
        return [routes[way] for way in ways if way in routes]

    def resolves_since_us(self, node: SimNode) -> int:
        """Return since when a node's resolver has been healthy; the current time if it is not."""
        resolver = node.host.resolver
        return resolver.changed_us if resolver.is_healthy else node.world.now_us

    def stable(self, since_us: int) -> set[str]:
        """Return nodes that have run and reached each other without faults since ``since_us``.

        The set is found greedily, by removing the node with the most faulty routes until none is
        left.
        """
        left = {
            each.name
            for each in self._servers.values()
            if each.state is ProcessState.UP
            and max(each.fault_free_us, each.last_command_us, self.resolves_since_us(each))
            <= since_us
        }
        while True:
            apart = [
                pair
                for pair in combinations(sorted(left), 2)
                if not self._network.is_fault_free(*pair, since_us)
            ]
            if not apart:
                return left
            count = Counter(name for pair in apart for name in pair)
            left.remove(max(sorted(count), key=count.__getitem__))
