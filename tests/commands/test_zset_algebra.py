"""Unions, intersections and differences: against a real server."""

import random

import pytest

from tests.commands.zsets import events, follow, select_protocol, zset_of
from tests.support import DifferentialClient, EngineClient, new_client
from tests.support.steps import at_most_lines, lines_of

INPUTS = [
    "1 x",
    "2 x y",
    "2 y x",
    "3 x y s",
    "2 s x",
    "1 s",
    "2 x x",
    "2 x missing",
    "2 missing x",
    "1 missing",
    "3 big x s",
    "2 numbers s",
]
OPTIONS = [
    "",
    "WITHSCORES",
    "AGGREGATE MAX WITHSCORES",
    "aggregate min withscores",
    "AGGREGATE SUM",
    "AGGREGATE MIN AGGREGATE MAX WITHSCORES",
]


@pytest.fixture
def filled(both: DifferentialClient) -> DifferentialClient:
    """Connections to redis-server and pyredis, both filled with sorted sets, sets and a string."""
    both("ZADD", "x", "1", "a", "2", "b", "3", "c", "5", "7")
    both("ZADD", "y", "10", "b", "-20", "c", "30", "d")
    both("ZADD", "big", *(part for number in range(200) for part in (number, number)))
    both("ZADD", "ends", "inf", "a", "-inf", "b", "0", "c")
    both("ZADD", "other", "-inf", "a", "inf", "b", "0", "c")
    both("SADD", "s", "b", "c", "e", "7")
    both("SADD", "numbers", "7", "8")
    both("SET", "text", "x")
    return both


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("inputs", INPUTS)
def test_results_match_redis(filled: DifferentialClient, inputs: str, protocol: int) -> None:
    select_protocol(filled, protocol)
    for options in OPTIONS:
        filled("ZUNION", *inputs.split(), *options.split())
        filled("ZINTER", *inputs.split(), *options.split())
    filled("ZDIFF", *inputs.split())
    filled("ZDIFF", *inputs.split(), "WITHSCORES")
    filled("ZINTERCARD", *inputs.split())
    filled("ZINTERCARD", *inputs.split(), "LIMIT", "1")
    filled("ZINTERCARD", *inputs.split(), "LIMIT", "0")


@pytest.mark.parametrize("aggregate", ["SUM", "MIN", "MAX"])
@pytest.mark.parametrize(
    "weights", ["1 1", "2 -3", "0 0", "0 1", "1 0", "inf 1", "1 -inf", "inf inf", "0.5 0.25"]
)
def test_weights_and_infinities_match_redis(
    filled: DifferentialClient, weights: str, aggregate: str
) -> None:
    for keys in ("x y", "ends other", "other ends", "ends s", "s ends", "s numbers"):
        for name in ("ZUNION", "ZINTER"):
            tail = ("WEIGHTS", *weights.split(), "AGGREGATE", aggregate)
            filled(name, "2", *keys.split(), *tail, "WITHSCORES")
            filled(f"{name}STORE", "dst", "2", *keys.split(), *tail)
            filled("ZRANGE", "dst", 0, -1, "WITHSCORES")


@pytest.mark.parametrize(
    "arguments",
    [
        "0 x",
        "-1 x",
        "x x",
        "2 x",
        "1.5 x",
        "9223372036854775807 x",
        "1 text",
        "2 x text",
        "1 text NONSENSE",
        "1 x NONSENSE",
        "1 x y",
        "1 x WEIGHTS",
        "1 x WEIGHTS a",
        "1 x WEIGHTS nan",
        "2 x y WEIGHTS 1",
        "2 x y WEIGHTS 1 2 3",
        "2 x y WEIGHTS 1 2 WEIGHTS 3 4",
        "1 x AGGREGATE",
        "1 x AGGREGATE AVG",
        "1 x LIMIT 1",
        "1 x LIMIT",
        "1 x LIMIT -1",
        "1 x LIMIT a",
        "1 x LIMIT 1 LIMIT 2",
        "1 x WITHSCORES WITHSCORES",
        "1 x WITHSCORES WEIGHTS 2",
    ],
)
def test_errors_match_redis(filled: DifferentialClient, arguments: str) -> None:
    for name in ("ZUNION", "ZINTER", "ZDIFF", "ZINTERCARD"):
        filled(name, *arguments.split())
    for name in ("ZUNIONSTORE", "ZINTERSTORE", "ZDIFFSTORE"):
        filled(name, "dst", *arguments.split())
    filled("ZRANGE", "dst", 0, -1, "WITHSCORES")


@pytest.mark.parametrize("name", ["ZUNIONSTORE", "ZINTERSTORE", "ZDIFFSTORE"])
def test_stored_results_match_redis(filled: DifferentialClient, name: str) -> None:
    filled("SET", "dst", "x", "EX", 100)
    for inputs in INPUTS:
        filled(name, "dst", *inputs.split())
        filled("ZRANGE", "dst", 0, -1, "WITHSCORES")
        filled("EXISTS", "dst")
    filled(name, "x", "2", "x", "y")
    filled("ZRANGE", "x", 0, -1, "WITHSCORES")


