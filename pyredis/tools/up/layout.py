"""The layout of a group: which addresses its nodes get. ``pyredis.local`` configures them.

All servers of a group use the same port on 127.0.0.1, 127.0.0.2 and so on, as they would on
separate hosts. On a system that has only 127.0.0.1, each server gets its own port. Sentinels listen
20000 ports higher, as they do by default.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable, Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

from pyredis.base.system.sockets import allow_rebind
from pyredis.cluster.server.secret import from_password
from pyredis.config.kinds import encode, quoted
from pyredis.local import GROUP_NAME, HOST, PYREDIS, PYREDIS_SENTINEL, NodeSpec, Program, layout
from pyredis.local.ports import SENTINEL_PORT_OFFSET, can_bind
from pyredis.protocol.client.blocking import Target, is_listening
from pyredis.protocol.nodes import BUS_PORT_OFFSET
from pyredis.tools.console import ToolError, reason
from pyredis.tools.up.control import GroupKind

DEFAULT_PORT: Final = 6379
LOCALHOST: Final = (HOST, "::1")
PORT_MAX: Final = 65_535
FAILOVER_TIMEOUT_MS: Final = 3000  # After a split vote, Sentinels wait for twice this time.
_DIRECTIVES: Final = ("appendonly yes",)  # so that acknowledged writes survive ``kill``
_HA_PREFIX: Final = "ha-"
_SHARED_PREFIXES: Final = (_HA_PREFIX, "loglevel ", "log-", "syslog-", "hide-user-data-from-log ")
"""What Sentinels get too. A limit such as ``maxclients`` is meant for the application's servers."""


class Layout(NamedTuple):
    """The kind of a group, and its nodes."""

    kind: GroupKind
    nodes: tuple[NodeSpec, ...]
    shards: int = 1
    is_pyredis: bool = True  # whether the data servers are; the Sentinels always are
    logins: Mapping[str, Target] = MappingProxyType({})  # by user, with ``--production``
    rules: str = ""  # the absolute path of ``--rules``
    group_name: str = GROUP_NAME  # under which clients ask for the primary

    @property
    def servers(self) -> list[NodeSpec]:
        """The data servers of the group."""
        return [node for node in self.nodes if not node.is_sentinel]

    @property
    def sentinels(self) -> list[NodeSpec]:
        """The Sentinels of the group."""
        return [node for node in self.nodes if node.is_sentinel]

    @property
    def discovery_nodes(self) -> list[NodeSpec]:
        """The nodes that clients ask for the primary with the commands of Sentinel, if any."""
        return self.servers if self.kind == "raft" else self.sentinels

    @property
    def clients(self) -> list[str]:
        """The names of the clients of ``load.py``."""
        if self.kind != "cluster":
            return ["client"]
        return [f"client-{index + 1}" for index in range(self.shards)]

    @property
    def application_login(self) -> Target:
        """The credentials and the TLS options with which applications reach the data servers."""
        return self.logins.get("app", self.nodes[0].login)

    def configured(self, lines: Iterable[str], password: str) -> Layout:
        """Return a copy whose nodes have those of these lines of redis.conf that concern them.

        ``password`` protects every port: whoever can use a Sentinel or the bus controls the data.
        """
        own = tuple(lines)
        monitoring = tuple(line for line in own if line.startswith(_SHARED_PREFIXES))
        if self.sentinels and not self.is_pyredis:  # another server would refuse to start
            own = tuple(line for line in own if not line.startswith(_HA_PREFIX))
        if password:
            own = (f"masterauth {quoted(password)}", *own)
            for name in "requirepass", f"sentinel auth-pass {GROUP_NAME}":
                monitoring += (f"{name} {quoted(password)}",)
            if self.kind == "cluster" and self.is_pyredis:
                # Derived, so that kept files stay valid.
                own = (f"cluster-secret {from_password(encode(password))}", *own)
        servers = (n._replace(directives=n.directives + own) for n in self.servers)
        sentinels = (n._replace(directives=n.directives + monitoring) for n in self.sentinels)
        login = Target(password=password)
        return self._replace(nodes=tuple(n._replace(login=login) for n in (*servers, *sentinels)))

    def served_by(self, program: Program) -> Layout:
        """Return a copy whose data servers run ``program``, a redis-server compatible binary."""
        servers = [node._replace(program=program) for node in self.servers]
        return self._replace(nodes=(*servers, *self.sentinels), is_pyredis=False)

    def name_of(self, text: str) -> str:
        """Return the name of the node with this address or run ID, or ``text`` if there is none."""
        return next(
            (each.name for each in self.nodes if text in (each.endpoint, each.run_id)), text
        )


