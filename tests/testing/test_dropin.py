"""The fakeredis-compatible names: construction, sharing, and everything a client can do."""

import asyncio
import gc
import os
import signal
import socket
import subprocess
import sys
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import pytest
import redis
import redis.asyncio

from pyredis import testing
from pyredis.testing import (
    FakeAsyncRedis,
    FakeConnection,
    FakeRedis,
    FakeServer,
    FakeStrictRedis,
    TcpFakeServer,
    UsageError,
    aioredis,
)
from tests.testing.helpers import shares, wait_until_blocked

PROTOCOLS = [{}] if redis.VERSION < (5,) else [{"protocol": 2}, {"protocol": 3}]
EMULATED = "FakeRedis is emulating a connection error"


def pooled(**options: Any) -> redis.Redis:
    pool = redis.ConnectionPool(connection_class=FakeConnection, **options)
    return redis.Redis(connection_pool=pool)


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_commands_need_no_socket_thread_or_dns(protocol: dict[str, int]) -> None:
    threads = threading.active_count()
    with (
        mock.patch("socket.socket", side_effect=AssertionError),
        mock.patch("socket.getaddrinfo", side_effect=AssertionError),
    ):
        client = FakeStrictRedis("db.example.com", 1, 3, decode_responses=True, **protocol)
        client.flushall()
        client.hset("hash", mapping={"field": "x" * 100_000})
        assert client.hgetall("hash") == {"field": "x" * 100_000}
        assert client.pipeline().incr("n").incr("n").execute() == [1, 2]
        assert client.eval("return cjson.encode({redis.call('GET', KEYS[1])})", 1, "n") == '["2"]'
        assert client.info("keyspace")["db3"]["keys"] == 2
        with client.lock("lock", timeout=5):
            assert not client.lock("lock").acquire(blocking=False)
    assert isinstance(client, redis.Redis)
    assert threading.active_count() == threads


@pytest.mark.parametrize(
    ("first", "second", "expected"),
    [
        (FakeRedis, FakeRedis, False),
        (lambda: FakeRedis(port=1), lambda: FakeRedis(port=1), False),
        (lambda: FakeRedis("a"), lambda: FakeRedis(host="a", port=6379), True),
        (lambda: FakeRedis("a"), lambda: FakeRedis("b"), False),
        (lambda: FakeRedis("a"), lambda: FakeRedis("a", 1), False),
        (lambda: FakeRedis("a"), lambda: FakeRedis("a", db=1), False),
        (lambda: FakeRedis("a"), lambda: FakeRedis("a", version=6), False),
        (lambda: FakeRedis("a"), lambda: FakeRedis("a", server=FakeServer()), False),
        (lambda: FakeRedis("a"), lambda: FakeRedis.from_url("redis://a:6379/0"), True),
        (lambda: FakeRedis("a", ssl=True), lambda: FakeRedis.from_url("rediss://u:p@a"), True),
        (lambda: FakeRedis(unix_socket_path="/a"), lambda: FakeRedis.from_url("unix:///a"), True),
        (lambda: FakeRedis.from_url("unix:///b"), lambda: FakeRedis.from_url("unix:///a"), False),
        (lambda: FakeRedis("a"), lambda: pooled(host="a"), True),
        (pooled, pooled, True),
    ],
)
def test_sharing(
    first: Callable[[], redis.Redis], second: Callable[[], redis.Redis], expected: bool
) -> None:
    assert shares(first(), second()) is expected


def test_copied_connection_settings_reach_the_same_server() -> None:
    client = FakeRedis()
    pool = client.connection_pool
    settings = pool.connection_kwargs
    assert {"db": 0, "port": 6379, "decode_responses": False}.items() <= settings.items()
    assert shares(client, FakeRedis(**settings))
    assert shares(client, FakeRedis(settings["host"], settings["port"]))
    assert shares(client, pooled(**settings))


def test_a_server_without_clients_is_collected() -> None:
    client = FakeRedis()
    client.eval("return 1", 0)
    server = weakref.ref(client.connection_pool.make_connection().server)
    del client
    gc.collect()
    assert server() is None


