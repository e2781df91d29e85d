"""The command that changes a server's role. Redis: ``sentinelSendSlaveOf``.

It is one transaction: SLAVEOF, then CONFIG REWRITE so that the role survives a restart, then CLIENT
KILL so that clients ask a Sentinel for the primary again.
"""

from pyredis.sentinel.model.events import ReconfigurationReason, ReconfigurationSent
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Node

DISCONNECT = ("CLIENT", "KILL", "TYPE", "normal"), ("CLIENT", "KILL", "TYPE", "pubsub")


def promote(group: Group, now_ms: int, node: Node) -> None:
    """Make a server a primary."""
    _send_slaveof(group, now_ms, node, "NO", "ONE")


def point_at(
    group: Group, now_ms: int, node: Node, primary: Node, reason: ReconfigurationReason
) -> None:
    """Make a server a replica of ``primary``, which replaces its data."""
    if node.link.is_open and group.owns(node):
        _send_slaveof(group, now_ms, node, group.host_of(primary), str(primary.port))
        members = group.as_member(node), group.as_member(primary)
        group.emit(ReconfigurationSent(group.name, *members, group.config_epoch, reason))


def _send_slaveof(group: Group, now_ms: int, node: Node, *words: str) -> None:
    # A server rejects SLAVEOF while it runs a FAILOVER command, which may never end.
    abort = [("FAILOVER", "ABORT")] if node.report.is_failing_over else []
    node.transact(now_ms, *abort, ("SLAVEOF", *words), ("CONFIG", "REWRITE"), *DISCONNECT)
    group.schedule_rules()
