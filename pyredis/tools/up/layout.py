"""The layout of a group: which addresses its nodes get. ``pyredis.local`` configures them.

All servers of a group use the same port on 127.0.0.1, 127.0.0.2 and so on, as they would on
separate hosts. With ``--host``, and on a system that has only 127.0.0.1, they share one address and
have consecutive ports. Sentinels listen 20000 ports higher, as they do by default.

For many clients, ``localhost`` means ::1. So a node at 127.0.0.1 also listens there, if the machine
has that address and ``--bind`` does not say otherwise.
"""

import itertools
import socket
from collections.abc import Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

from pyredis.base.system.sockets import allow_rebind
from pyredis.config.kinds import quoted
from pyredis.local import (
    GROUP_NAME,
    HOST,
    PYREDIS,
    PYREDIS_SENTINEL,
    STAND_IN,
    STAND_IN_SENTINEL,
    NodeSpec,
    Program,
    layout,
)
from pyredis.local.addresses import ANY_ADDRESS, is_forwarded, is_ip, is_loopback, is_own, resolve
from pyredis.local.ports import SENTINEL_PORT_OFFSET, can_bind
from pyredis.protocol.client.blocking import Target, is_listening
from pyredis.protocol.nodes import BUS_PORT_OFFSET
from pyredis.tools.console import ToolError, reason
from pyredis.tools.up.control import GroupKind

DEFAULT_PORT: Final = 6379
CLUSTER_PORT: Final = 7000  # the default with ``--host``; Redis' cluster tutorial has it
LOCALHOST: Final = (HOST, "::1")
_LOCALHOST_BIND: Final = (HOST, "-::1")  # The hyphen makes an address optional.
PORT_MAX: Final = 65_535
FAILOVER_TIMEOUT_MS: Final = 3000  # After a split vote, Sentinels wait for twice this time.
_DIRECTIVES: Final = ("appendonly yes",)  # so that a node has its data after ``kill``
_HA_PREFIX: Final = "ha-"
_SHARED_PREFIXES: Final = (_HA_PREFIX, "loglevel ", "log-", "syslog-", "hide-user-data-from-log ")
"""What Sentinels get too. A limit such as ``maxclients`` is meant for the application's servers."""
_WILDCARDS: Final = {"*": ANY_ADDRESS, "::*": "::"}  # as the directive ``bind`` spells them


class Site(NamedTuple):
    """The one place of all nodes, from ``--host`` and ``--bind``."""

    host: str  # the IP address or the name by which clients reach the nodes
    host_ips: tuple[str, ...]  # what ``host`` means on this machine; none if it is unknown here
    bind: tuple[str, ...]  # the values of the directive
    listening_ips: tuple[str, ...]  # what those mean

    @property
    def is_exposed(self) -> bool:
        """Whether the nodes listen beyond loopback."""
        return not all(map(is_loopback, self.listening_ips))

    @property
    def own_ip(self) -> str:
        """The IPv4 address at which this machine reaches the nodes, and a cluster has its bus.

        It is one of ``host`` if possible, since some clients take it from CLUSTER NODES.
        """
        candidates = _ipv4([*self.host_ips, *self.listening_ips, HOST])
        return next(filter(self.listens_at, candidates))

    @property
    def is_loopback_by_name(self) -> bool:
        """Whether ``host`` is a name of loopback here, as a machine's own name often is."""
        is_plain = is_ip(self.host) or self.host == "localhost"
        return self.is_direct and not self.is_exposed and not is_plain

    @property
    def is_direct(self) -> bool:
        """Whether ``host`` leads to the nodes without anything that forwards ports."""
        return self.own_ip in self.host_ips

    @property
    def aliases(self) -> list[str]:
        """All hosts by which a user or a node may mean the nodes."""
        loopback = [HOST] if self.listens_at(HOST) else []
        return list(dict.fromkeys([self.host, *self.host_ips, *self.listening_ips, *loopback]))

    def listens_at(self, ip: str) -> bool:
        """Return whether the nodes accept the connections to an address of one host."""
        is_covered = ip in self.listening_ips or ANY_ADDRESS in self.listening_ips
        return is_covered and ip != ANY_ADDRESS and is_own(ip)


