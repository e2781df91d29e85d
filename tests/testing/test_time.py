"""Time in ``pyredis.testing``: ``server.time``, and libraries that patch the clock."""

import asyncio
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from datetime import UTC, datetime, timedelta
from unittest import mock

import freezegun
import pytest
import redis
import time_machine

from pyredis.testing import FakeAsyncRedis, FakeRedis, Server, UsageError
from tests.testing.helpers import wait_until_blocked

START = datetime(2020, 1, 1, tzinfo=UTC)
Tick = Callable[[float], object]
Freezer = Callable[[], AbstractContextManager[Tick]]


@contextmanager
def with_freezegun() -> Iterator[Tick]:
    with freezegun.freeze_time(START) as clock:
        yield clock.tick


@contextmanager
def with_time_machine() -> Iterator[Tick]:
    with time_machine.travel(START, tick=False) as clock:
        yield clock.shift


@contextmanager
def with_mock() -> Iterator[Tick]:
    with mock.patch("time.time", return_value=START.timestamp()) as clock:
        yield lambda seconds: setattr(clock, "return_value", clock.return_value + seconds)


freezers = pytest.mark.parametrize("freeze", [with_freezegun, with_time_machine, with_mock])


@freezers
def test_keys_follow_a_patched_clock_and_timeouts_do_not(freeze: Freezer) -> None:
    with freeze() as tick:
        client = FakeRedis()
        client.set("key", 1, ex=10)
        assert client.time() == (START.timestamp(), 0)
        tick(10)
        assert client.pttl("key") == 0  # as in Redis, a key lives through its last millisecond
        tick(1)
        assert client.dbsize() == 0
        assert client.blpop("list", 0.01) is None
        assert asyncio.run(FakeAsyncRedis().blpop("list", 0.01)) is None


@freezers
def test_socket_clients_see_the_patched_clock(freeze: Freezer) -> None:
    with freeze() as tick, Server() as server, redis.Redis.from_url(server.url) as client:
        client.set("key", 1, ex=10)
        assert client.time() == (START.timestamp(), 0)
        assert client.blpop("list", 0.01) is None
        assert client.ttl("key") == 10
        tick(20)
        assert client.get("key") is None


def test_a_visit_to_the_future_without_a_command_expires_nothing() -> None:
    with Server(hz=500) as server:
        client = server.client()
        client.set("key", 1, ex=3600)
        with server._runtime.lock:
            ticks = []
            server._node.after_batch.append(lambda: ticks.append(None))
        with freezegun.freeze_time("2040-01-01"):
            ticks.clear()
            while len(ticks) < 3:
                time.sleep(0.001)
        assert client.get("key") == b"1"


@pytest.mark.parametrize("seconds", [0.9, 3600])
def test_a_jump_right_after_a_reply_or_a_disconnection_is_not_seen(seconds: float) -> None:
    with time_machine.travel(START, tick=False), Server() as server:
        client, other = server.client(), server.client()
        other.ping()
        client.set("key", 1, px=800)
        with time_machine.travel(START + timedelta(seconds=seconds), tick=False):
            other.close()
            while len(server._node.channels) > 1:
                time.sleep(0.001)
        assert client.get("key") == b"1"


@freezers
def test_keys_expire_actively_after_a_jump_back(freeze: Freezer) -> None:
    with Server(hz=1) as server:
        client = server.client()
        client.ping()
        with freeze() as tick:
            client.set("key", 1, ex=60)
            client.hset("hash", "field", 1)
            client.hexpire("hash", 60, "field")
            tick(3600)
            assert (client.hlen("hash"), client.dbsize()) == (0, 0)


def test_the_server_takes_no_value_from_the_list_of_a_mock() -> None:
    with Server() as server, mock.patch("time.time", side_effect=[1, 2]):
        client = FakeRedis(server=server)
        client.set("key", 1, ex=10)
        server.time.advance(11)
        assert (client.get("key"), time.time(), time.time()) == (None, 1, 2)


def test_the_server_survives_a_clock_that_fails() -> None:
    with Server() as server, mock.patch("time.time", iter([]).__next__):
        assert FakeRedis(server=server).time()[0] > START.timestamp()


def test_closing_a_server_does_not_end_a_later_journey() -> None:
    server = Server()
    server.time.advance(days=1)
    with with_time_machine():
        server.close()
        assert time.time() == START.timestamp()
    assert not time_machine.escape_hatch.is_travelling()


@pytest.mark.slow
def test_the_import_may_happen_under_freezegun() -> None:
    program = (
        "import freezegun\n"
        "with freezegun.freeze_time('2020-01-01'):\n"
        "    from pyredis.testing import FakeRedis\n"
        "    client = FakeRedis()\n"
        "    client.blpop('list', 0.01)\n"
        "client.blpop('list', 0.01)\n"
        "assert 0 <= client.info()['uptime_in_seconds'] < 60\n"
    )
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)


def test_advance_moves_ttls_idle_times_and_stream_ids() -> None:
    with with_mock(), Server() as server:
        client = server.client()
        client.set("short", 1, ex=3599)
        client.set("long", 1, ex=7200)
        client.xgroup_create("stream", "group", mkstream=True)
        client.xadd("stream", {"n": 1})
        client.xreadgroup("group", "consumer", {"stream": ">"})
        server.time.advance(minutes=30)
        server.time.advance(timedelta(minutes=29), seconds=60)
        assert server.time.now() == START + timedelta(hours=1)
        assert 3599 <= client.object("idletime", "long") < 3700
        assert (client.exists("short"), client.ttl("long")) == (0, 3600)
        assert client.xadd("stream", {"n": 2}) == b"%d-0" % ((START.timestamp() + 3600) * 1000)
        assert len(client.xautoclaim("stream", "group", "other", 3_600_000)[1]) == 1


def test_advance_publishes_every_expiry_in_order() -> None:
    with Server(notify_keyspace_events="Ex") as server:
        client = server.client()
        with client.pipeline() as pipeline:
            for number in range(500):
                pipeline.set(f"kept:{number}", 1, ex=100_000)
            for seconds in (300, 100, 200):
                pipeline.set(seconds, 1, ex=seconds)
            pipeline.execute()
        listener = client.pubsub()
        listener.subscribe("__keyevent@0__:expired")
        listener.get_message(timeout=None)
        server.time.advance(hours=1)
        assert [listener.get_message(timeout=None)["data"] for _ in range(3)] == [
            b"100",
            b"200",
            b"300",
        ]


def test_advance_ends_blocking_commands_and_idle_connections() -> None:
    with Server(timeout=60) as server, ThreadPoolExecutor() as threads:
        client = server.client()
        popped = threads.submit(server.client(socket_timeout=None).blpop, "list", 3600)
        wait_until_blocked(client)
        before = client.client_id()
        server.time.advance(seconds=3601)
        assert popped.result() is None
        assert client.client_id() != before


@pytest.mark.parametrize("units", [{"seconds": -1}, {"years": 1}, {"seconds": "1"}])
def test_an_invalid_duration_is_refused(units: dict[str, float]) -> None:
    with Server() as server, pytest.raises(UsageError, match="duration"):
        server.time.advance(**units)
