"""The promises about limits and observations, each with many clients in one batch.

A comparison of replies with Redis cannot see these, and a test with one command per batch cannot
see a check that is deferred to the end of the batch. The promises, and where they are made:

 1. ``used_memory`` exceeds ``maxmemory`` by at most one command's growth (eviction.py), for every
    type and policy, in any database, and also if the limit is new, unless a cycle runs out of time.
 2. A transaction, a script and the retry of a blocked command each count as one command.
 3. Resident memory follows.
 4. Subscriptions and functions count, and are refused (docs/reference/differences.md).
 5. Values are packed before a write is refused, and unless hot before an eviction (packing.py).
 6. No command changes the access time or frequency of a key that it does not use (access.py).
 7. Observing a key is no access, nor is a read under CLIENT NO-TOUCH or an LRM policy.
 8. ``maxmemory-clients`` and the hard output limit hold after each command (client_memory.py).
 9. ``tracking-table-max-keys``, ``slowlog-max-len`` and ``acllog-max-len`` hold after each command.
10. The slow log has the commands that were slow by themselves, and the statistics count each one.
11. ``used_memory_dataset`` depends only on the data (overview.py).
"""

import random
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Any, Final
from unittest.mock import Mock

import pytest

from pyredis.data.datatypes.packed import PACKED_CLASSES
from pyredis.engine.memory.accounting import KEY_BYTES, recount
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.resp import encode_command
from tests.modules.examples import EXAMPLES
from tests.support import EngineClient, PyredisProcess, new_client, to_argv
from tests.support.clocks import TickingClock
from tests.support.group import Group

Request = Sequence[Any]

CLIENTS: Final = 12
POLICIES: Final = (
    "noeviction",
    "volatile-ttl",
    *(f"{a}-{b}" for a in ("allkeys", "volatile") for b in ("lru", "lfu", "lrm", "random")),
)


def batch(
    work: Iterable[tuple[EngineClient, Sequence[Request]]], after: Callable[[], None] = lambda: None
) -> None:
    """Send each client's pipeline, all in one batch, and call ``after`` behind each."""
    work = list(work)
    engine = work[0][0].engine
    engine.begin_batch()
    for client, requests in work:
        engine.feed(client.session, b"".join(encode_command(to_argv(each)) for each in requests))
        after()
    engine.end_batch()
    engine.take_output()


def crowd(client: EngineClient) -> list[EngineClient]:
    return [client.another() for _ in range(CLIENTS)]


def data_bytes(client: EngineClient) -> int:
    """Measure the data from scratch, without the accounting that is being tested."""
    return sum(recount(db) for db in client.engine.ks.dbs)


def leave_room(client: EngineClient, room_bytes: int) -> int:
    """Set ``maxmemory`` so much above the usage, and return how large the data may become."""
    client.engine.config.set([("maxmemory", "1gb")])
    client.tick(200)
    used_bytes = client.node.memory.excess_bytes(0)  # what counts toward the limit
    client.engine.config.set([("maxmemory", str(used_bytes + room_bytes))])
    client.tick()
    return data_bytes(client) + room_bytes


class Peak:
    """The largest size that the data had when called."""

    def __init__(self, client: EngineClient) -> None:
        self._client = client
        self.size_bytes = 0

    def __call__(self) -> None:
        self.size_bytes = max(self.size_bytes, data_bytes(self._client))


# maxmemory

MEMBERS: Final = [f"member:{number}" for number in range(300)]
PAIRS: Final = [word for number, member in enumerate(MEMBERS) for word in (number, member)]
GROWTH: Final[dict[str, Request]] = {
    "string": ("SET", "{k}", "x" * 9000),
    "strings": ("MSET", *(word for member in MEMBERS[:40] for word in ("{k}" + member, member))),
    "bitmap": ("SETBIT", "{k}", 90_000, 1),
    "hyperloglog": ("PFADD", "{k}", *MEMBERS),
    "list": ("RPUSH", "{k}", *MEMBERS),
    "set": ("SADD", "{k}", *MEMBERS),
    "hash": ("HSET", "{k}", *PAIRS),
    "sorted set": ("ZADD", "{k}", *PAIRS),
    "stream": ("XADD", "{k}", "*", *PAIRS),
    "script": ("EVAL", "return redis.call('sadd', KEYS[1], unpack(ARGV))", 1, "{k}", *MEMBERS),
}


