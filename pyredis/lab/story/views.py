"""Snapshots of a node's state and of its view of other nodes. Taking one has no side effects.

``format.State`` describes the keys of a state.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

from pyredis.client.replies import text
from pyredis.cluster.model import slots
from pyredis.cluster.rules.election import delay_end_ms
from pyredis.cluster.server import explain as cluster_explain
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.nodes.server import SimDataNode
from pyredis.lab.sentinel.process import SimSentinelNode
from pyredis.lab.world.world import US_PER_MS
from pyredis.sentinel.rules.detection import down_at_ms
from pyredis.sentinel.server import explain as sentinel_explain
from pyredis.timers import NEVER

if TYPE_CHECKING:
    from types import CodeType

    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.story.journal import Journal
    from pyredis.lab.world.network import SimNetwork

State = dict[str, Any]
_Timer = tuple[int, int, str]  # its end and its start on the node's monotonic clock, and its name

_OVERDUE_MS: Final = 50  # every PING starts a timer; it is shown only if the reply is this late


def node_id(node: SimNode) -> str:
    """Return the ID of a Sentinel or a cluster node; "" for any other."""
    if isinstance(node, SimSentinelNode):
        return node.sentinel.settings.my_id
    return node.cluster.myself.id if isinstance(node, SimClusterNode) else ""


def network_state(network: SimNetwork) -> State:
    """Return the blocked and the delayed routes of the network."""
    routes = sorted(network.routes.items())
    return {
        "blocked": [[*hosts] for hosts, route in routes if route.blocked],
        "slow": [[*hosts, route.lag_us] for hosts, route in routes if route.lag_us],
    }


def node_state(node: SimNode, journal: Journal) -> State:
    """Return the state of a running server."""
    if isinstance(node, SimSentinelNode):
        return _sentinel_state(node, journal)
    assert isinstance(node, SimDataNode)
    replication = node.parts.replication
    followed = replication.address
    state = {
        "role": "replica" if followed else "primary",
        "primary": journal.host(followed[0]) if followed else None,
        "offset": replication.history.offset,
        "link": replication.link_up,
    }
    return state | _cluster_state(node, journal) if isinstance(node, SimClusterNode) else state


def _now_ms(node: SimNode) -> int:
    return node.clock.monotonic_us() // US_PER_MS


def _deadline(node: SimNode, timers: Iterator[_Timer]) -> State | None:
    """Return the timer that expires next, converted to virtual time, or None if none runs."""
    now_ms = _now_ms(node)
    first = min((each for each in timers if now_ms < each[0] < NEVER), default=None)
    if first is None:
        return None
    at_ms, since_ms, name = first
    return {"name": name, "since": node.clock.until_us(since_ms), "at": node.clock.until_us(at_ms)}


def _sentinel_state(node: SimSentinelNode, journal: Journal) -> State:
    machine, host = node.sentinel, journal.host
    groups = list(machine.groups.values())
    down = (each for group in groups for each in group.members() if each.is_down)
    active = (group.failover.state.value for group in groups if group.failover.is_active)
    return {
        "role": "sentinel",
        "primary": host(groups[0].primary.host) if groups else None,
        "groups": {group.name: host(group.primary.host) for group in groups},
        "epoch": machine.shared.current_epoch,
        "config_epoch": groups[0].config_epoch if groups else 0,
        "vote": (journal.ids.get(groups[0].vote.leader) if groups else None),
        "suspects": sorted({host(each.host) for each in down}),
        "failed": [host(each.primary.host) for each in groups if each.odown_since_ms is not None],
        "phase": "tilt" if machine.shared.in_tilt else next(active, ""),
        "deadline": _deadline(node, _sentinel_timers(node, journal)),
    }


def _sentinel_timers(node: SimSentinelNode, journal: Journal) -> Iterator[_Timer]:
    machine = node.sentinel
    if machine.shared.in_tilt:
        yield machine.tilt.ends_ms, machine.tilt.since_ms, "TILT"
        return
    for group in machine.groups.values():
        primary, schedule = group.primary, group.schedule
        since_ms = primary.link.ping_pending_since_ms
        if not primary.is_down and since_ms is not None and since_ms + _OVERDUE_MS < _now_ms(node):
            name = f"down-after of {journal.host(primary.host)}"
            yield down_at_ms(group, primary), since_ms, name
        if group.odown_since_ms is not None and not group.failover.is_active:
            yield schedule.start_ms, group.odown_since_ms, "election"
            yield schedule.retry_ms, group.failover.state_ms, "retry"
            yield schedule.wait_end_ms, schedule.voted_ms, "wait for the leader"


def _cluster_state(node: SimClusterNode, journal: Journal) -> State:
    cluster, ids = node.cluster, journal.ids
    election = cluster.election
    return {
        "epoch": cluster.current_epoch,
        "config_epoch": cluster.myself.config_epoch,
        "vote": ids.get(cluster.voted_for or ""),
        "suspects": sorted(journal.named(each.id) for each in cluster.pfail_nodes),
        "failed": sorted(journal.named(each.id) for each in cluster.fail_nodes),
        "phase": "" if election is None else "delay" if election.epoch is None else "election",
        "deadline": _deadline(node, _cluster_timers(node, journal)),
        "slots": [[*each] for each in slots.ranges(cluster.myself.slots)],
        "ok": cluster.is_ok,
        "primaries": sorted(ids.get(each.id, each.id[:8]) for each in cluster.voters()),
    }


def _cluster_timers(node: SimClusterNode, journal: Journal) -> Iterator[_Timer]:
    cluster, overdue_ms = node.cluster, _now_ms(node) - _OVERDUE_MS
    for peer in cluster.nodes.values():
        since_ms = peer.silent_since_ms()
        if since_ms is not None and since_ms < overdue_ms:
            name = f"node timeout of {journal.named(peer.id)}"
            yield since_ms + cluster.node_timeout_ms, since_ms, name
    if (election := cluster.election) is not None and election.epoch is None:
        yield delay_end_ms(cluster, election), election.scheduled_ms, "election"


def why(node: SimNode, journal: Journal) -> Iterator[tuple[str, list[str]]]:
    """Yield each group with the lines of SENTINEL WHY or CLUSTER WHY, "failover" first."""
    if isinstance(node, SimSentinelNode):
        for name, group in node.sentinel.groups.items():
            answer = sentinel_explain.why(group, node.sentinel.tilt, _now_ms(node))
            yield name, _lines(answer, journal)
    elif isinstance(node, SimClusterNode):
        # Counting failure reports also discards the expired ones, which an observer must not do.
        reports = {each: dict(each.failure_reports) for each in node.cluster.pfail_nodes}
        answer = cluster_explain.why(node.cluster)
        for each, saved in reports.items():
            each.failure_reports = saved
        yield "", _lines(answer, journal)


def why_code(node: SimNode) -> CodeType:
    """Return the code of the function that finds the first unmet condition of a failover."""
    module = sentinel_explain if isinstance(node, SimSentinelNode) else cluster_explain
    code: CodeType = module._failover.__code__
    return code


def _lines(answer: dict[bytes, Any], journal: Journal) -> list[str]:
    return [
        f"{topic.decode()}: {journal.named(text(line))}"
        for topic, value in {b"failover": None, **answer}.items()
        for line in (value if isinstance(value, list) else [value])
        if line
    ]
