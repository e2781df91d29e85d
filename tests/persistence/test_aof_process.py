"""The AOF of real processes: restarts, kills, full disks, and files of redis-server."""

import contextlib
import os
import signal
import threading
from pathlib import Path

import pytest

from pyredis import local
from pyredis.protocol.client.blocking import Client, TransportError
from tests.soak import crash
from tests.support import PyredisProcess, RedisProcess, WireClient, processes
from tests.support.processes import children_of, info, until
from tests.support.systems import unix_module

resource = unix_module("resource")

ON = ("--appendonly", "yes", "--appendfsync", "no")
EVERYSEC = ("--appendfsync", "everysec")  # for tests that wait until their writes are in the file


def running(
    folder: Path, *options: str, wait: bool = True
) -> contextlib.AbstractContextManager[PyredisProcess]:
    return processes.running(folder, *ON, *options, wait=wait)


def real(folder: Path, *options: str) -> contextlib.AbstractContextManager[RedisProcess]:
    return processes.real(folder, *ON, *options)


def fill(client: WireClient) -> None:
    """Write all sample data except a score of -0, which a command writes as 0."""
    processes.fill(client)
    client("DEL", "zset-of-long")


def rewrite(client: WireClient) -> None:
    client("BGREWRITEAOF")
    until(lambda: info(client, "aof_rewrite_in_progress") == "0")
    assert info(client, "aof_last_bgrewrite_status") == "ok"


# Interoperability with redis-server


@pytest.mark.needs("redis-server")
@pytest.mark.parametrize("form", ["increment", "rdb", "commands"])
def test_redis_loads_our_aof(tmp_path: Path, form: str) -> None:
    preamble = "no" if form == "commands" else "yes"
    release = "--announced-version", processes.system_release()
    with running(tmp_path, *EVERYSEC, "--aof-use-rdb-preamble", preamble, *release) as node:
        client = node.client()
        fill(client)
        if form != "increment":
            rewrite(client)
        client("SET", "after", 1)
        digest = client("DEBUG", "DIGEST")
        client.send("SHUTDOWN")
        assert node.finish() == 0
        assert "Calling fsync() on the AOF file." in node.log
    with real(tmp_path) as server:
        client = server.client()
        until(lambda: info(client, "loading") == "0")
        assert client("DEBUG", "DIGEST") == digest
        assert client("FCALL", "f", 0) == 42


@pytest.mark.needs("redis-server")
@pytest.mark.parametrize("form", ["increment", "rdb", "commands"])
def test_we_load_the_aof_of_redis(tmp_path: Path, form: str) -> None:
    preamble = "no" if form == "commands" else "yes"
    folder = tmp_path / "data"
    folder.mkdir()
    with real(folder, "--aof-use-rdb-preamble", preamble, "--aof-timestamp-enabled", "yes") as old:
        client = old.client()
        fill(client)
        if form != "increment":
            rewrite(client)
        client("SET", "after", 1)
        digest = client("DEBUG", "DIGEST")
        with running(folder, "--announced-version", processes.system_release()) as node:
            ours = node.client()
            assert ours("DEBUG", "DIGEST") == digest
            assert ours("FCALL", "f", 0) == 42


# Kills


@pytest.mark.slow
@pytest.mark.parametrize(("policy", "kills"), [("always", 3), ("everysec", 1)])
def test_sigkill_under_load_loses_no_durable_write(policy: str, kills: int) -> None:
    acknowledged, lost = crash.run(kills, policy, seed=1)
    assert acknowledged > 0, "otherwise nothing was checked"
    assert not lost


@pytest.mark.needs("pgrep")
def test_killed_rewrite_child_loses_no_data(tmp_path: Path) -> None:
    with running(tmp_path, "--rdb-key-save-delay", "100000") as node:
        client = node.client()
        client("MSET", *(part for at in range(100) for part in (f"k{at}", at)))
        client("BGREWRITEAOF")
        (child,) = children_of(node)
        os.kill(child, signal.SIGKILL)
        node.wait_for("Background AOF rewrite terminated by signal 9")
        client("CONFIG", "SET", "rdb-key-save-delay", 0)
        rewrite(client)
    with running(tmp_path) as node:
        assert node.client()("DBSIZE") == 100


@pytest.mark.needs("pgrep")
def test_disabling_the_aof_kills_the_child(tmp_path: Path) -> None:
    with running(tmp_path, "--rdb-key-save-delay", "100000") as node:
        client = node.client()
        client("MSET", *(part for at in range(100) for part in (f"k{at}", at)))
        client("BGREWRITEAOF")
        client("CONFIG", "SET", "appendonly", "no")
        node.wait_for("Killing running AOF rewrite child: ")
        until(lambda: not children_of(node))


