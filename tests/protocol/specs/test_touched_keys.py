"""The keys that a command's spec declares are the keys that the command accesses.

ACL key patterns depend on this. All commands run with random arguments on databases that record
which keys are read and written. Where keys follow options, the options are adversarial: they come
in any order, repeat, and have values that are option names elsewhere.
"""

import random
from typing import Any

import pytest

from compat.differential.generate import KEYS, Template
from pyredis.commands.table import command_table
from pyredis.data.keyspace.database import Database
from pyredis.engine.acl.rules import WRITE, key_permissions
from pyredis.protocol.specs.keys import has_keys
from pyredis.protocol.specs.registry import Entry
from tests.support import EngineClient, new_client

REQUESTS = 25
REQUESTS_MISLEADING = 1000
WHOLE_DATABASES = "KEYS SCAN RANDOMKEY FLUSHALL FLUSHDB SWAPDB DBSIZE".split()
NOT_RUN = (
    "PFSELFTEST SHUTDOWN DEBUG MONITOR SYNC PSYNC REPLICAOF SLAVEOF FAILOVER MULTI QUIT CLIENT"
).split()
# The commands they call are checked instead.
SCRIPTS = "EVAL EVALSHA EVAL_RO EVALSHA_RO FCALL FCALL_RO".split()


TRAPS = b"streams store STOREDIST keys by Get limit COUNT group auth 1".split()
"""Option keywords, used as names of groups and streams. Below, "?" stands for any of them."""

MISLEADING = {
    "SORT": ["list:1", "BY ?", "GET ?", "LIMIT 0 1", "ALPHA", "STORE list:2", "STORE ?"],
    "SORT_RO": ["list:1", "BY ?", "GET ?", "LIMIT 0 1", "DESC"],
    "GEORADIUS": ["geo:1 13 38 500 km", "COUNT 1", "ASC", "STORE zset:2", "STOREDIST ?", "STORE ?"],
    "GEORADIUSBYMEMBER": ["geo:1 a 500 km", "COUNT 1", "STORE zset:2", "STOREDIST ?", "STORE ?"],
    "XREAD": ["", "COUNT 1", "BLOCK 1", "STREAMS stream:1 ? 0 0", "STREAMS ? 0"],
    "XREADGROUP": ["", "GROUP ? ?", "COUNT 1", "STREAMS stream:1 >", "STREAMS ? stream:2 > 0"],
    "MIGRATE": ["h 1 ? 0 9", "COPY", "AUTH ?", "AUTH2 ? ?", "KEYS list:1 ?"],
}
"""For commands whose keys follow options: the leading arguments, and the possible options."""


class Recorder(dict[bytes, Any]):
    """A database's key-value mapping that records accesses."""

    def __init__(self, data: dict[bytes, Any]) -> None:
        super().__init__(data)
        self.touched: set[bytes] = set()
        self.written: set[bytes] = set()

    def get(self, key: bytes, default: Any = None) -> Any:
        self.touched.add(key)
        return super().get(key, default)

    def __getitem__(self, key: bytes) -> Any:
        self.touched.add(key)
        return super().__getitem__(key)

    def __contains__(self, key: object) -> bool:
        assert isinstance(key, bytes)
        self.touched.add(key)
        return super().__contains__(key)

    def __setitem__(self, key: bytes, value: Any) -> None:
        self.written.add(key)
        super().__setitem__(key, value)

    def pop(self, key: bytes, *default: Any) -> Any:
        found = super().pop(key, *default)
        if found is not None:
            self.written.add(key)
        self.touched.add(key)
        return found


class RecordingDatabase(Database):
    """A database that also records changed keys, since most values are changed in place."""

    __slots__ = ()

    def changed(self, key: bytes, event: str, *args: Any, **options: Any) -> None:
        if event != "xgroup-createconsumer":  # for ACL purposes, XREADGROUP only reads
            self.data.written.add(key)  # type: ignore[attr-defined]
        super().changed(key, event, *args, **options)


def fill(client: EngineClient) -> None:
    """Create values of all types under the key names that requests use."""
    client("FLUSHALL")
    for number, key in enumerate(KEYS["string"]):
        client("SET", key, number)
    for key in KEYS["list"]:
        client("RPUSH", key, 3, 1, 2)
    for key in KEYS["set"]:
        client("SADD", key, 3, 1, 2, "a")
    for key in KEYS["hash"]:
        client("HSET", key, "a", 1, "b", 2)
    for key in KEYS["sorted-set"]:
        client("ZADD", key, 1, "a", 2, "b")
    client("GEOADD", "geo:1", 13.36, 38.11, "a", 15.08, 37.5, "b")
    for key in KEYS["stream"]:
        client("XADD", key, "1-1", "a", "b")
        client("XGROUP", "CREATE", key, "g1", 0)
    for key in (*KEYS["stream"], *TRAPS):
        for group in TRAPS:
            client("XGROUP", "CREATE", key, group, 0, "MKSTREAM")


def misleading(rng: random.Random, name: str) -> list[bytes]:
    """Generate a request with options in any order and number, and with misleading values."""
    start, *options = MISLEADING[name]
    words = " ".join([name, start, *rng.choices(options, k=rng.randrange(1, 5))]).encode().split()
    if name == "MIGRATE" and rng.random() < 0.5:
        words[3] = b""
    return [rng.choice(TRAPS) if word == b"?" else word for word in words]


def entries() -> list[Entry]:
    table = command_table()
    left_out = (*WHOLE_DATABASES, *NOT_RUN, *SCRIPTS)
    return [
        entry
        for entry in table.all()
        if not entry.children and entry.spec.name.split(" ")[0] not in left_out
    ]


@pytest.mark.sample(50)
@pytest.mark.parametrize("entry", [pytest.param(each, id=each.name) for each in entries()])
def test_command_accesses_only_its_declared_keys(entry: Entry) -> None:
    rng = random.Random(entry.name)
    client = new_client()
    template = Template(entry, [key for keys in KEYS.values() for key in keys])
    databases = client.engine.ks.dbs
    for number in range(REQUESTS_MISLEADING if entry.spec.name in MISLEADING else REQUESTS):
        if number % 25 == 0:
            fill(client)
        argv = template.draw(rng) if number < REQUESTS else misleading(rng, entry.spec.name)
        for db in databases:
            db.data = Recorder(db.data)
            db.__class__ = RecordingDatabase
        client.send(*argv)
        client.engine.unblocker.unblock(client.session)
        client.take()
        touched = {key for db in databases for key in db.data.touched}  # type: ignore[attr-defined]
        written = {key for db in databases for key in db.data.written}  # type: ignore[attr-defined]
        for db in databases:
            db.__class__ = Database
            db.data = dict(db.data)
        if not touched and not written:
            continue
        assert has_keys(entry.spec), argv
        needs = key_permissions(entry, argv)
        if not entry.name.startswith("sort"):  # BY and GET require access to all keys
            assert touched <= {argv[need.at] for need in needs}, argv
        assert written <= {argv[need.at] for need in needs if need.permission & WRITE}, argv
