"""What all kinds of groups share: their nodes, their time and network faults."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
from asyncio import sleep as async_sleep
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from os import urandom
from time import sleep
from typing import Any, Final, Literal

from pyredis.config.config import encode
from pyredis.node.node import DataNode, Node
from pyredis.protocol.client.replies import Failure, ReplyReader
from pyredis.protocol.resp import encode_command
from pyredis.replication.attached_replica import Phase
from pyredis.server.assembly import DataKind, NodeKind
from pyredis.testing.clock import Time, milliseconds
from pyredis.testing.connections import Closing
from pyredis.testing.errors import UsageError, check_faults
from pyredis.testing.faults import CheckedFault, Fault, Faults
from pyredis.testing.groups.network import FOREVER_MS, Lag, Links, primary_address
from pyredis.testing.groups.runtime import SIMULATED_MIN_MS, STEP_MS, GroupRuntime
from pyredis.testing.listener import Socket, bind
from pyredis.testing.node import HOST
from pyredis.testing.server import ServerHandle, issue_certificate

FAILURE_TIMEOUT_MS: Final = 5000
"""The default of ``down-after-milliseconds`` and ``cluster-node-timeout`` in a test."""

_SETTLE_MIN_MS: Final = 40_000  # A node that rejoins needs up to half of this, with any timeouts.

_MANAGED: Final = (
    "port tls-port bind replicaof slaveof cluster-enabled cluster-port cluster-config-file "
    "raft-nodes unixsocket".split()
)
"""The directives that make the nodes a group, which a test therefore cannot give."""

_INTERNAL_USER: Final = "pyredis-group"
_WHILE_FORMING: Final = {"repl_diskless_sync_delay": 0, "cluster_ping_interval": 2000}
"""Settings that form a group sooner. A slow machine could not keep up with many more pings."""

_Undo = Callable[[CheckedFault], object]


class GroupNode(ServerHandle):
    """A node of a ``SentinelGroup``, a ``RaftGroup`` or a ``Cluster``.

    It has what a ``Server`` has (``client``, ``url``, ``faults``, ``commands``, ``log``, ``kill``,
    ``restart``), and it can be paused and made to lag. Its ``client()`` talks to this node only,
    whatever its role. ``faults`` affect clients, never the other nodes.
    """

    def __init__(
        self,
        group: InProcessGroup,
        name: str,
        sock: Socket,
        settings: dict[str, Any],
        make_kind: Callable[[Links], NodeKind[Node]],
    ) -> None:
        super().__init__(group._runtime, sock, HOST, settings, lambda: make_kind(self._links))
        self._name = name
        group._runtime.origin.names_by_port[self.port] = name
        self._group = group
        self._clients = group._clients
        self._async_clients = group._async_clients
        self._pauses: list[Fault] = []
        self._links = Links(group._network, self._node)
        group._network.client_ports[self.port] = self._links

    @property
    def name(self) -> str:
        """``node-1``, ``node-2`` ... or ``sentinel-1`` ...; it stays the same when roles change."""
        return self._name

    @property
    def is_running(self) -> bool:
        """Whether the node is neither killed nor paused."""
        return self._node.is_running

    @property
    def role(self) -> Literal["primary", "replica", "sentinel"]:
        """``"primary"``, ``"replica"`` or ``"sentinel"``: what the node itself last believed.

        A primary that was killed or cut off is still a primary here after it has been replaced.
        """
        engine = self._node.engine
        if engine.mode == "sentinel":
            return "sentinel"
        return "primary" if engine.role == "master" else "replica"

    def pause(self, *, optional: bool = False) -> Fault:
        """Suspend the node, like SIGSTOP, until ``resume`` or the end of the returned fault.

        Its port accepts connections, but nothing is answered: give clients a ``socket_timeout``.

        Args:
            optional: Do not fail the test if the fault never fires. It fires under the same
                conditions as a ``partition``.

        Raises:
            UsageError: The node has been killed, or the group has been closed.
        """
        with self._group._changing():
            if not self._node.is_up:
                raise UsageError(f"{self.name} is not running, so it cannot be paused.")
            self._node.pause()
            fault = self._group._isolation(
                "pause", [self], lambda _: self._node.resume(), optional=optional
            )
            self._pauses.append(fault)
        return fault

    def resume(self) -> None:
        """Continue after ``pause``, starting with the input that has arrived meanwhile.

        Raises:
            UsageError: The group has been closed.
        """
        with self._group._changing():
            while self._pauses:
                self._pauses.pop().end()
            self._node.resume()

    def lag(
        self,
        duration: datetime.timedelta | float | None = None,
        /,
        *,
        optional: bool = False,
        **units: float,
    ) -> Fault:
        """Delay the replication stream to this replica, as in ``lag(seconds=2)``.

        Without a duration, the stream is held back until the fault ends. The replica keeps serving
        stale reads, and still looks healthy to the other nodes. If the primary is killed, the
        writes that are still on their way are lost. The stream from a new primary is not delayed.
        As on a real network, a lag beyond ``repl-timeout`` (60 seconds) breaks the link.

        Args:
            duration: A ``timedelta`` or a number of seconds.
            **units: Keywords of ``timedelta``, such as ``milliseconds=200``. They are added to
                ``duration``.
            optional: Do not fail the test if no lag holds back a write while this one lasts.

        Raises:
            UsageError: The node is not a replica or belongs to a Raft group, the duration is
                negative or invalid, or the group has been closed.
        """
        is_endless = duration is None and not units
        lag_ms = FOREVER_MS if is_endless else milliseconds(duration or 0, units)
        lags = self._group._network.lags
        with self._group._changing():
            if self.role != "replica":
                raise UsageError(f"{self.name} is a {self.role}, and only a replica can lag.")
            miss_message = f"The lag of {self.name} never fired; it has held back no write."
            what = f"lag of {self.name}" + ("" if is_endless else f" by {lag_ms} ms")
            fault = self._group._fault(what, lags.pop, miss_message, optional=optional)
            lags[fault] = Lag(self._node, primary_address(self._node), lag_ms)
        return fault

    def restart(self, *, keep_data: bool = True) -> None:
        """Stop the node if it is running, and start it again on the same port.

        It keeps its configuration files, and so its identity and its last role. Call the group's
        ``settle`` to let it rejoin.

        Args:
            keep_data: If true, a running node saves its data first, and a killed one loads what it
                had persisted. If false, it comes back empty.

        Raises:
            UsageError: The node cannot save its data or cannot start, or the group has been closed.
        """
        with self._group._changing():
            self._node.report_fault("restart" if keep_data else "restart without data")
            if keep_data:
                self._node.resume()
            else:
                self._node.lose_data()
            self._node.restart()

    def _follows(self, primary: GroupNode) -> bool:
        """Return whether this node replicates ``primary``, as far as its lag allows."""
        own, other = self._node.parts, primary._node.parts
        assert isinstance(own, DataNode)
        assert isinstance(other, DataNode)
        # After a full sync, the link is up before the primary starts the stream.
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
        requests = [("AUTH", *login), words] if login else [words]
        for request in requests:
            argv = [each if isinstance(each, bytes) else encode(str(each)) for each in request]
            channel.write(encode_command(argv))
        self._runtime.run()
        channel.close()
        reader = ReplyReader()
        reader.receive(bytes(channel.output))
        replies = list(reader.replies())
        reply = replies[-1] if len(replies) == len(requests) else Failure("no reply")
        if isinstance(reply, Failure):
            command = " ".join(map(str, words[:2]))
            raise UsageError(f"{command} has failed on {self.name}: {reply.rstrip('.')}.")
        return reply

    def __repr__(self) -> str:
        return f"<{self.name} {self.host}:{self.port}>"


class InProcessGroup(Closing):
    """Nodes in the process of the test, with one clock and a network between them."""

    def __init__(self, settings: dict[str, Any], *, tls: bool, speed: int) -> None:
        """Build and form the group. ``settings`` are the directives for every data node."""
        check_directives(settings)
        check_count("speed", speed, 1)
        super().__init__()
        self._fault_owner = self._runtime = GroupRuntime(self, speed)
        self._network = self._runtime.network
        self._nodes: list[GroupNode] = []
        self._cleanup = contextlib.ExitStack()
        self._faults: set[Fault] = set()  # those that have not ended
        self._credentials = _add_credentials(settings)
        try:
            if tls and "tls-cert-file" not in settings:
                settings |= issue_certificate(self._cleanup, HOST)
            if "tls-cert-file" in settings:
                settings["tls-replication"] = True
            self._add_nodes(settings)
            with self._changing(), self._forming():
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

    def _notice_skipped_time(self) -> None:
        """Tell the group's clients that the clock has moved by more than real time."""

    def _failure_timeout_ms(self) -> int:
        """Return the time after which the group considers a silent node failed."""
        raise NotImplementedError

    def _settle_limit_ms(self) -> int:
        """Return the time after which ``settle`` concludes that the group cannot recover."""
        # Six timeouts let a cluster detect a failure and repeat an election that has failed.
        return max(_SETTLE_MIN_MS, 6 * self._failure_timeout_ms())

    def _why_unsettled(self) -> str:
        """Return what ``settle`` still has to wait for, or ""."""
        raise NotImplementedError

    def _id_of(self, node: GroupNode) -> str:
        """Return the ID by which the logs of the other nodes mention a node; "" if none."""
        return ""

    def _login(self, node: GroupNode) -> tuple[str, ...]:
        """Return the arguments of AUTH for an operator of a node; empty if it needs none."""
        return self._credentials

    def _add(
        self,
        name: str,
        port: int,
        settings: dict[str, Any],
        make_kind: Callable[[Links], NodeKind[Node]] = lambda links: DataKind(),
    ) -> GroupNode:
        sock = self._cleanup.enter_context(bind(HOST, port))
        self._nodes.append(GroupNode(self, name, sock, settings, make_kind))
        return self._nodes[-1]

    @contextlib.contextmanager
    def _forming(self) -> Iterator[None]:
        """Keep the many log lines of the group's start out of the report of a failed test."""
        runtime = self._runtime
        with runtime.unreported():
            yield
        runtime.origin.names_by_id |= {self._id_of(node): node.name for node in self._nodes}
        runtime.report(0, "has started", is_fault=False)

    def _begin(self) -> None:
        self._runtime.horizon_ms = max(SIMULATED_MIN_MS, 2 * self._failure_timeout_ms())
        self._runtime.clock.rewind()
        with self._runtime.clock.privately(), contextlib.ExitStack() as restore:
            for config in (node._node.engine.config for node in self._nodes):
                for name, value in _WHILE_FORMING.items():
                    restore.callback(setattr, config, name, getattr(config, name))
                    setattr(config, name, value)
            self._form()
            self._simulate_until(self._why_unsettled)

    def _until(self, why_not: Callable[[], str]) -> Generator[str]:
        """Yield the answers of ``why_not`` until it returns "". The caller lets time pass.

        Raises UsageError with its last answer if that takes too long.
        """
        runtime = self._runtime
        limit_ms = self._settle_limit_ms()
        end_ms = runtime.clock.monotonic_ms() + limit_ms
        with runtime.moving():
            while reason := why_not():
                if runtime.clock.monotonic_ms() >= end_ms:
                    raise UsageError(
                        f"The group has not settled in {limit_ms // 1000} seconds: {reason}."
                    )
                yield reason

    def _simulate_until(self, why_not: Callable[[], str]) -> None:
        """Skip time until ``why_not`` returns "", and serve no client meanwhile."""
        with self._changing(), contextlib.closing(self._until(why_not)) as reasons:
            for _ in reasons:
                self._runtime.simulate(STEP_MS)

    def _wait_until(self, why_not: Callable[[], str]) -> None:
        """Let time pass at the group's speed until ``why_not`` returns "", and serve clients.

        A caller that holds the lock keeps the garbage collector stopped for all that time.
        """
        with self._changing(), contextlib.closing(self._until(why_not)) as reasons:
            for _ in reasons:
                self._runtime.sleep(self._runtime.step_at_speed())

    def _followers(self, primary: GroupNode) -> list[GroupNode]:
        """Return the running replicas of a node."""
        address = HOST, primary.port
        return [n for n in self._nodes if n.is_running and primary_address(n._node) == address]

    @contextlib.contextmanager
    def _changing(self) -> Iterator[None]:
        """Hold the lock while nodes or faults change, then run the work that this has queued."""
        with self._runtime.changing():
            yield
            self._network.release()

    def _fault(self, what: str, undo: _Undo, miss_message: str, *, optional: bool) -> CheckedFault:
        """Return a fault that begins now. The report of a failed test calls it ``what``."""
        self._runtime.report(0, what, is_fault=True)

        def end(_: Fault) -> None:
            with self._runtime.lock:
                if fault in self._faults and not self._runtime.closed:
                    with self._changing():
                        self._runtime.report(0, f"end of the {what}", is_fault=True)
                        self._faults.discard(fault)
                        self._runtime.unfired.pop(fault, None)
                        undo(fault)

        fault = CheckedFault(end, self._runtime, optional=optional, miss_message=miss_message)
        self._faults.add(fault)
        return fault

    def _isolation(
        self, what: str, nodes: list[GroupNode], undo: _Undo, *, optional: bool
    ) -> CheckedFault:
        """Return the fault of a partition or a pause."""
        names = ", ".join(each.name for each in nodes)
        why = "no client has sent anything meanwhile, and no time has passed"
        subject = f"{what} of {names}"
        fault = self._fault(subject, undo, f"The {subject} never fired; {why}.", optional=optional)
        self._runtime.unfired[fault] = self._runtime.clock.monotonic_ms()
        return fault

    # Nodes

    @property
    def nodes(self) -> list[GroupNode]:
        """All nodes, including the killed ones and any Sentinels, in the order of their names."""
        return list(self._nodes)

    def node(self, name: str | GroupNode) -> GroupNode:
        """Return a node by its name.

        Args:
            name: A name such as ``"node-2"``, or the node itself.

        Raises:
            UsageError: The group has no such node, or has been closed.
        """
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

        ``advance`` runs every heartbeat, timeout and election of that time, 25 to 100 times faster
        than real time. Of a longer duration, only the first minute (or twice the failure timeout)
        and the last seconds are run like that, so that days pass as quickly. ``speed`` does not
        apply, and clients in other threads may miss an outage that lies within the duration.
        """
        return self._runtime.time

    def settle(self) -> None:
        """Wait until the group has finished reacting to its faults.

        Every failed primary has then been replaced, and the nodes that can reach the primaries
        agree on them and replicate them. Returns at once if that is so already. This takes real
        time, unless the group has a ``speed``. Other threads and processes are served meanwhile.

        Raises:
            UsageError: The call would block other tasks, which need ``async_settle``; or the group
                has been closed; or it cannot recover, for example without a majority. With the
                default timeouts, that is reported with its reason after at most a minute. Use
                ``time.advance`` to test such a state.
            ImportError: A ``speed`` needs time-machine, which is not installed.
        """
        check_no_task_waits("async_settle()")
        self._wait_until(self._why_unsettled)

    async def async_settle(self) -> None:
        """Like ``settle``, but other tasks run meanwhile, and so meet the gap of a failover.

        Raises:
            UsageError: The group has been closed, or cannot recover.
            ImportError: A ``speed`` needs time-machine, which is not installed.
        """
        reasons = self._until(self._why_unsettled)
        with ThreadPoolExecutor(1) as sleeper, contextlib.closing(reasons):
            while True:
                with self._changing():
                    if next(reasons, None) is None:
                        break
                    wait_s = self._runtime.step_at_speed()
                await _pause(sleeper, wait_s)
            # The loop must also see which connections the last step has closed.
            await _pause(sleeper, 0.001)

    # Faults

    @property
    def faults(self) -> Faults:
        """The faults of all data nodes together: each hits whichever node gets its command.

        ``group.faults.after_next(group.primary.kill, command="SET")`` ties a crash to a command.
        """
        return Faults(self._runtime, [n._node for n in self._nodes if n.role != "sentinel"])

    def partition(self, *nodes: GroupNode | str, optional: bool = False) -> Fault:
        """Cut these nodes off from all other nodes, until ``heal`` or the end of the fault.

        The given nodes still reach each other. Clients still reach every node, so they can write to
        a primary that has been replaced; ``node.faults`` can cut clients off, too. Several
        partitions can be in effect at once.

        Args:
            *nodes: The nodes on one side, or their names.
            optional: Do not fail the test if the fault never fires. It fires when a client sends
                anything to the group, when the test advances time, or after a second.

        Raises:
            UsageError: A node is unknown, one side would be empty, or the group has been closed.
        """
        partitions = self._network.partitions
        with self._changing():
            members = [self.node(each) for each in nodes]
            side = frozenset(each._node for each in members)
            if not 0 < len(side) < len(self._nodes):
                raise UsageError("A partition needs at least one node on each side.")
            fault = self._isolation("partition", members, partitions.pop, optional=optional)
            partitions[fault] = side
        return fault

    def heal(self) -> None:
        """End all partitions and lags. Call ``settle`` to let the group recover.

        Raises:
            UsageError: The group has been closed.
        """
        with self._changing():
            for fault in [*self._network.partitions, *self._network.lags]:
                fault.end()

    # Lifecycle

    def reset(self) -> None:
        """Return to the state of a new group with the same options and ports.

        Data, roles, faults and advanced time are discarded. Existing clients reconnect. The faults
        are checked after the reset.

        Raises:
            UsageError: The group has been closed.
            MissedFault: A fault has never fired. If a fault's action or ``where`` has raised an
                exception, that is raised instead.
        """
        with self._changing(), self._forming():
            for node in self._nodes:
                node._node.kill()
            self.heal()
            self._faults.clear()
            self._runtime.unfired.clear()
            for node in self._nodes:
                node._node.reset()
            self._begin()
        check_faults(self._runtime)

    def close(self) -> None:
        """Stop all nodes, and release ports, thread and files. A second call does nothing.

        The faults are checked after the nodes have stopped.

        Raises:
            MissedFault: A fault has never fired. If a fault's action or ``where`` has raised an
                exception, that is raised instead.
        """
        with self._cleanup:
            self._end_retries()
            self._runtime.close()
            self._close_clients()
        check_faults(self._runtime)

    def _check_open(self) -> None:
        self._runtime.check_open()

    def __repr__(self) -> str:
        state = "closed" if self._runtime.closed else f"of {len(self._nodes)} nodes"
        return f"<pyredis.testing.{type(self).__name__} {state}>"


def check_no_task_waits(remedy: str) -> None:
    """Raise UsageError if blocking now would hide a change of the primary from other tasks."""
    if _has_other_tasks():
        raise UsageError(
            "This call would block the other tasks of the event loop, so they would miss the "
            f"change of the primary; await {remedy} instead."
        )


def _has_other_tasks() -> bool:
    try:
        own = asyncio.current_task()
    except RuntimeError:  # No event loop runs in this thread.
        return False
    names = (getattr(each.get_coro(), "__qualname__", "") for each in asyncio.all_tasks() - {own})
    # The pytest plugin of anyio has a task of its own, which only waits for the test.
    return own is not None and any(not name.startswith("TestRunner.") for name in names)


def check_count(name: str, value: object, minimum: int) -> None:
    """Raise UsageError unless an option is an integer of at least ``minimum``."""
    if type(value) is not int or value < minimum:
        raise UsageError(
            f"The option {name} must be an integer of {minimum} or more, not {value!r}."
        )


def ports_from(name: str, first: object, count: int) -> list[int]:
    """Return consecutive ports for an option; all 0, for free ones, if it is 0."""
    check_count(name, first, 0)
    assert isinstance(first, int)
    return list(range(first, first + count)) if first else [0] * count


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
        password = urandom(16).hex()
        settings["user"] = [*users, f"{_INTERNAL_USER} on >{password} ~* &* +@all"]
        settings |= {"masteruser": _INTERNAL_USER, "masterauth": password}
        return _INTERNAL_USER, password
    if settings.get("requirepass"):
        settings.setdefault("masterauth", settings["requirepass"])
        return "default", str(settings["requirepass"])
    return ()


async def _pause(sleeper: ThreadPoolExecutor, seconds: float) -> None:
    """Sleep in a thread, because freezegun stops the timers of the event loop."""
    await asyncio.get_running_loop().run_in_executor(sleeper, sleep, seconds)
    # If the thread was done before it was awaited, the loop has not run. It needs a turn to poll
    # the sockets, one to call their readers, and one to tell a stream of a lost connection.
    for _ in range(3):
        await async_sleep(0)
