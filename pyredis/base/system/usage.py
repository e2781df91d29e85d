"""The resources of this process and its host: memory, CPU time and file descriptors."""

import contextlib
import ctypes
import functools
import os
import select
import sys
import time
from typing import Any, Final

if sys.platform == "win32":
    from pyredis.base.system import win32
else:
    import resource

    _PAGE_BYTES: Final = resource.getpagesize()

_RUSAGE_INFO_V0: Final = 0
_RESIDENT_SIZE, _PHYS_FOOTPRINT = 8, 9  # 64-bit words of ``struct rusage_info_v0``
_PS_SHARE: Final = 50  # at most a fiftieth of the time goes into running ``ps``
_PS_AGE_MAX_S: Final = 1.0


def description() -> str:
    """Return the system's name, release and processor, such as ``Linux 6.1.0 x86_64``."""
    if sys.platform == "win32":
        version = ".".join(map(str, sys.getwindowsversion()[:3]))
        return f"Windows {version} {os.environ.get('PROCESSOR_ARCHITECTURE', '')}"
    system = os.uname()
    return f"{system.sysname} {system.release} {system.machine}"


def boot_id() -> str:
    """Return the ID of this boot of the machine. Where there is none, a new one each time."""
    with contextlib.suppress(OSError), open("/proc/sys/kernel/random/boot_id") as file:
        return file.read().strip()
    if sys.platform == "darwin" and (read := getattr(ctypes.CDLL(None), "sysctlbyname", None)):
        text, size = ctypes.create_string_buffer(64), ctypes.c_size_t(64)
        if read(b"kern.bootsessionuuid", text, ctypes.byref(size), None, ctypes.c_size_t(0)) == 0:
            return text.value.decode()
    return os.urandom(16).hex()


def multiplexing_api() -> str:
    """Return the name of the system call with which the event loop waits."""
    return next(name for name in ("epoll", "kqueue", "select") if hasattr(select, name))


def total_memory_bytes() -> int:
    """Return the physical memory of the host."""
    if sys.platform == "win32":
        return win32.total_memory()
    return os.sysconf("SC_PHYS_PAGES") * _PAGE_BYTES


def memory_bytes() -> tuple[int, int]:
    """Return the resident memory of this process, and its private memory.

    Private memory excludes pages that are backed by files, such as the interpreter's code. Where
    the system does not report it, it is the resident memory.
    """
    if sys.platform == "win32":
        resident, committed = win32.process_memory()
        return resident, committed or resident
    try:
        pages = os.pread(_statm(os.getpid()), 256, 0).split(None, 3)
    except OSError:
        pass
    else:
        resident = int(pages[1]) * _PAGE_BYTES
        return resident, resident - int(pages[2]) * _PAGE_BYTES
    if (proc_pid_rusage := _proc_pid_rusage()) is not None:  # macOS
        info = (ctypes.c_uint64 * 12)()
        if proc_pid_rusage(os.getpid(), _RUSAGE_INFO_V0, info) == 0:
            return info[_RESIDENT_SIZE], info[_PHYS_FOOTPRINT]
    resident = _ps.resident_bytes()
    return resident, resident


@functools.cache
def _statm(pid: int) -> int:
    """Open this process's memory statistics once, which costs more than reading them.

    The PID is the cache key, because a forked child needs its own descriptor.
    """
    return os.open("/proc/self/statm", os.O_RDONLY)


@functools.cache
def _proc_pid_rusage() -> Any:
    return getattr(ctypes.CDLL(None), "proc_pid_rusage", None)


if sys.platform != "win32":

    class _Ps:
        """The resident size according to ``ps``, for a Unix that offers nothing cheaper."""

        def __init__(self) -> None:
            self._bytes = 0
            self._valid_until_s = 0.0

        def resident_bytes(self) -> int:
            """Return a size that is at most a second old, or the peak size without ``ps``."""
            import subprocess

            if (start_s := time.monotonic()) >= self._valid_until_s:
                try:
                    command = ["ps", "-o", "rss=", "-p", str(os.getpid())]
                    self._bytes = 1024 * int(subprocess.check_output(command))
                except OSError, ValueError, subprocess.SubprocessError:
                    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
                    self._bytes = peak if sys.platform == "darwin" else peak * 1024
                now_s = time.monotonic()
                self._valid_until_s = now_s + min((now_s - start_s) * _PS_SHARE, _PS_AGE_MAX_S)
            return self._bytes

    _ps = _Ps()


def cpu_seconds() -> tuple[float, float, float, float, float, float]:
    """Return the system and user time of this process, of its ended children, and of this thread.

    Only Linux measures a single thread; elsewhere the last two are those of the process.
    """
    if sys.platform == "win32":
        times = os.times()
        return times.system, times.user, 0.0, 0.0, times.system, times.user
    own = resource.getrusage(resource.RUSAGE_SELF)
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    thread = resource.getrusage(getattr(resource, "RUSAGE_THREAD", resource.RUSAGE_SELF))
    return (
        own.ru_stime,
        own.ru_utime,
        children.ru_stime,
        children.ru_utime,
        thread.ru_stime,
        thread.ru_utime,
    )


def raise_descriptor_limit(wanted: int) -> int:
    """Try to allow ``wanted`` open sockets and files; return how many of them are allowed."""
    if sys.platform == "win32":
        return wanted  # sockets do not count against any limit
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft >= wanted:
        return wanted
    for limit in (wanted, hard):
        with contextlib.suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (limit, max(limit, hard)))
            break
    return min(wanted, resource.getrlimit(resource.RLIMIT_NOFILE)[0])


def descriptors_above(fd: int) -> int:
    """Return how many descriptors this process may have beyond the number ``fd``."""
    if sys.platform != "win32":
        soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft != resource.RLIM_INFINITY:
            return soft - fd - 1
    return sys.maxsize
