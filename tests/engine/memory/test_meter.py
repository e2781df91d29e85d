"""Memory usage of values and of the server, and the MEMORY command."""

import gc
import sys
from random import Random
from typing import Any

import pytest

from pyredis.base.interfaces.system import ManualClock
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.data.datatypes.registry import type_of
from pyredis.data.structures.allocation import string_bytes
from pyredis.engine.engine import Engine
from pyredis.engine.host import Host, MemoryUse
from pyredis.node.node import DataNode
from tests.support import DifferentialClient, EngineClient

MB = 1 << 20


class FakeHost(Host):
    """A fake process whose size the test sets."""

    def __init__(self, resident_bytes: int, private_bytes: int) -> None:
        self.use = MemoryUse(resident_bytes, private_bytes)
        self.released = 0

    def memory(self) -> MemoryUse:
        return self.use

    def release_memory(self) -> None:
        self.released += 1


@pytest.fixture
def host() -> FakeHost:
    return FakeHost(resident_bytes=20 * MB, private_bytes=10 * MB)


@pytest.fixture
def client(host: FakeHost) -> EngineClient:
    clock = ManualClock()
    engine = Engine(Config(), clock, Random(1), command_table(), host=host)
    return EngineClient(DataNode(engine), clock)


def write_many_keys(client: EngineClient) -> None:
    """Write so many keys that the server estimates their memory instead of measuring it."""
    client("MSET", *(part for number in range(10_001) for part in (f"k{number}", "")))


def memory_stats(client: EngineClient) -> dict[bytes, Any]:
    found = client("MEMORY", "STATS")
    return dict(zip(found[::2], found[1::2], strict=True))


def test_string_size_includes_object_overhead() -> None:
    assert string_bytes(b"x" * 100) == 144  # 33 + 100, rounded up to a multiple of 16
    assert string_bytes(bytearray(1000)) >= 1000
    assert string_bytes(5) == 32


@pytest.mark.parametrize("kind", ["list", "set", "hash", "zset"])
@pytest.mark.parametrize("count", [3, 5000])
def test_collection_estimates_are_close_to_the_real_size(
    client: EngineClient, kind: str, count: int
) -> None:
    names = [f"element {number:010}" for number in range(count)]
    pairs = [part for at, name in enumerate(names) for part in (name, f"{at}.5")]
    flipped = [part for at, name in enumerate(names) for part in (f"{at}.5", name)]
    command, args = {
        "list": ("RPUSH", names),
        "set": ("SADD", names),
        "hash": ("HSET", pairs),
        "zset": ("ZADD", flipped),
    }[kind]
    client(command, "k", *args)
    value = client.engine.ks.dbs[0].data[b"k"]
    truth = deep_bytes(value, set())
    assert 0.8 * truth < type_of(value).memory_bytes(value, 0) < 1.3 * truth
    assert 0.7 * truth < type_of(value).memory_bytes(value) < 1.4 * truth


def deep_bytes(thing: object, seen: set[int]) -> int:
    """Return the size of all reachable objects, counting each once and excluding classes."""
    if id(thing) in seen or isinstance(thing, (type, type(None), bool)) or callable(thing):
        return 0
    seen.add(id(thing))
    parts = gc.get_referents(thing)
    return sys.getsizeof(thing) + sum(deep_bytes(part, seen) for part in parts)


def test_memory_usage_reports_the_size_of_a_key(client: EngineClient) -> None:
    assert client("MEMORY", "USAGE", "k") is None
    client("SET", "k", "v")
    plain = client("MEMORY", "USAGE", "k")
    assert 80 < plain < 400
    client("PEXPIRE", "k", 100000)
    assert client("MEMORY", "USAGE", "k") > plain
    client("SADD", "s", *("x" * size for size in range(1, 200)))
    few, everything = (client("MEMORY", "USAGE", "s", "SAMPLES", count) for count in (1, 0))
    assert everything > few


@pytest.mark.parametrize(
    "words",
    [
        "",
        "nope",
        "USAGE",
        "USAGE k SAMPLES",
        "USAGE k SAMPLES -1",
        "USAGE k SAMPLES x",
        "USAGE k FOO 1",
        "USAGE k FOO",
        "USAGE k",
        "STATS x",
        "PURGE",
    ],
)
def test_memory_replies_match_redis(both: DifferentialClient, words: str) -> None:
    both("MEMORY", *words.split())


def test_stats_has_the_fields_of_redis(both: DifferentialClient) -> None:
    for client in (both.real, both.ours):
        client("SET", "k", "v", "PX", 1000000)
    theirs, ours = (each("MEMORY", "STATS") for each in (both.real, both.ours))
    assert ours[::2] == theirs[::2]
    of_theirs, of_ours = (stats[stats.index(b"db.0") + 1][::2] for stats in (theirs, ours))
    assert of_ours == of_theirs


