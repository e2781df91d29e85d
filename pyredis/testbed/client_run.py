"""A run of a client exercise against real processes, such as those of Redis, in real time.

The student's code, the faults and the rules are those of a simulated run.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from typing import TYPE_CHECKING, Final, cast

from pyredis.course.exercises.clients.session import Session, loaded
from pyredis.lab.world.trace import Trace
from pyredis.local import StartError
from pyredis.testbed.proxies.addresses import PORT
from pyredis.testbed.run import RealRun, Setup
from pyredis.testbed.world import RealWorld

if TYPE_CHECKING:
    from pyredis.course.exercises.clients.exercise import Trial
    from pyredis.course.exercises.submission import Module
    from pyredis.lab.world.network import SimNetwork
    from pyredis.lab.world.world import World

_POLL_US: Final = 100_000  # how soon the end of the session is noticed


class RealClientRun(RealRun):
    """A run on real processes whose clients are a student's."""

    session: Session

    def __init__(
        self,
        trial: Trial,
        load: Callable[[str], AbstractContextManager[Module]],
        program: list[str],
    ) -> None:
        """Prepare a run in which all servers are ``program``, or pyredis if that is empty.

        ``load`` is as for ``loaded``. Raises SimulationOnlyError or OSError.
        """
        scenario = trial.scenario
        programs = dict.fromkeys(scenario.servers if program else (), program)
        super().__init__(scenario, trial.seed, Setup(programs), Trace())
        self._trial = trial
        self._load = load
        self._modules = ExitStack()

    def judge(self) -> Session:
        """Run, and return the finished session. Raises StartError, OSError or SubmissionError."""
        with self._modules:
            outcome = self.run()
        if outcome.violations:
            raise StartError(f"the servers failed: {outcome.violations[0].text}")
        self.session.conclude()
        return self.session

    def _start_clients(self) -> None:
        trial = self._trial
        servers = [f"{self.network.host(name).address}:{PORT}" for name in trial.exercise.servers]
        modules = self._modules.enter_context(loaded(self._load, trial, servers))
        # The scenario's clock stops during a step, but leases go on: so clients have another.
        world = cast("World", RealWorld(self.loop, trial.seed))
        network = cast("SimNetwork", self.network)
        self.session = Session(trial, modules, world, network, lambda: None)

    def _advance_to(self, time_us: int) -> bool:
        while not self.session.is_over and (now_us := self.world.now_us) < time_us:
            if not super()._advance_to(min(time_us, now_us + _POLL_US)):
                return False
        return not self.session.is_over

    def _collect_results(self) -> None:
        """Collect nothing: the session has the result."""
