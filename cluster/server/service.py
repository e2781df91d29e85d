"""The glue between a data node and the cluster state machine: events in, actions performed.

    links     -->  ``deliver``; the resulting Send, Connect and Close actions run after the batch
    time      -->  ``deliver(Tick())`` once the deadline has passed, after the batch's input
    commands  -->  ``commands.py`` calls the state machine, then ``finish``
    keys      -->  ``admission.py`` checks them before a command runs

Actions are performed in order. ``nodes.conf`` is written at most once per batch, at its end, before
any packet or reply is sent.
"""

from typing import TYPE_CHECKING, Final, Protocol

from pyredis.base.interfaces.machine import Persist
from pyredis.base.timers import NEVER
from pyredis.cluster import configuration
from pyredis.cluster.extensions import addresses
from pyredis.cluster.machine import Machine
from pyredis.cluster.migration.commands import login
from pyredis.cluster.migration.service import Migrations
from pyredis.cluster.model.actions import (
    OVERFLOW,
    Deliver,
    DropData,
    DropKeys,
    PauseWrites,
    ReplicateFrom,
    ResumeWrites,
    RoutesChanged,
    StopReplicating,
)
from pyredis.cluster.model.events import ClusterDecision
from pyredis.cluster.model.slots import ALL, slot_of
from pyredis.cluster.rules import heartbeats
from pyredis.cluster.rules.redirects import foreign_slots
from pyredis.cluster.server import admin, keys
from pyredis.cluster.server.admission import Admission
from pyredis.cluster.server.bus_access import BusAccess
from pyredis.cluster.server.secret import Authenticator
from pyredis.cluster.server.shard_copy import ShardCopy
from pyredis.cluster.server.shutdown_failover import ShutdownFailover
from pyredis.cluster.server.slot_usage import SlotUsage
from pyredis.commands.data.databases import flush as empty_databases
from pyredis.config.config import TABLE
from pyredis.engine.gates import GateOrder
from pyredis.engine.hooks import BeforeReplyOrder, TimerOrder
from pyredis.engine.state_machine_component import StateMachineComponent
from pyredis.node.context import DataContext
from pyredis.node.node import DataNode
from pyredis.node.shutdown import FAILED, ShutdownOptions
from pyredis.protocol.resp import Error, PushReply, encode
from pyredis.replication.downstream.timers import FAILOVER_PAUSE, PING
from pyredis.replication.role import Hooks

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Action as LinkAction
    from pyredis.base.interfaces.machine import Decision, Event
    from pyredis.cluster.model.actions import Action
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session

SETTINGS: Final = tuple(
    row.name
    for row in TABLE
    if row.name.startswith("cluster-")
    or row.name in ("port", "tls-port", "tls-cluster", "ha-extensions")
)


class Shell(Protocol):
    """The I/O that the cluster service needs from its process, or from the simulator."""

    def load(self) -> str:
        """Return the text of ``nodes.conf``; "" if there is none. May raise StartError."""

    def save(self, text: str, is_synced: bool) -> None:
        """Write ``nodes.conf``, and fsync it if ``is_synced``. Raises OSError."""

    def unsent_bytes(self, link: int) -> int:
        """Return the number of bytes in a bus link's send buffer."""

    def give_up(self, link: int, reason: str) -> None:
        """Close a bus link, and report it to the state machine as ``Lost``."""


