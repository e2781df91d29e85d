"""Liveness: after the last fault, a cluster recovers by itself within a bound.

    one-owner   Each slot is claimed by exactly one primary, and all nodes name that primary. So no
                MOVED reply leads in a circle. Nor does an ASK reply.
    served      Every node is in the state ok, and no primary pauses writes.
    agreement   All nodes agree on each other's roles, none is suspected, config epochs are
                distinct, every replica is connected to its primary, and no node is loading.
    repair      ``repair`` leaves no stale ID, no uncovered slot and no open slot.

A property fails if it is false without interruption for longer than its bound, while all nodes run,
all routes work, and the operator sends nothing. ``repair`` waits until the first three hold.

**The bounds**, with T = ``cluster-node-timeout``:

    link       1.5 T + max(1 s, T/4)   a silent link is closed T/2 after a ping that is due after
                                       T/2, or when it is T old; then a new one has to open
    one-owner  link + T                a ping after T/2, and another for a second UPDATE
    served     link + 2 T + rejoin     a FAIL message may arrive as late as the link; the flag stays
                                       for 2 T; then the rejoin delay (T, from 2 s to 5 s)
    agreement  served + repl-timeout   a replica closes a silent link after repl-timeout, and
               + 1 s + sync delay      reconnects within 1 s; then ``repl-diskless-sync-delay``

At T = 5 s that is 13.75 s for the owners and 23.75 s for service. Three cases add to a bound:

- A primary is lost permanently, so an election is needed: 1.5 T to detect it, 2 T for which voters
  refuse a second replica, and the longest backoff between attempts, 4 max(2 s, 2 T).
- Without ``fast-detection``, FAIL stays until the next regular PONG: T/2.
- Writes are paused for a planned failover: the limit of that pause.

What only an operator can fix is exempt (``exemptions.py``).
"""

from collections import defaultdict
from typing import TYPE_CHECKING, Final, cast

from pyredis.cluster.model.nodes import Health
from pyredis.cluster.model.slots import ALL, describe
from pyredis.cluster.rules.availability import REJOIN_MAX_MS, START_MS
from pyredis.cluster.rules.manual_failover import pause_ms
from pyredis.lab.checks.losses import seconds
from pyredis.lab.cluster.checked_cluster import SLACK_US, uses
from pyredis.lab.cluster.exemptions import (
    Exemption,
    Exemptions,
    has_majority,
    ignored_slots,
    lost_voters,
)
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.config.config import Config
    from pyredis.lab.checks.fault_timeline import FaultTimeline
    from pyredis.lab.cluster.process import SimClusterNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Step
    from pyredis.lab.scenario.vocabulary import Check

_HEALTHY_PERIOD_US: Final = 2 * US_PER_S  # how often a cluster that is healthy is checked


def bounds_ms(config: Config, *, needs_election: bool = False) -> dict[Check, int]:
    """Return how long the cluster may take to recover, in ms, for each liveness check by name.

    The module docstring derives these bounds.
    """
    timeout_ms = config.cluster_node_timeout
    link_ms = 3 * timeout_ms // 2 + max(1000, timeout_ms // 4)
    election_ms = 0
    if needs_election:
        detection_ms = 3 * timeout_ms // 2
        refusal_ms = 2 * timeout_ms
        backoff_ms = 4 * max(2000, 2 * timeout_ms)
        election_ms = detection_ms + refusal_ms + backoff_ms
    rejoin_ms = max(START_MS, min(REJOIN_MAX_MS, timeout_ms))
    served_ms = link_ms + election_ms + 2 * timeout_ms + rejoin_ms
    if "fast-detection" not in config.ha_extensions:
        served_ms += timeout_ms // 2
    sync_ms = 1000 * (config.repl_timeout + 1 + config.repl_diskless_sync_delay)
    return {
        "one-owner": link_ms + election_ms + timeout_ms,
        "served": served_ms,
        "agreement": served_ms + sync_ms,
    }


