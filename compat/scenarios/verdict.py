"""Decides whether the runs of a scenario in the simulator agree with those on Redis."""

from collections.abc import Sequence
from statistics import median, median_low, multimode

from compat.scenarios.measure import Run, loss_tolerance, outage_tolerance_s

_CANDIDATES = "+try-failover master"
"""The one step that may be rarer than on Redis. A second Sentinel becomes a candidate while the
request of the first is under way, and that takes longer on a real machine than in the simulator.
An attempt that is really missing shows in the epochs and the leaders."""


def differences(ours: Sequence[Run], theirs: Sequence[Run]) -> list[str]:
    """Return what differs from Redis, whose runs are ``theirs``; an empty list if they agree.

    Outages and lost writes are compared by their medians. Promotions have no median, and chance
    can decide them: the most frequent result of each side must occur on the other.
    """
    found = []
    if not (_has_usual_promotion(ours, theirs) and _has_usual_promotion(theirs, ours)):
        found.append("promoted")
    our, their = typical(ours), typical(theirs)
    if abs(our.outage_s - their.outage_s) > outage_tolerance_s(their.outage_s):
        found.append("outage")
    if abs(our.lost - their.lost) > loss_tolerance(their.lost):
        found.append("lost")
    if step_differences(ours, theirs):
        found.append("steps")
    if our.problem or their.problem:
        found.append("check")
    return found


def step_differences(ours: Sequence[Run], theirs: Sequence[Run]) -> dict[str, str]:
    """Return the steps that differ, by name, each with its counts in the runs of both sides.

    A step differs if the median of our counts is outside the range of Redis' counts. So a count
    that never varies on Redis must be met exactly.
    """
    found = {}
    for name in _step_names([*ours, *theirs]):
        our, their = _counts(ours, name), _counts(theirs, name)
        least = 0 if name == _CANDIDATES else min(their)
        if not least <= median_low(our) <= max(their):
            found[name] = f"{our}, on Redis {their}"
    return found


def typical(runs: Sequence[Run]) -> Run:
    """Return the most frequent promotions, the medians, and the first problem of any run."""
    return Run(
        promoted=multimode(run.promoted for run in runs)[0],
        outage_s=median(run.outage_s for run in runs),
        lost=median_low(run.lost for run in runs),
        steps={name: median_low(_counts(runs, name)) for name in _step_names(runs)},
        problem=next((run.problem for run in runs if run.problem), ""),
    )


def _step_names(runs: Sequence[Run]) -> list[str]:
    return sorted({name for run in runs for name in run.steps})


def _counts(runs: Sequence[Run], step: str) -> list[int]:
    return sorted(run.steps.get(step, 0) for run in runs)


def _has_usual_promotion(runs: Sequence[Run], others: Sequence[Run]) -> bool:
    usual = multimode(run.promoted for run in others)
    return any(run.promoted in usual for run in runs)
