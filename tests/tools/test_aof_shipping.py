"""Shipping an AOF with rclone, to a local folder. compat/deploy ships to an S3 server."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from pyredis.protocol.resp import encode_command
from pyredis.tools.backup import aof_shipping
from pyredis.tools.console import ToolError

pytestmark = pytest.mark.needs("rclone")


class Source:
    """An AOF directory, and the remote that it is shipped to."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.remote = folder, folder / "remote"
        self.aof = folder / "appendonlydir"
        self.rewrite(1)

    def rewrite(self, sequence: int) -> None:
        shutil.rmtree(self.aof, ignore_errors=True)
        self.aof.mkdir()
        self.file = self.aof / f"appendonly.aof.{sequence}.incr.aof"
        self.file.touch()
        manifest = f"file {self.file.name} seq {sequence} type i\n"
        (self.aof / "appendonly.aof.manifest").write_text(manifest)

    def append(self, value: bytes, tail: bytes = b"") -> bytes:
        """Append a command and ``tail``; return the file's content without ``tail``."""
        content = self.file.read_bytes() + encode_command((b"SET", b"key", value))
        self.file.write_bytes(content + tail)
        return content

    def ship(self, keep: int = 10) -> None:
        aof_shipping.ship(str(self.aof), str(self.remote), keep, print)

    def fetch(self, point: str = "") -> bytes:
        target = self.folder / "fetched"
        shutil.rmtree(target, ignore_errors=True)
        aof_shipping.fetch(str(self.remote), str(target), point, print)
        return next(target.glob("appendonlydir/*.incr.aof")).read_bytes()


@pytest.fixture
def source(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Source:
    monkeypatch.setattr(aof_shipping, "PIECE_BYTES", 32)
    return Source(tmp_path)


def test_pruning_keeps_the_newest_points_whole(source: Source) -> None:
    contents = []
    for number in range(4):
        if number == 1:
            source.rewrite(2)
        contents.append(source.append(b"value %d" % number))
        source.ship(keep=2)
    source.ship(keep=2)  # nothing has changed
    assert [source.fetch(name) for name in aof_shipping.points(str(source.remote))] == contents[2:]
    assert not [path for path in source.remote.glob("pieces/*") if b"seq 1" in path.read_bytes()]


def test_an_interrupted_upload_leaves_the_last_point(
    source: Source, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = source.append(b"first", tail=b"*3\r\n$3\r\nSE")  # read in the middle of a write
    source.ship()
    source.rewrite(2)
    source.append(b"second")
    with monkeypatch.context() as patch:
        for name, value in (("MAX_TRANSFER", "40B"), ("RETRIES", "1")):
            patch.setenv(f"RCLONE_{name}", value)
        with pytest.raises(ToolError, match="rclone copy failed"):
            source.ship()
    assert source.fetch() == first
    source.ship()
    assert source.fetch() == source.file.read_bytes()


def test_a_damaged_file_is_reported_and_kept_whole(source: Source) -> None:
    source.append(b"first", tail=bytes(8))
    content = source.append(b"second")
    source.ship()
    with pytest.raises(ToolError, match="is damaged"):
        source.fetch()
    assert (source.folder / "fetched.damaged" / source.file.name).read_bytes() == content


def test_damaged_objects_are_detected(source: Source) -> None:
    with pytest.raises(ToolError, match="has no restore point"):
        source.fetch()
    source.append(b"value")
    source.ship()
    next(source.remote.glob("pieces/*")).write_bytes(b"other")
    with pytest.raises(ToolError, match="missing or damaged"):
        source.fetch()
    next(source.remote.glob("points/*")).write_text('{"../outside": []}')
    with pytest.raises(ToolError, match="is damaged"):
        source.fetch()
    assert not (source.folder / "fetched").exists()


def test_the_last_upload_is_the_newest_point_after_the_clock_was_set_back(source: Source) -> None:
    source.append(b"first")
    source.ship()
    [point] = source.remote.glob("points/*")
    point.rename(point.with_name(f"2999{point.name[4:]}"))
    for value in (b"second", b"third", b"fourth"):
        content = source.append(value)
        source.ship(keep=2)
    assert source.fetch() == content
