"""Run the lab's scenarios on real processes.

    python -m tests.soak real-scenarios                         all, several at a time
    python -m tests.soak real-scenarios --only 'loss-*'         those with these names
    python -m tests.soak real-scenarios --kind sentinels -- --server sentinels=redis-sentinel
    python -m tests.soak real-scenarios --only 'loss-*' --redis -- --patience 30
    python -m tests.soak real-scenarios --mixed -- --patience 30 --seed 7

With ``--redis``, the scenarios ``loss-*`` show that Redis itself has each protocol weakness that
can lose a write. ``--mixed`` runs groups of pyredis and Redis, one for each line of a scenario like
``# mixture: a,b=redis-server t=redis-sentinel``, whose words are values of ``--server``.

Arguments after ``--`` are passed to ``pyredis lab run --real``. A scenario passes, passes late
(within ``--patience``), fails, or is refused with a reason. The exit status is 1 if one fails.

Without ``--patience``, an expectation may be 2 seconds late. No run is repeated.
"""

import argparse
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from pathlib import Path

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.testbed.run import SimulationOnlyError, check_possible
from pyredis.tools.lab import SHIPPED
from tests.support import ROOT

Run = tuple[Path, str]
"""A scenario, and the values of ``--server`` for it."""

FOLDERS = (SHIPPED, *(ROOT / "tests" / each / "scenarios" for each in ("", "cluster", "soak")))
_LARGE = 15  # servers
_PATIENCE_S = 2
_PROGRESS = re.compile(r"\d+ of [\d.]+ s: \d+ of \d+ servers running, \d+ writes acknowledged")


def mixtures(path: Path, options: argparse.Namespace) -> list[str]:
    """Return the values of ``--server`` for each run of a scenario, separated by spaces."""
    text = path.read_text()
    if options.mixed:
        return re.findall("^# mixture: (.+)", text, re.MULTILINE)
    sentinels = " sentinels=redis-sentinel" if parse_scenario(text).sentinels else ""
    return [f"redis-server{sentinels}" if options.redis else ""]


def judge(options: list[str], path: Path, servers: str) -> tuple[str, list[str]]:
    """Run a scenario; returns the verdict and its reasons."""
    scenario = parse_scenario(path.read_text())
    try:
        check_possible(scenario)
    except SimulationOnlyError as error:
        return "refused", [str(error)]
    command = [str(Path(sys.executable).with_name("pyredis")), "lab", "run", str(path), "--real"]
    command += ["--trust", *(f"--server={each}" for each in servers.split())]
    command.append(f"--patience={_PATIENCE_S}")  # A later value in ``options`` replaces it.
    done = subprocess.run([*command, *options], capture_output=True, text=True)
    errors = [each for each in done.stderr.splitlines() if not _PROGRESS.fullmatch(each)]
    if errors or not done.stdout:
        return "FAILS", errors
    lines = [each.strip() for each in done.stdout.splitlines()]
    late = [each for each in lines if each.startswith("late by")]
    if done.returncode:
        # No seed repeats a run of real processes, so its story is the only record of the cause.
        return "FAILS", lines
    return "late" if late else "holds", late


def judge_all(runs: list[Run], options: argparse.Namespace) -> Iterator[tuple[Run, str, list[str]]]:
    """Yield each run with its verdict and reasons."""
    large = [run for run in runs if len(parse_scenario(run[0].read_text()).servers) >= _LARGE]
    small = [run for run in runs if run not in large]
    # A large group needs more than a core. Beside other runs, its nodes and theirs would time out.
    for part, jobs in ((small, options.jobs), (large, 1)):
        with ThreadPoolExecutor(jobs) as pool:
            yield from pool.map(lambda run: (run, *judge(options.rest, *run)), part)


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.soak real-scenarios", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--only", nargs="+", default=["*"], metavar="PATTERN")
    parser.add_argument("--kind", choices=("replication", "sentinels", "cluster"))
    parser.add_argument("--jobs", type=int, default=3, help="runs at the same time (3)")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--redis", action="store_true", help="run Redis in place of all servers")
    which.add_argument("--mixed", action="store_true", help="run the scenarios' mixtures")
    parser.add_argument("rest", nargs="*")
    options = parser.parse_args()
    runs = [
        (path, servers)
        for folder in FOLDERS
        for path in sorted(folder.glob("*.txt"))
        if any(fnmatch(path.stem, pattern) for pattern in options.only)
        and options.kind in (None, parse_scenario(path.read_text()).kind)
        for servers in mixtures(path, options)
    ]
    if not runs:
        parser.error("there is no such scenario")
    counts: Counter[str] = Counter()
    for (path, servers), verdict, reasons in judge_all(runs, options):
        counts[verdict] += 1
        heading = f"{verdict:8}{path.stem} {servers}".rstrip()
        print(heading, *reasons, sep="\n          ", flush=True)
    print(", ".join(f"{verdict} {count}" for verdict, count in counts.items()))
    return 1 if counts["FAILS"] else 0


if __name__ == "__main__":
    sys.exit(main())