def test_the_result_has_the_encoding_of_its_size(client: EngineClient) -> None:
    client("ZADD", "small", *(part for number in range(100) for part in (number, number)))
    client("ZADD", "more", *(part for number in range(50, 150) for part in (number, number)))
    client("ZUNIONSTORE", "union", 2, "small", "more")
    client("ZINTERSTORE", "inter", 2, "union", "small")
    assert zset_of(client, b"union").skiplist
    assert not zset_of(client, b"inter").skiplist
    client("ZADD", "long", 1, "x" * 65)
    client("ZUNIONSTORE", "union", 1, "long")
    assert zset_of(client, b"union").skiplist


def test_storing_wakes_blocked_clients(client: EngineClient) -> None:
    waiter = client.another()
    waiter.send("BZPOPMIN", "dst", 0)
    client("ZADD", "x", 1, "a", 2, "b")
    client("ZUNIONSTORE", "dst", 1, "x")
    assert waiter.replies() == [[b"dst", b"a", b"1"]]


def test_store_commands_emit_events_and_are_propagated() -> None:
    client = new_client(notify_keyspace_events="KEA")
    client("ZADD", "x", 1, "a", 2, "b")
    for name in ("zunionstore", "zinterstore", "zdiffstore"):
        assert events(client, name, "dst", 1, "x") == [name.encode()]
        assert events(client, name, "dst", 1, "missing") == [b"del"]
        assert events(client, name, "dst", 1, "missing") == []
    seen = follow(client)
    client("ZUNIONSTORE", "dst", "1", "x", "WEIGHTS", "2")
    client("ZDIFFSTORE", "other", "1", "missing")
    assert seen == [(b"ZUNIONSTORE", b"dst", b"1", b"x", b"WEIGHTS", b"2")]


@pytest.mark.parametrize("aggregate", ["SUM", "MIN", "MAX"])
def test_repeated_sources_match_redis(both: DifferentialClient, aggregate: str) -> None:
    rng = random.Random(aggregate)
    scores = ["1", "-2", "0.5", "3", "inf", "-inf", "0"]
    for key in ("a", "b", "c"):
        both("ZADD", key, *(word for each in "xyzuvw" for word in (rng.choice(scores), each)))
    both("SADD", "s", *"xyzu")
    for _ in range(60):
        keys = rng.choices(["a", "b", "c", "s"], k=rng.randrange(1, 9))
        weights = rng.choices(["1", "1", "2", "-1", "0", "inf"], k=len(keys))
        request = [len(keys), *keys, "WEIGHTS", *weights, "AGGREGATE", aggregate]
        for name in ("ZINTERSTORE", "ZUNIONSTORE"):
            both(name, "d", *request)
            both("ZRANGE", "d", 0, -1, "WITHSCORES")
        both("ZINTERCARD", len(keys), *keys)


@pytest.mark.parametrize(
    ("aggregate", "scores"),
    [("SUM", (-120, 80)), ("MIN", (-6, -2)), ("MAX", (3, 4)), ("COUNT", (80, 80))],
)
def test_a_key_that_is_repeated_often_is_visited_once(
    client: EngineClient, aggregate: str, scores: tuple[int, int]
) -> None:
    client("ZADD", "a", -3, "x", 2, "y")
    client("ZADD", "b", 0, "x", 0, "y")
    request = 120, *"aab" * 40, "WEIGHTS", *(2, -1, 1) * 40, "AGGREGATE", aggregate
    for name in ("ZUNIONSTORE", "ZINTERSTORE"):
        client(name, "d", *request)
        assert tuple(map(float, client("ZMSCORE", "d", "x", "y"))) == scores


def test_source_repeated_thousands_of_times_is_handled(client: EngineClient) -> None:
    client("ZADD", "a", *(word for number in range(1000) for word in (number / 8, number)))
    with at_most_lines(1_000_000):  # visiting each repetition would take 5 million
        found = client("ZINTER", 5000, *["a"] * 5000, "WITHSCORES")
        assert found[:4] == [b"0", b"0", b"1", b"625"]
        assert client("ZINTERCARD", 5000, *["a"] * 5000) == 1000


def test_a_difference_subtracts_a_repeated_key_once(client: EngineClient) -> None:
    client("ZADD", "a", *(word for number in range(1000) for word in (number, number)))
    client("ZADD", "b", *(word for number in range(1000) for word in (0, -number)))
    with at_most_lines(1_000_000):  # visiting each repetition would take 5 million
        assert client("ZDIFFSTORE", "d", 5000, "a", *["b"] * 4999) == 999


@pytest.mark.parametrize("count", [64, 65, 200])
def test_many_keys_without_weights_match_redis(both: DifferentialClient, count: int) -> None:
    rng = random.Random(count)
    for key in "abc":
        members = ["common", key, *rng.sample("uvwxyz", 3)]
        both("ZADD", key, *(word for each in members for word in (rng.randrange(-9, 9), each)))
    both("SADD", "s", "common", *"suv")
    names = ["a", "b", "c", "s", "missing"]
    for _ in range(30):
        keys = [rng.choice(names), *rng.choices(rng.sample(names, 2), k=count - 1)]
        both("ZDIFF", count, *keys, "WITHSCORES")
        both("ZINTERCARD", count, *keys)


@pytest.mark.parametrize("name", ["ZINTER", "ZUNION"])
def test_a_missing_key_that_is_repeated_often_is_visited_once(
    client: EngineClient, name: str
) -> None:
    client("ZADD", "present", 1, "x")
    usual_lines = lines_of(lambda: client(name, 1000, *["present"] * 1000))
    with at_most_lines(1.2 * usual_lines):
        assert client(name, 1000, *["missing"] * 1000) == []
