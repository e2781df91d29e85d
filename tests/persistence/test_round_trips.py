"""Every way of storing the data restores all databases, expiration times and libraries."""

from typing import Any

import pytest

from pyredis.base.interfaces.system import Job
from pyredis.persistence.loading import LoadError
from pyredis.server.inmemory.disk import SimDisk
from tests.support.disks import ManualChildren
from tests.support.simlog import again, last_file, put
from tests.support.simserver import SimServer

DATABASES = (1, 2, 15)  # the first is empty, and there is a gap before the last
TTL_MS = 100_000
LONG_LIST = range(65)  # a rewrite puts at most 64 elements into one command
FORMS = [
    pytest.param("BGSAVE", {"appendonly": "no"}, id="RDB file"),
    pytest.param("BGREWRITEAOF", {}, id="RDB base"),
    pytest.param("BGREWRITEAOF", {"aof_use_rdb_preamble": "no"}, id="base of commands"),
]


class LateThreads(ManualChildren):
    """Children that share the server's memory, and do their work only in ``finish``."""

    shares_memory = True

    def start(self, title: str, job: Job) -> int:
        self._job = job
        return super().start(title, lambda process_id, report: True)

    def finish(self, signal: int = 0) -> None:
        assert self._job(self._process_id, self._report_keys)
        super().finish(signal)


def write(server: SimServer) -> None:
    """Change each database differently, with commands that show if they are applied twice."""
    for index in DATABASES:
        server.feed(
            ("SELECT", index),
            ("INCRBY", "counter", index),
            ("RPUSH", "list", *LONG_LIST),
            ("APPEND", "lasting", index),
            ("PEXPIRE", "counter", TTL_MS + index),
            ("PEXPIRE", "list", 2 * TTL_MS + index),
        )


def filled(**settings: Any) -> SimServer:
    server = SimServer(SimDisk(), enable_debug_command="yes", **settings)
    write(server)
    return server


def in_each_database(server: SimServer, *commands: str) -> list[list[Any]]:
    requests = [tuple(command.split()) for command in commands]
    return [server.feed(("SELECT", index), *requests)[1:] for index in DATABASES]


def contents(server: SimServer) -> list[list[Any]]:
    times = [f"PEXPIRETIME {key}" for key in ("counter", "list", "lasting")]
    return in_each_database(server, "MGET counter lasting", "LRANGE list 0 -1", *times)


@pytest.mark.parametrize("has_fork", [True, False])
@pytest.mark.parametrize(("command", "settings"), FORMS)
def test_each_snapshot_has_the_data_as_of_its_start(
    command: str, settings: dict[str, str], has_fork: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("gc.freeze", lambda: None)  # it would keep the garbage of other tests
    server = filled(**settings)
    children = ManualChildren() if has_fork else LateThreads()
    server.node.child.connect(children)
    for _ in range(2):
        at_start = contents(server)
        server(command)
        server.tick()
        write(server)
        children.finish()
        server.tick()
    expected = at_start if command == "BGSAVE" else contents(server)
    assert contents(again(server, **settings)) == expected


@pytest.mark.parametrize(("command", "settings"), FORMS)
def test_all_libraries_are_stored(command: str, settings: dict[str, Any]) -> None:
    server = SimServer(SimDisk(), **settings)
    for name in ("one", "two"):
        code = f"#!lua name={name}\nredis.register_function('{name}', function() return 1 end)"
        server("FUNCTION", "LOAD", code)
    server(command)
    server.children.finish()
    server.tick()
    assert again(server, **settings).feed(("FCALL", "one", 0), ("FCALL", "two", 0)) == [1, 1]


@pytest.mark.parametrize(
    ("policy", "measure"), [("allkeys-lru", "IDLETIME"), ("allkeys-lfu", "FREQ")]
)
def test_keys_keep_both_their_ttl_and_their_access_data(policy: str, measure: str) -> None:
    server = filled(maxmemory_policy=policy, lfu_log_factor=0)
    write(server)
    server.tick(20_000)
    reads = (f"OBJECT {measure} counter", f"OBJECT {measure} list", "PTTL counter", "PTTL list")
    before = in_each_database(server, *reads)
    assert server("DEBUG", "RELOAD") == b"OK"
    assert in_each_database(server, *reads) == before


@pytest.mark.parametrize(
    ("downtime_ms", "sizes"),
    [(TTL_MS + 1, [3, 3, 3]), (TTL_MS + 2, [2, 3, 3]), (3 * TTL_MS, [1, 1, 1])],
)
def test_a_key_is_loaded_up_to_its_last_millisecond(downtime_ms: int, sizes: list[int]) -> None:
    server = filled(appendonly="no")
    server("SAVE")
    server.clock.advance(downtime_ms)
    restarted = again(server, appendonly="no")
    assert [size for (size,) in in_each_database(restarted, "DBSIZE")] == sizes


def test_a_file_with_one_database_too_many_is_refused() -> None:
    server = filled(appendonly="no")
    server("SAVE")
    with pytest.raises(LoadError, match="database 15"):
        again(server, appendonly="no", databases=15)


def test_a_merge_restores_the_keys_of_every_database() -> None:
    server = filled()
    server("SAVE")
    saved = contents(server)
    server.tick()
    write(server)
    assert server("DEBUG", "RELOAD", "NOSAVE", "NOFLUSH").startswith(b"ERR")
    assert server("DEBUG", "RELOAD", "NOSAVE", "NOFLUSH", "MERGE") == b"OK"
    assert contents(server) == saved


def test_a_failed_replay_leaves_every_database_as_it_was() -> None:
    server = filled()
    before = contents(server)
    put(server.disk, last_file(server), b"damaged\r\n")
    assert server("DEBUG", "LOADAOF").startswith(b"ERR")
    assert contents(server) == before


@pytest.mark.parametrize("reload", ["LOADAOF", "RELOAD", "RELOAD NOSAVE"])
def test_the_aof_matches_the_data_after_a_reload(reload: str) -> None:
    server = filled()
    server("SAVE")
    write(server)
    assert server("DEBUG", *reload.split()) == b"OK"
    write(server)
    server.children.finish()
    server.tick()
    expected = contents(server)
    assert contents(again(server)) == expected


def test_keys_expire_again_after_a_replay() -> None:
    server = again(filled())
    server.tick(3 * TTL_MS)
    assert in_each_database(server, "EXISTS counter list", "DBSIZE") == [[0, 1]] * len(DATABASES)
