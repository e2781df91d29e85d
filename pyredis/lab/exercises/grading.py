"""The grader: an exercise and the text of a submission in, a verdict that is plain JSON out.

    grade(find_exercise("vote-rule"), source)["points"]

It uses no processes, threads, clocks or terminal, so it also runs in a browser. Its work is limited
by counts of events, so a verdict does not depend on the speed of the machine. By default a
student's code runs in this process; ``load`` selects another place, such as ``isolation.py``.

Each kind of exercise has a *marker*: a generator that enters the result of each check into a
``Sheet``, and yields after it. Those of the kinds whose answers are text are in this module.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from typing import Any, Final

from pyredis.lab.exercises.algorithms.exercise import mark_algorithm
from pyredis.lab.exercises.clients.runs import mark_client
from pyredis.lab.exercises.functions import mark_function
from pyredis.lab.exercises.marks import Grade, Sheet, describe, failure_of, limited_trace
from pyredis.lab.exercises.model import (
    VALUE,
    Attack,
    Configure,
    Exercise,
    ExerciseError,
    Predict,
    Question,
    checked_scenario,
    parse_condition,
)
from pyredis.lab.exercises.submission import SubmissionError
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.expect import check_condition
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.scenario.tokenizer import show_time
from pyredis.lab.simulator import Runner
from pyredis.lab.world.world import US_PER_S

_STUDENT_LINE: Final = re.compile(r"^student +(\S.*)", re.MULTILINE)


def grade(exercise: Exercise, text: str, filename: str = "", **options: Any) -> Grade:
    """Grade the text of a student's file. Whatever is wrong with it is reported in the result.

    The other arguments are those of ``Sheet``. Raises ExerciseError if the exercise is faulty.
    """
    *_, verdict = grade_in_steps(exercise, text, filename, **options)
    return verdict


def grade_in_steps(
    exercise: Exercise, text: str, filename: str = "", **options: Any
) -> Iterator[Grade]:
    """Like ``grade``, but yield the unfinished result after each check, and finally the verdict.

    An unfinished result has no message. Between two steps, other simulations may run.
    """
    sheet, problem = Sheet(exercise, filename, **options), ""
    try:
        for _ in _MARKERS[exercise.kind](exercise, text, sheet):
            yield sheet.result
    except SubmissionError as error:
        problem = str(error)
    yield sheet.close(problem)


def rejected(exercise: Exercise, message: str) -> Grade:
    """Return the verdict on a submission that has passed no check."""
    return Sheet(exercise).close(message)


def _lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the number and the words of each line that has more than a comment."""
    for number, line in enumerate(text.splitlines(), 1):
        if words := line.partition("#")[0].split():
            yield number, " ".join(words)


def _holds(run: Simulation, scenario: str, condition: str) -> bool:
    return not check_condition(parse_condition(scenario, condition), run)


def _values(sheet: Sheet, text: str, names: Collection[str]) -> dict[str, tuple[int, str]]:
    """Parse lines of the form NAME VALUE. Return the line number and value for each name."""
    found: dict[str, tuple[int, str]] = {}
    for number, line in _lines(text):
        name, _, value = re.sub(r"^([\w-]+) ?[=:] ?", r"\1 ", line).partition(" ")
        if name not in names:
            raise _error(sheet, number, f"expected one of {', '.join(names)}, found {name[:40]!r}")
        if name in found:
            raise _error(sheet, number, f"{name} is given twice")
        if not VALUE.fullmatch(value):
            raise _error(sheet, number, f"expected one word or number after {name}")
        found[name] = number, value
    return found


def _error(sheet: Sheet, line: int, problem: object) -> SubmissionError:
    """Return an error for a line of the submission, without the place in a scenario."""
    reason = re.sub(r"^scenario, line \d+: ", "", str(problem))
    return SubmissionError(f"{sheet.filename}, line {line}: {reason}")


# Configure


