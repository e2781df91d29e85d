"""The grader: explanations, seeds, invalid submissions and invalid exercise files."""

import json
import re
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from pyredis.course.exercises import marks
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import CATALOG, find_exercise
from pyredis.course.exercises.model import Case, ExerciseError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.format import dumps, loads
from pyredis.replication.history import ReplicationHistory
from pyredis.sentinel.rules import election
from tests.course.exercises.answers import ANSWERS

RESYNC = ANSWERS["partial-resync"]
CUT = Case(name="cut", scenario="at 1s cut n1 n3\nend 2s", hint="None.")


def resync_with(*cases: Case):
    return replace(find_exercise("partial-resync"), case=cases)


@pytest.mark.slow
def test_least_data_wins_fails_in_the_first_run() -> None:
    source = ANSWERS["replica-choice"].mistaken("least-data")
    result = grade(find_exercise("replica-choice"), source)
    assert [check["passed"] for check in result["checks"]][:2] == [False, False]
    own, reference = result["stories"]
    assert own["losses"]
    assert not reference["losses"]


@pytest.mark.slow
def test_a_failure_is_shrunk_and_compared_with_the_reference() -> None:
    steps = "at 1s n1: SET k v\nat 1200ms pause n2\nat 1300ms resume n2\nat 2s cut n1 n3\nend 9s"
    built_in = ReplicationHistory.why_no_partial_resync
    result = grade(resync_with(replace(CUT, scenario=steps)), RESYNC.mistaken("up-to-date"))
    assert ReplicationHistory.why_no_partial_resync is built_in
    small = parse_scenario(result["scenario"])
    assert (small.nodes, [step.action.spec.verb for step in small.steps]) == (("n1", "n3"), ["cut"])
    assert Runner().run(small, result["seed"]).succeeded
    own, reference = (loads(dumps(story)) for story in result["stories"])
    assert (own["passed"], reference["passed"]) == (False, True)
    assert own["scenario"].partition("\n")[2] == result["scenario"]
    assert result["last_calls"][-1].endswith("returned 'NOT_IN_BACKLOG'")
    json.dumps(result)


@pytest.mark.slow
def test_the_secret_changes_only_the_random_seeds() -> None:
    exercise = resync_with(replace(CUT, name="random", random=2), CUT)

    def seeds(secret: str) -> list[int]:
        checks = grade(exercise, RESYNC.solution, secret=secret)["checks"]
        return [each["seed"] for each in checks[1:]]

    one, other = seeds("one"), seeds("other")
    assert one == seeds("one")
    assert one[0] == other[0] == 1
    assert len({*one[1:], *other[1:]}) == 4


def test_a_boundary_case_fails_a_function_that_passes_all_runs() -> None:
    exercise = find_exercise("partial-resync")
    exercise = replace(exercise, case=exercise.case[:1])
    result = grade(exercise, RESYNC.mistaken("oldest-byte"))
    assert [check["passed"] for check in result["checks"]] == [False, True]
    assert not result["passed"]
    assert "offset=100, " in result["message"]


def test_grading_goes_on_after_a_failure_and_adds_up_points() -> None:
    source = RESYNC.solution.replace("    is_old =", "    assert offset < 9\n    is_old =")
    crash = replace(CUT, scenario=f"at 500ms n1: SET k v\n{CUT.scenario}", points=2)
    result = grade(resync_with(crash, replace(CUT, points=0.5)), source, explain=False)
    points = [(each["points"], each["max_points"]) for each in result["checks"]]
    assert points == [(0, 2.5), (0, 2), (0.5, 0.5)]
    assert (result["points"], result["max_points"], result["passed"]) == (0.5, 5, False)


@pytest.mark.slow
@pytest.mark.parametrize("case", [0, 2], ids=["in a timer", "in a command"])
def test_a_decision_that_breaks_a_server_is_no_bug_report(
    case: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        election.epochs, "cast_vote", None
    )  # stands for code that relies on the rule
    exercise = find_exercise("vote-rule")
    exercise = replace(exercise, case=exercise.case[case : case + 1], variant=True)
    result = grade(exercise, "def why_refused(*arguments): return None")
    assert "cannot carry out the decisions of your function" in result["message"]
    assert result["stories"]
    assert not re.search("BUG REPORT|Traceback", json.dumps(result))


