"""Clients hear by themselves what has become of slots and primaries.

Who has said CLIENT MAINT_NOTIFICATIONS ON gets pushes:

    FAILING_OVER seq seconds                  a replica is taking over here: writes wait so long
    FAILED_OVER seq                           that is over, with or without success
    SMIGRATED seq [[from, to, slots], ...]    slots have left this node: "host:port" both
    MOVING seq seconds host:port              this node ends, and that one has taken its place

The libraries then ask anew for the slots, instead of finding out by one MOVED after the other.
Slots that are moved one by one are told of together, once a second at most.

Who has subscribed to ``+switch-master`` at any node hears of each replica that has taken the place
of its primary, in the form in which Sentinels tell it. Where they have a name for the primary,
there is the id of the shard:

    <shard id> <old host> <old port> <new host> <new port>
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from cluster.redirects import client_port, endpoint
from cluster.slots import describe
from pyredis.protocol.resp import PushReply, encode
from pyredis.replication.moving import MOVE_S

if TYPE_CHECKING:
    from collections.abc import Callable

    from cluster.actions import Switched
    from cluster.nodes import Node
    from cluster.view import Cluster
    from pyredis.clients.session import Session
    from pyredis.engine.engine import Engine

CHANNEL: Final = b"+switch-master"
PERIOD_MS: Final = 1000


class Notices:
    """What clients of one node are told."""

    def __init__(self, engine: Engine, cluster: Cluster) -> None:
        self._engine, self._cluster = engine, cluster
        self._slots = 0  # ours, as of the last look
        self._lost = 0  # slots that clients do not know of yet
        self._told_ms = -PERIOD_MS
        engine.cron_jobs.append(self._cron)

    def look(self) -> None:
        """See which slots have left this node."""
        slots = self._cluster.myself.slots
        self._lost = (self._lost | self._slots) & ~slots
        self._slots = slots
        self._cron()

    def _cron(self) -> None:
        """Tell of lost slots, unless that was done a moment ago."""
        engine = self._engine
        if self._lost and engine.steady_ms - self._told_ms >= PERIOD_MS:
            lost, self._lost, self._told_ms = self._lost, 0, engine.steady_ms
            found = [(node, node.slots & lost) for node in self._cluster.voters()]
            moves = [(node, slots) for node, slots in found if slots]
            if moves:
                self._push_all(b"SMIGRATED", lambda to: [[self._describe(to, *m) for m in moves]])

    def _describe(self, session: Session, node: Node, slots: int) -> list[bytes]:
        places = [self._place(session, each) for each in (self._cluster.myself, node)]
        return [*places, describe(slots).replace(" ", ",").encode()]

    def _place(self, session: Session, node: Node) -> bytes:
        port = client_port(self._cluster, node, session.address.tls)
        return f"{endpoint(self._cluster, node) or ''}:{port}".encode()

    def tell_end(self, successor: Node) -> None:
        """This node has handed over, and is about to close all connections."""
        self._push_all(b"MOVING", lambda session: [MOVE_S, self._place(session, successor)])

    def _push_all(self, name: bytes, words_for: Callable[[Session], list[Any]]) -> None:
        engine = self._engine
        number = engine.rng.getrandbits(48)  # no other node of the cluster may use the same
        for session in list(engine.sessions.values()):
            if session.wants_notices and session.resp3:
                engine.push(session, encode(PushReply([name, number, *words_for(session)]), True))

    def tell_switch(self, switch: Switched) -> None:
        """A replica has taken the place of its primary."""
        self._engine.pubsub.publish(CHANNEL, " ".join(map(str, switch)).encode())
