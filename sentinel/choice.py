"""Which replica becomes the primary.

A replica is eligible if

1. it is not down, and its command link is open;
2. it has answered a PING within the last five ping periods;
3. its INFO is fresh: five ping periods if the primary is down, else three INFO periods;
4. its priority is not 0, which means *never*;
5. it has not been without its primary for much longer than we have: ten times down-after more. A
   primary that says it is a replica counts as down much later than its replicas may lose it, so
   then our time counts from the last INFO before. Redis' Sentinel may find no replica in this case.

Of those, the best has the smallest key:

1. one that has taken over already: it says that it is a primary, and our own one follows it, or it
   has become one under our eyes since ours is down, or with more of the data than any replica has.
   A failover that lost its leader did that, or an operator;
2. a replica. Any other that says it is a primary has data of its own, so it comes last;
3. the lowest priority;
4. the largest offset, so that as little as possible is lost;
5. the smallest run id, so that all Sentinels would choose the same.

INFO is asked as soon as the primary is down, and the choice waits for the answers for a moment
(``is_informed``): an offset that is ten seconds old would choose by accident.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from sentinel.health import responds
from sentinel.instances import Node

if TYPE_CHECKING:
    from sentinel.group import Group

INFO_WAIT_MS: Final = 200  # a replica that needs longer for an INFO is judged by the last one


def objection(group: Group, now_ms: int, replica: Node) -> str | None:
    """Why a replica cannot be promoted; None if it can."""
    periods, primary = group.shared.periods, group.primary
    down_ms = 0 if primary.down_since_ms is None else now_ms - primary.down_since_ms
    if not primary.report.is_primary:
        down_ms = max(down_ms, now_ms - primary.role_since_ms + periods.info_ms)
    info_ms = 5 * periods.ping_ms if primary.is_down else 3 * periods.info_ms
    without_primary_ms = down_ms + 10 * group.settings.down_after_ms
    if replica.is_down:
        return "it is down"
    if not replica.link.is_open:
        return "it is disconnected"
    if now_ms - replica.link.good_ms > 5 * periods.ping_ms:
        return "it has not answered PING lately"
    if replica.info_ms is None or now_ms - replica.info_ms > info_ms:
        return "its last INFO is too old"
    if replica.report.priority == 0:
        return "its priority is 0"
    if replica.report.link_down_ms > without_primary_ms:
        return f"it has been without its primary for {replica.report.link_down_ms // 1000} seconds"
    return None


def has_taken_over(group: Group, replica: Node) -> bool:
    """Whether a replica is the primary by now, though no failover that we know of made it so."""
    if replica is group.successor:
        return True
    return replica.report.is_primary and (replica.has_risen or _had_most(group, replica))


def _had_most(group: Group, promoted: Node) -> bool:
    """Whether it had the data of all other replicas when it became a primary, and more."""
    replid, offset = promoted.report.copied
    living = [each.report for each in group.replicas.values() if not each.is_down]
    others = [each.copied for each in living if not each.is_primary]
    return bool(others) and all(its_id == replid and end < offset for its_id, end in others)


def sort_key(group: Group, replica: Node) -> tuple[bool, bool, int, int, bool, str]:
    """What the smallest is the best by; a missing run id comes last."""
    report = replica.report
    return (
        not has_taken_over(group, replica),
        report.is_primary,
        report.priority,
        -report.offset,
        not replica.run_id,
        replica.run_id.lower(),
    )


def candidates(group: Group, now_ms: int, is_coordinated: bool = False) -> list[Node]:
    """The eligible replicas, the best first.

    A primary hands over (``is_coordinated``) only to one that receives its stream.
    """
    eligible = (
        node
        for node in group.replicas.values()
        if not objection(group, now_ms, node) and (node.report.is_synced or not is_coordinated)
    )
    return sorted(eligible, key=partial(sort_key, group))


def ranking(group: Group, now_ms: int, is_coordinated: bool = False) -> list[str]:
    """For people: the ``candidates`` with what orders them, and why the others are none."""
    eligible = candidates(group, now_ms, is_coordinated)
    lines = []
    for rank, node in enumerate(eligible, 1):
        report = node.report
        facts = f"priority {report.priority}, offset {report.offset}, run id {node.run_id}"
        if report.is_primary:
            role = "has taken over" if has_taken_over(group, node) else "has data of its own"
            facts = f"a primary that {role}, {facts}"
        lines.append(f"{rank}. {node.name}: {facts}")
    for node in group.replicas.values():
        if node not in eligible:
            reason = objection(group, now_ms, node) or "its link to the primary is down"
            lines.append(f"-. {node.name}: {reason}")
    return lines


def is_informed(group: Group, now_ms: int, since_ms: int) -> bool:
    """Whether all replicas that can answer have sent an INFO since that instant."""
    return all(
        replica.info_ms is not None and replica.info_ms >= since_ms
        for replica in group.replicas.values()
        if responds(group, now_ms, replica)
    )
