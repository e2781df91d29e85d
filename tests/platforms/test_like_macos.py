"""The code paths of macOS, on a Linux Python from which epoll and ``/proc`` are hidden."""

import contextlib
import errno
import os
import socket
import sys

import pytest

from pyredis import local
from pyredis.base.system import files, usage
from pyredis.protocol.client.replies import Failure
from tests.support import ROOT

fcntl = pytest.importorskip("fcntl", reason="needs Unix")

LIKE_MACOS = f"""
import asyncio, runpy, sys
if sys.platform == "linux":
    sys.path.append({str(ROOT / "compat/release")!r})
    import like_macos
runpy.run_module("pyredis", run_name="__main__")
"""


def new_server(*options: str) -> local.LocalServer:
    return local.LocalServer("--save", "", *options, program=(sys.executable, "-c", LIKE_MACOS))


@pytest.mark.slow
@pytest.mark.needs("ps")
def test_used_memory_falls_after_a_delete() -> None:
    with new_server("--enable-debug-command", "yes") as server:

        def used_mb() -> int:
            return int(server.info("memory")["used_memory"]) >> 20

        server.call("DEBUG", "POPULATE", 30_000)
        server.call("SETRANGE", "large", 200 << 20, "x")
        local.wait_until(lambda: used_mb() > 190, 30, "used_memory rises", 0.1)
        server.call("DEL", "large")
        local.wait_until(lambda: used_mb() < 30, 30, "used_memory falls", 0.1)


@pytest.mark.slow
def test_busy_script_can_be_killed_with_1100_clients() -> None:
    assert usage.raise_descriptor_limit(2000) == 2000
    with new_server("--busy-reply-threshold", "50") as server, contextlib.ExitStack() as stack:
        for _ in range(1100):
            last = stack.enter_context(socket.create_connection(server.address))
        last.sendall(b"EVAL 'while true do end' 0\r\n")
        client = stack.enter_context(server.connect())
        local.wait_until(lambda: isinstance(client.request("PING"), Failure), 30, "a BUSY reply")
        client.call("SCRIPT", "KILL")
        assert b"killed by user" in last.recv(1000)
        assert "BUG REPORT" not in server.read_log()


@pytest.mark.parametrize(
    ("code", "expected"),
    [(0, ["full"]), (errno.ENOTSUP, ["full", "plain"]), (errno.EIO, ["full", "error"])],
)
def test_sync_empties_the_cache_of_the_drive(
    monkeypatch: pytest.MonkeyPatch, code: int, expected: list[str]
) -> None:
    calls = []

    def control(fd: int, command: int) -> None:
        calls.append("full" if command == 51 else "other")
        if code:
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    monkeypatch.setattr(os, "fsync", lambda fd: calls.append("plain"))
    try:
        files.sync(3)
    except OSError:
        calls.append("error")
    assert calls == expected
