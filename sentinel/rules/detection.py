"""Failure detection: SDOWN (this Sentinel's own view) and ODOWN (agreed by a quorum).

An instance is **subjectively down** (SDOWN) as soon as one of these conditions holds (Redis:
``sentinelCheckSubjectivelyDown``):

1. It has given no valid reply to PING for ``down-after-milliseconds``.
2. It is the group's primary, but has reported the replica role for longer than a switch in progress
   explains. The limit is shorter if the server that it follows reports the primary role: the switch
   is over, and its leader should have announced it in a hello message. It is also shorter if the
   primary follows a dead member (``is_demoted_without_successor``): the switch has failed.
3. It is the primary, has restarted, and has not answered PONG within
   ``master-reboot-down-after-period``.
4. It is the primary, has restarted empty with ``startup-guard``, and a replica has the data.

A primary is **objectively down** (ODOWN) when at least ``quorum`` Sentinels, including this one,
see it as SDOWN. ODOWN only allows an election to start; winning it takes a majority
(``election.votes_needed``). Replicas and Sentinels are never ODOWN.

Differs from Redis: Redis has neither condition 4 nor the shorter limits in condition 2.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from pyredis.base.timers import NEVER
from pyredis.sentinel.model.events import (
    ClearedOdown,
    ClearedSdown,
    MarkedOdown,
    MarkedSdown,
    SdownReason,
)
from pyredis.sentinel.model.instances import Instance, Node, Peer
from pyredis.sentinel.rules.replication_history import has_data

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group


def down_at_ms(group: Group, instance: Instance) -> int:
    """Return the time at which an instance is SDOWN unless its state changes, or ``NEVER``."""
    return _first_deadline(group, instance)[0]


def _first_deadline(group: Group, instance: Instance) -> tuple[int, SdownReason]:
    """Return when the first of the four conditions will hold, and which one that is."""
    settings, since_ms = group.settings, instance.link.ping_pending_since_ms
    at_ms = NEVER if since_ms is None else since_ms + settings.down_after_ms
    first = at_ms, SdownReason.NO_VALID_REPLY
    if instance is group.primary:
        for other in _primary_deadlines(group):
            if other[0] < first[0]:
                first = other
    return first


def _primary_deadlines(group: Group) -> Iterator[tuple[int, SdownReason]]:
    """Yield the deadlines of those of the conditions 2 to 4 that apply to the primary."""
    settings, node = group.settings, group.primary
    if not node.report.is_primary:  # it answers PING, but as a replica it accepts no writes
        yield _demoted_at_ms(group), SdownReason.REPORTS_REPLICA_ROLE
    if node.rebooted_ms is not None and node.is_rebooting:  # LOADING is a valid reply to PING
        yield node.rebooted_ms + settings.reboot_down_after_ms, SdownReason.SLOW_RESTART
    # Differs from Redis: fail over before the replicas copy the empty dataset.
    if has_lost_data(group):
        yield node.info_ms or 0, SdownReason.RESTARTED_EMPTY  # a time in the past: down at once


def _demoted_at_ms(group: Group) -> int:
    """Return when a primary that reports the replica role counts as down."""
    periods, since_ms = group.shared.periods, group.primary.role_since_ms
    down_after_ms = group.settings.down_after_ms
    if is_demoted_without_successor(group):
        # A dead successor cannot complete the switch, so there is no wait. A cycle gets more time:
        # it may be a switch in progress, seen through INFO replies of different ages.
        followed = group.find(*group.primary.report.primary)
        return since_ms if followed and followed.is_down else since_ms + down_after_ms
    # Redis' limit. It leaves time to learn of a failover that another Sentinel has led.
    at_ms = since_ms + down_after_ms + 2 * periods.info_ms
    if group.followed_primary is not None:
        # The switch is over, so a hello message should have announced it by then.
        at_ms = min(at_ms, since_ms + 4 * periods.hello_ms)
        # The leader of this switch has stopped without announcing it.
        if since_ms <= group.schedule.wait_end_ms + periods.ping_ms:
            at_ms = min(at_ms, group.schedule.wait_end_ms)
    return at_ms


def is_demoted_without_successor(group: Group) -> bool:
    """Return whether the primary has become a replica, and no server has taken its place.

    It follows a member that is down, or one that follows it in turn. A failed handover leaves the
    group in this state, in which no server accepts writes.
    """
    report = group.primary.report
    followed = None if report.is_primary or report.is_synced else group.find(*report.primary)
    if followed is None:
        return False
    is_cycle = group.primary.is_at(*followed.report.primary) and not report.is_failing_over
    return followed.is_down or is_cycle


def has_lost_data(group: Group) -> bool:
    """Return whether the primary has restarted empty, and its guard protects a replica's data."""
    return group.primary.report.is_guarded and any(
        not node.is_down and node.info_ms is not None and has_data(group, node)
        for node in group.replicas.values()
    )


