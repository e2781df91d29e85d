"""Turns messages, decisions and state changes into the events that ``pyredis up`` displays.

An event has a subject, a text and the nodes that report it, as in "node-1 +sdown sentinel-2".
Sentinel events keep their names from Redis' documentation; addresses and run IDs are replaced by
node names. Events for intermediate steps are omitted; they are in the nodes' logs.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.tools.up.layout import Layout
from pyredis.tools.up.watch import ClusterStatus, ServerStatus

if TYPE_CHECKING:
    from pyredis.lab.story import format as story

STEPS: Final = re.compile(
    r"\+(failover-state-.*|slave-reconf-.*|slave|sentinel|new-epoch|config-update-from|monitor"
    r"|promoted-slave|role-change|failover-end)|-role-change"
)
_INSTANCE: Final = re.compile(r"(?:master|slave|sentinel) \S+ (\S+) (\d+)(?: @ \S+ \S+ \d+)? ?(.*)")
_SWITCH: Final = re.compile(r"\S+ (\S+) (\d+) (\S+) (\d+)")
_VOTE: Final = re.compile(r"([0-9a-f]{40}) (\d+)")
_PFAIL: Final = "is suspected (PFAIL)"
_FAIL: Final = "has failed (FAIL)"
_BACK: Final = "is back"
_SUMMARIZED_MIN: Final = 3  # Fewer similar events are shown one by one.
_DECISIONS: Final = {
    "MarkedPfail": ("node_id", _PFAIL),
    "MarkedFail": ("node_id", _FAIL + ", quorum {reports}/{needed}"),
    "PfailCleared": ("node_id", _BACK),
    "FailCleared": ("node_id", _BACK),
    "ElectionStarted": ("", "asks for votes in epoch {epoch}"),
    "VoteGranted": ("candidate_id", "gets a vote in epoch {epoch}"),
    "VoteRefused": ("candidate_id", "gets no vote: {why}"),
    "ElectionWon": ("", "is elected to replace {primary_id}"),
    "ManualFailoverPaused": ("", "pauses writes for {replica_id}"),
    "ManualFailoverTimedOut": ("", "gives up the manual failover"),
    "EpochCollisionResolved": ("", "takes config epoch {new_epoch}"),
}
"""For each decision of a cluster node: the field with its subject if that is another node, and its
text."""
_RAFT_STEPS: Final = ("PreVoteStarted", "PreVoteRefused", "EntriesRefused")


class Event(NamedTuple):
    """An event in a group, for display.

    ``subject`` is the name of the node that it concerns, or "" for an action of the user.
    """

    at_s: float  # wall clock
    subject: str
    text: str
    by: tuple[str, ...] = ()  # the nodes that report it
    details: tuple[str, ...] = ()  # lines below


def of_sentinel(layout: Layout, at_s: float, by: str, channel: str, message: str) -> Event | None:
    """Convert a Sentinel's Pub/Sub message to an event; return None for an intermediate step."""
    if STEPS.fullmatch(channel):
        return None
    if found := _INSTANCE.fullmatch(message):
        host, port, rest = found.groups()
        text = f"{channel} {rest.removeprefix('#')}".rstrip()
        return Event(at_s, layout.name_of(f"{host}:{port}"), text, (by,))
    if channel == "+switch-master" and (found := _SWITCH.fullmatch(message)):
        host, port, new_host, new_port = found.groups()
        text = f"{channel} to {layout.name_of(f'{new_host}:{new_port}')}"
        return Event(at_s, layout.name_of(f"{host}:{port}"), text, (by,))
    if found := _VOTE.fullmatch(message):
        run_id, epoch = found.groups()
        return Event(at_s, layout.name_of(run_id), f"{channel} in epoch {epoch}", (by,))
    return Event(at_s, by, f"{channel} {message}")


def of_decision(at_s: float, decision: story.Event) -> Event | None:
    """Convert a cluster node's decision to an event; return None for an intermediate step."""
    node = decision["node"]
    rule = decision.get("rule")
    numbers = decision.get("numbers", {})
    if rule == "ClusterStateChanged":
        return Event(at_s, "cluster", "is down" if numbers["reason"] else "is up", (node,))
    if rule not in _DECISIONS:
        return None
    key, template = _DECISIONS[rule]
    text = template.format(**numbers, why=str(numbers.get("reason")).lower().replace("_", " "))
    return Event(at_s, numbers[key], text, (node,)) if key else Event(at_s, node, text)


def of_raft(at_s: float, decision: story.Event) -> Event | None:
    """Convert a Raft member's decision to an event; return None for an intermediate step."""
    if decision["type"] != "decision" or decision["rule"] in _RAFT_STEPS:
        return None
    return Event(at_s, decision["node"], decision["text"].removeprefix(f"{decision['node']} "))


def of_member(at_s: float, name: str, state: Mapping[str, Any]) -> Event:
    """Return the event for a Raft member's new role or term, given the keys of a story's state."""
    if state["role"] == "primary":
        role = "leads"
    elif state["phase"] == "candidate":
        role = "is a candidate in"
    else:
        role = f"follows {state['primary'] or 'nobody'} in"
    return Event(at_s, name, f"{role} term {state['epoch']}")


def of_role(at_s: float, name: str, state: Mapping[str, Any]) -> Event:
    """Return the event for a server's new role. ``state`` has keys of a story's state."""
    if state["primary"]:
        return Event(at_s, name, f"follows {state['primary']}")
    epoch = f", config epoch {state['config_epoch']}" if "config_epoch" in state else ""
    return Event(at_s, name, f"is a primary now{epoch}")


def of_flags(
    layout: Layout, at_s: float, name: str, old: ServerStatus, new: ServerStatus
) -> Iterator[Event]:
    """Yield events for the flags that a cluster node has changed between two polls.

    This is for servers other than pyredis, which do not report their decisions.
    """

    def flag(member: ClusterStatus, address: str) -> str:
        if address in member.failed:
            return _FAIL
        return _PFAIL if address in member.down else _BACK

    if old.member is not None and new.member is not None:
        for address in sorted({*old.member.down, *new.member.down}):
            if (text := flag(new.member, address)) != flag(old.member, address):
                yield Event(at_s, layout.name_of(address), text, (name,))


def merged(events: Iterable[Event]) -> list[Event]:
    """Merge identical events from several nodes into one event that lists those nodes."""
    found: list[Event] = []
    places: dict[tuple[str, str], int] = {}
    for event in events:
        key = (event.subject, event.text)
        if event.by and key in places:
            first = found[places[key]]
            found[places[key]] = first._replace(by=tuple(sorted({*first.by, *event.by})))
        else:
            places[key] = len(found)
            found.append(event)
    return found


def summarized(events: list[Event]) -> list[Event]:
    """Replace the events in which one node alone suspects, or reaches, many others by one event."""
    texts = {_PFAIL: "suspects {} nodes (PFAIL)", _BACK: "reaches {} nodes again"}
    by_one = [each for each in events if each.text in texts and len(each.by) == 1]
    counts = Counter((each.text, each.by) for each in by_one)
    found = []
    done = set()
    for event in events:
        key = event.text, event.by
        if counts[key] < _SUMMARIZED_MIN:
            found.append(event)
        elif key not in done:
            done.add(key)
            found.append(Event(event.at_s, event.by[0], texts[event.text].format(counts[key])))
    return found
