"""Turns the samples of a run into figures with limits, and judges them. No I/O.

The length of a queue is given in seconds of the load, so that one limit suits all rates. It is the
median of the last quarter of the run, so that a short stall of the machine does not count.
"""

import math
from collections.abc import Sequence
from enum import StrEnum
from itertools import pairwise
from statistics import median
from typing import Final, NamedTuple

from compat.sustained.load import TTL_MS

MB: Final = 1_000_000
MIN_SAMPLES: Final = 4
MEMORY_CEILING_MB: Final = 1500
LAG_S: Final = 0.5
WAIT_S: Final = 0.5
_EXPIRED_S: Final = 1.0
_SYNC_S: Final = 10.0
_GROWTH_SHARE: Final = 0.2
_SHARED_FACTOR: Final = 2  # if Redis exceeds a limit too, pyredis may reach twice its figure


class Figure(NamedTuple):
    """A measured value, and the highest that is acceptable. Without a limit it is only shown."""

    value: float
    limit: float = math.inf

    @property
    def is_excessive(self) -> bool:
        """Whether the value is above the limit."""
        return self.value > self.limit


Figures = dict[str, Figure]
"""Figures by a name that includes their unit."""


class FigureVerdict(StrEnum):
    """The result for one figure of pyredis, as it is printed."""

    HOLDS = ""
    SHARED = "Redis too"
    FAILS = "FAILS"


def judge(ours: Figure, reference: Figure | None) -> FigureVerdict:
    """Judge a figure, given that of Redis, or None if Redis has not run."""
    if not ours.is_excessive:
        return FigureVerdict.HOLDS
    if reference and reference.is_excessive and ours.value <= _SHARED_FACTOR * reference.value:
        return FigureVerdict.SHARED
    return FigureVerdict.FAILS


class Sample(NamedTuple):
    """The state of a primary and of its replica, if it has one, at one time."""

    time_s: float  # since the watch began
    memory_mb: tuple[float, ...]  # the resident memory of the primary, then of the replica
    volatile_keys: int = 0  # keys with a TTL, expired or not
    full_syncs: int = 0  # since the watch began
    offset: int = 0  # of the primary's replication stream, in bytes
    replica_offset: int = 0
    is_linked: bool = True
    is_promoted: bool = False


class Waits(NamedTuple):
    """The longest waits of a client that takes no part in the load."""

    ping_s: float
    timeout_late_s: float  # from when a BLPOP should have timed out until its reply


def wait_figures(waits: Waits, turn_s: float) -> Figures:
    """Return a bystander's waits, if the other clients take ``turn_s`` for one turn each.

    A PING may have to wait for that long. A BLPOP may have to wait twice: before it is read, and
    before its timeout, which must not overtake a write that has arrived earlier.
    """
    return {
        "bystander's longest PING, s": Figure(waits.ping_s, WAIT_S + turn_s),
        "bystander's BLPOP of 0.1 s, late by, s": Figure(waits.timeout_late_s, WAIT_S + 2 * turn_s),
    }


def _last_quarter(values: Sequence[float]) -> Sequence[float]:
    return values[len(values) * 3 // 4 :]


def backlog_s(lengths: Sequence[float], arrivals_per_s: float) -> float:
    """Return the seconds of arrivals that a queue holds in the end; infinity if nothing arrived."""
    if arrivals_per_s <= 0:
        return math.inf
    return max(0, median(_last_quarter(lengths))) / arrivals_per_s


def growth(memory_mb: Sequence[float], buffers_mb: float) -> Figure:
    """Return how far the whole last quarter lies above the median of the second quarter.

    The first quarter is for warming up. ``buffers_mb`` may be in transit, and is no growth.
    """
    count = len(memory_mb)
    earlier_mb = median(memory_mb[count // 4 : (count + 1) // 2])
    later_mb = min(_last_quarter(memory_mb))
    return Figure(max(0, later_mb - earlier_mb), _GROWTH_SHARE * earlier_mb + buffers_mb)


def memory_figures(samples: Sequence[Sample], buffers_mb: float) -> Figures:
    """Return the peak and the growth of each process. Receiving a snapshot is no growth."""
    linked = [each for each in samples if each.is_linked] or samples
    figures = {}
    for index, role in enumerate(["primary", "replica"][: len(samples[0].memory_mb)]):
        peak_mb = max(each.memory_mb[index] for each in samples)
        figures[f"peak of the {role}, MB"] = Figure(peak_mb, MEMORY_CEILING_MB)
        series = [each.memory_mb[index] for each in linked]
        figures[f"growth of the {role}, MB"] = growth(series, buffers_mb)
    return figures


def expiry_figures(samples: Sequence[Sample], keys_per_s: float) -> Figures:
    """Return the expired keys that are held, if all keys with a TTL have one of ``TTL_MS``."""
    live_keys = keys_per_s * TTL_MS / 1000
    expired = [each.volatile_keys - live_keys for each in samples]
    return {
        "keys with a TTL at the end": Figure(samples[-1].volatile_keys),
        "expired keys held, s": Figure(backlog_s(expired, keys_per_s), _EXPIRED_S),
    }


def replica_figures(samples: Sequence[Sample], *, attaches: bool) -> Figures:
    """Return the lag, the full syncs and the failovers. A replica that attaches needs one sync."""
    last = samples[-1]
    bytes_per_s = (last.offset - samples[0].offset) / last.time_s
    lags = [each.offset - each.replica_offset for each in samples]
    roles = [False, *(each.is_promoted for each in samples)]
    figures = {
        "lag of the replica, s": Figure(backlog_s(lags, bytes_per_s), LAG_S),
        "full syncs": Figure(last.full_syncs, 1 if attaches else 0),
        "failovers": Figure(sum(old != new for old, new in pairwise(roles)), 0),
    }
    if attaches:
        linked_s = next((each.time_s for each in samples if each.is_linked), math.inf)
        figures["time to attach, s"] = Figure(linked_s, _SYNC_S)
    return figures