def test_subclassing_patching_and_unknown_arguments() -> None:
    class Mine(FakeRedis):
        def __init__(self, prefix: str, **options: Any) -> None:
            super().__init__(**options)

    assert Mine("p", unknown=1, lua_modules={"cjson"}, single_connection_client=True).ping()
    with mock.patch("redis.Redis", FakeRedis):
        assert redis.Redis(host="production").ping()
        assert redis.Redis.from_url("redis://production", single_connection_client=True).ping()
    with pytest.raises(TypeError):
        FakeRedis("a", host="b")


@pytest.mark.parametrize("single", [False, True])
def test_a_disconnected_server_keeps_its_data(single: bool) -> None:
    server = FakeServer()
    client = FakeRedis(server=server, single_connection_client=single)
    client.set("key", 1)
    server.connected = False
    for _ in range(2):
        with pytest.raises(redis.ConnectionError, match=EMULATED):
            client.get("key")
    with pytest.raises(redis.ConnectionError, match=EMULATED):
        asyncio.run(FakeAsyncRedis(server=server).ping())
    server.connected = True
    assert client.get("key") == b"1"
    with pytest.raises(redis.ConnectionError, match=EMULATED):
        FakeRedis(connected=False).ping()


def test_an_unused_connection_survives_an_outage() -> None:
    server = FakeServer()
    client = FakeRedis(server=server)
    idle, active = client.pubsub(), client.pubsub()
    for listener in (idle, active):
        listener.subscribe("news")
        listener.get_message()
    server.connected = False
    with pytest.raises(redis.ConnectionError, match=EMULATED):
        active.get_message()
    server.connected = True
    client.publish("news", "hello")
    assert idle.get_message()["data"] == b"hello"


def test_a_disconnected_client_does_not_affect_later_ones() -> None:
    with pytest.raises(redis.ConnectionError, match=EMULATED):
        FakeRedis.from_url("redis://outage", connected=False).ping()
    assert FakeRedis.from_url("redis://outage").ping()


def test_shared_servers_can_be_looked_up_and_forgotten() -> None:
    client = FakeRedis("lookup")
    assert shares(client, FakeRedis(server=FakeServer.get_server("lookup:6379:redis:v7")))
    FakeServer._servers_map.clear()
    assert not shares(client, FakeRedis("lookup"))


def test_the_constructor_of_a_second_base_class_runs() -> None:
    class Counting(redis.Redis):
        def __init__(self, **options: Any) -> None:
            super().__init__(**options)
            self.incr("clients")

    class Fake(FakeRedis, Counting):
        pass

    assert Fake(decode_responses=True).get("clients") == "1"


def test_the_class_of_the_pool_can_be_chosen() -> None:
    options: dict[str, Any] = {"connection_pool_class": redis.BlockingConnectionPool}
    options["max_connections"] = 2
    for client in FakeRedis(**options), FakeRedis.from_url("redis://a", **options):
        assert isinstance(client.connection_pool, redis.BlockingConnectionPool)
        assert client.connection_pool.max_connections == 2
        assert client.ping()


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_any_password_is_accepted_until_one_is_configured(protocol: dict[str, int]) -> None:
    assert FakeRedis(username="app", password="production", **protocol).ping()
    assert asyncio.run(FakeAsyncRedis(password="production", **protocol).ping())
    server = FakeServer(config={b"requirepass": b"right"})
    assert FakeRedis(server=server, password="right", **protocol).ping()
    with pytest.raises(redis.RedisError, match="invalid username-password"):
        FakeRedis(server=server, password="wrong", **protocol).ping()


def test_users_are_read_from_the_acl_file(tmp_path: Any) -> None:
    path = tmp_path / "users.acl"
    assert FakeRedis(server=FakeServer(config={b"aclfile": bytes(path)})).acl_save()
    path.write_text("user app on >secret ~* +@all\n")
    server = FakeServer(config={b"aclfile": bytes(path)})
    assert FakeRedis(server=server, username="app", password="secret").acl_whoami() == "app"


