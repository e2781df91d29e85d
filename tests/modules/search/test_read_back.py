"""Every accepted definition is read back, also if its names are keywords."""

import json
import struct
from collections.abc import Iterator
from random import Random
from typing import Any

import pytest

from tests.modules.copies import Call, copies
from tests.modules.search.library import as_dict

SEQUENCES_PER_SEED = 50
FIELD_OPTIONS = """AS WEIGHT NOSTEM PHONETIC SEPARATOR CASESENSITIVE WITHSUFFIXTRIE INDEXEMPTY
    INDEXMISSING SORTABLE UNF NOINDEX""".split()
OTHER_KEYWORDS = """ON HASH JSON PREFIX FILTER LANGUAGE LANGUAGE_FIELD SCORE SCORE_FIELD
    PAYLOAD_FIELD MAXTEXTFIELDS NOOFFSETS NOHL NOFIELDS NOFREQS STOPWORDS SKIPINITIALSCAN TEMPORARY
    INDEXALL SCHEMA ADD DD TEXT TAG NUMERIC GEO GEOSHAPE VECTOR FLAT HNSW SVS-VAMANA TYPE DIM
    DISTANCE_METRIC INITIAL_CAP BLOCK_SIZE M EF_CONSTRUCTION EF_RUNTIME EPSILON COMPRESSION REDUCE
    GRAPH_MAX_DEGREE CONSTRUCTION_WINDOW_SIZE SEARCH_WINDOW_SIZE TRAINING_THRESHOLD""".split()
NAMES = [*FIELD_OPTIONS * 4, *OTHER_KEYWORDS, "", "1", "a b", "a\0", "é"]
INDEX_OPTIONS = """ON JSON, LANGUAGE german, SCORE 0.3, LANGUAGE_FIELD #, SCORE_FIELD #, NOHL,
    PAYLOAD_FIELD #, STOPWORDS 2 # #, STOPWORDS 0, MAXTEXTFIELDS, NOOFFSETS, NOFIELDS, NOFREQS,
    SKIPINITIALSCAN, FILTER !exists(@weight)""".split(",")
SORTING = ["INDEXMISSING", "SORTABLE", "UNF", "NOINDEX"]
VECTOR = "TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
KINDS = {
    "TEXT": ["WEIGHT 2.5", "NOSTEM", "WITHSUFFIXTRIE", "INDEXEMPTY", *SORTING],
    "TAG": ["SEPARATOR ;", "CASESENSITIVE", "WITHSUFFIXTRIE", "INDEXEMPTY", *SORTING],
    "NUMERIC": SORTING,
    "GEO": SORTING,
    f"VECTOR FLAT 8 {VECTOR} BLOCK_SIZE 1024": ["INDEXMISSING"],
    f"VECTOR HNSW 10 {VECTOR} EPSILON 0.1 M 5": ["INDEXMISSING"],
    f"VECTOR SVS-VAMANA 8 {VECTOR} GRAPH_MAX_DEGREE 9": ["INDEXMISSING"],
}
VALUES = {"TEXT": "Rivers", "TAG": "A;b", "NUMERIC": 5, "GEO": "1,2"}
POINT = struct.pack("<f", 1)
QUERIES = {
    b"TEXT": b"@%b:river",
    b"TAG": b"@%b:{a}",
    b"NUMERIC": b"@%b:[5 5]",
    b"GEO": b"@%b:[1 2 1 km]",
    b"VECTOR": b"*=>[KNN 1 @%b $point]",
}


def some_name(rng: Random) -> str:
    name = rng.choice(NAMES)
    return rng.choice((name, name.lower(), name.title()))


def some_words(rng: Random, options: list[str]) -> list[str]:
    """Return the words of some options, in their order, with a name in place of each ``#``."""
    words = " ".join(option for option in options if rng.random() < 0.25).split()
    return [some_name(rng) if word == "#" else word for word in words]


def sequence(rng: Random, index: str, key: str) -> Iterator[list[Any]]:
    """Yield the requests that define an index and write its document. Some will be refused."""
    kinds_by_path = {}

    def fields() -> Iterator[str]:
        for _ in range(rng.randint(1, 2)):
            path = some_name(rng)
            kind = kinds_by_path[path] = rng.choice([*KINDS, "TEXT", "TAG"])
            yield from [path, *some_words(rng, ["AS #"]), *kind.split()]
            yield from some_words(rng, KINDS[kind])

    options = some_words(rng, INDEX_OPTIONS)
    yield [
        "FT.CREATE",
        index,
        *options,
        "PREFIX",
        2,
        key,
        some_name(rng) or "a",
        "SCHEMA",
        *fields(),
    ]
    for _ in range(rng.randint(1, 3)):
        yield ["FT.ALTER", index, "SCHEMA", "ADD", *fields()]
    yield [rng.choice(("FT.ALIASADD", "FT.ALIASUPDATE")), some_name(rng), index]
    yield ["FT.ALIASDEL", some_name(rng)]
    pairs = [
        each for path, kind in kinds_by_path.items() for each in (path, VALUES.get(kind, POINT))
    ]
    yield ["HSET", f"{key}hash", *pairs]
    document = {path: VALUES.get(kind, [1]) for path, kind in kinds_by_path.items()}
    yield ["JSON.SET", f"{key}json", "$", json.dumps(document)]


def answers(call: Call, aliases: list[str]) -> Iterator[Any]:
    for index in call("FT._LIST"):
        info = as_dict(call("FT.INFO", index))
        yield info
        for _, _, _, name, _, kind, *_ in info[b"attributes"]:
            options = ["WITHSCORES", "DIALECT", 2, "PARAMS", 2, "point", POINT]
            yield call("FT.SEARCH", index, QUERIES[kind] % name, *options)
    for alias in aliases:
        yield call("FT.SEARCH", alias, "*", "NOCONTENT")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(40))
def test_definitions_and_answers_are_the_same_in_every_copy(seed: int) -> None:
    rng = Random(seed)
    requests: list[list[Any]] = []
    for number, index in enumerate(rng.sample(sorted(set(NAMES)), SEQUENCES_PER_SEED)):
        requests += sequence(rng, index, key=f":{number}:")
    aliases = [request[1] for request in requests if request[0].startswith("FT.ALIAS")]
    found = {name: list(answers(call, aliases)) for name, call in copies(requests)}
    hits = [reply for reply in found["original"] if isinstance(reply, list) and reply[0]]
    assert len(hits) > SEQUENCES_PER_SEED
    for name, replies in found.items():
        assert replies == found["original"], name
