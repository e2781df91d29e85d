"""Inspecting RDB files: as a key list, as JSON, by memory usage, and as commands."""

from __future__ import annotations

import base64
import json
import random
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from pyredis.persistence.aof.syntax import AofReader
from pyredis.persistence.rdb.format import Key
from pyredis.persistence.rdb.writer import write
from pyredis.tools.cli import main
from pyredis.tools.files.rdb_commands import Salvage
from tests.support import EngineClient, ReplyError, new_client
from tests.tools.test_check_rdb import SMALL, sealed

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


def test_memory_report_summarizes_keys(dump: Path, capsys: pytest.CaptureFixture[str]) -> None:
    out = view(capsys, "--memory", "--top", 2, dump)
    assert out.startswith("8 keys, about ")
    assert "user:" in out
    assert "... and" not in out
    assert len(out[out.index("largest keys") :].splitlines()) == 4
    assert "0 keys" in view(capsys, "--memory", "--db", 9, dump)


def test_memory_report_can_be_csv(dump: Path, capsys: pytest.CaptureFixture[str]) -> None:
    head, *rows = view(capsys, "--memory", "--csv", dump).splitlines()
    assert head.startswith("database,type,key,size_in_bytes,encoding,")
    cells = {row.split(",")[2]: row.split(",") for row in rows}
    assert cells["user:1"][4:] == ["embstr", "3", "3", str(LATE_MS)]
    assert cells["count"][4] == "int"
    assert cells["h"][4:7] == ["listpackex", "2", "1"]
    assert all(int(row[3]) > 0 for row in cells.values())


def test_prefixes_can_have_several_parts(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    client = new_client()
    for name in ("a/b/1", "a/b/2", "a/c/1", "d/1", "e"):
        client("SET", name, "v")
    path = tmp_path / "dump.rdb"
    path.write_bytes(b"".join(write(client.engine.ks.dbs)))
    out = view(capsys, "--memory", "--separator", "/", "--depth", 2, path)
    rows = out[out.index("prefix") : out.index("largest")].splitlines()[1:]
    counts = {row.split()[0]: row.split()[1] for row in rows if row}
    assert counts == {"a/b/": "2", "a/c/": "1", "d/": "1", "(none)": "1"}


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


# Commands


def again(data: bytes) -> EngineClient:
    """Return a server that has executed these commands."""
    client = new_client()
    for item in AofReader().feed(data):
        assert not isinstance(client(*item.argv), ReplyError), item.argv
    client("SELECT", 0)
    return client


def commands(path: Path) -> tuple[int, bytes, str]:
    done = subprocess.run(
        [sys.executable, "-m", "pyredis.tools.cli", "rdb", "--commands", path],
        capture_output=True,
        check=False,
    )
    return done.returncode, done.stdout, done.stderr.decode()


def test_command_output_recreates_the_data(dump: Path) -> None:
    status, data, stderr = commands(dump)
    assert (status, stderr) == (0, "")
    server = again(data * 2)
    rewritten = b"".join(write(server.engine.ks.dbs))
    assert len(rewritten) == len(dump.read_bytes())
    assert server("SELECT", 2) == b"OK"
    assert server("HPEXPIRETIME", "h", "FIELDS", 2, "f", "g") == [-1, LATE_MS]
    assert server("XPENDING", "x", "g")[0] == 1


@pytest.mark.sample(1)
@pytest.mark.parametrize(("size", "least"), [(1, 598), (8, 594), (400, 480)])
def test_most_keys_of_a_damaged_file_are_recovered(tmp_path: Path, size: int, least: int) -> None:
    """Wherever the damage is, most of the 600 keys are recovered, and few spurious keys appear."""
    client = new_client()
    for number in range(300):
        client("SET", f"key:{number}", "x" * (number % 50))
        client("HSET", f"hash:{number}", "field", number, "other", "y" * 70)
    data = b"".join(write(client.engine.ks.dbs))
    path = tmp_path / "dump.rdb"
    rng = random.Random(size)
    for _ in range(12):
        at = rng.randrange(200, len(data) - 500)
        path.write_bytes(data[:at] + rng.randbytes(size) + data[at + size :])
        salvage = Salvage(str(path))
        server = again(b"".join(salvage.commands(lambda db, key: True)))
        names = set(server("KEYS", "*"))
        assert len(names & set(client("KEYS", "*"))) >= least
        assert len(names) <= 602
        assert salvage.gaps


def test_one_damaged_byte_in_a_large_file_costs_only_its_key(tmp_path: Path) -> None:
    keys = [b"\0\4%04d\x3c%b" % (number, b"x" * 60) for number in range(2500)]
    path = tmp_path / "dump.rdb"
    path.write_bytes(sealed(*keys[:10], b"\x63" + keys[10][1:], *keys[11:], b"\xfe\1", keys[11]))
    salvage = Salvage(str(path))
    assert sum(isinstance(event, Key) for event in salvage.events()) == 2500
    assert salvage.report() == ["Bytes 679 to 746 are lost: unknown value type 99"]


def test_damage_that_looks_like_a_select_moves_no_keys(tmp_path: Path) -> None:
    client = new_client()
    for number in range(20):
        client("SET", f"key:{number}", "x")
    data = b"".join(write(client.engine.ks.dbs))
    at = data.index(b"\x00\x05key:7")
    path = tmp_path / "dump.rdb"
    path.write_bytes(data[:at] + b"\xfe\x09" + data[at:])
    assert again(b"".join(Salvage(str(path)).commands(lambda db, key: True)))("DBSIZE") == 20


def test_truncated_file_is_partially_recovered(dump: Path) -> None:
    dump.write_bytes(dump.read_bytes()[:-60])
    status, data, stderr = commands(dump)
    assert status == 1
    assert again(data)("GET", "user:1") == b"Ada"
    assert "are lost: unexpected end of data" in stderr
    dump.write_bytes(b"no dump at all")
    assert commands(dump) == (1, b"", f"{dump}: wrong signature: not an RDB file at offset 0\n")
