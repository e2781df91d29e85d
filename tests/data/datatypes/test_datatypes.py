"""Every generic operation works for every registered data type, including the example type."""

import ast
import json
from typing import Any, NamedTuple

import pytest

from pyredis.data.codec import codes
from pyredis.data.datatypes import registry
from pyredis.data.datatypes.registry import type_of
from pyredis.persistence.rdb import payload
from pyredis.persistence.rdb.format import RdbError
from pyredis.server.inmemory.disk import SimDisk
from pyredis.tools.files.rdb_view import plain_text
from tests.support import ROOT, EngineClient, new_client
from tests.support.simlog import again, rewrite
from tests.support.simserver import SimServer


class Example(NamedTuple):
    type_name: bytes
    encoding: bytes
    commands: list[str]
    """Create the key ``k``."""
    change: str
    """Modifies ``k`` in place."""


def repeated(template: str, count: int = 600) -> str:
    return " ".join(template.format(number) for number in range(count))


FIELD_TTL = "HPEXPIRE k 900000 FIELDS 1 f1"
EXAMPLES = {
    "string": Example(b"string", b"embstr", ["SET k text"], "APPEND k x"),
    "counter": Example(b"string", b"int", ["INCRBY k 70000"], "INCR k"),
    "bitmap": Example(b"string", b"raw", ["SETBIT k 900 1"], "SETBIT k 0 1"),
    "small list": Example(b"list", b"listpack", ["RPUSH k a b 3"], "LPUSH k x"),
    "list": Example(b"list", b"quicklist", ["RPUSH k " + repeated("{:020}")], "LPUSH k x"),
    "intset": Example(b"set", b"intset", ["SADD k 1 2 3"], "SADD k 4"),
    "small set": Example(b"set", b"listpack", ["SADD k a b"], "SADD k x"),
    "set": Example(b"set", b"hashtable", ["SADD k " + repeated("m{}")], "SADD k x"),
    "small zset": Example(b"zset", b"listpack", ["ZADD k 1.5 a inf b"], "ZADD k 2 a"),
    "zset": Example(b"zset", b"btree", ["ZADD k " + repeated("{0} m{0}")], "ZADD k 2 x"),
    "small hash": Example(b"hash", b"listpack", ["HSET k f1 v"], "HSET k f1 x"),
    "hash": Example(b"hash", b"hashtable", ["HSET k " + repeated("f{} v")], "HSET k f1 x"),
    "small hash with TTL": Example(
        b"hash", b"listpackex", ["HSET k f1 v", FIELD_TTL], "HPERSIST k FIELDS 1 f1"
    ),
    "hash with TTL": Example(
        b"hash", b"hashtable", ["HSET k " + repeated("f{} v"), FIELD_TTL], "HSET k f1 x"
    ),
    "stream": Example(
        b"stream",
        b"stream",
        ["XADD k 1-1 f v", "XGROUP CREATE k g 0", "XREADGROUP GROUP g c STREAMS k >"],
        "XADD k 2-1 f v",
    ),
    "small tally": Example(b"Tally-toy", b"raw", ["TALLY.SET k a 1 b -2"], "TALLY.SET k a 5"),
    "tally": Example(
        b"Tally-toy", b"raw", ["TALLY.SET k " + repeated("n{0} {0}")], "TALLY.SET k a 5"
    ),
}


@pytest.fixture(params=EXAMPLES)
def example(request: pytest.FixtureRequest) -> Example:
    return EXAMPLES[request.param]


def create(client: Any, example: Example) -> None:
    for command in example.commands:
        client(*command.split())
    assert client("TYPE", "k") == example.type_name


@pytest.fixture
def server(example: Example) -> EngineClient:
    client = new_client()
    client.engine.config.enable_debug_command = "yes"
    create(client, example)
    return client


def value_at(client: Any, key: bytes = b"k") -> Any:
    return client.engine.ks.dbs[0].data[key]


def state(client: Any, key: bytes = b"k") -> tuple[Any, ...]:
    """Return everything about a value that a copy must preserve."""
    value = value_at(client, key)
    datatype = type_of(value)
    [digest] = client("DEBUG", "DIGEST-VALUE", key)
    encoding = client("OBJECT", "ENCODING", key)
    return datatype.name, encoding, digest, datatype.length(value), datatype.undigested_state(value)


def test_every_registered_type_has_an_example() -> None:
    """The families' types are tested in ``tests/modules/test_families.py``."""
    classes = [cls for cls in registry.BY_CLASS if "pyredis.modules." not in cls.__module__]
    names = {registry.BY_CLASS[cls].name for cls in classes}
    assert names == {example.type_name for example in EXAMPLES.values()}


def test_no_two_types_share_an_rdb_type_number() -> None:
    numbers = [kind for datatype in registry.CORE_TYPES for kind in datatype.decoders]
    assert sorted([*numbers, codes.MODULE, codes.ARRAY]) == sorted(registry.DECODERS)


