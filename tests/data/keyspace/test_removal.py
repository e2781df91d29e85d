"""Every way in which the server itself removes a key has every effect of a deletion.

The key k is in the last database. Database 0 has a key of the same name, which must stay.
"""

from collections.abc import Callable
from typing import NamedTuple

import pytest

from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, NullArray, new_client
from tests.support.lines import connect, cron, info, pipeline, run
from tests.support.observe import Observer
from tests.support.simserver import SimServer

TTL_MS = 100
KEY_TTL = f"PEXPIRE k {TTL_MS}"
FIELD_TTL = f"HPEXPIRE k {TTL_MS} FIELDS 1 f"
COUNTERS = [
    "expired_keys",
    "expired_keys_active",
    "expired_subkeys",
    "expired_subkeys_active",
    "evicted_keys",
]


def read_too_late(client: EngineClient) -> None:
    client.clock.advance(TTL_MS + 1)
    assert run(client, "HGET k f") is None


def wait_for_the_cycle(client: EngineClient) -> None:
    client.clock.advance(TTL_MS + 1)
    connect(client, "PING")  # The last command has then run in another database.
    cron(client)


def lower_the_limit(client: EngineClient) -> None:
    admin = connect(client, "CONFIG SET maxmemory-policy volatile-lru maxmemory 1")
    run(admin, "CONFIG SET maxmemory 0")


class Cause(NamedTuple):
    """How a key comes to be removed, and what Redis then propagates, publishes and counts."""

    ttl: str
    trigger: Callable[[EngineClient], None]
    command: str
    events: list[str]
    counters: list[str]


LAZY = Cause(KEY_TTL, read_too_late, "DEL k", ["expired"], ["expired_keys"])
ACTIVE = LAZY._replace(trigger=wait_for_the_cycle, counters=["expired_keys", "expired_keys_active"])
EVICTION = Cause(KEY_TTL, lower_the_limit, "DEL k", ["evicted"], ["evicted_keys"])
LAZY_FIELD = Cause(FIELD_TTL, read_too_late, "HDEL k f", ["del"], ["expired_subkeys"])
ACTIVE_FIELD = LAZY_FIELD._replace(
    trigger=wait_for_the_cycle,
    events=["hexpired", "del"],
    counters=["expired_subkeys", "expired_subkeys_active"],
)
OF_KEYS = {"lazy": LAZY, "active": ACTIVE, "eviction": EVICTION}
CAUSES = {**OF_KEYS, "lazy field": LAZY_FIELD, "active field": ACTIVE_FIELD}

every_cause = pytest.mark.parametrize("cause", CAUSES.values(), ids=CAUSES)
every_cause_of_keys = pytest.mark.parametrize("cause", OF_KEYS.values(), ids=OF_KEYS)


def prepare(client: EngineClient, cause: Cause) -> None:
    run(client, "SELECT 0", "SET k stays", "SELECT 15", "HSET k f v", cause.ttl)


@every_cause
def test_each_removal_is_announced_in_the_database_of_the_key(
    client: EngineClient, cause: Cause
) -> None:
    observer = Observer(client)
    run(client, "CONFIG SET notify-keyspace-events KA")
    for _ in range(2):
        prepare(client, cause)
        observer.after("PING")
        cause.trigger(client)
        assert observer.propagated() == [f"15:{cause.command}"]
        assert observer.events() == [f"15:k {event}" for event in cause.events]


@every_cause
def test_a_removal_is_replayed_from_the_aof(cause: Cause) -> None:
    server = SimServer(SimDisk())
    prepare(server.client, cause)
    cause.trigger(server.client)
    restarted = SimServer(server.disk)  # Its clock is back before the deadline.
    assert pipeline(restarted.client, "GET k", "SELECT 15", "DBSIZE") == [b"stays", b"OK", 0]


@every_cause
def test_a_removal_aborts_only_the_transactions_that_watch_its_database(
    client: EngineClient, cause: Cause
) -> None:
    prepare(client, cause)
    concerned = connect(client, "SELECT 15", "WATCH k", "SELECT 0", "MULTI")
    unconcerned = connect(client, "WATCH k", "SELECT 15", "MULTI")
    cause.trigger(client)
    assert isinstance(concerned("EXEC"), NullArray)
    assert run(unconcerned, "PING", "EXEC") == [b"PONG"]