def _mark_settings(exercise: Configure, text: str, sheet: Sheet) -> Iterator[None]:
    """Run the cases with the student's settings."""
    values = dict(each.split(" ", 1) for each in exercise.settings)
    first = exercise.text_of(exercise.case[0])
    for name, (number, value) in _values(sheet, text, values).items():
        try:
            checked_scenario(f"{first}set {name} {value}", "scenario")
        except ScenarioError as error:
            raise _error(sheet, number, error) from None
        values[name] = value
    settings = "".join(f"set {name} {value}\n" for name, value in values.items())
    for case, seed in exercise.runs(sheet.secret):
        whole = exercise.text_of(case) + settings
        try:
            outcome = Runner().run(parse_scenario(whole, exercise.name), seed, limited_trace())
        except SubmissionError as error:
            sheet.add(str(error))
        else:
            sheet.add(*failure_of(outcome, whole, case.hint))
            if not outcome.succeeded and not sheet.result["scenario"]:
                sheet.result.update({"scenario": render(outcome.scenario), "seed": seed})
                sheet.record(f"Your settings: {case.name}", outcome.scenario, seed)
        yield
    if all(check["passed"] for check in sheet.result["checks"]):
        sheet.conclude(f"The settings met the budget in all {sheet.result['total']} runs.")


# Attack


def _mark_attack(exercise: Attack, text: str, sheet: Sheet) -> Iterator[None]:
    """Run the student's faults, until they do the harm with one of the seeds."""
    scenario = _attack_scenario(sheet, exercise, text)
    closest = (-1, 0, "")  # the most milestones reached, with the seed and any violation
    for seed in exercise.seeds:
        harm, reached, other = _try_attack(exercise, scenario, seed, exercise.without)
        if harm:
            break
        closest = max(closest, (reached, seed, other), key=lambda each: each[0])
    if not harm:
        reached, seed, other = closest
        hints = [*(each.hint for each in exercise.milestone), exercise.hint]
        conditions = [exercise.goal, *(each.condition for each in exercise.milestone)]
        aim = f"'{' and '.join(conditions)}' did not hold at the end"
        aim = aim if exercise.goal else f"the check '{exercise.violation}' did not fail"
        sheet.add(f"The attack did not succeed: {aim}. {other}".strip(), hints[reached])
    elif exercise.without and _try_attack(exercise, scenario, seed, ())[0]:
        sheet.add(
            "These faults do the same harm with all safeguards enabled.",
            f"Find faults that {' and '.join(exercise.without)} would have made harmless.",
        )
    else:
        sheet.add()
        sheet.conclude(harm)
    sheet.result.update({"scenario": render(scenario), "seed": seed})
    yield
    sheet.record("Your attack", scenario, seed, *exercise.without)
    if exercise.without:
        sheet.record("With all safeguards", scenario, seed)


def _attack_scenario(sheet: Sheet, exercise: Attack, text: str) -> Scenario:
    """Return the exercise's scenario with the student's steps, after checking them."""
    whole, lines = exercise.scenario.strip(), list(_lines(text))
    if not 0 < len(lines) <= exercise.faults:
        raise SubmissionError(
            f"{sheet.filename} must have 1 to {exercise.faults} steps, but has {len(lines)}"
        )
    end_us = parse_scenario(whole).end_us
    for number, line in lines:
        words = line.split()
        if len(words) < 3 or words[0] != "at" or words[2] not in exercise.actions:
            actions = ", ".join(exercise.actions)
            raise _error(sheet, number, f"expected 'at TIME ACTION' with one of {actions}")
        whole += f"\n{line}"
        try:
            scenario = replace(parse_scenario(whole), source=exercise.name, end_us=end_us)
        except ScenarioError as error:
            raise _error(sheet, number, error) from None
        step = max(scenario.steps, key=lambda each: each.line)
        if not exercise.after * US_PER_S <= step.time_us <= end_us:
            period = f"{exercise.after}s to {show_time(end_us)}"
            raise _error(sheet, number, f"expected a time from {period}")
    # The parser has made a step for each node of a set.
    given = exercise.scenario.strip().count("\n") + 1
    steps = [each for each in scenario.steps if each.line > given]
    if len(steps) > exercise.faults:
        raise SubmissionError(
            f"{sheet.filename} may have {exercise.faults} steps, but has {len(steps)}: "
            "a step on a set counts once for each node"
        )
    # "primary" counts as a node of its own, since it can be another one in each step.
    words = [word for each in steps for word in ",".join(each.words[1:]).split(",")]
    nodes = len({*words} & {*scenario.servers}) + sum(each.startswith("primary") for each in words)
    if 0 < exercise.nodes < nodes:
        raise SubmissionError(
            f"{sheet.filename} may touch {exercise.nodes} of the servers, but can touch {nodes}"
        )
    return scenario


