"""What happens to the other data files when a save or a full sync replaces the snapshot.

Before: the old snapshot is kept, unless the new data contains it, and the journal begins a part.
After: the journal drops what the new snapshot has made needless.
"""

import contextlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pyredis.persistence.journal import files as journal_files
from pyredis.persistence.journal.journal import Journal
from pyredis.persistence.labels import ABSENT, AOF_END, NAME, Label, label_of, position_of

if TYPE_CHECKING:
    from pyredis.persistence.aof.manager import AofManager
    from pyredis.persistence.position import Position
    from pyredis.persistence.saver import RdbFile, Saver


class DataFiles:
    """The snapshot, the journal and the AOF of one server, seen together."""

    def __init__(self, saver: Saver, aof: AofManager) -> None:
        self._saver = saver
        self._config = saver.engine.config
        self._aof = aof
        self.journal = Journal(saver, self._aof_end)
        self.on_change: list[Callable[[], None]] = []  # of ``snapshots`` or of ``are_complete``
        self.snapshots: tuple[str, ...] = (ABSENT,)  # the one on disk and a coming one, by name
        self.is_beyond_snapshot = False  # the data was recovered, and the snapshot may be wanted

    def start(self, label: Label) -> None:
        """Begin to follow the files. The data has been loaded, and ``label`` is the snapshot's."""
        saver, journal = self._saver, self.journal
        self.snapshots = (label.name,)
        journal.start(saver.place())
        journal.on_change.append(self._changed)
        saver.before_save, saver.after_save = self._before_save, self._after_save
        saver.on_removed = lambda: self._set_snapshots(ABSENT)
        saver.space.sources += [saver.kept.expendable, journal.expendable]
        self._aof.on_state_change.append(self._on_aof_change)
        self._aof.on_error_change.append(self._changed)
        saver.engine.on_data_replaced.append(journal.close)

    @property
    def are_complete(self) -> bool:
        """Whether a start with the same settings would find every write after a crash."""
        is_aof_whole = self._aof.on and not self._aof.errors.write_error
        return self.journal.is_whole or (self.journal.began_with_aof and is_aof_whole)

    def note_position(self) -> None:
        """Let the AOF and the journal note their exact position, because the data is copied."""
        self._aof.feed.note_position()
        self.journal.note_position()

    def rewrite_journal_if_due(self) -> None:
        """Start a rewrite of the journal, if it needs one."""
        if self.journal.is_rewrite_due():
            if not self.journal.is_ours:
                self._keep_old_files(self._saver.place(), self._saver.position())
            self.journal.rewrite()

    # The AOF

    def _aof_end(self) -> dict[str, str]:
        return {AOF_END: end} if (end := self._aof.stopped_at) else {}

    def _on_aof_change(self) -> None:
        if self.journal.is_whole and self._aof.off and self._aof.stopped_at:
            self.journal.begin_part(self.journal.new_name())  # It notes where the AOF has ended.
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
        self.journal.begin_part(name)
        return {NAME: name} | self._aof_end()

    def _after_save(self, fields: dict[str, str], ok: bool) -> None:
        name = fields.get(NAME, "")
        self.journal.on_save_end(name, ok=ok)
        if ok:
            self.is_beyond_snapshot = False
            self._set_snapshots(name)

    def _keep_old_files(self, file: RdbFile, *winners: Position | None) -> Label:
        """Keep a snapshot and its journal unless a winner contains them; return its label."""
        disk, kept = file.disk, self._saver.kept
        label = Label()
        is_foreign = self._config.save and not self.journal.is_ours
        journal = journal_files.all_files(file) if is_foreign else []
        with contextlib.suppress(OSError):  # A file that cannot be read cannot be kept.
            label = label_of(*file)
            snapshot = [] if label.head.is_blank else [file.name]
            end = position_of(disk, journal)
            losers = [end, label.position] if snapshot else [end]
            if not all(_is_contained(each, winners) for each in losers):
                names = [file.name, *journal] if label.name != ABSENT else journal
                kept.keep(names[0], f"{label.name} {end}", dict.fromkeys(names, disk))
            elif snapshot and self.is_beyond_snapshot:
                kept.keep_previous(*file)
        return label

    # Data from another server

    def keep_data(self, winner: Position | None) -> None:
        """Keep the data in memory, unless the data that is about to replace it contains it.

        This blocks, like SAVE, so that it works even if no fork does.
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
            self.is_beyond_snapshot = False
            self._keep_old_files(file, position, winner)

    def after_sync(self, file: RdbFile) -> None:
        """Go on from the primary's snapshot, which has replaced the data and ``file``."""
        name = ""
        if self._saver.position() is not None:
            with contextlib.suppress(OSError):
                name = label_of(*file).name
        self._set_snapshots(name)
        if name:
            self.journal.restart(name)
        else:
            self.journal.on_save_end(name, ok=True)

    def _set_snapshots(self, *names: str) -> None:
        self.snapshots = names
        self._changed()

    def _changed(self) -> None:
        for job in self.on_change:
            job()


def _is_contained(position: Position | None, winners: Sequence[Position | None]) -> bool:
    return position is not None and any(each and each.contains(position) for each in winners)
