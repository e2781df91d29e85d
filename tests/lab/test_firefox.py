"""The pages in Firefox, in a language with a decimal comma."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis.lab.web.editing import add_client, new_group
from pyredis.lab.web.page import render_page
from pyredis.lab.web.server import WebServer
from pyredis.tools.lab import main
from pyredis.tools.lab.web import _sandbox
from tests.course.exercises.answers import ANSWERS
from tests.lab.pages import MISLEADING_CROSSES, cutting_each_link
from tests.lab.samples import PAIR, LiveGroup
from tests.support.browser import serve_sandbox
from tests.support.firefox import Firefox, german_firefox

pytestmark = pytest.mark.needs("firefox-esr")

IS_IDLE = ".sandbox:not([aria-busy=true], .incomplete):has(.card)"


@pytest.fixture(scope="module")
def firefox(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Firefox]:
    pytest.importorskip("marionette_driver", reason="needs the extra 'browser'")
    with german_firefox(tmp_path_factory.mktemp("profile")) as browser:
        yield browser


@pytest.fixture
def served() -> Iterator[str]:
    """The address of a sandbox and a course."""
    with serve_sandbox(_sandbox()) as server:
        yield server.url


def test_the_browser_is_german(firefox: Firefox, served: str) -> None:
    firefox.goto(served)
    assert firefox.evaluate("return (2.5).toLocaleString()") == "2,5"


def test_a_crash_under_both_defaults(firefox: Firefox, served: str) -> None:
    firefox.goto(served)
    firefox.find(IS_IDLE)
    firefox.fill("textarea", f"{PAIR}load w1 to a rate 5 until 3 s\nat 3,5s cut b\n")
    firefox.click("button", "Run")
    firefox.find(f"{IS_IDLE} .event", "3.500 s")
    firefox.click(".switches button", "None")
    firefox.find(f"{IS_IDLE} .editor pre", 'set save ""')
    firefox.click('.card[data-node="a"] .name')
    firefox.click("[role=menuitem]", "Crash and restart")
    firefox.find(f"{IS_IDLE} .chip.harm", "10 writes lost")
    firefox.click(".event", "b replaced its data")
    assert "data erased" in firefox.texts(".pill.tag")
    firefox.click(".switches button", "pyredis")
    firefox.find(f"{IS_IDLE}:not(:has(.chip.harm)) .editor pre", "set defaults pyredis")
    firefox.click(".inspector [role=tab]", "Story")
    firefox.find(".event", "a took its data back from b")


def test_a_comparison_names_both_settings(firefox: Firefox, tmp_path: Path) -> None:
    story, page = tmp_path / "usual.json", tmp_path / "both.html"
    run = "run loss-two-primaries --quiet --no-causes".split()
    main([*run, "--story", str(story)])
    settings = "--set min-replicas-to-write=1 --set min-replicas-max-lag=1".split()
    main([*run, *settings, "--html", str(page), "--compare", str(story)])
    firefox.goto(page.as_uri())
    firefox.find(".chip", "longest outage over 6.9 s")
    assert firefox.texts(".differences code") == [
        f"min-replicas-{name} {value}"
        for value in ("1", "not set")
        for name in ("to-write", "max-lag")
    ]


@pytest.mark.parametrize("width", [320, 375, 1366])
def test_the_failed_link_is_crossed_out(firefox: Firefox, tmp_path: Path, width: int) -> None:
    group = add_client(new_group("sentinels", {"replicas": 2, "sentinels": 3}), 1_000_000)
    story, links = cutting_each_link(group.replace("end 20s", ""))
    page = tmp_path / "page.html"
    page.write_text(render_page([story]), encoding="utf-8")
    firefox.goto(f"{page.as_uri()}#t=0")
    firefox.find(".card")
    # Its window cannot be as narrow as a phone.
    firefox.evaluate(f"document.body.style.width = '{width}px'")
    firefox.wait(f"return document.querySelector('.stage svg').viewBox.baseVal.width < {width}")
    assert firefox.evaluate(f"return ({MISLEADING_CROSSES})({links})") == []


def test_a_live_page_follows_the_present(firefox: Firefox) -> None:
    group = LiveGroup()
    for _ in range(40):
        group.step("cut n1")
    with WebServer(lambda _: {"story": group.story()}, "app/live.js") as server:
        server.start()
        try:
            firefox.goto(server.url)
            firefox.find(".chip", "outages and losses not measured")
            group.apply("state", "n1", {"role": "replica", "primary": "n2"})
            event = firefox.find(".event", "n1 was demoted")
            bottom = firefox.evaluate("return arguments[0].getBoundingClientRect().bottom", event)
            assert 0 < bottom <= firefox.evaluate("return innerHeight")
        finally:
            server.shutdown()


def test_a_returning_tab_shows_the_newest_text(firefox: Firefox, served: str) -> None:
    solution = ANSWERS["hash-slots"].solution
    session = firefox.session
    first = session.current_window_handle
    firefox.goto(f"{served}#exercise/hash-slots")
    firefox.fill("textarea", "older")
    firefox.click("a", "Contents")
    session.switch_to_window(session.open("tab")["handle"])
    firefox.goto(f"{served}#exercise/hash-slots")
    firefox.fill("textarea", solution)
    firefox.click("button", "Grade")
    firefox.find(".verdict", "Passed.")
    session.close()
    session.switch_to_window(first)
    session.go_back()
    firefox.find(".verdict", "Passed.")
    assert firefox.find("textarea").get_property("value") == solution
