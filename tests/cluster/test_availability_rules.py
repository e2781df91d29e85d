"""Each condition of the cluster state, replica migration and reads on replicas, tested alone."""

import pytest

from pyredis.cluster.model.events import (
    DownReason,
)
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.slots import tag_of
from pyredis.cluster.rules import (
    availability,
    health,
    members,
    replica_migration,
    roles,
)
from pyredis.cluster.rules.redirects import Request, redirect, stable_slots
from tests.cluster.rig import (
    NODE_TIMEOUT_MS,
    SLOT_0,
    SLOTS_A,
    Rig,
    fail,
)

# Availability


def test_failed_nodes_without_slots_leave_the_cluster_up() -> None:
    rig = Rig("primary_a", cluster_require_full_coverage=True)
    fail(rig, rig.replica_b, rig.slotless)
    assert availability.why_down(rig.cluster) is None


def test_an_unassigned_slot_takes_the_cluster_down() -> None:
    rig = Rig("primary_a", cluster_require_full_coverage=True)
    rig.cluster.assign(SLOT_0, None)
    assert availability.why_down(rig.cluster) is DownReason.UNASSIGNED_SLOTS


def test_a_failed_owner_takes_the_cluster_down() -> None:
    rig = Rig("primary_a", cluster_require_full_coverage=True)
    fail(rig, rig.primary_b)
    assert availability.why_down(rig.cluster) is DownReason.FAILED_OWNER


def test_without_full_coverage_a_majority_is_enough() -> None:
    rig = Rig("primary_a", cluster_require_full_coverage=False)
    rig.cluster.assign(SLOT_0, None)
    fail(rig, rig.primary_b, rig.replica_b, rig.slotless)
    assert availability.why_down(rig.cluster) is None


@pytest.mark.parametrize(
    ("me", "waited_ms", "serves"),
    [
        ("primary_a", NODE_TIMEOUT_MS - 1, False),
        ("primary_a", NODE_TIMEOUT_MS, True),
        ("replica_a1", 0, True),
    ],
)
def test_only_a_primary_waits_after_it_rejoins_the_majority(
    me: str, waited_ms: int, serves: bool
) -> None:
    rig = Rig(me)
    fail(rig, rig.primary_b, rig.primary_c, how=Health.PFAIL)
    availability.update(rig.cluster)
    assert not rig.cluster.is_ok

    health.set_health(rig.cluster, rig.primary_b, Health.OK)
    rig.wait(waited_ms)
    availability.update(rig.cluster)
    assert rig.cluster.is_ok == serves


# Replica migration


def spare_replica() -> Rig:
    """Return the view of ``replica_a1`` after ``primary_b`` has lost its only replica."""
    rig = Rig("replica_a1", cluster_allow_replica_migration=True, cluster_migration_barrier=1)
    rig.primary_c.had_replicas = False
    fail(rig, rig.replica_b)
    return rig


def run_migration(rig: Rig, duration_ms: int = replica_migration.DELAY_MS + 1) -> None:
    """Let the replica notice any orphaned primary, and decide after ``duration_ms``."""
    replica_migration.migrate(rig.cluster)
    rig.wait(duration_ms)
    replica_migration.migrate(rig.cluster)


def test_a_spare_replica_moves_to_an_orphan_after_a_delay() -> None:
    rig = spare_replica()
    run_migration(rig, duration_ms=replica_migration.DELAY_MS)
    assert rig.replica_a1.primary is rig.primary_a
    run_migration(rig, duration_ms=1)
    assert rig.replica_a1.primary is rig.primary_b


def test_the_delay_does_not_begin_again_for_a_primary_that_is_orphaned_twice() -> None:
    rig = spare_replica()
    replica_migration.migrate(rig.cluster)
    health.set_health(rig.cluster, rig.replica_b, Health.OK)
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_a
    fail(rig, rig.replica_b)
    replica_migration.migrate(rig.cluster)
    assert rig.replica_a1.primary is rig.primary_b


def test_no_replica_moves_while_the_cluster_is_down() -> None:
    rig = spare_replica()
    rig.cluster.is_ok = False
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_a


def test_no_replica_moves_if_migration_is_forbidden() -> None:
    rig = spare_replica()
    rig.cluster.settings.cluster_allow_replica_migration = False
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_a


def test_no_replica_moves_against_the_barrier() -> None:
    rig = spare_replica()
    rig.cluster.settings.cluster_migration_barrier = 2
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_a


def test_no_replica_moves_if_its_sibling_has_failed() -> None:
    rig = spare_replica()
    fail(rig, rig.replica_a2)
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_a


def test_with_a_barrier_of_zero_a_replica_leaves_a_suspected_sibling_behind() -> None:
    rig = spare_replica()
    rig.cluster.settings.cluster_migration_barrier = 0
    fail(rig, rig.replica_a2, how=Health.PFAIL)
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_b


def test_no_replica_waits_for_a_dead_sibling_to_move() -> None:
    rig = spare_replica()
    assert rig.slotless.id < rig.replica_a1.id
    roles.set_primary_of(rig.cluster, rig.slotless, rig.primary_a)
    fail(rig, rig.slotless)
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_b


def test_no_replica_waits_for_those_of_a_failed_primary_to_move() -> None:
    rig = spare_replica()
    for digit in "123":
        replica = KnownNode(digit * 40)
        members.add(rig.cluster, replica)
        roles.set_primary_of(rig.cluster, replica, rig.primary_c)
    fail(rig, rig.primary_c)
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_b


def test_no_replica_leaves_a_failed_primary() -> None:
    rig = spare_replica()
    fail(rig, rig.primary_a)
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_a


def test_a_promoted_replica_should_have_replicas_and_a_demoted_primary_not() -> None:
    rig = Rig("primary_c")
    roles.set_primary_of(rig.cluster, rig.replica_a1, None)
    roles.set_primary_of(rig.cluster, rig.primary_a, rig.replica_a1)
    roles.set_primary_of(rig.cluster, rig.replica_b, None)
    assert rig.replica_b.had_replicas
    assert not rig.primary_a.had_replicas


def test_no_replica_moves_to_a_primary_that_never_had_one() -> None:
    rig = spare_replica()
    rig.primary_b.had_replicas = False
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_a


def test_no_replica_moves_to_a_failed_primary() -> None:
    rig = spare_replica()
    fail(rig, rig.primary_b)
    run_migration(rig)
    assert rig.replica_a1.primary is rig.primary_a


# Redirects


def test_a_replica_serves_only_reads_of_its_own_shard() -> None:
    rig = Rig("replica_a1")
    assert stable_slots(rig.cluster) == 0
    assert stable_slots(rig.cluster, for_reads=True) == SLOTS_A
    own_read = Request([tag_of(0)], is_readonly=True)
    assert redirect(rig.cluster, own_read, count_missing=len) is None
    foreign_read = Request([tag_of(100)], is_readonly=True)
    assert redirect(rig.cluster, foreign_read, count_missing=len) is not None


def test_a_replica_without_a_primary_has_no_stable_slots() -> None:
    rig = Rig("replica_a1")
    rig.cluster.myself.primary = None
    rig.cluster.table.assign(SLOT_0, rig.cluster.myself)  # as CLUSTER ADDSLOTS can
    assert stable_slots(rig.cluster, for_reads=True) == 0


def test_a_replica_has_no_stable_slots_while_the_cluster_is_down() -> None:
    rig = Rig("replica_a1")
    rig.cluster.is_ok = False
    assert stable_slots(rig.cluster, for_reads=True) == 0
