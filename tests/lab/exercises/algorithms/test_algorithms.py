"""The graders of algorithms accept the model solutions, and explain the wrong ones."""

from __future__ import annotations

import json
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from pyredis.lab.exercises.grading import grade
from pyredis.lab.exercises.isolation import Limits, isolated
from pyredis.lab.exercises.library import find_exercise
from pyredis.lab.story import format as story_format
from tests.lab.exercises.algorithms.mistakes import MISTAKES, RAFT, SOLUTIONS
from tests.soak.algorithms import first_failure

WRONG = [(name, title) for name, mistakes in MISTAKES.items() for title in mistakes]
LEVELS = [("own-raft", n) for n in range(1, 5)] + [("own-failover", n) for n in range(1, 6)]


def one_level(name: str, number: int, runs: int) -> Any:
    exercise: Any = find_exercise(name)
    return replace(exercise, level=(replace(exercise.level[number - 1], runs=runs),))


@pytest.mark.sample(1)
@pytest.mark.parametrize(("name", "level"), LEVELS)
def test_the_model_passes(name: str, level: int) -> None:
    assert first_failure(name, SOLUTIONS[name], level, range(1, 4)) == ""


@pytest.mark.sample(2)
@pytest.mark.parametrize(("name", "title"), WRONG)
def test_a_mistake_fails_its_level(name: str, title: str) -> None:
    mistake = MISTAKES[name][title]
    problem = first_failure(name, mistake.applied_to(SOLUTIONS[name]), mistake.level, "")
    assert problem
    assert "fails:" not in problem, "the wrong solution must not merely raise an exception"


@pytest.mark.parametrize("name", SOLUTIONS)
def test_the_template_fails_at_its_own_line(name: str) -> None:
    exercise = one_level(name, 1, runs=1)
    message = grade(exercise, exercise.template(), explain=False)["message"]
    assert f"{name}.py, line " in message
    assert "not written yet" in message


@pytest.mark.slow
@pytest.mark.parametrize("name", SOLUTIONS)
def test_the_model_passes_in_a_confined_process(name: str) -> None:
    load = partial(isolated, limits=Limits())
    result = grade(one_level(name, 3, runs=1), SOLUTIONS[name], load=load)
    assert result["passed"], result["message"]
    assert name == "own-raft" or "; Sentinel: outage " in result["checks"][0]["note"]


@pytest.mark.slow
def test_a_failure_is_shrunk_and_drawn_with_what_was_printed_and_without_the_solution() -> None:
    source = RAFT["a late request truncates the log"].applied_to(SOLUTIONS["own-raft"])
    source = source.replace("self.role = Role.LEADER", "self.role = Role.LEADER; print('I lead')")
    result = grade(one_level("own-raft", 4, runs=5), source)
    (story,) = result["stories"]
    assert story_format.loads(story_format.dumps(story)) == json.loads(json.dumps(story))
    assert sum(each["type"] == "fault" for each in story["events"]) <= 8
    assert any(line.endswith("printed: I lead") for line in result["last_calls"])
    assert (story["sources"], story["conditions"]) == ({}, [])


@pytest.mark.slow
def test_the_run_of_a_wrong_monitor_is_shrunk() -> None:
    mistake = MISTAKES["own-failover"]["it leaves a primary that returns alone"]
    source = mistake.applied_to(SOLUTIONS["own-failover"])
    problem = first_failure("own-failover", source, 1, [3], explains=True)
    assert problem.startswith('run 1, 2 steps: Some of the faults of "Two primaries crash in turn"')


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (
            "return RequestVoteReply(self.current_term, vote_granted=True)",
            "return 1",
            "must return",
        ),
        (
            "self.send(peer, request)\n        self.count",
            "self.send(7, request)\n        self.count",
            "peers",
        ),
        ("self.role = Role.CANDIDATE", "self.role = 'boss'", "wrong type"),
        ("self.role = Role.LEADER", "self.election_deadline_ms = float('inf')", "infinity"),
        ("self.me, self.log.last_index", "self.me, None", "wrong type"),
        ("        self.votes = set()\n", "        while True: pass\n", "endless loop"),
    ],
)
def test_a_slip_in_a_raft_gets_a_plain_message(old: str, new: str, expected: str) -> None:
    assert expected in first_failure("own-raft", SOLUTIONS["own-raft"].replace(old, new), 1, [1])


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("await lab.send(lab.servers[0], 'SETBIT', 'ledger:w', 1, 1)", "a command other than"),
        ("await lab.send('s2:26379', 'PING')", "not in lab.servers"),
        ("lab.announce('n9')", "line 3: ValueError: 'n9' is not one of lab.servers"),
        ("await lab.ask('s2', 1)", "not one of lab.peers"),
        ("while True: await lab.load('x')", "as if it never waited"),
        ("import asyncio; await asyncio.sleep(1)", "asyncio does not work"),
    ],
)
def test_a_slip_in_a_monitor_gets_a_plain_message(body: str, expected: str) -> None:
    source = f"import lab\nasync def monitor():\n    {body}\n"
    assert expected in first_failure("own-failover", source, 1, [1])
