"""The levels of the exercise on monitors: which runs they have, and the report of a failure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path
from random import Random
from string import Template
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.course.exercises.algorithms.exercise import Algorithm, Harm, Level, Modules, Result
from pyredis.course.exercises.algorithms.failover.episodes import EPISODES
from pyredis.course.exercises.algorithms.failover.nemesis import Nemesis, RunEnded
from pyredis.course.exercises.algorithms.failover.oracle import oracle_modules
from pyredis.course.exercises.algorithms.failover.rules import RULES, Event
from pyredis.course.exercises.algorithms.failover.run import Code, LenientRun, MonitorRun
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

_MONITORS: Final = ("s1", "s2", "s3")
_DRAWS_MAX: Final = 3  # for one run, if the model solution fails too
_ACTS_MIN: Final = 24  # of the monitors, that a report lists
_ACTS_MAX: Final = 70


@dataclass(frozen=True, kw_only=True)
class MonitorLevel(Level):
    """A level. Its runs take the episodes of ``faults`` in turn, so that a grade has them all."""

    monitors: int
    outage: float  # the seconds that the monitors have to respond
    mixed_with: tuple[str, ...]  # the episodes that are drawn to precede or follow that one
    episodes: tuple[int, ...]  # how many a run has; one of these numbers is drawn


class DrawnEpisode(NamedTuple):
    """An episode with its own seed, so that it stays recognizable if others are left out."""

    name: str
    seed: int


class Trial(NamedTuple):
    """A run that has ended."""

    run: MonitorRun
    episodes: list[DrawnEpisode]  # those that were begun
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
            require(level.monitors in (1, 3), "a level has one monitor or three")
            require(level.runs >= len(level.faults), "a level needs a run for each of its faults")
            require(bool(level.faults and level.mixed_with), "a level needs faults and mixed_with")
            require(min(level.episodes, default=0) > 0, "a run has at least one episode")
            for name in level.faults + level.mixed_with:
                require(name in EPISODES, f"{name!r} is not one of {', '.join(EPISODES)}")
            checked_scenario(self._setup(level), self.name)

    def libraries(self) -> dict[str, str]:
        """Return the source for three monitors, and for one that restarts; see ``MonitorNode``."""
        folder = Path(__file__).parent
        for_clients = (folder.parents[1] / "clients/library.py").read_text("utf-8")
        for_monitors = (folder / "library.py").read_text("utf-8")
        nodes = parse_scenario(self._setup(self.level[0])).nodes
        servers = [f"{node}:{PORT}" for node in nodes]
        source = f"{for_clients}\n{for_monitors}\nservers = {servers!r}"
        # The file may use its name while it is loaded. Each start of a process sets the real one.
        return dict.fromkeys((*_MONITORS, "spare"), f"{source}\nname = {_MONITORS[0]!r}")

    def _setup(self, level: MonitorLevel) -> str:
        names = " ".join(_MONITORS[: level.monitors])
        return Template(self.setup).safe_substitute(monitors=names, quorum=majority(level.monitors))

    # Runs

    def play(
        self, level: MonitorLevel, seed: int, episodes: Sequence[DrawnEpisode], code: Code
    ) -> Trial:
        """Play episodes one after the other, up to the first broken rule."""
        scenario = parse_scenario(self._setup(level), self.name)
        nemesis = Nemesis(MonitorRun(scenario, seed, code, round(level.outage * US_PER_S)))
        begun = []
        with suppress(RunEnded):
            nemesis.await_agreement()
            for episode in episodes:
                begun.append(episode)
                nemesis.rng.seed(episode.seed)
                nemesis.wait_ms(300, 800)
                EPISODES[episode.name].play(nemesis)
                nemesis.repair_all()
                nemesis.await_agreement()
        return Trial(nemesis.run, begun, nemesis.events, nemesis.healthy_us)

    def counted_trial(self, level: MonitorLevel, seed: int, modules: Modules) -> Trial | None:
        """Return the run of a seed. One that does not count is drawn anew; None if none counts."""
        rng = Random(f"{level.name} {seed}")
        for _ in range(_DRAWS_MAX):
            trial = self.play(level, seed, draw_episodes(level, seed, rng), _code(modules))
            if self._counts(level, trial):
                return trial
        return None

    def _counts(self, level: MonitorLevel, trial: Trial) -> bool:
        """Return False if a run breaks a rule, and the model solution fails its episodes too."""
        if trial.violation is None or trial.violation.kind not in RULES:
            return True
        model = self.play(level, trial.run.world.seed, trial.episodes, oracle_modules)
        return model.violation is None

    def run(self, level: Level, seed: int, modules: Modules) -> Result:
        """Judge one run."""
        assert isinstance(level, MonitorLevel)
        trial = self.counted_trial(level, seed, modules)
        if trial is None:
            return Result()
        # The comparison with Sentinel doubles the work, so only one run of a level has it.
        if trial.violation or seed % level.runs:
            return _verdict(trial, level)
        sentinel = LenientRun(trial.scenario("Sentinel"), seed, kind=SENTINELS)
        sentinel.run()
        return Result(harm=_harm(trial.run), reference_harm=_harm(sentinel))

    def note(self, results: Sequence[Result]) -> str:
        """Return the number of runs, and the outage and loss in one of them beside Sentinel's."""
        note = super().note(results)
        for result in results:
            if result.harm and result.reference_harm:
                note += f"; in one, {_describe(result.harm)}"
                note += f"; Sentinel: {_describe(result.reference_harm)}"
        return note

    def explain(self, level: Level, seed: int, modules: Modules) -> tuple[Result, list[Story]]:
        """Shrink a run, and repeat it up to its failure, beside Sentinel on the same faults."""
        assert isinstance(level, MonitorLevel)
        trial = self.counted_trial(level, seed, modules) or self.play(
            level, seed, [], _code(modules)
        )
        trial = self._shrunk(level, trial, modules)
        own = trial.run.repetition(trial.scenario("Your monitor"))
        if trial.violation:
            # The repetition has no nemesis, which is what notices that an agreement is overdue.
            own.world.at(own.scenario.end_us, own.report, trial.violation)
        sentinel = LenientRun(trial.scenario("Sentinel"), seed, kind=SENTINELS)
        return _verdict(trial, level), [record_run(own).story, record_run(sentinel).story]

    def _shrunk(self, level: MonitorLevel, trial: Trial, modules: Modules) -> Trial:
        """Leave out each earlier episode without which the monitor breaks the same rule."""
        if trial.violation is None:
            return trial
        rule = trial.violation.kind
        for episode in trial.episodes[:-1]:
            others = [each for each in trial.episodes if each != episode]
            shorter = self.play(level, trial.run.world.seed, others, _code(modules))
            if (
                shorter.violation
                and shorter.violation.kind == rule
                and self._counts(level, shorter)
            ):
                trial = shorter
        return trial


