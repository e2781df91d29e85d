"""Where the hosts of a real run are: each has addresses of its own in 127.0.0.0/8. Shell.

Sentinels and cluster nodes tell each other addresses, so a server must have the same one for all.
And the lab must know who talks to whom, or it could make no partition. So a server has two:

    public   127.x.y.N         all others know it by this one, and its own connections come from
                               there (``bind-source-addr``); a proxy listens on it
    private  127.x.y.(128+N)   the server listens on it, with the same port; only the lab knows it

x.y is the number of a port that the run keeps for itself, so several runs never meet.

Scenarios are written for the simulator, where a server is ``a:6379``, or ``10.0.0.1:6379`` in a
cluster. ``as_simulated`` puts these into replies, so that the same conditions fit both.
"""

from __future__ import annotations

import re
import socket
from typing import Final, NamedTuple

from pyredis.protocol.replies import Reply, text
from pyredis.sim.groups import SENTINEL_PORT
from pyredis.sim.scenario import Scenario
from pyredis.sim.server import PORT as SIMULATED_PORT

HOSTS_MAX: Final = 126
PORT: Final = 21379
"""Of all servers. It is not Redis' own, on which a server may listen for all addresses."""
BUS_PORT: Final = PORT + 10_000


class RealHost(NamedTuple):
    """A server or a client."""

    name: str
    address: str
    private_address: str
    simulated_address: str
    simulated_port: int


class Addresses:
    """The hosts of one run."""

    def __init__(self, scenario: Scenario) -> None:
        self._claim = socket.socket()
        self._claim.bind(("127.0.0.1", 0))
        net = "127.{}.{}.".format(*divmod(self._claim.getsockname()[1], 256))
        self._pattern = re.compile(rf"({re.escape(net)}\d+)(?:([: ]){PORT}\b)?")
        self._hosts: dict[str, RealHost] = {}
        names = (*scenario.machines, *(load.name for load in scenario.loads))
        for number, name in enumerate(names, 1):
            simulated = f"10.0.0.{number}" if scenario.is_cluster else name
            port = SENTINEL_PORT if name in scenario.sentinels else SIMULATED_PORT
            host = RealHost(name, f"{net}{number}", f"{net}{128 + number}", simulated, port)
            self._hosts.update(dict.fromkeys((name, host.address, simulated), host))

    def close(self) -> None:
        """Leave the addresses to other runs."""
        self._claim.close()

    def __getitem__(self, name: str) -> RealHost:
        return self._hosts[name]

    def find(self, word: str) -> RealHost | None:
        """The host with that name, public address or simulated address."""
        return self._hosts.get(word)

    def as_simulated(self, reply: Reply) -> Reply:
        """The reply with the simulator's addresses, and its ports where they follow an address."""
        if isinstance(reply, bytes):
            return self._pattern.sub(self._replace, reply.decode("latin-1")).encode("latin-1")
        if isinstance(reply, str) and self._pattern.search(reply):
            return type(reply)(self._pattern.sub(self._replace, reply))
        if not isinstance(reply, list):
            return reply
        found = list(map(self.as_simulated, reply))
        for at, element in enumerate(reply[1:], 1):
            if element in (PORT, b"%d" % PORT) and (host := self.find(text(reply[at - 1]))):
                found[at] = host.simulated_port
        return found

    def _replace(self, match: re.Match[str]) -> str:
        host = self.find(match[1])
        if host is None:
            return match[0]
        return host.simulated_address + (f"{match[2]}{host.simulated_port}" if match[2] else "")
