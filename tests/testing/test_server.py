"""``Server``: its options, its lifecycle and its faults, with and without a socket."""

import asyncio
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from threading import enumerate as all_threads
from typing import Any

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from pyredis.local import wait_until
from pyredis.testing import FakeRedis, Server, UsageError
from tests.support.systems import descriptors
from tests.testing.helpers import shares, wait_until_blocked

Connect = Callable[..., redis.Redis]


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as server:
        yield server


@pytest.fixture(params=["memory", "socket"])
def connect(request: pytest.FixtureRequest, server: Server) -> Iterator[Connect]:
    """Return a factory of clients that do not retry unless ``retry`` is given."""

    def connect(**options: Any) -> redis.Redis:
        options = {"retry": None, **options}
        if request.param == "memory":
            return FakeRedis(server=server, **options)
        return stack.enter_context(redis.Redis(server.host, server.port, **options))

    with ExitStack() as stack:
        yield connect


# Options and lifecycle


def test_the_port_serves_the_same_data(server: Server) -> None:
    with redis.Redis.from_url(server.url) as client:
        assert shares(server.client(), client)
        client.set("big", b"x" * 5_000_000)
        assert client.get("big") == b"x" * 5_000_000
        assert client.info()["tcp_port"] == server.port


def test_a_half_closed_socket_gets_its_replies(server: Server) -> None:
    with socket.create_connection((server.host, server.port)) as sock, sock.makefile("rb") as file:
        sock.sendall(b"PING\r\nPING\r\n")
        sock.shutdown(socket.SHUT_WR)
        assert file.read() == b"+PONG\r\n" * 2


@pytest.mark.unix("forks")
@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
def test_a_forked_child_shares_the_data(server: Server) -> None:
    client = server.client()
    client.set("n", 1)
    if (child := os.fork()) == 0:
        try:
            client.incr("n")
            server.close()
        finally:
            os._exit(0)
    os.waitpid(child, 0)
    with redis.Redis.from_url(server.url) as other:
        assert other.get("n") == b"2"


def test_passwords_users_and_directives() -> None:
    with Server(
        password="p@ss word",
        users={"reader": "on >secret ~* +@read"},
        maxmemory_policy="allkeys-lru",
        config={"save": "", "appendonly": True},
    ) as server:
        assert server.client(decode_responses=True).config_get(
            "maxmemory-policy", "save", "appendonly"
        ) == {"maxmemory-policy": "allkeys-lru", "save": "", "appendonly": "yes"}
        with redis.Redis.from_url(server.url) as client:
            assert client.ping()
        with pytest.raises(redis.RedisError, match=r"(?i)authenticat"):
            server.client(password=None, retry=None).ping()
        with pytest.raises(redis.exceptions.NoPermissionError):
            server.client(username="reader", password="secret").set("key", 1)
        assert not any(b"secret" in command.args for command in server.commands)


def test_tls() -> None:
    async def ping() -> bool:
        async with Server(tls=True) as server:
            return await server.async_client().ping()

    with Server(tls=True) as server:
        client = server.client()
        client.set("big", b"x" * 1_000_000)
        with redis.Redis.from_url(server.url, ssl_ca_certs=server.ca_file) as other:
            assert other.get("big") == b"x" * 1_000_000
        with pytest.raises(redis.ConnectionError):
            redis.Redis(server.host, server.port, retry=None).ping()
    assert not Path(str(server.ca_file)).parent.exists()
    assert asyncio.run(ping())


