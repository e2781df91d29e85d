"""Grades mutants, and asks a second judge about those that keep full marks.

A mutant that the judge shows to be wrong is a defect of the grader. One that passes both is listed,
for a person to read. With ``--journal``, each verdict is appended to a file as a line of JSON, and
the same command continues where it was stopped.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import time
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass
from enum import Enum
from itertools import islice
from pathlib import Path

from tests.course.exercises.mutation.operators import Mutant

Examiner = Callable[[Mutant], str]
"""A grader or a judge. It returns the first failure of a mutant, or "" if it finds none."""


class Outcome(Enum):
    """What has become of a mutant."""

    CAUGHT = "caught"  # It loses marks.
    MISSED = "missed"  # It has full marks, but the judge shows that it is wrong.
    SURVIVED = "survived"  # It passes the grader and the judge.
    UNJUDGED = "unjudged"  # It has full marks, and the judge has not been asked.


@dataclass(frozen=True)
class Verdict:
    """A line of the journal: what the grader or the judge has said about a mutant."""

    examiner: str  # "grader" or "judge"
    digest: str  # of the mutant's source
    mutant: str
    failure: str
    cpu_s: float  # of this process


class Journal:
    """The verdicts so far. Without a path, they are kept only in memory."""

    def __init__(self, path: Path | None) -> None:
        self._path = path
        lines = path.read_text("utf-8").splitlines() if path and path.exists() else []
        verdicts = [Verdict(**json.loads(line)) for line in lines]
        self._verdicts = {(each.examiner, each.digest): each for each in verdicts}

    def forget_full_marks(self) -> None:
        """Have the mutants that the grader has passed graded again."""
        for key, verdict in list(self._verdicts.items()):
            if verdict.examiner == "grader" and not verdict.failure:
                del self._verdicts[key]

    def failure(self, name: str, examine: Examiner, mutant: Mutant) -> str:
        """Return what an examiner says about a mutant. It is asked only if that is not known."""
        digest = hashlib.sha256(mutant.source.encode()).hexdigest()[:16]
        if (name, digest) not in self._verdicts:
            started_s = time.process_time()
            failure = examine(mutant)
            cpu_s = round(time.process_time() - started_s, 2)
            self._add(Verdict(name, digest, str(mutant), failure, cpu_s))
        return self._verdicts[name, digest].failure

    def _add(self, verdict: Verdict) -> None:
        self._verdicts[verdict.examiner, verdict.digest] = verdict
        if self._path:
            with self._path.open("a", encoding="utf-8") as file:
                print(json.dumps(asdict(verdict)), file=file)


def add_options(parser: argparse.ArgumentParser, count: int) -> None:
    """Add the options of ``run_mutants``, and ``--seed`` for ``draw_mutants``."""
    add = parser.add_argument
    add("--count", type=int, default=count, help=f"how many mutants to draw ({count})")
    add("--seed", type=int, default=1, help="chooses the mutants (1)")
    add("--matching", default="", metavar="TEXT", help="of these, try those described with TEXT")
    add("--journal", type=Path, metavar="FILE", help="record verdicts, and reuse the recorded ones")
    add("--regrade", action="store_true", help="do not reuse full marks: the grader has changed")
    add("--no-judge", action="store_true", help="only list the mutants with full marks")


def run_mutants(
    mutants: Iterable[Mutant], grade: Examiner, judge: Examiner, options: argparse.Namespace
) -> int:
    """Print the outcome for each mutant, and a summary. Return 1 if the grader has missed one."""
    journal = Journal(options.journal)
    if options.regrade:
        journal.forget_full_marks()
    outcomes: dict[Mutant, Outcome] = {}
    for mutant in islice(mutants, options.count):
        if options.matching not in str(mutant):
            continue
        if failure := journal.failure("grader", grade, mutant):
            outcome = Outcome.CAUGHT
        elif options.no_judge:
            outcome = Outcome.UNJUDGED
        elif failure := journal.failure("judge", judge, mutant):
            outcome = Outcome.MISSED
        else:
            outcome = Outcome.SURVIVED
        outcomes[mutant] = outcome
        print(f"{outcome.value:9} {mutant}", flush=True)
        if failure:
            print(f"{'':9} {failure.splitlines()[0]}", flush=True)
    _print_summary(outcomes)
    return int(Outcome.MISSED in outcomes.values())


def _print_summary(outcomes: dict[Mutant, Outcome]) -> None:
    print("\nWith full marks:")
    for mutant, outcome in outcomes.items():
        if outcome is not Outcome.CAUGHT:
            print(f"  {outcome.value:9} {mutant}")
    counts = Counter(outcomes.values())
    totals = ", ".join(f"{counts[outcome]} {outcome.value}" for outcome in Outcome)
    print(f"{len(outcomes)} mutants: {totals}")
