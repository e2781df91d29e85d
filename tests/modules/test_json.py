"""JSON: paths, replies in both protocols, atomicity, propagation and hostile input."""

import json
from random import Random
from typing import Any
from unittest import mock

import pytest

import pyredis.modules.json
from pyredis.modules.json import budget, text
from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, ReplyError
from tests.support.simlog import again
from tests.support.simserver import SimServer

DOCUMENT = '{"a":[1,2.0,{"a":"xy"}],"1st-b":{"0":true,"it\'s":null},"n":7}'


@pytest.fixture
def doc(client: EngineClient) -> EngineClient:
    client("JSON.SET", "k", "$", DOCUMENT)
    return client


def assert_error(reply: Any, problem: str) -> None:
    assert isinstance(reply, ReplyError), reply
    assert problem in str(reply)


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (".", DOCUMENT), ("n", "7"), (".a[-2]", "2.0"), ('["n"]', "7"), ("..n", "7"),
        ("$.a.[0]", "[1]"), ("$.1st-b['it\\'s']", "[null]"), ("$.a[3]", "[]"), ("$.n.x", "[]"),
        ("$.1st-b.*", "[true,null]"), ("$..0", "[true]"), ("$.*[0]", "[1]"), ("$.a[:2]", "[1,2.0]"),
        ("$.a[2].a[0:1]", "[]"), ("$.a[1,0]", "[2.0,1]"), ("$.a[?(@>1)]", "[2.0]"),
        ("$.a[?(@.a)].a", '["xy"]'), ('$.a[?(@.a=~"(?i)Y$")].a', '["xy"]'),
        ("$[?(@[?(@<$.n)])][0]", "[1]"),
        ("$.a[?(@<$.n&&@!=1)]", "[2.0]"), ('$.a[?(@.a=~"(")]', "[]"),
        (r'$.a[?(@.a=~"\ud800")]', "[]"), (r'$.a[?("\ud800"=~"x")]', "[]"),
        ("$.a[?(!@.a)]", "[1,2.0]"), ("$.a[?(@.x==@.y)]", "[]"), ("$.a[?(@<=1||@>=2)]", "[1,2.0]"),
        ("$.1st-b[?(@==1)]", "[]"), ("$.1st-b[?(@==null)]", "[null]"), ("$.a[-2::-1]", "[2.0,1]"),
        ("$.a[::0]", "[]"), ("$[?(@[-1].a>'x')][0]", "[1]"),
    ],
)  # fmt: skip
def test_paths(doc: EngineClient, path: str, expected: str) -> None:
    assert doc("JSON.GET", "k", path) == expected.encode()


@pytest.mark.parametrize(
    "path", ["", "$.", "$[", "$.a[?(", "$.*|$.n", "$[~]", "$.a[$.n]", '$["\\ud800"]', ".x"]
)
def test_invalid_paths(doc: EngineClient, path: str) -> None:
    assert_error(doc("JSON.GET", "k", path), "ERR")


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("@.id==9007199254740993", "[2]"), ("@.id<9007199254740993", "[1]"), ("@.n==2e0", "[2]"),
        ("@.id<1e999", "[1,2]"), ("@.n>1.5", "[2]"), ('@.o.$oid=="@.x"', "[2]"),
        ("@.2fa==true&&@.n!=0", "[1]"), ("@['o'].$oid", "[2]"), ("@..$oid", "[2]"),
    ],
)  # fmt: skip
def test_filters_have_exact_integers_and_any_name(
    client: EngineClient, condition: str, expected: str
) -> None:
    rows = [{"n": 1, "id": 2**53, "2fa": True}, {"n": 2, "id": 2**53 + 1, "o": {"$oid": "@.x"}}]
    client("JSON.SET", "k", "$", json.dumps(rows))
    assert client("JSON.GET", "k", f"$[?({condition})].n") == expected.encode()


def test_a_regular_expression_must_be_a_string(doc: EngineClient) -> None:
    assert_error(doc("JSON.GET", "k", "$.a[?(@.a=~/x/)]"), "in quotes")


@pytest.mark.parametrize(("value", "path"), [('{"a":1}', "a"), ("[1,[2]]", "$..*")])
def test_deleting_the_last_value_deletes_the_key(value: str, path: str) -> None:
    server = SimServer(SimDisk())
    server("JSON.MSET", "k", "$", value, "empty", "$", "{}")
    assert (server("JSON.DEL", "k", path) > 0, server("JSON.DEL", "empty", path)) == (True, 0)
    assert server("KEYS", "*") == again(server)("KEYS", "*") == [b"empty"]


