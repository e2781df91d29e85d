"""Client memory accounting, and eviction of the largest clients at maxmemory-clients."""

import re
import tracemalloc

import pytest

from pyredis.engine.client_memory import bucket, limit_of
from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, new_client, to_argv
from tests.support.group import Group
from tests.support.lines import connect, cron, run

MB = 1 << 20
GET_K = "return redis.call('GET', 'k')"


def send_incomplete(client: EngineClient, size_bytes: int) -> None:
    """Send only the first ``size_bytes`` of the value of a large SET."""
    head = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n" % (4 * MB)
    client.engine.feed(client.session, head + b"x" * size_bytes)


def holding(client: EngineClient, size_bytes: int) -> EngineClient:
    """Return a new client whose query buffer holds about ``size_bytes``."""
    other = client.another()
    send_incomplete(other, size_bytes)
    return other


def test_limit_is_derived_from_the_settings() -> None:
    assert limit_of(0, 1 << 30) == 0
    assert limit_of(5 * MB, 0) == 5 * MB
    assert limit_of(-10, 100 * MB) == 10 * MB
    assert limit_of(-10, 0) == 0
    assert limit_of(1, 0) == limit_of(-1, 100) == 128 * 1024


def test_buckets_are_powers_of_two() -> None:
    assert bucket(0) == bucket(32_767) == 15
    assert bucket(32_768) == 16
    assert bucket(40_000) == bucket(60_000)
    assert bucket(1 << 40) == bucket(1 << 33) == 33


