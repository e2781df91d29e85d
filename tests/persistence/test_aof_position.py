"""The position of an AOF in the replication stream: written, loaded, and read from the file."""

from pathlib import Path

import pytest

from pyredis.persistence.aof import position
from pyredis.persistence.aof.position import Position
from pyredis.server.inmemory.disk import SimDisk
from tests.support.simserver import SimServer

A, B, NONE = "a" * 8, "b" * 8, "0" * 8


def test_a_restarted_node_continues_at_its_offset() -> None:
    disk = SimDisk()
    first = SimServer(disk, aof_position_enabled="yes")
    first.feed(("SET", "a", 1), ("SET", "b", "#POS:9:aaaaaaaa:aaaaaaaa\r\n"))
    history = first.node.replication.history
    line = b"#POS:%d:%b:00000000\r\n" % (history.offset, history.replid[:8].encode())
    assert history.offset
    assert disk.files()["appendonlydir/appendonly.aof.1.incr.aof"].endswith(line)
    second = SimServer(disk, aof_position_enabled="yes")
    assert b"master_repl_offset:%d\r\n" % history.offset in second("INFO", "replication")
    assert b"aof_position:%d:" % history.offset in second("INFO", "replication")
    assert b"aof_position" not in SimServer(disk)("INFO", "replication")


def test_the_writes_of_a_replaced_primary_do_not_count() -> None:
    assert Position(11, A, NONE).is_ahead_of(Position(10, A, NONE))
    assert Position(11, B, A).is_ahead_of(Position(10, A, NONE))
    assert not Position(10, A, NONE).is_ahead_of(Position(10, A, NONE))
    assert not Position(11, A, NONE).is_ahead_of(Position(10, B, A))


@pytest.mark.parametrize(
    ("last", "offset"),
    [
        (b"", 5),
        (b"#POS:7:aaaaaaaa:00000000\r\n*1\r\n$4\r\nPI", 7),
        (b"#POS:7:aaaaaaaa:00000000\r\n#POS:9:aaaa", 7),
    ],
)
def test_the_last_complete_annotation_is_read(last: bytes, offset: int, tmp_path: Path) -> None:
    (tmp_path / "m").write_text("file one seq 1 type i\nfile two seq 2 type i\n")
    (tmp_path / "one").write_bytes(position.annotation(Position(5, A, NONE)))
    (tmp_path / "two").write_bytes(last)
    assert position.read(tmp_path / "m") == Position(offset, A, NONE)


def test_an_idle_node_repeats_its_position_only_when_it_exits() -> None:
    server = SimServer(SimDisk(), aof_position_enabled="yes")
    server("SET", "a", 1)
    name = "appendonlydir/appendonly.aof.1.incr.aof"
    before = server.disk.files()[name]
    server.tick()
    assert server.disk.files()[name] == before
    server.client.send("SHUTDOWN")
    assert server.disk.files()[name].removeprefix(before).startswith(position.PREFIX)


@pytest.mark.parametrize(("content", "offset"), [(b"", 0), (b"#POS:7:aaaaaaaa:00000000\r\n", 7)])
def test_a_timestamp_is_no_position(content: bytes, offset: int) -> None:
    disk = SimDisk()
    disk.restore({"appendonly.aof": content + b"#TS:1\r\n"})
    assert SimServer(disk, aof_position_enabled="yes").node.replication.history.offset == offset
