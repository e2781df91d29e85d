"""``failed-handover``: end the outage of a primary that has made itself a replica.

**In Redis**, after the FAILOVER command on a primary, the Sentinels go on naming that server for
``down-after-milliseconds`` and twenty seconds after its INFO shows the new role, and clients get
READONLY. If its successor has died and there is no other replica, the group stays down: the primary
is no candidate in its own failover. Scenario: ``failed-handover.txt``.

**Here** such a primary is down as soon as no switch in progress can explain its role. The server
that it follows is preferred, and if that one is dead, the primary itself can be promoted again.

**The price:** a switch whose hello messages are lost for eight seconds is taken for a failure.
"""

from collections.abc import Iterator

from pyredis.base.timers import NEVER
from pyredis.sentinel import toolkit
from pyredis.sentinel.model.attachment import Extension
from pyredis.sentinel.model.events import SdownReason
from pyredis.sentinel.model.failover import Selection
from pyredis.sentinel.model.group import Group


class FailedHandover(Extension):
    """The detection of a primary without a role, and its candidacy."""

    name = "failed-handover"
    _abandoned_ms: int | None = None  # ``role_since_ms`` of a demotion whose leader has stopped

    def primary_down_at(self) -> Iterator[tuple[int, SdownReason]]:
        group, since_ms = self.group, self.group.primary.role_since_ms
        reason = SdownReason.REPORTS_REPLICA_ROLE
        if group.primary.info_asked_ms < group.switched_ms:
            return  # That INFO may show the role from before the promotion.
        if has_no_successor(group):
            # A dead successor cannot complete the switch. A cycle gets more time: it may be a
            # switch in progress, seen through INFO replies of different ages.
            followed = group.find(*group.primary.report.primary)
            is_dead = followed is not None and followed.is_down
            yield since_ms + (0 if is_dead else group.settings.down_after_ms), reason
        elif group.followed_primary is not None:
            # The switch is over, so its leader, if it has one, should announce it.
            wait_ms = 0 if self._abandoned_ms == since_ms else 4 * group.shared.periods.hello_ms
            yield since_ms + wait_ms, reason

    def act(self, now_ms: int) -> int:
        group, primary = self.group, self.group.primary
        # A change of role closes our connection, and a replica reports the end of its link.
        toolkit.refresh(group, now_ms, primary)
        if primary.report.is_primary:
            return NEVER
        has_no_result = group.vote.epoch > group.config_epoch and group.last_attempt_ms is None
        is_recent = primary.role_since_ms - group.voted_ms < group.shared.periods.info_ms
        if has_no_result and is_recent and self._abandoned_ms != primary.role_since_ms:
            self._abandoned_ms = primary.role_since_ms
            group.schedule_rules()
        since_ms = max(primary.role_since_ms, primary.commanded_ms)
        return min(toolkit.poll(group, now_ms, node, since_ms) for node in group.nodes())

    def revise(self, now_ms: int, selection: Selection) -> None:
        group, primary = self.group, self.group.primary
        successor = group.followed_primary
        if successor in selection.eligible:
            selection.eligible.sort(key=lambda node: node is not successor)
        elif has_no_successor(group) and group.is_responsive(now_ms, primary):
            # It has all that its replicas have, so only the operator's priority puts it behind.
            priority = primary.report.priority
            is_outranked = selection.eligible and selection.eligible[0].report.priority < priority
            if priority and primary.has_reported(now_ms - 5 * group.shared.periods.ping_ms):
                selection.eligible.insert(1 if is_outranked else 0, primary)


def has_no_successor(group: Group) -> bool:
    """Return whether the primary follows a member that is down, or one that follows it in turn."""
    report = group.primary.report
    followed = None if report.is_primary or report.is_synced else group.find(*report.primary)
    if followed is None:
        return False
    is_cycle = group.primary.is_at(*followed.report.primary) and not report.is_failing_over
    return followed.is_down or is_cycle
