"""Runs one test file against one kind of server.

Each run has its own copy of the tests, its own range of ports and its own process group. So runs
can go side by side, and a file that aborts or hangs affects no other.
"""

import contextlib
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compat.environments import ROOT, cache
from compat.tcl.edits import EDITS
from compat.tcl.known import Known
from compat.tcl.results import Results, parse, pattern

PORT_COUNT: Final = 200
# These ports and their cluster bus ports are below Linux' ephemeral ports.
PORT_RANGES: Final = range(13000, 20000, PORT_COUNT)
_HELPER_PORTS: Final = 40  # test_helper.tcl listens on one of the 32 ports below its base port
OUTPUT: Final = "output.txt"


@dataclass(frozen=True)
class Subject:
    """The programs that are being tested. The clients are always those of Redis."""

    server: Sequence[str]
    """The command of redis-server."""
    check_aof: Sequence[str]
    """The command of redis-check-aof."""
    arguments: Sequence[str] = ()
    """The arguments that follow those that the tests give a server."""


def redis_subject(programs: Path) -> Subject:
    """Return the programs of Redis in a folder."""
    return Subject([str(programs / "redis-server")], [str(programs / "redis-check-aof")])


def pyredis_subject(arguments: Sequence[str] = ()) -> Subject:
    """Return the programs of this checkout, as commands that work in any folder."""
    # The tests give a server five seconds to start, so its bytecode is always cached.
    command = [
        "env", "-u", "PYTHONDONTWRITEBYTECODE", f"PYTHONPYCACHEPREFIX={cache() / 'bytecode'}",
        f"PYTHONPATH={ROOT}", sys.executable, "-P", "-m", "pyredis",
    ]  # fmt: skip
    return Subject(command, [*command, "check-aof"], arguments)


@dataclass(frozen=True)
class Runner:
    """A runner of Redis' Tcl test files, with the settings that apply to all of them."""

    tests: Path
    """Redis' ``tests`` folder."""
    programs: Path
    """The folder with the redis-server that pyredis is compared with, and with its clients."""
    timeout_s: float
    """The time limit for one file."""
    stop: threading.Event
    """Setting it ends all runs."""

    def run(
        self, file: str, subject: Subject, folder: Path, known: Sequence[Known] = ()
    ) -> Results:
        """Run a file in the new folder ``folder``.

        The folder keeps the output of the tests and the logs of the servers. Raises
        InterruptedError if ``stop`` is set.
        """
        self._prepare(folder, subject)
        rows = [row for row in known if row.file == file]
        with port_range() as base_port:
            command, variables = _invocation(file, base_port, rows)
            status = self._execute(command, variables, folder)
        for extension in ("rdb", "aof"):
            for path in folder.rglob(f"*.{extension}"):
                path.unlink()
        return parse(file, (folder / OUTPUT).read_text("utf-8", "replace"), status)

    def _prepare(self, folder: Path, subject: Subject) -> None:
        """Create what the tests expect of Redis' source tree after a build."""
        shutil.copytree(self.tests, folder / "tests")
        for path in (folder / "tests/instances.tcl", folder / "tests/support/util.tcl"):
            with path.open("a") as framework:
                framework.write("\n" + Path(__file__).with_name(path.name).read_text())
        for files, old, new in EDITS:
            for path in (folder / "tests").glob(files):
                path.write_bytes(re.sub(old, new, path.read_bytes()))
        (folder / "src").mkdir()
        # Without a file, a test checks the command line, whose last option would swallow ours.
        extra = f'case "$1" in -*) ;; *) set -- "$@" {shlex.join(subject.arguments)} ;; esac'
        server = f'{shlex.join(subject.server)} "$@"'
        for name, line in {
            "redis-server": server,
            "redis-sentinel": f"{server} --sentinel",
            "redis-check-aof": f'{shlex.join(subject.check_aof)} "$@"',
            "redis-cli": f'{shlex.quote(str(self.programs / "redis-cli"))} "$@"',
            "redis-benchmark": f'{shlex.quote(str(self.programs / "redis-benchmark"))} "$@"',
        }.items():
            first = f"{extra}\n" if line.startswith(server) else ""
            # The tests send signals to the PID that they started, hence exec.
            (folder / "src" / name).write_text(f"#!/bin/sh\n{first}exec {line}\n")
            (folder / "src" / name).chmod(0o755)

    def _execute(self, command: list[str], variables: dict[str, str], folder: Path) -> int | None:
        """Return the exit status, or None after a timeout. No process of the run survives."""
        with (folder / OUTPUT).open("wb") as output:
            process = subprocess.Popen(
                command, cwd=folder, env={**os.environ, **variables, "TERM": "dumb"},
                stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0,
            )  # fmt: skip
        deadline = time.monotonic() + self.timeout_s
        try:
            while process.poll() is None and time.monotonic() < deadline:
                if self.stop.wait(0.1):
                    raise InterruptedError
            return process.returncode
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def _invocation(
    file: str, base_port: int, known: Sequence[Known]
) -> tuple[list[str], dict[str, str]]:
    """Return the command that runs a file, and its environment variables."""
    skipped = [pattern(row) for row in known if row.skip]
    suite, _, name = file.partition("/tests/")
    if name:
        return ["tclsh", f"tests/{suite}/run.tcl", "--single", f"/{name}.tcl", "--dont-clean"], {
            "COMPAT_FILE": file,
            "COMPAT_BASE_PORT": str(base_port),
            "COMPAT_PORT_COUNT": str(PORT_COUNT - 2),
            "COMPAT_KNOWN": "\n".join(map(pattern, known)),
            "COMPAT_SKIPPED": "\n".join(skipped),
        }
    return [
        "tclsh", "tests/test_helper.tcl", "--single", file, "--clients", "1",
        "--durable", "--dont-clean",
        "--tags", "-modules",  # these load modules written in C
        "--baseport", str(base_port + _HELPER_PORTS),
        "--portcount", str(PORT_COUNT - _HELPER_PORTS - 1),
        "--config", "pidfile", "redis.pid",  # the default is in /var/run
        *(word for each in skipped for word in ("--skiptest", f"/{each}")),
    ], {}  # fmt: skip


@contextlib.contextmanager
def port_range() -> Iterator[int]:
    """Reserve ``PORT_COUNT - 1`` consecutive ports that no other run uses; yield the first.

    The reservation is a socket bound to the port below them, so it also holds between processes
    and ends with its owner. The tests skip the ports that other programs use (``util.tcl``).
    """
    for port in PORT_RANGES:
        with socket.socket() as lock:
            try:
                lock.bind(("127.0.0.1", port))
            except OSError:
                continue
            yield port + 1
            return
    raise OSError("no free range of ports")
