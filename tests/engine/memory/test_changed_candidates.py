"""Keys change between two evictions, while the pool and the sampling indexes remember them."""

import pytest

from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient
from tests.support.lines import cron, info, run
from tests.support.simserver import SimServer

POLICIES = [
    *(f"allkeys-{order}" for order in ("lru", "lrm", "lfu", "random")),
    *(f"volatile-{order}" for order in ("lru", "lrm", "lfu", "random", "ttl")),
]
CHANGES = [
    "PERSIST {key}",
    "SET {key} v",
    "SET {key} v KEEPTTL",
    "GETEX {key} PERSIST",
    "EXPIRE {key} 5",
    "PEXPIRE {key} 0",
    "UNLINK {key}",
    "DEL {key}|RPUSH {key} v",
    "RENAME {key} renamed",
    "RENAME lasting {key}",
    "COPY lasting {key} REPLACE",
    "EXPIRE lasting 5",
    "MOVE {key} 1",
    "SWAPDB 0 1|SET {key} v",
    "FLUSHDB|SET {key} v",
    "FLUSHALL ASYNC|SET {key} v EX 5",
    "DEBUG RELOAD|PERSIST {key}",
]
TTL_S = 100
HUGE = (0, b"huge")  # a key without a TTL that exceeds the limit, but is too small to be refused


def server_with(policy: str) -> EngineClient:
    server = SimServer(
        SimDisk(), appendonly="no", enable_debug_command="yes", maxmemory_policy=policy
    )
    return server.client


def change_a_candidate(client: EngineClient, change: str) -> None:
    """Create keys, let eviction, expiry and SCAN see them, and then change one of them."""
    run(client, "CONFIG SET maxmemory 1gb", "FLUSHALL")
    for key in "abcd":
        client("SET", key, bytes(2000), "EX", TTL_S)
    client("SCAN", 0)
    cron(client)
    client.engine.config.set([("maxmemory", str(client.node.memory.used_bytes() - 1))])
    client.tick()
    key, _, _ = client("KEYS", "*")
    run(client, "SET lasting v", *change.format(key=key.decode()).split("|"))


def ttls(client: EngineClient) -> dict[tuple[int, bytes], int]:
    """Return the TTL of each key in both databases, and check that SCAN finds the same keys."""
    found = {}
    for index in (1, 0):
        client("SELECT", index)
        keys = client("KEYS", "*")
        assert set(client("SCAN", 0, "COUNT", 1000)[1]) == set(keys)
        found |= {(index, key): client("TTL", key) for key in keys}
    return found


@pytest.mark.parametrize("policy", POLICIES)
def test_eviction_goes_by_what_is_eligible_after_a_change(policy: str) -> None:
    client = server_with(policy)
    for change in CHANGES:
        change_a_candidate(client, change)
        before = ttls(client)
        # Lowering the limit instead would empty the pool.
        run(client, "CONFIG RESETSTAT")
        client("SET", "huge", bytes(16_000))
        after = set(ttls(client))
        if policy.startswith("volatile"):
            assert after == {HUGE, *(key for key, ttl in before.items() if ttl == -1)}, change
        else:
            assert HUGE not in after, change
        assert info(client, "stats", "evicted_keys") == len({HUGE, *before} - after), change


def test_exactly_the_keys_that_have_a_ttl_after_a_change_expire_actively() -> None:
    client = server_with("volatile-ttl")
    for change in CHANGES:
        change_a_candidate(client, change)
        before = ttls(client)
        safe = {key for key, ttl in before.items() if ttl == -1}
        run(client, "CONFIG RESETSTAT")
        client.clock.advance(TTL_S * 1000 + 1)
        cron(client)
        assert info(client, "stats", "expired_keys") == len(before) - len(safe), change
        assert set(ttls(client)) == safe, change
