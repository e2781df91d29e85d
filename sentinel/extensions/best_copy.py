"""``best-copy``: promote the server that provably holds the most, and wait a while for a better.

**In Redis** a replica that has just restarted empty is promoted if it is the only one that answers,
or has the best priority. The primary returns a moment later with its data on disk, and is emptied
too. Scenario: ``best-copy.txt``.

**Here** the rule of ``pyredis/replication/copies.py`` decides; this module tells it what each
server holds, as far as INFO shows. A primary that has restarted empty under ``startup-guard`` is
down at once, before the replicas copy it. The choice is among the replicas that the plain rules
would promote: if these exclude all, the group stays down, as in Redis.

**The price:** an outage of up to ``ha-data-wait`` if the server with the data does not come back.
If all servers were down, it counts from the start of the first; further restarts do not renew it.
SENTINEL FAILOVER ends it.
"""

from collections.abc import Iterator

from pyredis.base.timers import NEVER
from pyredis.replication import copies
from pyredis.replication.copies import Copy, Holding
from pyredis.sentinel import toolkit
from pyredis.sentinel.model.attachment import Delay, Extension
from pyredis.sentinel.model.events import AbortReason, SdownReason
from pyredis.sentinel.model.failover import Mode, Selection, State
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.histories import follows_external, has_latest_history, shares_history
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.rules import selection


class BestCopy(Extension):
    """The ranking of one group's servers, and the wait for a better one."""

    name = "best-copy"

    _back_ms = NEVER  # the first return from a full stop, during the present failure
    # These two identify the present failure.
    _primary: MonitoredNode | None = None
    _down_since_ms: int | None = None

    def primary_down_at(self) -> Iterator[tuple[int, SdownReason]]:
        if has_lost_data(self.group):
            yield 0, SdownReason.RESTARTED_EMPTY

    def act(self, now_ms: int) -> int:
        group, attempt = self.group, self.group.failover
        for node in group.nodes():  # a new connection may lead to a new process
            toolkit.refresh(group, now_ms, node, toolkit.failure_ms(group))
        self._note_return(now_ms)
        # The best copy was lost during our election. Waiting as the leader would replace a primary
        # that has come back meanwhile.
        is_selecting = attempt.state is State.SELECT_SLAVE and attempt.mode is Mode.AUTOMATIC
        if is_selecting and (wait := self._wait(now_ms)):
            detail = f"{wait.best.name} {wait.best.defect}"
            group.abort(now_ms, AbortReason.NO_ELIGIBLE_REPLICA, detail)
            group.last_attempt_ms = None
        # A primary that has just started changes its replication ID when a replica attaches.
        info_ms = group.shared.periods.info_ms
        is_new = now_ms - group.primary.link.commands.since_ms < info_ms
        if not is_new:
            return NEVER
        return toolkit.poll(group, now_ms, group.primary, since_ms=0, longest_ms=info_ms)

    def delay(self, now_ms: int) -> Delay | None:
        group = self.group
        if not toolkit.may_start(group, now_ms):
            return None
        if wait := self._wait(now_ms):
            reason = f"{wait.best.name} {wait.best.defect}, and {wait.holder} may come back with "
            way_out = f"SENTINEL FAILOVER {group.name} promotes now"
            return Delay(wait.until_ms, f"{reason}the data (ha-data-wait); {way_out}")
        return toolkit.await_offsets(group, now_ms, toolkit.failure_ms(group))

    def revise(self, now_ms: int, selection: Selection) -> None:
        group = self.group
        nodes = {node.name: node for node in selection.eligible}
        ranked = copies.rank(copy_of(group, node) for node in selection.eligible)
        for copy in ranked:
            if copy.defect:
                selection.remarks[nodes[copy.name]] = f"it {copy.defect}"
        # Clients may already have written to a server that has taken over.
        order = (nodes[each.name] for each in ranked)
        selection.eligible = sorted(order, key=lambda node: not has_taken_over(group, node))

    def _note_return(self, now_ms: int) -> None:
        """Remember the end of a full stop, or a replica that keeps restarting would renew it."""
        group, primary = self.group, self.group.primary
        if primary is not self._primary or primary.down_since_ms != self._down_since_ms:
            self._primary = primary
            self._down_since_ms = primary.down_since_ms
            self._back_ms = NEVER
        if primary.is_down and self._back_ms == NEVER:
            eligible = selection.select(group, now_ms, Mode.AUTOMATIC).eligible
            back_ms = min(map(_started_ms, eligible), default=NEVER)
            if back_ms > _failed_ms(group):
                self._back_ms = back_ms

    def _wait(self, now_ms: int) -> copies.Wait | None:
        group = self.group
        eligible = selection.select(group, now_ms, Mode.AUTOMATIC).eligible
        if not eligible or not group.primary.is_down:
            return None
        # After a full stop, the others get the whole wait from the return of the first node.
        back_ms = min(self._back_ms, *map(_started_ms, eligible))
        failed_ms = max(_failed_ms(group), back_ms)
        holders = {}  # the servers that may come back with the data, and since when they are away
        for node in group.nodes():
            if node not in eligible and _may_bring_data(group, now_ms, node):
                away_ms = failed_ms if node is group.primary else node.down_since_ms
                holders[node.name] = max(back_ms, away_ms or now_ms)
        directive_ms = group.shared.settings.ha_data_wait
        limit_ms = copies.wait_limit_ms(directive_ms, group.settings.down_after_ms)
        return copies.wait_for(copy_of(group, eligible[0]), holders, failed_ms, limit_ms, now_ms)


