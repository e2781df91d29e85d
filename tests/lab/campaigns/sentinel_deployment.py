"""Random deployments: groups, Sentinels, names, persistence, the network and the clients.

``sentinel.py`` adds the faults. Most deployments have one group. The others have several small
ones under the same Sentinels, which share an epoch counter and the links between the Sentinels.
"""

from collections.abc import Iterator
from random import Random
from typing import Final

from pyredis.lab.clients.load import Load, Wait
from pyredis.lab.scenario.actions.operator import Command
from pyredis.lab.scenario.model import NodeDirective, Step
from pyredis.lab.scenario.network_settings import Latency, NetworkSetting, PacketLoss
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from tests.lab.campaigns.faults import FaultGenerator

NAME: Final = "mymaster"
_SPELLINGS: Final = {
    "name": ("{%s.host}",),
    "address": ("{%s.ip}",),
    "aliases": ("{%s.host}", "{%s.host}.lab", "{%s.host}.svc.lab", "{%s.ip}"),
    "ipv6": ("{%s.ip6}", "{%s.ip6-long}"),
    "any": ("{%s.host}", "{%s.host}.lab", "{%s.ip}", "{%s.ip6}"),
}
"""How the configuration files of a deployment refer to a host (``pyredis/lab/world/dns.py``)."""
NAMED: Final = ("name", "aliases", "any")
"""The styles that use host names."""
_AOF: Final = ("appendonly yes", "aof-load-corrupt-tail-max-size 65536")
_PERSISTENCE: Final = (
    (),
    ('save ""',),
    ("save 2 1",),
    _AOF,
    (*_AOF, "appendfsync always"),
    (*_AOF, "appendfsync no"),
)
_LONG_TIMEOUT_MS: Final = 8000  # With the default, a split vote would cost six minutes.
_ATTACH_US: Final = 100 * US_PER_MS  # when replicas without a ``replicaof`` line get the command


