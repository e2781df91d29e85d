"""The sandbox in headless Chromium. Every test fails on a console error or a foreign request."""

import re
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from pyredis.lab.web.api import Experiment, Sandbox
from tests.lab.pages import UNREADABLE, card, click, link, looks, now, scenario
from tests.lab.samples import PAIR
from tests.support.browser import choose, serve_sandbox, wait_for_run, watched_page

pytestmark = pytest.mark.needs("chromium")

Open = Callable[..., Any]
MARKUP = "</textarea><img/src=x/onerror=console.log(1)>"


@pytest.fixture
def sandbox(browser: Any) -> Iterator[Open]:
    """A function that serves a sandbox with a scenario, or the default one, and opens its page."""
    with ExitStack() as stack:

        def open_page(text: str | None = None, fragment: str = "") -> Any:
            api = Sandbox(None if text is None else Experiment(text))
            server = stack.enter_context(serve_sandbox(api))
            page = stack.enter_context(watched_page(browser, f"http://127.0.0.1:{server.port}/"))
            page.goto(server.url + fragment)
            wait_for_run(page)
            return page

        yield open_page


def test_a_failover_by_clicking_stepping_and_going_back(sandbox: Open) -> None:
    page = sandbox()
    assert "token" not in page.url
    choose(page, "n1", "Kill")
    wait_for_run(page, "at 5s kill n1")
    looks(page, "n1", "down")
    while "became the leader" not in (caption := page.locator(".caption p").inner_text()):
        page.keyboard.press("ArrowRight")
    assert page.evaluate(UNREADABLE) == []

    leader = caption.split()[0]
    choose(page, leader, "Kill")
    wait_for_run(page, f"s kill {leader}")
    assert 6 < now(page)[0] < 6.3
    assert page.locator(".event", has_text=f"{leader} became the leader").count() == 1
    assert page.locator(".event", has_text=f"{leader} confirmed").count() == 0

    click(page, "Undo")
    page.locator(".event", has_text=f"{leader} confirmed").wait_for()
    assert scenario(page).endswith("at 5s kill n1\n")
    page.keyboard.press("Control+Shift+Z")
    looks(page, leader, "down")

    page.get_by_role("tab", name="Safeguards").click()
    page.get_by_role("checkbox", name="corrections").uncheck()
    page.locator(".chip", has_text="without corrections").wait_for()
    page.locator(".safeguard", has=page.get_by_label("majority")).get_by_text("example").click()
    page.locator(".notice.alert", has_text="The run failed").wait_for()
    assert not page.get_by_role("checkbox", name="majority").is_checked()


def test_no_definition_covers_the_menu(sandbox: Open) -> None:
    page = sandbox()
    term = page.locator('.card[data-node="n2"] .term').first
    term.hover()
    assert page.locator(".definitions").is_visible()
    term.click()
    assert page.get_by_role("menu").is_visible()
    assert not page.locator(".definitions").is_visible()


def test_clicks_become_a_file_that_runs_on_real_processes(sandbox: Open, tmp_path: Path) -> None:
    page = sandbox(PAIR.replace("9s", "4.5s"))
    page.keyboard.press("Home")
    click(page, "Add a client")
    wait_for_run(page, "load w1 to primary")
    for node, label, other, line in [
        ("b", "Pause", "", "pause b"),
        ("b", "Resume", "", "resume b"),
        ("a", "Delay a link…", "b", "delay a -> b 300ms"),
        ("a", "Cut one link…", "b", "partition a from b"),
        ("a", "Cut off with…", "w1", "partition {a,w1}"),
        ("a", "Heal the network", "", "heal"),
        ("b", "Promote", "", "b: REPLICAOF NO ONE"),
        ("b", "Follow…", "a", "b: REPLICAOF a"),
        ("b", "Switch to it", "", "switch b"),
        ("b", "Shut down and restart", "", "restart b"),
    ]:
        choose(page, node, label)
        if other:
            card(page, other).click()
        wait_for_run(page, line)
        assert scenario(page).endswith(f"s {line}\n")
        page.keyboard.press("ArrowLeft")  # At a chosen time, the steps are close together.
        page.keyboard.press("ArrowRight")
        if line.startswith("delay"):
            assert page.locator(".pill.lag").text_content() == "+300 ms"
    with page.expect_download() as download:
        click(page, "Save")
    download.value.save_as(tmp_path / download.value.suggested_filename)
    click(page, "Share…")
    for label in ("Command", "Command for real processes"):
        _, *arguments = shlex.split(page.get_by_label(label, exact=True).input_value())
        # In a process, because Playwright occupies this thread's event loop.
        program = Path(sys.executable).with_name("pyredis")
        subprocess.run([program, *arguments], cwd=tmp_path, check=True)


