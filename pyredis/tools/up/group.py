"""A running group: starts and monitors its nodes, and executes commands from a second terminal.

The main thread calls ``poll`` and ``take_events`` in a loop. Commands arrive on their own threads.
They run one at a time, and each returns only after it has taken effect.
"""

from __future__ import annotations

import contextlib
import signal
import threading
import time
from collections.abc import Callable
from pathlib import Path
from queue import SimpleQueue
from typing import Final

from pyredis.local import GROUP_NAME, Member, Node, State, wait_until
from pyredis.tools.console import ToolError
from pyredis.tools.up import events
from pyredis.tools.up.events import Event
from pyredis.tools.up.layout import Layout
from pyredis.tools.up.screen import View
from pyredis.tools.up.watch import ServerStatus, Watch, call

LOG_LINES: Final = 8
SWITCH_S: Final = 15.0
MERGE_S: Final = 0.3


class Group:
    """The nodes started by one ``pyredis up``, with their processes and polled state."""

    def __init__(self, layout: Layout, folder: Path, process_group: int) -> None:
        """Write the nodes' configuration files, without starting them. Raises OSError."""
        self.layout = layout
        self.processes = {
            node.name: Member(node, folder / node.name, process_group=process_group)
            for node in layout.nodes
        }
        self.is_ready = False
        self._watch = Watch(layout, self._on_message)
        self._known: dict[str, ServerStatus] = {}
        self._states = {name: process.state for name, process in self.processes.items()}
        self._events: SimpleQueue[Event] = SimpleQueue()
        self._new: list[Event] = []
        self._merged_s = 0.0
        self._command_lock = threading.Lock()
        self._commands: dict[str, Callable[[Member], str]] = {
            "kill": self._kill,
            "pause": self._pause,
            "resume": self._resume,
            "restart": self._restart,
            "switch": self._switch,
        }

    # For the main thread

    def start(self) -> None:
        """Start the first nodes; ``poll`` starts the others. Raises ToolError."""
        self._continue_startup()
        self._watch.start()

    def poll(self) -> None:
        """Queue events for state changes, and continue startup. Raises ToolError if it fails."""
        for name, process in self.processes.items():
            seen = self._watch.seen[name]
            if seen:
                process.mark_running()
            if isinstance(seen, ServerStatus):
                self._compare_roles(name, seen)
            self._compare_states(name, process)
        if not self.is_ready:
            self._continue_startup()

    def take_events(self) -> list[Event]:
        """Return new events, after a short delay that lets several nodes' reports be merged."""
        now_s = time.monotonic()
        while not self._events.empty():
            if not self._new:
                self._merged_s = now_s + MERGE_S
            self._new.append(self._events.get())
        if now_s < self._merged_s:
            return []
        found, self._new = events.merged(self._new), []
        return found

    @property
    def view(self) -> View:
        """The current state of all nodes, for display."""
        return View(self.layout, dict(self._states), dict(self._watch.seen))

    @property
    def primary(self) -> Node:
        """A running primary, or the first server if there is none."""
        return next(iter(self._primaries()), self.layout.servers[0])

    def names(self) -> list[tuple[str, str]]:
        """Return (name, address) for each node, and for "primary" if there is exactly one."""
        names = [(node.name, node.endpoint) for node in self.layout.nodes]
        found = self._primaries()
        return [*names, ("primary", found[0].endpoint)] if len(found) == 1 else names

    def stop(self) -> None:
        """Shut down all nodes in an orderly way, so that their files are complete."""
        running = [process for process in self.processes.values() if process.is_up]
        for process in running:
            process.terminate()
        for process in running:
            process.wait()

    def _primaries(self) -> list[Node]:
        return [
            node
            for node in self.layout.servers
            if self.processes[node.name].state is State.RUNNING
            and isinstance(seen := self._watch.seen[node.name], ServerStatus)
            and not seen.primary
        ]

    def _continue_startup(self) -> None:
        """Start the next stage of nodes, once all nodes started so far have answered."""
        for name, state in self._states.items():
            if state is State.EXITED:
                log = self.processes[name].log_tail(LOG_LINES)
                raise ToolError(f"{name} cannot start. The end of its log:\n{log}")
        if State.STARTING in self._states.values():
            return
        new = [node for node in self.layout.nodes if self._states[node.name] is State.NEW]
        for node in new:
            if node.stage == new[0].stage:
                self.processes[node.name].launch()
        self.is_ready = not new and all(map(self._is_served, self.layout.servers))

    def _is_served(self, node: Node) -> bool:
        """Return whether a node serves clients: True unless it reports that its cluster is down."""
        seen = self._watch.seen[node.name]
        return not isinstance(seen, ServerStatus) or seen.member is None or seen.member.is_served

    def _compare_roles(self, name: str, seen: ServerStatus) -> None:
        known = self._known.get(name, seen)
        self._known[name] = seen
        for event in events.of_server(self.layout, time.time(), name, known, seen):
            self._events.put(event)

    def _compare_states(self, name: str, process: Member) -> None:
        old, new = self._states[name], process.state
        self._states[name] = new
        if not self.is_ready or old is new or new is State.STARTING:
            return
        text, details = str(new), list[str]()
        if new is State.RUNNING:
            text = "resumed" if old is State.PAUSED else "restarted"
        elif new is State.EXITED:
            text = f"exited ({_exit_reason(process)}); the end of its log:"
            details = process.log_tail(LOG_LINES).splitlines()
        self._events.put(Event(time.time(), name, text, details=tuple(details)))

    def _on_message(self, node: Node, channel: str, message: str) -> None:
        """Queue the event for a message that a Sentinel has published."""
        event = events.of_sentinel(self.layout, time.time(), node.name, channel, message)
        if event is not None:
            self._events.put(event)

    # Commands

    def command(self, word: str, address: str) -> str:
        """Run the command ``word`` on a node, and return a confirmation. Raises ToolError."""
        name = self.layout.name_of(address)
        with self._command_lock:
            return f"{name} {self._commands[word](self.processes[name])}"

    def _kill(self, process: Member) -> str:
        _require(process, process.is_up, "is not running")
        process.kill()
        return "is killed"

    def _pause(self, process: Member) -> str:
        _require(process, process.is_up, "is not running")
        _require(process, process.state is not State.PAUSED, "is already paused")
        process.pause()
        return "is paused"

    def _resume(self, process: Member) -> str:
        _require(process, process.state is State.PAUSED, "is not paused")
        process.resume()
        return "is resumed"

    def _restart(self, process: Member) -> str:
        if process.is_up:
            process.stop()
        self._watch.forget(process.node)
        process.start()
        return "is running"

    def _switch(self, process: Member) -> str:
        """Promote a replica with a coordinated failover, which loses no writes."""
        name = process.node.name
        seen = self._watch.seen[name]
        _require(process, not process.node.is_sentinel, "is a Sentinel, and has no data")
        _require(process, isinstance(seen, ServerStatus), "does not answer")
        _require(
            process, isinstance(seen, ServerStatus) and bool(seen.primary), "is already a primary"
        )
        if self.layout.kind == "cluster":
            call(process.node, "CLUSTER", "FAILOVER")
            wait_until(lambda: process.node in self._primaries(), SWITCH_S, f"{name} is a primary")
            return "is a primary now"
        reachable = [each for each in self.layout.sentinels if self._watch.seen[each.name]]
        if not reachable:
            raise ToolError("No Sentinel is reachable, so no failover can be requested")
        # A Sentinel that has not yet reconnected to a restarted replica would promote another one.
        wait_until(
            lambda: _sees_in_sync(reachable[0], process.node),
            SWITCH_S,
            f"{reachable[0].name} sees {name} as a connected replica",
        )
        _, priority = call(process.node, "CONFIG", "GET", "replica-priority")
        _set_priority(process.node, "1")  # the lowest is chosen
        try:
            call(reachable[0], "SENTINEL", "FAILOVER", GROUP_NAME, "COORDINATED")
            wait_until(
                lambda: self._primaries() == [process.node], SWITCH_S, f"{name} is a primary"
            )
        finally:
            _set_priority(process.node, priority)
        return "is the primary now"


