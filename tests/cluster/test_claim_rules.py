"""Each condition of slot claims, roles and the CLUSTER commands that change them, tested alone."""

from __future__ import annotations

import struct

import pytest

from pyredis.base.interfaces.machine import Close
from pyredis.cluster.extensions.keep_keys import KeepKeys
from pyredis.cluster.extensions.open_slots import OpenSlots
from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import (
    DropKeys,
    ReplicateFrom,
    RoutesChanged,
    StopReplicating,
)
from pyredis.cluster.model.events import RoleChanged, RoleReason, SlotImported
from pyredis.cluster.model.messages import (
    PING,
    PONG,
    UPDATE,
    PingExtension,
    Update,
)
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.model.slots import span
from pyredis.cluster.rules import members, roles
from pyredis.cluster.server import admin
from pyredis.protocol.resp import Error
from tests.cluster.rig import A, B, Rig

# Claims


@pytest.mark.parametrize(("epoch", "wins"), [(1, False), (2, False), (3, True)])
def test_a_claim_wins_only_with_a_larger_config_epoch(epoch: int, wins: bool) -> None:
    rig = Rig("a")
    rig.receive(rig.e, PONG, config_epoch=epoch, slots=B)
    assert (rig.e.slots, rig.sent_to(UPDATE)) == (B * wins, "e" * (epoch < 2))
    assert (rig.e.config_epoch, rig.is_saved) == (epoch, True)


def test_an_outdated_header_changes_nothing() -> None:
    rig = Rig("a")
    rig.receive(rig.b, PONG, config_epoch=1, slots=0)
    assert (rig.b.config_epoch, rig.b.released) == (2, 0)
    rig.receive(rig.b, PONG, epoch=2, slots=0)
    assert (rig.b.released, rig.is_saved) == (0, False)
    rig.receive(rig.b, PONG, slots=0)
    assert (rig.b.released, rig.is_saved) == (B, True)


def test_the_header_of_a_replica_claims_nothing() -> None:
    rig = Rig("a")
    rig.receive(rig.t, PONG, config_epoch=9, slots=A)
    assert (rig.a.slots, rig.t.config_epoch, rig.a.config_epoch) == (A, 0, 1)


@pytest.mark.parametrize("by_update", [False, True])
@pytest.mark.parametrize("extensions", ["none", "all"])
def test_a_replaced_primary_follows_its_successor(by_update: bool, extensions: str) -> None:
    rig = Rig("a", extensions, cluster_allow_replica_migration=False)
    rig.cluster.migrating[0] = rig.cluster.importing[100] = rig.b
    rig.server.keys = 1 << 100
    if by_update:
        rig.receive(rig.b, UPDATE, Update(rig.r.id, 4, A))
    else:
        rig.receive(rig.r, PONG, primary_id="", config_epoch=4)
    assert (rig.a.primary, rig.r.is_replica, rig.actions_of(DropKeys)) == (rig.r, False, [])
    assert (len(rig.actions_of(ReplicateFrom)), rig.cluster.importing) == (1, {})


def test_an_update_about_this_node_an_unknown_node_or_an_old_epoch_is_ignored() -> None:
    rig = Rig("a")
    for letter, epoch in (("a", 9), ("x", 9), ("c", 3)):
        rig.receive(rig.b, UPDATE, Update(letter * 40, epoch, B))
    assert (rig.b.slots, rig.a.config_epoch, rig.is_saved) == (B, 1, False)
    rig.receive(rig.b, UPDATE, Update(rig.t.id, 4, 0))
    rig.receive(rig.b, UPDATE, Update(rig.b.id, 5, B))
    assert (rig.is_saved, rig.cluster.actions) == (True, [])


def test_only_a_current_header_of_the_claimant_confirms_a_loss() -> None:
    rig = Rig("a", "keep-keys")
    rig.receive(rig.c, UPDATE, Update(rig.b.id, 4, B | 1))
    assert rig.sent_to(PING) == "b"
    rig.receive(rig.b, PONG, config_epoch=2, slots=B)
    assert (rig.extension(KeepKeys).unconfirmed, rig.actions_of(DropKeys)) == (1, [])
    rig.receive(rig.b, PONG)
    assert (rig.extension(KeepKeys).unconfirmed, rig.actions_of(DropKeys)) == (0, [DropKeys(1)])


