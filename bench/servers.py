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
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from bench.client import ReplyError, call
from pyredis.lab.real.ports import free_port

ROOT = Path(__file__).resolve().parents[1]
READY_TIMEOUT_S = 20.0
STOP_TIMEOUT_S = 10.0


@dataclass(frozen=True)
class Target:
    """A server to benchmark: its column name and its command line, with a {port} placeholder."""

    name: str
    command: tuple[str, ...]

    @classmethod
    def parse(cls, name: str, text: str) -> "Target":
        """Return the target for a shell-like command line; ValueError without a {port}."""
        if "{port}" not in text:
            raise ValueError(f"the command of {name} needs a {{port}}: {text}")
        return cls(name, tuple(shlex.split(text)))

    def argv(self, port: int) -> list[str]:
        return [part.replace("{port}", str(port)) for part in self.command]


REDIS = Target.parse("redis", "redis-server --port {port} --save '' --appendonly no")
OURS = Target("ours", (sys.executable, "-m", "pyredis", "--port", "{port}", "--save", ""))


@dataclass(frozen=True)
class Server:
    """A server that is running and was seen to answer PING."""

    name: str
    pid: int
    port: int

    def cpu_s(self) -> float:
        """Return the CPU seconds, user and system, that the process has used so far."""
        process_clock = (~self.pid << 3) | 2  # CPUCLOCK_SCHED of a process, as Linux numbers it
        return time.clock_gettime(process_clock)

    def memory_kb(self, field: str = "VmRSS") -> int:
        """Return one memory field of /proc/PID/status in KiB."""
        return parse_status(Path(f"/proc/{self.pid}/status").read_text(), field)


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


@contextmanager
def spawned(target: Target, core: int) -> Iterator[tuple["subprocess.Popen[bytes]", int]]:
    """Start a server and yield (process, port), perhaps before it listens; stop it on exit."""
    port = free_port()
    # An installed package has its byte code cached; so must a checkout, wherever this runs.
    environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTHONDONTWRITEBYTECODE": ""}
    with tempfile.TemporaryDirectory(prefix="bench-") as folder:
        errors = Path(folder, "stderr")
        with pinned(core), errors.open("wb") as sink:
            process = subprocess.Popen(
                target.argv(port),
                cwd=folder,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=sink,
            )
        try:
            yield process, port
        except Exception as error:
            error.add_note(f"{target.name} said: {errors.read_bytes()[-2000:].decode()}")
            raise
        finally:
            process.terminate()
            try:
                process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()


def await_pong(process: "subprocess.Popen[bytes]", port: int) -> None:
    """Wait until the server answers PING. Raises ReplyError if it exits or times out."""
    give_up = time.perf_counter() + READY_TIMEOUT_S
    while time.perf_counter() < give_up:
        try:
            if call(port, b"PING") == b"+PONG":
                return
        except (OSError, ReplyError):
            status = process.poll()
            if status is not None:
                raise ReplyError(f"{process.args!r} ended with status {status}") from None
        time.sleep(0.001)  # each try takes a local port, and may take that of the server
    raise ReplyError(f"{process.args!r} gave no PONG within {READY_TIMEOUT_S} s")


@contextmanager
def running(target: Target, core: int) -> Iterator[Server]:
    """Start a server and yield it once it answers PING. Stop it and delete its folder on exit."""
    with spawned(target, core) as (process, port):
        await_pong(process, port)
        yield Server(target.name, process.pid, port)