class Service(StateMachineComponent):
    """The cluster component of a data node. It also implements ``view.ServerQueries``."""

    def __init__(self, node: ClusterNode, shell: Shell) -> None:
        super().__init__(node.engine)
        self.node = node
        self.shell = shell
        engine = self.engine
        self.machine = Machine(engine.config, engine.rng, self, random_bytes=engine.random_bytes)
        self.cluster: Cluster = self.machine.cluster
        self.admission = Admission(self)
        self.slot_usage = SlotUsage(self.engine)
        self.migrations = Migrations(self)
        self.observers.append(self._log_decision)
        self.handlers |= {
            ReplicateFrom: self._replicate_from,
            StopReplicating: self._stop_replicating,
            PauseWrites: self._pause,
            ResumeWrites: self._resume,
            Deliver: self._publish,
            DropKeys: self._drop_keys,
            DropData: self._drop_data,
            RoutesChanged: self._reroute,
        }
        self._copy = ShardCopy(node.replication)
        self._channel_owner: KnownNode | None = None  # the owner of the subscribed shard channels
        self._is_started = False
        self._announced_ms = 0  # when the last PONGs were sent from inside a script
        node.scripting.on_slow_script = lambda run: self._announce_life()
        self.bus_access = BusAccess(node, self.cluster)
        self.authenticator = Authenticator(engine, self.bus_access)
        engine.set_gate(GateOrder.REDIRECT, self.admission.check, wanted=True)
        engine.before_reply.set(BeforeReplyOrder.CONFIG, self.persist, wanted=True)
        engine.cron_jobs.append(self._limit_links)
        engine.jobs.on_exit.append(self._end)
        engine.config.subscribe(SETTINGS, self._settings_changed)

    # Lifecycle

    def start(self) -> None:
        """Join the cluster. Called once the dataset is loaded and links can be opened."""
        engine = self.engine
        self._is_started = True
        self._copy.start(self.cluster.myself)
        self._channel_owner = self.cluster.myself.shard
        self.schedule()
        actions = self.machine.start(engine.monotonic_ms)
        configuration.check_data(self.cluster)
        self._perform_step([*actions, *self.machine.finish()])

    def check_data(self) -> None:
        """Reconcile the keys that have come back from a replica with our slots, as at a start."""
        configuration.check_data(self.machine.at(self.engine.monotonic_ms))
        self.finish()

    def deliver(self, event: Event) -> None:
        """Pass a link event or a tick to the state machine, and perform its actions."""
        if self.engine.exit_status is not None:
            return  # The file is final, so no later packet may reveal a new epoch or a vote.
        for authenticated in self.authenticator.incoming(event):
            self._perform_step(self.machine.step(self.engine.monotonic_ms, authenticated))

    def take_actions(self) -> list[LinkAction]:
        """Return and clear the buffered link actions, sealed where a link has a secret."""
        return self.authenticator.outgoing(super().take_actions())

    def deadline(self) -> int | None:
        """Return when the next ``Tick`` is due, as cached after the state machine's last step."""
        return self._due_ms

    def _settings_changed(self) -> None:
        """Rerun the rules after CONFIG SET, which may have changed our header or a timeout."""
        if self._is_started:
            myself = self.cluster.myself
            myself.host = self.engine.config.cluster_announce_ip or myself.host
            self.machine.at(self.engine.monotonic_ms).changed()
        self.machine.select_extensions()
        self.finish()

    def _end(self) -> None:
        """Write any pending change of ``nodes.conf`` at shutdown."""
        if self._is_started and min(self.cluster.save_at_ms, self.cluster.sync_at_ms) != NEVER:
            self.perform([Persist(configuration.write(self.cluster))])

    def finish(self) -> None:
        """Perform the actions that a command has caused. Before ``start`` they stay queued."""
        if self._is_started:
            self._perform_step(self.machine.finish())

    def persist(self) -> None:
        """Write ``nodes.conf`` if a write is due."""
        if self._is_started and (action := self.machine.take_persist()) is not None:
            self.perform([action])
            self._due_ms = self.machine.deadline()

    def save_now(self) -> None:
        """Write ``nodes.conf`` even if it has not changed, and so update ``save_error``."""
        self.cluster.save()
        self.persist()

    def _announce_life(self) -> None:
        """Send PONGs from inside a slow script, so that the others do not replace this node.

        The bus is not read, so no message can change our role or our keys under the script.
        """
        engine, cluster = self.engine, self.cluster
        if not self._is_started or not engine.config.busy_reply_threshold:
            return  # Without a threshold, nobody can kill an endless script. Only a failover helps.
        now_ms = engine.clock_ns() // 1_000_000
        silent_ms = now_ms - max(self._announced_ms, engine.monotonic_ms)
        if silent_ms >= cluster.node_timeout_ms // 4:
            self._announced_ms = now_ms
            heartbeats.announce(cluster, cluster.nodes.values())
            self.finish()
            self.persist()  # No packet may reveal an epoch that is not on disk.
            self.send_now()

    def _limit_links(self) -> None:
        """Close the links whose send buffer exceeds ``cluster-link-sendbuf-limit``."""
        limit = self.engine.config.cluster_link_sendbuf_limit
        if limit:
            for number in list(self.cluster.bus.links):
                if self.unsent_bytes(number) > limit:
                    self.shell.give_up(number, OVERFLOW)

    def unsent_bytes(self, number: int) -> int:
        """Return the size of a link's output that is waiting, also for the link to open."""
        queued = self.cluster.bus.links[number].queued
        return self.shell.unsent_bytes(number) + sum(len(send.data) for send in queued)

    # Actions

    def _perform_step(self, actions: list[Action]) -> None:
        drops_keys = DropKeys in map(type, actions)
        if drops_keys and self.engine.role == "master":
            actions = self._drop_keys_first(actions)
        self.perform(actions)
        if self.migrations.task or self.cluster.transit_slots or self.engine.ks.hidden_slots:
            self.migrations.on_view_changed()
        self._due_ms = self.machine.deadline()

    def _drop_keys_first(self, actions: list[Action]) -> list[Action]:
        """Perform the ``DropKeys`` actions first, and return the other actions.

        The deletions must be on disk before ``nodes.conf`` assigns the slots to others. Otherwise
        a node that crashes in between could not tell that these keys are stale.
        """
        for action in actions:
            if type(action) is DropKeys:
                self._drop_keys(action)
        self.node.flush()
        return [action for action in actions if type(action) is not DropKeys]

    def _log_decision(self, decision: Decision) -> None:
        if isinstance(decision, ClusterDecision) and decision.log_level is not None:
            self.engine.log(decision.log_level, self.cluster.with_names(decision.describe()))

    def write_state(self, action: Persist[str]) -> None:
        """Write ``nodes.conf``. Raises OSError."""
        self.shell.save(action.content, action.is_synced)

    def on_save_error(self, action: Persist[str]) -> None:
        """Handle a failed write of ``nodes.conf``: exit, as Redis does, or go on without voting.

        The latter is the extension ``full-disk``, with which the state machine retries the write.
        """
        config = self.engine.config
        if config.cluster_config_save_behavior == "sync" or "full-disk" not in config.ha_extensions:
            self.engine.log(
                "warning", f"Fatal: can't update cluster config file: {self.save_error}"
            )
            self.engine.jobs.end(1, send_replies=False)
            return
        self.engine.log(
            "warning",
            f"The cluster configuration file cannot be written: {self.save_error}. "
            "This node grants no votes, and a restart would lose the latest changes.",
        )
        self.machine.not_saved(action)

    def _replicate_from(self, action: ReplicateFrom) -> None:
        replication = self.node.replication
        address = action.host, action.port
        if replication.address == address and not replication.replica.is_suspended:
            return
        self._copy.on_follow(self.cluster.myself, self.engine.monotonic_ms)
        if action.host or replication.address is None:
            replication.follow(*address)
        else:
            replication.suspend("the address of the primary is not known")

    def _stop_replicating(self, action: StopReplicating) -> None:
        replication = self.node.replication
        followed = replication.address
        replication.unfollow()
        if action.was_primary and followed is not None:
            host, port = followed
            replication.guard.open_incomplete(former_primary=f"{host}:{port}")

    def _pause(self, action: PauseWrites) -> None:
        engine = self.engine
        if not self.offset() and self.slots_with_keys():  # See ``Cluster.message``.
            self.node.replication.primary.append_to_stream(PING)
        engine.unblocker.set_pause(
            FAILOVER_PAUSE, engine.monotonic_ms + action.duration_ms, all_commands=False
        )

    def _resume(self, action: ResumeWrites) -> None:
        self.engine.unblocker.lift_pause(FAILOVER_PAUSE)

    def _publish(self, action: Deliver) -> None:
        pubsub = self.engine.pubsub
        publish = pubsub.spublish if action.is_sharded else pubsub.publish
        publish(action.channel, action.message)

    def _drop_keys(self, action: DropKeys) -> None:
        """Delete the keys of lost slots, here and on our replicas (``delKeysInSlot``)."""
        ks = self.engine.ks
        if self.engine.role != "master":
            return
        lost = self.migrations.trim_lost(action.slots)
        for key in keys.within(ks.dbs[0], lost) if lost else ():
            keys.delete(ks.dbs[0], [key])
            keys.count_side_effect(ks)
            ks.propagate(0, (b"UNLINK", key), is_side_effect=True)
        if ks.work_pending and not ks.unit.depth:
            ks.unit.propagate_separately()  # a transaction must not span slots
            self.engine.close_unit()

    def _drop_data(self, action: DropData) -> None:
        engine = self.engine
        self.node.flush()  # a replica must not restart with an empty file and its old offset
        empty_databases(engine.ctx, engine.ks.dbs, lazy=True)
        self.node.saver.flushed()
        engine.ks.propagate(0, (b"FLUSHALL",), is_side_effect=True)
        if not engine.ks.unit.depth:
            engine.close_unit()

    def _reroute(self, action: RoutesChanged) -> None:
        """Apply a change of the slot owners or of the cluster state."""
        self.admission.update()
        self.slot_usage.on_shard_slots(self.cluster.myself.shard.slots)
        self.engine.ks.foreign_slots = foreign_slots(self.cluster)
        if self.engine.ks.unit.depth:
            # The transaction may undo the change: ``--cluster fix`` sends DELSLOTS and ADDSLOTS.
            self.engine.on_timers.set(TimerOrder.LINKS, self._redirect_waiters, wanted=True)
        else:
            self._redirect_waiters()

    def _redirect_waiters(self) -> None:
        """Unblock clients and end shard subscriptions whose slots have another owner."""
        engine = self.engine
        engine.on_timers.set(TimerOrder.LINKS, self._redirect_waiters, wanted=False)
        # A primary that is about to become a replica redirects no blocked client. As in Redis, the
        # change of its role sends them the error UNBLOCKED, and disconnects them.
        is_stepping_down = self.cluster.myself.is_replica and engine.role == "master"
        for session in [] if is_stepping_down else list(engine.waiters.for_key):
            error = self.admission.check_blocked(session)
            if error is not None:
                engine.unblocker.unblock(session, error.text.decode("utf-8", "surrogateescape"))
        # A failover gives all slots another owner. Redis then ends the subscriptions on every node
        # of the shard (``clusterDelSlot``), so a client must be ready to subscribe again.
        shard, earlier = self.cluster.myself.shard, self._channel_owner
        self._channel_owner = shard
        for channel, sessions in list(engine.pubsub.shard_channels.items()):
            if shard is earlier and self.cluster.table.owners[slot_of(channel)] is shard:
                continue
            for session in list(sessions):
                engine.pubsub.sunsubscribe(session, channel)
                left = len(session.shard_channels)
                message = PushReply([b"sunsubscribe", channel, left])
                engine.push(session, encode(message, resp3=session.resp3))
                engine.refresh(session)

    # Queries of the state machine (``view.ServerQueries``)

    def wall_ms(self) -> int:
        """Return the wall clock as Unix time in milliseconds."""
        return self.engine.now_ms

    def offset(self) -> int:
        """Return the replication offset; 0 on a replica that is loading or has never synchronized.

        Nodes leave a replica with offset 0 out of CLUSTER SLOTS, so clients do not read from it.
        """
        replication = self.node.replication
        is_loading = self.engine.loading and replication.address is not None
        return replication.history.offset if self._copy.poll_complete() and not is_loading else 0

    def has_streamed_since(self, time_ms: int) -> bool:
        """Return whether this replica's link is up, and has had data since that time."""
        replica = self.node.replication.replica
        return replica.link_up and replica.last_io_ms >= time_ms

    def guard_state(self) -> str:
        """Return what ``startup-guard`` does on this primary; "" if it refuses nobody."""
        return self.node.replication.guard.state

    def silence_ms(self) -> int | None:
        """Return the time since the last contact with our primary; None if there was none."""
        replica = self.node.replication.replica
        if not self._copy.poll_complete():
            return None
        since_ms = replica.last_io_ms if replica.link_up else replica.down_since_ms
        return None if since_ms is None else self.engine.monotonic_ms - since_ms

    def is_loading(self) -> bool:
        """Return whether the dataset is still being loaded."""
        return self.engine.loading

    def slots_with_keys(self) -> int:
        """Return the bitmap of the slots that have keys on this node."""
        return keys.slots_of(self.engine.ks.dbs[0])

    def count_keys(self, slot: int) -> int:
        """Return the number of keys in ``slot``."""
        db = self.engine.ks.dbs[0]
        return keys.count(db, slot) if db.data else 0  # an empty node builds no index

    def keys_in_slot(self, slot: int, count: int) -> list[bytes]:
        """Return up to ``count`` keys of ``slot``."""
        return keys.some(self.engine.ks.dbs[0], slot, count)

    def send_buffer(self, link: int) -> tuple[int, int]:
        """Return the allocated and used bytes of a link's send buffer, which are equal here."""
        unsent = self.unsent_bytes(link)
        return unsent, unsent


