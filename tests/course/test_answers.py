"""Each closing question of a lesson has a model answer, and what the answers state is true."""

import re

import pytest

from compat.scenarios.claims import ANSWERS, Claim, claims, failures, with_answers
from pyredis.course.document import Document
from pyredis.course.experiments import scenario_text
from pyredis.course.library import find, installed
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner

LESSONS = installed("lesson")
each_lesson = pytest.mark.parametrize("lesson", LESSONS, ids=lambda lesson: lesson["name"])


@each_lesson
def test_each_question_has_an_answer_with_a_run_or_an_argument(lesson: Document) -> None:
    texts = (block["markdown"] for block in lesson["blocks"] if block["type"] == "text")
    section = next(each for each in texts if each.startswith("## Questions"))
    questions = [
        " ".join(each.split()) for each in re.findall(r"(?m)^\d+\. .*(?:\n   .*)*", section)
    ]
    (path,) = ANSWERS.glob(f"[0-9][0-9]-{lesson['name']}.md")
    _, *parts = re.split(r"(?m)^## (.*)\n", path.read_text("utf-8"))
    assert parts[::2] == questions != []
    for answer in parts[1::2]:
        assert ("\nexpect " in answer) != answer.rstrip().endswith("*By argument.*"), answer


@pytest.mark.slow
@each_lesson
def test_the_runs_of_the_answers_show_what_they_state(lesson: Document) -> None:
    document = with_answers(lesson)
    for name in document["experiments"].keys() - lesson["experiments"].keys():
        outcome = Runner().run(parse_scenario(scenario_text(document, name)), 1)
        assert outcome.succeeded, f"{name}: {outcome.violations[0]}"


@pytest.mark.linux("real processes use several loopback addresses")
def test_a_prediction_becomes_a_claim_about_redis_with_its_tolerance() -> None:
    bounds = ("expect lost-writes >= 36", "expect lost-writes <= 44")
    assert claims(find("lesson", "lag"), "crash")[-1] == Claim(bounds)


@pytest.mark.needs("redis-server")
def test_a_run_on_redis_reports_each_false_claim(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("compat.scenarios.claims.redis_server", lambda: "redis-server")
    lines = ("expect at 0s down n1", "expect n1: DBSIZE == 0", "expect n1: DBSIZE == 1")
    early, true, late = (Claim((line,)) for line in lines)
    text = "nodes n1\nset ha-extensions none\nend 100ms\n"
    assert failures(text, [early, true, late], 1) == {early: "n1 is up", late: "found '0'"}
