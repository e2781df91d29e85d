"""``compat.bugs`` rejects wrong verdicts, and the fault search finds the known bugs."""

import subprocess
import sys
from collections import Counter

import pytest

from compat.bugs.__main__ import PASSES, agrees
from compat.bugs.catalog import PROGRAMS
from compat.bugs.failovers import __main__ as failovers
from compat.bugs.verdicts.__main__ import Result, judge
from compat.bugs.verdicts.programs import Program
from compat.bugs.verdicts.searched import SearchVerdict
from compat.bugs.verdicts.truth import Truth
from tests.support import ROOT

BY_NAME = {each.name: each for each in PROGRAMS}


def test_the_check_rejects_other_verdicts() -> None:
    def verdicts(failures: int, error: str = "AssertionError") -> Counter[str]:
        return +Counter({error: failures, PASSES: 20 - failures})

    counter, race = BY_NAME["counter"], BY_NAME["check_then_set"]
    assert agrees(counter, False, verdicts(20), verdicts(20))
    assert not agrees(counter, False, verdicts(20), verdicts(19))
    assert not agrees(counter, False, verdicts(20), verdicts(20, "TimeoutError"))
    assert not agrees(counter, False, verdicts(0), verdicts(0))
    assert not agrees(counter, True, verdicts(20), verdicts(20))
    assert agrees(race, False, verdicts(20), verdicts(10))
    assert not agrees(race, False, verdicts(20), verdicts(9))
    assert not agrees(race, True, verdicts(0), verdicts(1))


@pytest.mark.parametrize(
    ("truth", "claim", "outcome", "strict_outcome", "is_right"),
    [
        (Truth.UNHARMED, Truth.UNHARMED, "passed", "passed", True),
        (Truth.INTERRUPTED, Truth.INTERRUPTED, "passed", "failed", True),
        (Truth.BROKEN, Truth.BROKEN, "failed", "failed", True),
        (Truth.UNHARMED, None, "passed", "failed", False),
        (Truth.INTERRUPTED, Truth.INTERRUPTED, "skipped", "failed", False),
        (Truth.INTERRUPTED, Truth.INTERRUPTED, "passed", "passed", False),
        (Truth.INTERRUPTED, Truth.BROKEN, "failed", "failed", False),
        (Truth.BROKEN, Truth.INTERRUPTED, "passed", "failed", False),
    ],
)
def test_the_check_of_the_search_rejects_wrong_verdicts(
    truth: Truth, claim: Truth | None, outcome: str, strict_outcome: str, is_right: bool
) -> None:
    result = Result(
        Program.draw(1), truth, SearchVerdict(claim, outcome), SearchVerdict(claim, strict_outcome)
    )
    assert judge([result]) == is_right


@pytest.mark.parametrize(
    ("fact", "counts", "is_right"),
    [
        ("fails", {"Redis": 20, "here": 20}, True),
        ("fails", {"Redis": 20, "here": 19}, False),
        ("fails", {"Redis": 19, "here": 0}, True),
        ("fails", {"Redis": 0, "here": 20}, False),
        ("fails", {"Redis": 0, "here": 1}, False),
        ("fails", {"Redis": 0, "here": 0}, True),
        ("ClusterDownError", {"Redis": 20, "here": 1}, True),
        ("ClusterDownError", {"Redis": 20, "here": 0}, False),
    ],
)
def test_the_check_of_failovers_rejects_a_single_wrong_verdict(
    fact: str, counts: dict[str, int], is_right: bool
) -> None:
    case = {side: Counter({fact: count}) for side, count in counts.items()}
    assert failovers.judge({"case": case}, runs=20) == is_right


@pytest.mark.slow
def test_the_search_finds_bugs_and_passes_the_corrected_versions() -> None:
    names = [each.name for each in PROGRAMS if each.home == "server"]
    selection = [f"--only={each}" for each in [*names, "fixed_node"]]
    command = [sys.executable, "-m", "compat.bugs", "--search", *selection]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert ended.stdout.count("The test fails if ") >= 19
