"""A scenario's server as a real process, whose disk and children can fail. It needs Linux.

The log passes through a pipe. So logging continues while the disk is "full", which is simulated by
a file size limit of 0 bytes.
"""

import asyncio
import contextlib
import os
import shutil
import signal
from collections.abc import Callable
from pathlib import Path
from typing import Any

from pyredis.base.system import linux
from pyredis.local import Member, NodeSpec


class ServerProcess(Member):
    """A server process that reports each line of its log, and has the faults of a scenario."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        on_line: Callable[[str], None],
        node: NodeSpec,
        folder: Path,
        **popen_options: Any,
    ) -> None:
        """Write the server's files; raises OSError. ``on_line`` receives each log line."""
        # SIGXFSZ stays ignored, so a full disk is a write error.
        super().__init__(node, folder, restore_signals=False, **popen_options)
        self._loop = loop
        self._on_line = on_line
        self._is_disk_full = False
        self._unfinished_line = b""
        self._log_reader, self._popen_options["stdout"] = os.pipe()
        os.set_blocking(self._log_reader, False)
        loop.add_reader(self._log_reader, self._drain_log)

    def launch(self) -> None:
        """Start the process without waiting for it to accept connections. Raises StartError."""
        super().launch()
        self.fill_disk(is_full=self._is_disk_full)

    def kill(self) -> None:
        """Send SIGKILL to the server and its children, and wait for the server to exit."""
        self.pause()  # it must not see its child die, or start another
        self.kill_child()
        super().kill()

    def kill_child(self) -> None:
        """Send SIGKILL to the server's child process, if it has one."""
        if self.is_up:
            for child in linux.children_of(self.popen.pid):
                with contextlib.suppress(OSError):
                    os.kill(child, signal.SIGKILL)

    def fill_disk(self, *, is_full: bool) -> None:
        """Make all writes to files fail, also after a restart; or let them succeed again."""
        self._is_disk_full = is_full
        import resource  # Windows lacks it, and must get as far as ``check_possible``

        soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
        if self.is_up:
            size_max = 0 if is_full else soft
            resource.prlimit(self.popen.pid, resource.RLIMIT_FSIZE, (size_max, hard))

    def erase(self) -> None:
        """Leave only the log and the initial configuration file, unless the server is running."""
        if not self.is_up:
            for path in set(self.folder.iterdir()) - {self.log_path}:
                if path.is_dir():
                    shutil.rmtree(path)
                else:
                    path.unlink()
            self.write_config()

    def read_log(self) -> str:
        """Return everything that the server has logged."""
        self._drain_log()
        return super().read_log()

    def _drain_log(self) -> None:
        with contextlib.suppress(BlockingIOError):
            data = os.read(self._log_reader, 1 << 20)
            with self.log_path.open("ab") as log:
                log.write(data)
            *lines, self._unfinished_line = (self._unfinished_line + data).split(b"\n")
            for line in lines:
                self._on_line(line.decode("utf-8", "replace"))

    def close(self) -> None:
        """Kill the server, and complete its log."""
        super().close()
        self._drain_log()
        self._loop.remove_reader(self._log_reader)
        os.close(self._log_reader)
        os.close(self._popen_options["stdout"])
