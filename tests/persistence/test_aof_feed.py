"""Appending to the AOF: when data are written, when they are durable, and how failures behave."""

import contextlib
import errno
from typing import Any
from unittest.mock import Mock

import pytest

from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from tests.support.clocks import TickingClock
from tests.support.disks import safe_bytes
from tests.support.simlog import SET_A, again, commands_in, info, names
from tests.support.simserver import SimServer

INCREMENT = "appendonlydir/appendonly.aof.1.incr.aof"
ENOSPC_TEXT = b"MISCONF Errors writing to the AOF file: No space left on device"


def server(**settings: Any) -> SimServer:
    return SimServer(SimDisk(), **settings)


def written(sim: SimServer) -> bytes:
    return commands_in(sim.disk.files()[INCREMENT])


def after_power_cut(sim: SimServer) -> bytes:
    """Return the data that are guaranteed to survive a power loss."""
    return commands_in(safe_bytes(sim.disk, INCREMENT))


def wire(*commands: tuple[bytes, ...]) -> bytes:
    return b"".join(encode_command(command) for command in commands)


# Writing


def test_the_database_is_selected_when_it_changes() -> None:
    sim = server()
    sim("SET", "a", 1)
    sim("SET", "b", 2)
    sim("SELECT", 3)
    sim("SET", "a", 1)
    assert written(sim) == wire(
        (b"SELECT", b"0"),
        (b"SET", b"a", b"1"),
        (b"SET", b"b", b"2"),
        (b"SELECT", b"3"),
        (b"SET", b"a", b"1"),
    )


def test_a_batch_is_one_write() -> None:
    sim = server()
    before = sim.disk.actions
    sim.feed(*(("SET", f"k{at}", at) for at in range(50)))
    assert sim.disk.actions == before + 1


def test_a_transaction_stays_together() -> None:
    sim = server()
    sim.feed(("MULTI",), ("INCR", "a"), ("GET", "a"), ("INCR", "b"), ("EXEC",))
    commands = (b"INCR", b"a"), (b"INCR", b"b"), (b"EXEC",)
    assert written(sim).endswith(wire((b"MULTI",), (b"SELECT", b"0"), *commands))


def test_commands_that_change_no_data_are_not_written() -> None:
    sim = server()
    sim("PUBLISH", "channel", "message")
    sim("GET", "a")
    sim("DEL", "a")
    assert written(sim) == b""


def test_expiry_is_written_as_a_deletion() -> None:
    sim = server()
    sim("SET", "a", 1, "PX", 100)
    sim.clock.advance(200)
    sim("GET", "a")
    assert written(sim).endswith(wire((b"DEL", b"a")))


def test_timestamps_are_annotated_once_per_second() -> None:
    sim = server(aof_timestamp_enabled="yes")
    now_s = sim.clock.time_ms // 1000
    sim("SET", "a", 1)
    sim("SET", "a", 2)
    sim.clock.advance(1000)
    sim("SET", "a", 3)
    stamps = [line for line in written(sim).split(b"\r\n") if line.startswith(b"#")]
    assert stamps == [b"#TS:%d" % now_s, b"#TS:%d" % (now_s + 1)]
    assert written(sim).startswith(b"#TS:")


def test_a_timestamp_is_the_first_line_and_the_position_precedes_the_commands() -> None:
    sim = server(aof_timestamp_enabled="yes")
    sim("SET", "a", 1)
    first, second, third, *_ = sim.disk.files()[INCREMENT].splitlines()
    assert (first[:4], second[:5], third) == (b"#TS:", b"#POS:", b"*2")


# Durability


def test_always_syncs_before_the_reply() -> None:
    sim = server(appendfsync="always")
    for number in range(5):
        sim("SET", "a", number)
        assert after_power_cut(sim) == written(sim)


def test_everysec_syncs_in_the_background_once_a_second() -> None:
    sim = server()
    sim("SET", "a", 1)
    sim.tick(500)
    assert not sim.disk.pending
    assert after_power_cut(sim) == b""
    sim.tick(600)
    assert len(sim.disk.pending) == 1
    assert info(sim, "aof_pending_bio_fsync") == "1"
    sim.disk.finish_syncs()
    assert after_power_cut(sim) == written(sim) != b""
    sim.tick(1100)
    assert not sim.disk.pending  # nothing new was written


def test_a_write_does_not_wait_for_a_running_fsync() -> None:
    sim = server()
    sim("SET", "a", 1)
    sim.tick(1100)
    sim("SET", "a", 2)
    assert info(sim, "aof_pending_bio_fsync") == "1"
    assert again(sim)("GET", "a") == b"2"


def test_appendfsync_no_never_syncs() -> None:
    sim = server(appendfsync="no")
    sim("SET", "a", 1)
    sim.tick(5000)
    assert not sim.disk.pending
    assert after_power_cut(sim) == b""


