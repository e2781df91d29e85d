"""Who is down: in our own view, and by agreement.

**Subjectively** (SDOWN): each reason names the instant from which on it holds, and an instance is
down from the earliest of them on.

1. It has owed us a good answer for ``down-after-milliseconds``.
2. With ``fast-fail``: its port has refused several connections in a row, for longer than the grace
   time. The machine is there, the process is not, and waiting gains nothing. This applies only to a
   server that has answered before; any other may still be starting.
3. It should be the primary but has said that it is a replica, for so long that a switch in progress
   does not explain it. If another one is the primary by both their words, the switch is over, and
   its leader would have told us by a hello. If it follows a dead member (``is_stranded``), the
   switch has failed.
4. It should be the primary, has restarted, and has not been ready for the time that is allowed.
5. It should be the primary, has restarted empty with ``startup-guard``, and a replica has the data.

**Objectively** (ODOWN): that many Sentinels as ``quorum`` says see the primary down, ourselves
included. Answers of others count for five ask periods, and only if they were about this primary.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.pace import NEVER
from sentinel.instances import Instance, Node, Peer
from sentinel.lineage import has_data

if TYPE_CHECKING:
    from sentinel.group import Group

REFUSALS_MIN: Final = 3
"""One refused connection may be a backlog that was full for a moment."""


def down_at_ms(group: Group, instance: Instance) -> int:
    """The instant from which on an instance is down; ``NEVER`` if there is no reason."""
    settings, link = group.settings, instance.link
    at_ms = NEVER if link.silent_since_ms is None else link.silent_since_ms + settings.down_after_ms
    if isinstance(instance, Node):
        if settings.fast_fail and link.refusals >= REFUSALS_MIN and instance.info_ms is not None:
            at_ms = min(at_ms, link.refused_since_ms + settings.fast_fail_grace_ms)
        if instance is group.primary:
            if not instance.report.is_primary:
                at_ms = min(at_ms, _demoted_at_ms(group))
            if instance.rebooted_ms is not None and instance.is_rebooting:
                at_ms = min(at_ms, instance.rebooted_ms + settings.reboot_down_after_ms)
            if has_lost_data(group):
                at_ms = min(at_ms, instance.info_ms or 0)
    return at_ms


def _demoted_at_ms(group: Group) -> int:
    """Return when a primary that reports the replica role counts as down."""
    periods, since_ms = group.shared.periods, group.primary.role_since_ms
    down_after_ms = group.settings.down_after_ms
    if is_stranded(group):
        followed = group.find(*group.primary.report.primary)
        return since_ms if followed and followed.is_down else since_ms + down_after_ms
    at_ms = since_ms + down_after_ms + 2 * periods.info_ms
    if group.successor is not None:
        at_ms = min(at_ms, since_ms + 4 * periods.hello_ms)
        # The leader of this switch has stopped without announcing it.
        if since_ms <= group.turn.free_ms + periods.ping_ms:
            at_ms = min(at_ms, group.turn.free_ms)
    return at_ms


def is_stranded(group: Group) -> bool:
    """Return whether the primary follows a member that is down, or that follows it in turn."""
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


def responds(group: Group, now_ms: int, instance: Instance) -> bool:
    """Whether an answer can be expected: it is connected, and not silent for half of down-after."""
    link = instance.link
    return link.is_open and link.silence_ms(now_ms) <= group.settings.down_after_ms // 2


def judge(group: Group, now_ms: int) -> int:
    """Declare down who is, and up who is again; returns when the next would be down."""
    next_ms = NEVER
    for instance in group.members():
        at_ms = down_at_ms(group, instance)
        if at_ms > now_ms:
            if at_ms < next_ms:
                next_ms = at_ms
            if instance.down_since_ms is not None:
                _mark_up(group, now_ms, instance)
        elif instance.down_since_ms is None:
            _mark_down(group, now_ms, instance)
        if isinstance(instance, Node):
            _kill_script(instance)
    return min(next_ms, agree(group, now_ms))


def _mark_down(group: Group, now_ms: int, instance: Instance) -> None:
    instance.down_since_ms = now_ms
    group.event("warning", "+sdown", instance)
    if error := instance.link.ping_error:
        text = f"{group.describe(instance)} is there, but answers PING with: {error}"
        group.shared.log("warning", text)
    if instance is group.primary:
        for replica in group.replicas.values():  # a choice between them may be near
            replica.expect_change(now_ms)
    group.wake()


def _mark_up(group: Group, now_ms: int, instance: Instance) -> None:
    instance.down_since_ms = None
    instance.up_since_ms = now_ms
    group.event("warning", "-sdown", instance)
    if isinstance(instance, Node):
        instance.expect_change(now_ms)
    if instance is group.primary:
        for replica in group.replicas.values():
            replica.has_risen = False  # clients write to the primary again, not to this server
    group.wake()


def _kill_script(node: Node) -> None:
    """A script keeps a server from answering for so long that it counts as down: end the script."""
    if not node.is_down:
        node.is_killing_script = False
    elif node.link.ping_error.startswith("BUSY") and not node.is_killing_script:
        node.is_killing_script = True
        kind = "FUNCTION" if "FUNCTION KILL" in node.link.ping_error else "SCRIPT"
        node.link.request(kind, "KILL")


def agrees(group: Group, now_ms: int, peer: Peer) -> bool:
    """Whether another Sentinel sees the primary down, by an answer that still counts."""
    return peer.says_down and now_ms < _expiry_ms(group, peer)


def _expiry_ms(group: Group, peer: Peer) -> int:
    return peer.answered_ms + 5 * group.shared.periods.ask_ms


def agree(group: Group, now_ms: int) -> int:
    """Count those who see the primary down; returns when the first of their answers is too old."""
    votes, next_ms = 0, NEVER
    if group.primary.is_down:
        votes = 1
        for peer in group.peers.values():
            if agrees(group, now_ms, peer):
                votes += 1
                next_ms = min(next_ms, _expiry_ms(group, peer))
    is_odown = votes >= group.settings.quorum
    if is_odown and group.odown_since_ms is None:
        group.odown_since_ms = now_ms
        tail = f"#quorum {votes}/{group.settings.quorum}"
        group.event("warning", "+odown", group.primary, tail)
        group.wake()
    elif not is_odown and group.odown_since_ms is not None:
        group.odown_since_ms = None
        group.event("warning", "-odown", group.primary)
        group.wake()
    return next_ms
