"""Time series: what spans several keys, what depends on the clock, and the limits."""

from typing import Any

import pytest

from pyredis.data.keyspace.digest import data_digest
from pyredis.data.keyspace.observers import value_index_of
from pyredis.modules.timeseries import samples
from pyredis.modules.timeseries.labels import parse_filter
from pyredis.testing import Cluster
from tests.support import EngineClient, Listener, ReplyError, new_client


def run(client: EngineClient, script: str) -> Any:
    """Run requests that are separated by semicolons and must succeed; return the last reply."""
    for request in script.split(";"):
        reply = client(*request.split())
        assert not isinstance(reply, ReplyError), (request, reply)
    return reply


def error(client: EngineClient, request: str) -> str:
    reply = client(*request.split())
    assert isinstance(reply, ReplyError), reply
    return str(reply)


def info(client: EngineClient, key: str) -> dict[bytes, Any]:
    flat = client("TS.INFO", key)
    return dict(zip(flat[::2], flat[1::2], strict=True))


@pytest.fixture
def client() -> EngineClient:
    """Return a client of a server with a rule from ``s`` to ``d``, and with a label index."""
    client = new_client()
    run(client, "TS.CREATE s LABELS kind raw room a; TS.CREATE d LABELS kind sum room a")
    run(client, "TS.CREATERULE s d AGGREGATION sum 10; TS.ADD s 1 1; TS.QUERYINDEX room=a")
    return client


@pytest.mark.parametrize(
    ("script", "source", "destination", "is_active", "labeled"),
    [
        ("RENAME s x", "x", "d", True, "d x"),
        ("RENAME d x", "s", "x", True, "s x"),
        ("RENAME s x; RENAME d s", "x", "s", True, "s x"),
        ("RENAME s d; TS.CREATE s", "d", "s", False, "d"),
        ("RENAME d s; TS.CREATE d", "s", "d", False, "s"),
        ("DEL d; TS.CREATE d", "s", "d", False, "s"),
        ("DEL s; TS.CREATE s", "s", "d", False, "d"),
        ("PEXPIRE d 0; TS.CREATE d", "s", "d", False, "s"),
        ("SET d text; TS.CREATE x", "s", "x", False, "s"),
        ("COPY s x", "x", "d", False, "d s x"),
        ("COPY d x", "s", "x", False, "d s x"),
        ("COPY s x; RENAME x y", "s", "d", True, "d s y"),
        ("MOVE s 1; SELECT 1; TS.CREATE d", "s", "d", False, "s"),
        ("MOVE s 1; MOVE d 1; SELECT 1", "s", "d", True, "d s"),
        ("SWAPDB 0 1; TS.CREATE s; TS.CREATE d", "s", "d", False, ""),
        ("SWAPDB 0 1; SELECT 1", "s", "d", True, "d s"),
        ("FLUSHALL; TS.CREATE s; TS.CREATE d", "s", "d", False, ""),
        ("TS.DELETERULE s d; TS.ALTER d LABELS room b", "s", "d", False, "s"),
    ],
)
def test_rules_and_labels_follow_their_keys(
    client: EngineClient, script: str, source: str, destination: str, is_active: bool, labeled: str
) -> None:
    run(client, f"{script}; TS.ADD {source} 15 2")
    assert client("TS.RANGE", destination, "-", "+") == [[0, b"1"]] * is_active
    assert (info(client, destination)[b"sourceKey"] == source.encode()) == is_active
    assert (
        destination.encode() in [rule[0] for rule in info(client, source)[b"rules"]]
    ) == is_active
    assert client("TS.QUERYINDEX", "room=a") == labeled.encode().split()


def test_a_rule_catches_up_when_its_destination_is_restored(client: EngineClient) -> None:
    payload = client("DUMP", "d")
    run(client, "DEL d; TS.MADD s 12 2 s 25 3")
    client("RESTORE", "d", 0, payload)
    assert client("TS.QUERYINDEX", "kind=sum") == [b"d"]
    assert run(client, "TS.ADD s 26 1; TS.RANGE d - +") == [[0, b"1"], [10, b"2"]]