def test_no_appendfsync_on_rewrite_suspends_syncs() -> None:
    sim = server(no_appendfsync_on_rewrite="yes", appendfsync="always")
    sim("BGSAVE")
    sim("SET", "a", 1)
    assert after_power_cut(sim) == b""
    sim.children.finish()
    sim.tick()
    assert after_power_cut(sim) == written(sim)


def test_switching_from_everysec_to_always_syncs_pending_data() -> None:
    sim = server()
    sim("SET", "a", 1)
    sim("CONFIG", "SET", "appendfsync", "always")
    assert after_power_cut(sim) == written(sim) != b""


def test_everysec_syncs_after_exactly_one_second() -> None:
    sim = server()
    sim("SET", "a", 1)
    sim.tick(999)
    assert info(sim, "aof_pending_bio_fsync") == "0"
    sim.tick(1)
    assert info(sim, "aof_pending_bio_fsync") == "1"


def test_a_child_does_not_suspend_syncs_by_default() -> None:
    sim = server(appendfsync="always")
    sim("BGSAVE")
    sim("SET", "a", 1)
    assert after_power_cut(sim) == SET_A


@pytest.mark.parametrize("is_syncing", [False, True])
@pytest.mark.parametrize(
    "command",
    ["BGREWRITEAOF", "SHUTDOWN", "CONFIG SET appendonly no", "CONFIG SET appendfsync always"],
)
def test_some_commands_make_all_writes_durable_at_once(command: str, is_syncing: bool) -> None:
    sim = server()
    sim("SET", "a", 1)
    if is_syncing:
        sim.tick(1000)
    sim("SET", "a", 2)
    sim.client.send(*command.split())
    assert after_power_cut(sim) == SET_A + wire((b"SET", b"a", b"2"))


def test_a_restart_syncs_what_the_killed_process_has_written() -> None:
    sim = server()
    sim("SET", "a", 1)
    assert after_power_cut(again(sim)) == SET_A


def test_waitaof_needs_no_fsync_for_a_command_that_only_replicas_get() -> None:
    sim = server()
    sim.node.aof.feed.progress.offset_source = lambda: 100
    sim.tick()
    assert sim.node.aof.synced_offset == 100


@pytest.mark.parametrize(
    ("policy", "has_child", "events"),
    [
        ("no", False, {b"aof-write-alone"}),
        ("no", True, {b"aof-write-active-child"}),
        ("always", False, {b"aof-write-alone", b"aof-fsync-always"}),
        ("everysec", True, {b"aof-write-pending-fsync"}),
    ],
)
def test_slow_writes_are_latency_events(policy: str, has_child: bool, events: set[bytes]) -> None:
    sim = SimServer(SimDisk(), TickingClock(), appendfsync=policy)
    sim("SET", "a", 1)
    sim.tick(1000)
    if has_child:
        sim("BGSAVE")
    sim("CONFIG", "SET", "latency-monitor-threshold", 1)
    sim("SET", "a", 2)
    sim.tick(2000)
    found = {name for name, *_ in sim("LATENCY", "LATEST") if name.startswith(b"aof")}
    assert found == {b"aof-write", *events}


# Failures


def test_a_failed_write_is_retried_after_one_second() -> None:
    sim = server()
    sim.disk.free_bytes = 0
    sim("SET", "a", 1)
    sim.disk.free_bytes = None
    sim.tick(999)
    assert written(sim) == b""
    sim.tick(1)
    assert written(sim) == SET_A


def test_a_lasting_write_error_is_logged_every_30_seconds() -> None:
    sim = server()
    sim.disk.faults["write"] = errno.EIO
    sim("SET", "a", 1)
    for _ in range(3):
        sim.tick(10_000)
    assert sim.log.count("Error writing to the AOF file: Input/output error") == 2


def test_no_rewrite_starts_while_commands_cannot_be_written() -> None:
    sim = server()
    sim.disk.free_bytes = 0
    sim("SET", "a", 1)
    assert sim("BGREWRITEAOF").startswith(b"ERR Can't execute")
    assert sim.log[-1] == "Fail to write the AOF file: No space left on device"


def test_turning_the_aof_off_discards_unwritten_commands_and_their_error() -> None:
    sim = server()
    sim.disk.free_bytes = 0
    sim("INCR", "a")
    sim("CONFIG", "SET", "appendonly", "no")
    assert sim("INCR", "a") == 2
    sim.disk.free_bytes = None
    sim("CONFIG", "SET", "appendonly", "yes")
    assert sim("INCR", "a") == 3
    sim.children.finish()
    sim.tick()
    assert again(sim)("GET", "a") == b"3"


