"""Finds all servers of a deployment from the address of any one, and collects their facts.

A cluster node lists the others in CLUSTER NODES, and a Sentinel lists its groups. A data node names
its primary and its replicas in INFO. It does not know its Sentinels, but these publish their
addresses on it every two seconds.
"""

from __future__ import annotations

import contextlib
import re
import socket
from collections.abc import Iterable, Iterator
from itertools import product
from typing import Final

from pyredis.protocol.client.blocking import (
    Client,
    ClientError,
    ResponseError,
    Target,
    TransportError,
)
from pyredis.protocol.client.info import parse_pairs
from pyredis.protocol.client.replies import Failure
from pyredis.tools.cluster.open_slots import diagnose, opened
from pyredis.tools.cluster.views import View, query_view
from pyredis.tools.console import ToolError
from pyredis.tools.doctor.facts import Deployment, Group, OpenSlot, Server

_TIMEOUT_S: Final = 3.0  # longer than the period of Sentinel's hello messages
_HELLO_CHANNEL: Final = "__sentinel__:hello"
_LOOPBACK: Final = re.compile(r"-?(127\.[\d.]+|::1|localhost)")  # "-" is from the directive bind
_SOME_REMOTE_ADDRESS: Final = "198.51.100.1"  # reserved for documentation (RFC 5737)
_DIRECTIVES: Final = (
    "appendonly save startup-guard min-replicas-to-write min-replicas-max-lag bind protected-mode "
    "timeout tcp-keepalive cluster-require-full-coverage maxclients"
).split()

Address = tuple[str, int]


class Discovery:
    """The connections of one examination. ``close`` closes them."""

    def __init__(self, login: Target, sentinel_password: str) -> None:
        """Use the TLS options and credentials of ``login``, or else the Sentinels' password."""
        self._login = login
        # Sentinels have users of their own, often only the default one.
        pairs = (login.user, login.password), *product(("", login.user), [sentinel_password])
        self._credentials = [pair for pair in dict.fromkeys(pairs) if pair[1]]
        self._clients: dict[Server, Client] = {}
        self._by_address: dict[Address, Server] = {}
        self._found = Deployment()

    def close(self) -> None:
        """Close all connections."""
        for client in self._clients.values():
            client.close()

    def explore(self, address: Address) -> Deployment:
        """Return the deployment that a server belongs to. Raises ClientError and ToolError."""
        entry = self._visit(address)
        if entry.mode == "cluster":
            self._explore_cluster(entry)
        elif entry.mode == "sentinel":
            for reply in self._clients[entry].call("SENTINEL", "MASTERS"):
                self._explore_monitored(entry, parse_pairs(reply)["name"])
        else:
            self._explore_from_node(entry)
        if not self._found.groups:
            raise ToolError(f"{entry.name} serves no slots and monitors no group.")
        if refused := [node.name for node in self._found.nodes if not node.config]:
            self._found.not_checked.append(
                f"CONFIG GET was refused, so settings were not checked on {', '.join(refused)}."
            )
        return self._found

    def _explore_cluster(self, entry: Server) -> None:
        found, primaries = self._found, dict[Server, View]()
        found.is_cluster = True
        view = query_view(self._clients[entry])
        shards = {line.id: Group(line.address) for line in view.lines.values() if line.slots}
        for line in filter(lambda line: line.is_member, view.lines.values()):
            host = line.hostname if self._login.tls and line.hostname else line.host
            for server in [entry] if line is view.myself else self._reach([(host, line.port)]):
                try:
                    found.views.append(own := query_view(self._clients[server]))
                except ClientError as error:  # it is loading, for example
                    found.unreachable[server.name] = str(error)
                else:
                    primaries |= {server: own} if own.myself.is_primary else {}
                if shard := shards.get(line.id if line.is_primary else line.primary_id):
                    shard.nodes.append(server)
        found.groups += shards.values()
        for slot in opened([*primaries.values()]):
            try:
                found.open_slots.append(self._open_slot(slot, primaries))
            except ClientError as error:
                found.uncounted_slots[slot] = str(error)

    def _open_slot(self, slot: int, primaries: dict[Server, View]) -> OpenSlot:
        counts = {
            view.myself.id: self._clients[server].call("CLUSTER", "COUNTKEYSINSLOT", slot)
            for server, view in primaries.items()
        }
        keys = {s.name: count for s, view in primaries.items() if (count := counts[view.myself.id])}
        return OpenSlot(diagnose(slot, [*primaries.values()], counts), keys)

    def _explore_monitored(self, sentinel: Server, name: str, known: Iterable[Server] = ()) -> None:
        def addresses(replies: list[list[bytes]]) -> list[Address]:
            return [(each["ip"], int(each["port"])) for each in map(parse_pairs, replies)]

        call = self._clients[sentinel].call
        primary, peers = call("SENTINEL", "MASTER", name), call("SENTINEL", "SENTINELS", name)
        listed = [primary, *call("SENTINEL", "REPLICAS", name)]
        nodes = list(dict.fromkeys([*self._reach(addresses(listed)), *known]))
        down = [each for each in listed if "s_down" in parse_pairs(each)["flags"]]
        sentinels = [sentinel, *self._reach(addresses(peers))]
        quorum = int(parse_pairs(primary)["quorum"])
        misjudged = self._reach(addresses(down))
        self._found.groups.append(Group(name, nodes, sentinels, 1 + len(peers), quorum, misjudged))

    def _explore_from_node(self, entry: Server) -> None:
        nodes = [entry]
        for node in nodes:  # the list grows: this is a breadth-first search
            nodes += [each for each in self._reach(_neighbors(node)) if each not in nodes]
        # Sentinels do not connect to the replicas of replicas, so the primary is asked.
        primary = next((each for each in nodes if each.is_primary), entry)
        count = None
        try:
            _, count = self._clients[primary].call("PUBSUB", "NUMSUB", _HELLO_CHANNEL)
            for address, name in self._listen_for_sentinels(primary, count):
                for sentinel in self._reach([address]):
                    self._explore_monitored(sentinel, name, nodes)
                    return
        except ClientError as error:
            self._found.not_checked.append(f"Sentinels were not checked. {error}")
        self._found.groups.append(Group(primary.name, nodes, known_sentinels=count))

    def _listen_for_sentinels(self, node: Server, count: int) -> Iterator[tuple[Address, str]]:
        """Yield the address and the group's name from each hello message. Raises ClientError.

        ``count`` is the number of Sentinels that are connected to the node.
        """
        client = self._clients[node]
        if count:
            client.call("SUBSCRIBE", _HELLO_CHANNEL)
        # A replica gets each hello twice: directly, and through replication.
        for _ in range(2 * count):
            if hello := re.match(rb"([^,]+),(\d+),[^,]*,[^,]*,([^,]*),", client.read()[2]):
                host, port, name = (
                    each.decode("utf-8", "surrogateescape") for each in hello.groups()
                )
                yield (host, int(port)), name

    def _reach(self, addresses: Iterable[Address]) -> list[Server]:
        """Return the servers at these addresses, and record those that do not answer."""
        servers = []
        for host, port in addresses:
            if f"{host}:{port}" not in self._found.unreachable:
                try:
                    servers.append(self._visit((host, port)))
                except ClientError as error:
                    self._found.unreachable[f"{host}:{port}"] = str(error)
        return list(dict.fromkeys(servers))

    def _visit(self, address: Address) -> Server:
        """Return the server at an address, asking it only once. Raises ClientError."""
        if address not in self._by_address:
            target = self._login._replace(host=address[0], port=address[1], password="")
            if address != (self._login.host, self._login.port) or self._by_address:
                target = target._replace(unix_path="")  # a socket leads only to the first server
            client = self._log_in(target)
            try:
                self._by_address[address] = self._identify(client)
            finally:
                if client not in self._clients.values():
                    client.close()
        return self._by_address[address]

    def _identify(self, client: Client) -> Server:
        target, info = client.target, client.info()
        if "run_id" not in info:
            raise ClientError(f"{target.name} is not a Redis server: its INFO has no run_id")
        for server in self._clients:
            if server.info["run_id"] == info["run_id"]:  # known under another name
                return server
        server = Server(target.name, _machine(target.host), info)
        with contextlib.suppress(ResponseError):  # a Sentinel has no CONFIG, and an ACL may deny it
            server.config = {name: client.config(name) for name in _DIRECTIVES}
        server.is_open = _is_open(server, target)
        self._clients[server] = client
        return server

    def _log_in(self, target: Target) -> Client:
        """Connect with the first credentials that the server accepts, or else without one."""
        refusal = None
        for user, password in self._credentials:
            try:
                return Client(target._replace(user=user, password=password), _TIMEOUT_S)
            except ResponseError as error:
                refusal = error
        if refusal is not None and not _serves_anonymously(target):
            raise refusal
        return Client(target, _TIMEOUT_S)


