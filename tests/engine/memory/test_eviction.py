"""Eviction: which keys are evicted and when, the side effects, and which commands are rejected."""

import random
import shlex
from collections.abc import Iterator
from typing import Any

import pytest

from pyredis.data.structures.index import KeyIndex
from pyredis.engine.gates import GateOrder
from pyredis.engine.memory.eviction import Evictor, time_limit_ns
from pyredis.protocol.resp import encode_command
from tests.scripting.helpers import slow_pair
from tests.support import DifferentialClient, EngineClient, new_client
from tests.support.clocks import TickingClock
from tests.support.observe import Observer

OOM = b"OOM command not allowed when used memory > 'maxmemory'."
SLOW_LOOP = "for i = 1, 100 do redis.call('PING') end"  # for the clock of ``slow_pair``


def used(client: EngineClient) -> int:
    return client.node.memory.used_bytes()


def full_client(policy: str, keys: int = 100, **settings: Any) -> EngineClient:
    """Return a client of a server filled with keys k0, k1, ..., used one second apart."""
    client = new_client(maxmemory="1gb", maxmemory_policy=policy, **settings)
    for number in range(keys):
        client("SET", f"k{number}", "x" * 100)
        client.clock.advance(1000)
    limit(client, used(client) + 50)
    assert client("DBSIZE") == keys
    return client


def limit(client: EngineClient, size: int) -> None:
    """Set maxmemory directly, since a command would itself use memory."""
    client.tick(200)
    client.engine.config.set([("maxmemory", str(size))])
    client.tick()


def names(client: EngineClient) -> set[bytes]:
    return set(client("KEYS", "*"))


# Policies


def test_lru_evicts_least_recently_used_keys() -> None:
    client = full_client("allkeys-lru", 60, maxmemory_samples=64)
    client("GET", "k0")
    client("SET", "new", "x" * 100)
    assert names(client) >= {b"k0", b"k5", b"new"}
    assert b"k1" not in names(client)
    assert client("DBSIZE") == 60


def test_lfu_evicts_least_frequently_used_keys() -> None:
    client = full_client("allkeys-lfu", 20, maxmemory_samples=64)
    for number in range(20):
        for _ in range(50 if number != 7 else 0):
            client("GET", f"k{number}")
    client.engine.config.set([("lfu-decay-time", "0")])
    client("SET", "new", "x" * 90)
    assert b"k7" not in names(client)
    assert client("DBSIZE") == 20


def test_lfu_counters_decay() -> None:
    client = full_client("allkeys-lfu", 20, maxmemory_samples=64)
    for _ in range(200):
        client("GET", "k3")
    client.clock.advance(60_000 * 250)
    for number in range(20):
        if number != 3:
            client("GET", f"k{number}")
    client("SET", "new", "x" * 90)
    assert b"k3" not in names(client)


def test_volatile_ttl_evicts_the_keys_that_expire_first() -> None:
    client = new_client(maxmemory="1gb", maxmemory_policy="volatile-ttl")
    for number, seconds in enumerate((500, 30, 400, 20, 700)):
        client("SET", f"k{number}", "x" * 100, "EX", seconds)
    for gone in (b"k3", b"k1", b"k2"):
        limit(client, used(client) - 10)
        assert gone not in names(client)
    assert names(client) == {b"k0", b"k4"}


@pytest.mark.parametrize("policy", ["volatile-lru", "volatile-lfu", "volatile-random"])
def test_volatile_policies_spare_keys_without_a_ttl(policy: str) -> None:
    client = full_client(policy)
    for number in range(0, 100, 2):
        client("EXPIRE", f"k{number}", 1000)
    for number in range(20):
        client("SET", f"new{number}", "x" * 100)
    assert names(client) >= {b"k%d" % number for number in range(1, 100, 2)}
    assert client.node.evictor.evicted_keys >= 20
    client.node.accounting._check()
    for db in client.engine.ks.dbs:
        db._check()


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-random"])
def test_keys_are_evicted_from_all_databases(policy: str) -> None:
    client = new_client(maxmemory="1gb", maxmemory_policy=policy)
    for number in range(200):
        client("SELECT", number % 3)
        client("SET", f"k{number}", "x" * 100)
    limit(client, used(client) - 20_000)
    assert used(client) <= client.engine.config.maxmemory
    assert all(0 < len(client.engine.ks.dbs[index].data) < 67 for index in range(3))
    client("SWAPDB", 0, 5)
    for number in range(100):
        client("SET", f"new{number}", "x" * 100)
    assert used(client) <= client.engine.config.maxmemory
    for db in client.engine.ks.dbs:
        db._check()
    client.node.accounting._check()


