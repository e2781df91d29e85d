"""``SentinelGroup``: failovers in simulated time, and what they do to a program's data."""

import asyncio
import time
from collections.abc import Iterator
from random import Random

import pytest
import redis
from redis.cache import CacheConfig

from pyredis.testing import SentinelGroup, UsageError


@pytest.fixture
def group() -> Iterator[SentinelGroup]:
    with SentinelGroup(speed=100) as made:
        yield made


def test_a_new_group_is_complete_and_has_the_default_timeouts(group: SentinelGroup) -> None:
    assert group.primary.name == "node-1"
    assert group.primary.client().info("replication")["connected_slaves"] == 2
    for sentinel in group.sentinels:
        state = sentinel.client().sentinel_master("mymaster")
        assert (state["num-slaves"], state["num-other-sentinels"], state["quorum"]) == (2, 2, 2)
        assert state["down-after-milliseconds"] == 5000
        assert state["failover-timeout"] == 10_000
    group.client().set("key", "value")
    assert group.replica_client().get("key") == b"value"
    with redis.from_url(group.url) as client:
        assert client.get("key") == b"value"
    before_s = time.time()
    assert before_s - 1 < group.time.now().timestamp() < time.time() + 1


def test_a_failover_happens_after_the_timeout_and_not_before(group: SentinelGroup) -> None:
    client, old = group.client(), group.primary
    client.set("key", "value")
    old.kill()
    group.time.advance(seconds=3)
    assert group.primary is old
    group.time.advance(seconds=6)
    assert group.primary is not old
    assert client.append("key", "!") == 6
    old.restart()
    group.settle()
    assert (old.role, old.client().get("key")) == ("replica", b"value!")


@pytest.mark.slow
def test_failovers_can_follow_each_other(group: SentinelGroup) -> None:
    client = group.client()
    for count in range(1, 4):
        assert client.incr("count") == count
        old = group.primary
        assert group.failover() is not old
        old.restart(keep_data=False)
        group.settle()


def test_a_primary_that_restarts_empty_in_time_empties_its_replicas(group: SentinelGroup) -> None:
    client, primary = group.client(), group.primary
    client.set("old", 1)
    primary.restart(keep_data=False)
    group.settle()
    client.set("new", 1)
    assert group.primary is primary
    assert [node.client().keys() for node in group.replicas] == [[b"new"]] * 2


@pytest.mark.slow
def test_a_lock_is_taken_twice_after_a_failover(group: SentinelGroup) -> None:
    first, second = (group.client().lock("job", timeout=3600, blocking=False) for _ in range(2))
    for replica in group.replicas:
        replica.lag(seconds=5)
    assert first.acquire()
    assert not second.acquire()
    group.failover()
    assert second.acquire()
    with pytest.raises(redis.exceptions.LockNotOwnedError):
        first.release()


@pytest.mark.slow
def test_a_replicated_lock_survives_a_failover(group: SentinelGroup) -> None:
    first, second = (group.client().lock("job", timeout=3600, blocking=False) for _ in range(2))
    assert first.acquire()
    group.failover()
    assert not second.acquire()


@pytest.mark.slow
def test_writes_to_a_primary_that_is_cut_off_are_lost(group: SentinelGroup) -> None:
    old, client = group.primary, group.client()
    client.ping()
    with group.partition(old, "sentinel-1"):
        group.settle()
        assert group.primary is not old
        assert client.set("key", "acknowledged")  # it is still connected to the old primary
    group.settle()
    assert (old.role, old.client().get("key"), client.get("key")) == ("replica", None, None)


def test_min_replicas_to_write_stops_a_primary_that_is_cut_off() -> None:
    with SentinelGroup(min_replicas_to_write=1) as group:
        client = group.primary.client()
        client.set("key", 1)
        group.partition("node-1")
        group.time.advance(seconds=12)
        with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
            client.set("key", 2)


@pytest.mark.slow
def test_a_minority_of_sentinels_cannot_fail_over() -> None:
    with SentinelGroup(speed=100, quorum=1) as group:
        for node in (*group.sentinels[1:], group.primary):
            node.kill()
        with pytest.raises(UsageError, match=r"60 seconds: .* node-1; .* 2 of their votes, .* 1"):
            group.settle()


@pytest.mark.slow
def test_a_paused_primary_is_silent_and_then_demoted(group: SentinelGroup) -> None:
    old = group.primary
    with old.pause():
        with pytest.raises(redis.TimeoutError):
            old.client(socket_timeout=0.01, retry=None).ping()
        group.settle()
    assert group.primary is not old
    group.settle()
    assert old.role == "replica"


@pytest.mark.slow
def test_a_lagging_replica_serves_stale_reads(group: SentinelGroup) -> None:
    client, (late, stuck) = group.client(), group.replicas
    late.lag(seconds=20)
    with stuck.lag():
        client.set("key", "new")
        assert client.wait(1, 10) == 0
        group.time.advance(seconds=10)
        assert late.client().get("key") is None
        group.time.advance(seconds=10)
        assert (late.client().get("key"), stuck.client().get("key")) == (b"new", None)
    assert stuck.client().get("key") == b"new"


def test_a_coordinated_switch_loses_no_write(group: SentinelGroup) -> None:
    client, old = group.client(), group.primary
    for replica in group.replicas:
        replica.lag(seconds=0.5)
    client.set("key", "value")
    assert group.switch_primary(coordinated=True) is not old
    assert (old.role, client.append("key", "!")) == ("replica", 6)


