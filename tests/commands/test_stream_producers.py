"""Idempotent producers (XADD IDMP) and released entries (XNACK)."""

from typing import Any

import pytest

from pyredis.data.datatypes.registry import type_of
from tests.support import EngineClient, new_client
from tests.support.group import Group, Member
from tests.support.observe import Observer


def do(client: EngineClient | Member, request: str) -> Any:
    return client(*request.split())


def info(client: EngineClient | Member, *names: str) -> list[Any]:
    flat = do(client, "XINFO STREAM s")
    return [flat[flat.index(name.encode()) + 1] for name in names]


def test_a_retry_adds_no_entry_until_its_record_expires(client: EngineClient) -> None:
    first = do(client, "XADD s IDMP p i * a 1")
    assert Observer(client).after("XADD", "s", "IDMP", "p", "i", "*", "a", 2) == ([], [])
    assert do(client, "XADD s IDMP other i * a 1") != first
    client.tick(99_999)
    assert do(client, "XADD s IDMP p i * a 1") == first
    assert info(client, "length", "pids-tracked", "iids-added", "iids-duplicates") == [2, 2, 2, 2]
    client.tick(1)
    assert info(client, "pids-tracked", "iids-tracked") == [0, 0]
    assert do(client, "XADD s IDMP p i * a 1") != first
    assert list(client.engine.ks.dbs[0].data[b"s"].producers.records) == [b"p"]


def test_a_producer_has_only_its_newest_records() -> None:
    client = new_client(stream_idmp_maxsize=2)
    ids = [do(client, f"XADD s IDMP p {name} * a 1") for name in "abc"]
    assert do(client, "XADD s IDMP p b * a 1") == ids[1]
    assert do(client, "XADD s IDMP p a * a 1") not in ids
    do(client, "XCFGSET s IDMP-MAXSIZE 2")
    assert info(client, "iids-tracked") == [2]
    do(client, "XCFGSET s IDMP-DURATION 5")
    assert info(client, "iids-tracked", "idmp-duration", "idmp-maxsize") == [0, 5, 2]


def test_idmpauto_compares_the_fields_in_any_order(client: EngineClient) -> None:
    contents = ("a 1 b 2", "b 2 a 1", "a 1 b 2 a 1", "a 2 b 1", "a1 b 2 x")
    ids = [do(client, f"XADD s IDMPAUTO p * {content}") for content in contents]
    assert ids[0] == ids[1]
    assert len(set(ids)) == 4


IDS_OF_REDIS = {
    0: "1a9f7ebbaea1d61d30b6b8daa3e38da7",
    5: "bb2721d5e8fbdaec5c32ff800ea4b1e7",
    20: "d2be7b7baf23ce8bc43e422b7609c3ec",
    100: "8baddb339db7df8f00ad0e3ad52515ba",
    170: "d9209e6ea8b345faaff69230af201443",
    2000: "4b9c9a8086031f3030a971702f0345ac",
}
"""What Redis 8.8.0 records for an empty field with so many "x": one for each routine of XXH3."""


@pytest.mark.parametrize("size", IDS_OF_REDIS)
def test_idmpauto_derives_the_id_that_redis_does(client: EngineClient, size: int) -> None:
    first = client("XADD", "s", "IDMPAUTO", "p", "*", "", "x" * size)
    assert client("XADD", "s", "IDMP", "p", bytes.fromhex(IDS_OF_REDIS[size]), "*", "a", 1) == first


def test_a_promoted_replica_recognizes_a_retry() -> None:
    primary, replica = Group().pair()
    first = do(primary, "XADD s IDMPAUTO p MAXLEN ~ 5 * a 1")
    do(replica, "REPLICAOF NO ONE")
    assert do(replica, "XADD s IDMPAUTO p * a 1") == first


