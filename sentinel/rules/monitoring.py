"""Periodic monitoring: keep the links open, and send PING, INFO and hello messages.

These rules always run, even in TILT mode (Redis: ``sentinelSendPeriodicCommands``).

- PING goes to all members in one round, every second and at least twice per
  ``down-after-milliseconds``. So if a server dies just after a reply, its silence starts to count
  at most half of that time later.
- INFO goes to each data node every ten seconds. While a change is expected, such as a new role or
  a primary's first replicas, it is sent at once and then with backoff (``pyredis/base/timers.py``).
- A hello message goes to each member as soon as it is connected, and then every two seconds.

Requests that are due close to a round of PINGs are sent with it, so both ends wake up only once.

Differs from Redis: the extra requests between two regular INFOs are ``INFO replication``, which is
much cheaper for the server. A restart is still noticed: it breaks the connection, and the first
INFO on a new connection is a full one, with the run ID.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.protocol.client.replies import Reply
from pyredis.sentinel.model.info import Report, read
from pyredis.sentinel.model.instances import DUE_NOW, Instance, Node, Peer, Reconf
from pyredis.sentinel.model.links import HELLO_CHANNEL
from pyredis.sentinel.rules import hello, identity, replication_history

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group


def update_identities(group: Group, now_ms: int) -> int:
    """Apply what lookups and ID checks have shown about the members (``identity.py``)."""
    if group.names_version != group.shared.names.version:
        group.names_version = group.shared.names.version
        identity.merge(group)
        identity.discover(group, now_ms)
        deferred, group.deferred = group.deferred, {}
        for message in deferred.values():
            hello.receive(group, now_ms, message)
    identity.drop_self(group)
    return identity.run_probes(group, now_ms) if group.probes else NEVER


def maintain_links(group: Group, now_ms: int) -> int:
    """Reconnect the links, and send a round of PINGs if one is due. Return the next deadline."""
    down_after_ms = group.settings.down_after_ms
    at_ms = min([member.link.maintain(now_ms, down_after_ms) for member in group.members()])
    if group.next_ping_ms <= now_ms:
        period_ms = _round_ms(group)
        group.next_ping_ms = now_ms + period_ms
        for member in group.members():
            if now_ms - member.link.ping_sent_ms > period_ms // 2:  # else another group has done it
                member.link.ping(now_ms)
    return min(at_ms, group.next_ping_ms)


def _round_ms(group: Group) -> int:
    """Return the interval between two rounds of PINGs."""
    return max(1, min(group.shared.periods.ping_ms, group.settings.down_after_ms // 2))


def send_info_and_hello(group: Group, now_ms: int) -> int:
    """Send the INFO requests and hello messages that are due. Return the next deadline."""
    periods, round_ms = group.shared.periods, _round_ms(group)
    # If a round of PINGs has just been sent, add the requests that are due within half a round.
    has_pinged = group.next_ping_ms == now_ms + round_ms
    soon_ms = now_ms + round_ms // 2 if has_pinged else now_ms
    at_ms = NEVER
    for node in group.nodes():
        if node.link.is_open:
            is_quiet = node is group.primary and not group.failover.is_active
            longest_ms = periods.info_ms if is_quiet else periods.ping_ms
            due_ms = _info_due_ms(node, periods.info_ms, longest_ms)
            if due_ms <= (soon_ms if node.change_since_ms is None else now_ms):
                if not node.link.is_overloaded:
                    _request_info(group, now_ms, node)
                node.info_requested_ms = now_ms
                due_ms = _info_due_ms(node, periods.info_ms, longest_ms)
            if due_ms < at_ms:
                at_ms = due_ms
    for member in group.members():
        if isinstance(member, Node) and (
            _would_block(group, member) or not replication_history.carries_hellos(group, member)
        ):
            continue
        # The delay (``hello.py``) covers the data nodes too: Redis' Sentinels read their channels.
        if group.hello_delay_end_ms > now_ms and not member.link.is_pyredis:
            at_ms = min(at_ms, group.hello_delay_end_ms)
        elif member.link.is_open:
            if (
                member.hello_sent_ms == DUE_NOW
                or member.hello_sent_ms + periods.hello_ms <= soon_ms
            ):
                member.hello_sent_ms = now_ms
                if not member.link.is_overloaded:
                    _send_hello(group, member)
            if member.hello_sent_ms + periods.hello_ms < at_ms:
                at_ms = member.hello_sent_ms + periods.hello_ms
    return at_ms


def _would_block(group: Group, node: Node) -> bool:
    """Return whether a PUBLISH may wait for paused writes, and hold up the commands behind it."""
    if node.writes_paused:
        return True
    if node is group.primary:
        # A leader may have paused it. Without a leader, the hello is sent even so: during an
        # endless pause the PINGs then wait behind it, and the primary becomes SDOWN.
        return bool(group.schedule.leader)
    return node.report.is_failing_over


def _send_hello(group: Group, member: Instance) -> None:
    epoch = group.config_epoch

    def on_reply(now_ms: int, reply: Reply) -> None:
        if isinstance(member, Peer) and epoch > member.acknowledged_epoch:
            member.acknowledged_epoch = epoch
            group.schedule_rules()

    member.link.request(
        "PUBLISH", HELLO_CHANNEL, hello.build_payload(group, member.link), on_reply=on_reply
    )


def _info_due_ms(node: Node, period_ms: int, longest_ms: int) -> int:
    if node.info_requested_ms < node.link.commands.since_ms:
        return DUE_NOW  # a new connection: requests were lost, and the server may have restarted
    if node.change_since_ms is None:
        return node.info_requested_ms + period_ms
    return next_retry_ms(node.change_since_ms, node.info_requested_ms, longest_ms)


def _request_info(group: Group, now_ms: int, node: Node) -> None:
    since_ms = max(node.link.commands.since_ms, now_ms - group.shared.periods.info_ms)
    is_full = node.change_since_ms is None or not node.info or node.full_info_ms <= since_ms
    # Only a full INFO shows whether an empty server has received keys.
    if node.report.is_empty and not is_full:  # replica selection depends on the keyspace
        is_full = (
            group.primary.is_down
            or replication_history.data_evidence(group, node)
            is replication_history.DataEvidence.EMPTY
        )
    # Replicas with different histories are compared by their keys (``selection._is_superseded``).
    if group.primary.is_down and group.primary.report.replids and not is_full:
        is_full = not all(
            replication_history.has_latest_history(group, each) for each in group.replicas.values()
        )
    sections = () if is_full else ("replication",)
    node.link.request("INFO", *sections, on_reply=partial(_on_info, group, node, is_full))


def _on_info(group: Group, node: Node, is_full: bool, now_ms: int, reply: Reply) -> None:
    """Process a reply to INFO, or to INFO replication if ``is_full`` is false.

    Record the report, detect restarts and role changes, and discover a primary's replicas. Redis:
    ``sentinelRefreshInstanceInfo``.
    """
    if not isinstance(reply, bytes):
        return
    old, new = node.report, read(reply, node.report)
    has_restarted = is_full and new.run_id != node.run_id
    if new.is_primary != old.is_primary or has_restarted:
        node.promoted_while_down = is_promotion(group, node, new, has_restarted)
    node.report, node.info_ms = new, now_ms
    if is_full:
        node.info, node.full_info_ms = reply, now_ms
    if not new.is_primary:
        node.awaits_demotion = False
    if has_restarted:
        if node.run_id:
            group.notify("notice", "+reboot", node)
            node.aliases.clear()  # they were proven for the old process only
            node.change_since_ms = now_ms  # its role and replication ID may change again soon
            if node is group.primary and group.settings.reboot_down_after_ms:
                node.rebooted_ms = now_ms
        node.run_id, node.has_shared_history = new.run_id, False
    group.shared.names.request(now_ms, new.primary[0], (group,))
    if node is group.primary:
        identity.discover(group, now_ms)
        replication_history.record_replids(group, new)
    elif not group.primary.is_down and replication_history.follows_external(group, node):
        # That may be a second address of the primary. While the primary is down, the probe is left
        # to the hello messages, which can also show that it has moved.
        is_related = replication_history.shares_history(group, node)
        if is_related:
            identity.probe(group, now_ms, *new.primary)
    node.has_shared_history = node.has_shared_history or replication_history.shares_history(
        group, node
    )
    if new.is_primary != old.is_primary:
        node.role_since_ms = node.follows_since_ms = now_ms
        # "+" if the new role is the one that our configuration expects, as in Redis.
        sign = "+" if new.is_primary is (node is group.primary) else "-"
        role = "master" if new.is_primary else "slave"
        group.notify("verbose", f"{sign}role-change", node, f"new reported role is {role}")
    if new.primary != old.primary:
        node.follows_since_ms = now_ms
    _track_reconf(group, node)
    if is_full:
        identity.merge(group)
    group.schedule_rules()


def is_promotion(group: Group, node: Node, new: Report, has_restarted: bool) -> bool:
    """Return whether ``new`` shows that a replica was promoted while the primary is down.

    A server that restarts as a primary was not promoted, and may have lost its data. The promotion
    of an empty or foreign replica does not count either.
    """
    is_role_change = new.is_primary and not has_restarted
    return is_role_change and group.primary.is_down and replication_history.has_data(group, node)


def _track_reconf(group: Group, node: Node) -> None:
    """Advance a replica's ``Reconf`` state, and poll INFO often until the server has settled."""
    report = node.report
    if node is group.primary:  # more replicas may still connect to it
        waited_ms = (node.info_ms or 0) - (node.change_since_ms or 0)
        is_settled = bool(group.replicas) and waited_ms >= group.shared.periods.info_ms
    else:
        is_settled = report.is_synced and group.primary.is_at(*report.primary)
    if node.reconf is Reconf.SENT and group.primary.is_at(*report.primary):
        node.reconf = Reconf.IN_PROGRESS
        group.notify_reconf("notice", "+slave-reconf-inprog", node)
    if node.reconf is Reconf.IN_PROGRESS and is_settled:
        node.reconf = Reconf.DONE
        group.notify_reconf("notice", "+slave-reconf-done", node)
    if is_settled and not group.failover.is_active and not group.primary.is_down:
        node.change_since_ms = None
    elif node.change_since_ms is None:
        node.change_since_ms = node.info_ms
