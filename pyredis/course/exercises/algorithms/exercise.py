"""What the exercises on algorithms have in common: levels of seeded runs, and their marks."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, ClassVar, Final, NamedTuple

from pyredis.course.exercises.marks import Sheet, printable
from pyredis.course.exercises.model import Exercise, Planned, level_seed
from pyredis.course.exercises.submission import Module, SubmissionError
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

Modules = Mapping[str, Module]
"""A copy of the student's file for each node that runs it."""

_LAST_EVENTS: Final = 24  # how many events the report of a failure lists
_FEW_FAULTS: Final = 12  # If a run has at most this many faults, the report lists them all.


@dataclass(frozen=True, kw_only=True)
class Level:
    """A set of runs, all of which a submission must pass."""

    name: str
    faults: tuple[str, ...]  # for a monitor, the names of episodes; for Raft, kinds of fault
    runs: int
    points: float = 1


class Harm(NamedTuple):
    """What the faults of a run have cost its clients."""

    outage_s: float
    lost_writes: int


class Result(NamedTuple):
    """The verdict on one run."""

    problem: str = ""  # sentences for the student
    hint: str = ""
    harm: Harm | None = None  # if it was measured
    reference_harm: Harm | None = None  # with the built-in algorithm, under the same faults
    details: tuple[str, ...] = ()  # the lines of the report; by default, the run's last events
    # The names of rules, in an exercise that gives credit for each
    held: frozenset[str] = frozenset()  # rules that were exercised and obeyed
    broken: frozenset[str] = frozenset()
    critical: str = ""  # a problem that also fails the overall check


@dataclass(frozen=True, kw_only=True)
class Algorithm(Exercise):
    """Write an algorithm, of which each node runs a copy. All methods can raise SubmissionError."""

    suffix = ".py"
    overall_check: ClassVar[str] = ""
    """The name of a last check, if there is one, which a critical problem in any level fails.

    It is worth as much as all levels together. So a submission with a critical problem has less
    than half of the points, and any other submission has at least half.
    """

    level: tuple[Level, ...]  # singular, because each is a table [[level]] of the exercise's file
    only_level: int = 0  # the number of the level to grade; 0 for all

    def graded_levels(self) -> dict[int, Level]:
        """Return the levels that a grade covers, by their numbers."""
        numbered = enumerate(self.level, 1)
        return {number: level for number, level in numbered if self.only_level in (0, number)}

    def plan(self, secret: str) -> list[Planned]:
        """Return a check for each level, with the seed of its first run, and the overall check."""
        checks = [
            Planned(f"level {number}: {each.name}", self.seeds(each, secret)[0], each.points)
            for number, each in self.graded_levels().items()
        ]
        if self.overall_check:
            checks.append(Planned(self.overall_check, 0, sum(each.points for each in checks)))
        return checks

    def seeds(self, level: Level, secret: str) -> range:
        """Return the seeds of a level's runs."""
        first = level_seed(secret, self.name, level.name)
        return range(first, first + level.runs)

    @contextmanager
    def loaded(self, load: Callable[[str], AbstractContextManager[Module]]) -> Iterator[Modules]:
        """Load the student's file once for each node, so that the nodes share no variable."""
        with ExitStack() as stack:
            yield {name: stack.enter_context(load(text)) for name, text in self.libraries().items()}

    def libraries(self) -> dict[str, str]:
        """Return the source of the module ``lab``, for each node."""
        raise NotImplementedError

    def run(self, level: Level, seed: int, modules: Modules) -> Result:
        """Check one run."""
        raise NotImplementedError

    def explain(self, level: Level, seed: int, modules: Modules) -> tuple[Result, list[Story]]:
        """Repeat a run. Return its verdict, and the stories for its page."""
        raise NotImplementedError

    def credited_rules(self, level: Level) -> list[str]:
        """Return the rules that share a level's points. Without rules, it is pass or fail."""
        return []

    def note(self, results: Sequence[Result]) -> str:
        """Return the measurements of runs that have passed."""
        return f"{len(results)} runs"


