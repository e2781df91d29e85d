"""The Sentinel process: runs a ``Service`` with real sockets, files, DNS and scripts.

Sentinel keeps its state in its configuration file, so it does not start without a writable one. The
file is durably rewritten before a vote is sent.
"""

import os
import random
from functools import partial

from pyredis.base.interfaces.system import SystemClock
from pyredis.config.config import Config
from pyredis.sentinel.machine import Event
from pyredis.sentinel.model.actions import Resolved, ScriptEnded, ScriptStarted
from pyredis.sentinel.server.kind import SentinelKind, new_machine
from pyredis.sentinel.server.service import SentinelNode
from pyredis.server.metrics.samples import Source
from pyredis.server.net.resolver import Resolver
from pyredis.server.process.log import Log
from pyredis.server.process.process import Supervisor
from pyredis.server.process.programs import Programs
from pyredis.server.program import Program


class SentinelProcess(Program):
    """A Sentinel process. It also implements the ``Shell`` of its service."""

    kind = SentinelKind
    product = "Sentinel"
    starting_letter = "X"

    node: SentinelNode

    def __init__(
        self, config: Config, path: str | None, log: Log, supervisor: Supervisor, home: str
    ) -> None:
        super().__init__(config, path, log, supervisor, home)
        self._programs = Programs(self.loop, self._script_ended)
        self._resolver = Resolver(self.loop)

    # What differs from other servers

    @staticmethod
    def check(config: Config) -> None:
        """Validate the ``sentinel`` lines on a throwaway state machine. Raise LineError."""
        new_machine(config, SystemClock(), random.Random(0), Environment(config))

    @staticmethod
    def why_cannot_start(path: str | None) -> str:
        """Return an error message if the configuration file is missing or read-only, or ""."""
        if path is None:
            return (
                "A Sentinel keeps its state in its configuration file, so it cannot start "
                "without one."
            )
        try:
            os.close(os.open(path, os.O_WRONLY))
        except OSError as error:
            return f"Sentinel config file {path} is not writable: {error.strerror}. Exiting..."
        return ""

    def make_kind(self) -> SentinelKind:
        """Return the Sentinel kind, with this process as its shell."""
        return SentinelKind(self)

    def metric_sources(self) -> list[Source]:
        """Return the source of the metrics about failovers and the monitored groups."""
        from pyredis.sentinel.server.metrics import SentinelMetrics

        return [SentinelMetrics(self.node.service).samples]

    def begin(self) -> None:
        """Start monitoring, and report that the process is ready."""
        self.server.batch(self.node.start)
        self.engine.cron_jobs.append(self._note_iteration)
        self.ready()

    def _note_iteration(self) -> None:
        """Tell the state machine that the event loop is running."""
        service = self.node.service
        service.machine.on_loop_iteration(service.now_ms, 1000 // self.config.hz)

    # The shell of the service

    def can_run(self, path: str) -> bool:
        """Return whether a script exists and is executable."""
        return Environment(self.config).can_run(path)

    def resolve(self, name: str) -> None:
        """Start a lookup in a background thread."""
        self._resolver.look_up(name, lambda found, _: self._deliver(Resolved(name, found)))

    def run_script(self, job: int, argv: tuple[str, ...]) -> None:
        """Start a script. If it cannot be started, report exit status 2, which is not retried."""
        try:
            process_id = self._programs.start(job, (_script_path(self.config, argv[0]), *argv[1:]))
        except OSError:
            self.loop.call_soon(self._deliver, ScriptEnded(job, 2))
            return
        self.loop.call_soon(self._deliver, ScriptStarted(job, process_id))

    def kill_script(self, job: int) -> None:
        """Kill the script of that job."""
        self._programs.kill(job)

    def exit(self, status: int) -> None:
        """Exit the process at once, without cleanup."""
        os._exit(status)

    def _deliver(self, event: Event) -> None:
        """Pass an event to the service. The next batch performs its actions."""
        self.server.batch(partial(self.node.service.deliver, event))

    def _script_ended(self, job: int, status: int, signal: int) -> None:
        self._deliver(ScriptEnded(job, status, signal))


class Environment:
    """The state machine's view of the real host: which scripts are executable."""

    def __init__(self, config: Config) -> None:
        self._config = config

    def can_run(self, path: str) -> bool:
        """Return whether a script exists and is executable."""
        return os.access(_script_path(self._config, path), os.X_OK)


def _script_path(config: Config, path: str) -> str:
    """Return the absolute path of a script: relative to ``dir``, never searched in PATH."""
    return os.path.join(config.dir, path)