@pytest.mark.parametrize(("me", "epoch", "returns"), [("a", 1, 1), ("a", 3, 0), ("r", 0, 0)])
def test_only_a_primary_with_an_unchanged_epoch_reclaims_slots_after_a_false_update(
    me: str, epoch: int, returns: int
) -> None:
    rig = Rig(me, "keep-keys")
    rig.receive(rig.c, UPDATE, Update(rig.b.id, 4, B | 1))
    rig.cluster.myself.config_epoch = epoch
    rig.receive(rig.c, UPDATE, Update(rig.e.id, 5, 2))  # a second loss keeps the first epoch
    rig.receive(rig.b, PONG, slots=B)
    assert rig.cluster.myself.slots & 1 == returns


def test_a_replica_leaves_the_deletion_of_lost_keys_to_its_primary() -> None:
    rig = Rig("r", "open-slots")
    rig.receive(rig.b, PONG, slots=B | 1)
    rig.receive(rig.c, PONG)
    assert (rig.cluster.transit_slots, rig.actions_of(DropKeys)) == (1, [])
    rig.a.offset = 7
    for duration_ms, offset, left in ((0, 7, 1), (2000, 6, 1), (0, 7, 0)):
        rig.wait(duration_ms)
        rig.receive(rig.a, PONG)
        rig.server.written = offset
        rig.extension(OpenSlots).advance()
        assert rig.cluster.transit_slots == left, "until the deletions have arrived"


def test_keys_are_kept_only_for_the_migration_target_that_has_claimed_their_slot() -> None:
    rig = Rig("a", "keep-keys")
    rig.cluster.migrating = {0: rig.b, 1: rig.c, 2: rig.b, 3: rig.b}
    rig.server.keys = 0b1011
    rig.receive(rig.b, PONG, slots=B | 0b0111)
    assert (rig.cluster.importing, rig.cluster.migrating) == ({0: rig.b}, {3: rig.b})
    assert rig.actions_of(DropKeys) == [DropKeys(0b0110)]


@pytest.mark.parametrize(
    ("may_migrate", "claimant", "keys", "follows"),
    [(True, "b", 0, True), (False, "b", 0, False), (False, "e", 0, True), (True, "b", 1, False)],
)
def test_a_primary_that_loses_its_last_slot_follows_the_claimant(
    may_migrate: bool, claimant: str, keys: int, follows: bool
) -> None:
    rig = Rig("a", "keep-keys", cluster_allow_replica_migration=may_migrate)
    rig.cluster.importing[200], rig.server.keys = rig.c, keys << 200
    node = rig.cluster.nodes[claimant * 40]
    rig.receive(node, PONG, config_epoch=4, slots=node.slots | A)
    assert rig.a.primary is (node if follows else None)


@pytest.mark.parametrize(
    ("letter", "slots"),
    [("t", B), ("e", B), ("c", B)],
    ids=["failover", "new shard", "merge"],
)
def test_an_open_slot_changes_its_peer_only_in_a_failover(letter: str, slots: int) -> None:
    rig = Rig("a", "open-slots")
    rig.cluster.migrating = {0: rig.b, 1: rig.c}
    node = rig.cluster.nodes[letter * 40]
    rig.receive(node, PONG, primary_id="", config_epoch=4, slots=node.slots | slots)
    rig.extension(OpenSlots).advance()
    assert rig.cluster.migrating == {0: rig.t if letter == "t" else rig.b, 1: rig.c}


@pytest.mark.parametrize("case", ["at once", "late", "leaving", "older"])
def test_a_slot_that_was_just_imported_is_defended_against_its_source(case: str) -> None:
    rig = Rig("a", "keep-keys")
    admin.bumpepoch(rig.cluster)
    rig.cluster.emit(SlotImported(0, rig.b.id))
    assert rig.a.config_epoch == 4
    rig.wait(2001 * (case == "late"))
    rig.cluster.migrating = {0: rig.b} if case == "leaving" else {}
    rig.receive(rig.b, PONG, epoch=5, config_epoch=3 if case == "older" else 5, slots=B | 1)
    assert rig.a.slots & 1 == (case not in ("late", "leaving"))
    assert rig.a.config_epoch == (6 if case == "at once" else 4)


