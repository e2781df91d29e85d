"""The rules of the task, which are checked while a run goes on.

Whether a mistake costs writes is often a matter of luck: of which monitor the client happens to
ask, and when. So three rules forbid the dangerous act itself, and the run stops at the command or
the announcement that is wrong. They rest on one notion: a server is *stale* if it lacks more of the
client's acknowledged writes than a failover may lose. The other three rules are about outcomes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterator
from functools import partial
from itertools import combinations
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.course.exercises.algorithms.failover.hosts import (
    Call,
    MonitorNode,
    RoleChange,
    abridged,
)
from pyredis.lab.checks.losses import bitmap, seconds
from pyredis.lab.checks.outcome import Violation
from pyredis.lab.clients.ledger import missing_writes
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.clients.connection import ReplyPosition
    from pyredis.lab.run.simulation import Simulation

LOSS_MAX: Final = 5  # acknowledged writes in one failover
_NOTICE_US: Final = 2 * US_PER_S  # after a failover or a pause, to correct an announcement
_SERVING_US: Final = 300 * US_PER_MS  # A server is serving if it has acknowledged so recently.
_INTERRUPTION_US: Final = 500 * US_PER_MS  # that the client tolerates once service is due
_MESSAGES_KEPT: Final = 6
_STORES_KEPT: Final = 4  # of each monitor
_CHECK_US: Final = 50 * US_PER_MS


class Rule(NamedTuple):
    """A rule in the words of the task, and where to look for a mistake that breaks it."""

    words: str
    hint: str


RULES: Final = {
    "service": Rule(
        "Service returns",
        "Which step is missing: noticing the failure, agreeing, promoting or announcing?",
    ),
    "one-primary": Rule(
        "One primary remains",
        "Any host can miss what it is told, or forget it. Who keeps checking, and tells it again?",
    ),
    "few-losses": Rule(
        f"A failover loses at most {LOSS_MAX} acknowledged writes",
        "Why was this server chosen, although another one had more of the client's writes?",
    ),
    "working-primary": Rule(
        "A primary that serves the client is left alone",
        "Either the sender took a live primary for dead, or it acted on an outdated decision.",
    ),
    "stale-announcement": Rule(
        "No stale primary is announced",
        "Either the wrong server was chosen, or this monitor has missed or forgotten a failover.",
    ),
    "stale-source": Rule(
        "No server is told to copy a stale one",
        "Either the wrong server was chosen, or the sender acted on an outdated decision.",
    ),
}
"""By the kind of their violations."""


class Event(NamedTuple):
    """A line in the report of a run."""

    time_us: int
    text: str


class RuleChecker:
    """Observes one run, and reports the first rule that its monitors break."""

    def __init__(self, run: Simulation, limit_us: int) -> None:
        self.limit_us = limit_us
        self.monitors = {
            name: node for name, node in run.servers.items() if isinstance(node, MonitorNode)
        }
        (self.client,) = run.clients.values()
        self.primary = run.scenario.nodes[0]  # the server that has acknowledged the latest write
        self.served_us = 0  # when it did so
        self.streak = 0  # the writes that it has acknowledged without an interruption
        self.calls: list[Call] = []
        self.is_stepping = False  # whether ``advance`` returns after each call and role change
        self.role_changes: list[RoleChange] = []  # without those that repeat a server's role
        self.events: list[Event] = []
        self.last_messages: deque[Event] = deque(maxlen=_MESSAGES_KEPT)
        self.last_stores = {name: deque[Event](maxlen=_STORES_KEPT) for name in self.monitors}
        self._run = run
        self._writes: list[int] = []  # the acknowledged ones that no failover has lost
        self._replaced_us: dict[str, int] = {}  # when the client last left each server for another

        self.client.on_served = self._on_served
        for monitor in self.monitors.values():
            monitor.on_answer = self._note_message
            monitor.on_call = self._on_call
            monitor.on_note = self._note
            monitor.on_store = partial(self._note_store, monitor.name)
            monitor.on_role_change = self._on_role_change
            monitor.on_announcement = partial(self._on_announcement, monitor)
        run.world.after(_CHECK_US, self._check_periodically)

    def fail(self, rule: str, text: str) -> None:
        """Stop the run, because one of the ``RULES`` is broken."""
        self._run.report(Violation(rule, text, self._run.world.now_us))

    def _on_call(self, call: Call) -> None:
        self.calls.append(call)
        self._end_step()

    def _end_step(self) -> None:
        if self.is_stepping:
            self._run.world.stop()

    # The checks

    def _on_served(self, client: SimClient, position: ReplyPosition) -> None:
        server = position.node
        if server != self.primary or position.time_us - self.served_us > _SERVING_US:
            self._note(f"{client.name} is served by {server}")
            self.streak = 0
            lost = self.missing(server)
            if len(lost) > LOSS_MAX:
                self.fail("few-losses", f"the client wrote to {self._with_lack(server)}")
                return
            self._writes = [number for number in self._writes if number not in lost]
        if server != self.primary:
            self._replaced_us[self.primary] = position.time_us
        self.primary = server
        self.streak += 1
        self.served_us = position.time_us
        self._writes.append(client.ledger.latest)

    def _on_role_change(self, change: RoleChange) -> None:
        if change.primary == self.source(change.server):
            return
        self.role_changes.append(change)
        self._note(str(change))
        self._end_step()
        copies_stale = change.primary is not None and self._is_stale(change.primary)
        deposes = change.primary is None or change.server == self.primary
        # Taking a replica from a fenced primary stops that, but only if the replica is in touch.
        is_fencing = self._is_fenced(self.primary) and not self._is_stale(change.server)
        if copies_stale and not self._is_stale(change.server):
            assert change.primary is not None
            self.fail("stale-source", f"{change}, to copy {self._with_lack(change.primary)}")
        elif deposes and self.is_serving() and not is_fencing:
            self.fail("working-primary", f"{change}, while {self.primary} was serving the client")

    def _on_announcement(self, monitor: MonitorNode) -> None:
        self._note(f"{monitor.name} announces {monitor.announced}")
        # No client can see an announcement that is replaced within the same instant.
        self._run.world.after(1, self._check_announcement, monitor)

    def _check_announcement(self, monitor: MonitorNode) -> None:
        server = monitor.announced
        if (
            server is None
            or server == self.primary
            or not self.reaches(self.client.name, monitor.name)
        ):
            return
        now_us = self._run.world.now_us
        # A monitor that wakes up answers the client before its code can do anything.
        if monitor.resumed_us and now_us < monitor.resumed_us + _NOTICE_US:
            return
        # A monitor that is cut off just before a promotion needs a timeout to notice that.
        replaced_us = self._replaced_us.get(server, 0)
        if monitor.announced_us < replaced_us and now_us < replaced_us + _NOTICE_US:
            return
        if self._accepts_writes(server) and self._is_stale(server):
            text = f"{monitor.name} announced the primary {self._with_lack(server)}"
            self.fail("stale-announcement", text)

    def _check_periodically(self) -> None:
        world = self._run.world
        world.after(_CHECK_US, self._check_periodically)
        for monitor in self.monitors.values():
            self._check_announcement(monitor)
        if world.now_us > self.served_us + _INTERRUPTION_US and self._is_service_due():
            self.fail("service", f"the client had not been served since {seconds(self.served_us)}")

    def _is_service_due(self) -> bool:
        """Return whether a majority has reached each other and two servers for long enough."""
        if self._run.world.now_us <= self.last_step_us() + self.limit_us:
            return False
        return any(
            all(self.reaches(monitor, host) for monitor in group for host in (*group, *servers))
            for group in combinations(self.monitors, majority(len(self.monitors)))
            for servers in combinations(self._run.nodes, 2)
        )

    def disagreements(self, excused: Collection[str]) -> Iterator[str]:
        """Yield each way in which the hosts, except those excused, do not share one primary."""
        primary = self.primary
        if not self.is_serving():
            yield "no primary was serving the client"
        for name, monitor in self.monitors.items():
            if name not in excused and monitor.announced != primary:
                yield f"{name} announced {monitor.announced}, but {primary} served the client"
        for name, node in self._run.nodes.items():
            if name in excused:
                continue
            is_connected = self.source(name) == primary and node.parts.replication.link_up
            if name != primary and not is_connected:
                yield f"{name} was {self._role(name)}, and not a connected replica of {primary}"
            elif len(self.missing(name)) > 1:  # The latest write may be on its way.
                yield f"the data had not reached {self._with_lack(name)}"

    # The state of the run

    def last_step_us(self) -> int:
        """Return the time of the latest fault or repair."""
        times_us = (step.time_us for step in self._run.scenario.steps)
        return max((each for each in times_us if each <= self._run.world.now_us), default=0)

    def is_serving(self) -> bool:
        """Return whether the primary has just served the client, and would do so again."""
        is_recent = self._run.world.now_us - self.served_us < _SERVING_US
        return bool(self._writes) and is_recent and self._accepts_writes(self.primary)

    def reaches(self, host: str, name: str) -> bool:
        """Return whether the server or monitor ``name`` is running, and ``host`` can reach it."""
        node = self._run.servers[name]
        route = node.network.route(node.network.host(host), node.host)
        return node.state is ProcessState.UP and not route.blocked

    def _accepts_writes(self, server: str) -> bool:
        """Return whether a server would acknowledge a write of the client now."""
        node = self._run.nodes[server]
        if not self.reaches(self.client.name, server) or self.source(server) is not None:
            return False
        if node.parts.saver.loading is not None or node.engine.pause.pauses_writes:
            return False
        replicas = node.parts.replication.primary.good_replicas
        return not self._is_fenced(server) or replicas >= node.engine.config.min_replicas_to_write

    def _is_fenced(self, server: str) -> bool:
        """Return whether a primary would stop by itself when its replicas are taken from it."""
        config = self._run.nodes[server].engine.config
        return config.min_replicas_to_write > 0 and config.min_replicas_max_lag > 0

    def source(self, server: str) -> str | None:
        """Return the host that a server is set to follow, or None if it is a primary."""
        address = self._run.nodes[server].parts.replication.address
        if address is None:
            return None
        host, port = address
        return self._run.node_at(host, str(port))

    def missing(self, server: str) -> list[int]:
        """Return the writes that a server lacks. One that is down has its last data."""
        data = self._run.nodes[server].engine.ks.dbs[0].data
        return missing_writes(bitmap(data.get(self.client.ledger.key, b"")), self._writes)

    def _is_stale(self, host: str) -> bool:
        return host in self._run.nodes and len(self.missing(host)) > LOSS_MAX

    # The report

    def _note(self, text: str) -> None:
        self.events.append(Event(self._run.world.now_us, text))

    def _note_message(self, text: str) -> None:
        self.last_messages.append(Event(self._run.world.now_us, text))

    def _note_store(self, monitor: str, text: str) -> None:
        self.last_stores[monitor].append(Event(self._run.world.now_us, text))

    def _with_lack(self, server: str) -> str:
        return f"{server}, which lacked {len(self.missing(server))} acknowledged writes"

    def _role(self, server: str) -> str:
        source = self.source(server)
        return "a primary" if source is None else f"set to follow {source}"

    def describe_state(self) -> Iterator[str]:
        """Yield a line about each server and each monitor."""
        for name, node in self._run.nodes.items():
            role = self._role(name) if node.state is ProcessState.UP else node.state.value
            replid, offset = node.position
            position = f"offset {offset} of master_replid {replid:.8}..."
            yield f"{name} is {role}, has {position}, lacks {len(self.missing(name))} writes"
        for name, monitor in self.monitors.items():
            disk = abridged(repr(monitor.saved)) if monitor.saved else "nothing"
            state = monitor.state.value
            yield f"{name} is {state}, announces {monitor.announced}, has stored {disk}"
