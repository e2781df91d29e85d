"""A story as text: the summary that ends ``lab run``, and the answer of ``lab explain``.

Each sentence is of one of three kinds. What is none of them is not said.

    a measurement   a time, a count, or the servers that had a write
    a decision      a node's own typed event, or its own reason with the time for which that held
    a cause         a step without which an effect was gone (``counterfactual.py``)
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.checks.losses import seconds
from pyredis.lab.story.phases import SHORTEST_US
from pyredis.lab.wording import counted, duration, listed
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.clients.cache import CacheUser
    from pyredis.lab.story.format import Event, Loss, Outage, Reason, Story

_EVENT_LINES_MAX: Final = 12
_CLIENTS_MAX: Final = 3
_LOSSES_MAX: Final = 4
_REASONS_MAX: Final = 3  # of one phase
_RECENT: Final = 5  # major events that ``explain`` lists
_KEY_EVENTS: Final = 6  # those that it lists with the causes of a decision
_SIMULTANEOUS_US: Final = 100 * US_PER_MS  # events this close need no separate times
_MINOR_SHARE: Final = 0.05  # a shorter phase of an outage gets no explanation in the summary
_SUBJECTS: Final = "group member node_id primary_id leader index first_index".split()
_SLOT: Final = re.compile(r"(?<=SLOT )\d+")
_NUMBER: Final = re.compile(r"(?<!\w)\d[\d.]*( m?s\b)?")


def summarize(story: Story, acknowledged: int, longest_us: int, load_end_us: int) -> list[str]:
    """Return the major events, the outages and the losses, in about fifteen lines.

    ``acknowledged`` counts the writes of all clients. ``longest_us`` is their longest outage, which
    may be too short to be in the story. ``load_end_us`` is when the last client stops.
    """
    lines = ["What happened", *_major_events(story["events"])]
    if not any(node["type"] == "client" for node in story["nodes"]):
        return [*lines, "No load ran, so outages and losses were not measured."]
    lines += [*_outages(story["outages"])] or [_no_outage(story, longest_us, load_end_us)]
    return [*lines, *_losses(story, acknowledged)]


def restate(story: Story) -> None:
    """Bring the lines on outages and losses in a story's summary up to date with their causes."""
    lines = story["summary"]
    if story["outages"]:
        first, last = (_position(lines, each) for each in ("Outage: ", "Lost: "))
        lines[first:last] = _outages(story["outages"])
    if story["losses"]:
        first, new = _position(lines, "Lost: ") + 1, [*_loss_lines(story["losses"])]
        lines[first : first + len(new)] = new


def _position(lines: list[str], start: str) -> int:
    return next(at for at, line in enumerate(lines) if line.startswith(start))


def _major_events(events: Sequence[Event]) -> Iterator[str]:
    """Yield a line for each group of similar major events, up to a limit, in order of time."""
    first_step = next((each["id"] for each in events if each["type"] == "fault"), 0)
    groups: dict[object, list[Event]] = {}
    last_step = 0  # the time of the last step that was not a repetition
    for event in events[first_step:]:
        if event["major"]:
            key = _group_key(event, last_step)
            if event["type"] == "fault" and key not in groups:
                last_step = event["time"]
            groups.setdefault(key, []).append(event)
    kept = sorted(groups.values(), key=lambda group: _priority(group[0]))[:_EVENT_LINES_MAX]
    for group in sorted(kept, key=lambda group: group[0]["id"]):
        yield _line(group[0]["time"], _group_text(group))
    if len(kept) < len(groups):
        yield f"{'...':>12}  and {len(groups) - len(kept)} more, which 'pyredis lab explain' lists"
    elif not kept:
        yield "  no fault, and no change of role"


def _priority(event: Event) -> int:
    """Return an event's priority, 0 being the highest. A long summary omits the lowest first."""
    if event["type"] == "violation":
        return 0
    if event["type"] == "fault" or "successor" in event:
        return 1
    return 2 if event["type"] in ("decision", "process") else 3


def _group_key(event: Event, last_step: int) -> object:
    """Return a key that is equal for the events that share a line of the summary."""
    if event["type"] == "fault":
        return event["line"] or event["id"]
    if event["type"] == "command":
        return _SLOT.sub("", event["command"].partition(" KEYS ")[0])
    numbers = event.get("numbers", {})
    if event["type"] == "decision":
        if "term" in numbers:
            return event["rule"], str({**numbers, "term": 0}), last_step
        subject = map(numbers.get, _SUBJECTS)
        step = None if event["rule"].startswith("Tilt") else last_step
        return event["rule"], *subject, numbers.get("replica"), step
    return _NUMBER.sub("", event["text"]), last_step


