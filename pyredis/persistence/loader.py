"""Loading a server's dataset: which file is read at startup, and how the new data is installed.

``loading.py`` reads one RDB file and ``aof/loading.py`` one AOF, each in short time slices. This
module records which load is in progress; during it, clients receive -LOADING. Besides the startup,
a replica's full synchronization, DEBUG RELOAD and Raft's snapshots use it.

A start trusts ``appendonly``, as Redis does, and reads no file's time:

    appendonly no                                   the snapshot and its journal
    appendonly yes, no AOF or a switched-off one    the same (with ``protect-files``)
    appendonly yes, otherwise                       the AOF

Modeled on Redis' ``loadDataFromDisk``. The log messages match Redis'.
"""

import contextlib
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from pyredis.persistence.aof.loading import AofError, AofLoading
from pyredis.persistence.data_files import DataFiles
from pyredis.persistence.journal import files as journal_files
from pyredis.persistence.labels import ABSENT, AOF_END, Label, label_of, position_of
from pyredis.persistence.loading import LoadError, Loading, log_summary
from pyredis.persistence.position import UNWRITTEN, Position

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.engine.engine import Engine
    from pyredis.persistence.aof.manager import AofManager
    from pyredis.persistence.functions import Functions
    from pyredis.persistence.indexes import Indexes
    from pyredis.persistence.rdb.dataset import Dataset

RAFT_FOLDER: Final = "raft"  # within ``dir``; it holds the data of a member of a Raft group


