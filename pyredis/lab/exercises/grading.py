"""The grader: an exercise and the text of a submission in, a verdict that is plain JSON out.

    grade(find_exercise("vote-rule"), source)["passed"]

It uses no processes, threads, clocks or terminal, so it also runs in a browser. Its work is limited
by counts of events, so a verdict does not depend on the speed of the machine. By default a
student's code runs in this process; ``load`` selects another place, such as ``isolation.py``.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from typing import Final, TypedDict

from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.exercises.model import (
    Attack,
    Case,
    CaseExercise,
    Configure,
    Exercise,
    ExerciseError,
    Predict,
    Question,
    Write,
    checked_scenario,
    parse_condition,
)
from pyredis.lab.exercises.rules import RULES, Replacement
from pyredis.lab.exercises.submission import LocalModule, Module, SubmissionError
from pyredis.lab.run.shrink import Shrinker
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.expect import check_condition
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render, show_time
from pyredis.lab.simulator import Runner
from pyredis.lab.story.format import Story
from pyredis.lab.story.recorder import record
from pyredis.lab.world.trace import Record, Trace
from pyredis.lab.world.world import US_PER_S

Loader = Callable[[str, str], AbstractContextManager[Module]]
"""Loads a student's code, given its source and file name, for the duration of a ``with`` block."""

_RUN_EVENTS_MAX: Final = 60_000  # about ten times as many as a usual run has
# The events of all runs that shrink one failure. An aimed scenario is nearly minimal already.
_SHRINK_AIMED_EVENTS: Final = 15_000
_SHRINK_RANDOM_EVENTS: Final = 40_000
_SHRINK_RUNS_MAX: Final = 40


class Check(TypedDict):
    """The result of one run, of one question, or of a function's boundary cases."""

    name: str
    seed: int  # 0 for the direct calls of a function
    passed: bool
    calls: int  # of the student's function by the servers


class Grade(TypedDict):
    """The verdict on one submission. Its texts have no control characters."""

    exercise: str
    passed: bool
    message: str  # what went wrong, or a summary
    hint: str  # where to look for the mistake
    checks: list[Check]  # of scenarios: up to the first that failed
    total: int  # how many checks the exercise has
    last_calls: list[str]  # of the student's function, before the failure
    scenario: str  # of the failed run, shrunk if possible; for an attack, of its last run
    seed: int  # of that run
    stories: list[Story]  # that run and, if there is one, the reference run


def load_locally(source: str, filename: str) -> AbstractContextManager[Module]:
    """Load a student's code in this process: the default ``Loader``."""
    return nullcontext(LocalModule(source, filename))


def grade(
    exercise: Exercise,
    text: str,
    filename: str = "",
    *,
    secret: str = "",
    load: Loader = load_locally,
    explain: bool = True,
    on_check: Callable[[Check], object] = len,
) -> Grade:
    """Grade a submission. Whatever is wrong with it is reported in the result.

    Args:
        text: The content of the student's file, which ``filename`` names in messages.
        secret: Determines the seeds of the random cases.
        explain: Whether to shrink a failure and to record its stories.
        on_check: Called after each check, to show progress.

    Raises:
        ExerciseError: The exercise itself is faulty.
    """
    *_, verdict = grade_in_steps(
        exercise, text, filename, secret=secret, load=load, explain=explain, on_check=on_check
    )
    return verdict


def grade_in_steps(
    exercise: Exercise,
    text: str,
    filename: str = "",
    *,
    secret: str = "",
    load: Loader = load_locally,
    explain: bool = True,
    on_check: Callable[[Check], object] = len,
) -> Iterator[Grade]:
    """Like ``grade``, but yield the unfinished result after each case, and finally the verdict.

    An unfinished result has no message. Between two steps, other simulations may run.
    """
    grader = _Grader(exercise, filename or exercise.name + exercise.suffix, explain, on_check)
    try:
        if isinstance(exercise, Write):
            with load(text, grader.filename) as module:
                yield from grader.write(exercise, module, secret)
        elif isinstance(exercise, Configure):
            yield from grader.configure(exercise, text, secret)
        elif isinstance(exercise, Attack):
            grader.attack(exercise, text)
        else:
            assert isinstance(exercise, Predict)
            grader.predict(exercise, text)
    except SubmissionError as error:
        grader.fail(str(error))
    yield grader.result


