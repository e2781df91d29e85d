"""The doctor's connections: it logs in to each server once, and keeps what the server says."""

import contextlib
import re
import socket
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from pyredis.protocol.client.blocking import (
    Client,
    ClientError,
    ResponseError,
    Target,
    TransportError,
)
from pyredis.protocol.client.replies import Failure, text
from pyredis.tools.doctor.facts import Finding, Server, names, unchecked, warning

TIMEOUT_S: Final = 3.0  # longer than the period of Sentinel's hello messages
_LOOPBACK: Final = re.compile(r"-?(127\.[\d.]+|::1|localhost)")  # "-" is from the directive bind
_SOME_REMOTE_ADDRESS: Final = "198.51.100.1"  # reserved for documentation (RFC 5737)
_DIRECTIVES: Final = (
    "appendonly save startup-guard min-replicas-to-write min-replicas-max-lag bind protected-mode "
    "timeout tcp-keepalive maxclients masteruser masterauth port tls-port tls-replication "
    "repl-ping-replica-period"
).split()

Address = tuple[str, int]


class Survey:
    """The connections of one examination. ``close`` closes them."""

    def __init__(self, login: Target, sentinel_password: str) -> None:
        """Use the TLS options and credentials of ``login``, or else the Sentinels' password."""
        self.login = login
        self.clients: dict[Server, Client] = {}  # one for each server that has answered
        self.failures: dict[Address, ClientError] = {}  # for each address that has not
        # Sentinels have users of their own, often only the default one.
        logins = [
            (login.user, login.password),
            ("", sentinel_password),
            (login.user, sentinel_password),
        ]
        self._credentials = [
            (user, password) for user, password in dict.fromkeys(logins) if password
        ]
        self._by_address: dict[Address, Server] = {}

    def close(self) -> None:
        """Close all connections."""
        for client in self.clients.values():
            client.close()

    @property
    def nodes(self) -> list[Server]:
        """The data nodes that have answered."""
        return [each for each in self.clients if each.mode != "sentinel"]

    @property
    def sentinels(self) -> list[Server]:
        """The Sentinels that have answered."""
        return [each for each in self.clients if each.mode == "sentinel"]

    def visit(self, address: Address) -> Server:
        """Return the server at an address, asking it only once. Raises ClientError."""
        if address not in self._by_address:
            host, port = address
            target = self.login._replace(host=host, port=port, password="")
            if address != (self.login.host, self.login.port) or self._by_address:
                target = target._replace(unix_path="")  # a socket leads only to the first server
            client = self._log_in(target)
            try:
                self._by_address[address] = self._identify(client)
            finally:
                if client not in self.clients.values():
                    client.close()
        return self._by_address[address]

    def find(self, address: Address) -> Server | None:
        """Return the server at an address, or None after recording why it does not answer."""
        if address not in self.failures:
            try:
                return self.visit(address)
            except ClientError as error:
                self.failures[address] = error
        return None

    def reach(self, addresses: Iterable[Address]) -> list[Server]:
        """Return the servers that ``find`` finds at these addresses, each once."""
        return list(dict.fromkeys(filter(None, map(self.find, addresses))))

    def is_hidden(self, address: Address, *, is_seen_up: bool) -> bool:
        """Return whether a server runs that the doctor cannot examine.

        Either it refuses the doctor's login, or ``is_seen_up``: another member reaches it.
        """
        return self.find(address) is None and (
            is_seen_up or isinstance(self.failures[address], ResponseError)
        )

    def absentees(self, seen_up: Iterable[Address]) -> Iterator[Finding]:
        """Yield a finding for each address without an answer. Members reach those ``seen_up``."""
        running = set(seen_up)
        for address, failure in self.failures.items():
            host, port = address
            name = f"{host}:{port}"
            if self.is_hidden(address, is_seen_up=address in running):
                cure = ""
                if isinstance(failure, ResponseError):
                    cure = "Give the doctor its login; that of a Sentinel with --sentinel-pass."
                yield unchecked(f"{name} runs, but was not examined", failure, cure)
            else:
                yield warning(
                    f"{name} is a member, but does not answer. {str(failure).rstrip('.')}.",
                    "It is down, or has announced an address at which nobody reaches it.",
                    "Start it, or correct the address that it announces.",
                    "wrong-address",
                )

    def unread_settings(self) -> Iterator[Finding]:
        """Yield a finding if there are nodes whose settings are unknown."""
        if refused := names(node for node in self.nodes if not node.config):
            yield unchecked(f"The settings of {refused}", "CONFIG GET was refused")

    def denials(self, server: Server, user: str, commands: Iterable[Sequence[str]]) -> list[str]:
        """Return why a server would deny commands to a user; [] if it allows all of them.

        ACL DRYRUN runs none of them. Raises ClientError, for example before Redis 7.
        """
        call = self.clients[server].call
        replies = [text(call("ACL", "DRYRUN", user or "default", *words)) for words in commands]
        return list(dict.fromkeys(reply for reply in replies if reply != "OK"))

    def login_error(self, server: Server, user: str, password: str) -> str:
        """Log in to a server with these credentials, and return its refusal or "".

        Raises TransportError.
        """
        target = self.clients[server].target._replace(user=user, password=password)
        try:
            with Client(target, TIMEOUT_S) as client:
                reply = str(client.request("PING"))
        except ResponseError as error:
            return error.reply
        return reply if reply.startswith("NOAUTH") else ""  # any other error follows a login

    def _identify(self, client: Client) -> Server:
        target = client.target
        info = client.info()
        if "run_id" not in info:
            raise ClientError(f"{target.name} is not a Redis server: its INFO has no run_id")
        for server in self.clients:
            if server.info["run_id"] == info["run_id"]:  # known under another name
                return server
        server = Server(target.name, _machine(target.host), info)
        with contextlib.suppress(ResponseError):  # a Sentinel has no CONFIG, and an ACL may deny it
            server.config = {name: client.config(name) for name in _DIRECTIVES}
        server.is_open = _is_open(server, target)
        self.clients[server] = client
        return server

    def _log_in(self, target: Target) -> Client:
        """Connect with the first credentials that the server accepts, or else without one."""
        refusal = None
        for user, password in self._credentials:
            try:
                return Client(target._replace(user=user, password=password), TIMEOUT_S)
            except ResponseError as error:
                refusal = error
        if refusal is not None and not _serves_anonymously(target):
            raise refusal
        return Client(target, TIMEOUT_S)


