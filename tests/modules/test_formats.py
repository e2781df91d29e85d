"""The formats of Redis' modules: real values, other versions, and damaged payloads.

The real values are not in the repository. They are in the folder that PYREDIS_SAMPLES names.
"""

import base64
import json
import math
import struct
from pathlib import Path
from typing import Any

import pytest

from pyredis.data.codec import codes
from pyredis.data.codec.encoding import Encoder, Source, encode_length
from pyredis.data.codec.module_data import (
    Field,
    encode_fields,
    module_id_of,
    module_name,
    module_version,
)
from pyredis.persistence.rdb import payload, writer
from pyredis.persistence.rdb.format import RdbError
from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, ReplyError, new_client
from tests.support.payloads import seal
from tests.support.simserver import SimServer

NONE = 2**64 - 1


@pytest.fixture(scope="module")
def real_values(samples: Path) -> list[dict[str, Any]]:
    lines = (samples / "module-samples.jsonl").read_text("utf-8").splitlines()
    assert lines
    return [json.loads(line) for line in lines]


def fields_in(source: Source) -> tuple[str, int, list[Field]]:
    module_id, fields = source.length(), []
    while tag := source.length():
        fields.append({2: source.length, 4: source.double, 5: source.string}[tag]())
    return module_name(module_id), module_version(module_id), fields


def fields_of(dumped: bytes) -> tuple[str, int, list[Field]]:
    return fields_in(Source(dumped, 1))


def dump_of(name: str, version: int, fields: list[Field]) -> bytes:
    head = bytes([codes.MODULE]) + encode_length(module_id_of(name, version))
    return seal(head + b"".join(encode_fields(fields, Encoder(False))))


def run(client: EngineClient, script: str) -> Any:
    for request in script.split(";"):
        reply = client(*request.split())
        assert not isinstance(reply, ReplyError), (request, reply)
    return reply


def plain(reply: Any) -> Any:
    """Return a reply in the form of the samples."""
    if isinstance(reply, list):
        return list(map(plain, reply))
    try:
        return float(reply)
    except ValueError:
        return reply.decode()


def check_probes(client: EngineClient, sample: dict[str, Any], key: str = "k") -> None:
    replies = [plain(client(name, key, *rest)) for name, _, *rest in sample["probes"]]
    assert replies == sample["replies"], sample["commands"][0]


# Real values


def test_a_value_of_redis_answers_as_in_redis(real_values: list[dict[str, Any]]) -> None:
    for sample in real_values:
        client, dumped = new_client(), base64.b64decode(sample["dump"])
        for _ in range(2):
            assert client("RESTORE", "k", 0, dumped, "REPLACE") == b"OK"
            check_probes(client, sample)
            dumped = client("DUMP", "k")
        if sample["type"] not in ("timeseries", "topk"):  # other chunks; pointers
            assert fields_of(dumped) == fields_of(base64.b64decode(sample["dump"]))


def test_the_same_commands_give_the_same_value(real_values: list[dict[str, Any]]) -> None:
    for sample in real_values:
        client = new_client()
        for request in sample["commands"]:
            client(*request)
        check_probes(client, sample)
        ours, theirs = fields_of(client("DUMP", "k")), fields_of(base64.b64decode(sample["dump"]))
        if sample["type"] == "topk":
            for _, _, fields in ours, theirs:
                fields[4] = list(struct.iter_unpack("<I4x", fields[4]))  # counts decay at random
                fields[5] = list(struct.iter_unpack("<II8xI4x", fields[5]))
        if sample["type"] not in ("tdigest", "timeseries"):  # other centroids; other chunks
            assert ours == theirs


def test_a_file_of_redis_stack_loads(samples: Path, real_values: list[dict[str, Any]]) -> None:
    disk = SimDisk()
    disk.create("dump.rdb").write((samples / "modules.rdb").read_bytes())
    server = SimServer(disk, appendonly="no")
    assert server("DBSIZE") == 17
    for number, sample in enumerate(real_values):
        check_probes(server, sample, f"{sample['type']}:{number}")
    assert "search module" not in "".join(server.log)  # Its records in this file are empty.
    run(server, "TS.ADD {r}raw 2100 0")
    assert server("TS.RANGE", "{r}avg", "-", "+") == [[0, b"2"], [1000, b"15"]]
    assert server("TS.RANGE", "{r}max", "-", "+") == [[0, b"3"], [1000, b"20"]]


