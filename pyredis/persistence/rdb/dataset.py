"""Staging of a loaded dataset, so that the server is unchanged until the load is complete.

A ``Loader`` collects the reader's events in plain dicts. Once the whole file has been read and its
checksum verified, ``Dataset.install`` swaps those dicts into the databases without copying. Any
earlier failure leaves the existing data intact.
"""

from collections.abc import Iterable
from itertools import islice
from typing import TYPE_CHECKING, Final

from pyredis.base import starting
from pyredis.data.codec.module_data import module_name, module_version
from pyredis.data.structures.limits import Limits
from pyredis.persistence.indexes import INDEXES_MODULE_ID, SavedIndexes
from pyredis.persistence.rdb.dialects import is_newer
from pyredis.persistence.rdb.format import (
    Aux,
    FunctionCode,
    Header,
    Key,
    KeyBatch,
    ModuleAux,
    RdbError,
    SelectDb,
    UnreadableError,
    VersionError,
)
from pyredis.persistence.rdb.reader import Reader
from pyredis.protocol.specs.left_out import BLESS

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database, Value
    from pyredis.data.keyspace.keyspace import Keyspace

NEVER: Final = -(1 << 63)

_SEARCH_DATA: Final = {"ft_index0": "index definitions", "scdtype00": "spelling dictionaries"}
"""The auxiliary data of the search module, which Redis Stack writes even if it is not used."""
_NO_DATA: Final = (b"\0", b"\2\0\0")  # only the end tag, or a count of 0 before it
_INDEX_DECODER: Final = "pyredis.modules.search.record"


class DatabaseContents:
    """The staged contents of one database. ``idle_s`` and ``frequencies`` may omit any key."""

    __slots__ = ("data", "expires", "frequencies", "idle_s")

    def __init__(self) -> None:
        self.data: dict[bytes, Value] = {}
        self.expires: dict[bytes, int] = {}
        self.idle_s: dict[bytes, int] = {}
        self.frequencies: dict[bytes, int] = {}


class Dataset:
    """The staged contents of an RDB file: databases by number, functions and aux fields."""

    __slots__ = (
        "aux",
        "caveats",
        "dbs",
        "expired_keys",
        "functions",
        "indexes",
        "lost",
        "skipped_keys",
        "warnings",
    )

    def __init__(self) -> None:
        self.aux: dict[bytes, bytes] = {}
        self.functions: list[bytes] = []
        self.indexes: SavedIndexes | None = None
        self.dbs: dict[int, DatabaseContents] = {}
        self.expired_keys: list[tuple[int, bytes]] = []  # skipped because already expired
        self.skipped_keys: list[bytes] = []  # skipped because they are empty collections
        self.warnings: dict[bytes, str] = {}  # by key: what was corrected or dropped
        self.caveats: list[str] = []  # sentences for the log, about the file as a whole
        self.lost: set[str] = set()  # descriptions of the search module's data that was skipped

    @property
    def keys(self) -> int:
        """The number of keys in all staged databases."""
        return sum(len(contents.data) for contents in self.dbs.values())

    @property
    def expired(self) -> int:
        """The number of keys skipped because they had already expired."""
        return len(self.expired_keys)

    def install(self, ks: Keyspace) -> None:
        """Replace all data in ``ks`` with this dataset.

        The staged dicts are adopted, not copied. ``ks`` must have as many databases as the loader
        was given.
        """
        for db in ks.dbs:
            contents = self.dbs.get(db.index)
            if contents is None:
                db.clear()
            else:
                db.adopt(contents.data, contents.expires)
                self._restore_access_data(ks, db, contents)

    def find_conflict(self, ks: Keyspace) -> bytes | None:
        """Return a key that exists in the same database here and in ``ks``, or None."""
        for db in ks.dbs:
            if db.index in self.dbs:
                for key in self.dbs[db.index].data.keys() & db.data.keys():
                    return key
        return None

    def merge(self, ks: Keyspace) -> None:
        """Add this dataset to ``ks``, overwriting existing keys of the same name. O(keys)."""
        for db in ks.dbs:
            contents = self.dbs.get(db.index)
            if contents is None:
                continue
            for key, value in contents.data.items():
                db.replace(key, value)
                db.track_field_expiry(key, value)
            for key, expiry_ms in contents.expires.items():
                db.set_expiry(key, expiry_ms)
            self._restore_access_data(ks, db, contents)

    def _restore_access_data(self, ks: Keyspace, db: Database, contents: DatabaseContents) -> None:
        """Restore the keys' LFU counters or LRU idle times, whichever the current policy uses."""
        if ks.access_policy == "lfu":
            for key, frequency in contents.frequencies.items():
                db.access.set_frequency(key, frequency)
        else:
            for key, idle_s in contents.idle_s.items():
                db.access.set_idle_seconds(key, idle_s)


