"""The checks of what a cluster's new, replaced and isolated primaries do, each at its limit."""

from collections.abc import Sequence

import pytest

from pyredis.cluster.model import events
from pyredis.cluster.model.events import FailoverMode
from pyredis.lab.clients.connection import ReplyPosition
from tests.lab.checks.clusters import SLOT, ClusterRun
from tests.lab.checks.stubs import DOWN, MS, NOW, PASSED, PAUSED, SKIPPED, S, Stub, StubDataNode


@pytest.fixture
def run() -> ClusterRun:
    return ClusterRun()


UNAWARE = "moved-write: d was promoted, but does not know that keys of w are on b"


def move_key(run: ClusterRun, owners: Sequence[StubDataNode], moved_us: int = 50 * S) -> None:
    """Record that the client's key has been on these nodes in turn, and when it reached b."""
    run.copies.owners["w", 0] = [Stub(node=node.name) for node in owners]
    run.copies.of["b"] = Stub(node=run.b, memory=Stub(arrived_us={"w": {0: moved_us}}))


class TestNewPrimaryKnowsOfMovedKeys:
    """The primary a has just gone down while it migrated the client's slot to b."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        run.use("open-slots")
        run.a.state = DOWN
        run.a.ended_us = NOW
        run.a.cluster.migrating = {SLOT: "B"}
        run.d.myself.slots = 1 << SLOT

    def test_it_does_not_know(self, run: ClusterRun) -> None:
        move_key(run, [run.a, run.b])
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == UNAWARE

    def test_it_has_inherited_the_migration(self, run: ClusterRun) -> None:
        run.d.cluster.migrating = {SLOT: "B"}
        move_key(run, [run.a, run.b])
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == PASSED

    def test_it_does_not_own_the_slot(self, run: ClusterRun) -> None:
        run.d.myself.slots = 2 << SLOT
        move_key(run, [run.a, run.b])
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == PASSED

    def test_it_still_has_the_key(self, run: ClusterRun) -> None:
        move_key(run, [run.a, run.b])
        run.d.hold(0)
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == PASSED

    def test_on_a_lossy_network(self, run: ClusterRun) -> None:
        run.network.settings.loss_ppm = 1
        move_key(run, [run.a, run.b])
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == SKIPPED

    def test_the_old_primary_was_not_migrating(self, run: ClusterRun) -> None:
        run.a.cluster.migrating = {}
        move_key(run, [run.a, run.b])
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == SKIPPED

    def test_the_key_never_moved(self, run: ClusterRun) -> None:
        move_key(run, [run.b])
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == SKIPPED

    def test_the_key_moved_twice(self, run: ClusterRun) -> None:
        move_key(run, [run.a, run.c, run.b])
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == UNAWARE

    def test_the_key_moved_too_soon_after_a_fault(self, run: ClusterRun) -> None:
        move_key(run, [run.a, run.b], moved_us=600 * MS)
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == SKIPPED

    def test_the_key_moved_long_enough_after_a_fault(self, run: ClusterRun) -> None:
        move_key(run, [run.a, run.b], moved_us=600 * MS + 1)
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == UNAWARE

    def test_the_key_moved_long_enough_before_the_failure(self, run: ClusterRun) -> None:
        move_key(run, [run.a, run.b], moved_us=NOW - 50 * MS - 1)
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == UNAWARE

    def test_the_key_moved_too_shortly_before_the_failure(self, run: ClusterRun) -> None:
        move_key(run, [run.a, run.b], moved_us=NOW - 50 * MS)
        run.win(run.d, epoch=6)
        assert run.result("moved-write") == SKIPPED


REPLACED = "replaced: a accepts writes 3.600 s after another node was elected in its place"
LATE_US = 3600 * MS + 1  # just over one and a half node timeouts and 0.6 s


def isolate_a(run: ClusterRun) -> None:
    run.route(run.a, run.b).blocked = True
    run.route(run.c, run.a).blocked = True


def await_periodic_check(run: ClusterRun) -> None:
    run.world.run(NOW + 200 * MS)


def check_a(run: ClusterRun, spent_us: int = LATE_US) -> str:
    """Let a run a batch after this time, and return the result of the check."""
    run.world.now_us += spent_us
    run.a.on_change(run.a)
    return run.result("replaced")


class TestReplacedPrimaryStopsBeingReady:
    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        run.d.myself.slots = 1 << SLOT

    def test_beyond_the_limit(self, run: ClusterRun) -> None:
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == REPLACED

    def test_at_the_limit(self, run: ClusterRun) -> None:
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run, spent_us=LATE_US - 1) == PASSED

    def test_its_last_batch_began_a_millisecond_ago(self, run: ClusterRun) -> None:
        run.a.engine.monotonic_ms = 6
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == PASSED

    def test_it_refuses_clients(self, run: ClusterRun) -> None:
        run.a.cluster.is_ok = False
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == PASSED

    def test_it_pauses_writes(self, run: ClusterRun) -> None:
        run.a.engine.pause.pauses_writes = True
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == PASSED

    def test_it_has_no_slots(self, run: ClusterRun) -> None:
        run.a.myself.slots = 0
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == SKIPPED

    def test_it_has_only_other_slots(self, run: ClusterRun) -> None:
        run.a.myself.slots = 1
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == SKIPPED

    def test_its_claim_is_older_than_the_election(self, run: ClusterRun) -> None:
        run.a.myself.config_epoch = 3
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == REPLACED

    def test_its_claim_is_as_new_as_the_election(self, run: ClusterRun) -> None:
        run.a.myself.config_epoch = 4
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == SKIPPED

    def test_it_has_won_a_later_election(self, run: ClusterRun) -> None:
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        run.win(run.a, epoch=5)
        assert check_a(run) == SKIPPED

    def test_it_has_taken_over_again(self, run: ClusterRun) -> None:
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        run.start_failover(run.a, FailoverMode.TAKEOVER)
        assert check_a(run) == SKIPPED

    # The winner was cut off before it could tell any voter.

    def test_no_voter_knows_of_a_reachable_winner(self, run: ClusterRun) -> None:
        for voter in (run.a, run.b, run.c):
            voter.sees.d.config_epoch = 3
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == REPLACED

    def test_no_voter_knows_of_an_unreachable_winner(self, run: ClusterRun) -> None:
        for voter in (run.a, run.b, run.c):
            voter.sees.d.config_epoch = 3
        run.route(run.d, run.a).blocked = True
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == SKIPPED

    def test_one_voter_knows_of_an_unreachable_winner(self, run: ClusterRun) -> None:
        for voter in (run.a, run.b, run.c):
            voter.sees.d.config_epoch = 3
        run.route(run.d, run.a).blocked = True
        run.b.sees.d.config_epoch = 4
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        assert check_a(run) == REPLACED

    # A TAKEOVER can give the minority a majority of its own.

    def test_a_takeover_without_a_partition(self, run: ClusterRun) -> None:
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        run.start_failover(run.e, FailoverMode.TAKEOVER)
        assert check_a(run) == REPLACED

    def test_a_takeover_on_its_side_of_a_partition(self, run: ClusterRun) -> None:
        isolate_a(run)
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        run.start_failover(run.e, FailoverMode.TAKEOVER)
        assert check_a(run) == SKIPPED

    def test_a_takeover_on_the_other_side(self, run: ClusterRun) -> None:
        isolate_a(run)
        run.route(run.e, run.a).blocked = True
        await_periodic_check(run)
        run.win(run.d, epoch=4)
        run.start_failover(run.e, FailoverMode.TAKEOVER)
        assert check_a(run) == REPLACED

    def test_a_voter_of_the_winner_had_taken_over(self, run: ClusterRun) -> None:
        await_periodic_check(run)
        run.start_failover(run.b, FailoverMode.TAKEOVER)
        run.start_failover(run.e, FailoverMode.TAKEOVER)
        run.vote(run.e, candidate="D", epoch=4)
        run.win(run.d, epoch=4)
        assert check_a(run) == SKIPPED

    def test_a_node_that_had_taken_over_did_not_vote(self, run: ClusterRun) -> None:
        await_periodic_check(run)
        run.start_failover(run.e, FailoverMode.TAKEOVER)
        run.win(run.d, epoch=4)
        assert check_a(run) == REPLACED

    def test_a_voter_was_elected_after_its_takeover(self, run: ClusterRun) -> None:
        await_periodic_check(run)
        run.start_failover(run.e, FailoverMode.TAKEOVER)
        run.win(run.e, epoch=3)
        run.vote(run.e, candidate="D", epoch=4)
        run.win(run.d, epoch=4)
        assert check_a(run) == REPLACED

    def test_a_voter_took_over_from_nobody(self, run: ClusterRun) -> None:
        await_periodic_check(run)
        run.start_failover(run.b, FailoverMode.TAKEOVER)
        run.vote(run.b, candidate="D", epoch=4)
        run.win(run.d, epoch=4)
        assert check_a(run) == REPLACED

    def test_a_voter_took_over_from_a_primary_without_slots(self, run: ClusterRun) -> None:
        run.e.sees.a.host = "b"
        run.b.myself.slots = 0
        await_periodic_check(run)
        run.start_failover(run.e, FailoverMode.TAKEOVER)
        run.vote(run.e, candidate="D", epoch=4)
        run.win(run.d, epoch=4)
        assert check_a(run) == REPLACED


def test_a_replaced_primary_is_watched_for_as_long_as_it_has_slots(run: ClusterRun) -> None:
    run.d.myself.slots = 1 << SLOT
    run.world.run(NOW + 200 * MS)
    run.win(run.d, epoch=4)
    assert run.a.is_watched
    run.decide(run.b, events.FailCleared)
    run.a.myself.slots = 0
    run.decide(run.a, events.FailCleared)
    assert not run.a.is_watched
    assert not run.b.is_watched


def acknowledged(kind: str, spent: str, what: str) -> str:
    return f"{kind}: a acknowledges a write to w {spent} s after {what}"


def acknowledge_on_a(run: ClusterRun, time_us: int) -> None:
    run.w.on_served(run.w, ReplyPosition("a", time_us, replid="", offset=0))


class TestReplacedPrimaryStopsAcknowledging:
    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        run.d.myself.slots = 1 << SLOT
        await_periodic_check(run)
        run.win(run.d, epoch=4)

    def test_at_the_time_of_the_election(self, run: ClusterRun) -> None:
        run.a.on_change(run.a)
        run.checkers.checks_made["replaced"] = 0
        acknowledge_on_a(run, run.world.now_us + 0)
        assert run.result("replaced") == SKIPPED
        assert run.checkers.checks_made["minority"] == 0

    def test_right_after_it_has_lost_its_slots(self, run: ClusterRun) -> None:
        run.a.myself.slots = 0
        run.a.on_change(run.a)
        run.checkers.checks_made["replaced"] = 0
        acknowledge_on_a(run, run.world.now_us + 1)
        assert run.result("replaced") == PASSED
        assert run.checkers.checks_made["minority"] == 0

    def test_at_the_limit(self, run: ClusterRun) -> None:
        run.a.on_change(run.a)
        run.checkers.checks_made["replaced"] = 0
        acknowledge_on_a(run, run.world.now_us + LATE_US - 1)
        assert run.result("replaced") == PASSED
        assert run.checkers.checks_made["minority"] == 0

    def test_beyond_the_limit(self, run: ClusterRun) -> None:
        run.a.on_change(run.a)
        run.checkers.checks_made["replaced"] = 0
        acknowledge_on_a(run, run.world.now_us + LATE_US)
        assert run.result("replaced") == acknowledged(
            "replaced", "3.600", "another node was elected in its place"
        )
        assert run.checkers.checks_made["minority"] == 0


MINORITY = acknowledged("minority", "5.600", "it was cut off from the majority")
CUT_OFF_US = NOW + 1  # The checks look for minorities right after each step of a scenario.


def notice_faults(run: ClusterRun) -> None:
    run.add_step(NOW, "cut a b")
    run.world.run(CUT_OFF_US)


class TestMinorityStopsAcknowledging:
    """The limit is two and a half node timeouts and 0.6 s."""

    def test_beyond_the_limit(self, run: ClusterRun) -> None:
        isolate_a(run)
        notice_faults(run)
        await_periodic_check(run)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS + 1)
        assert run.result("minority") == MINORITY

    def test_at_the_limit(self, run: ClusterRun) -> None:
        isolate_a(run)
        notice_faults(run)
        await_periodic_check(run)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS)
        assert run.result("minority") == PASSED

    def test_one_other_voter_makes_a_majority(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).blocked = True
        notice_faults(run)
        await_periodic_check(run)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS + 1)
        assert run.result("minority") == SKIPPED

    def test_a_paused_voter_does_not_count(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).blocked = True
        run.c.state = PAUSED
        notice_faults(run)
        await_periodic_check(run)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS + 1)
        assert run.result("minority") == MINORITY

    def test_a_voter_at_an_unknown_address_does_not_count(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).blocked = True
        run.a.sees.c.host = "gone"
        notice_faults(run)
        await_periodic_check(run)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS + 1)
        assert run.result("minority") == MINORITY

    def test_a_paused_primary_counts_itself(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).blocked = True
        run.a.state = PAUSED
        notice_faults(run)
        await_periodic_check(run)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS + 1)
        assert run.result("minority") == SKIPPED

    def test_a_primary_that_was_down(self, run: ClusterRun) -> None:
        isolate_a(run)
        run.a.state = DOWN
        notice_faults(run)
        await_periodic_check(run)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS + 1)
        assert run.result("minority") == SKIPPED

    def test_a_primary_that_knows_no_voters(self, run: ClusterRun) -> None:
        isolate_a(run)
        run.a.cluster.nodes = {}
        notice_faults(run)
        await_periodic_check(run)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS + 1)
        assert run.result("minority") == SKIPPED

    def test_the_partition_has_healed(self, run: ClusterRun) -> None:
        isolate_a(run)
        notice_faults(run)
        run.route(run.a, run.b).blocked = False
        run.route(run.c, run.a).blocked = False
        await_periodic_check(run)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS + 1)
        assert run.result("minority") == SKIPPED

    def test_it_has_won_an_election_since(self, run: ClusterRun) -> None:
        isolate_a(run)
        notice_faults(run)
        await_periodic_check(run)
        run.win(run.a, epoch=6)
        acknowledge_on_a(run, CUT_OFF_US + 5600 * MS + 1)
        assert run.result("minority") == SKIPPED


COLLIDED = ["agreement: a and b keep the same config epoch"]


def violations_after_6_s(run: ClusterRun) -> list[str]:
    """Return the violations of the first check that is over 6 s after the one at 200 ms."""
    run.world.run(NOW + 6200 * MS)
    assert not run.violations
    run.world.run(NOW + 6400 * MS)
    return run.violations


class TestEqualConfigEpochs:
    """The primaries a and b both have config epoch 1."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        for node in run.nodes.values():
            node.sees.b.config_epoch = 1
        run.e.state = DOWN  # This suspends the liveness checks.

    def test_must_be_resolved(self, run: ClusterRun) -> None:
        assert violations_after_6_s(run) == COLLIDED

    def test_are_resolved(self, run: ClusterRun) -> None:
        run.b.myself.config_epoch = 2
        assert violations_after_6_s(run) == []

    def test_one_is_a_replica(self, run: ClusterRun) -> None:
        run.b.myself.is_replica = True
        assert violations_after_6_s(run) == []

    def test_one_is_paused(self, run: ClusterRun) -> None:
        run.a.state = PAUSED
        assert violations_after_6_s(run) == []

    def test_the_smaller_id_does_not_know_the_larger(self, run: ClusterRun) -> None:
        run.b.myself.id = "unknown"
        assert violations_after_6_s(run) == []

    def test_the_same_with_the_names_exchanged(self, run: ClusterRun) -> None:
        run.a.myself.id = "unknown"
        assert violations_after_6_s(run) == []

    def test_the_larger_id_need_not_know_the_smaller(self, run: ClusterRun) -> None:
        run.b.myself.id = "0"
        assert violations_after_6_s(run) == ["agreement: b and a keep the same config epoch"]

    def test_on_a_lossy_network(self, run: ClusterRun) -> None:
        run.network.settings.loss_ppm = 1
        assert violations_after_6_s(run) == []

    def test_after_an_old_fault(self, run: ClusterRun) -> None:
        run.a.fault_free_us = NOW + 400 * MS - 1
        assert violations_after_6_s(run) == COLLIDED

    def test_after_a_recent_fault_of_a_node(self, run: ClusterRun) -> None:
        run.a.fault_free_us = NOW + 400 * MS
        assert violations_after_6_s(run) == []

    def test_after_a_recent_fault_of_a_route(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).fault_free_us = NOW + 400 * MS
        assert violations_after_6_s(run) == []


def test_liveness_is_checked_periodically_and_at_the_end_of_a_complete_run(run: ClusterRun) -> None:
    run.world.run(NOW + 400 * MS - 1)
    run.checks.finish(complete=False)
    assert run.checks.unsettled() == "the cluster has not recovered yet"
    run.checks.finish(complete=True)
    assert not run.checks.unsettled()
    run.e.state = DOWN
    assert run.checks.unsettled()
