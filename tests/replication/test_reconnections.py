"""What a replica must forget, and what it must keep, for its next link, full sync or role."""

from collections.abc import Callable

import pytest

from pyredis.base.interfaces.machine import Connect, Connected, Lost, Received, Send, Tick
from pyredis.replication.outcomes import Outcome, SnapshotData, Stream
from pyredis.replication.replica import Replica, State
from tests.replication.helpers import (
    INSIDE_SNAPSHOT_BYTES,
    StubServer,
    jump,
    offset_of,
    online_peer,
    syncs,
)
from tests.support.group import Group, Member

SECOND_MS = 1000
PRIMARY = ("10.0.0.1", 6379)
GREETING = b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n"
CONVERSATIONS = {
    "full": GREETING + b"+FULLRESYNC " + b"a" * 40 + b" 7\r\n$4\r\nfilestream",
    "partial": GREETING + b"+CONTINUE\r\nstream",
    "legacy": GREETING + b"-ERR unknown command\r\n$4\r\nfilestream",
}
ENDINGS: dict[str, Callable[[Replica], object]] = {
    "dropped": lambda replica: replica.drop(0, "a reason"),
    "suspended": lambda replica: replica.suspend(0, "a reason"),
    "promoted": lambda replica: replica.unfollow(),
    "redirected": lambda replica: None,
}

# The state machine


def link_in(outcomes: list[Outcome]) -> int:
    (link,) = (each.link for each in outcomes if isinstance(each, Connect))
    return link


def converse(replica: Replica, link: int, data: bytes, now_ms: int = 0) -> list[bytes]:
    """Play the primary on a new link. Return what the replica sends and accepts in one second."""
    outcomes = replica.step(now_ms, Connected(link))
    outcomes += replica.step(now_ms, Received(link - 1, b"late bytes of the previous link"))
    outcomes += replica.step(now_ms, Lost(link - 1, "reset"))
    outcomes += replica.step(now_ms, Received(link, data))
    if replica.state is State.LOADING:
        outcomes += replica.loaded(now_ms, ok=True)
    outcomes += replica.step(now_ms + SECOND_MS, Tick())
    return [each.data for each in outcomes if isinstance(each, Send | SnapshotData | Stream)]


def first_conversation(data: bytes) -> list[bytes]:
    replica = Replica(StubServer())
    found = converse(replica, link_in(replica.follow(0, *PRIMARY)), data)
    assert b"stream" in found
    return found


@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize("second", ["full", "partial"])
def test_a_link_behaves_like_the_first_wherever_the_last_one_ended(
    second: str, ending: str
) -> None:
    expected = first_conversation(CONVERSATIONS[second])
    for data in CONVERSATIONS.values():
        for size in range(len(data), 0, -7):
            replica = Replica(StubServer())
            link = link_in(replica.follow(0, *PRIMARY))
            replica.step(0, Connected(link))
            replica.step(0, Received(link, data[:size]))
            ENDINGS[ending](replica)
            link = link_in(replica.follow(0, *PRIMARY))
            assert converse(replica, link, CONVERSATIONS[second]) == expected, data[:size]


@pytest.mark.parametrize("kind", ["full", "partial"])
def test_the_order_to_take_over_is_not_repeated_on_the_next_link(kind: str) -> None:
    data = CONVERSATIONS[kind]
    replica = Replica(StubServer())
    link = link_in(replica.follow(0, *PRIMARY, failover=True))
    converse(replica, link, data)
    replica.step(SECOND_MS, Lost(link, "reset"))
    link = link_in(replica.step(SECOND_MS, Tick()))
    assert converse(replica, link, data, SECOND_MS) == first_conversation(data)


# Whole servers


def force_full_sync(group: Group, primary: Member, replica: Member) -> None:
    primary("DEBUG", "CHANGE-REPL-ID")
    group.cut(replica, primary)


def test_the_down_time_is_that_of_the_present_outage() -> None:
    group = Group()
    primary, replica = group.pair()
    for seconds, total in ((5, 5), (2, 8), (1, 10)):  # each reconnection adds a second
        group.refusing.add("primary")
        group.cut(replica, primary)
        jump(replica, seconds * SECOND_MS)
        fields = replica.info()
        assert fields["master_link_down_since_seconds"] == str(seconds)
        assert fields["total_disconnect_time_sec"] == str(total)
        group.refusing.clear()
        jump(replica, SECOND_MS)


