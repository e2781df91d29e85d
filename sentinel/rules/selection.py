"""Replica selection: which replica the leader promotes.

The basis is "Replica selection and priority" in the Sentinel documentation (Redis:
``sentinelSelectSlave``). A replica is eligible if

1. it is not SDOWN, and its command link is open;
2. it has answered a PING within the last five ping periods;
3. its INFO comes from the current connection, and is no older than five ping periods if the primary
   is down, or three INFO periods otherwise;
4. its priority is not 0, which means *never*, and no other server has taken over its address;
5. it is not empty or foreign (``replication_history.py``) while a server with the data may be
   alive;
6. it lost its link to the primary at most ten times ``down-after-milliseconds`` before the primary
   failed.

If no replica is eligible, SENTINEL FAILOVER waives rule 6 for a primary that is down, and
rule 5 if no server with the data answers. The primary itself is a candidate too if it has become a
replica of a dead server (``detection.is_demoted_without_successor``).

Rule 6 cannot assess a server that has restarted or was detached. If such a server is the best one,
the rule is waived for the replicas that are known to have later data (``_is_ahead``).

The eligible servers are sorted by these criteria, the most important first:

1. a server that has already taken over, through an operator or a failover whose leader died: it
   reports the primary role, and our primary follows it, or we saw its promotion while our primary
   was down, or it had more data than any replica has;
2. the best evidence that it has the group's data (``replication_history.py``);
3. a replica before any other server that reports the primary role, whose data may have diverged;
4. a server whose replication history has not been replaced by a later one (``_is_superseded``);
5. a server that is not known to be out of date (``_is_stale``);
6. the lowest priority number;
7. the largest replication offset, so that as few writes as possible are lost;
8. the smallest run ID, so that every Sentinel would select the same replica.

INFO is requested as soon as the primary is SDOWN, and the selection waits briefly for the replies
(``has_fresh_info``), because offsets that are ten seconds old do not show which replica is ahead.

Differs from Redis: Redis has no eligibility rule 5, and sorts by criteria 6 to 8 only
(``compareSlavesForPromotion``). It can therefore promote a replica without the group's data.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Final

from pyredis.sentinel.model.events import Ineligibility, Rating, ReplicaIneligible, ReplicaSelected
from pyredis.sentinel.model.failover import Mode
from pyredis.sentinel.model.instances import Node
from pyredis.sentinel.rules.detection import is_demoted_without_successor, is_responsive
from pyredis.sentinel.rules.replication_history import (
    DataEvidence,
    data_evidence,
    follows_external,
    has_data,
    has_latest_history,
    is_unrelated,
    useful_offset,
)

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group

INFO_WAIT_MS: Final = 200  # longest wait for a fresh INFO; after that, the previous one is used


def why_ineligible(
    group: Group, now_ms: int, replica: Node, is_forced: bool = False
) -> Ineligibility | None:
    """Return why a server cannot be promoted, or None if it can: rules 1 to 6 above.

    ``is_forced`` waives those that SENTINEL FAILOVER may waive. Redis: ``sentinelSelectSlave``.
    """
    periods, primary = group.shared.periods, group.primary
    info_ms = 5 * periods.ping_ms if primary.is_down else 3 * periods.info_ms
    # It must be able to execute the promotion now.
    if is_lost(group, now_ms, replica):
        return Ineligibility.DOWN
    if not replica.link.is_open:
        return Ineligibility.DISCONNECTED
    if now_ms - replica.link.valid_reply_ms > 5 * periods.ping_ms:
        return Ineligibility.NO_RECENT_PING
    if not _has_reported(replica, now_ms - info_ms):  # its offset and priority may have changed
        return Ineligibility.NO_RECENT_INFO
    if replica.report.priority == 0:  # the operator's way to say never
        return Ineligibility.PRIORITY_ZERO
    # Differs from Redis: the entry must really lead to a replica of this group.
    if is_unrelated(group, replica):
        return Ineligibility.UNRELATED
    if replica is not primary and primary.report.is_primary and replica.is_same(primary):
        return Ineligibility.IS_PRIMARY
    # Differs from Redis: every other server would copy this replica, and lose the group's data.
    if not has_data(group, replica) and _data_holder(group, now_ms, replica, is_forced):
        is_empty = data_evidence(group, replica) is DataEvidence.EMPTY
        return Ineligibility.EMPTY if is_empty else Ineligibility.FOREIGN_DATA
    return None if is_forced and primary.is_down else _outdated(group, now_ms, replica)


def is_lost(group: Group, now_ms: int, node: Node) -> bool:
    """Return whether a candidate is down. A demoted primary is SDOWN although it answers."""
    return not is_responsive(group, now_ms, node) if node is group.primary else node.is_down


def _has_reported(node: Node, since_ms: int) -> bool:
    """Return whether an INFO has arrived since ``since_ms``, on the current connection.

    An earlier connection may have led to another process.
    """
    return node.info_ms is not None and node.info_ms >= max(since_ms, node.link.commands.since_ms)


def _data_holder(group: Group, now_ms: int, replica: Node, is_forced: bool) -> Node | None:
    """Return a server that would lose the group's data to an empty or foreign ``replica``."""
    is_empty = data_evidence(group, replica) is DataEvidence.EMPTY
    for node in group.nodes():
        # A silent server may be frozen or partitioned. Only a refused connection proves it dead.
        # That its last INFO showed no keys proves nothing: it may have accepted writes since.
        may_be_alive = is_responsive(group, now_ms, node) if is_forced else not node.link.is_refused
        if may_be_alive and has_data(group, node) and (is_empty or node.info_ms is not None):
            return node
    return None