def find_site(host: str, bind: Sequence[str]) -> Site:
    """Look up the values of ``--host`` and ``--bind``; the latter may be empty.

    Raises ToolError unless the nodes can listen there.
    """
    host_ips = tuple(resolve(host))
    if ANY_ADDRESS in host_ips:
        raise ToolError(
            f"No client can connect to {host}. Give --host the address that clients use, "
            f"and add --bind {ANY_ADDRESS}"
        )
    own_ips = [each for each in _ipv4(host_ips) if is_own(each)]
    if own_ips and not bind:
        bind = _default_bind(own_ips[0])
    if not bind:
        problem = "is not an address of this machine" if host_ips else "does not resolve here"
        raise ToolError(
            f"--host {host} {problem}. Correct it; or, if it leads clients to this machine, "
            f"say where to listen: --bind ADDRESS, or --bind {ANY_ADDRESS} for all addresses"
        )
    listening_ips = _listening_ips(bind)
    if not _ipv4(listening_ips):
        raise ToolError("--bind needs an IPv4 address of this machine")
    return Site(host, host_ips, tuple(bind), listening_ips)


def _default_bind(ip: str) -> tuple[str, ...]:
    """Return the values of the directive ``bind`` for a node with this address."""
    return _LOCALHOST_BIND if ip == HOST else (ip,)


def _listening_ips(bind: Sequence[str]) -> tuple[str, ...]:
    """Return the addresses of this machine that the values of ``bind`` mean. Raises ToolError."""
    return tuple(ip for value in bind for ip in _bound_by(value))


def _bound_by(value: str) -> list[str]:
    """Return the address that a value of ``bind`` means, if it has one. Raises ToolError."""
    address = value.removeprefix("-")  # The hyphen makes an address optional.
    ips = _ipv4(resolve(address)) if address == "localhost" else [_WILDCARDS.get(address, address)]
    if ips and is_ip(ips[0]) and is_own(ips[0]):
        return ips[:1]
    if address == value or not all(map(is_ip, ips)):
        raise ToolError(
            f"--bind {address} is not an IP address of this machine. "
            f"Correct it, or listen on all addresses: --bind {ANY_ADDRESS}"
        )
    return []


def _ipv4(ips: Iterable[str]) -> list[str]:
    return [each for each in ips if ":" not in each]


