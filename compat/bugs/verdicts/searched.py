"""The generated programs as a test of pytest, and the verdicts that the fault search gives them."""

import contextlib
import itertools
import os
from collections.abc import Generator, Iterator, Sequence
from typing import Any, NamedTuple

import pytest
import redis

from compat.bugs.verdicts.programs import Assertions, Execution, Harness, Program, Step
from compat.bugs.verdicts.truth import Truth
from compat.environments import ROOT
from pyredis.testing import no_faults, retried


class SearchVerdict(NamedTuple):
    """What the fault search reports: the worst result of a case, and the outcome of the test."""

    claim: Truth | None  # None if some cases have not been tried, and the others have survived
    outcome: str


def verdicts_of(
    programs: Sequence[Program], faults: Sequence[str], options: Sequence[str], *, strict: bool
) -> dict[Program, SearchVerdict]:
    """Run pytest in this process, with further ``options``. Return the verdicts."""
    collector = _Collector(programs, faults, strict=strict)
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    command = [__file__, "-c", os.devnull, f"--rootdir={ROOT}", "-ppyredis.testing.plugin"]
    command += ["-pno:cacheprovider", "-qq", "--no-summary", "--tb=native", *options]
    pytest.main(command, [collector, _SoftAssertions()])
    print()
    return collector.verdicts


class _Collector:
    """A plugin that makes a test of each program, and keeps its verdict."""

    def __init__(self, programs: Sequence[Program], faults: Sequence[str], *, strict: bool) -> None:
        self._faults = faults
        self._strict = strict
        self._programs = programs
        self.verdicts: dict[Program, SearchVerdict] = {}

    @pytest.fixture
    def servers(self, request: pytest.FixtureRequest) -> Any:
        name = "pyredis_sentinel" if "lost-write" in self._faults else "pyredis_server"
        return request.getfixturevalue(name)

    def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
        marker = pytest.mark.pyredis_fault_search(faults=self._faults, strict=self._strict)
        tests = [
            pytest.param(each, itertools.cycle(each.orders), id=str(index), marks=marker)
            for index, each in enumerate(self._programs)
        ]
        metafunc.parametrize(("program", "orders"), tests)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" or report.failed:
            index = int(report.nodeid.partition("[")[2].removesuffix("]"))
            claim = _claim_of(dict(report.user_properties))
            self.verdicts[self._programs[index]] = SearchVerdict(claim, report.outcome)


def _claim_of(properties: dict[str, object]) -> Truth | None:
    if properties.get("pyredis_cases_broke"):
        return Truth.BROKEN
    if properties.get("pyredis_cases_error"):
        return Truth.INTERRUPTED
    survived = properties.get("pyredis_cases_survived")
    return Truth.UNHARMED if survived and survived == properties["pyredis_cases"] else None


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
    subtests: pytest.Subtests,
    soft_assertions: list[bool],
) -> None:
    """Perform the steps of a program in their next order, and assert their effects."""
    execution.perform(next(orders))
    match program.assertions:
        case Assertions.TEST:
            assert execution.has_effects()
        case Assertions.SUBTEST:
            with subtests.test():
                assert execution.has_effects()
        case Assertions.PLUGIN:
            soft_assertions.append(execution.has_effects())
