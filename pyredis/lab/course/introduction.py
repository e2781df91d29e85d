"""The introduction with which the page of ``first-failover`` opens: one idea at a time.

Each scene is bound to a time or an event of that run, with the seed 1. A sentence uses only words
that an earlier one has explained. ``tests/lab/test_introduction.py`` checks its facts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

SCENARIO: Final = "first-failover"

# A time in ms, or words of the next event; the nodes and the parts that appear; the sentence
_SCENES: Final[tuple[tuple[int | str, str, str], ...]] = (
    (0, "w1 n1", "Here are a client, w1, and a server, n1, which keeps data in memory."),
    (
        2500,
        "streams",
        "w1 sends ten writes a second, and n1 stores each and acknowledges it with a reply.",
    ),
    (
        3200,
        "n2 n3",
        "n1 is the primary: it sends each write on to two replicas, which keep copies.",
    ),
    (
        4000,
        "s1 s2 s3",
        "Three Sentinels hold no data; they only keep asking the servers if they are alive.",
    ),
    ("kill n1", "", "n1 crashes, after both replicas have received its last write."),
    (
        5700,
        "timers",
        "w1 has to wait, and each Sentinel gives n1 one second in all; the rings run down.",
    ),
    (
        "marked n1 as down",
        "votes",
        "Time is up for s2, which marks n1 SDOWN: down in its own opinion, which may be wrong.",
    ),
    (
        6100,
        "",
        "So the Sentinels compare opinions, and act only if enough of them agree: that number "
        "is the quorum, here 2.",
    ),
    ("reached the quorum", "", "s3 counts two opinions, so it marks n1 ODOWN: down by agreement."),
    (
        "started an election",
        "epochs",
        "Only one Sentinel may choose the next primary, so s3 becomes a candidate in an election, "
        "whose number is called the epoch.",
    ),
    (
        6150,
        "",
        "Each Sentinel has one vote in an epoch, so at most one candidate can get a majority.",
    ),
    (
        "became the leader",
        "",
        "s3 has a majority of the votes, which makes it the leader of epoch 1.",
    ),
    (6500, "", "The leader has told the replica n3 to become the primary."),
    (
        7400,
        "",
        "s3 announces n3 as the choice of epoch 1, and the others accept that, since n1 dates "
        "from the older epoch 0.",
    ),
    (
        9000,
        "",
        "After 2.4 seconds without service, w1 has learned of n3 from a Sentinel, and writes "
        "again: the orange cells.",
    ),
    (
        "",
        "",
        "No acknowledged write was lost, because n3 had a copy of all blue cells before n1 "
        "crashed.",
    ),
    (
        "",
        "",
        "That was not certain: a primary acknowledges a write before the replicas have it, so a"
        " crash can lose the last ones.",
    ),
    (
        27000,
        "",
        "n1 is back, and the Sentinels have made it a replica. All this is called a failover.",
    ),
)


def add_introduction(story: Story) -> None:
    """Add the scenes to the story of ``SCENARIO``. An empty cue stays at the last moment."""
    names = {node["name"] for node in story["nodes"]}
    story["introduction"] = []
    time_us, event_id = 0, None
    for cue, additions, text in _SCENES:
        if isinstance(cue, int):
            time_us, event_id = cue * US_PER_MS, None
        elif cue:
            later = (each for each in story["events"] if each["time"] >= time_us)
            event = next(each for each in later if each["type"] != "why" and cue in each["text"])
            time_us, event_id = event["time"], event["id"]
        story["introduction"].append(
            {
                "time": time_us,
                "event": event_id,
                "nodes": [each for each in additions.split() if each in names],
                "parts": [each for each in additions.split() if each not in names],
                "text": text,
            }
        )
