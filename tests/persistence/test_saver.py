"""RDB saving and loading: scheduling, failure handling and real child processes."""

import errno
import os
import signal
import time
from pathlib import Path
from typing import Any

import pytest

from pyredis.base.interfaces.system import ChildEnd, Report
from pyredis.base.system.linux import private_dirty_bytes
from pyredis.base.version import REDIS_VERSION
from pyredis.data.codec.codes import MODULE
from pyredis.data.codec.encoding import encode_length
from pyredis.data.codec.module_data import module_id_of
from pyredis.persistence.loading import LoadError
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.process.children import ForkedChildren
from tests.support import EngineClient, RedisProcess
from tests.support.clocks import TickingClock
from tests.support.saving import Server, filled, loading_server, put
from tests.support.simserver import SimServer
from tests.support.systems import descriptors

OK = b"OK"
STARTED = b"Background saving started"


@pytest.fixture
def server() -> Server:
    return Server()


# SAVE, BGSAVE, LASTSAVE


def test_save_writes_the_file_and_updates_info(server: Server) -> None:
    server("SET", "a", "1")
    assert server.info("rdb_changes_since_last_save") == "1"
    before = server("LASTSAVE")
    server.client.clock.advance(5000)
    assert server("SAVE") == OK
    assert server("LASTSAVE") == before + 5
    assert server.log == ["DB saved on disk"]
    assert list(server.disk.files()) == ["dump.rdb"]
    assert server.info("rdb_changes_since_last_save") == "0"
    assert server.info("rdb_saves") == "1"


def test_failed_save_returns_an_error_and_allows_writes(server: Server) -> None:
    server("SET", "a", "1")
    server.disk.faults["write"] = errno.ENOSPC
    assert server("SAVE") == b"ERR"
    assert server.logged("No space left on device")
    assert server.info("rdb_changes_since_last_save") == "1"
    assert server.info("rdb_last_bgsave_status") == "ok"  # this field covers only background saves
    assert server("SET", "a", "2") == OK


def test_bgsave_writes_the_file_and_updates_info(server: Server) -> None:
    server("MSET", "a", 1, "b", 2)
    assert server("BGSAVE") == STARTED
    server("SET", "c", 3)
    assert server.info("rdb_bgsave_in_progress") == "1"
    for words in (("BGSAVE",), ("BGSAVE", "SCHEDULE"), ("SAVE",)):
        assert server(*words) == b"ERR Background save already in progress"
    server.tick(2000)
    assert server.info("rdb_current_bgsave_time_sec") == "2"
    assert server.info("current_save_keys_processed") == "2"
    assert server.info("current_save_keys_total") == "2"
    assert server.info("current_fork_perc") == "100.00"
    assert server.info("current_cow_size") == str(5 << 20)
    assert server.info("current_cow_peak") == str(6 << 20)
    server.tick(3000)
    assert server.info("current_cow_size_age") == "3"
    server.children.finish()
    server.tick(1000)
    assert server.log == [
        "DB saved on disk",
        "Background saving started by pid 1001",
        "Background saving terminated with success",
    ]
    for name, value in {
        "rdb_bgsave_in_progress": 0,
        "rdb_last_bgsave_status": "ok",
        "rdb_last_bgsave_time_sec": 6,
        "rdb_current_bgsave_time_sec": -1,
        "rdb_changes_since_last_save": 1,  # a write after the fork is not in the file
        "rdb_last_cow_size": 5 << 20,
        "current_cow_size": 0,
        "current_save_keys_total": 0,
        "rdb_saves": 1,
        "total_forks": 1,
    }.items():
        assert server.info(name) == str(value), name


def test_bgsave_validates_its_arguments(server: Server) -> None:
    for words in (("nope",), ("SCHEDULE", "x")):
        assert server("BGSAVE", *words) == b"ERR syntax error"
    assert server("BGSAVE", "schedule") == STARTED


def test_bgsave_in_a_transaction_is_deferred(server: Server) -> None:
    server("MULTI")
    server("BGSAVE")
    server("SET", "a", "1")
    assert server("EXEC") == [b"Background saving scheduled", OK]
    assert server.info("rdb_bgsave_in_progress") == "0"
    server.tick(0)
    assert server.info("rdb_bgsave_in_progress") == "1"
    server("MULTI")
    assert server("SAVE") == b"ERR Command not allowed inside a transaction"


