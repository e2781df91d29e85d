"""Snapshots that exceed a socket's buffer, or what a replica leaves unsynced."""

import contextlib
import random
import socket

import pytest

from pyredis.replication.incoming_snapshot import IncomingSnapshot
from pyredis.server.inmemory.disk import SimDisk
from tests.server.net.rig import Rig
from tests.support import EngineClient
from tests.support.disks import ManualChildren
from tests.support.simserver import SimServer

SEND_BUFFER_BYTES = 64 << 10
VALUE_BYTES = 1 << 20
UNSYNCED_MAX_BYTES = 8 << 20


@pytest.mark.parametrize("diskless", ["yes", "no"])
def test_a_snapshot_continues_whenever_its_socket_has_room_again(diskless: str) -> None:
    value = random.Random(1).randbytes(VALUE_BYTES)
    with contextlib.ExitStack() as stack:
        rig = Rig(stack, repl_diskless_sync=diskless, repl_diskless_sync_delay=0)
        rig.node.saver.connect(SimDisk())
        rig.node.child.connect(ManualChildren(auto=True))
        EngineClient(rig.node, rig.clock)("SET", "large", value)
        replica = rig.connect()
        replica.session.connection.sock.setsockopt(
            socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES
        )
        replica("REPLCONF capa eof")
        replica.send("PSYNC ? -1")
        received = replica.receive()
        rig.wait(200)  # The server notices that the file is complete. Then no further timer runs.
        while value not in received:
            piece = replica.receive()
            assert piece, "the server has closed the connection"
            received += piece


def test_a_replica_starts_an_fsync_after_each_eight_megabytes() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server.node.engine.role = "replica"
    snapshot = IncomingSnapshot(server.node.saver, server.node.loader, -1, same_history=False)
    snapshot.receive(bytes(UNSYNCED_MAX_BYTES - 1))
    assert not server.disk.pending
    snapshot.receive(b"x")
    assert server.disk.pending
    server.disk.finish_syncs()
    snapshot.receive(b"x")
    assert not server.disk.pending
