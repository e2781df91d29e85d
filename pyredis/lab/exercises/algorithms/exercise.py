"""What the exercises on algorithms have in common: levels of seeded runs, and their marks."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.exercises.marks import Sheet, printable
from pyredis.lab.exercises.model import Exercise, Planned, derived_seed
from pyredis.lab.exercises.submission import Module, SubmissionError
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

Modules = Mapping[str, Module]
"""A copy of the student's file for each node that runs it."""

_LAST_EVENTS: Final = 24  # that the report of a failure lists
_FEW_FAULTS: Final = 12  # If a run has no more, the report lists them all.


@dataclass(frozen=True, kw_only=True)
class Level:
    """Runs that a submission must all pass."""

    name: str
    faults: tuple[str, ...]  # each kind of exercise has its own form of them
    runs: int
    points: float = 1
    hint: str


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


@dataclass(frozen=True, kw_only=True)
class Algorithm(Exercise):
    """Write an algorithm, of which each node runs a copy. All methods can raise SubmissionError."""

    suffix = ".py"

    level: tuple[Level, ...]

    def plan(self, secret: str) -> list[Planned]:
        """Return a check for each level, with the seed of its first run."""
        return [
            Planned(f"level {number}: {each.name}", self.seeds(each, secret)[0], each.points)
            for number, each in enumerate(self.level, 1)
        ]

    def seeds(self, level: Level, secret: str) -> range:
        """Return the seeds of a level's runs."""
        first = 1 + derived_seed(secret, self.name, level.name) % 1_000_000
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
        """Judge one run."""
        raise NotImplementedError

    def explain(self, level: Level, seed: int, modules: Modules) -> tuple[Result, list[Story]]:
        """Repeat a run, shrunk if it fails. Return its verdict, and the stories for its page."""
        raise NotImplementedError

    def note(self, results: Sequence[Result]) -> str:
        """Return the measurements of runs that have passed."""
        return f"{len(results)} runs"


def last_events(story: Story) -> list[str]:
    """Return the last major events of a run as lines of text. What was printed is among them.

    So is the message whose arrival ended the run, and all faults if they are few. A sentence that
    recurs between two faults is listed once, with its count.
    """
    faults: list[str] = []
    times_us: dict[tuple[int, str], list[int]] = {}  # by the number of faults so far, and the text
    for event in story["events"]:
        if event["type"] == "fault":
            faults.append(event["text"])
        has_ended_run = event.get("arrived") == story["end"]
        if (event["major"] or has_ended_run) and event["type"] != "violation":
            times_us.setdefault((len(faults), event["text"]), []).append(event["time"])
    always_listed = faults if len(faults) <= _FEW_FAULTS else []
    first_listed = len(times_us) - _LAST_EVENTS
    lines = []
    for number, ((_, text), times) in enumerate(times_us.items()):
        if number >= first_listed or text in always_listed:
            count = f" ({len(times)} times)" if len(times) > 1 else ""
            lines.append(printable(f"{times[0] / US_PER_S:7.3f} s  {text}{count}"))
    return lines


def mark_algorithm(exercise: Algorithm, text: str, sheet: Sheet) -> Iterator[None]:
    """Run each level up to its first failure, and then explain the first of these failures."""
    load = partial(sheet.load, text)
    failed: list[tuple[Level, int]] = []
    for level in exercise.level:
        results = []
        # Loading anew gives each level its own limits of time and memory.
        with exercise.loaded(load) as modules:
            for seed in exercise.seeds(level, sheet.secret):
                result = exercise.run(level, seed, modules)
                if result.problem:
                    failed.append((level, seed))
                    sheet.add(result.problem, result.hint, seed=seed)
                    break
                results.append(result)
                yield
            else:
                sheet.add(note=exercise.note(results))
        yield
    if not failed:
        sheet.conclude(f"All {len(exercise.level)} levels.")
    elif sheet.explains:
        level, seed = failed[0]
        with suppress(SubmissionError), exercise.loaded(load) as modules:
            result, stories = exercise.explain(level, seed, modules)
            if result.problem:  # Otherwise the code is not deterministic.
                sheet.conclude(result.problem, result.hint)
                sheet.result["seed"] = seed
                sheet.result["stories"] = stories
                sheet.result["last_calls"] = last_events(stories[0])
