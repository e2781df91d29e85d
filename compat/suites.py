"""``python -m compat.suites``: run redis-py's test suite against Redis 8.8 and pyredis.

    python -m compat.suites                     both protocols, on servers and on a cluster
    python -m compat.suites --protocol 3 --kind servers
    python -m compat.suites --core              only the tests of commands, Sentinel and cluster
    python -m compat.suites --select "xadd or xread"
    python -m compat.suites --fresh             also rerun on Redis

The tests come from redis-py's source distribution, and run unchanged in their own virtual
environment. They expect fixed ports, so each protocol runs in a network namespace of its own, which
needs Linux, ``unshare`` and ``ip``. For the kind ``servers``, there is a primary with TLS, its
replica, three Sentinels and a server for the tests of modules. The kind ``cluster`` runs the tests
of the cluster clients on six nodes, and ``more-cluster`` those in other files that need a cluster.
Tests that need a cluster with TLS or modules do not run. Redis' outcomes are cached, and ours are
left beside them.

The rule: **a test that passes on Redis must pass on pyredis.** Some tests depend on timing, so
those that break the rule are run again on new servers, and are counted apart if they then pass.
A test that fails in another way than on Redis must be in ``DIFFERENCES``.

A *case* is one run of a test: with one protocol, kind, client and set of parameters. The table
counts cases. The last line counts each test once, and as passed only if pyredis passes all of its
cases that Redis passes.
"""

import argparse
import contextlib
import json
import re
import subprocess
import sys
import tempfile
import zlib
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trustme

from compat.environments import (
    REFERENCE,
    Outcomes,
    cache,
    distinct_test,
    own_requirements,
    pytest_outcomes,
    python_environment,
    redis_server,
    reference_release,
    source_distribution,
)
from pyredis import local
from pyredis.tools.console import exit_on_signals

VERSION: Final = "8.2.1"
REQUIREMENTS: Final = (
    "pytest pytest-asyncio pytest-timeout numpy redis-entraid pybreaker aiohttp xxhash ujson "
    "mock opentelemetry-api opentelemetry-sdk opentelemetry-exporter-otlp-proto-http "
    "cryptography pyopenssl requests"
)
CORE_KINDS: Final = ("servers", "cluster")
KINDS: Final = (*CORE_KINDS, "more-cluster")
PROTOCOLS: Final = ("2", "3")
TEST_S: Final = 30  # the suite's own limit

Runs = dict[str, dict[str, str]]
"""Maps the title of a run to the reason of each of its cases."""

_PRIMARY, _REPLICA, _OF_MODULES, _TLS = 6379, 6380, 6479, 6666
_SENTINELS: Final = (26379, 26380, 26381)
_GROUP: Final = "redis-py-test"
_COMMON: Final = ('save ""', "enable-debug-command yes", "enable-module-command yes")

DIFFERENCES: Final = {
    "test_config_get_for_modules": "time series and filters have no directives",
    "test_config_set_for_search_module": "search has only the dialects 1 and 2",
    "test_get_command_policies_json_debug_without_its_key_stays_keyless": (
        "COMMAND names the key of JSON.DEBUG, which the suite expects only of Redis 8.10"
    ),
    "test_info_with_modules": "only INFO search has the fields of search",
    "test_search_query_with_timeout": "forces a timeout with _FT.DEBUG, which pyredis lacks",
    **dict.fromkeys(
        ("test_search_resp3_bytes_keys", "test_aggregate_resp3_bytes_keys"),
        "needs the client's default protocol, which --protocol 3 replaces",
    ),
}
"""Why these tests of modules fail here. They fail on the reference too, since it has no modules."""

