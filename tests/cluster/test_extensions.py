"""Each condition of the extensions, tested alone. ``test_claim_rules.py`` has those about slots."""

from pathlib import Path

import pytest

from pyredis import cluster
from pyredis.base.interfaces.machine import Connect
from pyredis.base.timers import NEVER
from pyredis.cluster.extensions import fast_detection
from pyredis.cluster.extensions.addresses import Addresses
from pyredis.cluster.extensions.fast_detection import FastDetection
from pyredis.cluster.model.actions import AWAIT_ADDRESS, ReplicateFrom
from pyredis.cluster.model.events import Ineligibility
from pyredis.cluster.model.messages import (
    PING,
    PONG,
    Heartbeat,
)
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.server import explain
from pyredis.config import ha_extensions
from tests.cluster.rig import (
    DATA_AGE_MAX_MS,
    NODE_TIMEOUT_MS,
    UNKNOWN_ID,
    Rig,
    candidate,
    fail,
)
from tests.cluster.world import CRON_MS, ELECTION_DELAY_MAX_MS, formed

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
    world = formed(seed=seed)
    world.kill(world.members[0])
    assert not world.run(NODE_TIMEOUT_MS + 500, world.is_served)
    assert world.run(NODE_TIMEOUT_MS + 900, world.is_served)
    world.members[0].start()
    assert world.run(5000, world.is_settled)
    world.check_settled()


# fast-detection


@pytest.mark.sample(1)
@pytest.mark.parametrize("node_timeout_ms", [2000, 1000, 5000, 15_000])
def test_fast_detection_leaves_only_the_node_timeout_and_the_election(node_timeout_ms: int) -> None:
    world = formed(node_timeout_ms=node_timeout_ms, extensions="fast-detection")
    world.kill(world.members[0])
    assert not world.run(node_timeout_ms, world.is_served)
    assert world.run(ELECTION_DELAY_MAX_MS + 2 * CRON_MS, world.is_served)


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


# All extensions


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


# addresses


def reported_after_timeout(rig: Rig) -> list[str]:
    """Return the IDs that the extension adds to our gossip a node timeout from now."""
    addresses = rig.extension(Addresses)
    addresses.advance()
    rig.wait(NODE_TIMEOUT_MS + 1)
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