# Values that follow from the descriptions


def series(version: int, rule: list[Field]) -> bytes:
    """Return a series with the sample (15, 7), and a rule of 10 ms to ``d``."""
    head: list[Field] = [b"s", 0, 4096, 1, 15, 7.0, 1, 0, 0, 0, 0.0]
    if version < 8:
        head = head[:-2] if version >= 3 else head[:-3] if version == 2 else head[: 3 + version]
    chunk = [1, 15, 1, 32, struct.pack("<qd16x", 15, 7.0)] if version >= 2 else [1, 15, 7.0]
    rule = [b"d", 10, *[0] * (version >= 6), *rule]
    return dump_of("TSDB-TYPE", version, [*head, 1, b"a", b"b", 1, *rule, *chunk])


@pytest.mark.parametrize(
    ("version", "rule", "result"),
    [
        (8, [1, 10, -1e308, 2.0], 2),
        (5, [2, 10, 9.0, 2.0, b"\0"], 9),
        (8, [8, 10, 9.0, 2.0], 7),
        (0, [3, 10, 30.0], 37),
        (1, [3, 10, 30.0], 37),
        (2, [3, 10, 30.0], 37),
        (6, [3, 10, 30.0, 0], 37),
        (7, [3, 10, 30.0], 37),
        (9, [3, 10, 1, 30.0], 37),
        (8, [3, NONE, 0.0], 7),
        (3, [4, 10, 11.0, 2.0], 6),
        (8, [4, 10, 11.0, 2.0, 0], 6),
        (8, [5, 10, 4.0], 5),
        (8, [6, 10, 3.0, 0], 3),
        (8, [7, 10, 3.0], 7),
        (8, [11, 10, 8.0, 50.0, 2], 8),
        (8, [13, 10, 20.0, 15, 7.0, 10, 20, 10, 15, 0, 2, 0], 5.5),
        (9, [14, 10, 1, 2.0], 2),
        (9, [15, 10, 1, 2.0], 3),
    ],
)
def test_a_rule_goes_on_from_its_saved_state(version: int, rule: list[Field], result: int) -> None:
    """The states include samples that the source has not, as if they had expired."""
    client = new_client()
    run(client, "TS.CREATE s; TS.CREATE d; TS.CREATERULE s d AGGREGATION sum 10")
    assert client("RESTORE", "s", 0, series(version, rule), "REPLACE") == b"OK"
    [[start, value]] = run(client, "TS.ADD s 16 7; TS.ADD s 20 7; TS.RANGE d - +")
    assert (start, float(value)) == (10, pytest.approx(result))


def test_a_series_is_saved_with_its_key_and_the_state_of_its_rules(client: EngineClient) -> None:
    run(client, "TS.CREATE x ENCODING UNCOMPRESSED LABELS a b; TS.CREATE d")
    run(client, "TS.CREATERULE x d AGGREGATION avg 10; TS.ADD x 15 7; RENAME x s")
    head = [b"s", 0, 4096, 1, 15, 7.0, 1, 1, 0, 0, 0.0, 1, b"a", b"b"]
    rest = [1, b"d", 10, 0, 4, 10, 7.0, 1.0, 0, 1, 15, 1, 16, struct.pack("<qd", 15, 7.0)]
    assert fields_of(client("DUMP", "s")) == ("TSDB-TYPE", 8, head + rest)
    file = b"".join(writer.write(client.engine.ks.dbs))
    assert fields_in(Source(file, file.index(b"\x07\x01s") + 3))[2] == head + rest


