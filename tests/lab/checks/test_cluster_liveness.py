"""The time limits within which a cluster must recover, and what is exempt from them."""

from typing import NamedTuple

import pytest

from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.config import ha_extensions
from pyredis.lab.checks.fault_timeline import FaultTimeline
from pyredis.lab.cluster.liveness import ClusterLiveness, bounds_ms
from tests.lab.checks.clusters import SLOT, ClusterRun
from tests.lab.checks.stubs import DOWN, MS, NOW, PASSED, SKIPPED, UP, S, Stub, StubDataNode

BOUNDS_MS = {"one-owner": 6600, "served": 11_600, "agreement": 16_600}  # with the slack
ELECTION_MS = 23_000  # what an election adds to a bound
PAUSE_MS = 5000  # what a pause of writes adds


class Problem(NamedTuple):
    """What a liveness check reports, and by how much its usual bound is extended."""

    check: str
    text: str
    extra_ms: int = 0


def unclaimed(slots: object, extra_ms: int = 0) -> Problem:
    return Problem("one-owner", f"no node claims the slots {slots}", extra_ms)


@pytest.fixture
def run() -> ClusterRun:
    return ClusterRun()


def check_at(run: ClusterRun, *times_us: int) -> None:
    for time_us in times_us:
        run.world.now_us = time_us
        run.liveness.check()


def send(node: StubDataNode, line: str) -> None:
    node.on_command(node, line.encode().split())


def assert_never_fails(run: ClusterRun) -> None:
    check_at(run, NOW + 1000 * S)
    assert not run.violations


def assert_fails_after_bound(run: ClusterRun, problem: Problem, since_us: int = NOW) -> None:
    """Assert that a problem is tolerated for its bound, and not a microsecond longer."""
    bound_ms = BOUNDS_MS[problem.check] + problem.extra_ms
    check_at(run, since_us + bound_ms * MS)
    assert not run.violations
    check_at(run, since_us + bound_ms * MS + 1)
    bound = f"{bound_ms / 1000:.3f} s"
    assert run.violations == [
        f"{problem.check}: for {bound} without a fault (the bound is {bound}): {problem.text}"
    ]


class TestBounds:
    def test_a_short_node_timeout(self, run: ClusterRun) -> None:
        run.a.config.cluster_node_timeout = 100
        plain = bounds_ms(run.a.config)
        assert plain == {"one-owner": 1250, "served": 3400, "agreement": 8400}
        with_election = bounds_ms(run.a.config, needs_election=True)
        assert with_election == {check: bound + 8350 for check, bound in plain.items()}

    def test_a_medium_node_timeout(self, run: ClusterRun) -> None:
        run.a.config.cluster_node_timeout = 3000
        plain = bounds_ms(run.a.config)
        assert plain == {"one-owner": 8500, "served": 16_000, "agreement": 21_000}
        with_election = bounds_ms(run.a.config, needs_election=True)
        assert with_election == {check: bound + 34_500 for check, bound in plain.items()}

    def test_a_long_node_timeout(self, run: ClusterRun) -> None:
        run.a.config.cluster_node_timeout = 8000
        plain = bounds_ms(run.a.config)
        assert plain == {"one-owner": 22_000, "served": 39_000, "agreement": 44_000}
        with_election = bounds_ms(run.a.config, needs_election=True)
        assert with_election == {check: bound + 92_000 for check, bound in plain.items()}


IMPORT = f"CLUSTER SETSLOT {SLOT} IMPORTING A"
CIRCLE = Problem("one-owner", f"slot {SLOT}: a replies ASK, b replies MOVED")
STRANGER = KnownNode("stranger")


