"""Key eviction under ``maxmemory``.

``maxmemory`` limits the server's memory usage as computed by ``ledger.py`` and ``meter.py``. Usage
exceeds it by at most the growth of one command, transaction or script, however many clients share a
batch. Each check computes the *headroom*, which is the distance to the limit. Whatever allocates
takes from it, and the command that uses it up is followed by the next check. Only what grows
without a write, such as a client's buffers or the backlog, is noticed later, by the cron.

If usage is too high, all small collections are packed first (``data/keyspace/packing.py``). Then
keys are evicted, which ``sampling.py`` chooses.

One eviction cycle runs for at most the time allowed by ``maxmemory-eviction-tenacity``. Commands
then run again, and eviction continues in the next iteration of the event loop. If no eligible key
is left, the server is *full*. While it is, the gate (pre-execution check) ``out_of_memory`` retries
eviction before each command and refuses those flagged denyoom. Only the cron removes the gate,
because doing so costs time for every client.

Source: redis.conf and the Redis documentation, "Key eviction"; the constants are Redis'. Differs
from Redis:

* A cycle evicts up to 0.4 % more keys than it must, so that most writes need no cycle.
* If a cycle ends before it has made up for the last write, eviction is *behind*, and the gate
  postpones the commands flagged denyoom until it has. Redis runs them, but evicts much faster.
  They also wait while the dataset is measured, after it was loaded or a limit was first set.
  Only a blocked BLMOVE that is woken never waits, although it may create a list.

Cost: 3 to 5 microseconds per key, mostly CPU cache misses, as samples are spread over the heap.
"""

from __future__ import annotations

from enum import Enum
from itertools import groupby
from typing import TYPE_CHECKING, Any, Final

from pyredis.data.keyspace.keyspace import NO_LIMIT
from pyredis.engine.gates import POSTPONED, GateOrder, flags_of
from pyredis.engine.hooks import BeforeReplyOrder
from pyredis.engine.memory.ledger import evict
from pyredis.engine.memory.sampling import Candidate, Sampler, database_of
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.memory.ledger import MemoryAccounting
    from pyredis.engine.memory.meter import MemoryMeter
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry

_BATCH_MAX: Final = 64  # maximum number of victims selected at once
_SPARE_SHARE: Final = 250  # evict one extra key per this many keys ...
_SPARE_MAX: Final = 48  # ... but at most this many extra keys
_INITIAL_SCAN_NS: Final = 5_000_000
_LIMIT_US_BASE: Final = 50  # microseconds per step of tenacity, up to 10
_LIMIT_GROWTH: Final = 1.15  # for each step beyond 10
OOM: Final = "OOM command not allowed when used memory > 'maxmemory'."


class Outcome(Enum):
    """The result of an eviction attempt: usage fits, time ran out, or no key can be evicted."""

    FITS = "fits"
    UNFINISHED = "unfinished"
    FULL = "full"


def time_limit_ns(tenacity: int) -> int:
    """Return the time limit of one eviction cycle for a maxmemory-eviction-tenacity value.

    The limit grows linearly to 500 microseconds at 10, then exponentially. At 100 there is none.
    """
    if tenacity <= 10:
        return _LIMIT_US_BASE * tenacity * 1000
    if tenacity < 100:
        return int(_LIMIT_US_BASE * 10 * _LIMIT_GROWTH ** (tenacity - 10)) * 1000
    return NO_LIMIT


