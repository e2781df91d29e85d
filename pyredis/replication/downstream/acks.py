"""The replicas' acknowledgements, and what a primary concludes from them.

A replica sends ``REPLCONF ACK offset`` once a second, and whenever the stream asks for it with
GETACK. If it has an AOF, it adds the offset that it has fsynced. WAIT and WAITAOF count the
replicas whose offset has reached a client's last write. ``min-replicas-to-write`` ignores the
offsets, and counts the replicas whose last acknowledgement is recent.

Model: Redis' ``replicationCountAcksByOffset`` and ``refreshGoodSlavesCount``.
"""

from typing import TYPE_CHECKING, Final

from pyredis.engine.gates import GateOrder, too_few_replicas
from pyredis.protocol.resp import encode_command
from pyredis.replication.attached_replica import Phase

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session
    from pyredis.replication.primary import Primary

GETACK: Final = encode_command((b"REPLCONF", b"GETACK", b"*"))


class Acks:
    """Records each acknowledgement in its ``AttachedReplica``, and counts the replicas by them."""

    def __init__(self, primary: Primary) -> None:
        self._primary = primary
        self._engine = primary.engine
        settings = "min-replicas-to-write", "min-replicas-max-lag"
        self._engine.config.subscribe(settings, self.check_min_replicas)

    def on_ack(self, session: Session, offset: int, fsynced: int | None) -> None:
        """Handle REPLCONF ACK: record the offsets that a replica has applied and fsynced."""
        replica = self._primary.replicas.get(session)
        if replica is None:
            return
        # Unlike Redis, the primary caps the offsets at its own offset. A larger offset would
        # confirm future writes.
        own_offset = self._primary.history.offset
        replica.acked_offset = max(replica.acked_offset, min(offset, own_offset))
        replica.has_aof = fsynced is not None
        if fsynced is not None:
            replica.fsynced_offset = max(replica.fsynced_offset, min(fsynced, own_offset))
        replica.acked_ms = self._engine.monotonic_ms
        replica.has_acked = True
        if replica.starts_on_ack and replica.phase is Phase.ONLINE:
            self._primary.snapshots.go_online(replica)
        self.check_min_replicas()
        self._engine.unblocker.ack_received = True  # Clients blocked in WAIT are checked again.

    def count_acked(self, offset: int) -> int:
        """Return the number of online replicas that have acknowledged ``offset``, for WAIT.

        Differs from Redis: a replica that has sent no ACK yet does not count even if ``offset`` is
        0, because it may still be loading its snapshot.
        """
        online = self._primary.in_phase(Phase.ONLINE)
        acked_offsets = [replica.acked_offset for replica in online if replica.has_acked]
        return sum(acked >= offset for acked in acked_offsets)

    def count_fsynced(self, offset: int) -> int:
        """Return the number of online replicas that have fsynced ``offset`` to their AOF."""
        return sum(
            replica.fsynced_offset >= offset for replica in self._primary.in_phase(Phase.ONLINE)
        )

    @property
    def good_replicas(self) -> int:
        """The number of online replicas that have sent an ACK within ``min-replicas-max-lag``."""
        online = self._primary.in_phase(Phase.ONLINE)
        lags_s = [replica.lag_s(self._engine.monotonic_ms) for replica in online]
        return sum(lag_s <= self._engine.config.min_replicas_max_lag for lag_s in lags_s)

    def check_min_replicas(self) -> None:
        """Refuse writes while there are too few good replicas (min-replicas-to-write)."""
        config = self._engine.config
        is_enabled = config.min_replicas_to_write > 0 and config.min_replicas_max_lag > 0
        applies = is_enabled and self._engine.role == "master"
        has_too_few = applies and self.good_replicas < config.min_replicas_to_write
        self._engine.set_gate(GateOrder.REPLICAS, too_few_replicas, wanted=has_too_few)

    def log_lagging_replicas(self) -> None:
        """Log, at shutdown, which replicas have not acknowledged the whole stream."""
        log, offset = self._engine.log, self._primary.history.offset
        replicas = self._primary.replicas.values()
        in_sync = 0
        for replica in replicas:
            if replica.acked_offset == offset:
                in_sync += 1
                continue
            log(
                "notice",
                f"Lagging replica {replica.name} reported offset "
                f"{offset - replica.acked_offset} behind master, "
                f"lag={replica.lag_s(self._engine.monotonic_ms)}, "
                f"state={replica.phase.info_name}.",
            )
        if replicas:
            log(
                "notice",
                f"{in_sync} of {len(replicas)} replicas are in sync when shutting down.",
            )
