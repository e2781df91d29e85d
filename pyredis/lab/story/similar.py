"""Groups of similar events, each of which gets one line in a summary.

Three Sentinels that suspect the same primary are one piece of news, and so are the repetitions of
an ``every`` statement. After a new step, the same decision is news again.
"""

import re
from collections.abc import Hashable, Iterable, Sequence
from typing import Final

from pyredis.lab.checks.losses import seconds
from pyredis.lab.story.format import Event
from pyredis.lab.wording import counted, listed
from pyredis.lab.world.world import US_PER_MS

_SIMULTANEOUS_US: Final = 100 * US_PER_MS  # Events this close need no separate times.
_SUBJECT_FIELDS: Final = (
    *"group member node_id primary_id leader index first_index replica server".split(),
    *"operation state is_canceled".split(),  # of an atomic move
)
"""The fields of a decision that say what it is about."""
_SLOT_ARGUMENT: Final = re.compile(r"(?<=SLOT )\d+")
_QUANTITY: Final = re.compile(r"(?<!\w)\d[\d.]*( m?s\b)?")


def group_similar(events: Iterable[Event]) -> list[list[Event]]:
    """Return the events in groups of similar ones, in the order of each group's first event."""
    groups: dict[Hashable, list[Event]] = {}
    last_step_us = 0  # the time of the last step that was not a repetition
    for event in events:
        key = _group_key(event, last_step_us)
        if event["type"] == "fault" and key not in groups:
            last_step_us = event["time"]
        groups.setdefault(key, []).append(event)
    return list(groups.values())


def _group_key(event: Event, last_step_us: int) -> Hashable:
    """Return a key that is equal for similar events."""
    match event["type"]:
        case "fault":
            return event["line"] or event["id"]
        case "command":
            without_keys, _ = _split_keys(event["command"])
            return _SLOT_ARGUMENT.sub("", without_keys)
        case "decision" if _is_about_tilt(event):
            return event["rule"]
        case "decision" if event["rule"] == "SlotsTrimmed":
            # The source deletes after a move, and the target after a failed attempt. The decision
            # does not say which of the two its node is.
            return event["rule"], event["node"], last_step_us
        case "decision":
            return event["rule"], _subject_key(event), last_step_us
        case _:
            # These quote a server's reply or a student's output, which has no structure.
            return _QUANTITY.sub("", event["text"]), last_step_us


def _subject_key(decision: Event) -> Hashable:
    fields = decision["numbers"]
    if "term" in fields:  # Raft repeats the same decisions in each term, until one has a leader.
        return tuple(str(value) for name, value in fields.items() if name != "term")
    return tuple(fields.get(name) for name in _SUBJECT_FIELDS)


def _is_about_tilt(event: Event) -> bool:
    return event["type"] == "decision" and event["rule"].startswith("Tilt")


def describe_group(group: Sequence[Event]) -> str:
    """Describe similar events by the first one, the other nodes, and the repetitions."""
    text = _what_happened(group)
    last_us = group[-1]["time"]
    nodes = {event["node"] for event in group}
    if len(nodes) < len(group):
        return f"{text} ({len(group)} similar events, the last at {seconds(last_us)})"
    if last_us - group[0]["time"] >= _SIMULTANEOUS_US:
        return f"{text} (the last at {seconds(last_us)})"
    return text


def _what_happened(group: Sequence[Event]) -> str:
    first = group[0]
    nodes = listed(event["node"] for event in group)
    if first["type"] == "command":
        return f"operator to {nodes}: {short_command([event['command'] for event in group])}"
    if first["type"] == "fault":
        return ", ".join(dict.fromkeys(event["action"] for event in group))
    if _is_about_tilt(first):
        return nodes + first["text"].removeprefix(first["node"])
    if others := _other_nodes(group):
        return f"{first['text']}; similarly {listed(others)}"
    return first["text"]


def _other_nodes(group: Sequence[Event]) -> list[str]:
    """Return the nodes that did the same as the first one, each with its epoch if that differs."""
    epochs: dict[str, str] = {}
    for event in group:
        epochs.setdefault(event["node"], _epoch_suffix(event))
    first_epoch = epochs.pop(group[0]["node"])
    return [node if epoch == first_epoch else node + epoch for node, epoch in epochs.items()]


def _epoch_suffix(event: Event) -> str:
    fields = event.get("numbers", {})
    for name in ("epoch", "term"):
        if name in fields:
            return f" in {name} {fields[name]}"
    return ""


def short_command(commands: Sequence[str]) -> str:
    """Return the first of similar commands. For MIGRATE, give the total number of keys instead."""
    name, *arguments = commands[0].split()
    if name != "MIGRATE":
        return commands[0]
    key_count = sum(len(keys) for _, keys in map(_split_keys, commands))
    preposition = "for a total of" if len(commands) > 1 else "with"
    return f"MIGRATE to {arguments[0]}, {preposition} {counted(key_count, 'key')}"


def _split_keys(command: str) -> tuple[str, list[str]]:
    """Return a command without the option KEYS of MIGRATE, and the keys of that option."""
    head, _, keys = command.partition(" KEYS ")
    return head, keys.split()
