"""Claims to slots that are early, late or second-hand, and what becomes of the slots' keys.

With ``keep-keys``, a node gives up a slot's keys only when the new owner itself claims the slot.
The same holds for a primary that becomes a replica in another shard.
"""

import pytest

from pyredis.cluster import configuration
from pyredis.cluster.model.messages import Update
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.slots import span
from pyredis.cluster.rules import claims, heartbeats
from pyredis.cluster.rules.redirects import stable_slots
from tests.cluster.commands import run
from tests.cluster.world import StubNode, World, failover_limit_ms

NODE_TIMEOUT_MS = 5000
SLOT = 1  # as a set: slot 0, of the first member


def formed(extensions: str = "none") -> World:
    world = World(node_timeout_ms=NODE_TIMEOUT_MS, extensions=extensions)
    world.form()
    return world


def seen_by(member: StubNode, other: StubNode) -> KnownNode:
    return member.cluster.nodes[other.id]


def move(world: World, slot: int, source: StubNode, target: StubNode) -> None:
    """Move a slot as ``redis-cli --cluster reshard`` does."""
    run(target, "SETSLOT", slot, "IMPORTING", source.id)
    run(source, "SETSLOT", slot, "MIGRATING", target.id)
    for member in (target, source):
        run(member, "SETSLOT", slot, "NODE", target.id)
    world.run(50)


def announce(world: World, member: StubNode) -> None:
    """Spread a node's claim now, instead of with its next heartbeats."""
    member.command(lambda: heartbeats.announce(member.cluster, member.cluster.nodes.values()))
    world.run(10)


def report(member: StubNode, claimant: StubNode, slots: int) -> None:
    """Deliver an UPDATE that adds ``slots`` to the claim of ``claimant``, with a new epoch."""
    run(claimant, "BUMPEPOCH")
    myself = claimant.cluster.myself
    update = Update(myself.id, myself.config_epoch, myself.slots | slots)
    member.command(lambda: claims.on_update(member.cluster, update))


@pytest.mark.parametrize("slots", [SLOT, span(0, 5460)], ids=["one", "all"])
def test_a_false_update_deletes_nothing_and_is_undone(slots: int) -> None:
    world = formed("keep-keys")
    owner, other = world.members[:2]
    owner.server.keys = SLOT
    report(owner, other, slots)
    assert not stable_slots(owner.cluster) & SLOT, "the UPDATE may be true, so writes stop"
    assert world.run(100, world.is_settled)
    assert owner.is_primary
    assert owner.server.keys == owner.cluster.myself.slots & SLOT == SLOT


def test_a_true_update_deletes_the_keys_when_the_claimant_confirms_it() -> None:
    world = formed("keep-keys")
    owner, other = world.members[:2]
    owner.server.keys = SLOT
    world.partition([owner], [other])
    run(other, "SETSLOT", 0, "IMPORTING", owner.id)
    run(other, "SETSLOT", 0, "NODE", other.id)
    assert world.run(4000, lambda: not owner.cluster.myself.slots & SLOT)
    assert owner.server.keys == SLOT
    world.heal()
    assert world.run(10_000, lambda: not owner.server.keys)


def test_a_slot_is_not_taken_back_with_a_newer_epoch() -> None:
    world = formed("keep-keys")
    owner, other = world.members[:2]
    owner.server.keys = SLOT
    report(owner, other, SLOT)
    run(owner, "BUMPEPOCH")
    world.run(100)
    assert not owner.cluster.myself.slots & SLOT
    assert owner.server.keys == SLOT


@pytest.mark.parametrize("slots", [SLOT, span(0, 5460)], ids=["one", "all"])
def test_a_replica_keeps_its_keys_after_a_false_update(slots: int) -> None:
    world = formed("keep-keys,open-slots")
    owner, other, _, replica = world.members[:4]
    replica.server.keys = SLOT
    report(replica, other, slots)
    assert replica.cluster.myself.primary is seen_by(replica, owner)
    run(replica, "FAILOVER", "TAKEOVER")
    assert replica.server.keys == SLOT


