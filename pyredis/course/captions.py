"""A caption: a sentence, the moment at which it is shown, what is marked, and what must be true.

    on decision ReplicaPromoted replica=n2
      Now there are two primaries.
      mark: n1 n2
      check: {n1,n2}.role == primary

The question of a prediction has the same form. ``events.py`` defines the events, and ``frames.py``
the checks. A caption can also name the function that has decided (``excerpts.py``).
"""

from bisect import bisect_left
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, NamedTuple, TypedDict

from pyredis.course.events import Selector, find_event, parse_selector, show_selector
from pyredis.course.frames import Check, for_each_node, frame_at, has_node, why_untrue
from pyredis.lab.scenario.tokenizer import parse_time, show_time

if TYPE_CHECKING:
    from pyredis.lab.story.format import Event, Story

CARD_PARTS: Final = (
    "stream",
    "backlog",
    "id",
    "offset",
    "disk",
    "priority",
    "keys",
    "slots",
    "move",
    "pause",
    "suspicion",
    "votes",
    "epoch",
    "timer",
    "lease",
    "log",
    "primary",
    "status",
    "acked",
    "connections",
    "queue",
    "machine",
    "commit",
    "copies",
    "held",
    "progress",
)
"""What a caption can mark on a node's card, as ``NODE.PART``."""
PAGE_PARTS: Final = (
    "commands",
    "partition",
    "slots",
    "history",
    "calls",  # the client history without the checker's verdict
    "timeline",
    "messages",
    "inspector",
)
"""What it can mark elsewhere."""


class Moment(TypedDict):
    """When a caption is shown. With neither an event nor a time, it keeps the previous frame."""

    event: Selector | None  # the first such event after the previous caption
    delay_us: int  # after that event
    time_us: int | None


class Subject(TypedDict):
    """Something that the picture marks."""

    node: str  # "" for one of ``PAGE_PARTS``
    part: str  # "" for a whole card; "link", "entry", or one of the parts above
    item: str  # the other end of a link, the index of an entry, or ""


class CodeRequest(TypedDict):
    """The function to show after a caption."""

    target: str  # "pyredis/FILE.py::NAME"
    node: str  # the server that calls it
    values: list[str]  # expressions from its source


class Caption(TypedDict):
    """A sentence about one frame of a run."""

    moment: Moment
    text: str
    subjects: list[Subject]
    checks: list[Check]
    code: CodeRequest | None


def parse_moment(line: str) -> Moment:
    """Parse ``at TIME``, ``on EVENT [+ DURATION]`` or ``then``. Raises ValueError."""
    moment: Moment = {"event": None, "delay_us": 0, "time_us": None}
    match line.split():
        case ["at", time]:
            moment["time_us"] = parse_time(time)
        case ["on", *event, "+", delay]:
            moment["event"] = parse_selector(" ".join(event))
            moment["delay_us"] = parse_time(delay)
        case ["on", *event]:
            moment["event"] = parse_selector(" ".join(event))
        case ["then"]:
            pass
        case _:
            raise ValueError(f"expected 'on EVENT', 'at TIME' or 'then', found {line!r}")
    return moment


def parse_code(code: str, values: str) -> CodeRequest | None:
    """Parse the words after ``code:`` and ``values:``, if there are any. Raises ValueError."""
    match code.split():
        case [] if not values:
            return None
        case [target, "on", node] if values:
            expressions = [each.strip() for each in values.split(";")]
            return {"target": target, "node": node, "values": expressions}
    raise ValueError("expected both 'code: FILE::NAME on NODE' and 'values: EXPRESSION; ...'")


def parse_subjects(text: str) -> list[Subject]:
    """Parse the words after ``mark:``. Raises ValueError with what was expected."""
    return [_parse_subject(each) for word in text.split() for each in for_each_node(word)]


def _parse_subject(word: str) -> Subject:
    if word in PAGE_PARTS:
        return {"node": "", "part": word, "item": ""}
    source, _, target = word.partition("->")
    if target:
        return {"node": source, "part": "link", "item": target}
    match word.split("."):
        case [node]:
            return {"node": node, "part": "", "item": ""}
        case [node, "entry", index] if index.isdecimal():
            return {"node": node, "part": "entry", "item": index}
        case [node, part] if part in CARD_PARTS:
            return {"node": node, "part": part, "item": ""}
    parts = ", ".join(CARD_PARTS)
    raise ValueError(f"expected a part of a card ({parts}, entry.INDEX), found {word!r}")


class MomentError(Exception):
    """A moment does not occur in the rest of a run."""


class Position(NamedTuple):
    """Where a run has been stopped for a caption."""

    time_us: int = 0
    event: Event | None = None  # the one that the caption is about, if that has this time


def advance(story: Story, position: Position, moment: Moment) -> Position:
    """Return the position of the next caption. Raises MomentError."""
    if selector := moment["event"]:
        event = find_event(story, selector, _next_event_id(story, position))
        if event is None:
            raise MomentError(f"no event '{show_selector(selector)}' follows")
        if not moment["delay_us"]:
            return Position(event["time"], event)
        time_us = event["time"] + moment["delay_us"]
    elif moment["time_us"] is not None:
        time_us = moment["time_us"]
    else:
        return position
    if not position.time_us <= time_us <= story["end"]:
        raise MomentError(f"{show_time(time_us)} is not between the previous caption and the end")
    return Position(time_us)


def _next_event_id(story: Story, position: Position) -> int:
    if position.event is not None:
        return position.event["id"] + 1
    return bisect_left(story["events"], position.time_us, key=lambda event: event["time"])


def check_caption(caption: Caption, story: Story, time_us: int) -> Iterator[str]:
    """Yield each reason why a caption does not fit the frame at a time."""
    frame = frame_at(story, time_us)
    for check in caption["checks"]:
        if reason := why_untrue(check, frame):
            yield reason
    # A named connection, as in "at 1s n1/alice: PING", can have a card too.
    actors = story["actors"]
    for subject in caption["subjects"]:
        other_end = subject["item"] if subject["part"] == "link" else ""
        for name in filter(None, (subject["node"], other_end)):
            if not has_node(frame, name) and name not in actors:
                yield f"there is no node {name} to mark"