@dataclass
class _Line:
    """An event in the report of a failure, with its repetitions up to the next fault."""

    time_us: int
    text: str
    count: int = 1

    def __str__(self) -> str:
        repetitions = f" ({self.count} times)" if self.count > 1 else ""
        return printable(f"{self.time_us / US_PER_S:7.3f} s  {self.text}{repetitions}")


def last_events(story: Story) -> list[str]:
    """Return the end of a run as lines of text, preceded by its earlier faults if they are few."""
    lines = _notable_lines(story)
    listed = lines[-_LAST_EVENTS:]
    faults = [event["text"] for event in story["events"] if event["type"] == "fault"]
    if len(faults) <= _FEW_FAULTS:
        earlier_faults = [line for line in lines[:-_LAST_EVENTS] if line.text in faults]
        listed = earlier_faults + listed
    return [str(line) for line in listed]


def _notable_lines(story: Story) -> list[_Line]:
    """Return the major events, which include printed output, and the message that ended the run."""
    lines = []
    since_fault: dict[str, _Line] = {}  # by text
    for event in story["events"]:
        if event["type"] == "fault":
            since_fault.clear()
        is_notable = event["major"] or event.get("arrived") == story["end"]
        if not is_notable or event["type"] == "violation":
            continue
        text = event["text"]
        if text in since_fault:
            since_fault[text].count += 1
        else:
            since_fault[text] = _Line(event["time"], text)
            lines.append(since_fault[text])
    return lines


def _enter_level(
    exercise: Algorithm, level: Level, results: dict[int, Result], sheet: Sheet
) -> None:
    """Enter the mark of a level, given the result of each seed that was run."""
    rules = exercise.credited_rules(level)
    held = {name for each in results.values() for name in each.held}
    broken = {name for each in results.values() for name in each.broken}
    earned = held.intersection(rules) - broken
    # A broken rule of an earlier level counts too, so a failed level never earns all its points.
    count = len(broken.union(rules))
    share = len(earned) / count if count else 0
    note = f"{len(earned)} of {count} rules" if count > 1 else ""
    if broken:
        note = f"{note}; broken: {', '.join(sorted(broken))}".removeprefix("; ")
    for seed, result in results.items():
        if result.problem:
            if not sheet.failed_checks:
                sheet.set_lead_up(result.details)
            sheet.add(result.problem, result.hint, note=note, seed=seed, share=share)
            return
    if untested := [name for name in rules if name not in held]:
        problem = f"The code has never reached the situation of these rules: {', '.join(untested)}."
        sheet.add(problem, note=note, share=share)
    else:
        sheet.add(note=note or exercise.note(list(results.values())))


def mark_algorithm(exercise: Algorithm, text: str, sheet: Sheet) -> Iterator[None]:
    """Run each level until its mark is certain, and then explain the first failure.

    It yields after each run and each level, so that the caller can show progress or give up.
    """
    load = partial(sheet.load, text)
    failed: list[tuple[Level, int]] = []
    critical = ""
    for number, level in exercise.graded_levels().items():
        results = {}
        # Loading anew gives each level its own limits of time and memory.
        with exercise.loaded(load) as modules:
            for seed in exercise.seeds(level, sheet.secret):
                result = results[seed] = exercise.run(level, seed, modules)
                if result.critical and not critical:
                    critical = f"Level {number}, seed {seed}: {result.critical}"
                if result.problem:
                    failed.append((level, seed))
                    if not exercise.credited_rules(level):
                        break  # There is nothing left to earn.
                yield
        _enter_level(exercise, level, results, sheet)
        yield
    if exercise.overall_check:
        sheet.add(critical, note=critical)
    if failed and sheet.explains:
        level, seed = failed[0]
        # The marks are final. If the code exceeds a limit now, only the explanation is lost.
        with suppress(SubmissionError), exercise.loaded(load) as modules:
            result, stories = exercise.explain(level, seed, modules)
            if result.problem:  # Otherwise the code is not deterministic.
                sheet.conclude(result.problem, result.hint)
                sheet.set_stories(stories, seed)
                sheet.set_lead_up(result.details or last_events(stories[0]))
