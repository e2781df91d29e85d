"""The rules of the task, which are checked while a run goes on.

Whether a mistake costs writes is often a matter of luck: of which monitor the client happens to
ask, and when. So a run already stops at the command or the announcement that is wrong. A server is
*stale* if it lacks more of the client's acknowledged writes than a failover may lose.
"""

from collections import deque
from collections.abc import Collection, Iterator
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.course.exercises.algorithms.failover.hosts import MonitorNode, RoleChange, abridged
from pyredis.lab.checks.losses import bitmap
from pyredis.lab.checks.outcome import Violation
from pyredis.lab.clients.ledger import missing_writes
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.clients.connection import ReplyPosition
    from pyredis.lab.run.simulation import Simulation

LOSS_MAX: Final = 5  # acknowledged writes in one failover
LIMIT_US: Final = 20 * US_PER_S  # to restore the service, and again to agree on its primary
_SERVING_US: Final = 300 * US_PER_MS  # A server is serving if it has acknowledged so recently.
_MESSAGES_KEPT: Final = 6
_STORES_KEPT: Final = 4  # of each monitor


class Rule(NamedTuple):
    """A rule in the words of the task, and where to look for a mistake that breaks it."""

    words: str
    hint: str


RULES: Final = {
    "service": Rule(
        "Service returns",
        "Which step is missing: the suspicion, the quorum, the election, the promotion or "
        "lab.announce? No step may wait for all hosts. An attempt that fails must be repeated in a "
        "new epoch, after a random delay. And a monitor that restarts must still know the primary.",
    ),
    "one-primary": Rule(
        "One primary remains",
        "A host can miss what it is told, so hellos and corrections must be repeated. If two "
        "monitors name different primaries with the same config epoch, that epoch had two leaders: "
        "did each have a majority, and was each vote saved (lesson 8)?",
    ),
    "few-losses": Rule(
        "No stale server becomes the primary",
        "Does the leader compare the replicas' present offsets, as numbers (lesson 9)? If another "
        "leader had just promoted the better replica, why did a second election begin?",
    ),
    "working-primary": Rule(
        "A working primary is left alone",
        "A monitor cannot tell a dead primary from a broken link. Did a quorum suspect this very "
        "primary (lesson 6)? Did a majority of all monitors vote, counting the silent ones as "
        "refusals (lesson 7)? And had a newer configuration arrived during the attempt?",
    ),
    "newer-choice": Rule(
        "A replaced primary stays replaced",
        "This monitor has preferred an old configuration (lesson 8). Does only a greater config "
        "epoch win, also after a restart? Does the monitor wait for hellos before it corrects a "
        "server? If both configurations have the same epoch, that epoch had two leaders: did each "
        "have a majority, and was each vote saved?",
    ),
    "elected-leader": Rule(
        "Only an elected leader promotes",
        "The quorum only allows an election. A candidate must save its own vote, and then get the "
        "votes of a majority of all monitors, including those that do not reply (lesson 7).",
    ),
}
"""By the kind of their violations."""


class Event(NamedTuple):
    """A line in the report of a run."""

    time_us: int
    text: str


