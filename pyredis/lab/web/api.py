"""The sandbox's API: one JSON object in, one out, whether it travels by HTTP or to a web worker.

An *experiment* is ``{"scenario": text, "seed": 1, "without": [safeguards]}``. It determines a run
completely, and the page holds it. So no response depends on earlier requests; they only make it
faster. A failure is ``{"error": "one sentence"}``. For an error in the scenario it also has
``"line"``, which is 0 if no single line is at fault. Times are microseconds.

    type                  other keys                    response
    open                                                experiment, examples, safeguards, sizes
    new-group             kind, sizes                   scenario
    add-steps             scenario, time, actions       scenario
    choose                scenario, switch, position    scenario
    add-client            scenario, time                scenario
    extend                scenario; times               scenario
    accept-damaged-aof    scenario                      scenario
    remove-expectations   scenario                      scenario
    check                 an experiment                 nothing, unless it has an error
    run                   an experiment; until          progress; at 1 also story, complete, notes,
                                                        and the choices of the switches; if it is
                                                        complete, also advice (``advice.py``)
    prepare               an experiment; until          progress
    causes                an experiment                 progress; at 1 also story

``run`` and ``prepare`` do a bounded amount of work and are repeated until ``progress`` is 1, so the
page can abandon a long run. Without ``until`` they run to the end. ``prepare`` leaves a simulation
waiting at ``until``: if the next experiment only adds later steps, it continues from there.
``causes`` is repeated likewise, and gives the story again, with the causes that experiments found.
"""

import json
import traceback
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, NamedTuple

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario.model import Scenario, ScenarioError, Step
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.tokenizer import show_time
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.story.counterfactual import Inquiry
from pyredis.lab.story.recorder import LiveRecording, Recording
from pyredis.lab.tracebacks import error_lines, is_from_server
from pyredis.lab.web import editing
from pyredis.lab.web.advice import advice
from pyredis.lab.wording import unknown
from pyredis.lab.world.world import US_PER_S

Json = dict[str, Any]

SEED_MAX: Final = 10**15 - 1  # exact in JavaScript
_SHIPPED: Final = Path(__file__).parent.parent / "scenarios"
_TEXT_MAX: Final = 20_000
_ERROR_MAX: Final = 500  # characters; an error may quote a long line
_HOSTS_MAX: Final = 30
_STEPS_MAX: Final = 2000
_END_MAX_US: Final = 600 * US_PER_S
_RUNS_KEPT: Final = 3
_INVALID_SEED: Final = "The seed must be a number of at most 15 digits."
_COMPILED: Final = (
    # What needs a compiled library: its name, the library, its family in a mix, and its commands.
    ("Lua scripts", "lupa", "scripts", ("EVAL", "FCALL", "FUNCTION", "SCRIPT")),
    ("Vector sets", "numpy", "vectors", ("VADD", "VEMB", "VLINKS", "VREM", "VSIM")),
)


class RequestError(Exception):
    """A request is invalid. The message is one sentence for the user."""


class Experiment(NamedTuple):
    """Everything that determines a run."""

    scenario: str
    seed: int = 1
    without: tuple[str, ...] = ()

    def parse(self) -> Scenario:
        """Return the scenario if the sandbox can run it. Raises ScenarioError or RequestError."""
        if not 0 <= self.seed <= SEED_MAX:
            raise RequestError(_INVALID_SEED)
        scenario = parse_scenario(self.scenario)
        _check_limits(scenario)
        kind = KINDS[scenario.kind]
        check_config(scenario, scenario.servers, kind)
        known = [each.name for each in kind.safeguards]
        for name in (*scenario.without, *self.without):
            if name not in known:
                problem = f"this kind of group has no safeguard {name!r:.40}"
                problem = unknown(name, "a safeguard of this group", known) if known else problem
                line = editing.line_of_without(self.scenario) if name in scenario.without else 0
                raise ScenarioError(problem, scenario.source, line)
        return scenario


