"""What happens in a run, observed without the recorder of stories."""

import re
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from pyredis.cluster.rules.availability import why_down
from pyredis.cluster.server import explain as cluster_explain
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.world.trace import Record, Trace
from pyredis.persistence.loading import LoadError
from pyredis.raft.server import status as raft_status
from pyredis.sentinel.server import explain as sentinel_explain


class Service(NamedTuple):
    """A reply that has served a client."""

    time_us: int  # when it was sent; or when it arrived, if it has held up the next operation
    node: str
    write: int | None  # the number of the write that it acknowledged


class Change(NamedTuple):
    """A batch after which a server had other data than before."""

    time_us: int
    keys: int
    ledgers: dict[str, bytes]  # by client


class Evidence:
    """The trace of one run, and what its servers held and waited for after each batch."""

    def __init__(self, scenario: Scenario, seed: int, runner: Runner) -> None:
        self.records: list[Record] = []
        self.sent: list[tuple[int, str, str, bytes]] = []  # time, sender, receiver, data
        self.services: dict[str, list[Service]] = defaultdict(list)  # by client
        self.ever: dict[tuple[str, str], set[int]] = defaultdict(set)  # by server and client
        self.codes: dict[str, list[tuple[int, set[str]]]] = defaultdict(list)  # by server
        self.ids: dict[str, str] = {}
        self.changes: dict[str, list[Change]] = defaultdict(list)  # by server
        self._last_reply: dict[str, tuple[int, str]] = {}  # by connection
        self._arrived: dict[str, str] = {}  # by client: the connection of its last data
        self._ledgers: dict[tuple[str, str], bytes] = {}
        with runner.simulation(scenario, seed, Trace(on_record=self._on_record)) as self.run:
            self.run.network.on_send = self._on_send
            for node in self.run.servers.values():
                node.on_batch = partial(self._on_batch, node.on_batch)
            self.outcome = self.run.run()
        self.end_us = self.run.world.now_us

    def _on_send(self, endpoint: Any, data: bytes) -> None:
        now_us, sender = self.run.world.now_us, endpoint.host.name
        self.sent.append((now_us, sender, endpoint.peer.host.name, data))
        if sender in self.run.servers:
            self._last_reply[endpoint.name] = now_us, sender

    def _on_record(self, record: Record) -> None:
        self.records.append(record)
        time_us, kind, *fields = record
        if kind == "data":
            self._arrived[fields[1]] = fields[0]
        elif kind in ("ack", "served"):
            sent_us, node = self._last_reply[self._arrived[fields[0]]]
            is_late = time_us - sent_us >= self.run.clients[fields[0]].load.interval_us
            write = fields[1] if kind == "ack" else None
            self.services[fields[0]].append(Service(time_us if is_late else sent_us, node, write))
        elif kind in ("down", "pause"):
            self.codes[fields[0]].append((time_us, {"DOWN" if kind == "down" else "PAUSED"}))

    def _on_batch(self, previous: Callable[[Any], None] | None, node: Any) -> None:
        if previous is not None:
            previous(node)
        codes = set()
        if node.name in self.run.scenario.sentinels:
            machine, now_ms = node.sentinel, node.clock.monotonic_us() // 1000
            self.ids[machine.settings.my_id] = node.name
            for group in machine.groups.values():
                codes.add(sentinel_explain.first_unmet(group, machine.tilt, now_ms)[0].name)
        elif self.run.scenario.is_raft:
            codes.add(raft_status.first_unmet(node.service)[0].name)
        elif self.run.scenario.is_cluster:
            cluster = node.parts.service.cluster
            self.ids[cluster.myself.id] = node.name
            codes.add(cluster_explain.first_unmet(cluster)[0].name)
            if not cluster.is_ok:
                codes |= {"REFUSES", getattr(why_down(cluster), "name", "")}
        if node.name in self.run.nodes:
            if node.parts.loader.loading is not None:
                codes.add("LOADS_FILES")
            if node.parts.replication.guard.withholds_data:
                codes.add("GUARDED")
        if node.state is ProcessState.DOWN:
            codes = {"DOWN"}
        self.codes[node.name].append((self.run.world.now_us, codes))
        for client in self.run.clients if node.name in self.run.nodes else ():
            ledger = self._ledger(node, client)
            if ledger != self._ledgers.get((node.name, client)):
                self._ledgers[node.name, client] = ledger
                self.ever[node.name, client] |= _bits(ledger)
        if node.name in self.run.nodes and node.parts.loader.loading is None:
            keys = sum(len(db.data) for db in node.engine.ks.dbs)
            ledgers = {client: self._ledgers[node.name, client] for client in self.run.clients}
            changes = self.changes[node.name]
            if not changes or changes[-1][1:] != (keys, ledgers):
                changes.append(Change(self.run.world.now_us, keys, ledgers))

    def acknowledged(self, change: Change, time_us: int) -> set[tuple[str, int]]:
        """Return the writes in a server's data that had been acknowledged by a time."""
        acks = (each[2:4] for each in self.records if each[1] == "ack" and each[0] <= time_us)
        held = {client: _bits(ledger) for client, ledger in change.ledgers.items()}
        return {(client, number) for client, number in acks if number in held[client]}

    def _ledger(self, node: Any, client: str) -> bytes:
        value = node.engine.ks.dbs[0].data.get(self.run.clients[client].ledger.key, b"")
        return b"%d" % value if isinstance(value, int) else bytes(value)

    def memory(self, name: str, client: str) -> set[int]:
        """Return the writes of a client that a server has in memory at the end."""
        node = self.run.nodes[name]
        if node.state is ProcessState.DOWN:
            return set()
        logged = set()
        if self.run.scenario.is_raft:  # A member may have entries that it has not applied.
            entries = node.service.raft.log.entries_from(1, 1 << 30)
            write = re.compile(rb"ledger:%b\r\n\$\d+\r\n(\d+)" % client.encode())
            logged = {int(each) for entry in entries for each in write.findall(entry.command)}
        return _bits(self._ledger(node, client)) | logged

    def primaries(self) -> list[str]:
        """Return the primaries whose process exists at the end."""
        nodes = self.run.nodes.items()
        if self.run.scenario.is_raft:
            return [name for name, n in nodes if self.run.is_up(name) and n.service.is_serving]
        return [
            name for name, node in nodes if self.run.is_up(name) and node.engine.role == "master"
        ]

    def restart_stopped_servers(self) -> None:
        """Start the servers that are down, each cut off, to see what their files have."""
        run = self.run
        stopped = [node for name, node in run.nodes.items() if not run.is_up(name)]
        for node in stopped:
            run.network.block([node.name], [*run.servers, *run.clients])
            run.network.block([*run.servers, *run.clients], [node.name])
            node.on_ready = node.on_batch = None
            node.boot()
            with suppress(LoadError):  # what precedes the damage in a file is still there
                while node.state is ProcessState.UP and node.parts.loader.loading is not None:
                    node.parts.loader.load_slice()

    def named(self, text: str) -> str:
        """Replace the IDs and addresses in a text by the names of nodes."""
        text = re.sub(r"\b[0-9a-f]{40}\b", lambda found: self.ids.get(found[0], found[0][:8]), text)
        return re.sub(r"\b10\.\d+\.\d+\.\d+\b", self._host, text)

    def _host(self, address: re.Match[str]) -> str:
        return self.run.node_at(address[0], "").removesuffix(":")

    def gaps(self, client: str) -> list[tuple[int, int]]:
        """Return the times from an operation that was due and not served, until one was."""
        load = self.run.clients[client].load
        end_us = min(self.end_us, load.end_us)
        ticks = range(load.start_us, end_us + 60_000_000, load.interval_us)
        busy_us, period_us = load.busy_us or (1, 1)
        due = [each for each in ticks if (each - load.start_us) % period_us < busy_us]
        stride = 2 if load.mix else 1  # every second operation of a mix is not counted
        found, last_us = [], load.start_us  # the first tick only connects
        for time_us in (*(each.time_us for each in self.services[client]), end_us):
            later = [each for each in due if each > last_us]
            if time_us > later[2 * stride - 1]:
                found.append((later[stride - 1], time_us))
            last_us = time_us
        return found


def _bits(ledger: bytes) -> set[int]:
    return {8 * at + bit for at, byte in enumerate(ledger) for bit in range(8) if byte << bit & 128}
