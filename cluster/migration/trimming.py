"""Keys that are here and do not count: those of lost slots, and those still on their way here.

A slot can have a million keys. Whoever loses it serves nobody with them from that moment on, so
there is no hurry: between two batches of commands some keys go, for a millisecond at most. As long
as writes are paused none does, since a replica may be waiting for the end of our stream. Each
deletion is a unit of its own, as that of an expired key is.

A slot can come back before all of its old keys are gone. They must not be taken for new ones: they
are deleted at once then (``keep``).

**The mark.** Nor may they be taken for the only copy after a restart, or by a replica that takes
over. So the node keeps a key that lists these slots, as long as there are any. It is an ordinary
key in one of them, where no client can reach it, so it gets into every file and to every replica,
of whatever make, before the keys that it tells of, and goes after them:

    {4829}:slots-to-trim    "0-100 5461"

A replica hides the slots that the marks of its primary list. The mark is propagated as GETSET and
GETDEL, which any Redis can run, but which never appear in a replication stream otherwise. So a
replica has to watch only these two commands (``mirror``).
"""

from __future__ import annotations

from functools import reduce
from operator import or_
from typing import TYPE_CHECKING, Final

from cluster import keys
from cluster.slots import describe, parse, slot_of, tag_of
from pyredis.engine.moments import Due

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from pyredis.engine.engine import Engine
    from pyredis.keyspace.database import Database

SLICE_NS: Final = 1_000_000
PAGE_KEYS: Final = 50  # between two looks at the clock
PAGES_MAX: Final = 40  # in one slice, however fast the machine is
MARK: Final = b":slots-to-trim"


