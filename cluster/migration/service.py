"""The glue between a cluster node and its migration task: events in, outcomes carried out.

    commands      ``commands.py`` creates and cancels tasks, and passes on the target's requests
    links, time   ``deliver``
    the cluster   ``on_view_changed``, after the cluster's state machine has made a step

This module also decides which slots are hidden (``Keyspace.hidden_slots``): those that are being
imported, and those that are being trimmed. The keyspace knows nothing else about a migration.
"""

import itertools
from collections import deque
from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import Address, Tick
from pyredis.base.timers import NEVER
from pyredis.cluster.migration import replicas
from pyredis.cluster.migration.incoming import Incoming
from pyredis.cluster.migration.outcomes import (
    Apply,
    Channel,
    EndAttempt,
    EndStream,
    PauseForHandoff,
    StartSnapshot,
    TakeOver,
    TellReplicas,
    Trim,
)
from pyredis.cluster.migration.outgoing import Outgoing
from pyredis.cluster.migration.source import Source
from pyredis.cluster.migration.target import Target
from pyredis.cluster.migration.task import State, Task, find_source, ranges_text
from pyredis.cluster.migration.trimming import Trimmer
from pyredis.cluster.model import slots
from pyredis.cluster.rules import claims
from pyredis.engine.budget import TIME_SLICE_NS
from pyredis.engine.state_machine_component import StateMachineComponent
from pyredis.protocol.resp import Error
from pyredis.replication.incoming_stream import BrokenStreamError

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from pyredis.base.interfaces.machine import Event
    from pyredis.cluster.server.service import Service
    from pyredis.engine.sessions.session import Session

PAUSE: Final = "slot handoff"  # the reason of our own pause


