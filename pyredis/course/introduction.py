"""The introduction with which the page of ``first-failover`` opens: one idea at a time.

Each scene is bound to a time or an event of that run, with the seed 1. A sentence uses only words
that an earlier one has explained. A changed server may run differently, so the sentences are
checked against the run, which gets all of them or none.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.course.captions import MomentError, Position, advance, parse_moment
from pyredis.course.frames import frame_at, parse_checks, why_untrue
from pyredis.lab.glossary import marked_terms, without_marks
from pyredis.lab.story.queries import length_us

if TYPE_CHECKING:
    from pyredis.lab.story.format import Story

SCENARIO: Final = "first-failover"
_OUTAGE_US: Final = 2_400_000


class _Scene(NamedTuple):
    """A sentence and its moment."""

    text: str
    moment: str = "then"  # as in a caption
    nodes: str = ""  # those that appear on the stage, separated by spaces
    parts: str = ""  # likewise the parts of the picture
    checks: str = ""  # as in a caption


_SCENES: Final = (
    _Scene(
        "Here are a [client](term:client), w1, and a server, n1, which keeps data in memory.",
        moment="at 0ms",
        nodes="w1 n1",
    ),
    _Scene(
        "w1 sends ten [writes](term:write) a second, and n1 stores each and "
        "[acknowledges](term:acknowledged) it with a reply.",
        moment="at 2500ms",
        checks="w1.server == n1; w1.waits == no",
        parts="streams",
    ),
    _Scene(
        "n1 is the [primary](term:primary): it sends each write on to two "
        "[replicas](term:replica), which keep copies.",
        moment="at 3200ms",
        checks="n1.role == primary; {n2,n3}.primary == n1",
        nodes="n2 n3",
    ),
    _Scene(
        "Three [Sentinels](term:sentinel) hold no data; they only keep asking the servers "
        "if they are alive.",
        moment="at 4000ms",
        nodes="s1 s2 s3",
    ),
    _Scene(
        "n1 crashes, after both replicas have received its last write.",
        moment="on step kill n1",
        checks="{n2,n3}.writes == n1.writes",
    ),
    _Scene(
        "w1 has to wait, and each Sentinel gives n1 one second in all; the rings run down.",
        moment="at 5700ms",
        checks="w1.waits == yes; {s1,s2,s3}.suspects == none",
        parts="timers",
    ),
    _Scene(
        "Time is up for s3, which marks n1 [SDOWN](term:sdown): down in its own opinion, "
        "which may be wrong.",
        moment="on decision MarkedSdown member=n1",
        checks="s3.suspects == n1; {s1,s2}.suspects == none",
        parts="votes",
    ),
    _Scene(
        "So the Sentinels compare opinions, and act only if enough of them agree: that number is "
        "the [quorum](term:quorum), here 2.",
        moment="at 6050ms",
        checks="{s1,s2,s3}.failed == none",
    ),
    _Scene(
        "s2 counts two opinions, so it marks n1 [ODOWN](term:odown): down by agreement.",
        moment="on decision MarkedOdown",
        checks="s2.failed == n1; s2.reports.count == 2; s2.reports.needed == 2",
    ),
    _Scene(
        "Only one Sentinel may choose the next primary, so s2 becomes a "
        "[candidate](term:candidate) in an election,"
        " whose number is called the [epoch](term:epoch).",
        moment="on decision ElectionStarted",
        checks="s2.ballot.epoch == 1",
        parts="epochs",
    ),
    _Scene(
        "Each Sentinel has one vote in an epoch, so at most one candidate can get a "
        "[majority](term:majority).",
        moment="at 6150ms",
        checks="{s1,s2,s3}.vote == s2",
    ),
    _Scene(
        "s2 has a majority of the votes, which makes it the "
        "[leader](term:leader-of-a-failover) of epoch 1.",
        moment="on decision Elected",
        checks="s2.epoch == 1; {s1,s2,s3}.vote == s2",
    ),
    _Scene(
        "The leader has told the replica n3 to become the primary.",
        moment="at 6500ms",
        checks="n3.role == primary; n2.role == replica",
    ),
    _Scene(
        "s2 announces n3 as the choice of epoch 1, and the others accept that, since n1 dates "
        "from the older epoch 0.",
        moment="at 7400ms",
        checks="{s1,s2,s3}.primary == n3; {s1,s2,s3}.epoch == 1",
    ),
    _Scene(
        "After 2.4 seconds without service, w1 has learned of n3 from a Sentinel, and writes "
        "again: the orange cells.",
        moment="at 9000ms",
        checks="w1.server == n3; w1.waits == no",
    ),
    _Scene(
        "No [acknowledged](term:acknowledged) write was lost, because n3 had a copy of "
        "all blue cells before n1 crashed."
    ),
    _Scene(
        "That was not certain: a primary acknowledges a write before the replicas have it, so a "
        "crash can lose the last ones."
    ),
    _Scene(
        "n1 is back, and the Sentinels have made it a replica. All this is called a "
        "[failover](term:failover).",
        moment="at 27000ms",
        checks="n1.role == replica; n1.primary == n3",
    ),
)


def add_introduction(story: Story) -> None:
    """Add the scenes to the story of ``SCENARIO``, unless one of them is not true of it."""
    outages_us = [round(length_us(outage), -5) for outage in story["outages"]]
    if not story["passed"] or story["losses"] or outages_us != [_OUTAGE_US]:
        return
    positions = list(_true_positions(story))
    if len(positions) < len(_SCENES):
        return
    story["introduction"] = []
    for scene, position in zip(_SCENES, positions, strict=True):
        story["introduction"].append(
            {
                "time": position.time_us,
                "event": position.event["id"] if position.event else None,
                "nodes": scene.nodes.split(),
                "parts": scene.parts.split(),
                "text": without_marks(scene.text),
                "terms": marked_terms(scene.text),
            }
        )


def _true_positions(story: Story) -> Iterator[Position]:
    """Yield the position of each scene, and stop at the first scene that does not fit the run."""
    position = Position()
    for scene in _SCENES:
        try:
            position = advance(story, position, parse_moment(scene.moment))
        except MomentError:
            return
        if scene.checks:
            frame = frame_at(story, position.time_us)
            if any(why_untrue(check, frame) for check in parse_checks(scene.checks)):
                return
        yield position