@pytest.mark.parametrize(
    ("options", "sentence"),
    [
        (
            {"maxmemroy": 1},
            "There is no option or directive 'maxmemroy'; did you mean 'maxmemory'?",
        ),
        ({"maxmemory": "x"}, "Invalid directive 'maxmemory': argument must be a memory value."),
        (
            {"daemonize": True},
            "The directive 'daemonize' needs a server process; see pyredis.local.",
        ),
        ({"cluster_enabled": True}, "A single server cannot be cluster-enabled; use Cluster."),
        ({"port": 70_000}, "Cannot listen on 127.0.0.1:70000: it is not a port number."),
        ({"dir": "/data"}, "The directive 'dir' needs a server process; see pyredis.local."),
        (
            {"tls_auto_reload_interval": 1},
            "The directive 'tls-auto-reload-interval' needs a server process; see pyredis.local.",
        ),
        (
            {"metrics_port": 9121},
            "The directive 'metrics-port' needs a server process; see pyredis.local.",
        ),
        ({"bind": "::1 ::2"}, "A server listens on one address, not on '::1 ::2'."),
        ({"db": 1}, "'db' is an option of a client: pass it to client() instead."),
        ({"users": ["a"]}, "The option users must look like {'reader': 'on >secret ~* +@read'}."),
        ({"tls_cert_file": "/none"}, "Failed to configure TLS: /none."),
        ({"aclfile": "/none"}, "Cannot read /none: No such file or directory."),
    ],
)
def test_a_bad_option_gets_one_sentence(options: dict[str, Any], sentence: str) -> None:
    before = descriptors()
    with pytest.raises(UsageError) as caught:
        Server(**options)
    assert str(caught.value) == sentence
    assert descriptors() <= before


def test_bad_use_is_refused(server: Server) -> None:
    for call, text in [
        (lambda: server.client(decode=True), "no option 'decode'"),
        (lambda: server.client(port=1), "the server supplies it"),
        (lambda: server.faults.fail_next(command="SETT"), "no command 'SETT'"),
        (lambda: server.faults.lose_next_reply(times=0), "positive integer"),
        (
            lambda: Server(port=server.port),
            "Cannot listen" if sys.platform == "win32" else "already in use",
        ),
    ]:
        with pytest.raises(UsageError, match=text):
            call()


def test_a_closed_server_says_so(server: Server) -> None:
    client = server.client(retry=None)
    client.ping()
    server.close()
    with pytest.raises(redis.ConnectionError, match="refused"):
        client.ping()
    for call in (
        server.client,
        server.reset,
        server.restart,
        server.faults.drop_connections,
        lambda: server.time.advance(1),
    ):
        with pytest.raises(UsageError, match=r"^This server has been closed\.$"):
            call()


def test_nothing_is_left_after_an_interrupt() -> None:
    threads, before = set(all_threads()), descriptors()
    with pytest.raises(KeyboardInterrupt), Server() as server, ExitStack() as stack:  # noqa: PT012
        stack.enter_context(redis.Redis.from_url(server.url)).ping()
        raise KeyboardInterrupt
    assert set(all_threads()) <= threads
    assert descriptors() <= before
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((server.host, server.port))


def test_a_slow_script_can_be_killed_or_closed(server: Server, connect: Connect) -> None:
    client, other = connect(), connect()
    other.config_set("busy-reply-threshold", 1)
    with ThreadPoolExecutor() as threads:
        for stop in (other.script_kill, server.close):
            script = threads.submit(client.eval, "while true do end", 0)
            with pytest.raises(redis.ResponseError, match="BUSY"):  # noqa: PT012
                while True:
                    other.get("key")
            stop()
            assert isinstance(script.exception(), redis.RedisError)


def test_connection_limits_apply() -> None:
    with Server(maxclients=2, client_output_buffer_limit="pubsub 1000 0 0") as server:
        # Without a socket, no buffer of the kernel takes the unread messages.
        client, listener = server.client(), FakeRedis(server=server).pubsub()
        listener.subscribe("news")
        client.ping()
        with socket.create_connection((server.host, server.port)) as sock:
            assert sock.recv(100) == b"-ERR max number of clients reached\r\n"
        assert [client.publish("news", "x" * 600) for _ in range(2)] == [1, 1]
        server.time.advance(seconds=1)
        assert client.publish("news", "unread") == 0


def test_async_tasks_interleave(server: Server) -> None:
    async def increment() -> None:
        await client.set("n", int(await client.get("n")) + 1)

    async def race() -> bytes:
        await asyncio.gather(client.set("n", 0), client.ping())  # opens two connections
        await asyncio.gather(increment(), increment())
        return await client.get("n")

    client = server.async_client()
    assert any(asyncio.run(race()) == b"1" for _ in range(20))


