"""The load of a group: clients that write at a steady rate, and report what happens to the writes.

As in the lab, each write sets one bit in the client's *ledger*, a bitmap on the server. A write is
lost if it was acknowledged, and the primary that now serves the client does not have its bit. The
client compares the ledger after each reconnection, and once a second.

The clients are hosts of the group's network, so partitions and delays apply to them.
"""

import itertools
import re
import threading
import time
from typing import Final

from pyredis.cluster.model.slots import tag_of
from pyredis.lab.clients.load import Load
from pyredis.local import NodeSpec
from pyredis.protocol.client.blocking import Client, ClientError, TransportError
from pyredis.protocol.client.replies import Failure
from pyredis.protocol.nodes import divide_slots
from pyredis.testbed.probes.hub import Hub
from pyredis.tools.up.layout import Layout

TIMEOUT_S: Final = 1.0
_CHECK_S: Final = 1.0
_WRONG_SERVER: Final = ("READONLY", "MOVED", "CLUSTERDOWN")


def new_writers(layout: Layout, hub: Hub) -> list[Writer]:
    """Return the clients of a group, not yet started: in a cluster, one for each shard."""
    if layout.kind != "cluster":
        return [Writer(layout, hub, name, None) for name in layout.clients]
    shards = zip(layout.clients, divide_slots(layout.shards), strict=True)
    return [Writer(layout, hub, name, (first + last) // 2) for name, (first, last) in shards]


class Writer:
    """One client, with a thread of its own. It finds the primary as client libraries do."""

    def __init__(self, layout: Layout, hub: Hub, name: str, slot: int | None) -> None:
        """Prepare a client. ``slot`` is that of its ledger in a cluster."""
        self.name = name
        self.error = ""  # why its last write has failed
        self._layout = layout
        self._hub = hub
        self._slot = slot
        self._candidates = itertools.cycle(layout.sentinels or layout.servers)
        self._candidate = next(self._candidates)  # the node that it asks first
        self._client: Client | None = None
        self._server = layout.servers[0]
        self._ledger = ""
        self._number: int | None = None  # of the next write
        self._acknowledged = bytearray()  # in the format of the ledger
        self._missing = 0  # the bits that the ledger lacked at the last comparison
        self._check_s = 0.0  # when the ledger is compared next
        self._is_cut = False
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None

    @property
    def is_running(self) -> bool:
        """Whether the client is writing."""
        return self._thread is not None

    def start(self, rate: int) -> None:
        """Begin to send ``rate`` writes a second, or change the rate."""
        self.stop()
        layout = self._layout
        slot = self._slot
        self._ledger = "ledger" if slot is None else f"ledger:{{{tag_of(slot).decode()}}}"
        load = Load(
            self.name,
            tuple(node.name for node in layout.sentinels or layout.servers),
            finds_primary=layout.kind != "node",
            group=layout.group_name if layout.sentinels else "",
            interval_us=1_000_000 // rate,
            slot=slot,
        )
        self._hub.report("load", self.name, load=load)
        self._stopped.clear()
        self._thread = threading.Thread(target=self._run, args=(1 / rate,), daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Stop writing, after the current write."""
        if self._thread is not None:
            self._stopped.set()
            self._thread.join()
            self._thread = None
            self._hub.report("load", self.name, load=None)

    def cut(self, server: str) -> None:
        """Reset the client's connection, if it leads to this server."""
        self._is_cut |= server == self._server.name

    def _run(self, interval_s: float) -> None:
        due_s = time.monotonic()
        while not self._stopped.wait(max(0.0, due_s - time.monotonic())):
            try:
                self.error = self._write()
            except ClientError as error:
                reason = f"{error.server}: {error.reason}" if error.server else error.reason
                self.error = self._hub.names.named(reason)
                self._candidate = next(self._candidates)
                self._disconnect()
            due_s = max(due_s + interval_s, time.monotonic())
        self._disconnect()

    def _write(self) -> str:
        """Send one write. Return "" if it is acknowledged, else the error. Raises ClientError."""
        if self._is_cut:
            self._disconnect()
        if self._client is None:
            self._server = self._find_primary()
            self._client = Client(self._server.target, TIMEOUT_S)
            self._check_s = 0.0
        self._await_round_trip(self._server)
        if self._number is None:  # with --keep, the ledger has the bits of earlier runs
            length = self._client.request("STRLEN", self._ledger)
            if isinstance(length, Failure):
                return self._refused(length)
            self._number = 8 * length
        number = self._number
        self._number += 1
        check = [("GET", self._ledger)] if time.monotonic() >= self._check_s else []
        reply, *found = self._client.pipeline([("SETBIT", self._ledger, number, 1), *check])
        if isinstance(reply, Failure):
            return self._refused(reply)
        self._acknowledged += bytes((number >> 3) + 1 - len(self._acknowledged))
        self._acknowledged[number >> 3] |= 0x80 >> (number & 7)
        self._hub.report("ack", self.name, number=number, server=self._server.name)
        if found and not isinstance(found[0], Failure):
            self._compare(found[0] or b"")
        return ""

    def _refused(self, reply: Failure) -> str:
        """Prepare the next attempt after an error reply, and return a text for that error."""
        if reply.startswith(_WRONG_SERVER):
            self._disconnect()
            address = reply.rpartition(" ")[2]
            named = (each for each in self._layout.servers if each.client_endpoint == address)
            self._candidate = next(named, None) or next(self._candidates)
        return f"{self._server.name}: {reply.partition(' ')[0]}"

    def _find_primary(self) -> NodeSpec:
        """Return the server to connect to. Raises ClientError."""
        self._await_round_trip(self._candidate)
        if not self._layout.discovery_nodes:
            return self._candidate  # in a cluster, it redirects the client
        with Client(self._candidate.target, TIMEOUT_S) as sentinel:
            address = sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", self._layout.group_name)
        if not address:
            raise ClientError(f"{self._candidate.name} knows no primary")
        endpoint = b":".join(address).decode()
        for node in self._layout.servers:
            if node.client_endpoint == endpoint:
                return node
        raise ClientError(f"{self._candidate.name} names no server of this group")

    def _await_round_trip(self, node: NodeSpec) -> None:
        """Wait as long as a round trip to a node takes. Raises TransportError if it times out."""
        delay_s = sum(self._hub.routes.delays(self.name, node.name))
        if delay_s:
            self._stopped.wait(min(delay_s, TIMEOUT_S))
        if delay_s >= TIMEOUT_S:
            raise TransportError(f"{node.name}: timed out")

    def _compare(self, ledger: bytes) -> None:
        """Report the acknowledged writes that a ledger lacks, if they have changed."""
        self._check_s = time.monotonic() + _CHECK_S
        size = len(self._acknowledged)
        # In little-endian order, the value does not change when the ledger grows.
        missing = int.from_bytes(self._acknowledged, "little") & ~int.from_bytes(ledger, "little")
        if missing != self._missing:
            self._missing = missing
            bits = "".join(f"{byte:08b}" for byte in missing.to_bytes(size, "little"))
            numbers = [match.start() for match in re.finditer("1", bits)]
            self._hub.report("lost", self.name, numbers=numbers, server=self._server.name)

    def _disconnect(self) -> None:
        if self._client is not None:
            self._client.close()
        self._client = None
        self._is_cut = False
