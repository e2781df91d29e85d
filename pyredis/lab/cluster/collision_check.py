"""The check that two primaries that reach each other do not keep the same config epoch.

One message between them resolves a collision. Unlike the check ``agreement`` of ``liveness.py``,
whose name it shares, this one applies while other nodes still have faults.
"""

from collections.abc import Iterator
from typing import Final

from pyredis.lab.cluster.checked_cluster import (
    CheckedCluster,
    detection_us,
    ping_interval_us,
)
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_S

_REOPEN_US: Final = 2 * US_PER_S  # allowed for opening a new link


class CollisionCheck:
    """The record of the current collisions, and the check of their duration."""

    def __init__(self, run: CheckedCluster) -> None:
        self._run = run
        self._since_us: dict[tuple[str, str], int] = {}  # by the names of the two primaries

    def check(self) -> None:
        """Fail if a collision has lasted too long since the last fault of its two nodes."""
        now_us = self._run.now_us
        faults = self._run.faults
        before = self._since_us
        self._since_us = {}
        if faults.is_lossy:
            return
        for first, second in self._collisions():
            names = first.name, second.name
            fault_free_us = max(faults.fault_free_since_us(second, [first]), first.fault_free_us)
            self._since_us[names] = max(fault_free_us, before.get(names, now_us))
            if now_us - self._since_us[names] > _limit_us(second):
                self._run.fail(
                    "agreement", f"{first.name} and {second.name} keep the same config epoch"
                )

    def _collisions(self) -> Iterator[tuple[SimClusterNode, SimClusterNode]]:
        """Yield pairs of running primaries with one config epoch; the first knows the second.

        The first has the smaller ID. Only that one takes a new epoch, and it ignores a stranger.
        """
        running = [each for each in self._run.nodes.values() if each.state is ProcessState.UP]
        first_by_epoch: dict[int, SimClusterNode] = {}
        for node in sorted(running, key=lambda each: each.cluster.myself.id):
            myself = node.cluster.myself
            if myself.is_replica:
                continue
            first = first_by_epoch.setdefault(myself.config_epoch, node)
            if first is not node and myself.id in first.cluster.nodes:
                yield first, node


def _limit_us(node: SimClusterNode) -> int:
    """Return the time to give up a link that a fault has broken, open a new one, and ping."""
    return detection_us(node) + _REOPEN_US + ping_interval_us(node)
