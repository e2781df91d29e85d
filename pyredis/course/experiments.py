"""Running the experiments of a document, and judging a student's predictions.

The answer to each prediction comes from the run. A *condition* is one of the scenario
language, evaluated at the end of the run, or ``event EVENT`` or ``no event EVENT``. A *measure*
is the left side of such a condition, such as ``lost-writes`` or ``reply x``, or
``time of EVENT``. Times and durations are measured in seconds.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from string import ascii_lowercase
from textwrap import shorten
from typing import TYPE_CHECKING, Final, NotRequired, TypedDict

from pyredis.course.captions import Caption, MomentError, Position, advance, check_caption
from pyredis.course.document import CourseError, Document, Prediction, Watch
from pyredis.course.events import find_event, parse_selector
from pyredis.course.excerpts import Excerpt, Tracer
from pyredis.lab.checks.losses import seconds
from pyredis.lab.glossary import without_marks
from pyredis.lab.quantities import read_answer
from pyredis.lab.run.safeguards import patched
from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario import conditions
from pyredis.lab.scenario.expect import check_condition
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.vocabulary import DURATIONS
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.story.counterfactual import Inquiry, finish
from pyredis.lab.story.recorder import record
from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import show, text

if TYPE_CHECKING:
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.story.format import Event, Story

PAGE_SEED: Final = 1
"""The seed of the runs that the course's page shows, and for which captions are written."""

_EVENT_CONDITION: Final = re.compile(r"(no )?event (.+)")
_NUMBER: Final = re.compile(r"-?\d+(\.\d+)?")

_Traced = tuple[str, str]  # a function's target, and the node that calls it


class Scene(TypedDict):
    """The place of a caption or a question in this run."""

    block: int  # an index of the document's blocks
    caption: int  # an index of that block's captions; 0 for a question
    time: int  # in microseconds
    event: int | None  # the ID in the story; None if the moment is not that of an event
    sentence: str  # the event's own text, or ""
    excerpt: Excerpt | None  # None if the caption names no function, or that was not called


class Result(TypedDict):
    """The run of an experiment, with everything that its document asks about it."""

    story: Story
    scenes: list[Scene]  # only of the captions that are true of their frames
    misfits: list[str]  # what is wrong with the others
    holds: dict[str, bool]  # by condition
    values: dict[str, str]  # by measure


class PredictionVerdict(TypedDict):
    """The verdict on a prediction."""

    is_right: bool
    answer: str  # what the run showed
    choice: NotRequired[int]  # the index of the first right choice, if there is one
    mistake: int | None  # the index of the choice or the mistake that explains a wrong answer


def scenario_text(document: Document, name: str, *, with_expectations: bool = True) -> str:
    """Return an experiment as a scenario file. Raises CourseError if there is no such name."""
    experiment = document["experiments"].get(name)
    if experiment is None:
        names = ", ".join(document["experiments"])
        raise CourseError(f"{document['name']} has no scenario {name!r}; choose from {names}")
    lines = [f"title {document['title']} ({name})", *experiment["text"].splitlines()]
    if with_expectations:
        lines += experiment["expectations"]
    if experiment["view"]:
        lines.append(f"view {experiment['view']}")
    return "\n".join([*lines, ""])


def run_experiment(
    document: Document,
    name: str,
    seed: int = PAGE_SEED,
    *,
    finds_causes: bool = False,
    shows_code: bool = True,
) -> Result:
    """Run an experiment, and bind the document's captions and questions to the run.

    ``finds_causes`` refers to outages and losses, and takes several more runs. Without
    ``shows_code``, no scene has an excerpt. Raises CourseError.
    """
    source = scenario_text(document, name)
    scenario, runner = prepare(document, name, source)
    runs: list[Simulation] = []
    tracers = _tracers(document, name, lambda: runs[0].servers) if shows_code else {}
    with ExitStack() as patches:
        for tracer in tracers.values():
            patches.enter_context(patched([tracer.patch()]))
        recording = record(scenario, seed, runner, on_start=runs.append)
    story = recording.story
    if finds_causes:
        finish(Inquiry(recording, runner).of_harm())
    result: Result = {"story": story, "scenes": [], "misfits": [], "holds": {}, "values": {}}
    queries = _Queries(f"{document['name']}/{name}", source, runs[0], story)
    for block in document["blocks"]:
        if block["type"] == "compare" and name in block["experiments"]:
            for row in block["rows"]:
                result["values"][row["measure"]] = queries.value(row["measure"])
        elif block["type"] == "predict" and block["experiment"] == name:
            _evaluate_prediction(block, queries, result)
    _place_captions(document, name, result, tracers)
    return result


