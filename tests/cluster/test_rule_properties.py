"""Properties of claims, epochs and failure detection, on hand-built views."""

from random import Random

import pytest

from pyredis.cluster.extensions.open_slots import OpenSlots
from pyredis.cluster.model.events import RoleReason
from pyredis.cluster.model.messages import Heartbeat
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.slots import SLOTS, span
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import (
    claims,
    epochs,
    gossip,
    health,
    members,
    roles,
)
from pyredis.cluster.server import admin
from tests.cluster.world import StubNode, World


def lone_cluster(seed: int = 0, extensions: str = "none") -> Cluster:
    world = World(seed, primaries=1, replicas=0, extensions=extensions)
    world.members[0].cluster.now_ms = world.now_ms
    return world.members[0].cluster


def add(cluster: Cluster, letter: str, slots: int = 0, epoch: int = 0) -> KnownNode:
    """Add a node whose ID is ``letter`` repeated."""
    node = KnownNode(letter * 40, "10.0.0.9", ord(letter), ord(letter) + 10_000)
    node.config_epoch = epoch
    members.add(cluster, node)
    cluster.assign(slots, node)
    return node


# Claims


def test_claims_lead_to_one_view_in_any_order() -> None:
    """Each slot goes to the claim with the largest config epoch, whatever the order of arrival."""
    rng = Random(7)
    for _ in range(30):
        claimed = {}
        for letter in "abcde":
            first = rng.randrange(SLOTS)
            claimed[letter] = span(first, rng.randrange(first, SLOTS))
        order = dict(zip(claimed, rng.sample(range(1, 99), 5), strict=True))
        best = sorted(order, key=lambda letter: -order[letter])
        views = []
        for _ in range(3):
            cluster = lone_cluster()
            for letter in claimed:
                add(cluster, letter, epoch=order[letter])
            for letter in rng.sample("abcde" * 2, 10):
                claims.accept(cluster, cluster.nodes[letter * 40], order[letter], claimed[letter])
            views.append([owner and owner.id[0] for owner in cluster.table.owners])
        assert views[0] == views[1] == views[2]
        for slot in rng.sample(range(SLOTS), 50):
            expected = next((letter for letter in best if claimed[letter] >> slot & 1), None)
            assert views[0][slot] == expected


def test_a_promoted_replica_inherits_the_open_slots() -> None:
    cluster = lone_cluster(extensions="open-slots")
    primary = add(cluster, "a", span(0, 9), epoch=1)
    other = add(cluster, "b", span(10, 19), epoch=2)
    cluster.migrating = {5: other, 15: other}
    cluster.importing = {16: other, 6: other}
    replica = add(cluster, "c", epoch=0)
    replica.primary = cluster.myself
    replica.is_pyredis = replica.supports_extensions = True
    primary.ping_extensions = OpenSlots(cluster).extend_heartbeat(replica, Heartbeat()).extensions
    cluster.migrating = {}
    cluster.importing = {}
    assert OpenSlots(cluster).extend_heartbeat(replica, Heartbeat()) == Heartbeat()
    roles.become_replica(cluster, primary)
    roles.replace_primary(cluster, 3, RoleReason.ELECTED)
    assert (cluster.migrating, cluster.importing) == ({5: other}, {16: other}), (
        "only marks that match the slots"
    )


def test_a_released_slot_can_be_claimed_with_a_smaller_epoch() -> None:
    cluster = lone_cluster()
    old, new = add(cluster, "a", span(0, 9), epoch=9), add(cluster, "b", epoch=2)
    claims.accept(cluster, new, epoch=2, claimed=span(0, 3))
    assert not new.slots
    claims.accept(cluster, old, epoch=9, claimed=span(4, 9))
    claims.accept(cluster, new, epoch=2, claimed=span(0, 3))
    assert new.slots == span(0, 3)


# Epochs


def test_the_smaller_id_resolves_an_epoch_collision() -> None:
    cluster = lone_cluster()
    cluster.current_epoch = cluster.myself.config_epoch = 5
    smaller = add(cluster, "0", epoch=5)
    larger = add(cluster, "z", epoch=5)
    epochs.resolve_collision(cluster, smaller)
    assert cluster.myself.config_epoch == 5, "the node with the smaller ID moves"
    epochs.resolve_collision(cluster, larger)
    assert cluster.myself.config_epoch == cluster.current_epoch == 6
    epochs.resolve_collision(cluster, larger)
    assert cluster.myself.config_epoch == 6


def meet(one: StubNode, other: StubNode) -> None:
    one.command(lambda: admin.meet(one.cluster, other.host.encode(), b"%d" % other.port))


def test_a_chain_of_meets_connects_all_nodes() -> None:
    """All nodes find each other if each meets only the next one, starting from config epoch 0."""
    world = World(seed=3, primaries=8, replicas=0)
    for one, other in zip(world.members, world.members[1:], strict=False):
        meet(one, other)
    assert world.run(10_000, world.is_known)

    def are_distinct() -> bool:
        return len({member.cluster.myself.config_epoch for member in world.members}) == 8

    assert world.run(60_000, are_distinct)


def test_repeated_meets_add_one_node() -> None:
    world = World(seed=4, primaries=2, replicas=0)
    one, other = world.members
    for _ in range(3):
        meet(one, other)
        world.run(60)
    assert world.run(2000, world.is_known)
    assert len(one.cluster.nodes) == 2


# Health


def test_fail_requires_a_majority_of_recent_reports() -> None:
    cluster = lone_cluster()
    cluster.assign(span(0, 99), cluster.myself)
    voters = [
        add(cluster, letter, span(100 + n, 100 + n), epoch=n) for n, letter in enumerate("abcd", 1)
    ]
    suspect, first, second, _ = voters
    empty = add(cluster, "e")
    health.set_health(cluster, suspect, Health.PFAIL)
    health.add_report(cluster, suspect, first)
    assert suspect.health is Health.PFAIL, "2 of 5"
    cluster.now_ms += 2 * cluster.node_timeout_ms + 1
    health.add_report(cluster, suspect, second)
    assert suspect.health is Health.PFAIL, "the first report is too old"
    gossip.on_gossip(cluster, empty, gossip.describe(cluster, [suspect]))
    assert suspect.health is Health.FAIL, "a primary without slots counts too"


def test_only_the_listed_health_transitions_are_allowed() -> None:
    cluster = lone_cluster()
    for before in Health:
        for after in Health:
            node = add(cluster, "a")
            if before is not Health.OK:
                health.set_health(cluster, node, before)
            if after in health.TRANSITIONS[before]:
                health.set_health(cluster, node, after)
                assert (node in cluster.pfail_nodes) == (after is Health.PFAIL)
            else:
                with pytest.raises(AssertionError):
                    health.set_health(cluster, node, after)
            members.remove(cluster, node)
