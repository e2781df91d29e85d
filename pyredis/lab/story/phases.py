"""The outages of a story, each split by the decisions of the failovers that took place in it.

    detect      until the first node suspects the client's primary (SDOWN, PFAIL, a Raft timer)
    agree       until enough nodes agree (ODOWN, FAIL, Raft's pre-votes)
    elect       until a node has won an election
    promote     until the leading Sentinel sees its replica as the primary
    reconnect   after a promotion, until the new primary serves the client
    wait        any other time up to the end of the outage

An outage has only the phases that took place in it. If the new primary fails too, they begin again.

A phase is a measurement, and explains nothing. It comes with the *reasons* that nodes have given
themselves: the first unmet condition of the deciding node, and that for which a server has refused
the client. Each has the time for which it held.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby, pairwise
from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.clients.outages import Gap, outages
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.clients.client import Load, SimClient
    from pyredis.lab.story.format import Event, Outage, Phase, Reason, Story

SHORTEST_US: Final = 200 * US_PER_MS
"""A story leaves out shorter outages, such as those of a redirection, and shorter reasons."""
_ORDER: Final = ("", "detect", "agree", "elect", "promote")


def find_outages(clients: Iterable[SimClient], story: Story) -> list[Outage]:
    """Return the outages of these clients, in the order of their starts."""
    found = [
        describe_outage(client.load, gap, story)
        for client in clients
        for gap in outages(client, story["end"])
        if gap.end_us - gap.start_us >= SHORTEST_US
    ]
    return sorted(found, key=lambda outage: outage["from"])


def milestones(events: Iterable[Event], primary: str, group: str) -> list[Event]:
    """Return the decisions that take the failover of a primary further, and then of its successor.

    ``group`` is that of the Sentinels. Either name may be "" if it is unknown.
    """
    found: list[Event] = []
    reached = ""  # the last phase that has ended
    for event in events:
        phase, its_group = event.get("phase", ""), event.get("numbers", {}).get("group", "")
        # A decision that names no node continues the failover of its group, if that is known.
        is_ours = event["subject"] == primary if "subject" in event else bool(group or reached)
        if not is_ours or group not in ("", its_group):
            continue
        if phase == reached == "elect":
            found[-1] = event  # the last leader has promoted no replica
        elif _ORDER.index(phase) > _ORDER.index(reached):
            found.append(event)
            reached, group = phase, its_group
            if "successor" in event:
                reached, primary = "", event["successor"]
    return found


def describe_outage(load: Load, gap: Gap, story: Story) -> Outage:
    """Describe an outage by the events, states and conditions of a story."""
    inside = [each for each in story["events"] if gap.start_us <= each["time"] <= gap.end_us]
    ends = milestones(inside, gap.before, load.group) if load.finds_primary else []
    if gap.after == gap.before and not any("successor" in each for each in ends):
        ends = []  # the failover that began had no part in the end of this outage
    errors = (each for each in inside if each.get("to") == load.name and "error" in each["fields"])
    refusing = dict.fromkeys(each["node"] for each in errors)
    phases: list[Phase] = []
    primary = gap.before
    for last, event in pairwise((None, *ends, None)):
        primary = last.get("successor", primary) if last else primary
        is_promoted = last is not None and "successor" in last
        phase: Phase = {
            "name": "reconnect" if is_promoted and gap.after == primary else "wait",
            "from": last["time"] if last else gap.start_us,
            "until": gap.end_us,
            "text": gap.after and f"until {gap.after} served {load.name}",
            "event": None,
            "reasons": [],
        }
        if event is not None:
            phase["name"], phase["until"] = event["phase"], event["time"]
            phase["text"], phase["event"] = f"until {event['text']}", event["id"]
        reasons = [each for node in refusing for each in _refusals(story, node, phase)]
        deciders = _deciders(story, primary, load.group, phase["from"])
        if event is not None:
            deciders = [each for each in deciders if each == event["node"]]
        elif is_promoted or (reasons and not last) or not load.finds_primary:
            deciders = []  # the client is not waiting for a failover
        reasons += _furthest(story, [_waits(story, each, load.group, phase) for each in deciders])
        phase["reasons"] = sorted(reasons, key=lambda each: each["from"])
        phases.append(phase)
    return {
        "client": load.name,
        "from": gap.start_us,
        "until": gap.end_us,
        "ended": bool(gap.after),
        "phases": phases,
    }


def _refusals(story: Story, node: str, phase: Phase) -> list[Reason]:
    """Return the reasons for which a running server has refused all clients."""
    state: dict[str, object] = {}
    changes = []
    for change in (each for each in story["states"] if each["node"] == node):
        state |= change["set"]
        text = state.get("refuses", "") if state.get("status") == "up" else ""
        changes.append((change["time"], str(text)))
    return _reasons(node, changes, phase)


def _waits(story: Story, node: str, group: str, phase: Phase) -> list[Reason]:
    """Return the conditions of a failover for which a running node has waited."""
    texts = {each["name"]: each["waiting"] for each in story["conditions"]}
    if phase["name"] == "detect":
        # The first condition of an automatic failover is a suspicion, which this phase is about.
        automatic = (each["name"] for each in story["conditions"] if each["automatic"])
        texts.pop(next(automatic, ""), None)
    text, status, changes = "", "up", []
    for event in (each for each in story["events"] if each["node"] == node):
        if event["type"] == "process":
            status = event["status"]
            text = "" if status == "down" else text
        elif event["type"] == "why" and group in ("", event["group"]):
            text = texts.get(event["unmet"], "")
        changes.append((event["time"], text if status == "up" else ""))
    return _reasons(node, changes, phase)


def _deciders(story: Story, primary: str, group: str, time_us: int) -> list[str]:
    """Return the nodes that could replace a primary: its group's Sentinels, or its replicas.

    A member of a Raft group forgets a silent leader, and may then replace any.
    """
    views: dict[str, dict[str, Any]] = {}
    for change in (each for each in story["states"] if each["time"] <= time_us):
        views.setdefault(change["node"], {}).update(change["set"])
    return [
        name
        for name, view in views.items()
        if group in view.get("groups", ()) or view.get("primary") == primary or "log" in view
    ]


def _furthest(story: Story, choices: Sequence[list[Reason]]) -> list[Reason]:
    """Return the reasons of the node that came closest to a failover."""
    order = [each["waiting"] for each in story["conditions"]]

    def progress(reasons: Sequence[Reason]) -> tuple[int, int]:
        ranks = ((order.index(each["text"]), each["until"] - each["from"]) for each in reasons)
        return max(ranks, default=(-1, 0))

    return max(choices, key=progress, default=[])


def _reasons(node: str, changes: Iterable[tuple[int, str]], phase: Phase) -> list[Reason]:
    """Convert the times from which each text held to the reasons within a phase."""
    starts = [next(same) for _, same in groupby(changes, key=lambda change: change[1])]
    found: list[Reason] = []
    for (start_us, text), (end_us, _) in pairwise([*starts, (phase["until"], "")]):
        from_us, until_us = max(start_us, phase["from"]), min(end_us, phase["until"])
        if text and until_us - from_us >= SHORTEST_US:
            found.append({"node": node, "from": from_us, "until": until_us, "text": text})
    return found