@pytest.mark.parametrize("first", ["s", "d"])
@pytest.mark.parametrize(
    "script",
    ["TS.ADD s 5 100", "TS.ADD s 26 1; TS.ADD s 47 1", "TS.DEL s 11 +", "TS.DEL s - +"],
)
def test_a_rule_misses_no_change_while_its_keys_migrate(first: str, script: str) -> None:
    old, new, unmoved = new_client(), new_client(), new_client()

    def migrate(key: str) -> None:
        assert new("RESTORE", key, 0, old("DUMP", key)) == b"OK"
        old("DEL", key)

    for client in old, unmoved:
        run(client, "TS.CREATE s DUPLICATE_POLICY LAST; TS.CREATE d")
        run(client, "TS.CREATERULE s d AGGREGATION sum 10; TS.MADD s 1 9 s 5 1 s 12 2 s 25 3")
    migrate(first)
    run(new if first == "s" else old, script)
    run(unmoved, script)
    migrate("d" if first == "s" else "s")
    for request in "TS.RANGE d - +", "TS.GET d LATEST", "TS.ADD s 99 1; TS.RANGE d - +":
        assert run(new, request) == run(unmoved, request)


def test_a_rule_catches_up_when_its_keys_are_moved(client: EngineClient) -> None:
    script = "TS.ADD s 12 2; MOVE d 1; TS.ADD s 5 100; MOVE s 1; SELECT 1; TS.GET d"
    assert run(client, script) == [0, b"101"]


@pytest.mark.parametrize(
    ("request_text", "unpacked"),
    [("TS.ADD s 1000 1", 0), ("TS.GET e LATEST", 0), ("TS.ADD s 500 1 ON_DUPLICATE SUM", 6)],
)
def test_a_rule_does_not_read_all_of_its_bucket(
    monkeypatch: pytest.MonkeyPatch, request_text: str, unpacked: int
) -> None:
    client, reads, decompress = new_client(), [], samples._decompress
    run(client, "TS.CREATE s CHUNK_SIZE 160; TS.CREATE e; TS.CREATERULE s e AGGREGATION twa 1000")
    client("TS.MADD", *(word for time_ms in range(1000) for word in ("s", time_ms, 1)))
    monkeypatch.setattr(samples, "_decompress", lambda data: reads.append(1) or decompress(data))
    run(client, request_text)
    assert len(reads) <= unpacked


def test_evicted_series_leave_the_index(client: EngineClient) -> None:
    run(client, "EXPIRE d 100; CONFIG SET maxmemory-policy volatile-lru maxmemory 1")
    client.tick(100)
    assert client("TS.QUERYINDEX", "room=a") == [b"s"]
    assert info(client, "s")[b"rules"] == []


def test_a_rule_skips_earlier_samples_and_outlasts_the_retention(client: EngineClient) -> None:
    run(client, "TS.ALTER s RETENTION 5 CHUNK_SIZE 48; TS.CREATE e")
    run(client, "TS.CREATERULE s e AGGREGATION count 100")
    for time_ms in range(2, 120):
        client("TS.ADD", "s", time_ms, 1)
    assert client("TS.RANGE", "e", "-", "+") == [[0, b"98"]]
    assert info(client, "s")[b"totalSamples"] == 6
    assert info(client, "s")[b"chunkCount"] < 10


def test_expired_samples_do_not_return(client: EngineClient) -> None:
    run(client, "TS.MADD s 50 2 s 100 3; TS.ALTER s RETENTION 60; TS.ALTER s RETENTION 0")
    assert run(client, "TS.DEL s 100 +; TS.RANGE s - +") == [[50, b"2"]]
    assert run(client, "TS.ADD s 1 7; TS.RANGE s - +") == [[1, b"7"], [50, b"2"]]


def test_a_replica_gets_the_time_and_the_expiry_of_the_primary(client: EngineClient) -> None:
    replica = new_client()
    for key in "sd":
        replica("RESTORE", key, 0, client("DUMP", key))
    replica.tick(12345)
    commands: list[Any] = []
    client.engine.feeds.append(Listener(commands.extend))
    client.engine.update_observers()
    for script in (
        "TS.ADD s * 1; TS.INCRBY s 2",
        "TS.MADD s * 1 missing * 2 s 1 5; TS.DECRBY n 1 TIMESTAMP * LABELS a b",
        "PEXPIRE d 5",
        "TS.ADD s * 4",
    ):
        run(client, script)
        client.tick(20)
    for _, argv in commands:
        assert b"*" not in argv[:4]
        assert not isinstance(replica(*argv), ReplyError)
    assert data_digest(replica.engine.ks.dbs) == data_digest(client.engine.ks.dbs)


