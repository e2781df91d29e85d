"""The result of a run, from the clients' records and the final contents alone."""

import itertools
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from compat.nemesis.deployment import Handoff
from compat.nemesis.faults import HARMLESS
from compat.nemesis.workload import Key, Write

OUTSIDE = "outside"
"""The client that measures the service. It shares a host with no server."""
GAP_S = 0.5
"""A longer time between two of its writes counts as a time without service."""


class Period(NamedTuple):
    """The time from one episode of faults to the next, on the monotonic clock."""

    faults: Sequence[str]
    targets: str
    start_s: float
    end_s: float
    disorder: str = ""  # why the wait for an erased server has timed out


class Tally(NamedTuple):
    """The harm done in one period, or in several."""

    lost: int = 0  # acknowledged writes that are missing at the end
    lost_confirmed: int = 0  # those of them that WAIT had confirmed on all replicas
    no_service_s: float = 0.0

    @classmethod
    def total(cls, tallies: Sequence[Sequence[float]]) -> Tally:
        """Add tallies up."""
        return cls(*map(sum, zip(*tallies, strict=True)))


@dataclass
class Result:
    """What one run has shown. It can be saved as JSON."""

    acknowledged: int = 0
    episodes: list[tuple[str, Tally]] = field(default_factory=list)
    disorder: str = ""  # why the deployment did not converge
    defects: list[str] = field(default_factory=list)  # what asynchronous replication cannot justify
    # These are counted by hash tag. All replicas had the writes, or had the keys from the start.
    lost_confirmed: dict[str, int] = field(default_factory=dict)
    lost_keys: dict[str, int] = field(default_factory=dict)
    half_moved: list[str] = field(default_factory=list)  # the tags whose move was interrupted
    # By hash tag, the part of these losses that the handoff of an atomic migration justifies.
    confirmed_in_handoff: dict[str, int] = field(default_factory=dict)
    keys_in_handoff: dict[str, int] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    load: float = 0.0  # the machine's load average at the end

    @property
    def tally(self) -> Tally:
        """The harm of all episodes."""
        return Tally.total([tally for _, tally in self.episodes])

    @property
    def planned_switches(self) -> list[Tally]:
        """The harm of each episode that has a planned switch among its faults."""
        return [tally for name, tally in self.episodes if "planned-switch" in name]

    @property
    def has_lost_half_moved_data(self) -> bool:
        """Whether data that all replicas had is missing from a slot whose move was interrupted."""
        return any(tag in self.half_moved for tag in (*self.lost_confirmed, *self.lost_keys))

    @property
    def has_lost_data_in_handoff(self) -> bool:
        """Whether an atomic migration has lost such data in one of the two ways that Redis has."""
        return bool(self.confirmed_in_handoff or self.keys_in_handoff)

    def failures(self, may_lose: Collection[str] = ()) -> list[str]:
        """Return why the run has failed, if it has. The tags in ``may_lose`` may lose data."""
        losses = {
            "confirmed writes": Counter(self.lost_confirmed) - Counter(self.confirmed_in_handoff),
            "replicated keys": Counter(self.lost_keys) - Counter(self.keys_in_handoff),
        }
        failures = [
            f"{count} {what} with the tag {tag} are lost"
            for what, counts in losses.items()
            for tag, count in counts.items()
            if tag not in may_lose
        ]
        failures += self.defects
        if self.disorder:
            failures.append(f"not converged: {self.disorder}")
        return failures


def missing(writes: Sequence[Write], final: Mapping[Key, Sequence[int]]) -> set[Write]:
    """Return the acknowledged writes that ``final`` lacks. A key that it lacks is empty."""
    present = {(key, number) for key, numbers in final.items() for number in numbers}
    return {w for w in writes if w.is_acknowledged and (w.key, w.number) not in present}


def _justifies(handoff: Handoff, period_end_s: float, write: Write) -> bool:
    """Return whether Redis could lose a write in this handoff, although a replica had it."""
    if write.key.tag != handoff.tag or write.time_s > period_end_s:
        return False
    # A late claim discards what the source has accepted since it gave up. A replica that replaces
    # the target may lack the whole slot, which the source has deleted by then.
    return handoff.is_unreplicated or (handoff.is_late and write.time_s > handoff.began_s)


def judge(
    writes: Sequence[Write],
    final: Mapping[Key, Sequence[int]],
    periods: Sequence[Period],
    lost_keys: Mapping[str, int],
    handoffs: Sequence[Handoff],
) -> Result:
    """Compare all attempted writes with the numbers that the primaries have in the end.

    A write that was lost later is no service. A lost write counts for the period of its reply, and
    a gap for the period in which it exceeds ``GAP_S``. The first period includes the time before.
    ``lost_keys`` has the number of missing older keys for each hash tag that lacks some.
    """
    lost = missing(writes, final)
    start_s, end_s = periods[0].start_s, periods[-1].end_s
    kept = (w for w in writes if w.client == OUTSIDE and w.is_acknowledged and w not in lost)
    served = [start_s, *(w.time_s for w in kept if start_s < w.time_s < end_s), end_s]
    gaps = [(a + GAP_S, b - a) for a, b in itertools.pairwise(served) if b - a > GAP_S]

    def period_of(time_s: float) -> Period:
        return next((each for each in periods if time_s < each.end_s), periods[-1])

    result = Result(sum(write.is_acknowledged for write in writes))
    for period in periods:
        if period.disorder and not result.disorder:
            result.disorder = f"after {' + '.join(period.faults)}, {period.disorder}"
        own = [write.outcome for write in lost if period_of(write.time_s) is period]
        no_service_s = sum(gap_s for at_s, gap_s in gaps if period_of(at_s) is period)
        tally = Tally(len(own), own.count("confirmed"), round(no_service_s, 1))
        result.episodes.append((f"{' + '.join(period.faults)} on {period.targets}", tally))

    confirmed = [write for write in lost if write.outcome == "confirmed"]
    justified = [
        write
        for write in confirmed
        if any(_justifies(each, period_of(each.began_s).end_s, write) for each in handoffs)
    ]
    unreplicated = {each.tag for each in handoffs if each.is_unreplicated}
    result.lost_confirmed = dict(Counter(write.key.tag for write in confirmed))
    result.confirmed_in_handoff = dict(Counter(write.key.tag for write in justified))
    result.lost_keys = dict(lost_keys)
    result.keys_in_handoff = {tag: lost_keys[tag] for tag in unreplicated & lost_keys.keys()}
    possible = {(write.key, write.number) for write in writes if write.outcome != "refused"}
    stored = [(key, number) for key, numbers in final.items() for number in numbers]
    is_harmless = all(HARMLESS.issuperset(each.faults) for each in periods)
    counts = {
        "writes are lost although no primary has failed": len(lost) if is_harmless else 0,
        "writes were applied twice": len(stored) - len(set(stored)),
        "writes are stored that were refused or never sent": len(set(stored) - possible),
    }
    result.defects = [f"{count} {what}" for what, count in counts.items() if count]
    return result