def test_commands_lists_the_last_ones(server: Server, connect: Connect) -> None:
    client = connect()
    for number in range(120):
        client.get(number)
    client.set("a key", b"\xff" + b"x" * 9_999)
    with pytest.raises(redis.ResponseError):
        client.execute_command("nonsense")
    commands = server.commands
    assert len(commands) == 100
    assert [str(command) for command in commands[-3:]] == [
        "GET 119",
        f"SET 'a key' '\\xff{'x' * 59}'... (10000 bytes)",
        "nonsense",
    ]
    assert (commands[-1].name, commands[-1].client_id) == ("NONSENSE", client.client_id())


def test_reset_gives_a_new_server(server: Server) -> None:
    client = server.client(retry=None, decode_responses=True)
    client.set("key", 1)
    client.save()
    sha = client.script_load("return 1")
    client.config_set("maxmemory", 1000)
    client.config_rewrite()
    server.faults.refuse_connections()
    server.time.advance(days=400)
    advanced = server.time.now()
    server.reset()
    assert server.commands == []
    assert (advanced - server.time.now()).days >= 399
    assert (client.dbsize(), client.script_exists(sha)) == (0, [False])
    assert client.config_get("maxmemory") == {"maxmemory": "0"}


@pytest.mark.parametrize("appendonly", [False, True])
def test_restart_and_kill(appendonly: bool) -> None:
    with Server(appendonly=appendonly) as server:
        client = server.client(retry=None)
        client.set("saved", 1, ex=100)
        sha = client.script_load("return 1")
        server.restart()
        assert client.ttl("saved") > 0
        assert client.script_exists(sha) == [False]
        client.set("unsaved", 1)
        server.kill()
        with pytest.raises(redis.ConnectionError, match="refused"):
            client.ping()
        server.restart()
        assert (client.exists("saved"), client.exists("unsaved")) == (1, appendonly)
        server.restart(keep_data=False)
        assert client.dbsize() == 0


# Faults


def test_fail_next_skips_the_handshake(server: Server, connect: Connect) -> None:
    server.faults.fail_next("READONLY You can't write against a read only replica.")
    client = connect(db=1, client_name="app")
    with pytest.raises(redis.ReadOnlyError):
        client.incr("n")
    assert client.incr("n") == 1


def test_fail_next_for_one_command(server: Server, connect: Connect) -> None:
    client = connect()
    server.faults.fail_next("ERR no luck", command="get", times=2)
    assert client.eval("return redis.call('GET', 'key')", 0) is None
    replies = client.pipeline(False).set("key", 1).get("key").execute(raise_on_error=False)
    assert list(map(str, replies)) == ["True", "no luck"]
    with pytest.raises(redis.ResponseError, match="no luck"):
        client.pipeline().incr("key").get("key").execute()
    assert client.get("key") == b"1"


def test_fail_next_aborts_a_whole_transaction(server: Server, connect: Connect) -> None:
    client = connect()
    server.faults.fail_next()
    with pytest.raises(redis.ResponseError, match="injected failure"):
        client.pipeline().incr("n").incr("n").execute()
    assert client.get("n") is None


def test_a_retry_after_a_lost_reply_counts_twice(server: Server, connect: Connect) -> None:
    server.faults.lose_next_reply()
    client = connect(retry=Retry(NoBackoff(), 1), retry_on_error=[redis.ConnectionError])
    assert client.incr("n") == 2


@pytest.mark.parametrize("transaction", [True, False])
def test_a_lost_reply_in_a_pipeline(server: Server, connect: Connect, transaction: bool) -> None:
    client = connect()
    server.faults.lose_next_reply(command="INCRBY")
    with pytest.raises(redis.ConnectionError):
        # The client sends this in several pieces, and the first one loses its reply.
        client.pipeline(transaction).incr("n").set("big", b"x" * 300_000).incr("n").execute()
    # A new connection can overtake the pieces that are still in the old one's socket.
    wait_until(lambda: client.get("n") == b"2", 10, "the rest of the pipeline has run")


def test_a_lost_reply_of_a_blocking_command(server: Server, connect: Connect) -> None:
    client = connect()
    server.faults.lose_next_reply(command="BLPOP")
    with ThreadPoolExecutor() as threads:
        popped = threads.submit(client.blpop, "jobs", 0)
        wait_until_blocked(client)
        client.rpush("jobs", "job")
        assert isinstance(popped.exception(), redis.ConnectionError)
    assert client.llen("jobs") == 0