@every_cause
@pytest.mark.parametrize("mode", ["", "BCAST"])
def test_a_removal_invalidates_a_cached_key(client: EngineClient, cause: Cause, mode: str) -> None:
    prepare(client, cause)
    reader = connect(client, "HELLO 3", f"CLIENT TRACKING ON {mode}", "SELECT 15", "HGET k f")
    cause.trigger(client)
    assert reader.replies() == [[b"invalidate", [b"k"]]]


@every_cause
def test_a_removal_is_counted_by_its_cause_until_resetstat(
    client: EngineClient, cause: Cause
) -> None:
    for _ in range(2):
        prepare(client, cause)
        cause.trigger(client)
    for name in COUNTERS:
        assert info(client, "stats", name) == (2 if name in cause.counters else 0), name
    run(client, "CONFIG RESETSTAT")
    assert not any(info(client, "stats", name) for name in cause.counters)


@every_cause
@pytest.mark.parametrize(
    ("suspend", "resume"),
    [("CLIENT PAUSE 9000 WRITE", "CLIENT UNPAUSE"), ("REPLICAOF 10.0.0.1 1", "REPLICAOF NO ONE")],
    ids=["pause", "replica"],
)
def test_a_removal_waits_each_time_until_the_server_may_write(
    client: EngineClient, cause: Cause, suspend: str, resume: str
) -> None:
    for _ in range(2):
        prepare(client, cause)
        run(client, suspend)
        cause.trigger(client)
        assert client("DBSIZE") == 1
        run(client, resume)
        cause.trigger(client)
        assert client("DBSIZE") == 0


@every_cause
def test_a_ttl_follows_its_key_into_another_database(client: EngineClient, cause: Cause) -> None:
    observer = Observer(client)
    for move in ("MOVE k 15", "COPY k k DB 15", "SWAPDB 3 15"):
        source = connect(client, "SELECT 3", "HSET k f v", cause.ttl)
        cron(client)  # The cycle has now seen the key in its old place.
        run(source, move, "DEL k")
        observer.after("SELECT", 15)
        cause.trigger(client)
        assert observer.propagated() == [f"15:{cause.command}"], move


@every_cause_of_keys
def test_a_removal_wakes_a_client_that_waits_in_a_consumer_group(
    client: EngineClient, cause: Cause
) -> None:
    run(client, "SELECT 15", "XGROUP CREATE k g $ MKSTREAM", cause.ttl)
    reader = connect(client, "SELECT 15")
    assert pipeline(reader, "XREADGROUP GROUP g me BLOCK 0 STREAMS k >", "PING") == []
    cause.trigger(client)
    assert [reply.split()[0] for reply in reader.replies()] == [b"NOGROUP", b"PONG"]


@every_cause_of_keys
@pytest.mark.parametrize("directive", ["lazyfree-lazy-expire", "lazyfree-lazy-eviction"])
def test_only_the_directive_of_its_cause_makes_a_removal_lazy(
    client: EngineClient, cause: Cause, directive: str
) -> None:
    is_lazy = (cause is EVICTION) == directive.endswith("eviction")
    client("SADD", "k", "x" * 300, *range(64))
    run(client, f"CONFIG SET {directive} yes", cause.ttl)
    observer = Observer(client)
    cause.trigger(client)
    cron(client)
    assert observer.propagated() == ["0:UNLINK k" if is_lazy else "0:DEL k"]
    assert info(client, "memory", "lazyfreed_objects") == int(is_lazy)


def test_only_a_value_of_more_than_64_elements_is_freed_lazily(client: EngineClient) -> None:
    for size, freed in ((64, 0), (65, 1)):
        client("SADD", "k", "x" * 300, *range(size - 1))
        run(client, "UNLINK k")
        assert info(client, "memory", "lazyfreed_objects") == freed


