"""Testing a task with generated answers.

The author says from the words of the question which answers are right and which are wrong, and the
goals must agree. A *template* stands for many answers:

    at [8..20 by 4]s start n1                   a range, with both ends
    config [n1|*]: appendfsync always           alternatives
    at 5s n2: REPLICAOF NO ONE; at 6s kill n1   an answer of several lines

No task may be solved by doing nothing, or by stopping a client or a server, since a group that
serves nobody loses nothing.
"""

import re
from collections.abc import Iterator
from decimal import Decimal
from itertools import islice, product
from typing import Final, NamedTuple

from pyredis.course.document import CourseError, Document, Task
from pyredis.course.experiments import prepare, scenario_text
from pyredis.course.tasks import attempt, is_allowed
from pyredis.lab.quantities import show_number

_ANSWERS_MAX: Final = 500  # of one template
_NUMBER: Final = r"(\d{1,12}(?:\.\d{1,6})?)"
_RANGE: Final = re.compile(rf"{_NUMBER}\.\.{_NUMBER} by {_NUMBER}")
_STOPPING_DIRECTIVES: Final = (
    "maxmemory 1",
    "maxclients 1",
    "min-replicas-to-write 99",
    "requirepass unknown",
    "replicaof nowhere 1",
)
_STOPPING_COMMANDS: Final = ("SHUTDOWN", "CLIENT PAUSE 3600000", "CONFIG SET maxmemory 1")
_STOPPING_ACTIONS: Final = ("kill", "stop", "pause", "partition")


class Case(NamedTuple):
    """An answer, and whether the task should accept it."""

    lines: list[str]
    is_right: bool
    must_run: bool = True  # An author's answer that is not even run tests nothing.


def check_answers(document: Document, task: Task) -> Iterator[str]:
    """Yield a sentence for each answer that gets the wrong verdict. Raises CourseError."""
    for lines, is_right, must_run in cases_of(document, task):
        tried = attempt(document, task, lines)
        answer = f"the answer '{'; '.join(lines)}'"
        if tried["is_solved"] and not is_right:
            yield f"{answer} is wrong, but is accepted"
        elif is_right and not tried["is_solved"]:
            yield f"{answer} is right, but is not accepted: {tried['problem']}"
        elif must_run and tried["story"] is None:
            yield f"{answer} is not run: {tried['problem']}"


def cases_of(document: Document, task: Task) -> Iterator[Case]:
    """Yield the author's answers, and the allowed ones that only stop something."""
    for templates, is_right in ((task["right"], True), (task["wrong"], False)):
        for template in templates:
            yield from (Case(answer.split("; "), is_right) for answer in expand(template))
    stated = {answer for template in task["right"] for answer in expand(template)}
    for line in _stopping_lines(document, task):
        if is_allowed(task, line) and line not in (*stated, "; ".join(task["solution"])):
            yield Case([line], is_right=False, must_run=False)


def expand(template: str) -> list[str]:
    """Return the answers that a template stands for. Raises CourseError."""
    parts = re.split(r"\[([^\[\]]*)\]", template)  # Every second part is one in brackets.
    choices = [_choices(part) if at % 2 else [part] for at, part in enumerate(parts)]
    answers = ["".join(each) for each in islice(product(*choices), _ANSWERS_MAX + 1)]
    if not 0 < len(answers) <= _ANSWERS_MAX:
        raise CourseError(f"'{template}' must stand for 1 to {_ANSWERS_MAX} answers")
    return answers


def _choices(text: str) -> list[str]:
    found = _RANGE.fullmatch(text)
    if found is None:
        return text.split("|")
    first, last, step = map(Decimal, found.groups())
    count = int((last - first) / step) + 1 if step and first <= last else 0
    return [show_number(first + at * step) for at in range(min(count, _ANSWERS_MAX + 1))]


def _stopping_lines(document: Document, task: Task) -> Iterator[str]:
    """Yield lines that stop a client or a server, from the start or when the solution acts."""
    source = scenario_text(document, task["base"], with_expectations=False)
    scenario, _ = prepare(document, task["base"], source)
    steps = (line.split() for line in task["solution"] if line.startswith("at "))
    times = dict.fromkeys(["2s", *(words[1] for words in steps)])
    for node, directive in product(scenario.nodes, _STOPPING_DIRECTIVES):
        yield f"config {node}: {directive}"
    yield from (f"set {directive}" for directive in (*_STOPPING_DIRECTIVES, "rate 0.01"))
    for time, node in product(times, scenario.nodes):
        yield from (f"at {time} {node}: {command}" for command in _STOPPING_COMMANDS)
        yield from (f"at {time} {action} {node}" for action in _STOPPING_ACTIONS)
    for time, load in product(times, scenario.loads):
        yield f"at {time} partition {load.name}"
    for pattern in task["allowed"]:
        if pattern.startswith("load "):
            yield from (f"{pattern} {option}" for option in ("busy 1ms of 1h", "password unknown"))
