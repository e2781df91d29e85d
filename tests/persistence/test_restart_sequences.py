"""A sample of the restarts, crashes and restores of ``tests.soak restarts``, in the simulator."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.soak.planted.restarts import DEFECTS
from tests.soak.restarts.search import Result, crash_points, run, with_crashes
from tests.soak.restarts.steps import generate, parse, show
from tests.soak.restarts.waivers import MANUAL, Waiver

ROOT = Path(__file__).parents[2]
SAVED = "start a; write; save a; write; "
PAIR = "start a; start b; write; "


def assert_passes(result: Result) -> None:
    assert result.violation is None, f"seed {result.seed}: {show(result.steps)}"


@pytest.mark.sample(50)
@pytest.mark.parametrize("seed", range(1, 201))
def test_a_generated_sequence_breaks_no_rule(seed: int) -> None:
    assert_passes(run(generate(seed), seed))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 11))
def test_a_generated_sequence_breaks_no_rule_at_any_crash_point(seed: int) -> None:
    for result in with_crashes(seed):
        assert_passes(result)


@pytest.mark.sample(3)
@pytest.mark.parametrize(
    "text",
    [
        f"{SAVED}crash a; bgsave a busy; start a",
        f"{SAVED}crash a; flush; start a",
        f"{SAVED}crash a; stop a; start a",
        f"{SAVED}crash a; nosave a; start a",
        f"{SAVED}kill a; crash a; start a; start a",
        f"{SAVED}kill a; crash a; start a aof; start a aof",
        f"{SAVED}kill a; start a; crash a; save a; start a",
        f"{SAVED}set a aof; write; crash a; unset a aof; start a aof",
        "start a rewrites; write; write; write; wait; crash a; write; start a",
        f"{PAIR}crash a; write; start a",
        f"{PAIR}away; nosave a; start a; write; crash b; back; stop a; start b",
        "start a no-journal; start b; write; kill a; crash a; start a; start a",
        f"{PAIR}crash a; nosave a; start a",
        "start a rewrites; write; write; write; wait; write; wait; write; kill a; "
        "remove a snapshot; crash a; start a; start a",
    ],
)
def test_a_server_may_crash_at_each_disk_operation(text: str) -> None:
    results = list(crash_points(parse(text)))
    assert results
    for result in results:
        assert_passes(result)


@pytest.mark.parametrize(
    ("seed", "text"),
    [
        (42, "start a aof; start b; write; stop a; start a aof"),
        (139, "start a aof; write; fill a; delete newest; nosave a"),
        (236, "start a aof no-guard; start b; write; kill a; start a"),
        (247, "start a; write; cut a; start a; cut a; start a"),
        (540, f"{PAIR}cut a; start a"),
        (566, f"{PAIR}cut a; remove a journal; start a"),
        (1850, f"{PAIR}kill b; flush; bgsave a; write; cut a; start a; start b"),
        (1376, f"{PAIR}stop a; start a; fill a; delete oldest; nosave a; start a"),
        (4898, "start a; start b aof; write; cut a; fill b; nosave b; start a; start b aof"),
        (5681, "fill a; start a; set a aof; nosave a"),
        (3580, "start a; start b; bgsave a; fill a; write; cut a; start a"),
        (5232, "start b; start a; away; write; cut a; start a; write; kill a; start a"),
        (9762, "start a aof; start b; write; cut b; cut a; start b; start a aof"),
        (11084, "start a no-guard; start b; fill a; failover; cut b; start b"),
        (11839, f"{PAIR}kill a; cut a; start a; cut a; remove a journal; start a"),
        (
            13205,
            "start a; start b; nosave b; write; stop a; start a; write; failover; cut a; start a; "
            "start b",
        ),
        (14108, "start b; start a aof; write; cut a; start a aof; kill a; start a"),
        (14471, "start a aof; start b; fill a; write; kill a; start a aof"),
        (11020, "start a aof; write; unset a aof; nosave a; start a aof"),
        (
            12582,
            "start a no-save; save a; backup a; kill a; start a; wait; write; cut a; "
            "restore a snapshot tar; start a",
        ),
        (2, f"{SAVED}backup a; save a; wait; cut a; restore a snapshot; start a"),
        (43494, f"{SAVED}kill a; start a no-save; flush; cut a; start a"),
        (53389, "start a; write; start b; write; cut a; start a"),
        (
            61834,
            f"{PAIR}kill b; save a; backup a; restore b snapshot mv; delete newest; start b; "
            "kill a; start a",
        ),
        (
            85184308,
            "start a; start b diskless-load; write; stop a; start a; stop a; remove a folder; "
            "start a",
        ),
        (
            85184345,
            "start a; write; cut a; start a; write; kill a; remove a snapshot; crash a kill 1; "
            "start a; start a",
        ),
    ],
)
def test_a_sequence_that_once_failed(seed: int, text: str) -> None:
    assert_passes(run(parse(text), seed))


KNOWN_FAILURES = {
    "start a; write; kill a; start a aof no-protection; cut a; start a": (
        "with protect-files no, a run with an AOF leaves an old journal, which a later start loads"
    ),
    f"{PAIR}remove b journal; failover; kill b; start b": (
        "a journal that was deleted less than a second before a crash counts as a reset"
    ),
    "start a aof; start b; write; bgsave a; crash a cut 3; save a; backup a; "
    "restore a snapshot cp; start a aof": (
        "after a power cut during a save, the guard does not notice a restore of that snapshot"
    ),
    "start a; start b; write; fill a; write; kill a; start a; flush; kill a; start a": (
        "on a full disk, a second crash undoes a FLUSHALL, although the replica has applied it"
    ),
}


@pytest.mark.parametrize(
    "text",
    [
        pytest.param(text, marks=pytest.mark.xfail(strict=True, raises=AssertionError, reason=why))
        for text, why in KNOWN_FAILURES.items()
    ],
)
def test_a_sequence_that_is_known_to_fail(text: str) -> None:
    assert_passes(run(parse(text)))


SHOWN_BY = {
    "late-journal": "start a; write; write; kill a; start a",
    "one-segment": f"{SAVED}crash a; save a; start a",
    "any-copy": f"{SAVED}backup a; kill a; restore a snapshot cp-a; start a",
    "touchy-stamp": f"{SAVED}kill a; chown a; start a",
    "journal-not-kept": f"{SAVED}kill a; remove a snapshot; start a",
    "copies-stay": f"{SAVED}kill a; remove a snapshot; start a; flush",
    "journal-stays": "start a; write; nosave a; start a",
    "nothing-kept": f"{PAIR}nosave a; start a",
    "pings-count": "start a aof; start b; write; stop a; start a aof",
    "guard-stays-open": "start a no-save; start b; write; away; kill a; start a no-save; write; "
    "back",
}


@pytest.mark.parametrize("name", DEFECTS)
def test_the_judge_sees_a_planted_defect(name: str) -> None:
    steps = parse(SHOWN_BY[name])
    with DEFECTS[name]():
        failed = next(each for each in crash_points(steps) if each.violation)
    assert_passes(run(failed.steps))


@pytest.mark.parametrize("waiver", Waiver, ids=lambda waiver: waiver.name)
def test_a_waiver_is_needed_by_its_sequence(waiver: Waiver) -> None:
    result = run(parse(waiver.value.sequence), waiver.value.seed)
    assert_passes(result)
    assert result.waivers[waiver]
    assert result.served == waiver.value.on_pyredis


def test_the_manual_states_the_limit_of_each_waiver() -> None:
    manual = " ".join((ROOT / MANUAL).read_text("utf-8").split())
    assert [waiver.name for waiver in Waiver if waiver.value.limit not in manual] == []


@pytest.mark.root("The servers get small disks")
@pytest.mark.linux("The disks are mounted in a namespace")
@pytest.mark.usefixtures("reference_server")
def test_redis_gives_the_recorded_result_of_each_waiver() -> None:
    command = [sys.executable, "-m", "tests.soak", "restarts", "--waivers"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