@pytest.mark.parametrize(
    ("read", "write", "is_invalidated"),
    [
        ("TS.GET d", "TS.ADD s 2 1", False),
        ("TS.GET d", "TS.ADD s 10 1", True),
        ("TS.GET d LATEST", "TS.ADD s 2 1", True),
        ("TS.INFO d", "RENAME s x", True),
    ],
)
def test_watch_and_tracking_see_changes_of_a_destination(
    client: EngineClient, read: str, write: str, is_invalidated: bool
) -> None:
    tracker, watcher = client.another(), client.another()
    run(tracker, f"HELLO 3; CLIENT TRACKING ON; {read}")
    run(watcher, "WATCH d; MULTI")
    run(client, write)
    assert [push[1] for push in tracker.replies()] == [[b"d"]] * is_invalidated
    assert (watcher("EXEC") != []) == is_invalidated


def test_only_stored_buckets_are_notified(client: EngineClient) -> None:
    listener = client.another()
    run(listener, "CONFIG SET notify-keyspace-events KA; SUBSCRIBE __keyspace@0__:d")
    run(client, "TS.GET d LATEST; TS.ADD s 2 1; TS.ADD s 10 1; RENAME s x")
    assert [message[2] for message in listener.replies()] == [b"ts.add:dest"]


def test_key_permissions(client: EngineClient) -> None:
    client("ACL", "SETUSER", "u", "on", "nopass", "~s", "+@all", "(+get ~d)")
    user = client.another()
    user("AUTH", "u", "any")
    assert user("TS.QUERYINDEX", "room=a") == [b"s"]
    for request in "TS.MGET", "TS.MRANGE - +", "TS.MREVRANGE - + GROUPBY room REDUCE sum":
        assert "NOPERM TSDB: current user" in error(user, f"{request} FILTER room=a")
        assert len(run(user, f"{request} FILTER kind=raw")) == 1
    assert "NOPERM" in error(user, "TS.CREATERULE s d AGGREGATION max 5")
    assert "NOPERM" in error(user, "TS.DELETERULE s d")
    user("TS.ADD", "s", 10, 1)  # the rule was authorized when it was created
    assert client("TS.GET", "d") == [0, b"1"]


@pytest.mark.parametrize(
    ("expressions", "keys"),
    [
        ("kind=(raw,sum,x)", "d s"),
        ("room=a kind!=raw", "d n"),
        ("room=a kind!=(raw,sum)", "n"),
        ("room=a kind=", "n"),
        ("room=a kind!=", "d s"),
        ("room=a room=b", ""),
    ],
)
def test_filters(client: EngineClient, expressions: str, keys: str) -> None:
    reply = run(client, f"TS.CREATE n LABELS room a; TS.QUERYINDEX {expressions}")
    assert reply == keys.encode().split()


def test_a_group_reduces_the_values_at_each_timestamp(client: EngineClient) -> None:
    run(client, "TS.ADD n 1 5 LABELS room a; TS.MADD n 2 nan s 2 4 n 3 6")
    labels = [[b"room", b"a"], [b"__reducer__", b"avg"], [b"__source__", b"d,n,s"]]
    query = "- + WITHLABELS COUNT 2 FILTER room=a GROUPBY room REDUCE avg"
    assert run(client, f"TS.MRANGE {query}") == [[b"room=a", labels, [[1, b"3"], [2, b"4"]]]]
    assert run(client, f"TS.MREVRANGE {query}")[0][2] == [[3, b"6"], [2, b"4"]]


def test_options_after_the_labels_apply(client: EngineClient) -> None:
    run(client, "TS.ADD n 1 1 LABELS timestamp 5 retention 9 IGNORE 3 4 c d")
    run(client, "TS.ADD n 1 2 LABELS a b ON_DUPLICATE sum")
    assert info(client, "n")[b"labels"] == [[b"timestamp", b"5"], [b"c", b"d"]]
    assert info(client, "n")[b"retentionTime"] == 9
    assert (info(client, "n")[b"ignoreMaxTimeDiff"], client("TS.GET", "n")) == (3, [1, b"3"])


