"""The layout of a group: its nodes, their addresses and their configuration.

All servers of a group use the same port on 127.0.0.1, 127.0.0.2 and so on, because some clients
keep their port when they are redirected to another host. On a system that has only 127.0.0.1, each
server gets its own port. Sentinels listen 20000 ports higher, as they do by default.

``sentinel.conf`` and ``nodes.conf`` are generated with all members already listed, so no discovery
is needed. Failover therefore works even if the primary is killed in the first second.
"""

from __future__ import annotations

import hashlib
import socket
from collections.abc import Sequence
from typing import Final, NamedTuple

from pyredis.client.blocking import Target, is_listening
from pyredis.tools.console import ToolError, reason

GROUP_NAME: Final = "mymaster"  # the name that Redis' own documents give to a group
SENTINEL_STEP: Final = 20_000
BUS_STEP: Final = 10_000
PORT_MAX: Final = 65_535
SLOTS: Final = 16_384
COMMON: Final = (  # AOF is on, so that acknowledged writes survive ``kill``
    "appendonly yes",
    'save ""',
    "repl-diskless-sync-delay 0",
)


class Node(NamedTuple):
    """The description of one process of a group: a data server or a Sentinel."""

    name: str
    program: str  # what ``python -m`` runs
    host: str
    port: int
    stage: int  # nodes are started when those of the stage before answer
    lines: tuple[str, ...]  # of its configuration file, besides those that all have
    run_id: str = ""  # where it is known beforehand
    nodes_conf: str = ""  # the initial contents of nodes.conf
    server: str = ""  # an external server program to run instead of pyredis

    @property
    def address(self) -> str:
        """The node's listening address, as ``host:port``."""
        return f"{self.host}:{self.port}"

    @property
    def target(self) -> Target:
        """The node's address as a ``Target``, for connecting a client."""
        return Target(self.host, self.port)

    @property
    def has_data(self) -> bool:
        """Whether the node is a data server rather than a Sentinel."""
        return self.program == "pyredis"


class Layout(NamedTuple):
    """The kind of a group, and its nodes."""

    kind: str  # "node", "sentinel" or "cluster"
    nodes: tuple[Node, ...]

    @property
    def servers(self) -> list[Node]:
        """The data servers of the group."""
        return [node for node in self.nodes if node.has_data]

    @property
    def sentinels(self) -> list[Node]:
        """The Sentinels of the group."""
        return [node for node in self.nodes if not node.has_data]

    def served_by(self, program: str) -> Layout:
        """Return a copy whose data servers run ``program``, a redis-server compatible binary."""
        nodes = [node._replace(server=program) if node.has_data else node for node in self.nodes]
        return self._replace(nodes=tuple(nodes))

    def name_of(self, text: str) -> str:
        """Return the name of the node with this address or run ID, or ``text`` if there is none."""
        return next((node.name for node in self.nodes if text in (node.address, node.run_id)), text)


def single(port: int) -> Layout:
    """Return the layout of a single standalone server."""
    return Layout("node", tuple(_servers([("127.0.0.1", port)])))


def watched(port: int, replicas: int, sentinels: int, quorum: int, down_after_ms: int) -> Layout:
    """Return the layout of a primary, its replicas, and the Sentinels that monitor them."""
    servers = _servers(places(port, 1 + replicas))
    step = SENTINEL_STEP if port + SENTINEL_STEP + sentinels <= PORT_MAX else -SENTINEL_STEP
    watchers = places(port + step, sentinels)
    ids = [_id(host, port) for host, port in watchers]
    common = [
        f"monitor {GROUP_NAME} {servers[0].host} {port} {quorum}",
        f"down-after-milliseconds {GROUP_NAME} {down_after_ms}",
        f"failover-timeout {GROUP_NAME} {max(10_000, 5 * down_after_ms)}",
        *(f"known-replica {GROUP_NAME} {node.host} {node.port}" for node in servers[1:]),
    ]
    nodes = list(servers)
    for number, (host, own_port) in enumerate(watchers):
        peers = [
            f"known-sentinel {GROUP_NAME} {watchers[other][0]} {watchers[other][1]} {ids[other]}"
            for other in range(sentinels)
            if other != number
        ]
        lines = [f"myid {ids[number]}", f"announce-ip {host}", *common, *peers]
        text = tuple(f"sentinel {line}" for line in lines)
        name = f"sentinel-{number + 1}"
        nodes.append(Node(name, "sentinel", host, own_port, 2, text, run_id=ids[number]))
    return Layout("sentinel", tuple(nodes))


