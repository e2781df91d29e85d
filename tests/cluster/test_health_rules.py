"""Each condition of failure detection: PFAIL and FAIL, tested alone."""

from __future__ import annotations

import pytest

from pyredis.base.interfaces.machine import Log
from pyredis.cluster.model.messages import (
    FAIL,
    Failure,
)
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import (
    cron,
    health,
)
from tests.cluster.rig import (
    NODE_TIMEOUT_MS,
    UNKNOWN_ID,
    Rig,
    fail,
)


@pytest.mark.parametrize(
    ("silence_ms", "expected"), [(NODE_TIMEOUT_MS - 1, Health.OK), (NODE_TIMEOUT_MS, Health.PFAIL)]
)
def test_pfail_is_set_after_the_node_timeout(silence_ms: int, expected: Health) -> None:
    rig = Rig("primary_a")
    rig.replica_b.ping_pending_since_ms = rig.now - silence_ms
    cron.watch(rig.cluster, rig.replica_b)
    assert rig.replica_b.health is expected


def test_pfail_runs_the_rules_but_is_not_saved() -> None:
    rig = Rig("primary_a")
    health.set_health(rig.cluster, rig.primary_c, Health.PFAIL)
    assert rig.cluster.rules_are_due
    assert not rig.is_saved


def test_the_log_has_the_human_names_of_nodes() -> None:
    rig = Rig("primary_a")
    voter, node = rig.primary_b, rig.replica_b
    voter.human_name, node.human_name = "left", "right"
    health.add_report(rig.cluster, node, voter)
    health.remove_report(rig.cluster, node, voter)
    report = f"Node {voter.id} (left) reported node {node.id} (right)"
    assert rig.cluster.actions[-2:] == [
        Log("verbose", f"{report} as not reachable."),
        Log("verbose", f"{report} is back online."),
    ]


def test_fail_requires_our_own_pfail() -> None:
    rig = Rig("primary_a")
    for voter in (rig.primary_b, rig.primary_c):
        health.add_report(rig.cluster, rig.replica_b, voter)
    assert not rig.cluster.fail_nodes


def test_fail_is_set_when_a_report_arrives_after_our_own_pfail() -> None:
    rig = Rig("primary_a")
    for voter in (rig.primary_b, rig.primary_c):
        health.add_report(rig.cluster, rig.replica_b, voter)
    rig.replica_b.ping_pending_since_ms = rig.now - NODE_TIMEOUT_MS
    cron.watch(rig.cluster, rig.replica_b)
    assert rig.replica_b.health is Health.PFAIL

    health.add_report(rig.cluster, rig.replica_b, rig.primary_b)
    assert rig.cluster.fail_nodes == [rig.replica_b]
    assert rig.sent_to(FAIL) == rig.others
    assert rig.is_saved


@pytest.mark.parametrize(("me", "count"), [("primary_a", 2), ("replica_a1", 1), ("slotless", 1)])
def test_only_voters_count_towards_a_failure(me: str, count: int) -> None:
    rig = Rig(me)
    suspect = rig.primary_c
    health.set_health(rig.cluster, suspect, Health.PFAIL)
    for reporter in (rig.primary_b, suspect, rig.replica_a2):  # Only the first counts.
        health.add_report(rig.cluster, suspect, reporter)
    assert health.count_agreeing_voters(rig.cluster, suspect) == count
    assert health.count_agreeing_voters(rig.cluster, rig.primary_b) == 0


@pytest.mark.parametrize("me", ["primary_a", "replica_a1", "slotless"])
def test_a_report_about_this_node_is_ignored(me: str) -> None:
    rig = Rig(me)
    health.add_report(rig.cluster, rig.cluster.myself, rig.primary_b)
    assert not rig.cluster.myself.failure_reports


def test_a_pong_clears_pfail_at_once() -> None:
    rig = Rig("primary_a")
    fail(rig, rig.primary_c, how=Health.PFAIL)
    health.on_pong(rig.cluster, rig.primary_c)
    assert not rig.cluster.pfail_nodes


def test_a_pong_clears_fail_at_once_only_for_a_node_without_slots() -> None:
    rig = Rig("primary_a")
    fail(rig, rig.primary_b, rig.replica_b)
    health.on_pong(rig.cluster, rig.primary_b)
    health.on_pong(rig.cluster, rig.replica_b)
    assert rig.cluster.fail_nodes == [rig.primary_b]


@pytest.mark.parametrize(
    ("flagged_ms", "expected"),
    [(2 * NODE_TIMEOUT_MS, Health.FAIL), (2 * NODE_TIMEOUT_MS + 1, Health.OK)],
)
def test_a_slot_owner_keeps_fail_for_two_node_timeouts(flagged_ms: int, expected: Health) -> None:
    rig = Rig("primary_a")
    fail(rig, rig.primary_b)
    rig.wait(flagged_ms)
    health.on_pong(rig.cluster, rig.primary_b)
    assert rig.primary_b.health is expected


def test_a_fail_message_flags_a_node_once() -> None:
    rig = Rig("primary_a")
    for _ in range(2):
        rig.receive(rig.primary_b, FAIL, Failure(rig.primary_c.id))
    assert rig.cluster.fail_nodes == [rig.primary_c]


def test_a_fail_message_about_this_node_or_an_unknown_one_is_ignored() -> None:
    rig = Rig("primary_a")
    rig.receive(rig.primary_b, FAIL, Failure(rig.cluster.myself.id))
    rig.receive(rig.primary_b, FAIL, Failure(UNKNOWN_ID))
    assert not rig.cluster.fail_nodes


def test_the_only_voter_sets_fail_without_a_report() -> None:
    rig = Rig("primary_a")
    rig.cluster.assign(rig.cluster.table.owned, rig.primary_a)
    rig.replica_a1.ping_pending_since_ms = rig.now - NODE_TIMEOUT_MS
    health.check_timeout(rig.cluster, rig.replica_a1)
    assert rig.replica_a1.health is Health.FAIL
