"""Questions about a recorded story: the state at a time, and the events that led to another."""

from __future__ import annotations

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


def is_raft_member(state: State) -> bool:
    """Return whether a state is that of a member of a Raft group."""
    return "log" in state


def causes(story: Story, event: Event) -> list[Event]:
    """Return the chain of events that led to ``event``: the first cause first, ``event`` last."""
    chain = [event]
    while (cause := chain[-1]["cause"]) is not None:
        chain.append(story["events"][cause])
    return chain[::-1]


def last_decision(story: Story, time_us: int) -> Event | None:
    """Return the last major decision up to a time."""
    decisions = [
        event
        for event in story["events"]
        if event["type"] == "decision" and event["major"] and event["time"] <= time_us
    ]
    return decisions[-1] if decisions else None
