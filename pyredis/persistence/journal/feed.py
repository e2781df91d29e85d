"""The writer that appends commands to the journal's last segment."""

import contextlib
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pyredis.persistence.aof.errors import DiskErrors
from pyredis.persistence.aof.feed import AofFeed
from pyredis.persistence.aof.position import stream_annotation

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Output
    from pyredis.engine.engine import Engine
    from pyredis.persistence.child import ChildManager


class JournalFeed(AofFeed):
    """The AOF's writer, except that it only notes a disk error, and refuses no write for it.

    A replica ends each batch with its place in the primary's stream, so that it can resume there
    after a crash.
    """

    def __init__(self, engine: Engine, child: ChildManager) -> None:
        super().__init__(engine, child, DiskErrors(engine, lambda: None))
        self.error: OSError | None = None
        # This returns the replica's place in the stream, as the AUX fields of a snapshot give it.
        self.stream_fields: Callable[[], Mapping[str, object]] = dict

    def raise_error(self) -> None:
        """Raise the OSError that a write or an fsync has met, if there was one."""
        if self.error is not None:
            raise self.error

    def drop(self) -> None:
        """Close the file, and forget the buffer and the error."""
        super().drop()
        self.error = None

    def _write(self, file: Output) -> bool:
        if self.engine.role != "master":
            self.buffer.append(stream_annotation(self.stream_fields()))
        return super()._write(file)

    def _write_failed(self, file: Output, data: bytes, error: OSError) -> None:
        with contextlib.suppress(OSError):  # A start would take a partial command for damage.
            file.truncate(self.progress.written_size)
        self.error = error

    def _sync_failed(self, error: OSError, *, in_background: bool) -> None:
        self.error = error
