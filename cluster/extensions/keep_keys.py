"""``keep-keys``: delete the keys of a lost slot only if they cannot be the only copy.

**In Redis** a primary deletes the keys of a slot as soon as any claim to it wins. During a
resharding that claim can be early, late or second-hand, and the keys exist nowhere else. Scenario:
``cluster-extensions/keep-keys``.

**Here** the keys stay in these cases:

1. The target claims a slot before it has all keys, as ``redis-cli --cluster fix`` makes it do. The
   source marks the slot IMPORTING, so that ``check`` reports it and ``fix`` moves the rest. While
   it has such keys, a primary does not become a replica.
2. The source still claims a slot that has just moved, with an epoch that it took for another
   reason. The target outbids it, for one node timeout at most.
3. The claim is an UPDATE, in which a third node can pair a new epoch with old slots. It changes the
   routing, but the slots are *unconfirmed* until their owner sends its own claim.
4. A replica would inherit a slot that its primary has released, and win it back with its new epoch.
   It leaves such slots out.
5. A primary finds keys of another node's slot in its files. The slot is unconfirmed, as in case 3:
   the keys may be older than a finished move, so they go as soon as the owner claims it.

Also, the target of an atomic move waits for its replicas (``migration/target.py``).
"""

from typing import TYPE_CHECKING

from pyredis.base.timers import NEVER
from pyredis.cluster.model import events, slots
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.rules import epochs, heartbeats

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


