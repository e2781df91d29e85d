"""The interface to the operating system process: memory use, CPU time, crashing and restarting.

Core code may not read ``/proc`` or exit by itself, so a host object is passed in at startup. The
base class `Host` is for a server without a process of its own, in a test or a simulation: it
reports zeros and refuses operations that need a process. ``server/process/host.py`` has the real
one.
"""

from dataclasses import dataclass
from typing import Literal, Protocol

from pyredis.protocol.resp import Error

Crash = Literal["segfault", "panic", "assert", "oom"]

_NO_PROCESS = "ERR this server does not run in its own process"


@dataclass(slots=True, eq=False, repr=False)
class MemoryUse:
    """The resident and the private (not shared) memory of the process, in bytes."""

    resident_bytes: int = 0
    private_bytes: int = 0


@dataclass(slots=True, eq=False, repr=False)
class CpuUse:
    """CPU time in seconds: of the process, of its terminated children, and of its main thread."""

    system_s: float = 0.0
    user_s: float = 0.0
    system_children_s: float = 0.0
    user_children_s: float = 0.0
    system_main_thread_s: float = 0.0
    user_main_thread_s: float = 0.0


class BlockingConnection(Protocol):
    """A blocking connection to another server. Every method may raise OSError."""

    def send(self, data: bytes) -> None:
        """Send all of ``data``."""

    def read_line(self) -> bytes:
        """Read the next line and return it without its CRLF."""
        raise NotImplementedError

    def close(self) -> None:
        """Close the connection."""


class Host:
    """The operating system services of a server. This base class is for a server without a process.

    Its values are zero or empty, and most of its actions fail.
    """

    os = "none"
    arch_bits = 64
    compiler = "none"
    clock_name = "none"
    multiplexing_api = "none"
    process_id = 0
    boot_id = "none"  # changes when the machine starts, which may have lost unsynced writes
    supervised = "no"
    executable = ""
    memory_total_bytes = 0

    def memory(self) -> MemoryUse:
        """Return the current memory use of the process. Costs one or two system calls."""
        return MemoryUse()

    def can_allocate(self, size_bytes: int) -> bool:
        """Return whether the system would grant the process this many additional bytes."""
        return True

    def lua_bytes(self, measured: int) -> int:
        """Return the size to report for Lua: ``measured``, or a constant in the simulator."""
        return measured

    def cpu(self) -> CpuUse:
        """Return the CPU time that the process has used so far."""
        return CpuUse()

    def release_memory(self) -> None:
        """Give freed memory back to the operating system, as far as that can be done."""

    def notify_supervisor(self, state: str) -> None:
        """Send a status notification to systemd, if it supervises the process."""

    def show(self, text: str) -> None:
        """Print text to where the log goes when no log file is configured.

        Raises Error if the server has no process of its own.
        """
        raise Error(_NO_PROCESS)

    def sleep(self, duration_s: float) -> None:
        """Block the whole server for ``duration_s`` seconds.

        Raises Error if the server has no process of its own.
        """
        raise Error(_NO_PROCESS)

    def dial(
        self, host: str, port: int, timeout_ms: int, *, tls: bool = False
    ) -> BlockingConnection:
        """Open a blocking connection to another server; ``timeout_ms`` applies to each operation.

        Raises LookupError if the host name is unknown, and OSError if the connection fails.
        """
        raise Error(_NO_PROCESS)

    def crash(self, how: Crash) -> None:
        """Crash the process in the way that ``how`` names.

        Raises Error if the server has no process of its own.
        """
        raise Error(_NO_PROCESS)

    def restart(self, delay_ms: int, orderly: bool) -> None:
        """Restart the process with the same arguments after ``delay_ms``.

        With ``orderly``, the request is only recorded: the caller shuts the server down, and it is
        restarted once everything is closed. Otherwise the restart happens inside this call.

        Raises Error if the server has no process of its own.
        """
        raise Error(_NO_PROCESS)
