"""The grader: it takes an exercise and the text of a submission, and returns a JSON verdict.

    grade(find_exercise("vote-rule"), source)["points"]

It uses no processes, threads, clocks or terminal, so it also runs in a browser. Its work is limited
by counts of events, so a verdict does not depend on the speed of the machine. By default a
student's code runs in this process; ``load`` selects another place, such as ``isolation.py``.

Each kind of exercise has a *marker*: a generator that enters the result of each check into a
``Sheet``, and yields after each check. This module has the markers of exercises with text answers.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any, Final, NamedTuple, Unpack

from pyredis.course.exercises import typed
from pyredis.course.exercises.algorithms.exercise import mark_algorithm
from pyredis.course.exercises.clients.runs import mark_client
from pyredis.course.exercises.functions import mark_function
from pyredis.course.exercises.marks import (
    Feedback,
    Grade,
    Options,
    Sheet,
    describe,
    failure_of,
    limited_trace,
)
from pyredis.course.exercises.model import (
    Attack,
    Configure,
    Exercise,
    ExerciseError,
    Predict,
    Question,
    checked_scenario,
    parse_condition,
)
from pyredis.course.exercises.submission import SubmissionError
from pyredis.course.settling import SettlingRun, including
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.actions.targets import Primary
from pyredis.lab.scenario.expect import check_condition
from pyredis.lab.scenario.model import Scenario, ScenarioError, Step
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.tokenizer import show_time
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.world.world import US_PER_S

_PREDICTION_SEED: Final = 1


def grade(exercise: Exercise, text: str, filename: str = "", **options: Unpack[Options]) -> Grade:
    """Grade the text of a student's file. Whatever is wrong with it is reported in the result.

    The other arguments are those of ``Sheet``. Raises ExerciseError if the exercise is faulty.
    """
    *_, verdict = grade_in_steps(exercise, text, filename, **options)
    return verdict


def grade_in_steps(
    exercise: Exercise, text: str, filename: str = "", **options: Unpack[Options]
) -> Iterator[Grade]:
    """Like ``grade``, but yield the unfinished result after each check, and finally the verdict.

    An unfinished result has no message. Between two steps, other simulations may run.
    """
    sheet = Sheet(exercise, filename, **options)
    problem = ""
    try:
        for _ in _MARKERS[exercise.kind](exercise, text, sheet):
            yield sheet.result
    except typed.UnclearError as error:
        problem = str(error)
        sheet.set_aside()
    except SubmissionError as error:
        problem = str(error)
    yield sheet.close(problem)


def not_graded(exercise: Exercise, reason: str) -> Grade:
    """Return the verdict on a submission that gets no mark."""
    sheet = Sheet(exercise)
    sheet.set_aside()
    return sheet.close(reason)


# Answers that are text


def _holds(run: Simulation, scenario: str, condition: str) -> bool:
    return not check_condition(parse_condition(scenario, condition), run)


# Configure


def _mark_settings(exercise: Configure, text: str, sheet: Sheet) -> Iterator[None]:
    """Run the cases with the student's settings."""
    values = dict(each.split(" ", 1) for each in exercise.settings)
    first = exercise.text_of(exercise.case[0])
    for name, given in typed.values_of(text, sheet.filename, values).items():
        value = typed.setting(name, given)
        try:
            checked_scenario(f"{first}set {name} {value}", "scenario")
        except ScenarioError as error:
            raise given.unclear(error.problem) from None
        values[name] = value
    settings = "".join(f"set {name} {value}\n" for name, value in values.items())
    for case, seed in exercise.runs(sheet.secret):
        whole = exercise.text_of(case) + settings
        try:
            outcome = Runner().run(parse_scenario(whole, exercise.name), seed, limited_trace())
        except SubmissionError as error:
            sheet.add(str(error))
        else:
            problem, hint = failure_of(outcome, whole, case.hint)
            sheet.add(problem, hint)
            if not outcome.succeeded and not sheet.result["scenario"]:
                sheet.set_scenario(outcome.scenario, seed)
                sheet.record(f"Your settings: {case.name}", outcome.scenario, seed)
        yield
    if not sheet.failed_checks:
        sheet.conclude(f"The settings met the budget in all {sheet.result['total']} runs.")


# Attack


class _Attempt(NamedTuple):
    """One run of an attack."""

    scenario: Scenario  # with the time at which the run has ended
    seed: int
    harm: str = ""  # a sentence if the attack has succeeded
    milestones: int = 0  # for a failed attack, the milestones reached before the first missed one
    other_violation: str = ""  # a sentence if a check has failed that was not the target


