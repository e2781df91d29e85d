"""``python -m compat.search.suites``: run the tests of search libraries against pyredis.

    python -m compat.search.suites redis-py redisvl
    python -m compat.search.suites redis-om --checkout FOLDER
    python -m compat.search.suites redisvl --select "test_query.py"

The tests run unchanged, except that ``stand_ins.py`` replaces Docker and the embedding models.
Those of redis-py and redisvl are downloaded. The other libraries publish theirs only in their
repositories, so ``--checkout`` must name a copy, at the version in ``LIBRARIES``.

The rule: **each case that applies passes, unless it is an expected failure.** ``reasons.py`` has
both lists. The outcomes are left in the cache, as ``search-NAME.json``.
"""

import argparse
import json
import os
import shutil
import tempfile
from collections import Counter
from pathlib import Path
from typing import Final, NamedTuple

from compat.environments import (
    Outcomes,
    cache,
    conda_environment,
    new_server,
    pytest_outcomes,
    python_environment,
    source_distribution,
)
from compat.search.reasons import Reason, reason_of
from compat.suites import Suite
from pyredis import local
from pyredis.tools.console import exit_on_signals

_PYTEST_OPTIONS: Final = (
    "-p compat.search.stand_ins --timeout 120 --asyncio-mode auto --benchmark-disable "
    "--continue-on-collection-errors"
)
_PYTEST: Final = "pytest<9 pytest-asyncio pytest-timeout pytest-benchmark python-dotenv"
_REDIS_PY_FILES: Final = ("tests/test_search.py", "tests/test_asyncio/test_search.py")
# The tests that are marked ``fixed_client`` choose their own protocol, so they run only once.
_REDIS_PY_MARKERS: Final = {"2": "not onlycluster", "3": "not onlycluster and not fixed_client"}

REDISVL_VERSION: Final = "0.26.0"
_REDIS_PACKAGES: Final = (
    f"redisvl[sql-redis,mcp]=={REDISVL_VERSION} fastmcp==3.3.1 redis-om==1.1.0 email-validator"
)
# Both stores fail with later releases of redisvl and redis-py, whatever the server.
_STORE_PACKAGES: Final = (
    f"redisvl=={REDISVL_VERSION} langchain-redis==0.2.5 langgraph-checkpoint-redis==0.5.2 "
    "langchain langgraph"
)


class Library(NamedTuple):
    """A library's environment, and where its source has the project and, in that, the tests."""

    environment: str
    packages: str
    tests: str
    project: str = "."
    url_variables: tuple[str, ...] = ("REDIS_URL",)
    """The environment variables in which the tests expect the server's address."""

    def python(self) -> Path:
        """Return an interpreter that has the library, installing it if necessary."""
        # sql-redis, which redisvl's tests need, refuses Python 3.14.
        base = conda_environment("python-3.13", ["python=3.13"]) / "bin" / "python"
        return python_environment(self.environment, f"{_PYTEST} {self.packages}".split(), str(base))


LIBRARIES: Final = {
    "redisvl": Library("search-clients", _REDIS_PACKAGES, "tests/integration"),
    "redis-om": Library("search-clients", _REDIS_PACKAGES, "tests"),
    "langchain-redis": Library(
        "search-stores", _STORE_PACKAGES, "tests/integration_tests", project="libs/redis"
    ),
    "langgraph-redis": Library("search-stores", _STORE_PACKAGES, "tests", url_variables=()),
}


def run_redis_py(selection: str) -> Outcomes:
    """Run the synchronous and the asyncio tests, in both protocols."""
    suite = Suite.fetch()
    outcomes: Outcomes = {}
    for protocol, markers in _REDIS_PY_MARKERS.items():
        # The tests of newer releases need features that docs/search.md lists as left out.
        with new_server(local.STAND_IN, "--announced-version", "8.8") as server:
            url = f"redis://localhost:{server.port}/0"
            arguments = ["--redis-mod-url", url, "-m", markers, "-k", selection]
            found = suite.outcomes(url, protocol, [*arguments, *_REDIS_PY_FILES])
        outcomes |= {f"{test}[RESP{protocol}]": outcome for test, outcome in found.items()}
    return outcomes


def run_library(library: Library, source: Path, selection: str) -> Outcomes:
    """Run the tests in a library's source against its published package."""
    python = library.python()
    with tempfile.TemporaryDirectory() as folder, new_server(local.STAND_IN) as server:
        # The package's own source is not copied, since redis-om's lacks a generated part.
        for part in ("tests", "schemas"):
            if (original := source / library.project / part).exists():
                shutil.copytree(original, Path(folder, part))
        url = f"redis://127.0.0.1:{server.port}"
        environment = {
            "COMPAT_PORT": str(server.port),
            **dict.fromkeys(library.url_variables, url),
            "REDIS_OM_URL": f"{url}?decode_responses=True",
            "REDISVL_TEST_SVS": "1",
            "PATH": os.pathsep.join([str(python.parent), os.environ["PATH"]]),
        }
        # The checkout's own plugin needs a newer Python than this one.
        arguments = [*_PYTEST_OPTIONS.split(), "-pno:pyredis", "-k", selection, library.tests]
        return pytest_outcomes(python, Path(folder), arguments, environment)


def report(name: str, outcomes: Outcomes) -> bool:
    """Print the failures, and the number of cases by reason. Return whether the rule holds."""
    counts: Counter[Reason] = Counter()
    for test, (outcome, message) in outcomes.items():
        reason = reason_of(test, outcome, message)
        counts[reason] += 1
        if reason is Reason.FAILED:
            print(f"FAILED {test}: {message}")
    print(f"\n| {name} | cases |\n|---|---:|")
    for reason in Reason:
        if counts[reason]:
            print(f"| {reason.value} | {counts[reason]} |")
    passed = counts[Reason.PASSED]
    applicable = passed + counts[Reason.FAILED] + counts[Reason.EXPECTED]
    print(f"\n{name} passes {passed} of the {applicable} cases that apply.\n", flush=True)
    return passed > 0 and not counts[Reason.FAILED]


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if the rule is broken."""
    parser = argparse.ArgumentParser("python -m compat.search.suites", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("suites", nargs="+", choices=["redis-py", *LIBRARIES])
    parser.add_argument("--checkout", type=Path, help="a copy of the library's repository")
    parser.add_argument("--select", default="", help="an expression for pytest's option -k")
    options = parser.parse_args(arguments)
    is_kept = True
    for name in options.suites:
        if name == "redis-py":
            outcomes = run_redis_py(options.select)
        elif name == "redisvl":
            source = source_distribution(name, REDISVL_VERSION)
            outcomes = run_library(LIBRARIES[name], source, options.select)
        elif options.checkout is not None:
            outcomes = run_library(LIBRARIES[name], options.checkout, options.select)
        else:
            parser.error(f"{name} needs --checkout")
        (cache() / f"search-{name}.json").write_text(json.dumps(outcomes, indent=1))
        is_kept &= report(name, outcomes)
    return 0 if is_kept else 1


if __name__ == "__main__":
    exit_on_signals()
    raise SystemExit(main())
