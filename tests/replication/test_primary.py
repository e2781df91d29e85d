"""The primary's side of replication: backlog, stream, acknowledgements and failing replicas."""

from collections import deque

import pytest

from pyredis.engine.sessions.session import Session
from pyredis.replication.attached_replica import Phase
from pyredis.replication.downstream.timers import PING
from tests.replication.helpers import (
    DISK,
    KINDS,
    LIMIT,
    downstream_phases,
    fill,
    finish_sync,
    stalled_pair,
)
from tests.support.group import Group

# Partial resync


def test_partial_resync_sends_only_the_missed_bytes() -> None:
    group = Group()
    primary, replica = group.pair()
    fill(primary)
    group.refusing.add("primary")
    group.cut(replica, primary)
    fill(primary, 60)
    assert replica.digest() != primary.digest()
    group.refusing.clear()
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    stats = primary.info("stats")
    assert (stats["sync_full"], stats["sync_partial_ok"]) == ("1", "1")


@pytest.mark.parametrize("moment", range(0, 400, 23))
def test_partial_resync_works_from_any_byte_of_a_transaction(moment: int) -> None:
    group = Group()
    primary, replica = group.pair()
    wire = group.wire(replica, primary)
    primary.client.pipeline("MULTI", "SET a 1", "SELECT 3", "SET b 2", "INCR c", "EXEC", "SET d 1")
    group.wait_for_links()
    wire.room = moment
    primary.client.pipeline(
        "SELECT 0", "MULTI", "INCR a", "SELECT 3", "INCR b", "SET e 6", "EXEC", "INCR d", "INCR a"
    )
    primary("SELECT", 0)
    group.cut(replica, primary)
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    assert primary.info("stats")["sync_partial_ok"] == "1"
    assert replica("GET", "a") == primary("GET", "a") == b"2"


def test_backlog_overflow_forces_a_full_sync() -> None:
    group = Group()
    primary, replica = group.pair(repl_backlog_size="16kb")
    group.refusing.add("primary")
    group.cut(replica, primary)
    for _ in range(40):
        primary("SET", "big", "x" * 1000)
    group.refusing.clear()
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    stats = primary.info("stats")
    assert (stats["sync_full"], stats["sync_partial_err"]) == ("2", "2")


def test_bytes_retained_for_one_replica_can_serve_another() -> None:
    group = Group()
    primary, waiting = stalled_pair(group, repl_backlog_size="16kb", **DISK)
    primary.children.auto = True
    before = int(primary.info()["master_repl_offset"])
    for _ in range(40):
        primary("SET", "big", "x" * 1000)
    assert int(primary.info()["repl_backlog_first_byte_offset"]) <= before + 1
    assert primary.replication.primary.backlog is not None
    assert primary.replication.primary.backlog.first <= before + 1
    finish_sync(group, primary)
    group.wait_for_links()
    assert waiting.digest() == primary.digest()
    primary("SET", "big", "x" * 1000)
    assert int(primary.info()["repl_backlog_histlen"]) < 20 << 10


def test_the_backlog_can_be_resized() -> None:
    group = Group()
    primary, _ = group.pair()
    for _ in range(100):
        primary("SET", "big", "x" * 1000)
    assert int(primary.info()["repl_backlog_histlen"]) > 100_000
    primary("CONFIG", "SET", "repl-backlog-size", "20kb")
    info = primary.info()
    assert 20 << 10 <= int(info["repl_backlog_histlen"]) < 22 << 10
    first, length = int(info["repl_backlog_first_byte_offset"]), int(info["repl_backlog_histlen"])
    assert first + length == int(info["master_repl_offset"]) + 1


def test_backlog_is_freed_after_its_ttl_without_replicas() -> None:
    group = Group()
    primary, replica = group.pair(repl_backlog_ttl=10)
    replid, offset = primary.position
    replica("REPLICAOF", "NO", "ONE")
    group.wait(9000)
    assert primary.info()["repl_backlog_active"] == "1"
    group.wait(3000)
    info = primary.info()
    assert info["repl_backlog_active"] == "0"
    assert info["repl_backlog_first_byte_offset"] == info["repl_backlog_histlen"] == "0"
    assert primary.position[0] != replid
    assert primary.position[1] == offset
    assert info["master_replid2"] == "0" * 40
    primary("SET", "a", "1")
    replica.follow(primary)
    group.wait_for_links()
    assert replica("GET", "a") == b"1"


