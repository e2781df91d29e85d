"""What a server consists of: an engine, and the parts around it.

An engine runs commands and names no part (``engine/moments.py`` explains how parts take part). Here
they are built, each with what it needs of the others. There are two kinds:

    Node       what every server has: an engine, users, and machines that talk to other nodes
    DataNode   the data server: eviction, files, scripts, replication

Others are made of a ``Node`` in the same way. Commands find the parts by their context
(``context.py``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.acl.guard import Guard
from pyredis.acl.users import Acl
from pyredis.memory.eviction import Evictor
from pyredis.memory.ledger import Account
from pyredis.memory.meter import MemoryMeter
from pyredis.node.context import DataContext, NodeContext
from pyredis.node.info import common_sections, data_sections
from pyredis.node.rates import Metrics
from pyredis.node.shutdown import Shutdown, ShutdownOptions
from pyredis.node.successor import Successor
from pyredis.persistence.child import ChildKeeper
from pyredis.persistence.saver import Saver
from pyredis.protocol.resp import Error
from pyredis.replication.role import Replication
from pyredis.scripting.manager import Scripting

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.ports.machine import LinkUser


class Node:
    """A server with clients and users."""

    def __init__(self, engine: Engine) -> None:
        """``engine`` serves this node alone."""
        self.engine = engine
        self.acl = Acl(engine.table, engine.config)
        self.guard = Guard(engine, self.acl)
        self.shutdown = Shutdown(self)
        self.metrics = Metrics(self)
        self.sections = common_sections(self)  # of INFO
        self.link_users: list[LinkUser] = []  # the parts that talk to other nodes
        engine.ctx = NodeContext(engine, self)

    def figures(self) -> dict[str, int]:
        """What parts have counted, by the names in INFO's section "stats"."""
        return {}

    def bus_buffers(self) -> list[int]:
        """The bytes that wait to be sent, for each link of a cluster's bus."""
        return []

    def drop_bus_packets(self, packet_type: int) -> None:
        """DEBUG DROP-CLUSTER-PACKET-FILTER. As in Redis, a server without a bus accepts it."""

    def kill_bus_links(self, direction: bytes, node_id: bytes) -> None:
        """DEBUG CLUSTERLINK KILL. Raises Error on a server without a bus."""
        raise Error("ERR Debug option only available for cluster mode enabled setup!")

    def streamed_bytes(self) -> tuple[int, int]:
        """How much of a replication stream has come, and how much was sent."""
        return 0, 0

    def reset_stats(self) -> None:
        """CONFIG RESETSTAT: the counters of INFO begin at zero."""
        engine, ks = self.engine, self.engine.ks
        engine.stats.reset()
        engine.expire.reset_stats()
        engine.lazyfree.reset_stats()
        self.metrics.reset()
        ks.hits = ks.misses = ks.expired = ks.expired_fields = 0
        for entry in engine.table.all():
            entry.reset()

    def flush(self) -> None:
        """Replies are about to leave in the middle of a batch: write what they confirm."""

    def is_awaited(self) -> bool:
        """Whether others still lack what they can get from this node only."""
        return False

    def hurry(self) -> None:
        """Ask the replicas at once how far they are: the node is about to end."""

    def go_on_ending(self) -> None:
        """Called after each batch in which the shutdown still waits."""

    def stay(self) -> None:
        """The node does not end after all."""

    def prepare_exit(self, wanted: ShutdownOptions) -> int:
        """Do what has to be done before the end; returns the exit status.

        Raises Error if the node cannot end.
        """
        return 0


class DataNode(Node):
    """A server with data, which may have replicas or be one."""

    def __init__(self, engine: Engine) -> None:
        """The order in which parts are built is that of their jobs in the cron."""
        super().__init__(engine)
        self.account = Account(engine.ks, engine.clock)
        self.memory = MemoryMeter(engine, self.account)
        self.evictor = Evictor(engine, self.account, self.memory)
        self.child = ChildKeeper(engine)
        self.saver = Saver(
            engine, self.child, lambda: self.scripting.libraries, self.memory.used_bytes
        )
        self.aof = self.saver.aof
        self.scripting = Scripting(engine, self.guard, self.saver, self.evictor)
        self.replication = Replication(engine, self.saver)
        self.link_users.append(self.replication)
        self.successor = Successor(self)
        self.sections |= data_sections(self)
        primary = self.replication.primary
        self.memory.reporters += [
            lambda: self.scripting.used_bytes,
            # What the backlog holds beyond its size, for slow replicas, is in `not_counted`.
            lambda: min(primary.backlog_bytes, self.engine.config.repl_backlog_size),
        ]
        self.memory.not_counted += [
            lambda: self.aof.feed.buffered_bytes,
            primary.not_counted_bytes,
        ]
        engine.ctx = DataContext(engine, self)

    def figures(self) -> dict[str, int]:
        """What parts have counted."""
        evictor, replication, primary = self.evictor, self.replication, self.replication.primary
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
        """From our primary, and to our replicas."""
        return self.replication.received_bytes, self.replication.primary.sent_bytes

    def reset_stats(self) -> None:
        """The counters of all parts begin at zero."""
        super().reset_stats()
        for part in (self.evictor, self.child, self.saver, self.aof, self.replication):
            part.reset_stats()
        self.scripting.evicted_scripts = 0

    def flush(self) -> None:
        """Write the append-only file."""
        self.aof.flush()

    def is_awaited(self) -> bool:
        """Whether replicas lag behind, or one of them is to take over and has not yet."""
        if self.successor.is_pending():
            return True
        offset = self.replication.history.offset
        return any(
            not each.rdb_only and each.acked_offset != offset
            for each in self.replication.primary.replicas.values()
        )

    def hurry(self) -> None:
        """Ask replicas how far they are; have one take over, where that is wanted."""
        self.successor.begin()
        self.replication.want_acks(urgent=True)

    def go_on_ending(self) -> None:
        """Take the next step of the handover."""
        self.successor.advance()

    def stay(self) -> None:
        """Call the handover off."""
        self.successor.stop()

    def prepare_exit(self, wanted: ShutdownOptions) -> int:
        """Save what is to be saved. Raises Error if that fails, unless the end is forced."""
        self.replication.primary.tell_who_lags()
        self.successor.log_failure()
        self.saver.prepare_exit(wanted.save, wanted.nosave, wanted.force)
        # A log that could not be written as promised has ended the server already.
        return int(self.aof.lacks_changes)
