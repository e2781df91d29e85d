"""The glossary is the only source of definitions, and only marked words have one."""

import re
from pathlib import Path
from typing import Any

import pytest

import pyredis
from pyredis.lab.glossary import definitions, marks_in
from pyredis.tools.lab import main
from tests.lab.pages import advance_to, wait_for_step
from tests.soak.lesson_screens import course_page

PACKAGE = Path(pyredis.__file__).parent


def test_the_entries_are_sorted_and_short() -> None:
    names = [entry["name"].lower() for entry in definitions().values()]
    assert names == sorted(names)
    for anchor, entry in definitions().items():
        assert re.fullmatch(r"[a-z-]+", anchor)
        assert len(re.findall(r"\.(?: |$)", entry["text"])) in (1, 2, 3), anchor
        assert "](" not in entry["text"], "a page shows the text as it is"


def test_each_mark_in_the_code_names_an_entry() -> None:
    """The parser of lessons checks their marks."""
    sources = [*PACKAGE.glob("lab/**/*.py"), *PACKAGE.glob("course/*.py")]
    anchors = {
        anchor
        for path in sources
        if path.name != "glossary.py"
        for anchor, _ in marks_in(path.read_text("utf-8"))
    }
    for path in PACKAGE.glob("lab/web/static/*.js"):
        source = path.read_text("utf-8")
        for words in re.findall(r'(?:\bterms: |Term: |defined\(|about\("\w+", )"(.+?)"', source):
            anchors.update(words.split())
    assert {"sdown", "leader-of-raft", "replication-id", "fork-point"} <= anchors
    assert anchors <= definitions().keys()


def test_a_printed_lesson_has_no_marks(capsys: pytest.CaptureFixture[str]) -> None:
    main(["lesson", "13", "--text"])
    printed = capsys.readouterr().out
    assert "term:" not in printed
    assert "lineariz" not in printed, "lesson 14 teaches that word"
    main(["lesson", "1", "--text"])
    assert "term:" not in capsys.readouterr().out


@pytest.mark.needs("chromium")
def test_a_word_has_the_definition_that_its_author_has_marked(browser: Any) -> None:
    with course_page(browser, "laptop") as page:
        page.evaluate("location.hash = 'lesson/13'")
        page.get_by_label("Section").select_option("Calls with IDs")
        page.locator(".headline", has_text="gives each visit an ID").wait_for()
        assert page.locator(".headline .term").count() == 0

        page.evaluate("location.hash = 'lesson/4'")
        page.locator("h1", has_text="power cuts").wait_for()
        page.get_by_label("Section").select_option("The first crash, with the defaults of pyredis")
        wait_for_step(page)
        page.locator(".headline .term", has_text="journal").hover()
        assert page.inner_text(".definitions dd") == definitions()["journal"]["text"]

        # The labels of the picture name their terms, too.
        for term in page.locator(".stage .term").all():
            assert set(term.get_attribute("data-terms").split()) <= definitions().keys()
        page.locator(".stage .term", has_text="acknowledged").last.hover()
        assert page.inner_text(".definitions dt") == "acknowledged"

        advance_to(page, "text")
        page.locator(".notes .term", has_text="AOF").first.focus()
        assert page.inner_text(".definitions dt") == "AOF"