def rejected(exercise: Exercise, message: str) -> Grade:
    """Return the verdict on a submission that has passed no check."""
    if isinstance(exercise, CaseExercise):
        total = len(_runs(exercise, "")) + (isinstance(exercise, Write) and bool(exercise.boundary))
    else:
        total = len(exercise.question) if isinstance(exercise, Predict) else 1
    return Grade(
        exercise=exercise.name,
        passed=False,
        message=printable(message),
        hint="",
        checks=[],
        total=total,
        last_calls=[],
        scenario="",
        seed=0,
        stories=[],
    )


def printable(text: str) -> str:
    """Escape line breaks and control characters, which could forge output on a terminal."""
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)


def _runs(exercise: CaseExercise, secret: str) -> list[tuple[Case, int]]:
    """Return each case with each of its seeds: first the aimed cases, then the random ones."""

    def derive(case: Case, number: int) -> int:
        text = "\0".join((secret, exercise.name, case.name, str(number)))
        return int.from_bytes(hashlib.sha256(text.encode("utf-8", "replace")).digest()[:4])

    aimed = [(case, seed) for case in exercise.case if not case.random for seed in case.seeds]
    return aimed + [(case, derive(case, n)) for case in exercise.case for n in range(case.random)]


def _limited_trace() -> Trace:
    """Return a trace that ends a run in which the servers exchange messages without pause."""

    def check(record: Record) -> None:
        if trace.count > _RUN_EVENTS_MAX:
            raise SubmissionError(
                f"The run was stopped at {record[0] / US_PER_S:.3f} s, after {_RUN_EVENTS_MAX:,} "
                "events: the servers repeat something without pause."
            )

    trace = Trace(on_record=check)
    return trace


