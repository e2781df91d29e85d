"""The lab's page in headless Chromium. Every test fails on a console error or a network request."""

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.counterfactual import add_causes
from pyredis.lab.story.recorder import record
from pyredis.lab.web.editing import add_client, new_group
from pyredis.tools.lab.files import read_scenario
from tests.lab.pages import MISLEADING_CROSSES, UNREADABLE, Open, card, cutting_each_link, now
from tests.lab.samples import PAIR, story

pytestmark = pytest.mark.needs("chromium")

UNREADABLE_WHILE_STEPPING = f"""(length) => Array.from({{ length }}).flatMap(() => {{
  document.body.dispatchEvent(new KeyboardEvent("keydown", {{ key: "ArrowRight", bubbles: true }}));
  return ({UNREADABLE})();
}})"""


def test_why_leads_from_the_promotion_back_to_the_fault(show: Open) -> None:
    recording = record(read_scenario("first-failover")[1], 1)
    add_causes(recording, Runner())
    page = show(recording.story)
    assert 6 < now(page)[0] < 7.5
    page.get_by_role("tab", name="Why?").click()
    causes = page.locator(".causes").inner_text()
    assert all(each in causes for each in ("kill n1", "became the leader", "selected n3"))
    page.locator(".causes .event.fault").click()
    assert now(page) == [5]
    assert "down" in card(page, "n1").text_content()


def test_decision_shows_the_source_of_its_rule(show: Open) -> None:
    events = story("first-failover")["events"]
    sdown = next(each for each in events if each.get("rule") == "MarkedSdown" and each["major"])
    page = show(story("first-failover"))
    page.locator(f'.event[data-id="{sdown["id"]}"]').click()
    page.locator("button.rule").click()
    assert page.locator(".source").is_visible()
    assert f"def {sdown['function']}(" in page.locator(".source").inner_text()
    assert "group.mark_down(" in page.locator(".source mark").inner_text()


def test_why_not_and_beliefs_before_the_failure_is_detected(show: Open) -> None:
    page = show(story("first-failover"))
    page.locator(".mark.fault path").first.click()
    card(page, "s1").click()
    assert "not needed" in page.locator(".unmet").inner_text()
    page.get_by_role("button", name="as s1 believes").click()
    assert "primary" in card(page, "n1").get_attribute("class")
    assert card(page, "n1").locator(".tag").text_content() == "really down"
    page.keyboard.press("Escape")
    assert "down" in card(page, "n1").get_attribute("class")


def test_why_not_marks_the_first_unmet_condition_and_its_rule(show: Open) -> None:
    page = show(story("first-failover"))
    page.locator(".event", has_text="(SDOWN)").first.click()
    page.keyboard.press("n")
    assert page.locator(".met").count() == 2
    assert "it has counted a quorum" in page.locator(".unmet > strong").inner_text()
    assert "def check_odown(" in page.locator(".unmet > .listing mark").inner_text()
    page.locator(".unmet .rule").click()
    assert "MarkedOdown" in page.locator(".source").inner_text()


def test_a_sentinel_leads_only_after_it_has_counted_its_votes(show: Open) -> None:
    events = story("first-failover")["events"]
    elected = next(each for each in events if each.get("rule") == "Elected")
    page = show(story("first-failover"))
    page.locator(f'.event[data-id="{elected["id"]}"]').click()
    winner = card(page, elected["node"])
    assert "leader" in winner.text_content()
    assert "count" not in winner.text_content()
    elected_at = now(page)
    while now(page) == elected_at:
        page.keyboard.press("Shift+ArrowLeft")
    assert "candidate" in winner.text_content()
    assert "count" in winner.text_content()


def test_slow_and_held_links_are_drawn_however_many_they_are(show: Open) -> None:
    steps = "at 1s delay a -> b 300ms\nat 1s hold c -> a\nat 2s delay d -> {a,b,c} 1s\nend 3s"
    page = show(record(parse_scenario(f"nodes a b c d\n{steps}"), 1).story)
    page.keyboard.press("End")
    assert sorted(page.locator(".pill").all_text_contents()) == ["+300 ms", "held", "out: +1 s"]


def test_a_moving_slot_is_drawn(show: Open) -> None:
    page = show(story("resharding"))
    page.locator(".event", has_text="MIGRATE").first.click()
    assert page.locator(".pill.move").text_content() == "slot 0"
    assert "migrating slot 0" in card(page, "a1").text_content()
    assert "importing slot 0" in card(page, "b1").text_content()


def test_keyboard_steps_through_the_major_events(show: Open) -> None:
    major = [e for e in story("first-failover")["events"] if e["major"] and e["time"] > 0]
    page = show(story("first-failover"))
    page.keyboard.press("Home")
    for key, index in [("ArrowRight", 0), ("ArrowRight", 1), ("ArrowRight", 2), ("ArrowLeft", 1)]:
        page.keyboard.press(key)
        assert page.locator(".caption p").inner_text() == major[index]["text"]
    page.keyboard.press("End")
    assert now(page) == [27]
    page.keyboard.press("Space")  # plays from the start again
    page.wait_for_function("() => document.querySelector('[role=slider]').ariaValueNow > 0.01")
    page.keyboard.press("Space")
    assert now(page)[0] < 35
    card(page, "s2").focus()
    page.keyboard.press("Enter")
    assert page.locator(".lead").inner_text() == "Failover of mymaster by s2"