@pytest.mark.slow
def test_days_pass_without_a_false_alarm(group: SentinelGroup) -> None:
    client = group.client()
    client.set("short", 1, ex=86_400)
    client.set("long", 1, ex=3 * 86_400)
    group.time.advance(days=2)
    assert [node.client().keys() for node in group.nodes[:3]] == [[b"long"]] * 3
    log = "\n".join(line for node in group.nodes for line in node.log)
    assert not [word for word in ("+sdown", "+tilt", "timeout", "BUG") if word in log]
    assert client.info("stats")["sync_partial_ok"] == 0
    assert group.failover().name != "node-1"


@pytest.mark.slow
def test_a_restarted_sentinel_keeps_its_id_and_the_new_primary(group: SentinelGroup) -> None:
    sentinel, new = group.sentinels[0], group.failover()
    before = sentinel.client().execute_command("SENTINEL", "MYID")
    sentinel.kill()
    assert group.client().ping()  # through another Sentinel
    sentinel.restart()
    assert sentinel.client().execute_command("SENTINEL", "MYID") == before
    assert sentinel.client().sentinel_master("mymaster")["port"] == new.port


def test_the_faults_of_a_node_affect_only_its_clients(group: SentinelGroup) -> None:
    group.primary.faults.fail_next("ERR injected")
    group.time.advance(seconds=3)  # the Sentinels' PINGs do not use up the fault
    with pytest.raises(redis.ResponseError, match="injected"):
        group.client().get("key")


@pytest.mark.slow
def test_reset_restores_data_roles_and_network(group: SentinelGroup) -> None:
    client = group.client()
    client.set("key", "value")
    group.failover()
    group.partition("sentinel-2", optional=True)
    group.replicas[1].pause(optional=True)
    group.reset()
    assert (group.primary.name, client.dbsize()) == ("node-1", 0)
    assert client.set("key", "value")
    assert client.wait(2, 0) == 2


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "options",
    [
        {"password": "s3 cret", "sentinel_password": "other", "name": "cache"},
        {"tls": True, "password": "secret"},
        {"appendonly": True, "repl_diskless_sync": False, "replicas": 1, "sentinels": 1},
    ],
)
def test_failovers_work_with_any_settings(options: dict) -> None:
    with SentinelGroup(speed=100, down_after_milliseconds=2000, **options) as group:
        client = group.client()
        client.set("key", "value")
        group.switch_primary()
        group.failover()
        assert client.append("key", "!") == 6


def test_acl_users_apply_even_if_the_default_user_is_off() -> None:
    with SentinelGroup(
        speed=100, users={"default": "off", "app": "on >secret ~app:* +@all"}
    ) as group:
        client = group.client(username="app", password="secret")
        client.set("app:key", "value")
        group.switch_primary()
        assert client.get("app:key") == b"value"
        with pytest.raises(redis.exceptions.NoPermissionError):
            client.get("key")
        with pytest.raises(redis.AuthenticationError):
            group.client().ping()


@pytest.mark.slow
@pytest.mark.parametrize("tls", [False, True])
def test_an_async_client_follows_a_failover(tls: bool) -> None:
    async def main() -> bytes:
        async with SentinelGroup(speed=100, password="secret", tls=tls) as group:
            client = group.async_client()
            await client.set("key", "value")
            await group.async_failover()
            return await client.get("key")

    assert asyncio.run(main()) == b"value"


def test_a_client_takes_the_options_that_only_its_pool_reads() -> None:
    with SentinelGroup(replicas=0, sentinels=1) as group:
        client = group.client(protocol=3, cache_config=CacheConfig(), check_connection=True)
        client.set("key", "value")
        assert client.get("key") == b"value"
        assert client.get_cache() is not None
        assert client.connection_pool.check_connection
        with pytest.raises(UsageError, match="no option 'cache_config'"):
            group.async_client(cache_config=CacheConfig())


@pytest.mark.slow
def test_a_group_without_a_replica_says_so() -> None:
    group = SentinelGroup(speed=100, replicas=0, sentinels=1)
    with group, pytest.raises(UsageError, match="not replaced node-1; no replica is running"):
        group.failover()


def test_sentinels_resolve_only_local_names() -> None:
    with SentinelGroup(replicas=0, sentinels=1) as group:
        sentinel = group.sentinels[0].client()
        sentinel.execute_command("SENTINEL", "CONFIG", "SET", "resolve-hostnames", "yes")
        assert sentinel.sentinel_monitor("local", "localhost", 1, 1)
        with pytest.raises(redis.ResponseError, match="Invalid IP address or hostname"):
            sentinel.sentinel_monitor("remote", "elsewhere", 1, 1)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_a_group_settles_after_stalls_that_can_split_the_vote(seed: int) -> None:
    stalls_ms = Random(seed).choices([10, 30, 100, 200, 700], k=40)
    with SentinelGroup(speed=100, down_after_milliseconds=2000) as group, group._runtime.lock:
        old = group.primary
        old.kill()
        for stall_ms in stalls_ms:
            group._runtime.clock.advance(stall_ms)
            group._runtime.poll()
        group.settle()
        assert group.primary is not old


def test_settle_waits_until_the_sentinels_have_reconnected(group: SentinelGroup) -> None:
    # A Sentinel makes one attempt a second, so it cannot follow the second restart at once.
    for _ in range(2):
        group.primary.restart()
        group.settle()
    for sentinel in group.sentinels:
        assert sentinel.client().sentinel_master("mymaster")["flags"] == "master"