def _mark_attack(exercise: Attack, text: str, sheet: Sheet) -> Iterator[None]:
    """Run the student's faults, until they do the harm with one of the seeds."""
    attempt = _best_attempt(exercise, _attack_scenario(sheet, exercise, text))
    scenario, seed = attempt.scenario, attempt.seed
    if not attempt.harm:
        problem, hint = _explain_miss(exercise, attempt)
        sheet.add(problem, hint)
    elif exercise.without and _try_attack(exercise, scenario, seed, without=()).harm:
        sheet.add(
            "These faults do the same harm with all safeguards enabled.",
            f"Find faults that {' and '.join(exercise.without)} would have made harmless.",
        )
    else:
        sheet.add()
        sheet.conclude(attempt.harm)
    sheet.set_scenario(scenario, seed)
    yield
    sheet.record("Your attack", scenario, seed, exercise.without)
    if exercise.without:
        sheet.record("With all safeguards", scenario, seed)


def _attack_scenario(sheet: Sheet, exercise: Attack, text: str) -> Scenario:
    """Return the exercise's scenario with the student's steps, after checking them."""
    whole = exercise.scenario.strip()
    lines = list(typed.lines_of(text, sheet.filename))
    if not 0 < len(lines) <= exercise.faults:
        raise SubmissionError(
            f"{sheet.filename} must have 1 to {exercise.faults} steps, but has {len(lines)}"
        )
    scenario = parse_scenario(whole)
    end_us = scenario.end_us
    form = f"expected 'at TIME ACTION' with one of {', '.join(exercise.actions)}"
    for given in lines:
        if not given.text.lower().startswith("at "):
            raise given.unclear(form)
        whole += f"\n{given.text}"
        try:
            scenario = replace(parse_scenario(whole), source=exercise.name, end_us=end_us)
        except ScenarioError as error:
            raise given.unclear(error.problem) from None
        step = max(scenario.steps, key=lambda each: each.line)
        if step.action.spec.verb not in exercise.actions:
            raise given.unclear(form)
        if not exercise.after * US_PER_S <= step.time_us <= end_us:
            period = f"{exercise.after}s to {show_time(end_us)}"
            raise SubmissionError(f"{given.place}: expected a time from {period}")
    given_lines = exercise.scenario.strip().count("\n") + 1
    # The parser has made a step for each node of a set.
    steps = [each for each in scenario.steps if each.line > given_lines]
    _check_budget(sheet, exercise, scenario, steps)
    return including(scenario, steps)


def _check_budget(sheet: Sheet, exercise: Attack, scenario: Scenario, steps: list[Step]) -> None:
    """Raise SubmissionError if an attack has too many steps, or touches too many servers."""
    if len(steps) > exercise.faults:
        raise SubmissionError(
            f"{sheet.filename} may have {exercise.faults} steps, but has {len(steps)}: "
            "a step on a set counts once for each node"
        )
    # "primary" counts as a node of its own, since it can be another one in each step.
    hosts = [host for each in steps for host in each.action.hosts()]
    primaries = [host for host in hosts if isinstance(host, Primary)]
    nodes = len(set(hosts).intersection(scenario.servers)) + len(primaries)
    if 0 < exercise.nodes < nodes:
        raise SubmissionError(
            f"{sheet.filename} may touch {exercise.nodes} of the servers, but can touch {nodes}"
        )


def _best_attempt(exercise: Attack, scenario: Scenario) -> _Attempt:
    """Return the first run that does the harm, or else the one that comes closest."""
    misses = []
    for seed in exercise.seeds:
        attempt = _try_attack(exercise, scenario, seed, exercise.without)
        if attempt.harm:
            return attempt
        misses.append(attempt)
    return max(misses, key=lambda miss: miss.milestones)


def _try_attack(
    exercise: Attack, scenario: Scenario, seed: int, without: tuple[str, ...]
) -> _Attempt:
    """Run an attack once, without these safeguards."""
    with Runner(disabled=without).patches(scenario):
        run = SettlingRun(scenario, seed, limited_trace(), KINDS[scenario.kind])
        violations = run.run().violations
        tried = _Attempt(run.outcome.scenario, seed)
        violation = describe(violations[0]) if violations else ""
        if violations and violations[0].kind == exercise.violation:
            return tried._replace(harm=violation)
        for reached, milestone in enumerate(exercise.milestone):
            if not _holds(run, exercise.scenario, milestone.condition):
                return tried._replace(milestones=reached, other_violation=violation)
        if exercise.goal and _holds(run, exercise.scenario, exercise.goal):
            return tried._replace(harm=f"The attack reached its goal: {exercise.goal}.")
        return tried._replace(milestones=len(exercise.milestone), other_violation=violation)


def _explain_miss(exercise: Attack, attempt: _Attempt) -> Feedback:
    if exercise.goal:
        conditions = [exercise.goal] + [each.condition for each in exercise.milestone]
        reason = f"'{' and '.join(conditions)}' did not hold at the end"
    else:
        reason = f"the check '{exercise.violation}' did not fail"
    problem = f"The attack did not succeed: {reason}. {attempt.other_violation}".strip()
    ahead = exercise.milestone[attempt.milestones :]
    return Feedback(problem, ahead[0].hint if ahead else exercise.hint)


# Predict


class _Prediction(NamedTuple):
    """A student's answers, compared with the run of one task."""

    task: Predict
    feedback: list[Feedback]  # for each question

    @property
    def right(self) -> list[bool]:
        return [not each.message for each in self.feedback]


