"""The requests of the course's page. They extend ``lab/web/api.py``, and follow its conventions.

    type          other keys                        response
    course                                          lesson, pitfall, exercise: see ``catalog.py``;
                                                    answer_max, in characters
    experiment    kind, number, name, answers       story, scenes, values, verdicts, experiment,
                                                    differences
    read          kind, number, block, text         answer: a number; or problem: what to write
    attempt       kind, number, block, text         is_solved, problem, story, is_prolonged
    draw          name, student                     scenario, template: of a prediction
    grade         name, text                        grade, complete, warnings

``kind`` and ``number`` select a lesson or pitfall. ``block`` and the keys of ``answers`` and
``verdicts`` are indexes of its blocks. ``grade`` runs one scenario at a time, and is repeated until
``complete`` is true. No request can name a file. ``differences`` are the sentences on how a run
contradicts its document. If there are any, the run has no scenes.
"""

import json
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from functools import lru_cache, partial
from typing import Final

from pyredis.base.system.text import has_suffix
from pyredis.course import experiments, library, tasks
from pyredis.course.differences import contradictions
from pyredis.course.document import Block, CourseError, Document
from pyredis.course.exercises.grading import grade_in_steps
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.marks import Grade, Loader, load_locally
from pyredis.course.exercises.model import Exercise, ExerciseError, Predict
from pyredis.course.exercises.submission import Module
from pyredis.lab.web.api import Json, RequestError, Sandbox, field

_TEXT_MAX: Final = 100_000
_TASK_LINES_MAX: Final = 20
_RUNS_KEPT: Final = 2  # the page asks for a run again to have an answer judged
_GRADES_KEPT: Final = 3  # unfinished ones, each of which may have an idle process


def with_course(sandbox: Sandbox, load: Loader = load_locally) -> Sandbox:
    """Make a sandbox answer the course's requests, and return it.

    ``load`` determines where a student's code runs. The default is meant for a web worker, which
    the page can terminate.
    """
    handlers: dict[str, Callable[[Json], Json]] = {
        "course": _catalog,
        "experiment": _experiment,
        "read": _read,
        "attempt": _attempt,
        "draw": _draw,
        "grade": _Grades(load).advance,
    }
    sandbox.handlers.update({name: partial(_answer, each) for name, each in handlers.items()})
    return sandbox


def _answer(handler: Callable[[Json], Json], request: Json) -> Json:
    try:
        return handler(request)
    except (CourseError, ExerciseError) as error:
        raise RequestError(f"The course has an error: {error}") from error


def _catalog(request: Json) -> Json:
    # A site has this response as a file, and lacks the Markdown parser.
    from pyredis.course.web.catalog import catalog

    return {**catalog(), "answer_max": _TEXT_MAX}


def _document(request: Json) -> Document:
    number = str(field(request, "number", int))
    match field(request, "kind", str):
        case "lesson" | "pitfall" as kind:
            return library.find(kind, number)
    raise RequestError("The request has no valid kind.")


def _text(request: Json) -> str:
    text = field(request, "text", str)
    if len(text) > _TEXT_MAX:
        raise RequestError(f"An answer can have at most {_TEXT_MAX:,} characters.")
    return text.encode(errors="replace").decode()  # JSON allows lone surrogates


@lru_cache(maxsize=_RUNS_KEPT)
def _run(document_json: str, name: str) -> experiments.Result:
    """Run an experiment. The whole document is the key, since its author may be editing it."""
    return experiments.run_experiment(json.loads(document_json), name)


def _experiment(request: Json) -> Json:
    document = _document(request)
    name = field(request, "name", str)
    answers = field(request, "answers", dict)
    if not all(type(each) in (int, float) for each in answers.values()):
        raise RequestError("The request has no valid answers.")
    result = _run(json.dumps(document), name)
    differences = list(contradictions(document, name, result))
    return {
        "story": result["story"],
        "scenes": [] if differences else result["scenes"],
        "differences": differences,
        "values": result["values"],
        "verdicts": {
            str(index): experiments.judge(block, result, answers.get(str(index)))
            for index, block in enumerate(document["blocks"])
            if block["type"] == "predict" and block["experiment"] == name
        },
        "experiment": {
            "scenario": experiments.scenario_text(document, name, with_expectations=False),
            "seed": result["story"]["seed"],
            "without": document["experiments"][name]["without"],
        },
    }


def _block(document: Document, request: Json) -> Block | None:
    blocks = document["blocks"]
    index = field(request, "block", int)
    return blocks[index] if 0 <= index < len(blocks) else None


def _read(request: Json) -> Json:
    document = _document(request)
    prediction = _block(document, request)
    if prediction is None or prediction["type"] != "predict":
        raise RequestError("The request has no valid block.")
    try:
        answer = experiments.read_prediction(prediction, _text(request))
        if prediction["measure"].startswith("time of "):
            result = _run(json.dumps(document), prediction["experiment"])
            experiments.check_time(answer, result, request["block"])
    except ValueError as error:
        return {"problem": str(error)}
    return {"answer": answer}


def _attempt(request: Json) -> Json:
    document = _document(request)
    task = _block(document, request)
    if task is None or task["type"] != "task":
        raise RequestError("The request has no valid block.")
    lines = [line for line in _text(request).replace(";", "\n").splitlines() if line.strip()]
    if len(lines) > _TASK_LINES_MAX:
        raise RequestError(f"An answer can have at most {_TASK_LINES_MAX} lines.")
    return dict(tasks.attempt(document, task, lines))


def _exercise(name: str) -> Exercise:
    if has_suffix(name, ".toml"):  # ``find_exercise`` would read that file.
        raise RequestError("The request has no valid name.")
    return find_exercise(name)


def _draw(request: Json) -> Json:
    student = field(request, "student", str).encode(errors="replace").decode()
    exercise = _exercise(field(request, "name", str)).for_student(student)
    if not isinstance(exercise, Predict):
        raise RequestError("The request has no valid name.")
    return {"scenario": exercise.drawn_scenario().strip(), "template": exercise.template()}


class _Grades:
    """The submissions that are being graded, by exercise and text."""

    def __init__(self, load: Loader) -> None:
        self._load = load
        self._unfinished: dict[tuple[str, str], Generator[Json]] = {}

    def advance(self, request: Json) -> Json:
        """Run the next scenario for a submission, and return the state of its grade."""
        key = field(request, "name", str), _text(request)
        steps = self._unfinished.pop(key, None) or self._steps(*key)
        response = next(steps)
        if not response["complete"]:
            self._unfinished[key] = steps
        for abandoned in list(self._unfinished)[:-_GRADES_KEPT]:
            self._unfinished.pop(abandoned).close()
        return response

    def _steps(self, name: str, text: str) -> Generator[Json]:
        warnings: list[str] = []

        @contextmanager
        def load(source: str, filename: str, library: str) -> Iterator[Module]:
            with self._load(source, filename, library) as module:
                warnings[:] = getattr(module, "warnings", ())  # only a process has limits
                yield module

        grade: Grade | None = None
        for grade in grade_in_steps(_exercise(name), text, load=load):
            if not grade["message"]:
                yield {"grade": grade, "complete": False, "warnings": warnings}
        yield {"grade": grade, "complete": True, "warnings": warnings}
