"""The assembly of a server from an engine and its components.

The engine only runs commands; components attach to it through hooks (``engine/hooks.py``). This
module constructs the components and passes each its dependencies. There are two classes:

    Node       what every server has: an engine, ACL users, and links to other nodes
    DataNode   a data server, which adds eviction, persistence, scripting and replication

Other kinds of server extend ``Node`` in the same way. Command handlers reach the components through
their context (``context.py``).
"""

import functools
from typing import TYPE_CHECKING, ClassVar

from pyredis.engine.acl.enforcer import AclEnforcer
from pyredis.engine.acl.users import Acl
from pyredis.engine.memory.accounting import MemoryAccounting
from pyredis.engine.memory.admission import Admission
from pyredis.engine.memory.eviction import Evictor
from pyredis.engine.memory.meter import MemoryMeter
from pyredis.node.cluster_compatibility import CompatibilitySampler
from pyredis.node.context import DataContext, NodeContext
from pyredis.node.info import COMMON_SECTIONS, DATA_SECTIONS, Section
from pyredis.node.rates import Metrics
from pyredis.node.search import Search
from pyredis.node.shutdown import Shutdown, ShutdownOptions
from pyredis.persistence.aof.manager import AofManager
from pyredis.persistence.child import ChildManager
from pyredis.persistence.loader import DataLoader
from pyredis.persistence.saver import Saver
from pyredis.protocol.resp import Error
from pyredis.replication.downstream.memory import backlog_bytes, not_counted_bytes
from pyredis.replication.role import Replication
from pyredis.scripting.manager import Scripting

if TYPE_CHECKING:
    from collections.abc import Mapping

    from pyredis.base.interfaces.machine import LinkUser
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session


class Node:
    """The base of every kind of server: an engine with ACL users, INFO and graceful shutdown."""

    def __init__(self, engine: Engine) -> None:
        """Build the common components around ``engine``, which no other node may share."""
        self.engine = engine
        self.acl = Acl(engine.table, engine.config)
        self.enforcer = AclEnforcer(engine, self.acl)
        self.shutdown = Shutdown(self)
        self.metrics = Metrics(self)
        self.sections: Mapping[str, Section] = COMMON_SECTIONS  # the sections of INFO
        self.link_users: list[LinkUser] = []  # the components with links to other nodes
        engine.ctx = NodeContext(engine, self)

    def start(self) -> None:
        """Begin to talk to other nodes. Called once, inside a batch, when the data is loaded."""

    def info_counters(self) -> dict[str, int]:
        """Return the components' counters, keyed by their field names in INFO stats."""
        return {}

    def bus_buffers(self) -> list[int]:
        """Return the number of unsent bytes on each cluster bus link."""
        return []

    def drop_bus_packets(self, packet_type: int) -> None:
        """Handle DEBUG DROP-CLUSTER-PACKET-FILTER; as in Redis, a no-op without a cluster."""

    def kill_bus_links(self, direction: bytes, node_id: bytes) -> None:
        """Handle DEBUG CLUSTERLINK KILL. Raises Error unless cluster mode is enabled."""
        raise Error("ERR Debug option only available for cluster mode enabled setup!")

    def internal_secret(self) -> bytes:
        """Return the secret that the nodes of a cluster share. Raises Error without a cluster."""
        raise Error("ERR Internal secret is missing")

    def login_internal(self, session: Session, secret: bytes) -> None:
        """Authenticate a session as another node of the cluster. Raises Error if that fails."""
        raise Error("ERR Cannot authenticate as an internal connection on non-cluster instances")

    def migration_buffers(self) -> tuple[int, int, int]:
        """Return the bytes of a slot migration: unsent, unapplied, and the peak of the latter."""
        return 0, 0, 0

    def streamed_bytes(self) -> tuple[int, int]:
        """Return the number of replication bytes received and sent."""
        return 0, 0

    def reset_stats(self) -> None:
        """Reset the counters that INFO reports (CONFIG RESETSTAT)."""
        engine = self.engine
        ks = self.engine.ks
        engine.stats.reset()
        engine.expire.reset_stats()
        engine.lazyfree.reset_stats()
        self.metrics.reset()
        ks.hits = ks.misses = ks.expired = ks.expired_fields = 0
        for entry in engine.table.counted():
            entry.reset()

    def flush(self) -> None:
        """Persist pending writes before their replies are sent in the middle of a batch."""

    def delays_shutdown(self) -> bool:
        """Return whether a shutdown should wait because other nodes still need this node's data."""
        return False

    def begin_shutdown(self) -> None:
        """Called when a shutdown starts waiting, to request the replicas' offsets at once."""

    def continue_shutdown(self) -> None:
        """Called after each batch while a shutdown is waiting."""

    def cancel_shutdown(self) -> None:
        """Called when a waiting shutdown is aborted or fails."""

    def prepare_exit(self, wanted: ShutdownOptions) -> int:
        """Do the final work before exiting, and return the exit status.

        Raises Error if the node must keep running.
        """
        return 0

    def dismantle(self) -> None:
        """Break the reference cycles of a node that has stopped. It is unusable afterwards.

        The engine and its components refer to each other, so otherwise only the cyclic garbage
        collector could free them. That matters to a test suite, which has a node for each test.
        """
        self.engine.dismantle()
        vars(self).clear()