@pytest.mark.parametrize("is_promoted", [False, True])
def test_the_backlogs_ttl_runs_from_the_last_replica_or_the_promotion(is_promoted: bool) -> None:
    """Redis frees the backlog in the first or second whole second after the TTL."""
    group = Group()
    primary, replica = group.pair(repl_backlog_ttl=3)
    group.wait(5000)
    replica("REPLICAOF", "NO", "ONE")
    group.settle()
    alone = replica if is_promoted else primary
    group.wait(3000)
    assert alone.info()["repl_backlog_active"] == "1"
    group.wait(1000)
    assert alone.info()["repl_backlog_active"] == "0"


def test_a_ttl_of_zero_keeps_the_backlog() -> None:
    group = Group()
    primary, replica = group.pair(repl_backlog_ttl=0)
    replica("REPLICAOF", "NO", "ONE")
    group.wait(20_000)
    assert primary.info()["repl_backlog_active"] == "1"


# The stream


def test_the_stream_held_for_a_full_sync_is_counted_once_and_evicts_nothing() -> None:
    group = Group()
    primary, _ = stalled_pair(group, repl_backlog_size="16kb", **DISK)
    before = int(primary.info("memory")["used_memory"])
    primary("CONFIG", "SET", "maxmemory", before + 500_000, "maxmemory-policy", "allkeys-lru")
    for _ in range(100):
        primary("SET", "k", b"x" * 10_000)
    group.wait(200)
    assert primary("SET", "other", 1) == b"OK"
    assert primary("DBSIZE") >= 2
    assert primary.info("stats")["evicted_keys"] == "0"
    assert 1_000_000 < int(primary.info("memory")["used_memory"]) - before < 1_200_000


def test_pings_advance_the_offset_and_newlines_do_not() -> None:
    group = Group()
    primary, replica = group.pair(repl_ping_replica_period=2)
    offset = primary.replication.history.offset
    group.wait(10_000)
    pings = (primary.replication.history.offset - offset) // len(PING)
    assert pings in (4, 5)
    assert primary.replication.history.offset == offset + pings * len(PING)
    assert replica.position == primary.position
    primary.children.auto = False
    other = group.add("other")
    primary("CONFIG", "SET", "repl-diskless-sync", "no")
    other.follow(primary)
    offset = primary.replication.history.offset
    wire = group.wire(other, primary)
    group.wait(1500)
    assert b"\n\n" in wire.sent_down or wire.sent_down.endswith(b"\n")
    primary.children.auto = True
    group.wait_for_links()


@pytest.mark.parametrize(
    ("field", "text", "errors"),
    [
        ("?", "Full resync requested by replica", "0"),
        ("other", "Replication ID mismatch. The replica has 'other'", "1"),
        ("master_replid2", "offset 9 of the previous replication ID, which ended at -1", "1"),
        ("master_replid", "for lack of backlog: it needs offset 9.", "1"),
        ("master_replid", "claims to be ahead of this server", "1"),
    ],
)
def test_the_reason_for_a_full_sync_is_logged(field: str, text: str, errors: str) -> None:
    primary = Group().add("primary")
    primary.connect().send("PSYNC", primary.info().get(field, field), 9)
    assert primary.logged(text)
    assert primary.info("stats")["sync_partial_err"] == errors


def test_invalid_request_from_a_replica_is_logged() -> None:
    primary = Group().add("primary")
    primary("SET", "a", "1")
    requester = primary.connect()
    assert requester("PSYNC", "id", "x") == b"ERR value is not an integer or out of range"
    assert primary.logged("asks for synchronization but with a wrong offset")
    requester.send("PSYNC", "id", "-1")
    requester.send("GET", "a")
    assert primary.logged(
        "== CRITICAL == This master is sending an error to its replica: "
        "'ERR Replica can't interact with the keyspace' after processing the command 'get'"
    )


def test_pings_keep_their_period_regardless_of_replicas() -> None:
    group = Group()
    primary = group.add("primary")
    group.wait(5000)
    replica = group.add("replica")
    replica.follow(primary)
    group.wait(3000)
    assert primary.replication.history.offset == 0
    group.wait(3000)
    assert primary.replication.history.offset == len(PING)


def test_replica_cannot_monitor_and_monitor_cannot_replicate() -> None:
    group = Group()
    primary, replica = group.pair()
    wire = group.wire(replica, primary)
    wire.up.append(b"MONITOR\r\n")
    group.settle()
    assert wire in group.wires
    assert not primary.engine.monitors
    monitor = primary.connect()
    assert monitor("MONITOR") == b"OK"
    monitor.send("PSYNC", "?", "-1")
    assert monitor.replies() == []
    assert primary.info()["connected_slaves"] == "1"


