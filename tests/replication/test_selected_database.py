"""The selected database is state of a stream, so it must survive or be sent again on a new link.

Each test writes to database 3 before and after the change, so that the writes themselves give the
primary no reason to repeat the SELECT.
"""

import pytest

from tests.replication.helpers import KINDS, syncs
from tests.support.group import Group, Member


def selected_pair(group: Group, **settings: object) -> tuple[Member, Member]:
    """Return a primary and its replica, whose stream has selected database 3."""
    primary, replica = group.pair(**settings)
    primary.client.pipeline("SELECT 3", "SET a 1")
    group.wait_for_links()
    return primary, replica


def keyspace(member: Member) -> dict[str, str]:
    return {db: text.split(",")[0] for db, text in member.info("keyspace").items()}


def check_next_write(group: Group, primary: Member, *replicas: Member) -> None:
    """Write a second key to database 3, and assert that all nodes have both keys there."""
    group.wait_for_links()
    primary.client.pipeline("SELECT 3", "SET b 2")
    group.wait_for_links()
    for each in (primary, *replicas):
        assert keyspace(each) == {"db3": "keys=2"}, each.name


@pytest.mark.parametrize("settings", KINDS)
def test_a_new_replica_is_sent_a_select(settings: dict[str, str]) -> None:
    group = Group()
    primary, first = selected_pair(group, **settings)
    second = group.add("second")
    second.follow(primary)
    check_next_write(group, primary, first, second)
    # A replica that uses SYNC, or a tool, does not read the database from the snapshot.
    assert group.wire(second, primary).sent_down.count(b"SELECT\r\n$1\r\n3\r\n") == 1


def test_the_snapshot_of_a_replica_names_the_database() -> None:
    """A replica forwards the stream unchanged, so it cannot add a SELECT for its own replicas."""
    group = Group()
    primary, replica = selected_pair(group)
    below = group.add("below")
    below.follow(replica)
    check_next_write(group, primary, replica, below)


@pytest.mark.parametrize("is_linked", [True, False])
def test_a_restarted_replica_continues_in_the_same_database(is_linked: bool) -> None:
    group = Group()
    primary, replica = selected_pair(group)
    if not is_linked:
        group.refusing.add(primary.name)
        group.cut(replica, primary)
        group.refusing.clear()
    assert replica.replication.link_up is is_linked
    replica.restart(replicaof=(primary.host, primary.port))
    check_next_write(group, primary, replica)
    assert syncs(primary) == (1, 1)


def test_a_partial_resync_continues_in_the_same_database() -> None:
    group = Group()
    primary, replica = selected_pair(group)
    group.cut(replica, primary)
    check_next_write(group, primary, replica)
    assert syncs(primary) == (1, 1)


def test_a_transaction_that_a_lost_link_has_cut_leaves_no_state() -> None:
    group = Group()
    primary, replica = selected_pair(group)
    wire = group.wire(replica, primary)
    wire.room = 0
    primary.client.pipeline("MULTI", "INCR a", "SELECT 5", "SET c 1", "DEL c", "EXEC")
    wire.room = b"".join(wire.down).index(b"EXEC")
    group.settle()
    assert replica.replication.stream.session.multi is not None
    group.cut(replica, primary)
    check_next_write(group, primary, replica)
    assert replica.digest() == primary.digest()
    assert syncs(primary) == (1, 1)


def test_a_promoted_replica_selects_again() -> None:
    """Its own last SELECT is older than those that it has forwarded as a replica."""
    group = Group()
    one, other = selected_pair(group)
    other("REPLICAOF", "NO", "ONE")
    one.follow(other)
    group.wait_for_links()
    other.client.pipeline("SELECT 5", "SET c 1", "DEL c")
    one("REPLICAOF", "NO", "ONE")
    other.follow(one)
    check_next_write(group, one, other)
    assert syncs(one, other) == (1, 2)


def test_each_of_several_failovers_selects_again() -> None:
    group = Group()
    one, other = selected_pair(group)
    for leaving, index in ((one, 5), (other, 3), (one, 5)):
        leaving("FAILOVER")
        promoted = other if leaving is one else one
        promoted.client.pipeline(f"SELECT {index}", "INCR n")
        assert leaving.digest() == promoted.digest()


def test_a_replica_with_a_file_of_the_primary_continues_in_the_same_database() -> None:
    group = Group()
    primary, _ = selected_pair(group)
    primary("SAVE")
    copy = group.add("copy")
    copy.kill()
    copy.disk.restore(primary.disk.files())
    copy.settings["replicaof"] = (primary.host, primary.port)
    copy.boot()
    check_next_write(group, primary, copy)
    assert syncs(primary) == (1, 1)


def test_the_snapshot_of_a_replica_with_local_writes_names_the_database() -> None:
    group = Group()
    primary, replica = selected_pair(group, replica_read_only="no")
    replica.client.pipeline("SET own 1", "DEL own")
    below = group.add("below")
    below.follow(replica)
    check_next_write(group, primary, replica, below)


@pytest.mark.parametrize("restarts", [False, True], ids=["DEBUG RELOAD", "restart"])
def test_keys_that_a_load_skips_are_deleted_in_their_databases(restarts: bool) -> None:
    group = Group()
    primary, replica = selected_pair(group)
    primary.client.pipeline("SET b 1 PX 50", "SET c 1 PX 50", "SELECT 5", "SET a 1 PX 50")
    primary.clock.advance(100)
    primary("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    if restarts:
        primary.restart()
    else:
        primary("DEBUG", "RELOAD")
    group.wait_for_links()
    assert keyspace(replica) == {"db3": "keys=1"}
    assert syncs(primary) == ((0, 1) if restarts else (1, 0))
