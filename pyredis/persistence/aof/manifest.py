"""The manifest of a multi-part AOF: the list of its files, in load order.

The *base* file is a snapshot of the dataset, in RDB format or as commands. The *incremental* files
(increments) hold the commands executed since then and have increasing sequence numbers. *Obsolete*
files were made obsolete by a rewrite and await deletion. The manifest has one line per file:

    file appendonly.aof.2.base.rdb seq 2 type b
    file appendonly.aof.1.incr.aof seq 1 type h
    file appendonly.aof.2.incr.aof seq 2 type i

The keys of a line may appear in any order, and unknown keys are ignored for forward compatibility.
Any other irregularity is fatal, because guessing which files to load could lose data.

A ``Manifest`` is immutable: its methods return modified copies, which take effect through
``store``. That method writes a temporary file, fsyncs and renames it, and fsyncs the directory, so
either the old or the new manifest always exists in full. It also fsyncs the directory beforehand,
so that a manifest cannot survive a power failure without the files it lists.

Modeled on Redis 7's ``aofManifest``. Differs from Redis: Redis fsyncs the directory only
afterwards. Redis also ignores obsolete files when assigning sequence numbers, so after a crash a
new incremental file can get the name of an old one that is still to be deleted.
"""

import contextlib
import io
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.protocol.quoting import quote, split_args

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk

BASE: Final = "b"
INCREMENT: Final = "i"
OBSOLETE: Final = "h"  # Redis calls an obsolete file a history file.
SUFFIX: Final = ".manifest"
_LINE_MAX_BYTES: Final = 1024
_BANNER: Final = "*** FATAL AOF MANIFEST FILE ERROR ***"
_FORMAT: Final = "Invalid AOF manifest file format"


class ManifestError(Exception):
    """An invalid manifest, or a failure to read or store one. The arguments are log lines."""

    def __init__(self, *lines: str) -> None:
        super().__init__("\n".join(lines))


class ManifestSyncError(ManifestError):
    """A failed directory fsync: the new manifest is in place, but may not survive a power loss."""


class AofFile(NamedTuple):
    """One AOF file, with its sequence number and kind (``BASE``, ``INCREMENT`` or ``OBSOLETE``)."""

    name: str
    seq: int
    kind: str

    def line(self) -> str:
        """Return this file's manifest line, quoting the name if necessary."""
        raw = self.name.encode("utf-8", "surrogateescape")
        quoted = quote(raw)
        if quoted != b'"%b"' % raw or b" " in raw or b"'" in raw:
            return f"file {quoted.decode()} seq {self.seq} type {self.kind}\n"
        return f"file {self.name} seq {self.seq} type {self.kind}\n"


class Manifest(NamedTuple):
    """An immutable list of AOF files.

    ``base_seq`` and ``increment_seq`` are the highest sequence numbers used so far.
    """

    base: AofFile | None = None
    increments: tuple[AofFile, ...] = ()
    obsolete: tuple[AofFile, ...] = ()
    base_seq: int = 0
    increment_seq: int = 0

    @property
    def empty(self) -> bool:
        """Whether there is nothing to load."""
        return self.base is None and not self.increments

    @property
    def parts(self) -> tuple[AofFile, ...]:
        """The files to load, in order: the base file, then the incremental files."""
        return ((self.base,) if self.base else ()) + self.increments

    @property
    def names(self) -> list[str]:
        """The names of ``parts``."""
        return [part.name for part in self.parts]

    # Changes

    def with_base(self, filename: str, suffix: str) -> Manifest:
        """Return a copy with a new base file. The previous base becomes an obsolete file.

        ``suffix`` is "rdb" or "aof".
        """
        seq = self.base_seq + 1
        base = AofFile(f"{filename}.{seq}.base.{suffix}", seq, BASE)
        old = (self.base._replace(kind=OBSOLETE),) if self.base else ()
        return self._replace(base=base, base_seq=seq, obsolete=old + self.obsolete)

    def with_legacy_file(self, filename: str) -> Manifest:
        """Return a manifest whose only file is a single-file AOF from before Redis 7, as base."""
        return Manifest(AofFile(filename, 1, BASE), base_seq=1)

    def with_increment(self, filename: str) -> Manifest:
        """Return a copy with a new incremental file appended, using the next sequence number."""
        seq = self.increment_seq + 1
        part = AofFile(f"{filename}.{seq}.incr.aof", seq, INCREMENT)
        return self._replace(increments=(*self.increments, part), increment_seq=seq)

    def rewritten(self, keep: int) -> Manifest:
        """Return a copy in which all but the last ``keep`` incremental files are obsolete.

        This is used after a rewrite, when the new base file contains their data.
        """
        cut = len(self.increments) - keep
        old = tuple(part._replace(kind=OBSOLETE) for part in reversed(self.increments[:cut]))
        return self._replace(increments=self.increments[cut:], obsolete=old + self.obsolete)

    def with_obsolete(self, left: tuple[AofFile, ...]) -> Manifest:
        """Return a copy whose obsolete files are exactly ``left``."""
        return self._replace(obsolete=left)

    # The file

    def encode(self) -> bytes:
        """Return the contents of the manifest file: base, obsolete, then incremental files."""
        base = (self.base,) if self.base else ()
        text = "".join(part.line() for part in (*base, *self.obsolete, *self.increments))
        return text.encode("utf-8", "surrogateescape")

    def store(self, disk: Disk, filename: str) -> None:
        """Atomically replace the manifest file on disk with this manifest.

        Raises ManifestError if the previous manifest remains in place. Raises ManifestSyncError if
        only the final directory fsync failed: this manifest is then in place, but a power failure
        could leave either one.
        """
        try:
            disk.sync_directory()
        except OSError as error:
            raise ManifestError(_unsynced(disk, error)) from error
        self.replace_file(disk, filename)
        try:
            disk.sync_directory()
        except OSError as error:
            raise ManifestSyncError(_unsynced(disk, error)) from error

    def replace_file(self, disk: Disk, filename: str) -> None:
        """Like ``store``, but a power failure may restore the previous manifest.

        All files that this one lists must be durable already. Raises ManifestError.
        """
        name = filename + SUFFIX
        temporary = "temp-" + name
        try:
            file = disk.create(temporary)
        except OSError as error:
            raise ManifestError(
                f"Can't open the AOF manifest file {temporary}: {error.strerror}"
            ) from error
        step = "Error trying to write the temporary AOF manifest file"
        try:
            file.write(self.encode())
            step = "Fail to fsync the temp AOF file"
            file.sync()
        except OSError as error:
            with contextlib.suppress(OSError):
                disk.remove(temporary)
            raise ManifestError(f"{step} {temporary}: {error.strerror}") from error
        finally:
            with contextlib.suppress(OSError):
                file.close()
        try:
            disk.rename(temporary, name)
        except OSError as error:
            with contextlib.suppress(OSError):
                disk.remove(temporary)
            raise ManifestError(
                f"Cannot rename the new AOF manifest {temporary} to {name}: {error.strerror}"
            ) from error


