"""``python -m compat.tcl``: Redis' own Tcl tests, on redis-server and on pyredis.

    python -m compat.tcl                              all three suites
    python -m compat.tcl --quick                      a few short files
    python -m compat.tcl --suite sentinel --jobs 4
    python -m compat.tcl --file unit/wait --file 02-failover
    python -m compat.tcl --suite cluster --extensions all
    python -m compat.tcl --source redis-8.6.3         that tree's tests, compared with Redis 8.8

A test that passes on redis-server must pass on pyredis or have a row in ``known.py``. The exit
status is 0 if that holds, 1 if it does not, and 2 if the tests could not be run.

The servers use ports between 13000 and 30000. The slowest files are those of the cluster:
04-resharding, 12-replica-migration-2 and 12.1-replica-migration-3.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from compat.environments import cache, redis_server, reference_command
from compat.tcl.files import QUICK, SUITES, files_of
from compat.tcl.known import KNOWN
from compat.tcl.results import Comparison, Results, compare
from compat.tcl.runner import Runner, pyredis_command
from compat.tcl.source import tests_folder
from pyredis.tools.console import exit_on_signals


@dataclass(frozen=True)
class Check:
    """Runs files on both servers and compares the results."""

    runner: Runner
    reference_cache: Path
    logs: Path
    """Holds a folder for each run that failed."""
    attempts: int
    extensions: str
    """The value of ``ha-extensions`` for pyredis."""

    def reference(self, file: str) -> Results:
        """Return the results of redis-server, from the cache if possible."""
        path = self.reference_cache / f"{_flat(file)}.json"
        if path.exists():
            return dict(json.loads(path.read_text()))
        results: Results = {}
        for attempt in range(1, self.attempts + 1):
            folder = self.logs / f"{_flat(file)}.redis-{attempt}"
            results = self.runner.run(file, reference_command(), folder)
            # A run with failures is not cached: it may be due to load, and it would lower the bar
            # for all later runs.
            if not any(results.values()):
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
            for name, message in reference.items()
            if message
        ]
        arguments = [] if self.extensions == "none" else ["--ha-extensions", self.extensions]
        for attempt in range(1, self.attempts + 1):
            folder, start_s = self.logs / f"{_flat(file)}.{attempt}", time.monotonic()
            ours = self.runner.run(file, pyredis_command(), folder, KNOWN, arguments)
            comparison = compare(file, reference, ours, KNOWN)
            failures = _failures(comparison)
            print(
                f"{'FAILED' if failures else 'ok':6} {file}: {comparison.passed} of "
                f"{comparison.total}, {time.monotonic() - start_s:.0f} s",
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


def _failures(comparison: Comparison) -> list[str]:
    """Return one line for each unexplained failure, and one for all tests not reached."""
    failed = comparison.unexplained
    lines = [f"{name}: {text[:300]}" for name, text in failed.items() if text != "not reached"]
    if missing := [name for name, text in failed.items() if text == "not reached"]:
        lines.append(f"{len(missing)} not reached, the first: {missing[0]}")
    return lines


def report(suite: str, files: Sequence[tuple[Comparison, list[str]]]) -> str:
    """Return the share of a suite that passed, and every other test with its reason."""
    passed = sum(comparison.passed for comparison, _ in files)
    total = sum(comparison.total for comparison, _ in files)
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
    add("--extensions", default="none", help="ha-extensions of pyredis (default: none)")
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


def _select(options: argparse.Namespace, tests: Path) -> dict[str, list[str]]:
    """Return the files to run, by suite. Raises FileNotFoundError for a name without a file."""
    endings = tuple(name.removesuffix(".tcl") for name in options.file or [""])
    selected = {
        suite: [
            file
            for file in files_of(suite, tests)
            if file.endswith(endings) and (file in QUICK or not options.quick)
        ]
        for suite in options.suite or SUITES
    }
    for ending in endings:
        if not any(file.endswith(ending) for files in selected.values() for file in files):
            raise FileNotFoundError(f"no test file matches {ending!r}; see --list")
    return {suite: files for suite, files in selected.items() if files}


def _reference_version() -> str:
    """Return the version of redis-server. Raises FileNotFoundError if a program is missing."""
    for program in ("tclsh", "redis-cli", "redis-benchmark", "ps"):
        if shutil.which(program) is None:
            raise FileNotFoundError(f"{program} is not installed")
    banner = subprocess.check_output([*reference_command(), "--version"], text=True)
    return banner.partition(" v=")[2].split()[0]


def main(words: Sequence[str] | None = None) -> int:
    """Run the command line; returns the exit status."""
    options = _arguments(words)
    exit_on_signals()
    try:
        if options.source:  # its tests also need the redis-cli of a recent release
            os.environ["PATH"] = f"{Path(redis_server()).parent}:{os.environ['PATH']}"
        version = _reference_version()
        if options.source:
            tests = options.source.resolve() / "tests"
            version += f"-{tests.parent.name}"
        else:
            tests = tests_folder(version)
        selected = _select(options, tests)
    except (OSError, subprocess.SubprocessError) as error:
        print(f"Cannot run Redis' tests: {error}", file=sys.stderr)
        return 2
    files = [file for each in selected.values() for file in each]
    if options.list:
        print(*files, sep="\n")
        return 0

    reference_cache = cache() / f"redis-results-{version}"
    if options.fresh:
        shutil.rmtree(reference_cache, ignore_errors=True)
    reference_cache.mkdir(exist_ok=True)
    runner = Runner(tests, options.timeout, threading.Event())
    logs = Path(tempfile.mkdtemp(prefix="tcl-"))
    check = Check(runner, reference_cache, logs, options.attempts, options.extensions)
    print(f"{len(files)} files of Redis {version}; logs in {check.logs}", flush=True)
    pool = ThreadPoolExecutor(options.jobs)
    try:
        outcomes = dict(zip(files, pool.map(check.file, files), strict=True))
    except KeyboardInterrupt:
        return 130
    finally:
        runner.stop.set()
        pool.shutdown(cancel_futures=True)
        if not any(check.logs.iterdir()):
            check.logs.rmdir()
    for suite, each in selected.items():
        print(f"\n{report(suite, [outcomes[file] for file in each])}")
    return 1 if any(comparison.unexplained for comparison, _ in outcomes.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
