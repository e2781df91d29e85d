"""Keep the keys of a lost slot until its owner is known to have them.

1. The target claims a slot before it has all keys, as ``redis-cli --cluster fix`` makes it do. The
   source marks the slot IMPORTING, so that ``check`` reports it and ``fix`` moves the rest. While
   it has such keys, a primary does not become a replica.
2. The claim is an UPDATE, in which a third node can pair a new epoch with old slots. It changes the
   routing, but the slots are *unconfirmed* until their owner sends its own claim.
3. A primary finds keys of another node's slot in its files. The slot is unconfirmed, as in case 2:
   the keys may be older than a finished move, so they go as soon as the owner claims it.
4. So is a slot that a promoted replica has received in an atomic move, if it never saw the claim.
"""

from typing import TYPE_CHECKING

from pyredis.base.timers import NEVER
from pyredis.cluster.model import events, slots
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.rules import heartbeats

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


class KeptKeys(Extension):
    """Stands between the loss of a slot and the deletion of its keys."""

    name = "keep-keys"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.unconfirmed = 0  # the slots that we have lost only according to an UPDATE
        self._unconfirmed_epoch = 0  # our config epoch when the first of these slots was lost
        self._claim_epoch = 0  # the config epoch of the claim that is being applied
        self._doubtful = 0  # MIGRATING slots whose keys, from a snapshot, may all have left since

    def on_decision(self, decision: events.ClusterDecision) -> None:
        """Start afresh as a replica."""
        if isinstance(decision, events.RoleChanged) and decision.primary_id is not None:
            self.unconfirmed = 0

    def before_claim(self, claimant: KnownNode, config_epoch: int, claimed: int) -> None:
        """Note the epoch of the claim, for ``on_loss``."""
        self._claim_epoch = config_epoch

    def on_loss(self, claimant: KnownNode, lost: int, *, is_first_hand: bool) -> int:
        """Cases 1 and 2: return the slots whose keys may go now, including confirmed ones."""
        cluster, myself = self.cluster, self.cluster.myself
        # Following our own successor is safe: only a sync from that node replaces our data.
        if lost and lost == myself.shard.slots and claimant.is_successor_of(myself.shard):
            self.unconfirmed = 0
            return lost
        self._mark_unfinished_migrations(claimant, lost & ~self._doubtful)
        if is_first_hand:
            self._end_doubt(claimant)
            # A delayed, older header confirms nothing.
            if self.unconfirmed and self._claim_epoch >= claimant.config_epoch:
                lost |= self._confirm(claimant)
            return lost & ~slots.of(cluster.importing)
        if lost:
            if not self.unconfirmed:
                self._unconfirmed_epoch = myself.config_epoch
            self.unconfirmed |= lost
            heartbeats.ping(cluster, claimant)  # The PONG will carry the claimant's own claim.
        return 0

    def on_loaded(self, foreign: int) -> int:
        """Case 3: keep all loaded keys until the owners of their slots have been heard."""
        cluster = self.cluster
        if foreign:
            text = slots.describe(foreign)
            cluster.log("warning", f"The keys of slots {text} go when their owner claims them")
        self.unconfirmed = foreign
        self._unconfirmed_epoch = cluster.myself.config_epoch
        # A snapshot alone still has the keys that have left since. An AOF or a journal does not.
        settings = cluster.settings
        has_log = settings.appendonly or (settings.journal and settings.save)
        self._doubtful = 0 if has_log else slots.of(cluster.migrating)
        return 0

    def on_promotion(self, old: KnownNode) -> None:
        """Case 4: keep the imported keys until the owners of their slots have been heard."""
        cluster = self.cluster
        self.unconfirmed = slots.without(cluster.delivered_slots, cluster.myself.slots)
        self._unconfirmed_epoch = old.config_epoch  # We must not reclaim with our new epoch.
        cluster.delivered_slots = 0

    def _end_doubt(self, claimant: KnownNode) -> None:
        """Note that a move to ``claimant`` was unfinished at our start, unless it claims now."""
        for slot in slots.members(self._doubtful):
            target = self.cluster.migrating.get(slot)
            if target is None or target is claimant or claimant.is_successor_of(target):
                self._doubtful &= ~(1 << slot)

    def _mark_unfinished_migrations(self, claimant: KnownNode, lost: int) -> None:
        """Case 1: mark a slot IMPORTING if its target has claimed it while it has keys here."""
        cluster = self.cluster
        for slot, target in cluster.migrating.items():
            is_target = claimant is target or claimant.is_successor_of(target)
            if is_target and slots.contains(lost, slot) and cluster.server.count_keys(slot):
                cluster.log(
                    "warning", f"{claimant.id} has claimed slot {slot}, which has keys here"
                )
                cluster.importing[slot] = claimant

    def _confirm(self, claimant: KnownNode) -> int:
        """Return the unconfirmed slots that ``claimant`` does claim, and take back the others."""
        cluster, myself = self.cluster, self.cluster.myself
        lost = self.unconfirmed & claimant.claimed
        denied = self.unconfirmed & claimant.released
        self.unconfirmed &= ~lost
        # With a newer epoch than we had then, our claim could beat that of a rightful later owner.
        if denied and not myself.is_replica and myself.config_epoch == self._unconfirmed_epoch:
            cluster.emit(events.SlotsReclaimed(slots.describe(denied), claimant.id))
            for slot in slots.members(denied):
                cluster.importing.pop(slot, None)
            cluster.assign(denied, myself)
        return lost

    def may_follow(self, primary: KnownNode) -> bool:
        """Return False while we may have the only copy of keys in slots that we do not own."""
        if primary.is_successor_of(self.cluster.myself.shard):  # That node has copied the keys.
            return True
        return not self.unconfirmed and not self._has_imported_keys()

    def needs_sync(self) -> bool:
        """After a power cut, only its IMPORTING mark keeps the keys of a slot."""
        settings = self.cluster.settings
        return bool(settings.appendonly or settings.save) and self._has_imported_keys()

    def _has_imported_keys(self) -> bool:
        return any(map(self.cluster.server.count_keys, self.cluster.importing))

    def advance(self) -> int:
        """End the doubt about slots that have come back."""
        if self.unconfirmed:
            self.unconfirmed &= ~self.cluster.myself.shard.slots
        return NEVER
