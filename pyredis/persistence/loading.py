"""Incremental loading of an RDB file.

The file is loaded in short time slices. Between slices the server can reply to clients with
-LOADING and report progress in INFO.

The server's state does not change until the whole file has been read and validated. Then the
function libraries are loaded, and finally the data is installed.
"""

from itertools import islice
from typing import TYPE_CHECKING, Final

from pyredis.persistence.delays import key_delay_us
from pyredis.persistence.functions import Policy
from pyredis.persistence.rdb.dataset import NEVER, Dataset, Loader
from pyredis.persistence.rdb.format import (
    ChecksumError,
    RdbError,
    SignatureError,
    TruncatedError,
    UnreadableError,
    VersionError,
)
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Input
    from pyredis.engine.engine import Engine
    from pyredis.persistence.loader import DataLoader

SLICE_NS: Final = 10_000_000
# Parsing so much takes a few milliseconds if the collections are small.
_CHUNK_BYTES: Final = 1 << 16
REPORT_INTERVAL_NS: Final = 5_000_000_000
_LAST_AUX: Final = b"used-mem"
_MEGABYTE: Final = 1 << 20
_AFTER_SKIPPED_SEARCH: Final = (
    "No key is affected. No index definition of Redis 8 can be read. Send each missing index's "
    "FT.CREATE again, which indexes the existing keys."
)
_SKIPPED_SHOWN: Final = 10


class LoadError(Exception):
    """An error that prevents loading a file. The message is one or two lines for the log."""

    def __init__(self, text: str, content: str = "", *, is_permanent: bool = False) -> None:
        """Create the error with the log message ``text``.

        ``content`` describes what is invalid in the data; it is empty for truncation and
        checksum errors. ``is_permanent`` means that the file is intact but contains something this
        server does not support, so retrying cannot help.
        """
        super().__init__(text)
        self.content_error = content
        self.is_permanent = is_permanent


