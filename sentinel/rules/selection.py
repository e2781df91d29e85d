"""Replica selection: which replica the leader promotes. Redis: ``sentinelSelectSlave``.

Replicas that cannot or must not be promoted are excluded, and the rest are sorted by three keys.
Nothing here looks at the data: a replica that has restarted empty is promoted like any other.
"""

from pyredis.sentinel.model.events import Ineligibility
from pyredis.sentinel.model.failover import Mode, Selection
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode


def why_ineligible(group: Group, now_ms: int, replica: MonitoredNode) -> Ineligibility | None:
    """Return why a replica cannot be promoted, or None if it can."""
    periods = group.shared.periods
    if replica.is_down:
        return Ineligibility.DOWN
    if replica.link.is_disconnected:
        return Ineligibility.DISCONNECTED
    if now_ms - replica.link.valid_reply_ms > 5 * periods.ping_ms:
        return Ineligibility.NO_RECENT_PING
    if replica.report.priority == 0:  # With this priority, the operator forbids its promotion.
        return Ineligibility.PRIORITY_ZERO
    # The offset and priority in an old INFO may have changed. The limit is 5 s if the primary is
    # down, and otherwise 30 s, because INFO is then requested less often.
    max_age_ms = 5 * periods.ping_ms if group.primary.is_down else 3 * periods.info_ms
    if replica.info_ms is None or now_ms - replica.info_ms > max_age_ms:
        return Ineligibility.NO_RECENT_INFO
    # A replica that lost its link long before the primary went down lacks too many writes.
    down_since_ms = group.primary.down_since_ms
    primary_down_ms = 0 if down_since_ms is None else now_ms - down_since_ms
    if replica.report.link_down_ms > primary_down_ms + 10 * group.settings.down_after_ms:
        return Ineligibility.LINK_DOWN_TOO_LONG
    return None


def sort_key(replica: MonitoredNode) -> tuple[int | str, ...]:
    """Return a replica's sort key; the smallest wins. Redis: ``compareSlavesForPromotion``."""
    return (
        replica.report.priority,  # first the operator's preference, even if it costs writes
        -replica.report.replica_offset,  # then the most data, which loses the fewest writes
        replica.run_id.lower(),  # a tie-breaker on which all Sentinels agree
    )


def select(group: Group, now_ms: int, mode: Mode) -> Selection:
    """Return the eligible replicas, the best first, and the reasons against the others."""
    selection = Selection(mode, eligible=sorted(group.replicas.values(), key=sort_key))
    for replica in group.replicas.values():
        if reason := why_ineligible(group, now_ms, replica):
            selection.exclude(replica, reason)
    group.extensions.revise(now_ms, selection)
    return selection