def test_bgsave_cancel_ends_a_running_or_scheduled_save() -> None:
    server = SimServer(SimDisk())
    server.feed(("SET", "a", "1"), ("MULTI",), ("BGSAVE",), ("EXEC",))
    assert server("BGSAVE", "CANCEL") == b"Scheduled background saving cancelled"
    assert server("BGSAVE", "CANCEL").startswith(b"ERR Background saving is currently not")
    server("BGSAVE")
    assert server("BGSAVE", "CANCEL") == b"Background saving cancelled"
    server.tick()
    info = server("INFO", "persistence")
    assert b"rdb_bgsave_in_progress:0" in info
    assert b"rdb_last_bgsave_status:ok" in info
    assert b"rdb_changes_since_last_save:1" in info


def test_save_commands_fail_without_a_disk(client: EngineClient) -> None:
    for words in (("SAVE",), ("BGSAVE",), ("DEBUG", "RELOAD")):
        client.engine.config.enable_debug_command = "yes"
        assert client(*words) == b"ERR this server has no disk"


def test_resetstat_clears_the_save_counters(server: Server) -> None:
    server("BGSAVE")
    server("CONFIG", "RESETSTAT")
    for name in ("rdb_saves", "total_forks", "latest_fork_usec"):
        assert server.info(name) == "0"


# Save points


def test_save_points_trigger_a_background_save(server: Server) -> None:
    server("CONFIG", "SET", "save", "100 3 10 5")
    for _ in range(4):
        server("INCR", "n")
    server.tick(100_000)
    assert not server.children.jobs  # 100 seconds have not passed yet
    server.tick(1000)
    assert server.logged("3 changes in 100 seconds. Saving...")
    server.children.finish()
    server.tick(0)
    assert server.info("rdb_last_bgsave_status") == "ok"
    for _ in range(5):
        server("INCR", "n")
    server.tick(11_000)
    assert server.logged("5 changes in 10 seconds. Saving...")


def test_nothing_is_saved_without_save_points() -> None:
    server = Server(save="")
    server("SET", "a", "1")
    server.tick(10_000_000)
    assert server.log == []


def test_failed_save_is_retried_in_the_sixth_second(server: Server) -> None:
    server("CONFIG", "SET", "save", "1 1")
    server("SET", "a", "1")
    server.disk.faults["write"] = errno.ENOSPC
    server.tick(2000)
    server.children.finish()
    server.tick(100)
    assert server.logged("Background saving error")
    server.tick(5899)  # Redis waits for more than five whole seconds
    assert len(server.children.jobs) == 1
    del server.disk.faults["write"]
    server.tick(1)
    assert len(server.children.jobs) == 2
    server.children.finish()
    server.tick(0)
    assert server.info("rdb_last_bgsave_status") == "ok"


def test_flushall_saves_the_empty_dataset() -> None:
    for points, saved in (("1 1", True), ("", False)):
        server = Server(save=points)
        server("SET", "a", "1")
        server("BGSAVE")
        file = server.disk.files()["dump.rdb"]
        assert server("FLUSHALL") == OK
        assert server.children.killed
        assert (server.disk.files()["dump.rdb"] != file) is saved
        server.tick(0)
        assert server.logged("Background saving terminated by signal 10")
        assert server.info("rdb_last_bgsave_status") == "ok"


# Refusing writes


def failed_server() -> Server:
    server = Server()
    server("SET", "a", "1")
    server.disk.faults["rename"] = errno.EACCES
    server("BGSAVE")
    server.children.finish()
    server.tick(0)
    return server


def test_writes_are_refused_while_saving_fails() -> None:
    server = failed_server()
    assert server.info("rdb_last_bgsave_status") == "err"
    other = server.client.another()
    for words in (("SET", "a", "2"), ("PING",), ("EVAL", "#!lua\nreturn 1", 0), ("DEL", "a")):
        assert server(*words).startswith(b"MISCONF Redis is configured to save RDB snapshots")
        assert other(*words).startswith(b"MISCONF ")
    assert server("EVAL", "return redis.call('SET', 'a', 2)", 0).startswith(b"MISCONF ")
    assert server("EVAL", "#!lua flags=no-writes\nreturn 1", 0) == 1
    assert server("GET", "a") == b"1"
    server.disk.faults.clear()
    assert server("SAVE") == OK
    assert server("SET", "a", "2") == OK
    assert other("PING") == b"PONG"