class Trimmer:
    """The slots of one node whose keys do not count."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.dropped = 0  # the slots whose keys are being deleted
        self.arriving = 0  # those whose keys are being copied to here
        self._mirrored: dict[bytes, int] = {}  # on a replica: the slots of each mark
        self._mark = b""
        self._was_flushed = False  # the mark was missing when it was written again
        self._pages: Iterator[list[bytes]] = iter(())

    @property
    def void(self) -> int:
        """All slots whose keys do not count."""
        return reduce(or_, self._mirrored.values(), self.dropped | self.arriving)

    @property
    def is_marked(self) -> bool:
        """Whether the mark has been there since ``expect``; a flush deletes it."""
        return not self._was_flushed and self._mark in self._engine.ks.dbs[0].data

    def recall(self, owned: int) -> None:
        """Go on where an earlier life of this node, or our primary, has stopped. O(keys)."""
        marks, void = self._find_marks(), self.void
        self._mirrored = {}
        self._hide()
        void = reduce(or_, marks.values(), void)
        if void & ~owned:
            self.drop(void & ~owned)
        for key in marks:
            if key != self._mark:
                self._delete_mark(key)

    def _find_marks(self) -> dict[bytes, int]:
        data = self._engine.ks.dbs[0].data
        found = {key: _marked(key, data[key]) for key in data if key.endswith(MARK)}
        return {key: slots for key, slots in found.items() if slots}

    def drop(self, unwanted: int) -> None:
        """Begin to delete the keys of these slots. On a replica that is up to its primary."""
        if self._engine.role != "master":
            return
        if not self.arriving & unwanted and not keys.may_have(self._engine.ks.dbs[0], unwanted):
            return
        self.arriving &= ~unwanted
        self.dropped |= unwanted
        self._write_mark()
        self._pages = keys.pages(self._engine.ks.dbs[0], self.dropped, PAGE_KEYS)
        self._set_jobs(bool(self.dropped))

    def keep(self, wanted: int) -> None:
        """These slots are ours, or somebody is about to put keys into them: delete old ones now."""
        stale = self.dropped & wanted
        if stale:
            self._delete(keys.within(self._engine.ks.dbs[0], stale))
        if (self.dropped | self.arriving) & wanted:
            self.dropped &= ~wanted
            self.arriving &= ~wanted
            self._write_mark()

    def expect(self, arriving: int) -> None:
        """Keys of these slots are about to come; they count when ``keep`` is called."""
        self.keep(arriving)
        self.arriving |= arriving
        self._write_mark()
        self._was_flushed = False

    def follow(self, owned: int) -> None:
        """Leave trimming to a primary that owns these slots, and hide what is marked. O(keys)."""
        self.dropped = self.arriving = 0
        self._mark, self._pages = b"", iter(())
        self._mirrored = {key: slots & ~owned for key, slots in self._find_marks().items()}
        self._hide()
        self._set_jobs(False)

    def mirror(self, key: bytes, value: bytes | None) -> bool:
        """Apply the primary's GETSET, or with None its GETDEL; False if the key is no mark."""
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
        db.changed_unseen(key)
        return True

    def hide_for_primary(self, name: bytes, slots: int) -> None:
        """On a replica: hide these slots, instead of those that were hidden under that name."""
        self._mirrored[name] = slots
        if not slots:
            del self._mirrored[name]
        self._hide()

    def _hide(self) -> None:
        db, void = self._engine.ks.dbs[0], self.void
        db.hidden = HiddenSlots(db, void) if void else None

    def _set_jobs(self, wanted: bool) -> None:
        self._engine.due.set(Due.LINKS, self.step, wanted)
        self._engine.deadlines.set(0, self._deadline, wanted)

    def _deadline(self) -> int | None:
        """At once, while keys may be deleted."""
        engine = self._engine
        return None if engine.pause.pauses_writes else engine.steady_ms

    def step(self) -> None:
        """Delete some keys."""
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
        """Hide these keys, and have the mark tell the truth: a new one comes before the old one."""
        db, void = self._engine.ks.dbs[0], self.dropped | self.arriving
        self._hide()
        self._was_flushed = not self.is_marked
        old, self._mark = self._mark, b""
        if void:
            self._mark, value = _mark_for(void), describe(void).encode()
            db.store(self._mark, value, "set")
            self._tell((b"GETSET", self._mark, value))
        if old and old != self._mark:
            self._delete_mark(old)

    def _delete_mark(self, key: bytes) -> None:
        """Replicas are told even if a flush has deleted the mark: they still hide its slots."""
        db = self._engine.ks.dbs[0]
        db.remove(key)
        db.changed_unseen(key)
        self._tell((b"GETDEL", key))

    def _delete(self, names: Iterable[bytes]) -> None:
        ks = self._engine.ks
        db = ks.dbs[0]
        for key in names:
            if key in db.data:
                ks.free(db.remove(key))
                db.changed(key, "trimslot")  # for WATCH and tracking; no notification
                self._tell((b"UNLINK", key))

    def _tell(self, argv: tuple[bytes, ...]) -> None:
        """Something has changed by itself: that is not what the running command has done."""
        ks = self._engine.ks
        ks.unit.mark += 1
        if ks.has_feeds:
            ks.propagate(0, argv, implied=True)
        if ks.work_pending and not ks.unit.depth:
            self._engine.close_unit()


class HiddenSlots:
    """What KEYS and the like do not show, and what neither expires nor is evicted."""

    def __init__(self, db: Database, slots: int) -> None:
        self._db = db
        self._slots = slots

    def __contains__(self, key: object) -> bool:
        """Whether a key is hidden."""
        return isinstance(key, bytes) and bool(self._slots >> slot_of(key) & 1)

    def __len__(self) -> int:
        """How many keys are hidden, with the mark. The first call builds the index by slot."""
        return keys.count_within(self._db, self._slots)

    def count_expiring(self) -> int:
        """How many of them have a TTL. O(hidden keys) if any key has one."""
        expires = self._db.expires
        return sum(map(expires.__contains__, keys.within(self._db, self._slots))) if expires else 0


def _mark_for(slots: int) -> bytes:
    """The name of a key in the first of some slots."""
    first = (slots & -slots).bit_length() - 1
    return b"{%b}%b" % (tag_of(first), MARK)


def _marked(key: bytes, value: object) -> int:
    """The slots that a mark tells of; none if it is somebody's key that looks like one."""
    try:
        slots = parse(value.decode()) if isinstance(value, bytes) else 0
    except ValueError:
        return 0
    return slots if slots and key == _mark_for(slots) else 0
