"""Let no stale claim of a source's shard win back a slot that has moved.

1. The source still claims a slot that has just moved, with an epoch that it took for another
   reason. The target outbids it, for one node timeout at most.
2. A replica would inherit a slot that its primary has released, and win it back with its new epoch.
   It leaves such slots out.
"""

from typing import TYPE_CHECKING

from pyredis.base.timers import NEVER
from pyredis.cluster.model import events, slots
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.rules import epochs

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


class StaleClaims(Extension):
    """Follows the slots that our shard imports and releases."""

    name = "keep-keys"

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._slots = 0  # our slots when we last looked, in order to notice a change
        self._released = 0  # the slots that our primary has released
        self._sources: dict[int, KnownNode] = {}  # the source of each slot that we are importing
        # This maps each source to the slots imported from it, and to the time of the last import.
        self._imported: dict[KnownNode, tuple[int, int]] = {}
        self._last_claims: dict[KnownNode, int] = {}  # the slots in each node's last claim
        self._unannounced = 0  # the imported slots that we have never heard their source claim

    def on_decision(self, decision: events.ClusterDecision) -> None:
        """Note the imports that end, with or without success."""
        if isinstance(decision, events.SlotImported):
            self._note_import(decision.slot, self.cluster.nodes[decision.source_id])
        elif isinstance(decision, events.SlotsReclaimed):
            for slot in slots.members(slots.parse(decision.slots)):
                self._sources.pop(slot, None)
        elif isinstance(decision, events.RoleChanged) and decision.primary_id is not None:
            self._sources.clear()

    def _note_import(self, slot: int, source: KnownNode) -> None:
        """Begin the time in which we outbid a claim of ``source`` to a slot that is now ours."""
        self._sources.pop(slot, None)
        bitmap = 1 << slot
        self._imported[source] = self._just_imported(source) | bitmap, self.cluster.now_ms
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
        """Case 1: take a larger epoch than a late claim of the source has."""
        own_epoch = self.cluster.myself.config_epoch
        self._last_claims[claimant] = claimed
        contested = claimed & self._just_imported(claimant)
        self._unannounced &= ~contested
        if config_epoch > own_epoch and contested:
            if epochs.bump(self.cluster):
                self.cluster.must_announce = True
        elif config_epoch < own_epoch and claimant in self._imported:
            # What it has released cannot come back in a delayed header now. A later claim is
            # deliberate, and outbidding it would make both nodes raise their epochs in turn. But a
            # header that lacks an unannounced slot may be from before the source got that slot.
            imported, at_ms = self._imported[claimant]
            self._imported[claimant] = imported & (claimed | self._unannounced), at_ms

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
        self._slots = myself.slots
        self._released = myself.shard.released
        return NEVER

    def on_promotion(self, old: KnownNode) -> None:
        """Case 2: do not claim the slots that ``old`` had released."""
        self.cluster.assign(self._released & self.cluster.myself.slots, None)
