"""Commands and options that come from Valkey, and the LRM eviction policies of Redis 8.6."""

import pytest

from tests.support import EngineClient, new_client
from tests.support.group import Group


def test_script_show_returns_the_source(client: EngineClient) -> None:
    assert client("SCRIPT", "SHOW", client("SCRIPT", "LOAD", "return 1").upper()) == b"return 1"
    assert client("SCRIPT", "SHOW", "x") == b"NOSCRIPT No matching script."


def test_a_replica_redirects_a_client_that_can_follow() -> None:
    primary, replica = Group().pair()
    primary("CLIENT", "CAPA", "redirect")
    replica("CLIENT", "CAPA", "redirect", "unknown")
    primary("SET", "a", 1)
    redirect = b"REDIRECT 10.0.0.1:%d" % primary.port
    assert (replica("SET", "a", 2), replica("GET", "a")) == (redirect, redirect)
    replica("READONLY")
    assert (replica("SET", "a", 2), replica("GET", "a")) == (redirect, b"1")


def test_in_import_mode_only_the_source_sees_expired_keys() -> None:
    client = new_client(import_mode="yes")
    source = client.another()
    source("CLIENT", "IMPORT-SOURCE", "ON")
    source("SET", "a", 1, "PX", 5)
    client.tick(1000)
    assert (client("GET", "a"), source("INCR", "a"), client("DBSIZE")) == (None, 2, 1)
    client("CONFIG", "SET", "import-mode", "no")
    assert (source("GET", "a"), client("DBSIZE")) == (None, 0)
    assert source("CLIENT", "IMPORT-SOURCE", "ON") == b"ERR Server is not in import mode"


@pytest.mark.parametrize(
    ("filters", "ids"),
    [
        ("NAME second", [2]),
        ("NOT-NAME second SKIPME yes", [3]),
        ("ID 1 2 9 DB 0", [1]),
        ("NOT-ID 1 2", [3]),
        ("IDLE 5 IP 127.0.0.1", [2, 3]),
        ("FLAGS x NOT-TYPE primary", [3]),
        ("CAPA r", []),
    ],
)
def test_clients_can_be_filtered(client: EngineClient, filters: str, ids: list[int]) -> None:
    second, third = client.another(), client.another()
    second("CLIENT", "SETNAME", "second")
    second("SELECT", 1)
    third("MULTI")
    client.tick(5000)
    lines = client("CLIENT", "LIST", *filters.split()).splitlines()
    assert [int(line.split()[0][3:]) for line in lines] == ids
    assert client("CLIENT", "KILL", "SKIPME", "no", *filters.split()) == len(ids)


def test_zscan_can_omit_the_scores(client: EngineClient) -> None:
    client("ZADD", "z", 1, "a")
    assert client("ZSCAN", "z", 0, "NOSCORES") == [b"0", [b"a"]]


def test_hsetex_has_conditions_on_the_key_in_valkey() -> None:
    client = new_client(announced_version="valkey-9.1")
    replies = [
        client("HSETEX", "h", word, "FIELDS", 1, "a", 1) for word in ("XX", "NX", "NX", "XX")
    ]
    assert replies == [0, 1, 0, 1]


def test_geosearch_finds_the_members_in_a_polygon(client: EngineClient) -> None:
    client("GEOADD", "g", 13.361389, 38.115556, "a", 15.087269, 37.502669, "b", 12.7, 38.7, "c")
    found = client(*"GEOSEARCH g BYPOLYGON 3 12 37 16 37 13 39 WITHDIST DESC".split())
    assert found == [[b"b", b"126213.9762"], [b"a", b"55717.9551"]]


def test_lrm_evicts_the_key_that_was_modified_least_recently() -> None:
    client = new_client(maxmemory_policy="allkeys-lrm", maxmemory="1gb", maxmemory_samples=64)
    for key in ("read", "set", "appended"):
        client("SET", key, "x" * 100_000)
    client.tick(5000)
    for request in ("GET read", "EXPIRE set 100", "APPEND appended x", "GET read"):
        client(*request.split())
    assert [client("OBJECT", "IDLETIME", key) for key in ("read", "set", "appended")] == [5, 0, 0]
    used = int(client("INFO", "memory").split(b"used_memory:")[1].split()[0])
    client("CONFIG", "SET", "maxmemory", used - 20_000)
    client.tick(100)
    assert sorted(client("KEYS", "*")) == [b"appended", b"set"]


def test_scripts_have_the_global_server_only_in_valkey() -> None:
    script = "return {server.call('ping'), server.SERVER_NAME, server.VALKEY_VERSION}"
    valkey = new_client(announced_version="valkey-9.1")
    assert valkey("EVAL", script, 0) == [b"PONG", b"valkey", b"9.1.0"]
    assert b"nonexistent global variable 'server'" in new_client()("EVAL", script, 0)
