"""`python -m bench.instructions`: count machine instructions, for this checkout and a commit.

The checkout includes its uncommitted changes. The exit status is 1 if a row is above the limit, and
2 if the comparison cannot be made.

    python -m bench.instructions                          compare with the recorded baseline
    python -m bench.instructions HEAD --only requests     what an edit does to typical requests
    python -m bench.instructions HEAD~5 --limit 1         fail if a row has risen by more than 1 %
"""

import argparse
import dataclasses
import shutil
import signal
import sys
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final, NoReturn

from bench.cpu.load import ErrorReply
from bench.instructions import versions
from bench.instructions.processes import MeasurementError, Version
from bench.instructions.sections import SECTIONS
from bench.report import align
from pyredis.local import StartError, WaitTimeoutError
from pyredis.protocol.client.blocking import ClientError

LIMIT_PERCENT: Final = 3.0
_FAILURES: Final = (
    MeasurementError,
    ErrorReply,
    ClientError,
    StartError,
    WaitTimeoutError,
    OSError,
)

Counts = Mapping[str, float]
"""The instructions for one operation, by the title of its row."""


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Return the options of a command line, or exit."""
    parser = argparse.ArgumentParser(prog="python -m bench.instructions", description=__doc__)
    parser.usage = "%(prog)s [COMMIT] [--only SECTION ...] [--limit PERCENT]"
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("commit", nargs="?", help=f"default: that of {versions.BASELINE_FILE}")
    parser.add_argument(
        "--only",
        nargs="+",
        choices=SECTIONS,
        default=SECTIONS,
        metavar="SECTION",
        help=", ".join(SECTIONS),
    )
    parser.add_argument(
        "--limit",
        type=float,
        default=LIMIT_PERCENT,
        metavar="PERCENT",
        help="how far a row may be above the commit (default: %(default)g)",
    )
    options = parser.parse_args(arguments)
    if not 0 <= options.limit < float("inf"):
        parser.error("--limit must be a number that is at least 0")
    return options


def count_section(name: str, version: Version) -> Counts:
    """Return the rows of a section. Raises MeasurementError."""
    section = SECTIONS[name]
    try:
        # A run without valgrind compiles all modules that the section imports, so that no row
        # includes Python's compiler.
        list(section(dataclasses.replace(version, is_counted=False)))
        return dict(section(version))
    except _FAILURES as error:
        verdict = f"{version.name} cannot run the section {name}: {error}"
        logs = getattr(error, "__notes__", ())
        raise MeasurementError("\n".join([*logs, verdict])) from error


def count_both(old: Version, new: Version, sections: Iterable[str]) -> tuple[Counts, Counts]:
    """Return the rows of two versions, which run at the same time. Raises MeasurementError."""
    before: dict[str, float] = {}
    after: dict[str, float] = {}
    with ThreadPoolExecutor() as pool:
        for name in sections:
            print(f"Counting the section {name}", file=sys.stderr)
            old_rows, new_rows = pool.map(partial(count_section, name), (old, new))
            before.update(old_rows)
            after.update(new_rows)
    return before, after


def report(commit: str, before: Counts, after: Counts, limit_percent: float) -> bool:
    """Print the table and the verdict, and return whether all rows are within the limit."""
    ratios = {title: after[title] / before[title] for title in after}
    rows = [
        [title, f"{before[title]:,.0f}", f"{after[title]:,.0f}", f"{ratio:.3f}"]
        for title, ratio in ratios.items()
    ]
    print(align([["instructions per operation", commit, "checkout", "ratio"], *rows]), end="\n\n")
    slower = [title for title, ratio in ratios.items() if ratio > 1 + limit_percent / 100]
    for title in slower:
        print(f"SLOWER by {100 * (ratios[title] - 1):.2f} %: {title}")
    within = len(ratios) - len(slower)
    print(f"{within} of {len(ratios)} rows are at most {limit_percent:g} % above {commit}")
    return not slower


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command line, and return the exit status."""
    options = parse(arguments)
    for program in ("valgrind", "git"):
        if not shutil.which(program):
            _give_up(f"This needs {program}, on Linux. On Debian: sudo apt-get install {program}")
    revision = options.commit or versions.baseline()
    with TemporaryDirectory(prefix="pyredis-instructions-") as folder:
        # The checkout is copied too: both paths then have one length, and edits do not disturb it.
        old, new = Path(folder, "old"), Path(folder, "new")
        try:
            commit = versions.copy_commit(revision, old)
        except versions.GitError as error:
            _give_up(f"Cannot read the commit {revision}: {error}")
        versions.copy_checkout(new)
        try:
            before, after = count_both(Version(commit, old), Version("checkout", new), options.only)
        except MeasurementError as error:
            _give_up(str(error))
    return 0 if report(commit, before, after, options.limit) else 1


def _give_up(message: str) -> NoReturn:
    print(message, file=sys.stderr)
    sys.exit(2)


if __name__ == "__main__":
    for each in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        # The running section ends first, and removes its processes and files.
        signal.signal(each, lambda number, _: sys.exit(128 + number))
    sys.exit(main())
