"""`python -m bench`: benchmark both servers, and print the tables."""

import argparse
import signal
import sys
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path

from bench import report
from bench.cpu import measure, replay, sweep
from bench.sections import memory, migration, pauses
from bench.servers import OURS, REDIS, Server, Target, cores, pinned
from pyredis.protocol.client.blocking import ResponseError

SECTIONS = ("programs", "cpu", "settings", "commands", "memory", "pauses", "migration")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    parser.add_argument("--quick", action="store_true", help="fewer keys, short rounds")
    parser.add_argument("--only", action="extend", nargs="+", choices=SECTIONS)
    parser.add_argument("--rounds", type=int, default=5, help="rounds per test (default: 5)")
    parser.add_argument("--redis", metavar="CMD", help="command of the first server, with a {port}")
    parser.add_argument("--ours", metavar="CMD", help="command of the second server, with a {port}")
    parser.add_argument(
        "--output", type=Path, metavar="FILE", help="write the tables to this file too"
    )
    parser.add_argument(
        "--update", type=Path, metavar="FILE", help="replace only the measured tables in this file"
    )
    return parser.parse_args()


def version(target: Target, core: int) -> str:
    """Start the server and return the name and version that INFO reports."""
    with Server(target, core) as server:
        try:
            fields = server.info("server")
        except ResponseError as error:
            return f"unknown, INFO says {error}"
    own = fields.get("pyredis_version")
    return f"pyredis {own}" if own else f"redis {fields.get('redis_version', 'unknown')}"


def tables(
    options: argparse.Namespace, targets: tuple[Target, Target], core: int, load_core: int
) -> Iterator[report.Table]:
    """Yield each table as soon as it is measured."""
    wanted = set(options.only or SECTIONS)
    scale = 0.4 if options.quick else 1.0
    plan = measure.Plan(targets, core, options.rounds, scale)
    if "programs" in wanted:
        yield from replay.tables(replay.costs(plan))
    if "cpu" in wanted:
        yield measure.typical_table(plan)
    if "settings" in wanted:
        yield measure.settings_table(plan)
    if "commands" in wanted:
        yield sweep.summary_table(sweep.costs(plan))
    if "memory" in wanted:
        yield memory.table(targets, 50_000 if options.quick else 500_000, core)
    if "pauses" in wanted:
        yield pauses.table(targets, 200_000 if options.quick else 1_000_000, core)
    if "migration" in wanted:
        keys = 50_000 if options.quick else 200_000
        yield migration.table(targets, options.rounds, keys, {core, load_core})


def main() -> int:
    """Run the benchmarks, and return the exit status."""
    options = arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that servers are stopped
    targets = (
        Target.parse("redis", options.redis) if options.redis else REDIS,
        Target.parse("ours", options.ours) if options.ours else OURS,
    )
    facts = report.machine()
    core, load_core = cores()
    facts |= {target.name: version(target, core) for target in targets}
    if options.ours:
        facts["ours started by"] = options.ours
    facts["cores used"] = f"servers {core}, load {load_core}"
    facts["run"] = f"{options.rounds} rounds{', quick' if options.quick else ''}"
    for name, value in facts.items():
        print(f"{name}: {value}")
    done: list[report.Table] = []
    with pinned(load_core):
        for table in tables(options, targets, core, load_core):
            done.append(table)
            print(f"\n{table.render()}", flush=True)
    if options.output:
        report.write(options.output, datetime.now(), facts, done)
    if options.update:
        report.update(options.update, datetime.now(), facts, done)
    return 0


if __name__ == "__main__":
    sys.exit(main())
