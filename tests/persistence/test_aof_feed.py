"""Appending to the AOF: when data are written, when they are durable, and how failures behave."""

from __future__ import annotations

import errno
from typing import Any

import pytest

from pyredis.inmemory.disk import SimDisk
from pyredis.protocol.resp import encode_command
from tests.support.disks import safe_bytes
from tests.support.simlog import info, names
from tests.support.simserver import SimServer

INCREMENT = "appendonlydir/appendonly.aof.1.incr.aof"
ENOSPC_TEXT = b"MISCONF Errors writing to the AOF file: No space left on device"


def server(**settings: Any) -> SimServer:
    return SimServer(SimDisk(), **settings)


def written(made: SimServer) -> bytes:
    return made.disk.files()[INCREMENT]


def after_power_cut(made: SimServer) -> bytes:
    """Return the data that are guaranteed to survive a power loss."""
    return safe_bytes(made.disk, INCREMENT)


def wire(*commands: tuple[bytes, ...]) -> bytes:
    return b"".join(encode_command(command) for command in commands)


# Writing


def test_the_database_is_selected_when_it_changes() -> None:
    made = server()
    made("SET", "a", 1)
    made("SET", "b", 2)
    made("SELECT", 3)
    made("SET", "a", 1)
    assert written(made) == wire(
        (b"SELECT", b"0"),
        (b"SET", b"a", b"1"),
        (b"SET", b"b", b"2"),
        (b"SELECT", b"3"),
        (b"SET", b"a", b"1"),
    )


def test_a_batch_is_one_write() -> None:
    made = server()
    before = made.disk.actions
    made.feed(*(("SET", f"k{at}", at) for at in range(50)))
    assert made.disk.actions == before + 1


def test_a_transaction_stays_together() -> None:
    made = server()
    made.feed(("MULTI",), ("INCR", "a"), ("GET", "a"), ("INCR", "b"), ("EXEC",))
    commands = (b"INCR", b"a"), (b"INCR", b"b"), (b"EXEC",)
    assert written(made).endswith(wire((b"MULTI",), (b"SELECT", b"0"), *commands))


def test_commands_that_change_no_data_are_not_written() -> None:
    made = server()
    made("PUBLISH", "channel", "message")
    made("GET", "a")
    made("DEL", "a")
    assert written(made) == b""


def test_expiry_is_written_as_a_deletion() -> None:
    made = server()
    made("SET", "a", 1, "PX", 100)
    made.clock.advance(200)
    made("GET", "a")
    assert written(made).endswith(wire((b"DEL", b"a")))


def test_timestamps_are_annotated_once_per_second() -> None:
    made = server(aof_timestamp_enabled="yes")
    now_s = made.clock.time_ms // 1000
    made("SET", "a", 1)
    made("SET", "a", 2)
    made.clock.advance(1000)
    made("SET", "a", 3)
    stamps = [line for line in written(made).split(b"\r\n") if line.startswith(b"#")]
    assert stamps == [b"#TS:%d" % now_s, b"#TS:%d" % (now_s + 1)]
    assert written(made).startswith(b"#TS:")


# Durability


def test_always_syncs_before_the_reply() -> None:
    made = server(appendfsync="always")
    for number in range(5):
        made("SET", "a", number)
        assert after_power_cut(made) == written(made)


def test_everysec_syncs_in_the_background_once_a_second() -> None:
    made = server()
    made("SET", "a", 1)
    made.tick(500)
    assert not made.disk.pending
    assert after_power_cut(made) == b""
    made.tick(600)
    assert len(made.disk.pending) == 1
    assert info(made, "aof_pending_bio_fsync") == "1"
    made.disk.finish_syncs()
    assert after_power_cut(made) == written(made) != b""
    made.tick(1100)
    assert not made.disk.pending  # nothing new was written


def test_write_waits_at_most_two_seconds_for_a_running_fsync() -> None:
    made = server()
    made("SET", "a", 1)
    made.tick(1100)
    before = written(made)
    made("SET", "a", 2)
    for _ in range(19):
        made.tick(100)
    assert written(made) == before
    assert info(made, "aof_buffer_length") == str(len(wire((b"SET", b"a", b"2"))))
    made.tick(100)
    assert written(made) == before + wire((b"SET", b"a", b"2"))
    assert info(made, "aof_delayed_fsync") == "1"
    assert "Asynchronous AOF fsync is taking too long" in made.log[-1]


