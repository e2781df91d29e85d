"""A program that runs servers, and records their writes, syncs, renames and sends from outside.

It replaces functions of ``os``, ``socket`` and ``time`` before it imports the product, and then
forks once for each server, so that the imports are paid only once. The threads and children of a
server inherit the replacements. Tests use it through ``recorded.py``.

Each record has all files as the kernel has them at that moment. So it does not matter how they were
written, and bytes that are still in a buffer of the process are missing, as they would be on disk.
"""

import contextlib
import ctypes
import gc
import importlib
import json
import mmap
import os
import pickle
import signal
import socket
import stat
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple, NoReturn

if sys.platform != "win32":
    import fcntl

POLL_S = 0.01
_START_NS = 1_700_000_000 * 10**9
_PRELOADED = (
    "pyredis.__main__",
    "pyredis.server.launch",
    "pyredis.sentinel.server.process",
    "pyredis.cluster.server.process",
    "pyredis.raft.server.process",
    "pyredis.scripting.functions",
    "anycrc",
    "encodings.idna",
    "uvloop",
)

Files = dict[str, tuple[int, bytes]]
"""The inode and the content of each file, by its path on the recorded disk."""


class Record(NamedTuple):
    """A call, such as "sync dump.rdb". A send is recorded as it begins, the others as they end."""

    call: str
    files: Files
    sent: bytes = b""
    port: int = 0  # of the receiver
    began_at: int = 0  # for a sync, the position of its "begin sync" in the journal


class Controls(ctypes.Structure):
    """What a test can change in a running server. Calls are chosen by glob patterns."""

    _fields_ = (
        ("elapsed_ms", ctypes.c_int64),  # The server's clocks move only with this.
        ("errno", ctypes.c_int),
        ("failing", ctypes.c_char * 100),
        ("held", ctypes.c_char * 100),
    )


