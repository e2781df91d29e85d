"""``python -m compat.bugs``: does ``pyredis.testing`` catch the bugs that Redis shows?

    python -m compat.bugs                       the table of verdicts, 20 runs in each cell
    python -m compat.bugs --runs 1 --only counter
    python -m compat.bugs --search              the fault search, on each program's normal case
    python -m compat.bugs --libraries           the fault search on other projects, then on Redis

A verdict is "passes", or the class of the exception that fails the test. A fixture must give Redis'
verdict in every run; for a race, it must fail at least half as often as Redis. On Redis itself each
bug must show, and each corrected version must pass.

On Redis, independent code injects the faults: a proxy breaks the connections, signals stop the
processes, and a stall is a real sleep. Programs for one server also run on pyredis' groups, but are
compared with a single Redis server. pyredis' Sentinels have a failure timeout of 5 s at speed=100,
and those of Redis 2 s of real time.
"""

import argparse
import contextlib
import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import pytest

from compat.bugs.catalog import PROGRAMS
from compat.bugs.fixtures import Fixture
from compat.bugs.libraries import LIBRARIES, PACKAGES
from compat.bugs.program import SINGLE, Program
from compat.bugs.reference import PlannedFault, RedisCluster, RedisSentinels, RedisServer
from compat.environments import ROOT, own_requirements, python_environment

PASSES: Final = "passes"
FINDINGS_MIN: Final = 22
_REFERENCES: Final = {"server": RedisServer, "sentinel": RedisSentinels, "cluster": RedisCluster}
_IN_ENVIRONMENT: Final = "COMPAT_BUGS_HAS_LIBRARIES"


def verdict(site: Any, program: Program, fixed: bool) -> str:
    """Run a program once on a fresh site."""
    with site.fresh():
        try:
            program.run(site, fixed)
        except Exception as error:
            return type(error).__name__
    return PASSES


def agrees(program: Program, fixed: bool, reference: Counter[str], own: Counter[str]) -> bool:
    """Return whether a fixture's verdicts are those of Redis, and those are as intended."""
    failures = set(reference) - {PASSES}
    if fixed or not program.is_race:
        return own == reference and len(reference) == 1 and bool(failures) != fixed
    found, expected = (each.total() - each[PASSES] for each in (own, reference))
    return set(own) - {PASSES} == failures and 2 * found >= expected > 0


def compare(programs: Sequence[Program], runs: int) -> bool:
    """Print how many runs fail on Redis and on each fixture. Return whether all agree."""
    print(f"{f'failures in {runs} runs':25}", *(f"{each:>8}" for each in ("Redis", *SINGLE)))
    is_equal = True
    with contextlib.ExitStack() as cleanup:
        references = {kind: _REFERENCES[kind](cleanup) for kind in {each.home for each in programs}}
        for program in programs:
            for fixed in (False, True):
                reference = Counter(
                    verdict(references[program.home], program, fixed) for _ in range(runs)
                )
                cells, notes = [str(runs - reference[PASSES])], sorted(set(reference) - {PASSES})
                for kind in SINGLE:
                    own = _verdicts_on(kind, program, fixed, runs)
                    cells.append(str(runs - own[PASSES]) if own else "-")
                    if own and not agrees(program, fixed, reference, own):
                        notes.append(f"DIFFERS on {kind}: {dict(own)}")
                        is_equal = False
                name = "  corrected" if fixed else program.name
                print(f"{name:25}", *(f"{each:>8}" for each in cells), "", *notes, flush=True)
    return is_equal


def _verdicts_on(kind: str, program: Program, fixed: bool, runs: int) -> Counter[str]:
    if kind not in program.fixtures:
        return Counter()
    with contextlib.ExitStack() as cleanup:
        site = Fixture(kind, cleanup)
        return Counter(verdict(site, program, fixed) for _ in range(runs))


class _Results:
    """A pytest plugin that keeps the message of each test by its parameters; "" unless it fails."""

    def __init__(self) -> None:
        self.messages: dict[str, str] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" or not report.passed:
            message = report.longreprtext if report.failed else ""
            self.messages[report.nodeid.partition("[")[2][:-1]] = message


def _search(test: str, names: Sequence[str]) -> dict[str, str]:
    results = _Results()
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    options = ["-c", os.devnull, f"--rootdir={ROOT}", "-ppyredis.testing.plugin"]
    options += ["-pno:cacheprovider", "-qq", "--no-summary", "--tb=short", "-k", " or ".join(names)]
    pytest.main([f"{Path(__file__).with_name('normal_cases.py')}::{test}", *options], [results])
    print()
    return results.messages


def search_programs(programs: Sequence[Program]) -> bool:
    """Print what the fault search finds. Return whether it finds enough, with no false alarm.

    A program in which the usual faults show no bug is also tried with late replies.
    """
    messages = _search("test_program", [each.name for each in programs])
    if missed := [each.name for each in programs if not messages[f"{each.name}-bug"]]:
        for name, message in _search("test_late_reply", missed).items():
            name = name.rpartition("-")[0]  # without the delay
            messages[name] = messages[name] or message
    found = alarms = 0
    for program in programs:
        bug, fixed = (messages[f"{program.name}-{each}"] for each in ("bug", "fixed"))
        found += "--pyredis-fault=" in bug
        alarms += bool(fixed)
        finding = bug.partition("\n")[0] if "--pyredis-fault=" in bug else "shows without a fault"
        print(f"{program.name:25}", finding if bug else "not found")
        if fixed:
            print(f"  FALSE ALARM on its corrected version: {fixed}")
    print(f"{found} of {len(programs)} bugs found with a fault; {alarms} false alarms")
    return not alarms and (found >= FINDINGS_MIN or len(programs) < len(PROGRAMS))


def search_libraries() -> bool:
    """Print what the fault search finds in other projects. Return whether Redis confirms it all."""
    messages = _search("test_library", ["library"])
    is_confirmed = bool(messages)
    with contextlib.ExitStack() as cleanup:
        site = RedisServer(cleanup)
        for name, message in messages.items():
            program = next(each for each in LIBRARIES if name.startswith(f"{each.name}-"))
            if case := re.search(r"--pyredis-fault=(\S+):(\S+):(\d+)", message):
                normal = verdict(site, program, False)
                site.proxy.planned_fault = PlannedFault(case[1], case[2], int(case[3]))
                result, sentence = verdict(site, program, False), message.partition("\n")[0]
                is_confirmed &= normal == PASSES and f"({result}" in sentence
                print(f"{program.name}: {sentence}\n  on Redis: {result}; without it: {normal}")
            elif message:
                is_confirmed = False
                print(f"{name}: {message}")
    return is_confirmed


def main() -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, default=20)
    parser.add_argument("--only", action="append", choices=[each.name for each in PROGRAMS])
    parser.add_argument("--search", action="store_true")
    parser.add_argument("--libraries", action="store_true")
    options = parser.parse_args()
    programs = [each for each in PROGRAMS if each.name in (options.only or [each.name])]
    if options.libraries and _IN_ENVIRONMENT not in os.environ:
        packages = [*own_requirements(), "pytest", "time-machine", *PACKAGES]
        command = [python_environment("bugs", packages), "-m", "compat.bugs", "--libraries"]
        return subprocess.call(command, cwd=ROOT, env={**os.environ, _IN_ENVIRONMENT: "1"})
    if options.libraries:
        return int(not search_libraries())
    return int(
        not (search_programs(programs) if options.search else compare(programs, options.runs))
    )


if __name__ == "__main__":
    sys.exit(main())
