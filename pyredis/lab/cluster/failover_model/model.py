"""The cluster's failover and migration rules, by which the lab classifies lost writes.

``elections.py`` explains how a promoted node was chosen, and ``migrations.py`` when a
slot may be separated from its keys. This module presents both as one ``FailoverModel``.
"""

from typing import TYPE_CHECKING, cast

from pyredis.lab.checks.failover_model import (
    ElectionRecord,
    FailoverModel,
    HandoffLoss,
    OperatorCommand,
)
from pyredis.lab.cluster.failover_model.elections import ElectionModel
from pyredis.lab.cluster.failover_model.migrations import ClientSlot
from pyredis.lab.cluster.process import SimClusterNode

if TYPE_CHECKING:
    from pyredis.lab.checks.losses import LossVerdict
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation


class ClusterFailoverModel(FailoverModel):
    """The rules that explain a cluster's promotions and migrations to the lost-write check."""

    is_automatic = True
    moves_keys = True

    def __init__(self, run: Simulation) -> None:
        super().__init__(run)
        self._nodes = cast(dict[str, SimClusterNode], run.nodes)
        self._elections = ElectionModel(self, self._nodes)
        self._slots: dict[str, ClientSlot] = {}  # by client

    def shard(self, node: SimDataNode) -> str:
        """Return the ID of the node's shard."""
        return self._nodes[node.name].cluster.myself.shard_id

    def election(self, node: SimDataNode, old: SimDataNode | None, since_us: int) -> ElectionRecord:
        """Return how a newly promoted node was chosen: by a command, or among which replicas."""
        return self._elections.explain(self._nodes[node.name], old, since_us)

    def serves(self, node: SimDataNode, client: SimClient) -> bool:
        """Return whether a node would execute the client's writes, rather than redirect them."""
        return self._slot(client).is_served_by(self._nodes[node.name])

    def has_keys_on_one_node(self, client: SimClient) -> bool:
        """Return whether a client's slot is not moving, and was never separated from its keys."""
        return self._slot(client).has_keys_on_one_node()

    def migration_verdict(self, client: SimClient) -> LossVerdict | None:
        """Return why a client's keys may be on a node that does not own their slot, or None."""
        return self._slot(client).separation

    def removal_verdict(
        self, client: SimClient, primary: SimDataNode, *, is_sent: bool
    ) -> LossVerdict | None:
        """Return why a migration may have made a primary remove writes of a client, or None."""
        return self._slot(client).removal_verdict(self._nodes[primary.name], is_sent=is_sent)

    def handoff_loss(
        self, client: SimClient, primary: SimDataNode, shard: str
    ) -> HandoffLoss | None:
        """Return which writes of a client a primary of ``shard`` may discard now, or None."""
        return self._slot(client).handoff_loss(self._nodes[primary.name], shard)

    def on_new_primary(self, node: SimDataNode, old: SimDataNode | None) -> None:
        """Record the slots whose migration this promotion or restart has interrupted."""
        for client in self.run.clients.values():
            self._slot(client).on_new_primary(self._nodes[node.name], old)

    def on_end(self, node: SimDataNode) -> None:
        """Remember an exiting node's migrating and importing slots."""
        for client in self.run.clients.values():
            self._slot(client).on_end(self._nodes[node.name])

    def on_command(self, command: OperatorCommand) -> None:
        """Record the slots that an operator's command has reassigned without moving their keys."""
        for client in self.run.clients.values():
            self._slot(client).on_command(command)

    def _slot(self, client: SimClient) -> ClientSlot:
        if client.name not in self._slots:
            self._slots[client.name] = ClientSlot(client.ledger.key, self._nodes, self.run.world)
        return self._slots[client.name]