BOTH: Final = "pass on both"
FLAKY: Final = "pass on both, on pyredis at the second attempt"
BROKEN: Final = "**pass only on Redis**"
ONLY_HERE: Final = "pass only on pyredis, mostly for modules that this build of Redis lacks"
NO_SEARCH: Final = "fail on both: they need a part of search that pyredis lacks, too"
LISTED: Final = "fail on both: they need a module, and are expected failures of pyredis"
NO_SERVICE: Final = "fail on both: they need the internet, Redis Enterprise or further clusters"
SAME_FAILURE: Final = "fail on both with the same message, for other reasons"
UNEXPLAINED: Final = "**fail in different ways**"
TOO_NEW: Final = "skip themselves: they need a later Redis than 8.8"
TOO_OLD: Final = "skip themselves: they are for an older Redis"
SKIPPED: Final = "skip themselves for other reasons, such as a missing hiredis"
REASONS: Final = (
    *(BOTH, FLAKY, BROKEN, ONLY_HERE, NO_SEARCH, LISTED, NO_SERVICE, SAME_FAILURE, UNEXPLAINED),
    *(TOO_NEW, TOO_OLD, SKIPPED),
)
_OF_SEARCH: Final = re.compile(r"is not supported by pyredis")
_OF_A_SERVICE: Final = re.compile(
    r"URLError|gaierror|Endpoints config|Cluster cannot be connected|InitialHealthCheckFailed"
)


def reason_of(test: str, reference: Outcomes, ours: Outcomes) -> str:
    """Return the row of the table to which a case belongs."""
    on_redis, redis_message = reference.get(test, ("failed", "did not run"))
    outcome, message = ours.get(test, ("failed", "did not run"))
    if outcome == "passed":
        return BOTH if on_redis == "passed" else ONLY_HERE
    if on_redis == "passed":
        return BROKEN
    if outcome == "skipped":
        if "version required <" in message:
            return TOO_OLD
        return TOO_NEW if "version required >=" in message else SKIPPED
    if on_redis == "failed" and _OF_SEARCH.search(message):
        return NO_SEARCH
    if on_redis == "failed" and function_of(test) in DIFFERENCES:
        return LISTED
    if on_redis == "failed" and _OF_A_SERVICE.search(message):
        return NO_SERVICE
    is_same = on_redis == "failed" and _without_numbers(message) == _without_numbers(redis_message)
    return SAME_FAILURE if is_same else UNEXPLAINED


def function_of(test: str) -> str:
    """Return the name of the function in a test's ID, without its file, class and parameters."""
    return test.partition("[")[0].rpartition("::")[2]


def _without_numbers(message: str) -> str:
    return re.sub(r"0x\w+|\d+", "", message)  # ports and addresses differ


@dataclass(frozen=True)
class Suite:
    """redis-py's tests, unpacked, and an interpreter that can run them."""

    folder: Path
    python: Path

    @classmethod
    def fetch(cls) -> Suite:
        """Download and install the suite unless cached. Raises subprocess.CalledProcessError."""
        folder = source_distribution("redis", VERSION)
        packages = [*REQUIREMENTS.split(), f"redis=={VERSION}", *own_requirements()]
        suite = cls(folder, python_environment("redis-py", packages))
        if not suite.certificates.exists():
            _issue_certificates(suite.certificates)
        return suite

    @property
    def certificates(self) -> Path:
        """The folder in which the tests expect the files for TLS."""
        return self.folder / "dockers" / "standalone" / "tls"

    def outcomes(self, url: str, protocol: str, tests: Sequence[str]) -> Outcomes:
        """Run pytest with the arguments ``tests`` against a server and return the outcomes."""
        arguments = ["--timeout", str(TEST_S), "--redis-url", url, "--protocol", protocol]
        arguments += ["--continue-on-collection-errors", *tests]
        return pytest_outcomes(self.python, self.folder, arguments)


def _issue_certificates(folder: Path) -> None:
    folder.mkdir(parents=True)
    rsa = trustme.KeyType.RSA  # some tests ask for ciphers that need it
    authority = trustme.CA(key_type=rsa)
    authority.cert_pem.write_to_path(folder / "ca.crt")
    for name in ("redis", "client", "test_user"):
        certificate = authority.issue_cert("localhost", "127.0.0.1", common_name=name, key_type=rsa)
        certificate.cert_chain_pems[0].write_to_path(folder / f"{name}.crt")
        certificate.private_key_pem.write_to_path(folder / f"{name}.key")


def tests_of(kind: str, *, only_core: bool) -> list[str]:
    """Return the pytest arguments that select the tests of a kind."""
    of_cluster = _files("cluster", "cluster_transaction")
    if kind == "cluster":
        return ["-m", "not onlynoncluster and not redismod and not ssl", *of_cluster]
    if kind == "more-cluster":
        ignored = (f"--ignore={file}" for file in of_cluster)
        return ["-m", "onlycluster and not redismod and not ssl", *ignored, "tests"]
    if only_core:
        files = _files("commands", "sentinel", "sentinel_managed_connection")
        return ["-m", "not onlycluster", *files]
    return ["-m", "not onlycluster", "tests"]


