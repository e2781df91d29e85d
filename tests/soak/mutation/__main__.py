"""Plant random faults in the rules of Sentinel and cluster, and count those caught.

    python -m tests.soak mutation --seed 1 --count 60

Prints each fault with the test that catches it. Exits with 1 if more than one in twelve survives.
Only tests that run inside the process are used, and all time limits are CPU time, so the load of
the machine does not change a verdict. The same seed draws the same faults until the rules change.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.soak.mutation.faults import draw, population
from tests.soak.mutation.trials import Trials

ROOT = Path(__file__).parents[3]
TREE = ["pyredis", "sentinel", "cluster", "tests", "compat", "bench"]
TESTS = ["tests/sentinel", "tests/cluster", "tests/lab/test_scenarios.py"]


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.soak mutation", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    add = parser.add_argument
    add("--seed", type=int, default=1)
    add("--count", type=int, default=60, help="how many faults, with the three named ones")
    add("--limit", type=float, default=60, help="CPU seconds after which a fault has survived")
    add(
        "--only",
        action="append",
        metavar="FILE[:LINE]",
        help="try all faults there instead of a sample",
    )
    add("--cache", type=Path, metavar="FOLDER", help="keep the baseline; add only new tests to it")
    add("--in-copy", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.in_copy:
        return run_in_copy(options.cache)

    faults = population(ROOT)
    drawn = draw(faults, options.seed, options.count)
    if options.only:
        places = set(options.only)
        drawn = [each for each in faults if places & {each.path, f"{each.path}:{each.span[0]}"}]
    # A baseline refers to faults by their index, so it is valid for one population only.
    digest = hashlib.sha256(repr(faults).encode()).hexdigest()[:16]
    options.cache.mkdir(parents=True, exist_ok=True)
    trials = Trials(faults, drawn, options.limit, options.cache / f"baseline-{digest}.jsonl")
    if status := pytest.main([*TESTS, "-q", "--tb=no", "--assert=plain"], plugins=[trials]):
        return status
    print(f"{trials.caught} of {len(drawn)} faults caught")
    return int(trials.caught * 12 < len(drawn) * 11)


def run_in_copy(cache: Path | None) -> int:
    """Run this program in a copy of the tree, so that edits during the run do not affect it."""
    with tempfile.TemporaryDirectory(prefix="mutation-") as folder:
        for name in TREE:
            shutil.copytree(ROOT / name, Path(folder, name), ignore=shutil.ignore_patterns("*.so"))
        for path in [ROOT / "pyproject.toml", *ROOT.glob("*.md")]:
            shutil.copy(path, folder)
        command = [sys.executable, "-u", "-m", "tests.soak.mutation", *sys.argv[1:], "--in-copy"]
        command += ["--cache", str(cache.resolve() if cache else folder)]
        return subprocess.call(command, cwd=folder, env={**os.environ, "PYTHONHASHSEED": "0"})


if __name__ == "__main__":
    sys.exit(main())
