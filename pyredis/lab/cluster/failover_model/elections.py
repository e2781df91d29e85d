"""How a promoted cluster node was chosen, which decides what writes its promotion may lose.

    reset      CLUSTER RESET has made a replica a primary. It replaces nobody.
    handover   The old primary had to pause writes until the replica caught up. None may be lost.
    forced     The replica did not wait for the old primary, as with FORCE or TAKEOVER.
    automatic  The old primary was considered failed. The winner is compared with its rivals.

A *rival* is another replica that could have taken over: it may fail over, and it has reached the
winner and all running voters without a lost packet since its primary was lost. Ranks only order the
first requests for votes. If a voter misses these, or has voted for another shard in that epoch, any
replica may win, so the winner has no rivals. Nor can a rank favor a replica that has restarted
without its offset, as from an AOF, or one that has just lost an election that an operator forced.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import events
from pyredis.lab.checks.failover_model import ElectionRecord, Suspect
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import FailoverModel, OperatorCommand
    from pyredis.lab.cluster.process import SimClusterNode
    from pyredis.lab.nodes.server import SimDataNode

_SUSPICION_TIMEOUTS: Final = 5
"""For how many node timeouts a fault explains an election: one until a PING times out, two for
which the failure report is valid, and two for which FAIL then lasts."""
_ELECTION_DELAY_US: Final = US_PER_S
_CUT_OFF_TIMEOUTS: Final = 2
_RETRY_TIMEOUTS: Final = 4
"""How many node timeouts before its replacement a running primary counts as lost: one for the
detection of the failure, and one for the age of the offsets that replicas learn by gossip."""
_START_OF_RUN_US: Final = 0


class ElectionModel:
    """Explains promotions by the decisions of the nodes, and the commands and faults of a run."""

    def __init__(self, model: FailoverModel, nodes: Mapping[str, SimClusterNode]) -> None:
        self._model = model
        self._nodes = nodes
        self._world = model.run.world

    def explain(
        self, winner: SimClusterNode, old: SimDataNode | None, since_us: int
    ) -> ElectionRecord:
        """Return how a node that has just been promoted was chosen.

        ``old`` is the primary whose data it has. It has been a replica since ``since_us``.
        """
        resets = self._model.commands_at(winner.name, self._world.now_us, "CLUSTER", "RESET")
        if resets:
            return _reset(resets[-1])
        manual = self._manual(winner, old, since_us)
        if manual is not None:
            return manual
        return self._automatic(winner, old)

    # Manual failovers

    def _manual(
        self, winner: SimClusterNode, old: SimDataNode | None, since_us: int
    ) -> ElectionRecord | None:
        """Return the record of the manual failover that promoted ``winner``, if there was one."""
        for time_us, decision in reversed(winner.decisions):
            if time_us < since_us:
                break
            match decision:
                case events.ManualFailoverTimedOut():
                    return None
                case events.ManualFailoverCaughtUp():
                    return _handover(self._handover_request(winner, old, since_us))
                case events.ManualFailoverStarted(
                    mode=events.FailoverMode.FORCE | events.FailoverMode.TAKEOVER
                ):
                    return self._forced(winner, time_us)
        return None

    def _handover_request(
        self, winner: SimClusterNode, old: SimDataNode | None, since_us: int
    ) -> OperatorCommand | None:
        """Return the CLUSTER FAILOVER or SHUTDOWN command that asked for a handover, if any."""
        request = self._model.last_command(winner.name, since_us, "CLUSTER", "FAILOVER")
        if request is None and old is not None:
            return self._shutdown_request(old)
        return request

    def _shutdown_request(self, old: SimDataNode) -> OperatorCommand | None:
        """Return the SHUTDOWN command of ``old``, if it was to fail over on shutdown."""
        shutdown = self._model.last_command(old.name, old.booted_us, "SHUTDOWN")
        if shutdown is None:
            return None
        is_asked = "FAILOVER" in shutdown.words or old.engine.config.auto_failover_on_shutdown
        return shutdown if is_asked else None

    def _forced(self, winner: SimClusterNode, started_us: int) -> ElectionRecord:
        """Return the record of a manual failover that did not wait for the old primary.

        The node's decision says what it did; only the command says whether that was requested.
        """
        replicas = {each.name: self._world.now_us for each in self._model.replicas()}
        requests = self._model.commands_at(winner.name, started_us, "CLUSTER", "FAILOVER")
        if not requests:
            # Nobody has chosen this node, so it is compared with every running replica.
            return ElectionRecord(candidates=replicas)
        request = requests[0]
        if "FORCE" in request.words or "TAKEOVER" in request.words:
            return ElectionRecord(candidates=replicas, request=request, is_named=True)
        return _handover(request)  # The node is held to what the operator asked for.

    # Automatic failovers

    def _automatic(self, winner: SimClusterNode, old: SimDataNode | None) -> ElectionRecord:
        if old is None:
            # Without an old primary, there is nobody to suspect, and there are no rivals.
            return ElectionRecord(candidates={})
        if old.state is ProcessState.UP:
            lost_us = self._world.now_us - _CUT_OFF_TIMEOUTS * _node_timeout_us(winner)
            offsets_known_us = lost_us  # A rival may have received more writes unnoticed.
        else:
            lost_us = old.fault_free_us
            offsets_known_us = self._world.now_us
        candidates = {each.name: offsets_known_us for each in self._rivals(winner, old, lost_us)}
        return ElectionRecord(candidates=candidates, suspect=self._suspect(winner, old))

    def _suspect(self, winner: SimClusterNode, old: SimDataNode) -> Suspect:
        """Return the old primary, with the time from which its faults explain the election."""
        if not self._is_same_shard(old, winner):
            # It has left the shard for good, by a reset or an erased disk, however long ago.
            return Suspect(old.name, since_us=_START_OF_RUN_US)
        suspicion_us = _SUSPICION_TIMEOUTS * _node_timeout_us(winner) + _ELECTION_DELAY_US
        return Suspect(old.name, since_us=self._world.now_us - suspicion_us)

    def _rivals(self, winner: SimClusterNode, old: SimDataNode, lost_us: int) -> list[SimDataNode]:
        """Return the other replicas that could have replaced the primary lost at ``lost_us``."""
        voters = [each for each in self._voters_since(lost_us) if each not in (winner, old)]
        has_faulty_voter = any(self._has_fault_since(each, lost_us) for each in voters)
        if has_faulty_voter or self._has_election_elsewhere(winner, lost_us):
            return []
        return [
            each
            for each in self._model.replicas()
            if each is not old
            and self._is_same_shard(each, winner)
            and not each.engine.config.cluster_replica_no_failover
            and not self._has_failed_by_command(self._nodes[each.name])
            and (each.incarnation == 1 or self._nodes[each.name].cluster.server.offset())
            and self._model.faults.reliable_since_us(each, [winner, *voters]) < lost_us
        ]

    def _has_failed_by_command(self, replica: SimClusterNode) -> bool:
        """Return whether a replica must still wait after losing a forced election, as in Redis."""
        wait_us = _RETRY_TIMEOUTS * max(_node_timeout_us(replica), US_PER_S) + _ELECTION_DELAY_US
        since_us = self._world.now_us - wait_us
        request = self._model.last_command(replica.name, since_us, "CLUSTER", "FAILOVER")
        return request is not None and "FORCE" in request.words

    def _voters_since(self, since_us: int) -> list[SimClusterNode]:
        """Return the voters, except those that were down all the time and so favored nobody."""
        return [
            each
            for each in self._started_nodes()
            if each.cluster.myself.is_voter and not _is_down_since(each, since_us)
        ]

    def _has_fault_since(self, node: SimClusterNode, since_us: int) -> bool:
        """Return whether the node itself has had a fault, whatever its routes to other nodes."""
        return self._model.faults.fault_free_since_us(node, others=()) >= since_us

    def _has_election_elsewhere(self, winner: SimClusterNode, since_us: int) -> bool:
        """Return whether a node of another shard has asked for votes since ``since_us``."""
        outsiders = [
            each for each in self._started_nodes() if not self._is_same_shard(each, winner)
        ]
        return any(
            time_us >= since_us and isinstance(decision, events.ElectionStarted)
            for node in outsiders
            for time_us, decision in node.decisions
        )

    def _started_nodes(self) -> list[SimClusterNode]:
        """Return the nodes that have ever run. Only these have a view of the cluster."""
        return [each for each in self._nodes.values() if each.incarnation > 0]

    def _is_same_shard(self, node: SimDataNode, other: SimDataNode) -> bool:
        return self._model.shard(node) == self._model.shard(other)


def _reset(request: OperatorCommand) -> ElectionRecord:
    """Return the record of a node that was told to leave its shard."""
    return ElectionRecord(candidates={}, request=request, is_named=True, is_detached=True)


def _handover(request: OperatorCommand | None) -> ElectionRecord:
    """Return the record of a failover that must lose nothing, whatever other replicas have."""
    return ElectionRecord(candidates={}, request=request, is_handover=True)


def _is_down_since(node: SimClusterNode, since_us: int) -> bool:
    return node.state is ProcessState.DOWN and node.fault_free_us <= since_us


def _node_timeout_us(node: SimClusterNode) -> int:
    return node.engine.config.cluster_node_timeout * US_PER_MS
