"""Writing the journal. It never refuses a write: after a disk error it only pauses.

The journal is *whole* while the files have every write. It stops being so if the disk fails, if
``dir`` changes, or if the data is replaced without a snapshot. The next save makes it whole again.
A rewrite does that at once, unless the disk has failed or the new place may be that of a backup.
"""

import contextlib
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

from pyredis.engine.hooks import BeforeReplyOrder
from pyredis.persistence.aof.errors import DiskErrors
from pyredis.persistence.aof.feed import AofFeed
from pyredis.persistence.aof.rewriter import growth_past_limit
from pyredis.persistence.journal import files
from pyredis.persistence.kept import remove_all
from pyredis.persistence.labels import NAME, as_annotations, label_of, position_of
from pyredis.persistence.position import UNWRITTEN
from pyredis.persistence.store import StoreError, store
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import ChildEnd, Disk, Output, Report
    from pyredis.persistence.saver import RdbFile, Saver

CHILD_TITLE: Final = "redis-journal-rewrite"


class _Feed(AofFeed):
    """The AOF's writer, except that a disk error is only noted."""

    error: OSError | None = None

    def _write_failed(self, file: Output, data: bytes, error: OSError) -> None:
        with contextlib.suppress(OSError):  # A start would take a partial command for damage.
            file.truncate(self.progress.written_size)
        self.error = error

    def _sync_failed(self, error: OSError, *, in_background: bool) -> None:
        self.error = error


