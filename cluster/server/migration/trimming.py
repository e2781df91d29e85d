"""Trimming: hiding and deleting the keys of slots that were lost, or are still being imported.

A slot can have a million keys. A node stops serving them as soon as it loses the slot, so it can
delete them in the background, for at most a millisecond between two batches of commands. Nothing is
deleted while writes are paused, since a replica may be waiting for the end of the replication
stream. Each deletion is propagated on its own, like that of an expired key.

A slot can come back before all of its old keys are gone. They are then deleted at once (``keep``),
so that they are not mistaken for current data.

**The mark.** Nor may such keys be mistaken for the only copy after a restart or a failover. So
while there are any, the node keeps a marker key that lists their slots. It is an ordinary key in
one of these slots, where no client can reach it. It therefore reaches every file and every replica,
also a Redis one, before the keys that it describes, and is deleted after them:

    {4829}:slots-to-trim    "0-100 5461"

A replica hides the slots that the marks of its primary list. The mark is propagated as GETSET and
GETDEL, which any Redis can run, but which never appear in a replication stream otherwise. So a
replica has to watch only these two commands (``mirror``).
"""

from __future__ import annotations

from functools import reduce
from operator import or_
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.slots import describe, parse, slot_of, tag_of
from pyredis.cluster.server import keys
from pyredis.engine.hooks import TimerOrder

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from pyredis.data.keyspace.database import Database
    from pyredis.engine.engine import Engine

SLICE_NS: Final = 1_000_000
PAGE_KEYS: Final = 50  # keys examined between two readings of the clock
PAGES_MAX: Final = 40  # in one slice, however fast the machine is
MARK: Final = b":slots-to-trim"


