"""Reconfiguration of servers that contradict the group's configuration, outside a failover.

    a replica reports the primary role    --> SLAVEOF our primary    +convert-to-slave
    a replica follows a different server  --> SLAVEOF our primary    +fix-slave-config

Our own configuration may be the stale one: a later election may have changed it, and its hello
message may be on the way. So the mismatch must persist: for four hello periods in the first case,
and for ``failover-timeout`` in the second, because another leader may still be reconfiguring
replicas. Our primary must also look healthy (``primary_looks_sane``). Redis applies these rules in
``sentinelRefreshInstanceInfo``; see "Sentinel reconfiguration of instances outside the failover
procedure" in the Sentinel documentation.

Differs from Redis: there is no wait for a server whose state predates the last failover
(``is_outdated``), provided that we are in contact with a majority of the Sentinels
(``is_in_majority``). That is a former primary that has not been a replica since, or a returning
replica that still follows a former primary. Every write that such a primary accepts is lost, and
Redis lets that go on for about ten seconds. Each SLAVEOF disconnects clients, so only the
first-ranked Sentinel (``election.rank``) acts at once; the others check again shortly after.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER
from pyredis.sentinel.model.events import ReconfigurationReason
from pyredis.sentinel.rules import node_commands
from pyredis.sentinel.rules.election import RANK_DELAY_MS, rank
from pyredis.sentinel.rules.replication_history import is_own_replica

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import Node


def fix_servers(group: Group, now_ms: int) -> int:
    """Send SLAVEOF to each server that has been misconfigured for long enough.

    Return the next deadline.
    """
    # Never point servers at a primary that is being replaced, or that may have been.
    if group.failover.is_active or not primary_looks_sane(group, now_ms):
        return NEVER
    next_ms = NEVER
    for node in group.replicas.values():
        if not node.link.is_open:
            continue
        is_blocked = node.report.is_failing_over and node.link.ping_pending_since_ms is not None
        if is_blocked and node.link.commands.since_ms < group.switched_ms:
            # Its FAILOVER command blocks a PUBLISH of ours, and SLAVEOF would wait behind that.
            node.link.reconnect(now_ms)
            group.schedule_rules()
            continue
        if not is_own_replica(group, node) or _awaits_lookup(group, node):
            continue
        known_ms = max(group.switched_ms, node.reconfigured_ms, node.link.commands.since_ms)
        if node.is_down or node.info_ms is None or node.info_ms <= known_ms:
            continue  # its last INFO may be out of date
        if node.report.is_primary:
            since_ms, wait_ms = node.role_since_ms, 4 * group.shared.periods.hello_ms
            reason = ReconfigurationReason.WRONG_ROLE
        elif node.report.primary[0] and not group.primary.is_at(*node.report.primary):
            since_ms, wait_ms = node.follows_since_ms, group.settings.failover_timeout_ms
            reason = ReconfigurationReason.WRONG_PRIMARY
        else:
            continue  # it is configured correctly
        # Differs from Redis: we know the failover that explains the mismatch, so we need not wait.
        if is_outdated(group, node) and is_in_majority(group, now_ms):
            wait_ms = RANK_DELAY_MS * rank(group, now_ms)
        at_ms = max(since_ms, node.up_since_ms) + wait_ms
        if node.reconfigured_ms:  # each SLAVEOF disconnects clients, so repeat it slowly
            at_ms = max(at_ms, node.reconfigured_ms + group.shared.periods.ping_ms)
        if at_ms > now_ms:
            next_ms = min(next_ms, at_ms)
            continue
        node_commands.point_at_primary(group, now_ms, node, reason)
        node.reconfigured_ms = now_ms
    return next_ms


def _awaits_lookup(group: Group, node: Node) -> bool:
    """Return whether the name that a replica follows may yet turn out to be the primary's."""
    host, names = node.report.primary[0], group.shared.names
    return names.is_pending(host) and not names.addresses(host)


def primary_looks_sane(group: Group, now_ms: int) -> bool:
    """Return whether the primary is up and has recently reported the primary role.

    Redis: ``sentinelMasterLooksSane``.
    """
    primary = group.primary
    return (
        primary.report.is_primary
        and not primary.is_down
        and primary.info_ms is not None
        and primary.info_ms > group.switched_ms
        and now_ms - primary.info_ms < 2 * group.shared.periods.info_ms
    )


def is_in_majority(group: Group, now_ms: int) -> bool:
    """Return whether a majority of the Sentinels, counting this one, has recently sent a hello.

    If so, we would know of a later election. A Sentinel that was cut off may have missed the
    promotion of the very server that it considers outdated.
    """
    since_ms = now_ms - group.shared.periods.hello_ms * 5 // 4  # one period, and some slack
    in_contact = 1 + sum(peer.last_hello_ms >= since_ms for peer in group.peers.values())
    return in_contact >= majority(len(group.peers) + 1)


def is_outdated(group: Group, node: Node) -> bool:
    """Return whether a server's role, or the primary that it follows, predates the last failover.

    A replica qualifies only if it has come back since the switch. The others are left to the
    leader.
    """
    if node.report.is_primary:
        return node.awaits_demotion
    followed = group.find(*node.report.primary)
    return followed is not None and followed.was_primary and node.up_since_ms > group.switched_ms
