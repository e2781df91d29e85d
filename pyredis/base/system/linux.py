"""Tuning and introspection that only Linux offers. On other systems these functions do nothing."""

import contextlib
import ctypes
import os
import sys
from collections.abc import Iterator

OOM_SCORE_PATH = "/proc/self/oom_score_adj"

_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_M_ARENA_MAX = -8
_MAPPED_BYTES_MIN = 4 << 20
_PR_SET_NAME = 15
_PR_SET_THP_DISABLE = 41
_NAME_MAX_BYTES = 15
_ARG_START, _ARG_END = 45, 46  # fields of /proc/self/stat behind the program's name

# Columns of /proc/net/tcp, and one of its states.
_ADDRESS = 1
_STATE = 3
_INODE = 9
_LISTENING = "0A"


def tune_allocator() -> None:
    """Make glibc return freed large tables to the system, and keep a single heap.

    By default glibc raises its mmap threshold up to 32 MB, and then retains the tables that a dict
    has outgrown: 30 MB with a million keys. A mapped block costs one fault per page, so the
    threshold stays above the size of typical values; at 256 kB, values of 1 MB took twice as long.

    A thread would map a heap of its own, of 64 MB. Under ``ulimit -v``, that can take all of the
    memory that the server keeps in reserve. Does nothing without glibc.
    """
    if sys.platform == "linux" and hasattr(libc := ctypes.CDLL(None), "mallopt"):
        libc.mallopt(_M_ARENA_MAX, 1)
        libc.mallopt(_M_MMAP_THRESHOLD, _MAPPED_BYTES_MIN)
        libc.mallopt(_M_TRIM_THRESHOLD, 2 * _MAPPED_BYTES_MIN)


def disable_huge_pages() -> None:
    """Disable transparent huge pages, which inflate copy-on-write after a fork. Linux only."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_THP_DISABLE, 1, 0, 0, 0)


def release_free_memory() -> None:
    """Return free heap pages to the system with ``malloc_trim``. Does nothing without glibc."""
    if sys.platform == "linux" and hasattr(libc := ctypes.CDLL(None), "malloc_trim"):
        libc.malloc_trim(0)


def private_dirty_bytes() -> int:
    """Return this process's private dirty memory in bytes, or 0 if it is unavailable."""
    try:
        with open("/proc/self/smaps_rollup", "rb") as file:
            for line in file:
                if line.startswith(b"Private_Dirty:"):
                    return int(line.split()[1]) * 1024
    except OSError:
        pass
    return 0


def lower_priority() -> None:
    """Switch this process to SCHED_BATCH, so that it does not preempt the server when it wakes."""
    if hasattr(os, "SCHED_BATCH"):
        with contextlib.suppress(OSError):
            os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def enlarge_pipe(pipe: int, size: int) -> None:
    """Enlarge a pipe's buffer to ``size`` bytes, to reduce context switches."""
    if sys.platform == "linux":
        import fcntl

        with contextlib.suppress(OSError):  # the per-user pipe limit may be reached
            fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, size)


def set_title(text: str) -> None:
    """Set the title that ``ps`` shows for this process. Failures are ignored.

    The title is the memory that holds the process's arguments; ``/proc/self/stat`` gives its
    address. A title longer than the original arguments is truncated. The short name that ``pgrep``
    and ``killall`` match is set separately, with ``prctl``. The library ``setproctitle`` does the
    same, but leaves the arguments, passwords included, if the environment is empty or has changed.
    """
    if sys.platform != "linux":
        return
    data = text.encode("utf-8", "surrogateescape")
    try:
        with open("/proc/self/stat", "rb") as file:
            fields = file.read().rpartition(b")")[2].split()
        start, end = int(fields[_ARG_START]), int(fields[_ARG_END])
        libc = ctypes.CDLL(None)
    except OSError, ValueError, IndexError:
        return
    size = end - start
    if start and size > 0:
        ctypes.memmove(start, data[: size - 1].ljust(size, b"\0"), size)
    name = data.split(b" ")[0].rpartition(b"/")[2][:_NAME_MAX_BYTES]
    libc.prctl(_PR_SET_NAME, ctypes.c_char_p(name), 0, 0, 0)


def children_of(process_id: int) -> list[int]:
    """Return the IDs of a process's children; none if the system does not show them."""
    found: list[int] = []
    folder = f"/proc/{process_id}/task"
    with contextlib.suppress(OSError):
        for thread in os.listdir(folder):
            path = f"{folder}/{thread}/children"
            with contextlib.suppress(FileNotFoundError), open(path, encoding="ascii") as children:
                found += map(int, children.read().split())
    return found


def is_running(process_id: int) -> bool:
    """Return whether a process exists and has not exited. A zombie has exited."""
    try:
        with open(f"/proc/{process_id}/stat", "rb") as file:
            return not file.read().rpartition(b")")[2].startswith(b" Z")
    except OSError:
        return False


def owns_port(process_id: int, port: int) -> bool | None:
    """Return whether a process, or a descendant of it, is the one that listens on a TCP port.

    Return None if the system shows no listener, or does not show the files of the process.
    """
    if sys.platform != "linux":
        return None
    try:
        files = set(_open_files(process_id))
        verdict = None
        for listener in _listeners(process_id, port):
            if listener in files:
                return True
            verdict = False
        if not any(_open_files(process_id)):  # It is exiting, and no longer has a network.
            return False
    except OSError:
        return None
    return verdict


def _listeners(process_id: int, port: int) -> Iterator[str]:
    """Yield the names of the sockets that listen on a port, in the network of a process."""
    for protocol in ("tcp", "tcp6"):
        path = f"/proc/{process_id}/net/{protocol}"
        with contextlib.suppress(FileNotFoundError), open(path, encoding="ascii") as table:
            for row in map(str.split, table):
                if row[_STATE] == _LISTENING and row[_ADDRESS].endswith(f":{port:04X}"):
                    yield f"socket:[{row[_INODE]}]"


def _open_files(process_id: int) -> Iterator[str]:
    """Yield the names of the open files of a process and its descendants. Raises OSError."""
    folder = f"/proc/{process_id}"
    for descriptor in os.listdir(f"{folder}/fd"):
        with contextlib.suppress(FileNotFoundError):  # It has just been closed.
            yield os.readlink(f"{folder}/fd/{descriptor}")
    for child in children_of(process_id):
        with contextlib.suppress(FileNotFoundError):  # It has just ended.
            yield from _open_files(child)
