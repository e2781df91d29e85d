"""The recorder and its model of power cuts, on small programs that are right or have one flaw."""

import pytest

from tests.durability.helpers import (
    FORKS,
)
from tests.support.recorded import RecordedServer

pytestmark = FORKS

PRELUDE = """
import os, socket, threading

def sync(path):
    os.fsync(os.open(path, os.O_RDONLY))

def put(path, data, mode="wb"):
    with open(path, mode) as file:
        file.write(data)
"""
OPEN = "file = open('sub/temp', 'wb'); file.write(b'new')"
FLUSH = "file.flush()"
SYNC = "os.fsync(file.fileno())"
RENAME = "os.rename('sub/temp', 'sub/file')"
SYNC_FOLDER = "sync('sub')"
SYNC_IN_THREAD = f"thread = threading.Thread(target=lambda: {SYNC}); thread.start(); thread.join()"
SYNC_IN_CHILD = f"if not os.fork():\n {SYNC}; os._exit(0)\nos.wait()"
REUSE_INODE = "put('other', b'new'); sync('other'); os.unlink('other')"
APPEND = "put('sub/file', b'er', 'ab')"

PROGRAMS = {
    "right": ([OPEN, FLUSH, SYNC, RENAME, SYNC_FOLDER], {b"new"}),
    "sync in a thread": ([OPEN, FLUSH, SYNC_IN_THREAD, RENAME, SYNC_FOLDER], {b"new"}),
    "sync in a child": ([OPEN, FLUSH, SYNC_IN_CHILD, RENAME, SYNC_FOLDER], {b"new"}),
    "sync under the new name": ([OPEN, FLUSH, RENAME, SYNC, SYNC_FOLDER], {b"new"}),
    "late flush": ([OPEN, SYNC, FLUSH, RENAME, SYNC_FOLDER], {b"", b"new"}),
    "wrong file": ([OPEN, FLUSH, "sync('sub/file')", RENAME, SYNC_FOLDER], {b"", b"new"}),
    "deleted file": ([REUSE_INODE, OPEN, FLUSH, RENAME, SYNC_FOLDER], {b"", b"new"}),
    "wrong folders": ([OPEN, FLUSH, SYNC, RENAME, "sync('.'); sync('..')"], {b"old", b"new"}),
    "late rename": ([OPEN, FLUSH, SYNC, SYNC_FOLDER, RENAME], {b"old", b"new"}),
    "in place": (["put('sub/file', b'new')"], {b"old", b"", b"new"}),
    "unsynced removal": (["os.unlink('sub/file')"], {b"old", None}),
    "synced removal": (["os.unlink('sub/file')", SYNC_FOLDER], {None}),
}


def run(server: RecordedServer, *lines: str) -> None:
    server.install({"sub/file": b"old"})
    server.run("\n".join([PRELUDE, *lines]))


@pytest.mark.parametrize("name", PROGRAMS)
def test_only_what_was_synced_is_sure_to_survive(server: RecordedServer, name: str) -> None:
    lines, versions = PROGRAMS[name]
    run(server, *lines)
    assert server.first("exit").versions("sub/file") == versions


def test_files_are_lost_independently(server: RecordedServer) -> None:
    run(server, "put('a', b'')", "os.unlink('sub/file')")
    outcomes = sorted(map(sorted, server.first("exit").power_cuts()))
    assert outcomes == [[], ["a"], ["a", "sub/file"], ["sub/file"]]


def test_a_sync_secures_at_its_end_what_was_written_at_its_start(server: RecordedServer) -> None:
    with server.holding("sync sub/file"):
        run(server, APPEND, "sync('sub/file')")
        server.first("begin sync sub/file")
        server.install({"sub/file": b"older still"})
        assert server.now().durable("sub/file") == b"old"
    assert server.first("exit").durable("sub/file") == b"older"


def test_a_failed_sync_secures_nothing(server: RecordedServer) -> None:
    with server.failing("sync *"):
        run(server, APPEND, "try: sync('sub/file')", "except OSError: put('raised', b'')")
    assert "raised" in server.first("exit").written
    assert server.first("exit").durable("sub/file") == b"old"


def test_every_way_of_sending_is_recorded_with_the_disk_of_its_time(server: RecordedServer) -> None:
    run(
        server,
        "listener = socket.create_server(('127.0.0.1', 0))",
        "sock = socket.socket(); sock.connect(listener.getsockname())",
        APPEND,
        "sock.send(b'1'); sock.sendall(b'2')",
        "sync('sub/file')",
        "sock.sendmsg([b'3', b'4']); os.write(sock.fileno(), b'5')",
    )
    server.first("exit")
    sends = [(each.sent, each.durable("sub/file")) for each in server.find("send")]
    assert sends == [(b"1", b"old"), (b"2", b"old"), (b"34", b"older"), (b"5", b"older")]