def _mark_prediction(exercise: Predict, text: str, sheet: Sheet) -> Iterator[None]:
    """Run the scenario, and compare each answer with what happened."""
    students, text = typed.split_student(text, sheet.filename)
    tasks = _tasks_of(exercise, students, sheet.filename)
    given = typed.values_of(text, sheet.filename, [each.name for each in exercise.question])
    if not given:
        raise typed.UnclearError(
            f"{sheet.filename} has no answers. Write each in the place of the question mark, as in "
            f"'{exercise.question[0].name} ANSWER'; what follows a # is a comment."
        )
    readings = [_compare(task, given, sheet) for task in tasks]
    task, feedback = next((each for each in readings if all(each.right)), readings[0])
    if readings[0].right != readings[-1].right and any(each.message for each in feedback):
        raise typed.UnclearError(
            f"{sheet.filename}: the marks depend on how the name is read. Write the line as "
            f"'student {task.student}', and check that you have answered that task."
        )
    for problem, hint in feedback:
        sheet.add(problem, hint)
    yield
    if wrong := sheet.failed_checks:
        messages = [check["message"] for check in wrong]
        if task.student:
            messages.append(f"This is the task of {task.student}.")
        sheet.conclude(" ".join(messages), " ".join(check["hint"] for check in wrong))
    else:
        # A lecturer sees the spelling, since it might have been chosen to draw a friend's task.
        is_respelled = exercise.student not in ("", task.student)
        whose = f" This is the task of {task.student}." if is_respelled else ""
        sheet.conclude(f"All predictions are right.{whose}")
        # The story has the answers, so only a student who has found them gets it.
        scenario = parse_scenario(task.drawn_scenario(), task.name)
        sheet.record(task.title, scenario, _PREDICTION_SEED)


def _tasks_of(exercise: Predict, students: list[str], filename: str) -> list[Predict]:
    """Return the tasks that a file with these names may answer. Raises UnclearError."""
    if not students or not exercise.parameter:
        return [exercise]
    owner = exercise.student
    allowed = [each for each in students if not owner or typed.is_same_student(each, owner)]
    if not allowed:
        raise typed.UnclearError(f"{filename} answers the task of {students[0]}, not of {owner}")
    return [replace(exercise, student=each) for each in allowed]


def _compare(task: Predict, given: dict[str, typed.Line], sheet: Sheet) -> _Prediction:
    feedback = []
    scenario = parse_scenario(task.drawn_scenario(), task.name)
    with Runner().simulation(scenario, _PREDICTION_SEED) as run:
        if violations := run.run().violations:
            raise ExerciseError(f"{task.name}: the scenario fails at {violations[0]}")
        for question in task.question:
            _check_answerable(run, task, question)
            if question.name not in given:
                feedback.append(Feedback(f"{sheet.filename} has no answer for {question.name}."))
                continue
            try:
                answer = typed.answer_to(question, given[question.name])
            except typed.UnclearError as error:
                sheet.set_aside()
                feedback.append(Feedback(str(error)))
            else:
                feedback.append(_judge_answer(run, task, question, answer))
    return _Prediction(task, feedback)


def _check_answerable(run: Simulation, exercise: Predict, question: Question) -> None:
    """Raise ExerciseError if no valid answer to a question is right."""
    if question.choices:
        wanted = "one of the choices"
        conditions = [f"{question.measure} == {choice}" for choice in question.choices]
    else:
        wanted = "a number of at least 0"
        conditions = [f"{question.measure} >= 0{question.unit}"]
    if not any(_holds(run, exercise.drawn_scenario(), each) for each in conditions):
        raise ExerciseError(f"{exercise.name}: '{question.measure}' does not yield {wanted}")


def _judge_answer(run: Simulation, exercise: Predict, question: Question, answer: str) -> Feedback:
    """Compare a valid answer with the finished run."""

    def holds(operator: str, value: str) -> bool:
        return _holds(run, exercise.drawn_scenario(), f"{question.measure} {operator} {value}")

    if question.choices:
        if holds("==", answer):
            return Feedback()
        return Feedback(f"{question.name} is not {answer}.", question.hint)
    number = float(answer)
    highest = number + question.tolerance
    lowest = max(0, number - question.tolerance)
    if not holds("<=", _decimal(highest) + question.unit):
        return Feedback(f"{question.name}: {answer} is too low.", question.hint)
    if not holds(">=", _decimal(lowest) + question.unit):
        hint = question.too_high or question.hint
        return Feedback(f"{question.name}: {answer} is too high.", hint)
    return Feedback()


def _decimal(number: float) -> str:
    """Format a number for a condition: without an exponent, and without trailing zeros."""
    return f"{number:f}".rstrip("0").rstrip(".")


_MARKERS: Final[dict[str, Callable[[Any, str, Sheet], Iterator[None]]]] = {
    "predict": _mark_prediction,
    "attack": _mark_attack,
    "configure": _mark_settings,
    "write": mark_function,
    "client": mark_client,
    "monitor": mark_algorithm,
    "raft": mark_algorithm,
}
