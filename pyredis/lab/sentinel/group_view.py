"""Which hosts belong to a monitored group, and whether they agree on a working primary.

A group has no fixed list of members: it consists of what its Sentinels have discovered. The
liveness checks apply to a part of it, such as the hosts without a recent fault. That is a *view*.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.config.ha_extensions import ExtensionName
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.protocol.client.replies import text
from pyredis.sentinel.model.identity import PROBE_MS
from pyredis.sentinel.rules.election import count_voters, votes_needed

if TYPE_CHECKING:
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.sentinel.process import SimSentinelNode
    from pyredis.sentinel.model.group import Group


SLACK_US: Final = 1500 * US_PER_MS
"""Added to time limits, for an election, a promotion, and their disk writes."""
PERIOD_US: Final = US_PER_S
"""The interval of the periodic checks."""


@dataclass
class GroupRecord:
    """What the liveness checks remember about one group."""

    name: str
    is_exempt: bool = False  # two primaries have the same config epoch
    tilt_us: int = 0  # the end of the last justified TILT
    tilt_before_sdown_us: int = 0  # the same, of a Sentinel that did not see the primary as SDOWN
    watched_us: dict[str, int] = field(default_factory=dict)  # by Sentinel: start of monitoring
    # By Sentinel ID: the address of each node that it has known since its last reset, or that it
    # has had the time to discover.
    addresses: dict[str, dict[str, str]] = field(default_factory=dict)
    # By Sentinel ID and replica: since when the primary's INFO would name this unknown replica.
    discoverable_us: dict[tuple[str, str], int] = field(default_factory=dict)


class GroupView(NamedTuple):
    """The Sentinels and data nodes of a group to which a check applies."""

    run: Simulation
    record: GroupRecord
    groups: dict[SimSentinelNode, Group]  # what each Sentinel knows
    nodes: list[SimDataNode]

    @property
    def primary_name(self) -> str:
        """The primary according to the first Sentinel. All agree unless there is an ``outage``."""
        return self._name_of(next(iter(self.groups.values())))

    @property
    def down_after_us(self) -> int:
        """The longest down-after of these Sentinels."""
        return max(each.settings.down_after_ms for each in self.groups.values()) * US_PER_MS

    @property
    def has_majority(self) -> bool:
        """Whether these Sentinels are enough to elect a leader."""
        return all(
            len(self.groups) >= votes_needed(count_voters(group), group.settings.quorum)
            for group in self.groups.values()
        )

    def outage(self) -> str:
        """Return why the group lacks a single agreed, writable primary, or "" if it has one."""
        named = {node.name: self._name_of(group) for node, group in self.groups.items()}
        if len(set(named.values())) != 1:
            return ", ".join(f"{node} names {primary}" for node, primary in named.items())
        name = self.primary_name
        primary = self.run.nodes.get(name)
        if primary not in self.nodes:
            return f"all Sentinels name {name}, which cannot be reached"
        if not serves(primary):
            role = text(primary.ask_now("ROLE"))
            return f"all Sentinels name {name}, which accepts no writes: {role}"
        for node in self.nodes:
            if node is not primary and node.engine.role == "master":
                return f"all Sentinels name {name}, but {node.name} is a primary too"
        return ""

    def replication_problem(self) -> str:
        """Return why the group has an outage or a server that does not follow its primary.

        Return "" if it has neither.
        """
        if problem := self.outage():
            return problem
        primary = self.primary_name
        for node in self.nodes:
            if node.name != primary and not self.follows(node, primary):
                role = text(node.ask_now("ROLE"))
                return f"{primary} is the primary, but the ROLE of {node.name} is {role}"
        return ""

    def follows(self, node: SimDataNode, primary: str) -> bool:
        """Return whether a server is a connected replica of ``primary``."""
        match text(node.ask_now("ROLE")).split():
            case ["slave", host, port, "connected", *_]:
                return self.run.node_at(host, port) == primary
        return False

    def is_discoverable(self, node: SimDataNode, group: Group) -> bool:
        """Return whether one Sentinel's primary is in this view, and has a server as a replica."""
        primary = self._name_of(group)
        return self.run.nodes.get(primary) in self.nodes and self.follows(node, primary)

    def latest_primary(self) -> SimDataNode | None:
        """Return the primary with the greatest config epoch, or None if no node has its address."""
        latest = max(self.groups.values(), key=lambda group: group.config_epoch)
        return self.run.nodes.get(self._name_of(latest))

    def left_behind(self) -> dict[SimSentinelNode, Group]:
        """Return the Sentinels that monitor an unused address, while others have found the primary.

        Only those with the latest config epoch count, since a hello message corrects the rest.
        """
        epoch = max(group.config_epoch for group in self.groups.values())
        latest = {node: each for node, each in self.groups.items() if each.config_epoch == epoch}
        lost = {
            node: each for node, each in latest.items() if self._name_of(each) not in self.run.nodes
        }
        return lost if lost != latest else {}

    def names_running_primary(self) -> bool:
        """Return whether any of these Sentinels takes one of these servers for the primary."""
        named = (self.run.nodes.get(self._name_of(each)) for each in self.groups.values())
        return any(each in self.nodes for each in named)

    def can_name_primary(self, failed_us: int) -> bool:
        """Return whether a majority understands some Sentinel's address of the failed primary.

        A vote request names the primary by its address. Only a running server can show that an IPv4
        and an IPv6 address are both its own, so a Sentinel that has started after ``failed_us``
        cannot know that, nor can one that has missed a short life of the primary. In Redis, no
        Sentinel ever knows it.
        """
        uses_ipv6 = {node: ":" in group.primary.host for node, group in self.groups.items()}
        for is_ipv6 in set(uses_ipv6.values()):
            voters = {
                node: group
                for node, group in self.groups.items()
                if uses_ipv6[node] == is_ipv6 or self._could_probe(node, failed_us)
            }
            if self._replace(groups=voters).has_majority:
                return True
        return False

    def _could_probe(self, node: SimSentinelNode, failed_us: int) -> bool:
        """Return whether a Sentinel could ask the primary's other address before ``failed_us``."""
        primary = self.latest_primary()
        if primary is not None and primary.incarnation > 1:
            # A probe proves nothing if its answer comes before the Sentinel knows the new run ID.
            # It must then expire, and a hello message must start the next one.
            repeat_ms = PROBE_MS + self.groups[node].shared.periods.hello_ms
            if failed_us - primary.booted_us < repeat_ms * US_PER_MS:
                return False
        return self.record.watched_us[node.name] < failed_us

    def is_divided(self) -> bool:
        """Return whether an operator has left these Sentinels in parts that cannot find each other.

        That takes a reset on one side, and MONITOR with a replaced primary on the other. Hello
        messages travel only to known Sentinels and through known servers.
        """
        if any(node.last_command_us < 0 for node in self.groups):
            return False
        reached, *others = map(self._contacts_of, self.groups)
        while linked := [each for each in others if each & reached]:
            reached = reached.union(*linked)
            others = [each for each in others if each not in linked]
        return bool(others)

    def _contacts_of(self, node: SimSentinelNode) -> set[str]:
        """Return a Sentinel's own ID, those of its peers, and the names of its servers."""
        group = self.groups[node]
        servers = (self.run.node_at(each.host, str(each.port)) for each in group.nodes())
        return {node.sentinel.settings.my_id, *group.peers, *servers}

    def _name_of(self, group: Group) -> str:
        return self.run.node_at(group.announced_primary.host, str(group.announced_primary.port))


