"""Plant random faults in the product, and count those that the tests catch.

    python -m tests.soak mutation --seed 1 --count 100 --jobs 2 --tiers quick gate
    python -m tests.soak mutation --only sentinel/rules --count 20 --tests tests/sentinel
    python -m tests.soak mutation --only sentinel/rules/election.py:88

Prints each fault with the test that catches it, and the results by package. There is no pass mark,
since some faults change no behavior. The same seed draws the same faults until the product changes.
`faults.py` describes the faults, and the code that gets none.

The tests are those of `make test`. With --tiers, a fault that survives one tier goes on to the
next. The packages that are built on the server have their tests in the tier `gate`.

A fault is caught if a test fails with it twice, and passes without it. A test also
fails if it does not end: after 15 CPU seconds plus 20 times its usual time. A fault has survived
if no test reaches it, or if none has failed when the time of --limit is used up.

The first run measures which tests reach which code, which takes longer than the tests do. Later
runs only measure the test files that have changed. Delete the cache after large changes of the
product, or of the helpers and data of tests.
"""

from __future__ import annotations

import argparse
import gc
import os
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from queue import SimpleQueue

from tests.soak.mutation.baseline import Baseline
from tests.soak.mutation.copies import Copy
from tests.soak.mutation.faults import PRODUCT, Fault, draw, population
from tests.soak.mutation.trials import try_fault
from tests.tiers import TIERS

ROOT = Path(__file__).resolve().parents[3]
BATCH = 12  # the test files that one process measures


def parse(arguments: list[str] | None, root: Path) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.soak mutation", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    add = parser.add_argument
    add("--seed", type=int, default=1)
    add("--count", type=int, help="how many faults (default: 100, or all with --only)")
    add("--only", nargs="+", action="extend", metavar="PATH[:LINE]", help="files or folders")
    add("--tiers", nargs="+", choices=TIERS, default=["quick"], help="in order (default: quick)")
    add("--tests", nargs="+", default=["tests"], metavar="FOLDER", help="use only these tests")
    add("--limit", type=float, default=30, help="CPU seconds for each fault (default: 30)")
    add("--jobs", type=int, default=1, help="how many trials run at the same time")
    add("--cache", type=Path, metavar="FOLDER", help="for the baseline (default: build/mutation)")
    add("--unreached", action="store_true", help="only list the functions that no test enters")
    parser.set_defaults(cache=root / "build/mutation")
    return parser.parse_args(arguments)


def main(arguments: list[str] | None = None, root: Path = ROOT) -> None:
    options = parse(arguments, root)
    with ExitStack() as stack:
        # In CPython 3.11, ``ast.parse`` raises SystemError if a finalizer, which a garbage
        # collection runs in the middle of it, lets another thread parse too.
        gc.disable()
        stack.callback(gc.enable)
        folders = [tempfile.TemporaryDirectory(prefix="mut") for _ in range(options.jobs)]
        first, *others = (Path(stack.enter_context(each)) for each in folders)
        copies = [Copy(root, first)]
        copies += [Copy(copies[0].root, each) for each in others]
        pool = stack.enter_context(ThreadPoolExecutor(options.jobs))
        for copy in copies:
            stack.callback(copy.close)

        faults = [] if options.unreached else population(copies[0].root, options.only or PRODUCT)
        if not faults and not options.unreached:
            sys.exit("No fault can be planted there.")
        drawn = draw(faults, options.seed, options.count or (len(faults) if options.only else 100))
        caught: list[Fault] = []
        for tier in options.tiers:
            baseline = Baseline(copies[0], options.cache, tier, options.tests)
            update(baseline, copies, pool)
            if options.unreached:
                for path, names in baseline.unreached():
                    print(f"{tier}: {path}: {', '.join(names)}")
                continue
            remaining = [fault for fault in drawn if fault not in caught]
            print(f"{tier}: {len(remaining)} of {len(faults)} possible faults", flush=True)
            caught += try_all(remaining, baseline, copies, pool, options.limit)
        if not options.unreached:
            summarize(drawn, caught)


def update(baseline: Baseline, copies: list[Copy], pool: ThreadPoolExecutor) -> None:
    """Measure the test files that the baseline lacks, and load it."""
    if files := baseline.missing():
        print(f"measuring {len(files)} test files", file=sys.stderr)
        batches = iter([files[start : start + BATCH] for start in range(0, len(files), BATCH)])
        list(pool.map(lambda copy: baseline.measure(copy, batches), copies))
        for file in baseline.missing():
            print(f"cannot be run, and is not used: {file}", file=sys.stderr)
    baseline.load()


def try_all(
    drawn: list[Fault],
    baseline: Baseline,
    copies: list[Copy],
    pool: ThreadPoolExecutor,
    limit: float,
) -> Iterator[Fault]:
    """Print the verdict on each fault, and yield those that are caught."""
    idle: SimpleQueue[Copy] = SimpleQueue()
    for copy in copies:
        idle.put(copy)

    def trial(fault: Fault) -> tuple[bool, str]:
        copy = idle.get()
        try:
            tests = baseline.tests_for(fault, spare=limit / 6)
            return try_fault(copy, fault, baseline.tier, tests, limit)
        finally:
            idle.put(copy)

    for fault, (is_caught, detail) in zip(drawn, pool.map(trial, drawn), strict=True):
        print(f"{'caught  ' if is_caught else 'SURVIVED'} {fault}\n         {detail}", flush=True)
        if is_caught:
            yield fault


def summarize(drawn: list[Fault], caught: list[Fault]) -> None:
    """Print the results by package."""
    counts = Counter(each.package for each in caught)
    for package, total in Counter(each.package for each in drawn).items():
        print(f"{package:20} {counts[package]:3} of {total:3}")
    print(f"{len(caught)} of {len(drawn)} faults caught, in {sum(os.times()[:4]):.0f} CPU seconds")


if __name__ == "__main__":
    main()
