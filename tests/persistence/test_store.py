"""Atomic replacement of a file: the order of its steps, and their failures."""

import errno
import os
from pathlib import Path

import pytest

from pyredis.persistence.store import SYNC_INTERVAL_BYTES, StoreError, store
from pyredis.server.process.disk import Directory
from tests.support.disks import RecordingDisk, safe_bytes


def test_file_is_synced_before_it_is_renamed() -> None:
    disk = RecordingDisk({"dump.rdb": b"old"})
    store(disk, "dump.rdb", "temp-1.rdb", iter([b"a", b"b"]))
    assert disk.files() == {"dump.rdb": b"ab"}
    assert safe_bytes(disk, "dump.rdb") == b"ab"
    assert disk.done == ["create", "write", "write", "sync", "close", "rename", "sync_directory"]


def test_large_files_are_synced_incrementally() -> None:
    chunks = [bytes(SYNC_INTERVAL_BYTES // 2)] * 5
    for gradual, syncs in ((True, 3), (False, 1)):
        disk = RecordingDisk({"dump.rdb": b"old"})
        store(disk, "dump.rdb", "temp-1.rdb", chunks, gradual=gradual)
        assert safe_bytes(disk, "dump.rdb") == b"".join(chunks)
        assert disk.done.count("sync") == syncs


@pytest.mark.parametrize(
    ("step", "code", "text"),
    [
        ("create", errno.EROFS, "Failed opening the temp RDB file temp-1.rdb in the directory"),
        ("write", errno.ENOSPC, "Write error while saving DB to the disk(write): No space left"),
        ("sync", errno.EIO, "Write error while saving DB to the disk(fsync)"),
        ("close", errno.EDQUOT, "Write error while saving DB to the disk(close)"),
        ("rename", errno.EISDIR, "Cannot rename the new snapshot temp-1.rdb to"),
    ],
)
def test_a_failure_leaves_the_old_file(step: str, code: int, text: str) -> None:
    disk = RecordingDisk({"dump.rdb": b"old"})
    disk.faults[step] = code
    with pytest.raises(StoreError) as caught:
        store(disk, "dump.rdb", "temp-1.rdb", [b"new"])
    assert text in str(caught.value)
    assert disk.files() == {"dump.rdb": b"old"}


def test_failed_directory_sync_fails_the_save() -> None:
    disk = RecordingDisk({"dump.rdb": b"old"})
    disk.faults["sync_directory"] = errno.EIO
    with pytest.raises(StoreError, match="Failed to fsync directory"):
        store(disk, "dump.rdb", "temp-1.rdb", [b"new"])


def test_directory_stores_files_in_the_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    disk = Directory()
    store(disk, "dump.rdb", "temp-1.rdb", [b"a" * 100, b"b"])
    assert os.listdir(disk.folder) == ["dump.rdb"]
    file = disk.open("dump.rdb")
    assert (file.size, file.read(100), file.read(9), file.read(9)) == (101, b"a" * 100, b"b", b"")
    file.close()
    (tmp_path / "folder" / "full").mkdir(parents=True)
    with pytest.raises(StoreError, match="to folder in the directory"):
        store(disk, "folder", "temp-1.rdb", [b"a"])
    with pytest.raises(StoreError, match="Failed opening the temp RDB file"):
        store(disk, "dump.rdb", "missing/temp-1.rdb", [b"a"])
    assert sorted(os.listdir()) == ["dump.rdb", "folder"]
