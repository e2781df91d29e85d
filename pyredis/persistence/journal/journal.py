"""The journal's states, and the events that change them.

Each write is appended to the journal before its reply is sent. A save begins a new segment, and
deletes the earlier segments when it has succeeded. A *rewrite* does the same with a base in place
of the snapshot: it shortens the journal, and leaves the operator's snapshot alone.

    state       the files have        it begins                      it ends with
    OFF         nothing               by the configuration           CONFIG SET
    WRITING     every write           after a save or a rewrite      any of the causes below
    REWRITING   an earlier state      when the data was replaced     a rewrite in the background
    FAILED      an earlier state      when it has filled the disk    a rewrite that blocks clients
    PAUSED      an earlier state      when the disk fails, or when   the next save
                                      the files are moved or deleted

These invariants hold:

1. In WRITING, a start after a crash of the process finds every acknowledged write.
2. The journal continues a snapshot file. So deleting or replacing that file resets the server.
3. The journal never refuses a write and never replaces the snapshot, since Redis would do neither.
4. The journal deletes no file unless its writes are in memory or in ``kept`` (``chain.py``).
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from pyredis.engine.hooks import BeforeReplyOrder
from pyredis.persistence.aof.rewriter import growth_past_limit
from pyredis.persistence.journal import files, stamp
from pyredis.persistence.journal.base import Base
from pyredis.persistence.journal.chain import Chain
from pyredis.persistence.journal.feed import JournalFeed
from pyredis.persistence.metadata import ABSENT, metadata_of
from pyredis.persistence.store import StoreError
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.persistence.saver import Saver

CHECK_INTERVAL_MS: Final = 1000


class State(Enum):
    """See the module's table."""

    OFF = auto()
    WRITING = auto()
    REWRITING = auto()
    FAILED = auto()
    PAUSED = auto()


_STATUS: Final = {
    State.OFF: "off",
    State.WRITING: "on",
    State.REWRITING: "rewriting",
    State.FAILED: "rewriting",
    State.PAUSED: "paused",
}


