"""The checks of a cluster's elections, each at its limit."""

import pytest

from pyredis.cluster.model import events
from pyredis.cluster.model.events import FailoverMode
from tests.lab.checks.clusters import ClusterRun
from tests.lab.checks.stubs import DOWN, MS, NOW, PASSED, PAUSED, SKIPPED, S, Stub, StubDataNode


@pytest.fixture
def run() -> ClusterRun:
    return ClusterRun()


def test_all_checks_are_listed_before_they_are_made() -> None:
    assert "moved-write" in ClusterRun().checkers.checks_made


class TestOneVotePerEpoch:
    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        run.vote(run.b, candidate="D", epoch=3)

    def test_a_vote_is_counted_once(self, run: ClusterRun) -> None:
        run.b.on_change(run.b)
        assert run.result("vote") == PASSED

    def test_a_vote_in_the_next_epoch(self, run: ClusterRun) -> None:
        run.b.vote = (4, "E")
        run.b.cluster.last_vote_epoch = 4
        run.b.on_change(run.b)
        assert run.result("vote") == "checks made: 2"

    def test_a_vote_beyond_the_last_vote_epoch_is_ignored(self, run: ClusterRun) -> None:
        run.b.vote = (4, "E")
        run.b.on_change(run.b)
        assert run.result("vote") == PASSED

    def test_a_vote_without_a_candidate_is_ignored(self, run: ClusterRun) -> None:
        run.b.vote = (3, None)
        run.b.on_change(run.b)
        assert run.result("vote") == PASSED

    def test_a_second_vote(self, run: ClusterRun) -> None:
        run.b.vote = (3, "E")
        run.b.on_change(run.b)
        assert run.result("vote") == "vote: b votes twice in epoch 3: D, then E"

    def test_a_forgotten_vote(self, run: ClusterRun) -> None:
        run.b.cluster.last_vote_epoch = 2
        run.b.on_change(run.b)
        assert run.result("vote") == "vote: b has forgotten its vote in epoch 3"


TWO_WINNERS = "winner: epoch 3 has two winners, D and E"


class TestOneWinnerPerEpoch:
    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        run.win(run.d, epoch=3)

    def test_one_winner(self, run: ClusterRun) -> None:
        assert run.result("winner") == PASSED

    def test_the_same_winner_again_and_another_epoch(self, run: ClusterRun) -> None:
        run.win(run.d, epoch=3)
        run.win(run.e, epoch=4)
        assert run.result("winner") == "checks made: 3"

    def test_two_winners_with_their_own_votes(self, run: ClusterRun) -> None:
        run.vote(run.d, candidate="D", epoch=3)
        run.vote(run.e, candidate="E", epoch=3)
        run.win(run.e, epoch=3)
        assert run.result("winner") == TWO_WINNERS

    def test_two_winners_with_the_votes_of_two_shards(self, run: ClusterRun) -> None:
        run.vote(run.b, candidate="D", epoch=3)
        run.vote(run.c, candidate="E", epoch=3)
        run.win(run.e, epoch=3)
        assert run.result("winner") == TWO_WINNERS

    def test_two_primaries_of_one_shard_may_elect_two_winners(self, run: ClusterRun) -> None:
        run.c.myself.shard_id = "B"
        run.vote(run.a, candidate="D", epoch=3)
        run.vote(run.b, candidate="D", epoch=3)
        run.vote(run.c, candidate="E", epoch=3)
        run.win(run.e, epoch=3)
        assert run.result("winner") == "checks made: 2"


def report_epoch_7(node: StubDataNode, *, claim: int = 2, vote: int = 0) -> None:
    """Let a node report the current epoch 7, with a claim and a vote of these epochs."""
    node.cluster.current_epoch = 7
    node.vote = (vote, None)
    node.myself.config_epoch = claim
    node.on_change(node)
    node.myself.config_epoch = 2


