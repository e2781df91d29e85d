"""``keep-keys`` at a start: it keeps what may be the only copy, and revives no deleted key."""

import pytest

from pyredis.cluster.model import messages
from tests.cluster.rig import NEXT_EPOCH, SLOT_0
from tests.cluster.scripted import KEY_A, KEY_B, START_DELAY_MS, Node

FILES = pytest.mark.parametrize("appendonly", ["no", "yes"])


def with_saved_key(appendonly: str) -> Node:
    node = Node("primary_a", ha_extensions="all", appendonly=appendonly, appendfsync="always")
    node("SET", KEY_A, 1)
    node("SAVE")
    return node


def state_after_restart(node: Node) -> tuple[list[bytes], list[int]]:
    """Return the node's keys and the slots that it imports."""
    node.restart()
    node.wait(START_DELAY_MS)
    return list(node.server.engine.ks.dbs[0].data), list(node.view()[node.me.id].importing)


def hear_second_hand_claim(node: Node) -> None:
    owner = node.primary_b
    owner.is_silent = True
    update = messages.Update(owner.id, NEXT_EPOCH, owner.slots | SLOT_0)
    node.primary_c.current_epoch = owner.current_epoch = owner.config_epoch = NEXT_EPOCH
    node.primary_c.send(messages.UPDATE, update)


@pytest.mark.parametrize("has_heard_claim", [True, False])
def test_a_snapshot_revives_no_key_of_a_slot_that_has_moved(has_heard_claim: bool) -> None:
    node = with_saved_key("no")
    node("CLUSTER", "SETSLOT", 0, "MIGRATING", node.primary_b.id)
    node("DEL", KEY_A)  # as MIGRATE does
    node.primary_b.slots |= SLOT_0
    node.primary_b.config_epoch = node.primary_b.current_epoch = NEXT_EPOCH
    if has_heard_claim:
        node.primary_b.ping()
    assert state_after_restart(node) == ([], [])


@pytest.mark.parametrize("files", [{"appendonly": "yes"}, {"save": "3600 1"}])
def test_keys_that_had_not_left_survive_a_claim_during_the_restart(files: dict[str, str]) -> None:
    node = Node("primary_a", ha_extensions="all", **files)
    node("SET", KEY_A, 1)
    node("CLUSTER", "SETSLOT", 0, "MIGRATING", node.primary_b.id)
    node.primary_b.slots |= SLOT_0  # as after ``redis-cli --cluster fix``
    node.primary_b.config_epoch = node.primary_b.current_epoch = NEXT_EPOCH
    assert state_after_restart(node) == ([KEY_A], [0])


@FILES
def test_a_claim_that_comes_early_after_the_start_deletes_no_key(appendonly: str) -> None:
    node = with_saved_key(appendonly)
    node("CLUSTER", "SETSLOT", 0, "MIGRATING", node.primary_b.id)
    assert state_after_restart(node) == ([KEY_A], [])
    node.primary_b.claim(SLOT_0, NEXT_EPOCH)
    assert state_after_restart(node) == ([KEY_A], [0])


@FILES
def test_loaded_keys_go_when_the_owner_confirms_its_claim(appendonly: str) -> None:
    node = with_saved_key(appendonly)
    hear_second_hand_claim(node)
    node.primary_b.slots |= SLOT_0
    assert state_after_restart(node) == ([KEY_A], [])
    node.primary_b.recover()
    assert node("DBSIZE") == 0


@FILES
def test_loaded_keys_stay_when_the_owner_denies_its_claim(appendonly: str) -> None:
    node = with_saved_key(appendonly)
    hear_second_hand_claim(node)
    assert state_after_restart(node) == ([KEY_A], [])
    node.primary_b.recover()
    assert node("GET", KEY_A) == b"1"


@pytest.mark.parametrize("files", [{"appendonly": "yes"}, {"save": "3600 1"}])
def test_imported_keys_survive_a_power_cut(files: dict[str, str]) -> None:
    node = Node("primary_a", ha_extensions="all", appendfsync="always", **files)
    node("CLUSTER", "SAVECONFIG")
    node("CLUSTER", "SETSLOT", 100, "IMPORTING", node.primary_b.id)
    node("ASKING")
    node("SET", KEY_B, 1)
    node.shell.text = node.shell.synced_text
    assert state_after_restart(node) == ([KEY_B], [100])
