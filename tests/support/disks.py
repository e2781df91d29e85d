"""An in-memory disk and in-process children, with fault injection and inspection."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable

from pyredis.base.interfaces.system import ChildEnd, ChildReport, Job, StreamJob
from pyredis.server.inmemory.disk import SimDisk


def safe_bytes(disk: SimDisk, name: str) -> bytes:
    """Return the part of a file that is guaranteed to be durable."""
    return disk._find(name).safe


class MemoryFile:
    """An output file that tracks how much of it has been synced."""

    def __init__(self, disk: MemoryDisk, name: str) -> None:
        self.disk = disk
        self.name = name
        disk.files[name] = b""
        self.synced_bytes = 0

    def write(self, data: bytes) -> None:
        self.disk.may("write")
        self.disk.files[self.name] += data

    def sync(self) -> None:
        self.disk.may("sync")
        self.synced_bytes = len(self.disk.files[self.name])
        self.disk.done.append(f"sync {self.name}")

    def close(self) -> None:
        self.disk.may("close")
        assert self.synced_bytes == len(self.disk.files[self.name]) or self.disk.failures


class MemoryInput:
    """An input file."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.size = len(data)
        self.closed = False

    def read(self, size: int) -> bytes:
        part, self.data = self.data[:size], self.data[size:]
        return part

    def close(self) -> None:
        self.closed = True


class MemoryDisk:
    """An in-memory directory. ``failures`` maps operations to errors; ``done`` logs operations."""

    folder = "/data"

    def __init__(self, **files: bytes) -> None:
        self.files: dict[str, bytes] = {name.replace("_", "."): files[name] for name in files}
        self.failures: dict[str, int] = {}
        self.done: list[str] = []

    def may(self, action: str) -> None:
        if action in self.failures:
            code = self.failures[action]
            raise OSError(code, os.strerror(code))

    def fixed(self) -> MemoryDisk:
        return self

    def exists(self, name: str) -> bool:
        return name in self.files

    def create(self, name: str) -> MemoryFile:
        self.may("create")
        return MemoryFile(self, name)

    def open(self, name: str) -> MemoryInput:
        self.may("open")
        if name not in self.files:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))
        return MemoryInput(self.files[name])

    def rename(self, old: str, new: str) -> None:
        self.may("rename")
        self.files[new] = self.files.pop(old)
        self.done.append(f"rename {old} {new}")

    def remove(self, name: str) -> None:
        if self.files.pop(name, None) is None:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))

    def sync_directory(self) -> None:
        self.may("sync_directory")
        self.done.append("sync folder")


class InlineChildren:
    """Fake child processes that run their job immediately and exit when ``finish`` is called.

    With ``auto``, they exit without that call. If ``room`` is set, only that many more bytes of a
    stream can be read; a test that raises it must then call ``wants_to_read``.
    """

    shares_memory = False

    def __init__(self, auto: bool = False) -> None:
        self.report = ChildReport()
        self.fork_error = 0
        self.number = 1000
        self.killed = False
        self.auto = auto
        self.ended: ChildEnd | None = None
        self.jobs: list[str] = []  # the titles of all jobs started so far
        self.at_work = False
        self.room: int | None = None
        self.on_readable: Callable[[], None] | None = None
        self._status = 0
        self._stream: bytes | None = None

    def start(self, title: str, job: Job) -> int:
        self._begin(title)
        self._status = 0 if job(self.number, self._on_progress) else 1
        return self.number

    def start_stream(self, title: str, job: StreamJob) -> int:
        self._begin(title)
        pieces: list[bytes] = []
        self._status = 0 if job(self.number, self._on_progress, pieces.append) else 1
        self._stream = b"".join(pieces)
        return self.number

    def _begin(self, title: str) -> None:
        if self.fork_error:
            raise OSError(self.fork_error, os.strerror(self.fork_error))
        self.jobs.append(title)
        self.number += 1
        self.killed = False
        self.at_work = True

    def _on_progress(self, keys: int) -> None:
        self.report = ChildReport(keys, 5 << 20, 6 << 20)

    def finish(self, signal: int = 0) -> None:
        """Make the child exit, normally or by a signal. Does nothing if there is no child."""
        if not self.at_work:
            return
        self.at_work = False
        self.ended = ChildEnd(0, signal) if signal else ChildEnd(self._status)
        if signal and self._stream is not None:
            self._stream = self._stream[: self.room]
            self.room = None

    def poll(self) -> ChildEnd | None:
        if self.auto and self.at_work and not self._stream:
            self.finish()
        ended, self.ended = self.ended, None
        return ended

    def kill(self) -> None:
        self.killed = True
        if self.at_work:
            self.at_work = False
            self.ended = ChildEnd(0, 10, was_killed=True)
            self._stream = None if self._stream is None else b""

    # The stream

    def read_stream(self, size: int) -> bytes | None:
        if self._stream is None:
            return b""
        size = size if self.room is None else min(size, self.room)
        data, self._stream = self._stream[:size], self._stream[size:]
        if self.room is not None:
            self.room -= len(data)
        return data if data or not self._stream else None

    def watch_stream(self, on_readable: Callable[[], None] | None) -> None:
        self.on_readable = on_readable

    def close_stream(self) -> None:
        self.on_readable = None
        self._stream = None

    @property
    def wants_to_read(self) -> Callable[[], None] | None:
        """Return the callback that reads the child's output if it should run now, for the caller to
        run.
        """
        at_end = not self._stream
        return self.on_readable if at_end or self.room is None or self.room > 0 else None
