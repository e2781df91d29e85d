"""Which key each policy evicts when several databases compete, and when the limit applies."""

import pytest

from pyredis.engine.memory.sampling import Sampler
from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, new_client
from tests.support.clocks import TickingClock
from tests.support.group import Group
from tests.support.lines import connect, cron, info, pipeline, run
from tests.support.observe import Observer
from tests.support.simserver import SimServer

VALUE = "x" * 100
FIRST_TO_LAST = {"lrm": "abcd", "lru": "cadb", "lfu": "bdac", "ttl": "dcba"}
DATABASE_OF = {"a": 5, "b": 0, "c": 15, "d": 5}
RANKED = [
    *(f"allkeys-{order}" for order in ("lru", "lrm", "lfu")),
    *(f"volatile-{order}" for order in FIRST_TO_LAST),
]


def ranked_keys(policy: str) -> EngineClient:
    """Return a client of a server whose keys rank as ``FIRST_TO_LAST`` says."""
    client = new_client(maxmemory="1gb", maxmemory_policy=policy, lfu_log_factor=0)
    for key in FIRST_TO_LAST["lrm"]:
        ttl_s = 1000 * (1 + FIRST_TO_LAST["ttl"].index(key))
        run(client, f"SELECT {DATABASE_OF[key]}", f"SET {key} {VALUE} EX {ttl_s}")
        client.clock.advance(1000)
    for key in FIRST_TO_LAST["lru"]:
        reads = [f"GET {key}"] * (1 + FIRST_TO_LAST["lfu"].index(key))
        run(client, f"SELECT {DATABASE_OF[key]}", *reads)
        client.clock.advance(1000)
    return client


def leave_room(client: EngineClient, room_bytes: int) -> None:
    """Set maxmemory relative to the usage. A command would change that usage by its reply."""
    client.engine.config.set([("maxmemory", str(client.node.memory.used_bytes() + room_bytes))])
    client.tick()


def deletions(keys: str) -> list[str]:
    return [f"{DATABASE_OF[key]}:DEL {key}" for key in keys]


@pytest.mark.parametrize("policy", RANKED)
def test_a_policy_evicts_in_its_own_order_across_databases(policy: str) -> None:
    client = ranked_keys(policy)
    observer = Observer(client)
    for key in FIRST_TO_LAST[policy.partition("-")[2]]:
        leave_room(client, -1)
        assert observer.propagated() == deletions(key)


def test_keys_that_are_evicted_together_are_propagated_without_a_transaction() -> None:
    _, commands = Observer(ranked_keys("allkeys-lru")).after("CONFIG", "SET", "maxmemory", 1)
    assert commands == deletions(FIRST_TO_LAST["lru"])


@pytest.mark.parametrize("policy", [*RANKED, "allkeys-random", "volatile-random", "noeviction"])
def test_a_full_server_evicts_all_that_a_new_policy_allows(
    client: EngineClient, policy: str
) -> None:
    run(client, "SELECT 9", "SET lasting v", "SET volatile v EX 100", "CONFIG SET maxmemory 1")
    run(client, f"CONFIG SET maxmemory-policy {policy}")
    assert run(client, "EXISTS lasting") == int(not policy.startswith("allkeys"))
    assert run(client, "EXISTS volatile") == int(policy == "noeviction")


def test_lfu_ranks_keys_by_their_decayed_counters() -> None:
    client = new_client(maxmemory_policy="allkeys-lfu", lfu_log_factor=0)
    run(client, "SET old v", "TOUCH old old old")
    client.clock.advance(4 * 60_000)
    run(client, "SET new v")
    leave_room(client, -1)
    assert run(client, "KEYS *") == [b"new"]


# The pool of candidates


@pytest.mark.parametrize("rescue", ["GET a", "PERSIST a", "DEL a"])
def test_a_candidate_is_judged_again_before_the_next_eviction(rescue: str) -> None:
    client = ranked_keys("volatile-lru")
    leave_room(client, -1)  # This evicts c, and a is next.
    run(client, f"SELECT {DATABASE_OF['a']}", rescue, "SELECT 0")
    _, commands = Observer(client).after("SET", "large", VALUE * 100)
    assert commands[1:2] == deletions("d")


def aged_keys(count: int, **settings: object) -> EngineClient:
    """Return a client of a server with the keys 0, 1, 2 and so on, of which 0 is the oldest."""
    client = new_client(maxmemory_policy="allkeys-lru", **settings)
    for number in range(count):
        client("SET", number, VALUE)
        client.clock.advance(1000)
    return client


