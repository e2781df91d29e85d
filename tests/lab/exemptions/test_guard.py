"""What the lab demands of ``startup-guard``, and the nearby runs in which it demands nothing."""

from pathlib import Path

import pytest

from pyredis.lab.checks.copies import Copies
from pyredis.lab.checks.losses import Cause
from pyredis.replication.guard.guard import StartupGuard
from pyredis.replication.guard.machine import TRANSITIONS, State, Trigger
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


@pytest.mark.parametrize("defect", ["guard-record", "guard-claim"])
def test_a_primary_erases_a_replica_that_it_could_hear(defect: str) -> None:
    assert Cause.RESTARTED_PRIMARY not in causes(run(PAIR))
    with DEFECTS[defect]():
        assert "erased it on b in spite of startup-guard" in violation(run(PAIR))


def test_a_primary_with_an_erased_disk_erases_its_replica_as_in_redis() -> None:
    assert Cause.RESTARTED_PRIMARY in causes(run(f"{PAIR}at 3100ms erase a"))


def test_a_late_copy_discards_no_write(monkeypatch: pytest.MonkeyPatch) -> None:
    scenario = f"{PAIR}at 3200ms pause b\nat 9s resume b"
    assert Cause.RESTARTED_PRIMARY in causes(run(scenario))
    monkeypatch.setitem(TRANSITIONS[State.WATCHING], Trigger.WRITE, State.WATCHING)
    assert "while running as a primary" in violation(run(scenario))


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
