"""Loading a server's dataset: carrying out the plan of a start, and installing new data.

``loading.py`` reads one RDB file and ``aof/loading.py`` one AOF, each in short time slices. This
module records which load is in progress; during it, clients receive -LOADING. Besides the startup,
a replica's full synchronization, DEBUG RELOAD and Raft's snapshots use it.

``startup.py`` decides which files a start loads.

Modeled on Redis' ``loadDataFromDisk``. The log messages match Redis'.
"""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from pyredis.persistence.aof.loading import AofError, AofLoading
from pyredis.persistence.data_files import DataFiles
from pyredis.persistence.inspection import inspect_folder
from pyredis.persistence.journal.files import is_base
from pyredis.persistence.loading import LoadError, Loading, log_summary
from pyredis.persistence.metadata import position_of
from pyredis.persistence.position import UNWRITTEN, Position
from pyredis.persistence.startup import Damage, Folder, JournalAction, Plan, Source, plan_start

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.engine.engine import Engine
    from pyredis.persistence.aof.manager import AofManager
    from pyredis.persistence.functions import Functions
    from pyredis.persistence.indexes import Indexes
    from pyredis.persistence.rdb.dataset import Dataset

type ExpiredKeys = Sequence[tuple[int, bytes]]
"""The keys that a load has skipped because they had expired, each with its database."""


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
        self.keys_loaded = 0  # the number of keys that the last completed load has read
        self.keys_expired = 0  # the number of keys that it skipped because they had expired

        # The start
        self._folder, self._plan = Folder(), Plan()
        self.sources: list[str] = []  # what the start has loaded, as values of ``Source``
        self.position: Position | None = UNWRITTEN  # the loaded data's position; None if unknown
        self.is_damaged = False  # The journal or the AOF could not be loaded to its end.
        self._aux: Mapping[bytes, bytes] = {}  # the AUX fields that are true of the loaded data
        self._expired_keys: ExpiredKeys = ()
        self.on_loaded: list[Callable[[Position | None, Mapping[bytes, bytes], ExpiredKeys], None]]
        # At the end of the start, these hooks get the position, the AUX fields and the expired
        # keys.
        self.on_loaded = []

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
        journal = self._folder.journal
        has_journal = journal.is_stamp_valid and bool(journal.chain or journal.strays)
        return (
            has_journal and self._plan.journal is not JournalAction.NOTHING
        ) or "aof" in self.sources

    # At startup

    def begin_loading(self) -> bool:
        """Start loading at startup. Return False if there is nothing to load. Raises LoadError.

        The caller then calls ``load_slice`` until it returns None. Meanwhile, clients receive
        -LOADING.
        """
        self._aof.prepare()
        self._follow_plan(inspect_folder(self._saver, self._aof.files))
        return self.loading is not None

    def _follow_plan(self, folder: Folder) -> None:
        """Plan the start for this folder, and begin to load the first source. Raises LoadError."""
        self._folder, self._plan = folder, plan_start(folder, self.engine.config)
        if refusal := self._plan.refusal:
            is_about_snapshot = refusal == folder.snapshot_error
            raise LoadError(refusal) if is_about_snapshot else AofError(refusal)
        self._aof.note_stopped(self._plan.stopped_aof)
        self._load_next()

    def _load_next(self) -> None:
        """Begin to load the next source of the plan, or finish the start. Raises LoadError."""
        sources = [source for source in self._plan.load if source.value not in self.sources]
        openers: dict[Source, Callable[[], Loading | AofLoading | None]] = {
            Source.SNAPSHOT: self._open_snapshot,
            Source.JOURNAL: self._open_journal,
            Source.AOF: self._open_aof,
        }
        self.set_loading(openers[sources[0]]() if sources else None)
        if self.loading is None:
            self._finish()

    def _open_snapshot(self) -> Loading:
        try:
            file = self._saver.place().open()
        except OSError as error:
            raise LoadError(
                f"Fatal error: can't open the RDB file {self.engine.config.dbfilename} for "
                f"reading: {error.strerror}"
            ) from error
        return Loading(self, file, keeps_expired=Source.JOURNAL in self._plan.load)

    def _open_journal(self) -> AofLoading:
        loading = AofLoading(self, self._saver.place().disk, self._plan.chain, is_journal=True)
        loading.position = self.position
        loading.note_stream(self._aux)
        return loading

    def _open_aof(self) -> AofLoading | None:
        assert self._disk is not None
        loading = self._aof.begin_loading(self)
        name = self.engine.config.dbfilename
        if loading is None and self._disk.exists(name):
            self.engine.log(
                "warning",
                f"Warning: there is no append-only file, and with protect-files no, {name} is not "
                "loaded in its place.",
            )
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
            elif loading.is_journal:
                self._on_journal_read(loading)
            else:
                self._on_aof_read(loading)
        except LoadError:
            self.set_loading(None)
            raise
        return None if self.loading is None else 0.0

    def _on_snapshot_read(self, loading: Loading) -> None:
        dataset = self.install_dataset(loading)
        self._log_loaded(Source.SNAPSHOT, "disk", loading)
        self.position = self._folder.snapshot.position
        self._aux, self._expired_keys = dataset.aux, dataset.expired_keys
        self._load_next()

    def _on_aof_read(self, loading: AofLoading) -> None:
        self._log_loaded(Source.AOF, "append only file", loading)
        self.position, self.is_damaged = loading.position, bool(loading.damage)
        self.keys_loaded, self.keys_expired = loading.keys_loaded, loading.keys_expired
        self._aof.loaded(loading)
        self._load_next()

    def _on_journal_read(self, loading: AofLoading) -> None:
        folder, log = self._folder, self.engine.log
        has_base = is_base(self._plan.chain[0])
        damage = Damage.NONE
        if loading.damage:
            log("warning", f"The journal is loaded only up to its damage: {loading.damage}")
            self.is_damaged = True
            damage = Damage.BASE if has_base and not loading.has_preamble else Damage.TAIL
        if damage is not Damage.BASE:
            self.sources.append(Source.JOURNAL.value)
            self.position, self._aux = loading.position, loading.stream_fields
            if has_base:
                self._saver.count_unsaved_change()
            log(
                "warning",
                f"The journal has restored the writes since the last snapshot (changes: "
                f"{loading.changes}{', after a rewrite' if has_base else ''}), which Redis would "
                "have lost. To drop them, send SHUTDOWN NOSAVE before the next save.",
            )
        self._follow_plan(folder._replace(journal=folder.journal._replace(damage=damage)))

    def _log_loaded(self, source: Source, in_log: str, loading: Loading | AofLoading) -> None:
        self.sources.append(source.value)
        elapsed_s = (self.engine.clock_ns() - loading.start_ns) / 1e9
        self.engine.log("notice", f"DB loaded from {in_log}: {elapsed_s:.3f} seconds")

    def _finish(self) -> None:
        """Begin to write the files, now that the data is loaded. Raises AofError."""
        for job in self.on_loaded:
            job(self.position, self._aux, self._expired_keys)
        if self.engine.config.appendonly:
            self._aof.open(anew=self._plan.begins_aof)
        else:
            self._warn_of_aof()
        self.files.start(self._folder, self._plan)
        self.files.journal.note_deletions(self._expired_keys)
        self._aux, self._expired_keys = {}, ()

    def _warn_of_aof(self) -> None:
        """Warn if an AOF that is not loaded may have writes that the loaded data lacks.

        A crash after CONFIG SET appendonly yes leaves such an AOF.
        """
        files, position = self._aof.files, self._saver.position()
        if files.folder is None or position is None:
            return
        with contextlib.suppress(OSError):
            end = position_of(files.folder, files.manifest.names)
            if end is None or not position.contains(end):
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
        dataset = loading.finish(flush=flush, merge=merge)  # This installs the function libraries.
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
