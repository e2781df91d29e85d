"""``pyredis rdb`` lists the keys of a file, as text or as JSON."""

import base64
import json
from collections import Counter
from itertools import product
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pyredis.data.codec import codes, listpack
from pyredis.data.codec.encoding import encode_length
from pyredis.persistence.rdb.format import RdbError
from pyredis.persistence.rdb.writer import write
from pyredis.tools.cli import main
from pyredis.tools.files.rdb_view import json_line, loaded_names, plain_text, read_keys, text_line
from tests.support import new_client
from tests.tools.samples import SMALL

LATE_MS = 9_000_000_000_000


@pytest.fixture
def dump(tmp_path: Path) -> Path:
    """A file with a key of each type, some in another database and some with binary content."""
    client = new_client()
    client("SET", "user:1", "Ada", "PXAT", LATE_MS)
    client("SET", "user:2", b"\xff\x00text")
    client("SET", "count", 12)
    client("RPUSH", b"odd\nname", "a", "b")
    client("SELECT", 2)
    client("HSET", "h", "f", "v", "g", "w")
    client("HPEXPIREAT", "h", LATE_MS, "FIELDS", 1, "g")
    client("SADD", "s", "x")
    client("ZADD", "z", 1.5, "a", "inf", "b")
    client("XADD", "x", "1-1", "f", "v")
    client("XGROUP", "CREATE", "x", "g", "0")
    client("XREADGROUP", "GROUP", "g", "c", "STREAMS", "x", ">")
    path = tmp_path / "dump.rdb"
    path.write_bytes(b"".join(write(client.engine.ks.dbs)))
    return path


@pytest.mark.slow
def test_the_check_of_a_backup_accepts_nothing_that_the_listing_rejects(dump: Path) -> None:
    client = new_client()
    for request in (
        "SADD i 1 2 3",
        "SADD s a b",
        "HSET h a 1 b 2",
        "ZADD z 1 a 2 b",
        "RPUSH l 1 a",
    ):
        client(*request.split())
    accepted = 0
    for whole in (dump.read_bytes(), b"".join(write(client.engine.ks.dbs))):
        for at, change in product(range(9, len(whole) - 8), (1, 3, 128)):
            data = bytearray(whole[:-8] + bytes(8))  # a checksum of 0 is not verified
            data[at] ^= change
            dump.write_bytes(data)
            try:
                names = list(loaded_names(str(dump)))
            except RdbError:
                continue
            assert names == [key.name for _, key in read_keys(str(dump))]
            accepted += 1
    assert accepted > 100


def listed(path: Path, *, packs: bool) -> list[tuple[str, str]] | str:
    try:
        keys = list(read_keys(str(path), packs=packs))
    except RdbError as error:
        return str(error)
    return [(text_line(db, key, 0), json_line(db, key, plain_text)) for db, key in keys]


def test_a_validated_listpack_gives_what_the_decoder_gives(tmp_path: Path) -> None:
    """The last five entries are the names a and 1 with other encodings or back lengths."""
    entries = [*map(listpack.encode_entry, (b"a", b"b", b"c", b"1.5", b"x" * 70, 1, 2, 5000))]
    entries += [b"\x81a\x07", b"\xe0\x01a\x03", b"\x811\x02", b"\xc0\x01\x02", b"\x01\x05"]
    kinds = [codes.SET_LISTPACK, codes.HASH_LISTPACK, codes.ZSET_LISTPACK, codes.LIST_OF_NODES]
    rng, path, outcomes = Random(1), tmp_path / "dump.rdb", Counter()
    for _ in range(600):
        kind, block = rng.choice(kinds), listpack.pack(rng.choices(entries, k=rng.randint(0, 4)))
        nodes = b"\1\2" if kind == codes.LIST_OF_NODES else b""
        value = nodes + encode_length(len(block)) + block
        path.write_bytes(b"REDIS0011%c\1k%b\xff" % (kind, value) + bytes(8))
        expected = listed(path, packs=False)
        assert listed(path, packs=True) == expected
        outcomes[type(expected)] += 1
        if isinstance(expected, str):
            with pytest.raises(RdbError):
                list(loaded_names(str(path)))
    assert min(outcomes[str], outcomes[list]) > 100


def view(capsys: pytest.CaptureFixture[str], *arguments: object) -> str:
    assert main(["rdb", *map(str, arguments)]) == 0
    return capsys.readouterr().out


def records(capsys: pytest.CaptureFixture[str], *arguments: object) -> dict[str, Any]:
    lines = view(capsys, "--json", *arguments).splitlines()
    return {record["key"]: record for record in map(json.loads, lines)}


def test_json_output_holds_every_type(dump: Path, capsys: pytest.CaptureFixture[str]) -> None:
    found = records(capsys, dump)
    assert found["user:1"] == {
        "db": 0, "key": "user:1", "type": "string", "expires_at_ms": LATE_MS, "value": "Ada",
    }  # fmt: skip
    text = found["user:2"]["value"]
    assert text.encode("utf-8", "surrogateescape") == b"\xff\x00text"
    assert found["count"]["value"] == "12"
    assert found["odd\nname"]["value"] == ["a", "b"]
    assert found["h"]["value"] == {"f": "v", "g": "w"}
    assert found["h"]["field_expires_at_ms"] == {"g": LATE_MS}
    assert found["s"]["db"] == 2
    assert found["s"]["value"] == ["x"]
    assert found["z"]["value"] == [["a", 1.5], ["b", "inf"]]
    stream = found["x"]["value"]
    assert stream["entries"] == [["1-1", [["f", "v"]]]]
    assert stream["groups"][0]["pending"][0][:2] == ["1-1", "c"]


def test_json_output_can_use_base64(dump: Path, capsys: pytest.CaptureFixture[str]) -> None:
    found = records(capsys, dump, "--base64")
    value = found[base64.b64encode(b"user:2").decode()]["value"]
    assert base64.b64decode(value) == b"\xff\x00text"


def test_key_listing_shows_names_and_sizes(dump: Path, capsys: pytest.CaptureFixture[str]) -> None:
    rows = [line.split("\t") for line in view(capsys, dump).splitlines()]
    names = [row[5] for row in rows]
    assert names == ["user:1", "user:2", "count", '"odd\\nname"', "h", "s", "z", "x"]
    assert rows[1][:3] == ["0", "string", "6"]
    assert rows[1][4] == "-1"
    assert int(rows[0][4]) > 0
    assert sum(int(row[3]) for row in rows) < dump.stat().st_size


@pytest.mark.parametrize(
    ("options", "names"),
    [
        (["--match", "user:*"], ["user:1", "user:2"]),
        (["--db", "2", "--type", "zset", "--type", "set"], ["s", "z"]),
        (["--db", "7"], []),
    ],
)
def test_filters_select_keys(
    options: list[str], names: list[str], dump: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert [line.split("\t")[5] for line in view(capsys, dump, *options).splitlines()] == names


def test_module_values_and_damage_are_reported(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "dump.rdb"
    path.write_bytes(SMALL)
    found = records(capsys, path)
    assert found["m"]["type"] == "module"
    assert found["m"]["value"] is None
    assert len(found["m"]["module"]) == 9
    path.write_bytes(SMALL[:-20])
    assert main(["rdb", str(path)]) == 1
    captured = capsys.readouterr()
    assert captured.out.startswith("0\tstring"), "the intact keys are printed first"
    assert "unexpected end of data" in captured.err