def growth_of(kind: str) -> Request:
    """Return a request that creates a value of this kind at the key ``{k}``."""
    if kind in GROWTH:
        return GROWTH[kind]
    maker = new_client()
    for words in EXAMPLES[kind].requests():
        if words[-1] != "CHUNK":
            maker(*words)
    return "RESTORE", "{k}", 0, maker("DUMP", "{k}")


def named(request: Request, key: str) -> Request:
    return [word.replace("{k}", key) if isinstance(word, str) else word for word in request]


def with_filler(policy: str, **settings: Any) -> EngineClient:
    """Return a client of a server with keys that every policy may evict."""
    client = new_client(maxmemory_policy=policy, **settings)
    batch([(client, [("SET", f"old{number}", "x" * 500, "EX", 999) for number in range(40)])])
    client.take()
    return client


def cases() -> Iterator[Any]:
    for kind in (*GROWTH, *EXAMPLES):
        for policy in POLICIES:
            is_quick = kind == "set" or (kind in GROWTH and policy == "noeviction")
            yield pytest.param(kind, policy, marks=() if is_quick else pytest.mark.slow)


@pytest.mark.parametrize(("kind", "policy"), list(cases()))
def test_maxmemory_is_exceeded_by_at_most_one_command(kind: str, policy: str) -> None:
    request, alone = growth_of(kind), new_client()
    alone(*request)
    growth_bytes = data_bytes(alone)
    client = with_filler(policy)
    writers = crowd(client)
    for number, writer in enumerate(writers):
        writer("SELECT", number % 3)
    client("EVAL", "return", 0)  # starts the interpreter
    allowed_bytes = leave_room(client, 5 * growth_bytes)
    peak = Peak(client)
    batch(((each, [named(request, f"k{at}")]) for at, each in enumerate(writers)), peak)
    assert allowed_bytes - growth_bytes < peak.size_bytes <= allowed_bytes + growth_bytes
    refused = sum(each.take().startswith(b"-OOM") for each in writers)
    assert refused or client.node.evictor.evicted_keys
    assert not (refused and policy.startswith("allkeys"))
    client.node.accounting._check()
    client.engine.ks._check()


@pytest.mark.parametrize(
    "change",
    [
        *(pytest.param(name, marks=pytest.mark.slow) for name in ("array", "json", "timeseries")),
        *("APPEND", "RPUSH", "SADD", "SET EX", "MOVE", "MULTI"),
    ],
)
def test_maxmemory_holds_within_pipelines_of_small_writes(change: str) -> None:
    steps: dict[str, Callable[[int], list[Request]]] = {
        "array": lambda n: [("ARINSERT", "k", f"element:{n}")],
        "json": lambda n: [("JSON.SET", f"k{n}", "$", '{"\U0001f600":[1]}')],
        "timeseries": lambda n: [("TS.ADD", f"k{n}", n, 1)],
        "APPEND": lambda n: [("APPEND", f"k{n % 50}", "x" * 100)],
        "RPUSH": lambda n: [("RPUSH", "k", "x" * 300)],
        "SADD": lambda n: [("SADD", f"k{n % 50}", f"{n:0300}")],
        "SET EX": lambda n: [("SET", f"k{n}", 1, "EX", 100)],
        "MOVE": lambda n: [("COPY", "old0", f"k{n}", "DB", 1 + n % 15)],
        "MULTI": lambda n: [("MULTI",), ("SELECT", n % 16), ("SADD", n, n), ("EXEC",)],
    }
    client = with_filler("noeviction")
    writers, peak = crowd(client), Peak(client)
    allowed_bytes = leave_room(client, 10_000)
    pipelines = [
        [each for n in range(40) for each in steps[change](at * 40 + n)] for at in range(12)
    ]
    batch(zip(writers, pipelines, strict=True), peak)
    assert b"-OOM" in writers[-1].take()
    assert peak.size_bytes <= allowed_bytes + 2500