class TestEpochsNeverDecrease:
    def test_the_epoch_stays(self, run: ClusterRun) -> None:
        report_epoch_7(run.b)
        run.b.on_change(run.b)
        assert run.result("epoch") == "checks made: 2"

    def test_the_epoch_goes_back(self, run: ClusterRun) -> None:
        report_epoch_7(run.b)
        run.b.cluster.current_epoch = 6
        run.b.on_change(run.b)
        assert run.result("epoch") == "epoch: b went back from epoch 7 to 6"

    def test_a_config_epoch_equals_the_current_one(self, run: ClusterRun) -> None:
        report_epoch_7(run.b)
        run.b.sees.c.config_epoch = 7
        run.b.on_change(run.b)
        assert run.result("epoch") == "checks made: 2"

    def test_a_config_epoch_exceeds_the_current_one(self, run: ClusterRun) -> None:
        report_epoch_7(run.b)
        run.b.sees.c.config_epoch = 8
        run.b.on_change(run.b)
        assert run.result("epoch") == "epoch: b knows config epoch 8 in epoch 7"

    def test_a_restart_may_forget_an_unannounced_epoch(self, run: ClusterRun) -> None:
        report_epoch_7(run.b, claim=6, vote=6)
        run.b.incarnation = 2
        run.b.cluster.current_epoch = 6
        run.b.on_change(run.b)
        assert run.result("epoch") == "checks made: 2"

    def test_a_restart_must_not_forget_a_claim(self, run: ClusterRun) -> None:
        report_epoch_7(run.b, claim=7)
        run.b.incarnation = 2
        run.b.cluster.current_epoch = 6
        run.b.on_change(run.b)
        assert run.result("epoch") == "epoch: b is in epoch 6, but announced 7"

    def test_a_restart_must_not_forget_a_vote(self, run: ClusterRun) -> None:
        report_epoch_7(run.b, vote=7)
        run.b.incarnation = 2
        run.b.cluster.current_epoch = 6
        run.b.on_change(run.b)
        assert run.result("epoch") == "epoch: b is in epoch 6, but announced 7"

    def test_a_replica_makes_no_claim(self, run: ClusterRun) -> None:
        run.b.myself.is_replica = True
        report_epoch_7(run.b, claim=7)
        run.b.incarnation = 2
        run.b.cluster.current_epoch = 6
        run.b.on_change(run.b)
        assert run.result("epoch") == "checks made: 2"

    def test_a_full_disk_may_lose_a_claim(self, run: ClusterRun) -> None:
        run.b.disk.free_bytes = 0
        report_epoch_7(run.b, claim=7)
        run.b.incarnation = 2
        run.b.cluster.current_epoch = 6
        run.b.on_change(run.b)
        assert run.result("epoch") == "checks made: 2"


def test_a_new_replica_may_stay_in_epoch_0(run: ClusterRun) -> None:
    run.d.cluster.nodes = {"new": run.d.myself}
    run.d.cluster.current_epoch = 0
    run.d.myself.id = "new"
    run.d.myself.config_epoch = 0
    for _ in range(2):
        run.d.on_change(run.d)
    assert not run.violations


FLAGGED = "false-alarm: b flags the healthy a as FAIL"
QUIET_US = NOW - 6600 * MS  # three node timeouts, and 0.6 s