def test_a_prediction_is_drawn_for_each_student() -> None:
    exercise = find_exercise("predict-lag")
    tasks = {exercise.for_student(f"student{number}").full_task() for number in range(30)}
    assert len(tasks) > 25
    ada = exercise.for_student("Ada")
    assert ada == exercise.for_student(" ada")
    rate, end, delay = re.search(
        r"(?s)rate (\d+).*?until (\d+).* (\d+)ms", ada.full_task()
    ).groups()
    answer = ada.template().replace("acknowledged ?", f"acknowledged {int(rate) * (int(end) - 1)}")
    answer = answer.replace("lost ?", f"lost {int(rate) * int(delay) / 1000}")
    assert grade(exercise, answer, explain=False)["passed"]
    bob = exercise.for_student("bob")
    assert "the task of ada, not of bob" in grade(bob, answer)["message"]
    assert not grade(bob, answer.replace("student ada", ""))["passed"]


@pytest.mark.parametrize("name", ["../secret", "/etc/passwd"])
def test_an_exercise_names_no_foreign_file(name: str, tmp_path: Path) -> None:
    text = (CATALOG / "hash-slots-entities.toml").read_text("utf-8")
    (tmp_path / "own.toml").write_text(text.replace("hash-slots-entities.json", name), "utf-8")
    with pytest.raises(ExerciseError, match="results must name a file in the same folder"):
        find_exercise(str(tmp_path / "own.toml"))


def test_a_case_that_never_calls_the_function_is_refused() -> None:
    with pytest.raises(ExerciseError, match="never calls why_no_partial_resync"):
        grade(replace(resync_with(CUT), setup="nodes n1 n3"), RESYNC.solution)


def test_a_case_that_the_built_in_rule_fails_is_refused() -> None:
    case = replace(CUT, scenario=f"{CUT.scenario}\nexpect full-syncs == 9")
    with pytest.raises(ExerciseError, match="built-in rule fails"):
        grade(resync_with(case), RESYNC.solution)


def test_a_run_with_too_many_events_is_stopped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(marks, "_RUN_EVENTS_MAX", 1000)
    exercise = find_exercise("configure-failover")
    result = grade(replace(exercise, case=exercise.case[:1]), "down-after 2s")
    assert "repeat something without pause" in result["message"]


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("predict-lag", "acknowledged 80", "has no answer for lost"),
        ("predict-lag", "acknowledged 80\nlost many", "line 2: expected a number after lost"),
        ("predict-lag", "lost = 1\nlost: 2", "line 2: lost is given twice"),
        ("predict-quorum", "outage 1\nprimary z", "line 2: expected one of n1, n2, n3"),
        ("configure-failover", "rate 1", "line 1: expected one of quorum, down-after, found"),
        ("configure-failover", "#\ndown-after 5", "line 2: expected a "),
        ("configure-durability", "appendfsync often", "line 1: appendfsync often: "),
        ("configure-durability", "appendonly yes\rend 1s", "line 2: expected one of"),
        ("attack-restart", "at 4s n1: FLUSHALL", "line 1: expected 'at TIME ACTION' with one of"),
        ("attack-restart", "every 1ms kill n1", "line 1: expected 'at TIME ACTION'"),
        ("attack-restart", "\nat 4s kill z", "line 2: expected "),
        ("attack-restart", "at 1s kill n1", "line 1: expected a time from 4s to 10s"),
        ("attack-restart", "at 9h kill n1", "line 1: expected a time from 4s to 10s"),
        ("attack-restart", "at 4s kill n1\n" * 3, "must have 1 to 2 steps, but has 3"),
        ("attack-restart", "at 4s kill {n1,n2,n3}\nat 5s start {n1,n2,n3}", "but has 6"),
        ("attack-restart", "at 4s kill {n1,n2}", "may touch 1 of the servers, but can touch 2"),
        ("attack-restart", "at 4s kill primary\nat 5s kill primary", "but can touch 2"),
        ("hash-slots", "def slot(key): pass", "does not define the function slot_of"),
        ("hash-slots", "\0", "hash-slots.py"),
    ],
)
def test_an_invalid_submission_gets_one_sentence(name: str, text: str, message: str) -> None:
    result = grade(find_exercise(name), text)
    assert not result["passed"]
    assert message in result["message"]