def test_maxmemory_holds_among_clients_that_one_command_unblocks() -> None:
    client = new_client()
    readers = crowd(client)
    for at, reader in enumerate(readers):
        reader.send("BLMOVE", "source", f"{at:09000}", "LEFT", "LEFT", 0)
    leave_room(client, 20_000)
    batch([(client, [("RPUSH", "source", *range(CLIENTS))])])
    assert readers[-1].take().startswith(b"-OOM")


@pytest.fixture
def slow_cache(monkeypatch: pytest.MonkeyPatch) -> EngineClient:
    """A full cache of 3,000 small keys. A cycle has time for about 160, and Redis' limit for 16."""
    monkeypatch.setattr("tests.support.ManualClock", lambda: TickingClock(0))
    client = new_client(maxmemory_policy="allkeys-lru")
    client("MSET", *(word for number in range(3000) for word in (f"old{number}", "x")))
    client("EVAL", "return", 0)  # starts the interpreter
    leave_room(client, 0)
    client.clock.step_us = 30
    return client


def excess_bytes(client: EngineClient) -> int:
    return client.node.memory.excess_bytes(client.engine.config.maxmemory)


def test_no_write_waits_until_room_has_been_made_for_a_large_one(slow_cache: EngineClient) -> None:
    other, evictor = slow_cache.another(), slow_cache.node.evictor
    slow_cache("SETRANGE", "large", 300_000, "x")
    evicted = [evictor.evicted_keys]
    batch(
        [(slow_cache, [("INCR", "a")]), (other, [("INCR", "b")])],
        lambda: evicted.append(evictor.evicted_keys),
    )
    assert (slow_cache.replies(), other.replies()) == ([1], [1])
    assert [later - earlier for earlier, later in pairwise(evicted)] == [32, 32]
    assert evictor.evicted_keys > evicted[-1] + 100, "the cycle that ends a batch is long"
    assert excess_bytes(slow_cache) > 0
    while slow_cache.engine.deadline_ms() is not None:
        slow_cache.tick()
    assert excess_bytes(slow_cache) <= 0


def test_each_write_makes_room_for_itself(slow_cache: EngineClient) -> None:
    excesses: list[int] = []
    work = [(each, [("SETRANGE", at, 15_000, "x")]) for at, each in enumerate(crowd(slow_cache))]
    batch(work, lambda: excesses.append(excess_bytes(slow_cache)))
    assert max(excesses) <= 0


def test_each_command_continues_an_unfinished_eviction(slow_cache: EngineClient) -> None:
    evictor = slow_cache.node.evictor
    slow_cache("SETRANGE", "large", 300_000, "x")
    evicted = [evictor.evicted_keys]
    pipelines = [[("GET", "k")] * 3, [("MULTI",), ("SET", "k", "v"), ("SET", "k", "v")]]
    batch([(slow_cache, each) for each in pipelines], lambda: evicted.append(evictor.evicted_keys))
    assert all(later - earlier >= 3 * 16 for earlier, later in pairwise(evicted))


def test_a_client_that_an_eviction_wakes_starts_no_second_cycle(slow_cache: EngineClient) -> None:
    evictor, reader = slow_cache.node.evictor, slow_cache.another()
    slow_cache("XGROUP", "CREATE", "stream", "group", "$", "MKSTREAM")
    reader.send("XREADGROUP", "GROUP", "group", "me", "BLOCK", 0, "STREAMS", "stream", ">")
    slow_cache("SETRANGE", "large", 150_000, "x")
    db = slow_cache.engine.ks.dbs[0]
    evictor._sampler = Mock(victim=Mock(side_effect=[(db, b"stream"), None, None]))
    evictor.evict_to_fit()
    assert reader.replies()[0].startswith((b"NOGROUP", b"UNBLOCKED"))
    assert evictor._sampler.has_victim.call_count == 1


