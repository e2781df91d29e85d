"""Persistence of real processes: restarts, children, signals, and files of redis-server."""

import os
import shutil
import signal
import sys
from pathlib import Path
from typing import Any

import pytest

from pyredis.base.system import linux
from tests.support import WireClient
from tests.support.processes import (
    children_of,
    data_files,
    fill,
    info,
    real,
    running,
    system_release,
    until,
)
from tests.support.samples import VALUES
from tests.support.systems import unix_module

resource = unix_module("resource")

PROTECTED = ("--enable-protected-configs", "yes")


def encodings(client: WireClient) -> dict[str, bytes]:
    return {name: client("OBJECT", "ENCODING", name) for name in VALUES}


def begin_slow_save(client: WireClient) -> None:
    """Start a background save that takes minutes."""
    client("MSET", *(part for at in range(100) for part in (f"k{at}", at)))
    client("CONFIG", "SET", "rdb-key-save-delay", 1_000_000)
    assert client("BGSAVE") == b"Background saving started"


# Restarts


@pytest.mark.slow
def test_data_survive_a_restart(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        client = node.client()
        fill(client)
        digest, held = client("DEBUG", "DIGEST"), encodings(client)
        assert client("DEBUG", "RELOAD") == b"OK"
        assert client("DEBUG", "DIGEST") == digest
        client.send("SHUTDOWN", "SAVE")
        assert node.finish() == 0
        assert "DB saved on disk" in node.log
    assert data_files(tmp_path) == ["dump.rdb"]
    with running(tmp_path, "--rdbcompression", "no") as node:
        assert "DB loaded from disk: " in node.log
        client = node.client()
        assert client("DEBUG", "DIGEST") == digest
        held["changed-in-place"] = b"embstr"  # as in Redis, a short string is re-encoded on load
        assert encodings(client) == held
        assert client("FCALL", "f", 0) == 42
        assert client("PEXPIRETIME", "stream") == 4_000_000_000_003
        assert info(client, "rdb_last_load_keys_loaded") == str(len(VALUES) + 2)


@pytest.mark.unix("sends signals")
@pytest.mark.sample(1)
@pytest.mark.parametrize("name", ["SIGTERM", "SIGINT"])
def test_signals_trigger_a_save_if_save_points_are_set(tmp_path: Path, name: str) -> None:
    for points, flags, is_saved in (("", "", False), ("1 1", "nosave", False), ("1 1", "", True)):
        number = getattr(signal, name)
        options = (f"--shutdown-on-{name.lower()}", flags) if flags else ()
        with running(tmp_path, "--save", points, *options) as node:
            node.client()("SET", "a", "1")
            node.process.send_signal(number)
            assert node.finish() == 0
            assert ("DB saved on disk" in node.log) is is_saved


@pytest.mark.unix("sends signals")
def test_signal_does_not_stop_the_server_if_the_save_fails(tmp_path: Path) -> None:
    (tmp_path / "dump.rdb" / "full").mkdir(parents=True)
    with running(tmp_path, "--save", "1000 1000", "--dbfilename", "other.rdb", *PROTECTED) as node:
        client = node.client()
        client("CONFIG", "SET", "dbfilename", "dump.rdb")
        node.process.send_signal(signal.SIGINT)
        node.wait_for("Errors trying to shut down")
        assert client("PING") == b"PONG"
        client("CONFIG", "SET", "dbfilename", "other.rdb")
        node.process.send_signal(signal.SIGINT)
        assert node.finish() == 0


def test_dir_can_be_changed_at_runtime(tmp_path: Path) -> None:
    other = tmp_path / "other"
    other.mkdir()
    with running(tmp_path, *PROTECTED) as node:
        client = node.client()
        assert client("CONFIG", "SET", "dir", str(other), "dbfilename", "x.rdb") == b"OK"
        assert client("SAVE") == b"OK"
        assert data_files(other) == ["x.rdb"]
        assert client("BGSAVE") == b"Background saving started"
        until(lambda: info(client, "rdb_bgsave_in_progress") == "0")
        assert info(client, "rdb_last_bgsave_status") == "ok"


# Interoperability with redis-server


@pytest.mark.needs("redis-server")
def test_we_load_the_rdb_file_of_redis(tmp_path: Path) -> None:
    with real(tmp_path) as server:
        client = server.client()
        fill(client)
        digest = client("DEBUG", "DIGEST")
        assert client("SAVE") == b"OK"
        with running(tmp_path, "--announced-version", system_release()) as node:
            ours = node.client()
            assert ours("DEBUG", "DIGEST") == digest
            assert ours("FCALL", "f", 0) == 42
            for name in ("stream-with-groups", "stream-trimmed"):
                for what in ("STREAM", "GROUPS"):
                    assert ours("XINFO", what, name)[:2] == client("XINFO", what, name)[:2]


@pytest.mark.needs("redis-server")
@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru", "allkeys-lfu"])
def test_redis_loads_our_rdb_file(tmp_path: Path, policy: str) -> None:
    options = "--maxmemory-policy", policy, "--announced-version", system_release()
    with running(tmp_path, *options) as node:
        client = node.client()
        fill(client)
        digest = client("DEBUG", "DIGEST")
        client("BGSAVE")
        until(lambda: info(client, "rdb_bgsave_in_progress") == "0")
    with real(tmp_path, "--maxmemory-policy", policy) as server:
        theirs = server.client()
        assert theirs("DEBUG", "DIGEST") == digest
        assert theirs("FCALL", "f", 0) == 42
        assert theirs("DBSIZE") == len(VALUES)


# Children


@pytest.mark.needs("pgrep")
def test_bgsave_forks_one_child_and_reports_its_progress(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        client = node.client()
        begin_slow_save(client)
        node.wait_for("Background saving started by pid")
        (child,) = children_of(node)
        assert f"started by pid {child}" in node.log
        assert Path(f"/proc/{child}/cmdline").read_bytes().startswith(b"redis-rdb-bgsave")
        until(lambda: int(info(client, "current_save_keys_processed")) > 0)
        assert info(client, "current_save_keys_total") == "100"
        assert int(info(client, "current_cow_size")) > 0
        client.send("SHUTDOWN", "NOSAVE")
        assert node.finish() == 0
        assert "There is a child saving an .rdb. Killing it!" in node.log
        assert data_files(tmp_path) == []


@pytest.mark.needs("pgrep")
def test_killed_child_is_noticed_and_later_saves_succeed(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        client = node.client()
        begin_slow_save(client)
        (child,) = children_of(node)
        os.kill(child, signal.SIGKILL)
        node.wait_for("Background saving terminated by signal 9")
        assert info(client, "rdb_last_bgsave_status") == "err"
        assert data_files(tmp_path) == []
        client("CONFIG", "SET", "rdb-key-save-delay", 0)
        client("BGSAVE")
        until(lambda: info(client, "rdb_last_bgsave_status") == "ok")
        assert data_files(tmp_path) == ["dump.rdb"]


@pytest.mark.needs("pgrep")
def test_child_exits_when_the_server_is_killed(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        client, other = node.client(), node.client()
        begin_slow_save(client)
        (child,) = children_of(node)
        other.send("QUIT")
        assert other.read() == b"OK"
        with pytest.raises(ConnectionError):  # though the child inherited the socket
            other.read()
        node.process.kill()
        node.process.wait()
        until(lambda: not linux.is_running(child))
        until(lambda: data_files(tmp_path) == [])


@pytest.mark.slow
def test_full_disk_keeps_the_previous_file(tmp_path: Path) -> None:
    """A file size limit simulates the full disk."""
    with running(tmp_path, "--save", "1000 1000000", "--rdbcompression", "no") as node:
        client = node.client()
        client("SET", "small", "1")
        assert client("SAVE") == b"OK"
        client("SET", "large", "x" * 100_000)
        resource.prlimit(node.process.pid, resource.RLIMIT_FSIZE, (10_000, 10_000))
        assert client("SAVE") == b"ERR"
        client("BGSAVE")
        until(lambda: info(client, "rdb_last_bgsave_status") == "err")
        assert client("SET", "a", "1").startswith(b"MISCONF ")
        assert client("GET", "small") == b"1"
        assert client("SHUTDOWN") == b"ERR Errors trying to SHUTDOWN. Check logs."
        assert not [name for name in data_files(tmp_path) if "temp" in name]
        node.wait_for("Write error while saving DB to the disk(write): File too large")
    with running(tmp_path) as node:
        assert node.client()("GET", "small") == b"1"


# Loading


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("damage", "phrase"),
    [
        (lambda data: data[:-20], "Short read or OOM loading DB"),
        (lambda data: data[:-1] + bytes([data[-1] ^ 1]), "RDB CRC error"),
        (lambda data: b"REDIS0082" + data[9:], "Can't handle RDB format version 82"),
    ],
)
def test_invalid_file_stops_the_server(tmp_path: Path, damage: Any, phrase: str) -> None:
    path = tmp_path / "dump.rdb"
    with running(tmp_path) as node:
        client = node.client()
        client("SET", "a", "1")
        client("SAVE")
    damaged = damage(path.read_bytes())
    path.write_bytes(damaged)
    with running(tmp_path, "--save", "1 1", wait=False) as node:
        assert node.finish() == 1
        assert phrase in node.log
        assert "Fatal error loading the DB" in node.log
        assert "Ready to accept connections" not in node.log
    assert path.read_bytes() == damaged


def test_unreadable_file_stops_the_server(tmp_path: Path) -> None:
    (tmp_path / "dump.rdb").mkdir()
    with running(tmp_path, wait=False) as node:
        assert node.finish() == 1
        reason = "" if sys.platform == "win32" else "Is a directory"
        assert f"can't open the RDB file dump.rdb for reading: {reason}" in node.log
    shutil.rmtree(tmp_path / "dump.rdb")
