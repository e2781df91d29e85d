"""Each condition of slot claims, roles and the CLUSTER commands that change them, tested alone."""

import struct

import pytest

from pyredis.base.interfaces.machine import Close
from pyredis.cluster.extensions.keep_keys.kept import KeptKeys
from pyredis.cluster.extensions.open_slots import OpenSlots
from pyredis.cluster.migration import replicas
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
from pyredis.cluster.model.slots import SLOTS, of, span
from pyredis.cluster.rules import members, roles
from pyredis.cluster.server import admin
from pyredis.protocol.resp import Error
from tests.cluster.rig import (
    CURRENT_EPOCH,
    EPOCH_A,
    EPOCH_B,
    EPOCH_C,
    NEXT_EPOCH,
    NODE_IDS,
    NODE_TIMEOUT_MS,
    SLOT_0,
    SLOT_100,
    SLOT_200,
    SLOTS_A,
    SLOTS_B,
    UNKNOWN_ID,
    Rig,
)

# Claims


@pytest.mark.parametrize(
    ("epoch", "owner", "updated"),
    [
        pytest.param(EPOCH_B - 1, "primary_b", ["slotless"], id="smaller"),
        pytest.param(EPOCH_B, "primary_b", [], id="equal"),
        pytest.param(EPOCH_B + 1, "slotless", [], id="larger"),
    ],
)
def test_a_claim_wins_only_with_a_larger_config_epoch(
    epoch: int, owner: str, updated: list[str]
) -> None:
    rig = Rig("primary_a")
    rig.receive(rig.slotless, PONG, config_epoch=epoch, slots=SLOTS_B)
    assert rig.node(owner).slots == SLOTS_B
    assert rig.sent_to(UPDATE) == [rig.node(name) for name in updated]
    assert rig.slotless.config_epoch == epoch
    assert rig.is_saved


def test_an_outdated_header_changes_nothing() -> None:
    rig = Rig("primary_a")
    rig.receive(rig.primary_b, PONG, config_epoch=EPOCH_B - 1, slots=0)
    assert rig.primary_b.config_epoch == EPOCH_B
    assert rig.primary_b.released == 0
    rig.receive(rig.primary_b, PONG, epoch=CURRENT_EPOCH - 1, slots=0)
    assert rig.primary_b.released == 0
    assert not rig.is_saved
    rig.receive(rig.primary_b, PONG, slots=0)
    assert rig.primary_b.released == SLOTS_B
    assert rig.is_saved


def test_the_header_of_a_replica_claims_nothing() -> None:
    rig = Rig("primary_a")
    rig.receive(rig.replica_b, PONG, config_epoch=9, slots=SLOTS_A)
    assert rig.primary_a.slots == SLOTS_A
    assert rig.replica_b.config_epoch == 0
    assert rig.primary_a.config_epoch == EPOCH_A


@pytest.mark.parametrize("by_update", [False, True])
@pytest.mark.parametrize("extensions", ["none", "all"])
def test_a_replaced_primary_follows_its_successor(by_update: bool, extensions: str) -> None:
    rig = Rig("primary_a", extensions, cluster_allow_replica_migration=False)
    rig.cluster.migrating[0] = rig.cluster.importing[100] = rig.primary_b
    rig.server.keys = SLOT_100
    if by_update:
        rig.receive(rig.primary_b, UPDATE, Update(rig.replica_a1.id, NEXT_EPOCH, SLOTS_A))
    else:
        rig.receive(rig.replica_a1, PONG, primary_id="", config_epoch=NEXT_EPOCH)
    assert rig.primary_a.primary == rig.replica_a1
    assert not rig.replica_a1.is_replica
    assert rig.actions_of(DropKeys) == []
    assert len(rig.actions_of(ReplicateFrom)) == 1
    assert rig.cluster.importing == {}


def test_an_update_about_this_node_an_unknown_node_or_an_old_epoch_is_ignored() -> None:
    rig = Rig("primary_a")
    for node_id, epoch in (
        (rig.primary_a.id, NEXT_EPOCH),
        (UNKNOWN_ID, NEXT_EPOCH),
        (rig.primary_c.id, EPOCH_C),
    ):
        rig.receive(rig.primary_b, UPDATE, Update(node_id, epoch, SLOTS_B))
    assert rig.primary_b.slots == SLOTS_B
    assert rig.primary_a.config_epoch == EPOCH_A
    assert not rig.is_saved
    rig.receive(rig.primary_b, UPDATE, Update(rig.replica_b.id, NEXT_EPOCH, 0))
    rig.receive(rig.primary_b, UPDATE, Update(rig.primary_b.id, NEXT_EPOCH + 1, SLOTS_B))
    assert rig.is_saved
    assert rig.cluster.actions == []


