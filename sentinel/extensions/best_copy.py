"""``best-copy``: promote the server that provably holds the most, and wait a while for a better.

**In Redis** a replica that has just restarted empty is promoted if it is the only one that answers,
or has the best priority. The primary returns a moment later with its data on disk, and is emptied
too. Scenario: ``best-copy.txt``.

**Here** the rule of ``pyredis/replication/copies.py`` decides; ``model/freshness.py`` says how
fresh each server's data is, as far as INFO shows. A primary whose ``startup-guard`` cannot take its
data back is down at once, before the replicas copy it. The choice is among the replicas that the
plain rules would promote: if these exclude all, the group stays down, as in Redis. No empty replica
is selected while the primary is up and its last INFO shows keys, not even on SENTINEL FAILOVER. A
failover is aborted if the selected replica disconnects, since it may return empty.

**The price:** an outage of up to ``ha-data-wait`` if the server with the data does not come back.
If all servers were down, it counts from the start of the first; further restarts do not renew it.
SENTINEL FAILOVER ends it.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from pyredis.base.timers import NEVER
from pyredis.replication import copies
from pyredis.sentinel import toolkit
from pyredis.sentinel.model import freshness
from pyredis.sentinel.model.attachment import Delay, Extension
from pyredis.sentinel.model.events import AbortReason, Ineligibility, SdownReason
from pyredis.sentinel.model.failover import Mode, Selection, State
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.rules.selection import select


@dataclass(slots=True)
class Outage:
    """One period in which one primary is SDOWN."""

    primary: MonitoredNode
    down_since_ms: int
    first_return_at_ms: int | None = None  # if all servers were down: when the first one started

    def is_current(self, group: Group) -> bool:
        """Return whether the group still has this primary, and it has been down ever since."""
        return group.primary is self.primary and self.primary.down_since_ms == self.down_since_ms


class BestCopy(Extension):
    """The ranking of one group's servers, and the wait for a better one."""

    name = "best-copy"

    _outage: Outage | None = None

    def primary_down_at(self) -> Iterator[tuple[int, SdownReason]]:
        if has_lost_data(self.group):
            yield 0, SdownReason.RESTARTED_EMPTY

    def act(self, now_ms: int) -> int:
        group = self.group
        toolkit.refresh(group, now_ms, group.primary)  # A new connection may lead to a new process.
        for node in group.replicas.values():
            toolkit.refresh(group, now_ms, node, toolkit.failure_ms(group))
        self._track_outage(now_ms)
        self._abort_if_copy_lost(now_ms)
        self._abort_if_target_lost(now_ms)
        return self._poll_new_primary(now_ms)

    def delay(self, now_ms: int) -> Delay | None:
        group = self.group
        if group.failover.state is State.SELECT_SLAVE:
            # Only the selection waits for offsets. An election that did could miss a brief ODOWN,
            # which may be the only chance to replace a primary that has restarted as a replica.
            return toolkit.await_offsets(group, now_ms)
        if not toolkit.may_start(group, now_ms):
            return None
        if wait := self._wait(now_ms):
            reason = f"{wait.best.name} {wait.best.reason_to_wait}, and {wait.holder} may "
            way_out = f"SENTINEL FAILOVER {group.name} promotes now"
            reason += f"come back with the data (ha-data-wait); {way_out}"
            return Delay(wait.until_ms, reason, names_way_out=True)
        return None

    def revise(self, now_ms: int, selection: Selection) -> None:
        group = self.group
        _exclude_empty_replicas(group, selection)
        nodes = {node.name: node for node in selection.eligible}
        ranked = copies.rank(_proven_copy(group, node) for node in selection.eligible)
        for copy in ranked:
            if copy.reason_to_wait:
                selection.remarks[nodes[copy.name]] = f"it {copy.reason_to_wait}"
        # Clients may already have written to a server that has taken over.
        order = (nodes[entry.name] for entry in ranked)
        selection.eligible = sorted(
            order, key=lambda node: not freshness.has_taken_over(group, node)
        )

    def _track_outage(self, now_ms: int) -> None:
        """Record the first return, or a replica that keeps restarting would renew the wait."""
        group = self.group
        down_since_ms = group.primary.down_since_ms
        if down_since_ms is None:
            self._outage = None
            return
        if self._outage is None or not self._outage.is_current(group):
            self._outage = Outage(group.primary, down_since_ms)
        if self._outage.first_return_at_ms is not None:
            return
        if candidates := _candidates(group, now_ms):
            started_at_ms = _earliest_start_ms(candidates)
            if started_at_ms > _failed_at_ms(group, down_since_ms):
                self._outage.first_return_at_ms = started_at_ms

    def _abort_if_copy_lost(self, now_ms: int) -> None:
        """Give up an automatic failover if the best copy was lost during our election.

        Waiting as the leader would replace a primary that has come back meanwhile.
        """
        group = self.group
        if _is_selecting_automatically(group) and (wait := self._wait(now_ms)):
            detail = f"{wait.best.name} {wait.best.reason_to_wait}"
            group.abort(now_ms, AbortReason.NO_ELIGIBLE_REPLICA, detail)
            group.last_attempt_ms = None  # Our wait replaces the plain one between attempts.

    def _abort_if_target_lost(self, now_ms: int) -> None:
        """Give up if the selected replica may have restarted.

        Its next INFO would come too late: a server that restarts empty in the primary role looks
        as if it had been promoted.
        """
        group, attempt = self.group, self.group.failover
        is_promoting = attempt.state in (State.SEND_SLAVEOF_NOONE, State.WAIT_PROMOTION)
        if not is_promoting:
            return
        if attempt.is_handover and not (attempt.mode is Mode.FORCED and _is_serving_keys(group)):
            return  # The primary may have stepped down; ``coordinated.py`` finds that out.
        if attempt.has_lost_target:
            detail = f"{group.target.name} was disconnected, and may have lost its data"
            group.abort(now_ms, AbortReason.DISCONNECTED, detail)
            group.last_attempt_ms = None  # The next attempt must not have to wait.

    def _poll_new_primary(self, now_ms: int) -> int:
        """Poll a newly connected primary for INFO, and return when to do so again."""
        group = self.group
        # A primary that has just started changes its replication ID when a replica attaches.
        info_ms = group.shared.periods.info_ms
        is_new = now_ms - group.primary.link.commands.since_ms < info_ms
        if not is_new:
            return NEVER
        return toolkit.poll(group, now_ms, group.primary, since_ms=0, longest_ms=info_ms)

    def _wait(self, now_ms: int) -> copies.Wait | None:
        """Return the wait for a server that may hold more than the best candidate, if any."""
        group = self.group
        candidates = _candidates(group, now_ms)
        down_since_ms = group.primary.down_since_ms
        if not candidates or down_since_ms is None:
            return None
        # If all servers were down, the others get the whole wait from the return of the first.
        not_before_ms = self._first_start_ms(candidates)
        wait_from_ms = max(not_before_ms, _failed_at_ms(group, down_since_ms))
        holders = {
            node.name: max(not_before_ms, _away_since_ms(group, now_ms, node))
            for node in group.nodes()
            if node not in candidates and _may_bring_data(group, now_ms, node)
        }
        directive_ms = group.shared.settings.ha_data_wait
        limit_ms = copies.wait_limit_ms(directive_ms, group.settings.down_after_ms)
        best = freshness.copy_of(group, candidates[0])
        return copies.wait_for(best, holders, wait_from_ms, limit_ms, now_ms)

    def _first_start_ms(self, candidates: list[MonitoredNode]) -> int:
        """Return when the first candidate started, ignoring further restarts in this outage."""
        started_at_ms = _earliest_start_ms(candidates)
        if self._outage is None or self._outage.first_return_at_ms is None:
            return started_at_ms
        return min(started_at_ms, self._outage.first_return_at_ms)