class Journal:
    """The journal of one server. It is OFF until ``start``."""

    _chain: Chain

    def __init__(
        self,
        saver: Saver,
        extra_fields: Callable[[], dict[str, str]],
        on_change: Callable[[], None],
    ) -> None:
        """Create a journal that is off.

        ``extra_fields`` returns further fields for each new file. ``on_change`` is called after
        each change of the state.
        """
        self._engine = saver.engine
        self._saver = saver
        self._extra_fields = extra_fields
        self._on_change = on_change
        self.feed = JournalFeed(saver.engine, saver.child)
        self.state = State.OFF
        # The stamp identifies the snapshot file that the journal continues.
        self._stamp = stamp.Stamp(ABSENT, 0, 0)
        self._first_path = ""  # the path that the snapshot had when the server started
        self._is_left_to_aof = False  # An AOF has had every write since the start.
        self._next_check_ms = 0

    @property
    def status(self) -> str:
        """The state as INFO shows it."""
        return _STATUS[self.state]

    def new_name(self) -> str:
        """Return an ID for the present state of the data."""
        return self._engine.random_bytes(16).hex()

    # Changes of state

    def _enter(self, state: State) -> None:
        if state is not self.state:
            self.state = state
            self._on_change()

    def _stop(self, state: State) -> None:
        """Stop appending, and enter ``state``. The files stay, as an earlier state of the data."""
        self._saver.child.stop_preemptible()
        self._chain.close()
        self._subscribe(wanted=False)
        self._enter(State.OFF if self.state is State.OFF else state)

    def _protect(self, snapshot_stamp: stamp.Stamp) -> None:
        """Enter WRITING, because the files have every write again. Raises OSError."""
        if self.state is not State.WRITING or snapshot_stamp != self._stamp:
            stamp.write(self._chain.snapshot, snapshot_stamp)
        self._stamp = snapshot_stamp
        self._chain.measure()
        self._subscribe(wanted=True)
        self._enter(State.WRITING)

    def pause(self, reason: str) -> None:
        """Stop writing until the next save."""
        if self.state not in (State.OFF, State.PAUSED):
            self._engine.log(
                "warning",
                f"The journal pauses until the next save, so a crash can lose writes: {reason}",
            )
        if self.state is not State.OFF:
            self._stop(State.PAUSED)

    def on_data_replaced(self) -> None:
        """Begin again with a rewrite, because the segments no longer lead to the data in memory."""
        if self.state is not State.OFF:
            self._stop(self._state_on_resuming() if self.state is State.PAUSED else State.REWRITING)

    def _state_on_resuming(self) -> State:
        """Return REWRITING, unless the snapshot has a new path, which may belong to a backup."""
        return State.REWRITING if self._chain.snapshot.path == self._first_path else State.PAUSED

    def _on_disk_error(self, error: OSError) -> None:
        reason = error.strerror or str(error)
        # A rewrite frees space only if the segments are larger than the data that they began with.
        if self.state is State.WRITING and self._chain.size > 2 * self._chain.base_bytes:
            self._engine.log("warning", f"The journal is rewritten after a disk error: {reason}")
            self._stop(State.FAILED)
        else:
            self.pause(reason)

    @contextlib.contextmanager
    def _handling_disk_errors(self) -> Iterator[None]:
        try:
            yield
            self.feed.raise_error()
        except OSError as error:
            self._on_disk_error(error)

    # The configuration

    def _apply_settings(self) -> None:
        config = self._engine.config
        self._is_left_to_aof = self._is_left_to_aof and config.appendonly
        is_wanted = config.journal and config.save and not self._is_left_to_aof
        if is_wanted and self.state is State.OFF:
            self._enter(self._state_on_resuming())
        elif not is_wanted and self.state is not State.OFF:
            self._stop(State.OFF)
            self._chain.delete()

    def _move(self) -> None:
        """Apply CONFIG SET dir or dbfilename."""
        old, new = self._chain, self._saver.place()
        if old.snapshot.path == new.path:
            return
        self.sync()
        has_writes = self.state is not State.WRITING or self._saver.changes > 0
        if new.path == self._first_path:
            self._stop(State.REWRITING)
        else:
            self.pause("the snapshot has another path now")
        self._chain = Chain(new, self.feed)
        # The old files will miss later deletions, so a start must not replay them, but keep them.
        with contextlib.suppress(OSError):
            if has_writes and old.owned_files():
                stamp.invalidate(old.snapshot)
                return
        old.delete()

    def _follow_folder(self) -> None:
        """Notice that the folder has been renamed or deleted, or that a link leads elsewhere."""
        new = self._saver.place()
        if new.path != self._chain.snapshot.path and not self._chain.follow(new):
            self.pause("its files are no longer at the snapshot's path")
            self._chain = Chain(new, self.feed)

    # The start and the end

    def start(self, loaded: Iterable[str]) -> None:
        """Follow the configuration from now on.

        The journal may delete the files ``loaded``, because their writes are in memory or in the
        folder ``kept``.
        """
        engine = self._engine
        self._chain = Chain(self._saver.place(), self.feed)
        self._chain.own(loaded)
        self._first_path = self._chain.snapshot.path
        self._is_left_to_aof = engine.config.appendonly
        self._apply_settings()
        engine.config.subscribe(("journal", "save", "appendonly"), self._apply_settings)
        engine.config.subscribe(("dir", "dbfilename"), self._move)
        engine.cron_jobs.append(self._cron)

    def resume(self, state_id: str, heads: files.Heads) -> None:
        """Go on after the snapshot ``state_id`` and the files ``heads``, which have the data."""
        self._follow_folder()
        chain = self._chain
        if self.state is State.OFF:
            chain.delete()
            return
        chain.delete_all_but(heads)
        if others := [name for name in files.all_files(chain.snapshot) if name not in heads]:
            self.pause(f"{others[0]} has other data, and can be neither kept nor deleted")
            return
        with self._handling_disk_errors():
            if heads:
                chain.reopen(heads)
            else:
                chain.add_segment(state_id, self._extra_fields())
            self._protect(stamp.take(chain.snapshot, state_id))

    def delete_files(self) -> None:
        """Delete the loaded files of a journal that is off."""
        self._chain.delete()

    def note_deletions(self, keys: Iterable[tuple[int, bytes]]) -> None:
        """Add the deletion of keys that a load has skipped, since a replay would not skip them."""
        if self._chain.segments:
            for db_index, key in keys:
                self.feed.take(db_index, encode_command((b"DEL", key)))
            self.flush()

    def finish(self, *, removes: bool) -> None:
        """End the journal, because the process exits."""
        self.sync()
        self._follow_folder()
        self._stop(State.OFF)
        if removes:
            self._chain.delete()

    # Files of other runs

    def foreign_files(self) -> list[str]:
        """Return the files beside the snapshot whose writes this server has not loaded or kept."""
        self._follow_folder()
        return self._chain.foreign_files()

    def take_over(self, names: Iterable[str]) -> None:
        """Allow foreign files to be deleted, because their writes are safe elsewhere."""
        self._chain.own(names)

    def expendable(self) -> list[tuple[Disk, list[str]]]:
        """Return the files that may be deleted to free space on a full disk."""
        return self._chain.expendable()

    # Appending

    def _subscribe(self, *, wanted: bool) -> None:
        self._engine.set_feed(self.feed, wanted=wanted)
        self._engine.before_reply.set(BeforeReplyOrder.AOF, self.flush, wanted=wanted)

    def flush(self) -> None:
        """Write the commands so far. The engine calls this before it sends their replies."""
        feed = self.feed
        if feed.buffer:
            feed.flush()
            if feed.error is not None:
                self._on_disk_error(feed.error)

    def note_position(self) -> None:
        """Write the exact position, because the data is being copied."""
        with self._handling_disk_errors():
            self.feed.note_position()

    def sync(self) -> None:
        """Make all writes so far durable."""
        self.note_position()
        with self._handling_disk_errors():
            self.feed.flush_and_sync()

    def _cron(self) -> None:
        self.feed.flush()
        if self.feed.error is not None:
            self._on_disk_error(self.feed.error)
        if self._engine.monotonic_ms >= self._next_check_ms:
            self._next_check_ms = self._engine.monotonic_ms + CHECK_INTERVAL_MS
            self.check_files()

    def check_files(self) -> None:
        """Pause if somebody has deleted or replaced a file.

        That person may want to reset or restore the data, and a save would undo that.
        """
        if (
            self.state is not State.WRITING
            or self._saver.running
            or self._saver.child.has_preemptible
        ):
            return  # A child process renames files, and on a full disk it deletes some.
        self._follow_folder()
        with self._handling_disk_errors():
            chain = self._chain
            if self.state is not State.WRITING:
                return
            if not chain.is_in_place():
                self.pause("somebody has deleted or replaced one of its files, or the snapshot")
                return
            found = stamp.take(chain.snapshot, self._stamp.state_id)
            if found == self._stamp:
                return
            if found.modified_ns == self._stamp.modified_ns:
                self._protect(found)  # A new owner or a hard link must not look like a restore.
            elif (state_id := metadata_of(*chain.snapshot).name) in list(chain.segments)[1:]:
                self.on_save_end(state_id, ok=True)  # A save was cancelled after it had finished.
            else:
                self.pause("somebody has replaced the snapshot")

    # Saves

    def begin_segment(self, state_id: str) -> None:
        """Continue in a new file. ``state_id`` stands for the present state of the data."""
        self._follow_folder()
        if self.state is not State.OFF:
            self.sync()  # A power cut must not leave a gap between two segments.
            with self._handling_disk_errors():
                self._chain.add_segment(state_id, self._extra_fields())
                self._chain.measure()
                self._subscribe(wanted=True)

    def on_save_end(self, state_id: str, *, ok: bool) -> None:
        """Delete what the snapshot ``state_id`` has made needless, or go on without it."""
        chain = self._chain
        if ok and state_id in chain.segments:
            with self._handling_disk_errors():
                chain.cut_before(state_id)
                self._protect(stamp.take(chain.snapshot, state_id))
        elif ok:  # The journal is off, or has stopped since the save began.
            self._stop(State.REWRITING)
            chain.delete()
        elif state_id in chain.segments and self._has_all_writes():
            with self._handling_disk_errors():
                chain.drop_segment_if_unused(state_id)
        elif state_id in chain.segments:
            self._give_up("the save has failed")

    def _has_all_writes(self) -> bool:
        """Return whether the earlier segments exist. A save on a full disk may delete them."""
        chain = self._chain
        are_present = all(map(chain.snapshot.disk.exists, chain.segments.values()))
        return self.state is State.WRITING and are_present

    def _give_up(self, reason: str) -> None:
        """Pause, and delete the open segments, since the state before them is not on the disk."""
        chain, segments = self._chain, list(self._chain.segments.values())
        self.pause(reason)
        chain.delete_all_but(set(chain.owned_files()).difference(segments))

    # Rewrites

    def is_rewrite_due(self) -> bool:
        """Return whether the journal lacks writes, or has grown past the AOF's rewrite limit."""
        if self.state in (State.OFF, State.PAUSED) or self._saver.child.has_preemptible:
            return False
        growth = growth_past_limit(self._engine.config, self._chain.size, self._chain.base_bytes)
        return self.state is not State.WRITING or growth is not None

    def rewrite_in_background(self) -> None:
        """Save the present state as the journal's base, in a preemptible child process."""
        if (snapshot_stamp := self._stamp_for_rewrite()) is None:
            return
        state_id = self.new_name()
        self.begin_segment(state_id)

        def on_end(failure: str) -> None:
            if not failure:
                self._on_base_written(snapshot_stamp, state_id)
            elif self.state is State.WRITING:
                self._chain.postpone_rewrite()  # The segments still have every write.
            else:
                self._give_up(failure)

        if state_id in self._chain.segments:
            self._new_base(snapshot_stamp, state_id).write_in_background(on_end)

    def rewrite_now(self) -> None:
        """Replace a failed or damaged journal by a base, while clients wait."""
        if (snapshot_stamp := self._stamp_for_rewrite()) is None:
            return
        self._stop(self.state)
        state_id = self.new_name()
        try:
            self._new_base(snapshot_stamp, state_id).write_now()
        except (OSError, StoreError) as error:
            self._give_up(f"it cannot be rewritten: {error}")
        else:
            self._on_base_written(snapshot_stamp, state_id)

    def _stamp_for_rewrite(self) -> stamp.Stamp | None:
        """Return the stamp of the snapshot that a base will continue, or pause and return None."""
        self.check_files()  # Otherwise the base would override a restored snapshot.
        if foreign := self.foreign_files():
            self.pause(f"{foreign[0]} has other data, and cannot be kept")
        elif self.state is State.WRITING:
            return self._stamp
        elif self.state is not State.PAUSED:
            with self._handling_disk_errors():
                return stamp.take(self._chain.snapshot, metadata_of(*self._chain.snapshot).name)
        return None

    def _new_base(self, snapshot_stamp: stamp.Stamp, state_id: str) -> Base:
        return Base(
            self._saver, self._chain, snapshot_stamp.state_id, state_id, self._extra_fields()
        )

    def _on_base_written(self, snapshot_stamp: stamp.Stamp, state_id: str) -> None:
        chain = self._chain
        self.sync()  # A base counts only with the segment that names it.
        if state_id in chain.segments:
            with self._handling_disk_errors():
                chain.cut_before(state_id, files.base_name(chain.snapshot))
                self._protect(snapshot_stamp)
