"""The other end of all probes: it collects their reports, and sends them the state of the network.

The hub listens on the loopback interface, and accepts only processes that know its random token.
All methods are thread-safe. Each message is a line of JSON:

    probe, at first   [token, name, node ID]
    probe, later      [time, kind, data], which is a ``Report``
    hub               an object with the origin of its clock, the ``Directory``, the ``Routes``, and
                      the peers whose links are to be cut now
"""

import contextlib
import json
import re
import secrets
import socket
import threading
import time
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Final, Literal, NamedTuple

from pyredis.base.system.interpreter import python_command
from pyredis.protocol.nodes import BUS_PORT_OFFSET
from pyredis.testbed.routes import Routes

ReportKind = Literal[
    "ack", "decision", "fault", "load", "lost", "refusal", "state", "status", "why"
]

HUB_VARIABLE: Final = "PYREDIS_HUB"
"""The environment variable that has the hub's port and token."""
RULES_VARIABLE: Final = "PYREDIS_RULES"
"""The one with the path of a file whose class ``Raft`` the probed members run; "" for none."""

_REORDER_US: Final = 200_000  # how long a report waits for earlier ones from other processes
_HELLO_BYTES: Final = 1024
_ID_OR_ADDRESS: Final = re.compile(r"\b(?P<short_id>[0-9a-f]{8})[0-9a-f]{32}\b|\b[\w.-]+:\d+\b")
_REPEATED_NAME: Final = re.compile(r"^(\S+) \(\1\)")  # from "ID (host:port)"


class Report(NamedTuple):
    """An observation. ``LiveRecorder.apply`` lists the kinds and their data."""

    time_us: int  # since the start of the hub
    kind: ReportKind
    node: str
    data: dict[str, Any]


@dataclass
class Directory:
    """The names of the nodes. It implements ``Names``."""

    addresses: dict[str, str] = field(default_factory=dict)  # by ``host:port``
    ids: dict[str, str] = field(default_factory=dict)

    def host(self, address: str, port: int = 0) -> str:
        """Return the name of the node with this client or bus port, or else ``host:port``."""
        endpoint = f"{address}:{port}"
        client = f"{address}:{port - BUS_PORT_OFFSET}"
        return self.addresses.get(endpoint) or self.addresses.get(client, endpoint)

    def named(self, text: str) -> str:
        """Replace the known IDs and ``host:port`` addresses in a text by names.

        Other IDs are shortened.
        """
        names = self.addresses | self.ids

        def name_of(match: re.Match[str]) -> str:
            word = match[0]
            if word in names:
                return names[word]
            return match["short_id"] or word

        text = _ID_OR_ADDRESS.sub(name_of, text)
        return _REPEATED_NAME.sub(r"\1", text)


def probed(name: str) -> tuple[str, ...]:
    """Return the program that runs pyredis with a probe. It needs the hub's ``environment``."""
    return python_command("-m", "pyredis.testbed.probes", name)


class Hub:
    """The connections to the probes of one deployment, and the reports that are not taken yet."""

    def __init__(self, names: Directory) -> None:
        """Listen for probes in a background thread. Raises OSError."""
        self.names = names
        self.routes = Routes()
        self._origin_us = time.perf_counter_ns() // 1000
        self._token = secrets.token_hex(16)
        self._lock = threading.RLock()
        self._reports: list[Report] = []
        self._probes: dict[str, socket.socket] = {}
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.environment = {HUB_VARIABLE: f"{self._listener.getsockname()[1]} {self._token}"}
        self.environment[RULES_VARIABLE] = ""  # A value of the user's shell must not count.
        threading.Thread(target=self._accept, daemon=True).start()

    @property
    def now_us(self) -> int:
        """The time since the start of the hub."""
        return time.perf_counter_ns() // 1000 - self._origin_us

    def report(self, kind: ReportKind, node: str = "", /, **data: Any) -> None:
        """Add a report of this process, with the current time."""
        with self._lock:
            self._reports.append(Report(self.now_us, kind, node, data))

    def take(self, *, is_final: bool = False) -> tuple[list[Report], int]:
        """Remove the reports up to a recent time, and return them in order with that time."""
        with self._lock:
            until_us = max(0, self.now_us - (0 if is_final else _REORDER_US))
            reports = sorted(self._reports, key=lambda each: each.time_us)
            count = sum(each.time_us <= until_us for each in reports)
            self._reports = reports[count:]
        return reports[:count], until_us

    def set_routes(self, routes: Routes) -> None:
        """Replace the faults of the network."""
        with self._lock:
            self.routes = routes
            self._send(self._probes)

    def cut(self, one: str, others: Iterable[str]) -> None:
        """Reset all links between a node and these others."""
        with self._lock:
            for other in others:
                self._send([one], cut=[other])
                self._send([other], cut=[one])

    def close(self) -> None:
        """Accept no more probes."""
        with self._listener, contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)  # closing alone does not end accept()

    def _send(self, names: Iterable[str], cut: Iterable[str] = ()) -> None:
        message = {
            "origin": self._origin_us,
            "addresses": self.names.addresses,
            "ids": self.names.ids,
            "routes": self.routes.state(),
            "cut": [*cut],
        }
        for name in self._probes.keys() & names:
            with contextlib.suppress(OSError):  # the node is down
                self._probes[name].sendall(json.dumps(message).encode() + b"\n")

    def _accept(self) -> None:
        with contextlib.suppress(OSError):  # the listener was closed
            while True:
                link, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(link,), daemon=True).start()

    def _serve(self, link: socket.socket) -> None:
        # A process that is killed may reset its connection, or leave half a line.
        with (
            link,
            link.makefile("rb") as lines,
            contextlib.suppress(OSError, ValueError, TypeError),
        ):
            token, name, node_id = json.loads(lines.readline(_HELLO_BYTES))
            if not secrets.compare_digest(token, self._token):
                return
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._register(link, name, node_id)
            for time_us, kind, data in map(json.loads, lines):
                with self._lock:
                    self._reports.append(Report(time_us, kind, name, data))

    def _register(self, link: socket.socket, name: str, node_id: str) -> None:
        """Send a new probe the current state. If its node has a new ID, all probes learn that."""
        with self._lock:
            self._probes[name] = link
            if node_id and node_id not in self.names.ids:
                # Other threads read the table without the lock, so it is replaced, not changed.
                self.names.ids = self.names.ids | {node_id: name}
                self._send(self._probes)
            else:
                self._send([name])
