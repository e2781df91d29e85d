"""The exercise in which a student's monitor stands where Sentinel does.

A run is an ordinary scenario with Sentinels, and only its expectations judge it. So the same
scenario can be run with Sentinel, for comparison.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from string import Template
from typing import TYPE_CHECKING, Any

from pyredis.base.quorum import majority
from pyredis.lab.exercises.algorithms.exercise import Algorithm, Level, Modules, Result
from pyredis.lab.exercises.algorithms.monitor_hosts import Monitor, MonitorNode
from pyredis.lab.exercises.model import checked_scenario, require
from pyredis.lab.nodes.server import PORT
from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.run.narrator import Clock, Content, Names, Narrator, State
from pyredis.lab.run.shrink import removable_units, signature
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.sentinel.client import SimSentinelClient
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.story.recorder import record_run
from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.client.replies import Reply, text

if TYPE_CHECKING:
    from pyredis.lab.checks.outcome import Outcome, Violation
    from pyredis.lab.scenario.model import Scenario
    from pyredis.lab.story.format import Story


class _MonitorNarrator(Narrator):
    def state(self, node: Any, clock: Clock, names: Names) -> State:
        if isinstance(node, Monitor):
            return {"role": "sentinel", "primary": node.announced, "notes": node.shown}
        return super().state(node, clock, names)

    def request(self, name: str, argv: list[Any], to: str, names: Names) -> Content | None:
        if name == "REPLICAOF":  # Either form can destroy data, so a report lists both.
            return Content(name, f"sent {' '.join(map(text, argv))} to {to}", is_major=True)
        if name != "MESSAGE":
            return None
        message = text(argv[1])[:200]
        return Content(name, f"sent {to} {message}", {"message": message}, message[:16])

    def reply(self, request: str, reply: Reply, to: str, names: Names) -> Content | None:
        if request == "PSYNC" and text(reply).startswith("FULLRESYNC"):
            words = f"began to replace the data of {to} with its own (a full sync)"
            return Content("FULLRESYNC", words, is_major=True)
        if request != "MESSAGE":
            return None
        message = text(reply[0])[:200]
        return Content("reply", f"replied to {to}: {message}", {"message": message}, request)


class _MonitorKind(DeploymentKind):
    """A group whose Sentinels are a student's monitors."""

    name = SENTINELS.name
    narrator = _MonitorNarrator()
    client = SimSentinelClient

    def __init__(self, modules: Modules) -> None:
        self._modules = modules

    def make_sentinel(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> MonitorNode:
        return MonitorNode(run, name, number, self._modules[name])


class _Run(Simulation):
    """A simulation without the checks that know Sentinel's rules: any design may pass."""

    def _report(self, violation: Violation) -> None:
        if violation.kind == "expectation" or violation.text.startswith("the code of"):
            super()._report(violation)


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
        for level in self.level:
            require(level.monitors in (1, 2, 3), "a level has one to three monitors")
            for faults in level.faults:
                checked_scenario(self._filled(level, faults, 5 * US_PER_S, "n2", "s1"), self.name)

    def libraries(self) -> dict[str, str]:
        """Return the source for each of three monitors. Each run tells it its peers."""
        own = Path(__file__).with_name("monitor_library.py")
        parts = (each.read_text("utf-8") for each in (own.parents[1] / "clients/library.py", own))
        nodes = parse_scenario(self._filled(self.level[0], "")).nodes
        source = "\n".join((*parts, f"servers = {[f'{each}:{PORT}' for each in nodes]}"))
        return {name: f"{source}\nname = {name!r}" for name in ("s1", "s2", "s3")}

    def _filled(self, level: Any, faults: str, time_us: int = 0, *nodes: str) -> str:
        offsets_us = {"before": -1, "after": 20_000, "later": US_PER_S}
        values = {name: f"{time_us + offset_us}us" for name, offset_us in offsets_us.items()}
        values |= dict(zip(("chosen", "leader", "demoter"), (*nodes, *nodes[1:]), strict=False))
        values["monitors"] = " ".join(f"s{number + 1}" for number in range(level.monitors))
        text = Template(self.setup + faults)
        return text.safe_substitute(values, quorum=majority(level.monitors), outage=level.outage)

    def _text(self, level: Level, seed: int, modules: Modules) -> str:
        """Return the scenario of a run. The seed chooses one of the level's."""
        faults = level.faults[seed % len(level.faults)]
        plain = self._filled(level, "\n".join(e for e in faults.split("\n") if "$" not in e))
        if "$" not in faults:
            return plain
        run = _Run(parse_scenario(plain), seed, kind=_MonitorKind(modules))
        monitors = [each for each in run.servers.values() if isinstance(each, MonitorNode)]
        run.start()
        while not run.is_over:
            run.advance(run.world.now_us + US_PER_S // 10)
            orders = sorted((*order, each.name) for each in monitors for order in each.orders)
            for time_us, chosen, _, leader in [each for each in orders if each[2]][:1]:
                if "$demoter" not in faults:
                    return self._filled(level, faults, time_us, chosen, leader)
                for later_us, _, is_promotion, demoter in orders:
                    if later_us >= time_us and not is_promotion:
                        return self._filled(level, faults, later_us, chosen, demoter)
        return plain  # Its expectations say what is wrong.

    def run(self, level: Level, seed: int, modules: Modules) -> Result:
        """Judge one run."""
        text = self._text(level, seed, modules)
        scenario = parse_scenario(text, self.name)
        own = _Run(scenario, seed, kind=_MonitorKind(modules))
        result = _verdict(own.run(), text, scenario.title, level)
        if not result.problem and seed % level.runs < len(level.faults):
            sentinel = _Run(replace(scenario, expectations=()), seed, kind=SENTINELS)
            sentinel.run()
            return result._replace(figures=(*_figures(own), *_figures(sentinel)))
        return result

    def note(self, results: Sequence[Result]) -> str:
        """Return the worst outage and loss in one run of each scenario, beside Sentinel's."""
        worst = (
            max(column) for column in zip(*(r.figures for r in results if r.figures), strict=True)
        )
        return "outage {:.1f} s, lost {}; Sentinel: outage {:.1f} s, lost {}".format(*worst)

    def explain(self, level: Level, seed: int, modules: Modules) -> tuple[Result, list[Story]]:
        """Shrink a run, and repeat it up to its failure, beside Sentinel on the same faults."""
        text = self._text(level, seed, modules)
        scenario = _shrunk(parse_scenario(text, self.name), seed, modules)
        run = _Run(replace(scenario, title="Your monitor"), seed, kind=_MonitorKind(modules))
        outcome, story = record_run(run)
        other = replace(scenario, title="Sentinel", expectations=(), end_us=max(1, story["end"]))
        stories = [story, record_run(_Run(other, seed, kind=SENTINELS)).story]
        return _verdict(outcome, text, scenario.title, level), stories


def _shrunk(scenario: Scenario, seed: int, modules: Modules) -> Scenario:
    """Leave out each fault, with its repair, without which the monitor fails in the same way."""

    def failure(each: Scenario) -> list[tuple[str, ...]]:
        violations = _Run(each, seed, kind=_MonitorKind(modules)).run().violations
        return [signature(violation, each) for violation in violations[:1]]

    wanted = failure(scenario)
    title = f'Some of the faults of "{scenario.title}"'
    for unit in [*removable_units(scenario.steps)][::-1] if wanted else ():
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


def _figures(run: Simulation) -> tuple[float, float]:
    outage_us, lost = run.count("outage"), run.count("lost-writes")
    return int(outage_us) / US_PER_S, lost if isinstance(lost, int) else 0
