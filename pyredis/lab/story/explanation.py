"""The output of ``lab explain``: a whole run, or each node's view at one moment.

The rule of ``summary.py`` holds here too: a sentence is a measurement, a decision or a cause.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from pyredis.lab.checks.losses import seconds
from pyredis.lab.story import summary
from pyredis.lab.story.format import Event, State, Story, Turn
from pyredis.lab.story.queries import causes, is_raft_member, last_decision, states_at
from pyredis.lab.wording import counted, duration, listed, named_slots

_RECENT_EVENTS_MAX: Final = 5
_CHAIN_EVENTS_MAX: Final = 6  # of those that led to a decision


def overview(story: Story, *, is_complete: bool = False) -> Iterator[str]:
    """Yield lines for all major events, outages and losses. ``is_complete`` adds minor events."""
    yield "What happened"
    for event in story["events"]:
        if event["major"] or (is_complete and event["type"] != "why"):
            yield _event_line(event)
    for outage in story["outages"]:
        yield f"Outage: {summary.outage_sentence(outage)}"
        yield from map(summary.format_line, summary.phase_lines(outage, minor_share=0))
    for loss in story["losses"]:
        yield f"Lost: {loss['count']} {summary.loss_sentence(loss)}"
        if "doom" in loss:
            yield _turn_line(story, "doomed", loss["doom"])
            yield _turn_line(story, "discarded", loss["discard"])


def _turn_line(story: Story, label: str, turn: Turn) -> str:
    if turn["event"] is None:
        return summary.labelled(label, f"not yet: {turn['text']}")
    return summary.labelled(
        label, f"at {seconds(story['events'][turn['event']]['time'])}: {turn['text']}"
    )


def explain(story: Story, time_us: int, *, is_complete: bool = False) -> Iterator[str]:
    """Yield lines for each node's state at a time, and for what led to the last decision.

    ``is_complete`` adds the minor events that led to it.
    """
    past = [event for event in story["events"] if event["time"] <= time_us]
    states = states_at(story, time_us)
    yield f"At {seconds(time_us)}"
    for node in story["nodes"]:
        name = node["name"]
        state = states[name]
        if node["type"] == "client":
            yield f"  {name}: client; {_client_status(story, name, state, time_us)}"
        elif state.get("status") == "up":
            yield f"  {name}: {_describe_server(state)}"
            for answer in _latest_answers(past, name):
                yield from _answer_lines(story, answer, state)
        else:
            yield f"  {name}: {state.get('status', 'down')}"
    network = states.get("", {})
    if blocked := network.get("blocked"):
        yield "  blocked: " + ", ".join(" -> ".join(route) for route in blocked)
    if major := [event for event in past if event["major"]]:
        yield "Last major events"
        yield from map(_event_line, major[-_RECENT_EVENTS_MAX:])
    if decision := last_decision(story, time_us):
        yield from _decision_lines(story, decision, is_complete=is_complete)


def _event_line(event: Event) -> str:
    return summary.labelled(seconds(event["time"]), event["text"])


def _latest_answers(events: Sequence[Event], node: str) -> list[Event]:
    """Return a node's last answer to WHY for each group."""
    by_group = {}
    for event in events:
        if event["type"] == "why" and event["node"] == node:
            by_group[event["group"]] = event
    return list(by_group.values())


def _answer_lines(story: Story, answer: Event, state: State) -> Iterator[str]:
    """Yield a node's answer to WHY, and what it waits for if it suspects another node."""
    topic = f"failover of {answer['group']}" if answer["group"] else "failover"
    yield f"      {topic}, as of {seconds(answer['time'])}: {answer['text']}"
    if not state.get("suspects"):
        return
    for condition in story["conditions"]:
        if condition["name"] == answer["unmet"]:
            place = f"{condition['file']}, line {condition['line']}"
            yield f"      first unmet condition: {condition['text']} ({place})"


def _decision_lines(story: Story, decision: Event, *, is_complete: bool) -> Iterator[str]:
    """Yield the steps that caused a decision, and the events that led to it."""
    place = f" ({decision['file']}, line {decision['line']})" if decision["file"] else ""
    yield f"What led to the last decision{place}"
    if "note" in decision:
        yield f"  {decision['note']}"
    steps = []
    if "because" in decision:
        yield f"  It was made {decision['because']['text']}."
        steps = [story["events"][event_id] for event_id in decision["because"]["steps"]]
    chain = [event for event in causes(story, decision) if event["type"] != "fault"]
    major = [event for event in chain if event["major"]]
    shown = chain if is_complete else major[-_CHAIN_EVENTS_MAX:]
    yield from map(_event_line, sorted(steps + shown, key=lambda event: event["id"]))
    if omitted := len(chain) - len(shown):
        yield summary.labelled("...", f"and {counted(omitted, 'smaller step')}, which --all lists")


def _client_status(story: Story, name: str, state: State, time_us: int) -> str:
    for outage in story["outages"]:
        if outage["client"] == name and outage["from"] <= time_us < outage["until"]:
            return f"no service for {duration(time_us - outage['from'])}"
    return f"last served by {state['server']}" if state.get("server") else "not served yet"


def _describe_server(state: State) -> str:
    """Return the parts of a running server's state that are worth mentioning."""
    if is_raft_member(state):
        phrases = [f"{_raft_role(state)} in term {state['epoch']}", _raft_log(state)]
    else:
        phrases = [_role(state), *_details(state)]
    if deadline := state.get("deadline"):
        phrases.append(f"its timer '{deadline['name']}' would expire at {seconds(deadline['at'])}")
    return "; ".join(phrases)


def _raft_role(state: State) -> str:
    if state.get("role") == "primary":
        return "leader"
    if state["phase"]:
        return state["phase"]
    return f"follower of {state['primary']}" if state["primary"] else "follower without a leader"


def _raft_log(state: State) -> str:
    last_index = state["snapshot"]
    if state["log"]:
        _term, _first_index, last_index = state["log"][-1]
    return f"last entry {last_index}, commit index {state['commit']}"


def _role(state: State) -> str:
    primary = state.get("primary") or "no server"
    if state.get("role") == "replica":
        if error := state.get("link_error"):
            return f"replica of {primary}, link down (last error: {error})"
        return f"replica of {primary}, link {'up' if state.get('link') else 'down'}"
    if state.get("role") == "sentinel":
        return f"Sentinel, names {primary} as the primary"
    return "primary"


def _details(state: State) -> Iterator[str]:
    for key in ("offset", "epoch", "phase"):
        if value := state.get(key):
            yield f"{key} {value}"
    if slots := state.get("slots"):
        yield "slots " + " ".join("-".join(map(str, bounds)) for bounds in slots)
    for first, last, target in state.get("migrating", []):
        yield f"migrating {named_slots(f'{first}-{last}')} to {target}"
    for first, last, source in state.get("importing", []):
        yield f"importing {named_slots(f'{first}-{last}')} from {source}"
    if (hidden_count := state.get("hidden_count")) is not None:
        yield f"has a hidden copy of {counted(hidden_count, 'key')}"
    if state.get("pauses_writes"):
        yield "writes paused"
    if suspects := state.get("suspects"):
        yield f"suspects {listed(suspects)}"
    if failed := state.get("failed"):
        yield f"has agreed on the failure of {listed(failed)}"