def test_select_is_sent_on_a_database_change_and_to_new_replicas() -> None:
    group = Group()
    primary, first = group.pair()
    wire = group.wire(first, primary)
    before = len(wire.sent_down)
    primary.client.pipeline("SET a 1", "SET b 2", "SELECT 5", "SET c 3", "SELECT 0", "SET d 4")
    assert wire.sent_down[before:].count(b"SELECT") == 3
    second = group.add("second")
    second.follow(primary)
    primary("SET", "e", "5")
    group.wait_for_links()
    assert first.digest() == second.digest() == primary.digest()


def test_reads_and_failures_are_not_in_the_stream() -> None:
    group = Group()
    primary, _ = group.pair()
    primary("SET", "a", "1")
    offset = primary.replication.history.offset
    primary("GET", "a")
    primary("LPUSH", "a", "1")
    primary("DEL", "nothing")
    primary("CONFIG", "SET", "maxmemory", "0")
    assert primary.replication.history.offset == offset


def test_without_replicas_there_is_no_stream() -> None:
    group = Group()
    primary = group.add("primary")
    fill(primary)
    info = primary.info()
    assert (info["master_repl_offset"], info["repl_backlog_active"]) == ("0", "0")


# Timeouts and slow replicas


def test_silent_replica_is_disconnected() -> None:
    group = Group()
    primary, replica = group.pair()
    primary("CONFIG", "SET", "repl-timeout", "5")
    group.wire(replica, primary).held = True
    group.refusing.add("primary")
    group.wait(4000)
    assert downstream_phases(primary) == [Phase.ONLINE]
    group.wait(3000)
    assert downstream_phases(primary) == []
    assert primary.logged("Disconnecting timedout replica (streaming sync): 10.0.0.2:6379")
    group.refusing.clear()
    group.wait_for_links()
    assert primary.info("stats")["sync_full"] == "1"


def test_replica_that_stalls_a_diskless_sync_is_disconnected() -> None:
    group = Group()
    primary = group.add("primary", repl_timeout=5)
    replica = group.add("replica")
    fill(primary)
    primary.children.room = 100
    replica.follow(primary)
    group.wait(20_000)
    assert downstream_phases(primary) == [Phase.WAIT_END], "the child is slow, not the replica"
    group.wire(replica, primary).held = True
    group.refusing.add("primary")
    primary.children.room = 100
    group.wait(4000)
    assert downstream_phases(primary) == [Phase.WAIT_END]
    group.wait(3000)
    assert downstream_phases(primary) == []
    assert primary.logged("Disconnecting timedout replica (full sync): 10.0.0.2:6379")
    assert primary.children.killed
    group.refusing.clear()
    primary.children.room = None
    group.wait_for_links()


def test_only_a_shrinking_send_queue_is_progress_of_a_diskless_sync() -> None:
    group = Group()
    primary = group.add("primary", repl_timeout=5)
    replica = group.add("replica")
    fill(primary)
    primary.children.room = 100
    replica.follow(primary)
    group.wait(10_000)
    group.refusing.add("primary")
    wire = group.wire(replica, primary)
    primary.children.room = 100
    for _ in range(10):  # This one chunk takes twice the timeout.
        wire.room = 5
        group.wait(1000)
    assert downstream_phases(primary) == [Phase.WAIT_END]
    wire.held = True
    for _ in range(7):
        wire.session.unsent_bytes += 1
        group.wait(1000)
    assert primary.logged("Disconnecting timedout replica (full sync)")


def test_replica_over_the_output_limit_is_disconnected() -> None:
    group = Group()
    primary, replica = group.pair(repl_backlog_size="16kb", **LIMIT)
    group.wire(replica, primary).held = True
    for _ in range(100):
        primary("SET", "big", "x" * 1000)
    group.wait(100)
    assert primary.logged("overcoming of output buffer limits")
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    assert primary.info("stats")["sync_full"] == "2", "the backlog is smaller than the limit"


def test_output_limit_below_the_backlog_size_is_not_enforced() -> None:
    group = Group()
    primary, replica = group.pair(repl_backlog_size="1mb", **LIMIT)
    group.wire(replica, primary).held = True
    for _ in range(900):
        primary("SET", "big", "x" * 1000)
    group.wait(200)
    assert downstream_phases(primary) == [Phase.ONLINE]
    for _ in range(300):
        primary("SET", "big", "x" * 1000)
    group.wait(200)
    assert primary.logged("overcoming of output buffer limits")


