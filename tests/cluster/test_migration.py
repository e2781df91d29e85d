"""What clients and other nodes see of a slot that is moving, at its source and at its target."""

from itertools import product

import pytest

from pyredis.cluster.model.messages import PONG
from tests.cluster.rig import NEXT_EPOCH, SLOT_0, SLOTS_A, SLOTS_B
from tests.cluster.scripted import CRON_MS, KEY_A, KEY_A_OTHER_SLOT, KEY_B, Node

PRESENT = (KEY_A + b"present1", KEY_A + b"present2")
MISSING = (KEY_A + b"missing1", KEY_A + b"missing2")
KEY_LISTS = [keys for size in (1, 2, 3) for keys in product(PRESENT + MISSING, repeat=size)]
TRYAGAIN = b"TRYAGAIN Multiple keys request during rehashing of slot"


@pytest.fixture
def source() -> Node:
    """``primary_a``, which is moving slot 0 to ``primary_b`` and still has the keys ``PRESENT``."""
    node = Node("primary_a")
    for key in PRESENT:
        node("SET", key, 1)
    assert node("CLUSTER", "SETSLOT", 0, "MIGRATING", node.primary_b.id) == b"OK"
    return node


@pytest.fixture
def target() -> Node:
    """``primary_b``, which is importing slot 0 and already has the keys ``PRESENT``."""
    node = Node("primary_b")
    assert node("CLUSTER", "SETSLOT", 0, "IMPORTING", node.primary_a.id) == b"OK"
    for key in PRESENT:
        node("ASKING")
        node("SET", key, 1)
    return node


# The source


def test_the_source_sends_ask_only_if_it_has_none_of_the_keys(source: Node) -> None:
    for keys in KEY_LISTS:
        reply = source("EXISTS", *keys)
        if set(keys) <= set(PRESENT):
            assert reply == len(keys), keys
        elif set(keys) <= set(MISSING):
            assert reply == source.primary_b.ask(0), keys
        else:
            assert reply == TRYAGAIN, keys


def test_a_transaction_whose_key_leaves_before_exec_is_sent_after_it(source: Node) -> None:
    source("MULTI")
    source("INCR", PRESENT[0])
    source("EXPIRE", PRESENT[0], 60)
    source.client.another()("DEL", PRESENT[0])
    assert source("EXEC") == source.primary_b.ask(0)
    assert source("EXEC") == b"ERR EXEC without MULTI"


def test_an_expired_key_counts_as_missing(source: Node) -> None:
    source("PEXPIRE", PRESENT[0], 10)
    source.clock.advance(11)
    assert source("INCR", PRESENT[0]) == source.primary_b.ask(0)


def test_migrate_is_exempt_from_redirection_only_in_an_open_slot(source: Node) -> None:
    assert source("MIGRATE", "127.0.0.1", 1, MISSING[0], 0, 1000) == b"NOKEY"
    assert source("MIGRATE", "127.0.0.1", 1, KEY_B, 0, 1000) == source.primary_b.moved(100)


def test_two_slots_move_to_different_targets_independently(source: Node) -> None:
    source("CLUSTER", "SETSLOT", 1, "MIGRATING", source.primary_c.id)
    assert source("GET", KEY_A) == source.primary_b.ask(0)
    assert source("GET", KEY_A_OTHER_SLOT) == source.primary_c.ask(1)
    source("CLUSTER", "SETSLOT", 1, "STABLE")
    assert source("GET", KEY_A) == source.primary_b.ask(0)
    assert source("GET", KEY_A_OTHER_SLOT) is None


def test_a_second_migrating_mark_replaces_the_target(source: Node) -> None:
    source("CLUSTER", "SETSLOT", 0, "MIGRATING", source.primary_c.id)
    assert source("GET", KEY_A) == source.primary_c.ask(0)


def test_a_blocked_client_stays_until_its_slot_has_a_new_owner() -> None:
    node = Node("primary_a")
    waiter = node.waiting_client("BLPOP", KEY_A, 0)
    node("CLUSTER", "SETSLOT", 0, "MIGRATING", node.primary_b.id)
    assert waiter.replies() == []
    node("CLUSTER", "SETSLOT", 0, "NODE", node.primary_b.id)
    assert waiter.replies() == [node.primary_b.moved(0)]


