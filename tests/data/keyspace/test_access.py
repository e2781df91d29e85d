"""The idle time and the LFU counter of a key, as OBJECT reports them after a series of accesses."""

import pytest

from tests.support import EngineClient, new_client
from tests.support.lines import connect, pipeline, run

MINUTE_MS = 60_000
NEW_COUNTER = 5  # LFU_INIT_VAL in Redis
READ = "GET k"
WRITES = ["APPEND k x", "SET k other"]


def with_counter(counter: int, log_factor: int = 0) -> EngineClient:
    """Return a client of a server with the key k. With a factor of 0, every access counts."""
    client = new_client(maxmemory_policy="allkeys-lfu")
    client.clock.advance(7 * MINUTE_MS)
    payload = run(client, f"CONFIG SET lfu-log-factor {log_factor}", "SET model v", "DUMP model")
    assert client("RESTORE", "k", 0, payload, "FREQ", counter) == b"OK"
    return client


# LFU


@pytest.mark.parametrize("access", [READ, *WRITES])
def test_each_access_applies_the_decay_since_the_last_before_it_counts(access: str) -> None:
    client = with_counter(50)
    client.clock.advance(10 * MINUTE_MS)
    assert run(client, access, "OBJECT FREQ k") == 50 - 10 + 1
    client.clock.advance(3 * MINUTE_MS)
    assert run(client, access, "OBJECT FREQ k") == 41 - 3 + 1


@pytest.mark.parametrize("decay_minutes", [1, 3])
def test_a_counter_loses_one_in_each_full_decay_period(decay_minutes: int) -> None:
    client = with_counter(50)
    run(client, f"CONFIG SET lfu-decay-time {decay_minutes}")
    for counter in (50, 49):
        client.clock.advance(decay_minutes * MINUTE_MS - 1)
        assert run(client, "OBJECT FREQ k") == counter
        client.clock.advance(1)
        assert run(client, "OBJECT FREQ k") == counter - 1


@pytest.mark.parametrize(("decay_minutes", "left"), [(1, 0), (0, 50)])
def test_a_counter_decays_to_zero_unless_decay_is_off(decay_minutes: int, left: int) -> None:
    client = with_counter(50)
    run(client, f"CONFIG SET lfu-decay-time {decay_minutes}")
    client.clock.advance(51 * MINUTE_MS)
    assert run(client, "OBJECT FREQ k") == left


@pytest.mark.parametrize(
    ("counter", "log_factor", "probability"),
    [(0, 10, 1), (5, 10, 1), (6, 10, 1 / 11), (25, 3, 1 / 61)],
)
def test_a_counter_grows_with_the_probability_that_redis_documents(
    monkeypatch: pytest.MonkeyPatch, counter: int, log_factor: int, probability: float
) -> None:
    client = with_counter(counter, log_factor)
    monkeypatch.setattr(client.engine.rng, "random", lambda: probability)
    assert run(client, READ, "OBJECT FREQ k") == counter
    monkeypatch.setattr(client.engine.rng, "random", lambda: probability * 0.999)
    assert run(client, READ, "OBJECT FREQ k") == counter + 1


def test_a_counter_stops_at_255() -> None:
    client = with_counter(254)
    assert run(client, READ, "OBJECT FREQ k") == 255
    assert run(client, READ, "OBJECT FREQ k") == 255


def test_an_access_that_does_not_raise_the_counter_still_restarts_its_decay() -> None:
    client = with_counter(200, log_factor=10**9)
    run(client, "CONFIG SET lfu-decay-time 2")
    for _ in range(3):
        client.clock.advance(MINUTE_MS)
        assert run(client, READ, "OBJECT FREQ k") == 200


@pytest.mark.parametrize("removal", ["DEL k", "PEXPIRE k 1", "FLUSHDB", "RENAME k j", "SWAPDB 0 1"])
def test_a_key_that_is_created_again_has_a_new_counter(removal: str) -> None:
    client = with_counter(50)
    run(client, removal)
    client.clock.advance(2)
    assert run(client, "SET k v", "OBJECT FREQ k") == NEW_COUNTER


# LRU and LRM


def test_the_idle_time_counts_whole_seconds_since_the_last_access(client: EngineClient) -> None:
    for access in ("SET k v", READ, *WRITES, "TOUCH k"):
        run(client, access)
        client.clock.advance(1999)
        assert run(client, "OBJECT IDLETIME k") == 1, access
        client.clock.advance(1)
        assert run(client, "OBJECT IDLETIME k") == 2, access


@pytest.mark.parametrize("policy", ["allkeys-lrm", "volatile-lrm"])
def test_under_lrm_only_a_write_resets_the_idle_time(client: EngineClient, policy: str) -> None:
    run(client, f"CONFIG SET maxmemory-policy {policy}", "SET k v")
    for write in WRITES:
        client.clock.advance(9000)
        assert run(client, READ, "OBJECT IDLETIME k") == 9
        assert run(client, write, "OBJECT IDLETIME k") == 0


@pytest.mark.parametrize("policy", ["allkeys-lfu", "allkeys-lrm"])
def test_reads_reset_the_idle_time_again_after_a_switch_to_lru(policy: str) -> None:
    client = new_client(maxmemory_policy=policy)
    run(client, "SET k v", "CONFIG SET maxmemory-policy allkeys-lru")
    client.clock.advance(9000)
    assert run(client, READ, "OBJECT IDLETIME k") == 0


def test_each_database_has_its_own_idle_times_which_swapdb_moves(client: EngineClient) -> None:
    other = connect(client, "SELECT 1", "SET k v")
    client.clock.advance(9000)
    run(client, "SET k v")
    assert [run(each, "OBJECT IDLETIME k") for each in (client, other)] == [0, 9]
    run(client, "SWAPDB 0 1")
    assert [run(each, "OBJECT IDLETIME k") for each in (client, other)] == [9, 0]


# CLIENT NO-TOUCH


@pytest.mark.parametrize("access", [READ, *WRITES])
def test_no_touch_covers_each_command_of_a_transaction(access: str) -> None:
    client = with_counter(50)
    run(client, "CLIENT NO-TOUCH ON", access, "MULTI", access, access, "EXEC")
    assert run(client, "OBJECT FREQ k") == 50


def test_the_command_touch_overrides_no_touch() -> None:
    assert run(with_counter(50), "CLIENT NO-TOUCH ON", "TOUCH k", READ, "OBJECT FREQ k") == 51


def test_a_failed_command_under_no_touch_does_not_affect_the_next_client() -> None:
    client = with_counter(50)
    [error] = pipeline(connect(client, "CLIENT NO-TOUCH ON"), "LLEN k")
    assert error.startswith(b"WRONGTYPE")
    assert run(client, READ, "OBJECT FREQ k") == 51