def test_transaction_with_a_write_is_refused_entirely() -> None:
    server = Server()
    server("MULTI")
    server("SET", "a", "2")
    other = EngineClient(server.node, server.client.clock)
    server.disk.faults["write"] = errno.ENOSPC
    other("BGSAVE")
    server.children.finish()
    server.tick(0)
    assert server("EXEC").startswith(b"EXECABORT Transaction discarded because of: MISCONF")


@pytest.mark.parametrize("setting", [("save", ""), ("stop-writes-on-bgsave-error", "no")])
def test_writes_are_refused_only_with_stop_writes_on_bgsave_error(setting: tuple[str, str]) -> None:
    server = failed_server()
    assert server("CONFIG", "SET", *setting) == OK
    assert server("SET", "a", "2") == OK
    assert server("CONFIG", "SET", "save", "1 1", "stop-writes-on-bgsave-error", "yes") == OK
    assert server("SET", "a", "3").startswith(b"MISCONF ")


def test_failed_fork_counts_as_a_failed_save(server: Server) -> None:
    server.children.fork_error = errno.ENOMEM
    assert server("BGSAVE") == b"ERR"
    assert server.log == ["Can't save in background: fork: Cannot allocate memory"]
    assert server.info("rdb_last_bgsave_status") == "err"
    assert server("SET", "a", "1").startswith(b"MISCONF ")


def test_killed_child_is_logged_and_bgsave_works_again(server: Server) -> None:
    server("BGSAVE")
    put(server.disk, "temp-1001.rdb", b"half")
    server.children.finish(signal=9)
    server.tick(0)
    assert server.logged("Background saving terminated by signal 9")
    assert "temp-1001.rdb" not in server.disk.files()
    assert server.info("rdb_last_bgsave_status") == "err"
    assert server("BGSAVE") == STARTED


# Shutdown


def test_shutdown_saves_if_save_points_are_set() -> None:
    for points, words, saves in (
        ("1 1", (), True),
        ("1 1", ("NOSAVE",), False),
        ("", (), False),
        ("", ("SAVE",), True),
    ):
        server = Server(save=points)
        server.client.send("SHUTDOWN", *words)
        assert server.engine.exit_status == 0
        assert server.logged("Saving the final RDB snapshot before exiting.") is saves
        assert ("dump.rdb" in server.disk.files()) is saves


def test_shutdown_fails_if_the_save_fails_unless_forced(server: Server) -> None:
    server.disk.faults["create"] = errno.EROFS
    assert server("SHUTDOWN") == b"ERR Errors trying to SHUTDOWN. Check logs."
    assert server.engine.exit_status is None
    assert server.logged("Error trying to save the DB, can't exit.")
    assert server("SET", "a", "1") == OK
    server.client.send("SHUTDOWN", "FORCE")
    assert server.engine.exit_status == 0
    assert server.logged("Error trying to save the DB. Exit anyway.")


def test_shutdown_kills_the_child(server: Server) -> None:
    server("BGSAVE")
    put(server.disk, "temp-1001.rdb", b"half")
    server.client.send("SHUTDOWN", "NOSAVE")
    assert server.children.killed
    assert server.logged("There is a child saving an .rdb. Killing it!")
    assert "temp-1001.rdb" not in server.disk.files()


# Loading


def test_debug_reload_saves_and_loads() -> None:
    server = filled()
    digest = server("DEBUG", "DIGEST")
    assert server("DEBUG", "RELOAD") == OK
    assert server("DEBUG", "DIGEST") == digest
    assert server("FCALL", "f", 0) == 1
    assert server("PTTL", "t") == 100_000
    assert server.log[-2:] == [
        "Done loading RDB, keys loaded: 3, keys expired: 0.",
        "DB reloaded by DEBUG RELOAD",
    ]
    server("SET", "b", "2")
    assert server("DEBUG", "RELOAD", "NOSAVE") == OK
    assert server("EXISTS", "b") == 0
    server.client.clock.advance(100_001)
    assert server("DEBUG", "RELOAD", "NOSAVE") == OK
    assert server.info("rdb_last_load_keys_expired") == "1"
    assert server.info("rdb_last_load_keys_loaded") == "2"
    server.engine.ks._check()


