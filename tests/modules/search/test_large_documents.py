"""A large document is indexed and removed in pieces, and no query sees a part of it."""

import json
import weakref
from random import Random
from typing import Any

import pytest

from pyredis.modules.search.analysis import words_of
from pyredis.modules.search.indexes.text import TextIndex
from pyredis.modules.search.schema_syntax import parse_definition
from pyredis.server.inmemory.disk import SimDisk
from tests.modules.search.library import as_dict, send
from tests.support import EngineClient, new_client
from tests.support.clocks import TickingClock
from tests.support.simserver import SimServer

CREATE = (
    "FT.CREATE items ON JSON SCHEMA $.text AS text TEXT $.tags AS tags TAG SEPARATOR , "
    "$.numbers AS numbers NUMERIC $.places AS places GEO "
    "$.vectors[*] AS vectors VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
)
LARGE = 3000


def document(size: int) -> dict[str, Any]:
    return {
        "text": " ".join(f"w{n}" for n in range(size)),
        "tags": ",".join(f"t{n}" for n in range(size)),
        "numbers": list(range(size)),
        "places": [f"{n / 100},0" for n in range(size)],
        "vectors": [[n] for n in range(size)],
    }


@pytest.fixture
def client() -> EngineClient:
    """A client of a server on which about ten values or groups of words take a time slice."""
    client = SimServer(SimDisk(), TickingClock(1000), appendonly="no").client
    assert send(client, CREATE) == b"OK"
    return client


def finish_work(client: EngineClient) -> None:
    while client.engine.deadline_ms() is not None:
        client.tick()


def sizes(client: EngineClient) -> list[Any]:
    info = as_dict(client("FT.INFO", "items"))
    return [
        info[b"num_docs"],
        info[b"num_terms"],
        info[b"num_records"],
        client.node.memory.index_bytes,
    ]


@pytest.mark.parametrize("field", document(0))
def test_a_query_waits_for_a_large_document(client: EngineClient, field: str) -> None:
    assert client("JSON.SET", "large", "$", json.dumps({field: document(LARGE)[field]})) == b"OK"
    assert as_dict(client("FT.INFO", "items"))[b"indexing"] == 1
    client.send("FT.SEARCH", "items", "*", "NOCONTENT")
    assert client.replies() == []
    finish_work(client)
    assert client.replies() == [[1, b"large"]]


@pytest.mark.parametrize("maxmemory", ["0", "1gb"])
def test_a_large_document_is_removed_in_the_background(
    client: EngineClient, maxmemory: str
) -> None:
    client("CONFIG", "SET", "maxmemory", maxmemory)
    empty_bytes = client.node.memory.index_bytes
    client("JSON.SET", "large", "$", json.dumps(document(LARGE)))
    finish_work(client)
    client("DEL", "large")
    assert client.node.memory.index_bytes > empty_bytes
    finish_work(client)
    assert client.node.memory.index_bytes == empty_bytes


@pytest.mark.parametrize("maxmemory", ["0", "1gb"])
def test_writes_during_pauses_leave_the_same_index_as_without_any(
    client: EngineClient, maxmemory: str
) -> None:
    client("CONFIG", "SET", "maxmemory", maxmemory)
    rng = Random(1)
    unhurried = new_client()  # Its clock stands still, so it finishes each document at once.
    send(unhurried, CREATE)
    for _ in range(30):
        for _ in range(6):
            key, other = rng.sample("abc", 2)
            replace = ["JSON.SET", key, "$", json.dumps(document(rng.randrange(20)))]
            shorten = ["JSON.ARRPOP", key, "$.numbers"]
            request = rng.choice([replace, replace, shorten, ["DEL", key], ["RENAME", key, other]])
            assert client(*request) == unhurried(*request)
        finish_work(client)
        assert sizes(client) == sizes(unhurried)


@pytest.mark.parametrize("part", ["\n ", "\n", "\\.", "\\", ",", "a", "the "])
def test_the_analysis_of_any_long_text_can_pause(part: str) -> None:
    assert len(list(words_of(part * 50_000))) > 10


@pytest.mark.parametrize("text", ["", " ,"])
def test_the_analysis_of_many_texts_without_words_can_pause(text: str) -> None:
    index = TextIndex(parse_definition(b"items", b"SCHEMA text TEXT".split()))
    assert len(list(index.add(1, {b"text": [text] * LARGE}, "english"))) >= LARGE


def test_a_change_of_an_unindexed_field_indexes_nothing(client: EngineClient) -> None:
    for key in ("first", "second"):
        client("JSON.SET", key, "$", json.dumps({"text": document(LARGE)["text"]}))
        finish_work(client)
    client("JSON.SET", "first", "$.views", 1)
    assert as_dict(client("FT.INFO", "items"))[b"indexing"] == 0
    assert client("FT.SEARCH", "items", "w1", "NOCONTENT") == [2, b"second", b"first"]


def test_writes_of_single_fields_leave_the_same_index_as_in_transactions() -> None:
    rng = Random(1)
    direct, transacting = clients = new_client(), new_client()
    for each in clients:
        send(each, "FT.CREATE items SCORE_FIELD score SCHEMA a TEXT b TEXT WEIGHT 2 n NUMERIC")
    for _ in range(400):
        key, field = rng.choice("xyz"), rng.choice(["a", "b", "n", "score", "views", "views"])
        text = rng.choice(["1", "0.5", "red runs", "red running red"])
        requests = [["HSET", key, field, text], ["HINCRBY", key, field, 1]] * 4
        request = rng.choice([*requests, ["DEL", key], ["HEXPIRE", key, 9, "FIELDS", 1, field]])
        direct(*request)
        for command in (["MULTI"], request, ["EXEC"]):
            transacting(*command)
        for query in ("*", "run | 1"):
            search = ["FT.SEARCH", "items", query, "WITHSCORES"]
            assert direct(*search) == transacting(*search)
        assert sizes(direct) == sizes(transacting)


def test_a_word_with_invalid_utf8_has_a_stem() -> None:
    client = new_client()
    send(client, "FT.CREATE items SCHEMA text TEXT")
    client("HSET", "key", "text", b"caf\xe9teria\xffs walk\xe9aring")
    assert client("FT.SEARCH", "items", b"walk\xe9ar", "NOCONTENT") == [1, b"key"]
    client("HSET", "private", "text", "walk\U0010fee9aring")  # what stands for that byte
    assert client("FT.SEARCH", "items", b"walk\xe9ar", "NOCONTENT") == [1, b"key"]


def test_a_large_document_is_evicted_in_the_background(client: EngineClient) -> None:
    empty_bytes = client.node.memory.index_bytes
    client("JSON.SET", "large", "$", json.dumps(document(LARGE)))
    finish_work(client)
    client("CONFIG", "SET", "maxmemory", 100_000, "maxmemory-policy", "allkeys-random")
    finish_work(client)
    assert client.node.memory.index_bytes == empty_bytes


def test_an_index_that_is_dropped_during_a_pause_is_freed(client: EngineClient) -> None:
    client("JSON.SET", "large", "$", json.dumps(document(LARGE)))
    index = weakref.ref(client.node.search.catalog().find(b"items"))
    client("FT.DROPINDEX", "items")
    assert index() is None
    assert client.node.memory.index_bytes == 0
