"""Graceful shutdown of a primary whose replicas lag behind."""

from pyredis.node.shutdown import ShutdownOptions
from pyredis.protocol.resp import encode_command
from tests.replication.helpers import chain, trio
from tests.support import new_client
from tests.support.group import Group, Member


def lagging(group: Group, **settings: object) -> tuple[Member, Member]:
    primary, replica = group.pair(**settings)
    group.wire(replica, primary).held = True
    primary("SET", "a", "1")
    return primary, replica


def test_shutdown_without_replicas_is_immediate() -> None:
    group = Group()
    primary = group.add("primary")
    primary.client.send("SHUTDOWN", "NOSAVE")
    assert primary.engine.exit_status == 0


def test_shutdown_by_signal_waits_for_a_paused_cron_and_can_be_aborted() -> None:
    client = new_client()
    engine = client.engine
    engine.config.enable_debug_command = "yes"
    client("DEBUG", "PAUSE-CRON", 1)
    assert client("SHUTDOWN", "ABORT") == b"ERR No shutdown in progress."
    client.node.shutdown.request_by_signal(ShutdownOptions(nosave=True))
    assert engine.exit_status is None
    assert client("SHUTDOWN", "ABORT") == b"OK"
    client("DEBUG", "PAUSE-CRON", 0)
    engine.cron()
    assert engine.exit_status is None
    client("DEBUG", "PAUSE-CRON", 1)
    client.node.shutdown.request_by_signal(ShutdownOptions(nosave=True))
    client("DEBUG", "PAUSE-CRON", 0)
    engine.cron()
    assert engine.exit_status == 0


def test_shutdown_with_current_replicas_is_immediate() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1")
    primary("WAIT", 1, 0)
    group.wait(1100)
    primary.client.send("SHUTDOWN")
    assert primary.engine.exit_status == 0
    assert primary.logged("1 of 1 replicas are in sync when shutting down.")
    assert replica("GET", "a") == b"1"


def test_shutdown_waits_for_lagging_replicas() -> None:
    group = Group()
    primary, replica = lagging(group)
    primary.client.send("SHUTDOWN")
    assert primary.engine.exit_status is None
    assert primary.logged("Waiting for replicas before shutting down.")
    writer = primary.connect()
    writer.send("SET", "b", "1")
    group.wait(2000)
    assert writer.replies() == [], "writes are paused"
    assert primary.connect()("GET", "a") == b"1", "reads are still served"
    assert primary.engine.exit_status is None
    group.wire(replica, primary).held = False
    group.settle()
    assert primary.engine.exit_status == 0
    assert replica("GET", "a") == b"1"
    assert writer.replies() == []


def test_shutdown_stops_waiting_at_its_timeout() -> None:
    group = Group()
    primary, _ = lagging(group, shutdown_timeout=3)
    primary.client.send("SHUTDOWN")
    group.wait(2999)
    assert primary.engine.exit_status is None
    group.wait(1)
    assert primary.engine.exit_status == 0
    assert primary.logged("Lagging replica 10.0.0.2:6379 reported offset")


def test_shutdown_waits_for_every_replica() -> None:
    group = Group()
    primary, first, second = trio(group)
    group.wait(1100)
    group.wire(second, primary).held = True
    primary("SET", "a", "1")
    primary.client.send("SHUTDOWN")
    group.wait(3000)
    assert primary.engine.exit_status is None
    group.cut(second, primary)
    assert primary.engine.exit_status == 0, "the remaining replica has caught up"
    assert first("GET", "a") == b"1"


def test_intermediate_replica_waits_for_its_sub_replicas() -> None:
    group = Group()
    top, middle, bottom = chain(group)
    top("SET", "a", "1")
    group.wait(1100)
    group.wire(bottom, middle).held = True
    top("SET", "a", "2")
    middle.client.send("SHUTDOWN")
    group.wait(2000)
    assert middle.engine.exit_status is None
    assert middle.position == top.position, "it adds nothing of its own to the stream"
    group.wire(bottom, middle).held = False
    group.wait(1100)
    assert middle.engine.exit_status == 0
    assert bottom("GET", "a") == b"2"


def test_replica_shuts_down_immediately() -> None:
    group = Group()
    primary, replica = lagging(group)
    replica.client.send("SHUTDOWN")
    assert replica.engine.exit_status == 0
    assert primary.engine.exit_status is None


def test_shutdown_now_and_zero_timeout_do_not_wait() -> None:
    group = Group()
    primary, _ = lagging(group)
    primary.client.send("SHUTDOWN", "NOW")
    assert primary.engine.exit_status == 0
    group = Group()
    primary, _ = lagging(group, shutdown_timeout=0)
    primary.client.send("SHUTDOWN")
    assert primary.engine.exit_status == 0


