"""Runs the nodes of a group as processes: start, kill, pause, stop, and read their logs.

A process that has exited was either *killed* or *stopped* on request, or has *ended* by itself,
which is reported to the user.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterable
from enum import StrEnum
from pathlib import Path
from typing import Final

import pyredis
from pyredis.config.kinds import quoted
from pyredis.tools.console import ToolError, reason
from pyredis.tools.up import guard
from pyredis.tools.up.layout import Node

LOG_END_BYTES: Final = 2000
STOP_S: Final = 15.0  # a primary waits for its replicas for ten seconds


class State(StrEnum):
    """The lifecycle state of a node's process."""

    NEW = "new"
    STARTING = "starting"
    RUNNING = "running"
    PAUSED = "paused"
    KILLED = "killed"
    STOPPED = "stopped"
    ENDED = "ended"


ALIVE: Final = (State.STARTING, State.RUNNING, State.PAUSED)


class Guard:
    """The watchdog process that cleans up when ``pyredis up`` exits; see ``guard.py``."""

    def __init__(self, folder: Path) -> None:
        """Start the watchdog, which will remove ``folder`` at the end."""
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-S", guard.__file__, str(folder)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            process_group=0,
        )
        self.group = self._process.pid

    def end(self) -> None:
        """Make the watchdog kill all nodes and remove the directory, and wait until it is done."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.close()
        self._process.stdout.read()
        self._process.wait()


class Process:
    """The process of one node, with its own directory."""

    def __init__(self, node: Node, folder: Path, group: int) -> None:
        """Write the node's configuration files, unless they exist. Raises OSError."""
        self.node = node
        self.folder = folder
        self._group = group
        self._process: subprocess.Popen[bytes] | None = None
        self._state = State.NEW
        self._config = folder / ("redis.conf" if node.has_data else "sentinel.conf")
        self._log = folder / "log"
        if not self._config.exists():
            folder.mkdir(parents=True, exist_ok=True)
            if node.nodes_conf:
                (folder / "nodes.conf").write_text(node.nodes_conf)
            self._config.write_text("\n".join(_lines(node, folder)) + "\n")

    @property
    def state(self) -> State:
        """The current state; ENDED if the process has exited by itself."""
        if self._state in ALIVE and self._process is not None and self._process.poll() is not None:
            self._state = State.ENDED
        return self._state

    @property
    def is_alive(self) -> bool:
        """Whether the process is starting, running or paused."""
        return self.state in ALIVE

    @property
    def end(self) -> str:
        """The exit status or the fatal signal of the ended process, as text."""
        status = 0 if self._process is None else self._process.returncode
        if status >= 0:
            return f"exit status {status}"
        with contextlib.suppress(ValueError):
            return signal.Signals(-status).name
        return f"signal {-status}"

    def start(self) -> None:
        """Start the process, without waiting until it answers. Raises ToolError."""
        ours = (sys.executable, "-m", self.node.program)
        command = (self.node.server,) if self.node.server else ours
        try:
            with self._log.open("ab") as log:
                self._process = subprocess.Popen(
                    [*command, str(self._config)],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    cwd=self.folder,
                    env=_environment(),
                    process_group=self._group,
                )
        except OSError as error:
            raise ToolError(f"Cannot start {self.node.name}: {reason(error)}") from error
        self._state = State.STARTING

    def answers(self) -> None:
        """Record that the node has answered: a STARTING process becomes RUNNING."""
        if self.state is State.STARTING:
            self._state = State.RUNNING

    def kill(self) -> None:
        """Send SIGKILL, and wait for the process to exit."""
        self._signal(signal.SIGKILL)
        self._state = State.KILLED
        self.wait()

    def terminate(self) -> None:
        """Send SIGTERM (and SIGCONT, in case it is paused) for an orderly shutdown. Do not wait."""
        self._signal(signal.SIGTERM, signal.SIGCONT)
        self._state = State.STOPPED

    def wait(self) -> None:
        """Wait for the process to exit, and kill it after ``STOP_S`` seconds."""
        if self._process is None:
            return
        try:
            self._process.wait(STOP_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()

    def pause(self) -> None:
        """Suspend the process with SIGSTOP. Its connections stay open."""
        self._signal(signal.SIGSTOP)
        self._state = State.PAUSED

    def resume(self) -> None:
        """Resume a paused process with SIGCONT."""
        self._signal(signal.SIGCONT)
        self._state = State.RUNNING

    def log_end(self, lines: int) -> list[str]:
        """Return the last ``lines`` lines of the node's log."""
        with self._log.open("rb") as log:
            size = log.seek(0, os.SEEK_END)
            log.seek(max(0, size - LOG_END_BYTES))
            return log.read().decode("utf-8", "replace").splitlines()[-lines:]

    def _signal(self, *signals: signal.Signals) -> None:
        if self._process is not None:
            for each in signals:
                self._process.send_signal(each)


def _lines(node: Node, folder: Path) -> Iterable[str]:
    return (f"port {node.port}", f"bind {node.host}", f"dir {quoted(str(folder))}", *node.lines)


def _environment() -> dict[str, str]:
    """Return the environment for a node: the current one, with this package on PYTHONPATH."""
    root = str(Path(pyredis.__file__).parent.parent)
    path = os.pathsep.join(filter(None, (root, os.environ.get("PYTHONPATH"))))
    return {**os.environ, "PYTHONPATH": path}