@dataclass(slots=True)
class _Run:
    """A simulation that has not reached its end."""

    experiment: Experiment
    scenario: Scenario
    recording: LiveRecording

    def added_steps(self, experiment: Experiment, scenario: Scenario) -> list[Step] | None:
        """Return the steps with which this run becomes ``experiment``; None if there are none."""
        if experiment == self.experiment:
            return []
        old = self.experiment.scenario.rstrip() + "\n"
        if experiment.seed != self.experiment.seed or experiment.without != self.experiment.without:
            return None
        if not experiment.scenario.startswith(old):
            return None
        added = [step for step in scenario.steps if step.line > old.count("\n")]
        kept = tuple(step for step in scenario.steps if step not in added)
        is_future = all(step.time_us > self.recording.now_us for step in added)
        # Random faults were scheduled after the steps, so a new step would run in another order.
        if is_future and not scenario.faults and replace(scenario, steps=kept) == self.scenario:
            return added
        return None


class Sandbox:
    """Answers the requests of the sandbox's page. ``handlers`` can be extended by more types."""

    def __init__(
        self, first: Experiment | None = None, examples: Mapping[str, str] | None = None
    ) -> None:
        """``first`` is opened first. ``examples``, texts by name, precede the built-in ones."""
        group = editing.new_group("sentinels", {"replicas": 2, "sentinels": 3})
        self.first = first or Experiment(editing.add_client(group, US_PER_S))
        self._examples = dict(examples or {})
        self._runs: list[_Run] = []  # the most recently used comes last
        # These two hold one entry at most: that of the latest experiment.
        self._finished: dict[Experiment, Recording] = {}  # until its causes are requested
        self._inquiries: dict[Experiment, Iterator[Json]] = {}  # the responses to ``causes``
        self.handlers: dict[str, Callable[[Json], Json]] = {
            "open": self._open,
            "new-group": _new_group,
            "add-steps": _add_steps,
            "choose": _choose,
            "add-client": _add_client,
            "extend": _extend,
            "accept-damaged-aof": _accept_damaged_aof,
            "remove-expectations": _remove_expectations,
            "check": _check,
            "run": self._run,
            "prepare": self._prepare,
            "causes": self._causes,
        }

    def handle(self, request: Json) -> Json:
        """Answer a request. A response shares lists with its simulation, so encode it at once."""
        try:
            handler = self.handlers.get(field(request, "type", str))
            if handler is None:
                raise RequestError("The request has an unknown type.")
            return handler(request)
        except RequestError as error:
            return {"error": str(error)}
        except ScenarioError as error:
            message = f"line {error.line}: {error.problem}" if error.line else error.problem
            return {"error": message[0].upper() + message[1:_ERROR_MAX], "line": error.line}
        except Exception as error:
            self._runs.clear()
            if is_from_server(error):
                return {"error": "The server cannot run: " + "\n".join(error_lines(error))}
            traceback.print_exc()
            return {"error": f"The simulator failed with {error!r:.200}. Please report this bug."}

    def handle_json(self, request: str) -> str:
        """Answer a request that is encoded as JSON."""
        return json.dumps(self.handle(json.loads(request)), separators=(",", ":"))

    def _open(self, request: Json) -> Json:
        examples = dict(self._examples)
        for path in sorted(_SHIPPED.glob("*.txt")):
            examples.setdefault(path.stem, path.read_text("utf-8"))
        safeguards = {
            kind.name: [
                {
                    "name": each.name,
                    "purpose": each.purpose,
                    "scenario": (_SHIPPED / kind.name / f"{each.name}.txt").read_text("utf-8"),
                }
                for each in kind.safeguards
            ]
            for kind in KINDS.values()
        }
        return {
            "experiment": self.first._asdict(),
            "examples": [{"name": name, "scenario": text} for name, text in examples.items()],
            "safeguards": safeguards,
            "sizes": editing.SIZES,
        }

    def _run(self, request: Json) -> Json:
        run, progress = self._advance(request)
        if progress < 1:
            return {"progress": progress}
        choices = editing.choices(run.scenario)
        done = {"progress": 1, "choices": choices}
        if not run.recording.is_over:
            return done | {"story": run.recording.so_far(), "complete": False, "notes": []}
        self._runs.remove(run)
        recording = run.recording.finish()
        self._finished = {run.experiment: recording}
        outcome, story = recording
        comments = {"notes": _notes(outcome, story["end"]), "advice": advice(story, choices)}
        return done | {"story": story, "complete": True} | comments

    def _prepare(self, request: Json) -> Json:
        _, progress = self._advance(request)
        return {"progress": progress}

    def _causes(self, request: Json) -> Json:
        experiment = _experiment(request)
        if experiment not in self._inquiries:
            self._inquiries = {experiment: self._inquire(experiment)}
        # The iterator is put back only if it can go on: an error ends it, and so does the story.
        responses = self._inquiries.pop(experiment)
        response = next(responses)
        if "story" not in response:
            self._inquiries[experiment] = responses
        return response

    def _inquire(self, experiment: Experiment) -> Iterator[Json]:
        """Yield the responses to ``causes``, each after a small amount of work."""
        runner = Runner(disabled=experiment.without, keeps_going=True)
        if (recording := self._finished.pop(experiment, None)) is None:
            live = LiveRecording(experiment.parse(), experiment.seed, runner)
            while not live.is_over:
                live.advance(_END_MAX_US)
                yield {"progress": 0}
            recording = live.finish()
        for _ in Inquiry(recording, runner).of_all():
            yield {"progress": 0}
        yield {"progress": 1, "story": recording.story}

    def _advance(self, request: Json) -> tuple[_Run, float]:
        """Advance the requested run by about 1,000 events; return it and the share that is done."""
        experiment = _experiment(request)
        until_us = _time(request, "until") if "until" in request else _END_MAX_US
        run = self._find_run(experiment, until_us)
        until_us = min(until_us, run.scenario.end_us)
        recording = run.recording
        recording.advance(until_us)
        is_done = recording.is_over or recording.now_us == until_us
        return run, 1 if is_done else recording.now_us / until_us

    def _find_run(self, experiment: Experiment, until_us: int) -> _Run:
        """Return the most advanced run that is not past ``until_us``, or else a new one."""
        known = [run.scenario for run in self._runs if run.experiment == experiment]
        scenario = known[0] if known else experiment.parse()
        for run in sorted(self._runs, key=lambda each: each.recording.now_us, reverse=True):
            steps = run.added_steps(experiment, scenario)
            if steps is not None and run.recording.now_us <= until_us:
                self._runs.remove(run)
                run.experiment = experiment
                run.scenario = scenario
                run.recording.add_steps(steps)
                break
        else:
            runner = Runner(KINDS[scenario.kind], experiment.without, keeps_going=True)
            run = _Run(experiment, scenario, LiveRecording(scenario, experiment.seed, runner))
        self._runs = [*self._runs, run][-_RUNS_KEPT:]
        return run


