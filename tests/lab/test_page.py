"""``pyredis lab run --html``: the page as a file. test_viewer.py opens it in a browser."""

import base64
import gzip
import json
import random
import re
from pathlib import Path
from typing import Any

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.format import StoryError
from pyredis.lab.story.recorder import record
from pyredis.lab.web.page import PAGE_LIMIT, render_page
from pyredis.tools.lab import main

SCENARIO = "nodes a\nload w to a from 1s until 2s\nend 3s\n"


@pytest.fixture
def story() -> Any:
    return json.loads(json.dumps(record(parse_scenario(SCENARIO), 1).story))


def embedded(page: str) -> Any:
    (packed,) = re.findall(r'id="stories">([^<]*)<', page)
    return json.loads(gzip.decompress(base64.b64decode(packed)))


def incompressible() -> str:
    return random.Random(1).randbytes(PAGE_LIMIT).hex()


def test_page_embeds_the_story_and_is_reproducible(story: Any) -> None:
    page = render_page([story])
    assert embedded(page) == [story]
    assert render_page([story]) == page


def test_title_is_escaped(story: Any) -> None:
    story["title"] = "</title><b>$x"
    assert "<title>&lt;/title&gt;&lt;b&gt;$x</title>" in render_page([story])


def test_heartbeats_are_omitted_to_fit_the_limit(story: Any) -> None:
    story["heartbeats"] = [incompressible()]
    page = render_page([story])
    assert len(page) < PAGE_LIMIT
    assert embedded(page) == [{**story, "heartbeats": None}]


@pytest.mark.slow
def test_story_that_cannot_fit_is_refused(story: Any) -> None:
    story["scenario"] = incompressible()
    with pytest.raises(StoryError, match="too many events"):
        render_page([story])


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The arguments that run a small scenario in an empty working directory."""
    monkeypatch.chdir(tmp_path)
    Path("small.txt").write_text(SCENARIO)
    Path("damaged.json").write_text('{"pyredis-story": 1')
    return ["run", "small.txt"]


def test_command_line_puts_a_saved_story_beside_the_run(run: list[str]) -> None:
    assert main([*run, "--seed", "7", "--story", "saved.json"]) == 0
    assert main([*run, "--html", "page.html", "--compare", "saved.json"]) == 0
    assert [each["seed"] for each in embedded(Path("page.html").read_text("utf-8"))] == [1, 7]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--compare damaged.json", "--compare requires --html"),
        ("--html page.html --compare damaged.json", "damaged.json"),
        ("--html page.html --compare missing.json", "cannot read missing.json"),
        ("--html missing/page.html", f"cannot write {Path('missing/page.html')}"),
        ("--html page.html --compare", "--compare"),
    ],
)
def test_wrong_options_get_one_line(
    run: list[str], capsys: pytest.CaptureFixture[str], options: str, message: str
) -> None:
    assert main([*run, *options.split()]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line
    assert not Path("page.html").exists()
