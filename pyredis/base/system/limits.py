"""Limits on the resources of a process that runs code of unknown quality.

This module imports nothing else of pyredis, so that such a process can load it by its path.

On Linux a process can also confine itself, for good and without privileges. A seccomp filter leaves
it the system calls that computing and importing need, and Landlock limits the files that it can
read to the standard library. See seccomp(2) and landlock(7).
"""

from __future__ import annotations

import contextlib
import os
import signal
import struct
import sys
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from subprocess import Popen

_MACHINES: Final = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}  # with their AUDIT_ARCH values
# The numbers of system calls on these machines. None of them sleeps, except on a pipe.
_COMPUTING: Final = {
    "read": (0, 63),
    "write": (1, 64),
    "close": (3, 57),
    "mmap": (9, 222),
    "mprotect": (10, 226),
    "munmap": (11, 215),
    "brk": (12, 214),
    "mremap": (25, 216),
    "madvise": (28, 233),
    "rt_sigaction": (13, 134),
    "rt_sigprocmask": (14, 135),
    "rt_sigreturn": (15, 139),
    "getcwd": (79, 17),
    "uname": (63, 160),
    "getpid": (39, 172),
    "gettid": (186, 178),
    "gettimeofday": (96, 169),
    "clock_gettime": (228, 113),
    "getrandom": (318, 278),
    "exit_group": (231, 94),
}
_IMPORTING: Final = {
    "stat": (4, None),
    "fstat": (5, 80),
    "newfstatat": (262, 79),
    "lseek": (8, 62),
    "pread64": (17, 67),
    "getdents64": (217, 61),
}
_OPEN: Final = 2, None
_OPENAT: Final = 257, 56
_WRITING: Final = 0o1103  # the flags O_WRONLY, O_RDWR, O_CREAT and O_TRUNC
_FUTEX: Final = 202, 98
_FUTEX_WAKE_PRIVATE: Final = 129
# Modules that need a shared library from outside the standard library's folder
_LINKED_MODULES: Final = ("binascii", "zlib")
# What a process can import if it may open no file at all
_COMMON_MODULES: Final = """array bisect collections copy dataclasses decimal enum fractions
    functools hashlib heapq itertools json math operator random re statistics string struct time
    typing uuid __future__ encodings.ascii encodings.latin_1""".split()

# Landlock's system calls, which have the same numbers on all machines, and its rights
_LANDLOCK_CREATE_RULESET: Final = 444
_LANDLOCK_ADD_RULE: Final = 445
_LANDLOCK_RESTRICT_SELF: Final = 446
_READ_FILE: Final = 1 << 2
_READ_FOLDER: Final = 1 << 3
_ALL_RIGHTS: Final = (1 << 13) - 1

# The operations of BPF, the results of a seccomp filter, and the offsets in ``struct seccomp_data``
_LOAD: Final = 0x20
_IF_EQUAL: Final = 0x15
_IF_ANY_BIT: Final = 0x45
_RETURN: Final = 0x06
_ALLOW: Final = 0x7FFF0000
_FAIL_WITH_EPERM: Final = 0x00050001
_NUMBER_AT: Final = 0
_MACHINE_AT: Final = 4
_ARGUMENTS_AT: Final = 16


def limit_self(cpu_s: int, memory_mb: int) -> list[str]:
    """Limit this process' CPU time and address space, and forbid file writes and new processes.

    Return the limits that the system enforces, of "cpu", "memory", "writes" and "processes": all on
    Linux, all but "memory" on macOS, and none on Windows. The list also has "confinement" if the
    process is confined, and "imports" if it can import all of the standard library.
    """
    applied = []
    if sys.platform != "win32":
        import resource

        for name, kind, soft, hard in (
            ("cpu", resource.RLIMIT_CPU, cpu_s, cpu_s + 1),  # SIGXCPU first, then SIGKILL
            ("memory", resource.RLIMIT_AS, memory_mb << 20, memory_mb << 20),
            ("writes", resource.RLIMIT_FSIZE, 0, 0),
            ("processes", resource.RLIMIT_NPROC, 0, 0),
        ):
            with contextlib.suppress(ValueError, OSError, OverflowError):
                resource.setrlimit(kind, (soft, hard))
                applied.append(name)
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if sys.platform == "darwin" and "memory" in applied:
        applied.remove("memory")  # macOS accepts the limit, but does not enforce it
    return applied + _confine()


def limit_memory(memory_mb: int) -> None:
    """Limit the data of this process, on Linux. Its children inherit the limit."""
    if sys.platform == "linux":
        import resource

        with contextlib.suppress(ValueError):  # the hard limit is lower already
            hard = resource.getrlimit(resource.RLIMIT_DATA)[1]
            resource.setrlimit(resource.RLIMIT_DATA, (memory_mb << 20, hard))


@contextlib.contextmanager
def ended_after(cpu_s: float) -> Iterator[None]:
    """End this process if a ``with`` block takes more CPU time. Windows counts wall time instead.

    Neither watchdog needs the GIL or a living parent.
    """
    with contextlib.ExitStack() as stack:
        if sys.platform == "win32":
            import faulthandler

            nowhere = stack.enter_context(open(os.devnull, "w"))
            faulthandler.dump_traceback_later(cpu_s, exit=True, file=nowhere)
            stack.callback(faulthandler.cancel_dump_traceback_later)
        else:
            signal.setitimer(signal.ITIMER_PROF, cpu_s)  # SIGPROF ends a process by default
            stack.callback(signal.setitimer, signal.ITIMER_PROF, 0)
        yield


