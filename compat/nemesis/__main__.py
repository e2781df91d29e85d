"""Test Sentinel, cluster and Raft processes under random faults, and compare with Redis 8.8.

    python -m compat.nemesis                             one seed of each kind
    python -m compat.nemesis --seeds 1..4 --jobs 4       a table like that in the manual
    python -m compat.nemesis --kind cluster --side mixed --faults reshard,kill-primary -v

It needs Linux, root and iproute2. All sides of one kind get the same schedule of faults, which
depends on the seed alone. The timing of real processes does not: repeat a seed to confirm what it
has shown.

The sides ``pyredis``, ``redis`` and ``mixed`` also get the same settings and commands. So their
Sentinels force each switch, as Redis' must. The side ``coordinated`` is a Sentinel group of pyredis
whose planned switches use COORDINATED. The heading of a column names whatever it has that Redis
lacks: that option, ``--extensions`` or ``--modules``.

Asynchronous replication permits lost writes and outages, so these are counted. A run of pyredis
fails if:

- it loses a write that WAIT has confirmed on all replicas;
- it loses any write although no fault or switch has hit a primary;
- it applies a write twice, or applies a write that it has refused;
- a process crashes, or the roles and the data do not converge.

Moves of slots are an exception. Redis' cluster can lose any data of a slot whose move key by key a
fault has interrupted. Without extensions pyredis may do so too, but only if one of Redis' own runs
of the same command has shown such a loss. An atomic migration may lose data in only two cases:

- The target takes the slot after the source has stopped waiting for that. Then the writes of that
  episode may be lost, but no older data.
- The target takes the slot, and fails before its replica has all of it. Then any of it may be lost.

A Raft group also fails if it loses any write, if the members' digests differ in the end, or if the
history of some further clients is not linearizable. ``--history`` shows that a Sentinel group's
history is not linearizable.

A run of Redis fails only if it does not come to its end, since the table then lacks its figures.

Each atomic migration meets a second fault, and its loss is accepted only where the program has seen
one of those two cases. Two more weaknesses of Redis have an allowance:

- Sentinel promotes a server that has returned empty if no other one answers. So without extensions,
  the next faults wait until an erased server has copied the data again.
- A former primary that has missed a move from its shard can return without slots, since these
  clusters have ``cluster-allow-replica-migration no``. It gets CLUSTER REPLICATE. Any other primary
  without slots fails the run.

``--modules`` adds writes to JSON documents and time series. ``--keep DIR`` keeps the logs and a
timeline.
"""

import argparse
import itertools
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from functools import partial
from pathlib import Path

from compat.environments import ROOT, redis_server
from compat.nemesis.faults import FAULTS
from compat.nemesis.result import Result, Tally
from compat.nemesis.run import KINDS, SIDES, Plan
from pyredis.tools.lab.arguments import seed_range

_UNSHARE = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
_DEFAULT_SIDES = ("pyredis", "redis", "coordinated")
UNFINISHED = "the run did not come to its end"


def carry_out(root: Path, plan: Plan) -> Result:
    """Run a plan in its own namespaces, unless its folder has the result of the same plan."""
    folder = root / f"{plan.kind}-{plan.seed}-{plan.side}"
    plan_path, result_path = folder / "plan.json", folder / "result.json"
    text = json.dumps(asdict(plan))
    if not result_path.exists() or plan_path.read_text() != text:
        folder.mkdir(parents=True, exist_ok=True)
        result_path.unlink(missing_ok=True)
        plan_path.write_text(text)
        command = [*_UNSHARE, sys.executable, "-m", "compat.nemesis.run", folder]
        if subprocess.run(command, cwd=ROOT).returncode:
            return Result(disorder=UNFINISHED)
    return Result(**json.loads(result_path.read_text()))


def report(plan: Plan, result: Result, is_verbose: bool) -> None:
    """Print the result of one run."""
    print(f"{plan.kind}, seed {plan.seed}, {plan.side}: {_shown(result.tally)}")
    details = [f"{_shown(Tally(*tally))}: {name}" for name, tally in result.episodes]
    for line in (*(details + result.notes if is_verbose else ()), *result.failures()):
        print(f"    {line}")
    sys.stdout.flush()


def _shown(tally: Tally) -> str:
    return f"{tally.lost} lost ({tally.lost_confirmed} confirmed), {tally.no_service_s:.1f} s down"


