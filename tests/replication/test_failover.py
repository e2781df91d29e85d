"""FAILOVER loses no writes, and any failure leaves exactly one primary."""

import pytest

from tests.replication.helpers import READONLY, fill, syncs, trio
from tests.support.group import Group, Member


def state(member: Member) -> str:
    return member.info()["master_failover_state"]


def test_a_client_of_the_old_primary_stays_connected_to_it() -> None:
    group = Group()
    primary, _ = group.pair()
    client = primary.connect()
    client("HELLO", 3)
    # redis-py sends this by default, and would follow a notification to another server.
    refusal = client("CLIENT", "MAINT_NOTIFICATIONS", "ON")
    assert refusal == b"ERR unknown subcommand 'MAINT_NOTIFICATIONS'. Try CLIENT HELP."
    assert primary("FAILOVER") == b"OK"
    group.wait_for_links()
    assert client("SET", "a", "1") == READONLY


def test_failover_promotes_the_only_replica() -> None:
    group = Group()
    primary, replica = group.pair()
    fill(primary, 5)
    assert primary("FAILOVER") == b"OK"
    group.wait_for_links()
    assert replica.info()["role"] == "master"
    assert primary.info()["role"] == "slave"
    assert state(primary) == "no-failover"
    assert primary("SET", "a", "1") == READONLY
    assert replica("SET", "a", "1") == b"OK"
    group.wait_for_links()
    assert primary.digest() == replica.digest()
    assert syncs(primary, replica) == (1, 1)


def test_failover_promotes_the_chosen_replica() -> None:
    group = Group()
    primary, first, second = trio(group)
    assert primary("FAILOVER", "TO", second.host, second.port) == b"OK"
    group.wait(2000)
    assert second.info()["role"] == "master"
    assert first.info()["master_host"] == primary.host, (
        "it stays attached to the old primary, which is now a replica"
    )
    group.wait_for_links()
    second("SET", "a", "1")
    assert first("GET", "a") == b"1"
    assert syncs(primary, second) == (2, 2)


def test_writes_stay_paused_until_the_last_pause_ends() -> None:
    """A CLIENT PAUSE outlasts the pause of the failover, and no write is rejected meanwhile."""
    group = Group()
    primary, _ = group.pair()
    primary("CLIENT", "PAUSE", "60000", "WRITE")
    writer = primary.connect()
    writer.send("SET", "a", "1")
    assert primary("FAILOVER") == b"OK"
    group.wait(2000)
    assert primary.info()["role"] == "slave"
    late = primary.connect()
    late.send("SET", "a", "2")
    assert (writer.replies(), late.replies()) == ([], [])
    primary("CLIENT", "UNPAUSE")
    assert (writer.replies(), late.replies()) == ([READONLY], [READONLY])


def test_pause_from_before_the_failover_does_not_block_the_stream() -> None:
    group = Group()
    former, successor = group.pair()
    former("CLIENT", "PAUSE", "60000", "WRITE")
    assert former("FAILOVER") == b"OK"
    group.wait(2000)
    successor("SET", "a", "1")
    assert former("GET", "a") == b"1"
    former("CLIENT", "PAUSE", "1000", "WRITE")  # pausing a replica blocks the stream, as in Redis
    successor("SET", "a", "2")
    assert former("GET", "a") == b"1"
    former("CLIENT", "UNPAUSE")
    assert former("GET", "a") == b"2"


def test_paused_writes_are_rejected_as_readonly_after_the_failover() -> None:
    group = Group()
    primary, replica = group.pair()
    group.wire(replica, primary).held = True
    primary("SET", "a", "1")
    writer = primary.connect()
    assert primary("FAILOVER") == b"OK"
    writer.send("SET", "b", "2")
    assert writer.replies() == []
    assert primary("GET", "a") == b"1", "reads are still served"
    assert state(primary) == "waiting-for-sync"
    group.wait(3000)
    assert writer.replies() == []
    group.wire(replica, primary).held = False
    group.wait(2000)
    assert writer.replies() == [READONLY]
    assert replica("GET", "a") == b"1"
    assert replica("EXISTS", "b") == 0


def test_timeout_aborts_the_failover() -> None:
    group = Group()
    primary, replica = group.pair()
    group.wire(replica, primary).held = True
    primary("SET", "a", "1")
    assert primary("FAILOVER", "TIMEOUT", 1000) == b"OK"
    writer = primary.connect()
    writer.send("SET", "a", "2")
    group.wait(900)
    assert state(primary) == "waiting-for-sync"
    group.wait(200)
    assert state(primary) == "no-failover"
    assert primary.logged("Replica never caught up before timeout")
    assert writer.replies() == [b"OK"]
    assert primary.info()["role"] == "master"


def test_timeout_with_force_loses_unreplicated_writes() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "early", "1")
    group.wait(1000)
    wire = group.wire(replica, primary)
    wire.room = 0
    primary("SET", "late", "1")
    command = ("FAILOVER", "TO", replica.host, replica.port, "FORCE", "TIMEOUT", 500)
    assert primary(*command) == b"OK"
    group.wait(2000)
    assert replica.info()["role"] == "master"
    group.wait_for_links()
    assert replica("MGET", "early", "late") == [b"1", None]
    assert primary("MGET", "early", "late") == [b"1", None]
    assert syncs(replica) == (1, 0), "the old primary was ahead of the new one"


