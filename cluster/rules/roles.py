"""Role changes: which nodes are primaries, and which primary each replica follows.

A *shard* is a primary with its replicas, and ``node.shard`` is that primary. There are no replicas
of replicas: if a node's primary becomes a replica, the node follows that replica's primary instead.
A node announces a change of its own role to all others at once.
"""

from pyredis.cluster.model.actions import ReplicateFrom, StopReplicating
from pyredis.cluster.model.events import RoleChanged, RoleReason
from pyredis.cluster.model.messages import Header
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import epochs


def become_replica(
    cluster: Cluster, primary: KnownNode, reason: RoleReason = RoleReason.COMMAND
) -> None:
    """Make this node a replica of ``primary``, which replaces its data (``clusterSetMaster``)."""
    cluster.assign(cluster.myself.slots, None)  # A replica owns no slots.
    cluster.importing.clear()
    if (old := cluster.myself.primary) is not None and not old.shares_shard_id(primary):
        cluster.begin_transit(old.slots)  # A promotion before the sync must not keep these keys.
    set_primary_of(cluster, cluster.myself, primary)
    cluster.role_changed(ReplicateFrom(*cluster.data_address(primary)))
    cluster.emit(RoleChanged(primary.id, reason))


def become_primary(cluster: Cluster, slots: int, config_epoch: int, reason: RoleReason) -> None:
    """Make this node a primary that claims ``slots`` with ``config_epoch``."""
    set_primary_of(cluster, cluster.myself, None)
    epochs.set_own_config_epoch(cluster, config_epoch)
    cluster.role_changed(StopReplicating(was_primary=reason is RoleReason.RESUMED_CLAIM))
    cluster.assign(slots, cluster.myself)
    cluster.emit(RoleChanged(None, reason))


def replace_primary(cluster: Cluster, config_epoch: int, reason: RoleReason) -> None:
    """Take over our primary's slots (``clusterFailoverReplaceYourMaster``)."""
    old = cluster.myself.shard
    moved_away = old.released & cluster.trimmed_slots  # See ``migration/replicas.py``.
    become_primary(cluster, old.slots & ~moved_away, config_epoch, reason)
    for extension in cluster.extensions:
        extension.on_promotion(old)
    cluster.drop_transit_keys()


def set_primary_of(cluster: Cluster, node: KnownNode, primary: KnownNode | None) -> None:
    """Record ``node`` as a replica of ``primary``, or as a primary if that is None."""
    is_replica = primary is not None
    if node.is_replica == is_replica and node.primary is primary:
        return
    old = node.former_primary = node.primary
    node.primary = primary
    node.is_replica = is_replica
    # A primary whose last replica has left on purpose needs no new one (``replica_migration.py``).
    if old is not None and not cluster.replicas(old):
        old.had_replicas = False
    node.had_replicas = old is not None and not is_replica  # A promoted replica should get some.
    if primary is not None:
        primary.had_replicas = True
        node.shard_id = primary.shard_id or node.shard_id
    cluster.changed()


def apply_role(cluster: Cluster, node: KnownNode, header: Header) -> bool:
    """Apply the role in a node's message header. Return False if the header is outdated."""
    if not header.is_replica:
        set_primary_of(cluster, node, None)
        return True
    primary = cluster.nodes.get(header.primary_id)
    if primary is None or primary is node:
        _record_replica_of_unknown_primary(cluster, node)
        return True
    # If an owner of slots now follows a node of its own shard, that node has replaced it.
    reports_failover = bool(node.slots) and node.shares_shard_id(primary)
    if reports_failover and header.config_epoch < node.config_epoch:
        return False  # The header is from the time before the sender's own promotion.
    if reports_failover and primary is not cluster.myself:
        _record_promotion(cluster, primary, node.slots, header.config_epoch)
    _record_replica(cluster, node, primary)
    return True


def _record_promotion(cluster: Cluster, node: KnownNode, slots: int, config_epoch: int) -> None:
    """Record that a failover has made another node the primary that owns ``slots``."""
    set_primary_of(cluster, node, None)
    epochs.observe_config_epoch(cluster, node, config_epoch)
    cluster.assign(slots, node)


def _record_replica(cluster: Cluster, node: KnownNode, primary: KnownNode) -> None:
    """Record ``node`` as a replica without slots. If we follow it, follow its primary instead."""
    cluster.assign(node.slots, None)
    set_primary_of(cluster, node, primary)
    if node is cluster.myself.primary and primary is not cluster.myself:
        become_replica(cluster, primary, RoleReason.PRIMARY_DEMOTED)


def _record_replica_of_unknown_primary(cluster: Cluster, node: KnownNode) -> None:
    """Record ``node`` as a replica without slots, whose new primary we do not know yet."""
    cluster.assign(node.slots, None)
    if not node.is_replica:
        node.is_replica = True
        cluster.changed()
