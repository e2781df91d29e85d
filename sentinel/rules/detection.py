"""Failure detection: SDOWN (this Sentinel's own view) and ODOWN (the view of a quorum).

No timeout can tell a dead server from a slow one or from a broken network. So one Sentinel's view
is only *subjective*, and it takes ``quorum`` of them to call a primary *objectively* down. Even
that only allows an election to start. Replicas and Sentinels are never ODOWN.
"""

from pyredis.base.timers import NEVER
from pyredis.sentinel.model import events
from pyredis.sentinel.model.events import SdownReason
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Instance, Node, Peer


def down_at(group: Group, member: Instance) -> tuple[int, SdownReason]:
    """Return from when a member is SDOWN unless its state changes (or ``NEVER``), and why."""
    settings, primary = group.settings, group.primary
    # The silence counts from the oldest PING without a valid reply, or from the loss of the link.
    since_ms = member.link.ping_pending_since_ms
    at_ms = NEVER if since_ms is None else since_ms + settings.down_after_ms
    if member is not primary:
        return at_ms, SdownReason.NO_VALID_REPLY
    limits = [(at_ms, SdownReason.NO_VALID_REPLY), *group.extensions.primary_down_at()]
    # It answers, but accepts no writes. Two INFO periods leave time to learn of a failover.
    if not primary.report.is_primary:
        wait_ms = settings.down_after_ms + 2 * group.shared.periods.info_ms
        limits.append((primary.role_since_ms + wait_ms, SdownReason.REPORTS_REPLICA_ROLE))
    # LOADING is a valid reply to PING, so a long restart needs a limit of its own (off by default).
    if primary.rebooted_ms is not None and primary.is_rebooting:
        end_ms = primary.rebooted_ms + settings.reboot_down_after_ms
        limits.append((end_ms, SdownReason.SLOW_RESTART))
    return min(limits, key=lambda limit: limit[0])


def check_sdown(group: Group, now_ms: int) -> None:
    """Set or clear SDOWN for every member. Redis: ``sentinelCheckSubjectivelyDown``."""
    for member in group.members():
        at_ms, reason = down_at(group, member)
        if now_ms >= at_ms and not member.is_down:
            group.mark_down(now_ms, member, reason)
        elif now_ms < at_ms and member.is_down:
            group.mark_up(now_ms, member)
        if isinstance(member, Node):
            _kill_script(member)


def _kill_script(node: Node) -> None:
    """Send SCRIPT KILL, once, to a server that replies BUSY while it is SDOWN."""
    if node.down_since_ms is None:
        node.is_killing_script = False
    elif node.link.ping_reply_ms >= node.down_since_ms and not node.is_killing_script:
        node.is_killing_script = node.link.ping_error.startswith("BUSY")
        if node.is_killing_script:
            node.link.request("SCRIPT", "KILL")


def confirms_sdown(group: Group, now_ms: int, peer: Peer) -> bool:
    """Return whether a peer has replied in the last five seconds that the primary is SDOWN."""
    return peer.reports_sdown and now_ms - peer.answered_ms < 5 * group.shared.periods.ask_ms


def check_odown(group: Group, now_ms: int) -> None:
    """Set or clear the primary's ODOWN. Redis: ``sentinelCheckObjectivelyDown``."""
    agreeing, quorum = [], group.settings.quorum
    if group.primary.is_down:  # the peers' opinions count only if we share them
        agreeing.append(group.my_id)
        agreeing += [p.run_id for p in group.peers.values() if confirms_sdown(group, now_ms, p)]
    if len(agreeing) >= quorum and group.odown_since_ms is None:
        group.odown_since_ms = now_ms
        group.emit(events.MarkedOdown(group.name, tuple(agreeing), quorum))
    elif len(agreeing) < quorum and group.odown_since_ms is not None:
        group.odown_since_ms = None
        group.emit(events.ClearedOdown(group.name, tuple(agreeing), quorum))