class Journal:
    """The journal of one server. It does nothing before ``start``."""

    def __init__(self, saver: Saver, further_fields: Callable[[], dict[str, str]]) -> None:
        """``further_fields`` returns what each new file has to note besides its own fields."""
        engine = self._engine = saver.engine
        self._saver = saver
        self._further_fields = further_fields
        self.feed = _Feed(engine, saver.child, DiskErrors(engine, lambda: None))
        self.on_change: list[Callable[[], None]] = []  # called when ``is_whole`` has changed
        self.is_whole = False
        self.is_ours = False  # the data includes that of the files, so they may be deleted
        self.began_with_aof = False  # otherwise the next start may not load the AOF
        self._snapshot: RdbFile | None = None
        self._first_path = ""  # of the snapshot at the start
        self._parts: dict[str, str] = {}  # the chain that is being written, by the state it follows
        self._awaits_save = False  # no rewrite may make it whole
        self._base_bytes = 0
        self._closed_bytes = 0  # of the base and of all parts but the last

    @property
    def status(self) -> str:
        """The journal's state in INFO."""
        if self.is_whole:
            return "on"
        if not self._is_wanted:
            return "off"
        return "paused" if self._awaits_save else "rewriting"

    @property
    def _is_wanted(self) -> bool:
        config = self._engine.config
        is_needed = bool(self._parts) or not (self.began_with_aof and config.appendonly)
        return self._snapshot is not None and config.journal and bool(config.save) and is_needed

    def new_name(self) -> str:
        """Return a name for the present state of the data."""
        return self._engine.random_bytes(16).hex()

    # The start and the end

    def start(self, snapshot: RdbFile) -> None:
        """Follow the configuration from now on. The data has been loaded."""
        self._snapshot, self.began_with_aof = snapshot, self._engine.config.appendonly
        self._first_path = snapshot.path
        subscribe = self._engine.config.subscribe
        subscribe(("journal", "save"), self._apply_settings)
        subscribe(("dir", "dbfilename"), self._move)
        self._engine.cron_jobs.append(self._cron)

    def resume(self, name: str, chain: Mapping[str, Mapping[str, str]]) -> None:
        """Go on after the snapshot ``name`` and these files of the journal, which were loaded."""
        assert self._snapshot is not None
        disk = self._snapshot.disk
        self.is_ours = True
        self._awaits_save = False
        # Adding a part syncs the directory anyway, and a slow disk should be asked only once.
        self._delete_all_but(chain, syncs=bool(chain) or not self._is_wanted)
        if not self._is_wanted:
            return
        with self._pausing_on_error():
            if chain:
                parts = (each for each in chain if each != files.base(self._snapshot))
                self._parts = {chain[each][files.AFTER]: each for each in parts}
                file = disk.append(list(chain)[-1])
                self._append_to(file)
                file.sync()  # The last process may have ended before its last fsync.
            else:
                self._add_part(name)
            self._measure()
            self._set_whole(is_whole=True)

    def restart(self, name: str) -> None:
        """Begin again after the snapshot ``name``, which has replaced the data."""
        self._follow_folder()
        if self._snapshot is not None and (self._engine.config.save or self.is_ours):
            self.resume(name, {})

    def repair(self) -> None:
        """Replace a damaged journal with a rewritten one, while no client is served yet."""
        self.is_ours = True
        if fields := self._begin_rewrite():
            is_written = self._write_base(fields, self._engine.host.process_id, lambda keys: None)
            self.on_save_end(fields[NAME], ok=is_written, is_rewrite=True)

    def note_deletions(self, keys: Iterable[tuple[int, bytes]]) -> None:
        """Add the deletion of keys that a load has skipped, since a replay would not skip them."""
        if self._parts:
            for db_index, key in keys:
                self.feed.take(db_index, encode_command((b"DEL", key)))
            self.flush()

    def remove(self) -> None:
        """Stop writing, and delete the files."""
        self.close()
        if self._snapshot is not None and self.is_ours:
            self._delete_all_but(())

    def _delete_all_but(self, needed: Container[str], *, syncs: bool = True) -> None:
        """Delete files durably. One that came back could continue an older snapshot again."""
        assert self._snapshot is not None
        if names := [each for each in files.all_files(self._snapshot) if each not in needed]:
            remove_all(self._snapshot.disk, names)
            if syncs:
                with contextlib.suppress(OSError):
                    self._snapshot.disk.sync_directory()

    def finish(self, *, removes: bool) -> None:
        """End the journal, because the process exits."""
        self.on_change.clear()
        self.sync()
        if removes:
            self._follow_folder()
            self.remove()
        self.close()
        self._snapshot = None

    def close(self) -> None:
        """Stop writing. The files stay, as an earlier state of the data."""
        self._saver.child.stop_spare()
        self._parts = {}
        self.feed.drop()
        self._subscribe(wanted=False)
        self._set_whole(is_whole=False)

    def pause(self, reason: str) -> None:
        """Stop writing until the next save."""
        if self._is_wanted and not self._awaits_save:
            self._engine.log(
                "warning",
                f"The journal pauses until the next save, so a crash can lose writes: {reason}",
            )
        self._awaits_save = True
        self.close()

    def _apply_settings(self) -> None:
        config = self._engine.config
        if not config.save or (self._parts and not config.journal):
            self.remove()
            self.is_ours = False

    def _move(self) -> None:
        """Apply CONFIG SET dir or dbfilename. The old files stay, unless they have no writes."""
        old, new = self._snapshot, self._saver.place()
        if old is None or old.path == new.path:
            return
        self.sync()
        is_blank = self.is_whole and not self._saver.changes
        is_back = new.path == self._first_path
        if is_back:
            self.close()
        else:
            self.pause("the snapshot has another path now")
        if is_blank:
            self.remove()
        self._snapshot, self.is_ours = new, False
        self._awaits_save = not is_back

    def _follow_folder(self) -> None:
        """Notice that the folder has been renamed, or that a link leads elsewhere now."""
        if self._snapshot is not None and (new := self._saver.place()).path != self._snapshot.path:
            if not all(map(new.disk.exists, self._parts.values())):
                self.close()
                self.is_ours = False
            self._snapshot = new

    # Writing

    def flush(self) -> None:
        """Write the commands so far. Called before their replies are sent."""
        feed = self.feed
        if feed.buffer:
            feed.flush()
            if feed.error is not None:
                self._check()

    def _cron(self) -> None:
        self.feed.flush()
        self._check()

    def note_position(self) -> None:
        """Write the exact position, because the data is being copied."""
        self.feed.note_position()
        self._check()

    def sync(self) -> None:
        """Make all writes so far durable, or pause."""
        with self._pausing_on_error():
            self.note_position()
            self.feed.flush_and_sync()

    def _check(self) -> None:
        if (error := self.feed.error) is not None:
            self.feed.error = None
            self.pause(error.strerror or str(error))

    @contextlib.contextmanager
    def _pausing_on_error(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            self.feed.error = error
        self._check()

    def _append_to(self, file: Output) -> None:
        self.feed.switch(file)
        self._subscribe(wanted=True)

    def _subscribe(self, *, wanted: bool) -> None:
        self._engine.set_feed(self.feed, wanted=wanted)
        self._engine.before_reply.set(BeforeReplyOrder.AOF, self.flush, wanted=wanted)

    def _set_whole(self, *, is_whole: bool) -> None:
        if is_whole != self.is_whole:
            self.is_whole = is_whole
            for job in self.on_change:
                job()

    # Parts

    def begin_part(self, name: str) -> None:
        """Continue in a new file. ``name`` stands for the present state of the data."""
        self._follow_folder()
        if self._is_wanted:
            self.sync()  # A power cut must not leave a gap between two parts.
            with self._pausing_on_error():
                self._add_part(name)
                self._measure()

    def _add_part(self, name: str) -> None:
        """Create the next part, and append to it. Raises OSError."""
        assert self._snapshot is not None
        disk, part = self._snapshot.disk, files.next_part(self._snapshot)
        fields = {files.AFTER: name} | self._further_fields()
        if self._parts:
            fields[files.PREVIOUS] = next(reversed(self._parts))
        file = disk.create(part)
        try:
            disk.copy_access(self._snapshot.name, part)
            file.write(as_annotations(fields))
            disk.sync_directory()
        except OSError:
            remove_all(disk, [part])
            file.close()
            raise
        self._parts[name] = part
        self._append_to(file)
        self.feed.progress.synced_size = 0  # The next fsync covers the first lines.

    def _measure(self) -> None:
        """Note the sizes that decide on a rewrite. Raises OSError."""
        assert self._snapshot is not None
        disk, name = self._snapshot
        sizes = {each: disk.size(each) for each in files.all_files(self._snapshot)}
        saved_bytes = disk.size(name) if disk.exists(name) else 0
        self._base_bytes = sizes.pop(files.base(self._snapshot), saved_bytes)
        self._closed_bytes = (
            self._base_bytes + sum(sizes.values()) - self.feed.progress.written_size
        )

    def on_save_end(self, name: str, *, ok: bool, is_rewrite: bool = False) -> None:
        """Delete what the saved state ``name`` has made needless, or go on without that state."""
        snapshot = self._snapshot
        if snapshot is None or not (self._engine.config.save or self.is_ours):
            return
        if not ok:
            self._on_save_failed(snapshot, name, is_rewrite=is_rewrite)
            return
        self._awaits_save = False
        self.is_ours = True
        if is_rewrite:
            self.sync()  # A base counts only with the part that names it.
            if name not in self._parts:
                return
        if name not in self._parts:  # It has paused since the save began, or is off.
            self.remove()
            return
        states = list(self._parts)
        self._parts = {each: self._parts[each] for each in states[states.index(name) :]}
        self._delete_all_but({*self._parts.values(), files.base(snapshot) if is_rewrite else ""})
        with self._pausing_on_error():
            if self._parts[name] != (first := files.first_part(snapshot)):
                snapshot.disk.rename(self._parts[name], first)
                self._parts[name] = first
            self._measure()
            self._set_whole(is_whole=True)

    def _on_save_failed(self, snapshot: RdbFile, name: str, *, is_rewrite: bool) -> None:
        parts = list(self._parts.values())
        if name in self._parts and not (self.is_whole and snapshot.disk.exists(parts[0])):
            self.pause("the save has failed")
            remove_all(snapshot.disk, parts)  # The state before them is not on the disk.
        elif not is_rewrite and parts[1:] and self._parts.get(name) == parts[-1]:
            with self._pausing_on_error():
                self._drop_part_if_unused(snapshot, name)

    def _drop_part_if_unused(self, snapshot: RdbFile, name: str) -> None:
        """Undo ``begin_part``, since a failing save is repeated again and again. Raises OSError."""
        part = self._parts[name]
        is_saved = snapshot.disk.exists(snapshot.name) and label_of(*snapshot).name == name
        has_writes = self.feed.buffer or position_of(snapshot.disk, [part]) != UNWRITTEN
        if not (is_saved or has_writes):
            del self._parts[name]
            self._append_to(snapshot.disk.append(list(self._parts.values())[-1]))
            self._delete_all_but({*self._parts.values(), files.base(snapshot)})
            self._measure()

    def expendable(self) -> list[tuple[Disk, list[str]]]:
        """Return the files that give way on a full disk. An open one would free no space."""
        if self._snapshot is None or not self.is_ours:
            return []
        last = next(reversed(self._parts.values()), "")
        names = [each for each in files.all_files(self._snapshot) if each != last]
        return [(self._snapshot.disk, names)]

    # Rewriting

    def is_rewrite_due(self) -> bool:
        """Return whether the journal has grown as an AOF that is rewritten, or is not whole."""
        if not self._is_wanted or self._awaits_save or self._saver.child.has_spare:
            return False
        size = self._closed_bytes + self.feed.progress.written_size
        config = self._engine.config
        return not self.is_whole or growth_past_limit(config, size, self._base_bytes) is not None

    def rewrite(self) -> None:
        """Save the present state as the journal's base, in a child that yields to any other."""
        if not (fields := self._begin_rewrite()):
            return

        def job(process_id: int, report: Report) -> bool:
            return self._write_base(fields, process_id, report)

        def on_end(end: ChildEnd) -> None:
            assert self._snapshot is not None
            remove_all(self._snapshot.disk, [_temporary(child_id)])
            if not end.was_killed:
                self._awaits_save = not end.succeeded
                self.on_save_end(fields[NAME], ok=end.succeeded, is_rewrite=True)

        try:
            child_id = self._saver.child.start_spare(CHILD_TITLE, job, on_end)
        except OSError:
            self.on_save_end(fields[NAME], ok=False)
            self._awaits_save = True

    def _begin_rewrite(self) -> dict[str, str]:
        """Begin a part, and return the fields of the base that it will follow; none on failure."""
        name, fields = self.new_name(), {}
        with self._pausing_on_error():
            snapshot = self._saver.place()
            fields = {files.AFTER: label_of(*snapshot).name, NAME: name}
            if self.is_whole and not files.chain(snapshot, fields[files.AFTER]):
                self.pause("somebody has replaced the snapshot")  # A base would override that one.
            else:
                self.begin_part(name)
        return fields | self._further_fields() if name in self._parts else {}

    def _write_base(self, fields: Mapping[str, str], process_id: int, report: Report) -> bool:
        assert self._snapshot is not None
        disk, base = self._snapshot.disk, files.base(self._snapshot)
        chunks = self._saver.chunks(report, copy=self._saver.child.copy, fields=fields)
        try:
            store(disk, base, _temporary(process_id), chunks)
        except StoreError as error:
            self._engine.log("warning", f"The journal cannot be rewritten: {error}")
            return False
        disk.copy_access(self._snapshot.name, base)
        return True


def _temporary(process_id: int) -> str:
    return f"temp-journal-{process_id}.rdb"
