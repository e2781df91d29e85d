"""The introduction with which the page of ``first-failover`` opens: one idea at a time.

Each scene is bound to a time or an event of that run, with the seed 1. A sentence uses only words
that an earlier one has explained. ``tests/course/test_introduction.py`` checks its facts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.course.captions import Position, advance, parse_moment

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

SCENARIO: Final = "first-failover"


class _Scene(NamedTuple):
    """A sentence and its moment."""

    text: str
    moment: str = "then"  # as in a caption
    nodes: str = ""  # those that appear on the stage, separated by spaces
    parts: str = ""  # likewise the parts of the picture


_SCENES: Final = (
    _Scene(
        "Here are a client, w1, and a server, n1, which keeps data in memory.",
        moment="at 0ms",
        nodes="w1 n1",
    ),
    _Scene(
        "w1 sends ten writes a second, and n1 stores each and acknowledges it with a reply.",
        moment="at 2500ms",
        parts="streams",
    ),
    _Scene(
        "n1 is the primary: it sends each write on to two replicas, which keep copies.",
        moment="at 3200ms",
        nodes="n2 n3",
    ),
    _Scene(
        "Three Sentinels hold no data; they only keep asking the servers if they are alive.",
        moment="at 4000ms",
        nodes="s1 s2 s3",
    ),
    _Scene(
        "n1 crashes, after both replicas have received its last write.", moment="on step kill n1"
    ),
    _Scene(
        "w1 has to wait, and each Sentinel gives n1 one second in all; the rings run down.",
        moment="at 5700ms",
        parts="timers",
    ),
    _Scene(
        "Time is up for s3, which marks n1 SDOWN: down in its own opinion, which may be wrong.",
        moment="on decision MarkedSdown member=n1",
        parts="votes",
    ),
    _Scene(
        "So the Sentinels compare opinions, and act only if enough of them agree: that number is "
        "the quorum, here 2.",
        moment="at 6050ms",
    ),
    _Scene(
        "s2 counts two opinions, so it marks n1 ODOWN: down by agreement.",
        moment="on decision MarkedOdown",
    ),
    _Scene(
        "Only one Sentinel may choose the next primary, so s2 becomes a candidate in an election,"
        " whose number is called the epoch.",
        moment="on decision ElectionStarted",
        parts="epochs",
    ),
    _Scene(
        "Each Sentinel has one vote in an epoch, so at most one candidate can get a majority.",
        moment="at 6150ms",
    ),
    _Scene(
        "s2 has a majority of the votes, which makes it the leader of epoch 1.",
        moment="on decision Elected",
    ),
    _Scene("The leader has told the replica n3 to become the primary.", moment="at 6500ms"),
    _Scene(
        "s2 announces n3 as the choice of epoch 1, and the others accept that, since n1 dates "
        "from the older epoch 0.",
        moment="at 7400ms",
    ),
    _Scene(
        "After 2.4 seconds without service, w1 has learned of n3 from a Sentinel, and writes "
        "again: the orange cells.",
        moment="at 9000ms",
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
        moment="at 27000ms",
    ),
)


def add_introduction(story: Story) -> None:
    """Add the scenes to the story of ``SCENARIO``."""
    story["introduction"] = []
    position = Position()
    for scene in _SCENES:
        position = advance(story, position, parse_moment(scene.moment))
        story["introduction"].append(
            {
                "time": position.time_us,
                "event": position.event["id"] if position.event else None,
                "nodes": scene.nodes.split(),
                "parts": scene.parts.split(),
                "text": scene.text,
            }
        )
