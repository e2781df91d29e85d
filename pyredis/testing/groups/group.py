"""What ``SentinelGroup`` and ``Cluster`` share: their nodes, their time and network faults."""

from __future__ import annotations

import contextlib
import datetime
import secrets
import weakref
from collections.abc import Callable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, Self

from pyredis.config.config import encode
from pyredis.node.node import DataNode, Node
from pyredis.protocol.client.replies import Failure, ReplyReader
from pyredis.protocol.resp import encode_command
from pyredis.replication.attached_replica import Phase
from pyredis.server.assembly import DataKind, NodeKind
from pyredis.server.inmemory.disk import SimDisk
from pyredis.testing.errors import UsageError
from pyredis.testing.faults import Fault
from pyredis.testing.groups.network import FOREVER_MS, Lag, Links, Network, primary_address
from pyredis.testing.listener import bind
from pyredis.testing.node import HOST
from pyredis.testing.runtime import Runtime, Time, milliseconds
from pyredis.testing.server import ServerHandle, issue_certificate

if TYPE_CHECKING:
    import socket

_MANAGED: Final = (
    "port tls-port bind replicaof slaveof cluster-enabled cluster-port cluster-config-file".split()
)
"""The directives that make the nodes a group, which a test therefore cannot give."""

_INTERNAL_USER: Final = "pyredis-group"
_CHECK_MS: Final = 100  # the step between two checks of ``settle``
_SIMULATED_MIN_MS: Final = 60_000  # of a long ``advance``, at its start
_SIMULATED_END_MS: Final = 3000  # and at its end


class GroupRuntime(Runtime):
    """A runtime whose nodes exchange heartbeats, so that its clock cannot simply jump."""

    def __init__(self) -> None:
        super().__init__()
        self.network = Network(self.clock)
        self.horizon_ms = _SIMULATED_MIN_MS  # the time in which the group reacts to any fault

    def poll(self) -> None:
        """Deliver lagging data that is due, then run queued work and timers."""
        if self.network.lags:
            self.network.release()
        super().poll()

    def due_ms(self) -> int | None:
        """Return the monotonic time of the next timer, cron tick or lagging data, or None."""
        due_ms = super().due_ms()
        if due_ms is None or not self.network.lags:
            return due_ms
        return min(due_ms, self.network.due_ms())

    def advance(self, duration_ms: int) -> None:
        """Move the clock forward. The middle of a long duration is skipped: it changes nothing."""
        skipped_ms = duration_ms - self.horizon_ms - _SIMULATED_END_MS
        if skipped_ms > 0:
            self.simulate(self.horizon_ms)
            self._skip(skipped_ms)
            duration_ms = _SIMULATED_END_MS
        self.simulate(duration_ms)
        super().advance(0)

    def simulate(self, duration_ms: int) -> None:
        """Move the clock forward, stopping at every deadline and cron tick of every node."""
        self.poll()
        while duration_ms > 0:
            due_ms = self.due_ms()
            wait_ms = duration_ms if due_ms is None else due_ms - self.clock.monotonic_ms()
            step_ms = max(1, min(wait_ms, duration_ms))
            self.clock.advance(step_ms)
            duration_ms -= step_ms
            self.poll()

    def _skip(self, duration_ms: int) -> None:
        # To each node this is a stall of its own process, which it does not blame on its peers.
        # Sentinel and the cluster detect that themselves; replication has to be told.
        for node in self.nodes:
            for discount in node.engine.on_stall if node.is_running else ():
                discount(duration_ms)
        self.clock.advance(duration_ms)


