"""Who has which slots.

Nobody assigns slots centrally. Every primary claims its own in each message, together with its
*config epoch*, and whoever hears two claims for one slot believes the larger epoch. Since an epoch
belongs to one primary only (``epochs.py``), all come to the same view, in whatever order they hear.

A claim for a slot is accepted if nobody has the slot, or its owner claims it no longer, or has a
smaller config epoch. If we are just importing the slot, we go on with the new owner:
``open_slots.py``.

Whoever claims slots that others have with a larger epoch is out of date: it was away during a
failover, for example. It gets an UPDATE with the claim of the new owner. So does a replica that
does not know the last claim of its primary: it could not win an election.

Whoever loses its last slot becomes a replica: of the new primary of its shard after a failover,
else of the one that took the slot. Of a primary that loses some slots only, the keys in these are
deleted, as others have the right ones.

Departure from Redis. The old owner of a slot that we have just imported may still claim it, in a
message that is on its way, and with an epoch that it has taken for another reason. To believe that
would delete the only copy of the keys. So for one node timeout we answer with a larger epoch.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from cluster import epochs, messages, open_slots, roles, slots
from cluster.actions import DropKeys

if TYPE_CHECKING:
    from cluster.nodes import Node
    from cluster.view import Cluster


def hear(cluster: Cluster, sender: Node, profile: messages.Profile) -> bool:
    """Compare what a node says of itself with what we believe; returns whether we agree now."""
    if profile.primary_id:
        claim = messages.Update(profile.primary_id, profile.config_epoch, profile.slots)
        learn(cluster, claim)
    old = sender.primary
    if not roles.hear(cluster, sender, profile):
        return False
    if sender is cluster.myself.primary:
        cluster.lost &= profile.slots
    if not sender.is_replica:
        if profile.config_epoch > sender.config_epoch:
            sender.config_epoch = profile.config_epoch
            cluster.changed()
        accept(cluster, sender, profile.config_epoch, profile.slots)
        if old is not None and sender.slots:
            roles.tell_switch(cluster, old, sender)
        epochs.resolve_collision(cluster, sender)
    return not correct(cluster, sender, profile.config_epoch, profile.slots)


def accept(cluster: Cluster, claimant: Node, config_epoch: int, claimed: int) -> None:
    """Hear the claim of a primary, and believe what is new and true of it."""
    myself, shard = cluster.myself, cluster.myself.shard
    if claimant is myself:
        return
    if config_epoch >= claimant.config_epoch:
        claimant.released = claimant.slots & ~claimed
    wanted = claimed & ~claimant.slots
    if not wanted:
        return
    if wanted & _just_given(cluster, claimant) and config_epoch > myself.config_epoch:
        if epochs.is_frozen(cluster):  # the claim is answered when the handoff has ended
            wanted &= ~_just_given(cluster, claimant)
        epochs.bump(cluster)
    granted = wanted & ~cluster.table.owned
    for owner in cluster.voters():
        contested = owner.slots & wanted
        if contested:
            if owner.config_epoch >= config_epoch:
                contested &= owner.released
            granted |= contested
            if contested == owner.slots:
                open_slots.replace(cluster, owner, claimant)
    lost = shard.slots & granted
    left = myself.slots & granted
    cluster.assign(granted, claimant)
    if lost and not shard.slots and _may_join(cluster, claimant, lost):
        heir = _heir(cluster, claimant)
        cluster.log("warning", f"All our slots belong to {heir.id} now: we become its replica")
        roles.follow(cluster, heir)
    elif left:
        cluster.actions.append(DropKeys(left))
    elif myself.is_replica:
        cluster.lost |= lost


def claim_imported(cluster: Cluster, slot: int, source: Node) -> None:
    """A slot has come to us with its keys: have a claim that is newer than that of its source."""
    source.given = _just_given(cluster, source) | 1 << slot
    source.given_ms = cluster.now_ms
    epochs.bump(cluster)


def _just_given(cluster: Cluster, source: Node) -> int:
    """Our slots that have just come from a node, and are not on their way again."""
    if cluster.now_ms > source.given_ms + cluster.node_timeout_ms:
        return 0
    leaving = slots.of(cluster.migrating) | cluster.server.slots_in_migration()
    return source.given & cluster.myself.slots & ~leaving


def _heir(cluster: Cluster, claimant: Node) -> Node:
    """The primary of our shard if it has one, else the claimant of its last slot."""
    nodes = (claimant, *cluster.voters())
    return next((node for node in nodes if node.shard_id == cluster.myself.shard_id), claimant)


def _may_join(cluster: Cluster, claimant: Node, lost: int) -> bool:
    """Without replica migration a node stays with its shard: whoever has just its slots."""
    return cluster.settings.cluster_allow_replica_migration or claimant.slots == lost


def correct(cluster: Cluster, sender: Node, config_epoch: int, claimed: int) -> bool:
    """Inform a node that is out of date who has its slots; returns whether it does."""
    shard = sender.shard
    owners = [shard] if claimed & ~shard.slots == 0 else cluster.voters()
    newer = [
        owner
        for owner in owners
        if owner is not sender and owner.config_epoch > config_epoch and owner.slots & claimed
    ]
    for owner in newer:
        body = messages.Update(owner.id, owner.config_epoch, owner.slots)
        cluster.tell([sender], messages.UPDATE, body)
    return bool(newer)


def learn(cluster: Cluster, update: messages.Update) -> None:
    """Hear of a claim from somebody else: by an UPDATE, or from a replica of the claimant."""
    node = cluster.nodes.get(update.node_id)
    if node is None or node.config_epoch >= update.config_epoch:
        return
    if node is cluster.myself:
        _remember(cluster, update)
        return
    old = node.primary
    roles.set_primary_of(cluster, node, None)
    node.config_epoch = update.config_epoch
    cluster.changed()
    accept(cluster, node, update.config_epoch, update.slots)
    if old is not None and node.slots:
        roles.tell_switch(cluster, old, node)


def _remember(cluster: Cluster, update: messages.Update) -> None:
    """Our replicas know a newer claim of ours than we do: the file that we started with is old."""
    if any(
        owner.slots & update.slots and owner.config_epoch > update.config_epoch
        for owner in cluster.voters()
    ):
        return  # it was true once
    cluster.log("warning", f"Others know our claim of epoch {update.config_epoch}: we keep it")
    roles.lead(cluster, update.slots, update.config_epoch)
