"""Simulated child processes (fork): a job runs at once, and its effects appear later.

A forked child sees the data as of the fork. In the simulator no data changes during a call, so the
job is simply called when the child starts. Its disk writes are recorded and applied when the child
exits, after a random time (see ``world/storage.py``). Its output to a pipe becomes readable in
pieces. A pipe holds 64 KB; when it is full, the child waits for the reader.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.system import ChildEnd, ChildReport, Job, StreamJob
from pyredis.server.inmemory.disk import PowerCut

if TYPE_CHECKING:
    from random import Random

    from pyredis.lab.world.storage import NodeDisk, Step
    from pyredis.lab.world.world import World

SIGKILL: Final = 9
_SIGUSR1: Final = 10
_PIPE_BYTES: Final = 1 << 16
_PIECES: Final = 4
_READABLE_US: Final = 20


class SimChildren:
    """The ``Children`` interface for one simulated server process."""

    shares_memory = False

    def __init__(
        self,
        world: World,
        rng: Random,
        disk: NodeDisk,
        process_id: int,
        run: Callable[[Callable[[], None]], None],
    ) -> None:
        """Start without a child. ``run`` schedules a callback for when the server can next run."""
        self.report = ChildReport()
        self.min_us, self.max_us = 20_000, 300_000  # how long a job takes
        self.slept_us = 0  # what the running job has slept
        self.working = False  # inside a job
        self._world = world
        self._rng = rng
        self._disk = disk
        self._next_id = process_id
        self._run = run
        self._number = 0  # of the running child; 0 while there is none
        self._steps: list[Step] = []
        self._since_us = 0
        self._duration_us = 1
        self._succeeded = False
        self._end: ChildEnd | None = None
        self._pipe: bytes | None = None
        self._read = 0
        self._written = 0
        self._on_readable: Callable[[], None] | None = None
        self._call_is_due = False

    # The ``Children`` interface

    def start(self, title: str, job: Job) -> int:
        """Start a child that runs ``job``, and return its process ID."""
        return self._begin(lambda process_id: job(process_id, self._report_keys))

    def start_stream(self, title: str, job: StreamJob) -> int:
        """Start a child whose job writes to a pipe, and return its process ID."""
        pieces: list[bytes] = []
        process_id = self._begin(
            lambda process_id: job(process_id, self._report_keys, pieces.append)
        )
        self._pipe = b"".join(pieces)
        self._read = self._written = 0
        return process_id

    def poll(self) -> ChildEnd | None:
        """Return the child's exit status once after it has exited; otherwise return None."""
        end, self._end = self._end, None
        return end

    def kill(self) -> None:
        """Terminate the child with SIGUSR1, which does not count as an error."""
        self.end(_SIGUSR1)

    def read_stream(self, size: int) -> bytes | None:
        """Read up to ``size`` bytes from the pipe. Return None if it is empty, and b"" at EOF."""
        pipe = self._pipe
        if pipe is None:
            return b""
        data = pipe[self._read : min(self._read + size, self._written)]
        self._read += len(data)
        if data or (self._read == len(pipe) and not self._number):
            return data
        return None

    def watch_stream(self, on_readable: Callable[[], None] | None) -> None:
        """Set the callback for when the pipe has data or is at EOF; None removes the callback."""
        self._on_readable = on_readable
        if on_readable is not None and self._readable():
            self._call_reader_soon()

    def close_stream(self) -> None:
        """Close the pipe. A child that still writes to it ends with an error."""
        self._on_readable = None
        if self._pipe is not None:
            writing = self._read < len(self._pipe)
            self._pipe = None
            if writing and self._number:
                self._number = 0
                self._end = ChildEnd(1)

    # Called by the simulator

    def end(self, signal: int) -> None:
        """End the child by a signal, and discard the disk operations that it has not yet
        applied.
        """
        if self._number:
            self._number = 0
            self._steps = []
            if self._pipe is not None:
                self._pipe = self._pipe[: self._written]
                self._call_reader_soon()
            self._end = ChildEnd(0, signal, was_killed=signal == _SIGUSR1)

    def abandon(self) -> None:
        """End the child with its parent, applying disk operations in proportion to elapsed time."""
        steps, self._steps = self._steps, []
        if self._number:
            self._number = 0
            passed_us = self._world.now_us - self._since_us
            try:
                for step in steps[: len(steps) * passed_us // self._duration_us]:
                    step()
            except OSError:
                pass

    def _begin(self, job: Callable[[int], bool]) -> int:
        self._next_id += 1
        process_id = self._next_id
        self.slept_us = 0
        self.working = True
        try:
            self._succeeded, self._steps = self._disk.record(lambda: job(process_id))
        finally:
            self.working = False
        self._end = None
        self._pipe = None
        self._number = process_id
        self._since_us = self._world.now_us
        duration_us = self._rng.randrange(self.min_us, self.max_us + 1) + self.slept_us
        self._duration_us = duration_us
        self._world.after(duration_us // _PIECES, self._progress, process_id, 1)
        return process_id

    def _report_keys(self, keys: int) -> None:
        self.report = ChildReport(keys)

    def _progress(self, number: int, piece: int) -> None:
        """Advance the child with process ID ``number``: fill the pipe, and exit when it is done."""
        if self._number != number:
            return
        pipe = self._pipe
        if pipe is not None and self._written < len(pipe):
            share = len(pipe) // _PIECES + 1
            written = min(len(pipe), self._written + share, self._read + _PIPE_BYTES)
            if written > self._written:
                self._written = written
                self._call_reader_soon()
        if piece < _PIECES or (pipe is not None and self._read < len(pipe)):
            wait_us = self._duration_us // _PIECES if piece < _PIECES else 1000
            self._world.after(wait_us, self._progress, number, piece + 1)
            return
        self._number = 0
        succeeded = self._succeeded
        try:
            steps, self._steps = self._steps, []
            for step in steps:
                step()
        except OSError:
            succeeded = False
        except PowerCut:
            self._run(lambda: self._disk.act("write"))  # The server meets the dead disk, too.
            return
        self._end = ChildEnd(0 if succeeded else 1)
        if pipe is not None:
            self._call_reader_soon()

    def _readable(self) -> bool:
        pipe = self._pipe
        if pipe is None:
            return False
        return self._read < self._written or (self._read == len(pipe) and not self._number)

    def _call_reader_soon(self) -> None:
        """Call ``on_readable`` soon, and again as long as there is something to read."""
        if not self._call_is_due:
            self._call_is_due = True
            self._world.after(_READABLE_US, self._run, self._call_reader)

    def _call_reader(self) -> None:
        self._call_is_due = False
        if self._on_readable is not None and self._readable():
            self._on_readable()
            if self._on_readable is not None and self._readable():
                self._call_reader_soon()
