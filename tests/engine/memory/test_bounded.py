"""``maxmemory`` bounds the memory that the server really holds, not only the memory it counts.

These tests add up the sizes of all objects that a node can reach. ``python -m tests.soak
maxmemory`` measures the resident memory of a real server instead.
"""

import gc
import sys
from collections.abc import Callable
from importlib import import_module
from types import CodeType, FunctionType, ModuleType

import pytest

from pyredis.data.datatypes.registry import BY_CLASS
from pyredis.data.keyspace.indexes import expiring_keys
from pyredis.protocol.specs.families import FAMILIES
from tests.soak.maxmemory import KEYSPACE_QUERIES, SCRIPTS, requests
from tests.support import EngineClient, ReplyError, new_client

KEYS = 8
PADDING = "x" * 2000  # makes one forgotten key name larger than all noise
NOISE_BYTES = 2000


def reachable_bytes(client: EngineClient) -> int:
    """Return the size of all objects that the client's node refers to, without code.

    Equal padded names count once, since each table may have its own copy of an existing key's name.
    """
    seen: dict[int, object] = {}
    level: list[object] = [client.node]
    while level:
        new = {
            id(each): each
            for each in level
            if id(each) not in seen
            and not isinstance(each, (type, ModuleType, FunctionType, CodeType))
        }
        seen.update(new)
        level = gc.get_referents(*new.values())
    names = [each for each in seen.values() if type(each) is bytes and len(each) > len(PADDING)]
    copies_bytes = sum(map(sys.getsizeof, names)) - sum(map(sys.getsizeof, set(names)))
    return sum(map(sys.getsizeof, seen.values())) - copies_bytes


def uncounted_bytes(client: EngineClient) -> int:
    return reachable_bytes(client) - int(client.node.memory.data_bytes())


def limited_client(**settings: str) -> EngineClient:
    """Return a client of a server that counts its memory, and has every index of a database."""
    client = new_client(maxmemory="1gb", **settings)
    for query in KEYSPACE_QUERIES:
        client(*query)
    expiring_keys(client.engine.ks.dbs[0])
    return client


def create(client: EngineClient, script: str, prefix: str, padding: str = PADDING) -> list[bytes]:
    """Run a script for several keys, and return the names of all keys that it has created."""
    for number in range(KEYS):
        for request in requests(script, f"{prefix}:{number}:{padding}:"):
            reply = client(*request)
            assert not isinstance(reply, ReplyError), (request[0], reply)
    return list(client("KEYS", f"{prefix}:*"))


def run_cron(client: EngineClient) -> None:
    client.tick(100)
    client.engine.cron()


# The ways in which a value leaves the keyspace


def evict(client: EngineClient, keys: list[bytes], policy: str = "allkeys-lru") -> None:
    client("CONFIG", "SET", "maxmemory-policy", policy, "maxmemory", 1)
    assert client("EXISTS", *keys) == 0
    client("CONFIG", "SET", "maxmemory", "1gb")


def evict_volatile(client: EngineClient, keys: list[bytes]) -> None:
    for key in keys:
        client("EXPIRE", key, 1000)
    evict(client, keys, "volatile-lfu")


def evict_lazily(client: EngineClient, keys: list[bytes]) -> None:
    client("CONFIG", "SET", "lazyfree-lazy-eviction", "yes")
    evict(client, keys, "allkeys-random")


def expire(client: EngineClient, keys: list[bytes]) -> None:
    for key in keys:
        client("PEXPIRE", key, 1)
    run_cron(client)
    assert client("DBSIZE") == 0


def each_key(template: str) -> Callable[[EngineClient, list[bytes]], None]:
    """Return a way that sends a request for each key. A string is at the key ``source``."""

    def send(client: EngineClient, keys: list[bytes]) -> None:
        for key in keys:
            client("SET", "source", "text")
            words = {"KEY": key, "PAYLOAD": client("DUMP", "source")}
            reply = client(*(words.get(word, word) for word in template.split()))
            assert not isinstance(reply, ReplyError), reply

    return send


REQUESTS = (
    *("DEL KEY", "UNLINK KEY", "FLUSHDB ASYNC", "RENAME KEY other", "RENAME source KEY"),
    *("SET KEY text", "SET KEY text KEEPTTL", "SETEX KEY 1000 text", "MSET KEY text"),
    *("RESTORE KEY 0 PAYLOAD REPLACE", "COPY source KEY REPLACE", "BITOP NOT KEY source"),
)
WAYS = {
    **{way.__name__: way for way in (evict, evict_volatile, evict_lazily, expire)},
    **{template: each_key(template) for template in REQUESTS},
}


