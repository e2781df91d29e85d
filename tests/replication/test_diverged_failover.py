"""Failovers with a replica that has stopped at a failed command."""

from pyredis.testing import Cluster, SentinelGroup
from pyredis.testing.groups.group import GroupNode


def diverge(primary: GroupNode, replica: GroupNode) -> None:
    """Make a write fail on the replica alone, and keep it from getting a full sync."""
    replica.client().config_set("masterauth", "wrong")
    replica.client().config_set("masteruser", "nobody")
    replica.client().config_set("replica-read-only", "no")
    replica.client().flushall()
    replica.client().config_set("replica-read-only", "yes")
    primary.client().rename("{key}old", "{key}new")
    assert replica.client().info("replication")["replica_diverged"] == 1


def test_sentinels_pass_over_a_diverged_replica_with_the_best_priority() -> None:
    with SentinelGroup(
        sentinels=1, down_after_milliseconds=1000, ha_extensions="best-copy"
    ) as group:
        primary, (diverged, intact) = group.primary, group.replicas
        diverged.client().config_set("replica-priority", 1)
        primary.client().set("{key}old", "value")
        diverge(primary, diverged)
        primary.kill()
        group.time.advance(seconds=5)
        assert (diverged.role, intact.role) == ("replica", "primary")


def test_a_diverged_cluster_node_is_ranked_by_its_offset() -> None:
    with Cluster(replicas=2, cluster_node_timeout=1000) as cluster:
        primary = cluster.primary_of("key")
        stale, replica = cluster.replicas_of(primary)
        stale.client().config_set("masterauth", "wrong", "masteruser", "nobody")
        stale.client().client_kill_filter(_type="master")
        primary.client().set("{key}old", "value")
        diverge(primary, replica)
        cluster.time.advance(seconds=1)
        primary.kill()
        # The detection takes up to two node timeouts, and the first election up to a second more.
        cluster.time.advance(seconds=4)
        assert (replica.role, stale.role) == ("primary", "replica")
