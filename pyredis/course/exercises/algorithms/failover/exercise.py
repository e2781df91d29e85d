"""The levels of the exercise on monitors: which runs they have, and the report of a failure."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain, product
from pathlib import Path
from random import Random
from string import Template
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.course.exercises.algorithms.exercise import Algorithm, Harm, Level, Modules, Result
from pyredis.course.exercises.algorithms.failover.episodes import EPISODES, Episode, replace_primary
from pyredis.course.exercises.algorithms.failover.nemesis import Nemesis, RunEnded
from pyredis.course.exercises.algorithms.failover.rules import RULES, Event
from pyredis.course.exercises.algorithms.failover.run import LenientRun, MonitorRun
from pyredis.course.exercises.marks import printable
from pyredis.course.exercises.model import checked_scenario, require
from pyredis.lab.checks.losses import seconds
from pyredis.lab.nodes.server import PORT
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.story.recorder import record_run
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.outcome import Violation
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Scenario
    from pyredis.lab.story.format import Story

DURATIONS_MS: Final = (range(3000, 15_000), range(15_000, 30_000))
"""For how long a run holds its faults. Each episode has a run with a duration from each range."""

_MONITORS: Final = ("s1", "s2", "s3", "s4", "s5")
_QUORUM: Final = 2
_ACTIONS_MIN: Final = 24  # of the monitors, that a report lists
_ACTIONS_MAX: Final = 70


@dataclass(frozen=True, kw_only=True)
class MonitorLevel(Level):
    """A level whose ``faults`` are names of episodes."""

    monitors: int

    def case(self, seed: int) -> tuple[str, range]:
        """Return a run's episode and its durations. Consecutive seeds yield all combinations."""
        cases = list(product(self.faults, DURATIONS_MS))
        return cases[seed % len(cases)]


class Trial(NamedTuple):
    """A run that has ended."""

    run: MonitorRun
    episode: Episode | None  # None if the run has failed before its episode
    faults: list[Event]
    healthy_us: int  # when the group was last without a fault

    @property
    def violation(self) -> Violation | None:
        """Why it has failed, if it has."""
        return next(iter(self.run.outcome.violations), None)

    def scenario(self, title: str) -> Scenario:
        """Return a scenario with the same faults at the same times."""
        return replace(self.run.scenario, title=title, end_us=self.run.world.now_us + 1)


