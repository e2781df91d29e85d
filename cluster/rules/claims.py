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

``judge`` is the rule itself; the rest of this module applies its result.

Redis: ``clusterUpdateSlotsConfigWith``. Specification: "Hash slots configuration propagation".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.cluster.model import messages, slots
from pyredis.cluster.model.actions import DropKeys
from pyredis.cluster.model.events import ClaimLost, ClaimReason, ClaimWon, RoleReason
from pyredis.cluster.rules import epochs, heartbeats, open_slots, roles

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


def judge(config_epoch: int, owner_epoch: int | None, is_released: bool) -> ClaimReason:
    """Decide a claim to one slot. It wins unless the result is ``EPOCH_NOT_LARGER``.

    ``owner_epoch`` is the config epoch of the slot's owner, or None if it has no owner.
    """
    # Rule 1: the first claim to an unassigned slot wins.
    if owner_epoch is None:
        return ClaimReason.UNASSIGNED
    # Rule 2: a larger config epoch comes from a later failover or migration.
    if config_epoch > owner_epoch:
        return ClaimReason.LARGER_EPOCH
    # Rule 3: an equal or smaller one gets only a slot that the owner has released.
    return ClaimReason.RELEASED if is_released else ClaimReason.EPOCH_NOT_LARGER


def winning_slots(cluster: Cluster, claimant: KnownNode, config_epoch: int, wanted: int) -> int:
    """Return the bitmap of the ``wanted`` slots that a claim with ``config_epoch`` wins."""

    def decide(part: int, owner: KnownNode | None = None, is_released: bool = False) -> int:
        if not part:
            return 0
        rival = (None, None) if owner is None else (owner.id, owner.config_epoch)
        reason = judge(config_epoch, rival[1], is_released)
        event = ClaimLost if reason is ClaimReason.EPOCH_NOT_LARGER else ClaimWon
        cluster.emit(event(claimant.id, config_epoch, slots.describe(part), reason, *rival))
        return part if event is ClaimWon else 0

    won = decide(wanted & ~cluster.table.owned)
    for owner in cluster.voters():
        if contested := owner.slots & wanted:
            won |= decide(contested & owner.released, owner, is_released=True)
            won |= decide(contested & ~owner.released, owner)
    return won


def on_header(cluster: Cluster, sender: KnownNode, header: messages.Header) -> bool:
    """Apply the role and the claim in a message header. Return whether both views now agree."""
    if header.primary_id == cluster.myself.id:
        _resume_claim(cluster, header)
    old = sender.primary
    if not roles.apply_role(cluster, sender, header):
        return False
    if sender is cluster.myself.primary:
        cluster.lost_slots &= header.slots  # it has noticed the other losses, and deletes the keys
    if cluster.withheld_slots:
        cluster.schedule_rules()
    if not sender.is_replica:  # a replica only repeats its primary's claim, maybe an old one
        epochs.observe_config_epoch(cluster, sender, header.config_epoch)
        if header.config_epoch < cluster.myself.config_epoch:
            # No delayed header can beat our claim now. A later claim is deliberate, and outbidding
            # it would make both nodes raise their epochs in turn.
            sender.imported_slots &= header.slots
        accept(cluster, sender, header.config_epoch, header.slots)
        if old is not None and sender.slots:  # it was a replica of ``old``, and has replaced it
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
    # A released slot keeps its owner until another node claims it, or the cluster would be down.
    released = claimant.slots & ~claimed
    if config_epoch >= claimant.config_epoch and released != claimant.released:
        claimant.released = released
        cluster.changed()
    wanted = claimed & ~claimant.slots
    if not wanted:
        return
    _defend_imported(cluster, claimant, config_epoch, wanted)
    won = winning_slots(cluster, claimant, config_epoch, wanted)
    for owner in cluster.voters():
        # A failover: a node without slots takes all slots of another.
        if owner.claimed and not owner.claimed & ~won and not claimant.slots:
            open_slots.replace(cluster, owner, claimant)
    if lost := shard.claimed & won:
        if not cluster.unconfirmed_slots:
            cluster.unconfirmed_epoch = myself.config_epoch
        cluster.unconfirmed_slots |= lost
        _keep_unmoved_keys(cluster, claimant, lost)
    cluster.assign(won, claimant)


def _defend_imported(cluster: Cluster, source: KnownNode, config_epoch: int, wanted: int) -> None:
    """Outbid a claim to slots that we have just imported.

    Differs from Redis: the source of a migration may still claim the slot in a delayed message,
    with an epoch that it took for another reason. Accepting that would delete the only copy of the
    keys. So we take a larger epoch, until the source has released the slot and for one node timeout
    at most.
    """
    if wanted & _just_imported(cluster, source) and config_epoch > cluster.myself.config_epoch:
        epochs.bump(cluster)


