"""Starting, suspending and stopping other processes; detaching and restarting this one."""

import contextlib
import os
import select
import signal
import sys
import time
from collections.abc import Sequence
from typing import IO, TYPE_CHECKING, Any, Final, NoReturn

if TYPE_CHECKING:
    from subprocess import Popen

if sys.platform == "win32":
    from pyredis.base.system import win32
    from pyredis.base.system.signals import terminate_event

_STARTED: Final = b"\0"  # what a daemon sends to its parent


def spawn(command: Sequence[str], **options: Any) -> Popen[bytes]:
    """Start a program with the options of ``subprocess.Popen``. Raises OSError.

    ``process_group`` may be that of a ``Watchdog``.
    """
    import subprocess

    if sys.platform == "win32":
        if command[0] == sys.executable and sys.prefix != sys.base_prefix:
            # The python.exe of a virtual environment only launches the real one, so its process
            # cannot be suspended in the server's place. ``multiprocessing`` bypasses it like this.
            command = [sys._base_executable, *command[1:]]  # type: ignore[attr-defined]
            environment = options.get("env") or os.environ
            options["env"] = {**environment, "__PYVENV_LAUNCHER__": sys.executable}
        if (job := options.pop("process_group", None)) is not None:
            options["creationflags"] = subprocess.CREATE_NEW_PROCESS_GROUP  # not reached by Ctrl-C
        process = subprocess.Popen(command, **options)
        if job:
            win32.add_to_job(job, process.pid)
        return process
    return subprocess.Popen(command, **options)


def suspend(process: Popen[bytes]) -> None:
    """Stop a running process from being scheduled, as SIGSTOP does. Do not call this twice."""
    if sys.platform == "win32":
        win32.set_suspended(process.pid, is_suspended=True)
    else:
        process.send_signal(signal.SIGSTOP)


def resume(process: Popen[bytes]) -> None:
    """Let a suspended process continue. Does nothing to a running one."""
    if sys.platform == "win32":
        win32.set_suspended(process.pid, is_suspended=False)
    else:
        process.send_signal(signal.SIGCONT)


def terminate(process: Popen[bytes]) -> None:
    """Ask a process to shut down, as SIGTERM does. One without a handler is killed."""
    if sys.platform == "win32":
        try:
            return win32.set_event(terminate_event(process.pid))
        except FileNotFoundError:
            pass
    process.terminate()


def restart(command: Sequence[str]) -> NoReturn:
    """Replace this process with a new Python. On Windows, that has a new process ID."""
    if sys.platform == "win32":
        spawn(command)  # ``execv`` would not quote the arguments
        os._exit(0)
    os.execv(command[0], list(command))


def start_detached(command: Sequence[str], errors: IO[bytes], **options: Any) -> Popen[bytes]:
    """Start a process that outlives this one and its terminal. Its errors go to a file.

    ``options`` are those of ``spawn``. Raises OSError.
    """
    import subprocess

    options |= {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL}
    if sys.platform == "win32":
        # With a hidden console of its own, its children open no windows.
        options["creationflags"] = subprocess.CREATE_NO_WINDOW | subprocess.CREATE_NEW_PROCESS_GROUP
    else:
        options["start_new_session"] = True
    return spawn(command, stderr=errors, **options)


def daemonize(patience_s: float) -> None:
    """Detach from the terminal: fork, exit the parent, and start a new session. Unix only.

    Until the child calls ``confirm_start``, its standard error is a pipe to the parent. If it exits
    before that, the parent prints what it has written and fails too. After ``patience_s`` the
    parent takes the start for a success.
    """
    if sys.platform != "win32":
        report, reporter = os.pipe()
        if child := os.fork():
            os.close(reporter)
            os._exit(_await_start(child, report, patience_s))
        os.setsid()
        os.dup2(reporter, 2)
        _silence(0, 1)
        for fd in (report, reporter):
            if fd > 2:
                os.close(fd)


def _await_start(child: int, report: int, patience_s: float) -> int:
    """Return the exit status for the parent of a daemon."""
    end_s, said = time.monotonic() + patience_s, b""
    while select.select([report], [], [], max(0, end_s - time.monotonic()))[0]:
        if not (data := os.read(report, 1 << 16)):
            with contextlib.suppress(OSError):
                os.write(2, said)
            return max(1, os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
        if _STARTED in data:
            break
        said += data
    return 0


def tell_parent(text: str) -> None:
    """In a daemon that is starting, add a line to what its parent prints if the start fails."""
    with contextlib.suppress(OSError):  # The parent may have lost patience.
        os.write(2, text.replace("\0", "").encode("utf-8", "backslashreplace") + b"\n")


def confirm_start() -> None:
    """In a daemon, let the parent exit with status 0."""
    with contextlib.suppress(OSError):
        os.write(2, _STARTED)
    _silence(2)


def _silence(*fds: int) -> None:
    null = os.open(os.devnull, os.O_RDWR)
    for fd in fds:
        os.dup2(null, fd)
    if null not in fds:
        os.close(null)


def suspend_self() -> None:
    """Stop this process until another one resumes it. Unix only."""
    if sys.platform != "win32":
        os.kill(os.getpid(), signal.SIGSTOP)