class Deployment(FaultGenerator):
    """The randomly chosen hosts and settings of one scenario."""

    def __init__(self, rng: Random) -> None:
        super().__init__(rng)
        self.groups = self._draw_groups()  # the servers of each, its first primary first
        self.data_nodes = tuple(node for nodes in self.groups.values() for node in nodes)
        count = 3 if len(self.groups) > 1 else self.one_of(1, 2, 3, 3, 3, 3, 4, 5)
        self.sentinels = tuple("stuvw"[:count])
        self.servers = (*self.data_nodes, *self.sentinels)
        self.majority = count // 2 + 1
        self.quorum = self.one_of(self.majority, 1 + rng.randrange(count))
        self.down_after_ms = self.one_of(1000, 1000, 3000, 300 if len(self.groups) == 1 else 2000)
        self.timeout_ms = self.one_of(_LONG_TIMEOUT_MS, *rng.sample(range(2000, 8000, 1000), 2))
        self.naming = self.one_of("name", "name", "address", "aliases", "aliases", "ipv6", "any")
        self.delay_us = self.one_of(50, 200, 2000, 5000)
        self.is_lossy = self.chance(1, 8)
        self.by_address: list[str] = []  # Sentinels that monitor an IP address, whatever ``naming``
        self.renamed = ""  # a command that the servers know by another name
        replicas = [node for nodes in self.groups.values() for node in nodes[1:]]
        # After a restart these are primaries, until a failover has rewritten their files.
        self.attached = [node for node in replicas if self.chance(2, 5)]

    def _draw_groups(self) -> dict[str, tuple[str, ...]]:
        if self.chance(4, 5):
            return {NAME: tuple("abcd"[: self.one_of(2, 3, 3, 3, 4)])}
        letters = "abcde"[: self.one_of(2, 3, 4, 5)]
        return {f"group_{each}": (f"{each}1", f"{each}2") for each in letters}

    def chance(self, times: int, of: int) -> bool:
        """Return True with the probability ``times / of``."""
        return self.rng.randrange(of) < times

    def spelled(self, server: str) -> str:
        """Return a placeholder for one of a host's names or addresses, such as ``{a.ip}``."""
        return str(self.one_of(*_SPELLINGS[self.naming]) % server)

    def announced(self, server: str) -> str:
        """Return the host to announce, or "" to let the connection's own address be used."""
        return self.spelled(server) if self.naming == "name" or self.chance(1, 2) else ""

    def group_options(self) -> dict[str, int]:
        """Return the timeouts that every group uses, by their names in sentinel.conf."""
        return {"down-after-milliseconds": self.down_after_ms, "failover-timeout": self.timeout_ms}

    def config(self) -> Iterator[NodeDirective]:
        """Yield the configuration directives of all hosts."""
        for nodes in self.groups.values():
            has_priorities = len(nodes) > 2 and self.chance(1, 3)
            for node in nodes:
                lines = self._server_lines(node, nodes[0], has_priorities)
                yield from (NodeDirective(node, line) for line in lines)
        options = {
            **self.group_options(),
            "parallel-syncs": self.one_of(1, 2),
        }
        for sentinel in self.sentinels:
            lines = self._sentinel_lines(sentinel, options)
            yield from (NodeDirective(sentinel, line) for line in lines)

    def _server_lines(self, node: str, primary: str, has_priority: bool) -> Iterator[str]:
        if node != primary and node not in self.attached:
            yield f"replicaof {self.spelled(primary)} {{{primary}.port}}"
        yield "repl-diskless-sync-delay 0"
        yield f"repl-timeout {self.rng.randrange(3, 10)}"
        yield "repl-ping-replica-period 2"
        if self.naming != "name":
            yield f'replica-announce-ip "{self.announced(node)}"'
        if self.renamed:
            yield f"rename-command {self.renamed} HIDDEN"
        if has_priority:
            yield f"replica-priority {self.one_of(0, 10, 100)}"
        yield from self.one_of(*_PERSISTENCE)

    def _sentinel_lines(self, sentinel: str, options: dict[str, object]) -> Iterator[str]:
        if self.naming not in NAMED:
            yield "sentinel resolve-hostnames no"
        if self.naming != "name":
            yield f'sentinel announce-ip "{self.announced(sentinel)}"'
            if self.naming not in NAMED or self.chance(1, 2):
                yield "sentinel announce-hostnames no"
        for name, (primary, *_) in self.groups.items():
            host = f"{{{primary}.ip}}" if sentinel in self.by_address else self.spelled(primary)
            address = f"{host} {{{primary}.port}}"
            yield f"sentinel monitor {name} {address} {self.quorum}"
            yield from (f"sentinel {option} {name} {value}" for option, value in options.items())

    def initial_steps(self) -> Iterator[Step]:
        """Yield the REPLICAOF commands for the replicas that have no ``replicaof`` directive."""
        for primary, *replicas in self.groups.values():
            for node in (each for each in replicas if each in self.attached):
                address = self.spelled(primary), f"{{{primary}.port}}"
                yield command(_ATTACH_US, node, "REPLICAOF", *address)

    def network(self) -> Iterator[NetworkSetting]:
        """Yield the network settings: the range of delays, and possibly a packet loss rate."""
        yield Latency(self.delay_us, self.delay_us * self.rng.randrange(2, 10))
        if self.is_lossy:
            yield PacketLoss(self.rng.randrange(1, 5000))

    def loads(self, end_us: int) -> Iterator[Load]:
        """Yield the client workloads, which run until ``end_us``.

        Each group has a client that asks the Sentinels for the primary. A single group may also
        have one that finds the primary by asking the data nodes.
        """
        loads = []
        for number, name in enumerate(self.groups):
            wait = self.one_of(None, Wait(1, self.rng.randrange(20, 200)))
            loads.append(
                Load(f"x{number}", self.sentinels, finds_primary=True, group=name, wait=wait)
            )
        if len(self.groups) == 1 and self.chance(1, 3):
            loads.append(Load("y", self.data_nodes, finds_primary=True))
        for load in loads:
            interval_us = self.rng.randrange(80, 200) * len(self.groups) * US_PER_MS // 2
            interval_us = max(interval_us, 100 * US_PER_MS)
            yield load._replace(interval_us=interval_us, start_us=US_PER_S, end_us=end_us)


def command(time_us: int, server: str, *argv: str) -> Step:
    """Return the scenario step that sends the command ``argv`` to a host at ``time_us``."""
    return Step(time_us, Command(server, argv))
