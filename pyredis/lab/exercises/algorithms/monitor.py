"""The exercise in which a student's monitor stands where Sentinel does.

A run is an ordinary scenario with Sentinels, and only its expectations judge it. So the same
scenario can be run with Sentinel, for comparison.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from string import Template
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.lab.exercises.algorithms.exercise import Algorithm, Harm, Level, Modules, Result
from pyredis.lab.exercises.algorithms.monitor_hosts import (
    CODE_FAILURE,
    Monitor,
    MonitorNode,
    RoleChange,
)
from pyredis.lab.exercises.model import checked_scenario, require
from pyredis.lab.nodes.server import PORT
from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.run.narrator import Clock, Content, Names, Narrator, State
from pyredis.lab.run.shrink import removable_units, signature
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.sentinel.client import SentinelConnection
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.story.recorder import record_run
from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.client.replies import Reply, text

if TYPE_CHECKING:
    from pyredis.lab.checks.outcome import Outcome, Violation
    from pyredis.lab.scenario.model import Scenario
    from pyredis.lab.story.format import Story

_MONITORS: Final = ("s1", "s2", "s3")
_POLL_US: Final = US_PER_S // 10
_JUST_AFTER_US: Final = 20_000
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

    def __init__(self, modules: Modules) -> None:
        self._modules = modules

    def make_sentinel(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> MonitorNode:
        return MonitorNode(run, name, number, self._modules[name])


class _Run(Simulation):
    """A simulation without the checks that know Sentinel's rules: any design may pass."""

    def report(self, violation: Violation) -> None:
        """Stop only for an unmet expectation or a failure of the student's code."""
        if violation.kind == "expectation" or violation.text.startswith(CODE_FAILURE):
            super().report(violation)


class _Aim(NamedTuple):
    """The moment of a monitor's own failover at which a fault is aimed."""

    time_us: int
    monitor: str  # which sends a REPLICAOF at that time
    promoted: str  # the server that the failover has chosen


@dataclass(frozen=True, kw_only=True)
class MonitorLevel(Level):
    """A level with its values for ``$monitors``, ``$quorum`` and ``$outage`` in the setup."""

    monitors: int
    outage: float  # seconds


@dataclass(frozen=True, kw_only=True)
class OwnMonitor(Algorithm):
    """Write a failover monitor. Each of a level's ``faults`` continues the scenario ``setup``.

    Such a text can aim at a design's own failover. A first run without the lines that have a ``$``
    finds the first REPLICAOF NO ONE. ``$leader`` is then the monitor that has sent it, and
    ``$chosen`` its receiver. ``$before`` and ``$after`` are times around it, and ``$later`` is a
    second after it. If the text has ``$demoter``, that and the times are of the next REPLICAOF.
    """

    kind = "monitor"

    level: tuple[MonitorLevel, ...]
    setup: str
    start: str  # the file that a student fills in

    def template(self) -> str:
        """Return the functions without bodies."""
        return self.start

    def validate(self) -> None:
        """Check the scenarios. Raises ExerciseError or ScenarioError."""
        example = _Aim(5 * US_PER_S, monitor="s1", promoted="n2")
        for level in self.level:
            require(1 <= level.monitors <= len(_MONITORS), "a level has one to three monitors")
            for faults in level.faults:
                checked_scenario(self._filled(level, faults, example), self.name)

    def libraries(self) -> dict[str, str]:
        """Return the source for each of three monitors. Each run tells it its peers."""
        folder = Path(__file__).parent
        for_clients = (folder.parent / "clients/library.py").read_text("utf-8")
        for_monitors = (folder / "monitor_library.py").read_text("utf-8")
        nodes = parse_scenario(self._filled(self.level[0], "")).nodes
        servers = [f"{node}:{PORT}" for node in nodes]
        source = f"{for_clients}\n{for_monitors}\nservers = {servers!r}"
        return {name: f"{source}\nname = {name!r}" for name in _MONITORS}

    def _filled(self, level: Level, faults: str, aim: _Aim | None = None) -> str:
        """Return the setup and the faults, with values in place of their variables."""
        assert isinstance(level, MonitorLevel)
        values = {
            "monitors": " ".join(_MONITORS[: level.monitors]),
            "quorum": majority(level.monitors),
            "outage": level.outage,
        }
        if aim is not None:
            values |= {
                "before": f"{aim.time_us - 1}us",
                "after": f"{aim.time_us + _JUST_AFTER_US}us",
                "later": f"{aim.time_us + US_PER_S}us",
                "chosen": aim.promoted,
                "leader": aim.monitor,
                "demoter": aim.monitor,
            }
        return Template(self.setup + faults).safe_substitute(values)

    def _text(self, level: Level, seed: int, modules: Modules) -> str:
        """Return the scenario of a run. The seed chooses one of the level's."""
        faults = level.faults[seed % len(level.faults)]
        fixed_lines = [line for line in faults.split("\n") if "$" not in line]
        unaimed = self._filled(level, "\n".join(fixed_lines))
        if "$" not in faults:
            return unaimed
        run = _Run(parse_scenario(unaimed), seed, kind=_MonitorKind(modules))
        monitors = [each for each in run.servers.values() if isinstance(each, MonitorNode)]
        run.start()
        while not run.is_over:
            run.advance(run.world.now_us + _POLL_US)
            changes = sorted(change for each in monitors for change in each.role_changes)
            if aim := _find_aim(changes, at_demotion="$demoter" in faults):
                return self._filled(level, faults, aim)
        return unaimed  # There was no failover to aim at, which its expectations will report.

    def run(self, level: Level, seed: int, modules: Modules) -> Result:
        """Judge one run."""
        text = self._text(level, seed, modules)
        scenario = parse_scenario(text, self.name)
        own = _Run(scenario, seed, kind=_MonitorKind(modules))
        result = _verdict(own.run(), text, scenario.title, level)
        # The comparison doubles the work, so each of a level's scenarios gets it only once.
        is_compared = seed % level.runs < len(level.faults)
        if result.problem or not is_compared:
            return result
        sentinel = _Run(replace(scenario, expectations=()), seed, kind=SENTINELS)
        sentinel.run()
        return Result(harm=_harm(own), reference_harm=_harm(sentinel))

    def note(self, results: Sequence[Result]) -> str:
        """Return the worst outage and loss in one run of each scenario, beside Sentinel's."""
        own = [each.harm for each in results if each.harm]
        sentinel = [each.reference_harm for each in results if each.reference_harm]
        return f"{_describe_worst(own)}; Sentinel: {_describe_worst(sentinel)}"

    def explain(self, level: Level, seed: int, modules: Modules) -> tuple[Result, list[Story]]:
        """Shrink a run, and repeat it up to its failure, beside Sentinel on the same faults."""
        text = self._text(level, seed, modules)
        scenario = _shrunk(parse_scenario(text, self.name), seed, modules)
        run = _Run(replace(scenario, title="Your monitor"), seed, kind=_MonitorKind(modules))
        outcome, story = record_run(run)
        other = replace(scenario, title="Sentinel", expectations=(), end_us=max(1, story["end"]))
        stories = [story, record_run(_Run(other, seed, kind=SENTINELS)).story]
        return _verdict(outcome, text, scenario.title, level), stories