@pytest.mark.parametrize(
    ("epoch", "slots", "resumes"),
    [(4, 3, True), (4, 0, False), (2, 1 << 200, False)],
    ids=["valid", "empty", "superseded"],
)
def test_a_claim_that_only_a_replica_remembers_is_resumed(
    epoch: int, slots: int, resumes: bool
) -> None:
    rig = Rig("a", "full-disk")
    rig.receive(rig.r, PONG, config_epoch=epoch, slots=slots)
    assert (rig.a.config_epoch, rig.a.slots) == ((epoch, slots) if resumes else (1, A))


def test_a_primary_with_unconfirmed_losses_does_not_become_a_replica() -> None:
    rig = Rig("a", "keep-keys")
    rig.receive(rig.b, UPDATE, Update(rig.c.id, 4, rig.c.slots | 1))
    rig.receive(rig.b, PONG, slots=B | A & ~1)
    assert (rig.a.slots, rig.a.is_replica) == (0, False)


def test_a_successor_inherits_only_valid_open_slots() -> None:
    rig = Rig("r", "open-slots")
    entries = [(1, True, rig.b.raw_id), (2, True, b"f" * 40), (16384, False, rig.b.raw_id)]
    data = b"".join(struct.pack(">H?x40s", *each) for each in entries)
    other = struct.pack(">H?x40s", 3, True, rig.b.raw_id)
    rig.a.ping_extensions = (
        PingExtension(messages.OPEN_SLOTS, data),
        PingExtension(messages.HOSTNAME, other),
    )
    roles.become_primary(rig.cluster, A, 4, RoleReason.ELECTED)
    rig.clear()
    rig.extension(OpenSlots).on_promotion(rig.a)
    assert (rig.cluster.migrating, rig.cluster.importing) == ({1: rig.b}, {})
    assert rig.actions_of(RoutesChanged)


@pytest.mark.parametrize("extension", ["none", "open-slots"])
def test_a_claim_to_a_slot_that_we_import_is_left_to_the_operator(extension: str) -> None:
    rig = Rig("a", extension)
    rig.cluster.importing[100] = rig.b
    rig.receive(rig.t, PONG, primary_id="", config_epoch=4)
    assert rig.b.slots == (extension == "none") << 100
    rig.machine.finish()
    assert rig.cluster.importing == {100: rig.b if extension == "none" else rig.t}


def test_the_plain_rule_deletes_keys_on_any_claim_that_wins() -> None:
    rig = Rig("a")
    rig.cluster.migrating[0], rig.server.keys = rig.b, 1
    rig.receive(rig.c, UPDATE, Update(rig.b.id, 4, B | 1))
    assert (rig.actions_of(DropKeys), rig.cluster.importing) == ([DropKeys(1)], {})


# Roles


def test_the_slots_of_an_owner_that_joins_another_shard_have_no_owner() -> None:
    rig = Rig("t")
    rig.receive(rig.b, PONG, primary_id=rig.c.id)
    assert (rig.cluster.table.owned & B, rig.b.primary) == (0, rig.c)
    assert rig.t.primary is rig.c, "there are no replicas of replicas"


@pytest.mark.parametrize("epoch", [0, 4])
def test_an_owner_that_follows_its_own_replica_has_been_replaced(epoch: int) -> None:
    rig = Rig("s")
    rig.receive(rig.a, PONG, primary_id=rig.r.id, config_epoch=epoch)
    owner = rig.r if epoch else rig.a
    assert (owner.slots, owner.is_replica, rig.s.primary) == (A, False, owner)


@pytest.mark.parametrize("letter", "xs")
def test_a_replica_of_an_unknown_node_or_of_itself_has_no_primary(letter: str) -> None:
    rig = Rig("a")
    for node in (rig.e, rig.s):
        rig.clear()
        rig.receive(node, PONG, primary_id=node.id if letter == "s" else letter * 40)
        assert (node.is_replica, node.primary, rig.is_saved) == (True, None, True)