def _files(*subjects: str) -> list[str]:
    """Return the files that test these subjects, with the blocking client and with asyncio."""
    folders = ("tests", "tests/test_asyncio")
    return [f"{folder}/test_{subject}.py" for folder in folders for subject in subjects]


@contextlib.contextmanager
def serving(suite: Suite, kind: str, program: local.Program) -> Iterator[str]:
    """Start new servers of ``program`` for a kind of tests, and yield the URL of the first."""
    common = list(_COMMON)
    if program == local.STAND_IN:  # so that both skip the tests of newer releases
        common.append(f"announced-version {reference_release().name}")
    if kind != "servers":
        shards = [(program, program)] * 3
        with local.LocalCluster(shards, node_timeout_ms=15_000, directives=common) as cluster:
            yield f"redis://localhost:{cluster.servers[0].port}/0"
        return
    tls = (
        f"tls-port {_TLS}",
        f"tls-cert-file {suite.certificates / 'redis.crt'}",
        f"tls-key-file {suite.certificates / 'redis.key'}",
        f"tls-ca-cert-file {suite.certificates / 'ca.crt'}",
        "tls-auth-clients optional",
        "tls-auth-clients-user CN",
    )
    follows = f"replicaof {local.HOST} {_PRIMARY}"
    monitors = (f"sentinel monitor {_GROUP} {local.HOST} {_PRIMARY} 2",)
    nodes = [
        local.NodeSpec(program, _PRIMARY, directives=(*common, *tls, "repl-diskless-sync-delay 0")),
        local.NodeSpec(program, _REPLICA, directives=(*common, follows)),
        local.NodeSpec(program, _OF_MODULES, directives=common),
    ]
    with contextlib.ExitStack() as cleanup:
        members = [cleanup.enter_context(local.Member(node)) for node in nodes]
        local.wait_until(lambda: members[1].info("replication")["master_link_status"] == "up")
        for port in _SENTINELS:
            sentinel = local.Member(local.NodeSpec(program, port, directives=monitors))
            if program == local.STAND_IN:
                sentinel.use(local.STAND_IN_SENTINEL)
            else:
                sentinel.command.append("--sentinel")
            cleanup.enter_context(sentinel)
        yield f"redis://localhost:{_PRIMARY}/0"


def reference_outcomes(
    suite: Suite, protocol: str, kind: str, tests: Sequence[str], fresh: bool
) -> Outcomes:
    """Return the results of redis-py's tests on Redis. They are cached for each selection."""
    selection = zlib.crc32(" ".join(tests).encode())
    path = cache() / f"redis-py-{VERSION}-on-{REFERENCE}-{protocol}-{kind}-{selection:08x}.json"
    if path.exists() and not fresh:
        return {test: tuple(result) for test, result in json.loads(path.read_text()).items()}
    with serving(suite, kind, (redis_server(),)) as url:
        outcomes = suite.outcomes(url, protocol, tests)
    path.write_text(json.dumps(outcomes))
    return outcomes


def judge(
    suite: Suite, protocol: str, kind: str, tests: Sequence[str], fresh: bool
) -> dict[str, str]:
    """Run one kind of tests on both programs, and return the reason of each case.

    Prints each case that is broken, flaky or unexplained.
    """
    reference = reference_outcomes(suite, protocol, kind, tests, fresh)
    with serving(suite, kind, local.STAND_IN) as url:
        ours = suite.outcomes(url, protocol, tests)
    (cache() / f"redis-py-{VERSION}-on-pyredis-{protocol}-{kind}.json").write_text(json.dumps(ours))
    # A file that only Redis cannot collect, for lack of a module, is no case.
    cases = [*ours, *(test for test in reference if "::" in test)]
    reasons = {test: reason_of(test, reference, ours) for test in cases}
    if broken := [test for test, reason in reasons.items() if reason == BROKEN]:
        with serving(suite, kind, local.STAND_IN) as url:
            again = suite.outcomes(url, protocol, broken)
        reasons |= {test: FLAKY for test in broken if reason_of(test, reference, again) == BOTH}
    for test, reason in reasons.items():
        if reason in (BROKEN, FLAKY, UNEXPLAINED):
            _, message = ours.get(test, ("", "did not run"))
            print(f"  {test} (RESP{protocol}): {reason}\n    {message}", flush=True)
    return reasons


