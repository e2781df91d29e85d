"""What FT.SEARCH finds, how it ranks and returns it, and which requests it refuses."""

import math

import pytest

from pyredis.modules.search.query.parser import QUERY_BYTES_MAX, TOKENS_MAX
from pyredis.modules.search.query.planner import DEPTH_MAX
from pyredis.modules.search.query.scoring import SCORERS
from tests.modules.search.library import (
    as_dict,
    found,
    is_error,
    new_library,
    ranked,
    search,
    send,
)
from tests.support import EngineClient, new_client

HITS = {
    "*": "abcd",
    "RIVERS": "abc",
    "über": "d",
    "@note:map": "",
    "river,north": "abc",
    "sea | maps cold": "b",
    "the": "",
    "cold -the": "c",
    "cold ~sea": "c",
    '"cold river"': "c",
    '"river cold"': "",
    "'cold river'": "c",
    '"rivers north"': "a",
    '@note:""': "c",
    "@title:$word": "ac",
    "@title|note:north": "abc",
    "co*": "bcd",
    "c*": "",
    "*ing": "d",
    "*ive*": "abc",
    "w'c??d'": "c",
    "w'*o*k*g'": "d",
    "%colt%": "c",
    "%%colt%%": "bc",
    "(north river)=>{$slop: 1; $inorder: true}": "c",
    "@genre:{old world | FOOD}": "abc",
    "@genre:{old}": "",
    "@genre:{tra*}": "ac",
    r"@code:{X\-1}": "b",
    '@code:{"x-1"}': "d",
    "@year:[1998 2000]": "ac",
    "@year:[(1998 (2015]": "c",
    "@year:[-$year +inf]": "abc",
    "@year:[2000 1998]": "",
    "@year>$year": "b",
    "@year<=2e3": "ac",
    "@year!=2000": "abd",
    "ismissing(@year)": "d",
    "@shop:[13 52 100 km]": "a",
    "@shop:[13 52 1000 mi]": "ab",
    "@shop:[-170 -80 inf m]": "ab",
    "*=>[KNN 2 @vector $vector]": "cd",
    "@title:riv*=>[KNN 2 @vector $vector EF_RUNTIME 5]": "bc",
    "(the)=>[KNN 1 @vector $vector]": "c",
    "@vector:[VECTOR_RANGE 0.5625 $vector] | maps": "acd",
}
ERRORS = {
    "river)": "Syntax error at offset 5 near river",
    "@genre:{a-b}": "Syntax error",
    "@year:[a 1]": "Syntax error",
    "it's river's": "Syntax error",
    "%%%%river%%%%": "Syntax error",
    "river @author:x": "Unknown field at offset 6 near author",
    "@year:{1}": "Expected a TAG field",
    "$other": "No such parameter `other`",
    '@title:""': "Use `INDEXEMPTY`",
    "ismissing(@title)": "requires field 'title' to be defined with 'INDEXMISSING'",
    "@shop:[1 99 1 m]": "Invalid GeoFilter lat/lon",
    "river=>{$weight: x}": "Invalid value (x) for `weight`",
    "river=>{$height: 1}": "Invalid attribute height",
    "*=>[KNN 1 @vector $word]": "blob size (5) does not match index's expected size (8)",
    "*=>[KNN 1 @vector $vector AS year]": "Property `year` already exists in schema",
    "*=>[KNN 1 @vector $vector EPSILON 1]": "Invalid option",
    "@vector:[VECTOR_RANGE -1 $vector]": "negative radius (-1)",
}


@pytest.fixture(scope="module")
def library() -> EngineClient:
    return new_library()


def test_each_kind_of_query_finds_its_documents(library: EngineClient) -> None:
    assert {query: found(library, query) for query in HITS} == HITS


@pytest.mark.parametrize("query", ERRORS)
def test_an_invalid_query_is_refused(library: EngineClient, query: str) -> None:
    assert is_error(search(library, query), ERRORS[query])


@pytest.mark.parametrize(
    ("query", "in_first", "in_second"),
    [
        ("-cold north", "abd", "ab"),
        ("@title:cook sea", "", "b"),
        ("(cold) (north) | (sea)", "c", "bc"),
        ("cold north | sea", "bc", "bc"),
    ],
)
def test_precedence_depends_on_the_dialect(
    library: EngineClient, query: str, in_first: str, in_second: str
) -> None:
    assert found(library, query, "DIALECT 1") == in_first
    assert found(library, query, "DIALECT 2") == in_second


@pytest.mark.parametrize(
    ("query", "options", "keys"),
    [
        ("river", "VERBATIM", "bc"),
        ("cooks", "LANGUAGE finnish", ""),
        ("the river", "NOSTOPWORDS", ""),
        ("north", "INFIELDS 1 note", "b"),
        ("river", "INKEYS 3 a d x", "a"),
        ("river north", "SLOP 0", "a"),
        ("river north", "INORDER", "ab"),
        ("river", "FILTER year (1998 2000", "c"),
        ("river", "GEOFILTER shop 2 49 50 km", "b"),
        ("@author:river", "DIALECT 1", ""),
    ],
)
def test_options_narrow_a_query(library: EngineClient, query: str, options: str, keys: str) -> None:
    assert found(library, query, options) == keys


@pytest.mark.parametrize(
    ("options", "keys"),
    [
        ("SORTBY year", "acbd"),
        ("SORTBY year DESC", "bcad"),
        ("SORTBY title LIMIT 1 2", "ab"),
        ("SORTBY genre", "abcd"),
        ("SORTBY distance", "cdba"),
        ("", "abcd"),
    ],
)
def test_hits_are_sorted(library: EngineClient, options: str, keys: str) -> None:
    assert ranked(library, "*=>[KNN 9 @vector $vector AS distance]", options) == keys


