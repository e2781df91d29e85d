"""The command-line tools, and starting and saving a server. A tool's time includes its start."""

import os
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path
from tempfile import mkdtemp
from typing import Final

from bench.features.frame import PYREDIS, Cost, Run, row
from bench.features.inputs import mixed_keys
from bench.servers import OURS, REDIS, Server, Target
from pyredis.local import wait_until
from pyredis.protocol.client.blocking import to_argv
from pyredis.protocol.resp import encode_command

_KEYS: Final = (1000, 200_000)


def _wire(run: Run, size: int) -> bytes:
    return b"".join(encode_command(to_argv(command)) for command in mixed_keys(run.rng, size))


def _cli(run: Run, keys: int, *words: str, stdin: bytes = b"") -> Cost:
    with run.server(REDIS, mixed_keys(run.rng, keys)) as server:
        arguments = ["-p", server.port, *words]
        return run.programs([*PYREDIS, "cli", *arguments], ["redis-cli", *arguments], stdin)


def _snapshot(run: Run, size: int) -> Path:
    with run.server(REDIS, [*mixed_keys(run.rng, size), ["SAVE"]]) as server:
        return Path(shutil.copy(server.folder / "dump.rdb", run.folder))


def _append_only_file(run: Run, size: int) -> Path:
    folder = run.folder / "appendonlydir"
    folder.mkdir()
    (folder / "appendonly.aof.1.incr.aof").write_bytes(_wire(run, size))
    manifest = folder / "appendonly.aof.manifest"
    manifest.write_text("file appendonly.aof.1.incr.aof seq 1 type i\n")
    return manifest


@row("cli PING", peer="redis-cli")
def ping(run: Run, size: int) -> Cost:
    return _cli(run, 0, "PING")


@row("cli --pipe, {} commands", *_KEYS, peer="redis-cli")
def pipe(run: Run, size: int) -> Cost:
    return _cli(run, 0, "--pipe", stdin=_wire(run, size))


@row("cli --scan, {} keys", *_KEYS, peer="redis-cli")
def scan(run: Run, size: int) -> Cost:
    return _cli(run, size, "--scan")


@row("cli, {} lines of input", 100, 10_000, peer="redis-cli")
def lines(run: Run, size: int) -> Cost:
    text = "".join(" ".join(map(str, command)) + "\n" for command in mixed_keys(run.rng, size))
    return _cli(run, 0, stdin=text.encode())


@row("backup, {} keys", *_KEYS, peer="redis-cli --rdb, redis-check-rdb")
def backup(run: Run, size: int) -> Cost:
    def ours() -> None:
        run.execute([*PYREDIS, "backup", f"127.0.0.1:{server.port}", "backup"])
        shutil.rmtree(run.folder / "backup")

    def peer() -> None:
        run.execute(["redis-cli", "-p", server.port, "--rdb", "dump.rdb"])
        run.execute(["redis-check-rdb", "dump.rdb"])

    with run.server(REDIS, mixed_keys(run.rng, size), "--repl-diskless-sync-delay", "0") as server:
        return run.calls(ours, peer)


@row("check-aof, {} commands", *_KEYS, peer="redis-check-aof")
def check_aof(run: Run, size: int) -> Cost:
    path = _append_only_file(run, size)
    return run.programs([*PYREDIS, "check-aof", path], ["redis-check-aof", path])


@row("rdb, {} keys", *_KEYS, peer="redis-check-rdb")
def check_rdb(run: Run, size: int) -> Cost:
    path = _snapshot(run, size)
    return run.programs([*PYREDIS, "rdb", path], ["redis-check-rdb", path])


def _start(run: Run, *options: str) -> Cost:
    def start(target: Target) -> float:
        with run.server(target, (), "--dir", str(run.folder), *options) as server:
            return server.cpu_s()

    return run.best(partial(start, OURS), partial(start, REDIS))


@row("start from an RDB file of {} keys", *_KEYS)
def start_from_snapshot(run: Run, size: int) -> Cost:
    _snapshot(run, size)
    return _start(run)


@row("start from an AOF of {} commands", *_KEYS)
def start_from_append_only_file(run: Run, size: int) -> Cost:
    _append_only_file(run, size)
    return _start(run, "--appendonly", "yes")


@row("start after a crash, from a journal of {} commands", *_KEYS, peer="Redis with an AOF")
def start_from_journal(run: Run, size: int) -> Cost:
    def crash(target: Target, *options: str) -> Callable[[], float]:
        saved = run.folder / target.name
        with run.server(target, commands, *options) as server:
            server.kill()
            shutil.copytree(server.folder, saved)
        return partial(start, target, saved, *options)

    def start(target: Target, saved: Path, *options: str) -> float:
        folder = shutil.copytree(saved, mkdtemp(dir=run.folder), dirs_exist_ok=True)
        with run.server(target, (), "--dir", folder, *options) as server:
            spent_s = server.cpu_s()
            if server.call("DBSIZE") != size:
                raise RuntimeError(f"{target.name} has lost keys")
            return spent_s

    commands = list(mixed_keys(run.rng, size))
    # With everysec, Redis holds writes back in memory while its disk is busy; a kill loses them.
    aof = "--appendonly", "yes", "--appendfsync", "no"
    return run.best(crash(OURS, "--save", "3600 1"), crash(REDIS, *aof))


@row("SAVE, {} keys", *_KEYS)
def save(run: Run, size: int) -> Cost:
    return run.commands([["SAVE"]], mixed_keys(run.rng, size))


@row("full sync of a replica, {} keys", *_KEYS)
def full_synchronization(run: Run, size: int) -> Cost:
    def synchronize(primary: Server, target: Target) -> float:
        with run.server(target) as replica:
            started_s = _with_children_s(primary) + replica.cpu_s()
            replica.call("REPLICAOF", *primary.address)
            wait_until(lambda: replica.info("replication")["master_link_status"] == "up")
            wait_until(lambda: primary.info("persistence")["rdb_bgsave_in_progress"] == "0")
            return _with_children_s(primary) + replica.cpu_s() - started_s

    with run.servers(mixed_keys(run.rng, size), "--repl-diskless-sync-delay", "0") as (ours, peer):
        return run.best(partial(synchronize, ours, OURS), partial(synchronize, peer, REDIS))


def _with_children_s(server: Server) -> float:
    """Return the CPU seconds of a server, and of the children that it has reaped."""
    fields = Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()
    return server.cpu_s() + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
