"""Single-member sorted set commands, compared with redis-server where possible."""

import pytest

from tests.commands.zsets import A_TO_D, events, follow, select_protocol, zset_of
from tests.support import DifferentialClient, EngineClient, NullArray, ReplyError, new_client

# ZADD and ZINCRBY


@pytest.mark.parametrize(
    "arguments",
    [
        "5 a 6 new",
        "1 a 2 b",
        "CH 5 a 6 new",
        "NX 5 a 6 new",
        "XX 5 a 6 new",
        "xx ch 5 a 6 new",
        "GT 0 a 5 b 6 new",
        "LT 0 a 5 b 6 new",
        "GT XX CH 0 a 5 b 6 new",
        "LT XX CH 0 a 5 b 6 new",
        "CH CH NX 1 new 2 new",
        "INCR 2 a",
        "INCR 2 new",
        "INCR NX 2 a",
        "INCR XX 2 new",
        "INCR XX 2 a",
        "INCR GT -1 a",
        "INCR GT 0 a",
        "INCR LT -1 a",
        "INCR LT 1 new",
        "inf a -inf b",
        "0x10 a 1e3 b +5 c",
    ],
)
def test_zadd_options_match_redis(both: DifferentialClient, arguments: str) -> None:
    both("ZADD", "z", *A_TO_D)
    for key in ("z", "missing"):
        both("ZADD", key, *arguments.split())
        both("ZRANGE", key, 0, -1, "WITHSCORES")
        both("EXISTS", key)
    zset_of(both.ours, b"z")


@pytest.mark.parametrize(
    "arguments",
    [
        "1",
        "NX 1",
        "NX XX",
        "1 a 2",
        "NX XX 1 a",
        "NX GT 1 a",
        "NX LT 1 a",
        "GT LT 1 a",
        "GT LT NX XX 1 a",
        "INCR 1 a 2 b",
        "x a",
        "nan a",
        "1 a x b",
        "1_0 a",
        "INCR -inf up",
        "NX INCR -inf up",
        "XX INCR -inf up",
        "1 a NX 2 b",
    ],
)
def test_zadd_errors_change_nothing(both: DifferentialClient, arguments: str) -> None:
    both("ZADD", "z", "1", "a", "inf", "up")
    both("SET", "text", "x")
    for key in ("z", "text", "missing"):
        both("ZADD", key, *arguments.split())
    both("ZRANGE", "z", 0, -1, "WITHSCORES")
    both("EXISTS", "missing")


def test_zadd_to_a_wrong_type_matches_redis(both: DifferentialClient) -> None:
    both("SET", "text", "x")
    both("ZADD", "text", "1", "a")
    both("ZADD", "text", "NX", "1", "a")
    both("ZINCRBY", "text", "1", "a")


def test_zincrby_matches_redis(both: DifferentialClient) -> None:
    for increment in ("1.5", "-3", "inf", "1e3", "-inf", "x", "NX", "INCR", "nan"):
        both("ZINCRBY", "z", increment, "a")
        both("ZSCORE", "z", "a")
    both("ZINCRBY", "z", "1", "b", "more")


def test_zero_keeps_its_sign_only_in_a_large_set(client: EngineClient) -> None:
    client("ZADD", "z", "-0", "a")
    assert client("ZSCORE", "z", "a") == b"0"
    client("ZADD", "z", "-0.0", "a" * 65)
    assert client("ZSCORE", "z", "a" * 65) == b"-0"


def test_scores_are_formatted_with_the_shortest_digits(client: EngineClient) -> None:
    client("ZADD", "z", "0.1", "a", "3.0", "b", "1e300", "c")
    assert client("ZMSCORE", "z", "a", "b", "c", "d") == [b"0.1", b"3", b"1e+300", None]
    assert client("ZINCRBY", "z", "0.2", "a") == b"0.30000000000000004"
    assert client("ZRANGE", "z", 0, 0, "WITHSCORES") == [b"a", b"0.30000000000000004"]