class Recording:
    """The folder that a test shares with its server: the disk, the journal and the controls."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.disk = folder / "disk"
        self.disk.mkdir(parents=True, exist_ok=True)
        (folder / "log").touch()
        with open(folder / "controls", "a+b") as file:
            file.truncate(ctypes.sizeof(Controls))
            self.controls = Controls.from_buffer(mmap.mmap(file.fileno(), 0))

    @contextlib.contextmanager
    def journal(self) -> Iterator[BinaryIO]:
        """Open the journal, and keep all other threads and processes from recorded calls."""
        with open(f"{self.folder}/journal", "a+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            try:
                yield file
                file.flush()
            finally:
                fcntl.flock(file, fcntl.LOCK_UN)  # A child may have inherited the descriptor.

    def add(self, journal: BinaryIO, call: str, **details: Any) -> int:
        """Append a record with the present files, and return its position."""
        files = {}
        for name, entry in _walk(self.disk):
            if entry.is_file():
                # A second link keeps the file system from giving this inode to another file.
                link = f"{self.folder}/inode-{entry.inode()}"
                if not os.path.exists(link):
                    os.link(entry, link)
                with open(entry, "rb", buffering=0) as file:
                    files[name] = entry.inode(), file.read()
        position = journal.seek(0, os.SEEK_END)
        pickle.dump(tuple(Record(call, files, **details)), journal)
        return position

    def name_of(self, fd: int) -> str | None:
        """Return the present path of an open file or folder, or None if it is not on the disk."""
        opened = os.fstat(fd)
        with self.journal():
            entries = [(".", self.disk), *_walk(self.disk)]
            names = (name for name, entry in entries if os.path.samestat(entry.stat(), opened))
            return next(names, None)

    def perform(self, call: str, action: Callable[[], Any], **details: Any) -> Any:
        """Make a call and record it, unless the test wants it to fail."""
        with self.journal() as journal:
            if fnmatchcase(call.encode(), self.controls.failing):
                self.add(journal, f"failed {call}")
                raise OSError(self.controls.errno, os.strerror(self.controls.errno))
            result = action()
            self.add(journal, call, **details)
            return result


def _walk(folder: os.PathLike[str], prefix: str = "") -> Iterator[tuple[str, os.DirEntry[str]]]:
    for entry in os.scandir(folder):
        if entry.name.startswith("."):
            continue  # a lock file, which has no data
        yield prefix + entry.name, entry
        if entry.is_dir():
            yield from _walk(entry, f"{prefix}{entry.name}/")


# The replacements. Each gets the original function, followed by the arguments of the call.

_recording: Recording | None = None  # None until the fork


def _send(send: Callable[..., Any], sock: socket.socket, data: Any) -> Any:
    if sock.family == socket.AF_INET:  # An event loop wakes itself through a Unix socket.
        sent = b"".join(data) if isinstance(data, list) else bytes(data)
        with _recording.journal() as journal:
            _recording.add(journal, "send", sent=sent, port=sock.getpeername()[1])
    return send(sock, data)


def _write(write: Callable[..., int], fd: int, data: bytes) -> int:
    if stat.S_ISSOCK(os.fstat(fd).st_mode):
        with socket.socket(fileno=os.dup(fd)) as sock:
            return _send(lambda *_: write(fd, data), sock, data)
    if name := _recording.name_of(fd):
        return _recording.perform(f"write {name}", lambda: write(fd, data))
    return write(fd, data)


def _sync(sync: Callable[[int], None], fd: int) -> None:
    call = f"sync {_recording.name_of(fd) or 'elsewhere'}"
    with _recording.journal() as journal:
        position = _recording.add(journal, f"begin {call}")
    while fnmatchcase(call.encode(), _recording.controls.held):
        time.sleep(POLL_S)
    _recording.perform(call, lambda: sync(fd), began_at=position)


def _change_names(change: Callable[..., None], *paths: str) -> None:
    names = [os.path.relpath(path, _recording.disk) for path in paths]
    _recording.perform(" ".join([change.__name__, *names]), lambda: change(*paths))


def _read_clock(read: Callable[[], int]) -> int:
    return _START_NS + _recording.controls.elapsed_ms * 10**6


def _replace(owner: object, name: str, replacement: Callable[..., Any]) -> None:
    original = getattr(owner, name)

    def call(*arguments: Any) -> Any:
        return original(*arguments) if _recording is None else replacement(original, *arguments)

    setattr(owner, name, call)


def _replace_all() -> None:
    for owner, names, replacement in (
        (socket.socket, ("send", "sendall", "sendmsg"), _send),
        (os, ("write",), _write),
        (os, ("fsync",), _sync),
        (os, ("rename", "replace", "unlink", "remove"), _change_names),
        (time, ("time_ns", "perf_counter_ns"), _read_clock),
    ):
        for name in names:
            _replace(owner, name, replacement)
    if hasattr(fcntl, "F_FULLFSYNC"):
        del fcntl.F_FULLFSYNC  # Then the server uses ``os.fsync`` on macOS too.


# The processes


def _run(folder: str, code: str) -> NoReturn:
    """Run Python code in a forked process, with the recorded disk as its working directory."""
    global _recording
    try:
        with open(f"{folder}/log", "ab") as log:
            os.dup2(log.fileno(), sys.stdout.fileno())
            os.dup2(log.fileno(), sys.stderr.fileno())
        _recording = Recording(Path(folder))
        os.chdir(_recording.disk)
        exec(code, {})
    except BaseException:
        traceback.print_exc()
    finally:
        try:
            _recording.perform("exit", sys.stderr.flush)
        finally:
            os._exit(0)


def _kill(process_id: int) -> None:
    os.kill(process_id, signal.SIGKILL)
    os.waitpid(process_id, 0)


def main() -> None:
    """Answer each request on standard input with a line. Kill all processes when the input ends."""
    _replace_all()
    gc.disable()
    for name in _PRELOADED:
        with contextlib.suppress(ModuleNotFoundError):
            importlib.import_module(name)
    importlib.import_module("pyredis.commands.table").command_table()
    gc.freeze()
    gc.enable()
    running: dict[str, int] = {}
    try:
        for line in sys.stdin:
            match json.loads(line):
                case ["run", folder, code]:
                    running[folder] = os.fork() or _run(folder, code)
                case ["kill", folder] if folder in running:
                    _kill(running.pop(folder))
            print(flush=True)
    finally:
        for process_id in running.values():
            _kill(process_id)


if __name__ == "__main__":
    main()