def test_mset_has_its_own_notification(client: EngineClient) -> None:
    client("CONFIG", "SET", "notify-keyspace-events", "Kd")
    listener = client.another()
    listener("SUBSCRIBE", "__keyspace@0__:k")
    client("JSON.MSET", "k", "$", "1")
    assert [message[2] for message in listener.replies()] == [b"json.mset"]


def test_several_paths_and_layout(doc: EngineClient) -> None:
    assert doc("JSON.GET", "k", "n", ".a[0]") == b'{"n":7,".a[0]":1}'
    assert doc("JSON.GET", "k", "n", "$.x") == b'{"n":[7],"$.x":[]}'
    pretty = doc("JSON.GET", "k", "INDENT", "  ", "NEWLINE", "\n", "SPACE", " ")
    assert pretty.decode() == json.dumps(json.loads(DOCUMENT), indent=2)


@pytest.mark.parametrize(
    ("line", "resp2", "resp3"),
    [
        ("NUMINCRBY k .n 1", b"$1\r\n8\r\n", b"*1\r\n:8\r\n"),
        ("NUMMULTBY k $.a[1:] 2", b"$10\r\n[4.0,null]\r\n", b"*2\r\n,4\r\n_\r\n"),
        ("TYPE k .n", b"$7\r\ninteger\r\n", b"*1\r\n$7\r\ninteger\r\n"),
        ("TYPE none", b"$-1\r\n", b"*1\r\n_\r\n"),
    ],
)
def test_replies_by_protocol(doc: EngineClient, line: str, resp2: bytes, resp3: bytes) -> None:
    for protocol, expected in (2, resp2), (3, resp3):
        doc("JSON.SET", "k", "$", DOCUMENT)
        doc("HELLO", protocol)
        assert doc.raw(b"JSON.%b\r\n" % line.encode()) == expected


@pytest.mark.parametrize(
    ("kind", "expected"),
    [("FP16", 0.1235), ("BF16", 0.1235), ("FP32", 0.12345679), ("FP64", 0.123456789)],
)
def test_float_arrays_are_rounded(client: EngineClient, kind: str, expected: float) -> None:
    client("JSON.SET", "k", "$", '{"v":[0.123456789,0.1,1],"w":[1,"a"]}', "FPHA", kind)
    assert client("JSON.GET", "k") == b'{"v":[%r,0.1,1.0],"w":[1,"a"]}' % expected


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("MSET k $.n 1 k $.new 2 k $ [] other $ 3 k $[5] 4", "out of range"),
        ("MSET k $..a 1 missing $.a 2", "at the root"),
        ("NUMMULTBY k $..* 2000000000000000000", "overflow"),
        ("NUMPOWBY k $.n 999999999", "overflow"),
        ("NUMMULTBY k $.a[1] 1e308", "not a number"),
        ("ARRINSERT k $.a 4 0", "out of bounds"),
        ("ARRAPPEND k $.a 1 NaN", "expected value"),
        ("SET k $.*.new 1", "static path"),
        ("SET k $ [1e999]", "out of range"),
        ("SET k $ [1E+999]", "out of range"),
        ("SET k $ [70000] FPHA FP16", "out of range"),
        ('SET k $ "\\ud800"', "Unicode"),
        ("SET k $ " + "9" * 5000, "out of range"),
        ("SET k $ " + "[" * 100_000, "recursion"),
        ("SET k $.n " + "[" * 127 + "]" * 127, "recursion"),
        ("ARRAPPEND k $.a " + "[" * 126 + "]" * 126, "recursion"),
        ("GET k $[?(" + "(" * 1000, "too deeply"),
        ("GET k $[?(" + "!" * 4000 + "@)]", "recursion"),
    ],
    ids=lambda value: value[:30],
)
def test_an_error_changes_nothing(doc: EngineClient, line: str, problem: str) -> None:
    size = doc("MEMORY", "USAGE", "k")
    assert_error(doc(*f"JSON.{line}".split()), problem)
    assert doc("JSON.GET", "k") == DOCUMENT.encode()
    assert (doc("DBSIZE"), doc("MEMORY", "USAGE", "k")) == (1, size)


