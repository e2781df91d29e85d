"""Monitoring: PING, INFO and hello messages at fixed periods. This goes on even in TILT mode."""

from functools import partial

from pyredis.protocol.client.replies import Reply
from pyredis.sentinel.model import identity
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Instance, MonitoredNode
from pyredis.sentinel.rules import failover, hello, reconfigure


def send_periodic_commands(group: Group, now_ms: int) -> None:
    """Reopen lost links, and send what is due. Redis: ``sentinelSendPeriodicCommands``."""
    for member in group.members():
        member.link.maintain(now_ms, group.settings.down_after_ms)  # This reconnects if needed.
        if not member.link.is_open or member.link.is_overloaded:
            continue
        if isinstance(member, MonitoredNode) and now_ms >= info_due_ms(group, member):
            request_info(group, now_ms, member)
        if now_ms >= ping_due_ms(group, member):
            member.link.ping(now_ms)
        if now_ms >= member.hello_due_ms:
            hello.send(group, now_ms, member)


def is_in_contact(member: Instance) -> bool:
    """Return whether a member has identified itself, is up, and has all its connections.

    Only then can a failover count on it: one that has restarted may yet be taken for down.
    """
    link = member.link
    return bool(member.run_id) and not member.is_down and link.is_open and not link.is_disconnected


def ping_due_ms(group: Group, member: Instance) -> int:
    """Return when to send PING: a second after the last reply, and at most twice a second."""
    period_ms = min(group.shared.periods.ping_ms, group.settings.down_after_ms)
    return max(member.link.ping_reply_ms + period_ms, member.link.ping_sent_ms + period_ms // 2)


def info_due_ms(group: Group, node: MonitoredNode) -> int:
    """Return when to send INFO: every ten seconds, or every second if a failover may need it."""
    has_lost_primary = node.report.link_down_ms > 0 or node.report.has_never_synced
    is_failing_over = group.odown_since_ms is not None or group.failover.is_active
    is_urgent = node is not group.primary and (has_lost_primary or is_failing_over)
    return node.info_due_ms(period_ms=1000 if is_urgent else group.shared.periods.info_ms)


def request_info(group: Group, now_ms: int, node: MonitoredNode) -> None:
    """Send INFO. All that a Sentinel knows of roles, offsets and priorities comes from it."""
    node.info_requested_ms = now_ms
    node.link.request("INFO", on_reply=partial(_on_info, group, node, now_ms))


def _on_info(group: Group, node: MonitoredNode, asked_ms: int, now_ms: int, reply: Reply) -> None:
    """Record a server's INFO, and act on it. Redis: ``sentinelRefreshInstanceInfo``."""
    if not isinstance(reply, bytes):  # The server has replied with an error.
        return
    node.info_asked_ms = asked_ms
    group.record_info(now_ms, node, reply)
    identity.on_info(group, now_ms, node)  # The replicas that a primary lists become members.
    if node in group.replicas.values() and not group.shared.in_tilt:
        failover.on_info(group, now_ms, node)
        reconfigure.fix_server(group, now_ms, node)
    group.schedule_rules()
