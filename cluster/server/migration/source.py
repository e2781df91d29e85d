"""The source's driver: performs the actions of ``exporting.py`` in a data node.

The target is connected as a client. It is sent more keys whenever its output buffer is empty, and
writes to the keys that it has are forwarded as they happen (``copying.py``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.events import SlotMigrationDecision
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import epochs, heartbeats
from pyredis.cluster.server.migration import exporting
from pyredis.cluster.server.migration.copying import Copy
from pyredis.engine.limits import check_output
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pyredis.cluster.server.migration.tasks import Task
    from pyredis.cluster.server.service import Service
    from pyredis.engine.sessions.session import Session

SLICE_MIN_NS: Final = 2_000_000
SLICE_MAX_NS: Final = 25_000_000


class TargetReplica:
    """A stand-in replica record for the target's session, so that replica output limits apply."""

    buffered_bytes = 0
    attached = True
    receives_snapshot = False
    name = "slot migration"

    def __init__(self, monotonic_ms: int) -> None:
        self.acked_ms = monotonic_ms


class ExportDriver:
    """The driver of one export (outgoing migration) at a time."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._engine = service.engine
        self._cluster = service.cluster
        self._machine = exporting.Exporter(
            self._engine.config, lambda: epochs.largest(self._cluster), self._may_reclaim
        )
        self._target: Session | None = None  # the target's connection
        self._copy: Copy | None = None
        self._sent_ns = 0  # when the last slice of the copy ended
        # only a PONG after this time shows that the target made no claim
        self._asked_ms: int | None = None
        self._engine.on_disconnect.append(self._on_disconnect)

    @property
    def task(self) -> Task | None:
        """The export that is running, or None."""
        return self._machine.task

    def deadline(self) -> int | None:
        """Return when ``advance`` must be called even if nothing happens; None if idle."""
        return self._engine.monotonic_ms if self._can_send() else self._machine.deadline()

    def check(self, node_id: str, slots: int) -> None:
        """Raise Error if these slots cannot go to that node; NOTREADY if that is temporary."""
        cluster = self._cluster
        if cluster.myself.is_replica or slots & ~cluster.myself.slots or not slots:
            raise Error("ERR This node does not own all of these slots")
        if node_id not in cluster.nodes or not cluster.is_ok:
            raise Error("NOTREADY The cluster is down, or the target node is unknown")
        if any(slots >> slot & 1 for slot in (*cluster.migrating, *cluster.importing)):
            raise Error("ERR Some of these slots are in the migrating or importing state")

    def begin(self, session: Session, task: Task) -> None:
        """Start sending the slots of ``task`` to the target, which is connected on ``session``."""
        engine = self._engine
        self._target = session
        session.replica = TargetReplica(engine.monotonic_ms)
        engine.refresh(session)
        self._copy = Copy(engine, task.slots, self._send)
        engine.feeds.append(self._copy)
        engine.update_observers()
        self._perform(self._machine.begin(engine.monotonic_ms, engine.now_ms, task))

    def resume(self, task: Task) -> None:
        """Continue the handoff that ``nodes.conf`` records."""
        self._perform(self._machine.resume(self._engine.monotonic_ms, self._engine.now_ms, task))

    def acknowledge(self, session: Session, run_bytes: int, epoch: int, stamp_ms: int) -> None:
        """Handle SYNCSLOTS ACK, if it comes from the current target."""
        if session is self._target:
            self._machine.acknowledge(self._engine.monotonic_ms, run_bytes, epoch, stamp_ms)

    def on_giveup(self, session: Session) -> None:
        """Handle SYNCSLOTS GIVEUP: the target will not claim the slots."""
        if session is self._target:
            self._perform(self._machine.on_giveup(self._engine.monotonic_ms))

    def on_new_owner(self, node_id: str | None) -> None:
        """End the task because ``node_id`` now owns its slots; None if there is no single owner."""
        self._perform(self._machine.on_new_owner(self._engine.monotonic_ms, node_id))

    def cancel(self, reason: str) -> None:
        """Cancel the export, unless EOF has been sent."""
        self._perform(self._machine.cancel(self._engine.monotonic_ms, reason))

    def abort(self, reason: str) -> None:
        """Cancel the export even after EOF, because this node no longer serves the slots."""
        self._perform(self._machine.abort(self._engine.monotonic_ms, reason))

    def _on_disconnect(self, session: Session) -> None:
        if session is self._target:
            self._target = None
            self._perform(self._machine.on_link_lost(self._engine.monotonic_ms))

    def advance(self) -> None:
        """Send more keys, and report the progress to the state machine."""
        if self.task is None:
            return
        self._send_keys()
        copy = self._copy  # None once EOF has been sent: then nothing is left to send
        progress = exporting.Progress(
            is_snapshot_sent=True, is_complete=True, sent_bytes=0, majority_epoch=0
        )
        if copy is not None:
            if copy.is_flushed:
                self.cancel("Canceled due to flush")
                return
            may_hand_off = not (
                self._cluster.manual_failover.is_pausing or self._engine.ks.unit.depth
            )
            epoch = epochs.of_majority(self._cluster) if self._cluster.paused_slots else 0
            progress = exporting.Progress(
                not copy.has_work, copy.is_complete, copy.sent_bytes, epoch, may_hand_off
            )
        was_paused = self._cluster.paused_slots
        self._perform(self._machine.advance(self._engine.monotonic_ms, progress))
        if self._cluster.paused_slots and not was_paused:
            self.advance()  # if we are the only voter, no PONG will trigger the next call

    def _send(self, data: bytes) -> None:
        session = self._target
        if session is not None and not session.closing:
            session.out.append(data)
            self._engine.queue_output(session)
            check_output(self._engine, session)

    def _can_send(self) -> bool:
        """Return whether keys are waiting and the socket has accepted all earlier output."""
        copy, session = self._copy, self._target
        if copy is None or session is None or session.closing or self._engine.ks.unit.depth:
            return False  # the effects of a running script have not been reported yet
        return copy.has_work and not session.unsent_bytes

    def _send_keys(self) -> None:
        engine, copy, session = self._engine, self._copy, self._target
        if copy is None or session is None:
            return
        if engine.ks.work_pending and not engine.ks.unit.depth:
            engine.close_unit()
        if self._can_send():
            # The copy gets as much time as clients have had since its last slice.
            others_ns = engine.clock_ns() - self._sent_ns
            copy.send_some(min(max(others_ns, SLICE_MIN_NS), SLICE_MAX_NS))
            self._sent_ns = engine.clock_ns()
        if isinstance(session.replica, TargetReplica):
            session.replica.buffered_bytes = copy.backlog_bytes
            check_output(engine, session)

    def _perform(self, actions: Iterable[exporting.Action]) -> None:
        cluster = self._cluster
        for each in actions:
            if isinstance(each, exporting.SendToTarget):
                self._send(each.data)
            elif isinstance(each, SlotMigrationDecision):
                self._service.perform([each])
            elif isinstance(each, exporting.PauseSlots):
                self._pause_slots(each.epoch)
            elif isinstance(each, exporting.Promise):
                assert self.task is not None
                self._save_promise((self.task.dest_id, self.task.slots))
                self._service.node.flush()
                if error := self._service.save_error:
                    # A restart would forget the promise, so the EOF that follows is dropped.
                    self._perform(self._machine.not_saved(self._engine.monotonic_ms, error))
                    return
                self._end_copy()
            elif isinstance(each, exporting.Reclaim):
                cluster.now_ms = self._engine.monotonic_ms
                # The promise has expired. No client runs between the resume and the bump.
                self._service.pause_slots(0)
                epochs.bump(cluster)
                self._service.finish()
            elif isinstance(each, exporting.ResumeWrites):
                self._service.pause_slots(0)
            else:
                self._save_promise(None)
                self._end_copy()
                self._asked_ms = None
                session, self._target = self._target, None
                if session is not None:
                    self._engine.close(session)

    def _pause_slots(self, epoch: int | None) -> None:
        cluster = self._cluster
        assert self.task is not None
        self._service.pause_slots(self.task.slots)
        if self._copy is not None and epoch is not None:
            self._copy.finish()
            cluster.now_ms = self._engine.monotonic_ms
            epochs.adopt(cluster, epoch)
            for node in (*cluster.replicas(cluster.myself), *cluster.voters()):
                if node is not cluster.myself:
                    heartbeats.ping(cluster, node)
            self._service.finish()

    def _save_promise(self, promise: tuple[str, int] | None) -> None:
        """Record or clear the handoff in ``nodes.conf``; a new one is synced before EOF is sent."""
        cluster = self._cluster
        if promise != cluster.handoff:
            cluster.now_ms, cluster.handoff = self._engine.monotonic_ms, promise
            cluster.save(is_urgent=promise is not None)
            self._service.finish()

    def _end_copy(self) -> None:
        copy, self._copy = self._copy, None
        if copy is not None:
            self._engine.feeds.remove(copy)
            self._engine.update_observers()

    def _may_reclaim(self, node_id: str, since_ms: int) -> bool:
        """Return whether the slots can be reclaimed: the target made no claim, or has failed."""
        cluster = self._cluster
        node, now_ms = cluster.nodes.get(node_id), self._engine.monotonic_ms
        if self._asked_ms is None:
            self._asked_ms = max(now_ms, since_ms)
        # A fresh PONG would have carried the claim. In a minority partition we decide nothing.
        if (
            node is None
            or node.health is Health.FAIL
            or node.has_answered_since(self._asked_ms + 1)
        ):
            return cluster.is_ok
        if node.ping_pending_since_ms is None:  # also after a PONG within the same millisecond
            cluster.now_ms = now_ms
            heartbeats.ping(cluster, node)
            self._service.finish()
        return False