def _group_text(group: list[Event]) -> str:
    """Describe a group of similar events by its first one, the other nodes and the repetitions."""
    first, nodes = group[0], [each["node"] for each in group]
    text, last_us = first["text"], group[-1]["time"]
    if first["type"] == "command":
        text = f"operator to {listed(nodes)}: {short_command([each['command'] for each in group])}"
    elif first["type"] == "fault":
        text = ", ".join(dict.fromkeys(each["action"] for each in group))
    elif first["type"] == "decision" and first["rule"].startswith("Tilt"):
        text = listed(nodes) + text.removeprefix(first["node"])
    elif others := _other_nodes(group):
        text += f"; similarly {listed(others)}"
    if len(set(nodes)) < len(nodes):
        text += f" ({len(group)} similar events, the last at {seconds(last_us)})"
    elif last_us - first["time"] >= _SIMULTANEOUS_US:
        text += f" (the last at {seconds(last_us)})"
    return text


def _other_nodes(group: list[Event]) -> list[str]:
    """Return the nodes that did the same as the first one, with the epoch if it is another."""
    epochs: dict[str, str] = {}
    for event in group:
        numbers = event.get("numbers", {})
        named = (f" in {key} {numbers[key]}" for key in ("epoch", "term") if key in numbers)
        epochs.setdefault(event["node"], next(named, ""))
    first = epochs.pop(group[0]["node"])
    return [node if epoch == first else node + epoch for node, epoch in epochs.items()]


def short_command(commands: Sequence[str]) -> str:
    """Return the first of similar commands. For MIGRATE, give the total number of keys instead."""
    words = commands[0].split()
    if words[0] != "MIGRATE":
        return commands[0]
    keys = counted(sum(len(each.partition(" KEYS ")[2].split()) for each in commands), "key")
    return f"MIGRATE to {words[1]}, {'for a total of' if commands[1:] else 'with'} {keys}"


def _line(time_us: int, text: str) -> str:
    return f"{seconds(time_us):>12}  {text}".replace(" \n", "\n").replace("\n", "\n" + " " * 16)


def _length_us(span: Any) -> int:
    return int(span["until"] - span["from"])


def _no_outage(story: Story, longest_us: int, load_end_us: int) -> str:
    """Return the line for a run without outages. It names a step that no client could notice."""
    line = "Outage: none"
    if longest_us:
        line += f" of {duration(SHORTEST_US)} or more; the longest was {duration(longest_us)}"
    steps = (each for each in story["events"] if each["type"] == "fault")
    if late := next((each for each in steps if each["time"] > load_end_us), None):
        line += f"; the load ended at {seconds(load_end_us)}, before '{late['action']}'"
    return line


def _outages(outages: Sequence[Outage]) -> Iterator[str]:
    """Yield the longest outage of each client, with its phases."""
    by_client: dict[str, list[Outage]] = {}
    for outage in sorted(outages, key=_length_us, reverse=True):
        by_client.setdefault(outage["client"], []).append(outage)
    for longest, *others in list(by_client.values())[:_CLIENTS_MAX]:
        total = duration(sum(map(_length_us, others)))
        more = f"; also {counted(len(others), 'shorter outage')}, {total} in all" if others else ""
        yield f"Outage: {_outage_text(longest)}{more}"
        yield from _phase_lines(longest, _MINOR_SHARE)
    if rest := list(by_client)[_CLIENTS_MAX:]:
        yield f"Outage: shorter ones also for {listed(rest)}"


def _outage_text(outage: Outage) -> str:
    length = duration(_length_us(outage))
    text = f"{outage['client']} had no service for {length} from {seconds(outage['from'])}"
    if "because" in outage:
        text += f", {outage['because']['text']}"
    if not outage["ended"]:  # the client or the run has stopped, so nothing later is known
        text += f", and still had none at {seconds(outage['until'])}"
    return text + (f"; {outage['note']}" if "note" in outage else "")


