"""The periods, timeouts and offsets at which a primary acts, each from both sides.

The test plays the replicas. Redis compares most of these times in whole seconds.
"""

import pytest

from pyredis.node.shutdown import ShutdownOptions
from pyredis.protocol.resp import encode_command
from tests.replication.helpers import (
    DISK,
    KINDS,
    acknowledge,
    jump,
    offset_of,
    online_peer,
    request_sync,
)
from tests.support.group import Group, Member

SECOND_MS = 1000
DAY_MS = 86_400_000
# The defaults of Redis.
PING_PERIOD_MS = 10_000
TIMEOUT_MS = 60_000
MAX_LAG_MS = 10_000
BACKLOG_TTL_MS = 3_600_000
SYNC_DELAY_MS = 5000
PING = encode_command([b"PING"])


def old_primary(**settings: object) -> Member:
    """Return a primary that has run for a day, so that a timer shows if it is not restarted."""
    primary = Group().add("primary", **settings)
    jump(primary, DAY_MS)
    return primary


def accepts_writes(primary: Member) -> bool:
    reply = primary("SET", "a", 1)
    assert reply in (b"OK", b"NOREPLICAS Not enough good replicas to write.")
    return bool(reply == b"OK")


# Signs of life


def test_all_replicas_are_pinged_every_ten_seconds() -> None:
    primary = old_primary()
    peers = [online_peer(primary, port) for port in (1, 2)]
    for _ in range(2):
        jump(primary, PING_PERIOD_MS - SECOND_MS)
        assert [peer.raw() for peer in peers] == [b"", b""]
        jump(primary, SECOND_MS)
        assert [peer.raw() for peer in peers] == [PING, PING]


@pytest.mark.parametrize("command", ["PING", "BGREWRITEAOF"], ids=["own child", "other child"])
def test_replicas_that_wait_for_a_file_get_a_newline_every_second(command: str) -> None:
    primary = old_primary(**DISK)
    primary.children.auto = False
    primary(command)
    peers = [request_sync(primary, port) for port in (1, 2)]
    for peer in peers:
        peer.raw()
    jump(primary, SECOND_MS - 1)
    assert [peer.raw() for peer in peers] == [b"", b""]
    jump(primary, 1)
    assert [peer.raw() for peer in peers] == [b"\n", b"\n"]


def test_each_replica_times_out_a_minute_after_its_own_last_acknowledgement() -> None:
    primary = old_primary()
    peers = [online_peer(primary, port) for port in (1, 2, 3)]
    jump(primary, SECOND_MS)
    acknowledge(peers[0])
    jump(primary, TIMEOUT_MS - SECOND_MS)
    assert [peer.closed for peer in peers] == [False, False, False]
    jump(primary, SECOND_MS)
    assert [peer.closed for peer in peers] == [False, True, True]
    jump(primary, SECOND_MS)
    assert peers[0].closed


@pytest.mark.parametrize("settings", KINDS)
def test_the_time_that_a_snapshot_takes_is_not_the_silence_of_its_replica(
    settings: dict[str, str],
) -> None:
    primary = old_primary(**settings)
    primary.children.auto = False
    peer = request_sync(primary, 1)
    jump(primary, 2 * TIMEOUT_MS)
    primary.children.finish()
    jump(primary, 0)
    jump(primary, TIMEOUT_MS)
    assert not peer.closed
    jump(primary, SECOND_MS)
    assert peer.closed