class _Stopwatch:
    """How long one property has been false while nothing has disturbed the cluster."""

    def __init__(self) -> None:
        self._holds_until_us: int | None = None  # None if it has never been true

    def hold_until(self, time_us: int) -> None:
        """Record that the property is true, and counts as true until ``time_us``."""
        self._holds_until_us = time_us

    def has_held_since(self, time_us: int) -> bool:
        """Return whether the property has counted as true at ``time_us`` or later."""
        return self._holds_until_us is not None and self._holds_until_us >= time_us

    def elapsed_us(self, now_us: int, disturbed_us: int) -> int:
        """Return the time since the property last held, but at most since ``disturbed_us``."""
        if self._holds_until_us is None:
            return now_us - disturbed_us
        return now_us - max(self._holds_until_us, disturbed_us)


class ClusterLiveness:
    """The liveness checks of one run.

    A cluster is either recovering or healthy. A recovering one is surveyed at every ``check``, and
    becomes healthy when all properties hold. A healthy one is surveyed less often, until a property
    is false or it is disturbed. A disturbance (a fault, a restart or an operator's command) also
    starts all bounds again.
    """

    def __init__(self, run: Simulation, faults: FaultTimeline) -> None:
        self._run = run
        self._world = run.world
        self._faults = faults
        self._nodes = cast("dict[str, SimClusterNode]", run.nodes)
        # When the cluster last became healthy. A failed survey clears this; a disturbance does not.
        self.last_healthy_since_us: int | None = None
        self._is_healthy = False
        self._disturbed_us = 0  # the time of the last disturbance
        self._checked_us: int | None = None  # the time of the last check that was due
        self._stopwatches: defaultdict[Check, _Stopwatch] = defaultdict(_Stopwatch)
        self._exemptions = Exemptions(self._nodes, unassigned=0 if run.scenario.shards else ALL)
        run.checkers.exemptions_used = dict.fromkeys(Exemption, 0)
        for node in self._nodes.values():
            node.on_command = self._on_command
        run.for_each_step(self._expect_step)

    def _expect_step(self, step: Step) -> None:
        if step.action.spec.disturbs:
            self._world.at(step.time_us, self._disturb)

    def is_settled(self) -> bool:
        """Return whether all liveness checks have passed since the last fault or command."""
        return self._is_healthy and self._faults.is_fault_free

    def on_repaired(self, error: str) -> None:
        """Record the end of the operator's ``repair``; a nonempty ``error`` fails the run."""
        self._run.checkers.checks_made["repair"] += 1
        if error:
            self._run.checkers.fail("repair", error)

    def _disturb(self) -> None:
        self._disturbed_us = self._world.now_us
        self._is_healthy = False

    def _on_command(self, node: SimClusterNode, argv: list[bytes]) -> None:
        """Start the bounds again if an operator's command may change the cluster."""
        name, *words = (word.upper() for word in argv)
        if name != b"CLUSTER" or (words and words[0] in (b"INFO", b"NODES", b"MYID")):
            return
        self._disturb()
        self._exemptions.on_command(node, argv)

    def check(self) -> None:
        """Run the liveness checks. The simulation calls this several times a second."""
        now_us = self._world.now_us
        self._exemptions.forget_imports_of_replicas()
        if self._has_node_started() or not self._faults.is_fault_free:
            self._disturb()
        if not self._is_due():
            return
        self._checked_us = now_us
        undisturbed_for_us = now_us - self._disturbed_us
        if undisturbed_for_us > 0:  # Otherwise the nodes have had no time to react.
            self._survey()

    def _has_node_started(self) -> bool:
        """Return whether a node has started since the last check."""
        if self._checked_us is None:
            return True
        return any(node.booted_us > self._checked_us for node in self._nodes.values())

    def _is_due(self) -> bool:
        if self._checked_us is None or not self._is_healthy:
            return True
        return self._world.now_us >= self._checked_us + _HEALTHY_PERIOD_US

    def _survey(self) -> None:
        """Evaluate the properties, and decide whether the cluster is healthy."""
        members = self._exemptions.members()
        if not members:
            return
        survey = _Survey(members, self._exemptions)
        problems: dict[Check, str] = {
            "one-owner": survey.ownership(),
            "served": survey.service(),
            "agreement": survey.agreement(),
        }
        for kind, problem in problems.items():
            if problem:
                self._check_bound(kind, problem, survey)
            else:
                self._record_success(kind)
        if any(problems.values()):
            self._is_healthy = False
            self.last_healthy_since_us = None
        elif not self._is_healthy and not self._is_any_node_blocked():
            self._is_healthy = True
            self.last_healthy_since_us = self._world.now_us
            for exemption in survey.excused | self._exemptions.needed(members, survey.unclaimed):
                self._run.checkers.exemptions_used[exemption] += 1
            self._exemptions.on_recovery(survey.unclaimed)

    def _is_any_node_blocked(self) -> bool:
        """Return whether a node cannot read its messages now.

        The nodes may then only appear to agree, because an unread message can still change a view.
        """
        return any(node.now_us > self._world.now_us for node in self._nodes.values())

    def _record_success(self, kind: Check) -> None:
        stopwatch = self._stopwatches[kind]
        if not stopwatch.has_held_since(self._disturbed_us):  # Each recovery counts once.
            self._run.checkers.checks_made[kind] += 1
        # A healthy cluster is presumed to stay so until its next, less frequent check.
        presumed_us = _HEALTHY_PERIOD_US if self._is_healthy else 0
        stopwatch.hold_until(self._world.now_us + presumed_us)

    def _check_bound(self, kind: Check, problem: str, survey: _Survey) -> None:
        spent_us = self._stopwatches[kind].elapsed_us(self._world.now_us, self._disturbed_us)
        bound_us = survey.bound_ms(kind) * US_PER_MS + SLACK_US
        if spent_us > bound_us:
            duration = f"for {seconds(spent_us)} without a fault (the bound is {seconds(bound_us)})"
            self._run.checkers.fail(kind, f"{duration}: {problem}")


