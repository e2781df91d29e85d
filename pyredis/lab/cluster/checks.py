"""The safety invariants of a cluster, checked in every simulated run that has one.

    vote           A voter votes once per epoch, and remembers its vote after a restart.
    winner         An epoch has at most one winner, unless two primaries of one shard voted in it.
    epoch          A node's current epoch never decreases, and is at least any config epoch that it
                   knows. A restart forgets none of its own votes and claims.
    minority       A primary that is cut off from the majority soon stops acknowledging writes.
    replaced       A primary that has been replaced soon stops accepting writes.
    false-alarm    No node that a majority of the voters reaches is flagged FAIL, and no replica of
                   a healthy primary requests votes.
    choice         No replica with ``cluster-replica-no-failover`` is elected, and none requests
                   votes with data older than ``cluster-replica-validity-factor`` allows.
    failover-time  A primary that dies in a healthy cluster is replaced right after
                   cluster-node-timeout; without the extensions, after Redis' further delays.
    agreement      Two primaries that reach each other soon have different config epochs.
    moved-write    A replica that takes over during a migration redirects clients to the keys that
                   have left (with ``open-slots``).

The first three are in ``election_checks.py``. ``liveness.py`` checks that the cluster recovers
after the last fault. As for Sentinel, most checks apply only when one fault has happened at a time
(``pyredis/lab/checks/fault_timeline.py``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, cast

from pyredis.base.quorum import majority
from pyredis.cluster.model import events
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.model.slots import slot_of
from pyredis.lab.checks.fault_timeline import FaultTimeline
from pyredis.lab.checks.losses import ledgers, seconds
from pyredis.lab.checks.write_sets import WriteId
from pyredis.lab.clients.client import ReplyPosition
from pyredis.lab.cluster.client import SimClusterClient
from pyredis.lab.cluster.election_checks import ElectionChecks
from pyredis.lab.cluster.liveness import ClusterLiveness, is_fresh
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.vocabulary import CLUSTER_CHECKS
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Decision
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.lab.checks.checkers import Checkers
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Step

_PERIOD_US: Final = 200 * US_PER_MS
_SLACK_US: Final = 600 * US_PER_MS  # for the delays of the network, and the period of the checks
_PROPAGATION_US: Final = 50 * US_PER_MS  # enough for a primary's announcement to reach its replicas


class _Claim(NamedTuple):
    """The slots that the winner of an election has taken from its old primary."""

    winner: SimClusterNode
    epoch: int
    slots: int


class ClusterChecks:
    """The invariant checker of one simulated run. It watches the nodes' events and views."""

    def __init__(self, run: Simulation) -> None:
        self._run = run
        self._world = run.world
        self._faults = FaultTimeline(run.servers, run.network)
        self._fail = run.checkers.fail
        self._checks_made = run.checkers.checks_made
        self._checks_made.update(dict.fromkeys(CLUSTER_CHECKS, 0))
        self._nodes = cast(dict[str, SimClusterNode], run.nodes)
        self._elections = ElectionChecks(run.checkers)
        # The following are keyed by the names of nodes.
        self._decisions_read: dict[str, int] = {}  # how many decisions have been checked
        self._primary_of: dict[str, str] = {}  # the last known primary, by replica
        self._manual: set[str] = set()  # replicas in a manual failover that may request votes
        self._in_minority_us: dict[str, int] = {}  # since when a node reaches no majority
        self._replaced_us: dict[str, int] = {}  # when a successor took over its slots
        self._claims: dict[str, _Claim] = {}  # that successor's claim
        self._failed_us: dict[str, int] = {}  # when any node last flagged it FAIL
        self._unelected: set[str] = set()  # nodes promoted by TAKEOVER
        self._barred_us: dict[str, int] = {}  # when a replica's data was last too old to be elected
        self._collided_us: dict[tuple[str, str], int] = {}  # since when a pair has collided
        self.liveness = ClusterLiveness(run, self._faults)
        for node in self._nodes.values():
            node.on_change = self._on_change
        for client in run.clients.values():
            cast(SimClusterClient, client).on_served = self._on_served
        run.for_each_step(self._expect_step)
        self._world.after(_PERIOD_US, self._check_periodically)

    def _expect_step(self, step: Step) -> None:
        self._world.at(step.time_us + 1, self._find_minorities)  # before the next periodic check

    # Decisions and view changes

    def _on_change(self, node: SimClusterNode) -> None:
        """Run the checks on a node that has just made a decision or changed its cluster view."""
        known = self._decisions_read.get(node.name, 0)
        self._decisions_read[node.name] = len(node.decisions)
        for _, decision in node.decisions[known:]:
            self._on_decision(node, decision)
        self._elections.check_vote(node)
        self._elections.check_epoch(node)
        self._check_replaced(node)
        primary = node.cluster.myself.primary
        if primary is not None:
            self._primary_of[node.name] = self._name_of(primary)

    # Failovers

    def _on_decision(self, node: SimClusterNode, decision: Decision) -> None:
        """Check one decision of a node, such as a vote or a promotion, against the invariants."""
        if isinstance(decision, events.MarkedFail | events.FailReceived | events.ElectionScheduled):
            # The data must stay fresh during Redis' delay, which is up to a second for each rank.
            rank = node.cluster.election.rank if node.cluster.election else 0
            if not is_fresh(node, after_ms=1000 * (1 + rank)):
                self._barred_us[node.name] = self._world.now_us
        match decision:
            case events.MarkedFail(node_id=failed_id):
                self._on_failure(node, failed_id)
            case events.FailReceived(node_id=failed_id):
                self._on_fail_message(node, failed_id)
            case events.ElectionStarted():
                self._on_attempt(node)
            case events.ElectionWon(epoch=epoch):
                self._on_win(node, epoch)
            case (
                events.ManualFailoverStarted(mode=events.FailoverMode.FORCE)
                | events.ManualFailoverCaughtUp()
            ):
                self._manual.add(node.name)
            case events.ManualFailoverStarted(mode=events.FailoverMode.TAKEOVER):
                self._on_takeover(node)
            case events.ManualFailoverTimedOut():
                self._manual.discard(node.name)

    def _on_takeover(self, node: SimClusterNode) -> None:
        """Record a CLUSTER FAILOVER TAKEOVER, which can create a second majority in a partition."""
        self._unelected.add(node.name)
        self._replaced_us.pop(node.name, None)
        for name in list(self._replaced_us):
            route = self._run.network.route(node.host, self._nodes[name].host)
            if name in self._in_minority_us and not route.blocked:
                del self._replaced_us[name]

    def _on_failure(self, node: SimClusterNode, failed_id: str) -> None:
        member = node.cluster.nodes.get(failed_id)
        failed = None if member is None else self._node_of(member)
        if failed is not None:
            if self._is_healthy(failed, node):
                self._fail("false-alarm", f"{node.name} flags the healthy {failed.name} as FAIL")
            self._on_fail_message(node, failed_id)

    def _on_fail_message(self, node: SimClusterNode, failed_id: str) -> None:
        """Note that a node was flagged FAIL. Receivers accept a FAIL message of any age."""
        if member := node.cluster.nodes.get(failed_id):
            self._failed_us[self._name_of(member)] = self._world.now_us

    def _was_flagged(self, node: SimClusterNode, since_us: int) -> bool:
        """Return whether any node has flagged ``node`` FAIL at ``since_us`` or later."""
        return node.name in self._failed_us and self._failed_us[node.name] >= since_us

    def _on_attempt(self, node: SimClusterNode) -> None:
        if (election := node.cluster.election) is not None:  # its primary may be new in this batch
            self._primary_of[node.name] = self._name_of(election.primary)
        primary = self._last_primary(node.name)
        if node.name in self._manual or primary is None:
            return
        # The owner of slots stays FAIL for twice the node timeout, and then until its next PONG.
        # A candidate that was paused has not received that.
        flagged_for_us = 2 * _timeout_us(node)
        if not _uses("fast-detection", node):
            flagged_for_us += _timeout_us(node) // 2
        since_us = self._world.now_us - flagged_for_us - _SLACK_US
        may_see_fail = self._was_flagged(primary, since_us) or node.resumed_us > since_us
        if not may_see_fail and self._is_healthy(primary, node):
            self._fail(
                "false-alarm", f"{node.name} requests votes against the healthy {primary.name}"
            )
        if not node.cluster.myself.is_replica:
            return  # it has ended in the same batch: the age of the data is not known any more
        if not is_fresh(node):
            self._fail("choice", f"{node.name} requests votes, but its data is too old")

    def _is_healthy(self, node: SimClusterNode, observer: SimClusterNode) -> bool:
        """Return whether ``node`` has been up and reachable by a majority of ``observer``'s voters.

        If it was ever flagged FAIL, ``observer`` must reach it too: only its answer clears the
        flag.
        """
        if self._faults.is_lossy:
            return False
        self._checks_made["false-alarm"] += 1
        since_us = self._world.now_us - 3 * _timeout_us(observer) - _SLACK_US
        fault_free_us = self._faults.fault_free_since_us(
            node, [observer] if node.name in self._failed_us else []
        )
        voters = [self._node_of(voter) for voter in observer.cluster.voters()]
        reached = sum(
            voter is not None and self._faults.fault_free_since_us(voter, [node]) <= since_us
            for voter in voters
        )
        is_undisturbed = max(fault_free_us, node.last_command_us) <= since_us
        return is_undisturbed and reached >= majority(len(voters))

    def _check_replaced(self, node: SimClusterNode) -> None:
        """Fail if a primary would accept a write long after it was replaced."""
        since_us = self._replaced_us.get(node.name)
        cluster = node.cluster
        node.is_watched = since_us is not None and cluster.myself.is_voter
        if since_us is None or not cluster.myself.is_voter:
            return
        winner, epoch, slots = self._claims[node.name]
        if cluster.myself.config_epoch >= epoch or not cluster.myself.slots & slots:
            del self._replaced_us[node.name]  # an operator has given it a new claim
            return
        if self._is_unannounced(winner, epoch, node):
            self._replaced_us[node.name] = self._world.now_us
            return
        self._checks_made["replaced"] += 1
        spent_us = self._world.now_us - _could_know_us(node, since_us) - _output_delay_us(node)
        is_ready = cluster.is_ok and not node.engine.pause.pauses_writes
        if is_ready and spent_us > _timeout_us(node) * 3 // 2 + _SLACK_US:
            detail = f"{seconds(spent_us)} after another node was elected in its place"
            self._fail("replaced", f"{node.name} accepts writes {detail}")

    def _is_unannounced(self, winner: SimClusterNode, epoch: int, old: SimClusterNode) -> bool:
        """Return whether a partition has kept the result of an election from all the voters."""
        voters = (self._node_of(each) for each in old.cluster.voters())
        views = (each.cluster.nodes.get(winner.cluster.myself.id) for each in voters if each)
        return self._run.network.route(winner.host, old.host).blocked and not any(
            view is not None and view.config_epoch >= epoch for view in views
        )

    def _on_win(self, node: SimClusterNode, epoch: int) -> None:
        self._elections.check_winner(node, epoch)
        self._unelected.discard(node.name)
        is_manual = node.name in self._manual
        self._manual.discard(node.name)
        old = self._last_primary(node.name)
        self._replaced_us.pop(node.name, None)
        self._in_minority_us.pop(node.name, None)
        if old is None or not old.incarnation:
            return
        if not self._has_second_majority(node, epoch):
            self._replaced_us[old.name] = self._world.now_us
            old.is_watched = True
            self._claims[old.name] = _Claim(node, epoch, node.cluster.myself.slots)
        if not is_manual:
            self._checks_made["choice"] += 1
            if node.engine.config.cluster_replica_no_failover:
                self._fail("choice", f"{node.name} was elected despite cluster-replica-no-failover")
            if old.state is ProcessState.DOWN:
                if _uses("open-slots", old, node):
                    self._check_moved_keys(old, node)
                self._check_time(old, node)

    def _has_second_majority(self, winner: SimClusterNode, epoch: int) -> bool:
        """Return whether a voter of ``winner`` used TAKEOVER while its old primary still votes."""
        voters = self._elections.voters(epoch, winner.cluster.myself.id).values()
        for name in self._unelected:
            old = self._last_primary(name)
            has_voted = self._nodes[name].cluster.myself.id in voters
            if has_voted and old is not None and old.cluster.myself.is_voter:
                return True
        return False

    def _check_time(self, old: SimClusterNode, new: SimClusterNode) -> None:
        """Fail if the failover was too slow and the loss of ``old`` was the only fault."""
        timeout_us = _timeout_us(new)
        since_us = old.ended_us - 2 * timeout_us - _SLACK_US
        others = [each for each in self._nodes.values() if each is not old]
        if self._faults.is_lossy or not 0 <= self.liveness.last_healthy_since_us <= since_us:
            return
        if any(
            self._faults.fault_free_since_us(each, others) > since_us
            or each.last_command_us > since_us
            for each in others
        ):
            return
        was_cut_off = self._faults.fault_free_since_us(new, [old]) > since_us
        if was_cut_off and self._barred_us.get(new.name, -1) >= old.ended_us:
            return  # Redis too makes such a replica wait until the primary's data reaches it again.
        self._checks_made["failover-time"] += 1
        spent_us = self._world.now_us - old.ended_us
        limit_us = _failover_limit_us(old, new, others)
        if spent_us > limit_us:
            detail = f"{seconds(spent_us)} after {old.name} failed (limit: {seconds(limit_us)})"
            self._fail("failover-time", f"{new.name} was elected {detail}")

    # Slot migrations

    def _check_moved_keys(self, old: SimClusterNode, new: SimClusterNode) -> None:
        """Fail if the new primary would recreate a key that the old one had migrated away."""
        fault_free_us = self._faults.fault_free_since_us(new, self._nodes.values())
        cluster = new.cluster
        copies = cast("Checkers", self._run.checkers).loss_checker.copies
        for client in self._run.clients.values():
            slot = slot_of(client.ledger)
            owners = copies.owners.get(WriteId(client.name, 0), [])
            if self._faults.is_lossy or slot not in old.cluster.migrating or len(owners) < 2:
                continue
            target = copies.of[owners[-1].node]
            moved_us = target.memory.arrived_us[client.name][0]
            if fault_free_us + _SLACK_US < moved_us < old.ended_us - _PROPAGATION_US:
                self._checks_made["moved-write"] += 1
                is_served = cluster.myself.slots >> slot & 1 and slot not in cluster.migrating
                if is_served and client.name not in ledgers(new.engine):
                    detail = f"does not know that keys of {client.name} are on {target.node.name}"
                    self._fail("moved-write", f"{new.name} was promoted, but {detail}")

    # Periodic checks

    def _check_periodically(self) -> None:
        self._world.after(_PERIOD_US, self._check_periodically)
        self._find_minorities()
        self._check_collisions()
        self.liveness.check()

    def _find_minorities(self) -> None:
        if self._in_minority_us or not self._faults.is_fault_free:
            for node in self._nodes.values():
                if node.state is ProcessState.DOWN or self._reaches_majority(node):
                    self._in_minority_us.pop(node.name, None)
                else:
                    self._in_minority_us.setdefault(node.name, self._world.now_us)

    def _check_collisions(self) -> None:
        """Fail if two primaries that reach each other keep the same config epoch."""
        now_us = self._world.now_us
        before = self._collided_us
        self._collided_us = {}
        first: dict[int, SimClusterNode] = {}  # the first primary with each config epoch
        for node in self._nodes.values():
            if node.state is not ProcessState.UP:
                continue
            myself = node.cluster.myself
            if myself.is_replica:
                continue
            other = first.setdefault(myself.config_epoch, node)
            if other is node or myself.id not in other.cluster.nodes or self._faults.is_lossy:
                continue
            pair = other.name, node.name
            fault_free_us = max(
                self._faults.fault_free_since_us(node, [other]), other.fault_free_us
            )
            self._collided_us[pair] = max(fault_free_us, before.get(pair, now_us))
            if now_us - self._collided_us[pair] > 2 * _timeout_us(node) + 2 * US_PER_S:
                self._fail("agreement", f"{other.name} and {node.name} keep the same config epoch")

    def _on_served(self, client: SimClusterClient, mark: ReplyPosition) -> None:
        """Fail if a write was acknowledged by a primary that has long been cut off or replaced."""
        node = self._nodes[mark.node]
        if mark.node not in self._in_minority_us and mark.node not in self._replaced_us:
            return
        timeout_us = _timeout_us(node)
        for kind, since, limit_us, what in (
            (
                "minority",
                self._in_minority_us,
                timeout_us * 5 // 2,
                "it was cut off from the majority",
            ),
            (
                "replaced",
                self._replaced_us,
                timeout_us * 3 // 2,
                "another node was elected in its place",
            ),
        ):
            since_us = _could_know_us(node, since.get(mark.node, mark.time_us))
            if mark.time_us > since_us:
                self._checks_made[kind] += 1
                if mark.time_us - since_us > limit_us + _SLACK_US:
                    after = seconds(mark.time_us - since_us)
                    detail = (
                        f"{mark.node} acknowledges a write to {client.name} {after} after {what}"
                    )
                    self._fail(kind, detail)

    def _reaches_majority(self, node: SimClusterNode) -> bool:
        voters = node.cluster.voters()
        network = self._run.network
        reached = 0
        for voter in voters:
            other = self._node_of(voter)
            if other is node:
                reached += 1
            elif not voter.host and voter.health is Health.OK and not _uses("addresses", node):
                # Another ID has answered at its address. Redis never flags such a node (NOADDR),
                # and so keeps counting it toward the majority.
                reached += 1
            elif other is not None and other.state is ProcessState.UP:
                ways = network.route(node.host, other.host), network.route(other.host, node.host)
                if not any(way.blocked for way in ways):
                    reached += 1
        return reached >= majority(len(voters)) or not voters

    def unsettled(self) -> str:
        """Return what the liveness checks still wait for; empty if nothing."""
        return "" if self.liveness.is_settled() else "the cluster has not recovered yet"

    def finish(self, *, complete: bool) -> None:
        """Run the liveness checks a last time, if the run has reached its end."""
        if not complete:
            return
        self.liveness.check()

    def _name_of(self, member: KnownNode) -> str:
        return self._run.node_at(member.host, str(member.port))

    def _node_of(self, member: KnownNode) -> SimClusterNode | None:
        """Return the simulated node at a member's address, if there is one."""
        return self._nodes.get(self._name_of(member))

    def _last_primary(self, name: str) -> SimClusterNode | None:
        """Return the primary that a node followed when it last was a replica, if any."""
        return self._nodes.get(self._primary_of.get(name, ""))


