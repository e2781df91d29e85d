"""Slot ownership: which of two claims to a slot wins, and what the loser does.

Slots are not assigned centrally. Every primary claims its own in each message header, together with
its *config epoch*. A node accepts a claim to a slot if

1. the slot has no owner, or
2. its owner has a smaller config epoch, or
3. its owner has *released* it: the owner's own header no longer lists it.

Since a config epoch belongs to one primary only (``epochs.py``), all nodes reach the same view, in
whatever order the claims arrive. A node that is importing the slot continues the import from the
new owner (``open_slots.py``).

A node that claims slots which others own with a larger epoch is out of date: it was away during a
failover, for example. It gets an UPDATE with the claim of the new owner. So does a replica that has
missed the latest claim of its primary, because it could not win an election otherwise.

A shard that loses its last slot follows the new primary of that shard after a failover, otherwise
the node that took the slot. A primary that loses only some slots deletes their keys.

Differs from Redis: **only a first-hand claim deletes data.** An UPDATE is a third node's view,
which can pair a new epoch with an old set of slots. It changes the routing at once, but the slots
stay *unconfirmed*, and their keys stay, until the named primary sends its own claim. If that lacks
the slots, we take them back. The slots in a replica's header are never treated as a claim.

Redis: ``clusterUpdateSlotsConfigWith``. Specification: "Hash slots configuration propagation".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages, slots
from pyredis.cluster.model.actions import DropKeys
from pyredis.cluster.rules import epochs, heartbeats, open_slots, roles
from pyredis.timers import NEVER

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster

WITHHOLD_MIN_MS: Final = 250
WITHHOLD_MS: Final = 2000


def on_header(cluster: Cluster, sender: KnownNode, header: messages.Header) -> bool:
    """Apply the role and the claim in a message header. Return whether both views now agree."""
    if header.primary_id == cluster.myself.id:
        _resume_claim(cluster, header)
    old = sender.primary
    if not roles.apply_role(cluster, sender, header):
        return False
    if sender is cluster.myself.primary:
        cluster.lost_slots &= header.slots
    if cluster.withheld_slots:
        cluster.wake()
    if not sender.is_replica:
        if header.config_epoch > sender.config_epoch:
            sender.config_epoch = header.config_epoch
            cluster.changed()
        if header.config_epoch < cluster.myself.config_epoch:
            # No delayed header can beat our claim now. A later claim is deliberate, and outbidding
            # it would make both nodes raise their epochs in turn.
            sender.imported_slots &= header.slots
        accept(cluster, sender, header.config_epoch, header.slots)
        if old is not None and sender.slots:
            roles.notify_switch(cluster, old, sender)
        epochs.resolve_collision(cluster, sender)
    return not send_updates(cluster, sender, header.config_epoch, header.slots)


def accept(cluster: Cluster, claimant: KnownNode, config_epoch: int, claimed: int) -> None:
    """Apply a claim that the primary ``claimant`` has sent itself, which may delete keys."""
    _apply(cluster, claimant, config_epoch, claimed)
    if config_epoch >= claimant.config_epoch:  # not a delayed, older header
        confirm(cluster, claimant)


def _apply(cluster: Cluster, claimant: KnownNode, config_epoch: int, claimed: int) -> None:
    """Apply a claim to the slot table. What our shard loses is unconfirmed until ``confirm``."""
    myself, shard = cluster.myself, cluster.myself.shard
    if claimant is myself:
        return
    released = claimant.slots & ~claimed
    if config_epoch >= claimant.config_epoch and released != claimant.released:
        claimant.released = released
        cluster.changed()
    wanted = claimed & ~claimant.slots
    if not wanted:
        return
    # Differs from Redis: the source of a slot that we have just imported may still claim it in a
    # delayed message, with an epoch that it took for another reason. Accepting that would delete
    # the only copy of the keys. So we outbid it with a larger epoch, until the source has released
    # the slot and for one node timeout at most.
    if wanted & _just_imported(cluster, claimant) and config_epoch > myself.config_epoch:
        if epochs.is_frozen(cluster):  # the claim is answered when the handoff has ended
            wanted &= ~_just_imported(cluster, claimant)
        epochs.bump(cluster)
    # Rule 1: the first claim to an unassigned slot wins.
    granted = wanted & ~cluster.table.owned
    for owner in cluster.voters():
        contested = owner.slots & wanted
        if contested:
            # Rule 2: a larger config epoch wins ("last failover wins"). Rule 3: an equal or smaller
            # one gets only the slots that the owner has released.
            if owner.config_epoch >= config_epoch:
                contested &= owner.released
            granted |= contested
            # A failover: a node without slots takes all slots of another.
            if owner.claimed and not owner.claimed & ~contested and not claimant.slots:
                open_slots.replace(cluster, owner, claimant)
    if lost := shard.claimed & granted:
        if not cluster.unconfirmed_slots:
            cluster.unconfirmed_epoch = myself.config_epoch
        cluster.unconfirmed_slots |= lost
        _keep_unmoved_keys(cluster, claimant, lost)
    cluster.assign(granted, claimant)


def _keep_unmoved_keys(cluster: Cluster, claimant: KnownNode, lost: int) -> None:
    """Mark as importing the slots that their migration target claims before it has all keys.

    Differs from Redis, which deletes these keys although they exist nowhere else. An open slot is
    reported by ``redis-cli --cluster check``, and ``fix`` moves its keys.
    """
    for slot, target in cluster.migrating.items():
        is_target = target is claimant or target.shard_id == claimant.shard_id != ""
        if is_target and lost >> slot & 1 and cluster.server.count_keys(slot):
            cluster.log("warning", f"Slot {slot} went to {claimant.id} before all of its keys did")
            cluster.importing[slot] = claimant


def confirm(cluster: Cluster, claimant: KnownNode) -> None:
    """Settle the unconfirmed slots of ``claimant`` now that its own claim has arrived.

    If it claims them, delete their keys, or become a replica if our shard has no slots left. If it
    does not, the UPDATE was wrong: take them back.
    """
    myself = cluster.myself
    lost, denied = (
        cluster.unconfirmed_slots & claimant.claimed,
        cluster.unconfirmed_slots & claimant.released,
    )
    cluster.unconfirmed_slots &= ~claimant.slots
    # With a newer epoch than we had then, our claim could beat that of a legitimate later owner.
    if denied and not myself.is_replica and myself.config_epoch == cluster.unconfirmed_epoch:
        cluster.log("warning", f"{claimant.id} does not claim {slots.describe(denied)}: still ours")
        for slot in slots.members(denied & slots.of(cluster.importing)):
            del cluster.importing[slot]
        cluster.assign(denied, myself)
    if not lost:
        return
    if not myself.is_replica:
        open_slots.resume_imports(cluster, claimant, lost)
    # Specification: "How nodes rejoin the cluster".
    if (
        not myself.shard.claimed
        and (new_primary := _primary_to_follow(cluster, claimant, lost)) is not None
    ):
        _follow(cluster, new_primary)
    elif myself.is_replica:
        cluster.lost_slots |= (
            lost  # our primary deletes the keys, or we do if we are promoted first
        )
    # Keys left behind would reappear, outdated, if the slot ever came back.
    elif stale := lost & ~slots.of(cluster.importing):
        cluster.actions.append(DropKeys(stale))


def _primary_to_follow(cluster: Cluster, claimant: KnownNode, lost: int) -> KnownNode | None:
    """Return the primary to follow now that our shard has no slots; None to keep our role."""
    # Differs from Redis: prefer our own shard's new primary to the node that took the last slot, so
    # that the shard keeps its replica.
    new_primary = _successor(cluster, claimant)
    if new_primary is not None:
        return new_primary
    # Differs from Redis: do not become a replica if the full sync could delete unique keys.
    if may_hold_unique_keys(cluster):
        return None
    is_allowed = cluster.settings.cluster_allow_replica_migration or claimant.slots == lost
    return claimant if is_allowed else None


def may_hold_unique_keys(cluster: Cluster) -> bool:
    """Return whether this node may hold the only copy of keys in slots that it does not own."""
    return bool(cluster.unconfirmed_slots) or any(map(cluster.server.count_keys, cluster.importing))


def _successor(cluster: Cluster, claimant: KnownNode) -> KnownNode | None:
    """Return the primary that has replaced ours in a failover, if there is one."""
    myself = cluster.myself
    others = (node for node in (claimant, *cluster.voters()) if node is not myself.shard)
    return next((node for node in others if node.shard_id == myself.shard_id), None)


def _follow(cluster: Cluster, new_primary: KnownNode) -> None:
    cluster.log("warning", f"All our slots belong to {new_primary.id} now: we become its replica")
    roles.become_replica(cluster, new_primary)


def withhold(cluster: Cluster, taken: int) -> None:
    """Delay our claim to slots from ADDSLOTS while another primary still claims them.

    ``redis-cli --cluster fix`` gives a slot to the node with most of its keys, and only then makes
    the old owner release it. An old owner that sees the new claim in between deletes its keys.
    Redis usually wins that race, because it sends the claim only with its next regular ping.

    A slot with keys waits briefly even if nobody else claims it. The tool gives up, and leaves keys
    behind, if a node that has released the slot learns of the new owner between two commands.
    """
    # The tool adds one slot at a time. Counting the keys of thousands of slots would be slow.
    has_keys = taken.bit_count() == 1 and cluster.server.count_keys(taken.bit_length() - 1)
    if contested := taken if has_keys else taken & _claimed_by_others(cluster):
        cluster.withheld_slots |= contested
        cluster.withheld_ms = cluster.now_ms


def end_withholding(cluster: Cluster) -> int:
    """Claim withheld slots once they are released or the time is up. Return the next deadline."""
    if not cluster.withheld_slots:
        return NEVER
    if cluster.now_ms < cluster.withheld_ms + WITHHOLD_MIN_MS:
        return cluster.withheld_ms + WITHHOLD_MIN_MS
    end_ms = cluster.withheld_ms + WITHHOLD_MS
    left = 0 if cluster.now_ms >= end_ms else cluster.withheld_slots & _claimed_by_others(cluster)
    if left != cluster.withheld_slots:
        cluster.withheld_slots = left
        cluster.changed()
    return end_ms if left else NEVER


def _claimed_by_others(cluster: Cluster) -> int:
    """Return the slots in the latest headers of the connected primaries."""
    found = 0
    for node in cluster.nodes.values():
        if node.header is not None and not node.is_replica and node.is_connected:
            found |= node.header.slots
    return found


def claim_imported(cluster: Cluster, slot: int, source: KnownNode) -> None:
    """Bump the config epoch, so that our claim to an imported slot beats that of ``source``."""
    source.imported_slots = _just_imported(cluster, source) | 1 << slot
    source.imported_ms = cluster.now_ms
    epochs.bump(cluster)


def _just_imported(cluster: Cluster, source: KnownNode) -> int:
    """Return our slots that came from ``source`` within a node timeout and are not leaving."""
    if cluster.now_ms > source.imported_ms + cluster.node_timeout_ms:
        return 0
    leaving = slots.of(cluster.migrating) | cluster.server.slots_in_migration()
    return source.imported_slots & cluster.myself.slots & ~leaving


def send_updates(cluster: Cluster, sender: KnownNode, config_epoch: int, claimed: int) -> bool:
    """Send an UPDATE for each newer owner of a slot that ``sender`` claims; return whether any.

    Redis: ``clusterSendUpdate``. Specification: "UPDATE messages, a closer look".
    """
    shard = sender.shard
    owners = [shard] if claimed & ~shard.slots == 0 else cluster.voters()
    newer = [
        owner
        for owner in owners
        if owner is not sender
        and owner.config_epoch > config_epoch
        and owner.slots & ~cluster.withheld_slots & claimed
    ]
    for owner in newer:
        body = messages.Update(
            owner.id, owner.config_epoch, owner.claimed & ~cluster.withheld_slots
        )
        cluster.send([sender], messages.UPDATE, body)
    return bool(newer)


def on_update(cluster: Cluster, update: messages.Update) -> None:
    """Apply an UPDATE: a primary's claim as a third node knows it. Deletes nothing."""
    myself, node = cluster.myself, cluster.nodes.get(update.node_id)
    if node is None or node is myself or node.config_epoch >= update.config_epoch:
        return
    old = node.primary
    roles.set_primary_of(cluster, node, None)
    node.config_epoch = update.config_epoch
    cluster.changed()
    _apply(cluster, node, update.config_epoch, update.slots)
    if old is not None and node.slots:
        roles.notify_switch(cluster, old, node)
    if not cluster.unconfirmed_slots & node.slots:
        return
    if not myself.shard.claimed and (new_primary := _successor(cluster, node)) is not None:
        _follow(
            cluster, new_primary
        )  # a failover: only a sync from that node itself replaces our data
    else:
        heartbeats.ping(cluster, node)


def _resume_claim(cluster: Cluster, replica: messages.Header) -> None:
    """Resume a claim of ours that a replica knows and we do not: we started from an old file.

    Differs from Redis, which exits when it cannot write ``nodes.conf`` and so has no such file.
    """
    if replica.config_epoch <= cluster.myself.config_epoch or not replica.slots:
        return
    if any(
        owner.claimed & replica.slots and owner.config_epoch > replica.config_epoch
        for owner in cluster.voters()
    ):
        return  # the claim has been superseded
    cluster.log("warning", f"Others know our claim of epoch {replica.config_epoch}: we keep it")
    # Slots that only the old file lists have moved since. With this epoch we would win them back,
    # and their owner would delete its keys.
    cluster.assign(cluster.myself.slots & ~replica.slots, None)
    for slot in slots.members(replica.slots & slots.of(cluster.importing)):
        del cluster.importing[slot]
    roles.become_primary(cluster, replica.slots, replica.config_epoch)
    roles.drop_lost_keys(cluster)
