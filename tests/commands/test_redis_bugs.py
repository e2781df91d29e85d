"""Where the code of Redis 8.8 has a bug, pyredis does what Redis documents.

``docs/reference/differences.md`` lists these differences.
"""

from collections import Counter
from random import Random
from typing import Any

import pytest

from pyredis.commands.table import command_table
from pyredis.data.structures.stream_groups import Pending
from tests.commands.propagation import Pair
from tests.support import EngineClient, new_client

UINT64_MAX = 2**64 - 1


def run(client: EngineClient, script: str) -> Any:
    """Run the requests between semicolons, and return the last reply."""
    return [client(*request.split()) for request in script.split(";")][-1]


def fields(reply: list[Any]) -> dict[bytes, Any]:
    return dict(zip(reply[::2], reply[1::2], strict=True))


# Overflows

WRAPPING = [
    ("RPUSH k a b", "LSET k 4294967296 x", "LSET k 0 x"),
    ("RPUSH k a b", "LSET k -4294967297 x", "LSET k -1 x"),
    ("XADD k 1 a b", "XADD k 2--05 a b", f"XADD k 2-{UINT64_MAX - 4} a b"),
    ("XADD k 1 a b", "XTRIM k MINID 1--01", "XTRIM k MINID 2"),
    ("XADD k 1 a b", "XSETID k 1--01", f"XSETID k 1-{UINT64_MAX}"),
    ("XADD k 1-1 a b", f"XDEL k 1--{UINT64_MAX}", "XDEL k 1-1"),
    ("XADD k 1 a b", "XGROUP CREATE k g 1--01", f"XGROUP CREATE k g 1-{UINT64_MAX}"),
    ("ARSET k 0 a b", f"ARSET k -{UINT64_MAX} x", "ARSET k 1 x"),
    ("ARSET k 0 a b", "ARDELRANGE k 1 -02", "ARDEL k 1"),
]


@pytest.mark.parametrize(("setup", "wrapping", "meaning"), WRAPPING)
def test_a_number_wraps_only_for_a_primary_or_an_aof(
    setup: str, wrapping: str, meaning: str
) -> None:
    client, expected = new_client(), new_client()
    before = run(client, f"{setup}; DUMP k")
    assert run(client, wrapping).startswith(b"ERR")
    assert client("DUMP", "k") == before
    client.session.must_obey = client.engine.ks.ignore_expiry = True
    assert run(client, f"{wrapping}; DUMP k") == run(expected, f"{setup}; {meaning}; DUMP k")


def test_restore_with_too_long_a_ttl_keeps_the_key(client: EngineClient) -> None:
    payload = run(client, "SET k v; DUMP k")
    assert client("RESTORE", "k", 2**63 - 1, payload, "REPLACE").startswith(b"ERR invalid expire")
    assert client("GET", "k") == b"v"


@pytest.mark.parametrize(
    ("kind", "value", "low", "high"), [("u8", -1, 0, 255), ("i8", -(2**63), -128, 127)]
)
def test_bitfield_saturates_downwards(kind: str, value: int, low: int, high: int) -> None:
    request = ("BITFIELD", "k", "OVERFLOW", "SAT", "SET", kind, 0, value, "GET", kind, 0)
    pair = Pair()
    assert pair.run(*request) == [0, low]
    assert pair.replica(*request) == [low, high], "Redis as the primary has stored the maximum"


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("maxmemory", "18014398509481985kb", str(UINT64_MAX)),
        ("save", "1 4294967296", "1 4294967296"),
        ("client-output-buffer-limit", "normal 0 1 4294967296", "normal 0 1 4294967296 "),
        ("client-output-buffer-limit", "normal 17179869185gb 0 0", f"normal {UINT64_MAX} "),
    ],
)
def test_a_directive_does_not_wrap(client: EngineClient, name: str, value: str, shown: str) -> None:
    assert client("CONFIG", "SET", name, value) == b"OK"
    assert client("CONFIG", "GET", name)[1].startswith(shown.encode())


def test_a_huge_size_is_no_percentage(client: EngineClient) -> None:
    assert b"must be between" in client("CONFIG", "SET", "maxmemory-clients", UINT64_MAX - 4)


def test_the_port_of_migrate_does_not_wrap(client: EngineClient) -> None:
    assert run(client, "SET k v; MIGRATE 127.0.0.1 65537 k 0 10").startswith(b"IOERR")


