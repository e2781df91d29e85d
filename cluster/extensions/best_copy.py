"""``best-copy``: do not promote an empty replica while a server with the data may come back.

**In Redis**, with ``cluster-replica-validity-factor 0``, a replica that has restarted without its
data replaces a primary that has crashed. The primary returns with all its keys on disk, becomes a
replica, and is emptied. Scenario: ``cluster-extensions/best-copy``.

**Here** such a replica waits for the primary, or for a sibling with data, for ``ha-data-wait`` at
most. The rule is the one that Sentinel uses: ``pyredis/replication/copies.py``.
"""

from __future__ import annotations

from pyredis.cluster.model.hooks import Hooks
from pyredis.cluster.rules import election
from pyredis.replication import copies
from pyredis.replication.copies import Copy, Holding


class BestCopy(Hooks):
    """Postpones the election of a replica that has not been following its primary."""

    def why_postponed(self) -> str:
        """Return the wait, if there is one, with the time left and the command that ends it."""
        cluster, server, primary = self.cluster, self.cluster.server, self.cluster.myself.shard
        silence_ms, failover = server.silence_ms(), cluster.manual_failover
        if failover.is_electing:
            # If the primary has restarted, offsets can be equal although the data is not.
            is_following = silence_ms is not None and server.is_linked()
            is_forced = failover.offset is None
            return "" if is_following or is_forced else "its link to the primary is down"
        if silence_ms is not None:
            return ""
        own = Copy("it", server.holding(), 0, has_restarted=True)
        # A restart forgets the offsets of the others, so the primary is assumed to have had data.
        siblings = election.siblings(cluster)
        better = [node for node in siblings if node.offset > server.offset()]
        failed_ms = primary.health_since_ms
        holders = {f"{node.host}:{node.port}": failed_ms for node in (*better, primary)}
        limit_ms = copies.wait_limit_ms(cluster.settings.ha_data_wait, cluster.node_timeout_ms)
        # Siblings see only each other's offsets, which may all be 0. An empty one must go last.
        if siblings and own.holding <= Holding.OLD_DATA:
            limit_ms -= limit_ms // 10
        wait = copies.wait_for(own, holders, failed_ms, limit_ms, cluster.now_ms)
        return "" if wait is None else wait.describe(cluster.now_ms, "CLUSTER FAILOVER FORCE")