class Layout(NamedTuple):
    """The kind of a group, and its nodes."""

    kind: GroupKind
    nodes: tuple[NodeSpec, ...]
    shards: int = 1
    is_pyredis: bool = True  # whether the data servers are; the Sentinels always are
    logins: Mapping[str, Target] = MappingProxyType({})  # by user, with ``--production``
    rules: str = ""  # the absolute path of ``--rules``
    group_name: str = GROUP_NAME  # under which clients ask for the primary
    site: Site | None = None  # with ``--host``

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

    @property
    def is_exposed(self) -> bool:
        """Whether the nodes listen beyond loopback."""
        return self.site is not None and self.site.is_exposed

    @property
    def names_by_address(self) -> dict[str, str]:
        """The name of the node at each ``host:port`` by which a user or a node may mean one."""
        return {f"{host}:{n.port}": n.name for n in self.nodes for host in self.hosts_of(n)}

    def hosts_of(self, node: NodeSpec) -> list[str]:
        """Return all hosts by which a user or a node may mean this node."""
        return self.site.aliases if self.site else [node.host]

    def configured(self, lines: Iterable[str], password: str) -> Layout:
        """Return a copy whose nodes have those of these lines of redis.conf that concern them.

        ``password`` protects every port: whoever can use a Sentinel controls the data.
        """
        own = tuple(lines)
        monitoring = tuple(line for line in own if line.startswith(_SHARED_PREFIXES))
        if self.sentinels and not self.is_pyredis:  # another server would refuse to start
            own = tuple(line for line in own if not line.startswith(_HA_PREFIX))
        if password:
            own = (f"masterauth {quoted(password)}", *own)
            for name in "requirepass", f"sentinel auth-pass {self.group_name}":
                monitoring += (f"{name} {quoted(password)}",)
        if self.is_exposed and self.is_pyredis:
            own = (f"metrics-bind {HOST}", *own)
        login = Target(password=password)
        servers = (n._replace(directives=n.directives + own, login=login) for n in self.servers)
        if password:  # With a user name, AUTH also succeeds after the password has been removed.
            login = login._replace(user="default")
        sentinels = (
            n._replace(directives=n.directives + monitoring, login=login) for n in self.sentinels
        )
        return self._replace(nodes=(*servers, *sentinels))

    def standing_in(self) -> Layout:
        """Return a copy in which pyredis has Redis' defaults, and so loses what Redis loses."""
        stand_ins = {PYREDIS: STAND_IN, PYREDIS_SENTINEL: STAND_IN_SENTINEL}
        nodes = (n._replace(program=stand_ins.get(n.program, n.program)) for n in self.nodes)
        return self._replace(nodes=tuple(nodes))

    def served_by(self, program: Program) -> Layout:
        """Return a copy whose data servers run ``program``, a redis-server compatible binary."""
        servers = [node._replace(program=program) for node in self.servers]
        return self._replace(nodes=(*servers, *self.sentinels), is_pyredis=False)

    def name_of(self, text: str) -> str:
        """Return the name of the node with this address or run ID, or ``text`` if there is none."""
        names = {each.run_id: each.name for each in self.nodes} | self.names_by_address
        return names.get(text, text)


def single(port: int, site: Site | None = None) -> Layout:
    """Return the layout of a single standalone server."""
    nodes = layout.replicated(_nodes(PYREDIS, port, 1, site), _DIRECTIVES)
    return Layout("node", tuple(nodes), site=site)


def monitored(
    port: int,
    replicas: int,
    sentinels: int,
    quorum: int,
    down_after_ms: int,
    timeout_ms: int = 0,
    parallel_syncs: int = 0,
    site: Site | None = None,
    name: str = GROUP_NAME,
) -> Layout:
    """Return the layout of a primary, its replicas, and the Sentinels that monitor them.

    A ``timeout_ms`` or ``parallel_syncs`` of 0 selects the default.
    """
    servers = layout.replicated(_nodes(PYREDIS, port, 1 + replicas, site), _DIRECTIVES)
    has_room = port + SENTINEL_PORT_OFFSET + sentinels <= PORT_MAX
    sentinel_port = port + SENTINEL_PORT_OFFSET if has_room else port - SENTINEL_PORT_OFFSET
    monitors = layout.monitoring(
        _nodes(PYREDIS_SENTINEL, sentinel_port, sentinels, site),
        servers,
        quorum,
        down_after_ms,
        failover_timeout_ms=timeout_ms or FAILOVER_TIMEOUT_MS,
        options=[f"parallel-syncs {name} {parallel_syncs}"] if parallel_syncs else [],
        group_name=name,
    )
    return Layout("sentinel", (*servers, *monitors), group_name=name, site=site)


def clustered(
    port: int, shards: int, replicas: int, timeout_ms: int, site: Site | None = None
) -> Layout:
    """Return the layout of a cluster with evenly divided slots: primaries, then replicas."""
    nodes = _nodes(PYREDIS, port, shards * (1 + replicas), site, PORT_MAX - BUS_PORT_OFFSET)
    by_shard = [nodes[index::shards] for index in range(shards)]
    members = layout.clustered(by_shard, timeout_ms, _DIRECTIVES)
    return Layout("cluster", tuple(members), shards, site=site)


