"""Decides whether the runs of a scenario in the simulator agree with those on Redis."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median, multimode

from compat.scenarios.measure import Run, loss_tolerance, outage_tolerance_s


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
    if our.problem or their.problem:
        found.append("check")
    return found


def typical(runs: Sequence[Run]) -> Run:
    """Return the most frequent promotions, the two medians, and the first problem of any run."""
    promoted, outages, losses, problems = zip(*runs, strict=True)
    return Run(multimode(promoted)[0], median(outages), median(losses), max(problems, key=bool))


def _has_usual_promotion(runs: Sequence[Run], others: Sequence[Run]) -> bool:
    usual = multimode(run.promoted for run in others)
    return any(run.promoted in usual for run in runs)
