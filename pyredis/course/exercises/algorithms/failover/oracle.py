"""The model solution that decides whether a run counts. It cannot be handed in.

Whatever is installed with the grader, a student can copy. So these monitors skip all that the
exercise is about: they share their decision in memory, and read from the simulation whether the
primary has failed and which replica is best. In the terms of the field, they have an *oracle*.

Otherwise they are monitors like any others. They are paused, killed and cut off, need a majority,
and change a server only with a command over the network. If they fail a run, its faults or its time
limit were unfair. Four ordinary monitors in the source repository test that no oracle is needed.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from pyredis.base.quorum import majority
from pyredis.course.exercises.submission import Answer, Module
from pyredis.lab.nodes.server import PORT
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.course.exercises.algorithms.failover.run import MonitorRun

_DETECTION_US: Final = 2 * US_PER_S  # that an ordinary monitor may need to notice a failure
_PERIOD_S: Final = 0.2
_TIMEOUT_S: Final = 0.1
_WATCHING_TASK: Final = 0
_SENDING_TASK: Final = 1


class _Oracle:
    """What the monitors of one run know together."""

    def __init__(self, run: MonitorRun) -> None:
        self._run = run
        self.primary = run.scenario.nodes[0]

    def replace_failed_primary(self, monitor: str) -> None:
        """Choose the best replica, if the task expects that of this monitor now."""
        rules = self._run.rules
        if rules.reaches(rules.client.name, self.primary):
            return
        if self._run.world.now_us < rules.served_us + _DETECTION_US:
            return
        voters = [each for each in rules.monitors if rules.reaches(monitor, each)]
        replicas = [each for each in self._run.nodes if each != self.primary]
        has_majority = len(voters) >= majority(len(rules.monitors))
        if has_majority and all(rules.reaches(monitor, each) for each in replicas):
            self.primary = min(replicas, key=lambda each: len(rules.missing(each)))

    def repairs(self) -> Iterator[object]:
        """Yield a request to send REPLICAOF, for each server that has the wrong role."""
        for server in self._run.nodes:
            source = None if server == self.primary else self.primary
            if self._run.rules.source(server) != source:
                command = f"REPLICAOF {source} {PORT}" if source else "REPLICAOF NO ONE"
                yield "send", f"{server}:{PORT}", [command.encode().split()], _TIMEOUT_S


class _OracleModule:
    """Stands where a student's file and ``library.py`` do. It implements ``Module``."""

    names: Sequence[str] = ()

    def __init__(self, oracle: _Oracle) -> None:
        self._oracle = oracle
        self._monitor = ""

    def call(self, name: str, arguments: tuple[object, ...]) -> Answer:
        """Answer ``lab.boot`` or ``lab.step``. The replies of servers are not needed."""
        requests: list[tuple[int, object]] = []
        match name, arguments:
            case "lab.boot", (_, str(monitor), _):
                self._monitor = monitor
                requests = self._watch()
            case "lab.step", (_, task, _) if task == _WATCHING_TASK:
                requests = self._watch()
        return Answer((requests, f"{self._oracle.primary}:{PORT}", []), output="")

    def call_each(self, name: str, arguments: Sequence[tuple[object, ...]]) -> list[Any]:
        """Return the results of many calls."""
        return [self.call(name, each).value for each in arguments]

    def _watch(self) -> list[tuple[int, object]]:
        self._oracle.replace_failed_primary(self._monitor)
        commands = [(_SENDING_TASK, request) for request in self._oracle.repairs()]
        return [*commands, (_WATCHING_TASK, ("sleep", _PERIOD_S))]


def oracle_modules(run: MonitorRun) -> list[Module]:
    """Return the code of the monitors of a run that has not started yet."""
    oracle = _Oracle(run)
    return [_OracleModule(oracle) for _ in run.scenario.sentinels]
