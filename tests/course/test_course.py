"""The lessons and pitfalls are true, and the code that presents them handles wrong input."""

import json
import re
import shlex
import webbrowser
from pathlib import Path

import pytest

from pyredis.course.claims import check_document
from pyredis.course.document import CourseError, Document, parse_document
from pyredis.course.exercises.library import CATALOG
from pyredis.course.experiments import (
    judge,
    run_experiment,
    scenario_text,
)
from pyredis.course.library import find, installed
from pyredis.course.tasks import attempt
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.tools.lab import main
from tests.support import ROOT
from tests.support.clones import sections

LESSONS, PITFALLS = installed("lesson"), installed("pitfall")
GUIDE = (ROOT / "docs/own-lessons.md").read_text()
EXAMPLE = "\n".join(re.findall(r"(?ms)^````markdown\n(.*?)^````", GUIDE))


def name_of(document: Document) -> str:
    return document["name"]


def blocks(document: Document, kind: str) -> list:
    return [block for block in document["blocks"] if block["type"] == kind]


@pytest.mark.sample(1)
@pytest.mark.timeout(400)  # The task of the lesson on gossip simulates a cluster seventeen times.
@pytest.mark.parametrize("document", LESSONS + PITFALLS, ids=name_of)
def test_all_claims_hold(document: Document) -> None:
    assert [*check_document(document)] == []


def test_each_lesson_has_all_parts() -> None:
    assert len(LESSONS) == 19
    for lesson in LESSONS:
        assert len(blocks(lesson, "predict")) >= 3, lesson["name"]
        assert blocks(lesson, "task")[0]["hint"]
        (reading,) = blocks(lesson, "reading")
        assert reading["code"]
        assert reading["docs"]
        prose = "\n".join(block["markdown"] for block in blocks(lesson, "text"))
        for heading in ("Break it", "Repair it", "Questions", "Where Redis differs"):
            assert f"## {heading}" in prose, lesson["name"]


def test_lessons_and_pitfalls_run_the_rules_of_redis() -> None:
    for document in LESSONS + PITFALLS:
        for name in document["experiments"]:
            assert "ha-extensions" not in scenario_text(document, name)


def test_the_exercises_that_lessons_name_exist() -> None:
    names = re.findall(r"pyredis lab start ([\w-]+)", json.dumps(LESSONS))
    assert names
    assert set(names) <= {path.stem for path in CATALOG.glob("*.toml")}


def test_each_pitfall_claims_something_about_its_harm_and_its_cure() -> None:
    for pitfall in PITFALLS:
        assert blocks(pitfall, "compare")[0]["experiments"] == ["harm", "cure"]
        assert all(each["expectations"] for each in pitfall["experiments"].values())


@pytest.mark.slow
@pytest.mark.parametrize("pitfall", PITFALLS, ids=name_of)
def test_the_claims_about_a_cure_fail_without_it(pitfall: Document) -> None:
    claims = "\n".join(pitfall["experiments"]["cure"]["expectations"])
    scenario = parse_scenario(scenario_text(pitfall, "harm", with_expectations=False) + claims)
    assert not Runner().run(scenario, 1).succeeded


def test_the_options_of_clients_survive_rendering() -> None:
    for name in ("double-lock", "stale-client", "open-server", "cold-cache"):
        scenario = parse_scenario(scenario_text(find("pitfall", name), "cure"))
        assert parse_scenario(render(scenario)).loads == scenario.loads


def test_the_manual_lists_all_lessons_and_pitfalls() -> None:
    manual = (ROOT / "docs/reference/teaching.md").read_text()
    assert re.findall(r"(?m)^\| \d+ \| `(.*?)`", manual) == [*map(name_of, LESSONS)]
    assert all(f"`{name_of(each)}`" in manual for each in PITFALLS)


