"""Simulated child processes (fork): a job runs at once, and its effects appear later.

A forked child sees the data as of the fork. In the simulator no data changes during a call, so the
job is simply called when the child starts. Its disk writes are recorded and applied when the child
exits, after a random time (see ``world/storage.py``). Its output to a pipe becomes readable in
pieces. A pipe holds 64 KB; when it is full, the child waits for the reader.
"""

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
_PIECES: Final = 4  # a child advances in this many steps
_READABLE_US: Final = 20  # from a write to the pipe until the parent notices it
_PIPE_POLL_US: Final = 1000  # how often a child that waits for the reader looks again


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
        self.min_us = 20_000  # how long a job takes at least
        self.max_us = 300_000
        self.slept_us = 0  # what the running job has slept
        self.working = False  # inside a job
        self._world = world
        self._rng = rng
        self._disk = disk
        self._last_id = process_id
        self._run = run
        self._child_id = 0  # the process ID of the running child; 0 while there is none
        self._steps: list[Step] = []  # its disk operations, not yet applied
        self._since_us = 0
        self._duration_us = 1
        self._succeeded = False
        self._end: ChildEnd | None = None
        self._pipe: bytes | None = None  # all that the job writes to its pipe, if it has one
        self._read_bytes = 0
        self._written_bytes = 0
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
        self._read_bytes = self._written_bytes = 0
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
        data = pipe[self._read_bytes : min(self._read_bytes + size, self._written_bytes)]
        self._read_bytes += len(data)
        if data or (self._read_bytes == len(pipe) and not self._child_id):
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
            writing = self._read_bytes < len(self._pipe)
            self._pipe = None
            if writing and self._child_id:
                self._child_id = 0
                self._end = ChildEnd(1)

    # Called by the simulator

    def end(self, signal: int) -> None:
        """End the child by a signal, and discard its pending disk operations."""
        if self._child_id:
            self._child_id = 0
            self._steps = []
            if self._pipe is not None:
                self._pipe = self._pipe[: self._written_bytes]
                self._call_reader_soon()
            self._end = ChildEnd(0, signal, was_killed=signal == _SIGUSR1)

    def abandon(self) -> None:
        """End the child with its parent, applying disk operations in proportion to elapsed time."""
        steps, self._steps = self._steps, []
        if self._child_id:
            self._child_id = 0
            passed_us = self._world.now_us - self._since_us
            try:
                for step in steps[: len(steps) * passed_us // self._duration_us]:
                    step()
            except OSError:
                pass  # The child would have failed here, and nobody is left to notice.

    def _begin(self, job: Callable[[int], bool]) -> int:
        self._last_id += 1
        process_id = self._last_id
        self.slept_us = 0
        self.working = True
        try:
            self._succeeded, self._steps = self._disk.record(lambda: job(process_id))
        finally:
            self.working = False
        self._end = None
        self._pipe = None
        self._child_id = process_id
        self._since_us = self._world.now_us
        duration_us = self._rng.randrange(self.min_us, self.max_us + 1) + self.slept_us
        self._duration_us = duration_us
        self._world.after(duration_us // _PIECES, self._progress, process_id, 1)
        return process_id

    def _report_keys(self, keys: int) -> None:
        self.report = ChildReport(keys)

    def _progress(self, child_id: int, piece: int) -> None:
        """Advance the child with this process ID: fill the pipe, and exit when it is done."""
        if self._child_id != child_id:
            return
        pipe = self._pipe
        if pipe is not None and self._written_bytes < len(pipe):
            share = len(pipe) // _PIECES + 1
            written = min(len(pipe), self._written_bytes + share, self._read_bytes + _PIPE_BYTES)
            if written > self._written_bytes:
                self._written_bytes = written
                self._call_reader_soon()
        if piece < _PIECES or (pipe is not None and self._read_bytes < len(pipe)):
            wait_us = self._duration_us // _PIECES if piece < _PIECES else _PIPE_POLL_US
            self._world.after(wait_us, self._progress, child_id, piece + 1)
            return
        self._child_id = 0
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
        return self._read_bytes < self._written_bytes or (
            self._read_bytes == len(pipe) and not self._child_id
        )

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