def _confine() -> list[str]:
    """Confine this process if possible, and return "confinement" and "imports" as they apply."""
    machine = os.uname().machine if sys.platform == "linux" else ""
    if machine not in _MACHINES or sys.maxsize < 2**32:
        return ["imports"]
    try:
        import ctypes
    except ImportError:
        return ["imports"]
    libc = ctypes.CDLL(None)

    def call(function: str, *arguments: int | bytes) -> Any:
        words = (ctypes.c_long(each) if isinstance(each, int) else each for each in arguments)
        return getattr(libc, function)(*words)

    call("prctl", 38, 1, 0, 0, 0)  # PR_SET_NO_NEW_PRIVS, which both mechanisms require
    _import_all(_LINKED_MODULES)
    can_import = _restrict_files(call)
    if not can_import:
        _import_all(_COMMON_MODULES)
    program = ctypes.create_string_buffer(_filter(machine, can_open=can_import))
    header = struct.pack("HP", len(program) // 8, ctypes.addressof(program))
    if call("prctl", 22, 2, header, 0, 0) != 0:  # PR_SET_SECCOMP, SECCOMP_MODE_FILTER
        return ["imports"]
    return ["confinement", "imports"] if can_import else ["confinement"]


def _import_all(names: Iterable[str]) -> None:
    for name in names:
        with contextlib.suppress(ImportError):
            __import__(name)


def _restrict_files(call: Callable[..., int]) -> bool:
    """Let this process read only the standard library. Return False if Landlock is missing."""
    ruleset = call("syscall", _LANDLOCK_CREATE_RULESET, struct.pack("Q", _ALL_RIGHTS), 8, 0)
    if sys.platform != "linux" or ruleset < 0:
        return False
    rules = []
    for root in filter(os.path.exists, sys.path):  # without ``site``, only the standard library
        if not os.path.isdir(root):
            rules.append((root, _READ_FILE))
            continue
        rules.append((root, _READ_FOLDER))
        for name in os.listdir(root):
            if not name.endswith("-packages"):  # those may have pyredis, and so the solutions
                rules.append((os.path.join(root, name), _READ_FILE))
    for path, right in rules:
        with contextlib.suppress(OSError):
            descriptor = os.open(path, os.O_PATH)
            call(
                "syscall", _LANDLOCK_ADD_RULE, ruleset, 1, struct.pack("=Qi", right, descriptor), 0
            )
            os.close(descriptor)
    is_restricted = call("syscall", _LANDLOCK_RESTRICT_SELF, ruleset, 0) == 0
    os.close(ruleset)
    return is_restricted


def _filter(machine: str, *, can_open: bool) -> bytes:
    """Return a BPF program under which all system calls fail with EPERM, except the listed ones."""
    column = list(_MACHINES).index(machine)
    allow = _instruction(_RETURN, _ALLOW)
    deny = _instruction(_RETURN, _FAIL_WITH_EPERM)
    program = [
        _instruction(_LOAD, _MACHINE_AT),
        _instruction(_IF_EQUAL, _MACHINES[machine], skip_if_true=1),
        deny,
        _instruction(_LOAD, _NUMBER_AT),
    ]

    def add_case(numbers: tuple[int, int | None], body: list[bytes]) -> None:
        """Add the instructions that decide about one system call, if this machine has it."""
        number = numbers[column]
        if number is not None:
            program.append(_instruction(_IF_EQUAL, number, skip_if_false=len(body)))
            program.extend(body)

    unconditional = _COMPUTING | _IMPORTING if can_open else _COMPUTING
    for numbers in unconditional.values():
        add_case(numbers, [allow])
    if_waking = _instruction(_IF_EQUAL, _FUTEX_WAKE_PRIVATE, skip_if_false=1)
    add_case(_FUTEX, [_load_argument(1), if_waking, allow, deny])
    if can_open:
        if_reading = _instruction(_IF_ANY_BIT, _WRITING, skip_if_true=1)
        add_case(_OPEN, [_load_argument(1), if_reading, allow, deny])
        add_case(_OPENAT, [_load_argument(2), if_reading, allow, deny])
    program.append(deny)
    return b"".join(program)


def _instruction(
    operation: int, constant: int, *, skip_if_true: int = 0, skip_if_false: int = 0
) -> bytes:
    """Encode a BPF instruction. A test skips so many of the instructions that follow it."""
    return struct.pack("HBBI", operation, skip_if_true, skip_if_false, constant)


def _load_argument(index: int) -> bytes:
    return _instruction(_LOAD, _ARGUMENTS_AT + 8 * index)


def is_asleep(process: Popen[bytes]) -> bool | None:
    """Return whether a process waits for something other than a CPU or a disk; None if unknown."""
    try:
        with open(f"/proc/{process.pid}/stat", "rb") as file:
            return file.read().rpartition(b") ")[2].startswith(b"S")
    except OSError:
        return None


def exceeded_cpu_limit(process: Popen[bytes]) -> bool:
    """Return whether a process that has ended was stopped by its limit of CPU time."""
    return sys.platform != "win32" and process.returncode == -signal.SIGXCPU


def kill_session(process: Popen[bytes]) -> None:
    """Kill a process that was started with ``start_new_session``, and wait for it.

    On Unix this also kills its descendants, unless they have left its process group.
    """
    if sys.platform != "win32" and process.returncode is None:
        with contextlib.suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)
    process.kill()
    process.wait()