def field[T](request: Json, name: str, kind: type[T]) -> T:
    """Return a value of a request. Raises RequestError if it is missing or has another type."""
    value = request.get(name)
    if type(value) is not kind:
        raise RequestError(f"The request has no valid {name}.")
    return value


def _experiment(request: Json) -> Experiment:
    without = tuple(map(str, field(request, "without", list)))
    if isinstance(request.get("seed"), str):  # The page sends what it cannot read as a number.
        raise RequestError(_INVALID_SEED)
    return Experiment(_text(request), field(request, "seed", int), without)


def _text(request: Json) -> str:
    text = field(request, "scenario", str)
    if len(text) > _TEXT_MAX:
        raise RequestError(f"A scenario in the sandbox can have at most {_TEXT_MAX:,} characters.")
    return text.encode(errors="replace").decode()  # JSON allows lone surrogates


def _time(request: Json, name: str) -> int:
    return max(0, field(request, name, int))


def _new_group(request: Json) -> Json:
    kind = field(request, "kind", str)
    given = field(request, "sizes", dict)
    if kind not in editing.SIZES:
        raise RequestError("The request has no valid kind.")
    sizes = {name: field(given, name, int) for name in editing.SIZES[kind]}
    for name, size in editing.SIZES[kind].items():
        if not size.least <= sizes[name] <= size.most:
            raise RequestError(f"The number of {name} must be from {size.least} to {size.most}.")
    return {"scenario": editing.new_group(kind, sizes)}