def test_postponed_write_proceeds_when_the_fsync_ends() -> None:
    made = server()
    made("SET", "a", 1)
    made.tick(1100)
    made("SET", "a", 2)
    made.disk.finish_syncs()
    made.tick(100)
    assert written(made).endswith(wire((b"SET", b"a", b"2")))
    assert info(made, "aof_delayed_fsync") == "0"


def test_appendfsync_no_never_syncs() -> None:
    made = server(appendfsync="no")
    made("SET", "a", 1)
    made.tick(5000)
    assert not made.disk.pending
    assert after_power_cut(made) == b""


def test_no_appendfsync_on_rewrite_suspends_syncs() -> None:
    made = server(no_appendfsync_on_rewrite="yes", appendfsync="always")
    made("BGSAVE")
    made("SET", "a", 1)
    assert after_power_cut(made) == b""
    made.children.finish()
    made.tick()
    assert after_power_cut(made) == written(made)


def test_switching_from_everysec_to_always_syncs_pending_data() -> None:
    made = server()
    made("SET", "a", 1)
    made("CONFIG", "SET", "appendfsync", "always")
    assert after_power_cut(made) == written(made) != b""


# Failures


def test_full_disk_rejects_writes_until_space_is_freed() -> None:
    made = server()
    made("SET", "a", 1)
    good = written(made)
    made.disk.room_bytes = 10
    assert made("SET", "b", 2) == b"OK"  # executed before the AOF write failed
    assert written(made) == good
    assert made("SET", "c", 3) == ENOSPC_TEXT
    assert made("PING") == ENOSPC_TEXT
    assert made("GET", "b") == b"2"
    assert info(made, "aof_last_write_status") == "err"
    assert "Short write while writing to the AOF file: (nwritten=10, expected=27)" in made.log
    lines = len(made.log)
    made.tick(1100)
    assert len(made.log) == lines  # the error is logged every 30 seconds
    made.disk.finish_syncs()  # syncs of earlier writes
    made.disk.room_bytes = None
    made.tick(1100)
    assert written(made) == good + wire((b"SET", b"b", b"2"))
    assert made("SET", "c", 3) == b"OK"
    assert "AOF write error looks solved, Redis can write again." in made.log
    assert info(made, "aof_last_write_status") == "ok"


def test_short_write_that_cannot_be_truncated_is_continued() -> None:
    made = server()
    made.disk.room_bytes = 10
    made.disk.faults["truncate"] = errno.EIO
    made("SET", "b", 2)
    assert any("Could not remove short write" in line for line in made.log)
    made.disk.room_bytes = None
    made.tick(1100)
    assert written(made) == wire((b"SELECT", b"0"), (b"SET", b"b", b"2"))


def test_write_error_is_logged_and_rejects_further_writes() -> None:
    made = server()
    made.disk.faults["write"] = errno.EIO
    made("SET", "a", 1)
    assert "Error writing to the AOF file: Input/output error" in made.log
    assert made("SET", "a", 2) == b"MISCONF Errors writing to the AOF file: Input/output error"


@pytest.mark.parametrize("action", ["write", "sync"])
def test_write_error_with_always_exits_without_replying(action: str) -> None:
    made = server(appendfsync="always")
    made.disk.faults[action] = errno.EIO
    assert made.feed(("SET", "a", 1)) == []
    assert made.engine.exit_status == 1
    assert "Exiting..." in made.log[-1]


def test_write_error_with_always_exits_in_the_middle_of_a_pipeline() -> None:
    made = server(appendfsync="always")
    made.disk.faults["write"] = errno.EIO
    made.feed(("SET", "a", 1), ("BGREWRITEAOF",), ("SET", "b", 2))
    assert made.engine.exit_status == 1
    assert made.client.session.closing == "now"
    assert b"b" not in made.engine.ks.dbs[0].data


def test_background_fsync_failure_triggers_a_rewrite() -> None:
    made = server()
    made("SET", "a", 1)
    made.disk.faults["sync"] = errno.EIO
    made.tick(1100)
    made.disk.finish_syncs()
    made.tick(100)
    assert made.log.count("Fail to fsync the AOF file: Input/output error") == 1
    assert made("SET", "a", 2) == b"MISCONF Errors writing to the AOF file: Input/output error"
    made.disk.faults.clear()
    made.tick(1100)
    made.disk.finish_syncs()
    made.tick(100)
    assert made("SET", "a", 2) == b"OK"
    made.tick(100)
    made.children.finish()  # the new base holds whatever that fsync may have lost
    made.tick(100)
    assert "appendonly.aof.2.base.rdb" in names(made.disk)
    made.tick(100)
    assert info(made, "aof_rewrite_in_progress") == "0"


