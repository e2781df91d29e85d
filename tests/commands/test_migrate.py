"""MIGRATE to redis-server, from redis-server and from pyredis."""

import contextlib
import socket
import threading
from collections.abc import Iterator

import pytest

from pyredis.server.process.host import ProcessHost
from tests.support import (
    DifferentialClient,
    EngineClient,
    PyredisProcess,
    RedisProcess,
    WireClient,
    free_port,
)
from tests.support.observe import Observer


@pytest.fixture(scope="module")
def target_server(reference_server: str) -> Iterator[RedisProcess]:
    server = RedisProcess("--requirepass", "secret", program=reference_server)
    yield server
    server.close()


@pytest.fixture
def target(target_server: RedisProcess) -> WireClient:
    client = target_server.client()
    client("AUTH", "secret")
    client("FLUSHALL")
    return client


@pytest.fixture
def source(both: DifferentialClient) -> DifferentialClient:
    both.ours.engine.host = ProcessHost(lambda level, text: None, "/", lambda plain: plain)
    return both


def address(client: WireClient) -> tuple[str, int]:
    port: int = client.socket.getpeername()[1]
    return "127.0.0.1", port


@pytest.mark.parametrize(
    "options",
    [
        "a 0 1000", "a 0 1000 AUTH wrong", "a 0 1000 AUTH2 default wrong", "a 0 1000 AUTH",
        "a 0 1000 AUTH2 default", "a 0 1000 NONSENSE", "a x 1000", "a 0 x", "a x x NONSENSE",
        "missing 0 1000", "missing 0 x", "a 0 1000 KEYS a", "a 0 1000 AUTH secret",
        "a 0 -5 AUTH2 default secret", "a 99 1000 AUTH secret", "a 3 1000 AUTH secret COPY",
    ],
)  # fmt: skip
def test_migrating_one_key_matches_redis(
    source: DifferentialClient, target: WireClient, options: str
) -> None:
    """MIGRATE of a single key gives the same results from pyredis as from redis-server.

    The invalid database is tried before a valid nonzero one, as redis-server caches connections.
    """
    source("SET", "a", "1")
    request = ["MIGRATE", *address(target), *options.split()]
    expected = source.real(*request)
    left = [target("DBSIZE"), target("SELECT", 3), target("DBSIZE")]
    target("FLUSHALL")
    target("SELECT", 0)
    assert source.ours(*request) == expected
    assert [target("DBSIZE"), target("SELECT", 3), target("DBSIZE")] == left
    source("EXISTS", "a")


def test_migrating_many_keys_matches_redis(source: DifferentialClient, target: WireClient) -> None:
    many = ["MIGRATE", *address(target), "", 0, 1000, "AUTH", "secret"]
    for options in (["KEYS"], ["KEYS", "a", "missing", "c"], ["REPLACE", "KEYS", "a", "b", "a"]):
        source("MSET", "a", 1, "b", 2, "c", 3)
        target("FLUSHALL")
        target("SET", "c", "in the way")
        expected = source.real(*many, *options)
        target("FLUSHALL")
        target("SET", "c", "in the way")
        assert source.ours(*many, *options) == expected
        source("EXISTS", "a", "b", "c")


def test_migrate_transfers_value_and_ttl(source: DifferentialClient, target: WireClient) -> None:
    ours = source.ours
    ours("RPUSH", "list", *range(300))
    ours("PEXPIRE", "list", 50_000)
    request = ("MIGRATE", *address(target), "list", 0, 1000, "AUTH", "secret")
    assert Observer(ours).after(*request) == (["0:list del"], ["0:DEL list"])
    assert target("LLEN", "list") == 300
    assert 40_000 < target("PTTL", "list") <= 50_000


def test_unreachable_target_keeps_the_key(source: DifferentialClient) -> None:
    source("SET", "a", 1)
    port = free_port()
    source("MIGRATE", "127.0.0.1", port, "a", 0, 100)
    source("MIGRATE", "127.0.0.1", "port", "a", 0, 100)
    source("MIGRATE", "nowhere.invalid", port, "a", 0, 100)
    source("EXISTS", "a")


@pytest.mark.parametrize("piece", [b"+", b"x" * 10_000])
def test_migrate_times_out_on_an_endless_reply(source: DifferentialClient, piece: bytes) -> None:
    """The target keeps sending but never completes a reply. MIGRATE ends and keeps the key."""
    listener = socket.create_server(("127.0.0.1", 0))
    over = threading.Event()

    def trickle() -> None:
        connection, _ = listener.accept()
        with connection, contextlib.suppress(OSError):
            while not over.wait(0.01):
                connection.sendall(piece)

    thread = threading.Thread(target=trickle)
    thread.start()
    try:
        source.ours("SET", "a", 1)
        port = listener.getsockname()[1]
        reply = source.ours("MIGRATE", "127.0.0.1", port, "a", 0, 300)
        assert reply == b"IOERR error or timeout reading to target instance"
        assert source.ours("GET", "a") == b"1"
    finally:
        over.set()
        thread.join()
        listener.close()


def test_migrate_fails_without_a_process(client: EngineClient) -> None:
    client("SET", "a", 1)
    assert client("MIGRATE", "127.0.0.1", 1, "a", 0, 100).startswith(b"ERR this server does")


def test_migrate_works_between_two_pyredis_nodes(node: PyredisProcess) -> None:
    other = PyredisProcess("--save", "")
    try:
        client, target = node.client(), other.client()
        client("HSET", "hash", "field", "value")
        assert client("MIGRATE", "127.0.0.1", other.port, "hash", 0, 5000) == b"OK"
        assert target("HGETALL", "hash") == [b"field", b"value"]
        assert client("EXISTS", "hash") == 0
        client.close()
        target.close()
    finally:
        other.close()