def test_a_document_may_take_more_than_64_mb(client: EngineClient) -> None:
    client("JSON.SET", "k", "$", json.dumps([""] * 8))
    for at in range(8):
        assert client("JSON.SET", "k", f"$[{at}]", f'"\U0001f40d{"a" * 2_200_000}"') == b"OK"
    assert client("JSON.DEBUG", "MEMORY", "k") > 64 << 20


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "line",
    [
        "GET k $" + "[0,0]" * 40,
        "GET k $..*..*..*..*..*",
        "GET k $..[?(@..[?(@..[?(@..x)])])]",
        "GET k $[?(@..*..*..*..*..*..x)]",
        "GET k $[?($..*..*..*..*..*..x)]",
        "GET k $[?(@[?(@..*..*..*..*..*..x)])]",
        "GET k INDENT " + "x" * 60_000,
        "DEL k $..*..*..*..*..*",
        "MGET " + "k " * 20_000 + "$",
        "ARRAPPEND k $..* " + "1 " * 2000,
    ],
    ids=lambda line: line[:30],
)
def test_costly_requests_get_an_error(client: EngineClient, line: str) -> None:
    client("JSON.SET", "k", "$", "[" * 120 + "]" * 120)
    assert_error(client(*f"JSON.{line}".split()), "too much work")
    assert client("JSON.GET", "k") == b"[" * 120 + b"]" * 120


def test_short_values_cannot_be_printed_hundreds_of_times(client: EngineClient) -> None:
    client("JSON.SET", "k", "$", json.dumps([0] * 10_000))
    assert_error(client("JSON.MGET", *["k"] * 40, "$"), "too much work")


def table(rows: int) -> str:
    """Return a document with an array of small objects."""
    content = [
        {"id": at, "name": f"item {at}", "x": 1, "price": at / 4, "on": True, "tags": ["a"]}
        for at in range(rows)
    ]
    return json.dumps({"rows": content})


@pytest.fixture
def few_steps(client: EngineClient, monkeypatch: pytest.MonkeyPatch) -> EngineClient:
    """A client whose commands have only the steps for their documents, as if those were huge."""
    client("JSON.SET", "k", "$", table(300))
    client("JSON.SET", "numbers", "$", json.dumps([5] * 300))
    monkeypatch.setattr(budget, "STEPS_MIN", 0)
    return client


@pytest.mark.parametrize(
    "line",
    [
        "NUMINCRBY k $.rows[*].x 1", "SET k $.rows[*].x 2", "DEL k $.rows[*].x",
        'MERGE k $.rows[*] {"y":1,"on":null}', 'STRAPPEND k $.rows[*].name "s"', "CLEAR k $..*",
        "TOGGLE k $.rows[*].on", "ARRAPPEND k $.rows[*].tags 1", "ARRINSERT k $..tags 0 1",
        "ARRPOP k $..tags", "ARRTRIM k $..tags 1 1", "DEL k $.rows[?(@.price>9)]",
        "GET k $..[?(@.id==38)]", "GET k $..price", "GET k $..*", "GET k $.rows[*].x $..id",
        'GET k $.rows[?(@.name=~"^it.*[0-9]+7.$")]', "GET k INDENT ____ NEWLINE _ $.rows[*]",
        "GET k $.rows[?(@.x==$.rows[?(@.id==38)].x)]", "MGET k numbers k $..*", "RESP k",
        "OBJKEYS k $..*", "ARRINDEX k $..* 0", "NUMINCRBY numbers $[*] 1", "SET numbers $..* 1",
        "DEL numbers $[?(@>1&&@<9)]", "MSET " + "k $.rows[0].tags[0] 1 " * 3000,
        "MSET new $ [" + "1," * 300 + "1] new $[*] 2",
        "SET k $.v [" + "1," * 16_000 + "1] FPHA FP64",
        "GET k " + " ".join(f"$.rows[{at}:{at + 1}].x" for at in range(50)),
    ],
    ids=lambda line: line[:40],
)  # fmt: skip
def test_linear_work_is_allowed_at_any_size(few_steps: EngineClient, line: str) -> None:
    assert not isinstance(few_steps(*f"JSON.{line}".split()), ReplyError)


@pytest.mark.parametrize(
    "line",
    [
        "SET k $.rows[*].x [" + "1," * 300 + "1]",
        "MSET k $.rows[0].x 2 k $.rows[*].x [" + "1," * 300 + "1]",
        'STRAPPEND k $..name "' + "s" * 20_000 + '"',
        "GET k $.rows[?(" + "||".join(["@..y"] * 40) + ")]",
        "DEL k $.rows[" + ",".join("*" * 400) + "]",
        "GET k $.rows[?($.rows==$.rows)]",
    ],
    ids=lambda line: line[:40],
)
def test_the_product_of_request_and_document_is_refused(few_steps: EngineClient, line: str) -> None:
    before = few_steps("JSON.GET", "k")
    assert_error(few_steps(*f"JSON.{line}".split()), "too much work")
    assert few_steps("JSON.GET", "k") == before


