"""``auto-failover-on-shutdown``: a primary lets a replica take over before it exits.

    SHUTDOWN, SIGTERM --> writes wait --> a replica has the whole stream --> it is asked
        --it is the primary now--> this node exits
        --it refuses, or takes too long--> the next replica
        --none is left--> this node exits as the primary, as in Redis

Differs from Redis, which has no such option (Valkey has). It is off by default, because it changes
whose files count: after the next start this node is a replica, and a full sync replaces what it
has saved. So a primary that keeps its data on disk asks only a replica that has fsynced the whole
stream to its AOF (``REPLCONF ACK ... FACK``). A replica's save points are not enough: it can be
killed before it saves. Everything is limited by ``shutdown-timeout``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.replication.downstream import AttachedReplica, Phase

if TYPE_CHECKING:
    from pyredis.node.node import DataNode

CATCH_UP_MS: Final = 3000  # ``appendfsync everysec``, the ACK after it, and a second to spare
FAILOVER_MS: Final = 5000


class Successor:
    """Chooses the replica and asks it, by FAILOVER. A cluster node asks in its own way."""

    def __init__(self, node: DataNode) -> None:
        self._node = node
        self._engine = node.engine
        self._tried: list[AttachedReplica] = []
        self._final_offset = 0  # the end of the stream when writes were paused
        self._end_ms: int | None = None  # until when replicas may catch up; None before ``begin``

    def is_enabled(self) -> bool:
        """Whether a handover is wanted at all."""
        return self._engine.config.auto_failover_on_shutdown

    def needs_disk(self) -> bool:
        """Whether this node keeps its data over a restart, so that its successor must."""
        config = self._engine.config
        return bool(config.appendonly or config.save or self._node.shutdown.wanted.save)

    def is_pending(self) -> bool:
        """Whether a replica is taking over, or may still be asked to."""
        if self._is_asking():
            return True
        is_late = self._end_ms is not None and self._engine.steady_ms >= self._end_ms
        return any(not is_late or self._is_ready(each) for each in self._candidates())

    def begin(self) -> None:
        """Start the handover; writes have been paused."""
        self._final_offset = self._node.replication.history.offset
        self._end_ms = self._engine.steady_ms + CATCH_UP_MS

    def advance(self) -> None:
        """Ask the next replica that is ready, unless one is being asked."""
        if self._is_asking():
            return
        replica = next(filter(self._is_ready, self._candidates()), None)
        if replica is not None:
            self._tried.append(replica)
            self._engine.log("notice", f"Replica {replica.name} is asked to take over.")
            self._ask(replica)

    def stop(self) -> None:
        """The shutdown is called off. A replica that was asked may still take over."""
        self._tried.clear()
        self._end_ms = None

    def log_failure(self) -> None:
        """Say why this node exits as a primary although a handover was wanted."""
        if self.is_enabled() and self._node.replication.primary.replicas and self._may_ask():
            needed = "has fsynced all data to an AOF" if self.needs_disk() else "has all data"
            self._engine.log("warning", f"No replica has taken over: it takes one that {needed}.")

    def _candidates(self) -> list[AttachedReplica]:
        if not self.is_enabled() or not self._may_ask():
            return []
        return [
            each
            for each in self._node.replication.primary.replicas.values()
            if each.phase is Phase.ONLINE
            and each not in self._tried
            and (each.has_aof or not self.needs_disk())
            and self._may_lead(each)
        ]

    def _is_ready(self, replica: AttachedReplica) -> bool:
        offset = replica.fsynced_offset if self.needs_disk() else replica.acked_offset
        return replica.heard and offset >= self._final_offset

    # What differs in a cluster

    def _may_ask(self) -> bool:
        return self._node.replication.address is None

    def _may_lead(self, replica: AttachedReplica) -> bool:
        return bool(replica.port) and not replica.rdb_only

    def _is_asking(self) -> bool:
        return self._node.replication.failover.active

    def _ask(self, replica: AttachedReplica) -> None:
        self._node.replication.failover.start((replica.host, replica.port), False, FAILOVER_MS)
