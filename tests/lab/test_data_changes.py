"""The events that say what a start or a full sync has done to a server's data."""

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.format import Event, Story, dumps, loads
from pyredis.lab.story.queries import states_at
from pyredis.lab.story.recorder import record
from tests.lab.samples import PAIR

TEN_WRITES = "load w1 to a rate 5 until 3s\n"
OURS = "set defaults pyredis\n"
NO_SNAPSHOT = "it had not saved a snapshot yet"
CRASH = "at 4s kill a\nat 4500ms start a\n"


def run(lines: str) -> Story:
    return loads(dumps(record(parse_scenario(PAIR + lines), 1).story))


def data_changes(story: Story) -> list[Event]:
    return [each for each in story["events"] if each["type"] == "data"]


@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (
            TEN_WRITES + CRASH,
            [
                f"a came back empty, without its 10 acknowledged writes: {NO_SNAPSHOT}",
                "b replaced its data with that of a, which is empty, and so erased its 10 "
                "acknowledged writes",
            ],
        ),
        (
            f"{TEN_WRITES}at 2100ms a: SAVE\n{CRASH}",
            [
                "a came back without 5 of its 10 acknowledged writes: its last snapshot was too "
                "old",
                "b replaced its data with that of a, and so erased 5 of its 10 acknowledged writes",
            ],
        ),
        (
            f"at 2s a: SET k v\n{CRASH}",
            [
                f"a came back empty, without its 1 key: {NO_SNAPSHOT}",
                "b replaced its data with that of a, which is empty, and so erased its 1 key",
            ],
        ),
        (f"{TEN_WRITES}at 4s restart a", []),
        (f"{TEN_WRITES}set appendonly yes\n{CRASH}", []),
        (f"{TEN_WRITES}at 4s a: FLUSHALL", []),
        (f"{TEN_WRITES}{OURS}at 4s restart a", []),
        (
            f"{TEN_WRITES}{OURS}{CRASH}",
            [
                "a replayed its journal, the writes since its last snapshot, and has 10 "
                "acknowledged writes"
            ],
        ),
        (
            f'{TEN_WRITES}{OURS}set save ""\n{CRASH}',
            [
                "a came back empty, without its 10 acknowledged writes: it saves nothing to disk",
                "a took its data back from b, and has 10 acknowledged writes",
            ],
        ),
        (
            f"{TEN_WRITES}{OURS}at 1900ms b: REPLICAOF NO ONE\nat 4s a: REPLICAOF b",
            [
                "a put a copy of its old data into the folder kept/, which no client reads",
                "a replaced its data with that of b, and so erased 6 of its 10 acknowledged writes",
            ],
        ),
    ],
)
def test_losses_and_recoveries_are_told(lines: str, expected: list[str]) -> None:
    assert [event["text"] for event in data_changes(run(lines))] == expected


def test_the_state_at_an_erasure_shows_its_result() -> None:
    story = run(TEN_WRITES + CRASH)
    for event, cause in zip(
        data_changes(story), ("a started", "a began a full sync of b"), strict=True
    ):
        assert event["major"]
        assert story["events"][event["cause"] or 0]["text"].startswith(cause)
        assert states_at(story, event["time"] - 1)[event["node"]]["writes"] == {"w1": [[0, 9]]}
        assert states_at(story, event["time"])[event["node"]]["writes"] == {}