def test_a_promotion_forgets_since_when_the_link_was_down() -> None:
    primary, replica = Group().pair()
    primary.kill()
    replica("REPLICAOF", "NO", "ONE")
    replica.follow(primary)
    assert replica.info()["master_link_down_since_seconds"] == "-1"


def test_a_promotion_disconnects_every_replica_of_the_promoted_server() -> None:
    _, replica = Group().pair()
    peers = [online_peer(replica, port) for port in (1, 2)]
    replica("REPLICAOF", "NO", "ONE")
    assert [peer.closed for peer in peers] == [True, True]


def test_a_server_that_refuses_stale_reads_serves_after_each_sync_and_its_promotion() -> None:
    group = Group()
    primary, replica = group.pair(replica_serve_stale_data="no")
    assert replica("GET", "a") is None
    replica("CONFIG", "SET", "key-load-delay", 50_000)
    replica("CONFIG", "SET", "loading-process-events-interval-bytes", 1024)
    primary("MSET", "short", 1, "long", bytes(2000))
    primary("CONFIG", "SET", "rdbcompression", "no")
    force_full_sync(group, primary, replica)
    assert replica.info("persistence")["loading"] == "1"
    group.wait_for_links()
    assert replica("GET", "a") is None
    primary.kill()
    assert replica("GET", "a").startswith(b"MASTERDOWN")
    replica("REPLICAOF", "NO", "ONE")
    assert replica("GET", "a") is None


def test_a_full_sync_that_has_removed_local_writes_allows_partial_resyncs_again() -> None:
    group = Group()
    primary, replica = group.pair(replica_read_only="no")
    replica("SET", "own", 1)
    replica("CONFIG", "SET", "replica-read-only", "yes")
    for expected in ((2, 0), (2, 1)):
        group.cut(replica, primary)
        group.wait_for_links()
        assert syncs(primary) == expected


def test_a_local_write_during_the_transfer_is_gone_and_forgotten_afterwards() -> None:
    group = Group()
    primary, replica = group.pair(replica_read_only="no")
    group.room = INSIDE_SNAPSHOT_BYTES
    force_full_sync(group, primary, replica)
    replica("SET", "own", 1)
    group.room = group.wire(replica, primary).room = None
    group.wait_for_links()
    assert replica("GET", "own") is None
    replica("REPLICAOF", "NO", "ONE")
    primary.follow(replica)
    assert syncs(replica) == (0, 1)


def test_a_writable_replica_keeps_its_own_keys_across_a_reconnection() -> None:
    group = Group()
    primary, replica = group.pair(replica_read_only="no")
    replica("SET", "own", 1)
    group.cut(replica, primary)
    group.wait_for_links()
    assert replica("GET", "own") == b"1"


def test_a_local_write_is_not_forgotten_when_the_stream_continues() -> None:
    group = Group()
    primary, replica = group.pair(replica_read_only="no")
    replica("SET", "own", 1)
    primary("SET", "theirs", 1)
    replica("REPLICAOF", "10.9.9.9", 6379)
    replica("REPLICAOF", "NO", "ONE")
    primary.follow(replica)
    group.wait_for_links()
    assert primary("GET", "own") == b"1"


def test_the_synced_offset_of_an_earlier_primary_confirms_nothing_to_the_next() -> None:
    group = Group()
    first, replica = group.pair(appendonly="yes", appendfsync="always")
    first("SET", "a", bytes(1000))
    replica("CONFIG", "SET", "appendfsync", "no")
    second = group.add("second")
    replica.follow(second)
    group.wait(300)
    assert second.client.pipeline("SET a 1", "WAIT 1 0", "WAITAOF 0 0 0") == [b"OK", 1, [0, 0]]
    replica("CONFIG", "SET", "appendfsync", "always")
    assert second("WAITAOF", 0, 1, 0) == [0, 1]


def test_on_empty_db_uses_a_file_as_soon_as_any_database_has_a_key() -> None:
    group = Group()
    primary, replica = group.pair(repl_diskless_load="on-empty-db")
    assert not replica.disk.exists("dump.rdb")
    primary.client.pipeline("SELECT 3", "SET a 1")
    force_full_sync(group, primary, replica)
    assert replica.disk.exists("dump.rdb")