def test_bm25_follows_its_formula(library: EngineClient) -> None:
    frequency = 2  # the weight of the title
    relative_length = 7 / ((5 + 6 + 7 + 4) / 4)
    idf = math.log(1 + (4 - 1 + 0.5) / (1 + 0.5))
    expected = idf * frequency * 2.2 / (frequency + 1.2 * (0.25 + 0.75 * relative_length))
    _, _, score = search(library, "cold", "WITHSCORES NOCONTENT")
    assert float(score) == pytest.approx(expected)


def test_optional_words_and_weights_change_the_ranking(library: EngineClient) -> None:
    assert ranked(library, "north") == "acb"
    assert ranked(library, "north ~sea") == "bac"
    assert ranked(library, "north ~sea ~maps=>{$weight: 5}") == "abc"


@pytest.mark.parametrize(
    ("scorer", "expected"),
    [("TFIDF", 1.5), ("TFIDF.DOCNORM", 3 / 7), ("DISMAX", 4), ("DOCSCORE", 0.5), ("HAMMING", 0.5)],
)
def test_other_scorers(scorer: str, expected: float) -> None:
    library = new_library("SCORE 0.5 PAYLOAD_FIELD year")
    options = f"WITHSCORES NOCONTENT PAYLOAD 2001 SCORER {scorer}"
    _, _, score = search(library, "north cold", options)
    assert float(score) == pytest.approx(expected)


def test_each_scorer_can_be_the_default() -> None:
    library = new_library()
    for scorer in SCORERS:
        assert library("CONFIG", "SET", "search-default-scorer", scorer) == b"OK"
        named = search(library, "north", f"WITHSCORES SCORER {scorer}")
        assert search(library, "north", "WITHSCORES") == named


def test_return_selects_and_renames(library: EngineClient) -> None:
    query = "*=>[KNN 1 @vector $vector]"
    reply = search(library, query, "RETURN 5 year AS y shop __vector_score")
    assert reply == [1, b"c", [b"__vector_score", b"0.0625", b"y", b"2000"]]
    assert search(library, query, "RETURN 0") == [1, b"c"]
    assert search(library, "*", "LIMIT 0 0") == [4]


def test_a_whole_document_is_returned_as_it_was_written(library: EngineClient) -> None:
    _, key, sort_key, fields = search(library, "über", "SORTBY title WITHSORTKEYS")
    assert sort_key.decode() == "$über cooking"
    assert as_dict(fields) == as_dict(library("HGETALL", key))


def test_arrays_in_json_have_several_values() -> None:
    client = new_client()
    schema = "$.lines AS line TEXT $.tags[*] AS tag TAG $.sizes AS size NUMERIC"
    send(client, f"FT.CREATE books ON JSON SCHEMA {schema}")
    text = b'{"lines":["red fish","blue"],"tags":["x,y",true],"sizes":[1,5]}'
    client("JSON.SET", "a", "$", text)
    client("JSON.SET", "b", "$", '{"sizes":"1"}')
    assert search(client, "*") == [1, b"a", [b"$", text]]
    assert search(client, "*", "RETURN 2 tag $.sizes")[2] == [b"tag", b"x,y", b"$.sizes", b"[1,5]"]
    assert found(client, r"fish blue @tag:{x\,y} @tag:{true} @size:[5]") == "a"
    assert found(client, '"fish blue" | @tag:{x} | @size:[2 4]') == ""


def test_resp3_has_maps_and_warnings() -> None:
    library = new_library()
    library("HELLO", 3)
    library("FT.CONFIG", "SET", "MAXEXPANSIONS", 1)
    _, entries = search(library, "co*", "RETURN 1 year")
    reply = dict(entries)
    assert reply[b"total_results"] == 1
    assert reply[b"warning"] == [b"Max prefix expansions limit was reached"]
    [(_, hit)] = reply[b"results"]
    assert list(dict(hit)) == [b"id", b"extra_attributes", b"values"]


def test_the_depth_of_a_query_is_limited(library: EngineClient) -> None:
    def nested(levels: int) -> str:
        return "(cold " * (levels - 1) + "cold" + ")" * (levels - 1)

    assert found(library, nested(DEPTH_MAX), "SCORER TFIDF") == "c"
    assert is_error(search(library, nested(DEPTH_MAX + 1)), "levels")


@pytest.mark.slow
def test_the_size_of_a_query_is_limited(library: EngineClient) -> None:
    assert found(library, "the " * TOKENS_MAX) == ""
    assert is_error(search(library, "the " * (TOKENS_MAX + 1)), "tokens")
    assert found(library, "x" * QUERY_BYTES_MAX) == ""
    assert is_error(search(library, "x" * (QUERY_BYTES_MAX + 1)), "bytes")


def test_a_phrase_in_dialect_1_can_have_stop_words_after_two_others(library: EngineClient) -> None:
    assert found(library, '"north cold of the river"', "DIALECT 1") == "c"
    assert found(library, '"north cold of the river"', "DIALECT 2") == ""
    assert search(library, '"The river"', "DIALECT 1") == b"Syntax error at offset 1 near The"
    assert search(library, '"north by cold"', "DIALECT 1") == b"Syntax error at offset 7 near by"


@pytest.mark.parametrize("option", ["LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"])
def test_a_field_that_is_an_option_of_its_document_is_hidden(option: str) -> None:
    client = new_client()
    send(client, f"FT.CREATE books {option} option SCHEMA title TEXT")
    send(client, "HSET a title river option 1")
    assert search(client, "*") == [1, b"a", [b"title", b"river"]]
    assert send(client, "FT.AGGREGATE books * LOAD *") == [1, [b"title", b"river"]]
    assert send(client, "FT.GET books a") == [b"title", b"river"]