def test_only_a_current_header_of_the_claimant_confirms_a_loss() -> None:
    rig = Rig("primary_a", "keep-keys")
    rig.receive(rig.primary_c, UPDATE, Update(rig.primary_b.id, NEXT_EPOCH, SLOTS_B | SLOT_0))
    assert rig.sent_to(PING) == [rig.primary_b]
    rig.receive(rig.primary_b, PONG, config_epoch=EPOCH_B, slots=SLOTS_B)
    assert rig.extension(KeptKeys).unconfirmed == SLOT_0
    assert rig.actions_of(DropKeys) == []
    rig.receive(rig.primary_b, PONG)
    assert rig.extension(KeptKeys).unconfirmed == 0
    assert rig.actions_of(DropKeys) == [DropKeys(SLOT_0)]


@pytest.mark.parametrize(
    ("me", "epoch", "reclaims"),
    [("primary_a", EPOCH_A, True), ("primary_a", CURRENT_EPOCH, False), ("replica_a1", 0, False)],
)
def test_only_a_primary_with_an_unchanged_epoch_reclaims_slots_after_a_false_update(
    me: str, epoch: int, reclaims: bool
) -> None:
    rig = Rig(me, "keep-keys")
    rig.receive(rig.primary_c, UPDATE, Update(rig.primary_b.id, NEXT_EPOCH, SLOTS_B | SLOT_0))
    rig.cluster.myself.config_epoch = epoch
    # A second loss must not replace the epoch that was noted at the first.
    rig.receive(rig.primary_c, UPDATE, Update(rig.slotless.id, NEXT_EPOCH + 1, of([1])))
    rig.receive(rig.primary_b, PONG, slots=SLOTS_B)
    assert bool(rig.cluster.myself.slots & SLOT_0) == reclaims


@pytest.mark.parametrize(
    ("waited_ms", "lag_bytes", "in_transit"),
    [
        pytest.param(1999, 0, SLOT_0, id="the primary may not have noticed"),
        pytest.param(2000, 1, SLOT_0, id="its deletions may be on their way"),
        pytest.param(2000, 0, 0, id="its deletions have arrived"),
    ],
)
def test_a_replica_leaves_the_deletion_of_lost_keys_to_its_primary(
    waited_ms: int, lag_bytes: int, in_transit: int
) -> None:
    rig = Rig("replica_a1", "open-slots")
    rig.receive(rig.primary_b, PONG, slots=SLOTS_B | SLOT_0)
    rig.receive(rig.primary_c, PONG)
    assert rig.cluster.transit_slots == SLOT_0
    assert rig.actions_of(DropKeys) == []

    rig.wait(waited_ms)
    rig.primary_a.offset = 7
    rig.receive(rig.primary_a, PONG)
    rig.server.written = rig.primary_a.offset - lag_bytes
    rig.server.last_contact_ms = rig.now
    rig.extension(OpenSlots).advance()
    assert rig.cluster.transit_slots == in_transit


@pytest.mark.parametrize("hears_of_loss_first", [True, False])
def test_a_lost_slot_stays_in_transit_while_it_is_imported_again(hears_of_loss_first: bool) -> None:
    rig = Rig("replica_a1", "open-slots")
    if hears_of_loss_first:
        rig.receive(rig.primary_b, PONG, slots=SLOTS_B | SLOT_0)
    replicas.on_report(rig.cluster, b"id:b:a:import:connecting:0-0")
    rig.receive(rig.primary_b, PONG, slots=SLOTS_B | SLOT_0)
    rig.wait(2000)
    rig.primary_a.offset = rig.server.written = 7
    rig.receive(rig.primary_a, PONG)
    rig.server.last_contact_ms = rig.now
    rig.extension(OpenSlots).advance()
    assert rig.cluster.transit_slots == SLOT_0


