"""The requests of the course's page. test_course_page.py and test_site.py use the page."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pyredis.course.exercises.library import CATALOG
from pyredis.course.exercises.submission import LocalModule
from pyredis.course.library import find, installed
from pyredis.course.web.api import with_course
from pyredis.course.web.worker import Worker
from pyredis.lab.web.api import Sandbox
from tests.course.exercises.answers import ANSWERS
from tests.lab.samples import MARKUP, OWN


@pytest.fixture
def own(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "lessons").mkdir()
    (tmp_path / "lessons/own.md").write_text(OWN)
    monkeypatch.setenv("PYREDIS_COURSE", str(tmp_path))
    return tmp_path / "lessons/own.md"


def ask(type_: str, sandbox: Sandbox | None = None, **values: Any) -> Any:
    request = json.dumps({"type": type_, **values})
    return json.loads((sandbox or with_course(Sandbox())).handle_json(request))


def test_the_catalog_has_markup_as_text_and_only_safe_links(own: Path) -> None:
    catalog = ask("course")
    assert [len(catalog[kind]) for kind in ("lesson", "pitfall", "exercise")] == [20, 19, 27]
    assert str(CATALOG.parent.parent) not in json.dumps(catalog)  # a site is public
    ((tag, _, content),) = catalog["lesson"][-1]["blocks"][0]["markdown"]
    assert tag == "p"
    assert MARKUP in content[0]
    assert [each[:2] for each in content if not isinstance(each, str)] == [
        ["a", {"href": "https://redis.io/"}],
        ["a", {"href": "#exercise/vote-rule"}],
    ]


def test_a_faulty_lesson_is_named(own: Path) -> None:
    own.write_text("no title")
    assert ask("course")["error"].startswith("The course has an error: own, line 1: ")


def test_a_run_judges_the_predictions(own: Path) -> None:
    number = len(installed("lesson"))
    result = ask("experiment", kind="lesson", number=number, name="one", answers={"2": 1, "4": 1.0})
    assert [each["is_right"] for each in result["verdicts"].values()] == [False, True]
    assert result["story"]["events"][result["scenes"][1]["event"]]["text"].startswith("a replied")


def test_a_failed_attempt_shows_the_error_reply_to_a_command() -> None:
    blocks = [block["type"] for block in find("lesson", "1")["blocks"]]
    tried = ask("attempt", kind="lesson", number=1, block=blocks.index("task"), text="at 5s n1: X")
    assert "A command was refused at 5s n1: X: ERR unknown command" in tried["problem"]


@pytest.mark.slow
def test_an_endless_script_in_an_attempt_is_stopped() -> None:
    blocks = [block["type"] for block in find("lesson", "1")["blocks"]]
    sandbox = with_course(Sandbox())
    text = 'at 1s n1: EVAL "while true do string.rep(1, 1e7) end" 0'
    with Worker(sandbox, limit_s=1):
        tried = ask(
            "attempt", sandbox, kind="lesson", number=1, block=blocks.index("task"), text=text
        )
    assert tried["error"].startswith("The run was stopped")


def test_a_grade_advances_by_one_run_and_abandoned_ones_are_closed() -> None:
    loaded = set()

    @contextmanager
    def load(source: str, filename: str, library: str) -> Iterator[LocalModule]:
        loaded.add(source[-1])
        try:
            yield LocalModule(source, filename)
        finally:
            loaded.remove(source[-1])

    sandbox, solution = with_course(Sandbox(), load), ANSWERS["partial-resync"].solution
    done = [ask("grade", sandbox, name="partial-resync", text=f"{solution}#{n}") for n in "ABCAD"]
    assert [len(each["grade"]["checks"]) for each in done] == [1, 1, 1, 2, 1]
    assert not any(each["complete"] for each in done)
    assert loaded == {"A", "C", "D"}


@pytest.mark.parametrize(
    ("type_", "values", "message"),
    [
        ("grade", {"name": str(CATALOG / "vote-rule.toml")}, "no valid name"),
        ("grade", {"name": "nothing"}, "unknown exercise"),
        ("grade", {"text": "#" * 100_001}, "at most 100,000 characters"),
        ("experiment", {"number": "x.md"}, "no valid number"),
        ("experiment", {"number": 0}, "there is no lesson"),
        ("experiment", {"kind": "../lesson"}, "no valid kind"),
        ("experiment", {"answers": {"2": "a"}}, "no valid answers"),
        ("experiment", {}, "has no scenario"),
        ("attempt", {"block": 0}, "no valid block"),
        ("attempt", {"block": 1000}, "no valid block"),
    ],
)
def test_an_invalid_request_gets_one_sentence(
    type_: str, values: dict[str, Any], message: str
) -> None:
    usual = {"kind": "lesson", "number": 1, "name": "", "text": "", "answers": {}}
    assert message in ask(type_, **{**usual, **values})["error"]
