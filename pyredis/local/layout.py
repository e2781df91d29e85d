"""Layouts: the nodes of a deployment, with their addresses and configuration files. No I/O.

Each function takes nodes that have a program and an address, and returns copies with names and
directives. A node's own directives come last, so they override those of the layout.

``sentinel.conf`` and ``nodes.conf`` list all members from the start, so no discovery is needed.
Failover therefore works even if the primary is killed in the first second.
"""

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from pyredis.base.system.interpreter import python_command
from pyredis.local.addresses import is_ip
from pyredis.local.ports import HOST
from pyredis.protocol.client.blocking import Target
from pyredis.protocol.nodes import InitialNode, nodes_conf

Program = tuple[str, ...]
"""The start of a command line that takes the arguments of redis-server or redis-sentinel."""

PYREDIS: Final[Program] = python_command("-m", "pyredis")
PYREDIS_SENTINEL: Final[Program] = python_command("-m", "pyredis.sentinel")
STAND_IN: Final[Program] = python_command("-m", "pyredis.local.stand_in", "redis-server")
"""pyredis in Redis' place: by default it fails over as Redis does, and loses what Redis loses."""
STAND_IN_SENTINEL: Final[Program] = (*STAND_IN[:-1], "redis-sentinel")
REDIS: Final[Program] = ("redis-server",)
REDIS_SENTINEL: Final[Program] = ("redis-sentinel",)

GROUP_NAME: Final = "mymaster"  # the name that Redis' documentation uses
_DATA_DIRECTIVES: Final = ('save ""', "repl-diskless-sync-delay 0")
_HOSTNAME_OPTIONS: Final = ("resolve-hostnames yes", "announce-hostnames yes")
_ANONYMOUS: Final = Target()

# The stages in which the nodes of a layout start.
_PRIMARIES: Final = 0
_REPLICAS: Final = 1
_SENTINELS: Final = 2


class NodeSpec(NamedTuple):
    """The description of one process of a deployment: a data server or a Sentinel.

    Attributes:
        program: The start of its command line, such as ``PYREDIS`` or ``REDIS``.
        port: The port that it listens on.
        host: The IP address that it listens on.
        directives: The lines of its configuration file that follow ``port``, ``bind`` and ``dir``.
        login: The credentials and TLS options for connecting to it.
        name: Its name, such as ``node-1``, which is also that of its directory in a group.
        is_sentinel: Whether it is a Sentinel.
        stage: It is started once all nodes of lower stages are ready.
        run_id: The ID of a Sentinel or a cluster node.
        nodes_conf: The initial contents of nodes.conf, for a cluster node.
        announced_host: The IP address or the name to which clients are sent, if that is not
            ``host``. Except in a cluster, the other nodes connect to it too.
    """

    program: Program
    port: int
    host: str = HOST
    directives: tuple[str, ...] = ()
    login: Target = _ANONYMOUS
    name: str = ""
    is_sentinel: bool = False
    stage: int = 0
    run_id: str = ""
    nodes_conf: str = ""
    announced_host: str = ""

    @property
    def client_host(self) -> str:
        """The host to which clients are sent."""
        return self.announced_host or self.host

    @property
    def client_endpoint(self) -> str:
        """The address to which clients are sent, as ``host:port``."""
        return f"{self.client_host}:{self.port}"

    @property
    def peer_host(self) -> str:
        """The host by which the other nodes know it. Only a cluster can tell clients another."""
        return self.host if self.nodes_conf else self.client_host

    @property
    def endpoint(self) -> str:
        """The address by which the other nodes know it, as ``host:port``."""
        return f"{self.peer_host}:{self.port}"

    @property
    def target(self) -> Target:
        """The address and the credentials, for connecting a client."""
        return self.login._replace(host=self.host, port=self.port)


def replicated(servers: Sequence[NodeSpec], directives: Iterable[str] = ()) -> list[NodeSpec]:
    """Return the layout of a primary, which is the first server, and its replicas."""
    common = (*_DATA_DIRECTIVES, *directives)
    primary = servers[0]
    nodes = []
    for index, node in enumerate(servers):
        lines = [f"replica-announce-ip {node.peer_host}", *common]
        if index:
            lines.append(f"replicaof {primary.peer_host} {primary.port}")
        lines += node.directives
        name = f"node-{index + 1}"
        stage = _REPLICAS if index else _PRIMARIES
        nodes.append(node._replace(name=name, stage=stage, directives=tuple(lines)))
    return nodes


