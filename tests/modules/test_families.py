"""Every family works with every feature of the server. A family joins in ``examples.py``."""

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from importlib import import_module
from random import Random
from typing import Any

import pytest

from pyredis.commands.table import command_table
from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.digest import data_digest
from pyredis.data.keyspace.keyspace import Keyspace
from pyredis.lab.clients import workload
from pyredis.lab.run.simulation import Simulation
from pyredis.persistence.rdb import payload, writer
from pyredis.persistence.rdb.format import Key
from pyredis.persistence.rdb.reader import Reader
from pyredis.protocol.specs.families import FAMILIES, SEARCH, VECTOR_SETS, Family, wire_name
from pyredis.protocol.specs.registry import catalog_of
from pyredis.server.inmemory.disk import SimDisk
from pyredis.testing import Cluster, FakeRedis
from pyredis.tools.files.rdb_view import TYPES, key_filter, plain_text
from tests.modules.examples import EXAMPLES, Example
from tests.support import ROOT, EngineClient, Push, ReplyError, hostile, new_client
from tests.support.payloads import seal
from tests.support.scenarios import parse_demanding
from tests.support.simlog import again, rewrite
from tests.support.simserver import SimServer

KEY = b"{k}"
WITH_A_TYPE = [family for family in FAMILIES if family is not SEARCH]


@pytest.fixture(params=WITH_A_TYPE, ids=lambda family: family.name)
def family(request: pytest.FixtureRequest) -> Family:
    return request.param


@pytest.fixture
def example(family: Family) -> Example:
    return EXAMPLES[family.name]


def steps(call: Callable[..., Any], example: Example) -> Iterator[list[Any]]:
    """Run the script, and yield each request after it has run."""
    reply: Any = None
    for words in example.requests():
        request = [*words[:-1], *reply] if words[-1] == "CHUNK" else words
        reply = call(*request)
        assert not isinstance(reply, ReplyError), (request, reply)
        yield request


def run(call: Callable[..., Any], example: Example) -> list[list[Any]]:
    return list(steps(call, example))


@pytest.fixture
def server(example: Example) -> EngineClient:
    client = new_client()
    run(client, example)
    return client


def writes(family: Family) -> set[str]:
    return {family.prefix + word for word in family.writes.split()}


def digest(server: Any) -> bytes:
    return data_digest(server.engine.ks.dbs)


def dumps(server: Any) -> dict[bytes, bytes]:
    data = server.engine.ks.dbs[0].data
    return {key: payload.dump(value, key=key) for key, value in data.items()}


def is_error(reply: Any, text: str = "") -> bool:
    return isinstance(reply, ReplyError) and text in str(reply)


# Metadata


def test_the_index_agrees_with_the_specs(family: Family, example: Example) -> None:
    specs = catalog_of(import_module(family.path)).specs()
    assert {(name, spec.name) for spec in specs for name in spec.categories} == {
        (name, command) for name, commands in family.categories().items() for command in commands
    }
    assert {request[0] for request in example.requests()} == set(family.commands())


def test_command_describes_the_commands(family: Family, example: Example) -> None:
    client, names = new_client(), {wire_name(name).encode() for name in family.commands()}
    if family is not VECTOR_SETS:
        assert set(client("ACL", "CAT", family.name)) == names
    if family.module:
        assert set(client("COMMAND", "LIST", "FILTERBY", "MODULE", family.module)) >= names
        assert family.module.encode() in [module[1] for module in client("MODULE", "LIST")]
        assert client("HELLO")[-1] == client("MODULE", "LIST")
        assert b"module:name=%b," % family.module.encode() in client("INFO", "modules")
    for request in run(client, example):
        [info], (_, flat) = (client("COMMAND", word, request[0]) for word in ("INFO", "DOCS"))
        docs = dict(zip(flat[::2], flat[1::2], strict=True))
        assert (b"module" in info[2]) == bool(family.module)
        assert docs.get(b"module", b"") == family.module.encode()
        assert docs[b"summary"].endswith(b".")
        assert docs[b"arguments"]
        keys = [word.encode() for word in request if str(word).startswith("{k}")]
        found = client("COMMAND", "GETKEYS", *request)
        assert found == keys if keys else is_error(found, "no key arguments")