class Trimmer:
    """The component that hides and deletes the keys of slots that this node does not own."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.dropped = 0  # the slots whose keys are being deleted
        self.importing = 0  # the slots whose keys are being imported
        self._mirrored: dict[bytes, int] = {}  # on a replica: the slots of each mark
        self._mark = b""
        self._was_flushed = False  # the mark was missing when it was written again
        self._pages: Iterator[list[bytes]] = iter(())

    @property
    def hidden_slots(self) -> int:
        """The bitmap of all slots whose keys are hidden."""
        return reduce(or_, self._mirrored.values(), self.dropped | self.importing)

    @property
    def is_marked(self) -> bool:
        """Whether the mark has existed ever since ``expect``; a flush deletes it."""
        return not self._was_flushed and self._mark in self._engine.ks.dbs[0].data

    def resume(self, owned: int) -> None:
        """Resume trimming from the marks in the dataset, after a restart or promotion. O(keys)."""
        marks, hidden_slots = self._find_marks(), self.hidden_slots
        self._mirrored = {}
        self._hide()
        hidden_slots = reduce(or_, marks.values(), hidden_slots)
        if hidden_slots & ~owned:
            self.drop(hidden_slots & ~owned)
        for key in marks:
            if key != self._mark:
                self._delete_mark(key)

    def _find_marks(self) -> dict[bytes, int]:
        data = self._engine.ks.dbs[0].data
        found = {key: _marked(key, data[key]) for key in data if key.endswith(MARK)}
        return {key: slots for key, slots in found.items() if slots}

    def drop(self, unwanted: int) -> None:
        """Start deleting the keys of these slots. Does nothing on a replica."""
        if self._engine.role != "master":
            return
        if not self.importing & unwanted and not keys.may_have(self._engine.ks.dbs[0], unwanted):
            return
        self.importing &= ~unwanted
        self.dropped |= unwanted
        self._write_mark()
        self._pages = keys.pages(self._engine.ks.dbs[0], self.dropped, PAGE_KEYS)
        self._set_jobs(bool(self.dropped))

    def keep(self, wanted: int) -> None:
        """Stop hiding slots that are now ours or importing, after deleting their stale keys."""
        stale = self.dropped & wanted
        if stale:
            self._delete(keys.within(self._engine.ks.dbs[0], stale))
        if (self.dropped | self.importing) & wanted:
            self.dropped &= ~wanted
            self.importing &= ~wanted
            self._write_mark()

    def expect(self, importing: int) -> None:
        """Hide slots whose keys are about to be imported, until ``keep`` is called for them."""
        self.keep(importing)
        self.importing |= importing
        self._write_mark()
        self._was_flushed = False

    def follow(self, owned: int) -> None:
        """Leave trimming to our primary, which has the slots ``owned``; obey its marks. O(keys)."""
        self.dropped = self.importing = 0
        self._mark, self._pages = b"", iter(())
        self._mirrored = {key: slots & ~owned for key, slots in self._find_marks().items()}
        self._hide()
        self._set_jobs(False)

    def mirror(self, key: bytes, value: bytes | None) -> bool:
        """Apply the primary's GETSET (GETDEL if ``value`` is None); return False if not a mark."""
        db = self._engine.ks.dbs[0]
        slots = _marked(key, value) if key.endswith(MARK) else 0
        if value is not None and slots:
            self.hide_for_primary(key, slots)
            db.replace(key, value)
        elif value is None and key in self._mirrored:
            self.hide_for_primary(key, 0)
            db.remove(key)
        else:
            return False
        db.changed_silently(key)
        return True

    def hide_for_primary(self, name: bytes, slots: int) -> None:
        """On a replica, hide ``slots`` in place of those previously hidden under ``name``."""
        self._mirrored[name] = slots
        if not slots:
            del self._mirrored[name]
        self._hide()

    def _hide(self) -> None:
        db, hidden_slots = self._engine.ks.dbs[0], self.hidden_slots
        db.hidden = HiddenSlots(db, hidden_slots) if hidden_slots else None

    def _set_jobs(self, wanted: bool) -> None:
        self._engine.on_timers.set(TimerOrder.LINKS, self.step, wanted)
        self._engine.deadlines.set(0, self._deadline, wanted)

    def _deadline(self) -> int | None:
        """Return the current time, so that trimming continues; None while writes are paused."""
        engine = self._engine
        return None if engine.pause.pauses_writes else engine.monotonic_ms

    def step(self) -> None:
        """Delete keys of the dropped slots for up to a millisecond."""
        engine = self._engine
        if engine.pause.pauses_writes:
            return
        end_ns = engine.clock_ns() + SLICE_NS
        for _ in range(PAGES_MAX):
            page = next(self._pages, None)
            if page is None:
                self.dropped = 0
                self._write_mark()
                self._set_jobs(False)
                return
            mark, dropped = self._mark, self.dropped
            self._delete(key for key in page if key != mark and dropped >> slot_of(key) & 1)
            if engine.clock_ns() >= end_ns:
                return

    def _write_mark(self) -> None:
        """Update the hidden slots and the mark. A new mark is written before the old is deleted."""
        db, hidden_slots = self._engine.ks.dbs[0], self.dropped | self.importing
        self._hide()
        self._was_flushed = not self.is_marked
        old, self._mark = self._mark, b""
        if hidden_slots:
            self._mark, value = _mark_for(hidden_slots), describe(hidden_slots).encode()
            db.store(self._mark, value, "set")
            self._propagate((b"GETSET", self._mark, value))
        if old and old != self._mark:
            self._delete_mark(old)

    def _delete_mark(self, key: bytes) -> None:
        """Delete a mark and propagate that, even after a flush: replicas still hide its slots."""
        db = self._engine.ks.dbs[0]
        db.remove(key)
        db.changed_silently(key)
        self._propagate((b"GETDEL", key))

    def _delete(self, names: Iterable[bytes]) -> None:
        ks = self._engine.ks
        db = ks.dbs[0]
        for key in names:
            if key in db.data:
                ks.free(db.remove(key))
                db.changed(key, "trimslot")  # for WATCH and tracking; no notification
                self._propagate((b"UNLINK", key))

    def _propagate(self, argv: tuple[bytes, ...]) -> None:
        """Propagate a write of the trimmer's own, separately from any running command."""
        ks = self._engine.ks
        ks.unit.mark += 1
        if ks.has_feeds:
            ks.propagate(0, argv, implied=True)
        if ks.work_pending and not ks.unit.depth:
            self._engine.close_unit()


class HiddenSlots:
    """The keys of hidden slots, which KEYS does not list and which never expire or get evicted."""

    def __init__(self, db: Database, slots: int) -> None:
        self._db = db
        self._slots = slots

    def __contains__(self, key: object) -> bool:
        """Return whether a key is in a hidden slot."""
        return isinstance(key, bytes) and bool(self._slots >> slot_of(key) & 1)

    def __len__(self) -> int:
        """Return the number of hidden keys, with the mark. The first call builds the slot index."""
        return keys.count_within(self._db, self._slots)

    def count_expiring(self) -> int:
        """Return how many hidden keys have a TTL. O(hidden keys) if any key has one."""
        expires = self._db.expires
        return sum(map(expires.__contains__, keys.within(self._db, self._slots))) if expires else 0


def _mark_for(slots: int) -> bytes:
    """Return the name of the mark for ``slots``, which hashes to the first of them."""
    first = (slots & -slots).bit_length() - 1
    return b"{%b}%b" % (tag_of(first), MARK)


def _marked(key: bytes, value: object) -> int:
    """Return the slots that a mark lists; 0 if this is a user's key that only looks like one."""
    try:
        slots = parse(value.decode()) if isinstance(value, bytes) else 0
    except ValueError:
        return 0
    return slots if slots and key == _mark_for(slots) else 0
