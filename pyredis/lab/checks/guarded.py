"""What ``startup-guard`` promises. A violation is reported as lost-write.

A primary that has lost writes in a restart takes them back from a replica. So no full sync from it
may erase those writes on a replica that it could have heard in time, and the copy may discard no
write that it has accepted since. A primary whose disk was erased is a new server, as in Redis.
"""

from typing import TYPE_CHECKING, Final

from pyredis.lab.checks.losses import seconds
from pyredis.lab.checks.tenures import Deletion, StartKind
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.data_copy import DataCopy
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.checks.write_sets import WriteId

_RECOVERY_US: Final = 3 * US_PER_S  # That leaves one of the four seconds for which a guard waits.


def wrong_erasure(
    model: FailoverModel, primary: DataCopy, replica: DataCopy, gone: list[WriteId]
) -> str:
    """Describe how the guard has failed, if a full sync should not have erased these writes."""
    tenure = replica.tenure
    if tenure is None or tenure is not primary.tenure or tenure.start.kind is not StartKind.RESTART:
        return ""
    config = primary.node.engine.config
    if not (config.startup_guard and replica.node.engine.config.startup_guard):
        return ""
    if primary.node.erased_after == primary.node.incarnation - 1:
        return ""
    start, before = tenure.start, tenure.parent
    peer = start.peers.get(replica.node.name)
    if before is None or peer is None or peer.tenure is not before:
        return ""
    if not _could_be_heard(model, primary, replica, start.time_us):
        return ""
    for write in gone:
        was_deleted = write in before.writes.deletions
        if write.is_in(peer.held) and not write.is_in(tenure.writes.ever_held) and not was_deleted:
            return (
                f"{primary.node.name} lost write {write.number} of {write.client} in its restart "
                f"at {seconds(start.time_us)}, and erased it on {replica.node.name} in spite of "
                "startup-guard"
            )
    return ""


def _could_be_heard(
    model: FailoverModel, primary: DataCopy, replica: DataCopy, since_us: int
) -> bool:
    """Return whether a replica was in sync before a restart, and nothing has hindered it since."""
    if replica.replication.linked_to != (primary.node.name, primary.node.incarnation - 1):
        return False
    # The restart itself counts as a fault, which lasts as long again as the server was down.
    is_primary_sound = primary.node.fault_free_us <= since_us + _RECOVERY_US
    is_route_sound = model.faults.reliable_since_us(replica.node, [primary.node]) <= since_us
    return is_primary_sound and is_route_sound


def discarded(primary: DataCopy, write: WriteId, now_us: int) -> Deletion:
    """Return why a primary lacks a write after it has taken its data back from a replica."""
    for earlier in primary.own_tenure.lineage():
        if write in earlier.writes.deletions:  # Its old snapshot had revived the write.
            return Deletion(now_us, earlier.writes.deletions[write].justification)
    return Deletion(now_us, None)