def test_search_prints_its_names_in_upper_case() -> None:
    """The source is redis-py's ``test_acl_modules_cat_with_category``."""
    client = new_client()
    assert b"FT.SEARCH" in client("ACL", "CAT", "search")
    assert client("ACL", "SETUSER", "u", "~*", "+ft._list") == b"OK"
    assert client("ACL", "DRYRUN", "u", "FT._LIST") == b"OK"


def test_acl_rules_apply(family: Family, server: EngineClient, example: Example) -> None:
    read, change = example.read.split(), example.change.split()
    expected = {f"~* +{change[0]}": [False, True], "~other +@all": [False, False]}
    if family is VECTOR_SETS:  # As in Redis, reads have no category, and every key is written.
        expected |= {
            "~* +@read +@write": [False, True],
            "~* +@all -@write": [True, False],
            "%R~* +@all": [False, False],
        }
    else:
        expected |= {
            f"~* +@{family.name}": [True, True],
            f"~* +@all -@{family.name}": [False, False],
            "~* +@read": [True, False],
            "%R~* +@all": [True, False],
        }
    for rules, allowed in expected.items():
        assert server("ACL", "SETUSER", "u", "reset", "on", "nopass", *rules.split()) == b"OK"
        user = server.another()
        user("AUTH", "u", "any")
        assert [not is_error(user(*each), "NOPERM") for each in (read, change)] == allowed, rules


# Effects of commands


def test_exactly_the_changed_keys_are_reported(family: Family, example: Example) -> None:
    """Notifications, client tracking and memory accounting follow every request."""
    client = new_client(notify_keyspace_events="Kd" if family.module else "Ka", maxmemory="1gb")
    listener, tracker = client.another(), client.another()
    listener("PSUBSCRIBE", "__keyspace@0__:*")
    tracker("HELLO", 3)
    tracker("CLIENT", "TRACKING", "ON", "BCAST")
    before: dict[bytes, bytes] = {}
    for request in steps(client, example):
        after = dumps(client)
        changed = {key for key in {*before, *after} if before.get(key) != after.get(key)}
        assert bool(changed) == (request[0] in writes(family)), request
        notified = set() if family is VECTOR_SETS else changed
        assert {message[2].partition(b":")[2] for message in listener.replies()} == notified
        pushes: list[Push] = tracker.replies()
        assert {key for push in pushes for key in push[1]} == changed
        client.node.accounting.current_bytes()
        client.node.accounting._check()
        before = after


def test_a_key_of_another_type_is_left_alone(server: EngineClient, example: Example) -> None:
    assert server("TYPE", KEY) == example.type_name
    assert server("SCAN", 0, "TYPE", example.type_name, "MATCH", KEY)[1] == [KEY]
    assert is_error(server("GET", KEY), "WRONGTYPE")
    requests = run(new_client(), example)
    server("MSET", *(word for suffix in ("", "2", "3") for word in ("{k}" + suffix, "text")))
    before = digest(server)
    for request in requests:
        reply = server(*request)
        assert is_error(reply) or all(each is None or is_error(each) for each in reply), request
    assert digest(server) == before


def test_a_change_keeps_the_ttl_and_fails_a_watch(server: EngineClient, example: Example) -> None:
    server("PEXPIRE", KEY, 5000)
    server("WATCH", KEY)
    server.another()(*example.change.split())
    server("MULTI")
    assert not isinstance(server("EXEC"), list)
    assert server("PTTL", KEY) == 5000


