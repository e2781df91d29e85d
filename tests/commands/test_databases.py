"""DBSIZE, FLUSHDB, FLUSHALL, SWAPDB."""

from itertools import pairwise

import pytest

from pyredis.data.keyspace.indexes import all_keys, expiring_keys
from pyredis.data.keyspace.lazyfree import LazyFree
from tests.support import DifferentialClient, EngineClient
from tests.support.clocks import TickingClock
from tests.support.observe import Observer


def test_flush_commands_match_redis(both: DifferentialClient) -> None:
    for args in ((), ("ASYNC",), ("sync",)):
        both("MSET", "a", 1, "b", 2)
        both("COPY", "a", "a", "DB", 3)
        both("DBSIZE")
        both("FLUSHDB", *args)
        both("DBSIZE")
        both("COPY", "b", "c", "DB", 3)
        both("FLUSHALL", *args)
        both("SWAPDB", 0, 3)
        both("DBSIZE")
    for name in ("FLUSHDB", "FLUSHALL"):
        both(name, "NOW")
        both(name, "SYNC", "ASYNC")


def test_flushing_an_empty_database_is_propagated_but_not_counted(client: EngineClient) -> None:
    observer = Observer(client)
    assert observer.after("FLUSHDB", "ASYNC") == ([], ["0:FLUSHDB ASYNC"])
    assert client.engine.ks.dirty == 0
    client("MSET", "a", 1, "b", 2)
    before = client.engine.ks.dirty
    assert observer.after("FLUSHALL") == ([], ["0:FLUSHALL"])
    assert client.engine.ks.dirty == before + 2


@pytest.mark.parametrize("request_", [b"FLUSHALL ASYNC\r\n", b"FLUSHDB\r\n"])
def test_flush_async_frees_after_the_commands(client: EngineClient, request_: bytes) -> None:
    engine, lazyfree = client.engine, client.engine.lazyfree
    engine.config.set([("lazyfree-lazy-user-flush", "no" if b"ASYNC" in request_ else "yes")])
    client("MSET", *(word for n in range(1000) for word in (n, n)))
    engine.feed(client.session, request_)
    assert (len(engine.ks.dbs[0].data), lazyfree.pending, lazyfree.freed) == (0, 1000, 0)
    engine.end_batch()
    assert (lazyfree.pending, lazyfree.freed) == (0, 1000)


def test_flush_async_also_frees_ttls_and_indexes_in_steps(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    lazyfree, db = large(client, monkeypatch), client.engine.ks.dbs[0]
    for key in db.data:
        db.set_expiry(key, client.engine.now_ms + 1000)
    tables = [db.expires, db.access.records, all_keys(db).order, expiring_keys(db).order]
    client.engine.feed(client.session, b"FLUSHALL ASYNC\r\n")
    sizes = [sum(map(len, tables))]
    while lazyfree.step():
        sizes.append(sum(map(len, tables)))
    assert (sizes[0], sizes[-1]) == (20_000, 0)
    assert max(before - after for before, after in pairwise(sizes)) == 256


def large(client: EngineClient, monkeypatch: pytest.MonkeyPatch) -> LazyFree:
    """Fill a database with so many keys that freeing it lazily takes many steps."""
    client("MSET", *(word for n in range(5000) for word in (n, n)))
    lazyfree = client.engine.lazyfree
    monkeypatch.setattr(lazyfree, "_clock", TickingClock())
    monkeypatch.setattr(client.engine.budget, "clock_ns", TickingClock(30_000).monotonic_ns)
    monkeypatch.setattr("pyredis.data.keyspace.lazyfree._BULK_MAX", 100)
    return lazyfree


@pytest.mark.parametrize("name", ["FLUSHALL", "FLUSHDB"])
def test_flush_blocks_only_the_calling_client(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    lazyfree, other = large(client, monkeypatch), client.another()
    observer = Observer(client)
    client.send(name)
    client.send("PING")
    assert observer.propagated()[-1:] == [f"0:{name}"], "the flush is propagated immediately"
    turns = 0
    while not (replies := client.replies()):
        assert client.engine.deadline_ms() == client.engine.monotonic_ms
        assert other("DBSIZE") == 0
        turns += 1
    assert turns > 3
    assert replies == [b"OK", b"PONG"]
    assert (lazyfree.pending, lazyfree.freed) == (0, 5000)
    assert client.engine.deadline_ms() is None


def test_flush_of_an_empty_database_waits_for_earlier_flushes(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    large(client, monkeypatch)
    other = client.another()
    client.send("FLUSHALL", "ASYNC")
    other.send("FLUSHALL", "SYNC")
    assert client.replies() == [b"OK"]
    assert other.replies() == []
    while not other.replies():
        client.tick()


def test_flush_in_a_transaction_frees_synchronously(client: EngineClient) -> None:
    client("MSET", "a", 1, "b", 2)
    client("MULTI")
    client("FLUSHALL")
    assert client("EXEC") == [b"OK"]
    assert client.engine.lazyfree.freed == 0


def test_wait_for_a_flush_can_be_canceled(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    lazyfree, other = large(client, monkeypatch), client.another()
    client.send("FLUSHALL")
    assert other("CLIENT", "UNBLOCK", client.session.id) == 1
    assert client.replies() == [b"OK"]
    client("MSET", *(word for n in range(5000) for word in (n, n)))
    client.send("FLUSHALL")
    other("REPLICAOF", "127.0.0.1", 1)
    assert client.replies() == [b"OK"]
    other("REPLICAOF", "NO", "ONE")
    client("MSET", *(word for n in range(5000) for word in (n, n)))
    client.send("FLUSHALL")
    client.engine.disconnect(client.session)
    other.send("BLPOP", "list", 0)
    while lazyfree.queue:
        other.tick()
    assert client.engine.deadline_ms() is None
    client.engine.waiters._check()


def test_swapdb_matches_redis(both: DifferentialClient) -> None:
    both("SET", "a", 1)
    both("EXPIRE", "a", 100)
    both("SWAPDB", 0, 1)
    both("EXISTS", "a")
    both("SWAPDB", 1, 0)
    both("TTL", "a")
    both("SWAPDB", 0, 0)
    for pair in (("x", 1), (1, "x"), (1 << 40, 1), (1, 16), (-1, 0)):
        both("SWAPDB", *pair)
    both("SWAPDB", 1)


def test_swapdb_is_propagated(client: EngineClient) -> None:
    client("SET", "a", 1)
    assert Observer(client).after("SWAPDB", 0, 1) == ([], ["0:SWAPDB 0 1"])
    client.engine.ks._check()
