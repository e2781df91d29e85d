"""The checks of what the extensions promise, where Redis' rules would excuse the loss.

``moved-write``: a primary answers a request for a key that has left with ASK. A successor that does
not know of the migration would create the key anew. With ``open-slots`` it has to know.

``extension``: with ``keep-keys``, a source keeps the keys that have not moved when its target
claims their slot. With ``addresses``, a replica does not copy a node that has come to answer at the
address of its primary.

``fast-detection`` tightens ``failover-time``, and ``full-disk`` is subject to ``vote`` and to the
liveness checks.
"""

from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.slots import contains, slot_of
from pyredis.lab.checks.losses import ledgers
from pyredis.lab.checks.write_sets import WriteId
from pyredis.lab.cluster.checked_cluster import (
    SLACK_US,
    CheckedCluster,
    uses,
)
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pyredis.lab.checks.copies import Copies


_PROPAGATION_US: Final = 50 * US_PER_MS  # enough for a primary's announcement to reach its replicas
_FIRST_WRITE: Final = 0  # It creates a client's ledger, so the key is wherever this write is.


def check_moved_writes(
    run: CheckedCluster, copies: Copies, old: SimClusterNode, new: SimClusterNode
) -> None:
    """Check that ``new`` redirects each client whose ledger ``old`` had migrated before it died."""
    if run.faults.is_lossy or not uses("open-slots", old, new):
        return
    fault_free_us = run.faults.fault_free_since_us(new, run.nodes.values())
    for client in run.clients.values():
        slot = slot_of(client.ledger.key)
        owners = copies.owners.get(WriteId(client.name, _FIRST_WRITE), [])
        has_moved = len(owners) > 1
        if not has_moved or slot not in old.cluster.migrating:
            continue
        target = copies.of[owners[-1].node]
        moved_us = target.memory.arrived_us[client.name][_FIRST_WRITE]
        if not fault_free_us + SLACK_US < moved_us < old.ended_us - _PROPAGATION_US:
            continue  # The announcement of the migration may not have reached the replica.
        run.count("moved-write")
        if _creates_keys_in(new, slot) and client.name not in ledgers(new.engine):
            detail = f"does not know that keys of {client.name} are on {target.node.name}"
            run.fail("moved-write", f"{new.name} was promoted, but {detail}")


def _creates_keys_in(node: SimClusterNode, slot: int) -> bool:
    is_owner = bool(node.cluster.myself.slots & (1 << slot))
    return is_owner and slot not in node.cluster.migrating


class ExtensionChecks:
    """The check ``extension``."""

    def __init__(self, run: CheckedCluster) -> None:
        self._run = run

    @contextmanager
    def guarding_open_slots(self, source: SimClusterNode) -> Iterator[None]:
        """Check that the packet which ``source`` handles within costs it no unmoved ledger."""
        cluster, data = source.cluster, source.engine.ks.dbs[0].data
        keys = (client.ledger.key for client in self._run.clients.values())
        targets = {key: cluster.migrating.get(slot_of(key)) for key in keys if key in data}
        yield
        # A snapshot can have brought back keys that had moved.
        is_reloaded = source.incarnation > 1 and not source.engine.config.appendonly
        if is_reloaded or not uses("keep-keys", source):
            return
        for key, target in targets.items():
            if target is None or not contains(target.slots, slot_of(key)):
                continue
            self._run.count("extension")
            if key not in source.engine.ks.dbs[0].data or cluster.myself.primary is target:
                detail = f"slot {slot_of(key)}, which its target has claimed before the keys moved"
                self._run.fail("extension", f"{source.name} discards {detail}")

    def check_sources(self) -> None:
        """Check that each replica copies the node that it takes for its primary."""
        for node in self._run.nodes.values():
            if node.state is not ProcessState.UP or not uses("addresses", node):
                continue
            primary = node.cluster.myself.primary
            if primary is None or not node.parts.replication.link_up:
                continue
            self._run.count("extension")
            for other in self._run.nodes.values():
                if other.state is not ProcessState.UP or other.cluster.myself.is_replica:
                    continue
                # CLUSTER RESET changes the ID of a process, and leaves its replicas connected.
                is_stranger = primary.id not in (other.id_at_start, other.cluster.myself.id)
                if is_stranger and _is_attached(node, other):
                    self._run.fail("extension", f"{node.name} copies the stranger {other.name}")


def _is_attached(replica: SimClusterNode, source: SimClusterNode) -> bool:
    address = source.host.address, source.engine.config.port
    is_connected = replica.parts.replication.address == address
    return is_connected and replica.position[0] == source.position[0]