def test_eviction_and_the_memory_limit(server: EngineClient, example: Example) -> None:
    assert server("MEMORY", "USAGE", KEY) > 100
    server("CONFIG", "SET", "maxmemory", 1)
    assert is_error(server(*example.change.split()), "OOM")
    assert not is_error(server(*example.read.split()))
    server("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    server.tick(100)
    assert (server("DBSIZE"), server.node.accounting.current_bytes()) == (0, 0)


@pytest.mark.parametrize("resp", [2, 3])
def test_scripts_can_call_the_commands(server: EngineClient, example: Example, resp: int) -> None:
    scripted, script = new_client(), f"redis.setresp({resp}) return redis.call(unpack(ARGV))"
    run(lambda *request: scripted("EVAL", script, 0, *request), example)
    assert digest(scripted) == digest(server)
    assert is_error(scripted("EVAL_RO", script, 0, *example.change.split()), "read-only")


# Copies of a value


@pytest.mark.parametrize("how", ["COPY", "RESTORE"])
def test_a_copy_is_independent_and_changes_alike(
    server: EngineClient, example: Example, how: str
) -> None:
    def changed() -> tuple[Any, ...]:
        before = server(*example.read.split())
        reply = server(*example.change.split())
        assert server(*example.read.split()) != before
        return before, reply, digest(server), server("MEMORY", "USAGE", KEY)

    server("COPY", KEY, "c") if how == "COPY" else server("RESTORE", "c", 0, server("DUMP", KEY))
    original = changed()
    server("RENAME", "c", KEY)
    server("RESTORE", "c", 0, server("DUMP", KEY))
    assert changed() == original


def test_a_snapshot_without_fork_is_isolated(example: Example) -> None:
    """No command of the family changes a copy that was made before it."""

    def saved(keyspace: Keyspace) -> bytes:
        return b"".join(writer.write(keyspace.dbs))

    server = new_client()
    live, copies = server.engine.ks, {}
    for _ in steps(server, example):
        copies[saved(live)] = live.copy()
    server(*example.change.split())
    assert saved(live) not in copies
    assert list(map(saved, copies.values())) == list(copies)


@pytest.mark.parametrize("source", ["log", "rewritten commands", "rewritten RDB", "snapshot"])
def test_a_restart_keeps_the_data(example: Example, source: str) -> None:
    settings = {
        "appendonly": "no" if source == "snapshot" else "yes",
        "aof_use_rdb_preamble": "yes" if source == "rewritten RDB" else "no",
    }
    server = SimServer(SimDisk(), **settings)
    run(server, example)
    if source == "snapshot":
        server("BGSAVE")
        server.children.finish()
        server.tick()
    elif source != "log":
        rewrite(server)
    before = dumps(server)
    assert dumps(again(server, **settings)) == before


def test_the_tools_read_the_value(family: Family, server: EngineClient) -> None:
    data = b"".join(writer.write(server.engine.ks.dbs))
    events = Reader(server.engine.config, details=True).feed(data)
    is_wanted = key_filter(None, KEY.decode(), ["module" if family.module else family.name])
    [key] = [event for event in events if isinstance(event, Key) and is_wanted(0, event)]
    listed, value = type_of(key.value).name.decode(), key.value
    assert listed in TYPES
    assert key_filter(None, None, [listed])(0, key)
    content = type_of(value).to_json(value, plain_text)
    assert content
    assert json.loads(json.dumps(content, allow_nan=False)) == content


@pytest.mark.sample(1)
@pytest.mark.parametrize("rounds", [60, 1500])
def test_a_damaged_payload_is_refused_or_usable(
    server: EngineClient, example: Example, rounds: int
) -> None:
    """An internal error in any command fails the test, and so does a value that cannot reload."""
    value, rng = server.engine.ks.dbs[0].data[KEY], Random(rounds)
    body, requests = payload.dump(value, compresses=False)[:-10], run(new_client(), example)
    refused = 0
    for _ in range(rounds):
        damaged = bytearray(body)
        at = rng.randrange(10, len(body))
        damaged[at : at + rng.choice((1, 1, 1, 8))] = rng.choice(
            (b"", b"\0", b"\xff", b"\x7f", b"\xff" * 8, rng.randbytes(1), rng.randbytes(8))
        )
        if is_error(server("RESTORE", KEY, 0, seal(bytes(damaged)), "REPLACE")):
            refused += 1
            continue
        for request in rng.sample(requests, 3):
            server(*request)
        assert server("RESTORE", KEY, 0, server("DUMP", KEY), "REPLACE") == b"OK"
    assert refused


@pytest.mark.slow
def test_hostile_requests_fail_cleanly(family: Family) -> None:
    """No request causes an internal error, changes data although it fails, or spoils a value."""
    client, entries = new_client(), hostile.targets(family.commands())
    for request in hostile.populate():
        if request[0].decode() in family.commands():
            assert not is_error(client(*request))
    for number in range(150):
        changes = client.engine.ks.dirty
        if is_error(client(*hostile.case(entries, 1, number).argv)):
            assert client.engine.ks.dirty == changes
        client("DEL", "new")  # it may be huge
    for key, dumped in dumps(client).items():
        assert client("RESTORE", key, 0, dumped, "REPLACE") == b"OK"


# Other kinds of server


def test_fake_redis_has_the_commands(server: EngineClient, example: Example) -> None:
    client = FakeRedis()
    run(client.execute_command, example)
    assert client.dump(KEY) == server("DUMP", KEY)


@pytest.mark.slow
@pytest.mark.ci
def test_a_cluster_routes_replicates_and_migrates(server: EngineClient, example: Example) -> None:
    with Cluster(speed=100) as cluster:
        client, source = cluster.client(), cluster.primary_of(KEY)

        def call(*request: Any) -> Any:
            has_key = any(str(word).startswith("{k}") for word in request)
            return (client if has_key else source.client()).execute_command(*request)

        run(call, example)
        other = next(node for node in cluster.primaries if node is not source)
        with pytest.raises(Exception, match=str(source.port)):  # MOVED
            other.client().execute_command(*example.read.split())
        [replica] = cluster.replicas_of(source)
        assert replica.client().info("stats")["unexpected_error_replies"] == 0
        cluster.failover(source)
        cluster.begin_slot_move(KEY, to=other).finish()
        for key, dumped in dumps(server).items():
            assert other.client().dump(key) == dumped


def test_the_simulator_has_a_workload(family: Family) -> None:
    operations = workload.Workload(Random(1), workload.MODULE_MIX)
    names = {request[0].decode() for _ in range(200) for request in operations.next()}
    assert names & writes(family)


@pytest.mark.slow
@pytest.mark.ci
def test_replicas_stay_equal_in_the_simulator() -> None:
    text = """nodes a b
config b: replicaof {a}
config *: repl-diskless-sync-delay 0
load w to a rate 100 until 12s mix %s
at 4s kill b
at 5s start b
end 15s
"""
    outcome = Simulation(parse_demanding(text % ",".join(workload.MODULE_MIX)), 1).run()
    assert not outcome.violations


# A server that does not use them


@pytest.mark.slow
def test_a_family_is_imported_only_when_used() -> None:
    program = """
import sys
from pyredis.testing import Cluster, FakeRedis
def loaded():
    prefix = "pyredis.modules."
    names = {name.split(".")[2] for name in sys.modules if name.startswith(prefix)}
    print(*sorted(names | {"jsonpath", "re2"} & set(sys.modules)))
client = FakeRedis()
for line in "SET k v", "INFO everything", "MODULE LIST", "ACL SETUSER u +@read -@json +bf.add":
    client.execute_command(*line.split())
Cluster().close()
loaded()
client.execute_command("JSON.SET", "j", "$", "{}")
client.execute_command("JSON.SET", "j", "$.a", "[1]")
client.execute_command("JSON.GET", "j", "$.a[0]")
loaded()
"""
    output = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True)
    assert output.splitlines() == ["", "family json"]


@pytest.mark.slow
def test_a_plain_node_defers_what_it_may_never_need() -> None:
    program = "import sys, pyredis.server.data_node, pyredis.commands.table as table; "
    program += "table.command_table(); print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True).split()
    deferred = {"protocol.specs.synopsis", "protocol.nodes", "engine.hot_keys"}
    deferred.add("server.process.threaded")
    assert not deferred & {name.removeprefix("pyredis.") for name in loaded}


def test_a_command_of_a_family_can_be_renamed() -> None:
    table = command_table([("JSON.GET", "FETCH")])
    assert table.find([b"json.get"]) is None
    assert table.find([b"fetch"]) is table.entries["JSON.GET"]


@pytest.mark.parametrize(
    ("release", "expected"),
    [
        ("7.4", {}),
        ("stack-7.2", {b"ReJSON": 20600, b"bf": 20600, b"timeseries": 11000, b"search": 20800}),
        ("8.2", {b"vectorset": 1, **dict.fromkeys(b"ReJSON bf timeseries search".split(), 80200)}),
    ],
)
def test_the_modules_are_those_of_the_announced_release(release: str, expected: Any) -> None:
    listed = new_client(announced_version=release)("MODULE", "LIST")
    assert {module[1]: module[3] for module in listed} == expected
