"""The AOF lifecycle: startup, enabling and disabling, and administrative commands."""

import errno
from typing import Any

import pytest

from pyredis.persistence.aof.loading import AofLoading
from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from tests.support.clocks import TickingClock
from tests.support.disks import safe_bytes
from tests.support.samples import VALUES
from tests.support.simlog import (
    FOLDER,
    STARTED,
    again,
    digest,
    info,
    manifest,
    names,
    put,
    rewrite,
)
from tests.support.simserver import SimServer


def fill(server: SimServer) -> None:
    """Write a value of every type and encoding, expiries, a second database and a library."""
    for name, commands in VALUES.items():
        for command in commands:
            server(*(name if part == "k" else part for part in command))
    server("PEXPIREAT", "hash", 4_000_000_000_000)
    server("HSET", "timed", "f", 1, "g", 2)
    server("HPEXPIREAT", "timed", 4_000_000_000_000, "FIELDS", 1, "f")
    server("XGROUP", "CREATE", "stream", "group", 0)
    server("XREADGROUP", "GROUP", "group", "alice", "COUNT", 1, "STREAMS", "stream", ">")
    server("XGROUP", "CREATECONSUMER", "stream", "group", "idle")
    server("XADD", "empty", "5-5", "a", "b")
    server("XDEL", "empty", "5-5")
    server("SELECT", 3)
    server("MSET", "a", 1, "b", "two")
    server("SELECT", 0)
    server(
        "FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 42 end)"
    )


# Startup


def test_first_start_creates_a_base_and_an_incremental_file() -> None:
    server = SimServer(SimDisk())
    assert names(server.disk) == [
        "appendonly.aof.1.base.rdb",
        "appendonly.aof.1.incr.aof",
        "appendonly.aof.manifest",
    ]
    assert manifest(server.disk) == (
        "file appendonly.aof.1.base.rdb seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n"
    )


def test_disabled_aof_creates_no_files() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("SET", "a", 1)
    assert server.disk.files() == {}
    assert info(server, "aof_enabled") == "0"
    assert b"aof_current_size" not in server("INFO", "persistence")


@pytest.mark.sample(1)
@pytest.mark.parametrize("preamble", ["yes", "no"])
@pytest.mark.parametrize("rewritten", [True, False])
def test_all_data_survive_a_restart(preamble: str, rewritten: bool) -> None:
    server = SimServer(SimDisk(), aof_use_rdb_preamble=preamble)
    fill(server)
    server("DEL", "zset-of-long")  # it has a score of -0, which a command writes as 0
    if rewritten:
        assert server("BGREWRITEAOF") == STARTED
        server.children.finish()
        server.tick()
    groups, consumers = server("XINFO", "GROUPS", "stream"), server("XPENDING", "stream", "group")
    before = digest(server)
    server = again(server)
    assert digest(server) == before
    assert server("FCALL", "f", 0) == 42
    assert server("HPEXPIRETIME", "timed", "FIELDS", 2, "f", "g") == [4_000_000_000_000, -1]
    assert server("XINFO", "GROUPS", "stream") == groups
    assert server("XPENDING", "stream", "group") == consumers
    assert server("XINFO", "STREAM", "empty")[7] == 0 or server("XLEN", "empty") == 0


def test_without_protection_an_rdb_file_alone_is_not_loaded() -> None:
    disk = SimDisk()
    server = SimServer(disk, appendonly="no")
    server("SET", "a", 1)
    server("SAVE")
    server = again(server, protect_files="no")
    assert server("DBSIZE") == 0
    assert any("dump.rdb is not loaded" in line for line in server.log)


def test_loading_updates_no_statistics_and_propagates_nothing() -> None:
    server = SimServer(SimDisk())
    for number in range(100):
        server("RPUSH", "list", number)
    size = len(server.disk.files()[FOLDER + "appendonly.aof.1.incr.aof"])
    server = again(server)
    assert server("INFO", "commandstats") == b"# Commandstats\r\n"
    assert len(server.disk.files()[FOLDER + "appendonly.aof.1.incr.aof"]) == size
    assert info(server, "aof_current_size") == str(size + int(info(server, "aof_base_size")))


