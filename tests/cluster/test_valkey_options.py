"""The options and directives that a cluster node has from Valkey."""

from pyredis.testing import Cluster
from tests.cluster.scenes import run


def test_shutdown_safe_needs_a_failover_first() -> None:
    run("""
        config *: save ""
        at 3s a1: SHUTDOWN SAFE NOW
        expect at 3400ms up a1
        expect log a1 contains "Can't exit"
        at 3500ms a1: SHUTDOWN SAFE FAILOVER
        expect owner 0 == a2
        expect down a1
        end 5s
    """)


def test_replicate_no_one_makes_an_empty_primary() -> None:
    with Cluster(shards=1) as cluster:
        primary, replica = (node.client() for node in cluster.nodes)
        primary.set("key", "value")
        assert primary.execute_command("CLUSTER", "REPLICATE", "NO", "ONE")
        assert replica.execute_command("CLUSTER", "REPLICATE", "NO", "ONE")
        cluster.time.advance(seconds=1)
        assert (primary.dbsize(), replica.dbsize(), replica.role()[0]) == (1, 0, b"master")
        assert len(primary.execute_command("CLUSTER", "SHARDS")) == 2
        assert b"slave" not in primary.execute_command("CLUSTER", "NODES")
