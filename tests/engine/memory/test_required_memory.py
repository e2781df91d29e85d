"""Nothing is evicted in vain, the limit holds, and a write without memory changes nothing."""

import json
from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import cache as cache_of
from pathlib import Path
from random import Random
from typing import Any
from unittest.mock import Mock

import pytest

from pyredis.base.copying import overwrite
from pyredis.commands import numerics
from pyredis.engine.limits import PICKS_MAX
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, Listener, PyredisProcess, new_client, to_argv
from tests.support.clocks import TickingClock
from tests.support.payloads import needs_liblzf

LIMIT = 1_000_000
KEYS = 2000


def cache(policy: str = "allkeys-lru") -> EngineClient:
    """Return a server that small keys with a TTL fill to about three quarters."""
    client = new_client(maxmemory=LIMIT, maxmemory_policy=policy)
    send(client, [("SET", number, "v" * 20, "EX", 1000) for number in range(KEYS)])
    assert client("DBSIZE") == KEYS
    return client


def send(client: EngineClient, requests: Sequence[Sequence[Any]]) -> list[Any]:
    """Send a pipeline in pieces, as a network does, and return the replies."""
    data = b"".join(encode_command(to_argv(each)) for each in requests)
    for start in range(0, len(data), 60_000):
        client.engine.begin_batch()
        client.engine.feed(client.session, data[start : start + 60_000])
        client.engine.end_batch()
        client.engine.cron()
    while client.session.is_preempted:
        client.tick()
    return client.replies()


def usage(client: EngineClient) -> float:
    return client.node.memory.used_bytes() / client.engine.config.maxmemory


