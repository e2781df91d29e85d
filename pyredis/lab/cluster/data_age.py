"""The age of a replica's data, by the lab's own record.

Old data excuses a replica from taking over. If the checks asked the server for that age, a defect
in it would be its own excuse.
"""

from typing import TYPE_CHECKING

from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.cluster.process import SimClusterNode


class DataAge:
    """The time since one process last got bytes from its primary, or lost its link to it."""

    def __init__(self, node: SimClusterNode) -> None:
        self._node = node
        self._heard_us: int | None = None
        self._was_linked = False
        self._primary = self._shard = ""

    def observe(self, *, has_received: bool = False) -> None:
        """Record the present state of the link, on which bytes may just have arrived."""
        node = self._node
        myself, is_linked = node.cluster.myself, node.parts.replication.link_up
        primary = "" if myself.primary is None else myself.primary.id
        if is_linked != self._was_linked or (is_linked and has_received):
            self._heard_us = node.clock.monotonic_us()
        has_moved = primary != self._primary and myself.shard_id != self._shard
        if not is_linked and (has_moved or node.parts.replication.address is None):
            self._heard_us = None
        self._was_linked = is_linked
        self._primary, self._shard = primary, myself.shard_id

    def milliseconds(self) -> int | None:
        """Return the age, or None if the replica has not synchronized with its shard yet."""
        self.observe()
        if self._heard_us is None:
            return None
        return self._node.clock.monotonic_us() // US_PER_MS - self._heard_us // US_PER_MS
