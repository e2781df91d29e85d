"""Snapshots of a node's state and of its view of other nodes. Taking one has no side effects.

``format.State`` describes the keys of a state. The node may be simulated or in a real process.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final, Protocol, TypedDict

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER
from pyredis.cluster.model import slots
from pyredis.cluster.rules.election import why_ineligible
from pyredis.cluster.rules.health import count_agreeing_voters
from pyredis.cluster.server import explain as cluster_explain
from pyredis.cluster.server.service import ClusterNode
from pyredis.lab.world.world import US_PER_MS
from pyredis.node.node import DataNode
from pyredis.protocol.client.replies import text
from pyredis.sentinel.model.failover import Mode
from pyredis.sentinel.rules.detection import confirms_sdown, down_at
from pyredis.sentinel.rules.election import next_attempt_ms, votes_needed
from pyredis.sentinel.server import explain as sentinel_explain
from pyredis.sentinel.server.service import SentinelNode

if TYPE_CHECKING:
    from pyredis.cluster.model.failover import Election
    from pyredis.lab.story.journal import Names
    from pyredis.lab.world.network import Route
    from pyredis.node.node import Node
    from pyredis.sentinel.model.group import Group

State = dict[str, Any]
_Timer = tuple[int, int, str]  # its end and its start on the node's monotonic clock, and its name

ID_DIGITS: Final = 8  # of a replication ID
_OVERDUE_MS: Final = 50  # every PING starts a timer; it is shown only if the reply is this late


class Clock(Protocol):
    """A node's monotonic clock, and its relation to the time of the story."""

    def monotonic_us(self) -> int:
        """Return the time on the node's monotonic clock."""

    def until_us(self, time_ms: int) -> int:
        """Return the time of the story at which the monotonic clock reaches ``time_ms``."""


def node_id(node: Node) -> str:
    """Return the ID of a Sentinel or a cluster node; "" for any other."""
    if isinstance(node, SentinelNode):
        return node.service.machine.settings.my_id
    return node.service.cluster.myself.id if isinstance(node, ClusterNode) else ""


def network_state(network: Mapping[tuple[str, str], Route]) -> State:
    """Return the blocked and the delayed routes among those of a network."""
    routes = sorted(network.items())
    return {
        "blocked": [[*hosts] for hosts, route in routes if route.blocked],
        "slow": [[*hosts, route.lag_us] for hosts, route in routes if route.lag_us],
    }


def node_state(node: Node, clock: Clock, names: Names) -> State:
    """Return the state of a running server."""
    if isinstance(node, SentinelNode):
        return _sentinel_state(node, clock, names)
    assert isinstance(node, DataNode)
    replication = node.replication
    followed = replication.address
    state = {
        "role": "replica" if followed else "primary",
        "primary": names.host(*followed) if followed else None,
        "link": replication.link_up,
        "priority": node.engine.config.replica_priority,
        **stream_state(node),
    }
    return state | _cluster_state(node, clock, names) if isinstance(node, ClusterNode) else state


def stream_state(node: DataNode) -> State:
    """Return a data node's position in its replication stream, and where that stream forked."""
    history = node.replication.history
    fork = [history.replid2[:ID_DIGITS], history.second_offset - 1]
    return {
        "offset": history.offset,
        "replid": history.replid[:ID_DIGITS],
        "fork": fork if history.second_offset > 0 else None,
    }


def _now_ms(clock: Clock) -> int:
    return clock.monotonic_us() // US_PER_MS


def _deadline(clock: Clock, timers: Iterator[_Timer]) -> State | None:
    """Return the timer that expires next, converted to virtual time, or None if none runs."""
    now_ms = _now_ms(clock)
    first = min((each for each in timers if now_ms < each[0] < NEVER), default=None)
    if first is None:
        return None
    at_ms, since_ms, name = first
    return {"name": name, "since": clock.until_us(since_ms), "at": clock.until_us(at_ms)}


def _sentinel_state(node: SentinelNode, clock: Clock, names: Names) -> State:
    def host(member: Any) -> str:
        return names.host(member.host, member.port)

    machine = node.service.machine
    groups = list(machine.groups.values())
    down = (each for group in groups for each in group.members() if each.is_down)
    active = (group.failover.state.value for group in groups if group.failover.is_active)
    return {
        "role": "sentinel",
        "primary": host(groups[0].announced_primary) if groups else None,
        "groups": {group.name: host(group.announced_primary) for group in groups},
        "epoch": machine.shared.current_epoch,
        "config_epoch": groups[0].config_epoch if groups else 0,
        "vote": (names.ids.get(groups[0].vote.leader) if groups else None),
        "suspects": sorted({host(each) for each in down}),
        "failed": [host(each.primary) for each in groups if each.odown_since_ms is not None],
        "phase": "tilt" if machine.shared.in_tilt else next(active, ""),
        "deadline": _deadline(clock, _sentinel_timers(node, clock, names)),
        "reports": next(_sentinel_reports(groups, _now_ms(clock), names), None),
        "ballot": next(_sentinel_ballots(groups, names), None),
    }


def _sentinel_reports(groups: list[Group], now_ms: int, names: Names) -> Iterator[State]:
    for group in groups:
        if group.primary.is_down:
            others = sum(confirms_sdown(group, now_ms, peer) for peer in group.peers.values())
            about = names.host(group.primary.host, group.primary.port)
            yield {"about": about, "count": 1 + others, "needed": group.settings.quorum}


