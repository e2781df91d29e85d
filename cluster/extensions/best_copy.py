"""``best-copy``: elect the replica that provably holds the most, and wait a while for a better.

**In Redis** with ``cluster-replica-validity-factor 0``, a replica that has restarted is elected at
once, even if it is empty. The primary returns with all its keys on disk, becomes a replica, and is
emptied. Scenario: ``cluster-extensions/best-copy``.

**Here** such a replica waits for its primary for ``ha-data-wait``, and then stands for election,
unless a sibling with more data can. The rule is that of Sentinel: ``replication/copies.py``. With
any other factor Redis never elects a restarted replica, and neither does this extension.

Siblings see only each other's offsets, and both an empty replica and one that has loaded an AOF
have the offset 0. So while the primary is away, the second announces 1: less than any known part of
the stream, and more than nothing. Redis nodes rank themselves by that too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.base.quorum import majority
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import election, health
from pyredis.replication import copies
from pyredis.replication.copies import Copy, Holding

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode


class BestCopy(Extension):
    """Postpones the election of a replica that has not synchronized since it started."""

    name = "best-copy"

    def revise_offset(self, offset: int) -> int:
        """Show whether a restarted replica has keys of its shard, while its primary is away."""
        server, primary = self.cluster.server, self.cluster.myself.primary
        # Otherwise 0 must stay: it keeps clients from reading a replica that is synchronizing.
        is_away = primary is not None and (primary.health is not Health.OK or not primary.pong_ms)
        if not is_away or server.silence_ms() is not None:
            return offset
        # The snapshot of a first full sync has an offset, and often no keys.
        return max(1, offset) if server.holding() < Holding.EMPTY else 0

    def why_postponed(self) -> str:
        """Return the wait, if there is one, with the time left and the command that ends it."""
        cluster = self.cluster
        server = self.cluster.server
        primary = self.cluster.myself.shard
        has_restarted = server.silence_ms() is None
        failover = cluster.manual_failover
        if failover.is_electing:
            # If the primary has restarted, offsets can be equal although the data is not.
            is_following = not has_restarted and server.is_linked()
            is_forced = failover.offset is None
            return "" if is_following or is_forced else "its link to the primary is down"
        if not has_restarted:
            return ""
        own = Copy("it", server.holding(), offset=0, has_restarted=True)
        failed_ms = primary.health_since_ms
        limit_ms = copies.wait_limit_ms(cluster.settings.ha_data_wait, cluster.node_timeout_ms)
        # A sibling's wait may have begun as ours ended, and our election would replace its data.
        # So it gets the time for that wait and for an election, but it may never stand.
        turn_ms = failed_ms + 2 * limit_ms + 2 * election.timeout_ms(cluster)
        if cluster.now_ms < turn_ms and (best := self._best_sibling()) is not None:
            return (
                f"it {own.defect}, and {best.host}:{best.port} has more data, so it goes first. "
                "CLUSTER FAILOVER FORCE on that node promotes it now."
            )
        # A restart forgets the offsets of the others, so the primary is assumed to have had data.
        holders = {f"{primary.host}:{primary.port}": failed_ms}
        wait = copies.wait_for(own, holders, failed_ms, limit_ms, cluster.now_ms)
        return "" if wait is None else wait.describe(cluster.now_ms, "CLUSTER FAILOVER FORCE")

    def _best_sibling(self) -> KnownNode | None:
        """Return the best sibling with more data that both we and the voters reach, if any."""
        cluster = self.cluster
        offset = cluster.offset()
        needed = majority(len(cluster.voters()))
        better = [
            node
            for node in election.siblings(cluster)
            if node.offset > offset
            and node.health is Health.OK
            and health.count_reports(cluster, node) < needed
        ]
        return max(better, key=lambda node: node.offset, default=None)
