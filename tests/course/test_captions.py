"""A caption finds its typed event, and its checks see the frame that the student sees."""

import pytest

from pyredis.course.captions import Position, advance, check_caption, parse_moment
from pyredis.course.events import find_event, parse_selector
from pyredis.course.experiments import run_experiment
from pyredis.course.frames import Frame, frame_at, parse_checks, why_untrue
from pyredis.course.library import find
from pyredis.course.listing import list_events
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.tokenizer import parse_time
from pyredis.lab.story.format import Story
from pyredis.lab.story.recorder import record

LOSS = """nodes n1 n10
config n10: replicaof {n1}
config *: repl-diskless-sync-delay 0
load w1 to n1 rate 10 from 450ms
at 900ms n1: SET color red -> write
at 1s partition n1 -> n10
at 1500ms kill n1
at 1600ms n10: REPLICAOF NO ONE
at 1700ms pause n10
end 3s
"""


@pytest.fixture(scope="module")
def story() -> Story:
    return record(parse_scenario(LOSS), 1).story


def problems(checks: str, frame: Frame) -> list[str]:
    return [reason for check in parse_checks(checks) if (reason := why_untrue(check, frame))]


@pytest.mark.parametrize(
    ("whole", "part"),
    [
        ("step pause n10", "step pause n1"),
        ("message PSYNC node=n10", "message PSYNC node=n1"),
        ("message FULLRESYNC", "message FULL"),
        ("step n10: REPLICAOF", "step REPLICAOF"),
        ("reply write", "message write"),
    ],
)
def test_an_event_is_not_found_by_a_part_of_its_description(
    story: Story, whole: str, part: str
) -> None:
    assert find_event(story, parse_selector(whole)) is not None
    assert find_event(story, parse_selector(part)) is None


def test_the_same_moment_twice_finds_successive_events_even_at_one_time(story: Story) -> None:
    moment = parse_moment("on process up")
    first = advance(story, Position(), moment)
    second = advance(story, first, moment)
    assert first.time_us == second.time_us
    assert [each.event["node"] for each in (first, second)] == ["n1", "n10"]


@pytest.mark.parametrize(
    ("check", "false_at", "true_at"),
    [
        ("n1.role == down", "1499ms", "1500ms"),
        ("n10.role in primary|paused", "1500ms", "1700ms"),
        ("n10.primary != n1", "1500ms", "1600ms"),
        ("{n1,n10}.key.color == red", "900ms", "1s"),
        ("reply.write == OK", "899ms", "900ms"),
        ("n1.cut_off contains n10", "999ms", "1s"),
        ("n1.cut_off lacks n10", "1s", "999ms"),
        ("n1.cut_off.count == 1", "999ms", "1s"),
        ("n10.writes < n1.writes", "1s", "1500ms"),
        ("n10.missing == 5", "1s", "1500ms"),
        ("w1.acked == 10", "1s", "1500ms"),
        ("w1.waits == yes", "1s", "2s"),
    ],
)
def test_a_check_follows_the_run(story: Story, check: str, false_at: str, true_at: str) -> None:
    assert problems(check, frame_at(story, parse_time(false_at))) != []
    assert problems(check, frame_at(story, parse_time(true_at))) == []


@pytest.mark.parametrize(
    ("check", "problem"),
    [
        ("n1.cut_off contains n1", "expected n1.cut_off contains n1, found n10"),
        ("n1.epoch < 1", "expected n1.epoch < 1, found none"),
        ("n2.role != primary", "there is no node n2"),
    ],
)
def test_a_check_does_not_hold_by_accident(story: Story, check: str, problem: str) -> None:
    assert problems(check, frame_at(story, story["end"])) == [problem]


def test_the_listing_of_a_run_can_be_copied_into_captions(story: Story) -> None:
    position = Position()
    for line in list_events(story):
        _, is_check, checks = line.partition("check: ")
        if is_check:
            assert problems(checks, frame_at(story, position.time_us)) == []
        else:
            position = advance(story, position, parse_moment(line.partition(" s  ")[2]))
    assert position.time_us == parse_time("1700ms")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("lesson", "name"),
    [
        ("quorum", "crash"),
        ("epochs", "absent"),
        ("split-brain", "split"),
        ("split-brain", "lease"),
        ("split-brain", "strict"),
        ("split-brain", "balanced"),
        ("linearizability", "lost"),
        ("linearizability", "deposed"),
        ("locks", "failover"),
    ],
)
def test_a_caption_on_a_promotion_fails_while_that_is_only_ordered(lesson: str, name: str) -> None:
    document = find("lesson", lesson)
    watches = [block for block in document["blocks"] if block["type"] == "watch"]
    captions = [
        each for block in watches if block["experiment"] == name for each in block["captions"]
    ]
    on_events = (each for each in captions if each["moment"]["event"])
    (caption,) = (e for e in on_events if e["moment"]["event"]["name"] == ["ReplicaPromoted"])
    story = run_experiment(document, name)["story"]
    order = find_event(story, parse_selector("decision FailoverStateChanged new=WAIT_PROMOTION"))
    reasons = list(check_caption(caption, story, order["time"]))
    assert "expected n3.role == primary, found replica" in reasons