def test_a_connection_does_not_read_the_version_of_the_client_again() -> None:
    FakeRedis().ping()
    with mock.patch("importlib.metadata.version", side_effect=AssertionError):
        assert FakeRedis.from_url("redis://a").ping()


def test_the_version_passes_checks_for_a_recent_fakeredis() -> None:
    assert [int(part) for part in testing.__version__.split(".")] >= [2, 40]


def test_an_invalid_configuration_is_reported_at_once() -> None:
    with pytest.raises(UsageError, match="no option or directive 'nonsense'"):
        FakeServer(config={"nonsense": 1})


def test_the_socket_timeout_applies_only_if_given() -> None:
    connection = FakeRedis.from_url("redis://a").connection_pool.make_connection()
    assert connection.socket_timeout is None
    assert FakeRedis().connection_pool.make_connection().socket_timeout is None
    with pytest.raises(redis.TimeoutError):
        FakeRedis(socket_timeout=0.01).blpop("list", 0)


def test_blocking_commands_time_out_and_are_woken_by_other_threads() -> None:
    client = FakeRedis()
    assert client.blpop("list", 0.01) is None
    with ThreadPoolExecutor() as threads:
        popped = threads.submit(client.blpop, "list", 0)
        wait_until_blocked(client)
        client.rpush("list", "x")
        assert tuple(popped.result()) == (b"list", b"x")


def test_threads_do_not_lose_updates() -> None:
    client = FakeRedis()
    with ThreadPoolExecutor(4) as threads:
        assert sorted(threads.map(client.incr, ["n"] * 400)) == list(range(1, 401))


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_pubsub_and_expiry_events(protocol: dict[str, int]) -> None:
    client = FakeRedis(**protocol)
    client.config_set("notify-keyspace-events", "Ex")
    listener = client.pubsub()
    listener.subscribe("news", "__keyevent@0__:expired")
    assert [listener.get_message()["type"] for _ in range(2)] == ["subscribe"] * 2
    assert listener.get_message() is None
    assert client.publish("news", "hello") == 1
    assert listener.get_message()["data"] == b"hello"
    client.set("key", 1, px=1)
    assert listener.get_message(timeout=30)["data"] == b"key"


def test_saving_needs_no_files(tmp_path: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    client = FakeRedis()
    client.set("key", 1)
    assert client.save()
    assert client.info()["rdb_changes_since_last_save"] == 0
    assert client.bgsave()
    assert not list(tmp_path.iterdir())


def test_closing_a_connection_inside_a_batch_is_deferred() -> None:
    server = FakeServer()
    client, other = FakeRedis(server=server), FakeRedis(server=server)
    other.ping()
    node = server.started_node()
    node.later(other.connection_pool.disconnect)  # as the garbage collector might
    assert len(client.client_list()) == 1


def test_a_finalizer_that_sends_a_command_does_not_deadlock() -> None:
    server = FakeServer()
    client, other = FakeRedis(server=server), FakeRedis(server=server)
    assert client.ping() == other.ping()
    server.started_node().later(pytest.raises, UsageError, lambda: other.set("key", 1))
    client.ping()
    assert client.get("key") == b"1"


def test_a_slow_script_can_be_killed_from_another_thread() -> None:
    client = FakeRedis(server=FakeServer(config={"busy-reply-threshold": 1}))
    other = FakeRedis(**client.connection_pool.connection_kwargs, single_connection_client=True)
    with ThreadPoolExecutor() as threads:
        script = threads.submit(client.eval, "while true do end", 0)
        with pytest.raises(redis.ResponseError, match="BUSY"):  # noqa: PT012
            while True:
                other.get("key")
        other.script_kill()
        with pytest.raises(redis.ResponseError, match="killed"):
            script.result()


@pytest.mark.unix("uses a timer signal")
def test_ctrl_c_ends_a_script_and_leaves_the_server_usable() -> None:
    client = FakeRedis()
    client.eval("return 1", 0)
    previous = signal.signal(signal.SIGVTALRM, signal.default_int_handler)
    try:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0.03)
        with pytest.raises(KeyboardInterrupt):
            client.eval("while true do pcall(redis.call, 'INCR', 'n') end", 0)
    finally:
        signal.signal(signal.SIGVTALRM, previous)
    assert client.eval("return redis.call('SET', 'n', 0)", 0) == b"OK"
    assert client.blpop("list", 0.001) is None