def test_every_type_has_a_script(client: EngineClient) -> None:
    for family in FAMILIES:
        import_module(family.path)
    found = set()
    for number, script in enumerate(SCRIPTS.values()):
        found |= {client("TYPE", key) for key in create(client, script, str(number), "")}
    records = [each for each in BY_CLASS.values() if type(each).__module__.startswith("pyredis.")]
    assert found == {record.name for record in records}


@pytest.mark.parametrize("kind", SCRIPTS)
@pytest.mark.parametrize(
    "way", [pytest.param(way, marks=() if way == "evict" else pytest.mark.slow) for way in WAYS]
)
def test_a_value_that_is_gone_leaves_nothing_behind(way: str, kind: str) -> None:
    client, sizes = limited_client(), []
    for prefix in "first", "again":  # the first round fills caches and grows tables
        WAYS[way](client, create(client, SCRIPTS[kind], prefix))
        run_cron(client)
        sizes.append(uncounted_bytes(client))
    assert sizes[1] - sizes[0] < 2 * NOISE_BYTES


@pytest.mark.parametrize("kind", SCRIPTS)
def test_a_value_takes_less_than_twice_its_counted_size(kind: str) -> None:
    """The index that a read has built for a collection is counted only from its next write on."""
    client, sizes = limited_client(), []
    for prefix in "first", "again":
        create(client, SCRIPTS[kind], prefix, padding="")
        sizes.append((reachable_bytes(client), client.node.memory.data_bytes()))
    (reachable_before, counted_before), (reachable, counted) = sizes
    assert reachable - reachable_before < 2 * (counted - counted_before)


MEMBERS = " ".join(f"m{number}" for number in range(600))
PAIRS = " ".join(f"1 m{number} " for number in range(600))
FIELDS = " ".join(f"m{number} 1" for number in range(600))


@pytest.mark.parametrize(
    ("setup", "churn"),
    [
        (f"MSET {FIELDS}", "SET {k} v EX 1000; DEL {k}"),
        (f"MSET {FIELDS}", "SADD {k} a; DEL {k}"),
        (f"MSET {FIELDS}", "HSETEX {k} EX 1000 FIELDS 1 f v; DEL {k}"),
        (f"SADD k {MEMBERS}; SSCAN k 0", "SADD k {k}; SREM k {k}"),
        (f"ZADD k {PAIRS}; ZSCAN k 0", "ZADD k 1 {k}; ZREM k {k}"),
        (f"HSET k {FIELDS}; HSCAN k 0", "HSET k {k} v; HDEL k {k}"),
        ("HSETEX k EX 9 FIELDS 1 f v", "HSETEX k EX 1000 FIELDS 1 {k} v; HDEL k {k}"),
    ],
    ids=["keys", "unpacked keys", "keys with field TTLs", "set", "zset", "hash", "field TTLs"],
)
def test_long_names_are_released_without_the_cron(setup: str, churn: str) -> None:
    client, name_bytes = limited_client(), 50_000
    for request in requests(setup, "") + requests(churn, "first use" * 9):
        client(*request)
    before = uncounted_bytes(client)
    for number in range(50):
        for request in requests(churn, f"{number:0{name_bytes}}"):
            assert not isinstance(client(*request), ReplyError)
    assert uncounted_bytes(client) - before < 5 * name_bytes


def test_refreshing_a_field_ttl_takes_no_memory() -> None:
    client, sizes = limited_client(), []
    for number in range(20):
        client("HSETEX", number, "EX", 1000, "FIELDS", 2, "first", "v", "second", "v")
    for rounds in range(1), range(1, 50):
        for seconds in rounds:
            for number in range(20):
                client("HEXPIRE", number, 2000 + seconds, "FIELDS", 1, "second")
        sizes.append(uncounted_bytes(client))
    assert sizes[1] - sizes[0] < client.node.memory.data_bytes()


def test_a_writable_replica_forgets_the_ttls_of_deleted_keys() -> None:
    client, sizes = limited_client(replica_read_only="no"), []
    client("REPLICAOF", "127.0.0.1", 1)
    for prefix in "first", "again":
        for number in range(300):
            assert client("SET", f"{prefix}:{number}", "v", "EX", 1000) == b"OK"
            client("DEL", f"{prefix}:{number}")
        run_cron(client)
        sizes.append(uncounted_bytes(client))
    assert sizes[1] - sizes[0] < 5 * NOISE_BYTES


def test_the_tables_of_a_database_shrink_after_its_keys_are_evicted() -> None:
    client, sizes = limited_client(), []
    for index in range(3):
        client("SELECT", index)
        keys = [b"%d" % number for number in range(2000)]
        client("MSETEX", len(keys), *(word for key in keys for word in (key, "v")), "EX", 1000)
        run_cron(client)
        evict(client, keys)
        for _ in range(5):
            run_cron(client)
        sizes.append(uncounted_bytes(client))
    assert sizes[2] - sizes[1] < 5 * NOISE_BYTES