def test_a_change_of_our_role_is_saved_at_once_and_reroutes_clients() -> None:
    rig = Rig("r")
    roles.become_replica(rig.cluster, rig.b)
    assert (rig.cluster.save_at_ms, len(rig.actions_of(RoutesChanged))) == (rig.now, 1)
    rig.clear()
    roles.become_primary(rig.cluster, 0, 4, RoleReason.COMMAND)
    assert rig.cluster.must_sync
    assert rig.cluster.actions == [
        RoutesChanged(),
        StopReplicating(),
        RoleChanged(None, RoleReason.COMMAND),
    ]


def test_a_primary_that_becomes_a_replica_gives_up_its_slots() -> None:
    rig = Rig("a")
    roles.become_replica(rig.cluster, rig.b)
    assert (rig.a.slots, rig.a.is_voter, rig.cluster.table.owners[0]) == (0, False, None)


# Commands


@pytest.mark.parametrize(
    ("me", "keys", "command", "error"),
    [
        ("a", 1, "flushslots", "must be empty"),
        ("a", 1, "reset", "containing keys"),
        ("a", 1, "setslot 0 NODE b", "still hold keys"),
        ("a", 0, "setslot 0 NODE t", "not a master"),
        ("a", 0, "setslot 0 STABLE b", "number of arguments"),
        ("a", 0, "setslot 0 MIGRATING", "number of arguments"),
        ("a", 0, "setslot 100 IMPORTING", "number of arguments"),
        ("a", 0, "setslot 0 NODE", "number of arguments"),
        ("a", 0, "setslot 0 IMPORTING b", "already the owner"),
        ("a", 0, "setslot 100 MIGRATING b", "not the owner"),
        ("r", 0, "setslot 0 STABLE", "only with masters"),
        ("a", 0, "addslots 100", "already busy"),
        ("a", 0, "delslots 1 1", "multiple times"),
        ("a", 0, "delslots 16384", "out of range"),
        ("a", 0, "delslotsrange 2 1", "greater than"),
        ("a", 0, "delslotsrange 1 2 3", "number of arguments"),
        ("a", 0, "replicate b", "must be empty"),
        ("e", 1, "replicate b", "must be empty"),
        ("e", 0, "replicate e", "myself"),
        ("e", 0, "replicate t", "not a replica"),
        ("r", 0, "forget a", "my master"),
        ("r", 0, "forget r", "myself"),
        ("e", 0, "set_config_epoch 5", "any other node"),
        ("a", 0, "failover", "to a replica"),
        ("r", 0, "failover NOW", "syntax"),
        ("r", 0, "failover FORCE NOW", "number of arguments"),
        ("a", 0, "reset NOW", "syntax"),
        ("a", 0, "meet fe80::1%eth0 1", "Invalid node address"),
        ("a", 0, "meet name 1", "Invalid node address"),
        ("a", 0, "meet 10.0.0.8 0", "Invalid node address"),
        ("a", 0, "meet 10.0.0.8 1 65536", "Invalid node address"),
        ("a", 0, "kill_links UP b", "Unknown direction"),
    ],
)
def test_a_rejected_command_changes_nothing(me: str, keys: int, command: str, error: str) -> None:
    rig = Rig(me)
    rig.server.keys = keys
    name, *words = command.split()
    arguments = [
        (word * 40 if word.islower() and not word[1:] else word).encode() for word in words
    ]
    with pytest.raises(Error, match=error):
        getattr(admin, name)(rig.cluster, *arguments)
    assert (rig.cluster.actions, rig.is_saved) == ([], False)


@pytest.mark.parametrize("trouble", ["failed", "disconnected"])
def test_a_manual_failover_without_its_primary_needs_an_option(trouble: str) -> None:
    rig = Rig("r")
    vars(rig.a).update({"health": Health.FAIL} if trouble == "failed" else {"link": None})
    with pytest.raises(Error, match="FORCE"):
        admin.failover(rig.cluster)
    admin.failover(rig.cluster, b"FORCE")
    assert (rig.cluster.manual_failover.is_electing, rig.r.is_replica) == (True, True)
    admin.failover(rig.cluster, b"TAKEOVER")
    assert (rig.r.slots, rig.r.config_epoch, rig.cluster.current_epoch) == (A, 4, 4)