def monitoring(
    sentinels: Sequence[NodeSpec],
    servers: Sequence[NodeSpec],
    quorum: int,
    down_after_ms: int,
    failover_timeout_ms: int,
    options: Iterable[str] = (),
    hostname: str = "",
    group_name: str = GROUP_NAME,
) -> list[NodeSpec]:
    """Return the layout of Sentinels that monitor ``servers``, of which the first is the primary.

    ``options`` are Sentinel directives without the leading word ``sentinel``. With ``hostname``,
    the Sentinels know all servers by that name instead of their IP addresses.
    """
    primary, *replicas = (f"{hostname or node.peer_host} {node.port}" for node in servers)
    has_names = not all(is_ip(node.peer_host) for node in (*servers, *sentinels))
    common = [
        *(_HOSTNAME_OPTIONS if has_names else ()),
        f"monitor {group_name} {primary} {quorum}",
        f"down-after-milliseconds {group_name} {down_after_ms}",
        f"failover-timeout {group_name} {failover_timeout_ms}",
        *(f"known-replica {group_name} {replica}" for replica in replicas),
        *options,
    ]
    nodes = []
    for index, node in enumerate(sentinels):
        peers = [
            f"known-sentinel {group_name} {peer.peer_host} {peer.port} {_run_id(peer)}"
            for peer in sentinels
            if peer is not node
        ]
        lines = [f"myid {_run_id(node)}", f"announce-ip {node.peer_host}", *common, *peers]
        nodes.append(
            node._replace(
                name=f"sentinel-{index + 1}",
                is_sentinel=True,
                stage=_SENTINELS,
                run_id=_run_id(node),
                directives=(*(f"sentinel {line}" for line in lines), *node.directives),
            )
        )
    return nodes


def clustered(
    shards: Sequence[Sequence[NodeSpec]], node_timeout_ms: int, directives: Iterable[str] = ()
) -> list[NodeSpec]:
    """Return the layout of a cluster with evenly divided slots: the primaries, then the replicas.

    The first node of each shard is its primary.
    """
    common = (
        *_DATA_DIRECTIVES,
        "cluster-enabled yes",
        f"cluster-node-timeout {node_timeout_ms}",
        *directives,
    )
    initial = [list(map(_initial_node, shard)) for shard in shards]
    ranks = range(max(map(len, shards)))
    ordered = [shard[rank] for rank in ranks for shard in shards if rank < len(shard)]
    return [
        node._replace(
            name=f"node-{index + 1}",
            stage=_PRIMARIES if index < len(shards) else _REPLICAS,
            run_id=_run_id(node),
            directives=(*_cluster_announcements(node), *common, *node.directives),
            # Without shard IDs, which Redis 7.0 would take for a host name.
            nodes_conf=nodes_conf(initial, _run_id(node), with_shard_ids=False),
        )
        for index, node in enumerate(ordered)
    ]


def _initial_node(node: NodeSpec) -> InitialNode:
    # Without its host name in the file, a node would be shown to clients as "?" until it pings.
    return InitialNode(_run_id(node), node.host, node.port, node.announced_host)


def _cluster_announcements(node: NodeSpec) -> Iterator[str]:
    yield f"cluster-announce-ip {node.host}"
    if node.announced_host:
        yield f"cluster-announce-hostname {node.announced_host}"
        yield "cluster-preferred-endpoint-type hostname"


def raft_group(
    members: Sequence[NodeSpec], election_timeout_ms: int, directives: Iterable[str] = ()
) -> list[NodeSpec]:
    """Return the layout of a Raft group."""
    common = (
        'save ""',
        f"raft-nodes {' '.join(node.endpoint for node in members)}",
        f"raft-election-timeout {election_timeout_ms}",
        *directives,
    )
    nodes = []
    for index, node in enumerate(members):
        # A member finds itself in raft-nodes by this host, or else by its listening address.
        own = [f"replica-announce-ip {node.announced_host}"] if node.announced_host else []
        lines = (*own, *common, *node.directives)
        nodes.append(node._replace(name=f"node-{index + 1}", directives=lines))
    return nodes


def _run_id(node: NodeSpec) -> str:
    """Derive an ID from the address, so that the files of an earlier run stay valid."""
    return hashlib.sha1(node.client_endpoint.encode()).hexdigest()