def test_a_slot_that_comes_back_has_none_of_its_old_keys(source: Node) -> None:
    source("SET", KEY_A_OTHER_SLOT, 1)
    source.primary_c.claim(SLOT_0, NEXT_EPOCH)
    assert source("GET", PRESENT[0]) == source.primary_c.moved(0)
    source("CLUSTER", "SETSLOT", 0, "IMPORTING", source.primary_c.id)
    source("CLUSTER", "SETSLOT", 0, "NODE", source.me.id)
    assert source("GET", PRESENT[0]) is None
    assert source("KEYS", "*") == [KEY_A_OTHER_SLOT]


@pytest.mark.parametrize(("extensions", "kept"), [("none", 0), ("all", len(PRESENT))])
def test_only_keep_keys_saves_the_keys_that_had_not_moved_when_the_target_claimed(
    source: Node, extensions: str, kept: int
) -> None:
    source("CONFIG", "SET", "ha-extensions", extensions)
    source.primary_b.claim(SLOT_0, NEXT_EPOCH)
    assert source("CLUSTER", "COUNTKEYSINSLOT", 0) == kept


def test_a_slot_that_comes_back_is_not_migrating_any_more(source: Node) -> None:
    """With the old mark, new keys would get ASK here and MOVED there, without end."""
    source.primary_b.claim(SLOT_0, NEXT_EPOCH)
    source("CLUSTER", "SETSLOT", 0, "IMPORTING", source.primary_b.id)
    source("ASKING")
    assert source("SET", PRESENT[0], 1) == b"OK"
    source("CLUSTER", "SETSLOT", 0, "NODE", source.me.id)
    assert source("SET", MISSING[0], 1) == b"OK"


@pytest.mark.parametrize("is_allowed", [True, False])
def test_a_primary_follows_the_shard_that_takes_its_last_slot_if_allowed(is_allowed: bool) -> None:
    node = Node("primary_a", cluster_allow_replica_migration="yes" if is_allowed else "no")
    node.primary_b.claim(SLOTS_A & ~SLOT_0, NEXT_EPOCH)
    assert node.source() is None
    node.primary_b.claim(SLOT_0, NEXT_EPOCH)
    assert node.source() is (node.primary_b if is_allowed else None)


def test_the_keys_of_a_slot_are_listed_correctly_after_each_change(source: Node) -> None:
    for command, keys in (
        (("SET", KEY_A_OTHER_SLOT, 1), PRESENT),
        (("CLUSTER", "SETSLOT", 0, "STABLE"), PRESENT),
        (("RENAME", PRESENT[0], KEY_A), (KEY_A, PRESENT[1])),
        (("FLUSHALL", "ASYNC"), ()),
        (("RPUSH", KEY_A, 1), (KEY_A,)),
        (("LPOP", KEY_A), ()),
    ):
        source(*command)
        assert source("CLUSTER", "COUNTKEYSINSLOT", 0) == len(keys), command
        assert set(source("CLUSTER", "GETKEYSINSLOT", 0, 10)) == set(keys), command
        assert len(source("CLUSTER", "GETKEYSINSLOT", 0, 1)) == min(1, len(keys)), command
        assert set(source("SCAN", 0, "MATCH", KEY_A + b"*")[1]) == set(keys), command
    assert source("CLUSTER", "FLUSHSLOTS") == b"OK", "no slot has keys any more"


# The target


def test_the_target_serves_several_keys_only_if_all_have_arrived(target: Node) -> None:
    for keys in KEY_LISTS:
        target("ASKING")
        is_served = len(set(keys)) == 1 or set(keys) <= set(PRESENT)
        count = sum(key in PRESENT for key in keys)
        assert target("EXISTS", *keys) == (count if is_served else TRYAGAIN), keys


def test_asking_applies_only_to_the_client_that_has_sent_it(target: Node) -> None:
    target("ASKING")
    assert target.client.another()("GET", PRESENT[0]) == target.primary_a.moved(0)
    assert target("GET", PRESENT[0]) == b"1"


