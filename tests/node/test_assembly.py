"""``build_node``: nodes of every kind in one process, on real and in-memory disks."""

import random
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from pyredis.base.interfaces.system import Disk, ManualClock
from pyredis.config.config import Config
from pyredis.config.file import CommandLine, FatalConfigError
from pyredis.server.assembly import (
    DataKind,
    Ports,
    StartError,
    build_node,
    load_and_start,
    load_config,
)
from pyredis.server.inmemory.children import InlineChildren
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.inmemory.files import MemoryFiles
from pyredis.server.process.disk import Directory
from tests.support import EngineClient

PATH = "/etc/redis.conf"


def start(disk: Disk, text: str = "", files: MemoryFiles | None = None) -> EngineClient:
    files, config, clock = files or MemoryFiles(), Config(disk.folder), ManualClock()
    if not files.find(PATH):
        files.install(PATH, text.encode())
    load_config(DataKind, config, files, CommandLine(PATH))
    children = InlineChildren(lambda job: None)
    ports = Ports(clock, random.Random(1), disk, children, files, config_path=PATH)
    node = build_node(DataKind(), config, ports)
    node.engine.begin_batch()
    load_and_start(node)
    return EngineClient(node, clock)


@pytest.mark.parametrize("text", ["", "appendonly yes\nappendfsync always"])
@pytest.mark.unix("a configuration file whose path has no drive")
def test_two_nodes_keep_their_files_in_their_own_directories(
    text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("a", "b", "cwd"):
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "cwd")
    clients = {name: start(Directory(str(tmp_path / name)), text) for name in "ab"}
    for name, client in clients.items():
        client("SET", "key", name)
        client("BGREWRITEAOF" if text else "BGSAVE")
        client.engine.cron()
    for name in "ab":
        assert start(Directory(str(tmp_path / name)), text)("GET", "key") == name.encode()
    assert not list(Path.cwd().iterdir())


def test_a_rewritten_configuration_is_used_after_a_restart() -> None:
    disk, files = SimDisk(), MemoryFiles()
    client = start(disk, "maxmemory 1gb", files)
    client("CONFIG", "SET", "maxmemory", "2000000000")
    client("CONFIG", "REWRITE")
    assert start(disk, files=files).engine.config.maxmemory == 2_000_000_000


def test_valkeys_stock_file_is_accepted_but_no_feature_that_is_missing() -> None:
    assert start(SimDisk(), "rdb-version-check strict")("PING") == b"PONG"
    assert start(SimDisk(), "dual-channel-replication-enabled no")("PING") == b"PONG"
    with pytest.raises(FatalConfigError, match="one of the following: no"):
        start(SimDisk(), "dual-channel-replication-enabled yes")


@pytest.mark.parametrize(
    ("path", "reason"),
    [
        ("./modules/redisbloom/redisbloom.so", "bf is built in"),
        ("./modules/redisearch/redisearch.so", "search is built in"),
        ("./modules/redisjson/rejson.so", "ReJSON is built in"),
        ("./modules/redistimeseries/redistimeseries.so", "timeseries is built in"),
        ("/usr/lib/valkey/libjson.so", "ReJSON is built in"),
        ("/usr/lib/valkey/libsearch.so", "search is built in"),
        ("libvalkey_bloom.dylib", "bf is built in"),
        ("librejson.so", "ReJSON is built in"),
        ("vset.so", "vectorset is built in"),
        ("/opt/redisbloom/redisgears.so", "native code"),
    ],
)
def test_loadmodule_says_whether_the_module_is_built_in(path: str, reason: str) -> None:
    with pytest.raises(FatalConfigError, match=reason):
        start(SimDisk(), f"loadmodule {path} argument")


def test_a_node_with_a_corrupt_or_missing_file_does_not_start() -> None:
    disk = SimDisk()
    disk.create("dump.rdb").write(b"no RDB file")
    with pytest.raises(StartError):
        start(disk)
    with pytest.raises(StartError, match="ACL"):
        start(SimDisk(), "aclfile /etc/users.acl")


def test_the_output_of_an_inline_job_is_read_in_later_batches() -> None:
    batches: list[Callable[[], None]] = []
    children, pieces = InlineChildren(batches.append), []

    def read() -> None:
        pieces.append(children.read_stream(4))
        if not pieces[-1]:
            children.close_stream()

    children.start_stream("sync", lambda process_id, report, write: write(b"abcdef") is None)
    children.watch_stream(read)
    assert not pieces
    while batches:
        batches.pop()()
    assert pieces == [b"abcd", b"ef", b""]
    assert children.poll().succeeded
    assert children.poll() is None


@pytest.mark.parametrize(
    ("module", "unwanted"),
    [
        ("pyredis.server.assembly", {"pyredis.sentinel", "pyredis.cluster"}),
        ("pyredis.sentinel.server.kind", {"pyredis.cluster"}),
        ("pyredis.cluster.server.kind", {"pyredis.sentinel"}),
    ],
)
def test_nothing_of_the_process_is_imported(module: str, unwanted: set[str]) -> None:
    program = (
        "import pathlib, sys; before = {*sys.modules};"  # in Python 3.14, pathlib imports fcntl
        f"import {module}; pyredis.server.assembly.DataKind.table();"
        "print(*{*sys.modules} - before)"
    )
    imported = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    process = {"asyncio", "fcntl", "resource", "pyredis.server.process", "pyredis.server.net"}
    assert not (process | unwanted).intersection(imported)


@pytest.mark.parametrize(
    ("tool", "unwanted"),
    [
        ("redis_cli.command", {"ssl", "dataclasses", "hashlib", "pyredis.config"}),
        ("files.rdb_view", {"ssl", "dataclasses", "pyredis.engine"}),
        ("backup", {"ssl", "pyredis.local", "pyredis.engine"}),
        ("cluster.command", {"rich", "pyredis.engine"}),
    ],
)
def test_a_tool_imports_only_what_it_needs(tool: str, unwanted: set[str]) -> None:
    program = (
        "import sys; before = {*sys.modules};"
        f"import pyredis.tools.cli, pyredis.tools.{tool}; print(*{{*sys.modules}} - before)"
    )
    imported = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert not unwanted.intersection(imported)


def test_rarely_needed_modules_are_not_imported() -> None:
    program = (
        "import sys, pyredis.server.data_node, pyredis.commands.table as table;"
        "table.command_table(); print(*sys.modules)"
    )
    imported = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    for module in ("hashlib", "json", "sortedcontainers", "xxhash"):
        if module in imported:
            # With None in its place, importing the module raises, and so shows who imports it.
            blocked = f"import sys; sys.modules[{module!r}] = None; {program}"
            failed = subprocess.run(
                [sys.executable, "-c", blocked], capture_output=True, text=True, check=False
            )
            pytest.fail(
                f"{failed.stderr}\nEvery server would import {module} at its start. Import it "
                "in a cached function, under `with importing():` (see CONTRIBUTING.md).",
                pytrace=False,
            )
