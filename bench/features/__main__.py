"""``python -m bench.features``: the CPU time of each feature, beside that of its peer."""

import argparse
import os
import re
import signal
import sys
from datetime import datetime
from importlib import import_module
from pathlib import Path

GROUPS = ("commands", "recent", "modules", "tools", "deployments", "libraries")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.features", description=__doc__)
    add = parser.add_argument
    add("patterns", nargs="*", metavar="REGEX", help="measure only the rows with such a title")
    add("--list", action="store_true", help="print the titles of the rows")
    add("--seed", type=int, default=1, help="the seed of the inputs (default: 1)")
    add("--rounds", type=int, default=3, help="the best of these counts (default: 3)")
    add("--scale", type=float, default=1, help="multiply the size of each input")
    add("--checkout", type=Path, metavar="FOLDER", help="measure the pyredis in this folder")
    add("--update", type=Path, metavar="FILE", help="replace the table in this page")
    return parser.parse_args()


def main() -> None:
    options = arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that servers are stopped
    checkout = (options.checkout or Path(__file__).parents[2]).resolve()
    if not (checkout / "pyredis").is_dir():
        sys.exit(f"{checkout} is not a checkout of pyredis")
    # The imports below must find that checkout's pyredis, and so must child processes.
    sys.path.insert(0, str(checkout))
    os.environ["PYTHONPATH"] = str(checkout)
    for unusual in ("PYTHONDONTWRITEBYTECODE", "PYTHONUNBUFFERED"):
        os.environ.pop(unusual, None)
    from bench import report
    from bench.features import frame

    for group in GROUPS:
        import_module(f"bench.features.{group}")
    wanted = re.compile("|".join(options.patterns), re.IGNORECASE)
    cases = [each for each in frame.cases(options.scale) if wanted.search(each.title)]
    if options.list:
        print(*(case.title for case in cases), sep="\n")
        return
    if not cases:
        sys.exit("No row has such a title; see --list.")
    facts = report.machine() | {"redis": frame.redis_version()}
    table = frame.table(cases, options.seed, options.rounds)
    print(*(f"{name}: {value}" for name, value in facts.items()), "", table.render(), sep="\n")
    if options.update:
        report.update(options.update, datetime.now(), facts, [table])


if __name__ == "__main__":
    main()
