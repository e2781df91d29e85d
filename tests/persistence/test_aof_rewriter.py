"""AOF rewrites: their triggers and their failures."""

import contextlib
import errno
import random

import pytest

from pyredis.commands.table import command_table
from pyredis.server.inmemory.disk import PowerCut, SimDisk
from tests.support.disks import safe_bytes
from tests.support.simlog import (
    FOLDER,
    LIKE_REDIS,
    SCHEDULED,
    SET_A,
    STARTED,
    again,
    commands_in,
    info,
    manifest,
    names,
    put,
    rewrite,
)
from tests.support.simserver import SimServer


def test_rewrite_preserves_the_data() -> None:
    server = SimServer(SimDisk())
    for number in range(100):
        server("SET", "a", number)
    assert server("BGREWRITEAOF") == STARTED
    assert info(server, "aof_rewrite_in_progress") == "1"
    assert server("BGREWRITEAOF") == (
        b"ERR Background append only file rewriting already in progress"
    )
    server("SET", "b", 1)
    assert manifest(server.disk).count("\n") == 3
    server.children.finish()
    server.tick()
    assert names(server.disk) == [
        "appendonly.aof.2.base.rdb",
        "appendonly.aof.2.incr.aof",
        "appendonly.aof.manifest",
    ]
    assert info(server, "aof_rewrites") == "1"
    assert info(server, "aof_last_bgrewrite_status") == "ok"
    assert info(server, "aof_base_size") == info(server, "aof_current_size")
    assert again(server)("MGET", "a", "b") == [b"99", b"1"]


def test_a_crash_at_any_point_of_a_rewrite_loses_nothing() -> None:
    """No data are lost, at whichever disk operation of an AOF rewrite the process crashes."""
    for cut in range(40):
        server = SimServer(SimDisk())
        server("RPUSH", "a", 1)
        server.disk.cut_in = cut
        survived = [b"1"]
        with contextlib.suppress(PowerCut):
            server("BGREWRITEAOF")
            server("RPUSH", "a", 2)
            survived.append(b"2")
            server.children.finish()
            server.tick()
        found = again(server)("LRANGE", "a", 0, -1)
        assert found[: len(survived)] == survived
        assert len(found) <= 2


def test_rewrite_waits_for_another_child() -> None:
    server = SimServer(SimDisk())
    server("BGSAVE")
    assert server("BGREWRITEAOF") == SCHEDULED
    assert info(server, "aof_rewrite_scheduled") == "1"
    server.children.finish()
    server.tick()
    assert info(server, "aof_rewrite_in_progress") == "1"
    assert server("BGSAVE").startswith(b"ERR Another child process is active (AOF?)")
    assert server("BGSAVE", "SCHEDULE") == b"Background saving scheduled"


def test_rewrite_waits_for_the_end_of_a_transaction() -> None:
    server = SimServer(SimDisk())
    assert server.feed(("MULTI",), ("INCR", "a"), ("BGREWRITEAOF",), ("EXEC",))[-1] == [
        1,
        SCHEDULED,
    ]
    server.tick()
    assert info(server, "aof_rewrite_in_progress") == "1"


def test_growth_triggers_an_automatic_rewrite() -> None:
    server = SimServer(SimDisk(), auto_aof_rewrite_min_size=1000, rdbcompression="no")
    server("SET", "a", "x" * 2000)
    server.tick()
    assert any(line.startswith("Starting automatic rewriting of AOF on ") for line in server.log)
    server.children.finish()
    server.tick()
    lines = len(server.log)
    size = int(info(server, "aof_base_size"))
    server("SET", "b", "x" * (size - 200))
    server.tick()
    assert len(server.log) == lines  # not yet
    server("SET", "c", "x" * 200)
    server.tick()
    assert "Starting automatic rewriting of AOF on 10" in server.log[lines]


def test_repeated_failures_cause_a_backoff() -> None:
    server = SimServer(SimDisk())
    server.children.fork_error = errno.EAGAIN
    for _ in range(3):
        assert server("BGREWRITEAOF").startswith(b"ERR Can't execute an AOF background rewriting")
    assert server.log[-1].startswith("Can't rewrite append only file in background: fork: Resource")
    assert info(server, "aof_rewrites_consecutive_failures") == "3"
    assert info(server, "aof_last_bgrewrite_status") == "err"
    # Writes since then are spread over several incremental files.
    assert manifest(server.disk).count("type i") == 4
    server.node.aof.rewriter.scheduled = True
    waits = []
    for _ in range(12):
        server.tick()
        begin_ms = server.clock.time_ms
        assert "Failed AOF rewrites have triggered the limit" in server.log[-1]
        waits.append(server.log[-1].split()[-2])
        server.tick(int(waits[-1]) * 60_000 - 1000)
        tried = server.node.aof.rewriter.failures
        server.tick(2000)
        server.tick()
        assert server.node.aof.rewriter.failures == tried + 1
        assert server.clock.time_ms > begin_ms
    assert waits == ["1", "2", "4", "8", "16", "32", "60", "60", "60", "60", "60", "60"]
    server.children.fork_error = 0
    server.tick(3_700_000)
    server.tick()
    server.children.finish()
    server.tick()
    assert info(server, "aof_rewrites_consecutive_failures") == "0"
    assert manifest(server.disk).count("type i") == 1