class TestFailFlag:
    """A node that a majority has reached for long enough must not be flagged."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        run.decide(run.c, events.FailReceived, node_id="unknown")

    def test_a_healthy_node(self, run: ClusterRun) -> None:
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == FLAGGED

    def test_on_a_lossy_network(self, run: ClusterRun) -> None:
        run.network.settings.loss_ppm = 1
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == SKIPPED

    def test_an_unknown_id(self, run: ClusterRun) -> None:
        run.decide(run.b, events.MarkedFail, node_id="unknown")
        assert run.result("false-alarm") == SKIPPED

    def test_the_id_that_a_node_had_before_a_reset(self, run: ClusterRun) -> None:
        run.use("addresses")
        run.a.myself.id = "new"
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == SKIPPED

    def test_an_unknown_address(self, run: ClusterRun) -> None:
        run.b.sees.a.host = "gone"
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == SKIPPED

    def test_an_old_fault_and_an_old_command(self, run: ClusterRun) -> None:
        run.a.fault_free_us = QUIET_US
        run.a.last_command_us = QUIET_US
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == FLAGGED

    def test_a_recent_fault(self, run: ClusterRun) -> None:
        run.a.fault_free_us = QUIET_US + 1
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == PASSED

    def test_a_recent_command(self, run: ClusterRun) -> None:
        run.a.last_command_us = QUIET_US + 1
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == PASSED

    @pytest.mark.parametrize(
        "stall", [("paused_us", "resumed_us"), ("slow_sync_start_us", "slow_sync_end_us")]
    )
    @pytest.mark.parametrize(
        ("fault_us", "end_us", "result"),
        [
            (QUIET_US - 5000 * MS + 1, NOW - 4000 * MS + 1, PASSED),
            (QUIET_US - 5000 * MS, NOW - 4000 * MS + 1, FLAGGED),
            (QUIET_US - 5000 * MS + 1, NOW - 4000 * MS, FLAGGED),
        ],
    )
    def test_reports_have_waited_for_a_stalled_observer(
        self, run: ClusterRun, stall: tuple[str, str], fault_us: int, end_us: int, result: str
    ) -> None:
        vars(run.b).update(zip(stall, (NOW - 5000 * MS, end_us), strict=True))
        run.a.fault_free_us = fault_us
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == result

    def test_a_majority_has_reached_it(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).blocked = True
        run.route(run.a, run.c).fault_free_us = QUIET_US
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == FLAGGED

    def test_only_a_minority_has_reached_it(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).blocked = True
        run.route(run.a, run.c).fault_free_us = QUIET_US + 1
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == PASSED

    def test_a_voter_at_an_unknown_address_reaches_nobody(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).blocked = True
        run.b.sees.c.host = "gone"
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == PASSED

    def test_once_flagged_it_must_reach_the_observer(self, run: ClusterRun) -> None:
        run.route(run.a, run.b).blocked = True
        run.decide(run.c, events.FailReceived, node_id="A")
        run.decide(run.b, events.MarkedFail, node_id="A")
        assert run.result("false-alarm") == PASSED


NEEDLESS = "false-alarm: d requests votes against the healthy a"
TOO_OLD = "choice: d requests votes, but its data is too old"


def flag_a(run: ClusterRun, time_us: int) -> None:
    """Let b have flagged a as FAIL at an earlier time, when a command justified that."""
    run.world.now_us = run.a.last_command_us = time_us
    run.decide(run.b, events.MarkedFail, node_id="A")
    run.world.now_us = NOW
    run.a.last_command_us = -1


class TestRequestForVotes:
    """The replica d needs a reason to stand against a, and recent data."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        run.d.cluster.election = Stub(primary=run.d.sees.a)

    def test_against_a_healthy_primary(self, run: ClusterRun) -> None:
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == NEEDLESS

    def test_in_an_election_that_has_already_ended(self, run: ClusterRun) -> None:
        run.d.cluster.election = None
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == NEEDLESS

    def test_against_a_new_primary(self, run: ClusterRun) -> None:
        run.d.cluster.election.primary = run.d.sees.b
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == NEEDLESS.replace("healthy a", "healthy b")

    def test_against_an_unknown_address(self, run: ClusterRun) -> None:
        run.d.sees.a.host = "gone"
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == SKIPPED

    def test_while_the_flag_may_last(self, run: ClusterRun) -> None:
        flag_a(run, NOW - 5600 * MS)
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == PASSED

    def test_after_the_flag_must_have_ended(self, run: ClusterRun) -> None:
        flag_a(run, NOW - 5600 * MS - 1)
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == NEEDLESS

    def test_while_the_flag_may_last_with_fast_detection(self, run: ClusterRun) -> None:
        run.use("fast-detection")
        flag_a(run, NOW - 4600 * MS)
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == PASSED

    def test_the_flag_ends_sooner_with_fast_detection(self, run: ClusterRun) -> None:
        run.use("fast-detection")
        flag_a(run, NOW - 4600 * MS - 1)
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == NEEDLESS

    def test_after_a_recent_pause(self, run: ClusterRun) -> None:
        run.d.resumed_us = NOW - 5600 * MS + 1
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == SKIPPED

    def test_after_an_old_pause(self, run: ClusterRun) -> None:
        run.d.resumed_us = NOW - 5600 * MS
        run.d.fault_free_us = NOW - 5599 * MS
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == NEEDLESS

    def test_in_a_forced_failover(self, run: ClusterRun) -> None:
        run.start_failover(run.d, FailoverMode.FORCE)
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == SKIPPED

    def test_in_a_manual_failover_before_catching_up(self, run: ClusterRun) -> None:
        run.start_failover(run.d, FailoverMode.DEFAULT)
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == NEEDLESS

    def test_in_a_manual_failover_after_catching_up(self, run: ClusterRun) -> None:
        run.decide(run.d, events.ManualFailoverCaughtUp)
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == SKIPPED

    def test_after_a_manual_failover_has_timed_out(self, run: ClusterRun) -> None:
        run.start_failover(run.d, FailoverMode.FORCE)
        run.decide(run.d, events.ManualFailoverTimedOut)
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == NEEDLESS

    # Data may be as old as 11 node timeouts and a ping period.

    def test_with_data_at_the_age_limit(self, run: ClusterRun) -> None:
        run.a.state = DOWN
        run.d.cluster.data_age_ms = 32_000
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == PASSED

    def test_with_older_data(self, run: ClusterRun) -> None:
        run.a.state = DOWN
        run.d.cluster.data_age_ms = 32_001
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == TOO_OLD

    def test_without_ever_having_synced(self, run: ClusterRun) -> None:
        run.a.state = DOWN
        run.d.cluster.data_age_ms = None
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == TOO_OLD

    def test_without_having_synced_long_after_the_start(self, run: ClusterRun) -> None:
        run.a.state = DOWN
        run.d.cluster.data_age_ms = None
        run.d.cluster.now_ms = 20_000
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == TOO_OLD

    @pytest.mark.parametrize(("age_ms", "result"), [(32_000, PASSED), (32_001, TOO_OLD)])
    @pytest.mark.parametrize("has_won", [False, True])
    def test_by_a_node_that_stops_replicating_in_the_same_batch(
        self, run: ClusterRun, has_won: bool, age_ms: int, result: str
    ) -> None:
        run.a.state = DOWN
        run.d.cluster.data_age_ms = age_ms
        run.decide_within_batch(run.d, events.ElectionStarted)
        run.d.cluster.data_age_ms = None
        run.d.myself.is_replica = not has_won
        run.d.on_change(run.d)
        assert run.result("false-alarm") == result

    def test_with_validity_factor_0(self, run: ClusterRun) -> None:
        run.a.state = DOWN
        run.d.cluster.data_age_ms = None
        run.d.config.cluster_replica_validity_factor = 0
        run.decide(run.d, events.ElectionStarted)
        assert run.result("false-alarm") == PASSED