class Loader:
    """A builder of a ``Dataset`` from an RDB file. Call ``feed`` per chunk, then ``finish``."""

    def __init__(
        self,
        limits: Limits,
        databases: int,
        drop_before_ms: int = NEVER,
        *,
        checks: bool = True,
        strict: bool = False,
        reads_newer: bool = True,
    ) -> None:
        """Create a loader for a server with the given number of ``databases``.

        Keys that expire before ``drop_before_ms`` are skipped; a replica passes ``NEVER`` to keep
        them. See ``Reader`` for ``checks`` and ``strict``. ``reads_newer`` admits RDB versions that
        are newer than all known ones.

        Raises RdbError if ``databases`` is 0.
        """
        self.reader = Reader(limits, checks=checks, strict=strict)
        self._reads_newer = reads_newer
        self._count = databases
        self._drop_before_ms = drop_before_ms
        self._dataset = Dataset()
        self._dataset.warnings = self.reader.warnings
        self._contents = self._select(SelectDb(0))

    @property
    def dataset(self) -> Dataset:
        """The data read so far. It must not be installed before ``finish`` succeeds."""
        return self._dataset

    def feed(self, chunk: bytes) -> None:
        """Parse the next chunk of the file. Raises RdbError if it cannot be loaded."""
        for event in self.reader.feed(chunk):
            self._take(event)

    def end_input(self) -> None:
        """Parse what the reader has postponed. Raises RdbError if the file is truncated."""
        for event in self.reader.finish():
            self._take(event)
        if not self.reader.done:
            self.reader.finish()  # raises the error that has followed these events

    def finish(self) -> Dataset:
        """End the input and return the dataset. Raises RdbError if the file is truncated."""
        self.end_input()
        if self.reader.blessed:
            self._dataset.caveats.append(
                f"Keys that BLESS protected: {self.reader.blessed}. They are loaded, but can be "
                f"evicted, since {BLESS.refusal}."
            )
        return self._dataset

    def _take(self, event: object) -> None:
        if isinstance(event, KeyBatch):
            self._add_run(event)
        elif isinstance(event, Key):  # only an empty collection is not part of a batch
            self._dataset.skipped_keys.append(event.name)
        elif isinstance(event, SelectDb):
            self._contents = self._select(event)
        elif isinstance(event, Aux):
            self._dataset.aux[event.name] = event.value
        elif isinstance(event, FunctionCode):
            self._dataset.functions.append(event.code)
        elif isinstance(event, ModuleAux):
            self._take_module_data(event)
        elif isinstance(event, Header) and is_newer(event.version):
            if not self._reads_newer:
                raise VersionError(event.version)
            self._dataset.caveats.append(
                f"The RDB format version {event.version} is newer than this server. The data was "
                "loaded, since all its types and records are known."
            )

    def _take_module_data(self, event: ModuleAux) -> None:
        dataset = self._dataset
        name = module_name(event.module_id)
        if name not in _SEARCH_DATA:
            raise UnreadableError(
                f"data of the module {name}, which is not available", event.offset
            )
        if event.fields in _NO_DATA:
            return
        if event.module_id == INDEXES_MODULE_ID:
            decoder = starting.load(_INDEX_DECODER)
            dataset.indexes = decoder.decode(event.fields, dataset.aux, dataset.lost)
        else:
            version = module_version(event.module_id)
            dataset.lost.add(f"{_SEARCH_DATA[name]} ({name}, encoding {version})")

    def _select(self, found: SelectDb) -> DatabaseContents:
        number, offset = found
        if number >= self._count:
            raise UnreadableError(
                f"database {number}, but the number of databases is {self._count}", offset
            )
        self._index = number
        return self._dataset.dbs.setdefault(number, DatabaseContents())

    def _add_run(self, run: KeyBatch) -> None:
        values, expires, idle_s, frequencies, offset = run
        if expires and min(expires.values()) < self._drop_before_ms:
            for name, when_ms in list(expires.items()):
                if when_ms < self._drop_before_ms:
                    del expires[name], values[name]
                    idle_s.pop(name, None)
                    frequencies.pop(name, None)
                    self._dataset.expired_keys.append((self._index, name))
        data = self._contents.data
        before = len(data)
        data.update(values)
        added = len(data) - before
        if added != len(values):
            # A duplicate has kept its earlier place, so it is not among the last keys.
            new = set(islice(reversed(data), added))
            raise RdbError("duplicate key", offset, next(key for key in values if key not in new))
        self._contents.expires.update(expires)
        self._contents.idle_s.update(idle_s)
        self._contents.frequencies.update(frequencies)


def load(
    chunks: Iterable[bytes], limits: Limits, databases: int, drop_before_ms: int = NEVER
) -> Dataset:
    """Load a dataset from the chunks of an RDB file. Raises RdbError."""
    loader = Loader(limits, databases, drop_before_ms)
    for chunk in chunks:
        loader.feed(chunk)
    return loader.finish()