def test_nothing_expires_while_loading() -> None:
    server = SimServer(SimDisk())
    server("SET", "a", 1, "PX", 100)
    server("SET", "b", 1, "PX", 100)
    server("PERSIST", "b")
    server.clock.advance(1000)
    server = again(server)
    assert server("GET", "a") is None
    assert server("GET", "b") == b"1"


# Enabling and disabling


def test_aof_can_be_enabled_and_disabled_at_runtime() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("SET", "a", 1)
    assert server("CONFIG", "SET", "appendonly", "yes") == b"OK"
    server("SET", "b", 2)
    assert "temp-appendonly.aof.incr" in names(server.disk)
    assert info(server, "aof_enabled") == "1"
    server.children.finish()
    server.tick()
    assert names(server.disk) == [
        "appendonly.aof.1.base.rdb",
        "appendonly.aof.1.incr.aof",
        "appendonly.aof.manifest",
    ]
    server("SET", "c", 3)
    assert server("CONFIG", "SET", "appendonly", "no") == b"OK"
    name = FOLDER + "appendonly.aof.1.incr.aof"
    assert safe_bytes(server.disk, name) == server.disk.files()[name]
    server("SET", "d", 4)
    assert again(server)("MGET", "a", "b", "c", "d") == [b"1", b"2", b"3", None]


def test_crash_before_the_first_rewrite_ends_restarts_empty() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("SET", "a", 1)
    server("CONFIG", "SET", "appendonly", "yes")
    server("SET", "b", 2)
    assert again(server)("DBSIZE") == 0  # nothing was reported as durable


def test_enabling_fails_if_the_rewrite_cannot_start() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server.children.fork_error = errno.ENOMEM
    assert b"Unable to turn on AOF. Check server logs." in server(
        "CONFIG", "SET", "appendonly", "yes"
    )
    assert server("CONFIG", "GET", "appendonly") == [b"appendonly", b"no"]
    assert info(server, "aof_enabled") == "0"
    assert server("SET", "a", 1) == b"OK"


def test_aof_restart_after_a_data_replacement_is_retried() -> None:
    server = SimServer(SimDisk())
    server.children.fork_error = errno.ENOMEM
    server.engine.data_replaced()
    assert info(server, "aof_enabled") == "1"
    server("SET", "a", 1)
    server.children.fork_error = 0
    server.tick()
    server.children.finish()
    server.tick()
    server("SET", "b", 2)
    assert again(server)("MGET", "a", "b") == [b"1", b"2"]


def test_enabling_waits_for_a_running_child() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("BGSAVE")
    assert server("CONFIG", "SET", "appendonly", "yes") == b"OK"
    server("SET", "a", 1)
    server.children.finish()
    server.tick()
    server("SET", "b", 2)
    server.children.finish()
    server.tick()
    assert again(server)("MGET", "a", "b") == [b"1", b"2"]


def test_aof_can_be_toggled_during_a_rewrite() -> None:
    server = SimServer(SimDisk())
    server("SET", "a", 1)
    server("BGREWRITEAOF")
    server("SET", "b", 2)
    server("CONFIG", "SET", "appendonly", "no")
    assert any(line.startswith("Killing running AOF rewrite child") for line in server.log)
    server("SET", "c", 3)
    server("CONFIG", "SET", "appendonly", "yes")
    server.tick()
    server("SET", "d", 4)
    server.children.finish()
    server.tick()
    assert again(server)("MGET", "a", "b", "c", "d") == [b"1", b"2", b"3", b"4"]


def test_a_save_can_start_right_after_the_aof_is_turned_off_during_a_rewrite() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("CONFIG", "SET", "appendonly", "yes")
    assert info(server, "aof_rewrite_in_progress") == "1"
    server("CONFIG", "SET", "appendonly", "no")
    assert info(server, "aof_rewrite_in_progress") == "0"
    server("BGSAVE")
    assert info(server, "rdb_bgsave_in_progress") == "1"


def test_failed_first_rewrite_is_retried() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("CONFIG", "SET", "appendonly", "yes")
    server("SET", "a", 1)
    server.children.finish(signal=9)
    server.tick()
    assert (
        "Removing the temp incr aof file temp-appendonly.aof.incr in the background" in server.log
    )
    server("SET", "b", 2)
    server.tick()
    server.children.finish()
    server.tick()
    server("SET", "c", 3)
    assert info(server, "aof_enabled") == "1"
    assert again(server)("MGET", "a", "b", "c") == [b"1", b"2", b"3"]


