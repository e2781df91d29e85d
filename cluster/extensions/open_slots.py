"""``open-slots``: a slot migration survives a failover at either end.

**In Redis** only the two primaries know that a slot is *open* (MIGRATING or IMPORTING). If one
fails, its successor recreates keys that have left, or ignores those that have arrived. The target
also keeps the slot with the dead source, and so stays down. Scenario:
``cluster-extensions/open-slots``.

**Here** a primary sends its open slots to its replicas, in a ping extension of its own,
and a promoted replica inherits them. The node at the other end switches to the successor. If a slot
has moved and the primary died before it deleted the keys, the successor does that.
"""

from __future__ import annotations

from struct import Struct
from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER
from pyredis.cluster.model import messages, slots
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.rules import claims, heartbeats

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster

_ENTRY: Final = Struct(">H?x40s")  # the slot, whether it is MIGRATING, the peer's ID
_ENTRIES_MAX: Final = 100  # tools migrate one slot at a time
DELETION_MS: Final = 2000  # by then a primary that lost a slot has noticed, and deleted its keys


class OpenSlots(Extension):
    """Passes the marks of a migration on to the replicas, and follows the other end's failover."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._announced: tuple[object, ...] = ()
        self._lost = 0  # on a replica: the slots that it has added to ``transit_slots``
        self._lost_ms = 0

    def advance(self) -> int:
        """Point the open slots at the successors of their peers, and tell our replicas."""
        cluster, myself = self.cluster, self.cluster.myself
        if myself.is_replica:
            self._check_deletion()
            return NEVER
        for moves in (cluster.migrating, cluster.importing):
            for slot, peer in moves.items():
                if not peer.slots and (successor := self._successor(peer)) is not None:
                    moves[slot] = successor
                    cluster.routing_changed()
        if (state := (myself.slots, *self._moves(myself))) != self._announced:
            self._announced = state
            heartbeats.announce(cluster, cluster.replicas(myself))
        return NEVER

    def _successor(self, node: KnownNode) -> KnownNode | None:
        others = [each for each in self.cluster.voters() if each is not self.cluster.myself]
        return next((each for each in others if each.is_successor_of(node)), None)

    def _moves(self, primary: KnownNode | None) -> list[tuple[int, bool, KnownNode]]:
        moves = [(slot, True, node) for slot, node in self.cluster.migrating.items()]
        if primary is self.cluster.myself:
            moves += [(slot, False, node) for slot, node in self.cluster.importing.items()]
        return moves

    def extend_heartbeat(self, receiver: KnownNode, body: messages.Heartbeat) -> messages.Heartbeat:
        """Add all open slots for our replicas, and for a target those that are migrating to it."""
        moves = self._moves(receiver.primary)
        if receiver.primary is not self.cluster.myself:
            moves = [move for move in moves if move[2] is receiver]
        if not moves or not (receiver.is_pyredis and receiver.supports_extensions):
            return body
        data = b"".join(_ENTRY.pack(*move[:2], move[2].raw_id) for move in moves[:_ENTRIES_MAX])
        extension = messages.extension(messages.OPEN_SLOTS, data)
        return body._replace(extensions=(*body.extensions, extension))

    def _announced_by(self, node: KnownNode) -> Iterator[tuple[int, bool, KnownNode]]:
        """Yield ``(slot, is_migrating, peer)`` for the open slots in a node's last heartbeat."""
        for extension in node.ping_extensions:
            if extension.type == messages.OPEN_SLOTS:
                size = len(extension.data) // _ENTRY.size * _ENTRY.size
                for slot, is_migrating, raw_id in _ENTRY.iter_unpack(extension.data[:size]):
                    other = self.cluster.nodes.get(raw_id.decode("latin-1"))
                    if other is not None and slot < slots.SLOTS:
                        yield slot, is_migrating, other

    def on_promotion(self, old: KnownNode) -> None:
        """Take over the open slots that ``old`` last announced."""
        cluster = self.cluster
        for slot, is_migrating, other in self._announced_by(old):
            if cluster.myself.slots >> slot & 1:
                if is_migrating:
                    cluster.migrating[slot] = other
            elif not is_migrating or cluster.server.count_keys(slot):
                # A slot that was leaving has been claimed early: its remaining keys must stay.
                cluster.importing[slot] = other
            cluster.routing_changed()

    def before_claim(self, claimant: KnownNode, config_epoch: int, claimed: int) -> None:
        """Accept a claim to a slot that we are importing too, which the plain rule skips."""
        cluster = self.cluster
        if wanted := claimed & ~claimant.slots & slots.of(cluster.importing):
            cluster.assign(claims.winning_slots(cluster, claimant, config_epoch, wanted), claimant)

    def on_loss(self, claimant: KnownNode, lost: int, is_first_hand: bool) -> int:
        """Import again what the claimant is still migrating to us; a replica notes the loss."""
        cluster = self.cluster
        if lost and cluster.myself.is_replica:
            self._lost, self._lost_ms = self._lost | lost, cluster.now_ms
            cluster.transit_slots |= lost
        elif lost:
            # The source missed the end of the migration, and has taken a newer epoch for another
            # reason. The keys here are the only copy, and its ASK redirections lead to them.
            for slot, is_migrating, target in self._announced_by(claimant):
                if is_migrating and target is cluster.myself and lost >> slot & 1:
                    cluster.log("warning", f"{claimant.id} is still migrating slot {slot}")
                    cluster.importing[slot] = claimant
                    lost &= ~(1 << slot)
        return lost

    def _check_deletion(self) -> None:
        """Forget the lost slots once our primary's deletions have arrived."""
        cluster, primary = self.cluster, self.cluster.myself.shard
        self._lost &= cluster.transit_slots
        if not self._lost or primary.header is None or primary.header.slots & self._lost:
            return
        has_noticed = (primary.last_message_ms or 0) >= self._lost_ms + DELETION_MS
        if has_noticed and cluster.server.offset() >= primary.offset:
            cluster.transit_slots &= ~self._lost
            self._lost = 0
            cluster.save()