def test_records_count_as_memory() -> None:
    client = new_client(maxmemory="1gb")
    client.tick(100)
    do(client, "XADD s * a 1")
    before = client.node.accounting.current_bytes()
    client("XADD", "s", "IDMP", "p", "i" * 10_000, "*", "a", 1)
    assert client.node.accounting.current_bytes() > before + 10_000
    do(client, "XCFGSET s IDMP-MAXSIZE 1")
    assert client.node.accounting.current_bytes() < before + 1000


def fill(client: EngineClient) -> None:
    for number in (1, 2, 3):
        do(client, f"XADD s {number} a 1")
    do(client, "XGROUP CREATE s g 0")
    do(client, "XREADGROUP GROUP g c STREAMS s >")


def test_released_entries_are_claimed_first_in_the_order_of_release(client: EngineClient) -> None:
    fill(client)
    assert do(client, "XNACK s g FATAL IDS 2 3 9") == 1
    assert do(client, "XNACK s g SILENT IDS 1 2") == 1
    assert do(client, "XPENDING s g - + 9") == [
        [b"1-0", b"c", 0, 1],
        [b"2-0", b"", -1, 0],
        [b"3-0", b"", -1, 2**63 - 1],
    ]
    [(_, entries)] = do(client, "XREADGROUP GROUP g d CLAIM 60000 STREAMS s >")
    assert [entry[0] for entry in entries] == [b"3-0", b"2-0"]


def test_xnack_wakes_a_client_that_waits_to_claim(client: EngineClient) -> None:
    fill(client)
    waiter = client.another()
    waiter.send("XREADGROUP", "GROUP", "g", "d", "BLOCK", 0, "CLAIM", 60_000, "STREAMS", "s", ">")
    do(client, "XNACK s g FAIL IDS 1 2")
    [[(_, [entry])]] = waiter.replies()
    assert entry[0] == b"2-0"


@pytest.mark.parametrize("way", ["copy", "dump", "rewrite"])
def test_producers_and_released_entries_are_preserved(client: EngineClient, way: str) -> None:
    fill(client)
    do(client, "XCFGSET s IDMP-DURATION 500")
    deleted = do(client, "XADD s IDMP p i * a 1")
    do(client, "XNACK s g FAIL IDS 2 3 2 RETRYCOUNT 7")
    client("XDEL", "s", deleted, 3)
    data = client.engine.ks.dbs[0].data
    if way == "copy":
        do(client, "COPY s t")
    elif way == "dump":
        client("RESTORE", "t", 0, client("DUMP", "s"))
    else:
        client.raw(b"".join(type_of(data[b"s"]).commands(b"t", data[b"s"])))
    data[b"t"]._check()
    assert do(client, "XPENDING t g - + 9") == do(client, "XPENDING s g - + 9")
    assert list(data[b"t"].groups[b"g"].released.values()) == [3 << 64, 2 << 64]
    assert (client("XLEN", "t"), data[b"t"].producers.duration_s) == (2, 500)
    assert do(client, "XADD t IDMP p i * a 1") == deleted


def test_only_streams_with_new_features_need_a_new_rdb_type(client: EngineClient) -> None:
    fill(client)
    kinds = [client("DUMP", "s")[0]]
    for request in ("XADD s IDMP p i * a 1", "XNACK s g FAIL IDS 1 1"):
        do(client, request)
        kinds.append(client("DUMP", "s")[0])
    assert kinds == [19, 26, 27]


def test_a_repeated_id_is_released_each_time(client: EngineClient) -> None:
    for request in ("XGROUP CREATE s g 0 MKSTREAM", "XADD s 1 a 1", "XADD s 2 a 1"):
        do(client, request)
    do(client, "XCLAIM s g c 0 1 2 FORCE RETRYCOUNT 5")
    assert do(client, "XNACK s g SILENT IDS 4 1 2 1 9") == 3
    claimed = do(client, "XREADGROUP GROUP g c COUNT 2 CLAIM 0 STREAMS s >")[0][1]
    assert [(each[0], each[3]) for each in claimed] == [(b"2-0", 4), (b"1-0", 3)]
