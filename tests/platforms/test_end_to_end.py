"""Whole programs, on whatever system runs this file. ``python -m compat.wine`` runs it on Windows.

Servers never fork here, so on Linux these tests cover the background saves of Windows. The file
needs nothing of ``tests/conftest.py``.

Wine 8 sometimes keeps the sockets of a killed process open, so no test reuses the port of one.
"""

import contextlib
import os
import random
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis import local, testing
from pyredis.base.system import UNAVAILABLE_DIRECTIVES, processes
from pyredis.local import wait_until
from pyredis.protocol.client.blocking import Client, Target, TransportError
from pyredis.protocol.client.replies import Failure

pytestmark = pytest.mark.slow

PYREDIS = (sys.executable, "-m", "pyredis.tools.cli")
WAIT_S = 90.0
BINARY = bytes(range(256)) + b"\r\n\x1a\n"  # text mode would change it, or stop at Ctrl-Z


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PYREDIS_NO_FORK", "1")
    monkeypatch.setenv("TMPDIR", str(tmp_path))  # where ``pyredis up`` looks for groups


def run(*arguments: object, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    command = [*PYREDIS, *map(str, arguments)]
    return subprocess.run(command, input=stdin, capture_output=True, check=False)


def output(*arguments: object, stdin: bytes = b"") -> str:
    ended = run(*arguments, stdin=stdin)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout.decode()


def fill(server: local.Process) -> None:
    server.call("DEBUG", "POPULATE", 3000)
    server.call("SET", "binary", BINARY, "EX", 1000)
    server.call("HSET", "hash", "field", BINARY)
    server.call("XADD", "stream", "*", "field", "value")


def wait_for_info(server: local.Process, name: str, value: str) -> None:
    wait_until(lambda: server.info().get(name) == value, WAIT_S, f"{name} is {value}", 0.05)


def answers(port: int) -> bool:
    try:
        with Client(Target(local.HOST, port), 10.0) as client:
            return bool(client.call("PING"))
    except TransportError:
        return False


def new_server(*options: object, folder: Path | None = None) -> local.LocalServer:
    return local.LocalServer("--enable-debug-command", "yes", *map(str, options), folder=folder)


def test_node_keeps_its_data_in_rdb_and_aof(tmp_path: Path) -> None:
    folder = tmp_path / "dätä dir"
    with new_server("--save", "3600 1", folder=folder) as server:
        fill(server)
        server.call("SAVE")
        server.call("RPUSH", "list", "saved")
        digest = server.call("DEBUG", "DIGEST")
        server.call("CONFIG", "SET", "rdb-key-save-delay", 100)
        server.call("BGSAVE")
        server.call("RPUSH", "list", "lost")
        wait_for_info(server, "rdb_bgsave_in_progress", "0")
        assert server.info()["rdb_last_bgsave_status"] == "ok"
    (folder / "dump.rdb.journal.rdb").unlink()  # It has the last write; the snapshot must not.
    with new_server("--save", "3600 1", folder=folder) as server:  # after a kill
        assert server.call("DEBUG", "DIGEST") == digest

        server.call("SET", "last", "word")
        digest = server.call("DEBUG", "DIGEST")
        server.call("CONFIG", "SET", "rdb-key-save-delay", 100)
        server.call("BGSAVE")
        assert server.stop() == 0  # kills the background save, and saves in the foreground
        server.start()
        assert server.call("DEBUG", "DIGEST") == digest

        server.call("CONFIG", "SET", "appendfsync", "always", "appendonly", "yes")
        server.call("INCR", "counter")  # goes to a file that is renamed while it is open
        wait_for_info(server, "aof_rewrite_in_progress", "0")
        server.call("BGREWRITEAOF")
        server.call("APPEND", "binary", BINARY)
        wait_for_info(server, "aof_rewrite_in_progress", "0")
        assert server.info()["aof_last_bgrewrite_status"] == "ok"
        digest = server.call("DEBUG", "DIGEST")
    with new_server("--appendonly", "yes", folder=folder) as server:
        assert server.call("DEBUG", "DIGEST") == digest
        assert sorted(name for name in os.listdir(folder) if name[0] != ".") == [
            "appendonlydir",
            "dump.rdb",
            "dump.rdb.journal.rdb",  # A server without save points leaves it alone.
            "dump.rdb.journal.stamp.rdb",
            "log",
        ]
        assert len(os.listdir(folder / "appendonlydir")) == 3

        output("backup", "--port", server.port, tmp_path / "backups")
        assert "BUG REPORT" not in server.read_log()


def self_signed_certificate(folder: Path) -> str:
    """Return a file with a key and a certificate. (trustme cannot be imported under Wine 8.)"""
    (folder / "openssl.cnf").write_text("[req]\ndistinguished_name=req\n")
    command = (
        "openssl req -x509 -config openssl.cnf -newkey rsa:2048 -nodes -subj /CN=node -keyout key "
        f"-out cert -addext subjectAltName=IP:{local.HOST}"
    )
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    path = folder / "node.pem"
    path.write_bytes((folder / "key").read_bytes() + (folder / "cert").read_bytes())
    return str(path)


@pytest.mark.needs("openssl")
def test_full_sync_over_tls_during_writes(tmp_path: Path) -> None:
    cert, port = self_signed_certificate(tmp_path), local.free_port()
    tls = ("--tls-cert-file", cert, "--tls-ca-cert-file", cert, "--tls-replication", "yes")
    with (
        new_server(*tls, "--tls-port", port, "--repl-diskless-sync-delay", 0) as primary,
        new_server(*tls) as replica,
    ):
        fill(primary)
        primary.call("CONFIG", "SET", "rdb-key-save-delay", 100, "rdbcompression", "no")
        primary.call("SET", "large", random.Random(1).randbytes(5 << 20))

        def write_and_check() -> bool:
            primary.call("HINCRBY", "hash", "counter", 1)
            return replica.info()["master_link_status"] == "up"

        for is_diskless in ("yes", "no"):
            primary.call("CONFIG", "SET", "repl-diskless-sync", is_diskless)
            replica.call("REPLICAOF", local.HOST, port)
            wait_until(write_and_check, WAIT_S, "the replica is in sync")
            primary.call("INCR", "counter")
            assert primary.call("WAIT", 1, 30_000) == 1
            assert replica.call("DEBUG", "DIGEST") == primary.call("DEBUG", "DIGEST")
            replica.call("REPLICAOF", "NO", "ONE")
        assert primary.info()["sync_full"] == "2"
        with Client(Target(local.HOST, port, tls=True, ca_file=cert, cert_file=cert)) as client:
            assert client.call("GET", "binary") == BINARY


@pytest.mark.needs("openssl")
@pytest.mark.parametrize("tls", ["no", "yes"])
def test_migrate(tmp_path: Path, tls: str) -> None:
    cert, tls_port = self_signed_certificate(tmp_path), local.free_port()
    files = ("--tls-cert-file", cert, "--tls-ca-cert-file", cert)
    with (
        new_server(*files, "--tls-cluster", tls) as source,
        new_server(*files, "--tls-port", tls_port) as target,
    ):
        fill(source)
        port = tls_port if tls == "yes" else target.port
        for key in ("binary", "hash", "stream"):
            assert source.call("MIGRATE", local.HOST, port, key, 0, 30_000) == "OK"
        assert target.call("GET", "binary") == BINARY
        assert target.call("DBSIZE") == 3


def test_clients_scripts_and_cli() -> None:
    with new_server("--busy-reply-threshold", 50) as server, contextlib.ExitStack() as stack:
        for _ in range(600):  # ``select.select`` on Windows takes 512
            stack.enter_context(socket.create_connection(server.address))
        wait_for_info(server, "connected_clients", "601")

        script = "return {string.format('%d', 2^40), 2^40, tonumber('ffffffffff', 16)}"
        assert server.call("EVAL", script, 0) == [b"%d" % 2**40, 2**40, 2**40 - 1]

        stack.enter_context(socket.create_connection(server.address)).sendall(
            b"EVAL 'while true do end' 0\r\n"
        )
        client = stack.enter_context(server.connect())
        wait_until(lambda: isinstance(client.request("PING"), Failure), WAIT_S, "a BUSY reply")
        client.call("SCRIPT", "KILL")

        lines = "SET größe ✓\nGET größe\n".encode()
        assert output("cli", "-p", server.port, stdin=lines) == "OK\n✓\n"
        assert int(server.info()["used_memory_rss"]) > 10 << 20

        second = run("server", "--port", server.port, "--bind", server.host)
        assert (second.returncode, b"Failed listening" in second.stdout) == (1, True)


@pytest.mark.skipif("daemonize" not in UNAVAILABLE_DIRECTIVES, reason="this system has daemons")
def test_unavailable_directive_is_refused() -> None:
    ended = run("server", "--daemonize", "yes")
    assert ended.returncode == 1
    assert ended.stderr.strip().startswith(b"'daemonize' is not available on Windows: start")


def test_sentinel_failover() -> None:
    with local.LocalSentinelGroup([local.PYREDIS] * 2, down_after_ms=2000) as group:
        old = group.primary()
        old.call("SET", "key", BINARY)
        assert old.call("WAIT", 1, 30_000) == 1
        with old.paused():
            new = group.wait_for_failover(old, WAIT_S)
        assert new.call("GET", "key") == BINARY
        wait_for_info(old, "role", "slave")
        sentinel = group.live_sentinels()[0]
        assert f"mymaster {new.host} {new.port}" in sentinel.config_path.read_text("utf-8")


def test_cluster_failover() -> None:
    shards = [(local.PYREDIS,) * 2, (local.PYREDIS,), (local.PYREDIS,)]
    with local.LocalCluster(shards) as cluster:
        shard = cluster.shards[0]
        shard.fail_over(WAIT_S)
        assert "myself,master" in (shard.primary.folder / "nodes.conf").read_text("utf-8")
        second = run("server", shard.primary.config_path, "--port", local.free_cluster_port())
        assert b"is already used by another process" in second.stdout


@contextlib.contextmanager
def up(folder: Path, port: int, *arguments: str) -> Iterator[subprocess.Popen[bytes]]:
    def is_ready() -> bool:
        assert process.poll() is None
        return b"import" in (folder / "up.log").read_bytes()

    with (folder / "up.log").open("wb") as log:
        command = [*PYREDIS, "up", *arguments, "--port", str(port)]
        process = processes.spawn(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        wait_until(is_ready, WAIT_S, "up has printed how to connect", 0.1)
        yield process
    except Exception as error:
        error.add_note((folder / "up.log").read_text("utf-8"))
        raise
    finally:
        process.kill()
        process.wait()


def test_up_fails_over_and_stops(tmp_path: Path) -> None:
    port = local.free_group_port()
    with up(tmp_path, port, "sentinel", "--replicas", "1", "--sentinels", "1") as process:
        output("up", "kill", "node-1")
        log = tmp_path / "up.log"
        wait_until(lambda: b"+switch-master" in log.read_bytes(), WAIT_S, "a failover", 0.1)
        processes.terminate(process)
        assert process.wait(WAIT_S) == 0
    assert not list(tmp_path.glob("pyredis-up-*"))


def test_nothing_survives_when_up_is_killed(tmp_path: Path) -> None:
    port = local.free_port()
    with up(tmp_path, port):
        assert answers(port)
    wait_until(lambda: not list(tmp_path.glob("pyredis-up-*")), WAIT_S, "the files are removed")
    wait_until(lambda: not answers(port), WAIT_S, "the node has exited")


def test_up_in_the_background() -> None:
    port = local.free_port()
    output("up", "-d", "--port", port)
    try:
        assert answers(port)
    finally:
        output("up", "stop")
    wait_until(lambda: not answers(port), WAIT_S, "the node has exited")


def test_up_runs_a_command_and_ends_its_servers() -> None:
    port = local.free_port()
    program = f"""
import shutil, subprocess
server = [shutil.which("redis-server"), "--port", "{port}", "--bind", "127.0.0.1"]
subprocess.Popen(server, stdout=subprocess.DEVNULL)
while subprocess.call([shutil.which("redis-cli"), "-p", "{port}", "ping"]):
    pass
subprocess.call([shutil.which("redis-cli"), "echo", "the group"])
raise SystemExit(3)
"""
    ended = run("up", "--", sys.executable, "-c", program)
    assert (ended.returncode, ended.stdout) == (3, b"PONG\nthe group\n"), ended.stderr
    wait_until(lambda: not answers(port), WAIT_S, "the command's server has exited")


def test_container() -> None:
    with testing.RedisContainer() as container:
        assert container.exec("redis-cli ping") == (0, b"PONG\n")


def test_testing_library() -> None:
    import redis

    with testing.Server() as server:
        client = redis.Redis(host=server.host, port=server.port)
        client.set("key", BINARY, ex=60)
        assert client.get("key") == BINARY
        server.time.advance(61)
        assert client.get("key") is None
        client.close()
    assert testing.FakeRedis().eval("return 2^40", 0) == 2**40
