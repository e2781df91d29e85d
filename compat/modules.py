"""``python -m compat.modules``: run the module tests of redis-py and fakeredis against pyredis.

    python -m compat.modules                    every family, both suites, RESP2 and RESP3
    python -m compat.modules --family json --suite fakeredis

Except for arrays and vector sets, no packaged Redis has these commands to compare with. But the
authors of both suites run them against Redis. Their tests are downloaded, and run unchanged against
a pyredis process. The rules: **each family passes 98 % of the tests that apply to it, and each
other test is named in ``DIFFERENCES``.** A named test must still fail. A test does not apply if its
suite skips it, usually because of the server's version, or if the other suite expects the opposite
(``DISPUTED``). Use an idle machine: ``test_add_ts_close`` needs a round trip within 4 ms.
"""

import argparse
import contextlib
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import Final

from compat.environments import (
    Outcomes,
    new_server,
    pytest_outcomes,
    python_environment,
    source_distribution,
)
from compat.suites import PROTOCOLS, TEST_S, Suite
from pyredis import local
from pyredis.tools.console import exit_on_signals

GOAL: Final = 0.98
FAKEREDIS_VERSION: Final = "2.42.1"
FAKEREDIS_NEEDS: Final = (
    "pytest pytest-asyncio pytest-timeout pytest-mock redis==8.2.1 valkey sortedcontainers "
    "jsonpath-ng pyprobables numpy"
)
SUITES: Final = ("redis-py", "fakeredis")

FILES: Final = {
    "array": ("commands", "redis_8_8_array_commands"),
    "vectorset": ("vsets", "vectorset"),
    "json": ("json", "json json_arr_commands json_fpha"),
    "bloom": ("bloom", "bloomfilter"),
    "cuckoo": ("bloom", "cuckoofilter bloomfilter"),
    "cms": ("bloom", "cms"),
    "topk": ("bloom", "topk"),
    "tdigest": ("bloom", "tdigest"),
    "timeseries": ("timeseries", "timeseries timeseries_810 timeseries_multi_aggregators"),
}
"""The test files of each family, without ``test_``: in redis-py, and in fakeredis."""

_BY_TEST_NAME: Final = {"cf": "cuckoo", "cms": "cms", "topk": "topk", "tdigest": "tdigest"}

DIFFERENCES: Final = {
    "fakeredis test_numpowby_integer_overflow": "a command that fails changes none of its matches",
    "redis-py test_vadd_vrem_vsetattr_reply_types": "fails on Redis 8.8, too, with --protocol 3",
    "fakeredis test_arinfo_slices": "avg-sparse-size is the capacity that Redis has allocated",
    "fakeredis test_uncompressed": "an empty series has the same size in both encodings",
}
"""Maps the suite and name of each test that must fail to the reason."""

DISPUTED: Final = {
    f"fakeredis test_{command}_latest": "expects LATEST to have no effect; redis-py's test of the "
    "same name, with the same requests, and the documentation expect the open bucket"
    for command in ("get", "mget", "range", "revrange", "mrange", "mrevrange")
}
"""The tests that the other suite contradicts. They are reported, but are not part of the share.

A possible cause: LATEST reads the result of a compaction rule, and users report that these rules
work properly in Redis only in database 0. redis-py tests in database 0, and fakeredis in database
2. pyredis follows the documentation in every database.
"""


def family_of(test: str) -> str:
    """Return the family that a test ID belongs to; some files have tests of several."""
    file, _, name = test.partition("::")
    stem = re.sub(r".*/test_|\.py", "", file)
    if stem.startswith("bloom") and (word := name.split("_")[1].split("[")[0]) in _BY_TEST_NAME:
        return _BY_TEST_NAME[word]
    return next(family for family, files in FILES.items() if stem in " ".join(files).split())


def _stems(families: Sequence[str], column: int) -> list[str]:
    return sorted({stem for family in families for stem in FILES[family][column].split()})


@contextlib.contextmanager
def _serving() -> Iterator[int]:
    with new_server(local.STAND_IN) as server:
        yield server.port


