"""``python -m compat.suites``: run redis-py's test suite against redis-server and pyredis.

    python -m compat.suites                     both protocols, sync and asyncio tests
    python -m compat.suites --protocol 3 --kind sync
    python -m compat.suites --select "xadd or xread"
    python -m compat.suites --fresh             also rerun on redis-server

The tests come from redis-py's source distribution, which is downloaded at the version that this
project pins and run in its own virtual environment. Each combination of protocol and kind runs
against a fresh redis-server (once; the outcomes are cached) and a fresh pyredis process. The rule:
**a test that passes on redis-server must pass on pyredis.** Some tests depend on timing, so those
that break the rule are run again, and listed as flaky if they then pass.

Two groups of tests are counted separately: those that redis-py skips on pyredis because of its
``redis_version`` (they expect an older server), and those that run only on pyredis because it is
newer than the reference. Failures among the latter are listed for inspection. The tests of Sentinel
and modules are omitted, since they need other servers. The cluster client tests run against six
nodes of one implementation.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from importlib import metadata
from pathlib import Path
from typing import Final

from compat.environments import (
    Outcomes,
    cache,
    new_server,
    own_requirements,
    pytest_outcomes,
    python_environment,
    reference_command,
    source_distribution,
)
from pyredis import local
from pyredis.tools.console import exit_on_signals

REQUIREMENTS: Final = (
    "pytest pytest-asyncio pytest-timeout numpy redis-entraid pybreaker aiohttp xxhash ujson "
    "mock opentelemetry-api opentelemetry-sdk opentelemetry-exporter-otlp-proto-http"
)
KINDS: Final = ("sync", "asyncio", "cluster", "cluster-asyncio")
PROTOCOLS: Final = ("2", "3")
TEST_S: Final = 20
MARKS: Final = "not redismod and not ssl and not cp_integration and not"
STANDALONE: Final = f"{MARKS} onlycluster and not replica"
CLUSTERED: Final = f"{MARKS} onlynoncluster"
OTHER_SERVERS: Final = (
    "tests/test_cache.py::TestSentinelCache",
    "tests/test_cache.py::TestSSLCache",
)
ABSENT: Final = (
    "test_scenario test_multidb test_http test_sentinel.py test_sentinel_managed_connection.py "
    "test_cluster.py test_cluster_transaction.py test_ssl.py test_multidb_integration.py "
    "test_bloom.py test_json.py test_search.py test_timeseries.py test_search_aggregation.py "
    "test_search_querystring.py test_search_result.py"
)


@dataclass
class Verdict:
    """The comparison of one test run on both servers. The lists hold (test, reason)."""

    same: int = 0
    broken: list[tuple[str, str]] = field(default_factory=list)
    flaky: list[tuple[str, str]] = field(default_factory=list)
    skipped_here: list[tuple[str, str]] = field(default_factory=list)
    passed_here_only: int = 0
    failed_here_only: list[tuple[str, str]] = field(default_factory=list)


def compare(reference: Mapping[str, tuple[str, str]], ours: Outcomes) -> Verdict:
    """Classify every test by its outcomes on the reference and on pyredis."""
    verdict = Verdict()
    for test in {**reference, **ours}:
        if test.startswith(OTHER_SERVERS):
            continue
        on_reference, _ = reference.get(test, ("skipped", ""))
        on_ours, reason = ours.get(test, ("failed", "did not run"))
        if on_reference == "passed":
            if on_ours == "passed":
                verdict.same += 1
            elif on_ours == "skipped" and "version" in reason.lower():
                verdict.skipped_here.append((test, reason))
            else:
                verdict.broken.append((test, reason))
        elif on_ours == "passed":
            verdict.passed_here_only += 1
        elif on_ours == "failed" and on_reference == "skipped":
            verdict.failed_here_only.append((test, reason))
    return verdict


@dataclass(frozen=True)
class Suite:
    """redis-py's tests, unpacked, and an interpreter that can run them."""

    folder: Path
    python: Path
    version: str

    @classmethod
    def fetch(cls) -> Suite:
        """Download and install the suite unless cached. Raises subprocess.CalledProcessError."""
        version = metadata.version("redis")
        folder = source_distribution("redis", version)
        packages = [*REQUIREMENTS.split(), f"redis=={version}", *own_requirements()]
        return cls(folder, python_environment("redis-py", packages), version)

    def outcomes(self, url: str, protocol: str, tests: Sequence[str]) -> Outcomes:
        """Run pytest with the arguments ``tests`` against a server and return the outcomes."""
        arguments = ["--timeout", str(TEST_S), "--redis-url", url, "--protocol", protocol, *tests]
        arguments += [f"--deselect={name}" for name in OTHER_SERVERS]
        return pytest_outcomes(self.python, self.folder, arguments)


