"""A scenario's servers as real processes, and the lab's connections to them.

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
import shutil
import signal
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from pyredis.config.kinds import encode
from pyredis.lab.real.addresses import PORT
from pyredis.local import Process, State
from pyredis.protocol.client.blocking import Target
from pyredis.protocol.client.replies import NO_ANSWER, Push, Reply, ReplyReader
from pyredis.protocol.resp import encode_command

_PR_SET_PDEATHSIG: Final = 1


class ServerProcess(Process):
    """A real server process whose log is captured, and whose disk and children can be failed."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        folder: Path,
        command: Sequence[str],
        address: str,
        on_line: Callable[[str], None],
        environment: Mapping[str, str],
    ) -> None:
        """Create the server's directory; raises OSError. ``on_line`` receives each log line."""
        folder.mkdir(parents=True)  # it must be new, since ``install`` empties it
        self.is_stopping = False  # it has been sent SHUTDOWN
        self._loop = loop
        self._on_line = on_line
        self._is_disk_full = False
        self._log = bytearray()
        self._log_reader, self._log_writer = os.pipe()
        prctl = ctypes.CDLL(None).prctl
        super().__init__(
            command,
            Target(address, PORT),
            folder,
            stdout=self._log_writer,
            env=environment,
            process_group=0,
            restore_signals=False,  # SIGXFSZ stays ignored, so a full disk is a write error
            preexec_fn=lambda: prctl(_PR_SET_PDEATHSIG, signal.SIGKILL),
        )
        os.set_blocking(self._log_reader, False)
        loop.add_reader(self._log_reader, self._drain_log)

    def install(self, files: Mapping[str, str]) -> None:
        """Replace the contents of the server's directory with these files."""
        shutil.rmtree(self.folder)
        self.folder.mkdir()
        for name, content in files.items():
            (self.folder / name).write_bytes(encode(content))

    @property
    def failure(self) -> str:
        """The exit status of a process that failed; "" if it runs, was killed or was stopped."""
        code = self.popen.returncode if self.state is State.EXITED else 0
        return f"exit {code}" if code else ""

    def launch(self) -> None:
        """Start the process without waiting for it to accept connections. Raises StartError."""
        super().launch()
        self.is_stopping = False
        self.fill_disk(self._is_disk_full)

    def kill(self) -> None:
        """Send SIGKILL to the server and its children, and wait for the server to exit."""
        if self.is_up:
            self._state = State.KILLED
            os.killpg(self.popen.pid, signal.SIGKILL)
            self.popen.wait()

    def kill_child(self) -> None:
        """Send SIGKILL to the server's child process, if it has one."""
        if self.is_up:
            for path in Path(f"/proc/{self.popen.pid}/task").glob("*/children"):
                with contextlib.suppress(OSError):
                    for pid in path.read_text().split():
                        os.kill(int(pid), signal.SIGKILL)

    def fill_disk(self, is_full: bool) -> None:
        """Make all writes to files fail, also after a restart; or let them succeed again."""
        self._is_disk_full = is_full
        import resource  # Windows lacks it, and must get as far as ``check_possible``

        soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
        if self.is_up:
            limits = 0 if is_full else soft, hard
            resource.prlimit(self.popen.pid, resource.RLIMIT_FSIZE, limits)

    def read_log(self) -> str:
        """Return everything that the server has logged."""
        self._drain_log()
        return self._log.decode("utf-8", "replace")

    def _drain_log(self) -> None:
        told = self._log.rfind(b"\n") + 1
        with contextlib.suppress(BlockingIOError):
            self._log += os.read(self._log_reader, 1 << 20)
        for line in self._log[told:].split(b"\n")[:-1]:
            self._on_line(line.decode("utf-8", "replace"))

    def close(self) -> None:
        """Kill the server, and save its log in its directory."""
        self.kill()
        self._drain_log()
        self._loop.remove_reader(self._log_reader)
        os.close(self._log_reader)
        os.close(self._log_writer)
        self.log_path.write_bytes(self._log)


class DirectConnection:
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