class TestEachProblemMayLastForItsBound:
    def test_no_problem(self, run: ClusterRun) -> None:
        check_at(run, NOW)
        assert_never_fails(run)

    def test_unclaimed_slots(self, run: ClusterRun) -> None:
        run.b.myself.slots = 0b11
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("2-3"))

    def test_a_pause_does_not_extend_the_bound_for_owners(self, run: ClusterRun) -> None:
        run.b.engine.pause.pauses_writes = True
        run.b.myself.slots = 0b11
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("2-3"))

    def test_the_claim_of_a_replica_does_not_count(self, run: ClusterRun) -> None:
        run.b.myself.slots = 0b11
        run.d.myself.slots = 0b1100
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("2-3"))

    def test_the_longest_node_timeout_counts(self, run: ClusterRun) -> None:
        run.b.myself.slots = 0b11
        run.c.config.cluster_node_timeout = 4000
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("2-3", extra_ms=5000))

    def test_disagreement_about_a_slot(self, run: ClusterRun) -> None:
        run.d.sees.b.slots = 0b111
        check_at(run, NOW)
        assert_fails_after_bound(run, Problem("one-owner", "b and d disagree about slots 3"))

    def test_an_unknown_owner(self, run: ClusterRun) -> None:
        run.d.cluster.nodes = {}
        check_at(run, NOW)
        assert_fails_after_bound(run, Problem("one-owner", f"a and d disagree about slots {SLOT}"))

    def test_a_target_that_was_never_told_to_import(self, run: ClusterRun) -> None:
        run.a.cluster.migrating = {SLOT: Stub(id="B")}
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_target_that_has_forgotten_its_import(self, run: ClusterRun) -> None:
        send(run.b, IMPORT)
        run.a.cluster.migrating = {SLOT: Stub(id="B")}
        check_at(run, NOW)
        assert_fails_after_bound(run, CIRCLE)

    def test_setslot_node_does_not_cancel_an_import(self, run: ClusterRun) -> None:
        send(run.b, IMPORT)
        send(run.b, f"CLUSTER SETSLOT {SLOT} NODE")
        run.a.cluster.migrating = {SLOT: Stub(id="B")}
        check_at(run, NOW)
        assert_fails_after_bound(run, CIRCLE)

    def test_commands_in_lower_case(self, run: ClusterRun) -> None:
        send(run.b, f"cluster setslot {SLOT} importing")
        run.a.cluster.migrating = {SLOT: Stub(id="B")}
        check_at(run, NOW)
        assert_fails_after_bound(run, CIRCLE)

    def test_a_target_that_is_importing(self, run: ClusterRun) -> None:
        send(run.b, IMPORT)
        run.a.cluster.migrating = {SLOT: Stub(id="B")}
        run.b.cluster.importing = {SLOT: "A"}
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_restart_cancels_an_import(self, run: ClusterRun) -> None:
        send(run.b, IMPORT)
        run.a.cluster.migrating = {SLOT: Stub(id="B")}
        run.b.incarnation = 2
        check_at(run, NOW)
        assert_never_fails(run)

    def test_setslot_stable_cancels_an_import(self, run: ClusterRun) -> None:
        send(run.b, IMPORT)
        send(run.b, f"CLUSTER SETSLOT {SLOT} STABLE")
        run.a.cluster.migrating = {SLOT: Stub(id="B")}
        check_at(run, NOW)
        assert_never_fails(run)

    def test_setslot_migrating_is_no_import(self, run: ClusterRun) -> None:
        send(run.b, f"CLUSTER SETSLOT {SLOT} MIGRATING A")
        run.a.cluster.migrating = {SLOT: Stub(id="B")}
        check_at(run, NOW)
        assert_never_fails(run)

    def test_another_subcommand_is_no_import(self, run: ClusterRun) -> None:
        send(run.b, IMPORT.replace("SETSLOT", "OTHER"))
        run.a.cluster.migrating = {SLOT: Stub(id="B")}
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_target_that_is_no_member(self, run: ClusterRun) -> None:
        run.a.cluster.migrating = {SLOT: STRANGER}
        check_at(run, NOW)
        assert_never_fails(run)

    def test_malformed_commands_are_ignored(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER")
        send(run.b, "CLUSTER SETSLOT 1")
        send(run.b, "CLUSTER SETSLOT x STABLE")
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_node_that_is_not_ok(self, run: ClusterRun) -> None:
        run.d.cluster.is_ok = False
        check_at(run, NOW)
        assert_fails_after_bound(run, Problem("served", "d is not in the state ok"))

    def test_an_importing_node_that_knows_the_owner(self, run: ClusterRun) -> None:
        run.b.cluster.importing = {SLOT: "A"}
        run.b.cluster.is_ok = False
        check_at(run, NOW)
        assert not run.liveness.is_settled()  # Otherwise ``repair`` would begin.
        assert_fails_after_bound(run, Problem("served", "b is not in the state ok"))

    def test_an_importing_node_that_has_missed_the_owner(self, run: ClusterRun) -> None:
        run.b.cluster.importing = {SLOT: "A"}
        run.b.cluster.is_ok = False
        run.b.sees.a.slots = 0
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_primary_that_pauses_writes(self, run: ClusterRun) -> None:
        run.b.engine.pause.pauses_writes = True
        check_at(run, NOW)
        assert_fails_after_bound(run, Problem("served", "b pauses writes", PAUSE_MS))

    def test_a_replica_may_pause_writes(self, run: ClusterRun) -> None:
        run.d.engine.pause.pauses_writes = True
        check_at(run, NOW)
        assert_never_fails(run)

    def test_equal_config_epochs(self, run: ClusterRun) -> None:
        run.b.myself.config_epoch = 1
        check_at(run, NOW)
        assert_fails_after_bound(
            run, Problem("agreement", "two primaries have the same config epoch")
        )

    def test_a_replica_may_have_any_config_epoch(self, run: ClusterRun) -> None:
        run.d.myself.config_epoch = 1
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_replica_without_a_link(self, run: ClusterRun) -> None:
        run.d.replication.link_up = False
        check_at(run, NOW)
        assert_fails_after_bound(run, Problem("agreement", "d is not connected to its primary"))

    def test_a_suspected_node(self, run: ClusterRun) -> None:
        run.b.sees.d.health = Health.PFAIL
        check_at(run, NOW)
        assert_fails_after_bound(run, Problem("agreement", "b does not know or does not reach d"))

    def test_a_replica_whose_primary_others_do_not_know(self, run: ClusterRun) -> None:
        run.b.sees.d.primary = None
        check_at(run, NOW)
        assert_fails_after_bound(run, Problem("agreement", "b is wrong about the role of d"))

    def test_a_primary_that_is_taken_for_a_replica(self, run: ClusterRun) -> None:
        run.b.sees.c.is_replica = True
        check_at(run, NOW)
        assert_fails_after_bound(run, Problem("agreement", "b is wrong about the role of c"))

    def test_a_replica_of_a_stranger(self, run: ClusterRun) -> None:
        run.d.myself.primary = STRANGER
        run.d.replication.link_up = False
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_replica_that_does_not_know_its_primary(self, run: ClusterRun) -> None:
        run.d.myself.primary = None
        check_at(run, NOW)
        assert_never_fails(run)


TO_ELECT = unclaimed(SLOT, ELECTION_MS)


def erase_a(run: ClusterRun) -> None:
    """Let a come back as a new node, and leave d as the only replica that may replace it."""
    run.use("addresses")  # Redis' rules replace no erased primary.
    run.a.knows_others = False
    run.a.myself.id = "new"
    run.e.config.cluster_replica_no_failover = True


class TestWhatOnlyAnOperatorCanFixIsExempt:
    """The primary b begins with the slots 0 to 3."""

    def test_deleted_slots(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER DELSLOTS 0 1 2 3")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_never_fails(run)

    def test_not_malformed_slot_numbers(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER DELSLOTS 1 3 x 000002")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("0 2"))

    def test_not_a_reversed_range(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER DELSLOTSRANGE 1 00002 3 1")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("0 3"))

    def test_not_an_incomplete_range(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER DELSLOTSRANGE 0 0 2 3 1")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("1"))

    def test_not_after_other_commands(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER ADDSLOTS 0")
        send(run.b, "OTHER FLUSHSLOTS")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("0-3"))

    def test_flushed_slots(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER FLUSHSLOTS")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_never_fails(run)

    def test_not_a_reassigned_slot_with_keep_keys(self, run: ClusterRun) -> None:
        run.use("keep-keys")
        send(run.b, "CLUSTER SETSLOT 0 NODE C")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("0-3"))

    def test_a_reassigned_slot(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER SETSLOT 0 NODE C")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("1-3"))

    def test_the_slots_of_a_reset_node(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER RESET")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_never_fails(run)

    def test_not_after_the_reset_of_another_node(self, run: ClusterRun) -> None:
        send(run.a, "CLUSTER RESET")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("0-3"))

    def test_the_slots_of_a_forgotten_node(self, run: ClusterRun) -> None:
        send(run.a, "CLUSTER FORGET B")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_never_fails(run)

    def test_not_after_forgetting_an_unknown_node(self, run: ClusterRun) -> None:
        send(run.a, "CLUSTER FORGET")
        send(run.a, "CLUSTER FORGET X")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("0-3"))

    def test_not_after_replicate(self, run: ClusterRun) -> None:
        send(run.a, "CLUSTER REPLICATE B")
        run.b.myself.slots = 0
        check_at(run, NOW)
        assert_fails_after_bound(run, unclaimed("0-3"))

    def test_slots_that_only_a_forgotten_node_claims(self, run: ClusterRun) -> None:
        send(run.a, "CLUSTER FORGET B")
        for node in run.nodes.values():
            node.sees.b.slots = 0
        run.b.myself.slots = 0b1111
        check_at(run, NOW)
        assert_never_fails(run)

    # Exempt slots also exempt a node that cannot serve without them.

    def test_a_node_that_is_not_ok_for_lack_of_slots(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER FLUSHSLOTS")
        run.b.myself.slots = 0
        run.d.cluster.is_ok = False
        run.b.engine.pause.pauses_writes = True
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_primary_that_pauses_for_lack_of_slots(self, run: ClusterRun) -> None:
        send(run.b, "CLUSTER FLUSHSLOTS")
        run.b.myself.slots = 0
        run.a.engine.pause.pauses_writes = True
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_node_that_is_not_ok_for_lack_of_a_primary(self, run: ClusterRun) -> None:
        run.use("addresses")
        run.b.knows_others = False
        run.d.cluster.is_ok = False
        check_at(run, NOW)
        assert_never_fails(run)

    def test_not_if_partial_coverage_is_allowed(self, run: ClusterRun) -> None:
        run.use("addresses")
        run.b.knows_others = False
        run.d.cluster.is_ok = False
        run.d.config.cluster_require_full_coverage = False
        check_at(run, NOW)
        assert_fails_after_bound(run, Problem("served", "d is not in the state ok", ELECTION_MS))

    def test_partial_coverage_without_a_majority(self, run: ClusterRun) -> None:
        run.use("addresses")
        run.b.knows_others = False
        run.d.cluster.is_ok = False
        run.d.config.cluster_require_full_coverage = False
        run.c.knows_others = False
        check_at(run, NOW)
        assert_never_fails(run)

    # The slots of an erased primary are exempt unless a replica can be elected.

    def test_a_replica_can_be_elected(self, run: ClusterRun) -> None:
        erase_a(run)
        check_at(run, NOW)
        assert_fails_after_bound(run, TO_ELECT)

    def test_the_erasure_is_not_detected_without_addresses(self, run: ClusterRun) -> None:
        erase_a(run)
        run.b.config.ha_extensions = frozenset()
        check_at(run, NOW)
        assert_never_fails(run)

    def test_the_primary_has_kept_its_id(self, run: ClusterRun) -> None:
        erase_a(run)
        run.a.myself.id = "A"
        check_at(run, NOW)
        assert_never_fails(run)

    def test_no_majority_is_left(self, run: ClusterRun) -> None:
        erase_a(run)
        run.b.knows_others = False
        check_at(run, NOW)
        assert_never_fails(run)

    def test_no_replica_may_fail_over(self, run: ClusterRun) -> None:
        erase_a(run)
        run.d.config.cluster_replica_no_failover = True
        check_at(run, NOW)
        assert_never_fails(run)

    def test_the_data_of_the_replica_are_just_recent_enough(self, run: ClusterRun) -> None:
        erase_a(run)
        run.d.cluster.data_age_ms = 32_000
        check_at(run, NOW)
        assert_fails_after_bound(run, TO_ELECT)

    def test_the_data_of_the_replica_are_too_old(self, run: ClusterRun) -> None:
        erase_a(run)
        run.d.cluster.data_age_ms = 32_001
        check_at(run, NOW)
        assert_never_fails(run)

    def test_the_replica_has_never_synced(self, run: ClusterRun) -> None:
        erase_a(run)
        run.d.cluster.data_age_ms = None
        check_at(run, NOW)
        assert_never_fails(run)

    def test_the_replica_has_never_synced_and_has_all_extensions(self, run: ClusterRun) -> None:
        erase_a(run)
        run.d.cluster.data_age_ms = None
        run.d.config.ha_extensions = ha_extensions.ALL
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_barred_replica_does_not_extend_the_bound(self, run: ClusterRun) -> None:
        erase_a(run)
        run.e.cluster.data_age_ms = None
        check_at(run, NOW)
        assert_fails_after_bound(run, TO_ELECT)

    # Nodes that are no members

    def test_a_forgotten_node(self, run: ClusterRun) -> None:
        send(run.a, "CLUSTER FORGET E")
        for node in run.nodes.values():
            node.sees.e.health = Health.FAIL
        check_at(run, NOW)
        assert_never_fails(run)

    def test_a_node_that_knows_no_other(self, run: ClusterRun) -> None:
        for node in run.nodes.values():
            node.sees.e.health = Health.FAIL
        run.e.knows_others = False
        check_at(run, NOW)
        assert_never_fails(run)

    def test_all_nodes_are_alone(self, run: ClusterRun) -> None:
        for node in run.nodes.values():
            node.knows_others = False
        check_at(run, NOW)
        assert_never_fails(run)


UNMET = Problem("agreement", "a does not know or does not reach e")


class TestJoiningNode:
    def test_an_initial_member_must_be_known(self, run: ClusterRun) -> None:
        for node in (run.a, run.b, run.c, run.d):
            del node.cluster.nodes["E"]
        send(run.e, "CLUSTER SAVECONFIG")
        check_at(run, NOW)
        assert_fails_after_bound(run, UNMET)

    def test_a_meet_may_fail(self, run: ClusterRun) -> None:
        for node in (run.a, run.b, run.c, run.d):
            del node.cluster.nodes["E"]
        send(run.e, "CLUSTER MEET a 6379")
        check_at(run, NOW)
        assert_never_fails(run)

    def test_all_must_know_a_node_that_one_has_met(self, run: ClusterRun) -> None:
        for node in (run.a, run.b, run.c):
            del node.cluster.nodes["E"]
        send(run.e, "CLUSTER MEET a 6379")
        check_at(run, NOW)
        assert_fails_after_bound(run, UNMET)


class TestReplicaNeedNotImport:
    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        run.a.cluster.migrating = {SLOT: Stub(id="B")}

    def test_it_was_a_replica_at_the_command(self, run: ClusterRun) -> None:
        run.b.myself.is_replica = True
        send(run.b, IMPORT)
        run.b.myself.is_replica = False
        check_at(run, NOW)
        assert_never_fails(run)

    def test_it_was_a_replica_after_the_command(self, run: ClusterRun) -> None:
        run.b.myself.is_replica = False
        send(run.b, IMPORT)
        run.b.myself.is_replica = True
        check_at(run, NOW)
        run.b.myself.is_replica = False
        assert_never_fails(run)


class TestClusterThatBeginsWithoutSlots:
    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        run.scenario.shards = []
        run.liveness = ClusterLiveness(run, FaultTimeline(run.servers, run.network))

    def test_a_claim_ends_the_exemption(self, run: ClusterRun) -> None:
        check_at(run, NOW - 1, NOW)
        assert run.liveness.is_settled()
        run.b.myself.slots = 0
        assert_fails_after_bound(run, unclaimed("0-3"))

    def test_slots_that_were_never_claimed_stay_exempt(self, run: ClusterRun) -> None:
        run.b.myself.slots = 0
        check_at(run, NOW - 1, NOW)
        assert run.liveness.is_settled()
        assert_never_fails(run)


def after_a_second(run: ClusterRun, *, step: str = "resume a", command: str = "PING") -> None:
    """StubRun a step of the scenario, a command on b and the next check, and then end any delay."""
    run.add_step(NOW + S, step)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(run.liveness, "check", lambda: None)  # no periodic checks meanwhile
        run.world.run(NOW + S)
    send(run.b, command)
    check_at(run, NOW + S)
    run.route(run.a, run.b).lag_us = 0


class TestWhatRestartsTheBound:
    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        check_at(run, NOW)
        run.b.myself.slots = 0

    def test_not_ping_or_resume(self, run: ClusterRun) -> None:
        after_a_second(run)
        assert_fails_after_bound(run, unclaimed("0-3"), since_us=NOW)

    def test_a_cluster_command(self, run: ClusterRun) -> None:
        after_a_second(run, command="CLUSTER SAVECONFIG")
        assert_fails_after_bound(run, unclaimed("0-3"), since_us=NOW + S)

    def test_not_cluster_info(self, run: ClusterRun) -> None:
        after_a_second(run, command="CLUSTER INFO")
        assert_fails_after_bound(run, unclaimed("0-3"), since_us=NOW)

    def test_not_a_write(self, run: ClusterRun) -> None:
        after_a_second(run, command="SET k v")
        assert_fails_after_bound(run, unclaimed("0-3"), since_us=NOW)

    def test_a_fault(self, run: ClusterRun) -> None:
        after_a_second(run, step="cut a b")
        assert_fails_after_bound(run, unclaimed("0-3"), since_us=NOW + S)

    def test_not_the_start_of_a_running_node(self, run: ClusterRun) -> None:
        after_a_second(run, step="start a")
        assert_fails_after_bound(run, unclaimed("0-3"), since_us=NOW)

    def test_not_a_boot_before_the_last_check(self, run: ClusterRun) -> None:
        run.b.booted_us = NOW
        after_a_second(run)
        assert_fails_after_bound(run, unclaimed("0-3"), since_us=NOW)

    def test_a_boot_since_the_last_check(self, run: ClusterRun) -> None:
        run.b.booted_us = NOW + 1
        after_a_second(run)
        assert_fails_after_bound(run, unclaimed("0-3"), since_us=NOW + S)

    def test_a_slow_route(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).lag_us = 1
        after_a_second(run)
        assert_fails_after_bound(run, unclaimed("0-3"), since_us=NOW + S)


def test_a_healthy_cluster_is_checked_every_2_s_and_counted_once(run: ClusterRun) -> None:
    liveness = run.liveness
    assert liveness.is_settled() is False
    assert liveness.last_healthy_since_us is None
    check_at(run, NOW)
    assert run.result("served") == SKIPPED
    for now_us in (NOW + 1, NOW + 1 + 2 * S):
        check_at(run, now_us)
        assert run.result("served") == PASSED
        assert liveness.last_healthy_since_us == NOW + 1
    run.b.myself.slots = 0
    check_at(run, NOW + 4 * S)
    assert liveness.is_settled()
    check_at(run, NOW + 4 * S + 1)
    assert liveness.is_settled() is False
    assert liveness.last_healthy_since_us is None
    assert_fails_after_bound(run, unclaimed("0-3"), NOW + 4 * S + 1)


def test_a_fault_keeps_the_last_healthy_time(run: ClusterRun) -> None:
    check_at(run, NOW, NOW + 1)
    run.b.state = DOWN
    assert not run.liveness.is_settled()
    check_at(run, NOW + 2)
    run.b.state = UP
    assert run.liveness.is_settled() is False
    assert run.liveness.last_healthy_since_us == NOW + 1


class TestRepair:
    def test_success(self, run: ClusterRun) -> None:
        run.liveness.on_repaired(error="")
        assert run.result("repair") == PASSED

    def test_failure(self, run: ClusterRun) -> None:
        run.liveness.on_repaired(error="slot 1 is open")
        assert run.result("repair") == "repair: slot 1 is open"
