"""Real servers whose calls are recorded, and what a power cut would leave at each of these calls.

    server.start("--appendonly", "yes")
    moment = server.ask("SET", "a", 1)    # the moment at which the reply was sent
    moment.written                        # the files that a crash of the process would leave
    moment.power_cuts()                   # each set of files that a power cut could leave

A sync of a file secures the bytes that it had when the sync began, but not its name. A sync of a
folder secures the names in it. Any other change may be kept or lost, each independently. Only the
folders themselves are never lost; Redis assumes the same of its AOF folder.

A server's clocks stand still until the test moves them. ``recorder.py`` does the recording.
"""

import contextlib
import errno
import itertools
import json
import os
import pickle
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

from pyredis.base.system.interpreter import child_environment
from pyredis.local import wait_until
from pyredis.local.ports import free_cluster_port
from pyredis.protocol.client.info import parse_info
from tests.support import ReplyError, WireClient, recorder
from tests.support.recorder import POLL_S, Files, Record, Recording

TIMEOUT_S = 30


def _common_start(contents: list[bytes]) -> bytes:
    # What the first and the last in sorted order have in common, all have in common.
    first, last = min(contents), max(contents)
    for length, byte in enumerate(first):
        if byte != last[length]:
            return first[:length]
    return first


@dataclass(frozen=True)
class Moment:
    """A recorded call, with the state of the disk at that time."""

    call: str
    sent: bytes
    port: int  # of the receiver
    _files: Files = field(repr=False)
    _synced_inodes: dict[str, int] = field(repr=False)  # by path
    _synced_contents: dict[int, bytes] = field(repr=False)  # by inode

    @property
    def written(self) -> dict[str, bytes]:
        """The files as the kernel has them."""
        return {path: content for path, (_, content) in self._files.items()}

    def versions(self, path: str) -> set[bytes | None]:
        """Return what a power cut could leave of a file. None stands for a missing file."""
        present_inode, _ = self._files.get(path, (None, b""))
        contents = dict(self._files.values())
        found: set[bytes | None] = set()
        for inode in (present_inode, self._synced_inodes.get(path)):
            if inode is None:
                found.add(None)
                continue
            synced = self._synced_contents.get(inode, b"")
            written = contents.get(inode, synced)
            # A file that is overwritten in place may end up with neither content.
            found |= {synced, written, _common_start([synced, written])}
        return found

    def durable(self, path: str) -> bytes:
        """Return the beginning of a file that survives every power cut."""
        return _common_start([version or b"" for version in self.versions(path)])

    def power_cuts(self) -> list[dict[str, bytes]]:
        """Return each set of files that a power cut could leave."""
        paths = sorted({*self._files, *self._synced_inodes})
        return [
            {path: data for path, data in zip(paths, choice, strict=True) if data is not None}
            for choice in itertools.product(*map(self.versions, paths))
        ]


class History:
    """The moments of a journal. The files of its first record count as durable."""

    def __init__(self) -> None:
        self.moments: list[Moment] = []
        self._files_at: dict[int, Files] = {}  # by position in the journal
        self._inodes: dict[str, int] = {}
        self._contents: dict[int, bytes] = {}

    def add(self, position: int, record: Record) -> None:
        """Add the moment of the next record."""
        call, files, sent, port, began_at = record
        self._files_at[position] = files
        if not self.moments:
            self._inodes = {path: inode for path, (inode, _) in files.items()}
            self._contents = dict(files.values())
        elif call.startswith("sync "):
            self._sync(call.removeprefix("sync "), self._files_at[began_at])
        moment = Moment(call, sent, port, files, self._inodes.copy(), self._contents.copy())
        self.moments.append(moment)

    def _sync(self, target: str, files: Files) -> None:
        if target in files:
            inode, content = files[target]
            self._contents[inode] = content
        for path in {*files, *self._inodes}:
            if (os.path.dirname(path) or ".") != target:
                continue
            if path in files:
                self._inodes[path], _ = files[path]
            else:
                del self._inodes[path]


@contextlib.contextmanager
def running_recorder() -> Iterator[Callable[..., None]]:
    """Start ``recorder.py``, and yield the function that sends it a request."""
    with subprocess.Popen(
        [sys.executable, "-P", recorder.__file__],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        env=child_environment({}),
        text=True,
    ) as process:

        def request(*words: str) -> None:
            print(json.dumps(words), file=process.stdin, flush=True)
            assert process.stdout.readline(), "the recorder has exited"

        yield request


