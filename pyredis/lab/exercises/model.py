"""Exercises: their file format, the catalog, and the files that a student starts from.

An exercise is one TOML file, and contains no code. Its name is that of the file. The dataclasses
here define the keys; docs/lecturers.md describes them with examples.
"""

from __future__ import annotations

import ast
import dataclasses
import os
import tomllib
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, Final, TypeVar, get_args, get_origin, get_type_hints

from pyredis.lab.exercises.rules import RULES, comparable
from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import KINDS

T = TypeVar("T")

CATALOG: Final = Path(__file__).parent / "catalog"
COURSE_VARIABLE: Final = "PYREDIS_COURSE"
"""The environment variable that names a folder with more exercises, in ``exercises/``."""

_ACTIONS: Final = {
    "kill": "`kill NODE` ends a process at once. Its host resets its connections.",
    "power-off": "`power-off NODE` stops a host silently. Data that is not synced to disk is lost.",
    "start": "`start NODE` starts a process again, from its files.",
    "pause": "`pause NODE` suspends a process, like SIGSTOP.",
    "resume": "`resume NODE` lets a suspended process continue.",
    "partition": "`partition {x,y} from {z}` lets no bytes pass between two groups of nodes.",
    "heal": "`heal` ends all partitions.",
}


class ExerciseError(Exception):
    """An exercise does not exist, or its file is invalid. It is not the student's mistake."""


def checked_scenario(text: str, source: str) -> Scenario:
    """Parse a scenario and validate its configuration lines. Raises ScenarioError."""
    scenario = parse_scenario(text, source)
    check_config(scenario, scenario.servers, KINDS[scenario.kind])
    return scenario


def parse_condition(scenario: str, condition: str) -> tuple[str, ...]:
    """Parse a condition about the scenario with this text. Raises ScenarioError."""
    return parse_scenario(f"{scenario}\nexpect {condition}", condition).expectations[-1].words


@dataclass(frozen=True, kw_only=True)
class Exercise:
    """What exercises of all kinds have."""

    kind: ClassVar[str]
    suffix: ClassVar[str] = ".txt"  # of a submission

    name: str
    title: str
    task: str  # Markdown
    lesson: int = 0  # the lesson after which it can be solved

    def description(self, argument: str = "") -> str:
        """Return the whole task as Markdown. ``argument`` names the exercise on a command line."""
        file = self.name + self.suffix
        parts = [
            f"# {self.title}",
            self.full_task(),
            f"Write your answer into `{file}`, then run:",
            f"    pyredis lab grade {argument or self.name} {file}",
        ]
        return "\n\n".join(parts) + "\n"

    def full_task(self) -> str:
        """Return the task with its scenario and rules as Markdown, without title and commands."""
        return "\n\n".join([self.task.strip(), *self._details()])

    def template(self) -> str:
        """Return the file that a student fills in."""
        raise NotImplementedError

    def validate(self) -> None:
        """Check what the types do not. Raises ExerciseError or ScenarioError."""
        raise NotImplementedError

    def _details(self) -> Iterator[str]:
        """Yield the paragraphs that follow the task."""
        yield from ()


@dataclass(frozen=True, kw_only=True)
class Case:
    """A scenario that a submission must pass."""

    name: str
    scenario: str  # follows the exercise's ``setup``; a comment after an expectation is its hint
    hint: str  # for any other failure
    seeds: tuple[int, ...] = (1,)
    random: int = 0  # instead of ``seeds``: this many, derived from the secret


@dataclass(frozen=True, kw_only=True)
class CaseExercise(Exercise):
    """An exercise whose submissions must pass a list of scenarios."""

    setup: str = ""
    case: tuple[Case, ...]

    def text_of(self, case: Case) -> str:
        """Return the whole scenario of a case."""
        return f"{self.setup.strip()}\n{case.scenario.strip()}\n".lstrip()

    def validate(self) -> None:
        """Check the scenarios. Raises ExerciseError or ScenarioError."""
        _require(bool(self.case), "at least one [[case]] is needed")
        for case in self.case:
            _require(
                case.random > 0 or (not case.random and bool(case.seeds)), "a case has no seed"
            )
            checked_scenario(self.text_of(case), f"the case {case.name!r}")


@dataclass(frozen=True, kw_only=True)
class Boundary:
    """A claim about direct calls of the function, for arguments that runs rarely produce."""

    claim: str  # ``CALL == LITERAL``, or ``CALL < CALL`` for sort keys; it is parsed, not executed
    hint: str

    def holds(self, function: str, call: Callable[..., Any]) -> bool:
        """Evaluate the claim, with ``call`` in place of the function. Raises ExerciseError."""

        def value(node: ast.expr) -> Any:
            match node:
                case ast.Call(ast.Name(name), arguments, []) if name == function:
                    if len(arguments) == len(RULES[name].parameters):
                        return call(*map(ast.literal_eval, arguments))
            return ast.literal_eval(node)

        with suppress(SyntaxError, ValueError, TypeError):
            match ast.parse(self.claim.strip(), mode="eval").body:
                case ast.Compare(ast.Call() as left, [ast.Eq()], [right]):
                    return bool(value(left) == value(right))
                case ast.Compare(ast.Call() as left, [ast.Lt()], [ast.Call() as right]):
                    return comparable(value(left)) < comparable(value(right))
        raise ExerciseError(
            f"the claim {self.claim!r} must be CALL == VALUE, or CALL < CALL for sort keys, where "
            f"a call is {function}({', '.join(RULES[function].parameters)}) with literal values"
        )


