"""``addresses``: survive that an address has come to belong to another node, or to none.

**In Redis**, if a primary comes back with an erased disk, another node ID answers at its address.
The others drop the address (NOADDR) and never flag that primary, so it is not replaced. Its
replicas meanwhile copy the empty newcomer. And if all addresses change at once, no node finds
another. Scenario: ``cluster-extensions/addresses``.

**Here** a node without an address is flagged and reported like any silent one, and its replicas
stop following that address. A replica accepts a full sync only while its primary answers on the
bus, where its ID shows. A node that announces a host name is also looked up by that name.
"""

from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER
from pyredis.cluster.model.actions import AWAIT_ADDRESS
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import gossip, health

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.messages import Heartbeat, Message
    from pyredis.cluster.model.view import Cluster

PONG_WAIT_MS: Final = 1000  # A primary whose PONG takes longer may have lost its address.
LOOKUP_PERIOD_MS: Final = 1000


class Addresses(Extension):
    """Treats a node without an address as failing, and tries host names."""

    name = "addresses"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._looked_up_ms: dict[str, int] = {}  # when each host name was last looked up

    def intercept(self, link: Link, sender: KnownNode | None, message: Message) -> bool:
        """If the wrong node answers, try the host name, or else stop replicating from it."""
        cluster, node = self.cluster, link.peer
        if not isinstance(node, KnownNode) or node is sender:
            return False
        if node.hostname not in ("", link.host):
            cluster.bus.close(link)
            cluster.connect(node, node.hostname)
            return True
        if node is cluster.myself.primary:
            cluster.actions.append(AWAIT_ADDRESS)
        return False

    def on_link_lost(self, link: Link, node: KnownNode) -> None:
        """Try the host name of a flagged node whose address does not answer, once a second."""
        name, now_ms = node.hostname, self.cluster.now_ms
        is_due = now_ms >= self._looked_up_ms.get(name, 0) + LOOKUP_PERIOD_MS
        if node.health is not Health.OK and node.host and name not in ("", link.host) and is_due:
            self._looked_up_ms[name] = now_ms
            self.cluster.connect(node, name)

    def advance(self) -> int:
        """Run the node timeout for the nodes that the cron skips."""
        cluster = self.cluster
        for node in cluster.nodes.values():
            if not node.host and node is not cluster.myself:
                node.ping_pending_since_ms = node.ping_pending_since_ms or cluster.now_ms
                health.check_timeout(cluster, node)
                health.check_fail(cluster, node)
        return NEVER

    def extend_heartbeat(self, receiver: KnownNode, body: Heartbeat) -> Heartbeat:
        """Report the flagged nodes that gossip leaves out."""
        cluster = self.cluster
        if lost := [node for node in cluster.pfail_nodes + cluster.fail_nodes if not node.host]:
            return body._replace(gossip=body.gossip + gossip.describe(cluster, lost))
        return body


def why_no_full_sync(cluster: Cluster) -> str | None:
    """Return why this replica should postpone a full sync; None if it may load one."""
    primary = cluster.myself.primary
    if primary is None:
        return None
    pending_ms = primary.ping_pending_since_ms or cluster.now_ms
    if primary.is_connected and cluster.now_ms - pending_ms < PONG_WAIT_MS:
        return None
    return "the primary has not answered on the cluster bus"


def is_newcomer(cluster: Cluster) -> bool:
    """Return whether this node is in no cluster, so that a replica can only be mistaking it."""
    return len(cluster.nodes) == 1 and not cluster.myself.slots
