"""CLUSTER WHY: what blocks a failover.

Each answer checks the conditions in the same order as the rules, and stops at the first that is not
met, so it names the one thing that has to change. Nothing is decided here: reasons, deadlines and
counts come from the functions that the rules use.
"""

from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from pyredis.base.quorum import majority
from pyredis.cluster.model import slots
from pyredis.cluster.model.events import DownReason, Ineligibility
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import availability, election, health
from pyredis.replication.guard.guard import EXPLANATIONS

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

_INELIGIBLE: Final = {
    Ineligibility.NOT_A_REPLICA: "it is a primary",
    Ineligibility.PRIMARY_UNKNOWN: "its primary is unknown",
    Ineligibility.LOADING: "it is loading its dataset",
    Ineligibility.PRIMARY_NOT_FAILED: "its primary is not flagged FAIL",
    Ineligibility.PRIMARY_WITHOUT_SLOTS: "its primary has no slots",
    Ineligibility.NO_FAILOVER: "cluster-replica-no-failover is set",
    Ineligibility.PAUSE_ENDING: "its primary is about to end the pause of this manual failover",
}
_TAKEOVER: Final = "CLUSTER FAILOVER TAKEOVER promotes it without votes."
_OVERRULED: Final = (Ineligibility.NO_FAILOVER, Ineligibility.DATA_TOO_OLD)


class Wait(Enum):
    """What an eligible replica is waiting for."""

    DELAY = auto()
    VOTES = auto()


class Finding(Enum):
    """A problem that the answer mentions besides the first unmet condition."""

    CANNOT_FLAG_FAIL = auto()  # This replica reaches too few voters to see its primary flagged.
    REFUSES_CLIENTS = auto()
    SUSPECTS_NODE = auto()
    GUARDED = auto()  # startup-guard protects the replicas of this node.


def why(cluster: Cluster) -> dict[bytes, object]:
    """Return the reply of CLUSTER WHY: a map from each topic to a line or a list of lines.

    The topic ``codes`` is for programs. It has the name of the first unmet condition, and then
    that of each ``Finding``.
    """
    unmet, explanation = first_unmet(cluster)
    answers: dict[str, str | list[str]] = {
        "state": _state(cluster) + _guard(cluster),
        "failover": explanation,
        "suspects": [_pfail(cluster, node) for node in cluster.pfail_nodes],
        "replicas": _replicas(cluster),
        "votes": list(cluster.recent_votes),
        "last-attempt": [cluster.last_win] if cluster.last_win else [],
        "codes": [code.name for code in (unmet, *_findings(cluster, unmet))],
    }
    return {topic.encode(): _encoded(answer) for topic, answer in answers.items()}


def _findings(cluster: Cluster, unmet: Ineligibility | Wait) -> list[Finding]:
    applies = {
        Finding.CANNOT_FLAG_FAIL: _cannot_flag_fail(cluster, unmet),
        Finding.REFUSES_CLIENTS: not cluster.is_ok,
        Finding.SUSPECTS_NODE: bool(cluster.pfail_nodes),
        Finding.GUARDED: bool(cluster.server.guard_state()),
    }
    return [finding for finding in Finding if applies[finding]]


def _cannot_flag_fail(cluster: Cluster, unmet: Ineligibility | Wait) -> bool:
    return unmet is Ineligibility.PRIMARY_NOT_FAILED and not health.has_majority(cluster)


def _encoded(answer: str | list[str]) -> bytes | list[bytes]:
    return answer.encode() if isinstance(answer, str) else [line.encode() for line in answer]


def name(node: KnownNode) -> str:
    """Return ``host:port`` for display, or "this node" if the node has no port recorded."""
    return f"{node.host}:{node.port}" if node.port else "this node"


def seconds(duration_ms: int) -> str:
    """Format a duration for display, such as ``1.5 s``."""
    return f"{duration_ms / 1000:.1f} s"


def _guard(cluster: Cluster) -> str:
    state = cluster.server.guard_state()
    return f"; but it has restarted, and startup-guard {EXPLANATIONS[state]}" if state else ""


