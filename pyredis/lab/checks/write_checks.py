"""Two facts that are checked at each write of a client, because a later failover would hide them.

- A replica with a healthy link has all writes that are older than a second.
- The primary has the client's other keys that existed at an earlier write in its ledger, as far
  as the workload never deletes them.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

from pyredis.lab.checks.data_copy import DataCopy
from pyredis.lab.checks.losses import seconds
from pyredis.lab.checks.write_sets import WriteId, numbers
from pyredis.lab.clients.workload import permanent_keys
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.clients.client import SimClient

_LAG_MAX_US: Final = US_PER_S
_LAG_SYNCS: Final = 4  # the fsyncs of each server by which a replica may lag in addition


class ReplicaLagCheck:
    """The check that a primary keeps replicating."""

    def __init__(self, model: FailoverModel, fail: Callable[[str], None]) -> None:
        self._model = model
        self._fail = fail

    def check(self, primary: DataCopy, client: SimClient, servers: Iterable[DataCopy]) -> None:
        """Check that replicas with a healthy link have all writes older than a second.

        Otherwise the cause ``not-replicated`` would hide a primary that has stopped replicating.
        """
        for replica in servers:
            if replica.is_primary or not replica.is_ready or replica.tenure is not primary.tenure:
                continue
            received = replica.memory.held[client.name] | replica.memory.hidden[client.name]
            behind = primary.memory.held[client.name] & ~received
            if not behind:
                continue
            oldest = next(numbers(behind))
            written_us = primary.memory.arrived_us[client.name][oldest]
            since_us = max(written_us, replica.replication.changed_us)
            limit_us = _LAG_MAX_US + _LAG_SYNCS * (primary.node.sync_us + replica.node.sync_us)
            is_overdue = primary.node.world.now_us - since_us > limit_us
            if is_overdue and self._has_healthy_link(replica, primary, since_us):
                self._fail(
                    f"{replica.node.name} lacks write {oldest} of {client.name}, although its link "
                    f"to {primary.node.name} has been healthy since {seconds(since_us)}"
                )

    def _has_healthy_link(self, replica: DataCopy, primary: DataCopy, since_us: int) -> bool:
        """Return whether a replica follows a primary directly, unhindered since ``since_us``."""
        model = self._model
        replication = replica.node.parts.replication
        if not replication.link_up or replication.address is None:
            return False
        host, port = replication.address
        linked_us = replica.replication.changed_us
        return (
            model.run.node_at(host, str(port)) == primary.node.name
            and model.faults.reliable_since_us(replica.node, [primary.node]) < since_us
            and primary.node.fault_free_us < since_us
            and not model.may_be_stalled(primary.node, linked_us)
            and not model.may_be_stalled(replica.node, linked_us)
            and replica.node.disk.free_bytes != 0
            and not replica.node.engine.pause.reasons  # CLIENT PAUSE also holds up the stream.
        )


class PermanentKeysCheck:
    """The check that a client's other keys are kept together with its ledger."""

    def __init__(self, model: FailoverModel, fail: Callable[[str], None]) -> None:
        self._model = model
        self._fail = fail
        # The permanent keys of its client that existed when a write was executed.
        self._keys_at: dict[WriteId, frozenset[bytes]] = {}

    def check(self, primary: DataCopy, client: SimClient) -> None:
        """Check that a primary still has the permanent keys that existed at the previous write."""
        engine = primary.node.engine
        held = primary.memory.held[client.name]
        last = WriteId(client.name, held.bit_length() - 1)
        earlier = held & ~(1 << last.number)
        previous = WriteId(client.name, earlier.bit_length() - 1)

        data = engine.ks.dbs[0].data
        present = frozenset(key for key in permanent_keys(client.hash_tag) if key in data)
        self._keys_at[last] = present
        missing = self._keys_at.get(previous, frozenset()) - present
        if not missing or engine.config.maxmemory:
            return
        if not self._model.has_keys_on_one_node(client):
            self._keys_at[last] |= missing  # They must be back after the move.
            return
        for key in sorted(missing):
            if not any(command.may_delete(key) for command in self._model.commands):
                self._fail(f"{primary.node.name} lost the key {key.decode()} of {client.name}")
                return