def test_a_replica_expects_no_deletions_from_a_primary_that_has_restarted_empty() -> None:
    rig = Rig("replica_a1", "open-slots")
    rig.server.written = 7
    rig.receive(rig.primary_b, PONG, slots=SLOTS_B | SLOT_0)
    rig.wait(2000)
    rig.primary_a.offset = 0
    rig.receive(rig.primary_a, PONG)
    rig.extension(OpenSlots).advance()
    assert rig.cluster.transit_slots == SLOT_0


def test_keys_are_kept_only_for_the_migration_target_that_has_claimed_their_slot() -> None:
    rig = Rig("primary_a", "keep-keys")
    rig.cluster.migrating = {0: rig.primary_b, 1: rig.primary_c, 2: rig.primary_b, 3: rig.primary_b}
    rig.server.keys = of([0, 1, 3])
    rig.receive(rig.primary_b, PONG, slots=SLOTS_B | of([0, 1, 2]))
    assert rig.cluster.importing == {0: rig.primary_b}
    assert rig.cluster.migrating == {3: rig.primary_b}
    assert rig.actions_of(DropKeys) == [DropKeys(of([1, 2]))]


@pytest.mark.parametrize(
    ("may_migrate", "claimant", "keys", "follows"),
    [
        pytest.param(True, "primary_b", 0, True, id="another shard"),
        pytest.param(False, "primary_b", 0, False, id="another shard, if that is forbidden"),
        pytest.param(False, "slotless", 0, True, id="a successor"),
        pytest.param(True, "primary_b", SLOT_200, False, id="with imported keys"),
    ],
)
def test_a_primary_that_loses_its_last_slot_follows_the_claimant(
    may_migrate: bool, claimant: str, keys: int, follows: bool
) -> None:
    rig = Rig("primary_a", "keep-keys", cluster_allow_replica_migration=may_migrate)
    rig.cluster.importing[200] = rig.primary_c
    rig.server.keys = keys
    node = rig.node(claimant)
    rig.receive(node, PONG, config_epoch=NEXT_EPOCH, slots=node.slots | SLOTS_A)
    assert rig.primary_a.primary is (node if follows else None)


@pytest.mark.parametrize(
    ("claimant", "peer"),
    [
        pytest.param("replica_b", "replica_b", id="failover"),
        pytest.param("slotless", "primary_b", id="new shard"),
        pytest.param("primary_c", "primary_b", id="merge"),
    ],
)
def test_an_open_slot_changes_its_peer_only_in_a_failover(claimant: str, peer: str) -> None:
    rig = Rig("primary_a", "open-slots")
    rig.cluster.migrating = {0: rig.primary_b, 1: rig.primary_c}
    node = rig.node(claimant)
    rig.receive(node, PONG, primary_id="", config_epoch=NEXT_EPOCH, slots=node.slots | SLOTS_B)
    rig.extension(OpenSlots).advance()
    assert rig.cluster.migrating == {0: rig.node(peer), 1: rig.primary_c}


def importer() -> Rig:
    """Return the view of ``primary_a``, which has just imported slot 0 in ``NEXT_EPOCH``."""
    rig = Rig("primary_a", "keep-keys")
    admin.bumpepoch(rig.cluster)
    rig.cluster.emit(SlotImported(0, rig.primary_b.id))
    assert rig.primary_a.config_epoch == NEXT_EPOCH
    return rig


def receive_claim_of_source(rig: Rig, config_epoch: int) -> None:
    rig.receive(
        rig.primary_b, PONG, epoch=NEXT_EPOCH + 1, config_epoch=config_epoch, slots=SLOTS_B | SLOT_0
    )


def test_a_slot_that_was_just_imported_is_defended_against_its_source() -> None:
    rig = importer()
    receive_claim_of_source(rig, NEXT_EPOCH + 1)
    assert rig.cluster.table.owners[0] is rig.primary_a
    assert rig.primary_a.config_epoch == NEXT_EPOCH + 2


def test_an_older_claim_of_the_source_needs_no_defense() -> None:
    rig = importer()
    receive_claim_of_source(rig, NEXT_EPOCH - 1)
    assert rig.cluster.table.owners[0] is rig.primary_a
    assert rig.primary_a.config_epoch == NEXT_EPOCH


def test_an_imported_slot_is_not_defended_after_a_node_timeout() -> None:
    rig = importer()
    rig.wait(NODE_TIMEOUT_MS + 1)
    receive_claim_of_source(rig, NEXT_EPOCH + 1)
    assert rig.cluster.table.owners[0] is rig.primary_b
    assert rig.primary_a.config_epoch == NEXT_EPOCH


