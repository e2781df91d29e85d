"""The command that changes a server's role. Redis: ``sentinelSendSlaveOf``.

It is one transaction: SLAVEOF, then CONFIG REWRITE so that the role survives a restart, then CLIENT
KILL so that clients ask a Sentinel for the primary again.
"""

from pyredis.sentinel.model.events import ReconfigurationReason, ReconfigurationSent
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode

KILL_CLIENTS = [("CLIENT", "KILL", "TYPE", "normal"), ("CLIENT", "KILL", "TYPE", "pubsub")]


def promote(group: Group, now_ms: int, node: MonitoredNode) -> None:
    """Make a server a primary."""
    _send_slaveof(group, now_ms, node, "NO", "ONE")


def point_at(
    group: Group,
    now_ms: int,
    node: MonitoredNode,
    primary: MonitoredNode,
    reason: ReconfigurationReason,
) -> None:
    """Make a server a replica of ``primary``. It loses any writes that ``primary`` lacks."""
    if node.link.commands.is_in_use and group.may_reconfigure(node):
        _send_slaveof(group, now_ms, node, group.host_of(primary), str(primary.port))
        server, followed = group.as_member(node), group.as_member(primary)
        group.emit(ReconfigurationSent(group.name, server, followed, group.config_epoch, reason))


def _send_slaveof(group: Group, now_ms: int, node: MonitoredNode, *arguments: str) -> None:
    commands = [("SLAVEOF", *arguments), ("CONFIG", "REWRITE"), *KILL_CLIENTS]
    # A server rejects SLAVEOF while it runs a FAILOVER command, which may never end.
    if node.report.is_failing_over:
        commands.insert(0, ("FAILOVER", "ABORT"))
    node.transact(now_ms, *commands)
    group.schedule_rules()
