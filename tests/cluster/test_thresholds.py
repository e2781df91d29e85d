"""The periods, floors and limits of Redis' cluster rules, each from both sides.

The other modules test the rules with one node timeout and three voters. These tests vary both.
"""

from random import Random

import pytest

from pyredis.base.interfaces.machine import Close, Send
from pyredis.cluster.model.messages import (
    AUTH_ACK,
    AUTH_REQUEST,
    PING,
    PONG,
    PUBLISH,
    Gossip,
    Publication,
)
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.slots import of
from pyredis.cluster.rules import (
    availability,
    cron,
    election,
    gossip,
    health,
    heartbeats,
    members,
    roles,
)
from pyredis.cluster.server import admin
from tests.cluster.rig import CANDIDATE_OFFSET, NODE_TIMEOUT_MS, SLOT_200, Rig, candidate, fail
from tests.cluster.scripted import CRON_MS, Node


class Extreme(Random):
    """A source of random numbers whose ``randrange`` gives its first (0) or its last (-1) value."""

    def __init__(self, index: int) -> None:
        super().__init__(1)
        self.index = index

    def randrange(self, *bounds: int) -> int:
        return range(*bounds)[self.index]


# The cron and the links


def test_an_idle_node_wakes_up_ten_times_a_second() -> None:
    node = Node("primary_a")
    for _ in range(2):
        assert node.server.engine.deadline_ms() == node.clock.monotonic_ms + CRON_MS
        node.wait(CRON_MS)


def test_every_tenth_cron_pings_the_oldest_of_five_random_nodes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    rig = Rig("primary_a")
    monkeypatch.setattr(rig.cluster.rng, "choices", lambda nodes, k: rig.others[:k])
    for node in reversed(rig.others):
        rig.wait(1)
        rig.receive(node, PONG)
    for _ in range(8):  # The first run was at the start.
        cron.run(rig.cluster)
    assert rig.sent_to(PING) == []
    cron.run(rig.cluster)
    assert rig.sent_to(PING) == [rig.others[4]]


def test_a_silent_link_is_replaced_only_when_it_is_older_than_the_node_timeout() -> None:
    rig = Rig("primary_a")
    heartbeats.ping(rig.cluster, rig.primary_b)
    for waited_ms, closed in ((NODE_TIMEOUT_MS, 0), (1, 1)):
        rig.wait(waited_ms)
        cron.watch(rig.cluster, rig.primary_b)
        assert len(rig.actions_of(Close)) == closed