@pytest.mark.parametrize("policy", ["always", "no"])
def test_failed_fsync_is_recovered_after_a_policy_change(policy: str) -> None:
    made = server()
    made("SET", "a", 1)
    made.disk.faults["sync"] = errno.EIO
    made.tick(1100)
    made.disk.finish_syncs()
    made.tick(100)
    made.disk.faults.clear()
    assert made("SET", "a", 2).startswith(b"MISCONF")
    made("CONFIG", "SET", "appendfsync", policy)
    made.tick(1100)
    made.disk.finish_syncs()
    made.tick(100)
    assert made("SET", "a", 2) == b"OK"


def test_rewrite_clears_the_error_of_the_previous_file() -> None:
    made = server()
    made("SET", "a", 1)
    made.disk.faults["sync"] = errno.EIO
    made.tick(1100)
    made.disk.finish_syncs()
    made.tick(100)
    made.disk.faults.clear()
    made("BGREWRITEAOF")
    assert made("SET", "a", 2) == b"OK"


def test_pending_aof_is_dropped_together_with_its_error() -> None:
    made = server(appendonly="no")
    made("CONFIG", "SET", "appendonly", "yes")
    made.disk.faults["write"] = errno.EIO
    made("SET", "a", 1)
    assert made("SET", "a", 2).startswith(b"MISCONF")
    made.children.finish()
    made.tick()  # the first base is unusable, so the next rewrite begins
    assert made("PING") == b"PONG"


def test_written_data_are_synced_although_further_writes_fail() -> None:
    made = server()
    made("SET", "a", 1)
    made.disk.room_bytes = 0
    made("SET", "b", 2)
    made.tick(1100)
    made.disk.finish_syncs()
    assert after_power_cut(made) == written(made) != b""


def test_refused_shutdown_makes_nothing_durable() -> None:
    made = server()
    made.disk.room_bytes = 0
    made("SET", "a", 1)
    assert made("SHUTDOWN") == b"ERR Errors trying to SHUTDOWN. Check logs."
    assert made.feed(("WAITAOF", 1, 0, 0)) == []


def test_durable_offset_is_reported_to_waitaof() -> None:
    made = server()
    assert made.feed(("SET", "a", 1)) == [b"OK"]
    assert made.feed(("WAITAOF", 1, 0, 0)) == []
    made.tick(1100)
    made.disk.finish_syncs()
    made.tick(100)
    assert made.client.replies() == [[1, 0]]


def test_debug_flush_sleep_delays_the_write() -> None:
    slept: list[float] = []
    made = server()
    made.engine.host.sleep = slept.append  # type: ignore[method-assign, assignment]
    made("DEBUG", "AOF-FLUSH-SLEEP", 2000)
    made.node.aof.feed.flush_pause_us = 2000
    made("SET", "a", 1)
    assert slept == [0.002]


@pytest.mark.parametrize("count", [1, 3, 20])
@pytest.mark.parametrize("cut", [0, 5])
def test_pipelines_are_written_as_received(count: int, cut: int) -> None:
    made = server()
    commands = [(b"RPUSH", b"list", b"%d" % at) for at in range(count)]
    tail = encode_command((b"RPUSH", b"list", b"last"))
    made.engine.refresh_all()  # simulate a state change between two batches
    made.engine.begin_batch()
    made.engine.feed(made.client.session, wire(*commands) + tail[:cut])
    made.engine.feed(made.client.session, tail[cut:])
    made.engine.end_batch()
    assert written(made) == wire((b"SELECT", b"0"), *commands) + tail


def test_no_op_requests_in_a_pipeline_are_not_written() -> None:
    made = server()
    made.feed(*(("SADD", "set", at % 2) for at in range(10)))
    made.feed(*(("SETNX", f"k{at % 3}", at) for at in range(10)))
    assert made("SCARD", "set") == 2
    assert written(made) == wire(
        (b"SELECT", b"0"),
        (b"SADD", b"set", b"0"),
        (b"SADD", b"set", b"1"),
        *((b"SETNX", b"k%d" % at, b"%d" % at) for at in range(3)),
    )
