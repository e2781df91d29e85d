"""A Sentinel process on a simulated host.

It is an ordinary simulated server (``pyredis/lab/nodes/program.py``) that drives the state machine
of ``sentinel/machine.py``. Its configuration file is on a simulated disk, which loses unsynced data
in a power failure. As in a real process, a candidate's vote requests leave before its file is
written. A vote leaves after the sync, so one that a power failure erases was never sent.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import Decision
from pyredis.lab.nodes.host import ProcessEnd
from pyredis.lab.nodes.node import SimNode
from pyredis.lab.nodes.program import EngineProgram
from pyredis.lab.world.clock import SimClock
from pyredis.sentinel.machine import Sentinel
from pyredis.sentinel.model.actions import Resolved, ScriptEnded, ScriptStarted
from pyredis.sentinel.server.kind import SentinelKind
from pyredis.sentinel.server.service import SentinelNode as Parts

if TYPE_CHECKING:
    from pyredis.base.log_levels import LogLevel
    from pyredis.lab.world.network import SimNetwork
    from pyredis.lab.world.trace import Trace
    from pyredis.lab.world.world import World

_SCRIPT_MAX_US: Final = 50_000


class SimSentinelNode(SimNode):
    """A simulated host that runs a Sentinel."""

    def __init__(
        self,
        world: World,
        network: SimNetwork,
        trace: Trace,
        name: str,
        number: int,
        directives: Iterable[str] = (),
    ) -> None:
        """Create the host. ``directives`` are the lines of its configuration file."""
        super().__init__(world, network, trace, name, number, self._run, directives)
        # Called at the end of a batch in which the Sentinel has logged, saved or decided something.
        self.on_change: Callable[[SimSentinelNode], None] | None = None
        self.current_program: SentinelProgram

    def make_clock(self) -> SimClock:
        """Create a clock that advances during a sync, since a slow one postpones the next tick."""
        return SimClock(self)

    def _run(self) -> SentinelProgram:
        self.current_program = SentinelProgram(self)
        return self.current_program

    @property
    def sentinel(self) -> Sentinel:
        """The state machine of the running Sentinel process, or of the last one if none runs."""
        return self.current_program.machine


class SentinelProgram(EngineProgram):
    """A simulated Sentinel process, from start to exit; it does the Sentinel's I/O."""

    parts: Parts

    def __init__(self, node: SimSentinelNode) -> None:
        """Create the process. Raise FatalConfigError if its configuration is invalid."""
        self._node = node
        self._has_changed = False
        super().__init__(node)
        self.service = self.parts.service
        self.machine = self.service.machine
        self.service.observers.append(self._record)

    def make_kind(self) -> SentinelKind:
        """Return the builder of a Sentinel that does its I/O through this simulated process."""
        return SentinelKind(self)

    def start(self) -> None:
        """Listen, and start monitoring."""
        self._node.listen(self.config.port)
        self.parts.start()

    def log(self, level: LogLevel, text: str) -> None:
        """Write a line to the log."""
        self._has_changed = True
        super().log(level, text)

    def _record(self, event: Decision) -> None:
        self._has_changed = True
        self._node.decisions.append((self._node.world.now_us, event))

    def report(self) -> None:
        """Call the host's ``on_change`` callback if anything has happened since the last call."""
        if self._has_changed:
            self._has_changed = False
            if self._node.on_change is not None:
                self._node.on_change(self._node)

    # The shell

    def resolve(self, name: str) -> None:
        """Look up a name in the simulated DNS, and deliver ``Resolved`` in a later batch."""
        node = self._node
        incarnation = node.incarnation

        def deliver(address: str | None) -> None:
            if node.is_same_process(incarnation):
                node.later(self.service.deliver, Resolved(name, (address,) if address else ()))

        node.network.look_up(node.host, name, deliver)

    def run_script(self, job: int, argv: tuple[str, ...]) -> None:
        """Simulate a script: log the call, and report exit status 0 within 50 ms."""
        node = self._node
        deliver = self.service.deliver
        node.log("notice", f"script {' '.join(argv)}")
        node.world.after(0, node.later, deliver, ScriptStarted(job, 1000 + job))
        duration_us = self.rng.randrange(1, _SCRIPT_MAX_US)
        node.world.after(duration_us, node.later, deliver, ScriptEnded(job, 0))

    def kill_script(self, job: int) -> None:
        """Do nothing: simulated scripts end long before their timeout."""

    def exit(self, status: int) -> None:
        """End the simulated process at once, by raising ProcessEnd."""
        raise ProcessEnd(f"exit {status}")

    def can_run(self, path: str) -> bool:
        """Return True: in the simulator every script is executable."""
        return True
