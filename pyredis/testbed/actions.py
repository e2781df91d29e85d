"""Carries out the actions of scenarios on a group of real processes.

An action is given as the words of a ``Step``. Some take time: a procedure such as ``switch``, or a
``restart``, which has to see the old process end. These continue while the caller waits.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from pyredis.lab.scenario.procedure import WAIT_MS, Procedure, RunningProcedure, arguments
from pyredis.lab.scenario.switch import switch
from pyredis.protocol.client.replies import NO_ANSWER, Reply
from pyredis.testbed.group import DirectConnection, ObservedGroup
from pyredis.testbed.routes import ROUTE_ACTIONS

POLL_S: Final = 0.1
_PROCEDURE_POLL_S: Final = 0.005


class Operator:
    """The actions on one group that are in progress."""

    def __init__(
        self, group: ObservedGroup, on_failure: Callable[[tuple[str, ...], str], None]
    ) -> None:
        """``on_failure`` is called with an action that could not be completed, and the reason."""
        self.procedures: deque[Iterator[None]] = deque()
        self._group = group
        self._on_failure = on_failure
        self._connections: dict[str, DirectConnection] = {}  # named connections, such as a/me
        self._commands: set[asyncio.Task[None]] = set()  # commands that await replies
        self._restarting: set[str] = set()  # servers to start as soon as they have exited

    def close(self) -> None:
        """Close the named connections."""
        for connection in self._connections.values():
            connection.close()

    def apply(self, verb: str, *args: str) -> None:
        """Begin an action on the network or on a process. Raises StartError."""
        group = self._group
        if verb in ROUTE_ACTIONS:
            group.change_routes(verb, *args)
        elif verb == "cut":
            group.cut(*args)
        elif verb == "switch":
            self.perform((verb, *args), switch(group, group.kind, args[0], group.ip_and_port))
        else:
            self._apply_to_process(verb, *args)

    def wait(self, seconds: float) -> None:
        """Wait for ``seconds``, and continue the actions in progress. Raises StartError."""
        group = self._group
        end_s = group.loop.time() + seconds
        while self.procedures:
            with contextlib.suppress(StopIteration):
                procedure = self.procedures.popleft()
                next(procedure)
                self.procedures.append(procedure)
            if group.loop.time() >= end_s:
                break
        group.sleep(end_s - group.loop.time())
        for name in list(itertools.filterfalse(group.is_up, self._restarting)):
            self._restarting.remove(name)
            group.launch(name)
        group.await_starts()

    def wait_for(self, obstacle: Callable[[], str], seconds: float) -> str:
        """Wait for up to ``seconds`` until ``obstacle`` returns ""; return its last result."""
        loop = self._group.loop
        end_s = loop.time() + seconds
        while (reason := obstacle()) and loop.time() < end_s:
            self.wait(min(POLL_S, end_s - loop.time()))
        return reason

    # Processes

    def _apply_to_process(self, verb: str, name: str) -> None:
        group, process = self._group, self._group.processes[name]
        if not process.is_up:
            if verb in ("start", "restart"):
                group.launch(name)
        elif verb == "kill":
            group.kill(name)
        elif verb in ("pause", "resume"):
            group.hub.report("status", name, change=verb)
            (process.pause if verb == "pause" else process.resume)()
        elif verb in ("stop", "restart"):
            self._stop(verb, name)
        elif verb != "start":
            raise NotImplementedError(verb)
        elif process.is_stopping:
            self._restarting.add(name)

    def _stop(self, verb: str, name: str) -> None:
        """Send SHUTDOWN. A reply comes only if the server refuses."""
        process = self._group.processes[name]

        def on_refusal(_: int, reply: Reply) -> None:
            process.is_stopping = False
            self._restarting.discard(name)
            self._on_failure((verb, name), f"{name} refuses to shut down: {reply}")

        process.is_stopping = True
        if verb == "restart":
            self._restarting.add(name)
        self.send(name, [["SHUTDOWN"]], on_refusal)

    # Commands

    def send(
        self, place: str, requests: Sequence[Sequence[str]], on_reply: Callable[[int, Reply], None]
    ) -> None:
        """Send requests to ``node`` or ``node/connection``; pass on each reply with its index.

        The next action should follow the replies, but a command may block, so the wait is short.
        """
        name, loop = place.partition("/")[0], self._group.loop
        connection = DirectConnection(self._group.processes[name].target)
        if place != name:
            connection = self._connections.setdefault(place, connection)

        async def ask() -> None:
            indexes = itertools.count()
            with contextlib.closing(connection) if place == name else contextlib.nullcontext():
                async for reply in connection.ask(requests):
                    if reply is not NO_ANSWER:
                        on_reply(next(indexes), reply)

        task = loop.create_task(ask())
        self._commands.add(task)
        task.add_done_callback(self._on_answered)
        loop.run_until_complete(asyncio.wait([task], timeout=POLL_S))

    def _on_answered(self, task: asyncio.Task[None]) -> None:
        self._commands.remove(task)
        if not task.cancelled():
            task.result()  # pass a bug to the loop's exception handler

    # Procedures

    def perform(self, words: tuple[str, ...], procedure: Procedure) -> None:
        """Begin the procedure for the action ``words``."""
        self.procedures.append(self._steps_of(RunningProcedure(words, procedure)))

    def _steps_of(self, job: RunningProcedure) -> Iterator[None]:
        """Run a procedure, and yield after each of its commands."""
        group = self._group
        reply: Reply = None
        while (request := job.advance(reply)) is not None:
            reply = None
            if request:
                node, *commands = request
                *_, reply = group.ask_all(node, list(map(arguments, commands)))
            else:
                until_s = group.loop.time() + WAIT_MS / 1000
                while group.loop.time() < until_s:
                    group.sleep(_PROCEDURE_POLL_S)  # the proxies and the clients must run
                    yield
            yield
        if job.error:
            self._on_failure(job.words, job.error)
