"""Key eviction under ``maxmemory``.

``maxmemory`` limits the server's memory usage as computed by ``ledger.py`` and ``meter.py``. When a
batch of commands, or one large write within it, exceeds the limit, keys are deleted until usage
fits. ``maxmemory-policy`` selects which keys are eligible and which are evicted first:

    allkeys-...    any key          -lru     least recently used
    volatile-...   keys with a TTL  -lfu     least frequently used
                                    -random  any
    noeviction     none             -ttl     nearest expiration time
                                    -lrm     least recently modified

An exact choice would require keeping all keys ordered. Instead, ``maxmemory-samples`` random keys
are sampled per database, and the best candidates are kept in a *pool* of 16 between evictions. Over
time the pool approximates the best candidates overall.

Candidates are ordered by *rank*: the last access time, the LFU counter or the expiration time,
depending on the policy. The lowest rank is evicted first.

Before any key is evicted, all small collections are packed (``keyspace/packing.py``).

One eviction cycle runs for at most the time allowed by ``maxmemory-eviction-tenacity``. Commands
then run again, and eviction continues in the next iteration of the event loop. If no eligible key
is left, the server is *full*. While it is, the gate (pre-execution check) ``out_of_memory`` retries
eviction before each command and refuses those flagged denyoom. Only the cron removes the gate,
because doing so costs time for every client.

Source: redis.conf and the Redis documentation, "Key eviction"; the constants are Redis'. Differs
from Redis, in each case for speed in Python:

* When several keys must be evicted, candidates for up to 64 are sampled and sorted at once.
* The ranks in the pool are recomputed each time, so a key that was accessed in the meantime is
  not evicted because of an outdated rank.
* Redis evicts before each command. This server evicts after each batch, or as soon as a batch
  exceeds the limit by SLACK_BYTES. Under noeviction there is no such slack.

Cost: 3 to 5 microseconds per key, mostly CPU cache misses, as samples are spread over the heap.
"""

from __future__ import annotations

from enum import Enum
from itertools import groupby, islice, repeat
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final

from pyredis.engine.gates import GateOrder, flags_of
from pyredis.engine.hooks import BeforeReplyOrder
from pyredis.engine.memory.ledger import NO_LIMIT, evict
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database
    from pyredis.data.structures.index import KeyIndex
    from pyredis.engine.engine import Engine
    from pyredis.engine.memory.ledger import MemoryAccounting
    from pyredis.engine.memory.meter import MemoryMeter
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry

POOL_MAX: Final = 16
SLACK_BYTES: Final = 256 * 1024

_BATCH_MAX: Final = 64  # maximum number of victims selected at once
_COMPACT_STEPS: Final = 8  # index cleanup steps per sampling: a moved victim leaves a stale entry
_SPARE_SHARE: Final = 1000  # evict one extra key per this many keys ...
_SPARE_MAX: Final = 15  # ... but at most this many extra keys
_INITIAL_SCAN_NS: Final = 5_000_000
_LIMIT_US_BASE: Final = 50  # microseconds per step of tenacity, up to 10
_LIMIT_GROWTH: Final = 1.15  # for each step beyond 10
OOM: Final = "OOM command not allowed when used memory > 'maxmemory'."

Candidate = tuple[int, bytes, int, Any]
"""(rank, key, position in the index it was sampled from, database)."""

