"""Failure detection: SDOWN (this Sentinel's own view) and ODOWN (the view of a quorum).

No timeout can tell a dead server from a slow one or from a broken network. So a server that
does not answer one Sentinel is only *subjectively down* (SDOWN). A primary is *objectively down*
(ODOWN) when at least ``quorum`` Sentinels see it as SDOWN, and only then can an election start.
Replicas and Sentinels are never ODOWN.

Redis: ``sentinelCheckSubjectivelyDown``, ``sentinelCheckObjectivelyDown``.
"""

from pyredis.base.timers import NEVER
from pyredis.sentinel.model import events
from pyredis.sentinel.model.events import SdownReason
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Instance, MonitoredNode, Peer


def down_at(group: Group, member: Instance) -> tuple[int, SdownReason]:
    """Return the time at which a member becomes SDOWN if nothing changes, and the reason.

    The time is ``NEVER`` for a healthy member.
    """
    settings, primary = group.settings, group.primary
    # The silence counts from the oldest PING without a valid reply, or from a reconnection.
    silent_since_ms = member.link.ping_pending_since_ms
    timeout_at_ms = NEVER if silent_since_ms is None else silent_since_ms + settings.down_after_ms
    if member is not primary:
        return timeout_at_ms, SdownReason.NO_VALID_REPLY
    # A primary can be down for further reasons, and the earliest deadline counts. By default the
    # extensions add none. One of them can add a primary that has restarted without its data.
    deadlines = [(timeout_at_ms, SdownReason.NO_VALID_REPLY), *group.extensions.primary_down_at()]
    # A primary whose INFO says that it is a replica accepts no writes. Another Sentinel may have
    # replaced it, so we wait two more INFO periods to hear of that failover.
    if not primary.report.is_primary:
        wait_ms = settings.down_after_ms + 2 * group.shared.periods.info_ms
        deadlines.append((primary.role_since_ms + wait_ms, SdownReason.REPORTS_REPLICA_ROLE))
    # LOADING is a valid reply to PING, so a long restart needs a limit of its own (off by default).
    if primary.rebooted_ms is not None and primary.is_rebooting:
        end_ms = primary.rebooted_ms + settings.reboot_down_after_ms
        deadlines.append((end_ms, SdownReason.SLOW_RESTART))
    return min(deadlines, key=lambda deadline: deadline[0])


def check_sdown(group: Group, now_ms: int) -> None:
    """Set or clear SDOWN for each server and peer. Redis: ``sentinelCheckSubjectivelyDown``."""
    for member in group.members():
        down_at_ms, reason = down_at(group, member)
        if now_ms >= down_at_ms and not member.is_down:
            group.mark_down(now_ms, member, reason)
        elif now_ms < down_at_ms and member.is_down:
            group.mark_up(now_ms, member)
        if isinstance(member, MonitoredNode):
            _kill_script_if_busy(member)


def _kill_script_if_busy(node: MonitoredNode) -> None:
    """Send SCRIPT KILL, once, to a server that is SDOWN because a Lua script keeps it busy."""
    if node.down_since_ms is None:
        node.is_killing_script = False
        return
    has_replied = node.link.ping_reply_ms >= node.down_since_ms
    if has_replied and node.link.ping_error.startswith("BUSY") and not node.is_killing_script:
        node.is_killing_script = True
        node.link.request("SCRIPT", "KILL")


def has_answered(group: Group, now_ms: int, peer: Peer) -> bool:
    """Return whether a peer has answered within five ask periods (5 s); older answers expire."""
    return now_ms - peer.answered_ms < 5 * group.shared.periods.ask_ms


def confirms_sdown(group: Group, now_ms: int, peer: Peer) -> bool:
    """Return whether a peer has recently reported SDOWN, even if it meant the previous primary."""
    return peer.reports_sdown and has_answered(group, now_ms, peer)


def check_odown(group: Group, now_ms: int) -> None:
    """Set or clear the primary's ODOWN. Redis: ``sentinelCheckObjectivelyDown``."""
    agreeing = []  # the IDs of the Sentinels that see the primary as down
    if group.primary.is_down:  # The peers count only if we see the primary as down too.
        agreeing.append(group.my_id)
        for peer in group.peers.values():
            if confirms_sdown(group, now_ms, peer):
                agreeing.append(peer.run_id)
    quorum = group.settings.quorum
    was_odown = group.odown_since_ms is not None
    if len(agreeing) >= quorum and not was_odown:
        group.odown_since_ms = now_ms
        group.emit(events.MarkedOdown(group.name, tuple(agreeing), quorum))
    elif len(agreeing) < quorum and was_odown:
        group.odown_since_ms = None
        group.emit(events.ClearedOdown(group.name, tuple(agreeing), quorum))
