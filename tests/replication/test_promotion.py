"""Promotions and restarts: which nodes can resync partially, and which need a full sync."""

import random

from tests.replication.helpers import (
    fill,
    syncs,
    trio,
)
from tests.support.group import Group

# Promotion


def test_other_replicas_resync_partially_with_the_promoted_node() -> None:
    group = Group()
    primary, first, second = trio(group)
    replid, offset = primary.position
    primary.kill()
    first("REPLICAOF", "NO", "ONE")
    info = first.info()
    assert info["role"] == "master"
    assert info["master_replid"] != replid
    assert (info["master_replid2"], info["second_repl_offset"]) == (replid, str(offset + 1))
    second.follow(first)
    first("SET", "a", "1")
    group.wait_for_links()
    assert second("GET", "a") == b"1"
    assert second.digest() == first.digest()
    assert syncs(first) == (0, 1)
    assert second.info()["master_replid2"] == replid


def test_old_primary_rejoins_as_a_replica() -> None:
    group = Group()
    primary, first, second = trio(group)
    first("REPLICAOF", "NO", "ONE")
    first("SET", "a", "1")
    second.follow(first)
    primary.follow(first)
    group.wait_for_links()
    assert primary("GET", "a") == b"1"
    assert primary.digest() == second.digest() == first.digest()
    assert syncs(primary, first, second) == (2, 2)


def test_pause_on_a_replica_also_blocks_the_stream_from_its_primary() -> None:
    group = Group()
    primary, replica = group.pair()
    other = replica.connect()
    replica("CLIENT", "PAUSE", 100_000, "WRITE")
    offset = replica.replication.history.offset
    for value in ("1", "2"):
        primary("SET", "a", value)
        group.settle()
    assert other("GET", "a") is None
    assert replica.replication.history.offset == offset
    sent = primary.replication.history.offset
    assert b"slave_read_repl_offset:%d" % sent in other("INFO", "replication")
    other("CLIENT", "UNPAUSE")
    assert other("GET", "a") == b"2"
    assert replica.replication.history.offset == sent
    primary("SET", "a", "3")
    group.settle()
    assert other("GET", "a") == b"3"


def test_unreplicated_writes_of_the_old_primary_are_discarded() -> None:
    group = Group()
    primary, first, _ = trio(group)
    first("REPLICAOF", "NO", "ONE")
    primary("SET", "lost", "1")
    primary.follow(first)
    group.wait_for_links()
    assert primary("EXISTS", "lost") == 0
    assert primary.digest() == first.digest()
    assert syncs(first) == (1, 0)


def test_replica_ahead_of_the_promoted_node_needs_a_full_sync() -> None:
    group = Group()
    primary, first, second = trio(group)
    group.wire(first, primary).held = True
    primary("SET", "only the second", "1")
    primary.kill()
    first("REPLICAOF", "NO", "ONE")
    second.follow(first)
    group.wait_for_links()
    assert second("EXISTS", "only the second") == 0
    assert second.digest() == first.digest()
    assert syncs(first) == (1, 0)


def test_replica_behind_the_promoted_node_catches_up() -> None:
    group = Group()
    primary, first, second = trio(group)
    group.wire(second, primary).held = True
    primary("SET", "the second lacks", "1")
    primary.kill()
    first("REPLICAOF", "NO", "ONE")
    second.follow(first)
    group.wait_for_links()
    assert second("GET", "the second lacks") == b"1"
    assert syncs(first) == (0, 1)


def test_two_consecutive_promotions_leave_no_common_history() -> None:
    group = Group()
    primary, first, second = trio(group)
    primary.kill()
    for _ in range(2):
        first("REPLICAOF", "NO", "ONE")
        first("SET", "a", "1")
        if first.replication.address is None:
            first("REPLICAOF", "10.0.0.99", "1")
    first("REPLICAOF", "NO", "ONE")
    second.follow(first)
    group.wait_for_links()
    assert syncs(first) == (1, 0)
    assert second.digest() == first.digest()


def test_repeated_replicaof_no_one_changes_nothing() -> None:
    group = Group()
    primary, _ = group.pair()
    before = primary.position
    assert primary("REPLICAOF", "NO", "ONE") == b"OK"
    assert primary.position == before


def test_replicaof_the_current_primary_changes_nothing() -> None:
    group = Group()
    primary, replica = group.pair()
    wire = group.wire(replica, primary)
    assert replica.follow(primary) == b"OK Already connected to specified master"
    assert group.wire(replica, primary) is wire