def print_table(results: dict[str, list[Result]]) -> None:
    """Print the totals as a Markdown table, with a column for each kind and side."""
    rows = {
        "runs": lambda result: 1,
        "acknowledged writes": lambda result: result.acknowledged,
        "lost": lambda result: result.tally.lost,
        "lost although WAIT had confirmed them": lambda result: result.tally.lost_confirmed,
        "older keys lost that all replicas had": lambda result: sum(result.lost_keys.values()),
        "runs with such losses in a half-moved slot": lambda run: run.has_lost_half_moved_data,
        "runs with such losses in an atomic handoff": lambda run: run.has_lost_data_in_handoff,
        "seconds without service": lambda result: result.tally.no_service_s,
        "episodes with a planned switch": lambda result: len(result.planned_switches),
        "lost in these episodes": lambda result: Tally.total(result.planned_switches).lost,
        "runs that did not converge": lambda result: bool(result.disorder),
    }
    print(f"\n| | {' | '.join(results)} |\n|---|{'--:|' * len(results)}")
    for name, value in rows.items():
        cells = (f"{sum(map(value, column)):,.0f}" for column in results.values())
        print(f"| {name} | {' | '.join(cells)} |")
    loads = [result.load for column in results.values() for result in column]
    print(f"\nLoad average: {min(loads):.1f} to {max(loads):.1f}, on {os.cpu_count()} cores")


def count_failed(runs: Sequence[tuple[Plan, Result]]) -> int:
    """Return how many of the runs have failed."""
    does_redis_lose = any(
        plan.side == "redis" and result.has_lost_half_moved_data for plan, result in runs
    )
    failed = 0
    for plan, result in runs:
        may_lose = result.half_moved if does_redis_lose and plan.extensions == "none" else []
        if plan.side == "redis":
            failed += result.disorder == UNFINISHED
        else:
            failed += bool(result.failures(may_lose))
    return failed


def _exists(kind: str, side: str) -> bool:
    """Only Sentinel has COORDINATED switches, and only pyredis has Raft groups."""
    if side == "coordinated":
        return kind == "sentinel"
    return kind != "raft" or side == "pyredis"


def make_plans(options: argparse.Namespace) -> list[Plan]:
    """Return the runs that the options of the command line ask for."""
    return [
        Plan(
            *(kind, side, seed, options.seconds),
            sorted(options.faults or FAULTS[kind]),
            *(options.timeout, "none" if side == "redis" else options.extensions),
            checks_linearizability=options.history and kind == "sentinel",
            uses_modules=options.modules,
        )
        for kind, seed, side in itertools.product(options.kind, options.seeds, options.side)
        if _exists(kind, side)
    ]


def parse() -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--kind", action="append", choices=KINDS, help="default: all")
    add("--side", action="append", choices=SIDES, help=f"default: {', '.join(_DEFAULT_SIDES)}")
    add("--seeds", type=seed_range, default=range(1, 2), metavar="A..B", help="default: 1..1")
    add("--seconds", type=float, default=60, help="the length of a schedule (default: 60)")
    add(
        "--faults",
        type=lambda text: set(text.split(",")),
        metavar="NAME,...",
        help="inject only these faults",
    )
    add(
        "--timeout",
        type=int,
        default=2000,
        metavar="MS",
        help="the failure detection timeout (default: 2000)",
    )
    add("--extensions", default="none", help="ha-extensions of pyredis (default: none)")
    add("--modules", action="store_true", help="also write JSON and time series; not with Redis")
    add("--history", action="store_true", help="require a linearizable history of Sentinel, too")
    add("--jobs", type=int, default=2, help="runs at a time (default: 2)")
    add(
        "--keep",
        type=Path,
        metavar="DIR",
        help="keep logs and results in this folder, and reuse its results",
    )
    add("-v", "--verbose", action="store_true", help="print every episode")
    options = parser.parse_args()
    options.kind, options.side = options.kind or list(KINDS), options.side or _DEFAULT_SIDES
    for kind in options.kind:
        if unknown := (options.faults or set()) - FAULTS[kind].keys():
            parser.error(f"{min(unknown)} is none of the {kind} faults: {', '.join(FAULTS[kind])}")
    if not make_plans(options):
        parser.error("only pyredis has Raft groups, and only Sentinel has the side coordinated")
    if options.modules and any("redis" in SIDES[side] for side in options.side):
        parser.error("this build of Redis has no modules; select sides without it")
    if options.seconds <= 0:
        parser.error("--seconds must be positive")
    return options


def main() -> int:
    """Run the command line, and return the exit status."""
    options = parse()
    if sys.platform != "linux" or os.geteuid() or not shutil.which("ip"):
        sys.exit("This needs Linux, root and iproute2.")
    redis_server()  # installs it, which a run cannot do without a network
    plans = make_plans(options)
    root = (options.keep or Path(tempfile.mkdtemp(prefix="pyredis-nemesis-"))).resolve()
    columns: dict[str, list[Result]] = {}
    runs = []
    with ThreadPoolExecutor(options.jobs) as pool:
        for plan, result in zip(plans, pool.map(partial(carry_out, root), plans), strict=True):
            report(plan, result, options.verbose)
            columns.setdefault(plan.title, []).append(result)
            runs.append((plan, result))
    print_table(columns)
    failed = count_failed(runs)
    if failed:
        print(f"{failed} runs FAILED; the logs are in {root}")
    elif not options.keep:
        shutil.rmtree(root)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
