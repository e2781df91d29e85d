"""What the page draws of data, walls and votes; its diagram, presentation, links and export."""

import math
import re
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.recorder import record
from tests.lab.pages import UNREADABLE, Open, card, now
from tests.lab.samples import FORK, PAIR, story

pytestmark = pytest.mark.needs("chromium")

SMALLEST = """(selector) => Math.min(...[...document.querySelectorAll(selector)]
  .filter((each) => each.textContent && each.checkVisibility())
  .map((each) => parseFloat(getComputedStyle(each).fontSize) * (each.getScreenCTM?.().a ?? 1)))"""
SHOWN_AT = """(seconds) => {
  document.documentElement.pauseAnimations();
  document.documentElement.setCurrentTime(seconds);
  const texts = [...document.querySelectorAll("text")];
  return texts.filter((each) => each.getBoundingClientRect().width).map((each) => each.textContent);
}"""


def recorded(text: str) -> Any:
    return record(parse_scenario(text), 1).story


def go(page: Any, moment: str) -> None:
    page.evaluate("async (m) => (await import('viewer/embedded.js')).viewer.restore(m)", moment)


def first(story: Any, text: str) -> Any:
    return next(each for each in story["events"] if text in each["text"])


def shown(page: Any, name: str) -> str:
    return " | ".join(card(page, name).locator("text").all_text_contents())


@pytest.mark.parametrize(
    ("fault", "place"), [("delay a -> b 1s", "on the way"), ("partition a from b", "no running")]
)
def test_a_dead_servers_writes_may_be_in_flight(show: Open, fault: str, place: str) -> None:
    steps = f"load w to a from 1s\nat 2s {fault}\nat 2.5s kill a\n"
    page = show(recorded(f"{PAIR}{steps}view streams"), inspector=False)
    go(page, "t=2.6")
    assert place in shown(page, "a")


def test_a_fork_from_the_wall_to_the_discarded_writes(show: Open) -> None:
    fork = recorded(FORK + "view streams backlog")
    page, lost = show(fork, inspector=False), fork["losses"][0]["count"]
    go(page, "t=2.9")
    assert page.locator(".bricks, .rival, .fork, .strike, .risk, .key").count() == 0
    assert card(page, "n1").locator(".backlog").count() == 1

    go(page, "t=5.9")
    wall, above, below = (
        each.bounding_box()
        for each in (page.locator(".bricks"), card(page, "n1"), card(page, "n2"))
    )
    assert above["y"] + above["height"] / 2 < wall["y"] < below["y"] + 20
    assert [each.get_attribute("data-node") for each in page.locator(".rival").all()] == [
        "n1",
        "n2",
    ]
    assert f"{lost} acknowledged writes only here" in shown(page, "n1")
    assert card(page, "n2").locator(".fork").count() == 1

    go(page, "t=8")
    assert page.locator(".bricks, .rival").count() == 0
    assert page.locator(".strike").count() == card(page, "n1").locator(".strike").count() == 1
    assert f"{lost} acknowledged writes lost" in shown(page, "n1")
    page.locator(".histories").click()
    assert f"Were on n1: {lost} writes" in page.locator(".two-histories").text_content()
    assert "Since then on n2: 0 writes" in page.locator(".two-histories").text_content()

    page.keyboard.press("Escape")
    page.get_by_role("button", name="More…").click()
    page.get_by_role("button", name="Draw everything").click()
    assert "color = red" in shown(page, "n2")


def test_the_legend_fits_the_cells_of_two_primaries_that_write_in_turns(show: Open) -> None:
    text = """nodes n1 n2
    config n2: replicaof {n1}
    config *: repl-diskless-sync-delay 0
    load w1 to n1 rate 40 mix none
    load w2 to n2 rate 40 from 2100ms mix none
    at 2s n2: REPLICAOF NO ONE
    end 6s"""
    page = show(recorded(text), inspector=False)
    go(page, "t=5.9")
    (size,) = re.findall(r"1 cell ≤ (\d+) writes", shown(page, "n1"))
    (writes,) = re.findall(r"(\d+) acknowledged writes only here", shown(page, "n2"))
    outline = card(page, "n2").locator(".cells.held.history-1").get_attribute("d")
    assert outline.count("M") == math.ceil(int(writes) / int(size))


def test_a_restart_from_the_aof_discards_nothing(show: Open) -> None:
    text = """nodes n1 n2
    config n2: replicaof {n1}
    config *: repl-diskless-sync-delay 0
    config *: appendonly yes
    load w1 to n1 rate 10 until 2s mix none
    at 3s kill n1
    at 3100ms start n1
    end 6s"""
    page = show(recorded(text))
    page.keyboard.press("End")
    assert page.locator(".held").count() == 2
    assert page.locator(".strike, .risk, .missing").count() == 0


