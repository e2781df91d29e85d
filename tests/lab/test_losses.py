"""Lost writes are reported with their causes, and a run that checks nothing fails."""

from collections.abc import Callable
from pathlib import Path

import pytest

from pyredis.lab.checks.losses import ranges
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.world.world import US_PER_S
from pyredis.tools.lab import main
from tests.support.scenarios import parse_demanding

PAIR = "nodes a b\nconfig b: replicaof {a}\nconfig *: repl-diskless-sync-delay 0\n"
FAILOVER = (
    PAIR
    + """\
config *: save ""
load w to primary rate 20 until 12s wait 1 100ms
at 5s partition b from {a}
at 7s kill a
at 8s heal
at 8s b: REPLICAOF NO ONE
"""
)


def run(text: str, plant: Callable[[Simulation], None] | None = None, at_s: int = 4) -> Outcome:
    simulation = Simulation(parse_demanding(text), 1)
    if plant is not None:
        simulation.world.at(at_s * US_PER_S, plant, simulation)
    return simulation.run()


def kinds(outcome: Outcome) -> list[str]:
    return [violation.kind for violation in outcome.violations]


# The ledger


def test_lost_writes_are_reported_with_details() -> None:
    (lost,) = run(FAILOVER).lost
    assert (lost.client, lost.key, lost.nodes, lost.confirmed) == ("w", "ledger:w", ("a",), 0)
    assert 5 * US_PER_S <= lost.first_us < lost.last_us <= 7 * US_PER_S
    assert f"of w ({lost.numbers[0]}-{lost.numbers[-1]}), acknowledged by a from 5." in str(lost)
    assert "0 confirmed by WAIT: not-replicated: a went down at 7.000 s (killed)" in str(lost)


def test_ranges() -> None:
    assert list(ranges([0, 1, 2, 5, 7, 8])) == [(0, 2), (5, 5), (7, 8)]


def test_a_failed_run_also_reports_its_lost_writes() -> None:
    passed, failed = run(FAILOVER + "expect down a"), run(FAILOVER + "expect down a\nexpect down b")
    assert kinds(failed) == ["expectation"]
    assert failed.counters == passed.counters | {"events": failed.counters["events"]}
    assert failed.lost == passed.lost
    assert failed.checks_made["lost-write"] == passed.checks_made["lost-write"] > 0


