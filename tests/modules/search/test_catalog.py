"""Indexes follow their keys: in time slices, through expiry and eviction, and without the extra."""

import subprocess
import sys
import weakref
from typing import Any, NoReturn
from unittest import mock

import pytest

from pyredis.modules.search import libraries
from pyredis.modules.search.schema import Definition
from pyredis.protocol.specs.families import SEARCH
from pyredis.server.inmemory.disk import SimDisk
from pyredis.testing import Server
from pyredis.testing.session.checkpoint import Checkpoint
from tests.modules.search.library import as_dict
from tests.support import EngineClient, new_client
from tests.support.clocks import TickingClock
from tests.support.group import Group
from tests.support.simserver import SimServer

CREATE = "FT.CREATE items SCHEMA title TEXT price NUMERIC".split()
COUNT = "FT.SEARCH items * LIMIT 0 0".split()
FILL = "for i = 1, tonumber(ARGV[1]) do redis.call('HSET', 'item:' .. i, 'price', i) end"
KEYS = 150


def slow_client() -> EngineClient:
    """Return a client of a server on which indexing a key takes about a whole time slice."""
    return SimServer(SimDisk(), TickingClock(1500), appendonly="no", busy_reply_threshold=0).client


@pytest.fixture
def indexing() -> EngineClient:
    """A client of a server that has just begun to index its keys."""
    client = slow_client()
    client("EVAL", FILL, 0, KEYS)
    assert client(*CREATE) == b"OK"
    return client


def finish_work(client: EngineClient) -> None:
    while client.engine.deadline_ms() is not None:
        client.tick()


def test_a_query_waits_for_the_existing_keys_while_others_are_served(
    indexing: EngineClient,
) -> None:
    indexing.send(*COUNT)
    writer = indexing.another()
    assert writer("DEL", "item:1", f"item:{KEYS}") == 2
    assert writer("HSET", "new", "price", 1) == 1
    assert indexing.replies() == []
    finish_work(indexing)
    assert indexing.replies() == [[KEYS - 1]]


def test_indexing_goes_on_without_any_query(indexing: EngineClient) -> None:
    catalog = indexing.node.search.catalog()
    assert 0 < catalog.progress(b"items") < 0.1
    finish_work(indexing)
    assert catalog.progress(b"items") == 1


def test_a_transaction_gets_an_error_and_no_partial_answer(indexing: EngineClient) -> None:
    indexing("MULTI")
    indexing(*COUNT)
    assert indexing("EXEC")[0].startswith(b"TRYAGAIN")


def test_a_waiting_query_learns_that_its_index_is_gone(indexing: EngineClient) -> None:
    indexing.send(*COUNT)
    indexing.another()("FLUSHALL", "ASYNC")
    finish_work(indexing)
    assert b"index not found" in indexing.replies()[0].lower()


def test_the_keys_of_a_long_script_are_indexed_in_slices() -> None:
    client = slow_client()
    client(*CREATE)
    client("EVAL", FILL, 0, KEYS)
    client.send(*COUNT)
    assert client.replies() == []
    finish_work(client)
    assert client.replies() == [[KEYS]]


@pytest.mark.parametrize("rounds", [1, 5])
def test_the_order_of_equal_hits_does_not_depend_on_the_speed_of_indexing(rounds: int) -> None:
    def hits(client: EngineClient) -> Any:
        client(*CREATE)
        for count in range(60, 60 - rounds, -1):
            client("EVAL", FILL, 0, count)
        client("HSET", "last", "price", 1)
        finish_work(client)
        return client(*"FT.SEARCH items * NOCONTENT LIMIT 0 100 TIMEOUT 0".split())

    assert hits(slow_client()) == hits(new_client())


@pytest.mark.parametrize("maxmemory", ["0", "1gb"])
def test_many_deleted_keys_leave_the_index_in_slices(
    indexing: EngineClient, maxmemory: str
) -> None:
    indexing("CONFIG", "SET", "maxmemory", maxmemory)
    finish_work(indexing)
    assert indexing("DEL", *indexing("KEYS", "*")) == KEYS
    indexing.send(*COUNT)
    assert indexing.replies() == []
    finish_work(indexing)
    assert indexing.replies() == [[0]]


