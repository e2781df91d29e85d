"""The target's driver: performs the actions of ``importing.py`` in a data node.

The source sends ordinary commands. They run in a trusted session that skips the slot and ACL
checks, and are propagated to our replicas and append-only file like any other. Until the slots are
claimed, ``trimming.py`` hides the keys from clients, and they neither expire nor are evicted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import Address, Close, Connect, Send
from pyredis.cluster.model.events import SlotMigrationDecision
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules import epochs, internal
from pyredis.cluster.server.migration import importing
from pyredis.cluster.server.migration.tasks import State
from pyredis.replication.attached_replica import Phase

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from pyredis.base.interfaces.machine import Action, Event
    from pyredis.cluster.server.migration.tasks import Task
    from pyredis.cluster.server.service import Service
    from pyredis.engine.sessions.session import Session

_FEED_BYTES: Final = 32768


class ImportDriver:
    """The driver of one import at a time. It also implements ``importing.ServerQueries``."""

    def __init__(self, service: Service, perform: Callable[[Action], None]) -> None:
        """Create the driver. It passes each action on the link to the source to ``perform``."""
        self._service = service
        self._engine = service.engine
        self._cluster = service.cluster
        self._trimmer = service.trimmer
        self._machine = importing.Importer(self)
        self._runner: Session | None = None  # the session that runs the source's commands
        self._run_offset = 0  # our replication offset after the last of them
        self._slots = 0  # of the last attempt, until its keys are ours or deleted
        self._weight_bytes = 0  # the memory that these keys take
        self._perform_on_link = perform
        service.node.evictor.exempt_bytes = self._exempt_bytes
        self._engine.on_disconnect.append(self._on_disconnect)

    @property
    def task(self) -> Task | None:
        """The import whose attempt is running, or None."""
        return self._machine.task

    @property
    def is_postponed(self) -> bool:
        """Whether the source refused the last attempt for a temporary reason."""
        return self._machine.is_postponed

    def deadline(self) -> int | None:
        """Return when the next ``Tick`` is due; None if idle."""
        return self._machine.deadline()

    def begin(self, task: Task) -> None:
        """Start an attempt: connect to the source and request the slots of ``task``."""
        address = internal.address(self._cluster, self._cluster.nodes[task.source_id])
        self._perform(self._machine.begin(self._engine.monotonic_ms, task, *address))

    def deliver(self, event: Event) -> None:
        """Handle an event of the link to the source, and sync the append-only file after EOF."""
        self._perform(self._machine.step(self._engine.monotonic_ms, event))
        if self.task is not None and self.task.state is State.TAKEOVER:
            # The source deletes its keys when it sees the claim. Under ``appendfsync everysec``, a
            # power cut here would then lose data of any age.
            try:
                self._service.node.aof.feed.flush_and_sync()
            except OSError as error:
                self.fail(f"The append-only file cannot be synced: {error.strerror}")

    def advance(self) -> None:
        """Cancel the import, claim the slots or send an ACK, whichever is due."""
        if self._runner is not None and (reason := self._why_cancel()):
            self.cancel(reason)
        self._perform(self._machine.advance(self._engine.monotonic_ms))
        if self._runner is not None:
            self.is_copied()  # request replica ACKs early, to shorten the handoff

    def fail(self, reason: str) -> None:
        """End the current attempt as failed; the task will be retried."""
        self._perform(self._machine.fail(reason))

    def cancel(self, reason: str) -> None:
        """Cancel the current task for good."""
        self._perform(self._machine.cancel(reason))

    def _on_disconnect(self, session: Session) -> None:
        if session is self._runner:
            self._runner = None
            self.fail("The internal client that applies the commands was closed")

    def _why_cancel(self) -> str | None:
        """Return why the import must be canceled; None if it can continue."""
        if self._engine.pause.pauses_writes:
            return "Canceled due to client pause"
        evictor = self._service.node.evictor
        if evictor.full or not evictor.has_room_for_exempt():
            return "Canceled because the keys do not fit within maxmemory"
        return None if self._trimmer.is_marked else "Canceled due to flush"

    def _exempt_bytes(self) -> int:
        """Return the memory of imported keys, which causes no eviction before the claim."""
        if not self._trimmer.hidden_slots & self._slots:
            self._slots = self._weight_bytes = 0
        return self._weight_bytes + (0 if self._runner is None else self._runner.reader.held_bytes)

    def _perform(self, actions: Iterable[importing.Action]) -> None:
        for each in actions:
            if isinstance(each, Connect | Send | Close):
                self._perform_on_link(each)
            elif isinstance(each, SlotMigrationDecision):
                self._service.perform([each])
            elif isinstance(each, importing.Run):
                self._run(each.commands)
            elif isinstance(each, importing.Expect):
                self._expect(each.slots)
            elif isinstance(each, importing.Abandon):
                self._drop_runner()
                self._trimmer.drop(each.slots)
            else:
                self._drop_runner()
                self._claim(each)

    def _expect(self, slots: int) -> None:
        """Hide the slots, and create the session that runs the source's commands."""
        engine = self._engine
        self._trimmer.expect(slots)
        self._slots, self._weight_bytes = slots, 0
        session = self._runner = engine.connect(Address("", ""))
        engine.stats.connections -= 1
        session.trusted = session.authenticated = True
        session.user = session.restricted = None
        session.reader.accepts_inline = False
        engine.refresh(session)
        self._run_offset = self._service.node.replication.history.offset

    def _run(self, commands: bytes) -> None:
        """Execute commands from the source, with key expiration disabled."""
        session, engine, ks = self._runner, self._engine, self._engine.ks
        if session is None:
            return  # an earlier action has ended the attempt
        if reason := self._why_cancel():
            self.cancel(reason)
            return
        errors, may_expire = engine.stats.total_errors, ks.may_expire

        def feed() -> None:
            for at in range(0, len(commands), _FEED_BYTES):
                engine.feed(session, commands[at : at + _FEED_BYTES])

        ks.ignore_expiry, ks.may_expire = True, False
        try:
            self._weight_bytes += self._service.node.evictor.measure_write(feed)
        finally:
            ks.ignore_expiry, ks.may_expire = False, may_expire
        if engine.stats.total_errors != errors or session.closing:
            refused = [line for line in session.out if line.startswith(b"-")]
            text = b"".join(refused[:1]).strip().decode("utf-8", "backslashreplace")
            self.fail(f"A command from the source node failed: {text}")
        session.out.clear()
        self._run_offset = self._service.node.replication.history.offset

    def _drop_runner(self) -> None:
        session, self._runner = self._runner, None
        if session is not None:
            self._engine.disconnect(session)

    def _claim(self, claim: importing.Claim) -> None:
        """Take ownership of the imported slots, with the promised config epoch."""
        cluster = self._cluster
        cluster.now_ms = self._engine.monotonic_ms
        epochs.set_own_config_epoch(cluster, claim.epoch)
        self._weight_bytes = 0
        cluster.assign(claim.slots, cluster.myself)
        self._service.finish()

    # Queries of the state machine (``importing.ServerQueries``)

    def wall_ms(self) -> int:
        """Return the wall clock as Unix time in milliseconds."""
        return self._engine.now_ms

    def silence_max_ms(self) -> int:
        """Return how long the link may be silent: ``repl-timeout``, in milliseconds."""
        return self._engine.config.repl_timeout * 1000

    def login(self) -> Sequence[bytes]:
        """Return the AUTH arguments for the source; empty if its secret is not known yet."""
        source = self._cluster.nodes.get(self.task.source_id) if self.task is not None else None
        return () if source is None else internal.login(source)

    def largest_epoch(self) -> int:
        """Return the largest epoch that this node knows."""
        return epochs.largest(self._cluster)

    def used_epoch(self) -> int:
        """Return the largest epoch in which this node has claimed slots or voted."""
        return max(self._cluster.myself.config_epoch, self._cluster.last_vote_epoch)

    def _needs_replica(self) -> bool:
        """Return whether a replica could take over, and so must have the keys before the claim."""
        cluster = self._cluster
        has_served = self._service.node.replication.primary.backlog is not None
        return any(
            node.health is not Health.FAIL and (has_served or node.offset > 0)
            for node in cluster.replicas(cluster.myself)
        )

    def is_replicated(self) -> bool:
        """Return whether one of our replicas is online, or none is required."""
        replicas = self._service.node.replication.primary.replicas.values()
        is_online = any(e.phase is Phase.ONLINE and not e.session.closing for e in replicas)
        return is_online or not self._needs_replica()

    def is_copied(self) -> bool:
        """Return whether a replica has acknowledged all imported data, or none is required.

        If not, request acknowledgments from the replicas.
        """
        replication = self._service.node.replication
        if not self._needs_replica():
            return True
        if replication.primary.count_acked(self._run_offset):
            return True
        replication.request_acks(urgent=True)
        return False
