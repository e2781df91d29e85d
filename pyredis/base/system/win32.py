"""The Windows API calls that the standard library does not offer. Importable on Windows only.

A call that fails raises OSError, with the same subclass as a Unix call would.
"""

import sys

assert sys.platform == "win32"  # type checkers skip the rest on other systems

import ctypes
import msvcrt
import os
import struct
from array import array
from collections.abc import Callable, Collection
from ctypes.wintypes import BOOL, DWORD, HANDLE, INT, LONG, LPCWSTR, LPVOID
from typing import Any, Final

_INVALID_HANDLE: Final = HANDLE(-1).value
_kernel32 = ctypes.WinDLL("kernel32", use_last_error=True)
_ntdll = ctypes.WinDLL("ntdll")
_winsock = ctypes.WinDLL("ws2_32", use_last_error=True)


def _declare(
    function: Any, result: Any, *parameters: Any, failure: int | None = 0
) -> Callable[..., Any]:
    """Set a function's signature, and make it raise OSError if it returns ``failure``."""

    def check(value: int | None, *_: object) -> int | None:
        if (value or 0) == failure:
            raise ctypes.WinError(ctypes.get_last_error())
        return value

    function.restype = result
    function.argtypes = parameters
    function.errcheck = check
    return function  # type: ignore[no-any-return]


close_handle = _declare(_kernel32.CloseHandle, BOOL, HANDLE)

# Files

_READ: Final = 0x8000_0000
_WRITE: Final = 0x4000_0000
_DELETE: Final = 0x1_0000
_SHARE_ALL: Final = 7  # others may read, write, rename and delete the file
_CREATE_NEW: Final = 1
_OPEN_EXISTING: Final = 3
_OPEN_ALWAYS: Final = 4
_BACKUP_SEMANTICS: Final = 0x0200_0000  # required to open a directory
_REPLACE_EXISTING: Final = 1
_POSIX_SEMANTICS: Final = 2
_WRITE_THROUGH: Final = 8
_FILE_RENAME_INFO_EX: Final = 22

_create_file = _declare(
    _kernel32.CreateFileW,
    HANDLE,
    LPCWSTR,
    DWORD,
    DWORD,
    LPVOID,
    DWORD,
    DWORD,
    HANDLE,
    failure=_INVALID_HANDLE,
)
_move_file = _declare(_kernel32.MoveFileExW, BOOL, LPCWSTR, LPCWSTR, DWORD)
_lock_file = _declare(_kernel32.LockFile, BOOL, HANDLE, DWORD, DWORD, DWORD, DWORD)
_flush = _declare(_kernel32.FlushFileBuffers, BOOL, HANDLE)
_set_file_info = _declare(_kernel32.SetFileInformationByHandle, BOOL, HANDLE, INT, LPVOID, DWORD)


def open_shared(path: str, flags: int) -> int:
    """Open a file like ``os.open``, in binary mode, so that it can still be renamed and deleted.

    Raises OSError.
    """
    access = _WRITE if flags & os.O_WRONLY else _READ
    if flags & os.O_RDWR:
        access = _READ | _WRITE
    creation = _OPEN_ALWAYS if flags & os.O_CREAT else _OPEN_EXISTING
    if flags & os.O_EXCL:
        creation = _CREATE_NEW
    try:
        handle = _create_file(path, access, _SHARE_ALL, None, creation, 0, None)
    except OSError as error:
        raise OSError(error.errno, os.strerror(error.errno or 0), path) from None
    fd = msvcrt.open_osfhandle(handle, flags & os.O_APPEND | os.O_NOINHERIT)
    if flags & os.O_TRUNC:
        try:
            os.ftruncate(fd, 0)
        except OSError:
            os.close(fd)
            raise
    return fd


def lock(fd: int) -> None:
    """Lock the first byte of a file. Raises PermissionError if another process has locked it."""
    _lock_file(msvcrt.get_osfhandle(fd), 0, 0, 1, 0)


def move(old: str, new: str) -> None:
    """Rename a file or directory durably, replacing the file ``new`` unless that is open."""
    _move_file(old, new, _REPLACE_EXISTING | _WRITE_THROUGH)


def move_over_open_file(old: str, new: str) -> None:
    """Rename a file as Unix does: readers of ``new`` keep the old content. Needs NTFS."""
    name = ("\\??\\" + os.path.abspath(new)).encode("utf-16-le", "surrogatepass")
    request = struct.pack("IPI", _REPLACE_EXISTING | _POSIX_SEMANTICS, 0, len(name))
    request += name + bytes(4)
    handle = _create_file(old, _DELETE, _SHARE_ALL, None, _OPEN_EXISTING, 0, None)
    try:
        _set_file_info(handle, _FILE_RENAME_INFO_EX, request, len(request))
    finally:
        close_handle(handle)


def flush_directory(path: str) -> None:
    """Write a directory's entries to the disk."""
    handle = _create_file(path, _WRITE, _SHARE_ALL, None, _OPEN_EXISTING, _BACKUP_SEMANTICS, None)
    try:
        _flush(handle)
    finally:
        close_handle(handle)


# Sockets

_WORD: Final = "Q" if sys.maxsize > 2**32 else "I"
_select = _declare(_winsock.select, INT, INT, LPVOID, LPVOID, LPVOID, LPVOID, failure=-1)


