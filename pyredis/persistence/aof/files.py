"""The AOF directory: its files, the current manifest, and the deletion of obsolete files.

All AOF files are in one directory (appenddirname). The manifest lists those that make up the AOF.
This module holds the current manifest in memory and changes it only together with the copy on disk
(``store``).

A rewrite makes the earlier files *obsolete*; the log calls them history files, as Redis does. The
manifest lists them until they are deleted, so the next rewrite or restart resumes an interrupted
deletion. Differs from Redis: a file that cannot be deleted stays listed, whereas Redis forgets it.

Before version 7, Redis kept a single AOF file next to the RDB file. If such a file is found, it
becomes the first base file.
"""

import contextlib
import re
from typing import TYPE_CHECKING

from pyredis.config.config import encode
from pyredis.persistence.aof import manifest
from pyredis.persistence.aof.loading import AofError
from pyredis.persistence.aof.manifest import Manifest, ManifestError, ManifestSyncError
from pyredis.persistence.metadata import position_of

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.engine.engine import Engine
    from pyredis.persistence.kept import Content, Kept
    from pyredis.persistence.position import Position


class AofFiles:
    """The AOF directory and manifest of one engine. A server without a disk has neither."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.disk: Disk | None = None
        self.manifest = Manifest()
        self._durable: Manifest | None = None  # the last manifest that ``store`` has completed

    @property
    def filename(self) -> str:
        """The prefix of the AOF file names (appendfilename)."""
        return self._engine.config.appendfilename

    @property
    def temporary_incr_name(self) -> str:
        """The name of the temporary incremental file used until the first base file is written."""
        return f"temp-{self.filename}.incr"

    @property
    def folder(self) -> Disk | None:
        """The AOF directory, or None if the server has no disk."""
        if self.disk is None:
            return None
        return self.disk.sub(self._engine.config.appenddirname)

    def make(self, folder: Disk) -> None:
        """Create the AOF directory if it does not exist. Raises AofError."""
        try:
            folder.make()
        except OSError as error:
            raise AofError(
                f"Can't open or create append-only dir {self._engine.config.appenddirname}: "
                f"{error.strerror}"
            ) from error

    # The manifest

    def read(self) -> None:
        """Load the manifest from disk, or use an empty one if there is none. Raises AofError."""
        folder = self.folder
        if folder is None:
            return
        try:
            self.manifest = manifest.load(folder, self.filename) or Manifest()
        except ManifestError as error:
            raise AofError(str(error)) from error

    def store(self, changed: Manifest) -> None:
        """Persist ``changed`` and make it the current manifest.

        On ManifestError the previous manifest stays current. On its subclass ManifestSyncError the
        new one is current, but a power failure may restore the previous one.
        """
        folder = self.folder
        assert folder is not None
        if parts := self.manifest.parts:
            # A new file takes the place of the older files, so it gets their access rights.
            for part in set(changed.parts) - set(parts):
                folder.copy_access(parts[-1].name, part.name)
        try:
            changed.store(folder, self.filename)
        except ManifestSyncError:
            self.manifest = changed
            raise
        self.manifest = self._durable = changed

    def with_base(self, before: Manifest) -> Manifest:
        """Return ``before`` with a new base file, whose suffix depends on aof-use-rdb-preamble."""
        suffix = "rdb" if self._engine.config.aof_use_rdb_preamble else "aof"
        return before.with_base(self.filename, suffix)

    def keep(self, kept: Kept, winner: Position) -> None:
        """Copy the AOF to ``kept``, unless the data at ``winner`` has all of its writes.

        A new AOF with that data is about to replace it.
        """
        folder, old = self.folder, self.manifest
        assert folder is not None
        names = [part.name for part in old.parts if folder.exists(part.name)]
        position = None
        with contextlib.suppress(OSError):
            position = position_of(folder, names)
        if position is not None and winner.contains(position):
            return

        def renamed(prefix: str) -> list[bytes]:
            lines = (part._replace(name=prefix + part.name).line() for part in old.parts)
            return [encode("".join(lines))]

        files: dict[str, Content] = {self.filename + manifest.SUFFIX: renamed}
        kept.keep("The AOF", str(position or self.end()), files | dict.fromkeys(names, folder))

    # Files

    def end(self) -> str:
        """Return where the AOF on disk ends, as the names and sizes of its files; "" if nowhere."""
        folder = self.folder
        assert folder is not None
        try:
            ends = [f"{part.name!a}:{folder.size(part.name)}" for part in self.manifest.parts]
        except OSError:
            return ""
        return " ".join(["off", *ends]) if ends else ""

    def inspect(self) -> tuple[bool, str]:
        """Return whether there is an AOF, and why it cannot be loaded, if so. It changes no file.

        Commands without a manifest must not be overwritten by a new AOF.
        """
        disk, folder = self.disk, self.folder
        assert disk is not None
        assert folder is not None
        if not self.manifest.empty or disk.exists(self.filename):
            return True, ""
        try:
            first, unlisted = self._find_unlisted(folder)
        except NotADirectoryError:  # Opening the AOF reports that.
            return False, ""
        except OSError as error:
            return False, f"Can't examine the data in {folder.folder}: {error}"
        if not unlisted:
            return first is not None, ""
        return True, (
            f"{folder.folder} has {min(unlisted)}, but no {self.filename}{manifest.SUFFIX}. "
            "Put the manifest back, or move that folder away to start without its data."
        )

    def _find_unlisted(self, folder: Disk) -> tuple[Manifest | None, set[str]]:
        """Return a manifest for files that have none, or else those files. Raises OSError.

        A crash just before the first manifest leaves the first base and incremental file. For other
        files the order is unknown.
        """
        pattern = re.escape(self.filename) + r"\.\d+\.(incr\.aof|base\.(rdb|aof))"
        found = {name for name in folder.names() if re.fullmatch(pattern, name)}
        unlisted = {name for name in found if folder.size(name)}
        for suffix in ("rdb", "aof"):
            first = Manifest().with_base(self.filename, suffix).with_increment(self.filename)
            base, increment = (part.name for part in first.parts)
            if found == {base, increment} and increment in unlisted:
                return first, set()
            unlisted.discard(base)  # A base without commands is only a copy of other data.
        return None, unlisted

    def list_first_files(self) -> None:
        """Give the first files of an AOF their manifest, if they lack it. Raises AofError."""
        folder = self.folder
        assert folder is not None
        if self.manifest.empty:
            self.make(folder)
            try:
                if (first := self._find_unlisted(folder)[0]) is not None:
                    self.store(first)
            except (OSError, ManifestError) as error:
                raise AofError(str(error)) from error

    def rename(self, temporary: str, name: str, kind: str) -> None:
        """Give a temporary file its final name. ``kind`` is "base" or "incr". Raises AofError."""
        folder = self.folder
        assert folder is not None
        try:
            folder.rename(temporary, name)
        except OSError as error:
            raise AofError(
                f"Cannot rename the new AOF {kind} file {temporary} to {name}: {error.strerror}"
            ) from error
        self._engine.log(
            "notice",
            f"Successfully renamed the temporary AOF {kind} file {temporary} into {name}",
        )

    def remove(self, name: str) -> bool:
        """Delete a file from the AOF directory. Return True if it no longer exists."""
        folder = self.folder
        if folder is not None:
            try:
                folder.remove(name)
            except FileNotFoundError:
                return True
            except OSError:
                return False
        return True

    def delete_obsolete(self) -> None:
        """Delete the obsolete files. Any that cannot be deleted stay listed in the manifest."""
        log = self._engine.log
        obsolete = self.manifest.obsolete
        folder = self.folder
        if folder is None or not obsolete or self._engine.config.aof_disable_auto_gc:
            return
        try:
            if self.manifest is not self._durable:
                # Otherwise a power failure could restore a manifest that needs these files.
                folder.sync_directory()
        except OSError as error:
            log(
                "warning",
                f"Can't remove history files: fsync of their directory failed: {error.strerror}",
            )
            return
        for part in obsolete:
            log("notice", f"Removing the history file {part.name} in the background")
        left = tuple(part for part in obsolete if not self.remove(part.name))
        if left:
            names = ", ".join(part.name for part in left)
            log("warning", f"Can't remove {names}; this is retried at the next rewrite or startup")
        if left != obsolete:
            changed = self.manifest.with_obsolete(left)
            try:
                # The previous manifest would do as well, so clients need not wait for more syncs.
                changed.replace_file(folder, self.filename)
                self.manifest = changed
            except ManifestError as error:
                log("warning", str(error))

    def upgrade_legacy_file(self) -> None:
        """Move a single-file AOF from before Redis 7 into the AOF directory as the base file.

        This also resumes an interrupted upgrade, in which the manifest was written but the file was
        not yet moved. Raises AofError.
        """
        disk = self.disk
        folder = self.folder
        assert disk is not None
        assert folder is not None
        name = self.filename
        found = self.manifest
        folder_name = self._engine.config.appenddirname
        begun = (
            found.base is not None
            and found.base.name == name
            and not found.increments
            and not folder.exists(name)
        )
        if not disk.exists(name) or not (found.empty or begun):
            return
        self.make(folder)
        try:
            if not begun:
                self.store(Manifest().with_legacy_file(name))
            disk.rename(name, f"{folder_name}/{name}")
            folder.sync_directory()
            disk.sync_directory()
        except ManifestError as error:
            raise AofError(str(error)) from error
        except OSError as error:
            raise AofError(
                f"Cannot move the single-file AOF {name} to the directory {folder_name}: "
                f"{error.strerror}"
            ) from error
        self._engine.log(
            "notice",
            f"Moved the single-file AOF {name} to the directory {folder_name}.",
        )