def test_losses_are_grouped_in_the_text_and_the_trace(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "s.txt"
    path.write_text('nodes a\nconfig a: save ""\nload w to a until 8s\nat 9s restart a\n')
    assert main(["run", str(path), "--details"]) == 0
    lines = capsys.readouterr().out.splitlines()
    total = int(lines[2].partition("lost-writes ")[2].partition(",")[0])
    assert lines[-1].split()[:6] == [str(total), "of", "w,", "acknowledged", "by", "a"]
    assert main(["run", str(path), "--verbose", "--quiet"]) == 0
    assert capsys.readouterr().out.count(" lost-write ") == 1


# Several primaries


def forget_the_ledger(simulation: Simulation) -> None:
    del simulation.nodes["a"].engine.ks.dbs[0].data[b"ledger:w"]


def test_deletion_on_one_of_two_primaries_is_a_violation() -> None:
    text = PAIR + "load w to primary until 4s\nat 5s b: REPLICAOF NO ONE\n"
    assert run(text).succeeded
    outcome = run(text, forget_the_ledger, at_s=6)
    assert kinds(outcome)[-1] == "lost-write"
    assert "while running as a primary" in outcome.violations[-1].text


def test_diverged_primaries_count_as_split_writes() -> None:
    text = PAIR + "load w to a until 8s\nat 4s b: REPLICAOF NO ONE\n"
    outcome = run(text)
    assert outcome.succeeded, outcome.violations
    assert outcome.counters["lost-writes"] == 0
    assert outcome.counters["split-writes"] > 30
    assert "several primaries descend from the same data" in outcome.remarks[0]
    assert kinds(run(text + "expect split-writes of w == 0")) == ["expectation"]
    assert run(text + "at 9s b: REPLICAOF a\nexpect split-writes == 0").succeeded


def test_independent_primaries_are_checked_separately() -> None:
    text = "nodes a b\nload w to a until 4s\nload v to b until 4s\nend 6s\n"
    outcome = run(text)
    assert outcome.succeeded, outcome.violations
    assert outcome.counters["lost-writes"] == 0
    lost = run(text, forget_the_ledger, at_s=5)
    assert {each.client for each in lost.lost} == {"w"}
    assert kinds(lost) == ["lost-write"]


# Runs with nothing to check


@pytest.mark.parametrize(
    ("text", "kind", "message"),
    [
        (
            "nodes a\nload w to a from 1s until 2s\nat 100ms kill a",
            "client",
            "w could never connect",
        ),
        ("nodes a\nload w to a from 9s until 10s\nend 5s", "client", "w did nothing: the run end"),
        ("nodes a\nload w to a from 1s\nend 1s", "client", "w did nothing: the run end"),
        (PAIR + "load w to primary of {b} until 3s", "client", "w could not write anything"),
        ("nodes a\nexpect lost-writes == 0", "expectation", "no write was acknowledged"),
        ("nodes a\nexpect unexplained-writes == 0", "expectation", "no write was acknowledged"),
        (
            "nodes a\nconfig a: requirepass x\nexpect a: GET k != 1",
            "expectation",
            "found '(error) NOAUTH",
        ),
        (
            "nodes a\nconfig a: requirepass x\nexpect a INFO replication role lacks slave",
            "expectation",
            "found '(error) NOAUTH",
        ),
        ("nodes a b\nexpect checks of equal-data > 0", "expectation", "found '0'"),
    ],
)
def test_a_run_with_nothing_to_check_fails(text: str, kind: str, message: str) -> None:
    outcome = run(text)
    assert kinds(outcome)[:1] == [kind]
    assert message in outcome.violations[0].text


def test_a_server_that_fails_to_restart_is_reported() -> None:
    def damage(simulation: Simulation) -> None:
        disk = simulation.nodes["a"].disk
        disk._names["appendonlydir/appendonly.aof.1.base.rdb"].data[:9] = b"nonsense."

    text = "nodes a b\nconfig a: appendonly yes\nat 3s kill a\nat 5s start a\n"
    assert run(text).succeeded
    outcome = run(text, damage)
    assert kinds(outcome) == ["down"]
    assert "a exited unexpectedly at 5.0" in outcome.violations[0].text
    assert "cannot load its data" in outcome.violations[0].text
    assert run(text + "expect down a", damage).succeeded


@pytest.mark.parametrize(("fault", "has_hint"), [("power-off", True), ("kill", False)])
def test_a_damaged_aof_gets_a_hint_only_after_a_power_cut(fault: str, has_hint: bool) -> None:
    def damage(simulation: Simulation) -> None:
        disk = simulation.nodes["a"].disk
        disk._names["appendonlydir/appendonly.aof.1.incr.aof"].data[:9] = b"nonsense."

    text = f"nodes a\nconfig a: appendonly yes\nat 1s a: SET k v\nat 3s {fault} a\nat 5s start a\n"
    (violation,) = run(text, damage).violations
    assert ("aof-load-corrupt-tail-max-size" in violation.text) == has_hint


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ("at 3s a: CONFIG SET requirepass x\nat 3s cut a b", "b has no link to its primary"),
        ("at 2s partition a -> b", "b has not caught up with a"),
        ("at 2s pause b\nat 3s a: FAILOVER", "a still pauses writes"),
    ],
)
def test_settled_fails_until_replication_has_recovered(lines: str, message: str) -> None:
    text = PAIR + "load w to a until 2500ms mix none\nexpect settled\nend 5s\n"
    assert run(text).succeeded
    assert message in run(text + lines).violations[0].text


def test_unanswered_waits_fail_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "pyredis.lab.clients.drivers.WriteDriver._on_wait_reply", lambda driver, reply: None
    )
    outcome = run(PAIR + "load w to a until 4s wait 1 100ms")
    assert kinds(outcome) == ["client"]
    assert "WAITs of w got a reply" in outcome.violations[0].text


def test_expectations_that_were_not_checked_are_listed() -> None:
    outcome = run("nodes a\nat 3s kill a\nexpect at 1s down a\nexpect at 2s up a\nexpect up a")
    assert kinds(outcome) == ["expectation"]
    assert outcome.remarks == [
        "steps not reached: 1",
        "not checked because the run stopped: expect at 2s up a",
        "not checked because the run stopped: expect up a",
    ]


def test_a_block_without_any_fault_is_reported() -> None:
    outcome = run("nodes a\nfaults random every 8s..9s from 1s until 2s: kill\nend 3s")
    assert outcome.remarks == ["no random fault occurred: the period of 'faults' is too short"]


def test_data_is_compared_often() -> None:
    outcome = run(PAIR + "load w to a rate 20 until 10s\nend 12s")
    assert outcome.checks_made["equal-data"] > 30
