"""What the lab demands of ``startup-guard``, and the nearby runs in which it demands nothing."""

from pathlib import Path

import pytest

from pyredis.lab.checks.copies import Copies
from pyredis.lab.checks.losses import Cause
from pyredis.replication.guard.guard import StartupGuard
from pyredis.replication.guard.machine import Guard
from tests.lab.losses import SYNC, causes, run, violation
from tests.soak.planted.replication import DEFECTS

PAIR = f"""
    nodes a b
    config b: replicaof {{a}}
    {SYNC}
    set startup-guard yes
    load w to a rate 20 until 14s mix none
    at 2s a: SAVE
    at 3s kill a
    at 3500ms start a
    end 15s
"""
ERASED = PAIR + "at 3100ms erase a\n"


@pytest.mark.parametrize(("defect", "scenario"), [("guard-record", PAIR), ("guard-claim", ERASED)])
def test_a_primary_erases_a_replica_that_it_could_hear(defect: str, scenario: str) -> None:
    assert Cause.RESTARTED_PRIMARY not in causes(run(scenario))
    with DEFECTS[defect]():
        assert "erased it on b in spite of startup-guard" in violation(run(scenario))


def test_a_copy_discards_a_write_that_another_replica_has(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = ERASED.replace("nodes a b", "nodes a b c") + (
        "at 3200ms pause b\nat 4s c: REPLICAOF a\nat 8s resume b\n"
    )
    assert Cause.RESTARTED_PRIMARY in causes(run(scenario))  # b is late, and c has newer writes.
    monkeypatch.setattr(Guard, "_is_too_late", lambda guard: False)
    assert "while running as a primary" in violation(run(scenario))


def test_new_writes_outweigh_lost_ones_only_once_another_replica_follows() -> None:
    scenario = f"""
        nodes a b c
        config b: replicaof {{a}}
        {SYNC}
        set startup-guard yes
        load w to a rate 20 until 4s mix none
        at 1500ms kill a
        at 1500ms erase a
        at 2700ms start a
        end 5s
    """
    assert Cause.RESTARTED_PRIMARY in causes(run(f"{scenario}at 2900ms c: REPLICAOF a"))
    with DEFECTS["guard-claim"]():
        assert "erased it on b in spite of startup-guard" in violation(run(scenario))


CLUSTER = """
    cluster {a1} {b1,b2}
    config *: repl-diskless-sync-delay 0
    set startup-guard yes
    load w to slot 16000 from 2s until 5s mix none
"""


@pytest.mark.slow
def test_trimming_the_keys_of_a_moved_slot_is_no_write_that_ends_the_guard(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    scenario = f"""
        {CLUSTER}
        load v to slot 15000 from 2s until 3s mix none
        at 3s b1: SAVE
        at 3500ms move 15000 to a1
        at 5500ms kill b1
        at 5600ms start b1
        end 9s
    """
    assert not causes(run(scenario))
    monkeypatch.setattr(StartupGuard, "_writes", property(lambda guard: guard._engine.ks.dirty))
    assert "erased it on b2 in spite of startup-guard" in violation(run(scenario))


@pytest.mark.slow
def test_a_restarted_primary_may_erase_a_replicas_copy_of_a_slot_that_has_left(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    scenario = Path(__file__).with_name("trimmed-at-start.txt").read_text()
    assert run(scenario).succeeded
    monkeypatch.setattr(Copies, "_has_left", lambda *_: False)
    assert "erased it on c2 in spite of startup-guard" in violation(run(scenario))
