"""Writing a journal's base: an RDB file with all the data, which replaces the earlier segments."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from pyredis.persistence.journal import files
from pyredis.persistence.kept import remove_all
from pyredis.persistence.metadata import NAME
from pyredis.persistence.space import DiskSpace
from pyredis.persistence.store import StoreError, store, write_temporary

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import ChildEnd, Report
    from pyredis.persistence.journal.chain import Chain
    from pyredis.persistence.saver import Saver

CHILD_TITLE: Final = "redis-journal-rewrite"


class Base:
    """A base that is about to be written, either by a child process or while clients wait."""

    def __init__(
        self, saver: Saver, chain: Chain, after: str, state_id: str, extra_fields: Mapping[str, str]
    ) -> None:
        """``after`` is the ID of the snapshot, and ``state_id`` is that of the data in memory."""
        self._saver = saver
        self._chain = chain
        self._disk, self._name = chain.snapshot.disk, files.base_name(chain.snapshot)
        self._state_id, self._extra_fields = state_id, extra_fields
        self._fields = {files.AFTER: after, NAME: state_id, **extra_fields}

    def write_in_background(self, on_end: Callable[[str], None]) -> None:
        """Write the base in a child process. The chain must have begun the segment that follows it.

        ``on_end`` gets the reason of a failure, or "". It is not called if the child is stopped.
        """
        saver, disk = self._saver, self._disk

        def job(process_id: int, report: Report) -> bool:
            chunks = saver.chunks(report, copy=saver.child.copy, fields=self._fields)
            try:
                store(disk, self._name, _temporary(process_id), chunks)
            except StoreError as error:
                saver.engine.log("warning", f"The journal cannot be rewritten: {error}")
                return False
            return True

        def on_child_end(end: ChildEnd) -> None:
            remove_all(disk, [_temporary(child_id)])
            self._add_to_chain()  # Even a child that was stopped may have finished the file.
            if not end.was_killed:
                on_end("" if end.succeeded else "its rewrite has failed")

        try:
            child_id = saver.child.start_preemptible(CHILD_TITLE, job, on_child_end)
        except OSError as error:
            on_end(f"its rewrite cannot start: {error.strerror}")

    def write_now(self) -> None:
        """Write the base, and then begin the segment that follows it. Raises OSError or StoreError.

        This order works on a full disk, where a new segment would not fit beside the old segments.
        The old segments are deleted for space only if the base then fits.
        """
        engine = self._saver.engine
        chain, disk = self._chain, self._disk
        temporary = _temporary(engine.host.process_id)
        space = DiskSpace(engine.log, [chain.expendable])
        chunks = self._saver.chunks(lambda keys: None, fields=self._fields)
        try:
            write_temporary(disk, temporary, chunks, space=space)
            chain.add_segment(self._state_id, self._extra_fields, space.write)
            chain.sync()  # A base counts only with the segment that names it.
            disk.rename(temporary, self._name)
        except OSError:
            remove_all(disk, [temporary])
            raise
        self._add_to_chain()
        disk.sync_directory()

    def _add_to_chain(self) -> None:
        if self._disk.exists(self._name):
            self._disk.copy_access(self._chain.snapshot.name, self._name)
            self._chain.own([self._name])


def _temporary(process_id: int) -> str:
    return f"temp-journal-{process_id}.rdb"
