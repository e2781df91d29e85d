"""``open-slots``: a slot migration survives a failover at either end.

**In Redis** only the two primaries know that a slot is *open* (MIGRATING or IMPORTING). If one
fails, its successor recreates keys that have left, or ignores those that have arrived. The target
also keeps the slot with the dead source, and so stays down. Scenario:
``cluster-extensions/open-slots``.

**Here** a primary sends its open slots to its replicas, in a ping extension of its own,
and a promoted replica inherits them. The node at the other end switches to the successor. If a slot
has moved and the primary died before it deleted the keys, the successor does that. If a late claim
of the source wins a moved slot back, the target imports it again, until the source releases it. It
also does so if the successor has missed the end of the migration.
"""

from struct import Struct
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.base.timers import NEVER
from pyredis.cluster.model import messages, slots
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.rules import claims, heartbeats

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster

_ENTRY: Final = Struct(">H?x40s")  # the slot, whether it is MIGRATING, the peer's ID
_ENTRIES_MAX: Final = 100  # This is plenty, since tools migrate one slot at a time.
DELETION_MS: Final = 2000  # By then, a primary that has lost a slot has deleted its keys.


class OpenSlot(NamedTuple):
    """A slot that is migrating to ``peer``, or else is being imported from it."""

    slot: int
    peer: KnownNode
    is_migrating: bool

    def pack(self) -> bytes:
        """Return the slot's entry in the ping extension."""
        return _ENTRY.pack(self.slot, self.is_migrating, self.peer.raw_id)