@pytest.mark.parametrize("wanted", ["yes", "no"])
def test_aof_cannot_be_toggled_while_loading(wanted: str) -> None:
    before = "yes" if wanted == "no" else "no"
    server = SimServer(SimDisk(), appendonly=before)
    server("SET", "a", 1)
    server("SAVE")
    replies = []
    later = again(
        server,
        appendonly=before,
        before=lambda client: replies.append(client("CONFIG", "SET", "appendonly", wanted)),
    )
    assert replies == [b"LOADING Redis is loading the dataset in memory"]
    assert later("GET", "a") == b"1"
    assert info(later, "aof_enabled") == str(int(before == "yes"))


@pytest.mark.parametrize("fork_error", [0, errno.ENOMEM])
def test_an_aof_that_never_got_its_base_leaves_nothing_behind(fork_error: int) -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server.children.fork_error = fork_error
    server("CONFIG", "SET", "appendonly", "yes")
    server("CONFIG", "SET", "appendonly", "no")
    server.tick()
    assert names(server.disk) == []
    server.client.send("SHUTDOWN")
    assert server.engine.exit_status == 0


def test_a_write_between_two_attempts_at_the_first_base_is_stored_once() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("CONFIG", "SET", "appendonly", "yes")
    server.children.finish(signal=9)
    server.children.fork_error = errno.ENOMEM
    server.tick()
    server("INCR", "a")
    server.children.fork_error = 0
    rewrite(server)
    assert again(server)("GET", "a") == b"1"


@pytest.mark.parametrize(("before", "after"), [("no", "yes"), ("yes", "no")])
@pytest.mark.parametrize("command", ["BGREWRITEAOF", "BGSAVE"])
def test_toggling_kills_a_rewrite_but_no_save(command: str, before: str, after: str) -> None:
    server = SimServer(SimDisk(), appendonly=before)
    server(command)
    server("CONFIG", "SET", "appendonly", after)
    assert server.children.killed == (command == "BGREWRITEAOF")


def test_writes_to_replaced_data_do_not_reach_the_old_files() -> None:
    server = SimServer(SimDisk())
    server("SET", "a", "old")
    server("BGSAVE")  # delays the new base
    server.engine.data_replaced()
    server("SET", "a", "new")
    assert again(server)("GET", "a") == b"old"


def test_appendonly_has_no_effect_without_a_disk(client: Any) -> None:
    assert client("CONFIG", "SET", "appendonly", "yes") == b"OK"
    assert b"aof_enabled:0" in client("INFO", "persistence")


# Administrative commands


