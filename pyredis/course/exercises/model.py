"""Exercises: their file format, their checks and points, and the files that a student starts from.

An exercise is one TOML file, and contains no code. Its name is that of the file. The dataclasses
here define the keys; docs/reference/teaching.md describes them.
"""

import ast
import hashlib
import re
import unicodedata
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from string import Template
from typing import Any, ClassVar, Final, Literal, NamedTuple

from pyredis.base.system.text import has_suffix
from pyredis.course.exercises.rules import RULES, comparable
from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario.actions import BY_VERB
from pyredis.lab.scenario.conditions import Condition
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import KINDS

VALUE: Final = re.compile(r"[\w.-]{1,20}", re.ASCII)  # of a setting or a prediction


class ExerciseError(Exception):
    """An exercise does not exist, or its file is invalid. It is not the student's mistake."""


def checked_scenario(text: str, source: str) -> Scenario:
    """Parse a scenario and validate its configuration lines. Raises ScenarioError."""
    scenario = parse_scenario(text, source)
    check_config(scenario, scenario.servers, KINDS[scenario.kind])
    return scenario


def parse_condition(scenario: str, condition: str) -> Condition:
    """Parse a condition about the scenario with this text. Raises ScenarioError."""
    return parse_scenario(f"{scenario}\nexpect {condition}", condition).expectations[-1].condition


def drawing_name(student: str) -> str:
    """Return the form of a name from which a task is drawn.

    Case, spacing, the encoding of accents and a comment after the name do not count.
    """
    name, _, _ = " ".join(student.lower().split()).partition(" #")
    return unicodedata.normalize("NFC", name)


def derived_seed(*words: str) -> int:
    """Return a seed of 32 bits that depends on all words, and does not reveal them."""
    digest = hashlib.sha256("\0".join(words).encode("utf-8", "replace")).digest()
    return int.from_bytes(digest[:4])


def run_seed(secret: str, *words: str) -> int:
    """Return the seed of the run that ``words`` name.

    With a secret, the seed has 52 bits, since a student could use a run's report to find a 32-bit
    seed by brute force. A page's JavaScript can still hold such a number exactly.
    """
    seed = derived_seed(secret, *words)
    if not secret:
        return seed
    return seed * 2**20 + derived_seed(secret, *words, "more bits") % 2**20


def level_seed(secret: str, *words: str) -> int:
    """Return the first seed of a level. Without a secret it is short, for a student to type."""
    seed = run_seed(secret, *words)
    return seed if secret else 1 + seed % 1_000_000


class Planned(NamedTuple):
    """A check that the grader will make."""

    name: str
    seed: int  # 0 if the check is not a single run
    points: float


@dataclass(frozen=True, kw_only=True)
class Exercise:
    """The fields and methods that all kinds of exercise share."""

    kind: ClassVar[Literal["write", "configure", "attack", "predict", "client", "monitor", "raft"]]
    suffix: ClassVar[str] = ".txt"  # of a submission

    name: str
    title: str
    task: str  # Markdown
    lesson: int = 0  # the lesson after which it can be solved

    @property
    def filename(self) -> str:
        """The name that a submission is expected to have."""
        return self.name + self.suffix

    def description(self, argument: str = "") -> str:
        """Return the whole task as Markdown. ``argument`` names the exercise on a command line."""
        parts = [
            f"# {self.title}",
            self.full_task(),
            f"Write your answer into `{self.filename}`, then run:",
            f"    pyredis lab grade {argument or self.name} {self.filename}",
        ]
        return "\n\n".join(parts) + "\n"

    def full_task(self) -> str:
        """Return the task with its scenario and rules as Markdown, without title and commands."""
        return "\n\n".join([self.task.strip(), *self._details()])

    def for_student(self, student: str) -> Exercise:
        """Return the exercise with the parameters that are drawn for a student, if it has any."""
        return self

    def template(self) -> str:
        """Return the file that a student fills in."""
        raise NotImplementedError

    def validate(self) -> None:
        """Check what the field types cannot express. Raises ExerciseError or ScenarioError."""
        raise NotImplementedError

    def plan(self, secret: str) -> list[Planned]:
        """Return the checks, in their order. ``secret`` determines the random seeds."""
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
    random: int = 0  # instead of ``seeds``: the number of seeds to derive from the secret
    points: float = 1  # for each seed


