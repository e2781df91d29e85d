"""Who has felt a fault, and when: what checks have to know that expect things to go well.

They know what no server can know: which machines run, and which routes are open. An algorithm
promises something only to those who can reach each other, and only a while after the last fault.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import combinations
from typing import TYPE_CHECKING, Final

from pyredis.sim.node import State
from pyredis.sim.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.sim.network import Network
    from pyredis.sim.node import Node

_SLOW_US: Final = 50 * US_PER_MS  # with longer delays in the network, times are not judged


class Calm:
    """The machines and the network of one run."""

    def __init__(self, machines: Mapping[str, Node], network: Network) -> None:
        self._machines = machines
        self._network = network

    @property
    def is_lossy(self) -> bool:
        """Whether the network itself makes servers look dead."""
        settings = self._network.settings
        return bool(settings.loss_ppm or settings.rate_bytes_s or settings.delay_max_us > _SLOW_US)

    @property
    def is_whole(self) -> bool:
        """Whether all machines run, and no route is blocked or slow."""
        return all(each.state is State.UP for each in self._machines.values()) and not any(
            route.is_faulty for route in self._network.routes.values()
        )

    def changed_us(self) -> int:
        """When something has last happened to anybody."""
        return max(
            *(max(each.calm_us, each.commanded_us) for each in self._machines.values()),
            *(each.host.resolver.changed_us for each in self._machines.values()),
            *(route.calm_us for route in self._network.routes.values()),
        )

    def since_us(self, node: Node, others: Iterable[Node]) -> int:
        """Since when no fault has been felt at a machine, nor between it and these others."""
        now_us, routes = node.world.now_us, self._network.routes
        if node.state is not State.UP:
            return now_us
        names = [each.name for each in others]
        ways = [way for name in names for way in ((node.name, name), (name, node.name))]
        felt = [routes[way] for way in ways if way in routes]
        return max([node.calm_us, *(now_us if each.is_faulty else each.calm_us for each in felt)])

    def resolves_since_us(self, node: Node) -> int:
        """Since when the resolver of a machine has been healthy; the present time if it is not."""
        resolver = node.host.resolver
        return resolver.changed_us if resolver.is_healthy else node.world.now_us

    def stable(self, since_us: int) -> set[str]:
        """Machines that run and reach each other, all without a fault since then."""
        left = {
            each.name
            for each in self._machines.values()
            if each.state is State.UP
            and max(each.calm_us, each.commanded_us, self.resolves_since_us(each)) <= since_us
        }
        while True:
            apart = [
                pair
                for pair in combinations(sorted(left), 2)
                if not self._network.is_calm(*pair, since_us)
            ]
            if not apart:
                return left
            count = Counter(name for pair in apart for name in pair)
            left.remove(max(sorted(count), key=count.__getitem__))