class RuleChecker:
    """Observes one run, and reports the first rule that its monitors break."""

    def __init__(self, run: Simulation) -> None:
        self.monitors = {
            name: node for name, node in run.servers.items() if isinstance(node, MonitorNode)
        }
        (self.client,) = run.clients.values()
        self.primary = run.scenario.nodes[0]  # the server that has acknowledged the latest write
        self.write_count = 0  # of all acknowledged writes
        self.promotions: list[RoleChange] = []
        self.disk_writers: list[str] = []  # the monitor of each change of a disk
        self.is_stepping = False  # whether the run stops whenever one of these two lists grows
        self.unelected: str | None = None  # a monitor that an episode keeps from getting votes
        self.events: list[Event] = []
        self.last_messages: deque[Event] = deque(maxlen=_MESSAGES_KEPT)
        self.last_stores = {name: deque[Event](maxlen=_STORES_KEPT) for name in self.monitors}
        self._run = run
        self._writes: list[int] = []  # the acknowledged ones that no failover has lost
        self._served_us = 0  # the time of the latest write
        self._last_announced: dict[str, str] = {}  # by monitor; a restart does not clear it

        self.client.on_served = self._on_served
        for monitor in self.monitors.values():
            monitor.on_answer = self._note_message
            monitor.on_note = self._note
            monitor.on_store = partial(self._on_store, monitor.name)
            monitor.on_role_change = self._on_role_change
            monitor.on_announcement = partial(self._on_announcement, monitor)

    def fail(self, rule: str, text: str) -> None:
        """Stop the run, because one of the ``RULES`` is broken."""
        self._run.report(Violation(rule, text, self._run.world.now_us))

    def _on_store(self, monitor: str, text: str) -> None:
        self.last_stores[monitor].append(Event(self._run.world.now_us, text))
        self.disk_writers.append(monitor)
        self._end_step()

    def _end_step(self) -> None:
        if self.is_stepping:
            self._run.world.stop()

    # The checks

    def _on_served(self, client: SimClient, position: ReplyPosition) -> None:
        server = position.node
        if server != self.primary or position.time_us - self._served_us > _SERVING_US:
            self._note(f"{client.name} is served by {server}")
            lost = self._missing(server)
            if len(lost) > LOSS_MAX:
                self.fail("few-losses", f"the client wrote to {self._with_lack(server)}")
                return
            self._writes = [number for number in self._writes if number not in lost]
        self.primary = server
        self.write_count += 1
        self._served_us = position.time_us
        self._writes.append(client.ledger.latest)

    def _on_role_change(self, change: RoleChange) -> None:
        if change.primary == self._source(change.server):
            return
        self._note(str(change))
        if change.primary is None:
            self._on_promotion(change)
        elif self._is_replaced(change.primary) and not self._is_stale(change.server):
            self.fail("newer-choice", f"{change}, to copy {self._with_lack(change.primary)}")
        elif change.server == self.primary:
            self._check_primary_has_failed(change)

    def _on_promotion(self, change: RoleChange) -> None:
        self.promotions.append(change)
        self._end_step()
        if change.monitor == self.unelected:
            self.fail("elected-leader", f"{change}, although no peer had saved a vote for it")
        self._check_primary_has_failed(change)
        if self._is_stale(change.server):
            self.fail("few-losses", f"{change.monitor} promoted {self._with_lack(change.server)}")

    def _check_primary_has_failed(self, change: RoleChange) -> None:
        if self._is_serving():
            self.fail("working-primary", f"{change}, while {self.primary} was serving the client")

    def _on_announcement(self, monitor: MonitorNode) -> None:
        self._note(f"{monitor.name} announces {monitor.announced}")
        # No client can see an announcement that is replaced within the same instant.
        self._run.world.after(1, self._check_announcement, monitor)

    def _check_announcement(self, monitor: MonitorNode) -> None:
        server = monitor.announced
        if server is None:
            return
        # A monitor that has missed a failover cannot know better, so only a step back is wrong.
        if self._last_announced.get(monitor.name) == self.primary and self._is_replaced(server):
            text = f"{monitor.name} went back from {self.primary} to {self._with_lack(server)}"
            self.fail("newer-choice", text)
        self._last_announced[monitor.name] = server

    def disagreements(self, excused: Collection[str]) -> Iterator[str]:
        """Yield each way in which the hosts, except those excused, do not share one primary."""
        primary = self.primary
        if not self._is_serving():
            yield "no primary was serving the client"
        for name, monitor in self.monitors.items():
            if name not in excused and monitor.announced != primary:
                yield f"{name} announced {monitor.announced}, but {primary} served the client"
        for name, node in self._run.nodes.items():
            if name in excused:
                continue
            is_connected = self._source(name) == primary and node.parts.replication.link_up
            if name != primary and not is_connected:
                yield f"{name} was {self._role(name)}, and not a connected replica of {primary}"
            elif len(self._missing(name)) > 1:  # The latest write may be on its way.
                yield f"the data had not reached {self._with_lack(name)}"

    # The state of the run

    def _is_serving(self) -> bool:
        """Return whether the primary has just served the client, and would do so again."""
        is_recent = self._run.world.now_us - self._served_us < _SERVING_US
        return bool(self._writes) and is_recent and self._accepts_writes(self.primary)

    def _accepts_writes(self, server: str) -> bool:
        """Return whether a server is a running primary that the client can reach."""
        node = self._run.nodes[server]
        route = node.network.route(node.network.host(self.client.name), node.host)
        return node.state is ProcessState.UP and not route.blocked and self._source(server) is None

    def _source(self, server: str) -> str | None:
        """Return the host that a server is set to follow, or None if it is a primary."""
        address = self._run.nodes[server].parts.replication.address
        if address is None:
            return None
        host, port = address
        return self._run.node_at(host, str(port))

    def _missing(self, server: str) -> list[int]:
        """Return the writes that a server lacks. One that is down has its last data."""
        data = self._run.nodes[server].engine.ks.dbs[0].data
        return missing_writes(bitmap(data.get(self.client.ledger.key, b"")), self._writes)

    def _is_stale(self, host: str) -> bool:
        return host in self._run.nodes and len(self._missing(host)) > LOSS_MAX

    def _is_replaced(self, host: str) -> bool:
        """Return whether a host is a stale primary, or was one when it crashed."""
        return self._is_stale(host) and self._source(host) is None

    # The report

    def _note(self, text: str) -> None:
        self.events.append(Event(self._run.world.now_us, text))

    def _note_message(self, text: str) -> None:
        self.last_messages.append(Event(self._run.world.now_us, text))

    def _with_lack(self, server: str) -> str:
        return f"{server}, which lacked {len(self._missing(server))} acknowledged writes"

    def _role(self, server: str) -> str:
        source = self._source(server)
        return "a primary" if source is None else f"set to follow {source}"

    def describe_state(self) -> Iterator[str]:
        """Yield a line about each server and each monitor."""
        for name, node in self._run.nodes.items():
            role = self._role(name) if node.state is ProcessState.UP else node.state.value
            replid, offset = node.position
            position = f"offset {offset} of master_replid {replid:.8}..."
            yield f"{name} is {role}, has {position}, lacks {len(self._missing(name))} writes"
        for name, monitor in self.monitors.items():
            disk = abridged(repr(monitor.saved)) if monitor.saved else "nothing"
            state = monitor.state.value
            yield f"{name} is {state}, announces {monitor.announced}, has stored {disk}"
