"""The files and payloads of Redis 8.8 to 8.12, and those of releases that do not exist yet.

Redis 8.12.2 wrote the files in ``written_by_8_12/`` after it had run ``ON_REDIS``.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from pyredis.config.config import Config
from pyredis.data.codec import codes, listpack
from pyredis.persistence.loading import LoadError
from pyredis.persistence.rdb.dataset import load
from pyredis.persistence.rdb.format import RdbError, UnreadableError
from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, new_client
from tests.support.lines import encode
from tests.support.payloads import file, packed, seal, string
from tests.support.simlog import FOLDER, put
from tests.support.simserver import SimServer

WRITTEN = Path(__file__).with_name("written_by_8_12")
FULL = "x" * 16378  # with its header, it fills a back length of two bytes
LONG = "v" * 100  # too long for a listpack
BOTH = [
    "SET text hello PXAT 9000000000000",
    "SET number -12345",
    f"RPUSH list a {FULL} 7",
    "SADD integers 1 2 3",
    "SADD members a b",
    "ZADD small 1.5 a 2 b",
    f"ZADD large 1.5 a 2 {LONG}",
    "HSET hash a 1 b 2",
    "HPEXPIREAT hash 9000000000000 FIELDS 1 a",
    f"XADD stream 1-1 f {FULL}",
    "XADD stream 2-1 f v",
    "ARSET array 5 a b",
]
ON_REDIS = [
    *BOTH,
    "HIMPORT PREPARE people name age",
    "HIMPORT SET compact people Ann 30",
    "HIMPORT SET compact:2 people Bob 40",
    f"HIMPORT SET compact:large people {LONG} 50",
    f"HIMPORT PREPARE long {LONG} age",
    "HIMPORT SET compact:names long 1 2",
    "BLESS SET text NO-EVICT",
]
HERE = [
    *BOTH,
    "HSET compact name Ann age 30",
    "HSET compact:2 name Bob age 40",
    f"HSET compact:large name {LONG} age 50",
    f"HSET compact:names {LONG} 1 age 2",
]
KEY = b"\0" + string(b"k") + string(b"v")


def debugging_client(**settings: Any) -> EngineClient:
    client = new_client(**settings)
    client.engine.config.enable_debug_command = "yes"
    return client


def digest_after(lines: list[str]) -> Any:
    client = debugging_client()
    for line in lines:
        client(*line.split())
    return client("DEBUG", "DIGEST")


def started_with(name: str, data: bytes, **settings: Any) -> SimServer:
    disk = SimDisk()
    is_aof = name.endswith(".aof")
    put(disk, FOLDER + name if is_aof else "dump.rdb", data)
    if is_aof:
        put(disk, FOLDER + "appendonly.aof.manifest", f"file {name} seq 1 type i\n".encode())
    appendonly = "yes" if is_aof else "no"
    return SimServer(disk, appendonly=appendonly, enable_debug_command="yes", **settings)


@pytest.mark.parametrize("name", ["snapshot.rdb", "commands.aof"])
def test_the_files_of_8_12_load_with_a_warning_about_blessed_keys(name: str) -> None:
    server = started_with(name, (WRITTEN / name).read_bytes())
    assert server("DEBUG", "DIGEST") == digest_after(HERE)
    assert "does not support protecting keys from eviction" in "\n".join(server.log)
    assert "newer than this server" not in "\n".join(server.log)


def test_a_snapshot_of_8_12_may_arrive_byte_by_byte() -> None:
    data = (WRITTEN / "snapshot.rdb").read_bytes()
    dataset = load((data[at : at + 1] for at in range(len(data))), Config(), 16)
    assert dataset.keys == len({line.split()[1] for line in HERE})
    assert "BLESS protected: 1." in dataset.caveats[0]


def test_the_payloads_of_8_12_are_restored() -> None:
    payloads = json.loads((WRITTEN / "payloads.json").read_text())
    kinds = {bytes.fromhex(payload)[0] for payload in payloads.values()}
    assert kinds >= {codes.COMPACT_HASH, codes.COMPACT_HASH_LISTPACK}
    client = debugging_client(sanitize_dump_payload="yes")
    for key, payload in payloads.items():
        assert client("RESTORE", key, 0, bytes.fromhex(payload)) == b"OK"
    client("PEXPIREAT", "text", 9000000000000)
    assert client("DEBUG", "DIGEST") == digest_after(HERE)


TEMPLATE = b"\xf2\7\2" + string(b"a") + string(b"b")


@pytest.mark.parametrize(
    ("records", "reason"),
    [
        (b"\x20\1k\7\1x\1y", "unknown template 7"),
        (TEMPLATE + TEMPLATE, "template 7 occurs twice"),
        (TEMPLATE + b"\x1e\1k" + packed(7, b"x"), "does not match its template"),
        (TEMPLATE + b"\x1e\1k" + packed(b"x", b"y", b"z"), "without the number"),
        (b"\xf2\7\2\1a\1a\x20\1k\7\1x\1y", "field that occurs twice"),
        (b"\x1f\1k\1\0", "does not match its template"),
        (b"\x1f\1k\2\0", "unknown form 2"),
    ],
)
def test_a_damaged_compact_hash_is_refused(records: bytes, reason: str) -> None:
    with pytest.raises(RdbError, match=reason):
        load([file(records, head=b"REDIS0017")], Config(), 1)


# Back lengths


@pytest.mark.parametrize(("bits", "short"), [(14, b"\x7f\xff"), (21, b"\x7f\xff\xff")])
def test_both_forms_of_a_full_back_length_are_read(bits: int, short: bytes) -> None:
    text = b"x" * ((1 << bits) - 6)
    wide = listpack.encode_entry(text)
    assert wide.endswith(b"x\0" + b"\xff" * len(short))
    for entry in (wide, wide[: -len(short) - 1] + short):
        assert listpack.decode(listpack.pack([entry, entry, b"\7\1"])) == [text, text, b"7"]
    for neighbor in (text[1:], text + b"x"):
        assert listpack.decode(listpack.encode([neighbor, 7])) == [neighbor, b"7"]


@pytest.mark.parametrize(
    "lines",
    [
        [f"RPUSH k a {FULL} b"],
        [f"HSET k a {FULL}"],
        [f"HSET k a {FULL}", "HEXPIRE k 1000 FIELDS 1 a"],
        [f"HSET k a {FULL}", "HEXPIRE k 1000 FIELDS 1 a", "HPERSIST k FIELDS 1 a"],
        [f"SADD k a {FULL}"],
        [f"ZADD k 1 a 2 {FULL}"],
    ],
    ids=lambda lines: "+".join(line.split()[0] for line in lines),
)
def test_no_full_back_length_is_written(lines: list[str]) -> None:
    limits = {f"{kind}_max_listpack_value": 20_000 for kind in ("hash", "set", "zset")}
    options = {"rdbcompression": "no", "rdb_version": 12, "list_max_listpack_size": -5, **limits}
    client = debugging_client(**options)
    for line in lines:
        client(*line.split())
    payload = client("DUMP", "k")
    assert b"x\0\xff\xff" not in payload
    client("RESTORE", "copy", 0, payload)
    assert len(set(client("DEBUG", "DIGEST-VALUE", "k", "copy"))) == 1


# Newer versions


@pytest.mark.parametrize("head", [b"REDIS0018", b"VALKEY083"])
def test_a_newer_version_is_read_while_its_content_is_known(head: bytes) -> None:
    data = file(KEY, head=head)
    server = started_with("dump.rdb", data)
    assert server("GET", "k") == b"v"
    assert f"version {int(head[-3:])} is newer than this server" in "\n".join(server.log)
    with pytest.raises(LoadError, match="Can't handle RDB format version"):
        started_with("dump.rdb", data, rdb_version_check="strict")
    with pytest.raises(LoadError, match="CRC"):
        started_with("dump.rdb", data.replace(b"\1v", b"\1w"))
    for record, reason in (b"\x50\1n\0", "unknown value type 80"), (b"\xf0", "unknown opcode 240"):
        with pytest.raises(UnreadableError, match=reason):
            load([file(KEY, record, head=head)], Config(), 1)


def test_a_newer_payload_is_read_if_all_of_it_is_understood() -> None:
    client = new_client()
    assert client("RESTORE", "k", 0, seal(b"\0\1v", 18)) == b"OK"
    assert client("RESTORE", "more", 0, seal(b"\0\1v\1", 18)) == b"ERR Bad data format"
    client("CONFIG", "SET", "rdb-version-check", "strict")
    assert b"version or checksum" in client("RESTORE", "strict", 0, seal(b"\0\1v", 18))
    assert client("RESTORE", "known", 0, seal(b"\0\1v", 17)) == b"OK"


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (file(b"\x21\1k\0\0", head=b"REDIS0017"), "a compressed bitmap cannot be read"),
        (b"VCS\1\2\0\0\0\0\0\0\0", "rdbcompression lz4 cannot be read"),
    ],
)
def test_what_is_left_out_is_refused_by_name(data: bytes, reason: str) -> None:
    with pytest.raises(UnreadableError, match=reason):
        load([data], Config(), 1)


@pytest.mark.parametrize("in_transaction", [False, True])
@pytest.mark.parametrize("payload", [seal(b"\x21\0\0", 17), seal(b"\0\1v")[:-1] + b"?"])
def test_an_aof_with_an_unreadable_payload_refuses_the_start(
    payload: bytes, in_transaction: bool
) -> None:
    good = encode_command((b"RESTORE", b"a", b"0", seal(b"\0\1v"), b"REPLACE"))
    restores = good * 3 + encode_command((b"RESTORE", b"k", b"0", payload))
    data = encode("MULTI") + restores + encode("EXEC") if in_transaction else restores
    with pytest.raises(LoadError, match="has a payload that cannot be read"):
        started_with("a.aof", data)