@dataclass(frozen=True, kw_only=True)
class CaseExercise(Exercise):
    """An exercise whose submissions must pass a list of scenarios."""

    setup: str = ""
    case: tuple[Case, ...]

    def text_of(self, case: Case) -> str:
        """Return the whole scenario of a case."""
        return f"{self.setup.strip()}\n{case.scenario.strip()}\n".lstrip()

    def runs(self, secret: str) -> list[tuple[Case, int]]:
        """Return all pairs of a case and a seed: first the targeted cases, then the random ones."""
        targeted = [(case, seed) for case in self.case if not case.random for seed in case.seeds]
        return targeted + [
            (case, run_seed(secret, self.name, case.name, str(number)))
            for case in self.case
            for number in range(case.random)
        ]

    def plan(self, secret: str) -> list[Planned]:
        """Return a check for each run."""
        return [Planned(case.name, seed, case.points) for case, seed in self.runs(secret)]

    def validate(self) -> None:
        """Check the scenarios. Raises ExerciseError or ScenarioError."""
        require(bool(self.case), "at least one [[case]] is needed")
        for case in self.case:
            seed_count = case.random or len(case.seeds)
            require(seed_count > 0, "a case has no seed")
            checked_scenario(self.text_of(case), f"the case {case.name!r}")


@dataclass(frozen=True, kw_only=True)
class Boundary:
    """A claim about direct calls of the function, with a hint for those who get it wrong."""

    claim: str  # ``CALL == LITERAL``, or ``CALL < CALL`` for sort keys; it is parsed, not executed
    hint: str

    def holds(self, function: str, call: Callable[..., Any]) -> bool:
        """Evaluate the claim, with ``call`` in place of the function. Raises ExerciseError."""

        def value(node: ast.expr) -> Any:
            match node:
                case ast.Call(ast.Name(name), arguments, []) if name == function:
                    if len(arguments) == len(RULES[name].inputs):
                        return call(*map(ast.literal_eval, arguments))
            return ast.literal_eval(node)

        with suppress(SyntaxError, ValueError, TypeError):
            match ast.parse(self.claim.strip(), mode="eval").body:
                case ast.Compare(ast.Call() as left, [ast.Eq()], [right]):
                    return bool(value(left) == value(right))
                case ast.Compare(ast.Call() as left, [ast.Lt()], [ast.Call() as right]):
                    if function == "sort_key":
                        return comparable(value(left)) < comparable(value(right))
        inputs = ", ".join(RULES[function].inputs)
        raise ExerciseError(
            f"the claim {self.claim!r} must be CALL == VALUE, or CALL < CALL for sort keys, where "
            f"a call is {function}({inputs}) with literal values"
        )


