"""When a replica logs why it has not replaced its primary."""

from pyredis.base.interfaces.machine import Log
from pyredis.cluster.model.failover import Obstacle
from pyredis.cluster.rules import cron, obstacles
from tests.cluster.rig import DATA_AGE_MAX_MS, NODE_TIMEOUT_MS, Rig, candidate

QUIET_MS = NODE_TIMEOUT_MS + obstacles.QUIET_MS
PREFIX = "Currently unable to failover: "


def logged_during(rig: Rig, duration_ms: int) -> list[str]:
    """Run the cron for this long, and return the lines about obstacles."""
    rig.clear()
    for _ in range(duration_ms // cron.PERIOD_MS):
        rig.wait(cron.PERIOD_MS)
        cron.run(rig.cluster)
    texts = [each.text for each in rig.actions_of(Log)]
    return [text.removeprefix(PREFIX) for text in texts if text.startswith((PREFIX, "Needed"))]


def test_old_data_is_logged_after_a_while_and_then_every_ten_seconds() -> None:
    rig = candidate()
    rig.server.silence_ms = lambda: DATA_AGE_MAX_MS + 1  # type: ignore[method-assign]
    assert logged_during(rig, QUIET_MS - cron.PERIOD_MS) == []
    for _ in range(2):
        [text] = logged_during(rig, cron.PERIOD_MS)
        assert "cluster-replica-validity-factor" in text
        assert logged_during(rig, obstacles.REPEAT_MS - cron.PERIOD_MS) == []


def test_each_stage_of_a_repeated_election_is_logged_once() -> None:
    tally = "Needed quorum: 2. Number of votes received so far: 0"
    assert logged_during(candidate(), QUIET_MS + 2 * NODE_TIMEOUT_MS) == [
        Obstacle.EXPIRED.value,
        tally,
        Obstacle.DELAY.value,
        Obstacle.VOTES.value,
        tally,
    ]


def test_a_replica_that_is_no_candidate_logs_nothing() -> None:
    rig = candidate(cluster_replica_no_failover="yes")
    assert logged_during(rig, 2 * QUIET_MS) == []
