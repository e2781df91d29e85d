"""The state that a primary keeps for each of its replicas.

After a partial resync, a replica is ONLINE at once. In a full synchronization it goes through these
phases, driven by ``downstream/snapshots.py``:

    WAIT_START   it needs a full synchronization, and no suitable snapshot has started
    WAIT_END     its snapshot is being created; its stream starts at the snapshot's offset
    SEND         the RDB file is being sent (a diskless snapshot is sent during WAIT_END)
    ONLINE       it receives the replication stream

Writes between the snapshot and ONLINE are buffered in ``buffered``. That list shares its ``bytes``
objects with the backlog, so it costs only references.
"""

import enum
from typing import TYPE_CHECKING

from pyredis.persistence.saver import ALL

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session


class Phase(enum.Enum):
    """The synchronization phase of a replica, as seen by its primary."""

    NONE = ""
    WAIT_START = "wait_bgsave (start)"
    WAIT_END = "wait_bgsave (end)"
    SEND = "send_bulk"
    ONLINE = "online"

    @property
    def info_name(self) -> str:
        """Redis' name for the phase, as shown in the ``state`` field of INFO replication."""
        return self.value.partition(" ")[0]


class AttachedReplica:
    """The state of a client session that is a replica of this server."""

    __slots__ = (
        "acked_ms",
        "acked_offset",
        "announced_host",
        "buffered",
        "buffered_bytes",
        "capabilities",
        "fsynced_offset",
        "has_acked",
        "has_aof",
        "is_diskless",
        "last_unsent_bytes",
        "offers",
        "phase",
        "port",
        "rdb_only",
        "session",
        "since_ms",
        "snapshot_parts",
        "starts_on_ack",
        "uses_sync",
    )

    def __init__(self, session: Session, monotonic_ms: int) -> None:
        self.session = session
        self.phase = Phase.NONE
        self.port = 0  # the port on which the replica listens
        self.announced_host = ""
        self.capabilities: set[str] = set()
        self.offers: dict[str, str] = {}  # the capabilities that concern the guard, by name
        # The replica sent SYNC, so it has no offsets and never acknowledges.
        self.uses_sync = False
        self.rdb_only = False  # The client is a tool that wants the snapshot and no stream.
        self.snapshot_parts = ALL  # the parts of the snapshot that it requested
        self.is_diskless = False  # The replica's snapshot is sent without a file.
        self.acked_offset = 0
        self.fsynced_offset = 0
        self.has_aof = False  # The replica's last ACK also gave the offset on its disk (FACK).
        self.acked_ms = monotonic_ms
        # So many bytes of the diskless snapshot were unsent at the last check for timeouts.
        self.last_unsent_bytes = 0
        self.since_ms = monotonic_ms
        # After a diskless snapshot, the replica's first ACK starts the stream.
        self.starts_on_ack = False
        self.has_acked = False  # The replica has sent an ACK, so it has the snapshot.
        self.buffered: list[bytes] = []
        self.buffered_bytes = 0

    @property
    def online(self) -> bool:
        """Whether the replica has finished synchronizing and is in the phase ONLINE."""
        return self.phase is Phase.ONLINE

    @property
    def is_buffering(self) -> bool:
        """Whether the stream is held back, because the replica has yet to get or load its RDB."""
        return self.phase in (Phase.WAIT_END, Phase.SEND) or self.starts_on_ack

    @property
    def supports_diskless(self) -> bool:
        """Whether the replica accepts a snapshot of unknown length, which ends with a marker."""
        return "eof" in self.capabilities

    @property
    def is_receiving_diskless(self) -> bool:
        """Whether a snapshot is being written straight to the replica's connection."""
        return self.phase is Phase.WAIT_END and self.is_diskless

    def can_share_snapshot_of(self, other: AttachedReplica) -> bool:
        """Return whether the snapshot that is being made for ``other`` suits this replica too."""
        can_read = other.capabilities.issubset(self.capabilities)
        return can_read and not other.is_diskless and other.snapshot_parts == self.snapshot_parts

    @property
    def attached(self) -> bool:
        """Whether the session was accepted as a replica, after PSYNC or SYNC."""
        return self.phase is not Phase.NONE

    @property
    def host(self) -> str:
        """The replica's announced address, or else the source address of its connection."""
        host = self.announced_host or self.session.address.peer.rpartition(":")[0]
        return host.strip("[]")

    @property
    def name(self) -> str:
        """The replica's ``host:port``, for log messages."""
        return f"{self.host}:{self.port or '<unknown-replica-port>'}"

    def answer_later(self, engine: Engine, line: bytes) -> None:
        """Send the line that answers a PSYNC whose handler has returned no reply."""
        self.session.out.append(line + b"\r\n")
        engine.queue_output(self.session)

    def lag_s(self, monotonic_ms: int) -> int:
        """Return the seconds since the replica's last acknowledgement."""
        return max(0, monotonic_ms // 1000 - self.acked_ms // 1000)
