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
the client. If the client's own server ends the outage, they include what kept that server from
serving. Each has the time for which it held.
"""

from collections.abc import Iterable, Sequence
from itertools import groupby, pairwise
from typing import TYPE_CHECKING, Final

from pyredis.lab.clients.outages import Gap, outages
from pyredis.lab.story.queries import is_raft_member, length_us
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.clients.load import Load
    from pyredis.lab.story.format import Event, Outage, Phase, Reason, State, Story

SHORTEST_US: Final = 200 * US_PER_MS
"""A story leaves out shorter outages, such as those of a redirection, and shorter reasons."""
_ABSENCES: Final = {
    "down": "was down",
    "paused": "was paused",
    "loading": "was loading its files",
    "guard": "held its clients back, in case a replica had newer data (startup guard)",
}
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
        phase = event.get("phase", "")
        its_group = event.get("numbers", {}).get("group", "")
        # A decision that names no node continues the failover of its group, if that is known.
        is_about_primary = (
            event["subject"] == primary if "subject" in event else bool(group or reached)
        )
        if not is_about_primary or group not in ("", its_group):
            continue
        if phase == "agree" and found and not reached:
            continue  # A late agreement is about the old primary: nobody suspects its successor.
        if phase == reached == "elect":
            found[-1] = event  # the last leader has promoted no replica
        elif _ORDER.index(phase) > _ORDER.index(reached):
            found.append(event)
            reached = phase
            group = its_group
            if "successor" in event:
                reached = ""
                primary = event["successor"]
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
    # Each phase lies between two milestones. None stands for the start or the end of the outage.
    for last, event in pairwise((None, *ends, None)):
        successor = last.get("successor") if last else None
        if successor is not None:
            primary = successor
        from_us = last["time"] if last else gap.start_us
        if event is None:
            phase = _final_phase(load, gap, from_us, successor)
        else:
            phase = _phase_ended_by(event, from_us)

        reasons = [reason for node in refusing for reason in _refusals(story, node, phase)]
        is_only_refused = bool(reasons) and not ends
        absences = _absences(story, primary, phase) if not ends and gap.after == primary else []
        deciders = _deciders(story, primary, load.group, from_us)
        if event is not None:
            deciders = [node for node in deciders if node == event["node"]]
        elif successor is not None or is_only_refused or not load.finds_primary:
            deciders = []  # The client is not waiting for a failover.
        # The first condition of a failover is a suspicion. Its lack explains nothing while a node
        # is detecting the failure, or if the server has come back by itself.
        skips_suspicion = phase["name"] == "detect" or bool(absences)
        waiting = phase if event else _before_promotion(phase, inside, gap.after)
        waits = [
            _waits(story, node, load.group, waiting, skips_suspicion=skips_suspicion)
            for node in deciders
        ]
        reasons += absences + _furthest(story, waits)
        phase["reasons"] = sorted(reasons, key=lambda each: each["from"])
        phases.append(phase)
    return {
        "client": load.name,
        "from": gap.start_us,
        "until": gap.end_us,
        "ended": bool(gap.after),
        "phases": phases,
    }


def _phase_ended_by(decision: Event, from_us: int) -> Phase:
    return {
        "name": decision["phase"],
        "from": from_us,
        "until": decision["time"],
        "text": f"until {decision['text']}",
        "event": decision["id"],
        "reasons": [],
    }


def _final_phase(load: Load, gap: Gap, from_us: int, successor: str | None) -> Phase:
    """Return the phase after the last milestone, which may have promoted ``successor``."""
    return {
        "name": "reconnect" if gap.after == successor else "wait",
        "from": from_us,
        "until": gap.end_us,
        "text": f"until {gap.after} served {load.name}" if gap.after else "",
        "event": None,
        "reasons": [],
    }


def _before_promotion(phase: Phase, events: Iterable[Event], server: str) -> Phase:
    """Return the part of a phase before the last promotion of the server that ends the outage.

    After that, the client no longer waits for a failover, whatever the other nodes wait for.
    """
    times = [event["time"] for event in events if event.get("successor") == server]
    return {**phase, "until": times[-1]} if times else phase


def _refusals(story: Story, node: str, phase: Phase) -> list[Reason]:
    """Return the reasons for which a running server has refused all clients."""
    state: State = {}
    changes = []
    for change in story["states"]:
        if change["node"] == node:
            state.update(change["set"])
            text = state.get("refuses", "") if state.get("status") == "up" else ""
            changes.append((change["time"], text))
    return _reasons(node, changes, phase)


def _absences(story: Story, node: str, phase: Phase) -> list[Reason]:
    """Return the times in which a server could serve no client."""
    state: State = {}
    changes = []
    for change in story["states"]:
        if change["node"] == node:
            state.update(change["set"])
            status = state.get("status", "up")
            text = _ABSENCES.get(state.get("busy", "") if status == "up" else status, "")
            changes.append((change["time"], text))
    return _reasons(node, changes, phase)


def _waits(
    story: Story, node: str, group: str, phase: Phase, *, skips_suspicion: bool
) -> list[Reason]:
    """Return the conditions of a failover for which a running node has waited."""
    texts = {each["name"]: each["waiting"] for each in story["conditions"]}
    if skips_suspicion:
        automatic = (each["name"] for each in story["conditions"] if each["automatic"])
        texts.pop(next(automatic, ""), None)
    text = ""
    status = "up"
    changes = []
    for event in story["events"]:
        if event["node"] != node:
            continue
        if event["type"] == "process":
            status = event["status"]
            if status == "down":
                text = ""
        elif event["type"] == "why" and group in ("", event["group"]):
            text = texts.get(event["unmet"], "")
        changes.append((event["time"], text if status == "up" else ""))
    return _reasons(node, changes, phase)


def _deciders(story: Story, primary: str, group: str, time_us: int) -> list[str]:
    """Return the nodes that could replace a primary: its group's Sentinels, or its replicas.

    A member of a Raft group forgets a silent leader, and may then replace any.
    """
    views: dict[str, State] = {}
    for change in story["states"]:
        if change["time"] <= time_us:
            views.setdefault(change["node"], {}).update(change["set"])
    return [
        name
        for name, view in views.items()
        if group in view.get("groups", ()) or view.get("primary") == primary or is_raft_member(view)
    ]


def _furthest(story: Story, choices: Sequence[list[Reason]]) -> list[Reason]:
    """Return the reasons of the node that came closest to a failover."""
    order = [each["waiting"] for each in story["conditions"]]

    def progress(reasons: Sequence[Reason]) -> tuple[int, int]:
        ranks = ((order.index(each["text"]), length_us(each)) for each in reasons)
        return max(ranks, default=(-1, 0))

    return max(choices, key=progress, default=[])


def _reasons(node: str, changes: Iterable[tuple[int, str]], phase: Phase) -> list[Reason]:
    """Convert the times from which each text held to the reasons within a phase."""
    starts = [next(same) for _, same in groupby(changes, key=lambda change: change[1])]
    found: list[Reason] = []
    for (start_us, text), (end_us, _) in pairwise([*starts, (phase["until"], "")]):
        from_us = max(start_us, phase["from"])
        until_us = min(end_us, phase["until"])
        if text and until_us - from_us >= SHORTEST_US:
            found.append({"node": node, "from": from_us, "until": until_us, "text": text})
    return found