class Migrations(StateMachineComponent):
    """The component of a cluster node that moves whole slots, as their source or their target."""

    def __init__(self, service: Service) -> None:
        super().__init__(service.engine)
        self._service = service
        self._node = service.node
        self.cluster = service.cluster
        self.observers = service.observers
        self.handlers |= {
            TellReplicas: self._tell_replicas,
            EndAttempt: self._end_attempt,
            Apply: self._apply,
            TakeOver: self._take_over,
            Trim: lambda outcome: self._trim(outcome.slots),
            StartSnapshot: lambda outcome: self._open_outgoing().start_snapshot(),
            PauseForHandoff: self._pause,
            EndStream: lambda outcome: self._open_outgoing().end_stream(),
        }
        self.task: Task | None = None  # the task that has not ended
        self.ended: deque[Task] = deque()  # the ended tasks, the latest first
        self.trimmer = Trimmer(self.engine, self._hide, lambda decision: self.perform([decision]))
        self._unsent_reports: list[bytes] = []  # the reports that the replicas have yet to get

        # As the target
        self._link_numbers = itertools.count(1)
        self._incoming: dict[Channel, Incoming] = {}
        self.peak_buffer_bytes = 0

        # As the source
        self.outgoing: Outgoing | None = None
        self.peer_ids: dict[Session, str] = {}  # the IDs from CLUSTER SYNCSLOTS CONF NODE-ID

        self._subscribe()

    def _subscribe(self) -> None:
        """Register for the events of the engine and of persistence."""
        engine, node = self.engine, self._node
        engine.on_pause.append(self._on_pause)
        engine.on_pause_end.append(self._send_reports)
        engine.on_flush.append(self._on_flush)
        # A load changes keys without commands, and leaves out the keys that seem to have expired.
        engine.before_load.append(lambda: self.cancel("a reload of the dataset"))
        engine.on_disconnect.append(self._on_disconnect)
        node.saver.before_snapshot.append(self.trimmer.before_snapshot)
        node.saver.aux_providers.append(self._aux_fields)
        # As with the buffers of replicas, an eviction would only add a DEL to these.
        node.memory.not_counted.append(lambda: self.output_bytes + self.input_bytes)

    @property
    def output_bytes(self) -> int:
        """The size of the writes that the source has yet to send."""
        return 0 if self.outgoing is None else self.outgoing.unsent_bytes

    @property
    def input_bytes(self) -> int:
        """The size of the writes that wait in the target's buffer."""
        return self.task.buffered_bytes if isinstance(self.task, Target) else 0

    # Creating and ending tasks

    def begin_import(self, moving: int) -> Task:
        """Create the task for CLUSTER MIGRATION IMPORT. Raises Error, and then changes nothing."""
        task_id = self.cluster.new_id()
        queries = self._may_begin_attempt, replicas.ReplicaWatch(self._node)
        task = Target(self.cluster, task_id, moving, self._link_numbers, *queries)
        self._replace_task(task, "ERR another ASM task is already in progress")
        self._trim(moving)  # Any keys that we have in these slots are outdated.
        return task

    def _may_begin_attempt(self) -> bool:
        assert self.task is not None
        if self._service.guard_state():  # A copy from our replica would discard the imported keys.
            return False
        return not self.engine.pause.active and not self.trimmer.slots & self.task.slots

    def begin_export(self, session: Session, task_id: str, moving: int) -> None:
        """Begin an attempt for CLUSTER SYNCSLOTS SYNC. Raises Error, and then changes nothing."""
        cluster, task = self.cluster, self.task
        if find_source(cluster, moving) is not cluster.myself:
            raise Error("ERR This node is not the owner of the slots")
        target = cluster.nodes.get(self.peer_ids.get(session, ""))
        if target is None or target.is_replica or target is cluster.myself:
            raise Error("ERR The destination node is not known here as another master")
        if self.engine.pause.active and self.outgoing is None:
            raise Error("NOTREADY Writes are paused on the source")
        if self._service.guard_state():
            # The target would claim empty slots, whose keys one of our replicas still has.
            raise Error("NOTREADY startup-guard: the source may have lost data in a restart")
        is_failed = isinstance(task, Source) and task.state is State.FAILED
        request = task_id, moving, target.id
        if not (task and is_failed and (task.id, task.slots, task.target_id) == request):
            task = Source(cluster, *request)
            self._replace_task(task, "ERR Another ASM task is already in progress")
        assert isinstance(task, Source)
        self.outgoing = Outgoing(self._node, task, session, self.perform)
        self.perform(task.on_sync(self.engine.monotonic_ms))

    def _replace_task(self, task: Task, busy_error: str) -> None:
        """Make ``task`` the current one, in place of none or of a failed one. Raises Error."""
        if (replica := replicas.find_unfit_replica(self.cluster)) is not None:
            raise Error(
                f"ERR the replica {replica.id} cannot follow an atomic slot migration. "
                "Move the slots key by key."
            )
        if self.task is not None and self.task.state is not State.FAILED:
            raise Error(busy_error)
        self.cancel(f"new {'import' if isinstance(task, Target) else 'migration'} requested")
        self.task = task
        self.schedule()

    def cancel(self, cause: str) -> None:
        """Cancel the current task, if there is one."""
        if self.task is not None:
            self.perform(self.task.cancel(self.engine.monotonic_ms, cause))

    def _on_pause(self, reason: str) -> None:
        # A pause promises that the data and the replication offset stay as they are.
        if reason != PAUSE:
            self.cancel(f"a {reason} pause")

    def _on_flush(self) -> None:
        self.cancel("FLUSHALL or FLUSHDB")  # The other node would keep the keys that it has.
        self.trimmer.cancel()
        if self.engine.role == "replica" and not self.engine.loading:
            self.cluster.end_transit(slots.ALL)  # No TRIMSLOTS follows for keys that are gone.
            self._hide()

    def _archive(self, task: Task) -> None:
        if task.state is State.COMPLETED:
            # With ``keep-keys``, a source that has only heard of the claim does not trim yet. A
            # restart must not take its keys for the rest of a move key by key.
            given_away = slots.without(task.slots, self.cluster.myself.shard.slots)
            self.cluster.begin_transit(given_away)
        self.task = None
        self.ended.appendleft(task)
        while len(self.ended) > self.engine.config.cluster_slot_migration_max_archived_tasks:
            self.ended.pop()
        self.schedule(wanted=False)
        self._hide()

    # Events

    def deliver(self, event: Event) -> None:
        """Pass a link event or a tick to the task, and carry out its outcomes."""
        if self.task is not None:
            self.perform(self.task.step(self.engine.monotonic_ms, event))
            self.peak_buffer_bytes = max(self.peak_buffer_bytes, self.input_bytes)

    def deadline(self) -> int | None:
        """Return the monotonic time at which the task needs its next ``Tick``, or None."""
        return None if self.task is None else self.task.deadline()

    def catch_up(self) -> None:
        """Deliver the ticks that are due, for one share of the batch."""
        if self._is_due():
            self.engine.budget.catch_up(self._tick)

    def _tick(self) -> bool:
        self.deliver(Tick())
        return self._is_due()

    def _is_due(self) -> bool:
        deadline_ms = self.deadline()
        return deadline_ms is not None and deadline_ms <= self.engine.monotonic_ms

    def on_view_changed(self) -> None:
        """Let the task and the trimming react to new roles, members or slot owners."""
        myself = self.cluster.myself
        if self.task is not None:
            self.perform(self.task.on_view_changed(self.engine.monotonic_ms))
        if myself.is_replica:
            self.trimmer.on_demotion()
        if self.trimmer.slots & myself.shard.slots:  # Clients are about to use these slots.
            self.trimmer.finish()
        self._hide()

    def on_primary_snapshot(self, aux: Mapping[bytes, bytes]) -> None:
        """Start afresh on a replica whose data a full sync has replaced."""
        self.trimmer.cancel()
        replicas.on_snapshot(self.cluster, aux)
        self._hide()

    def _on_disconnect(self, session: Session) -> None:
        self.peer_ids.pop(session, None)
        if self.outgoing is not None:
            self.outgoing.on_disconnect(session)
        elif self.task is not None and (channel := self.channel_of(session)) is not None:
            reason = f"{channel.value} - Connection is closed"  # CLIENT KILL has closed it.
            self.perform(self.task.fail(self.engine.monotonic_ms, reason))

    # Outcomes of both sides

    def perform(self, actions: Iterable[object]) -> None:
        """Carry out a task's outcomes in order, and then archive the task if it has ended."""
        super().perform(actions)
        if self.task is not None and self.task.has_ended:
            self._archive(self.task)

    def _tell_replicas(self, outcome: TellReplicas) -> None:
        self._unsent_reports.append(outcome.report)
        self._send_reports()

    def _send_reports(self) -> None:
        if self.engine.pause.active:
            return  # A manual failover waits for the replica to reach the offset of the pause.
        reports, self._unsent_reports = self._unsent_reports, []
        primary = self._node.replication.primary
        if self.engine.role == "master" and primary.backlog is not None:
            for report in reports:
                primary.append_to_stream(replicas.report_command(report))

    def _aux_fields(self) -> dict[str, object]:
        """Return the task that the replica of a full sync must know, as a field of the snapshot."""
        for task in (self.task, *self.ended):
            if task is not None and (task.is_running or task.slots & self.trimmer.due):
                return {replicas.AUX_FIELD: task.report().decode()}
        if due := self.trimmer.due:
            # After a promotion or a restart, no task has these slots. To the replica they are what
            # a failed import leaves behind.
            own_id = self.cluster.myself.id
            fields = own_id, own_id, own_id, Target.operation, State.FAILED.value, ranges_text(due)
            return {replicas.AUX_FIELD: ":".join(fields)}
        return {}

    def _end_attempt(self, outcome: EndAttempt) -> None:
        incoming, self._incoming = self._incoming, {}
        for stream in incoming.values():
            stream.close()
        outgoing, self.outgoing = self.outgoing, None
        if outgoing is not None:
            outgoing.close()
            self.engine.unblocker.lift_pause(PAUSE)

    # Outcomes of the target

    def _apply(self, outcome: Apply) -> None:
        task, channel = self.task, outcome.channel
        now_ms = self.engine.monotonic_ms
        assert isinstance(task, Target)
        if channel not in self._incoming:
            host, port = self.cluster.data_address(self.cluster.nodes[task.source_id])
            self._incoming[channel] = Incoming(self.engine)
            self._incoming[channel].open(Address(f"{host}:{port}", ""))
        stream = self._incoming[channel]
        try:
            size = len(stream.apply(outcome.data, self.engine.clock_ns() + TIME_SLICE_NS))
        except BrokenStreamError as error:
            if task.is_running:
                reason = f"{channel.value} - A command of the source has failed: {error}"
                self.perform(task.fail(now_ms, reason))
            return
        if task.is_running:  # One of the commands may have canceled the task.
            is_behind, is_end = stream.is_behind, stream.has_ended
            self.perform(task.on_applied(now_ms, channel, size, is_behind=is_behind, is_end=is_end))

    def channel_of(self, session: Session) -> Channel | None:
        """Return the channel whose commands a session runs on this target, or None."""
        channels = (
            channel for channel, stream in self._incoming.items() if stream.session is session
        )
        return next(channels, None)

    def on_end_of(self, channel: Channel) -> None:
        """Note that the last command of a channel is running."""
        self._incoming[channel].has_ended = True

    def _take_over(self, outcome: TakeOver) -> None:
        task, now_ms = self.task, self.engine.monotonic_ms
        assert isinstance(task, Target)
        try:
            # The claim survives a power failure, and so must the keys. The source deletes its own.
            self._node.aof.feed.flush_and_sync()
            self._node.loader.files.journal.sync()
        except OSError as error:
            self.perform(task.fail(now_ms, f"Cannot write the AOF: {error.strerror}"))
            return
        # After a restart without the claim in nodes.conf, we would delete the keys as a mere copy.
        # With the extension ``full-disk``, a node outlives a failed write, so try one first.
        self._service.save_now()
        if error_text := self._service.save_error:
            self.perform(task.fail(now_ms, f"Cannot write nodes.conf: {error_text}"))
            return
        claims.take_over(self._service.machine.at(now_ms), outcome.slots)
        self.perform(task.on_claimed())
        self._service.finish()

    # Outcomes of the source

    def _open_outgoing(self) -> Outgoing:
        assert self.outgoing is not None
        return self.outgoing

    def _pause(self, outcome: PauseForHandoff) -> None:
        self.engine.unblocker.set_pause(PAUSE, NEVER, all_commands=False)

    # Hidden slots

    def trim_lost(self, lost: int) -> int:
        """Trim those of the slots ``lost`` that a migration has moved, and return the others."""
        moved = self.cluster.transit_slots
        if isinstance(self.task, Source):
            moved |= self.task.slots
        if not lost & moved or replicas.find_unfit_replica(self.cluster) is not None:
            return lost
        self._trim(lost & moved)
        return slots.without(lost, moved)

    def _trim(self, unwanted: int) -> None:
        if not self.cluster.myself.is_replica:
            # If we crash, the next start must know that these keys are only a copy.
            self.cluster.begin_transit(unwanted)
            self.trimmer.schedule(unwanted)

    def _hide(self) -> None:
        myself = self.cluster.myself
        hidden = self.trimmer.slots
        if myself.is_replica:
            hidden |= slots.without(self.cluster.transit_slots, myself.shard.slots)
        elif isinstance(self.task, Target):
            hidden |= self.task.slots
        self.engine.ks.hidden_slots = hidden