@pytest.mark.parametrize("request_", [("GET", "k"), ("MGET", "k"), ("EVAL", GET_K, 0)])
def test_nobody_is_evicted_for_a_reply_that_exceeds_the_output_limit(
    request_: tuple[object, ...],
) -> None:
    client = new_client(maxmemory_clients=4 * MB, client_output_buffer_limit=f"normal {MB} 0 0")
    client("SETRANGE", "k", 3 * MB // 2, "x")
    bystander = holding(client, 3 * MB)
    client.tick()
    client.send(*request_)
    bystander.tick()
    assert (client.session.closing, bystander.session.closing) == ("now", "")


def test_the_size_of_a_client_does_not_depend_on_how_its_input_was_divided() -> None:
    client = new_client()
    at_once, in_pieces = holding(client, MB), holding(client, 0)
    for _ in range(64):
        client.engine.feed(in_pieces.session, b"x" * (MB // 64))
    sizes = at_once.session.memory_bytes(), in_pieces.session.memory_bytes()
    assert sizes[0] == pytest.approx(sizes[1], rel=0.001)


def test_a_limit_that_is_the_sum_of_the_listed_sizes_evicts_nobody() -> None:
    client = new_client()
    other = holding(client, MB)
    sizes = re.findall(rb"tot-mem=(\d+)", client("CLIENT", "LIST"))
    client("CLIENT", "NO-EVICT", "ON")
    client.engine.config.set([("maxmemory-clients", str(sum(map(int, sizes))))])
    client.tick()
    assert other.session.closing == ""


@pytest.mark.parametrize(("reply_bytes", "closing"), [(15_000, ""), (18_000, "now")])
def test_only_a_long_reply_evicts_another_client(reply_bytes: int, closing: str) -> None:
    client = new_client(maxmemory_clients=4 * MB)
    client("SETRANGE", "k", reply_bytes, "x")
    bystander = holding(client, MB)
    limit_bytes = client.engine.client_memory.measure_all() + 100
    client("CONFIG", "SET", "maxmemory-clients", limit_bytes)
    client("GET", "k")
    assert bystander.session.closing == closing


def test_largest_client_is_evicted() -> None:
    client = new_client()
    lines: list[str] = []
    client.engine.log = lambda level, text: lines.append(f"{level} {text}")
    small = holding(client, 200_000)
    large = holding(client, 900_000)
    client("CONFIG", "SET", "maxmemory-clients", 800_000)
    client.tick()
    assert large.session.closing == "now"
    assert small.session.closing == client.session.closing == ""
    assert large.session in client.engine.take_closing()
    assert lines[0].startswith(f"notice Evicting client: id={large.session.id} addr=")
    assert b"evicted_clients:1" in client("INFO", "stats")
    assert client.engine.client_memory.total < 800_000


def test_no_evict_clients_still_count_toward_the_total() -> None:
    client = new_client()
    lines: list[str] = []
    client.engine.log = lambda level, text: lines.append(f"{level} {text}")
    spared = client.another()
    spared("CLIENT", "NO-EVICT", "ON")
    client("CONFIG", "SET", "maxmemory-clients", 300_000)
    send_incomplete(spared, 500_000)
    client.tick()
    assert spared.session.closing == ""
    assert client.session.closing == "now"
    assert lines[-1] == "warning Over client maxmemory after evicting all evictable clients"


def test_limit_can_be_a_percentage_of_maxmemory() -> None:
    client = new_client(maxmemory="20mb", maxmemory_clients="5%")
    memory = client.engine.client_memory
    assert memory.limit_bytes == MB
    smaller = holding(client, 500_000)
    client.tick()
    assert 500_000 < memory.total < MB
    larger = holding(client, 600_000)
    client.tick()
    assert larger.session.closing == "now"
    assert smaller.session.closing == ""
    assert memory.total < MB


def test_output_buffers_count_toward_the_limit() -> None:
    client = new_client(maxmemory_clients="1mb")
    other = client.another()
    client("SET", "k", "x" * 700_000)
    for _ in range(2):
        other.send("GET", "k")  # the reply is never read
    client.engine.take_output()
    client.tick()
    assert other.session.closing == "now"


@pytest.mark.parametrize("setting", ["maxmemory", "maxmemory-clients"])
def test_total_is_updated_and_released(client: EngineClient, setting: str) -> None:
    memory = client.engine.client_memory
    assert not memory.on
    others = [client.another() for _ in range(20)]
    client("CONFIG", "SET", setting, "1gb")
    assert memory.on
    for _ in range(5):
        client.engine.begin_batch()
        client.engine.cron()
    sessions = client.engine.sessions.values()
    assert memory.total == sum(memory.sizes.values())
    assert set(memory.sizes) == set(sessions)
    for other in others:
        client.engine.disconnect(other.session)
    assert set(memory.sizes) == {client.session}
    assert memory.total == memory.sizes[client.session]
    client("CONFIG", "SET", setting, 0)
    assert not memory.on


def test_large_request_counts_until_it_has_run() -> None:
    client = new_client(maxmemory_clients="1mb")
    other = client.another()
    assert other("SET", "k", "x" * 900_000) == b"OK"
    assert other("STRLEN", "k") == 900_000
    other.send("SET", "k", "y" * 1_100_000)
    assert other.session.closing == "now"
    assert client("GETRANGE", "k", 0, 1) == b"xx", "the request was not executed"


def wire(*words: str) -> bytes:
    return encode_command(to_argv(words))


NAMES = [f"{number:05}" for number in range(4000)]
PREFIXES = [word for name in NAMES for word in ("PREFIX", name)]
INPUTS = {
    "many queued commands": wire("MULTI") + wire("PING") * 4000,
    "a long queued command": wire("MULTI") + wire("DEL", *NAMES),
    "watched keys": wire("WATCH", *NAMES),
    "awaited keys": wire("BLPOP", *NAMES, "0"),
    "channels": wire("SUBSCRIBE", *NAMES),
    "patterns": wire("PSUBSCRIBE", *NAMES),
    "shard channels": wire("SSUBSCRIBE", *NAMES),
    "tracked prefixes": wire("CLIENT", "TRACKING", "ON", "BCAST", *PREFIXES),
    "a name": wire("CLIENT", "SETNAME", "n" * 100_000),
    "a library name": wire("CLIENT", "SETINFO", "LIB-NAME", "n" * 100_000),
    "unread replies": wire("ECHO", "ab") * 4000,
    "an incomplete request": wire("DEL", *NAMES)[:-3],
}
"""For each kind of state that a client can hold, the input that creates much of it."""


@pytest.mark.slow
@pytest.mark.parametrize("state", INPUTS)
def test_per_client_state_counts_toward_its_memory(state: str) -> None:
    """The memory estimate for a client's state is within a factor of two of the real size.

    Counting only the bytes of its strings would give a tenth or less.
    """
    client = new_client()
    before = client.session.memory_bytes()
    tracemalloc.start()
    try:
        client.engine.feed(client.session, INPUTS[state])
        if state != "unread replies":
            client.take()
        allocated, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    counted = client.session.memory_bytes() - before
    assert allocated / 2 < counted < allocated * 2
    client.engine.disconnect(client.session)
    assert client.session.names_bytes == 0


def test_long_transaction_queue_evicts_its_client() -> None:
    client = new_client(maxmemory_clients="1mb")
    other = client.another()
    other("MULTI")
    for _ in range(5):
        other.raw(b"PING\r\n" * 2000)
    client.tick()
    assert other.session.closing == "now"


def test_incomplete_requests_evict_no_keys() -> None:
    client = new_client(maxmemory="8mb", maxmemory_policy="allkeys-lru")
    for number in range(50):
        client("SETRANGE", number, 100_000, "x")
    assert client("DBSIZE") == 50
    others = [holding(client, 900_000) for _ in range(4)]
    client.tick()
    assert client("DBSIZE") == 50
    assert not any(other.session.closing for other in others)


@pytest.mark.parametrize(("room_bytes", "is_evicted"), [(1, False), (0, True)])
def test_eviction_begins_when_the_total_reaches_the_limit(
    client: EngineClient, room_bytes: int, is_evicted: bool
) -> None:
    large = holding(client, 200_000)
    total_bytes = client.engine.client_memory.measure_all()
    client.engine.config.set([("maxmemory-clients", str(total_bytes + room_bytes))])
    client.tick()
    assert bool(large.session.closing) == is_evicted


def test_a_second_limit_does_not_count_memory_that_was_released_without_one() -> None:
    client = new_client(maxmemory_clients="1mb")
    other = connect(client, "MULTI")
    other("SET", "k", "x" * 500_000)
    run(client, "CONFIG SET maxmemory-clients 0")
    run(other, "DISCARD")
    run(client, "CONFIG SET maxmemory-clients 200kb", "PING")
    assert client.engine.take_closing() == []


def test_a_reply_that_has_been_sent_no_longer_counts() -> None:
    client = new_client(maxmemory_clients="200kb")
    run(client, "SETRANGE k 150000 x")
    for _ in range(3):
        connect(client, "GET k")
    assert client.engine.take_closing() == []


def test_the_small_inputs_of_many_clients_add_up() -> None:
    client = new_client(maxmemory_clients="128kb")
    for _ in range(14):
        holding(client, 10_000)
    cron(client)
    assert client.engine.take_closing()


def test_a_replica_is_not_evicted_as_a_client() -> None:
    primary, replica = Group().pair(maxmemory_clients="128kb")
    primary("EVAL", "redis.call('SET', 'k', string.rep('x', 200000))", 0)
    assert replica("STRLEN", "k") == 200_000
    assert (
        primary.info("stats")["evicted_clients"] == replica.info("stats")["evicted_clients"] == "0"
    )
