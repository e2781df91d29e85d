"""Atomic slot migration together with a second fault, or with another feature."""

import pytest

from pyredis.cluster.extensions.open_slots import OpenSlot
from pyredis.cluster.model import messages
from pyredis.cluster.rules import claims
from tests.cluster.migration_group import FIRST, LAST, Shards, assert_moved, cluster_info, key
from tests.support.saving import LIBRARY


def test_a_target_that_has_restarted_empty_imports_only_after_its_data_is_back() -> None:
    """Like any load of a dataset, the copy from its replica cancels an import that waits."""
    shards = Shards(replicas=True)
    names = shards.fill()
    shards.target("FUNCTION", "LOAD", LIBRARY)  # something to take back
    shards.target.kill()
    shards.refusing.add(shards.target.name)
    shards.target.boot()
    shards.move()
    shards.wait(2000)
    assert not shards.target.stored
    shards.refusing.clear()
    shards.wait(3000)
    assert (shards.target.state, shards.source.stored) == ("canceled", names)
    shards.move()
    assert (shards.target.state, shards.target.stored) == ("completed", names)


@pytest.mark.parametrize("absence_ms", [2900, 3000, 3900, 4000])
def test_a_replica_that_returns_during_an_import_undoes_no_imported_key(absence_ms: int) -> None:
    shards = Shards(replicas=True)
    names = shards.fill()
    shards.target("FUNCTION", "LOAD", LIBRARY)
    shards.target.kill()
    shards.refusing.add(shards.target.name)
    shards.target.boot()
    shards.move()
    shards.wait(absence_ms)
    shards.refusing.clear()
    shards.wait(4000)
    assert shards.source.stored | shards.target.stored == names


def test_a_source_that_has_restarted_empty_waits_for_its_guarded_replica() -> None:
    shards = Shards(replicas=True, startup_guard="yes")
    names = shards.fill()
    shards.begin()
    shards.source.kill()
    shards.source.boot()
    shards.wait(7000)
    shards.source_replica("CLUSTER", "FAILOVER", "TAKEOVER")
    shards.wait(2000)
    assert (shards.target.state, shards.target.stored) == ("completed", names)


def test_the_target_does_not_make_a_claim_that_it_cannot_save() -> None:
    shards = Shards(appendonly="yes", ha_extensions="full-disk")
    names = shards.fill()
    shards.begin()
    shards.target.shell.is_full = True
    shards.release()
    shards.target.kill()
    shards.target.shell.is_full = False
    shards.target.boot()
    assert (shards.source.stored, shards.target.stored) == (names, set())


@pytest.mark.parametrize("last", [109, 8191])  # The second leaves the source without slots.
def test_the_successor_of_the_source_does_not_claim_slots_that_it_has_trimmed(last: int) -> None:
    shards = Shards(replicas=True, cluster_allow_replica_migration="no")
    names = shards.fill()
    shards.deaf.add(shards.source_replica)
    shards.target("CLUSTER", "MIGRATION", "IMPORT", 0, last)
    shards.source.kill()
    shards.source_replica("CLUSTER", "FAILOVER", "TAKEOVER")
    shards.deaf.clear()
    shards.settle()
    assert shards.target.stored == names
    assert shards.source_replica("GET", key(0)) == b"MOVED 100 10.0.0.3:6379"


def test_a_restart_deletes_the_keys_of_a_move_that_a_third_node_has_reported() -> None:
    shards = Shards(appendonly="yes", ha_extensions="keep-keys")
    source, service = shards.source, shards.source.service
    source("CLUSTER", "BUMPEPOCH")  # The target's claim then needs a new epoch.
    shards.fill()
    shards.deaf.add(source)
    shards.move()
    owner = shards.target.service.cluster.myself
    update = messages.Update(owner.id, owner.config_epoch, owner.slots)
    source.batch(lambda: (claims.on_update(service.cluster, update), service.finish()))
    assert source.state == "completed"
    source.kill()
    source.boot()
    assert (source.stored, source.service.cluster.importing) == (set(), {})


def test_a_promoted_replica_keeps_the_hidden_keys_of_a_slot_that_was_claimed_early() -> None:
    shards = Shards(replicas=True, ha_extensions="open-slots")
    source, replica, target = shards.source, shards.source_replica, shards.target
    source("SET", key(0), 1)
    target("CLUSTER", "SETSLOT", FIRST, "IMPORTING", source.id)
    source("CLUSTER", "SETSLOT", FIRST, "MIGRATING", target.id)
    mark = OpenSlot(FIRST, replica.service.cluster.nodes[target.id], is_migrating=True)
    announcement = messages.extension(messages.OPEN_SLOTS, mark.pack())
    replica.service.cluster.myself.shard.ping_extensions = (announcement,)
    source.kill()
    target("CLUSTER", "SETSLOT", FIRST, "NODE", target.id)
    replica("CLUSTER", "FAILOVER", "TAKEOVER")
    assert replica.stored == {key(0)}
    assert FIRST in replica.service.cluster.importing


def test_a_reload_cancels_an_import() -> None:
    shards = Shards()
    shards.source("SET", key("extended"), 1, "PX", 1000)
    names = shards.fill() | {key("extended")}
    shards.begin()
    shards.source("PERSIST", key("extended"))
    shards.wait(2000)
    shards.target("DEBUG", "RELOAD")  # It does not load the key whose old deadline has passed.
    shards.release()
    assert (shards.source.stored, shards.target.stored) == (names, set())