@pytest.fixture
def slow_clock(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a test make time pass with each reading of the clock, so that budgets run out."""
    monkeypatch.setattr("tests.support.ManualClock", lambda: TickingClock(0))


@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_unsent_replies_cost_no_keys_and_refuse_no_writes(policy: str) -> None:
    reader = cache(policy)
    writer = reader.another()
    writer("SET", "large", "x" * 50_000)
    for _ in range(40):
        reader.send("GET", "large")
        reader.engine.cron()
    assert usage(writer) > 2
    assert (writer("SET", "k", "v"), writer("DBSIZE")) == (b"OK", KEYS + 2)


HUGE = "x" * 1_200_000
TOO_LARGE = {
    "a value": [("SET", "k", HUGE, "EX", 1000)],
    "many values": [("MSET", *(word for at in range(120) for word in (f"k{at}", "x" * 10_000)))],
    "a transaction": [("MULTI",), *[("RPUSH", "k", "x" * 5000)] * 300, ("EXEC",)],
    "a script's argument": [("EVAL", "return redis.call('SET', 'k', ARGV[1])", 0, HUGE)],
    "padding": [("SETRANGE", "k", 1_200_000, "x")],
    "a bit": [("SETBIT", "k", 10_000_000, 1)],
    "a field": [("BITFIELD", "k", "SET", "u8", 10_000_000, 1)],
    "a sketch": [("CMS.INITBYDIM", "k", 100_000, 5)],
    "a top list": [("TOPK.RESERVE", "k", 5, 100_000, 5, 0.9)],
    "a Bloom filter": [("BF.RESERVE", "k", 0.001, 1_000_000)],
    "a cuckoo filter": [("CF.RESERVE", "k", 2_000_000)],
}


@pytest.mark.parametrize("policy", ["allkeys-lru", "volatile-ttl", "noeviction"])
@pytest.mark.parametrize("write", TOO_LARGE)
def test_a_write_that_could_never_fit_is_refused(write: str, policy: str) -> None:
    client = cache(policy)
    assert any(reply.startswith(b"OOM") for reply in send(client, TOO_LARGE[write]))
    assert (client("EXISTS", "k"), client("DBSIZE")) == (0, KEYS)
    assert client("SET", "k", "v") == b"OK"


def test_a_copy_and_a_payload_are_judged_by_their_values() -> None:
    client = new_client()
    client("SETRANGE", "source", 800_000, "x")
    payload = client("DUMP", "source")
    client("CONFIG", "SET", "maxmemory", LIMIT)
    assert client("COPY", "source", "k").startswith(b"OOM")
    assert client("RESTORE", "k", 0, payload).startswith(b"OOM")


SOURCES = {
    "set": ("SADD", "source", *(f"{at:01000}" for at in range(700))),
    "zset": ("ZADD", "source", *(word for at in range(700) for word in (1, f"{at:01000}"))),
    "string": ("SETRANGE", "source", 800_000, "x"),
}
DERIVED = [
    ("set", "SUNIONSTORE k source"),
    ("set", "SINTERSTORE k source"),
    ("set", "SDIFFSTORE k source"),
    ("set", "SORT source ALPHA STORE k"),
    ("zset", "ZUNIONSTORE k 1 source"),
    ("zset", "ZRANGESTORE k source 0 -1"),
    ("zset", "GEOSEARCHSTORE k source FROMLONLAT 0 0 BYRADIUS 30000 km"),
    ("string", "BITOP NOT k source"),
    ("string", "COPY source k REPLACE"),
    # Uncompressed, the request itself would be too large.
    pytest.param("string", "RESTORE k 0 PAYLOAD REPLACE", marks=needs_liblzf),
]


@pytest.mark.parametrize(("kind", "write"), DERIVED)
def test_a_result_needs_room_beyond_the_value_that_it_replaces(kind: str, write: str) -> None:
    client = new_client()
    send(client, [SOURCES[kind], ("SET", "k", "old")])
    words = [client("DUMP", "source") if word == "PAYLOAD" else word for word in write.split()]
    client("CONFIG", "SET", "maxmemory", LIMIT)
    assert str(client(*words)).startswith('b"OOM')
    assert client("GET", "k") == b"old"
    client("CONFIG", "SET", "maxmemory", 0)
    client(*words)
    client("CONFIG", "SET", "maxmemory", client.node.memory.used_bytes() + 100_000)
    assert "OOM" not in str(client(*words))


@pytest.mark.parametrize(
    ("reserve", "insert"),
    [("BF.RESERVE k 0.01 100 EXPANSION 32768", "BF"), ("CF.RESERVE k 64 EXPANSION 32768", "CF")],
)
def test_a_filter_does_not_grow_without_room(reserve: str, insert: str) -> None:
    client, replica = cache("noeviction"), new_client()
    client.engine.feeds.append(Listener(lambda sent: [replica(*argv) for _, argv in sent]))
    client.engine.update_observers()
    client(*reserve.split())
    results = client(f"{insert}.INSERT", "k", "ITEMS", *range(200))
    assert str(results[-1]).startswith('b"OOM')
    assert usage(client) < 1
    assert replica("DUMP", "k") == client("DUMP", "k")


@pytest.mark.parametrize("family", ["BF", "CF"])
def test_the_header_of_a_filter_needs_memory_for_its_tables(family: str) -> None:
    source = new_client()
    source(f"{family}.INSERT", "k", "CAPACITY", 2_000_000, "ITEMS", "a")
    header = source(f"{family}.SCANDUMP", "k", 0)
    assert cache("noeviction")(f"{family}.LOADCHUNK", "k", *header).startswith(b"OOM")


TEXT = '"' + "x" * 10_000 + '"'
COPYING = {
    "SET": ("k", "$.*.text", TEXT),
    "MERGE": ("k", "$.*.text", TEXT),
    "STRAPPEND": ("k", "$.*.text", TEXT),
    "ARRAPPEND": ("k", "$.*.list", TEXT),
    "ARRINSERT": ("k", "$.*.list", 0, TEXT),
    "MSET": [word for at in range(100) for word in ("k", f"$[{at}].list", str([{}] * 150))],
}


@pytest.mark.parametrize("name", COPYING)
def test_a_json_write_needs_memory_for_all_its_targets(name: str) -> None:
    client = cache("noeviction")
    client("JSON.SET", "k", "$", json.dumps([{"text": "", "list": []}] * 100))
    before = client("JSON.GET", "k")
    assert str(client(f"JSON.{name}", *COPYING[name])).startswith('b"OOM')
    assert client("JSON.GET", "k") == before


def test_json_values_need_no_room_to_replace_their_like() -> None:
    client = new_client(maxmemory=LIMIT)
    client("JSON.SET", "k", "$", str([0] * 75))
    assert [client("JSON.SET", "k", "$.*", TEXT) for _ in range(2)] == [b"OK", b"OK"]


def test_a_projection_needs_room() -> None:
    pytest.importorskip("numpy")
    client = cache("noeviction")
    assert str(client("VADD", "k", "REDUCE", 500, "FP32", bytes(4000), "a")).startswith('b"OOM')
    assert client("EXISTS", "k") == 0


def test_a_document_is_judged_by_its_parsed_size() -> None:
    client = cache("noeviction")
    assert client("JSON.SET", "k", "$", str([{}] * 20_000)).startswith(b"OOM")


@pytest.mark.parametrize(
    ("policy", "write"),
    [
        ("volatile-lru", ("EVAL", "redis.call('SET', 'k', string.rep('x', 1200000))", 0)),
        ("volatile-lru", ("ZADD", "k", *(word for at in range(8000) for word in (1, f"m{at}")))),
        ("allkeys-lru", ("WATCH", HUGE)),
    ],
    ids=["a script", "small members", "no data"],
)
def test_nothing_is_evicted_if_that_cannot_reach_the_limit(policy: str, write: Any) -> None:
    client = cache(policy)
    other = client.another()
    send(client, [write])
    other.tick(200)
    assert other("SET", "new", "v").startswith(b"OOM")
    send(client, [("DEL", "k"), ("UNWATCH",)])
    assert (other("SET", "new", "v"), other("DBSIZE")) == (b"OK", KEYS + 1)


def test_the_garbage_of_a_script_costs_no_keys() -> None:
    client = cache()
    assert client("EVAL", "return #string.rep('x', 300000)", 0) == 300_000
    client.tick(200)
    client.engine.cron()
    assert (client("SET", "k", "v"), client("DBSIZE")) == (b"OK", KEYS + 1)


def test_keys_without_a_ttl_make_no_room_under_a_volatile_policy() -> None:
    client = new_client(maxmemory=LIMIT, maxmemory_policy="volatile-lru")
    send(client, [("SET", "kept", "x" * 400_000), ("SET", "cached", "x" * 200_000, "EX", 1000)])
    assert send(client, [("SET", "k", "x" * 600_000)])[0].startswith(b"OOM")
    assert client("DBSIZE") == 2
    assert send(client, [("SET", "k", "x" * 400_000)]) == [b"OK"]
    assert client("KEYS", "*") == [b"kept", b"k"]


@pytest.mark.parametrize("command", ["SET", "RPUSH"])
def test_a_value_that_turns_out_too_large_is_evicted_alone(command: str) -> None:
    client = cache()
    client("EVAL", f"redis.call('{command}', 'k', string.rep('x', 1200000))", 0)
    assert (client("EXISTS", "k"), client("DBSIZE")) == (0, KEYS)


@pytest.mark.usefixtures("slow_clock")
@pytest.mark.parametrize("is_script", [True, False], ids=["scripts", "large values"])
def test_long_writes_do_not_outrun_eviction(is_script: bool) -> None:
    client = cache()
    client.clock.step_us = 1000
    script = "for i = 1, 500 do redis.call('SET', ARGV[1] .. ':' .. i, 'v') end"
    for at in range(20):
        client(*(("EVAL", script, 0, at) if is_script else ("SET", f"k{at}", "x" * 150_000)))
        assert usage(client) < 1.5


@pytest.mark.usefixtures("slow_clock")
def test_a_lowered_limit_is_reached_in_steps() -> None:
    client = cache()
    client.clock.step_us = 300
    client("CONFIG", "SET", "maxmemory", LIMIT // 4)
    assert client("SET", "k", "v") == b"OK"
    assert usage(client) > 2


@pytest.mark.usefixtures("slow_clock")
def test_no_write_waits_for_the_measurement() -> None:
    client = cache()
    client("CONFIG", "SET", "maxmemory", 0)
    client.clock.step_us = 10_000
    requests = [("CONFIG", "SET", "maxmemory", "1gb"), *[("INCR", f"k{at}") for at in range(9)]]
    data = b"".join(encode_command(to_argv(each)) for each in requests)
    assert client.raw(data) == b"+OK\r\n" + b":1\r\n" * 9
    assert client.node.evictor.is_measuring


@pytest.mark.usefixtures("slow_clock")
@pytest.mark.parametrize("documents", [10, 50])
def test_search_stays_near_the_limit(documents: int) -> None:
    pytest.importorskip("lark")
    client, rng = new_client(maxmemory=LIMIT), Random(1)
    client("FT.CREATE", "i", "SCHEMA", "t", "TEXT")
    client.clock.step_us = 4000
    stored = 0
    for at in range(12):
        texts = [" ".join(f"w{rng.random()}" for _ in range(15)) for _ in range(documents)]
        writes = [("HSET", f"{at}:{each}", "t", text) for each, text in enumerate(texts)]
        reply = send(client, [("MULTI",), *writes, ("EXEC",)])[-1]
        stored += documents if isinstance(reply, list) else 0
    client.clock.step_us = 0
    assert client("FT.SEARCH", "i", "*", "LIMIT", 0, 0) == [stored]
    assert 0.7 < usage(client) < 1.5


@pytest.mark.parametrize("cure", ["a higher limit", "fewer keys"])
@pytest.mark.parametrize("is_index_first", [True, False], ids=["a transaction", "existing keys"])
def test_an_index_waits_for_room(is_index_first: bool, cure: str) -> None:
    pytest.importorskip("lark")
    client, rng = new_client(maxmemory=LIMIT), Random(1)
    texts = [" ".join(f"w{rng.getrandbits(40)}" for _ in range(30)) for _ in range(400)]
    writes = [("MULTI",), *[("HSET", at, "t", text) for at, text in enumerate(texts)], ("EXEC",)]
    create = [("FT.CREATE", "i", "SCHEMA", "t", "TEXT")]
    send(client, create + writes if is_index_first else writes + create)
    reply = client("FT.SEARCH", "i", "*", "LIMIT", 0, 0)
    assert usage(client) < 1.5
    assert reply.startswith(b"OOM")
    if cure == "fewer keys":
        client("DEL", *range(350))
    else:
        client("CONFIG", "SET", "maxmemory", 20 * LIMIT)
    assert client("FT.SEARCH", "i", "*", "LIMIT", 0, 0) == [client("DBSIZE")]


@pytest.mark.parametrize(
    ("add", "pick"),
    [("SADD k a", "SRANDMEMBER"), ("HSET k a 1", "HRANDFIELD"), ("ZADD k 1 a", "ZRANDMEMBER")],
)
def test_random_members_have_a_limit(add: str, pick: str, monkeypatch: pytest.MonkeyPatch) -> None:
    client = new_client()
    client(*add.split())
    assert client(pick, "k", -PICKS_MAX - 1).endswith(b"cannot be less than -1000000")
    assert client(pick, "k", 2**62) == [b"a"]
    monkeypatch.setattr("pyredis.engine.limits.PICKS_MAX", 3)
    assert client(pick, "k", -3) == [b"a"] * 3


# The memory of the process

PADDING = ["SETRANGE {} 9000 x", "SETBIT {} 72000 1", "BITFIELD {} SET u8 72000 1"]


@pytest.mark.parametrize("key", ["missing", "fixed", "edited"])
@pytest.mark.parametrize("write", PADDING)
def test_a_failed_allocation_changes_nothing(
    write: str, key: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail_midway(buffer: bytearray, offset: int, data: bytes) -> None:
        overwrite(buffer, offset, data[:100])
        if len(data) > 100:
            raise MemoryError

    client = new_client()
    send(client, [("SET", "fixed", "v"), ("SETRANGE", "edited", 0, "v")])
    before = client("MGET", "missing", "fixed", "edited")
    monkeypatch.setattr("pyredis.commands.data.strings.overwrite", fail_midway)
    words = write.format(key).split()
    assert client(*words).startswith(b"OOM")
    assert client("EVAL", "return redis.call(unpack(ARGV))", 0, *words).startswith(b"OOM")
    assert client("MGET", "missing", "fixed", "edited") == before


def test_a_copy_that_fails_keeps_the_destination(monkeypatch: pytest.MonkeyPatch) -> None:
    client = new_client()
    send(client, [("XADD", "source", "*", "a", "b"), ("SET", "k", "v")])
    monkeypatch.setattr(
        "pyredis.data.structures.streams.Stream.copy", Mock(side_effect=MemoryError)
    )
    assert client("COPY", "source", "k", "REPLACE").startswith(b"OOM")
    assert client("GET", "k") == b"v"


def test_numpy_on_an_old_processor_gives_its_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    failures = [RuntimeError("needs\n(X86_V2)"), ImportError("cannot load module more than once")]
    monkeypatch.setattr(numerics, "load", Mock(side_effect=failures))
    first_import = cache_of(numerics._module_or_problem.__wrapped__)
    monkeypatch.setattr(numerics, "_module_or_problem", first_import)
    client = new_client()
    create = "FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2".split()
    for _ in range(2):
        assert client(*create).endswith(b"numpy on the server: needs (X86_V2)")


def test_writes_are_refused_while_the_system_has_no_reserve() -> None:
    client = new_client()
    client("SET", "k", "v")
    client.engine.host.can_allocate = lambda size_bytes: False
    client.engine.cron()
    assert b"system grants" in client("SET", "other", "v")
    assert (client("GET", "k"), client("DEL", "k")) == (b"v", 1)
    del client.engine.host.can_allocate
    client.engine.cron()
    assert client("SET", "other", "v") == b"OK"


def address_space_bytes(server: PyredisProcess) -> int:
    pages = int(Path(f"/proc/{server.process.pid}/statm").read_bytes().split()[0])
    return pages * pytest.importorskip("resource").getpagesize()


def limit_growth(server: PyredisProcess, growth_bytes: int) -> None:
    resource, pid = pytest.importorskip("resource"), server.process.pid
    size_bytes = address_space_bytes(server) + growth_bytes
    resource.prlimit(pid, resource.RLIMIT_AS, (size_bytes, size_bytes))


@pytest.fixture
def limited(tmp_path: Path) -> Iterator[PyredisProcess]:
    """A server with an AOF, whose address space may grow by 200 MB, and whose cron is rare."""
    server = PyredisProcess("--dir", str(tmp_path), "--appendonly", "yes", "--hz", "1")
    assert server.client()("SET", "first", "v") == b"OK"
    limit_growth(server, 200_000_000)
    yield server
    server.close()


@pytest.mark.slow
@pytest.mark.linux("limits the address space of another process")
@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("SET", [b"x" * 100_000]),
        ("SET", [b"x" * 10_000]),
        ("SETRANGE", [300_000, "x"]),
        ("SETRANGE", [10_000, "x"]),
    ],
)
def test_a_process_without_memory_refuses_writes_and_goes_on(limited, name, arguments):
    client = limited.client()
    assert client("SETRANGE", "k", 500_000_000, "x").startswith(b"OOM")
    assert client("SET", "k", b"x" * 70_000_000).startswith(b"OOM")
    stored = 0
    while (reply := client(name, stored, *arguments)) == b"OK" or isinstance(reply, int):
        stored += 1
    assert reply.startswith(b"OOM")
    assert client("DBSIZE") == stored + 1
    assert stored * client("STRLEN", 0) > 50_000_000


@pytest.mark.slow
@pytest.mark.linux("limits the address space of another process")
@pytest.mark.parametrize(
    ("first_use", "room_mb"),
    [
        ("VADD v VALUES 1 1 a", 50),
        ("FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2", 50),
        ("FT._LIST", 1),
        ("EVAL return 0", 0),
    ],
)
def test_an_import_without_memory_is_refused_and_tried_again(first_use: str, room_mb: int) -> None:
    resource = pytest.importorskip("resource")
    with closing(PyredisProcess()) as server:
        client, pid = server.client(), server.process.pid
        assert client("PING") == b"PONG"
        limit_bytes = address_space_bytes(server) + (room_mb << 20)
        before = resource.getrlimit(resource.RLIMIT_AS)
        resource.prlimit(pid, resource.RLIMIT_AS, (limit_bytes, before[1]))
        assert client(*first_use.split()).startswith(b"OOM")
        resource.prlimit(pid, resource.RLIMIT_AS, before)
        assert client(*first_use.split()) in (1, b"OK", [], None)


@pytest.mark.slow
@pytest.mark.linux("reads the address space of another process")
def test_the_first_background_fsync_needs_no_more_than_the_reserve(tmp_path):
    with closing(PyredisProcess("--dir", str(tmp_path), "--appendonly", "yes")) as server:
        client = server.client()
        before_bytes = address_space_bytes(server)
        client("SET", "k", "v")
        assert client("WAITAOF", 1, 0, 0) == [1, 0]
        assert address_space_bytes(server) - before_bytes < 16 << 20


@pytest.mark.slow
@pytest.mark.linux("limits the address space of another process")
@pytest.mark.parametrize("is_index", [False, True])
def test_a_search_for_vectors_needs_no_more_than_the_reserve(limited, is_index):
    """For a product of a matrix, OpenBLAS maps 32 MB, and ends the process if that fails."""
    client, vector = limited.client(), b"\1" * 256
    schema = "SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 64 DISTANCE_METRIC L2".split()
    if is_index:
        client("FT.CREATE", "items", *schema)
        for name in range(600):
            client("HSET", name, "v", vector)
        search = ["FT.SEARCH", "items", "*=>[KNN 1 @v $q]", "PARAMS", 2, "q", vector, "DIALECT", 2]
    else:
        for name in range(600):
            client("VADD", "items", "FP32", vector, name)
        search = ["VSIM", "items", "FP32", vector]
    limit_growth(limited, 16_000_000)
    assert b"0" in client(*search)