class GroupNode(ServerHandle):
    """A node of a ``SentinelGroup`` or a ``Cluster``.

    It has what a ``Server`` has (``client``, ``url``, ``faults``, ``commands``, ``log``, ``kill``,
    ``restart``), and it can be paused and made to lag. Its ``client()`` talks to this node only,
    whatever its role. ``faults`` affect clients, never the other nodes.
    """

    def __init__(
        self,
        group: Group,
        name: str,
        sock: socket.socket,
        settings: dict[str, Any],
        make_kind: Callable[[Links], NodeKind[Node]],
    ) -> None:
        super().__init__(group._runtime, sock, HOST, settings, lambda: make_kind(self._links))
        self._name = name
        self._group = group
        self._links = Links(group._network, self._node)
        group._network.client_ports[self.port] = self._links

    @property
    def name(self) -> str:
        """``node1``, ``node2`` ... or ``sentinel1`` ...; it stays the same when roles change."""
        return self._name

    @property
    def is_running(self) -> bool:
        """Whether the node is neither killed nor paused."""
        return self._node.is_running

    @property
    def role(self) -> str:
        """``"primary"``, ``"replica"`` or ``"sentinel"``: what the node itself last believed.

        A primary that was killed or cut off is still a primary here after it has been replaced.
        """
        engine = self._node.engine
        if engine.mode == "sentinel":
            return "sentinel"
        return "primary" if engine.role == "master" else "replica"

    def pause(self) -> Fault:
        """Suspend the node, like SIGSTOP, until ``resume`` or the end of the returned fault.

        Its port accepts connections, but nothing is answered: give clients a ``socket_timeout``.
        """
        with self._group._changing():
            if not self._node.is_up:
                raise UsageError(f"{self.name} is not running, so it cannot be paused.")
            self._node.pause()
        return self._group._fault(self._node.resume)

    def resume(self) -> None:
        """Continue after ``pause``, starting with the input that has arrived meanwhile."""
        with self._group._changing():
            self._node.resume()

    def lag(self, duration: datetime.timedelta | float | None = None, /, **units: float) -> Fault:
        """Delay the replication stream to this replica, as in ``lag(seconds=2)``.

        Without a duration, the stream is held back until the fault ends. The replica keeps serving
        stale reads, and still looks healthy to the other nodes. If the primary is killed, the
        writes that are still on their way are lost. The stream from a new primary is not delayed.
        As on a real network, a lag beyond ``repl-timeout`` (60 seconds) breaks the link.
        """
        is_endless = duration is None and not units
        lag_ms = FOREVER_MS if is_endless else milliseconds(duration or 0, units)
        lags = self._group._network.lags
        with self._group._changing():
            if self.role != "replica":
                raise UsageError(f"{self.name} is a {self.role}, and only a replica can lag.")
            lags[key := object()] = Lag(self._node, primary_address(self._node), lag_ms)
        return self._group._fault(lambda: lags.pop(key, None))

    def restart(self, *, keep_data: bool = True) -> None:
        """Stop the node if it is running, and start it again on the same port.

        With ``keep_data``, a running node saves its data first, and a killed one loads what it had
        persisted. Without, it comes back empty. It keeps its configuration files in both cases, and
        so its identity and its last role. Call the group's ``settle`` to let it rejoin.
        """
        with self._group._changing():
            if keep_data:
                self._node.resume()
            else:
                self._node.kill()
                self._node.disk = SimDisk()
            super().restart()

    def _follows(self, primary: GroupNode) -> bool:
        """Return whether this node replicates ``primary``, as far as its lag allows."""
        own, other = self._node.parts, primary._node.parts
        assert isinstance(own, DataNode)
        assert isinstance(other, DataNode)
        # After a full synchronization, the link is up before the primary starts the stream.
        is_streaming = own.replication.link_up and all(
            each.phase is Phase.ONLINE and not each.starts_on_ack
            for each in other.replication.primary.replicas.values()
            if each.port == self.port
        )
        is_lagging = self._group._network.lag_ms(self._node) > 0
        return (is_streaming or is_lagging) and own.replication.address == (HOST, primary.port)

    def _reaches(self, other: GroupNode) -> bool:
        """Return whether both nodes are running and no partition separates them."""
        reaches = self._group._network.reaches(self._node, other._node)
        return reaches and self.is_running and other.is_running

    def _call(self, *words: str | bytes | int) -> Any:
        """Run a command as an operator, and return its reply. Raises UsageError if it fails."""
        if not self.is_running:
            raise UsageError(f"{self.name} is not running.")
        login = self._group._login(self)
        channel = self._node.connect(is_client=False)
        for request in [*([("AUTH", *login)] if login else []), words]:
            argv = [each if isinstance(each, bytes) else encode(str(each)) for each in request]
            channel.write(encode_command(argv))
        self._runtime.run()
        channel.close()
        reader = ReplyReader()
        reader.receive(bytes(channel.output))
        reply = next(islice(reader.replies(), 1 if login else 0, None), Failure("no reply"))
        if isinstance(reply, Failure):
            command = " ".join(map(str, words[:2]))
            raise UsageError(f"{command} has failed on {self.name}: {reply.rstrip('.')}.")
        return reply

    def __repr__(self) -> str:
        return f"<{self.name} {self.host}:{self.port}>"


