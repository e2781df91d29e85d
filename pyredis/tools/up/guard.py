"""A watchdog that cleans up a group when ``pyredis up`` exits, for whatever reason.

It runs as a separate process, and leads the process group in which the nodes are started. Its
standard input is a pipe from ``pyredis up``, which the kernel closes when that process ends: by
Ctrl-C, a closed terminal or SIGKILL. The watchdog then kills the whole process group, including the
nodes' children, and removes the temporary directory. Its standard output closes when it is done.

It is run as a script, without importing the package, so that it starts quickly.
"""

import os
import shutil
import signal
import subprocess
import sys
import time

ATTEMPTS = 200


class Guard:
    """The parent's handle on the watchdog process."""

    def __init__(self, folder: os.PathLike[str]) -> None:
        """Start the watchdog, which will remove ``folder`` at the end."""
        self._process = subprocess.Popen(
            [sys.executable, "-I", "-S", __file__, folder],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            process_group=0,
        )
        self.process_group = self._process.pid

    def close(self) -> None:
        """Make the watchdog kill all nodes and remove the directory, and wait until it is done."""
        self._process.communicate()


def main(folder: str) -> None:
    """Wait for EOF on standard input, then kill the process group and remove ``folder``."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    sys.stdin.buffer.read()
    group = os.getpid()
    if os.fork():
        signal.pause()  # the child leaves the process group and kills it, this process included
    os.setpgid(0, 0)
    os.killpg(group, signal.SIGKILL)
    for _ in range(ATTEMPTS):  # a process that is just ending may still write
        shutil.rmtree(folder, ignore_errors=True)
        if not os.path.exists(folder):
            return
        time.sleep(0.01)


if __name__ == "__main__":
    main(sys.argv[1])