@pytest.mark.slow
def test_the_commands_of_the_reference_work(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    section = sections("docs/reference/teaching.md")["Lessons and pitfalls"]
    for command in re.findall(r"(?:    \$ |`)pyredis lab ([^`\n]+)", section):
        if "--real" not in command:  # see the next test
            assert main(shlex.split(command)) == ("--without" in command), command


@pytest.mark.slow
@pytest.mark.needs("redis-server")
def test_a_pitfall_shows_its_harm_on_redis() -> None:
    assert main("run pitfall/small-backlog/harm --real --server redis-server".split()) == 0


def test_documents_and_results_are_json_values() -> None:
    document = parse_document(EXAMPLE, "example")
    for value in (document, run_experiment(document, "refused")):
        assert json.loads(json.dumps(value)) == value


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("slaves == 1", "slaves == 2", "the check 'expectation' failed"),
        ("on reply write", "on reply writ", "no event 'reply writ' follows"),
        ("on reply write", "at 6s", "6s is not between the previous caption and the end"),
        ("on reply write", "on reply write + 2s", "is not between the previous caption and"),
        ("on reply write", "then", "expected reply.write contains READONLY, found none"),
        ("n1.role == primary", "n2.role == primary", "expected n2.role == primary, found replica"),
        ("* An error", "* Nothing\n* An error", "the wrong choice 'Nothing' has no explanation"),
        ("mark: n2", "mark: n2->n3", "there is no node n3 to mark"),
        ("READONLY\n```", "READONLY\n  No.\n```", "is right, but is explained as a wrong one"),
        ("contains READONLY", "contains MOVED", "0 choices are right"),
        ("* OK | reply write == OK", "* OK | up n1", "2 choices are right"),
        ("goal: expect reply write == OK", "goal: expect up n1", "without any change"),
        ("allow: at * n2:", "allow: config", "the solution is not accepted"),
    ],
)
def test_the_check_finds_untrue_claims(old: str, new: str, problem: str) -> None:
    assert problem in "".join(check_document(parse_document(EXAMPLE.replace(old, new), "x")))


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("# A replica is read-only", "", "x, line 1: expected a line '# Title'"),
        ("== 1\n```", "== 1", "x, line 5: this block is not closed"),
        ("REPLICAOF\n```", "REPLICAOF", "this block is not closed"),
        ("from refused", "from other", "no scenario named 'other'"),
        ("task accepted", "task refused", "already in use"),
        ("on reply write", "reply write", "expected 'on EVENT'"),
        ("on reply write", "on promotion", "expected a type of event"),
        ("| reply write == OK", "| event promotion", "expected a type of event"),
        ("  mark: n2\n", "", "'then' needs indented lines"),
        ("  check: reply.write == none\n", "", "'then' needs indented lines"),
        ("mark: n2", "mark: n2.colour", "expected a part of a card"),
        ("n1.role ==", "n1.rank ==", "expected a fact such as n1.role, found 'n1.rank'"),
        ("n1.role ==", "n1.role is", "expected 'NODE.FACT OPERATOR VALUE'"),
        ("goal: expect", "goal:", "a goal must begin with expect"),
        (
            "nodes n1 n2",
            "node n1 n2",
            "x/refused: in 'node n1 n2': 'node' is not a statement",
        ),
        ("| reply write ==", "| reply writ ==", "expected the label of a reply"),
        ("scenario refused", "scenario refused without luck", "no safeguard 'luck'"),
        ("keeps a copy", "keeps a [copy](term:copy)", "no heading with the anchor 'copy'"),
        ("::ReplicationHistory", "::Mystery", "does not define 'Mystery'"),
        ("history.py", "mystery.py", "no such file"),
    ],
)
def test_an_invalid_document_gets_one_sentence(old: str, new: str, message: str) -> None:
    with pytest.raises(CourseError, match=re.escape(message)):
        list(check_document(parse_document(EXAMPLE.replace(old, new), "x")))


def test_a_number_is_judged_with_its_tolerance() -> None:
    lesson = find("lesson", "lag")
    prediction, result = blocks(lesson, "predict")[1], run_experiment(lesson, "crash")
    for answer, is_right in ((40, True), (44, True), (40.5, True), (45, False), (None, False)):
        verdict = judge(prediction, result, answer)
        assert verdict == {"is_right": is_right, "answer": "40", "mistake": None}


def with_answers(lines: str) -> Document:
    """Return the manual's example with other lines in place of its choices."""
    return parse_document(re.sub(r"(?s)\* OK.*?(?=\n```)", lines, EXAMPLE), "x")


def test_a_wrong_choice_gets_its_explanation() -> None:
    document = parse_document(EXAMPLE, "x")
    (prediction,) = blocks(document, "predict")
    result = run_experiment(document, "refused")
    mistakes = {answer: judge(prediction, result, answer)["mistake"] for answer in (0, 1, 7, None)}
    assert mistakes == {0: 0, 1: None, 7: None, None: None}


def test_a_mistake_explains_only_its_own_numbers() -> None:
    document = with_answers(
        "measure: time of reply write\ntolerance: 0.5\nmistake: 0 | Soon.\nmistake: 20..30 | Late."
    )
    (prediction,) = blocks(document, "predict")
    result = run_experiment(document, "refused")
    mistakes = {0.5: 0, 1: None, 7: None, 8: None, 19: None, 25: 1, 30.5: 1, 99: None}
    assert {answer: judge(prediction, result, answer)["mistake"] for answer in mistakes} == mistakes


