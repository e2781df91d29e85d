"""Configuring, starting and querying the servers of a run on real processes.

This code is synchronous, like a script. The event loop, with the proxies and clients, runs whenever
the code waits. So conditions are checked by the same plain functions as in the simulator.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from pyredis.lab.real.addresses import BUS_PORT, PORT
from pyredis.lab.real.network import RealNetwork
from pyredis.lab.real.processes import DirectConnection, ServerProcess
from pyredis.lab.scenario.configuration import ADDRESS_COMMANDS, CLUSTER_DEFAULTS, LAB_DIRECTIVES
from pyredis.lab.scenario.model import Scenario
from pyredis.local import StartError
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import NO_ANSWER, Reply, Status, text

CONFIG_FILE: Final = "server.conf"
START_S: Final = 60.0
_REPLY_S: Final = 5.0
_LOG_LINES_SHOWN: Final = 20
_SYNCS: Final = {"full-syncs": "sync_full", "partial-syncs": "sync_partial_ok"}


class Servers:
    """A scenario's real server processes, and the queries that its conditions make of them."""

    def __init__(self, scenario: Scenario, network: RealNetwork) -> None:
        self.scenario = scenario
        self.network = network
        self.processes: dict[str, ServerProcess] = {}
        self._loop = network.loop
        self._starting: list[str] = []
        self._last_info: dict[
            str, dict[str, str]
        ] = {}  # the last INFO of each process, by its run id

    def sleep(self, seconds: float) -> None:
        """Run the event loop for ``seconds``, then close the proxies of exited servers."""
        self._loop.run_until_complete(asyncio.sleep(seconds))
        for name, process in self.processes.items():
            if not process.is_up:
                self.network.refuse(name)

    # Starting

    def add(
        self, name: str, folder: Path, program: Sequence[str], environment: Mapping[str, str]
    ) -> ServerProcess:
        """Register a server and create its empty directory, without starting it. Raises OSError."""
        command = [*program, str(folder.absolute() / CONFIG_FILE)]
        command += ["--sentinel"] if name in self.scenario.sentinels else []
        address = self.network.host(name).private_address
        on_line = partial(self.network.note, "log", name)
        self.processes[name] = ServerProcess(
            self._loop, folder, command, address, on_line, environment
        )
        return self.processes[name]

    def configuration(self, name: str) -> str:
        """Return the text of a server's initial configuration file."""
        host = self.network.host(name)
        lines = list(map(self._resolve, self.scenario.directives(name)))
        if self.scenario.is_cluster:
            lines = [*CLUSTER_DEFAULTS, f"cluster-announce-ip {host.address}", *lines]
            lines.append("cluster-enabled yes")
        lines = ["protected-mode no", *lines]  # for Redis 7.0 only 127.0.0.1 is local
        lines += [
            *LAB_DIRECTIVES,
            f"port {PORT}",
            f"bind {host.private_address}",
            f"bind-source-addr {host.address}",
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
                name
                for name in self._starting
                if self.is_up(name) and not self._open_if_ready(name)
            ]

    def _open_if_ready(self, name: str) -> bool:
        """Open a server's proxies if it replies to PING, and return whether it does."""
        if self.ask_all(name, [["PING"]]) == [NO_ANSWER]:
            return False
        self.network.listen(name, (PORT, BUS_PORT) if self.scenario.is_cluster else (PORT,))
        return True

    def start_error(self, name: str) -> StartError:
        """Return a StartError with the last lines of the server's log."""
        lines = self.processes[name].read_log().splitlines()[-_LOG_LINES_SHOWN:]
        return StartError("\n".join([f"{name} failed to start:", *lines]))

    # Queries

    def arguments(self, argv: Sequence[str]) -> list[str]:
        """Return a command's arguments with node names replaced by real addresses and node IDs."""
        found: list[str] = []
        for word in argv:
            if argv[0].upper() in ADDRESS_COMMANDS and word in self.scenario.nodes:
                word = f"{{{word}}}"
            is_address = word[:1] == "{" and word[1:-1] in self.scenario.servers
            found += self._resolve(word).split() if is_address else [self._resolve(word)]
        return found

    def _resolve(self, line: str) -> str:
        for name in self.scenario.servers if "{" in line else ():
            address = self.network.host(name).address
            line = line.replace(f"{{{name}}}", f"{address} {PORT}")
            line = line.replace(f"{{{name}.host}}", address).replace(f"{{{name}.ip}}", address)
            line = line.replace(f"{{{name}.port}}", str(PORT))
            if f"{{{name}.id}}" in line:
                line = line.replace(f"{{{name}.id}}", text(self.ask(name, ["CLUSTER", "MYID"])))
        return line

    def connect(self, name: str) -> DirectConnection:
        """Return a direct connection to a server, which network faults do not affect."""
        return DirectConnection(self.network.host(name).private_address)

    def ask_all(self, name: str, requests: Sequence[Sequence[str]]) -> list[Reply]:
        """Send requests and return the raw replies; NO_ANSWER if the server is down or silent."""

        async def ask() -> list[Reply]:
            with contextlib.closing(self.connect(name)) as connection:
                async with asyncio.timeout(_REPLY_S):
                    return [reply async for reply in connection.ask(requests)]

        if name in self.processes and self.processes[name].can_answer:
            with contextlib.suppress(TimeoutError):
                return self._loop.run_until_complete(ask())
        return [NO_ANSWER] * len(requests)

    def info(self, name: str, *sections: str) -> dict[str, str]:
        """Return a server's INFO fields, or {} if it does not reply."""
        reply = self.ask(name, ["INFO", *sections])
        return parse_info(reply) if isinstance(reply, bytes) else {}

    def count_syncs(self, names: Iterable[str]) -> Counter[str]:
        """Refresh these servers' sync counters; return the totals of all processes seen."""
        for name in set(names) & set(self.scenario.nodes):
            if fields := self.info(name, "server", "stats"):
                self._last_info[fields["run_id"]] = fields
        sums = Counter(dict.fromkeys(_SYNCS, 0))
        for fields in self._last_info.values():
            sums.update({counter: int(fields[field]) for counter, field in _SYNCS.items()})
        return sums

    # The ``RunQueries`` interface, used by conditions

    def ask(self, node: str, argv: list[str]) -> Reply:
        """Run a non-blocking command; return the reply with the simulator's addresses."""
        (reply,) = self.ask_all(node, [self.arguments(argv)])
        return self.network.addresses.as_simulated(reply)

    def digest(self, node: str) -> str:
        """Return a node's DEBUG DIGEST, or "" if it does not reply."""
        reply = self.ask(node, ["DEBUG", "DIGEST"])
        return text(reply) if isinstance(reply, Status) else ""

    def position(self, node: str) -> tuple[str, int] | None:
        """Return a node's replication ID and offset, or None if it does not reply."""
        fields = self.info(node, "replication")
        if not fields:
            return None
        offset = fields.get("slave_repl_offset", fields["master_repl_offset"])
        return fields["master_replid"], int(offset)

    def log(self, node: str) -> list[str]:
        """Return a node's log lines, with addresses rewritten to the simulator's."""
        return list(
            map(self.network.addresses.as_simulated, self.processes[node].read_log().splitlines())
        )

    def is_up(self, node: str) -> bool:
        """Return whether a node's process exists, running or paused."""
        return node in self.processes and self.processes[node].is_up

    def unsettled(self) -> str:
        """Return "": liveness is not checked on real processes."""
        return ""

    def monitors(self) -> list[str]:
        """Return the names of all Sentinels or, without Sentinels, of all data nodes."""
        return list(self.scenario.sentinels or self.scenario.nodes)

    def node_at(self, host: str, port: str) -> str:
        """Return the name of the node at an address, or "host:port" if there is none."""
        found = self.network.addresses.find(host)
        return f"{host}:{port}" if found is None else found.name
