"""INCREX and DELIFEQ. The replies were recorded from Redis 8.8.0 and Valkey 9.1.0."""

import pytest

from tests.support import EngineClient, new_client
from tests.support.observe import Observer

MAX = 2**63 - 1


@pytest.mark.parametrize(
    ("old", "options", "reply", "stored"),
    [
        (None, "", [1, 1], b"1"),
        (None, "BYINT 5 UBOUND 3", [0, 0], None),
        (6, "BYINT 5 UBOUND 8", [6, 0], b"6"),
        (6, "BYINT 5 UBOUND 8 SATURATE", [8, 2], b"8"),
        (3, "LBOUND 10 SATURATE", [10, 7], b"10"),
        (MAX, "", [MAX, 0], b"%d" % MAX),
        (15, "BYFLOAT 1.5 UBOUND inf", [b"16.5", b"1.5"], b"16.5"),
        (16.5, "BYFLOAT 0.1 UBOUND 2.25 SATURATE", [b"2.25", b"-14.25"], b"2.25"),
        (1, "PXAT 1", [2, 1], None),
        (MAX, f"UBOUND {-MAX} SATURATE", b"ERR applied increment would overflow", b"%d" % MAX),
        (1, "LBOUND 2 UBOUND 1", b"ERR LBOUND can't be greater than UBOUND", b"1"),
        (1, "ENX", b"ERR ENX flag requires an expiration", b"1"),
        ("inf", "BYFLOAT 1", b"ERR value cannot be Infinity", b"inf"),
    ],
)
def test_increx_keeps_its_bounds(
    client: EngineClient, old: object, options: str, reply: object, stored: bytes | None
) -> None:
    if old is not None:
        client("SET", "n", old)
    assert client("INCREX", "n", *options.split()) == reply
    assert client("GET", "n") == stored


def test_increx_is_a_rate_limiter_with_a_fixed_window(client: EngineClient) -> None:
    observe = Observer(client).after
    end_ms = client.clock.now_ms() + 1000
    request = ("INCREX", "n", "UBOUND", 2, "PX", 1000, "ENX")
    assert observe(*request)[1] == [f"0:SET n 1 PXAT {end_ms}"]
    client.tick(600)
    assert observe(*request) == (["0:n incrby"], ["0:SET n 2 KEEPTTL"])
    assert client(*request) == [2, 0]
    client.tick(401)
    assert client(*request) == [1, 1]


def test_delifeq_deletes_only_an_equal_string(client: EngineClient) -> None:
    client("INCR", "n")
    client("RPUSH", "list", 1)
    assert (client("DELIFEQ", "n", 2), client("DELIFEQ", "none", "")) == (0, 0)
    assert client("DELIFEQ", "list", 1).startswith(b"WRONGTYPE")
    assert Observer(client).after("DELIFEQ", "n", 1) == (["0:n del"], ["0:DEL n"])


def test_a_script_with_resp3_gets_doubles() -> None:
    script = "redis.setresp(3) return redis.call('INCREX', 'k', 'BYFLOAT', 1.5)[1].double * 2"
    assert new_client()("EVAL", script, 0) == 3


def test_only_valkey_has_conditions() -> None:
    client = new_client(announced_version="valkey-9.2")
    assert client("INCREX", "n", "XX") == [0, 0]
    assert client("INCREX", "n", "NX", "EX", 100) == [1, 1]
    assert client("INCREX", "n", "NX", "BYFLOAT", 2) == [b"1", b"0"]
    assert client("INCREX", "n", "XX") == [2, 1]
    assert client("TTL", "n") == 100
    assert client("INCREX", "n", "NX", "XX") == b"ERR syntax error"
    assert new_client()("INCREX", "n", "NX") == b"ERR syntax error"
