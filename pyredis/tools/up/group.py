"""A running group: starts and monitors its nodes, and records their story.

The main thread calls ``poll`` and ``take_events`` in a loop. The other methods are also called by
the threads of requests (``actions.py``).
"""

from __future__ import annotations

import contextlib
import signal
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.real.hub import Directory, Hub, Report, Routes, probed
from pyredis.lab.real.links import BLOCKED
from pyredis.lab.real.recorder import LiveRecorder
from pyredis.lab.story.wording import counted, duration
from pyredis.local import Member, Node, State
from pyredis.tools.console import ToolError
from pyredis.tools.up import events
from pyredis.tools.up.events import Event
from pyredis.tools.up.layout import Layout
from pyredis.tools.up.load import new_writers
from pyredis.tools.up.screen import View
from pyredis.tools.up.watch import ClientStatus, Observation, ServerStatus, Watch

if TYPE_CHECKING:
    from pyredis.lab.story import format as story_format

LOG_LINES: Final = 8
CLOCK_STEP_S: Final = 0.5
MERGE_S: Final = 0.3
_REPORT_S: Final = 0.3  # the time that a probe's report needs to become an event
_STORY_KINDS: Final = {"node": "replication", "sentinel": "sentinels", "cluster": "cluster"}


class Group:
    """The nodes started by one ``pyredis up``, with their processes and polled state."""

    def __init__(self, layout: Layout, folder: Path, process_group: int) -> None:
        """Write the nodes' configuration files, without starting them. Raises OSError."""
        self.layout = layout
        addresses = {node.endpoint: node.name for node in layout.nodes}
        ids = {node.run_id: node.name for node in layout.nodes if node.run_id}
        self.hub = Hub(Directory(addresses, ids))
        self.processes = {
            node.name: Member(
                node._replace(program=probed(node.name, node.is_sentinel))
                if self._has_probe(node)
                else node,
                folder / node.name,
                process_group=process_group,
                env=self.hub.environment,
            )
            for node in layout.nodes
        }
        self.writers = new_writers(layout, self.hub)
        self.network: tuple[str, ...] = ()  # the actions on the network that are in effect
        self._ready_us: int | None = None
        self._origin_s = 0.0  # the wall clock at time 0 of the story
        self._last_step: Event | None = None
        self._watch = Watch(layout, self._on_message)
        self._known: dict[str, ServerStatus] = {}  # by name: the last poll result
        self._servers = {node.name for node in layout.servers}
        self._reported: dict[str, dict[str, Any]] = {}  # by name: a server's reported state
        self._states = {name: process.state for name, process in self.processes.items()}
        self._clients: dict[str, ClientStatus] = {}
        self._events: SimpleQueue[Event] = SimpleQueue()
        self._new: list[Event] = []
        self._recorder_lock = threading.Lock()
        self._recorder = LiveRecorder(
            f"pyredis up {layout.kind}".removesuffix(" node"),
            _STORY_KINDS[layout.kind],
            (
                {"name": n.name, "type": "sentinel" if n.is_sentinel else "data"}
                for n in layout.nodes
            ),
        )

    # For the main thread

    def start(self) -> None:
        """Start the first nodes; ``poll`` starts the others. Raises ToolError."""
        self._continue_startup()
        self._watch.start()

    def poll(self) -> None:
        """Queue events for state changes, and continue startup. Raises ToolError if it fails."""
        for name, process in self.processes.items():
            seen = self.seen[name]
            if seen:
                process.mark_running()
            if isinstance(seen, ServerStatus) and not self._has_probe(process.node):
                self._compare_polls(name, seen)
            self._compare_states(name, process)
        reports, until_us = self.hub.take()
        with self._recorder_lock:
            for recorded in self._recorder.advance(reports, until_us):
                self._on_recorded(recorded)
            self._compare_clients()
        for report in reports:
            self._compare_roles(report)
        if not self.is_ready:
            self._continue_startup()

    def take_events(self) -> list[Event]:
        """Return new events, after a short delay that lets several nodes' reports be merged."""
        while not self._events.empty():
            self._new.append(self._events.get())
        self._new.sort(key=lambda event: event.at_s)
        now_s = time.time()
        ages_s = [abs(now_s - event.at_s) for event in self._new]  # the clock may be set back
        if not ages_s or ages_s[0] < _REPORT_S + MERGE_S:
            return []
        count = sum(age_s >= _REPORT_S for age_s in ages_s)
        found, self._new = self._new[:count], self._new[count:]
        return events.summarized(events.merged(found))

    def stop(self) -> None:
        """Shut down all nodes in an orderly way, so that their files are complete."""
        running = [process for process in self.processes.values() if process.is_up]
        for process in running:
            process.terminate()
        for process in running:
            process.wait()

    # State

    @property
    def is_ready(self) -> bool:
        """Whether all nodes have started, and serve clients."""
        return self._ready_us is not None

    @property
    def seen(self) -> Mapping[str, Observation]:
        """The last poll result of each node, by name."""
        return self._watch.seen

    @property
    def view(self) -> View:
        """The current state of all nodes, for display."""
        states, clients = dict(self._states), dict(self._clients)
        return View(self.layout, states, dict(self.seen), clients, self.network, self._last_step)

    def primaries(self) -> list[Node]:
        """Return the running servers that are primaries."""
        return [
            process.node
            for name, process in self.processes.items()
            if process.state is State.RUNNING
            and isinstance(seen := self.seen[name], ServerStatus)
            and not seen.primary
        ]

    def story(self) -> story_format.Story:
        """Return the story of the group so far."""
        with self._recorder_lock:
            return self._recorder.story()

    def last_failover(self) -> list[str]:
        """Return lines on how long the last failover took, and how long clients waited for it."""
        with self._recorder_lock:
            return self._recorder.last_failover()

    # Changes

    def launch(self, process: Member) -> None:
        """Start a node's process, without waiting for it. Raises StartError."""
        self._watch.forget(process.node)
        process.launch()
        if not self._has_probe(process.node):
            self.hub.report("status", process.name, change="up")

    def step(self, action: str, nodes: list[str]) -> None:
        """Record an action of the user, just before it is carried out."""
        self.hub.report("fault", action=action, nodes=nodes)
        self._last_step = Event(time.time(), "", action)
        self._events.put(self._last_step)

    def set_routes(self, routes: Routes, action: str) -> None:
        """Replace the faults of the network; ``action`` has changed them."""
        self.network = (*self.network, action) if routes else ()
        self.hub.set_routes(routes)
        faults = sorted(routes.items())
        self.hub.report(
            "state",
            blocked=[[*route] for route, delay_s in faults if delay_s == BLOCKED],
            slow=[[*route, round(delay_s * 1e6)] for route, delay_s in faults if delay_s < BLOCKED],
        )

    # Startup

    def _has_probe(self, node: Node) -> bool:
        return node.is_sentinel or self.layout.is_pyredis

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
                self.launch(self.processes[node.name])
        if not new and all(map(self._is_served, self.layout.servers)):
            self._ready_us = self.hub.now_us

    def _is_served(self, node: Node) -> bool:
        """Return False if a node reports that its cluster, or another node of it, is down."""
        seen = self.seen[node.name]
        member = seen.member if isinstance(seen, ServerStatus) else None
        own = self.hub.names.addresses.keys()
        return member is None or (member.is_served and own.isdisjoint(member.down))

    # Events

    def _compare_polls(self, name: str, seen: ServerStatus) -> None:
        """Report the changes of a server without a probe."""
        known, self._known[name] = self._known.get(name), seen
        if known != seen:
            self.hub.report("state", name, **dict(_polled_state(self.layout, seen)))
        if known is not None and self.is_ready:
            for event in events.of_flags(self.layout, time.time(), name, known, seen):
                self._events.put(event)

    def _compare_roles(self, report: Report) -> None:
        if report.kind == "state" and report.node in self._servers:
            old = self._reported.setdefault(report.node, report.data)
            new = self._reported[report.node] = old | report.data
            if old["primary"] != new["primary"]:
                self._events.put(events.of_role(self._wall_s(report.time_us), report.node, new))

    def _compare_states(self, name: str, process: Member) -> None:
        old, new = self._states[name], process.state
        self._states[name] = new
        if self.is_ready and old is not new and new is State.EXITED:
            why = _exit_reason(process)
            self.hub.report("status", name, change="down", reason=why, is_unexpected=True)
            details = tuple(process.log_tail(LOG_LINES).splitlines())
            text = f"exited ({why}); the end of its log:"
            self._events.put(Event(time.time(), name, text, details=details))

    def _compare_clients(self) -> None:
        now_us = self._recorder.now_us
        for writer in self.writers:
            if (history := self._recorder.clients.get(writer.name)) is None:
                continue
            gap = history.gap(now_us)
            new = ClientStatus(
                0 if history.due_us is None else round(1e6 / history.load.interval_us),
                history.acknowledged,
                len(history.lost),
                tuple(each["until"] - each["from"] for each in history.outages),
                0 if gap is None else now_us - gap.start_us,
                writer.error,
            )
            old, self._clients[writer.name] = self._clients.get(writer.name, ClientStatus()), new
            for outage in history.outages[len(old.outages_us) :]:
                text = f"had no service for {duration(outage['until'] - outage['from'])}"
                self._events.put(Event(self._wall_s(outage["until"]), writer.name, text))
            if new.lost > old.lost:
                text = f"lost {counted(new.lost - old.lost, 'acknowledged write')}"
                self._events.put(Event(self._wall_s(now_us), writer.name, text))

    def _on_recorded(self, recorded: story_format.Event) -> None:
        # While a cluster starts, its first nodes suspect those that have not started yet.
        is_early = self._ready_us is None or recorded["time"] < self._ready_us
        if self.layout.kind == "cluster" and not is_early:
            event = events.of_decision(self._wall_s(recorded["time"]), recorded)
            if event is not None:
                self._events.put(event)

    def _on_message(self, node: Node, channel: str, message: str) -> None:
        """Queue the event for a message that a Sentinel has published."""
        event = events.of_sentinel(self.layout, time.time(), node.name, channel, message)
        if event is not None and self.is_ready:  # the first Sentinel may suspect the last
            self._events.put(event)

    def _wall_s(self, time_us: int) -> float:
        """Convert a time of the story to one of the wall clock."""
        origin_s = time.time() - self.hub.now_us / 1e6
        # The two clocks are not read at the same instant, and that jitter would reorder events. So
        # the origin moves only when the wall clock is set or the machine has slept.
        if abs(origin_s - self._origin_s) > CLOCK_STEP_S:
            self._origin_s = origin_s
        return self._origin_s + time_us / 1e6


def _polled_state(layout: Layout, seen: ServerStatus) -> Iterator[tuple[str, Any]]:
    """Yield the keys of a story's state for a server without a probe, from its poll result."""
    yield "role", "replica" if seen.primary else "primary"
    yield "primary", layout.name_of(seen.primary) if seen.primary else None
    yield "offset", seen.offset
    yield "link", seen.link == "up"
    if (member := seen.member) is not None:
        bounds = (each.split("-") for each in member.slots)
        yield "slots", [[int(each[0]), int(each[-1])] for each in bounds]
        yield "config_epoch", member.epoch
        yield "ok", member.is_served
        yield "suspects", [layout.name_of(each) for each in member.down]
        yield "failed", [layout.name_of(each) for each in member.failed]


def _exit_reason(process: Member) -> str:
    """Return the exit status or the fatal signal of a process that has exited, as text."""
    status = process.popen.returncode
    if status >= 0:
        return f"exit status {status}"
    with contextlib.suppress(ValueError):
        return signal.Signals(-status).name
    return f"signal {-status}"