def test_skipinitialscan_indexes_only_later_writes() -> None:
    client = new_client()
    client("HSET", "old", "price", 1)
    client(*"FT.CREATE items SKIPINITIALSCAN SCHEMA price NUMERIC".split())
    client("HSET", "new", "price", 1)
    assert client("FT.SEARCH", "items", "*", "NOCONTENT") == [1, b"new"]


@pytest.mark.parametrize("expire", ["PEXPIRE item 10", "HPEXPIRE item 10 FIELDS 1 title"])
def test_a_replica_follows_its_own_clock_in_both_directions(expire: str) -> None:
    primary, replica = Group().pair()
    primary(*CREATE)
    primary("HSET", "item", "title", "lamp", "price", 1)
    primary(*expire.split())
    for step_ms, count in ((10, 1), (1, 0), (-1, 1)):
        replica.clock.time_ms += step_ms
        assert replica("FT.SEARCH", "items", "lamp", "LIMIT", 0, 0) == [count]


@pytest.mark.parametrize(
    ("expire", "persist"),
    [
        ("PEXPIRE item 10", "PERSIST item"),
        ("HPEXPIRE item 10 FIELDS 1 title", "HPERSIST item FIELDS 1 title"),
    ],
)
def test_a_new_ttl_indexes_only_a_document_that_was_hidden(expire: str, persist: str) -> None:
    primary, replica = Group().pair()
    primary(*CREATE)
    primary("HSET", "item", "title", "lamp", "price", 1)
    primary(*expire.split())
    replica.clock.time_ms += 11
    assert replica("FT.SEARCH", "items", "lamp", "LIMIT", 0, 0) == [0]
    primary(*persist.split())
    assert replica("FT.SEARCH", "items", "lamp", "LIMIT", 0, 0) == [1]
    assert as_dict(primary("FT.INFO", "items"))[b"max_doc_id"] == 1


def test_an_index_follows_a_ttl_that_is_older_than_itself() -> None:
    primary, replica = Group().pair()
    primary("HSET", "item", "price", 1)
    primary("PEXPIRE", "item", 10)
    primary(*CREATE)
    assert replica(*COUNT) == [1]
    replica.clock.time_ms += 11
    assert replica(*COUNT) == [0]


def test_a_write_reaches_only_the_indexes_that_cover_its_key() -> None:
    client = new_client(maxmemory="1gb")
    for name in ("a", "ab", "b"):
        client("FT.CREATE", name, "PREFIX", 3, name, name, f"{name}c", "SCHEMA", "n", "NUMERIC")
    client("FT.DROPINDEX", "a")
    with mock.patch.object(Definition, "covers", autospec=True, return_value=True) as covers:
        for key in ("a", "abc", "other"):
            client("HSET", key, "n", 1)
        client("DEL", "other")
    assert [(call.args[0].name, call.args[1]) for call in covers.call_args_list] == [
        (b"ab", b"abc")
    ]


def test_every_write_command_reaches_a_replica() -> None:
    requests = [
        "CREATE a SCHEMA t TEXT",
        *(f"_CREATEIFNX {name} PREFIX 1 {name} SCHEMA t TEXT" for name in "bcd"),
        "ALTER a SCHEMA ADD n NUMERIC",
        "_ALTERIFNX a SCHEMA ADD g TAG",
        "ALIASADD x a",
        "_ALIASADDIFNX y a",
        "ALIASUPDATE x b",
        "ALIASDEL x",
        "_ALIASDELIFX y",
        "DROPINDEX a",
        "_DROPINDEXIFX b DD",
        "DROP c",
        "_DROPIFX d KEEPDOCS",
    ]
    assert {request.split()[0] for request in requests} | {"DEL"} == set(SEARCH.writes.split())
    primary, replica = Group().pair()
    for key in "abcd":
        primary("HSET", key, "t", "text")
    for request in requests:
        before = primary.node.search.saved()
        assert primary(*f"FT.{request}".split()) == b"OK"
        assert replica.node.search.saved() == primary.node.search.saved() != before
    assert sorted(replica("KEYS", "*")) == [b"a", b"d"]
    primary("FT.CREATE", "a", "SCHEMA", "t", "TEXT")
    assert primary("FT.DEL", "a", "a") == 1
    assert replica("KEYS", "*") == [b"d"]
    assert primary.info("stats")["sync_full"] == "1"


