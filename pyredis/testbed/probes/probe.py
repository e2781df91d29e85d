"""The observer inside a server process, which is connected to the hub (``hub.py``).

Both sides send lines of JSON. The probe sends reports: each decision, each change of the node's
state, and its answers to WHY. The hub sends the names of the nodes and the faults of the network.

The probe adds nothing to the path of a client's request.
"""

import asyncio
import json
import os
import socket
import sys
import time
from collections.abc import Iterable
from typing import Any, Final, cast

from pyredis.base.interfaces.machine import Action, Close, Connect, Decision
from pyredis.engine.state_machine_component import StateMachineComponent
from pyredis.lab.run.narrator import Narrator
from pyredis.lab.story.decisions import to_record
from pyredis.server.net.driver import Driver
from pyredis.server.program import Program
from pyredis.testbed.probes.hub import HUB_VARIABLE, Directory, ReportKind
from pyredis.testbed.probes.links import FaultyLinks
from pyredis.testbed.routes import Routes

_SAMPLE_S: Final = 0.1


class Probe(asyncio.Protocol):
    """The observer of one server process. It implements ``narrator.Clock``."""

    def __init__(self, program: Program, name: str, narrator: Narrator) -> None:
        """Connect to the hub, and attach to a server that has not opened a link yet."""
        self._program = program
        self._name = name
        self._narrator = narrator
        self._names = Directory()
        self._routes = Routes()
        self._origin_us = 0  # when the hub started; 0 until its first message
        self._input = b""
        self._output: list[bytes] = []
        self._transport: asyncio.WriteTransport | None = None
        self._batch_us: int | None = None  # the time of a decision whose batch has not ended
        self._filters: list[tuple[Driver, FaultyLinks]] = []
        for user in program.node.link_users:
            self._filter(program.server.driver_of(user))
            # A cluster's migrations share the list of its service.
            if isinstance(user, StateMachineComponent) and self._on_decision not in user.observers:
                user.observers.append(self._on_decision)
        link = self._connect()
        self._state = self._narrator.state(program.node, self, self._names)
        self._report("state", **self._state, status="up")
        self._report("status", change="up")
        self._task = program.loop.create_task(
            program.loop.create_connection(lambda: self, sock=link)
        )

    def monotonic_us(self) -> int:
        """Return the time on the server's monotonic clock, which all processes share."""
        return time.perf_counter_ns() // 1000

    def until_us(self, time_ms: int) -> int:
        """Convert a time of the monotonic clock to that of the story."""
        return time_ms * 1000 - self._origin_us

    # From the hub

    def _connect(self) -> socket.socket:
        """Greet the hub, and block until it answers: a partition must apply to the first link."""
        port, token = os.environ[HUB_VARIABLE].split()
        link = socket.create_connection(("127.0.0.1", int(port)))
        node_id = self._narrator.node_id(self._program.node)
        link.sendall(json.dumps([token, self._name, node_id]).encode() + b"\n")
        while not self._origin_us:
            data = link.recv(1 << 16)
            if not data:
                sys.exit("The hub has refused this node")
            self.data_received(data)
        return link

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Begin to send reports."""
        self._transport = cast(asyncio.WriteTransport, transport)
        self._sample_periodically()

    def data_received(self, data: bytes) -> None:
        """Apply the hub's messages."""
        *lines, self._input = (self._input + data).split(b"\n")
        for message in map(json.loads, lines):
            self._origin_us = message["origin"]
            self._names = Directory(message["addresses"], message["ids"])
            self._routes = Routes.of(message["routes"])
            for driver, links in self._filters:
                for peer in message["cut"]:
                    for number in links.numbers(peer):
                        driver.abort_link(number, "Connection reset by peer")
                links.flush()

    def _filter(self, driver: Driver) -> None:
        """Put the faults of the network between a state machine and its driver."""
        # Each message of the hub replaces the names and the routes, so the lambdas look them up.
        links = FaultyLinks(
            self._program.loop,
            driver.perform,
            driver.deliver,
            lambda host, port: self._names.host(host, port),
            lambda peer: self._routes.delays(self._name, peer),
        )

        def perform(actions: Iterable[Action]) -> None:
            actions = list(actions)
            links.perform(actions)
            if any(isinstance(each, (Connect, Close)) for each in actions):
                self._program.loop.call_soon(self._sample)  # a server's role may have changed

        driver.perform = perform  # type: ignore[method-assign]
        driver.deliver = links.deliver
        self._filters.append((driver, links))

    # To the hub

    def _on_decision(self, decision: Decision) -> None:
        if self._batch_us is None:
            # As in a simulation, a batch is one instant: a decision and its effect appear together.
            self._batch_us = self.monotonic_us()
            self._program.loop.call_soon(self._sample)  # when the batch has ended
        self._report("decision", **to_record(decision, self._narrator, self._names))

    def _sample_periodically(self) -> None:
        self._program.loop.call_later(_SAMPLE_S, self._sample_periodically)
        self._sample()

    def _sample(self) -> None:
        """Report what has changed in the node's state, and send all pending reports."""
        node = self._program.node
        state = self._narrator.state(node, self, self._names)
        changed = {key: new for key, new in state.items() if (key, new) not in self._state.items()}
        self._state = state
        if changed:
            self._report("state", **changed)
        # The answers to WHY stay the same while a healthy node only advances its offset.
        has_news = self._batch_us is not None or any(key != "offset" for key in changed)
        if has_news or state.get("suspects") or state.get("failed"):
            for answer in self._narrator.answers(node, self, self._names):
                self._report("why", **answer)
        self._batch_us = None
        if self._transport is not None and self._output:
            if not self._transport.is_closing():
                self._transport.write(b"".join(self._output))
            self._output.clear()

    def _report(self, kind: ReportKind, /, **data: Any) -> None:
        time_us = (self._batch_us or self.monotonic_us()) - self._origin_us
        self._output.append(json.dumps([time_us, kind, data]).encode() + b"\n")
