"""The queue that runs ``notification-script`` and ``client-reconfig-script``.

    waiting --fewer than 16 are running--> running --exit status other than 1--> removed
    running --exit status 1, or a signal--> retried after 30 s, 60 s, 120 s ...; ten attempts in all
    running --for a minute--> killed, which counts as a signal

The queue holds 256 jobs. When it is full, a new job replaces the oldest waiting one.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from pyredis.base.log_levels import LogLevel
from pyredis.base.timers import NEVER
from pyredis.sentinel.model.actions import KillScript, Outbox, RunScript, ScriptEnded, ScriptStarted
from pyredis.sentinel.model.settings import Periods

QUEUE_MAX: Final = 256
RUNNING_MAX: Final = 16
ATTEMPTS_MAX: Final = 10


@dataclass
class Job:
    """One queued or running invocation of a script."""

    number: int
    argv: tuple[str, ...]
    start_ms: int = 0  # the earliest start; while it runs, the actual start
    attempts: int = 0
    pid: int = 0
    is_running: bool = False
    is_killed: bool = False


class Scripts:
    """The queue of script jobs, with their timeouts and retries."""

    def __init__(
        self, outbox: Outbox, periods: Periods, publish: Callable[[LogLevel, str, str], None]
    ) -> None:
        self.jobs: list[Job] = []
        self.deadline_ms: int | None = None
        self._outbox = outbox
        self._periods = periods
        self._publish = publish
        self._count = 0

    @property
    def running(self) -> int:
        """The number of running jobs."""
        return sum(job.is_running for job in self.jobs)

    def schedule(self, *argv: str) -> None:
        """Queue a script with its arguments. ``run_due`` starts it."""
        if len(self.jobs) >= QUEUE_MAX:
            oldest = next((job for job in self.jobs if not job.is_running), None)
            if oldest is not None:
                self.jobs.remove(oldest)
        self._count += 1
        self.jobs.append(Job(self._count, argv))

    def run_due(self, now_ms: int) -> None:
        """Start due jobs, kill those that have timed out, and set the deadline ``deadline_ms``."""
        self.deadline_ms = None
        if self.jobs:
            at_ms = self._run_due(now_ms)
            self.deadline_ms = at_ms if at_ms < NEVER else None

    def _run_due(self, now_ms: int) -> int:
        at_ms = NEVER
        free = RUNNING_MAX - self.running
        for job in self.jobs:
            if job.is_running:
                end_ms = job.start_ms + self._periods.script_runtime_ms
                if job.is_killed:
                    continue
                if end_ms > now_ms:
                    at_ms = min(at_ms, end_ms)
                    continue
                job.is_killed = True
                self._publish("warning", "-script-timeout", f"{job.argv[0]} {job.pid}")
                self._outbox.actions.append(KillScript(job.number))
            elif job.start_ms > now_ms:
                at_ms = min(at_ms, job.start_ms)
            elif free:
                free -= 1
                job.is_running = True
                job.is_killed = False
                job.start_ms = now_ms
                job.attempts += 1
                self._outbox.actions.append(RunScript(job.number, job.argv))
                at_ms = min(at_ms, now_ms + self._periods.script_runtime_ms)
        return at_ms

    def started(self, event: ScriptStarted) -> None:
        """Record the process ID of a job that has started."""
        for job in self.jobs:
            if job.number == event.job:
                job.pid = event.pid
                self._publish("debug", "+script-child", str(event.pid))

    def ended(self, now_ms: int, event: ScriptEnded) -> None:
        """Handle the end of a job: remove it, or schedule a retry with exponential backoff."""
        job = next((job for job in self.jobs if job.number == event.job), None)
        if job is None:
            return
        self._publish("debug", "-script-child", f"{job.pid} {event.status} {event.signal}")
        if (event.signal or event.status == 1) and job.attempts < ATTEMPTS_MAX:
            job.is_running = False
            job.pid = 0
            job.start_ms = now_ms + self._periods.script_retry_ms * 2 ** (job.attempts - 1)
            return
        if event.signal or event.status:
            self._publish(
                "warning", "-script-error", f"{job.argv[0]} {event.signal} {event.status}"
            )
        self.jobs.remove(job)
