"""Epochs: the logical clock that orders elections and slot claims.

The *current epoch* is the largest election number that a node has seen. Like a term in Raft, it
only grows, and a node adopts any larger one that it receives. The *config epoch* of a primary is
the version of its claim to its slots: the larger one wins (``claims.py``).

The winner of the election in epoch 7 claims its slots with config epoch 7, and an epoch has one
winner (``votes.py``). Some operator commands skip the vote, and the primary takes the next number
by itself (``bump``). Two primaries can do so at the same time, and all new nodes start with 0, so
config epochs can collide. ``resolve_collision`` makes them distinct again.

A node that is handing slots over (``migration/exporting.py``) has promised the target the newest
claim to them. Its config epoch is *frozen* until the handoff ends: a larger one would renew its own
claim, and the writes that the target has acknowledged would be lost.

Specification: "Cluster current epoch" and "Configuration epoch".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.quorum import majority

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


def adopt(cluster: Cluster, epoch: int) -> None:
    """Raise the current epoch to ``epoch`` if that is larger."""
    if epoch > cluster.current_epoch:
        cluster.current_epoch = epoch
        cluster.save()


def largest(cluster: Cluster) -> int:
    """Return the largest current or config epoch known here (``clusterGetMaxEpoch``)."""
    return max(cluster.current_epoch, *(node.config_epoch for node in cluster.nodes.values()))


def of_majority(cluster: Cluster) -> int:
    """Return the largest current epoch that a majority of the voters has reached; 0 if none.

    No election in a smaller epoch can be won any more.
    """
    known = [
        cluster.current_epoch if node is cluster.myself else node.current_epoch
        for node in cluster.voters()
    ]
    return sorted(known)[-majority(len(known))] if known else 0


def is_frozen(cluster: Cluster) -> bool:
    """Return whether this node must keep its config epoch because of a slot handoff."""
    return bool(cluster.paused_slots)


def bump(cluster: Cluster) -> bool:
    """Take the next config epoch without a vote; return False if ours is the largest or frozen.

    Redis: ``clusterBumpConfigEpochWithoutConsensus``.
    """
    myself, top = cluster.myself, largest(cluster)
    if myself.config_epoch == top != 0 or is_frozen(cluster):
        return False
    cluster.current_epoch = myself.config_epoch = top + 1
    cluster.changed(is_urgent=True)
    return True


def resolve_collision(cluster: Cluster, other: KnownNode) -> None:
    """Take a new config epoch if the primary ``other`` has the same one and a larger ID.

    Redis: ``clusterHandleConfigEpochCollision``. Specification: "configEpoch conflicts resolution
    algorithm".
    """
    myself = cluster.myself
    if myself.is_replica or other.is_replica or other.config_epoch != myself.config_epoch:
        return
    # Equal epochs cannot decide between two claims. Comparing IDs makes exactly one of the two
    # nodes move; which one does not matter as long as they have no slot in common.
    if myself.id < other.id and not is_frozen(cluster):
        cluster.current_epoch += 1
        myself.config_epoch = cluster.current_epoch
        cluster.changed(is_urgent=True)
        cluster.log(
            "warning",
            f"WARNING: configEpoch collision with node {other.id}. "
            f"configEpoch set to {myself.config_epoch}",
        )