def test_an_imported_slot_that_is_leaving_again_is_not_defended() -> None:
    rig = importer()
    rig.cluster.migrating[0] = rig.primary_b
    receive_claim_of_source(rig, NEXT_EPOCH + 1)
    assert rig.cluster.table.owners[0] is rig.primary_b
    assert rig.primary_a.config_epoch == NEXT_EPOCH


def test_a_claim_that_only_a_replica_remembers_is_resumed() -> None:
    rig = Rig("primary_a", "full-disk")
    rig.receive(rig.replica_a1, PONG, config_epoch=NEXT_EPOCH, slots=span(0, 1))
    assert rig.primary_a.config_epoch == NEXT_EPOCH
    assert rig.primary_a.slots == span(0, 1)


@pytest.mark.parametrize(
    ("epoch", "slots"), [(NEXT_EPOCH, 0), (EPOCH_C - 1, SLOT_200)], ids=["empty", "superseded"]
)
def test_an_empty_or_superseded_claim_is_not_resumed(epoch: int, slots: int) -> None:
    rig = Rig("primary_a", "full-disk")
    rig.receive(rig.replica_a1, PONG, config_epoch=epoch, slots=slots)
    assert rig.primary_a.config_epoch == EPOCH_A
    assert rig.primary_a.slots == SLOTS_A


def test_a_primary_with_unconfirmed_losses_does_not_become_a_replica() -> None:
    rig = Rig("primary_a", "keep-keys")
    rig.receive(
        rig.primary_b, UPDATE, Update(rig.primary_c.id, NEXT_EPOCH, rig.primary_c.slots | SLOT_0)
    )
    rig.receive(rig.primary_b, PONG, slots=SLOTS_B | (SLOTS_A & ~SLOT_0))
    assert rig.primary_a.slots == 0
    assert not rig.primary_a.is_replica


def test_a_successor_inherits_only_valid_open_slots() -> None:
    rig = Rig("replica_a1", "open-slots")

    def entry(slot: int, peer_id: str, *, is_migrating: bool) -> bytes:
        return struct.pack(">H?x40s", slot, is_migrating, peer_id.encode())

    valid = entry(1, rig.primary_b.id, is_migrating=True)
    unknown_peer = entry(2, UNKNOWN_ID, is_migrating=True)
    invalid_slot = entry(SLOTS, rig.primary_b.id, is_migrating=False)
    rig.primary_a.ping_extensions = (
        PingExtension(messages.OPEN_SLOTS, valid + unknown_peer + invalid_slot),
        PingExtension(messages.HOSTNAME, entry(3, rig.primary_b.id, is_migrating=True)),
    )
    roles.become_primary(rig.cluster, SLOTS_A, NEXT_EPOCH, RoleReason.ELECTED)
    rig.clear()
    rig.extension(OpenSlots).on_promotion(rig.primary_a)
    assert rig.cluster.migrating == {1: rig.primary_b}
    assert rig.cluster.importing == {}
    assert rig.actions_of(RoutesChanged)


@pytest.mark.parametrize(
    ("extension", "left", "source"),
    [("none", SLOT_100, "primary_b"), ("open-slots", 0, "replica_b")],
    ids=["none", "open-slots"],
)
def test_a_slot_that_we_import_follows_a_failover_only_with_open_slots(
    extension: str, left: int, source: str
) -> None:
    rig = Rig("primary_a", extension)
    rig.cluster.importing[100] = rig.primary_b
    rig.receive(rig.replica_b, PONG, primary_id="", config_epoch=NEXT_EPOCH)
    assert rig.primary_b.slots == left
    rig.machine.finish()
    assert rig.cluster.importing == {100: rig.node(source)}


def test_the_plain_rule_deletes_keys_on_any_claim_that_wins() -> None:
    rig = Rig("primary_a")
    rig.cluster.migrating[0] = rig.primary_b
    rig.server.keys = SLOT_0
    rig.receive(rig.primary_c, UPDATE, Update(rig.primary_b.id, NEXT_EPOCH, SLOTS_B | SLOT_0))
    assert rig.actions_of(DropKeys) == [DropKeys(SLOT_0)]
    assert rig.cluster.importing == {}


# Roles


