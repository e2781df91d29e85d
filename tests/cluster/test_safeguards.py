"""Each safeguard is necessary: a scenario passes with it, and fails a check without it."""

from __future__ import annotations

import pytest

from pyredis.lab.cluster.kind import CLUSTERS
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
    "open-slots": "moved-write",
    "diverged-copy": "expectation",
}
"""The check that each safeguard's built-in scenario fails without it."""


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", CHECKS)
def test_disabling_a_safeguard_fails_a_check(name: str) -> None:
    assert_needed(CLUSTERS, name, CHECKS[name])


def test_each_safeguard_has_a_name_a_purpose_and_a_case() -> None:
    assert_complete(CLUSTERS, CHECKS)