def tests_of(kind: str) -> list[str]:
    """Return the pytest arguments that select redis-py's sync, asyncio or cluster tests."""
    folder = "tests/test_asyncio" if kind.endswith("asyncio") else "tests"
    if kind.startswith("cluster"):
        names = "test_cluster.py test_cluster_transaction.py".split()
        return ["-m", CLUSTERED, *(f"{folder}/{name}" for name in names)]
    left_out = [f"--ignore={folder}/{name}" for name in ABSENT.split()]
    left_out += ["--ignore=tests/test_asyncio"] if kind == "sync" else []
    return ["-m", STANDALONE, folder, *left_out]


@contextlib.contextmanager
def serving(kind: str, program: local.Program) -> Iterator[str]:
    """Start a fresh server or cluster of ``program``, and yield its URL."""
    if kind.startswith("cluster"):
        shards, debug = [(program, program)] * 3, ["enable-debug-command yes"]
        with local.RealCluster(shards, node_timeout_ms=15_000, directives=debug) as cluster:
            yield f"redis://localhost:{cluster.servers[0].port}/0"
    else:
        with new_server(program, "--enable-debug-command", "yes") as server:
            yield f"redis://localhost:{server.port}/9"


def reference_outcomes(
    suite: Suite, protocol: str, kind: str, select: Sequence[str], fresh: bool
) -> Outcomes:
    """Return the results of redis-py's tests on redis-server; full runs are cached by version."""
    command = reference_command()
    banner = subprocess.run([*command, "--version"], capture_output=True, text=True, check=True)
    found = re.search(r"v=(\S+)", banner.stdout)
    cache_path = (
        cache() / f"redis-py-{suite.version}-on-{found[1] if found else '?'}-{protocol}-{kind}"
    )
    if cache_path.exists() and not fresh:
        return {
            name: (outcome, reason) for name, outcome, reason in json.loads(cache_path.read_text())
        }
    with serving(kind, reference_command()) as url:
        outcomes = suite.outcomes(url, protocol, [*tests_of(kind), *select])
    if not select:
        cache_path.write_text(json.dumps([[name, *rest] for name, rest in outcomes.items()]))
    return outcomes


def judge(suite: Suite, protocol: str, kind: str, select: Sequence[str], fresh: bool) -> Verdict:
    """Run one part of redis-py's tests on both servers, retry failures, and compare the results."""
    reference = reference_outcomes(suite, protocol, kind, select, fresh)
    with serving(kind, local.PYREDIS) as url:
        ours = suite.outcomes(url, protocol, [*tests_of(kind), *select])
        if select:
            reference = {name: reference[name] for name in ours if name in reference}
        passed = [name for name, (outcome, _) in reference.items() if outcome == "passed"]
        if unseen := [name for name in passed if name not in ours]:  # pytest ended early
            ours |= suite.outcomes(url, protocol, unseen)
    verdict = compare(reference, ours)
    if verdict.broken:
        names = [test for test, _ in verdict.broken]
        with serving(kind, local.PYREDIS) as url:
            again = suite.outcomes(url, protocol, names)
        for test, reason in list(verdict.broken):
            if again.get(test, ("", ""))[0] == "passed":
                verdict.broken.remove((test, reason))
                verdict.flaky.append((test, reason))
    return verdict


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if a test passes on Redis but not on pyredis."""
    parser = argparse.ArgumentParser("python -m compat.suites", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--protocol", choices=PROTOCOLS, action="append", help="both by default")
    parser.add_argument("--kind", choices=KINDS, action="append", help="both by default")
    parser.add_argument("--select", help="a pytest -k expression")
    parser.add_argument("--fresh", action="store_true", help="run the reference again")
    options = parser.parse_args(arguments)
    suite = Suite.fetch()
    (cache() / "suite-output").unlink(missing_ok=True)
    select = ["-k", options.select] if options.select else []
    verdicts: dict[str, Verdict] = {}
    for protocol in options.protocol or PROTOCOLS:
        for kind in options.kind or KINDS:
            title = f"RESP{protocol} {kind}"
            print(f"{title} ...", flush=True)
            verdict = judge(suite, protocol, kind, select, options.fresh)
            verdicts[title] = verdict
            for mark, tests in (
                ("BROKEN", verdict.broken),
                ("flaky", verdict.flaky),
                ("fails, not run on the reference:", verdict.failed_here_only),
            ):
                for test, reason in sorted(tests):
                    print(f"  {mark} {test}\n    {reason}", flush=True)
    print(f"\nredis-py {suite.version}: tests that pass on the reference, and here\n")
    print(table(verdicts))
    return 1 if any(verdict.broken for verdict in verdicts.values()) else 0


def table(verdicts: Mapping[str, Verdict]) -> str:
    """Format the counts as a Markdown table."""
    lines = [
        "| | on both | broken here | flaky | left out by version | passes here only "
        "| fails, not run on the reference |",
        "|---|---:|---:|---:|---:|---:|---:|",
    ]
    for title, verdict in verdicts.items():
        counts = (
            verdict.same, len(verdict.broken), len(verdict.flaky), len(verdict.skipped_here),
            verdict.passed_here_only, len(verdict.failed_here_only),
        )  # fmt: skip
        lines.append("| " + " | ".join([title, *map(str, counts)]) + " |")
    return "\n".join(lines)


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