def madd(client: EngineClient, key: str, times: range, value: int) -> None:
    words = [word for time_ms in times for word in (key, time_ms, value)]
    assert client("TS.MADD", *words) == list(times)


WEEK = range(0, 7 * 86_400_000, 60_000)


def test_a_week_of_minutes_is_added_newest_first(client: EngineClient) -> None:
    run(client, "TS.CREATE k")
    madd(client, "k", WEEK[::-1], 1)
    assert client("TS.RANGE", "k", "-", "+") == [[time_ms, b"1"] for time_ms in WEEK]


def test_a_week_of_minutes_is_added_a_second_time(client: EngineClient) -> None:
    run(client, "TS.CREATE k DUPLICATE_POLICY SUM")
    for value in 1, 2:
        madd(client, "k", WEEK, value)
    assert client("TS.RANGE", "k", "-", "+") == [[time_ms, b"3"] for time_ms in WEEK]


def test_late_samples_change_500_buckets_of_a_rule(client: EngineClient) -> None:
    madd(client, "s", range(11, 5011, 10), 1)
    madd(client, "s", range(2, 5000, 10), 2)
    assert client("TS.RANGE", "d", "-", "+") == [[start, b"3"] for start in range(0, 5000, 10)]


@pytest.mark.parametrize(
    ("request_text", "text"),
    [
        ("TS.RANGE s - + AGGREGATION avg 1 EMPTY", "EMPTY cannot add"),
        ("TS.RANGE s 0 6000 AGGREGATION avg,max 1 EMPTY", "EMPTY cannot add"),
        ("TS.RANGE s - + AGGREGATION avg 0", "greater than zero"),
        ("TS.RANGE s - + AGGREGATION " + "avg," * 16 + "avg 1", "16 aggregators"),
        ("TS.RANGE s - + ALIGN - AGGREGATION avg 1", "explicit start"),
        ("TS.RANGE s - + COUNT", "Couldn't parse COUNT"),
        ("TS.CREATE n LABELS a b,c", "LABELS"),
        ("TS.QUERYINDEX" + " a=b" * 257, "256 expressions"),
        ("TS.QUERYINDEX a!=b", "at least one matcher"),
        ("TS.ADD n 1 inf", "invalid value"),
        ("TS.ADD n -1 1", "invalid timestamp"),
        ("TS.ADD s 9223372036854775807 1e308 ON_DUPLICATE SUM", "too large"),
        ("TS.ALTER s RETENTION 5 ENCODING UNCOMPRESSED", "cannot be changed"),
        ("TS.CREATERULE s s AGGREGATION max 5", "different"),
        ("TS.CREATERULE d s AGGREGATION max 5", "already has a source rule"),
    ],
    ids=lambda text: text[:40],
)
def test_a_bad_request_changes_nothing(client: EngineClient, request_text: str, text: str) -> None:
    run(client, "TS.ADD s 9223372036854775807 1e308")
    before = data_digest(client.engine.ks.dbs)
    assert text in error(client, request_text)
    assert data_digest(client.engine.ks.dbs) == before


