"""The generated programs as a test of pytest, and the verdicts that the fault search gives them."""

from __future__ import annotations

import contextlib
import itertools
import os
from collections.abc import Generator, Iterator, Sequence
from enum import StrEnum
from typing import Any, Final

import pytest
import redis

from compat.bugs.verdicts.programs import Assertions, Deployment, Execution, Harness, Program, Step
from compat.environments import ROOT
from pyredis.testing import no_faults, retried

_MARKERS: Final = {
    Deployment.SERVER: pytest.mark.pyredis_fault_search,
    Deployment.SENTINEL: pytest.mark.pyredis_fault_search(faults="failover"),
}


class Verdict(StrEnum):
    """A verdict of the fault search. The value is the outcome that pytest reports for it."""

    PASSED = "passed"
    INCONCLUSIVE = "skipped"
    BUG = "failed"


def verdicts_of(
    programs: Sequence[Program], deployment: Deployment, options: Sequence[str]
) -> dict[int, Verdict]:
    """Run pytest in this process, with further ``options``. Return the verdicts by seed."""
    collector = _Collector(programs, deployment)
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    command = [__file__, "-c", os.devnull, f"--rootdir={ROOT}", "-ppyredis.testing.plugin"]
    command += ["-pno:cacheprovider", "-qq", "--no-summary", "--tb=native", *options]
    pytest.main(command, [collector, _SoftAssertions()])
    print()
    return collector.verdicts


class _Collector:
    """A plugin that makes a test of each program, and keeps its verdict."""

    def __init__(self, programs: Sequence[Program], deployment: Deployment) -> None:
        self._deployment = deployment
        self._programs = programs
        self.verdicts: dict[int, Verdict] = {}

    @pytest.fixture
    def servers(self, request: pytest.FixtureRequest) -> Any:
        return request.getfixturevalue(f"pyredis_{self._deployment}")

    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        marker = _MARKERS[self._deployment]
        tests = [
            pytest.param(each, itertools.cycle(each.orders), id=str(each.seed), marks=marker)
            for each in self._programs
        ]
        metafunc.parametrize(("program", "orders"), tests)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" or report.failed:
            seed = int(report.nodeid.partition("[")[2].removesuffix("]"))
            self.verdicts[seed] = Verdict(report.outcome)


class _SoftAssertions:
    """A plugin that fails a test without an exception, as pytest-check does."""

    def __init__(self) -> None:
        self._conditions: list[bool] = []

    @pytest.fixture
    def soft_assertions(self) -> list[bool]:
        return self._conditions

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, Any, Any]:
        report = yield
        if not all(self._conditions):
            report.outcome = "failed"
            report.longrepr = "A soft assertion has failed."
        self._conditions.clear()
        return report


@pytest.fixture
def execution(program: Program, servers: Any) -> Iterator[Execution]:
    """The clients and the data of a program, and the assertion of its teardown."""

    def connect(library: Any, **options: Any) -> Any:
        return servers.client(**options) if library is redis else servers.async_client(**options)

    harness = Harness(connect, retried, no_faults)
    with contextlib.closing(Execution(program, harness)) as started:
        yield started
        if program.assertions is Assertions.TEARDOWN:
            assert started.has_effects()


def test_program(
    program: Program,
    orders: Iterator[Sequence[Step]],
    execution: Execution,
    request: pytest.FixtureRequest,
) -> None:
    """Perform the steps of a program in their next order, and assert their effects."""
    execution.perform(next(orders))
    match program.assertions:
        case Assertions.TEST:
            assert execution.has_effects()
        case Assertions.SUBTEST:
            with request.getfixturevalue("subtests").test():
                assert execution.has_effects()
        case Assertions.PLUGIN:
            request.getfixturevalue("soft_assertions").append(execution.has_effects())
