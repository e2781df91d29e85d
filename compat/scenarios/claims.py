"""Check on Redis 8.8 what the lessons, the pitfalls and the model answers claim.

    python -m compat.scenarios.claims                        all of them
    python -m compat.scenarios.claims 'lesson/quorum/*' -v   those of some scenarios, each listed

A *claim* is an expectation, the goal of a task with its solution, or the simulator's answer to a
prediction, within the tolerance that a student gets. Each scenario runs on real processes, without
a grace period. If a claim fails, the scenario runs twice more, and the majority decides. Prose and
captions are checked only as far as an expectation repeats them.

The exit status is 1 if a claim does not hold.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

from compat.environments import redis_server
from compat.scenarios.cases import make_case
from pyredis.course import library
from pyredis.course.document import Document, Prediction, parse_document
from pyredis.course.experiments import Result, run_experiment, scenario_text
from pyredis.lab.scenario.actions.process import PowerOff, Start
from pyredis.lab.scenario.model import Expectation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.world.trace import Trace
from pyredis.testbed.run import RealRun, Setup

ANSWERS = Path(__file__).parents[2] / "docs/answers"
_ABOUT_PYREDIS = "it is about a disabled safeguard, not about Redis"


class Claim(NamedTuple):
    """Something that a document says about a run."""

    lines: tuple[str, ...]  # expectations, all of which must hold
    obstacle: str = ""  # why Redis cannot show it


def with_answers(lesson: Document) -> Document:
    """Return a built-in lesson, continued by its model answers. Raises CourseError."""
    (path,) = Path(library.__file__).with_name("lessons").glob(f"[0-9][0-9]-{lesson['name']}.md")
    parts = (each.read_text("utf-8") for each in (path, ANSWERS / path.name))
    return parse_document("\n".join(parts), lesson["name"])


def claims(document: Document, name: str) -> list[Claim]:
    """Return the claims about an experiment."""
    found = [Claim((line,)) for line in document["experiments"][name]["expectations"]]
    blocks = [each for each in document["blocks"] if each["type"] == "predict"]
    if predictions := [each for each in blocks if each["experiment"] == name]:
        result = run_experiment(document, name)
        found += (_answer(each, result) for each in predictions)
    obstacle = _obstacle(document, name)
    return [each._replace(obstacle=obstacle or each.obstacle) for each in found]


def _answer(prediction: Prediction, result: Result) -> Claim:
    """Return the claim that Redis answers a prediction as the simulator does."""
    if measure := prediction["measure"]:
        number, _, unit = result["values"][measure].partition(" ")
        value, tolerance = float(number), prediction["tolerance"]
        bounds = (">=", max(0, value - tolerance)), ("<=", value + tolerance)
        return Claim(tuple(f"expect {measure} {sign} {limit:g}{unit}" for sign, limit in bounds))
    conditions = (each["condition"] for each in prediction["choices"])
    condition = next(filter(result["holds"].get, conditions))
    is_event = condition.startswith(("event ", "no event "))
    return Claim((f"expect {condition}",), "only the simulator has this event" if is_event else "")


def _obstacle(document: Document, name: str) -> str:
    """Return why a run on Redis would say nothing about an experiment, or ""."""
    text = scenario_text(document, name, with_expectations=False)
    if document["experiments"][name]["without"]:
        return _ABOUT_PYREDIS
    actions = [step.action for step in parse_scenario(text).steps]
    if any(isinstance(each, PowerOff) and Start(each.node) in actions for each in actions):
        return "a real disk cannot lose power"
    if "protected-mode yes" in text and "requirepass" not in text:
        return "protected mode admits the lab's clients, since all of 127.0.0.0/8 is local"
    return make_case(name, text).obstacle


class _CompleteRun(RealRun):
    """A run that goes on after a failed expectation."""

    def __init__(self, text: str, seed: int) -> None:
        scenario = parse_scenario(text)
        programs = dict.fromkeys(scenario.servers, (redis_server(),))
        super().__init__(scenario, seed, Setup(programs), Trace())
        self.reasons: dict[int, str] = {}  # by the line of an expectation

    def fail(self, expectation: Expectation, reason: str) -> None:
        self.reasons[expectation.line] = reason


def failures(text: str, checked: list[Claim], seed: int) -> dict[Claim, str]:
    """Run a scenario on Redis, and return the claims that do not hold, each with the reason."""
    owners = [(claim, line) for claim in checked for line in claim.lines]
    run = _CompleteRun(text + "".join(f"{line}\n" for _, line in owners), seed)
    outcome = run.run()
    problems = [str(each) for each in outcome.violations if each.kind in ("start", "lab")]
    problems += (each for each in outcome.remarks if each.startswith("cannot be checked"))
    if problems:
        return dict.fromkeys(checked, problems[0])
    first = text.count("\n") + 1
    return {owners[line - first][0]: reason for line, reason in run.reasons.items()}


def check(document: Document, name: str) -> list[tuple[Claim, list[str]]]:
    """Return each claim about an experiment, with a reason for each run in which it failed."""
    found, text = claims(document, name), scenario_text(document, name, with_expectations=False)
    checked = [each for each in found if not each.obstacle]
    runs = [failures(text, checked, 1)] if checked else []
    if any(runs):
        runs += (failures(text, checked, seed) for seed in (2, 3))
    return [(claim, [run[claim] for run in runs if claim in run]) for claim in found]


def _experiments() -> Iterator[tuple[str, Document, str]]:
    for kind in ("lesson", "pitfall"):
        for each in library.installed(kind):
            document = with_answers(each) if kind == "lesson" else each
            for name in document["experiments"]:
                yield f"{kind}/{document['name']}/{name}", document, name


def main() -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", default=["*"], help="patterns of scenario names")
    parser.add_argument("--jobs", type=int, default=8, help="scenarios at a time (default: 8)")
    parser.add_argument(
        "-v", "--verbose", action="store_true", help="also list the claims that hold"
    )
    options = parser.parse_args()
    chosen = [each for each in _experiments() if any(fnmatch(each[0], n) for n in options.names)]
    if not chosen:
        parser.error("no scenario has such a name")
    places, documents, names = zip(*chosen, strict=True)
    totals: Counter[str] = Counter()
    with ProcessPoolExecutor(options.jobs) as pool:
        for place, results in zip(places, pool.map(check, documents, names), strict=True):
            for claim, reasons in results:
                verdict = ("holds", "holds in 2 of 3 runs", "FAILS", "FAILS")[len(reasons)]
                verdict = f"not checked: {claim.obstacle}" if claim.obstacle else verdict
                totals[verdict] += 1
                if options.verbose or (verdict != "holds" and claim.obstacle != _ABOUT_PYREDIS):
                    print(f"{place}: {'; '.join(claim.lines)}: {verdict}", flush=True)
                    print(end="".join(f"    {reason}\n" for reason in reasons))
    print(*(f"{count:4}  {verdict}" for verdict, count in totals.most_common()), sep="\n")
    return int("FAILS" in totals)


if __name__ == "__main__":
    sys.exit(main())
