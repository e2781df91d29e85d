"""A server loads an RDB file: what it checks, what it replaces, and what it reports."""

from unittest.mock import Mock

import pytest

from pyredis.persistence.loading import LoadError, Loading
from pyredis.server.inmemory.disk import SimInput
from tests.support.clocks import TickingClock
from tests.support.payloads import file, string
from tests.support.saving import LIBRARY, Server, put

KEY = b"\0\1a\1v"
EXPIRED_KEY = b"\xfc" + bytes(8) + KEY


def opened(data: bytes, server: Server) -> Server:
    """Let the server open an RDB file with this content, without reading it yet."""
    put(server.disk, "dump.rdb", data)
    assert server.node.loader.begin_loading()
    return server


@pytest.mark.parametrize(("role", "keys"), [("master", 0), ("replica", 1)])
def test_only_a_replica_keeps_expired_keys(role: str, keys: int) -> None:
    server = Server()
    server.engine.role = role
    opened(file(EXPIRED_KEY), server).node.loader.load_slice()
    assert server("DBSIZE") == keys


@pytest.mark.parametrize(("rdbchecksum", "is_skipped"), [("no", False), ("yes", True)])
def test_the_checksum_can_be_ignored(rdbchecksum: str, is_skipped: bool) -> None:
    server = Server(rdbchecksum=rdbchecksum)
    server.engine.switches.checksums_ignored = is_skipped
    opened(file(KEY)[:-8] + b"nonsense", server).node.loader.load_slice()
    assert server("GET", "a") == b"v"


def test_the_file_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    loader = opened(file(KEY), Server()).node.loader
    monkeypatch.setattr(SimInput, "close", close := Mock())
    loader.load_slice()
    close.assert_called_once()


def test_a_slice_ends_when_its_time_is_over() -> None:
    server = opened(file(KEY), Server(clock=TickingClock(step_us=10_000)))
    assert server.info("loading_start_time") == "1700000000"
    assert server.info("loading_loaded_bytes") == "0"
    assert server.node.loader.load_slice() == 0


def test_nothing_is_saved_over_a_file_that_is_being_loaded() -> None:
    server = opened(file(KEY), Server(save="1 0"))
    server.tick(2000)
    server.node.persist_before_exit(save=True)
    assert server.disk.files() == {"dump.rdb": file(KEY)}


@pytest.mark.parametrize(
    ("name", "value", "line"),
    [
        (b"redis-ver", b"7.0.0", "Loading RDB produced by version 7.0.0"),
        (b"ctime", b"1699999990", "RDB age 10 seconds"),
        (b"ctime", b"1700000010", "RDB age 0 seconds"),
        (b"used-mem", b"1048576", "RDB memory usage when created 1.00 Mb"),
    ],
)
def test_metadata_are_logged_once(name: bytes, value: bytes, line: str) -> None:
    server = Server()
    loading = Loading(server.node.loader)
    for byte in file(b"\xfa" + string(name) + string(value)):
        loading.feed(bytes([byte]))
    loading.finish()
    assert server.log == [line]


@pytest.mark.parametrize(
    "record", [KEY, b"\xf5" + string(LIBRARY.encode())], ids=["key", "library"]
)
def test_adding_what_exists_needs_a_merge(record: bytes) -> None:
    loader = opened(file(record), Server()).node.loader
    loader.load_slice()
    loading = Loading(loader)
    loading.feed(file(record))
    with pytest.raises(LoadError, match=r"duplicated key a|already exists"):
        loader.install_dataset(loading, flush=False)
    loader.install_dataset(loading, flush=False, merge=True)


def test_a_file_without_libraries_removes_the_existing_ones() -> None:
    server = Server()
    server("FUNCTION", "LOAD", LIBRARY)
    opened(file(KEY), server).node.loader.load_slice()
    assert server("FUNCTION", "LIST") == []