def raft(
    port: int, members: int, timeout_ms: int, site: Site | None = None, name: str = GROUP_NAME
) -> Layout:
    """Return the layout of a Raft group."""
    directives = [] if name == GROUP_NAME else [f"raft-group-name {quoted(name)}"]
    nodes = layout.raft_group(_nodes(PYREDIS, port, members, site), timeout_ms, directives)
    return Layout("raft", tuple(nodes), group_name=name, site=site)


def _nodes(
    program: Program, port: int, count: int, site: Site | None, port_max: int = PORT_MAX
) -> list[NodeSpec]:
    """Return ``count`` nodes with addresses. Raises ToolError if there are too few ports."""
    if site is None and has_addresses(count):
        return [_node_at(program, f"127.0.0.{index + 1}", port) for index in range(count)]
    if port + count > port_max + 1:
        raise ToolError(f"Not enough ports from {port} for {count} nodes")
    first = _node_at(program, HOST, port)
    if site is not None:
        first = first._replace(
            host=site.own_ip,
            announced_host="" if site.host == site.own_ip else site.host,
            directives=(f"bind {' '.join(site.bind)}",),
        )
    return [first._replace(port=port + index) for index in range(count)]


def _node_at(program: Program, ip: str, port: int) -> NodeSpec:
    return NodeSpec(program, port, ip, directives=(f"bind {' '.join(_default_bind(ip))}",))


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
        bind = group.site.bind if group.site else _default_bind(node.host)
        for host, port in itertools.product(_listening_ips(bind), ports_of(node)):
            if _is_in_use(host, port):
                return _address(host, port)
    is_at_localhost = group.site is None or group.site.listens_at(HOST)
    return localhost_in_use(group.nodes[0].port) if is_at_localhost else ""


def check_peers_can_connect(group: Layout) -> None:
    """Raise ToolError if the nodes must reach each other by ``--host``, and cannot.

    The group's ports must be free.
    """
    site = group.site
    if site is None or site.is_direct or not group.discovery_nodes:
        return
    peers = "Sentinels" if group.sentinels else "members"
    need = f"The {peers} connect to the address that they give to clients, but"
    if not site.host_ips:
        raise ToolError(
            f"{need} {site.host} does not resolve here. Add the line '{site.own_ip} {site.host}' "
            f"to the hosts file (/etc/hosts; for a container, docker run --add-host "
            f"{site.host}:{site.own_ip}), or give --host an IP address of this machine"
        )
    listening_ip = ANY_ADDRESS if ANY_ADDRESS in site.listening_ips else site.own_ip
    for node in group.nodes:
        if not is_forwarded(site.host, node.port, listening_ip):
            raise ToolError(
                f"{need} {node.endpoint} does not lead to {listening_ip}:{node.port}. "
                f"Give --host an address at which the nodes listen, or forward (publish) the "
                f"ports {port_ranges(group)} under the same numbers"
            )


def port_ranges(group: Layout) -> str:
    """Return the ports that clients use, as in ``6379-6381 and 26379-26381``."""
    ranges = []
    for nodes in filter(None, (group.servers, group.sentinels)):
        first, last = nodes[0].port, nodes[-1].port
        ranges.append(str(first) if first == last else f"{first}-{last}")
    return " and ".join(ranges)


def localhost_in_use(port: int) -> str:
    """Return the address at which a client of ``localhost`` finds a server on a port, or ""."""
    for host in LOCALHOST:
        if is_listening(Target(host, port)):
            return _address(host, port)
    return ""


def _address(ip: str, port: int) -> str:
    return f"[{ip}]:{port}" if ":" in ip else f"{ip}:{port}"


def _is_in_use(host: str, port: int) -> bool:
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
        allow_rebind(probe)
        if probe.family == socket.AF_INET6:  # As for a server, "::" must not include IPv4.
            probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        try:
            probe.bind((host, port))
        except PermissionError as error:
            raise ToolError(f"Cannot listen at {_address(host, port)}: {reason(error)}") from error
        except OSError:
            return True
    return is_listening(Target(host, port))  # some systems let two servers share a port
