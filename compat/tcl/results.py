"""Parses the output of a test file and compares the results of two servers. No I/O.

Each run of a test is compared, but a suite's total counts each name once (see ``tally``). In the
files that choose their steps at random, steps of one kind count as one test.
"""

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from compat.tcl.files import RANDOMIZED
from compat.tcl.known import Known

Results = dict[str, str]
"""Maps the name of a test to its error message, or to ``PASSED``."""

PASSED: Final = ""
OUTSIDE: Final = "(outside the tests)"
"""The name under which an abort, a timeout or an error between two tests is reported."""

_EVENT: Final = re.compile(
    r"^\[ok\]: (?P<passed>.*) \(\d+ ms\)$"
    r"|^\[err\]: (?P<failed>.*) in tests/\S+\.tcl\n(?P<message>.*)"
    r"|^\[(?:err|exception)\]: (?P<outside>.*)"
    r"|^>{8} (?P<aborted>.*)",
    re.MULTILINE,
)


def parse(file: str, output: str, status: int | None) -> Results:
    """Return the results in the output of one file.

    ``status`` is the exit status of tclsh, or None after a timeout. A name that occurs again gets
    a number: "name (2)". In a randomized file all tests whose names differ only in numbers count
    as one test, which passes if all of them pass.
    """
    results: Results = {}
    seen: Counter[str] = Counter()
    for event in _EVENT.finditer(output):
        if event.lastgroup in ("outside", "aborted"):
            results.setdefault(OUTSIDE, event[event.lastgroup] or "failed")
            continue
        passed = event["passed"] is not None
        name = event["passed"] if passed else event["failed"]
        name = re.sub(r"\b127\.0\.0\.1:\d+", "ADDRESS", name)  # differs from run to run
        if file in RANDOMIZED:
            name = re.sub(r"\b\d+\b", "N", name)
        else:
            seen[name] += 1
            name += f" ({seen[name]})" if seen[name] > 1 else ""
        if not results.get(name):
            results[name] = PASSED if passed else event["message"] or "failed"
    if status is None:
        results[OUTSIDE] = "the file exceeded its time limit"
    elif status and not any(results.values()):
        results[OUTSIDE] = f"tclsh exited with status {status}"
    return results


@dataclass
class Comparison:
    """The results of pyredis in one file, measured against those of the reference."""

    file: str
    passes: dict[str, bool]
    """Tells for each test that the reference passes whether pyredis passes it too."""
    explained: dict[str, str] = field(default_factory=dict)
    """Maps a test that did not pass to the reason from the table of known differences."""
    unexplained: dict[str, str] = field(default_factory=dict)
    """Maps every other test that did not pass to its error message."""
    obsolete: list[str] = field(default_factory=list)
    """The rows of the table whose tests all passed."""


def tally(comparisons: Iterable[Comparison]) -> tuple[int, int]:
    """Return how many different tests pyredis passes, and how many the reference passes.

    A test counts once, and passes only if all of its runs do. The files of Sentinel and the cluster
    repeat their setup steps, and some tests run in both RESP2 and RESP3.
    """
    passes: dict[str, bool] = {}
    for comparison in comparisons:
        for name, has_passed in comparison.passes.items():
            first_run = re.sub(r" \(\d+\)$", "", name)
            test = first_run if first_run in comparison.passes else name
            test = re.sub(r"(?i)\bresp ?[23]\b", "RESP", test)
            passes[test] = passes.get(test, True) and has_passed
    return sum(passes.values()), len(passes)


def pattern(row: Known) -> str:
    """Return a regular expression, valid in Python and Tcl, for a known failure's test names."""
    return "^" + ".*".join(re.escape(part) for part in row.test.split("*")) + "$"


def row_for(file: str, name: str, known: Iterable[Known]) -> Known | None:
    """Return the row that lists a test, or None."""
    return next((row for row in known if row.file == file and re.match(pattern(row), name)), None)


def compare(file: str, reference: Results, ours: Results, known: Iterable[Known]) -> Comparison:
    """Compare the results of one file.

    A test that pyredis did not reach counts as failed. So does a failure under a name that the
    reference never reported, although it is not part of the total.
    """
    expected = [name for name, message in reference.items() if message == PASSED]
    if file in RANDOMIZED and ours and not any(ours.values()):
        # The file ran to its end, so a test that is missing was not drawn.
        expected = [name for name in expected if name in ours]
    failed = {name: ours.get(name, "not reached") for name in expected if ours.get(name) != PASSED}
    comparison = Comparison(file, {name: name not in failed for name in expected})
    # If the reference passes nothing, the environment is broken and exempts nothing.
    exempt = reference.keys() - {OUTSIDE} if expected else set()
    failed |= {name: message for name, message in ours.items() if message and name not in exempt}

    rows = [row for row in known if row.file == file]
    for name, message in failed.items():
        row = row_for(file, name, rows)
        # A test that was not reached says nothing about the difference that the row describes.
        if row is not None and (name in ours or row.skip):
            comparison.explained[name] = row.reason
        else:
            comparison.unexplained[name] = message
    for row in rows:
        messages = [message for name, message in ours.items() if re.match(pattern(row), name)]
        if messages and not any(messages):
            comparison.obsolete.append(row.test)
    return comparison
