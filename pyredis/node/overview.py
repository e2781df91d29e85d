"""The memory breakdown of a data node, for INFO, MEMORY STATS and MEMORY DOCTOR."""

from typing import TYPE_CHECKING

from pyredis.replication.downstream.memory import backlog_bytes, excess_bytes

if TYPE_CHECKING:
    from pyredis.node.node import DataNode


class Overview:
    """A breakdown of memory use in bytes, and the number of keys. See ``meter.Measurement``."""

    def __init__(self, node: DataNode) -> None:
        """Measure a node's memory use. O(clients + databases)."""
        memory = node.memory
        replication = node.replication
        scripting = node.scripting
        reading = memory.read()
        self.used = reading.used
        self.held = reading.held
        self.resident = reading.resident
        self.peak = memory.peak_bytes
        self.startup = memory.startup_bytes
        self.not_counted = reading.not_counted
        self.tables = reading.tables
        self.tables_bytes = reading.tables_bytes
        self.keys = reading.keys
        self.clients = reading.clients
        if replication.stream.session is not None:  # the link to the primary
            self.clients += replication.stream.session.memory_bytes()
        # The writes that wait during a full sync are stored once, in the backlog. As in Redis, the
        # part that exceeds the backlog's size counts as memory of the replicas.
        is_syncing = any(replica.is_buffering for replica in replication.primary.replicas.values())
        excess = excess_bytes(replication.primary) if is_syncing else 0
        self.backlog = backlog_bytes(replication.primary) - excess
        self.replicas = excess
        for replica in replication.primary.replicas.values():
            self.replicas += replica.session.memory_bytes()
        self.aof_buffer = node.aof.feed.buffered_bytes
        self.eval_vm = scripting.eval_vm_bytes
        self.function_vm = scripting.function_vm_bytes
        self.eval_scripts = scripting.scripts_bytes
        self.functions = scripting.functions_bytes
        self.overhead = reading.overhead
        self.dataset = max(0, self.used - self.overhead)  # key names and values
        self.dataset_percent = percent(self.dataset, self.used - self.startup)


def ratio(part: int, whole: int) -> float:
    """Return ``part / whole``, or 0.0 if ``whole`` is not positive."""
    return part / whole if whole > 0 else 0.0


def percent(part: int, whole: int) -> float:
    """Return ``part`` as a percentage of ``whole``, or 0.0 if ``whole`` is not positive."""
    return 100 * part / whole if whole > 0 else 0.0
