"""The partitions and delays of a network, as a value. Probes or proxies put them into effect."""

from __future__ import annotations

import itertools
import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from pyredis.lab.world.world import US_PER_S

BLOCKED: Final = math.inf
"""The delay of a route that passes nothing."""

ROUTE_ACTIONS: Final = ("partition", "block", "release", "delay", "heal")
"""The first words of the steps that change routes."""


def between(sources: str, targets: str) -> set[tuple[str, str]]:
    """Return the routes from one side of a step to the other; each side is written ``a,b``."""
    pairs = itertools.product(sources.split(","), targets.split(","))
    return {(source, target) for source, target in pairs if source != target}


@dataclass(frozen=True)
class Routes:
    """The faulty routes. A route is a source and a target, and has one direction."""

    blocked: frozenset[tuple[str, str]] = frozenset()
    lags_us: Mapping[tuple[str, str], int] = field(default_factory=dict)

    def after(self, verb: str, *args: str) -> Routes:
        """Return the routes after a step whose ``verb`` is one of ``ROUTE_ACTIONS``."""
        if verb == "heal":
            return Routes()
        named = between(args[0], args[1])
        if verb == "delay":
            return Routes(self.blocked, {**self.lags_us, **dict.fromkeys(named, int(args[2]))})
        if verb == "partition":
            named |= between(args[1], args[0])
        blocked = self.blocked - named if verb == "release" else self.blocked | named
        return Routes(blocked, self.lags_us)

    def delays(self, name: str, peer: str) -> tuple[float, float]:
        """Return the delays in seconds from a host to a peer, and back; each may be ``BLOCKED``."""
        there, back = (
            BLOCKED if route in self.blocked else self.lags_us.get(route, 0) / US_PER_S
            for route in ((name, peer), (peer, name))
        )
        return there, back

    def state(self) -> dict[str, Any]:
        """Return the keys ``blocked`` and ``slow`` of a story's state."""
        return {
            "blocked": [[*route] for route in sorted(self.blocked)],
            "slow": [[*route, lag_us] for route, lag_us in sorted(self.lags_us.items())],
        }

    @classmethod
    def of(cls, state: Mapping[str, Any]) -> Routes:
        """Return the routes that have this ``state``."""
        lags_us = {(source, target): lag_us for source, target, lag_us in state["slow"]}
        return cls(frozenset(map(tuple, state["blocked"])), lags_us)