def test_a_document_can_be_read_eight_times(few_steps: EngineClient) -> None:
    assert len(few_steps("JSON.MGET", *["numbers"] * 8, "$")) == 8
    assert_error(few_steps("JSON.MGET", *["numbers"] * 9, "$"), "too much work")


def test_only_a_large_regular_expression_costs_more_than_reading(client: EngineClient) -> None:
    client("JSON.SET", "k", "$", json.dumps(["a" * 10_000] * 100))
    assert client("JSON.GET", "k", '$[?(@=~"error.*time(out|d out).*[0-9]+")]') == b"[]"
    assert_error(client("JSON.GET", "k", '$[?(@=~"(.*a){200}b")]'), "too much work")


def test_a_query_can_have_4096_characters(doc: EngineClient) -> None:
    assert doc("JSON.GET", "k", "$.." + "x" * 4093) == b"[]"
    assert_error(doc("JSON.GET", "k", "$.." + "x" * 4094), "4096 characters")


@pytest.mark.parametrize("rows", [10_000, pytest.param(100_000, marks=pytest.mark.slow)])
def test_every_row_of_a_large_document_is_updated(client: EngineClient, rows: int) -> None:
    assert client("JSON.SET", "k", "$", table(rows)) == b"OK"
    assert json.loads(client("JSON.NUMINCRBY", "k", "$.rows[*].x", 1)) == [2] * rows
    assert json.loads(client("JSON.GET", "k", "$..[?(@.id==38)].x")) == [2]
    assert client("JSON.DEL", "k", "$.rows[?(@.id>0)]") == rows - 1


def test_what_was_accepted_replays_without_the_fixed_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    server = SimServer(SimDisk())
    server("JSON.SET", "k", "$", "[0,0,0]")
    assert server("JSON.SET", "k", "$[*]", json.dumps([0.1] * 300), "FPHA", "FP16") == b"OK"
    assert server("JSON.DEL", "k", "$[*][::2]") == 450
    monkeypatch.setattr(budget, "STEPS_MIN", 0)
    assert again(server)("JSON.GET", "k") == server("JSON.GET", "k")


def test_a_regular_expression_does_not_backtrack(client: EngineClient) -> None:
    client("JSON.SET", "k", "$", '["%s!"]' % ("a" * 5000))
    assert client("JSON.GET", "k", '$[?(@=~"^(a+)+$")]') == b"[]"


def random_value(rng: Random, depth: int) -> Any:
    if depth and (form := rng.random()) < 0.8:
        values = [random_value(rng, depth - 1) for _ in range(rng.randrange(4))]
        return values if form < 0.4 else dict(zip(("a", 'b"é', "c"), values, strict=False))
    return rng.choice((None, True, 3, 0.5, "s", "é"))


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(12))
def test_queries_replay_without_the_library(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Writes to nested and repeated matches keep the size exact, and propagate as static paths."""
    rng, server = Random(seed), SimServer(SimDisk())
    paths = "$..* $..a $.* $..[0,-1,0] $..[1:] ..a $.a $.*.* $ $..[?(@.a)]".split()
    writes = (
        'SET {"a":[1]};MERGE {"a":null,"c":{"a":[]}};MERGE null;DEL;CLEAR;TOGGLE;NUMINCRBY 1;'
        'STRAPPEND "é";ARRAPPEND [] 1;ARRINSERT 0 {};ARRPOP 0;ARRPOP;ARRTRIM 1 -2;MSET [[]]'
    ).split(";")
    for key in range(40):
        server("JSON.SET", key, "$", json.dumps(random_value(rng, 4)))
        for name, *rest in map(str.split, rng.sample(writes, 3)):
            server(f"JSON.{name}", key, rng.choice(paths), *rest)
    documents = server.engine.ks.dbs[0].data
    assert all(each.size == text.size_of(each.root) for each in documents.values())
    expected = server("JSON.MGET", *range(40), ".")
    monkeypatch.delattr(pyredis.modules.json, "queries")
    monkeypatch.setattr("pyredis.modules.json.paths.load", mock.Mock(side_effect=ImportError))
    restarted = again(server)
    assert restarted("JSON.MGET", *range(40), ".") == expected
    assert_error(
        restarted("JSON.MGET", *range(40), "$.*"), "pip install python-jsonpath google-re2"
    )


@pytest.mark.parametrize("layout", ['{"%s":1}', '["%s"]'])
def test_an_emoji_makes_each_character_take_four_bytes(client: EngineClient, layout: str) -> None:
    client("JSON.SET", "k", "$", (layout % ("a" * 1000 + "\N{SNAKE}")).encode())
    assert 4004 < client("JSON.DEBUG", "MEMORY", "k") < 4400
