"""Helpers for persistence tests with real processes: starting, filling and querying servers."""

import contextlib
import os
import subprocess
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path

from pyredis import local
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.specs.releases import NEWEST
from tests.support import PyredisProcess, RedisProcess, WireClient
from tests.support.samples import VALUES

LIBRARY = "#!lua name=lib\nredis.register_function('f', function() return 42 end)"

until = local.wait_until


@contextlib.contextmanager
def running(
    folder: Path, *options: str, wait: bool = True, within: Sequence[str] = ()
) -> Iterator[PyredisProcess]:
    server = PyredisProcess("--dir", str(folder), "--save", "", *options, wait=wait, within=within)
    try:
        yield server
    finally:
        server.close()


@contextlib.contextmanager
def real(
    folder: Path, *options: str, program: str = "", within: Sequence[str] = ()
) -> Iterator[RedisProcess]:
    server = RedisProcess("--dir", str(folder), *options, program=program, within=within)
    try:
        yield server
    finally:
        server.close()


@cache
def system_release() -> str:
    """Return the ``announced-version`` with which DEBUG DIGEST is that of the system's Redis."""
    version = subprocess.check_output([*local.REDIS, "--version"], text=True)
    return "7.0" if " v=7.0." in version else NEWEST.name


def fill(client: WireClient) -> None:
    """Write a value of every type and encoding, expiries, a second database and a library."""
    for name, commands in VALUES.items():
        for command in commands:
            client(*(name if part == "k" else part for part in command))
    for number, name in enumerate(("string-of-19", "number-128", "hash", "stream", "zset-large")):
        client("PEXPIREAT", name, 4_000_000_000_000 + number)
    client("SELECT", 3)
    client("MSET", "a", 1, "b", "two")
    client("SELECT", 0)
    client("FUNCTION", "LOAD", LIBRARY)


def info(client: WireClient, name: str) -> str:
    text: str = client("INFO", "persistence").decode()
    return parse_info(text)[name]


def children_of(node: PyredisProcess) -> list[int]:
    found = subprocess.run(
        ["pgrep", "-P", str(node.process.pid)], capture_output=True, text=True, check=False
    )
    return [int(each) for each in found.stdout.split()]


def data_files(folder: Path | str) -> list[str]:
    """Return the sorted names in a server's folder, except those of its lock files."""
    return sorted(name for name in os.listdir(folder) if not name.endswith(".lock.rdb"))