@pytest.mark.parametrize("action", ["create", "rename", "sync_directory", "make"])
def test_failure_at_the_start_of_a_rewrite_keeps_the_aof_intact(action: str) -> None:
    server = SimServer(SimDisk())
    server("RPUSH", "a", 1)
    server.disk.faults[action] = errno.EROFS
    server("BGREWRITEAOF")
    server("RPUSH", "a", 2)
    server.children.finish()
    server.tick()
    server("RPUSH", "a", 3)
    server.disk.faults.clear()
    assert again(server)("LRANGE", "a", 0, -1) == [b"1", b"2", b"3"]


@pytest.mark.parametrize("action", ["rename", "sync_directory", "write"])
def test_failure_at_the_end_of_a_rewrite_keeps_the_aof_intact(action: str) -> None:
    server = SimServer(SimDisk())
    server("RPUSH", "a", 1)
    server("BGREWRITEAOF")
    server("RPUSH", "a", 2)
    server.disk.faults[action] = errno.EROFS
    server.children.finish()
    server.tick()
    assert info(server, "aof_last_bgrewrite_status") == "err"
    server.disk.faults.clear()
    server("RPUSH", "a", 3)
    for _ in range(2):
        server("BGREWRITEAOF")
        server("RPUSH", "a", 4)
        server.children.finish()
        server.tick()
    assert again(server)("LRANGE", "a", 0, -1) == [b"1", b"2", b"3", b"4", b"4"]


class FailingOnce(SimDisk):
    """A disk on which one operation fails, possibly after taking effect (renamed but
    not synced).
    """

    fails_in = -1

    def act(self, action: str) -> None:
        """Perform the operation normally, unless it is the one that fails."""
        super().act(action)
        self.fails_in -= 1
        if self.fails_in == -1:
            raise OSError(errno.EIO, "Input/output error")


@pytest.mark.sample(1)
@pytest.mark.parametrize("by_power_cut", [False, True])
def test_server_restarts_after_a_failure_followed_by_a_crash(by_power_cut: bool) -> None:
    """The server restarts after any failure and any crash point during two rewrites."""
    table = command_table()
    for fails_in in range(42):
        for cut_in in (fails_in + 1, fails_in + 2, fails_in + 5, fails_in + 12):
            server = SimServer(disk := FailingOnce(), table=table, appendfsync="always")
            disk.fails_in, disk.cut_in = fails_in, cut_in
            answered: list[bytes] = []
            with contextlib.suppress(PowerCut):
                for number in range(6):
                    server.client.send("RPUSH", "a", number)
                    answered += [b"%d" % number for reply in server.client.replies() if reply]
                    if server.engine.exit_status is not None:
                        break
                    if number % 2:
                        server.children.finish()
                        server.tick()
                    else:
                        server("BGREWRITEAOF")
            if by_power_cut:
                disk.power_cut(random.Random(fails_in * 100 + cut_in))
            disk.fails_in = -1
            found = again(server, table=table, aof_load_corrupt_tail_max_size=1 << 20)
            assert found("LRANGE", "a", 0, -1)[: len(answered)] == answered


def test_killed_rewrite_child_loses_no_data() -> None:
    server = SimServer(SimDisk())
    server("SET", "a", 1)
    server("BGREWRITEAOF")
    server.children.finish(signal=9)
    server.tick()
    assert "Background AOF rewrite terminated by signal 9" in server.log
    assert not any(name.startswith("temp") for name in names(server.disk))
    assert info(server, "aof_last_bgrewrite_status") == "err"
    assert again(server)("GET", "a") == b"1"


def test_rewrite_is_postponed_until_a_killed_child_has_exited() -> None:
    server = SimServer(SimDisk())
    server("BGREWRITEAOF")
    server.node.child.kill()
    assert server("BGREWRITEAOF") == SCHEDULED
    server.tick()
    assert info(server, "aof_rewrite_in_progress") == "1"
    assert info(server, "aof_rewrite_scheduled") == "0"
    assert b"already" in server("BGREWRITEAOF")


def test_rewrite_works_with_the_aof_disabled() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("SET", "a", 1)
    assert server("BGREWRITEAOF") == STARTED
    server.children.finish()
    server.tick()
    assert manifest(server.disk) == "file appendonly.aof.1.base.rdb seq 1 type b\n"
    assert again(server)("GET", "a") == b"1"