def _outdated(group: Group, now_ms: int, replica: Node) -> Ineligibility | None:
    """Return why a replica's data may be much older than the primary's, or None."""
    primary, report, down_after_ms = group.primary, replica.report, group.settings.down_after_ms
    # Replicas lose a primary that restarts or is demoted long before it counts as down.
    lost_ms = now_ms if primary.down_since_ms is None else primary.down_since_ms
    if not primary.report.is_primary:
        lost_ms = min(lost_ms, primary.role_since_ms - group.shared.periods.info_ms)
    if primary.is_rebooting:
        lost_ms = min(lost_ms, primary.link.pong_ms)
    if primary.is_down:  # TILT postpones SDOWN by up to 30 s
        lost_ms = min(lost_ms, primary.link.pong_ms + down_after_ms)
    # Redis' limit. The time since the primary failed is not the replica's fault, so it is added.
    if report.link_down_ms > now_ms - lost_ms + 10 * down_after_ms:
        return Ineligibility.LINK_DOWN_TOO_LONG
    return None


def has_taken_over(group: Group, replica: Node) -> bool:
    """Return whether a replica has become the primary without a failover that we know of."""
    if not replica.report.is_primary or not has_data(group, replica):
        return False
    return (
        replica is group.followed_primary
        or replica.promoted_while_down
        or _was_ahead_of_all(group, replica)
    )


def _was_ahead_of_all(group: Group, promoted: Node) -> bool:
    """Return whether a server was ahead of all replicas, in one history, at its promotion."""
    replid, offset = promoted.report.replica_position
    others = [
        each.report.replica_position for each in _competitors(group) if not each.report.is_primary
    ]
    return bool(others) and all(other_id == replid and end < offset for other_id, end in others)


def _competitors(group: Group) -> list[Node]:
    return [each for each in group.replicas.values() if not each.is_down and has_data(group, each)]


def _is_superseded(group: Group, replica: Node) -> bool:
    """Return whether another replica has the primary's last history, and this one does not.

    A primary that restarts from an AOF starts a new history at offset 0, so a replica that missed
    the restart has the largest offset and the oldest data. A primary that restarts empty starts a
    new history too, and then that replica has the only copy. The number of keys tells the two cases
    apart: a later history counts only if it has at least half as many keys as this replica.
    """
    keys_needed = max(1, replica.report.key_count / 2)
    return not has_latest_history(group, replica) and any(
        has_latest_history(group, each) and each.report.key_count >= keys_needed
        for each in _competitors(group)
    )


def _is_stale(group: Group, replica: Node) -> bool:
    """Return whether a good priority must not outweigh what is known about a replica's data."""
    report = replica.report
    if follows_external(group, replica):
        return True  # a full sync may replace its data at any moment
    # It has restarted from an old file, or has dropped its offset (to 0 or 1) for a full sync.
    is_cut_off = report.has_never_synced or (not report.is_synced and report.offset <= 1)
    offset = useful_offset(group, replica)
    return is_cut_off and any(useful_offset(group, each) > offset for each in _competitors(group))


def rate(group: Group, replica: Node) -> Rating:
    """Return the eight criteria of the module docstring for a server."""
    report = replica.report
    return Rating(
        has_taken_over(group, replica),
        data_evidence(group, replica),
        report.is_primary,
        _is_superseded(group, replica),
        _is_stale(group, replica),
        report.priority,
        useful_offset(group, replica),
        replica.run_id,
    )


def sort_key(group: Group, replica: Node) -> tuple[int | str, ...]:
    """Return a candidate's sort key; the smallest is the best. A missing run ID sorts last."""
    rating = rate(group, replica)
    return (
        # Differs from Redis: the first five criteria keep a failover from erasing newer data.
        not rating.has_taken_over,
        rating.evidence,
        rating.reports_primary_role,
        rating.is_superseded,
        rating.is_stale,
        # Redis: compareSlavesForPromotion
        rating.priority,
        -rating.offset,
        not rating.run_id,
        rating.run_id.lower(),
    )


