"""A program's own clients meet a failover of a group, and get through it."""

import asyncio
import sys
from typing import Any

import pytest
import redis
import redis.asyncio
from redis.backoff import ConstantBackoff
from redis.retry import Retry

from pyredis.local import free_port
from pyredis.testing import Cluster, MissedFault, SentinelGroup, Server, UsageError

pytestmark = pytest.mark.slow
both = pytest.mark.parametrize("make", [SentinelGroup, Cluster])


def primary_of(group: Any) -> Any:
    return group.primary if isinstance(group, SentinelGroup) else group.primary_of("key")


def set_patiently(client: Any) -> None:
    errors = (redis.RedisError, redis.exceptions.RedisClusterException)
    retry = Retry(ConstantBackoff(0.02), 5000, errors)
    retry.call_with_retry(lambda: client.set("key", "new"), lambda error: None)


@both
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_client_retries_in_real_time_at_any_speed(make: Any, fault: str) -> None:
    timeout = "cluster-node-timeout" if make is Cluster else "down-after-milliseconds"
    with make(speed=100, config={timeout: 500}) as group:
        client, old = group.client(socket_timeout=0.2), primary_of(group)
        group.faults.after_next(getattr(old, fault), command="SET")
        assert client.set("key", "old")
        assert not old.is_running
        before_ns = group._runtime.clock.monotonic_offset_ns
        set_patiently(client)
        assert primary_of(group) is not old
        assert group._runtime.clock.monotonic_offset_ns == before_ns


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere the end may come a moment later")
def test_the_reply_before_a_crash_comes_with_the_end_of_its_connection() -> None:
    with Server() as server:
        client = server.client(retry=None)
        for number in range(20):
            server.faults.after_next(server.restart)
            assert client.incr("n") == number + 1  # the pool has replaced the closed connection


def test_other_tasks_meet_the_gap_of_an_awaited_failover() -> None:
    async def main(group: SentinelGroup) -> None:
        sentinel = redis.asyncio.Sentinel(group.sentinel_addresses)
        async with sentinel.master_for(group.name) as client:
            await client.set("key", "value")
            old = group.primary
            failover = asyncio.create_task(group.async_failover())
            await asyncio.sleep(0)
            with pytest.raises(redis.ConnectionError):
                await client.get("key")
            assert await failover is not old
            assert await client.get("key") == b"value"
        for each in sentinel.sentinels:
            await each.aclose()

    with SentinelGroup(down_after_milliseconds=500) as group:
        asyncio.run(main(group))


def test_a_fault_of_a_group_cannot_miss() -> None:
    with pytest.raises(MissedFault, match="never fired"), Cluster(shards=1) as cluster:
        cluster.faults.lose_next_reply()


@both
def test_clients_are_plain_and_nodes_use_the_algorithms_of_redis(make: Any) -> None:
    with make() as group:
        assert type(group.client()).__module__.startswith("redis.")
        assert type(group.async_client()).__module__.startswith("redis.")
        assert group.nodes[0].client().config_get("ha-extensions") == {"ha-extensions": "none"}
        assert group.nodes[0].client().config_get("repl-diskless-sync-delay").popitem()[1] == "5"


def test_ports_can_be_fixed() -> None:
    ports = [free_port(), free_port()]
    with SentinelGroup(replicas=0, sentinels=1, port=ports[0], sentinel_port=ports[1]) as group:
        assert [node.port for node in group.nodes] == ports
        with pytest.raises(UsageError, match="no option 'single_connection_client'"):
            group.client(single_connection_client=False)
        with pytest.raises(UsageError, match=f"Cannot listen on 127.0.0.1:{ports[0]}"):
            Cluster(port=ports[0])
