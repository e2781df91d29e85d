"""Loading the AOF: failing commands, truncation and fatal damage."""

from __future__ import annotations

from typing import Any

import pytest

from pyredis.persistence.loading import LoadError
from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk, SimInput
from tests.support.simlog import (
    FOLDER,
    SET_A,
    again,
    put,
)
from tests.support.simserver import SimServer


def test_failing_commands_are_logged() -> None:
    disk = SimDisk()
    bad = encode_command((b"LPUSH", b"a", b"1"))
    put(disk, FOLDER + "i", SET_A + bad + encode_command((b"SET", b"b", b"1")))
    put(disk, FOLDER + "appendonly.aof.manifest", b"file i seq 1 type i\n")
    server = SimServer(disk)
    assert server("MGET", "a", "b") == [b"1", b"1"]
    assert server.log[0].startswith("== CRITICAL == This server is sending an error")
    assert "WRONGTYPE" in server.log[0]
    assert "'lpush'" in server.log[0]
    assert server("INFO", "errorstats") == b"# Errorstats\r\n"


# Damage


def load_parts(*parts: bytes, **settings: Any) -> SimServer:
    disk = SimDisk()
    for number, data in enumerate(parts, 1):
        put(disk, f"{FOLDER}i{number}", data)
    lines = [f"file i{number} seq {number} type i\n" for number in range(1, len(parts) + 1)]
    put(disk, FOLDER + "appendonly.aof.manifest", "".join(lines).encode())
    return SimServer(disk, **settings)


MULTI = encode_command((b"MULTI",)) + encode_command((b"SET", b"b", b"1"))


@pytest.mark.parametrize("tail", [b"*3\r\n$3\r\nSE", MULTI, MULTI + b"*3\r", b"#TS:1"])
def test_incomplete_last_file_is_truncated(tail: bytes) -> None:
    server = load_parts(SET_A, SET_A + tail)
    assert server("KEYS", "*") == [b"a"]
    assert f"!!! Truncating the AOF i2 at offset {len(SET_A)} !!!" in server.log
    assert server.disk.files()[FOLDER + "i2"] == SET_A
    assert again(server)("KEYS", "*") == [b"a"]


def test_a_preamble_of_valkey_is_loaded() -> None:
    assert load_parts(b"VALKEY080\0\1a\1b\xff" + bytes(8))("GET", "a") == b"b"


def test_truncated_file_may_be_followed_by_empty_files() -> None:
    server = load_parts(SET_A, SET_A + MULTI, b"")
    assert server.disk.files()[FOLDER + "i2"] == SET_A
    assert server("SET", "b", 2) == b"OK"
    assert again(server)("KEYS", "*") == [b"a", b"b"]


def test_loader_does_not_read_past_the_end_of_the_file(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes: list[int] = []
    read = SimInput.read
    monkeypatch.setattr(SimInput, "read", lambda file, size: sizes.append(size) or read(file, size))
    server = load_parts(SET_A + b"*2\r\n$3\r\nGET\r\n$9999999999\r\n")
    assert server("KEYS", "*") == [b"a"]
    assert max(sizes) < 1 << 20


def test_truncation_can_be_disabled() -> None:
    with pytest.raises(LoadError, match="Unexpected end of file reading the append only file i1"):
        load_parts(SET_A[:-1], aof_load_truncated="no")


def test_earlier_file_is_never_truncated() -> None:
    with pytest.raises(LoadError, match="the truncated file is not the last file"):
        load_parts(SET_A + b"*3", SET_A)


@pytest.mark.parametrize("tail", [b"hello\r\n", bytes(30), SET_A[:-10] + bytes(10)])
def test_malformed_bytes_are_fatal_unless_allowed(tail: bytes) -> None:
    with pytest.raises(
        LoadError, match="Bad file format reading the append only file i1"
    ) as caught:
        load_parts(SET_A + tail)
    assert "the file is valid up to offset" in str(caught.value)
    with pytest.raises(LoadError):
        load_parts(SET_A + tail, aof_load_corrupt_tail_max_size=3)
    server = load_parts(SET_A + tail, aof_load_corrupt_tail_max_size=1000)
    assert server("KEYS", "*") == [b"a"]
    with pytest.raises(LoadError):
        load_parts(SET_A + tail, SET_A, aof_load_corrupt_tail_max_size=1000)


def test_unknown_commands_and_missing_arguments_are_fatal() -> None:
    with pytest.raises(LoadError, match="Unknown command 'NOSUCH' reading the append only file i1"):
        load_parts(SET_A + encode_command((b"NOSUCH",)))
    with pytest.raises(LoadError, match="a set command with the wrong number of arguments"):
        load_parts(SET_A + encode_command((b"SET", b"a")))


def test_missing_file_is_fatal() -> None:
    disk = SimDisk()
    put(disk, FOLDER + "appendonly.aof.manifest", b"file i1 seq 1 type i\n")
    with pytest.raises(LoadError, match="Unable to obtain the AOF file i1 length"):
        SimServer(disk)


def test_a_damaged_base_is_fatal() -> None:
    server = SimServer(SimDisk())
    server("SET", "key", "value")
    server("BGREWRITEAOF")
    server.children.finish()
    server.tick()
    name = FOLDER + "appendonly.aof.2.base.rdb"
    data = server.disk.files()[name].replace(b"value", b"wrong")
    put(server.disk, name, data)
    with pytest.raises(
        LoadError, match=r"Error reading the RDB base file appendonly\.aof\.2\.base\.rdb"
    ):
        again(server)


def test_bad_manifest_is_fatal_even_with_the_aof_disabled() -> None:
    disk = SimDisk()
    put(disk, FOLDER + "appendonly.aof.manifest", b"nonsense\n")
    with pytest.raises(LoadError, match="FATAL AOF MANIFEST FILE ERROR"):
        SimServer(disk, appendonly="no")


def test_replayed_commands_are_not_counted_in_the_statistics() -> None:
    server = SimServer(SimDisk())
    server("RPUSH", "list", "value")
    server.tick()
    restarted = again(server)
    assert restarted("LLEN", "list") == 1
    assert restarted.engine.table.entries["RPUSH"].calls == 0
