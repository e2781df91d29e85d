"""When saves and rewrites start by themselves: Redis' limits from both sides, and repeatedly."""

import errno

import pytest

from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from tests.support.simlog import again, info, rewrite
from tests.support.simserver import SimServer

DEFAULT_SAVE = "3600 1 300 100 60 10000"
MINUTE_MS = 60_000
DAY_MS = 86_400_000
SIGKILL = 9


def saving_server(points: str) -> SimServer:
    server = SimServer(SimDisk(), appendonly="no", journal="no")
    server("CONFIG", "SET", "save", points)
    return server


def change(server: SimServer, count: int) -> None:
    """Make ``count`` changes. Each element of a list counts as one."""
    if count:
        server("RPUSH", "list", *[b"x"] * count)


def starts_child(server: SimServer, after_ms: int = 0) -> bool:
    """Let time pass, and return whether the server then starts a child process."""
    before = len(server.children.jobs)
    server.tick(after_ms)
    return len(server.children.jobs) > before


def end_child(server: SimServer, signal: int = 0) -> None:
    server.children.finish(signal)
    server.tick(0)


def grow_aof_to(server: SimServer, size: int) -> None:
    """Write a key whose value makes the AOF exactly ``size`` bytes long."""
    server("SET", "padding", "")  # this may add a SELECT
    missing = size - int(info(server, "aof_current_size"))
    overhead = len(encode_command([b"SET", b"padding", bytes(missing)])) - missing
    server("SET", "padding", bytes(missing - overhead))
    assert info(server, "aof_current_size") == str(size)


# Save points


@pytest.mark.parametrize(("seconds", "changes"), [(3600, 1), (300, 100), (60, 10_000)])
def test_a_save_point_needs_exactly_its_number_of_changes(seconds: int, changes: int) -> None:
    server = saving_server(DEFAULT_SAVE)
    change(server, changes - 1)
    assert not starts_child(server, (seconds + 1) * 1000)
    change(server, 1)
    assert starts_child(server)


@pytest.mark.parametrize("command", ["SAVE", "BGSAVE", "FLUSHALL"])
def test_the_time_of_a_save_point_counts_from_the_last_save(command: str) -> None:
    server = saving_server("60 1")
    server.tick(DAY_MS)
    server(command)
    end_child(server)
    change(server, 1)
    assert not starts_child(server, MINUTE_MS + 999)  # Redis compares whole seconds
    assert starts_child(server, 1)


def test_a_save_point_of_one_second_saves_every_other_second() -> None:
    server = saving_server("1 1")
    started_ms = []
    for time_ms in range(100, 7000, 100):
        change(server, 1)
        if starts_child(server, 100):
            started_ms.append(time_ms)
        server.children.finish()
    assert started_ms == [2000, 4000, 6000]


def test_changes_during_a_background_save_count_for_the_next_one() -> None:
    server = saving_server("60 3")
    change(server, 3)
    for _ in range(2):
        assert starts_child(server, DAY_MS)
        change(server, 2)
        end_child(server)
        assert not starts_child(server, DAY_MS)
        change(server, 1)


def test_a_child_that_is_noticed_after_a_newer_save_does_not_bring_back_changes() -> None:
    server = saving_server("60 1")
    server("BGSAVE")
    change(server, 5)
    server.children.finish()
    server("FLUSHALL")
    before = info(server, "rdb_changes_since_last_save")
    server.tick()
    assert info(server, "rdb_changes_since_last_save") == before


def test_a_save_point_waits_for_a_rewrite_which_does_not_count_as_a_save() -> None:
    server = saving_server("60 1")
    change(server, 1)
    server("BGREWRITEAOF")
    assert not starts_child(server, DAY_MS)
    end_child(server)
    assert info(server, "rdb_bgsave_in_progress") == "1"


def test_a_scheduled_save_and_a_scheduled_rewrite_each_run_once() -> None:
    server = SimServer(SimDisk())
    server.feed(("MULTI",), ("BGSAVE",), ("BGREWRITEAOF",), ("EXEC",))
    for _ in range(4):
        end_child(server)
    assert server.children.jobs == ["redis-aof-rewrite", "redis-rdb-bgsave"]


