"""The optimized request loop (hot path) and the general one behave identically."""

import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.engine import general
from pyredis.engine.hotpath import serve
from pyredis.protocol.resp import encode_command
from tests.engine.helpers import Recorder, calls
from tests.support import EngineClient, new_client

keys = st.sampled_from([b"a", b"b", b"c\r\n", b""])
values = st.sampled_from([b"1", b"x", b"", b"\r\n$1\r\n", b"y" * 300, b"10"])
requests = st.one_of(
    st.tuples(st.sampled_from([b"GET", b"incr", b"LPOP", b"Type", b"SPOP", b"NOPE"]), keys),
    st.tuples(st.sampled_from([b"SET", b"LPUSH", b"SADD", b"APPEND", b"INCRBY"]), keys, values),
    st.tuples(st.sampled_from([b"HSET", b"ZADD", b"SETRANGE"]), keys, values, values),
    st.tuples(st.just(b"MSET"), keys, values, keys, values),
    st.tuples(st.just(b"MSET"), keys, values, keys),
    st.tuples(st.sampled_from([b"PING", b"MULTI", b"EXEC", b"GET"])),
    st.tuples(st.just(b"OBJECT"), st.just(b"ENCODING"), keys),
)
runs = st.lists(st.tuples(requests, st.sampled_from([1, 1, 2, 5, 20])), min_size=1, max_size=8)


def everything(client: EngineClient) -> dict[bytes, object]:
    return {key: _plain(value) for key, value in client.engine.ks.dbs[0].data.items()}


def _plain(value: object) -> object:
    if isinstance(value, (bytes, bytearray, int)):
        return bytes(value) if not isinstance(value, int) else b"%d" % value
    for name in ("fields", "scores", "members", "items"):
        if hasattr(value, name):
            found = getattr(value, name)
            return dict(found) if isinstance(found, dict) else list(found)
    raise AssertionError(value)


@pytest.mark.slow
@given(runs, st.randoms(use_true_random=False))
@settings(max_examples=150)
def test_whole_and_bytewise_input_have_the_same_outcome(
    batch: list[tuple[tuple[bytes, ...], int]], rng: random.Random
) -> None:
    data = b"".join(encode_command(argv) * count for argv, count in batch)
    whole, bytewise, watched = new_client(), new_client(), new_client()
    watched.another()("WATCH", "a")  # with an observer, units are recorded
    expected = b"".join(bytewise.raw(data[i : i + 1]) for i in range(len(data)))
    assert whole.raw(data) == expected
    assert watched.raw(data) == expected
    assert everything(whole) == everything(bytewise) == everything(watched)
    assert calls(whole) == calls(bytewise)
    assert whole.engine.ks.dirty == bytewise.engine.ks.dirty
    whole.engine.ks._check()


modes = st.sampled_from(
    b"""BLPOP a 0|HELLO 3|SELECT 1|PEXPIRE a 1|PEXPIRE b 9000|WATCH b|QUIT|RESET|SET a 1 EX 5|MULTI
    |EXEC|AUTH reader x|AUTH owner x|CLIENT TRACKING ON|CLIENT REPLY SKIP|SUBSCRIBE c|MONITOR
    |CONFIG SET requirepass x|CONFIG SET notify-keyspace-events KEA|PSUBSCRIBE *""".split(b"|")
).map(lambda text: tuple(text.split()))
inputs = st.one_of(
    (requests | modes).map(lambda request: [request]),
    st.lists(requests | modes, min_size=2, max_size=3),
    st.lists(st.tuples(st.just(b"GET"), st.sampled_from([b"a", b"b", b""])), min_size=4),
    st.lists(st.tuples(st.just(b"SET"), st.sampled_from([b"a", b"b", b""]), values), min_size=4),
    requests.map(lambda request: [request] * 5),
    keys.map(lambda key: [(b"SET", key, b"z" * 5000), (b"GET", key)]),
).map(lambda found: b"".join(map(encode_command, found)))


@given(st.lists(st.lists(st.tuples(st.integers(0, 2), inputs), max_size=6), max_size=5))
@settings(max_examples=100)
def test_hot_path_matches_the_general_path(
    batches: list[list[tuple[int, bytes]]],
) -> None:
    def outcome(is_general: bool) -> list[object]:
        first = new_client()
        engine, clients, feed = first.engine, [first, first.another(), first.another()], Recorder()
        first("ACL", "SETUSER", "reader", "on", "nopass", "%R~*", "+@all")
        first("ACL", "SETUSER", "owner", "on", "nopass", "~[ac]*", "+@all", "-lpop")
        engine.feeds.append(feed)
        engine.update_observers()
        for name, _ in engine.table.names():
            engine.table.find([name])  # otherwise its first use takes the general path
        for batch in batches:
            first.clock.advance(1000)
            engine.begin_batch()
            run = general.feed if is_general else serve
            for number, data in batch:
                run(engine, clients[number].session, data)
            engine.end_batch()
        ks, db = engine.ks, engine.ks.dbs[0]
        return [
            [client.take() for client in clients],
            [session.id for session in engine.take_output()],
            (everything(first), db.expires, [db.access.idle_seconds(key) for key in db.data]),
            (calls(first), ks.hits, ks.misses, ks.dirty),
            (feed.wire, engine.stats.errors, engine.stats.denied, engine.tracking.keys),
        ]

    assert outcome(is_general=False) == outcome(is_general=True)


