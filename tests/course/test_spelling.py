"""Scenarios, predictions and exercises accept the same spellings of what a student types."""

import random
import re
from decimal import Decimal

import pytest

from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import find_exercise
from pyredis.course.library import installed
from pyredis.lab.quantities import AmbiguousError, read_answer
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.web.editing import extend

GROUP = """nodes n1 n2 n3
sentinels s1
monitor mymaster n1 quorum 1
load w1 to n1
"""
SPELLINGS_OF_2500_MS = ["2,5s", "2.5 s", "2,5 S", "2500 MS", "2.5\u00a0seconds", "2,50 Sec"]


@pytest.mark.parametrize(
    ("typed", "unit", "number"),
    [
        *((typed, "", 0) for typed in ("never", "0 times", "None.", "no writes", "Zero")),
        ("twice", "", 2),
        ("two seconds", "s", 2),
        ("never", "s", None),
        ("no idea", "", None),
    ],
)
def test_a_small_number_can_be_a_word(typed: str, unit: str, number: int | None) -> None:
    assert read_answer(typed, unit, "How often are writes lost?") == number


def read(line: str) -> str:
    return render(parse_scenario(GROUP + line))


@pytest.mark.parametrize(
    ("typed", "plain"),
    [
        ("Set Down-After 6 s", "set down-after 6s"),
        ("config n1: repl-backlog-size 64 kB", "config n1: repl-backlog-size 65536"),
        ("Config N1:Repl-Backlog-Size 62,5KB", "config n1: repl-backlog-size 64000"),
        ("config * : min-replicas-max-lag 2 seconds", "config *: min-replicas-max-lag 2"),
        ("set cluster-node-timeout 1,5 s", "set cluster-node-timeout 1500"),
        ("Load w2 To N1 Rate 2,5 WAIT 2 200 ms", "load w2 to n1 rate 2.5 wait 2 200ms"),
        ("AT 3,9 S Release n1->n3", "at 3900ms release n1 -> n3"),
        ("at 1s delay {N1, n2}→n3 1 Second", "at 1s delay {n1,n2} -> n3 1s"),
        ("at 5s N1:replicaof N2", "at 5s n1: replicaof n2"),
        ("at 5s Primary : GET a:b", "at 5s primary: GET a:b"),
        ("at 5s Kill Primary Of MyMaster", "at 5s kill primary"),
        ("at 1s clock n1 -1,5 min", "at 1s clock n1 -90s"),
        ("Network Delay 1 ms..2,5 ms", "network delay 1ms..2500us"),
        ("network loss 0,5 %", "network loss 0.5%"),
        ("at 1s throttle n1 to n2 1,5 MB", "at 1s throttle n1 -> n2 1536kb"),
        ("Expect Outage < 2 s", "expect outage < 2s"),
    ],
)
def test_a_scenario_reads_what_people_type(typed: str, plain: str) -> None:
    assert read(typed) == read(plain)


@pytest.mark.parametrize(
    "line",
    ["at 1s n1: SET Key 2,5 S -> Label", "config n1: requirepass 2,5s", "title Two A->B: 5 S"],
)
def test_data_stays_as_it_is(line: str) -> None:
    assert line in read(line)


def test_the_sandbox_extends_an_end_in_any_spelling() -> None:
    assert extend("nodes a\nEnd 2,5 Seconds  # soon\n") == "nodes a\nend 12.5s  # soon\n"


def test_names_that_differ_only_in_capitals_stay_apart() -> None:
    steps = parse_scenario("nodes a A\nat 1s kill A\nat 2s kill a").steps
    assert [str(step.action) for step in steps] == ["kill A", "kill a"]


@pytest.mark.parametrize("line", ["set down-after 1,500 s", "set repl-backlog-size 1,500kb"])
def test_a_comma_that_could_separate_thousands_is_refused(line: str) -> None:
    with pytest.raises(ScenarioError, match=r"line 5: expected 1500 or 1\.5, since the comma"):
        read(line)


def test_the_scenarios_of_all_lessons_survive_other_spellings() -> None:
    rng = random.Random(1)

    def respelled(line: str) -> str:
        head, colon, command = line.partition(":")
        head = re.sub(r"\b(\d+)(ms|s)\b", rng.choice([r"\1 \2", r"\1,0\2"]), head)
        if head.startswith(("at ", "every ", "config ", "set ", "end ")) and "/" not in head:
            head = rng.choice([str.upper, str.title])(head).replace(" -> ", "->")
        return head + colon + command

    for lesson in installed("lesson"):
        for experiment in lesson["experiments"].values():
            typed = "\n".join(map(respelled, experiment["text"].splitlines()))
            assert typed.strip() != experiment["text"].strip()
            assert parse_scenario(typed) == parse_scenario(experiment["text"]), typed


@pytest.mark.parametrize("time", SPELLINGS_OF_2500_MS)
def test_a_time_means_the_same_everywhere(time: str) -> None:
    assert read(f"set down-after {time}") == read("set down-after 2500ms")
    assert read_answer(time, "s", "How long?") == Decimal("2.5")
    attack = grade(find_exercise("attack-restart"), f"at {time} kill n1")
    assert "expected a time from 4s" in attack["message"]


@pytest.mark.parametrize("text", ["3e", "-1", "a few", "1 2", "3 seconds", "", "4 apples", "1e3"])
def test_an_unclear_count_is_not_guessed(text: str) -> None:
    assert read_answer(text, "", "How many writes are lost in two seconds?") is None


def test_a_count_may_repeat_its_noun() -> None:
    assert read_answer(" 40 Writes. ", "", "How many writes are lost?") == 40
    with pytest.raises(AmbiguousError):
        read_answer("1,500", "", "How many?")
