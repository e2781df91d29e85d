"""The limits, timeouts and periods of a server, each on both sides of its boundary."""

from __future__ import annotations

import itertools

import pytest

from pyredis.engine.hot_keys import HeavyHitters
from pyredis.engine.limits import check_output
from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, new_client
from tests.support.simserver import SimServer

beyond_or_not = pytest.mark.parametrize("beyond", [0, 1])


@beyond_or_not
@pytest.mark.parametrize(
    ("settings", "size", "wait_ms"),
    [
        ({"client_output_buffer_limit": "normal 100 0 0"}, 100, None),
        ({"client_output_buffer_limit": "normal 0 100 0"}, 100, 1),
        ({"client_output_buffer_limit": "normal 0 100 2"}, None, 2000),
        ({"client_output_buffer_limit": "normal 1mb 0 0", "requirepass": "x"}, 17 * 1024, None),
    ],
)
def test_output_limits(
    settings: dict[str, str], size: int | None, wait_ms: int | None, beyond: int
) -> None:
    client = new_client(**settings)
    client.session.unsent_bytes = 101 if size is None else size + beyond
    check_output(client.engine, client.session)
    if wait_ms is not None:
        client.tick(wait_ms + beyond if size is None else wait_ms)
        check_output(client.engine, client.session)
    assert bool(client.session.closing) == beyond
    assert client.engine.stats.output_limit_disconnections == beyond


@beyond_or_not
def test_an_attack_is_logged_once_a_minute(client: EngineClient, beyond: int) -> None:
    lines: list[str] = []
    client.engine.log = lambda level, text: lines.append(text)
    for pause_ms in (0, 59_999 + beyond):
        client.tick(pause_ms)
        assert client.another().raw(b"PING\r\nPOST /\r\n") == b""
    assert len(lines) == 1 + beyond


@beyond_or_not
@pytest.mark.parametrize("by_time", [False, True])
def test_denials_merge_within_a_minute_and_ten_entries(
    client: EngineClient, by_time: bool, beyond: int
) -> None:
    client("AUTH", "repeated", "x")
    for number in range(0 if by_time else 9 + beyond):
        client("AUTH", number, "x")
    client.tick(60_000 + beyond if by_time else 0)
    client("AUTH", "repeated", "x")
    assert client("ACL", "LOG", 1)[0][:2] == [b"count", 2 - beyond]


def test_errors_quote_128_bytes_of_a_request(client: EngineClient) -> None:
    long, start = b"x" * 129, b"ERR unknown command 'a', with args beginning with: "
    assert client(long) == b"ERR unknown command '%b'" % long[:128]
    assert client("ACL", long) == b"ERR unknown subcommand '%b'. Try ACL HELP." % long[:128]
    assert client("a", long[:124], "bc") == start + b"'%b' 'b' " % long[:124]
    assert client("a", long[:125], "bc") == start + b"'%b' " % long[:125]


@pytest.mark.parametrize(
    ("here", "there"), list(itertools.product(("missing", "expired", "live"), repeat=2))
)
def test_swapdb_fails_a_transaction_only_if_a_live_key_comes_or_goes(
    client: EngineClient, here: str, there: str
) -> None:
    client.engine.expire.enabled = False
    for index, state in ((1, there), (0, here)):
        client("SELECT", index)
        if state != "missing":
            client("SET", "k", 1, "PX", 1 if state == "expired" else 1000)
    client.tick(2)
    client("WATCH", "k")
    client.another()("SWAPDB", 0, 1)
    client("MULTI")
    assert (client.raw(b"EXEC\r\n") == b"*-1\r\n") == ("live" in (here, there))


def test_failed_rewrites_back_off_from_the_third_up_to_an_hour() -> None:
    server = SimServer(SimDisk(), auto_aof_rewrite_min_size=1)
    server("SET", "k", "x" * 1000)

    def starts_after(duration_ms: int) -> bool:
        before = len(server.children.jobs)
        server.tick(duration_ms)
        return len(server.children.jobs) > before

    assert starts_after(0)
    for minutes in (0, 0, 1, 2, 4, 8, 16, 32, 60, 60):
        server.children.finish(signal=9)
        if minutes:
            assert [starts_after(ms) for ms in (0, 0, 60_000 * minutes - 1)] == [False] * 3
        assert starts_after(1) or (not minutes and starts_after(0))


def test_heavy_hitters_keep_2048_keys_and_then_the_upper_half() -> None:
    hitters = HeavyHitters()
    for weight in range(1, 2049):
        hitters.add(b"%d" % weight, weight)
    assert len(hitters.top(9999)) == 2048
    hitters.add(b"new", 1)
    assert hitters.top(9999)[-2:] == [(b"1025", 1025), (b"new", 1)]
