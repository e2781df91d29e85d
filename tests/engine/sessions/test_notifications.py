"""The keyspace notifications of Redis 8.8. ``python -m compat`` compares them with that server."""

import pytest

from tests.support import EngineClient


def published(client: EngineClient, flags: str, *request: str) -> list[str]:
    """Run a request, and return its notifications as "channel message"."""
    client("CONFIG", "SET", "notify-keyspace-events", flags)
    listener = client.another()
    listener("PSUBSCRIBE", "*")
    client(*request)
    return [f"{channel.decode()} {text.decode()}" for _, _, channel, text in listener.replies()]


def test_each_kind_of_subkey_channel(client: EngineClient) -> None:
    assert published(client, "hSTIV", "HSET", "key", "name", "1", "", "2") == [
        "__subkeyspace@0__:key hset|4:name,0:",
        "__subkeyevent@0__:hset 3:key|4:name,0:",
        "__subkeyspaceitem@0__:key\nname hset",
        "__subkeyspaceitem@0__:key\n hset",
        "__subkeyspaceevent@0__:hset|key 4:name,0:",
    ]
    assert published(client, "hS", "HSET", "key", "", "3") == ["__subkeyspace@0__:key hset|0:"]
    assert published(client, "hI", "HSET", "two\nlines", "a", "1") == []
    assert published(client, "gSTIV", "HDEL", "key", "name", "") == []


@pytest.mark.parametrize(
    ("request_", "expected"),
    [
        ("HGET h a", "hexpired|1:a"),
        ("HMGET h a b c", "hexpired|1:a,1:b"),
        ("HGETDEL h FIELDS 4 a b c x", "hexpired|1:a,1:b hdel|1:c"),
        ("HGETEX h EX 100 FIELDS 3 a b c", "hexpired|1:a,1:b hexpire|1:c"),
        ("HINCRBY h a 1", "hexpired|1:a hincrby|1:a"),
        ("HSETEX h PXAT 1 FIELDS 2 c 1 c 2", "hset|1:c,1:c hdel|1:c,1:c"),
        ("HDEL h x c c", "hdel|1:c"),
    ],
)
def test_subkeys_are_the_fields_that_changed(
    client: EngineClient, request_: str, expected: str
) -> None:
    client("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    client("HSET", "h", "a", 1, "b", 2, "c", 3, "d", 4)
    client("HPEXPIRE", "h", 1, "FIELDS", 2, "a", "b")
    client.tick(5)
    found = published(client, "hS", *request_.split())
    assert [line.split()[1] for line in found] == expected.split()


@pytest.mark.parametrize(
    ("request_", "expected"),
    [
        ("SET new 1", "set"),
        ("SET string 1", "overwritten set"),
        ("SET expired 1", "set"),
        ("SET set 1 KEEPTTL", "overwritten type_changed set"),
        ("SET set 1 EX 5", "overwritten type_changed set expire"),
        ("INCRBYFLOAT string 1", "incrbyfloat"),
        ("SUNIONSTORE set set", "overwritten sunionstore"),
        ("RENAME set string", "rename_from rename_to overwritten type_changed"),
        ("COPY set string REPLACE", "copy_to overwritten type_changed"),
    ],
)
def test_overwritten_keys(client: EngineClient, request_: str, expected: str) -> None:
    client("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    client("INCR", "string")
    client("SADD", "set", "a")
    client("SET", "expired", 1, "PX", 1)
    client.tick(5)
    found = published(client, "Kg$soc", *request_.split())
    assert [line.split()[1] for line in found] == expected.split()
