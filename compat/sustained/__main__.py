"""Hold loads on pyredis and on Redis 8.8. Does each keep up, and does a bystander have to wait?

    python -m compat.sustained --seed 7                    all cases, in about ten minutes
    python -m compat.sustained --only expiry full-sync     some cases
    python -m compat.sustained --only expiry --no-redis    pyredis alone

Redis gets each long load at the rate that pyredis has reached. The exit status is 1 if a figure
exceeds its limit, or if a case cannot be completed. If Redis exceeds the limit too, pyredis may
reach twice its figure. ``cases.py`` lists the expected failures. Needs Linux.

A load lasts up to 20 seconds. Meanwhile a *bystander* repeats PING and a BLPOP of 0.1 s; its PING
may take 0.5 s longer than the load's own clients wait for their turn. The short cases in
``waits.py`` run at full speed on both servers. The case ``documents`` needs search, which the
reference lacks. A time of ``inf`` means that the event never happened.
"""

import argparse
import math
import sys
import time
import traceback
from pathlib import Path

from compat.environments import redis_server
from compat.sustained.cases import EXPECTED_FAILURES, Case, cases
from compat.sustained.run import Side
from compat.sustained.verdict import Figures, FigureVerdict, judge
from pyredis import local
from pyredis.tools.console import exit_on_signals


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{round(value, 2):g}"


def report(ours: Figures, reference: Figures) -> list[str]:
    """Print the figures side by side, and return the names of those that fail."""
    failures = []
    for name, figure in ours.items():
        other = reference.get(name)
        verdict = judge(figure, other)
        theirs = "" if other is None else _number(other.value)
        limit = "" if figure.limit == math.inf else _number(figure.limit)
        print(f"  {name:56}{_number(figure.value):>10}{theirs:>10}{limit:>10}  {verdict}".rstrip())
        if verdict is FigureVerdict.FAILS:
            failures.append(name)
    return failures


def compare(case: Case, redis: str | None) -> list[str]:
    """Run a case on pyredis, and on the redis-server at a path, if any. Return what has failed."""
    side = Side(local.PYREDIS, local.PYREDIS_SENTINEL, pace={})
    reference: Figures = {}
    try:
        ours = case(side)
        if redis is not None:
            sentinel = str(Path(redis).with_name("redis-sentinel"))
            reference = case(Side((redis,), (sentinel,), pace=side.rates))
    except Exception:  # The other cases can still run.
        traceback.print_exc()
        return ["not completed"]
    return report(ours, reference)


def main(arguments: list[str] | None = None) -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser("python -m compat.sustained", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    names = list(cases(0))
    add = parser.add_argument
    add("--only", nargs="+", choices=names, default=names, metavar="CASE", help=", ".join(names))
    add("--seed", type=int, default=1, help="chooses the loads of the drawn cases (default: 1)")
    add("--no-redis", action="store_true", help="run only pyredis; any excess is then a failure")
    options = parser.parse_args(arguments)
    redis = None if options.no_redis else redis_server()
    by_name = cases(options.seed)
    passed = expected = 0
    for name in options.only:
        print(f"{name:58}{'pyredis':>10}{'Redis':>10}{'limit':>10}", flush=True)
        started_s = time.monotonic()
        failures = compare(by_name[name], redis)
        is_expected = bool(failures) and set(failures) <= EXPECTED_FAILURES.get(name, set())
        word = "fails as expected" if is_expected else "FAILS"
        result = f"{word}: {'; '.join(failures)}" if failures else "passes"
        print(f"{name} ({time.monotonic() - started_s:.0f} s) {result}\n", flush=True)
        passed += not failures
        expected += is_expected
    print(f"{passed} of {len(options.only)} cases pass, {expected} fail as expected")
    return 0 if passed + expected == len(options.only) else 1


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