class Loading:
    """An RDB load in progress.

    ``step`` reads from ``file``. Without a file, the caller supplies the bytes through ``feed``. A
    replica keeps expired keys, because deleting them is its primary's responsibility.
    """

    def __init__(
        self, loader: DataLoader, file: Input | None = None, *, keeps_expired: bool = False
    ) -> None:
        """Prepare to load an RDB file.

        Set ``keeps_expired`` for the RDB base of an AOF: the commands that follow it may refer to
        keys that have since expired.
        """
        engine = self._engine = loader.engine
        self._data_loader = loader
        self._file = file
        keeps_expired = keeps_expired or engine.role == "replica"
        drop_before_ms = NEVER if keeps_expired else engine.clock.now_ms()
        self._loader = Loader(
            engine.config,
            len(engine.ks.dbs),
            drop_before_ms,
            checks=loader.verifies_checksums and not engine.switches.checksums_ignored,
            strict=engine.config.sanitize_dump_payload == "yes",
            reads_newer=engine.config.rdb_version_check == "relaxed",
        )
        self.total_bytes = file.size if file is not None else 0
        self.loaded_bytes = 0
        self.start_s = engine.clock.now_ms() // 1000
        self.start_ns = engine.clock_ns()
        self._report_ns = self.start_ns + REPORT_INTERVAL_NS
        self._metadata_logged = False

    # Progress

    @property
    def total_bytes(self) -> int:
        """The size of the file, or 0 if unknown."""
        return self._loader.reader.total_bytes

    @total_bytes.setter
    def total_bytes(self, size: int) -> None:
        self._loader.reader.total_bytes = size

    @property
    def keys(self) -> int:
        """The number of keys read so far."""
        return self._loader.dataset.keys

    @property
    def keys_loaded(self) -> int:
        """An alias of ``keys`` for INFO, matching the attribute of ``AofLoading``."""
        return self.keys

    @property
    def keys_expired(self) -> int:
        """The number of keys skipped because they had already expired."""
        return self._loader.dataset.expired

    @property
    def done(self) -> bool:
        """Whether the end of the RDB data has been parsed. Any further input is in ``rest``.

        This can be False after the last chunk, because the reader postpones a large value until
        more input arrives, or until ``end_input``.
        """
        return self._loader.reader.done

    @property
    def rest(self) -> bytes:
        """The input bytes that follow the end of the RDB data."""
        return self._loader.reader.rest

    @property
    def aux(self) -> dict[bytes, bytes]:
        """The AUX fields read so far."""
        return self._loader.dataset.aux

    @property
    def used_memory(self) -> int:
        """The memory usage in bytes of the server that wrote the file, or 0 if not recorded."""
        return _number(self._loader.dataset.aux.get(b"used-mem", b"0"))

    @property
    def percent(self) -> float:
        """The percentage of the file read so far; an estimate if its size is unknown."""
        return 100 * self.loaded_bytes / (self._expected_bytes or 1)

    @property
    def _expected_bytes(self) -> int:
        return self.total_bytes or max(self.used_memory, self.loaded_bytes)

    @property
    def eta_s(self) -> int:
        """The estimated seconds until loading completes; 1 until an estimate is possible."""
        elapsed_ns = self._engine.clock_ns() - self.start_ns
        return eta_s(elapsed_ns // 10**9, self.loaded_bytes, self._expected_bytes)

    # Loading

    def step(self) -> float | None:
        """Load one time slice. Return the seconds to wait before the next, or None at the end.

        The wait is nonzero only if key-load-delay is set. Raises LoadError.
        """
        config = self._engine.config
        clock_ns = self._engine.clock_ns
        slice_bytes = config.loading_process_events_interval_bytes
        until_bytes = self.loaded_bytes + slice_bytes
        until_ns = clock_ns() + SLICE_NS
        delay = config.key_load_delay
        keys = self.keys if delay else 0
        assert self._file is not None
        while not self._loader.reader.done:
            try:
                chunk = self._file.read(min(_CHUNK_BYTES, until_bytes - self.loaded_bytes))
            except OSError as error:
                raise LoadError(f"Error reading the RDB file: {error.strerror}") from error
            if not chunk:
                return None
            self.feed(chunk)
            if clock_ns() >= until_ns or self.loaded_bytes >= until_bytes:
                self._log_progress()
                return (self.keys - keys) * key_delay_us(delay) / 1e6 if delay else 0.0
        return None

    def feed(self, chunk: bytes) -> None:
        """Parse the next chunk of the file. Raises LoadError."""
        self.loaded_bytes += len(chunk)
        try:
            self._loader.feed(chunk)
        except RdbError as error:
            raise _load_error(error) from error
        finally:
            self._log_metadata()

    def end_input(self) -> None:
        """Parse the rest of the input, and change nothing in the server. Raises LoadError."""
        try:
            self._loader.end_input()
        except RdbError as error:
            raise _load_error(error) from error
        finally:
            self._log_metadata(at_end=True)

    def finish(self, *, flush: bool = True, merge: bool = False) -> Dataset:
        """Complete the load, install the file's function libraries and return the staged dataset.

        With ``flush``, the libraries replace all existing ones. Otherwise a key or library that
        already exists is an error, unless ``merge`` is set. Raises LoadError, with nothing changed.
        """
        engine = self._engine
        self.end_input()
        dataset = self._loader.finish()
        duplicate = None if flush or merge else dataset.find_conflict(engine.ks)
        if duplicate is not None:
            raise LoadError(f"RDB has duplicated key {_shown(duplicate)}")
        functions = self._data_loader.functions
        if dataset.functions or (flush and functions.texts()):
            policy = Policy.APPEND
            if flush:
                policy = Policy.FLUSH
            elif merge:
                policy = Policy.REPLACE
            try:
                functions.put_all(dataset.functions, policy)
            except Error as error:
                reason = error.text.decode("utf-8", "backslashreplace")
                text = f"Failed loading functions of the RDB file: {reason}"
                raise LoadError(text, content=text) from error
        return dataset

    def close(self) -> None:
        """Close the input file, if any."""
        if self._file is not None:
            self._file.close()

    def _log_metadata(self, *, at_end: bool = False) -> None:
        """Log the file's metadata (version, age, memory usage) once it has been read."""
        aux = self._loader.dataset.aux
        if self._metadata_logged or not (at_end or _LAST_AUX in aux):
            return
        self._metadata_logged = True
        log = self._engine.log
        writer = aux.get(b"redis-ver") or aux.get(b"valkey-ver")
        if writer is not None:
            log("notice", f"Loading RDB produced by version {_shown(writer)}")
        if b"ctime" in aux:
            age_s = max(0, self.start_s - _number(aux[b"ctime"]))
            log("notice", f"RDB age {age_s} seconds")
        if _LAST_AUX in aux:
            log("notice", f"RDB memory usage when created {self.used_memory / _MEGABYTE:.2f} Mb")
        if aux.get(b"aof-base") == b"1":
            log("notice", "RDB is base AOF")

    def _log_progress(self) -> None:
        now_ns = self._engine.clock_ns()
        if now_ns < self._report_ns:
            return
        self._report_ns = now_ns + REPORT_INTERVAL_NS
        seconds = (now_ns - self.start_ns) / 1e9
        self._engine.log(
            "notice", progress_line(self.percent, self.keys, self.loaded_bytes, seconds)
        )


def log_summary(engine: Engine, dataset: Dataset) -> None:
    """Log the summary of a completed RDB load, including skipped and corrected keys."""
    skipped = dataset.skipped_keys
    warnings = dataset.warnings
    if not engine.config.hide_user_data_from_log:
        for name in skipped[:_SKIPPED_SHOWN]:
            engine.log("notice", f"rdbLoadObject skipping empty key: {_shown(name)}")
        for name, warning in islice(warnings.items(), _SKIPPED_SHOWN):
            engine.log("notice", f"Key loaded with a warning: {_shown(name)}: {warning}")
    if warnings:
        engine.log("notice", f"Keys of the RDB file corrected while loading: {len(warnings)}.")
    for caveat in dataset.caveats:
        engine.log("warning", caveat)
    for what in sorted(dataset.lost):
        engine.log("warning", f"Skipped data of the search module: {what}. {_AFTER_SKIPPED_SEARCH}")
    counts = f"keys loaded: {dataset.keys}, keys expired: {dataset.expired}"
    if skipped:
        counts += f", empty keys skipped: {len(skipped)}"
    engine.log("notice", f"Done loading RDB, {counts}.")


def progress_line(percent: float, keys: int, loaded_bytes: int, seconds: float) -> str:
    """Format the progress line that is logged periodically during a load."""
    rate = loaded_bytes / _MEGABYTE / seconds
    return f"Loading DB: {percent:.1f}%, {keys} keys, {rate:.1f} MB/s"


def eta_s(elapsed_s: int, loaded_bytes: int, total_bytes: int) -> int:
    """Estimate the seconds until loading completes. Return 1 during the first second."""
    if elapsed_s <= 0:
        return 1
    return elapsed_s * (total_bytes - loaded_bytes) // (loaded_bytes + 1)


def _load_error(error: RdbError) -> LoadError:
    """Convert an RdbError to a LoadError, which begins as Redis' message does, if it has one."""
    match error:
        case TruncatedError():
            phrase = "Short read or OOM loading DB. The snapshot cannot be used.\n"
        case ChecksumError():
            phrase = "RDB CRC error\n"
        case VersionError():
            phrase = f"Can't handle RDB format version {error.version}\n"
        case SignatureError():
            phrase = "Wrong signature trying to load DB from file\n"
        case _:
            phrase = ""
    is_about_content = not isinstance(error, TruncatedError | ChecksumError)
    reason = error.reason
    at_key = "" if error.key is None else f", in key {_shown(error.key)}"
    return LoadError(
        f"{phrase}Internal error in RDB reading offset {error.offset}{at_key} -> {reason}",
        reason + at_key if is_about_content else "",
        is_permanent=isinstance(error, UnreadableError),
    )


def _shown(text: bytes) -> str:
    return text.decode("utf-8", "backslashreplace")


def _number(text: bytes) -> int:
    try:
        return int(text)
    except ValueError:
        return 0
