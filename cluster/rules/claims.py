"""Slot ownership: which of two claims to a slot wins, and what the loser does.

Slots are not assigned centrally. Every primary claims its own in each message header, together with
its *config epoch*. A node accepts a claim to a slot if

1. the slot has no owner, or
2. its owner has a smaller config epoch, or
3. its owner has *released* it: the owner's own header no longer lists it.

Since a config epoch belongs to one primary only (``epochs.py``), all nodes reach the same view, in
whatever order the claims arrive.

A node that claims slots which others own with a larger epoch is out of date: it was away during a
failover, for example. It gets an UPDATE with the claim of the new owner. If a *shard* (a primary
with its replicas) loses its last slot, its nodes become replicas of the slot's new owner. A primary
that loses only some slots deletes their keys.

Sets of slots are bitmaps (``model/slots.py``): ``a & b`` is an intersection, ``a | b`` a union.

Redis: ``clusterUpdateSlotsConfigWith``. Specification: "Hash slots configuration propagation".
"""

from pyredis.cluster.model import messages, slots
from pyredis.cluster.model.actions import DropKeys
from pyredis.cluster.model.events import ClaimLost, ClaimReason, ClaimWon, RoleReason
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import epochs, roles


def judge(config_epoch: int, owner_epoch: int | None, is_released: bool) -> ClaimReason:
    """Decide a claim to one slot. It wins unless the result is ``EPOCH_NOT_LARGER``."""
    # Rule 1: the first claim to an unassigned slot wins.
    if owner_epoch is None:
        return ClaimReason.UNASSIGNED
    # Rule 2: a larger config epoch comes from a later failover or migration.
    if config_epoch > owner_epoch:
        return ClaimReason.LARGER_EPOCH
    # Rule 3: an equal or smaller config epoch wins only a slot that the owner has released.
    return ClaimReason.RELEASED if is_released else ClaimReason.EPOCH_NOT_LARGER


def winning_slots(cluster: Cluster, claimant: KnownNode, config_epoch: int, wanted: int) -> int:
    """Return those of the ``wanted`` slots that a claim with ``config_epoch`` wins."""

    def decide(part: int, owner: KnownNode | None, *, is_released: bool = False) -> int:
        """Judge the claim to slots with the same owner. Return ``part`` if it wins, else 0."""
        if not part:
            return 0
        owner_id, owner_epoch = (owner.id, owner.config_epoch) if owner else (None, None)
        reason = judge(config_epoch, owner_epoch, is_released)
        has_won = reason is not ClaimReason.EPOCH_NOT_LARGER
        event = ClaimWon if has_won else ClaimLost
        text = slots.describe(part)
        cluster.emit(event(claimant.id, config_epoch, text, reason, owner_id, owner_epoch))
        return part if has_won else 0

    won = decide(slots.without(wanted, cluster.table.owned), owner=None)
    for owner in cluster.voters():
        contested = owner.slots & wanted
        won |= decide(contested & owner.released, owner, is_released=True)
        won |= decide(slots.without(contested, owner.released), owner)
    return won


def accept(
    cluster: Cluster, claimant: KnownNode, epoch: int, claimed: int, *, is_first_hand: bool = True
) -> None:
    """Apply a primary's claim: first-hand from its own header, or else from an UPDATE."""
    epochs.observe_config_epoch(cluster, claimant, epoch)
    # A slot that its owner no longer claims is only marked as released. It keeps that owner until
    # another node claims it, because a slot without an owner would take the cluster down.
    released = slots.without(claimant.slots, claimed)
    if epoch == claimant.config_epoch and released != claimant.released:
        claimant.released = released
        cluster.changed()
    for extension in cluster.extensions:
        extension.before_claim(claimant, epoch, claimed)
    wanted = slots.without(claimed, claimant.slots)
    # A slot that we are importing changes its owner only by the operator's CLUSTER SETSLOT.
    wanted = slots.without(wanted, slots.of(cluster.importing))
    won = winning_slots(cluster, claimant, epoch, wanted)
    lost = won & cluster.myself.shard.slots  # the slots that the claimant takes from our shard
    for extension in cluster.extensions:
        lost = extension.on_loss(claimant, lost, is_first_hand=is_first_hand)
    cluster.assign(won, claimant)
    if won:  # A voter that forgot this claim could vote for an outdated one (``votes.py``, rule 5).
        cluster.save(is_urgent=True)
    if lost:
        give_up(cluster, claimant, lost)


def give_up(cluster: Cluster, claimant: KnownNode, lost: int) -> None:
    """Follow the node that took our shard's last slot, or else delete the keys of ``lost``."""
    # If all of the claimant's slots come from our shard, it has replaced our primary. Otherwise we
    # would move to another shard, which the operator can forbid.
    is_successor = claimant.slots == lost
    is_allowed = is_successor or cluster.settings.cluster_allow_replica_migration
    if is_allowed and may_follow(cluster, claimant):
        cluster.log("warning", f"No slots left in this shard: now a replica of {claimant.id}")
        roles.become_replica(cluster, claimant, RoleReason.LOST_LAST_SLOT)
    elif not cluster.myself.is_replica:
        # If the slot ever came back, clients would see the outdated values of these keys.
        cluster.actions.append(DropKeys(lost))


def take_over(cluster: Cluster, imported: int) -> None:
    """Claim the slots of an atomic migration (``migration/target.py``), and tell all nodes."""
    cluster.assign(imported, cluster.myself)
    epochs.bump(cluster)  # Our claim must beat that of the source.
    for extension in cluster.extensions:
        extension.on_take_over(imported)
    cluster.must_announce = True


def may_follow(cluster: Cluster, primary: KnownNode) -> bool:
    """Return whether our shard has no slots, so that this node can follow ``primary``."""
    has_slots = cluster.myself.shard.slots != 0
    return not has_slots and all(extension.may_follow(primary) for extension in cluster.extensions)


def send_update(cluster: Cluster, sender: KnownNode, config_epoch: int, claimed: int) -> bool:
    """Send an UPDATE if ``sender`` claims a slot that has a newer owner. Return whether it does.

    Redis: ``clusterSendUpdate``. Specification: "UPDATE messages, a closer look".
    """
    if claimed == sender.shard.slots:  # The sender agrees with our view.
        return False
    for owner in cluster.voters():
        if owner is cluster.myself and cluster.withholds_epoch():
            continue
        if owner is not sender and owner.outranks(config_epoch, claimed):
            update = messages.Update(owner.id, owner.config_epoch, owner.claimed)
            cluster.send([sender], messages.UPDATE, update)
            return True
    return False


def on_update(cluster: Cluster, update: messages.Update) -> None:
    """Apply an UPDATE: a primary's claim as a third node knows it."""
    node = cluster.nodes.get(update.node_id)
    if node is not None and node is not cluster.myself and update.config_epoch > node.config_epoch:
        roles.set_primary_of(cluster, node, None)  # A node that owns slots is a primary.
        accept(cluster, node, update.config_epoch, update.slots, is_first_hand=False)