@pytest.mark.parametrize(
    ("lines", "problem"),
    [
        ("tolerance: 0.1\nmistake: 7.9 | At once.", "the mistake 7.9 counts as right"),
        ("tolerance: 0.1\nmistake: 1..9 | Any.", "the mistake 8 counts as right"),
        ("tolerance: 0.1", "explains no mistake"),
    ],
)
def test_a_question_for_a_number_must_reject_a_misconception(lines: str, problem: str) -> None:
    document = with_answers(f"measure: time of reply write\n{lines}")
    assert problem in "".join(check_document(document))


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("lesson", "lines", "problem"),
    [
        (
            "lag",
            "at 5s n2: REPLICAOF NO ONE; at 5s n1: REPLICAOF n2",
            "the number of lost writes is 6, but should be 0",
        ),
        (
            "lag",
            "at 5s n1: CLIENT PAUSE 2000 WRITE; at 6s n2: REPLICAOF NO ONE; at 6s n1: REPLICAOF n2",
            "",
        ),
        ("lag", "at 2s heal", "a line must begin with 'at ... n1:' or 'at ... n2:'"),
        ("lag", "at five n1: FAILOVER", "in 'at five n1: FAILOVER': expected"),
        ("resync", "config n1: repl-backlog 1mb", "Bad directive"),
        (
            "resync",
            "config n1: repl-backlog-size 1mb",
            "the backlog has more than 80 kB",
        ),
        ("empty-restart", "at 5s start n1", "lost writes is 40, but should be 0"),
        ("quorum", "set down-after 9500ms", "but should be less than 9s"),
        (
            "linearizability",
            "load w1 to n1 rate 1 from 3500ms register write wait 1 100ms",
            "no write of w1 has succeeded. WAIT timed out",
        ),
        (
            "wait",
            "load w1 to n1 rate 10 until 5s wait 3 200ms",
            "confirmed writes is 0, but should be at least 10. WAIT timed out",
        ),
        ("quorum", "Set down-after 5,5 S", ""),
        ("resync", "config n1: repl-backlog-size 64 kB", ""),
        ("wait", "load w1 to n1 rate 10 until 5s WAIT 2 200ms", ""),
        ("commit-rule", "at 3,9s release n1->n3", ""),
        ("gossip", "at 8s a2: CLUSTER FAILOVER FORCE", "slot"),
        ("gossip", "at 8s b2: cluster failover takeover", ""),
        ("gossip", "at 3s a2: CLUSTER FAILOVER", "a step must come at 4s or later"),
        ("locks", "at 1.2s n2/w1: ZADD document 1 by-w1", "a step must come at 5s or later"),
        (
            "locks",
            "at 5s n2/w1: ZADD document 3 by-w1; at 6.5s n2/w1: ZADD document 1 by-w1",
            "only 1 line",
        ),
        ("timeouts", "load w1 to n1 rate 2 from 2s until 6200ms timeout 400ms counter add", ""),
        ("timeouts", "load w1 to n1 rate 2 from 2s until 6200ms", "w1 no longer counts"),
    ],
)
def test_a_task_is_judged_by_its_goal(lesson: str, lines: str, problem: str) -> None:
    document = find("lesson", lesson)
    tried = attempt(document, blocks(document, "task")[0], lines.split(";"))
    assert tried["is_solved"] == (not problem), tried["problem"]
    assert problem in tried["problem"]


@pytest.mark.parametrize(("browser", "is_opened"), [("firefox", True), ("lynx", False)])
def test_a_lesson_on_a_terminal_opens_its_page_if_a_browser_can_show_it(
    monkeypatch: pytest.MonkeyPatch, browser: str, is_opened: bool
) -> None:
    opened: list[str] = []
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setattr("webbrowser.get", lambda: webbrowser.GenericBrowser(browser))
    monkeypatch.setattr("pyredis.tools.lab.web.serve_course", opened.append)
    monkeypatch.setattr("pyredis.tools.lab.printer.Printer.print_document", lambda printer: None)
    main(["lesson", "pitfall/wait"])
    assert opened == ["pitfall/wait"] * is_opened


def test_a_lecturers_lesson_follows_the_built_in_ones(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "lessons").mkdir()
    (tmp_path / "lessons/01-read-only.md").write_text(EXAMPLE)
    monkeypatch.setenv("PYREDIS_COURSE", str(tmp_path))
    assert main(["list", "lessons"]) == main(["lesson", "20"]) == 0
    assert re.search(r"20  read-only .*Answer: b\) An error", capsys.readouterr().out, re.S)


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("lesson 99", "there is no lesson '99'; 'pyredis lab list lessons' lists them"),
        ("lesson none.md", "cannot read none.md"),
        ("run lesson/1/none", "lag has no scenario 'none'; choose from reads, crash"),
    ],
)
def test_an_unknown_name_gets_one_sentence(
    command: str, message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(command.split()) == 2
    assert message in capsys.readouterr().err
