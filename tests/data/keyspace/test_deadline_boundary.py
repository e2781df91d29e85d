"""A key or field lives through the millisecond of its deadline, as in Redis."""

import pytest

from tests.support import EngineClient

READS = [
    (("GET", "k"), b"v", None),
    (("PTTL", "k"), 0, -2),
    (("KEYS", "k"), [b"k"], []),
    (("SCAN", 0, "MATCH", "k"), [b"0", [b"k"]], [b"0", []]),
    (("HGET", "h", "f"), b"v", None),
    (("HGETALL", "h"), [b"f", b"v"], []),
    (("HPTTL", "h", "FIELDS", 1, "f"), [-2], [-2]),
]


@pytest.fixture
def at_deadline(client: EngineClient) -> EngineClient:
    client("SET", "k", "v", "PX", 100)
    client("HSET", "h", "f", "v")
    client("HPEXPIRE", "h", 100, "FIELDS", 1, "f")
    client.clock.advance(100)
    return client


@pytest.mark.parametrize(("command", "at", "after"), READS)
def test_key_is_readable_at_its_deadline_but_not_after(
    at_deadline: EngineClient, command: tuple[object, ...], at: object, after: object
) -> None:
    assert at_deadline(*command) == at
    at_deadline.clock.advance(1)
    assert at_deadline(*command) == after


def test_active_expiry_respects_the_deadline(at_deadline: EngineClient) -> None:
    for keys in (2, 0):
        at_deadline.tick()
        at_deadline.engine.expire.run(10, 1)
        assert at_deadline("DBSIZE") == keys
        at_deadline.clock.advance(1)


def test_watched_key_expiring_after_the_deadline_aborts_exec(at_deadline: EngineClient) -> None:
    at_deadline("WATCH", "k")
    at_deadline.clock.advance(1)
    at_deadline("MULTI")
    at_deadline("PING")
    assert at_deadline("EXEC") != [b"PONG"]