def test_failed_rewrites_back_off_from_the_third_up_to_an_hour() -> None:
    server = SimServer(SimDisk(), auto_aof_rewrite_min_size=1)
    server("SET", "k", "x" * 1000)

    def starts_after(duration_ms: int) -> bool:
        before = len(server.children.jobs)
        server.tick(duration_ms)
        return len(server.children.jobs) > before

    assert starts_after(0)
    for minutes in (0, 0, 1, 2, 4, 8, 16, 32, 60, 60):
        server.children.finish(signal=9)
        if minutes:
            assert [starts_after(ms) for ms in (0, 0, 60_000 * minutes - 1)] == [False] * 3
        assert starts_after(1) or (not minutes and starts_after(0))


@pytest.mark.parametrize(
    ("setting", "value", "starts"),
    [
        ("auto-aof-rewrite-percentage", 100, True),
        ("auto-aof-rewrite-percentage", 101, False),
        ("auto-aof-rewrite-percentage", 0, False),
        ("auto-aof-rewrite-min-size", 2 * len(SET_A) - 1, True),
        ("auto-aof-rewrite-min-size", 2 * len(SET_A), False),
        ("appendonly", "no", False),
    ],
)
def test_settings_decide_whether_a_doubled_aof_is_rewritten(
    setting: str, value: object, starts: bool
) -> None:
    settings = {"aof_use_rdb_preamble": "no", "auto_aof_rewrite_min_size": 1}
    server = SimServer(SimDisk(), **settings, **LIKE_REDIS)  # positions would add to the sizes
    server("SET", "a", 0)
    server("SET", "a", 1)
    rewrite(server)
    assert int(info(server, "aof_base_size")) == len(SET_A)
    server("SET", "a", 1)
    assert server("CONFIG", "SET", setting, value) == b"OK"
    server.tick()
    assert server.children.at_work == starts


def with_failed_fsync() -> SimServer:
    server = SimServer(SimDisk())
    server("SET", "a", 1)
    server.tick(1000)
    server.disk.faults["sync"] = errno.EIO
    server.disk.finish_syncs()
    server.disk.faults.clear()
    server.tick()
    return server


@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_the_rewrite_after_a_failed_fsync_needs_a_working_aof(appendonly: str) -> None:
    server = with_failed_fsync()
    server("CONFIG", "SET", "appendonly", appendonly)
    server.tick()
    assert server.children.jobs == []


def test_the_rewrite_after_a_failed_fsync_backs_off() -> None:
    server = with_failed_fsync()
    server.children.fork_error = errno.EAGAIN
    for _ in range(10):
        server.tick(1000)
        server.disk.finish_syncs()
    assert info(server, "aof_rewrites_consecutive_failures") == "3"


@pytest.mark.parametrize("command", ["BGREWRITEAOF", "CONFIG RESETSTAT"])
def test_the_count_of_failures_can_be_reset(command: str) -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server.disk.free_bytes = 0
    rewrite(server)
    assert info(server, "aof_rewrites_consecutive_failures") == "1"
    server("BGSAVE")  # so that a rewrite is only scheduled
    server(*command.split())
    assert info(server, "aof_rewrites_consecutive_failures") == "0"


def test_statistics_of_rewrites_begin_empty() -> None:
    server = SimServer(SimDisk(), aof_use_rdb_preamble="no")
    assert info(server, "aof_last_rewrite_time_sec") == "-1"
    for name in ("aof_last_cow_size", "aof_base_size", "aof_current_size"):
        assert info(server, name) == "0"
    rewrite(server)
    server("CONFIG", "RESETSTAT")
    assert info(server, "aof_rewrites") == "0"


def test_a_leftover_file_is_emptied_durably_before_the_manifest_lists_it() -> None:
    server = SimServer(SimDisk())
    name = FOLDER + "appendonly.aof.2.incr.aof"
    put(server.disk, name, SET_A)
    server("BGREWRITEAOF")
    assert safe_bytes(server.disk, name) == b""


def test_whatever_fails_at_the_start_exactly_the_listed_files_remain() -> None:
    for fails_in in range(8):
        disk = FailingOnce()
        server = SimServer(disk)
        disk.fails_in = fails_in
        rewrite(server)
        listed = {line.split()[1] for line in manifest(disk).splitlines()}
        assert set(names(disk)) == {*listed, "appendonly.aof.manifest"}


def test_the_first_rewrite_syncs_the_commands_that_ran_meanwhile() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("CONFIG", "SET", "appendonly", "yes")
    server("SET", "a", 1)
    server.children.finish()
    server.tick()
    assert commands_in(safe_bytes(server.disk, FOLDER + "appendonly.aof.1.incr.aof")) == SET_A


def test_a_first_rewrite_without_a_manifest_leaves_no_files() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("CONFIG", "SET", "appendonly", "yes")
    server.disk.faults["create"] = errno.EIO
    server.children.finish()
    server.tick()
    assert names(server.disk) == []


def test_a_rewrite_that_the_server_kills_is_no_failure() -> None:
    server = SimServer(SimDisk())
    server("BGREWRITEAOF")
    server.node.aof.prepare_exit(force=False, nosave=False)
    assert server.children.killed
    assert not any(name.startswith("temp") for name in names(server.disk))
    server.tick()
    assert info(server, "aof_last_bgrewrite_status") == "ok"
