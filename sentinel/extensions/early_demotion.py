"""``early-demotion``: make a replaced primary a replica as soon as it can be reached.

**In Redis** a primary that returns from a partition or a pause stays a primary for about ten
seconds (``rules/reconfigure.py``). Its clients go on writing to it, and all those writes are lost.
A replica that missed the failover follows it for ``failover-timeout``. Scenario:
``early-demotion.txt``. A healthy primary that SENTINEL FAILOVER replaces loses as much.

**Here** SENTINEL FAILOVER first lets the primary hand over (``coordinated.py``). Otherwise the
leader sends SLAVEOF to the old primary even if that does not answer, so a frozen one reads it
before it accepts writes. And a server whose state predates the last failover is corrected without
Redis' wait. That wait covers a configuration of ours that is stale, so it is skipped only while we
are in contact with a majority, who would have told us of a later election.

**The price:** a handover that fails delays SENTINEL FAILOVER by up to seven seconds. A SLAVEOF that
a partition has delayed can arrive after a switch back. And if the new primary fails during Redis'
wait, the old one has already discarded writes that Redis might keep.
"""

from typing import Final

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER
from pyredis.sentinel import toolkit
from pyredis.sentinel.model.attachment import Extension
from pyredis.sentinel.model.events import ReconfigurationReason
from pyredis.sentinel.model.failover import Mode, Transition
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.rules import node_commands, reconfigure

TURN_MS: Final = 50  # between the corrections of two Sentinels


class EarlyDemotion(Extension):
    """The corrections of one group that need not wait."""

    name = "early-demotion"

    def on_transition(self, now_ms: int, transition: Transition) -> None:
        group, old = self.group, self.group.failover.old_primary
        if transition is Transition.STARTED and group.failover.mode is Mode.FORCED:
            group.failover.is_handover = True
        elif transition is Transition.PROMOTED and old is not None:
            toolkit.switch_now(group, now_ms)
            # A handover releases a paused primary itself, once the peers know.
            if old.link.is_open and not (old.writes_paused and group.failover.is_handover):
                reason = ReconfigurationReason.WRONG_ROLE
                node_commands.point_at(group, now_ms, old, group.primary, reason)

    def act(self, now_ms: int) -> int:
        group = self.group
        if not group.switched_ms or group.failover.is_active:
            return NEVER
        nodes = [node for node in group.replicas.values() if node.link.is_open]
        return min([self._correct(now_ms, node) for node in nodes], default=NEVER)

    def _correct(self, now_ms: int, node: MonitoredNode) -> int:
        """Send SLAVEOF to a server if a fresh INFO shows it outdated. Return the next deadline."""
        group, link = self.group, node.link
        is_blocked = node.report.is_failing_over and link.ping_pending_since_ms is not None
        if is_blocked and link.commands.since_ms < group.switched_ms:
            # The server's FAILOVER command pauses writes, so it blocks this Sentinel's PUBLISH. The
            # unanswered PING waits behind that on the same connection, and so would SLAVEOF.
            link.reconnect(now_ms)
            return now_ms
        changed_ms = max(group.switched_ms, node.up_since_ms, node.commanded_ms)
        toolkit.refresh(group, now_ms, node, changed_ms)
        if node.is_down or not is_outdated(group, node):
            return NEVER
        poll_ms = toolkit.poll(group, now_ms, node, changed_ms)
        if not self._may_skip_wait(now_ms, node, changed_ms):
            return poll_ms
        at_ms = self._turn_at_ms(now_ms, node)
        if now_ms < at_ms:
            return min(at_ms, poll_ms)
        if node.report.is_primary:
            reason = ReconfigurationReason.WRONG_ROLE
        else:
            reason = ReconfigurationReason.WRONG_PRIMARY
        node_commands.point_at(group, now_ms, node, group.primary, reason)
        return NEVER

    def _may_skip_wait(self, now_ms: int, node: MonitoredNode, changed_ms: int) -> bool:
        """Return whether our view of the primary, the server and the elections is up to date."""
        group = self.group
        return (
            group.primary.has_reported(group.switched_ms)
            and node.has_reported(changed_ms + 1)  # strictly after its last change
            and reconfigure.primary_looks_sane(group, now_ms)
            and is_in_majority(group, now_ms)
            and group.may_reconfigure(node)
        )

    def _turn_at_ms(self, now_ms: int, node: MonitoredNode) -> int:
        """Return when this Sentinel may send SLAVEOF to a server.

        Each SLAVEOF disconnects clients, so the Sentinels take turns, and repeat it slowly.
        """
        group = self.group
        noticed_at_ms = max(node.role_since_ms, node.up_since_ms)
        turn_at_ms = noticed_at_ms + TURN_MS * toolkit.rank(group, now_ms)
        is_repeated = node.commanded_ms > max(group.switched_ms, node.link.commands.since_ms)
        if is_repeated:
            return max(turn_at_ms, node.commanded_ms + group.shared.periods.ping_ms)
        return turn_at_ms


def is_outdated(group: Group, node: MonitoredNode) -> bool:
    """Return whether a server's role, or the primary that it follows, predates the last failover.

    A replica qualifies only if it has come back since the switch. The others are left to the
    leader.
    """
    if node.report.is_primary:
        return node.awaits_demotion
    followed = group.find(*node.report.primary)
    is_stray = followed is not None and followed.was_primary and not node.awaits_demotion
    return is_stray and node.up_since_ms >= group.switched_ms and group.follows_another(node)


def is_in_majority(group: Group, now_ms: int) -> bool:
    """Return whether a majority of the Sentinels, counting this one, has recently sent a hello."""
    since_ms = now_ms - group.shared.periods.hello_ms * 5 // 4  # one period, and some slack
    in_contact = 1 + sum(peer.last_hello_ms >= since_ms for peer in group.peers.values())
    return in_contact >= majority(len(group.peers) + 1)