def test_madd_compresses_a_chunk_once(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    for key in "xy":
        client("TS.CREATE", key, "CHUNK_SIZE", 160, "DUPLICATE_POLICY", "SUM")
        for time_ms in range(0, 90, 3):
            client("TS.ADD", key, time_ms, 1)
    times = [number * 37 % 101 for number in range(101)]
    for time_ms in times:
        client("TS.ADD", "y", time_ms, 2)
    packed: list[int] = []
    compress = samples._compress
    monkeypatch.setattr(samples, "_compress", lambda run: packed.append(1) or compress(run))
    client("TS.MADD", *(word for time_ms in times for word in ("x", time_ms, 2)))
    assert len(packed) == info(client, "x")[b"chunkCount"] - 1
    expected = client("DUMP", "y"), info(client, "y")
    assert (run(client, "RENAME x y; DUMP y"), info(client, "y")) == expected


def test_count_bounds_the_empty_buckets(client: EngineClient) -> None:
    run(client, "TS.ADD s 9223372036854775807 3; TS.ADD s 0 1")
    reply = run(client, "TS.REVRANGE s - + COUNT 2 AGGREGATION sum 1 BUCKETTIMESTAMP + EMPTY")
    assert reply == [[2**63 - 1, b"3"], [2**63 - 1, b"0"]]
    assert "EMPTY cannot add" in error(client, "TS.RANGE s - + AGGREGATION avg 1 EMPTY")


@pytest.mark.slow
def test_in_a_cluster_rules_need_one_slot_and_queries_cover_one_node() -> None:
    with Cluster() as cluster:
        client, keys = cluster.client(), ["a", "b", "c"]
        for key in keys:
            client.execute_command("TS.CREATE", key, "LABELS", "x", "y")
        nodes = [cluster.primary_of(key).client() for key in keys]
        with pytest.raises(Exception, match="same slot"):
            nodes[0].execute_command("TS.CREATERULE", "a", "b", "AGGREGATION", "max", 5)
        for key, node in zip(keys, nodes, strict=True):
            assert list(node.execute_command("TS.QUERYINDEX", "x=y")) == [key.encode()]


def test_labels_cannot_escape_the_memory_limit(client: EngineClient) -> None:
    run(client, "CONFIG SET maxmemory 1gb; SET s text; MSET d text")
    index: Any = value_index_of(client.engine.ks.dbs[0])
    assert index.search(parse_filter([b"room=a"])) == []


@pytest.mark.parametrize("text", ["21001.0000002", "-123456.123456789", "100000000", "1.5", "0"])
def test_a_sample_is_printed_without_an_exponent(client: EngineClient, text: str) -> None:
    assert run(client, f"TS.ADD x 1 {text}; TS.GET x") == [1, text.encode()]


@pytest.mark.parametrize(
    "script", ["RENAME d x", "TS.CREATERULE s x AGGREGATION min 5; RENAME d x"]
)
def test_renaming_a_destination_keeps_the_order_of_rules(client: EngineClient, script: str) -> None:
    run(client, f"TS.CREATE e; TS.CREATE x; TS.CREATERULE s e AGGREGATION max 7; {script}")
    assert [rule[:2] for rule in info(client, "s")[b"rules"]] == [[b"x", 10], [b"e", 7]]


@pytest.mark.parametrize(
    ("script", "samples_read"),
    [
        ("TS.ADD k 2 2; TS.ADD k 3 3", [[2, b"2"], [3, b"3"]]),
        ("TS.MADD k 2 2 k 3 3 k 4 4", [[2, b"2"], [3, b"3"], [4, b"4"]]),
        (
            "TS.CREATE r; TS.CREATERULE r k AGGREGATION max 1; TS.MADD r 2 2 r 3 3 r 4 4",
            [[2, b"2"], [3, b"3"]],
        ),
        ("TS.ADD k 2 2; DEL k", []),
    ],
)
def test_a_read_waits_for_enough_new_samples(
    client: EngineClient, script: str, samples_read: list[Any]
) -> None:
    run(client, "TS.ADD k 1 1")
    reader = client.another()
    reader.send("TS.READ", "k", "$", "BLOCK", 0, 2)
    run(client, script)
    assert reader.replies() == [samples_read]


def test_a_read_that_times_out_gets_the_samples_so_far(client: EngineClient) -> None:
    reader = client.another()
    reader.send("TS.READ", "k", "$", "BLOCK", 100, 2)
    run(client, "HELLO 3; TS.ADD k 1 1")
    client.tick(99)
    assert reader.replies() == []
    client.tick(2)
    assert reader.replies() == [[[1, b"1"]]]
    assert b"not allowed inside" in run(client, "MULTI; TS.READ k 0 BLOCK 0 2; EXEC")[0]


def test_labels_of_series_that_a_user_may_not_read_are_omitted(client: EngineClient) -> None:
    run(client, "TS.CREATE a LABELS room x; TS.CREATE b LABELS room y")
    assert run(client, "ACL SETUSER default resetkeys ~a; TS.QUERYLABELS VALUES room") == [b"x"]
