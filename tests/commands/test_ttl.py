"""EXPIRE and related commands."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support import DifferentialClient, EngineClient, new_client
from tests.support.observe import Observer

SETTERS = ("EXPIRE", "PEXPIRE", "EXPIREAT", "PEXPIREAT")
GETTERS = ("TTL", "PTTL", "EXPIRETIME", "PEXPIRETIME")
FAR = 33_177_117_420


@pytest.mark.parametrize("name", SETTERS)
def test_argument_parsing_matches_redis(both: DifferentialClient, name: str) -> None:
    both("SET", "a", 1)
    for when in (
        "x", "", "1.5", 2**63, 2**63 - 1, -(2**63), 9223372036854775, 9223372036854776,
        -9223372036854775, -9223372036854776,
    ):  # fmt: skip
        both("SET", "a", 1)
        both(name, "a", when)
        both("EXISTS", "a")
    for options in ("NX XX", "NX GT", "LT NX", "GT LT", "XX GT", "xx lt", "WHAT", "NX what"):
        both(name, "nothing", "x", *options.split())
        both(name, "nothing", 1, *options.split())
    both(name, "a")


@pytest.mark.parametrize("options", ["", "NX", "XX", "GT", "LT", "XX GT", "XX LT", "NX NX", "gt"])
@pytest.mark.parametrize("before", [None, FAR])
def test_expire_conditions_match_redis(
    both: DifferentialClient, options: str, before: int | None
) -> None:
    for now in (FAR - 1, FAR, FAR + 1):
        both("SET", "a", 1)
        if before is not None:
            both("EXPIREAT", "a", before)
        both("EXPIREAT", "a", now, *options.split())
        both("EXPIRETIME", "a")
        both("PEXPIRETIME", "a")


def test_ttl_queries_match_redis(both: DifferentialClient) -> None:
    both("SET", "a", 1)
    for name in GETTERS:
        both(name)
        both(name, "a")
        both(name, "nothing")
    both("PEXPIREAT", "a", FAR * 1000 + 499)
    both("EXPIRETIME", "a")
    both("PEXPIREAT", "a", FAR * 1000 + 500)
    both("EXPIRETIME", "a")
    both("PERSIST", "a")
    both("PERSIST", "a")
    both("PERSIST", "nothing")
    both("TTL", "a")


@given(st.integers(1, 10_000), st.integers(0, 12_000))
def test_ttl_is_rounded_and_ends_at_the_deadline(ttl_ms: int, passed_ms: int) -> None:
    client = new_client()
    client("SET", "a", 1)
    client("PEXPIRE", "a", ttl_ms)
    client.clock.advance(passed_ms)
    left_ms = ttl_ms - passed_ms
    if left_ms >= 0:
        assert client("PTTL", "a") == left_ms
        assert client("TTL", "a") == (left_ms + 500) // 1000
    else:
        assert client("TTL", "a") == client("PTTL", "a") == client("EXPIRETIME", "a") == -2
        assert client("DBSIZE") == 0


def test_expiry_commands_emit_events_and_are_propagated(client: EngineClient) -> None:
    observer = Observer(client)
    now_ms = client.clock.now_ms()
    client("MSET", "a", 1, "b", 1, "c", 1)
    observe = observer.after
    at = f"0:PEXPIREAT a {now_ms + 5000}"
    assert observe("EXPIRE", "a", 5) == (["0:a expire"], [at])
    assert observe("PEXPIRE", "a", 5000, "XX") == (["0:a expire"], [f"{at} XX"])
    assert observe("EXPIRE", "a", 9, "NX") == ([], [])
    assert observe("PERSIST", "a") == (["0:a persist"], ["0:PERSIST a"])
    assert observe("PERSIST", "a") == ([], [])
    assert observe("EXPIRE", "a", 0) == (["0:a del"], ["0:DEL a"])
    client.engine.config.set([("lazyfree-lazy-expire", "yes")])
    assert observe("EXPIREAT", "b", 1) == (["0:b del"], ["0:UNLINK b"])
    client("PEXPIRE", "c", 1)
    client.clock.advance(2)
    assert observe("GET", "c") == (["0:c expired", "0:c keymiss"], ["0:UNLINK c"])


def test_deleting_an_expired_key_does_not_count_as_a_change(client: EngineClient) -> None:
    client("SET", "a", 1)
    client("PEXPIRE", "a", 1)
    client.clock.advance(2)
    dirty = client.engine.ks.dirty
    assert client("EXISTS", "a") == 0
    assert (client.engine.ks.dirty, client.engine.ks.expired) == (dirty, 1)


def test_replica_hides_expired_keys_without_deleting_them(client: EngineClient) -> None:
    """A replica keeps a past deadline and hides the key until the primary sends DEL."""
    client("SET", "a", 1)
    client.engine.ks.may_expire = False
    client("PEXPIREAT", "a", 1)
    assert (client("GET", "a"), client("DBSIZE")) == (None, 1)
    client("SET", "a", 2)
    assert (client("GET", "a"), client("TTL", "a")) == (b"2", -1)
