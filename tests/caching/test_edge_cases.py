"""``pyredis.caching`` with repeated commands, migrating slots, TLS and unusual callers."""

import pytest
from redis.backoff import NoBackoff
from redis.retry import Retry

from pyredis.caching import Cache, changes, scripts, write_queue
from pyredis.testing import Server
from tests.caching.helpers import (
    after_script,
    assert_second_tier_follows,
    broken,
    eventually,
    is_refused,
)


def test_queued_write_stays_cached_if_its_command_is_repeated(pyredis_server):
    client = pyredis_server.client()
    cache = Cache(client)
    after_script(client, scripts.STORE, lambda command: client.execute_command(*command))
    cache.write_behind("k", "queued")
    assert cache.get("k", lambda: "old") == "queued"


def test_queued_write_stays_cached_while_an_earlier_one_is_drained(pyredis_server):
    client, rows = pyredis_server.client(), {}
    cache = Cache(client)
    cache.write_behind("k", 1)
    after_script(
        client,
        write_queue.ENQUEUE,
        lambda _: cache.drain(lambda k, v, _: rows.update({k: v}), limit=1),
    )
    cache.write_behind("k", 2)
    assert (rows, cache.get("k", lambda: rows["k"])) == ({"k": 1}, 2)


def test_slow_writer_removes_what_a_loader_stored_meanwhile(pyredis_server):
    cache = Cache(pyredis_server.client())

    def slow(key, _):
        pyredis_server.time.advance(seconds=11)
        assert cache.get(key, lambda: "old") == "old"

    cache.write_through("k", "new", slow)
    assert cache.get("k", lambda: "new") == "new"


def test_stop_iteration_from_a_loader_reaches_the_caller(pyredis_server):
    with pytest.raises(StopIteration):
        Cache(pyredis_server.client()).get("k", iter([]).__next__)


def test_deferred_invalidations_are_limited(pyredis_server, monkeypatch, caplog):
    async def no_probe(key, **_):
        pass

    monkeypatch.setattr(changes, "_MAX_PENDING", 2)
    client = pyredis_server.client(retry=None)
    with Cache(client, retry_after=1000) as cache:
        for key in "abcd":
            cache.set(key, "old")
        pyredis_server.faults.fail_next("LOADING Redis is loading", command="EVALSHA")
        monkeypatch.setattr(cache._link, "probe", no_probe)  # so the outage lasts
        assert all(is_refused(cache.invalidate, key) for key in "abacd")
    assert sorted(client.keys()) == [b"cache:a", b"cache:b"]
    assert caplog.text.count("The oldest") == 1


@pytest.mark.slow
def test_second_tier_with_tls_and_a_password(new_cache):
    with Server(tls=True, password="secret") as server:
        cache = new_cache(server, local_size=10, local_ttl=1000)
        assert_second_tier_follows(cache, new_cache(server))
        cache.close()


@pytest.mark.slow
@pytest.mark.parametrize("feature", ["second tier", "write-behind"])
def test_migrating_slot(pyredis_cluster, new_cache, feature):
    cluster, client = pyredis_cluster, {"retry": Retry(NoBackoff(), 0)}
    cache = new_cache(cluster, client, local_size=10, local_ttl=1000)
    other = new_cache(cluster, client)
    cache.write_behind("{cache}queued", 1)  # the hash tag is that of the queue
    eventually(lambda: cache.get("{cache}queued", broken) and cache.stats["local_hits"])
    owner = cluster.primary_of("cache")
    source = owner.client()
    target = next(node for node in cluster.primaries if node.port != owner.port).client()
    slot = source.execute_command("CLUSTER", "KEYSLOT", "cache")
    for node, state, peer in (target, "IMPORTING", source), (source, "MIGRATING", target):
        peer_id = peer.execute_command("CLUSTER", "MYID")
        node.execute_command("CLUSTER", "SETSLOT", slot, state, peer_id)

    if feature == "write-behind":
        cache.write_behind("{cache}queued", 2)
        return
    other.set("{cache}new", "first")  # a new key goes to the target, by an ASK redirection
    before = cache.stats["local_hits"]
    eventually(lambda: cache.get("{cache}new", broken) and cache.stats["local_hits"] > before)
    other.set("{cache}new", "second")
    eventually(lambda: cache.get("{cache}new", broken) == "second")