def release_behind_the_replica(world: World) -> None:
    """Migrate slot 0 while the source's replica can reach only the source.

    The replica sees the slot released, and then a newer epoch.
    """
    source, target, _, replica = world.members[:4]
    world.partition([replica], [m for m in world.members if m not in (source, replica)])
    target.server.keys = SLOT
    run(target, "SETSLOT", 0, "IMPORTING", source.id)
    run(source, "SETSLOT", 0, "NODE", target.id)
    run(target, "SETSLOT", 0, "NODE", target.id)
    world.run(50)
    run(source, "BUMPEPOCH")
    announce(world, source)
    world.run(600)  # The replica saves its file.
    assert seen_by(replica, source).released == SLOT


@pytest.mark.parametrize("restarts", [False, True])
def test_a_released_slot_is_not_inherited(restarts: bool) -> None:
    world = formed("keep-keys")
    source, target, _, replica = world.members[:4]
    release_behind_the_replica(world)
    world.kill(source)
    if restarts:
        world.kill(replica)
        replica.start()
    run(replica, "FAILOVER", "TAKEOVER")
    world.heal()
    assert world.run(20_000, world.is_settled)
    assert target.server.keys == target.cluster.myself.slots & SLOT == SLOT


def test_an_update_names_no_released_slot(monkeypatch: pytest.MonkeyPatch) -> None:
    world = formed()
    source, target, _, replica = world.members[:4]
    release_behind_the_replica(world)
    sent: list[Update] = []
    monkeypatch.setattr(replica.cluster, "send", lambda nodes, kind, body: sent.append(body))
    claims.send_update(replica.cluster, seen_by(replica, target), 0, span(0, 9))
    assert [(each.node_id, each.slots) for each in sent] == [(source.id, span(1, 5460))]


def test_a_primary_that_starts_from_an_old_file_resumes_its_claim() -> None:
    world = formed("full-disk")
    old, successor = world.members[0], world.members[3]
    successor.disk_fails = True
    run(successor, "FAILOVER")
    assert world.run(1000, lambda: not old.is_primary)
    world.kill(successor)
    successor.disk_fails = False
    successor.start()
    assert not successor.is_primary
    assert world.run(10_000, world.is_settled)
    assert successor.is_primary
    world.check_settled()


def test_a_resumed_claim_leaves_out_the_slots_that_only_the_old_file_lists() -> None:
    world = formed("full-disk,keep-keys")
    outdated, target, other, replica = world.members[:4]
    outdated.disk_fails = True
    move(world, 0, outdated, target)
    move(world, 12_000, other, outdated)
    target.server.keys, outdated.server.keys = SLOT, 1 << 12_000
    announce(world, outdated)
    world.kill(outdated)
    world.partition([outdated], [m for m in world.members if m is not replica])
    outdated.start()
    outdated.command(lambda: configuration.check_data(outdated.cluster))
    world.run(100)
    world.heal()
    assert world.run(10_000, world.is_settled)
    assert target.server.keys == target.cluster.myself.slots & SLOT == SLOT
    assert stable_slots(outdated.cluster) >> 12_000 & 1


def test_a_slot_that_is_taken_back_at_once_starts_no_race_for_epochs() -> None:
    world = formed("keep-keys")
    source, target = world.members[:2]
    move(world, 0, source, target)
    epoch = source.cluster.current_epoch
    run(source, "SETSLOT", 0, "IMPORTING", target.id)
    run(source, "SETSLOT", 0, "NODE", source.id)
    world.run(100)
    assert world.is_settled()
    assert (source.cluster.myself.slots & SLOT, source.cluster.current_epoch) == (SLOT, epoch + 1)


def test_a_header_from_before_the_source_had_the_slot_is_no_release() -> None:
    """The slot has moved twice, while the headers of its second owner were delayed."""
    world = formed("keep-keys")
    _, source, target = world.members[:3]
    cluster, known = target.cluster, seen_by(target, source)
    old_epoch, old_slots = known.config_epoch, known.slots
    run(target, "SETSLOT", 0, "NODE", source.id)
    run(target, "SETSLOT", 0, "IMPORTING", source.id)
    run(target, "SETSLOT", 0, "NODE", target.id)
    new_epoch = cluster.current_epoch + 1
    target.command(lambda: claims.accept(cluster, known, old_epoch, old_slots))
    target.command(lambda: claims.accept(cluster, known, new_epoch, old_slots | SLOT))
    assert cluster.myself.slots & SLOT


