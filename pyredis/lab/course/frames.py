"""The facts that the picture of a run shows at one time, and a caption's checks of them.

A *frame* maps names such as ``n1.role`` or ``s2.ballot.voters`` to values. Most come straight from
the nodes' states in the story, from which the page draws too. A *check* compares a fact with a
value or with another fact:

    n2.role == primary
    n2.writes < n1.writes
    {s1,s2}.suspects contains n1
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final, TypeAlias, TypedDict

from pyredis.lab.course.events import name_of, show_value
from pyredis.lab.scenario.comparison import ORDERINGS
from pyredis.lab.scenario.tokenizer import NUMBER
from pyredis.lab.scenario.vocabulary import OPERATORS, Operator
from pyredis.lab.story.format import State, Story
from pyredis.lab.story.queries import is_raft_member, states_at

Frame: TypeAlias = dict[str, object]

_FACT: Final = re.compile(r"(?P<owner>[A-Za-z][\w-]*)\.(?P<key>\w+)(\.\S+)?")
_DERIVED_KEYS: Final = ("key", "entry", "last_index", "cut_off", "acked", "waits", "operation")
_KEYS: Final = frozenset((*State.__annotations__, *_DERIVED_KEYS))
_REPLIES: Final = "reply"  # stands in the place of a node in ``reply.LABEL``


class Check(TypedDict):
    """A condition on a frame."""

    fact: str
    operator: Operator
    value: str  # or the name of another fact


def parse_checks(text: str) -> Iterator[Check]:
    """Parse checks that are separated by semicolons. Raises ValueError with what was expected."""
    for condition in text.split(";"):
        match condition.split():
            case [facts, operator, *words] if words and operator in OPERATORS:
                for fact in for_each_node(facts):
                    _validate_fact(fact)
                    yield {"fact": fact, "operator": operator, "value": " ".join(words)}
            case _:
                raise ValueError(f"expected 'NODE.FACT OPERATOR VALUE', found {condition!r}")


def for_each_node(word: str) -> list[str]:
    """Expand ``{n1,n2}.role`` to ``n1.role`` and ``n2.role``. Any other word stands for itself."""
    if not word.startswith("{"):
        return [word]
    nodes, _, rest = word[1:].partition("}")
    return [node + rest for node in nodes.split(",")]


def _validate_fact(name: str) -> None:
    fact = _FACT.fullmatch(name)
    if fact is None or not (fact["owner"] == _REPLIES or fact["key"] in _KEYS):
        raise ValueError(f"expected a fact such as n1.role, found {name!r}")


def why_untrue(check: Check, frame: Frame) -> str:
    """Return why a check fails in a frame; "" if it holds. An absent fact has the value none."""
    fact = check["fact"]
    owner = fact.partition(".")[0]
    if owner != _REPLIES and not has_node(frame, owner):
        return f"there is no node {owner}"
    found = frame.get(fact)
    wanted = show_value(frame.get(check["value"], check["value"]))
    if _holds(found, check["operator"], wanted):
        return ""
    return f"expected {fact} {check['operator']} {wanted}, found {show_value(found)}"


def _holds(found: object, operator: Operator, wanted: str) -> bool:
    shown = show_value(found)
    items = list(map(show_value, found)) if isinstance(found, list) else shown.split()
    match operator:
        case "==":
            return shown == wanted
        case "!=":
            return shown != wanted
        case "in":
            return shown in wanted.split("|")
        case "contains":
            return wanted in items
        case "lacks":
            return wanted not in items
    if not (NUMBER.fullmatch(shown) and NUMBER.fullmatch(wanted)):
        return False
    return ORDERINGS[operator](float(shown), float(wanted))


def has_node(frame: Frame, name: str) -> bool:
    """Return whether a server or a client with this name takes part in the run."""
    return f"{name}.role" in frame


def frame_at(story: Story, time_us: int) -> Frame:
    """Return all facts at a time. They include the effects of all events with that same time."""
    states = states_at(story, time_us)
    blocked = states.get("", {}).get("blocked", [])
    frame: Frame = {}
    for node in story["nodes"]:
        name = node["name"]
        if node["type"] == "client":
            facts = {**states[name], **_client_facts(story, name, time_us)}
        else:
            facts = _server_facts(states[name])
        facts["cut_off"] = [target for source, target in blocked if source == name]
        frame.update(_flattened(name, facts))
    for event in story["events"]:
        if event["type"] == "reply" and event["time"] <= time_us:
            frame[f"{_REPLIES}.{name_of(story, event)}"] = event["reply"]
    return frame


def role_of(state: State) -> str:
    """Return the word on a server's card, such as "primary", "follower" or "down"."""
    if state.get("status") != "up":
        return state.get("status", "down")
    if is_raft_member(state):
        return "leader" if state["role"] == "primary" else state.get("phase") or "follower"
    return state.get("role", "down")


def _server_facts(state: State) -> dict[str, Any]:
    facts: dict[str, Any] = {**state, "role": role_of(state)}
    if "writes" in state:
        ranges = [each for ledger in state["writes"].values() for each in ledger]
        facts["writes"] = sum(last - first + 1 for first, last in ranges)
    if "keys" in state:
        facts["key"] = {name: value for name, value in state["keys"]}  # noqa: C416
        facts["keys"] = list(facts["key"])
    if is_raft_member(state):
        facts["entry"] = {
            index: term for term, first, last in state["log"] for index in range(first, last + 1)
        }
        facts["last_index"] = max(facts["entry"], default=state["snapshot"])
    return facts


def _client_facts(story: Story, name: str, time_us: int) -> dict[str, Any]:
    series = (each for each in story.get("acks", ()) if each["client"] == name)
    begun = (o for o in story["outages"] if o["client"] == name and o["from"] <= time_us)
    return {
        "role": "client",
        "acked": sum(ack_us <= time_us for each in series for ack_us in each["times"]),
        "waits": any(time_us < outage["until"] or not outage["ended"] for outage in begun),
        "operation": _last_operation(story, name, time_us),
    }


def _last_operation(story: Story, client: str, time_us: int) -> str | None:
    """Return the label of a client's latest operation in the history; "open" until its end."""
    bars = story["history"]["bars"] if "history" in story else []
    for bar in reversed(bars):
        if bar["client"] == client and (bar["call_time"] or 0) <= time_us:
            has_ended = bar["end_time"] is not None and bar["end_time"] <= time_us
            return bar["label"] if has_ended else "open"
    return None


def _flattened(prefix: str, facts: Mapping[Any, object]) -> Iterator[tuple[str, object]]:
    """Yield each value with its dotted name, and also the ``count`` of each list."""
    for key, value in facts.items():
        name = f"{prefix}.{key}"
        yield name, value
        if isinstance(value, dict):
            yield from _flattened(name, value)
        elif isinstance(value, list):
            yield f"{name}.count", len(value)