def _unsynced(disk: Disk, error: OSError) -> str:
    return f"Fail to fsync AOF directory {disk.folder}: {error.strerror}."


def load(disk: Disk, filename: str) -> Manifest | None:
    """Read the manifest from a directory. Return None if there is none. Raises ManifestError."""
    name = filename + SUFFIX
    try:
        if not disk.exists(name):
            return None
        with contextlib.closing(disk.open(name)) as file:
            data = b"".join(iter(lambda: file.read(1 << 16), b""))
    except OSError as error:
        raise ManifestError(
            f"Fatal error: cannot read the AOF manifest {name}: {error.strerror}"
        ) from error
    return decode(data)


def decode(data: bytes) -> Manifest:
    """Parse the contents of a manifest file. Raises ManifestError, quoting the invalid line."""
    if not data:
        raise ManifestError(_BANNER, "Found an empty AOF manifest")
    base: AofFile | None = None
    increments: list[AofFile] = []
    obsolete: list[AofFile] = []
    for number, raw in _lines(data):
        line = raw.strip(b" \t\r\n")
        try:
            part = _part(line)
            if part.kind == BASE:
                if base is not None:
                    raise ValueError("Found duplicate base file information")
                base = part
            elif part.kind == OBSOLETE:
                obsolete.append(part)
            elif part.kind == INCREMENT:
                if part.seq <= (increments[-1].seq if increments else 0):
                    raise ValueError("Found a non-monotonic sequence number")
                increments.append(part)
            else:
                raise ValueError("Unknown AOF file type")
        except ValueError as error:
            shown = line.decode("utf-8", "backslashreplace")
            raise ManifestError(
                _BANNER,
                f"Reading the manifest file, at line {number}",
                f">>> '{shown}'",
                str(error),
            ) from error
    # Differs from Redis: obsolete files count too. They may still exist, so a new file must not
    # reuse their names.
    base_seqs = [part.seq for part in obsolete if ".base." in part.name]
    increment_seqs = [part.seq for part in obsolete if ".incr." in part.name]
    if base is not None:
        base_seqs.append(base.seq)
    if increments:
        increment_seqs.append(increments[-1].seq)
    return Manifest(
        base,
        tuple(increments),
        tuple(obsolete),
        base_seq=max(base_seqs, default=0),
        increment_seq=max(increment_seqs, default=0),
    )


def _lines(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield (line number, line) for each line that is not a comment. Raises ManifestError."""
    for number, raw in enumerate(io.BytesIO(data), 1):
        if raw.startswith(b"#"):
            continue
        if len(raw) > _LINE_MAX_BYTES or not raw.endswith(b"\n"):
            # A missing newline may mean that the rest of the file is missing too.
            raise ManifestError(_BANNER, "The AOF manifest file contains too long line")
        yield number, raw


def _part(line: bytes) -> AofFile:
    """Parse one manifest line. Raises ValueError with Redis' error message."""
    try:
        words = split_args(line)
    except ValueError as error:
        raise ValueError(_FORMAT) from error
    if len(words) < 6 or len(words) % 2:
        raise ValueError(_FORMAT)
    name = kind = ""
    seq = 0
    for key, value in zip(words[::2], words[1::2], strict=True):
        match key.lower():
            case b"file":
                name = value.decode("utf-8", "surrogateescape")
                if any(char in name for char in "/\\\0"):
                    raise ValueError("File can't be a path, just a filename")
            case b"seq":
                seq = int(value) if value.isdigit() else 0
            case b"type":
                kind = value[:1].decode("latin-1")
    if not name or not seq or not kind:
        raise ValueError(_FORMAT)
    return AofFile(name, seq, kind)
