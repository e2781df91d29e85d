"""What a node does as time passes: the cron, ten times a second.

    for each other node    connect if there is no link
                           ping it if its last PONG is half a node timeout old
                           reconnect if it has been silent for half a node timeout since that ping
                           flag it PFAIL after a whole one (``health.py``)
    once a second          ping one more node, which spreads gossip
    as a replica           advance the election (``election.py``)

The node timeout runs from a ping, not from the loss of a link. So a dead node is noticed between
one and one and a half node timeouts after its death.

Redis: ``clusterCron``, ``clusterBeforeSleep``. Specification: "Heartbeat and gossip messages".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.rules import (
    availability,
    election,
    health,
    heartbeats,
    manual_failover,
    members,
    replica_migration,
)

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster

PERIOD_MS: Final = 100
RANDOM_PING_RUNS: Final = 10
RANDOM_SAMPLE: Final = 5


def run(cluster: Cluster) -> None:
    """Do the periodic work of a node."""
    cluster.cron_runs += 1
    members.advance_handshakes(cluster)
    for node in cluster.nodes.values():
        if node is not cluster.myself and node.host:
            watch(cluster, node)
    if cluster.cron_runs % RANDOM_PING_RUNS == 0:
        ping_at_random(cluster)
    manual_failover.check_timeout(cluster)
    if cluster.myself.is_replica:
        manual_failover.check_offset(cluster)
        election.run(cluster)
        replica_migration.migrate(cluster)
    if not cluster.is_ok:  # the delays before ``ok`` end by time alone
        availability.update(cluster)


def after_change(cluster: Cluster) -> None:
    """Do what must not wait for the next cron, after ``Cluster.schedule_rules``."""
    is_caught_up = manual_failover.check_offset(cluster)
    if is_caught_up or (cluster.election is not None and cluster.election.votes):
        election.run(cluster)
    availability.update(cluster)
    if cluster.must_announce:  # our role or config epoch has changed
        cluster.must_announce = False
        heartbeats.announce(cluster, cluster.nodes.values())


def watch(cluster: Cluster, node: KnownNode) -> None:
    """Keep a link to ``node``, ping it when that is due, and notice when it does not answer."""
    now_ms, timeout_ms = cluster.now_ms, cluster.node_timeout_ms
    link = node.link or cluster.connect(node)
    silent_ms = node.silent_since_ms()
    if silent_ms is None:
        interval_ms = cluster.settings.cluster_ping_interval or timeout_ms // 2
        is_due = node.pong_ms is None or now_ms - node.pong_ms > interval_ms
        # A primary that has paused for a manual failover keeps telling the replica its offset.
        if is_due or (node is cluster.manual_failover.peer and cluster.manual_failover.is_pausing):
            heartbeats.ping(cluster, node)
        return
    # Perhaps only this connection is broken. A new one gets a node timeout to prove itself.
    if now_ms - silent_ms > timeout_ms // 2 and now_ms - link.since_ms > timeout_ms:
        cluster.drop_link(link)
    health.check_timeout(cluster, node)


def ping_at_random(cluster: Cluster) -> None:
    """Ping the node with the oldest PONG in a random sample."""
    sample = cluster.rng.choices(list(cluster.nodes.values()), k=RANDOM_SAMPLE)
    idle = [node for node in sample if node.link and node.ping_pending_since_ms is None]
    if idle:
        heartbeats.ping(cluster, min(idle, key=lambda node: node.pong_ms or 0))
