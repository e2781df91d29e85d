"""Finds the last failover among the decisions of a running group, and words it for ``why``.

Sentinel, the cluster and Raft name their decisions and the fields of these differently. The sets
below have the names of all three.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.story.phases import milestones
from pyredis.lab.wording import duration
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.story.format import Event, Outage

_PROMOTIONS: Final = {"ReplicaPromoted", "ElectionWon"}
_RAFT_PROMOTIONS: Final = {"Elected"}  # A Sentinel that is elected has not promoted anyone yet.
_SUSPICIONS: Final = {"MarkedSdown", "MarkedPfail", "LeaderMissed"}
_HEARD_AGAIN: Final = {"ClearedSdown", "PfailCleared", "FailCleared", "LeaderAccepted"}


class _Failover(NamedTuple):
    old_primary: str
    new_primary: str
    election: Event  # its start; the promotion itself if there was no election
    promotion: Event
    events: list[Event]  # all up to and including the promotion


def describe_last_failover(
    events: list[Event], outages: Iterable[Outage], *, is_raft: bool
) -> list[str]:
    """Return a line on the last failover, and one for each outage that overlaps it; or nothing."""
    failover = _find(events, is_raft=is_raft)
    if failover is None:
        return []
    lines = [_headline(failover, "term" if is_raft else "epoch")]
    start_us = failover.election["time"]
    end_us = failover.promotion["time"]
    for outage in outages:
        if outage["from"] < end_us and outage["until"] > start_us:
            length = duration(outage["until"] - outage["from"])
            lines.append(f"{outage['client']} had no service for {length}")
    return lines


def _find(events: list[Event], *, is_raft: bool) -> _Failover | None:
    """Return the last promotion, if it has replaced one node by another."""
    promotion = _last_decision(_RAFT_PROMOTIONS if is_raft else _PROMOTIONS, events)
    if promotion is None:
        return None
    earlier = events[: events.index(promotion)]
    of_winner = [each for each in earlier if each["node"] == promotion["node"]]
    election = _last_decision({"ElectionStarted"}, of_winner) or promotion
    # A Sentinel promotes a replica. Any other winner promotes itself.
    new = promotion["numbers"].get("replica", promotion["node"])
    old = election["numbers"].get("primary") or election["numbers"].get("primary_id")
    # A candidate of Raft does not name the leader that it replaces.
    if is_raft and (previous := _last_decision(_RAFT_PROMOTIONS, earlier)):
        old = previous["node"]
    if old is None or old == new:
        return None
    return _Failover(old, new, election, promotion, [*earlier, promotion])


def _last_decision(rules: Collection[str], events: list[Event]) -> Event | None:
    return next((each for each in reversed(events) if each.get("rule") in rules), None)


def _headline(failover: _Failover, counter: str) -> str:
    """Say who replaced whom, and how long that took. ``counter`` is "epoch" or "term"."""
    old = failover.old_primary
    promotion = failover.promotion
    start_us = _silent_since_us(old, failover.events)
    start = f"{old} stopped answering"
    if start_us is None:
        start_us = failover.election["time"]
        start = "its election began"
    phases = ", ".join(_phases(failover, start_us))
    return (
        f"{failover.new_primary} replaced {old} in {counter} {promotion['numbers'][counter]}, "
        f"{duration(promotion['time'] - start_us)} after {start} ({phases})"
    )


def _phases(failover: _Failover, start_us: int) -> Iterator[str]:
    """Yield the name and the length of each phase."""
    recent = [each for each in failover.events if each["time"] >= start_us]
    group = failover.promotion["numbers"].get("group", "")
    for event in milestones(recent, failover.old_primary, group):
        yield f"{event['phase']} {duration(event['time'] - start_us)}"
        start_us = event["time"]


def _silent_since_us(node: str, events: list[Event]) -> int | None:
    """Return when a node's last silence began; None if no other node has noticed one."""
    since_us = None
    for event in reversed(events):
        numbers = event.get("numbers", {})
        subject = numbers.get("member") or numbers.get("node_id") or numbers.get("leader")
        if subject != node:
            continue
        if event.get("rule") in _HEARD_AGAIN:
            break
        if event.get("rule") in _SUSPICIONS:
            since_us = event["time"] - numbers["silence_ms"] * US_PER_MS
    return since_us
