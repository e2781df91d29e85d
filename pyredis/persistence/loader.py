"""Loading a server's dataset: which file is read at startup, and how the new data is installed.

``loading.py`` reads one RDB file and ``aof/loading.py`` one AOF, each in short time slices. This
module records which load is in progress; during it, clients receive -LOADING. Besides the startup,
a replica's full synchronization, DEBUG RELOAD and Raft's snapshots use it.

Modeled on Redis' ``loadDataFromDisk``. The log messages match Redis'. Differs from Redis: with
``startup-guard``, the newer of the AOF and the snapshot is loaded (``newest.py``).
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.persistence.aof.loading import AofError, AofLoading
from pyredis.persistence.loading import LoadError, Loading, log_summary
from pyredis.persistence.newest import Age, is_left_behind, snapshot_age
from pyredis.persistence.store import free_name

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
        self._functions = functions
        self.indexes = indexes
        self._disk: Disk | None = None
        self.loading: Loading | AofLoading | None = None
        self.keys_loaded = 0  # by the last completed load
        self.keys_expired = 0  # the keys that it skipped because they had expired
        self.on_loaded: list[Callable[[Dataset], None]] = []  # run after an RDB load at startup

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
        aof = self._aof
        aof.prepare()
        config = self.engine.config
        if config.startup_guard:
            try:
                uses_aof = self._prefers_aof(disk)
            except OSError as error:
                raise AofError(f"Can't examine the data in {disk.folder}: {error}") from error
        else:
            uses_aof = config.appendonly
        if uses_aof:
            if loading := aof.begin_loading(self):
                self.set_loading(loading)
                return True
            if disk.exists(config.dbfilename):
                self.engine.log(
                    "warning",
                    f"Warning: there is no append-only file, and with startup-guard no, "
                    f"{config.dbfilename} is not loaded in its place.",
                )
            aof.open()
            return False
        name = config.dbfilename
        try:
            file = disk.open(name)
        except FileNotFoundError:
            return False
        except OSError as error:
            raise LoadError(
                f"Fatal error: can't open the RDB file {name} for reading: {error.strerror}"
            ) from error
        self.set_loading(Loading(self, file))
        return True

    def _prefers_aof(self, disk: Disk) -> bool:
        """Return whether to start from the AOF, even from a new one, and not from the snapshot.

        Raises AofError if newer data would be ignored, and OSError.
        """
        config, aof = self.engine.config, self._aof
        folder, name = disk.resolve(config.dbfilename)
        if folder is not disk and not folder.exists(name):
            raise AofError(
                f"{config.dbfilename} is a link to {name} in {folder.folder}, which does not "
                "exist. Mount its disk. To start without it, remove the link, or start once with "
                "startup-guard no."
            )
        if config.appendonly:
            aof.files.upgrade_legacy_file()
            aof.files.check_unlisted()
        elif aof.saver.claims.is_aof_foreign():
            return False
        sizes = aof.files.sizes()
        if not sizes:
            return config.appendonly and not disk.exists(config.dbfilename)
        age = snapshot_age(disk, config.dbfilename, sizes)
        if not config.appendonly:
            if age in (Age.OLDER, Age.OLDER_IN_LATER_FILE):
                self._take_aof_once(disk, list(sizes))
                return True
            aof.supersede()
            return False
        if age is Age.NEWER:
            self.engine.log("warning", f"Loading {config.dbfilename}, which is newer than the AOF.")
            return False
        if age in (Age.UNCLEAR, Age.OLDER_IN_LATER_FILE):
            self._set_snapshot_aside(disk)
        return True

    def _take_aof_once(self, disk: Disk, paths: list[str]) -> None:
        """Prepare to load an AOF that is newer than the snapshot, although ``appendonly`` is no.

        A crash after CONFIG SET appendonly yes leaves such files. Raises AofError if the snapshot
        may be meant.
        """
        snapshot, name = self.engine.config.dbfilename, paths[0].partition("/")[0]
        if not is_left_behind(disk, snapshot, paths):
            raise AofError(
                f"With appendonly no, the newest data in {disk.folder} would be ignored: that "
                f"of {name}. Start with appendonly yes, or move {name} away to load {snapshot}."
            )
        if refusal := self._aof.saver.claims.take_aof():  # Loading can cut off a damaged end.
            raise AofError(refusal)
        self.engine.log(
            "warning",
            f"Loading {name}, which has the newest data. With appendonly no, it gets no further "
            "writes.",
        )

    def _set_snapshot_aside(self, disk: Disk) -> None:
        """Rename a snapshot that may have other data than the AOF, before a save replaces it."""
        if self._aof.saver.claims.is_snapshot_foreign():
            return
        config = self.engine.config
        name = free_name(disk, f"{config.dbfilename}.unused")
        disk.rename(config.dbfilename, name)
        self.engine.log(
            "warning",
            f"The data comes from the AOF. So that no save replaces {config.dbfilename}, it is now "
            f"{name}. To load that instead: stop, rename it back, and move {config.appenddirname} "
            "away.",
        )

    def load_slice(self) -> float | None:
        """Load one time slice. Return the seconds to wait before the next, or None at the end.

        Raises LoadError and leaves the loading state if the file cannot be loaded.
        """
        loading = self.loading
        assert loading is not None
        try:
            pause_s = loading.step()
            if pause_s is None and isinstance(loading, Loading):
                dataset = self.install_dataset(loading)
                for job in self.on_loaded:
                    job(dataset)
        except LoadError:
            self.set_loading(None)
            raise
        if pause_s is None:
            self.set_loading(None)
            elapsed_s = (self.engine.clock_ns() - loading.start_ns) / 1e9
            source = "disk" if isinstance(loading, Loading) else "append only file"
            self.engine.log("notice", f"DB loaded from {source}: {elapsed_s:.3f} seconds")
            if isinstance(loading, AofLoading):
                self.keys_loaded = loading.keys_loaded
                self.keys_expired = loading.keys_expired
                self._aof.loaded(loading)
            if self.engine.config.appendonly:
                self._aof.open(anew=isinstance(loading, Loading))
            elif isinstance(loading, AofLoading):
                self._aof.supersede()
        return pause_s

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
