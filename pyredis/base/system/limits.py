"""Limits on the resources of a process that runs code of unknown quality.

This module imports nothing else of pyredis, so that such a process can load it by its path.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from subprocess import Popen


def limit_self(cpu_s: int, memory_mb: int) -> list[str]:
    """Limit this process' CPU time and address space, and forbid file writes and new processes.

    Return the limits that the system enforces, of "cpu", "memory", "writes" and "processes": all on
    Linux, all but "memory" on macOS, and none on Windows. Root can lift them again.
    """
    applied = []
    if sys.platform != "win32":
        import resource

        for name, kind, soft, hard in (
            ("cpu", resource.RLIMIT_CPU, cpu_s, cpu_s + 1),  # SIGXCPU first, then SIGKILL
            ("memory", resource.RLIMIT_AS, memory_mb << 20, memory_mb << 20),
            ("writes", resource.RLIMIT_FSIZE, 0, 0),
            ("processes", resource.RLIMIT_NPROC, 0, 0),
        ):
            with contextlib.suppress(ValueError, OSError, OverflowError):
                resource.setrlimit(kind, (soft, hard))
                applied.append(name)
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    return [name for name in applied if (name, sys.platform) != ("memory", "darwin")]


def exceeded_cpu_limit(process: Popen[bytes]) -> bool:
    """Return whether a process that has ended was stopped by its limit of CPU time."""
    return sys.platform != "win32" and process.returncode == -signal.SIGXCPU


def kill_session(process: Popen[bytes]) -> None:
    """Kill a process that was started with ``start_new_session``, and wait for it.

    On Unix this also kills its descendants, unless they have left its process group.
    """
    if sys.platform != "win32" and process.returncode is None:
        with contextlib.suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)
    process.kill()
    process.wait()
