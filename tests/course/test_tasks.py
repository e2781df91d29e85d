"""The scenarios of each task accept different answers, and reject wrong and too simple ones.

A task has a *goal*, which fails on the unchanged server, and a *guard*, which passes on it. Its
answers have a third scenario, the *price*. In their diffs, ``@@`` names a function or a class.
"""

import re
from pathlib import Path

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from tests.support import ROOT
from tests.support.clones import Change, changed, changed_sources, make_clone, run, sections
from tests.support.transcripts import code_blocks

TASKS = sorted({path.stem.rpartition("-")[0] for path in (ROOT / "docs/tasks").iterdir()})
ANSWERS = {task: sections(f"docs/answers/tasks/{task}.md") for task in TASKS}


def titles(task: str, kind: str) -> list[str]:
    return [title for title in ANSWERS[task] if title.startswith(f"{kind}:")]


def of_all_tasks(kind: str) -> list[tuple[str, str]]:
    return [(task, title) for task in TASKS for title in titles(task, kind)]


def changes_of(task: str, title: str) -> list[Change]:
    changes = []
    for header, diff in code_blocks(ANSWERS[task][title]):
        [file] = re.findall(r'^diff title="(.*)"$', header)
        for definition, lines in re.findall(r"(?m)^@@ (\w+)\n((?:[-+ ].*\n)+)", diff):
            changes.append(Change.from_diff(file, definition, lines))
    return changes


def price_of(task: str) -> str:
    [(_, scenario)] = code_blocks(ANSWERS[task]["The price"])
    return scenario


def command(file: str) -> str:
    return f"python -m pyredis lab run {file} --no-causes"


def failure(clone: Path, file: str) -> str:
    """Return what the lab prints about a scenario's failure, or "" if it passes."""
    return run(clone, f"{command(file)} --quiet")


def fails_an_expectation(printed: str) -> bool:
    return bool(re.search(r"FAILED at \S+ expectation", printed))


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_clone(tmp_path_factory.mktemp("clone"))


@pytest.mark.parametrize("task", TASKS)
def test_the_answers_are_short_and_fit_the_code_that_the_week_has_read(task: str) -> None:
    commands = "\n".join(command(f"docs/tasks/{task}-{each}.txt") for each in ("goal", "guard"))
    [week] = (text for text in sections("docs/projects.md").values() if commands in text)
    assert len(titles(task, "Answer")) == 2
    assert len(titles(task, "Too simple")) >= 2
    for title in titles(task, "Answer"):
        assert 2 <= ANSWERS[task][title].count("\n+") <= 30
        changes = changes_of(task, title)
        assert changed_sources(changes)
        for file, definition, _, _ in changes:
            assert f".py](../{file})" in week or f"{definition}`](../{file})" in week


@pytest.mark.slow
@pytest.mark.parametrize("task", TASKS)
def test_the_unchanged_server_fails_only_the_goal(task: str) -> None:
    assert fails_an_expectation(failure(ROOT, f"docs/tasks/{task}-goal.txt"))
    guard = (ROOT / f"docs/tasks/{task}-guard.txt").read_text("utf-8")
    for scenario in (guard, price_of(task)):
        outcome = Runner().run(parse_scenario(scenario), seed=1)
        assert outcome.succeeded, outcome.lines(task)


@pytest.mark.slow
@pytest.mark.unix("the copy has symbolic links")
@pytest.mark.parametrize(("task", "title"), of_all_tasks("Answer"))
def test_an_answer_passes_and_has_the_price(task: str, title: str, clone: Path) -> None:
    (clone / "price.txt").write_text(price_of(task), "utf-8")
    with changed(clone, *changes_of(task, title)):
        assert failure(clone, f"docs/tasks/{task}-goal.txt") == ""
        assert failure(clone, f"docs/tasks/{task}-guard.txt") == ""
        assert fails_an_expectation(failure(clone, "price.txt"))


@pytest.mark.slow
@pytest.mark.unix("the copy has symbolic links")
@pytest.mark.parametrize(("task", "title"), of_all_tasks("Too simple"))
def test_a_trivial_answer_fails_the_guard(task: str, title: str, clone: Path) -> None:
    with changed(clone, *changes_of(task, title)):
        printed = failure(clone, f"docs/tasks/{task}-guard.txt")
    if exception := re.search(r"raises `(\w+)`", ANSWERS[task][title]):
        assert f"failed: {exception[1]}" in printed, printed
    else:
        # If no replica is promoted, a check notices that before the guard's expectation is due.
        assert fails_an_expectation(printed) or "has no new primary" in printed, printed


@pytest.mark.slow
@pytest.mark.unix("the copy has symbolic links")
@pytest.mark.parametrize(("task", "title"), of_all_tasks("Wrong"))
def test_a_wrong_answer_fails_only_the_goal(task: str, title: str, clone: Path) -> None:
    with changed(clone, *changes_of(task, title)):
        assert failure(clone, f"docs/tasks/{task}-guard.txt") == ""
        assert fails_an_expectation(failure(clone, f"docs/tasks/{task}-goal.txt"))


@pytest.mark.slow
@pytest.mark.unix("the copy has symbolic links")
def test_the_summary_does_not_guess_why_a_changed_rule_has_waited(clone: Path) -> None:
    guard = (ROOT / "docs/tasks/detection-guard.txt").read_text("utf-8")
    (clone / "paused.txt").write_text(guard.replace("kill n1", "pause n1"), "utf-8")
    with changed(clone, *changes_of("detection", "Answer: Ask the replicas")):
        printed = " ".join(run(clone, command("paused.txt")).split())
    # The quorum is 1, so s1 has it. The changed rule waits for the replicas.
    assert "s1 saw the primary as down, but did not mark it ODOWN" in printed