def test_abort_while_waiting_for_the_replica_ends_the_failover() -> None:
    group = Group()
    primary, replica = group.pair()
    group.wire(replica, primary).held = True
    primary("SET", "a", "1")
    primary("FAILOVER")
    writer = primary.connect()
    writer.send("SET", "a", "2")
    assert primary("FAILOVER", "ABORT") == b"OK"
    assert state(primary) == "no-failover"
    assert writer.replies() == [b"OK"]
    assert primary("FAILOVER", "ABORT") == b"ERR No failover in progress."


def test_abort_during_the_role_switch_ends_the_failover() -> None:
    group = Group()
    primary, replica = group.pair()
    replid = primary.position[0]
    group.refusing.add("replica")
    primary("FAILOVER")
    group.wait(3000)
    assert state(primary) == "failover-in-progress"
    writer = primary.connect()
    writer.send("SET", "a", "1")
    assert writer.replies() == [], "the node may become the primary again"
    assert primary("REPLICAOF", "NO", "ONE") == b"ERR REPLICAOF not allowed while failing over."
    assert primary.connect()("FAILOVER", "ABORT") == b"OK"
    assert state(primary) == "no-failover"
    assert primary.info()["role"] == "master"
    assert writer.replies() == [b"OK"]
    assert primary.position[0] != replid
    group.refusing.clear()
    group.wait_for_links()
    assert primary.connect()("SET", "b", "1") == b"OK"
    assert replica("GET", "b") == b"1"
    assert syncs(primary) == (1, 1)


def test_node_stays_primary_if_the_target_refuses() -> None:
    group = Group()
    primary, replica = group.pair()
    group.wait(1000)
    replica("CONFIG", "SET", "requirepass", "secret")
    replica.client = replica.connect()
    replica("AUTH", "secret")
    primary("FAILOVER")
    group.wait(2000)
    assert primary.info()["role"] == "master"
    assert state(primary) == "no-failover"
    group.wait_for_links()


def test_node_stays_primary_if_the_target_dies_while_catching_up() -> None:
    group = Group()
    primary, replica = group.pair()
    group.wire(replica, primary).held = True
    primary("SET", "a", "1")
    primary("FAILOVER", "TO", replica.host, replica.port, "TIMEOUT", 5000)
    replica.kill()
    group.wait(6000)
    assert state(primary) == "no-failover"
    assert primary("SET", "a", "2") == b"OK"


def test_failover_to_a_replica_that_is_not_online_is_rejected() -> None:
    group = Group()
    primary, replica = group.pair()
    other = group.add("other")
    primary.children.auto = False
    primary.children.room = 0
    other.follow(primary)
    assert primary("FAILOVER", "TO", other.host, other.port) == (
        b"ERR FAILOVER target replica is not online."
    )
    assert primary("FAILOVER", "TO", "10.0.0.77", 1) == (
        b"ERR FAILOVER target HOST and PORT is not a replica."
    )
    assert primary("FAILOVER", "FORCE") == (
        b"ERR FAILOVER with force option requires both a timeout and target HOST and IP."
    )
    assert replica("FAILOVER") == b"ERR FAILOVER is not valid when server is a replica."


def test_concurrent_failover_is_rejected() -> None:
    group = Group()
    primary, replica = group.pair()
    group.wire(replica, primary).held = True
    primary("SET", "a", "1")
    primary("FAILOVER")
    assert primary("FAILOVER") == b"ERR FAILOVER already in progress."
    other = group.add("other")
    other.follow(primary)
    group.wait(500)
    assert other.logged("NOMASTERLINK Can't SYNC while failing over")


def test_replication_offset_stops_advancing_during_failover() -> None:
    """PINGs, expiry and GETACK requests do not advance the offset that the target must reach."""
    group = Group()
    primary, replica = group.pair(repl_ping_replica_period=1)
    primary("SET", "a", "1", "PX", 1500)
    group.wire(replica, primary).held = True
    primary("FAILOVER")
    end = primary.replication.history.offset
    for _ in range(10):
        primary.connect().send("WAIT", 3, 100)
        group.wait(300)
    assert primary.replication.history.offset == end
    group.wire(replica, primary).held = False
    group.wait(1000)
    assert replica.info()["role"] == "master"


@pytest.mark.parametrize("cut", range(0, 300, 37))
def test_failover_can_be_reversed_by_another_failover(cut: int) -> None:
    group = Group()
    primary, first, second = trio(group)
    nodes = [primary, first, second]
    top = primary
    for turn in range(4):
        target = nodes[(turn + 1) % 3]
        wire = group.wire(target, top) if target.replication.address == (top.host, 6379) else None
        if wire is None:
            target.follow(top)
            group.wait_for_links()
            wire = group.wire(target, top)
        wire.room = cut
        top("FAILOVER", "TO", target.host, target.port)
        group.wait(300)
        wire.room = None
        group.wait_for_links()
        assert target.info()["role"] == "master"
        target("SET", f"turn{turn}", "1")
        top = target
        group.wait_for_links()
    assert len({each.digest() for each in nodes}) == 1
    assert syncs(*nodes)[0] == 2
