"""Restart, crash and restore a server or a pair in generated sequences, and judge from outside.

A failure is shrunk, and printed as the command that replays it with the servers' logs. On Redis,
the judge expects what Redis does, so a failure there is an error of its model.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator, Sequence

from compat.environments import redis_server
from compat.restarts.disks import hide_mounts
from pyredis import local
from pyredis.lab.simulator import reduced_gc
from pyredis.tools.lab.arguments import seed_range
from tests.soak.planted.restarts import DEFECTS
from tests.soak.restarts.processes import Processes
from tests.soak.restarts.search import (
    MakeMachines,
    Result,
    find_defect,
    run,
    shrink,
    with_crashes,
    with_kills,
)
from tests.soak.restarts.simulated import Simulated
from tests.soak.restarts.steps import generate, parse, show
from tests.soak.restarts.waivers import Waiver

PROGRAM = "python -m tests.soak restarts"
MACHINES: dict[str, MakeMachines] = {
    "simulator": Simulated,
    "pyredis": lambda seed: Processes(local.PYREDIS, is_redis=False),
    "redis": lambda seed: Processes((redis_server(),), is_redis=True),
}


def results(on: str, options: argparse.Namespace) -> Iterator[Result]:
    """Run the sequences that the options ask for."""
    for seed in options.seeds:
        if options.replay:
            yield run(parse(options.replay), seed, MACHINES[on], print)
            return
        if options.crashes:
            yield from with_crashes(seed)
        else:
            yield run(generate(seed, is_simulated=on == "simulator"), seed, MACHINES[on])


def search(on: str, options: argparse.Namespace) -> bool:
    """Print the failures and the figures of one kind of machine. Return whether all passed."""
    total, waivers, broken, shown = 0, Counter[Waiver](), Counter[str](), set()
    for result in results(on, options):
        total += 1
        waivers += result.waivers
        if not result.violation:
            continue
        broken[result.violation.rule] += 1
        if broken.total() <= options.shrink and on == "simulator" and not options.replay:
            result = shrink(result)
        elif on == "simulator" and not options.replay:
            continue
        if (text := show(result.steps)) not in shown:
            shown.add(text)
            print(f"FAILED: {result.violation}")
            seeds = f"{result.seed}..{result.seed}"
            print(f"  {PROGRAM} --on {on} --seeds {seeds} --replay '{text}'", flush=True)
    for waiver in Waiver:
        print(f"waived {waivers[waiver]} times: {waiver.name}: {waiver.value.limit}")
    for rule, count in broken.most_common():
        print(f"broken {count} times: {rule}")
    print(f"{on}: {total} sequences, {broken.total()} failed", flush=True)
    return not broken


def search_defects(seeds: Sequence[int]) -> bool:
    """Print the sequence that shows each planted defect. Return whether all were found."""
    missed = 0
    for name, plant in DEFECTS.items():
        found = find_defect(plant, seeds)
        missed += not found
        how = (
            f"seed {found.seed}, '{show(found.steps)}': {found.violation}" if found else "NOT FOUND"
        )
        print(f"{name}: {how}", flush=True)
    print(f"{len(DEFECTS)} defects, {missed} not found in {len(seeds)} seeds")
    return not missed


def compare_waivers() -> bool:
    """Run each waiver's sequence on Redis. Return whether all results are the recorded ones."""
    differing = 0
    for waiver in Waiver:
        row = waiver.value
        result = run(with_kills(parse(row.sequence)), row.seed, MACHINES["redis"])
        found = result.violation or result.served
        differing += found != row.on_redis
        verdict = "" if found == row.on_redis else f"  FAILED: {row.on_redis} is recorded"
        print(f"{waiver.name:16} pyredis {row.on_pyredis:14} Redis {found}{verdict}", flush=True)
    return not differing


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit status."""
    parser = argparse.ArgumentParser(PROGRAM, description=__doc__)
    parser.add_argument("--seeds", type=seed_range, default=range(1, 1001), metavar="A..B")
    parser.add_argument(
        "--on", nargs="+", choices=MACHINES, default=["simulator"], help="processes need root"
    )
    parser.add_argument(
        "--crashes", action="store_true", help="crash at each disk operation of one simulated step"
    )
    parser.add_argument(
        "--replay", metavar="STEPS", help="such as 'start a; write; kill a; start a'"
    )
    parser.add_argument(
        "--shrink", type=int, default=20, metavar="N", help="show the first N simulated failures"
    )
    parser.add_argument("--planted", action="store_true", help="find defects that are planted")
    parser.add_argument(
        "--waivers", action="store_true", help="run the waivers' sequences on Redis; needs root"
    )
    options = parser.parse_args(arguments)
    if options.waivers:
        hide_mounts()
        return 0 if compare_waivers() else 1
    if options.on != ["simulator"]:
        if options.crashes:
            parser.error("--crashes needs the simulator")
        hide_mounts()
    with reduced_gc():
        if options.planted:
            return 0 if search_defects(options.seeds) else 1
        passed = [search(on, options) for on in options.on]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
