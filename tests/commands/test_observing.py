"""HOTKEYS and COMMANDLOG, which observe calls only while they are turned on."""

import random
from typing import Any

import pytest

from pyredis.engine.hot_keys import HeavyHitters
from tests.support import DifferentialClient, EngineClient, new_client


def report(client: EngineClient) -> dict[bytes, Any]:
    [flat] = client("HOTKEYS", "GET")
    return dict(zip(flat[::2], flat[1::2], strict=True))


def test_hotkeys_attributes_traffic_to_keys(client: EngineClient) -> None:
    assert client("HOTKEYS", "GET") is None
    other = client.another()
    client("HOTKEYS", "START", "METRICS", 2, "CPU", "NET", "COUNT", 2)
    other.raw(b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n" * 100)  # 20 bytes, and 5 in the reply
    for request in ("MULTI", "GET b", "GET b", "EXEC", "GET c"):
        other(*request.split())
    assert report(client)[b"by-net-bytes"] == [b"a", 2500, b"b", 50]
    assert client("HOTKEYS", "RESET").startswith(b"ERR hotkey tracking session in progress")
    client("HOTKEYS", "STOP")
    assert not other.session.is_special, "the hot path is used again"
    other("GET", "a")
    assert report(client)[b"total-net-bytes"] == 2575
    client("HOTKEYS", "RESET")
    assert client("HOTKEYS", "GET") is None


@pytest.mark.parametrize(
    "options",
    [
        *("OTHER 1", "COUNT", "DURATION", "SAMPLE", "SLOTS", "SLOTS 1 0"),
        *("COUNT 0", "COUNT 65", "SAMPLE 0"),
    ],
)
def test_hotkeys_refuses_options_as_redis_does(both: DifferentialClient, options: str) -> None:
    assert both("HOTKEYS", "START", "METRICS", 1, "CPU", *options.split()).startswith(b"ERR ")
    assert both("HOTKEYS", "GET") is None


def test_hotkeys_stops_after_its_duration(client: EngineClient) -> None:
    client("HOTKEYS", "START", "METRICS", 1, "NET", "DURATION", 2)
    client.tick(3000)
    client("GET", "a")
    assert not client.session.is_special
    found = report(client)
    assert (found[b"collection-duration-ms"], found[b"by-net-bytes"]) == (2000, [])


def test_a_key_that_becomes_hot_late_is_found_among_many() -> None:
    hitters, rng = HeavyHitters(), random.Random(1)
    for number in range(30_000):
        hitters.add(b"%d" % rng.randrange(10**6), 1)
        if number >= 20_000 and number % 100 == 0:
            hitters.add(b"hot", 1)
    assert hitters.top(1) == [(b"hot", 100)]


def test_commandlog_records_large_requests_and_replies() -> None:
    client = new_client(commandlog_request_larger_than=200, slowlog_entry_max_string_len=3)
    client("SET", "a", "x" * 200)
    client("GET", "a")
    client("CONFIG", "SET", "commandlog-reply-larger-than", 200)
    client("GET", "a")
    [request], [reply] = (
        client("COMMANDLOG", "GET", -1, f"large-{x}") for x in ("request", "reply")
    )
    assert request[2:4] == [228, [b"SET", b"a", b"xxx... (197 more bytes)"]]
    assert reply[2:4] == [208, [b"GET", b"a"]]
    client("COMMANDLOG", "RESET", "large-request")
    assert client("COMMANDLOG", "LEN", "large-request") == 0


def test_the_slow_log_of_commandlog_is_that_of_slowlog() -> None:
    client = new_client(commandlog_execution_slower_than=0, slowlog_entry_max_argc=2)
    client("MGET", "a", "b")
    assert client("COMMANDLOG", "GET", 1, "slow")[0][3] == [b"MGET", b"... (2 more arguments)"]
    assert client("SLOWLOG", "LEN") == 2


def test_heavy_hitters_keep_2048_keys_and_then_the_upper_half() -> None:
    hitters = HeavyHitters()
    for weight in range(1, 2049):
        hitters.add(b"%d" % weight, weight)
    assert len(hitters.top(9999)) == 2048
    hitters.add(b"new", 1)
    assert hitters.top(9999)[-2:] == [(b"1025", 1025), (b"new", 1)]