def _failed_ms(group: Group) -> int:
    """Return when the primary became SDOWN, or would have if TILT had not postponed that."""
    silent_ms = group.primary.link.pong_ms + group.shared.periods.ping_ms
    return min(group.primary.down_since_ms or NEVER, silent_ms + group.settings.down_after_ms)


def _started_ms(node: MonitoredNode) -> int:
    """Return the earliest time at which a server can have started; INFO gives whole seconds."""
    return (node.info_ms or 0) - node.report.uptime_ms - 1000


def _may_bring_data(group: Group, now_ms: int, node: MonitoredNode) -> bool:
    """Return whether a server is away or loading, and had the data when it was last seen."""
    is_away = not group.is_responsive(now_ms, node) or node.is_rebooting
    # That the primary's last INFO showed no keys proves nothing: it has accepted writes since.
    return is_away and (node is group.primary or holding(group, node) < Holding.EMPTY)


def has_lost_data(group: Group) -> bool:
    """Return whether the primary has restarted empty, and its guard protects a replica's data."""
    return group.primary.report.is_guarded and any(
        not node.is_down and node.info_ms is not None and holding(group, node) < Holding.EMPTY
        for node in group.replicas.values()
    )


# What a server holds


def copy_of(group: Group, node: MonitoredNode) -> Copy:
    """Describe a server's data for the rule of the best copy."""
    report = node.report
    held = holding(group, node)
    if node is group.primary or has_taken_over(group, node):
        return Copy(node.name, Holding.HISTORY, report.offset)
    if held is Holding.HISTORY and _is_superseded(group, node):
        held = Holding.OLD_DATA
    seen_ms = node.info_ms or 0
    # A former primary or a detached replica has no link either, but has lost nothing in a restart.
    has_run_on = node.was_primary and seen_ms - report.uptime_ms < group.switched_ms - 1000
    has_restarted = _is_unconnected(node) and not has_run_on and node.promoted_ms is None
    # INFO gives whole seconds, so this is the latest time at which it can have lost its link.
    lost_ms = seen_ms - report.link_down_ms + 1000
    silent_ms = group.primary.link.ping_pending_since_ms or group.primary.link.pong_ms
    is_cut_off = not report.is_synced and lost_ms < silent_ms
    has_stopped = is_cut_off or report.has_diverged or not group.primary.is_at(*report.primary)
    was_in_sync = not (has_stopped or _is_unconnected(node))
    offset = useful_offset(group, node)
    return Copy(node.name, held, offset, was_in_sync=was_in_sync, has_restarted=has_restarted)