def test_large_values_count_with_their_full_size() -> None:
    client = full_client("allkeys-lru", lazyfree_lazy_eviction="yes", maxmemory_samples=64)
    client("RPUSH", "list", *["x" * 100] * 69, "x" * 256)  # the last is too long to be packed
    assert client("LLEN", "list") == 70
    assert 50 < client("DBSIZE") < 75
    client.clock.advance(1000)
    for number in range(100):
        client("SET", f"new{number}", "x" * 100)
    assert client("EXISTS", "list") == 0
    assert used(client) <= client.engine.config.maxmemory
    client.engine.lazyfree.run(1 << 40)
    assert client.engine.lazyfree.freed == 1


def test_candidate_pool_persists_and_tolerates_stale_entries() -> None:
    client = full_client("allkeys-lru")
    client("SET", "new", "x" * 100)
    pool = client.node.evictor._sampler.pool
    assert 3 < len(pool) <= 16
    client("DEL", *(key for _, _, key in pool[:2]))
    client("GET", pool[2][2])
    for number in range(50):
        client("SET", f"new{number}", "x" * 100)
    assert client("DBSIZE") > 80
    client.engine.ks.dbs[0]._check()


def test_keys_are_found_among_deleted_ones() -> None:
    client = full_client("allkeys-lru", keys=60, maxmemory_samples=1)
    client("SCAN", 0)  # builds the index
    client("DEL", *(f"k{number}" for number in range(57)))
    limit(client, 1)
    assert client("DBSIZE") == 0
    assert client.node.evictor.evicted_keys == 3


def test_index_samples_uniformly() -> None:
    rng = random.Random(1)
    index = KeyIndex([b"%d" % number for number in range(1000)])
    for number in range(0, 1000, 3):
        index.discard(b"%d" % number)
    counts: dict[bytes, int] = {}
    for _ in range(3000):
        keys = index.draw(rng, 5)
        assert len(keys) == 5
        for key in keys:
            counts[key] = counts.get(key, 0) + 1
    assert counts.keys() == set(index.order) - index.stale
    assert max(counts.values()) < 60
    few = KeyIndex([b"a", b"b"])
    assert sorted(few.draw(rng, 5)) == [b"a", b"b"]
    few.discard(b"a")
    assert few.draw(rng, 1) == [b"b"]
    index.compact(10_000)
    index._check(counts.keys())


# Time


def test_tenacity_determines_the_time_limit() -> None:
    assert time_limit_ns(0) == 0
    assert time_limit_ns(9) == 450_000
    assert time_limit_ns(10) == 500_000
    assert time_limit_ns(11) == 575_000
    assert time_limit_ns(20) == int(500 * 1.15**10) * 1000
    assert time_limit_ns(99) == int(500 * 1.15**89) * 1000
    assert time_limit_ns(100) > 1 << 60


def slow_client(monkeypatch: pytest.MonkeyPatch) -> EngineClient:
    monkeypatch.setattr("tests.support.ManualClock", lambda: TickingClock(100))
    client = new_client(maxmemory="1gb", maxmemory_policy="allkeys-lru")
    for number in range(3000):
        client("SET", f"k{number}", "x" * 100)
    return client


def test_eviction_continues_in_later_loop_iterations(monkeypatch: pytest.MonkeyPatch) -> None:
    client = slow_client(monkeypatch)
    engine, evictor = client.engine, client.node.evictor
    client("CONFIG", "SET", "maxmemory", 200_000, "maxmemory-eviction-tenacity", 5)
    turns = 0
    while evictor.unfinished:
        assert engine.deadline_ms() == engine.monotonic_ms
        assert client("SET", "meanwhile", "x") == b"OK"  # no error while evictable keys remain
        turns += 1
    assert 3 < turns < 3000 // 16  # however short its time, a cycle evicts 16 keys
    assert used(client) <= 200_000
    assert engine.deadline_ms() is None
    assert evictor.exceeded_total_ns > 0
    assert evictor.exceeded_now_ns == 0


