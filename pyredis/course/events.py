"""How a lesson names an event of a run: by its type, its name and its fields.

    decision ReplicaPromoted replica=n2
    message PSYNC node=n2 to=n1
    step kill n1

The sentence of an event is never searched. Sentences are reworded, and a word of one, such as
"promotion", also occurs in those of other events.
"""

from typing import TYPE_CHECKING, Final, TypedDict

if TYPE_CHECKING:
    from pyredis.lab.story.format import Event, Story

_STORY_TYPES: Final = {
    "step": "fault",
    "reply": "reply",
    "decision": "decision",
    "message": "message",
    "command": "command",
    "process": "process",
    "lock": "lock",
    "violation": "violation",
}
"""The type of an event in a story, by the word that a lesson uses for it."""
_LESSON_TYPES: Final = {story_type: word for word, story_type in _STORY_TYPES.items()}


class Selector(TypedDict):
    """A description that some events of a run fit."""

    type: str
    name: list[str]  # the first words of the event's name
    fields: dict[str, str]


def parse_selector(text: str) -> Selector:
    """Parse ``TYPE [NAME] [FIELD=VALUE ...]``. Raises ValueError with what was expected."""
    event_type, _, rest = text.strip().partition(" ")
    if event_type not in _STORY_TYPES:
        types = ", ".join(_STORY_TYPES)
        raise ValueError(f"expected a type of event ({types}), found {event_type!r}")
    selector: Selector = {"type": event_type, "name": [], "fields": {}}
    for word in rest.split():
        field, equals_sign, value = word.partition("=")
        if equals_sign:
            selector["fields"][field] = value
        else:
            selector["name"].append(word)
    return selector


def show_selector(selector: Selector) -> str:
    """Return a selector as a lesson spells it."""
    fields = (f"{field}={value}" for field, value in selector["fields"].items())
    return " ".join([selector["type"], *selector["name"], *fields])


def selector_of(story: Story, event: Event) -> Selector | None:
    """Return the complete description of an event, or None if a lesson cannot name its type."""
    if event["type"] not in _LESSON_TYPES:
        return None
    return {
        "type": _LESSON_TYPES[event["type"]],
        "name": name_of(story, event).split(),
        "fields": _fields_of(event),
    }


def find_event(story: Story, selector: Selector, first_id: int = 0) -> Event | None:
    """Return the first event from ``first_id`` on that fits a selector, or None."""
    name = selector["name"]
    for event in story["events"][first_id:]:
        if event["type"] != _STORY_TYPES[selector["type"]]:
            continue
        has_name = name_of(story, event).split()[: len(name)] == name
        if has_name and selector["fields"].items() <= _fields_of(event).items():
            return event
    return None


def name_of(story: Story, event: Event) -> str:
    """Return what distinguishes an event within its type. The name of a reply is its label."""
    match event["type"]:
        case "fault":
            return event["action"]
        case "reply" if event["cause"] is not None:
            step = story["events"][event["cause"]]
            return step["action"].rpartition(" -> ")[2]
        case "decision":
            return event["rule"]
        case "message":
            return event["name"]
        case "command":
            return event["command"]
        case "process":
            return event["status"]
        case "violation":
            return event["kind"]
    return ""


def _fields_of(event: Event) -> dict[str, str]:
    """Return those fields of an event whose value can be written as one word."""
    details = event.get("numbers") or event.get("fields") or {}
    values = {"node": event["node"], "to": event.get("to", "")}
    for field, value in details.items():
        # In a selector, "node" is always the one that acts. A decision may be about another one.
        values["about" if field == "node" else field] = show_value(value)
    return {field: value for field, value in values.items() if value and " " not in value}


def show_value(value: object) -> str:
    """Return a JSON value as a lesson spells it: ``yes``, ``no``, ``none``, ``3`` or ``n1,n2``."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if value in (None, "", []):
        return "none"
    if isinstance(value, list):
        return ",".join(map(show_value, value))
    return str(value)
