"""``full-disk``: keep serving when ``nodes.conf`` cannot be written.

**In Redis** the node exits. If the disks of a shard fill together, as with one log or one volume,
the first change of the cluster takes the whole shard down. Scenario:
``cluster-extensions/full-disk``.

**Here** the node goes on, and tries the write again every second (``Machine.not_saved``). It sends
no vote that is not on disk. After a restart its file may lack its latest claim, which it then takes
from one of its replicas. ``cluster-config-save-behavior sync`` makes it exit all the same.
"""

from typing import TYPE_CHECKING

from pyredis.cluster.model import slots
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.model.events import RoleReason
from pyredis.cluster.rules import roles

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.messages import Message
    from pyredis.cluster.model.nodes import KnownNode


class FullDisk(Extension):
    """Repairs the view of a node that has started from an outdated file."""

    name = "full-disk"

    def intercept(self, link: Link, sender: KnownNode | None, message: Message) -> bool:
        """Resume one of our claims that a replica knows and we do not."""
        cluster = self.cluster
        myself = self.cluster.myself
        header = message.header
        epoch, claimed = header.config_epoch, header.slots
        if sender is None or header.primary_id != myself.id or epoch <= myself.config_epoch:
            return False
        is_superseded = any(node.outranks(epoch, claimed) for node in cluster.voters())
        if claimed and not is_superseded:
            cluster.log("warning", f"Restoring config epoch {epoch} from a replica")
            # Slots that only the old file lists have moved since. With this epoch we would win them
            # back, and their owner would delete its keys.
            cluster.assign(myself.slots & ~claimed, None)
            for slot in slots.members(claimed & slots.of(cluster.importing)):
                del cluster.importing[slot]
            roles.become_primary(cluster, claimed, epoch, RoleReason.RESUMED_CLAIM)
            cluster.drop_transit_keys()
        return False
