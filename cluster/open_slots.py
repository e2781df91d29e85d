"""Slots on their way, and what becomes of them in a failover.

While a slot moves, some of its keys are here and some there, and only the two primaries know that.
If one of them dies, its replica would take the slot for an ordinary one: it would write keys anew
that have gone, or know nothing of those that have come. So a primary informs its replicas which of
its slots are open, with every heartbeat and at once after a change, and a replica that takes over
goes on with them. The node at the other end notices who has all slots of the one that it knew.
A source also tells each target which slots it is migrating there (``resume_imports``).

Differs from Redis, where a failover forgets the move, and ``redis-cli --cluster fix`` has to
guess. Its nodes skip this information.
"""

from __future__ import annotations

from struct import Struct
from typing import TYPE_CHECKING, Final

from cluster import messages
from cluster.slots import SLOTS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from cluster.messages import Extension
    from cluster.nodes import Node
    from cluster.view import Cluster

_ENTRY: Final = Struct(">H?x40s")  # the slot, whether it leaves, the node at the other end
_TOLD_MAX: Final = 100  # operators move one after the other


def tell(cluster: Cluster, receiver: Node) -> Extension | None:
    """The open slots that concern a node: all for our replica, else those that migrate to it."""
    moves = [(slot, True, node) for slot, node in cluster.migrating.items()]
    if receiver.primary is cluster.myself:
        moves += [(slot, False, node) for slot, node in cluster.importing.items()]
    else:  # Redis would log the unknown extension
        moves = [move for move in moves if move[2] is receiver and receiver.is_pyredis]
    if not moves:
        return None
    entries = (_ENTRY.pack(slot, leaves, node.raw_id) for slot, leaves, node in moves[:_TOLD_MAX])
    return messages.extension(messages.OPEN_SLOTS, b"".join(entries))


def _told_by(cluster: Cluster, node: Node) -> Iterator[tuple[int, bool, Node]]:
    """The open slots in a node's last heartbeat: slot, whether it leaves, the other end."""
    for told in node.extensions:
        if told.type == messages.OPEN_SLOTS:
            whole = len(told.data) // _ENTRY.size * _ENTRY.size
            for slot, leaves, raw_id in _ENTRY.iter_unpack(told.data[:whole]):
                other = cluster.nodes.get(raw_id.decode("latin-1"))
                if other is not None and slot < SLOTS:
                    yield slot, leaves, other


def resume_imports(cluster: Cluster, source: Node, lost: int) -> None:
    """Import again the slots that we have lost to a node that is still migrating them to us.

    It has not heard that we had ended the move, and has taken a newer epoch for another reason.
    The keys here are the only copy; its ASK redirections lead to them.
    """
    for slot, leaves, target in _told_by(cluster, source):
        if leaves and target is cluster.myself and lost >> slot & 1:
            cluster.log("warning", f"{source.id} is still migrating slot {slot}: importing again")
            cluster.importing[slot] = source
            cluster.reroute()


def inherit(cluster: Cluster, primary: Node) -> None:
    """Go on with the slots that this primary has named. We have taken its place."""
    own = cluster.myself.slots
    for slot, leaves, other in _told_by(cluster, primary):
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