def _candidates(group: Group, now_ms: int) -> list[MonitoredNode]:
    """Return the eligible servers. The best copy is first, because ``select`` calls ``revise``."""
    return select(group, now_ms, Mode.AUTOMATIC).eligible


def _exclude_empty_replicas(group: Group, selection: Selection) -> None:
    """Let no empty replica replace a primary that is up and has keys.

    The primary may have returned during the election, or an operator has requested the failover.
    """
    if not _is_serving_keys(group):
        return
    for node in group.replicas.values():
        if freshness.freshness_of(group, node) is copies.Freshness.EMPTY:
            selection.exclude(node, Ineligibility.EMPTY)


def _is_serving_keys(group: Group) -> bool:
    """Return whether the primary is up, and its last INFO shows its role and some keys."""
    primary = group.primary
    return not primary.is_down and primary.report.is_primary and not primary.report.is_empty


def _proven_copy(group: Group, node: MonitoredNode) -> copies.Copy:
    """Describe a candidate's data, without trusting an INFO from before the primary's failure."""
    copy = freshness.copy_of(group, node)
    if _is_selecting_automatically(group) and not node.has_reported(toolkit.failure_ms(group)):
        # The replica may have been cut off since that INFO, so its priority must not outweigh the
        # larger offset of another.
        return copy._replace(was_in_sync=False)
    return copy


def _is_selecting_automatically(group: Group) -> bool:
    """Return whether we are about to choose a replica in a failover that no operator requested."""
    return group.failover.state is State.SELECT_SLAVE and group.failover.mode is Mode.AUTOMATIC


def _earliest_start_ms(nodes: list[MonitoredNode]) -> int:
    """Return the earliest time at which one of these servers can have started."""
    return min(freshness.started_at_ms(node) for node in nodes) - freshness.INFO_RESOLUTION_MS


def _failed_at_ms(group: Group, down_since_ms: int) -> int:
    """Return when the primary became SDOWN, or would have if TILT had not postponed that."""
    silent_since_ms = group.primary.link.pong_ms + group.shared.periods.ping_ms
    return min(down_since_ms, silent_since_ms + group.settings.down_after_ms)


def _away_since_ms(group: Group, now_ms: int, node: MonitoredNode) -> int:
    """Return since when a server counts as away. That time does not run before it is SDOWN."""
    if node.down_since_ms is None:
        return now_ms
    if node is group.primary:
        return _failed_at_ms(group, node.down_since_ms)
    return node.down_since_ms


def _may_bring_data(group: Group, now_ms: int, node: MonitoredNode) -> bool:
    """Return whether a server is away or loading, and had the data when it was last seen."""
    is_away = not group.is_responsive(now_ms, node) or node.is_rebooting
    # That the primary's last INFO showed no keys proves nothing: it has accepted writes since.
    return is_away and (node is group.primary or freshness.has_data(group, node))


def has_lost_data(group: Group) -> bool:
    """Return whether the primary has lost data in a restart, and cannot copy it back."""
    return group.primary.report.guard_state == "holding" and any(
        _has_keys_to_lose(group, node) for node in group.replicas.values()
    )


def _has_keys_to_lose(group: Group, node: MonitoredNode) -> bool:
    if node.is_down or node.reported_ms is None:
        return False
    # A report from before the primary's restart proves nothing: keys may have arrived since.
    is_current = node.reported_ms > freshness.started_at_ms(group.primary)
    if is_current and (node.report.is_empty or node.report.is_synced):
        return False
    return freshness.has_data(group, node)