_rank = itemgetter(0)
_database = itemgetter(3)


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
        "_clients_bytes",
        "_db_next",
        "_engine",
        "_exceeded_since_ns",
        "_exceeded_total_ns",
        "_memory",
        "_pool",
        "evicted_keys",
        "full",
        "on",
        "unfinished",
    )

    def __init__(self, engine: Engine, account: MemoryAccounting, memory: MemoryMeter) -> None:
        """Create the evictor. It is inactive until ``maxmemory`` is set."""
        self._engine = engine
        self._account = account
        self._memory = memory
        self._pool: list[Candidate] = []
        self._db_next = 0
        self._clients_bytes = 0  # client memory at the last check of the limit
        self._exceeded_since_ns: int | None = None
        self._exceeded_total_ns = 0
        self.evicted_keys = 0
        self.on = False  # a limit is set
        self.full = False  # the last attempt has found nothing to evict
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
        self._pool = []
        self.on = engine.config.maxmemory > 0
        engine.before_reply.set(BeforeReplyOrder.MEMORY, self.end_batch, self.on)
        engine.deadlines.set(0, self._deadline, self.on)
        if self.on:
            self._account.enable()
            self.unfinished = True
        elif self._account.is_enabled:
            self._account.disable()
            self._done(Outcome.FITS)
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
        """After a batch of commands, evict keys if usage has grown or eviction is unfinished.

        If the initial measurement of the keyspace is incomplete, continue that first.
        """
        account, clients = self._account, self._engine.client_memory
        if clients.stale:
            clients.measure_stale()
        grown = clients.total > self._clients_bytes + SLACK_BYTES or account.exceeds_soft_limit()
        due = grown or self.unfinished or self.full
        self.unfinished = False  # if this attempt raises, the cron retries
        if due and (account.complete or account.run_initial_scan(_INITIAL_SCAN_NS)):
            self.evict_to_fit()
        elif due:
            self.unfinished = True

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
        if not self.on or not self._account.complete or not self._is_allowed():
            return self._done(Outcome.FITS)
        config = engine.config
        self._clients_bytes = engine.client_memory.total
        excess = self._excess_bytes()
        if excess > 0 and self._pack_slice():
            end_ns = clock_ns() + time_limit_ns(config.maxmemory_eviction_tenacity)
            while (excess := self._excess_bytes()) > 0 and self._pack_slice():
                if clock_ns() > end_ns:
                    return self._done(Outcome.UNFINISHED)
        evicts = config.maxmemory_policy != "noeviction" and not config.import_mode
        if excess <= 0:
            slack = SLACK_BYTES if evicts else 0
            self._account.set_headroom(-excess, slack - excess)
            return self._done(Outcome.FITS)
        if not evicts:
            return self._done(Outcome.FULL)
        start_ns = clock_ns()
        running, engine.running = engine.running, None
        try:
            outcome = self._evict(excess)
        finally:
            engine.running = running
        engine.latency.add("eviction-cycle", clock_ns() - start_ns, engine.now_ms)
        return self._done(outcome)

    def _excess_bytes(self) -> int:
        return self._memory.excess_bytes(self._engine.config.maxmemory)

    def _pack_slice(self) -> bool:
        """Free memory without losing data, by packing some values. Return False if none is left."""
        for db in self._engine.ks.dbs:  # noqa: SIM110 - when compiled, any() would visit them all
            if db.data and db.packer.pack_some(db):
                return True
        return False

    def _is_allowed(self) -> bool:
        """Return whether eviction may run now.

        It may not while writes are paused, or on a replica with replica-ignore-maxmemory.
        """
        engine = self._engine
        if engine.role == "replica" and engine.config.replica_ignore_maxmemory:
            return False
        return not engine.pause.pauses_writes

    def _done(self, outcome: Outcome) -> Outcome:
        """Record and return the outcome, track the time over the limit, and reject writes
        if full.
        """
        engine = self._engine
        self.unfinished = outcome is Outcome.UNFINISHED
        self.full = outcome is Outcome.FULL
        if outcome is Outcome.FITS:
            self._exceeded_total_ns += self.exceeded_now_ns
            self._exceeded_since_ns = None
        elif self._exceeded_since_ns is None:
            self._exceeded_since_ns = engine.clock_ns()
        if self.full:
            engine.set_gate(GateOrder.MEMORY, self.out_of_memory, True)
        return outcome

    def _lift_gate(self) -> None:
        """Stop rejecting commands with OOM, unless the server is still full. O(clients)."""
        if not self.full:
            self._engine.set_gate(GateOrder.MEMORY, self.out_of_memory, False)

    # Victims

    def _evict(self, excess: int) -> Outcome:
        """Evict keys until ``excess`` bytes are freed, plus a few more keys in a large keyspace."""
        engine = self._engine
        config, clock_ns = engine.config, engine.clock_ns
        end_ns = clock_ns() + time_limit_ns(config.maxmemory_eviction_tenacity)
        is_random = config.maxmemory_policy.endswith("random")
        volatile = config.maxmemory_policy.startswith("volatile")
        keys = sum([len(db.data) for db in engine.ks.dbs])
        mean_bytes = self._account.current_bytes() // (keys or 1) or 1
        spare = mean_bytes * min(_SPARE_MAX, keys // _SPARE_SHARE)
        while excess > 0:
            wanted = min(-(-(excess + spare) // mean_bytes), _BATCH_MAX)
            candidates = self._random_candidates(wanted) if is_random else self._ranked(wanted)
            if not candidates:
                return Outcome.FULL
            excess -= self._delete(candidates[:wanted], volatile)
            if not is_random:
                self._pool = candidates[wanted : wanted + POOL_MAX]
            if excess > 0 and clock_ns() > end_ns:
                # Beyond the slack, every write evicts; otherwise writes could outpace eviction.
                self._account.set_headroom(0, max(0, SLACK_BYTES - excess))
                return Outcome.UNFINISHED
        self._account.set_headroom(-excess, SLACK_BYTES - excess)
        return Outcome.FITS

    def _ranked(self, wanted: int) -> list[Candidate]:
        """Return the best keys to evict, best first, from the candidate pool and a new sample.

        There are at most ``wanted + POOL_MAX`` of them.
        """
        engine = self._engine
        policy = engine.config.maxmemory_policy
        by_ttl = policy == "volatile-ttl"
        volatile = policy.startswith("volatile")
        found = self._pool_ranked(volatile, by_ttl)
        tables = 0
        for db in engine.ks.dbs:
            if db.expires if volatile else db.data:
                tables += 1
                found += self._sampled(
                    db, db.expiring() if volatile else db.indexed(), wanted, by_ttl
                )
        if tables > 1:
            engine.rng.shuffle(found)  # break ties fairly between databases
        # The sort is stable: unless shuffled, ties keep pool entries first, then sampling order.
        found.sort(key=_rank)
        return found[: wanted + POOL_MAX]

    def _sampled(self, db: Database, index: KeyIndex, wanted: int, by_ttl: bool) -> list[Candidate]:
        """Sample one database; return up to ``wanted + POOL_MAX`` keys, the best to evict first."""
        count = self._engine.config.maxmemory_samples * wanted
        order, stale = index.order, index.stale
        if stale:
            index.compact(_COMPACT_STEPS)
        # Accessing a key is a CPU cache miss, so only the lowest ranks are checked for existence.
        for exact in (by_ttl, True):
            places = (index.draw if exact else index.spread)(self._engine.rng, count)
            if by_ttl:
                ranks = [db.expires[order[place]] for place in places]
            else:
                ranks = db.eviction_ranks(index.hashes_at(places))
            live = (
                (ranks[at], key, places[at], db)
                for at in sorted(range(len(ranks)), key=ranks.__getitem__)
                if (key := order[places[at]]) not in stale
            )
            found = list(islice(live, wanted + POOL_MAX))
            if found or exact:
                break
        return found

    def _pool_ranked(self, volatile: bool, by_ttl: bool) -> list[Candidate]:
        """Return the earlier eviction candidates that are still eligible, with current LRU/LFU
        ranks.
        """
        found: list[Candidate] = []
        for db, group in groupby(self._pool, key=_database):
            table = db.expires if volatile else db.data
            places = {key: place for _, key, place, _ in group if key in table}
            ranks = map(table.get, places) if by_ttl else db.eviction_ranks(map(hash, places))
            found += zip(ranks, places, places.values(), repeat(db))
        return found

    def _random_candidates(self, wanted: int) -> list[Candidate]:
        """Return random eviction candidates from one database, choosing databases round-robin."""
        volatile = self._engine.config.maxmemory_policy.startswith("volatile")
        dbs = self._engine.ks.dbs
        for _ in dbs:
            db = dbs[self._db_next % len(dbs)]
            self._db_next += 1
            if db.expires if volatile else db.data:
                index = db.expiring() if volatile else db.indexed()
                if places := index.draw(self._engine.rng, wanted):
                    return [(0, index.order[place], place, db) for place in places]
        return []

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
            for db, group in groupby(victims, key=_database):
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
        """Retry eviction, and return an OOM error for a denyoom command if the server is full.

        This gate returns None to let a command run.
        """
        if engine.busy or self.evict_to_fit() is not Outcome.FULL:
            return None
        if "denyoom" in flags_of(engine, session, entry, argv):
            return Error(OOM)
        return None
