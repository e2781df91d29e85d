"""The freshness of each server's data, by its last INFO. ``best-copy`` ranks servers by this.

The first line that applies to a server gives its ``Freshness``:

    It has taken over                                        CURRENT
    It has no keys, and has not synced with a primary        EMPTY
    It has one of the group's replication IDs                CURRENT
    It has keys, but has not synced with a primary           OLD_DATA
    It follows an external server with another history       FOREIGN
    Another replica has one of the group's replication IDs   OLD_DATA
    Otherwise                                                CURRENT

A replica's CURRENT counts as OLD_DATA if a later history has superseded it. A restart from a
journal or an AOF loses the ID, so OLD_DATA counts as CURRENT if its position is ahead.
"""

from typing import Final

from pyredis.replication.copies import Copy, Freshness
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.histories import follows_external, has_latest_history, shares_history
from pyredis.sentinel.model.instances import MonitoredNode

INFO_RESOLUTION_MS: Final = 1000  # INFO gives durations in whole seconds
INITIAL_OFFSET: Final = 1  # a replica that has received nothing reports at most this


def copy_of(group: Group, node: MonitoredNode) -> Copy:
    """Describe a server's data for the rule of the best copy."""
    if has_taken_over(group, node):
        return Copy(node.name, Freshness.CURRENT, node.report.offset)
    freshness = freshness_of(group, node)
    if freshness is Freshness.CURRENT and _is_superseded(group, node):
        freshness = Freshness.OLD_DATA
    elif freshness is Freshness.OLD_DATA and _is_ahead_of_linked(group, node):
        freshness = Freshness.CURRENT
    return Copy(
        node.name,
        freshness,
        useful_offset(group, node),
        was_in_sync=_was_in_sync(group, node),
        has_restarted=_has_restarted(group, node),
    )


def has_data(group: Group, node: MonitoredNode) -> bool:
    """Return whether a server holds data of this group, however old."""
    return freshness_of(group, node) < Freshness.EMPTY


def freshness_of(group: Group, node: MonitoredNode) -> Freshness:
    """Classify a server by the replication IDs, the link and the keys in its last INFO."""
    # The snapshot of a first full sync has the group's replication ID, and often no keys.
    if _is_unconnected(node) and node.report.is_empty:
        return Freshness.EMPTY
    if shares_history(group, node):
        return Freshness.CURRENT
    # The keys may come from an AOF, for example, which has no replication ID.
    if _is_unconnected(node):
        return Freshness.OLD_DATA
    if follows_external(group, node) and _differs_from_group(group, node):
        return Freshness.FOREIGN
    # It has followed a member under an ID that we have not seen: we have just started, or the
    # primary has. That counts unless another replica has better proof.
    has_better = any(shares_history(group, replica) for replica in _linked_replicas(group))
    return Freshness.OLD_DATA if has_better else Freshness.CURRENT


def _is_unconnected(node: MonitoredNode) -> bool:
    """Return whether a server follows no primary, or has yet to sync with one."""
    return node.report.is_primary or node.report.has_never_synced


def _linked_replicas(group: Group) -> list[MonitoredNode]:
    """Return the replicas that are up, and have been connected to a primary."""
    return [n for n in group.replicas.values() if not n.is_down and not _is_unconnected(n)]


def _is_ahead_of_linked(group: Group, node: MonitoredNode) -> bool:
    """Return whether a server has all writes of each connected replica, and more."""
    own, others = node.report.data, [replica.report.data for replica in _linked_replicas(group)]
    return bool(others) and all(own and other and own.is_ahead_of(other) for other in others)


def _differs_from_group(group: Group, node: MonitoredNode) -> bool:
    """Return whether we know the group's history, and this server has another.

    The address that it follows proves nothing: that may lead to the primary, through NAT.
    """
    siblings = [n for n in _linked_replicas(group) if group.primary.is_at(*n.report.primary)]
    known = {*group.replids, *(replid for sibling in siblings for replid in sibling.report.replids)}
    return bool(known) and known.isdisjoint(node.report.replids)