def neighbors(node: Server) -> list[Address]:
    """Return the addresses of a node's primary and of its replicas."""
    found = []
    if "master_host" in node.info:
        found.append((node.info["master_host"], node.number("master_port")))
    for value in node.info.values():
        if replica := re.match(r"ip=(.*?),port=(\d+),state=", value):
            found.append((replica[1], int(replica[2])))
    # A program that downloads a snapshot is listed as a replica without a port.
    return [(_seen_from_here(host, node), port) for host, port in found if port]


def _seen_from_here(host: str, reporter: Server) -> str:
    """Translate a loopback address in the reply of a remote node to that node's machine."""
    is_remote = reporter.machine != "localhost"
    return reporter.machine if is_remote and _LOOPBACK.fullmatch(host) else host


def _serves_anonymously(target: Target) -> bool:
    """Return whether a client without a password or a certificate may run commands."""
    try:
        with Client(target._replace(password="", cert_file="", key_file=""), TIMEOUT_S) as client:
            # A Sentinel has no DBSIZE, and an ACL often allows data commands but not INFO.
            replies = client.pipeline([("INFO", "server"), ("DBSIZE",)])
    except TransportError:
        return False
    return not all(isinstance(reply, Failure) for reply in replies)


def _is_open(server: Server, target: Target) -> bool:
    """Return whether other machines can run commands on a server without logging in."""
    if not _serves_anonymously(target):
        return False
    if not _LOOPBACK.fullmatch(resolve(target.host)):
        return True
    if server.config:
        is_bound = all(map(_LOOPBACK.fullmatch, server.config["bind"].split()))
        return not is_bound and server.config["protected-mode"] != "yes"
    # A Sentinel has no CONFIG GET, so it is tried at this machine's outward address. A data node is
    # not, since it would count a refusal in rejected_connections.
    outward = _source_address(_SOME_REMOTE_ADDRESS) if server.mode == "sentinel" else ""
    return bool(outward) and _serves_anonymously(target._replace(host=outward, insecure=True))


def resolve(host: str) -> str:
    """Return an IP address of a host, or its name if the lookup fails."""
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
    ip = resolve(host)
    return "localhost" if _LOOPBACK.fullmatch(ip) or _source_address(ip) == ip else ip