def test_encoding_depends_on_size(client: EngineClient) -> None:
    for number in range(128):
        client("ZADD", "z", "NX", number, number)
    assert zset_of(client, b"z").encoding(None) == b"listpack"
    client("ZADD", "z", 1, 5)
    assert zset_of(client, b"z").encoding(None) == b"listpack"
    client("ZADD", "z", 1, "more")
    assert zset_of(client, b"z").encoding(None) == b"btree"
    client("ZADD", "long", 1, "x" * 65)
    assert zset_of(client, b"long").encoding(None) == b"btree"
    client("ZINCRBY", "z2", 1, "x" * 64)
    client("ZINCRBY", "z2", 1, "x" * 65)
    assert zset_of(client, b"z2").encoding(None) == b"btree"


def test_many_pairs_make_a_new_set_large_at_once(client: EngineClient) -> None:
    client("ZADD", "z", *(["1", "a"] * 129))
    assert zset_of(client, b"z").encoding(None) == b"btree"
    client("ZADD", "y", "1", "b", *(["1", "a"] * 127))
    assert zset_of(client, b"y").encoding(None) == b"listpack"


def test_encoding_limits_are_configurable() -> None:
    client = new_client(zset_max_listpack_entries=2, zset_max_listpack_value=3)
    client("ZADD", "z", 1, "a", 1, "b")
    assert zset_of(client, b"z").encoding(None) == b"listpack"
    client("ZADD", "z", 1, "c")
    assert zset_of(client, b"z").encoding(None) == b"btree"
    client("ZADD", "y", 1, "long")
    assert zset_of(client, b"y").encoding(None) == b"btree"


# Reading


READS = [
    ("ZCARD",),
    ("ZSCORE", "b"),
    ("ZSCORE", "x"),
    ("ZMSCORE", "a", "x", "d"),
    ("ZRANK", "b"),
    ("ZRANK", "x"),
    ("ZREVRANK", "b"),
    ("ZREVRANK", "x"),
    ("ZRANDMEMBER", "0"),
    ("ZRANDMEMBER", "10"),
    ("ZRANDMEMBER", "10", "WITHSCORES"),
    ("ZRANDMEMBER", "x"),
    ("ZRANDMEMBER", "-9223372036854775808"),
    ("ZRANDMEMBER", "-9223372036854775807", "WITHSCORES"),
    ("ZRANDMEMBER", "9223372036854775807", "withscores"),
    ("ZRANDMEMBER", "9223372036854775807", "x"),
    ("ZRANDMEMBER", "1", "WITHSCORES", "x"),
    ("ZSCAN", "0"),
    ("ZSCAN", "7"),
    ("ZSCAN", "x"),
    ("ZSCAN", "0", "MATCH", "[ab]"),
    ("ZSCAN", "0", "COUNT", "1", "MATCH", "c*"),
    ("ZSCAN", "0", "COUNT", "0"),
    ("ZSCAN", "0", "COUNT"),
    ("ZSCAN", "0", "TYPE", "zset"),
]


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("read", READS, ids=" ".join)
def test_read_commands_match_redis(
    both: DifferentialClient, read: tuple[str, ...], protocol: int
) -> None:
    both("ZADD", "z", *A_TO_D)
    both("SET", "text", "x")
    select_protocol(both, protocol)
    for key in ("z", "missing", "text"):
        both(read[0], key, *read[1:])


def test_zrank_can_return_the_score(client: EngineClient) -> None:
    client("ZADD", "z", *A_TO_D)
    assert client("ZRANK", "z", "b", "WITHSCORE") == [1, b"2"]
    assert client("ZREVRANK", "z", "b", "withscore") == [2, b"2"]
    assert client("ZRANK", "z", "x", "WITHSCORE") == NullArray()
    assert client("ZREVRANK", "missing", "x", "WITHSCORE") == NullArray()
    assert client("ZRANK", "z", "b", "WITHSCORES") == ReplyError(b"ERR syntax error")
    assert client("ZRANK", "z", "b", "WITHSCORE", "x") == ReplyError(
        b"ERR wrong number of arguments for 'zrank' command"
    )
    client.session.resp3 = True
    assert client("ZRANK", "z", "b", "WITHSCORE") == [1, ("double", b"2")]
    assert client("ZRANK", "z", "x", "WITHSCORE") is None


