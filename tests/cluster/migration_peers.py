"""One side of an atomic slot migration of slot 0, for tests that play the other side."""

from itertools import count
from typing import Any
from unittest.mock import Mock

from pyredis.base.interfaces.machine import Address, Connected, Received, Tick
from pyredis.cluster.migration.replicas import ReplicaWatch
from pyredis.cluster.migration.target import Target
from tests.cluster.rig import SLOT_0, Rig
from tests.cluster.scripted import Node
from tests.support import EngineClient

TASK_ID = "1" * 40

# The test plays the source

MAIN, SNAPSHOT = 1, 2  # the target's links
HANDSHAKE = (
    Tick(),
    Connected(MAIN, Address("", "")),
    Received(MAIN, b"+OK\r\n+OK\r\n+RDBCHANNELSYNCSLOTS\r\n"),
    Connected(SNAPSHOT, Address("", "")),
    Received(SNAPSHOT, b"+OK\r\n"),
    Received(SNAPSHOT, b"+SLOTSSNAPSHOT\r\n"),
)


def target_after(steps: int, **settings: Any) -> Target:
    """Return a target that has seen so many events of the handshake."""
    cluster = Rig("primary_b", **settings).cluster
    replicas = Mock(ReplicaWatch, have_caught_up=lambda: True)
    task = Target(cluster, TASK_ID, SLOT_0, count(MAIN), lambda: True, replicas)
    for event in HANDSHAKE[:steps]:
        task.step(0, event)
    return task


# The test plays the target, which is ``primary_b``


def log_in(node: Node) -> EngineClient:
    """Return a new connection of the target."""
    client = node.client.another()
    assert client("AUTH", "internal connection", node.server.internal_secret()) == b"OK"
    assert client("CLUSTER", "SYNCSLOTS", "CONF", "NODE-ID", node.primary_b.id) == b"OK"
    return client


def request_sync(node: Node) -> EngineClient:
    """Begin an attempt, and return its main channel."""
    main = log_in(node)
    assert main("CLUSTER", "SYNCSLOTS", "SYNC", TASK_ID, 0, 0) == b"RDBCHANNELSYNCSLOTS"
    return main


def request_snapshot(node: Node) -> EngineClient:
    """Return the snapshot channel of the attempt, which is unread."""
    channel = log_in(node)
    channel.send("CLUSTER", "SYNCSLOTS", "RDBCHANNEL", TASK_ID)
    node.wait(1)
    return channel


def read(channel: EngineClient) -> bytes:
    """Take the output of a channel, and then let the source add more, as the shell does."""
    data = channel.take()
    channel.engine.refill(channel.session)
    return data


def read_all(channel: EngineClient) -> bytes:
    """Read a channel until the source adds nothing more."""
    return b"".join(iter(lambda: read(channel), b""))


def status(node: Node) -> dict[bytes, Any]:
    """Return the status of the node's only task."""
    (fields,) = node("CLUSTER", "MIGRATION", "STATUS", "ALL")
    return dict(zip(fields[::2], fields[1::2], strict=True))