@pytest.mark.parametrize("waiting", ["failover", "shutdown"])
def test_no_ping_moves_the_offset_that_the_primary_waits_for(waiting: str) -> None:
    primary = old_primary(shutdown_timeout=TIMEOUT_MS // 1000)
    online_peer(primary, 1)
    primary("SET", "a", 1)
    if waiting == "failover":
        primary("FAILOVER", "TIMEOUT", TIMEOUT_MS)
    else:
        assert not primary.node.shutdown.request(ShutdownOptions())
        jump(primary, 0)  # sends GETACK
    before = offset_of(primary)
    jump(primary, PING_PERIOD_MS)
    assert offset_of(primary) == before


# min-replicas-to-write


def test_writes_need_exactly_the_configured_number_of_online_replicas() -> None:
    primary = old_primary(min_replicas_to_write=2, **DISK)
    first = online_peer(primary, 1)
    request_sync(primary, 2)
    assert not accepts_writes(primary)
    jump(primary, 0)  # the second replica gets its file
    assert accepts_writes(primary)
    primary("CLIENT", "KILL", "ID", first.session.id)
    assert not accepts_writes(primary)


def test_a_replica_is_good_up_to_a_lag_of_ten_seconds() -> None:
    primary = old_primary(min_replicas_to_write=1)
    peer = online_peer(primary, 1)
    for _ in range(2):
        jump(primary, MAX_LAG_MS)
        assert accepts_writes(primary)
        jump(primary, SECOND_MS)
        assert not accepts_writes(primary)
        acknowledge(peer)
        assert accepts_writes(primary)


@pytest.mark.parametrize("setting", ["min-replicas-to-write", "min-replicas-max-lag"])
def test_a_zero_in_either_setting_allows_writes_at_once(setting: str) -> None:
    primary = old_primary(min_replicas_to_write=1)
    primary("CONFIG", "SET", setting, 0)
    assert accepts_writes(primary)
    primary("CONFIG", "SET", setting, 1)
    assert not accepts_writes(primary)


def test_a_partial_resync_makes_a_replica_good_at_once() -> None:
    primary = old_primary(min_replicas_to_write=1)
    online_peer(primary, 1)
    primary("CLIENT", "KILL", "TYPE", "replica")
    peer = primary.connect()
    peer("REPLCONF", "listening-port", 1)
    jump(primary, 2 * MAX_LAG_MS)
    peer.send("PSYNC", primary.info()["master_replid"], offset_of(primary) + 1)
    assert accepts_writes(primary)


# The backlog


def test_the_backlog_is_kept_for_an_hour_after_the_last_replica_has_left() -> None:
    primary = old_primary()
    for _ in range(2):
        online_peer(primary, 1)
        jump(primary, TIMEOUT_MS)
        primary("CLIENT", "KILL", "TYPE", "replica")
        jump(primary, BACKLOG_TTL_MS)
        assert primary.info()["repl_backlog_active"] == "1"
        jump(primary, SECOND_MS)
        assert primary.info()["repl_backlog_active"] == "0"


def test_a_promoted_replica_keeps_its_backlog_for_an_hour_after_the_promotion() -> None:
    group = Group()
    primary, replica = group.pair()
    primary.kill()
    jump(replica, DAY_MS)
    replica("REPLICAOF", "NO", "ONE")
    jump(replica, BACKLOG_TTL_MS)
    assert replica.info()["repl_backlog_active"] == "1"
    jump(replica, SECOND_MS)
    assert replica.info()["repl_backlog_active"] == "0"


@pytest.mark.parametrize(
    ("field", "distance", "reply"),
    [
        ("repl_backlog_first_byte_offset", -1, b"+FULLRESYNC"),
        ("repl_backlog_first_byte_offset", 0, b"+CONTINUE"),
        ("master_repl_offset", 1, b"+CONTINUE"),
        ("master_repl_offset", 2, b"+FULLRESYNC"),
    ],
)
def test_psync_continues_exactly_within_the_backlog(
    field: str, distance: int, reply: bytes
) -> None:
    primary = old_primary(repl_backlog_size="16kb")
    online_peer(primary, 1)
    for _ in range(5):
        primary("SET", "a", bytes(5000))
    fields = primary.info()
    peer = primary.connect()
    peer.send("PSYNC", fields["master_replid"], int(fields[field]) + distance)
    assert peer.raw().startswith(reply)


# Snapshots


def test_the_delay_of_a_diskless_sync_counts_from_the_first_waiting_replica() -> None:
    primary = old_primary(repl_diskless_sync_delay=5)
    for ports in ((1, 2), (3, 4)):
        first = request_sync(primary, ports[0])
        jump(primary, SYNC_DELAY_MS - SECOND_MS)
        second = request_sync(primary, ports[1])
        assert b"+FULLRESYNC" not in first.raw() + second.raw()
        jump(primary, SECOND_MS)
        assert b"+FULLRESYNC" in first.raw()
        assert b"+FULLRESYNC" in second.raw()


def test_exactly_max_replicas_end_the_delay() -> None:
    primary = old_primary(repl_diskless_sync_delay=5, repl_diskless_sync_max_replicas=2)
    for port, has_begun in ((1, False), (2, True)):
        peer = request_sync(primary, port)
        jump(primary, SECOND_MS)
        assert (b"+FULLRESYNC" in peer.raw()) is has_begun


# Acknowledged offsets


@pytest.mark.parametrize(("command", "reply"), [("WAIT 1 0", 1), ("WAITAOF 0 1 0", [0, 1])])
def test_each_waiting_client_needs_the_last_byte_of_its_own_write(
    command: str, reply: object
) -> None:
    primary = old_primary()
    peer = online_peer(primary, 1)
    clients = [primary.connect(), primary.connect()]
    ends = []
    for client in clients:
        client("INCR", "n")
        ends.append(offset_of(primary))
        client.send(*command.split())
    for client, end in zip(clients, ends, strict=True):
        peer.send("REPLCONF", "ACK", end - 1, "FACK", end - 1)
        assert [each.replies() for each in clients] == [[], []]
        peer.send("REPLCONF", "ACK", end, "FACK", end)
        assert client.replies() == [reply]


def test_an_older_acknowledgement_takes_nothing_back() -> None:
    primary = old_primary()
    peer = online_peer(primary, 1)
    primary("SET", "a", 1)
    acknowledge(peer)
    acknowledge(peer, missing=1)
    assert primary.client.pipeline("WAIT 0 0", "WAITAOF 0 0 0") == [1, [0, 1]]


def test_wait_covers_the_pop_of_a_client_that_was_blocked() -> None:
    primary = old_primary()
    peer = online_peer(primary, 1)
    consumer = primary.connect()
    consumer.send("BLPOP", "queue", 0)
    primary("RPUSH", "queue", "job")
    assert consumer.replies() == [[b"queue", b"job"]]
    acknowledge(peer, missing=1)
    assert consumer("WAIT", 0, 0) == 0
    acknowledge(peer)
    assert consumer("WAIT", 0, 0) == 1


def test_wait_counts_a_replica_once_although_its_old_connection_is_open() -> None:
    primary = old_primary()
    for port in (1, 2, 2):
        online_peer(primary, port)
    assert primary("WAIT", 0, 0) == 2


@pytest.mark.parametrize(("target", "port"), [("", "2"), ("TO 127.0.0.1 3", "3")])
def test_failover_waits_for_the_last_byte_on_a_suitable_replica(target: str, port: str) -> None:
    primary = old_primary()
    peers = [online_peer(primary, each) for each in (1, 2, 3)]
    primary("SET", "a", 1)
    primary("FAILOVER", *target.split())
    for peer in peers:
        acknowledge(peer, missing=1)
    assert primary.info()["master_failover_state"] == "waiting-for-sync"
    for peer in peers[1:]:
        acknowledge(peer)
    assert primary.info()["master_port"] == port


@pytest.mark.parametrize(
    ("options", "state"), [("", "no-failover"), ("FORCE", "failover-in-progress")]
)
def test_a_second_failover_has_its_own_timeout_and_options(options: str, state: str) -> None:
    primary = old_primary()
    online_peer(primary, 1)
    primary("SET", "a", 1)
    primary("FAILOVER", "TO", "127.0.0.1", 1, "TIMEOUT", 100, "FORCE")
    primary("FAILOVER", "ABORT")
    primary("FAILOVER", "TO", "127.0.0.1", 1, "TIMEOUT", 500, *options.split())
    jump(primary, 499)
    assert primary.info()["master_failover_state"] == "waiting-for-sync"
    jump(primary, 1)
    assert primary.info()["master_failover_state"] == state


@pytest.mark.parametrize("options", ["TO 127.0.0.1 1", "TIMEOUT 100"])
def test_a_forced_failover_needs_both_a_target_and_a_timeout(options: str) -> None:
    primary = old_primary()
    online_peer(primary, 1)
    assert b"requires both" in primary("FAILOVER", *options.split(), "FORCE")
