"""The grader of own-raft accepts all that the paper allows, and names the rule of each mistake."""

import json
import re
from dataclasses import replace
from functools import partial

import pytest

from pyredis.course.exercises.algorithms.raft import checker, exercise, group_run, server_run
from pyredis.course.exercises.algorithms.raft.exercise import RULES, OwnRaft
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.isolation import Limits, isolated
from pyredis.course.exercises.marks import load_locally
from pyredis.lab.history.verdicts import linearizable
from pyredis.lab.story import format as story_format
from tests.course.exercises.algorithms.raft.grading import EXERCISE, first_failure
from tests.course.exercises.algorithms.raft.mistakes import FRAGILE, MINOR, MISTAKES
from tests.course.exercises.algorithms.raft.solutions import MODEL, SOLUTIONS, VARIANTS, changed

TOPICS = {rule.name: rule.topic for rule in RULES}


def one_level(number: int) -> OwnRaft:
    return replace(EXERCISE, level=(replace(EXERCISE.level[number - 1], runs=1),))


@pytest.mark.sample(2)
@pytest.mark.parametrize("level", [1, 2, 3, 4])
def test_the_model_earns_every_rule(level: int) -> None:
    result = grade(one_level(level), MODEL)
    assert result["points"] == 2, result["message"]


@pytest.mark.slow
@pytest.mark.parametrize("name", SOLUTIONS)
def test_each_design_gets_full_marks(name: str) -> None:
    result = grade(EXERCISE, SOLUTIONS[name], secret=name, explain=False)
    assert result["passed"], result["message"]


@pytest.mark.slow
@pytest.mark.parametrize("level", [4, 5])
@pytest.mark.parametrize("name", VARIANTS)
def test_all_that_the_paper_allows_passes(name: str, level: int) -> None:
    result = grade(one_level(level), VARIANTS[name])
    assert result["passed"], result["message"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["the module logging", "an empty entry before the first requests"])
