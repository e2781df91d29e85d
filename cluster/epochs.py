"""Two numbers that say what is newer.

The *current epoch* is the largest number of an election that a node knows of; hearing of a larger
one is enough to adopt it. The *config epoch* of a primary says how new its claim to its slots is.

Both come from elections: the winner of epoch 7 claims its slots with config epoch 7, and there is
one winner in an epoch (``votes.py``). Some changes are made without a vote, by order of an
operator: then a primary takes the next number by itself. So can two of them at the same time; and
new nodes all begin with 0. Whoever hears of another primary with its own config epoch therefore
takes the next one if its id is the smaller of the two. All are distinct in the end, and which of
the two moves does not matter: they had no slot in common.

A node that is handing slots over (``migration/exporting.py``) has promised the target the newest
claim to them. It keeps its config epoch until the handoff ends: a larger one would renew its own
claim, and the writes that the target has acknowledged would be lost.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.quorum import majority

if TYPE_CHECKING:
    from cluster.nodes import Node
    from cluster.view import Cluster


def adopt(cluster: Cluster, epoch: int) -> None:
    """Know of an election."""
    if epoch > cluster.epoch:
        cluster.epoch = epoch
        cluster.save()


def largest(cluster: Cluster) -> int:
    """The largest epoch that we have heard of."""
    return max(cluster.epoch, *(node.config_epoch for node in cluster.nodes.values()))


def of_majority(cluster: Cluster) -> int:
    """The largest current epoch that a majority of the voters has reported; 0 without voters.

    No election in a smaller epoch can be won any more.
    """
    known = [cluster.epoch if node is cluster.myself else node.epoch for node in cluster.voters()]
    return sorted(known)[-majority(len(known))] if known else 0


def is_frozen(cluster: Cluster) -> bool:
    """Whether this node must keep its config epoch, because a slot handoff is in progress."""
    return bool(cluster.held)


def bump(cluster: Cluster) -> bool:
    """Take the next config epoch without a vote; False if ours is the largest, or is frozen."""
    myself, top = cluster.myself, largest(cluster)
    if myself.config_epoch == top != 0 or is_frozen(cluster):
        return False
    cluster.epoch = myself.config_epoch = top + 1
    cluster.changed(is_urgent=True)
    return True


def resolve_collision(cluster: Cluster, other: Node) -> None:
    """See to it that no other primary has our config epoch."""
    myself = cluster.myself
    if myself.is_replica or other.is_replica or other.config_epoch != myself.config_epoch:
        return
    if myself.id < other.id and not is_frozen(cluster):
        cluster.epoch += 1
        myself.config_epoch = cluster.epoch
        cluster.changed(is_urgent=True)
        cluster.log(
            "warning",
            f"WARNING: configEpoch collision with node {other.id}. "
            f"configEpoch set to {myself.config_epoch}",
        )
