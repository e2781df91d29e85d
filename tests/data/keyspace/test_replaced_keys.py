"""A blocked client is served by any command that creates its key or replaces another value."""

from typing import Any

import pytest

from tests.support import EngineClient, ReplyError

WAITS = {
    "list": ("BLPOP k 0", "BLMOVE k other LEFT LEFT 0", "BLMPOP 0 1 k LEFT"),
    "zset": ("BZPOPMIN k 0", "BZMPOP 0 1 k MIN"),
    "stream": ("XREAD BLOCK 0 STREAMS k 0",),
}
SOURCES = {"list": "RPUSH src 1", "zset": "ZADD src 1 a", "stream": "XADD src 1-1 f v"}
REPLACE = {
    "list": ("SORT src STORE k", "MULTI|SORT src STORE k|SORT src STORE j|EXEC"),
    "zset": (
        *("ZUNIONSTORE k 1 src", "ZINTERSTORE k 1 src", "ZDIFFSTORE k 1 src"),
        *("ZRANGESTORE k src 0 -1", "GEOSEARCHSTORE k places FROMLONLAT 13 38 BYRADIUS 99 km"),
        "GEORADIUS places 13 38 99 km STORE k",
    ),
    "stream": (),
}
REPLACE_ANY = (
    *("RENAME src k", "COPY src k REPLACE", "RESTORE k 0 payload REPLACE", "SWAPDB 0 1"),
    *("MULTI|DEL k|RENAME src k|EXEC", "MULTI|DEL k|COPY src k|EXEC", "DEL k|RENAMENX src k"),
    "MULTI|RENAME src k|SET src x|EXEC",
)
CASES = [
    pytest.param(kind, wait, replace, id=f"{wait.split()[0]} {replace}")
    for kind, waits in WAITS.items()
    for wait in waits
    for replace in (*REPLACE[kind], *REPLACE_ANY)
]


@pytest.mark.sample(60)
@pytest.mark.parametrize("before", ["SET k x", "SADD k x", "HSET k f x", "RPUSH k x", "ZADD k 1 x"])
@pytest.mark.parametrize(("kind", "wait", "replace"), CASES)
def test_blocked_client_is_served(
    client: EngineClient, kind: str, wait: str, replace: str, before: str
) -> None:
    waiter = client.another()
    waiter.send(*wait.split())
    client(*before.split())
    if waiter.session.blocked is None:
        return  # served already
    client(*SOURCES[kind].split())
    client("GEOADD", "places", 13, 38, "a")
    payload: Any = client("DUMP", "src")
    if replace.startswith("SWAPDB"):
        client("SELECT", 1)
        client("RESTORE", "k", 0, payload)
    for line in replace.split("|"):
        reply = client(*[payload if word == "payload" else word for word in line.split()])
        assert not isinstance(reply, ReplyError), reply
    assert waiter.session.blocked is None
    assert len(waiter.replies()) == 1