def _find_aim(changes: Sequence[RoleChange], *, at_demotion: bool) -> _Aim | None:
    """Return the first promotion, or the demotion that follows it; None if it is yet to come."""
    promotion = next((each for each in changes if each.is_promotion), None)
    if promotion is None:
        return None
    if not at_demotion:
        return _Aim(promotion.time_us, promotion.monitor, promotion.server)
    for change in changes:
        if change.time_us >= promotion.time_us and not change.is_promotion:
            return _Aim(change.time_us, change.monitor, promotion.server)
    return None


def _shrunk(scenario: Scenario, seed: int, modules: Modules) -> Scenario:
    """Leave out each fault, with its repair, without which the monitor fails in the same way."""

    def failure(candidate: Scenario) -> object:
        violations = _Run(candidate, seed, kind=_MonitorKind(modules)).run().violations
        return signature(violations[0], candidate) if violations else None

    wanted = failure(scenario)
    if wanted is None:
        return scenario
    title = f'Some of the faults of "{scenario.title}"'
    for unit in reversed(list(removable_units(scenario.steps))):
        steps = tuple(step for step in scenario.steps if step not in unit)
        fewer = replace(scenario, steps=steps, title=title)
        # The expectations were written for all the steps. Sentinel shows that they can be met.
        if failure(fewer) == wanted and _Run(fewer, seed, kind=SENTINELS).run().succeeded:
            scenario = fewer
    return scenario


def _verdict(outcome: Outcome, text: str, title: str, level: Level) -> Result:
    if not outcome.violations:
        return Result()
    first = outcome.violations[0]
    when = f"At {first.time_us / US_PER_S:.3f} s"
    if first.kind == "defect":
        return Result(f"{when}, {first.text}.")
    # The comment of an expectation has the task's words for it.
    demand = text.split("\n")[first.line - 1].partition(" # ")[2]
    found = first.text.partition(": ")[2].replace("'", "")
    problem = f"{title}. {when} this did not hold: {demand} ({found})."
    return Result(problem, level.hint)


def _harm(run: Simulation) -> Harm:
    outage_us = run.count("outage")
    lost = run.count("lost-writes")
    return Harm(int(outage_us) / US_PER_S, lost if isinstance(lost, int) else 0)


def _describe_worst(harms: Sequence[Harm]) -> str:
    outage_s = max(each.outage_s for each in harms)
    lost_writes = max(each.lost_writes for each in harms)
    return f"outage {outage_s:.1f} s, lost {lost_writes}"