def _require(process: Member, condition: bool, problem: str) -> None:
    if not condition:
        raise ToolError(f"{process.node.name} {problem}")


def _exit_reason(process: Member) -> str:
    """Return the exit status or the fatal signal of a process that has exited, as text."""
    status = process.popen.returncode
    if status >= 0:
        return f"exit status {status}"
    with contextlib.suppress(ValueError):
        return signal.Signals(-status).name
    return f"signal {-status}"


def _sees_in_sync(sentinel: Node, replica: Node) -> bool:
    """Return whether a Sentinel reaches a replica and knows that its replication link is up."""
    wanted = {
        b"ip": replica.host.encode(),
        b"port": b"%d" % replica.port,
        b"flags": b"slave",
        b"master-link-status": b"ok",
    }
    return any(
        wanted.items() <= set(zip(fields[::2], fields[1::2], strict=True))
        for fields in call(sentinel, "SENTINEL", "REPLICAS", GROUP_NAME)
    )


def _set_priority(node: Node, priority: str | bytes) -> None:
    """Set a node's ``replica-priority`` at run time and in its configuration file.

    The file is included because a Sentinel may have made the node rewrite it.
    """
    call(node, "CONFIG", "SET", "replica-priority", priority)
    call(node, "CONFIG", "REWRITE")
