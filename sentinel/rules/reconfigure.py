"""Corrections outside a failover: a server whose INFO contradicts our configuration gets SLAVEOF.

Our configuration may be the stale one, with a hello message on its way. So the mismatch must have
lasted, and is acted on only when an INFO arrives, every ten seconds. An old primary that returns
thus accepts writes for about ten seconds, and loses them all when it becomes a replica.
"""

from pyredis.sentinel.model.events import ReconfigurationReason
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Node
from pyredis.sentinel.rules import node_commands


def fix_server(group: Group, now_ms: int, node: Node) -> None:
    """Correct a replica by the INFO that it has just sent. ``sentinelRefreshInstanceInfo``."""
    if node.report.is_primary:  # +convert-to-slave, after four hello periods
        since_ms, wait_ms = node.role_since_ms, 4 * group.shared.periods.hello_ms
        reason = ReconfigurationReason.WRONG_ROLE
    elif group.follows_another(node):  # +fix-slave-config; a leader may still be at work
        since_ms, wait_ms = node.follows_since_ms, group.settings.failover_timeout_ms
        reason = ReconfigurationReason.WRONG_PRIMARY
    else:
        return
    has_lasted = now_ms - max(since_ms, node.last_down_ms) > wait_ms
    if has_lasted and not group.failover.is_active and primary_looks_sane(group, now_ms):
        node_commands.point_at(group, now_ms, node, group.primary, reason)


def primary_looks_sane(group: Group, now_ms: int) -> bool:
    """Return whether the primary is up and has recently reported its role.

    No server is pointed at a primary that may have been replaced. ``sentinelMasterLooksSane``.
    """
    primary, recent_ms = group.primary, now_ms - 2 * group.shared.periods.info_ms
    has_reported = primary.info_ms is not None and primary.info_ms > recent_ms
    return has_reported and primary.report.is_primary and not primary.is_down