def test_the_16_best_candidates_compete() -> None:
    client = aged_keys(40)
    db = client.engine.ks.dbs[0]
    sampler = Sampler(client.engine.ks, "allkeys-lru")
    assert sampler.victim(samples=40) == (db, b"0")
    assert [int(key) for _, _, key in sampler.pool] == list(range(1, 16))
    for oldest in range(1, 5):
        client("DEL", oldest - 1)
        assert sampler.victim(samples=1) == (db, b"%d" % oldest)


def test_a_victim_is_found_if_all_candidates_in_the_pool_are_outdated() -> None:
    client = aged_keys(40)
    sampler = Sampler(client.engine.ks, "allkeys-lru")
    sampler.victim(samples=40)
    client("DEL", *range(16))
    client("TOUCH", *range(16, 39))
    sampler.pool.append(sampler.pool[-1])  # The pool is full, so no new candidate gets in.
    assert sampler.victim(samples=40) == (client.engine.ks.dbs[0], b"39")


def test_lru_is_exact_if_maxmemory_samples_covers_all_keys() -> None:
    client = aged_keys(40, maxmemory_samples=40)
    for oldest in range(4):
        leave_room(client, -1)
        assert client("EXISTS", oldest) == 0


# The limit


def test_eviction_begins_one_byte_above_the_limit() -> None:
    client = aged_keys(3)
    observer = Observer(client)
    leave_room(client, 0)
    assert observer.propagated() == []
    leave_room(client, -1)
    assert observer.propagated() == ["0:DEL 0"]


@pytest.mark.parametrize(("room_bytes", "reply"), [(0, b"OK"), (-1, b"OOM")])
def test_writes_are_refused_one_byte_above_the_limit(
    client: EngineClient, room_bytes: int, reply: bytes
) -> None:
    run(client, "SELECT 9", "SET k v EX 100")
    leave_room(client, room_bytes)
    assert client("SET", "j", "v").startswith(reply)


def test_the_write_after_the_last_possible_eviction_is_refused() -> None:
    client = new_client(maxmemory="1gb", maxmemory_policy="volatile-lru")
    run(client, "SET victim v EX 1000")
    leave_room(client, 1000)
    accepted, refused = pipeline(client, f"SET large {'x' * 5000}", "SET k v")
    assert (accepted, refused[:3], client("KEYS", "*")) == (b"OK", b"OOM", [b"large"])


def test_a_database_without_eligible_keys_loses_its_turn() -> None:
    client = new_client()
    run(client, "SELECT 1", "SET kept v", "SELECT 2", "SET victim v EX 1000")
    victim = Sampler(client.engine.ks, "volatile-random").victim(1)
    assert victim == (client.engine.ks.dbs[2], b"victim")


def test_ttls_alone_can_fill_the_server() -> None:
    client = aged_keys(10)
    leave_room(client, 500)
    replies = pipeline(client, *(f"EXPIRE {number} 100" for number in range(10)), "DBSIZE")
    assert replies[-1] < 10


@pytest.mark.parametrize("relief", ["DEL large", "FLUSHDB", "FLUSHALL ASYNC", "PEXPIRE large 1"])
def test_writes_are_refused_each_time_that_another_database_fills_the_server(
    client: EngineClient, relief: str
) -> None:
    filler = connect(client, "SELECT 9")
    leave_room(client, 5000)
    for _ in range(2):
        run(filler, "SETRANGE large 9000 x")
        cron(client)
        assert client("SET", "k", "v").startswith(b"OOM")
        run(filler, relief)
        client.clock.advance(2)
        cron(client)
        assert client("SET", "k", "v") == b"OK"


def test_a_second_limit_counts_what_was_written_without_one(client: EngineClient) -> None:
    run(client, "SETRANGE gone 90000 x", "CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0")
    run(client, "DEL gone", "SELECT 9", "SETRANGE large 50000 x", "CONFIG SET maxmemory 40000")
    assert client("SET", "k", "v").startswith(b"OOM")
    assert run(client, "CONFIG SET maxmemory 80000", "SET k v") == b"OK"


def test_the_times_above_the_limit_add_up(client: EngineClient) -> None:
    for total_ms in (300, 600):
        run(client, "CONFIG SET maxmemory 1")
        client.tick(100)
        client.tick(200)
        assert info(client, "stats", "current_eviction_exceeded_time") == 300
        run(client, "CONFIG SET maxmemory 1gb")
        client.tick(5000)
        assert info(client, "stats", "total_eviction_exceeded_time") == total_ms


def test_noloop_does_not_hide_an_eviction_that_the_client_has_caused() -> None:
    client = new_client(maxmemory_policy="volatile-lru")
    run(client, "SET k v EX 100", "HELLO 3", "CLIENT TRACKING ON NOLOOP", "GET k")
    leave_room(client, 1000)
    assert pipeline(client, "SETRANGE large 9000 x") == [9001, [b"invalidate", [b"k"]]]