@pytest.mark.slow
def test_writers_do_not_outrun_eviction_when_the_limit_is_lowered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    client = slow_client(monkeypatch)
    client.tick()
    client("CONFIG", "SET", "maxmemory", 200_000, "maxmemory-eviction-tenacity", 0)
    engine, session = client.engine, client.session
    for batch in range(30):
        engine.begin_batch()
        for number in range(200):
            engine.feed(session, encode_command((b"SET", b"%d.%d" % (batch, number), bytes(100))))
        engine.end_batch()
        session.out.clear()
    assert used(client) <= 200_000


def test_info_reports_exceeded_time_and_eviction_counters(client: EngineClient) -> None:
    client("SET", "k", "v")
    client("CONFIG", "SET", "maxmemory", 1)
    client.clock.advance(5000)
    info = client("INFO", "stats")
    assert b"current_eviction_exceeded_time:5000" in info
    assert b"total_eviction_exceeded_time:5000" in info
    client("CONFIG", "SET", "maxmemory", 0)
    client.clock.advance(5000)
    info = client("INFO", "stats")
    assert b"current_eviction_exceeded_time:0" in info
    assert b"total_eviction_exceeded_time:5000" in info
    assert b"evicted_keys:0" in info
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", 1)
    assert b"evicted_keys:1" in client("INFO", "stats")
    client("CONFIG", "RESETSTAT")
    info = client("INFO", "stats")
    assert b"evicted_keys:0" in info
    assert b"total_eviction_exceeded_time:0" in info


def test_slow_eviction_is_recorded_as_a_latency_event(monkeypatch: pytest.MonkeyPatch) -> None:
    client = slow_client(monkeypatch)
    client("CONFIG", "SET", "latency-monitor-threshold", 1)
    client("CONFIG", "SET", "maxmemory-eviction-tenacity", 100)
    client("CONFIG", "SET", "maxmemory", 600_000)
    events = {event[0] for event in client("LATENCY", "LATEST")}
    assert b"eviction-cycle" in events


def test_memory_that_grows_without_commands_is_noticed() -> None:
    client = full_client("allkeys-lru")
    client.node.memory.reporters.append(lambda: 5000)
    client.node.memory.not_counted.append(lambda: 7000)
    client.clock.advance(200)
    client.engine.begin_batch()
    client.engine.cron()
    assert client("DBSIZE") < 90
    assert b"mem_not_counted_for_evict:7000" in client("INFO", "memory")
    assert used(client) > client.engine.config.maxmemory  # because of uncounted memory
    assert used(client) - 7000 <= client.engine.config.maxmemory


# Side effects


def test_eviction_is_propagated_and_notified() -> None:
    client = full_client("allkeys-lru", 20, maxmemory_samples=64)
    limit(client, 1 << 30)
    watcher, tracked = client.another(), client.another()
    watcher("WATCH", "k0")
    watcher("MULTI")
    tracked("HELLO", 3)
    tracked("CLIENT", "TRACKING", "ON", "BCAST")
    tracked.replies()
    limit(client, used(client) + 50)
    events, commands = Observer(client).after("SET", "new", "x" * 100)
    assert events == ["0:new new", "0:new set", "0:k0 evicted"]
    assert commands == ["0:SET new " + "x" * 100, "0:DEL k0"]
    assert watcher("EXEC") != []
    assert [sorted(keys) for _, keys in tracked.replies()] == [[b"k0", b"new"]]
    client("CONFIG", "SET", "lazyfree-lazy-eviction", "yes")
    _, commands = Observer(client).after("SET", "newer", "x" * 1000)
    assert commands[1].startswith("0:UNLINK k")


def test_set_maxmemory_warns(client: EngineClient) -> None:
    lines: list[str] = []
    client.engine.log = lambda level, text: lines.append(f"{level} {text}")
    client("CONFIG", "SET", "maxmemory", "1gb")
    assert not lines
    client("SET", "k", "x" * 1000)
    client("CONFIG", "SET", "maxmemory", 100)
    assert lines[0].startswith("warning WARNING: maxmemory is now 100 bytes")


# Rejected commands