def _sentinel_ballots(groups: list[Group], names: Names) -> Iterator[State]:
    for group in groups:
        if group.failover.is_active and group.failover.mode is not Mode.FORCED:
            votes = {peer.run_id: peer.reported_vote for peer in group.peers.values()}
            wanted = group.my_id, group.failover.epoch
            voters = (
                names.named(voter)
                for voter, vote in {group.my_id: group.vote, **votes}.items()
                if (vote.leader, vote.epoch) == wanted
            )
            yield {"epoch": wanted[1], "voters": [*voters], "needed": votes_needed(group)}


def _sentinel_timers(node: SentinelNode, clock: Clock, names: Names) -> Iterator[_Timer]:
    machine = node.service.machine
    if machine.shared.in_tilt:
        yield machine.tilt.ends_ms, machine.tilt.since_ms, "TILT"
        return
    for group in machine.groups.values():
        primary = group.primary
        since_ms = primary.link.ping_pending_since_ms
        if not primary.is_down and since_ms is not None and since_ms + _OVERDUE_MS < _now_ms(clock):
            name = f"down-after of {names.host(primary.host, primary.port)}"
            yield down_at(group, primary)[0], since_ms, name
        if group.odown_since_ms is not None and not group.failover.is_active:
            yield next_attempt_ms(group), group.voted_ms, "wait for the last attempt"
            if delay := group.extensions.delay(_now_ms(clock)):
                yield delay.end_ms, group.odown_since_ms, "election delay"


def _cluster_state(node: ClusterNode, clock: Clock, names: Names) -> State:
    cluster, ids = node.service.cluster, names.ids
    election = None if why_ineligible(cluster) else cluster.election  # the last one is kept
    return {
        "epoch": cluster.current_epoch,
        "config_epoch": cluster.myself.config_epoch,
        "vote": ids.get(cluster.voted_for or ""),
        "suspects": sorted(names.named(each.id) for each in cluster.pfail_nodes),
        "failed": sorted(names.named(each.id) for each in cluster.fail_nodes),
        "phase": "" if election is None else "delay" if election.epoch is None else "election",
        "deadline": _deadline(clock, _cluster_timers(node, clock, names)),
        "slots": [[*each] for each in slots.ranges(cluster.myself.slots)],
        **_open_slots(node, names),
        "ok": cluster.is_ok,
        "primaries": sorted(ids.get(each.id, each.id[:8]) for each in cluster.voters()),
        **_cluster_counts(node, names, election),
    }


def _cluster_counts(node: ClusterNode, names: Names, election: Election | None) -> State:
    """Return the keys for the reports and the votes that a cluster node is collecting."""
    cluster = node.service.cluster
    counts: State = {"reports": None, "ballot": None}
    suspects = [(count_agreeing_voters(cluster, each), each.id) for each in cluster.pfail_nodes]
    if suspects:
        count, suspect = max(suspects)
        needed = majority(len(cluster.voters()))
        counts["reports"] = {"about": names.named(suspect), "count": count, "needed": needed}
    if election is not None and election.epoch is not None:
        voters, needed = sorted(map(names.named, election.votes)), majority(len(cluster.voters()))
        counts["ballot"] = {"epoch": election.epoch, "voters": voters, "needed": needed}
    return counts


def _open_slots(node: ClusterNode, names: Names) -> State:
    """Return the keys for the slots that are moving."""
    cluster = node.service.cluster
    moves: dict[str, Counter[str]] = {"migrating": Counter(), "importing": Counter()}
    for key, peers in (("migrating", cluster.migrating), ("importing", cluster.importing)):
        for slot, peer in peers.items():
            moves[key][peer.id] |= 1 << slot
    return {
        key: [[*each, names.named(peer)] for peer in masks for each in slots.ranges(masks[peer])]
        for key, masks in moves.items()
    }


def _cluster_timers(node: ClusterNode, clock: Clock, names: Names) -> Iterator[_Timer]:
    cluster, overdue_ms = node.service.cluster, _now_ms(clock) - _OVERDUE_MS
    for peer in cluster.nodes.values():
        since_ms = peer.silent_since_ms()
        if since_ms is not None and since_ms < overdue_ms:
            name = f"node timeout of {names.named(peer.id)}"
            yield since_ms + cluster.node_timeout_ms, since_ms, name
    if (election := cluster.election) is not None and election.start_ms > cluster.now_ms:
        yield election.start_ms, election.scheduled_ms, "election delay"


class Answer(TypedDict):
    """A reply to SENTINEL WHY or CLUSTER WHY. ``format.Event`` describes the keys."""

    group: str
    lines: list[str]
    unmet: str
    manual: bool


def why(node: Node, clock: Clock, names: Names) -> Iterator[Answer]:
    """Yield a node's answer for each group. Its first line is that on the failover."""
    if isinstance(node, SentinelNode):
        machine, now_ms = node.service.machine, _now_ms(clock)
        for name, group in machine.groups.items():
            yield Answer(
                group=name,
                lines=_lines(sentinel_explain.why(group, machine.tilt, now_ms), names),
                unmet=sentinel_explain.first_unmet(group, machine.tilt, now_ms)[0].name,
                manual=group.failover.is_active and group.failover.mode is not Mode.AUTOMATIC,
            )
    elif isinstance(node, ClusterNode):
        cluster = node.service.cluster
        lines = _lines(cluster_explain.why(cluster), names)
        unmet, is_manual = (
            cluster_explain.first_unmet(cluster)[0],
            cluster.manual_failover.is_electing,
        )
        yield Answer(group="", lines=lines, unmet=unmet.name, manual=is_manual)


def _lines(answer: dict[bytes, Any], names: Names) -> list[str]:
    return [
        f"{topic.decode()}: {names.named(text(line))}"
        for topic, value in {b"failover": None, **answer}.items()
        for line in (value if isinstance(value, list) else [value])
        if line
    ]
