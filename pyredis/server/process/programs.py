"""Runs external programs, such as Sentinel's notification scripts, and reports their exit.

Running programs are polled ten times a second, so the server never blocks on one.
"""

import asyncio
import subprocess
from collections.abc import Callable, Sequence
from typing import Final

_POLL_INTERVAL_S: Final = 0.1

OnEnd = Callable[[int, int, int], None]
"""Called with (job, exit status, signal). Of the last two, the one that does not apply is 0."""


class Programs:
    """The external programs that are running, by job number."""

    def __init__(self, loop: asyncio.AbstractEventLoop, on_end: OnEnd) -> None:
        self._loop = loop
        self._on_end = on_end
        self._running: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, job: int, argv: Sequence[str]) -> int:
        """Start a program with the server's environment and output; return its PID.

        Raises OSError.
        """
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL)
        if not self._running:
            self._loop.call_later(_POLL_INTERVAL_S, self._poll)
        self._running[job] = process
        return process.pid

    def kill(self, job: int) -> None:
        """Kill a job's program with SIGKILL, if it is running."""
        if job in self._running:
            self._running[job].kill()

    def _poll(self) -> None:
        codes = {job: process.poll() for job, process in self._running.items()}
        ended = {job: code for job, code in codes.items() if code is not None}
        for job in ended:
            del self._running[job]
        if self._running:
            self._loop.call_later(_POLL_INTERVAL_S, self._poll)
        for job, code in ended.items():
            if code < 0:  # This is how Popen reports a signal.
                self._on_end(job, 0, -code)
            else:
                self._on_end(job, code, 0)
