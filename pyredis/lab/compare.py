"""``lab compare``: the outages and losses of a scenario over many seeds, for several settings."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from statistics import median_low
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.clients.outages import outages
from pyredis.lab.simulator import Runner, map_seeds
from pyredis.lab.wording import duration

if TYPE_CHECKING:
    from pyredis.lab.scenario.model import Scenario

HEADERS: Final = (
    "outage: min",
    "median",
    "max",
    "(seed)",
    "unended",
    "runs with loss",
    "most lost",
    "violations",
)
"""The columns of ``statistics``."""
BARS: Final = "▁▂▃▄▅▆▇█"
ASCII_BARS: Final = ".:-=+*#@"
_CHART_WIDTH: Final = 60


class Measurement(NamedTuple):
    """The outage and the lost writes that the clients of one run have experienced."""

    seed: int
    outage_us: int  # the longest of any client
    is_unended: bool  # that outage lasted until the client or the run stopped
    lost: int  # acknowledged writes
    violation: str  # the first failed check, or ""
    exception: str = ""  # one in a server, which has stopped the run before its numbers were known


def measure(
    runner: Runner, scenario: Scenario, seeds: Sequence[int], jobs: int = 1
) -> Iterator[Measurement]:
    """Run a scenario with each seed, and yield the results in that order.

    The expectations are dropped, since they describe one setting and would stop the other runs.
    Those that exempt a node or a client from the final checks stay. All invariants are checked.
    """
    kept = tuple(each for each in scenario.expectations if each.is_exemption)
    return map_seeds(partial(_measure, runner, replace(scenario, expectations=kept)), seeds, jobs)


def _measure(runner: Runner, scenario: Scenario, seed: int) -> Measurement:
    with runner.simulation(scenario, seed) as run:
        outcome = run.run()
    gaps = (gap for client in run.clients.values() for gap in outages(client, run.world.now_us))
    lengths = [(gap.end_us - gap.start_us, not gap.after) for gap in gaps]
    outage_us, is_unended = max(lengths, default=(0, False))
    has_raised = any(node.has_raised for node in run.servers.values())
    defects = [each for each in outcome.violations if each.kind == "defect"]
    return Measurement(
        seed=seed,
        outage_us=outage_us,
        is_unended=is_unended,
        lost=outcome.counters["lost-writes"],
        violation=str(outcome.violations[0]) if outcome.violations else "",
        exception=str(defects[-1]) if has_raised and defects else "",
    )


def statistics(runs: Sequence[Measurement]) -> tuple[object, ...]:
    """Summarize the runs of one setting as the cells of a table row (see ``HEADERS``)."""
    lengths = [run.outage_us for run in runs]
    return (
        duration(min(lengths)),
        duration(median_low(lengths)),
        duration(max(lengths)),
        max(runs, key=lambda run: run.outage_us).seed,
        sum(run.is_unended for run in runs),
        sum(run.lost > 0 for run in runs),
        max(run.lost for run in runs),
        sum(bool(run.violation) for run in runs),
    )


def chart(results: Mapping[str, Sequence[Measurement]], bars: str = BARS) -> Iterator[str]:
    """Yield a title, a histogram of the outages for each setting, then their common axis."""
    longest_us = max(run.outage_us for runs in results.values() for run in runs)
    if not longest_us:
        yield "No run had an outage."
        return
    yield "Histogram of the longest outage of each run"
    indent = max(map(len, results))
    for name, runs in results.items():
        counts = Counter(run.outage_us * (_CHART_WIDTH - 1) // longest_us for run in runs)
        cells = (_bar(counts[column], len(runs), bars) for column in range(_CHART_WIDTH))
        yield f"{name:{indent}} |{''.join(cells)}|"
    middle = duration(longest_us // 2)
    end = duration(longest_us)
    third = _CHART_WIDTH // 3
    yield f"{'':{indent}}  {'0':<{third}}{middle:^{third}}{end:>{third}}"


def _bar(count: int, total: int, bars: str) -> str:
    """Return the character for a share of the runs. It is rounded up, so that one run shows."""
    return bars[(count * len(bars) - 1) // total] if count else " "
