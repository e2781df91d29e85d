"""The exercises whose answers are settings or steps, graded with generated answers.

What is right comes from each task's words, not from its scenarios. Between a right and a wrong
range lie the values whose result depends on the timing of a run.
"""

from collections.abc import Iterator

import pytest

from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import all_exercises, find_exercise
from pyredis.course.sweep import expand

SPLIT = "partition {n1,s1,s2,n2} from {s3,s4,s5,n3}"
RIGHT = {
    # Only an AOF survives a crash, and only everysec neither waits for the disk nor trusts it.
    "configure-durability": ["appendonly yes; appendfsync everysec"],
    # Two opinions of two living Sentinels; longer than a stall, and time left for the failover
    "configure-failover": ["quorum 2; down-after [1.7|2|2.5]s"],
    # One of two replicas; a stall and the second between reports fit, and 5 s less two do.
    "configure-split-brain": ["min-replicas-to-write 1; min-replicas-max-lag [3|4]"],
    # The primary is back before the Sentinels notice, whenever that happens.
    "attack-restart": [
        "at 4s kill n1; at 4.[1|5|8]s start n1",
        "at 7s kill n1; at 7.5s start n1",
        "at 9.5s kill n1; at [9.9|10]s start n1",
    ],
    # Each side has a quorum, and neither reaches the primary.
    "attack-two-leaders": [
        f"at {time}s {SPLIT}; at {time}s kill n1" for time in ("3", "4", "5", "6.5", "7")
    ],
    # One replica is behind when the primary fails.
    "attack-stale-replica": [
        f"at 3s partition n1 from [n2|n3]; at {time}s kill n1" for time in ("4", "6", "7.9")
    ],
}
WRONG = {
    "configure-durability": [
        "appendonly no; appendfsync [no|everysec|always]",
        "appendonly yes; appendfsync [no|always]",
    ],
    "configure-failover": ["quorum [1|3|4]; down-after 2s", "quorum 2; down-after [0.5|1.2|5|30]s"],
    "configure-split-brain": [
        "min-replicas-to-write [0|2|3]; min-replicas-max-lag 3",
        "min-replicas-to-write 1; min-replicas-max-lag [0|1|6|10]",
    ],
    "attack-restart": [
        "at 4s kill n1; at [7|8|10]s start n1",
        "at 4s kill [n1|n2]",
        "at 4s kill n2; at 4.5s start n2",
        "at 4s pause n1; at [4.5|8]s resume n1",
    ],
    "attack-two-leaders": [f"at 3s {SPLIT}", "at [3|7]s kill n1", "at 3s pause n1; at 3s kill s1"],
    "attack-stale-replica": ["at [3|8]s kill n1", "at 3s kill n2; at 5s kill n1", "at 3s pause n1"],
}


def answers(templates: dict[str, list[str]]) -> Iterator[tuple[str, str]]:
    for name, each in templates.items():
        yield from ((name, answer) for template in each for answer in expand(template))


def passes(name: str, answer: str) -> bool:
    result = grade(find_exercise(name), answer.replace("; ", "\n"))
    assert result["graded"], result["message"]
    return result["passed"]


def test_all_settings_and_attacks_are_swept() -> None:
    names = {each.name for each in all_exercises() if each.kind in ("configure", "attack")}
    assert set(RIGHT) == set(WRONG) == names


@pytest.mark.slow
@pytest.mark.parametrize(("name", "answer"), [*answers(RIGHT)])
def test_what_the_words_allow_passes(name: str, answer: str) -> None:
    assert passes(name, answer)


@pytest.mark.slow
@pytest.mark.parametrize(("name", "answer"), [*answers(WRONG)])
def test_what_the_words_forbid_fails(name: str, answer: str) -> None:
    assert not passes(name, answer)