def _try_attack(
    exercise: Attack, scenario: Scenario, seed: int, without: tuple[str, ...]
) -> tuple[str, int, str]:
    """Run an attack. Return the harm or "", the milestones reached, and any other violation."""
    with Runner(disabled=without).simulation(scenario, seed, limited_trace()) as run:
        outcome = run.run()
        found = describe(outcome.violations[0]) if outcome.violations else ""
        if found and outcome.violations[0].kind == exercise.violation:
            return found, 0, ""
        reached = [_holds(run, exercise.scenario, each.condition) for each in exercise.milestone]
        if exercise.goal and all(reached) and _holds(run, exercise.scenario, exercise.goal):
            return f"The attack reached its goal: {exercise.goal}.", 0, ""
        return "", [*reached, False].index(False), found


# Predict


def _mark_prediction(exercise: Predict, text: str, sheet: Sheet) -> Iterator[None]:
    """Run the scenario, and compare each answer with what happened."""
    if line := _STUDENT_LINE.search(text):
        named, text = exercise.for_student(line[1]), text.replace(line[0], "", 1)
        if exercise.student not in ("", named.student):
            raise SubmissionError(
                f"{sheet.filename} answers the task of {named.student}, not of {exercise.student}"
            )
        exercise = named
    answers = _values(sheet, text.replace(" ?", " _"), [each.name for each in exercise.question])
    scenario = parse_scenario(drawn := exercise.drawn_scenario(), exercise.name)
    with Runner().simulation(scenario, 1) as run:
        if violations := run.run().violations:
            raise ExerciseError(f"{exercise.name}: the scenario fails at {violations[0]}")
        for each in exercise.question:
            answerable = [f"== {choice}" for choice in each.choices] or [f">= 0{each.unit}"]
            if not any(_holds(run, drawn, f"{each.measure} {rest}") for rest in answerable):
                wanted = "one of the choices" if each.choices else "a number of at least 0"
                raise ExerciseError(f"{exercise.name}: '{each.measure}' does not yield {wanted}")
            number, value = answers.get(each.name, (0, "_"))
            if value == "_":
                sheet.add(f"{sheet.filename} has no answer for {each.name}.")
            elif each.choices and value not in each.choices:
                sheet.add(str(_error(sheet, number, f"expected one of {', '.join(each.choices)}.")))
            elif each.choices or re.fullmatch(rf"\d{{1,9}}(\.\d+)?({each.unit})?", value):
                sheet.add(*_judge_answer(run, exercise, each, value))
            else:
                sheet.add(str(_error(sheet, number, f"expected a number after {each.name}.")))
    yield
    if wrong := [each for each in sheet.result["checks"] if not each["passed"]]:
        messages, hints = [each["message"] for each in wrong], [each["hint"] for each in wrong]
        sheet.conclude(" ".join(messages), " ".join(hints))
    else:
        sheet.conclude("All predictions are right.")
        sheet.record(exercise.title, scenario, 1)  # not earlier: the story has the answers


def _judge_answer(
    run: Simulation, exercise: Predict, question: Question, answer: str
) -> tuple[str, str]:
    """Return the problem of an answer, or "" if it is right, and a hint."""

    def holds(operator: str, value: object) -> bool:
        return _holds(run, exercise.drawn_scenario(), f"{question.measure} {operator} {value}")

    if question.choices:
        return "" if holds("==", answer) else f"{question.name} is not {answer}.", question.hint
    number, unit = float(answer.removesuffix(question.unit)), question.unit

    def bound(offset: float) -> str:
        return f"{max(0, number + offset):f}".rstrip("0").rstrip(".") + unit

    if not holds("<=", bound(question.tolerance)):
        return f"{question.name}: {answer} is too low.", question.hint
    if not holds(">=", bound(-question.tolerance)):
        return f"{question.name}: {answer} is too high.", question.too_high or question.hint
    return "", ""


_MARKERS: Final[dict[str, Callable[[Any, str, Sheet], Iterator[None]]]] = {
    "predict": _mark_prediction,
    "attack": _mark_attack,
    "configure": _mark_settings,
    "write": mark_function,
    "client": mark_client,
    "monitor": mark_algorithm,
    "raft": mark_algorithm,
}