def test_lazy_freeing_does_not_hold_up_the_limit(slow_cache: EngineClient) -> None:
    slow_cache("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "noeviction")
    slow_cache("RPUSH", "list", *range(20_000))
    slow_cache.clock.step_us = 1000
    limit = ("CONFIG", "SET", "maxmemory", 1000)
    batch([(slow_cache, [("UNLINK", "list"), limit, ("SET", "k", "v")])])
    assert slow_cache.replies()[-1].startswith(b"OOM")
    assert slow_cache.engine.lazyfree.pending


def test_a_woken_client_keeps_its_turn_while_the_dataset_is_measured(
    slow_cache: EngineClient,
) -> None:
    first, second = slow_cache.another(), slow_cache.another()
    slow_cache("CONFIG", "SET", "maxmemory", 0)
    slow_cache("RPUSH", "new", "job")
    first.send("BLMOVE", "jobs", "taken", "LEFT", "LEFT", 0)
    second.send("BLPOP", "jobs", 0)
    slow_cache.clock.step_us = 10_000
    batch([(slow_cache, [("CONFIG", "SET", "maxmemory", "1gb"), ("RENAME", "new", "jobs")])])
    assert (first.replies(), second.replies()) == ([b"job"], [])
    assert slow_cache.node.evictor.is_measuring


@pytest.mark.parametrize("setup", ["new limit", "end of a pause", "reload"])
def test_maxmemory_holds_from_the_command_that_makes_it_apply(setup: str) -> None:
    client = with_filler("noeviction")
    writers, peak = crowd(client), Peak(client)
    allowed_bytes = leave_room(client, 20_000)
    first: Request = ("CONFIG", "SET", "maxmemory", client.engine.config.maxmemory)
    if setup == "new limit":
        client("CONFIG", "SET", "maxmemory", 0)
    elif setup == "end of a pause":
        client("CLIENT", "PAUSE", 1000, "WRITE")
        client.engine.cron()
        first = ("CLIENT", "UNPAUSE")
    else:
        db = client.engine.ks.dbs[0]
        db.adopt(dict(db.data), dict(db.expires))
        first = ("PING",)
    work = [(each, [("SET", at, "x" * 9000)]) for at, each in enumerate(writers)]
    batch([(client, [first]), *work], peak)
    assert writers[-1].take().startswith(b"-OOM")
    assert peak.size_bytes <= allowed_bytes + 9500


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
@pytest.mark.parametrize("command", ["SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE", "FUNCTION"])
def test_memory_outside_the_data_is_refused_too(command: str, policy: str) -> None:
    def requests(at: int) -> list[Request]:
        name = f"{at:020000}"
        if command == "FUNCTION":
            code = f"#!lua name=l{at}\nredis.register_function('f{at}', function() end) --{name}"
            return [("FUNCTION", "LOAD", code)]
        return [(command, name)]

    client = with_filler(policy)
    senders = crowd(client)
    client("FUNCTION", "LIST")
    leave_room(client, 50_000)
    batch((each, requests(at)) for at, each in enumerate(senders))
    accepted = sum(b"-OOM" not in each.take() for each in senders)
    assert 0 < accepted <= (3 if policy == "noeviction" else 5)  # the keys take 33 KB
    for sender in senders:
        client.engine.disconnect(sender.session)
    client("FUNCTION", "FLUSH")
    assert client("SET", "k", "v") == b"OK"


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_values_are_packed_before_anything_is_lost(policy: str) -> None:
    client = new_client(maxmemory_policy=policy)
    writers = crowd(client)
    leave_room(client, 25_000)  # too little for the values unpacked
    batch((each, [("SADD", at, *MEMBERS[:100])]) for at, each in enumerate(writers))
    assert [each.replies() for each in writers] == [[100]] * CLIENTS
    assert client("DBSIZE") == CLIENTS
    assert not PACKED_CLASSES.isdisjoint(map(type, client.engine.ks.dbs[0].data.values()))


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
@pytest.mark.parametrize(
    ("words", "growth_mb"), [("SUNIONSTORE {k} s", 12), ("BF.RESERVE {k} 0.01 40000000", 60)]
)
def test_resident_memory_follows(policy: str, words: str, growth_mb: int) -> None:
    node = PyredisProcess("--maxmemory", "30mb", "--maxmemory-policy", policy)
    clients = []
    try:
        first, *writers = clients = [node.client() for _ in range(9)]
        first("BF.ADD", "filter", "imports the module")
        before = int(parse_info(first("INFO", "memory"))["used_memory_rss"])
        first("SADD", "s", *(f"member:{number}" for number in range(100_000)))
        first.send("DEBUG", "SLEEP", 0.3)  # so that the writes arrive in one batch
        for at, writer in enumerate(writers):
            writer.send(*words.replace("{k}", str(at)).split())
        for client in clients:
            client.read()
        assert int(parse_info(first("INFO", "memory"))["used_memory"]) < 30 + growth_mb << 20
        with open(f"/proc/{node.process.pid}/status") as status:
            (peak_kb,) = [int(line.split()[1]) for line in status if line.startswith("VmHWM")]
        assert peak_kb * 1024 - before < 30 + growth_mb + 15 << 20
    finally:
        for client in clients:
            client.close()
        node.close()


# Access data


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-lrm"])
def test_access_data_of_a_key_depends_on_no_other_key(policy: str) -> None:
    rng, client = random.Random(1), new_client(maxmemory_policy=policy, lfu_log_factor=0)
    is_lfu, others = policy.endswith("lfu"), crowd(client)
    mine = [f"mine:{number}" for number in range(1500)]
    client("MSET", *(word for key in mine for word in (key, 1)))
    payload, option = client("DUMP", mine[0]), "FREQ" if is_lfu else "IDLETIME"
    client("SET", mine[0], 1)
    client.clock.advance(7000)

    def observed(keys: Iterable[str]) -> list[int]:
        batch([(client, [("OBJECT", option, key) for key in keys])])
        return client.replies()

    def requests(key: str) -> list[Request]:
        restored[key] = rng.randrange(256)
        busy = rng.choice(
            [("GET", "b" + key), ("RENAME", "b" + key, "c" + key), ("DEL", "b" + key)]
        )
        return [("RESTORE", key, 0, payload, option, restored[key]), ("SET", "b" + key, 1), busy]

    before = observed(mine)
    restored: dict[str, int] = {}
    batch(
        (each, [r for n in range(100) for r in requests(f"{at}:{n}")])
        for at, each in enumerate(others)
    )
    assert observed(mine) == before
    assert observed(restored) == list(restored.values())
    client.engine.ks._check()


@pytest.mark.parametrize("policy", ["allkeys-lru", "allkeys-lfu", "allkeys-lrm"])
def test_observing_a_key_is_no_access(policy: str) -> None:
    client = new_client(maxmemory="1gb", maxmemory_policy=policy, lfu_log_factor=0)
    client("SADD", "k", "a")
    client.clock.advance(7000)
    quiet, *others = crowd(client)
    quiet("CLIENT", "NO-TOUCH", "ON")
    looks = "TYPE k|TTL k|EXISTS k|MEMORY USAGE k|OBJECT ENCODING k|SCAN 0|KEYS *|INFO keysizes"
    requests = [each.split() for each in looks.split("|")]
    if policy.endswith("lrm"):
        requests.append(["SMEMBERS", "k"])
    batch([(quiet, [("SMEMBERS", "k")]), *((each, requests) for each in others)])
    db = client.engine.ks.dbs[0]
    assert db.packer.pack_some(db)
    is_lfu = policy.endswith("lfu")
    assert client("OBJECT", "FREQ" if is_lfu else "IDLETIME", "k") == (5 if is_lfu else 7)


def test_access_data_of_the_other_kind_counts_as_new() -> None:
    client = new_client(lfu_log_factor=0)
    client("MSET", "idle", 1, "used", 1)
    client.clock.advance(9000)
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")
    client("GET", "used")
    assert [client("OBJECT", "FREQ", key) for key in ("idle", "used")] == [5, 6]
    client("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    client.clock.advance(2000)
    assert client("OBJECT", "IDLETIME", "used") == 2


# Clients, logs and statistics


@pytest.mark.parametrize("command", ["GET", "SUBSCRIBE", "WATCH", "PUBLISH"])
def test_maxmemory_clients_holds_after_each_command(command: str) -> None:
    client = new_client(maxmemory_clients="200kb")
    client("CLIENT", "NO-EVICT", "ON")
    client("SET", "k", "x" * 10_000)
    senders, listeners = crowd(client), crowd(client)
    for listener in listeners:
        listener("SUBSCRIBE", "news")

    def request(number: int) -> Request:
        name = f"{number:010000}"
        return {"GET": ("GET", "k"), "PUBLISH": ("PUBLISH", "news", name)}.get(
            command, (command, name)
        )

    def check() -> None:
        sessions = [each for each in client.engine.sessions.values() if not each.closing]
        assert sum(each.memory_bytes() for each in sessions) <= 200 * 1024

    batch(((each, [request(n) for n in range(5)]) for each in senders), check)
    assert client.engine.stats.evicted_clients


def test_the_hard_output_limit_holds_after_each_command() -> None:
    client = new_client()
    client("CONFIG", "SET", "client-output-buffer-limit", "normal 25000 0 0")
    client("SET", "k", "x" * 10_000)
    readers = crowd(client)
    batch((each, [("GET", "k"), ("INCR", at)] * 9) for at, each in enumerate(readers))
    assert all(each.session.closing for each in readers)
    assert client("MGET", *range(CLIENTS)) == [b"2"] * CLIENTS


def test_tables_and_logs_keep_their_lengths_after_each_command() -> None:
    client = new_client(
        tracking_table_max_keys=5, slowlog_max_len=5, acllog_max_len=5, slowlog_log_slower_than=0
    )
    senders = crowd(client)
    for sender in senders:
        sender("HELLO", 3)
        sender("CLIENT", "TRACKING", "ON")
    looks = [("SLOWLOG", "LEN"), ("ACL", "LOG", 99), ("INFO", "stats")]
    batch(
        (each, [("GET", f"{at}a"), ("GET", f"{at}b"), ("AUTH", at, "wrong"), *looks])
        for at, each in enumerate(senders)
    )
    *_, slow, denied, info = senders[-1].replies()
    assert (slow, len(denied)) == (5, 5)
    assert parse_info(info[1])["tracking_total_keys"] == "5"


def test_each_command_of_a_batch_is_timed_and_counted_by_itself(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("tests.support.ManualClock", lambda: TickingClock(20))
    client = new_client(slowlog_log_slower_than=100)  # a command takes 20 µs, a pipeline 800
    batch((each, [("ZADD", "z", 1, "a"), ("ZSCORE", "y", "a")] * 20) for each in crowd(client))
    assert client("SLOWLOG", "LEN") == 0
    info, count = parse_info(client("INFO", "everything")), 20 * CLIENTS
    assert info["cmdstat_zadd"].startswith(f"calls={count},usec={20 * count},")
    assert (info["keyspace_hits"], info["keyspace_misses"]) == ("0", str(count))


def test_the_size_of_the_dataset_does_not_depend_on_connections() -> None:
    group = Group()
    primary, replica = group.pair()
    alone = new_client()
    for node in (primary, alone):
        node("SET", "k", "x" * 5000)
    group.wait(500)
    kinds: list[Request] = [("SUBSCRIBE", "a"), ("MULTI",), ("BLPOP", "l", 0)]
    batch((each, [kinds[at % 3]]) for at, each in enumerate(crowd(alone)))
    sizes = {
        parse_info(node("INFO", "memory"))["used_memory_dataset"]
        for node in (primary, replica, alone)
    }
    assert sizes == {str(data_bytes(alone) - KEY_BYTES)}
