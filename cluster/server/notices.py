"""Notifications that tell clients about failovers and moved slots.

A RESP3 client that has sent CLIENT MAINT_NOTIFICATIONS ON receives these pushes:

    SMIGRATED seq [[from, to, slots], ...]    slots have left this node; both are "host:port"
    MOVING seq seconds host:port              this node is shutting down; that one replaces it

Client libraries then refresh their slot map without waiting for MOVED errors. Moved slots are
reported in batches, at most once a second.

Subscribers of ``+switch-master`` on any node get a message for each failover, in Sentinel's format,
with the shard ID in place of the primary's name:

    <shard id> <old host> <old port> <new host> <new port>

Redis sends none of these. They belong to the extension ``client-notices``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyredis.cluster.model.slots import describe
from pyredis.protocol.resp import PushReply, encode
from pyredis.replication.maintenance_notifications import MOVE_S

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.cluster.model.actions import Switched
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session

CHANNEL: Final = b"+switch-master"
PERIOD_MS: Final = 1000


class Notices:
    """The sender of one node's failover and slot notifications to its clients."""

    def __init__(self, engine: Engine, cluster: Cluster) -> None:
        self._engine, self._cluster = engine, cluster
        self._slots = 0  # our slots at the last call of ``on_slots_changed``
        self._lost = 0  # lost slots that have not been reported yet
        self._last_push_ms = -PERIOD_MS
        engine.cron_jobs.append(self._cron)

    def on_slots_changed(self) -> None:
        """Record the slots that have left this node since the last call, and report them if due."""
        slots = self._cluster.myself.slots
        self._lost = (self._lost | self._slots) & ~slots
        self._slots = slots
        self._cron()

    def _cron(self) -> None:
        """Push SMIGRATED for the lost slots, at most once per ``PERIOD_MS``."""
        engine = self._engine
        if self._lost and engine.monotonic_ms - self._last_push_ms >= PERIOD_MS:
            lost, self._lost, self._last_push_ms = self._lost, 0, engine.monotonic_ms
            found = [(node, node.slots & lost) for node in self._cluster.voters()]
            moves = [(node, slots) for node, slots in found if slots]
            if moves:
                self._push_all(b"SMIGRATED", lambda to: [[self._describe(to, *m) for m in moves]])

    def _describe(self, session: Session, node: KnownNode, slots: int) -> list[bytes]:
        addresses = [self._address(session, each) for each in (self._cluster.myself, node)]
        return [*addresses, describe(slots).replace(" ", ",").encode()]

    def _address(self, session: Session, node: KnownNode) -> bytes:
        port = self._cluster.client_port(node, session.address.tls)
        return f"{self._cluster.endpoint(node) or ''}:{port}".encode()

    def notify_shutdown(self, successor: KnownNode) -> None:
        """Push MOVING: ``successor`` has taken over, and this node is about to shut down."""
        self._push_all(b"MOVING", lambda session: [MOVE_S, self._address(session, successor)])

    def _push_all(self, name: bytes, words_for: Callable[[Session], list[Any]]) -> None:
        engine = self._engine
        number = engine.rng.getrandbits(48)  # no other node of the cluster may use the same
        for session in list(engine.sessions.values()):
            if session.wants_notifications and session.resp3:
                engine.push(session, encode(PushReply([name, number, *words_for(session)]), True))

    def notify_switch(self, switch: Switched) -> None:
        """Publish a failover on the ``+switch-master`` channel."""
        cluster, config = self._cluster, self._engine.config
        if "client-notices" in config.ha_extensions:
            ends = [
                f"{node.host} {cluster.client_port(node, config.tls_cluster)}" for node in switch
            ]
            text = " ".join([switch.old.shard_id or switch.old.id, *ends])
            self._engine.pubsub.publish(CHANNEL, text.encode())
