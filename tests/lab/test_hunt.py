"""``pyredis lab hunt``: where it places faults, what it finds, and what it reports."""

from pathlib import Path
from typing import Any

import pytest

from pyredis.lab.hunt import decision_points
from pyredis.tools.lab import main

PAIR = """nodes a b
config b: replicaof {a}
set repl-diskless-sync-delay 0
load w to primary from 0s rate 10 mix none
end 1500ms
"""


def hunt(tmp_path: Path, *options: str) -> int:
    (tmp_path / "s.txt").write_text(PAIR)
    return main(["hunt", f"{tmp_path}/s.txt", "--from", "250ms", *options])


def test_faults_are_placed_after_steps_and_after_each_kind_of_decision() -> None:
    def decision(time_us: int, rule: str, is_major: bool = True) -> Any:
        return {"type": "decision", "time": time_us, "rule": rule, "major": is_major}

    events = [decision(5, "A"), decision(20, "A"), decision(21, "A"), decision(22, "B", False)]
    story: Any = {"events": [*events, {"type": "fault", "time": 30}, decision(40, "A")]}
    assert decision_points(story, 10, 2_000_000) == [10, 21, 30, 41, 1_000_041]
    assert decision_points(story, 10, 41) == [10, 21, 30]


@pytest.mark.slow
def test_it_finds_a_lost_write_that_needs_two_faults(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    found, page = tmp_path / "found.txt", tmp_path / "found.html"
    options = ["--faults", "partition,promote", "-o", str(found), "--html", str(page)]
    assert hunt(tmp_path, "--expect", "lost-writes == 0", *options) == 1
    out = capsys.readouterr().out
    assert "1 fault: no failure in 10 runs" in out
    assert "    at 1250ms b: REPLICAOF NO ONE\n" in out
    assert page.exists()
    assert main(["run", str(found), "--quiet"]) == 1


def test_shrinking_keeps_the_added_fault_although_the_scenario_has_its_own(tmp_path: Path) -> None:
    # Without the replica, the scenario's own fault would lose the writes too.
    path, found = tmp_path / "s.txt", tmp_path / "found.txt"
    path.write_text(
        "nodes a b\nconfig b: replicaof {a}\nset repl-diskless-sync-delay 0\n"
        "load w to a from 0s until 900ms rate 10 mix none\n"
        "at 1s kill a\nat 1s b: REPLICAOF NO ONE\nexpect lost-writes == 0\nend 2s\n"
    )
    options = ["--from", "250ms", "--faults", "partition", "--depth", "1", "-o", str(found)]
    assert main(["hunt", str(path), *options]) == 1
    assert "partition" in found.read_text()


def test_it_does_not_claim_to_have_tried_a_fault_that_does_not_fit(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (path := tmp_path / "s.txt").write_text("nodes a\nend 4s")
    assert main(["hunt", str(path), "--faults", "cut,promote", "--depth", "1"]) == 0
    assert "the faults cut. None fails." in capsys.readouterr().out


def test_it_says_how_many_runs_have_passed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert hunt(tmp_path, "--expect", "up a", "--faults", "promote", "--depth", "1") == 0
    assert (
        "Covered 3 runs with seed 1 and the faults promote. None fails." in capsys.readouterr().out
    )


@pytest.mark.parametrize(
    ("options", "error"),
    [(["--expect", "up z"], "--expect up z: expected"), (["--from", "2s"], "an earlier --from")],
)
def test_invalid_options(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], options: list[str], error: str
) -> None:
    assert hunt(tmp_path, *options) == 2
    assert error in capsys.readouterr().err
