"""Connections to all nodes of a running cluster, and the commands that move and repair its slots.

It works with both pyredis and Redis nodes.
"""

import contextlib
from typing import Final

from pyredis.local.cluster import is_served
from pyredis.protocol.client import error_texts
from pyredis.protocol.client.blocking import (
    Client,
    ClientError,
    ResponseError,
    Target,
    TransportError,
)
from pyredis.protocol.client.replies import Reply
from pyredis.protocol.nodes import Line
from pyredis.tools.cluster.open_slots import STAGES, Diagnosis, Step, diagnose, opened
from pyredis.tools.cluster.views import View, query_view
from pyredis.tools.console import ToolError

PAGE_KEYS: Final = 100
MOVE_MS: Final = 60_000
REPLY_S: Final = 10.0


def connect_to_peer(target: Target, hostname: str, timeout_s: float) -> Client:
    """Connect to a node that has announced ``hostname``, or none. Raises ClientError."""
    if target.tls and hostname:  # the certificate may be valid only for the name
        with contextlib.suppress(ClientError):
            return Client(target._replace(host=hostname), timeout_s)
    return Client(target, timeout_s)


class Inspector:
    """The cluster being examined: connections to all reachable nodes, and their views of it."""

    def __init__(self, target: Target) -> None:
        """Query ``target`` and all nodes that it knows. Raises ClientError if ``target`` fails."""
        self._target = target
        self._clients: dict[str, Client] = {}
        self._movers: dict[str, Client] = {}  # connections that wait as long as MIGRATE may take
        self.views: list[View] = []
        self.unreachable: dict[str, str] = {}  # the error for each unreachable node, by address
        first = self._add(Client(target))
        for line in first.lines.values():
            if line is not first.myself and line.is_member:
                try:
                    self._add(self._connect(line), line.id)
                except ClientError as error:
                    self.unreachable[line.address] = str(error)

    def _connect(self, line: Line) -> Client:
        target = self._target._replace(host=line.host, port=line.port, unix_path="")
        return connect_to_peer(target, line.hostname, REPLY_S)

    def _add(self, client: Client, expected_id: str = "") -> View:
        view = query_view(client)
        if expected_id not in ("", view.myself.id):
            client.close()
            raise ClientError(f"Another node than {expected_id} answers at {client.target.name}")
        self._clients[view.myself.id] = client
        self.views.append(view)
        return view

    def refresh(self) -> list[View]:
        """Query the reachable nodes again, and return their views. Raises ClientError."""
        self.views = [query_view(client) for client in self._clients.values()]
        return self.views

    def drop_lost(self) -> None:
        """From now on, treat the nodes whose connections have failed as unreachable."""
        for view in list(self.views):
            node = view.myself
            try:
                self._clients[node.id].request("PING")
            except TransportError as error:
                self._clients.pop(node.id).close()
                self.views.remove(view)
                self.unreachable[node.address] = str(error)

    def absent(self) -> list[Line]:
        """Return the members that some node knows, and that have not answered."""
        # The first view comes last, so that its description of a member wins.
        lines = {line.id: line for view in reversed(self.views) for line in view.lines.values()}
        members = [line for line in lines.values() if "handshake" not in line.flags]
        return [line for line in members if line.id not in self._clients]

    def client(self, node: Line) -> Client:
        """Return the connection to a reachable node."""
        return self._clients[node.id]

    def call(self, node: Line, *words: object) -> Reply:
        """Send a command to a reachable node. Raises ClientError."""
        return self._clients[node.id].call(*words)

    def find(self, name: str) -> Line:
        """Return the reachable node with this ID, or at this ``host:port``. Raises ToolError."""
        node_id = name
        host, _, port = name.rpartition(":")
        if port.isdecimal() and host and 0 < int(port[:6]) < 1 << 16:
            # The node is asked, since it has any number of names.
            target = self._target._replace(host=host.strip("[]"), port=int(port), unix_path="")
            with Client(target) as client:
                node_id = client.call("CLUSTER", "MYID").decode()
        for view in self.views:
            if view.myself.id == node_id:
                return view.myself
        raise ToolError(f"{name} is not a reachable node of this cluster.")

    def close(self) -> None:
        """Close all connections."""
        for client in (*self._clients.values(), *self._movers.values()):
            client.close()

    def is_served(self) -> bool:
        """Return whether all primaries report ``cluster_state:ok``. Raises ClientError."""
        return all(is_served(self._clients[view.myself.id]) for view in self.primaries())

    def count(self, slot: int) -> dict[str, int]:
        """Return the number of keys in a slot on each primary, by node ID."""
        nodes = [view.myself for view in self.primaries()]
        return {node.id: self.call(node, "CLUSTER", "COUNTKEYSINSLOT", slot) for node in nodes}

    def primaries(self) -> list[View]:
        """Return the views of the reachable primaries."""
        return [view for view in self.views if view.myself.is_primary]

    def diagnose(self) -> list[Diagnosis]:
        """Return a diagnosis of each slot that is importing or migrating on some primary.

        Raises ToolError if a node has several databases, as Valkey can: keys are counted and moved
        only in the first, and a node deletes the others when it loses their slot.
        """
        primaries = self.primaries()
        for client in (self._clients[view.myself.id] for view in primaries):
            reply = client.request("SELECT", 1)
            name = client.target.name
            if reply == "OK":
                raise ToolError(f"{name} has several databases: use valkey-cli.")
            if str(reply).startswith("NOPERM") and "valkey_version" in client.info("server"):
                raise ToolError(f"Cannot tell if {name} has several databases: allow SELECT.")
        return [diagnose(slot, primaries, self.count(slot)) for slot in opened(primaries)]

    def perform(self, step: Step) -> None:
        """Execute one repair step. Raises ClientError, or ToolError if a target refuses keys."""
        node, slot, words, target = step
        if target is not None:
            try:
                self._move(node, slot, target)
            except ResponseError as error:
                if error_texts.REFUSED_BY_TARGET in error.reply and node.slots >> slot & 1:
                    raise ToolError(f"{error}\n{self._roll_back(node, slot, target)}") from error
                raise
            return
        try:
            self.call(node, "CLUSTER", "SETSLOT", str(slot), *words)
        except ResponseError as error:
            # A node that has lost its last slot becomes a replica, and needs no more steps. At an
            # earlier step the error means a failover, and the keys are now on another node.
            is_cleanup = words[0] in ("NODE", "STABLE") and node.id not in words
            if not (is_cleanup and error_texts.SETSLOT_ON_REPLICA in error.reply):
                raise

    def _roll_back(self, source: Line, slot: int, target: Line) -> str:
        """Close a slot on both nodes unless the target has keys of it, and describe the result.

        Keys cannot return safely: the source accepts them only once it tells clients that they do
        not exist.
        """
        if not self.call(target, "CLUSTER", "COUNTKEYSINSLOT", slot):
            # Clients can create keys there until it closes, and Redis 8 counts none after that.
            self.call(target, "MULTI")
            self.call(target, "CLUSTER", "COUNTKEYSINSLOT", slot)
            self.call(target, "CLUSTER", "SETSLOT", slot, "STABLE")
            if self.call(target, "EXEC") == [0, "OK"]:
                self.call(source, "CLUSTER", "SETSLOT", slot, "STABLE")
                return f"Slot {slot} is rolled back: {source.address} has all its keys."
            self.call(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.id)
        return (
            f"Slot {slot} stays open, since {target.address} has some of its keys. Remove the "
            f"cause, or the refused keys: CLUSTER GETKEYSINSLOT {slot} 100 on {source.address}."
        )

    def _move(self, source: Line, slot: int, target: Line) -> None:
        """Migrate all keys of a slot. If both nodes have a key, the slot owner's value is kept.

        That is the value that clients have been using.
        """
        if source.id not in self._movers:
            timeout_s = MOVE_MS / 1000 + REPLY_S
            self._movers[source.id] = Client(self._clients[source.id].target, timeout_s)
        client = self._movers[source.id]
        migrate = self._migrate_command(source, slot, target)
        while keys := client.call("CLUSTER", "GETKEYSINSLOT", str(slot), str(PAGE_KEYS)):
            try:
                client.call(*migrate, *keys)
            except ResponseError as error:
                if error_texts.KEY_ON_TARGET not in error.reply:
                    raise
                for key in keys:
                    self._return_to_owner(client, migrate, key)

    def _migrate_command(self, source: Line, slot: int, target: Line) -> list[str]:
        """Return a MIGRATE command that lacks only its keys."""
        # The source may reach the target at another address than this tool does.
        known = next(view for view in self.views if view.myself.id == source.id).lines
        peer = known.get(target.id, target)
        return migrate_to(peer, self._target, replaces=not target.slots >> slot & 1)

    def _return_to_owner(self, client: Client, migrate: list[str], key: bytes) -> None:
        """Move one key to the owner of its slot, or delete it if the owner has it."""
        try:
            client.call(*migrate, key)
        except ResponseError as error:
            if error_texts.KEY_ON_TARGET not in error.reply:
                raise
            client.call("ASKING")
            client.call("DEL", key)


def migrate_to(node: Line, login: Target, *, replaces: bool, copies: bool = False) -> list[str]:
    """Return a MIGRATE command that lacks only its keys. ``login`` has the node's credentials."""
    words = ["MIGRATE", node.host, str(node.port), "", "0", str(MOVE_MS)]
    if copies:
        words.append("COPY")
    if replaces:
        words.append("REPLACE")
    if login.password and login.user:
        words += ["AUTH2", login.user, login.password]
    elif login.password:
        words += ["AUTH", login.password]
    return [*words, "KEYS"]


def repair(inspector: Inspector, diagnoses: list[Diagnosis]) -> int:
    """Execute all repair steps. Return 1 if a migration stays unfinished, else 0.

    Raises ClientError or ToolError.
    """
    for diagnosis in diagnoses:
        print(f"Slot {diagnosis.slot}: {STAGES[diagnosis.stage]}")
        for step in diagnosis.steps:
            print(f"  {step}", flush=True)
            inspector.perform(step)
    left = sum(not diagnosis.steps for diagnosis in diagnoses)
    done = len(diagnoses) - left
    print(f"{done} open slots repaired, {left} left" if diagnoses else "There are no open slots")
    return 1 if left else 0