def _phase_lines(outage: Outage, minor_share: float) -> Iterator[str]:
    """Yield the phases with their reasons. Those under ``minor_share`` get one line together."""
    minor = []
    for phase in filter(_length_us, outage["phases"]):
        length = duration(_length_us(phase))
        if _length_us(phase) < minor_share * _length_us(outage):
            minor.append(f"{phase['name']} {length}")
            continue
        if len(outage["phases"]) > 1 or phase["text"]:
            yield f"{length:>12}  {phase['name']}" + (phase["text"] and f": {phase['text']}")
        longest = sorted(phase["reasons"], key=_length_us, reverse=True)[:_REASONS_MAX]
        yield from (f"{'':16}{_reason_text(each)}" for each in phase["reasons"] if each in longest)
    if minor:
        yield f"{'the rest':>12}  {', '.join(minor)}"


def _reason_text(reason: Reason) -> str:
    when = f"for {duration(_length_us(reason))} from {seconds(reason['from'])}"
    return f"{when}, {reason['node']} {reason['text']}"


def _losses(story: Story, acknowledged: int) -> Iterator[str]:
    """Yield the number of lost writes, and a line for each loss and for unavailable writes."""
    if not acknowledged:
        yield "Lost: nothing to count, since no client has counted an acknowledged write"
        return
    lost = sum(loss["count"] for loss in story["losses"])
    has_mix = re.search(r"(?m)^load .* mix (?!none)", story["scenario"])
    aside = "; the commands of a mix are not counted" if has_mix else ""
    yield f"Lost: {lost or 'none'} of {counted(acknowledged, 'acknowledged write')}{aside}"
    yield from _loss_lines(story["losses"])
    for each in story["unavailable"]:
        writes = f"{counted(each['count'], 'write')} of {each['client']}"
        yield f"Unavailable: {writes}, held only by {each['where']}"


def _loss_lines(losses: Sequence[Loss]) -> Iterator[str]:
    largest = sorted(losses, key=lambda loss: -loss["count"])
    yield from (f"{loss['count']:>12}  {_loss_text(loss)}" for loss in largest[:_LOSSES_MAX])
    if rest := sum(loss["count"] for loss in largest[_LOSSES_MAX:]):
        yield f"{rest:>12}  more, which 'pyredis lab explain' lists"


def _loss_text(loss: Loss) -> str:
    """Describe a loss, without its number of writes."""
    when = f"from {seconds(loss['from'])} to {seconds(loss['until'])}"
    text = f"of {loss['client']}, acknowledged by {loss['node']} "
    text += when if loss["count"] > 1 else f"at {seconds(loss['from'])}"
    if (reached := loss["reached"]) is not None:
        text += f", and copied to {listed(reached) or 'no other server'}"
    return text + (f"; lost {loss['because']['text']}" if "because" in loss else "")


def cache_line(client: str, user: CacheUser) -> str:
    """Return the summary's line about a cache client and its database."""
    wait_us, time_us = user.longest_wait
    return (
        f"Cache of {client}: hits {user.hits}, misses {user.misses}, bypassed {user.bypasses}; "
        f"the slowest database query took {duration(wait_us)}, at {seconds(time_us)}"
    )


# lab explain


def overview(story: Story, is_complete: bool = False) -> Iterator[str]:
    """Yield lines for all major events or all events, all outages, and all losses."""
    yield "What happened"
    for event in story["events"]:
        if event["major"] or (is_complete and event["type"] != "why"):
            yield _line(event["time"], event["text"])
    for outage in story["outages"]:
        yield f"Outage: {_outage_text(outage)}"
        yield from _phase_lines(outage, minor_share=0)
    yield from (f"Lost: {loss['count']} {_loss_text(loss)}" for loss in story["losses"])


def states_at(story: Story, time_us: int) -> dict[str, dict[str, Any]]:
    """Return the state of each node at a time, by name."""
    states: dict[str, dict[str, Any]] = {node["name"]: {} for node in story["nodes"]}
    for change in story["states"]:
        if change["time"] <= time_us:
            states.setdefault(change["node"], {}).update(change["set"])
    return states


def causes(story: Story, event: Event) -> list[Event]:
    """Return the chain of events that led to ``event``: the first cause first, ``event`` last."""
    chain = [event]
    while (cause := chain[-1]["cause"]) is not None:
        chain.append(story["events"][cause])
    return chain[::-1]


def last_decision(story: Story, time_us: int) -> Event | None:
    """Return the last major decision up to a time."""
    decisions = (each for each in story["events"][::-1] if each["type"] == "decision")
    return next((each for each in decisions if each["major"] and each["time"] <= time_us), None)