def _neighbors(node: Server) -> list[Address]:
    """Return the addresses of a node's primary and of its replicas."""
    found = []
    if "master_host" in node.info:
        found.append((node.info["master_host"], node.number("master_port")))
    for text in node.info.values():
        if replica := re.match(r"ip=(.*?),port=(\d+),state=", text):
            found.append((replica[1], int(replica[2])))
    return [
        # A loopback address in the reply of a remote node means that node's machine.
        (node.machine if node.machine != "localhost" and _LOOPBACK.fullmatch(host) else host, port)
        for host, port in found
        if port  # a program that downloads a snapshot is listed as a replica without a port
    ]


def _serves_anonymously(target: Target) -> bool:
    """Return whether a client without a password or a certificate may run commands."""
    try:
        with Client(target._replace(password="", cert_file="", key_file=""), _TIMEOUT_S) as client:
            # A Sentinel has no DBSIZE, and an ACL often allows data commands but not INFO.
            replies = client.pipeline([("INFO", "server"), ("DBSIZE",)])
    except TransportError:
        return False
    return not all(isinstance(reply, Failure) for reply in replies)


def _is_open(server: Server, target: Target) -> bool:
    """Return whether other machines can run commands on a server without logging in."""
    if not _serves_anonymously(target):
        return False
    if not _LOOPBACK.fullmatch(_resolve(target.host)):
        return True
    if server.config:
        is_bound = all(map(_LOOPBACK.fullmatch, server.config["bind"].split()))
        return not is_bound and server.config["protected-mode"] != "yes"
    # A Sentinel has no CONFIG GET, so it is tried at this machine's outward address. A data node is
    # not, since it would count a refusal in rejected_connections.
    outward = _source_address(_SOME_REMOTE_ADDRESS) if server.mode == "sentinel" else ""
    return bool(outward) and _serves_anonymously(target._replace(host=outward, insecure=True))


def _resolve(host: str) -> str:
    with contextlib.suppress(OSError):
        return str(socket.getaddrinfo(host, None)[0][4][0])
    return host


def _source_address(ip: str) -> str:
    """Return this machine's address on the route to ``ip``; "" if there is no route."""
    family = socket.AF_INET6 if ":" in ip else socket.AF_INET
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((ip, 9))  # with UDP, this sends nothing
        return str(probe.getsockname()[0])
    return ""


def _machine(host: str) -> str:
    """Return what identifies the machine of a host that has just been reached."""
    ip = _resolve(host)
    return "localhost" if _LOOPBACK.fullmatch(ip) or _source_address(ip) == ip else ip