def test_any_message_restarts_the_timeouts_of_an_unanswered_ping() -> None:
    rig = Rig("primary_a")
    heartbeats.ping(rig.cluster, rig.primary_b)
    rig.wait(NODE_TIMEOUT_MS - 1)
    rig.receive(rig.primary_b, PUBLISH, Publication(b"channel", b"text"))
    heard_ms = rig.now
    for silence_ms, closed, expected in (
        (NODE_TIMEOUT_MS // 2, 0, Health.OK),
        (NODE_TIMEOUT_MS // 2 + 1, 1, Health.OK),
        (NODE_TIMEOUT_MS - 1, 1, Health.OK),
        (NODE_TIMEOUT_MS + 1, 1, Health.PFAIL),
    ):
        rig.wait(heard_ms + silence_ms - rig.now)
        cron.watch(rig.cluster, rig.primary_b)
        assert len(rig.actions_of(Close)) == closed, silence_ms
        assert rig.primary_b.health is expected, silence_ms


def test_only_the_links_above_the_limit_of_the_send_buffer_are_closed() -> None:
    node, limit = Node("primary_a"), 1 << 20
    sizes = {node.primary_b: limit + 1, node.primary_c: limit, node.replica_b: limit + 1}
    node.shell.unsent = {peer.link: size for peer, size in sizes.items()}
    for setting, closed in ((0, []), (limit, [node.primary_b.id, node.replica_b.id])):
        node("CONFIG", "SET", "cluster-link-sendbuf-limit", setting)
        node.run_server_cron()
        assert [line.id for line in node.view().values() if not line.is_linked] == closed
        assert int(node.info("total_cluster_links_buffer_limit_exceeded")) == len(closed)


@pytest.mark.parametrize(("timeout_ms", "limit_ms"), [(999, 1000), (1001, 1001)])
def test_a_handshake_lasts_a_node_timeout_and_at_least_a_second(
    timeout_ms: int, limit_ms: int
) -> None:
    rig = Rig("primary_a", cluster_node_timeout=timeout_ms)
    admin.meet(rig.cluster, b"10.0.0.8", b"1")
    admin.meet(rig.cluster, b"10.0.0.8", b"65535", b"65535")
    for waited_ms, left in ((limit_ms, 2), (1, 0)):
        rig.wait(waited_ms)
        cron.run(rig.cluster)
        assert len(rig.cluster.handshakes) == left


# Gossip


def test_gossip_describes_a_tenth_of_the_nodes_and_at_least_three() -> None:
    rig = Rig("primary_a")
    cluster = rig.cluster
    for size, entries in ((20, 3), (39, 3), (40, 4)):
        for number in range(len(cluster.nodes), size):
            node = KnownNode(f"{number:040}", "10.0.0.8")
            members.add(cluster, node)
            cluster.assign(of([number]), node)
        assert max(len(gossip.collect(cluster, rig.primary_b)) for _ in range(5)) == entries


def test_gossip_names_every_suspect_however_many_there_are() -> None:
    rig = Rig("primary_a")
    receiver, *suspects = rig.others
    fail(rig, *suspects, how=Health.PFAIL)
    named = [entry.node_id for entry in gossip.collect(rig.cluster, receiver)]
    assert sorted(named) == [node.id for node in suspects]


@pytest.mark.parametrize(("ahead_ms", "is_adopted"), [(500, True), (501, False)])
def test_a_pong_in_gossip_may_be_half_a_second_ahead(ahead_ms: int, is_adopted: bool) -> None:
    rig = Rig("primary_a")
    next_second = rig.server.wall_ms() // 1000 + 1
    rig.server.member.wall_ms += next_second * 1000 - ahead_ms - rig.server.wall_ms()
    entry = Gossip(rig.primary_c.raw_id, 0, next_second, b"", 0, 0, 0)
    gossip.on_gossip(rig.cluster, rig.primary_b, (entry,))
    assert rig.primary_c.pong_ms == rig.now + (ahead_ms if is_adopted else 0)


# Majorities: half of the voters are none


def test_fail_needs_three_of_four_voters() -> None:
    rig = Rig("primary_a")
    rig.cluster.assign(SLOT_200, rig.slotless)
    fail(rig, rig.slotless, how=Health.PFAIL)
    for voter, expected in ((rig.primary_b, Health.PFAIL), (rig.primary_c, Health.FAIL)):
        health.add_report(rig.cluster, rig.slotless, voter)
        assert rig.slotless.health is expected


def test_an_election_needs_three_of_four_voters() -> None:
    rig = candidate()
    rig.cluster.assign(SLOT_200, rig.slotless)
    election.request_votes(rig.cluster, election.schedule(rig.cluster, delay_ms=0))
    for voter in (rig.primary_b, rig.primary_c, rig.slotless):
        assert rig.replica_a1.is_replica
        rig.receive(voter, AUTH_ACK)
        election.run(rig.cluster)
    assert not rig.replica_a1.is_replica


def test_serving_needs_three_of_four_voters_even_without_full_coverage() -> None:
    rig = Rig("primary_a", cluster_require_full_coverage=False)
    rig.cluster.assign(SLOT_200, rig.slotless)
    for voter, flag, is_ok in (
        (rig.primary_b, Health.FAIL, True),
        (rig.slotless, Health.PFAIL, False),
    ):
        fail(rig, voter, how=flag)
        availability.update(rig.cluster)
        assert rig.cluster.is_ok == is_ok


# Delays


@pytest.mark.parametrize(("timeout_ms", "delay_ms"), [(499, 500), (5001, 5000)])
def test_the_rejoin_delay_is_between_half_a_second_and_five(timeout_ms: int, delay_ms: int) -> None:
    rig = Rig("primary_a", cluster_node_timeout=timeout_ms)
    fail(rig, rig.primary_b, rig.primary_c, how=Health.PFAIL)
    availability.update(rig.cluster)
    rig.receive(rig.primary_b, PONG)
    for waited_ms, is_ok in ((delay_ms - 1, False), (1, True)):
        rig.wait(waited_ms)
        availability.update(rig.cluster)
        assert rig.cluster.is_ok == is_ok


def assert_request_after(rig: Rig, delay_ms: int) -> None:
    for waited_ms, receivers in ((0, []), (delay_ms - 1, []), (1, rig.others)):
        rig.wait(waited_ms)
        election.run(rig.cluster)
        assert rig.sent_to(AUTH_REQUEST) == receivers


@pytest.mark.parametrize(
    ("draw", "ranks", "delay_ms"),
    [
        pytest.param(0, [0], 500, id="shortest"),
        pytest.param(-1, [0], 999, id="longest"),
        pytest.param(0, [2], 2500, id="a second for each rank"),
        pytest.param(0, [0, 2], 2500, id="the rank grows by two"),
        pytest.param(0, [0, 1, 2], 2500, id="the rank grows twice"),
        pytest.param(0, [1, 0], 1500, id="a better rank does not shorten it"),
    ],
)
def test_the_election_delay_is_exact(draw: int, ranks: list[int], delay_ms: int) -> None:
    rig = candidate()
    rig.cluster.rng = Extreme(draw)
    roles.set_primary_of(rig.cluster, rig.replica_b, rig.primary_a)
    for rank in ranks:
        for place, sibling in enumerate((rig.replica_a2, rig.replica_b)):
            sibling.offset = CANDIDATE_OFFSET + 1 if place < rank else 0
        election.run(rig.cluster)
    assert_request_after(rig, delay_ms)


def impatient_candidate() -> Rig:
    """Return a candidate with a node timeout below a second, which has just requested votes."""
    rig = candidate(cluster_node_timeout=999)
    rig.cluster.rng = Extreme(0)
    assert_request_after(rig, 500)
    rig.clear()
    return rig


@pytest.mark.parametrize(("waited_ms", "wins"), [(2000, True), (2001, False)])
def test_an_election_lasts_at_least_two_seconds(waited_ms: int, wins: bool) -> None:
    rig = impatient_candidate()
    rig.replica_a2.offset = CANDIDATE_OFFSET + 1  # After the request, the rank no longer matters.
    rig.wait(waited_ms)
    rig.receive(rig.primary_b, AUTH_ACK)
    rig.receive(rig.primary_c, AUTH_ACK)
    election.run(rig.cluster)
    assert rig.replica_a1.is_voter == wins


def test_an_election_is_repeated_after_at_least_four_seconds() -> None:
    rig = impatient_candidate()
    rig.wait(4000)
    election.run(rig.cluster)
    assert not rig.actions_of(Send)
    rig.wait(1)
    assert_request_after(rig, 500)


def test_the_greatest_age_of_the_data_follows_both_of_its_settings() -> None:
    rig = candidate(cluster_replica_validity_factor=3, repl_ping_replica_period=7)
    limit_ms = 7000 + (1 + 3) * NODE_TIMEOUT_MS
    for age_ms, is_eligible in ((limit_ms, True), (limit_ms + 1, False)):
        rig.server.last_contact_ms = rig.now - age_ms
        assert (election.why_ineligible(rig.cluster) is None) == is_eligible
