"""Starts servers pinned to a CPU core, and reads their CPU and memory usage from the kernel.

Both servers run on the same core and the load generator on another, so that neither affects where a
server is scheduled. With a single core everything shares it and the figures mean little; `cores()`
tells which case applies.

CPU time is read from the kernel's CPU clock for the server process. This is the same sum of user
and system time as utime + stime in /proc/PID/stat, but in nanoseconds instead of 10 ms ticks. Like
/proc and the affinity calls, it requires Linux.
"""

import os
import shlex
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from pyredis import local
from pyredis.protocol.client.blocking import Target as Address


@dataclass(frozen=True)
class Target:
    """A server to benchmark: its column name and its command line, with a {port} placeholder."""

    name: str
    command: tuple[str, ...]

    @classmethod
    def parse(cls, name: str, text: str) -> Target:
        """Return the target for a shell-like command line; ValueError without a {port}."""
        if "{port}" not in text:
            raise ValueError(f"the command of {name} needs a {{port}}: {text}")
        return cls(name, tuple(shlex.split(text)))

    def argv(self, port: int) -> list[str]:
        return [part.replace("{port}", str(port)) for part in self.command]


REDIS = Target.parse("redis", "redis-server --port {port} --save '' --appendonly no")
OURS = Target("ours", (sys.executable, "-m", "pyredis", "--port", "{port}", "--save", ""))


class Server(local.Process):
    """A server process that is pinned to one core."""

    def __init__(self, target: Target, core: int) -> None:
        port = local.free_port()
        # An installed package has its byte code cached; so must a checkout, wherever this runs.
        environment = {"PYTHONDONTWRITEBYTECODE": ""}
        if target.command[0] != sys.executable:
            environment["PYTHONPATH"] = ""  # or another checkout's server would import this one
        super().__init__(target.argv(port), Address(port=port), name=target.name, env=environment)
        self._core = core

    def start(self) -> None:
        """Start the server, and wait for it with the precision that the startup figure needs."""
        with pinned(self._core):
            self.launch()
        self.wait_until_ready(poll_s=0.001)

    @property
    def pid(self) -> int:
        """The process ID."""
        return self.popen.pid

    def cpu_s(self) -> float:
        """Return the CPU seconds, user and system, that the process has used so far."""
        return cpu_time_s(self)

    def memory_kb(self, field: str = "VmRSS") -> int:
        """Return one memory field of /proc/PID/status in KiB."""
        return parse_status(Path(f"/proc/{self.pid}/status").read_text(), field)


def cpu_time_s(process: local.Process) -> float:
    """Return the CPU seconds, user and system, that a process has used so far."""
    clock = (~process.popen.pid << 3) | 2  # CPUCLOCK_SCHED of a process, as Linux numbers it
    return time.clock_gettime(clock)


def parse_status(text: str, field: str) -> int:
    """Return the KiB of `field` in the text of /proc/PID/status; KeyError when it is absent."""
    for line in text.splitlines():
        name, _, value = line.partition(":")
        if name == field:
            return int(value.split()[0])
    raise KeyError(field)


def cores() -> tuple[int, int]:
    """Return the core for the servers and the core for the load; equal when there is only one."""
    usable = sorted(os.sched_getaffinity(0))
    return usable[0], usable[1] if len(usable) > 1 else usable[0]


@contextmanager
def pinned(core: int) -> Iterator[None]:
    """Temporarily pin this process to one core. Child processes inherit the affinity."""
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {core})
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)
