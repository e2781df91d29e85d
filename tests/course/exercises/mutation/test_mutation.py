"""The operators make the promised changes, and the runner reports what a grader misses."""

from __future__ import annotations

import argparse
from pathlib import Path

import pytest

from tests.course.exercises.mutation.operators import Mutant, draw_mutants
from tests.course.exercises.mutation.runner import add_options, run_mutants

SOLUTION = """
class Voter:
    def observe(self, term):
        print(term)
        if term > self.term:
            self.term = term + 1
            self.vote = None
        self.save()
"""


@pytest.mark.parametrize(
    "changed",
    [
        "self.vote = None\n        pass",
        "self.vote = None\n            self.save()",
        "term + 1\n        self.vote = None\n        self.save()",
        "self.save()\n        if term",
        "if term >= self.term",
        "term + 0",
        "term - 1",
        "self.term = self.term + 1",
        "self.vote = None\n        self.vote = None",
    ],
)
def test_a_change_is_made_once_and_output_is_left_alone(changed: str) -> None:
    sources = [each.source for each in draw_mutants({"voter": SOLUTION}, seed=1)]
    assert sum(changed in source for source in sources) == 1
    assert all("print(term)" in source for source in sources)


def test_the_seed_decides_the_order() -> None:
    first, again, other = (list(draw_mutants({"voter": SOLUTION}, seed)) for seed in (1, 1, 2))
    assert first == again != other


def test_a_miss_fails_the_run_until_a_better_grader_is_asked(tmp_path: Path) -> None:
    mutants = [Mutant("voter", name, name) for name in ("crude", "subtle", "harmless")]
    parser = argparse.ArgumentParser()
    add_options(parser, count=3)
    journal = ["--journal", str(tmp_path / "journal")]
    asked = []

    def lenient(mutant: Mutant) -> str:
        return "wrong" if mutant.source == "crude" else ""

    def strict(mutant: Mutant) -> str:
        asked.append(mutant.source)
        return "" if mutant.source == "harmless" else "wrong"

    assert run_mutants(mutants, lenient, strict, parser.parse_args(journal)) == 1
    assert run_mutants(mutants, strict, strict, parser.parse_args(journal)) == 1
    assert asked == ["subtle", "harmless"]
    assert run_mutants(mutants, strict, strict, parser.parse_args([*journal, "--regrade"])) == 0