def candidates(group: Group, now_ms: int, mode: Mode = Mode.AUTOMATIC) -> list[Node]:
    """Return the eligible servers, the best first. ``mode`` matters to manual failovers only."""
    nodes = group.nodes() if is_demoted_without_successor(group) else list(group.replicas.values())
    if mode is Mode.COORDINATED:  # a primary hands over only to a replica that receives its stream
        nodes = [node for node in nodes if node.report.is_synced]
    eligible = [node for node in nodes if not why_ineligible(group, now_ms, node)]
    if mode is Mode.FORCED and not eligible:  # the operator accepts older data
        eligible = [
            node for node in nodes if not why_ineligible(group, now_ms, node, is_forced=True)
        ]
    key = partial(sort_key, group)
    if eligible:
        # Rule 6 must not exclude a replica in favor of a server with even older data.
        best = min(eligible, key=key)
        ahead = [node for node in nodes if node not in eligible and _is_ahead(node, best)]
        eligible += [
            node for node in ahead if not why_ineligible(group, now_ms, node, is_forced=True)
        ]
    return sorted(eligible, key=key)


def _is_ahead(replica: Node, unconnected: Node) -> bool:
    """Return whether a disconnected replica has later data than a server that never connected."""
    report, other = replica.report, unconnected.report
    if not report.link_down_ms or not (other.is_primary or other.has_never_synced):
        return False
    replid, offset = other.replica_position
    # Within one history the offsets decide. Otherwise the replica has later data if it was still
    # connected after the other server had started.
    if replid in report.replids:
        return report.offset > offset
    return report.link_down_ms < other.uptime_ms


def report_selection(group: Group, now_ms: int, eligible: list[Node]) -> None:
    """Emit the events for the leader's selection from ``eligible``; keep it for SENTINEL WHY."""
    attempt = group.failover
    attempt.ranking = ranking(group, now_ms, eligible)
    for node, reason in _excluded(group, now_ms, eligible):
        numbers = node.report.priority, node.report.link_down_ms
        group.emit(ReplicaIneligible(group.name, group.as_member(node), reason, *numbers))
    if eligible:
        ratings = tuple((group.as_member(node), rate(group, node)) for node in eligible)
        best, primary = group.as_member(eligible[0]), group.as_member(group.primary)
        is_odown = group.odown_since_ms is not None
        group.emit(ReplicaSelected(group.name, attempt.epoch, best, primary, is_odown, ratings))


def _excluded(
    group: Group, now_ms: int, eligible: list[Node]
) -> Iterator[tuple[Node, Ineligibility]]:
    """Yield each replica that is not in ``eligible``, with the reason."""
    for node in group.replicas.values():
        if node not in eligible:
            has_failed = node in group.failover.failed_targets
            other = Ineligibility.PROMOTION_FAILED if has_failed else Ineligibility.NOT_SYNCED
            yield node, why_ineligible(group, now_ms, node) or other


def ranking(group: Group, now_ms: int, eligible: list[Node]) -> list[str]:
    """Describe the ``eligible`` servers in order, then why each other replica is not eligible."""
    lines = []
    for rank, node in enumerate(eligible, 1):
        rating = rate(group, node)
        details = f"priority {rating.priority}, offset {node.report.offset}, run ID {node.run_id}"
        if rating.reports_primary_role:
            role = "has taken over" if rating.has_taken_over else "has data of its own"
            details = f"a primary that {role}, {details}"
        elif rating.is_superseded or rating.is_stale:
            details = f"a replica that is out of date, {details}"
        lines.append(f"{rank}. {node.name}: {details}")
    for node, reason in _excluded(group, now_ms, eligible):
        lines.append(f"-. {node.name}: {reason.value}{_details(group, now_ms, node, reason)}")
    return lines


def _details(group: Group, now_ms: int, node: Node, reason: Ineligibility) -> str:
    """Return the words that follow the text of ``reason`` in a ranking, or ""."""
    if reason is Ineligibility.LINK_DOWN_TOO_LONG:
        return f" for {node.report.link_down_ms // 1000} seconds"
    if reason is Ineligibility.PROMOTION_FAILED:
        return f": it {group.failover.failed_targets[node]}"
    lacks_data = reason in (Ineligibility.EMPTY, Ineligibility.FOREIGN_DATA)
    if lacks_data and (holder := _data_holder(group, now_ms, node, is_forced=False)):
        return f", and {holder.name} may have the group's data"
    return ""


def has_fresh_info(group: Group, now_ms: int, since_ms: int) -> bool:
    """Return whether every responsive replica has sent an INFO since ``since_ms``."""
    return all(
        _has_reported(replica, since_ms)
        for replica in group.replicas.values()
        if is_responsive(group, now_ms, replica)
    )
