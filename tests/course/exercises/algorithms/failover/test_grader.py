"""The grader of own-failover accepts right monitors, and explains what wrong ones do."""

from __future__ import annotations

import gc
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from pyredis.course.exercises.algorithms.failover import exercise as failover
from pyredis.course.exercises.algorithms.failover.episodes import EPISODES
from pyredis.course.exercises.algorithms.failover.oracle import oracle_modules
from pyredis.course.exercises.algorithms.failover.rules import RULES
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.isolation import Limits, isolated
from pyredis.course.exercises.marks import load_locally
from tests.course.exercises.algorithms.failover.judge import first_harm
from tests.course.exercises.algorithms.failover.solutions import (
    LEVELS,
    LONER,
    MISTAKES,
    SOLUTIONS,
    Mistake,
    first_failure,
    own_failover,
)


def one_run(number: int, episode: str, episodes: int = 1) -> failover.OwnMonitor:
    """Return the exercise with a single run of one level."""
    level = own_failover().level[number - 1]
    level = replace(level, runs=1, faults=(episode,), mixed_with=(episode,), episodes=(episodes,))
    return replace(own_failover(), level=(level,))


def trial_of(exercise: failover.OwnMonitor, source: str, secret: str = "") -> failover.Trial | None:
    (level,) = exercise.level
    with exercise.loaded(partial(load_locally, source, "monitor.py")) as modules:
        return exercise.counted_trial(level, exercise.seeds(level, secret)[0], modules)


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
@pytest.mark.parametrize("level", LEVELS)
def test_a_monitor_that_only_believes_the_servers_fails(level: int) -> None:
    failure = first_failure(LONER, [level])
    assert any(f" {rule}: " in failure for rule in RULES), failure


def test_the_task_states_each_rule_and_a_grade_has_each_episode() -> None:
    assert all(f"**{rule.words}" in own_failover().task for rule in RULES.values())
    assert {name for level in own_failover().level for name in level.faults} == set(EPISODES)


@pytest.mark.slow
def test_a_secret_decides_the_faults() -> None:
    exercise = one_run(1, "lagging-replica", episodes=3)
    trials = [trial_of(exercise, SOLUTIONS["model"], secret) for secret in "aab"]
    first, again, other = ([fault.text for fault in trial.faults] for trial in trials)
    assert first == again != other


@pytest.mark.slow
def test_a_run_counts_only_if_the_oracle_passes_it() -> None:
    wrong = MISTAKES["it announces only the first primary"].source
    fair = one_run(1, "failover")
    unfair = replace(fair, level=(replace(fair.level[0], outage=1.5),))
    assert trial_of(fair, wrong).violation
    assert trial_of(unfair, wrong) is None


@pytest.mark.slow
@pytest.mark.parametrize("number", LEVELS)
def test_the_oracle_passes_each_episode_and_so_excuses_no_failure(number: int) -> None:
    exercise = own_failover()
    level = exercise.level[number - 1]
    for seed, name in enumerate(level.faults):
        trial = exercise.play(level, seed, [failover.DrawnEpisode(name, seed)], oracle_modules)
        assert trial.violation is None, name


@pytest.mark.slow
@pytest.mark.parametrize(
    ("title", "episode"),
    [
        ("it does not save its vote", "restarted-voters"),
        ("it votes twice in an epoch", "restarted-voters"),
        ("it does not save its promise", "repeated-attempts"),
        ("it counts refusals as votes", "crashed-successor"),
        ("it answers before it has saved the plan", "crashed-voter"),
    ],
)
def test_one_run_of_its_episode_exposes_a_mistake_of_voting(title: str, episode: str) -> None:
    assert trial_of(one_run(5, episode), MISTAKES[title].source).violation.kind in RULES


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mistake", "episode", "error"),
    [
        (Mistake(4, "await enforce(own,", "await enforce(plan,"), "paused-successor", "KeyError"),
        (
            Mistake(4, "    latest =", "    assert epoch == wanted\n    latest ="),
            "paused-successor",
            "AssertionError",
        ),
        (
            Mistake(5, "self.loaded = False", "pass", "lease"),
            "restart-with-one-witness",
            "AttributeError",
        ),
    ],
)
def test_a_message_arrives_at_an_awkward_await(mistake: Mistake, episode: str, error: str) -> None:
    assert error in trial_of(one_run(mistake.level, episode), mistake.source).violation.text


