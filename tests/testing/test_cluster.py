"""``Cluster``: failovers and resharding in simulated time, as redis-py's client sees them."""

import asyncio
from collections.abc import Iterator

import pytest
import redis

from pyredis.testing import Cluster, UsageError


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(speed=100) as made:
        yield made


def test_a_new_cluster_serves_all_slots(cluster: Cluster) -> None:
    assert [node.name for node in cluster.primaries] == ["node-1", "node-2", "node-3"]
    assert [node.name for node in cluster.replicas_of("node-2")] == ["node-5"]
    client = cluster.client()
    assert len(client.get_replicas()) == 3
    for number in range(30):
        client.set(f"key{number}", number)
    sizes = [node.client().dbsize() for node in cluster.nodes]
    assert (sum(sizes[:3]), sizes[3:]) == (30, sizes[:3])
    assert client.get_node_from_key("key7").port == cluster.primary_of("key7").port
    with redis.RedisCluster.from_url(cluster.url) as other:
        assert other.get("key7") == b"7"


@pytest.mark.slow
def test_a_failover_happens_after_the_timeout_and_not_before(cluster: Cluster) -> None:
    client, old = cluster.client(), cluster.primary_of("key")
    (replica,) = cluster.replicas_of(old)
    client.set("key", "value")
    old.kill()
    cluster.time.advance(seconds=4)
    assert cluster.primary_of("key") is old
    # The node timeout is 5 s. The primaries then need up to half of it to exchange their
    # suspicions, and the replica waits up to a second before it asks for votes.
    cluster.time.advance(seconds=7)
    assert cluster.primary_of("key") is replica
    assert client.get("key") == b"value"
    old.restart(keep_data=False)
    cluster.settle()
    assert (cluster.replicas_of(replica), old.client().dbsize()) == ([old], 1)


@pytest.mark.slow
def test_a_lock_is_taken_twice_after_a_failover(cluster: Cluster) -> None:
    client, primary = cluster.client(), cluster.primary_of("job")
    first, second = (client.lock("job", timeout=3600, blocking=False) for _ in range(2))
    with cluster.replicas_of(primary)[0].lag():
        assert first.acquire()
        assert not second.acquire()
        cluster.failover(primary)
    assert second.acquire()


@pytest.mark.slow
def test_a_primary_in_a_minority_loses_its_writes_and_stops_serving(cluster: Cluster) -> None:
    old = cluster.primary_of("key")
    client = old.client()
    cluster.partition(old)
    assert client.set("key", "acknowledged")
    cluster.time.advance(seconds=12)
    with pytest.raises(redis.exceptions.ClusterDownError):
        client.set("key", "refused")
    cluster.heal()
    cluster.settle()
    assert (old.role, old.client().dbsize(), cluster.client().get("key")) == ("replica", 0, None)


def test_a_paused_primary_is_replaced(cluster: Cluster) -> None:
    old = cluster.primaries[0]
    old.pause()
    cluster.settle()
    old.resume()
    cluster.settle()
    assert (old.role, cluster.primaries[0].name) == ("replica", "node-4")


@pytest.mark.slow
def test_a_shard_without_a_replica_cannot_recover() -> None:
    with Cluster(speed=100, replicas=0) as cluster:
        with pytest.raises(UsageError, match="no replica has replaced node-2; none is running"):
            cluster.failover("node-2")
        cluster.node("node-2").restart()
        cluster.settle()
        assert cluster.primaries[0].client().set("b", 1)


@pytest.mark.slow
def test_a_planned_switch_loses_no_write(cluster: Cluster) -> None:
    client, old = cluster.client(), cluster.primary_of("key")
    (replica,) = cluster.replicas_of(old)
    replica.lag(seconds=1)
    client.set("key", "value")
    assert cluster.switch_primary(old) is replica
    assert (old.role, client.append("key", "!")) == ("replica", 6)


