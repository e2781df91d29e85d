"""Background jobs without ``fork``: a job runs to its end inside the call that starts it.

A forked child sees the data as of the fork. No command runs during a call, so a job that is simply
called sees the same snapshot. The server learns of its end from ``poll``, as with a real child.
(The lab's ``SimChildren`` also gives a job a duration, so that faults can interrupt it.)
"""

from collections.abc import Callable
from io import BytesIO

from pyredis.base.interfaces.system import KILLED, ChildEnd, ChildReport, Job, StreamJob


class InlineChildren:
    """A stand-in for forked child processes, for a node that shares its process with others."""

    shares_memory = False

    def __init__(self, call_soon: Callable[[Callable[[], None]], None]) -> None:
        """Store ``call_soon``, which must run its argument in a later batch of the node."""
        self.report = ChildReport()
        self._call_soon = call_soon
        self._process_id = 0
        self._end: ChildEnd | None = None
        self._stream: BytesIO | None = None
        self._on_readable: Callable[[], None] | None = None
        self._is_read_scheduled = False

    def start(self, title: str, job: Job) -> int:
        """Run ``job``, and return a new number in place of a process ID."""
        self._process_id += 1
        self.report = ChildReport()
        self._end = ChildEnd(0 if job(self._process_id, self._report_keys) else 1)
        return self._process_id

    def start_stream(self, title: str, job: StreamJob) -> int:
        """Run ``job`` to its end, and keep its whole output for ``read_stream``."""
        self.close_stream()
        pieces: list[bytes] = []
        number = self.start(title, lambda process_id, keys: job(process_id, keys, pieces.append))
        self._stream = BytesIO(b"".join(pieces))
        return number

    def read_stream(self, size: int) -> bytes:
        """Read up to ``size`` bytes of the job's output; b"" at its end."""
        return b"" if self._stream is None else self._stream.read(size)

    def watch_stream(self, on_readable: Callable[[], None] | None) -> None:
        """Call ``on_readable`` in one batch after another, until it is replaced by None."""
        self._on_readable = on_readable
        self._schedule_read()

    def close_stream(self) -> None:
        """Discard the rest of the job's output."""
        self._stream = self._on_readable = None

    def poll(self) -> ChildEnd | None:
        """Return the result of the last job once, and None afterwards."""
        end, self._end = self._end, None
        return end

    def kill(self) -> None:
        """Report the job as killed, unless its result has been collected. Its files remain."""
        if self._end is not None:
            self._end = KILLED

    def _report_keys(self, keys: int) -> None:
        self.report = ChildReport(keys)

    def _schedule_read(self) -> None:
        if self._on_readable and self._stream is not None and not self._is_read_scheduled:
            self._is_read_scheduled = True
            self._call_soon(self._read)

    def _read(self) -> None:
        self._is_read_scheduled = False
        if self._on_readable is not None:
            self._on_readable()
            self._schedule_read()