def select(
    readers: Collection[int], writers: Collection[int], timeout_s: float
) -> tuple[list[int], list[int]]:
    """Return the readable and the writable sockets. A failed connect counts as writable.

    ``select.select`` is compiled for at most 512 sockets. Winsock has no such limit: its ``fd_set``
    is a count followed by that many sockets, and it leaves only the ready ones in there.
    """
    sets = [array(_WORD, (len(sockets), *sockets)) for sockets in (readers, writers, writers)]
    timeout = struct.pack("ll", *divmod(round(timeout_s * 1e6), 1_000_000))
    _select(0, *(fd_set.buffer_info()[0] for fd_set in sets), timeout)
    readable, writable, failed = (fd_set[1 : 1 + fd_set[0]].tolist() for fd_set in sets)
    return readable, writable + failed


# Processes

_TERMINATE_AND_SET_QUOTA: Final = 0x0101
_SUSPEND_RESUME: Final = 0x0800
_NOT_INHERITED: Final = False
_AUTO_RESET: Final = False  # for the parameter bManualReset
_INITIALLY_UNSET: Final = False
_ADD_HANDLER: Final = True
_EVENT_MODIFY_STATE: Final = 2
_INFINITE: Final = 0xFFFF_FFFF
_EXTENDED_LIMITS: Final = 9
_KILL_ON_JOB_CLOSE: Final = 0x2000
_ConsoleHandler = ctypes.WINFUNCTYPE(BOOL, DWORD)
_console_handlers: list[object] = []  # Windows does not keep them alive

_open_process = _declare(_kernel32.OpenProcess, HANDLE, DWORD, BOOL, DWORD)
_suspend = _declare(_ntdll.NtSuspendProcess, LONG, HANDLE, failure=None)
_resume = _declare(_ntdll.NtResumeProcess, LONG, HANDLE, failure=None)
_create_event = _declare(_kernel32.CreateEventW, HANDLE, LPVOID, BOOL, BOOL, LPCWSTR)
_open_event = _declare(_kernel32.OpenEventW, HANDLE, DWORD, BOOL, LPCWSTR)
_set_event = _declare(_kernel32.SetEvent, BOOL, HANDLE)
_wait = _declare(_kernel32.WaitForSingleObject, DWORD, HANDLE, DWORD, failure=_INFINITE)
_add_handler = _declare(_kernel32.SetConsoleCtrlHandler, BOOL, _ConsoleHandler, BOOL)
_create_job = _declare(_kernel32.CreateJobObjectW, HANDLE, LPVOID, LPCWSTR)
_set_job_info = _declare(_kernel32.SetInformationJobObject, BOOL, HANDLE, INT, LPVOID, DWORD)
_assign_to_job = _declare(_kernel32.AssignProcessToJobObject, BOOL, HANDLE, HANDLE)


def set_suspended(process_id: int, *, is_suspended: bool) -> None:
    """Suspend or resume all threads of a process. Suspensions are counted, unlike SIGSTOP."""
    handle = _open_process(_SUSPEND_RESUME, _NOT_INHERITED, process_id)
    try:
        (_suspend if is_suspended else _resume)(handle)  # fails only if the process is exiting
    finally:
        close_handle(handle)


def create_event(name: str) -> int:
    """Create a named event that resets itself after each wait, and return its handle."""
    return int(_create_event(None, _AUTO_RESET, _INITIALLY_UNSET, name))


def wait_for_event(handle: int) -> None:
    """Block until an event is set."""
    _wait(handle, _INFINITE)


def set_event(name: str) -> None:
    """Set another process's named event. Raises FileNotFoundError if it does not exist."""
    handle = _open_event(_EVENT_MODIFY_STATE, _NOT_INHERITED, name)
    try:
        _set_event(handle)
    finally:
        close_handle(handle)


def on_console_event(handler: Callable[[int], bool]) -> None:
    """Call ``handler`` in a new thread for each console event; it returns whether it took it."""
    callback = _ConsoleHandler(handler)
    _console_handlers.append(callback)
    _add_handler(callback, _ADD_HANDLER)


def create_job() -> int:
    """Return the handle of a new job object, whose processes are killed when it is closed."""
    job = int(_create_job(None, None))
    # JOBOBJECT_EXTENDED_LIMIT_INFORMATION, with only LimitFlags set
    limits = struct.pack("qqI NNINII 6Q 4N", 0, 0, _KILL_ON_JOB_CLOSE, *[0] * 16)
    _set_job_info(job, _EXTENDED_LIMITS, limits, len(limits))
    return job


def add_to_job(job: int, process_id: int) -> None:
    """Put a process, and those that it starts later, into a job object."""
    handle = _open_process(_TERMINATE_AND_SET_QUOTA, _NOT_INHERITED, process_id)
    try:
        _assign_to_job(job, handle)
    finally:
        close_handle(handle)


# Memory

_THIS_PROCESS: Final = -1
_COUNTERS: Final = struct.Struct("II8N")  # PROCESS_MEMORY_COUNTERS
_MEMORY_STATUS: Final = struct.Struct("II7Q")  # MEMORYSTATUSEX
_process_memory = _declare(_kernel32.K32GetProcessMemoryInfo, BOOL, HANDLE, LPVOID, DWORD)
_memory_status = _declare(_kernel32.GlobalMemoryStatusEx, BOOL, LPVOID)


def process_memory() -> tuple[int, int]:
    """Return the working set and the committed private memory of this process, in bytes."""
    buffer = ctypes.create_string_buffer(_COUNTERS.size)
    _process_memory(_THIS_PROCESS, buffer, _COUNTERS.size)
    counters = _COUNTERS.unpack(buffer.raw)
    return counters[3], counters[8]  # WorkingSetSize, PagefileUsage


def total_memory() -> int:
    """Return the physical memory of the host in bytes."""
    size = _MEMORY_STATUS.size
    buffer = ctypes.create_string_buffer(struct.pack("I", size), size)
    _memory_status(buffer)
    return int(_MEMORY_STATUS.unpack(buffer.raw)[2])
