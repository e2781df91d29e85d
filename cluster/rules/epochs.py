"""Epochs: the logical clock that orders elections and slot claims.

The *current epoch* is the largest election number that a node has seen. Like a term in Raft, it
only grows, and a node adopts any larger one that it receives. The *config epoch* of a primary is
the version of its claim to its slots: the larger one wins (``claims.py``).

The winner of the election in epoch 7 claims its slots with config epoch 7, and an epoch has one
winner (``votes.py``). Some operator commands skip the vote, and the primary takes the next number
by itself (``bump``). Two primaries can do so at the same time, and all new nodes start with 0, so
config epochs can collide. ``resolve_collision`` makes them distinct again.

Only this module changes epochs. ``is_urgent`` has ``nodes.conf`` synced to disk before any further
message is sent, so a node never announces a vote or a config epoch that it could forget.

Specification: "Cluster current epoch" and "Configuration epoch".
"""

from collections.abc import Mapping

from pyredis.cluster.model.events import EpochCollisionResolved
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.view import Cluster

# The current epoch


def adopt(cluster: Cluster, epoch: int) -> None:
    """Raise the current epoch to ``epoch`` if that is larger."""
    if epoch > cluster.current_epoch:
        cluster.current_epoch = epoch
        cluster.save_later()


def observe(cluster: Cluster, sender: KnownNode, epoch: int) -> None:
    """Record the current epoch in a message of ``sender``, and adopt it if it is larger."""
    if epoch > sender.current_epoch:
        sender.current_epoch = epoch
        adopt(cluster, epoch)


def largest(cluster: Cluster) -> int:
    """Return the largest current or config epoch known here (``clusterGetMaxEpoch``)."""
    return max(cluster.current_epoch, *(node.config_epoch for node in cluster.nodes.values()))


# Votes


def record_vote(cluster: Cluster, candidate: KnownNode) -> None:
    """Spend this node's one vote of the current epoch on ``candidate``."""
    cluster.last_vote_epoch = cluster.current_epoch
    cluster.voted_for = candidate.id
    cluster.save(is_urgent=True)  # A restarted node must not vote again in this epoch.


def start_election(cluster: Cluster) -> int:
    """Increment the current epoch for an election of this node, and return it.

    The vote request does not wait for the disk: until it arrives, other candidates take the same
    epoch. That is safe because a candidate has no vote. If it forgets the epoch in a crash and asks
    again, each voter still votes only once in it.
    """
    adopt(cluster, cluster.current_epoch + 1)
    return cluster.current_epoch


# Config epochs


def observe_config_epoch(cluster: Cluster, node: KnownNode, epoch: int) -> None:
    """Raise another primary's config epoch. A smaller ``epoch`` comes from a late message."""
    if epoch > node.config_epoch:
        node.config_epoch = epoch
        cluster.changed(is_urgent=True)


def set_own_config_epoch(cluster: Cluster, epoch: int) -> None:
    """Claim our slots with ``epoch`` from now on."""
    adopt(cluster, epoch)  # A later election needs a larger number, to beat this claim.
    cluster.myself.config_epoch = epoch
    cluster.changed(is_urgent=True)


def bump(cluster: Cluster) -> bool:
    """Take the next config epoch without a vote; return False if our epoch is the largest.

    Redis: ``clusterBumpConfigEpochWithoutConsensus``.
    """
    largest_epoch = largest(cluster)
    # The largest config epoch beats every other claim, unless it is every node's initial 0.
    if cluster.myself.config_epoch == largest_epoch and largest_epoch > 0:
        return False
    set_own_config_epoch(cluster, largest_epoch + 1)
    return True


def resolve_collision(cluster: Cluster, other: KnownNode) -> None:
    """Take a new config epoch if the primary ``other`` has the same one and a larger ID.

    Redis: ``clusterHandleConfigEpochCollision``. Specification: "configEpoch conflicts resolution
    algorithm".
    """
    myself = cluster.myself
    if myself.is_replica or other.is_replica or other.config_epoch != myself.config_epoch:
        return
    if cluster.withholds_epoch():  # The other nodes do not know our config epoch yet.
        return
    # Equal epochs cannot decide between two claims. Comparing IDs makes exactly one of the two
    # nodes take a new epoch. Which one does not matter, as long as they have no slot in common.
    if myself.id < other.id:
        set_own_config_epoch(cluster, cluster.current_epoch + 1)
        cluster.must_announce = True
        cluster.emit(EpochCollisionResolved(other.id, other.config_epoch, myself.config_epoch))


# Loading and resetting


def restore(
    cluster: Cluster, current_epoch: int, last_vote_epoch: int, config_epochs: Mapping[str, int]
) -> None:
    """Set all epochs from ``nodes.conf``. ``config_epochs`` is by node ID."""
    for node_id, epoch in config_epochs.items():
        cluster.nodes[node_id].config_epoch = epoch
    cluster.current_epoch = max([current_epoch, *config_epochs.values()])
    cluster.last_vote_epoch = last_vote_epoch


def reset(cluster: Cluster) -> None:
    """Zero our epochs, for CLUSTER RESET HARD. This is safe only together with a new node ID."""
    cluster.myself.config_epoch = cluster.current_epoch = cluster.last_vote_epoch = 0
