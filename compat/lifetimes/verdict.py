"""How far a server may be from Redis on each measure.

No two servers have exactly the same room for data, and near a limit a little room decides much. So
two Redis servers run each workload, one with too little room and one with too much. The *distance*
of a third server is how far its value lies outside the range between theirs.
"""

import math
from typing import Final, NamedTuple

from compat.lifetimes.ledger import Reading, Series

TOLERANCES: Final = {
    "expired keys held": 0.06,
    "delay of events": 1.2,
    "live keys evicted": 0.2,
    "evicted by one write": 0.03,
    "refused writes": 0.04,
    "hit rate": 0.02,
    "surplus of the replica": 0.0,
}
"""The largest distance that is allowed for each measure.

A tolerance is twice the largest distance of Redis from itself on a busy machine (``--itself``, 60
seeds), rounded up to a hundredth, and for a share at least 0.02. Those distances include the
highest count of expired keys in each period, which ``ledger.py`` leaves out, since in that count
Redis often differs from itself.
"""

_DELAY_FLOOR_S: Final = 0.25  # the period of the expire cycle and of the ticks blur shorter delays


class Gap(NamedTuple):
    """A reading, those of the Redis servers for the same measure, and their period, from 1."""

    reading: Reading
    references: list[Reading]
    period: int

    @property
    def measure(self) -> str:
        return self.reading.measure

    @property
    def distance(self) -> float:
        """How far the value is outside the references' range, beyond what chance explains.

        Delays are compared by their ratio. Two results of n trials may differ by 2 / sqrt(n), which
        for shares is about three standard deviations of the difference, or more.
        """
        value = self.reading.value
        values = [each.value for each in self.references]
        nearest = min(max(value, min(values)), max(values))
        difference = abs(value - nearest)
        trials = min(self.reading.trials, max(each.trials for each in self.references))
        if self.measure == "delay of events":
            if trials == 0:
                return 0.0  # no key has expired, so there is no delay to compare
            difference /= min(value, nearest) + _DELAY_FLOOR_S
        return max(0.0, difference - 2 / math.sqrt(trials))

    @property
    def is_tolerated(self) -> bool:
        return self.distance <= TOLERANCES[self.measure]

    def __str__(self) -> str:
        subject = f" from {self.reading.subject}" if self.reading.subject else ""
        references = " and ".join(f"{each.value:.3f}" for each in self.references)
        return (
            f"{self.measure}{subject}, period {self.period}: {self.reading.value:.3f}, "
            f"on Redis {references} (distance {self.distance:.3f})"
        )


def widest_gaps(series: Series, *references: Series) -> list[Gap]:
    """Return for each measure the gap with the largest distance, of any period and population."""
    widest: dict[str, Gap] = {}
    for period, readings in enumerate(zip(series, *references, strict=True), start=1):
        for reading, *others in zip(*readings, strict=True):
            gap = Gap(reading, others, period)
            if gap.measure not in widest or gap.distance >= widest[gap.measure].distance:
                widest[gap.measure] = gap
    return list(widest.values())
