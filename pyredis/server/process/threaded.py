"""Background saves without ``fork``: the job runs in a thread, on a copy of the dataset.

``persistence/child.py`` makes the copy, which is the only long pause of the server. The thread and
the event loop then compete for the interpreter lock. A busy thread would hold it for 5 ms after
each system call of the server, and one batch makes dozens. So the thread waits for one iteration of
the event loop after each slice of work.

A thread cannot be killed. ``kill`` makes the job's next progress report raise an exception, and
waits for that. As with a killed process, the job then cannot rename a file over a newer one.
"""

import asyncio
import contextlib
import errno
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Final

from pyredis.base.bug_log import BUG_REPORT, traceback_lines
from pyredis.base.interfaces.system import KILLED, ChildEnd, ChildReport, Job, StreamJob
from pyredis.base.log_levels import LogLevel

_SLICE_S: Final = 0.002
_STREAM_BYTES: Final = 1 << 20  # the job waits while this much of its output is unread

Callback = Callable[[], None]


class _Stopped(Exception):
    """Raised in the job's thread when the server has killed the job or closed its stream."""


class ThreadedChildren:
    """The ``Children`` implementation that runs each job in a thread, one at a time.

    All methods must be called in the thread of the event loop.
    """

    shares_memory = True

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        batch: Callable[[Callback], None],
        log: Callable[[LogLevel, str], None],
        hides: Callable[[], bool] = lambda: False,
    ) -> None:
        """Store the callbacks, without starting a thread yet.

        ``batch`` runs its argument at the start of a batch. ``hides`` returns whether user data
        is hidden from the log.
        """
        self.report = ChildReport()
        self._loop = loop
        self._batch = batch
        self._log = log
        self._hides = hides
        self._thread: threading.Thread | None = None
        self._on_readable: Callback | None = None
        self._slice_end_s = 0.0
        self._changed = threading.Condition()  # notified when an attribute below changes
        self._end: ChildEnd | None = None
        self._is_killed = False
        self._has_turn = False
        self._stream: deque[memoryview] | None = None
        self._unread_bytes = 0
        self._is_writing = False

    def start(self, title: str, job: Job) -> int:
        """Start a thread that runs ``job``, and return its ID. Raises OSError."""
        assert self._thread is None, "only one job can run at a time"
        self.report = ChildReport()
        self._end = None
        self._is_killed = False
        thread = threading.Thread(target=self._run, args=(job,), name=title, daemon=True)
        try:
            thread.start()
        except RuntimeError as error:  # no more threads
            raise OSError(errno.EAGAIN, str(error)) from error
        self._thread = thread
        return thread.native_id or 0

    def poll(self) -> ChildEnd | None:
        """Return how the job ended if it has just done so, otherwise None."""
        if self._thread is None or self._end is None:
            return None
        self._thread = None
        return self._end

    def kill(self) -> None:
        """Stop the job, if there is one, and wait for its current chunk or fsync to end."""
        if self._thread is not None:
            with self._changed:
                self._is_killed = True
                self._changed.notify()
            self._thread.join()

    def start_stream(self, title: str, job: StreamJob) -> int:
        """Start a thread whose output ``read_stream`` returns; return its ID. Raises OSError."""
        self.close_stream()
        self._stream = deque()
        self._unread_bytes = 0
        self._is_writing = True
        return self.start(title, lambda number, report: job(number, report, self._write))

    def read_stream(self, size: int) -> bytes | None:
        """Return up to ``size`` bytes of the job's output: b"" at EOF, None if none are ready."""
        with self._changed:
            if not self._stream:
                return None if self._stream is not None and self._is_writing else b""
            data = bytearray()
            while self._stream and len(data) < size:
                piece = self._stream.popleft()
                remaining = size - len(data)
                data += piece[:remaining]
                if len(piece) > remaining:
                    self._stream.appendleft(piece[remaining:])
            self._unread_bytes -= len(data)
            self._changed.notify()
        return bytes(data)

    def watch_stream(self, on_readable: Callback | None) -> None:
        """Call ``on_readable`` whenever the job's output is readable; None stops this."""
        was_watched = self._on_readable is not None
        self._on_readable = on_readable
        if on_readable is not None and not was_watched:
            self._loop.call_soon(self._announce)

    def close_stream(self) -> None:
        """Discard the job's output. A job that is still writing fails."""
        with self._changed:
            self._stream = self._on_readable = None
            self._changed.notify()

    def _is_readable(self) -> bool:
        with self._changed:  # ``_write`` schedules ``_announce`` before it has appended the data
            return self._stream is not None and (bool(self._stream) or not self._is_writing)

    def _announce(self) -> None:
        if self._on_readable is not None and self._is_readable():
            self._batch(self._on_readable)
            if self._on_readable is not None and self._is_readable():
                self._loop.call_soon(self._announce)

    def _give_turn(self) -> None:
        with self._changed:
            self._has_turn = True
            self._changed.notify()

    # In the job's thread

    def _run(self, job: Job) -> None:
        end = ChildEnd(1)
        try:
            if job(threading.get_native_id(), self._report):
                end = ChildEnd(0)
        except _Stopped:
            if self._is_killed:
                end = KILLED
        except Exception:
            for line in (
                f"{BUG_REPORT} a background job failed",
                *traceback_lines(self._hides()),
            ):
                self._log("warning", line)
        finally:
            with self._changed:
                self._is_writing = False
                self._end = end
            self._call_in_loop(self._announce)

    def _report(self, keys: int) -> None:
        """Record the progress, and let the event loop run if the slice is over."""
        self.report = ChildReport(keys)
        if time.perf_counter() >= self._slice_end_s:
            with self._changed:
                self._has_turn = False
                self._call_in_loop(self._give_turn)
                self._changed.wait_for(lambda: self._has_turn or self._is_killed)
            self._slice_end_s = time.perf_counter() + _SLICE_S
        if self._is_killed:
            raise _Stopped

    def _write(self, data: bytes) -> None:
        with self._changed:
            self._changed.wait_for(
                lambda: (
                    self._unread_bytes < _STREAM_BYTES or self._stream is None or self._is_killed
                )
            )
            if self._stream is None or self._is_killed:
                raise _Stopped
            if data:
                if not self._stream:
                    self._call_in_loop(self._announce)
                self._stream.append(memoryview(data))
                self._unread_bytes += len(data)

    def _call_in_loop(self, callback: Callback) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed, and the process is exiting
            self._loop.call_soon_threadsafe(callback)
