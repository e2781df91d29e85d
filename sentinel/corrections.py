"""Outside a failover: servers that are not what the group's configuration says.

    a replica says that it is a primary              --> follow ours      +convert-to-slave
    a replica follows another than our primary       --> follow ours      +fix-slave-config

It may be us who are wrong: a later election may have decided otherwise, and we will hear of it by a
hello soon. So this has to last: for four hello periods in the first case, for
``failover-timeout`` in the second, during which some other leader may be at work. And our primary
must look sane: up, a primary by its own word, with a fresh INFO.

There is no such doubt about servers that are out of date: a former primary that has not been a
replica since, or a replica that has come back and looks for a former one. What they believe was
true before the election that we know of. Each write that such a primary takes is lost, so it gets
its order at once. Only one Sentinel need do that, and each time clients are disconnected: the first
in the order does it, the others look again a moment later (``election.place``).

This requires that we are in touch with a majority of the Sentinels (``is_current``).

Differs from Redis: it waits in that case too, for about ten seconds.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.pace import NEVER
from pyredis.quorum import majority
from sentinel import orders
from sentinel.election import TURN_MS, place
from sentinel.lineage import is_own_replica

if TYPE_CHECKING:
    from sentinel.group import Group
    from sentinel.instances import Node


def correct(group: Group, now_ms: int) -> int:
    """Put right whoever has been wrong for long enough; returns when the next will have."""
    if group.failover.is_active or not is_sane(group, now_ms):
        return NEVER
    next_ms = NEVER
    for node in group.replicas.values():
        if not node.link.is_open:
            continue
        is_blocked = node.report.is_failing_over and node.link.silent_since_ms is not None
        if is_blocked and node.link.commands.since_ms < group.switched_ms:
            node.link.renew(now_ms)  # an order would wait behind a hello that its FAILOVER blocks
            group.wake()
            continue
        if not is_own_replica(group, node) or _awaits_lookup(group, node):
            continue
        known_ms = max(group.switched_ms, node.corrected_ms, node.link.commands.since_ms)
        if node.is_down or node.info_ms is None or node.info_ms <= known_ms:
            continue  # what it was then is no news
        if node.report.is_primary:
            since_ms, wait_ms = node.role_since_ms, 4 * group.shared.periods.hello_ms
            event = "+convert-to-slave"
        elif node.report.primary[0] and not group.primary.is_at(*node.report.primary):
            since_ms, wait_ms = node.follows_since_ms, group.settings.failover_timeout_ms
            event = "+fix-slave-config"
        else:
            continue
        if is_outdated(group, node) and is_current(group, now_ms):
            wait_ms = TURN_MS * place(group, now_ms)
        at_ms = max(since_ms, node.up_since_ms) + wait_ms
        if node.corrected_ms:
            at_ms = max(at_ms, node.corrected_ms + group.shared.periods.ping_ms)
        if at_ms > now_ms:
            next_ms = min(next_ms, at_ms)
            continue
        orders.follow(now_ms, node, group.host_of(group.primary), group.primary.port)
        node.corrected_ms = now_ms
        group.event("notice", event, node)
        group.wake()
    return next_ms


def _awaits_lookup(group: Group, node: Node) -> bool:
    """Return whether the name that a replica follows may yet turn out to be the primary's."""
    host, names = node.report.primary[0], group.shared.names
    return names.is_pending(host) and not names.addresses(host)


def is_sane(group: Group, now_ms: int) -> bool:
    """Whether the primary is what we take it for."""
    primary = group.primary
    return (
        primary.report.is_primary
        and not primary.is_down
        and primary.info_ms is not None
        and primary.info_ms > group.switched_ms
        and now_ms - primary.info_ms < 2 * group.shared.periods.info_ms
    )


def is_current(group: Group, now_ms: int) -> bool:
    """Return whether we would know of a later election: a majority has just sent its hellos.

    A Sentinel that was cut off may have missed the promotion of the server that it calls outdated.
    """
    since_ms = now_ms - group.shared.periods.hello_ms * 5 // 4
    heard = 1 + sum(peer.heard_ms >= since_ms for peer in group.peers.values())
    return heard >= majority(len(group.peers) + 1)


def is_outdated(group: Group, node: Node) -> bool:
    """Whether what a replica believes was true before the last switch, and no leader is at work."""
    if node.report.is_primary:
        return node.is_deposed
    followed = group.find(*node.report.primary)
    return followed is not None and followed.was_primary and node.up_since_ms > group.switched_ms