@pytest.mark.unix("forks")
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_has_a_working_copy() -> None:
    client = FakeRedis()
    client.set("n", 1)
    with ThreadPoolExecutor() as threads:
        threads.submit(client.blpop, "list", 0)
        wait_until_blocked(client)
        if (child := os.fork()) == 0:
            try:
                os._exit(client.incr("n"))
            finally:
                os._exit(99)
        client.rpush("list", "x")
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 2
    assert client.get("n") == b"1"


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_one_async_client_works_in_several_loops(protocol: dict[str, int]) -> None:
    client = aioredis.FakeRedis(server=aioredis.FakeServer(), **protocol)

    async def use() -> None:
        assert await client.blpop("list", 0.01) is None
        popped, _ = await asyncio.gather(client.blpop("list", 0), client.rpush("list", "x"))
        assert tuple(popped) == (b"list", b"x")
        async with client.pubsub() as listener:
            await listener.subscribe("news")
            assert (await listener.get_message(timeout=30))["type"] == "subscribe"
            assert await listener.get_message() is None
            await client.publish("news", "x" * 100_000)
            assert (await listener.get_message(timeout=30))["data"] == b"x" * 100_000

    for _ in range(2):
        asyncio.run(use())


def test_a_cancelled_blocking_command_takes_no_element() -> None:
    async def use() -> None:
        pool = redis.asyncio.ConnectionPool(
            connection_class=aioredis.FakeConnection, server=FakeServer()
        )
        client = redis.asyncio.Redis(connection_pool=pool)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(client.blpop("list", 0), 0.01)
        await client.rpush("list", "x")
        assert await client.llen("list") == 1

    asyncio.run(use())


def test_valkey_clients_raise_the_errors_of_valkey() -> None:
    valkey = pytest.importorskip("valkey")
    server = FakeServer(server_type="valkey")
    client = testing.FakeStrictValkey(server=server, password="production")
    assert isinstance(client, valkey.Valkey)
    client.set("key", "text")
    with pytest.raises(valkey.ResponseError):
        client.incr("key")
    assert asyncio.run(testing.FakeAsyncValkey(server=server).get("key")) == b"text"
    assert testing.FakeValkey.from_url("valkey://a").ping()
    server.connected = False
    with pytest.raises(valkey.ConnectionError, match=EMULATED):
        client.ping()


def test_tcp_server_shares_its_data_and_leaves_nothing() -> None:
    threads = set(threading.enumerate())
    with TcpFakeServer(("127.0.0.1", 0), server_type="valkey") as server:
        serving = threading.Thread(target=server.serve_forever)
        serving.start()
        with redis.Redis(*server.server_address) as client:
            assert shares(client, FakeRedis(server=server.fake_server))
            server.shutdown()
        serving.join()
    assert set(threading.enumerate()) <= threads
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(server.server_address)
    with TcpFakeServer(("127.0.0.1", 0)) as unused:
        unused.shutdown()


@pytest.mark.slow
def test_the_import_is_lazy_and_a_missing_client_is_explained() -> None:
    program = (
        "import sys; sys.modules['redis'] = None; import pyredis.testing as testing\n"
        "assert 'pyredis.engine' not in sys.modules\n"
        "with testing.Server() as server: server.client()"
    )
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert "needs the package redis: run pip install redis." in result.stderr.splitlines()[-1]


def test_a_script_names_the_package_that_is_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    def load(name: str) -> None:
        raise ModuleNotFoundError(name)

    monkeypatch.setattr("pyredis.scripting.sandbox.load", load)
    with pytest.raises(redis.ResponseError, match="need the package lupa"):
        FakeRedis().eval("return 1", 0)