class Group:
    """Nodes in the process of the test, with one clock and a network between them."""

    def __init__(self, settings: dict[str, Any], tls: bool) -> None:
        """Build and form the group. ``settings`` are the directives for every data node."""
        check_directives(settings)
        self._runtime = GroupRuntime()
        self._network = self._runtime.network
        self._nodes: list[GroupNode] = []
        self._cleanup = contextlib.ExitStack()
        self._clients: weakref.WeakSet[Any] = weakref.WeakSet()
        self._async_clients: list[Any] = []  # kept, because they cannot close when collected
        self._faults: set[Fault] = set()  # those that have not ended
        self._credentials = _add_credentials(settings)
        try:
            if tls and "tls-cert-file" not in settings:
                settings |= issue_certificate(self._cleanup, HOST)
            if "tls-cert-file" in settings:
                settings["tls-replication"] = True
            self._add_nodes(settings)
            with self._changing():
                for node in self._nodes:
                    node._start()
                self._begin()
        except BaseException:
            self.close()
            raise

    # For subclasses

    def _add_nodes(self, settings: dict[str, Any]) -> None:
        """Create the nodes with ``_add``."""
        raise NotImplementedError

    def _form(self) -> None:
        """Connect the new nodes to each other, unless their configuration does that."""

    def _failure_timeout_ms(self) -> int:
        """Return the time after which the group considers a silent node failed."""
        raise NotImplementedError

    def _why_unsettled(self) -> str:
        """Return what ``settle`` still has to wait for, or ""."""
        raise NotImplementedError

    def _login(self, node: GroupNode) -> tuple[str, ...]:
        """Return the arguments of AUTH for an operator of a node; empty if it needs none."""
        return self._credentials

    def _add(
        self,
        name: str,
        settings: dict[str, Any],
        make_kind: Callable[[Links], NodeKind[Node]] = lambda links: DataKind(),
    ) -> GroupNode:
        sock = self._cleanup.enter_context(bind(HOST))
        self._nodes.append(GroupNode(self, name, sock, settings, make_kind))
        return self._nodes[-1]

    def _begin(self) -> None:
        self._runtime.horizon_ms = max(_SIMULATED_MIN_MS, 2 * self._failure_timeout_ms())
        self._form()
        self.settle()
        # Forming took some simulated seconds, which must not shorten a test's EXPIREAT.
        self._runtime.clock.wall_offset_us = 0

    def _simulate_until(self, why_not: Callable[[], str]) -> None:
        """Advance time until ``why_not`` returns "". Raises UsageError with its last answer."""
        runtime = self._runtime
        limit_ms = 2 * max(runtime.horizon_ms, 2 * self._failure_timeout_ms())
        runtime.poll()
        for _ in range(limit_ms // _CHECK_MS):
            if not why_not():
                return
            runtime.simulate(_CHECK_MS)
        raise UsageError(f"The group has not settled in {limit_ms // 1000} seconds: {why_not()}.")

    @contextlib.contextmanager
    def _changing(self) -> Iterator[None]:
        """Hold the lock while nodes or faults change, then run the work that this has queued."""
        with self._runtime.lock:
            self._runtime.check_open()
            yield
            self._network.release()
            self._runtime.run()

    def _fault(self, undo: Callable[[], object]) -> Fault:
        def end(fault: Fault) -> None:
            if fault in self._faults and not self._runtime.closed:
                with self._changing():
                    self._faults.discard(fault)
                    undo()

        self._faults.add(fault := Fault(end))
        return fault

    # Nodes

    @property
    def nodes(self) -> list[GroupNode]:
        """All nodes, including the killed ones and any Sentinels, in the order of their names."""
        return list(self._nodes)

    def node(self, name: str | GroupNode) -> GroupNode:
        """Return the node of a name such as ``"node2"``. Raises UsageError if it is unknown."""
        self._runtime.check_open()
        for node in self._nodes:
            if name is node or name == node.name:
                return node
        names = ", ".join(node.name for node in self._nodes)
        raise UsageError(f"This group has no node {name!r}; its nodes are {names}.")

    @property
    def ca_file(self) -> str | None:
        """The path of the CA certificate that verifies the nodes, or None without TLS."""
        return self._nodes[0].ca_file

    # Time

    @property
    def time(self) -> Time:
        """The clock of all nodes: ``group.time.advance(seconds=35)`` and ``group.time.now()``.

        ``advance`` runs every heartbeat, timeout and election of that time, about 100 times faster
        than real time. Of a longer duration, only the first minute (or twice the failure timeout)
        and the last seconds are run like that, so that days pass as quickly.
        """
        return self._runtime.time

    def settle(self) -> None:
        """Advance time until the group has finished reacting to its faults.

        Every failed primary has then been replaced, and the nodes that can reach the primaries
        agree on them and replicate them. Returns at once if that is so already. A failover takes a
        little more simulated time than the failure timeout, and keys expire meanwhile.

        Raises UsageError, with the reason, if the group cannot recover, for example without a
        majority. Use ``time.advance`` to test such a state.
        """
        with self._changing():
            self._simulate_until(self._why_unsettled)

    # Network faults

    def partition(self, *nodes: GroupNode | str) -> Fault:
        """Cut these nodes off from all other nodes, until ``heal`` or the end of the fault.

        The given nodes still reach each other. Clients still reach every node, so they can write to
        a primary that has been replaced; ``node.faults`` can cut clients off, too. Several
        partitions can be in effect at once.
        """
        partitions = self._network.partitions
        with self._changing():
            side = frozenset(self.node(each)._node for each in nodes)
            if not 0 < len(side) < len(self._nodes):
                raise UsageError("A partition needs at least one node on each side.")
            partitions[key := object()] = side
        return self._fault(lambda: partitions.pop(key, None))

    def heal(self) -> None:
        """End all partitions and lags. Call ``settle`` to let the group recover."""
        with self._changing():
            self._network.partitions.clear()
            self._network.lags.clear()

    # Lifecycle

    def reset(self) -> None:
        """Return to the state of a new group with the same options and ports.

        Data, roles, faults and advanced time are discarded. Existing clients reconnect.
        """
        with self._changing():
            for node in self._nodes:
                node._node.kill()
            self.heal()
            self._faults.clear()
            for node in self._nodes:
                node._node.reset()
            self._begin()

    def close(self) -> None:
        """Stop all nodes, and release ports, thread and files. A second call does nothing."""
        with self._cleanup:
            self._runtime.close()
            for client in list(self._clients):
                client.close()
            for node in self._nodes:
                node._close_clients()

    def __enter__(self) -> Self:
        self._runtime.check_open()
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self.__enter__()

    async def __aexit__(self, *exception: object) -> None:
        try:
            for client in self._async_clients:
                await (
                    getattr(client, "aclose", None) or client.close
                )()  # redis-py 4 has no aclose
            for node in self._nodes:
                await node._close_async_clients()
        finally:
            self.close()

    def __repr__(self) -> str:
        state = "closed" if self._runtime.closed else f"of {len(self._nodes)} nodes"
        return f"<pyredis.testing.{type(self).__name__} {state}>"


def check_count(name: str, value: object, minimum: int) -> None:
    """Raise UsageError unless an option is an integer of at least ``minimum``."""
    if type(value) is not int or value < minimum:
        raise UsageError(
            f"The option {name} must be an integer of {minimum} or more, not {value!r}."
        )


def check_directives(settings: dict[str, Any]) -> None:
    """Raise UsageError for a directive that the group sets itself."""
    for name in _MANAGED:
        if name in settings:
            raise UsageError(f"The directive {name!r} cannot be given: the group sets it.")


def _add_credentials(settings: dict[str, Any]) -> tuple[str, ...]:
    """Let the nodes log in to each other. Return the arguments of their AUTH; empty for none."""
    users = settings.get("user", [])
    users = [users] if isinstance(users, str) else list(users)
    if "masteruser" in settings:
        return str(settings["masteruser"]), str(settings.get("masterauth", ""))
    if any(str(line).split()[:1] == ["default"] for line in users):
        # The test restricts the default user, so the nodes need a user of their own.
        password = secrets.token_hex(16)
        settings["user"] = [*users, f"{_INTERNAL_USER} on >{password} ~* &* +@all"]
        settings |= {"masteruser": _INTERNAL_USER, "masterauth": password}
        return _INTERNAL_USER, password
    if settings.get("requirepass"):
        settings.setdefault("masterauth", settings["requirepass"])
        return "default", str(settings["requirepass"])
    return ()
