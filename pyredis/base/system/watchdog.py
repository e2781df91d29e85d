"""A watchdog that kills a group of processes and removes a directory when its parent exits.

It runs as a separate process. Its standard input is a pipe from the parent, which the kernel closes
when the parent ends for whatever reason: Ctrl-C, a closed terminal or SIGKILL. Its standard output
closes when it is done.

On Unix it leads the process group in which the parent starts the processes, and kills that group.
It also kills each process whose environment has its *marker*, a variable with a random name. That
finds the descendants of a user's command, even daemons, which leave their group and their parent.
On Windows the processes are in a job object of the parent, and the kernel kills them.

It is run as a script, without importing the package, so that it starts quickly.
"""

import contextlib
import os
import shutil
import signal
import sys
import time

_ATTEMPTS = 200
_PAUSE_S = 0.01
_MARKER_PREFIX = "PYREDIS_WATCHDOG_"


class Watchdog:
    """The parent's handle on the watchdog. Pass its ``process_group`` to ``processes.spawn``."""

    process_group: int
    marker: dict[str, str]  # for the environment of a process that cannot be in that group

    def __init__(self, folder: os.PathLike[str]) -> None:
        """Start the watchdog, which will remove ``folder`` at the end."""
        import subprocess  # The script starts faster without it.

        from pyredis.base.system.interpreter import python_command

        variable = _MARKER_PREFIX + os.urandom(8).hex().upper()
        self.marker = {variable: "1"}
        command = python_command("-I", "-S", __file__, os.fspath(folder), variable)
        pipe = subprocess.PIPE
        if sys.platform == "win32":
            from pyredis.base.system import win32

            self.process_group = win32.create_job()
            own_console = subprocess.CREATE_NO_WINDOW  # it must outlive the parent's
            self._process = subprocess.Popen(
                command, stdin=pipe, stdout=pipe, creationflags=own_console
            )
        else:
            # If another watchdog kills the parent, this watchdog must survive to clean up.
            unmarked = {
                name: value
                for name, value in os.environ.items()
                if not name.startswith(_MARKER_PREFIX)
            }
            self._process = subprocess.Popen(
                command, stdin=pipe, stdout=pipe, process_group=0, env=unmarked
            )
            self.process_group = self._process.pid

    def marked_processes(self) -> list[int]:
        """Return the IDs of the running processes that have the marker; none on Windows."""
        (variable,) = self.marker
        if sys.platform != "win32":
            with contextlib.suppress(OSError):  # A sandbox may hide the list of processes.
                return _marked_processes(variable)
        return []

    def close(self) -> None:
        """Kill all processes and remove the directory now, and wait until that is done."""
        if sys.platform == "win32":
            from pyredis.base.system import win32

            win32.close_handle(self.process_group)
        # Closing the pipe is not enough, since a forked child may still have it open.
        self._process.communicate(b"\n")


def _marked_processes(variable: str) -> list[int]:
    """Return the IDs of the processes that were started with this variable. Unix only."""
    entry = f"{variable}=1".encode()
    found = []
    if sys.platform == "linux":
        for name in filter(str.isdecimal, os.listdir("/proc")):
            # The process may have ended, or may belong to another user.
            with contextlib.suppress(OSError), open(f"/proc/{name}/environ", "rb") as file:
                if entry in file.read().split(b"\0"):
                    found.append(int(name))
    else:
        import subprocess

        command = ["/bin/ps", "-xEww", "-o", "pid=", "-o", "command="]  # -E adds the environment.
        for line in subprocess.run(command, capture_output=True).stdout.splitlines():
            words = line.split()
            if entry in words:
                found.append(int(words[0]))
    return found


def _kill_marked(variable: str) -> None:
    """Kill the marked processes, and those that they start in the meantime. Unix only."""
    for _ in range(_ATTEMPTS):
        marked = _marked_processes(variable)
        if not marked:
            return
        for process_id in marked:
            with contextlib.suppress(OSError):
                os.kill(process_id, signal.SIGKILL)
        time.sleep(_PAUSE_S)


def _main(folder: str, variable: str) -> None:
    """Wait for a line or EOF on standard input, then kill the processes and remove ``folder``."""
    if sys.platform == "win32":
        sys.stdin.buffer.readline()
    else:
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, signal.SIG_IGN)
        sys.stdin.buffer.readline()
        group = os.getpid()
        if os.fork():
            signal.pause()  # the child leaves the process group and kills it, this process included
        os.setpgid(0, 0)
        os.killpg(group, signal.SIGKILL)
        with contextlib.suppress(OSError):  # A sandbox may hide the list of processes.
            _kill_marked(variable)
    for _ in range(_ATTEMPTS):  # a process that is just ending may still write
        shutil.rmtree(folder, ignore_errors=True)
        if not os.path.exists(folder):
            return
        time.sleep(_PAUSE_S)


if __name__ == "__main__":
    _main(*sys.argv[1:])
