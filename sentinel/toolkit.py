"""The steps that several extensions share. The plain rules use none of them."""

from typing import Final

from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.sentinel.model.attachment import Delay
from pyredis.sentinel.model.events import SwitchReason
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode, Peer
from pyredis.sentinel.rules import election, hello, monitoring

INFO_WAIT_MS: Final = 200  # longest wait for a fresh INFO; after that, the previous one is used


# INFO


def refresh(group: Group, now_ms: int, node: MonitoredNode, since_ms: int = 0) -> None:
    """Request INFO, unless that has been done since ``since_ms`` and on this connection."""
    link = node.link
    is_old = node.info_requested_ms < max(since_ms, link.commands.since_ms)
    if is_old and link.is_open and not link.is_overloaded:
        monitoring.request_info(group, now_ms, node)


def poll(
    group: Group, now_ms: int, node: MonitoredNode, since_ms: int, longest_ms: int = 1000
) -> int:
    """Request INFO with backoff from ``since_ms``, when a change began. Return the next time."""
    if not node.link.is_open or node.link.is_overloaded:
        return NEVER
    since_ms = max(since_ms, node.link.commands.since_ms)
    refresh(group, now_ms, node, since_ms)
    if now_ms >= _next_poll_ms(node, since_ms, longest_ms):
        monitoring.request_info(group, now_ms, node)
    return _next_poll_ms(node, since_ms, longest_ms)


def _next_poll_ms(node: MonitoredNode, since_ms: int, longest_ms: int) -> int:
    is_unanswered = node.info_asked_ms < node.info_requested_ms and node.link.commands.pending
    if is_unanswered:
        # On a slow link, the replies to further requests would delay the reply to PING, and
        # a healthy server would become SDOWN.
        return node.info_requested_ms + longest_ms
    return next_retry_ms(since_ms, node.info_requested_ms, longest_ms)


def failure_ms(group: Group) -> int:
    """Return when the primary became SDOWN or, if it is up, when the last attempt began."""
    return group.primary.down_since_ms or group.failover.started_ms


def await_offsets(group: Group, now_ms: int) -> Delay | None:
    """Delay the selection until each responsive replica has sent an INFO since the failure.

    Older offsets do not show which replica has the most data.
    """
    end_ms = group.failover.state_ms + INFO_WAIT_MS
    for node in group.replicas.values():
        if group.is_responsive(now_ms, node) and not node.has_reported(failure_ms(group)):
            return Delay(end_ms, f"waiting for the INFO of {node.name}")
    return None


# Elections


def may_start(group: Group, now_ms: int) -> bool:
    """Return whether the plain rules would start an election now."""
    is_needed = group.odown_since_ms is not None and not group.failover.is_active
    return is_needed and now_ms >= election.next_attempt_ms(group)


def responsive_peers(group: Group, now_ms: int) -> list[Peer]:
    """Return the peers that can be expected to vote."""
    return [peer for peer in group.peers.values() if group.is_responsive(now_ms, peer)]


def rank(group: Group, now_ms: int) -> int:
    """Return this Sentinel's place in an order on which all agree without a message; 0 is first.

    The order is by ID, and rotates with each election, so that a stuck Sentinel does not stay
    first. Redis' Sentinels do not know it, and have no place.
    """
    others = [peer.run_id for peer in responsive_peers(group, now_ms) if peer.link.is_pyredis]
    ranked = sorted([group.my_id, *others])
    return (ranked.index(group.my_id) - max(group.vote.epoch, group.config_epoch)) % len(ranked)


def request_votes(group: Group, now_ms: int) -> None:
    """Ask each peer in this epoch, unless our own vote is a rival's.

    The question is repeated at each ask period, because the vote in an old answer expires.
    """
    epoch = group.shared.current_epoch
    if group.vote.epoch < epoch or group.vote.leader == group.my_id:
        for peer in group.peers.values():
            since_ms = max(peer.link.commands.since_ms, now_ms - group.shared.periods.ask_ms)
            if peer.asked_epoch < epoch or peer.asked_ms < since_ms:
                election.ask(group, now_ms, peer)


# The switch


def switch_now(group: Group, now_ms: int) -> None:
    """Monitor the promoted target as the primary, before the other replicas are reconfigured.

    Until then SENTINEL MASTERS, which some clients read, names the old primary on the leader.
    """
    if group.target is not group.primary:
        reason = SwitchReason.OWN_FAILOVER
        hello.switch_primary(group, now_ms, group.target, group.config_epoch, reason)
