"""A pytest plugin for mutation testing: it runs the tests against one mutation after another.

The baseline runs each test once on instrumented rules, and records its CPU time and the faults
that it triggers. A trial then plants one fault in a forked process, by replacing the code objects
of the imported functions, and runs the tests that trigger it, cheapest first, until one fails.
"""

from __future__ import annotations

import ast
import gc
import importlib
import json
import os
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from types import CodeType, FunctionType
from typing import Any, NamedTuple

import pytest
from _pytest.runner import runtestprotocol
from hypothesis import Phase, settings

from tests.soak.mutation.faults import PATHS, PROBE, Fault, instrument, plant

# A test that causes one of these audit events depends on real time, so it is skipped.
REAL_WORLD = {"subprocess.Popen", "os.fork", "socket.bind", "socket.connect"}


class Measurement(NamedTuple):
    """The result of one test on unmodified code, and the mutations that it could detect."""

    test: str
    outcome: str  # "passed", "failed" or "skipped"
    seconds: float  # of CPU time
    triggered: list[int]  # indexes into the population of faults


class Trials:
    """The plugin that tries each mutation in ``drawn``, prints the result and counts
    those caught.
    """

    def __init__(self, faults: list[Fault], drawn: list[Fault], limit: float, cache: Path) -> None:
        self.caught = 0
        self._faults, self._drawn, self._limit, self._cache = faults, drawn, limit, cache
        self._items: dict[str, pytest.Item] = {}
        self._modules = {path: importlib.import_module(_module_name(path)) for path in PATHS}
        self._sources = {path: Path(path).read_text() for path in PATHS}
        self._functions = [each for each in gc.get_objects() if type(each) is FunctionType]

    def pytest_configure(self) -> None:
        phases = [Phase.explicit, Phase.generate]  # shrinking costs time and changes no verdict
        settings.register_profile("mutation", deadline=None, derandomize=True, phases=phases)
        settings.load_profile("mutation")

    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if session.testsfailed:
            raise session.Interrupted("errors during collection")
        self._items = {item.nodeid: item for item in session.items}
        gc.freeze()
        baseline = self._baseline()
        passed = [each for each in baseline if each.outcome == "passed"]
        passed.sort(key=lambda each: each.seconds)
        triggers: dict[Fault, list[Measurement]] = {fault: [] for fault in self._faults}
        for each in passed:
            for number in each.triggered:
                triggers[self._faults[number]].append(each)
        print(
            f"baseline: {len(passed)} tests pass in {sum(each.seconds for each in passed):.0f} s "
            f"and trigger {sum(map(bool, triggers.values()))} of {len(triggers)} possible faults"
        )
        for fault in self._drawn:
            is_caught, detail = self._try(fault, triggers[fault])
            self.caught += is_caught
            print(f"{'caught  ' if is_caught else 'SURVIVED'} {fault}\n         {detail}")
        return True

    def _baseline(self) -> list[Measurement]:
        """Run each test on unmodified code, unless its result is cached, and return all results."""
        with self._cache.open("a+", buffering=1) as file:
            file.seek(0)
            known = {row[0]: Measurement(*row) for row in map(json.loads, file)}
            missing = [test for test in self._items if test not in known]
            for row in _in_child(self._measure, missing):
                known[row[0]] = Measurement(*row)
                print(json.dumps(row), file=file)
        for test in self._items:
            if known[test].outcome == "failed":
                print(f"fails without a fault, and is not used: {test}")
        return [known[test] for test in self._items]

    def _try(self, fault: Fault, tests: list[Measurement]) -> tuple[bool, str]:
        """Return whether a test catches the fault, and which one, or why none does."""
        count = 0
        for test, outcome in _in_child(self._run_with, fault, tests):
            if outcome == "failed":
                # The test may depend on those that ran before it in the baseline.
                [(_, control)] = _in_child(self._run_with, None, [tests[count]])
                if control == "passed":
                    return True, test
                return self._try(fault, tests[count + 1 :])
            count += 1
        return False, f"{count} tests pass, of {len(tests)} that trigger it"

    # In a child process

    def _measure(self, tests: list[str]) -> Iterator[Measurement]:
        triggered: set[int] = set()

        def probe(number: int, harmless: bool | None, value: object = None) -> object:
            if harmless is None or (not value) is harmless:
                triggered.add(number)
            return value

        for path in PATHS if tests else ():
            faults = [each for each in enumerate(self._faults) if each[1].path == path]
            setattr(self._modules[path], PROBE, probe)
            self._install(path, instrument(self._sources[path], faults))
        for test in tests:
            triggered.clear()
            start = time.process_time()
            outcome = self._run(test, 120)
            yield Measurement(test, outcome, time.process_time() - start, sorted(triggered))

    def _run_with(self, fault: Fault | None, tests: list[Measurement]) -> Iterator[tuple[str, str]]:
        if fault is not None:
            self._install(fault.path, plant(self._sources[fault.path], fault))
        for each in tests:
            outcome = self._run(each.test, 3 + 10 * each.seconds)
            yield each.test, outcome
            if outcome == "failed" or time.process_time() > self._limit:
                return

    def _install(self, path: str, tree: ast.Module) -> None:
        """Give the imported functions of a module the code of ``tree``."""
        filename = str(self._modules[path].__file__)
        codes = {_key(code): code for code in _codes(compile(tree, filename, "exec"))}
        for function in self._functions:
            if function.__code__.co_filename == filename and function.__name__ != "<lambda>":
                function.__code__ = codes[_key(function.__code__)]

    def _run(self, test: str, seconds: float) -> str:
        """Run one test; it fails after ``seconds`` of CPU time, as in an endless loop."""
        signal.setitimer(signal.ITIMER_PROF, seconds)
        reports = runtestprotocol(self._items[test], log=False)
        signal.setitimer(signal.ITIMER_PROF, 0)
        outcomes = {report.outcome for report in reports}
        return next(each for each in ("skipped", "failed", "passed") if each in outcomes)


def _in_child(work: Callable[..., Iterator[Any]], *arguments: Any) -> Iterator[Any]:
    """Run a generator in a forked process, and yield its values, which travel as JSON."""
    reader, writer = os.pipe()
    if (pid := os.fork()) == 0:
        try:
            os.close(reader)
            sys.addaudithook(_skip_real_world)
            signal.signal(signal.SIGPROF, lambda *_: pytest.fail("out of CPU time"))
            for value in work(*arguments):
                os.write(writer, json.dumps(value).encode() + b"\n")
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(0)
    os.close(writer)
    try:
        with open(reader) as lines:
            yield from map(json.loads, lines)
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def _skip_real_world(event: str, arguments: object) -> None:
    if event in REAL_WORLD:
        pytest.skip("uses real processes or sockets")


def _module_name(path: str) -> str:
    return "pyredis." + path.removesuffix(".py").replace("/", ".")


def _codes(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _codes(constant)


def _key(code: CodeType) -> tuple[str, int]:
    return code.co_name, code.co_firstlineno
