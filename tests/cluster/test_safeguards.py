"""Each safeguard is necessary: a scenario passes with it, and fails a check without it."""

import pytest

from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import epochs
from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from tests.support.safeguards import assert_complete, assert_needed

CHECKS = {
    "persist-vote": "vote",
    "persist-epoch": "epoch",
    "one-vote": "vote",
    "majority": "winner",
    "quorum": "false-alarm",
    "minority-stops": "minority",
    "rejoin-delay": "replaced",
    "best-offset": "lost-write",
    "validity": "choice",
    "no-failover": "choice",
    "collisions": "expectation",
    "claim-order": "one-owner",
    "updates": "replaced",
    "no-shutdown-failover": "expectation",
    "pause": "lost-write",
    "handoff-pause": "lost-write",
    "open-slots": "moved-write",
    "diverged-copy": "expectation",
}
"""The check that each safeguard's built-in scenario fails without it."""


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", CHECKS)
def test_disabling_a_safeguard_fails_a_check(name: str) -> None:
    assert_needed(CLUSTERS, name, CHECKS[name])


def test_the_checks_catch_a_vote_that_is_sent_before_it_is_synced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    record_vote = epochs.record_vote

    def record_without_sync(cluster: Cluster, candidate: KnownNode) -> None:
        record_vote(cluster, candidate)
        cluster.must_sync = False

    monkeypatch.setattr(epochs, "record_vote", record_without_sync)
    scenario = parse_scenario("cluster {a,b} {c} {d}\nat 1s b: CLUSTER FAILOVER FORCE\nend 1300ms")
    violation, *_ = Runner(CLUSTERS).run(scenario, 1).violations
    assert "b counts a vote in epoch 4 that is not on the disk" in str(violation)


def test_each_safeguard_has_a_name_a_purpose_and_a_case() -> None:
    assert_complete(CLUSTERS, CHECKS)
