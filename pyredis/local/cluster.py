"""Running clusters, whose nodes start from a ``nodes.conf`` that describes the whole cluster."""

import contextlib
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from pyredis.cluster.model.slots import tag_of
from pyredis.local import layout
from pyredis.local.groups import STABLE_S, LocalGroup, follows
from pyredis.local.layout import PYREDIS, NodeSpec, Program
from pyredis.local.ports import free_cluster_port
from pyredis.local.process import Member, Process
from pyredis.local.waiting import wait_until
from pyredis.protocol.client.blocking import Client, ResponseError
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.nodes import Line, divide_slots, read_line

_WRITE_POLL_S: Final = 0.002
_PING_INTERVAL: Final = "cluster-ping-interval"
_QUICK_PING_MS: Final = 250


@dataclass
class Shard:
    """A primary and its replicas. Only ``fail_over`` updates the roles that are recorded here.

    Attributes:
        primary: The node that owns the shard's slots.
        replicas: The other nodes of the shard.
        key: A key, or a hash tag, in one of the shard's initial slots.
    """

    primary: Member
    replicas: list[Member]
    key: str

    @property
    def replica(self) -> Member:
        """The first replica.

        Raises:
            IndexError: The shard has no replica.
        """
        return self.replicas[0]

    def fail_over(self, timeout_s: float = STABLE_S) -> float:
        """Kill the primary, and return the seconds until a replica acknowledges a write to ``key``.

        The killed node takes the place of that replica in ``replicas``; ``restore`` restarts it.

        Args:
            timeout_s: How long to wait, in seconds.

        Raises:
            WaitTimeoutError: No replica accepts the write within ``timeout_s``.
            ClientError: A replica cannot be reached.
        """
        old = self.primary

        def is_writable() -> bool:
            for index, replica in enumerate(self.replicas):
                try:
                    replica.call("SET", self.key, "written")
                except ResponseError:
                    continue  # MOVED or CLUSTERDOWN
                self.primary = replica
                self.replicas[index] = old
                return True
            return False

        started_s = time.perf_counter()
        old.kill()
        wait_until(is_writable, timeout_s, f"a replica replaces {old.name}", _WRITE_POLL_S)
        return time.perf_counter() - started_s

    def restore(self) -> None:
        """Start the replicas that are down, and wait until all have the primary's data.

        Raises:
            StartError: A replica cannot be run, or has exited.
            WaitTimeoutError: A replica is not ready, or is not in sync, after 60 seconds.
            ClientError: A replica cannot be reached, or replies with an error.
        """
        for each in self.replicas:
            if not each.is_up:
                each.launch()
        for each in self.replicas:
            each.wait_until_ready()
        wait_until(
            lambda: all(follows(each, self.primary) for each in self.replicas),
            STABLE_S,
            f"all replicas of {self.primary.name} are in sync",
        )