def test_the_slots_of_an_owner_that_joins_another_shard_have_no_owner() -> None:
    rig = Rig("replica_b")
    rig.receive(rig.primary_b, PONG, primary_id=rig.primary_c.id)
    assert rig.cluster.table.owned & SLOTS_B == 0
    assert rig.primary_b.primary == rig.primary_c
    assert rig.replica_b.primary is rig.primary_c, "there are no replicas of replicas"


@pytest.mark.parametrize(
    ("epoch", "name"), [(EPOCH_A - 1, "primary_a"), (NEXT_EPOCH, "replica_a1")]
)
def test_an_owner_that_follows_its_own_replica_is_replaced_unless_that_is_old_news(
    epoch: int, name: str
) -> None:
    rig = Rig("replica_a2")
    rig.receive(rig.primary_a, PONG, primary_id=rig.replica_a1.id, config_epoch=epoch)
    owner = rig.node(name)
    assert owner.slots == SLOTS_A
    assert not owner.is_replica
    assert rig.replica_a2.primary == owner


@pytest.mark.parametrize("follows_itself", [False, True])
def test_a_replica_of_an_unknown_node_or_of_itself_gets_no_new_primary(
    follows_itself: bool,
) -> None:
    rig = Rig("primary_a")
    for node, primary in ((rig.slotless, None), (rig.replica_b, rig.primary_b)):
        rig.receive(node, PONG, primary_id=node.id if follows_itself else UNKNOWN_ID)
        assert node.is_replica
        assert node.primary is primary
    assert rig.is_saved


def test_a_change_of_our_role_is_saved_at_once_and_reroutes_clients() -> None:
    rig = Rig("replica_a1")
    roles.become_replica(rig.cluster, rig.primary_b)
    assert rig.cluster.save_at_ms == rig.now
    assert len(rig.actions_of(RoutesChanged)) == 1
    rig.clear()
    roles.become_primary(rig.cluster, 0, NEXT_EPOCH, RoleReason.COMMAND)
    assert rig.cluster.must_sync
    assert rig.cluster.actions == [
        RoutesChanged(),
        StopReplicating(),
        RoleChanged(None, RoleReason.COMMAND),
    ]


def test_a_primary_that_becomes_a_replica_gives_up_its_slots() -> None:
    rig = Rig("primary_a")
    roles.become_replica(rig.cluster, rig.primary_b)
    assert rig.primary_a.slots == 0
    assert not rig.primary_a.is_voter
    assert rig.cluster.table.owners[0] is None


# Commands


@pytest.mark.parametrize(
    ("me", "keys", "command", "error"),
    [
        ("primary_a", SLOT_0, "flushslots", "must be empty"),
        ("primary_a", SLOT_0, "reset", "containing keys"),
        ("primary_a", SLOT_0, "setslot 0 NODE {primary_b}", "still hold keys"),
        ("primary_a", 0, "setslot 0 NODE {replica_b}", "not a master"),
        ("primary_a", 0, "setslot 0 STABLE {primary_b}", "number of arguments"),
        ("primary_a", 0, "setslot 0 MIGRATING", "number of arguments"),
        ("primary_a", 0, "setslot 100 IMPORTING", "number of arguments"),
        ("primary_a", 0, "setslot 0 NODE", "number of arguments"),
        ("primary_a", 0, "setslot 0 IMPORTING {primary_b}", "already the owner"),
        ("primary_a", 0, "setslot 100 MIGRATING {primary_b}", "not the owner"),
        ("replica_a1", 0, "setslot 0 STABLE", "only with masters"),
        ("primary_a", 0, "addslots 100", "already busy"),
        ("primary_a", 0, "delslots 1 1", "multiple times"),
        ("primary_a", 0, "delslots 16384", "out of range"),
        ("primary_a", 0, "delslotsrange 2 1", "greater than"),
        ("primary_a", 0, "delslotsrange 1 2 3", "number of arguments"),
        ("primary_a", 0, "replicate {primary_b}", "must be empty"),
        ("slotless", SLOT_0, "replicate {primary_b}", "must be empty"),
        ("slotless", 0, "replicate {slotless}", "myself"),
        ("slotless", 0, "replicate {replica_b}", "not a replica"),
        ("replica_a1", 0, "forget {primary_a}", "my master"),
        ("replica_a1", 0, "forget {replica_a1}", "myself"),
        ("slotless", 0, "set_config_epoch 5", "any other node"),
        ("primary_a", 0, "failover", "to a replica"),
        ("replica_a1", 0, "failover NOW", "syntax"),
        ("replica_a1", 0, "failover FORCE NOW", "number of arguments"),
        ("primary_a", 0, "reset NOW", "syntax"),
        ("primary_a", 0, "meet fe80::1%eth0 1", "Invalid node address"),
        ("primary_a", 0, "meet name 1", "Invalid node address"),
        ("primary_a", 0, "meet 10.0.0.8 0", "Invalid node address"),
        ("primary_a", 0, "meet 10.0.0.8 1 65536", "Invalid node address"),
        ("primary_a", 0, "kill_links UP {primary_b}", "Unknown direction"),
    ],
)
def test_a_rejected_command_changes_nothing(me: str, keys: int, command: str, error: str) -> None:
    rig = Rig(me)
    rig.server.keys = keys
    name, *words = command.format_map(NODE_IDS).split()
    arguments = [word.encode() for word in words]
    with pytest.raises(Error, match=error):
        getattr(admin, name)(rig.cluster, *arguments)
    assert rig.cluster.actions == []
    assert not rig.is_saved


