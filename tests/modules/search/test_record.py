"""The definitions of indexes in RDB files."""

import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyredis.base.interfaces.system import ManualClock
from pyredis.config.config import Config
from pyredis.data.codec.encoding import Encoder
from pyredis.data.codec.module_data import module_id_of
from pyredis.modules.search import record
from pyredis.modules.search.schema_syntax import parse_definition
from pyredis.persistence.rdb.format import ModuleAux, RdbError
from pyredis.persistence.rdb.reader import Reader
from pyredis.persistence.rdb.writer import Options, write
from pyredis.raft.server import bootstrap
from pyredis.server.inmemory.disk import SimDisk
from tests.support import new_client
from tests.support.simserver import SimServer

VECTOR = "TYPE FLOAT16 DIM 3 DISTANCE_METRIC IP"
DEFINITIONS = [
    "PREFIX 2 a b FILTER @n>1 STOPWORDS 2 of 12 SCHEMA n NUMERIC SORTABLE UNF p GEO INDEXMISSING",
    "LANGUAGE yiddish LANGUAGE_FIELD l SCORE 0.3 SCORE_FIELD s PAYLOAD_FIELD p SCHEMA t TEXT",
    "NOOFFSETS NOHL NOFREQS SKIPINITIALSCAN STOPWORDS 0 SCHEMA t TEXT SORTABLE NOINDEX u TEXT",
    "MAXTEXTFIELDS SCHEMA t AS title TEXT WEIGHT 0.1 NOSTEM WITHSUFFIXTRIE INDEXEMPTY",
    "NOFIELDS SCHEMA a TAG SEPARATOR ; CASESENSITIVE b TAG SORTABLE",
    f"ON JSON SCHEMA $.a TAG $.v[*] AS v VECTOR FLAT 8 {VECTOR} BLOCK_SIZE 9",
    f"SCHEMA v VECTOR HNSW 10 {VECTOR} M 5 EF_RUNTIME 7 INDEXMISSING",
    f"SCHEMA v VECTOR HNSW 8 {VECTOR} EPSILON 0.5 w VECTOR SVS-VAMANA 8 {VECTOR} COMPRESSION LVQ8",
]


def record_of(*texts: str) -> record.Record:
    """Return the indexes "0", "1" and so on, with an alias for the first."""
    definitions = [
        parse_definition(b"%d" % number, text.encode().split()) for number, text in enumerate(texts)
    ]
    return record.Record(definitions, {b"alias": b"0"})


def file_of(saved: record.Record) -> bytes:
    return b"".join(write([], options=Options(compresses=False, checksum=False), indexes=saved))


def disk_with(file: bytes) -> SimDisk:
    disk = SimDisk()
    disk.create("dump.rdb").write(file)
    return disk


def server_with(file: bytes) -> SimServer:
    return SimServer(disk_with(file), appendonly="no")


def test_every_option_survives_a_file() -> None:
    saved = record_of(*DEFINITIONS)
    loaded = server_with(file_of(saved)).node.search.saved()
    assert loaded == (tuple(saved.definitions), saved.aliases)


def test_a_file_of_redis_is_read_and_written_alike(samples: Path) -> None:
    path = samples / "search" / "indexes.rdb"
    server = server_with(path.read_bytes())
    assert server("FT.SEARCH", "library", "river", "NOCONTENT") == [1, b"book:1"]
    assert server("FT.SEARCH", "notes", "paper", "NOCONTENT") == [1, b"note:1"]
    saved = server.node.search.saved()
    assert saved is not None
    assert b"".join(saved.encode(Encoder(compresses=False))) in path.read_bytes()


def test_an_unknown_encoding_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(record, "INDEXES_MODULE_ID", module_id_of("ft_index0", 99))
    server = server_with(file_of(record_of("SCHEMA t TEXT")))
    assert server("FT._LIST") == []
    assert "index definitions (ft_index0, encoding 99)" in "".join(server.log)
    assert "FT.CREATE again" in "".join(server.log)


def test_an_index_with_an_unsupported_option_is_skipped_alone() -> None:
    file = file_of(record_of("SCHEMA t TEXT NOSTEM", "SCHEMA n NUMERIC"))
    text_unstemmed, text_phonetic = b"t\0\2\0\2\1\2\2", b"t\0\2\0\2\1\2\x08"
    server = server_with(file.replace(text_unstemmed, text_phonetic))
    assert server("FT._LIST") == [b"1"]
    assert "the index '0' (ERR PHONETIC" in "".join(server.log)


def damaged_records(count: int) -> Iterator[bytes]:
    """Yield the fields of records with a wrong byte that the reader of files lets pass."""
    rng = random.Random(1)
    files = [file_of(record_of(text)) for text in DEFINITIONS]
    for _ in range(count):
        file = bytearray(rng.choice(files))
        file[rng.randrange(len(file))] = rng.choice((0, 1, 2, 5, 63, 255))
        try:
            events: list[Any] = list(Reader(Config()).feed(bytes(file)))
        except RdbError:
            continue
        yield from (event.fields for event in events if isinstance(event, ModuleAux))


@pytest.mark.slow
def test_what_is_loaded_from_a_damaged_record_can_be_saved_again() -> None:
    client = new_client()
    for fields in damaged_records(1000):
        loaded = record.decode(fields, aux={}, skipped=set())
        client.node.search.restore(loaded)
        assert client("HINCRBY", "a", "n", 1) > 0
        assert file_of(loaded)
        client("FLUSHALL")


def test_a_raft_group_that_is_created_from_a_file_has_its_indexes() -> None:
    file = server_with(file_of(record_of("SCHEMA t TEXT"))).node.saver.place().open()
    snapshot = b"".join(bootstrap.load_rdb(file, Config(), ManualClock()).chunks())
    assert server_with(snapshot)("FT.SEARCH", "alias", "*") == [0]


def test_a_cluster_node_has_no_index() -> None:
    disk = disk_with(file_of(record_of("SCHEMA t TEXT")))
    server = SimServer(disk, appendonly="no", cluster_enabled="yes")
    assert server.node.search.saved() is None
    assert "Skipped the search indexes" in "".join(server.log)
    assert b"cluster mode" in server(*"FT.CREATE items SCHEMA t TEXT".split())
