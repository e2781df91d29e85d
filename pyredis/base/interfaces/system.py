"""Interfaces to what core code may not access directly: time, randomness, files and processes.

A real server is given the operating system's implementations; tests and the simulator pass fakes.
"""

import random
import time
from collections.abc import Callable
from typing import NamedTuple, Protocol


class Clock(Protocol):
    """A wall clock and a monotonic clock, with no fixed relation between them.

    The wall clock can be set at any time. It is for times that outlive the process or are shown to
    users, such as key expiry and the time of the last save. The monotonic clock is for
    everything else: timeouts, intervals and ages.
    """

    def now_ms(self) -> int:
        """Return the wall clock time in Unix milliseconds. It may jump in either direction."""
        ...

    def now_us(self) -> int:
        """Return the wall clock time in Unix microseconds, for TIME and MONITOR."""
        ...

    def monotonic_ns(self) -> int:
        """Return the monotonic time in nanoseconds since an arbitrary point. It never jumps."""
        ...


class SystemClock:
    """The operating system's clocks."""

    __slots__ = ()

    def now_ms(self) -> int:
        """Return the Unix time in milliseconds."""
        return time.time_ns() // 1_000_000

    def now_us(self) -> int:
        """Return the Unix time in microseconds."""
        return time.time_ns() // 1000

    monotonic_ns = staticmethod(time.perf_counter_ns)


class ManualClock:
    """A manually advanced clock for tests and simulations.

    ``advance`` moves both clocks. Assigning to ``time_ms`` changes only the wall clock.
    """

    __slots__ = ("monotonic_ms", "time_ms")

    def __init__(self, time_ms: int = 1_700_000_000_000) -> None:
        self.time_ms = time_ms
        self.monotonic_ms = 0

    def now_ms(self) -> int:
        """Return the wall clock time in milliseconds."""
        return self.time_ms

    def now_us(self) -> int:
        """Return the wall clock time in microseconds."""
        return self.time_ms * 1000

    def monotonic_ns(self) -> int:
        """Return the monotonic time in nanoseconds."""
        return self.monotonic_ms * 1_000_000

    def advance(self, duration_ms: int) -> None:
        """Advance both clocks by ``duration_ms``."""
        self.time_ms += duration_ms
        self.monotonic_ms += duration_ms


Rng = random.Random
"""The random number generator: seeded explicitly in tests, and by the system otherwise."""


class Output(Protocol):
    """A file open for appending. Every method may raise OSError."""

    @property
    def size(self) -> int:
        """The file size in bytes, including whatever a failed ``write`` managed to append."""
        ...

    @property
    def syncing(self) -> bool:
        """Whether a background fsync started by ``sync_in_background`` is in progress."""
        ...

    @property
    def sync_error(self) -> OSError | None:
        """The error of the last background fsync, or None if it succeeded."""
        ...

    def write(self, data: bytes) -> None:
        """Append all of the data."""
        ...

    def sync(self) -> None:
        """Block until all written data is durable (fsync)."""
        ...

    def sync_in_background(self) -> None:
        """Start a background fsync of the data written so far.

        Must not be called while one is in progress. Raises OSError if it cannot be started; a
        failure of the fsync itself is reported by ``sync_error``.
        """
        ...

    def truncate(self, size: int) -> None:
        """Truncate the file to ``size`` bytes."""
        ...

    def close(self) -> None:
        """Close the file. Data that was not synced may still be lost in a crash."""
        ...


class Input(Protocol):
    """A file open for sequential reading."""

    size: int

    def read(self, size: int) -> bytes:
        """Read up to ``size`` bytes; return b"" at the end of the file. May raise OSError."""
        ...

    def close(self) -> None:
        """Close the file. Never raises, since no written data depends on it."""
        ...


