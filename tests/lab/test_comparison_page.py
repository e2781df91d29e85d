"""A page with two runs names all in which they differ, on both sides and in the user's words."""

from pathlib import Path
from typing import Any

import pytest

from pyredis.lab.story.format import loads
from pyredis.tools.lab import main
from tests.lab.pages import UNREADABLE, Open, click, now

pytestmark = pytest.mark.needs("chromium")

GROUP = """title A group
nodes n1 n2  # a comment
config n2: replicaof {n1}
sentinels s1 s2
monitor mymaster n1 quorum 2 down-after 1s
load w1 to mymaster rate 5
at 1500ms kill n1
end 2s
"""
# What differs in the two runs: a change of the file, the options; and what the two sides say
CASES = [
    (
        ("", ""),
        "--set min-replicas-to-write=1 --set min-replicas-max-lag=1",
        ["min-replicas-to-write 1", "min-replicas-max-lag 1"],
        ["min-replicas-to-write not set", "min-replicas-max-lag not set"],
    ),
    (
        ("", ""),
        "--set down-after=3s --set rate=10 --set defaults=pyredis",
        ["down-after 3s", "rate 10", "defaults pyredis"],
        ["down-after 1s", "rate 5", "defaults redis"],
    ),
    (
        ("", ""),
        "--seed 7 --without majority",
        ["seed 7", "without majority"],
        ["seed 1", "with majority"],
    ),
    (("at 1500ms", "at 1s"), "", ["at 1s kill n1"], ["at 1500ms kill n1"]),
    (("at 1500ms kill n1\n", ""), "", ["without “at 1500ms kill n1”"], ["at 1500ms kill n1"]),
    (
        ("A group\nnodes n1 n2", "Another\nnodes n1 n2\nconfig n1: appendonly yes"),
        "",
        ["Another", "config n1: appendonly yes"],
        ["A group", "appendonly not set"],
    ),
    (("  # a comment", ""), "", [], []),
]


def saved(folder: Path, text: str, options: str = "") -> Any:
    """Return the story that ``lab run`` saves for a scenario."""
    scenario, story = folder / "scenario.txt", folder / "story.json"
    scenario.write_text(text)
    main(["run", str(scenario), "--story", str(story), "--quiet", "--no-causes", *options.split()])
    return loads(story.read_text())


def sides(page: Any) -> list[list[str]]:
    panes = page.locator(".differences").all()
    return [each.locator("strong, code").all_inner_texts() for each in panes]


def test_each_difference_is_named_on_both_sides(show: Open, tmp_path: Path) -> None:
    usual = saved(tmp_path, GROUP)
    for (old, new), options, left, right in CASES:
        changed = saved(tmp_path, GROUP.replace(old, new), options)
        assert sides(show(changed, usual)) == [left, right]
        assert sides(show(usual, changed)) == [right, left]


def test_an_overridden_value_is_not_listed(show: Open, tmp_path: Path) -> None:
    one = saved(tmp_path, GROUP, "--set rate=5 --set rate=9")
    other = saved(tmp_path, GROUP, "--set rate=9 --set rate=5")
    assert sides(show(one, other)) == [["rate 9"], ["rate 5"]]
    slower = f"{GROUP}set down-after 2s\n"
    page = show(saved(tmp_path, slower), saved(tmp_path, slower, "--set down-after=3s"))
    assert sides(page) == [["down-after 2s"], ["down-after 3s"]]


def test_the_order_of_two_lines_is_a_difference(show: Open, tmp_path: Path) -> None:
    lines = ["config n1: hz 20\n", "config n1: hz 30\n"]
    one, other = (saved(tmp_path, GROUP + "".join(order)) for order in (lines, lines[::-1]))
    assert sides(show(one, other))[0] == ["“config n1: hz 20” before “config n1: hz 30”"]


def test_the_inspector_names_its_run_and_the_start_is_no_difference(
    show: Open, tmp_path: Path
) -> None:
    text = f"{GROUP}set repl-diskless-sync-delay 0\n".replace("end 2s", "end 4s")
    page = show(saved(tmp_path, text), saved(tmp_path, text, "--seed 2"))
    assert page.inner_text(".subject strong") == "First run: seed 1"
    click(page, "Show the other")
    assert page.inner_text(".subject strong") == "Second run: seed 2"
    click(page, "First difference")
    assert now(page)[0] > 1.5


def test_a_story_without_the_users_words_is_compared_too(show: Open, tmp_path: Path) -> None:
    older = {key: value for key, value in saved(tmp_path, GROUP).items() if key != "given"}
    page = show(saved(tmp_path, GROUP, "--set down-after=3s"), older)
    assert sides(page) == [
        [f"config {{s1,s2}}: sentinel down-after-milliseconds mymaster {each}"]
        for each in (3000, 1000)
    ]


def test_an_unended_outage_and_a_run_without_clients_say_so(show: Open, tmp_path: Path) -> None:
    idle = saved(tmp_path, GROUP.replace("load", "# load"))
    page = show(saved(tmp_path, GROUP), idle)
    left, right = (each.inner_text() for each in page.locator(".variant").all())
    assert "longest outage over " in left
    assert "outages and losses not measured" in right
    assert "no outage" not in right


@pytest.mark.parametrize("width", [1000, 1366, 1920])
def test_the_inspector_covers_neither_run(show: Open, tmp_path: Path, width: int) -> None:
    page = show(saved(tmp_path, GROUP), saved(tmp_path, GROUP, "--seed 2"))
    page.set_viewport_size({"width": width, "height": 650})
    page.evaluate("() => new Promise(requestAnimationFrame)")
    inspector = page.locator(".inspector").bounding_box()
    for pane in (each.bounding_box() for each in page.locator(".pane").all()):
        is_beside = pane["x"] + pane["width"] <= inspector["x"]
        assert is_beside or pane["y"] + pane["height"] <= inspector["y"]
    assert page.evaluate(UNREADABLE, True) == []


def test_a_presentation_of_two_runs_has_all_cards_on_the_screen(show: Open, tmp_path: Path) -> None:
    text = GROUP.replace("n1 n2 ", "n1 n2 n3 ").replace("config n2", "config {n2,n3}")
    text = text.replace("s1 s2", "s1 s2 s3") + "set repl-diskless-sync-delay 0\n"
    page = show(saved(tmp_path, text), saved(tmp_path, text, "--set down-after=2s"))
    page.set_viewport_size({"width": 1366, "height": 768})
    click(page, "Present")
    page.evaluate("() => new Promise(requestAnimationFrame)")
    assert page.evaluate(UNREADABLE) == []
