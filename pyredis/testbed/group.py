"""A group of real server processes: starts them, notices their end, and queries them.

This code is synchronous, like a script, and belongs to one thread. The group's event loop runs
whenever the code waits. So conditions and procedures are the same plain functions as in the
simulator. Each change is reported to the hub, from whose reports a story can be made.

No process outlives the program, however that ends: a watchdog kills them all.
"""

import asyncio
import contextlib
import re
import signal
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from pathlib import Path
from typing import Final

from pyredis.base.system.watchdog import Watchdog
from pyredis.config.kinds import encode
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.actions.network import RouteChange
from pyredis.lab.scenario.vocabulary import Deployment
from pyredis.local import Member, NodeSpec, StartError, State
from pyredis.local.process import START_S
from pyredis.protocol.client.blocking import Target
from pyredis.protocol.client.replies import NO_ANSWER, Push, Reply, ReplyReader
from pyredis.protocol.client.tls import tls_context
from pyredis.protocol.resp import encode_command
from pyredis.testbed.probes.hub import Directory, Hub, probed
from pyredis.testbed.route_changes import routes_after
from pyredis.testbed.routes import Routes

_REPLY_S: Final = 5.0
_START_POLL_S: Final = 0.02
_CANCEL_S: Final = 1.0


class ObservedGroup(ABC):
    """The processes of one deployment. It implements ``GroupQueries``.

    A subclass puts the faults of the network into effect. ``close`` must be called in the end.
    """

    def __init__(
        self, kind: Deployment, clients: Sequence[str], home: Path, keep: Path | None
    ) -> None:
        """Create an empty group; ``kind`` is as in ``Scenario.kind``. Raises OSError.

        The files go into ``keep``, or else into the directory ``home``, which is removed at the
        end. ``clients`` are the names of the network's other hosts.
        """
        self.watchdog = Watchdog(home)
        self.process_group = self.watchdog.process_group  # its members end with the program
        self._folder = keep or home
        self._clients = clients
        self._alive: set[str] = set()  # started, and their end has not been noticed
        self.kind = kind
        self.loop = asyncio.SelectorEventLoop()
        self.hub = Hub(Directory())
        self.routes = Routes()
        self.processes: dict[str, Member] = {}
        self.probed: set[str] = set()

    def add(self, node: NodeSpec, *, has_probe: bool, make: Callable[..., Member] = Member) -> None:
        """Write a node's files, without starting it. Raises OSError.

        With a probe, the node runs pyredis whatever its ``program`` is. ``make`` takes the
        arguments of ``Member``.
        """
        if has_probe:
            node = node._replace(program=probed(node.name))
            self.probed.add(node.name)
        options = {"process_group": self.process_group, "env": self.hub.environment}
        self.processes[node.name] = process = make(node, self._folder / node.name, **options)
        if node.is_sentinel:
            process.command.append("--sentinel")
        self.hub.names.addresses[self.ip_and_port(node.name).replace(" ", ":")] = node.name
        if node.run_id:
            self.hub.names.ids[node.run_id] = node.name

    def close(self) -> None:
        """Kill all processes, and remove the directory ``home``."""
        with contextlib.closing(self.watchdog), contextlib.closing(self.hub):
            try:
                for process in self.processes.values():
                    process.close()
            finally:
                self._close_loop()

    def _close_loop(self) -> None:
        """End the tasks and close the loop. Unlike ``asyncio.Runner``, this works after Ctrl-C."""
        loop = self.loop
        if loop.is_closed():
            return
        tasks = asyncio.all_tasks(loop)
        for task in tasks:
            task.cancel()
        # An interrupted wait may have left its request to stop the loop. One iteration uses it up.
        loop.stop()
        loop.run_forever()
        if tasks:
            # The interrupt may have hit the callback that wakes a task, which then never ends.
            loop.run_until_complete(asyncio.wait(tasks, timeout=_CANCEL_S))
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.run_until_complete(loop.shutdown_default_executor())
        loop.close()

    def sleep(self, seconds: float) -> None:
        """Run the event loop for ``seconds``, then notice the processes that have ended."""
        self.loop.run_until_complete(asyncio.sleep(seconds))
        self._notice_exits()

    # Starting

    def start(self, absent: Collection[str] = ()) -> None:
        """Start the nodes other than ``absent``, stage by stage. Raises StartError."""
        present = [each for each in self.processes.values() if each.name not in absent]
        for stage in sorted({each.node.stage for each in present}):
            processes = [each for each in present if each.node.stage == stage]
            for process in processes:
                self.launch(process.name)
            self.await_starts()
            for process in processes:
                if not process.is_up:
                    raise process.start_error()
            self._after_stage(stage)

    def launch(self, name: str) -> None:
        """Start a node that is down; ``await_starts`` must follow. Raises StartError."""
        self._notice_exits()
        self.processes[name].launch()
        self._alive.add(name)
        if name not in self.probed:
            self.hub.report("status", name, change="up")

    def await_starts(self) -> None:
        """Wait until the new processes answer or have ended.

        Those that hang are killed, so that no later call waits for them, and StartError is raised.
        """
        deadline_s = self.loop.time() + START_S
        while starting := self._starting():
            if self.loop.time() > deadline_s:
                for process in starting:
                    self.kill(process.name)
                raise starting[0].start_error()
            self.sleep(_START_POLL_S)
            for process in starting:
                if self._has_answered(process):
                    self._on_ready(process)

    def _has_answered(self, process: Member) -> bool:
        # The proxies of the other nodes must go on while this one is slow to reply.
        check = asyncio.to_thread(process.is_ready, may_be_loading=True)
        try:
            return self.loop.run_until_complete(check)
        except StartError:
            return False  # ``sleep`` reports its end.

    def _starting(self) -> list[Member]:
        return [each for each in self.processes.values() if each.state is State.STARTING]

    def _on_ready(self, process: Member) -> None:  # noqa: B027
        """Handle a new process that has answered. A subclass may override this."""

    @abstractmethod
    def _after_stage(self, stage: int) -> None:
        """Wait for whatever must follow the start of these nodes. Raises StartError."""

    # Faults

    def step(self, action: str) -> None:
        """Record the text of an action, just before it is carried out."""
        first, *words = re.split(r"[\s,{}/:]+", action)
        hosts = (*self.processes, *self._clients)
        nodes = [first] if first in hosts else [each for each in words if each in hosts]
        self.hub.report("fault", action=action, nodes=nodes)

    def kill(self, name: str) -> None:
        """Kill a node's process, if it has one."""
        if self.is_up(name):
            self._on_exit(name, "killed")  # first, so that the story has it before its effects
            self.processes[name].kill()

    def pause(self, name: str) -> None:
        """Suspend a node's process, if it is running."""
        if self.state_of(name) is ProcessState.UP:
            self.hub.report("status", name, change="pause")
            self.processes[name].pause()

    def resume(self, name: str) -> None:
        """Let a node's process continue, if it is suspended."""
        if self.state_of(name) is ProcessState.PAUSED:
            self.hub.report("status", name, change="resume")
            self.processes[name].resume()

    def change_routes(self, action: RouteChange) -> None:
        """Apply an action to ``routes``. A subclass extends this."""
        self.routes = routes_after(self.routes, action)
        self.hub.report("state", **self.routes.state())

    @abstractmethod
    def cut(self, *names: str) -> None:
        """Reset the connections of one host, or those between two."""

    def _notice_exits(self) -> None:
        for name in [each for each in self._alive if not self.is_up(each)]:
            process = self.processes[name]
            self._on_exit(name, exit_reason(process) if process.has_failed else "stopped")

    def _on_exit(self, name: str, reason: str) -> None:
        """Handle the end of a node's process."""
        self._alive.remove(name)
        has_failed = self.processes[name].has_failed
        self.hub.report("status", name, change="down", reason=reason, is_unexpected=has_failed)

    # Queries, which the faults of the network do not affect

    def ask_all(self, name: str, requests: Sequence[Sequence[str]]) -> list[Reply]:
        """Send requests and return the replies; NO_ANSWER if the server is down or silent."""

        async def ask() -> list[Reply]:
            with contextlib.closing(DirectConnection(self.processes[name].target)) as connection:
                async with asyncio.timeout(_REPLY_S):
                    return [reply async for reply in connection.ask(requests)]

        if name in self.processes and self.processes[name].can_answer:
            with contextlib.suppress(TimeoutError):
                return self.loop.run_until_complete(ask())
        return [NO_ANSWER] * len(requests)

    def ask(self, node: str, argv: list[str]) -> Reply:
        """Run a non-blocking command on a node and return the reply, or NO_ANSWER."""
        return self.ask_all(node, [argv])[0]

    def is_up(self, node: str) -> bool:
        """Return whether a node's process exists, running or paused."""
        return node in self.processes and self.processes[node].is_up

    def state_of(self, name: str) -> ProcessState:
        """Return the state of a node's process, in the simulator's terms."""
        process = self.processes[name]
        if not process.is_up:
            return ProcessState.DOWN
        return ProcessState.PAUSED if process.state is State.PAUSED else ProcessState.UP

    def monitors(self) -> list[str]:
        """Return the names of all Sentinels or, without Sentinels, of all data nodes."""
        sentinels = [name for name, each in self.processes.items() if each.node.is_sentinel]
        return sentinels or list(self.processes)

    def node_at(self, host: str, port: str) -> str:
        """Return the name of the node at an address, or "host:port" if there is none."""
        return self.hub.names.addresses.get(f"{host}:{port}", f"{host}:{port}")

    def ip_and_port(self, name: str) -> str:
        """Return the ``IP port`` by which its peers know a node."""
        node = self.processes[name].node
        return f"{node.peer_host} {node.port}"


