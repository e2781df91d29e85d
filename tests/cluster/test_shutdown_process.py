"""Failover on shutdown, with real processes."""

import contextlib
from pathlib import Path

import pytest
from redis.cluster import ClusterNode, RedisCluster

from tests.cluster.groups import shards
from tests.sentinel.groups import OURS, REDIS


@pytest.mark.slow
def test_a_primary_fails_over_before_it_shuts_down(tmp_path: Path) -> None:
    lines = "cluster-node-timeout 20000", "auto-failover-on-shutdown yes"
    with shards(tmp_path, [(OURS, OURS)] * 3, *lines) as (shard, other, _):
        old, new = shard.primary, shard.replica
        places = [ClusterNode("127.0.0.1", other.primary.port)]  # type: ignore[no-untyped-call]
        with contextlib.closing(RedisCluster(startup_nodes=places)) as client:
            client.set(shard.key, 0)
            assert old.stop() == 0
            assert new("ROLE")[0] == b"master"
            assert client.incr(shard.key) == 1


@pytest.mark.needs("redis-server")
def test_a_redis_replica_ignores_the_request_to_take_over(tmp_path: Path) -> None:
    kinds = [(OURS, REDIS), (OURS, OURS), (OURS, OURS)]
    with shards(tmp_path, kinds, "cluster-node-timeout 20000") as (shard, *_):
        assert shard.primary("CONFIG", "SET", "auto-failover-on-shutdown", "yes") == b"OK"
        assert shard.primary("SET", shard.key, 1) == b"OK"
        assert shard.primary.stop() == 0
        assert b"cluster_stats_messages_mfstart_received:1" in shard.replica("CLUSTER", "INFO")
        assert (shard.replica("ROLE")[0], shard.replica("DBSIZE")) == (b"slave", 1)