def test_refused_and_dropped_connections(server: Server, connect: Connect) -> None:
    client = connect()
    with ThreadPoolExecutor() as threads:
        popped = threads.submit(connect().blpop, "list", 0)
        wait_until_blocked(client)
        with server.faults.refuse_connections():
            assert client.ping()
            with pytest.raises(redis.ConnectionError, match="refused"):
                connect().ping()
            server.faults.drop_connections()
            assert isinstance(popped.exception(), redis.ConnectionError)
    assert client.ping()


def test_a_delayed_command_has_its_effect(server: Server, connect: Connect) -> None:
    client, patient = connect(single_connection_client=True), connect(socket_timeout=None)
    patient.ping()
    client.connection._sock.settimeout(0.02)
    with server.faults.delay(hours=1), ThreadPoolExecutor() as threads:
        with pytest.raises(redis.TimeoutError):
            client.incr("n")
        reply = threads.submit(patient.get, "n")
        while server.commands[-1].name != "GET":
            time.sleep(0)  # lets other threads run
        assert not reply.done()
        server.time.advance(hours=1)
        assert reply.result() == b"1"
    with server.faults.delay(milliseconds=5):
        assert patient.ping()


def test_out_of_memory(server: Server, connect: Connect) -> None:
    client = connect(decode_responses=True)
    client.config_set("maxmemory-policy", "allkeys-lru")
    client.mset({"a": 1, "b": 2})
    with server.faults.out_of_memory():
        with pytest.raises(redis.ResponseError, match="maxmemory"):
            client.set("c", 3)
        assert (client.get("a"), client.delete("b")) == ("1", 1)
    assert client.set("c", 3)
    assert client.config_get("maxmemory-policy") == {"maxmemory-policy": "allkeys-lru"}


@pytest.mark.slow
def test_a_server_replicates_another_one_also_after_a_restart(server: Server) -> None:
    primary = server.client()
    primary.config_set("repl-diskless-sync-delay", 0)
    primary.set("big", b"x" * 1_000_000)
    before = descriptors()
    with Server(replicaof=(server.host, server.port)) as other:
        for count in (1, 2):
            primary.incr("count")
            assert primary.wait(1, 4000) == 1
            assert other.client().mget("count", "big") == [b"%d" % count, b"x" * 1_000_000]
            other.restart()
        server.close()
    assert descriptors() < before


def test_keys_migrate_to_another_server(server: Server) -> None:
    client = server.client()
    client.mset({"a": 1, "b": 2})
    with Server(password="secret") as other:
        client.migrate(other.host, other.port, "a", 0, 5000, auth="secret")
        assert (client.get("a"), other.client().get("a")) == (None, b"1")
        other.kill()
        with pytest.raises(redis.ResponseError, match="IOERR"):
            client.migrate(other.host, other.port, "b", 0, 5000)


@pytest.mark.parametrize(("name", "value"), [("port", "7777"), ("bind", "::1")])
def test_config_set_cannot_move_the_port(server: Server, name: str, value: str) -> None:
    client = server.client()
    before = client.config_get(name)
    with pytest.raises(redis.ResponseError, match="cannot change its port"):
        client.config_set(name, value)
    assert client.config_get(name) == before


def test_restart_waits_for_the_first_append_only_file(server: Server) -> None:
    client = server.client()
    client.pipeline(transaction=False).bgsave().config_set("appendonly", "yes").execute()
    client.config_rewrite()
    client.set("key", "value")
    server.restart()
    assert client.get("key") == b"value"


def test_users_add_to_the_user_directive_and_may_span_lines() -> None:
    with Server(user="alice on", users={"bob": "on nopass\n+@all"}) as server:
        assert server.client(username="bob").acl_users() == ["alice", "bob", "default"]


def test_clients_present_a_certificate_if_the_server_requires_one() -> None:
    with Server(tls=True, tls_auth_clients=True) as server:
        assert server.client(retry=None).ping()


@pytest.mark.needs("redis-cli")
def test_redis_cli_logs_in_with_the_url() -> None:
    with Server(password="p@ss/word") as server:
        command = ["redis-cli", "-u", server.url, "PING"]
        assert subprocess.run(command, capture_output=True, timeout=30).stdout == b"PONG\n"
