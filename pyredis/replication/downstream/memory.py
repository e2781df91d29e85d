"""The memory that a primary uses for its replicas, for INFO, MEMORY STATS and ``maxmemory``.

The replicas' buffers do not count towards ``maxmemory``. Each eviction adds a DEL to them, so
counting them could make one eviction cause the next.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.replication.primary import Primary


def backlog_bytes(primary: Primary) -> int:
    """Return the number of bytes in the backlog."""
    return primary.backlog.length if primary.backlog is not None else 0


def excess_bytes(primary: Primary) -> int:
    """Return the bytes that the backlog holds beyond its size, as it does during a full sync."""
    return max(0, backlog_bytes(primary) - primary.engine.config.repl_backlog_size)


def buffer_bytes(primary: Primary) -> int:
    """Return the total size of the replicas' output buffers, in bytes, not counting the backlog."""
    return sum(session.output_bytes() + session.unsent_bytes for session in primary.replicas)


def not_counted_bytes(primary: Primary) -> int:
    """Return the bytes exempt from ``maxmemory``: replica buffers and the backlog's excess."""
    return buffer_bytes(primary) + excess_bytes(primary)