def _evaluate_prediction(prediction: Prediction, queries: _Queries, result: Result) -> None:
    if measure := prediction["measure"]:
        result["values"][measure] = queries.value(measure)
    for choice in prediction["choices"]:
        if condition := choice["condition"]:
            result["holds"][condition] = queries.holds(condition)


def captions_of(block: Watch | Prediction) -> list[Caption]:
    """Return the captions of a block. That of a prediction is its question."""
    return block["captions"] if block["type"] == "watch" else [block["question"]]


def numbered_captions(document: Document, name: str) -> Iterator[tuple[int, int, Caption]]:
    """Yield each caption of an experiment, after the index of its block and its own."""
    for block_index, block in enumerate(document["blocks"]):
        if (block["type"] == "watch" or block["type"] == "predict") and block["experiment"] == name:
            for index, caption in enumerate(captions_of(block)):
                yield block_index, index, caption


def _tracers(
    document: Document, name: str, servers: Callable[[], Mapping[str, SimNode]]
) -> dict[_Traced, Tracer]:
    """Return a tracer for each function that a caption shows, and each node that calls it."""
    expressions: dict[_Traced, list[str]] = {}
    for _, _, caption in numbered_captions(document, name):
        if code := caption["code"]:
            expressions.setdefault((code["target"], code["node"]), []).extend(code["values"])
    return {
        (target, node): Tracer({"target": target, "node": node, "values": values}, servers)
        for (target, node), values in expressions.items()
    }


def _place_captions(
    document: Document, name: str, result: Result, tracers: Mapping[_Traced, Tracer]
) -> None:
    """Go forward through the run, and add a scene or a misfit for each caption."""
    story = result["story"]
    position = Position()
    for block_index, index, caption in numbered_captions(document, name):
        beginning = shorten(without_marks(caption["text"]), 40, placeholder="...")
        try:
            position = advance(story, position, caption["moment"])
        except MomentError as error:
            result["misfits"].append(f"'{beginning}': {error}")
            continue
        time_us, event = position
        if reasons := "; ".join(check_caption(caption, story, time_us)):
            result["misfits"].append(f"'{beginning}' at {seconds(time_us)}: {reasons}")
            continue
        excerpt = None
        if tracers and (code := caption["code"]):
            excerpt = tracers[code["target"], code["node"]].excerpt(time_us, code["values"])
        result["scenes"].append(
            {
                "block": block_index,
                "caption": index,
                "time": time_us,
                "event": event["id"] if event else None,
                "sentence": event["text"] if event else "",
                "excerpt": excerpt,
            }
        )


def judge(prediction: Prediction, result: Result, answer: float | None) -> PredictionVerdict:
    """Compare a number, or the index of a choice, with the run. None is never right."""
    if prediction["choices"]:
        return _judge_choice(prediction, result, answer)
    return _judge_number(prediction, result, answer)


def _judge_choice(
    prediction: Prediction, result: Result, answer: float | None
) -> PredictionVerdict:
    choices = prediction["choices"]
    right = right_choices(prediction, result)
    wrong = (at for at in range(len(choices)) if at not in right)
    shown = (f"{ascii_lowercase[at]}) {choices[at]['text']}" for at in right)
    verdict: PredictionVerdict = {
        "is_right": answer in right,
        "answer": "; ".join(shown) or "none of the choices",
        "mistake": next((at for at in wrong if at == answer), None),
    }
    if right:
        verdict["choice"] = right[0]
    return verdict


def _judge_number(
    prediction: Prediction, result: Result, answer: float | None
) -> PredictionVerdict:
    value = result["values"][prediction["measure"]]
    number = number_in(value)
    if answer is None or number is None:
        return {"is_right": False, "answer": value, "mistake": None}

    def is_near(lowest: float, highest: float) -> bool:
        return round(max(lowest - answer, answer - highest), 6) <= prediction["tolerance"]

    if is_near(number, number):
        return {"is_right": True, "answer": value, "mistake": None}
    # Any other wrong number has a cause that we do not know, so it gets no explanation.
    mistakes = enumerate(prediction["mistakes"])
    made = (at for at, mistake in mistakes if is_near(mistake["value"], mistake["highest"]))
    return {"is_right": False, "answer": value, "mistake": next(made, None)}


def number_in(value: str) -> float | None:
    """Return the number in the value of a measure, or None if it has not been measured."""
    number = value.removesuffix(" s")
    return float(number) if _NUMBER.fullmatch(number) else None


