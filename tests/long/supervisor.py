"""Runs a command with a time limit, and leaves none of its descendants behind. Linux only.

Jobs start servers in other sessions, which a signal to the job's process group does not reach. So
this process becomes a *subreaper* (see prctl(2)): it inherits each descendant whose parent has
ended. Killing its own children until none is left therefore ends all descendants, and no other
process.
"""

import contextlib
import ctypes
import os
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import BinaryIO

GRACE_S = 20.0  # between SIGTERM and SIGKILL, so that a job can remove its files and containers
_POLL_S = 0.05
_PR_SET_CHILD_SUBREAPER = 36
# Through these variables, the ARGS of `make test-long` would reach a job's own make,
_MAKE_VARIABLES = ("ARGS", "MAKEFLAGS", "MAKELEVEL", "MAKEOVERRIDES", "MFLAGS")
# and a job would take itself for a part of the test that runs it.
_HIDDEN_VARIABLES = (*_MAKE_VARIABLES, "PYTEST_CURRENT_TEST", "PYTEST_VERSION")


class Supervisor:
    """Owns the children of this process, and its handlers of the signals that end a program."""

    def __init__(self) -> None:
        self.stop_signal: signal.Signals | None = None
        if ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
            raise OSError(ctypes.get_errno(), "cannot become a subreaper")
        signal.signal(signal.SIGINT, self._on_signal)
        signal.signal(signal.SIGTERM, self._on_signal)
        if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # It is ignored under nohup.
            signal.signal(signal.SIGHUP, self._on_signal)

    def run(self, words: Sequence[str], log: BinaryIO, limit_s: float) -> str | None:
        """Run a command. Return the reason why it has failed, or None if it has not."""
        environment = {
            name: value for name, value in os.environ.items() if name not in _HIDDEN_VARIABLES
        }
        try:
            process = subprocess.Popen(
                words,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        except OSError as error:
            return f"cannot start {words[0]}: {error.strerror}"
        try:
            return self._wait(process, limit_s)
        finally:
            _stop_descendants(process)

    def _wait(self, process: subprocess.Popen[bytes], limit_s: float) -> str | None:
        deadline_s = time.monotonic() + limit_s
        while process.returncode is None:
            if self.stop_signal:
                return f"interrupted by {self.stop_signal.name}"
            if time.monotonic() >= deadline_s:
                return f"timed out after {limit_s / 60:g} minutes"
            time.sleep(_POLL_S)
            _reap_children(process)
        return f"exit status {process.returncode}" if process.returncode else None

    def _on_signal(self, number: int, frame: object) -> None:
        self.stop_signal = signal.Signals(number)


def _stop_descendants(process: subprocess.Popen[bytes]) -> None:
    """Ask the command's process group to end, and kill whatever outlasts the grace period."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGTERM)
    deadline_s = time.monotonic() + GRACE_S
    while _reap_children(process):
        if time.monotonic() >= deadline_s:
            for child in _children():
                os.kill(child, signal.SIGKILL)
        time.sleep(_POLL_S)


def _reap_children(process: subprocess.Popen[bytes]) -> bool:
    """Collect the children that have ended, including ``process``. Return whether any remain."""
    while True:
        try:
            child, status = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return False
        if child == 0:
            return True
        if child == process.pid:
            process.returncode = os.waitstatus_to_exitcode(status)


def _children() -> list[int]:
    parent_line = f"PPid:\t{os.getpid()}".encode()
    children = []
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError):  # The process may have ended.
            if parent_line in Path("/proc", name, "status").read_bytes().splitlines():
                children.append(int(name))
    return children