@pytest.fixture
def full(both: DifferentialClient) -> Iterator[DifferentialClient]:
    """Connections to redis-server and pyredis, both with some keys and no free memory."""
    both("MSET", "k", "v", "n", 1)
    both("RPUSH", "list", "a", "b")
    both("CONFIG", "SET", "maxmemory", 1)
    yield both
    both.real("RESET")
    both.real("CONFIG", "SET", "maxmemory", 0, "maxmemory-policy", "noeviction")


COMMANDS = """
GET k|SET k 1|SET new 1|DEL nothing|INCR n|APPEND k x|EXPIRE k 1000|PERSIST k|LPUSH list c
LPOP list|LMOVE list other LEFT LEFT|RENAME k kk|COPY k k2|HSET h f v|SADD s a|ZADD z 1 a
XADD st * f v|PFADD p x|GETDEL kk|SETBIT b 1 1|SORT list ALPHA STORE x|PING|EXISTS n|PUBLISH c m
EVAL "return redis.call('get','n')" 0|EVAL "return redis.pcall('set','n',2)['err']" 0
SUBSCRIBE c|CLIENT SETNAME x|GETEX n EX 100|LINSERT list BEFORE b a|BLPOP list 1|MOVE n 1
RESTORE r 0 x
"""


@pytest.mark.parametrize(
    "command", [each for line in COMMANDS.strip().split("\n") for each in line.split("|")]
)
def test_oom_rejections_match_redis(full: DifferentialClient, command: str) -> None:
    full(*shlex.split(command))


def test_oom_in_transactions_matches_redis(full: DifferentialClient) -> None:
    full("MULTI")
    full("GET", "k")
    full("EXEC")
    full("MULTI")
    full("DISCARD")
    full("MULTI")
    full("EXEC")
    full("CONFIG", "SET", "maxmemory", 0)
    full("MULTI")
    full("SET", "k", "v2")
    full("GET", "k")
    other = full.another()
    other("CONFIG", "SET", "maxmemory", 1)
    full("EXEC")
    full("GET", "k")
    full("MULTI")
    other("CONFIG", "SET", "maxmemory", 0)
    full("GET", "k")
    other("CONFIG", "SET", "maxmemory", 1)
    full("EXEC")


def test_oom_in_scripts_matches_redis(full: DifferentialClient) -> None:
    full("EVAL", "redis.call('del','k') return redis.pcall('set','k','new')", 0)
    full("GET", "k")
    full("EVAL", "#!lua\nreturn 1", 0)
    full("EVAL", "#!lua flags=no-writes\nreturn redis.call('get','k')", 0)
    full("EVAL", "#!lua flags=allow-oom\nreturn redis.call('set','k','more')", 0)
    full("EVAL_RO", "return redis.call('get','k')", 0)
    full("EVAL", "return redis.call('lpop','list')", 0)


@pytest.mark.parametrize(("flag", "reply"), [("allow-stale", b"OOM"), ("allow-oom", b"ran")])
def test_oom_is_enforced_for_a_script_unknown_at_admission(
    client: EngineClient, flag: str, reply: bytes
) -> None:
    script = f"#!lua flags={flag}\nreturn 'ran'"
    digest = client("SCRIPT", "LOAD", script)
    client("SCRIPT", "FLUSH")
    client("MULTI")
    client("SCRIPT", "LOAD", script)
    client("EVALSHA", digest, 0)
    client.another()("CONFIG", "SET", "maxmemory", 1)
    assert client("EXEC")[1].startswith(reply)


def test_blocked_clients_are_checked_when_they_resume() -> None:
    client = new_client()
    waiting = client.another()
    waiting.send("BLMOVE", "source", "target", "LEFT", "LEFT", 0)
    client("MULTI")
    client("RPUSH", "source", "x")
    client("CONFIG", "SET", "maxmemory", 1)
    client("EXEC")
    client.tick(100)
    assert waiting.replies() == [OOM]
    assert names(client) == {b"source"}


def test_oom_gate_is_removed_when_memory_is_available(client: EngineClient) -> None:
    client("CONFIG", "SET", "maxmemory", "1gb")
    client("SET", "k", "x" * 1000)
    limit(client, used(client) + 500)
    assert client("SET", "k2", "x" * 1000) == b"OK"
    assert client.engine.gates.callbacks[0] == client.node.admission.out_of_memory
    assert client("SET", "k3", "x") == OOM
    assert client("DEL", "k") == 1
    assert client("SET", "k3", "x") == b"OK"
    client.tick(10)
    client.engine.cron()
    assert GateOrder.MEMORY not in client.engine.gates
    assert client.session.gates == ()