class KeepKeys(Extension):
    """Stands between the loss of a slot and the deletion of its keys."""

    name = "keep-keys"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self.unconfirmed = 0  # the slots that we have lost only according to an UPDATE
        self.conceded = 0  # the imported slots that their source has won back after the timeout
        self._unconfirmed_epoch = 0  # our config epoch when the first of these was lost
        self._slots = 0  # our slots when we last looked, in order to notice a change
        self._released = 0  # the slots that our primary has released
        self._claim_epoch = 0  # of the claim that is being applied
        self._sources: dict[int, KnownNode] = {}  # by slot, of the imports that we have begun
        self._imported: dict[KnownNode, tuple[int, int]] = {}  # source -> slots, time of the last
        self._importing = 0  # the slots that were IMPORTING when we last looked
        self._doubtful = 0  # MIGRATING slots whose keys, from a snapshot, may all have left since
        self._last_claims: dict[KnownNode, int] = {}  # the slots in each node's last claim
        self._unannounced = 0  # the imported slots that we have never heard their source claim

    def on_decision(self, decision: events.ClusterDecision) -> None:
        """Note the slots that we import, and start afresh as a replica."""
        if isinstance(decision, events.SlotImported):
            self._note_import(decision.slot, self.cluster.nodes[decision.source_id])
        elif isinstance(decision, events.RoleChanged) and decision.primary_id is not None:
            self.unconfirmed = 0
            self._sources.clear()

    def _note_import(self, slot: int, source: KnownNode) -> None:
        """Begin the time in which we outbid a claim of ``source`` to a slot that is now ours."""
        self._sources.pop(slot, None)
        bitmap = 1 << slot
        self._imported[source] = self._just_imported(source) | bitmap, self.cluster.now_ms
        self.conceded &= ~bitmap
        self._unannounced &= ~bitmap
        self._unannounced |= slots.without(bitmap, self._last_claims.get(source, 0))

    def _just_imported(self, source: KnownNode) -> int:
        """Return our slots that came from ``source`` within a node timeout and are not leaving."""
        cluster = self.cluster
        if source not in self._imported:
            return 0
        imported, at_ms = self._imported[source]
        if not imported or cluster.now_ms > at_ms + cluster.node_timeout_ms:
            return 0
        return imported & cluster.myself.slots & ~slots.of(cluster.migrating)

    def before_claim(self, claimant: KnownNode, config_epoch: int, claimed: int) -> None:
        """Case 2: take a larger epoch than a late claim of the source has."""
        own_epoch = self.cluster.myself.config_epoch
        self._claim_epoch = config_epoch
        self._last_claims[claimant] = claimed
        contested = claimed & self._just_imported(claimant)
        self._unannounced &= ~contested
        if config_epoch > own_epoch and contested:
            if epochs.bump(self.cluster):
                self.cluster.must_announce = True
        elif config_epoch > own_epoch and claimant in self._imported:
            self._concede(claimant, claimed & self._imported[claimant][0])
        elif config_epoch < own_epoch and claimant in self._imported:
            # What it has released cannot come back in a delayed header now. A later claim is
            # deliberate, and outbidding it would make both nodes raise their epochs in turn. But a
            # header that lacks an unannounced slot may be from before the source got that slot.
            imported, at_ms = self._imported[claimant]
            self._imported[claimant] = imported & (claimed | self._unannounced), at_ms

    def _concede(self, source: KnownNode, wanted: int) -> None:
        cluster = self.cluster
        if late := wanted & cluster.myself.slots & ~slots.of(cluster.migrating):
            self.conceded |= late
            text = slots.describe(late)
            cluster.log("warning", f"{source.id} claims slots {text} again, too late to outbid it")

    def on_loss(self, claimant: KnownNode, lost: int, *, is_first_hand: bool) -> int:
        """Cases 1 and 3: return the slots whose keys may go now, including confirmed ones."""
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
            heartbeats.ping(cluster, claimant)  # its PONG will carry its own claim
        return 0

    def on_loaded(self, foreign: int) -> int:
        """Case 5: keep all loaded keys until the owners of their slots have been heard."""
        cluster = self.cluster
        if foreign:
            text = slots.describe(foreign)
            cluster.log("warning", f"The keys of slots {text} go when their owner claims them")
        self.unconfirmed = foreign
        self._unconfirmed_epoch = cluster.myself.config_epoch
        # A target that has claimed its slot while we were down has finished the move.
        self._doubtful = 0 if cluster.settings.appendonly else slots.of(cluster.migrating)
        return 0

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
        self.unconfirmed &= ~claimant.slots
        # With a newer epoch than we had then, our claim could beat that of a rightful later owner.
        if denied and not myself.is_replica and myself.config_epoch == self._unconfirmed_epoch:
            cluster.log("warning", f"Reclaiming slots {slots.describe(denied)} from {claimant.id}")
            for slot in slots.members(denied):
                cluster.importing.pop(slot, None)
                self._sources.pop(slot, None)
            cluster.assign(denied, myself)
        return lost

    def may_follow(self, primary: KnownNode) -> bool:
        """Return False while we may have the only copy of keys in slots that we do not own."""
        cluster = self.cluster
        if primary.is_successor_of(cluster.myself.shard):  # it has been copying them
            return True
        return not self.unconfirmed and not any(map(cluster.server.count_keys, cluster.importing))

    def advance(self) -> int:
        """Track the slots that our shard gains and releases."""
        cluster, myself = self.cluster, self.cluster.myself
        if self._slots & ~myself.slots:  # A target stops outbidding us when it sees the release.
            cluster.must_announce = True
        if gained := myself.slots & ~self._slots:
            # redis-cli --cluster fix ends an import with STABLE and ADDSLOTS, not with NODE.
            for slot in slots.members(gained & slots.of(self._sources)):
                self._note_import(slot, self._sources[slot])
        self._sources.update(cluster.importing)
        importing = slots.of(cluster.importing)
        if importing & ~self._importing and cluster.settings.appendonly:
            cluster.save(is_urgent=True)  # After a power cut, only the mark keeps their keys.
        self._importing = importing
        self._slots = myself.slots
        if self.unconfirmed:
            self.unconfirmed &= ~myself.shard.slots
        self._released = myself.shard.released
        return NEVER

    def on_promotion(self, old: KnownNode) -> None:
        """Case 4: do not claim the slots that ``old`` had released."""
        self.cluster.assign(self._released & self.cluster.myself.slots, None)
