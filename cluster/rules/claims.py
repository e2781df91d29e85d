"""Slot ownership: which of two claims to a slot wins, and what the loser does.

Slots are not assigned centrally. Every primary claims its own in each message header, together with
its *config epoch*. A node accepts a claim to a slot if

1. the slot has no owner, or
2. its owner has a smaller config epoch, or
3. its owner has *released* it: the owner's own header no longer lists it.

Since a config epoch belongs to one primary only (``epochs.py``), all nodes reach the same view, in
whatever order the claims arrive.

A node that claims slots which others own with a larger epoch is out of date: it was away during a
failover, for example. It gets an UPDATE with the claim of the new owner. A shard that loses its
last slot follows the node that took it. A primary that loses only some slots deletes their keys.

Redis: ``clusterUpdateSlotsConfigWith``. Specification: "Hash slots configuration propagation".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.cluster.model import messages, slots
from pyredis.cluster.model.actions import DropKeys
from pyredis.cluster.model.events import ClaimLost, ClaimReason, ClaimWon, RoleReason
from pyredis.cluster.rules import epochs, roles

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


def judge(config_epoch: int, owner_epoch: int | None, is_released: bool) -> ClaimReason:
    """Decide a claim to one slot. It wins unless the result is ``EPOCH_NOT_LARGER``."""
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


def accept(
    cluster: Cluster, claimant: KnownNode, epoch: int, claimed: int, is_first_hand: bool = True
) -> None:
    """Apply a primary's claim with the config epoch ``epoch``: from its header, or an UPDATE."""
    epochs.observe_config_epoch(cluster, claimant, epoch)
    # A released slot keeps its owner until another node claims it, or the cluster would be down.
    if epoch == claimant.config_epoch and claimant.released != claimant.slots & ~claimed:
        claimant.released = claimant.slots & ~claimed
        cluster.changed()
    for extension in cluster.extensions:
        extension.before_claim(claimant, epoch, claimed)
    # A slot that we are importing is left to the operator, who ends that with SETSLOT.
    wanted = claimed & ~claimant.slots & ~slots.of(cluster.importing)
    won = winning_slots(cluster, claimant, epoch, wanted) if wanted else 0
    lost = won & cluster.myself.shard.slots
    for extension in cluster.extensions:
        lost = extension.on_loss(claimant, lost, is_first_hand)
    cluster.assign(won, claimant)
    if lost:
        give_up(cluster, claimant, lost)


def give_up(cluster: Cluster, claimant: KnownNode, lost: int) -> None:
    """Follow the node that took our shard's last slot, or else delete the keys of ``lost``."""
    # A claimant whose slots all come from our shard has replaced our primary. Following any other
    # node is replica migration, which the operator can forbid.
    is_allowed = claimant.slots == lost or cluster.settings.cluster_allow_replica_migration
    if is_allowed and may_follow(cluster, claimant):
        cluster.log("warning", f"No slots left in this shard: now a replica of {claimant.id}")
        roles.become_replica(cluster, claimant, RoleReason.LOST_LAST_SLOT)
    elif not cluster.myself.is_replica:
        # Keys left behind would reappear, outdated, if the slot ever came back.
        cluster.actions.append(DropKeys(lost))


def may_follow(cluster: Cluster, primary: KnownNode) -> bool:
    """Return whether our shard has no slots, so that this node can follow ``primary``."""
    return not cluster.myself.shard.slots and all(h.may_follow(primary) for h in cluster.extensions)


def send_update(cluster: Cluster, sender: KnownNode, config_epoch: int, claimed: int) -> bool:
    """Name a newer owner of a slot that ``sender`` claims, if there is one; return whether so.

    Redis: ``clusterSendUpdate``. Specification: "UPDATE messages, a closer look".
    """
    if claimed == sender.shard.slots:
        return False
    for owner in cluster.voters():
        if owner is not sender and owner.claimed & claimed and owner.config_epoch > config_epoch:
            update = messages.Update(owner.id, owner.config_epoch, owner.claimed)
            cluster.send([sender], messages.UPDATE, update)
            return True
    return False


def on_update(cluster: Cluster, update: messages.Update) -> None:
    """Apply an UPDATE: a primary's claim as a third node knows it."""
    node = cluster.nodes.get(update.node_id)
    if node is not None and node is not cluster.myself and update.config_epoch > node.config_epoch:
        roles.set_primary_of(cluster, node, None)
        accept(cluster, node, update.config_epoch, update.slots, is_first_hand=False)
