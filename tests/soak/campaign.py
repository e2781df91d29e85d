"""Run simulated groups under random faults: one random scenario for each seed.

The report says in what share of the seeds each check had something to compare, and each cause of a
loss arose. A campaign of 100 seeds or more fails if a check applied in less than 5 % of them.
The servers stand in for Redis, but every third seed of Sentinel and the cluster has extensions.
With --defaults, all seeds run what users get.

To shrink the scenario of a seed that fails, with the same --defaults and --without:

    python -m tests.soak campaign --sentinels --seeds 7..7 --show > drawn.txt
    pyredis lab hunt drawn.txt --seeds 7..7
"""

import argparse
import sys
import time
from collections.abc import Iterator, Sequence

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.display import print_table, track
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner, reduced_gc
from pyredis.tools.lab.arguments import (
    LabError,
    add_without,
    positive_int,
    seed_range,
)
from pyredis.tools.lab.files import (
    make_runner,
)
from tests.lab.campaigns import drawn, run_campaign
from tests.lab.campaigns.report import CampaignReport

_CHOICES = {"sentinels": "Sentinel deployments", "cluster": "clusters", "raft": "Raft groups"}


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit status."""
    campaign = argparse.ArgumentParser("python -m tests.soak campaign", description=__doc__)
    campaign.formatter_class = argparse.RawDescriptionHelpFormatter
    campaign.add_argument("--seeds", type=seed_range, default=range(1, 101), metavar="A..B")
    campaign.add_argument(
        "--jobs", type=positive_int, default=1, help="number of worker processes (default: 1)"
    )
    campaign.set_defaults(kind="replication")
    kinds = campaign.add_mutually_exclusive_group()
    for name, what in _CHOICES.items():
        kinds.add_argument(
            f"--{name}", dest="kind", action="store_const", const=name, help=f"test {what}"
        )
    campaign.add_argument(
        "--defaults", action="store_true", help="give the servers the defaults of pyredis-server"
    )
    add_without(campaign)
    campaign.add_argument(
        "--without-each",
        action="store_true",
        help="disable each safeguard in turn, and print the first seed that fails",
    )
    campaign.add_argument(
        "--show", action="store_true", help="print the scenarios without running them"
    )
    options = campaign.parse_args(arguments)
    try:
        with reduced_gc():
            return _campaign(options)
    except LabError as error:
        print(error, file=sys.stderr)
        return 2


def _campaign(options: argparse.Namespace) -> int:
    if options.without_each:
        return _campaign_without_each(options)
    runner = make_runner(options.kind, options.without)
    if options.show:
        for seed in options.seeds:
            print(render(drawn(options.kind, seed, has_defaults=options.defaults)))
        return 0
    report, start_s = CampaignReport(), time.perf_counter()
    for outcome in _run_campaign(runner, options, "campaign"):
        report.add(outcome)
        if not outcome.succeeded:
            print(f"seed {outcome.seed} FAILED at {outcome.violations[0]}", flush=True)
    elapsed_s = time.perf_counter() - start_s
    for headers, rows in (
        (("check", "seeds", "times"), report.checks()),
        (("cause of loss", "seeds", "writes"), report.causes()),
        (("state of a move", "seeds", "faults"), report.states()),
        (("exemption", "seeds", "recoveries"), report.exemptions()),
    ):
        if not rows:
            continue
        cells = ((row.name, f"{row.share:.1%}", row.total) for row in rows)
        print_table(headers, cells, numeric=headers[1:])
        print()
    print("\n".join(report.summary()), flush=True)
    # The duration goes to standard error, so that standard output depends only on the seeds.
    print(f"{elapsed_s:.0f} s, {1000 * elapsed_s / report.seeds:.1f} ms per seed", file=sys.stderr)
    return 0 if report.succeeded else 1


def _run_campaign(runner: Runner, options: argparse.Namespace, title: str) -> Iterator[Outcome]:
    outcomes = run_campaign(runner, options.seeds, options.jobs, has_defaults=options.defaults)
    return track(outcomes, len(options.seeds), title)


def _campaign_without_each(options: argparse.Namespace) -> int:
    """Disable each safety rule in turn, and print the first seed that fails only without it."""
    if options.without or options.show:
        raise LabError("--without-each cannot be combined with --without or --show")
    protected, status = make_runner(options.kind, None), 0
    if not protected.kind.safeguards:
        raise LabError("--without-each requires --sentinels, --cluster or --raft")
    rows: list[tuple[object, ...]] = []
    for each in protected.kind.safeguards:
        runner = protected._replace(disabled=(each.name,))
        for outcome in _run_campaign(runner, options, f"without {each.name}"):
            if not outcome.succeeded and protected.run(outcome.scenario, outcome.seed).succeeded:
                rows.append((each.name, outcome.seed, outcome.violations[0]))
                break
        else:
            status = 1
            rows.append((each.name, "-", f"none in {len(options.seeds)} seeds"))
    print_table(("safeguard", "seed", "violation"), rows, numeric=("seed",))
    return status


if __name__ == "__main__":
    sys.exit(main())