@dataclass(frozen=True, kw_only=True)
class Write(CaseExercise):
    """Write a protocol rule as a function, which the servers then call."""

    kind = "write"
    suffix = ".py"

    function: str  # a key of ``RULES``
    variant: bool = False  # the built-in rule is not a solution
    results: str = ""  # the file that specifies a variant; see ``specification.py``
    boundary: tuple[Boundary, ...] = ()
    points: float | None = None  # for the direct calls; by default, as many as for all runs

    @property
    def is_specified(self) -> bool:
        """Whether the right result is known for all small arguments."""
        return bool(self.results) or not self.variant

    def plan(self, secret: str) -> list[Planned]:
        """Return a check for the direct calls of the function, and one for each run."""
        runs = super().plan(secret)
        points = self.points if self.points is not None else sum(each.points for each in runs)
        if self.is_specified:
            return [Planned("all small arguments", 0, points), *runs]
        return [Planned("boundary cases", 0, points), *runs] if self.boundary else runs

    def template(self) -> str:
        """Return the function without a body."""
        rule = RULES[self.function]
        head = f'"""The exercise {self.name}: {rule.name} of {rule.file}."""'
        return f"{head}\n\n{rule.template()}"

    def validate(self) -> None:
        """Check the function and the scenarios. Raises ExerciseError or ScenarioError."""
        require(self.function in RULES, f"function must be one of {', '.join(RULES)}")
        require(Path(self.results).parent == Path(), "results must name a file in the same folder")
        require(not self.results or has_suffix(self.results, ".json"), "results must end in .json")
        for each in self.boundary:  # Evaluating a claim with any function checks its form.
            each.holds(self.function, lambda *_: 0)
        super().validate()

    def _details(self) -> Iterator[str]:
        yield (
            f"The servers call your function in place of `{self.function}` in "
            f"`{RULES[self.function].file}`.\n"
            "Its result must depend on its arguments only. It may use the standard library, and "
            "`print`."
        )


@dataclass(frozen=True, kw_only=True)
class Configure(CaseExercise):
    """Choose settings that meet a budget."""

    kind = "configure"

    settings: tuple[str, ...]  # "NAME VALUE" for each adjustable setting, with its initial value

    def template(self) -> str:
        """Return the settings with their initial values."""
        return "\n".join([f"# {self.title}: one NAME VALUE on each line", *self.settings, ""])

    def validate(self) -> None:
        """Check the scenarios and the settings. Raises ExerciseError or ScenarioError."""
        super().validate()
        for each in self.settings:
            require(len(each.split(" ")) == 2, f"the setting {each!r} must be 'NAME VALUE'")
            checked_scenario(f"{self.text_of(self.case[0])}set {each}", f"the setting {each!r}")

    def _details(self) -> Iterator[str]:
        yield "The deployment, to which your settings are applied:"
        yield indented(self.setup)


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
    actions: tuple[str, ...]  # the actions that a submission may use
    faults: int = 3  # the most steps allowed; a step on a set of nodes counts once per node
    nodes: int = 0  # how many different nodes the steps may name; 0 for any number
    after: int = 0  # the earliest time of a step, in seconds
    violation: str = ""  # the check that must fail, or
    goal: str = ""  # the condition that must hold at the end
    seeds: tuple[int, ...] = (1,)  # the attack must succeed with one of them
    milestone: tuple[Milestone, ...] = ()
    hint: str  # for an attack that has reached all milestones
    points: float = 1

    def plan(self, secret: str) -> list[Planned]:
        """Return the only check."""
        return [Planned("the attack", 0, self.points)]

    def template(self) -> str:
        """Return comments that explain the format."""
        text = (
            f"# {self.title}: at most {self.faults} lines of the form 'at TIME ACTION',\n"
            f"# from {self.after}s on. Actions: {', '.join(self.actions)}.\n"
        )
        if "partition" in self.actions:
            text += "# A partition: at 5s partition {x,y} from {z}\n"
        return text

    def validate(self) -> None:
        """Check the scenario, safeguards and conditions. Raises ExerciseError or ScenarioError."""
        kind = KINDS[checked_scenario(self.scenario, "scenario").kind]
        for name in self.without:
            require(any(name == each.name for each in kind.safeguards), f"no safeguard {name!r}")
        require(bool(self.violation) != bool(self.goal), "either violation or goal is needed")
        require(bool(self.seeds), "at least one seed is needed")
        if self.violation:
            parse_condition(self.scenario, f"checks of {self.violation} > 0")
        else:
            parse_condition(self.scenario, self.goal)
        for milestone in self.milestone:
            parse_condition(self.scenario, milestone.condition)

    def _details(self) -> Iterator[str]:
        yield "Your steps are added to this scenario, and must do their harm before it ends:"
        yield indented(self.scenario)
        yield (
            f"You may use at most {self.faults} steps such as `at {self.after}s kill NODE`, none "
            f"before {self.after} s.\nA step such as `kill {{x,y}}` counts once for each node. "
            "The actions are:"
        )
        yield "\n".join(f"- {_describe_action(each)}" for each in self.actions)