def test_an_exit_without_the_first_base_is_reported_as_a_failure(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    server = SimServer(SimDisk(), appendonly="no")
    notices: list[str] = []
    monkeypatch.setattr(server.engine.host, "notify_supervisor", notices.append)
    server("CONFIG", "SET", "appendonly", "yes")
    server("SHUTDOWN")
    assert "STATUS=Writing initial AOF, can't exit.\n" in notices
    server.client.send("SHUTDOWN", "FORCE")
    assert server.engine.exit_status == 1


def test_debug_loadaof_keeps_the_command_statistics() -> None:
    server = SimServer(SimDisk(), enable_debug_command="yes")
    server("INCR", "a")
    server("DEBUG", "LOADAOF")
    assert b"cmdstat_incr:calls=1," in server("INFO", "commandstats")


def test_shutdown_kills_the_child_and_syncs() -> None:
    server = SimServer(SimDisk())
    server("SET", "a", 1)
    server("BGREWRITEAOF")
    server("SET", "b", 1)
    server.client.send("SHUTDOWN")
    assert "There is a child rewriting the AOF. Killing it!" in server.log
    assert "Calling fsync() on the AOF file." in server.log
    name = FOLDER + "appendonly.aof.2.incr.aof"
    assert safe_bytes(server.disk, name) == server.disk.files()[name] != b""


def test_shutdown_waits_for_the_first_base() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("CONFIG", "SET", "appendonly", "yes")
    assert server("SHUTDOWN").startswith(b"ERR Errors trying to SHUTDOWN")
    assert "Writing initial AOF, can't exit." in server.log
    server.client.send("SHUTDOWN", "FORCE")
    assert "Writing initial AOF. Exit anyway." in server.log


def test_debug_loadaof_reloads_the_data() -> None:
    server = SimServer(SimDisk(), enable_debug_command="yes")
    fill(server)
    before = digest(server)
    size = len(server.disk.files()[FOLDER + "appendonly.aof.1.incr.aof"])
    assert server("DEBUG", "LOADAOF") == b"OK"
    assert digest(server) == before
    assert info(server, "rdb_changes_since_last_save") == "0"
    assert len(server.disk.files()[FOLDER + "appendonly.aof.1.incr.aof"]) == size
    assert server("SET", "z", 1) == b"OK"
    assert again(server)("GET", "z") == b"1"


@pytest.mark.plants_defect
def test_debug_loadaof_loses_no_data_on_an_internal_error(monkeypatch: pytest.MonkeyPatch) -> None:
    server = SimServer(SimDisk(), enable_debug_command="yes")
    server("SET", "a", 1)
    monkeypatch.setattr(AofLoading, "step", None)
    assert server("DEBUG", "LOADAOF").startswith(b"ERR internal")
    assert server("GET", "a") == b"1"


@pytest.mark.slow
def test_functions_survive_a_failed_debug_loadaof_that_has_flushed_them() -> None:
    server = SimServer(SimDisk(), enable_debug_command="yes")
    library = "#!lua name=lib\nredis.register_function('f', function() return 1 end)"
    server("FUNCTION", "FLUSH")
    server("FUNCTION", "LOAD", library)
    server.disk.append("appendonlydir/appendonly.aof.1.incr.aof").write(b"*1\r\n$4\r\nNOPE\r\n")
    assert server("DEBUG", "LOADAOF").startswith(b"ERR Error trying to load the AOF")
    assert server("FCALL", "f", 0) == 1


def test_other_clients_get_a_loading_error_during_debug_loadaof() -> None:
    server = SimServer(
        SimDisk(), TickingClock(), enable_debug_command="yes", busy_reply_threshold=1
    )
    script = "redis.call('set', KEYS[1], 1) for i = 1, 10000 do redis.call('ping') end"
    name = FOLDER + "appendonly.aof.1.incr.aof"
    put(server.disk, name, encode_command((b"EVAL", script.encode(), b"1", b"x")))
    replies: list[bytes] = []
    other = server.connect()
    server.engine.poll_clients = lambda: replies.append(other("PING"))
    assert server("DEBUG", "LOADAOF") == b"OK"
    assert replies[0].startswith(b"LOADING")
    assert other("GET", "x") == b"1"


def test_debug_loadaof_continues_the_sequence_numbers_of_the_manifest() -> None:
    server = SimServer(SimDisk(), enable_debug_command="yes")
    rewrite(server)
    server("CONFIG", "SET", "appendonly", "no")
    rewrite(server)
    assert server("DEBUG", "LOADAOF") == b"OK"
    server("CONFIG", "SET", "appendonly", "yes")
    server.children.finish()
    server.tick()
    assert "appendonly.aof.1.incr.aof" in names(server.disk)


def test_bgrewriteaof_fails_without_a_disk(client: Any) -> None:
    assert client("BGREWRITEAOF") == b"ERR this server has no disk"


@pytest.mark.parametrize("version", [9, 10, 11])
def test_the_inactive_time_of_a_consumer_survives_a_snapshot(version: int) -> None:
    server = SimServer(SimDisk(), appendonly="no", rdb_version=version)
    server("XADD", "s", "1-1", "a", "b")
    server("XGROUP", "CREATE", "s", "g", 0)
    for consumer in ("bob", "bob", "alice"):
        server("XREADGROUP", "GROUP", "g", consumer, "STREAMS", "s", ">")
        server.tick(1000)
    server("SAVE")
    consumers = again(server, appendonly="no")("XINFO", "CONSUMERS", "s", "g")
    assert [(each[5], each[7]) for each in consumers] == [(1000, -1), (2000, 3000)]
