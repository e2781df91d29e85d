"""A scenario's servers as real processes, and the lab's connections to them (I/O shell).

No server outlives the lab. Each forms a process group with its children, which is killed as a
whole; and the kernel kills the server if the lab dies first.

The log is read through a pipe. So logging continues while the disk is "full", which is simulated by
a file size limit of 0 bytes.
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import os
import resource
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from pyredis.client.replies import NO_ANSWER, Push, Reply, ReplyReader
from pyredis.config.kinds import encode
from pyredis.lab.real.addresses import PORT
from pyredis.protocol.resp import encode_command

OWN_SERVER: Final = (sys.executable, "-m", "pyredis")
_PR_SET_PDEATHSIG: Final = 1


class StartError(Exception):
    """A server failed to start. The message includes the end of its log."""


class ServerProcess:
    """One real server and its working directory, across restarts."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        folder: Path,
        command: Sequence[str],
        on_line: Callable[[str], None],
    ) -> None:
        """Create the server's directory; raises OSError. ``on_line`` receives each log line."""
        self.is_paused = False
        self.is_stopping = False  # it has been sent SHUTDOWN
        self._loop = loop
        self._folder = folder
        self._command = command
        self._on_line = on_line
        self._process: subprocess.Popen[bytes] | None = None
        self._is_disk_full = False
        self._was_killed = False
        self._log = bytearray()
        folder.mkdir(parents=True)
        self._log_reader, self._log_writer = os.pipe()
        os.set_blocking(self._log_reader, False)
        loop.add_reader(self._log_reader, self._read_log)

    def install(self, files: Mapping[str, str]) -> None:
        """Replace the contents of the server's directory with these files."""
        shutil.rmtree(self._folder)
        self._folder.mkdir()
        for name, content in files.items():
            (self._folder / name).write_bytes(encode(content))

    @property
    def is_up(self) -> bool:
        """Whether the process runs."""
        return self._process is not None and self._process.poll() is None

    @property
    def can_answer(self) -> bool:
        """Whether the process is running and not paused."""
        return self.is_up and not self.is_paused

    @property
    def failure(self) -> str:
        """The exit status of a process that failed; "" if it runs, was killed or was stopped."""
        code = self._process.poll() if self._process is not None else None
        return f"exit {code}" if code and not self._was_killed else ""

    def launch(self) -> None:
        """Start the process without waiting for it to accept connections. Raises StartError."""
        prctl = ctypes.CDLL(None).prctl
        paths = os.pathsep.join(map(os.path.abspath, sys.path))
        program, *arguments = self._command
        try:
            self._process = subprocess.Popen(
                [os.path.abspath(program) if os.sep in program else program, *arguments],
                cwd=self._folder,
                stdin=subprocess.DEVNULL,
                stdout=self._log_writer,
                stderr=self._log_writer,
                env={**os.environ, "PYTHONPATH": paths},
                process_group=0,
                restore_signals=False,  # SIGXFSZ stays ignored: a full disk is an error of write
                preexec_fn=lambda: prctl(_PR_SET_PDEATHSIG, signal.SIGKILL),
            )
        except OSError as error:
            raise StartError(f"cannot run {program}: {error.strerror}") from error
        self.is_paused = self.is_stopping = self._was_killed = False
        self.fill_disk(self._is_disk_full)

    def kill(self) -> None:
        """Send SIGKILL to the server and its children, and wait for the server to exit."""
        if self._process is not None and self.is_up:
            self._was_killed = True
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()

    def pause(self, is_paused: bool) -> None:
        """Send the process SIGSTOP or, if ``is_paused`` is false, SIGCONT."""
        self.is_paused = is_paused
        if self._process is not None:
            self._process.send_signal(signal.SIGSTOP if is_paused else signal.SIGCONT)

    def kill_child(self) -> None:
        """Send SIGKILL to the server's child process, if it has one."""
        if self._process is not None and self.is_up:
            for path in Path(f"/proc/{self._process.pid}/task").glob("*/children"):
                with contextlib.suppress(OSError):
                    for pid in path.read_text().split():
                        os.kill(int(pid), signal.SIGKILL)

    def fill_disk(self, is_full: bool) -> None:
        """Make all writes to files fail, also after a restart; or let them succeed again."""
        self._is_disk_full = is_full
        soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
        if self._process is not None and self.is_up:
            limits = 0 if is_full else soft, hard
            resource.prlimit(self._process.pid, resource.RLIMIT_FSIZE, limits)

    def log(self) -> list[str]:
        """Return all lines that the server has logged."""
        self._read_log()
        return self._log.decode("utf-8", "replace").splitlines()

    def _read_log(self) -> None:
        told = self._log.rfind(b"\n") + 1
        with contextlib.suppress(BlockingIOError):
            self._log += os.read(self._log_reader, 1 << 20)
        for line in self._log[told:].split(b"\n")[:-1]:
            self._on_line(line.decode("utf-8", "replace"))

    def close(self) -> None:
        """Kill the server, and save its log in its directory."""
        self.kill()
        self._read_log()
        self._loop.remove_reader(self._log_reader)
        os.close(self._log_reader)
        os.close(self._log_writer)
        (self._folder / "log").write_bytes(self._log)


class Connection:
    """The lab's connection to a server's private address, opened on first use."""

    def __init__(self, address: str) -> None:
        self._address = address
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._replies = ReplyReader()
        self._turn = asyncio.Lock()

    async def ask(self, requests: Sequence[Sequence[str]]) -> AsyncIterator[Reply]:
        """Send requests in one piece; yields their replies, NO_ANSWER if the connection ends."""
        async with self._turn:
            left = len(requests)
            try:
                reader, writer = await self._open()
                writer.write(b"".join(encode_command(list(map(encode, each))) for each in requests))
                while left and (data := await reader.read(1 << 16)):
                    self._replies.receive(data)
                    for reply in self._replies.replies():
                        if left and not isinstance(reply, Push):
                            left -= 1
                            yield reply
            except ConnectionError:
                self.close()
            for _ in range(left):
                yield NO_ANSWER

    async def _open(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if self._streams is None or self._streams[0].at_eof() or self._streams[1].is_closing():
            self.close()
            self._streams = await asyncio.open_connection(self._address, PORT)
            self._replies = ReplyReader()
        return self._streams

    def close(self) -> None:
        """Close the connection."""
        if self._streams is not None:
            self._streams[1].close()