def test_shutdown_can_be_aborted() -> None:
    group = Group()
    primary, _ = lagging(group)
    requester = primary.connect()
    requester.send("SHUTDOWN")
    writer = primary.connect()
    writer.send("SET", "b", "1")
    assert primary("SHUTDOWN", "ABORT") == b"OK"
    assert requester.replies() == [b"ERR Errors trying to SHUTDOWN. Check logs."]
    assert writer.replies() == [b"OK"]
    assert primary("SHUTDOWN", "ABORT") == b"ERR No shutdown in progress."
    group.wait(15_000)
    assert primary.engine.exit_status is None


def test_two_clients_can_wait_for_the_same_shutdown() -> None:
    group = Group()
    primary, replica = lagging(group)
    first, second = primary.connect(), primary.connect()
    first.send("SHUTDOWN", "NOSAVE")
    second.send("SHUTDOWN", "SAVE")
    assert primary.engine.exit_status is None
    assert primary("SHUTDOWN", "ABORT") == b"OK"
    for each in (first, second):
        assert each.replies() == [b"ERR Errors trying to SHUTDOWN. Check logs."]
    third = primary.connect()
    third.send("SHUTDOWN", "NOW")
    assert primary.engine.exit_status == 0
    assert replica.engine.exit_status is None


def test_failed_save_aborts_the_shutdown() -> None:
    group = Group()
    primary, replica = lagging(group)
    primary.disk.faults["write"] = 28
    requester = primary.connect()
    requester.send("SHUTDOWN", "SAVE")
    group.wire(replica, primary).held = False
    group.settle()
    assert primary.engine.exit_status is None
    assert requester.replies() == [b"ERR Errors trying to SHUTDOWN. Check logs."]
    assert primary.logged("Errors trying to shut down, so the server keeps running.")
    assert primary("SET", "b", "1") == b"OK", "writes are accepted again"
    primary.client.send("SHUTDOWN", "SAVE", "FORCE")
    group.wait(1100)
    assert primary.engine.exit_status == 0


def test_shutdown_cannot_wait_in_a_transaction() -> None:
    group = Group()
    primary, _ = lagging(group)
    primary("MULTI")
    assert primary("SHUTDOWN", "NOSAVE") != b"QUEUED"
    primary("DISCARD")
    assert primary.engine.exit_status is None


def test_final_save_holds_the_data_at_exit() -> None:
    group = Group()
    primary, replica = lagging(group)
    primary.client.send("SHUTDOWN", "SAVE")
    group.wire(replica, primary).held = False
    group.settle()
    assert primary.engine.exit_status == 0
    primary.kill()
    primary.boot()
    assert primary("GET", "a") == b"1"
    group.wait_for_links()
    assert primary.replication.primary.partial_syncs == 1


def test_acknowledgements_do_not_extend_the_shutdown_timeout() -> None:
    group = Group()
    primary, first, second = trio(group)
    primary("CONFIG", "SET", "shutdown-timeout", 4)
    group.wait(1100)
    group.wire(second, primary).held = True
    primary("SET", "a", "1")
    primary.client.send("SHUTDOWN", "NOSAVE")
    group.wait(3800)
    assert primary.engine.exit_status is None
    group.wait(300)
    assert primary.engine.exit_status == 0
    assert primary.log.count("User requested shutdown...") == 1
    assert first("GET", "a") == b"1"


def test_writes_after_the_final_snapshot_are_not_accepted() -> None:
    group = Group()
    primary = group.add("primary", save="3600 1")
    other = primary.connect()
    engine = primary.engine
    engine.begin_batch()
    ask, write = encode_command([b"SHUTDOWN"]), encode_command([b"INCR", b"a"])
    engine.feed(primary.client.session, write + ask + write)
    engine.feed(other.session, write)
    engine.end_batch()
    assert engine.exit_status == 0
    assert b"".join(primary.client.session.out) == b":1\r\n"
    assert other.session.out == []


def test_a_second_request_changes_nothing() -> None:
    group = Group()
    primary, _ = lagging(group, shutdown_timeout=3)
    primary.client.send("SHUTDOWN")
    group.wait(2000)
    assert not primary.node.shutdown.request(ShutdownOptions(now=True))
    assert primary.engine.exit_status is None
    group.wait(1100)
    assert primary.engine.exit_status == 0


def test_shutdown_failover_is_refused_without_a_cluster() -> None:
    primary, _ = Group().pair()
    reply = primary("SHUTDOWN", "FAILOVER")
    assert reply == b"ERR SHUTDOWN FAILOVER is only supported in cluster mode."
    assert primary.engine.exit_status is None


def test_an_aborted_shutdown_leaves_other_blocked_clients_waiting() -> None:
    primary, _ = lagging(Group())
    consumer = primary.connect()
    consumer.send("BLPOP", "queue", 0)
    primary.connect().send("SHUTDOWN")
    primary("SHUTDOWN", "ABORT")
    assert consumer.replies() == []
