"""`python -m bench.cpu`: compare the CPU time per request with redis-server's, case by case.

Without a selection, it prints the tables of typical requests and of settings.

    python -m bench.cpu --commands                       every command, sorted by ratio
    python -m bench.cpu --commands ZADD "XINFO STREAM"   some commands
    python -m bench.cpu --programs                       the recorded traffic of real programs
    python -m bench.cpu --programs rq --setting aof tls  any selection under some settings
"""

import argparse
import signal
import sys
from collections.abc import Iterable, Iterator

from bench.cpu import measure, replay, sweep
from bench.cpu.recording import PROGRAMS
from bench.cpu.settings import SETTINGS
from bench.cpu.workloads import WORKLOADS
from bench.report import Table
from bench.servers import OURS, REDIS, Target, cores


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.cpu", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--commands", nargs="*", type=str.upper, help="all or these commands")
    parser.add_argument("--programs", nargs="*", metavar="NAME", help=", ".join(PROGRAMS))
    parser.add_argument("--work", nargs="+", choices=WORKLOADS, help="the requests to measure")
    parser.add_argument("--setting", nargs="+", choices=SETTINGS, help="the settings to use")
    parser.add_argument("--typical", action="store_true", help="only the table of typical requests")
    parser.add_argument("--rounds", type=int, default=3, help="rounds per case (default: 3)")
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies a round's length")
    parser.add_argument("--pipeline", type=int, default=8, help="requests per write (default: 8)")
    parser.add_argument("--redis", metavar="CMD", help="command of the first server, with a {port}")
    parser.add_argument("--ours", metavar="CMD", help="command of the second server, with a {port}")
    options = parser.parse_args()
    known = {name for case in sweep.STANDALONE + sweep.CLUSTER for name in case.commands}
    for name in set(options.commands or ()) - known:
        parser.error(f"bench/cpu/commands.py has no case for {name}")
    for name in set(options.programs or ()) - set(PROGRAMS):
        parser.error(f"there is no program named {name}")
    return options


def swept(plan: measure.Plan, options: argparse.Namespace) -> Iterator[Table]:
    """Yield the tables of the selected commands and programs, without and with each setting."""
    for module, only in ((replay, options.programs), (sweep, options.commands)):
        if only is not None:
            plain = module.costs(plan, "plain", only)
            yield from module.tables(plain)
            for setting in options.setting or ():
                yield sweep.penalty_table(plain, setting, module.costs(plan, setting, only))


def main() -> None:
    options = arguments()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that servers are stopped
    targets = (
        Target.parse("redis", options.redis) if options.redis else REDIS,
        Target.parse("ours", options.ours) if options.ours else OURS,
    )
    plan = measure.Plan(targets, cores()[0], options.rounds, options.scale, options.pipeline)
    tables: Iterable[Table]
    if options.commands is not None or options.programs is not None:
        tables = swept(plan, options)
    elif options.typical:
        tables = [measure.typical_table(plan)]
    elif options.work or options.setting:
        works, settings = options.work or measure.BASICS, options.setting or ()
        cases = [(work, setting) for setting in ("plain", *settings) for work in works]
        costs = measure.measure_cases(plan, cases)
        tables = [measure.ratio_table(costs, [(work, "plain") for work in works])]
        if settings:
            tables = [*tables, measure.penalty_table(costs, costs)]
    else:
        tables = [measure.typical_table(plan), measure.settings_table(plan)]
    for table in tables:
        print(table.render(), flush=True)


if __name__ == "__main__":
    main()