def test_votes_collect_on_the_candidate(show: Open) -> None:
    elected = first(story("first-failover"), "became the leader")
    page = show(story("first-failover"), inspector=False)
    go(page, f"event={elected['id']}")
    votes = elected["numbers"]["tally"]["votes"].count(elected["node"])
    assert card(page, elected["node"]).locator(".cast").count() == votes
    assert f"{votes} votes, needs 2" in shown(page, elected["node"])
    assert "epoch 1" in shown(page, elected["node"])
    assert page.locator(".caption p .name-tag").all_inner_texts() == [elected["node"]]


def test_a_key_moves_and_a_client_is_sent_after_it(show: Open) -> None:
    moving = recorded("""cluster {a1} {b1} {c1}
    at 3s a1: MSET {bar}:1 x {bar}:2 y
    at 4s b1: CLUSTER SETSLOT 5061 IMPORTING {a1.id}
    at 4100ms a1: CLUSTER SETSLOT 5061 MIGRATING {b1.id}
    at 4200ms a1: MIGRATE {b1} {bar}:1 0 1000
    at 5s a1: GET {bar}:1 -> moved
    at 5500ms b1/me: ASKING
    at 5500ms b1/me: SET {bar}:2 new
    end 6s""")
    page = show(moving)

    def keys() -> list[list[str]]:
        return [card(page, name).locator(".key").all_text_contents() for name in ("a1", "b1")]

    go(page, "t=4.15")
    assert keys() == [["{bar}:1 = x", "{bar}:2 = y"], []]
    go(page, f"event={first(moving, 'ASK 5061')['id']}")
    assert keys() == [["{bar}:2 = y"], ["{bar}:1 = x"]]
    assert "ASK: go to b1" in page.locator(".pill").all_text_contents()
    assert page.locator(".rival").count() == 0
    go(page, "t=6")
    assert all("one key, two values!" in shown(page, name) for name in ("a1", "b1"))


ATOMIC_MOVE = """cluster {a1} {b1,b2} {c1}
config a1: rdb-key-save-delay 4000000
config a1: cluster-slot-migration-write-pause-timeout 500
at 3s a1: SET bar old
at 4s b1: CLUSTER MIGRATION IMPORT 5061 5061
at 7500ms a1: SET bar new
end 11s
"""


def chips(page: Any, name: str) -> list[str]:
    """Return the keys on a card, with the hidden ones in parentheses."""
    return [
        f"({each.text_content()})"
        if "hidden" in each.get_attribute("class")
        else each.text_content()
        for each in card(page, name).locator(".key").all()
    ]


def tags(page: Any) -> list[str]:
    return list(page.locator(".card .tag").all_text_contents())


def test_an_atomic_move_from_the_hidden_copy_to_the_deletion(show: Open) -> None:
    moving = recorded(
        f"{ATOMIC_MOVE}at 7900ms delay b1 -> {{a1,c1}} 100ms\n"
        "when a1 enters stream-eof after 10ms a1: SET bar late -> held\n"
        "when b1 enters completed after 20ms b1: SET bar newest"
    )
    page = show(moving, inspector=False)
    assert now(page) == [
        pytest.approx(first(moving, "a1 paused its writes")["time"] / 1e6, abs=1e-3)
    ]
    go(page, "t=5")
    assert "hidden copy: empty" in shown(page, "b1")
    assert "hidden" not in shown(page, "a1")

    go(page, "t=7.6")
    assert [chips(page, name) for name in ("a1", "b1", "b2")] == [
        ["bar = new"],
        ["(bar = old)"],
        ["(bar = old)"],
    ]
    assert "hidden copy: 1 key" in shown(page, "b1")
    assert tags(page) == []

    go(page, f"t={first(moving, 'b1 claimed')['time'] / 1e6 + 0.05}")
    assert [chips(page, name) for name in ("a1", "b1")] == [["bar = new"], ["bar = newest"]]
    assert "claimed slot 5061" in shown(page, "b1")
    assert tags(page) == ["writes paused"]
    assert "writes paused" in shown(page, "a1")
    assert "SET bar late  (waits)" in page.locator(".console").text_content()
    assert page.locator(".rival").count() == 0

    go(page, "t=9")
    assert [chips(page, name) for name in ("a1", "b1")] == [[], ["bar = newest"]]
    assert "deleted its copy: 1 key" in shown(page, "a1")
    assert "claimed" not in shown(page, "a1")
    assert "waits" not in page.locator(".console").text_content()
    assert tags(page) == []

    go(page, "t=11")
    assert "deleted" not in shown(page, "a1")


def test_a_late_claim_makes_two_primaries_when_the_pause_ends(show: Open) -> None:
    late = story("loss-late-claim")
    page = show(late, inspector=False)
    assert "a1 deleted its copy" in page.locator(".caption p").text_content()
    resumed_s = first(late, "resumed its writes")["time"] / 1e6
    go(page, f"t={resumed_s - 0.001}")
    assert "claimed slot 0" in shown(page, "b1")
    assert tags(page) == ["writes paused"]
    go(page, f"t={resumed_s + 0.001}")
    assert tags(page) == ["two primaries!", "two primaries!"]
    # The only key is the client's ledger, so no note on further keys follows its chip.
    assert "ledger:" in shown(page, "a1")
    assert "+" not in shown(page, "a1")


