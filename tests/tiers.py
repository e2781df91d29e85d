"""The plugin that gives each test its tier, and pytest the option ``--tier``.

A test is in exactly one tier, which ``tier_of`` chooses by what the test protects. README.md in
this folder says which command runs which tier.
"""

import zlib
from collections import defaultdict
from pathlib import Path
from typing import Final

import pytest

SLOW_TIERS: Final = ("slow-1", "slow-2", "slow-3", "slow-4", "slow-5")
TIERS: Final = ("quick", "style", "ci", *SLOW_TIERS)

HIGH_AVAILABILITY: Final = (
    "tests/persistence/",
    "tests/durability/",
    "tests/replication/",
    "tests/sentinel/",
    "tests/cluster/",
    "tests/lab/test_scenarios.py",
    "tests/local/",
    "tests/feature_combinations/",
    "tests/platforms/test_end_to_end.py",
)
"""Every test function here runs for every change, however slow it is."""

BUILT_ON_THE_SERVER: Final = (
    "tests/caching/",
    "tests/course/",
    "tests/lab/",
    "tests/local/",
    "tests/testbed/",
    "tests/testing/",
    "tests/tools/",
)
"""The tests of the packages above the server. ``make test`` leaves them to the tier ``ci``."""

STYLE: Final = "tests/style/"

# A test that uses one of these compares pyredis with Redis, or with data that others have recorded.
_REFERENCE_FIXTURES: Final = {"reference_server", "redis_server", "samples"}
_REFERENCE_PROGRAMS: Final = {
    "redis-server",
    "redis-sentinel",
    "redis-cli",
    "redis-check-aof",
    "redis-check-rdb",
    "micromamba",  # installs other releases of Redis, and Valkey
}


def tier_of(test: pytest.Function, *, is_further_seed: bool) -> str:
    """Return the tier of a test: the first rule that applies decides."""
    if test.nodeid.startswith(STYLE):
        return "style"
    if test.get_closest_marker("ci"):
        return "ci"
    if not test.get_closest_marker("slow"):
        return "ci" if test.nodeid.startswith(BUILT_ON_THE_SERVER) else "quick"
    is_essential = test.nodeid.startswith(HIGH_AVAILABILITY) or _is_comparison(test)
    if is_essential and not is_further_seed:
        return "ci"
    # The name alone decides, so a test keeps its tier when others are added or left out.
    return SLOW_TIERS[zlib.crc32(test.nodeid.encode()) % len(SLOW_TIERS)]


def _needed_programs(test: pytest.Item) -> set[str]:
    """Return the programs that the ``needs`` markers of a test name."""
    return {program for marker in test.iter_markers("needs") for program in marker.args}


def _is_comparison(test: pytest.Function) -> bool:
    fixtures = _REFERENCE_FIXTURES.intersection(test.fixturenames)
    programs = _REFERENCE_PROGRAMS.intersection(_needed_programs(test))
    return bool(fixtures or programs)


def _mark_slow_cases(cases: list[pytest.Function]) -> None:
    """Mark the cases of one function that need more than Python, or that ``sample`` leaves out."""
    sample = cases[0].get_closest_marker("sample")
    size = sample.args[0] if sample else len(cases)
    sampled = {number * len(cases) // size for number in range(size)}
    for index, case in enumerate(cases):
        if index not in sampled or _needed_programs(case) or _is_comparison(case):
            case.add_marker("slow")


def _further_seeds(cases: list[pytest.Function]) -> set[pytest.Function]:
    """Return the cases of one function that differ from an earlier one only in their ``seed``."""
    seen = []
    further = set()
    for case in cases:
        parameters = dict(case.callspec.params) if hasattr(case, "callspec") else {}
        if "seed" in parameters:
            del parameters["seed"]
            if parameters in seen:
                further.add(case)
            else:
                seen.append(parameters)
    return further


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--tier", choices=TIERS, help="run only this tier; see tests/README.md")


def pytest_configure(config: pytest.Config) -> None:
    """Choose the quick tier, unless the command line selects tests in some way."""
    has_paths = config.args_source is not pytest.Config.ArgsSource.TESTPATHS
    selectors = ("tier", "keyword", "markexpr", "lf")
    if not has_paths and not any(config.getoption(name, default=None) for name in selectors):
        config.option.tier = "quick"


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Leave out the folders that have no quick test, since importing them takes seconds."""
    folders = [config.rootpath / name for name in (*BUILT_ON_THE_SERVER, STYLE)]
    if config.getoption("tier") == "quick" and collection_path in folders:
        return True
    return None


@pytest.hookimpl(tryfirst=True)  # The options -m and -k must select after this.
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    """Complete the ``slow`` markers, and keep only the tests of the chosen tier."""
    by_function: defaultdict[str, list[pytest.Function]] = defaultdict(list)
    for item in items:
        by_function[item.nodeid.partition("[")[0]].append(item)
    further_seeds = set()
    for cases in by_function.values():
        _mark_slow_cases(cases)
        further_seeds |= _further_seeds(cases)

    if chosen := config.getoption("tier"):
        tiers = {item: tier_of(item, is_further_seed=item in further_seeds) for item in items}
        config.hook.pytest_deselected(items=[item for item in items if tiers[item] != chosen])
        items[:] = [item for item in items if tiers[item] == chosen]
