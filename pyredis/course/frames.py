"""The facts that the picture of a run shows at one time, and a caption's checks of them.

A *frame* maps names such as ``n1.role`` or ``s2.ballot.voters`` to values. Most come straight from
the nodes' states in the story, from which the page draws too. A *check* compares a fact with a
value or with another fact:

    n2.role == primary
    n2.writes < n1.writes
    {s1,s2}.suspects contains n1
"""

import re
from bisect import bisect_right
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple, TypedDict

from pyredis.course.events import name_of, show_value
from pyredis.lab.history.picture import Bar
from pyredis.lab.scenario.comparison import ORDERINGS
from pyredis.lab.scenario.tokenizer import NUMBER
from pyredis.lab.scenario.vocabulary import OPERATORS, Operator
from pyredis.lab.story.format import Outage, State, Story
from pyredis.lab.story.queries import is_raft_member, states_at
from pyredis.lab.world.world import US_PER_S

type Frame = dict[str, object]

_NODE_FACT: Final = re.compile(r"[\w-]+\.(?P<key>\w+)(\.\S+)?")
# The facts that are computed here, in addition to the keys of a state.
_NETWORK_KEYS: Final = ("machine", "cut_off", "slow_to")
_SERVER_KEYS: Final = ("key", "missing", "entry", "last_index")
_CLIENT_KEYS: Final = ("acked", "waits", "holds_lock", "operation", "executions")
_KEYS: Final = (*State.__annotations__, *_NETWORK_KEYS, *_SERVER_KEYS, *_CLIENT_KEYS)
_REPLY_PREFIX: Final = "reply."
_CULPRITS: Final = "history.culprits"
_TIME: Final = "time"  # in seconds


class Check(TypedDict):
    """A condition on a frame."""

    fact: str
    operator: Operator
    value: str  # or the name of another fact


class _Write(NamedTuple):
    """One of the numbered writes of a client."""

    client: str
    number: int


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


def _is_about_node(fact: str) -> bool:
    return fact not in (_CULPRITS, _TIME) and not fact.startswith(_REPLY_PREFIX)


def _validate_fact(name: str) -> None:
    fact = _NODE_FACT.fullmatch(name)
    if _is_about_node(name) and (fact is None or fact["key"] not in _KEYS):
        raise ValueError(f"expected a fact such as n1.role, found {name!r}")


def why_untrue(check: Check, frame: Frame) -> str:
    """Return why a check fails in a frame; "" if it holds. An absent fact has the value none."""
    fact = check["fact"]
    owner = fact.partition(".")[0]
    if _is_about_node(fact) and not has_node(frame, owner):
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
    network = states.get("", {})
    blocked = network.get("blocked", [])
    slow = network.get("slow", [])
    acknowledged = _acknowledged_writes(story, _last_sample_us(story, time_us))
    culprits = (bar for bar in _operations(story, time_us) if bar["marked"])
    frame: Frame = {_CULPRITS: [bar["label"] for bar in culprits], _TIME: time_us / US_PER_S}
    for node in story["nodes"]:
        name = node["name"]
        if node["type"] == "client":
            facts = {**states[name], **_client_facts(story, name, time_us)}
        else:
            facts = _server_facts(states[name], acknowledged)
        facts["machine"] = node.get("machine")
        facts["cut_off"] = [target for source, target in blocked if source == name]
        facts["slow_to"] = [target for source, target, _ in slow if source == name]
        frame.update(_flattened(name, facts))
    for event in story["events"]:
        if event["type"] == "reply" and event["time"] <= time_us:
            frame[_REPLY_PREFIX + name_of(story, event)] = event["reply"]
    return frame


def role_of(state: State) -> str:
    """Return the word on a server's card, such as "primary", "follower" or "down"."""
    if state.get("status") != "up":
        return state.get("status", "down")
    if is_raft_member(state):
        return "leader" if state["role"] == "primary" else state.get("phase") or "follower"
    return state.get("role", "down")


def _last_sample_us(story: Story, time_us: int) -> int:
    """Return when the servers' writes were last seen to change. The picture has no later ones."""
    times = (change["time"] for change in story["states"] if "writes" in change["set"])
    return max((each for each in times if each <= time_us), default=0)


def _acknowledged_writes(story: Story, time_us: int) -> set[_Write]:
    writes: set[_Write] = set()
    for series in story.get("acks", ()):
        count = bisect_right(series["times"], time_us)
        writes.update(_Write(series["client"], number) for number in series["numbers"][:count])
    return writes


def _held_writes(state: State) -> set[_Write]:
    writes: set[_Write] = set()
    for client, ranges in state["writes"].items():
        for first, last in ranges:
            writes.update(_Write(client, number) for number in range(first, last + 1))
    return writes


def _server_facts(state: State, acknowledged: set[_Write]) -> dict[str, Any]:
    facts: dict[str, Any] = {**state, "role": role_of(state)}
    if "writes" in state:
        held = _held_writes(state)
        facts["writes"] = len(held)
        facts["missing"] = len(acknowledged - held)
    if "keys" in state:
        facts["key"] = dict(state["keys"])
        facts["keys"] = list(facts["key"])
    if is_raft_member(state):
        facts["entry"] = {
            index: term for term, first, last in state["log"] for index in range(first, last + 1)
        }
        facts["last_index"] = max(facts["entry"], default=state["snapshot"])
    return facts


def _client_facts(story: Story, name: str, time_us: int) -> dict[str, Any]:
    outages = (each for each in story["outages"] if each["client"] == name)
    grants = (each for each in story["events"] if each["type"] == "lock" and each["node"] == name)
    facts = {
        "role": "client",
        "acked": sum(write.client == name for write in _acknowledged_writes(story, time_us)),
        "waits": any(_is_during(outage, time_us) for outage in outages),
        "holds_lock": any(grant["time"] <= time_us < grant["until"] for grant in grants),
    }
    if operations := [bar for bar in _operations(story, time_us) if bar["client"] == name]:
        latest = operations[-1]
        has_ended = latest["end_time"] is not None and latest["end_time"] <= time_us
        facts["operation"] = latest["label"] if has_ended else "open"
        facts["executions"] = sum(instant["time"] <= time_us for instant in latest["instants"])
    return facts


def _is_during(outage: Outage, time_us: int) -> bool:
    return outage["from"] < time_us and (time_us < outage["until"] or not outage["ended"])


def _operations(story: Story, time_us: int) -> list[Bar]:
    """Return the operations of the client history that have been called by a time."""
    bars = story["history"]["bars"] if "history" in story else []
    return [bar for bar in bars if (bar["call_time"] or 0) <= time_us]


def _flattened(prefix: str, facts: Mapping[Any, object]) -> Iterator[tuple[str, object]]:
    """Yield each value with its dotted name, and also the ``count`` of each list."""
    for key, value in facts.items():
        name = f"{prefix}.{key}"
        yield name, value
        if isinstance(value, dict):
            yield from _flattened(name, value)
        elif isinstance(value, list):
            yield f"{name}.count", len(value)