def share(runs: Mapping[str, Mapping[str, str]]) -> str:
    """Return a line on how many of the tests that pass on Redis pass. Each counts once."""
    cases = [(distinct_test(case), reason) for run in runs.values() for case, reason in run.items()]
    wanted = {test for test, reason in cases if reason in (BOTH, FLAKY, BROKEN)}
    broken = {test for test, reason in cases if reason == BROKEN}
    return f"{len(wanted - broken):,} of the {len(wanted):,} distinct tests that pass on Redis pass"


def table(runs: Runs) -> str:
    """Format the numbers of cases as a Markdown table, with a column for each run."""
    counts = {title: Counter(run.values()) for title, run in runs.items()}
    lines = [f"| cases that | {' | '.join(counts)} |", "|---|" + "---:|" * len(counts)]
    for reason in REASONS:
        cells = (f"{each[reason]:,}" for each in counts.values())
        lines.append(f"| {reason} | {' | '.join(cells)} |")
    return "\n".join(lines)


def judge_protocol(suite: Suite, protocol: str, options: argparse.Namespace) -> Runs:
    """Run the selected kinds of tests with one protocol. The fixed ports must be free."""
    select = ["-k", options.select] if options.select else []
    runs = {}
    for kind in options.kind or (CORE_KINDS if options.core else KINDS):
        tests = [*tests_of(kind, only_core=options.core), *select]
        title = f"{kind}, RESP{protocol}"
        print(f"{title} ...", flush=True)
        runs[title] = judge(suite, protocol, kind, tests, options.fresh)
    return runs


def judge_in_own_networks(protocols: Sequence[str]) -> Runs:
    """Start this program again for each protocol, in a new network namespace, and join the results.

    The tests wait for much of their time, so the protocols run side by side.
    """
    script = 'PATH="$PATH:/usr/sbin:/sbin" ip link set lo up && exec "$@"'
    unshare = ["unshare", "--map-root-user", "--net", "sh", "-c", script, "sh"]
    with contextlib.ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        children = {}
        for protocol in sorted(set(protocols)):
            again = [sys.executable, *sys.orig_argv[1:], "--inside", protocol, folder / protocol]
            # In its own session, a child gets no Ctrl-C, and so is interrupted only once.
            child = subprocess.Popen([*unshare, *again], start_new_session=True)
            children[protocol] = cleanup.enter_context(child)
            cleanup.callback(child.terminate)
        runs: Runs = {}
        for protocol, child in children.items():
            if child.wait():
                sys.exit(f"The run with RESP{protocol} ended with status {child.returncode}.")
            runs |= json.loads((folder / protocol).read_text())
        return runs


def main() -> int:
    """Run the command-line interface. Return 1 if a test breaks the rule."""
    parser = argparse.ArgumentParser("python -m compat.suites", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--protocol", choices=PROTOCOLS, action="append", help="both by default")
    parser.add_argument("--kind", choices=KINDS, action="append", help="all by default")
    parser.add_argument("--core", action="store_true", help="only commands, Sentinel and cluster")
    parser.add_argument("--select", help="a pytest -k expression")
    parser.add_argument("--fresh", action="store_true", help="run the reference again")
    parser.add_argument("--inside", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    suite = Suite.fetch()
    redis_server()  # the last download, while there is a network
    if options.inside:
        protocol, file = options.inside
        Path(file).write_text(json.dumps(judge_protocol(suite, protocol, options)))
        return 0
    runs = judge_in_own_networks(options.protocol or PROTOCOLS)
    print(f"\nredis-py {VERSION} on Redis {REFERENCE} and on pyredis\n\n{table(runs)}")
    print(f"\n{share(runs)}")
    reasons = {reason for run in runs.values() for reason in run.values()}
    has_run_all = all(BOTH in run.values() for run in runs.values())
    return 1 if BROKEN in reasons or UNEXPLAINED in reasons or not has_run_all else 0


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
