"""The program that runs tests in a copy of the tree: ``python runner.py TASK REPORT``.

TASK is a JSON file with the arguments of ``Measure`` or ``Attempt``. Results are appended to the
file REPORT as lines of JSON, so that they outlast a crash.
"""

from __future__ import annotations

import json
import mmap
import os
import re
import signal
import sys
from collections import defaultdict
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest

MEMORY_BYTES = 4 << 30
HITS = "hits"  # the file in which probes set their bytes
IMPORT = ""  # in place of a test: what runs while the tests are collected


def cpu_seconds() -> float:
    """Return the CPU time of this process and of its children that have ended."""
    return sum(os.times()[:4])


def report(*row: object) -> None:
    with open(_report, "a") as file:
        print(json.dumps(row), file=file)


class Plugin:
    """Runs the tests that some files have in one tier, in a way that can be repeated."""

    def __init__(self, tier: str) -> None:
        self._tier = tier

    def run(self, files: list[str]) -> int:
        options = ["--assert=plain", "--tb=no", "-p", "no:cacheprovider", f"--tier={self._tier}"]
        options += ["--continue-on-collection-errors", f"--basetemp={os.environ['TMPDIR']}/t"]
        return pytest.main([*files, *options], plugins=[self])

    def pytest_configure(self) -> None:
        from hypothesis import Phase, settings  # after pytest has loaded its plugin

        phases = [Phase.explicit, Phase.generate]  # shrinking costs time and changes no verdict
        settings.register_profile("mutation", deadline=None, derandomize=True, phases=phases)
        settings.load_profile("mutation")


class Measure(Plugin):
    """Reports for each file its tests, their CPU seconds, and the tests that hit each probe."""

    def __init__(self, tier: str, files: list[str]) -> None:
        super().__init__(tier)
        with open(HITS, "r+b") as file:
            self._hits = mmap.mmap(file.fileno(), 0)
        self._take_hits()
        self._files = files
        self._tests: list[tuple[str, float]] = []
        self._reach: defaultdict[int, int] = defaultdict(int)  # a bit for each of those tests
        self.run(files)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._files = [each for each in self._files if not each.startswith(report.nodeid)]

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._imported = self._take_hits()
        for file in set(self._files) - {_file(item.nodeid) for item in session.items}:
            report(file, [], {})

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(
        self, item: pytest.Item, nextitem: pytest.Item | None
    ) -> Generator[None, object, object]:
        if not self._tests:
            _clear_caches()
            self._add(IMPORT, 0, self._imported)
        start = cpu_seconds()
        result = yield
        self._add(item.nodeid, cpu_seconds() - start, self._take_hits())
        if nextitem is None or nextitem.path != item.path:
            report(_file(item.nodeid), self._tests, self._reach)
            self._tests.clear()
            self._reach.clear()
        return result

    def _add(self, test: str, seconds: float, hits: list[int]) -> None:
        bit = 1 << len(self._tests)
        self._tests.append((test, round(seconds, 2)))
        for probe in hits:
            self._reach[probe] |= bit

    def _take_hits(self) -> list[int]:
        hits, self._hits[:] = self._hits[:], bytes(len(self._hits))
        return [match.start() for match in re.finditer(b"\1", hits)]


class Attempt(Plugin):
    """Runs tests until one fails or ``limit`` CPU seconds are used.

    Each test is reported as "failed" before it starts, in case it ends the process, and again with
    its outcome. ``tests`` has the CPU seconds that each one takes without a fault.
    """

    def __init__(self, tier: str, tests: dict[str, float], limit: float) -> None:
        super().__init__(tier)
        self._tests, self._limit, self._is_over = tests, limit, False
        signal.signal(signal.SIGPROF, self._interrupt)
        # Collecting all files would take longer than most trials do.
        waiting, size = list(tests), 8
        while waiting and not self._is_over:
            self._batch, waiting, size = waiting[:size], waiting[size:], size * 5
            self._start(self._batch[0])  # it fails if tests/conftest.py cannot be imported
            if (
                self.run(list(dict.fromkeys(map(_file, self._batch))))
                == pytest.ExitCode.USAGE_ERROR
            ):
                break

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed and not self._is_over:
            self._blame(next(each for each in self._batch if each.startswith(report.nodeid)))
            self._is_over = True

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        if self._is_over:
            items.clear()
            return
        batch = set(self._batch)
        items[:] = [item for item in items if item.nodeid in batch]
        report(self._batch[0], "waiting")
        for test in batch - {item.nodeid for item in items}:
            report(test, "missing")  # its parameters have changed since the baseline

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        self._start(item.nodeid)
        result = yield
        signal.setitimer(signal.ITIMER_PROF, 0)
        report(item.nodeid, self._outcome)
        if self._outcome in ("failed", "endless") or cpu_seconds() > self._limit:
            self._is_over = True
            item.session.shouldstop = "the trial is over"
        return result

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if self._outcome == "passed" or (self._outcome == "skipped" and report.failed):
            self._outcome = report.outcome

    def _blame(self, test: str) -> None:
        report(self._batch[0], "waiting")
        report(test, "failed")

    def _start(self, test: str) -> None:
        self._outcome = "passed"
        report(test, "failed")
        signal.setitimer(signal.ITIMER_PROF, 15 + 20 * self._tests[test], 1)

    def _interrupt(self, *_: Any) -> None:
        self._outcome = "endless"
        pytest.fail("out of CPU time")


def _file(test: str) -> str:
    return test.partition("::")[0]


def _clear_caches() -> None:
    """Make the product compute its cached results again, so that each file reaches their code."""
    for name, module in list(sys.modules.items()):
        for value in list(vars(module).values()) if name.startswith("pyredis.") else ():
            if hasattr(type(value), "cache_clear"):
                value.cache_clear()


if __name__ == "__main__":
    import resource  # Windows has none, and only imports this module

    sys.path[0] = os.getcwd()
    _task, _report = json.loads(Path(sys.argv[1]).read_text()), sys.argv[2]
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES, MEMORY_BYTES))
    if "files" in _task:
        Measure(**_task)
    else:
        # For the loops that no signal handler can end: in C, and in child processes.
        _seconds = int(_task["limit"]) + 90
        resource.setrlimit(resource.RLIMIT_CPU, (_seconds, _seconds))
        Attempt(**_task)
    os._exit(0)  # a faulty product may have left threads behind
