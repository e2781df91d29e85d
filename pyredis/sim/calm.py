"""Who has felt a fault, and when: what checks have to know that expect things to go well.

They know what no server can know: which machines run, and which routes are open. An algorithm
promises something only to those who can reach each other, and only a while after the last fault.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from itertools import combinations

from pyredis.sim.network import SLOW_US, Network, Route
from pyredis.sim.node import Node, State


class Calm:
    """The machines and the network of one run."""

    def __init__(self, machines: Mapping[str, Node], network: Network) -> None:
        self._machines = machines
        self._network = network

    @property
    def is_lossy(self) -> bool:
        """Whether the network itself makes servers look dead."""
        settings = self._network.settings
        return bool(settings.loss_ppm or settings.rate_bytes_s or settings.delay_max_us > SLOW_US)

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
        now_us = node.world.now_us
        if node.state is not State.UP:
            return now_us
        felt = self._routes(node, others)
        return max([node.calm_us, *(now_us if each.is_faulty else each.calm_us for each in felt)])

    def prompt_since_us(self, node: Node, others: Collection[Node]) -> int:
        """As ``since_us``, but a packet that was lost or slow also counts as a fault."""
        late = (each.late_us for each in self._routes(node, others))
        return max([self.since_us(node, others), *late])

    def reached(self, node: Node, others: Iterable[Node]) -> list[Node]:
        """Those of the others that run, and have open routes to and from a machine now."""
        return [
            each
            for each in others
            if each.state is State.UP and not any(way.blocked for way in self._routes(node, [each]))
        ]

    def _routes(self, node: Node, others: Iterable[Node]) -> list[Route]:
        routes, names = self._network.routes, [each.name for each in others]
        ways = [way for name in names for way in ((node.name, name), (name, node.name))]
        return [routes[way] for way in ways if way in routes]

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