def _lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the number and the words of each line that has more than a comment."""
    for number, line in enumerate(text.splitlines(), 1):
        if words := line.partition("#")[0].split():
            yield number, " ".join(words)


def _holds(run: Simulation, scenario: str, condition: str) -> bool:
    return not check_condition(parse_condition(scenario, condition), run)


def _describe(violation: Violation) -> str:
    what = "this did not hold" if violation.line else f"the check '{violation.kind}' failed"
    if violation.kind == "defect":
        what = "a server reached a state that should be impossible"
    return f"At {violation.time_us / US_PER_S:.3f} s {what}: {violation.text}"


class _Grader:
    """The grading of one submission. There is a public method for each kind of exercise."""

    def __init__(
        self, exercise: Exercise, filename: str, explain: bool, on_check: Callable[[Check], object]
    ) -> None:
        self.result = rejected(exercise, "")
        self.filename = filename
        self._explains = explain
        self._on_check = on_check

    def fail(self, message: str, hint: str = "") -> None:
        """Set the verdict to failed."""
        self.result.update({"passed": False, "message": printable(message)})
        self.result["hint"] = " ".join(hint.split())

    def _succeed(self, message: str) -> None:
        self.result.update({"passed": True, "message": printable(message)})

    def _add_check(self, name: str, seed: int, passed: bool, calls: int = 0) -> None:
        check = Check(name=name, seed=seed, passed=passed, calls=calls)
        self.result["checks"].append(check)
        self._on_check(check)

    def _fail_case(self, case: Case, text: str, outcome: Outcome) -> None:
        """Fail with a run's violation, and the comment of the failed expectation as the hint."""
        violation = outcome.violations[0]
        line = text.split("\n")[violation.line - 1] if violation.line else ""
        self.fail(_describe(violation), line.partition(" # ")[2] or case.hint)
        self.result.update({"scenario": render(outcome.scenario), "seed": outcome.seed})

    def _record(self, title: str, scenario: Scenario, seed: int, *without: str) -> None:
        if self._explains:
            runner, scenario = Runner(disabled=without), replace(scenario, title=title)
            self.result["stories"].append(record(scenario, seed, runner, _limited_trace()).story)

    def _values(self, text: str, names: Collection[str]) -> dict[str, tuple[int, str]]:
        """Parse lines of the form NAME VALUE. Return the line number and value for each name."""
        found: dict[str, tuple[int, str]] = {}
        for number, line in _lines(text):
            name, _, value = re.sub(r"^([\w-]+) ?[=:] ?", r"\1 ", line).partition(" ")
            if name not in names:
                raise self._error(
                    number, f"expected one of {', '.join(names)}, found {name[:40]!r}"
                )
            if name in found:
                raise self._error(number, f"{name} is given twice")
            if not re.fullmatch(r"[\w.-]{1,20}", value, re.ASCII):
                raise self._error(number, f"expected one word or number after {name}")
            found[name] = number, value
        return found

    def _error(self, line: int, problem: object) -> SubmissionError:
        """Return an error for a line of the submission, without the place in a scenario."""
        reason = re.sub(r"^scenario, line \d+: ", "", str(problem))
        return SubmissionError(f"{self.filename}, line {line}: {reason}")

    # Write

    def write(self, exercise: Write, module: Module, secret: str) -> Iterator[Grade]:
        """Run the cases with the student's function inside the servers."""
        name = exercise.function
        if name not in module.names:
            raise SubmissionError(f"{self.filename} does not define the function {name}")
        own = Replacement(module, [RULES[name]])
        for case, seed in _runs(exercise, secret):
            text, before = exercise.text_of(case), own.calls[name]
            scenario = parse_scenario(text, exercise.name)
            try:
                outcome = _run_with(own, scenario, seed)
            except SubmissionError:
                self._add_check(case.name, seed, False, own.calls[name] - before)
                raise
            calls = own.calls[name] - before
            if not calls and not case.random:
                raise ExerciseError(f"{exercise.name}: the case {case.name!r} never calls {name}")
            if outcome.succeeded or not self._is_fair(exercise, case, outcome):
                self._add_check(case.name, seed, True, calls)
                yield self.result
                continue
            self._add_check(case.name, seed, False, calls)
            yield self.result
            self._explain_function(exercise, case, own, outcome)
            return
        if not own.calls[name]:
            raise ExerciseError(f"{exercise.name}: no case calls {name}")
        runs = len(self.result["checks"])
        self._succeed(f"The servers called {name} {own.calls[name]:,} times in {runs} runs.")
        if exercise.boundary:
            self._check_boundaries(exercise, own)

    def _check_boundaries(self, exercise: Write, own: Replacement) -> None:
        """Call the function directly, and fail at the first claim that does not hold."""
        name, passed = exercise.function, False
        before = own.calls[name]
        try:
            for each in exercise.boundary:
                own.recent.clear()
                if not each.holds(name, partial(own.call, name)):
                    calls = " and ".join(own.recent)
                    self.fail(f"All runs passed, but a rare case is wrong: {calls}.", each.hint)
                    return
            passed = True
        finally:
            self._add_check("boundary cases", 0, passed, own.calls[name] - before)

    def _is_fair(self, exercise: Write, case: Case, failed: Outcome) -> bool:
        """Return whether a failure is the student's: the built-in rule passes the same run."""
        if exercise.variant or Runner().run(failed.scenario, failed.seed).succeeded:
            return True
        if case.random:  # an untested seed may ask for the impossible
            return False
        raise ExerciseError(
            f"{exercise.name}: the built-in rule fails the case {case.name!r} too; "
            "if that is intended, set variant = true"
        )

    def _explain_function(
        self, exercise: Write, case: Case, own: Replacement, outcome: Outcome
    ) -> None:
        """Report a failed run, shrunk and beside the run with the built-in rule if possible."""
        if self._explains and not exercise.variant:
            budget = _SHRINK_RANDOM_EVENTS if case.random else _SHRINK_AIMED_EVENTS
            outcome = _run_with(own, _shrink(own, outcome, budget), outcome.seed)
        self._fail_case(case, exercise.text_of(case), outcome)
        self.result["last_calls"] = list(map(printable, own.recent))
        with own.installed():
            self._record(f"Your {exercise.function}: {case.name}", outcome.scenario, outcome.seed)
        if not exercise.variant:
            self._record("The built-in rule", outcome.scenario, outcome.seed)

    # Configure

    def configure(self, exercise: Configure, text: str, secret: str) -> Iterator[Grade]:
        """Run the cases with the student's settings."""
        values = dict(each.split(" ", 1) for each in exercise.settings)
        first = exercise.text_of(exercise.case[0])
        for name, (number, value) in self._values(text, values).items():
            try:
                checked_scenario(f"{first}set {name} {value}", "scenario")
            except ScenarioError as error:
                raise self._error(number, error) from None
            values[name] = value
        settings = "".join(f"set {name} {value}\n" for name, value in values.items())
        for case, seed in _runs(exercise, secret):
            whole = exercise.text_of(case) + settings
            outcome = Runner().run(parse_scenario(whole, exercise.name), seed, _limited_trace())
            self._add_check(case.name, seed, outcome.succeeded)
            if not outcome.succeeded:
                self._fail_case(case, whole, outcome)
                self._record(f"Your settings: {case.name}", outcome.scenario, seed)
                return
            yield self.result
        self._succeed(f"The settings met the budget in all {self.result['total']} runs.")

    # Attack

    def attack(self, exercise: Attack, text: str) -> None:
        """Run the student's faults, until they do the harm with one of the seeds."""
        scenario = self._attack_scenario(exercise, text)
        closest = (-1, 0, "")  # the most milestones reached, with the seed and any violation
        for seed in exercise.seeds:
            harm, reached, other = _try_attack(exercise, scenario, seed, exercise.without)
            if harm:
                break
            closest = max(closest, (reached, seed, other), key=lambda each: each[0])
        if not harm:
            reached, seed, other = closest
            hints = [*(each.hint for each in exercise.milestone), exercise.hint]
            aim = f"'{exercise.goal}' did not hold at the end"
            aim = aim if exercise.goal else f"the check '{exercise.violation}' did not fail"
            self.fail(f"The attack did not succeed: {aim}. {other}".strip(), hints[reached])
        elif exercise.without and _try_attack(exercise, scenario, seed, ())[0]:
            self.fail(
                "These faults do the same harm with all safeguards enabled.",
                f"Find faults that {' and '.join(exercise.without)} would have made harmless.",
            )
        else:
            self._succeed(harm)
        self._add_check("the attack", seed, self.result["passed"])
        self.result.update({"scenario": render(scenario), "seed": seed})
        self._record("Your attack", scenario, seed, *exercise.without)
        if exercise.without:
            self._record("With all safeguards", scenario, seed)

    def _attack_scenario(self, exercise: Attack, text: str) -> Scenario:
        """Return the exercise's scenario with the student's steps, after checking them."""
        whole, lines = exercise.scenario.strip(), list(_lines(text))
        if not 0 < len(lines) <= exercise.faults:
            raise SubmissionError(
                f"{self.filename} must have 1 to {exercise.faults} steps, but has {len(lines)}"
            )
        end_us = parse_scenario(whole).end_us
        for number, line in lines:
            words = line.split()
            if len(words) < 3 or words[0] != "at" or words[2] not in exercise.actions:
                actions = ", ".join(exercise.actions)
                raise self._error(number, f"expected 'at TIME ACTION' with one of {actions}")
            whole += f"\n{line}"
            try:
                scenario = replace(parse_scenario(whole), source=exercise.name, end_us=end_us)
            except ScenarioError as error:
                raise self._error(number, error) from None
            step = max(scenario.steps, key=lambda each: each.line)
            if not exercise.after * US_PER_S <= step.time_us <= end_us:
                period = f"{exercise.after}s to {show_time(end_us)}"
                raise self._error(number, f"expected a time from {period}")
        return scenario

    # Predict

    def predict(self, exercise: Predict, text: str) -> None:
        """Run the scenario, and compare each answer with what happened."""
        answers = self._values(text.replace(" ?", " _"), [each.name for each in exercise.question])
        for each in exercise.question:
            number, value = answers.get(each.name, (0, "_"))
            if value == "_":
                raise SubmissionError(f"{self.filename} has no answer for {each.name}")
            if each.choices and value not in each.choices:
                raise self._error(number, f"expected one of {', '.join(each.choices)}")
            if not each.choices and not re.fullmatch(rf"\d{{1,9}}(\.\d+)?({each.unit})?", value):
                raise self._error(number, f"expected a number after {each.name}")
        scenario = parse_scenario(exercise.scenario, exercise.name)
        wrong = []
        with Runner().simulation(scenario, 1) as run:
            if violations := run.run().violations:
                raise ExerciseError(f"{exercise.name}: the scenario fails at {violations[0]}")
            for each in exercise.question:
                mistake = _judge_answer(run, exercise, each, answers[each.name][1])
                self._add_check(each.name, 1, mistake is None)
                wrong += [mistake] if mistake else []
        if wrong:
            self.fail(" ".join(text for text, _ in wrong), " ".join(hint for _, hint in wrong))
        else:
            self._succeed("All predictions are right.")
            self._record(exercise.title, scenario, 1)  # not earlier: the story has the answers


