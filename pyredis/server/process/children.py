"""Forked child processes, which write point-in-time snapshots for RDB, AOF and replication.

``fork`` gives the child a copy-on-write view of all memory, in the time it takes to copy the page
tables (about 10 ms for a million keys). CPython updates the reference count of every object that it
reads, so a saving child ends up copying most of the data. ``gc.freeze`` before the fork keeps the
garbage collectors of both processes from adding to that.

The child reports its progress and private memory through a pipe, once a second and when it ends;
its exit status indicates success. It ignores SIGINT and SIGTERM, which are meant for the server,
and exits if the server dies. A child for diskless replication has a second pipe for the snapshot.
That pipe provides backpressure: the child blocks in ``write`` until the server has read, and fails
once the server has closed its end.

``on_child`` is called first in the child, to close inherited sockets. Otherwise a connection that
the server closes would stay open until the child exits.
"""

import contextlib
import gc
import os
import signal
import struct
import time
import warnings
from collections.abc import Callable
from typing import Final, NoReturn

from pyredis.base.bug_log import BUG_REPORT, traceback_lines
from pyredis.base.interfaces.system import ChildEnd, ChildReport, Job, Report, StreamJob, Write
from pyredis.base.log_levels import LogLevel
from pyredis.base.system import linux

_RECORD: Final = struct.Struct("<QQQ")
_INTERVAL_S: Final = 1.0
_MEMORY_SHARE: Final = 100  # at most a hundredth of the time goes into measuring memory
_READ_BYTES: Final = 1 << 16
_MEGABYTE: Final = 1 << 20
# What Redis' log calls the work of a child with this process title.
_WORK_BY_TITLE: Final = {
    "redis-rdb-bgsave": "RDB",
    "redis-rdb-to-slaves": "RDB",
    "redis-aof-rewrite": "AOF rewrite",
}
_STREAM_BYTES: Final = 1 << 20  # the buffer size of the snapshot pipe, where it can be set

Watch = Callable[[int, Callable[[], None] | None], None]
"""Registers a callback for when a descriptor is readable; None removes it."""


class ServerGone(Exception):
    """Raised in a child process when its parent, the server, has exited."""


class PipeClosed(Exception):
    """Raised in a child process when the server has closed its end of the snapshot pipe."""


class ForkedChildren:
    """The ``Children`` implementation that forks real processes, one at a time."""

    shares_memory = False

    def __init__(
        self,
        log: Callable[[LogLevel, str], None],
        on_child: Callable[[str], None] = lambda title: None,
        watch: Watch = lambda fd, on_readable: None,
        hides: Callable[[], bool] = lambda: False,
    ) -> None:
        """Store the callbacks, without forking a child yet.

        ``on_child`` is called in each new child, with its process title. ``watch`` registers a
        descriptor with the event loop. ``hides`` returns whether user data is hidden from the log.
        """
        self._hides = hides
        self._log = log
        self._on_child = on_child
        self._watch = watch
        self._process_id = 0
        self._pipe = -1
        self._unread = b""
        self._report = ChildReport()
        self._stream = -1
        self._on_stream: Callable[[], None] | None = None

    @property
    def report(self) -> ChildReport:
        """The child's latest progress report."""
        return self._report

    def start(self, title: str, job: Job) -> int:
        """Fork a child that runs ``job``, and return its process ID. Raises OSError."""
        assert not self._process_id, "only one child process can run at a time"
        server = os.getpid()
        reading, writing = os.pipe()
        gc.collect(1)  # frozen garbage would never be collected
        gc.freeze()
        was_enabled = gc.isenabled()
        gc.disable()
        try:
            # Python warns about other threads, such as that of fsync, whose locks the child never
            # takes. Under ``-W error``, the warning would be raised after the fork.
            with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
                process_id = os.fork()
        except OSError:
            os.close(reading)
            os.close(writing)
            if was_enabled:
                gc.enable()
            raise
        if process_id == 0:
            os.close(reading)
            reporter = _Reporter(server, writing, self._log)
            _run(job, title, reporter, self._on_child, self._log, hides=self._hides())
        if was_enabled:
            gc.enable()
        os.close(writing)
        os.set_blocking(reading, False)
        self._process_id = process_id
        self._pipe = reading
        self._unread = b""
        self._report = ChildReport()
        return process_id

    def poll(self) -> ChildEnd | None:
        """Read the child's progress. Return how it ended if it has just exited, otherwise None."""
        if not self._process_id:
            return None
        try:
            process_id, status = os.waitpid(self._process_id, os.WNOHANG)
        except ChildProcessError:
            # The child has already been reaped. Its result is unknown, so it counts as exit code 1.
            process_id = self._process_id
            status = 1 << 8
        self._read()
        if not process_id:
            return None
        os.close(self._pipe)
        self._process_id = 0
        self._pipe = -1
        if os.WIFSIGNALED(status):
            number = os.WTERMSIG(status)
            return ChildEnd(0, signal=number, was_killed=number == signal.SIGUSR1)
        return ChildEnd(os.WEXITSTATUS(status))

    def kill(self) -> None:
        """Terminate the child, if there is one, with SIGUSR1."""
        if self._process_id:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self._process_id, signal.SIGUSR1)

    def start_stream(self, title: str, job: StreamJob) -> int:
        """Fork a child that writes its output to a pipe, and return its PID. Raises OSError."""
        self.close_stream()
        reading, writing = os.pipe()

        def in_child(process_id: int, report: Report) -> bool:
            os.close(reading)
            return job(process_id, report, _writer(writing))

        try:
            process_id = self.start(title, in_child)
        except OSError:
            os.close(reading)
            raise
        finally:
            os.close(writing)
        os.set_blocking(reading, False)
        linux.enlarge_pipe(reading, _STREAM_BYTES)
        self._stream = reading
        return process_id

    def read_stream(self, size: int) -> bytes | None:
        """Return up to ``size`` bytes of the child's output: b"" at EOF, None if none are ready."""
        if self._stream < 0:
            return b""
        try:
            return os.read(self._stream, size)
        except BlockingIOError:
            return None

    def watch_stream(self, on_readable: Callable[[], None] | None) -> None:
        """Call ``on_readable`` whenever the child's output pipe is readable; None stops this."""
        if self._stream >= 0 and on_readable != self._on_stream:
            self._on_stream = on_readable
            self._watch(self._stream, on_readable)

    def close_stream(self) -> None:
        """Close the server's end of the child's output pipe."""
        if self._stream >= 0:
            self.watch_stream(None)
            os.close(self._stream)
            self._stream = -1

    def _read(self) -> None:
        """Drain the progress pipe, and keep the newest complete record."""
        with contextlib.suppress(BlockingIOError):
            while data := os.read(self._pipe, _READ_BYTES):
                self._unread += data
        whole = len(self._unread) // _RECORD.size * _RECORD.size
        if whole:
            self._report = ChildReport(*_RECORD.unpack(self._unread[whole - _RECORD.size : whole]))
            self._unread = self._unread[whole:]


