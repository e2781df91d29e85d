"""Notifications to clients about failovers, migrated slots and shutdowns."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.cluster import ClusterNode, RedisCluster

from tests.cluster.groups import my_id, settle, shards
from tests.sentinel.groups import OURS, REDIS, until
from tests.support import WireClient


@pytest.mark.slow
def test_a_primary_fails_over_before_it_shuts_down(tmp_path: Path) -> None:
    lines = "cluster-node-timeout 20000", "auto-failover-on-shutdown yes"
    with shards(tmp_path, [(OURS, OURS)] * 3, *lines) as (shard, other, _):
        old, new = shard.primary, shard.replica
        listener = redis.Redis(port=other.replica.port).pubsub(ignore_subscribe_messages=True)
        listener.subscribe("+switch-master")
        listener.get_message(timeout=5)
        places = [ClusterNode("127.0.0.1", other.primary.port)]  # type: ignore[no-untyped-call]
        notified = WireClient(old.port)
        notified("HELLO", 3)
        notified("CLIENT", "MAINT_NOTIFICATIONS", "ON")
        with (
            contextlib.closing(notified),
            contextlib.closing(RedisCluster(startup_nodes=places)) as client,
        ):
            client.set(shard.key, 0)
            assert old.stop() == 0
            assert new("ROLE")[0] == b"master"
            assert client.incr(shard.key) == 1
            notices = {notice[0]: notice[-1] for notice in (notified.read() for _ in range(2))}
            assert notices[b"MOVING"] == b"127.0.0.1:%d" % new.port
        found: list[Any] = []
        until(lambda: found.append(listener.get_message(timeout=0.1)) or found[-1], 20)
        *_, old_host, old_port, new_host, new_port = found[-1]["data"].decode().split()
        assert (old_host, int(old_port)) == old.address
        assert (new_host, int(new_port)) == new.address
        listener.close()


@pytest.mark.slow
def test_clients_are_notified_of_migrated_slots(tmp_path: Path) -> None:
    with shards(tmp_path, [(OURS, OURS)] * 3) as group:
        shard, other, _ = group
        client = WireClient(shard.primary.port)
        client("HELLO", 3)
        assert client("CLIENT", "MAINT_NOTIFICATIONS", "ON") == b"OK"
        places = (shard.primary, other.primary, shard.replica)
        source, target, successor = (f"127.0.0.1:{each.port}".encode() for each in places)
        for node in (other.primary, shard.primary):
            assert node("CLUSTER", "SETSLOT", 7, "NODE", my_id(other.primary)) == b"OK"
        name, _, moves = client.read()
        assert (name, moves) == (b"SMIGRATED", [[source, target, b"7"]])
        settle([node for each in group for node in (each.primary, each.replica)])
        assert shard.replica("CLUSTER", "FAILOVER") == b"OK"
        name, _, moves = client.read()
        assert (name, moves) == (b"SMIGRATED", [[source, successor, b"0-6,8-5460"]])
        client.close()


@pytest.mark.needs("redis-server")
def test_a_redis_replica_ignores_the_request_to_take_over(tmp_path: Path) -> None:
    kinds = [(OURS, REDIS), (OURS, OURS), (OURS, OURS)]
    with shards(tmp_path, kinds, "cluster-node-timeout 20000") as (shard, *_):
        assert shard.primary("CONFIG", "SET", "auto-failover-on-shutdown", "yes") == b"OK"
        assert shard.primary("SET", shard.key, 1) == b"OK"
        assert shard.primary.stop() == 0
        assert b"cluster_stats_messages_mfstart_received:1" in shard.replica("CLUSTER", "INFO")
        assert (shard.replica("ROLE")[0], shard.replica("DBSIZE")) == (b"slave", 1)
