"""Replica selection: which replica the leader promotes. Redis: ``sentinelSelectSlave``.

Replicas that cannot or must not be promoted are excluded, and the rest are sorted by three keys.
Nothing here looks at the data: a replica that has restarted empty is promoted like any other.
"""

from pyredis.sentinel.model.events import Ineligibility
from pyredis.sentinel.model.failover import Mode, Selection
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Node


def why_ineligible(group: Group, now_ms: int, replica: Node) -> Ineligibility | None:
    """Return why a replica cannot be promoted, or None if it can."""
    periods, down_since_ms = group.shared.periods, group.primary.down_since_ms
    if replica.is_down:
        return Ineligibility.DOWN
    if not replica.link.is_open:
        return Ineligibility.DISCONNECTED
    if now_ms - replica.link.valid_reply_ms > 5 * periods.ping_ms:
        return Ineligibility.NO_RECENT_PING
    if replica.report.priority == 0:  # the operator's way to say never
        return Ineligibility.PRIORITY_ZERO
    # Its offset and priority may have changed. While the primary is up, INFO is requested rarely.
    valid_ms = 3 * periods.info_ms if down_since_ms is None else 5 * periods.ping_ms
    if replica.info_ms is None or now_ms - replica.info_ms > valid_ms:
        return Ineligibility.NO_RECENT_INFO
    # It lost the primary long before we did, so its data is old.
    down_ms = 0 if down_since_ms is None else now_ms - down_since_ms
    if replica.report.link_down_ms > down_ms + 10 * group.settings.down_after_ms:
        return Ineligibility.LINK_DOWN_TOO_LONG
    return None


def sort_key(replica: Node) -> tuple[int | str, ...]:
    """Return a replica's sort key; the smallest wins. Redis: ``compareSlavesForPromotion``."""
    return (
        replica.report.priority,  # the operator's choice, even if it costs writes
        -replica.report.replica_offset,  # the most data, so that the fewest writes are lost
        replica.run_id.lower(),  # so that every Sentinel would select the same replica
    )


def select(group: Group, now_ms: int, mode: Mode) -> Selection:
    """Return the eligible replicas, the best first, and the reasons against the others."""
    selection = Selection(mode, sorted(group.replicas.values(), key=sort_key))
    for replica in group.replicas.values():
        if reason := why_ineligible(group, now_ms, replica):
            selection.exclude(replica, reason)
    group.extensions.revise(now_ms, selection)
    return selection
