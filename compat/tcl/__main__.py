"""``python -m compat.tcl``: Redis' own Tcl tests, on redis-server and on pyredis.

    python -m compat.tcl                              all five suites
    python -m compat.tcl --quick                      a few short files
    python -m compat.tcl --suite sentinel --jobs 4
    python -m compat.tcl --file unit/wait --file 02-failover
    python -m compat.tcl --suite cluster --extensions none
    python -m compat.tcl --source redis-8.6.3         that tree's tests, compared with the reference

The suites of the commands and of persistence are those of Redis 8.0, and are compared with Redis
8.8. The others are those of the redis-server on PATH, and are compared with it.

pyredis runs with the defaults that its users get, unless --extensions is given.
A test that passes on redis-server must pass on pyredis or have a row in ``known.py``. The exit
status is 0 if that holds, 1 if it does not, and 2 if the tests could not be run.

The servers use ports between 13000 and 30000. The slowest files are those of the cluster:
04-resharding, 12-replica-migration-2 and 12.1-replica-migration-3.

It needs the Debian packages redis-server, redis-tools, tcl and procps, and downloads the tests from
Debian's source packages. The first line of the output names the folder with the logs.

- A test counts once, also if it is repeated as a setup step or in RESP3. Those that Redis 8.8 fails
  do not count. If a file aborts or hangs, its remaining tests count as failed.
- A failed file runs a second time. That result counts, and the report mentions the first.
- The clients are Redis' own, but ``pyredis check-aof`` takes the place of redis-check-aof.
- The tests' reader of an AOF skips the annotations with pyredis' position; see ``util.tcl``.
- Some files are modified for both servers; ``edits.py`` and ``instances.tcl`` say how and why.
  Tests that load a module written in C are left out.
- ``known.py`` is complete only for Debian's tests, so a run with --source can report more failures.
- For Sentinel, the cluster and replication, keep --jobs within the number of cores. On a busy
  machine, servers restart too slowly, or an automatic failover gets ahead of a test: a primary that
  stalls for 3 s while a cluster is created is replaced, and in 11-manual-takeover a replica can be
  elected before its own TAKEOVER.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from compat.environments import cache, redis_server, reference_command, reference_release
from compat.tcl.files import QUICK, RECENT, SUITES, files_of
from compat.tcl.known import KNOWN, OUTDATED
from compat.tcl.results import Comparison, Results, compare, row_for, tally
from compat.tcl.runner import Runner, pyredis_subject, redis_subject
from compat.tcl.source import recent_tests_folder, tests_folder
from pyredis.tools.console import exit_on_signals


@dataclass(frozen=True)
class Check:
    """Runs files on both servers and compares the results."""

    runner: Runner
    reference_cache: Path
    logs: Path
    """Holds a folder for each run that failed."""
    attempts: int
    extensions: str | None
    """The value of ``ha-extensions`` for pyredis, or None for the default of its users."""
    release: str | None
    """The release that pyredis announces, or None for its default."""

    def reference(self, file: str) -> Results:
        """Return the results of redis-server, from the cache if possible."""
        path = self.reference_cache / f"{_flat(file)}.json"
        if path.exists():
            return dict(json.loads(path.read_text()))
        results: Results = {}
        for attempt in range(1, self.attempts + 1):
            folder = self.logs / f"{_flat(file)}.redis-{attempt}"
            results = self.runner.run(file, redis_subject(self.runner.programs), folder, OUTDATED)
            # A run with unexpected failures is not cached: they may be due to load, and would lower
            # the bar for all later runs.
            if not _unexpected(file, results):
                shutil.rmtree(folder)
                path.write_text(json.dumps(results, indent=1))
                break
        return results

    def file(self, file: str) -> tuple[Comparison, list[str]]:
        """Run one test file on both servers, and print a line with the comparison.

        The result includes the failures of earlier attempts.
        """
        reference = self.reference(file)
        notes = [
            f"fails on redis-server: {name}: {message}"
            for name, message in _unexpected(file, reference).items()
        ]
        arguments = [] if self.extensions is None else ["--ha-extensions", self.extensions]
        if self.release is not None:
            arguments += ["--announced-version", self.release]
        for attempt in range(1, self.attempts + 1):
            folder, start_s = self.logs / f"{_flat(file)}.{attempt}", time.monotonic()
            ours = self.runner.run(file, pyredis_subject(arguments), folder, KNOWN + OUTDATED)
            comparison = compare(file, reference, ours, KNOWN)
            failures = _failures(comparison)
            passed, total = tally([comparison])
            print(
                f"{'FAILED' if failures else 'ok':6} {file}: {passed} of {total}, "
                f"{time.monotonic() - start_s:.0f} s",
                *(f"\n         {line}" for line in failures),
                flush=True,
            )
            if not failures:
                shutil.rmtree(folder)
                break
            if attempt < self.attempts:
                notes.append(f"attempt {attempt} failed: {failures[0]}")
        return comparison, notes


def _flat(file: str) -> str:
    return file.replace("/tests/", "-").replace("/", "-")


def _unexpected(file: str, reference: Results) -> Results:
    """Return the failures of redis-server that are not listed as outdated tests."""
    return {
        name: message
        for name, message in reference.items()
        if message and row_for(file, name, OUTDATED) is None
    }


def _failures(comparison: Comparison) -> list[str]:
    """Return one line for each unexplained failure, and one for all tests not reached."""
    failed = comparison.unexplained
    lines = [f"{name}: {text[:300]}" for name, text in failed.items() if text != "not reached"]
    if missing := [name for name, text in failed.items() if text == "not reached"]:
        lines.append(f"{len(missing)} not reached, the first: {missing[0]}")
    return lines


def report(suite: str, files: Sequence[tuple[Comparison, list[str]]]) -> str:
    """Return the share of a suite that passed, and every other test with its reason."""
    passed, total = tally(comparison for comparison, _ in files)
    share = 1000 * passed // max(total, 1) / 10  # rounded down
    lines = [f"{suite}: {passed} of the {total} tests that redis-server passes ({share} %)"]
    for comparison, notes in files:
        details = [
            *(f"FAILED: {line}" for line in _failures(comparison)),
            *(f"known: {name}: {reason}" for name, reason in comparison.explained.items()),
            *(f"passes although listed in known.py: {name}" for name in comparison.obsolete),
            *notes,
        ]
        lines += [f"  {comparison.file}: {line}" for line in details]
    return "\n".join(lines)


def _arguments(words: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m compat.tcl",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--suite", action="append", choices=SUITES, help="only this suite; may be repeated")
    add("--file", action="append", help="only files with this name suffix; may be repeated")
    add("--quick", action="store_true", help="only a few short files")
    add("--extensions", help="ha-extensions of pyredis (default: what its users get)")
    add("--source", type=Path, help="a source tree of Redis 8, whose tests replace Debian's")
    add("--list", action="store_true", help="print the names of the files and exit")
    add("--jobs", type=int, default=2, help="files to run in parallel (default: 2)")
    add("--timeout", type=float, default=1800, help="seconds for one file (default: 1800)")
    add("--attempts", type=int, default=2, help="runs of a file that fails (default: 2)")
    add("--fresh", action="store_true", help="discard the cached results of redis-server")
    options = parser.parse_args(words)
    if min(options.jobs, options.attempts) < 1:
        parser.error("--jobs and --attempts must be at least 1")
    return options


def _select(options: argparse.Namespace, checks: Mapping[str, Check]) -> dict[str, list[str]]:
    """Return the files to run, by suite. Raises FileNotFoundError for a name without a file."""
    endings = tuple(name.removesuffix(".tcl") for name in options.file or [""])
    selected = {
        suite: [
            file
            for file in files_of(suite, check.runner.tests)
            if file.endswith(endings) and (file in QUICK or not options.quick)
        ]
        for suite, check in checks.items()
    }
    for ending in endings:
        if not any(file.endswith(ending) for files in selected.values() for file in files):
            raise FileNotFoundError(f"no test file matches {ending!r}; see --list")
    return {suite: files for suite, files in selected.items() if files}


def _check(suite: str, options: argparse.Namespace, logs: Path, stop: threading.Event) -> Check:
    """Return the check of a suite, after installing its tests and its release of Redis.

    Raises OSError or subprocess.SubprocessError if something is missing.
    """
    is_recent = options.source or suite in RECENT
    programs = Path(redis_server() if is_recent else reference_command()[0]).parent
    for program in ("tclsh", "ps", programs / "redis-cli", programs / "redis-benchmark"):
        if shutil.which(program) is None:
            raise FileNotFoundError(f"{program} is not installed")
    banner = subprocess.check_output([programs / "redis-server", "--version"], text=True)
    version = banner.partition(" v=")[2].split()[0]
    if options.source:
        tests = options.source.resolve() / "tests"
        origin = tests.parent.name
    else:
        tests = recent_tests_folder() if is_recent else tests_folder(version, None)
        origin = tests.name

    reference_cache = cache() / f"redis-results-{version}-{origin}"
    if options.fresh:
        shutil.rmtree(reference_cache, ignore_errors=True)
    reference_cache.mkdir(exist_ok=True)
    runner = Runner(tests, programs, options.timeout, stop)
    release = reference_release().name if suite in RECENT else None
    return Check(runner, reference_cache, logs, options.attempts, options.extensions, release)


def _run(options: argparse.Namespace, logs: Path) -> int:
    """Run the selected files, and print the reports. Returns the exit status."""
    stop = threading.Event()
    try:
        checks = {suite: _check(suite, options, logs, stop) for suite in options.suite or SUITES}
        selected = _select(options, checks)
    except (OSError, subprocess.SubprocessError) as error:
        print(f"Cannot run Redis' tests: {error}", file=sys.stderr)
        return 2
    files = [file for each in selected.values() for file in each]
    if options.list:
        print(*files, sep="\n")
        return 0

    print(f"{len(files)} files; logs in {logs}", flush=True)
    pool = ThreadPoolExecutor(options.jobs)
    try:
        runs = {suite: pool.map(checks[suite].file, each) for suite, each in selected.items()}
        outcomes = {suite: list(run) for suite, run in runs.items()}
    except KeyboardInterrupt:
        return 130
    finally:
        stop.set()
        pool.shutdown(cancel_futures=True)
    for suite, each in outcomes.items():
        print(f"\n{report(suite, each)}")
    comparisons = [comparison for each in outcomes.values() for comparison, _ in each]
    return 1 if any(comparison.unexplained for comparison in comparisons) else 0


def main(words: Sequence[str] | None = None) -> int:
    """Run the command line; returns the exit status."""
    options = _arguments(words)
    exit_on_signals()
    logs = Path(tempfile.mkdtemp(prefix="tcl-"))
    try:
        return _run(options, logs)
    finally:
        if not any(logs.iterdir()):
            logs.rmdir()


if __name__ == "__main__":
    sys.exit(main())
