"""What the exercises on algorithms have in common: levels of seeded runs, and their marks."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from pyredis.lab.exercises.marks import Sheet, printable
from pyredis.lab.exercises.model import Exercise, Planned, derived_seed
from pyredis.lab.exercises.submission import Module, SubmissionError

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

Modules = Mapping[str, Module]
"""A copy of the student's file for each node that runs it."""


@dataclass(frozen=True, kw_only=True)
class Level:
    """Runs that a submission must all pass."""

    name: str
    faults: tuple[str, ...]  # each kind of exercise has its own form of them
    runs: int
    points: float = 1
    hint: str


class Result(NamedTuple):
    """The verdict on one run."""

    problem: str = ""  # sentences for the student
    hint: str = ""
    figures: tuple[float, ...] = ()  # measurements, for ``note``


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
    lines: dict[tuple[int, str], list[int]] = {}  # the times, by the number of faults and the text
    faults: list[str] = []
    for each in story["events"]:
        faults += [each["text"]] * (each["type"] == "fault")
        if (each["major"] or each.get("arrived") == story["end"]) and each["type"] != "violation":
            lines.setdefault((len(faults), each["text"]), []).append(each["time"])
    return [
        printable(f"{times[0] / 1e6:7.3f} s  {text}" + f" ({len(times)} times)" * (len(times) > 1))
        for number, ((_, text), times) in enumerate(lines.items())
        if number >= len(lines) - 24 or (text in faults and len(faults) <= 12)
    ]


def mark_algorithm(exercise: Algorithm, text: str, sheet: Sheet) -> Iterator[None]:
    """Run each level up to its first failure, and then explain the first of these failures."""
    failed: list[tuple[Level, int]] = []
    for level in exercise.level:
        results = []
        # Each level has limits of its own, and so has the explanation.
        with exercise.loaded(lambda library: sheet.load(text, library)) as modules:
            for seed in exercise.seeds(level, sheet.secret):
                results.append(result := exercise.run(level, seed, modules))
                if result.problem:
                    failed.append((level, seed))
                    sheet.add(result.problem, result.hint, seed=seed)
                    break
                yield
            else:
                sheet.add(note=exercise.note(results))
        yield
    if not failed:
        sheet.conclude(f"All {len(exercise.level)} levels.")
    elif sheet.explains:
        loading = exercise.loaded(lambda library: sheet.load(text, library))
        with suppress(SubmissionError), loading as modules:
            result, stories = exercise.explain(*failed[0], modules)
            if result.problem:  # Otherwise the code is not deterministic.
                sheet.conclude(result.problem, result.hint)
                sheet.result.update({"seed": failed[0][1], "stories": stories})
                sheet.result["last_calls"] = last_events(stories[0])