def test_a_save_does_not_take_a_running_rewrite_for_an_earlier_background_save() -> None:
    server = saving_server("")
    server("BGSAVE")
    end_child(server)
    server("BGREWRITEAOF")
    assert server("SAVE") == b"OK"
    assert not server.children.killed


def test_a_scheduled_save_outlasts_a_failed_fork() -> None:
    server = saving_server("")
    server.feed(("MULTI",), ("BGSAVE",), ("EXEC",))
    server.children.fork_error = errno.EAGAIN
    server.tick(DAY_MS)
    server.children.fork_error = 0
    assert not starts_child(server, 5999)
    assert starts_child(server, 1)


def test_a_save_point_precedes_an_automatic_rewrite_which_precedes_a_scheduled_save() -> None:
    server = SimServer(SimDisk(), auto_aof_rewrite_min_size=0)
    server("CONFIG", "SET", "save", "60 1")
    server.feed(("MULTI",), ("SET", "k", bytes(1000)), ("BGSAVE",), ("EXEC",))
    server.tick(DAY_MS)
    for _ in range(3):
        end_child(server)
    assert server.children.jobs == ["redis-rdb-bgsave", "redis-aof-rewrite", "redis-rdb-bgsave"]


# Automatic rewrites


@pytest.mark.parametrize(("size", "is_due"), [(5000, False), (5001, True)])
def test_an_aof_is_rewritten_only_above_the_minimum_size(size: int, is_due: bool) -> None:
    server = SimServer(SimDisk(), auto_aof_rewrite_min_size=5000)
    grow_aof_to(server, size)
    assert starts_child(server) is is_due


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("missing", "is_due"), [(1, False), (0, True)])
def test_an_aof_is_rewritten_when_it_has_doubled(
    restarts: bool, missing: int, is_due: bool
) -> None:
    """A rewrite remembers the size of both files. After a restart only that of the base counts."""
    server = SimServer(SimDisk(), rdbcompression="no")
    server("SET", "before", bytes(3000))
    server("BGREWRITEAOF")
    server("SET", "during", bytes(500))
    end_child(server)
    size = server.disk.size("appendonlydir/appendonly.aof.2.base.rdb")
    if restarts:
        server = again(server)
    else:
        size += server.disk.size("appendonlydir/appendonly.aof.2.incr.aof")
    server("CONFIG", "SET", "auto-aof-rewrite-min-size", 0)
    grow_aof_to(server, 2 * size - missing)
    assert starts_child(server) is is_due


def test_after_a_successful_rewrite_the_backoff_begins_at_one_minute_again() -> None:
    server = SimServer(SimDisk(), auto_aof_rewrite_min_size=0)
    for size in (5000, 50_000):
        grow_aof_to(server, size)
        assert starts_child(server)
        for _ in range(3):
            end_child(server, SIGKILL)
        assert not starts_child(server, MINUTE_MS - 1)
        assert starts_child(server, 1)
        end_child(server, SIGKILL)
        rewrite(server)  # a request does not wait for the backoff
        assert info(server, "aof_last_bgrewrite_status") == "ok"


# Statistics


@pytest.mark.parametrize(
    ("command", "counter", "duration"),
    [
        ("BGSAVE", "rdb_saves", "rdb_last_bgsave_time_sec"),
        ("BGREWRITEAOF", "aof_rewrites", "aof_last_rewrite_time_sec"),
    ],
)
def test_each_child_is_counted_and_timed(command: str, counter: str, duration: str) -> None:
    server = SimServer(SimDisk())
    for count, seconds in enumerate((7, 3), 1):
        server(command)
        server.tick(seconds * 1000)
        end_child(server)
        assert (info(server, counter), info(server, duration)) == (str(count), str(seconds))


def test_failed_saves_are_counted_until_one_succeeds() -> None:
    server = saving_server("")
    for signal, count in ((SIGKILL, "1"), (SIGKILL, "2"), (0, "0")):
        server("BGSAVE")
        end_child(server, signal)
        assert info(server, "rdb_saves_consecutive_failures") == count
