"""Whether a node's dataset is a complete, possibly outdated, copy of its shard's data.

A primary's dataset always is. It ceases to be when the node becomes a replica, or moves to another
shard, and is complete again once the replication link has been up. A replica that follows a new
primary of the same shard keeps its copy.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.replication.role import Replication


class ShardCopy:
    """The origin of one node's dataset."""

    def __init__(self, replication: Replication) -> None:
        self._replication = replication
        self._shard_id = ""
        self._primary: KnownNode | None = None  # the node that this replica followed last
        self._joined_ms: int | None = None  # when it became a replica in this shard
        self._has_synced = False  # The replica has synchronized since it joined this shard.

    def start(self, myself: KnownNode) -> None:
        """Assume that the loaded dataset belongs to the shard that ``nodes.conf`` names."""
        self._has_synced = self._replication.has_history
        self._shard_id = myself.shard_id
        self._primary = myself.primary

    def on_follow(self, myself: KnownNode, now_ms: int) -> None:
        """Note that replication is about to follow ``myself.primary``."""
        # The ID also changes when the same primary first reports it, as after a Redis 7.0 file.
        is_other_shard = myself.shard_id != self._shard_id and myself.primary is not self._primary
        was_primary = self._replication.address is None
        if was_primary or is_other_shard:
            self._has_synced = False
            self._joined_ms = now_ms
        self._shard_id = myself.shard_id
        self._primary = myself.primary

    def poll_complete(self) -> bool:
        """Note whether the link is up or has been up, and return whether the copy is complete."""
        replication = self._replication
        lost_ms = replication.replica.down_since_ms
        was_up = lost_ms is not None and (self._joined_ms is None or lost_ms > self._joined_ms)
        if not self._has_synced:
            self._has_synced = replication.link_up or was_up
        return self._has_synced or replication.address is None
