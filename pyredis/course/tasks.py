"""Judging a student's lines for a task."""

import re
from collections.abc import Sequence
from typing import Final, TypedDict

from pyredis.course.document import CourseError, Document, Task, with_lines
from pyredis.course.experiments import PAGE_SEED, prepare, scenario_text
from pyredis.course.feedback import describe_failure
from pyredis.course.frames import frame_at, why_untrue
from pyredis.course.settling import SETTLING_MAX_US, SettlingRun, including
from pyredis.lab.quantities import TIME_UNITS, fold
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.tokenizer import parse_time, show_time, without_comment
from pyredis.lab.story.format import Story
from pyredis.lab.story.recorder import record_run
from pyredis.lab.wording import counted
from pyredis.lab.world.world import US_PER_S

_LATE_MAX_US: Final = 60 * US_PER_S  # how long after the scenario's end a student's step may come
_TOKEN: Final = re.compile(
    rf"(?P<time>[\d.,]+\s*(?:{'|'.join(TIME_UNITS)})\b)|->|(?:(?!->)[\w.,-])+|\S"
)


class Attempt(TypedDict):
    """The verdict on a student's lines for a task."""

    is_solved: bool
    problem: str  # the goal that was missed, or why the lines were not run; "" if solved
    story: Story | None  # None if the lines were not run
    is_prolonged: bool  # whether the run has gone on after the scenario's ``end``


def attempt(document: Document, task: Task, lines: Sequence[str], seed: int = PAGE_SEED) -> Attempt:
    """Run the base of a task with a student's lines until it has settled, and check the goals."""
    lines = [" ".join(words) for line in lines if (words := without_comment(line).split())]
    if not all(is_allowed(task, line) for line in lines):
        allowed = " or ".join(f"'{each.replace('*', '...')}'" for each in task["allowed"])
        return _not_run(f"in this task a line must begin with {allowed}")
    if task["lines_max"] is not None and len(lines) > task["lines_max"]:
        return _not_run(f"in this task you can add only {counted(task['lines_max'], 'line')}")
    base = scenario_text(document, task["base"], with_expectations=False)
    source = with_lines(base, lines)
    goals = document["experiments"][task["experiment"]]["expectations"]
    try:
        scenario, runner = prepare(document, task["experiment"], "\n".join([*source, *goals]))
    except CourseError as error:
        # Without any line, a goal can name a client that the student is to add.
        return _not_run(error.problem if lines else "add a line to the scenario")
    steps = [step for step in scenario.steps if step.line > base.count("\n")]
    if any(step.time_us < task["after_us"] for step in steps):
        return _not_run(f"in this task a step must come at {show_time(task['after_us'])} or later")
    latest_us = scenario.end_us + _LATE_MAX_US
    if any(step.time_us > latest_us for step in steps):
        return _not_run(f"in this task the last step must come by {show_time(latest_us)}")

    with runner.patches(scenario):
        extended = including(scenario, steps)
        run = SettlingRun(extended, seed, kind=runner.kind, keeps_going=True)
        problem, story = _judge(task, run)
        if story["end"] >= extended.end_us + SETTLING_MAX_US:
            # The group never settles, for example under a constant lag. Unless the wait has
            # changed the verdict, the student gets the run that ends on time.
            short_run = Simulation(extended, seed, kind=runner.kind, keeps_going=True)
            short_problem, short_story = _judge(task, short_run)
            if bool(short_problem) == bool(problem):
                problem, story = short_problem, short_story
    story["without"] = list(runner.disabled)
    return {
        "is_solved": not problem,
        "problem": problem,
        "story": story,
        "is_prolonged": story["end"] > scenario.end_us,
    }


def _judge(task: Task, run: Simulation) -> tuple[str, Story]:
    """Perform a run. Return why it has missed the task's goals, or "", and its story."""
    outcome, story = record_run(run)
    frame = frame_at(story, story["end"])
    unmet = [
        goal["reason"]
        for goal in task["checks"]
        if any(why_untrue(check, frame) for check in goal["checks"])
    ]
    return describe_failure(outcome, run.clients.values(), task["reasons"], unmet), story


def is_allowed(task: Task, line: str) -> bool:
    """Return whether a line begins as the task demands, however it is spelled."""
    for pattern in task["allowed"]:
        parts = (re.escape(part) for part in _plain(pattern).split("*"))
        if re.match(".*".join(parts), _plain(line)):
            return True
    return False


def _plain(line: str) -> str:
    """Return a line in lower case, with one space between tokens, and one spelling of a time."""
    tokens = []
    for token in _TOKEN.finditer(fold(line)):
        try:
            tokens.append(show_time(parse_time(token[0])) if token["time"] else token[0])
        except ValueError:  # The parser will say what is wrong with it.
            tokens.append(token[0])
    return " ".join(tokens)


def _not_run(problem: str) -> Attempt:
    return {"is_solved": False, "problem": problem, "story": None, "is_prolonged": False}