@dataclass(frozen=True, kw_only=True)
class OwnMonitor(Algorithm):
    """Write a failover monitor."""

    kind = "monitor"

    level: tuple[MonitorLevel, ...]
    setup: str  # a scenario without faults; a level fills in ``$monitors`` and ``$quorum``
    start: str  # the file that a student fills in

    def template(self) -> str:
        """Return the functions without bodies."""
        return self.start

    def validate(self) -> None:
        """Check the levels and the setup. Raises ExerciseError or ScenarioError."""
        for level in self.level:
            require(level.monitors in (1, 3, 5), "a level has one, three or five monitors")
            cases = len(level.faults) * len(DURATIONS_MS)
            require(0 < cases <= level.runs, "a level needs faults, and two runs for each")
            for name in level.faults:
                require(name in EPISODES, f"{name!r} is not one of {', '.join(EPISODES)}")
            checked_scenario(self._setup(level), self.name)

    def libraries(self) -> dict[str, str]:
        """Return the source for each monitor, and for one that restarts; see ``MonitorNode``."""
        folder = Path(__file__).parent
        for_clients = (folder.parents[1] / "clients/library.py").read_text("utf-8")
        for_monitors = (folder / "library.py").read_text("utf-8")
        nodes = parse_scenario(self._setup(self.level[0])).nodes
        servers = [f"{node}:{PORT}" for node in nodes]
        source = f"{for_clients}\n{for_monitors}\nservers = {servers!r}"
        monitors = _MONITORS[: max(level.monitors for level in self.level)]
        # The file may use its name while it is loaded. Each start of a process sets the real one.
        return dict.fromkeys((*monitors, "spare"), f"{source}\nname = {_MONITORS[0]!r}")

    def _setup(self, level: MonitorLevel) -> str:
        names = " ".join(_MONITORS[: level.monitors])
        quorum = min(_QUORUM, level.monitors)
        return Template(self.setup).safe_substitute(monitors=names, quorum=quorum)

    # Runs

    def trial(self, level: Level, seed: int, modules: Modules) -> Trial:
        """Carry out the run of a seed, up to the first broken rule."""
        assert isinstance(level, MonitorLevel)
        name, durations_ms = level.case(seed)
        rng = Random(f"{level.name} {seed}")
        run = MonitorRun(parse_scenario(self._setup(level), self.name), seed, modules.values())
        nemesis = Nemesis(run, rng, rng.choice(durations_ms))
        episode = None
        with suppress(RunEnded):
            nemesis.recover()
            # Half of the episodes begin with another primary, and in a later epoch.
            if nemesis.flip_coin():
                replace_primary(nemesis)
                nemesis.recover()
            episode = EPISODES[name]
            episode(nemesis)
            nemesis.recover()
        return Trial(run, episode, nemesis.events, nemesis.healthy_us)

    def run(self, level: Level, seed: int, modules: Modules) -> Result:
        """Check one run."""
        trial = self.trial(level, seed, modules)
        # The comparison with Sentinel doubles the work, so only one run of a level has it.
        if trial.violation or seed % level.runs:
            return _verdict(trial)
        sentinel = LenientRun(trial.scenario("Sentinel"), seed, kind=SENTINELS)
        sentinel.run()
        return Result(harm=_harm(trial.run), reference_harm=_harm(sentinel))

    def note(self, results: Sequence[Result]) -> str:
        """Return the number of runs, and compare the outage and loss of one with Sentinel's."""
        note = super().note(results)
        for result in results:
            if result.harm and result.reference_harm:
                note += f"; in one, {_describe(result.harm)}"
                note += f"; Sentinel: {_describe(result.reference_harm)}"
        return note

    def explain(self, level: Level, seed: int, modules: Modules) -> tuple[Result, list[Story]]:
        """Record a run up to its failure, and a run of Sentinel with the same faults."""
        trial = self.trial(level, seed, modules)
        own = MonitorRun(trial.scenario("Your monitor"), seed, modules.values())
        if trial.violation:
            # The repetition has no nemesis, which is what notices that a response is overdue.
            own.world.at(own.scenario.end_us, own.report, trial.violation)
        sentinel = LenientRun(trial.scenario("Sentinel"), seed, kind=SENTINELS)
        return _verdict(trial), [record_run(own).story, record_run(sentinel).story]


def _verdict(trial: Trial) -> Result:
    violation = trial.violation
    if violation is None:
        return Result()
    what = f"At {seconds(violation.time_us)}, {violation.text}."
    details = tuple(map(printable, _report(trial)))
    if violation.kind not in RULES:
        return Result(what, details=details)
    rule = RULES[violation.kind]
    problem = f'The rule "{rule.words}" is broken. {what}'
    if trial.episode is not None:
        summary, _, _ = (trial.episode.__doc__ or "").partition("\n")
        problem += f" This run tests: {summary}"
    return Result(problem, rule.hint, details=details)


def _report(trial: Trial) -> Iterator[str]:
    """Yield the last faults and the monitors' actions in the order of time, and the final state."""
    rules = trial.run.rules
    start_us = min([trial.healthy_us, *(each.time_us for each in rules.events[-_ACTIONS_MIN:])])
    faults = [Event(each.time_us, f"* {each.text}") for each in trial.faults]
    stores = chain.from_iterable(rules.last_stores.values())
    actions = [
        Event(each.time_us, f"  {each.text}") for each in (*stores, *rules.events[-_ACTIONS_MAX:])
    ]
    recent = [event for event in faults + actions if event.time_us >= start_us]
    yield (
        f"The faults and repairs (*) since {seconds(start_us)}, what the monitors did, "
        "and the last values that each has stored:"
    )
    for event in sorted(recent, key=lambda event: event.time_us):
        yield f"{seconds(event.time_us):>10} {event.text}"
    if rules.last_messages:
        yield "The last messages between monitors, each at the time of its answer:"
    for event in rules.last_messages:
        yield f"{seconds(event.time_us):>10}   {event.text}"
    yield "The state at the failure:"
    for line in rules.describe_state():
        yield f"  {line}"


def _harm(run: Simulation) -> Harm:
    outage_us = run.count("outage")
    lost = run.count("lost-writes")
    return Harm(int(outage_us) / US_PER_S, lost if isinstance(lost, int) else 0)


def _describe(harm: Harm) -> str:
    return f"outage {harm.outage_s:.1f} s, lost {harm.lost_writes}"