@pytest.mark.parametrize("size", [3, 400])
def test_zrandmember_returns_members(client: EngineClient, size: int) -> None:
    scores = {b"%d" % number: b"%d" % (number * 2) for number in range(size)}
    client("ZADD", "z", *(part for member, score in scores.items() for part in (score, member)))
    assert client("ZRANDMEMBER", "z") in scores
    assert client("ZRANDMEMBER", "missing") is None
    picked = client("ZRANDMEMBER", "z", 2)
    assert len(set(picked)) == 2
    assert scores.keys() >= set(picked)
    repeated = client("ZRANDMEMBER", "z", -1000)
    assert len(repeated) == 1000
    assert scores.keys() >= set(repeated)
    flat = client("ZRANDMEMBER", "z", -5, "WITHSCORES")
    assert [scores[member] for member in flat[::2]] == flat[1::2]
    client.session.resp3 = True
    for member, score in client("ZRANDMEMBER", "z", 2, "WITHSCORES"):
        assert score == ("double", scores[member])


def test_zscan_returns_all_members_of_a_large_set(client: EngineClient) -> None:
    members = {b"m%d" % number for number in range(300)}
    client("ZADD", "z", *(part for member in members for part in ("0.1", member)))
    found: set[bytes] = set()
    cursor = b"0"
    while True:
        cursor, page = client("ZSCAN", "z", cursor, "COUNT", 50)
        assert len(page) <= 100
        found.update(page[::2])
        assert set(page[1::2]) == {b"0.1"}
        if cursor == b"0":
            break
    assert found == members
    client("ZADD", "small", "0.1", "a")
    assert client("ZSCAN", "small", 0) == [b"0", [b"a", b"0.1"]]


# Removing


def test_zrem_matches_redis(both: DifferentialClient) -> None:
    both("ZADD", "z", *A_TO_D)
    both("SET", "text", "x")
    both("ZREM", "z", "a", "x", "a", "b")
    both("ZRANGE", "z", 0, -1)
    both("ZREM", "missing", "a")
    both("ZREM", "text", "a")
    both("ZREM", "z", "c", "d", "e")
    both("EXISTS", "z")


# Effects


def test_zset_commands_emit_events() -> None:
    client = new_client(notify_keyspace_events="KEA")
    assert events(client, "ZADD", "z", *A_TO_D) == [b"zadd"]
    assert events(client, "ZADD", "z", "1", "a") == []
    assert events(client, "ZADD", "z", "INCR", "1", "a") == [b"zincr"]
    assert events(client, "ZINCRBY", "z", "1", "a") == [b"zincr"]
    assert events(client, "ZREM", "z", "a", "b") == [b"zrem"]
    assert events(client, "ZREM", "z", "a") == []
    assert events(client, "ZREM", "z", "c", "d") == [b"zrem", b"del"]


def test_no_op_commands_are_not_propagated(client: EngineClient) -> None:
    client("ZADD", "z", *A_TO_D)
    seen = follow(client)
    client("ZADD", "z", "XX", "1", "a")
    client("ZADD", "z", "XX", "1", "x")
    client("ZINCRBY", "z", "0", "a")
    client("ZREM", "z", "x")
    assert seen == []
    client("ZINCRBY", "z", "1.5", "a")
    client("ZREM", "z", "x", "a")
    assert seen == [(b"ZINCRBY", b"z", b"1.5", b"a"), (b"ZREM", b"z", b"x", b"a")]


def test_request_larger_than_a_listpack_is_handled(client: EngineClient) -> None:
    client("CONFIG", "SET", "zset-max-listpack-entries", "3")
    client("ZADD", "z", 1, "a", 1, "b")
    client("ZADD", "z", "XX", 1, "a", 1, "a", 1, "a", 1, "a")
    assert client("OBJECT", "ENCODING", "z") == b"btree"
    client("ZADD", "none", 1, "a")
    client("CONFIG", "SET", "zset-max-listpack-entries", "0")
    assert client("OBJECT", "ENCODING", "none") == b"listpack"
    client("ZINCRBY", "none", 1, "a")
    assert client("OBJECT", "ENCODING", "none") == b"btree"