def _writer(pipe: int) -> Write:
    """Return the function with which the child writes to its output pipe."""

    def write(data: bytes) -> None:
        left = memoryview(data)
        try:
            while left:
                left = left[os.write(pipe, left) :]
        except BrokenPipeError:
            raise PipeClosed from None

    return write


class _Reporter:
    """The child's end of the progress pipe. It is called with the number of keys processed."""

    def __init__(self, server: int, pipe: int, log: Callable[[LogLevel, str], None]) -> None:
        self._server = server
        self._pipe = pipe
        self._log = log
        self._next_report_s = 0.0
        self._keys = 0
        self._cow_bytes = 0  # the memory that has been copied on write
        self._peak_bytes = 0
        self._sum_bytes = 0  # the sum of all measurements, for their average
        self._measurements = 0
        self._next_measurement_s = 0.0

    def __call__(self, keys: int) -> None:
        """Report progress, at most once a second. Raises ServerGone if the server has exited."""
        self._keys = keys
        if os.getppid() != self._server:
            raise ServerGone
        now = time.monotonic()
        if now >= self._next_report_s:
            self._next_report_s = now + _INTERVAL_S
            if now >= self._next_measurement_s:
                self._measure()
                spent = time.monotonic() - now
                self._next_measurement_s = now + spent * _MEMORY_SHARE
            self._send()

    def finish(self, kind: str) -> None:
        """Send the final report, and log the copy-on-write statistics."""
        self._measure()
        self._send()
        current = self._cow_bytes // _MEGABYTE
        peak = self._peak_bytes // _MEGABYTE
        average = self._sum_bytes // self._measurements // _MEGABYTE
        self._log(
            "notice",
            f"Fork CoW for {kind}: current {current} MB, peak {peak} MB, average {average} MB",
        )

    def _measure(self) -> None:
        self._cow_bytes = linux.private_dirty_bytes()
        self._peak_bytes = max(self._peak_bytes, self._cow_bytes)
        self._sum_bytes += self._cow_bytes
        self._measurements += 1

    def _send(self) -> None:
        try:
            os.write(self._pipe, _RECORD.pack(self._keys, self._cow_bytes, self._peak_bytes))
        except BrokenPipeError:
            raise ServerGone from None


def _run(
    job: Job,
    title: str,
    reporter: _Reporter,
    on_child: Callable[[str], None],
    log: Callable[[LogLevel, str], None],
    *,
    hides: bool,
) -> NoReturn:
    """Run ``job`` in the child process, and exit with status 0 on success or 1 on failure."""
    status = 1
    try:
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        signal.signal(signal.SIGUSR1, signal.SIG_DFL)
        linux.lower_priority()
        on_child(title)
        if job(os.getpid(), reporter):
            reporter.finish(_WORK_BY_TITLE.get(title, title))
            status = 0
    except ServerGone:
        log("warning", "The parent process has exited, exiting.")
    except PipeClosed:
        log("warning", "The parent process has closed the pipe, exiting.")
    except BaseException:
        for line in (f"{BUG_REPORT} a child process failed", *traceback_lines(hides)):
            log("warning", line)
    finally:
        os._exit(status)