@pytest.mark.parametrize(("number", "reply"), [("2^63", 2**63 - 1), ("-1/0", -(2**63))])
def test_a_number_from_lua_keeps_its_sign(client: EngineClient, number: str, reply: int) -> None:
    assert client("EVAL", f"return {{{number}}}", 0) == [reply]
    assert client("EVAL", f"return {number}", 0) == reply


# Scans


@pytest.mark.parametrize(
    ("scan", "add", "disturbance"),
    [
        ("SCAN", "SET {} v", "SWAPDB 0 1"),
        ("HSCAN k", "HSET k {} v", "SELECT 1; COPY k new DB 0; SELECT 0; RENAME new k"),
        ("SSCAN k", "SADD k {}", "SWAPDB 0 1"),
        ("ZSCAN k", "ZADD k 1 {}", "SWAPDB 0 1"),
    ],
)
def test_a_scan_returns_each_element_once(scan: str, add: str, disturbance: str) -> None:
    client, names = new_client(), [b"name:%d" % number for number in range(600)]
    for db, order in ((1, names[::-1]), (0, names)):
        client("SELECT", db)
        run(client, ";".join(add.format(name.decode()) for name in order))
    cursor, found = b"", Counter()
    while cursor != b"0":
        cursor, page = client(*scan.split(), cursor or 0, "COUNT", 50)
        found.update(each for each in page if each.startswith(b"name"))
        assert run(client, disturbance) == b"OK"
    assert found == Counter(names)


# Client-side caching

GROUP = "XADD k 1 a b; XADD k 2 a b; XGROUP CREATE k g 0; XREADGROUP GROUP g c COUNT 1 STREAMS k >"
SERIES = "TS.CREATE s; TS.CREATE d; TS.CREATERULE s d AGGREGATION sum 100; TS.ADD s 1 1"
GROUP_CHANGES = [
    "XACK k g 1", "XNACK k g FAIL IDS 1 1", "XCLAIM k g d 0 1", "XAUTOCLAIM k g c 0 0",
    "XREADGROUP GROUP g c STREAMS k >", "XREADGROUP GROUP g c STREAMS k 0", "XSETID k 9",
    "XGROUP CREATE k h 0", "XGROUP SETID k g 0", "XGROUP DESTROY k g", "XCFGSET k IDMP-MAXSIZE 5",
    "XGROUP CREATECONSUMER k g d", "XGROUP DELCONSUMER k g c",
]  # fmt: skip


@pytest.mark.parametrize(
    ("setup", "read", "change"),
    [
        *((GROUP, "XINFO STREAM k FULL", change) for change in GROUP_CHANGES),
        ("SET k v", "GET k", "SWAPDB 0 1"),
        ("RPUSH k a b; MSET w_a 1 w_b 2", "SORT_RO k BY w_*", "SET w_a 3"),
        ("RPUSH k 1", "SORT_RO k GET h_*->f", "HSET h_1 f v"),
        (SERIES, "TS.GET d LATEST", "DEL s"),
        (SERIES, "TS.INFO d", "SET s v"),
        (SERIES, "TS.INFO s", "MOVE d 1"),
        (f"{SERIES}; MOVE d 1", "TS.INFO s", "SELECT 1; MOVE d 0"),
    ],
)
def test_a_tracked_reply_is_invalidated_when_it_changes(setup: str, read: str, change: str) -> None:
    writer = new_client()
    reader = writer.another()
    run(writer, setup)
    before = run(reader, f"HELLO 3; CLIENT TRACKING ON; {read}")
    run(writer, change)
    assert [push[0] for push in reader.replies()] == [b"invalidate"]
    assert run(reader, read) != before


@pytest.mark.parametrize("change", GROUP_CHANGES)
def test_a_change_to_a_group_is_broadcast_but_fails_no_transaction(change: str) -> None:
    writer = new_client()
    reader = writer.another()
    run(writer, GROUP)
    run(reader, "HELLO 3; CLIENT TRACKING ON BCAST; WATCH k")
    run(writer, change)
    assert [push[0] for push in reader.replies()] == [b"invalidate"]
    assert run(reader, "MULTI; EXEC") == []


# Stream groups


def random_request(rng: Random, step: int) -> str:
    who, some_id = f"c{rng.randrange(step // 8 + 1)}", rng.randrange(step + 1)
    return rng.choice(
        [
            *[f"XADD k {step} a b"] * 4,
            f"XREADGROUP GROUP g {who} COUNT 2 {rng.choice(['', 'NOACK', 'CLAIM 3'])} STREAMS k >",
            f"XREADGROUP GROUP g {who} COUNT 1 STREAMS k >",
            f"XREADGROUP GROUP g {who} STREAMS k 0",
            f"XCLAIM k g {who} 2 {some_id} {rng.choice(['', 'FORCE', f'LASTID {some_id}'])}",
            f"XAUTOCLAIM k g {who} {rng.choice([2, 999])} 0 COUNT 1",
            f"XNACK k g FAIL IDS 1 {some_id}",
            f"XACK k g {some_id}",
            f"XDEL k {some_id}",
            f"XTRIM k MAXLEN {rng.randrange(2, 12)}",
            f"XSETID k {step} ENTRIESADDED {rng.randrange(30)}",
        ]
    )


