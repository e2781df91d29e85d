"""The introduction with which the page of ``first-failover`` opens: one idea at a time.

Each scene is bound to a time or an event of that run, with the seed 1. A sentence uses only words
that an earlier one has explained. ``tests/lab/test_introduction.py`` checks its facts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.story.format import Event, Story

SCENARIO: Final = "first-failover"


class _Scene(NamedTuple):
    """A sentence and its moment. Without a time or an event, it stays at the last moment."""

    text: str
    at_ms: int | None = None
    at_event: str = ""  # words from the sentence of the next such event
    nodes: str = ""  # those that appear on the stage, separated by spaces
    parts: str = ""  # likewise the parts of the picture


_SCENES: Final = (
    _Scene(
        "Here are a client, w1, and a server, n1, which keeps data in memory.",
        at_ms=0,
        nodes="w1 n1",
    ),
    _Scene(
        "w1 sends ten writes a second, and n1 stores each and acknowledges it with a reply.",
        at_ms=2500,
        parts="streams",
    ),
    _Scene(
        "n1 is the primary: it sends each write on to two replicas, which keep copies.",
        at_ms=3200,
        nodes="n2 n3",
    ),
    _Scene(
        "Three Sentinels hold no data; they only keep asking the servers if they are alive.",
        at_ms=4000,
        nodes="s1 s2 s3",
    ),
    _Scene("n1 crashes, after both replicas have received its last write.", at_event="kill n1"),
    _Scene(
        "w1 has to wait, and each Sentinel gives n1 one second in all; the rings run down.",
        at_ms=5700,
        parts="timers",
    ),
    _Scene(
        "Time is up for s2, which marks n1 SDOWN: down in its own opinion, which may be wrong.",
        at_event="marked n1 as down",
        parts="votes",
    ),
    _Scene(
        "So the Sentinels compare opinions, and act only if enough of them agree: that number is "
        "the quorum, here 2.",
        at_ms=6100,
    ),
    _Scene(
        "s3 counts two opinions, so it marks n1 ODOWN: down by agreement.",
        at_event="reached the quorum",
    ),
    _Scene(
        "Only one Sentinel may choose the next primary, so s3 becomes a candidate in an election,"
        " whose number is called the epoch.",
        at_event="started an election",
        parts="epochs",
    ),
    _Scene(
        "Each Sentinel has one vote in an epoch, so at most one candidate can get a majority.",
        at_ms=6150,
    ),
    _Scene(
        "s3 has a majority of the votes, which makes it the leader of epoch 1.",
        at_event="became the leader",
    ),
    _Scene("The leader has told the replica n3 to become the primary.", at_ms=6500),
    _Scene(
        "s3 announces n3 as the choice of epoch 1, and the others accept that, since n1 dates "
        "from the older epoch 0.",
        at_ms=7400,
    ),
    _Scene(
        "After 2.4 seconds without service, w1 has learned of n3 from a Sentinel, and writes "
        "again: the orange cells.",
        at_ms=9000,
    ),
    _Scene(
        "No acknowledged write was lost, because n3 had a copy of all blue cells before n1 crashed."
    ),
    _Scene(
        "That was not certain: a primary acknowledges a write before the replicas have it, so a "
        "crash can lose the last ones."
    ),
    _Scene(
        "n1 is back, and the Sentinels have made it a replica. All this is called a failover.",
        at_ms=27000,
    ),
)


def add_introduction(story: Story) -> None:
    """Add the scenes to the story of ``SCENARIO``."""
    story["introduction"] = []
    time_us = 0
    event_id = None
    for scene in _SCENES:
        if scene.at_ms is not None:
            time_us = scene.at_ms * US_PER_MS
            event_id = None
        elif scene.at_event:
            event = _next_event(story, time_us, scene.at_event)
            time_us = event["time"]
            event_id = event["id"]
        story["introduction"].append(
            {
                "time": time_us,
                "event": event_id,
                "nodes": scene.nodes.split(),
                "parts": scene.parts.split(),
                "text": scene.text,
            }
        )


def _next_event(story: Story, from_us: int, words: str) -> Event:
    later = (event for event in story["events"] if event["time"] >= from_us)
    return next(event for event in later if event["type"] != "why" and words in event["text"])