def test_an_fsync_that_cannot_start_rejects_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    sim = server()
    failing = Mock(side_effect=OSError(errno.EAGAIN, "no thread"))
    monkeypatch.setattr(sim.node.aof.feed.file, "sync_in_background", failing)
    sim("SET", "a", 1)
    sim.tick(1000)
    assert sim("SET", "a", 2) == b"MISCONF Errors writing to the AOF file: no thread"


@pytest.mark.parametrize("policy", ["always", "everysec", "no"])
@pytest.mark.plants_defect
def test_an_internal_error_in_a_flush_exits(policy: str, monkeypatch: pytest.MonkeyPatch) -> None:
    sim = server(appendfsync=policy)
    monkeypatch.setattr(sim.node.aof.feed, "flush", Mock(side_effect=MemoryError))
    with contextlib.suppress(MemoryError):
        sim.client.send("SET", "unwritten", 1)
    assert (sim.engine.exit_status, sim.client.session.out) == (1, [])


def test_full_disk_rejects_writes_until_space_is_freed() -> None:
    sim = server()
    sim("SET", "a", 1)
    good = written(sim)
    sim.disk.free_bytes = 10
    assert sim("SET", "b", 2) == b"OK"  # executed before the AOF write failed
    assert written(sim) == good
    assert sim("SET", "c", 3) == ENOSPC_TEXT
    assert sim("PING") == ENOSPC_TEXT
    assert sim("GET", "b") == b"2"
    assert info(sim, "aof_last_write_status") == "err"
    assert "Short write to the AOF: only 10 of 27 bytes were written." in sim.log
    lines = len(sim.log)
    sim.tick(1100)
    assert len(sim.log) == lines  # the error is logged every 30 seconds
    sim.disk.finish_syncs()  # syncs of earlier writes
    sim.disk.free_bytes = None
    sim.tick(1100)
    assert written(sim) == good + wire((b"SET", b"b", b"2"))
    assert sim("SET", "c", 3) == b"OK"
    assert "AOF write error looks solved, Redis can write again." in sim.log
    assert info(sim, "aof_last_write_status") == "ok"


def test_short_write_that_cannot_be_truncated_is_continued() -> None:
    sim = server()
    sim.disk.free_bytes = 10
    sim.disk.faults["truncate"] = errno.EIO
    sim("SET", "b", 2)
    assert any("could not be cut off" in line for line in sim.log)
    sim.disk.free_bytes = None
    sim.tick(1100)
    assert written(sim) == wire((b"SELECT", b"0"), (b"SET", b"b", b"2"))


def test_write_error_is_logged_and_rejects_further_writes() -> None:
    sim = server()
    sim.disk.faults["write"] = errno.EIO
    sim("SET", "a", 1)
    assert "Error writing to the AOF file: Input/output error" in sim.log
    assert sim("SET", "a", 2) == b"MISCONF Errors writing to the AOF file: Input/output error"


@pytest.mark.parametrize("action", ["write", "sync"])
def test_write_error_with_always_exits_without_replying(action: str) -> None:
    sim = server(appendfsync="always")
    sim.disk.faults[action] = errno.EIO
    assert sim.feed(("SET", "a", 1)) == []
    assert sim.engine.exit_status == 1
    assert "Exiting, because" in sim.log[-1]


def test_write_error_with_always_exits_in_the_middle_of_a_pipeline() -> None:
    sim = server(appendfsync="always")
    sim.disk.faults["write"] = errno.EIO
    sim.feed(("SET", "a", 1), ("BGREWRITEAOF",), ("SET", "b", 2))
    assert sim.engine.exit_status == 1
    assert sim.client.session.closing == "now"
    assert b"b" not in sim.engine.ks.dbs[0].data


def test_background_fsync_failure_triggers_a_rewrite() -> None:
    sim = server()
    sim("SET", "a", 1)
    sim.disk.faults["sync"] = errno.EIO
    sim.tick(1100)
    sim.disk.finish_syncs()
    sim.tick(100)
    assert sim.log.count("Fail to fsync the AOF file: Input/output error") == 1
    assert sim("SET", "a", 2) == b"MISCONF Errors writing to the AOF file: Input/output error"
    sim.disk.faults.clear()
    sim.tick(1100)
    sim.disk.finish_syncs()
    sim.tick(100)
    assert sim("SET", "a", 2) == b"OK"
    sim.tick(100)
    sim.children.finish()  # the new base holds whatever that fsync may have lost
    sim.tick(100)
    assert "appendonly.aof.2.base.rdb" in names(sim.disk)
    sim.tick(100)
    assert info(sim, "aof_rewrite_in_progress") == "0"