def test_an_index_counts_toward_maxmemory() -> None:
    def keys_that_fit(client: EngineClient) -> Any:
        client("CONFIG", "SET", "maxmemory", 100_000, "maxmemory-policy", "allkeys-random")
        for number in range(KEYS):
            client("HSET", number, "title", f"a{number} b{number} c{number}")
            assert client.node.memory.excess_bytes(100_000) <= 0
        return client("DBSIZE")

    assert keys_that_fit(new_client()) == KEYS
    indexed = new_client()
    indexed(*CREATE)
    count = keys_that_fit(indexed)
    assert 20 < count < KEYS / 2
    assert indexed(*COUNT) == [count]


def test_nothing_is_left_of_the_last_index() -> None:
    client = new_client()
    client(*CREATE)
    client("HSET", "item", "price", 1)
    client(*"FT.AGGREGATE items * WITHCURSOR COUNT 1".split())
    client("FT.DROPINDEX", "items")
    assert client.node.memory.index_bytes == 0
    assert client.engine.ks.dbs[0].observer is None
    assert client.node.saver.snapshot().indexes is None


def test_a_large_index_is_freed_in_slices(
    indexing: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.modules.search.catalog._FREED_AT_ONCE_BYTES_MAX", 1000)
    finish_work(indexing)
    index = weakref.ref(indexing.node.search.catalog().find(b"items"))
    indexing("FT.DROPINDEX", "items")
    assert index() is not None
    finish_work(indexing)
    assert index() is None


def test_flushing_another_database_keeps_the_indexes() -> None:
    client = new_client()
    for request in (CREATE, ["SELECT", "1"], ["FLUSHDB"], ["SELECT", "0"]):
        assert client(*request) == b"OK"
    assert client(*COUNT) == [0]


def test_a_server_without_the_extra_keeps_definitions(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(module: str) -> NoReturn:
        raise ImportError(module)

    disk = SimDisk()
    server = SimServer(disk)
    server(*"FT.CREATE real FILTER @price>0 SCHEMA title TEXT".split())
    server(*"FT.ALTER real SCHEMA ADD price NUMERIC".split())
    server("FT.ALIASADD", "items", "real")
    with monkeypatch.context() as patch:
        patch.setattr(libraries, "load", fail)
        for appendonly in ("yes", "no"):  # It loads the AOF, and then its own RDB file.
            server = SimServer(disk, appendonly=appendonly)
            assert b"extra 'search'" in server(*COUNT)
            assert b"extra 'search'" in server(*"FT.CREATE other SCHEMA title TEXT".split())
            server("HSET", "item", "price", 1)
            assert server("SAVE") == b"OK"
    server = SimServer(disk, appendonly="no")
    assert server("FT.SEARCH", "items", "@price:[1 1]", "NOCONTENT") == [1, b"item"]


@pytest.mark.parametrize("keep_connections", [False, True])
def test_the_reset_of_a_test_server_drops_indexes(keep_connections: bool) -> None:
    with Server() as server:
        server.client().execute_command(*CREATE)
        server.reset(keep_connections=keep_connections)
        assert not server.client().execute_command("FT._LIST")


def test_a_shared_test_server_returns_to_the_indexes_of_its_checkpoint() -> None:
    with Server() as server:
        call = server.client(protocol=2).execute_command
        call(*CREATE)
        call("HSET", "item", "price", 1)
        with server._runtime.lock:
            checkpoint = Checkpoint(server._node)
            checkpoint.save()
        call("FT.DROPINDEX", "items")
        call(*"FT.CREATE other SCHEMA title TEXT".split())
        with server._runtime.lock:
            checkpoint.restore()
        assert call("FT._LIST") == [b"items"]
        assert call(*COUNT) == [1]


@pytest.mark.slow
def test_a_server_without_an_index_imports_nothing_of_search() -> None:
    program = """if True:
        import sys
        from tests.support.group import Group

        primary, replica = Group().pair(appendonly="yes")
        for request in ("HSET k f v", "INFO all", "BGREWRITEAOF", "DEBUG RELOAD", "FLUSHALL"):
            primary(*request.split())
        unwanted = ("pyredis.modules.search", "lark", "numpy", "snowballstemmer")
        assert not sys.modules.keys() & unwanted
    """
    subprocess.run([sys.executable, "-c", program], check=True)