def _keep_unmoved_keys(cluster: Cluster, claimant: KnownNode, lost: int) -> None:
    """Mark as importing the slots that their migration target claims before it has all keys.

    Differs from Redis: Redis deletes these keys although they exist nowhere else. An open slot is
    reported by ``redis-cli --cluster check``, and ``fix`` moves its keys.
    """
    for slot, target in cluster.migrating.items():
        # The claimant may also be the target's successor. An empty shard ID is an unknown one.
        is_target = target is claimant or target.shard_id == claimant.shard_id != ""
        if is_target and lost >> slot & 1 and cluster.server.count_keys(slot):
            cluster.log(
                "warning", f"{claimant.id} has claimed slot {slot}, which still has keys here"
            )
            cluster.importing[slot] = claimant


def confirm(cluster: Cluster, claimant: KnownNode) -> None:
    """Settle the unconfirmed slots of ``claimant`` now that its own claim has arrived.

    If it claims them, delete their keys, or become a replica if our shard has no slots left. If it
    does not, the UPDATE was wrong: take them back.
    """
    myself = cluster.myself
    lost = cluster.unconfirmed_slots & claimant.claimed
    denied = cluster.unconfirmed_slots & claimant.released
    cluster.unconfirmed_slots &= ~claimant.slots
    # With a newer epoch than we had then, our claim could beat that of a legitimate later owner.
    if denied and not myself.is_replica and myself.config_epoch == cluster.unconfirmed_epoch:
        cluster.log("warning", f"Reclaiming slots {slots.describe(denied)} from {claimant.id}")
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
        cluster.lost_slots |= lost  # our primary deletes the keys, or we do after a promotion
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
    # A claimant whose slots all come from our shard has replaced our primary, even if no shard ID
    # says so. Following any other node is replica migration, which the operator can forbid.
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
    cluster.log("warning", f"No slots left in this shard: now a replica of {new_primary.id}")
    roles.become_replica(cluster, new_primary, RoleReason.LOST_LAST_SLOT)


def claim_imported(cluster: Cluster, slot: int, source: KnownNode) -> None:
    """Bump the config epoch, so that our claim to an imported slot beats that of ``source``."""
    source.imported_slots = _just_imported(cluster, source) | 1 << slot
    source.imported_ms = cluster.now_ms
    epochs.bump(cluster)


def _just_imported(cluster: Cluster, source: KnownNode) -> int:
    """Return our slots that came from ``source`` within a node timeout and are not leaving."""
    if source.imported_ms is None or cluster.now_ms > source.imported_ms + cluster.node_timeout_ms:
        return 0
    return source.imported_slots & cluster.myself.slots & ~slots.of(cluster.migrating)


def send_updates(cluster: Cluster, sender: KnownNode, config_epoch: int, claimed: int) -> bool:
    """Send an UPDATE for each newer owner of a slot that ``sender`` claims; return whether any.

    Redis: ``clusterSendUpdate``. Specification: "UPDATE messages, a closer look".
    """
    shard = sender.shard
    # Usually its shard owns all that it claims, and the other owners need not be checked.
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
    epochs.observe_config_epoch(cluster, node, update.config_epoch)
    _apply(cluster, node, update.config_epoch, update.slots)
    if old is not None and node.slots:
        roles.notify_switch(cluster, old, node)
    if not cluster.unconfirmed_slots & node.slots:
        return
    if not myself.shard.claimed and (new_primary := _successor(cluster, node)) is not None:
        # A failover. Following is safe: only a sync from that node itself replaces our data.
        _follow(cluster, new_primary)
    else:
        heartbeats.ping(cluster, node)  # its PONG will carry its own claim


def _resume_claim(cluster: Cluster, replica: messages.Header) -> None:
    """Resume a claim of ours that a replica knows and we do not: we started from an old file.

    Differs from Redis: Redis exits when it cannot write ``nodes.conf``, and so has no such file.
    """
    if replica.config_epoch <= cluster.myself.config_epoch or not replica.slots:
        return
    if any(
        owner.claimed & replica.slots and owner.config_epoch > replica.config_epoch
        for owner in cluster.voters()
    ):
        return  # the claim has been superseded
    cluster.log("warning", f"Restoring config epoch {replica.config_epoch} from a replica")
    # Slots that only the old file lists have moved since. With this epoch we would win them back,
    # and their owner would delete its keys.
    cluster.assign(cluster.myself.slots & ~replica.slots, None)
    for slot in slots.members(replica.slots & slots.of(cluster.importing)):
        del cluster.importing[slot]
    roles.become_primary(cluster, replica.slots, replica.config_epoch, RoleReason.RESUMED_CLAIM)
    roles.drop_lost_keys(cluster)