@dataclass(frozen=True, kw_only=True)
class Write(CaseExercise):
    """Write a protocol rule as a function, which the servers then call."""

    kind = "write"
    suffix = ".py"

    function: str  # a key of ``RULES``
    variant: bool = False  # the built-in rule is not a solution
    boundary: tuple[Boundary, ...] = ()  # checked after all scenarios

    def template(self) -> str:
        """Return the function without a body."""
        head = f'"""The exercise {self.name}."""'
        return f"{head}\n\n\n{RULES[self.function].template()}"

    def validate(self) -> None:
        """Check the function and the scenarios. Raises ExerciseError or ScenarioError."""
        _require(self.function in RULES, f"function must be one of {', '.join(RULES)}")
        for each in self.boundary:
            each.holds(self.function, lambda *_: () if self.function == "sort_key" else 0)
        super().validate()

    def _details(self) -> Iterator[str]:
        yield (
            f"The servers call your function `{self.function}` instead of their own rule.\n"
            "Its result must depend on its arguments only. It may use the standard library, and "
            "`print`."
        )


@dataclass(frozen=True, kw_only=True)
class Configure(CaseExercise):
    """Choose settings that meet a budget."""

    kind = "configure"

    settings: tuple[str, ...]  # "NAME VALUE" for each that may be changed, with its first value

    def template(self) -> str:
        """Return the settings with their first values."""
        return "\n".join([f"# {self.title}: one NAME VALUE on each line", *self.settings, ""])

    def validate(self) -> None:
        """Check the scenarios and the settings. Raises ExerciseError or ScenarioError."""
        super().validate()
        for each in self.settings:
            _require(len(each.split(" ")) == 2, f"the setting {each!r} must be 'NAME VALUE'")
            checked_scenario(f"{self.text_of(self.case[0])}set {each}", f"the setting {each!r}")

    def _details(self) -> Iterator[str]:
        yield "The deployment, to which your settings are applied:"
        yield _indented(self.setup)


@dataclass(frozen=True, kw_only=True)
class Milestone:
    """A condition that holds at the end of every successful attack."""

    condition: str
    hint: str  # for an attack that has not reached it


@dataclass(frozen=True, kw_only=True)
class Attack(Exercise):
    """Find a few faults that do harm."""

    kind = "attack"

    scenario: str
    without: tuple[str, ...] = ()  # disabled safeguards
    actions: tuple[str, ...]  # that a submission may use
    faults: int = 3  # how many steps it may have
    after: int = 0  # the earliest time of a step, in seconds
    violation: str = ""  # the check that must fail, or
    goal: str = ""  # the condition that must hold at the end
    seeds: tuple[int, ...] = (1,)  # the attack must succeed with one of them
    milestone: tuple[Milestone, ...] = ()
    hint: str  # for an attack that has reached all milestones

    def template(self) -> str:
        """Return comments that explain the format."""
        return (
            f"# {self.title}: at most {self.faults} lines of the form 'at TIME ACTION',\n"
            f"# from {self.after}s on. Actions: {', '.join(self.actions)}.\n"
        ) + "# A partition: at 5s partition {x,y} from {z}\n" * ("partition" in self.actions)

    def validate(self) -> None:
        """Check the scenario, safeguards and conditions. Raises ExerciseError or ScenarioError."""
        kind = KINDS[checked_scenario(self.scenario, "scenario").kind]
        for name in self.without:
            _require(any(name == each.name for each in kind.safeguards), f"no safeguard {name!r}")
        _require(bool(self.violation) != bool(self.goal), "either violation or goal is needed")
        _require(bool(self.seeds), "at least one seed is needed")
        if self.violation:
            parse_condition(self.scenario, f"checks of {self.violation} > 0")
        for condition in filter(None, [self.goal, *(each.condition for each in self.milestone)]):
            parse_condition(self.scenario, condition)

    def _details(self) -> Iterator[str]:
        yield "Your steps are added to this scenario:"
        yield _indented(self.scenario)
        yield (
            f"You may use at most {self.faults} steps such as `at {self.after}s kill NODE`, none "
            f"before {self.after} s.\nThe actions are:"
        )
        yield "\n".join(f"- {_ACTIONS.get(each, f'`{each}`')}" for each in self.actions)


