"""Packing of small collections: when it happens, and that no client can tell."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from random import Random
from typing import Any

import pytest

from compat.differential.generate import Generator
from pyredis.commands.table import command_table
from pyredis.data.datatypes import packed
from pyredis.data.datatypes.packed import PACKED_CLASSES
from pyredis.data.keyspace import packing
from pyredis.data.keyspace.digest import data_digest
from pyredis.data.keyspace.packing import PERIOD_MS, QUEUE_MAX, USES_HOT
from pyredis.engine.memory.accounting import KEY_BYTES
from pyredis.persistence.rdb import reader
from pyredis.persistence.rdb.dataset import load
from pyredis.persistence.rdb.writer import write
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, new_client

GROUPS = {"hash", "list", "set", "sorted-set", "geo", "generic", "transactions", "scripting"}
UNLIKE = {b"MEMORY", b"INFO", b"SLOWLOG", b"LATENCY"}  # these report sizes


@contextmanager
def always_packed() -> Iterator[None]:
    """Pack every small collection after every command."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(packing, "QUEUE_MAX", 1)
        patch.setattr(packing, "ALLOWANCE_BYTES", 0)
        patch.setattr(packing, "_STAMPS", (packed.NO_STAMP,) * 256)
        yield


@contextmanager
def never_packed() -> Iterator[None]:
    """Pack nothing, not even what is loaded."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(packed, "ELEMENTS_MAX", 0)
        patch.setattr(packed, "INTEGERS_MAX", 0)
        patch.setattr(reader, "_LOADERS", {})
        yield


def packed_keys(client: EngineClient, index: int = 0) -> set[bytes]:
    data = client.engine.ks.dbs[index].data
    return {key for key, value in data.items() if type(value) in PACKED_CLASSES}


def fill(client: EngineClient, count: int, prefix: bytes = b"h") -> None:
    """Create hashes in one pipeline."""
    requests = [(b"HSET", b"%b%d" % (prefix, n), b"name", b"value") for n in range(count)]
    assert client.raw(b"".join(map(encode_command, requests))) == b":1\r\n" * count


def run_cron(client: EngineClient, after_ms: int) -> None:
    client.tick(after_ms)
    client.engine.cron()


@cache
def generator() -> Generator:
    entries = list(command_table().all())
    others = set(Generator(entries).groups) - GROUPS
    wanted = [entry for entry in entries if entry.spec.group in GROUPS]
    return Generator(wanted, skip=sorted(others))


class Recorder:
    """A feed that keeps all that is propagated."""

    kind = "replicas"

    def __init__(self, seen: list[Any]) -> None:
        self.seen = seen

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        self.seen.append((db_index, head + wire))


def observe(seed: int) -> tuple[list[Any], int]:
    """Run a random sequence. Return all that could be observed, and how often a key was packed."""
    rng = Random(seed)
    settings: dict[str, Any] = {"notify_keyspace_events": "KEAnm"}
    if seed % 3 == 1:
        settings["maxmemory"] = "1gb"
    if seed % 4 == 2:
        for name in ("hash", "set", "zset"):
            settings[f"{name}_max_listpack_entries"] = 3
        settings |= {"list_max_listpack_size": 3, "set_max_intset_entries": 4}
    first = new_client(**settings)
    clients, listener = [first, first.another(), first.another()], first.another()
    ks = first.engine.ks
    listener("PSUBSCRIBE", "__keyspace*")
    seen: list[Any] = []
    first.engine.feeds.append(Recorder(seen))
    ks.has_feeds = True
    count = 0
    for number, commands in generator().sequence(rng) + generator().sequence(rng):
        for argv in commands:
            if argv[0].upper() not in UNLIKE:
                seen.append((argv, clients[number].raw(encode_command(argv))))
        seen.append([client.take() for client in (*clients, listener)])
        count += len(packed_keys(first))
        first.tick(3)
        if rng.random() < 0.05:
            source = ks.copy() if rng.random() < 0.5 else ks
            load(write(source.dbs), first.engine.config, 16).install(ks)
    ks._check()
    inspector = first.another()
    for key in list(ks.dbs[0].data):
        seen.append([inspector(*words, key) for words in (["TYPE"], ["OBJECT", "ENCODING"])])
    seen += [data_digest(ks.dbs), ks.hits, ks.misses, ks.dirty]
    if "maxmemory" in settings:
        first.node.accounting.run_initial_scan(10**9)
        first.node.accounting._check()
    return seen, count


@pytest.mark.sample(2)
@pytest.mark.parametrize("group", range(20))
def test_packing_after_every_command_changes_nothing(group: int) -> None:
    total = 0
    for seed in range(10 * group, 10 * group + 10):
        with never_packed():
            expected, count = observe(seed)
        assert count == 0
        with always_packed():
            found, count = observe(seed)
        assert found == expected, f"seed {seed}"
        total += count
    assert total > 0


def test_a_full_queue_is_packed() -> None:
    client = new_client()
    fill(client, QUEUE_MAX - 1)
    assert not packed_keys(client)
    before = client("MEMORY", "USAGE", "h0")
    fill(client, 3 * QUEUE_MAX + 1, b"more")
    assert len(packed_keys(client)) > 3 * QUEUE_MAX
    assert client("MEMORY", "USAGE", "h0") < before / 2


def test_a_script_does_not_defer_packing() -> None:
    client = new_client()
    script = (
        "for n = 1, ARGV[1] do redis.call('SADD', 's' .. n, 'a', 'b') end "
        "return {redis.call('MEMORY', 'USAGE', 's1'), "
        "redis.call('MEMORY', 'USAGE', 's' .. ARGV[1])}"
    )
    first, last = client("EVAL", script, 0, QUEUE_MAX + 1)
    assert first - KEY_BYTES < (last - KEY_BYTES) / 2


def test_generic_commands_do_not_unpack() -> None:
    client = new_client()
    fill(client, QUEUE_MAX)
    before = packed_keys(client)
    assert b"h0" in before
    for words in (["TYPE"], ["EXISTS"], ["TTL"], ["OBJECT", "ENCODING"], ["MEMORY", "USAGE"]):
        client(*words, "h0")
    client("SCAN", 0, "COUNT", 1000, "TYPE", "hash")
    assert packed_keys(client) == before


def test_a_small_working_set_stays_unpacked() -> None:
    client = new_client()
    fill(client, QUEUE_MAX)
    client("HGET", "h0", "name")
    fill(client, 2 * QUEUE_MAX, b"more")
    run_cron(client, 5 * PERIOD_MS)
    assert packed_keys(client) & {b"h0", b"h1", b"more0", b"more20"} == {b"h1", b"more20"}


def test_values_of_a_large_database_are_packed_again_and_hot_ones_later(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(packing, "SMALL_KEYS_MAX", QUEUE_MAX)
    client, count = new_client(), 6 * QUEUE_MAX
    fill(client, count)
    run_cron(client, 0)
    read_all = b"".join(encode_command((b"HLEN", b"h%d" % n)) for n in range(count))
    for _ in range(USES_HOT - 1):
        client.raw(read_all)
        assert len(packed_keys(client)) > count - QUEUE_MAX
    client.raw(read_all)
    run_cron(client, 0)
    assert len(packed_keys(client)) <= QUEUE_MAX
    run_cron(client, PERIOD_MS)
    assert len(packed_keys(client)) > count - QUEUE_MAX
    run_cron(client, 3 * PERIOD_MS)
    client.raw(read_all)
    assert len(packed_keys(client)) > count - QUEUE_MAX


@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_reading_causes_no_eviction_and_no_refusal(policy: str) -> None:
    client, count = new_client(maxmemory="1gb", maxmemory_policy=policy), 2 * QUEUE_MAX
    fill(client, count)
    client("CONFIG", "SET", "maxmemory", client.node.memory.used_bytes() + 20_000)
    for number in range(count):
        assert client("HGET", f"h{number}", "name") == b"value"
        assert client("SET", "s", "v") == b"OK"
    assert client("DBSIZE") == count + 1
    client.node.accounting._check()


def test_a_packed_list_from_another_database_serves_a_blocked_client() -> None:
    with always_packed():
        client = new_client()
        waiter = client.another()
        waiter.send("BLPOP", "queue", 0)
        client("SELECT", 1)
        client("RPUSH", "queue", "job")
        assert packed_keys(client, 1) == {b"queue"}
        client("SWAPDB", 0, 1)
    assert waiter.replies() == [[b"queue", b"job"]]