def single(port: int) -> Layout:
    """Return the layout of a single standalone server."""
    directives = (f"bind {HOST} -::1", *_DIRECTIVES)  # The hyphen makes an address optional.
    return Layout("node", tuple(layout.replicated(_nodes(PYREDIS, port, 1), directives)))


def monitored(
    port: int,
    replicas: int,
    sentinels: int,
    quorum: int,
    down_after_ms: int,
    timeout_ms: int = 0,
    parallel_syncs: int = 0,
) -> Layout:
    """Return the layout of a primary, its replicas, and the Sentinels that monitor them.

    A ``timeout_ms`` or ``parallel_syncs`` of 0 selects the default.
    """
    servers = layout.replicated(_nodes(PYREDIS, port, 1 + replicas), _DIRECTIVES)
    has_room = port + SENTINEL_PORT_OFFSET + sentinels <= PORT_MAX
    sentinel_port = port + SENTINEL_PORT_OFFSET if has_room else port - SENTINEL_PORT_OFFSET
    monitors = layout.monitoring(
        _nodes(PYREDIS_SENTINEL, sentinel_port, sentinels),
        servers,
        quorum,
        down_after_ms,
        failover_timeout_ms=timeout_ms or FAILOVER_TIMEOUT_MS,
        options=[f"parallel-syncs {GROUP_NAME} {parallel_syncs}"] if parallel_syncs else [],
    )
    return Layout("sentinel", (*servers, *monitors))


def clustered(port: int, shards: int, replicas: int, timeout_ms: int) -> Layout:
    """Return the layout of a cluster with evenly divided slots: primaries, then replicas."""
    nodes = _nodes(PYREDIS, port, shards * (1 + replicas))
    by_shard = [nodes[index::shards] for index in range(shards)]
    return Layout("cluster", tuple(layout.clustered(by_shard, timeout_ms, _DIRECTIVES)), shards)


def raft(port: int, members: int, timeout_ms: int) -> Layout:
    """Return the layout of a Raft group."""
    return Layout("raft", tuple(layout.raft_group(_nodes(PYREDIS, port, members), timeout_ms)))


def _nodes(program: Program, port: int, count: int) -> list[NodeSpec]:
    """Return ``count`` nodes with addresses. Raises ToolError if the ports would exceed 65535."""
    if has_addresses(count):
        return [NodeSpec(program, port, f"127.0.0.{index + 1}") for index in range(count)]
    if port + count > PORT_MAX + 1:
        raise ToolError(f"Not enough ports from {port} for {count} nodes")
    return [NodeSpec(program, port + index) for index in range(count)]


def has_addresses(count: int) -> bool:
    """Return whether ``count`` loopback addresses from 127.0.0.1 on can be bound, as on Linux."""
    return all(can_bind(f"127.0.0.{index + 1}") for index in range(count))


def ports_of(node: NodeSpec) -> list[int]:
    """Return the ports of a node: that for clients, and in a cluster that of the bus."""
    return [node.port, node.port + BUS_PORT_OFFSET] if node.nodes_conf else [node.port]


def address_in_use(group: Layout) -> str:
    """Return the group's first address that is in use, or "".

    Raises ToolError if there is no permission to listen on one.
    """
    for node in group.nodes:
        for port in ports_of(node):
            if _is_in_use(node.host, port):
                return f"{node.host}:{port}"
    return localhost_in_use(group.nodes[0].port)


def localhost_in_use(port: int) -> str:
    """Return the address at which a client of ``localhost`` finds a server on a port, or ""."""
    for host in LOCALHOST:
        if is_listening(Target(host, port)):
            return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    return ""


def _is_in_use(host: str, port: int) -> bool:
    with socket.socket() as probe:
        allow_rebind(probe)
        try:
            probe.bind((host, port))
        except PermissionError as error:
            raise ToolError(f"Cannot listen at {host}:{port}: {reason(error)}") from error
        except OSError:
            return True
    return is_listening(Target(host, port))  # some systems let two servers share a port