class Evictor:
    """The component that enforces ``maxmemory`` by evicting keys, and its statistics."""

    __slots__ = (
        "_account",
        "_engine",
        "_exceeded_since_ns",
        "_exceeded_total_ns",
        "_memory",
        "_sampler",
        "_tolerated_bytes",
        "evicted_keys",
        "full",
        "is_behind",
        "on",
        "unfinished",
    )

    def __init__(self, engine: Engine, account: MemoryAccounting, memory: MemoryMeter) -> None:
        """Create the evictor. It is inactive until ``maxmemory`` is set."""
        self._engine = engine
        self._account = account
        self._memory = memory
        self._sampler = Sampler(engine.ks, engine.config.maxmemory_policy)
        # An excess for which writes need not wait, because they did not cause it. It only falls.
        self._tolerated_bytes = NO_LIMIT
        self._exceeded_since_ns: int | None = None
        self._exceeded_total_ns = 0
        self.evicted_keys = 0
        self.on = False  # a limit is set
        self.full = False  # the last attempt has found nothing to evict
        self.is_behind = False  # writes must wait for eviction
        self.unfinished = False  # eviction must continue after the next batch
        engine.on_memory_limit = self.evict_to_fit
        engine.cron_jobs.append(self.cron)
        engine.config.subscribe(("maxmemory", "maxmemory-policy"), self.apply_settings)
        engine.config.subscribe(("maxmemory",), self._warn)
        self.apply_settings()

    # Settings

    def apply_settings(self) -> None:
        """Apply maxmemory and maxmemory-policy, at startup and after CONFIG SET."""
        engine = self._engine
        self._sampler = Sampler(engine.ks, engine.config.maxmemory_policy)
        self._tolerated_bytes = NO_LIMIT
        self.on = engine.config.maxmemory > 0
        engine.before_reply.set(BeforeReplyOrder.MEMORY, self.end_batch, self.on)
        engine.deadlines.set(0, self._deadline, self.on)
        if self.on:
            self._account.enable()
            self.unfinished = True
            engine.ks.request_memory_check()
        elif self._account.is_enabled:
            self._account.disable()
            self._done(Outcome.FITS, NO_LIMIT)
            self._lift_gate()

    def _warn(self) -> None:
        """Log a warning if CONFIG SET lowered maxmemory below the current usage."""
        engine = self._engine
        limit = engine.config.maxmemory
        used = self._memory.used_bytes() - self._memory.not_counted_bytes()
        if 0 < limit < used:
            engine.log(
                "warning",
                f"WARNING: the new maxmemory value set via CONFIG SET ({limit}) is smaller than "
                f"the current memory usage ({used}). This will result in key eviction and/or the "
                "inability to accept new write commands depending on the maxmemory-policy.",
            )

    # At the end of a batch, and in the cron

    def _deadline(self) -> int | None:
        return self._engine.monotonic_ms if self.unfinished else None

    def end_batch(self) -> None:
        """After a batch of commands, evict keys if usage has grown or eviction is unfinished."""
        engine = self._engine
        if engine.client_memory.stale:
            engine.client_memory.measure_stale()
        if self.unfinished or self.full or engine.ks.headroom_bytes < 0:
            self.unfinished = False  # if this attempt raises, the cron retries
            self.evict_to_fit()

    def cron(self) -> None:
        """Check the limit periodically, because buffers can grow without any command running."""
        if self.on:
            self.unfinished = True
            self.end_batch()
            self._lift_gate()

    def evict_to_fit(self) -> Outcome:
        """Evict keys until usage fits ``maxmemory`` or the cycle's time limit is reached.

        Inside a transaction or script, evict nothing and report whether the server was full.
        """
        engine = self._engine
        ks, clock_ns = engine.ks, engine.clock_ns
        if ks.unit.depth:
            return Outcome.FULL if self.full else Outcome.FITS
        ks.headroom_bytes = NO_LIMIT  # a client that eviction unblocks must not start another cycle
        if not self.on or not self._is_allowed():
            self._tolerated_bytes = NO_LIMIT
            return self._done(Outcome.FITS, NO_LIMIT)
        if not (self._account.complete or self._account.run_initial_scan(_INITIAL_SCAN_NS)):
            self._tolerated_bytes = NO_LIMIT
            return self._done(Outcome.UNFINISHED, 0, is_behind=True)
        config = engine.config
        excess = self._excess_bytes()
        if excess <= 0:
            return self._ended(excess)
        self._tolerated_bytes = min(self._tolerated_bytes, excess)
        start_ns = clock_ns()
        end_ns = start_ns + time_limit_ns(config.maxmemory_eviction_tenacity)
        while self._tidy_slice():
            excess = self._excess_bytes()
            if excess <= 0 or clock_ns() > end_ns:
                return self._ended(excess)
        if config.maxmemory_policy == "noeviction" or config.import_mode:
            return self._done(Outcome.FULL, 0)
        running, engine.running = engine.running, None
        try:
            outcome = self._evict(excess, end_ns)
        finally:
            engine.running = running
        engine.latency.add("eviction-cycle", clock_ns() - start_ns, engine.now_ms)
        return outcome

    def _excess_bytes(self) -> int:
        return self._memory.excess_bytes(self._engine.config.maxmemory)

    def _tidy_slice(self) -> bool:
        """Free some memory without losing data. Return False if that is not possible.

        Values that await lazy freeing are not counted, but must not pile up in the process.
        """
        engine = self._engine
        if engine.lazyfree.pending:
            engine.lazyfree.run(0)
            return True
        return any(db.packer.pack_some(db) for db in engine.ks.dbs if db.data)

    def _is_allowed(self) -> bool:
        """Return whether eviction may run now.

        It may not while data is loaded or writes are paused, or on a replica with
        replica-ignore-maxmemory.
        """
        engine = self._engine
        if engine.role == "replica" and engine.config.replica_ignore_maxmemory:
            return False
        return not (engine.pause.pauses_writes or engine.loading)

    def _ended(self, excess: int) -> Outcome:
        """End a cycle that could have freed more, at an ``excess`` that is negative if it fits."""
        is_behind = excess > self._tolerated_bytes
        self._tolerated_bytes = max(0, min(self._tolerated_bytes, excess))
        if excess <= 0:
            return self._done(Outcome.FITS, -excess)
        return self._done(Outcome.UNFINISHED, 0, is_behind)

    def _done(self, outcome: Outcome, headroom_bytes: int, is_behind: bool = False) -> Outcome:
        """Record and return the outcome, track the time over the limit, and admit writes or not."""
        engine = self._engine
        if self.is_behind and not is_behind:
            engine.unblocker.pause_lifted = True
        self.is_behind = is_behind
        self.unfinished = outcome is Outcome.UNFINISHED
        self.full = outcome is Outcome.FULL
        if outcome is Outcome.FITS:
            self._exceeded_total_ns += self.exceeded_now_ns
            self._exceeded_since_ns = None
        elif self._exceeded_since_ns is None:
            self._exceeded_since_ns = engine.clock_ns()
        if self.full or is_behind:
            engine.set_gate(GateOrder.MEMORY, self.out_of_memory, True)
        engine.ks.headroom_bytes = headroom_bytes
        return outcome

    def _lift_gate(self) -> None:
        """Remove the gate, unless it is still needed. O(clients)."""
        if not (self.full or self.is_behind):
            self._engine.set_gate(GateOrder.MEMORY, self.out_of_memory, False)

    # Victims

    def _evict(self, excess: int, end_ns: int) -> Outcome:
        """Evict keys until ``excess`` bytes are freed, plus a few more keys in a large keyspace."""
        engine, sampler = self._engine, self._sampler
        keys = sum([len(db.data) for db in engine.ks.dbs])
        mean_bytes = self._account.current_bytes() // (keys or 1) or 1
        spare = mean_bytes * min(_SPARE_MAX, keys // _SPARE_SHARE)
        while True:
            wanted = min(-(-(excess + spare) // mean_bytes), _BATCH_MAX)
            victims = sampler.victims(wanted, engine.config.maxmemory_samples)
            if not victims:
                return self._done(Outcome.FULL, 0)
            excess -= self._delete(victims, sampler.is_volatile)
            if excess <= 0 or engine.clock_ns() > end_ns:
                return self._ended(excess)

    def _delete(self, victims: list[Candidate], volatile: bool) -> int:
        """Evict the given keys, propagating each deletion separately. Return the bytes freed."""
        engine = self._engine
        ks = engine.ks
        lazy = engine.config.lazyfree_lazy_eviction
        free = ks.free if lazy else None
        measured = engine.latency.threshold_ms > 0
        freed = 0
        if engine.role == "replica":
            engine.own_writes.found = True
        if not (ks.observed or ks.has_feeds or measured or volatile):
            # Nothing observes individual deletions, so delete each database's keys in one call.
            for db, group in groupby(victims, key=database_of):
                count, size = evict(db, [(key, place) for _, key, place, _ in group], free)
                self.evicted_keys += count
                freed += size
            if ks.work_pending:
                engine.close_unit()
            return freed
        for _, key, place, db in victims:
            if volatile and key not in db.expires:
                continue  # its TTL was removed after it entered the pool
            start_ns = engine.clock_ns()
            count, size = evict(db, [(key, -1 if volatile else place)], free)
            if measured:
                engine.latency.add("eviction-del", engine.clock_ns() - start_ns, engine.now_ms)
            if not count:
                continue  # already deleted
            self.evicted_keys += 1
            freed += size
            if ks.observed:
                ks.unit.changes.append((db, key, "evicted", ()))
                ks.work_pending = True
            if ks.has_feeds:
                ks.propagate(db.index, (b"UNLINK" if lazy else b"DEL", key), implied=True)
            if ks.work_pending:
                engine.close_unit()
        return freed

    # Statistics

    @property
    def exceeded_now_ns(self) -> int:
        """How long usage has continuously been over the limit; 0 if it is within the limit."""
        since_ns = self._exceeded_since_ns
        return 0 if since_ns is None else self._engine.clock_ns() - since_ns

    @property
    def exceeded_total_ns(self) -> int:
        """The total time that usage has been over the limit."""
        return self._exceeded_total_ns + self.exceeded_now_ns

    def reset_stats(self) -> None:
        """Reset the eviction statistics (CONFIG RESETSTAT)."""
        self.evicted_keys = 0
        self._exceeded_total_ns = 0
        self._exceeded_since_ns = None

    # Refusing writes

    def out_of_memory(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Any:
        """Refuse a denyoom command if the server is full, or postpone it if eviction is behind.

        This gate returns None to let a command run.
        """
        if engine.busy:
            return None
        if self.full or engine.ks.headroom_bytes < 0:
            self.evict_to_fit()
        if not (self.full or self.is_behind):
            return None
        flags = flags_of(engine, session, entry, argv)
        if self.full:
            return Error(OOM) if "denyoom" in flags else None
        # A script that declares no flags is refused only when it writes, but cannot wait then.
        may_grow = "denyoom" in flags or ("may_replicate" in flags and "noscript" in flags)
        # A woken BLMOVE must keep its turn among the clients of its key, and only moves data.
        if not may_grow or session.blocked is not None:
            return None
        if session.asking is False:  # this command has consumed ASKING, and will need it again
            session.asking = True
        return POSTPONED
