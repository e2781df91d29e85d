"""A node's migration tasks: starts, retries and cancels them, and runs the two drivers.

    target.py   imports: this node is the target
    source.py   exports: this node is the source

A node takes part in one migration at a time, in either direction, as in Redis 8.8: both ends change
config epochs, and an import that completed during a handoff would outbid the epoch that this node
has promised to its own target. A migration is canceled when its slots change owner by other means,
or when this node stops being a primary.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.nodes import Health
from pyredis.cluster.server.migration.source import ExportDriver
from pyredis.cluster.server.migration.target import ImportDriver
from pyredis.cluster.server.migration.tasks import IMPORT, MIGRATE, State, Task, Tasks
from pyredis.engine.state_machine_component import StateMachineComponent
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Event
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.server.service import Service
    from pyredis.engine.sessions.session import Session

RETRY_MS: Final = 1000
"""The longest wait after a failed attempt. The actual wait is random, from half of it."""
POLL_MS: Final = 100
"""How often a waiting import checks whether it may begin."""
FAILURES_MAX: Final = 10
"""An import is canceled after so many attempts that failed although the source was reachable."""
FOREIGN: Final = "the source node is not a pyredis node; use SETSLOT and MIGRATE"


class Migration(StateMachineComponent):
    """The component that manages all atomic slot migrations from and to this node."""

    def __init__(self, service: Service) -> None:
        super().__init__(service.engine)
        self._cluster = service.cluster
        self._trimmer = service.trimmer
        self._service = service
        self.tasks = Tasks()
        self.import_driver = ImportDriver(service, lambda action: self.link_actions.append(action))
        self.export_driver = ExportDriver(service)
        self._shards: dict[str, str] = {}  # import task ID -> the source's shard ID
        self._retry_ms: int | None = None  # when the failed import is tried again
        self._failures = 0  # attempts of the pending import that count towards FAILURES_MAX
        self._version: int | None = None  # of the cluster view, when it was last checked
        self.engine.on_exit.append(self._end)

    def resume(self) -> None:
        """At startup: pause writes to slots that the last run has promised to another node."""
        cluster = self._cluster
        node_id, slots = cluster.handoff or ("", 0)
        slots &= cluster.myself.slots
        if not slots:
            cluster.handoff = None
            return
        task = Task(
            cluster.new_id(), slots, cluster.myself.id, node_id, MIGRATE, self.engine.now_ms
        )
        self._remember(task)
        self.export_driver.resume(task)
        self.schedule()

    def _end(self) -> None:
        """At shutdown: cancel all tasks. A handoff that has sent EOF stays in ``nodes.conf``."""
        for task in list(self.tasks):
            if not task.is_finished:
                self._cancel(task, "Canceled due to server shutdown")

    # Commands

    def add(self, slots: int, source: KnownNode) -> Task:
        """Start importing slots from a node. Raises Error while another migration is running."""
        cluster = self._cluster
        waiting = self.tasks.active(IMPORT)
        if self.is_busy(IMPORT) or any(task.state is not State.FAILED for task in waiting):
            raise Error("ERR another ASM task is already in progress")
        for task in waiting:
            self._cancel(task, "Canceled due to new import requested")
        self._retry_ms, self._failures = None, 0
        task = Task(
            cluster.new_id(), slots, source.id, cluster.myself.id, IMPORT, self.engine.now_ms
        )
        self._shards[task.id] = source.shard_id
        self._remember(task)
        self.schedule()
        return task

    def is_busy(self, operation: str) -> bool:
        """Return whether a running attempt rules out one of ``operation`` (IMPORT or MIGRATE).

        Any attempt does, in either direction; the module docstring gives the reason.
        """
        return self.import_driver.task is not None or self.export_driver.task is not None

    def cancel(self, task_id: str | None) -> int:
        """Cancel one task, or all if ``task_id`` is None. Return how many were canceled."""
        found = 0
        for task in list(self.tasks):
            if task_id in (None, task.id) and not task.is_finished:
                self._cancel(task, "Canceled by user")
                found += task.state is State.CANCELED
        return found

    def stop(self, reason: str) -> None:
        """Cancel all tasks, even after EOF, because this node has become a replica."""
        for task in list(self.tasks):
            if task is self.export_driver.task:
                self.export_driver.abort(reason)
            elif not task.is_finished:
                self._cancel(task, reason)

    def start_export(self, session: Session, task_id: str, node_id: str, slots: int) -> None:
        """Start exporting slots to the node that asks on that session. Raises Error."""
        if self.is_busy(MIGRATE):
            raise Error("NOTREADY Another ASM task is already in progress")
        self.export_driver.check(node_id, slots)
        myself = self._cluster.myself
        task = Task(task_id, slots, myself.id, node_id, MIGRATE, self.engine.now_ms)
        self._remember(task)
        self.export_driver.begin(session, task)
        self.schedule()

    def _cancel(self, task: Task, reason: str) -> None:
        if task is self.import_driver.task:
            self.import_driver.cancel(reason)
        elif task is self.export_driver.task:
            self.export_driver.cancel(reason)
        else:
            task.transition(State.CANCELED, self.engine.now_ms, reason)
            self._service.perform([task.report()])

    def _remember(self, task: Task) -> None:
        self.tasks.add(task, self.engine.config.cluster_slot_migration_max_archived_tasks)
        self._shards = {key: self._shards[key] for key in self._shards if self.tasks.find(key)}

    # Time and links

    def deliver(self, event: Event) -> None:
        """Handle an event of the link to the source of the current import."""
        self.import_driver.deliver(event)

    def deadline(self) -> int | None:
        """Return when the next timeout or retry is due; None if no task is active."""
        times = [self.import_driver.deadline(), self.export_driver.deadline()]
        if self.import_driver.task is None and self.tasks.active(IMPORT):
            now_ms = self.engine.monotonic_ms
            times.append(max(now_ms + POLL_MS, self._retry_ms or 0))
        return min((each for each in times if each is not None), default=None)

    def catch_up(self) -> None:
        """Advance all tasks. Called at the end of each batch while a task is active."""
        self._on_view_changed()
        self._begin_next()
        super().catch_up()
        self.import_driver.advance()
        self.export_driver.advance()
        if self.deadline() is None:
            self.schedule(False)

    def _on_view_changed(self) -> None:
        """Complete, redirect or cancel tasks whose slots have changed owner since the last call."""
        cluster = self._cluster
        if cluster.version == self._version:
            return
        self._version = cluster.version
        leaving = self.export_driver.task
        if leaving is not None and leaving.slots & ~cluster.myself.slots:
            owner = self._owner(leaving.slots)
            self.export_driver.on_new_owner(None if owner is None else owner.id)
        if cluster.myself.is_replica:
            self.stop("Canceled due to failover")
            return
        for task in self.tasks.active(IMPORT):
            owner = self._owner(task.slots)
            if owner is None or owner.shard_id != self._shards[task.id]:
                self._cancel(task, "Canceled due to slots configuration updated")
            elif owner.id != task.source_id:
                task.source_id = owner.id
                if task is self.import_driver.task:
                    self.import_driver.fail("The slots have a new owner")

    def _owner(self, slots: int) -> KnownNode | None:
        """Return the node that owns all of ``slots``, or None."""
        return next((node for node in self._cluster.voters() if not slots & ~node.slots), None)

    def _begin_next(self) -> None:
        """Start the next attempt of the pending import, if nothing prevents it."""
        engine, task = self.engine, next(iter(self.tasks.active(IMPORT)), None)
        if task is None or task is self.import_driver.task:
            return
        source = self._cluster.nodes[task.source_id]
        if task.state is State.FAILED and self._retry_ms is None:
            # Two nodes that import from each other refuse each other. The jitter lets one of them
            # go first next time.
            self._retry_ms = engine.monotonic_ms + engine.rng.randrange(RETRY_MS // 2, RETRY_MS)
            is_reachable = source.health is Health.OK and source.is_connected
            self._failures += is_reachable and not self.import_driver.is_postponed
        # Differs from Redis: Redis repeats an import that cannot succeed until it is canceled.
        if source.is_pyredis is False:
            self._cancel(task, f"Canceled because {FOREIGN}")
        elif self._failures >= FAILURES_MAX:
            self._cancel(task, f"Canceled after {FAILURES_MAX} failed attempts: {task.last_error}")
        elif self._may_begin():
            self._retry_ms = None
            if task.state is State.FAILED:
                task.transition(State.NONE, engine.now_ms)
            self.import_driver.begin(task)

    def _may_begin(self) -> bool:
        engine = self.engine
        if engine.pause.pauses_writes or engine.loading or self._trimmer.dropped:
            return False
        return not self.is_busy(IMPORT) and engine.monotonic_ms >= (self._retry_ms or 0)