def test_debug_reload_can_merge_into_existing_data() -> None:
    server = filled()
    server("SAVE")
    server("SET", "b", "2")
    server("SET", "a", "other", "EX", 100)
    assert server("DEBUG", "RELOAD", "nosave", "noflush").startswith(b"ERR Error trying to load")
    assert server("GET", "a") == b"other"
    server("FUNCTION", "FLUSH")
    assert server("DEBUG", "RELOAD", "NOSAVE", "NOFLUSH", "MERGE") == OK
    assert server("MGET", "a", "b") == [b"1", b"2"]
    assert server("TTL", "a") == -1
    assert server("PTTL", "t") == 100_000
    assert server("FCALL", "f", 0) == 1
    server.engine.ks._check()


def test_debug_reload_rejects_invalid_options(server: Server) -> None:
    server.engine.config.enable_debug_command = "yes"
    assert server("DEBUG", "RELOAD", "x").startswith(b"ERR DEBUG RELOAD only supports the MERGE")
    server.disk.faults["write"] = errno.ENOSPC
    assert server("DEBUG", "RELOAD") == b"ERR"


@pytest.mark.parametrize(
    ("damage", "phrase"),
    [
        (lambda data: data[:-3], "Short read or OOM loading DB. The snapshot cannot be used"),
        (lambda data: data[:-1] + bytes((data[-1] ^ 1,)), "RDB CRC error"),
        (lambda data: b"REDIS0099" + data[9:], "Can't handle RDB format version 99"),
        (lambda data: b"VALKE" + data[5:], "Wrong signature trying to load DB from file"),
        (lambda data: b"", "Short read or OOM loading DB"),
        (lambda data: data.replace(b"register_f", b"register_x"), "RDB CRC error"),
    ],
)
def test_failed_load_changes_nothing(damage: Any, phrase: str) -> None:
    server = filled()
    server("SAVE")
    put(server.disk, "dump.rdb", damage(server.disk.files()["dump.rdb"]))
    server("SET", "b", "2")
    digest = server("DEBUG", "DIGEST")
    expected = b"ERR Error trying to load the RDB dump, check server logs."
    assert server("DEBUG", "RELOAD", "NOSAVE") == expected
    assert server.logged(phrase)
    assert server.logged("Internal error in RDB reading offset")
    assert server("DEBUG", "DIGEST") == digest
    assert server("FCALL", "f", 0) == 1


@pytest.mark.parametrize("module", ["checksums", "signature"])
def test_name_in_the_file_does_not_change_the_kind_of_error(server: Server, module: str) -> None:
    record = bytes([MODULE]) + b"\x01k" + encode_length(module_id_of(module, 1))
    put(server.disk, "dump.rdb", b"REDIS0011" + record)
    server.node.loader.begin_loading()
    with pytest.raises(LoadError, match=r"^Internal error in RDB") as raised:
        server.node.loader.load_slice()
    assert module in raised.value.content_error
    assert raised.value.is_permanent


def test_invalid_function_library_fails_the_load() -> None:
    server = filled()
    server("SAVE")
    data = server.disk.files()["dump.rdb"]
    put(server.disk, "dump.rdb", data[:-8].replace(b"register_f", b"register_x") + bytes(8))
    server("DEL", "a")
    assert server("DEBUG", "RELOAD", "NOSAVE").startswith(b"ERR Error trying to load")
    assert server.logged("Failed loading functions of the RDB file")
    assert server("EXISTS", "a", "l") == 1
    assert server("FCALL", "f", 0) == 1


@pytest.mark.parametrize(
    ("policy", "question"), [("allkeys-lru", "IDLETIME"), ("allkeys-lfu", "FREQ")]
)
def test_lru_and_lfu_metadata_survive_a_reload(policy: str, question: str) -> None:
    server = filled(**{"maxmemory-policy": policy})
    for _ in range(300):
        server("GET", "a")
    server.client.clock.advance(90_000)
    before = server("OBJECT", question, "a")
    assert before > 5
    assert server("DEBUG", "RELOAD") == OK
    assert server("OBJECT", question, "a") == before


