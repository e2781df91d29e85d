"""The wall clock may jump at any time, so timeouts and ages use the monotonic clock."""

from typing import Any

import pytest

from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, new_client
from tests.support.group import Group
from tests.support.saving import Server
from tests.support.simserver import SimServer

HOUR_MS = 3_600_000
jumps = pytest.mark.parametrize("jump_ms", [-HOUR_MS, HOUR_MS], ids=("back", "ahead"))


@jumps
@pytest.mark.parametrize(
    "request_",
    [
        ("BLPOP", "none", 5),
        ("BZPOPMIN", "none", 5),
        ("XREAD", "BLOCK", 5000, "STREAMS", "none", "$"),
        ("WAIT", 1, 5000),
    ],
    ids=lambda request_: request_[0],
)
def test_blocked_client_times_out_on_time(jump_ms: int, request_: tuple[Any, ...]) -> None:
    client = new_client()
    client.send(*request_)
    client.clock.time_ms += jump_ms
    client.tick(4999)
    assert client.replies() == []
    client.tick(1)
    assert len(client.replies()) == 1


@jumps
def test_pause_ends_on_time(jump_ms: int) -> None:
    client = new_client()
    client("CLIENT", "PAUSE", 5000)
    client.clock.time_ms += jump_ms
    client.send("PING")
    client.tick(4999)
    assert client.replies() == []
    client.tick(1)
    assert client.replies() == [b"PONG"]


@jumps
def test_ages_reflect_elapsed_time(client: EngineClient, jump_ms: int) -> None:
    client("SET", "used", "x")
    other = client.another()
    other("PING")
    other("AUTH", "nobody", "wrong")
    client.clock.time_ms += jump_ms
    client.tick(7000)
    (entry,) = client("ACL", "LOG")
    assert dict(zip(entry[::2], entry[1::2], strict=True))[b"age-seconds"] == b"7"
    assert client("OBJECT", "IDLETIME", "used") == 7
    assert b" age=7 idle=7 " in client("CLIENT", "LIST", "ID", other.session.id)
    assert b"uptime_in_seconds:7\r\n" in client("INFO", "server")


@jumps
def test_lfu_counters_are_unaffected(jump_ms: int) -> None:
    client = new_client(maxmemory_policy="allkeys-lfu")
    for _ in range(200):
        client("SET", "often", "x")
    used = client("OBJECT", "FREQ", "often")
    assert used > 5
    client.clock.time_ms += jump_ms
    client.tick(0)
    assert client("OBJECT", "FREQ", "often") == used


@jumps
def test_save_point_is_reached_on_time(jump_ms: int) -> None:
    server = Server(save="60 1")
    server("SET", "a", "1")
    server.client.clock.time_ms += jump_ms
    server.tick(60_999)
    assert not server.children.jobs
    server.tick(1)
    assert len(server.children.jobs) == 1


@jumps
def test_writes_are_accepted_as_soon_as_the_aof_is_writable(jump_ms: int) -> None:
    server = SimServer(SimDisk())
    server.disk.free_bytes = 0
    server("SET", "a", "1")
    assert server("SET", "b", "1").startswith(b"MISCONF")
    server.disk.free_bytes = None
    server.clock.time_ms += jump_ms
    server.tick(1000)
    assert server("SET", "b", "1") == b"OK"


@jumps
def test_replicas_stay_connected_and_time_out_on_time(jump_ms: int) -> None:
    group = Group()
    primary, replica = group.pair(repl_timeout=5, repl_ping_replica_period=1)
    for member in (primary, replica):
        member.clock.time_ms += jump_ms
        group.wait(10_000)
        assert replica.replication.link_up
        assert primary.info("stats")["sync_full"] == "1"
        assert primary.info("stats")["sync_partial_ok"] == "0"
    group.refusing.add("primary")
    group.wire(replica, primary).held = True
    primary.clock.time_ms += jump_ms
    group.wait(7000)
    assert primary.info()["connected_slaves"] == "0"


@jumps
def test_failover_and_shutdown_time_out_on_time(jump_ms: int) -> None:
    group = Group()
    primary, replica = group.pair()
    group.wire(replica, primary).held = True
    primary("SET", "a", "1")
    assert primary("FAILOVER", "TIMEOUT", 3000) == b"OK"
    primary.clock.time_ms += jump_ms
    group.wait(2500)
    assert primary.info()["master_failover_state"] == "waiting-for-sync"
    group.wait(600)
    assert primary.info()["master_failover_state"] == "no-failover"
    primary.client.send("SHUTDOWN", "NOSAVE")
    primary.clock.time_ms += jump_ms
    group.wait(9500)
    assert primary.engine.exit_status is None
    group.wait(600)
    assert primary.engine.exit_status == 0
