"""The effect of a scenario's actions on the routes.

This is separate from ``routes.py``, which every probe imports, because the actions import much of
the simulator.
"""

import itertools
from collections.abc import Iterable
from typing import assert_never

from pyredis.lab.scenario.actions.network import Delay, Heal, Hold, Partition, Release, RouteChange
from pyredis.lab.scenario.actions.targets import Target, names_of
from pyredis.testbed.routes import Routes


def between(sources: Iterable[Target], targets: Iterable[Target]) -> set[tuple[str, str]]:
    """Return the routes from one side of an action to the other."""
    pairs = itertools.product(names_of(sources), names_of(targets))
    return {(source, target) for source, target in pairs if source != target}


def routes_after(routes: Routes, action: RouteChange) -> Routes:
    """Return the routes after an action."""
    match action:
        case Partition(sources, targets):
            blocked = between(sources, targets)
            if not action.is_one_way:
                blocked |= between(targets, sources)
            return Routes(routes.blocked | blocked, routes.lags_us)
        case Hold(sources, targets):
            return Routes(routes.blocked | between(sources, targets), routes.lags_us)
        case Release(sources, targets):
            return Routes(routes.blocked - between(sources, targets), routes.lags_us)
        case Delay(sources, targets, lag_us):
            delayed = dict.fromkeys(between(sources, targets), lag_us)
            return Routes(routes.blocked, {**routes.lags_us, **delayed})
        case Heal():
            return Routes()
        case _:
            assert_never(action)
