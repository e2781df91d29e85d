"""The grader of own-failover accepts right monitors, and explains what wrong ones do."""

from dataclasses import replace
from functools import partial
from itertools import product

import pytest

from pyredis.course.exercises.algorithms.failover import exercise as failover
from pyredis.course.exercises.algorithms.failover.episodes import EPISODES
from pyredis.course.exercises.algorithms.failover.rules import RULES
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.isolation import Limits, isolated
from pyredis.course.exercises.marks import load_locally
from tests.course.exercises.algorithms.failover.solutions import (
    LEVELS,
    LONER,
    MISTAKES,
    SOLUTIONS,
    first_failure,
    own_failover,
)


def one_run(number: int, episode: str) -> failover.OwnMonitor:
    """Return the exercise with a single run of one level."""
    level = own_failover().level[number - 1]
    level = replace(level, runs=1, faults=(episode,))
    return replace(own_failover(), level=(level,))


def trial_of(exercise: failover.OwnMonitor, source: str, secret: str = "") -> failover.Trial:
    (level,) = exercise.level
    with exercise.loaded(partial(load_locally, source, "monitor.py")) as modules:
        return exercise.trial(level, exercise.seeds(level, secret)[0], modules)


@pytest.mark.slow
@pytest.mark.parametrize("level", LEVELS)
@pytest.mark.parametrize("name", SOLUTIONS)
def test_a_right_monitor_passes(name: str, level: int) -> None:
    assert first_failure(SOLUTIONS[name], [level]) == ""


@pytest.mark.slow
@pytest.mark.parametrize("title", MISTAKES)
def test_a_mistake_breaks_a_rule_in_its_level(title: str) -> None:
    failure = first_failure(MISTAKES[title].source, [MISTAKES[title].level])
    assert any(f" {rule}: " in failure for rule in RULES), failure


@pytest.mark.slow
@pytest.mark.parametrize("level", LEVELS[1:])
def test_a_monitor_that_only_believes_the_servers_fails(level: int) -> None:
    failure = first_failure(LONER, [level])
    assert any(f" {rule}: " in failure for rule in RULES), failure


def test_the_task_states_each_rule_and_a_grade_has_each_episode() -> None:
    assert all(f"**{rule.words}" in own_failover().task for rule in RULES.values())
    assert {name for level in own_failover().level for name in level.faults} == set(EPISODES)


@pytest.mark.slow
def test_a_secret_decides_the_faults() -> None:
    exercise = one_run(1, "lagging-replica")
    trials = [trial_of(exercise, SOLUTIONS["model"], secret) for secret in "aab"]
    first, again, other = (trial.faults for trial in trials)
    assert first == again != other


@pytest.mark.parametrize("secret", ["", "a", "b"])
def test_a_grade_has_each_episode_with_short_and_with_long_faults(secret: str) -> None:
    for level in own_failover().level:
        cases = {level.case(seed) for seed in own_failover().seeds(level, secret)}
        assert cases == set(product(level.faults, failover.DURATIONS_MS))


def test_the_model_is_as_short_as_the_task_says() -> None:
    assert len(SOLUTIONS["model"].splitlines()) <= 150


@pytest.mark.slow
def test_the_model_passes_in_a_confined_process() -> None:
    load = partial(isolated, limits=Limits())
    result = grade(one_run(3, "bare-majority"), SOLUTIONS["model"], load=load)
    assert result["passed"], result["message"]
    assert "; Sentinel: outage " in result["checks"][0]["note"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("title", "episode", "rule", "line"),
    [
        ("it leaves a primary that returns alone", "failover", "one-primary", "n1 is a primary"),
        ("it has no quorum", "broken-link", "working-primary", "the network separates"),
        ("it promotes the first replica", "lagging-replica", "few-losses", "REPLICAOF NO ONE"),
        ("it needs all votes", "bare-majority", "service", "has stored"),
        ("it corrects servers without waiting", "monitor-with-primary", "newer-choice", "again"),
    ],
)
def test_the_report_the_hint_and_the_page_show_the_same_failure(
    title: str, episode: str, rule: str, line: str
) -> None:
    result = grade(one_run(MISTAKES[title].level, episode), MISTAKES[title].source)
    assert result["message"].startswith(f'The rule "{RULES[rule].words}"')
    assert result["hint"] == RULES[rule].hint
    assert any(line in each for each in result["last_calls"])
    own, _ = result["stories"]
    (violation,) = [event for event in own["events"] if event["type"] == "violation"]
    assert f"At {violation['time'] / 1e6:.3f} s" in result["message"]


def test_the_template_fails_at_its_own_line() -> None:
    failure = first_failure(own_failover().template(), [1])
    assert "monitor.py, line 8: the function is not written yet" in failure


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("await lab.send(lab.servers[0], 'SETBIT', 'ledger:w', 1, 1)", "a command other than"),
        ("await lab.send(lab.servers[0], 'CONFIG', 'rewrite')", "a command other than"),
        ("await lab.send('s2:26379', 'PING')", "not in lab.servers"),
        ("lab.announce('n9')", "line 3: ValueError: 'n9' is not one of lab.servers"),
        ("await lab.ask('s2', 1)", "not one of lab.peers"),
        ("while True: await lab.load('x')", "as if it never waited"),
        ("import asyncio; await asyncio.sleep(1)", "asyncio does not work"),
    ],
)
def test_a_slip_gets_a_plain_message(body: str, expected: str) -> None:
    assert expected in first_failure(f"import lab\nasync def monitor():\n    {body}\n", [1])
