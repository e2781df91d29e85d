"""The settings and offsets that the replica state machine (``replica.py``) reads."""

from typing import TYPE_CHECKING

from pyredis.replication.history import NO_OFFSET
from pyredis.replication.incoming_snapshot import loads_directly

if TYPE_CHECKING:
    from pyredis.replication.role import Replication


class ServerHandshakeContext:
    """A read-only view of the server's settings and offsets, for the replica state machine."""

    def __init__(self, replication: Replication) -> None:
        self._replication = replication
        self._config = replication.engine.config

    @property
    def masteruser(self) -> str:
        """The user name with which the replica authenticates to its primary."""
        return self._config.masteruser

    @property
    def masterauth(self) -> str:
        """The password with which the replica authenticates to its primary."""
        return self._config.masterauth

    @property
    def replica_announce_ip(self) -> str:
        """The address to announce to the primary; empty if not configured."""
        return self._config.replica_announce_ip

    @property
    def replica_announce_port(self) -> int:
        """The port to announce to the primary; 0 if not configured."""
        return self._config.replica_announce_port

    @property
    def port(self) -> int:
        """The listening port of this server (the TLS port with ``tls-replication``)."""
        config = self._config
        return config.tls_port if config.tls_replication else config.port

    @property
    def tls_replication(self) -> bool:
        """Whether the link to the primary uses TLS."""
        return self._config.tls_replication

    @property
    def repl_timeout(self) -> int:
        """The seconds without data from the primary after which the link is closed."""
        return self._config.repl_timeout

    @property
    def loads_directly(self) -> bool:
        """Whether a snapshot would be parsed from the socket, without a temporary file."""
        return loads_directly(self._replication.saver)

    def capabilities(self) -> list[str]:
        """Return the words for REPLCONF capa.

        With "eof" we accept a diskless snapshot, and with "psync2" a new replication ID.
        """
        return ["eof", "psync2", *self._replication.guard.recorder.capabilities()]

    def psync_request(self) -> tuple[str, int]:
        """Return the arguments of PSYNC: the replication ID and the offset of the next byte needed.

        ("?", -1) requests a full synchronization.
        """
        replication, history = self._replication, self._replication.history
        if replication.local_writes.exist() and self._config.replica_read_only:
            return "?", NO_OFFSET  # a full sync discards the local writes
        if replication.divergence.is_detected and replication.has_history:
            return history.replid, 0  # No backlog holds byte 0.
        return (history.replid, history.offset + 1) if replication.has_history else ("?", NO_OFFSET)

    def ack_offset(self) -> int:
        """Return the replication offset that this replica has applied."""
        return self._replication.history.offset

    def fsynced_offset(self) -> int | None:
        """Return the replication offset that is fsynced to the AOF; None without an AOF."""
        return self._replication.fsynced_offset()
