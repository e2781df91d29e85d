"""The events and facts of a run in the syntax of captions, for the author of a lesson."""

from collections.abc import Iterator
from itertools import groupby
from typing import TYPE_CHECKING, Final

from pyredis.course.events import selector_of, show_selector, show_value
from pyredis.course.frames import Frame, frame_at
from pyredis.lab.checks.losses import seconds

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

_UNLISTED: Final = ("time", ".count", ".status", ".log", ".deadline.since", ".deadline.at")
"""The endings of facts that follow from others, or that change with every heartbeat."""


def list_events(story: Story) -> Iterator[str]:
    """Yield a line for each event, and after those of one time, the facts that have changed."""
    previous: Frame = {}
    for time_us, events in groupby(story["events"], key=lambda event: event["time"]):
        selectors = [each for event in events if (each := selector_of(story, event))]
        if not selectors:
            continue
        for selector in selectors:
            yield f"{seconds(time_us):>9}  on {show_selector(selector)}"
        frame = frame_at(story, time_us)
        if changes := "; ".join(_changes(previous, frame)):
            yield f"{'':9}    check: {changes}"
        previous = frame


def _changes(previous: Frame, frame: Frame) -> Iterator[str]:
    for fact in frame | previous:
        value = frame.get(fact)
        if fact.endswith(_UNLISTED) or isinstance(value, dict):
            continue
        if show_value(value) != show_value(previous.get(fact)):
            yield f"{fact} == {show_value(value)}"