@dataclass(frozen=True, kw_only=True)
class Question:
    """A value to predict: a number, or one of ``choices``."""

    name: str
    text: str
    measure: str  # the left side of a condition, evaluated at the end of the run
    unit: str = ""  # appended to a number, such as "s" for an outage
    tolerance: float = 0
    choices: tuple[str, ...] = ()
    hint: str  # for a wrong answer
    too_high: str = ""  # instead of ``hint``, for a number that is too high


@dataclass(frozen=True, kw_only=True)
class Predict(Exercise):
    """Read a scenario, and predict what happens."""

    kind = "predict"

    scenario: str
    question: tuple[Question, ...]

    def template(self) -> str:
        """Return the questions, each with a line for its answer."""
        parts = [f"# {self.title}\n# Replace the question mark after each name by your answer."]
        for each in self.question:
            note = f" (within {each.tolerance:g})" if each.tolerance else ""
            note += f" ({', '.join(each.choices)})" if each.choices else ""
            parts.append(f"# {each.text}{note}\n{each.name} ?")
        return "\n\n".join(parts) + "\n"

    def validate(self) -> None:
        """Check the scenario and the measures. Raises ExerciseError or ScenarioError."""
        checked_scenario(self.scenario, "scenario")
        _require(bool(self.question), "at least one [[question]] is needed")
        for each in self.question:
            for rest in [f"== {choice}" for choice in each.choices] or [f">= 1{each.unit}"]:
                parse_condition(self.scenario, f"{each.measure} {rest}")

    def _details(self) -> Iterator[str]:
        yield _indented(self.scenario)
        yield "\n".join(f"- {each.text}" for each in self.question)


def _indented(text: str) -> str:
    return "\n".join(f"    {line}".rstrip() for line in text.strip().splitlines())


def _require(condition: bool, problem: str) -> None:
    if not condition:
        raise ExerciseError(problem)


# Files

_KINDS: Final[dict[str, type[Exercise]]] = {
    each.kind: each for each in (Predict, Attack, Configure, Write)
}


def parse_exercise(text: str, name: str) -> Exercise:
    """Parse the text of an exercise file, without its scenarios. Raises ExerciseError."""
    try:
        table = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        raise ExerciseError(str(error)) from None
    kind = str(table.pop("kind", ""))
    _require(kind in _KINDS, f"kind must be one of {', '.join(_KINDS)}")
    return _build(_KINDS[kind], {**table, "name": name})


def _build(cls: type[T], table: dict[str, Any]) -> T:
    """Create a dataclass from a TOML table, checking its keys and their types."""
    hints = get_type_hints(cls)
    fields = {each.name: each for each in dataclasses.fields(cls)}  # type: ignore[arg-type]
    for key in table:
        _require(key in fields, f"unknown key {key!r}; expected one of {', '.join(fields)}")
    for key, field in fields.items():
        _require(key in table or field.default is not dataclasses.MISSING, f"{key} is missing")
    return cls(**{key: _convert(key, value, hints[key]) for key, value in table.items()})


def _convert(key: str, value: Any, kind: Any) -> Any:
    if get_origin(kind) is tuple:
        _require(isinstance(value, list), f"{key} must be a list")
        return tuple(_convert(key, each, get_args(kind)[0]) for each in value)
    if dataclasses.is_dataclass(kind):
        _require(isinstance(value, dict), f"{key} must be written as [[{key}]]")
        return _build(kind, value)  # type: ignore[arg-type]
    is_right = type(value) is kind or (kind is float and type(value) is int)
    _require(is_right, f"{key} must be of the type {kind.__name__}")
    return value


def _paths() -> dict[str, Path]:
    """Return the files of all exercises by name. A course's own replace built-in ones."""
    folders = [CATALOG]
    if course := os.environ.get(COURSE_VARIABLE):
        _require(Path(course).is_dir(), f"{COURSE_VARIABLE}: {course} is not a folder")
        folders.append(Path(course, "exercises"))
    return {path.stem: path for folder in folders for path in sorted(folder.glob("*.toml"))}


def _read(path: Path, validates: bool) -> Exercise:
    try:
        exercise = parse_exercise(path.read_text("utf-8-sig"), path.stem)
        if validates:
            exercise.validate()
    except OSError as error:
        raise ExerciseError(f"cannot read {path}: {error.strerror}") from None
    except (ExerciseError, ScenarioError, UnicodeDecodeError) as error:
        raise ExerciseError(f"{path}: {error}") from None
    return exercise


def all_exercises() -> list[Exercise]:
    """Return all exercises, in the order of their lessons. Raises ExerciseError."""
    found = [_read(path, validates=False) for path in _paths().values()]
    return sorted(found, key=lambda each: (each.lesson, list(_KINDS).index(each.kind), each.name))


def find_exercise(name: str) -> Exercise:
    """Return the exercise with this name, or in this ``.toml`` file. Raises ExerciseError."""
    path = Path(name) if name.endswith(".toml") else _paths().get(name)
    if path is None:
        raise ExerciseError(f"unknown exercise {name!r} ('pyredis lab exercises' lists them)")
    return _read(path, validates=True)