@pytest.mark.parametrize("policy", ["always", "no"])
def test_failed_fsync_is_recovered_after_a_policy_change(policy: str) -> None:
    sim = server()
    sim("SET", "a", 1)
    sim.disk.faults["sync"] = errno.EIO
    sim.tick(1100)
    sim.disk.finish_syncs()
    sim.tick(100)
    sim.disk.faults.clear()
    assert sim("SET", "a", 2).startswith(b"MISCONF")
    sim("CONFIG", "SET", "appendfsync", policy)
    sim.tick(1100)
    sim.disk.finish_syncs()
    sim.tick(100)
    assert sim("SET", "a", 2) == b"OK"


def test_rewrite_clears_the_error_of_the_previous_file() -> None:
    sim = server()
    sim("SET", "a", 1)
    sim.disk.faults["sync"] = errno.EIO
    sim.tick(1100)
    sim.disk.finish_syncs()
    sim.tick(100)
    sim.disk.faults.clear()
    sim("BGREWRITEAOF")
    assert sim("SET", "a", 2) == b"OK"


def test_pending_aof_is_dropped_together_with_its_error() -> None:
    sim = server(appendonly="no")
    sim("CONFIG", "SET", "appendonly", "yes")
    sim.disk.faults["write"] = errno.EIO
    sim("SET", "a", 1)
    assert sim("SET", "a", 2).startswith(b"MISCONF")
    sim.children.finish()
    sim.tick()  # the first base is unusable, so the next rewrite begins
    assert sim("PING") == b"PONG"


def test_written_data_are_synced_although_further_writes_fail() -> None:
    sim = server()
    sim("SET", "a", 1)
    sim.disk.free_bytes = 0
    sim("SET", "b", 2)
    sim.tick(1100)
    sim.disk.finish_syncs()
    assert after_power_cut(sim) == written(sim) != b""


def test_refused_shutdown_makes_nothing_durable() -> None:
    sim = server()
    sim.disk.free_bytes = 0
    sim("SET", "a", 1)
    assert sim("SHUTDOWN") == b"ERR Errors trying to SHUTDOWN. Check logs."
    assert sim.feed(("WAITAOF", 1, 0, 0)) == []


def test_durable_offset_is_reported_to_waitaof() -> None:
    sim = server()
    assert sim.feed(("SET", "a", 1)) == [b"OK"]
    assert sim.feed(("WAITAOF", 1, 0, 0)) == []
    sim.tick(1100)
    sim.disk.finish_syncs()
    sim.tick(100)
    assert sim.client.replies() == [[1, 0]]


def test_debug_flush_sleep_delays_the_write() -> None:
    slept: list[float] = []
    sim = server()
    sim.engine.host.sleep = slept.append  # type: ignore[method-assign, assignment]
    sim("DEBUG", "AOF-FLUSH-SLEEP", 2000)
    sim.engine.switches.aof_flush_pause_us = 2000
    sim("SET", "a", 1)
    assert slept == [0.002]


@pytest.mark.parametrize("count", [1, 3, 20])
@pytest.mark.parametrize("cut", [0, 5])
def test_pipelines_are_written_as_received(count: int, cut: int) -> None:
    sim = server()
    commands = [(b"RPUSH", b"list", b"%d" % at) for at in range(count)]
    tail = encode_command((b"RPUSH", b"list", b"last"))
    sim.engine.refresh_all()  # simulate a state change between two batches
    sim.engine.begin_batch()
    sim.engine.feed(sim.client.session, wire(*commands) + tail[:cut])
    sim.engine.feed(sim.client.session, tail[cut:])
    sim.engine.end_batch()
    assert written(sim) == wire((b"SELECT", b"0"), *commands) + tail


def test_no_op_requests_in_a_pipeline_are_not_written() -> None:
    sim = server()
    sim.feed(*(("SADD", "set", at % 2) for at in range(10)))
    sim.feed(*(("SETNX", f"k{at % 3}", at) for at in range(10)))
    assert sim("SCARD", "set") == 2
    assert written(sim) == wire(
        (b"SELECT", b"0"),
        (b"SADD", b"set", b"0"),
        (b"SADD", b"set", b"1"),
        *((b"SETNX", b"k%d" % at, b"%d" % at) for at in range(3)),
    )


@pytest.mark.plants_defect
@pytest.mark.parametrize("write", ["SET a 1", "SET a 1 EX 9", "EVAL redis.call('set','a',1) 0"])
def test_a_write_that_cannot_be_logged_for_lack_of_memory_stops_the_server(
    write: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    sim = server()
    sim(*write.split())  # From now on, it may take the hot path.
    monkeypatch.setattr(sim.node.aof.feed, "take", Mock(side_effect=MemoryError))
    with contextlib.suppress(MemoryError):
        sim.client.send(*write.split())
    assert (sim.engine.exit_status, sim.client.session.out) == (1, [])
