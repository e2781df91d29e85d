"""One cluster node in this process, with a real engine and no network."""

import errno
from random import Random
from types import SimpleNamespace
from typing import Any

from pyredis.base.interfaces.system import ManualClock
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.slots import ALL, slot_of
from pyredis.cluster.rules import roles
from pyredis.cluster.server.commands import command_table
from pyredis.cluster.server.service import ClusterNode
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from tests.support import EngineClient


class Shell:
    text = ""
    writes = 0
    is_full = is_synced = False

    def save(self, text: str, is_synced: bool) -> None:
        if self.is_full:
            raise OSError(errno.ENOSPC, "No space left on device")
        self.text, self.is_synced = text, is_synced
        self.writes += 1

    def unsent_bytes(self, link: int) -> int:
        return 0

    def give_up(self, link: int, reason: str) -> None:
        raise AssertionError(reason)


def make_node() -> tuple[ClusterNode, ManualClock]:
    config, clock = Config(), ManualClock()
    config.cluster_enabled = True
    engine = Engine(config, clock, Random(1), command_table())
    node = ClusterNode(engine, Shell())
    engine.begin_batch()
    return node, clock


def add_known_node(node: ClusterNode, letter: str) -> KnownNode:
    other = KnownNode(letter * 40, "127.0.0.1", 1 + ord(letter), 1)
    other.shard_id, other.pong_ms = letter * 40, node.engine.monotonic_ms
    node.service.cluster.nodes[other.id] = other
    return other


def run_batch(node: ClusterNode) -> None:
    node.engine.begin_batch()
    node.engine.end_batch()


def serving() -> tuple[ClusterNode, ManualClock]:
    node, clock = make_node()
    node.service.cluster.assign(ALL, node.service.cluster.myself)
    node.service.start()
    clock.advance(2001)
    run_batch(node)
    return node, clock


def record_stream(node: ClusterNode, kind: str = "replicas") -> list[bytes]:
    """Return a list that receives all that the node propagates from now on."""
    stream: list[bytes] = []
    feed: Any = SimpleNamespace(kind=kind, take=lambda _, data, head=b"": stream.append(data))
    node.engine.feeds.append(feed)
    node.engine.update_observers()
    return stream


OTHER = "b" * 40


def start(is_replica: bool = False) -> EngineClient:
    """Return a client of a node that owns all slots, or of a replica of such a node."""
    config, clock = Config(), ManualClock()
    config.cluster_enabled = True
    node = ClusterNode(Engine(config, clock, Random(1), command_table()), Shell())
    node.engine.begin_batch()
    service, cluster = node.service, node.service.cluster
    other = KnownNode(OTHER, "10.0.0.2", 7001, 17001)
    other.shard_id = OTHER
    cluster.nodes[other.id] = other
    cluster.assign(ALL, other if is_replica else cluster.myself)
    if is_replica:
        roles.become_replica(cluster, other)
    service.start()
    clock.advance(2001)
    run_batch(node)
    assert cluster.is_ok
    return EngineClient(node, clock)


ONE, TWO = slot_of(b"a"), slot_of(b"b")
