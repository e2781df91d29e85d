"""A student's code in a process of its own, with limits of time and memory.

The simulator and the checks stay in the grader's process. The other process gets the arguments of
each call and can send back only a return value, so it cannot forge a verdict or a count of calls.
It starts without environment variables and ``site-packages``, in an empty directory.

This protects against accidents, not against attacks: the process has the rights of its user.
docs/lecturers.md says what that means.
"""

from __future__ import annotations

import contextlib
import json
import os
import queue
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from pyredis.base.system import limits as system_limits
from pyredis.base.system.processes import spawn
from pyredis.lab.exercises import submission
from pyredis.lab.exercises.submission import Answer, SubmissionError

_REPLY_MAX: Final = 1 << 17  # bytes
_START_S: Final = 60.0  # for the interpreter to start, which is not the submission's time
_VARIABLES: Final = ("SYSTEMROOT", "LD_LIBRARY_PATH")  # some interpreters need them to start
_WALL_FACTOR: Final = 3  # on a busy machine, a second of CPU time takes longer
_LATENCY_S: Final = 0.025  # not counted for each call: a busy machine is slow to switch processes


class Limits(NamedTuple):
    """What all calls of one submission may use together."""

    cpu_s: int = 4
    memory_mb: int = 256


class IsolatedModule:
    """A student's file in a child process. ``isolated`` creates one."""

    def __init__(self, process: subprocess.Popen[bytes], filename: str, limits: Limits) -> None:
        self.names: Sequence[str] = ()
        self.warnings: list[str] = []
        """A sentence for each limit that this system does not enforce."""
        self._process = process
        self._filename = filename
        self._limits = limits
        self._number = 0  # of the last request
        self._left_s = _START_S
        self._failure = ""  # why the process cannot be used any more
        self._requests: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._replies: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        # Windows cannot wait for a pipe with a timeout, so a thread does the blocking I/O.
        self._thread = threading.Thread(target=self._exchange, daemon=True)
        self._thread.start()

    def load(self, source: str) -> None:
        """Set the limits, and execute the file. Raises SubmissionError."""
        applied = self._request("limit", system_limits.__file__, *self._limits)
        self._left_s = _WALL_FACTOR * self._limits.cpu_s
        if "memory" not in applied:
            self.warnings.append("This system cannot limit the memory of a submission.")
        if "cpu" not in applied:
            self.warnings.append(
                f"This system cannot limit CPU time; the limit is {self._left_s} s of real time."
            )
        self.names = self._request("load", source, self._filename)

    def call(self, name: str, arguments: tuple[object, ...]) -> Answer:
        """Call one of the file's functions. Raises SubmissionError."""
        reply = self._request("call", name, arguments)
        if len(reply) != len(Answer._fields):
            raise self._interference()
        return Answer(*(each[: submission.TEXT_MAX] for each in reply))

    def close(self) -> None:
        """End the process, and those that it has started."""
        system_limits.kill_session(self._process)
        self._requests.put(b"")
        self._thread.join(1)  # longer only if an escaped process holds the pipe open

    def _exchange(self) -> None:
        """Send each request and read one reply; an empty reply means that the process has ended."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        with contextlib.suppress(OSError), self._process.stdin as out, self._process.stdout as into:
            while request := self._requests.get():
                out.write(request)
                out.flush()
                self._replies.put(into.readline(_REPLY_MAX))
        self._replies.put(b"")

    def _request(self, *request: object) -> list[str]:
        if self._failure:
            raise SubmissionError(self._failure)
        self._number += 1
        start_s = time.monotonic()
        self._requests.put(ascii((self._number, *request)).encode() + b"\n")
        try:
            line = self._replies.get(timeout=max(0.0, self._left_s))
        except queue.Empty:
            limit_s = _WALL_FACTOR * self._limits.cpu_s
            raise self._fail(f"the code did not finish within {limit_s} s") from None
        self._left_s -= max(0.0, time.monotonic() - start_s - _LATENCY_S)
        if not line:
            raise self._ended()
        try:
            number, status, *words = json.loads(line)
        except (ValueError, TypeError, RecursionError):
            raise self._interference() from None
        if number != self._number or not all(isinstance(each, str) for each in words):
            raise self._interference()
        if status != "ok":
            raise SubmissionError("".join(words)[: submission.TEXT_MAX])
        return list(words)

    def _ended(self) -> SubmissionError:
        self.close()
        if system_limits.exceeded_cpu_limit(self._process):
            return self._fail(f"the code used more than {self._limits.cpu_s} s of CPU time")
        return self._fail("the code ended or crashed its process instead of returning")

    def _interference(self) -> SubmissionError:
        return self._fail("the code wrote to the grader's connection; only return values count")

    def _fail(self, reason: str) -> SubmissionError:
        self._failure = f"{self._filename}: {reason}"
        return SubmissionError(self._failure)


@contextlib.contextmanager
def isolated(source: str, filename: str, limits: Limits) -> Iterator[IsolatedModule]:
    """Load a student's file in a new process, which ends with the ``with`` block.

    Raises SubmissionError if the file cannot be loaded.
    """
    needed = {name: os.environ[name] for name in _VARIABLES if name in os.environ}
    with tempfile.TemporaryDirectory(prefix="pyredis-grade-", ignore_cleanup_errors=True) as folder:
        process = spawn(
            [sys.executable, "-I", "-S", "-B", submission.__file__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            cwd=folder,
            env=needed,
            start_new_session=True,
        )
        with contextlib.closing(IsolatedModule(process, filename, limits)) as module:
            module.load(source)
            yield module
