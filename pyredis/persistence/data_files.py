"""The snapshot, the journal and the AOF together: what happens to the others when one changes.

Before a save or a full sync replaces the snapshot, the old one is kept, unless the new data
contains it, and the journal begins a segment. Afterwards the journal drops what the new snapshot
has made needless.
"""

import contextlib
import functools
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from pyredis.persistence.journal import stamp
from pyredis.persistence.journal.journal import Journal, State
from pyredis.persistence.kept import FOLDER
from pyredis.persistence.metadata import (
    ABSENT,
    AOF_END,
    NAME,
    POSITION,
    SnapshotMetadata,
    chunks_of,
    metadata_of,
    position_of,
)
from pyredis.persistence.position import UNWRITTEN
from pyredis.persistence.startup import JournalAction, Source
from pyredis.persistence.store import StoreError

if TYPE_CHECKING:
    from pyredis.persistence.aof.manager import AofManager
    from pyredis.persistence.kept import Content
    from pyredis.persistence.position import Position
    from pyredis.persistence.saver import RdbFile, Saver
    from pyredis.persistence.startup import Folder, Plan


class DataFiles:
    """The snapshot, the journal and the AOF of one server, seen together."""

    def __init__(self, saver: Saver, aof: AofManager) -> None:
        self._saver = saver
        self._config = saver.engine.config
        self._aof = aof
        self.journal = Journal(saver, self._aof_end, self._changed)
        # These hooks are called when ``snapshots``, ``modified`` or ``are_complete`` may have
        # changed.
        self.on_change: list[Callable[[], None]] = []
        # These are the IDs of the snapshot on disk and, once a save has begun, of the new snapshot.
        self.snapshots: tuple[str, ...] = (ABSENT,)
        # This is the modification time of the snapshot on disk, or "" if a save may replace that
        # file.
        self.modified = ""
        self._plan: Plan | None = None  # the plan of the start; None while the data is being loaded

    # The start and the end

    def start(self, folder: Folder, plan: Plan) -> None:
        """Carry out the rest of a start's plan, and follow the files. The data has been loaded."""
        saver, journal = self._saver, self.journal
        self._plan = plan
        self._set_snapshots(folder.snapshot.name)
        is_kept = not plan.keep or self._keep_journal(folder, plan)
        loaded = [name for name in plan.chain if name not in plan.keep]
        journal.start([*loaded, *plan.delete, *(plan.keep if is_kept else ())])
        if plan.journal is JournalAction.APPEND:
            journal.resume(folder.snapshot.name, folder.journal.heads if plan.chain else {})
        elif plan.journal is JournalAction.END:
            journal.delete_files()
        elif plan.journal is JournalAction.REWRITE:
            journal.rewrite_now()
        saver.before_save, saver.after_save = self._before_save, self._after_save
        saver.on_removed = lambda: self._set_snapshots(ABSENT)
        # Keeping the snapshot by a hard link sets its change time, which the stamp must follow.
        saver.kept.on_kept.append(lambda path: journal.check_files())
        saver.space.sources += [saver.kept.expendable, journal.expendable]
        self._aof.on_state_change.append(self._on_aof_change)
        self._aof.on_error_change.append(self._changed)
        saver.engine.on_data_replaced.append(journal.on_data_replaced)

    def _keep_journal(self, folder: Folder, plan: Plan) -> bool:
        """Keep the journal's files that the plan names, and return whether that has succeeded."""
        snapshot, kept = self._saver.place(), self._saver.kept
        files: dict[str, Content] = dict.fromkeys(plan.keep, snapshot.disk)
        identity = f"journal {folder.snapshot.name}"
        with contextlib.suppress(OSError):
            identity += f" {position_of(snapshot.disk, plan.keep)}"
        if folder.journal.is_stamp_valid:
            return kept.keep("The journal", identity, files)
        # The next save replaces the snapshot that these writes need. It is copied, not linked,
        # since the next restore may overwrite this very file.
        copy = functools.partial(_read_file, snapshot)
        if not kept.keep("The journal", identity, files | {snapshot.name: copy}):
            return kept.keep("The journal", identity, files)
        advice = (
            f" To get its writes back, stop the server, delete {snapshot.name}.journal*, and copy "
            f"the files of that copy from {FOLDER}/ without their prefix."
        )
        self._saver.engine.log(
            "warning",
            f"The journal is not loaded, because {snapshot.name} has been restored or copied, or "
            f"a server has gone on without it.{advice if self._config.protect_files else ''}",
        )
        return True

    def write_first_snapshot(self) -> None:
        """End a start that has found no snapshot for its journal to continue.

        The startup guard must have seen the folder before, and then records the new file.
        """
        if self._plan is None or self._plan.journal is not JournalAction.SAVE:
            return
        if Source.JOURNAL in self._plan.load:  # Release 2.0.0 wrote journals without a snapshot.
            self._saver.write_file()
        elif name := self._write_empty_snapshot():
            self.journal.resume(name, {})

    def _write_empty_snapshot(self) -> str:
        """Write a snapshot without data and return its ID, or pause the journal and return ""."""
        name = self.journal.new_name()
        self._set_snapshots(ABSENT, name)
        try:
            self._saver.write_empty_file({NAME: name, POSITION: str(UNWRITTEN)})
        except StoreError as error:
            self.journal.pause(str(error))
            return ""
        self._set_snapshots(name)
        return name

    def finish(self, *, is_saved: bool) -> None:
        """End the journal at the exit. Its files stay only if the final save has failed."""
        if self._plan is not None:
            self.journal.finish(removes=is_saved)

    # The running server

    @property
    def are_complete(self) -> bool:
        """Whether a start with the same settings would find every write after a crash."""
        plan = self._plan
        began_with_aof = plan is not None and (plan.begins_aof or Source.AOF in plan.load)
        is_aof_complete = self._aof.on and not self._aof.errors.write_error
        return self.journal.state is State.WRITING or (began_with_aof and is_aof_complete)

    def note_position(self) -> None:
        """Let the AOF and the journal note their exact position, because the data is copied."""
        self._aof.feed.note_position()
        self.journal.note_position()

    def on_flushall(self) -> None:
        """See to it that data which Redis would not have on its disk cannot come back."""
        saver, config = self._saver, self._config
        saver.kept.clear()
        # A server without save points writes no snapshot now, and has ignored any journal.
        is_ignored = self._plan is not None and config.protect_files and not config.save
        if is_ignored and self.journal.foreign_files() and not saver.locks.is_snapshot_foreign():
            with contextlib.suppress(OSError):
                stamp.invalidate(saver.place())

    def rewrite_journal_if_due(self) -> None:
        """Rewrite the journal, if it needs that."""
        journal = self.journal
        if not journal.is_rewrite_due():
            return
        snapshot = self._saver.place()
        if journal.foreign_files():
            self._keep_old_files(snapshot, self._saver.position())
        if journal.state is State.REWRITING and not snapshot.disk.exists(snapshot.name):
            self._write_empty_snapshot()
        if journal.state is State.FAILED:
            journal.rewrite_now()
        else:
            journal.rewrite_in_background()

    # The AOF

    def _aof_end(self) -> dict[str, str]:
        return {AOF_END: end} if (end := self._aof.stopped_at) else {}

    def _on_aof_change(self) -> None:
        if self.journal.state is State.WRITING and self._aof.off and self._aof.stopped_at:
            self.journal.begin_segment(self.journal.new_name())  # It notes where the AOF has ended.
        self._changed()

    # Saves

    def _before_save(self, file: RdbFile) -> dict[str, str]:
        """Prepare for a save to ``file``, and return the AUX fields of the new snapshot."""
        if (position := self._saver.position()) is None:
            return {}
        self.note_position()
        old = self._keep_old_files(file, position)
        name = self.journal.new_name()
        self._set_snapshots(old.name, name)
        self.journal.begin_segment(name)
        return {NAME: name} | self._aof_end()

    def _after_save(self, fields: dict[str, str], ok: bool) -> None:
        name = fields.get(NAME, "")
        self.journal.on_save_end(name, ok=ok)
        if ok:
            self._set_snapshots(name)

    def _keep_old_files(self, file: RdbFile, *winners: Position | None) -> SnapshotMetadata:
        """Copy a snapshot and its journal to ``kept`` if their writes would otherwise be lost.

        ``winners`` are the positions of the data that lives on. No copy is needed of writes that a
        winner contains. Return the snapshot's metadata.
        """
        disk, kept = file.disk, self._saver.kept
        metadata = SnapshotMetadata()
        journal = self.journal.foreign_files() if self._config.save else []
        with contextlib.suppress(OSError):  # A file that cannot be read cannot be kept.
            metadata = metadata_of(*file)
            end = position_of(disk, journal)
            losers = [end] if metadata.head.is_blank else [end, metadata.position]
            names = [file.name, *journal] if metadata.name != ABSENT else journal
            if all(_is_contained(loser, winners) for loser in losers) or kept.keep(
                names[0], f"{metadata.name} {end}", dict.fromkeys(names, disk)
            ):
                self.journal.take_over(journal)
        return metadata

    # Data from another server

    def keep_data(self, winner: Position | None) -> None:
        """Save the present data to ``kept``, unless its replacement has all of its writes.

        ``winner`` is the position of that replacement. This blocks, like SAVE, so that it works
        even if the server cannot fork.
        """
        saver = self._saver
        self.note_position()
        position = saver.position()
        if position is not None and saver.has_data() and not _is_contained(position, [winner]):
            snapshot = {self._config.dbfilename: lambda prefix: saver.chunks(lambda keys: None)}
            saver.kept.keep("This server's data", str(position), snapshot)

    def before_sync(self, file: RdbFile, winner: Position | None) -> None:
        """Prepare for the primary's snapshot to replace ``file``."""
        if (position := self._saver.position()) is not None:
            self._keep_old_files(file, position, winner)

    def after_sync(self, file: RdbFile) -> None:
        """Go on from the primary's snapshot, which has replaced the data and ``file``."""
        name = ""
        if self._plan is not None and self._saver.position() is not None:
            with contextlib.suppress(OSError):
                name = metadata_of(*file).name
        self._set_snapshots(name)
        if name:
            self.journal.resume(name, {})
        elif self._plan is not None:
            self.journal.on_save_end(name, ok=True)

    def _set_snapshots(self, *names: str) -> None:
        self.snapshots, self.modified = names, ""
        if len(names) == 1:
            with contextlib.suppress(OSError):
                disk, name = self._saver.place()
                self.modified = str(disk.times(name)[0])
        self._changed()

    def _changed(self) -> None:
        for job in self.on_change:
            job()


def _read_file(file: RdbFile, prefix: str) -> Iterator[bytes]:
    return chunks_of(*file)


def _is_contained(position: Position | None, winners: Sequence[Position | None]) -> bool:
    return position is not None and any(winner and winner.contains(position) for winner in winners)