def test_an_attack_must_depend_on_the_disabled_safeguard() -> None:
    exercise = replace(find_exercise("attack-restart"), without=("majority",))
    result = grade(exercise, ANSWERS["attack-restart"].solution, explain=False)
    assert result["message"] == "These faults do the same harm with all safeguards enabled."


TEXTS = 'title = "T"\ntask = "T"\n'
HEAD = f'kind = "write"\n{TEXTS}function = "slot_of"\n'
CASE = '[[case]]\nname = "n"\nhint = "h"\nscenario = "nodes a"\n'
QUESTION = (
    f'kind = "predict"\n{TEXTS}scenario = "nodes a\\nend 1s"\n'
    '[[question]]\nname = "q"\ntext = "T"\nhint = "h"\nmeasure = "a: GET k"\n'
)


@pytest.mark.parametrize("choices", ["[]", '["x", "y"]'])
def test_a_question_without_a_right_answer_is_refused(tmp_path: Path, choices: str) -> None:
    path = tmp_path / "mine.toml"
    path.write_text(f"{QUESTION}choices = {choices}")
    with pytest.raises(ExerciseError, match="'a: GET k' does not yield"):
        grade(find_exercise(str(path)), "q 1")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("kind =", "Invalid value"),
        ('kind = "essay"', "kind must be one of"),
        (f'kind = "configure"\n{TEXTS}settings = ["save"]\n{CASE}', "must be 'NAME VALUE'"),
        (f'kind = "configure"\n{TEXTS}settings = ["sav 1"]\n{CASE}', "the setting 'sav 1'"),
        (
            f'kind = "attack"\n{TEXTS}scenario = "nodes a"\nactions = []\nhint = "h"\n'
            'violation = "lost-writes"',
            "expected one of .*lost-write,",
        ),
        *(
            (f"{HEAD}{CASE}[[boundary]]\nhint = 'h'\nclaim = '{claim}'", "must be CALL == VALUE")
            for claim in ("slot_of() == 1", "exit(1) == 1", "slot_of(1) < slot_of(2)", "1 =")
        ),
        (f"{QUESTION}tolerance = -1", "must not be negative"),
        (f'{QUESTION}choices = ["(nil)"]', "one short word"),
        (f'{HEAD}results = "mine.toml"\n{CASE}', "must end in .json"),
        (HEAD, "case is missing"),
        (f"{HEAD}case = []", "at least one"),
        (f"{HEAD}case = [1]", "must be written as"),
        (f"{HEAD}{CASE}seed = 1", "unknown key 'seed'"),
        (f"{HEAD}{CASE}seeds = 1", "seeds must be a list"),
        (f"{HEAD}{CASE}random = true", "random must be of the type int"),
        (HEAD.replace("slot_of", "f") + CASE, "function must be one of"),
        (HEAD + CASE.replace("nodes", "knots"), "the case 'n', line 1: 'knots' is not a"),
    ],
)
def test_an_invalid_exercise_file_is_named(tmp_path: Path, text: str, message: str) -> None:
    path = tmp_path / "mine.toml"
    path.write_text(text)
    with pytest.raises(ExerciseError, match=f"mine.toml: .*{message}"):
        find_exercise(str(path))


@pytest.mark.slow
def test_the_core_needs_no_process_thread_or_terminal() -> None:
    program = f"""
import _thread, subprocess, sys, threading
_thread.start_new_thread = threading.Thread.start = subprocess.Popen = None
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import find_exercise
sys.stdin = sys.stdout = None
assert len(grade(find_exercise("partial-resync"), {RESYNC.mistaken("no-fork")!r})["stories"]) == 2
assert not {{"rich", "pyredis.course.exercises.isolation"}} & set(sys.modules)
"""
    subprocess.run([sys.executable, "-c", program], check=True)