@pytest.mark.parametrize("request_text", ["PING", "GET k", "SET k v", "HSET h f v", "MSET a 1 b 2"])
@pytest.mark.parametrize("count", [1, 8])
def test_corrupt_byte_has_the_same_effect_on_all_paths(request_text: str, count: int) -> None:
    good = encode_command(request_text.encode().split())
    fast, slow = new_client(), new_client()
    assert fast.raw(good) == slow.raw(good)
    for at in range(len(good) + 1):
        data = good * (count - 1) + good[:at] + b"2" + good[at + 1 :]
        one, other = fast.another(), slow.another()
        one.tick()
        general.feed(other.engine, other.session, data)
        assert one.raw(data) == other.take()
        assert one.session.has_input == other.session.has_input


def test_time_between_inputs_is_not_attributed_to_a_command(client: EngineClient) -> None:
    for number in range(1, 5):
        client.clock.advance(1000)
        serve(client.engine, client.session, encode_command([b"INCR", b"a"]))
        assert client.take() == b":%d\r\n" % number
    assert client.engine.table.entries["INCR"].duration_ns == 0


@pytest.mark.parametrize("must_obey", [False, True])
def test_short_replies_count_toward_the_output_limit(must_obey: bool) -> None:
    client = new_client()
    client("SET", "k", "v" * 500)
    client("GET", "k")
    client("CONFIG", "SET", "client-output-buffer-limit", "normal 100000 0 0")
    client.session.must_obey = must_obey
    client.raw(encode_command([b"GET", b"k"]) * 500)
    assert client.session.closing == ("" if must_obey else "now")


def test_blocked_client_is_served_between_identical_commands(client: EngineClient) -> None:
    waiter = client.another()
    waiter.send("BLPOP", "l", 0)
    out = client.raw(encode_command([b"RPUSH", b"l", b"x"]) * 30)
    assert out == b":1\r\n" + b"".join(b":%d\r\n" % n for n in range(1, 30))
    assert waiter.replies() == [[b"l", b"x"]]


def test_error_within_a_run_of_identical_commands_affects_only_that_command(
    client: EngineClient,
) -> None:
    client("SET", "a", 2**63 - 3)
    out = client.raw(encode_command([b"INCR", b"a"]) * 6)
    assert out.count(b"-ERR increment or decrement would overflow\r\n") == 4
    entry = client.engine.table.entries["INCR"]
    assert (entry.calls, entry.failed) == (6, 4)


def test_slowlog_with_threshold_zero_records_every_call() -> None:
    client = new_client(slowlog_log_slower_than=0, slowlog_max_len=1000)
    client.engine.clock_ns = iter(range(0, 10**9, 1000)).__next__
    client.raw(encode_command([b"SET", b"k", b"v"]) * 50)
    assert len(client.engine.logs.slow.calls) == 50


@pytest.mark.parametrize(("cost_ms", "logged"), [(1, 0), (2, 8)])
def test_slowlog_judges_each_command_of_a_pipeline_by_its_own_time(
    cost_ms: int, logged: int
) -> None:
    client = new_client(slowlog_log_slower_than=1100)
    client("ZADD", "z", 0, "first use")  # which takes the general path

    def zadd(*args: object) -> int:
        client.clock.advance(cost_ms)
        return 1

    client.engine.table.entries["ZADD"].handler = zadd
    client.engine.feed(client.session, encode_command([b"ZADD", b"z", b"1", b"m"]) * 8)
    while client.session.is_preempted:
        client.tick()
    assert client.replies() == [1] * 8
    assert [call[2] for call in client("SLOWLOG", "GET")] == [1000 * cost_ms] * logged


def test_pipelined_replies_count_toward_the_output_limit() -> None:
    client = new_client(client_output_buffer_limit="normal 100000 0 0")
    client("SET", "k", "v" * 5000)
    client.raw(encode_command([b"GET", b"k"]) * 50)
    assert client.session.closing == "now"


