"""The check ``moved-write``: a failover during a migration does not recreate a migrated key.

A primary answers a request for a key that has left with ASK. A successor that does not know of the
migration would create the key anew. With ``open-slots``, replicas are told, so it has to know.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.slots import slot_of
from pyredis.lab.checks.losses import ledgers
from pyredis.lab.checks.write_sets import WriteId
from pyredis.lab.cluster.checked_cluster import (
    SLACK_US,
    CheckedCluster,
    uses,
)
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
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