def is_responsive(group: Group, now_ms: int, instance: Instance) -> bool:
    """Return whether an instance is responsive, so that a reply can be expected.

    It must be connected, and silent for no more than half of ``down-after-milliseconds``.
    """
    link = instance.link
    return link.is_open and link.silence_ms(now_ms) <= group.settings.down_after_ms // 2


def detect_failures(group: Group, now_ms: int) -> int:
    """Update the SDOWN state of every member, then the primary's ODOWN state.

    Return the next time at which either may change without a new event.
    """
    return min(check_sdown(group, now_ms), check_odown(group, now_ms))


def check_sdown(group: Group, now_ms: int) -> int:
    """Set or clear SDOWN for every member. Return the next deadline."""
    next_ms = NEVER
    for instance in group.members():
        at_ms, reason = _first_deadline(group, instance)
        if at_ms > now_ms:
            if at_ms < next_ms:
                next_ms = at_ms
            if instance.down_since_ms is not None:
                _mark_up(group, now_ms, instance)
        elif instance.down_since_ms is None:
            _mark_down(group, now_ms, instance, reason)
        if isinstance(instance, Node):
            _kill_script(instance)
    return next_ms


def _mark_down(group: Group, now_ms: int, instance: Instance, reason: SdownReason) -> None:
    instance.down_since_ms = now_ms
    silence_ms, down_after_ms = instance.link.silence_ms(now_ms), group.settings.down_after_ms
    group.emit(
        MarkedSdown(group.name, group.as_member(instance), reason, silence_ms, down_after_ms)
    )
    if error := instance.link.ping_error:
        text = f"{group.describe(instance)} is reachable, but answers PING with: {error}"
        group.shared.log("warning", text)
    if instance is group.primary:
        for replica in group.replicas.values():  # replica selection will need fresh offsets
            replica.expect_change(now_ms)
    group.schedule_rules()


def _mark_up(group: Group, now_ms: int, instance: Instance) -> None:
    assert instance.down_since_ms is not None
    group.emit(ClearedSdown(group.name, group.as_member(instance), now_ms - instance.down_since_ms))
    instance.down_since_ms = None
    instance.up_since_ms = now_ms
    if isinstance(instance, Node):
        instance.expect_change(now_ms)
    if instance is group.primary:
        # Clients write to the primary again, so a replica's promotion during the outage is void.
        for replica in group.replicas.values():
            replica.promoted_while_down = False
    group.schedule_rules()


def _kill_script(node: Node) -> None:
    """Send SCRIPT KILL or FUNCTION KILL, once, to a server that is SDOWN and replies BUSY.

    If the script has not written yet, this brings the server back without a failover.
    """
    if not node.is_down:
        node.is_killing_script = False
    elif node.link.ping_error.startswith("BUSY") and not node.is_killing_script:
        node.is_killing_script = True
        # Differs from Redis: Redis sends only SCRIPT KILL, which does not end a function.
        kind = "FUNCTION" if "FUNCTION KILL" in node.link.ping_error else "SCRIPT"
        node.link.request(kind, "KILL")


def confirms_sdown(group: Group, now_ms: int, peer: Peer) -> bool:
    """Return whether a peer has recently replied that it sees the primary as SDOWN.

    As in Redis, a reply expires after five ask periods (5 s by default).
    """
    return peer.reports_sdown and now_ms < _expiry_ms(group, peer)


def _expiry_ms(group: Group, peer: Peer) -> int:
    return peer.answered_ms + 5 * group.shared.periods.ask_ms


def check_odown(group: Group, now_ms: int) -> int:
    """Set or clear ODOWN by counting the Sentinels that see the primary as SDOWN.

    Return when the first of the counted replies expires. Redis: ``sentinelCheckObjectivelyDown``.
    """
    agreeing, quorum, next_ms = [], group.settings.quorum, NEVER
    if group.primary.is_down:  # the peers' opinions count only if we share them
        agreeing.append(group.shared.settings.my_id)
        for peer in group.peers.values():
            if confirms_sdown(group, now_ms, peer):
                agreeing.append(peer.run_id)
                next_ms = min(next_ms, _expiry_ms(group, peer))
    is_odown = len(agreeing) >= quorum
    if is_odown and group.odown_since_ms is None:
        group.odown_since_ms = now_ms
        group.emit(MarkedOdown(group.name, tuple(agreeing), quorum))
        group.schedule_rules()
    elif not is_odown and group.odown_since_ms is not None:
        group.odown_since_ms = None
        group.emit(ClearedOdown(group.name, tuple(agreeing), quorum))
        group.schedule_rules()
    return next_ms
