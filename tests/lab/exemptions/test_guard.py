"""What the lab demands of ``startup-guard``, and the nearby runs in which it demands nothing."""

import pytest

from pyredis.lab.checks.losses import Cause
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
