"""What the machine of ``replica.py`` wants to know of its server: settings, and how far it is."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.replication.history import NO_OFFSET
from pyredis.replication.intake import loads_directly

if TYPE_CHECKING:
    from pyredis.replication.role import Replication


class Facts:
    """What the machine wants to know of its server."""

    def __init__(self, node: Replication) -> None:
        self._node = node
        self._config = node.engine.config

    @property
    def masteruser(self) -> str:
        """The user to authenticate as."""
        return self._config.masteruser

    @property
    def masterauth(self) -> str:
        """The password."""
        return self._config.masterauth

    @property
    def replica_announce_ip(self) -> str:
        """The address to announce to others."""
        return self._config.replica_announce_ip

    @property
    def replica_announce_port(self) -> int:
        """The port to announce to others."""
        return self._config.replica_announce_port

    @property
    def port(self) -> int:
        """Where this server listens."""
        config = self._config
        return config.tls_port if config.tls_replication else config.port

    @property
    def tls_replication(self) -> bool:
        """Whether links to other servers are encrypted."""
        return self._config.tls_replication

    @property
    def repl_timeout(self) -> int:
        """Seconds of silence after which the link counts as dead."""
        return self._config.repl_timeout

    @property
    def loads_directly(self) -> bool:
        """Whether a snapshot would be read as it comes."""
        return loads_directly(self._node.saver)

    def psync_request(self) -> tuple[str, int]:
        """The history we hold, and the byte that we miss first."""
        node, history = self._node, self._node.history
        if node.own_writes.look() and self._config.replica_read_only:
            return "?", NO_OFFSET  # it is to be like its primary
        if node.divergence.is_repairing and node.has_history:
            # No backlog holds byte 0. Unlike "?", the ID tells the primary's startup guard
            # (guard.py) that this replica has data.
            return history.replid, 0
        return (history.replid, history.offset + 1) if node.has_history else ("?", NO_OFFSET)

    def ack_offset(self) -> int:
        """How much of the stream is applied."""
        return self._node.history.offset

    def fsynced_offset(self) -> int | None:
        """How much of it is on our disk; None without an append-only file."""
        return self._node.fsynced_offset()