@pytest.mark.parametrize("mode", ["disabled", "flushdb", "swapdb"])
def test_only_swapdb_serves_an_older_state_while_it_parses_the_newer(mode: str) -> None:
    group = Group()
    primary, replica = group.pair(repl_diskless_load=mode, repl_backlog_size="16kb")
    group.wire(replica, primary).held = True
    primary("SET", "a", bytes(40_000))
    group.room = INSIDE_SNAPSHOT_BYTES
    group.cut(replica, primary)
    fields = replica.info("persistence")
    assert (fields["async_loading"] == "1") is (mode == "swapdb")
    assert (fields["loading"] == "1") is (mode == "flushdb")
    assert replica("SAVE").startswith(b"LOADING") is (mode != "disabled")
    primary.kill()
    assert replica("SAVE") == b"OK"


def test_each_pause_of_a_replica_applies_its_postponed_commands_once() -> None:
    primary, replica = Group().pair()
    for count in (2, 4):
        replica("CLIENT", "PAUSE", SECOND_MS, "WRITE")
        before = offset_of(replica)
        primary("INCR", "n")
        primary("INCR", "n")
        assert offset_of(replica) == before
        assert replica.info()["slave_read_repl_offset"] == str(offset_of(primary))
        replica("CLIENT", "UNPAUSE")
        assert replica("GET", "n") == b"%d" % count
        assert offset_of(replica) == offset_of(primary)


def test_the_offset_counts_whole_commands_and_the_read_offset_every_byte() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("INCR", "n")
    start = offset_of(primary)
    wire = group.wire(replica, primary)
    wire.room = 0
    primary.client.pipeline("INCR n", "INCR n", "INCR n")
    size = (offset_of(primary) - start) // 3
    for read in range(8, 3 * size, 8):
        wire.room = 8
        group.settle()
        fields = replica.info()
        assert int(fields["slave_read_repl_offset"]) == start + read
        assert int(fields["slave_repl_offset"]) == start + read // size * size


def test_a_forced_failover_ends_although_it_needs_a_full_sync() -> None:
    group = Group()
    primary, replica = group.pair()
    group.wire(replica, primary).held = True
    primary("SET", "a", 1)
    primary("FAILOVER", "TO", replica.host, replica.port, "TIMEOUT", 100, "FORCE")
    group.wait(300)
    assert syncs(replica) == (1, 0)
    assert primary.info()["master_failover_state"] == "no-failover"


def test_both_sides_count_the_traffic_of_all_links_since_resetstat() -> None:
    group = Group()
    primary, replica = group.pair()
    for member in (primary, replica):
        member("CONFIG", "RESETSTAT")
    primary("INCR", "n")
    group.refusing.add("primary")
    group.cut(replica, primary)
    primary("INCR", "n")
    group.refusing.clear()
    jump(replica, SECOND_MS)
    primary("INCR", "n")
    assert primary.info("stats")["total_net_repl_output_bytes"] == str(offset_of(primary))
    assert replica.info("stats")["total_net_repl_input_bytes"] == str(offset_of(primary))


def test_a_restarted_replica_can_serve_a_partial_resync_before_it_has_had_a_link() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", 1)
    group.refusing.add("primary")
    replica.restart(replicaof=(primary.host, primary.port))
    assert replica.info()["master_replid2"] == "0" * 40
    replica("REPLICAOF", "NO", "ONE")
    primary.follow(replica)
    assert syncs(replica) == (0, 1)


def test_a_replica_that_was_started_empty_resumes_after_its_first_full_sync() -> None:
    group = Group()
    primary = group.add("primary")
    replica = group.add("replica", replicaof=(primary.host, primary.port))
    group.wait_for_links()
    group.cut(replica, primary)
    assert syncs(primary) == (1, 1)


def test_a_pause_of_a_replica_still_holds_the_stream_after_a_reconnection() -> None:
    group = Group()
    primary, replica = group.pair()
    replica("CLIENT", "PAUSE", SECOND_MS, "WRITE")
    group.cut(replica, primary)
    primary("SET", "a", 1)
    assert replica("GET", "a") is None
