"""The safety invariants of a cluster, checked in every simulated run that has one.

    vote           A voter votes once per epoch, has its vote on disk before a candidate counts it,
                   and remembers it after a restart.
    winner         An epoch has at most one winner, unless two primaries of one shard voted in it.
    epoch          A node's current epoch never decreases, and is at least any config epoch that it
                   knows. A restart forgets none of its own votes and claims.
    minority       A primary that is cut off from the majority stops acknowledging writes in 2.5 T.
    replaced       A primary that has been replaced stops accepting writes in 1.5 T.
    false-alarm    No node is flagged FAIL unless enough primaries have lost sight of it, and no
                   replica of a healthy primary requests votes.
    choice         No replica with ``cluster-replica-no-failover`` is elected, and none requests
                   votes with data older than ``cluster-replica-validity-factor`` allows.
    failover-time  A primary that dies in a healthy cluster is replaced after T and Redis' delays.
    agreement      Two primaries that reach each other have different config epochs in 2 T + 2 s.
    moved-write    A replica that takes over during a migration redirects clients to the keys that
                   have left (with ``open-slots``).
    extension      ``keep-keys`` saves the keys of a slot that is claimed early, and with
                   ``addresses`` no replica copies another node than its primary.
    handoff        The target of an atomic move claims exactly the keys that the source had.
    trimmed        After an atomic move, whether it completes or not, only the owner keeps keys.

T is ``cluster-node-timeout``. This module follows the roles of the nodes, checks ``choice``, and
passes each event on to the other checks, whose modules derive their limits. ``liveness.py`` checks
that the cluster recovers after the last fault. As for Sentinel, most checks apply only when one
fault has happened at a time (``pyredis/lab/checks/fault_timeline.py``).
"""

from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import events
from pyredis.lab.clients.client import SimClient
from pyredis.lab.clients.connection import ReplyPosition
from pyredis.lab.cluster.checked_cluster import (
    CheckedCluster,
    is_fresh,
)
from pyredis.lab.cluster.collision_check import CollisionCheck
from pyredis.lab.cluster.election_checks import ElectionChecks
from pyredis.lab.cluster.extension_checks import ExtensionChecks, check_moved_writes
from pyredis.lab.cluster.failover_time_check import FailoverTimeCheck
from pyredis.lab.cluster.false_alarm_check import FalseAlarmCheck
from pyredis.lab.cluster.fencing_checks import MinorityCheck, ReplacedCheck
from pyredis.lab.cluster.liveness import ClusterLiveness
from pyredis.lab.cluster.moves.checks import MoveChecks
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.vocabulary import CLUSTER_CHECKS
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Decision
    from pyredis.lab.checks.copies import Copies
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Step


_PERIOD_US: Final = 200 * US_PER_MS


@dataclass(slots=True)
class _NodeRecord:
    """What a node's earlier decisions mean for its next ones."""

    decisions_read: int = 0
    incarnation: int = 0  # of the process that made the last of these decisions
    last_primary: SimClusterNode | None = None  # whom it followed when it last was a replica
    is_in_manual_failover: bool = False  # It may request votes although its primary is healthy.
    had_fresh_data: bool = True  # when it last requested votes
    is_unelected: bool = False  # Its last promotion was a TAKEOVER.