def _state(cluster: Cluster) -> str:
    if cluster.is_ok:
        return "ok: this node serves clients"
    reason = availability.why_down(cluster)
    if reason is DownReason.NO_MAJORITY:
        return f"fail: {_no_majority(cluster)}"
    if reason is DownReason.UNASSIGNED_SLOTS:
        return f"fail: {(slots.ALL & ~cluster.table.owned).bit_count()} slots have no owner"
    if reason is DownReason.FAILED_OWNER:
        failed = ", ".join(node.id for node in cluster.fail_nodes if node.is_voter)
        return f"fail: these primaries with slots are flagged FAIL: {failed}"
    wait_ms = max(0, availability.ready_ms(cluster) - cluster.now_ms)
    return f"fail for another {seconds(wait_ms)}: this primary may have been replaced"


def _no_majority(cluster: Cluster) -> str:
    reachable = health.reachable_voters(cluster)
    count = len(cluster.voters())
    if not count:
        return "no primary has slots"
    return f"{reachable} of {count} voters are reachable, {majority(count)} are needed"


def _ineligible(cluster: Cluster, reason: Ineligibility) -> str:
    if reason is Ineligibility.DATA_TOO_OLD:
        if (age_ms := cluster.server.silence_ms()) is None:
            return "it has not synchronized with its primary"
        return (
            f"its data is {age_ms} ms old, and "
            f"cluster-replica-validity-factor allows {election.max_data_age_ms(cluster)} ms"
        )
    return _INELIGIBLE[reason]


def first_unmet(cluster: Cluster) -> tuple[Ineligibility | Wait, str]:
    """Return the first condition that keeps this node from taking over, and a sentence on it."""
    reason = election.why_ineligible(cluster)
    attempt = cluster.election
    if reason is not None:
        way_out = ". CLUSTER FAILOVER FORCE promotes it anyway." if reason in _OVERRULED else ""
        if _cannot_flag_fail(cluster, reason):
            way_out = f", and cannot be: {_no_majority(cluster)}. {_TAKEOVER}"
        return reason, f"this node is not a candidate: {_ineligible(cluster, reason)}{way_out}"
    if attempt is None or attempt.epoch is None:
        wait_ms = 0 if attempt is None else max(0, attempt.start_ms - cluster.now_ms)
        return Wait.DELAY, (
            f"this node requests votes in {wait_ms} ms: {election.rank(cluster)} other replicas of "
            f"{name(cluster.myself.shard)} have more data"
        )
    count = len(attempt.votes)
    needed = majority(len(cluster.voters()))
    text = f"this node has {count} of the {needed} votes needed in epoch {attempt.epoch}"
    if not health.has_majority(cluster):
        text += f", and only {_no_majority(cluster)}"
    wait = seconds(max(0, election.retry_ms(cluster, attempt) - cluster.now_ms))
    return Wait.VOTES, f"{text}. It may try again in {wait}. {_TAKEOVER}"


def _pfail(cluster: Cluster, node: KnownNode) -> str:
    count = health.count_agreeing(cluster, node)
    voters = cluster.voters()
    silence = seconds(cluster.now_ms - (node.ping_pending_since_ms or cluster.now_ms))
    line = f"{name(node)} has not answered for {silence}; "
    line += f"{count} of {len(voters)} voters flag it PFAIL"
    if count < majority(len(voters)):
        line += f", {majority(len(voters))} are needed for FAIL"
    return line


def _replicas(cluster: Cluster) -> list[str]:
    """List the replicas that could replace our shard's primary, in election order."""
    nodes = [node for node in election.siblings(cluster) if node.health is Health.OK]
    if cluster.myself.is_replica:
        nodes.append(cluster.myself)
    offsets = {node: node.offset for node in nodes} | {cluster.myself: cluster.server.offset()}
    nodes.sort(key=lambda node: (-offsets[node], node.id))
    return [
        f"{rank}. {name(node)}: offset {offsets[node]}, id {node.id}"
        for rank, node in enumerate(nodes, 1)
    ]