def test_feed_added_by_a_command_receives_the_following_commands() -> None:
    client = new_client()
    client("CONFIG", "SET", "replica-read-only", "no")
    client("REPLICAOF", "127.0.0.1", 1)
    client.node.replication.primary.ensure_backlog()  # as after a full sync
    promote, write = encode_command([b"REPLICAOF", b"NO", b"ONE"]), encode_command([b"INCR", b"a"])
    history = client.node.replication.history
    before = history.offset
    assert client.raw(promote + write) == b"+OK\r\n:1\r\n"
    assert history.offset > before


@pytest.mark.parametrize(
    "setup", ["ACL SETUSER default resetkeys ~k*", "CLIENT TRACKING ON", "MULTI", "WATCH other"]
)
def test_common_settings_and_values_stay_on_the_hot_path(
    client: EngineClient, setup: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for request in "SET k v", "GET k", setup:  # the first use of a command takes the general path
        client(*request.split())
    monkeypatch.setattr(general, "execute", None)
    for value in b"v", b"a\r\nb", b"v" * 100_000:
        write, read = encode_command([b"SET", b"k", value]), encode_command([b"GET", b"k"])
        assert b"-" not in client.raw(write + read) + client.raw(read * 8) + client.raw(write * 3)


@pytest.mark.parametrize(
    "observer", ["WATCH b", "CLIENT TRACKING ON|GET b", "CLIENT TRACKING ON BCAST PREFIX b"]
)
def test_write_in_a_pipeline_reaches_the_observer_of_its_key(
    client: EngineClient, observer: str
) -> None:
    other = client.another()
    client("SET", "b", "old")
    other.raw(b"HELLO 3\r\n%b\r\n" % observer.encode().replace(b"|", b"\r\n"))
    writes = [encode_command([b"SET", key, b"v", b"EX", b"9"]) for key in b"a a b c d".split()]
    assert client.raw(b"".join(writes)) == b"+OK\r\n" * 5
    client.tick()
    assert other.session.dirty_exec or other.take().count(b"invalidate") == 1


def test_pipeline_propagates_replacements_and_requests_in_order(
    client: EngineClient,
) -> None:
    client("SET", "held", "v")
    feed = Recorder()
    client.engine.feeds.append(feed)
    client.engine.update_observers()
    texts = b"SET a v EX 1", b"SET b v NX GET", b"SET held v NX GET", b"SET c v PX 5"
    client.raw(b"".join(encode_command(text.split()) for text in texts))
    hot, feed.wire = feed.wire, b""
    client("DEL", "a", "b", "c")
    feed.wire = b""
    general.feed(client.engine, client.session, b"\r\n".join(texts) + b"\r\n")
    assert hot == feed.wire
    assert hot.count(b"\r\nSET\r\n") == 3


def test_work_between_pipelined_requests_is_not_attributed_to_them(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    client = new_client(slowlog_log_slower_than=0)
    texts = b"SET a 1", b"GET a", b"SET a 1 EX 9", b"GET a", b"WATCH a", b"SET a 2", b"GET a"
    data = b"".join(encode_command(text.split()) for text in texts)
    client.raw(data)
    engine = client.engine
    engine.feeds.append(Recorder())
    engine.update_observers()
    for name in "propagate_raw", "notify_changes":
        monkeypatch.setattr(engine, name, lambda *_: client.clock.advance(1))
    engine.feed(client.session, data)
    monkeypatch.setattr(engine, "record_slow", lambda *_: client.clock.advance(1))
    engine.feed(client.session, data[: data.index(b"*5")])
    assert engine.table.entries["GET"].duration_ns == 0


def test_rest_of_a_pipeline_gets_no_second_time_slice(client: EngineClient) -> None:
    client("KEYS", "*")
    client.engine.clock_ns = iter(range(0, 10**12, 1_000_000)).__next__  # one read a request
    client.engine.feed(client.session, encode_command([b"KEYS", b"*"]) * 50)
    assert client.session.is_preempted
    assert len(client.session.out) == 10


def test_a_long_input_of_the_primary_stays_on_the_hot_path(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    client("KEYS", "*")
    client.session.must_obey = client.session.from_primary = True
    client.engine.clock_ns = iter(range(0, 10**12, 1_000_000)).__next__
    monkeypatch.delattr("pyredis.engine.general.feed")
    client.engine.feed(client.session, encode_command([b"KEYS", b"*"]) * 50)
    assert len(client.session.out) == 50


def test_an_input_and_its_requests_are_counted_together(client: EngineClient) -> None:
    client("PING")
    assert b"avg_pipeline_length:1.00" in client("INFO", "stats")
    pipeline = [b"CONFIG RESETSTAT", b"BLPOP list 0", b"PING", b"PING"]
    client.raw(b"".join(encode_command(line.split()) for line in pipeline))
    assert (client.engine.stats.inputs, client.engine.stats.requests) == (1, 2)
