"""Creating, describing and dropping indexes, and the settings of search."""

import pytest

from pyredis.modules.search.schema_syntax import definition_commands, parse_definition
from pyredis.protocol.specs.families import SEARCH
from tests.modules.search.library import (
    SCHEMA,
    as_dict,
    found,
    is_error,
    new_library,
    send,
)
from tests.support import EngineClient

LEFT_OUT = "is not supported by pyredis"
REFUSED = {
    "FT.CREATE books SCHEMA a TEXT": "Index already exists",
    "FT.CREATE new ON SET SCHEMA a TEXT": "Invalid rule type: SET",
    "FT.CREATE new PREFIX 1 a": "No schema found",
    "FT.CREATE new SCORE 2 SCHEMA a TEXT": "Invalid score",
    "FT.CREATE new SCHEMA a TEXT b AS a TAG": "Duplicate field in schema - a",
    "FT.CREATE new SCHEMA a TEXT SORTABLE NOSTEM": "Field `NOSTEM` does not have a type",
    "FT.CREATE new SCHEMA a TAG SEPARATOR ab": "must be a single character",
    "FT.CREATE new SCHEMA a VECTOR FLAT 4 TYPE FLOAT32 DIM 1": "specifying DISTANCE_METRIC",
    "FT.CREATE new SCHEMA a VECTOR FLAT 2 M 16": "Bad arguments for algorithm FLAT: M",
    "FT.CREATE new ON JSON SCHEMA $.[ TEXT": "invalid JSONPath",
    "FT.CREATE new SCHEMA a GEOSHAPE": LEFT_OUT,
    "FT.CREATE new SCHEMA a TEXT PHONETIC dm:en": LEFT_OUT,
    "FT.CREATE new LANGUAGE chinese SCHEMA a TEXT": LEFT_OUT,
    "FT.CREATE new TEMPORARY 5 SCHEMA a TEXT": LEFT_OUT,
    "FT.ALTER books SCHEMA ADD a TEXT year TAG": "Duplicate field in schema - year",
    "FT.DROPINDEX books ALL": "Unknown argument",
    "FT.INFO new": "Unknown index name",
    "FT.TAGVALS books year": "Not a tag field",
    "FT.SEARCH new *": "SEARCH_INDEX_NOT_FOUND Index not found: new",
    "FT.SEARCH books * LIMIT 0 1000001": "LIMIT exceeds maximum of 1000000",
    "FT.SEARCH books * PARAMS 1 a": "PARAM VALUE pairs",
    "FT.SEARCH books * FAST": "Unknown argument `FAST` at position 1",
    "FT.SEARCH books * HIGHLIGHT": LEFT_OUT,
    "FT.SEARCH books * DIALECT 3": LEFT_OUT,
    "FT.SPELLCHECK books rivr": LEFT_OUT,
    "FT.CONFIG SET FAST 1": "Invalid option",
}


@pytest.fixture
def library() -> EngineClient:
    return new_library()


def test_a_refused_request_changes_nothing(library: EngineClient) -> None:
    before = library("FT.INFO", "books")
    for request, error in REFUSED.items():
        assert is_error(send(library, request), error), request
    assert library("FT._LIST") == [b"books"]
    assert library("FT.INFO", "books") == before


def test_a_definition_is_rebuilt_from_its_arguments() -> None:
    options = "PREFIX 2 a b FILTER 1 LANGUAGE german SCORE 0.5 SCORE_FIELD s NOHL STOPWORDS 0"
    tuned = "v VECTOR HNSW 10 TYPE INT8 DIM 3 DISTANCE_METRIC IP M 4 EPSILON 0.5 INDEXMISSING"
    definition = parse_definition(b"books", f"{options} {SCHEMA} {tuned}".encode().split())
    [[_, name, *words]] = definition_commands(definition)
    assert parse_definition(name, words) == definition


@pytest.mark.parametrize(
    ("options", "query", "keys"),
    [
        ("PREFIX 2 a d", "*", "ad"),
        ("STOPWORDS 1 COLD", "the cold", "abc"),
        ("LANGUAGE finnish", "cook", "b"),
        ("NOOFFSETS", '"river cold"', "c"),
        ("NOFIELDS", "@note:cold", "c"),
    ],
)
def test_options_of_an_index_take_effect(options: str, query: str, keys: str) -> None:
    assert found(new_library(options), query) == keys


def test_info_has_the_schema_at_the_positions_that_clients_read(library: EngineClient) -> None:
    title, *_, vector = as_dict(library("FT.INFO", "books"))[b"attributes"]
    assert title == b"identifier title attribute title type TEXT WEIGHT 2 SORTABLE".split()
    assert vector[5:12] == [b"VECTOR", b"algorithm", b"HNSW", b"data_type", b"FLOAT32", b"dim", 2]


@pytest.mark.parametrize("field", ["year", "shop", "vector"])
def test_one_bad_value_removes_the_document(library: EngineClient, field: str) -> None:
    library("HSET", "a", field, "bad")
    assert found(library, "*") == "bcd"
    errors = as_dict(as_dict(library("FT.INFO", "books"))[b"Index Errors"])
    assert errors[b"indexing failures"] == 1
    assert errors[b"last indexing error key"] == b"a"