def test_replicaof_switches_to_another_primary_immediately() -> None:
    group = Group()
    primary, replica = group.pair()
    other = group.add("other")
    other("SET", "from", "other")
    replica.follow(other)
    group.wait_for_links()
    assert replica("GET", "from") == b"other"
    assert primary.info()["connected_slaves"] == "0"


def test_topology_changes_need_no_full_sync() -> None:
    """Five nodes need four full syncs in total, however the topology changes afterwards."""
    group = Group()
    nodes = [group.add(f"node{number}") for number in range(5)]
    top = nodes[0]
    for each in nodes[1:]:
        each.follow(top)
    group.wait_for_links()
    rng = random.Random(7)
    for turn in range(12):
        order = rng.sample(nodes, 5)
        for each in order:
            if each is order[0]:
                each("REPLICAOF", "NO", "ONE")
        for at, each in enumerate(order[1:], 1):
            each.follow(order[rng.randrange(at)])
        group.wait_for_links(60_000)
        order[0]("INCR", "turns")
        for _ in range(5):
            order[0]("SET", f"k{turn}", rng.random())
        if rng.random() < 0.5 and group.wires:
            wire = rng.choice(group.wires)
            group.cut(wire.opener, wire.server)
        group.wait_for_links(60_000)
        assert len({each.digest() for each in nodes}) == 1
        assert len({each.position for each in nodes}) == 1
    assert syncs(*nodes)[0] == 4


# Restarts


def test_replica_resyncs_partially_after_a_restart() -> None:
    group = Group()
    primary, replica = group.pair()
    fill(primary)
    primary("SELECT", 3)
    primary("SET", "a", "1")
    replica.restart(replicaof=(primary.host, primary.port))
    primary("SET", "a", "2")
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    assert syncs(primary) == (1, 1)


def test_restarted_primary_accepts_a_partial_resync() -> None:
    group = Group()
    primary, replica = group.pair()
    fill(primary)
    replid, offset = primary.position
    primary.restart()
    info = primary.info()
    assert (info["master_replid2"], info["second_repl_offset"]) == (replid, str(offset + 1))
    assert int(info["master_repl_offset"]) == offset
    primary("SET", "a", "1")
    group.wait_for_links()
    assert replica("GET", "a") == b"1"
    assert replica.digest() == primary.digest()
    assert syncs(primary) == (0, 1)


def test_keys_that_expired_during_a_restart_are_deleted_on_replicas() -> None:
    group = Group()
    primary, replica = group.pair()
    for number in range(20):
        primary("SET", f"k{number}", "v", "PX", 3000)
        primary("SET", f"keep{number}", "v")
    primary.batch(lambda: primary.node.persist_before_exit(save=True))
    primary.kill()
    group.wait(5000)
    primary.boot()
    group.wait_for_links()
    assert primary("DBSIZE") == replica("DBSIZE") == 20
    assert replica.digest() == primary.digest()
    assert syncs(primary) == (0, 1)


def test_expired_keys_overflowing_the_backlog_force_a_full_sync() -> None:
    group = Group()
    primary, replica = group.pair(repl_backlog_size="16kb")
    for number in range(1200):
        primary("SET", f"k{number}", "v", "PX", 60_000)
    group.wait_for_links()
    primary.batch(lambda: primary.node.persist_before_exit(save=True))
    primary.kill()
    group.wait(60_000)
    primary.boot()
    group.wait_for_links()
    assert primary("DBSIZE") == replica("DBSIZE") == 0
    assert syncs(primary) == (1, 0)


def test_rdb_without_a_replication_id_starts_a_new_history() -> None:
    group = Group()
    primary = group.add("primary")
    fill(primary)
    primary.restart()
    info = primary.info()
    assert (info["master_replid2"], info["repl_backlog_active"]) == ("0" * 40, "0")


def test_replica_restarted_as_a_primary_keeps_its_history() -> None:
    group = Group()
    primary, replica = group.pair()
    fill(primary)
    replid, offset = replica.position
    replica.restart()
    assert replica.info()["role"] == "master"
    assert (replica.replication.history.replid2, replica.replication.history.second_offset) == (
        replid,
        offset + 1,
    )
    primary.follow(replica)
    group.wait_for_links()
    assert syncs(replica) == (0, 1)
