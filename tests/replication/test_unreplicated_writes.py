"""After writes that were not replicated, no partial resync may hide the difference in data."""

from collections.abc import Callable

import pytest

from tests.support.group import Group, Member

Trio = tuple[Group, Member, Member, Member]


def trio(**settings: str) -> Trio:
    """Return a primary and two replicas."""
    group = Group()
    primary, first = group.pair(**settings)
    second = group.add("second", **settings)
    second.follow(primary)
    group.wait_for_links()
    primary("SET", "common", "1")
    group.settle()
    return group, primary, first, second


def promote_and_compare(made: Trio) -> None:
    """Promote the first replica, attach the other nodes to it, and check that all data match."""
    group, primary, first, second = made
    first("REPLICAOF", "NO", "ONE")
    for member in (primary, second):
        member.follow(first)
    group.wait_for_links()
    first("SET", "afterwards", "1")
    group.settle()
    assert first("GET", "common") == b"1"
    assert first.digest() == second.digest() == primary.digest()


def by_a_client(first: Member) -> None:
    first("SET", "own", "1")


def by_flushing(first: Member) -> None:
    first("SELECT", "1")
    first("FLUSHDB")
    first("SELECT", "0")


def by_a_script(first: Member) -> None:
    first("EVAL", "redis.call('SET', 'own', 1) redis.call('SET', 'own', 2)", "0")


def by_its_own_expiry(first: Member) -> None:
    first("PEXPIRE", "brief", "10")
    first.group.wait(500)


def by_a_waiter(first: Member) -> None:
    first.connect().send("BLPOP", "list", "0")
    first.group.members[0]("RPUSH", "list", "a", "b")
    first.group.settle()
    assert first("LLEN", "list") == 1


def by_loading_another_file(first: Member) -> None:
    first("SAVE")
    first("SET", "own", "1")
    first.disk.remove("dump.rdb")
    assert first("DEBUG", "RELOAD") == b"OK"


def by_a_function(first: Member) -> None:
    first("FUNCTION", "LOAD", "#!lua name=own\nredis.register_function('own', function() end)")


WAYS = (
    by_a_client,
    by_flushing,
    by_a_script,
    by_its_own_expiry,
    by_a_waiter,
    by_loading_another_file,
    by_a_function,
)


@pytest.mark.parametrize("write", WAYS)
def test_local_writes_of_a_promoted_replica_reach_the_other_nodes(
    write: Callable[[Member], None],
) -> None:
    nodes = trio(replica_read_only="no")
    _, primary, first, _ = nodes
    primary("SET", "brief", "1")
    primary("SELECT", "1")
    primary("SET", "in another database", "1")
    primary("SELECT", "0")
    nodes[0].settle()
    write(first)
    promote_and_compare(nodes)


def test_promotion_without_local_writes_needs_no_full_sync() -> None:
    nodes = trio(replica_read_only="no")
    first = nodes[2]
    first("GET", "common")
    first("PFCOUNT", "none")
    promote_and_compare(nodes)
    assert first.info("stats")["sync_full"] == "0"


def test_writes_in_the_promoting_transaction_are_replicated() -> None:
    nodes = trio(replica_read_only="no")
    first = nodes[2]
    first.client.pipeline("MULTI", "SET before 1", "REPLICAOF NO ONE", "SET behind 1", "EXEC")
    promote_and_compare(nodes)
    assert nodes[1]("MGET", "before", "behind") == [b"1", b"1"]


def test_writes_between_two_role_changes_are_replicated() -> None:
    nodes = trio()
    group, primary, _, second = nodes
    primary.client.pipeline(
        "MULTI", "SET a 1", "REPLICAOF nobody 1", "SET b 1", "REPLICAOF NO ONE", "SET c 1", "EXEC"
    )
    group.wait_for_links()
    assert second("MGET", "a", "b", "c") == [b"1", b"1", b"1"]
    promote_and_compare(nodes)


def test_writes_after_the_demotion_are_discarded() -> None:
    nodes = trio()
    group, primary, first, _ = nodes
    first("REPLICAOF", "NO", "ONE")
    primary.client.pipeline("MULTI", f"REPLICAOF {first.host} {first.port}", "SET own 1", "EXEC")
    group.wait_for_links()
    assert primary("EXISTS", "own") == 0
    assert primary.digest() == first.digest()


def test_local_writes_copied_to_a_sub_replica_survive_its_promotion() -> None:
    group = Group()
    primary, first = group.pair(replica_read_only="no")
    first("SET", "own", "1")
    below = group.add("below")
    below.follow(first)
    group.wait_for_links()
    assert below("GET", "own") == b"1"
    below("REPLICAOF", "NO", "ONE")
    primary.follow(below)
    group.wait_for_links()
    assert primary.digest() == below.digest()


def test_replica_with_local_writes_converges_after_a_restart() -> None:
    group = Group()
    primary, first = group.pair(replica_read_only="no")
    first("SET", "own", "1")
    first.restart(replicaof=(primary.host, primary.port))
    group.wait_for_links()
    assert first.digest() == primary.digest()


def test_pfcount_on_a_replica_changes_only_the_cached_count() -> None:
    group = Group()
    primary, first = group.pair()
    primary("PFADD", "seen", "a", "b")
    group.settle()
    assert first("PFCOUNT", "seen") == 2
    assert first("GET", "seen") != primary("GET", "seen")
    assert primary("PFCOUNT", "seen") == 2
    group.settle()
    assert first.digest() == primary.digest()


# Primaries


def test_rdb_saved_within_a_command_has_no_replication_id() -> None:
    """An RDB file that is saved in the middle of a command records no replication ID.

    Otherwise a replica that was current before FLUSHALL could continue, keeping deleted keys.
    """
    group = Group()
    primary, replica = group.pair(save="3600 1")
    primary("SET", "a", "1")
    group.settle()
    group.refusing.add("primary")
    group.cut(replica, primary)
    primary("FLUSHALL")
    primary.kill()
    primary.boot()
    group.refusing.clear()
    group.wait_for_links()
    assert replica.digest() == primary.digest()


@pytest.mark.parametrize("words", [("RELOAD",), ("RELOAD", "NOSAVE"), ("LOADAOF",)])
def test_data_loaded_by_a_primary_reach_its_replicas(words: tuple[str, ...]) -> None:
    group = Group()
    primary, replica = group.pair(appendonly="yes" if words == ("LOADAOF",) else "no")
    primary("SET", "brief", "1", "PX", "50")
    primary("SET", "a", "1")
    primary("SAVE")
    primary("SET", "a", "2")
    group.settle()
    primary("DEBUG", "SET-ACTIVE-EXPIRE", "0")
    primary.clock.advance(100)
    replica.clock.advance(100)
    assert primary("DEBUG", *words) == b"OK"
    group.wait_for_links()
    assert replica("DBSIZE") == primary("DBSIZE")
    assert replica.digest() == primary.digest()
    syncs = int(primary.info("stats")["sync_full"])
    assert syncs == (2 if "NOSAVE" in words else 1)
