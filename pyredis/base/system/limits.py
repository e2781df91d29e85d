"""Limits on the resources of a process that runs code of unknown quality.

This module imports nothing else of pyredis, so that such a process can load it by its path.

On Linux a process can also confine itself, for good and without privileges. A seccomp filter leaves
it the system calls that computing and importing need, and Landlock limits the files that it can
read to the standard library. See seccomp(2) and landlock(7).
"""

import contextlib
import os
import signal
import struct
import sys
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from subprocess import Popen


class Restrictions(NamedTuple):
    """The effects of ``limit_self`` that depend on the system."""

    has_memory_limit: bool
    is_confined: bool
    # The whole standard library can be imported, and not only its common modules.
    can_import_all: bool


class _Syscall(NamedTuple):
    """The number of a system call on each machine; None if the machine lacks it."""

    x86_64: int
    aarch64: int | None


_MACHINES: Final = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}  # with their AUDIT_ARCH values
# None of the allowed system calls sleeps, except on a pipe.
_COMPUTING: Final = {
    "read": _Syscall(0, 63),
    "write": _Syscall(1, 64),
    "close": _Syscall(3, 57),
    "mmap": _Syscall(9, 222),
    "mprotect": _Syscall(10, 226),
    "munmap": _Syscall(11, 215),
    "brk": _Syscall(12, 214),
    "mremap": _Syscall(25, 216),
    "madvise": _Syscall(28, 233),
    "rt_sigaction": _Syscall(13, 134),
    "rt_sigprocmask": _Syscall(14, 135),
    "rt_sigreturn": _Syscall(15, 139),
    "getcwd": _Syscall(79, 17),
    "uname": _Syscall(63, 160),
    "getpid": _Syscall(39, 172),
    "gettid": _Syscall(186, 178),
    "gettimeofday": _Syscall(96, 169),
    "clock_gettime": _Syscall(228, 113),
    "getrandom": _Syscall(318, 278),
    "exit_group": _Syscall(231, 94),
}
_IMPORTING: Final = {
    "stat": _Syscall(4, None),
    "fstat": _Syscall(5, 80),
    "newfstatat": _Syscall(262, 79),
    "lseek": _Syscall(8, 62),
    "pread64": _Syscall(17, 67),
    "getdents64": _Syscall(217, 61),
}
_OPEN: Final = _Syscall(2, None)
_OPENAT: Final = _Syscall(257, 56)
_WRITING: Final = 0o1103  # the flags O_WRONLY, O_RDWR, O_CREAT and O_TRUNC
_FUTEX: Final = _Syscall(202, 98)
_FUTEX_WAKE_PRIVATE: Final = 129
# Modules that need a shared library from outside the standard library's folder
_LINKED_MODULES: Final = ("binascii", "zlib")
# What a process can import if it may open no file at all
_COMMON_MODULES: Final = """array bisect collections copy dataclasses decimal enum fractions
    functools hashlib heapq itertools json math operator random re statistics string struct time
    typing uuid __future__ encodings.ascii encodings.latin_1""".split()
# What those import only when a feature is used, such as ``@dataclass(slots=True)``
_LAZY_MODULES: Final = ("contextlib", "inspect", "unicodedata", "warnings")

# Landlock's system calls, which have the same numbers on all machines, and its rights
_LANDLOCK_CREATE_RULESET: Final = 444
_LANDLOCK_ADD_RULE: Final = 445
_LANDLOCK_RESTRICT_SELF: Final = 446
_RULE_PATH_BENEATH: Final = 1
_READ_FILE: Final = 1 << 2
_READ_FOLDER: Final = 1 << 3
_ALL_RIGHTS: Final = (1 << 13) - 1

# The arguments of prctl(2)
_PR_SET_SECCOMP: Final = 22
_PR_SET_NO_NEW_PRIVS: Final = 38
_SECCOMP_MODE_FILTER: Final = 2

# The kernel's structures of these names
_LANDLOCK_RULESET_ATTR: Final = struct.Struct("Q")  # the rights that are denied by default
_LANDLOCK_PATH_BENEATH_ATTR: Final = struct.Struct("=Qi")  # rights, and a file descriptor
_SOCK_FILTER: Final = struct.Struct("HBBI")  # one instruction of BPF
_SOCK_FPROG: Final = struct.Struct("HP")  # the number of instructions, and their address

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


