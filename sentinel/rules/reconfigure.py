"""Corrections outside a failover: a server whose INFO contradicts our configuration gets SLAVEOF.

The server may be right and our configuration outdated, with a hello message on its way to us. So a
mismatch must last for a while, and is checked only when an INFO arrives, every ten seconds. An old
primary that returns thus accepts writes for about ten seconds, and loses them all as a replica.
"""

from pyredis.sentinel.model.events import ReconfigurationReason
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.rules import node_commands


def fix_server(group: Group, now_ms: int, node: MonitoredNode) -> None:
    """Correct a server that should be a replica of our primary, if its INFO says otherwise."""
    if node is group.failover.target:  # We are promoting this node ourselves.
        return
    if node.report.is_primary:
        # If it has just been promoted, a hello message will tell us within four periods.
        reason = ReconfigurationReason.WRONG_ROLE
        since_ms, wait_ms = node.role_since_ms, 4 * group.shared.periods.hello_ms
    elif group.follows_another(node):
        # Another Sentinel may be reconfiguring the replicas, which can take a failover timeout.
        reason = ReconfigurationReason.WRONG_PRIMARY
        since_ms, wait_ms = node.follows_since_ms, group.settings.failover_timeout_ms
    else:
        return
    # The wait begins again when the server is marked as down: it may have been promoted meanwhile.
    has_lasted = now_ms - max(since_ms, node.last_down_ms) > wait_ms
    if has_lasted and primary_looks_sane(group, now_ms):
        node_commands.point_at(group, now_ms, node, group.primary, reason)


def primary_looks_sane(group: Group, now_ms: int) -> bool:
    """Return whether the primary is up and has recently reported its role.

    If not, it may have been replaced. Redis: ``sentinelMasterLooksSane``.
    """
    primary = group.primary
    recent_ms = now_ms - 2 * group.shared.periods.info_ms
    has_reported = primary.info_ms is not None and primary.info_ms > recent_ms
    return has_reported and primary.report.is_primary and not primary.is_down
