"""Statistics over many random runs: how often each check applied, and why writes were lost.

A check *applies* in a run if it had something to compare. A campaign in which a check hardly ever
applies says nothing about that check, so it fails.
"""

from collections import Counter
from collections.abc import Iterator
from typing import Final, NamedTuple

from pyredis.lab.checks.losses import Cause
from pyredis.lab.checks.outcome import Outcome

MIN_SHARE: Final = 0.05
"""Each check must apply in this share of the seeds."""
MIN_SEEDS: Final = 100
"""In a smaller campaign the shares are too imprecise to fail it."""


class Row(NamedTuple):
    """The statistics of one check, one cause of a loss, or one state."""

    name: str
    share: float  # of the seeds, from 0 to 1
    total: int  # over all seeds


class CampaignReport:
    """The accumulated statistics of a campaign, which is a series of random runs."""

    def __init__(self) -> None:
        self.seeds = self.failed = 0
        self._applied: Counter[str] = Counter()  # seeds, by check
        self._checks: Counter[str] = Counter()  # times made, by check
        self._arose = Counter({cause.value: 0 for cause in Cause})  # seeds, by cause
        self._writes: Counter[str] = Counter()  # by cause
        self._reached: Counter[str] = Counter()  # seeds, by state of an atomic move
        self._faults: Counter[str] = Counter()  # by that state
        self._exempted: Counter[str] = Counter()  # seeds, by exemption
        self._recoveries: Counter[str] = Counter()  # by exemption
        self._totals: Counter[str] = Counter()

    def add(self, outcome: Outcome) -> None:
        """Add the outcome of one run to the statistics."""
        self.seeds += 1
        self.failed += not outcome.succeeded
        self._checks.update(outcome.checks_made)
        self._applied.update({name: min(1, made) for name, made in outcome.checks_made.items()})
        self._arose.update({lost.cause for lost in outcome.lost})
        for lost in outcome.lost:
            self._writes[lost.cause] += len(lost.numbers)
        self._reached.update(set(outcome.states_hit))
        self._faults.update(outcome.states_hit)
        self._exempted.update({name: min(1, n) for name, n in outcome.exemptions_used.items()})
        self._recoveries.update(outcome.exemptions_used)
        self._totals.update(outcome.counters)

    @property
    def rare_checks(self) -> list[str]:
        """The names of the checks that applied in too few runs; empty if there were only a few
        runs.
        """
        if self.seeds < MIN_SEEDS:
            return []
        return [name for name, seeds in self._applied.items() if seeds < MIN_SHARE * self.seeds]

    @property
    def succeeded(self) -> bool:
        """Whether all seeds passed, and each check applied often enough."""
        return not self.failed and not self.rare_checks

    def checks(self) -> list[Row]:
        """Return, for each check, the share of seeds in which it applied and how often it did."""
        return self._rows(self._applied, self._checks)

    def causes(self) -> list[Row]:
        """Return, for each cause, the share of seeds in which it arose and the writes lost."""
        return self._rows(self._arose, self._writes)

    def states(self) -> list[Row]:
        """Return, for each state of an atomic move, in which share of seeds a fault hit it."""
        return sorted(self._rows(self._reached, self._faults))

    def exemptions(self) -> list[Row]:
        """Return, for each exemption, the share of seeds and the recoveries that needed it."""
        return self._rows(self._exempted, self._recoveries)

    def _rows(self, seeds: Counter[str], counts: Counter[str]) -> list[Row]:
        return [Row(name, count / self.seeds, counts[name]) for name, count in seeds.items()]

    def summary(self) -> Iterator[str]:
        """Yield the totals and the verdict as lines. The last gives the total and failed seeds."""
        yield "totals: " + ", ".join(f"{name} {count}" for name, count in self._totals.items())
        if self.rare_checks:
            names = ", ".join(self.rare_checks)
            yield f"FAILED: these checks applied in less than {MIN_SHARE:.0%} of the seeds: {names}"
        yield f"{self.seeds} seeds, {self.failed} failed"
