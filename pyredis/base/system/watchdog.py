"""A watchdog that kills a group of processes and removes a directory when its parent exits.

It runs as a separate process. Its standard input is a pipe from the parent, which the kernel closes
when the parent ends for whatever reason: Ctrl-C, a closed terminal or SIGKILL. Its standard output
closes when it is done.

On Unix it leads the process group in which the parent starts the processes, and kills that group.
On Windows the processes are in a job object of the parent, and the kernel kills them.

It is run as a script, without importing the package, so that it starts quickly.
"""

import os
import shutil
import signal
import subprocess
import sys
import time

_ATTEMPTS = 200


class Watchdog:
    """The parent's handle on the watchdog. Pass its ``process_group`` to ``processes.spawn``."""

    process_group: int

    def __init__(self, folder: os.PathLike[str]) -> None:
        """Start the watchdog, which will remove ``folder`` at the end."""
        command = [sys.executable, "-I", "-S", __file__, os.fspath(folder)]
        pipe = subprocess.PIPE
        if sys.platform == "win32":
            from pyredis.base.system import win32

            self.process_group = win32.create_job()
            own_console = subprocess.CREATE_NO_WINDOW  # it must outlive the parent's
            self._process = subprocess.Popen(
                command, stdin=pipe, stdout=pipe, creationflags=own_console
            )
        else:
            self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, process_group=0)
            self.process_group = self._process.pid

    def close(self) -> None:
        """Kill all processes and remove the directory now, and wait until that is done."""
        if sys.platform == "win32":
            from pyredis.base.system import win32

            win32.close_handle(self.process_group)
        self._process.communicate()


def _main(folder: str) -> None:
    """Wait for EOF on standard input, then kill the process group and remove ``folder``."""
    if sys.platform == "win32":
        sys.stdin.buffer.read()
    else:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, signal.SIG_IGN)
        sys.stdin.buffer.read()
        group = os.getpid()
        if os.fork():
            signal.pause()  # the child leaves the process group and kills it, this process included
        os.setpgid(0, 0)
        os.killpg(group, signal.SIGKILL)
    for _ in range(_ATTEMPTS):  # a process that is just ending may still write
        shutil.rmtree(folder, ignore_errors=True)
        if not os.path.exists(folder):
            return
        time.sleep(0.01)


if __name__ == "__main__":
    _main(sys.argv[1])
