"""The AOF base file is written in either format, and is either complete and durable or absent."""

import pytest

from pyredis.persistence.aof import base
from pyredis.persistence.loading import LoadError
from pyredis.server.inmemory.disk import SimDisk
from tests.support.disks import RecordingDisk, safe_bytes
from tests.support.simlog import FOLDER, again, names, rewrite
from tests.support.simserver import SimServer


@pytest.mark.parametrize(("preamble", "suffix"), [("yes", "rdb"), ("no", "aof")])
def test_both_base_formats_hold_all_data(preamble: str, suffix: str) -> None:
    server = SimServer(SimDisk(), aof_use_rdb_preamble=preamble, aof_timestamp_enabled="yes")
    server("RPUSH", "a", 1, 2)
    rewrite(server)
    name = FOLDER + f"appendonly.aof.2.base.{suffix}"
    data = server.disk.files()[name]
    assert data.startswith(b"REDIS0010" if suffix == "rdb" else b"#TS:")
    assert safe_bytes(server.disk, name) == data
    assert again(server)("LRANGE", "a", 0, -1) == [b"1", b"2"]


def test_failed_write_leaves_no_partial_base() -> None:
    server = SimServer(SimDisk(), rdbcompression="no")
    server("SET", "a", "x" * 2000)
    server.disk.free_bytes = 1000  # enough for the manifest
    rewrite(server)
    assert "Write error writing append only file on disk: No space left on device" in server.log
    assert not any(name.startswith("temp") for name in names(server.disk))


@pytest.mark.parametrize(("incremental", "syncs"), [("yes", 3), ("no", 1)])
def test_a_large_base_is_synced_incrementally(
    incremental: str, syncs: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    saver = SimServer(SimDisk(), aof_rewrite_incremental_fsync=incremental).node.saver
    monkeypatch.setattr(base, "SYNC_INTERVAL_BYTES", 2)
    monkeypatch.setattr(saver, "chunks", lambda report, **options: [b"x"] * 5)
    disk = RecordingDisk()
    base.write_base(saver, disk, "base", lambda keys: None)
    assert disk.done.count("sync") == syncs


def test_a_full_disk_at_the_first_start_leaves_no_file() -> None:
    disk = SimDisk()
    disk.free_bytes = 10
    with pytest.raises(LoadError, match="No space left on device"):
        SimServer(disk)
    assert disk.files() == {}


@pytest.mark.parametrize(("enabled", "content"), [("yes", b"#TS:1700000000\r\n"), ("no", b"")])
def test_a_base_of_commands_has_a_timestamp_on_request(enabled: str, content: bytes) -> None:
    server = SimServer(SimDisk(), aof_use_rdb_preamble="no", aof_timestamp_enabled=enabled)
    assert server.disk.files()[FOLDER + "appendonly.aof.1.base.aof"] == content


def test_a_base_of_commands_is_written_in_chunks_and_reports_its_progress() -> None:
    server = SimServer(SimDisk(), aof_use_rdb_preamble="no", enable_debug_command="yes")
    server("DEBUG", "POPULATE", 1200, "key", 25)
    disk = SimDisk()
    reports: list[int] = []
    base.write_base(server.node.saver, disk, "base", reports.append)
    assert reports == [0, 1000, 1200]
    assert disk.files()["base"].count(b"SET") == 1200
