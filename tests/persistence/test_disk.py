"""The real disk and the simulated disk both satisfy the contract of the disk port."""

import errno
import os
import random
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from pyredis.base.interfaces.system import Disk
from pyredis.server.inmemory.disk import PowerCut, SimDisk
from pyredis.server.process.disk import Directory
from tests.support.disks import safe_bytes


@pytest.fixture(params=["real", "simulated"])
def disk(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Disk:
    if request.param == "simulated":
        return SimDisk()
    monkeypatch.chdir(tmp_path)
    return Directory()


def read(disk: Disk, name: str) -> bytes:
    file = disk.open(name)
    assert file.size == disk.size(name)
    data = b"".join(iter(lambda: file.read(3), b""))
    file.close()
    return data


def write(disk: Disk, name: str, data: bytes) -> None:
    output = disk.create(name)
    output.write(data)
    output.sync()
    output.close()


# Common behavior


def test_files_can_be_created_appended_and_truncated(disk: Disk) -> None:
    output = disk.create("a")
    output.write(b"hello")
    assert output.size == 5
    output.close()
    output = disk.append("a")
    assert output.size == 5
    output.write(b" world")
    output.truncate(7)
    output.write(b"!")
    output.close()
    assert read(disk, "a") == b"hello w!"
    disk.create("a").close()
    assert read(disk, "a") == b""


def test_files_can_be_listed_renamed_and_removed(disk: Disk) -> None:
    write(disk, "b", b"")
    write(disk, "a", b"")
    assert disk.names() == ["a", "b"]
    disk.rename("b", "c")
    disk.remove("a")
    assert disk.names() == ["c"]
    assert disk.exists("c")
    assert not disk.exists("a")
    disk.sync_directory()


def test_folders_hold_their_own_files(disk: Disk) -> None:
    inside = disk.sub("inside")
    assert inside.names() == []
    assert not inside.exists("a")
    assert not disk.exists("inside")
    with pytest.raises(FileNotFoundError):
        inside.create("a")
    inside.make()
    inside.make()
    write(inside, "a", b"x")
    write(disk, "b", b"y")
    disk.rename("b", "inside/b")
    inside.rename("b", "c")
    assert inside.names() == ["a", "c"]
    assert disk.names() == ["inside"]
    assert read(inside, "c") == read(disk, "inside/c") == b"y"
    assert Path(inside.folder) == Path(disk.folder, "inside")
    inside.sync_directory()
    inside.remove("a")
    assert inside.size("c") == 1


def test_missing_file_raises_file_not_found(disk: Disk) -> None:
    actions: list[Callable[[], object]] = [
        lambda: disk.open("a"),
        lambda: disk.size("a"),
        lambda: disk.remove("a"),
        lambda: disk.rename("a", "b"),
    ]
    for action in actions:
        with pytest.raises(FileNotFoundError):
            action()


def test_folder_cannot_be_created_over_a_file(disk: Disk) -> None:
    write(disk, "inside", b"")
    with pytest.raises(NotADirectoryError):
        disk.sub("inside").make()


def test_background_sync_completes(disk: Disk) -> None:
    output = disk.create("a")
    output.write(b"x")
    output.sync_in_background()
    if isinstance(disk, SimDisk):
        assert output.syncing
        disk.finish_syncs()
    deadline = time.monotonic() + 10
    while output.syncing:
        assert time.monotonic() < deadline
    assert output.sync_error is None
    output.close()


@pytest.mark.parametrize("disk", ["real"], indirect=True)
def test_large_files_are_removed_too(disk: Disk) -> None:
    with open("large", "wb") as file:
        file.truncate(1 << 27)
    disk.remove("large")
    assert not os.path.exists("large")


# Power loss


def after(disk: SimDisk, name: str, cuts: int = 200) -> set[bytes | None]:
    """Return the possible contents of a file after a power loss; the disk is unusable
    afterwards.
    """
    import copy

    found: set[bytes | None] = set()
    for seed in range(cuts):
        clone = copy.deepcopy(disk)
        clone.power_cut(random.Random(seed))
        found.add(clone.files().get(name))
    return found


def test_synced_data_survive_a_power_loss() -> None:
    disk = SimDisk()
    output = disk.create("a")
    output.write(b"safe")
    output.sync()
    disk.sync_directory()
    assert after(disk, "a") == {b"safe"}
    output.write(b"xy")
    assert after(disk, "a") >= {b"safe", b"safex", b"safexy", b"safe\0", b"safex\0", b"safe\0\0"}
    assert all(left is not None and left.startswith(b"safe") for left in after(disk, "a"))


def test_names_need_a_sync_of_their_folder() -> None:
    disk = SimDisk()
    write(disk, "a", b"old")
    disk.sync_directory()
    write(disk, "temp", b"new")
    disk.rename("temp", "a")
    assert after(disk, "a") == {b"old", b"new"}
    disk.sync_directory()
    assert after(disk, "a") == {b"new"}


def test_unsynced_truncation_may_be_undone() -> None:
    disk = SimDisk()
    write(disk, "a", b"old")
    disk.sync_directory()
    output = disk.create("a")
    assert after(disk, "a") == {b"old", b""}
    output.sync()
    assert after(disk, "a") == {b""}


def test_unsynced_truncation_spares_the_bytes_before_the_cut() -> None:
    disk = SimDisk()
    write(disk, "a", b"old")
    disk.sync_directory()
    output = disk.append("a")
    output.truncate(2)
    output.write(b"x")
    assert after(disk, "a") == {b"old", b"ol", b"ol\0", b"olx"}


def test_background_sync_covers_the_data_written_before_it() -> None:
    disk = SimDisk()
    output = disk.create("a")
    disk.sync_directory()
    output.write(b"1")
    output.sync_in_background()
    output.write(b"2")
    disk.finish_syncs()
    assert safe_bytes(disk, "a") == b"1"
    output.sync_in_background()
    output.write(b"3")
    output.sync()
    disk.finish_syncs()  # the older of the two syncs finishes last
    assert safe_bytes(disk, "a") == b"123"


def test_operations_fail_after_a_power_loss() -> None:
    disk = SimDisk()
    output = disk.create("a")
    disk.cut_in = 1
    output.write(b"x")
    for _ in range(2):
        with pytest.raises(PowerCut):
            output.write(b"y")
    disk.power_cut(random.Random(1))
    with pytest.raises(PowerCut):
        output.write(b"z")
    disk.create("b").write(b"z")


def test_injected_faults_and_a_full_disk_raise_errors() -> None:
    disk = SimDisk()
    output = disk.create("a")
    disk.free_bytes = 3
    with pytest.raises(OSError, match="No space left"):
        output.write(b"hello")
    assert output.size == 3
    output.truncate(0)
    output.write(b"hel")
    disk.faults["sync"] = errno.EIO
    with pytest.raises(OSError, match="Input/output error"):
        output.sync()


def test_closing_a_file_opened_for_reading_cannot_fail(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "a").write_bytes(b"x")
    monkeypatch.chdir(tmp_path)
    file = Directory().open("a")
    os.close(file._file.fileno())  # make the next close fail
    file.close()