class DataNode(Node):
    """A server that stores data, as a primary or a replica."""

    saver_class: ClassVar[type[Saver]] = Saver
    loader_class: ClassVar[type[DataLoader]] = DataLoader

    def __init__(self, engine: Engine) -> None:
        """Build the components. Their cron jobs run in the order of construction."""
        super().__init__(engine)
        self.accounting = MemoryAccounting(engine.ks, engine.clock)
        self.memory = MemoryMeter(engine, self.accounting)
        self.evictor = Evictor(engine, self.accounting, self.memory)
        self.admission = Admission(engine, self.evictor)
        self.child = ChildManager(engine)
        self.search = Search(engine, self.memory)
        self.saver = self.saver_class(
            engine,
            self.child,
            lambda: self.scripting.libraries,
            self.search,
            self.memory.used_bytes,
        )
        self.aof = AofManager(self.saver)
        self.loader = self.loader_class(
            engine, self.aof, lambda: self.scripting.libraries, self.search
        )
        engine.cron_jobs.append(self.start_due_child)
        self.scripting = Scripting(engine, self.enforcer, self.saver, self.admission)
        self.sampler = CompatibilitySampler(engine, self.scripting)
        self.replication = Replication(engine, self.saver, self.loader, self.aof)
        self.link_users.append(self.replication)
        self.sections = DATA_SECTIONS
        primary = self.replication.primary
        self.memory.reporters += [
            lambda: self.scripting.scripts_bytes + self.scripting.functions_bytes,
            # Bytes that the backlog keeps beyond its size, for slow replicas, are in `not_counted`.
            lambda: min(backlog_bytes(primary), self.engine.config.repl_backlog_size),
        ]
        self.memory.not_counted += [
            lambda: self.scripting.eval_vm_bytes + self.scripting.function_vm_bytes,
            lambda: self.aof.feed.buffered_bytes + self.loader.files.journal.feed.buffered_bytes,
            functools.partial(not_counted_bytes, primary),
        ]
        engine.ctx = DataContext(engine, self)

    def start(self) -> None:
        """Start replication, and then give the journal a snapshot if it has none."""
        self.replication.start()
        self.loader.files.write_first_snapshot()

    def info_counters(self) -> dict[str, int]:
        """Return the counters of replication, eviction, scripting and forks for INFO stats."""
        evictor = self.evictor
        replication = self.replication
        primary = self.replication.primary
        return {
            "total_net_repl_input_bytes": replication.received_bytes,
            "total_net_repl_output_bytes": primary.sent_bytes,
            "sync_full": primary.full_syncs,
            "sync_partial_ok": primary.partial_syncs,
            "sync_partial_err": primary.partial_refusals,
            "evicted_keys": evictor.evicted_keys,
            "evicted_scripts": self.scripting.evicted_scripts,
            "total_eviction_exceeded_time": evictor.exceeded_total_ns // 1_000_000,
            "current_eviction_exceeded_time": evictor.exceeded_now_ns // 1_000_000,
            "latest_fork_usec": self.child.fork_us,
            "total_forks": self.child.forks,
            "slave_expires_tracked_keys": len(replication.local_expiry),
        }

    def streamed_bytes(self) -> tuple[int, int]:
        """Return the number of bytes received from the primary and sent to replicas."""
        return self.replication.received_bytes, self.replication.primary.sent_bytes

    def reset_stats(self) -> None:
        """Reset the counters of the engine and of all components."""
        super().reset_stats()
        for part in (self.evictor, self.child, self.saver, self.aof, self.replication):
            part.reset_stats()
        self.scripting.evicted_scripts = 0

    def flush(self) -> None:
        """Write the buffers of the AOF and the journal."""
        self.aof.flush()
        self.loader.files.journal.flush()

    def start_due_child(self) -> None:
        """Start a background save or an AOF rewrite if one is due.

        Only one runs at a time, so the order matters. Redis has the same order: a scheduled AOF
        rewrite, a save point, an automatic AOF rewrite, a scheduled save.
        """
        if self.engine.loading or self.saver.disk is None or self.child.purpose:
            return
        if self.replication.give_back.is_waiting:
            return
        self.aof.rewriter.start_if_scheduled()
        self.saver.check_save_points()
        self.aof.rewriter.start_if_needed()
        self.saver.start_if_scheduled()
        if not self.child.purpose and not self.replication.replica.syncing:
            self.loader.files.rewrite_journal_if_due()

    def delays_shutdown(self) -> bool:
        """Return whether a replica is lagging."""
        offset = self.replication.history.offset
        return any(
            not replica.rdb_only and replica.acked_offset != offset
            for replica in self.replication.primary.replicas.values()
        )

    def begin_shutdown(self) -> None:
        """Request the replicas' offsets at once."""
        self.replication.request_acks(urgent=True)

    def prepare_exit(self, wanted: ShutdownOptions) -> int:
        """Persist the data and return the exit status. Raises Error on failure, unless forced."""
        self.replication.primary.acks.log_lagging_replicas()
        self.persist_before_exit(save=wanted.save, nosave=wanted.nosave, force=wanted.force)
        # An AOF write failure that broke the fsync guarantee has already stopped the server.
        return 1 if self.aof.has_unsynced_writes else 0

    def persist_before_exit(
        self, *, save: bool = False, nosave: bool = False, force: bool = False
    ) -> None:
        """Kill a saving child, flush the AOF, and write a final snapshot if one is wanted.

        The options are those of SHUTDOWN. Raises Error on failure, unless ``force`` is set.
        """
        self.saver.abandon_background_save()
        self.aof.prepare_exit(force=force, nosave=nosave)
        is_saved = self.saver.save_before_exit(save=save, nosave=nosave, force=force)
        # A replica that is loading its primary's snapshot has skipped the save.
        is_saved = is_saved and (nosave or not self.engine.loading)
        # With NOSAVE, the operator has asked for the files as they are.
        is_persistent = bool(save or self.engine.config.save) or self.aof.on
        self.replication.guard.recorder.on_exit(is_complete=is_saved and (is_persistent or nosave))
        self.loader.files.finish(is_saved=is_saved)

    def dismantle(self) -> None:
        """Also break the cycles between each component and its own parts."""
        self.scripting.dismantle()
        del self.evictor.on_checked
        primary = self.replication.primary
        files, guard = self.loader.files, self.replication.guard
        parts = (self.saver, self.loader, files, files.journal, self.aof, self.scripting)
        for part in (*parts, self.replication, primary, guard):
            vars(part).clear()
        super().dismantle()