def test_a_pause_does_not_excuse_a_claim_that_will_lose(show: Open) -> None:
    """b1 is the paused one, but has the greater epoch. So a1 accepts writes that will be lost."""
    paused = recorded(
        f"{ATOMIC_MOVE}when a1 enters stream-eof partition b1 -> {{a1,b2,c1}}\n"
        "at 9s b1: CLIENT PAUSE 1000 WRITE"
    )
    page = show(paused, inspector=False)
    go(page, "t=9.5")
    assert tags(page) == ["two primaries!", "two primaries!"]


def test_steps_of_the_same_time_share_a_label(show: Open) -> None:
    page = show(recorded("nodes n1 n2\nat 1s kill {n1,n2}\nat 2s start n1\nend 3s"))
    assert page.locator(".mark.fault text").all_text_contents() == ["kill n1, n2", "start n1"]


def test_diagram_has_the_messages_of_a_chain_or_an_interval(show: Open) -> None:
    events = story("first-failover")["events"]
    chain = [first(story("first-failover"), "became the leader")]
    while chain[0]["cause"] is not None:
        chain.insert(0, events[chain[0]["cause"]])
    chain = [e for e in chain if e.get("rule") not in ("EpochAdvanced", "FailoverStateChanged")]
    page = show(story("first-failover"))
    go(page, f"event={chain[-1]['id']}&messages")
    assert page.locator(".moment title").all_text_contents() == [each["text"] for each in chain]
    assert page.locator(".sent").count() == sum(each["type"] == "message" for each in chain) > 0
    go(page, "t=14&zoom=14-30&messages")
    sent = [e["text"] for e in events if e["type"] == "message" and 14e6 <= e["time"] <= 30e6]
    assert page.locator(".moment.message title").all_text_contents() == sent != []


def test_a_link_restores_the_moment_and_the_zoom(show: Open) -> None:
    page = show(story("first-failover"), inspector=False)
    assert not page.locator(".inspector").is_visible()
    whole = page.locator(".tick").all_text_contents()
    for key in ("ArrowLeft", "+", "+"):
        page.keyboard.press(key)

    def seen() -> list[Any]:
        return [now(page), *(page.locator(e).all_text_contents() for e in (".tick", ".caption"))]

    before = seen()
    assert "0 s" in set(whole) - set(before[1])
    page.get_by_role("button", name="More…").click()
    link = page.get_by_label("Link to this moment").input_value()
    page.goto("about:blank")
    page.goto(link)
    page.wait_for_selector(".card")
    assert seen() == before
    go(page, "t=x&event=-1&zoom=9-1&run=length&as=nobody")
    assert now(page) == before[0]


@pytest.mark.parametrize("name", ["first-failover", "split-brain", "twelve"])
def test_text_is_large_on_a_phone_and_larger_in_a_presentation(show: Open, name: str) -> None:
    page = show(story(name), inspector=False)
    for width, height in [(390, 800), (1280, 720)]:
        page.set_viewport_size({"width": width, "height": height})
        go(page, "present")
        assert page.evaluate(SMALLEST, "text, p, button, .clock") >= 20
        go(page, "present&messages")
        assert page.evaluate(SMALLEST, "text, p, button, .clock") >= 20
        go(page, "")
        assert page.evaluate(UNREADABLE, True) == []
        assert page.evaluate("document.documentElement.scrollWidth") <= width


def test_a_saved_picture_has_the_texts_of_the_stage(show: Open, tmp_path: Path) -> None:
    page = show(recorded("title <&>\nnodes n1\nat 1s n1: SET <a> & -> set\nend 2s"))
    page.keyboard.press("End")
    page.get_by_role("button", name="More…").click()
    with page.expect_download() as download:
        page.get_by_role("button", name="Save the picture as SVG").click()
    download.value.save_as(tmp_path / "frame.svg")
    texts = {each.text for each in ElementTree.parse(tmp_path / "frame.svg").findall(".//{*}text")}
    assert {"<a> = &"} < set(page.locator(".stage text").all_text_contents()) < texts


def test_the_animation_of_the_readme_plays(browser: Any) -> None:
    path = Path(__file__).parents[2] / "docs" / "failover.svg"
    assert "<script" not in path.read_text("utf-8")
    page = browser.new_page()
    page.goto(path.as_uri())
    frames = [" | ".join(page.evaluate(SHOWN_AT, step / 4)) for step in range(4 * 44)]
    page.close()
    stages = ("only here", "votes, needs 2", "two primaries!", "writes lost")
    beginnings = [next(at for at, each in enumerate(frames) if word in each) for word in stages]
    assert 0 < beginnings[0] < beginnings[1] <= beginnings[2] < beginnings[3]
