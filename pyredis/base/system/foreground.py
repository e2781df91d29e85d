"""Running a user's command as if the shell had started it, and giving it programs by name.

The command stays in the process group of this process, so that it can read from the terminal, and
so that Ctrl-Z and pipelines work. It therefore receives by itself each signal that is sent to the
group, as that of Ctrl-C is. Only a signal for this process alone must be passed on: many programs
take a second SIGINT as the order to skip their cleanup.

A handler in Python cannot tell these two kinds apart. So an idle shell in the same group serves as
a *witness*: if a signal ends it, that signal was sent to the group.
"""

import contextlib
import errno
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final

from pyredis.base.system import processes, signals
from pyredis.base.system.watchdog import Watchdog

_FORWARDED: Final = ("INT", "TERM", "HUP", "QUIT", "USR1", "USR2", "ALRM")
_WITNESS_S: Final = 0.2  # how long the witness may need to react to a signal
_GRACE_S: Final = 4.0  # how long the command's descendants may need to do so
_GRACE_POLL_S: Final = 0.05
SIGNALED: Final = 128
"""A shell reports the end by a signal as this status plus the number of the signal."""


class ForegroundCommand:
    """A running command, which has the open files of this process and gets its signals."""

    def __init__(
        self, words: Sequence[str], environment: Mapping[str, str], watchdog: Watchdog
    ) -> None:
        """Start a command, which is searched on the PATH of ``environment``. Raises OSError.

        ``watchdog`` will kill whatever remains of it and of its descendants.
        """
        self._signals: deque[int] = deque()  # received, but not passed on yet
        self._was_signaled = False
        self._watchdog = watchdog
        if sys.platform == "win32":
            from pyredis.base.system import win32

            # Windows itself would search this process's PATH, and would not find a script such as
            # npm.cmd.
            program = shutil.which(words[0], path=environment["PATH"])
            if program is None:
                raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))
            signal.signal(signal.SIGINT, self._on_signal)
            signals.on_terminate(self._on_signal)
            self._process = subprocess.Popen([program, *words[1:]], env=environment)
            with contextlib.suppress(OSError):  # It may have ended already.
                win32.add_to_job(watchdog.process_group, self._process.pid)
        else:
            for name in _FORWARDED:
                number = signal.Signals[f"SIG{name}"]
                # An ignored signal, as under nohup, stays ignored for the command.
                if signal.getsignal(number) != signal.SIG_IGN:
                    signal.signal(number, self._on_signal)
            self._witness = self._start_witness()
            self._process = subprocess.Popen(
                words, env={**environment, **watchdog.marker}, close_fds=False
            )

    def poll(self) -> int | None:
        """Pass on new signals. Return the exit status as a shell would, or None while it runs."""
        while self._signals and self._process.poll() is None:
            self._forward(self._signals.popleft())
        status = self._process.poll()
        if status is not None and status < 0:
            return SIGNALED - status
        return status

    def terminate(self) -> None:
        """Ask the command to end, as SIGTERM does."""
        processes.terminate(self._process)

    def kill(self) -> None:
        """Kill the command if it still runs."""
        self._process.kill()

    def close(self) -> None:
        """Kill the command if it still runs, and end the witness."""
        self.kill()
        self._process.wait()
        if sys.platform != "win32":
            self._witness.communicate()

    def end_descendants(self, sleep: Callable[[float], None]) -> None:
        """After ``close``, send SIGTERM to the processes that remain, and give them time to end.

        ``sleep`` is called with the seconds to wait. On Windows, this method does nothing.
        """
        if self._was_signaled:  # They may be handling that signal, and another would cut it short.
            self._await_descendants(sleep)
        if remaining := self._watchdog.marked_processes():
            for process_id in remaining:
                with contextlib.suppress(OSError):  # It has just ended.
                    os.kill(process_id, signal.SIGTERM)
            self._await_descendants(sleep)

    def _await_descendants(self, sleep: Callable[[float], None]) -> None:
        deadline_s = time.monotonic() + _GRACE_S
        while self._watchdog.marked_processes() and time.monotonic() < deadline_s:
            sleep(_GRACE_POLL_S)

    def _on_signal(self, number: int, frame: object) -> None:
        self._was_signaled = True
        self._signals.append(number)

    def _forward(self, number: int) -> None:
        if sys.platform == "win32":
            if number != signal.SIGINT:  # The console sends Ctrl-C to all of its processes.
                self.terminate()
        else:
            with contextlib.suppress(ProcessLookupError):  # The command has just ended.
                if not self._was_sent_to_group() or os.getpgid(self._process.pid) != os.getpgrp():
                    self._process.send_signal(number)

    def _was_sent_to_group(self) -> bool:
        """Return whether the last signal has also ended the witness, which is then replaced."""
        try:
            self._witness.wait(_WITNESS_S)
        except subprocess.TimeoutExpired:
            return False
        self._witness.communicate()
        self._witness = self._start_witness()
        return True

    def _start_witness(self) -> subprocess.Popen[bytes]:
        # Without the trap, SIGQUIT could leave a core file.
        script = f"trap exit {' '.join(_FORWARDED)}; read line"
        return subprocess.Popen(
            ["/bin/sh", "-c", script], stdin=subprocess.PIPE, env=self._watchdog.marker
        )


def write_launcher(
    path: Path, words: Sequence[str], variables: Mapping[str, str], starts: Path | None = None
) -> None:
    """Write a program that runs ``words`` with its own arguments and these further variables.

    On Unix, the command keeps the launcher's process ID, and an empty file with that ID as its name
    is first created in the directory ``starts``. On Windows, the launcher is a batch file.

    Raises OSError.
    """
    if sys.platform == "win32":
        lines = ["@setlocal"]
        lines += [f'@set "{name}={value}"' for name, value in variables.items()]
        lines.append(f"@{subprocess.list2cmdline(words)} %*")
        path.with_suffix(".cmd").write_text("\n".join(lines) + "\n", "oem")
    else:
        lines = ["#!/bin/sh"]
        lines += [f"export {name}={shlex.quote(value)}" for name, value in variables.items()]
        if starts is not None:
            lines.append(f": > {shlex.quote(str(starts))}/$$")
        lines.append(f'exec {shlex.join(words)} "$@"')
        path.write_bytes(os.fsencode("\n".join(lines) + "\n"))
        path.chmod(0o700)