def holding(group: Group, node: MonitoredNode) -> Holding:
    """Classify a server by the replication IDs, the link and the keys in its last INFO."""
    # The snapshot of a first full sync has the group's replication ID, and often no keys.
    if _is_unconnected(node) and node.report.is_empty and node is not group.followed_primary:
        return Holding.EMPTY
    if shares_history(group, node):
        return Holding.HISTORY
    if _is_unconnected(node):  # from an AOF, for example, which has no replication ID
        return Holding.OLD_DATA
    if follows_external(group, node) and _differs_from_group(group, node):
        return Holding.FOREIGN
    # It has followed a member under an ID that we have not seen: we have just started, or the
    # primary has. That counts unless another replica has better proof.
    has_better = any(shares_history(group, each) for each in _linked_replicas(group))
    return Holding.OLD_DATA if has_better else Holding.HISTORY


def _is_unconnected(node: MonitoredNode) -> bool:
    return node.report.is_primary or node.report.has_never_synced


def _linked_replicas(group: Group) -> list[MonitoredNode]:
    """Return the replicas that are up, and have been connected to a primary."""
    return [n for n in group.replicas.values() if not n.is_down and not _is_unconnected(n)]


def _differs_from_group(group: Group, node: MonitoredNode) -> bool:
    """Return whether we know the group's history, and this server has another.

    The address that it follows proves nothing: that may lead to the primary, through NAT.
    """
    siblings = [n for n in _linked_replicas(group) if group.primary.is_at(*n.report.primary)]
    known = {*group.replids, *(replid for each in siblings for replid in each.report.replids)}
    return bool(known) and known.isdisjoint(node.report.replids)


def _is_superseded(group: Group, node: MonitoredNode) -> bool:
    """Return whether another replica has the primary's last history, and this one does not.

    A primary that restarts from an AOF starts a new history at offset 0, so a replica that missed
    the restart has the largest offset and the oldest data. A primary that restarts empty starts a
    new history too, and then that replica has the only copy. The number of keys tells the two cases
    apart: a later history counts only if it has at least half as many keys as this replica.
    """
    keys_needed = max(1, node.report.key_count / 2)
    return not has_latest_history(group, node) and any(
        has_latest_history(group, each) and each.report.key_count >= keys_needed
        for each in _linked_replicas(group)
    )


def useful_offset(group: Group, node: MonitoredNode) -> int:
    """Return a server's offset, without writes that the primary never received."""
    report = node.report
    (replid, fork) = group.primary.report.replica_position
    if report.is_primary:  # what it has accepted by itself is not the group's
        _, offset_as_replica = report.replica_position
        return 0 if node.was_primary else max(0, offset_as_replica)
    is_before_fork = group.primary.report.is_primary and report.replids[:1] == (replid,)
    return min(report.offset, fork) if is_before_fork else report.offset


def has_taken_over(group: Group, node: MonitoredNode) -> bool:
    """Return whether a replica was promoted by an operator, or by a leader that has died since."""
    if not node.report.is_primary or node is group.primary:
        return False
    if node is group.followed_primary:
        return True
    # A server that restarts in the primary role was not promoted, and may have lost its data. One
    # that was detached before the failure lacks writes, however late we have noticed that.
    down_since_ms = group.primary.down_since_ms or NEVER
    if (node.promoted_ms or 0) >= down_since_ms and node.report.replica_offset > 1:
        return shares_history(group, node) or not group.replids
    # We have not seen its promotion, but it was then ahead of all replicas, in one history.
    replid, offset = node.report.replica_position
    others = [each.report.replica_position for each in _linked_replicas(group)]
    return bool(others) and all(other == replid and end < offset for other, end in others)
