"""Writes, waiting clients and changes of the file that overlap a background fsync of the AOF."""

import errno

import pytest

from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient
from tests.support.disks import safe_bytes
from tests.support.simlog import Switch, again, info, last_file, off_and_on, rewrite
from tests.support.simserver import SimServer

SYNC_PERIOD_MS = 1000
CONFIRMED = [[1, 0]]


def waiting_writer(server: SimServer, key: str) -> EngineClient:
    """Return a new client that has written a key, and has sent WAITAOF."""
    client = server.connect()
    client("SET", key, 1)
    client.send("WAITAOF", 1, 0, 0)
    return client


def start_fsync(server: SimServer) -> None:
    server.tick(SYNC_PERIOD_MS)
    assert info(server, "aof_pending_bio_fsync") == "1"


def finish_fsync(server: SimServer) -> None:
    server.disk.finish_syncs()
    server.tick(0)


def syncing_server() -> SimServer:
    """Return a server whose background fsync has just begun."""
    server = SimServer(SimDisk())
    server("SET", "early", 1)
    start_fsync(server)
    return server


def test_an_fsync_confirms_only_the_writes_from_before_its_start() -> None:
    server = SimServer(SimDisk())
    early = waiting_writer(server, "early")
    start_fsync(server)
    late = waiting_writer(server, "late")
    assert (early.replies(), late.replies()) == ([], [])

    finish_fsync(server)
    assert (early.replies(), late.replies()) == (CONFIRMED, [])

    start_fsync(server)
    finish_fsync(server)
    assert late.replies() == CONFIRMED
    assert b"late" in safe_bytes(server.disk, last_file(server))


def test_an_fsync_does_not_confirm_a_write_for_which_the_disk_had_no_room() -> None:
    server = SimServer(SimDisk())
    early = waiting_writer(server, "early")
    server.disk.free_bytes = 0
    late = waiting_writer(server, "late")
    start_fsync(server)
    finish_fsync(server)
    assert (early.replies(), late.replies()) == (CONFIRMED, [])


def test_a_failed_fsync_confirms_nothing() -> None:
    server = SimServer(SimDisk())
    client = waiting_writer(server, "a")
    start_fsync(server)
    server.disk.faults["sync"] = errno.EIO
    finish_fsync(server)
    assert client.replies() == []


@pytest.mark.parametrize("policy", ["always", "everysec"])
@pytest.mark.parametrize("command", ["BGSAVE", "BGREWRITEAOF"])
def test_nothing_is_confirmed_while_a_child_suspends_the_fsync(policy: str, command: str) -> None:
    server = SimServer(SimDisk(), appendfsync=policy, no_appendfsync_on_rewrite="yes")
    server(command)
    client = waiting_writer(server, "a")
    server.tick(SYNC_PERIOD_MS)
    finish_fsync(server)
    assert client.replies() == []
    server.children.finish()
    server.tick()
    finish_fsync(server)
    assert client.replies() == CONFIRMED


def test_nothing_is_confirmed_before_the_first_base_exists() -> None:
    server = SimServer(SimDisk(), appendonly="no", appendfsync="always")
    server("CONFIG", "SET", "appendonly", "yes")
    client = waiting_writer(server, "a")
    server.tick()
    assert client.replies() == []
    server.children.finish()
    server.tick()
    assert client.replies() == CONFIRMED


def test_each_fsync_begins_one_second_after_the_previous_one() -> None:
    server = syncing_server()
    for _ in range(2):
        finish_fsync(server)
        server("INCR", "n")
        server.tick(SYNC_PERIOD_MS - 1)
        assert info(server, "aof_pending_bio_fsync") == "0"
        server.tick(1)
        assert info(server, "aof_pending_bio_fsync") == "1"


@pytest.mark.parametrize("switch", [rewrite, off_and_on])
def test_the_fsync_of_a_previous_file_confirms_nothing_in_the_new_one(switch: Switch) -> None:
    server = syncing_server()
    switch(server)
    client = waiting_writer(server, "later")  # the new file is now as long as the previous one
    finish_fsync(server)
    assert client.replies() == []
    start_fsync(server)
    finish_fsync(server)
    assert client.replies() == CONFIRMED


@pytest.mark.parametrize("switch", [rewrite, off_and_on])
def test_a_write_during_an_fsync_is_stored_once_when_the_file_changes(switch: Switch) -> None:
    server = syncing_server()
    server("INCR", "n")
    switch(server)
    assert again(server)("GET", "n") == b"1"


def test_debug_loadaof_keeps_a_write_during_an_fsync() -> None:
    server = syncing_server()
    server.engine.config.enable_debug_command = "yes"
    server("INCR", "n")
    assert server("DEBUG", "LOADAOF") == b"OK"
    assert server("GET", "n") == b"1"


def test_a_successful_fsync_does_not_end_a_write_error() -> None:
    server = syncing_server()
    server.disk.free_bytes = 0
    server("SET", "a", 1)
    finish_fsync(server)
    assert server("SET", "b", 1).startswith(b"MISCONF")


def test_an_fsync_that_fails_during_a_repairing_rewrite_causes_another_rewrite() -> None:
    server = SimServer(SimDisk())
    for rewrites in ("1", "2"):
        server("INCR", "n")
        start_fsync(server)
        server.disk.faults["sync"] = errno.EIO
        finish_fsync(server)
        server.disk.faults.clear()
        start_fsync(server)
        finish_fsync(server)
        server.children.finish()
        server.tick()
        assert info(server, "aof_rewrites") == rewrites