class TestReplicaNoFailover:
    def test_an_ordinary_replica_may_win(self, run: ClusterRun) -> None:
        run.win(run.d, epoch=6)
        assert run.result("choice") == PASSED

    def test_a_barred_replica_must_not_win(self, run: ClusterRun) -> None:
        run.d.config.cluster_replica_no_failover = True
        run.win(run.d, epoch=6)
        assert run.result("choice") == "choice: d was elected despite cluster-replica-no-failover"

    def test_a_barred_replica_may_be_forced(self, run: ClusterRun) -> None:
        run.d.config.cluster_replica_no_failover = True
        run.start_failover(run.d, FailoverMode.FORCE)
        run.win(run.d, epoch=6)
        assert run.result("choice") == SKIPPED

    def test_a_restart_ends_a_forced_failover(self, run: ClusterRun) -> None:
        run.start_failover(run.d, FailoverMode.FORCE)
        run.d.incarnation += 1
        run.d.booted_us = NOW
        run.win(run.d, epoch=6)
        assert run.result("choice") == PASSED

    def test_a_forced_win_may_be_reported_after_a_restart(self, run: ClusterRun) -> None:
        run.start_failover(run.d, FailoverMode.FORCE)
        run.d.record(NOW, events.ElectionWon, epoch=6)
        run.world.now_us += S
        run.d.incarnation += 1
        run.d.booted_us = NOW + S
        run.d.on_change(run.d)
        assert run.result("choice") == SKIPPED

    def test_forcing_covers_only_one_election(self, run: ClusterRun) -> None:
        run.start_failover(run.d, FailoverMode.FORCE)
        run.win(run.d, epoch=5)
        run.win(run.d, epoch=6)
        assert run.result("choice") == PASSED

    def test_the_primary_never_started(self, run: ClusterRun) -> None:
        run.d.config.cluster_replica_no_failover = True
        run.a.incarnation = 0
        run.win(run.d, epoch=6)
        assert run.result("choice") == SKIPPED

    def test_the_primary_has_an_unknown_address(self, run: ClusterRun) -> None:
        run.d.config.cluster_replica_no_failover = True
        run.d.sees.a.host = "gone"
        run.decide(run.d, events.FailCleared)
        run.win(run.d, epoch=6)
        assert run.result("choice") == SKIPPED


def slow(spent: str) -> str:
    return f"failover-time: d was elected {spent} s after a failed (limit: {spent} s)"


CALM_US = 85_400 * MS  # two node timeouts and 0.6 s before the failure


def fail_a_at_90_s(run: ClusterRun) -> None:
    run.a.state = DOWN
    run.a.ended_us = 90 * S
    run.liveness.last_healthy_since_us = 0


def elect_d(run: ClusterRun, spent_us: int = 5600 * MS) -> None:
    """Let d win at this time after the failure of a."""
    run.world.now_us = run.a.ended_us + spent_us
    run.win(run.d, epoch=6)