def read_prediction(prediction: Prediction, text: str) -> float:
    """Read the number that a student has typed. Raises ValueError with what to write."""
    measure = prediction["measure"]
    is_time = measure.startswith("time of ") or measure.partition(" ")[0] in DURATIONS
    number = read_answer(
        text, "s" if is_time else "", without_marks(prediction["question"]["text"])
    )
    if number is None:
        example = "a time, such as 1.5 or 1500 ms" if is_time else "a number, such as 12"
        raise ValueError(f"write {example}.")
    return float(number)


def check_time(answer_s: float, result: Result, block_index: int) -> None:
    """Raise ValueError unless a predicted time lies between its question and the end of the run.

    Such a number is no wrong prediction. Most likely it is a duration, or has another unit.
    """
    times_us = (scene["time"] for scene in result["scenes"] if scene["block"] == block_index)
    now_us, end_us = next(times_us, 0), result["story"]["end"]
    if not now_us <= round(answer_s * US_PER_S) <= end_us:
        raise ValueError(
            f"write the time that the clock will show, not a duration. It shows {_seconds(now_us)} "
            f"now, and the run ends at {_seconds(end_us)}."
        )


def prepare(document: Document, name: str, source: str) -> tuple[Scenario, Runner]:
    """Parse a scenario; return it with a runner for the experiment ``name``. Raises CourseError."""
    place = f"{document['name']}/{name}"
    try:
        scenario = parse_scenario(source)
        check_config(scenario, scenario.servers, KINDS[scenario.kind])
    except ScenarioError as error:
        raise CourseError(_quote_line(error, source), place) from error
    runner = Runner(
        KINDS[scenario.kind], tuple(document["experiments"][name]["without"]), keeps_going=True
    )
    known = {safeguard.name for safeguard in runner.kind.safeguards}
    for safeguard in runner.disabled:
        if safeguard not in known:
            raise CourseError(f"there is no safeguard {safeguard!r}", place)
    return scenario, runner


def _quote_line(error: ScenarioError, source: str) -> str:
    """Return a parser's message with the line itself, since its number is not the document's."""
    if not error.line:
        return error.problem
    line = source.split("\n")[error.line - 1]
    return f"in '{line}': {error.problem}"


def right_choices(prediction: Prediction, result: Result) -> list[int]:
    """Return the indexes of the choices whose conditions hold."""
    choices = enumerate(prediction["choices"])
    return [at for at, choice in choices if result["holds"].get(choice["condition"])]


class _Queries:
    """The evaluation of conditions and measures on a finished run."""

    def __init__(self, place: str, source: str, run: Simulation, story: Story) -> None:
        self._place = place
        self._source = source
        self._run = run
        self._story = story

    def holds(self, condition: str) -> bool:
        """Return whether a condition holds. Raises CourseError if it is invalid."""
        if match := _EVENT_CONDITION.fullmatch(condition):
            negation, selector = match.groups()
            event = self._first_event(selector)
            return event is None if negation else event is not None
        return not check_condition(self._parse(condition), self._run)

    def value(self, measure: str) -> str:
        """Return the value of a measure as text. Raises CourseError if it is invalid."""
        if measure.startswith("time of "):
            event = self._first_event(measure.removeprefix("time of "))
            return "never" if event is None else _seconds(event["time"])
        is_duration = measure.partition(" ")[0] in DURATIONS
        # The parser knows only whole conditions, so the measure gets an arbitrary right side.
        match self._parse(f"{measure} > 0s" if is_duration else f"{measure} > 0"):
            case conditions.Count(counter=counter, client=client):
                return str(self._run.count(counter, client))
            case conditions.CheckCount(check):
                return str(self._run.count("checks", check))
            case conditions.LongestWait(measure=name, client=client):
                longest_us = self._run.count(name, client)
                return _seconds(longest_us) if isinstance(longest_us, int) else longest_us
            case conditions.LabelledReply(label):
                return show(self._run.replies[label]) if label in self._run.replies else "no reply"
            case conditions.CommandReply(server, argv):
                return show(self._run.ask(server, list(argv)))
            case conditions.InfoField(server, section, field):
                return parse_info(text(self._run.ask(server, ["INFO", section]))).get(field, "none")
        raise CourseError(f"{self._place}: '{measure}' cannot be measured")

    def _first_event(self, selector: str) -> Event | None:
        try:
            return find_event(self._story, parse_selector(selector))
        except ValueError as error:
            raise CourseError(f"{self._place}: in '{selector}': {error}") from error

    def _parse(self, condition: str) -> conditions.Condition:
        source = f"{self._source}expect {condition}\n"
        try:
            return parse_scenario(source).expectations[-1].condition
        except ScenarioError as error:
            raise CourseError(f"{self._place}: {_quote_line(error, source)}") from error


def _seconds(time_us: int) -> str:
    return f"{time_us / US_PER_S:.2f} s"
