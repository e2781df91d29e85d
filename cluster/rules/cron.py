"""What a node does as time passes: the cron, ten times a second.

    for each other node    connect if there is no link
                           ping it if its last PONG is half a node timeout old
                           reconnect if it has been silent for half a node timeout since that ping
                           flag it PFAIL after a whole node timeout of silence (``health.py``)
    once a second          ping one more node, which spreads gossip
    as a replica           advance the election (``election.py``)

A ``Cluster`` is the view of one node, which is called ``myself`` there. The *node timeout* is
``cluster-node-timeout``. It runs from a ping, not from the loss of a link, so a dead node is
noticed 1 to 1.5 node timeouts after its death.

In all rules, ``cluster.emit`` reports a decision to the log and the simulator, and
``cluster.changed`` has the view saved and ``after_change`` called.

Redis: ``clusterCron``, ``clusterBeforeSleep``. Specification: "Heartbeat and gossip messages".
"""

from typing import Final

from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import (
    availability,
    election,
    health,
    heartbeats,
    manual_failover,
    members,
    obstacles,
    replica_migration,
)

PERIOD_MS: Final = 100
RANDOM_PING_RUNS: Final = 10  # the number of cron runs between two random pings
RANDOM_SAMPLE: Final = 5


def run(cluster: Cluster) -> None:
    """Do the periodic work of a node."""
    cluster.cron_runs += 1
    members.advance_handshakes(cluster)
    # The host is empty if it is unknown.
    others = [node for node in cluster.nodes.values() if node is not cluster.myself and node.host]
    for node in others:  # This comes first, because gossip omits a replica without a link.
        if node.link is None:
            cluster.connect(node)
    for node in others:
        watch(cluster, node)
    if cluster.cron_runs % RANDOM_PING_RUNS == 0:
        ping_at_random(cluster)
    manual_failover.check_timeout(cluster)
    if cluster.myself.is_replica:
        obstacles.log(cluster)
        election.run(cluster)
        replica_migration.migrate(cluster)
    if not cluster.is_ok:  # No message tells us that a delay before ``ok`` is over.
        availability.update(cluster)


def after_change(cluster: Cluster) -> None:
    """React to a change of the view at once, instead of at the next run of the cron."""
    if cluster.election is not None and cluster.election.votes:
        election.run(cluster)
    availability.update(cluster)
    if cluster.must_announce:  # Our role or config epoch has changed.
        cluster.must_announce = False
        heartbeats.announce(cluster, cluster.nodes.values())


def watch(cluster: Cluster, node: KnownNode) -> None:
    """Ping ``node`` when that is due, and notice when it does not answer."""
    silent_since_ms = node.silent_since_ms()
    if silent_since_ms is None:  # No ping is waiting for its answer.
        if _is_ping_due(cluster, node):
            heartbeats.ping(cluster, node)
        return
    # Perhaps only the link is broken, so we try a new one, at most once per node timeout.
    now_ms, timeout_ms = cluster.now_ms, cluster.node_timeout_ms
    link = node.link
    if link and now_ms - silent_since_ms > timeout_ms // 2 and now_ms - link.since_ms > timeout_ms:
        cluster.drop_link(link)
    health.check_timeout(cluster, node)


def _is_ping_due(cluster: Cluster, node: KnownNode) -> bool:
    # A primary that has paused for a manual failover keeps telling that replica its offset.
    if cluster.manual_failover.is_pausing and node is cluster.manual_failover.peer:
        return True
    interval_ms = cluster.settings.cluster_ping_interval or cluster.node_timeout_ms // 2
    return node.pong_ms is None or cluster.now_ms - node.pong_ms > interval_ms


def ping_at_random(cluster: Cluster) -> None:
    """Ping the node with the oldest PONG in a random sample."""
    sample = cluster.rng.choices(list(cluster.nodes.values()), k=RANDOM_SAMPLE)
    idle = [node for node in sample if node.link and node.ping_pending_since_ms is None]
    if idle:
        heartbeats.ping(cluster, min(idle, key=lambda node: node.pong_ms or 0))