def _failover_limit_us(
    old: SimClusterNode, new: SimClusterNode, survivors: list[SimClusterNode]
) -> int:
    """Return how long after the end of ``old`` the election of ``new`` may be won."""
    timeout_us = _timeout_us(new)
    limit_us = timeout_us + _SLACK_US
    if old.end == "power off":
        limit_us += timeout_us // 2  # A host without power is noticed only at the next PING.
    if not _uses("fast-detection", *survivors):
        limit_us += timeout_us  # The first PING, and those that carry the reports, are not hurried.
    if not _uses("fast-election", *survivors):
        # Redis waits up to a second for each rank, and retries only long after an earlier election.
        rank = new.cluster.election.rank if new.cluster.election else 0
        limit_us += (1 + rank) * US_PER_S
        starts_us = [
            time_us for time_us, event in new.decisions if isinstance(event, events.ElectionStarted)
        ]
        if len(starts_us) > 1 and starts_us[-2] < old.ended_us:
            retry_us = starts_us[-2] + 4 * max(timeout_us, US_PER_S)
            limit_us += max(0, retry_us - old.ended_us)
    return limit_us


def _uses(extension: str, *nodes: SimClusterNode) -> bool:
    return all(extension in node.engine.config.ha_extensions for node in nodes)


def _could_know_us(node: SimClusterNode, since_us: int) -> int:
    """Return since when a node could notice a change; only ``fencing`` covers pauses and starts."""
    return since_us if _uses("fencing", node) else max(since_us, node.fault_free_us)


def _output_delay_us(node: SimClusterNode) -> int:
    """Return by how much a pause of a node may have delayed the sending of its last output."""
    return node.clock.monotonic_us() - node.engine.monotonic_ms * US_PER_MS


def _timeout_us(node: SimClusterNode) -> int:
    return node.engine.config.cluster_node_timeout * US_PER_MS