def test_the_keyboard_alone_builds_a_cluster_and_kills_a_node(sandbox: Open) -> None:
    page = sandbox(PAIR)
    page.get_by_role("button", name="New…").press("Enter")
    page.get_by_role("radio", name="Sentinel").press("ArrowRight")
    page.get_by_role("checkbox", name="with a client").press("Space")
    page.get_by_role("button", name="Build").press("Enter")
    wait_for_run(page, "cluster 3 x 2")
    assert "load" not in scenario(page)
    for keys in (["Escape"], ["ArrowDown", "Enter"]):
        card(page, "b1").press("Enter")
        page.wait_for_selector("[role=menuitem]:focus")
        for key in keys:
            page.keyboard.press(key)
        assert page.locator(".card:focus").get_attribute("data-node") == "b1"
    looks(page, "b1", "paused")
    assert scenario(page).count("\nat ") == 1


def test_a_wrong_text_gets_one_message_and_keeps_the_last_run(sandbox: Open) -> None:
    page = sandbox(PAIR)
    editor = page.get_by_role("textbox", name="Scenario")
    editor.press("Control+End")
    editor.press_sequentially("at 1s kill z")  # these keys are not the viewer's shortcuts
    editor.press("Control+Enter")
    assert page.locator(".notice.alert").inner_text().startswith("Line 5: expected")
    assert page.locator(".editor .wrong").inner_text() == "at 1s kill z"
    assert page.locator(".card").count() == 2
    click(page, "Undo")
    assert scenario(page) == PAIR

    editor.fill(f"{PAIR}at 1s kill b\nexpect at 2s up b")
    click(page, "Run")
    click(page, "Remove the expectations")
    page.wait_for_selector(".sandbox:not(.incomplete, :has(.chip.failed)) [aria-valuemax='9']")
    click(page, "+10 s")
    page.wait_for_selector("[role=slider][aria-valuemax='19']")


def test_a_link_runs_only_after_a_click_and_its_markup_is_text(sandbox: Open) -> None:
    text = f"title {MARKUP}\nnodes z\nat 1s z: SET {MARKUP} 1\nend 2s"
    page = sandbox(PAIR, link(text, seed="7"))
    assert page.locator("dialog pre").inner_text() == text
    sent: list[str] = []
    page.on("request", lambda request: sent.append(request.post_data or ""))
    page.keyboard.press("Enter")  # the focus is on Cancel
    page.reload()
    page.wait_for_selector("dialog")
    assert sent
    assert not any("nodes z" in each for each in sent)

    click(page, "Run this scenario")
    wait_for_run(page, "nodes z")
    assert page.locator("h1").inner_text() == MARKUP
    assert page.locator("img").count() == 0
    click(page, "Share…")
    assert page.get_by_label("Link", exact=True).input_value() == page.url
    page.reload()  # its own experiment needs no confirmation
    page.locator(".chip", has_text="seed 7").wait_for()


def test_hostile_links_get_one_message(sandbox: Open) -> None:
    page = sandbox(PAIR)
    for fragment, message in [
        ("#%E0%A4%A", "This link is damaged"),
        (link("nodes a", seed="1e9"), "This link is damaged"),
        (link("nodes a", without=MARKUP), "This link is damaged"),
        (link("x" * 70_000), "This link is damaged"),
        (link("cluster 26 x 5"), "at most 30 hosts"),
        (link("nodes a\nconfig a: include /etc/passwd"), "Line 2: expected a directive"),
        (link(MARKUP), MARKUP[:20]),
    ]:
        page.locator(".notice:not(.advice)").evaluate("(notice) => notice.replaceChildren()")
        page.evaluate("(fragment) => { location.hash = fragment; }", fragment)
        if "damaged" not in message:
            click(page, "Run this scenario")
        assert message in page.locator(".notice.alert p").inner_text()
    assert page.locator(".card").count() == 2