def _run_with(own: Replacement, scenario: Scenario, seed: int) -> Outcome:
    own.recent.clear()
    with own.installed():
        return Runner().run(scenario, seed, _limited_trace())


def _shrink(own: Replacement, failed: Outcome, events_max: int) -> Scenario:
    """Return a smaller scenario that the function fails in the same way.

    The built-in rule must still pass it. Otherwise the faults would simply be removed: "b is
    promoted" also fails if the primary never crashes.
    """
    seed, events = failed.seed, 0

    def run(scenario: Scenario) -> Outcome:
        nonlocal events
        if scenario == failed.scenario:
            return failed
        if events < events_max:
            # The verdict is known, so a candidate that cannot run is only a step not taken.
            with suppress(SubmissionError, Exception):
                outcome = _run_with(own, scenario, seed)
                events += outcome.counters["events"] * (1 if outcome.succeeded else 2)
                if outcome.succeeded or Runner().run(scenario, seed).succeeded:
                    return outcome
        return Outcome(seed, scenario)

    return Shrinker(failed.scenario, seed, run, _SHRINK_RUNS_MAX).shrink()


def _try_attack(
    exercise: Attack, scenario: Scenario, seed: int, without: tuple[str, ...]
) -> tuple[str, int, str]:
    """Run an attack. Return the harm or "", the milestones reached, and any other violation."""
    with Runner(disabled=without).simulation(scenario, seed, _limited_trace()) as run:
        outcome = run.run()
        found = _describe(outcome.violations[0]) if outcome.violations else ""
        if found and outcome.violations[0].kind == exercise.violation:
            return found, 0, ""
        if exercise.goal and _holds(run, exercise.scenario, exercise.goal):
            return f"The attack reached its goal: {exercise.goal}.", 0, ""
        reached = [_holds(run, exercise.scenario, each.condition) for each in exercise.milestone]
        return "", [*reached, False].index(False), found


def _judge_answer(
    run: Simulation, exercise: Predict, question: Question, answer: str
) -> tuple[str, str] | None:
    """Return a message and a hint for a wrong answer, and None for a right one."""

    def holds(operator: str, value: object) -> bool:
        return _holds(run, exercise.scenario, f"{question.measure} {operator} {value}")

    if question.choices:
        return None if holds("==", answer) else (f"{question.name} is not {answer}.", question.hint)
    number, unit = float(answer.removesuffix(question.unit)), question.unit

    def bound(offset: float) -> str:
        return f"{max(0, number + offset):f}".rstrip("0").rstrip(".") + unit

    if not holds("<=", bound(question.tolerance)):
        return f"{question.name}: {answer} is too low.", question.hint
    if not holds(">=", bound(-question.tolerance)):
        return f"{question.name}: {answer} is too high.", question.too_high or question.hint
    return None