def test_stream_buffered_until_the_first_ack_counts_toward_the_limit() -> None:
    group = Group()
    primary, replica = stalled_pair(group, repl_backlog_size="16kb", **LIMIT)
    group.wire(replica, primary).up = deque(maxlen=0)  # as if the replica were still loading
    finish_sync(group, primary)
    group.wait(200)
    assert primary.logged("begins after its first acknowledgement")
    for _ in range(100):
        primary("SET", "big", "x" * 1000)
    group.wait(200)
    assert primary.logged("overcoming of output buffer limits")


@pytest.mark.parametrize("settings", KINDS)
def test_stream_buffered_during_a_full_sync_counts_toward_the_limit(
    settings: dict[str, str],
) -> None:
    group = Group()
    primary, _ = stalled_pair(group, repl_backlog_size="16kb", **LIMIT, **settings)
    for _ in range(100):
        primary("SET", "big", "x" * 1000)
    group.wait(200)
    assert primary.logged("overcoming of output buffer limits")
    finish_sync(group, primary)
    group.wait_for_links()


def test_soft_limit_applies_only_after_its_duration() -> None:
    group = Group()
    primary, replica = group.pair(
        repl_backlog_size="16kb", client_output_buffer_limit="replica 0 16kb 3"
    )
    group.wire(replica, primary).held = True
    group.refusing.add("primary")
    for _ in range(30):
        primary("SET", "big", "x" * 1000)
    group.wait(2500)
    assert downstream_phases(primary) == [Phase.ONLINE]
    group.wait(1500)
    assert downstream_phases(primary) == []


def test_soft_limit_below_the_backlog_size_is_raised_to_it() -> None:
    group = Group()
    primary, replica = group.pair(
        repl_backlog_size="100kb", client_output_buffer_limit="replica 0 16kb 1"
    )
    group.wire(replica, primary).held = True
    group.refusing.add("primary")
    primary("SET", "big", "x" * 90_000)
    group.wait(3000)
    assert downstream_phases(primary) == [Phase.ONLINE]
    primary("SET", "big", "x" * 20_000)
    group.wait(3000)
    assert downstream_phases(primary) == []


# min-replicas-to-write


def test_writes_are_rejected_with_too_few_good_replicas() -> None:
    group = Group()
    primary, replica = group.pair(min_replicas_to_write=1, min_replicas_max_lag=5)
    group.wait(1000)
    assert primary("SET", "a", "1") == b"OK"
    group.wire(replica, primary).held = True
    group.wait(4000)
    assert primary("SET", "a", "1") == b"OK"
    group.wait(4000)
    expected = b"NOREPLICAS Not enough good replicas to write."
    assert primary("SET", "a", "2") == expected
    assert primary("EVAL", "return redis.call('set', 'a', 2)", "0").startswith(expected)
    assert primary("EVAL", "return redis.call('get', 'a')", "0") == b"1"
    assert primary("EVAL_RO", "return redis.call('get', 'a')", "0") == b"1"
    assert primary("GET", "a") == b"1"
    primary("MULTI")
    assert primary("SET", "a", "2") == expected
    assert primary("EXEC").startswith(b"EXECABORT")
    assert primary.info()["min_slaves_good_slaves"] == "0"
    group.wire(replica, primary).held = False
    group.wait(2000)
    assert primary("SET", "a", "3") == b"OK"
    assert primary.info()["min_slaves_good_slaves"] == "1"
    primary("CONFIG", "SET", "min-replicas-to-write", "2")
    assert primary("SET", "a", "2") == expected
    primary("CONFIG", "SET", "min-replicas-max-lag", "0")
    assert primary("SET", "a", "2") == b"OK"


def test_exec_is_rejected_if_replicas_were_lost_after_multi() -> None:
    group = Group()
    primary, replica = group.pair(min_replicas_to_write=1)
    group.wait(1000)
    primary("MULTI")
    assert primary("SET", "a", "2") == b"QUEUED"
    group.refusing.add("primary")
    group.cut(replica, primary)
    assert primary("EXEC").startswith(b"EXECABORT Transaction discarded because of: NOREPLICAS")


# Long loads, clock changes and reporting


@pytest.mark.parametrize("settings", KINDS)
def test_slowly_loading_replica_is_not_disconnected(settings: dict[str, str]) -> None:
    group = Group()
    primary = group.add("primary", repl_timeout=5, **settings)
    replica = group.add("replica", key_load_delay=0)
    fill(primary)
    intake_steps = 0

    def slow() -> None:
        nonlocal intake_steps
        intake_steps += 1

    replica.replication.receiver.load = slow  # type: ignore[method-assign]
    replica.replication.deadline = replica.replication.replica.deadline  # type: ignore[method-assign]
    replica.follow(primary)
    group.wait(20_000)
    assert intake_steps
    assert primary.info("stats")["sync_full"] == "1"
    assert downstream_phases(primary) == [Phase.ONLINE]
    del replica.replication.receiver.load, replica.replication.deadline
    group.wait_for_links()
    assert primary.info("stats")["sync_full"] == "1"


