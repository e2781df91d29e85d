"""What ``SentinelGroup`` and ``Cluster`` share: cleanup, and clear error messages for misuse."""

import asyncio
import gc
import socket
import threading
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from pyredis.testing import Cluster, SentinelGroup, Server
from tests.support.systems import descriptors
from tests.testing.helpers import check_sentence

both = pytest.mark.parametrize("make", [SentinelGroup, Cluster])


def resources() -> tuple[int, int]:
    return threading.active_count(), descriptors()


@pytest.mark.sample(1)
@both
def test_no_thread_port_or_file_is_left(make: Any) -> None:
    gc.collect()
    before = resources()
    with make(tls=True) as group:
        client = group.client()
        client.set("key", "value")
        group.nodes[1].kill()
    assert resources() == before
    assert not Path(group.ca_file).exists()
    for node in group.nodes:
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((node.host, node.port)).close()


@pytest.mark.parametrize(
    ("make", "options", "start"),
    [
        (Cluster, {"max_memory": 1}, "There is no option or directive 'max-memory'; did you mean"),
        (Cluster, {"maxmemory": "much"}, "Invalid directive 'maxmemory'"),
        (Cluster, {"shards": 0}, "The option shards must be an integer of 1 or more"),
        (Cluster, {"port": "any"}, "The option port must be an integer of 0 or more"),
        (Cluster, {"port": 65536}, "Cannot listen on 127.0.0.1:65536"),
        (Cluster, {"speed": 0}, "The option speed must be an integer of 1 or more"),
        (SentinelGroup, {"shards": 3}, "There is no option or directive 'shards'"),
        (SentinelGroup, {"down_after_milliseconds": -1}, "The server cannot start"),
        (SentinelGroup, {"notification_script": "x"}, "The option 'notification-script' needs"),
        (SentinelGroup, {"sentinel_config": {"port": 1}}, "The directive 'port' cannot be given"),
    ],
)
def test_a_bad_option_is_refused_and_leaves_nothing(make: Any, options: dict, start: str) -> None:
    gc.collect()
    before = resources()
    check_sentence(lambda: make(**options), start)
    assert resources() == before


@both
def test_bad_calls_are_refused(make: Any) -> None:
    with make(speed=100) as group:
        check_sentence(lambda: group.node("node-9"), "This group has no node 'node-9'; its nodes")
        check_sentence(lambda: group.partition("node-1", 7), "This group has no node 7")
        check_sentence(group.partition, "A partition needs")
        check_sentence(group.nodes[0].lag, "node-1 is a primary, and only a replica can lag")
        check_sentence(lambda: group.client(colour=1), "The client of redis-py has no option")
        check_sentence(lambda: group.async_client(port=1), "The option 'port' cannot be given")
        group.nodes[0].kill()
        check_sentence(group.nodes[0].pause, "node-1 is not running")
    node = group.nodes[1]
    for call in (group.client, group.settle, group.reset, group.heal, node.pause, node.restart):
        check_sentence(call, "This server has been closed.")
    check_sentence(lambda: group.url, "This server has been closed.")
    group.close()


def test_bad_cluster_calls_are_refused() -> None:
    with Cluster(speed=100) as cluster:
        move, switch = cluster.begin_slot_move, cluster.switch_primary
        check_sentence(lambda: cluster.failover("node-4"), "node-4 is not a primary")
        check_sentence(lambda: switch("node-1", to="node-5"), "node-5 is not a running replica of")
        check_sentence(lambda: move(16384), "16384 is neither a key nor a slot")
        check_sentence(lambda: move(0, to="node-1"), "Slot 0 can only move to a primary other")
        check_sentence(lambda: move(0, keys=["key"]), "The key 'key' is not in slot 0")


@pytest.mark.slow
@both
def test_a_stall_of_the_test_or_a_patched_clock_causes_no_failover(make: Any) -> None:
    with make(speed=100) as group:
        roles = [node.role for node in group.nodes]
        with group._runtime.lock:
            group._runtime.clock.advance(600_000)  # as after ten minutes at a breakpoint
        with mock.patch("time.time", return_value=1e9):
            group.time.advance(seconds=3)
            group.settle()
            assert [node.role for node in group.nodes] == roles
            group.nodes[0].kill()
            group.settle()
        assert not [line for node in group.nodes for line in node.log if "tilt" in line]


@pytest.mark.sample(1)
@pytest.mark.parametrize("make", [partial(Server, tls=True), SentinelGroup, Cluster])
def test_async_clients_close_their_sockets_with_each_event_loop(make: Any) -> None:
    gc.collect()
    before = resources()
    with make() as group:
        client = group.async_client()
        assert [asyncio.run(client.incr("count")) for _ in range(2)] == [1, 2]
    assert resources() == before


@pytest.mark.parametrize(
    ("make", "options"),
    [
        (Server, {}),
        (Server, {"single_connection_client": True}),
        (SentinelGroup, {}),
        (Cluster, {}),
    ],
)
def test_tasks_share_an_async_client_in_one_event_loop_after_another(
    make: Any, options: dict[str, Any]
) -> None:
    async def count_twice() -> int:
        return max(await asyncio.gather(client.incr("count"), client.incr("count")))

    with make() as group:
        client = group.async_client(**options)
        assert [asyncio.run(count_twice()) for _ in range(2)] == [2, 4]


def test_a_fault_from_before_a_reset_does_not_end_a_later_one() -> None:
    with SentinelGroup(replicas=0, sentinels=1) as group:
        with group.primary.pause(optional=True):
            group.reset()
            group.primary.pause(optional=True)
        assert not group.primary.is_running
