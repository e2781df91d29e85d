"""Background saves without fork: the copy of the dataset, and the thread that writes it."""

import asyncio
import random
from collections.abc import Callable, Iterator

import pytest

from pyredis.base.interfaces.system import ChildEnd, Report, Write
from pyredis.persistence.rdb.writer import AccessData, Options, write
from pyredis.persistence.snapshot import Snapshot
from pyredis.server.process.threaded import ThreadedChildren
from tests.support import EngineClient

BEFORE = (
    "SET text abc EX 100; INCR counter; SETBIT bits 9 1; PFADD hll a; RPUSH list a b; SADD set a b;"
    "ZADD zset 1 a 2 b; HSET hash a 1 b 2; HEXPIRE hash 100 FIELDS 1 a; XADD stream 1 a 1;"
    "SADDEX expiring EX 100 MEMBERS 1 a;"
    "XADD stream 2 a 2; XGROUP CREATE stream group 0; XREADGROUP GROUP group c "
    "COUNT 1 STREAMS stream >"
)
AFTER = (
    "PERSIST text; INCR counter; SETBIT bits 1 1; PFCOUNT hll; PFADD hll b; LPOP list; SREM set a;"
    "ZINCRBY zset 5 a; HSET hash b 3; HPERSIST hash FIELDS 1 a; XDEL stream 2; XADD stream 3 a 3;"
    "XCLAIM stream group d 0 1; SET new key; SWAPDB 0 1; FLUSHALL"
)


@pytest.mark.parametrize(
    ("policy", "access_data"),
    [("allkeys-lru", AccessData.IDLE), ("allkeys-lfu", AccessData.FREQUENCY)],
)
def test_later_commands_do_not_change_a_copy(
    client: EngineClient, policy: str, access_data: AccessData
) -> None:
    def saved(snapshot: Snapshot) -> bytes:
        return b"".join(write(snapshot.keyspace.dbs, options=Options(access_data=access_data)))

    client("CONFIG", "SET", "maxmemory-policy", policy)
    for command in BEFORE.split(";"):
        client(*command.split())
    assert client("DBSIZE") == 10
    live = Snapshot(client.engine.ks, [], None, {})
    expected, copy = saved(live), live._replace(keyspace=live.keyspace.copy())
    for command in AFTER.split(";"):
        client(*command.split())
        assert saved(copy) == expected != saved(live), command


class Runner:
    """A ``ThreadedChildren`` with its event loop and its log."""

    def __init__(self) -> None:
        self.loop = asyncio.SelectorEventLoop()
        self.log: list[str] = []
        self.children = ThreadedChildren(
            self.loop, lambda what: what(), lambda level, text: self.log.append(text)
        )

    def run_until(self, condition: Callable[[], object]) -> object:
        while not (value := condition()):
            self.loop.run_until_complete(asyncio.sleep(0.001))
        return value


@pytest.fixture
def runner() -> Iterator[Runner]:
    runner = Runner()
    yield runner
    runner.children.kill()
    runner.loop.close()


def endless(number: int, report: Report, write: Write) -> bool:
    while True:
        write(bytes(1 << 18))
        report(1)


def test_stream_delivers_all_bytes_and_then_ends(runner: Runner) -> None:
    children = runner.children
    pieces = b"head", b"", random.Random(1).randbytes(3 << 20), b"tail"
    found = []

    def job(number: int, report: Report, write: Write) -> bool:
        for piece in pieces:
            write(piece)
            report(7)
        return True

    def on_readable() -> None:
        found.append(children.read_stream(100_000))
        if not found[-1]:
            children.watch_stream(None)

    children.start_stream("sync", job)
    children.watch_stream(on_readable)
    runner.run_until(lambda: b"" in found)
    assert b"".join(found) == b"".join(pieces)
    assert runner.run_until(children.poll) == ChildEnd(0)
    assert (children.report.keys, children.poll()) == (7, None)


def test_job_has_ended_when_kill_returns(runner: Runner) -> None:
    runner.children.start_stream("sync", endless)
    runner.run_until(lambda: runner.children.report.keys)
    runner.children.kill()
    end = runner.children.poll()
    assert end is not None
    assert end.was_killed


def test_job_fails_when_its_stream_is_closed(runner: Runner) -> None:
    runner.children.start_stream("sync", endless)
    runner.children.close_stream()
    assert runner.run_until(runner.children.poll) == ChildEnd(1)
    assert not runner.log


def test_exception_in_a_job_is_logged_as_a_failure(runner: Runner) -> None:
    runner.children.start("save", lambda number, report: 1 / 0 > 0)
    assert runner.run_until(runner.children.poll) == ChildEnd(1)
    assert "BUG REPORT" in runner.log[0]