class Disk(Protocol):
    """The directory in which a server keeps its files. Every method may raise OSError.

    A name may contain one slash, to refer to a file in a subdirectory.
    """

    @property
    def folder(self) -> str:
        """The path of the directory, for display."""
        ...

    def sub(self, name: str) -> Disk:
        """Return a subdirectory, which need not exist yet (see ``make``)."""
        ...

    def resolve(self, name: str) -> tuple[Disk, str]:
        """Return where a file is to be replaced: here, or at the target of a link. Never raises."""
        ...

    def fixed(self) -> Disk:
        """Return a handle to this directory that ignores later changes of ``dir``. Never raises."""
        ...

    def make(self) -> None:
        """Create the directory if it does not exist."""
        ...

    def names(self) -> list[str]:
        """Return the sorted names of the directory's entries; empty if it does not exist."""
        ...

    def exists(self, name: str) -> bool:
        """Return whether a file or directory of that name exists."""
        ...

    def size(self, name: str) -> int:
        """Return a file's size in bytes. Raises FileNotFoundError if it does not exist."""
        ...

    def times(self, name: str) -> tuple[int, int]:
        """Return a file's modification time and change time, in nanoseconds. Raises OSError.

        The first is that of its content. The second also follows its name, owner, mode and links.
        """
        ...

    def copy_access(self, model: str, name: str) -> None:
        """Give a file the access of any ``model``, but let its owner write it. Never raises."""
        ...

    def create(self, name: str) -> Output:
        """Open a file for writing, creating it or truncating it to zero length."""
        ...

    def append(self, name: str) -> Output:
        """Open a file for appending, creating it if necessary."""
        ...

    def open(self, name: str) -> Input:
        """Open a file for reading. Raises FileNotFoundError if it does not exist."""
        ...

    def rename(self, old: str, new: str) -> None:
        """Rename a file atomically, replacing any file named ``new``, whose access it gets."""
        ...

    def link(self, name: str, path: str) -> None:
        """Give a file the further name ``path``, which begins with the ``folder`` of a disk."""
        ...

    def remove(self, name: str) -> None:
        """Delete a file."""
        ...

    def sync_directory(self) -> None:
        """Fsync the directory, making earlier creations, renames and deletions durable."""
        ...


class ChildReport(NamedTuple):
    """The progress of a child process: keys processed, and copy-on-write memory."""

    keys: int = 0
    cow_bytes: int = 0
    cow_peak_bytes: int = 0


class ChildEnd(NamedTuple):
    """How a child process terminated: by a signal, or else with an exit status.

    ``was_killed`` means that it was killed on purpose (by SIGUSR1), which does not count as a
    failure.
    """

    status: int
    signal: int = 0
    was_killed: bool = False

    @property
    def succeeded(self) -> bool:
        """Whether the child exited normally with status 0."""
        return not self.status and not self.signal


KILLED = ChildEnd(0, 10, was_killed=True)
"""The end of a job without a process that was killed on purpose. 10 is SIGUSR1 on Linux."""

Report = Callable[[int], None]
"""A progress callback, which a child's job calls periodically with the number of keys done."""

Job = Callable[[int, Report], bool]
"""The function that a child runs. It takes the child's process ID and returns True on success."""

Write = Callable[[bytes], None]
"""Sends bytes from the child to the server, blocking while too much earlier data is unread."""

StreamJob = Callable[[int, Report, Write], bool]
"""A job that streams data to the server. It ends early if the server closes the stream."""


class Children(Protocol):
    """A runner of background jobs, one at a time, each on a snapshot of the data (as by fork)."""

    shares_memory: bool
    """Whether a job would see later changes of the data, so that it must be given a copy."""

    def start(self, title: str, job: Job) -> int:
        """Start a job and return the child's process ID. Raises OSError on failure."""
        ...

    def start_stream(self, title: str, job: StreamJob) -> int:
        """Start a job whose output ``read_stream`` returns, closing any previous stream."""
        ...

    def read_stream(self, size: int) -> bytes | None:
        """Read up to ``size`` bytes from the child: b"" at the end, None if none are available yet.

        The stream also ends if the child dies, so only ``poll`` tells whether the job succeeded.
        The end of the stream and the child's exit may be observed in either order.
        """
        ...

    def watch_stream(self, on_readable: Callable[[], None] | None) -> None:
        """Set or, with None, clear the callback for a readable stream. It begins a batch."""
        ...

    def close_stream(self) -> None:
        """Close the stream if it is open. A child that is still writing then terminates."""
        ...

    def poll(self) -> ChildEnd | None:
        """Return how the child has terminated, but only once; otherwise None. Never blocks."""
        ...

    @property
    def report(self) -> ChildReport:
        """The child's latest progress report, which is final once the child has terminated."""
        ...

    def kill(self) -> None:
        """Kill the child. ``poll`` later reports its termination as ``was_killed``."""
        ...
