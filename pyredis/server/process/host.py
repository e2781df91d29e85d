"""The ``Host`` implementation for a real process: resource use, connections, restarts."""

import contextlib
import faulthandler
import os
import signal
import socket
import sys
import time
from collections.abc import Callable

from pyredis.base.log_levels import LogLevel
from pyredis.base.system import console, linux, processes, shortage, sockets, usage
from pyredis.base.version import REDIS_VERSION
from pyredis.engine.host import CpuUse, Crash, Host, MemoryUse

_STEP_BYTES = 1 << 16


class TcpConnection:
    """A blocking, line-oriented connection to another server.

    No client is served while it blocks, so the peer must make steady progress: it has ``step_s``
    seconds to accept each 64 KB, and as long to send each complete line. A trickle of bytes does
    not extend the timeout.
    """

    def __init__(self, connection: socket.socket, step_s: float) -> None:
        self._connection = connection
        self._step_s = step_s
        self._buffer = bytearray()

    def send(self, data: bytes) -> None:
        """Send all of ``data``. Raises OSError, including on a timeout."""
        self._connection.settimeout(self._step_s)
        with memoryview(data) as view:
            for start in range(0, len(view), _STEP_BYTES):
                self._connection.sendall(view[start : start + _STEP_BYTES])

    def read_line(self) -> bytes:
        """Return the next line, without its CRLF.

        Raises OSError on EOF, on a timeout, or if the line exceeds 64 KB.
        """
        end_s = time.monotonic() + self._step_s
        while (end := self._buffer.find(b"\r\n")) < 0:
            left_s = end_s - time.monotonic()
            if left_s <= 0 or len(self._buffer) > _STEP_BYTES:
                raise TimeoutError("no complete reply line was received")
            self._connection.settimeout(left_s)
            data = self._connection.recv(_STEP_BYTES)
            if not data:
                raise ConnectionResetError("closed by peer")
            self._buffer += data
        line = bytes(self._buffer[:end])
        del self._buffer[: end + 2]
        return line

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()


class ProcessHost(Host):
    """The running process, as a ``Host``. ``log`` receives crash and restart messages.

    ``home`` is the directory that the process was started in. ``secure`` performs the client's TLS
    handshake on a connected socket, and raises OSError if that fails.
    """

    def __init__(
        self,
        log: Callable[[LogLevel, str], None],
        home: str,
        secure: Callable[[socket.socket], socket.socket],
        supervised: str = "no",
        exit_on_panic: Callable[[], bool] = lambda: False,
        notify_supervisor: Callable[[str], None] = lambda state: None,
    ) -> None:
        self._log = log
        self._home = home
        self._secure = secure
        self._exit_on_panic = exit_on_panic
        self._notify_supervisor = notify_supervisor
        self.os = usage.description()
        self.arch_bits = 64 if sys.maxsize > 2**32 else 32
        self.compiler = sys.version.partition("[")[2].partition("]")[0]
        self.clock_name = time.get_clock_info("perf_counter").implementation
        self.multiplexing_api = usage.multiplexing_api()
        self.process_id = os.getpid()
        self.boot_id = usage.boot_id()
        self.supervised = supervised
        self.executable = os.path.abspath(sys.executable)
        self.memory_total_bytes = usage.total_memory_bytes()
        self.restart_delay_ms: int | None = None

    def memory(self) -> MemoryUse:
        """Return the current memory use of the process."""
        return MemoryUse(*usage.memory_bytes())

    def can_allocate(self, size_bytes: int) -> bool:
        """Return whether the system would grant the process this many additional bytes."""
        return shortage.can_allocate(size_bytes)

    def cpu(self) -> CpuUse:
        """Return the CPU seconds used by the process, its children and the calling thread."""
        return CpuUse(*usage.cpu_seconds())

    def release_memory(self) -> None:
        """Return free heap pages to the system, where its allocator can do that."""
        linux.release_free_memory()

    def notify_supervisor(self, state: str) -> None:
        """Send a state notification to systemd, if it supervises the process."""
        self._notify_supervisor(state)

    def show(self, text: str) -> None:
        """Print to standard output, unbuffered."""
        with contextlib.suppress(OSError):
            sys.stdout.flush()
            console.write_output(text.encode("utf-8", "surrogateescape"))

    def sleep(self, duration_s: float) -> None:
        """Block the server for ``duration_s`` seconds."""
        time.sleep(max(0.0, duration_s))

    def dial(self, host: str, port: int, timeout_ms: int, *, tls: bool = False) -> TcpConnection:
        """Connect by TCP, and complete the TLS handshake if ``tls`` is set.

        Raises LookupError for an unknown host, OSError if connection or handshake fails.
        """
        step_s = timeout_ms / 1000
        try:
            connection = socket.create_connection((host, port), step_s)
        except socket.gaierror as error:
            raise LookupError(host) from error
        # After an orderly close, the local port stays in use for a minute (TIME_WAIT). A reshard
        # runs so many MIGRATEs in that time that no port would be left.
        sockets.reset_on_close(connection)
        if not tls:
            return TcpConnection(connection, step_s)
        with connection:  # the TLS socket takes over the descriptor
            # The request follows the last handshake message at once; Nagle would delay it.
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return TcpConnection(self._secure(connection), step_s)

    def crash(self, how: Crash) -> None:
        """Log a crash report and terminate.

        The process dies by SIGSEGV or SIGABRT. With ``use-exit-on-panic`` it exits with status 1
        instead of SIGABRT.
        """
        self._log("warning", "=== REDIS BUG REPORT START: Cut & paste starting from here ===")
        if how == "segfault":
            self._log("warning", f"Redis {REDIS_VERSION} crashed by signal: {signal.SIGSEGV:d}")
        elif how == "panic":
            self._log("warning", "The server cannot continue after an internal error.")
            self._log("warning", f"Guru Meditation: Panic called at Unix time {int(time.time())}")
        elif how == "assert":
            self._log("warning", "=== ASSERTION FAILED ===")
            self._log("warning", "==> DEBUG ASSERT '1 == 2' is not true")
        elif how == "oom":
            self._log("warning", "Out Of Memory: simulated by DEBUG OOM")
        if how != "segfault" and self._exit_on_panic():
            os._exit(1)
        signal_number = signal.SIGSEGV if how == "segfault" else signal.SIGABRT
        if not faulthandler.is_enabled():
            signal.signal(signal_number, signal.SIG_DFL)
        signal.raise_signal(signal_number)  # the fault handler adds the stacks

    def restart(self, delay_ms: int, orderly: bool) -> None:
        """Request a restart after ``delay_ms``: following shutdown if ``orderly``, else directly.

        Sockets are closed when the process image is replaced.
        """
        self.restart_delay_ms = delay_ms
        if not orderly:
            self._log("warning", "Restarting without an orderly shutdown...")
            self.exec_restart()

    def exec_restart(self) -> None:
        """Wait for the restart delay, then re-execute the program. Does not return."""
        # Python handles a signal that arrives just before a sleep only when that sleep has ended.
        for left_ms in range(self.restart_delay_ms or 0, 0, -100):
            time.sleep(min(left_ms, 100) / 1000)
        sys.stdout.flush()
        sys.stderr.flush()
        os.chdir(self._home)
        processes.restart([sys.executable, *sys.orig_argv[1:]])