def _is_superseded(group: Group, node: MonitoredNode) -> bool:
    """Return whether another replica has the primary's last history, and this one does not.

    A primary that restarts from an AOF starts a new history at offset 0, so a replica that missed
    the restart has the largest offset and the oldest data. A primary that restarts empty starts a
    new history too, and then that replica has the only copy. The number of keys tells the two cases
    apart: a later history counts only if it has at least half as many keys as this replica.
    """
    keys_needed = max(1, node.report.key_count / 2)
    return not has_latest_history(group, node) and any(
        has_latest_history(group, replica) and replica.report.key_count >= keys_needed
        for replica in _linked_replicas(group)
    )


def _was_in_sync(group: Group, node: MonitoredNode) -> bool:
    """Return whether a replica received the primary's writes until the primary fell silent."""
    if _is_unconnected(node) or node.report.has_diverged:
        return False
    return group.primary.is_at(*node.report.primary) and not _was_cut_off(group, node)


def _was_cut_off(group: Group, node: MonitoredNode) -> bool:
    """Return whether a replica certainly lost its link while the primary still answered us."""
    if node.report.is_synced:
        return False
    link = group.primary.link
    silent_since_ms = link.ping_pending_since_ms
    if silent_since_ms is None:
        silent_since_ms = link.pong_ms
    lost_at_ms = _reported_at_ms(node) - node.report.link_down_ms
    return lost_at_ms + INFO_RESOLUTION_MS < silent_since_ms


def _has_restarted(group: Group, node: MonitoredNode) -> bool:
    """Return whether a server is unconnected, and only a restart explains that."""
    if node.promoted_ms is not None:
        return False  # The server was detached while it ran.
    if node.was_primary and started_at_ms(node) + INFO_RESOLUTION_MS < group.switched_ms:
        return False  # The server has been running since it was the primary.
    return _is_unconnected(node)


def started_at_ms(node: MonitoredNode) -> int:
    """Return when a server started. The result is up to ``INFO_RESOLUTION_MS`` too late."""
    return _reported_at_ms(node) - node.report.uptime_ms


def _reported_at_ms(node: MonitoredNode) -> int:
    """Return the time of a server's report. An undated report counts as older than any event."""
    return 0 if node.reported_ms is None else node.reported_ms


def useful_offset(group: Group, node: MonitoredNode) -> int:
    """Return a server's offset, without writes that the primary never received."""
    report = node.report
    replid, fork = group.primary.report.replica_position
    # The writes that the server has accepted by itself do not belong to the group.
    if report.is_primary:
        _, offset_as_replica = report.replica_position
        return 0 if node.was_primary else max(0, offset_as_replica)
    is_before_fork = group.primary.report.is_primary and report.replids[:1] == (replid,)
    return min(report.offset, fork) if is_before_fork else report.offset


def has_taken_over(group: Group, node: MonitoredNode) -> bool:
    """Return whether a replica was promoted by an operator, or by a leader that has died since."""
    if not node.report.is_primary or node is group.primary:
        return False
    if _was_promoted_during_failure(group, node):
        return shares_history(group, node) or not group.replids
    return _was_ahead_of_all(group, node)  # We may have missed its promotion.


def _was_promoted_during_failure(group: Group, node: MonitoredNode) -> bool:
    """Return whether we saw a replica with data become a primary after ours went down."""
    # A server that restarts in the primary role was not promoted, and may have lost its data. One
    # that was detached before the failure lacks writes, however late we have noticed that.
    down_since_ms = group.primary.down_since_ms
    if node.promoted_ms is None or down_since_ms is None:
        return False
    return node.promoted_ms >= down_since_ms and node.report.replica_offset > INITIAL_OFFSET


def _was_ahead_of_all(group: Group, node: MonitoredNode) -> bool:
    """Return whether a server left the replicas' history at an offset that none has reached."""
    replid, offset = node.report.replica_position
    others = [replica.report.replica_position for replica in _linked_replicas(group)]
    return bool(others) and all(other == replid and end < offset for other, end in others)
