"""The page of ``pyredis up --web``, with a simulated story that grows with each request."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.recorder import record
from pyredis.lab.story.summary import note
from pyredis.lab.web.server import WebServer
from pyredis.testbed.recorder import LiveRecorder
from tests.lab.pages import card, click, now
from tests.lab.samples import LiveGroup
from tests.support.browser import fail_once, watched_page

pytestmark = pytest.mark.needs("chromium")

FAILOVER = """nodes n1 n2
config n2: replicaof {n1}
set repl-diskless-sync-delay 0
sentinels s1
monitor mymaster n1 quorum 1 down-after 1s
load w1 to mymaster rate 5
at 2s kill n1
end 6s
"""


@pytest.fixture
def page(browser: Any) -> Iterator[Any]:
    story = record(parse_scenario(FAILOVER), 1).story

    def answer(_: object) -> dict[str, Any]:
        story["end"] += 1_000_000
        # The summary changes, and the outage above it comes and goes.
        summary = [*story["summary"], note(f"Running for {story['end']}")]
        outages = story["outages"][: story["end"] // 1_000_000 % 2]
        return {"story": json.loads(json.dumps(story | {"summary": summary, "outages": outages}))}

    with WebServer(answer, "app/live.js") as server:
        server.start()
        try:
            with watched_page(browser, f"http://127.0.0.1:{server.port}/") as page:
                page.goto(server.url)
                page.wait_for_selector(".card")
                yield page
        finally:
            server.shutdown()


def wait_for_two_stories(page: Any) -> None:
    for _ in range(3):  # A request follows the drawing of the story before it.
        page.wait_for_event("request")


def test_it_says_that_a_request_has_failed_and_recovers(page: Any) -> None:
    fail_once(page, "**/api")
    assert "The group has stopped, or" in page.get_by_role("alert").inner_text()
    (before,) = now(page)
    page.wait_for_selector(".disconnected", state="hidden")
    assert now(page)[0] > before


def test_the_past_is_marked_and_has_a_way_back(page: Any) -> None:
    assert not page.locator(".past").is_visible()
    page.locator(".event", has_text="kill n1").click()
    wait_for_two_stories(page)
    assert now(page) == [2]
    assert page.locator(".past").is_visible()
    click(page, "Back to the present")
    (before,) = now(page)
    wait_for_two_stories(page)
    assert now(page)[0] > before > 6
    assert not page.locator(".past").is_visible()


def test_new_stories_leave_the_focus_open_panels_and_slow_clicks_alone(page: Any) -> None:
    page.get_by_text("Summary as text").press("Enter")
    before = page.inner_text("details[open]")
    wait_for_two_stories(page)
    assert page.inner_text(":focus") == "Summary as text"
    assert page.locator("details[open]").count() == 1
    assert page.inner_text("details[open]") != before

    page.locator(".mark.fault path").hover()
    page.mouse.down()
    wait_for_two_stories(page)
    page.mouse.up()
    assert now(page) == [2]

    page.get_by_role("tab", name="Story").click()
    page.locator(".event", has_text="became the leader").press("Enter")
    page.locator("button.rule").click()
    wait_for_two_stories(page)
    assert page.locator(".source").is_visible()


@contextmanager
def live(browser: Any, recorder: LiveRecorder) -> Iterator[Any]:
    """Provide the page of a recorder to which the test reports."""
    with WebServer(lambda _: {"story": recorder.story()}, "app/live.js") as server:
        server.start()
        try:
            low = {"width": 1366, "height": 650}
            with watched_page(browser, "http://127.0.0.1:", viewport=low) as page:
                page.goto(server.url)
                yield page
        finally:
            server.shutdown()


def chips(page: Any, last: str) -> list[str]:
    page.locator(".chip", has_text=last).wait_for()
    return list(page.locator(".chip").all_inner_texts())[1:]


def test_what_no_client_has_measured_is_not_zero(browser: Any) -> None:
    group = LiveGroup()
    with live(browser, group) as page:
        assert chips(page, "not measured") == ["outages and losses not measured"]
        group.start_client()
        assert chips(page, "writes: 0") == ["no outage", "lost writes: 0"]
        group.advance([], 7_000_000)
        assert chips(page, "over") == ["longest outage over 6.9 s", "lost writes: not measured"]

    group = LiveGroup()
    group.start_client()
    group.apply("load", "w1", {"load": None})
    group.step("kill n1")
    with live(browser, group) as page:
        assert chips(page, "until")[0].startswith("no outage until the load ended")
        assert chips(page, "until")[1] == "lost writes: not measured"


def test_the_list_follows_the_present_until_the_user_scrolls(browser: Any) -> None:
    def is_in_view(text: str) -> bool:
        box = page.locator(".event", has_text=text).bounding_box()
        panel = page.locator(".inspector .panel").bounding_box()
        return bool(panel["y"] <= box["y"] <= panel["y"] + panel["height"] - box["height"] + 1)

    group = LiveGroup()
    group.start_client()
    for _ in range(40):
        group.step("cut n1")
    with live(browser, group) as page:
        page.wait_for_selector(".event")
        group.step("heal")
        group.apply("state", "n1", {"role": "replica", "primary": "n2"})
        assert is_in_view("n1 was demoted to a replica of n2")
        group.apply("lost", "w1", {"numbers": [0], "server": "n2"})
        assert is_in_view("w1 found that n2 lacks 1 acknowledged write")
        page.locator(".inspector .panel").evaluate("(panel) => { panel.scrollTop = 0; }")
        wait_for_two_stories(page)
        assert not is_in_view("w1 found")


def test_a_zoomed_timeline_follows_the_present(page: Any) -> None:
    click(page, "Zoom in")
    (before,) = now(page)
    while now(page)[0] < before + 5:
        wait_for_two_stories(page)
    slider = page.get_by_role("slider")
    ticks = [float(text.split()[0]) for text in slider.locator(".tick").all_text_contents()]
    assert before < min(ticks) < max(ticks) < min(ticks) + before


def test_after_an_hour_the_cells_show_each_history_by_its_length(browser: Any) -> None:
    def write(name: str, offsets: range, replica: str = "") -> None:
        for offset in offsets:
            for node in filter(None, (name, replica)):
                group.apply("state", node, {"offset": offset})
            group.advance([], group.now_us + 200_000)

    group = LiveGroup()
    group.start_client()
    for name in ("n1", "n2"):
        group.apply("state", name, {"replid": "aaaaaaaa", "fork": None, "offset": 0, "link": True})
    write("n1", range(10, 90_001, 10), "n2")
    write("n1", range(90_010, 120_001, 10))  # These are lost.
    second = {"replid": "bbbbbbbb", "fork": ["aaaaaaaa", 90_000], "offset": 90_000}
    group.apply("state", "n2", {"role": "primary", "primary": None} | second)
    group.apply("state", "n1", {"role": "replica", "primary": "n2"} | second | {"fork": None})
    group.apply("lost", "w1", {"numbers": [0], "server": "n2"})
    write("n2", range(90_010, 150_001, 10), "n1")
    assert group.now_us > 3600e6
    with live(browser, group) as page:
        looks = ("held.history-0", "gone", "held.history-1")
        paths = (card(page, "n1").locator(f".cells.{look}").get_attribute("d") for look in looks)
        cells = [path.count("M") for path in paths]
        assert [count / sum(cells) for count in cells] == pytest.approx(
            [3 / 6, 1 / 6, 2 / 6], abs=0.05
        )
        assert "lost writes" in card(page, "n1").text_content()