class RecordedServer:
    """A server process with a disk of its own. Calling it runs a command, and returns the reply."""

    def __init__(self, request: Callable[..., None], folder: Path) -> None:
        self.port = free_cluster_port()
        self._request = request
        self._recording = Recording(folder.resolve())
        self._controls = self._recording.controls
        self._history = History()
        self._read_bytes = 0  # of the journal
        self._forgotten = 0  # the number of moments
        self._clients: list[WireClient] = []

    # The process

    def install(self, files: Mapping[str, bytes]) -> None:
        """Put files on the disk, before the first start."""
        for name, content in files.items():
            path = self._recording.disk / name
            path.parent.mkdir(exist_ok=True)
            path.write_bytes(content)

    def run(self, code: str) -> None:
        """Start a process that runs Python code."""
        self.now()
        self._request("run", str(self._recording.folder), code)

    def start(self, *options: object) -> RecordedServer:
        """Start the server with this command line, and wait until it has loaded its files."""
        # The cron notices the end of a child, so a higher ``hz`` shortens the waits.
        words = [*map(str, options), "--bind", "127.0.0.1", "--port", str(self.port), "--hz", "50"]
        self.run(f"from pyredis.__main__ import main; main({words!r})")
        self._wait(self._has_connected)
        self._wait(lambda: not self("PING").startswith(b"LOADING"))
        return self

    def reuse(self, *options: object) -> RecordedServer:
        """Start the server the first time. Later, only drop its keys and its further clients."""
        if not self._clients:
            return self.start(*options)
        while len(self._clients) > 1:
            self._clients.pop().close()
        self.ask("FLUSHDB")
        return self

    def _has_connected(self) -> bool:
        with contextlib.suppress(ConnectionRefusedError):
            self.client = self.connect()
        return bool(self._clients)

    def kill(self) -> None:
        """Kill the process. What it has not synced is still at risk after the next start."""
        with self._recording.journal():  # so that it leaves no partial record
            self._request("kill", str(self._recording.folder))
        while self._clients:
            self._clients.pop().close()

    @property
    def log(self) -> str:
        """The output of the process."""
        return (self._recording.folder / "log").read_text()

    # Commands and time

    def connect(self) -> WireClient:
        """Return a further connection."""
        self._clients.append(WireClient(self.port, TIMEOUT_S))
        return self._clients[-1]

    def __call__(self, *command: object) -> Any:
        return self.client(*command)

    def ask(self, *command: object) -> Moment:
        """Run a command that must succeed, and return the moment at which its reply was sent."""
        reply = self(*command)
        assert not isinstance(reply, ReplyError), reply
        return self.last_send_to(self.client)

    def info(self, section: str) -> dict[str, str]:
        """Return the fields of a section of INFO."""
        return parse_info(self("INFO", section).decode())

    def advance(self, duration_ms: int) -> None:
        """Move the server's clocks."""
        self._controls.elapsed_ms += duration_ms

    def until(self, condition: Callable[[], object], step_ms: int = 0) -> None:
        """Wait for a condition, and move the clocks by ``step_ms`` whenever it is false."""
        self._wait(lambda: condition() or self.advance(step_ms))

    def _wait(self, condition: Callable[[], object]) -> None:
        try:
            wait_until(condition, TIMEOUT_S, poll_s=POLL_S)
        except Exception as error:
            error.add_note(self.log)
            raise

    # Faults

    @contextlib.contextmanager
    def failing(self, pattern: str, error: int = errno.EIO) -> Iterator[None]:
        """Let the calls on the disk that match a glob pattern fail. At least one must occur."""
        self._controls.errno = error
        self._controls.failing = pattern.encode()
        try:
            yield
            self.first(f"failed {pattern}")
        finally:
            self._controls.failing = b""

    @contextlib.contextmanager
    def holding(self, pattern: str) -> Iterator[None]:
        """Let the syncs that match a glob pattern begin, but not end."""
        self._controls.held = pattern.encode()
        try:
            yield
        finally:
            self._controls.held = b""

    # The recording

    @property
    def moments(self) -> list[Moment]:
        """All moments since the last ``forget``, in order."""
        with self._recording.journal() as journal:
            journal.seek(self._read_bytes)
            while journal.peek(1):
                self._history.add(self._read_bytes, Record(*pickle.load(journal)))
                self._read_bytes = journal.tell()
        return self._history.moments[self._forgotten :]

    def forget(self) -> None:
        """Leave the moments so far out of all later results."""
        self._forgotten += len(self.moments)

    def now(self) -> Moment:
        """Return the present moment."""
        with self._recording.journal() as journal:
            self._recording.add(journal, "look")
        return self.moments[-1]

    def find(self, pattern: str, sent: bytes = b"") -> list[Moment]:
        """Return the moments whose call matches a glob pattern, and whose data has ``sent``."""
        matching = (each for each in self.moments if fnmatchcase(each.call, pattern))
        return [each for each in matching if sent in each.sent]

    def first(self, pattern: str, sent: bytes = b"") -> Moment:
        """Wait until ``find`` has a result, and return the first."""
        self._wait(lambda: self.find(pattern, sent))
        return self.find(pattern, sent)[0]

    def last_send_to(self, client: WireClient) -> Moment:
        """Return the moment of the latest send to a client."""
        _, port = client.socket.getsockname()
        return next(each for each in reversed(self.moments) if each.port == port)