class ClusterChecks:
    """The observer of a cluster's nodes and clients, which calls each check when it applies."""

    def __init__(self, simulation: Simulation, copies: Copies) -> None:
        simulation.checkers.checks_made.update(dict.fromkeys(CLUSTER_CHECKS, 0))
        run = CheckedCluster(simulation)
        self._run = run
        self._world = simulation.world
        self._copies = copies
        self._records: defaultdict[str, _NodeRecord] = defaultdict(_NodeRecord)  # by name

        self.liveness = ClusterLiveness(simulation, run.faults)
        self._elections = ElectionChecks(simulation.checkers)
        self._minority = MinorityCheck(run)
        self._replaced = ReplacedCheck(run, self._minority)
        self._false_alarms = FalseAlarmCheck(run)
        self._failover_time = FailoverTimeCheck(run, self.liveness)
        self._collisions = CollisionCheck(run)
        self._moves = MoveChecks(run)
        self._extensions = ExtensionChecks(run)

        for node in run.nodes.values():
            node.on_change = self._on_change
            node.on_decision = self._during_decision
            node.around_packet = self._extensions.guarding_open_slots
        for client in run.clients.values():
            client.on_served = self._on_served
        simulation.for_each_step(self._expect_step)
        self._world.after(_PERIOD_US, self._check_periodically)

    def unsettled(self) -> str:
        """Return what the liveness checks still wait for; empty if nothing."""
        return "" if self.liveness.is_settled() else "the cluster has not recovered yet"

    def finish(self, *, complete: bool) -> None:
        """Run the liveness checks a last time, if the run has reached its end."""
        if not complete:
            return
        self.liveness.check()

    # Timers and clients

    def _expect_step(self, step: Step) -> None:
        # A partition counts from its step, not from the next periodic check.
        self._world.at(step.time_us + 1, self._minority.update)

    def _check_periodically(self) -> None:
        self._world.after(_PERIOD_US, self._check_periodically)
        self._minority.update()
        self._collisions.check()
        self._extensions.check_sources()
        self.liveness.check()
        if self.liveness.is_settled():
            self._moves.check_trimmed()

    def _on_served(self, client: SimClient, reply: ReplyPosition) -> None:
        node = self._run.nodes[reply.node]
        self._minority.check_write(node, client.name, reply.time_us)
        self._replaced.check_write(node, client.name, reply.time_us)

    # Decisions of the nodes

    def _during_decision(self, node: SimClusterNode, decision: Decision) -> None:
        """Look at a node's data at the moment when it requests votes, or hands slots over.

        By the end of the batch, a promotion, a shutdown or a crash may have changed them.
        """
        self._moves.on_decision(node, decision)
        if isinstance(decision, events.ElectionStarted):
            self._records[node.name].had_fresh_data = is_fresh(node)

    def _on_change(self, node: SimClusterNode) -> None:
        """Run the checks on a node that has just made a decision or changed its cluster view."""
        record = self._records[node.name]
        unread = node.decisions[record.decisions_read :]
        record.decisions_read = len(node.decisions)
        for time_us, decision in unread:
            # A process that dies within a batch leaves decisions that are read after the restart.
            if record.incarnation != node.incarnation and time_us >= node.booted_us:
                record.incarnation = node.incarnation
                record.is_in_manual_failover = False  # It has ended with the previous process.
            self._on_decision(node, decision)
        self._elections.check_vote(node)
        self._elections.check_epoch(node)
        self._replaced.check_state(node)
        primary = node.cluster.myself.primary
        if primary is not None:
            record.last_primary = self._run.node_of(primary)

    def _on_decision(self, node: SimClusterNode, decision: Decision) -> None:
        record = self._records[node.name]
        match decision:
            case events.MarkedFail(node_id=failed_id):
                self._failover_time.note_data_age(node)
                self._false_alarms.on_marked_fail(node, failed_id)
            case events.FailReceived(node_id=failed_id):
                self._failover_time.note_data_age(node)
                self._false_alarms.on_fail_message(node, failed_id)
            case events.ElectionScheduled():
                self._failover_time.note_data_age(node)
            case events.ElectionStarted():
                self._on_candidacy(node)
            case events.VoteReceived(voter_id=voter_id, epoch=epoch):
                self._elections.check_counted_vote(node, voter_id, epoch)
            case events.ElectionWon(epoch=epoch):
                self._on_win(node, epoch)
            case (
                events.ManualFailoverStarted(mode=events.FailoverMode.FORCE)
                | events.ManualFailoverCaughtUp()
            ):
                record.is_in_manual_failover = True
            case events.ManualFailoverStarted(mode=events.FailoverMode.TAKEOVER):
                record.is_unelected = True
                self._replaced.on_takeover(node)
            case events.ManualFailoverTimedOut():
                record.is_in_manual_failover = False

    def _on_candidacy(self, node: SimClusterNode) -> None:
        record = self._records[node.name]
        election = node.cluster.election
        if election is not None:  # Its primary may be new in this batch.
            record.last_primary = self._run.node_of(election.primary)
        if record.is_in_manual_failover or record.last_primary is None:
            return
        self._false_alarms.on_candidacy(node, record.last_primary)
        if not record.had_fresh_data:
            self._run.fail("choice", f"{node.name} requests votes, but its data is too old")

    def _on_win(self, node: SimClusterNode, epoch: int) -> None:
        record = self._records[node.name]
        is_automatic = not record.is_in_manual_failover
        record.is_in_manual_failover = False
        record.is_unelected = False
        self._elections.check_winner(node, epoch)
        self._minority.on_elected(node)
        self._replaced.on_new_claim(node)

        old = record.last_primary
        if old is None or not old.incarnation:
            return
        if not self._has_second_majority(node, epoch):
            self._replaced.on_replaced(old, node, epoch)
        if is_automatic:
            self._check_automatic_failover(old, node)

    def _check_automatic_failover(self, old: SimClusterNode, new: SimClusterNode) -> None:
        self._run.count("choice")
        if new.engine.config.cluster_replica_no_failover:
            self._run.fail("choice", f"{new.name} was elected despite cluster-replica-no-failover")
        if old.state is ProcessState.DOWN:
            check_moved_writes(self._run, self._copies, old, new)
            self._failover_time.check(old, new)

    def _has_second_majority(self, winner: SimClusterNode, epoch: int) -> bool:
        """Return whether a voter of ``winner`` used TAKEOVER while its old primary still votes."""
        voters = self._elections.voters(epoch, winner.cluster.myself.id)
        for name, record in self._records.items():
            if not record.is_unelected:
                continue
            old = record.last_primary
            has_voted = self._run.nodes[name].cluster.myself.id in voters
            if has_voted and old is not None and old.cluster.myself.is_voter:
                return True
        return False