def test_used_memory_of_a_small_server_is_the_accounted_size(client: EngineClient) -> None:
    client("MSET", "k", "v" * 1000, "n", 5)
    client("APPEND", "k", "more")
    client("SETEX", "t", 100, "v")
    for number in range(30):
        client("RPUSH", "list", f"element {number}")
        client("HSET", "hash", f"field {number}", number)
        client("ZADD", "zset", number, f"member {number}")
        client("XADD", "stream", "*", "field", number)
    client("SELECT", 1)
    client("SADD", "set", "a", "b")
    counted = client.node.memory.used_bytes()
    client("CONFIG", "SET", "maxmemory", "1gb")
    client.tick()
    assert client.node.accounting.complete
    assert client.node.memory.used_bytes() == pytest.approx(counted, abs=200)


def test_used_memory_of_a_large_server_is_its_process_growth(
    client: EngineClient, host: FakeHost
) -> None:
    client("SETBIT", "k", 8 * MB, 1)
    assert client.node.memory.used_bytes() < 2 * MB
    write_many_keys(client)
    host.use = MemoryUse(50 * MB, 40 * MB)
    stats = memory_stats(client)
    assert stats[b"startup.allocated"] == 0
    assert stats[b"total.allocated"] == stats[b"peak.allocated"] == 30 * MB
    assert stats[b"overhead.total"] + stats[b"dataset.bytes"] == 30 * MB
    assert stats[b"allocator.resident"] == 30 * MB
    assert stats[b"rss-overhead.bytes"] == 20 * MB
    host.use = MemoryUse(20 * MB, 9 * MB)
    assert memory_stats(client)[b"total.allocated"] > 88 * 10_001, "at least its hash tables"


def test_elements_count_toward_the_threshold_like_keys(
    client: EngineClient, host: FakeHost
) -> None:
    client("SADD", "k", *range(10_001))
    host.use = MemoryUse(50 * MB, 40 * MB)
    assert client.node.memory.used_bytes() == 30 * MB


def test_startup_memory_is_fixed_when_startup_is_declared_complete(
    client: EngineClient, host: FakeHost
) -> None:
    host.use = MemoryUse(50 * MB, 40 * MB)
    client.node.memory.begin()
    startup = client.node.memory.startup_bytes
    assert 50_000 < startup < MB, "the table of commands"
    assert startup <= client.node.memory.used_bytes() < startup + 10_000
    write_many_keys(client)
    host.use = MemoryUse(60 * MB, 50 * MB)
    assert client.node.memory.used_bytes() == startup + 10 * MB


def test_the_peak_is_kept(client: EngineClient, host: FakeHost) -> None:
    write_many_keys(client)
    host.use = MemoryUse(90 * MB, 80 * MB)
    client.node.memory.cron()
    host.use = MemoryUse(50 * MB, 45 * MB)
    assert b"used_memory_peak_perc:50.00%" in client("INFO", "memory")


def test_the_cron_measures_after_growth_by_a_hundredth(
    client: EngineClient, host: FakeHost
) -> None:
    def peak_at(private_bytes: int) -> int:
        host.use = MemoryUse(200 * MB, private_bytes)
        client.node.memory.cron()
        return client.node.memory.peak_bytes

    write_many_keys(client)
    first_peak = peak_at(100 * MB)
    assert peak_at(101 * MB) == first_peak
    assert peak_at(101 * MB + 1) == first_peak + MB + 1


def test_memory_doctor_reports_fragmentation(client: EngineClient, host: FakeHost) -> None:
    assert b"too little memory" in client("MEMORY", "DOCTOR")
    write_many_keys(client)
    host.use = MemoryUse(50 * MB, 40 * MB)
    assert b"No memory issues" in client("MEMORY", "DOCTOR")
    host.use = MemoryUse(50 * MB, 30 * MB)
    client("FLUSHALL")
    client("SETBIT", "k", 8 * 6 * MB, 1)
    text = client("MEMORY", "DOCTOR")
    assert b"Peak:" in text
    assert b"Fragmentation:" in text


def test_memory_purge_releases_memory(client: EngineClient, host: FakeHost) -> None:
    assert client("MEMORY", "PURGE") == b"OK"
    assert host.released == 1


def test_help_and_malloc_stats_reply(client: EngineClient) -> None:
    assert b"USAGE <key> [SAMPLES <count>]" in client("MEMORY", "HELP")
    assert client("MEMORY", "MALLOC-STATS").startswith(b"Stats not supported")


def test_free_heap_pages_are_released_as_the_keys_grow(
    client: EngineClient, host: FakeHost
) -> None:
    write_many_keys(client)
    for size in (11 * MB, 12 * MB):
        host.use = MemoryUse(20 * MB, size)
        client.node.memory.cron()
        assert host.released == 1
