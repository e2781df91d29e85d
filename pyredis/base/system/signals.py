"""The ways in which this process can be asked to end, expressed as SIGINT and SIGTERM.

Windows has no signals between processes. There, Ctrl-C raises SIGINT as usual, and this module
raises SIGTERM for Ctrl-Break, for a console that is closed, and for ``processes.terminate``.
"""

import os
import signal
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Final

Handler = Callable[[int, FrameType | None], object] | signal.Handlers

_CTRL_C_EVENT: Final = 0
_CTRL_BREAK_EVENT: Final = 1
_CLOSING_S: Final = 60.0  # Windows ends the process earlier: after 5 seconds by default
_is_listening = False


def on_terminate(handler: Handler) -> None:
    """Set the handler for a request to terminate. It is called with SIGTERM."""
    signal.signal(signal.SIGTERM, handler)
    if sys.platform == "win32":
        _listen_for_requests()


def on_hangup(handler: Handler) -> None:
    """Set the handler for the loss of the terminal. On Windows that is a request to terminate."""
    _handle_if_known("SIGHUP", handler)


def on_alarm(handler: Handler) -> None:
    """Set the handler for SIGALRM. Does nothing on Windows."""
    _handle_if_known("SIGALRM", handler)


def ignore_broken_pipes() -> None:
    """Make a write to a closed pipe or socket an error instead of a fatal signal."""
    _handle_if_known("SIGPIPE", signal.SIG_IGN)


def interrupt_main_thread() -> None:
    """Send SIGINT to the main thread. Except on Windows, that also ends a blocking call."""
    if sys.platform == "win32":
        signal.raise_signal(signal.SIGINT)
    else:
        signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)


def _handle_if_known(name: str, handler: Handler) -> None:
    if hasattr(signal, name):
        signal.signal(getattr(signal, name), handler)


def terminate_event(process_id: int) -> str:
    """Return the name of the Windows event that asks a process to terminate."""
    return f"pyredis-terminate-{process_id}"


if sys.platform == "win32":
    import threading
    import time

    from pyredis.base.system import win32

    def _listen_for_requests() -> None:
        global _is_listening
        if not _is_listening:
            _is_listening = True
            win32.on_console_event(_on_console_event)
            event = win32.create_event(terminate_event(os.getpid()))
            threading.Thread(target=_forward, args=(event,), name="terminate", daemon=True).start()

    def _forward(event: int) -> None:
        while True:
            win32.wait_for_event(event)
            signal.raise_signal(signal.SIGTERM)

    def _on_console_event(event: int) -> bool:
        if event == _CTRL_C_EVENT:
            return False  # Python's own handler raises SIGINT
        signal.raise_signal(signal.SIGTERM)
        if event != _CTRL_BREAK_EVENT:
            time.sleep(_CLOSING_S)  # the process is killed as soon as this handler returns
        return True
