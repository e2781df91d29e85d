"""Each condition of the extensions, tested alone. ``test_claim_rules.py`` has those about slots."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyredis import cluster
from pyredis.base.interfaces.machine import Connect
from pyredis.base.timers import NEVER
from pyredis.cluster.extensions import fast_detection
from pyredis.cluster.extensions.addresses import Addresses
from pyredis.cluster.extensions.fast_detection import FastDetection
from pyredis.cluster.extensions.fast_election import NO_DATA_MS, FastElection
from pyredis.cluster.model import events
from pyredis.cluster.model.actions import AWAIT_ADDRESS, ReplicateFrom
from pyredis.cluster.model.events import Ineligibility
from pyredis.cluster.model.messages import (
    AUTH_ACK,
    AUTH_REQUEST,
    PING,
    PONG,
    Heartbeat,
)
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import election
from pyredis.cluster.server import explain
from pyredis.config import ha_extensions
from tests.cluster.rig import (
    CANDIDATE_OFFSET,
    DATA_AGE_MAX_MS,
    NEXT_EPOCH,
    NODE_TIMEOUT_MS,
    SLOTS_A,
    UNKNOWN_ID,
    Rig,
    candidate,
    fail,
)
from tests.cluster.world import formed

ROOT = Path(cluster.__file__).parent


def test_the_plain_rules_know_no_extension() -> None:
    for path in ROOT.glob("rules/*.py"):
        text = path.read_text()
        for word in ("ha_extensions", "pyredis.cluster.extensions", "Differs from Redis"):
            assert word not in text, path.name
        assert not [name for name in ha_extensions.CLUSTER if f"``{name}``" in text], path.name


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(8))
def test_the_plain_rules_replace_a_primary_after_the_delays_of_redis(seed: int) -> None:
    world = formed(seed=seed, ha_extensions=frozenset())
    world.kill(world.members[0])
    assert not world.run(NODE_TIMEOUT_MS + 500, world.is_served)
    assert world.run(NODE_TIMEOUT_MS + 900, world.is_served)
    world.members[0].start()
    assert world.run(5000, world.is_settled)
    world.check_settled()


# fast-detection


def test_a_lost_link_counts_as_an_unanswered_ping() -> None:
    rig = Rig("primary_a", "fast-detection")
    rig.primary_c.ping_pending_since_ms = 1
    for node in (rig.primary_b, rig.primary_c):
        assert node.link is not None
        rig.cluster.drop_link(node.link)
    assert rig.primary_b.ping_pending_since_ms == rig.now
    assert rig.primary_c.ping_pending_since_ms == 1


def test_pfail_of_a_node_without_slots_starts_no_poll() -> None:
    rig = Rig("primary_b", "fast-detection")
    fail(rig, rig.slotless, how=Health.PFAIL)
    assert rig.extension(FastDetection).advance() == NEVER


@pytest.mark.parametrize(
    ("me", "witnesses"), [("primary_b", ["primary_c"]), ("replica_a1", ["primary_b", "primary_c"])]
)
def test_healthy_voters_are_pinged_when_a_voter_is_flagged_pfail(
    me: str, witnesses: list[str]
) -> None:
    rig = Rig(me, "fast-detection")
    fail(rig, rig.primary_a, how=Health.PFAIL)
    for _ in range(2):
        rig.extension(FastDetection).advance()
        assert rig.sent_to(PING) == [rig.node(name) for name in witnesses]


def test_a_replica_of_another_shard_pings_the_voters_later() -> None:
    rig = Rig("replica_b", "fast-detection")
    fail(rig, rig.primary_a, how=Health.PFAIL)
    rig.extension(FastDetection).advance()
    assert not rig.sent_to(PING)
    rig.wait(fast_detection.BYSTANDER_DELAY_MS)
    rig.extension(FastDetection).advance()
    assert rig.sent_to(PING) == [rig.primary_b, rig.primary_c]


# fast-election


def delay_ms(rig: Rig) -> int:
    """Let the extension act, and return the time until it requests votes."""
    rig.extension(FastElection).advance()
    assert rig.cluster.election is not None
    return rig.cluster.election.start_ms - rig.now


@pytest.mark.parametrize("change", ["no-failover", "PFAIL"])
def test_only_siblings_that_can_win_delay_a_candidate(change: str) -> None:
    rig = candidate("fast-election")
    rig.replica_a2.offset = CANDIDATE_OFFSET + 1
    assert delay_ms(rig) >= 3 * (NODE_TIMEOUT_MS // 30)
    assert rig.sent_to(PING) == [rig.replica_a2]
    assert not rig.sent_to(AUTH_REQUEST)
    if change == "PFAIL":
        fail(rig, rig.replica_a2, how=Health.PFAIL)
    else:
        rig.replica_a2.no_failover = True
    assert delay_ms(rig) == 0
    assert rig.sent_to(AUTH_REQUEST) == rig.others
    assert rig.cluster.last_vote_epoch == NEXT_EPOCH
    assert rig.cluster.voted_for == rig.replica_a1.id


def test_a_candidate_waits_for_fresh_offsets_and_longer_without_data() -> None:
    rig = candidate("fast-election")
    rig.wait(1)
    first_ms = delay_ms(rig)
    assert 0 < first_ms < NO_DATA_MS
    rig.server.written = 0
    assert delay_ms(rig) == first_ms + NO_DATA_MS
    rig.receive(rig.replica_b, AUTH_ACK)
    assert not rig.cluster.rules_are_due
    rig.receive(rig.replica_a2, AUTH_ACK)
    assert rig.cluster.rules_are_due
    assert delay_ms(rig) == 0


def test_a_silent_shard_with_a_smaller_id_and_a_live_replica_goes_first() -> None:
    rig = Rig("replica_b", "fast-election")
    fail(rig, rig.primary_b)
    rig.primary_a.ping_pending_since_ms = rig.now - 1000
    assert delay_ms(rig) > 0
    fail(rig, rig.replica_a1, rig.replica_a2)
    assert delay_ms(rig) == 0


def test_a_lost_election_is_repeated_soon_and_late_votes_still_win_it() -> None:
    rig = candidate("fast-election")
    rig.extension(FastElection).advance()
    rig.receive(rig.primary_b, AUTH_ACK)
    rig.clear()
    rig.wait(199)  # The first attempt lasts from 200 to 400 ms.
    rig.extension(FastElection).advance()
    assert rig.cluster.current_epoch == NEXT_EPOCH
    assert rig.sent_to(AUTH_REQUEST) == [rig.primary_a, rig.primary_c]
    rig.wait(201)
    rig.extension(FastElection).advance()
    assert rig.actions_of(events.ElectionTimedOut) == [
        events.ElectionTimedOut(NEXT_EPOCH, votes=1, needed=2)
    ]
    rig.receive(rig.primary_c, AUTH_ACK, epoch=NEXT_EPOCH)
    assert rig.replica_a1.slots == SLOTS_A
    assert rig.replica_a1.config_epoch == NEXT_EPOCH
    assert rig.cluster.current_epoch == NEXT_EPOCH + 1


@pytest.mark.parametrize(
    ("extension", "requests", "granted"),
    [
        pytest.param("none", ["replica_a1", "replica_a1", "replica_a2"], 1, id="plain rules"),
        pytest.param("fast-election", ["replica_a1", "replica_a2"], 1, id="a sibling must wait"),
        pytest.param(
            "fast-election",
            ["replica_a1", "replica_a1", "replica_a2", "replica_a1"],
            3,
            id="a second vote exempts a sibling, once",
        ),
    ],
)
def test_a_candidate_that_asks_again_gets_another_vote(
    extension: str, requests: list[str], granted: int
) -> None:
    rig = Rig("primary_b", extension)
    fail(rig, rig.primary_a)
    candidates = [rig.node(name) for name in requests]
    for epoch, node in enumerate(candidates, NEXT_EPOCH):
        rig.receive(node, AUTH_REQUEST, epoch=epoch)
    votes = [each.candidate_id for each in rig.actions_of(events.VoteGranted)]
    assert votes == [node.id for node in candidates[:granted]]


@pytest.mark.parametrize("has_restarted", [False, True])
def test_a_replica_that_redis_bars_is_never_elected(has_restarted: bool) -> None:
    rig = candidate("all")
    rig.server.has_synced = not has_restarted
    rig.server.last_contact_ms = rig.now - DATA_AGE_MAX_MS - 1
    for _ in range(3):
        reason, text = explain.first_unmet(rig.cluster)
        assert reason is Ineligibility.DATA_TOO_OLD
        assert text.endswith("CLUSTER FAILOVER FORCE promotes it anyway.")
        rig.wait(60_000)


def test_haste_elects_no_replica_whose_data_is_about_to_be_too_old() -> None:
    rig = candidate("fast-election")
    rig.server.last_contact_ms = rig.now - DATA_AGE_MAX_MS + 1
    assert delay_ms(rig) == election.FIXED_DELAY_MS + election.RANDOM_DELAY_MS


# addresses


def reported_after_timeout(rig: Rig) -> list[str]:
    """Return the IDs that the extension adds to our gossip a node timeout from now."""
    addresses = rig.extension(Addresses)
    addresses.advance()
    rig.wait(NODE_TIMEOUT_MS)
    addresses.advance()
    return [each.node_id for each in addresses.extend_heartbeat(rig.primary_b, Heartbeat()).gossip]


def test_another_node_at_a_known_address_is_not_followed() -> None:
    rig = Rig("replica_a1", "addresses")
    rig.receive(rig.primary_a, PONG, node_id=UNKNOWN_ID)
    assert not rig.actions_of(Connect)
    assert rig.actions_of(ReplicateFrom) == [AWAIT_ADDRESS]
    assert reported_after_timeout(rig) == [rig.primary_a.id]


def test_a_node_that_has_lost_its_address_is_looked_up_by_name() -> None:
    rig = Rig("replica_a1", "addresses")
    rig.primary_a.hostname = "name"
    rig.receive(rig.primary_a, PONG, node_id=UNKNOWN_ID)
    assert [each.host for each in rig.actions_of(Connect)] == ["name"]
    assert not rig.actions_of(ReplicateFrom)
    assert not reported_after_timeout(rig)


def test_a_flagged_node_is_looked_up_by_name_once_a_second() -> None:
    rig = Rig("primary_a", "addresses")
    rig.primary_b.hostname = "name"
    fail(rig, rig.primary_b)
    for _ in range(3):
        rig.cluster.drop_link(rig.primary_b.link or rig.cluster.connect(rig.primary_b))
        rig.wait(500)
    assert [each.host == "name" for each in rig.actions_of(Connect)] == [1, 0, 1]
