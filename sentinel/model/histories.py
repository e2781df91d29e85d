"""What INFO shows about the origin of a server's data. Redis' Sentinel reads none of this.

Offsets are comparable only within one replication history. So the group remembers the replication
IDs that its primaries have reported. They are not saved: after a restart of Sentinel, a server's
role, link and keyspace decide alone.
"""

from typing import Final

from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode

REPLIDS_MAX: Final = 16


def record(group: Group, node: MonitoredNode) -> None:
    """Note the replication IDs in the INFO that a server has just sent."""
    report = node.report
    if node is group.primary and report.is_primary and not report.guard_state:
        known = [replid for replid in group.replids if replid not in report.replids]
        group.replids = [*known, *report.replids][-REPLIDS_MAX:]
    node.has_shared_history = node.has_shared_history or shares_history(group, node)


def shares_history(group: Group, node: MonitoredNode) -> bool:
    """Return whether a server has a replication ID of one of the group's primaries."""
    return any(replid in group.replids for replid in node.report.replids)


def has_latest_history(group: Group, node: MonitoredNode) -> bool:
    """Return whether a server shares a replication ID with the primary's last INFO."""
    report = group.primary.report
    return report.is_primary and any(replid in report.replids for replid in node.report.replids)


def follows_external(group: Group, node: MonitoredNode) -> bool:
    """Return whether a server replicates from an address outside the group."""
    host, port = node.report.primary
    return bool(host) and not group.primary.is_at(host, port) and group.find(host, port) is None