@pytest.mark.parametrize(
    ("condition", "keys", "failures"),
    [
        ("@year==2000 || @code=='x-1'", "cd", 0),
        ("@year!=2000", "ab", 0),
        ("!(@year==2000)", "abd", 0),
        ("@shop || @code", "abd", 0),
        ("@shop", "ab", 0),
        ("startswith(@code, 'x')", "d", 2),
        ("@title > 1", "", 4),
    ],
)
def test_a_filter_tolerates_missing_fields_and_counts_errors(
    condition: str, keys: str, failures: int
) -> None:
    library = new_library(f'FILTER "{condition}"')
    assert found(library, "*") == keys
    assert as_dict(library("FT.INFO", "books"))[b"hash_indexing_failures"] == failures


def test_a_vector_of_integers_has_no_fractions(library: EngineClient) -> None:
    send(library, "FT.CREATE i ON JSON SCHEMA $ VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2")
    send(library, "JSON.MSET whole $ [1,2] fractions $ [1.5,2.5]")
    assert send(library, "FT.SEARCH i * NOCONTENT") == [1, b"whole"]
    assert as_dict(library("FT.INFO", "i"))[b"hash_indexing_failures"] == 1


def test_an_added_field_covers_existing_documents(library: EngineClient) -> None:
    send(library, "FT.ALTER books SCHEMA ADD year AS label TAG")
    assert library("FT.TAGVALS", "books", "label") == [b"1998", b"2000", b"2015"]


def test_an_alias_can_be_moved_and_removed(library: EngineClient) -> None:
    send(library, "FT.CREATE few PREFIX 1 a SCHEMA title TEXT")
    send(library, "FT.ALIASADD shelf books")
    assert send(library, "FT.SEARCH shelf * LIMIT 0 0") == [4]
    assert is_error(send(library, "FT.ALIASADD shelf few"), "Alias already exists")
    send(library, "FT.ALIASUPDATE shelf few")
    assert send(library, "FT.SEARCH shelf * LIMIT 0 0") == [1]
    assert [send(library, f"FT.ALIASLIST {name}") for name in ("books", "few")] == [[], [b"shelf"]]
    assert is_error(send(library, "FT.ALIASLIST shelf"), "Index not found")
    send(library, "FT.ALIASDEL shelf")
    assert is_error(send(library, "FT.SEARCH shelf *"), "Index not found")


@pytest.mark.parametrize(
    ("dropping", "keys_left"),
    [
        ("FT.DROPINDEX books", 4),
        ("FT.DROPINDEX books ''", 4),
        ("FT.DROPINDEX books DD", 3),
        ("FT.DROP books", 3),
        ("FT.DROP books KEEPDOCS", 4),
    ],
)
def test_documents_are_dropped_on_request(dropping: str, keys_left: int) -> None:
    library = new_library("PREFIX 1 a")
    assert send(library, dropping) == b"OK"
    assert library("FT._LIST") == []
    assert library("DBSIZE") == keys_left


def test_other_databases_have_no_indexes(library: EngineClient) -> None:
    library("SELECT", 1)
    assert is_error(send(library, "FT.CREATE new SCHEMA a TEXT"), "db != 0")
    for request in ("FT.SEARCH books *", "FT.TAGVALS books genre", "FT.DROPINDEX books DD"):
        assert is_error(send(library, request), "only in database 0")


def test_both_commands_for_settings_change_the_default_dialect(library: EngineClient) -> None:
    send(library, "FT.CONFIG SET DEFAULT_DIALECT 2")
    assert send(library, "FT.SEARCH books @year>2000 NOCONTENT") == [1, b"b"]
    send(library, "CONFIG SET search-default-dialect 1")
    assert send(library, "FT.CONFIG GET default_dialect") == [[b"DEFAULT_DIALECT", b"1"]]
    assert is_error(send(library, "FT.SEARCH books @year>2000"), "Syntax error")


def test_the_info_section_counts_indexes(library: EngineClient) -> None:
    assert b"search_number_of_indexes:1\r\n" in library("INFO", "search")
    library("FLUSHALL")
    assert b"search_number_of_indexes:0\r\n" in library("INFO", "search")


def test_the_family_lists_the_categories_of_its_commands(library: EngineClient) -> None:
    listed = SEARCH.categories()
    for name in SEARCH.commands():
        spec = library.engine.table.entries[name].spec
        assert set(spec.categories) == {each for each in listed if name in listed[each]}


@pytest.mark.parametrize(
    "request_text",
    [
        "FT.CREATE new PREFIX 1 {} SCHEMA a TAG",
        "FT.CREATE new STOPWORDS 1 {} SCHEMA a TAG",
    ],
)
def test_arguments_that_are_kept_count_as_memory(library: EngineClient, request_text: str) -> None:
    library(*request_text.format("x" * 1_000_000).split())
    assert library.node.memory.index_bytes > 1_000_000


def test_options_that_name_the_default_are_accepted(library: EngineClient) -> None:
    assert send(library, "FT.SEARCH books * FORMAT STRING") == send(library, "FT.SEARCH books *")
    assert send(library, "FT.AGGREGATE books * WITHOUTCOUNT") == [4, [], [], [], []]
    assert is_error(send(library, "FT.SEARCH books * FORMAT EXPAND"), LEFT_OUT)


def test_the_limit_on_results_can_be_lifted(library: EngineClient) -> None:
    assert is_error(send(library, "FT.SEARCH books * LIMIT 0 2000000"), "LIMIT exceeds")
    assert send(library, "FT.CONFIG SET MAXSEARCHRESULTS -1") == b"OK"
    assert found(library, "*", "LIMIT 0 2000000") == "abcd"
