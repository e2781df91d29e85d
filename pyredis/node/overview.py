"""The memory breakdown of a data node, for INFO, MEMORY STATS and MEMORY DOCTOR."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.node.node import DataNode


class Overview:
    """A breakdown of memory use in bytes, and the number of keys. See also ``meter.Reading``."""

    def __init__(self, node: DataNode) -> None:
        """Measure a node's memory use. O(clients + databases)."""
        memory, replication, scripting = node.memory, node.replication, node.scripting
        reading = memory.read()
        self.used, self.held, self.resident = reading.used, reading.held, reading.resident
        self.peak, self.startup = memory.peak_bytes, memory.startup_bytes
        self.not_counted = reading.not_counted
        self.tables, self.tables_bytes = reading.tables, reading.tables_bytes
        self.keys = reading.keys
        self.clients = reading.clients
        if replication.stream.session is not None:  # the link to the primary
            self.clients += replication.stream.session.memory_bytes()
        self.replicas = 0
        for replica in replication.primary.replicas.values():
            self.replicas += replica.session.memory_bytes()
        self.backlog = replication.primary.backlog_bytes
        self.aof_buffer = node.aof.feed.buffered_bytes
        self.eval_vm, self.function_vm = scripting.eval_vm_bytes, scripting.function_vm_bytes
        self.eval_scripts, self.functions = scripting.scripts_bytes, scripting.functions_bytes
        self.overhead = reading.overhead
        self.dataset = max(0, self.used - self.overhead)  # key names and values
        self.dataset_percent = percent(self.dataset, self.used - self.startup)


def ratio(part: int, whole: int) -> float:
    """Return ``part / whole``, or 0.0 if ``whole`` is not positive."""
    return part / whole if whole > 0 else 0.0


def percent(part: int, whole: int) -> float:
    """Return ``part`` as a percentage of ``whole``, or 0.0 if ``whole`` is not positive."""
    return 100 * part / whole if whole > 0 else 0.0