def test_open_slots_are_saved_announced_to_replicas_and_closed() -> None:
    rig = Rig("a", "open-slots")
    cluster, rig.server.keys = rig.cluster, 1
    admin.setslot(cluster, b"1", b"MIGRATING", rig.b.raw_id)
    rig.extension(OpenSlots).advance()
    assert (cluster.save_at_ms, cluster.must_sync, rig.sent_to(PONG)) == (rig.now, False, "rs")
    admin.setslot(cluster, b"0", b"MIGRATING", rig.b.raw_id)
    assert cluster.must_sync, "keys may leave now"
    for slot in (b"0", b"1"):
        admin.setslot(cluster, slot, b"NODE", rig.a.raw_id)
    assert (list(cluster.migrating), rig.a.config_epoch) == ([0], 1)
    admin.setslot(cluster, b"100", b"IMPORTING", rig.b.raw_id)
    admin.setslot(cluster, b"100", b"NODE", rig.b.raw_id)
    admin.setslot(cluster, b"3", b"NODE", rig.a.raw_id)
    for slot in (b"0", b"100"):
        admin.setslot(cluster, slot, b"STABLE")
    assert (cluster.migrating, cluster.importing) == ({}, {})


@pytest.mark.parametrize("obstacle", ["", "forbidden", "importing", "not ours"])
def test_a_primary_that_gives_away_its_last_slot_follows_the_new_owner(obstacle: str) -> None:
    rig = Rig("a", "keep-keys", cluster_allow_replica_migration=obstacle != "forbidden")
    rig.cluster.assign(span(obstacle != "not ours", 99), rig.b)
    rig.cluster.importing[200], rig.server.keys = rig.c, (obstacle == "importing") << 200
    admin.setslot(rig.cluster, b"0", b"NODE", rig.b.raw_id)
    assert rig.a.primary is (None if obstacle else rig.b)


@pytest.mark.parametrize(("direction", "closed"), [(b"TO", 1), (b"FROM", 0), (b"ALL", 1)])
def test_debug_closes_the_links_of_one_direction(direction: bytes, closed: int) -> None:
    rig = Rig("a")
    admin.kill_links(rig.cluster, direction, rig.b.raw_id)
    assert len(rig.actions_of(Close)) == closed


def test_a_config_epoch_is_set_only_once() -> None:
    rig = Rig("a")
    members.reset(rig.cluster, is_hard=True)
    rig.clear()
    admin.set_config_epoch(rig.cluster, b"5")
    assert (rig.cluster.current_epoch, rig.cluster.must_sync) == (5, True)
    with pytest.raises(Error, match="already non-zero"):
        admin.set_config_epoch(rig.cluster, b"6")


def test_assigning_and_releasing_slots_by_command() -> None:
    rig = Rig("a")
    cluster = rig.cluster
    admin.flushslots(cluster)
    with pytest.raises(Error, match="already unassigned"):
        admin.delslots(cluster, b"0")
    cluster.importing[0] = rig.b
    admin.addslots(cluster, b"0")
    assert (rig.a.slots, cluster.importing, cluster.must_sync) == (1, {}, True)
    rig.clear()
    admin.saveconfig(cluster)
    assert cluster.must_sync


def test_replicate_moves_a_replica_with_keys_and_can_be_repeated() -> None:
    rig = Rig("r")
    rig.server.keys = 1
    admin.replicate(rig.cluster, rig.b.raw_id)
    assert (rig.r.primary, rig.r.shard_id) == (rig.b, rig.b.shard_id)
    rig.clear()
    admin.replicate(rig.cluster, rig.b.raw_id)
    assert rig.cluster.actions == [ReplicateFrom(rig.b.host, rig.b.port)]
    members.remove(rig.cluster, rig.b)
    with pytest.raises(Error, match="unknown to me"):
        admin.failover(rig.cluster)


def test_meet_starts_a_handshake_and_a_hard_reset_draws_a_new_id() -> None:
    rig = Rig("a")
    admin.meet(rig.cluster, b"10.0.0.8", b"1")
    assert [each.bus_port for each in rig.cluster.handshakes.values()] == [10_001]
    admin.reset(rig.cluster, b"HARD")
    assert list(rig.cluster.nodes) == [rig.a.id] != ["a" * 40]