def test_pings_and_timeouts_survive_a_backward_clock_jump() -> None:
    group = Group()
    primary, replica = group.pair(repl_timeout=5, repl_ping_replica_period=1)
    primary.clock.time_ms -= 3_600_000
    offset = primary.replication.history.offset
    group.wait(3000)
    assert primary.replication.history.offset > offset, "PINGs are still sent"
    group.refusing.add("primary")
    group.wire(replica, primary).held = True
    group.wait(7000)
    assert downstream_phases(primary) == []


def test_writes_that_wait_during_a_full_sync_are_reported_and_cause_no_eviction() -> None:
    backlog_bytes, written_bytes = 20_000, 1_000_000
    group = Group()
    primary = group.add("primary", repl_backlog_size=backlog_bytes, repl_diskless_sync="no")
    primary.children.auto = False
    for name in ("one", "other"):
        group.add(name).follow(primary)
    group.settle()
    for _ in range(100):
        primary("SET", "k", "x" * (written_bytes // 100))
    about_all = pytest.approx(written_bytes, rel=0.01)
    about_the_excess = pytest.approx(written_bytes - backlog_bytes, rel=0.01)

    lines = primary("CLIENT", "LIST", "TYPE", "replica").decode().splitlines()
    assert len(lines) == 2
    for line in lines:
        fields = dict(field.split("=") for field in line.split())
        assert int(fields["oll"]) > 0
        assert int(fields["omem"]) == about_all
        assert int(fields["tot-mem"]) == about_all
    info = primary.info("memory")
    assert int(info["mem_replication_backlog"]) == backlog_bytes
    assert int(info["mem_clients_slaves"]) == about_the_excess  # The replicas share the bytes.
    assert int(info["mem_total_replication_buffers"]) == about_all
    assert int(info["mem_not_counted_for_evict"]) == about_the_excess


def test_replication_buffers_are_reported_and_cause_no_eviction() -> None:
    group = Group()
    primary, replica = group.pair(maxmemory="1gb", maxmemory_policy="allkeys-random")
    group.wire(replica, primary).held = True
    for number in range(100):
        primary("SET", f"k{number}", "x" * 1000)
    group.wait(500)
    info = primary.info("memory")
    backlog, buffers = int(info["mem_replication_backlog"]), 100 * 1000
    assert backlog > buffers
    assert int(info["mem_total_replication_buffers"]) > backlog + buffers
    assert int(info["mem_clients_slaves"]) > buffers
    assert int(info["mem_not_counted_for_evict"]) > buffers
    stats = dict(zip(*[iter(primary("MEMORY", "STATS"))] * 2, strict=True))
    assert stats[b"replication.backlog"] == backlog
    assert stats[b"clients.slaves"] > buffers
    assert float(primary.info("stats")["instantaneous_output_repl_kbps"]) > 0
    group.wire(replica, primary).held = False
    group.wait(100)
    assert float(replica.info("stats")["instantaneous_input_repl_kbps"]) > 0
    assert int(replica.info("stats")["total_net_input_bytes"]) > buffers


@pytest.mark.parametrize("setting", ["yes", "no"])
def test_repl_disable_tcp_nodelay_applies_to_replica_links(setting: str) -> None:
    group = Group()
    primary, replica = group.add("primary", repl_disable_tcp_nodelay=setting), group.add("replica")
    bundled: list[Session] = []
    primary.engine.enable_nagle = bundled.append
    replica.follow(primary)
    assert [each.kind for each in bundled] == (["replica"] if setting == "yes" else [])


@pytest.mark.parametrize("settings", KINDS)
def test_full_sync_is_reported_as_a_background_save(settings: dict[str, str]) -> None:
    group = Group()
    primary, _ = stalled_pair(group, **settings)
    group.wait(2000)
    info = primary.info("persistence")
    assert info["rdb_bgsave_in_progress"] == "1"
    assert info["rdb_current_bgsave_time_sec"] == "3"
    expected = b"ERR Background save already in progress"
    assert primary("BGSAVE") == primary("SAVE") == expected
    finish_sync(group, primary)
    group.wait_for_links()
    info = primary.info("persistence")
    assert info["rdb_bgsave_in_progress"] == "0"
    assert info["rdb_current_bgsave_time_sec"] == "-1"
    assert info["rdb_last_bgsave_time_sec"] in ("3", "4")
    assert info["rdb_last_cow_size"] == str(5 << 20)