@pytest.mark.slow
def test_rewrite_under_concurrent_writes_loses_no_data(tmp_path: Path) -> None:
    with running(tmp_path, *EVERYSEC) as node:
        stop = threading.Event()

        def write(name: str) -> None:
            client = node.client()
            while not stop.is_set():
                for number in range(20):
                    client.send("RPUSH", name, number)
                for _ in range(20):
                    client.read()

        threads = [threading.Thread(target=write, args=(f"l{at}",)) for at in range(4)]
        for thread in threads:
            thread.start()
        client = node.client()
        for _ in range(3):
            rewrite(client)
        stop.set()
        for thread in threads:
            thread.join()
        # WAITAOF waits only up to the last write of its own connection.
        client("SET", "last", 1)
        assert client("WAITAOF", 1, 0, 0) == [1, 0]
        digest = client("DEBUG", "DIGEST")
    with running(tmp_path) as node:
        assert node.client()("DEBUG", "DIGEST") == digest


# Disks


@pytest.mark.slow
def test_server_recovers_from_a_full_disk(tmp_path: Path) -> None:
    with running(tmp_path, *EVERYSEC) as node:
        client = node.client()
        client("SET", "a", "x" * 1000)
        unlimited = resource.RLIM_INFINITY
        resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (1500, unlimited))
        client.send("SET", "b", "x" * 1000)
        assert client.socket.recv(100) == b""  # An OK would confirm what a crash loses.
        client = node.client()
        assert client("SET", "c", 1).startswith(b"MISCONF Errors writing to the AOF file")
        node.wait_for("Short write to the AOF")
        resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (unlimited, unlimited))
        node.wait_for("AOF write error looks solved, Redis can write again.")
        until(lambda: client("SET", "c", 1) == b"OK")
    with running(tmp_path) as node:
        assert node.client()("STRLEN", "b") == 1000


@pytest.mark.linux("limits another process with prlimit")
def test_full_disk_with_always_stops_the_server(tmp_path: Path) -> None:
    with running(tmp_path, "--appendfsync", "always") as node:
        client = node.client()
        resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (500, resource.RLIM_INFINITY))
        client.send("SET", "b", "x" * 1000)
        with pytest.raises(OSError):
            client.read()
        assert node.finish() == 1
        assert "Exiting, because a write to the AOF failed" in node.log


def test_server_exits_if_the_aof_directory_cannot_be_created(tmp_path: Path) -> None:
    (tmp_path / "appendonlydir").write_text("in the way")
    with running(tmp_path, wait=False) as node:
        assert node.finish() == 1
        assert "Can't open or create append-only dir appendonlydir: Not a directory" in node.log


# Loading


@pytest.mark.slow
def test_clients_get_a_loading_error_while_the_aof_loads(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        client = node.client()
        for number in range(200):
            client("SET", f"k{number}", number)
    options = ("--key-load-delay", "20000")
    with running(tmp_path, *options, wait=False) as node:
        node.wait_for("Server initialized")
        client = node.client()
        until(lambda: client("GET", "k0").startswith(b"LOADING"))
        assert info(client, "loading") == "1"
        assert int(info(client, "loading_total_bytes")) > 0
        client("CONFIG", "SET", "key-load-delay", 0)
        node.wait_for("DB loaded from append only file")
        until(lambda: client("GET", "k199") == b"199")


@pytest.mark.slow
def test_damaged_aof_stops_the_startup(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        node.client()("SET", "a", 1)
    with open(tmp_path / "appendonlydir/appendonly.aof.1.incr.aof", "ab") as file:
        size = file.tell()
        file.write(bytes(100))
    with running(tmp_path, wait=False) as node:
        assert node.finish() == 1
        assert "Bad file format reading the append only file" in node.log
        assert f"the file is valid up to offset {size}" in node.log
    with running(tmp_path, "--aof-load-corrupt-tail-max-size", "1024") as node:
        assert node.client()("GET", "a") == b"1"


@pytest.mark.slow
def test_no_client_is_served_before_the_data_is_loaded() -> None:
    """A replica that found the server empty would copy it as it is during the load."""

    def first_reply() -> object:
        with contextlib.suppress(TransportError), Client(server.target) as client:
            return [client.request("DBSIZE")]
        return None

    with local.LocalServer(*ON, "--metrics-port", str(local.free_port())) as server:
        server.call("SET", "key", "value")
        server.kill()
        server.launch()
        while not (reply := first_reply()):
            assert server.is_up, server.log_tail()
        assert reply == [1] or "LOADING" in str(reply)