def _add_steps(request: Json) -> Json:
    actions = map(str, field(request, "actions", list))
    return {"scenario": editing.add_steps(_text(request), _time(request, "time"), actions)}


def _choose(request: Json) -> Json:
    name, position = field(request, "switch", str), field(request, "position", str)
    if name not in editing.SWITCHES or position not in editing.SWITCHES[name].positions:
        raise RequestError("The request has no valid position.")
    return {"scenario": editing.choose(_text(request), name, position)}


def _check(request: Json) -> Json:
    _experiment(request).parse()
    return {}


def _add_client(request: Json) -> Json:
    return {"scenario": editing.add_client(_text(request), _time(request, "time"))}


def _extend(request: Json) -> Json:
    times = field(request, "times", int) if "times" in request else 1
    return {"scenario": editing.extend(_text(request), max(1, times))}


def _accept_damaged_aof(request: Json) -> Json:
    return {"scenario": editing.accept_damaged_aof(_text(request))}


def _remove_expectations(request: Json) -> Json:
    return {"scenario": editing.remove_expectations(_text(request))}


def _notes(outcome: Outcome, end_us: int) -> list[Json]:
    """Return the first violation of a run, or else its first late step, or the remarks on it."""
    if not outcome.violations:
        steps = outcome.scenario.steps
        if late := [each.line for each in steps if each.line and each.time_us > end_us]:
            text = f"Line {late[0]}: this step is after the end of the run ({show_time(end_us)})."
            return [{"text": text, "type": "late", "line": late[0]}]
        # The advice tells of two primaries, and counts only the writes that are at risk.
        remarks = (text for text in outcome.remarks if text not in outcome.splits)
        return [{"text": remark, "type": "remark", "line": 0} for remark in remarks]
    violation = outcome.violations[0]
    if violation.kind == "down" and outcome.damaged_aofs:
        text = (
            f"{outcome.damaged_aofs[0]} refuses to start, as Redis does: the power cut has "
            "damaged the end of its AOF. Every run checks that no server exits by itself, so this "
            "one has failed. The server starts if it may drop that end, but any acknowledged "
            "writes in that end are then lost."
        )
        return [{"text": text, "type": "damaged-aof", "line": 0}]
    text = f"The run failed at {violation.time_us / US_PER_S:g} s. {violation.text}"
    kind = "expectation" if violation.line else "violation"
    return [{"text": text, "type": kind, "line": violation.line}]


def _too_large(limit: str) -> RequestError:
    return RequestError(f"The sandbox allows at most {limit}; use 'pyredis lab run'.")


def _check_limits(scenario: Scenario) -> None:
    """Raise RequestError if a scenario is too large for a page, or needs what is not installed."""
    # The expected number of random faults: the length of each block over its mean interval.
    faults = sum(
        (each.end_us - each.start_us) * 2 // max(1, sum(each.every_us)) for each in scenario.faults
    )
    if len(scenario.servers) + len(scenario.loads) > _HOSTS_MAX:
        raise _too_large(f"{_HOSTS_MAX} hosts")
    if len(scenario.steps) + faults > _STEPS_MAX:
        raise _too_large(f"{_STEPS_MAX} steps")
    if scenario.end_us > _END_MAX_US:
        raise _too_large(f"a length of {show_time(_END_MAX_US)}")
    commands = [each.argv[0].upper() for each in scenario.commands]
    families = {family for load in scenario.loads for family in load.mix}
    for name, library, family, prefixes in _COMPILED:
        is_used = family in families or any(each.startswith(prefixes) for each in commands)
        if is_used and find_spec(library) is None:
            raise RequestError(f"{name} cannot run in the browser; use 'pyredis lab serve'.")
