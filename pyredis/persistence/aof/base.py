"""Writing the base file of the AOF: a snapshot of the dataset, in RDB format or as commands."""

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING

from pyredis.persistence.aof import commands as aof_commands
from pyredis.persistence.aof.position import annotation
from pyredis.persistence.metadata import POSITION
from pyredis.persistence.position import UNWRITTEN, Position
from pyredis.persistence.store import SYNC_INTERVAL_BYTES

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk, Report
    from pyredis.persistence.saver import Saver
    from pyredis.persistence.snapshot import Snapshot


def write_base(
    saver: Saver, folder: Disk, name: str, report: Report, copy: Snapshot | None = None
) -> None:
    """Write the whole dataset, or its ``copy``, to the file ``name`` and fsync it.

    ``report`` is called with the number of keys written so far. On failure, remove the file and
    raise OSError.
    """
    unsynced_bytes = 0
    try:
        with contextlib.closing(folder.create(name)) as file:
            chunks = _chunks(saver, report, copy)
            for chunk in chunks:
                saver.space.write(file, chunk, chunks)
                unsynced_bytes += len(chunk)
                if saver.engine.config.aof_rewrite_incremental_fsync and (
                    unsynced_bytes >= SYNC_INTERVAL_BYTES
                ):
                    unsynced_bytes = 0
                    file.sync()
            file.sync()
    except OSError:
        with contextlib.suppress(OSError):
            folder.remove(name)
        raise


def _chunks(saver: Saver, report: Report, copy: Snapshot | None) -> Iterator[bytes]:
    config = saver.engine.config
    if config.aof_use_rdb_preamble:
        yield from saver.chunks(report, aof_base=True, copy=copy)
        return
    keys = 0

    def on_keys(count: int) -> None:
        nonlocal keys
        keys += count

    keyspace, texts, indexes, aux = copy or saver.snapshot()
    time_s = keyspace.now_ms // 1000 if config.aof_timestamp_enabled else 0
    for chunk in aof_commands.write(keyspace.dbs, texts, time_s, on_keys, indexes):
        yield chunk
        report(keys)
    if isinstance(position := aux.get(POSITION), Position) and position != UNWRITTEN:
        yield annotation(position)