def test_loading_proceeds_in_slices_and_answers_clients() -> None:
    server = loading_server()
    loader = server.node.loader
    blocked = server.client.another()
    blocked("MULTI")
    blocked("GET", "a")
    assert loader.begin_loading()
    assert loader.load_slice() == 0.0
    assert server("GET", "a") == b"LOADING Redis is loading the dataset in memory"
    assert blocked("EXEC").startswith(b"EXECABORT Transaction discarded because of: LOADING")
    assert server.client.another()("SAVE").startswith(b"LOADING ")
    assert server("CONFIG", "SET", "repl-diskless-load", "disabled").startswith(b"LOADING ")
    assert server.info("loading") == "1"
    assert server.info("loading_loaded_bytes") == "100000"
    assert 0 < float(server.info("loading_loaded_perc")) < 100
    assert int(server.info("loading_total_bytes")) > 200_000
    assert server.info("loading_eta_seconds") == "1"
    server.tick(2000)
    assert int(server.info("loading_eta_seconds")) > 1
    while loader.load_slice() is not None:
        pass
    assert server.info("loading") == "0"
    assert server("DBSIZE") == 20_003
    assert server("GET", "key:777") == b"value:777"
    assert server.logged(f"Loading RDB produced by version {REDIS_VERSION}")
    assert server.logged("DB loaded from disk: ")
    assert "loading_start_time" not in str(server("INFO", "persistence"))


def test_long_load_logs_its_progress() -> None:
    server = loading_server()
    loader = server.node.loader
    loader.begin_loading()
    loader.load_slice()
    server.client.clock.advance(6000)
    loader.load_slice()
    assert any(line.startswith("Loading DB: ") and "MB/s" in line for line in server.log)


def test_missing_file_is_accepted_and_a_bad_file_is_an_error(server: Server) -> None:
    loader = server.node.loader
    assert not loader.begin_loading()
    server.disk.faults["open"] = errno.EACCES
    with pytest.raises(LoadError, match=r"can.t open the RDB file"):
        loader.begin_loading()
    server.disk.faults.clear()
    put(server.disk, "dump.rdb", b"nonsense that is no file of ours")
    loader.begin_loading()
    with pytest.raises(LoadError, match="Wrong signature"):
        loader.load_slice()
    assert server("PING") == b"PONG"


def test_key_load_delay_slows_down_loading() -> None:
    server = loading_server()
    server.engine.config.key_load_delay = 100
    loader = server.node.loader
    loader.begin_loading()
    pause_s = loader.load_slice()
    assert loader.loading is not None
    assert pause_s == pytest.approx(loader.loading.keys * 100 / 1e6)


# Real children


@pytest.fixture
def children() -> ForkedChildren:
    return ForkedChildren(lambda level, text: None)


def end_of(children: ForkedChildren) -> ChildEnd:
    deadline = time.monotonic() + 20
    while (end := children.poll()) is None:
        assert time.monotonic() < deadline
    return end


@pytest.mark.unix("forks")
def test_child_sees_the_data_as_of_the_fork(children: ForkedChildren, tmp_path: Path) -> None:
    data = [b"before"]

    def job(process_id: int, report: Report) -> bool:
        (tmp_path / "out").write_bytes(b"%d %b" % (process_id, data[0]))
        report(7)
        return True

    process_id = children.start("redis-rdb-bgsave", job)
    data[0] = b"after"
    assert end_of(children).succeeded
    assert children.poll() is None
    assert (tmp_path / "out").read_bytes() == b"%d before" % process_id
    assert children.report.keys == 7
    assert children.report.cow_bytes == children.report.cow_peak_bytes
    assert (children.report.cow_bytes > 0) == (private_dirty_bytes() > 0)


@pytest.mark.unix("forks")
def test_failing_child_reports_its_exit_status(children: ForkedChildren) -> None:
    def raises(process_id: int, report: Report) -> bool:
        raise RuntimeError

    children.start("redis-rdb-bgsave", lambda process_id, report: False)
    assert end_of(children) == ChildEnd(1)
    children.start("redis-rdb-bgsave", raises)
    assert end_of(children) == ChildEnd(1)


def _sleeps(process_id: int, report: Report) -> bool:
    time.sleep(60)
    return True


