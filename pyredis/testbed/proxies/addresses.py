"""The loopback addresses of a run on real processes: each host has its own in 127.0.0.0/8.

Sentinels and cluster nodes exchange addresses, so all peers must know a server by the same one. And
the lab must know both ends of each connection to simulate partitions. So a server has two
addresses:

    public   127.x.y.N         peers know it by this one, and its outgoing connections come from
                               it (``bind-source-addr``); a proxy listens on it
    private  127.x.y.(128+N)   the server listens on it, with the same port; only the lab knows it

x.y is the number of a port that the run reserves, so concurrent runs never collide.

Scenarios are written for the simulator, where a server is ``a:6379``, or ``10.0.0.1:6379`` in a
cluster. ``as_simulated`` rewrites replies to these addresses, so the same conditions work in both.
"""

import re
import socket
from typing import Final, NamedTuple

from pyredis.lab.nodes.server import PORT as SIMULATED_PORT
from pyredis.lab.scenario.groups import SENTINEL_PORT
from pyredis.lab.scenario.model import Scenario
from pyredis.protocol.client.replies import Reply, text

HOSTS_MAX: Final = 126
PORT: Final = 21379
"""The port of all servers. Not 6379, where another Redis may be listening on all addresses."""
BUS_PORT: Final = PORT + 10_000


class RealHost(NamedTuple):
    """The name and addresses of a server or client in a run on real processes."""

    name: str
    address: str
    private_address: str
    simulated_address: str
    simulated_port: int


class RealAddresses:
    """The address assignment for all hosts of one run on real processes."""

    def __init__(self, scenario: Scenario) -> None:
        self._claim = socket.socket()
        self._claim.bind(("127.0.0.1", 0))
        net = "127.{}.{}.".format(*divmod(self._claim.getsockname()[1], 256))
        self._pattern = re.compile(rf"({re.escape(net)}\d+)(?:([: ]){PORT}\b)?")
        self._hosts: dict[str, RealHost] = {}
        names = (*scenario.servers, *(load.name for load in scenario.loads))
        for number, name in enumerate(names, 1):
            simulated = f"10.0.0.{number}" if scenario.is_cluster else name
            port = SENTINEL_PORT if name in scenario.sentinels else SIMULATED_PORT
            host = RealHost(name, f"{net}{number}", f"{net}{128 + number}", simulated, port)
            self._hosts.update(dict.fromkeys((name, host.address, simulated), host))

    def close(self) -> None:
        """Release the address range for other runs."""
        self._claim.close()

    def __getitem__(self, name: str) -> RealHost:
        return self._hosts[name]

    def find(self, word: str) -> RealHost | None:
        """Return the host with this name, public address or simulated address, or None."""
        return self._hosts.get(word)

    def as_simulated(self, reply: Reply) -> Reply:
        """Replace the real addresses and ports in a reply with those of the simulator."""
        if isinstance(reply, bytes):
            return self._pattern.sub(self._replace, reply.decode("latin-1")).encode("latin-1")
        if isinstance(reply, str) and self._pattern.search(reply):
            return type(reply)(self._pattern.sub(self._replace, reply))
        if not isinstance(reply, list):
            return reply
        found = list(map(self.as_simulated, reply))
        # A port can also be an element of its own, which follows that of its host.
        for at, element in enumerate(reply[1:], 1):
            if element in (PORT, b"%d" % PORT) and (host := self.find(text(reply[at - 1]))):
                found[at] = host.simulated_port
        return found

    def _replace(self, match: re.Match[str]) -> str:
        address, port_separator = match.groups()
        host = self.find(address)
        if host is None:
            return match[0]
        port = f"{port_separator}{host.simulated_port}" if port_separator else ""
        return host.simulated_address + port