def test_every_width_of_a_compressed_timestamp(client: EngineClient) -> None:
    steps = [(5, 15), (8, -7), (11, 1023), (15, -1000), (32, 2**31 - 1), (64, 2**40)]
    bits, times, interval = "", [5], 0
    for ones, (width, change) in enumerate(steps, 1):
        bits += ("1" * ones + "0")[:6] + f"{change % 2**width:0{width}b}"[::-1] + "0"
        interval += change
        times.append(times[-1] + interval)
    data = int(bits[::-1], 2).to_bytes(32, "little")
    chunk = [32, 7, len(bits), 0, 5, times[-1], interval, 0, 32, 32, data]
    fields = [b"k", 0, 4096, 2, times[-1], 0.0, 7, 0, 0, 0, 0.0, 0, 0, 1, *chunk]
    assert client("RESTORE", "k", 0, dump_of("TSDB-TYPE", 8, fields)) == b"OK"
    assert client("TS.RANGE", "k", "-", "+") == [[time_ms, b"0"] for time_ms in times]
    for at, wrong in (1, 6), (2, len(bits) - 1), (5, 9), (7, 1), (0, 24), (10, bytes(32)):
        damaged = [*fields[:14], *chunk[:at], wrong, *chunk[at + 1 :]]
        assert "Bad data" in str(client("RESTORE", "x", 0, dump_of("TSDB-TYPE", 8, damaged)))


@pytest.mark.parametrize("repeats", [7, 8, 64, 200])
def test_a_compressed_run_of_equal_samples(client: EngineClient, repeats: int) -> None:
    longer = "10" + "10000" + "0"  # the interval grows by 1
    bits = (longer + "00" * repeats) * 2
    times = [*range(repeats + 2), *range(repeats + 3, 3 * repeats + 4, 2)]
    data = int(bits[::-1], 2).to_bytes(128, "little")
    chunk = [128, len(times), len(bits), 0, 0, times[-1], 2, 0, 32, 32, data]
    fields = [b"k", 0, 4096, 2, times[-1], 0.0, len(times), 0, 0, 0, 0.0, 0, 0, 1, *chunk]
    assert client("RESTORE", "k", 0, dump_of("TSDB-TYPE", 8, fields)) == b"OK"
    assert client("TS.RANGE", "k", "-", "+") == [[time_ms, b"0"] for time_ms in times]


@pytest.mark.parametrize(
    ("name", "version", "fields"),
    [
        ("MBbloom--", 1, [0, 1, 6, 0.01, 7, 9.585, 64, 6, bytes(8), 0]),
        ("MBbloom--", 3, [0, 1, 4, 6, 0.01, 7, 9.585, 64, 6, bytes(8), 0]),
        ("MBbloomCF", 3, [1, 16, 0, bytes(32)]),
    ],
)
def test_an_early_filter_grows(name: str, version: int, fields: list[Field]) -> None:
    client, prefix = new_client(), "CF" if name.endswith("CF") else "BF"
    assert client("RESTORE", "k", 0, dump_of(name, version, fields)) == b"OK"
    client(f"{prefix}.INSERT", "k", "ITEMS", *range(50))
    assert client("RESTORE", "copy", 0, client("DUMP", "k")) == b"OK"
    assert all(client(f"{prefix}.MEXISTS", "copy", *range(50)))
    assert client(f"{prefix}.INFO", "copy")[5] > 1


@pytest.mark.parametrize(
    ("data", "text"),
    [
        ("a2 6161 83 f6 f5 20 6162 f93e00", '{"a":[null,true,-1],"b":1.5}'),
        ("1b ffffffffffffffff", "18446744073709551615"),
        ("82 d840 42 01ff d84d 44 ffff0200", "[[1,255],[-1,2]]"),
        ("82 d854 42 662e d855 44 cdcccc3d", "[[0.1],[0.1]]"),
        ("da00010000 44 c03f cd3d", "[1.5,0.1]"),
        ("81" * 127 + "00", "[" * 127 + "0" + "]" * 127),
        ("81" * 128 + "00", None),
        ("bf 7f 6161 6162 ff 9f f4 ff ff", '{"ab":[false]}'),  # indefinite lengths
        ("3b 7fffffffffffffff", "-9223372036854775808"),
        ("3b 8000000000000000", None),
        ("7b ffffffffffffffff", None),  # a false length
        ("82 01", None),  # too short
        ("01 01", None),  # too long
        ("a1 01 01", None),  # a number as a name
        ("41 00", None),  # a byte string
        ("f9 7e00", None),  # NaN
        ("d84d 41 00", None),  # half a number
        ("c1 00", None),  # a date
        ("d81c 81 d81d 00", None),  # an array that contains itself
    ],
    ids=lambda text: text and text[:24],
)
def test_a_document_in_cbor(client: EngineClient, data: str, text: str | None) -> None:
    reply = client("RESTORE", "k", 0, dump_of("ReJSON-RL", 4, [bytes.fromhex(data)]))
    assert ("Bad data" in str(reply)) == (text is None)
    assert client("JSON.GET", "k") == (text and text.encode())


