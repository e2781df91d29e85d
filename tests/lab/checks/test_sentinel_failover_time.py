"""The time within which Sentinels must replace the primary of a healthy group."""

import pytest

from pyredis.lab.nodes.node import ProcessState
from pyredis.sentinel.model.events import Elected, ElectionLost, ElectionStarted, ReplicaPromoted
from tests.lab.checks.sentinels import SentinelRun
from tests.lab.checks.stubs import DOWN, MS, NOW, PASSED, PAUSED, SKIPPED, UP, S, event

TICK_US = NOW + S  # the first periodic check; the others follow every second
LIMIT_US = 6500 * MS  # with down-after 2 s
SLOW = "failover-time: g has no new primary 6.500 s after a failed"


@pytest.fixture
def run() -> SentinelRun:
    return SentinelRun()


def fail_over(
    run: SentinelRun,
    *,
    state: ProcessState = DOWN,
    failed_us: int = TICK_US + 1,
    spent_us: int = LIMIT_US,
    has_timer: bool = True,
) -> str:
    """Let a fail and be replaced ``spent_us`` later, and return the result of the check.

    Without ``has_timer``, no periodic check runs in between.
    """
    run.a.state = state
    run.a.fault_free_us = failed_us
    promoted_us = failed_us + spent_us
    if has_timer:
        run.world.run(promoted_us - 1)
    run.world.now_us = promoted_us
    run.decide(run.s, ReplicaPromoted)
    run.world.run(promoted_us + S)
    return run.result("failover-time")


class TestFailoverTime:
    """The first periodic check has found the group healthy."""

    @pytest.fixture(autouse=True)
    def set_up(self, run: SentinelRun) -> None:
        run.world.run(TICK_US)

    def test_at_the_limit(self, run: SentinelRun) -> None:
        assert fail_over(run) == PASSED

    def test_beyond_the_limit(self, run: SentinelRun) -> None:
        assert fail_over(run, spent_us=LIMIT_US + 1) == SLOW

    def test_a_late_promotion_is_noticed_without_the_timer(self, run: SentinelRun) -> None:
        assert fail_over(run, spent_us=LIMIT_US + 1, has_timer=False) == SLOW

    def test_the_longest_down_after_counts(self, run: SentinelRun) -> None:
        run.t.group.settings.down_after_ms = 4000
        assert fail_over(run, spent_us=LIMIT_US + 2 * S) == PASSED

    def test_a_paused_primary(self, run: SentinelRun) -> None:
        assert fail_over(run, state=PAUSED) == PASSED

    def test_a_running_primary(self, run: SentinelRun) -> None:
        assert fail_over(run, state=UP, has_timer=False) == SKIPPED

    def test_a_lossy_network(self, run: SentinelRun) -> None:
        run.network.settings.loss_ppm = 1
        assert fail_over(run) == SKIPPED

    def test_all_sentinels_are_down(self, run: SentinelRun) -> None:
        for node in run.sentinels:
            node.state = DOWN
        assert fail_over(run) == SKIPPED

    # The failure follows a check that found the group healthy, and nothing else happens.

    def test_a_failure_at_the_check(self, run: SentinelRun) -> None:
        assert fail_over(run, failed_us=TICK_US) == PASSED

    def test_a_failure_before_the_check(self, run: SentinelRun) -> None:
        assert fail_over(run, failed_us=TICK_US - 1) == SKIPPED

    def test_a_failure_a_second_after_the_check(self, run: SentinelRun) -> None:
        assert fail_over(run, failed_us=TICK_US + S) == PASSED

    def test_a_later_failure(self, run: SentinelRun) -> None:
        assert fail_over(run, failed_us=TICK_US + S + 1) == SKIPPED

    def test_earlier_faults_and_routes_of_the_primary_are_ignored(self, run: SentinelRun) -> None:
        run.b.fault_free_us = TICK_US
        run.s.last_command_us = TICK_US - 1
        run.route(run.a, run.b).blocked = True
        assert fail_over(run) == PASSED

    def test_a_fault_of_a_replica(self, run: SentinelRun) -> None:
        run.b.fault_free_us = TICK_US + 1
        assert fail_over(run) == SKIPPED

    def test_a_fault_of_a_route(self, run: SentinelRun) -> None:
        run.route(run.s, run.b).fault_free_us = TICK_US + 1
        assert fail_over(run) == SKIPPED

    def test_a_fault_of_a_resolver(self, run: SentinelRun) -> None:
        run.s.host.resolver.changed_us = TICK_US + 1
        assert fail_over(run) == SKIPPED

    def test_a_command(self, run: SentinelRun) -> None:
        run.s.last_command_us = TICK_US
        assert fail_over(run) == SKIPPED

    def test_a_replica_has_long_been_down(self, run: SentinelRun) -> None:
        run.c.state = DOWN
        run.c.fault_free_us = TICK_US - 4 * S
        run.route(run.s, run.c).blocked = True
        assert fail_over(run) == PASSED

    def test_a_replica_went_down_recently(self, run: SentinelRun) -> None:
        run.c.state = DOWN
        run.c.fault_free_us = TICK_US - 4 * S + 1
        assert fail_over(run) == SKIPPED


def fail_primary(run: SentinelRun, failed_us: int) -> None:
    run.world.run(failed_us - 1)
    run.a.state = DOWN
    run.a.fault_free_us = failed_us


