"""The AOF base file is written in either format, and is either complete and durable or absent."""

from __future__ import annotations

import pytest

from pyredis.server.inmemory.disk import SimDisk
from tests.support.disks import safe_bytes
from tests.support.simlog import (
    FOLDER,
    again,
    names,
    rewrite,
)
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
    server.disk.room_bytes = 1000  # enough for the manifest
    rewrite(server)
    assert "Write error writing append only file on disk: No space left on device" in server.log
    assert not any(name.startswith("temp") for name in names(server.disk))