def draw_episodes(level: MonitorLevel, seed: int, rng: Random) -> list[DrawnEpisode]:
    """Return the episode whose turn it is with this seed, at a random place among drawn ones."""
    count = rng.choice(level.episodes)
    names = [rng.choice(level.mixed_with) for _ in range(count - 1)]
    names.insert(rng.randrange(count), level.faults[seed % len(level.faults)])
    return [DrawnEpisode(name, rng.getrandbits(64)) for name in names]


def _code(modules: Modules) -> Code:
    return lambda run: modules.values()


def _verdict(trial: Trial, level: Level) -> Result:
    violation = trial.violation
    if violation is None:
        return Result()
    what = f"At {seconds(violation.time_us)}, {violation.text}."
    details = tuple(map(printable, _report(trial)))
    if violation.kind not in RULES:
        return Result(what, details=details)
    rule = RULES[violation.kind]
    broken = f'The rule "{rule.words}" is broken. {what}'
    if not trial.episodes:
        hint = "The client can write only after a monitor has called lab.announce."
        return Result(f"{broken} There was no fault yet.", hint, details=details)
    episode = EPISODES[trial.episodes[-1].name]
    problem = f'{broken} The run had begun the episode "{episode.title}".'
    return Result(problem, f"{rule.hint} {episode.hint or level.hint}", details=details)


def _report(trial: Trial) -> Iterator[str]:
    """Yield the last faults and the monitors' acts in the order of time, and the final state."""
    rules = trial.run.rules
    start_us = min([trial.healthy_us, *(each.time_us for each in rules.events[-_ACTS_MIN:])])
    faults = [Event(each.time_us, f"* {each.text}") for each in trial.faults]
    stores = chain.from_iterable(rules.last_stores.values())
    acts = [Event(each.time_us, f"  {each.text}") for each in (*stores, *rules.events[-_ACTS_MAX:])]
    recent = [event for event in faults + acts if event.time_us >= start_us]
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
