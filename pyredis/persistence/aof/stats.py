"""What INFO and LATENCY report about the writes to the AOF."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.persistence.child import ChildManager


class WriteStats:
    """The counters and latency events of an ``AofFeed``."""

    def __init__(self, engine: Engine, child: ChildManager) -> None:
        self._engine = engine
        self._child = child
        self.written_bytes = 0  # total since the process started
        self.spent_ns = 0  # time the event loop spent in write and fsync calls

    def record_slow_write(self, spent_ns: int, *, during_sync: bool) -> None:
        """Report a slow write to the latency monitor, together with what else used the disk."""
        if during_sync:
            event = "aof-write-pending-fsync"
        elif self._child.purpose:
            event = "aof-write-active-child"
        else:
            event = "aof-write-alone"
        engine = self._engine
        engine.latency.add(event, spent_ns, engine.now_ms)
        engine.latency.add("aof-write", spent_ns, engine.now_ms)
