"""What the replicas of the source and of the target learn about a migration.

The replication streams of the two primaries contain:

    target                                     source
    ASM-TASK ...:import:connecting:0-99        ASM-TASK ...:migrate:wait-rdbchannel:0-99
    the keys, and then the writes to them
    ASM-TASK ...:import:completed:0-99         ASM-TASK ...:migrate:completed:0-99
                                               TRIMSLOTS RANGES 1 0 99

After a failed or canceled attempt the last state is ``failed``, and TRIMSLOTS is in the stream of
the target. ASM-TASK is an option of CLUSTER SYNCSLOTS CONF. A snapshot has the same text in an
auxiliary field. Append-only files get the keys and TRIMSLOTS only.

A primary may die before it has sent TRIMSLOTS. So a replica remembers the slots for which that may
be due (``Cluster.transit_slots``), and hides those that its shard does not own. If it is promoted,
it trims them. It does not resume the task. ``nodes.conf`` keeps these slots as ``transitSlots``.

A stale copy can remain on a promoted replica: on one of the source that has not heard of the task,
or, without ``keep-keys``, on one of the target that has not heard the target's claim.

TRIMSLOTS may also arrive before the target's claim. Differs from Redis: the replica then does not
inherit these slots. With its new epoch it would win them back empty, and the target would delete
the only copy of their keys.
"""

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages
from pyredis.cluster.model.slots import ALL, parse, without
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from collections.abc import Mapping

    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster
    from pyredis.node.node import DataNode

AUX_FIELD: Final = "cluster-asm-task"


class ReplicaWatch:
    """Tells a target when its connected replicas have the keys. Only ``keep-keys`` waits for it."""

    def __init__(self, node: DataNode) -> None:
        self._node = node
        self._offset: int | None = None  # the offset that the replicas must acknowledge

    def begin(self) -> None:
        """Begin to wait for the replication stream up to this moment."""
        replication = self._node.replication
        self._offset = None
        if "keep-keys" in self._node.engine.config.ha_extensions:
            self._offset = replication.history.offset
            if replication.primary.replicas:
                replication.request_acks()

    def have_caught_up(self) -> bool:
        """Return whether the wait is over."""
        if self._offset is None:
            return True
        primary = self._node.replication.primary
        followers = sum(
            not (replica.uses_sync or replica.rdb_only) for replica in primary.replicas.values()
        )
        return primary.acks.count_acked(self._offset) >= followers


def report_command(report: bytes) -> bytes:
    """Return the command for the replication stream that carries a task's report."""
    return encode_command((b"CLUSTER", b"SYNCSLOTS", b"CONF", b"ASM-TASK", report))


def find_unfit_replica(cluster: Cluster) -> KnownNode | None:
    """Return one of our replicas that would ignore TRIMSLOTS, or None if none is known to.

    These are Valkey and Redis 7. On the bus, they differ in that they have no internal secret.
    """
    for node in cluster.replicas(cluster.myself):
        if node.header is None or node.is_pyredis:
            continue
        has_secret = any(map(messages.is_internal_secret, node.ping_extensions))
        # A node that has just joined sends no ping extensions yet.
        if not node.supports_extensions or (node.ping_extensions and not has_secret):
            return node
    return None


def on_snapshot(cluster: Cluster, aux: Mapping[bytes, bytes]) -> None:
    """Take the primary's task, if any, from the auxiliary fields of its snapshot."""
    cluster.end_transit(ALL)
    cluster.arriving_slots = 0
    if report := aux.get(AUX_FIELD.encode()):
        try:
            on_report(cluster, report)
        except ValueError:
            cluster.log("warning", f"Cannot read the slot migration of the primary: {report!r}")


def on_report(cluster: Cluster, report: bytes) -> None:
    """Apply ``id:source:target:operation:state:slots``. Raises ValueError."""
    _, _, _, operation, state, ranges = report.decode().split(":")
    slots = doubtful = parse(ranges)
    cluster.arriving_slots = slots if operation == "import" else 0
    cluster.delivered_slots = without(cluster.delivered_slots, slots)
    if (operation, state) == ("import", "completed"):
        cluster.delivered_slots |= without(slots, cluster.myself.shard.slots)
    if state in ("completed", "failed"):
        cluster.arriving_slots = 0
        stay_here = state == ("completed" if operation == "import" else "failed")
        # An empty slot may be left out of TRIMSLOTS, and may later be imported key by key.
        doubtful = 0 if stay_here else slots & cluster.server.slots_with_keys()
    cluster.end_transit(without(slots, doubtful))
    cluster.begin_transit(doubtful)
    cluster.trimmed_slots = without(cluster.trimmed_slots, slots)  # The slots may return.


def on_trimmed(cluster: Cluster, trimmed: int) -> None:
    """Note that our primary has deleted its keys of the slots ``trimmed``."""
    primary = cluster.myself.shard
    cluster.end_transit(trimmed)
    if given_away := trimmed & primary.slots:
        primary.released |= given_away  # If it does own them again, its next message corrects this.
        cluster.trimmed_slots |= given_away
        cluster.save(is_urgent=True)  # The file omits released slots.
