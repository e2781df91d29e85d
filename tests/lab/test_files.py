"""Simulated configuration files are durable only after they have been synced."""

from random import Random

import pytest

from pyredis.lab.world.files import SimFiles
from pyredis.server.inmemory.disk import SimOutput

PATH = "/etc/a.conf"


def after_power_cuts() -> set[bytes]:
    """Return the contents that a power cut leaves after a file was replaced, over many seeds."""
    found = set()
    for seed in range(40):
        files = SimFiles()
        files.install(PATH, b"old")
        files.replace(PATH, b"new and longer")
        files.power_cut(Random(seed))
        found.add(files.read(PATH))
    return found


def test_a_replaced_file_survives_a_power_cut() -> None:
    assert after_power_cuts() == {b"new and longer"}


def test_without_a_sync_of_the_file_parts_of_it_are_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SimOutput, "sync", lambda output: None)
    found = after_power_cuts()
    assert b"" in found
    assert len(found) > 3


def test_without_a_directory_sync_the_old_file_may_return(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    files = SimFiles()
    files.install(PATH, b"old")
    monkeypatch.setattr(type(files.disk), "sync_directory", lambda disk, name="": None)
    files.replace(PATH, b"new")
    found = set()
    for seed in range(20):
        files.power_cut(Random(seed))
        found.add(files.read(PATH))
        files.replace(PATH, b"new")
    assert found == {b"old", b"new"}


def test_a_full_disk_leaves_the_old_file() -> None:
    files = SimFiles()
    files.install(PATH, b"old")
    files.disk.free_bytes = 2
    with pytest.raises(OSError, match="No space left"):
        files.replace(PATH, b"new")
    assert files.read(PATH) == b"old"
    assert files.find(PATH) == [PATH]
    assert files.disk.names("etc") == ["a.conf"]
    with pytest.raises(FileNotFoundError):
        files.read("/etc/none.conf")
