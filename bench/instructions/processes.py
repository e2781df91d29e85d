"""Processes of one version of pyredis, whose instructions are counted by valgrind's Cachegrind."""

import ast
import re
import signal
import socket
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from bench.instructions import harness
from pyredis import local
from pyredis.base.system.interpreter import python_command
from pyredis.protocol.client.blocking import Target

TIMEOUT_S: Final = 120.0

_VALGRIND: Final = (
    "valgrind",
    "--quiet",
    "--command-line-only=yes",  # The user's own options may be meant for another tool.
    "--tool=cachegrind",
    "--cache-sim=no",
    "--cachegrind-out-file=count.%p",  # %p is the process ID
    "--vgdb=no",  # Otherwise a killed process leaves the debugger's pipes behind.
)
# The event loop's timers still follow real time, so all periodic work is made as rare as possible.
_OPTIONS: Final = (
    *("--hz", "1"),
    *("--save", ""),
    *("--repl-ping-replica-period", "3600"),
    *("--repl-timeout", "7200"),
    *("--repl-diskless-sync-delay", "0"),
    *("--enable-debug-command", "yes"),
    *("--set-proc-title", "no"),  # The title would overwrite valgrind's own arguments.
)


class MeasurementError(Exception):
    """A process has not done the work that was to be counted."""


@dataclass(frozen=True)
class Version:
    """A copy of pyredis. Without ``is_counted`` it runs at full speed, and every count is 0."""

    name: str
    folder: Path
    is_counted: bool = True

    def environment(self) -> dict[str, str]:
        """Return the variables with which Python imports this copy, and caches its bytecode."""
        return {
            "PYTHONPATH": str(self.folder),
            "PYTHONDONTWRITEBYTECODE": "",
            "PYTHONHASHSEED": "0",
        }

    def harness_command(self, mode: str) -> tuple[str, ...]:
        """Return the command that runs ``harness.py`` in the mode "server" or "tests"."""
        command = python_command(harness.__file__, mode)
        return (*_VALGRIND, *command) if self.is_counted else command


@dataclass(frozen=True)
class Counter:
    """The instruction counter of a process that runs ``harness.py``."""

    version: Version
    process: local.Process
    channel: socket.socket

    def request(self, function: Callable[[], object]) -> Any:
        """Call a function of the harness in the process. Raises MeasurementError or OSError."""
        self.channel.send(function.__name__.encode())
        if isinstance(self.process, local.LocalServer):
            self.process.popen.send_signal(signal.SIGUSR2)
        result = self.channel.recv(1024)
        if not result:
            raise MeasurementError(f"the process has exited in {function.__name__}")
        return ast.literal_eval(result.decode())

    def total(self) -> int:
        """Return the number of instructions since the start of the process, in all its threads."""
        if not self.version.is_counted:
            return 0
        child = self.request(harness.write_count)
        report = (self.process.folder / f"count.{child}").read_bytes()
        (count,) = re.findall(rb"(?m)^summary: (\d+)", report)
        return int(count)

    def during(self, work: Callable[[], object]) -> int:
        """Call ``work``, and return the number of instructions that the process runs meanwhile."""
        self.request(harness.collect_garbage)
        before = self.total()
        work()
        count = self.total() - before
        if path := self.request(harness.find_foreign_module):
            raise MeasurementError(f"it has imported {path}, which belongs to another version")
        return count


@contextmanager
def counted_server(version: Version, *options: str) -> Iterator[tuple[local.Process, Counter]]:
    """Run a server with stopped clocks and a paused cron. ``options`` are as for redis-server."""
    ours, theirs = _channel()
    program = version.harness_command("server")
    server = local.LocalServer(
        *_OPTIONS, *options, program=program, env=version.environment(), stdin=theirs
    )
    with ours, theirs, server:
        theirs.close()  # Our end reports an exit only if the process has the last copy of this one.
        server.call("DEBUG", "PAUSE-CRON", 1)
        yield server, Counter(version, server, ours)


def uncounted_server(version: Version) -> local.Process:
    """Return an ordinary server, to be the primary or the replica of a counted one."""
    return local.LocalServer(*_OPTIONS, env=version.environment())


class _TestProcess(local.Process):
    def start(self) -> None:
        self.launch()  # It has no port to wait for.


@contextmanager
def counted_tests(version: Version) -> Iterator[Counter]:
    """Run a process that uses ``pyredis.testing`` on request."""
    ours, theirs = _channel()
    command = version.harness_command("tests")
    process = _TestProcess(
        command, Target(), name="the tests", env=version.environment(), stdin=theirs
    )
    with ours, theirs, process:
        theirs.close()
        yield Counter(version, process, ours)


def _channel() -> tuple[socket.socket, socket.socket]:
    """Return our end and the harness' end of a connection that carries whole messages."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    ours.settimeout(TIMEOUT_S)
    return ours, theirs
