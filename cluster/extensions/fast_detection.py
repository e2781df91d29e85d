"""``fast-detection``: flag a dead primary FAIL one node timeout after its death.

**In Redis** the node timeout starts at the next ping, up to half a timeout after the death. The
failure reports then wait for further pings. With a timeout of 15 s, the primary's slots are down
for up to 15 s longer than configured. Scenario: ``cluster-extensions/fast-detection``.

**Here** the timeout starts when a link breaks, and ends on the millisecond. A node that flags a
voter PFAIL at once pings the *witnesses*, the first eight healthy voters by ID, whose PONGs carry
their reports. All nodes pick the same witnesses, so even in a large cluster a few nodes soon have
all reports. Redis nodes answer too, but their own timeout starts later. A node that
returns or joins also serves sooner.
"""

from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import health, heartbeats

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.view import Cluster

WITNESSES: Final = 8
TIMEOUT_MIN_MS: Final = 200  # A shorter timeout would end before the cron has opened a new link.
BYSTANDER_DELAY_MS: Final = 100  # the delay on nodes that neither vote nor replicate the suspect
BACKOFF_PER_NODE_MS: Final = 10  # This keeps a witness' load independent of the cluster's size.


class FastDetection(Extension):
    """Starts the node timeout early, and collects failure reports instead of awaiting them."""

    name = "fast-detection"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._polled_ms = 0  # when the witnesses were last asked
        self._had_voters = bool(cluster.voters())

    def on_start(self) -> None:
        """Let the first PONG clear a FAIL flag from ``nodes.conf``, which may be of any age.

        Redis keeps it for two node timeouts. The node refuses clients meanwhile, and a replica
        spends an election on a healthy primary.
        """
        for node in self.cluster.fail_nodes:
            node.health_since_ms -= health.fail_hold_ms(self.cluster) + 1

    def on_link_lost(self, link: Link, node: KnownNode) -> None:
        """Count the loss of the link as an unanswered ping."""
        if node.ping_pending_since_ms is None and self.cluster.node_timeout_ms >= TIMEOUT_MIN_MS:
            node.ping_pending_since_ms = self.cluster.now_ms

    def advance(self) -> int:
        """Flag the voters whose timeout has ended, and ask the witnesses about them."""
        cluster = self.cluster
        due_ms = NEVER
        must_poll = False
        self._hasten_recovery()
        for node in cluster.voters():  # No failover waits for the FAIL of any other node.
            if (since_ms := node.silent_since_ms()) is None:
                continue
            if node.health is Health.OK and node.host:
                if cluster.node_timeout_ms >= TIMEOUT_MIN_MS:
                    health.check_timeout(cluster, node)
                    due_ms = min(due_ms, since_ms + cluster.node_timeout_ms + 1)
                health.check_fail(cluster, node)  # The reports may have come first.
            if node.health is Health.PFAIL:
                must_poll |= self._poll_ms(node) <= cluster.now_ms
                due_ms = min(due_ms, self._poll_ms(node))
        if must_poll:
            self._poll_witnesses()
        return due_ms

    def _poll_witnesses(self) -> None:
        """Ping the witnesses, whose PONGs carry their failure reports."""
        cluster = self.cluster
        self._polled_ms = cluster.now_ms
        healthy = [
            node for node in cluster.voters() if node.health is Health.OK and node.is_connected
        ]
        for witness in sorted(healthy, key=lambda node: node.id)[:WITNESSES]:
            heartbeats.ping(cluster, witness)

    def _hasten_recovery(self) -> None:
        """Shorten the waits of a node that joins the cluster or returns to it."""
        cluster = self.cluster
        now_ms = cluster.now_ms
        timeout_ms = max(cluster.node_timeout_ms, TIMEOUT_MIN_MS)
        if not self._had_voters:  # A new node has been in no minority, and needs no rejoin delay.
            cluster.minority_ms = None
        self._had_voters = bool(cluster.voters())
        cleared_ms = now_ms - 2 * timeout_ms
        for node in cluster.nodes.values():
            if node.link is None:
                continue
            # Only a PONG clears FAIL, and none may be due for half a node timeout.
            is_clearable = node.health is Health.FAIL and node.health_since_ms < cleared_ms
            if is_clearable and node.ping_pending_since_ms is None:
                heartbeats.ping(cluster, node)

    def _poll_ms(self, node: KnownNode) -> int:
        """Return when to ask the witnesses about ``node``, which is flagged PFAIL."""
        cluster, since_ms = self.cluster, node.health_since_ms
        if self._polled_ms < since_ms:
            is_involved = cluster.myself.is_voter or cluster.myself.primary is node
            return since_ms + (0 if is_involved else BYSTANDER_DELAY_MS)
        longest_ms = cluster.node_timeout_ms // 2
        if self._polled_ms - since_ms <= longest_ms:  # Redis voters may still set PFAIL.
            longest_ms = min(longest_ms, BACKOFF_PER_NODE_MS * len(cluster.nodes))
        return next_retry_ms(since_ms, self._polled_ms, longest_ms)