class _Survey:
    """The views of all cluster nodes at one instant, with the liveness checks on them.

    Each check returns a violation, or an empty string.
    """

    def __init__(self, members: dict[str, SimClusterNode], exemptions: Exemptions) -> None:
        self._members = members
        self._exemptions = exemptions
        self._exempt = exemptions.slots(members)
        self._primaries = [n for n in members.values() if not n.cluster.myself.is_replica]
        self.excused: set[Exemption] = set()  # what the checks have overlooked
        self.unclaimed = ALL
        for node in self._primaries:
            self.unclaimed &= ~node.cluster.myself.slots

    def bound_ms(self, kind: Check) -> int:
        """Return how long the liveness check ``kind`` may keep failing in the current situation."""
        nodes = self._members.values()
        needs_election = any(lost_voters(node, self._members) for node in nodes)
        slowest_ms = 0
        for node in nodes:
            bound_ms = bounds_ms(node.engine.config, needs_election=needs_election)[kind]
            if kind != "one-owner":  # A slot has an owner even while writes are paused.
                bound_ms += _pause_ms(node)
            slowest_ms = max(slowest_ms, bound_ms)
        return slowest_ms

    def ownership(self) -> str:
        """Check that each slot has one owner, on which all nodes agree (``one-owner``)."""
        if missing := self.unclaimed & ~self._exempt:
            return f"no node claims the slots {describe(missing)}"
        for owner in self._primaries:
            if problem := self._disputed_slots(owner):
                return problem
            if problem := self._circular_ask(owner):
                return problem
        return self._unnoticed_erasure()

    def _unnoticed_erasure(self) -> str:
        """Check that ``addresses`` flags an erased voter, even if no replica can replace it."""
        for node in self._members.values():
            for voter in lost_voters(node, self._members) if uses("addresses", node) else ():
                if voter.health is Health.OK and not voter.host:
                    return f"{node.name} does not suspect the primary that has lost its address"
        return ""

    def _disputed_slots(self, owner: SimClusterNode) -> str:
        """Check that every node attributes to a primary exactly the slots that it claims."""
        myself = owner.cluster.myself
        for node in self._members.values():
            known = node.cluster.nodes.get(myself.id)
            believed = 0 if known is None else known.slots & ~self.unclaimed
            differing = believed ^ myself.slots
            if differing & ignored_slots(node):
                self.excused.add(Exemption.IMPORTING_VIEW)
                differing &= ~ignored_slots(node)
            for voter in lost_voters(node, self._members):  # It can never concede a slot.
                if differing & voter.slots & self._exempt:
                    self.excused.add(Exemption.ERASED_PRIMARY)
                    differing &= ~(voter.slots & self._exempt)
            if differing:
                return f"{owner.name} and {node.name} disagree about slots {describe(differing)}"
        return ""

    def _circular_ask(self, owner: SimClusterNode) -> str:
        """Check that the targets of a primary's migrations do not send its clients back."""
        for slot, member in owner.cluster.migrating.items():
            target = self._members.get(member.id)
            if target is None or slot in target.cluster.importing:
                continue
            if self._exemptions.should_import(target, slot):
                return f"slot {slot}: {owner.name} replies ASK, {target.name} replies MOVED"
            self.excused.add(Exemption.LOST_IMPORT)
        return ""

    def service(self) -> str:
        """Check that every node is in the state ok, and no primary pauses writes (``served``)."""
        for node in self._members.values():
            if self._needs_operator(node):
                continue
            cluster = node.cluster
            if not cluster.is_ok and not self._has_missed_an_owner(node):
                return f"{node.name} is not in the state ok"
            if cluster.myself.is_voter and _pause_ms(node):
                return f"{node.name} pauses writes"
        return ""

    def _has_missed_an_owner(self, node: SimClusterNode) -> bool:
        """Return whether a node does not know the owner of a slot that it ignores."""
        unknown = ignored_slots(node)
        for owner in self._primaries:
            myself = owner.cluster.myself
            if known := node.cluster.nodes.get(myself.id):
                unknown &= ~(known.slots & myself.slots)
        return bool(unknown)

    def _needs_operator(self, node: SimClusterNode) -> bool:
        """Return whether a node cannot serve until an operator assigns the exempt slots."""
        if not self.unclaimed & self._exempt:
            return False
        needs_all_slots = node.engine.config.cluster_require_full_coverage
        return needs_all_slots or not has_majority(node, self._members)

    def agreement(self) -> str:
        """Check that all nodes agree on roles, health and epochs, and replicas are linked."""
        if len({n.cluster.myself.config_epoch for n in self._primaries}) < len(self._primaries):
            return "two primaries have the same config epoch"
        for node in self._members.values():
            myself = node.cluster.myself
            if _primary_id(myself) in self._members and not node.parts.replication.link_up:
                return f"{node.name} is not connected to its primary"
            if _is_guarded(node):
                return f"{node.name} has not ended its restart"
            for node_id, other in self._members.items():
                known = node.cluster.nodes.get(node_id)
                if known is None or known.health is not Health.OK:
                    return f"{node.name} does not know or does not reach {other.name}"
                if self._has_wrong_role(known, other.cluster.myself):
                    return f"{node.name} is wrong about the role of {other.name}"
        return ""

    def _has_wrong_role(self, known: KnownNode, actual: KnownNode) -> bool:
        """Return whether a peer's entry for a node contradicts the node's own, ``actual``."""
        if actual.primary is not None:
            # Nodes need not agree about a primary that has left the cluster.
            return actual.primary.id in self._members and _primary_id(known) != actual.primary.id
        if actual.is_replica:  # It does not know its primary itself.
            return False
        return known.is_replica or known.primary is not None


def _is_guarded(node: SimClusterNode) -> bool:
    """Return whether a restarted node with ``startup-guard`` tells clients that it is loading."""
    if node.incarnation <= 1 or not node.engine.config.startup_guard:
        return False
    info = node.ask_now("INFO", "persistence")
    return isinstance(info, bytes) and b"\nloading:1" in info


def _primary_id(node: KnownNode) -> str | None:
    """Return the ID of a node's primary, or None if it has none or that is unknown."""
    return None if node.primary is None else node.primary.id


def _pause_ms(node: SimClusterNode) -> int:
    """Return the longest possible duration of a node's current write pause; 0 if none."""
    return pause_ms(node.cluster) if node.engine.pause.pauses_writes else 0