def test_a_lagging_replica_knows_that_the_slots_have_come_back() -> None:
    shards = Shards(replicas=True)
    names, replica = shards.fill(), shards.source_replica
    link = shards.wire(replica, shards.source)
    link.held = True
    shards.move()
    shards.source("CLUSTER", "MIGRATION", "IMPORT", FIRST, LAST)
    link.held = False
    shards.settle()
    shards.source.kill()
    replica("CLUSTER", "FAILOVER", "TAKEOVER")
    shards.wait(2100)
    assert (replica.stored, replica("STRLEN", key(0))) == (names, 100)


def test_a_full_sync_tells_of_trimming_that_belongs_to_no_task(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    shards = Shards(replicas=True)
    first, second = shards.target, shards.target_replica
    shards.fill()
    shards.begin()
    trimmer = second.service.migrations.trimmer
    monkeypatch.setattr(trimmer, "_run_slice", lambda: None)  # It is still looking for the keys.
    monkeypatch.setattr(trimmer, "_deadline", lambda: None)
    first.kill()
    second("CLUSTER", "FAILOVER", "TAKEOVER")
    first.boot()
    shards.wait_for_links()
    assert first.stored
    second.kill()
    first("CLUSTER", "FAILOVER", "TAKEOVER")
    assert not first.stored


def test_no_slot_stays_hidden_on_a_replica_that_hears_the_claim_late() -> None:
    """``open-slots`` hides it until a later heartbeat of the primary (``test_claim_rules.py``)."""
    shards = Shards(replicas=True, ha_extensions="none")
    shards.fill()
    shards.deaf.add(shards.source_replica)
    shards.move()
    shards.deaf.clear()
    shards.settle()
    assert not shards.source_replica.engine.ks.hidden_slots


def test_the_target_tries_again_after_it_could_not_save_its_claim() -> None:
    shards = Shards(ha_extensions="full-disk")
    names = shards.fill()
    shards.begin()
    shards.target.shell.is_full = True
    shards.release()
    assert "Cannot write nodes.conf" in shards.target.task["last_error"]
    shards.target.shell.is_full = False
    shards.wait(12_000)  # The source must first give up its pause.
    assert_moved(shards, names)


def test_the_target_saves_its_claim_before_it_hears_from_anyone() -> None:
    shards = Shards(appendonly="yes")
    names = shards.fill()
    shards.deaf.add(shards.target)
    shards.move()
    shards.target.kill()
    shards.target.boot()
    assert (shards.source.stored, shards.target.stored) == (set(), names)


def test_the_target_announces_its_claim_and_disconnects_at_once() -> None:
    shards = Shards()
    shards.deaf |= {shards.source, shards.target}
    shards.move()
    assert shards.target.state == "completed"
    assert (shards.target.service.cluster.must_announce, shards.wires) == (False, [])


def fail_attempt(shards: Shards) -> None:
    """Begin an import, and leave it waiting for its second attempt."""
    shards.fill()
    shards.begin()
    shards.cut_wire(shards.main)
    shards.release()
    assert (shards.target.state, cluster_info(shards.target, "active_tasks")) == ("failed", 1)


def test_a_slot_that_the_target_gets_in_another_way_cancels_the_import() -> None:
    shards = Shards()
    fail_attempt(shards)
    shards.deaf |= {shards.source, shards.target}
    service = shards.target.service
    shards.target.batch(lambda: (claims.take_over(service.cluster, 1 << FIRST), service.finish()))
    assert shards.target("SET", key("new"), 1) == b"OK"
    assert shards.target("KEYS", "*") == [key("new")]


def test_the_next_attempt_does_not_begin_beside_a_move_key_by_key() -> None:
    shards = Shards()
    fail_attempt(shards)
    shards.target("CLUSTER", "SETSLOT", 9000, "MIGRATING", shards.source.id)
    shards.wait(1000)
    assert (shards.target.state, shards.target.stored) == ("canceled", set())
    assert "must be STABLE" in shards.target.task["last_error"]


def test_a_failover_of_the_source_does_not_fail_an_attempt_again() -> None:
    shards = Shards(replicas=True)
    fail_attempt(shards)
    error = shards.target.task["last_error"]
    shards.source_replica("CLUSTER", "FAILOVER", "TAKEOVER")
    assert shards.target.task["last_error"] == error


def test_an_import_does_not_begin_during_a_pause_although_nothing_is_left_to_trim() -> None:
    shards = Shards()
    node = shards.target
    shards.deaf |= {shards.source, node}
    node("CLIENT", "PAUSE", 5000, "WRITE")
    node("CLUSTER", "MIGRATION", "IMPORT", 7, 7)
    node("CLUSTER", "DELSLOTS", 7)  # This cancels the task, and leaves the slot to be trimmed.
    shards.move()
    node("CLUSTER", "ADDSLOTS", 7)  # This finishes all trimming.
    assert node.state == "none"


@pytest.mark.parametrize(
    ("extensions", "state"), [("none", "completed"), ("keep-keys", "send-stream")]
)
def test_the_source_keeps_its_slots_until_the_replica_of_the_target_has_their_keys(
    extensions: str, state: str
) -> None:
    shards = Shards(replicas=True, ha_extensions=extensions)
    names = shards.fill()
    (wire,) = (each for each in shards.wires if each.opener is shards.target_replica)
    wire.room = 0
    shards.move()
    shards.wait(1000)
    assert shards.source.state == state
    assert not shards.source.engine.pause.active
    wire.room = None
    shards.settle()
    assert (shards.source.state, shards.target_replica.stored) == ("completed", names)
