"""Open slots (MIGRATING or IMPORTING), and how they survive a failover.

While a slot is migrated key by key, its keys are split between two primaries, and only those two
know it. If one fails, its replica would treat the slot as stable: it would recreate keys that have
left, or ignore keys that have arrived. So a primary sends its open slots to its replicas, in every
heartbeat and at once after a change, and a promoted replica inherits them. The node at the other
end switches to the node that takes over all slots of its peer. A source also tells each target
which slots it is migrating there (``resume_imports``).

Differs from Redis: there a failover forgets the migration, and ``redis-cli --cluster fix`` has to
guess. Redis nodes skip this ping extension.
"""

from __future__ import annotations

from struct import Struct
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages
from pyredis.cluster.model.slots import SLOTS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pyredis.cluster.model.messages import Extension
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster

_ENTRY: Final = Struct(">H?x40s")  # the slot, whether it is MIGRATING, the peer's ID
_ENTRIES_MAX: Final = 100  # tools migrate one slot at a time


def extension_for(cluster: Cluster, receiver: KnownNode) -> Extension | None:
    """Return the open-slots ping extension for ``receiver``, or None if it would be empty.

    Our replicas get all open slots; another node gets those that are migrating to it.
    """
    moves = [(slot, True, node) for slot, node in cluster.migrating.items()]
    if receiver.primary is cluster.myself:
        moves += [(slot, False, node) for slot, node in cluster.importing.items()]
    else:  # Redis would log the unknown extension
        moves = [move for move in moves if move[2] is receiver and receiver.is_pyredis]
    if not moves:
        return None
    entries = (
        _ENTRY.pack(slot, is_migrating, node.raw_id)
        for slot, is_migrating, node in moves[:_ENTRIES_MAX]
    )
    return messages.extension(messages.OPEN_SLOTS, b"".join(entries))


def _announced_by(cluster: Cluster, node: KnownNode) -> Iterator[tuple[int, bool, KnownNode]]:
    """Yield ``(slot, is_migrating, peer)`` for the open slots in a node's last heartbeat."""
    for extension in node.extensions:
        if extension.type == messages.OPEN_SLOTS:
            size = len(extension.data) // _ENTRY.size * _ENTRY.size
            for slot, is_migrating, raw_id in _ENTRY.iter_unpack(extension.data[:size]):
                other = cluster.nodes.get(raw_id.decode("latin-1"))
                if other is not None and slot < SLOTS:
                    yield slot, is_migrating, other


def resume_imports(cluster: Cluster, source: KnownNode, lost: int) -> None:
    """Mark as importing again the ``lost`` slots that ``source`` is still migrating to us.

    The source missed the end of the migration, and has taken a newer epoch for another reason. The
    keys here are the only copy, and its ASK redirections lead to them.
    """
    for slot, is_migrating, target in _announced_by(cluster, source):
        if is_migrating and target is cluster.myself and lost >> slot & 1:
            cluster.log("warning", f"{source.id} is still migrating slot {slot}: importing again")
            cluster.importing[slot] = source
            cluster.routing_changed()


def inherit(cluster: Cluster, primary: KnownNode) -> None:
    """Take over the open slots that ``primary`` last announced, after replacing it."""
    own = cluster.myself.slots
    for slot, is_migrating, other in _announced_by(cluster, primary):
        if own >> slot & 1:
            if is_migrating:
                cluster.migrating[slot] = other
        elif not is_migrating or cluster.server.count_keys(slot):
            # A slot that was leaving has been claimed early: its remaining keys must stay.
            cluster.importing[slot] = other
    if cluster.migrating or cluster.importing:
        cluster.routing_changed()


def replace(cluster: Cluster, old: KnownNode, new: KnownNode) -> None:
    """Point our open slots at ``new``, which has replaced their peer ``old`` in a failover."""
    for moves in (cluster.migrating, cluster.importing):
        for slot in [slot for slot, node in moves.items() if node is old]:
            moves[slot] = new