def clustered(port: int, shards: int, replicas: int, timeout_ms: int) -> Layout:
    """Return the layout of a cluster with evenly divided slots: primaries, then replicas."""
    where = places(port, shards * (1 + replicas))
    common = [*COMMON, "cluster-enabled yes", f"cluster-node-timeout {timeout_ms}"]
    nodes = []
    for number, (host, own_port) in enumerate(where):
        known = [_member(where, shards, each, each == number) for each in range(len(where))]
        known.append(f"vars currentEpoch {shards} lastVoteEpoch 0\n")
        node = Node(
            name=f"node-{number + 1}",
            program="pyredis",
            host=host,
            port=own_port,
            stage=int(number >= shards),
            lines=(*common, f"cluster-announce-ip {host}"),
            run_id=_id(host, own_port),
            nodes_conf="\n".join(known),
        )
        nodes.append(node)
    return Layout("cluster", tuple(nodes))


def _member(where: Sequence[tuple[str, int]], shards: int, number: int, is_myself: bool) -> str:
    """Return the ``nodes.conf`` line of the node at index ``number``."""
    host, port = where[number]
    shard = number % shards
    if number < shards:
        first, end = SLOTS * shard // shards, SLOTS * (shard + 1) // shards
        role, primary, slots = "master", "-", f" {first}-{end - 1}"
    else:
        role, primary, slots = "slave", _id(*where[shard]), ""
    flags = f"myself,{role}" if is_myself else role
    address = f"{host}:{port}@{port + BUS_STEP}"
    return f"{_id(host, port)} {address} {flags} {primary} 0 0 {shard + 1} connected{slots}"


def _servers(where: Sequence[tuple[str, int]]) -> list[Node]:
    """Return a primary at the first address, and its replicas at the others."""
    found = []
    for number, (host, port) in enumerate(where):
        lines = [*COMMON, f"replica-announce-ip {host}"]
        if number:
            lines.append(f"replicaof {where[0][0]} {where[0][1]}")
        name = f"node-{number + 1}"
        found.append(Node(name, "pyredis", host, port, min(number, 1), tuple(lines)))
    return found


def _id(host: str, port: int) -> str:
    """Return a run ID derived from the address, so that files kept with ``--keep`` stay valid."""
    return hashlib.sha1(f"{host}:{port}".encode()).hexdigest()


def places(port: int, count: int) -> list[tuple[str, int]]:
    """Return (host, port) for ``count`` nodes. Raises ToolError if the ports would exceed 65535."""
    if has_many_addresses():
        return [(f"127.0.0.{number + 1}", port) for number in range(count)]
    if port + count > PORT_MAX + 1:
        raise ToolError(f"Not enough ports from {port} for {count} nodes")
    return [("127.0.0.1", port + number) for number in range(count)]


def has_many_addresses() -> bool:
    """Return whether loopback addresses other than 127.0.0.1 can be bound, as on Linux."""
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.2", 0))
        except OSError:
            return False
        return True


def taken(layout: Layout) -> str:
    """Return the layout's first address that is in use, or "".

    Raises ToolError if there is no permission to listen on one.
    """
    for node in layout.nodes:
        for port in (node.port, node.port + BUS_STEP) if node.nodes_conf else (node.port,):
            if _is_taken(node.host, port):
                return f"{node.host}:{port}"
    return ""


def _is_taken(host: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((host, port))
        except PermissionError as error:
            raise ToolError(f"Cannot listen at {host}:{port}: {reason(error)}") from error
        except OSError:
            return True
    return is_listening(Target(host, port))  # some systems let two servers share a port