class GroupViews:
    """The source of the views of a run's groups."""

    def __init__(self, run: Simulation, sentinels: Sequence[SimSentinelNode]) -> None:
        self.sentinels = sentinels
        self._run = run

    def of(self, record: GroupRecord, names: set[str]) -> GroupView:
        """Return the part of a group that is on these hosts."""
        groups = {
            node: group for node, group in self.monitors(record).items() if node.name in names
        }
        nodes = [each for each in self.members(record, groups) if each.name in names]
        return GroupView(self._run, record, groups, nodes)

    def of_running(self, record: GroupRecord) -> GroupView:
        """Return the part of a group that is neither down nor paused."""
        servers = self._run.servers.values()
        return self.of(record, {each.name for each in servers if each.state is ProcessState.UP})

    def monitors(self, record: GroupRecord) -> dict[SimSentinelNode, Group]:
        """Return the Sentinels whose latest process has a group, with what each knows of it."""
        return {
            node: node.sentinel.groups[record.name]
            for node in self.sentinels
            if node.incarnation and record.name in node.sentinel.groups
        }

    def members(
        self, record: GroupRecord, groups: dict[SimSentinelNode, Group]
    ) -> list[SimDataNode]:
        """Return the data nodes that these Sentinels know, or have forgotten without a reset."""
        found = {each.name for group in groups.values() for each in self.known(group)}
        for node in groups:
            seen = record.addresses.get(node.sentinel.settings.my_id, {})
            for name, address in seen.items():
                if self._run.nodes[name].host.address == address:
                    found.add(name)
        return [self._run.nodes[name] for name in sorted(found)]

    def known(self, group: Group) -> list[SimDataNode]:
        """Return the data nodes at the addresses that one Sentinel knows."""
        names = (self._run.node_at(each.host, str(each.port)) for each in group.nodes())
        return [self._run.nodes[name] for name in names if name in self._run.nodes]


def extensions_of(group: Group) -> frozenset[ExtensionName]:
    """Return the value of ``ha-extensions`` on the Sentinel that has this view of a group."""
    return group.shared.settings.ha_extensions


def serves(node: SimDataNode) -> bool:
    """Return whether a server is an unpaused primary that answers PING, bypassing the network."""
    engine = node.engine
    takes_writes = engine.role == "master" and not engine.pause.reasons
    return takes_writes and node.ask_now("PING") == "PONG"
