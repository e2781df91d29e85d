"""File names that are not ASCII, or not even UTF-8, work in any locale."""

import contextlib
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import ROOT, WireClient, free_port
from tests.support.processes import until

ODD = b"d\xc3\xa4t\xe4 \xe6\x97\xa5"  # UTF-8, Latin-1 and a space in one name
UTF8 = {"LC_ALL": "C.UTF-8"}
# Represents all non-UTF-8 locales.
ASCII = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
ORDERS = [
    pytest.param(UTF8, ASCII, id="utf8-then-ascii"),
    pytest.param(ASCII, UTF8, id="ascii-then-utf8"),
]


def odd(name: str) -> bytes:
    return b"%b.%b" % (ODD, name.encode())


def configuration(folder: bytes, port: int) -> bytes:
    lines = {
        "port": b"%d" % port,
        "bind": b"127.0.0.1",
        "dir": folder,
        "appendonly": b"yes",
        "save": b"",
    }
    names = "dbfilename appendfilename appenddirname aclfile logfile pidfile unixsocket"
    lines |= {name: odd(name) for name in names.split()}
    text = b"".join(b'%b "%b"\n' % (name.encode(), value) for name, value in lines.items())
    return text + b'include "%b/%b"\n' % (folder, odd("included*"))


@contextlib.contextmanager
def started(path: bytes, port: int, locale: dict[str, str]) -> Iterator[WireClient]:
    process = subprocess.Popen(
        [sys.executable, "-m", "pyredis", path], cwd=ROOT, env={**os.environ, **locale}
    )
    clients: list[WireClient] = []

    def serves() -> bool:
        assert process.poll() is None, "the server has exited"
        with contextlib.suppress(OSError):
            clients.append(WireClient(port))
            if clients[-1]("PING") == b"PONG":
                return True
        return False

    try:
        until(serves)
        yield clients[-1]
        clients[-1].send("SHUTDOWN")
        assert process.wait(30) == 0
    finally:
        process.kill()
        process.wait()
        for client in clients:
            client.close()


@pytest.mark.slow
@pytest.mark.parametrize(("first", "second"), ORDERS)
def test_data_are_found_after_a_restart_in_another_locale(
    tmp_path: Path, first: dict[str, str], second: dict[str, str]
) -> None:
    folder = os.path.join(os.fsencode(tmp_path), ODD)
    os.mkdir(folder)
    path = os.path.join(folder, odd("conf"))
    port = free_port()
    for name, content in (
        (odd("conf"), configuration(folder, port)),
        (odd("included.conf"), b"hz 17\n"),
        (odd("aclfile"), b"user default on nopass ~* &* +@all\nuser joe on nopass +ping\n"),
    ):
        with open(os.path.join(folder, name), "wb") as file:
            file.write(content)
    with started(path, port, first) as client:
        assert client("CONFIG", "GET", "hz") == [b"hz", b"17"]
        assert client("CONFIG", "GET", "dir") == [b"dir", folder]
        assert client("SET", "a", 1) == client("SAVE") == b"OK"
        assert client("ACL", "SETUSER", "ann") == client("ACL", "SAVE") == b"OK"
        assert client("CONFIG", "REWRITE") == b"OK"
        made = {each for each in os.listdir(folder) if b"temp" not in each and b".lock" not in each}
        names = "conf included.conf dbfilename appenddirname aclfile logfile pidfile unixsocket"
        assert made == {odd(name) for name in names.split()}
    with started(path, port, second) as client:
        assert client("GET", "a") == b"1"
        assert client("ACL", "USERS") == [b"ann", b"default", b"joe"]
        copies = os.path.join(folder, odd("copies"))
        assert client("CONFIG", "SET", "repl-diskless-sync-delay", 0) == b"OK"
        tool(second, "backup", "-p", str(port), copies)
    log = os.path.join(folder, odd("appenddirname"))
    tool(second, "rdb", os.path.join(folder, odd("dbfilename")))
    tool(second, "check-aof", os.path.join(log, odd("appendfilename") + b".manifest"))
    tool(second, "rdb", os.path.join(copies, b"dump.rdb"))


def tool(locale: dict[str, str], *arguments: str | bytes) -> None:
    """Run one of the tools and assert that it succeeds."""
    done = subprocess.run(
        [sys.executable, "-m", "pyredis.tools.cli", *arguments],
        capture_output=True,
        cwd=ROOT,
        env={**os.environ, **locale},
        check=False,
    )
    assert done.returncode == 0, done.stderr.decode("utf-8", "replace")