def test_a_solution_passes_in_a_confined_process(name: str) -> None:
    result = grade(one_level(3), VARIANTS[name], load=partial(isolated, limits=Limits()))
    assert result["passed"], result["message"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("title", MISTAKES)
def test_a_mistake_breaks_its_rule(title: str) -> None:
    mistake = MISTAKES[title]
    failure = first_failure(mistake.source, level=mistake.level or TOPICS[mistake.rule])
    assert failure is not None
    assert mistake.rule in failure.result.broken, failure
    if title not in FRAGILE:
        assert bool(failure.result.critical) == (title not in MINOR), failure.result.critical


@pytest.mark.slow
@pytest.mark.parametrize("title", MINOR)
def test_safe_and_working_code_gets_more_than_half_but_not_all(title: str) -> None:
    result = grade(EXERCISE, MISTAKES[title].source, explain=False)
    assert 5 < result["points"] < 10, result["checks"][-1]["message"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "title",
    [
        "a second vote in a term",
        "copies of an earlier term's entry are counted",
        "a leader never commits",
    ],
)
def test_a_critical_problem_in_any_level_leaves_less_than_half(title: str) -> None:
    assert 0 < grade(EXERCISE, MISTAKES[title].source, explain=False)["points"] < 5


def test_each_rule_on_calls_has_a_mistake_and_is_in_the_task() -> None:
    covered = {mistake.rule for mistake in MISTAKES.values()}
    assert TOPICS.keys() - covered == {"safety", "real-server"}
    task = " ".join(EXERCISE.full_task().split())
    assert all(rule.sentence in task for rule in RULES)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("title", "level", "rule"),
    [
        ("a leader needs all votes but one", 1, "progress"),
        ("an entry needs all copies but one", 2, "progress"),
        ("a leader commits what it alone has", 2, "safety"),
        ("an entry needs all copies but one", 5, "real-server"),
    ],
)
def test_whole_runs_notice_harm_without_the_rules_on_calls(
    title: str, level: int, rule: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(checker, "CHECKS", ())
    monkeypatch.setattr(exercise, "draw_scripts", lambda topic, rng: [])
    failure = first_failure(MISTAKES[title].source, level=level)
    assert failure is not None
    assert failure.result.broken == {rule}


@pytest.mark.slow
def test_a_rule_that_was_never_exercised_earns_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(exercise, "draw_scripts", lambda topic, rng: [])
    result = grade(one_level(2), MODEL)
    assert 0 < result["checks"][0]["points"] < 1
    assert "never reached the situation" in result["message"]
    assert "catch-up" in result["message"]


@pytest.mark.slow
@pytest.mark.parametrize(("level", "rule"), [(2, "safety"), (5, "real-server")])
def test_an_undecided_history_earns_nothing(
    level: int, rule: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(exercise, "draw_scripts", lambda topic, rng: [])
    for module in (group_run, server_run):
        monkeypatch.setattr(
            module, "linearizable", lambda history, **_: linearizable(history, steps=0)
        )
    assert rule in grade(one_level(level), MODEL)["message"]


def test_the_template_earns_nothing_and_fails_at_its_own_line() -> None:
    result = grade(EXERCISE, EXERCISE.template())
    assert result["points"] == 0
    assert "own-raft.py, line " in result["message"]
    assert "not written yet" in result["message"]


def test_a_report_has_the_rule_the_call_and_the_state_and_the_other_rules_earn_credit() -> None:
    source = MISTAKES["a former leader resets the timer"].source
    source = changed(
        {"return self.refuse_entries(": "print('no'); return self.refuse_entries("}, source
    )
    result = grade(one_level(1), source)
    assert result["checks"][0]["note"] == "16 of 17 rules; broken: keep-timer"
    assert result["points"] == 1.94
    assert "The rule (Figure 2, Followers; 5.2): No other message" in result["message"]
    report = "\n".join(result["last_calls"])
    assert "printed: no" in report
    assert "prev_log_index=0, prev_log_term=0, entries=[], leader_commit=0))" in report
    assert re.search(r"^election_deadline_ms +\d+ +\d+$", report, re.MULTILINE)

    (story,) = result["stories"]
    assert story_format.loads(story_format.dumps(story)) == json.loads(json.dumps(story))
    messages = [event for event in story["events"] if event["type"] == "message"]
    assert len(messages) < 12, "the run is shrunk"
    assert any(event["fields"].get("entries") == [] for event in messages)
    assert (story["sources"], story["conditions"]) == ({}, [])


@pytest.mark.slow
def test_the_quick_check_finds_a_mistake_of_a_late_level() -> None:
    source = MISTAKES["copies of an earlier term's entry are counted"].source
    with EXERCISE.loaded(partial(load_locally, source, "raft.py")) as modules:
        assert EXERCISE.quick_check("", modules).startswith("Level 4: The rule 'own-term'")


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("self.role = 'boss'", "self.role is 'boss', but must be Role.FOLLOWER, "),
        ("self.election_deadline_ms = float('inf')", "self.election_deadline_ms is inf, but"),
        ("self.election_deadline_ms = float('nan')", "self.election_deadline_ms is nan, but"),
        ("self.commit_index = -1", "self.commit_index is -1, but must be an int from 0"),
        ("self.commit_index = 1 << 62", "which it lacks"),
        ("self.current_term = (1 << 63) - 1", "start-election"),
        ("self.voted_for = {1}", "self.voted_for is {1}, but must be one of None, "),
        ("self.send(7, request)", "the peer in self.send is 7"),
        ("self.send(peer, request._replace(term=None))", "RequestVote.term is None"),
        ("self.log = []", "self.log is []"),
        ("self.log.append(Entry(1, 'x'))", "an item of self.log is"),
        ("self.actions.append(Save(1, None, 9, ()))", "Save.first_index is 9"),
        ("self.on_request_vote = lambda request: 1", "the result of on_request_vote is 1"),
        ("len(self.log)", "object of type 'Log' has no len()"),
        ("del self.leader_id", "has no attribute 'leader_id'"),
        ("while True: pass", "endless loop"),
        ("import lab; lab.step = lambda *_: '[1]'", "interfered"),
        ("import lab; lab.step = lambda *_: '[' * 9999", "interfered"),
    ],
)
def test_a_wild_value_gets_a_plain_message(statement: str, expected: str) -> None:
    source = changed({"self.count_vote(self.me)": f"self.count_vote(self.me)\n        {statement}"})
    message = grade(one_level(1), source)["message"]
    assert expected in message
    assert "ContractError" not in message
