"""Testing all that a document claims against its runs: ``pyredis lab lesson --check``."""

from collections.abc import Iterator

from pyredis.course.document import Document, Prediction, Task
from pyredis.course.experiments import (
    PAGE_SEED,
    Result,
    judge,
    number_in,
    right_choices,
    run_experiment,
)
from pyredis.course.library import find_code
from pyredis.course.sweep import check_answers
from pyredis.course.tasks import attempt
from pyredis.lab.checks.losses import seconds


def check_document(document: Document, seed: int = PAGE_SEED) -> Iterator[str]:
    """Run everything in a document, and yield a sentence for each claim that is not true.

    Captions name the nodes and numbers of one run, and students' answers get only that run. So both
    are checked only with ``PAGE_SEED``.
    Raises CourseError if a scenario, a condition or a reference to code is invalid.
    """
    results = {name: run_experiment(document, name, seed) for name in document["experiments"]}
    for name, result in results.items():
        yield from _check_run(document, name, result)
        if seed == PAGE_SEED:
            yield from (f"{name}: {misfit}" for misfit in result["misfits"])
            yield from (f"{name}: {problem}" for problem in _check_excerpts(document, result))
    for block in document["blocks"]:
        if block["type"] == "predict":
            name = block["experiment"]
            check = _check_choices if block["choices"] else _check_measure
            yield from (f"{name}: {problem}" for problem in check(block, results[name]))
        elif block["type"] == "task":
            yield from _check_task(document, block, seed)
        elif block["type"] == "reading":
            for reference in block["code"]:
                find_code(reference["target"])


def _check_run(document: Document, name: str, result: Result) -> Iterator[str]:
    is_unsafe = bool(document["experiments"][name]["without"])  # Invariants may then fail.
    for event in result["story"]["events"]:
        if event["type"] == "violation" and (event["kind"] == "expectation" or not is_unsafe):
            yield f"{name}: {event['text']}"


def _check_excerpts(document: Document, result: Result) -> Iterator[str]:
    for scene in result["scenes"]:
        block = document["blocks"][scene["block"]]
        code = block["captions"][scene["caption"]]["code"] if block["type"] == "watch" else None
        if code is None:
            continue
        if scene["excerpt"] is None:
            yield f"{code['node']} has not called {code['target']} by {seconds(scene['time'])}"
            continue
        for expression in scene["excerpt"]["missing"]:
            yield f"no line of {code['target']} that has run has a value for '{expression}'"


def _check_choices(prediction: Prediction, result: Result) -> Iterator[str]:
    right = right_choices(prediction, result)
    if len(right) != 1:
        yield f"{len(right)} choices are right for '{prediction['question']['text']}'"
        return
    for at, choice in enumerate(prediction["choices"]):
        if at in right and choice["why"]:
            yield f"the choice '{choice['text']}' is right, but is explained as a wrong one"
        elif at not in right and not choice["why"]:
            yield f"the wrong choice '{choice['text']}' has no explanation"


def _check_measure(prediction: Prediction, result: Result) -> Iterator[str]:
    measure = prediction["measure"]
    value = result["values"][measure]
    if number_in(value) is None:
        yield f"'{measure}' is not a number: {value}"
    if not prediction["mistakes"]:
        yield f"the question about '{measure}' explains no mistake"
    for mistake in prediction["mistakes"]:
        nearest = min(max(mistake["value"], number_in(value) or 0), mistake["highest"])
        if judge(prediction, result, nearest)["is_right"]:
            yield f"the mistake {nearest:g} counts as right, since '{measure}' is {value}"


def _check_task(document: Document, task: Task, seed: int) -> Iterator[str]:
    if attempt(document, task, [], seed)["is_solved"]:
        yield f"{task['experiment']}: the goal is reached without any change"
    if problem := attempt(document, task, task["solution"], seed)["problem"]:
        yield f"{task['experiment']}: the solution is not accepted: {problem}"
    if seed == PAGE_SEED:
        yield from (f"{task['experiment']}: {each}" for each in check_answers(document, task))
