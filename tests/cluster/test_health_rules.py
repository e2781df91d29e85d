"""Each condition of failure detection: PFAIL and FAIL, tested alone."""

import pytest

from pyredis.base.interfaces.machine import Log
from pyredis.cluster.model.messages import (
    FAIL,
    PONG,
    Failure,
)
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import (
    cron,
    gossip,
    health,
)
from tests.cluster.rig import (
    NODE_TIMEOUT_MS,
    UNKNOWN_ID,
    Rig,
    fail,
)


@pytest.mark.parametrize(
    ("silence_ms", "expected"), [(NODE_TIMEOUT_MS, Health.OK), (NODE_TIMEOUT_MS + 1, Health.PFAIL)]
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
    rig.replica_b.ping_pending_since_ms = rig.now - NODE_TIMEOUT_MS - 1
    cron.watch(rig.cluster, rig.replica_b)
    assert rig.replica_b.health is Health.PFAIL

    health.add_report(rig.cluster, rig.replica_b, rig.primary_b)
    assert rig.cluster.fail_nodes == [rig.replica_b]
    assert rig.sent_to(FAIL) == rig.others
    assert rig.is_saved


@pytest.mark.parametrize(("me", "count"), [("primary_a", 2), ("replica_a1", 1), ("slotless", 2)])
def test_only_primaries_count_towards_a_failure(me: str, count: int) -> None:
    rig = Rig(me)
    suspect = rig.primary_c
    health.set_health(rig.cluster, suspect, Health.PFAIL)
    for reporter in (rig.primary_b, suspect, rig.replica_a2):  # Only the first counts.
        gossip.on_gossip(rig.cluster, reporter, gossip.describe(rig.cluster, [suspect]))
    assert health.count_agreeing(rig.cluster, suspect) == count
    assert health.count_agreeing(rig.cluster, rig.primary_b) == 0


def test_the_report_of_a_replaced_primary_counts_until_it_expires() -> None:
    rig = Rig("primary_a")
    suspect = rig.primary_c
    health.add_report(rig.cluster, suspect, rig.primary_b)
    rig.receive(rig.primary_b, PONG, primary_id=rig.replica_b.id)
    gossip.on_gossip(rig.cluster, rig.primary_b, gossip.describe(rig.cluster, [suspect]))
    assert health.count_reports(rig.cluster, suspect) == 1
    rig.wait(2 * NODE_TIMEOUT_MS + 1)
    assert health.count_reports(rig.cluster, suspect) == 0


@pytest.mark.parametrize("flag", [Health.PFAIL, Health.FAIL])
def test_a_node_that_gossip_introduces_is_flagged_until_its_first_pong(flag: Health) -> None:
    rig = Rig("primary_a")
    stranger = KnownNode(UNKNOWN_ID, "10.0.0.8", 7000, 17000)
    stranger.health, stranger.no_failover = flag, True
    gossip.on_gossip(rig.cluster, rig.primary_b, gossip.describe(rig.cluster, [stranger]))
    added = rig.cluster.nodes[UNKNOWN_ID]
    assert (added.health, added.no_failover) == (flag, True)
    rig.cluster.assign(rig.primary_c.slots, added)
    health.on_pong(rig.cluster, added)
    assert added.health is Health.OK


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


@pytest.mark.parametrize(
    ("me", "expected"),
    [("primary_a", Health.FAIL), ("slotless", Health.FAIL), ("replica_a2", Health.PFAIL)],
)
def test_with_one_voter_a_primary_sets_fail_without_a_report(me: str, expected: Health) -> None:
    rig = Rig(me)
    rig.cluster.assign(rig.cluster.table.owned, rig.primary_a)
    rig.replica_a1.ping_pending_since_ms = rig.now - NODE_TIMEOUT_MS - 1
    health.check_timeout(rig.cluster, rig.replica_a1)
    assert rig.replica_a1.health is expected