def test_a_page_without_the_token_gets_one_message(browser: Any) -> None:
    with serve_sandbox(Sandbox()) as server, browser.new_page() as page:
        page.goto(server.url.partition("?")[0])
        assert page.get_by_role("alert").inner_text().startswith("Open the address")
        page.goto(server.url.partition("?")[0] + link(PAIR))
        page.reload()
        assert page.inner_text(".problem pre") == PAIR
        assert "paste the link" in page.inner_text(".problem")


def test_a_raft_group_is_built_and_broken_by_clicking(sandbox: Open) -> None:
    page = sandbox(PAIR)
    click(page, "New…")
    page.get_by_role("radio", name="Raft").check()
    click(page, "Build")
    wait_for_run(page, "raft 3")
    assert page.get_by_role("button", name="Slow").is_visible()
    page.get_by_label("Point of view").select_option("n3")
    assert "its leader" in card(page, "n1").text_content()
    page.get_by_label("Point of view").select_option("")

    choose(page, "n2", "Switch to it")
    wait_for_run(page, "switch n2")
    page.locator(".event", has_text="n2 became a candidate in term 2").click()
    assert page.locator("g.packet.RequestVote").count() > 0
    page.get_by_role("tab", name="Story").click()
    page.locator(".event", has_text="n2 became the leader of term 2").click()
    looks(page, "n2", "primary")
    for label, line in [
        ("Kill", "kill n2"),
        ("Erase", "erase n2"),
        ("Start", "start n2"),
        ("Time out", "time-out n2"),
    ]:
        choose(page, "n2", label)
        wait_for_run(page, line)
        assert page.evaluate(UNREADABLE) == []
    assert page.locator(".notice.alert").count() == 0


def stepped_captions(page: Any) -> str:
    """Step from the start to the last major event, and return all captions and tags on the way."""
    page.locator("h1").click()
    page.keyboard.press("Home")
    seen = []
    for _ in range(page.locator(".inspector .event").count()):
        page.keyboard.press("ArrowRight")
        tags = page.locator(".card .pill.tag").all_text_contents()
        seen.append(f"{page.inner_text('.caption p')} {tags}")
        assert page.evaluate(UNREADABLE) == []
    return "\n".join(seen)


def positions(page: Any) -> list[str]:
    return list(page.locator('.switches [aria-pressed="true"]:visible').all_inner_texts())


def switch(page: Any, label: str, line: str) -> None:
    click(page, label)
    wait_for_run(page, line)
    page.wait_for_selector(".sandbox:not(.incomplete)")
    assert label in positions(page)


def test_a_crash_erases_the_replica_under_redis_rules_and_not_under_ours(sandbox: Open) -> None:
    page = sandbox(f"{PAIR}load w1 to a rate 5 until 3s\n")
    assert positions(page) == ["Redis", "Snapshots"]
    switch(page, "None", 'set save ""')
    choose(page, "a", "Crash and restart")
    wait_for_run(page, "at 5s kill aat 5.5s start a")
    story = stepped_captions(page)
    assert "a came back empty, without its 10 acknowledged writes: it saves nothing" in story
    assert "to disk ['came back empty']" in story
    assert "b replaced its data with that of a, which is empty" in story
    assert "'data erased'" in story
    assert page.locator('.card[data-node="b"] .strike').count() > 0
    assert page.inner_text(".chip.harm") == "10 writes lost"

    switch(page, "pyredis", "set defaults pyredis")
    story = stepped_captions(page)
    assert (
        "a took its data back from b, and has 10 acknowledged writes ['data taken back']" in story
    )
    assert "erased" not in story
    assert page.locator('.link.move[data-ends="b a"]').count() == 1
    assert page.locator(".chip.harm").count() == 0

    click(page, "Snapshots")
    page.locator(".event", has_text="a replayed its journal").click()
    assert "journal replayed" in card(page, "a").text_content()
    click(page, "Undo")
    click(page, "Undo")
    page.wait_for_selector(".chip.harm")
    assert "Redis" in positions(page)


def test_the_example_keeps_its_data_if_its_comment_is_followed(sandbox: Open) -> None:
    page = sandbox(PAIR)
    page.get_by_label("Examples").select_option(label="empty-primary")
    page.wait_for_selector(".chip.harm")
    line = re.findall(r'#.*"(.*)"', scenario(page))[0]
    page.get_by_role("textbox", name="Scenario").fill(f"{scenario(page)}{line}")
    click(page, "Run")
    page.wait_for_selector(".sandbox:not(.incomplete, :has(.chip.harm)) .chip.passed")
    assert "pyredis" in positions(page)