@pytest.mark.parametrize("fault", ["failed", "disconnected"])
def test_a_manual_failover_without_its_primary_needs_an_option(fault: str) -> None:
    rig = Rig("replica_a1")
    if fault == "failed":
        rig.primary_a.health = Health.FAIL
    else:
        rig.primary_a.link = None
    with pytest.raises(Error, match="FORCE"):
        admin.failover(rig.cluster)
    admin.failover(rig.cluster, b"FORCE")
    assert rig.cluster.manual_failover.is_electing
    assert rig.replica_a1.is_replica
    admin.failover(rig.cluster, b"TAKEOVER")
    assert rig.replica_a1.slots == SLOTS_A
    assert rig.replica_a1.config_epoch == NEXT_EPOCH
    assert rig.cluster.current_epoch == NEXT_EPOCH


def test_open_slots_are_saved_announced_to_replicas_and_closed() -> None:
    rig = Rig("primary_a", "open-slots")
    cluster = rig.cluster
    rig.server.keys = SLOT_0
    admin.setslot(cluster, b"1", b"MIGRATING", rig.primary_b.raw_id)
    rig.extension(OpenSlots).advance()
    assert cluster.save_at_ms == rig.now
    assert not cluster.must_sync
    assert rig.sent_to(PONG) == [rig.replica_a1, rig.replica_a2]
    admin.setslot(cluster, b"0", b"MIGRATING", rig.primary_b.raw_id)
    assert cluster.must_sync, "keys may leave now"
    for slot in (b"0", b"1"):
        admin.setslot(cluster, slot, b"NODE", rig.primary_a.raw_id)
    assert list(cluster.migrating) == [0]
    assert rig.primary_a.config_epoch == EPOCH_A
    admin.setslot(cluster, b"100", b"IMPORTING", rig.primary_b.raw_id)
    admin.setslot(cluster, b"100", b"NODE", rig.primary_b.raw_id)
    admin.setslot(cluster, b"3", b"NODE", rig.primary_a.raw_id)
    for slot in (b"0", b"100"):
        admin.setslot(cluster, slot, b"STABLE")
    assert cluster.migrating == {}
    assert cluster.importing == {}


@pytest.mark.parametrize(
    ("may_migrate", "owned", "keys", "follows"),
    [
        pytest.param(True, SLOT_0, 0, True, id="allowed"),
        pytest.param(False, SLOT_0, 0, False, id="forbidden"),
        pytest.param(True, SLOT_0, SLOT_200, False, id="with imported keys"),
        pytest.param(True, 0, 0, False, id="the slot was not ours"),
    ],
)
def test_a_primary_that_gives_away_its_last_slot_follows_the_new_owner(
    may_migrate: bool, owned: int, keys: int, follows: bool
) -> None:
    rig = Rig("primary_a", "keep-keys", cluster_allow_replica_migration=may_migrate)
    rig.cluster.assign(SLOTS_A & ~owned, rig.primary_b)
    rig.cluster.importing[200] = rig.primary_c
    rig.server.keys = keys
    admin.setslot(rig.cluster, b"0", b"NODE", rig.primary_b.raw_id)
    assert rig.primary_a.primary is (rig.primary_b if follows else None)