def test_encoding_and_scan_by_type(server: EngineClient, example: Example) -> None:
    assert server("OBJECT", "ENCODING", "k") == example.encoding
    assert b"encoding:%b " % example.encoding in server("DEBUG", "OBJECT", "k")
    for name in {each.type_name for each in EXAMPLES.values()}:
        found = server("SCAN", 0, "TYPE", name)[1]
        assert found == ([b"k"] if name == example.type_name else [])


def test_a_copy_is_equal_and_independent(server: EngineClient, example: Example) -> None:
    before, digest = state(server), server("DEBUG", "DIGEST")
    assert server("COPY", "k", "copy") == 1
    server(*example.change.split())
    assert state(server, b"copy") == before != state(server)
    server("DEL", "copy")
    assert server("DEBUG", "DIGEST") != digest


def test_dump_and_restore(server: EngineClient) -> None:
    server("CONFIG", "SET", "rdb-version", 12)
    assert server("RESTORE", "restored", 0, server("DUMP", "k")) == b"OK"
    assert state(server, b"restored") == state(server)


def test_a_truncated_payload_is_rejected(server: EngineClient) -> None:
    dumped = server("DUMP", "k")
    body, footer = dumped[:-10], dumped[-10:]
    for size in {1, len(body) // 2, len(body) - 1}:
        with pytest.raises(RdbError):
            payload.restore(body[:size] + footer, server.engine.config)


def test_save_and_load(example: Example) -> None:
    settings = {"appendonly": "no", "enable_debug_command": "yes", "rdb_version": 12}
    server = SimServer(SimDisk(), **settings)
    create(server, example)
    before = state(server)
    assert server("SAVE") == b"OK"
    assert state(again(server, **settings)) == before


@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_aof_rewrite_and_load(example: Example, preamble: str) -> None:
    settings = {"aof_use_rdb_preamble": preamble, "enable_debug_command": "yes", "rdb_version": 12}
    server = SimServer(SimDisk(), **settings)
    create(server, example)
    before = state(server)
    rewrite(server)
    increments = [data for name, data in server.disk.files().items() if ".incr." in name]
    assert increments == [b""]
    assert state(again(server, **settings)) == before


def test_memory_accounting_follows_changes(server: EngineClient, example: Example) -> None:
    account = server.node.accounting
    server("CONFIG", "SET", "maxmemory", "1gb")
    server.tick(100)
    assert account.current_bytes() == server("MEMORY", "USAGE", "k", "SAMPLES", 0) > 0
    server(*example.change.split())
    assert account.current_bytes() == server("MEMORY", "USAGE", "k", "SAMPLES", 0)
    account._check()
    server("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", 1)
    server.tick(100)
    assert (server("DBSIZE"), account.current_bytes()) == (0, 0)


def test_only_values_with_many_objects_are_freed_lazily(server: EngineClient) -> None:
    lazyfree, value = server.engine.lazyfree, value_at(server)
    is_large = type_of(value).name != b"string" and type_of(value).length(value) == 600
    server("UNLINK", "k")
    lazyfree.run(1 << 40)
    assert (lazyfree.pending, lazyfree.freed) == (0, int(is_large))


def test_pending_entries_count_toward_the_free_effort_of_a_stream() -> None:
    client = new_client()
    for number in range(1, 101):
        client("XADD", "k", number, "f", "v")
    client("XGROUP", "CREATE", "k", "g", 0)
    client("XREADGROUP", "GROUP", "g", "c", "STREAMS", "k", ">")
    client("XTRIM", "k", "MAXLEN", 0)
    client("UNLINK", "k")
    client.engine.lazyfree.run(1 << 40)
    assert client.engine.lazyfree.freed == 1


def test_json_form_is_valid(server: EngineClient) -> None:
    value = value_at(server)
    content = type_of(value).to_json(value, plain_text)
    assert content
    assert json.loads(json.dumps(content, allow_nan=False)) == content


def test_only_records_and_data_commands_know_the_classes_of_values() -> None:
    """Only ``pyredis.data.datatypes`` and the data commands import value classes such as ``Hash``.

    Any other module that did so would not handle a newly added type.
    """
    homes = {cls.__module__: cls.__name__ for cls in registry.BY_CLASS}
    del homes["pyredis.data.structures.strings"]  # generic code has fast paths for strings
    users = {
        (path.relative_to(ROOT).as_posix(), alias.name)
        for package in ("pyredis", "sentinel", "cluster")
        for path in (ROOT / package).rglob("*.py")
        if path.parent.name not in ("structures", "datatypes", "data")
        and "modules" not in path.parts
        and "pyredis.data.structures" in (text := path.read_text())
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
        if homes.get(node.module or "") == alias.name
    }
    # These know the two types whose elements can have TTLs.
    expiry, reader = "pyredis/data/keyspace/field_expiry.py", "pyredis/persistence/rdb/reader.py"
    assert users == {(expiry, "Hash"), (expiry, "Set"), (reader, "Hash")}