class TestFailoverTime:
    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        fail_a_at_90_s(run)

    def test_at_the_limit(self, run: ClusterRun) -> None:
        elect_d(run)
        assert run.result("failover-time") == PASSED

    def test_beyond_the_limit(self, run: ClusterRun) -> None:
        elect_d(run, spent_us=5600 * MS + 1)
        assert run.result("failover-time") == slow("5.600")

    def test_the_limit_is_a_node_timeout_less_with_fast_detection(self, run: ClusterRun) -> None:
        run.use("fast-detection")
        elect_d(run, spent_us=3600 * MS + 1)
        assert run.result("failover-time") == slow("3.600")

    def test_at_the_limit_after_a_power_cut(self, run: ClusterRun) -> None:
        run.a.end = "power off"
        elect_d(run, spent_us=6600 * MS)
        assert run.result("failover-time") == PASSED

    def test_beyond_the_limit_after_a_power_cut(self, run: ClusterRun) -> None:
        run.a.end = "power off"
        elect_d(run, spent_us=6600 * MS + 1)
        assert run.result("failover-time") == slow("6.600")

    def test_a_paused_primary(self, run: ClusterRun) -> None:
        run.a.state = PAUSED
        elect_d(run)
        assert run.result("failover-time") == SKIPPED

    def test_a_lossy_network(self, run: ClusterRun) -> None:
        run.network.settings.loss_ppm = 1
        elect_d(run)
        assert run.result("failover-time") == SKIPPED

    def test_the_cluster_was_not_healthy(self, run: ClusterRun) -> None:
        run.liveness.last_healthy_since_us = None
        elect_d(run)
        assert run.result("failover-time") == SKIPPED

    def test_the_cluster_was_healthy_for_long_enough(self, run: ClusterRun) -> None:
        run.liveness.last_healthy_since_us = CALM_US
        elect_d(run)
        assert run.result("failover-time") == PASSED

    def test_the_cluster_was_healthy_too_briefly(self, run: ClusterRun) -> None:
        run.liveness.last_healthy_since_us = CALM_US + 1
        elect_d(run)
        assert run.result("failover-time") == SKIPPED

    def test_an_old_fault_and_an_old_command(self, run: ClusterRun) -> None:
        run.route(run.b, run.c).fault_free_us = CALM_US
        run.b.last_command_us = CALM_US
        elect_d(run)
        assert run.result("failover-time") == PASSED

    def test_a_recent_fault(self, run: ClusterRun) -> None:
        run.route(run.b, run.c).fault_free_us = CALM_US + 1
        elect_d(run)
        assert run.result("failover-time") == SKIPPED

    def test_a_recent_command(self, run: ClusterRun) -> None:
        run.b.last_command_us = CALM_US + 1
        elect_d(run)
        assert run.result("failover-time") == SKIPPED

    def test_a_cut_link_to_the_primary_justifies_no_delay(self, run: ClusterRun) -> None:
        run.route(run.d, run.a).fault_free_us = CALM_US + 1
        elect_d(run)
        assert run.result("failover-time") == PASSED


DATA_AGE_MAX_MS = 32_000  # 11 node timeouts and a ping period


class TestFailoverTimeWithOldData:
    """A replica may be late if its data expire within Redis' delay of one second."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: ClusterRun) -> None:
        fail_a_at_90_s(run)
        run.world.now_us = 92 * S

    def test_the_data_last_long_enough(self, run: ClusterRun) -> None:
        run.route(run.d, run.a).fault_free_us = CALM_US + 1
        run.d.cluster.data_age_ms = DATA_AGE_MAX_MS - 1000
        run.decide(run.d, events.ElectionScheduled)
        run.win(run.d, epoch=6)
        assert run.result("failover-time") == PASSED

    def test_the_data_expire(self, run: ClusterRun) -> None:
        run.route(run.d, run.a).fault_free_us = CALM_US + 1
        run.d.cluster.data_age_ms = DATA_AGE_MAX_MS - 999
        run.decide(run.d, events.ElectionScheduled)
        run.win(run.d, epoch=6)
        assert run.result("failover-time") == SKIPPED

    def test_the_data_expire_although_the_link_was_healthy(self, run: ClusterRun) -> None:
        run.d.cluster.data_age_ms = DATA_AGE_MAX_MS - 999
        run.decide(run.d, events.ElectionScheduled)
        run.win(run.d, epoch=6)
        assert run.result("failover-time") == PASSED