@pytest.mark.parametrize(("direction", "closed"), [(b"TO", 1), (b"FROM", 0), (b"ALL", 1)])
def test_debug_closes_the_links_of_one_direction(direction: bytes, closed: int) -> None:
    rig = Rig("primary_a")
    admin.kill_links(rig.cluster, direction, rig.primary_b.raw_id)
    assert len(rig.actions_of(Close)) == closed


def test_a_config_epoch_is_set_only_once() -> None:
    rig = Rig("primary_a")
    members.reset(rig.cluster, is_hard=True)
    rig.clear()
    admin.set_config_epoch(rig.cluster, b"5")
    assert rig.cluster.current_epoch == 5
    assert rig.cluster.must_sync
    with pytest.raises(Error, match="already non-zero"):
        admin.set_config_epoch(rig.cluster, b"6")


def test_assigning_and_releasing_slots_by_command() -> None:
    rig = Rig("primary_a")
    cluster = rig.cluster
    admin.flushslots(cluster)
    with pytest.raises(Error, match="already unassigned"):
        admin.delslots(cluster, b"0")
    cluster.importing[0] = rig.primary_b
    admin.addslots(cluster, b"0")
    assert rig.primary_a.slots == SLOT_0
    assert cluster.importing == {}
    assert cluster.must_sync


def test_replicate_moves_a_replica_with_keys_and_can_be_repeated() -> None:
    rig = Rig("replica_a1")
    rig.server.keys = SLOT_0
    admin.replicate(rig.cluster, rig.primary_b.raw_id)
    assert rig.replica_a1.primary == rig.primary_b
    assert rig.replica_a1.shard_id == rig.primary_b.shard_id
    rig.clear()
    admin.replicate(rig.cluster, rig.primary_b.raw_id)
    assert rig.cluster.actions == [ReplicateFrom(rig.primary_b.host, rig.primary_b.port)]
    members.remove(rig.cluster, rig.primary_b)
    with pytest.raises(Error, match="unknown to me"):
        admin.failover(rig.cluster)


def test_meet_starts_a_handshake_and_a_hard_reset_draws_a_new_id() -> None:
    rig = Rig("primary_a")
    admin.meet(rig.cluster, b"10.0.0.8", b"1")
    assert [each.bus_port for each in rig.cluster.handshakes.values()] == [10_001]
    admin.reset(rig.cluster, b"HARD")
    assert list(rig.cluster.nodes) == [rig.primary_a.id]
    assert rig.primary_a.id != NODE_IDS["primary_a"]


def test_a_replica_keeps_its_role_when_its_primary_follows_it() -> None:
    rig = Rig("replica_a1")
    rig.receive(rig.primary_a, PONG, primary_id=rig.replica_a1.id)
    assert rig.actions_of(ReplicateFrom) == []
    assert rig.replica_a1.is_replica


def test_two_nodes_without_shard_ids_are_not_taken_for_one_shard() -> None:
    rig = Rig("primary_a")
    rig.primary_b.shard_id = rig.slotless.shard_id = ""  # Redis 7.0 announces none.
    rig.receive(rig.primary_b, PONG, primary_id=rig.slotless.id)
    assert rig.slotless.slots == 0


def test_a_replica_of_an_unknown_node_can_become_a_primary() -> None:
    rig = Rig("primary_a")
    rig.receive(rig.slotless, PONG, primary_id=UNKNOWN_ID)
    rig.receive(rig.slotless, PONG, config_epoch=NEXT_EPOCH, slots=SLOTS_B)
    assert rig.slotless.slots == SLOTS_B


def test_an_owner_that_follows_an_unknown_node_loses_its_slots() -> None:
    rig = Rig("primary_a")
    rig.receive(rig.primary_b, PONG, primary_id=UNKNOWN_ID)
    assert rig.primary_b.slots == 0


def test_a_slot_that_is_given_back_is_no_longer_released() -> None:
    rig = Rig("primary_a")
    rig.receive(rig.primary_b, PONG, slots=SLOTS_B & ~SLOT_100)
    admin.delslotsrange(rig.cluster, b"100", b"100")
    admin.setslot(rig.cluster, b"100", b"NODE", rig.primary_b.raw_id)
    rig.receive(rig.slotless, PONG, slots=SLOT_100)
    assert rig.primary_b.slots == SLOTS_B
