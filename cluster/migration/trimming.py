"""Trimming: deleting a node's copy of slots that it does not serve.

The source trims after a migration has completed, and the target before each attempt and after a
failed one. A copy that stayed would come back to life if the slot ever returned.

Deleting many keys at once would stall the server. So the slots are hidden at once, and the keys go
in time slices. The replicas and the AOF get a single command, TRIMSLOTS, before the first deletion.
From then on the keys count as deleted, although some are still in memory. Two events would reveal
them, and therefore finish the deletion first: a snapshot, and a new write to one of the slots.

Redis: ``asmActiveTrimCycle``. Differs from Redis: it usually hands whole slots to a thread instead.
"""

from typing import TYPE_CHECKING, Final

from pyredis.cluster.migration.outcomes import SlotsTrimmed
from pyredis.cluster.model.slots import contains, describe, ranges, slot_of
from pyredis.cluster.server import keys
from pyredis.engine.hooks import TimerOrder

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry

_PAGE_KEYS: Final = 256  # The clock is read after so many keys.


class Trimmer:
    """The slots that a node is trimming, and the statistics of CLUSTER INFO."""

    def __init__(
        self, engine: Engine, on_change: Callable[[], None], emit: Callable[[SlotsTrimmed], None]
    ) -> None:
        """``on_change`` is called whenever ``slots`` has changed."""
        self._engine = engine
        self._db = engine.ks.dbs[0]
        self._on_change = on_change
        self._emit = emit
        self.due = 0  # the slots for which this primary has yet to propagate TRIMSLOTS
        self._announced = 0  # the slots whose keys already count as deleted
        self._work: Iterator[None] = iter(())
        self.is_deleting = False
        self.job_keys = self.job_trimmed = 0  # the key counts of the running or last deletion
        self.started = self.completed = self.canceled = 0  # the numbers of deletions

    @property
    def slots(self) -> int:
        """The bitmap of all slots that may still have keys to delete."""
        return self.due | self._announced

    @property
    def is_running(self) -> bool:
        """Whether trimming has begun. One that is due during a pause begins only after it."""
        return bool(self._announced or (self.due and not self._engine.pause.active))

    def schedule(self, slots: int) -> None:
        """On a primary, trim ``slots`` here and on the replicas. A write pause delays that."""
        self._restart(self.due | slots, self._announced)

    def obey(self, slots: int) -> None:
        """Trim ``slots`` because of a TRIMSLOTS command, which the caller propagates."""
        self._restart(self.due, self._announced | slots)

    def on_demotion(self) -> None:
        """Leave the slots that are only due to our new primary, whose stream we now follow."""
        if self.due:
            self._restart(0, self._announced)

    def cancel(self) -> None:
        """Stop, because the whole dataset has been deleted or replaced."""
        self._restart(0, 0)

    def finish(self) -> None:
        """Do all the remaining work now. O(keys)."""
        while self._step():
            pass

    def before_snapshot(self) -> None:
        """Delete the keys that count as deleted. Usually only a child process spends this time."""
        if self._announced:
            keys.delete(self._db, keys.within(self._db, self._announced))

    def _before_primary_command(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> None:
        """On a replica, finish before the primary writes to one of the slots again."""
        if any(contains(self.slots, slot_of(key)) for key in entry.keys(argv)):
            self.finish()

    # The work

    def _restart(self, due: int, announced: int) -> None:
        if self.is_deleting:
            self.is_deleting = False
            self.canceled += 1
        self.due, self._announced = due, announced
        self._work = self._trim(self.slots)
        self._update_hooks()

    def _trim(self, slots: int) -> Iterator[None]:
        """Find the keys of ``slots``, and delete them. Yield after each page."""
        found: list[bytes] = []
        for page in _pages(keys.candidates(self._db, slots)):
            found += [key for key in page if contains(slots, slot_of(key))]
            yield
        if found:
            self._announce()
            self.is_deleting = True
            self.started += 1
            self.job_keys, self.job_trimmed = len(found), 0
            for page in _pages(found):
                keys.delete(self._db, page)
                self.job_trimmed += len(page)
                yield
            self.is_deleting = False
            self.completed += 1
            self._emit(SlotsTrimmed(describe(slots), self.job_keys))
        self.due = self._announced = 0
        self._update_hooks()

    def _announce(self) -> None:
        """Propagate TRIMSLOTS for the slots that are due."""
        if not self.due:
            return
        ks = self._engine.ks
        bounds = [b"%d" % bound for run in ranges(self.due) for bound in run]
        command = (b"TRIMSLOTS", b"RANGES", b"%d" % (len(bounds) // 2), *bounds)
        self.due, self._announced = 0, self.slots
        keys.count_side_effect(ks)
        ks.propagate(0, command, is_side_effect=True)
        if not ks.unit.depth:
            self._engine.close_unit()

    def _step(self) -> bool:
        """Do one page of the work, and return whether more is left."""
        next(self._work, None)
        return bool(self.slots)

    def _run_slice(self) -> None:
        if not self._engine.pause.active:
            self._engine.budget.catch_up(self._step)

    def _deadline(self) -> int | None:
        return None if self._engine.pause.active else self._engine.monotonic_ms

    def _update_hooks(self) -> None:
        engine, is_busy = self._engine, bool(self.slots)
        engine.on_timers.set(TimerOrder.TRIMMING, self._run_slice, wanted=is_busy)
        engine.deadlines.set(0, self._deadline, wanted=is_busy)
        if is_busy != (engine.stream_gate is not None):
            engine.stream_gate = self._before_primary_command if is_busy else None
            if engine.role == "replica":
                engine.refresh_all()
        self._on_change()


def _pages(names: list[bytes]) -> Iterator[list[bytes]]:
    """Yield the list in pages, and empty it, so that deleted names are freed page by page."""
    while names:
        page = names[-_PAGE_KEYS:]
        del names[-_PAGE_KEYS:]
        yield page
