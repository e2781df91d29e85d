"""Additions to the in-memory disk and children of ``pyredis.server.inmemory``, for tests."""

import os
from collections.abc import Callable
from io import BytesIO

from pyredis.base.interfaces.system import ChildEnd, ChildReport, Job
from pyredis.server.inmemory.children import InlineChildren
from pyredis.server.inmemory.disk import SimDisk


def safe_bytes(disk: SimDisk, name: str) -> bytes:
    """Return the part of a file that is guaranteed to be durable."""
    return disk._find(name).durable


class ManualChildren(InlineChildren):
    """Children that run their job at once, but exit only when ``finish`` is called.

    With ``auto``, they exit as soon as their output has been read. If ``room`` is set, only that
    many more bytes of it can be read. The test does the reading; see ``wants_to_read``.
    """

    def __init__(self, auto: bool = False) -> None:
        super().__init__(call_soon=lambda read: None)
        self._process_id = 1000
        self.auto = auto
        self.room: int | None = None
        self.fork_error = 0
        self.jobs: list[str] = []  # the titles of all jobs started so far
        self.at_work = self.killed = False

    def start(self, title: str, job: Job) -> int:
        if self.fork_error:
            raise OSError(self.fork_error, os.strerror(self.fork_error))
        self.jobs.append(title)
        self.at_work, self.killed = True, False
        return super().start(title, job)

    def _report_keys(self, keys: int) -> None:
        self.report = ChildReport(keys, 5 << 20, 6 << 20)

    def finish(self, signal: int = 0) -> None:
        """Make the child exit, normally or by a signal. Does nothing if there is no child."""
        if self.at_work and signal:
            self._end = ChildEnd(0, signal)
            if self._stream is not None:
                self._stream, self.room = BytesIO(self._stream.read(self.room)), None
        self.at_work = False

    def poll(self) -> ChildEnd | None:
        if self.auto and self._is_drained():
            self.finish()
        return None if self.at_work else super().poll()

    def kill(self) -> None:
        self.killed = True
        if self.at_work:
            self.at_work = False
            super().read_stream(-1)  # the rest of the output is never written
            super().kill()

    def read_stream(self, size: int) -> bytes | None:  # type: ignore[override]
        if self.room is None:
            return super().read_stream(size)
        data = super().read_stream(min(size, self.room))
        self.room -= len(data)
        return data if data or self._is_drained() else None

    @property
    def wants_to_read(self) -> Callable[[], None] | None:
        """The server's callback for reading the child's output, if the test should run it now."""
        return self._on_readable if self.room != 0 or self._is_drained() else None

    def _is_drained(self) -> bool:
        return self._stream is None or self._stream.tell() == len(self._stream.getvalue())


class RecordingDisk(SimDisk):
    """A disk that lists the changes made to it in ``done``."""

    def __init__(self, files: dict[str, bytes] | None = None) -> None:
        super().__init__()
        self.restore(files or {})
        self.done: list[str] = []

    def act(self, action: str) -> None:
        super().act(action)
        self.done.append(action)
