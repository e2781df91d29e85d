"""``RaftGroup``: failovers in simulated time, and replies that wait for a majority."""

import asyncio
import socket
from collections.abc import Iterator
from typing import Any

import pytest
import redis
from redis.backoff import ConstantBackoff, NoBackoff
from redis.retry import Retry

from pyredis.testing import RaftGroup, Server, UsageError

ONCE = Retry(NoBackoff(), 0)


@pytest.fixture
def group() -> Iterator[RaftGroup]:
    with RaftGroup(speed=100) as made:
        yield made


def test_failovers_and_an_erased_disk_lose_nothing(group: RaftGroup) -> None:
    client, old = group.client(), group.primary
    assert [node.role for node in group.nodes] == ["primary", "replica", "replica"]
    client.set("key", "value")
    assert group.failover() is not old
    assert client.append("key", "!") == 6
    old.restart(keep_data=False)
    group.settle()
    reader = old.client(single_connection_client=True)
    with pytest.raises(redis.ReadOnlyError, match=f"leader .* is 127.0.0.1:{group.primary.port}"):
        reader.get("key")
    reader.readonly()
    assert (old.role, reader.get("key")) == ("replica", b"value!")
    second = group.primary
    assert group.switch_primary() is not second
    for node in group.nodes:
        node.restart()
    with pytest.raises(UsageError, match="No member leads"):
        _ = group.primary
    group.settle()
    assert client.get("key") == b"value!"
    group.reset()
    assert (group.primary.name, client.dbsize()) == ("node-1", 0)


@pytest.mark.parametrize("ending", [b"", b"QUIT\r\n"])
def test_reply_waits_for_a_majority_even_if_the_client_has_finished(ending: bytes) -> None:
    with RaftGroup(raft_election_timeout=60_000, hz=1) as group:
        leader = group.primary
        with socket.create_connection((leader.host, leader.port)) as sock:
            with group.partition(leader):
                sock.sendall(b"INCR n\r\n" + ending)
                sock.shutdown(socket.SHUT_WR)
                group.time.advance(seconds=1)
                assert leader.client().info("raft")["raft_held_bytes"] > 0
            assert sock.makefile("rb").read() == b":1\r\n" + b"+OK\r\n" * bool(ending)


def test_write_to_a_leader_that_is_cut_off_is_never_acknowledged(group: RaftGroup) -> None:
    old = group.primary
    with group.partition(old), socket.create_connection((old.host, old.port)) as sock:
        sock.sendall(b"SET key value\r\n")
        group.time.advance(milliseconds=100)
        assert old.client().info("raft")["raft_held_bytes"] > 0
        old.restart()
        group.settle()
        assert sock.recv(100) == b""
    group.settle()
    assert group.client().get("key") is None


def test_faults_hit_the_command_and_not_the_lookup(group: RaftGroup) -> None:
    client = group.client(retry=ONCE)
    group.faults.lose_next_reply()
    with pytest.raises(redis.ConnectionError):
        client.incr("n")
    group.faults.after_next(group.primary.kill)
    assert client.incr("n") == 2
    group.settle()
    assert client.get("n") == b"2"


@pytest.mark.slow
def test_client_rides_through_a_failover() -> None:
    with RaftGroup(speed=100, raft_election_timeout=300) as group:
        client = group.client(retry=Retry(ConstantBackoff(0.05), 200))
        group.primary.kill()
        assert client.set("key", "value")


@pytest.mark.slow
def test_days_pass_without_an_election(group: RaftGroup) -> None:
    client = group.client()
    client.set("key", "value", ex=86_400)
    group.time.advance(days=2)
    assert client.get("key") is None
    assert client.info("raft")["raft_term"] == 1


@pytest.mark.slow
def test_minority_does_not_settle(group: RaftGroup) -> None:
    for node in group.replicas:
        node.kill()
    with pytest.raises(UsageError, match="no leader has a majority"):
        group.settle()


@pytest.mark.slow
@pytest.mark.parametrize(
    "options",
    [{"members": 1}, {"members": 5, "tls": True, "password": "secret"}, {"save": "1 1"}],
    ids=str,
)
def test_options_work_with_asyncio(options: dict[str, Any]) -> None:
    async def main() -> None:
        async with RaftGroup(speed=100, **options) as group:
            client = group.async_client()
            await client.set("key", "value")
            group.primary.restart()
            await group.async_settle()
            assert await client.get("key") == b"value"

    asyncio.run(main())


def test_bad_use_is_refused(group: RaftGroup) -> None:
    with pytest.raises(UsageError, match="cannot lag"):
        group.replicas[0].lag()
    with pytest.raises(UsageError, match="1, 3, 5 or 7"):
        RaftGroup(members=2)
    with pytest.raises(UsageError, match="Raft's log takes the place of the AOF"):
        RaftGroup(appendonly=True)
    with pytest.raises(UsageError, match="use RaftGroup"):
        Server(raft_nodes="127.0.0.1:1")
