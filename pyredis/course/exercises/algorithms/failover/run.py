"""A simulation of three servers, a client, and monitors that run a student's file."""

from collections import deque
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final

from pyredis.course.exercises.algorithms.failover.hosts import CODE_FAILURE, Monitor, MonitorNode
from pyredis.course.exercises.algorithms.failover.rules import RULES, RuleChecker
from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.run.narrator import Clock, Content, Names, Narrator, State
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.sentinel.client import SentinelConnection
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.protocol.client.replies import Reply, text

if TYPE_CHECKING:
    from pyredis.course.exercises.submission import Module
    from pyredis.lab.checks.outcome import Violation
    from pyredis.lab.scenario.model import Scenario

_MESSAGE_SHOWN: Final = 200  # characters


class _MonitorNarrator(Narrator):
    """Describes what monitors show and send, without knowing their protocol."""

    def state(self, node: Any, clock: Clock, names: Names) -> State:
        if isinstance(node, Monitor):
            return {"role": "sentinel", "primary": node.announced, "notes": node.shown}
        return super().state(node, clock, names)

    def request(self, name: str, argv: list[Any], to: str, names: Names) -> Content | None:
        if name == "REPLICAOF":  # Either form can destroy data, so a report lists both.
            return Content(name, f"sent {' '.join(map(text, argv))} to {to}", is_major=True)
        if name != "MESSAGE":
            return None
        message = text(argv[1])[:_MESSAGE_SHOWN]
        return Content(name, f"sent {to} {message}", {"message": message}, message[:16])

    def reply(self, request: str, reply: Reply, to: str, names: Names) -> Content | None:
        if request == "PSYNC" and text(reply).startswith("FULLRESYNC"):
            words = f"began to replace the data of {to} with its own (a full sync)"
            return Content("FULLRESYNC", words, is_major=True)
        if request != "MESSAGE":
            return None
        message = text(reply[0])[:_MESSAGE_SHOWN]
        return Content("reply", f"replied to {to}: {message}", {"message": message}, request)


class _MonitorKind(DeploymentKind):
    """A group whose Sentinels are a student's monitors."""

    name = SENTINELS.name
    narrator = _MonitorNarrator()
    connection = SentinelConnection

    def __init__(self, free_modules: deque[Module]) -> None:
        self._free_modules = free_modules

    def make_sentinel(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> MonitorNode:
        return MonitorNode(run, name, number, self._free_modules)


class LenientRun(Simulation):
    """A simulation without the checks that read the internal state of a Sentinel."""

    def report(self, violation: Violation) -> None:
        """Stop only for a rule of the task, or for a failure of the student's code."""
        counts = violation.kind in RULES or violation.kind == CODE_FAILURE
        if counts and self.outcome.succeeded:
            super().report(violation)

    def schedule_comparisons(self) -> None:
        """Omit the comparisons, which test the servers and not the monitors."""


class MonitorRun(LenientRun):
    """A run of a student's monitors. ``modules`` has a loaded file for each, and a spare one."""

    def __init__(self, scenario: Scenario, seed: int, modules: Iterable[Module]) -> None:
        super().__init__(scenario, seed, kind=_MonitorKind(deque(modules)))
        for node in self.nodes.values():
            # These observers serve the checks of the servers, which cost time and do not count.
            node.on_batch = None
            node.on_request = None
        self.rules = RuleChecker(self)