def _why(story: Story, decision: Event, is_complete: bool) -> Iterator[str]:
    """Yield the causes of a decision, and the major events that led to it, or all of them."""
    events, because = story["events"], decision.get("because")
    place = f" ({decision['file']}, line {decision['line']})" if decision["file"] else ""
    yield f"What led to the last decision{place}"
    if because is not None:
        yield f"  It was made {because['text']}."
    steps = [events[each] for each in because["steps"]] if because else []
    chain = [each for each in causes(story, decision) if each["type"] != "fault"]
    shown = chain if is_complete else [each for each in chain if each["major"]][-_KEY_EVENTS:]
    for event in sorted([*steps, *shown], key=lambda each: each["id"]):
        yield _line(event["time"], event["text"])
    if omitted := len(chain) - len(shown):
        yield f"{'...':>12}  and {counted(omitted, 'smaller step')}, which --all lists"


def explain(story: Story, time_us: int, is_complete: bool = False) -> Iterator[str]:
    """Yield lines for each node's state at a time, and for the causes of the last decision."""
    past = [each for each in story["events"] if each["time"] <= time_us]
    answers = {(each["node"], each["group"]): each for each in past if each["type"] == "why"}
    states = states_at(story, time_us)
    yield f"At {seconds(time_us)}"
    for node in story["nodes"]:
        name, state = node["name"], states[node["name"]]
        if node["type"] == "client":
            yield f"  {name}: client; {_client_status(story, name, state, time_us)}"
            continue
        yield f"  {name}: {'; '.join(_state_phrases(state))}"
        for (owner, group), answer in answers.items():
            if owner == name and state.get("status") == "up":
                topic = f"failover of {group}" if group else "failover"
                yield f"      {topic}, as of {seconds(answer['time'])}: {answer['text']}"
                for each in story["conditions"]:
                    if each["name"] == answer["unmet"] and state.get("suspects"):
                        place = f"{each['file']}, line {each['line']}"
                        yield f"      first unmet condition: {each['text']} ({place})"
    if blocked := states.get("", {}).get("blocked"):
        yield "  blocked: " + ", ".join(" -> ".join(map(str, route)) for route in blocked)
    major = [each for each in past if each["major"]]
    if major:
        yield "Last major events"
        yield from (_line(each["time"], each["text"]) for each in major[-_RECENT:])
    if decision := last_decision(story, time_us):
        yield from _why(story, decision, is_complete)


def _client_status(story: Story, name: str, state: dict[str, Any], time_us: int) -> str:
    for outage in story["outages"]:
        if outage["client"] == name and outage["from"] <= time_us < outage["until"]:
            return f"no service for {duration(time_us - outage['from'])}"
    return f"last served by {state['server']}" if state.get("server") else "not served yet"


def _state_phrases(state: dict[str, Any]) -> Iterator[str]:
    """Yield the parts of a server's state that are worth mentioning."""
    if state.get("status") != "up":
        yield state.get("status", "down")
        return
    role, primary = state.get("role"), state.get("primary") or "no server"
    if "log" in state:
        follower = f"follower of {primary}" if state["primary"] else "follower without a leader"
        title = "leader" if role == "primary" else state["phase"] or follower
        yield f"{title} in term {state['epoch']}"
        last_index = state["log"][-1][2] if state["log"] else state["snapshot"]
        yield f"last entry {last_index}, commit index {state['commit']}"
        state = {"deadline": state["deadline"]}
    elif role == "replica":
        yield f"replica of {primary}, link {'up' if state.get('link') else 'down'}"
    else:
        yield f"Sentinel, names {primary} as the primary" if role == "sentinel" else "primary"
    for key in ("offset", "epoch", "phase"):
        if state.get(key):
            yield f"{key} {state[key]}"
    if state.get("slots"):
        yield "slots " + " ".join("-".join(map(str, each)) for each in state["slots"])
    for key, way in (("migrating", "to"), ("importing", "from")):
        yield from (
            f"{key} {first}-{last} {way} {peer}" for first, last, peer in state.get(key, ())
        )
    for key, verb in (("suspects", "suspects"), ("failed", "has agreed on the failure of")):
        if state.get(key):
            yield f"{verb} {listed(state[key])}"
    if deadline := state.get("deadline"):
        yield f"its timer '{deadline['name']}' would expire at {seconds(deadline['at'])}"
