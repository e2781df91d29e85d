"""All servers of a real run: how they are configured, started and asked. Shell.

This code waits for what it needs, as a script does. The event loop, with the proxies and the
clients in it, runs whenever it waits. So conditions are checked by the same plain functions as in
the simulator.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from pyredis.protocol.replies import NO_ANSWER, Reply, Status, text
from pyredis.sim.real.addresses import BUS_PORT, PORT
from pyredis.sim.real.network import RealNetwork
from pyredis.sim.real.processes import Connection, ServerProcess, StartError
from pyredis.sim.scenario import Scenario
from pyredis.sim.simulation import CLUSTER_DEFAULTS, LAB_DIRECTIVES, NAMING

CONFIG_FILE: Final = "server.conf"
START_S: Final = 60.0
_REPLY_S: Final = 5.0
_LOG_LINES_SHOWN: Final = 20
_SYNCS: Final = {"full-syncs": "sync_full", "partial-syncs": "sync_partial_ok"}


class Servers:
    """The processes of a scenario. It has all of a ``Lab`` that does not depend on steps."""

    def __init__(self, scenario: Scenario, network: RealNetwork) -> None:
        self.scenario = scenario
        self.network = network
        self.processes: dict[str, ServerProcess] = {}
        self._loop = network.loop
        self._starting: list[str] = []
        self._lives: dict[str, dict[str, str]] = {}  # the last INFO of each process, by its run id

    def sleep(self, seconds: float) -> None:
        """Let the event loop run, and notice servers that have ended."""
        self._loop.run_until_complete(asyncio.sleep(seconds))
        for name, process in self.processes.items():
            if not process.is_up:
                self.network.refuse(name)

    # Starting

    def add(self, name: str, folder: Path, program: Sequence[str]) -> ServerProcess:
        """Make a server without files, which does not run yet. Raises OSError."""
        command = [*program, str(folder.absolute() / CONFIG_FILE)]
        command += ["--sentinel"] if name in self.scenario.sentinels else []
        on_line = partial(self.network.note, "log", name)
        self.processes[name] = ServerProcess(self._loop, folder, command, on_line)
        return self.processes[name]

    def configuration(self, name: str) -> str:
        """The text of a server's first configuration file."""
        host = self.network.host(name)
        lines = list(map(self._resolve, self.scenario.directives(name)))
        if self.scenario.is_cluster:
            lines = [*CLUSTER_DEFAULTS, f"cluster-announce-ip {host.address}", *lines]
            lines.append("cluster-enabled yes")
        lines += [
            *LAB_DIRECTIVES,
            f"port {PORT}",
            f"bind {host.private_address}",
            f"bind-source-addr {host.address}",
            "protected-mode no",  # for Redis 7.0 only 127.0.0.1 is local
            "daemonize no",
            "dir .",
            'logfile ""',
        ]
        return "\n".join(lines) + "\n"

    def launch(self, name: str) -> None:
        """Start a server if it is down; ``await_starts`` must follow. Raises StartError."""
        if not self.is_up(name):
            self.network.power_on(name)
            self.network.refuse(name)
            self.processes[name].launch()
            self._starting.append(name)

    def await_starts(self) -> None:
        """Wait until the new servers answer or have ended. Raises StartError if one hangs."""
        deadline_s = self._loop.time() + START_S
        while self._starting:
            if self._loop.time() > deadline_s:
                raise self.start_error(self._starting[0])
            self.sleep(0.02)
            self._starting = [
                name for name in self._starting if self.is_up(name) and not self._admit(name)
            ]

    def _admit(self, name: str) -> bool:
        """Let the others reach a server if it answers; returns whether it does."""
        if self.ask_all(name, [["PING"]]) == [NO_ANSWER]:
            return False
        self.network.listen(name, (PORT, BUS_PORT) if self.scenario.is_cluster else (PORT,))
        return True

    def start_error(self, name: str) -> StartError:
        """The error for a server that does not start."""
        lines = self.processes[name].log()[-_LOG_LINES_SHOWN:]
        return StartError("\n".join([f"{name} does not start:", *lines]))

    # Asking

    def arguments(self, argv: Sequence[str]) -> list[str]:
        """The words of a scenario's command, with addresses and ids in place of names."""
        found: list[str] = []
        for word in argv:
            if argv[0].upper() in NAMING and word in self.scenario.nodes:
                word = f"{{{word}}}"
            is_address = word[:1] == "{" and word[1:-1] in self.scenario.machines
            found += self._resolve(word).split() if is_address else [self._resolve(word)]
        return found

    def _resolve(self, line: str) -> str:
        for name in self.scenario.machines if "{" in line else ():
            address = self.network.host(name).address
            line = line.replace(f"{{{name}}}", f"{address} {PORT}")
            line = line.replace(f"{{{name}.host}}", address).replace(f"{{{name}.ip}}", address)
            line = line.replace(f"{{{name}.port}}", str(PORT))
            if f"{{{name}.id}}" in line:
                line = line.replace(f"{{{name}.id}}", text(self.ask(name, ["CLUSTER", "MYID"])))
        return line

    def connect(self, name: str) -> Connection:
        """A new connection, on which no fault of the network acts."""
        return Connection(self.network.host(name).private_address)

    def ask_all(self, name: str, requests: Sequence[Sequence[str]]) -> list[Reply]:
        """The replies as they are; NO_ANSWER if the server is down, paused or silent."""

        async def ask() -> list[Reply]:
            with contextlib.closing(self.connect(name)) as connection:
                async with asyncio.timeout(_REPLY_S):
                    return [reply async for reply in connection.ask(requests)]

        if name in self.processes and self.processes[name].can_answer:
            with contextlib.suppress(TimeoutError):
                return self._loop.run_until_complete(ask())
        return [NO_ANSWER] * len(requests)

    def info(self, name: str, *sections: str) -> dict[str, str]:
        """The fields of INFO; none if it does not answer."""
        reply = self.ask(name, ["INFO", *sections])
        lines = text(reply).splitlines() if isinstance(reply, bytes) else []
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def count_syncs(self, names: Iterable[str]) -> Counter[str]:
        """Ask these for their syncs; returns the sums of all processes that were ever asked."""
        for name in set(names) & set(self.scenario.nodes):
            if fields := self.info(name, "server", "stats"):
                self._lives[fields["run_id"]] = fields
        sums = Counter(dict.fromkeys(_SYNCS, 0))
        for fields in self._lives.values():
            sums.update({counter: int(fields[field]) for counter, field in _SYNCS.items()})
        return sums

    # The lab, as conditions see it

    def ask(self, node: str, argv: list[str]) -> Reply:
        """The reply to a command that does not block, with the addresses of the simulator."""
        (reply,) = self.ask_all(node, [self.arguments(argv)])
        return self.network.addresses.as_simulated(reply)

    def digest(self, node: str) -> str:
        """The digest from DEBUG DIGEST, "" if it does not answer."""
        reply = self.ask(node, ["DEBUG", "DIGEST"])
        return text(reply) if isinstance(reply, Status) else ""

    def position(self, node: str) -> tuple[str, int] | None:
        """Replication id and offset, None if it does not answer."""
        fields = self.info(node, "replication")
        if not fields:
            return None
        offset = fields.get("slave_repl_offset", fields["master_repl_offset"])
        return fields["master_replid"], int(offset)

    def log(self, node: str) -> list[str]:
        """All lines of the log, with the addresses of the simulator."""
        return list(map(self.network.addresses.as_simulated, self.processes[node].log()))

    def is_up(self, node: str) -> bool:
        """Whether its process runs."""
        return node in self.processes and self.processes[node].is_up

    def unsettled(self) -> str:
        """Nothing: liveness is not checked on real processes."""
        return ""

    def watchers(self) -> list[str]:
        """All Sentinels, or all nodes of the cluster."""
        return list(self.scenario.sentinels or self.scenario.nodes)

    def node_at(self, host: str, port: str) -> str:
        """Whose address that is."""
        found = self.network.addresses.find(host)
        return f"{host}:{port}" if found is None else found.name
