"""A data directory that becomes read-only at runtime, compared between Redis and pyredis.

Permissions do not restrict root. The servers therefore run in their own mount namespace, where the
directory is bind-mounted onto itself and can be remounted read-only for any user.
"""

import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support import ROOT, WireClient
from tests.support.processes import data_files, info, real, running, until

pytestmark = pytest.mark.needs("unshare", "nsenter", "mount")

SAVING = ("--save", "3600 1")
MISCONF = b"MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist"


class Mount:
    """A directory bind-mounted onto itself in a private mount namespace."""

    def __init__(self, folder: Path, holder: int) -> None:
        self.folder = folder
        self.within = (
            *("nsenter", "--preserve-credentials", "--user", "--mount", "--target", str(holder)),
            f"--wd={ROOT}",
        )

    def run(self, *command: str) -> bool:
        ended = subprocess.run([*self.within, *command], capture_output=True, check=False)
        return ended.returncode == 0

    def set_writable(self, writable: bool) -> None:
        mode = "rw" if writable else "ro"
        assert self.run("mount", "-o", f"remount,{mode},bind", str(self.folder))


@pytest.fixture
def mount(tmp_path: Path) -> Iterator[Mount]:
    holder = subprocess.Popen(
        ["unshare", "--map-root-user", "--mount", "sh", "-c", "echo there; exec sleep 300"],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
    )
    try:
        assert holder.stdout is not None
        made = Mount(tmp_path, holder.pid)
        if not holder.stdout.readline() or not made.run(
            "mount", "--bind", str(tmp_path), str(tmp_path)
        ):
            pytest.skip("cannot create a mount namespace")
        yield made
    finally:
        holder.kill()
        holder.communicate()


@pytest.mark.needs("redis-server")
def test_writes_are_refused_and_nothing_is_lost(mount: Mount) -> None:
    logs: list[str] = []
    transcripts: list[list[Any]] = []
    for start in (real, running):
        # A folder cannot be mounted read-only while a file in it is open for writing.
        own = ("--journal", "no") if start is running else ()
        with start(mount.folder, *SAVING, *own, within=mount.within) as server:
            transcripts.append(list(transcript(mount, server.client())))
            if start is running:
                server.process.kill()
                logs = server.process.communicate()[0].decode().split("\n")
        assert data_files(mount.folder) == ["dump.rdb"]
    assert transcripts[1] == transcripts[0]
    for text in (
        "Failed opening the temp RDB file temp-",
        "Background saving error",
        "Can't open or create append-only dir appendonlydir: Read-only file system",
        "Error trying to save the DB, can't exit.",
        "Background saving terminated with success",
    ):
        assert any(text in line for line in logs), text


def transcript(mount: Mount, client: WireClient) -> Iterator[Any]:
    """Yield the replies that both servers must agree on."""
    yield client("SET", "a", 1)
    yield client("SAVE")
    mount.set_writable(False)
    yield client("SAVE")
    yield client("SET", "b", 1)  # this alone does not stop writes
    yield client("BGSAVE")
    until(lambda: info(client, "rdb_bgsave_in_progress") == "0")
    yield info(client, "rdb_last_bgsave_status")
    refused = client("SET", "c", 1)
    assert refused.startswith(MISCONF)
    yield refused
    for command in (
        ("PING",),
        ("GET", "b"),
        ("EVAL", "return redis.call('SET', KEYS[1], 1)", 1, "c"),
        ("CONFIG", "SET", "appendonly", "yes"),
        ("CONFIG", "GET", "appendonly"),
        ("BGREWRITEAOF",),
        ("SHUTDOWN", "SAVE"),
        ("CONFIG", "SET", "stop-writes-on-bgsave-error", "no"),
        ("SET", "d", 1),
        ("CONFIG", "SET", "stop-writes-on-bgsave-error", "yes"),
        ("SET", "e", 1),
    ):
        yield client(*command)
    yield info(client, "aof_last_bgrewrite_status")
    mount.set_writable(True)
    yield client("BGSAVE")
    until(lambda: info(client, "rdb_bgsave_in_progress") == "0")
    yield client("SET", "e", 1)
    yield sorted(client("KEYS", "*"))


def test_server_with_aof_does_not_start_in_a_read_only_directory(mount: Mount) -> None:
    mount.set_writable(False)
    with running(mount.folder, "--appendonly", "yes", wait=False, within=mount.within) as node:
        assert node.finish() == 1
    assert "Can't open or create append-only dir appendonlydir: Read-only file system" in node.log


def test_data_are_loaded_from_a_read_only_directory(mount: Mount) -> None:
    with running(mount.folder) as node:
        client = node.client()
        client("SET", "a", 1)
        client("SAVE")
    mount.set_writable(False)
    with running(mount.folder, within=mount.within) as node:
        assert node.client()("GET", "a") == b"1"