def test_a_late_claim_of_the_source_is_outbid_only_for_a_node_timeout() -> None:
    world = formed("keep-keys")
    source, target = world.members[:2]
    cluster = target.cluster
    run(target, "SETSLOT", 0, "IMPORTING", source.id)
    run(target, "SETSLOT", 0, "NODE", target.id)
    world.run(5100)
    epoch = cluster.current_epoch + 1
    target.command(lambda: claims.accept(cluster, seen_by(target, source), epoch, span(0, 5460)))
    assert not cluster.myself.slots & SLOT


@pytest.mark.parametrize("was_importing", [False, True])
def test_a_late_claim_is_also_outbid_after_fix_has_ended_the_import(was_importing: bool) -> None:
    world = formed("keep-keys")
    source, target = world.members[:2]
    cluster = target.cluster
    if was_importing:
        run(target, "SETSLOT", 0, "IMPORTING", source.id)
        run(target, "SETSLOT", 0, "STABLE")
    run(target, "DELSLOTS", 0)
    run(target, "ADDSLOTS", 0)
    epoch = cluster.current_epoch = cluster.current_epoch + 1
    target.command(lambda: claims.accept(cluster, seen_by(target, source), epoch, span(0, 5460)))
    assert bool(cluster.myself.slots & SLOT) is was_importing


# Interrupted and aborted migrations


def half_moved(world: World) -> tuple[StubNode, StubNode]:
    source, target = world.members[:2]
    source.server.keys = target.server.keys = SLOT
    run(target, "SETSLOT", 0, "IMPORTING", source.id)
    run(source, "SETSLOT", 0, "MIGRATING", target.id)
    return source, target


@pytest.mark.parametrize("is_last_slot", [False, True])
def test_keys_that_have_not_moved_survive_an_early_claim(is_last_slot: bool) -> None:
    world = formed("keep-keys")
    source, target = half_moved(world)
    if is_last_slot:
        run(source, "DELSLOTSRANGE", 1, 5460)
    run(target, "SETSLOT", 0, "NODE", target.id)
    world.run(100)
    assert (source.is_primary, source.server.keys) == (True, SLOT)
    assert source.cluster.importing == {0: seen_by(source, target)}


def test_the_successor_of_a_dead_source_keeps_the_keys_that_have_not_moved() -> None:
    world = formed("keep-keys,open-slots")
    source, target = half_moved(world)
    successor = world.members[3]
    world.write()
    world.run(10)
    world.kill(source)
    run(target, "SETSLOT", 0, "NODE", target.id)
    assert world.run(failover_limit_ms(NODE_TIMEOUT_MS), lambda: successor.is_primary)
    assert successor.server.keys == SLOT
    assert successor.cluster.importing == {0: seen_by(successor, target)}


@pytest.mark.parametrize("extensions", ["none", "all"])
def test_a_slot_with_keys_is_not_announced_between_two_commands_of_fix(extensions: str) -> None:
    world = formed(extensions)
    source, target = half_moved(world)
    for words in (["DELSLOTS", 0], ["ADDSLOTS", 0], ["BUMPEPOCH"]):
        run(target, *words)
    world.run(20)
    assert source.cluster.myself.slots & SLOT
    assert world.run(3000, world.is_settled)
    assert target.cluster.myself.slots & SLOT


@pytest.mark.parametrize("source_has_keys", [False, True])
def test_an_aborted_migration_leaves_all_keys_reachable(source_has_keys: bool) -> None:
    world = formed()
    source, target = half_moved(world)
    source.server.keys = SLOT if source_has_keys else 0
    for member in world.members[:3]:
        assert run(member, "SETSLOT", 0, "NODE", source.id) == b"OK"
    assert bool(source.cluster.migrating) == source_has_keys
    assert 0 in target.cluster.importing