@pytest.mark.parametrize(
    ("name", "version"),
    [("ReJSON-RL", 0), ("ReJSON-RL", 2), ("ReJSON-RL", 5), ("MBbloom--", 0), ("TSDB-TYPE", 10)],
)
def test_another_version_is_refused_by_name(client: EngineClient, name: str, version: int) -> None:
    with pytest.raises(RdbError, match=f"version {version} of the type {name} cannot be read"):
        payload.restore(dump_of(name, version, [b"{}"]), client.engine.config)


# Damage

SHORT = b"\0"
DAMAGE: dict[str, list[tuple[int, Field]]] = {
    "BF.ADD k a": [
        *[(0, 2), (1, 0), (1, 2), (2, 21), (3, 2**32), (4, 0), (4, 2**63), (5, 0.0), (5, 1.0)],
        *[(6, 7), (7, math.nan), (8, 0), (8, 1153), (8, 1088), (9, 11), (10, SHORT), (11, 0)],
        (11, 2**63),
    ],
    "CF.ADD k a": [
        *[(0, 0), (0, 2), (1, 0), (1, 511), (2, 2**63), (3, 2**63), (4, 0), (4, 256), (5, 0)],
        *[(5, 2**16), (6, 3), (6, 2**16), (7, 256), (8, SHORT)],
    ],
    "CMS.INITBYDIM k 2 2": [(0, 0), (0, 3), (1, 2**62), (2, 2**63), (3, bytes(15)), (3, bytes(12))],
    "TOPK.RESERVE k 1 1 1 0.9; TOPK.ADD k a": [
        *[(0, 0), (0, 2**40), (1, 2), (2, 0), (3, 0.0), (3, math.nan), (4, bytes(4))],
        *[(5, SHORT), (6, b""), (6, b"a")],
    ],
    "TDIGEST.CREATE k; TDIGEST.ADD k 1 2": [
        *[(0, 0.0), (0, math.inf), (0, 100.5), (1, 1.5), (2, math.inf), (3, 9), (4, 2**40), (5, 1)],
        *[(6, 2**63), (7, 3.0), (8, 1.0), (9, math.nan), (11, 0.0), (11, math.inf)],
    ],
    "TS.CREATE k LABELS a b; TS.CREATE d; TS.CREATERULE k d AGGREGATION avg 5; "
    "TS.MADD k 1 1 k 2 2": [
        *[(1, 2**63), (2, 0), (3, 4), (3, 2), (6, 3), (7, 7), (8, 2), (10, -1.0), (11, 2**40)],
        *[(13, b","), (14, 2**40), (16, 0), (18, 0), (18, 16), (21, 0.5), (23, 2), (25, 3)],
        *[(26, 16), (27, bytes(32)), (27, struct.pack("<qdqd", -1, 0, 2, 0))],
    ],
    "JSON.SET k $ 1": [
        (0, b""),
        (0, b"[1"),
        (0, b"NaN"),
        (0, b'"\xff"'),
        (0, b"[" * 128 + b"]" * 128),
    ],
}


@pytest.mark.parametrize("script", DAMAGE, ids=lambda script: script.split(".")[0])
def test_a_damaged_payload_is_refused_and_changes_nothing(
    client: EngineClient, script: str
) -> None:
    before = run(client, f"{script}; DUMP k")
    name, version, fields = fields_of(before)
    damaged = [[*fields[:at], wrong, *fields[at + 1 :]] for at, wrong in DAMAGE[script]]
    for at, field in enumerate(fields):  # cut short, or with a field of another kind
        damaged += (
            fields[:at],
            [*fields[:at], 0 if type(field) is bytes else b"", *fields[at + 1 :]],
        )
    for each in [*damaged, [*fields, 0]]:
        reply = client("RESTORE", "k", 0, dump_of(name, version, each), "REPLACE")
        assert "Bad data format" in str(reply), each
    assert client("DUMP", "k") == before
    assert client("RESTORE", "k", 0, dump_of(name, version, fields), "REPLACE") == b"OK"
