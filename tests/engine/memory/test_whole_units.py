"""Near a memory limit, a transaction or script runs whole or not at all.

The truth is a second server without a limit, which gets only the units that were not refused.
"""

import json
from random import Random
from typing import Any, get_args
from unittest.mock import Mock

import pytest

from pyredis.config.table import EvictionPolicy
from pyredis.engine.memory.reserve import COVERED_BYTES
from tests.support import EngineClient, Listener, new_client

type Request = tuple[Any, ...]

SIZE = 60_000  # of each large value, and far more than the room that is left
RUN_ALL = """
local replies = {}
for at, request in ipairs(cjson.decode(ARGV[1])) do replies[at] = redis.call(unpack(request)) end
return replies
"""
DATA: list[Request] = [
    ("SETRANGE", "string", SIZE, "x"),
    ("SADD", "set", *(f"{at:03000}" for at in range(SIZE // 3000))),
    ("ZADD", "zset", *(word for at in range(SIZE // 3000) for word in (at, f"{at:03000}"))),
    ("JSON.SET", "json", "$", '{"text":""}'),
    ("BF.RESERVE", "filter", 0.01, 1, "EXPANSION", 32768),
    ("SET", "debit", 100),
    ("EXPIRE", "set", 1000),
    ("EXPIRE", "debit", 1000),
]
# Each of these adds far more than its request holds. None fails if a key has been evicted.
GROWING: list[Request] = [
    ("COPY", "string", "new:copy", "REPLACE"),
    ("BITOP", "NOT", "new:bits", "string"),
    ("SUNIONSTORE", "new:set", "set"),
    ("SORT", "set", "ALPHA", "STORE", "new:list"),
    ("ZUNIONSTORE", "new:zset", 1, "zset"),
    ("ZRANGESTORE", "new:range", "zset", 0, -1),
    ("SETRANGE", "new:padded", 2 * SIZE, "x"),
    ("SETBIT", "new:bit", 80 * SIZE, 1),  # more than the whole limit
    ("JSON.SET", "new:json", "$", str([{}] * 2000)),
    ("BF.INSERT", "new:filter", "CAPACITY", SIZE, "ITEMS", "a"),
    ("CF.INSERT", "new:cuckoo", "CAPACITY", SIZE, "ITEMS", "a"),
    ("BF.MADD", "filter", "a", "b", "c"),
]
SMALL: list[Request] = [
    ("DEL", "string"),
    ("DEL", "set", "zset"),
    ("DECRBY", "debit", 10),
    ("INCRBY", "credit", 10),
]


def transaction(client: EngineClient, requests: list[Request]) -> Any:
    for request in [("MULTI",), *requests]:
        client(*request)
    return client("EXEC")


def as_script(requests: list[Request], shebang: str = "") -> Request:
    words = [[str(word) for word in request] for request in requests]
    return "EVAL", shebang + RUN_ALL, 0, json.dumps(words)


FORMS = {
    "transaction": transaction,
    "script": lambda client, requests: client(*as_script(requests, "#!lua\n")),
    "script in a transaction": lambda client, requests: transaction(
        client, [requests[0], as_script(requests[1:], "#!lua\n")]
    ),
    # Without a shebang, a script is judged at its first write, as in Redis.
    "script without flags": lambda client, requests: client(*as_script(requests)),
}


def contents(client: EngineClient) -> dict[bytes, Any]:
    return {key: client("DUMP", key) for key in client("KEYS", "*")}


def filled(**settings: Any) -> EngineClient:
    client = new_client(**settings)
    for request in DATA:
        client(*request)
    return client


@pytest.mark.sample(12)
@pytest.mark.parametrize("policy", get_args(EvictionPolicy))
@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("seed", range(5))
def test_the_data_is_that_of_the_whole_unit_or_of_none(seed: int, form: str, policy: str) -> None:
    rng = Random(f"{seed} {form} {policy}")
    limited, unlimited = filled(maxmemory_policy=policy), filled()
    evicted: list[bytes] = []

    def note_evictions(commands: list[tuple[int, tuple[bytes, ...]]]) -> None:
        if limited.engine.running is None:
            evicted.extend(argv[1] for _, argv in commands)

    limited.engine.feeds.append(Listener(note_evictions))
    limited.engine.update_observers()
    limit = limited.node.memory.used_bytes() + rng.randrange(SIZE // 2)
    limited("CONFIG", "SET", "maxmemory", limit)
    for _ in range(3):
        unlimited("DEL", "", *evicted)
        evicted.clear()
        requests = rng.sample(GROWING, 2) + rng.sample(SMALL, 2)
        rng.shuffle(requests)
        reply = FORMS[form](limited, requests)
        if isinstance(reply, list):
            assert reply == FORMS[form](unlimited, requests)
        else:
            assert reply.startswith((b"OOM", b"EXECABORT"))
        found = contents(limited)
        unlimited("DEL", "", *evicted)
        assert found == contents(unlimited)


@pytest.mark.parametrize("form", FORMS)
def test_the_reserve_is_not_judged_in_the_middle_either(form: str) -> None:
    client = new_client()
    client.engine.host.can_allocate = lambda size_bytes: False
    requests = [("DECR", "debit"), ("SETRANGE", "k", COVERED_BYTES, "x"), ("INCR", "credit")]
    FORMS[form](client, requests)
    assert client("MGET", "debit", "credit") == [b"-1", b"1"]
    assert b"system grants" in client("INCR", "credit")


def test_a_transaction_ends_at_a_failed_allocation(monkeypatch: pytest.MonkeyPatch) -> None:
    client = new_client()
    client("XADD", "a", "*", "field", "value")
    failing = Mock(side_effect=MemoryError)
    monkeypatch.setattr("pyredis.data.structures.streams.Stream.copy", failing)
    replies = transaction(client, [("COPY", "a", "b"), ("DEL", "a")])
    assert [reply[:3] for reply in replies] == [b"OOM", b"OOM"]
    assert client("KEYS", "*") == [b"a"]


@pytest.mark.parametrize(
    "allocation",
    [
        "pyredis.data.keyspace.database.Database.read_string",
        "pyredis.protocol.fast_replies._joined",
    ],
)
def test_a_transaction_runs_its_writes_after_a_read_that_lacked_memory(
    monkeypatch: pytest.MonkeyPatch, allocation: str
) -> None:
    client = new_client()
    client("RPUSH", "list", *"abcdefghij")
    read = ("BITCOUNT", "debit") if allocation.endswith("string") else ("LRANGE", "list", 0, -1)
    with monkeypatch.context() as patch:
        patch.setattr(allocation, Mock(side_effect=MemoryError))
        debit, failed, credit = transaction(client, [("DECR", "debit"), read, ("INCR", "credit")])
    assert (debit, failed[:3], credit) == (-1, b"OOM", 1)


@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
@pytest.mark.parametrize("size", [1, 20_000])
def test_a_queue_refuses_only_its_own_client(policy: str, size: int) -> None:
    greedy = new_client(maxmemory=1_000_000, maxmemory_policy=policy)
    modest = greedy.another()
    greedy("MULTI")
    while greedy("RPUSH", "list", "x" * 10_000) == b"QUEUED":
        pass
    assert modest("SET", "k", "x" * size) == b"OK"
    assert transaction(modest, [("SET", "k", "x" * size)]) == [b"OK"]
    assert greedy("EXEC").startswith(b"EXECABORT")


def test_a_refused_request_does_not_refuse_the_client_that_it_wakes() -> None:
    client = new_client(maxmemory=1_000_000)
    waiting = client.another()
    client("RPUSH", "prepared", "job")
    waiting.send("BLMOVE", "queue", "taken", "LEFT", "LEFT", 0)
    client("EVAL", "redis.call('RENAME', 'prepared', 'queue')", 0, "x" * 1_200_000)
    assert client("LRANGE", "taken", 0, -1) == [b"job"]


def test_a_script_that_has_written_is_not_stopped_by_an_incomplete_index() -> None:
    pytest.importorskip("lark")
    client, rng = new_client(maxmemory=300_000), Random(1)
    for key in range(100):
        client("HSET", key, "t", " ".join(f"w{rng.getrandbits(40)}" for _ in range(30)))
    search = ("FT.SEARCH", "i", "*", "LIMIT", 0, 0)
    requests = [("FT.CREATE", "i", "SCHEMA", "t", "TEXT"), as_script([("DECR", "debit"), search])]
    assert transaction(client, requests) == [b"OK", [-1, [100]]]