def run_redis_py(families: Sequence[str]) -> Outcomes:
    """Run the sync and asyncio tests in both protocols."""
    suite, outcomes = Suite.fetch(), {}
    folders = ("tests", "tests/test_asyncio")
    files = [f"{folder}/test_{stem}.py" for folder in folders for stem in _stems(families, 0)]
    selection = "-k", "test_ar or not test_commands.py"  # that file has all core commands
    for protocol in PROTOCOLS:
        with _serving() as port:
            url = f"redis://localhost:{port}/0"
            found = suite.outcomes(url, protocol, ["--redis-mod-url", url, *selection, *files])
        outcomes |= {f"{test}[RESP{protocol}]": outcome for test, outcome in found.items()}
    return outcomes


def run_fakeredis(families: Sequence[str]) -> Outcomes:
    """Run the variants of the tests that are meant for a real server, in both protocols."""
    folder = source_distribution("fakeredis", FAKEREDIS_VERSION)
    packages = [*FAKEREDIS_NEEDS.split(), f"fakeredis=={FAKEREDIS_VERSION}"]
    python = python_environment("fakeredis-tests", packages)
    files = [
        str(next(folder.glob(f"test/**/test_{stem}.py")).relative_to(folder))
        for stem in _stems(families, 1)
    ]
    arguments = ["-p", "compat.port_plugin", "--timeout", str(TEST_S), "-m", "real", *files]
    with _serving() as port:
        return pytest_outcomes(python, folder, arguments, {"COMPAT_PORT": str(port)})


def report(results: dict[str, Outcomes], families: Sequence[str]) -> bool:
    """Print the share of each family and every test that did not pass; return if the rules hold."""
    counts: Counter[tuple[str, str]] = Counter()
    notes: Counter[str] = Counter()
    seen = defaultdict[str, set[str]](set)  # A test has an outcome for each of its variants.
    is_kept = True
    for suite, outcomes in results.items():
        for test, (outcome, reason) in outcomes.items():
            if (family := family_of(test)) not in families:
                continue
            name = f"{suite} {test.partition('::')[2].partition('[')[0]}"
            seen[name].add(outcome)
            if outcome == "failed" and name in DISPUTED:
                counts[family, "disputed"] += 1
                notes[f"disputed {name}: {DISPUTED[name]}"] += 1
                continue
            counts[family, outcome] += 1
            if outcome == "failed" and name not in DIFFERENCES:
                notes[f"BROKEN {suite} {test}: {reason}"] += 1
                is_kept = False
            elif outcome != "passed":
                why = DIFFERENCES[name] if outcome == "failed" else reason
                notes[f"{outcome} {name}: {why}"] += 1
    for name in seen.keys() & (DIFFERENCES | DISPUTED):
        if "failed" not in seen[name]:
            notes[f"BROKEN {name}: it is expected to fail, but does not"] += 1
            is_kept = False
    for note, times in sorted(notes.items()):
        print(f"{note} ({times}x)")
    print("\n| family | passed | failed | share | disputed | skipped |\n|---|" + "---:|" * 5)
    for family in families:
        passed, failed, skipped = (counts[family, each] for each in ("passed", "failed", "skipped"))
        share = passed / max(1, passed + failed)
        percent, disputed = share * 1000 // 1 / 10, counts[family, "disputed"]
        print(f"| {family} | {passed} | {failed} | {percent} % | {disputed} | {skipped} |")
        is_kept &= share >= GOAL
    return is_kept


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if a rule is broken."""
    parser = argparse.ArgumentParser("python -m compat.modules", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--family", choices=FILES, action="append", help="all by default")
    parser.add_argument("--suite", choices=SUITES, action="append", help="both by default")
    options = parser.parse_args(arguments)
    families = options.family or list(FILES)
    runners = dict(zip(SUITES, (run_redis_py, run_fakeredis), strict=True))
    results = {suite: runners[suite](families) for suite in options.suite or SUITES}
    return 0 if report(results, families) else 1


if __name__ == "__main__":
    exit_on_signals()
    raise SystemExit(main())
