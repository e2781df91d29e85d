"""Faults late in an atomic slot migration: after writes pause, before the target takes over."""

from __future__ import annotations

import pytest

from pyredis.cluster.model.slots import slot_of
from tests.cluster.test_lab import run

SLOT = slot_of(b"b")
IMPORT = f"b1: CLUSTER MIGRATION IMPORT {SLOT} {SLOT}"


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["power-off", "stop"])
def test_a_source_that_restarts_keeps_its_promise(fault: str) -> None:
    """A source that has agreed to hand over slots honors that agreement after a restart.

    The source is back at 6.3 s. The target claims the slots at 8 s, when its replica has confirmed.
    """
    run(
        f"""\
config *: appendonly yes
config *: appendfsync always
load w to slot {SLOT} rate 20 from 3s until 10s mix none
at 4s delay b2 -> b1 4s
at 4s {IMPORT}
at 4100ms partition a1 -> b1
at 4200ms {fault} a1
at 4300ms start a1
at 9s heal
eventually from 9s within 9s owner {SLOT} == b1
expect lost-writes == 0
end 19s
""",
        cluster="cluster 3 x 2\nconfig *: cluster-node-timeout 8000\n",
    )


def test_a_source_that_restarts_takes_unclaimed_slots_back() -> None:
    run(
        f"""\
config *: appendonly yes
config *: cluster-slot-migration-write-pause-timeout 3000
at 3s a1: SET b 1
at 4s delay b2 -> b1 4s
at 4s {IMPORT}
at 4200ms kill a1
at 4250ms b1: CLUSTER MIGRATION CANCEL ALL
at 4300ms start a1
at 4400ms heal
at 8s a1: INCR b
expect at 9s a1: GET b == 2
expect at 9s events "Write pause timeout" == 1
end 10s
""",
        cluster="cluster 3 x 2\nconfig *: cluster-node-timeout 8000\n",
    )


def test_a_migration_within_a_minority_loses_to_the_failover_of_its_source() -> None:
    """A migration in a minority partition loses the slot to the source's promoted replica.

    With equal epochs the node with the smaller ID would win, which is the target here.
    """
    run(
        """\
config *: cluster-require-full-coverage no
at 4s partition {a1,b1,b2}
at 4s b1: CLUSTER MIGRATION IMPORT 0 0
at 7s a2: SET {3560} majority
at 7100ms b1: CLUSTER MIGRATION CANCEL ALL
at 8s heal
expect at 13s a2: GET {3560} == majority
end 14s
""",
        cluster="cluster {a1,a2} {b1,b2} {c1} {d1} {e1}\nconfig *: cluster-node-timeout 1000\n",
    )


def test_the_keys_are_on_the_disk_of_the_target_before_the_source_deletes_them() -> None:
    run(
        f"""\
config *: appendonly yes
at 2500ms a1: SET b old
at 4100ms b1: SET c 1
at 4200ms {IMPORT}
at 4300ms power-off b1
at 4400ms start b1
expect at 7s b1: GET b == old
end 7s
""",
        cluster="cluster 3 x 1\n",
    )


def test_a_promise_that_cannot_be_saved_is_not_made() -> None:
    """A source with a full disk does not agree to hand over slots: a restart would forget that.

    The import succeeds when the disk has room again.
    """
    run(
        f"""\
at 3s a1: SET b 1
at 3s fill-disk a1
at 3100ms {IMPORT}
expect at 4s owner {SLOT} == a1
at 4s a1: INCR b
at 4100ms free-disk a1
expect at 6s b1: GET b == 2
end 6s
""",
        cluster="cluster 3 x 1\n",
    )


@pytest.mark.sample(1)
@pytest.mark.parametrize("option", ["FORCE", "TAKEOVER"])
def test_a_forced_failover_that_crosses_the_claim_keeps_the_keys(option: str) -> None:
    """No keys are lost if the source is failed over by force while the target claims the slot.

    Both b1 and a2 own the slot until the partition heals. The larger epoch of a2 wins, with its
    writes.
    """
    run(
        f"""\
at 3s a1: SET b old
at 4s delay b2 -> b1 500ms
at 4s {IMPORT}
at 4200ms partition {{b1,b2}}
at 4300ms a2: CLUSTER FAILOVER {option}
expect at 5s b1: GET b == old
at 5s a2: SET {{b}}2 new
at 5100ms heal
expect at 9s agree
expect at 9s a2: GET b == old
expect at 9s a2: GET {{b}}2 == new
expect at 9s b1: CLUSTER COUNTKEYSINSLOT {SLOT} == 0
end 9s
""",
        cluster="cluster 3 x 2\nconfig *: cluster-node-timeout 3000\n",
    )