@pytest.mark.parametrize("cause", [ACTIVE, ACTIVE_FIELD, EVICTION], ids=["key", "field", "evicted"])
def test_a_new_value_is_not_removed_for_the_ttl_of_the_old_one(
    client: EngineClient, cause: Cause
) -> None:
    for replacement in (
        ["SET k v"],
        ["DEL k", "HSET k f v"],
        ["FLUSHDB", "HSET k f v"],
        ["HSET j f v", "RENAME j k"],
        ["PERSIST k", "HSET k f other"],
    ):
        prepare(client, cause)
        cron(client)
        run(client, *replacement)
        cause.trigger(client)
        assert run(client, "DEL k") == 1, replacement


@pytest.mark.parametrize(
    ("cause", "write"), [(LAZY, "APPEND k v"), (LAZY, "SET k v"), (LAZY_FIELD, "HINCRBY k f 1")]
)
def test_a_write_is_propagated_after_the_removal_that_it_causes(
    client: EngineClient, cause: Cause, write: str
) -> None:
    observer = Observer(client)
    for _ in range(2):
        prepare(client, cause)
        client.clock.advance(TTL_MS + 1)
        _, commands = observer.after(*write.split())
        assert commands == ["15:MULTI", f"15:{cause.command}", f"15:{write}", "15:EXEC"]
        run(client, "DEL k")


def test_a_script_cannot_keep_an_expiry_from_the_replicas(client: EngineClient) -> None:
    prepare(client, LAZY)
    client.clock.advance(TTL_MS + 1)
    script = "redis.set_repl(redis.REPL_NONE) redis.call('APPEND', 'k', 'v')"
    _, commands = Observer(client).after("EVAL", script, 0)
    assert commands == ["15:DEL k"]


@pytest.mark.parametrize("write", ["SET k v", "SET k v KEEPTTL", "APPEND k v"])
def test_a_write_on_a_replica_does_not_inherit_a_ttl_that_has_passed(write: str) -> None:
    client = new_client(replica_read_only="no")
    prepare(client, LAZY)
    run(client, "REPLICAOF 10.0.0.1 1")
    client.clock.advance(TTL_MS + 1)
    assert run(client, write, "TTL k") == -1


def test_a_deadline_deletes_at_once_unless_it_is_in_the_future(client: EngineClient) -> None:
    assert run(client, "SET k v", "PEXPIRE k 1", "DBSIZE") == 1
    assert run(client, "PEXPIRE k 0", "DBSIZE") == 0


@pytest.mark.parametrize("ttls_ms", [(100, 200), (200, 100)])
def test_the_cycle_removes_each_field_of_a_hash_at_its_own_deadline(
    client: EngineClient, ttls_ms: tuple[int, int]
) -> None:
    run(client, *(f"HSETEX k PX {ttl_ms} FIELDS 1 f{ttl_ms} v" for ttl_ms in ttls_ms))
    for step_ms, fields in ((100, 2), (1, 1), (99, 1), (1, 0)):
        client.clock.advance(step_ms)
        cron(client)
        assert run(client, "HLEN k") == fields


@every_cause
def test_a_key_that_was_loaded_from_a_snapshot_is_removed_like_any_other(cause: Cause) -> None:
    server = SimServer(SimDisk(), appendonly="no")
    prepare(server.client, cause)
    server("SAVE")
    client = connect(SimServer(server.disk, appendonly="no").client, "SELECT 15")
    assert client("DBSIZE") == 1
    cause.trigger(client)
    assert client("DBSIZE") == 0


def test_a_key_keeps_its_ttl_and_idle_time_when_nearly_all_others_go(client: EngineClient) -> None:
    pipeline(client, "SET k v EX 100", *(f"SET {number} v" for number in range(20)))
    cron(client)
    client("DEL", *range(20))
    client.clock.advance(5000)
    cron(client)  # This rebuilds the tables at a smaller size.
    assert pipeline(client, "DBSIZE", "TTL k", "OBJECT IDLETIME k") == [1, 95, 5]


@pytest.mark.parametrize(("step_ms", "value"), [(TTL_MS, b"v"), (TTL_MS + 1, None)])
def test_a_deadline_follows_the_wall_clock(
    client: EngineClient, step_ms: int, value: bytes | None
) -> None:
    run(client, "SET k v", KEY_TTL)
    client.clock.time_ms += step_ms
    assert run(client, "GET k") == value