class ClusterNode(DataNode):
    """A data node in cluster mode."""

    def __init__(self, engine: Engine, shell: Shell) -> None:
        super().__init__(engine)
        self.service = Service(self, shell)
        self.link_users += [self.service, self.service.migrations]
        self.shutdown_failover = ShutdownFailover(self, self.service)
        engine.ctx = ClusterContext(engine, self)
        self.replication.hooks = Hooks(
            why_refuse_full_sync=self._why_refuse_full_sync,
            why_postpone_full_sync=self._why_postpone_full_sync,
            on_snapshot=self.service.migrations.on_primary_snapshot,
            owns_data=lambda: bool(self.service.cluster.myself.slots),
            on_taken_back=self.service.check_data,
            hands_over_on_shutdown=self.shutdown_failover.is_enabled,
        )

    def start(self) -> None:
        """Start replication and join the cluster."""
        super().start()
        self.service.start()

    def reset_stats(self) -> None:
        """Reset the counters of a data node, and the totals of all slots."""
        super().reset_stats()
        self.service.slot_usage.reset(ALL)

    def delays_shutdown(self) -> bool:
        """Return whether the failover on shutdown is still pending, or a replica is lagging."""
        return self.shutdown_failover.is_pending() or super().delays_shutdown()

    def begin_shutdown(self) -> None:
        """Begin the failover on shutdown if it is enabled, and request the replicas' offsets."""
        self.shutdown_failover.begin()
        super().begin_shutdown()

    def continue_shutdown(self) -> None:
        """Advance the failover on shutdown."""
        self.shutdown_failover.advance()

    def cancel_shutdown(self) -> None:
        """Cancel the failover on shutdown."""
        self.shutdown_failover.stop()

    def prepare_exit(self, wanted: ShutdownOptions) -> int:
        """Persist the data. Raises Error on failure, or for SHUTDOWN SAFE on a voter."""
        if wanted.safe and self.service.cluster.myself.is_voter:
            outcome = "Exit anyway." if wanted.force else "Can't exit."
            self.engine.log("warning", f"The cluster may go down without this primary. {outcome}")
            if not wanted.force:
                raise Error(FAILED)
        self.shutdown_failover.log_failure()
        return super().prepare_exit(wanted)

    def _why_postpone_full_sync(self) -> str | None:
        """Return None if this replica may accept a full sync, else the reason to postpone it."""
        is_checked = "addresses" in self.engine.config.ha_extensions
        return addresses.why_no_full_sync(self.service.cluster) if is_checked else None

    def _why_refuse_full_sync(self) -> str | None:
        """Return None if a replica may start a full synchronization, otherwise the error text."""
        is_checked = "addresses" in self.engine.config.ha_extensions
        if is_checked and addresses.is_newcomer(self.service.cluster):
            return "NOMASTERLINK this node has no slots and is not part of a cluster yet"
        return None

    def bus_buffers(self) -> list[int]:
        """Return the size of each bus link's send buffer, in bytes."""
        return [self.service.unsent_bytes(link) for link in self.service.cluster.bus.links]

    def flush(self) -> None:
        """Write the append-only file, then ``nodes.conf``."""
        super().flush()
        self.service.persist()

    def drop_bus_packets(self, packet_type: int) -> None:
        """Ignore incoming packets of one type. ``DROP_ALL`` ignores all, ``DROP_NONE`` none."""
        self.service.cluster.bus.dropped_type = packet_type

    def internal_secret(self) -> bytes:
        """Return the secret that the nodes of this cluster have agreed on."""
        return self.service.cluster.internal_secret

    def login_internal(self, session: Session, secret: bytes) -> None:
        """Authenticate a session as another node of the cluster. Raises Error if that fails."""
        login(self.engine, session, secret, self.internal_secret())

    def migration_buffers(self) -> tuple[int, int, int]:
        """Return the bytes of a slot migration: unsent, unapplied, and the peak of the latter."""
        migrations = self.service.migrations
        return migrations.output_bytes, migrations.input_bytes, migrations.peak_buffer_bytes

    def kill_bus_links(self, direction: bytes, node_id: bytes) -> None:
        """Close links of the bus. Raises Error for an unknown direction or node."""
        admin.kill_links(self.service.machine.at(self.engine.monotonic_ms), direction, node_id)
        self.service.finish()


class ClusterContext(DataContext):
    """The context of command handlers in cluster mode, whose ``node`` is a ``ClusterNode``."""

    __slots__ = ()

    node: ClusterNode