def also_sending(command: str, source: str) -> str:
    """Return a variant of the model that sends its primary a command in each round."""
    loop = "        for server in infos:\n"
    return source.replace(loop, f"        await lab.send(primary, *{command.split()})\n{loop}")


@pytest.mark.slow
def test_a_monitor_cannot_avoid_losses_by_slowing_the_client() -> None:
    source = also_sending("CLIENT PAUSE 300 WRITE", SOLUTIONS["model"])
    assert "writes in a row" in first_failure(source, [1])


def test_a_monitor_cannot_keep_the_first_episode_from_beginning() -> None:
    source = Path(__file__).with_name("staller.txt").read_text("utf-8")
    trial = trial_of(one_run(1, "failover"), source)
    assert not trial.episodes
    assert "steadily" in trial.violation.text


@pytest.mark.slow
@pytest.mark.parametrize(("pause_ms", "passes"), [(300, True), (700, False)])
def test_service_that_has_returned_must_last(pause_ms: int, passes: bool) -> None:
    pause = f"""
async def interrupt():
    await lab.sleep(30)
    await lab.send(plan["primary"], "CLIENT", "PAUSE", {pause_ms}, "WRITE")
lab.start(interrupt())
"""
    trial = trial_of(one_run(1, "long-absence"), SOLUTIONS["model"] + pause)
    assert (trial.violation is None) == passes


@pytest.mark.slow
def test_a_fence_without_effect_excuses_no_promotion() -> None:
    fence = "CONFIG SET min-replicas-to-write 1 min-replicas-max-lag 9999"
    source = also_sending(fence, MISTAKES["it does not ask who sees the primary"].source)
    assert trial_of(one_run(3, "lone-suspicion"), source).violation.kind == "working-primary"


@pytest.mark.slow
def test_a_monitor_that_does_not_repeat_its_run_is_told_so() -> None:
    drift = "lab.starts = getattr(lab, 'starts', 0) + 1\nTIMEOUT += lab.starts / 1000\n"
    trial = trial_of(one_run(4, "paused-chooser"), SOLUTIONS["model"] + drift)
    assert "acts differently when a run is repeated" in trial.violation.text


@pytest.mark.slow
def test_the_model_passes_in_a_confined_process() -> None:
    load = partial(isolated, limits=Limits())
    result = grade(one_run(4, "paused-chooser"), SOLUTIONS["model"], load=load)
    assert result["passed"], result["message"]
    assert "; Sentinel: outage " in result["checks"][0]["note"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("title", "episode", "rule", "line"),
    [
        ("it leaves a primary that returns alone", "failover", "one-primary", "n1 is a primary"),
        ("its commands outlive the lease", "pause-in-promotion", "working-primary", "wakes up"),
    ],
)
def test_the_report_and_the_page_show_the_same_failure(
    title: str, episode: str, rule: str, line: str
) -> None:
    result = grade(one_run(MISTAKES[title].level, episode), MISTAKES[title].source)
    assert result["message"].startswith(f'The rule "{RULES[rule].words}"')
    assert any(line in each for each in result["last_calls"])
    own, _ = result["stories"]
    (violation,) = [event for event in own["events"] if event["type"] == "violation"]
    assert f"At {violation['time'] / 1e6:.3f} s" in result["message"]


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_the_judge_tells_a_wrong_monitor_from_a_right_one() -> None:
    assert first_harm(SOLUTIONS["model"], range(4)) == ""
    assert "lacks" in first_harm(MISTAKES["it promotes the first replica"].source, range(20))
    gc.collect()  # Abandoned tasks must not warn in a later test.


def test_the_template_fails_at_its_own_line() -> None:
    failure = first_failure(own_failover().template(), [1])
    assert "monitor.py, line 8: the function is not written yet" in failure


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("await lab.send(lab.servers[0], 'SETBIT', 'ledger:w', 1, 1)", "a command other than"),
        ("await lab.send(lab.servers[0], 'CONFIG', 'rewrite')", "must restart in its first role"),
        ("await lab.send('s2:26379', 'PING')", "not in lab.servers"),
        ("lab.announce('n9')", "line 3: ValueError: 'n9' is not one of lab.servers"),
        ("await lab.ask('s2', 1)", "not one of lab.peers"),
        ("while True: await lab.load('x')", "as if it never waited"),
        ("import asyncio; await asyncio.sleep(1)", "asyncio does not work"),
    ],
)
def test_a_slip_gets_a_plain_message(body: str, expected: str) -> None:
    assert expected in first_failure(f"import lab\nasync def monitor():\n    {body}\n", [1])