def test_a_full_server_accepts_writes_from_the_next_command_after_a_deletion(
    client: EngineClient,
) -> None:
    run(client, "SETRANGE large 50000 x", "CONFIG SET maxmemory 40000")
    refused, _, accepted = pipeline(client, "SET k v", "DEL large", "SET k v")
    assert (refused[:3], accepted) == (b"OOM", b"OK")


def test_a_full_primary_that_becomes_a_replica_ignores_its_limit_until_promoted() -> None:
    client = new_client(replica_read_only="no")
    run(client, "CONFIG SET maxmemory 1")
    for _ in range(2):
        assert client("SET", "k", "v").startswith(b"OOM")
        run(client, "REPLICAOF 10.0.0.1 1", "SET k v", "REPLICAOF NO ONE")


def test_a_replica_that_has_evicted_keys_passes_its_history_to_nobody() -> None:
    primary, replica = Group().pair(replica_ignore_maxmemory="no", maxmemory_policy="allkeys-lru")
    primary("SET", "a", 1)
    replica("CONFIG", "SET", "maxmemory", 1)
    replica("REPLICAOF", "NO", "ONE")
    replid, _ = primary.position
    assert replid not in replica.info().values()


def test_growth_in_place_counts_after_swapdb(client: EngineClient) -> None:
    run(client, "CONFIG SET maxmemory 40000", "RPUSH list v", "SWAPDB 0 9", "SELECT 9")
    client("RPUSH", "list", "x" * 50_000)
    assert client("SET", "k", "v").startswith(b"OOM")


def test_nothing_is_evicted_in_import_mode() -> None:
    client = aged_keys(3, import_mode="yes")
    assert run(client, "CONFIG SET maxmemory 1", "DBSIZE") == 3
    assert run(client, "CONFIG SET import-mode no", "DBSIZE") == 0


def test_nothing_is_evicted_while_the_aof_is_loaded() -> None:
    server = SimServer(SimDisk())
    run(server.client, "SET k v", "SETRANGE large 900000 x", "DEL large", "APPEND k w")
    restarted = SimServer(server.disk, maxmemory=800_000, maxmemory_policy="allkeys-lru")
    assert restarted("GET", "k") == b"vw"
    assert info(restarted.client, "stats", "evicted_keys") == 0


# Eviction that takes several batches


def slow_server(keys: int, step_us: int = 10_000) -> EngineClient:
    """Return a client of a server on which each reading of the clock takes ``step_us``."""
    clock = TickingClock(step_us)
    server = SimServer(SimDisk(), clock, appendonly="no", enable_debug_command="yes")
    run(server.client, f"DEBUG POPULATE {keys}")
    return server.client


def run_due_batches(client: EngineClient) -> None:
    while client.engine.deadline_ms() == client.engine.monotonic_ms:
        client.tick()


def test_the_part_of_the_data_that_is_measured_counts_at_once() -> None:
    client = slow_server(2100)
    assert pipeline(client, "CONFIG SET maxmemory 1", "SET k v")[1].startswith(b"OOM")
    assert client.node.evictor.is_measuring


def test_a_lowered_limit_delays_no_write_and_is_reached_without_further_input() -> None:
    client = slow_server(400)
    run(client, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru")
    _, written, keys = pipeline(client, "CONFIG SET maxmemory 1", "SET k v", "DBSIZE")
    assert written == b"OK"
    assert keys > 100
    run_due_batches(client)
    assert client("DBSIZE") == 0


def test_each_command_helps_a_little_and_the_end_of_the_batch_does_more() -> None:
    client = slow_server(1000, step_us=100)
    run(client, "CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru")
    run_due_batches(client)
    _, first, second = pipeline(client, "CONFIG SET maxmemory 1", "DBSIZE", "DBSIZE")
    assert first - second == 16
    assert second - len(client.engine.ks.dbs[0].data) > 16


def test_noloop_applies_to_a_write_that_has_helped_to_evict() -> None:
    client = slow_server(0)
    run(client, "CONFIG SET maxmemory 1gb maxmemory-policy volatile-lru")
    run(client, *(f"SET {number} v EX 1000" for number in range(100)))
    run(client, "HELLO 3", "CLIENT TRACKING ON NOLOOP", "GET k")
    assert pipeline(client, "CONFIG SET maxmemory 1", "SET k v") == [b"OK", b"OK"]


def test_a_woken_client_keeps_its_turn_during_the_measurement() -> None:
    client = slow_server(2100)
    first, second = client.another(), client.another()
    first.send("BLMOVE", "queue", "taken", "LEFT", "LEFT", 0)
    second.send("BLPOP", "queue", 0)
    pipeline(client, "MULTI", "RPUSH queue a", "CONFIG SET maxmemory 1gb", "EXEC", "PING")
    assert (first.replies(), second.replies()) == ([b"a"], [])