class DataLoader:
    """The component that loads the dataset of one engine."""

    def __init__(
        self, engine: Engine, aof: AofManager, functions: Callable[[], Functions], indexes: Indexes
    ) -> None:
        """``functions`` returns the function libraries."""
        self.engine = engine
        self._aof = aof
        self._saver = aof.saver
        self.kept = aof.saver.kept
        self.has_data = aof.saver.has_data
        self.files = DataFiles(aof.saver, aof)
        self._functions = functions
        self.indexes = indexes
        self._disk: Disk | None = None
        self.loading: Loading | AofLoading | None = None
        self.keys_loaded = 0  # by the last completed load
        self.keys_expired = 0  # the keys that it skipped because they had expired

        # The start
        self.sources: list[str] = []  # what it has loaded: "snapshot", "journal" or "aof"
        self.position: Position | None = UNWRITTEN  # of what it has loaded; None if unknown
        self.ignores_aof = False  # one with other data
        self.is_damaged = False  # the journal or the AOF could not be loaded to its end
        self.on_position: Callable[[Position | None], None] = lambda position: None
        self.on_loaded: list[Callable[[Dataset], None]] = []  # run if it has loaded only a snapshot
        self._label = Label()  # of the snapshot
        self._journal: dict[str, Mapping[str, str]] = {}  # the files that continue the snapshot
        self._has_journal = self._has_journal_writes = False

    def connect(self, disk: Disk) -> None:
        """Set the disk to load from. This must precede ``begin_loading``."""
        self._disk = disk

    @property
    def functions(self) -> Functions:
        """The function libraries, which are loaded with the data."""
        return self._functions()

    @property
    def verifies_checksums(self) -> bool:
        """Whether the checksum of an RDB file is verified (rdbchecksum)."""
        return self.engine.config.rdbchecksum

    @property
    def has_found_log(self) -> bool:
        """Whether the start has found a journal or an AOF to load, even one without writes."""
        return self._has_journal or "aof" in self.sources

    # At startup

    def begin_loading(self) -> bool:
        """Start loading at startup. Return False if there is nothing to load. Raises LoadError.

        The caller then calls ``load_slice`` until it returns None. Meanwhile, clients receive
        -LOADING.
        """
        disk = self._disk
        assert disk is not None
        if disk.sub(RAFT_FOLDER).exists("log"):
            raise LoadError(
                f"{disk.folder} belongs to a member of a Raft group. Start it with raft-nodes, or "
                "use another dir. To leave the group with its data, run SAVE on it and copy the "
                "RDB file."
            )
        self._aof.prepare()
        config = self.engine.config
        try:
            self._read_labels()
            uses_aof = config.appendonly and self._prefers_aof(disk)
        except OSError as error:
            raise AofError(f"Can't examine the data in {disk.folder}: {error}") from error
        loading = self._open_aof(disk) if uses_aof else self._open_snapshot(disk)
        if loading is None:
            self._finish(UNWRITTEN, uses_aof=uses_aof)
        else:
            self.set_loading(loading)
        return loading is not None

    def _read_labels(self) -> None:
        """Find out which snapshot there is, its journal, and whether the AOF is switched off."""
        config, snapshot = self.engine.config, self._saver.place()
        # A server without save points may share its folder with the one that writes the journal.
        may_load = config.save or (
            config.appendonly and not self._saver.claims.is_snapshot_foreign()
        )
        has_journal = self._has_journal = bool(may_load and journal_files.all_files(snapshot))
        with contextlib.suppress(OSError):  # If the snapshot is needed, loading it reports that.
            if has_journal or config.notes_positions:
                self._label = label_of(*snapshot)
        if has_journal:
            try:
                self._journal = journal_files.chain(snapshot, self._label.name)
                self._has_journal_writes = journal_files.has_writes(snapshot, list(self._journal))
            except OSError as error:
                self._report_damage(str(error))
                self._journal = {}
        marks = [each.get(AOF_END) for each in (self._label.head.fields, *self._journal.values())]
        if any(marks) and (aof_end := self._aof.files.end()) in marks:
            self._aof.stopped_at = aof_end

    def _prefers_aof(self, disk: Disk) -> bool:
        """Return whether to start from the AOF, even from a new one. Raises AofError, OSError."""
        config, files = self.engine.config, self._aof.files
        if not config.protect_files:
            return True
        files.upgrade_legacy_file()
        files.check_unlisted()
        if files.manifest.empty:
            return not (self._has_journal_writes or self._has_snapshot(disk))
        return not self._aof.stopped_at

    def _has_snapshot(self, disk: Disk) -> bool:
        """Return whether the RDB file exists. Raises AofError if its disk seems to be missing."""
        config = self.engine.config
        folder, name = disk.resolve(config.dbfilename)
        if config.protect_files and folder is not disk and not folder.exists(name):
            raise AofError(
                f"{config.dbfilename} is a link to {name} in {folder.folder}, which does not "
                "exist. Mount its disk. To start without it, remove the link, or start once with "
                "protect-files no."
            )
        return folder.exists(name)

    def _open_aof(self, disk: Disk) -> AofLoading | None:
        loading = self._aof.begin_loading(self)
        name = self.engine.config.dbfilename
        if loading is None and disk.exists(name):
            self.engine.log(
                "warning",
                f"Warning: there is no append-only file, and with protect-files no, {name} is not "
                "loaded in its place.",
            )
        return loading

    def _open_snapshot(self, disk: Disk) -> Loading | AofLoading | None:
        name = self.engine.config.dbfilename
        try:
            file = disk.open(name)
        except FileNotFoundError:
            self._has_snapshot(disk)
            return self._open_journal() if self._has_journal_writes else None
        except OSError as error:
            raise LoadError(
                f"Fatal error: can't open the RDB file {name} for reading: {error.strerror}"
            ) from error
        return Loading(self, file, keeps_expired=self._has_journal_writes)

    def _open_journal(self) -> AofLoading:
        loading = AofLoading(self, self._saver.place().disk, list(self._journal), is_journal=True)
        loading.position = self._label.position
        return loading

    def load_slice(self) -> float | None:
        """Load one time slice. Return the seconds to wait before the next, or None at the end.

        Raises LoadError and leaves the loading state if the file cannot be loaded.
        """
        loading = self.loading
        assert loading is not None
        try:
            if (pause_s := loading.step()) is not None:
                return pause_s
            if isinstance(loading, Loading):
                self._on_snapshot_read(loading)
            else:
                self._on_commands_read(loading)
        except LoadError:
            self.set_loading(None)
            raise
        return None if self.loading is None else 0.0

    def _on_snapshot_read(self, loading: Loading) -> None:
        dataset = self.install_dataset(loading)
        self._log_loaded("snapshot", "disk", loading)
        if self._has_journal_writes:
            self.set_loading(self._open_journal())
            return
        self._finish(self._label.position, dataset=dataset)

    def _on_commands_read(self, loading: AofLoading) -> None:
        if loading.is_journal:
            self.sources.append("journal")
            if loading.damage:
                self._report_damage(loading.damage)
        else:
            self._log_loaded("aof", "append only file", loading)
            self.is_damaged = bool(loading.damage)
            self.keys_loaded, self.keys_expired = loading.keys_loaded, loading.keys_expired
            self._aof.loaded(loading)
        self._finish(loading.position, uses_aof=not loading.is_journal)

    def _log_loaded(self, source: str, in_log: str, loading: Loading | AofLoading) -> None:
        self.sources.append(source)
        elapsed_s = (self.engine.clock_ns() - loading.start_ns) / 1e9
        self.engine.log("notice", f"DB loaded from {in_log}: {elapsed_s:.3f} seconds")

    def _report_damage(self, reason: str) -> None:
        self.is_damaged = True
        self.engine.log("warning", f"The journal is loaded only up to its damage: {reason}")

    def _finish(
        self, position: Position | None, *, uses_aof: bool = False, dataset: Dataset | None = None
    ) -> None:
        """Begin to write the files. ``dataset`` is the snapshot, if nothing else was loaded."""
        config, journal = self.engine.config, self.files.journal
        self.set_loading(None)
        self.position = position
        self.on_position(position)
        if dataset is not None:
            for job in self.on_loaded:
                job(dataset)
        if config.appendonly:
            self._aof.open(anew=not uses_aof)
        else:
            self._warn_of_aof()
        self.files.start(self._label)
        if uses_aof or not (config.save or self._journal):
            return
        self.files.is_beyond_snapshot = self._has_journal_writes and self._label.name != ABSENT
        self._keep_journal()
        if self.is_damaged:
            journal.repair()
        else:
            journal.resume(self._label.name, self._journal)
            journal.note_deletions(dataset.expired_keys if dataset is not None else ())
        # A new AOF has its writes. A journal that does not go on would revive what is deleted next.
        if config.appendonly or not config.journal:
            journal.remove()
            journal.is_ours = bool(config.save)

    def _keep_journal(self) -> None:
        """Keep a journal that is damaged, does not go on, or has another snapshot's writes."""
        snapshot, position = self._saver.place(), self._saver.position()
        config = self.engine.config
        is_dropped = self._has_journal_writes and not (config.journal or config.appendonly)
        keeps_all = self.is_damaged or is_dropped
        names = journal_files.all_files(snapshot)
        names = [each for each in names if keeps_all or each not in self._journal]
        with contextlib.suppress(OSError):
            end = position_of(snapshot.disk, names)
            is_contained = position is not None and end is not None and position.contains(end)
            if names and (keeps_all or not is_contained):
                identity = f"journal {self._label.name} {end}"
                self.kept.keep("The journal", identity, dict.fromkeys(names, snapshot.disk))

    def _warn_of_aof(self) -> None:
        """Log that an AOF with other data is not loaded. A crash after CONFIG SET leaves one."""
        files, position = self._aof.files, self._saver.position()
        if files.folder is None or position is None:
            return
        with contextlib.suppress(OSError):
            end = position_of(files.folder, files.manifest.names)
            self.ignores_aof = end is None or not position.contains(end)
            if self.ignores_aof:
                self.engine.log(
                    "warning",
                    f"With appendonly no, the AOF in {files.folder.folder} is not loaded, although "
                    "it may have other data.",
                )

    # For every load

    def set_loading(self, loading: Loading | AofLoading | None) -> None:
        """Enter the loading state for the given load, or leave it if ``loading`` is None."""
        if self.loading is not None and self.loading is not loading:
            self.loading.close()
        self.loading = loading
        self.engine.loading = loading is not None
        self.engine.refresh_all()

    def install_dataset(
        self,
        loading: Loading,
        *,
        flush: bool = True,
        merge: bool = False,
        lazily: bool = False,
        commit: Callable[[], None] = lambda: None,
    ) -> Dataset:
        """Replace the dataset with a completely read RDB file, and return the loaded dataset.

        Without ``flush``, add to the existing data instead; ``merge`` then allows overwriting
        existing keys. With ``lazily``, free the old data incrementally. ``commit`` is called after
        validation and before the data changes; if it raises, nothing is changed. Raises LoadError.
        """
        restore_functions = self.functions.undo()
        dataset = loading.finish(flush=flush, merge=merge)  # this installs the function libraries
        try:
            commit()
        except BaseException:
            restore_functions()
            raise
        with self.engine.replacing_data():
            if flush:
                if lazily:
                    for db in self.engine.ks.dbs:
                        self.engine.lazyfree.add_database(db.data, db.tables())
                dataset.install(self.engine.ks)
            else:
                dataset.merge(self.engine.ks)
        self.indexes.restore(dataset.indexes)
        self.keys_loaded = dataset.keys
        self.keys_expired = dataset.expired
        log_summary(self.engine, dataset)
        return dataset
