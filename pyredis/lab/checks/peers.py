"""The state of the other servers at the moment when one becomes a primary.

A failover may lose a write only if the old primary had a fault, and no candidate had the write.
Neither can be established afterwards, so both facts are recorded at once.
"""

from typing import TYPE_CHECKING

from pyredis.lab.checks.losses import seconds
from pyredis.lab.checks.tenures import PeerSnapshot
from pyredis.lab.checks.write_sets import Writes, from_numbers, numbers
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.actions.host import NewAddress
from pyredis.lab.world.network import SLOW_US

if TYPE_CHECKING:
    from pyredis.lab.checks.checked_run import CheckedRun
    from pyredis.lab.checks.data_copy import DataCopy
    from pyredis.lab.checks.failover_model import ElectionRecord, FailoverModel


def snapshot(
    model: FailoverModel,
    winner: DataCopy,
    peer: DataCopy,
    held: Writes,
    election: ElectionRecord | None,
) -> PeerSnapshot:
    """Return the state of ``peer`` with ``held``, as ``winner`` starts or wins ``election``."""
    electable: Writes = {}
    rivaling: Writes = {}
    # Only an election needs a fault as its reason, and finding one walks all routes of the peer.
    fault = _describe_fault(model, peer, _faults_count_from_us(peer, election)) if election else ""
    if election is not None and peer.node.name in election.candidates:
        time_us = election.candidates[peer.node.name]
        electable = _received_by(peer, held, time_us)
        rivaling = _received_by(winner, winner.memory.held, time_us)
    return PeerSnapshot(
        held=dict(held),
        electable=electable,
        is_incomplete=any(writes & ~held.get(client, 0) for client, writes in rivaling.items()),
        tenure=peer.tenure,
        is_primary=peer.is_ready_primary,
        is_promotable=_is_promotable(model, peer),
        fault=fault,
        replicaof=peer.replication.replicaof,
    )


def _is_promotable(model: FailoverModel, peer: DataCopy) -> bool:
    if not peer.is_ready or peer.node not in model.replicas():
        return False
    config = peer.node.engine.config
    if model.moves_keys:
        return not config.cluster_replica_no_failover
    return config.replica_priority != 0


def _received_by(peer: DataCopy, held: Writes, time_us: int) -> Writes:
    """Return those of a server's writes that had arrived by ``time_us``."""
    received: Writes = {}
    for client, writes in held.items():
        arrived_us = peer.memory.arrived_us[client]
        late = from_numbers(number for number in numbers(writes) if arrived_us[number] > time_us)
        received[client] = writes & ~late
    return received


def _faults_count_from_us(peer: DataCopy, election: ElectionRecord) -> int:
    """Return the time of the earliest fault of a server that could explain its replacement."""
    if election.request is None:
        suspect = election.suspect
        if suspect is not None and suspect.node == peer.node.name:
            return max(suspect.since_us, peer.role_since_us)
    return peer.role_since_us


def _describe_fault(model: FailoverModel, peer: DataCopy, since_us: int) -> str:
    """Describe how a server has failed or been cut off since ``since_us``; "" if it has not."""
    node = peer.node
    if node.state is ProcessState.DOWN:
        return f"{node.name} went down at {seconds(node.ended_us)} ({node.end})"
    if node.state is ProcessState.PAUSED:
        return f"{node.name} was paused at {seconds(node.paused_us)}"
    if not peer.is_ready or (node.incarnation > 1 and since_us == peer.ready_us):
        return f"{node.name} was restarted at {seconds(node.booted_us)}"
    if _has_new_address(model.run, peer) or node.disk.free_bytes == 0 or node.sync_us > SLOW_US:
        return f"{node.name} had a new address, or a full or slow disk"

    faults = model.faults
    servers = model.run.servers
    if faults.fault_free_since_us(node, servers.values()) >= max(since_us, peer.role_since_us + 1):
        return f"{node.name} was cut off or stalled"
    if faults.reliable_since_us(node, servers.values()) > since_us:
        return f"the network of {node.name} was unreliable"
    sentinels = (servers[name] for name in model.run.scenario.sentinels)
    if any(faults.resolves_since_us(sentinel) > since_us for sentinel in sentinels):
        return f"a Sentinel could not resolve the name of {node.name}"

    if not peer.is_primary and peer.replication.replicaof is None:
        return f"{node.name} had become a replica"
    if model.is_automatic and model.may_be_stalled(node, since_us):
        return f"{node.name} may have been stalled by a command at {seconds(node.last_command_us)}"
    return ""


def _has_new_address(run: CheckedRun, peer: DataCopy) -> bool:
    """Return whether a server's address has changed since it took its current role."""
    return any(
        step.action == NewAddress(peer.node.name)
        for step in run.scenario.steps
        if peer.role_since_us <= step.time_us <= run.world.now_us
    )