def test_the_axis_is_linear_until_the_reader_makes_it_elastic(show: Open) -> None:
    page = show(story("first-failover"))

    def election_width() -> float:
        return sum(
            each.bounding_box()["width"] for each in page.locator(".outage > rect").all()[1:3]
        )

    assert election_width() < 20
    page.keyboard.press("e")
    assert election_width() > 60


def test_dragging_moves_both_runs(show: Open) -> None:
    page = show(story("first-failover"), story("first-failover", 2), inspector=False)
    box = page.get_by_role("slider").first.bounding_box()
    page.mouse.move(box["x"] + 100, box["y"] + 20)
    page.mouse.down()
    page.mouse.move(box["x"] + box["width"], box["y"] + 20, steps=5)
    page.mouse.up()
    assert now(page) == [27, 27]
    page.get_by_role("button", name="First difference").click()
    assert now(page)[0] < 6.5
    assert page.evaluate(UNREADABLE) == []


def test_themes_and_print(show: Open) -> None:
    page = show(story("first-failover"))
    ink = "() => getComputedStyle(document.body).color"
    light = page.evaluate(ink)
    page.get_by_role("button", name="More…").click()
    page.get_by_role("button", name="Theme").click()
    assert page.evaluate(ink) != light
    page.emulate_media(media="print")
    assert page.evaluate(ink) == light
    assert not page.locator("nav").is_visible()


@pytest.mark.parametrize(
    "name", ["first-steps", "first-failover", "split-brain", "resharding", "twelve"]
)
def test_drawings_are_readable_at_every_major_event(show: Open, name: str) -> None:
    page = show(story(name), inspector=False)
    for width, height in [(1280, 720), (1920, 1080)]:
        page.set_viewport_size({"width": width, "height": height})
        page.evaluate("() => new Promise(requestAnimationFrame)")
        page.keyboard.press("Home")
        major = sum(each["major"] for each in story(name)["events"])
        assert page.evaluate(UNREADABLE_WHILE_STEPPING, major) == []
        assert now(page)[0] > 0


def test_markup_in_titles_and_keys_is_shown_as_text(show: Open) -> None:
    markup = "</script><img/src=x/onerror=console.log(1)>"
    text = f"title {markup}\nnodes a\nat 1s a: SET {markup} 1\nend 2s"
    page = show(record(parse_scenario(text), 1).story)
    assert page.title() == page.locator("h1").inner_text() == markup
    assert markup in page.locator(".caption p").inner_text()
    for tab in page.get_by_role("tab").all():
        tab.click()
        assert page.locator("img").count() == 0


def test_damaged_story_gets_one_message(show: Open) -> None:
    page = show({**story("first-steps"), "states": 7})
    assert page.locator("body").inner_text().startswith("The story in this page is damaged.")


def test_an_unfinished_simulation_has_its_seed_and_no_verdict(show: Open) -> None:
    # The client has the name of a property that every object of JavaScript inherits.
    text = "nodes a\nload valueOf to a\nexpect up a\nend 2s"
    whole = record(parse_scenario(text, "own"), 1).story
    page = show({**whole, "trace": "", "summary": []})
    assert page.locator(".chip").all_inner_texts() == ["seed 1"]


@pytest.mark.parametrize(
    ("kind", "sizes"),
    [
        ("sentinels", {"replicas": 2, "sentinels": 3}),
        ("sentinels", {"replicas": 1, "sentinels": 5}),
        ("cluster", {"shards": 3, "replicas": 1}),
        ("raft", {"tolerated failures": 2}),
        ("replication", {"replicas": 3}),
    ],
)
def test_a_cross_can_only_mean_the_link_that_has_failed(
    show: Open, kind: str, sizes: dict[str, int]
) -> None:
    group = add_client(new_group(kind, sizes), 1_000_000).replace("end 20s", "")
    run, links = cutting_each_link(group)
    page = show(run, inspector=False)
    problems = {}
    for width in (320, 375, 480, 640, 768, 1024, 1366):
        page.set_viewport_size({"width": width, "height": 650})
        page.evaluate("() => new Promise(requestAnimationFrame)")
        page.keyboard.press("Home")
        problems[width] = page.evaluate(MISLEADING_CROSSES, links)
    assert [f"{width} px: {each}" for width, own in problems.items() for each in own] == []


def test_slots_are_drawn_as_served_after_a_failover(show: Open) -> None:
    page = show(story("cluster-failover"))
    page.locator(".mark.fault path").first.click()
    assert page.locator(".slots.unserved").count() == 1
    page.locator(".inspector").get_by_role("tab", name="Story").click()
    page.locator(".event", has_text="won the election").click()
    assert page.locator(".slots").count() == 3
    assert "down" not in "".join(page.locator(".slots").all_text_contents())


def test_a_kept_copy_is_on_its_card(show: Open) -> None:
    steps = "at 2s b: REPLICAOF NO ONE\nat 3s a: SET k v\nat 4s a: REPLICAOF b"
    page = show(record(parse_scenario(f"{PAIR}set defaults pyredis\n{steps}"), 1).story)
    assert "kept" not in card(page, "a").text_content()
    page.locator(".event", has_text="a put a copy of its old data").click()
    assert "a copy is in kept/" in card(page, "a").text_content()