class OpenSlots(Extension):
    """Passes the marks of a migration on to the replicas, and follows the other end's failover."""

    name = "open-slots"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._announced_slots: int | None = None  # our slots, as last sent to our replicas
        self._announced_moves: list[OpenSlot] = []
        self._reopened = 0  # the slots that we import again, because of a late claim
        self._lost = 0  # on a replica: the slots that it has added to ``transit_slots``
        self._lost_ms = 0  # when the last of these slots was lost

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
        open_slots = self._open_slots()
        if myself.slots != self._announced_slots or open_slots != self._announced_moves:
            self._announced_slots = myself.slots
            self._announced_moves = open_slots
            heartbeats.announce(cluster, cluster.replicas(myself))
        return NEVER

    def _successor(self, node: KnownNode) -> KnownNode | None:
        others = [voter for voter in self.cluster.voters() if voter is not self.cluster.myself]
        return next((voter for voter in others if voter.is_successor_of(node)), None)

    def _open_slots(self) -> list[OpenSlot]:
        moves = []
        for slot, target in self.cluster.migrating.items():
            moves.append(OpenSlot(slot, target, is_migrating=True))
        for slot, source in self.cluster.importing.items():
            moves.append(OpenSlot(slot, source, is_migrating=False))
        return moves

    def extend_heartbeat(self, receiver: KnownNode, body: messages.Heartbeat) -> messages.Heartbeat:
        """Add all open slots for our replicas, and for a target those that are migrating to it."""
        moves = self._open_slots()
        if receiver.primary is not self.cluster.myself:
            moves = [move for move in moves if move.is_migrating and move.peer is receiver]
        if not moves or not (receiver.is_pyredis and receiver.supports_extensions):
            return body
        data = b"".join(move.pack() for move in moves[:_ENTRIES_MAX])
        extension = messages.extension(messages.OPEN_SLOTS, data)
        return body._replace(extensions=(*body.extensions, extension))

    def _unpack(self, extensions: Iterable[messages.PingExtension]) -> Iterator[OpenSlot]:
        """Yield the open slots in the ping extensions of a heartbeat."""
        for extension in extensions:
            if extension.type == messages.OPEN_SLOTS:
                size = len(extension.data) // _ENTRY.size * _ENTRY.size
                for slot, is_migrating, raw_id in _ENTRY.iter_unpack(extension.data[:size]):
                    other = self.cluster.nodes.get(raw_id.decode("latin-1"))
                    if other is not None and slot < slots.SLOTS:
                        yield OpenSlot(slot, other, is_migrating)

    def on_promotion(self, old: KnownNode) -> None:
        """Take over the open slots that ``old`` last announced."""
        cluster = self.cluster
        for slot, other, is_migrating in self._unpack(old.ping_extensions):
            if slots.contains(cluster.myself.slots, slot):
                if is_migrating:
                    cluster.migrating[slot] = other
            elif not is_migrating or slots.contains(cluster.server.slots_with_keys(), slot):
                # A slot that was leaving has been claimed early: its remaining keys must stay.
                # They are hidden now, so ``count_keys`` would not find them.
                cluster.importing[slot] = other
            cluster.routing_changed()

    def intercept(self, link: Link, sender: KnownNode | None, message: messages.Message) -> bool:
        """Import the slots that a replica, which has just been promoted, is migrating to us.

        It may have missed the end of that migration. Without our mark, its ASK and our MOVED would
        send clients in a circle. Removing its mark instead could hide keys that are here.
        """
        cluster, body = self.cluster, message.body
        if sender is None or sender.header is None or not isinstance(body, messages.Heartbeat):
            return False
        is_promoted = sender.header.is_replica and not message.header.is_replica
        if is_promoted and not cluster.myself.is_replica:
            for slot, target, is_migrating in self._unpack(body.extensions):
                is_theirs = cluster.table.owners[slot] in (sender, sender.primary)
                if is_migrating and target is cluster.myself and is_theirs:
                    cluster.importing.setdefault(slot, sender)
                    cluster.routing_changed()
        return False

    def before_claim(self, claimant: KnownNode, config_epoch: int, claimed: int) -> None:
        """Accept a claim to a slot that we are importing too, which the plain rule skips."""
        cluster = self.cluster
        importing = slots.of(cluster.importing)
        if wanted := claimed & ~claimant.slots & importing:
            cluster.assign(claims.winning_slots(cluster, claimant, config_epoch, wanted), claimant)
        self._reopened &= importing
        if released := self._reopened & claimant.released:
            self._claim_again(released)

    def _claim_again(self, released: int) -> None:
        """End imports that the operator had ended before, and so will not end again.

        A released slot needs no new epoch. Without one, a node that has got it since still wins.
        """
        cluster = self.cluster
        cluster.log("warning", f"Claiming slots {slots.describe(released)} again")
        for slot in slots.members(released):
            del cluster.importing[slot]
        cluster.assign(released, cluster.myself)
        cluster.must_announce = True

    def on_loss(self, claimant: KnownNode, lost: int, *, is_first_hand: bool) -> int:
        """Import again what the claimant is still migrating to us; a replica notes the loss."""
        cluster = self.cluster
        if lost and cluster.myself.is_replica:
            self._lost |= lost
            self._lost_ms = cluster.now_ms
            cluster.begin_transit(lost)
        elif lost:
            # The source missed the end of the migration, and has taken a newer epoch for another
            # reason. The keys here are the only copy, and its ASK redirections lead to them.
            for slot, target, is_migrating in self._unpack(claimant.ping_extensions):
                if is_migrating and target is cluster.myself and slots.contains(lost, slot):
                    cluster.log("warning", f"{claimant.id} is still migrating slot {slot}")
                    cluster.importing[slot] = claimant
                    self._reopened |= 1 << slot
                    lost &= ~(1 << slot)
        return lost

    def _check_deletion(self) -> None:
        """Forget the lost slots once our primary's deletions have arrived."""
        cluster, primary = self.cluster, self.cluster.myself.shard
        # We must not declare our copy of a slot real while that slot is coming back.
        self._lost &= cluster.transit_slots & ~cluster.arriving_slots
        if not self._lost or primary.header is None or primary.header.slots & self._lost:
            return
        heard_ms = primary.last_message_ms or 0
        has_noticed = heard_ms >= self._lost_ms + DELETION_MS
        # The offset of a primary that has restarted belongs to a stream that we do not receive.
        is_streaming = cluster.server.has_streamed_since(heard_ms)
        if has_noticed and is_streaming and cluster.server.offset() >= primary.offset > 0:
            cluster.end_transit(self._lost)
            self._lost = 0