def test_asking_lasts_for_exactly_one_transaction(target: Node) -> None:
    for end, reply in (("EXEC", [2, 3]), ("DISCARD", b"OK")):
        target("ASKING")
        target("MULTI")
        assert target("INCR", PRESENT[0]) == b"QUEUED"
        assert target("INCR", PRESENT[0]) == b"QUEUED"
        assert target(end) == reply
        assert target("GET", PRESENT[0]) == target.primary_a.moved(0)


def test_a_script_does_not_inherit_the_asking_of_an_earlier_command(target: Node) -> None:
    assert b"non local key" in target("EVAL", "return redis.call('GET', ARGV[1])", 0, PRESENT[0])


def test_keys_left_in_the_slot_of_another_node_are_not_listed(target: Node) -> None:
    def listed() -> list[object]:
        return [len(target("KEYS", "*")), len(target("SCAN", 0)[1]), bool(target("RANDOMKEY"))]

    target("CLUSTER", "SETSLOT", 0, "STABLE")
    assert listed() == [0, 0, False]
    assert target("CLUSTER", "COUNTKEYSINSLOT", 0) == 2, "a repair must find them"
    target("CLUSTER", "SETSLOT", 0, "IMPORTING", target.primary_a.id)
    assert listed() == [2, 2, True]
    target("CLUSTER", "SETSLOT", 0, "STABLE")
    target("CLUSTER", "DELSLOTS", 0)
    assert listed() == [2, 2, True]


def test_restore_asking_needs_no_asking(target: Node) -> None:
    target("SET", KEY_B, 1)
    payload = target("DUMP", KEY_B)
    assert target("RESTORE", KEY_A, 0, payload) == target.primary_a.moved(0)
    assert target("RESTORE-ASKING", KEY_A, 0, payload) == b"OK"


def test_a_client_stays_blocked_on_the_target_until_the_import_is_given_up(target: Node) -> None:
    waiter = target.client.another()
    waiter("ASKING")
    waiter.send("BLPOP", KEY_A, 0)
    target("CLUSTER", "SETSLOT", 1, "IMPORTING", target.primary_a.id)
    assert waiter.replies() == []
    target("CLUSTER", "SETSLOT", 0, "STABLE")
    assert waiter.replies() == [target.primary_a.moved(0)]


def test_the_target_announces_its_new_slot_once_with_a_new_epoch(target: Node) -> None:
    target.replica_b.inbox.clear()
    target("CONFIG", "SET", "ha-extensions", "none")  # ``open-slots`` tells the replicas again.
    target("CLUSTER", "SETSLOT", 0, "NODE", target.me.id)
    target.wait(CRON_MS)
    for peer in target.peers:
        [news] = peer.received(PONG)
        assert news.header.slots == SLOTS_B | SLOT_0
        assert news.header.config_epoch == NEXT_EPOCH


def test_a_further_import_takes_a_new_epoch_only_if_ours_is_not_the_largest(target: Node) -> None:
    def epoch_after_import(slot: int) -> int:
        target("CLUSTER", "SETSLOT", slot, "IMPORTING", target.primary_a.id)
        target("CLUSTER", "SETSLOT", slot, "NODE", target.me.id)
        return int(target.info("cluster_my_epoch"))

    assert epoch_after_import(0) == NEXT_EPOCH
    assert epoch_after_import(1) == NEXT_EPOCH
    target.replica_a1.gets_vote(NEXT_EPOCH + 1)  # This replica may win that epoch.
    assert epoch_after_import(2) == NEXT_EPOCH + 2


def test_a_claim_that_was_ignored_during_an_import_counts_after_it(target: Node) -> None:
    target("CONFIG", "SET", "ha-extensions", "none")  # ``open-slots`` does not ignore it.
    target.primary_c.claim(SLOT_0, NEXT_EPOCH)
    assert target("GET", KEY_A) == target.primary_a.moved(0)
    target("CLUSTER", "SETSLOT", 0, "STABLE")
    target.primary_c.ping()
    assert target("GET", KEY_A) == target.primary_c.moved(0)
