"""Questions about a recorded story: the state at a time, and the events that led to another."""

from collections.abc import Sequence
from itertools import combinations

from pyredis.lab.story.format import Event, Outage, Phase, Reason, State, Story


def length_us(span: Outage | Phase | Reason) -> int:
    """Return how long something lasted."""
    return span["until"] - span["from"]


def states_at(story: Story, time_us: int) -> dict[str, State]:
    """Return the state of each node at a time, by name. That of the network has the name ""."""
    states: dict[str, State] = {node["name"]: {} for node in story["nodes"]}
    for change in story["states"]:
        if change["time"] <= time_us:
            states.setdefault(change["node"], {}).update(change["set"])
    return states


def rival_primaries(story: Story) -> list[str]:
    """Return the primaries that claim the same data as another one, at the end of a story.

    A Raft group has none, since a leader that was replaced cannot acknowledge a write.
    """
    groups: dict[str, set[str]] = {}  # each node belongs with the first primary that it follows
    followers = set()
    states: dict[str, State] = {}
    for change in story["states"]:
        name = change["node"]
        state = states.setdefault(name, {})
        state.update(change["set"])
        primary = state.get("primary")
        if primary and state.get("role") == "replica" and name not in followers:
            followers.add(name)
            group = groups.get(name, {name}) | groups.get(primary, {primary})
            groups |= dict.fromkeys(group, group)

    def compete(one: str, other: str) -> bool:
        if "slots" not in states[one]:
            return other in groups.get(one, ())
        ours, theirs = states[one]["slots"], states[other].get("slots", ())
        return any(a <= d and c <= b for a, b in ours for c, d in theirs)

    # The source of a handoff claims its slots a moment longer, but accepts no writes.
    primaries = [
        name
        for name, state in states.items()
        if state.get("role") == "primary" and state.get("status") != "down"
        if not (is_raft_member(state) or state.get("pauses_writes"))
    ]
    return sorted({name for pair in combinations(primaries, 2) if compete(*pair) for name in pair})


def is_raft_member(state: State) -> bool:
    """Return whether a state is that of a member of a Raft group."""
    return "log" in state


def causes(story: Story, event: Event) -> list[Event]:
    """Return the chain of events that led to ``event``: the first cause first, ``event`` last."""
    chain = [event]
    while (cause := chain[-1]["cause"]) is not None:
        chain.append(story["events"][cause])
    return chain[::-1]


def last_order(events: Sequence[Event], name: str, time_us: int) -> Event | None:
    """Return the last event up to a time that could change the role or the data of a server.

    That is a command to it, a Sentinel's decision to send one, or its own decision in a cluster.
    """
    orders = [event for event in events if event["time"] <= time_us and _is_order(event, name)]
    return orders[-1] if orders else None


def _is_order(event: Event, name: str) -> bool:
    match event["type"]:
        case "fault":
            return event["action"].startswith((f"{name}:", f"{name}/"))
        case "command":
            return event["node"] == name
        case "message":
            return event["to"] == name and event["name"] in ("SLAVEOF", "REPLICAOF")
        case "decision" if event["rule"] == "ReconfigurationSent":
            return bool(event["numbers"]["server"] == name)
        case "decision":
            is_change = event["rule"] in ("ElectionWon", "RoleChanged", "SlotsTrimmed")
            return is_change and event["node"] == name
        case _:
            return event.get("change") == "taken-back" and event["node"] == name


def last_decision(story: Story, time_us: int) -> Event | None:
    """Return the last major decision up to a time."""
    decisions = [
        event
        for event in story["events"]
        if event["type"] == "decision" and event["major"] and event["time"] <= time_us
    ]
    return decisions[-1] if decisions else None
