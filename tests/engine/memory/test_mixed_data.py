"""Expiry and eviction among keys that differ in TTL, size, type and database.

``python -m compat.lifetimes`` compares such workloads with Redis.
"""

from collections.abc import Iterable

import pytest

from pyredis.data.datatypes.packed import PACKED_CLASSES
from pyredis.data.keyspace.packing import USES_HOT
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, new_client, to_argv
from tests.support.lines import cron, info, run

DAY_S = 86_400


def send(client: EngineClient, commands: Iterable[tuple[object, ...]]) -> None:
    """Run commands in one pipeline, and check that none is refused."""
    assert b"-OOM" not in client.raw(b"".join(encode_command(to_argv(each)) for each in commands))


@pytest.mark.parametrize("policy", ["volatile-lru", "noeviction"])
def test_short_lived_keys_take_no_room_from_long_lived_ones(policy: str) -> None:
    client = new_client(maxmemory="20mb", maxmemory_policy=policy)
    send(client, (("SET", f"session:{n}", bytes(100), "EX", DAY_S) for n in range(10_000)))
    for tick in range(150):
        send(client, (("SET", f"{tick}:{n}", bytes(1000), "PX", 1000) for n in range(100)))
        client.clock.advance(100)
        cron(client)
    assert info(client, "stats", "evicted_keys") == 0


def test_a_large_value_evicts_one_other_however_small_most_keys_are() -> None:
    client = new_client(maxmemory="30mb", maxmemory_policy="volatile-lru")
    send(client, (("SET", f"small:{n}", "v") for n in range(10_000)))
    for number in range(100):
        client("SET", f"large:{number}", bytes(500_000), "EX", DAY_S)
        assert client("DBSIZE") - 10_000 >= min(number + 1, 55)
    assert info(client, "stats", "evicted_keys") > 0


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-random"])
def test_eviction_frees_no_more_than_the_last_victim_beyond_the_need(policy: str) -> None:
    client = new_client(maxmemory="1mb", maxmemory_policy=policy)
    send(client, (("SET", n, bytes(100)) for n in range(4000)))
    for size in (100, 30_000, 100):
        client("SET", f"new:{size}", bytes(size))
        assert 0 <= client.engine.ks.headroom_bytes < 400


