"""Slots on their way, and what becomes of them in a failover.

While a slot moves, some of its keys are here and some there, and only the two primaries know that.
If one of them dies, its replica would take the slot for an ordinary one: it would write keys anew
that have gone, or know nothing of those that have come. So a primary informs its replicas which of
its slots are open, with every heartbeat and at once after a change, and a replica that takes over
goes on with them. The node at the other end notices who has all slots of the one that it knew.

Differs from Redis, where a failover forgets the move, and ``redis-cli --cluster fix`` has to
guess. Its nodes skip this information.
"""

from __future__ import annotations

from struct import Struct
from typing import TYPE_CHECKING, Final

from cluster import messages
from cluster.slots import SLOTS

if TYPE_CHECKING:
    from cluster.messages import Extension
    from cluster.nodes import Node
    from cluster.view import Cluster

_ENTRY: Final = Struct(">H?x40s")  # the slot, whether it leaves, the node at the other end
_TOLD_MAX: Final = 100  # operators move one after the other


def tell(cluster: Cluster) -> Extension | None:
    """What our replicas have to know; None if no slot moves."""
    moves = [(slot, True, node) for slot, node in cluster.migrating.items()]
    moves += [(slot, False, node) for slot, node in cluster.importing.items()]
    if not moves:
        return None
    entries = (_ENTRY.pack(slot, leaves, node.raw_id) for slot, leaves, node in moves[:_TOLD_MAX])
    return messages.extension(messages.OPEN_SLOTS, b"".join(entries))


def inherit(cluster: Cluster, primary: Node) -> None:
    """Go on with the slots that this primary has named. We have taken its place."""
    own = cluster.myself.slots
    for told in primary.extensions:
        if told.type != messages.OPEN_SLOTS:
            continue
        whole = len(told.data) // _ENTRY.size * _ENTRY.size
        for slot, leaves, raw_id in _ENTRY.iter_unpack(told.data[:whole]):
            other = cluster.nodes.get(raw_id.decode("latin-1"))
            if other is None or slot >= SLOTS:
                continue
            if own >> slot & 1:
                if leaves:
                    cluster.migrating[slot] = other
            elif not leaves or cluster.server.count_keys(slot):
                # A slot that was leaving has been claimed early: its remaining keys must stay.
                cluster.importing[slot] = other
    if cluster.migrating or cluster.importing:
        cluster.reroute()


def replace(cluster: Cluster, old: Node, new: Node) -> None:
    """Somebody has taken the place of the node at the other end."""
    for moves in (cluster.migrating, cluster.importing):
        for slot in [slot for slot, node in moves.items() if node is old]:
            moves[slot] = new