@pytest.mark.slow
def test_a_half_moved_slot_redirects_with_ask_and_tryagain(cluster: Cluster) -> None:
    client = cluster.client()
    client.mset({"{user}a": 1, "{user}b": 2})
    with cluster.begin_slot_move("user") as move:
        source = move.source.client()
        assert (cluster.primary_of("user"), source.get("{user}b")) == (move.source, b"2")
        with pytest.raises(redis.exceptions.AskError):
            source.get("{user}a")
        with pytest.raises(redis.exceptions.TryAgainError):
            source.mget("{user}a", "{user}b")
        assert client.get("{user}a") == b"1"
    assert cluster.primary_of("user") is move.target
    with pytest.raises(redis.exceptions.MovedError):
        source.get("{user}b")
    assert client.mget("{user}a", "{user}b") == [b"1", b"2"]


@pytest.mark.slow
def test_a_slot_with_many_keys_moves_completely(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in ("hotpath", "general"):  # as on a busy machine
        monkeypatch.setattr(f"pyredis.engine.{module}.TIME_SLICE_NS", 100_000)
    cluster.primary_of("user").client().mset({f"{{user}}{n}": n for n in range(2000)})
    with cluster.begin_slot_move("user", keys=[]) as move:
        assert move.target.client().dbsize() == 0
    assert (move.source.client().dbsize(), move.target.client().dbsize()) == (0, 2000)


@pytest.mark.slow
def test_days_pass_without_a_false_alarm(cluster: Cluster) -> None:
    client = cluster.primary_of("key").client()
    client.set("key", 1, ex=86_400)
    cluster.time.advance(days=2)
    assert client.set("key", 2, nx=True)
    log = "\n".join(line for node in cluster.nodes for line in node.log)
    assert not [word for word in ("failing", "timeout", "BUG") if word in log]


@pytest.mark.slow
def test_reset_restores_data_slots_and_roles(cluster: Cluster) -> None:
    client = cluster.client()
    client.set("key", "value")
    cluster.begin_slot_move("key").finish()
    cluster.switch_primary("node-1")
    cluster.reset()
    assert cluster.primaries == cluster.nodes[:3]
    assert client.get("key") is None


@pytest.mark.sample(1)
@pytest.mark.parametrize("options", [{"password": "s3 cret"}, {"tls": True}])
def test_resharding_and_failovers_work_with_any_settings(options: dict) -> None:
    with Cluster(speed=100, cluster_node_timeout=2000, **options) as cluster:
        client = cluster.client(decode_responses=True)
        client.set("key", "value")
        cluster.begin_slot_move("key").finish()
        cluster.failover(cluster.primary_of("key"))
        assert client.get("key") == "value"


@pytest.mark.slow
def test_a_single_node_is_a_cluster() -> None:
    with Cluster(shards=1, replicas=0) as cluster:
        assert cluster.client().set("key", "value")


@pytest.mark.slow
def test_an_async_client_follows_a_failover() -> None:
    async def main() -> bytes:
        async with Cluster(speed=100, password="secret") as cluster:
            client = cluster.async_client()
            await client.set("key", "value")
            cluster.failover(cluster.primary_of("key"))
            return await client.get("key")

    assert asyncio.run(main()) == b"value"


@pytest.mark.slow
@pytest.mark.parametrize("side", ["source", "target"])
def test_a_slot_move_can_be_finished_after_a_failover(side: str) -> None:
    with Cluster(speed=100) as cluster:
        cluster.client().mset({"{user}a": 1, "{user}b": 2})
        with cluster.begin_slot_move("{user}") as move:
            new = cluster.failover(getattr(move, side))
        assert getattr(move, side) is new
        assert cluster.primary_of("{user}") is move.target
        assert cluster.client().mget("{user}a", "{user}b") == [b"1", b"2"]


def test_a_client_asks_for_the_slots_as_rarely_as_with_redis_unless_time_is_skipped() -> None:
    with Cluster() as cluster:
        assert cluster.client().nodes_manager._topology_refresh_min_interval is None
        client = cluster.client(topology_refresh_min_interval=3600)
        assert not client.nodes_manager._refresh_due()
        cluster.time.advance(1)
        assert client.nodes_manager._refresh_due()
