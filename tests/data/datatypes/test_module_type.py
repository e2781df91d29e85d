"""Module types: their RDB encoding, registration, and import on first use."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pyredis.config.config import Config
from pyredis.data.codec import codes
from pyredis.data.codec.encoding import Encoder, Source, Unsupported, encode_length
from pyredis.data.codec.module_data import (
    Field,
    FieldReader,
    encode_fields,
    module_id_of,
    module_name,
    module_version,
    skip_fields,
)
from pyredis.data.datatypes import registry
from pyredis.persistence.rdb import writer
from pyredis.persistence.rdb.format import Key
from pyredis.persistence.rdb.reader import Reader
from pyredis.persistence.rdb.values import decode_value
from tests.data.datatypes import tally
from tests.support import new_client


def encoded(*fields: Field) -> bytes:
    return b"".join(encode_fields(fields, Encoder(False)))


def decoded(name: str, version: int, *fields: Field) -> Any:
    source = Source(encode_length(module_id_of(name, version)) + encoded(*fields))
    return decode_value(codes.MODULE, source, Config())


def rdb_with_a_tally() -> bytes:
    client = new_client()
    client("TALLY.SET", "k", "a", 1, "b", -2)
    return b"".join(writer.write(client.engine.ks.dbs))


def test_a_module_id_holds_name_and_version() -> None:
    module_id = module_id_of("ReJSON-RL", 3)
    assert module_id == 0x45E25238DF912C03
    assert (module_name(module_id), module_version(module_id)) == ("ReJSON-RL", 3)


@pytest.mark.parametrize(("name", "version"), [("short", 0), ("has space", 0), ("ReJSON-RL", 1024)])
def test_an_invalid_name_or_version_is_rejected(name: str, version: int) -> None:
    with pytest.raises(ValueError, match="must"):
        module_id_of(name, version)


def test_fields_are_read_back_or_skipped() -> None:
    data = encoded(2**64 - 1, -(2**63), 0.1, b"17")
    fields = FieldReader(Source(data))
    values = fields.unsigned(), fields.signed(), fields.double(), fields.string()
    assert values == (2**64 - 1, -(2**63), 0.1, b"17")
    fields.finish()
    skip_fields(source := Source(data))
    assert source.pos == len(data)


@pytest.mark.parametrize("fields", [(1, b"a"), (1, b"a", 1.5), (b"a",), (0, b"extra")])
def test_missing_wrong_or_extra_fields_are_corrupt(fields: tuple[Field, ...]) -> None:
    with pytest.raises(ValueError, match="is expected"):
        decoded("Tally-toy", 1, *fields)


def test_earlier_versions_load_but_later_versions_and_unknown_types_do_not() -> None:
    assert decoded("Tally-toy", 0, 1, b"a", 7).counts == {b"a": 7}
    with pytest.raises(Unsupported, match="version 2 of the type Tally-toy"):
        decoded("Tally-toy", 2, 0)
    with pytest.raises(Unsupported, match="Other-toy"):
        decoded("Other-toy", 1, 0)


def test_a_type_cannot_be_registered_twice() -> None:
    with pytest.raises(ValueError, match="already registered"):
        registry.register(tally.TallyType())


def test_a_type_is_imported_when_its_first_value_is_loaded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registry, "BY_CLASS", {})
    monkeypatch.setattr(registry, "BY_MODULE_NAME", {})
    monkeypatch.setattr("tests.data.datatypes.tally", tally)  # restored after the second import
    monkeypatch.delitem(sys.modules, tally.__name__)
    monkeypatch.setitem(registry.MODULE_PATHS, "Tally-toy", tally.__name__)
    assert decoded("Tally-toy", 1, 1, b"a", 7).counts == {b"a": 7}
    assert tally.__name__ in sys.modules


def test_the_tools_get_the_value_of_a_known_module_type() -> None:
    events = Reader(Config(), details=True).feed(rdb_with_a_tally())
    [key] = [event for event in events if isinstance(event, Key)]
    assert key.value.counts == {b"a": 1, b"b": -2}


@pytest.mark.needs("redis-check-rdb")
def test_redis_accepts_the_encoding(tmp_path: Path) -> None:
    path = tmp_path / "dump.rdb"
    path.write_bytes(rdb_with_a_tally())
    result = subprocess.run(["redis-check-rdb", path], capture_output=True, check=True)
    assert b"1 keys read" in result.stdout