class LocalCluster(LocalGroup):
    """A cluster whose slots are divided evenly among its shards."""

    def __init__(
        self,
        shards: Sequence[Sequence[Program | NodeSpec]] = ((PYREDIS, PYREDIS),) * 3,
        *,
        node_timeout_ms: int = 1500,
        directives: Iterable[str] = (),
        folder: Path | None = None,
    ) -> None:
        """Prepare the nodes, without starting them.

        Args:
            shards: For each shard, the program or the ``NodeSpec`` of each node; the first is its
                primary.
            node_timeout_ms: The directive ``cluster-node-timeout``, in milliseconds.
            directives: Lines of redis.conf for all nodes.
            folder: Where each node gets a subdirectory. By default a temporary directory, which
                ``close`` removes.

        Raises:
            OSError: No port is free, or the files cannot be written.
        """
        placed = [
            [
                each if isinstance(each, NodeSpec) else NodeSpec(each, free_cluster_port())
                for each in shard
            ]
            for shard in shards
        ]
        super().__init__(layout.clustered(placed, node_timeout_ms, directives), folder)
        by_endpoint = {each.node.client_endpoint: each for each in self.members}
        self.shards = []
        for shard, (first, last) in zip(placed, divide_slots(len(placed)), strict=True):
            primary, *replicas = (by_endpoint[node.client_endpoint] for node in shard)
            self.shards.append(Shard(primary, replicas, tag_of((first + last) // 2).decode()))

    def start(self) -> None:
        """Start the nodes, and wait until the cluster is stable and clients see its replicas.

        Raises:
            StartError: A program cannot be run, or has exited.
            WaitTimeoutError: A member is not ready, or the cluster is not stable, after 60 seconds.
            ClientError: A running member cannot be reached, or replies with an error.
        """
        super().start()
        announce_replicas(self.members, STABLE_S)

    def is_stable(self) -> bool:
        """Return whether all nodes are running and agree on the state of the cluster.

        Raises:
            ClientError: A running member cannot be reached, or replies with an error.
        """
        return all(each.can_answer for each in self.members) and is_converged(self.members)


def is_served(node: Process | Client) -> bool:
    """Return whether a node reports ``cluster_state:ok``."""
    return parse_info(node.call("CLUSTER", "INFO"))["cluster_state"] == "ok"


def is_synced(node: Process | Client) -> bool:
    """Return whether a node is a primary, or a replica that has its primary's data."""
    role = node.call("ROLE")
    return bool(role[0] == b"master" or role[3] == b"connected")


def is_converged(nodes: Sequence[Process | Client]) -> bool:
    """Return whether these nodes, which are all nodes of a cluster, have reached a stable state.

    They reach each other, have the same view and serve clients; all replicas have their data; and
    no two primaries share a config epoch, which one of them would be about to change.
    """
    try:
        views = {_view(node, len(nodes)) for node in nodes}
        if len(views) != 1 or None in views:
            return False
        return all(is_served(node) and is_synced(node) for node in nodes)
    except ResponseError as error:
        if error.reply.startswith("LOADING"):  # a replica is loading a full sync
            return False
        raise


def announce_replicas(nodes: Sequence[Process | Client], timeout_s: float) -> None:
    """Make the CLUSTER SLOTS of each node list the replicas. The data and the settings are kept.

    That reply omits a replica until the node has heard that its replication offset is above 0.
    Without writes, the offset first grows with the primary's PING, after up to ten seconds.

    Raises WaitTimeoutError or ClientError.
    """

    def advance_offsets_and_check() -> bool:
        for node in nodes:
            _advance_offset(node)
        return all(map(_lists_replicas, nodes))

    if all(map(_lists_replicas, nodes)):
        return
    with contextlib.ExitStack() as restorations:
        # The nodes learn the offsets from each other's pings, which can be many seconds apart.
        for node in nodes:
            with contextlib.suppress(ResponseError):  # Without CONFIG, it only takes longer.
                match node.call("CONFIG", "GET", _PING_INTERVAL):
                    case [_, usual]:  # Redis 7.0 lacks this directive.
                        node.call("CONFIG", "SET", _PING_INTERVAL, _QUICK_PING_MS)
                        restorations.callback(node.call, "CONFIG", "SET", _PING_INTERVAL, usual)
        wait_until(advance_offsets_and_check, timeout_s, "CLUSTER SLOTS lists the replicas")


def _advance_offset(node: Process | Client) -> None:
    """Let a primary whose offset is 0 send its replicas a command that changes no data."""
    match node.call("ROLE"):
        case [b"master", 0, replicas] if replicas:
            # A WAIT that cannot be satisfied sends them REPLCONF GETACK. It ends after 1 ms.
            node.call("WAIT", len(replicas) + 1, 1)


def _lists_replicas(node: Process | Client) -> bool:
    """Return whether a node's CLUSTER SLOTS has all replicas of its slots, except failed ones."""
    lines = _known_nodes(node)
    owners = {line.id for line in lines if line.slots}
    replicas = {line.id for line in lines if line.primary_id in owners and "fail" not in line.flags}
    listed = {
        node_id.decode()
        for _first, _last, *servers in node.call("CLUSTER", "SLOTS")
        for _host, _port, node_id, *_ in servers
    }
    return replicas <= listed


def _known_nodes(node: Process | Client) -> list[Line]:
    return [read_line(line) for line in node.call("CLUSTER", "NODES").decode().splitlines()]


def _view(node: Process | Client, size: int) -> frozenset[tuple[object, ...]] | None:
    """Return ID, host name, primary, slots and epoch of each known node; None if in flux."""
    lines = _known_nodes(node)
    are_healthy = all(
        line.is_linked and line.is_member and not line.flags & {"fail", "fail?"} for line in lines
    )
    epochs = {line.id: line.config_epoch for line in lines if line.is_primary}
    epochs_collide = len(set(epochs.values())) < len(epochs)
    if len(lines) != size or not are_healthy or epochs_collide:
        return None
    return frozenset(
        (line.id, line.hostname, line.primary_id, line.slots, epochs.get(line.id, 0))
        for line in lines
    )