def test_oom_can_begin_in_the_middle_of_a_pipeline(client: EngineClient) -> None:
    client("CONFIG", "SET", "maxmemory", "1gb")
    client.tick(200)
    client("CONFIG", "SET", "maxmemory", used(client) + 3000)
    client.engine.begin_batch()
    for number in range(40):
        client.send("SET", f"k{number}", "x" * 100)
    replies = client.replies()
    taken = replies.count(b"OK")
    assert 5 < taken < 20
    assert replies[taken:] == [OOM] * (40 - taken)


def test_volatile_policy_without_volatile_keys_is_refused() -> None:
    client = full_client("volatile-lru", 20)
    client("SET", "new", "x" * 100)
    assert client("SET", "new2", "x") == OOM
    client("EXPIRE", "k3", 100)
    assert client("SET", "new2", "x") == b"OK"
    assert client("EXISTS", "k3") == 0


# When eviction is suspended


def test_no_eviction_while_writes_are_paused() -> None:
    client = full_client("allkeys-lru", 20)
    client("CLIENT", "PAUSE", 1000, "WRITE")
    client("CONFIG", "SET", "maxmemory", 1000)
    assert client("DBSIZE") == 20
    client.tick(1001)
    client.tick()
    client.engine.cron()
    assert client("DBSIZE") < 10


@pytest.mark.parametrize("ignores", ["yes", "no"])
def test_replica_leaves_eviction_to_its_primary(ignores: str) -> None:
    client = full_client("allkeys-lru", 20, replica_ignore_maxmemory=ignores)
    client.engine.role = "replica"
    client("CONFIG", "SET", "maxmemory", 1000)
    assert (client("DBSIZE") == 20) is (ignores == "yes")


def test_no_eviction_inside_a_transaction() -> None:
    client = full_client("allkeys-lru", 20)
    client("MULTI")
    client("DBSIZE")
    for number in range(10):
        client("SET", f"new{number}", "x" * 100)
    client("DBSIZE")
    before, *_, after = client("EXEC")
    assert after == before + 10


def test_a_slow_script_keeps_its_keys_while_other_clients_are_answered() -> None:
    caller, _, requests, replies = slow_pair()
    caller("CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", used(caller) + 50_000)
    requests.append(("PING",))
    write = "redis.call('SET', 'k', string.rep('x', 100000))"
    script = f"{write} {SLOW_LOOP} return redis.call('STRLEN', 'k')"
    assert caller("EVAL", script, 0) == 100_000
    assert (replies[0][:4], caller("EXISTS", "k")) == (b"BUSY", 0)


def test_a_full_server_answers_busy_during_a_slow_script() -> None:
    caller, _, requests, replies = slow_pair()
    caller("CONFIG", "SET", "maxmemory", 1)
    requests.append(("SET", "k", "v"))
    caller("EVAL", SLOW_LOOP, 0)
    assert replies[0].startswith(b"BUSY")


def test_no_accounting_without_a_limit(client: EngineClient) -> None:
    assert not client.node.accounting.is_enabled
    assert isinstance(client.node.evictor, Evictor)
    assert not client.node.evictor.on


def test_client_woken_by_eviction_does_not_change_the_current_database() -> None:
    client = new_client(maxmemory_policy="volatile-lru")
    reader = client.another()
    reader("SELECT", 1)
    reader("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
    reader.send("XREADGROUP", "GROUP", "g", "me", "BLOCK", 0, "STREAMS", "s", ">")
    limit(client, 1)
    assert client("SET", "a", 1) == OOM
    client.engine.ks.dbs[1].set_expiry(b"s", client.clock.now_ms() + 10_000)
    limit_bytes = used(client) - 50  # evicting the stream frees enough memory
    client.engine.config.maxmemory = limit_bytes
    assert client("SET", "a", 1) == b"OK"
    assert reader.replies()[0].startswith(b"NOGROUP")
    assert client.engine.ks.dbs[0].data == {b"a": b"1"}