def limit_self(cpu_s: int, memory_mb: int) -> Restrictions:
    """Limit this process' CPU time and address space, and forbid file writes and new processes.

    Linux enforces all of these limits, macOS all but that of memory, and Windows none. The process
    is also confined, if that is possible.
    """
    has_memory_limit = False
    if sys.platform != "win32":
        import resource

        def try_limit(kind: int, soft: int, hard: int) -> bool:
            try:
                resource.setrlimit(kind, (soft, hard))
            except ValueError, OSError, OverflowError:
                return False
            return True

        try_limit(resource.RLIMIT_CPU, cpu_s, cpu_s + 1)  # SIGXCPU first, then SIGKILL
        is_accepted = try_limit(resource.RLIMIT_AS, memory_mb << 20, memory_mb << 20)
        has_memory_limit = is_accepted and sys.platform != "darwin"  # macOS ignores the limit.
        for kind in (resource.RLIMIT_FSIZE, resource.RLIMIT_NPROC, resource.RLIMIT_CORE):
            try_limit(kind, 0, 0)
    if not _can_confine():
        return Restrictions(has_memory_limit, is_confined=False, can_import_all=True)
    return _confine(has_memory_limit=has_memory_limit)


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


# Confinement


def _machine() -> str:
    """Return the kind of processor on Linux, and "" on other systems."""
    return os.uname().machine if sys.platform == "linux" else ""


def _can_confine() -> bool:
    """Return whether the numbers of the system calls are known, and Python can make such calls."""
    is_64_bit = sys.maxsize >= 2**32
    if _machine() not in _MACHINES or not is_64_bit:
        return False
    _import_all(["ctypes"])
    return "ctypes" in sys.modules


def _confine(*, has_memory_limit: bool) -> Restrictions:
    """Restrict the files and the system calls of this process, as far as the kernel can."""
    import ctypes

    libc = ctypes.CDLL(None)

    def call(function: str, *arguments: int | bytes) -> int:
        words = (
            ctypes.c_long(argument) if isinstance(argument, int) else argument
            for argument in arguments
        )
        return int(getattr(libc, function)(*words))

    # Both mechanisms require this flag, so a failure here shows in their results.
    call("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    _import_all(_LINKED_MODULES)
    has_landlock = _restrict_files(call)
    if not has_landlock:
        _import_all([*_COMMON_MODULES, *_LAZY_MODULES])
    program = ctypes.create_string_buffer(_filter(_machine(), can_open=has_landlock))
    header = _SOCK_FPROG.pack(len(program) // _SOCK_FILTER.size, ctypes.addressof(program))
    is_confined = call("prctl", _PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, header, 0, 0) == 0
    can_import_all = has_landlock or not is_confined
    return Restrictions(has_memory_limit, is_confined, can_import_all)


def _import_all(names: Iterable[str]) -> None:
    for name in names:
        with contextlib.suppress(ImportError):
            __import__(name)


def _restrict_files(call: Callable[..., int]) -> bool:
    """Let this process read only the standard library. Return False if Landlock is missing."""
    if sys.platform != "linux":
        return False
    denied = _LANDLOCK_RULESET_ATTR.pack(_ALL_RIGHTS)
    ruleset = call("syscall", _LANDLOCK_CREATE_RULESET, denied, len(denied), 0)
    if ruleset < 0:
        return False
    rules = []
    for root in filter(os.path.exists, sys.path):  # without ``site``, only the standard library
        if not os.path.isdir(root):
            rules.append((root, _READ_FILE))
            continue
        rules.append((root, _READ_FOLDER))
        for name in os.listdir(root):
            # The package folders may contain pyredis, and so the solutions.
            if not name.endswith("-packages"):
                rules.append((os.path.join(root, name), _READ_FILE))
    for path, right in rules:
        with contextlib.suppress(OSError):
            descriptor = os.open(path, os.O_PATH)
            rule = _LANDLOCK_PATH_BENEATH_ATTR.pack(right, descriptor)
            # If this fails, the path stays unreadable, which is safe.
            call("syscall", _LANDLOCK_ADD_RULE, ruleset, _RULE_PATH_BENEATH, rule, 0)
            os.close(descriptor)
    is_restricted = call("syscall", _LANDLOCK_RESTRICT_SELF, ruleset, 0) == 0
    os.close(ruleset)
    return is_restricted


def _filter(machine: str, *, can_open: bool) -> bytes:
    """Return a BPF program under which all system calls fail with EPERM, except the listed ones."""
    allow = _instruction(_RETURN, _ALLOW)
    deny = _instruction(_RETURN, _FAIL_WITH_EPERM)
    program = [
        _instruction(_LOAD, _MACHINE_AT),
        _instruction(_IF_EQUAL, _MACHINES[machine], skip_if_true=1),
        deny,
        _instruction(_LOAD, _NUMBER_AT),
    ]

    def add_case(numbers: _Syscall, body: list[bytes]) -> None:
        """Add the instructions that decide about one system call, if this machine has it."""
        number = getattr(numbers, machine)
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
    return _SOCK_FILTER.pack(operation, skip_if_true, skip_if_false, constant)


def _load_argument(index: int) -> bytes:
    return _instruction(_LOAD, _ARGUMENTS_AT + 8 * index)


# For the parent of a limited process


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