@pytest.mark.unix("forks")
def test_killed_child_reports_its_signal(children: ForkedChildren) -> None:
    process_id = children.start("redis-rdb-bgsave", _sleeps)
    os.kill(process_id, signal.SIGKILL)
    assert end_of(children) == ChildEnd(0, signal.SIGKILL)
    children.start("redis-rdb-bgsave", _sleeps)
    assert children.poll() is None
    children.kill()
    children.kill()
    end = end_of(children)
    assert end.signal
    assert end.was_killed
    children.kill()


@pytest.mark.unix("forks")
def test_a_fork_that_fails_leaves_nothing_open(
    children: ForkedChildren, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fails() -> int:
        raise OSError(errno.EAGAIN, "no")

    monkeypatch.setattr(os, "fork", fails)
    before = descriptors()
    with pytest.raises(OSError, match="no"):
        children.start("redis-rdb-bgsave", _sleeps)
    assert descriptors() == before
    assert children.poll() is None


def test_rdb_file_of_redis_is_loaded(real_redis: RedisProcess) -> None:
    """An in-process engine loads an RDB file that redis-server has written."""
    real = real_redis.client()
    real("FLUSHALL")
    real("MSET", "a", 1, "b", "two")
    real("SAVE")
    data = (Path(real_redis.folder) / "dump.rdb").read_bytes()
    server = Server()
    put(server.disk, "dump.rdb", data)
    server.engine.config.enable_debug_command = "yes"
    assert server("DEBUG", "RELOAD", "NOSAVE") == OK
    assert server("DEBUG", "DIGEST") == real("DEBUG", "DIGEST")
    real.close()


@pytest.mark.parametrize("options", ["NOSAVE", "NOSAVE NOFLUSH MERGE"])
def test_clients_notice_a_key_that_a_reload_brings_back(server: Server, options: str) -> None:
    server.engine.config.enable_debug_command = "yes"
    for request in ("SET k 1", "SAVE", "DEL k"):
        server(*request.split())
    client = EngineClient(server.engine.ctx.node, server.engine.clock)
    for request in ("HELLO 3", "CLIENT TRACKING ON", "GET k", "WATCH k", "MULTI"):
        client(*request.split())
    assert server("DEBUG", "RELOAD", *options.split()) == OK
    assert client.replies() == [[b"invalidate", None]]
    assert client("EXEC") is None


# Children, retries and statistics


def test_statistics_of_saves_begin_empty(server: Server) -> None:
    assert server.info("rdb_last_bgsave_time_sec") == "-1"
    for name in (
        "rdb_last_cow_size",
        "rdb_last_load_keys_loaded",
        "rdb_last_load_keys_expired",
        "total_forks",
        "latest_fork_usec",
    ):
        assert server.info(name) == "0"


def test_the_duration_of_a_fork_is_reported() -> None:
    server = Server(clock=TickingClock(step_us=1000), latency_monitor_threshold=1)
    server.node.child.start("rdb", "title", lambda process_id, report: True, lambda end: None)
    assert server.info("latest_fork_usec") == "1000"
    assert len(server("LATENCY", "HISTORY", "fork")) == 1


def test_a_synchronous_save_kills_the_child_with_older_data(server: Server) -> None:
    server("BGSAVE")
    assert server.node.saver.write_file()
    assert server.children.killed


def test_flushall_does_not_kill_an_aof_rewrite(server: Server) -> None:
    server("BGREWRITEAOF")
    server("FLUSHALL")
    assert not server.children.killed


def test_a_scheduled_save_also_waits_after_a_failure(server: Server) -> None:
    server.children.fork_error = errno.ENOMEM
    server.feed(("MULTI",), ("BGSAVE",), ("EXEC",))
    server.tick()
    server.children.fork_error = 0
    server.tick(5999 - server.engine.monotonic_ms)
    assert not server.children.at_work
    server.tick(1)
    assert server.children.at_work


def test_the_supervisor_is_told_about_the_final_save(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    notices: list[str] = []
    monkeypatch.setattr(server.engine.host, "notify_supervisor", notices.append)
    server.disk.free_bytes = 0
    server("SHUTDOWN")
    assert "STATUS=Saving the final RDB snapshot\n" in notices
    assert "STATUS=Error trying to save the DB, can't exit.\n" in notices