def never_fail_over(run: SentinelRun, failed_us: int = TICK_US + S - 1) -> str:
    """Let a fail as any TILT ends, and return the result of the check at its limit."""
    fail_primary(run, failed_us)
    run.s.sentinel.shared.in_tilt = False
    run.world.run(failed_us + LIMIT_US - 1)
    assert not run.violations
    run.world.run(failed_us + LIMIT_US)
    return run.result("failover-time")


class TestOnlyAHealthyGroupMustBeFast:
    def test_a_healthy_group(self, run: SentinelRun) -> None:
        assert never_fail_over(run) == SLOW

    def test_all_sentinels_wait_after_a_failed_attempt(self, run: SentinelRun) -> None:
        for node in run.sentinels:
            node.group.last_attempt_ms = NOW // 1000
        assert never_fail_over(run) == SKIPPED

    @pytest.mark.parametrize(
        ("events", "result"),
        [
            ([ElectionStarted], SLOW),
            ([ElectionStarted, ElectionStarted], SKIPPED),
            ([ElectionStarted, ElectionStarted, Elected], SLOW),
        ],
    )
    def test_only_a_split_vote_excuses_an_election(
        self, run: SentinelRun, events: list[type], result: str
    ) -> None:
        for node, kind in zip(run.sentinels, events, strict=False):
            node.decisions.append((TICK_US + 3 * S, event(kind, group="g")))
        assert never_fail_over(run) == result

    @pytest.mark.parametrize("then", [[], [ElectionLost, ElectionStarted, Elected]])
    def test_a_split_vote_only_moves_the_deadline(self, run: SentinelRun, then: list[type]) -> None:
        for kind in (ElectionStarted, ElectionStarted, *then):
            run.s.decisions.append((TICK_US + 3 * S, event(kind, group="g")))
        assert never_fail_over(run) == SKIPPED
        run.world.run(run.a.fault_free_us + LIMIT_US + 11 * S - 1)
        assert run.result("failover-time") == SKIPPED
        run.world.run(run.a.fault_free_us + LIMIT_US + 11 * S)
        assert run.result("failover-time") == SLOW.replace("6.500", "17.500")

    def test_one_sentinel_is_down(self, run: SentinelRun) -> None:
        run.u.state = DOWN
        assert never_fail_over(run) == SLOW

    def test_the_majority_is_down(self, run: SentinelRun) -> None:
        run.u.state = DOWN
        run.t.state = DOWN
        assert never_fail_over(run) == SKIPPED

    def test_the_quorum_is_out_of_reach(self, run: SentinelRun) -> None:
        run.u.state = DOWN
        run.t.group.settings.quorum = 3
        assert never_fail_over(run) == SKIPPED

    def test_a_failover_is_in_progress(self, run: SentinelRun) -> None:
        run.t.group.failover.is_active = True
        assert never_fail_over(run) == SKIPPED

    def test_a_sentinel_does_not_know_all_others(self, run: SentinelRun) -> None:
        run.t.group.peers = ["one"]
        assert never_fail_over(run) == SKIPPED

    def test_the_primary_did_not_answer(self, run: SentinelRun) -> None:
        run.a.replies = {"PING": None}
        run.a.last_command_us = NOW
        assert never_fail_over(run) == SKIPPED

    def test_one_replica_can_be_promoted(self, run: SentinelRun) -> None:
        run.b.config.replica_priority = 0
        assert never_fail_over(run) == SLOW

    def test_a_sentinel_does_not_know_that_replica(self, run: SentinelRun) -> None:
        run.b.config.replica_priority = 0
        run.t.group.replicas = ["b"]
        assert never_fail_over(run) == SKIPPED

    def test_that_replica_has_no_link(self, run: SentinelRun) -> None:
        run.b.config.replica_priority = 0
        run.c.replication.link_up = False
        run.c.last_command_us = NOW
        assert never_fail_over(run) == SKIPPED

    # Only a fault of the scenario justifies TILT.

    def test_tilt_without_a_fault(self, run: SentinelRun) -> None:
        run.s.sentinel.shared.in_tilt = True
        assert never_fail_over(run) == SLOW

    def test_tilt_after_a_kill(self, run: SentinelRun) -> None:
        run.s.sentinel.shared.in_tilt = True
        run.add_step(0, "kill s")
        assert never_fail_over(run) == SLOW

    def test_tilt_after_the_pause_of_another_sentinel(self, run: SentinelRun) -> None:
        run.s.sentinel.shared.in_tilt = True
        run.add_step(0, "pause t")
        assert never_fail_over(run) == SLOW

    def test_a_pause_without_tilt(self, run: SentinelRun) -> None:
        run.add_step(0, "pause s")
        assert never_fail_over(run) == SLOW

    def test_tilt_after_a_pause(self, run: SentinelRun) -> None:
        run.s.sentinel.shared.in_tilt = True
        run.add_step(0, "pause s")
        assert never_fail_over(run) == SKIPPED

    def test_tilt_that_ended_before_the_failure(self, run: SentinelRun) -> None:
        run.s.sentinel.shared.in_tilt = True
        run.add_step(0, "clock s +5us")
        assert never_fail_over(run, failed_us=TICK_US + S) == SLOW


def test_a_second_failure_has_its_own_time(run: SentinelRun) -> None:
    fail_primary(run, TICK_US + 1)
    run.world.run(TICK_US + S)
    run.a.state = UP
    fail_primary(run, TICK_US + 2 * S + 1)
    run.world.run(TICK_US + 2 * S + LIMIT_US)
    assert not run.violations
    run.world.run(TICK_US + 10 * S)
    assert run.violations == [SLOW]