def counters(client: EngineClient) -> Any:
    consumers = [fields(each) for each in client("XINFO", "CONSUMERS", "k", "g")]
    pending = client("XPENDING", "k", "g", "-", "+", 999)
    return (
        client("XINFO", "GROUPS", "k"),
        [(each[b"name"], each[b"pending"]) for each in consumers],
        [(entry_id, owner, deliveries) for entry_id, owner, _, deliveries in pending],
    )


@pytest.mark.parametrize("seed", range(8))
def test_a_group_has_the_true_lag_and_the_same_counters_on_a_replica(seed: int) -> None:
    rng, pair = Random(seed), Pair()
    pair.run_script("XGROUP CREATE k g 0 MKSTREAM")
    for step in range(1, 100):
        pair.primary.clock.advance(1)
        request = random_request(rng, step)
        pair.run(*request.split())
        assert counters(pair.replica) == counters(pair.primary), request
        group = fields(pair.primary("XINFO", "GROUPS", "k")[0])
        unread = pair.primary("XRANGE", "k", b"(" + group[b"last-delivered-id"], "+")
        assert group[b"lag"] in (None, len(unread)), request


@pytest.mark.parametrize("seed", range(8))
def test_claim_takes_the_entries_that_are_idle_longest(client: EngineClient, seed: int) -> None:
    rng = Random(seed)
    client("XGROUP", "CREATE", "k", "g", 0, "MKSTREAM")
    for step in range(1, 200):
        client.clock.advance(rng.randrange(2))
        if not (request := random_request(rng, step)).startswith("XNACK"):
            run(client, request)
        existing = [entry_id for entry_id, _ in client("XRANGE", "k", "-", "+")]
        idle = client("XPENDING", "k", "g", "IDLE", 5, "-", "+", 999)
        idle.sort(key=lambda entry: -entry[2])
        expected = [entry[0] for entry in idle if entry[0] in existing][:2]
        reply = run(client, "XREADGROUP GROUP g c COUNT 2 CLAIM 5 STREAMS k >")
        entries = reply[0][1] if isinstance(reply, list) else []
        assert [entry[0] for entry in entries if entry[2]] == expected


def test_claim_does_not_read_all_pending_entries(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    client("XGROUP", "CREATE", "k", "g", 0, "MKSTREAM")
    for _ in range(20):
        run(client, "XADD k * a b; XREADGROUP GROUP g c CLAIM 100 STREAMS k >")
        client.clock.advance(1)
    monkeypatch.delattr(Pending, "items")
    client.send(*"XREADGROUP GROUP g d BLOCK 0 CLAIM 100 STREAMS k >".split())
    client.tick(79)
    assert client.replies() == []
    client.tick(1)
    assert len(client.replies()[0][0][1]) == 1


# Permissions and search


def test_every_write_is_in_the_category_write(client: EngineClient) -> None:
    entries = command_table().all(with_families=True)
    writes = {entry.name.lower().encode() for entry in entries if "write" in entry.spec.flags}
    assert writes - {name.lower() for name in client("ACL", "CAT", "write")} == set()


def test_a_pattern_finds_all_its_terms(client: EngineClient) -> None:
    pytest.importorskip("lark")
    run(client, "FT.CREATE i SCHEMA t TEXT g TAG")
    for number in range(250):
        client("HSET", number, "t", f"user{number}", "g", f"tag{number}")
    for query, hits in (("user*", 250), ("-user*", 0), ("*ser*", 250), ("@g:{tag*}", 250)):
        assert client("FT.SEARCH", "i", query, "LIMIT", 0, 0, "DIALECT", 2) == [hits]


def test_substr_takes_a_huge_count_as_such(client: EngineClient) -> None:
    pytest.importorskip("lark")
    run(client, "FT.CREATE i SCHEMA t TEXT; HSET k t hello")
    reply = run(client, "FT.AGGREGATE i * LOAD 1 @t APPLY substr(@t,1,4294967296) AS s")
    assert fields(reply[1])[b"s"] == b"ello"
