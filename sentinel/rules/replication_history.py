"""Classification of servers by whether they hold the group's data, as far as INFO shows.

Promoting a server replaces the data of all others with its own. An offset alone does not show what
that costs, because offsets are comparable only within one replication history. So the group
remembers the replication IDs that its primaries have reported, and each server is classified by
them (``DataEvidence``). The IDs are not saved: after a restart of Sentinel, the server's role, link
status and keyspace decide alone.

Differs from Redis: Redis' Sentinel reads neither replication IDs nor the keyspace, and promotes an
empty replica, or one with another group's data, if that replica has the best priority or offset.
"""

from __future__ import annotations

from enum import IntEnum
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.info import Report
    from pyredis.sentinel.model.instances import Node

REPLIDS_MAX: Final = 16


class DataEvidence(IntEnum):
    """The evidence that a server has the group's data; smaller is better."""

    PROVEN = 0  # it has a replication ID of one of the group's primaries
    LIKELY = 1  # it has been connected as a replica, and follows a member of the group
    UNKNOWN = 2  # it has keys, but nothing links them to the group: loaded from an AOF, for example
    EMPTY = 3  # it has no keys, and has not synchronized since it started
    FOREIGN = 4  # it has copied a server outside the group


def record_replids(group: Group, report: Report) -> None:
    """Record the replication IDs in an INFO of the group's primary."""
    if report.is_primary and not report.is_guarded:
        known = [each for each in group.replids if each not in report.replids]
        group.replids = [*known, *report.replids][-REPLIDS_MAX:]


def data_evidence(group: Group, node: Node) -> DataEvidence:
    """Classify a server by its last INFO. A server that has sent none is ``LIKELY``."""
    report = node.report
    is_unconnected = report.is_primary or report.has_never_synced
    if is_unrelated(group, node):
        return DataEvidence.FOREIGN
    # It had the data when it was promoted, or our primary has synchronized with it since.
    if node.promoted_while_down or (
        group.primary.report.is_synced and node is group.followed_primary
    ):
        return DataEvidence.PROVEN
    # The snapshot of a first full sync has the group's replication ID, and often no keys.
    if is_unconnected and report.is_empty and node not in (group.primary, group.followed_primary):
        return DataEvidence.EMPTY
    if shares_history(group, node):
        return DataEvidence.PROVEN
    if is_unconnected:  # it replicates from no server, so only its keys are evidence
        return DataEvidence.EMPTY if report.is_empty else DataEvidence.UNKNOWN
    is_foreign = follows_external(group, node) and not _has_sibling(group, node)
    return DataEvidence.FOREIGN if is_foreign else DataEvidence.LIKELY


def _has_sibling(group: Group, node: Node) -> bool:
    """Return whether a replica of the primary has the same history as this server.

    The address that the server follows then leads to the primary too, for example through NAT.
    """
    return any(
        group.primary.is_at(*each.report.primary)
        and not each.report.has_never_synced
        and not set(each.report.replids).isdisjoint(node.report.replids)
        for each in group.replicas.values()
    )


def shares_history(group: Group, node: Node) -> bool:
    """Return whether a server has a replication ID of one of the group's primaries."""
    return any(each in group.replids for each in node.report.replids)


def has_latest_history(group: Group, node: Node) -> bool:
    """Return whether a server shares a replication ID with the primary's last INFO."""
    report = group.primary.report
    return report.is_primary and any(each in report.replids for each in node.report.replids)


def is_unrelated(group: Group, node: Node) -> bool:
    """Return whether an unrelated server seems to have taken over a replica's address.

    Nothing links such a server to this group, and either the host name that led to its address
    no longer resolves, or its replication ID belongs to another group.

    Differs from Redis: Redis makes any server at a known address a replica, which erases its data.
    """
    report = node.report
    if node is group.primary or node.has_shared_history or not (report.replids and group.replids):
        return False
    if shares_history(group, node) or (report.primary[0] and not follows_external(group, node)):
        return False
    return group.shared.names.has_failed(node.host) or any(
        shares_history(other, node) and set(other.replids).isdisjoint(group.replids)
        for other in group.shared.groups
    )


def carries_hellos(group: Group, node: Node) -> bool:
    """Return whether hello messages may be sent and received through this server.

    An unrelated server's Sentinels may use the same group name. If hello messages were exchanged
    with them, both groups would adopt one primary, and the other's data would be erased.
    """
    is_unchecked = node.full_info_ms < node.link.commands.since_ms
    if is_unchecked and group.shared.names.has_failed(node.host):
        return False
    return not is_unrelated(group, node)


def is_own_replica(group: Group, node: Node) -> bool:
    """Return whether a server may be made a replica of the primary."""
    return not node.is_same(group.primary) and not is_unrelated(group, node)


def has_data(group: Group, node: Node) -> bool:
    """Return whether a server is neither empty nor foreign."""
    return data_evidence(group, node) < DataEvidence.EMPTY


def follows_external(group: Group, node: Node) -> bool:
    """Return whether a server replicates from an address outside the group."""
    host, port = node.report.primary
    return bool(host) and not group.primary.is_at(host, port) and group.find(host, port) is None


def useful_offset(group: Group, node: Node) -> int:
    """Return a server's replication offset, not counting writes that the primary never received.

    A server that is still on the primary's previous replication ID is credited only up to the
    offset at which the primary was promoted.
    """
    replid, fork = group.primary.report.replica_position
    report = node.report
    if group.primary.report.is_primary and report.replids[:1] == (replid,):
        return min(report.offset, fork)
    return report.offset