def _describe_action(verb: str) -> str:
    if verb not in BY_VERB:  # a command, such as "n1:"
        return f"`{verb}`"
    return f"`{BY_VERB[verb].spec.syntax}` {BY_VERB[verb].description()}"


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
    points: float = 1


@dataclass(frozen=True, kw_only=True)
class Parameter:
    """A text that replaces ``$name`` or ``${name}`` in a scenario, and differs between students."""

    name: str
    values: tuple[str, ...]  # the first is for a student without a name


@dataclass(frozen=True, kw_only=True)
class Predict(Exercise):
    """Read a scenario, and predict what happens."""

    kind = "predict"

    scenario: str
    parameter: tuple[Parameter, ...] = ()
    question: tuple[Question, ...]
    student: str = ""  # for whom the parameters are drawn

    def for_student(self, student: str) -> Predict:
        """Return the exercise with the parameters of a student."""
        return replace(self, student=drawing_name(student)) if self.parameter else self

    def drawn_scenario(self, **fixed: str) -> str:
        """Return the scenario with the student's parameters, except for the ``fixed`` ones."""
        values = {}
        for each in self.parameter:
            number = derived_seed(self.student, self.name, each.name) if self.student else 0
            values[each.name] = each.values[number % len(each.values)]
        return Template(self.scenario).safe_substitute(values | fixed) if values else self.scenario

    def plan(self, secret: str) -> list[Planned]:
        """Return a check for each question."""
        return [Planned(each.name, 0, each.points) for each in self.question]

    def template(self) -> str:
        """Return the questions, each with a line for its answer."""
        parts = [f"# {self.title}\n# Replace the question mark after each name by your answer."]
        if self.student:
            parts.append(f"student {self.student}")
        for each in self.question:
            note = f" (within {each.tolerance:g})" if each.tolerance else ""
            note += f" ({', '.join(each.choices)})" if each.choices else ""
            parts.append(f"# {each.text}{note}\n{each.name} ?")
        return "\n\n".join(parts) + "\n"

    def validate(self) -> None:
        """Check the scenario and the measures. Raises ExerciseError or ScenarioError."""
        require(all(each.values for each in self.parameter), "a parameter has no values")
        checked_scenario(self.drawn_scenario(), "scenario")
        for parameter in self.parameter:
            for value in parameter.values:
                scenario = self.drawn_scenario(**{parameter.name: value})
                parse_scenario(scenario, f"scenario with {parameter.name} {value}")
        require(bool(self.question), "at least one [[question]] is needed")
        for each in self.question:
            require(each.tolerance >= 0, "a tolerance must not be negative")
            require(all(map(VALUE.fullmatch, each.choices)), "a choice must be one short word")
            for choice in each.choices:
                parse_condition(self.drawn_scenario(), f"{each.measure} == {choice}")
            if not each.choices:
                parse_condition(self.drawn_scenario(), f"{each.measure} >= 1{each.unit}")

    def _details(self) -> Iterator[str]:
        yield indented(self.drawn_scenario())
        yield "\n".join(f"- {each.text}" for each in self.question)


def indented(text: str) -> str:
    """Return a text as a code block of Markdown."""
    return "\n".join(f"    {line}".rstrip() for line in text.strip().splitlines())


def require(condition: bool, problem: str) -> None:
    """Raise ExerciseError unless a condition holds."""
    if not condition:
        raise ExerciseError(problem)