def exit_reason(process: Member) -> str:
    """Return the exit status or the fatal signal of a process that has exited, as text."""
    status = process.popen.returncode
    if status >= 0:
        return f"exit status {status}"
    with contextlib.suppress(ValueError):
        return signal.Signals(-status).name
    return f"signal {-status}"


class DirectConnection:
    """A connection to a server past all proxies, opened on first use."""

    def __init__(self, target: Target) -> None:
        self._target = target
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self._replies = ReplyReader()
        self._turn = asyncio.Lock()

    async def ask(self, requests: Sequence[Sequence[str]]) -> AsyncIterator[Reply]:
        """Send requests in one piece; yield their replies, NO_ANSWER if the connection ends."""
        async with self._turn:
            left = len(requests)
            try:
                reader, writer = await self._open()
                writer.write(b"".join(encode_command(list(map(encode, each))) for each in requests))
                while left and (data := await reader.read(1 << 16)):
                    self._replies.receive(data)
                    for reply in self._replies.replies():
                        if left and not isinstance(reply, Push):
                            left -= 1
                            yield reply
            except OSError:
                self.close()
            for _ in range(left):
                yield NO_ANSWER

    async def _open(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        if self._streams is not None:
            reader, writer = self._streams
            if not reader.at_eof() and not writer.is_closing():
                return reader, writer
            writer.close()
        target = self._target
        tls = tls_context(target) if target.tls else None
        reader, writer = await asyncio.open_connection(target.host, target.port, ssl=tls)
        self._streams = reader, writer
        if target.password:
            writer.write(encode_command([encode(word) for word in target.auth_command]))
            await reader.readline()
        self._replies = ReplyReader()
        return reader, writer

    def close(self) -> None:
        """Close the connection."""
        if self._streams is not None:
            _, writer = self._streams
            writer.close()