def test_a_large_cache_evicts_a_small_batch_at_once() -> None:
    client = new_client(maxmemory="3mb", maxmemory_policy="allkeys-lru")
    send(client, (("SET", n, bytes(100)) for n in range(10_000)))
    counts = set()
    for n in range(10_000, 10_020):
        before = client.node.evictor.evicted_keys
        client("SET", n, bytes(100))
        counts.add(client.node.evictor.evicted_keys - before)
    assert counts == {0, client("DBSIZE") // 2000}


@pytest.mark.parametrize("period", [2, 4, 5, 10])
def test_eviction_finds_its_victims_among_keys_that_were_written_in_turns(period: int) -> None:
    """The number of keys is a multiple of the period, so evenly spaced samples would be alike."""
    client = new_client(maxmemory="1gb", maxmemory_policy="volatile-ttl", maxmemory_samples=64)
    send(client, (("SET", n, "v", "EX", DAY_S if n % period else 60) for n in range(64 * 20)))
    for _ in range(8):
        run(client, "CONFIG SET maxmemory 1gb")  # this empties the pool
        client.engine.config.set([("maxmemory", str(client.node.memory.used_bytes() - 1))])
        client.tick()
    evicted = set(range(64 * 20)) - set(map(int, client("KEYS", "*")))
    assert {number % period for number in evicted} == {0}


def keys_left_in_two_databases(policy: str) -> list[int]:
    """Let a limit evict between 100 and 200 keys of 300 and 900 with equal ranks."""
    client = new_client(maxmemory="1gb", maxmemory_policy=policy)
    for index, count in ((0, 300), (1, 900)):
        send(client, [("SELECT", index), *(("SET", n, "vv") for n in range(count))])
    limit_bytes = client.node.memory.used_bytes() - 200 * client("MEMORY", "USAGE", 0)
    client.engine.config.set([("maxmemory", str(limit_bytes))])
    client.tick()
    return [len(db.data) for db in client.engine.ks.dbs[:2]]


def test_a_random_policy_takes_the_databases_in_turn() -> None:
    first, second = keys_left_in_two_databases("allkeys-random")
    assert first < 250
    assert abs((300 - first) - (900 - second)) <= 1


def test_among_equal_ranks_the_first_database_loses_its_keys_first() -> None:
    first, second = keys_left_in_two_databases("allkeys-lfu")
    assert first < 200
    assert second > 880


# Hot collections


def cache_with_hot_values(hashes: int, policy: str = "allkeys-lru") -> EngineClient:
    """Return a client of a server with strings, and with hashes that are in frequent use."""
    client = new_client(maxmemory="1gb", maxmemory_policy=policy)
    send(client, (("SET", f"old:{n}", bytes(1000)) for n in range(500)))
    client.clock.advance(2000)
    fields = [word for n in range(20) for word in (f"field:{n}", "value")]
    send(client, (("HSET", f"hash:{n}", *fields) for n in range(hashes)))
    for _ in range(USES_HOT):
        while client.engine.ks.pack_some(hot_bytes_max=0):
            pass
        send(client, (("HLEN", f"hash:{n}") for n in range(hashes)))
    return client


def unpacked_hashes(client: EngineClient) -> int:
    data = client.engine.ks.dbs[0].data
    return sum(key.startswith(b"hash:") and type(data[key]) not in PACKED_CLASSES for key in data)


def exceed_the_limit(client: EngineClient, excess_bytes: int) -> None:
    client.engine.config.set([("maxmemory", str(client.node.memory.used_bytes() - excess_bytes))])
    client.tick()


def test_hot_values_stay_unpacked_while_others_are_evicted() -> None:
    client = cache_with_hot_values(hashes=10)
    exceed_the_limit(client, 10_000)
    assert info(client, "stats", "evicted_keys") > 0
    assert unpacked_hashes(client) == 10


def test_hot_values_are_packed_before_an_eviction_if_they_take_over_a_tenth() -> None:
    client = cache_with_hot_values(hashes=40)
    exceed_the_limit(client, 10_000)
    assert info(client, "stats", "evicted_keys") == 0
    assert unpacked_hashes(client) == 0


def test_hot_values_count_with_the_size_to_which_they_have_grown() -> None:
    client = cache_with_hot_values(hashes=10)
    fields = [word for n in range(100) for word in (f"field:{n}", "value")]
    send(client, (("HSET", f"hash:{n}", *fields) for n in range(10)))
    exceed_the_limit(client, 10_000)
    assert info(client, "stats", "evicted_keys") == 0
    assert unpacked_hashes(client) == 0


@pytest.mark.parametrize("policy", ["noeviction", "volatile-lru"])
def test_hot_values_are_packed_before_a_write_is_refused(policy: str) -> None:
    client = cache_with_hot_values(hashes=10, policy=policy)
    exceed_the_limit(client, 10_000)
    assert client("SET", "k", "v") == b"OK"


def test_a_full_cache_stops_packing_the_values_that_are_read_between_its_writes() -> None:
    client = new_client(maxmemory="1mb", maxmemory_policy="allkeys-lru")
    send(client, (("SET", f"old:{n}", bytes(1000)) for n in range(1000)))
    client.clock.advance(2000)
    client("HSET", "hash:0", "field", "value")
    unpacked = []
    for number in range(10):
        client("HLEN", "hash:0")
        client("SET", f"new:{number}", bytes(5000))
        unpacked.append(unpacked_hashes(client))
    assert unpacked[0] == 0
    assert all(unpacked[USES_HOT:])
