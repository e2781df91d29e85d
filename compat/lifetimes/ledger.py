"""What one server does with its keys during a run, reconstructed from replies and events."""

import math
from collections import Counter
from statistics import fmean
from typing import NamedTuple


class Reading(NamedTuple):
    """One value of a measure."""

    measure: str
    subject: str  # the population, or "" for all keys
    value: float
    trials: float = math.inf  # the number of keys or requests from which it is computed


Series = list[list[Reading]]
"""The readings of one server at the end of each period of a run."""


class Ledger:
    """The keys that a server holds, and the counts from which the measures are computed.

    The first letter of a key names its population. All times are Unix times in ms.
    """

    def __init__(self, costs: dict[str, float], capacity_bytes: float) -> None:
        """``costs`` has the bytes of a key of each population; the capacity is for all data."""
        self.costs = costs
        self.capacity_bytes = capacity_bytes
        self._sent: dict[bytes, float] = {}  # the deadline in the last write of each key
        self._held: dict[bytes, float] = {}  # the deadline of each key that the server has
        self._delays_ms: list[float] = []
        self._expired_shares: list[float] = []  # one for each census since the last readings
        self._burst_bytes = 0.0  # evicted since the last new key
        self._burst_bytes_max = 0.0
        self._evicted: Counter[str] = Counter()
        self._created: Counter[str] = Counter()
        self.writes = self.refused = self.reads = self.hits = 0

    def note_write(self, key: bytes, deadline_ms: int | None) -> None:
        """Record that a write is sent. The event "new" will tell whether it has succeeded."""
        self.writes += 1
        self._sent[key] = math.inf if deadline_ms is None else deadline_ms

    def note_event(self, event: str, key: bytes, now_ms: int) -> None:
        """Record one of the keyspace events new, evicted, expired and hexpired."""
        population = chr(key[0])
        if event == "new":
            self._held[key] = self._sent[key]
            self._created[population] += 1
            self._burst_bytes = 0
        elif event == "evicted":
            if self._held.pop(key, 0) >= now_ms:
                self._evicted[population] += 1
            self._burst_bytes += self.costs[population]
            self._burst_bytes_max = max(self._burst_bytes_max, self._burst_bytes)
        elif key in self._held:  # the fields of one hash may expire in several events
            self._delays_ms.append(now_ms - self._held.pop(key))

    def note_census(self, keys: int, now_ms: int) -> None:
        """Record the number of keys that the server reports, which includes expired ones."""
        live = sum(deadline_ms >= now_ms for deadline_ms in self._held.values())
        self._expired_shares.append(max(0, keys - live) / max(1, keys))

    def take_readings(self, now_ms: int) -> list[Reading]:
        """Return the measures. The first is a mean since the last call; the others cover the run.

        A key that is still waiting for its event counts with its delay so far.
        """
        waiting_ms = [now_ms - when_ms for when_ms in self._held.values() if when_ms < now_ms]
        delays_ms = self._delays_ms + waiting_ms
        # When many keys share a deadline, chance decides whether a census falls between it and the
        # next expire cycle. That census alone would make Redis differ from itself.
        *expired_shares, _highest = sorted(self._expired_shares)
        readings = [
            Reading("expired keys held", "", fmean(expired_shares)),
            Reading("delay of events", "", fmean(delays_ms or [0]) / 1000, len(delays_ms)),
            Reading("evicted by one write", "", self._burst_bytes_max / self.capacity_bytes),
            _share("refused writes", "", self.refused, self.writes),
            _share("hit rate", "", self.hits, self.reads),
        ]
        for name in self.costs:
            readings.append(
                _share("live keys evicted", name, self._evicted[name], self._created[name])
            )
        self._expired_shares.clear()
        return readings


def _share(measure: str, subject: str, count: int, trials: int) -> Reading:
    trials = max(1, trials)
    return Reading(measure, subject, count / trials, trials)