def test_a_node_that_gives_its_last_slot_away_keeps_the_keys_that_it_is_importing() -> None:
    world = formed("keep-keys")
    source, target = half_moved(world)
    run(target, "DELSLOTSRANGE", 5462, 10_921)
    assert run(target, "SETSLOT", 5461, "NODE", source.id) == b"OK"
    assert (target.is_primary, target.server.keys) == (True, SLOT)


def test_a_move_is_not_redirected_to_the_node_that_takes_the_last_slot_of_its_target() -> None:
    world = formed("keep-keys,open-slots")
    source, target = half_moved(world)
    other = world.members[2]
    run(target, "DELSLOTSRANGE", 5462, 10_921)
    world.run(10)
    run(other, "SETSLOT", 5461, "IMPORTING", target.id)
    run(other, "SETSLOT", 5461, "NODE", other.id)
    world.run(100)
    assert source.cluster.migrating == {0: seen_by(source, target)}


def test_unmoved_keys_survive_the_claim_of_the_successor_of_a_target_without_slots() -> None:
    world = formed("keep-keys,open-slots")
    source, target = half_moved(world)
    successor = world.members[4]
    run(target, "DELSLOTSRANGE", 5461, 10_921)
    world.run(10)
    world.partition([target], [m for m in world.members if m is not successor])
    run(target, "SETSLOT", 0, "NODE", target.id)
    world.run(10)
    world.kill(target)
    run(successor, "FAILOVER", "TAKEOVER")
    world.run(100)
    assert source.server.keys == SLOT
    assert source.cluster.importing == {0: seen_by(source, successor)}


@pytest.mark.parametrize("source_fails", [False, True])
def test_moved_keys_survive_when_the_claim_of_their_target_was_never_received(
    source_fails: bool,
) -> None:
    world = formed("open-slots")
    source, target = half_moved(world)
    world.run(10)
    world.partition([target], world.members)
    run(target, "SETSLOT", 0, "NODE", target.id)
    world.kill(target)
    if source_fails:
        world.kill(source)
        source = world.members[3]
    for _ in range(2):  # an epoch above that of the target
        run(world.members[2], "BUMPEPOCH")
        announce(world, world.members[2])
        run(source, *(["BUMPEPOCH"] if source.is_primary else ["FAILOVER", "TAKEOVER"]))
        announce(world, source)
    world.heal()
    target.start()
    assert world.run(10_000, world.is_settled)
    assert target.server.keys == SLOT
    assert target.cluster.importing == {0: seen_by(target, source)}
    assert source.cluster.migrating == {0: seen_by(source, target)}


@pytest.mark.parametrize("moves_on", [False, True])
def test_a_slot_that_a_late_claim_has_won_returns_when_it_is_released(moves_on: bool) -> None:
    world = formed("all")
    source, target = half_moved(world)
    third = world.members[2]
    world.run(10)
    world.partition([target], world.members)
    run(target, "SETSLOT", 0, "NODE", target.id)
    if moves_on:
        run(target, "SETSLOT", 0, "MIGRATING", third.id)
    for member in (third, source) * 2:  # an epoch above that of the target
        run(member, "BUMPEPOCH")
        announce(world, member)
    world.run(NODE_TIMEOUT_MS + 100)  # too late to outbid it
    world.heal()
    assert world.run(10_000, lambda: 0 in target.cluster.importing)
    source.server.keys = 0
    run(source, "SETSLOT", 0, "NODE", target.id)
    assert world.run(10_000, lambda: target.cluster.myself.slots & SLOT)
    assert (target.server.keys, target.cluster.importing) == (SLOT, {})
    assert world.run(10_000, world.is_settled)


# Epochs


def test_a_config_epoch_that_cannot_grow_is_refused() -> None:
    member = World(primaries=1, replicas=0).members[0]
    assert run(member, "SET-CONFIG-EPOCH", 2**63 - 1).startswith(b"ERR Invalid config epoch")
    assert run(member, "SET-CONFIG-EPOCH", 2**61) == b"OK"
